// Requests about upgrades.
import { get, post, put, remove } from "../core/api.js";

export const status = (/** @type {AbortSignal | undefined} */ signal) => get("/v1/upgrade", {}, signal);
export const begin = (/** @type {Api.UpgradeRequest} */ request) => post("/v1/upgrade", {}, request);
export const finish = () => post("/v1/upgrade/finish");
export const back = () => post("/v1/upgrade/back");
export const setWindow = (/** @type {Api.MaintenanceWindow} */ times) => put("/v1/upgrade/window", {}, times);
export const removeWindow = () => remove("/v1/upgrade/window");
