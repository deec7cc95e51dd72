// Requests about users, programs, and how they sign in.
import { Failure, ROOT, get, post, put, remove } from "../core/api.js";

export const session = () => get("/v1/session");
export const ways = () => get("/v1/session/ways");
export const signIn = (/** @type {Api.SignIn} */ proof) => post("/v1/session", {}, proof);
export const signOut = () => remove("/v1/session");
/** Where the button for OpenID Connect leads. */
export const OPENID_PATH = `${ROOT}/v1/session/openid`;

export const people = () => get("/v1/people");
/**
 * @param {string} name
 * @param {Api.ChangePerson} change
 */
export const setPerson = (name, change) => put("/v1/people/{name}", { name }, change);
export const removePerson = (/** @type {string} */ name) => remove("/v1/people/{name}", { name });
/**
 * @param {string} name
 * @param {number} seconds
 */
export const makeLink = (name, seconds) => post("/v1/links", {}, { name, seconds });

export const sessions = () => get("/v1/sessions");
export const endSession = (/** @type {string} */ id) => remove("/v1/sessions/{id}", { id });

export const tokens = () => get("/v1/tokens");
export const makeToken = (/** @type {Api.CreateToken} */ token) => post("/v1/tokens", {}, token);
export const removeToken = (/** @type {string} */ id) => remove("/v1/tokens/{id}", { id });

/**
 * Without a provider all of it is empty.
 * @returns {Promise<Api.OpenId>}
 */
export async function openid() {
  try {
    return await get("/v1/openid");
  } catch (error) {
    if (!(error instanceof Failure) || error.status !== 404) throw error;
    return { name: "", issuer: "", client_id: "", claim: "" };
  }
}
export const setOpenid = (/** @type {Api.OpenId} */ provider) => put("/v1/openid", {}, provider);
export const removeOpenid = () => remove("/v1/openid");
