// Changes of keys and values. Each is a command, so that the rights of people and the audit log hold for it.
import * as data from "../api/data.js";
import * as clock from "../core/clock.js";
import { fromQuoted, fromText, id, label, spelled } from "../core/bytes.js";
import * as format from "../core/format.js";
import { h, part } from "../core/view.js";
import { note } from "../parts/basics.js";
import { ask } from "../parts/form.js";
import { Preview } from "../parts/preview.js";
import { follow, runJob } from "../parts/toast.js";

/**
 * @typedef {object} Spot where a key is
 * @property {string} instance
 * @property {number} db
 * @property {Api.Bytes} key
 */

/** @param {Api.Reply} reply */
const errorOf = (reply) => (typeof reply === "object" && "error" in reply ? reply.error : "");

/**
 * Runs a command; an error of the server is one here, too.
 * @param {{ instance: string, db: number }} where
 * @param {(string | Api.Bytes)[]} words
 */
export async function run({ instance, db }, ...words) {
  const { reply } = await data.command(instance, {
    db,
    words: words.map((word) => (typeof word === "string" ? fromText(word) : word)),
  });
  const error = errorOf(reply);
  if (error) throw new Error(error);
  return reply;
}

/** @param {Api.Reply} reply */
export const isZero = (reply) => typeof reply === "object" && "integer" in reply && reply.integer === 0;

/**
 * Runs a command that replies 0 if it does not find what the page shows.
 * @param {Spot} spot
 * @param {(string | Api.Bytes)[]} words
 */
export async function change(spot, words) {
  if (isZero(await run(spot, ...words))) {
    throw new Error("Nothing was changed: the value is no longer what this page shows. Read it again.");
  }
}

/** @param {string} text */
function checkTime(text) {
  const at = format.parseTime(text);
  if (!at) return "Such as 2026-12-31 23:59:00.";
  return at > clock.now() ? "" : "That time has passed: the key would go at once.";
}

/**
 * @param {Spot} spot
 * @param {number | null | undefined} ttl
 * @param {() => void} done
 */
export function expiry(spot, ttl, done) {
  const begin = ttl ? "later" : "never";
  return ask(`Expiry of ${label(spot.key)}`, {
    fields: [
      {
        name: "when",
        label: "The key goes",
        type: "choice",
        initial: begin,
        options: [
          ["never", "Never"],
          ["later", "After a while"],
          ["at", "At a time"],
        ],
      },
      {
        name: "after",
        label: "After",
        initial: ttl ? format.plainDuration(ttl) : "1h",
        hint: "Such as 90s, 15m, 12h or 7d.",
        when: (values) => values.when === "later",
        check: (value) => (format.parseDuration(value) ? "" : "Such as 90s, 1h30m or 7 days."),
      },
      {
        name: "at",
        label: "Time",
        initial: `${format.date(clock.now() + format.DAY)} 00:00:00`,
        mono: true,
        when: (values) => values.when === "at",
        check: checkTime,
      },
    ],
    submit: "Save",
    run: async (values) => {
      if (values.when === "never") await run(spot, "PERSIST", spot.key);
      else if (values.when === "later")
        await run(spot, "PEXPIRE", spot.key, String(format.parseDuration(String(values.after))));
      else await run(spot, "PEXPIREAT", spot.key, String(format.parseTime(String(values.at))));
      done();
    },
  });
}

/**
 * @param {Spot} spot
 * @param {(key: Api.Bytes) => void} done
 */
export function rename(spot, done) {
  return ask(`Rename ${label(spot.key)}`, {
    fields: [
      {
        name: "key",
        label: "New name",
        initial: spelled(spot.key),
        mono: true,
        hint: "Any bytes: \\x00 stands for the byte 0.",
      },
    ],
    submit: "Rename",
    run: async ({ key }) => {
      const next = fromQuoted(String(key));
      const reply = await run(spot, "RENAMENX", spot.key, next).catch((error) => {
        if (!String(error).includes("CROSSSLOT")) throw error;
        // The console speaks to nodes, and only a proxy can move a key to another slot atomically.
        throw new Error(
          "The console renames a key only within its slot. Keep the {tag} of the name, or send RENAME to the " +
            "endpoint, which takes any name if cross-slot-transactions is atomic.",
        );
      });
      if (isZero(reply)) throw new Error("There is a key with this name already.");
      done(next);
    },
  });
}

