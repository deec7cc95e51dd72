// The time of the config servers. The clock of a laptop may be minutes off: then charts would end early, and events lie ahead.

/** Answers tell whole seconds, and take a while. */
const TOLERANCE_MS = 5000;

let ahead = 0;

/** Milliseconds since 1970, as the config servers have it. */
export const now = () => Date.now() + ahead;

/**
 * What an answer says of its time.
 * @param {string | null} date
 */
export function hear(date) {
  const difference = Date.parse(date ?? "") - Date.now();
  if (!Number.isNaN(difference)) ahead = Math.abs(difference) > TOLERANCE_MS ? difference : 0;
}
