// Numbers, sizes and times as people read them.

import { now as present } from "./clock.js";

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });

/**
 * `1,234,567`
 * @param {number | null | undefined} value
 */
export function count(value) {
  return value === null || value === undefined ? "–" : whole.format(value);
}

/**
 * Three digits that count, and a letter: `12.3 k`.
 * @param {number | null | undefined} value
 */
export function short(value) {
  if (value === null || value === undefined) return "–";
  const size = Math.abs(value);
  if (size < 10 && size % 1 !== 0) return digits(value);
  if (size < 10_000) return whole.format(value);
  const [unit, letter] = size < 999_500 ? [1e3, "k"] : size < 999_500_000 ? [1e6, "M"] : [1e9, "G"];
  return `${digits(value / unit)} ${letter}`;
}

/**
 * `1.23`, `12.3`, `123`
 * @param {number} value
 */
function digits(value) {
  const size = Math.abs(value);
  const text = value.toFixed(size < 9.995 ? 2 : size < 99.95 ? 1 : 0);
  return text.includes(".") ? text.replace(/\.?0+$/, "") : text;
}

/**
 * `1.5 GiB`
 * @param {number | null | undefined} value
 */
export function bytes(value) {
  if (value === null || value === undefined) return "–";
  let unit = 0;
  while (Math.abs(value) >= 1023.5 && unit + 1 < UNITS.length) {
    value /= 1024;
    unit += 1;
  }
  return `${digits(value)} ${UNITS[unit]}`;
}

/**
 * How long a command takes: `85 µs`, `1.2 ms`.
 * @param {number | null | undefined} us
 */
export function micros(us) {
  if (us === null || us === undefined) return "–";
  if (us < 1000) return `${digits(us)} µs`;
  return us < 1e6 ? `${digits(us / 1000)} ms` : `${digits(us / 1e6)} s`;
}

/**
 * The two largest parts of a duration: `2 d 3 h`, `45 s`.
 * @param {number | null | undefined} ms
 */
export function duration(ms) {
  if (ms === null || ms === undefined) return "–";
  if (ms === 0) return "0 s";
  if (ms < SECOND) return `${Math.round(ms)} ms`;
  /** @type {[number, string][]} */
  const units = [
    [DAY, "d"],
    [HOUR, "h"],
    [MINUTE, "min"],
    [SECOND, "s"],
  ];
  const first = units.findIndex(([unit]) => ms >= unit);
  const parts = units.slice(first, first + 2).map(([unit, letter], at) => {
    const above = at === 0 ? ms : ms % units[first][0];
    return [Math.floor(above / unit), letter];
  });
  return parts
    .filter(([number], at) => at === 0 || number !== 0)
    .flat()
    .join(" ");
}

/** @param {number} number */
const two = (number) => String(number).padStart(2, "0");

/**
 * `2026-12-21`, by the clock of this machine.
 * @param {number} ms
 */
export function date(ms) {
  const at = new Date(ms);
  return `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())}`;
}

/**
 * `10:00:05`
 * @param {number} ms
 */
export function clock(ms) {
  const at = new Date(ms);
  return `${two(at.getHours())}:${two(at.getMinutes())}:${two(at.getSeconds())}`;
}

/**
 * `2026-12-21 10:00:05`, as the command line has it.
 * @param {number | null | undefined} ms
 */
export function time(ms) {
  return ms === null || ms === undefined ? "–" : `${date(ms)} ${clock(ms)}`;
}

const DAY_PART = /^(?:(\d{4})([-/])(\d\d?)\2(\d\d?)|(yesterday|today|tomorrow))t?\s*/;
const CLOCK_PART = /^(\d\d?):(\d\d)(?::(\d\d)(?:\.(\d+))?)?\s*/;

/** @param {string | undefined} digits after the point of a number of seconds */
const millisecondsOf = (digits) => Number((digits ?? "").padEnd(3, "0").slice(0, 3));

/**
 * A time as the command line takes it: `2026-12-21 10:00:05`, `yesterday 10:00`, `10m ago`. `null`: it is none.
 * `crates/bin/cli/src/moment.tsv` has the examples for the tests of both.
 * @param {string} typed
 * @param {number} [now]
 */
export function parseTime(typed, now = present()) {
  const text = typed.trim().toLowerCase();
  const at = text === "now" ? Math.floor(now) : (timeAgo(text, now) ?? unixTime(text) ?? calendarTime(text, now));
  return at !== null && at >= 0 && Number.isSafeInteger(at) ? at : null;
}

/**
 * @param {string} text
 * @param {number} now
 */
function timeAgo(text, now) {
  const span = text.endsWith(" ago") ? parseDuration(text.slice(0, -4)) : null;
  return span === null ? null : Math.floor(now) - span;
}

/** @param {string} text */
function unixTime(text) {
  if (/^(\d{13}|\d+ms)$/.test(text)) return parseInt(text, 10);
  const found = /^(?:@(\d+)|(\d{10}))(?:\.(\d+))?$/.exec(text);
  return found && Number(found[1] ?? found[2]) * SECOND + millisecondsOf(found[3]);
}

/**
 * `[day] [time of day] [zone]`, with at least a day or a time of day.
 * @param {string} text
 * @param {number} now
 */
