// Requests about keys and values, and about what uses them.
import { get, post, remove } from "../core/api.js";

/**
 * @param {string} name
 * @param {{ db?: number, match?: Api.Bytes, type?: string, cursor?: string, limit?: number }} what
 * @param {AbortSignal} [signal]
 */
export const keys = (name, what, signal) => get("/v1/instances/{name}/keys", { ...what, name }, signal);
/**
 * @param {string} name
 * @param {{ db?: number, key: Api.Bytes, cursor?: string, limit?: number, find?: Api.Bytes, newest?: boolean }} what
 * @param {AbortSignal} [signal]
 */
export const value = (name, what, signal) => get("/v1/instances/{name}/value", { ...what, name }, signal);
/**
 * @param {string} name
 * @param {Api.CommandRequest} command
 */
export const command = (name, command) => post("/v1/instances/{name}/command", { name }, command);
export const commands = (/** @type {string} */ name) => get("/v1/instances/{name}/commands", { name });
/**
 * @param {string} name
 * @param {{ db: number, match: string, dry_run?: boolean, confirm?: string }} what
 */
export const deleteKeys = (name, what) => post("/v1/instances/{name}/keys/delete", { name }, what);
export const stopDeleting = (/** @type {string} */ name) => post("/v1/instances/{name}/keys/delete/stop", { name }, {});
export const slowlog = (/** @type {string} */ name) => get("/v1/instances/{name}/slowlog", { name, limit: 200 });
export const clients = (/** @type {string} */ name) => get("/v1/instances/{name}/clients", { name, limit: 5000 });
/**
 * @param {string} name
 * @param {{ node: string, id: number }} client
 */
export const closeClient = (name, client) => post("/v1/instances/{name}/clients/close", { name }, client);
/**
 * @param {string} name
 * @param {{ db: number, separator: string, depth: number }} what
 */
export const prefixes = (name, what) => post("/v1/instances/{name}/prefixes", { name }, what);
export const hotKeys = (/** @type {string} */ name) => get("/v1/instances/{name}/hotkeys", { name, limit: 100 });
export const bigKeys = (/** @type {string} */ name) => get("/v1/instances/{name}/bigkeys", { name, limit: 100 });
/**
 * @param {string} name
 * @param {Api.NewSubscription} names
 */
export const subscribe = (name, names) => post("/v1/instances/{name}/subscriptions", { name }, names);
/**
 * @param {string} name
 * @param {string} id
 * @param {number} after
 */
export const messages = (name, id, after) => get("/v1/instances/{name}/subscriptions/{id}", { name, id, after });
/**
 * @param {string} name
 * @param {string} id
 */
export const unsubscribe = (name, id) => remove("/v1/instances/{name}/subscriptions/{id}", { name, id });
