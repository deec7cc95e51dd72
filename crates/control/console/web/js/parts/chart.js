// A chart: lines over time with what happened on the same axis. Drag to zoom; the pointer or the arrow keys show the values of a
// moment, on all charts of the page at once. The same figures are there as a table.
import * as format from "../core/format.js";
import { h, part } from "../core/view.js";
import { iconButton } from "./icon-button.js";
import { Painter } from "./painter.js";
import { indexOf, xOf } from "./plot.js";

/** Rows of the table in the place of a chart. */
const ROWS_MAX = 60;
/** Events that are told to those who do not see their marks. */
const MARKS_MAX = 50;
/** Something that happened is told when the pointer is so near. */
const MARK_PX = 6;
const HEIGHT_PX = 180;

/** @typedef {import("./painter.js").ChartProps} ChartProps */

/**
 * @param {ChartProps} props
 * @param {View.Key} [key]
 */
export const chart = (props, key) => part(Chart, props, key);

/** @type {View.Make<ChartProps>} */
const Chart = (self, first) => {
  const painter = new Painter(first, self.refresh);
  const repaint = () => painter.paint();
  const scheme = matchMedia("(prefers-color-scheme: dark)");
  addEventListener("themechange", repaint);
  scheme.addEventListener("change", repaint);
  self.end(() => {
    painter.end();
    removeEventListener("themechange", repaint);
    scheme.removeEventListener("change", repaint);
  });
  self.drawn(() => painter.update());
  let isTable = false;
  const toggle = () => {
    isTable = !isTable;
    self.refresh();
  };

  return (props) => {
    painter.props = props;
    const { at } = props.cursor;
    const index = at === null ? lastIndex(props) : indexOf(props, at);
    const values = props.lines.map((line) => line.values[index] ?? null);
    const label = isTable ? `Show ${props.title} as a chart` : `Show ${props.title} as a table`;
    const button = iconButton(isTable ? "chart" : "table", label, toggle);
    return h(
      "figure",
      { class: "chart" },
      h("figcaption", null, h("h3", null, props.title), legend(props, values), button),
      isTable ? asTable(props) : plot(painter, props, at ?? props.from_ms + index * props.step_ms, values),
    );
  };
};

/**
 * For those who do not see it the canvas is a slider over time, which says the values of its moment.
 * @param {Painter} painter
 * @param {ChartProps} props
 * @param {number} at
 * @param {(number | null)[]} values
 */
function plot(painter, props, at, values) {
  const [from, to] = props.range;
  const text = props.lines.map(({ label }, line) => `${label} ${valueText(props, values[line])}`).join(", ");
  const canvas = h("canvas", {
    ref: (/** @type {HTMLCanvasElement} */ element) => painter.place(element),
    role: "slider",
    tabindex: 0,
    "aria-label": `${props.title}, over time`,
    "aria-valuemin": Math.round(from),
    "aria-valuemax": Math.round(to),
    "aria-valuenow": Math.round(Math.min(to, Math.max(from, at))),
    "aria-valuetext": `${format.time(at)}: ${text}`,
    ...painter.listeners(),
  });
  const isEmpty = props.lines.every((line) => line.values.every((value) => value === null));
  const isPointed = painter.isInside && props.cursor.at !== null && painter.frame;
  return h(
    "div",
    { class: "plot", style: { height: `${props.height ?? HEIGHT_PX}px` }, key: "plot" },
    canvas,
    happened(props),
    isPointed ? tip(props, /** @type {import("./plot.js").Frame} */ (painter.frame), at, values) : null,
    isEmpty ? h("p", { class: "no-values" }, "No metrics for this time") : null,
  );
}

/**
 * The marks on the axis as text.
 * @param {ChartProps} props
 */
