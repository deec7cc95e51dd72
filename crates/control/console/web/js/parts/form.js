// Forms from a list of their fields. What is wrong is said beside the field, and what the config server says below all of them.
import { explain } from "../core/api.js";
import { refreshAll } from "../core/feeds.js";
import * as format from "../core/format.js";
import { h, part } from "../core/view.js";
import { fault } from "./basics.js";
import { openDialog } from "./dialog.js";
import { toast } from "./toast.js";

/**
 * @typedef {Record<string, string | boolean>} Values
 *
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {"text" | "password" | "number" | "select" | "check" | "lines" | "choice" | "url" | "email" | "file"} [type]
 * @property {string | boolean} [initial]
 * @property {View.Child} [hint]
 * @property {string} [placeholder]
 * @property {boolean} [optional]
 * @property {[value: string, label: string, about?: string][]} [options] of `select` and `choice`
 * @property {string[]} [suggestions]
 * @property {number} [min]
 * @property {number} [max]
 * @property {string} [autocomplete]
 * @property {boolean} [mono]
 * @property {(value: string, values: Values) => string} [check] what is wrong; empty: nothing
 * @property {(values: Values) => boolean} [when] shown only then
 *
 * @typedef {object} FormProps
 * @property {Field[]} fields
 * @property {string} submit what the button says
 * @property {(values: Values) => Promise<unknown>} run
 * @property {() => void} [done]
 * @property {() => void} [cancel]
 * @property {string} [cancelLabel] for forms in which "Cancel" could be taken for the action itself
 * @property {boolean} [danger]
 * @property {string} [confirm] must be typed again before anything happens
 * @property {(values: Values) => View.Child} [about] above the fields: what will happen
 * @property {(values: Values) => View.Child} [below] below the fields
 */

/** The value of a file field is the text of the file, up to this size. */
const FILE_BYTES_MAX = 64 << 10;

let forms = 0;

/** What somebody has filled in so far, and what is wrong with it. */
class Entries {
  constructor() {
    forms += 1;
    this.id = `form-${forms}`;
    /** @type {Values} */
    this.values = {};
    /** @type {Record<string, string>} */
    this.wrong = {};
  }

  /** @param {Field} field */
  valueOf(field) {
    const first = field.type === "check" ? false : (field.options?.[0]?.[0] ?? "");
    return this.values[field.name] ?? field.initial ?? first;
  }

  /**
   * @param {FormProps} props
   * @returns {Values}
   */
  all({ fields }) {
    const all = fields.map((field) => [field.name, this.valueOf(field)]);
    return { ...Object.fromEntries(all), again: this.values.again ?? "" };
  }

  /** @param {FormProps} props */
  shown(props) {
    return props.fields.filter((field) => !field.when || field.when(this.all(props)));
  }

  /**
   * The name of the first field that is wrong.
   * @param {FormProps} props
   */
  check(props) {
    const given = this.all(props);
    this.wrong = {};
    for (const field of this.shown(props)) {
      const value = given[field.name];
      if (typeof value !== "string") continue;
      const isMissing = !field.optional && value.trim() === "";
      const problem = isMissing ? "This is needed." : (field.check?.(value, given) ?? "");
      if (problem) this.wrong[field.name] = problem;
    }
    if (props.confirm && given.again !== props.confirm) this.wrong.again = `Type ${props.confirm} to go on.`;
    return Object.keys(this.wrong)[0];
  }
}

/** @type {View.Make<FormProps>} */
export const Form = (self) => {
  const entries = new Entries();
  /** @type {unknown} */
  let error = null;
  let isBusy = false;
  let isOver = false;
  self.end(() => (isOver = true));

  const submit = async (/** @type {FormProps} */ props) => {
    if (isBusy) return;
    const wrong = entries.check(props);
    if (wrong) document.getElementById(`${entries.id}-${wrong}`)?.focus();
    isBusy = !wrong;
    error = null;
    self.refresh();
    if (wrong) return;
    try {
      await props.run(entries.all(props));
      if (!isOver) props.done?.();
    } catch (problem) {
      error = problem;
    }
    isBusy = false;
    self.refresh();
  };
  const change = (/** @type {string} */ name, /** @type {string | boolean} */ value) => {
    entries.values[name] = value;
    delete entries.wrong[name];
    self.refresh();
  };
  const show = (/** @type {Field} */ one) =>
    field(entries.id, one, entries.valueOf(one), entries.wrong[one.name], change);

  return (props) => {
    const given = entries.all(props);
    const onsubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      void submit(props);
    };
    return h(
      "form",
      { class: "form", novalidate: true, onsubmit },
      props.about?.(given),
      entries.shown(props).map(show),
      props.below?.(given),
      props.confirm ? show(again(props.confirm)) : null,
      error ? fault(error) : null,
      buttons(props, isBusy),
    );
  };
};

/**
 * @param {string} name
 * @returns {Field}
 */
const again = (name) => ({
  name: "again",
  label: "Type the name to go on",
  hint: ["It is ", h("strong", null, name)],
  mono: true,
});

/**
 * @param {FormProps} props
 * @param {boolean} isBusy
 */
