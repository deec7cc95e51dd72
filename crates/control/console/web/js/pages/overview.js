// All instances: one look tells whether all is well, and what to do where it is not.
import * as operation from "../api/operation.js";
import { addressOf } from "../core/address.js";
import * as clock from "../core/clock.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import * as health from "../core/health.js";
import { textsOf } from "../core/labels.js";
import { feed } from "../core/live.js";
import { roleOf } from "../core/migration.js";
import { link, place, setQuery } from "../core/router.js";
import { isLimited, mayForCluster } from "../core/session.js";
import { h } from "../core/view.js";
import { badge, empty, facts, mark, meter, prose, section, shown, tag, when } from "../parts/basics.js";
import { NOW, now } from "../parts/figures.js";
import { eventTable } from "../parts/happened.js";
import { icon } from "../parts/icon.js";
import { labels } from "../parts/labels.js";
import { sparkline } from "../parts/sparkline.js";
import { table } from "../parts/table.js";

/** Instances whose line is drawn: their names go into one address. */
const LINES_COUNT_MAX = 60;
const LINE_MS = 15 * 60_000;
const PROBLEMS_SHOWN = 6;
const EVENTS_SHOWN = 8;

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  feeds.status.use(self);
  feeds.alarms.use(self);
  const latest = feeds.latest(self, "instance/", NOW);
  feeds.cluster.use(self);
  feeds.events.use(self);
  const lines = feed(self, fetchLines, 10_000);
  self.end(feeds.status.watch(() => !lines.value?.series.length && !lines.asking && void lines.now()));
  return () =>
    h(
      "div",
      { class: "page" },
      h("div", { class: "title" }, h("h1", null, "Instances"), h("div", { class: "actions" }, actions())),
      shown(feeds.status, (status) => overview(status, lines.value, latest.value), 6),
    );
};

/** @param {AbortSignal} signal */
function fetchLines(signal) {
  const subjects = (feeds.status.value?.instances ?? [])
    .slice(0, LINES_COUNT_MAX)
    .map(({ name }) => `instance/${name}`);
  if (subjects.length === 0) return Promise.resolve({ from_ms: 0, step_ms: 1, series: [] });
  const to_ms = clock.now();
  const names = ["commands_read", "commands_write", "commands_other"];
  return operation.metrics({ subjects, names, from_ms: to_ms - LINE_MS, to_ms, points: 60 }, signal);
}

const actions = () => [
  h("a", { class: "button", href: link("/deleted") }, icon("trash"), "Recycle bin"),
  mayForCluster("administrator")
    ? h("a", { class: "button primary", href: link("/new") }, icon("plus"), "New instance")
    : null,
];

/**
 * @param {Api.Status} status
 * @param {Api.MetricsAnswer | undefined} lines
 * @param {Api.LatestMetrics | undefined} latest
 */
function overview(status, lines, latest) {
  const instances = status.instances.filter((instance) => !instance.deleting);
  if (instances.length === 0) return first(status);
  return [
    summary(status, instances),
    instanceTable(instances, lines, latest),
    h(
      "div",
      { class: "columns wide-first" },
      section(
        "Latest events",
        eventTable((feeds.events.value ?? []).slice(-EVENTS_SHOWN), {
          instance: true,
          label: "Latest events",
          empty: "Nothing has happened yet.",
        }),
        { flush: true, actions: h("a", { class: "button small", href: link("/events") }, "All events") },
      ),
      section("Cluster", clusterFacts(status)),
    ),
  ];
}

/** @param {Api.Status} status */
function first(status) {
  const title = "There is no instance yet";
  if (!mayForCluster("administrator")) return empty(title, "An administrator of the cluster can create one.");
  const [text, path, label] =
    status.hosts.length === 0
      ? ["First a host has to join: its agent starts the nodes of instances.", "/hosts", "Let a host join"]
      : [
          "An instance is a database with an address of its own. It has a replica and backups from the start.",
          "/new",
          "Create the first one",
        ];
  return empty(title, text, h("a", { class: "button primary", href: link(path) }, label));
}

/**
 * The state of everything in a sentence, then what is wrong.
 * @param {Api.Status} status
 * @param {Api.InstanceStatus[]} instances
 */
