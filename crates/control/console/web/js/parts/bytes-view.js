// A value as text, as JSON, or byte by byte; and a window to change it in the same ways.
import { editable, fromArray, fromText, hexLines, prettyJson, toArray } from "../core/bytes.js";
import * as format from "../core/format.js";
import { h, part } from "../core/view.js";
import { button, copy } from "./basics.js";
import { openDialog } from "./dialog.js";
import { Form } from "./form.js";

/** Longer values are cut in the page; the whole one can be copied. */
const SHOWN_BYTES = 100_000;
const GZIP = [0x1f, 0x8b];

/** @typedef {"text" | "json" | "hex" | "unpacked"} Mode */

/**
 * The ways that make sense, the best first.
 * @param {Api.Bytes} bytes
 * @returns {Mode[]}
 */
function modesOf(bytes) {
  if ("text" in bytes) return prettyJson(bytes.text) === null ? ["text", "hex"] : ["json", "text", "hex"];
  const [first, second] = toArray(bytes);
  return first === GZIP[0] && second === GZIP[1] ? ["hex", "unpacked"] : ["hex"];
}

/** @param {Api.Bytes} bytes */
async function unpack(bytes) {
  const stream = new Blob([toArray(bytes)]).stream().pipeThrough(new DecompressionStream("gzip"));
  return fromArray(new Uint8Array(await new Response(stream).arrayBuffer()));
}

/** @type {Record<Mode, string>} */
const LABELS = { text: "Text", json: "JSON", hex: "Bytes", unpacked: "Unpacked (gzip)" };

/**
 * @param {Api.Bytes} bytes
 * @param {Mode} mode
 */
function textOf(bytes, mode) {
  if (mode === "hex") return hexLines(toArray(bytes).subarray(0, SHOWN_BYTES / 4)).join("\n");
  const text = "text" in bytes ? bytes.text : hexLines(toArray(bytes)).join("\n");
  const shown = mode === "json" ? (prettyJson(text) ?? text) : text;
  return shown.length > SHOWN_BYTES ? `${shown.slice(0, SHOWN_BYTES)}…` : shown;
}

/** @type {View.Make<{ bytes: Api.Bytes, tools?: View.Child }>} */
export const BytesView = (self) => {
  /** @type {Mode | null} */
  let chosen = null;
  /** @type {Api.Bytes | null} */
  let unpacked = null;
  const choose = async (/** @type {Mode} */ mode, /** @type {Api.Bytes} */ bytes) => {
    chosen = mode;
    unpacked = mode === "unpacked" ? await unpack(bytes).catch(() => fromText("It cannot be unpacked.")) : null;
    self.refresh();
  };
  return ({ bytes, tools }) => {
    const modes = modesOf(bytes);
    const mode = chosen && modes.includes(chosen) ? chosen : modes[0];
    const shown = unpacked ?? bytes;
    const buttons = modes.map((one) =>
      h(
        "button",
        {
          type: "button",
          key: one,
          "aria-pressed": String(one === mode),
          onclick: () => void choose(one, bytes),
        },
        LABELS[one],
      ),
    );
    const size = "text" in bytes ? bytes.text.length : toArray(bytes).length;
    return h(
      "div",
      { class: "bytes" },
      h(
        "div",
        { class: "bytes-tools" },
        modes.length > 1 ? h("div", { class: "segments", role: "group", "aria-label": "Show as" }, buttons) : null,
        size > SHOWN_BYTES ? h("span", { class: "muted" }, `The first ${format.bytes(SHOWN_BYTES)} are shown`) : null,
        h(
          "div",
          { class: "actions" },
          "text" in bytes ? button("Copy", () => void copy(bytes.text), { small: true, kind: "quiet" }) : null,
          tools ?? null,
        ),
      ),
      h(
        "pre",
        { class: ["value", mode], tabindex: 0, "aria-label": "Value" },
        textOf(shown, mode === "unpacked" ? modesOf(shown)[0] : mode),
      ),
    );
  };
};

/**
 * Shows all of a value.
 * @param {string} title
 * @param {Api.Bytes} bytes
 */
export const showBytes = (title, bytes) => openDialog(title, () => part(BytesView, { bytes }), { wide: true });

/**
 * Asks for another value. Bytes that are no text are written as pairs of digits.
 * @param {string} title
 * @param {Api.Bytes} bytes
 * @param {(bytes: Api.Bytes) => Promise<void>} save
 */
export function editBytes(title, bytes, save) {
  const { isHex, text: first, read } = editable(bytes);
  const isJson = !isHex && prettyJson(first) !== null;
  openDialog(
    title,
    (close) =>
      part(Form, {
        fields: [
          {
            name: "value",
            label: isHex ? "Bytes, in hexadecimal" : "Value",
            type: "lines",
            initial: first,
            mono: true,
            optional: true,
            check: (text) => (read(text) === null ? "Pairs of the digits 0 to 9 and a to f." : ""),
          },
        ],
        below: ({ value }) =>
          isJson && prettyJson(String(value)) === null
            ? h("p", { class: "problem" }, "This is no JSON any more. It can be saved nevertheless.")
            : null,
        submit: "Save",
        cancel: close,
        run: async ({ value }) => {
          await save(read(String(value)) ?? bytes);
          close();
        },
      }),
    { wide: true },
  );
}
