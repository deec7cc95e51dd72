// Reads the value of a key page by page, or searches it. A config server reads a bounded part for each request.
import * as data from "../api/data.js";
import { fromQuoted, id } from "./bytes.js";

const PAGE_ITEMS = 100;
/** Elements that a node reads in one step of a search. */
const SEARCH_ITEMS = 500;
/** A search continues by itself until it has this many matches, or has sent this many requests. */
const MATCHES_ENOUGH = 20;
const REQUESTS_MAX = 20;

/** @typedef {{ instance: string, db: number, key: Api.Bytes }} Target */

/** @param {Api.ValuePage} page of a search */
function matchCount({ items }) {
  if ("string" in items) return id(items.string.value) === id({ text: "" }) ? 0 : 1;
  return Object.values(items)[0].length;
}

export class ValueReader {
  /** @param {() => void} changed called when there is something new to show */
  constructor(changed) {
    this.changed = changed;
    /** @type {Target | null} */
    this.target = null;
    /** The search text, with escapes such as `\xff`. Empty: no search. */
    this.find = "";
    this.isNewestFirst = true;
    /** The values of a JSON document that are open, from the outermost one. @type {Api.JsonItem[]} */
    this.trail = [];
    /** The pages read so far. @type {Api.ValuePage[]} */
    this.pages = [];
    /** Whether `pages` are the result of a search. */
    this.isSearch = false;
    /** @type {unknown} */
    this.error = null;
    this.isBusy = false;
    /** @type {AbortController | null} */
    this.request = null;
  }

  /**
   * Starts to read, unless this key is open already.
   * @param {Target} target
   */
  open(target) {
    const name = (/** @type {Target} */ { instance, db, key }) => `${instance} ${db} ${id(key)}`;
    if (this.target && name(this.target) === name(target)) return;
    this.target = target;
    this.descend([]);
  }

  /** @param {Api.JsonItem[]} trail */
  descend(trail) {
    this.trail = trail;
    this.find = "";
    this.pages = [];
    void this.load("");
  }

  stop() {
    this.request?.abort();
  }

  /** @param {string} cursor empty: from the beginning */
  async load(cursor) {
    if (!this.target) return;
    this.stop();
    const { signal } = (this.request = new AbortController());
    const { instance, db, key } = this.target;
    const find = this.find ? fromQuoted(this.find) : undefined;
    const query = { db, key, find, path: this.trail.at(-1)?.path, limit: find ? SEARCH_ITEMS : PAGE_ITEMS };
    const read = (/** @type {boolean} */ newest) => data.value(instance, { ...query, cursor, newest }, signal);
    this.isBusy = true;
    this.error = null;
    this.changed();
    try {
      for (let requests = 0, matches = 0; requests < REQUESTS_MAX && matches < MATCHES_ENOUGH; requests += 1) {
        // `newest` is sent for streams only: a leader of version 0.2.0 refuses the parameter.
        const wasStream = this.pages[0]?.type === "stream";
        let page = await read(wasStream && this.isNewestFirst);
        if (!wasStream && page.type === "stream" && this.isNewestFirst) page = await read(true);
        if (signal.aborted) return;
        this.pages = [...(cursor ? this.pages : []), page];
        this.isSearch = find !== undefined;
        this.changed();
        cursor = page.cursor;
        if (!find || !cursor) break;
        matches += matchCount(page);
      }
    } catch (problem) {
      if (signal.aborted) return;
      this.error = problem;
      // The value may be gone. After a failed search the field stays, so that the text can be corrected.
      if (!cursor && !find) this.pages = [];
    }
    this.isBusy = false;
    this.changed();
  }
}
