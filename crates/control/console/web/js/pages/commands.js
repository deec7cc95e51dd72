// A command line: with completion, help for the command that one types, and a history. What a role may not do is refused.
import * as data from "../api/data.js";
import { explain } from "../core/api.js";
import { commandOf } from "../core/command-line.js";
import { feed } from "../core/live.js";
import { h } from "../core/view.js";
import { Terminal } from "../parts/terminal.js";

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self, { values: { name } }) => {
  const terminal = new Terminal(name, self.refresh);
  const commands = feed(self, () => data.commands(name));
  /** @type {HTMLElement | null} */
  let log = null;
  let shown = 0;
  self.drawn(() => {
    if (shown !== terminal.newest) log?.scrollTo(0, log.scrollHeight);
    shown = terminal.newest;
  });
  return () => {
    terminal.commands = commands.value ?? [];
    return h(
      "div",
      { class: "page" },
      h(
        "section",
        { class: "panel terminal", "aria-label": "Command line" },
        h(
          "ul",
          {
            class: "log",
            tabindex: 0,
            "aria-label": "Replies",
            "aria-live": "polite",
            ref: (/** @type {HTMLElement} */ element) => (log = element),
          },
          terminal.entries.length === 0 ? h("li", { class: "muted", key: "hint" }, HINT) : null,
          terminal.entries.map(entry),
        ),
        h("div", { class: "help", role: "status" }, help(terminal, commands.error)),
        input(terminal),
      ),
    );
  };
};

const HINT = "Type a command, such as GET key. Arrow up brings former ones back, Tab completes a name.";

/**
 * @param {Terminal} terminal
 * @param {unknown} error
 */
function help(terminal, error) {
  const command = commandOf(terminal.commands, terminal.line);
  if (command) return [h("code", null, `${command.name} ${command.arguments}`), ` ${command.summary}`];
  return error ? explain(error).message : "Help for a command is shown here while you type.";
}

/** @param {Terminal} terminal */
function input(terminal) {
  const found = terminal.completions();
  const { chosen, db, instance } = terminal;
  const option = (/** @type {Api.CommandHelp} */ command, /** @type {number} */ at) =>
    h(
      "li",
      {
        key: command.name,
        id: `completion-${at}`,
        role: "option",
        "aria-selected": String(at === chosen),
        onclick: () => terminal.complete(command),
      },
      h("span", { class: "mono" }, command.name),
      h("span", null, command.summary),
    );
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    terminal.enter();
  };
  const list = { class: "completions", id: "completions", role: "listbox", "aria-label": "Commands" };
  return h(
    "form",
    { onsubmit },
    found.length > 0 ? h("ul", list, found.map(option)) : null,
    h("span", { class: "muted mono", "aria-hidden": "true" }, db === 0 ? `${instance}>` : `${instance}[${db}]>`),
    h("input", {
      type: "text",
      role: "combobox",
      "aria-label": "Command",
      "aria-expanded": String(found.length > 0),
      "aria-controls": found.length > 0 ? "completions" : null,
      "aria-activedescendant": chosen >= 0 ? `completion-${chosen}` : null,
      autocomplete: "off",
      autocapitalize: "none",
      spellcheck: "false",
      value: terminal.line,
      oninput: (/** @type {any} */ event) => terminal.type(event.target.value),
      onkeydown: (/** @type {KeyboardEvent} */ event) => terminal.press(event),
      ref: (/** @type {HTMLInputElement} */ element) => queueMicrotask(() => element.focus({ preventScroll: true })),
    }),
  );
}

/** @param {import("../parts/terminal.js").Entry} one */
const entry = (one) =>
  h(
    "li",
    { key: one.id },
    h("p", { class: "said" }, "> ", one.line),
    h("p", { class: ["reply", one.isError && "error"] }, one.reply),
    one.about ? h("p", { class: "took" }, one.about) : null,
  );
