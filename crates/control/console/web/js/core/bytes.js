// Keys and values are any bytes. The API has them as text where they are UTF-8, and in base 64 otherwise.

const strict = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const encoder = new TextEncoder();

/**
 * @param {Api.Bytes} bytes
 * @returns {Uint8Array<ArrayBuffer>}
 */
export function toArray(bytes) {
  if ("text" in bytes) return encoder.encode(bytes.text);
  const binary = atob(bytes.base64);
  return Uint8Array.from(binary, (letter) => letter.charCodeAt(0));
}

/**
 * @param {Uint8Array<ArrayBuffer>} array
 * @returns {Api.Bytes}
 */
export function fromArray(array) {
  try {
    return { text: strict.decode(array) };
  } catch {
    let binary = "";
    for (const byte of array) binary += String.fromCharCode(byte);
    return { base64: btoa(binary) };
  }
}

/**
 * @param {string} text
 * @returns {Api.Bytes}
 */
export const fromText = (text) => ({ text });

/** @param {Api.Bytes} bytes */
export const length = (bytes) => toArray(bytes).length;

/**
 * The same for the same bytes only.
 * @param {Api.Bytes} bytes
 */
export const id = (bytes) => ("text" in bytes ? `t${bytes.text}` : `b${bytes.base64}`);

/** What cannot be seen, or would change how the text around it is read. */
const HIDDEN = /[\u0000-\u001f\u007f-\u009f\u00ad\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\\]/g;
const NAMES = /** @type {Record<string, string>} */ ({ "\n": "\\n", "\r": "\\r", "\t": "\\t", "\\": "\\\\" });

/** @param {number} byte */
const hex = (byte) => byte.toString(16).padStart(2, "0");

/** @param {string} text */
const escaped = (text) => Array.from(encoder.encode(text), (byte) => `\\x${hex(byte)}`).join("");

/**
 * On one line, with what cannot be read written as in `\n` or `\x00`. `fromQuoted` takes it back.
 * @param {Api.Bytes} bytes
 */
export function quoted(bytes) {
  if ("text" in bytes) return bytes.text.replace(HIDDEN, (letter) => NAMES[letter] ?? escaped(letter));
  const letter = (/** @type {number} */ byte) => {
    const text = String.fromCharCode(byte);
    return NAMES[text] ?? (byte >= 0x20 && byte < 0x7f ? text : `\\x${hex(byte)}`);
  };
  return Array.from(toArray(bytes), letter).join("");
}

/**
 * The name of a key or field as people type it. Like `quoted`, but spaces that a page would swallow are written as `\x20`: those
 * at either end, and several in a row.
 * @param {Api.Bytes} bytes
 */
export const spelled = (bytes) =>
  quoted(bytes).replace(/\s+/g, (spaces, at, all) => {
    const isSeen = spaces === " " && at > 0 && at < all.length - 1;
    return isSeen ? spaces : escaped(spaces);
  });

/**
 * The name of a key or field as pages show it. It is never blank, so a link or heading with it can be seen and read aloud.
 * @param {Api.Bytes} bytes
 */
export const label = (bytes) => spelled(bytes) || "(empty)";

/** What a letter after a backslash stands for. @type {Record<string, number>} */
const ESCAPED = { 0: 0, n: 10, r: 13, t: 9, a: 7, b: 8, "\\": 92, '"': 34, "'": 39 };

/**
 * @param {string} text
 * @returns {Api.Bytes}
 */
export function fromQuoted(text) {
  const out = [];
  const letters = /\\x([0-9a-fA-F]{2})|\\u\{([0-9a-fA-F]{1,5})\}|\\([nrtab0\\"'])|([^]|$)/gu;
  for (const [, code, point, name, letter] of text.matchAll(letters)) {
    if (code) out.push(parseInt(code, 16));
    else if (point) out.push(...encoder.encode(String.fromCodePoint(parseInt(point, 16))));
    else if (name) out.push(ESCAPED[name]);
    else if (letter) out.push(...encoder.encode(letter));
  }
  return fromArray(Uint8Array.from(out));
}

/** @param {Api.Bytes} bytes */
export function percentEncoded(bytes) {
  if ("text" in bytes) return encodeURIComponent(bytes.text);
  const plain = (/** @type {number} */ byte) => /[A-Za-z0-9_.~-]/.test(String.fromCharCode(byte));
  return Array.from(toArray(bytes), (byte) => (plain(byte) ? String.fromCharCode(byte) : `%${hex(byte)}`)).join("");
}

/**
 * Lines of 16 bytes: place, hexadecimal, and what can be read.
 * @param {Uint8Array} array
 * @param {number} [from]
 */
export function hexLines(array, from = 0) {
  const lines = [];
  for (let at = 0; at < array.length; at += 16) {
    const row = array.subarray(at, at + 16);
    const digits = Array.from(row, hex);
    const text = Array.from(row, (byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "·")).join("");
    const halves = [digits.slice(0, 8).join(" "), digits.slice(8).join(" ")].join("  ").padEnd(48);
    lines.push(`${(from + at).toString(16).padStart(8, "0")}  ${halves}  ${text}`);
  }
  return lines;
}

/**
 * The bytes that pairs of digits stand for; `null`: something else is in the text.
 * @param {string} text
 */
export function fromHex(text) {
  const digits = text.replace(/\s+/g, "");
  if (digits.length % 2 !== 0 || /[^0-9a-fA-F]/.test(digits)) return null;
  return fromArray(Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16)));
}

/**
 * How a value is changed in a text field. Browsers turn each CR LF and CR there into LF. So CR LF is put back if all lines end with
 * it, and text with other CRs is written in hexadecimal, like bytes that are no text.
 * @param {Api.Bytes} bytes
 * @returns {{ isHex: boolean, text: string, read: (text: string) => Api.Bytes | null }}
 */
export function editable(bytes) {
  if ("text" in bytes) {
    const text = bytes.text.replaceAll("\r\n", "\n");
    const end = text === bytes.text ? "\n" : "\r\n";
    const read = (/** @type {string} */ next) => fromText(next.replaceAll("\n", end));
    if (!text.includes("\r") && id(read(text)) === id(bytes)) return { isHex: false, text, read };
  }
  return { isHex: true, text: Array.from(toArray(bytes), hex).join(" "), read: fromHex };
}

/**
 * JSON with each value on a line of its own. Numbers and texts stay as they were written. `null`: it is no JSON object or list.
 * @param {string} text
 */
export function prettyJson(text) {
  if (!/^\s*[{[]/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g) ?? [];
  let depth = 0;
  let out = "";
  tokens.forEach((token, at) => {
    const line = () => `\n${"  ".repeat(depth)}`;
    const isEmpty = (tokens[at - 1] === "{" && token === "}") || (tokens[at - 1] === "[" && token === "]");
    if (token === "}" || token === "]") {
      depth -= 1;
      out += isEmpty ? token : line() + token;
    } else if (token === "{" || token === "[") {
      depth += 1;
      const next = tokens[at + 1];
      out += next === "}" || next === "]" ? token : token + line();
    } else if (token === ",") out += token + line();
    else out += token === ":" ? ": " : token;
  });
  return out;
}
