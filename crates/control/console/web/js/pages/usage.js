// What uses an instance: slow commands, clients, the keys that are used most, the largest ones, and memory by the beginning of names.
import * as data from "../api/data.js";
import { fromQuoted, fromText, label, quoted } from "../core/bytes.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { link, setQuery } from "../core/router.js";
import { may } from "../core/session.js";
import { h, part } from "../core/view.js";
import { button, empty, fault, section, shown, tag } from "../parts/basics.js";
import { act } from "../parts/form.js";
import { iconButton } from "../parts/icon-button.js";
import { searchFor } from "../parts/key-search.js";
import { table } from "../parts/table.js";
import { follow } from "../parts/toast.js";

/** @type {[id: string, label: string][]} */
const VIEWS = [
  ["slow", "Slow commands"],
  ["clients", "Clients"],
  ["hot", "Hot keys"],
  ["big", "Big keys"],
  ["prefixes", "Memory by prefix"],
];

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page =
  () =>
  ({ values, query }) => {
    const name = values.name;
    const view = query.get("view") ?? "slow";
    const choices = VIEWS.map(([id, label]) =>
      h(
        "button",
        { type: "button", key: id, "aria-pressed": String(id === view), onclick: () => setQuery({ view: id }) },
        label,
      ),
    );
    const parts = /** @type {Record<string, View.Make<{ name: string }>>} */ ({
      slow: Slow,
      clients: Clients,
      hot: Hot,
      big: Big,
      prefixes: Prefixes,
    });
    return h(
      "div",
      { class: "page" },
      h("div", { class: "segments fit", role: "group", "aria-label": "What is shown" }, choices),
      part(parts[view] ?? Slow, { name }, `${view} ${name}`),
    );
  };

/** @param {string} instance @param {string} key @param {number} db */
function keyLink(instance, key, db) {
  // Of a long name only the beginning is known.
  const isWhole = !/\.\.\.\(\d+ bytes\)$/.test(key);
  // The key is passed as bytes, because `link` leaves out an empty string.
  const href = isWhole ? link("/instances/{name}/data", { name: instance, db: db || null, key: fromText(key) }) : null;
  return h(isWhole ? "a" : "span", { class: "mono", href }, label(fromQuoted(key)));
}

/** @type {View.Make<{ name: string }>} */
const Slow = (self, { name }) => {
  const answer = feed(self, () => data.slowlog(name), 10_000);
  return () => {
    const rows = (/** @type {Api.SlowCommand[]} */ found) =>
      found.length === 0
        ? empty("No slow commands", [
            "Commands that take longer than ",
            h("code", null, "slowlog-log-slower-than"),
            " are listed here.",
          ])
        : table({
            label: "Slow commands",
            rows: found,
            key: (one) => `${one.node} ${one.id}`,
            text: (one) => `${one.words.map(quoted).join(" ")} ${one.client} ${one.client_name} ${one.node}`,
            find: "Find a command or client",
            columns: [
              {
                title: "Time",
                by: (one) => one.at_ms,
                show: (one) => h("time", { title: format.ago(one.at_ms) }, format.time(one.at_ms)),
              },
              {
                title: "Took",
                number: true,
                by: (one) => one.took_us,
                show: (one) => format.micros(one.took_us),
              },
              {
                title: "Command",
                name: true,
                class: "wide mono",
                show: (one) => one.words.map(quoted).join(" "),
              },
              {
                title: "Client",
                by: (one) => one.client,
                // Proxies on the host of the node come by a socket in its directory.
                show: (one) => [
                  one.client.startsWith("/") ? "a proxy" : one.client,
                  one.client_name ? tag(one.client_name) : null,
                ],
              },
              { title: "Node", by: (one) => one.node, show: (one) => one.node },
            ],
          });
    return shown(answer, rows, 6);
  };
};

