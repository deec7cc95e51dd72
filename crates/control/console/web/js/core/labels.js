// The labels of an instance as text: `team=shop`, or only the key if the value is empty.

const COUNT_MAX = 32;
const KEY = /^[A-Za-z0-9._/-]{1,63}$/;
const VALUE_LENGTH_MAX = 255;

/** @param {Api.InstanceStatus} instance */
export const textsOf = ({ labels = {} }) =>
  Object.entries(labels).map(([key, value]) => (value === "" ? key : `${key}=${value}`));

/** One label on each line. @param {string} text */
const pairsOf = (text) =>
  text
    .split("\n")
    .filter((line) => line.trim() !== "")
    .map((line) => {
      const [key, ...value] = line.split("=");
      return [key.trim(), value.join("=").trim()];
    });

/** What is wrong with the lines; empty: nothing. @param {string} text */
export function problemOf(text) {
  const pairs = pairsOf(text);
  if (pairs.length > COUNT_MAX) return `At most ${COUNT_MAX} labels.`;
  for (const [at, [key, value]] of pairs.entries()) {
    if (!KEY.test(key)) return `“${key}”: a key has 1 to 63 letters, digits and . _ / -`;
    if ([...value].length > VALUE_LENGTH_MAX) return `${key}: a value has at most ${VALUE_LENGTH_MAX} characters.`;
    if (pairs.findIndex(([other]) => other === key) < at) return `${key} is there twice.`;
  }
  return "";
}

/**
 * Only the labels that the user has edited, so that another user's change of other labels stays. `null` removes a label.
 * @param {string} before
 * @param {string} after
 * @returns {Record<string, string | null>}
 */
export function changeOf(before, after) {
  const [old, next] = [before, after].map((text) => new Map(pairsOf(text).map(([key, value]) => [key, value])));
  const changed = [...old.keys(), ...next.keys()].filter((key) => old.get(key) !== next.get(key));
  return Object.fromEntries(changed.map((key) => [key, next.get(key) ?? null]));
}
