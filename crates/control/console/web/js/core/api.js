// Requests to the REST API: in JSON, with the proof that they come from this page, and with errors that say what to do.

import { percentEncoded } from "./bytes.js";
import { hear } from "./clock.js";

/** Longest wait for an answer. A failover may take some seconds; what takes longer is a job. */
const TIMEOUT_MS = 60_000;

/**
 * The path below which a reverse proxy serves the console, taken from the address of one of its files. Usually empty.
 * @param {string} address
 */
export const rootOf = (address) => /^(.*)\/console\/files\//.exec(new URL(address).pathname)?.[1] ?? "";

/** Goes before the path of every request and page. */
export const ROOT = rootOf(import.meta.url);

/** @typedef {{ code: string, message: string, hint?: string | null }} Problem an error of the API, or of the way there */

/** Why a request has failed, for a person. */
export class Failure extends Error {
  /**
   * @param {number} status 0: no answer came
   * @param {Problem} error
   */
  constructor(status, error) {
    super(error.message);
    this.status = status;
    this.code = error.code;
    this.hint = error.hint ?? "";
  }
}

/**
 * `isName`: whether a word is the name of an instance, or of who is signed in.
 * @type {{ csrf: string, onSignedOut: () => void, isName: (word: string) => boolean }}
 */
export const connection = { csrf: "", onSignedOut: () => {}, isName: () => false };

/** @typedef {Record<string, string | number | boolean | Api.Bytes | null | undefined>} Query */

/**
 * Fills `{name}` in; the other values become the query. Those that are missing or empty are left out.
 * @param {string} path
 * @param {Query} values
 */
export function url(path, values) {
  const names = new Set([...path.matchAll(/\{(\w+)\}/g)].map((found) => found[1]));
  const filled = path.replace(/\{(\w+)\}/g, (_, name) => encode(values[name] ?? ""));
  const rest = Object.entries(values).filter(([name, value]) => {
    return !names.has(name) && value !== undefined && value !== null && value !== "" && value !== false;
  });
  const query = rest.map(([name, value]) => `${name}=${encode(value ?? "")}`);
  return query.length > 0 ? `${filled}?${query.join("&")}` : filled;
}

/**
 * Keys are any bytes, so they are not always text.
 * @param {string | number | boolean | Api.Bytes} value
 */
function encode(value) {
  return typeof value === "object" ? percentEncoded(value) : encodeURIComponent(String(value));
}

/**
 * @param {string} method
 * @param {string} address
 * @param {unknown} [body]
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
async function request(method, address, body, signal) {
  /** @type {Record<string, string>} */
  const headers = { accept: "application/json" };
  if (method !== "GET") headers["x-pollux-csrf"] = connection.csrf;
  if (body !== undefined) headers["content-type"] = "application/json";
  const deadline = AbortSignal.timeout(TIMEOUT_MS);
  let response;
  try {
    response = await fetch(ROOT + address, {
      method,
      headers,
      body: body === undefined ? undefined : JSON.stringify(body),
      signal: signal ? AbortSignal.any([signal, deadline]) : deadline,
      cache: "no-store",
      // A page that closes can still end its subscription.
      keepalive: method === "DELETE",
    });
  } catch (error) {
    if (signal?.aborted) throw error;
    throw unreachable(deadline.aborted);
  }
  hear(response.headers.get("date"));
  const text = await response.text();
  if (response.ok) return text === "" ? null : parse(text);
  const failure = new Failure(response.status, problem(response.status, text));
  if (response.status === 401) connection.onSignedOut();
  throw failure;
}

/** @param {boolean} isLate */
function unreachable(isLate) {
  const message = isLate ? "The config server has not answered in time." : "The config server cannot be reached.";
  const hint = isLate
    ? "It may still do what was asked for: look at the page before you ask again."
    : "This page goes on by itself when it answers again. Each config server has the console: try the address of another one.";
  return new Failure(0, { code: "unreachable", message, hint });
}

/**
 * @param {number} status
 * @param {string} text
 * @returns {Problem}
 */
function problem(status, text) {
  try {
    const error = JSON.parse(text);
    if (typeof error.message === "string") return error;
  } catch {
    // It is from something between the browser and the config server.
  }
  return { code: "unknown", message: `The answer has the status ${status}.`, hint: text.slice(0, 200) };
}

/**
 * Integers that JavaScript cannot hold stay as they were written: replies of commands have 64 bits.
 * @param {string} text
 */
function parse(text) {
  /** @type {(key: string, value: any, context?: { source?: string }) => any} */
  const keep = (_, value, context) => {
    const isExact = typeof value !== "number" || !Number.isInteger(value) || Number.isSafeInteger(value);
    return isExact || !context?.source ? value : context.source;
  };
  return JSON.parse(text, keep);
}

/**
 * @template {Api.Path<"get">} P
 * @param {P} path
 * @param {Query} [values]
 * @param {AbortSignal} [signal]
 * @returns {Promise<Api.ResponseBody<"get", P>>}
 */
export const get = (path, values = {}, signal) => request("GET", url(path, values), undefined, signal);

/**
 * @template {Api.Path<"post">} P
 * @param {P} path
 * @param {Query} [values]
 * @param {Api.RequestBody<"post", P>} [body]
 * @returns {Promise<Api.ResponseBody<"post", P>>}
 */
export const post = (path, values = {}, body) => request("POST", url(path, values), body ?? {});

/**
 * @template {Api.Path<"put">} P
 * @param {P} path
 * @param {Query} values
 * @param {Api.RequestBody<"put", P>} body
 * @returns {Promise<Api.ResponseBody<"put", P>>}
 */
export const put = (path, values, body) => request("PUT", url(path, values), body);

/**
 * @template {Api.Path<"patch">} P
 * @param {P} path
 * @param {Query} values
 * @param {Api.RequestBody<"patch", P>} body
 * @returns {Promise<Api.ResponseBody<"patch", P>>}
 */
export const patch = (path, values, body) => request("PATCH", url(path, values), body);

/**
 * @template {Api.Path<"delete">} P
 * @param {P} path
 * @param {Query} [values]
 * @returns {Promise<Api.ResponseBody<"delete", P>>}
 */
export const remove = (path, values = {}) => request("DELETE", url(path, values));

/**
 * What went wrong, and what to do about it, for a place in a page.
 * @param {unknown} error
 * @returns {{ message: string, hint: string }}
 */
export function explain(error) {
  if (error instanceof Failure) return { message: sentence(error.message), hint: sentence(error.hint) };
  return { message: error instanceof Error ? error.message : String(error), hint: "" };
}

/**
 * Messages of the API begin with a small letter, since the command line puts words before them. Names stay as they are.
 * @param {string} text
 */
export function sentence(text) {
  const word = /^[a-z]+(?=[ ,:])/.exec(text)?.[0];
  return word && !connection.isName(word) ? text[0].toUpperCase() + text.slice(1) : text;
}
