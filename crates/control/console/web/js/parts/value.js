// The value of one key, page by page, with what can be done with it.
import * as actions from "../actions/data.js";
import * as clock from "../core/clock.js";
import { fromArray, fromText, id, label, quoted, spelled, toArray } from "../core/bytes.js";
import * as edits from "../core/edits.js";
import * as format from "../core/format.js";
import { may } from "../core/session.js";
import { ValueReader } from "../core/value-reader.js";
import { h, part } from "../core/view.js";
import { button, copy, fault, loading, tag } from "./basics.js";
import { BytesView, editBytes, showBytes } from "./bytes-view.js";
import { act, ask } from "./form.js";
import { iconButton } from "./icon-button.js";
import { icon } from "./icon.js";
import { table } from "./table.js";

/** Longer values get a search field: elements, and bytes of a string. */
const SEARCH_FROM_ITEMS = 10;
const SEARCH_FROM_BYTES = 1024;
const CELL_LETTERS = 300;
const JSON_TYPE = "ReJSON-RL";
const BLOOM_TYPE = "MBbloom--";

/**
 * @typedef {object} Row an element of a value, whatever its type
 * @property {string} key
 * @property {View.Child} name
 * @property {Api.Bytes} value
 * @property {string} [text] shown instead of the value; its bytes are escaped already
 * @property {(next: Api.Bytes) => (string | Api.Bytes)[]} [change] the command that gives it another value
 * @property {(string | Api.Bytes)[]} [remove] the command that removes it
 * @property {Api.JsonItem} [inner] an object or an array, which can be opened
 * @property {number} [cut] so many bytes are not shown, and the element cannot be changed here
 */

/**
 * What the types differ in.
 * @typedef {object} Kind
 * @property {[name: string, value: string]} heads
 * @property {(items: any, key: Api.Bytes) => Row[]} rows
 * @property {import("./form.js").Field[]} [fields] of a new element
 * @property {(key: Api.Bytes, values: import("./form.js").Values) => string[]} [add]
 * @property {string} [taken] what it means if that command replies 0
 */

/** @type {import("./form.js").Field} */
const VALUE = { name: "value", label: "Value", type: "lines", mono: true, optional: true };
/** @type {Record<string, Kind>} */
const KINDS = {
  // The matches of a search. Otherwise a string is shown as a whole.
  string: {
    heads: ["Near byte", "Match"],
    rows: ({ offset, value }) =>
      quoted(value) ? [{ key: `${offset} ${id(value)}`, name: format.count(offset), value }] : [],
  },
  list: {
    heads: ["Index", "Value"],
    rows: (/** @type {Api.ListItem[]} */ items, key) =>
      items.map(({ index, value }) => ({
        key: String(index),
        name: format.count(index),
        value,
        change: (next) => edits.changeElement(key, index, value, next),
        remove: edits.removeElement(key, index, value),
      })),
    fields: [
      {
        name: "end",
        label: "Where",
        type: "select",
        options: [
          ["RPUSH", "At the end"],
          ["LPUSH", "At the beginning"],
        ],
      },
      VALUE,
    ],
    add: (_, { end, value }) => [String(end), String(value)],
  },
  set: {
    heads: ["", "Member"],
    rows: (/** @type {Api.Bytes[]} */ items, key) =>
      items.map((value) => ({ key: id(value), name: null, value, remove: ["SREM", key, value] })),
    fields: [{ ...VALUE, label: "Member" }],
    add: (_, { value }) => ["SADD", String(value)],
  },
  hash: {
    heads: ["Field", "Value"],
    rows: (/** @type {Api.HashItem[]} */ items, key) =>
      items.map(({ field, value }) => ({
        key: id(field),
        name: h("span", { class: "mono" }, label(field)),
        value,
        change: (next) => edits.changeField(key, field, value, next),
        remove: ["HDEL", key, field],
      })),
    fields: [{ name: "field", label: "Field", mono: true }, VALUE],
    add: (_, { field, value }) => ["HSETNX", String(field), String(value)],
    taken: "The hash has this field already.",
  },
  zset: {
    heads: ["Score", "Member"],
    rows: (/** @type {Api.ScoredItem[]} */ items, key) =>
      items.map(({ member, score }) => ({
        key: id(member),
        name: h("span", { class: "mono" }, score),
        value: member,
        remove: ["ZREM", key, member],
      })),
    fields: [
      { name: "score", label: "Score", initial: "0", mono: true },
      { ...VALUE, label: "Member" },
    ],
    add: (_, { score, value }) => ["ZADD", String(score), String(value)],
  },
  stream: {
    heads: ["ID", "Fields"],
    rows: (/** @type {Api.StreamItem[]} */ items, key) =>
      items.map((item) => {
        const text = item.fields.map(({ field, value }) => `${quoted(field)}: ${quoted(value)}`).join("\n");
        return {
          key: item.id,
          name: h("span", { class: "mono", title: format.time(Number(item.id.split("-")[0])) }, item.id),
          value: fromText(text),
          text,
          remove: ["XDEL", key, item.id],
        };
      }),
    fields: [{ name: "field", label: "Field", mono: true }, VALUE],
    add: (_, { field, value }) => ["XADD", "*", String(field), String(value)],
  },
  [BLOOM_TYPE]: {
    heads: ["Figure", "Value"],
    rows: (/** @type {Api.HashItem[]} */ items) =>
      items.map(({ field, value }) => ({ key: id(field), name: label(field), value })),
  },
  [JSON_TYPE]: {
    heads: ["Name", "JSON"],
    rows: (/** @type {Api.JsonItem[]} */ items, key) =>
      items.map((item) => {
        const { path, value: text } = item;
        const value = fromText(text ?? "");
        const row = { key: path, name: h("span", { class: "mono" }, label(fromText(item.name || path))), value };
        const inner = ["object", "array"].includes(item.type) || (!text && item.name) ? item : undefined;
        if (!text) return { ...row, inner, text: `${item.type}, ${format.bytes(item.memory_bytes)}` };
        const change = (/** @type {Api.Bytes} */ next) => edits.changeJson(key, path, value, next);
        return { ...row, inner, text, change, remove: edits.removeJson(key, path, value) };
      }),
    fields: [
      { name: "path", label: "Path", mono: true, hint: "Such as $.name, for a new member of an object." },
      { ...VALUE, label: "JSON" },
    ],
    add: (_, { path, value }) => ["JSON.SET", String(path), String(value), "NX"],
    taken: "The path has a value already, or leads to no object.",
  },
};

