// Quick search: pages, instances, nodes and hosts by a few letters. Opens by Ctrl K, or by `/`.
import * as feeds from "../core/feeds.js";
import { go, link } from "../core/router.js";
import { h, part } from "../core/view.js";
import { PAGES, mayOpen } from "../pages.js";
import { openDialog } from "./dialog.js";

const SHOWN = 12;

/** @typedef {{ label: string, about: string, address: string }} Entry */

export function openSearch() {
  if (document.querySelector("dialog[open]")) return;
  openDialog("Search", (close) => part(Search, { close }));
}

/** Returns what ends it. */
export function listenForSearch() {
  const onkeydown = (/** @type {KeyboardEvent} */ event) => {
    const isTyping =
      event.target instanceof Element && event.target.closest("input, textarea, select, [contenteditable]") !== null;
    const isAsked =
      ((event.ctrlKey || event.metaKey) && event.key.toLowerCase() === "k") || (event.key === "/" && !isTyping);
    if (!isAsked || event.altKey) return;
    event.preventDefault();
    openSearch();
  };
  addEventListener("keydown", onkeydown);
  return () => removeEventListener("keydown", onkeydown);
}

/** @returns {Entry[]} */
function entries() {
  const status = feeds.status.value;
  const tabs = PAGES.filter((page) => page.tab && page.path !== "/instances/{name}" && mayOpen(page));
  const instances = (status?.instances ?? []).flatMap(({ name, endpoint }) => [
    { label: name, about: `Instance, ${endpoint}`, address: link("/instances/{name}", { name }) },
    ...tabs.map((page) => ({
      label: `${name}: ${page.title}`,
      about: "Instance",
      address: link(page.path, { name }),
    })),
  ]);
  const nodes = (status?.instances ?? []).flatMap((instance) =>
    instance.shards.flatMap((shard) =>
      shard.nodes.map((node) => ({
        label: node.id,
        about: `${node.role} of ${instance.name} on ${node.host}`,
        address: link("/instances/{name}", { name: instance.name, node: node.id }),
      })),
    ),
  );
  const hosts = (status?.hosts ?? []).map(({ name }) => ({
    label: name,
    about: "Host",
    address: link("/hosts/{name}", { name }),
  }));
  const pages = PAGES.filter((page) => !page.path.includes("{") && mayOpen(page));
  return [
    ...pages.map((page) => ({ label: page.title, about: "Page", address: link(page.path) })),
    ...instances,
    ...hosts,
    ...nodes,
  ];
}

/** @type {View.Make<{ close: () => void }>} */
const Search = (self) => {
  const all = entries();
  let text = "";
  let chosen = 0;
  const found = () => {
    const words = text.toLowerCase().split(/\s+/).filter(Boolean);
    const fits = all.filter((entry) =>
      words.every((word) => `${entry.label} ${entry.about}`.toLowerCase().includes(word)),
    );
    // What begins with the text is most likely meant.
    const rank = (/** @type {Entry} */ entry) => {
      const at = entry.label.toLowerCase().indexOf(text.toLowerCase());
      return at === 0 ? 0 : at > 0 ? 1 : 2;
    };
    return fits.sort((a, b) => rank(a) - rank(b)).slice(0, SHOWN);
  };

  return ({ close }) => {
    const list = found();
    const open = (/** @type {Entry | undefined} */ entry) => {
      if (!entry) return;
      close();
      go(entry.address);
    };
    const move = (/** @type {number} */ way) => {
      chosen = (chosen + way + list.length) % Math.max(1, list.length);
      self.refresh();
    };
    const onkeydown = (/** @type {KeyboardEvent} */ event) => {
      const keys = /** @type {Record<string, () => void>} */ ({
        ArrowDown: () => move(1),
        ArrowUp: () => move(-1),
        Enter: () => open(list[chosen]),
      });
      if (!keys[event.key]) return;
      event.preventDefault();
      keys[event.key]();
    };
    const oninput = (/** @type {any} */ event) => {
      text = event.target.value;
      chosen = 0;
      self.refresh();
    };
    const option = (/** @type {Entry} */ entry, /** @type {number} */ at) =>
      h(
        "li",
        {
          key: entry.address,
          id: `found-${at}`,
          role: "option",
          "aria-selected": String(at === chosen),
          onclick: () => open(entry),
        },
        h("span", null, entry.label),
        h("span", { class: "muted" }, entry.about),
      );
    return h(
      "div",
      { class: "finder" },
      h("input", {
        type: "search",
        role: "combobox",
        autofocus: true,
        "aria-label": "Pages, instances, nodes and hosts",
        "aria-expanded": "true",
        "aria-controls": "found",
        "aria-activedescendant": list.length > 0 ? `found-${chosen}` : null,
        placeholder: "Pages, instances, nodes, hosts",
        value: text,
        oninput,
        onkeydown,
      }),
      h("ul", { id: "found", role: "listbox", "aria-label": "Found" }, list.map(option)),
      list.length === 0 ? h("p", { class: "muted" }, `Nothing fits “${text}”.`) : null,
    );
  };
};
