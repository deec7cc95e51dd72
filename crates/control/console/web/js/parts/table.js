// Tables that can be sorted and filtered, with as many rows as there are. On narrow screens each row becomes a card.
import { count } from "../core/format.js";
import { h, part } from "../core/view.js";
import { button } from "./basics.js";
import { icon } from "./icon.js";

/** Rows that are in the document at first, and that each look further down adds. */
const ROWS_SHOWN = 200;

/**
 * @template T
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: T) => View.Child} show
 * @property {(row: T) => string | number | null | undefined} [by] what it is sorted by; without it the column is not sorted
 * @property {boolean} [quiet] the title is only for those who do not see the page
 * @property {boolean} [number] to the right
 * @property {string} [class]
 * @property {boolean} [name] the cell that names the row
 */

/**
 * @template T
 * @typedef {object} TableProps
 * @property {string} label
 * @property {Column<T>[]} columns
 * @property {T[]} rows
 * @property {(row: T) => View.Key} key
 * @property {(row: T) => string} [text] what the filter looks at; without it there is none
 * @property {string} [find] what the filter says
 * @property {[column: number, down: boolean]} [sort]
 * @property {number} [first] rows that are shown at first
 * @property {View.Child} [empty]
 * @property {View.Child} [tools] beside the filter
 * @property {(row: T) => void} [onrow]
 * @property {(row: T) => boolean} [chosen]
 */

/**
 * @template T
 * @param {TableProps<T>} props
 * @param {View.Key} [key]
 */
export const table = (props, key) => part(Table, props, key);

/** @type {View.Make<TableProps<any>>} */
const Table = (self) => {
  let filter = "";
  /** @type {[number, boolean] | null} */
  let order = null;
  let most = 0;

  const sort = (/** @type {number} */ column, /** @type {[number, boolean] | undefined} */ initial) => {
    const [present, down] = order ?? initial ?? [-1, false];
    order = present === column ? [column, !down] : [column, false];
    self.refresh();
  };

  return (props) => {
    const { columns, rows, text } = props;
    const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
    const fits = (/** @type {any} */ row) => {
      const all = text?.(row).toLowerCase() ?? "";
      return words.every((word) => all.includes(word));
    };
    const found = sorted(words.length > 0 ? rows.filter(fits) : rows, columns, order ?? props.sort);
    const [by, down] = order ?? props.sort ?? [-1, false];
    const head = columns.map((column, at) => {
      const aria = by === at ? (down ? "descending" : "ascending") : null;
      const label = column.by
        ? h(
            "button",
            { type: "button", onclick: () => sort(at, props.sort) },
            column.quiet ? h("span", { class: "unseen" }, column.title) : column.title,
            by === at ? icon(down ? "down" : "up") : null,
          )
        : column.title || h("span", { class: "unseen" }, "Actions");
      return h(
        "th",
        { scope: "col", class: [column.number && "right", column.class], "aria-sort": aria, key: at },
        label,
      );
    });
    const shown = Math.max(most, props.first ?? ROWS_SHOWN);
    const body = found.slice(0, shown).map((row) => rowOf(props, row));
    const rest = found.length - shown;
    return h(
      "div",
      { class: "table" },
      text && (rows.length > 8 || filter)
        ? tools(self, props, filter, found.length, (next) => ((filter = next), (most = 0)))
        : props.tools
          ? h("div", { class: "tools" }, props.tools)
          : null,
      h(
        "div",
        { class: "scroll" },
        h("table", { "aria-label": props.label }, h("thead", null, h("tr", null, head)), h("tbody", null, body)),
      ),
      found.length === 0
        ? h(
            "div",
            { class: "no-rows" },
            rows.length > 0 ? `Nothing fits “${filter}”.` : (props.empty ?? "There are none."),
          )
        : null,
      rest > 0
        ? h(
            "div",
            { class: "rest" },
            button(
              `Show ${count(Math.min(rest, ROWS_SHOWN * 5))} more of ${count(found.length)}`,
              () => ((most = shown + ROWS_SHOWN * 5), self.refresh()),
              { kind: "quiet" },
            ),
          )
        : null,
    );
  };
};

/**
 * @param {TableProps<any>} props
 * @param {any} row
 */
function rowOf(props, row) {
  const cells = props.columns.map((column, at) => {
    const own = {
      class: [column.number && "right", column.class],
      "data-label": (!column.quiet && column.title) || null,
      key: at,
    };
    return column.name ? h("th", { ...own, scope: "row" }, column.show(row)) : h("td", own, column.show(row));
  });
  const choose = props.onrow;
  // The name of the row is a link or a button for those who use the keyboard; a click anywhere does the same.
  const onclick = choose && ((/** @type {MouseEvent} */ event) => !isControl(event) && choose(row));
  return h("tr", { key: props.key(row), class: [choose && "open", props.chosen?.(row) && "chosen"], onclick }, cells);
}

/** @param {MouseEvent} event */
function isControl(event) {
  const isPicked = (getSelection()?.toString() ?? "") !== "";
  return (
    isPicked || (event.target instanceof Element && event.target.closest("a, button, input, select, label") !== null)
  );
}

/**
 * @param {View.Self} self
 * @param {TableProps<any>} props
 * @param {string} filter
 * @param {number} found
 * @param {(next: string) => void} change
 */
function tools(self, props, filter, found, change) {
  const oninput = (/** @type {any} */ event) => {
    change(event.target.value);
    self.refresh();
  };
  const label = props.find ?? "Filter";
  return h(
    "div",
    { class: "tools" },
    h(
      "span",
      { class: "search" },
      icon("search"),
      h("input", {
        type: "search",
        placeholder: label,
        "aria-label": `${label}: ${props.label}`,
        value: filter,
        oninput,
      }),
    ),
    h(
      "span",
      { class: "muted", role: "status" },
      filter ? `${count(found)} of ${count(props.rows.length)}` : count(props.rows.length),
    ),
    props.tools ?? null,
  );
}

/**
 * Rows without a value come last, whatever the order.
 * @param {any[]} rows
 * @param {Column<any>[]} columns
 * @param {[number, boolean] | undefined} order
 */
function sorted(rows, columns, order) {
  const by = order && columns[order[0]]?.by;
  if (!by) return rows;
  const way = order[1] ? -1 : 1;
  const texts = new Intl.Collator("en", { numeric: true });
  return rows
    .map((row) => ({ row, value: by(row) }))
    .sort((a, b) => {
      const [first, second] = [a.value, b.value];
      if (first === null || first === undefined) return second === null || second === undefined ? 0 : 1;
      if (second === null || second === undefined) return -1;
      if (typeof first === "number" && typeof second === "number") return way * (first - second);
      return way * texts.compare(String(first), String(second));
    })
    .map(({ row }) => row);
}