function happened({ marks, range: [from, to] }) {
  const shown = marks.filter((mark) => mark.at_ms >= from && mark.at_ms <= to).slice(-MARKS_MAX);
  if (shown.length === 0) return null;
  const one = (/** @type {import("./plot.js").Mark} */ mark, /** @type {number} */ at) =>
    h("li", { key: at }, `${format.time(mark.at_ms)}: ${mark.text}`);
  return h("ul", { class: "unseen", "aria-label": "Events at this time" }, shown.map(one));
}

/**
 * @param {ChartProps} props
 * @param {number | null | undefined} value
 */
const valueText = (props, value) => (value === null || value === undefined ? "–" : props.unit(value));

/** @param {ChartProps} props */
function lastIndex({ lines }) {
  let last = (lines[0]?.values.length ?? 0) - 1;
  while (last > 0 && lines.every((line) => (line.values[last] ?? null) === null)) last -= 1;
  return last;
}

/**
 * @param {ChartProps} props
 * @param {(number | null)[]} values
 */
function legend(props, values) {
  const one = (/** @type {import("./plot.js").Line} */ line, /** @type {number} */ at) => {
    const value = values[at];
    return h(
      "li",
      { key: line.label },
      swatch(line),
      line.label,
      h("b", null, value === null ? "–" : props.unit(value)),
    );
  };
  return h("ul", { class: "legend" }, props.lines.map(one));
}

/** @param {import("./plot.js").Line} line */
const swatch = (line) =>
  h("i", { class: ["swatch", line.color === 0 ? "limit" : `line-${line.color}`], "aria-hidden": "true" });

/**
 * @param {ChartProps} props
 * @param {import("./plot.js").Frame} frame
 * @param {number} at
 * @param {(number | null)[]} values
 */
function tip(props, frame, at, values) {
  const x = xOf(frame, props.range, at);
  const isRight = x > frame.width / 2;
  const near = props.marks.filter((mark) => Math.abs(xOf(frame, props.range, mark.at_ms) - x) <= MARK_PX);
  const rows = props.lines
    .map((line, index) => ({ line, value: values[index] }))
    .filter(({ value }) => value !== null)
    .sort((a, b) => (b.value ?? 0) - (a.value ?? 0));
  const style = isRight ? { right: `${frame.width - x + 12}px` } : { left: `${x + 12}px` };
  return h(
    "div",
    { class: "tip", style, "aria-hidden": "true", key: isRight ? "right" : "left" },
    h("strong", null, format.time(at)),
    rows.map(({ line, value }) =>
      h("p", { key: line.label }, swatch(line), h("span", null, line.label), h("b", null, props.unit(value ?? 0))),
    ),
    near
      .slice(0, 4)
      .map((mark) =>
        h(
          "p",
          { class: ["happened", mark.isBad && "bad"], key: `${mark.at_ms}${mark.text}` },
          `${format.clock(mark.at_ms)} ${mark.text}`,
        ),
      ),
    props.onpick ? h("p", { class: "muted" }, "Click to choose this moment") : null,
  );
}

/** @param {ChartProps} props */
function asTable(props) {
  const length = props.lines[0]?.values.length ?? 0;
  const every = Math.max(1, Math.ceil(length / ROWS_MAX));
  const places = Array.from({ length: Math.ceil(length / every) }, (_, at) => length - 1 - at * every).filter(
    (at) => at >= 0,
  );
  const row = (/** @type {number} */ at) => {
    const cells = props.lines.map((line) => {
      const value = line.values[at] ?? null;
      return h("td", { class: "right", key: line.label }, value === null ? "–" : props.unit(value));
    });
    return h("tr", { key: at }, h("th", { scope: "row" }, format.time(props.from_ms + at * props.step_ms)), cells);
  };
  const head = props.lines.map((line) => h("th", { scope: "col", class: "right", key: line.label }, line.label));
  return h(
    "div",
    { class: "figures", tabindex: 0, role: "region", "aria-label": `${props.title} as a table`, key: "table" },
    h(
      "table",
      null,
      h("thead", null, h("tr", null, h("th", { scope: "col" }, "Time"), head)),
      h("tbody", null, places.map(row)),
    ),
  );
}
