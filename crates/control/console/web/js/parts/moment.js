// The choice of a moment to restore: on a chart of the writes, with what happened, or typed to the second.
import * as operation from "../api/operation.js";
import * as clock from "../core/clock.js";
import { stateBefore } from "../core/events.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { h } from "../core/view.js";
import { button, prose } from "./basics.js";
import { chart } from "./chart.js";
import { newCursor } from "./painter.js";
import { marksOf } from "./happened.js";

/** @typedef {import("../core/events.js").State} State */

const HOUR = 3_600_000;
const POINTS = 300;

/**
 * @typedef {object} MomentProps
 * @property {string} instance
 * @property {Api.RecoveryStatus} recovery
 * @property {number | null} at
 * @property {(at: number) => void} choose
 * @property {((state: State, event: Api.Event) => void) | null} undo restores the state before an event; null: not allowed
 */

/** @type {View.Make<MomentProps>} */
export const Moment = (self, first) => {
  feeds.events.use(self);
  const cursor = newCursor();
  const end = () => first.recovery.to_ms ?? clock.now();
  /** @type {[number, number]} */
  let range = [Math.max(first.recovery.from_ms ?? 0, end() - 24 * HOUR), end()];
  const writes = feed(self, (signal) => {
    const [from, to] = range;
    const what = {
      subjects: [`instance/${first.instance}`],
      names: ["commands_write", "keys"],
      from_ms: Math.floor(from),
      to_ms: Math.ceil(to),
      points: POINTS,
    };
    return operation.metrics(what, signal);
  });
  const show = (/** @type {number} */ from, /** @type {number} */ to) => {
    range = [from, Math.min(to, clock.now())];
    void writes.now();
    self.refresh();
  };

  return (props) => {
    const { instance, recovery, at, choose, undo } = props;
    const [oldest, newest] = [recovery.from_ms ?? end(), recovery.to_ms ?? end()];
    const answer = writes.value;
    const events = feeds.events.value ?? [];
    const bands = reach(oldest, newest, recovery.gaps);
    const common = {
      from_ms: answer?.from_ms ?? range[0],
      step_ms: answer?.step_ms || 1000,
      range,
      cursor,
      onzoom: show,
      onpick: choose,
      picked: at,
      isBytes: false,
      marks: marksOf(events, range, instance),
      bands,
    };
    const line = (/** @type {string} */ name, /** @type {string} */ label, /** @type {number} */ color) => ({
      label,
      color,
      values: answer?.series.find((one) => one.name === name)?.values ?? [],
    });
    const perSecond = (/** @type {number} */ value) => `${format.short(value)}/s`;
    const [written, keys] = [line("commands_write", "writes", 2), line("keys", "keys", 1)];
    // What was written a moment ago gets there while the restore waits for it.
    const isReachable =
      at === null || reach(oldest, clock.now(), recovery.gaps).some(([from, to]) => at >= from && at <= to);
    return h(
      "div",
      { class: "stack" },
      events
        .filter(
          (event) =>
            event.instance === instance &&
            event.at_ms >= Math.min(oldest, end() - 24 * HOUR) &&
            event.kind === "keys-removed",
        )
        .slice(-3)
        .map((event) => removal(event, undo)),
      chart({ ...common, title: "Writes", unit: perSecond, lines: [written], height: 150 }, "writes"),
      chart({ ...common, title: "Keys", unit: format.short, lines: [keys], height: 110 }, "keys"),
      h("div", { class: "moment" }, typed(props, newest), spans(oldest, newest, show)),
      h("p", { class: isReachable ? "hint" : "problem" }, reachText(isReachable, oldest, newest, recovery.gaps.length)),
    );
  };
};

/**
 * Many keys went at once: most likely it is this that somebody wants to undo.
 * @param {Api.Event} event
 * @param {MomentProps["undo"]} undo
 */
function removal(event, undo) {
  const state = stateBefore(event.message);
  const before = state && undo && button("Restore the state before it…", () => undo(state, event), { small: true });
  const text = event.message.split(" To undo it")[0];
  return h(
    "div",
    { class: "note look", key: event.id },
    h("span", null, format.time(event.at_ms)),
    h("div", null, h("p", null, prose(text)), h("p", null, before)),
  );
}

/**
 * The moment as text, to the second.
 * @param {MomentProps} props
 * @param {number} newest
 */
function typed({ at, choose }, newest) {
  const text = at === null ? "" : format.time(at);
  const onchange = (/** @type {any} */ event) => {
    const time = format.parseTime(event.target.value);
    if (time) choose(time);
    else event.target.value = text;
  };
  const input = { id: "moment", class: "mono", placeholder: format.time(newest), value: text, autocomplete: "off" };
  return h("div", { class: "field" }, h("label", { for: "moment" }, "Moment"), h("input", { ...input, onchange }));
}

/**
 * @param {number} oldest
 * @param {number} newest
 * @param {(from: number, to: number) => void} show
 */
function spans(oldest, newest, show) {
  const all = /** @type {[string, number][]} */ ([
    ["1 h", HOUR],
    ["6 h", 6 * HOUR],
    ["1 d", 24 * HOUR],
    ["All", newest - oldest],
  ]);
  const one = (/** @type {[string, number]} */ [label, ms]) =>
    button(label, () => show(Math.max(oldest, newest - ms), newest), { small: true });
  return h("div", { class: "actions" }, h("span", { class: "muted" }, "Show"), all.map(one));
}

/**
 * @param {boolean} isReachable
 * @param {number} oldest
 * @param {number} newest
 * @param {number} gaps
 */
function reachText(isReachable, oldest, newest, gaps) {
  const span = `${format.time(oldest)} to ${format.time(newest)}`;
  const except = gaps > 0 ? ", outside of the gaps" : "";
  return isReachable
    ? `Each second from ${span} can come back, by the clock of this machine. Drag to zoom, click to choose.`
    : `This moment cannot be restored. Choose one from ${span}${except}.`;
}

/**
 * What can be restored: all but the gaps.
 * @param {number} from
 * @param {number} to
 * @param {[number, number][]} gaps
 * @returns {[number, number][]}
 */
function reach(from, to, gaps) {
  /** @type {[number, number][]} */
  const parts = [];
  let start = from;
  for (const [begin, end] of [...gaps].sort((a, b) => a[0] - b[0])) {
    if (begin > start) parts.push([start, begin]);
    start = Math.max(start, end);
  }
  if (to > start) parts.push([start, to]);
  return parts;
}
