// Requests about keys and values, and about what uses them.
import { get, post } from "../core/api.js";

/**
 * @param {string} name
 * @param {{ db?: number, match?: Api.Bytes, type?: string, cursor?: string, limit?: number }} what
 * @param {AbortSignal} [signal]
 * @returns {Promise<Api.KeyPage>}
 */
export const keys = (name, what, signal) => get("/v1/instances/{name}/keys", { ...what, name }, signal);
/**
 * @param {string} name
 * @param {{ db?: number, key: Api.Bytes, cursor?: string, limit?: number, find?: Api.Bytes, newest?: boolean }} what
 * @param {AbortSignal} [signal]
 * @returns {Promise<Api.ValuePage>}
 */
export const value = (name, what, signal) => get("/v1/instances/{name}/value", { ...what, name }, signal);
/**
 * @param {string} name
 * @param {Api.CommandRequest} command
 * @returns {Promise<Api.CommandAnswer>}
 */
export const command = (name, command) => post("/v1/instances/{name}/command", { name }, command);
/** @returns {Promise<Api.CommandHelp[]>} */
export const commands = (/** @type {string} */ name) => get("/v1/instances/{name}/commands", { name });
/**
 * @param {string} name
 * @param {{ db: number, match: string, dry_run?: boolean, confirm?: string }} what
 * @returns {Promise<Api.JobStatus>}
 */
export const deleteKeys = (name, what) => post("/v1/instances/{name}/keys/delete", { name }, what);
/** @returns {Promise<any>} */
export const stopDeleting = (/** @type {string} */ name) => post("/v1/instances/{name}/keys/delete/stop", { name }, {});
/** @returns {Promise<Api.SlowCommand[]>} */
export const slowlog = (/** @type {string} */ name) => get("/v1/instances/{name}/slowlog", { name, limit: 200 });
/** @returns {Promise<Api.ClientInfo[]>} */
export const clients = (/** @type {string} */ name) => get("/v1/instances/{name}/clients", { name, limit: 5000 });
/**
 * @param {string} name
 * @param {{ node: string, id: number }} client
 * @returns {Promise<any>}
 */
export const closeClient = (name, client) => post("/v1/instances/{name}/clients/close", { name }, client);
/**
 * @param {string} name
 * @param {{ db: number, separator: string, depth: number }} what
 * @returns {Promise<Api.JobStatus>}
 */
export const prefixes = (name, what) => post("/v1/instances/{name}/prefixes", { name }, what);
/** @returns {Promise<Api.HotKeys>} */
export const hotKeys = (/** @type {string} */ name) => get("/v1/instances/{name}/hotkeys", { name, limit: 100 });
/** @returns {Promise<Api.BigKeys>} */
export const bigKeys = (/** @type {string} */ name) => get("/v1/instances/{name}/bigkeys", { name, limit: 100 });
