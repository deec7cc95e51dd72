// Which metrics belong together on a chart, and how they are read (the names are those of crates/shared/base/src/metric.rs).
import * as operation from "../api/operation.js";
import * as format from "../core/format.js";

/**
 * @typedef {object} Plan
 * @property {string} id
 * @property {string} title
 * @property {(value: number) => string} unit
 * @property {boolean} [isBytes]
 * @property {[name: string, label: string, color: number][]} lines color 0: a limit
 * @property {string} [rate] the share of the first in the sum of both, in percent
 * @property {number} [factor]
 */

const perSecond = (/** @type {number} */ value) => `${format.short(value)}/s`;
const bytesPerSecond = (/** @type {number} */ value) => `${format.bytes(value)}/s`;
const milliseconds = (/** @type {number} */ value) => format.duration(value);
const percent = (/** @type {number} */ value) => `${format.short(Math.round(value * 10) / 10)} %`;

/** @type {Plan[]} */
export const MAIN = [
  {
    id: "operations",
    title: "Commands",
    unit: perSecond,
    lines: [
      ["commands_read", "read", 1],
      ["commands_write", "write", 2],
      ["commands_other", "other", 3],
    ],
  },
  {
    id: "latency",
    title: "Latency p99",
    unit: format.micros,
    lines: [
      ["latency_read_us_p99", "read", 1],
      ["latency_write_us_p99", "write", 2],
    ],
  },
  {
    id: "memory",
    title: "Memory",
    unit: format.bytes,
    isBytes: true,
    lines: [
      ["memory_used_bytes", "used", 1],
      ["memory_resident_bytes", "resident", 3],
      ["memory_limit_bytes", "limit", 0],
    ],
  },
  {
    id: "clients",
    title: "Clients",
    unit: format.short,
    lines: [
      ["clients", "connected", 1],
      ["clients_blocked", "waiting", 3],
    ],
  },
];

/** @type {Plan[]} */
export const MORE = [
  {
    id: "hits",
    title: "Keys that were found",
    unit: percent,
    rate: "hits",
    lines: [
      ["hits", "hit rate", 1],
      ["misses", "", 0],
    ],
  },
  {
    id: "network",
    title: "Traffic of clients",
    unit: bytesPerSecond,
    isBytes: true,
    lines: [
      ["bytes_out", "sent", 1],
      ["bytes_in", "received", 2],
    ],
  },
  { id: "lag", title: "Lag of the slowest replica", unit: milliseconds, lines: [["replica_lag_ms", "lag", 1]] },
  {
    id: "cpu",
    title: "CPU",
    unit: (value) => `${format.short(value)} cores`,
    factor: 1e-6,
    lines: [["cpu_us", "all processes", 1]],
  },
  {
    id: "keys",
    title: "Keys",
    unit: format.short,
    lines: [
      ["keys", "all", 1],
      ["keys_with_expiry", "with expiry", 3],
    ],
  },
  {
    id: "gone",
    title: "Expired and evicted keys",
    unit: perSecond,
    lines: [
      ["keys_expired", "expired", 1],
      ["keys_evicted", "evicted", 2],
    ],
  },
  {
    id: "trouble",
    title: "Errors and slow commands",
    unit: perSecond,
    lines: [
      ["errors", "errors", 2],
      ["slow_commands", "slow", 3],
    ],
  },
  {
    id: "connections",
    title: "New connections",
    unit: perSecond,
    lines: [
      ["connections", "new", 1],
      ["connections_rejected", "rejected", 2],
      ["connections_denied", "denied", 4],
      ["authentication_failures", "wrong password", 5],
    ],
  },
  {
    id: "disk",
    title: "Log on disk",
    unit: format.bytes,
    isBytes: true,
    lines: [["log_bytes", "log and checkpoints", 1]],
  },
];

/** What processes can be compared by. @type {[name: string, label: string, unit: (value: number) => string, isBytes: boolean][]} */
export const COMPARED = [
  ["commands_read", "Commands that read", perSecond, false],
  ["commands_write", "Commands that write", perSecond, false],
  ["executor_busy_us", "Load of the thread that owns the data", (value) => percent(value / 1e4), false],
  ["cpu_us", "CPU", (value) => `${format.short(value / 1e6)} cores`, false],
  ["memory_used_bytes", "Memory used", format.bytes, true],
  ["memory_resident_bytes", "Memory resident", format.bytes, true],
  ["latency_read_us_p99", "Latency of reads, p99", format.micros, false],
  ["latency_write_us_p99", "Latency of writes, p99", format.micros, false],
  ["clients", "Clients", format.short, false],
  ["replica_lag_ms", "Lag", milliseconds, false],
  ["bytes_out", "Traffic sent", bytesPerSecond, true],
  ["log_waits_ms", "Wait for the disk", milliseconds, false],
];

