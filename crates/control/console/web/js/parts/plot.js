// Draws lines over time on a canvas: scales, ticks, gaps and marks. It knows nothing of pages.
import * as format from "../core/format.js";

/**
 * @typedef {object} Line
 * @property {string} label
 * @property {(number | null)[]} values
 * @property {number} color 1 to 8; 0: a limit, which is dashed
 *
 * @typedef {object} Mark something that happened
 * @property {number} at_ms
 * @property {boolean} isBad
 * @property {string} text
 *
 * @typedef {object} Figure
 * @property {Line[]} lines
 * @property {number} from_ms of the first value
 * @property {number} step_ms
 * @property {[from: number, to: number]} range that is shown
 * @property {Mark[]} marks
 * @property {(value: number) => string} unit
 * @property {boolean} isBytes
 * @property {number} [top] the highest value that is possible
 * @property {[from: number, to: number][]} [bands] what stands out: where data can be restored
 *
 * @typedef {object} Frame
 * @property {number} width
 * @property {number} height
 * @property {number} left
 * @property {number} right
 * @property {number} top
 * @property {number} bottom
 * @property {number} highest
 * @property {number} step between two lines of the grid
 */

const LEFT = 56;
const RIGHT = 8;
const TOP = 8;
const BOTTOM = 24;
const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
/** Between two labels of the time, the first that leaves room is taken. */
const STEPS = [
  1e3,
  2e3,
  5e3,
  1e4,
  3e4,
  MINUTE,
  2 * MINUTE,
  5 * MINUTE,
  10 * MINUTE,
  15 * MINUTE,
  30 * MINUTE,
  HOUR,
  2 * HOUR,
  3 * HOUR,
  6 * HOUR,
  12 * HOUR,
  DAY,
  2 * DAY,
  7 * DAY,
];
const LABEL_PX = 84;

/**
 * @param {Figure} figure
 * @param {number} width
 * @param {number} height
 * @returns {Frame}
 */
export function frameOf(figure, width, height) {
  let highest = figure.top ?? 0;
  for (const line of figure.lines)
    for (const value of line.values) if (value !== null && value > highest) highest = value;
  const bottom = height - BOTTOM;
  const unit = figure.isBytes ? 1024 ** Math.max(0, Math.floor(Math.log(highest || 1) / Math.log(1024))) : 1;
  const step = stepOf((highest || 1) / unit / (bottom - TOP > 120 ? 4 : 2)) * unit;
  return {
    width,
    height,
    left: LEFT,
    right: width - RIGHT,
    top: TOP,
    bottom,
    step,
    highest: Math.ceil((highest || 1) / step - 1e-9) * step,
  };
}

/**
 * The next round number, so that the labels are short.
 * @param {number} least
 */
function stepOf(least) {
  const power = 10 ** Math.floor(Math.log10(least));
  const factor = [1, 2, 2.5, 5, 10].find((factor) => factor * power >= least * 0.999) ?? 10;
  return factor * power;
}

/**
 * @param {Frame} frame
 * @param {[number, number]} range
 * @param {number} time
 */
export const xOf = (frame, [from, to], time) => frame.left + ((time - from) / (to - from)) * (frame.right - frame.left);

/**
 * @param {Frame} frame
 * @param {[number, number]} range
 * @param {number} x
 */
export function timeOf(frame, [from, to], x) {
  const part = (x - frame.left) / (frame.right - frame.left);
  return from + Math.min(1, Math.max(0, part)) * (to - from);
}

/**
 * The place of the value at a time; `-1`: there is none.
 * @param {Figure} figure
 * @param {number} time
 */
export function indexOf(figure, time) {
  const at = Math.round((time - figure.from_ms) / figure.step_ms);
  const length = figure.lines[0]?.values.length ?? 0;
  return at < 0 || at >= length ? -1 : at;
}

/** Colours as the style sheet has them now. */
export function colors(/** @type {Element} */ element) {
  const style = getComputedStyle(element);
  const color = (/** @type {string} */ name) => style.getPropertyValue(name).trim();
  return {
    lines: [
      "--muted",
      "--line-1",
      "--line-2",
      "--line-3",
      "--line-4",
      "--line-5",
      "--line-6",
      "--line-7",
      "--line-8",
    ].map(color),
    grid: color("--grid"),
    text: color("--muted"),
    bad: color("--look"),
    mark: color("--accent"),
    band: color("--band"),
    font: `11px ${style.fontFamily}`,
  };
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Figure} figure
 * @param {Frame} frame
 * @param {ReturnType<typeof colors>} paint
 */
export function draw(context, figure, frame, paint) {
  context.clearRect(0, 0, frame.width, frame.height);
  context.font = paint.font;
  drawBands(context, figure, frame, paint);
  drawValues(context, figure, frame, paint);
  drawTimes(context, figure, frame, paint);
  drawMarks(context, figure, frame, paint);
  context.save();
  context.beginPath();
  context.rect(frame.left, 0, frame.right - frame.left, frame.height);
  context.clip();
  // The first line is the one that people look for: it comes last, above the others.
  for (const line of [...figure.lines].reverse()) drawLine(context, figure, frame, line, paint);
  context.restore();
}

