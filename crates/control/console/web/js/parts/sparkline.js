// A small line without axes: how a figure has moved lately.
import { h } from "../core/view.js";

const WIDTH = 96;
const HEIGHT = 24;

/**
 * @param {(number | null)[]} values
 * @param {string} label
 */
export function sparkline(values, label) {
  const highest = Math.max(1, ...values.map((value) => value ?? 0));
  const x = (/** @type {number} */ at) => ((at / Math.max(1, values.length - 1)) * WIDTH).toFixed(1);
  const y = (/** @type {number} */ value) => (HEIGHT - 2 - (value / highest) * (HEIGHT - 4)).toFixed(1);
  let path = "";
  values.forEach((value, at) => {
    if (value !== null) path += `${path === "" || (values[at - 1] ?? null) === null ? "M" : "L"}${x(at)} ${y(value)}`;
  });
  return h(
    "svg",
    {
      class: "sparkline",
      viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": label,
    },
    h("path", { d: path || `M0 ${HEIGHT - 2}L${WIDTH} ${HEIGHT - 2}` }),
  );
}
