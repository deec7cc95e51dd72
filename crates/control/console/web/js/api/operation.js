// Requests about metrics, alarms, the audit log, and who may connect.
import { ROOT, get, patch, post, put, remove } from "../core/api.js";

/**
 * @param {{ subjects: string[], names: string[], from_ms: number, to_ms: number, points: number }} what
 * @param {AbortSignal} [signal]
 */
export const metrics = (what, signal) => {
  const lists = { subjects: what.subjects.join(","), names: what.names.join(",") };
  return get("/v1/metrics", { ...what, ...lists }, signal);
};
/**
 * @param {string} of subjects, or `instance/` and `host/` for all of a kind
 * @param {string[]} [names] without them: all metrics
 */
export const latest = (of, names = []) => get("/v1/metrics/latest", { of, names: names.join(",") });

// ---- alarms

export const alarms = () => get("/v1/alarms");
/**
 * @param {string} rule
 * @param {Api.ChangeAlarm} change
 */
export const changeAlarm = (rule, change) => patch("/v1/alarms/{rule}", { rule }, change);
export const contacts = () => get("/v1/contacts");
export const addContact = (/** @type {Api.AddContact} */ contact) => post("/v1/contacts", {}, contact);
export const removeContact = (/** @type {number} */ id) => remove("/v1/contacts/{id}", { id });
export const testContact = (/** @type {number} */ id) => post("/v1/contacts/{id}/test", { id }, {});
export const silence = (/** @type {{ rule: string, instance: string, until_ms: number, why: string }} */ what) =>
  post("/v1/silences", {}, what);
export const endSilence = (/** @type {number} */ id) => remove("/v1/silences/{id}", { id });
export const mail = () => get("/v1/mail");
export const setMail = (/** @type {Api.MailServer} */ server) => put("/v1/mail", {}, server);

// ---- audit log

/** Where it can be downloaded as JSON lines. */
export const AUDIT_PATH = `${ROOT}/v1/audit`;
/**
 * Newest first.
 * @param {{ before?: number, limit?: number, from_ms?: number, to_ms?: number, who?: string, instance?: string }} what
 * @param {AbortSignal} [signal]
 */
export const audit = (what, signal) => get("/v1/audit", what, signal);

// ---- who may connect

export const access = (/** @type {string} */ name) => get("/v1/instances/{name}/access", { name });
/**
 * @param {string} name
 * @param {Api.ChangeAccess} change
 */
export const changeAccess = (name, change) => patch("/v1/instances/{name}/access", { name }, change);
export const groups = () => get("/v1/access/groups");
/**
 * @param {string} group
 * @param {string[]} networks
 */
export const setGroup = (group, networks) => put("/v1/access/groups/{name}", { name: group }, networks);
export const removeGroup = (/** @type {string} */ group) => remove("/v1/access/groups/{name}", { name: group });
