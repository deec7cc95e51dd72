// What a change does to the data of an instance, shown before it is made.
import * as instances from "../api/instances.js";
import { h, part } from "../core/view.js";
import { note, prose } from "../parts/basics.js";
import { Preview } from "../parts/preview.js";

/** @type {import("../parts/form.js").Field} */
export const FORCE = {
  name: "force",
  label: "Go on even if the data does not fit",
  type: "check",
  hint: "Keys may be evicted.",
};

/** @param {string[] | undefined} texts */
export const warnings = (texts) =>
  texts?.length
    ? note(
        "look",
        texts.map((text) => h("p", { key: text }, prose(text))),
      )
    : null;

/**
 * Shows the refusal or the effects that a change would have.
 * @param {string} name
 * @param {Api.ChangeInstance} change
 */
export const effectsOf = (name, change) =>
  part(Preview, {
    of: JSON.stringify(change),
    load: () => instances.change(name, { ...change, dry_run: true }),
    show: (/** @type {Api.InstanceStatus} */ instance) => warnings(instance.effects),
  });
