// Requests about the migration into an instance.
import { get, patch, post } from "../core/api.js";

export const status = (/** @type {string} */ name) => get("/v1/instances/{name}/migration", { name });
/**
 * @param {string} name
 * @param {Api.StartMigration} request
 */
export const start = (name, request) => post("/v1/instances/{name}/migration", { name }, request);
/**
 * @param {string} name
 * @param {Api.ChangeMigration} request
 */
export const change = (name, request) => patch("/v1/instances/{name}/migration", { name }, request);
/**
 * @param {string} name
 * @param {Api.MigrationLogin} from
 */
export const setLogin = (name, from) => post("/v1/instances/{name}/migration/login", { name }, { from });
/**
 * @param {string} name
 * @param {Api.VerifyMigration} request
 */
export const verify = (name, request) => post("/v1/instances/{name}/migration/verify", { name }, request);
/**
 * @param {string} name
 * @param {Api.SwitchMigration} request
 */
export const cutover = (name, request) => post("/v1/instances/{name}/migration/cutover", { name }, request);
/**
 * @param {string} name
 * @param {Api.SwitchMigration} request
 */
export const back = (name, request) => post("/v1/instances/{name}/migration/back", { name }, request);
/**
 * @param {string} name
 * @param {Api.FinishMigration} request
 */
export const finish = (name, request) => post("/v1/instances/{name}/migration/finish", { name }, request);
/**
 * @param {string} name
 * @param {Api.SwitchMigration} request
 */
export const checkCutover = (name, request) => post("/v1/instances/{name}/migration/cutover/check", { name }, request);
/**
 * @param {string} name
 * @param {Api.FinishMigration} request
 */
export const checkFinish = (name, request) => post("/v1/instances/{name}/migration/finish/check", { name }, request);
