// Backups and recovery: nothing is replaced before somebody has seen what would happen.
import * as instances from "../api/instances.js";
import { sentence } from "../core/api.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { isLimited, person, seesData } from "../core/session.js";
import { h, part } from "../core/view.js";
import { note } from "../parts/basics.js";
import { ask } from "../parts/form.js";
import { Preview } from "../parts/preview.js";
import { follow, runJob } from "../parts/toast.js";

/** @typedef {import("../parts/form.js").Values} Values */

/**
 * @param {string} name
 * @param {Values} values
 * @returns {Api.Destination}
 */
function destination(name, values) {
  if (values.into === "in-place") return "in-place";
  if (values.into === "keys") return { keys: { pattern: String(values.pattern), keep_new: values.keep_new === true } };
  const port = Number(values.port);
  return { new: { name: String(values.name || `${name}-restored`), ...(port ? { port } : {}) } };
}

/**
 * Brings data back as of a moment, or of a backup.
 * @param {string} name
 * @param {import("../core/events.js").State} state
 * @param {string} what `2026-12-21 10:00:05`, or the name of the backup
 */
export function restore(name, state, what) {
  const request = (/** @type {Values} */ values) => ({
    ...state,
    ...(values.into === "keys" && values.force === true ? { force: true } : {}),
    into: destination(name, values),
    shift_expiry: values.shift_expiry === true,
  });
  const plan = async (/** @type {Values} */ values) =>
    follow(await instances.restore(name, { ...request(values), dry_run: true }));
  return ask(`Restore ${name} as of ${what}`, {
    wide: true,
    fields: restoreFields(name),
    below: (values) =>
      values.into === "keys" && !values.pattern
        ? null
        : part(Preview, {
            of: JSON.stringify(request(values)),
            load: () => plan(values),
            show: (found) => planned(name, values, found),
          }),
    submit: "Restore",
    run: async (values) => {
      if (values.into === "in-place") return void replace(name, request(values), what);
      await runJob(`Restore ${name} as of ${what}`, instances.restore(name, request(values)), restored);
    },
  });
}

/**
 * @param {string} name
 * @returns {import("../parts/form.js").Field[]}
 */
function restoreFields(name) {
  const isNew = (/** @type {Values} */ { into }) => into === "new";
  const isKeys = (/** @type {Values} */ { into }) => into === "keys";
  const inPlace = "Clients get the former data at the same address. What is there now is kept for a day.";
  // A user who is limited to some instances can restore only into a free name among those.
  const newName = isLimited() ? person().instances.find((own) => !feeds.instance(own)) : `${name}-restored`;
  /** @type {[string, string, string][]} */
  const ways = [
    ["new", "Into a new instance", "The running one is not touched. Look at the data first, then decide."],
    ["keys", "Some keys only", "Keys that fit a pattern become what they were. All others stay."],
    ["in-place", "In the place of the running instance", inPlace],
  ];
  return [
    {
      name: "into",
      label: "Where the data goes",
      type: "choice",
      options: ways.filter(([way]) => way !== "new" || newName),
    },
    { name: "name", label: "Name of the new instance", initial: newName, mono: true, when: isNew },
    {
      name: "port",
      label: "Port",
      type: "number",
      min: 1,
      max: 65535,
      optional: true,
      hint: "Without one it gets the next port that is free.",
      when: isNew,
    },
    { name: "pattern", label: "Pattern", mono: true, placeholder: "cart:*", when: isKeys },
    { name: "keep_new", label: "Keep keys that were not there then", type: "check", when: isKeys },
    { name: "force", label: "Restore them also if they do not fit into the memory", type: "check", when: isKeys },
    {
      name: "shift_expiry",
      label: "Give keys the time that they had left then",
      type: "check",
      hint: "Otherwise keys whose time is over do not come back.",
    },
  ];
}

/** @param {any} result */
function restored(result) {
  if ("added" in result)
    return `Keys restored: ${format.count(result.added)} added, ${format.count(result.changed)} changed, ${format.count(result.removed)} removed.`;
  return `${result.instance} has the data of ${format.time(result.at_ms)}, at ${result.endpoint}.`;
}

/**
 * The last question before clients get other data.
 * @param {string} name
 * @param {Api.RestoreRequest} request
 * @param {string} what
 */
const replace = (name, request, what) =>
  ask(`Replace the data of ${name}`, {
    fields: [],
    about: () =>
      note(
        "down",
        h("p", null, `What was written after ${what} is gone from the address of ${name}.`),
        h(
          "p",
          null,
          "Clients are served with the present data until the former one is complete. Then they have to connect again. For a day “Undo the restore” takes it back.",
        ),
      ),
    submit: "Replace the data",
    danger: true,
    confirm: name,
    run: () => runJob(`Restore ${name} in place`, instances.restore(name, request), restored),
  });

/**
 * @param {string} name
 * @param {Values} values
 * @param {Api.Restored | Api.KeysOutcome} found
 */
