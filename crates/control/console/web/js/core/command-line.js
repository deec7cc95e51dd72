// What people type on the command line, and what a server replies, in the form that redis-cli has.
import { fromQuoted, quoted } from "./bytes.js";

/** A word: plain letters, then at most one quoted part, which a space must follow. */
const WORD = /^([^ \t\r\n"']*)(?:"((?:[^"\\]|\\.)*)"|'((?:\\'|\\(?!')|[^'\\])*)')?(?:[ \t\r\n]+|$)/s;

/**
 * Words as redis-cli takes them: in double quotes `\n` and `\x00` stand for bytes, in single quotes nothing does.
 * @param {string} line
 * @returns {Api.Bytes[] | null} `null`: a quote does not end
 */
export function wordsOf(line) {
  /** @type {Api.Bytes[]} */
  const words = [];
  let rest = line.replace(/^[ \t\r\n]+/, "");
  while (rest !== "") {
    const found = WORD.exec(rest);
    if (!found) return null;
    const [all, plain, double = "", single = ""] = found;
    // Before any other letter a backslash is dropped.
    const known = double.replace(/(\\x[0-9a-fA-F]{2}|\\[nrtab\\])|\\(.)/gs, "$1$2");
    words.push(fromQuoted((plain + single.replaceAll("\\'", "'")).replaceAll("\\", "\\\\") + known));
    rest = rest.slice(all.length);
  }
  return words;
}

/** @param {Api.Bytes} bytes */
const asText = (bytes) => `"${quoted(bytes).replaceAll('"', '\\"')}"`;

/**
 * @param {Api.Reply} reply
 * @param {string} [indent]
 * @returns {string}
 */
export function replyText(reply, indent = "") {
  if (reply === "nil") return "(nil)";
  if ("status" in reply) return reply.status;
  if ("error" in reply) return `(error) ${reply.error}`;
  if ("integer" in reply) return `(integer) ${reply.integer}`;
  if ("double" in reply) return `(double) ${reply.double}`;
  if ("boolean" in reply) return `(${reply.boolean})`;
  if ("bulk" in reply) return isLines(reply.bulk) ? reply.bulk.text : asText(reply.bulk);
  if ("cut" in reply) return `… and ${reply.cut} more, which are not shown`;
  if ("array" in reply)
    return listText(
      reply.array.map((item) => (inner) => replyText(item, inner)),
      indent,
    );
  return listText(
    reply.map.map(
      ([key, value]) =>
        (inner) =>
          `${replyText(key, inner)} => ${replyText(value, inner)}`,
    ),
    indent,
  );
}

/**
 * Reports such as that of INFO are read as they are.
 * @param {Api.Bytes} bytes
 * @returns {bytes is { text: string }}
 */
const isLines = (bytes) => "text" in bytes && /\n.*\n/s.test(bytes.text) && !/[\u0000-\u0008]/.test(bytes.text);

/**
 * @param {((indent: string) => string)[]} items
 * @param {string} indent
 */
function listText(items, indent) {
  if (items.length === 0) return "(empty array)";
  const width = String(items.length).length;
  const inner = `${indent}${" ".repeat(width + 2)}`;
  return items
    .map((item, at) => `${at === 0 ? "" : indent}${String(at + 1).padStart(width)}) ${item(inner)}`)
    .join("\n");
}

/**
 * The command that a line begins with: of two words, if there is one.
 * @param {Api.CommandHelp[]} commands
 * @param {string} line
 */
export function commandOf(commands, line) {
  const [first = "", second = ""] = line.trim().toUpperCase().split(/\s+/);
  const find = (/** @type {string} */ name) => commands.find((command) => command.name.toUpperCase() === name);
  return find(`${first} ${second}`) ?? find(first);
}

/**
 * Lines that are not remembered, since they hold a secret.
 * @param {string} line
 */
export const isSecret = (line) => /^\s*(auth|hello|acl\s+setuser|config\s+set|migrate)\b/i.test(line);
