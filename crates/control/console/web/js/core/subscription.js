// A Pub/Sub subscription that a config server holds. Unlike a feed, the polling goes on in a hidden tab.
import * as data from "../api/data.js";
import { Failure } from "./api.js";
import * as clock from "./clock.js";
import * as format from "./format.js";

const POLL_MS = 500;
/** The rows that the page keeps. */
export const ROWS_MAX = 1000;

/**
 * A message, or a notice that messages are missing.
 * @typedef {{ id: number, at_ms: number, message?: Api.ChannelMessage, missing?: string }} Row
 */

export class Subscription {
  /**
   * @param {string} instance
   * @param {() => void} changed
   */
  constructor(instance, changed) {
    this.instance = instance;
    this.changed = changed;
    /** Newest first. @type {Row[]} */
    this.rows = [];
    this.rowsAdded = 0;
    this.received = 0;
    /** `null`: not subscribed. @type {{ names: Api.NewSubscription, id: string, after: number } | null} */
    this.active = null;
    this.isConnected = false;
    /** @type {unknown} */
    this.error = null;
    this.timer = 0;
    this.isClosed = false;
  }

  /** @param {Api.NewSubscription} names */
  async start(names) {
    const { id } = await data.subscribe(this.instance, names);
    this.stop();
    this.active = { names, id, after: 0 };
    this.isConnected = true;
    if (this.isClosed) this.stop();
    else void this.poll(this.active);
    this.changed();
  }

  stop() {
    clearTimeout(this.timer);
    if (this.active) this.release(this.active.id);
    this.active = null;
    this.error = null;
    this.changed();
  }

  /** For a page that ends. A subscription that is still being made ends too. */
  close() {
    this.isClosed = true;
    this.stop();
  }

  clear() {
    this.rows = [];
    this.received = 0;
    this.changed();
  }

  /** If the request fails, the subscription expires. @param {string} id */
  release(id) {
    data.unsubscribe(this.instance, id).catch(() => {});
  }

  /** @param {NonNullable<Subscription["active"]>} active */
  async poll(active) {
    try {
      if (active.id === "") await this.renew(active);
      const page = await data.messages(this.instance, active.id, active.after);
      if (this.active !== active) return;
      active.after = page.cursor;
      this.take(page);
    } catch (error) {
      if (this.active !== active) return;
      this.isConnected = false;
      if (error instanceof Failure && error.status === 404 && active.id !== "") {
        Object.assign(active, { id: "", after: 0 });
        const missing = "Messages may be missing: the subscription has expired, or another config server leads";
        this.add([{ at_ms: clock.now(), missing }]);
      } else this.error = error;
    }
    this.timer = window.setTimeout(() => void this.poll(active), POLL_MS);
    this.changed();
  }

  /** @param {NonNullable<Subscription["active"]>} active */
  async renew(active) {
    active.id = (await data.subscribe(this.instance, active.names)).id;
    if (this.active !== active) this.release(active.id);
  }

  /** @param {Api.MessagePage} page */
  take({ entries, dropped, connected }) {
    const rows = entries.map((entry) =>
      "gap" in entry
        ? { at_ms: entry.gap.at_ms, missing: `Messages may be missing: ${entry.gap.reason}` }
        : { at_ms: entry.message.at_ms, message: entry.message },
    );
    if (dropped > 0) {
      const missing = `Skipped ${format.plural(dropped, "message")}: this page cannot keep up`;
      rows.unshift({ at_ms: rows[0]?.at_ms ?? clock.now(), missing });
    }
    this.add(rows);
    this.received += dropped + entries.filter((entry) => "message" in entry).length;
    this.isConnected = connected;
    this.error = null;
  }

  /** @param {Omit<Row, "id">[]} rows oldest first */
  add(rows) {
    const numbered = rows.map((row) => ({ ...row, id: (this.rowsAdded += 1) }));
    this.rows = [...numbered.reverse(), ...this.rows].slice(0, ROWS_MAX);
  }
}
