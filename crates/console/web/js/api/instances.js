// Requests about instances, their backups, and the cluster. All addresses of the API stand in this folder: a test compares them
// with the table of routes.
import { get, patch, post, remove } from "../core/api.js";

/** @returns {Promise<Api.Status>} */
export const status = () => get("/v1/status");
/** @returns {Promise<Api.ClusterStatus>} */
export const cluster = () => get("/v1/cluster");
/**
 * Oldest first. Without anything: the newest.
 * @param {{ after?: number, before?: number, from_ms?: number, to_ms?: number, instance?: string, limit?: number }} what
 * @param {AbortSignal} [signal]
 * @returns {Promise<Api.Event[]>}
 */
export const events = (what, signal) => get("/v1/events", what, signal);

// ---- instances

/** @returns {Promise<Api.InstanceSummary>} */
export const create = (/** @type {Api.CreateInstance} */ instance) => post("/v1/instances", {}, instance);
/**
 * @param {Api.CreateInstance} instance
 * @param {Api.Source} source
 * @returns {Promise<Api.InstanceSummary>}
 */
export const follow = (instance, source) => post("/v1/imports", {}, { instance, source });
/** @returns {Promise<any>} */
export const cutover = (/** @type {string} */ name) => post("/v1/instances/{name}/cutover", { name }, {});
/**
 * @param {string} name
 * @param {Api.ChangeInstance} change
 * @returns {Promise<Api.InstanceStatus>}
 */
export const change = (name, change) => patch("/v1/instances/{name}", { name }, change);
/** @returns {Promise<any>} */
export const removeInstance = (/** @type {string} */ name) => remove("/v1/instances/{name}", { name });
/** @returns {Promise<Api.InstanceSettings>} */
export const settings = (/** @type {string} */ name) => get("/v1/instances/{name}/settings", { name });
/**
 * @param {string} name
 * @param {Api.ScaleRequest} size
 * @returns {Promise<Api.ScalePlan>}
 */
export const scale = (name, size) => post("/v1/instances/{name}/scale", { name }, size);
/**
 * @param {string} name
 * @param {Api.FailoverRequest} request
 * @returns {Promise<Api.FailoverOutcome>}
 */
export const failover = (name, request) => post("/v1/instances/{name}/failover", { name }, request);
/**
 * @param {string} name
 * @param {Api.DrillRequest} request
 * @returns {Promise<Api.DrillPlan>}
 */
export const drill = (name, request) => post("/v1/instances/{name}/drill", { name }, request);
/** @returns {Promise<any>} */
export const compare = (/** @type {string} */ name) => post("/v1/instances/{name}/verify", { name }, {});
/** @returns {Promise<Api.Spec[]>} */
export const specs = () => get("/v1/specs");
/** @returns {Promise<Api.ParameterInfo[]>} */
export const parameters = () => get("/v1/parameters");

// ---- backups

/** @returns {Promise<Api.BackupPolicy>} */
export const policy = (/** @type {string} */ name) => get("/v1/instances/{name}/backup-policy", { name });
/**
 * @param {string} name
 * @param {Partial<Api.BackupPolicy>} change
 * @returns {Promise<Api.BackupPolicy>}
 */
export const changePolicy = (name, change) => patch("/v1/instances/{name}/backup-policy", { name }, change);
/** @returns {Promise<Api.Backup[]>} */
export const backups = (/** @type {string} */ name) => get("/v1/instances/{name}/backups", { name });
/** @returns {Promise<Api.JobStatus>} */
export const makeBackup = (/** @type {string} */ name) => post("/v1/instances/{name}/backups", { name }, {});
/** @returns {Promise<Api.JobStatus>} */
export const testBackup = (/** @type {string} */ id) => post("/v1/backups/{id}/verify", { id }, {});
/** @returns {Promise<Api.JobStatus>} */
export const removeBackup = (/** @type {string} */ id) => remove("/v1/backups/{id}", { id });
/**
 * @param {string} name
 * @param {Api.RestoreRequest} request
 * @returns {Promise<Api.JobStatus>}
 */
export const restore = (name, request) => post("/v1/instances/{name}/restore", { name }, request);
/** @returns {Promise<Api.JobStatus>} */
export const undoRestore = (/** @type {string} */ name) => remove("/v1/instances/{name}/restore", { name });
/** @returns {Promise<Api.JobStatus>} */
export const job = (/** @type {number} */ id) => get("/v1/jobs/{id}", { id });
/** @returns {Promise<Api.DeletedInstance[]>} */
export const deleted = () => get("/v1/deleted");
/**
 * @param {string} name
 * @param {{ name?: string, port?: number }} change
 * @returns {Promise<Api.InstanceSummary>}
 */
export const undelete = (name, change) => post("/v1/deleted/{name}", { name }, change);
/** @returns {Promise<any>} */
export const purge = (/** @type {string} */ name) => remove("/v1/deleted/{name}", { name });

// ---- operations

/**
 * Newest first.
 * @param {string} instance empty: all operations
 * @param {AbortSignal} [signal]
 * @returns {Promise<Api.OperationStatus[]>}
 */
export const operations = (instance, signal) => get("/v1/operations", { instance }, signal);
/** @returns {Promise<Api.OperationStatus>} */
export const cancel = (/** @type {number} */ id) => post("/v1/operations/{id}/cancel", { id }, {});

// ---- hosts

/**
 * @param {string} host
 * @param {boolean} draining
 * @returns {Promise<Api.HostStatus>}
 */
export const drain = (host, draining) => patch("/v1/hosts/{host}", { host }, { draining });
/**
 * @param {string} host
 * @param {boolean} lost
 * @returns {Promise<Api.HostStatus>}
 */
export const removeHost = (host, lost) => remove("/v1/hosts/{host}", { host, lost });
/** @returns {Promise<Api.InviteStatus[]>} */
export const invites = () => get("/v1/invites");
/**
 * @param {number} seconds
 * @param {number} hosts
 * @returns {Promise<Api.Invited>}
 */
export const invite = (seconds, hosts) => post("/v1/invites", {}, { seconds, hosts });
/** @returns {Promise<any>} */
export const withdraw = (/** @type {string} */ id) => remove("/v1/invites/{id}", { id });
/** @returns {Promise<Api.TrustStatus>} */
export const trust = () => get("/v1/trust");
/** @returns {Promise<Api.Settings>} */
export const clusterSettings = () => get("/v1/settings");
/** @returns {Promise<Api.Settings>} */
export const changeClusterSettings = (/** @type {Api.Settings} */ change) => patch("/v1/settings", {}, change);
