// A button with a picture only.
import { h } from "../core/view.js";
import { icon } from "./icon.js";

/**
 * @param {string} name
 * @param {string} label for those who do not see the picture, and when somebody points at it
 * @param {(event: Event) => void} onclick
 * @param {View.Props} [more]
 */
export function iconButton(name, label, onclick, more = {}) {
  return h(
    "button",
    { type: "button", class: "icon-button", "aria-label": label, title: label, onclick, ...more },
    icon(name),
  );
}
