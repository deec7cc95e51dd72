// One machine: its load, what runs there, and how to take it out of service.
import * as instances from "../api/instances.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import * as health from "../core/health.js";
import { go, link } from "../core/router.js";
import { may } from "../core/session.js";
import { h, part } from "../core/view.js";
import { button, empty, facts, loading, mark, note, section } from "../parts/basics.js";
import { Charts } from "../parts/charts.js";
import { HOST } from "../parts/figures.js";
import { act, ask } from "../parts/form.js";
import { table } from "../parts/table.js";
import { hostBadge } from "./hosts.js";

/** @type {Record<Api.ProxyStatus["state"], health.Word>} */
const WORDS = { serving: "well", starting: "look", draining: "look", down: "down" };

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self, { values: { name } }) => {
  feeds.status.use(self);
  return () => {
    const host = feeds.status.value?.hosts.find((one) => one.name === name);
    const head = h("h1", null, name);
    if (!feeds.status.value) return h("div", { class: "page" }, head, loading(5));
    if (!host)
      return h(
        "div",
        { class: "page" },
        head,
        empty(
          "There is no such host",
          "It may have been removed.",
          h("a", { class: "button", href: link("/hosts") }, "All hosts"),
        ),
      );
    return h(
      "div",
      { class: "page" },
      h(
        "div",
        { class: "title" },
        head,
        hostBadge(host),
        h("div", { class: "actions" }, may("administrator") ? actions(host) : null),
      ),
      h(
        "div",
        { class: "columns wide-first" },
        section("What runs here", processes(host), { flush: true }),
        section(
          "Place",
          facts([
            ["Address", host.address ?? "–"],
            ["Zone", host.zone || "not known"],
            ["Region", host.region || "not known"],
            ["Version", host.version || "not known"],
            host.isolation && ["Instances are kept apart", host.isolation],
            [
              "Last heard of",
              typeof host.silent_ms !== "number"
                ? "not yet"
                : host.silent_ms < 3000
                  ? "now"
                  : `${format.duration(host.silent_ms)} ago`,
            ],
          ]),
        ),
      ),
      part(Charts, { subject: `host/${name}`, plans: HOST }),
    );
  };
};

/** @param {Api.HostStatus} host */
function actions(host) {
  const isLost = host.state === "silent";
  const isEmpty = host.nodes.length === 0 && host.proxies.length === 0;
  return [
    host.state === "alive" ? button("Drain…", () => drain(host)) : null,
    host.state === "draining" || host.state === "drained"
      ? button(
          "Use it again",
          () => void act(() => instances.drain(host.name, false), `${host.name} may have nodes again`),
        )
      : null,
    isLost || isEmpty ? button("Remove…", () => remove(host, isLost), { kind: "danger" }) : null,
  ];
}

/** @param {Api.HostStatus} host */
const drain = (host) =>
  ask(`Drain ${host.name}`, {
    fields: [],
    about: () =>
      note(
        "look",
        h(
          "p",
          null,
          `Its ${format.plural(host.nodes.length, "node")} move to other hosts, masters without losing a write. Clients of ${format.plural(host.masters.length, "master")} connect again once.`,
        ),
        h("p", null, "Then the machine can be switched off. It gets no nodes until you use it again."),
      ),
    submit: "Drain it",
    run: async () => void (await instances.drain(host.name, true)),
  });

/**
 * @param {Api.HostStatus} host
 * @param {boolean} isLost
 */
const remove = (host, isLost) =>
  ask(`Remove ${host.name}`, {
    fields: [],
    about: () =>
      isLost
        ? note(
            "down",
            h(
              "p",
              null,
              "Say that this machine is gone for good, with its disks. Its nodes are made anew on other hosts.",
            ),
            h("p", null, "It can never join again under this name."),
          )
        : note("look", "The host leaves the cluster. It can never join again under this name."),
    submit: "Remove it",
    danger: true,
    confirm: host.name,
    run: async () => {
      await instances.removeHost(host.name, isLost);
      go(link("/hosts"));
    },
  });

/** @param {Api.HostStatus} host */
function processes(host) {
  /** @type {{ id: string, what: string, instance: string, word: health.Word, pid?: number | null }[]} */
  const rows = (feeds.status.value?.instances ?? []).flatMap((instance) => [
    ...instance.shards.flatMap((shard) =>
      shard.nodes
        .filter((node) => node.host === host.name)
        .map((node) => ({
          id: node.id,
          what: node.role,
          instance: instance.name,
          word: health.nodeWord(node),
          pid: node.pid,
        })),
    ),
    ...instance.proxies
      .filter((proxy) => proxy.host === host.name)
      .map((proxy) => ({
        id: proxy.id,
        what: "proxy",
        instance: instance.name,
        word: WORDS[proxy.state],
        pid: proxy.pid,
      })),
  ]);
  return table({
    label: `Processes on ${host.name}`,
    rows,
    key: (row) => row.id,
    text: (row) => `${row.id} ${row.what} ${row.instance}`,
    find: "Find a process",
    empty: "Nothing runs here.",
    columns: [
      { title: "State", quiet: true, class: "mark", show: (row) => mark(row.word), by: (row) => row.word },
      { title: "Process", name: true, by: (row) => row.id, show: (row) => row.id },
      {
        title: "Role",
        by: (row) => row.what,
        show: (row) => (row.what === "master" ? h("strong", null, "master") : row.what),
      },
      {
        title: "Instance",
        class: "wide",
        by: (row) => row.instance,
        show: (row) => h("a", { href: link("/instances/{name}", { name: row.instance, node: row.id }) }, row.instance),
      },
      { title: "pid", number: true, show: (row) => row.pid ?? "–" },
    ],
  });
}
