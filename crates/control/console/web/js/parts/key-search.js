// Looks for keys bit by bit: a config server looks at a bounded number of keys for each request, so that clients do not notice.
import * as data from "../api/data.js";
import { fromArray, fromQuoted, spelled, toArray } from "../core/bytes.js";

const PAGE_KEYS = 200;
/** One search goes on by itself until it has so many keys, or has asked so often. */
const KEYS_ENOUGH = 60;
const REQUESTS_MAX = 12;

/** A wildcard after a backslash, a byte as names are shown with it, or one letter. */
const PARTS = /\\[*?[\]]|\\x[0-9a-fA-F]{2}|\\[nrt\\]|[^]/gu;
/** What has a meaning in a pattern of Redis. */
const SPECIAL = /[*?[\]\\]/;
const BACKSLASH = 92;

/**
 * The pattern for what somebody has typed. With `*` or `?` it is one already; else it finds names that begin with the text.
 * @param {string} text
 * @returns {Api.Bytes}
 */
export function patternOf(text) {
  const parts = [...(text.match(PARTS) ?? [])];
  const isPattern = parts.some((part) => part === "*" || part === "?");
  const bytes = parts.flatMap((part) => {
    if (/^\\[*?[\]]$/.test(part) || (isPattern && part !== "\\" && part.length === 1)) {
      return [...toArray({ text: part })];
    }
    return [...toArray(fromQuoted(part))].flatMap((byte) => {
      return SPECIAL.test(String.fromCharCode(byte)) ? [BACKSLASH, byte] : [byte];
    });
  });
  return fromArray(Uint8Array.from(isPattern || text === "" ? bytes : [...bytes, "*".charCodeAt(0)]));
}

/**
 * What to type to find the names that begin with these bytes.
 * @param {Api.Bytes} prefix
 */
export const searchFor = (prefix) => spelled(prefix).replace(/[*?]/g, "\\$&");

export class KeySearch {
  /** @param {() => void} tell something has changed */
  constructor(tell) {
    this.tell = tell;
    /** @type {Api.KeyInfo[]} */
    this.keys = [];
    this.cursor = "";
    this.scanned = 0;
    this.total = 0;
    /** @type {string[]} */
    this.from = [];
    /** @type {unknown} */
    this.error = null;
    this.isBusy = false;
    /** @type {AbortController | null} */
    this.asking = null;
    this.asked = "";
  }

  /**
   * @param {string} instance
   * @param {{ db: number, match: Api.Bytes, type: string }} wanted
   * @param {boolean} [isForced] also when the same was asked for
   */
  begin(instance, { db, match, type }, isForced = false) {
    const what = { db, match, type };
    const asked = JSON.stringify([instance, what]);
    if (asked === this.asked && !isForced) return;
    this.asked = asked;
    this.instance = instance;
    this.what = what;
    this.keys = [];
    this.cursor = "";
    this.scanned = 0;
    void this.more();
  }

  async more() {
    this.asking?.abort();
    const asking = (this.asking = new AbortController());
    const { instance, what } = this;
    if (!instance || !what) return;
    this.isBusy = true;
    this.error = null;
    this.tell();
    const enough = this.keys.length + KEYS_ENOUGH;
    try {
      for (let request = 0; request < REQUESTS_MAX; request += 1) {
        const page = await data.keys(instance, { ...what, cursor: this.cursor, limit: PAGE_KEYS }, asking.signal);
        if (this.asking !== asking) return;
        this.keys = [...this.keys, ...page.keys];
        this.scanned += page.scanned;
        this.total = page.total;
        this.cursor = page.cursor;
        this.from = page.from;
        this.tell();
        if (!page.cursor || this.keys.length >= enough) break;
      }
    } catch (error) {
      if (this.asking !== asking) return;
      this.error = error;
    }
    this.isBusy = false;
    this.tell();
  }

  stop() {
    this.asking?.abort();
    this.asking = null;
    this.isBusy = false;
  }
}

/**
 * Keys by the parts of their names.
 * @typedef {{ name: string, prefix: string, count: number, folders: Map<string, Folder>, keys: Api.KeyInfo[] }} Folder
 */

/** @param {string} name @param {string} prefix @returns {Folder} */
const folder = (name, prefix) => ({ name, prefix, count: 0, folders: new Map(), keys: [] });

/**
 * @param {Api.KeyInfo[]} keys
 * @param {string} separator
 */
export function treeOf(keys, separator) {
  const root = folder("", "");
  for (const info of keys) {
    const parts = "text" in info.key ? info.key.text.split(separator) : [""];
    let place = root;
    place.count += 1;
    for (const part of parts.slice(0, -1)) {
      const next = place.folders.get(part) ?? folder(part, place.prefix + part + separator);
      place.folders.set(part, next);
      place = next;
      place.count += 1;
    }
    place.keys.push(info);
  }
  return root;
}
