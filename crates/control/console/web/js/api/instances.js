// Requests about instances, their backups, and the cluster. The path of a request decides the types of its body and
// its response.
import { get, patch, post, put, remove } from "../core/api.js";

export const status = () => get("/v1/status");
export const cluster = () => get("/v1/cluster");
/**
 * Oldest first. Without anything: the newest.
 * @param {{ after?: number, before?: number, from_ms?: number, to_ms?: number, instance?: string, limit?: number }} what
 * @param {AbortSignal} [signal]
 */
export const events = (what, signal) => get("/v1/events", what, signal);

// ---- instances

export const create = (/** @type {Api.CreateInstance} */ instance) => post("/v1/instances", {}, instance);
export const cutover = (/** @type {string} */ name) => post("/v1/instances/{name}/cutover", { name }, {});
/**
 * @param {string} name
 * @param {Api.ChangeInstance} change
 */
export const change = (name, change) => patch("/v1/instances/{name}", { name }, change);
export const removeInstance = (/** @type {string} */ name) => remove("/v1/instances/{name}", { name });
export const changeFeeds = (/** @type {string} */ name) => get("/v1/instances/{name}/feeds", { name });
/**
 * @param {string} name
 * @param {Api.CreateFeed} feed
 */
export const createFeed = (name, feed) => post("/v1/instances/{name}/feeds", { name }, feed);
/**
 * @param {string} name
 * @param {string} feed
 */
export const removeFeed = (name, feed) => remove("/v1/instances/{name}/feeds/{feed}", { name, feed });
export const settings = (/** @type {string} */ name) => get("/v1/instances/{name}/settings", { name });
/**
 * @param {string} name
 * @param {Api.ScaleRequest} size
 */
export const scale = (name, size) => post("/v1/instances/{name}/scale", { name }, size);
/**
 * @param {string} name
 * @param {Api.Autoscaling} policy
 */
export const autoscale = (name, policy) => put("/v1/instances/{name}/autoscaling", { name }, policy);
export const endAutoscaling = (/** @type {string} */ name) => remove("/v1/instances/{name}/autoscaling", { name });
/**
 * @param {string} name
 * @param {Api.FailoverRequest} request
 */
export const failover = (name, request) => post("/v1/instances/{name}/failover", { name }, request);
/**
 * @param {string} name
 * @param {Api.DrillRequest} request
 */
export const drill = (name, request) => post("/v1/instances/{name}/drill", { name }, request);
export const compare = (/** @type {string} */ name) => post("/v1/instances/{name}/verify", { name }, {});
/**
 * @param {string} name
 * @param {{ process: string, lines: number, after?: string }} what
 * @param {AbortSignal} [signal]
 */
export const logs = (name, what, signal) => get("/v1/instances/{name}/logs", { ...what, name }, signal);
export const specs = () => get("/v1/specs");
export const parameters = () => get("/v1/parameters");

// ---- backups

export const policy = (/** @type {string} */ name) => get("/v1/instances/{name}/backup-policy", { name });
/**
 * @param {string} name
 * @param {Partial<Api.BackupPolicy>} change
 */
export const changePolicy = (name, change) => patch("/v1/instances/{name}/backup-policy", { name }, change);
export const backups = (/** @type {string} */ name) => get("/v1/instances/{name}/backups", { name });
export const makeBackup = (/** @type {string} */ name) => post("/v1/instances/{name}/backups", { name }, {});
export const testBackup = (/** @type {string} */ id) => post("/v1/backups/{id}/verify", { id }, {});
export const removeBackup = (/** @type {string} */ id) => remove("/v1/backups/{id}", { id });
/**
 * @param {string} name
 * @param {Api.RestoreRequest} request
 */
export const restore = (name, request) => post("/v1/instances/{name}/restore", { name }, request);
export const undoRestore = (/** @type {string} */ name) => remove("/v1/instances/{name}/restore", { name });
export const job = (/** @type {number} */ id) => get("/v1/jobs/{id}", { id });
export const deleted = () => get("/v1/deleted");
/**
 * @param {string} name
 * @param {{ name?: string, port?: number }} change
 */
export const undelete = (name, change) => post("/v1/deleted/{name}", { name }, change);
export const purge = (/** @type {string} */ name) => remove("/v1/deleted/{name}", { name });

// ---- operations

/**
 * Newest first.
 * @param {string} instance empty: all operations
 * @param {AbortSignal} [signal]
 */
export const operations = (instance, signal) => get("/v1/operations", { instance }, signal);
export const cancel = (/** @type {number} */ id) => post("/v1/operations/{id}/cancel", { id }, {});

// ---- hosts

/**
 * @param {string} host
 * @param {boolean} draining
 */
export const drain = (host, draining) => patch("/v1/hosts/{host}", { host }, { draining });
/**
 * @param {string} host
 * @param {boolean} lost
 */
export const removeHost = (host, lost) => remove("/v1/hosts/{host}", { host, lost });
export const capacity = () => get("/v1/capacity");
export const rebalance = (/** @type {Api.RebalanceRequest} */ request) => post("/v1/rebalance", {}, request);
export const zones = () => get("/v1/zones");
/**
 * @param {string} zone
 * @param {Api.SwitchZones} request
 */
export const failOverZone = (zone, request) => post("/v1/zones/{zone}/failover", { zone }, request);
export const failBackZones = (/** @type {Api.SwitchZones} */ request) => post("/v1/zones/failback", {}, request);
export const invites = () => get("/v1/invites");
/**
 * @param {number} seconds
 * @param {number} hosts
 */
export const invite = (seconds, hosts) => post("/v1/invites", {}, { seconds, hosts });
export const withdraw = (/** @type {string} */ id) => remove("/v1/invites/{id}", { id });
export const trust = () => get("/v1/trust");
export const clientCa = () => get("/v1/trust/clients");
export const clusterSettings = () => get("/v1/settings");
export const changeClusterSettings = (/** @type {Api.Settings} */ change) => patch("/v1/settings", {}, change);
