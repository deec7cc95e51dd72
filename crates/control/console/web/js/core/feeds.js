// What several pages and the frame around them look at: asked for once for all of them.
import * as instances from "../api/instances.js";
import * as operation from "../api/operation.js";
import { connection } from "./api.js";
import { Feed, feed } from "./live.js";
import { session } from "./session.js";

/** Events that are kept here. */
const EVENTS_COUNT_MAX = 5000;

export const status = new Feed(instances.status, 2000);
export const alarms = new Feed(operation.alarms, 5000);
export const cluster = new Feed(instances.cluster, 10_000);

/**
 * Oldest first. Only the new ones are asked for.
 * @type {Feed<Api.Event[]>}
 */
export const events = new Feed(async () => {
  /** @type {Api.Event[]} */
  const known = events.value ?? [];
  const fresh = await instances.events({ after: known.at(-1)?.id });
  return fresh.length === 0 ? known : [...known, ...fresh].slice(-EVENTS_COUNT_MAX);
}, 3000);

status.isWatched = true;

/**
 * The newest metrics that one page shows. All metrics of a fleet would be many megabytes.
 * @param {View.Self} self
 * @param {string} of
 * @param {string[]} [names]
 */
export const latest = (self, of, names) => feed(self, () => operation.latest(of, names), 2000);

/** After a change: what it has changed is seen at once. */
export function refreshAll() {
  for (const feed of [status, alarms, events]) if (feed.watchers.size > 0) void feed.now();
}

export function clearAll() {
  [status, alarms, cluster, events].forEach((feed) => feed.clear());
}

/**
 * Of one instance; `undefined`: it is not there, or nothing is known yet.
 * @param {string} name
 */
export const instance = (name) => status.value?.instances.find((it) => it.name === name);

connection.isName = (word) => word === session.status?.person.name || instance(word) !== undefined;
