// Short messages at the edge of the page, and jobs that go on while one does something else.
import * as instances from "../api/instances.js";
import { Failure, explain } from "../core/api.js";
import { refreshAll } from "../core/feeds.js";
import { h } from "../core/view.js";
import { icon } from "./icon.js";

const SHOWN_MS = 6000;
/** Between two looks at a job. */
const LOOK_MS = 700;

/**
 * @typedef {object} Toast
 * @property {number} id
 * @property {string} text
 * @property {"well" | "look" | "down" | "busy"} kind
 * @property {string} [more]
 * @property {number} [percent]
 * @property {() => void} [stop] of a job that can be stopped
 */

/** @type {Toast[]} */
let toasts = [];
let newest = 0;
let show = () => {};

/**
 * @param {string} text
 * @param {Toast["kind"]} [kind]
 * @param {string} [more]
 */
export function toast(text, kind = "well", more) {
  const one = { id: ++newest, text, kind, more };
  toasts = [...toasts.slice(-4), one];
  show();
  // What has failed stays until somebody has read it.
  if (kind === "well") setTimeout(() => dismiss(one.id), SHOWN_MS);
  return one;
}

/** @param {number} id */
function dismiss(id) {
  toasts = toasts.filter((one) => one.id !== id);
  show();
}

/** @param {unknown} error */
export function toastError(error) {
  const { message, hint } = explain(error);
  toast(message, "down", hint);
}

/**
 * Waits for a job. The error: why it has failed.
 * @param {Api.JobStatus} job
 * @param {(job: Api.JobStatus) => void} [tell]
 * @param {AbortSignal} [signal] nobody waits any more; the job goes on
 * @returns {Promise<any>}
 */
export async function follow(job, tell, signal) {
  for (;;) {
    tell?.(job);
    if (job.result && "done" in job.result) return job.result.done;
    if (job.result) throw new Error(job.result.failed);
    await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
    signal?.throwIfAborted();
    try {
      job = await instances.job(job.id);
    } catch (error) {
      // A config server that cannot be reached for a moment does not end the job.
      if (!(error instanceof Failure) || (error.status !== 0 && error.status < 500)) throw error;
    }
  }
}

/**
 * Begins a job and shows how far it is, on whatever page one is.
 * @param {string} title
 * @param {Promise<Api.JobStatus>} begun
 * @param {(result: any) => string | Parameters<typeof toast>} done what to say in the end; a string reports a success
 * @param {{ stop?: () => Promise<unknown>, ended?: () => void }} [how] how it is stopped, and who hears of any end
 */
export async function runJob(title, begun, done, { stop, ended } = {}) {
  const job = await begun;
  const one = toast(title, "busy", job.doing);
  const change = (/** @type {Partial<Toast>} */ next) => {
    toasts = toasts.map((other) => (other.id === one.id ? { ...other, ...next } : other));
    show();
  };
  let isStopped = false;
  if (stop) change({ stop: () => ((isStopped = true), void stop().catch(toastError)) });
  const followed = follow(job, ({ percent, doing }) => change({ percent, more: doing })).finally(ended);
  followed.then(
    (result) => {
      dismiss(one.id);
      const said = done(result);
      if (typeof said === "string") toast(said);
      else toast(...said);
      refreshAll();
    },
    (error) => {
      dismiss(one.id);
      // The job is about keys, and since it began somebody has taken the right to see them away. It goes on.
      if (error instanceof Failure && error.status === 403) return void toast(`${title} goes on. Events tell its end.`);
      if (isStopped) return void toast(`${title}: stopped`, "look", explain(error).message);
      toast(`${title}: it has failed`, "down", explain(error).message);
    },
  );
}

/** @type {View.Make<{}>} */
export const Toasts = (self) => {
  show = self.refresh;
  return () => h("div", { class: "toasts", role: "status", "aria-live": "polite" }, toasts.map(drawn));
};

/** @param {Toast} one */
function drawn(one) {
  const marks = { well: "check", look: "warning", down: "warning", busy: "refresh" };
  return h(
    "div",
    { class: ["toast", one.kind], key: one.id },
    icon(marks[one.kind]),
    h(
      "div",
      null,
      h("p", null, one.text),
      one.more ? h("p", { class: "hint" }, one.more) : null,
      progress(one),
      stopper(one),
    ),
    h(
      "button",
      {
        type: "button",
        class: "icon-button",
        "aria-label": "Close this message",
        onclick: () => dismiss(one.id),
      },
      icon("close"),
    ),
  );
}

/** @param {Toast} one */
const progress = (one) =>
  one.kind === "busy" ? h("progress", { max: 100, value: one.percent ?? 0, "aria-label": one.text }) : null;

/** @param {Toast} one */
const stopper = ({ stop }) =>
  stop ? h("button", { type: "button", class: "button small", onclick: stop }, "Stop") : null;
