// Who is signed in, and what they may do. The config servers decide; pages ask here what to offer.
import * as people from "../api/people.js";
import { Failure, connection } from "./api.js";

/** @type {Record<Api.PersonRole, number>} */
const RANKS = { viewer: 0, operator: 1, administrator: 2 };

/** @type {{ status: Api.SessionStatus | null, watchers: Set<() => void> }} */
export const session = { status: null, watchers: new Set() };

/** @param {Api.SessionStatus | null} status */
export function setSession(status) {
  session.status = status;
  connection.csrf = status?.csrf ?? "";
  session.watchers.forEach((watcher) => watcher());
}

/** Who is signed in; there is somebody on every page but the first. */
export function person() {
  if (!session.status) throw new Error("nobody is signed in");
  return session.status.person;
}

/** @param {Api.PersonRole} role */
export function may(role) {
  return session.status !== null && RANKS[session.status.person.role] >= RANKS[role];
}

/** Whether the user is limited to some instances. */
export const isLimited = () => session.status !== null && session.status.person.instances.length > 0;

/**
 * Like `may`, for actions that affect the whole cluster. A user who is limited to some instances may do none of these.
 * @param {Api.PersonRole} role
 */
export const mayForCluster = (role) => may(role) && !isLimited();

export const seesData = () => session.status !== null && session.status.person.sees_data;

/**
 * Why something is not offered, in words; empty: it is.
 * @param {Api.PersonRole} role
 */
export function obstacle(role) {
  if (may(role)) return "";
  const needs = role === "operator" ? "an operator or administrator" : "an administrator";
  return `Only ${needs} can do this. You are signed in as ${role === "operator" ? "a viewer" : `${article(person().role)}`}.`;
}

/** @param {string} role */
const article = (role) => `${/^[aeiou]/.test(role) ? "an" : "a"} ${role}`;

/** Asks who is signed in. A refusal while somebody is may only be about one request, so it is asked once more. */
export async function load() {
  try {
    setSession(await people.session());
  } catch (error) {
    if (!(error instanceof Failure) || error.status !== 401) throw error;
    if (session.status) setSession(null);
  }
}

let isChecking = false;
connection.onSignedOut = () => {
  if (isChecking || !session.status) return;
  isChecking = true;
  load()
    .catch(() => {})
    .finally(() => (isChecking = false));
};