/**
 * @typedef {object} ValueProps
 * @property {string} instance
 * @property {number} db
 * @property {Api.Bytes} key
 * @property {() => void} gone the key is deleted
 * @property {(key: Api.Bytes) => void} renamed
 * @property {() => void} close
 */

/** @type {View.Make<ValueProps>} */
export const Value = (self) => {
  const reader = new ValueReader(self.refresh);
  self.end(() => reader.stop());
  const again = () => void reader.load("");
  return (props) => {
    reader.open(props);
    const { pages, error, isBusy, isSearch } = reader;
    const page = pages.at(-1);
    const head = h(
      "header",
      null,
      iconButton("back", "Back to the keys", props.close, { class: "icon-button only-narrow" }),
      // A long name scrolls, also by keyboard.
      h("h2", { class: "mono", tabindex: 0 }, label(props.key)),
      iconButton("copy", "Copy the name", () => void copy(quoted(props.key))),
      iconButton("refresh", "Read it again", again),
    );
    if (!page) return h("section", { class: "panel value-panel" }, head, error ? fault(error, again) : loading(5));
    const spot = { instance: props.instance, db: props.db, key: props.key };
    const more = button(
      isBusy ? "One moment…" : isSearch ? "Search further" : "Show more",
      () => void reader.load(page.cursor),
      {
        disabled: isBusy,
      },
    );
    return h(
      "section",
      { class: "panel value-panel" },
      head,
      keyFacts(page, may("operator") ? keyActions(spot, page, props, again) : null),
      page.type === "stream" ? groups(pages[0].groups ?? []) : null,
      page.type === JSON_TYPE ? trail(reader) : null,
      searchTools(reader, page),
      error ? fault(error, again) : null,
      page.type === "string" && !isSearch
        ? string(
            spot,
            page,
            pages.map((one) => one.items),
            again,
          )
        : elements(spot, page, reader, again),
      page.cursor ? h("div", { class: "rest" }, more) : null,
    );
  };
};

/**
 * The search field of a large value, and the order of a stream.
 * @param {ValueReader} reader
 * @param {Api.ValuePage} page
 */
