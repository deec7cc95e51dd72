// Addresses of pages: /console/instances/shop/data?match=user:*
// A page is a module that is fetched when somebody goes there.
import { ROOT, url } from "./api.js";

/** Before the path of each page. */
export const BASE = `${ROOT}/console`;

/**
 * @typedef {object} Place
 * @property {string} path without BASE
 * @property {URLSearchParams} query
 */

/** @type {Set<() => void>} */
const watchers = new Set();

/** @returns {Place} */
export function place() {
  const path = location.pathname.startsWith(BASE) ? location.pathname.slice(BASE.length) : "/";
  return { path: path.replace(/\/$/, "") || "/", query: new URLSearchParams(location.search) };
}

/** @param {() => void} watcher */
export function watch(watcher) {
  watchers.add(watcher);
  return () => void watchers.delete(watcher);
}

const tell = () => watchers.forEach((watcher) => watcher());

/**
 * The address of a page: `link("/instances/{name}", { name })`.
 * @param {string} path
 * @param {import("./api.js").Query} [values]
 */
export const link = (path, values = {}) => BASE + url(path, values);

/**
 * @param {string} address as `link` gives it
 * @param {{ replace?: boolean }} [how] `replace`: the way back does not lead to the present page
 */
export function go(address, { replace = false } = {}) {
  if (replace) history.replaceState(null, "", address);
  else history.pushState(null, "", address);
  tell();
}

/**
 * Changes parts of the query; what is `null` goes.
 * @param {Record<string, string | number | null>} change
 * @param {{ replace?: boolean }} [how]
 */
export function setQuery(change, how = { replace: true }) {
  const query = new URLSearchParams(location.search);
  for (const [name, value] of Object.entries(change)) {
    if (value === null) query.delete(name);
    else query.set(name, String(value));
  }
  const text = query.toString();
  go(location.pathname + (text ? `?${text}` : ""), how);
}

/**
 * The values of `{...}` in a pattern; `null`: the path is another one.
 * @param {string} pattern
 * @param {string} path
 * @returns {Record<string, string> | null}
 */
export function match(pattern, path) {
  const [want, have] = [pattern.split("/"), path.split("/")];
  if (want.length !== have.length) return null;
  /** @type {Record<string, string>} */
  const values = {};
  for (const [at, part] of want.entries()) {
    if (part.startsWith("{")) values[part.slice(1, -1)] = decode(have[at]);
    else if (part !== have[at]) return null;
  }
  return values;
}

/** @param {string} text */
function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** The key in the tab's storage for the page at which a sign-in with OpenID Connect began. */
const RETURN = "pollux.return";

/** The provider of OpenID Connect sends the browser back to the first page. `listen` then returns to the present page. */
export function rememberPlace() {
  try {
    sessionStorage.setItem(RETURN, place().path + location.search);
  } catch {
    // Without storage, the user arrives at the first page.
  }
}

function takeRememberedPlace() {
  try {
    const remembered = sessionStorage.getItem(RETURN);
    sessionStorage.removeItem(RETURN);
    return remembered;
  } catch {
    return null;
  }
}

/** `#/cli-login?a=b` is another way to write the address of a page. */
function resolveHash() {
  if (location.hash.startsWith("#/")) history.replaceState(null, "", BASE + location.hash.slice(1));
}

/** Links to pages of the console do not load the document again. */
export function listen() {
  const remembered = takeRememberedPlace();
  if (remembered && place().path === "/" && location.hash === "") history.replaceState(null, "", BASE + remembered);
  resolveHash();
  addEventListener("popstate", () => {
    resolveHash();
    tell();
  });
  document.addEventListener("click", (event) => {
    const target = event.target instanceof Element ? event.target.closest("a[href]") : null;
    const isPlain = event.button === 0 && !event.metaKey && !event.ctrlKey && !event.shiftKey && !event.altKey;
    if (!target || !isPlain || event.defaultPrevented || target.hasAttribute("target")) return;
    const address = new URL(/** @type {HTMLAnchorElement} */ (target).href);
    const isOurs = address.origin === location.origin && address.pathname.startsWith(BASE);
    if (!isOurs || target.hasAttribute("download")) return;
    event.preventDefault();
    go(address.pathname + address.search);
  });
}
