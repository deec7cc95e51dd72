// Small pieces that all pages are made of.
import { explain } from "../core/api.js";
import * as format from "../core/format.js";
import { WORDS } from "../core/health.js";
import { h } from "../core/view.js";
import { iconButton } from "./icon-button.js";
import { icon } from "./icon.js";
import { toast } from "./toast.js";

/**
 * @param {string} label
 * @param {() => void} onclick
 * @param {{ kind?: "primary" | "danger" | "quiet", icon?: string, disabled?: boolean, title?: string, small?: boolean }} [how]
 */
export function button(label, onclick, how = {}) {
  const classes = ["button", how.kind, how.small && "small"];
  const props = { type: "button", class: classes, disabled: how.disabled, title: how.title, onclick };
  return h("button", props, how.icon ? icon(how.icon) : null, h("span", null, label));
}

/**
 * A word with a mark whose shape says the same as its colour.
 * @param {string} state `well`, `look`, `down`, `busy`, or `idle`
 * @param {View.Child} text
 */
export const badge = (state, text) =>
  h("span", { class: ["state", state] }, h("i", { "aria-hidden": "true" }), h("span", null, text));

/**
 * The mark alone, with its meaning for those who do not see it.
 * @param {import("../core/health.js").Word} word
 * @param {string} [meaning]
 */
export const mark = (word, meaning = WORDS[word]) =>
  h(
    "span",
    { class: ["state", word], title: meaning },
    h("i", { "aria-hidden": "true" }),
    h("span", { class: "unseen" }, meaning),
  );

/** @param {string} text */
export const tag = (text) => h("span", { class: "tag" }, text);

/**
 * How much of a limit is used. Without a limit there is only the number.
 * @param {number | undefined} used
 * @param {number | undefined} limit
 * @param {(value: number | undefined) => string} text
 * @param {string} what
 */
export function meter(used, limit, text, what) {
  if (used === undefined || !limit) return h("span", { class: "number" }, text(used));
  const part = Math.min(1, used / limit);
  const state = part >= 0.95 ? "down" : part >= 0.8 ? "look" : "well";
  const percent = Math.round(part * 100);
  return h(
    "span",
    { class: "meter", title: `${what}: ${text(used)} of ${text(limit)}, ${percent} %` },
    h("span", { class: "number" }, text(used), h("span", { class: "muted" }, ` of ${text(limit)}`)),
    h(
      "span",
      { class: ["bar", state], "aria-hidden": "true" },
      h("i", { style: { width: `${Math.max(1, percent)}%` } }),
    ),
  );
}

/**
 * Text of the API, in which commands stand between back quotes.
 * @param {string} text
 */
export function prose(text) {
  return text.split("`").map((piece, at) => (at % 2 === 1 ? h("code", null, piece) : piece));
}

/**
 * What went wrong, what to do, and a way to try again.
 * @param {unknown} error
 * @param {() => void} [again]
 */
export function fault(error, again) {
  const { message, hint } = explain(error);
  return h(
    "div",
    { class: "fault", role: "alert" },
    icon("warning"),
    h("div", null, h("p", null, prose(message)), hint ? h("p", { class: "hint" }, prose(hint)) : null),
    again ? button("Try again", again, { small: true }) : null,
  );
}

/**
 * A note that the person should read before going on.
 * @param {"look" | "info" | "down"} kind
 * @param {...View.Child} children
 */
export const note = (kind, ...children) =>
  h("div", { class: ["note", kind] }, icon(kind === "info" ? "events" : "warning"), h("div", null, children));

/**
 * A place without content yet, and what to do about it.
 * @param {string} title
 * @param {View.Child} text
 * @param {View.Child} [action]
 */
export const empty = (title, text, action) =>
  h("div", { class: "empty" }, h("h2", null, title), h("p", null, text), action ?? null);

/** Grey lines in the place of what is on its way. */
export const loading = (lines = 3) =>
  h(
    "div",
    { class: "loading", role: "status" },
    h("span", { class: "unseen" }, "Loading"),
    Array.from({ length: lines }, () => h("i", null)),
  );

/**
 * What a feed has: its value, grey lines before the first one, or why there is none. An old value stays, with a word on its age.
 * @template T
 * @param {import("../core/live.js").Feed<T>} feed
 * @param {(value: T) => View.Child} show
 * @param {number} [lines]
 */
export function shown(feed, show, lines) {
  if (feed.value === undefined) return feed.error ? fault(feed.error, () => void feed.now()) : loading(lines);
  const stale =
    feed.error && !feed.isWatched
      ? h("p", { class: "stale", role: "status" }, `As of ${format.clock(feed.at)}. ${explain(feed.error).message}`)
      : null;
  return [stale, show(feed.value)];
}

/**
 * @param {string} title
 * @param {View.Child} content
 * @param {{ actions?: View.Child, about?: View.Child, key?: string, id?: string, flush?: boolean }} [more]
 */
export function section(title, content, more = {}) {
  return h(
    "section",
    { class: ["panel", more.flush && "flush"], key: more.key, id: more.id },
    h(
      "header",
      null,
      h("h2", null, title),
      more.about ? h("p", null, more.about) : null,
      h("div", { class: "actions" }, more.actions ?? null),
    ),
    content,
  );
}

/**
 * Names and values, as a list.
 * @param {([string, View.Child] | null | false | "" | undefined)[]} rows
 */
export function facts(rows) {
  const shown = rows.filter((row) => Array.isArray(row));
  return h(
    "dl",
    { class: "facts" },
    shown.map(([name, value]) => h("div", { key: name }, h("dt", null, name), h("dd", null, value))),
  );
}

/**
 * A moment: how long ago, and exactly when somebody points at it.
 * @param {number | null | undefined} ms
 */
export function when(ms) {
  if (!ms) return h("span", { class: "muted" }, "never");
  return h("time", { datetime: new Date(ms).toISOString(), title: format.time(ms) }, format.ago(ms));
}

/**
 * Puts text into the clipboard, which browsers allow only on HTTPS and on this machine.
 * @param {string} text
 */
export async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
    toast("Copied");
  } catch {
    toast("The browser does not allow to copy here: select the text instead.", "look");
  }
}

/**
 * Text that people will want elsewhere, with a button for it.
 * @param {string} text
 * @param {string} what
 */
export const copyable = (text, what) =>
  h(
    "span",
    { class: "copyable" },
    h("code", null, text),
    iconButton("copy", `Copy ${what}`, () => void copy(text)),
  );
