// What happened, as marks on charts and as a list.
import * as clock from "../core/clock.js";
import * as format from "../core/format.js";
import { go, link } from "../core/router.js";
import { h } from "../core/view.js";
import { badge, facts, prose } from "./basics.js";
import { openDialog } from "./dialog.js";
import { table } from "./table.js";

/** Something is wrong, or was. */
const BAD = new Set([
  "alarm-raised",
  "failover",
  "failover-refused",
  "switchover-aborted",
  "master-suspected",
  "ops-discarded",
  "data-lost",
  "data-differs",
  "drill-overdue",
  "backup-trouble",
  "keys-removed",
  "move-given-up",
]);
/** What comes and goes all the time, and would hide the rest on a chart. */
const QUIET = new Set([
  "alarm-over",
  "in-sync-added",
  "in-sync-removed",
  "backup-made",
  "master-suspected",
  "switchover-started",
  "host-invited",
  "authority-changed",
  "data-agrees",
  "full-sync",
  "preferred",
]);

/** @param {Api.Event} event */
export const isBad = (event) => BAD.has(event.kind) && !event.drill;

/**
 * @param {Api.Event} event
 * @returns {string}
 */
const headline = (event) =>
  event.drill && event.drill !== event.id ? `${event.message} (drill #${event.drill})` : event.message;

/**
 * Marks for the charts of an instance; without one: of everything.
 * @param {Api.Event[]} events
 * @param {[number, number]} range
 * @param {string} [instance]
 * @returns {import("./plot.js").Mark[]}
 */
export function marksOf(events, [from, to], instance) {
  return events
    .filter((event) => event.at_ms >= from && event.at_ms <= to && !QUIET.has(event.kind))
    .filter((event) => !instance || event.instance === instance)
    .map((event) => ({ at_ms: event.at_ms, isBad: isBad(event), text: headline(event) }));
}

/**
 * Where the name of the API says too little.
 * @type {Record<string, string>}
 */
const KINDS = {
  preferred: "setting changed",
  "in-sync-added": "replica in sync",
  "in-sync-removed": "replica not in sync",
  "master-named": "first master",
  "failover-refused": "no master",
};

/** @param {string} kind */
const words = (kind) => KINDS[kind] ?? kind.replaceAll("-", " ");

/**
 * @param {Api.Event[]} events oldest first
 * @param {{ instance?: boolean, label: string, empty?: View.Child }} how `instance`: with a column for it
 */
export function eventTable(events, how) {
  /** @type {import("./table.js").Column<Api.Event>[]} */
  const columns = [
    {
      title: "Time",
      class: "time",
      show: (event) => h("time", { title: format.ago(event.at_ms) }, format.time(event.at_ms)),
      by: (event) => event.at_ms,
    },
    {
      title: "Kind",
      class: "kind",
      show: (event) => badge(isBad(event) ? "look" : "idle", words(event.kind)),
      by: (event) => event.kind,
    },
    {
      title: "What happened",
      name: true,
      class: "wide",
      show: (event) =>
        h("button", { type: "button", class: "link", onclick: () => showEvent(event) }, prose(headline(event))),
    },
  ];
  if (how.instance) {
    const name = (/** @type {Api.Event} */ event) =>
      event.instance ? h("a", { href: link("/instances/{name}", { name: event.instance }) }, event.instance) : "–";
    columns.splice(2, 0, { title: "Instance", show: name, by: (event) => event.instance });
  }
  return table({
    label: how.label,
    columns,
    rows: [...events].reverse(),
    key: (event) => event.id,
    text: (event) => `${event.message} ${event.kind} ${words(event.kind)} ${event.instance ?? ""} ${event.shard ?? ""}`,
    find: "Find events",
    onrow: showEvent,
    empty: how.empty,
  });
}

/** @param {Api.Event} event */
export function showEvent(event) {
  openDialog(`Event ${event.id}: ${words(event.kind)}`, (close) => details(event, close), { wide: true });
}

/**
 * @param {Api.Event} event
 * @param {() => void} close
 */
function details(event, close) {
  const around = () => {
    close();
    const [from, to] = [event.at_ms - 300_000, Math.min(clock.now(), event.at_ms + 300_000)];
    go(link("/instances/{name}/charts", { name: event.instance ?? "", from, to }));
  };
  const record = event.record;
  return h(
    "div",
    { class: "stack" },
    h("p", { class: "lead" }, prose(headline(event))),
    facts([
      ["Time", format.time(event.at_ms)],
      event.instance && ["Instance", event.instance],
      event.shard && ["Shard", event.shard],
      record && ["Cause", words(record.cause)],
      record && ["Master", `${record.from ?? "none"} → ${record.to ?? "none"}`],
      record && ["Why it was decided so", record.decision],
      record?.discarded_ops !== null &&
        record?.discarded_ops !== undefined && ["Discarded ops", format.count(record.discarded_ops)],
    ]),
    record ? recordTables(record) : null,
    event.instance
      ? h(
          "footer",
          null,
          h("button", { type: "button", class: "button", onclick: around }, "Show the charts of that time"),
        )
      : null,
  );
}

/** @param {Api.MoveRecord} record */
function recordTables(record) {
  return [
    record.timings.length > 0
      ? h(
          "div",
          { key: "timings" },
          h("h3", null, "How long it took"),
          facts(record.timings.map(({ phase, ms }) => [phase, `${format.count(ms)} ms`])),
        )
      : null,
    record.candidates.length > 0
      ? table(
          {
            label: "Candidates",
            rows: record.candidates,
            key: (one) => one.node,
            columns: [
              { title: "Node", name: true, show: (one) => one.node },
              { title: "Host", show: (one) => one.host },
              {
                title: "Could be master",
                show: (one) => badge(one.eligible ? "well" : "idle", one.eligible ? "yes" : "no"),
              },
              { title: "Why", class: "wide", show: (one) => one.reason },
            ],
          },
          "candidates",
        )
      : null,
  ];
}