function calendarTime(text, now) {
  const day = DAY_PART.exec(text);
  const afterDay = text.slice(day?.[0].length);
  const clock = CLOCK_PART.exec(afterDay);
  const zone = afterDay.slice(clock?.[0].length);
  const sign = clock && /^([+-])([01]\d|2[0-3])(?::?([0-5]\d))?$/.exec(zone);
  if (!(day || clock) || !(sign || ["", "z", "utc", "gmt"].includes(zone))) return null;
  const offset = sign ? Number(`${sign[1]}1`) * (Number(sign[2]) * HOUR + Number(sign[3] ?? 0) * MINUTE) : 0;
  // What the clocks of the zone show at a time, in the UTC fields of a date.
  const shown = (/** @type {number} */ ms) =>
    new Date(ms + (zone === "" ? -new Date(ms).getTimezoneOffset() * MINUTE : offset));
  const named = new Date(shown(now).getTime() + (day?.[5] === "yesterday" ? -DAY : day?.[5] === "tomorrow" ? DAY : 0));
  const [year, month, date] = day?.[1]
    ? [Number(day[1]), Number(day[3]) - 1, Number(day[4])]
    : [named.getUTCFullYear(), named.getUTCMonth(), named.getUTCDate()];
  const [hour, minute, second] = [1, 2, 3].map((part) => Number(clock?.[part] ?? 0));
  const at =
    zone === ""
      ? new Date(year, month, date, hour, minute, second).getTime()
      : Date.UTC(year, month, date, hour, minute, second) - offset;
  // A 31st of June would become the 1st of July, and an hour that clocks leave out the one after it.
  const wanted = `${year}-${two(month + 1)}-${two(date)}T${two(hour)}:${two(minute)}:${two(second)}`;
  // Without a day, a time later than now could mean yesterday as well as today.
  const isClear = day !== null || at <= now;
  return isClear && shown(at).toISOString().startsWith(wanted) ? at + millisecondsOf(clock?.[4]) : null;
}

/**
 * `3 min ago`, `in 2 d`
 * @param {number} ms
 * @param {number} [now]
 */
export function ago(ms, now = present()) {
  const past = now - ms;
  if (Math.abs(past) < 2 * SECOND) return "now";
  const size = Math.abs(past);
  const unit = size >= DAY ? DAY : size >= HOUR ? HOUR : size >= MINUTE ? MINUTE : SECOND;
  const rounded = duration(Math.floor(size / unit) * unit);
  return past > 0 ? `${rounded} ago` : `in ${rounded}`;
}

/**
 * `1 shard`, `2 shards`, `2 proxies`
 * @param {number} number
 * @param {string} one
 * @param {string} [many]
 */
export function plural(number, one, many = `${one}s`) {
  return `${count(number)} ${number === 1 ? one : many}`;
}

/**
 * A size as the command line takes it: `1000`, `2gb`, `1.5 GiB`. As in redis.conf, `1k` is 1000 and `1kb` is 1024.
 * `null`: it is none. `crates/shared/base/src/size.tsv` has the examples for the tests of both.
 * @param {string} text
 */
export function parseBytes(text) {
  const found = /^(\d+(?:\s\d{3})*)(\.\d+)?\s*(?:([kmgtp])(b|ib?)?|b|bytes?)?$/.exec(text.trim().toLowerCase());
  if (!found) return null;
  const [, whole, fraction = "", prefix, binary] = found;
  if (fraction && !prefix) return null;
  const factor = prefix ? (binary ? 1024 : 1000) ** ("kmgtp".indexOf(prefix) + 1) : 1;
  const bytes = Math.round(Number(whole.replace(/\s/g, "") + fraction) * factor);
  return bytes < 2 ** 64 ? bytes : null;
}

/**
 * The other way: the shortest text that means the same.
 * @param {number} value
 */
export function plainBytes(value) {
  for (const [letter, power] of /** @type {[string, number][]} */ ([
    ["tb", 4],
    ["gb", 3],
    ["mb", 2],
    ["kb", 1],
  ])) {
    if (value > 0 && value % 1024 ** power === 0) return `${value / 1024 ** power}${letter}`;
  }
  return String(value);
}

/** @type {[RegExp, number][]} */
const DURATION_UNITS = [
  [/^(ms|msec|millis|milliseconds?)$/, 1],
  [/^(s|secs?|seconds?)$/, SECOND],
  [/^(m|mins?|minutes?)$/, MINUTE],
  [/^(h|hrs?|hours?)$/, HOUR],
  [/^(d|days?)$/, DAY],
  [/^(w|wks?|weeks?)$/, 7 * DAY],
  [/^months?$/, 30.44 * DAY],
  [/^(y|yrs?|years?)$/, 365.25 * DAY],
];

/**
 * Milliseconds of a duration as the command line takes it: `90s`, `7 days`, `1h30m`. `null`: it is none.
 * `crates/shared/base/src/duration.tsv` has the examples for the tests of both.
 * @param {string} typed
 */
export function parseDuration(typed) {
  const text = typed.trim().toLowerCase().replace(/^\+/, "");
  if (text === "0") return 0;
  if (!/^(\d+(\.\d+)?\s*[a-z]+\s*)+$/.test(text)) return null;
  let ms = 0;
  for (const [, number, name] of text.matchAll(/([\d.]+)\s*([a-z]+)/g)) {
    ms += Number(number) * (DURATION_UNITS.find(([names]) => names.test(name))?.[1] ?? NaN);
  }
  return Number.isSafeInteger(Math.round(ms)) ? Math.round(ms) : null;
}

/**
 * The other way: `7d`.
 * @param {number} ms
 */
export function plainDuration(ms) {
  for (const [letter, unit] of /** @type {[string, number][]} */ ([
    ["d", DAY],
    ["h", HOUR],
    ["m", MINUTE],
  ])) {
    if (ms > 0 && ms % unit === 0) return `${ms / unit}${letter}`;
  }
  return `${Math.round(ms / SECOND)}s`;
}
