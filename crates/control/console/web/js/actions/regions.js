// The dialogs that create, join and change a global instance.
import * as regions from "../api/regions.js";
import * as format from "../core/format.js";
import { h, part } from "../core/view.js";
import { copyable, note } from "../parts/basics.js";
import { openDialog } from "../parts/dialog.js";
import { act, ask } from "../parts/form.js";
import { Preview } from "../parts/preview.js";
import { runJob } from "../parts/toast.js";
import { warnings } from "./fit.js";

/** Differing keys that a message names. */
const KEYS_SHOWN = 5;

/** @type {import("../parts/form.js").Field} */
const REGION = { name: "region", label: "Name of this region", optional: true, mono: true, placeholder: "eu-west" };

/** @param {string} text */
const paragraph = (text) => () => h("p", null, text);

/**
 * Follows an operation whose result is a text.
 * @param {string} title
 * @param {Promise<Api.JobStatus>} begun
 */
const follow = (title, begun) => runJob(title, begun, String);

/** @param {Api.GlobalInvite} invite */
const showToken = ({ token, warnings }) =>
  openDialog("Token for another region", () => [
    ...(warnings ?? []).map((text) => note("look", h("p", null, text))),
    note("look", h("p", null, "The token opens all shared data. Keep it like a password.")),
    h("p", null, "In the other region, open Regions of an instance and choose Join."),
    h("p", { class: "region-token" }, copyable(token, "the token")),
  ]);

/** @param {Api.GlobalStatus} global */
export const invite = ({ name }) => void act(async () => showToken(await regions.token(name)));

/** @param {string} instance */
export const create = (instance) =>
  ask(`Make ${instance} global`, {
    fields: [
      { name: "name", label: "Name of the global instance", initial: instance, mono: true },
      REGION,
      {
        name: "keys",
        label: "Shared keys",
        type: "lines",
        optional: true,
        mono: true,
        hint: "One pattern on each line, such as cart:*. Empty: all keys.",
      },
    ],
    about: paragraph("The instance goes on serving, and becomes the first region."),
    below: (values) =>
      part(Preview, {
        of: JSON.stringify(creation(instance, values)),
        load: () => regions.create({ ...creation(instance, values), dry_run: true }),
        show: (/** @type {Api.GlobalInvite} */ invite) => warnings(invite.warnings),
      }),
    submit: "Make it global",
    run: async (values) => showToken(await regions.create(creation(instance, values))),
  });

/**
 * @param {string} instance
 * @param {Record<string, unknown>} values
 * @returns {Api.CreateGlobal}
 */
function creation(instance, { name, region, keys }) {
  const patterns = String(keys)
    .split("\n")
    .map((line) => line.trim())
    .filter(Boolean);
  return { name: String(name), instance, region: String(region) || null, keys: patterns };
}

/** @param {string} instance */
export const join = (instance) =>
  ask(`Let ${instance} join a global instance`, {
    fields: [
      { name: "token", label: "Token", type: "lines", mono: true },
      REGION,
      { name: "read_only", label: "Read-only, for disaster recovery", type: "check" },
      { name: "replace", label: "Replace the keys that this instance has", type: "check" },
      {
        name: "share",
        label: "Share the keys of a former region, also those that were deleted since",
        type: "check",
        when: (values) => values.read_only !== true && values.replace !== true,
      },
      { name: "force", label: "Join although the data does not fit; keys may be evicted", type: "check" },
    ],
    about: paragraph(
      "Both regions go on serving. Where both have a key, the value of this instance is set aside in a file.",
    ),
    below: (values) =>
      values.token
        ? part(Preview, {
            of: JSON.stringify(joining(instance, values)),
            load: () => regions.join({ ...joining(instance, values), dry_run: true }),
            show: (/** @type {Api.JobStatus} */ { result }) =>
              warnings(result && "done" in result ? /** @type {string[]} */ (result.done) : []),
          })
        : null,
    submit: "Join",
    run: (values) => follow(`${instance} joins`, regions.join(joining(instance, values))),
  });

/**
 * @param {string} instance
 * @param {Record<string, unknown>} values
 * @returns {Api.JoinGlobal}
 */
const joining = (instance, { token, region, read_only, replace, share, force }) => ({
  token: String(token),
  instance,
  region: String(region) || null,
  force: force === true,
  old_keys: read_only === true ? null : replace === true ? "replace" : share === true ? "share" : null,
  read_only: read_only === true,
  accept_data_loss: read_only === true && replace === true,
});

/**
 * @param {Api.GlobalStatus} global
 * @param {string} region
 */
