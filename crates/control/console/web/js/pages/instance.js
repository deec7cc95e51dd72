// An instance: what is wrong, its nodes and proxies, the main charts, and what happened.
import * as actions from "../actions/instance.js";
import * as instances from "../api/instances.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import * as health from "../core/health.js";
import { feed } from "../core/live.js";
import { link } from "../core/router.js";
import { isLimited, may, seesData } from "../core/session.js";
import { h, part } from "../core/view.js";
import { badge, button, facts, mark, meter, note, prose, section, when } from "../parts/basics.js";
import { ChangeFeeds } from "../parts/change-feeds.js";
import { Charts } from "../parts/charts.js";
import { MAIN } from "../parts/figures.js";
import { eventTable } from "../parts/happened.js";
import { REFRESH_MS, isActive, operationTable } from "../parts/operations.js";
import { table } from "../parts/table.js";

const EVENTS_SHOWN = 12;
/** Of the operations that have ended; active ones are always shown. */
const OPERATIONS_SHOWN = 3;
/** Of more nodes those in trouble come first, so that the charts stay near. */
const NODES_SHOWN = 12;

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self, { values: { name } }) => {
  feeds.status.use(self);
  const latest = feeds.latest(self, `instance/${name}`);
  feeds.events.use(self);
  feeds.alarms.use(self);
  const operations = feed(self, (signal) => instances.operations(name, signal), REFRESH_MS);
  return ({ query }) => {
    const instance = feeds.instance(name);
    if (!instance) return null;
    const own = (feeds.events.value ?? []).filter((event) => event.instance === instance.name);
    return h(
      "div",
      { class: "page" },
      troubles(instance),
      underWay(instance),
      h(
        "div",
        { class: "columns wide-first" },
        nodes(instance, query.get("node") ?? "", latest.value),
        section("Safety", safety(instance)),
      ),
      instance.proxies.length > 0 ? proxies(instance) : null,
      recentOperations(name, operations),
      part(Charts, { subject: `instance/${instance.name}`, instance: instance.name, plans: MAIN }, "charts"),
      part(ChangeFeeds, { instance: instance.name }, "feeds"),
      section("Events", eventTable(own.slice(-EVENTS_SHOWN), { label: "Events", empty: "Nothing has happened yet." }), {
        flush: true,
        actions: h("a", { class: "button small", href: link("/events", { instance: instance.name }) }, "All events"),
      }),
    );
  };
};

/**
 * @param {string} name
 * @param {import("../core/live.js").Feed<Api.OperationStatus[]>} operations
 */
function recentOperations(name, operations) {
  const all = operations.value ?? [];
  if (all.length === 0) return null;
  const rows = [...all.filter(isActive), ...all.filter((one) => !isActive(one)).slice(0, OPERATIONS_SHOWN)];
  return section("Operations", operationTable(rows, { withInstance: false, changed: () => void operations.now() }), {
    key: "operations",
    flush: true,
    actions: h("a", { class: "button small", href: link("/operations", { instance: name }) }, "All operations"),
  });
}

/** @param {Api.InstanceStatus} instance */
function troubles(instance) {
  const alarms = (feeds.alarms.value?.raised ?? []).filter((alarm) => alarm.instance === instance.name);
  const findings = health.findings(instance);
  const rows = [
    ...alarms.map((alarm) =>
      note(
        alarm.severity === "critical" ? "down" : "look",
        h(
          "p",
          null,
          h("strong", null, prose(alarm.message)),
          h("span", { class: "muted" }, " · raised ", when(alarm.since_ms)),
        ),
        h("p", null, prose(alarm.means), " ", prose(alarm.advice)),
      ),
    ),
    ...(alarms.length > 0
      ? []
      : findings
          .slice(0, 6)
          .map((finding) => note(finding.state === "down" ? "down" : "look", h("p", null, prose(finding.text))))),
  ];
  return rows.length > 0 ? h("div", { class: "stack tight" }, rows) : null;
}