function searchTools(reader, page) {
  const isLarge = page.length > (page.type === "string" ? SEARCH_FROM_BYTES : SEARCH_FROM_ITEMS);
  if (page.type === BLOOM_TYPE || (!isLarge && !reader.find && page.type !== "stream")) return null;
  const search = (/** @type {string} */ text) => {
    reader.find = text;
    void reader.load("");
  };
  const onsubmit = (/** @type {any} */ event) => {
    event.preventDefault();
    search(event.target.elements.find.value);
  };
  const input = {
    type: "search",
    name: "find",
    "aria-label": "Search in the value",
    placeholder: "Search in the value, then Enter",
    initial: reader.find,
    oninput: (/** @type {any} */ event) => reader.find && !event.target.value && search(""),
    spellcheck: "false",
    autocapitalize: "none",
  };
  const order = (/** @type {string} */ text, /** @type {boolean} */ isNewestFirst) => {
    const onclick = () => {
      reader.isNewestFirst = isNewestFirst;
      void reader.load("");
    };
    return h(
      "button",
      { type: "button", "aria-pressed": String(reader.isNewestFirst === isNewestFirst), onclick },
      text,
    );
  };
  return h(
    "form",
    { class: "key-search", key: "search", onsubmit },
    h("span", { class: "search" }, icon("search"), h("input", input)),
    page.type === "stream"
      ? h(
          "div",
          { class: "segments", role: "group", "aria-label": "Order" },
          order("Newest first", true),
          order("Oldest first", false),
        )
      : null,
  );
}

/**
 * The way from the root of a JSON document to the open value.
 * @param {ValueReader} reader
 */
function trail(reader) {
  const steps = ["$", ...reader.trail.map((item) => item.name)].map((name, depth) => {
    const onclick = () => reader.descend(reader.trail.slice(0, depth));
    const isOpen = String(depth === reader.trail.length);
    return h("button", { type: "button", key: depth, "aria-pressed": isOpen, onclick }, label(fromText(name)));
  });
  return h("div", { class: "key-search" }, h("div", { class: "segments", role: "group", "aria-label": "Path" }, steps));
}

/** @param {Api.StreamGroup[]} rows */
function groups(rows) {
  if (rows.length === 0) return h("p", { class: "muted" }, "The stream has no consumer groups.");
  return table({
    label: "Consumer groups",
    rows,
    first: 5,
    key: (group) => id(group.name),
    columns: [
      { title: "Consumer group", name: true, class: "wide mono", show: (group) => label(group.name) },
      { title: "Consumers", number: true, show: (group) => format.count(group.consumers) },
      { title: "Pending", number: true, by: (group) => group.pending, show: (group) => format.count(group.pending) },
      { title: "Lag", number: true, by: (group) => group.lag, show: (group) => format.count(group.lag) },
      { title: "Last delivered", class: "mono", show: (group) => group.last_delivered_id },
    ],
  });
}

/**
 * @param {Api.ValuePage} page
 * @param {View.Child} buttons
 */
const keyFacts = (page, buttons) =>
  h(
    "div",
    { class: "key-facts" },
    tag(page.type),
    h("span", null, page.type === "string" ? format.bytes(page.length) : format.plural(page.length, "element")),
    page.memory_bytes ? h("span", null, `${format.bytes(page.memory_bytes)} of memory`) : null,
    h("span", { class: "muted" }, page.encoding),
    h("span", null, page.ttl_ms ? `goes ${format.ago(clock.now() + Number(page.ttl_ms))}` : "does not expire"),
    buttons,
  );

/**
 * @param {actions.Spot} spot
 * @param {Api.ValuePage} page
 * @param {ValueProps} props
 * @param {() => void} again
 */
const keyActions = (spot, page, props, again) =>
  h(
    "div",
    { class: "actions" },
    button("Expiry…", () => actions.expiry(spot, page.ttl_ms, again), { small: true }),
    button("Rename…", () => actions.rename(spot, props.renamed), { small: true }),
    button("Delete…", () => actions.removeKey(spot, props.gone), { small: true }),
  );

/**
 * @param {actions.Spot} spot
 * @param {Api.ValuePage} page
 * @param {Api.Items[]} items
 * @param {() => void} again
 */
function string(spot, page, items, again) {
  const parts = items.flatMap((part) => ("string" in part ? [part.string.value] : []));
  const bytes = parts.length === 1 ? parts[0] : join(parts);
  const save = async (/** @type {Api.Bytes} */ value) => {
    await actions.change(spot, edits.changeString(spot.key, bytes, value));
    again();
  };
  const edit =
    may("operator") && !page.cursor
      ? button("Edit…", () => editBytes(`Value of ${label(spot.key)}`, bytes, save), { small: true })
      : null;
  return part(BytesView, { bytes, tools: edit });
}

/**
 * A letter may lie on both sides of a cut, so the parts are put together as bytes.
 * @param {Api.Bytes[]} parts
 */
function join(parts) {
  const arrays = parts.map(toArray);
  const all = new Uint8Array(arrays.reduce((sum, array) => sum + array.length, 0));
  let at = 0;
  for (const array of arrays) {
    all.set(array, at);
    at += array.length;
  }
  return fromArray(all);
}