/** @type {typeof draw} */
function drawBands(context, figure, frame, paint) {
  context.fillStyle = paint.band;
  for (const [from, to] of figure.bands ?? []) {
    const start = Math.max(frame.left, xOf(frame, figure.range, from));
    const end = Math.min(frame.right, xOf(frame, figure.range, to));
    if (end > start) context.fillRect(start, frame.top, end - start, frame.bottom - frame.top);
  }
}

/** @type {typeof draw} */
function drawValues(context, figure, frame, paint) {
  const lines = Math.round(frame.highest / frame.step);
  context.strokeStyle = paint.grid;
  context.fillStyle = paint.text;
  context.textAlign = "right";
  context.textBaseline = "middle";
  context.lineWidth = 1;
  for (let at = 0; at <= lines; at += 1) {
    const y = Math.round(frame.bottom - (at / lines) * (frame.bottom - frame.top)) + 0.5;
    context.beginPath();
    context.moveTo(frame.left, y);
    context.lineTo(frame.right, y);
    context.stroke();
    const text = at === 0 ? "0" : figure.unit(at * frame.step).replace("/s", "");
    context.fillText(text, frame.left - 8, y);
  }
}

/** @type {typeof draw} */
function drawTimes(context, figure, frame, paint) {
  const [from, to] = figure.range;
  const room = (to - from) / Math.max(1, (frame.right - frame.left) / LABEL_PX);
  const step = STEPS.find((step) => step >= room) ?? 30 * DAY;
  context.fillStyle = paint.text;
  context.textAlign = "center";
  context.textBaseline = "top";
  for (const time of ticksOf(figure.range, step)) {
    const x = xOf(frame, figure.range, time);
    const text = timeLabel(time, step);
    const half = context.measureText(text).width / 2;
    if (x - half >= 0 && x + half <= frame.width) context.fillText(text, x, frame.bottom + 8);
  }
}

/**
 * Round times by the clock of this machine, each `step` after the one before it. Days begin at midnight also behind the night in which
 * clocks are changed, so one of them has 23 or 25 hours.
 * @param {[number, number]} range
 * @param {number} step
 */
export function ticksOf([from, to], step) {
  const shift = new Date(from).getTimezoneOffset() * MINUTE;
  const ticks = [];
  for (let shown = Math.ceil((from - shift) / step) * step; ; shown += step) {
    const time = step > HOUR ? momentOf(shown) : shown + shift;
    if (time > to) return ticks;
    if (time >= from) ticks.push(time);
  }
}

/**
 * When the clock of this machine shows what one in UTC shows at `shown`.
 * @param {number} shown
 */
function momentOf(shown) {
  const at = new Date(shown);
  return new Date(at.getUTCFullYear(), at.getUTCMonth(), at.getUTCDate(), at.getUTCHours()).getTime();
}

/**
 * @param {number} time
 * @param {number} step
 */
function timeLabel(time, step) {
  if (step < MINUTE) return format.clock(time);
  const clock = format.clock(time).slice(0, 5);
  return step >= DAY || clock === "00:00" ? format.date(time).slice(5) : clock;
}

/** @type {typeof draw} */
function drawMarks(context, figure, frame, paint) {
  context.lineWidth = 1;
  for (const mark of figure.marks) {
    const x = Math.round(xOf(frame, figure.range, mark.at_ms)) + 0.5;
    if (x < frame.left || x > frame.right) continue;
    context.strokeStyle = context.fillStyle = mark.isBad ? paint.bad : paint.mark;
    context.setLineDash([2, 3]);
    context.beginPath();
    context.moveTo(x, frame.top);
    context.lineTo(x, frame.bottom);
    context.stroke();
    context.setLineDash([]);
    context.beginPath();
    context.moveTo(x, frame.bottom - 6);
    context.lineTo(x + 4.5, frame.bottom + 1);
    context.lineTo(x - 4.5, frame.bottom + 1);
    context.fill();
  }
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Figure} figure
 * @param {Frame} frame
 * @param {Line} line
 * @param {ReturnType<typeof colors>} paint
 */
function drawLine(context, figure, frame, line, paint) {
  const color = paint.lines[line.color] ?? paint.text;
  const height = frame.bottom - frame.top;
  const y = (/** @type {number} */ value) =>
    frame.bottom - (Math.min(value, frame.highest * 1.05) / frame.highest) * height;
  context.strokeStyle = context.fillStyle = color;
  context.lineWidth = line.color === 0 ? 1 : 1.5;
  context.lineJoin = "round";
  context.setLineDash(line.color === 0 ? [5, 4] : []);
  context.beginPath();
  let isOpen = false;
  line.values.forEach((value, at) => {
    const x = xOf(frame, figure.range, figure.from_ms + at * figure.step_ms);
    if (value === null) {
      isOpen = false;
      return;
    }
    const isAlone = !isOpen && (line.values[at + 1] ?? null) === null;
    if (isOpen) context.lineTo(x, y(value));
    else context.moveTo(x, y(value));
    // A value between two gaps would not be seen.
    if (isAlone) context.lineTo(x + 1.5, y(value));
    isOpen = true;
  });
  context.stroke();
  context.setLineDash([]);
}