/** @type {View.Make<{ name: string }>} */
const Clients = (self, { name }) => {
  const answer = feed(self, () => data.clients(name), 10_000);
  return () => {
    const close = (/** @type {Api.ClientInfo} */ one) =>
      act(async () => {
        await data.closeClient(name, { node: one.node, id: one.id });
        await answer.now();
      }, `The connection of ${one.address} is closed`);
    /** @type {import("../parts/table.js").Column<Api.ClientInfo>[]} */
    const columns = [
      {
        title: "Address",
        name: true,
        by: (one) => one.address,
        show: (one) => [one.address, one.name ? tag(one.name) : null],
      },
      { title: "User", by: (one) => one.user, show: (one) => one.user },
      { title: "Last command", class: "mono", by: (one) => one.command, show: (one) => one.command },
      {
        title: "Idle",
        number: true,
        by: (one) => one.idle_seconds,
        show: (one) => format.duration(one.idle_seconds * 1000),
      },
      {
        title: "Connected",
        number: true,
        by: (one) => one.age_seconds,
        show: (one) => format.duration(one.age_seconds * 1000),
      },
      {
        title: "Memory",
        number: true,
        by: (one) => one.memory_bytes,
        show: (one) => format.bytes(one.memory_bytes),
      },
      { title: "Library", by: (one) => one.library, show: (one) => one.library || "–" },
      { title: "Node", by: (one) => one.node, show: (one) => one.node },
    ];
    if (may("operator"))
      columns.push({
        title: "",
        class: "buttons",
        show: (one) => iconButton("close", `Close the connection of ${one.address}`, () => void close(one)),
      });
    const show = (/** @type {Api.ClientInfo[]} */ rows) =>
      table({
        label: "Clients",
        rows,
        columns,
        key: (one) => `${one.node} ${one.id}`,
        text: (one) => `${one.address} ${one.name} ${one.user} ${one.command} ${one.library} ${one.node}`,
        find: "Find a client",
        empty: "No client is connected.",
      });
    return shown(answer, show, 6);
  };
};

/** @param {string[]} nodes */
const silent = (nodes) =>
  nodes.length > 0
    ? h("p", { class: "stale" }, `${nodes.join(", ")} did not answer: their keys may be missing.`)
    : null;

/** @type {View.Make<{ name: string }>} */
const Hot = (self, { name }) => {
  const answer = feed(self, () => data.hotKeys(name), 10_000);
  return () => {
    const show = (/** @type {Api.HotKeys} */ found) => [
      silent(found.silent),
      table({
        label: "Keys that are used most",
        rows: [...new Map([...found.by_ops, ...found.by_bytes].map((one) => [`${one.db} ${one.key}`, one])).values()],
        key: (one) => `${one.db} ${one.key}`,
        sort: [1, true],
        empty: "No key was used in the last few seconds.",
        columns: [
          {
            title: "Key",
            name: true,
            class: "wide",
            by: (one) => one.key,
            show: (one) => keyLink(name, one.key, one.db),
          },
          {
            title: "Commands/s",
            number: true,
            by: (one) => one.ops_per_second,
            show: (one) => format.short(one.ops_per_second),
          },
          {
            title: "Traffic",
            number: true,
            by: (one) => one.bytes_per_second,
            show: (one) => `${format.bytes(one.bytes_per_second)}/s`,
          },
          { title: "Shard", by: (one) => one.shard, show: (one) => one.shard ?? "–" },
        ],
      }),
    ];
    return shown(answer, show, 6);
  };
};

/** @type {View.Make<{ name: string }>} */
const Big = (self, { name }) => {
  const answer = feed(self, () => data.bigKeys(name), 30_000);
  return () => {
    const show = (/** @type {Api.BigKeys} */ found) => [
      silent(found.silent),
      table({
        label: "The largest keys",
        rows: [
          ...new Map([...found.by_memory, ...found.by_elements].map((one) => [`${one.db} ${one.key}`, one])).values(),
        ],
        key: (one) => `${one.db} ${one.key}`,
        sort: [2, true],
        empty: "There are no keys.",
        columns: [
          {
            title: "Key",
            name: true,
            class: "wide",
            by: (one) => one.key,
            show: (one) => keyLink(name, one.key, one.db),
          },
          { title: "Type", by: (one) => one.type, show: (one) => one.type },
          {
            title: "Memory",
            number: true,
            by: (one) => one.memory_bytes,
            show: (one) => format.bytes(one.memory_bytes),
          },
          {
            title: "Elements",
            number: true,
            by: (one) => one.elements,
            show: (one) => (one.elements ? format.count(one.elements) : "–"),
          },
          { title: "Shard", by: (one) => one.shard, show: (one) => one.shard ?? "–" },
        ],
      }),
    ];
    return shown(answer, show, 6);
  };
};

