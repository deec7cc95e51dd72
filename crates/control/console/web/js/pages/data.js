// The data browser: keys by pattern, as a list or by the parts of their names, and the value of one.
import * as actions from "../actions/data.js";
import { fromQuoted, fromText, id, label, quoted } from "../core/bytes.js";
import * as format from "../core/format.js";
import { read, write } from "../core/prefs.js";
import { setQuery } from "../core/router.js";
import { may } from "../core/session.js";
import { h, part } from "../core/view.js";
import { button, fault, loading } from "../parts/basics.js";
import { icon } from "../parts/icon.js";
import { KeySearch, patternOf, treeOf } from "../parts/key-search.js";
import { Value, noValue } from "../parts/value.js";

const TYPES = ["string", "hash", "list", "set", "zset", "stream", "ReJSON-RL", "MBbloom--"];
const TYPING_MS = 350;
const SEPARATOR = ":";

/**
 * What is looked for, as the address has it.
 * @param {URLSearchParams} query
 */
function wantedOf(query) {
  const text = query.get("match") ?? "";
  return { text, db: Number(query.get("db") ?? 0) || 0, match: patternOf(text), type: query.get("type") ?? "" };
}

/** @typedef {ReturnType<typeof wantedOf>} Wanted */

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self, { values: { name: instance } }) => {
  const search = new KeySearch(self.refresh);
  let isShown = true;
  self.end(() => {
    isShown = false;
    search.stop();
  });
  /** @type {Set<string>} */
  const open = new Set();
  let isTree = read("keys", "list") === "tree";
  const setTree = (/** @type {boolean} */ next) => {
    isTree = next;
    write("keys", next ? "tree" : "list");
    self.refresh();
  };

  return ({ query }) => {
    const wanted = wantedOf(query);
    const chosen = query.has("key") ? fromQuoted(query.get("key") ?? "") : null;
    const look = (/** @type {boolean} */ isForced) => search.begin(instance, wanted, isForced);
    look(false);
    const choose = (/** @type {Api.Bytes | null} */ key) =>
      setQuery({ key: key ? quoted(key) : null }, { replace: chosen !== null });
    const changed = (/** @type {Api.Bytes | null} */ key) => {
      // A job may end when somebody is on another page.
      if (!isShown) return;
      choose(key);
      look(true);
    };
    const rows = isTree
      ? tree(search, open, chosen, choose, self.refresh)
      : search.keys.map((info) => row(info, chosen, choose, 0));
    const isEmpty = search.keys.length === 0 && !search.error;
    const ways = { gone: () => changed(null), renamed: changed, close: () => choose(null) };
    return h(
      "div",
      { class: ["page", "browser", chosen && "has-key"] },
      h(
        "section",
        { class: "panel keys", "aria-label": "Keys" },
        part(SearchForm, { wanted, again: () => look(true) }, "search"),
        tools(instance, wanted, isTree, setTree, changed),
        search.error ? fault(search.error, () => look(true)) : null,
        h("ul", { class: "key-list" }, rows),
        isEmpty ? (search.isBusy ? loading(6) : nothing(search, wanted.text)) : null,
        progress(search),
      ),
      chosen ? part(Value, { instance, db: wanted.db, key: chosen, ...ways }, "value") : noValue(),
    );
  };
};

/** @type {View.Make<{ wanted: Wanted, again: () => void }>} */
const SearchForm = (self) => {
  let timer = 0;
  self.end(() => clearTimeout(timer));
  const type = (/** @type {any} */ event) => {
    clearTimeout(timer);
    timer = window.setTimeout(() => setQuery({ match: event.target.value || null }), TYPING_MS);
  };
  const setType = (/** @type {any} */ event) => setQuery({ type: event.target.value || null });
  const setDb = (/** @type {any} */ event) => setQuery({ db: Number(event.target.value) || null, key: null });

  return ({ wanted, again }) => {
    const onsubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      again();
    };
    const name = {
      type: "search",
      "aria-label": "Keys that begin with, or a pattern",
      placeholder: "Name or pattern: user:*",
      initial: wanted.text,
      oninput: type,
      spellcheck: "false",
      autocapitalize: "none",
    };
    return h(
      "form",
      { class: "key-search", role: "search", onsubmit },
      h("span", { class: "search" }, icon("search"), h("input", name)),
      h(
        "select",
        { "aria-label": "Type", value: wanted.type, onchange: setType },
        h("option", { value: "" }, "All types"),
        TYPES.map((one) => h("option", { value: one, key: one }, one)),
      ),
      h(
        "label",
        { class: "db" },
        "db ",
        h("input", { type: "number", min: 0, max: 65535, initial: String(wanted.db), onchange: setDb }),
      ),
    );
  };
};

