// A table of operations: the progress of each, what it waits for, its result, and a button to cancel it.
import * as instances from "../api/instances.js";
import { sentence } from "../core/api.js";
import * as clock from "../core/clock.js";
import * as format from "../core/format.js";
import { link } from "../core/router.js";
import { isLimited, may } from "../core/session.js";
import { h } from "../core/view.js";
import { badge, button, note, prose, when } from "./basics.js";
import { ask } from "./form.js";
import { table } from "./table.js";

/** Between two requests for the list. */
export const REFRESH_MS = 2000;

/** @type {Record<Api.OperationStatus["state"], string>} */
const MARKS = { running: "busy", cancelling: "look", done: "well", failed: "down", cancelled: "idle" };
/** Fields of results that are left to `pollux operation show`. */
const INTERNAL_FIELDS = ["timeline", "position", "cut", "cluster", "newest_shard", "parts_count"];
/** Only administrators may cancel these kinds. */
const FOR_ADMINISTRATORS = [
  "drain",
  "rebalance",
  "import",
  "migration-start",
  "erase",
  "zone-failover",
  "zone-failback",
  "global-create",
  "global-join",
  "global-leave",
  "global-remove",
  "global-promote",
  "upgrade",
];
/** @type {Partial<Record<Api.OperationStatus["kind"], string>>} */
const AFTER_CANCEL = {
  restore: "A new instance that the restore has created is deleted. Keys that a restore of keys has written stay.",
  clone: "The new instance is deleted.",
  backup: "The backup is given up.",
  import: "The new instance is deleted. The source is not touched.",
  cutover: "The source takes writes again.",
  "migration-start": "The migration ends. The instance keeps the keys that were copied.",
  "migration-cutover": "The source takes the writes, as before.",
  "migration-back": "The instance takes the writes, as before.",
  scale: "Replicas and proxies go back to their numbers. Slots that have moved stay, so shards may be uneven.",
  edition: "The instance keeps its edition.",
  drain: "The host takes nodes again.",
  upgrade: "All processes go back to their previous program.",
  "global-join": "The instance leaves again. Keys that it has copied stay.",
  "global-leave": "This region stays a member.",
  "zone-failover": "Masters that have moved return within minutes.",
  "zone-failback": "Masters that have moved return within minutes.",
};

/** @param {Api.OperationStatus} operation */
export const isActive = ({ state }) => state === "running" || state === "cancelling";

/**
 * Active operations come first.
 * @param {Api.OperationStatus[]} operations newest first
 * @param {{ withInstance: boolean, changed: () => void }} options
 */
export function operationTable(operations, { withInstance, changed }) {
  const cancelButton = (/** @type {Api.OperationStatus} */ one) =>
    one.can_cancel && may(FOR_ADMINISTRATORS.includes(one.kind) ? "administrator" : "operator")
      ? button("Cancel…", () => cancel(one, changed), { small: true, kind: "quiet" })
      : null;
  /** @type {import("./table.js").Column<Api.OperationStatus>[]} */
  const columns = [
    {
      title: "Kind",
      name: true,
      by: (one) => one.kind,
      show: (one) => [one.kind, h("span", { class: "muted" }, ` #${one.id}`)],
    },
    {
      title: "State",
      by: (one) => one.state,
      show: (one) => badge(MARKS[one.state], isActive(one) ? `${one.state}, ${one.percent} %` : one.state),
    },
    { title: "Progress and result", class: "wide", show: details },
    {
      title: "Began",
      by: (one) => one.begun_ms,
      show: (one) => when(one.begun_ms),
    },
    { title: "Duration", number: true, by: duration, show: (one) => format.duration(duration(one)) },
    { title: "", class: "buttons", show: cancelButton },
  ];
  if (withInstance) columns.splice(1, 0, { title: "Instance", by: (one) => one.instance, show: instanceLink });
  return table({
    label: "Operations",
    rows: [...operations.filter(isActive), ...operations.filter((one) => !isActive(one))],
    columns,
    key: (one) => one.id,
    text: (one) => `#${one.id} ${one.kind} ${one.instance ?? ""} ${one.state} ${one.description} ${one.by}`,
    find: "Find an operation",
    empty: isLimited()
      ? "You have begun none yet."
      : "There are none yet. Restores, backups, scalings, drains and imports are listed here.",
  });
}

/** @param {Api.OperationStatus} operation */
const duration = ({ begun_ms, ended_ms }) => Math.max(0, (ended_ms ?? clock.now()) - begun_ms);

/** @param {Api.OperationStatus} operation */
const instanceLink = ({ instance: name }) => (name ? h("a", { href: link("/instances/{name}", { name }) }, name) : "–");

/** @param {Api.OperationStatus} operation */
function details(operation) {
  const { id, description, by, percent, phase, doing, error, result } = operation;
  const lines = isActive(operation) ? [doing || phase] : error ? [error.message, error.hint] : [resultText(result)];
  return h(
    "div",
    { class: "described" },
    prose(sentence(description)),
    by ? h("span", { class: "muted" }, ` · by ${by}`) : null,
    isActive(operation)
      ? h("progress", { class: "block", max: 100, value: percent, "aria-label": `Progress of operation ${id}` })
      : null,
    lines.map((line) => (line ? h("span", { class: "muted block" }, prose(sentence(line))) : null)),
  );
}

/**
 * A result is a sentence, or an object whose fields depend on the kind. Nested fields are left to `pollux operation show`.
 * @param {unknown} result
 */
function resultText(result) {
  if (typeof result === "string") return result;
  const fields = Object.entries(result ?? {}).flatMap(([name, value]) => {
    // A backup's keys are counted later, by its test.
    if (INTERNAL_FIELDS.includes(name) || (name === "keys" && value === 0)) return [];
    if (name === "warnings" && Array.isArray(value)) return value.map((text) => `warning: ${text}`);
    if (name === "at_ms") return [`as of ${format.time(Number(value))}`];
    if (name === "bytes") return [format.bytes(Number(value))];
    if (typeof value === "number") return [`${name.replaceAll("_", " ")}: ${format.count(value)}`];
    return typeof value === "string" && value ? [`${name.replaceAll("_", " ")}: ${value}`] : [];
  });
  return fields.join(", ");
}

/**
 * @param {Api.OperationStatus} operation
 * @param {() => void} changed
 */
const cancel = ({ id, kind, description }, changed) =>
  ask(`Cancel operation ${id}`, {
    fields: [],
    about: () => [
      h("p", { class: "lead" }, prose(sentence(description))),
      note(
        "look",
        `The operation stops at the next safe point. ${AFTER_CANCEL[kind] ?? "Its result says what was done until then."}`,
      ),
    ],
    submit: "Cancel the operation",
    cancelLabel: "Keep it running",
    danger: true,
    run: async () => {
      await instances.cancel(id);
      changed();
    },
  });