function summary(status, instances) {
  const raised = (feeds.alarms.value?.raised ?? []).filter((alarm) => !alarm.silenced);
  const words = instances.map((instance) => health.wordOf(instance, raised));
  const of = (/** @type {health.Word} */ word) => words.filter((one) => one === word).length;
  const [down, look] = [of("down"), of("look")];
  const troubles = problems(status, instances, raised);
  const word = down > 0 ? "down" : look > 0 || troubles.length > 0 ? "look" : "well";
  const parts = [
    down > 0 && `${format.plural(down, "instance")} ${down === 1 ? "does" : "do"} not serve`,
    look > 0 && `${format.plural(look, "instance")} ${look === 1 ? "needs" : "need"} a look`,
  ].filter(Boolean);
  const all =
    instances.length === 1 ? "The instance is healthy" : `All ${format.count(instances.length)} instances are healthy`;
  const text = parts.length > 0 ? parts.join(", ") : troubles.length > 0 ? `${all}, the cluster needs a look` : all;
  const rest = troubles.length - PROBLEMS_SHOWN;
  return h(
    "section",
    { class: ["summary", word], "aria-label": "State" },
    h("h2", null, mark(word), text),
    troubles.length > 0
      ? h(
          "ul",
          null,
          troubles
            .slice(0, PROBLEMS_SHOWN)
            .map((one) =>
              h(
                "li",
                { key: `${one.instance} ${one.text}` },
                mark(one.state, one.severity),
                h(
                  "span",
                  null,
                  one.instance
                    ? [h("a", { href: link("/instances/{name}", { name: one.instance }) }, one.instance), ": "]
                    : null,
                  prose(one.text),
                ),
              ),
            ),
        )
      : null,
    rest > 0 ? h("p", null, h("a", { href: link("/alarms") }, `and ${format.count(rest)} more`)) : null,
  );
}

/**
 * Alarms, and what they do not tell of yet.
 * @param {Api.Status} status
 * @param {Api.InstanceStatus[]} instances
 * @param {Api.Alarm[]} raised
 * @returns {(health.Finding & { instance: string, severity?: Api.Severity })[]}
 */
function problems(status, instances, raised) {
  const ofAlarms = raised
    .filter((alarm) => alarm.severity !== "info")
    .map((alarm) => ({
      state: /** @type {health.Word} */ (alarm.severity === "critical" ? "down" : "look"),
      severity: alarm.severity,
      instance: alarm.instance ?? "",
      text: alarm.message,
    }));
  const told = new Set(ofAlarms.map((one) => one.instance));
  const ofStatus = instances
    .filter(({ name }) => !told.has(name))
    .flatMap((instance) => health.findings(instance).map((one) => ({ ...one, instance: instance.name })));
  const known = new Set(instances.flatMap(({ name, warnings }) => warnings.map((text) => `instance ${name}: ${text}`)));
  const others = status.warnings.filter((text) => !known.has(text));
  const ofCluster = others.map((text) => ({ state: /** @type {health.Word} */ ("look"), instance: "", text }));
  return [...ofAlarms, ...ofStatus, ...ofCluster].sort(
    (a, b) => Number(b.state === "down") - Number(a.state === "down"),
  );
}

/** @param {Api.InstanceStatus} instance */
function shape(instance) {
  const replicas = Math.max(0, (instance.shards[0]?.nodes.length ?? 1) - 1);
  if (instance.edition === "single") return "1 node";
  if (instance.edition === "standard") return format.plural(replicas, "replica");
  return `${format.plural(instance.shards.length, "shard")} × ${replicas + 1}`;
}

/**
 * @param {Api.InstanceStatus[]} instances
 * @param {Api.MetricsAnswer | undefined} lines
 * @param {Api.LatestMetrics | undefined} latest
 */
