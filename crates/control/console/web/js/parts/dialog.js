// Windows above the page. The browser keeps the focus inside, closes them by Escape, and gives the focus back.
import { h, part } from "../core/view.js";
import { iconButton } from "./icon-button.js";

/**
 * @typedef {object} Open
 * @property {number} id
 * @property {string} title
 * @property {boolean} isWide
 * @property {(close: () => void) => View.Child} content
 */

/** @type {Open[]} */
let dialogs = [];
let newest = 0;
let show = () => {};

/**
 * @param {string} title
 * @param {(close: () => void) => View.Child} content
 * @param {{ wide?: boolean }} [how]
 */
export function openDialog(title, content, { wide = false } = {}) {
  const id = ++newest;
  dialogs = [...dialogs, { id, title, content, isWide: wide }];
  show();
}

/** @param {number} id */
function close(id) {
  dialogs = dialogs.filter((one) => one.id !== id);
  show();
}

/** When somebody goes to another page. */
export function closeAll() {
  if (dialogs.length === 0) return;
  dialogs = [];
  show();
}

/** @type {View.Make<{}>} */
export const Dialogs = (self) => {
  show = self.refresh;
  return () =>
    h(
      "div",
      { class: "dialogs" },
      dialogs.map((one) => part(Dialog, one, one.id)),
    );
};

/** @type {View.Make<Open>} */
const Dialog = (self) => {
  const opener = document.activeElement;
  self.end(() => {
    if (opener instanceof HTMLElement && opener.isConnected) opener.focus();
  });
  return ({ id, title, content, isWide }) => {
    const shut = () => close(id);
    const open = (/** @type {HTMLDialogElement} */ element) =>
      queueMicrotask(() => {
        if (!element.isConnected) return;
        element.showModal();
        // The first thing to fill in or to press, not the button that closes the window.
        const first = element.querySelector(".dialog-body :is(input, select, textarea, button):not(:disabled)");
        if (first instanceof HTMLElement) first.focus();
      });
    const label = `dialog-${id}`;
    return h(
      "dialog",
      { class: [isWide && "wide"], ref: open, oncancel: shut, onclose: shut, "aria-labelledby": label },
      h("header", null, h("h2", { id: label }, title), iconButton("close", "Close", shut)),
      h("div", { class: "dialog-body" }, content(shut)),
    );
  };
};
