// Requests about metrics, alarms, the audit log, and who may connect.
import { ROOT, get, patch, post, put, remove } from "../core/api.js";

/**
 * @param {{ subjects: string[], names: string[], from_ms: number, to_ms: number, points: number }} what
 * @param {AbortSignal} [signal]
 * @returns {Promise<Api.MetricsAnswer>}
 */
export const metrics = (what, signal) => {
  const lists = { subjects: what.subjects.join(","), names: what.names.join(",") };
  return get("/v1/metrics", { ...what, ...lists }, signal);
};
/** @returns {Promise<Api.LatestMetrics>} */
export const latest = () => get("/v1/metrics/latest");

// ---- alarms

/** @returns {Promise<Api.Alarms>} */
export const alarms = () => get("/v1/alarms");
/**
 * @param {string} rule
 * @param {Api.ChangeAlarm} change
 * @returns {Promise<any>}
 */
export const changeAlarm = (rule, change) => patch("/v1/alarms/{rule}", { rule }, change);
/** @returns {Promise<Api.Contact[]>} */
export const contacts = () => get("/v1/contacts");
/** @returns {Promise<any>} */
export const addContact = (/** @type {Api.AddContact} */ contact) => post("/v1/contacts", {}, contact);
/** @returns {Promise<any>} */
export const removeContact = (/** @type {number} */ id) => remove("/v1/contacts/{id}", { id });
/** @returns {Promise<any>} */
export const testContact = (/** @type {number} */ id) => post("/v1/contacts/{id}/test", { id }, {});
/** @returns {Promise<any>} */
export const silence = (/** @type {{ rule: string, instance: string, until_ms: number, why: string }} */ what) =>
  post("/v1/silences", {}, what);
/** @returns {Promise<any>} */
export const endSilence = (/** @type {number} */ id) => remove("/v1/silences/{id}", { id });
/** @returns {Promise<Api.MailServer>} */
export const mail = () => get("/v1/mail");
/** @returns {Promise<any>} */
export const setMail = (/** @type {Api.MailServer} */ server) => put("/v1/mail", {}, server);

// ---- audit log

/** Where it can be downloaded as JSON lines. */
export const AUDIT_PATH = `${ROOT}/v1/audit`;
/**
 * Newest first.
 * @param {{ before?: number, limit?: number, from_ms?: number, to_ms?: number, who?: string, instance?: string }} what
 * @param {AbortSignal} [signal]
 * @returns {Promise<Api.AuditEntry[]>}
 */
export const audit = (what, signal) => get("/v1/audit", what, signal);

// ---- who may connect

/** @returns {Promise<Api.Access>} */
export const access = (/** @type {string} */ name) => get("/v1/instances/{name}/access", { name });
/**
 * @param {string} name
 * @param {Api.ChangeAccess} change
 * @returns {Promise<any>}
 */
export const changeAccess = (name, change) => patch("/v1/instances/{name}/access", { name }, change);
/** @returns {Promise<Record<string, string[]>>} */
export const groups = () => get("/v1/access/groups");
/**
 * @param {string} group
 * @param {string[]} networks
 * @returns {Promise<any>}
 */
export const setGroup = (group, networks) => put("/v1/access/groups/{name}", { name: group }, networks);
/** @returns {Promise<any>} */
export const removeGroup = (/** @type {string} */ group) => remove("/v1/access/groups/{name}", { name: group });