/** @type {View.Make<{ name: string }>} */
const Prefixes = (self, { name }) => {
  /** @type {Api.Prefixes | null} */
  let found = null;
  /** @type {unknown} */
  let error = null;
  let percent = -1;
  let depth = 1;
  let separator = ":";
  const waiting = new AbortController();
  self.end(() => waiting.abort());
  const look = async () => {
    percent = 0;
    error = null;
    self.refresh();
    try {
      const job = await data.prefixes(name, { db: 0, separator, depth });
      const tell = (/** @type {Api.JobStatus} */ status) => void ((percent = status.percent), self.refresh());
      found = await follow(job, tell, waiting.signal);
    } catch (problem) {
      error = problem;
    }
    percent = -1;
    self.refresh();
  };
  void look();

  const setSeparator = (/** @type {any} */ event) => {
    separator = event.target.value || ":";
  };
  const setDepth = (/** @type {any} */ event) => {
    depth = Number(event.target.value);
    void look();
  };

  return () => {
    const isBusy = percent >= 0;
    const depths = [1, 2, 3, 4].map((one) => h("option", { value: one, key: one }, format.plural(one, "part")));
    const tools = [
      h("label", null, "Split at ", h("input", { class: "mono short", initial: separator, oninput: setSeparator })),
      h("select", { "aria-label": "Parts of a name", value: depth, onchange: setDepth }, depths),
      button(isBusy ? "Looking" : "Look again", () => void look(), { disabled: isBusy }),
    ];
    const about = found
      ? `Estimated from ${format.count(found.sampled)} of ${format.count(found.total)} keys`
      : "A sample of the keys is looked at";
    const content = [
      error ? fault(error, () => void look()) : null,
      isBusy ? h("progress", { max: 100, value: percent, "aria-label": "Keys are looked at" }) : null,
      found ? prefixTable(name, found.prefixes) : null,
    ];
    return section("Memory by prefix", content, { about, actions: tools, flush: true });
  };
};

/**
 * @param {string} name
 * @param {Api.Prefix[]} rows
 */
function prefixTable(name, rows) {
  const most = Math.max(1, ...rows.map((one) => one.memory_bytes));
  const keys = (/** @type {Api.Prefix} */ one) => {
    if (!quoted(one.prefix)) return "All other names";
    return h(
      "a",
      { class: "mono", href: link("/instances/{name}/data", { name, match: searchFor(one.prefix) }) },
      label(one.prefix),
    );
  };
  const share = (/** @type {Api.Prefix} */ one) =>
    h(
      "span",
      { class: "meter" },
      h("span", null, format.bytes(one.memory_bytes)),
      h("span", { class: "bar" }, h("i", { style: { width: `${(100 * one.memory_bytes) / most}%` } })),
    );
  return table({
    label: "Memory by prefix",
    rows,
    key: (one) => quoted(one.prefix),
    sort: [1, true],
    empty: "There are no keys.",
    columns: [
      { title: "Names begin with", name: true, class: "wide", by: (one) => quoted(one.prefix), show: keys },
      { title: "Memory", by: (one) => one.memory_bytes, show: share },
      { title: "Keys", number: true, by: (one) => one.keys, show: (one) => format.count(one.keys) },
      {
        title: "Never expire",
        number: true,
        by: (one) => one.without_expiry,
        show: (one) => format.count(one.without_expiry),
      },
    ],
  });
}
