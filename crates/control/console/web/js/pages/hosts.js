// The machines of the cluster, its config servers, and how a new host joins.
import { rebalance } from "../actions/growth.js";
import * as instances from "../api/instances.js";
import * as clock from "../core/clock.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { link } from "../core/router.js";
import { may } from "../core/session.js";
import { h } from "../core/view.js";
import { badge, button, copyable, empty, facts, meter, section, shown } from "../parts/basics.js";
import { openDialog } from "../parts/dialog.js";
import { act, ask } from "../parts/form.js";
import { table } from "../parts/table.js";
import { zoneTable } from "../parts/zones.js";

const MARKS = /** @type {const} */ ({ alive: "well", silent: "down", draining: "look", drained: "idle" });
/** A certificate that ends within this is worth a look. */
const CERTIFICATE_MS = 14 * format.DAY;

/** @param {Api.HostStatus} host */
export const hostBadge = (host) =>
  badge(
    MARKS[host.state],
    host.state === "silent" && host.silent_ms ? `silent for ${format.duration(host.silent_ms)}` : host.state,
  );

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  feeds.status.use(self);
  const latest = feeds.latest(self, "host/");
  const capacity = feed(self, () => instances.capacity(), 5000);
  feeds.cluster.use(self);
  const invites = feed(self, () => instances.invites(), 15_000);
  const trust = feed(self, () => instances.trust(), 60_000);
  const zones = feed(self, () => instances.zones(), 3000);
  const again = () => void invites.now();
  return () => {
    const isAdmin = may("administrator");
    return h(
      "div",
      { class: "page" },
      h(
        "div",
        { class: "title" },
        h("h1", null, "Hosts"),
        h(
          "div",
          { class: "actions" },
          isAdmin && (feeds.status.value?.hosts.length ?? 0) > 1 ? button("Rebalance…", rebalance) : null,
          isAdmin ? button("Let a host join…", () => invite(again), { kind: "primary", icon: "plus" }) : null,
        ),
      ),
      capacity.value?.usable_bytes
        ? section("Memory for nodes", capacityFacts(capacity.value), { key: "capacity" })
        : null,
      shown(feeds.status, ({ hosts }) => hostTable(hosts, latest.value), 6),
      (zones.value ?? []).length > 1 ? section("Zones", zoneTable(zones.value ?? []), { flush: true }) : null,
      h(
        "div",
        { class: "columns" },
        section(
          "Config servers",
          shown(feeds.cluster, ({ members }) => memberTable(members)),
          { flush: true, about: "They know what should be, and lead" },
        ),
        section("Certificates", shown(trust, certificates), { flush: true }),
      ),
      (invites.value ?? []).length > 0
        ? section("Open invitations", inviteTable(invites.value ?? [], again), { flush: true })
        : null,
    );
  };
};

/** @param {Api.Capacity} capacity */
function capacityFacts({ usable_bytes, promised_bytes, free_bytes, largest_host, largest_zone }) {
  const outcome = (/** @type {Api.Loss} */ { name, nodes, unplaced_nodes, unplaced_bytes }) =>
    unplaced_nodes === 0
      ? badge("well", `${name}: would fit`)
      : badge(
          "look",
          `${name}: no room for ${format.count(unplaced_nodes)} of ${format.plural(nodes, "node")}, ${format.bytes(unplaced_bytes)}`,
        );
  return facts([
    ["Promised", meter(promised_bytes, usable_bytes, format.bytes, "Promised")],
    ["Free", format.bytes(free_bytes)],
    !!largest_host && ["Loss of the largest host", outcome(largest_host)],
    !!largest_zone && ["Loss of the largest zone", outcome(largest_zone)],
  ]);
}

/**
 * @param {Api.HostStatus[]} hosts
 * @param {Api.LatestMetrics | undefined} latest
 */
function hostTable(hosts, latest) {
  if (hosts.length === 0)
    return empty(
      "No host has joined yet",
      "Let one join: it gets a token, and its agent starts the nodes of instances.",
    );
  const rows = hosts.map((host) => ({ host, figures: latest?.subjects[`host/${host.name}`] ?? {} }));
  const used = (
    /** @type {Record<string, number>} */ figures,
    /** @type {string} */ all,
    /** @type {string} */ free,
  ) => (figures[all] === undefined ? undefined : figures[all] - (figures[free] ?? 0));
  return table({
    label: "Hosts",
    rows,
    key: ({ host }) => host.name,
    text: ({ host }) => `${host.name} ${host.zone} ${host.region} ${host.address ?? ""} ${host.state}`,
    find: "Find a host",
    columns: [
      {
        title: "Host",
        name: true,
        class: "wide",
        by: ({ host }) => host.name,
        show: ({ host }) => h("a", { href: link("/hosts/{name}", { name: host.name }) }, host.name),
      },
      { title: "State", by: ({ host }) => host.state, show: ({ host }) => hostBadge(host) },
      { title: "Zone", by: ({ host }) => host.zone, show: ({ host }) => host.zone || "–" },
      {
        title: "Nodes",
        number: true,
        by: ({ host }) => host.nodes.length,
        show: ({ host }) =>
          h(
            "span",
            { title: `${host.masters.length} of them are masters` },
            `${host.nodes.length} (${host.masters.length})`,
          ),
      },
      {
        title: "CPU",
        by: ({ figures }) => figures.host_cpu_us,
        show: ({ figures }) =>
          meter(
            cores(figures.host_cpu_us),
            figures.host_cpus,
            (value) => (value === undefined ? "–" : `${format.short(value)}`),
            "Cores",
          ),
      },
      {
        title: "Memory",
        by: ({ figures }) => used(figures, "host_memory_bytes", "host_memory_available_bytes"),
        show: ({ figures }) =>
          meter(
            used(figures, "host_memory_bytes", "host_memory_available_bytes"),
            figures.host_memory_bytes,
            format.bytes,
            "Memory",
          ),
      },
      {
        title: "Promised",
        by: ({ host }) => (host.usable_bytes ? host.promised_bytes / host.usable_bytes : undefined),
        show: ({ host }) => meter(host.promised_bytes, host.usable_bytes ?? undefined, format.bytes, "Promised"),
      },
      {
        title: "Disk",
        by: ({ figures }) => used(figures, "disk_bytes", "disk_free_bytes"),
        show: ({ figures }) =>
          meter(used(figures, "disk_bytes", "disk_free_bytes"), figures.disk_bytes, format.bytes, "Disk"),
      },
      { title: "Version", by: ({ host }) => host.version, show: ({ host }) => host.version || "–" },
    ],
  });
}