/**
 * @param {Spot} spot
 * @param {() => void} done
 */
export function removeKey(spot, done) {
  return ask("Delete a key", {
    fields: [],
    about: () => h("p", { class: "lead" }, "Delete ", h("code", null, label(spot.key)), "?"),
    submit: "Delete",
    danger: true,
    run: async () => {
      await run(spot, "UNLINK", spot.key);
      done();
      return "The key is deleted.";
    },
  });
}

/**
 * All keys of a pattern: first how many they are, with some names.
 * @param {string} instance
 * @param {number} db
 * @param {string} pattern
 * @param {() => void} done
 */
export function removeKeys(instance, db, pattern, done) {
  const count = async () => {
    const job = await data.deleteKeys(instance, { db, match: pattern, dry_run: true });
    return /** @type {Promise<Api.KeysDeleted>} */ (follow(job));
  };
  const show = (/** @type {Api.KeysDeleted} */ found) =>
    found.keys === 0
      ? note("info", "No key fits the pattern.")
      : note(
          "down",
          h("p", null, h("strong", null, format.plural(found.keys, "key")), " will go, among them:"),
          h(
            "ul",
            null,
            found.examples.slice(0, 10).map((key) => h("li", { key: id(key) }, h("code", null, label(key)))),
          ),
        );
  return ask(`Delete keys of ${instance}`, {
    fields: [],
    about: () => [
      h("p", null, "All keys that fit ", h("code", null, pattern), ` in database ${db}.`),
      part(Preview, { of: pattern, load: count, show }),
    ],
    submit: "Delete them",
    danger: true,
    confirm: instance,
    run: () =>
      runJob(
        `Delete keys of ${instance}`,
        data.deleteKeys(instance, { db, match: pattern, confirm: instance }),
        (/** @type {Api.KeysDeleted} */ { keys, undo }) =>
          `${format.plural(keys, "key")} deleted.${undo ? ` To undo it: ${undo}` : ""}`,
        { stop: () => data.stopDeleting(instance), ended: done },
      ),
  });
}

/** What a new key begins with, by type. @type {[type: string, label: string, words: (key: Api.Bytes, first: Api.Bytes, second: Api.Bytes) => (string | Api.Bytes)[]][]} */
const KINDS = [
  ["string", "String", (key, value) => ["SET", key, value, "NX"]],
  ["hash", "Hash", (key, value, field) => ["HSET", key, field, value]],
  ["list", "List", (key, value) => ["RPUSH", key, value]],
  ["set", "Set", (key, value) => ["SADD", key, value]],
  ["zset", "Sorted set", (key, value, score) => ["ZADD", key, score, value]],
  ["stream", "Stream", (key, value, field) => ["XADD", key, "*", field, value]],
  ["ReJSON-RL", "JSON document", (key, value) => ["JSON.SET", key, "$", value, "NX"]],
];

/**
 * @param {string} instance
 * @param {number} db
 * @param {(key: Api.Bytes) => void} done
 */
export function addKey(instance, db, done) {
  return ask("New key", {
    fields: [
      { name: "key", label: "Name", mono: true },
      { name: "type", label: "Type", type: "select", options: KINDS.map(([type, label]) => [type, label]) },
      { name: "field", label: "Field", mono: true, when: ({ type }) => type === "hash" || type === "stream" },
      { name: "score", label: "Score", initial: "0", mono: true, when: ({ type }) => type === "zset" },
      { name: "value", label: "Value", type: "lines", mono: true, optional: true },
    ],
    submit: "Create",
    run: async (values) => {
      const key = fromQuoted(String(values.key));
      const exists = await run({ instance, db }, "EXISTS", key);
      if (typeof exists === "object" && "integer" in exists && Number(exists.integer) > 0)
        throw new Error("There is a key with this name already.");
      const [, , words] = KINDS.find(([type]) => type === values.type) ?? KINDS[0];
      const second = String(values.type === "zset" ? values.score : values.field);
      await run({ instance, db }, ...words(key, fromText(String(values.value)), fromText(second)));
      done(key);
    },
  });
}