/** @type {Plan[]} */
export const HOST = [
  {
    id: "host-cpu",
    title: "CPU",
    unit: (value) => `${format.short(value)} cores`,
    factor: 1e-6,
    lines: [
      ["host_cpu_us", "used", 1],
      ["host_cpu_stolen_us", "taken by others", 2],
    ],
  },
  {
    id: "host-memory",
    title: "Memory",
    unit: format.bytes,
    isBytes: true,
    lines: [
      ["host_memory_available_bytes", "available", 1],
      ["host_memory_bytes", "all", 0],
    ],
  },
  {
    id: "host-disk",
    title: "Free disk space",
    unit: format.bytes,
    isBytes: true,
    lines: [
      ["disk_free_bytes", "free", 1],
      ["disk_bytes", "size", 0],
    ],
  },
  {
    id: "host-io",
    title: "Disk traffic",
    unit: bytesPerSecond,
    isBytes: true,
    lines: [
      ["disk_written_bytes", "written", 1],
      ["disk_read_bytes", "read", 2],
    ],
  },
  { id: "host-busy", title: "Busiest disk", unit: percent, factor: 1e-4, lines: [["disk_busy_us", "at work", 1]] },
  {
    id: "host-network",
    title: "Network",
    unit: bytesPerSecond,
    isBytes: true,
    lines: [
      ["network_out_bytes", "sent", 1],
      ["network_in_bytes", "received", 2],
    ],
  },
];

/**
 * The figures of one subject for some charts, with one request.
 * @param {string} subject
 * @param {Plan[]} plans
 * @param {[from: number, to: number]} range
 * @param {AbortSignal} signal
 */
export function fetchFigures(subject, plans, [from, to], signal) {
  const names = [...new Set(plans.flatMap((plan) => plan.lines.map(([name]) => name)))];
  return operation.metrics(
    { subjects: [subject], names, from_ms: Math.floor(from), to_ms: Math.ceil(to), points: 300 },
    signal,
  );
}

/**
 * What the chart of a plan draws.
 * @param {Plan} plan
 * @param {Api.MetricsAnswer | undefined} answer
 */
export function linesOf(plan, answer) {
  const valuesOf = (/** @type {string} */ name) => answer?.series.find((series) => series.name === name)?.values ?? [];
  if (plan.rate) {
    const [hits, misses] = plan.lines.map(([name]) => valuesOf(name));
    const values = hits.map((value, at) => share(value, misses[at] ?? null));
    return [{ label: plan.lines[0][1], color: plan.lines[0][2], values }];
  }
  const factor = plan.factor ?? 1;
  return plan.lines.map(([name, label, color]) => {
    const scaled = valuesOf(name).map((value) => (value === null ? null : value * factor));
    // A limit of 0 means that there is none.
    const values = color === 0 && scaled.every((value) => !value) ? scaled.map(() => null) : scaled;
    return { label, color, values };
  });
}

/**
 * @param {number | null} hits
 * @param {number | null} misses
 */
function share(hits, misses) {
  const all = (hits ?? 0) + (misses ?? 0);
  return hits === null || all === 0 ? null : (100 * hits) / all;
}

// ---- the newest figures

/** The metrics that `now` reads. */
export const NOW = [
  "commands_read",
  "commands_write",
  "commands_other",
  "latency_read_us_p99",
  "latency_write_us_p99",
  "memory_used_bytes",
  "memory_limit_bytes",
  "clients",
  "clients_limit",
  "keys",
];

/**
 * What an instance does now. `undefined`: not known.
 * @param {Api.LatestMetrics | undefined} latest
 * @param {string} name
 */
export function now(latest, name) {
  const values = latest?.subjects[`instance/${name}`];
  const sum = (/** @type {string[]} */ names) =>
    values ? names.reduce((all, one) => all + (values[one] ?? 0), 0) : undefined;
  const highest = (/** @type {string[]} */ names) => {
    const known = names.map((one) => values?.[one]).filter((value) => value !== undefined);
    return known.length > 0 ? Math.max(...known) : undefined;
  };
  return {
    operations: sum(["commands_read", "commands_write", "commands_other"]),
    p99: highest(["latency_read_us_p99", "latency_write_us_p99"]),
    memory: values?.memory_used_bytes,
    memoryLimit: values?.memory_limit_bytes,
    clients: values?.clients,
    clientsLimit: values?.clients_limit,
    keys: values?.keys,
  };
}
