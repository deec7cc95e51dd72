// The head of each page of an instance: its name and state, where clients connect, and the pages that it has.
import { addressOf } from "./core/address.js";
import * as feeds from "./core/feeds.js";
import * as health from "./core/health.js";
import { roleOf } from "./core/migration.js";
import { go, link } from "./core/router.js";
import { h } from "./core/view.js";
import { PAGES, mayOpen } from "./pages.js";
import { badge, copyable, empty, loading, tag } from "./parts/basics.js";
import { labels } from "./parts/labels.js";

/** @type {View.Make<{ name: string, page: import("./pages.js").Page }>} */
export const InstanceHead = (self) => {
  feeds.status.use(self);
  feeds.alarms.use(self);
  // On narrow screens the row of pages is longer than the screen. Only a new page scrolls it: a new status must not
  // scroll the window back to the top.
  /** @type {Element | null} */
  let revealed = null;
  self.drawn(() => {
    const current = document.querySelector(".tabs [aria-current]");
    if (current !== revealed) current?.scrollIntoView({ block: "nearest", inline: "nearest" });
    revealed = current;
  });
  return ({ name, page }) => {
    const instance = feeds.instance(name);
    const all = feeds.status.value?.instances ?? [];
    if (!feeds.status.value) return h("div", { class: "head" }, loading(1));
    if (!instance) {
      const text = "It may have been deleted, or renamed. Deleted instances can come back for 7 days.";
      return h(
        "div",
        { class: "head" },
        h("h1", null, name),
        empty("There is no such instance", text, h("a", { class: "button", href: link("/deleted") }, "Recycle bin")),
      );
    }
    const word = health.wordOf(instance, feeds.alarms.value?.raised ?? []);
    const tabs = PAGES.filter((one) => one.tab && mayOpen(one));
    const tabLink = (/** @type {import("./pages.js").Page} */ one) =>
      h(
        "li",
        { key: one.path },
        h("a", { href: link(one.path, { name }), "aria-current": one === page ? "page" : null }, one.tab),
      );
    const change = (/** @type {any} */ event) => go(link(page.path, { name: event.target.value }));
    const options = all.map((one) => h("option", { value: one.name, key: one.name }, one.name));
    return h(
      "div",
      { class: "head" },
      h(
        "div",
        { class: "title" },
        h("h1", null, name),
        all.length > 1
          ? h("select", { class: "switch", "aria-label": "Another instance", value: name, onchange: change }, options)
          : null,
        badge(word === "well" && roleOf(instance) ? "busy" : word, stateText(instance, word)),
        tag(instance.edition),
        copyable(addressOf(instance), "the address"),
        instance.tls_required ? tag("TLS") : null,
        labels(instance),
      ),
      h("nav", { class: "tabs", "aria-label": `Pages of ${name}` }, h("ul", null, tabs.map(tabLink))),
    );
  };
};

/**
 * @param {Api.InstanceStatus} instance
 * @param {health.Word} word
 */
function stateText(instance, word) {
  if (instance.deleting) return "Is being deleted";
  if (instance.restoring) return "Gets its data";
  if (instance.scaling) return `Scales, ${instance.scaling.percent} %`;
  if (instance.regrouping) return `Moves keys, ${instance.regrouping.done_percent} %`;
  const role = roleOf(instance);
  if (role === "") return health.WORDS[word];
  return word === "well" ? role[0].toUpperCase() + role.slice(1) : `${health.WORDS[word]}, ${role}`;
}
