// The logs of an instance's nodes and proxies. Clients can influence their text, so it is only ever shown as text.
import * as instances from "../api/instances.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { h, part } from "../core/view.js";
import { note, shown } from "../parts/basics.js";
import { icon } from "../parts/icon.js";

const POLL_MS = 1000;
/** The lines of one request, and the lines that the page keeps. */
const LINES_ASKED = 1000;
const LINES_MAX = 2000;
/** The view follows new lines while it is scrolled to within this distance of the end. */
const END_PX = 40;

/** @typedef {Api.LogLine & { id: number }} Line */
/** @typedef {{ lines: Line[], cursor: string, silent_hosts: string[] }} Log */
/** @typedef {{ filter: string, process: string, follows: boolean }} Choice */

/**
 * Adds the lines that are newer than `known`.
 * @param {{ name: string, process: string }} source
 * @param {Log | undefined} known
 * @param {AbortSignal} signal
 * @returns {Promise<Log>}
 */
async function extend({ name, process }, known, signal) {
  const answer = await instances.logs(name, { process, lines: LINES_ASKED, after: known?.cursor }, signal);
  const first = (known?.lines.at(-1)?.id ?? 0) + 1;
  const fresh = answer.lines.map((line, at) => ({ ...line, id: first + at }));
  return { ...answer, lines: [...(known?.lines ?? []), ...fresh].slice(-LINES_MAX) };
}

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self, { values: { name } }) => {
  feeds.status.use(self);
  /** @type {Choice} */
  const choice = { filter: "", process: "", follows: true };
  const change = (/** @type {Partial<Choice>} */ changed) => {
    Object.assign(choice, changed);
    self.refresh();
  };
  return () => {
    const instance = feeds.instance(name);
    if (!instance) return null;
    const processes = [...instance.shards.flatMap((shard) => shard.nodes), ...instance.proxies].map(({ id }) => id);
    return h(
      "div",
      { class: "page" },
      h(
        "section",
        { class: "panel logs" },
        h("h2", { class: "unseen" }, "Logs"),
        tools(choice, processes, change),
        part(Lines, { name, ...choice }, choice.process),
      ),
    );
  };
};

/** @type {View.Make<Choice & { name: string }>} */
const Lines = (self, first) => {
  let follows = first.follows;
  /** @type {Log | undefined} */
  let known;
  /** @type {HTMLElement | null} */
  let list = null;
  let isAtEnd = true;
  const load = (/** @type {AbortSignal} */ signal) =>
    known && !follows ? Promise.resolve(known) : extend(first, known, signal);
  const log = feed(self, load, POLL_MS);
  // A request waits for the hosts, so its time says nothing about the leader's load.
  log.pauseFactor = 0;
  self.drawn(() => isAtEnd && list?.scrollTo(0, list.scrollHeight));
  const listProps = {
    key: "lines",
    class: "log-lines",
    role: "log",
    "aria-label": `Logs of ${first.name}`,
    "aria-live": "off",
    tabindex: 0,
    ref: (/** @type {HTMLElement} */ element) => (list = element),
    onscroll: (/** @type {any} */ { target }) =>
      (isAtEnd = target.scrollHeight - target.scrollTop - target.clientHeight < END_PX),
  };

  return (props) => {
    isAtEnd ||= props.follows && !follows;
    follows = props.follows;
    known = log.value;
    const words = props.filter.toLowerCase().split(/\s+/).filter(Boolean);
    const matches = (/** @type {Line} */ { process, host, text }) =>
      words.every((word) => `${process} ${host} ${text}`.toLowerCase().includes(word));
    const show = (/** @type {Log} */ { lines, silent_hosts }) => {
      const found = lines.filter(matches);
      const silent = `No answer from ${silent_hosts.join(", ")}. The lines of a host are missing until it answers.`;
      const none = `No match in the last ${format.plural(lines.length, "line")}.`;
      return [
        silent_hosts.length > 0 ? note("look", silent) : null,
        h("div", listProps, found.length > 0 ? found.map(lineOf) : h("p", { class: "muted" }, none)),
      ];
    };
    return h("div", null, shown(log, show, 8));
  };
};

/**
 * @param {Choice} choice
 * @param {string[]} processes
 * @param {(changed: Partial<Choice>) => void} change
 */
function tools({ filter, process, follows }, processes, change) {
  const oninput = (/** @type {any} */ event) => change({ filter: event.target.value });
  const choose = (/** @type {any} */ event) => change({ process: event.target.value });
  const toggle = (/** @type {any} */ event) => change({ follows: event.target.checked });
  return h(
    "div",
    { class: "tools" },
    h(
      "span",
      { class: "search" },
      icon("search"),
      h("input", { type: "search", placeholder: "Filter", "aria-label": "Filter the lines", value: filter, oninput }),
    ),
    h(
      "select",
      { "aria-label": "Process", value: process, onchange: choose },
      h("option", { value: "" }, "All processes"),
      processes.map((one) => h("option", { value: one, key: one }, one)),
    ),
    h("label", null, h("input", { type: "checkbox", checked: follows, onchange: toggle }), "Follow"),
  );
}

/** @param {Line} line */
function lineOf({ id, process, host, text }) {
  const level = /^\S+\s+(WARN|ERROR)\b/.exec(text)?.[1].toLowerCase();
  return h("p", { key: id, class: level }, h("span", { title: `On host ${host}` }, process), h("span", null, text));
}
