// The dialogs that begin, finish and take back an upgrade, and that set the maintenance window.
import * as upgrade from "../api/upgrade.js";
import * as format from "../core/format.js";
import { h } from "../core/view.js";
import { note } from "../parts/basics.js";
import { ask } from "../parts/form.js";

/** @param {string} text */
const checkDuration = (text) => (format.parseDuration(text) === null ? "Write a duration such as 2h or 1d." : "");
/** @param {string | boolean} text */
const seconds = (text) => Math.round((format.parseDuration(String(text)) ?? 0) / 1000);

/**
 * @param {Api.Program} program
 * @param {() => void} changed
 */
export const begin = ({ sha256, version }, changed) =>
  ask(`Upgrade to ${version}`, {
    about: () =>
      h(
        "p",
        null,
        "The processes restart one at a time, and each master first hands over to a replica. If a step fails, the upgrade goes back.",
      ),
    fields: [
      {
        name: "trial",
        label: "Length of the trial",
        initial: "1d",
        check: checkDuration,
        hint: "You can go back during this time. New features stay off until it ends.",
      },
      { name: "force", type: "check", label: "Accept outages of instances that have no replica to spare" },
    ],
    submit: "Begin the upgrade",
    run: async ({ trial, force }) => {
      await upgrade.begin({ sha256, finish_after_seconds: seconds(trial), force: force === true });
      changed();
    },
  });

/** @param {() => void} changed */
export const finish = (changed) =>
  ask("Finish the upgrade", {
    about: () =>
      note(
        "look",
        "The new features are switched on, and the previous program is removed. After that you can go back only by hand.",
      ),
    fields: [],
    submit: "Finish",
    run: async () => {
      await upgrade.finish();
      changed();
      return "The upgrade is finished.";
    },
  });

/** @param {() => void} changed */
export const back = (changed) =>
  ask("Go back to the previous program", {
    about: () =>
      h(
        "p",
        null,
        "The processes restart one at a time. If you have installed the new package, install the previous package again.",
      ),
    fields: [],
    submit: "Go back",
    danger: true,
    run: async () => {
      await upgrade.back();
      changed();
    },
  });

/**
 * @param {Api.UpgradeStatus["window"]} present
 * @param {() => void} changed
 */
export const setWindow = (present, changed) =>
  ask("Maintenance window", {
    fields: [
      {
        name: "schedule",
        label: "Opens",
        initial: present?.schedule ?? "0 3 * * sun",
        mono: true,
        hint: "Five fields as in crontab, in UTC.",
      },
      {
        name: "length",
        label: "Length",
        initial: present ? format.plainDuration(present.seconds * 1000) : "2h",
        check: checkDuration,
      },
    ],
    submit: "Save",
    run: async ({ schedule, length }) => {
      await upgrade.setWindow({ schedule: String(schedule), seconds: seconds(length) });
      changed();
    },
  });
