// The dialogs that start, switch and end a migration.
import * as migration from "../api/migration.js";
import * as format from "../core/format.js";
import { h, part } from "../core/view.js";
import { facts, note, prose } from "../parts/basics.js";
import { ask } from "../parts/form.js";
import { Preview } from "../parts/preview.js";
import { runJob, toast } from "../parts/toast.js";
import * as fit from "./fit.js";

/** @typedef {import("../parts/form.js").Field} Field */

/** @type {Field} */
const LIMIT = {
  name: "limit",
  label: "Bytes per second",
  initial: "0",
  hint: "Such as 10mb. 0: no limit.",
  check: (text) => (format.parseBytes(text) === null ? "A size, such as 10mb." : ""),
};
/** @type {Field} */
const SKIP = { name: "skip", label: "Leave out keys that the instance cannot hold", type: "check" };
/** @type {Field[]} */
const SWITCH = [
  {
    name: "timeout",
    label: "Longest time without writes, in seconds",
    type: "number",
    initial: "30",
    min: 1,
    max: 3600,
  },
  { name: "force", label: "Go on although keys cannot be copied, or were evicted", type: "check" },
];
/** @type {Field[]} */
const OPTIONS = [
  { name: "master", label: "Name of the master at the Sentinel", optional: true, mono: true },
  {
    name: "dbs",
    label: "Databases",
    optional: true,
    hint: "Such as 0 2. Empty: all databases.",
    check: (text) => (/^[\d\s,]*$/.test(text) ? "" : "Numbers, such as 0 2."),
  },
  {
    name: "keys",
    label: "Keys",
    type: "lines",
    optional: true,
    mono: true,
    hint: "One pattern on each line. Empty: all keys.",
  },
  LIMIT,
  SKIP,
  { name: "replace", label: "Replace or remove the selected keys that the instance has", type: "check" },
  { name: "force", label: "Start although the check finds obstacles", type: "check" },
];

/** @param {import("../parts/form.js").Values} values */
function startRequest(values) {
  const text = (/** @type {string} */ name) => String(values[name] ?? "");
  const keys = text("keys")
    .split("\n")
    .map((line) => line.trim());
  return {
    from: {
      addresses: [text("address").trim()],
      master_name: text("master"),
      user: text("user"),
      password: text("password"),
      tls: values.tls ? { ca_file: text("ca") || null } : null,
    },
    options: {
      filter: { dbs: (text("dbs").match(/\d+/g) ?? []).map(Number), keys: keys.filter(Boolean) },
      skip_unknown_types: values.skip === true,
      bytes_per_second: format.parseBytes(text("limit")) ?? 0,
    },
    replace: values.replace === true,
    force: values.force === true,
  };
}

/** @param {Api.MigrationPlan} plan */
const planText = ({ server, keys, data_bytes, costs = [], settings, users, warnings }) => [
  facts([
    ["Source", server],
    ["Data", `${format.plural(keys, "key")}, ${format.bytes(data_bytes)}`],
    costs.length > 0 && ["Cost for the source", costs.join("; ")],
    ["Settings to take over", settings.join(", ") || "none"],
    ["Users to take over", users.join(", ") || "none"],
  ]),
  warnings.map((warning) => note("look", h("p", null, prose(warning)))),
  h("p", null, "The instance refuses writes to the copied keys until the cutover."),
];

/** @param {string} name */
export const start = (name) =>
  ask(`Migrate into ${name}`, {
    fields: [
      {
        name: "address",
        label: "Address",
        mono: true,
        placeholder: "10.0.0.9:6379",
        hint: "A server, a Sentinel, or any node of a Redis Cluster.",
      },
      { name: "user", label: "User", optional: true, mono: true, autocomplete: "off" },
      { name: "password", label: "Password", type: "password", optional: true, autocomplete: "new-password" },
      { name: "tls", label: "The server uses TLS", type: "check" },
      {
        name: "ca",
        label: "File of its authority, on every host",
        optional: true,
        mono: true,
        when: ({ tls }) => tls === true,
      },
      ...OPTIONS,
    ],
    submit: "Check",
    run: async (values) => {
      const request = startRequest(values);
      const plan = await migration.start(name, { ...request, dry_run: true });
      ask(`Start the migration into ${name}`, {
        fields: [],
        about: () => planText(plan),
        submit: "Start",
        danger: request.replace,
        confirm: request.replace ? name : undefined,
        run: async () => void (await migration.start(name, request)),
      });
    },
  });

/**
 * @param {string} name
 * @param {Api.CopyOptions} options
 */