/**
 * @param {string} instance
 * @param {Wanted} wanted
 * @param {boolean} isTree
 * @param {(next: boolean) => void} setTree
 * @param {(key: Api.Bytes | null) => void} changed
 */
function tools(instance, { db, match }, isTree, setTree, changed) {
  const way = (/** @type {string} */ label, /** @type {boolean} */ tree) =>
    h("button", { type: "button", "aria-pressed": String(isTree === tree), onclick: () => setTree(tree) }, label);
  const add = () => actions.addKey(instance, db, changed);
  // The API deletes by patterns that are text.
  const pattern = "text" in match ? match.text : "";
  const remove = () => actions.removeKeys(instance, db, pattern, () => changed(null));
  return h(
    "div",
    { class: "key-tools" },
    h("div", { class: "segments", role: "group", "aria-label": "Show keys as" }, way("List", false), way("Tree", true)),
    may("operator")
      ? h(
          "div",
          { class: "actions" },
          button("New key…", add, { small: true, icon: "plus" }),
          pattern ? button("Delete all…", remove, { small: true }) : null,
        )
      : null,
  );
}

/**
 * @param {KeySearch} search
 * @param {string} text
 */
function nothing(search, text) {
  if (search.cursor) return h("p", { class: "muted pad" }, "None so far.");
  const hint = text
    ? "No key fits. Large and small letters differ, and * stands for anything."
    : "This database has no keys.";
  return h("p", { class: "muted pad" }, hint);
}

/** @param {KeySearch} search */
function progress(search) {
  // A page can have some keys more than were asked for.
  const looked = Math.min(Math.max(search.scanned, search.keys.length), search.total);
  const all = !search.cursor && !search.isBusy;
  const text = all
    ? `${format.plural(search.keys.length, "key")}, scan complete`
    : `${format.plural(search.keys.length, "key")}; scanned ${format.count(looked)} of ${format.count(search.total)}`;
  const from = search.from.length > 0 ? `Read from ${search.from.join(", ")}` : "";
  return h(
    "footer",
    { class: "key-progress" },
    h("span", { class: "muted", role: "status", title: from }, text),
    search.cursor
      ? button(search.isBusy ? "Looking" : "Look further", () => void search.more(), {
          small: true,
          disabled: search.isBusy,
        })
      : null,
  );
}

/**
 * @param {Api.KeyInfo} info
 * @param {Api.Bytes | null} chosen
 * @param {(key: Api.Bytes) => void} choose
 * @param {number} depth
 * @param {string} [prefix] that stands above it
 */
function row(info, chosen, choose, depth, prefix = "") {
  const rest = "text" in info.key ? fromText(info.key.text.slice(prefix.length)) : info.key;
  const isChosen = chosen !== null && id(chosen) === id(info.key);
  return h(
    "li",
    { key: `k${id(info.key)}` },
    h(
      "button",
      {
        type: "button",
        class: "key",
        style: { "--depth": depth },
        "aria-current": isChosen ? "true" : null,
        title: label(info.key),
        onclick: () => choose(info.key),
      },
      h("span", { class: ["kind", info.type] }, info.type),
      h("span", { class: "name mono" }, label(rest)),
      info.ttl_ms ? h("span", { class: "ttl" }, format.duration(info.ttl_ms)) : null,
    ),
  );
}

/**
 * @param {KeySearch} search
 * @param {Set<string>} open
 * @param {Api.Bytes | null} chosen
 * @param {(key: Api.Bytes) => void} choose
 * @param {() => void} refresh
 */
function tree(search, open, chosen, choose, refresh) {
  /** @type {(place: import("../parts/key-search.js").Folder, depth: number) => View.Child[]} */
  const show = (place, depth) => {
    const folders = [...place.folders.values()].sort((a, b) => b.count - a.count);
    const rows = folders.flatMap((folder) => {
      const isOpen = open.has(folder.prefix);
      const toggle = () => {
        if (isOpen) open.delete(folder.prefix);
        else open.add(folder.prefix);
        refresh();
      };
      const head = h(
        "li",
        { key: `f${folder.prefix}` },
        h(
          "button",
          {
            type: "button",
            class: "key folder",
            style: { "--depth": depth },
            "aria-expanded": String(isOpen),
            onclick: toggle,
          },
          icon(isOpen ? "down" : "next"),
          h("span", { class: "name mono" }, `${label(fromText(folder.name))}${SEPARATOR}`),
          h("span", { class: "ttl" }, format.count(folder.count)),
        ),
      );
      return isOpen ? [head, ...show(folder, depth + 1)] : [head];
    });
    return [...rows, ...place.keys.map((info) => row(info, chosen, choose, depth, place.prefix))];
  };
  return show(treeOf(search.keys, SEPARATOR), 0);
}
