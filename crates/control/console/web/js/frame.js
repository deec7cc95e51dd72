// What stands around each page: the menu, the head of an instance, messages, and windows.
import { Failure, explain } from "./core/api.js";
import * as feeds from "./core/feeds.js";
import * as format from "./core/format.js";
import * as prefs from "./core/prefs.js";
import { link, place } from "./core/router.js";
import { person, setSession } from "./core/session.js";
import { h, part } from "./core/view.js";
import { signOut } from "./api/people.js";
import { InstanceHead } from "./instance-head.js";
import { PAGES, mayOpen, pageAt } from "./pages.js";
import { empty, fault, loading } from "./parts/basics.js";
import { Dialogs, closeAll } from "./parts/dialog.js";
import { iconButton } from "./parts/icon-button.js";
import { icon, logo } from "./parts/icon.js";
import { listenForSearch, openSearch } from "./parts/search.js";
import { Toasts, toastError } from "./parts/toast.js";

/** A server that does not answer for this long is worth a word. */
const STALE_MS = 8000;

/** @type {View.Make<{}>} */
export const Frame = (self) => {
  const { status, alarms } = feeds;
  status.use(self);
  alarms.use(self);
  feeds.events.use(self);
  self.end(listenForSearch());
  let isOpen = false;
  let shown = place().path;
  const toggle = () => {
    isOpen = !isOpen;
    self.refresh();
  };

  return () => {
    const { path, query } = place();
    if (path !== shown) {
      shown = path;
      isOpen = false;
      closeAll();
      queueMicrotask(arrive);
    }
    const found = pageAt(path);
    const name = found?.values.name;
    const isOfInstance = found?.page.tab !== undefined;
    document.title = [isOfInstance ? name : null, found?.page.title ?? "Not found", "Pollux"]
      .filter(Boolean)
      .join(" · ");
    const onkeydown = (/** @type {KeyboardEvent} */ event) => event.key === "Escape" && isOpen && toggle();
    return h(
      "div",
      { class: ["frame", isOpen && "menu-open"], onkeydown },
      h("a", { class: "skip", href: "#main" }, "Skip the menu"),
      h(
        "header",
        { class: "top" },
        iconButton("menu", isOpen ? "Close the menu" : "Open the menu", toggle, {
          "aria-expanded": String(isOpen),
        }),
        h("a", { href: link("/"), class: "brand" }, logo(), "Pollux"),
        iconButton("search", "Search", openSearch),
      ),
      menu(found?.page.group ?? "instances", toggle),
      h(
        "main",
        { id: "main", tabindex: -1 },
        outdated(),
        isOfInstance && name
          ? part(InstanceHead, { name, page: /** @type {import("./pages.js").Page} */ (found?.page) }, `head ${name}`)
          : null,
        !found
          ? nowhere()
          : mayOpen(found.page)
            ? part(Loader, { found, query }, `${found.page.path} ${name ?? ""}`)
            : forbidden(found.page),
      ),
      part(Toasts, {}, "toasts"),
      part(Dialogs, {}, "dialogs"),
    );
  };
};

/** A new page begins at its top, also for those who hear it. */
function arrive() {
  scrollTo(0, 0);
  document.getElementById("main")?.focus({ preventScroll: true });
}

const nowhere = () =>
  h(
    "div",
    { class: "page" },
    h("h1", null, "There is no such page"),
    h("p", null, "The address may be from another version."),
    h("p", null, h("a", { class: "button", href: link("/") }, "All instances")),
  );

/** @param {import("./pages.js").Page} page */
const forbidden = ({ title, tab, only }) =>
  h(
    "div",
    { class: "page", key: "forbidden" },
    tab ? null : h("h1", null, title),
    empty("You may not open this page", `It is for ${only?.who}. An administrator can change your rights.`),
  );

/** @returns {View.Child} */
function outdated() {
  const { status } = feeds;
  if (!status.error || status.value === undefined || Date.now() - status.at < STALE_MS) return null;
  const { message } = explain(status.error);
  return h(
    "p",
    { class: "outdated", role: "status" },
    icon("warning"),
    `${message} This is the state of ${format.clock(status.at)}.`,
  );
}

/**
 * @param {string} group
 * @param {() => void} close
 */
function menu(group, close) {
  const raised = (feeds.alarms.value?.raised ?? []).filter((alarm) => !alarm.silenced);
  const worst = raised.some((alarm) => alarm.severity === "critical") ? "down" : "look";
  const entry = (/** @type {import("./pages.js").Page} */ { group: key, title, path, icon: picture = "" }) =>
    h(
      "li",
      { key },
      h(
        "a",
        { href: link(path), "aria-current": key === group ? "page" : null },
        icon(picture),
        h("span", null, title),
        key === "alarms" && raised.length > 0
          ? h("b", { class: ["count", worst], "aria-label": `${raised.length} raised` }, format.count(raised.length))
          : null,
      ),
    );
  const entries = PAGES.filter((page) => page.icon && mayOpen(page)).map(entry);
  return [
    h("div", { class: "shade", onclick: close }),
    h(
      "nav",
      { class: "side", "aria-label": "Main" },
      h("a", { href: link("/"), class: "brand" }, logo(), "Pollux"),
      h(
        "button",
        { type: "button", class: "search-button", onclick: openSearch },
        icon("search"),
        h("span", null, "Search"),
        h("kbd", null, isMac() ? "⌘K" : "Ctrl K"),
      ),
      h("ul", null, entries),
      account(),
    ),
  ];
}

const isMac = () => /mac/i.test(navigator.userAgent);

const THEMES = /** @type {Record<prefs.Theme, [next: prefs.Theme, label: string]>} */ ({
  system: ["light", "as the system"],
  light: ["dark", "light"],
  dark: ["system", "dark"],
});

function account() {
  const { name, role } = person();
  const [next, label] = THEMES[prefs.theme()];
  const leave = () => {
    signOut().then(
      () => setSession(null),
      (error) => (error instanceof Failure && error.status === 401 ? setSession(null) : toastError(error)),
    );
  };
  return h(
    "div",
    { class: "account" },
    h("a", { href: link("/account"), title: "Your account" }, h("strong", null, name), h("span", null, role)),
    iconButton("theme", `Colours: ${label}. Change them`, () => {
      prefs.setTheme(next);
      feeds.status.watchers.forEach((watcher) => watcher());
    }),
    iconButton("out", "Sign out", leave),
  );
}

/** The browser does not say why. */
const MISSING = {
  code: "unreachable",
  message: "This page cannot be fetched from the config server.",
  hint: "It may be away for a moment, or was upgraded: load the console again.",
};

/** @type {View.Make<{ found: NonNullable<ReturnType<typeof pageAt>>, query: URLSearchParams }>} */
const Loader = (self, { found: { page } }) => {
  /** @type {View.Make<import("./pages.js").PageProps> | null} */
  let Page = null;
  /** @type {unknown} */
  let error = null;
  page
    .load()
    .then(
      (module) => (Page = module.Page),
      () => (error = new Failure(0, MISSING)),
    )
    .finally(self.refresh);
  return ({ found, query }) => {
    if (error)
      return h(
        "div",
        { class: "page" },
        fault(error, () => location.reload()),
      );
    if (!Page) return h("div", { class: "page" }, loading(5));
    return part(Page, { values: found.values, query }, "page");
  };
};
