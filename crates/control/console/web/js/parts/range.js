// The time that charts show: the last minutes up to now, or a part that somebody has zoomed into. It stands in the address.
import * as clock from "../core/clock.js";
import * as format from "../core/format.js";
import { place, setQuery } from "../core/router.js";
import { h } from "../core/view.js";
import { button } from "./basics.js";

const MINUTE = 60_000;
/** @type {[name: string, ms: number, label: string][]} */
const RANGES = [
  ["15m", 15 * MINUTE, "15 min"],
  ["1h", 60 * MINUTE, "1 h"],
  ["6h", 360 * MINUTE, "6 h"],
  ["1d", 1440 * MINUTE, "1 d"],
  ["7d", 7 * 1440 * MINUTE, "7 d"],
  ["30d", 30 * 1440 * MINUTE, "30 d"],
];
const SPAN_MS_MIN = 10_000;

/**
 * @typedef {object} Range
 * @property {number} from
 * @property {number} to
 * @property {boolean} isLive it ends now
 * @property {string} name
 */

/**
 * @param {string} [otherwise]
 * @returns {Range}
 */
export function range(otherwise = "1h") {
  const { query } = place();
  const [from, to] = [Number(query.get("from")), Number(query.get("to"))];
  if (from > 0 && to > from) return { from, to, isLive: false, name: "" };
  const name = query.get("range") ?? otherwise;
  const [found, ms] = RANGES.find(([one]) => one === name) ?? RANGES[1];
  const now = clock.now();
  return { from: now - ms, to: now, isLive: true, name: found };
}

/**
 * @param {number} from
 * @param {number} to
 */
export function zoomTo(from, to) {
  const end = Math.min(to, clock.now());
  const start = Math.min(from, end - SPAN_MS_MIN);
  setQuery({ from: Math.round(start), to: Math.round(end), range: null }, { replace: false });
}

/** @param {Range} present */
export function rangePicker(present) {
  const choose = (/** @type {string} */ name) => setQuery({ range: name, from: null, to: null });
  const ranges = RANGES.map(([name, , label]) =>
    h(
      "button",
      { type: "button", key: name, "aria-pressed": String(name === present.name), onclick: () => choose(name) },
      label,
    ),
  );
  const zoomed = present.isLive
    ? null
    : h(
        "span",
        { class: "zoomed" },
        `${format.time(present.from)} – ${format.clock(present.to)}`,
        button("Back to now", () => choose("1h"), { small: true }),
      );
  return h(
    "div",
    { class: "ranges" },
    zoomed,
    h("div", { class: "segments", role: "group", "aria-label": "Time" }, ranges),
  );
}

/**
 * How often charts of this length get new values.
 * @param {Range} range
 */
export const pace = (range) => (range.isLive ? Math.min(60_000, Math.max(2000, (range.to - range.from) / 600)) : 0);