/**
 * @param {Api.ValuePage[]} pages
 * @returns {Row[]}
 */
function rowsOf(pages) {
  const all = pages.flatMap((page) => {
    const rows = KINDS[page.type]?.rows(Object.values(page.items)[0], page.key) ?? [];
    for (const { item, bytes } of page.cut ?? []) {
      // Its name or value is not whole: a command would mean another element.
      if (rows[item]) rows[item] = { ...rows[item], cut: bytes, change: undefined, remove: undefined };
    }
    return rows;
  });
  // A scan may return an element twice.
  return [...new Map(all.map((row) => [row.key, row])).values()];
}

/**
 * @param {actions.Spot} spot
 * @param {Api.ValuePage} page
 * @param {ValueReader} reader
 * @param {() => void} again
 */
function elements(spot, page, reader, again) {
  const { pages, isSearch } = reader;
  const kind = KINDS[page.type];
  if (!kind) return h("p", { class: "muted" }, `Values of the type ${page.type} are not shown here.`);
  const name = label(spot.key);
  const rows = rowsOf(pages);
  const { fields = [], add: commandOf } = kind;
  const add =
    commandOf &&
    (() =>
      ask(`Add to ${name}`, {
        fields,
        submit: "Add",
        run: async (values) => {
          const [command, ...rest] = commandOf(spot.key, values);
          const reply = await actions.run(spot, command, spot.key, ...rest);
          if (kind.taken && (actions.isZero(reply) || reply === "nil")) throw new Error(kind.taken);
          again();
        },
      }));
  const scanned = pages.reduce((sum, one) => sum + (one.scanned ?? 0), 0);
  const part = page.cursor ? `${Math.min(99, Math.floor((100 * scanned) / page.length))} % searched` : "all searched";
  const shown = isSearch
    ? `${format.plural(rows.length, "match", "matches")}, ${part}`
    : page.type === BLOOM_TYPE
      ? "A Bloom filter cannot list its items."
      : `${format.count(rows.length)} of ${format.count(page.length)} shown`;
  const heads = kind.heads.filter(Boolean).map((head) => h("th", { scope: "col", key: head }, head));
  if (may("operator")) heads.push(h("th", { scope: "col", key: "" }, h("span", { class: "unseen" }, "Actions")));
  return h(
    "div",
    { class: "elements" },
    h(
      "div",
      { class: "bytes-tools" },
      h("span", { class: "muted", role: "status" }, shown),
      add && may("operator") ? h("div", { class: "actions" }, button("Add…", add, { small: true })) : null,
    ),
    h(
      "table",
      { "aria-label": `Elements of ${name}` },
      h("thead", null, h("tr", null, heads)),
      h(
        "tbody",
        null,
        rows.map((row) => element(spot, row, kind.heads[0] !== "", again, reader)),
      ),
    ),
  );
}

/**
 * @param {actions.Spot} spot
 * @param {Row} row
 * @param {boolean} hasName
 * @param {() => void} again
 * @param {ValueReader} reader
 */
function element(spot, row, hasName, again, reader) {
  const name = label(spot.key);
  const text = row.text ?? (quoted(row.value).trim() ? quoted(row.value) : spelled(row.value));
  const { change, remove, inner } = row;
  const run = async (/** @type {(string | Api.Bytes)[]} */ words) => {
    await actions.change(spot, words);
    again();
  };
  const edit = change && (() => editBytes(`Part of ${name}`, row.value, (value) => run(change(value))));
  const drop = remove && (() => void act(() => run(remove), "Removed"));
  const whole = {
    type: "button",
    class: "link mono",
    title: inner ? "Open it" : "Show all of it",
    onclick: () => (inner ? reader.descend([...reader.trail, inner]) : showBytes(name, row.value)),
  };
  const shown = text.length > CELL_LETTERS ? `${text.slice(0, CELL_LETTERS)}…` : text;
  return h(
    "tr",
    { key: row.key },
    hasName ? h("th", { scope: "row" }, row.name) : null,
    h(
      "td",
      null,
      h("button", whole, shown || h("span", { class: "muted" }, "empty")),
      row.cut ? h("span", { class: "muted" }, ` and ${format.bytes(row.cut)} more`) : null,
    ),
    may("operator")
      ? h(
          "td",
          { class: "buttons" },
          edit ? iconButton("edit", "Change", edit) : null,
          drop ? iconButton("trash", "Remove", drop) : null,
        )
      : null,
  );
}

export const noValue = () =>
  h(
    "section",
    { class: "panel value-panel" },
    h("div", { class: "empty" }, h("h2", null, "No key is chosen"), h("p", null, "Choose one to see its value.")),
  );