function planned(name, values, found) {
  if ("added" in found) {
    const examples = /** @type {[string, string[]][]} */ ([
      ["Added", found.examples.added],
      ["Changed", found.examples.changed],
      ["Removed", found.examples.removed],
    ]);
    return note(
      found.removed > 0 || found.warnings ? "look" : "info",
      h(
        "p",
        null,
        `${format.count(found.added)} keys would come back, ${format.count(found.changed)} would change, ${format.count(found.removed)} would go. ${format.count(found.equal)} are the same.`,
      ),
      examples
        .filter(([, keys]) => keys.length > 0)
        .map(([label, keys]) => h("p", { key: label }, `${label}: `, h("code", null, keys.slice(0, 5).join(", ")))),
      (found.warnings ?? []).map((text) => h("p", { key: text }, `Warning: ${text}`)),
    );
  }
  const where = values.into === "in-place" ? `${name} itself` : found.instance;
  return note(
    found.warnings ? "look" : "info",
    h(
      "p",
      null,
      `${where} would have the data of ${format.time(found.at_ms)}: ${format.plural(found.shards, "shard")}, about ${format.bytes(found.bytes)} to read.`,
    ),
    (found.warnings ?? []).map((text) => h("p", { key: text }, `Warning: ${text}`)),
  );
}

/** @param {string} name */
export const undo = (name) =>
  ask(`Undo the restore of ${name}`, {
    fields: [],
    about: () =>
      note(
        "down",
        `Clients get the data from before the restore again. What was written since then goes to the recycle bin.`,
      ),
    submit: "Undo it",
    danger: true,
    confirm: name,
    run: () =>
      runJob(
        `Undo the restore of ${name}`,
        instances.undoRestore(name),
        () => `${name} has its data from before the restore.`,
      ),
  });

/** @param {string} name */
export const make = (name) =>
  runJob(
    `Backup of ${name}`,
    instances.makeBackup(name),
    (/** @type {Api.Backup} */ backup) => `${backup.id} is made. Its test follows.`,
  );

/** @param {string} id */
export const test = (id) =>
  runJob(`Test of ${id}`, instances.testBackup(id), (/** @type {Api.Check} */ { outcome, why }) => {
    if (outcome === "verified") return `${id} was restored, and had the same data.`;
    if (outcome === "read")
      return [`The files of ${id} are sound, but its data was not compared`, "look", sentence(why ?? "")];
    return [`${id} is damaged`, "down", sentence(why ?? "")];
  });

/** @param {string} id */
export const remove = (id) =>
  ask("Delete a backup", {
    fields: [],
    about: () => h("p", { class: "lead" }, "Delete ", h("code", null, id), "? It cannot come back."),
    submit: "Delete",
    danger: true,
    run: () => runJob(`Delete ${id}`, instances.removeBackup(id), () => `${id} is deleted.`),
  });

/**
 * @param {string} name
 * @param {Api.BackupPolicy} policy
 * @param {() => void} done
 */
export const changePolicy = (name, policy, done) =>
  ask(`Backups of ${name}`, {
    fields: [
      {
        name: "store",
        label: "Store",
        initial: policy.store,
        optional: true,
        mono: true,
        placeholder: "s3://bucket/prefix",
        hint: "A bucket, shared:/path for a directory that all hosts see, or empty: on the hosts themselves. Only a store elsewhere survives the loss of all hosts.",
        when: () => seesData() && !isLimited(),
      },
      {
        name: "schedule",
        label: "Schedule, UTC",
        initial: policy.schedule,
        mono: true,
        hint: "Minute, hour, day, month and weekday as in crontab, or off.",
      },
      duration("keep", "Keep backups for", policy.keep_seconds),
      {
        ...duration("window", "Restore each second of the last", policy.window_seconds),
        hint: "0s: only backups can be restored.",
      },
      {
        name: "space",
        label: "Space in the store",
        initial: policy.space_max ? format.plainBytes(policy.space_max) : "0",
        hint: "Such as 50gb. 0: what there is room for.",
        check: (value) => (format.parseBytes(value) === null ? "Such as 500mb or 1.5 TiB." : ""),
      },
    ],
    submit: "Save",
    run: async (values) => {
      const seconds = (/** @type {string | boolean} */ text) =>
        Math.round((format.parseDuration(String(text)) ?? 0) / 1000);
      await instances.changePolicy(name, {
        store: String(values.store),
        schedule: String(values.schedule),
        keep_seconds: seconds(values.keep),
        window_seconds: seconds(values.window),
        space_max: format.parseBytes(String(values.space)) ?? 0,
      });
      done();
      return "The policy is saved.";
    },
  });

/**
 * @param {string} name
 * @param {string} label
 * @param {number} seconds
 * @returns {import("../parts/form.js").Field}
 */
const duration = (name, label, seconds) => ({
  name,
  label,
  initial: format.plainDuration(seconds * 1000),
  check: (value) => (format.parseDuration(value) === null ? "Such as 12h or 7d." : ""),
});