function instanceTable(instances, lines, latest) {
  const raised = (feeds.alarms.value?.raised ?? []).filter((alarm) => !alarm.silenced);
  const label = place().query.get("label") ?? "";
  const chosen = instances.filter((instance) => label === "" || textsOf(instance).includes(label));
  const rows = chosen.map((instance) => ({
    instance,
    word: health.wordOf(instance, raised),
    now: now(latest, instance.name),
    alarms: raised.filter((alarm) => alarm.instance === instance.name).length,
  }));
  const order = { down: 0, look: 1, well: 2 };
  return table(
    {
      label: "Instances",
      rows,
      key: ({ instance }) => instance.name,
      text: ({ instance }) =>
        `${instance.name} ${addressOf(instance)} ${instance.edition} ${textsOf(instance).join(" ")}`,
      tools: labelFilter(instances, label),
      empty: "No instance has this label.",
      find: "Find an instance",
      sort: [0, false],
      columns: [
        { title: "State", quiet: true, class: "mark", show: ({ word }) => mark(word), by: ({ word }) => order[word] },
        {
          title: "Name",
          name: true,
          class: "wide",
          by: ({ instance }) => instance.name,
          show: ({ instance, alarms }) => nameOf(instance, alarms),
        },
        {
          title: "Address",
          class: "mono",
          by: ({ instance }) => addressOf(instance),
          show: ({ instance }) => [addressOf(instance), instance.tls_required ? tag("TLS") : null],
        },
        {
          title: "Size",
          by: ({ instance }) => instance.shards.length,
          show: ({ instance }) => shape(instance),
        },
        {
          title: "Commands/s",
          number: true,
          by: ({ now }) => now.operations,
          show: ({ instance, now }) =>
            h(
              "span",
              { class: "with-line" },
              sparkline(sum(lines, instance.name), "Commands in the last 15 minutes"),
              h("span", { class: "number" }, format.short(now.operations)),
            ),
        },
        { title: "p99", number: true, by: ({ now }) => now.p99, show: ({ now }) => format.micros(now.p99) },
        {
          title: "Memory",
          by: ({ now }) => now.memory,
          show: ({ now }) => meter(now.memory, now.memoryLimit, format.bytes, "Memory"),
        },
        {
          title: "Clients",
          number: true,
          by: ({ now }) => now.clients,
          show: ({ now }) => format.short(now.clients),
        },
        {
          title: "Tested backup",
          by: ({ instance }) => instance.recovery?.newest_verified,
          show: ({ instance }) => when(instance.recovery?.newest_verified),
        },
      ],
    },
    "instances",
  );
}

/**
 * @param {Api.InstanceStatus[]} instances
 * @param {string} chosen
 */
function labelFilter(instances, chosen) {
  const all = [...new Set([chosen, ...instances.flatMap(textsOf)])].filter(Boolean).sort();
  if (all.length === 0) return null;
  const onchange = (/** @type {any} */ event) => setQuery({ label: event.target.value || null });
  return h(
    "select",
    { "aria-label": "Label", value: chosen, onchange },
    h("option", { value: "" }, "Any label"),
    all.map((label) => h("option", { value: label, key: label }, label)),
  );
}

/**
 * @param {Api.InstanceStatus} instance
 * @param {number} alarms
 */
function nameOf(instance, alarms) {
  const { name, restoring, scaling } = instance;
  const raised = { class: "count look", href: link("/alarms", { instance: name }) };
  return [
    h("a", { href: link("/instances/{name}", { name }) }, name),
    restoring ? tag("gets its data") : null,
    scaling ? tag(`scales, ${scaling.percent} %`) : null,
    alarms > 0 ? h("a", raised, format.plural(alarms, "alarm")) : null,
    roleOf(instance) ? tag(roleOf(instance)) : null,
    labels(instance),
  ];
}

/**
 * @param {Api.MetricsAnswer | undefined} lines
 * @param {string} name
 * @returns {(number | null)[]}
 */
function sum(lines, name) {
  const own = (lines?.series ?? []).filter((series) => series.subject === `instance/${name}`);
  return (own[0]?.values ?? []).map((_, at) => {
    const values = own.map((series) => series.values[at] ?? null).filter((value) => value !== null);
    return values.length > 0 ? values.reduce((a, b) => a + b, 0) : null;
  });
}

/** @param {Api.Status} status */
function clusterFacts(status) {
  const alive = status.hosts.filter((host) => host.state !== "silent").length;
  const members = feeds.cluster.value?.members ?? [];
  const nodes = status.instances.flatMap((instance) => instance.shards.flatMap((shard) => shard.nodes));
  const up = nodes.filter((node) => node.state !== "down").length;
  const leader = members.find((member) => member.leader);
  const of = (/** @type {number} */ good, /** @type {number} */ all) =>
    badge(
      good === all ? "well" : "look",
      good === all ? `${format.count(all)}, all up` : `${format.count(good)} of ${format.count(all)} up`,
    );
  return facts([
    !isLimited() && ["Hosts", h("a", { href: link("/hosts") }, of(alive, status.hosts.length))],
    ["Nodes", of(up, nodes.length)],
    typeof status.upgrade === "string" && [
      "Upgrade",
      h(
        isLimited() ? "span" : "a",
        { href: isLimited() ? null : link("/upgrade") },
        status.upgrade.replaceAll("`", ""),
      ),
    ],
    [
      "Config servers",
      members.length > 0
        ? badge(leader ? "well" : "look", leader ? `${members.length}, ${leader.address} leads` : "no leader")
        : "–",
    ],
    [
      "Sentinel ports",
      status.sentinels.length > 0 ? h("span", { class: "mono" }, status.sentinels.join(", ")) : "none",
    ],
  ]);
}
