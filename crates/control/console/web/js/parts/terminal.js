// What a command line remembers: replies, what was typed, completions.
import * as data from "../api/data.js";
import { explain } from "../core/api.js";
import { commandOf, isSecret, replyText, wordsOf } from "../core/command-line.js";
import * as format from "../core/format.js";
import { h } from "../core/view.js";
import { ask } from "./form.js";

const COMPLETIONS = 8;
const ENTRIES_MAX = 200;

/** @typedef {{ id: number, line: string, reply: string, isError: boolean, about: string }} Entry */

/** What was typed, until the page is closed: by instance. @type {Map<string, string[]>} */
const histories = new Map();

export class Terminal {
  /**
   * @param {string} instance
   * @param {() => void} refresh
   */
  constructor(instance, refresh) {
    this.instance = instance;
    this.refresh = refresh;
    /** @type {Api.CommandHelp[]} */
    this.commands = [];
    /** @type {Entry[]} */
    this.entries = [];
    this.line = "";
    this.db = 0;
    /** The completion that Enter would take; -1: none. */
    this.chosen = -1;
    this.isHidden = false;
    this.isBusy = false;
    this.newest = 0;
    /** How far back in the history one is. */
    this.back = 0;
    this.history = histories.get(instance) ?? [];
    histories.set(instance, this.history);
  }

  /** @param {string} line */
  type(line) {
    this.line = line;
    this.isHidden = false;
    this.chosen = -1;
    this.refresh();
  }

  /** @returns {Api.CommandHelp[]} */
  completions() {
    const text = this.line.trimStart().toLowerCase();
    if (this.isHidden || text === "") return [];
    const fits = (/** @type {Api.CommandHelp} */ { name }) =>
      name.toLowerCase().startsWith(text) && name.toLowerCase() !== text.trim();
    return this.commands.filter(fits).slice(0, COMPLETIONS);
  }

  /** @param {Api.CommandHelp | undefined} command */
  complete(command) {
    if (command) this.type(`${command.name} `);
  }

  /** @param {number} way */
  recall(way) {
    this.back = Math.min(this.history.length, Math.max(0, this.back + way));
    this.line = this.back === 0 ? "" : this.history[this.history.length - this.back];
    this.isHidden = true;
    this.refresh();
  }

  /** @param {KeyboardEvent} event */
  press(event) {
    const found = this.completions();
    const move = (/** @type {number} */ way) => {
      // One more place than there are completions: none of them.
      this.chosen = ((this.chosen + 1 + way + found.length + 1) % (found.length + 1)) - 1;
      this.refresh();
    };
    const isList = found.length > 0 && (this.chosen >= 0 || event.key === "ArrowDown");
    const hide = () => {
      this.isHidden = true;
      this.refresh();
    };
    /** @type {Record<string, (() => void) | undefined>} */
    const keys = {
      Tab: found.length > 0 ? () => this.complete(found[Math.max(0, this.chosen)]) : undefined,
      ArrowUp: isList ? () => move(-1) : () => this.recall(1),
      ArrowDown: isList ? () => move(1) : () => this.recall(-1),
      Escape: found.length > 0 ? hide : undefined,
    };
    const act = keys[event.key];
    if (!act) return;
    event.preventDefault();
    act();
  }

  enter() {
    const found = this.completions()[this.chosen];
    if (found) return this.complete(found);
    const typed = this.line.trim();
    if (typed === "" || this.isBusy) return;
    if (!isSecret(typed) && this.history.at(-1) !== typed) this.history.push(typed);
    this.back = 0;
    this.type("");
    void this.run(typed);
  }

  /**
   * @param {string} line
   * @param {string} [confirm]
   * @returns {Promise<void>}
   */
  async run(line, confirm = "") {
    const words = wordsOf(line);
    if (!words) return this.say(line, "A quote does not end, or is followed by letters.", true);
    if (this.runHere(line, words)) return;
    if (commandOf(this.commands, line)?.dangerous && !confirm) return this.confirm(line);
    this.isBusy = true;
    this.refresh();
    try {
      const { reply, node, took_us } = await data.command(this.instance, { db: this.db, words, confirm });
      const isError = typeof reply === "object" && "error" in reply;
      this.say(line, replyText(reply), isError, `${node}, ${format.micros(took_us)}`);
    } catch (error) {
      const { message, hint } = explain(error);
      this.say(line, hint ? `${message}\n${hint}` : message, true);
    }
    this.isBusy = false;
    this.refresh();
  }

  /**
   * What concerns this page alone: `clear`, and the number of the database.
   * @param {string} line
   * @param {Api.Bytes[]} words
   */
  runHere(line, words) {
    const [first, second] = words.map((word) => ("text" in word ? word.text.toLowerCase() : ""));
    if (first === "clear" && words.length === 1) {
      this.entries = [];
      this.refresh();
      return true;
    }
    if (first !== "select" || words.length !== 2) return false;
    this.db = Number(second) || 0;
    this.say(line, `Commands go to database ${this.db} from now on.`, false);
    return true;
  }

  /** @param {string} line */
  confirm(line) {
    ask("This command changes much at once", {
      fields: [],
      about: () => h("pre", null, line),
      submit: "Run it",
      danger: true,
      confirm: this.instance,
      run: () => this.run(line, this.instance),
    });
  }

  /**
   * @param {string} line
   * @param {string} reply
   * @param {boolean} isError
   * @param {string} [about]
   */
  say(line, reply, isError, about = "") {
    this.newest += 1;
    this.entries = [...this.entries, { id: this.newest, line, reply, isError, about }].slice(-ENTRIES_MAX);
    this.refresh();
  }
}
