// The change feeds of an instance, with the lag of their consumer groups.
import * as instances from "../api/instances.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { may } from "../core/session.js";
import { h } from "../core/view.js";
import { badge, button, note, prose, section, shown, when } from "./basics.js";
import { ask } from "./form.js";
import { table } from "./table.js";

const REFRESH_MS = 5000;

/** @type {View.Make<{ instance: string }>} */
export const ChangeFeeds = (self, { instance }) => {
  const list = feed(self, () => instances.changeFeeds(instance), REFRESH_MS);
  const again = () => void list.now();
  return () =>
    section(
      "Feeds",
      shown(list, (rows) => feedTable(instance, rows, again)),
      {
        flush: true,
        about: "Streams with each change of some keys",
        actions: may("operator")
          ? button("New feed…", () => create(instance, again), { small: true, icon: "plus" })
          : null,
      },
    );
};

/**
 * @param {string} instance
 * @param {Api.FeedStatus[]} rows
 * @param {() => void} again
 */
function feedTable(instance, rows, again) {
  /** @type {import("./table.js").Column<Api.FeedStatus>[]} */
  const columns = [
    { title: "Feed", name: true, by: (row) => row.name, show: (row) => row.name },
    { title: "Stream", class: "mono", show: (row) => row.key },
    { title: "Keys", class: "mono", show: (row) => row.patterns.join(" ") },
    {
      title: "Since",
      by: (row) => row.since_ms,
      show: (row) => (row.snapshot ? "a snapshot" : row.since_ms ? when(row.since_ms) : "the start of the log"),
    },
    { title: "Groups", class: "wide", show: groups },
  ];
  if (may("operator"))
    columns.push({
      title: "",
      class: "buttons",
      show: (row) => button("Delete…", () => remove(instance, row, again), { small: true, kind: "quiet" }),
    });
  return table({ label: "Feeds", rows, columns, key: (row) => row.name, empty: "The instance has no change feed." });
}

/** @param {Api.FeedStatus} row */
function groups(row) {
  const lines = row.groups.map(({ name, error, risk, lag_ms: lag, pending, consumers }) => {
    const behind = lag > 0 ? `lags ${format.duration(lag)}` : "no lag";
    const text = `${behind}, ${format.count(pending)} pending, ${format.plural(consumers, "consumer")}`;
    return h(
      "span",
      { class: "block" },
      `${name}: `,
      error ? badge("down", error) : risk ? badge("look", `${text}; ${risk}`) : text,
    );
  });
  const warnings = (row.warnings ?? []).map((text) => h("span", { class: "muted block" }, prose(text)));
  return lines.length + warnings.length > 0 ? [lines, warnings] : "–";
}

/**
 * @param {string} instance
 * @param {() => void} again
 */
function create(instance, again) {
  ask("New feed", {
    fields: [
      { name: "name", label: "Name", placeholder: "orders" },
      {
        name: "keys",
        label: "Keys",
        optional: true,
        mono: true,
        placeholder: "order:* cart:*",
        hint: "Patterns, with spaces between them. Empty: all keys.",
      },
      { name: "snapshot", label: "A new reader gets the present keys first", type: "check" },
    ],
    submit: "Create the feed",
    run: async ({ name, keys, snapshot }) => {
      const patterns = String(keys).split(/\s+/).filter(Boolean);
      const request = { name: String(name), patterns, snapshot: Boolean(snapshot) };
      const { key, warnings } = await instances.createFeed(instance, request);
      again();
      return [`Clients read the stream ${key}`, ...(warnings ?? [])].join("; ");
    },
  });
}

/**
 * @param {string} instance
 * @param {Api.FeedStatus} row
 * @param {() => void} again
 */
function remove(instance, row, again) {
  ask(`Delete the feed ${row.name}`, {
    fields: [],
    about: () => note("look", `Readers of ${row.key} will get no more entries.`),
    submit: "Delete the feed",
    danger: true,
    run: async () => {
      await instances.removeFeed(instance, row.name);
      again();
    },
  });
}
