// Backups of an instance: how far back it can be restored, the choice of a moment, and what is in the store.
import * as actions from "../actions/backup.js";
import * as instances from "../api/instances.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { place, setQuery } from "../core/router.js";
import { may, obstacle } from "../core/session.js";
import { h, part } from "../core/view.js";
import { badge, button, empty, facts, note, prose, section, shown, when } from "../parts/basics.js";
import { Moment } from "../parts/moment.js";
import { table } from "../parts/table.js";
import { toastError } from "../parts/toast.js";

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self, { values: { name } }) => {
  feeds.status.use(self);
  const policy = feed(self, () => instances.policy(name));
  const backups = feed(self, () => instances.backups(name), 15_000);
  const deleted = feed(self, () => instances.deleted());
  const choose = (/** @type {number} */ at) => setQuery({ at: Math.round(at / 1000) * 1000 });
  const undo = (/** @type {import("../core/events.js").State} */ state, /** @type {Api.Event} */ event) =>
    void actions.restore(name, state, `the moment before event ${event.id}`);

  return () => {
    const recovery = feeds.instance(name)?.recovery;
    const chosen = Number(place().query.get("at")) || null;
    const wasReplaced = (deleted.value ?? []).some((one) => one.name === name && one.why.includes("restore"));
    const go = () => chosen && actions.restore(name, { target: { at: chosen } }, format.time(chosen));
    const canRestore = may("operator");
    const tools = canRestore
      ? [
          wasReplaced ? button("Undo the restore…", () => actions.undo(name), { small: true, icon: "undo" }) : null,
          button(chosen ? `Restore ${format.time(chosen)}…` : "Choose a moment", go, {
            kind: "primary",
            disabled: !chosen,
          }),
        ]
      : null;
    return h(
      "div",
      { class: "page" },
      (recovery?.warnings ?? []).map((text) => note("look", prose(text))),
      section(
        "Restore to a moment",
        recovery?.from_ms
          ? part(Moment, { instance: name, recovery, at: chosen, choose, undo: canRestore ? undo : null })
          : empty(
              "There is no archive yet",
              "A few seconds after the first write each moment can be restored, if the policy has a recovery window.",
            ),
        { actions: tools, about: canRestore ? null : obstacle("operator") },
      ),
      h(
        "div",
        { class: "columns wide-first" },
        section(
          "Backups",
          shown(backups, (all) => list(name, all)),
          {
            flush: true,
            actions: canRestore
              ? button("Back up now", () => void actions.make(name).catch(toastError), { small: true })
              : null,
          },
        ),
        section("Policy", shown(policy, policyFacts), {
          actions:
            canRestore && policy.value
              ? button(
                  "Change…",
                  () => policy.value && actions.changePolicy(name, policy.value, () => void policy.now()),
                  { small: true },
                )
              : null,
        }),
      ),
    );
  };
};

/** @param {Api.BackupPolicy} policy */
const policyFacts = (policy) =>
  facts([
    ["Store", policy.store ? h("span", { class: "mono" }, policy.store) : "on the hosts themselves"],
    ["Schedule, UTC", policy.schedule === "off" ? "only by hand" : h("span", { class: "mono" }, policy.schedule)],
    ["Backups are kept for", format.duration(policy.keep_seconds * 1000)],
    ["Recovery window", policy.window_seconds ? format.duration(policy.window_seconds * 1000) : "none"],
    policy.space_max > 0 && ["Space", format.bytes(policy.space_max)],
  ]);

/** @param {Api.Backup} backup */
function stateOf(backup) {
  if (!backup.is_complete) return badge("look", "incomplete");
  const { check } = backup;
  if (!check) return badge("idle", "not tested yet");
  const words = /** @type {const} */ ({
    verified: ["well", "verified"],
    read: ["idle", "read"],
    damaged: ["down", "damaged"],
  });
  const [state, text] = words[check.outcome];
  return h("span", { title: check.why ?? "Restored, and equal to the data of that moment" }, badge(state, text));
}

/**
 * They are counted when the backup is restored for a test.
 * @param {Api.Backup} one
 */
const keysOf = (one) => (one.check?.outcome === "verified" ? format.short(one.keys) : "–");

/**
 * @param {string} name
 * @param {Api.Backup[]} backups
 */
function list(name, backups) {
  /** @type {import("../parts/table.js").Column<Api.Backup>[]} */
  const columns = [
    { title: "Backup", name: true, by: (one) => one.id, show: (one) => h("span", { class: "mono" }, one.id) },
    { title: "Made", by: (one) => one.at_ms, show: (one) => when(one.at_ms) },
    { title: "Test", show: stateOf },
    { title: "Size", number: true, by: (one) => one.bytes, show: (one) => format.bytes(one.bytes) },
    { title: "Keys", number: true, by: (one) => one.keys, show: keysOf },
  ];
  if (may("operator")) {
    const buttons = (/** @type {Api.Backup} */ one) => [
      button("Restore…", () => actions.restore(name, { target: { backup: one.id } }, one.id), {
        small: true,
        kind: "quiet",
        disabled: one.check?.outcome === "damaged",
      }),
      button("Test", () => void actions.test(one.id).catch(toastError), { small: true, kind: "quiet" }),
      button("Delete…", () => actions.remove(one.id), { small: true, kind: "quiet" }),
    ];
    columns.push({ title: "", class: "buttons", show: buttons });
  }
  return table({
    label: "Backups",
    rows: backups,
    columns,
    key: (one) => one.id,
    empty: "There are none yet: the first one is made at the next time of the schedule.",
  });
}
