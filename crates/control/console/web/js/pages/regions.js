// The regions of a global instance: a drawing, channels with their lag, charts, conflicts, and the actions.
import * as actions from "../actions/regions.js";
import * as regions from "../api/regions.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { mayForCluster, seesData } from "../core/session.js";
import { h, part } from "../core/view.js";
import { badge, button, empty, note, prose, section, shown, tag, when } from "../parts/basics.js";
import { Charts } from "../parts/charts.js";
import { PHASES, regionMap, regionState } from "../parts/region-map.js";
import { table } from "../parts/table.js";

const QUIET = /** @type {const} */ ({ small: true, kind: "quiet" });

/** @type {import("../parts/figures.js").Plan[]} */
const PLANS = [
  {
    id: "region-lag",
    title: "Lag between regions",
    unit: format.duration,
    lines: [
      ["region_lag_ms", "incoming", 1],
      ["channel_lag_ms", "outgoing", 2],
    ],
  },
  {
    id: "region-cost",
    title: "Kept for other regions",
    unit: format.bytes,
    isBytes: true,
    lines: [
      ["region_stamp_bytes", "stamps", 1],
      ["region_log_bytes", "log", 2],
    ],
  },
];

/** A token opens all shared data. */
const mayLink = () => mayForCluster("administrator") && seesData();

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  feeds.status.use(self);
  return ({ values: { name } }) => {
    const global = feeds.instance(name)?.global;
    return h("div", { class: "page" }, global ? content(global) : notGlobal(name));
  };
};

/** @param {string} name */
function notGlobal(name) {
  const buttons = [button("Make it global…", () => actions.create(name)), button("Join…", () => actions.join(name))];
  return empty(
    "This instance is in one region",
    "A global instance has its data in several clusters. All of them take writes, and any of them may be lost.",
    mayLink() ? h("div", { class: "actions" }, buttons) : null,
  );
}

/** @param {Api.GlobalStatus} global */
function content(global) {
  const { name, instance, keys, problems } = global;
  const about = `Shared: ${keys.length > 0 ? keys.join(", ") : "all keys"}`;
  const isReadOnly = global.regions.some((region) => region.name === global.region && region.is_read_only);
  const isRemoved = global.regions.some((region) => region.is_removed);
  const isAdministrator = mayForCluster("administrator");
  const buttons = [
    mayLink() && isRemoved ? button("Join again…", () => actions.join(instance)) : null,
    mayLink() && !isRemoved ? button("Add a region…", () => actions.invite(global)) : null,
    mayForCluster("operator") && seesData() ? button("Compare…", () => actions.compare(global)) : null,
    isAdministrator && isReadOnly ? button("Promote…", () => actions.promote(global)) : null,
    isAdministrator ? button("Leave…", () => actions.leave(global), { kind: "quiet" }) : null,
  ];
  return [
    problems.map((problem) => note("look", h("p", null, prose(problem)))),
    section(`Global instance ${name}`, regionMap(global), { about, actions: buttons, key: "map" }),
    section("Regions", regionTable(global), { flush: true, key: "regions" }),
    global.channels.length > 0 ? section("Channels", channelTable(global), { flush: true, key: "channels" }) : null,
    part(Charts, { subject: `instance/${instance}`, instance, plans: PLANS }, `charts ${instance}`),
    seesData() ? part(Conflicts, { name }, `conflicts ${name}`) : null,
  ];
}

/** @param {Api.RegionStatus} region */
function remarks({ held_by, metrics: { set_aside, set_aside_files = [] } }) {
  const aside = set_aside ? `${format.plural(set_aside, "value")} set aside: ${set_aside_files.join(", ")}` : "";
  return prose([held_by, aside].filter(Boolean).join("; "));
}

/**
 * @param {Api.GlobalStatus} global
 * @param {string} name of another region
 */
function regionButtons(global, name) {
  const channel = global.channels.find(({ from, to }) => from === global.region && to === name);
  const pause =
    channel?.phase === "paused"
      ? button("Resume", () => actions.resume(global, name), QUIET)
      : button("Pause…", () => actions.pause(global, name), QUIET);
  return [
    channel && mayForCluster("operator")
      ? [pause, button("Limit…", () => actions.limit(global, channel), QUIET)]
      : null,
    mayForCluster("administrator") ? button("Remove…", () => actions.removeRegion(global, name), QUIET) : null,
  ];
}

/** @param {Api.GlobalStatus} global */
const regionTable = (global) =>
  table({
    label: "Regions",
    rows: global.regions,
    key: (region) => region.name,
    columns: [
      { title: "Region", name: true, show: ({ name }) => [name, " ", name === global.region ? tag("here") : null] },
      { title: "State", show: (region) => badge(...regionState(region)) },
      { title: "Address", class: "mono", show: ({ metrics }) => metrics.endpoints?.[0] ?? "–" },
      { title: "Shards", number: true, show: ({ metrics }) => format.count(metrics.shards) },
      { title: "Stamps", number: true, show: ({ metrics }) => format.bytes(metrics.stamp_bytes) },
      { title: "Remarks", class: "wide", show: remarks },
      {
        title: "",
        class: "buttons",
        show: ({ name }) => (name === global.region ? null : regionButtons(global, name)),
      },
    ],
  });

/** @param {Api.GlobalStatus} global */
const channelTable = ({ channels }) =>
  table({
    label: "Channels",
    rows: channels,
    key: ({ from, to }) => `${from} ${to}`,
    columns: [
      { title: "Channel", name: true, show: ({ from, to }) => `${from} to ${to}` },
      { title: "State", show: ({ phase }) => badge(...PHASES[phase]) },
      { title: "Lag", number: true, show: ({ lag_ms }) => format.duration(lag_ms) },
      { title: "Writes to send", number: true, show: ({ lag_ops }) => format.count(lag_ops) },
      { title: "Their size", number: true, show: ({ lag_bytes }) => format.bytes(lag_bytes) },
      { title: "Conflicts", number: true, show: ({ conflicts }) => format.count(conflicts) },
      {
        title: "Limit",
        number: true,
        show: ({ bytes_per_second: limit }) => (limit ? `${format.bytes(limit)}/s` : "none"),
      },
      { title: "Held up by", class: "wide", show: ({ held_by }) => prose(held_by ?? "") },
    ],
  });

/** @type {View.Make<{ name: string }>} */
const Conflicts = (self, { name }) => {
  const conflicts = feed(self, () => regions.conflicts(name), 30_000);
  const list = (/** @type {Api.GlobalConflict[]} */ rows) =>
    table({
      label: "Conflicts",
      rows,
      key: (row) => rows.indexOf(row),
      empty: "No write has lost against a write in another region.",
      columns: [
        { title: "Key", name: true, class: "wide", show: ({ conflict }) => `${conflict.key} ${conflict.element}` },
        { title: "When", show: ({ conflict }) => when(conflict.at_ms) },
        { title: "Written in", show: ({ region }) => region },
        { title: "Lost", class: "wide", show: ({ conflict }) => conflict.lost },
        { title: "Kept", class: "wide", show: ({ conflict }) => conflict.kept ?? "(removed)" },
      ],
    });
  return () => section("Newest conflicts", shown(conflicts, list), { flush: true });
};
