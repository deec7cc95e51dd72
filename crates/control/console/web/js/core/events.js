// What the console reads in the messages of events.

/** @typedef {Pick<Api.RestoreRequest, "target" | "timeline" | "shard_ops">} State a state of an instance's data */

/**
 * The state that the undo command of an event restores. The time of the event itself is seconds after the command.
 * @param {string} message
 * @returns {State | null} null: the message has no such command
 */
export function stateBefore(message) {
  // The name of a user comes earlier in the message, and may look like anything.
  const words = /To undo it: `pollux restore ([^`]*)`$/.exec(message)?.[1].split(" ") ?? [];
  const value = (/** @type {string} */ flag) => (words.includes(flag) ? words[words.indexOf(flag) + 1] : undefined);
  const [op, at, timeline, ops] = ["--op", "--at", "--timeline", "--shard-ops"].map(value);
  const target = op ? { op } : at ? { at: Date.parse(at) } : null;
  if (!target) return null;
  return {
    target,
    ...(timeline ? { timeline } : {}),
    ...(ops ? { shard_ops: Object.fromEntries(ops.split(",").map((one) => one.split(":"))) } : {}),
  };
}