export const change = (name, { bytes_per_second = 0, skip_unknown_types }) =>
  ask("Options of the migration", {
    fields: [
      { ...LIMIT, initial: format.plainBytes(bytes_per_second) },
      { ...SKIP, initial: skip_unknown_types },
    ],
    submit: "Save",
    run: async ({ limit, skip }) =>
      void (await migration.change(name, {
        bytes_per_second: format.parseBytes(String(limit)),
        skip_unknown_types: skip === true,
      })),
  });

/** @param {string} name */
export const login = (name) =>
  ask("Login at the source", {
    fields: [
      { name: "user", label: "User", optional: true, mono: true, hint: "Empty: the default user." },
      { name: "password", label: "Password", type: "password", optional: true },
    ],
    submit: "Save",
    run: async ({ user, password }) =>
      void (await migration.setLogin(name, { user: String(user ?? ""), password: String(password ?? "") })),
  });

/** @param {string} file */
export const setAsideText = (file) =>
  `The overwritten values are in ${file} on the host of the first shard's master, as commands for redis-cli --pipe.`;

/** @param {string} name */
export const compare = (name) =>
  ask("Compare both sides", {
    fields: [
      {
        name: "repair",
        label: "Copy the keys that differ",
        type: "check",
        hint: "This also resumes a migration that was paused to protect the side that follows.",
      },
    ],
    about: () => h("p", null, "Clients go on working."),
    submit: "Compare",
    run: ({ repair }) =>
      runJob(
        "The keys are compared",
        migration.verify(name, { repair: repair === true }),
        (/** @type {Api.KeyComparison} */ found) => {
          const wrong = found.failed.count + (repair ? 0 : found.differing.count);
          if (wrong > 0) return ["The sides differ", "look", format.plural(wrong, "key")];
          if (found.definitions?.length) return ["The keys are equal", "look", found.definitions.join("; ")];
          const equal = "Both sides are equal.";
          return found.set_aside ? [equal, "look", setAsideText(found.set_aside)] : equal;
        },
      ),
  });

/**
 * @param {Api.MigrationSwitched} result
 * @returns {string | [string, "look", string]}
 */
function switched({ writes_to, warnings, comparison: { differing, set_aside } }) {
  const text = `Point your applications at ${writes_to}.`;
  const notes = set_aside && differing.count > 0 ? [...warnings, setAsideText(set_aside)] : warnings;
  return notes.length > 0 ? [text, "look", notes.join("; ")] : text;
}

/** @param {import("../parts/form.js").Values} values */
const switchRequest = ({ timeout, force }) => ({ timeout_ms: Number(timeout) * 1000, force: force === true });

/** @param {import("../parts/form.js").Values} values */
const writersOf = ({ writers }) => ({
  writers_stopped: writers === "stopped",
  stop_all_writers: writers !== "stopped",
});

/**
 * Shows what a step would stop.
 * @param {string} of
 * @param {() => Promise<Api.MigrationConsequences>} load
 */
const consequences = (of, load) =>
  part(Preview, { of, load, show: (/** @type {Api.MigrationConsequences} */ found) => fit.warnings(found.warnings) });

/** @param {string} name */
export const cutover = (name) =>
  ask(`Move the writes to ${name}`, {
    fields: [
      {
        name: "writers",
        label: "Writers of the source",
        type: "choice",
        options: [
          ["fence", "Stop them", "The source refuses all writes, also to keys outside of a filter."],
          ["stopped", "I have stopped them", "For a server that refuses CONFIG, or that other applications still use."],
        ],
      },
      ...SWITCH,
    ],
    about: (values) => [
      h("p", null, "All keys are compared first. Afterwards the source follows the instance."),
      consequences(JSON.stringify(writersOf(values)), () => migration.checkCutover(name, writersOf(values))),
    ],
    submit: "Cut over",
    run: (values) =>
      runJob("The writes move", migration.cutover(name, { ...switchRequest(values), ...writersOf(values) }), switched),
  });

/** @param {string} name */
export const back = (name) =>
  ask("Move the writes back to the source", {
    fields: SWITCH,
    about: () => h("p", null, `All keys are compared first. Afterwards ${name} follows, and refuses writes.`),
    submit: "Go back",
    run: (values) => runJob("The writes move back", migration.back(name, switchRequest(values)), switched),
  });

/**
 * @param {string} name
 * @param {boolean} isCutOver
 */
export const finish = (name, isCutOver) =>
  ask("End the migration", {
    fields: [],
    about: () =>
      isCutOver
        ? [
            h("p", null, "The source no longer follows, so no rollback is possible."),
            consequences(name, () => migration.checkFinish(name, {})),
          ]
        : note("down", h("p", null, `There was no cutover. ${name} takes writes with the keys that it has.`)),
    submit: "End it",
    danger: !isCutOver,
    run: async () => {
      const { notes } = await migration.finish(name, { without_cutover: !isCutOver });
      toast("The migration has ended", "look", notes.join("; "));
    },
  });
