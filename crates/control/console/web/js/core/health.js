// Is an instance well? The same rules as those of `pollux health` (crates/control/planner/src/status/health.rs), with the alarms that are raised.

/** @typedef {"well" | "look" | "down"} Word */
/** @typedef {{ state: Word, text: string }} Finding */

/** @type {Record<Word, string>} */
export const WORDS = { well: "Healthy", look: "Needs attention", down: "Does not serve" };
/** @type {Word[]} */
const ORDER = ["well", "look", "down"];

/** @param {{ state: Word }[]} findings */
export function worst(findings) {
  return findings.reduce((word, { state }) => (ORDER.indexOf(state) > ORDER.indexOf(word) ? state : word), ORDER[0]);
}

/**
 * What is wrong with an instance, the worst first.
 * @param {Api.InstanceStatus} instance
 * @returns {Finding[]}
 */
export function findings(instance) {
  /** @type {Finding[]} */
  const found = [];
  const isServing = instance.proxies.some((proxy) => proxy.state === "serving");
  if (instance.edition === "cluster" && !isServing) found.push({ state: "down", text: "No proxy serves clients" });
  for (const shard of instance.shards) {
    const name = instance.shards.length > 1 ? `${shard.id}: ` : "";
    const trouble = ofShard(shard);
    if (trouble && shard.slots !== "") found.push({ ...trouble, text: name + trouble.text });
    for (const node of shard.nodes) found.push(...ofNode(node));
  }
  found.push(...instance.warnings.map((text) => /** @type {Finding} */ ({ state: "look", text })));
  // One whose data is being restored has no clients yet.
  const most = instance.restoring ? "look" : "down";
  const bounded = found.map((one) => (one.state === "down" ? { ...one, state: /** @type {Word} */ (most) } : one));
  return bounded.sort((a, b) => ORDER.indexOf(b.state) - ORDER.indexOf(a.state));
}

/**
 * @param {Api.ShardStatus} shard
 * @returns {Finding | null}
 */
function ofShard(shard) {
  if (shard.problem) return { state: "down", text: shard.problem };
  if (shard.master) return null;
  if (shard.epoch === 0) return { state: "down", text: "it has no master yet" };
  return { state: "look", text: "its master is being replaced" };
}

/**
 * @param {Api.NodeStatus} node
 * @returns {Finding[]}
 */
function ofNode(node) {
  const texts = [node.error, ...node.warnings];
  if (node.mismatch) texts.push(`does not hold what its master holds: ${node.mismatch}`);
  return texts.filter(Boolean).map((text) => ({ state: "look", text: `${node.id}: ${text}` }));
}

/** Alarms that mean that clients are not served. Others are critical, too, but do not say that. */
const OUTAGES = new Set(["no-master", "no-proxy"]);

/**
 * @param {Api.Alarm} alarm
 * @returns {Word}
 */
const wordOfAlarm = ({ rule, severity }) => (severity === "info" ? "well" : OUTAGES.has(rule) ? "down" : "look");

/**
 * The word for an instance, with the alarms that somebody would be told of.
 * @param {Api.InstanceStatus} instance
 * @param {Api.Alarm[]} alarms
 */
export function wordOf(instance, alarms) {
  const own = alarms.filter((alarm) => alarm.instance === instance.name && !alarm.silenced);
  return worst([...findings(instance), ...own.map((alarm) => ({ state: wordOfAlarm(alarm) }))]);
}

/**
 * How a node is doing, as a word for its colour.
 * @param {Api.NodeStatus} node
 * @returns {Word}
 */
export function nodeWord(node) {
  if (node.state === "down") return "down";
  return node.state === "in-sync" && !node.error && node.warnings.length === 0 ? "well" : "look";
}
