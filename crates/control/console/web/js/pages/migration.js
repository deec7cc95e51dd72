// The migration into an instance: which side takes the writes, the progress, and the keys that need attention.
import * as actions from "../actions/migration.js";
import * as migration from "../api/migration.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { may, mayForCluster } from "../core/session.js";
import { h, part } from "../core/view.js";
import { badge, button, empty, facts, note, prose, section } from "../parts/basics.js";
import { table } from "../parts/table.js";

const KEYS_REFRESH_MS = 3000;

/** @type {Record<Api.MigrationStatus["stage"], [state: string, text: string]>} */
const STAGES = {
  copying: ["busy", "The instance gets its first copy"],
  following: ["well", "The source takes the writes"],
  switching: ["busy", "Neither side takes writes"],
  "cut-over": ["well", "The instance takes the writes"],
};

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  feeds.status.use(self);
  return ({ values: { name } }) => {
    const status = feeds.instance(name)?.migration;
    return h("div", { class: "page" }, status ? content(name, status) : none(name));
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
function content(name, { from, stage, options, paused, progress }) {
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
  const lag = Math.max(progress?.lag_ms ?? 0, progress?.problem?.lasted_ms ?? 0);
  const rows = facts([
    ["Stage", badge(...STAGES[stage])],
    ["Selected", selected.join(", ") || "all keys"],
    progress && [
      "Keys",
      `${format.count(progress.server_keys)} in the source, ${format.count(progress.instance_keys)} here`,
    ],
    progress && ["Behind", `${format.plural(progress.waiting, "changed key")}, ${format.duration(lag)}`],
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