/** @param {number | undefined} us */
const cores = (us) => (us === undefined ? undefined : us / 1e6);

/** @param {Api.MemberStatus[]} rows */
const memberTable = (rows) =>
  table({
    label: "Config servers",
    rows,
    key: (one) => one.id,
    columns: [
      { title: "Address", name: true, class: "mono", show: (one) => one.address },
      {
        title: "Role",
        show: (one) => (one.leader ? h("strong", null, "leader") : one.voter ? "follower" : "follows, without a vote"),
      },
      {
        title: "Last heard of",
        show: (one) =>
          one.silent_ms === null || one.silent_ms === undefined
            ? "–"
            : one.silent_ms < 3000
              ? badge("well", "now")
              : badge("down", `${format.duration(one.silent_ms)} ago`),
      },
    ],
  });

/** @param {Api.TrustStatus} trust */
function certificates(trust) {
  if (trust.certificates.length === 0)
    return h("p", { class: "muted pad" }, "Links between the processes are plain: this cluster runs on one machine.");
  const ending = (/** @type {number} */ at) =>
    badge(at - clock.now() < CERTIFICATE_MS ? "look" : "well", format.ago(at));
  return table({
    label: "Certificates",
    rows: trust.certificates,
    key: (one) => one.name,
    sort: [1, false],
    text: (one) => one.name,
    find: "Find a process",
    columns: [
      {
        title: "Process",
        name: true,
        class: "wide mono",
        by: (one) => one.name,
        show: (one) => one.name.replace(/^pollux:\/\/[^/]+\//, ""),
      },
      {
        title: "Ends",
        by: (one) => one.expires_at,
        show: (one) => h("span", { title: format.time(one.expires_at) }, ending(one.expires_at)),
      },
    ],
  });
}

/**
 * @param {Api.InviteStatus[]} rows
 * @param {() => void} again
 */
const inviteTable = (rows, again) =>
  table({
    label: "Open invitations",
    rows,
    key: (one) => one.id,
    columns: [
      { title: "Token", name: true, class: "mono", show: (one) => `${one.id}…` },
      { title: "Ends", show: (one) => format.ago(one.expires_at_ms) },
      {
        title: "Joined",
        class: "wide",
        show: (one) =>
          `${one.joined.length}${one.hosts ? ` of ${one.hosts}` : ""}${one.joined.length > 0 ? `: ${one.joined.join(", ")}` : ""}`,
      },
      {
        title: "",
        class: "buttons",
        show: (one) =>
          may("administrator")
            ? button("Withdraw", () => void act(() => instances.withdraw(one.id).then(again)), {
                small: true,
                kind: "quiet",
              })
            : null,
      },
    ],
  });

/** @param {() => void} again */
const invite = (again) =>
  ask("Let a host join", {
    fields: [
      { name: "hosts", label: "How many hosts", type: "number", min: 1, max: 1024, initial: "1" },
      {
        name: "for",
        label: "The token is good for",
        initial: "1h",
        check: (text) => (format.parseDuration(text) ? "" : "Such as 30m, 1h or 7d."),
      },
    ],
    submit: "Make a token",
    run: async (values) => {
      const seconds = Math.round((format.parseDuration(String(values.for)) ?? 0) / 1000);
      const made = await instances.invite(seconds, Number(values.hosts));
      again();
      openDialog("A token for new hosts", () => tokenShown(made), { wide: true });
    },
  });

/** @param {Api.Invited} made */
const tokenShown = (made) =>
  h(
    "div",
    { class: "secret" },
    h("p", null, "Run this on the new host. The token is shown only here, and lets in whoever has it."),
    h("pre", null, `pollux agent --dir /var/lib/pollux --join ${made.config_servers[0] ?? "HOST:PORT"} --token-file -`),
    h("p", null, "It reads the token from its input:"),
    h("pre", null, copyable(made.token, "the token")),
    h(
      "p",
      { class: "hint" },
      `Until ${format.time(made.expires_at_ms)}${made.hosts ? `, for ${format.plural(made.hosts, "host")}` : ""}.`,
    ),
  );