/** @param {Api.InstanceStatus} instance */
function underWay(instance) {
  const { scaling, source, restoring } = instance;
  if (scaling?.given_up) return note("look", h("p", null, `The scaling is given up: ${scaling.given_up}`));
  if (scaling) {
    const left = scaling.seconds_left ? `, about ${format.duration(scaling.seconds_left * 1000)} left` : "";
    const text = `It gets ${format.plural(scaling.shards, "shard")}: ${format.count(scaling.slots_left)} of ${format.count(scaling.slots)} slots still have to move${left}.`;
    return note(
      "info",
      h("p", null, text),
      h("progress", { max: 100, value: scaling.percent, "aria-label": "Slots that have moved" }),
      scaling.waits.map((wait) => h("p", null, prose(wait))),
      scaling.moves
        .slice(0, 8)
        .map(({ from, to, error }) => (error ? h("p", null, `${from} to ${to}: ${error}`) : null)),
    );
  }
  if (restoring) return note("info", h("p", null, "It gets its data from a store, and serves nobody yet."));
  if (instance.migration) {
    const href = link("/instances/{name}/migration", { name: instance.name });
    const more = seesData() ? h("p", null, h("a", { href }, "Lag, cutover and rollback")) : null;
    return note("info", h("p", null, prose(`Migration: ${instance.migration.summary}`)), more);
  }
  if (!source) return null;
  const differs = source.source_keys ? ` of ${format.count(source.source_keys)}` : "";
  return note(
    source.problem ? "look" : "info",
    h(
      "p",
      null,
      `It follows ${source.host}:${source.port} and refuses writes meanwhile. ${format.count(source.keys)}${differs} keys are here.`,
    ),
    source.problem ? h("p", null, prose(source.problem)) : null,
    may("operator")
      ? h(
          "p",
          null,
          button("Take its place…", () => actions.cutover(instance), { small: true }),
        )
      : null,
  );
}

/** @param {string} name */
const hostLink = (name) =>
  isLimited()
    ? h("span", { class: "clip", title: name }, name)
    : h("a", { class: "clip", title: name, href: link("/hosts/{name}", { name }) }, name);

/**
 * @param {Api.InstanceStatus} instance
 * @param {string} pointed
 * @param {Api.LatestMetrics | undefined} latest
 */
function nodes(instance, pointed, latest) {
  const rows = instance.shards.flatMap((shard) =>
    shard.nodes.map((node) => ({ node, shard, figures: latest?.subjects[node.id] ?? {} })),
  );
  const order = { down: 0, look: 1, well: 2 };
  /** @type {import("../parts/table.js").Column<typeof rows[0]>[]} */
  const columns = [
    {
      title: "State",
      quiet: true,
      class: "mark",
      show: ({ node }) => mark(health.nodeWord(node)),
      by: ({ node }) => order[health.nodeWord(node)],
    },
    { title: "Node", name: true, by: ({ node }) => node.id, show: ({ node }) => node.id },
    {
      title: "Role",
      by: ({ node }) => node.role,
      show: ({ node }) => (node.role === "master" ? h("strong", null, "master") : node.role),
    },
    { title: "Host", by: ({ node }) => node.host, show: ({ node }) => hostLink(node.host) },
    { title: "State", class: "wide", by: ({ node }) => node.lag_ms, show: ({ node }) => nodeState(node) },
    {
      title: "Commands/s",
      number: true,
      by: ({ figures }) => figures.commands_read,
      show: ({ figures }) =>
        format.short(
          figures.commands_read === undefined
            ? undefined
            : figures.commands_read + (figures.commands_write ?? 0) + (figures.commands_other ?? 0),
        ),
    },
    {
      title: "Memory",
      by: ({ figures }) => figures.memory_used_bytes,
      show: ({ figures }) => meter(figures.memory_used_bytes, figures.memory_limit_bytes, format.bytes, "Memory"),
    },
  ];
  if (instance.shards.length > 1)
    columns.splice(2, 0, {
      title: "Shard",
      by: ({ shard }) => shard.id,
      show: ({ shard }) => h("span", { title: `Slots ${shard.slots}` }, shard.id),
    });
  if (may("operator") && rows.length > instance.shards.length) {
    const canLead = (/** @type {typeof rows[0]} */ { node }) => node.role !== "master" && node.in_sync;
    columns.push({
      title: "",
      class: "buttons",
      show: (row) =>
        canLead(row)
          ? button("Promote…", () => actions.failover(instance, row.node.id), { small: true, kind: "quiet" })
          : null,
    });
  }
  const content = table({
    label: `Nodes of ${instance.name}`,
    rows,
    columns,
    key: ({ node }) => node.id,
    text: ({ node, shard }) => `${node.id} ${node.role} ${node.host} ${shard.id} ${node.state} ${node.pid ?? ""}`,
    find: "Find a node",
    chosen: ({ node }) => node.id === pointed,
    first: NODES_SHOWN,
    sort: rows.length > NODES_SHOWN ? [0, false] : undefined,
  });
  const title =
    instance.shards.length > 1
      ? `${format.plural(instance.shards.length, "shard")}, ${format.plural(rows.length, "node")}`
      : format.plural(rows.length, "node");
  return section(title, content, { flush: true, actions: may("operator") ? nodeActions(instance) : null });
}

