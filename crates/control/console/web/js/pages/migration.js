// The migration into an instance: which side takes the writes, the progress, and the keys that need attention.
import * as actions from "../actions/migration.js";
import * as migration from "../api/migration.js";
import * as clock from "../core/clock.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { lagOf } from "../core/migration.js";
import { place, setQuery } from "../core/router.js";
import { may, mayForCluster } from "../core/session.js";
import { h, part } from "../core/view.js";
import { badge, button, empty, facts, note, prose, section } from "../parts/basics.js";
import { chart } from "../parts/chart.js";
import { newCursor } from "../parts/painter.js";
import { table } from "../parts/table.js";

const KEYS_REFRESH_MS = 3000;
/** The lag is no stored metric, so the charts keep the highest value of each step while the page is open. */
const STEP_MS = 5000;
const STEPS = 60;

/** @type {Record<Api.MigrationStatus["stage"], [state: string, text: string]>} */
const STAGES = {
  copying: ["busy", "The instance gets its first copy"],
  following: ["well", "The source takes the writes"],
  switching: ["busy", "Neither side takes writes"],
  "cut-over": ["well", "The instance takes the writes"],
};

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self, { values: { name } }) => {
  feeds.status.use(self);
  // "New instance" leads here with `start`. The check of the source needs the instance's masters.
  const isWanted = () => place().query.has("start") && mayForCluster("administrator");
  self.drawn(() => {
    const instance = feeds.instance(name);
    if (!isWanted() || !instance || !isServing(instance)) return;
    setQuery({ start: null });
    if (!instance.migration) actions.start(name);
  });
  return () => {
    const status = feeds.instance(name)?.migration;
    const starting = () => empty("The instance starts", "In a moment, this page asks for the address of the source.");
    return h("div", { class: "page" }, status ? content(name, status) : isWanted() ? starting() : none(name));
  };
};

/** @param {Api.InstanceStatus} instance */
const isServing = ({ shards }) =>
  shards.every((shard) => shard.nodes.some((node) => node.id === shard.master && node.state === "in-sync"));

/** @type {View.Make<{ migration: Api.MigrationStatus }>} */
const Lag = () => {
  const cursor = newCursor();
  /** By the number of the step. @type {Map<number, { lag: number, waiting: number }>} */
  const samples = new Map();
  let sampledAt = 0;
  return ({ migration }) => {
    const last = Math.floor(clock.now() / STEP_MS);
    const lag = lagOf(migration);
    // A redraw without a new status is no measurement.
    if (lag !== null && sampledAt !== feeds.status.at) {
      const known = samples.get(last) ?? { lag: 0, waiting: 0 };
      const waiting = Math.max(known.waiting, migration.progress?.waiting ?? 0);
      samples.set(last, { lag: Math.max(known.lag, lag), waiting });
    }
    sampledAt = feeds.status.at;
    const first = last - STEPS + 1;
    for (const step of samples.keys()) if (step < first) samples.delete(step);
    /** @type {(title: string, field: "lag" | "waiting", unit: (value: number) => string) => View.Child} */
    const draw = (title, field, unit) => {
      const values = Array.from({ length: STEPS }, (_, at) => samples.get(first + at)?.[field] ?? null);
      const range = /** @type {[number, number]} */ ([first * STEP_MS, (last + 1) * STEP_MS]);
      const lines = [{ label: "highest", values, color: 1 }];
      return chart({
        title,
        unit,
        isBytes: false,
        lines,
        from_ms: range[0],
        step_ms: STEP_MS,
        range,
        marks: [],
        cursor,
      });
    };
    return h(
      "div",
      { class: "stack" },
      h("div", { class: "title" }, h("h2", null, "Lag"), h("p", { class: "muted" }, "Since you opened this page")),
      h(
        "div",
        { class: "charts" },
        draw("Age of the oldest waiting change", "lag", format.duration),
        draw("Changed keys that wait", "waiting", format.short),
      ),
    );
  };
};

/** @param {string} name */
const none = (name) =>
  empty(
    "No migration is running",
    "This instance can take over from a running Redis, Valkey or Redis Cluster, with a rollback.",
    mayForCluster("administrator") ? button("Migrate…", () => actions.start(name)) : null,
  );

/**
 * @param {string} name
 * @param {Api.MigrationStatus} status
 */
function content(name, status) {
  const { from, stage, options, paused, progress } = status;
  const isCutOver = stage === "cut-over";
  const buttons = [
    stage === "following" ? button("Cut over…", () => actions.cutover(name), { kind: "primary" }) : null,
    isCutOver ? button("Go back…", () => actions.back(name)) : null,
    button("Compare…", () => actions.compare(name)),
    button("Options…", () => actions.change(name, options)),
    mayForCluster("administrator") ? button("Login…", () => actions.login(name)) : null,
    button("End…", () => actions.finish(name, isCutOver), { kind: "quiet" }),
  ];
  const { dbs = [], keys = [], exclude = [] } = options.filter ?? {};
  const selected = [...dbs.map((db) => `database ${db}`), ...keys, ...exclude.map((pattern) => `not ${pattern}`)];
  const lag = lagOf(status);
  const rows = facts([
    ["Stage", badge(...STAGES[stage])],
    ["Selected", selected.join(", ") || "all keys"],
    progress && [
      "Keys",
      `${format.count(progress.server_keys)} in the source, ${format.count(progress.instance_keys)} here`,
    ],
    progress && lag !== null && ["Lag", `${format.duration(lag)}, ${format.plural(progress.waiting, "changed key")}`],
    typeof progress?.scan_percent === "number" && [
      "Compared",
      h("progress", { max: 100, value: progress.scan_percent, "aria-label": "Keys that are compared" }),
    ],
  ]);
  const hasKeys = progress && progress.failed.count + progress.skipped.count + progress.comparison.differing.count > 0;
  const file = progress?.comparison.set_aside;
  const notes = [
    progress?.problem?.text ?? paused,
    progress?.warning,
    progress?.fence_warning,
    file && actions.setAsideText(file),
  ];
  return [
    ...notes.map((text) => (text ? note("look", h("p", null, prose(text))) : null)),
    section(`Migration from ${from}`, rows, { actions: may("operator") ? buttons : null, key: "migration" }),
    stage === "copying" ? null : part(Lag, { migration: status }, "lag"),
    hasKeys ? part(Keys, { name }, `keys ${name}`) : null,
  ];
}

/** @type {View.Make<{ name: string }>} */
const Keys = (self, { name }) => {
  const status = feed(self, () => migration.status(name), KEYS_REFRESH_MS);
  return () => {
    const progress = status.value?.progress;
    if (!progress) return null;
    const lists = {
      "Not copied": progress.failed,
      "Left out": progress.skipped,
      "Different at the last comparison": progress.comparison.differing,
    };
    const filled = Object.entries(lists).filter(([, list]) => list.count > 0);
    return h(
      "div",
      { class: "stack" },
      filled.map(([title, list]) => keyTable(title, list)),
    );
  };
};

/**
 * @param {string} title
 * @param {Api.KeyList} list
 */
const keyTable = (title, { count, examples }) =>
  section(
    `${title}: ${format.plural(count, "key")}`,
    table({
      label: title,
      rows: examples,
      key: (one) => `${one.db} ${one.key}`,
      columns: [
        { title: "Database", show: (one) => String(one.db) },
        { title: "Key", show: (one) => h("code", null, one.key) },
        { title: "Reason", show: (one) => one.note },
      ],
    }),
    { flush: true, key: title },
  );