const buttons = ({ cancel, cancelLabel = "Cancel", danger, submit }, isBusy) =>
  h(
    "footer",
    null,
    cancel ? h("button", { type: "button", class: "button", onclick: cancel }, cancelLabel) : null,
    h(
      "button",
      { class: ["button", danger ? "danger" : "primary"], disabled: isBusy, "aria-busy": isBusy ? "true" : null },
      isBusy ? "One moment…" : submit,
    ),
  );

/**
 * @param {string} form
 * @param {Field} one
 * @param {string | boolean} value
 * @param {string | undefined} problem
 * @param {(name: string, value: string | boolean) => void} change
 */
function field(form, one, value, problem, change) {
  const id = `${form}-${one.name}`;
  const hints = [one.hint && `${id}-hint`, problem && `${id}-problem`].filter(Boolean).join(" ");
  const common = {
    id,
    name: one.name,
    "aria-describedby": hints || null,
    "aria-invalid": problem ? "true" : null,
  };
  const notes = [
    one.hint ? h("p", { class: "hint", id: `${id}-hint` }, one.hint) : null,
    problem ? h("p", { class: "problem", id: `${id}-problem` }, problem) : null,
  ];
  if (one.type === "choice") return choice(one, id, value, notes, change);
  if (one.type === "check") {
    const input = {
      ...common,
      type: "checkbox",
      checked: value === true,
      onchange: (/** @type {any} */ event) => change(one.name, event.target.checked),
    };
    return h(
      "div",
      { class: "field check", key: one.name },
      h("input", input),
      h("label", { for: id }, one.label),
      notes,
    );
  }
  const label = h("label", { for: id }, one.label, one.optional ? h("span", { class: "muted" }, " optional") : null);
  return h("div", { class: "field", key: one.name }, label, control(one, common, value, change), notes);
}

/**
 * @param {Field} one
 * @param {View.Props} common
 * @param {string | boolean} value
 * @param {(name: string, value: string | boolean) => void} change
 */
function control(one, common, value, change) {
  const oninput = (/** @type {any} */ event) => change(one.name, event.target.value);
  const classes = [one.mono && "mono"];
  if (one.type === "select") {
    const options = (one.options ?? []).map(([key, label]) => h("option", { value: key, key }, label));
    return h("select", { ...common, value, onchange: oninput }, options);
  }
  if (one.type === "file") {
    const onchange = async (/** @type {any} */ event) =>
      change(one.name, (await event.target.files[0]?.slice(0, FILE_BYTES_MAX).text()) ?? "");
    const read = value ? h("p", { class: "hint" }, `Read ${format.bytes(String(value).length)}.`) : null;
    return [h("input", { ...common, type: "file", onchange }), read];
  }
  if (one.type === "lines") {
    return h("textarea", {
      ...common,
      class: classes,
      rows: 5,
      value,
      oninput,
      placeholder: one.placeholder,
      spellcheck: "false",
    });
  }
  const list = one.suggestions ? `${common.id}-list` : null;
  const input = h("input", {
    ...common,
    class: classes,
    type: one.type ?? "text",
    value,
    oninput,
    list,
    min: one.min,
    max: one.max,
    placeholder: one.placeholder,
    autocomplete: one.autocomplete ?? "off",
    autocapitalize: "none",
    spellcheck: "false",
  });
  return list
    ? [
        input,
        h(
          "datalist",
          { id: list },
          (one.suggestions ?? []).map((text) => h("option", { value: text, key: text })),
        ),
      ]
    : input;
}

/**
 * One of some ways, each with what it means.
 * @param {Field} one
 * @param {string} id
 * @param {string | boolean} value
 * @param {View.Child} notes
 * @param {(name: string, value: string | boolean) => void} change
 */
function choice(one, id, value, notes, change) {
  const options = (one.options ?? []).map(([key, label, about], at) => {
    const own = at === 0 ? id : `${id}-${key}`;
    const input = {
      type: "radio",
      id: own,
      name: id,
      value: key,
      checked: value === key,
      onchange: () => change(one.name, key),
    };
    return h(
      "div",
      { class: "option", key },
      h("input", input),
      h("label", { for: own }, h("strong", null, label), about ? h("span", null, about) : null),
    );
  });
  return h("fieldset", { class: "field choice", key: one.name }, h("legend", null, one.label), options, notes);
}

/**
 * Asks in a window, does it, and says that it is done.
 * @param {string} title
 * @param {Omit<FormProps, "run" | "cancel" | "done"> & { run: (values: Values) => Promise<string | void>, wide?: boolean }} form
 */
export function ask(title, form) {
  openDialog(
    title,
    (close) => {
      const run = async (/** @type {Values} */ values) => {
        const said = await form.run(values);
        refreshAll();
        close();
        if (said) toast(said);
      };
      return part(Form, { ...form, run, cancel: close });
    },
    { wide: form.wide },
  );
}

/**
 * Something without a window: errors are shown at the edge.
 * @param {() => Promise<unknown>} work
 * @param {string} [said]
 */
export async function act(work, said) {
  try {
    await work();
    if (said) toast(said);
    refreshAll();
  } catch (error) {
    const { message, hint } = explain(error);
    toast(message, "down", hint);
  }
}