/** @param {Api.InstanceStatus} instance */
function nodeActions(instance) {
  const hasReplicas = instance.shards.some((shard) => shard.nodes.length > 1);
  return [
    hasReplicas || instance.shards.some((shard) => shard.problem)
      ? button("Failover…", () => actions.failover(instance), { small: true })
      : null,
    hasReplicas ? button("Drill…", () => actions.drill(instance), { small: true }) : null,
    instance.edition === "cluster" ? button("Scale…", () => actions.scale(instance), { small: true }) : null,
    hasReplicas ? button("Compare replicas", () => void actions.compare(instance), { small: true }) : null,
  ];
}

/** @param {Api.NodeStatus} node */
function nodeState(node) {
  const lag = node.role !== "master" && node.lag_ms >= 1000 ? `, ${format.duration(node.lag_ms)} behind` : "";
  const words = {
    "in-sync": node.role === "master" ? "serves" : "in sync",
    syncing: "full sync",
    starting: "starts",
    loading: "loads its data",
    lagging: "lags",
    down: "down",
    fenced: "hands over",
  };
  const isBusy = node.state === "syncing" || node.state === "loading";
  const text = `${words[node.state]}${isBusy ? `, ${node.phase_percent} %` : ""}${lag}`;
  const why = node.error ?? node.warnings[0] ?? node.mismatch ?? node.sync?.reason;
  return h(
    "span",
    { title: node.pid ? `Process ${node.pid}, ${node.address}` : "No process runs" },
    text,
    why ? h("span", { class: "muted block" }, prose(why)) : null,
  );
}

/** @param {Api.InstanceStatus} instance */
function proxies(instance) {
  const words = /** @type {Record<Api.ProxyStatus["state"], string>} */ ({
    serving: "well",
    starting: "look",
    draining: "idle",
    down: "down",
  });
  return section(
    format.plural(instance.proxies.length, "proxy", "proxies"),
    table({
      label: `Proxies of ${instance.name}`,
      rows: instance.proxies,
      key: (proxy) => proxy.id,
      text: (proxy) => `${proxy.id} ${proxy.host} ${proxy.address}`,
      first: NODES_SHOWN,
      columns: [
        { title: "Proxy", name: true, by: (proxy) => proxy.id, show: (proxy) => proxy.id },
        {
          title: "State",
          by: (proxy) => proxy.state,
          show: (proxy) => badge(words[proxy.state], proxy.error ?? proxy.state),
        },
        { title: "Host", by: (proxy) => proxy.host, show: (proxy) => hostLink(proxy.host) },
        { title: "Address", class: "mono", show: (proxy) => proxy.address },
        {
          title: "Clients",
          number: true,
          by: (proxy) => proxy.clients,
          show: (proxy) => format.count(proxy.clients),
        },
      ],
    }),
    { flush: true },
  );
}

/** @param {Api.InstanceStatus} instance */
function safety(instance) {
  const { recovery } = instance;
  const worst = instance.shards.reduce((a, b) => (b.loss_ms_max > a.loss_ms_max ? b : a), instance.shards[0]);
  const risk = instance.shards.reduce((sum, shard) => sum + shard.at_risk_ops, 0);
  const isAlone = instance.shards.some((shard) => shard.nodes.length < 2);
  const loss = isAlone
    ? badge("look", "there is no other node")
    : worst?.loss_ms_max
      ? `${format.plural(risk, "write")} (at most those of the last ${format.duration(worst.loss_ms_max)})`
      : badge("well", "nothing");
  const toBackups = link("/instances/{name}/backups", { name: instance.name });
  const window = recovery?.from_ms
    ? h("a", { href: toBackups }, `${format.ago(recovery.from_ms).replace(" ago", "")}`)
    : h("a", { href: toBackups }, "not yet");
  return facts([
    ["Durability", instance.durability],
    ["A failover now would lose", loss],
    ["Restore window", instance.no_disk ? "none: the instance has no disk" : window],
    ["Archive lags by", recovery ? format.duration(recovery.lag_ms) : "–"],
    ["Newest tested backup", when(recovery?.newest_verified)],
    instance.prefer_zone && ["Masters should be in", instance.prefer_zone],
    instance.standby_zone && ["Standby zone", instance.standby_zone],
    instance.shards.some((shard) => shard.placement) && [
      "Placement",
      prose(instance.shards.find((shard) => shard.placement)?.placement ?? ""),
    ],
  ]);
}
