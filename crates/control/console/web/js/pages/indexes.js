// The search indexes of a database: their sizes, their progress, and the documents that could not be indexed.
import { run } from "../actions/data.js";
import { fromText, id, label } from "../core/bytes.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { link } from "../core/router.js";
import { h } from "../core/view.js";
import { empty, section, shown } from "../parts/basics.js";
import { table } from "../parts/table.js";

const REFRESH_MS = 5000;
const MIB = 1 << 20;

/**
 * @typedef {object} Index
 * @property {Api.Bytes} name
 * @property {string} covers
 * @property {number} documents
 * @property {number} bytes
 * @property {string} state
 * @property {number} failures
 * @property {Api.Bytes[][]} failed the key and the reason of some failed documents
 */

/**
 * A reply as plain values. A string stays bytes, and a map becomes an object.
 * @param {Api.Reply} reply
 * @returns {any}
 */
function plain(reply) {
  if (typeof reply !== "object") return null;
  if ("array" in reply) return reply.array.map(plain);
  if ("map" in reply) return Object.fromEntries(reply.map.map(([name, value]) => [plain(name), plain(value)]));
  return "double" in reply ? Number(reply.double) : Object.values(reply)[0];
}

/**
 * @param {{ instance: string, db: number }} where
 * @returns {Promise<Index[]>}
 */
async function read(where) {
  const list = plain(await run(where, "FT._LIST"));
  // Shards that differ answer with a map.
  /** @type {Api.Bytes[]} */
  const names = Array.isArray(list) ? list : Object.values(list)[0];
  const indexes = [];
  for (const name of names) {
    const info = plain(await run(where, "FT.INFO", name));
    const { key_type: type, prefixes } = info.index_definition;
    const patterns = prefixes.map((/** @type {Api.Bytes} */ it) =>
      id(it) === id(fromText("")) ? "*" : `${label(it)}*`,
    );
    const linking = `ready, ${format.plural(info.vectors_outside_graph, "vector")} not yet in the graph`;
    const ready = info.vectors_outside_graph ? linking : "ready";
    indexes.push({
      name,
      covers: `${label(type)} ${patterns.join(" ")}`,
      documents: info.num_docs,
      bytes: Math.round(info.total_index_memory_sz_mb * MIB),
      state: info.indexing ? `building, ${Math.floor(100 * info.percent_indexed)} %` : ready,
      failures: info.hash_indexing_failures,
      failed: info.failed_documents,
    });
  }
  return indexes;
}

/** @type {import("../parts/table.js").Column<Index>[]} */
const COLUMNS = [
  { title: "Index", name: true, class: "mono", by: (it) => label(it.name), show: (it) => label(it.name) },
  { title: "Keys", class: "wide mono", show: (it) => it.covers },
  { title: "Documents", number: true, by: (it) => it.documents, show: (it) => format.count(it.documents) },
  { title: "Memory", number: true, by: (it) => it.bytes, show: (it) => format.bytes(it.bytes) },
  { title: "Failed", number: true, by: (it) => it.failures, show: (it) => format.count(it.failures) },
  { title: "State", show: (it) => it.state },
];

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self, { values: { name } }) => {
  const where = { instance: name, db: 0 };
  const indexes = feed(self, () => read(where), REFRESH_MS);
  const onchange = (/** @type {any} */ event) => {
    where.db = Number(event.target.value) || 0;
    void indexes.now();
  };
  /** @param {Index} index */
  const failed = (index) => {
    const title = `Failed documents of ${label(index.name)}`;
    const href = (/** @type {Api.Bytes} */ key) => link("/instances/{name}/data", { name, db: where.db || null, key });
    /** @type {import("../parts/table.js").Column<Api.Bytes[]>[]} */
    const columns = [
      { title: "Key", name: true, class: "mono", show: ([key]) => h("a", { href: href(key) }, label(key)) },
      { title: "Reason", class: "wide", show: ([, reason]) => label(reason) },
    ];
    return section(title, table({ label: title, columns, rows: index.failed, key: ([key]) => id(key) }));
  };
  /** @param {Index[]} rows */
  const list = (rows) =>
    rows.length === 0
      ? empty("This database has no search index", "FT.CREATE makes an index of hashes or JSON documents.")
      : [
          section("Indexes", table({ label: "Indexes", columns: COLUMNS, rows, key: (it) => id(it.name) })),
          rows.filter((index) => index.failures > 0).map(failed),
        ];
  const db = h(
    "label",
    { class: "db" },
    "db ",
    h("input", { type: "number", min: 0, max: 255, initial: "0", onchange }),
  );
  return () => h("div", { class: "page" }, h("div", { class: "key-search" }, db), shown(indexes, list));
};
