// The cluster and its instances grow: hosts are rebalanced, and an instance scales by itself.
import * as instances from "../api/instances.js";
import * as format from "../core/format.js";
import { h, part } from "../core/view.js";
import { facts, note } from "../parts/basics.js";
import { ask } from "../parts/form.js";
import { Preview } from "../parts/preview.js";

export const rebalance = () =>
  ask("Rebalance the hosts", {
    fields: [
      {
        name: "keep",
        label: "Keep the masters where they are",
        type: "check",
        hint: "Only replicas move, so no client has to find a new master.",
      },
    ],
    about: () =>
      note(
        "info",
        "Each node is copied to an emptier host before the old node is removed. Masters hand over without loss.",
      ),
    below: ({ keep }) =>
      part(Preview, {
        of: `keep ${keep}`,
        load: () => instances.rebalance({ dry_run: true, keep_masters: keep === true }),
        show: planFacts,
      }),
    submit: "Rebalance",
    run: async ({ keep }) => {
      const { operation } = await instances.rebalance({ keep_masters: keep === true });
      return operation ? `Operation ${operation} rebalances the hosts.` : "The hosts are even already.";
    },
  });

/** @param {Api.RebalancePlan} plan */
function planFacts({ moves, handovers, before, after }) {
  if (moves.length + handovers.length === 0) return h("p", null, "There is nothing to do.");
  const change = (/** @type {keyof Api.Evenness} */ field, unit = "") =>
    [before, after].map((one) => [...new Set(one[field])].join(" to ") + unit).join(", then ");
  const bytes = moves.reduce((sum, move) => sum + move.data_bytes, 0);
  return facts([
    ["Nodes that move", `${format.count(moves.length)}, with ${format.bytes(bytes)}`],
    ["Masters that hand over", format.count(handovers.length + moves.filter((move) => move.is_master).length)],
    ["Promised memory of a host", change("promised_percent", " %")],
    ["Nodes of a host", change("nodes")],
    ["Masters of a host", change("masters")],
  ]);
}

/** @param {Api.InstanceStatus} instance */
export function autoscalingText({ autoscaling }) {
  if (!autoscaling) return "off";
  const { shards, maxmemory } = autoscaling;
  return [
    shards && `${shards.min} to ${shards.max} shards`,
    maxmemory && `${format.bytes(maxmemory.min)} to ${format.bytes(maxmemory.max)} for each shard`,
  ]
    .filter(Boolean)
    .join(", ");
}

/** @param {Api.InstanceStatus} instance */
export function autoscale({ name, edition, shards, autoscaling: now }) {
  /** @typedef {import("../parts/form.js").Values} Values @typedef {import("../parts/form.js").Field} Field */
  const hasShards = (/** @type {Values} */ values) => values.byShards === true;
  const hasMemory = (/** @type {Values} */ values) => values.byMemory === true;
  const isOn = (/** @type {Values} */ values) => hasShards(values) || hasMemory(values);
  /** @type {(name: string, label: string, initial: number, range: [number, number], when: Field["when"]) => Field} */
  const number = (name, label, initial, [min, max], when) => ({
    name,
    label,
    type: "number",
    initial: String(initial),
    min,
    max,
    when,
  });
  /** @type {(name: string, label: string, initial: number) => Field} */
  const size = (name, label, initial) => ({
    name,
    label,
    initial: format.plainBytes(initial),
    check: (text) => (format.parseBytes(text) ? "" : "Such as 512mb or 8gb."),
    when: hasMemory,
  });
  const bytes = (/** @type {string | boolean | undefined} */ text) => format.parseBytes(String(text)) ?? 0;
  return ask(`Autoscaling of ${name}`, {
    fields: [
      { name: "byMemory", label: "Change maxmemory", type: "check", initial: !!now?.maxmemory },
      size("minMemory", "Least maxmemory of a shard", now?.maxmemory?.min ?? 2 ** 30),
      size("maxMemory", "Greatest maxmemory of a shard", now?.maxmemory?.max ?? 2 ** 32),
      {
        name: "byShards",
        label: "Change the number of shards",
        type: "check",
        initial: !!now?.shards,
        when: () => edition === "cluster",
      },
      number("minShards", "Fewest shards", now?.shards?.min ?? shards.length, [1, 1024], hasShards),
      number("maxShards", "Most shards", now?.shards?.max ?? Math.min(1024, 4 * shards.length), [1, 1024], hasShards),
      number("memory", "Grow at this percentage of maxmemory", now?.memory_percent ?? 70, [10, 95], isOn),
      number("cpu", "Add shards at this percentage of a core", now?.cpu_percent ?? 60, [10, 95], hasShards),
      {
        name: "after",
        label: "Shrink when less was enough for",
        initial: format.plainDuration((now?.shrink_after_seconds ?? 1800) * 1000),
        check: (text) => (format.parseDuration(text) ? "" : "Such as 30m, 6h or 2d."),
        when: isOn,
      },
    ],
    about: (values) =>
      note(
        "info",
        isOn(values)
          ? "The instance grows before it is full, and shrinks by a quarter at a time. The events give the reason for each step."
          : "Autoscaling is off: the instance keeps its size.",
      ),
    submit: "Save",
    run: async (values) => {
      if (!isOn(values)) return void (await instances.endAutoscaling(name));
      const { effects } = await instances.autoscale(name, {
        shards: hasShards(values) ? { min: Number(values.minShards), max: Number(values.maxShards) } : null,
        maxmemory: hasMemory(values) ? { min: bytes(values.minMemory), max: bytes(values.maxMemory) } : null,
        memory_percent: Number(values.memory),
        cpu_percent: Number(values.cpu),
        shrink_after_seconds: Math.round((format.parseDuration(String(values.after)) ?? 0) / 1000),
      });
      return effects?.[0] ?? `Autoscaling of ${name} is on.`;
    },
  });
}
