// The audit log: who changed what, when, from where, and what came of it.
import * as operation from "../api/operation.js";
import { url } from "../core/api.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { setQuery } from "../core/router.js";
import { h } from "../core/view.js";
import { badge, button, empty, fault, loading } from "../parts/basics.js";
import { instanceSelect } from "../parts/instance-select.js";
import { table } from "../parts/table.js";

const PAGE_COUNT = 200;
const TYPING_MS = 400;

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self, first) => {
  feeds.status.use(self);
  let { query } = first;
  /** @type {Api.AuditEntry[]} */
  let past = [];
  let isBusy = false;
  let isAll = false;
  let timer = 0;
  const filter = () => ({ who: query.get("who") ?? "", instance: query.get("instance") ?? "" });
  const newest = feed(self, (signal) => operation.audit({ ...filter(), limit: PAGE_COUNT }, signal), 10_000);

  const rows = () => {
    const fresh = newest.value ?? [];
    const last = fresh.at(-1)?.number ?? 0;
    return [...fresh, ...past.filter((entry) => entry.number < last)];
  };
  const more = async () => {
    isBusy = true;
    self.refresh();
    try {
      const next = await operation.audit({ ...filter(), before: rows().at(-1)?.number, limit: PAGE_COUNT });
      past = [...past, ...next];
      isAll = next.length < PAGE_COUNT;
    } finally {
      isBusy = false;
      self.refresh();
    }
  };
  const type = (/** @type {any} */ event) => {
    clearTimeout(timer);
    timer = window.setTimeout(() => setQuery({ who: event.target.value || null }), TYPING_MS);
  };

  return (props) => {
    if (props.query.toString() !== query.toString()) {
      query = props.query;
      past = [];
      isAll = false;
      void newest.now();
    }
    const found = rows();
    const canHaveMore = !isAll && (newest.value?.length ?? 0) === PAGE_COUNT;
    const older = button(isBusy ? "One moment…" : "Show older entries", () => void more(), { disabled: isBusy });
    return h(
      "div",
      { class: "page" },
      head(filter(), type),
      newest.error ? fault(newest.error, () => void newest.now()) : null,
      newest.value === undefined ? loading(8) : found.length === 0 ? NOTHING : list(found),
      canHaveMore ? h("div", { class: "rest" }, older) : null,
    );
  };
};

const NOTHING = empty(
  "There are no entries",
  "Each change by a user, a program or the command line is listed here for 90 days.",
);

/**
 * @param {{ who: string, instance: string }} filter
 * @param {(event: Event) => void} type
 */
function head(filter, type) {
  const address = url(operation.AUDIT_PATH, { ...filter, format: "jsonl" });
  return h(
    "div",
    { class: "title" },
    h("h1", null, "Audit log"),
    h(
      "div",
      { class: "actions" },
      h("input", { type: "search", placeholder: "Who", "aria-label": "Who", initial: filter.who, oninput: type }),
      instanceSelect(filter.instance),
      h("a", { class: "button", href: address, download: "audit.jsonl", target: "_self" }, "Export"),
    ),
  );
}

/** @param {Api.AuditEntry[]} rows */
const list = (rows) =>
  table({
    label: "Audit log",
    rows,
    key: (one) => one.number,
    text: (one) => `${one.who} ${one.from} ${one.what} ${one.instance ?? ""} ${one.details} ${one.result}`,
    find: "Find in these entries",
    columns: [
      { title: "Time", show: (one) => h("time", { title: format.ago(one.at_ms) }, format.time(one.at_ms)) },
      { title: "Who", by: (one) => one.who, show: (one) => one.who },
      { title: "From", class: "mono", by: (one) => one.from, show: (one) => one.from || "–" },
      {
        title: "What",
        name: true,
        class: "wide",
        show: (one) => [
          h("span", { class: "mono" }, one.what),
          one.details ? h("span", { class: "muted mono block" }, one.details) : null,
        ],
      },
      { title: "Instance", by: (one) => one.instance, show: (one) => one.instance ?? "–" },
      {
        title: "Result",
        class: "wide",
        by: (one) => one.result,
        show: (one) => badge(one.result === "ok" ? "well" : "look", one.result),
      },
    ],
  });
