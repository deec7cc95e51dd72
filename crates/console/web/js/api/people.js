// Requests about users, programs, and how they sign in.
import { Failure, ROOT, get, post, put, remove } from "../core/api.js";

/** @returns {Promise<Api.SessionStatus>} */
export const session = () => get("/v1/session");
/** @returns {Promise<Api.SignInWays>} */
export const ways = () => get("/v1/session/ways");
/** @returns {Promise<Api.SessionStatus>} */
export const signIn = (/** @type {Api.SignIn} */ proof) => post("/v1/session", {}, proof);
/** @returns {Promise<any>} */
export const signOut = () => remove("/v1/session");
/** Where the button for OpenID Connect leads. */
export const OPENID_PATH = `${ROOT}/v1/session/openid`;

/** @returns {Promise<Api.Person[]>} */
export const people = () => get("/v1/people");
/**
 * @param {string} name
 * @param {Api.ChangePerson} change
 * @returns {Promise<Api.Person>}
 */
export const setPerson = (name, change) => put("/v1/people/{name}", { name }, change);
/** @returns {Promise<any>} */
export const removePerson = (/** @type {string} */ name) => remove("/v1/people/{name}", { name });
/**
 * @param {string} name
 * @param {number} seconds
 * @returns {Promise<Api.Link>}
 */
export const makeLink = (name, seconds) => post("/v1/links", {}, { name, seconds });

/** @returns {Promise<Api.OpenSession[]>} */
export const sessions = () => get("/v1/sessions");
/** @returns {Promise<any>} */
export const endSession = (/** @type {string} */ id) => remove("/v1/sessions/{id}", { id });

/** @returns {Promise<Api.ApiToken[]>} */
export const tokens = () => get("/v1/tokens");
/** @returns {Promise<Api.TokenCreated>} */
export const makeToken = (/** @type {Api.CreateToken} */ token) => post("/v1/tokens", {}, token);
/** @returns {Promise<any>} */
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
/** @returns {Promise<any>} */
export const setOpenid = (/** @type {Api.OpenId} */ provider) => put("/v1/openid", {}, provider);
/** @returns {Promise<any>} */
export const removeOpenid = () => remove("/v1/openid");
