// Requests about global instances. `name` is the name of the global instance.
import { get, patch, post, remove } from "../core/api.js";

export const create = (/** @type {Api.CreateGlobal} */ request) => post("/v1/global", {}, request);
export const join = (/** @type {Api.JoinGlobal} */ request) => post("/v1/global-joins", {}, request);
export const token = (/** @type {string} */ name) => post("/v1/global/{name}/token", { name });
export const conflicts = (/** @type {string} */ name) => get("/v1/global/{name}/conflicts", { name, limit: 50 });
/**
 * @param {string} name
 * @param {Api.ChangeGlobal} request
 */
export const change = (name, request) => patch("/v1/global/{name}", { name }, request);
/**
 * @param {string} name
 * @param {Api.LeaveGlobal} request
 */
export const leave = (name, request) => post("/v1/global/{name}/leave", { name }, request);
/**
 * @param {string} name
 * @param {string} region
 */
export const removeRegion = (name, region) => remove("/v1/global/{name}/regions/{region}", { name, region });
/**
 * @param {string} name
 * @param {Api.PromoteRegion} request
 */
export const promote = (name, request) => post("/v1/global/{name}/promote", { name }, request);
/**
 * @param {string} name
 * @param {Api.VerifyGlobal} request
 */
export const verify = (name, request) => post("/v1/global/{name}/verify", { name }, request);
