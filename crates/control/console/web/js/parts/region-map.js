// A drawing of a global instance: regions on an ellipse, and an arrow for each channel.
import * as format from "../core/format.js";
import { h } from "../core/view.js";

const [WIDTH, RADIUS_X, RADIUS_Y, MARGIN] = [640, 240, 130, 48];
/** Half the size of a region's box. */
const [BOX_X, BOX_Y] = [64, 26];
/** Between an arrow and the line from one centre to the other. */
const SIDE = 7;
/** With more regions only the channels of this region are drawn. */
const ALL_CHANNELS_UP_TO = 3;
const NAME_LENGTH_MAX = 14;

/** @type {Record<Api.ChannelStatus["phase"], [mark: string, word: string]>} */
export const PHASES = {
  streaming: ["well", "streaming"],
  "catching-up": ["busy", "catching up"],
  paused: ["idle", "paused"],
  held: ["look", "held"],
  unreachable: ["down", "unreachable"],
  "log-missing": ["down", "log missing"],
};

/** As `REGION_SILENT_MS` of the API. */
const SILENT_MS = 4000;

/**
 * @param {Api.RegionStatus} region
 * @returns {[mark: string, word: string]}
 */
export function regionState({ state, heard_ms_ago, is_clock_off, is_read_only, is_removed, metrics }) {
  if (is_removed) return ["down", "removed"];
  if (state === "shut-out") return ["down", "shut out"];
  if ((heard_ms_ago ?? SILENT_MS) >= SILENT_MS) return ["down", "silent"];
  if (is_clock_off) return ["down", "clock is off"];
  if (state === "joining") return ["busy", `joining, ${metrics.copied_percent ?? 0} %`];
  if (state === "leaving") return ["busy", "leaving"];
  if (metrics.refusal) return ["down", "refuses writes"];
  return ["well", is_read_only ? "read-only" : "writable"];
}

/** @typedef {[x: number, y: number]} Point */

/**
 * @param {Api.ChannelStatus} channel
 * @param {Point} from
 * @param {Point} to
 */
function arrow(channel, [fromX, fromY], [toX, toY]) {
  const length = Math.hypot(toX - fromX, toY - fromY);
  const [x, y] = [(toX - fromX) / length, (toY - fromY) / length];
  /** A point this far along the arrow, and this far to its left. */
  const at = (/** @type {number} */ along, /** @type {number} */ left) => [
    fromX + x * along + y * left,
    fromY + y * along - x * left,
  ];
  const inside = Math.min(BOX_X / Math.abs(x), BOX_Y / Math.abs(y)) + 12;
  const end = length - inside;
  const [mark, word] = PHASES[channel.phase];
  const [textX, textY] = at(length / 2, SIDE + 12);
  const anchor = Math.abs(y) < 0.3 ? "middle" : y > 0 ? "start" : "end";
  const lag = format.duration(channel.lag_ms);
  return h(
    "g",
    { class: ["channel", mark], key: `${channel.from} ${channel.to}` },
    h("path", { class: "line", d: `M${at(inside, SIDE)} L${at(end - 8, SIDE)}` }),
    h("path", { class: "tip", d: `M${at(end, SIDE)} L${at(end - 9, SIDE + 4)} L${at(end - 9, SIDE - 4)}z` }),
    h("text", { x: textX, y: textY, "text-anchor": anchor }, mark === "well" ? `lag ${lag}` : `${word}, ${lag}`),
  );
}

/**
 * @param {Api.RegionStatus} region
 * @param {Point} centre
 * @param {boolean} isOwn
 */
function box(region, [x, y], isOwn) {
  const [mark, word] = regionState(region);
  const name = region.name.length > NAME_LENGTH_MAX ? `${region.name.slice(0, NAME_LENGTH_MAX - 1)}…` : region.name;
  return h(
    "g",
    { class: ["region", mark, isOwn && "own"], key: region.name },
    h("rect", { x: x - BOX_X, y: y - BOX_Y, width: 2 * BOX_X, height: 2 * BOX_Y, rx: 8 }),
    h("text", { class: "name", x, y: y - 8, "text-anchor": "middle" }, name),
    h("text", { x, y: y + 11, "text-anchor": "middle" }, word),
  );
}

/** @param {Api.GlobalStatus} global */
export function regionMap({ region: own, regions, channels }) {
  const radiusY = regions.length > 2 ? RADIUS_Y : 0;
  const first = regions.findIndex((region) => region.name === own);
  /** This region is on the left. */
  const centre = (/** @type {string} */ name) => {
    const angle = (2 * Math.PI * (regions.findIndex((region) => region.name === name) - first)) / regions.length;
    return /** @type {Point} */ ([WIDTH / 2 - RADIUS_X * Math.cos(angle), MARGIN + radiusY * (1 - Math.sin(angle))]);
  };
  const drawn = channels.filter(({ from, to }) => regions.length <= ALL_CHANNELS_UP_TO || from === own || to === own);
  const label = "Regions and their channels. The tables below have the same facts.";
  return h(
    "svg",
    { class: "region-map", viewBox: `0 0 ${WIDTH} ${2 * (MARGIN + radiusY)}`, role: "img", "aria-label": label },
    drawn.map((channel) => arrow(channel, centre(channel.from), centre(channel.to))),
    regions.map((region) => box(region, centre(region.name), region.name === own)),
  );
}