export const pause = ({ name }, region) =>
  ask(`Pause the channels to and from ${region}`, {
    fields: [],
    about: paragraph("Both regions keep their writes, and exchange them when you resume."),
    submit: "Pause",
    run: () => follow("The channels pause", regions.change(name, { region, paused: true })),
  });

/**
 * @param {Api.GlobalStatus} global
 * @param {string} region
 */
export const resume = ({ name }, region) =>
  void act(() => follow("The channels resume", regions.change(name, { region, paused: false })));

/**
 * @param {Api.GlobalStatus} global
 * @param {Api.ChannelStatus} channel from this region
 */
export const limit = ({ name }, { to, bytes_per_second }) =>
  ask(`Limit the channels to and from ${to}`, {
    fields: [
      {
        name: "limit",
        label: "Bytes per second",
        initial: format.plainBytes(bytes_per_second),
        hint: "Such as 10mb. 0: no limit.",
        check: (text) => (format.parseBytes(text) === null ? "A size, such as 10mb." : ""),
      },
    ],
    submit: "Save",
    run: ({ limit }) =>
      follow(
        "The limit changes",
        regions.change(name, { region: to, bytes_per_second: format.parseBytes(String(limit)) }),
      ),
  });

/**
 * @param {Api.GlobalStatus} global
 * @param {string} region
 */
export const removeRegion = ({ name }, region) =>
  ask(`Remove region ${region} for good`, {
    fields: [],
    about: () => note("down", h("p", null, "Its writes that have reached no other region are lost.")),
    submit: "Remove it",
    danger: true,
    confirm: region,
    run: () => follow(`Region ${region} is removed`, regions.removeRegion(name, region)),
  });

/** @param {Api.GlobalStatus} global */
export const leave = ({ name, instance }) =>
  ask(`Leave ${name}`, {
    fields: [
      {
        name: "force",
        label: "Do not wait for the other regions",
        type: "check",
        hint: "They may lack the last writes, and must remove this region themselves.",
      },
    ],
    about: paragraph(`Instance ${instance} keeps its data, and exchanges no more writes.`),
    submit: "Leave",
    danger: true,
    confirm: name,
    run: ({ force }) => follow("This region leaves", regions.leave(name, { force: force === true })),
  });

/** @param {Api.MissingWrites} missing */
function missingText({ region, is_heard, lag_ops, received_until_ms }) {
  const writes = format.plural(lag_ops, "write");
  if (is_heard) return h("p", null, `Region ${region} answers. On their way: ${writes}.`);
  const until = received_until_ms ? format.time(received_until_ms) : "it was last heard";
  return note(
    "down",
    h("p", null, `Region ${region} does not answer. Missing until it returns: ${writes}, and any after ${until}.`),
  );
}

/** @param {Api.GlobalStatus} global */
export const promote = ({ name, region }) =>
  void act(async () => {
    const { missing, demoted, warnings: consequences } = await regions.promote(name, { dry_run: true });
    ask(`Make region ${region} writable`, {
      fields: demoted
        ? [
            {
              name: "keep",
              label: `Keep ${demoted} writable too`,
              type: "check",
              hint: "Otherwise it becomes read-only.",
            },
          ]
        : [],
      about: () => [missing.map(missingText), warnings(consequences)],
      submit: "Promote",
      danger: missing.some((one) => !one.is_heard),
      run: async ({ keep }) => void (await regions.promote(name, { keep_writable: keep === true })),
    });
  });

/**
 * @param {Api.RegionComparison[]} found
 * @returns {string | [string, "look", string]}
 */
function verdict(found) {
  const differing = found.filter((one) => one.differing_keys > 0);
  const definitions = found.flatMap(({ region, differing_definitions = [] }) =>
    differing_definitions.map((name) => `${region}: ${name}`),
  );
  if (differing.length + definitions.length === 0) return "The regions are equal.";
  const lines = differing.map(({ region, differing_keys, repaired_keys, differences }) => {
    const keys = differences.slice(0, KEYS_SHOWN).map((one) => one.key);
    return `${region}: ${format.plural(differing_keys, "key")}, ${repaired_keys} repaired (${keys.join(", ")})`;
  });
  return ["The regions differ", "look", [...lines, ...definitions].join("; ")];
}

/** @param {Api.GlobalStatus} global */
export const compare = ({ name, region }) =>
  ask("Compare the regions", {
    fields: [{ name: "repair", label: `Repair with the values of ${region}`, type: "check" }],
    about: paragraph("All regions go on serving."),
    submit: "Compare",
    run: ({ repair }) => runJob("The regions are compared", regions.verify(name, { repair: repair === true }), verdict),
  });
