// What somebody does with an instance: each says what it means for clients and data before it happens.
import * as instances from "../api/instances.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { go, link } from "../core/router.js";
import { isLimited } from "../core/session.js";
import { h, part } from "../core/view.js";
import { note } from "../parts/basics.js";
import { act, ask } from "../parts/form.js";
import { Preview } from "../parts/preview.js";
import { FORCE, warnings } from "./fit.js";

/** @param {View.Child[]} lines */
const list = (lines) =>
  h(
    "ul",
    null,
    lines.map((line, at) => h("li", { key: at }, line)),
  );

/**
 * Another node becomes master.
 * @param {Api.InstanceStatus} instance
 * @param {string} [target]
 */
export function failover(instance, target) {
  const vacant = instance.shards.filter((shard) => !shard.master);
  if (vacant.length > 0) return force(instance, vacant);
  const replicas = instance.shards.flatMap((shard) =>
    shard.nodes.filter((node) => node.role !== "master").map((node) => ({ node, shard })),
  );
  const about = (/** @type {{ node: Api.NodeStatus, shard: Api.ShardStatus }} */ { node, shard }) =>
    `${node.id} on ${node.host}${instance.shards.length > 1 ? `, ${shard.id}` : ""}: ${node.in_sync ? "in sync" : `${format.duration(node.lag_ms)} behind`}`;
  return ask(`Move the master of ${instance.name}`, {
    fields: [
      {
        name: "target",
        label: "New master",
        type: "select",
        initial: target,
        options: [
          .../** @type {[string, string][]} */ (
            instance.shards.length > 1 ? [] : [["", "The replica that is best placed"]]
          ),
          ...replicas.map((one) => /** @type {[string, string]} */ ([one.node.id, about(one)])),
        ],
        optional: instance.shards.length === 1,
      },
    ],
    about: () =>
      note(
        "info",
        "No write is lost: the master stops taking writes, the replica gets the last ones, and takes over. Clients wait for some milliseconds, and connect again.",
      ),
    submit: "Move the master",
    run: async ({ target }) => {
      const outcome = await instances.failover(instance.name, target ? { target: String(target) } : {});
      return `${outcome.master ?? "No node"} is master of ${outcome.shard} now.`;
    },
  });
}

/**
 * No master is left: a node that may lack writes can take over, if somebody accepts that.
 * @param {Api.InstanceStatus} instance
 * @param {Api.ShardStatus[]} vacant
 */
function force(instance, vacant) {
  return ask(`${instance.name} has no master`, {
    fields: [],
    about: () => [
      note(
        "down",
        h(
          "p",
          null,
          `${vacant.map((shard) => shard.id).join(", ")}: no node is known to hold all acknowledged writes. If the host of the old master can come back, wait for it: then nothing is lost.`,
        ),
        h(
          "p",
          null,
          "If you go on, the node that has most takes over. Writes that it does not have are lost. A shard without any node that has data begins empty: to get its keys back from the archive, use the command that the status names instead.",
        ),
      ),
    ],
    submit: "Go on, and accept the loss",
    danger: true,
    confirm: instance.name,
    run: async () => {
      const outcome = await instances.failover(instance.name, { accept_data_loss: true });
      return `${outcome.master ?? "No node"} is master of ${outcome.shard} now.`;
    },
  });
}

/** @param {Api.InstanceStatus} instance */
export function drill(instance) {
  return ask(`Drill: provoke a failure of ${instance.name}`, {
    fields: [
      {
        name: "kind",
        label: "What fails",
        type: "choice",
        options: [
          ["process", "The master's process", "It is killed, and started again."],
          ["host", "The master's host", "All nodes on it stop for a while."],
          ["zone", "The master's zone", "All hosts of the zone stop for a while."],
        ],
        // A host or zone has nodes of other instances, too.
        when: () => !isLimited(),
      },
      {
        name: "seconds",
        label: "For how many seconds",
        type: "number",
        initial: "20",
        min: 10,
        max: 600,
        when: ({ kind }) => kind !== "process",
      },
      {
        name: "cut",
        label: "Cut the network instead",
        type: "check",
        hint: "The processes stay alive, and their packets to and from other machines vanish. This page may hang meanwhile.",
        when: ({ kind }) => kind !== "process",
      },
    ],
    about: () =>
      note(
        "look",
        "This is a real failure: clients notice it. Everything comes back by itself, and the events tell how long each step took.",
      ),
    below: ({ kind, seconds, cut }) =>
      part(Preview, {
        of: `${kind} ${seconds} ${cut}`,
        load: () => instances.drill(instance.name, { ...drillOf(kind, seconds, cut), check_only: true }),
        show: planOf,
      }),
    submit: "Start the drill",
    danger: true,
    confirm: instance.name,
    run: async ({ kind, seconds, cut }) => {
      const plan = await instances.drill(instance.name, drillOf(kind, seconds, cut));
      return `Drill #${plan.drill} has begun: the charts and events show what comes of it.`;
    },
  });
}

/**
 * @param {string | boolean} kind
 * @param {string | boolean} seconds
 * @param {string | boolean} cut
 * @returns {Api.DrillRequest}
 */
const drillOf = (kind, seconds, cut) => ({
  kind: /** @type {Api.DrillRequest["kind"]} */ (kind),
  ...(kind === "process" ? {} : { seconds: Number(seconds) }),
  ...(kind !== "process" && cut === true ? { cut_network: true } : {}),
});

/** @param {Api.DrillPlan} plan */
const planOf = (plan) =>
  note(
    "info",
    h("p", null, plan.cut_network ? "It will cut off from the network:" : "It will take away:"),
    list([
      `the process of ${plan.master}, which is master now`,
      ...plan.hosts.map((host) => `all of Pollux on ${host}, for ${plan.seconds} s`),
      ...plan.others.map((other) => `nodes of ${other}`),
      ...plan.config_servers.map((server) => `the config server at ${server}`),
    ]),
  );

/** @param {Api.InstanceStatus} instance */
export function scale(instance) {
  const replicas = Math.max(0, (instance.shards[0]?.nodes.length ?? 1) - 1);
  const sizeOf = (/** @type {import("../parts/form.js").Values} */ { shards, replicas, proxies, force }) => ({
    shards: Number(shards),
    replicas: Number(replicas),
    proxies: Number(proxies),
    force: force === true,
  });
  const number = (
    /** @type {string} */ name,
    /** @type {string} */ label,
    /** @type {number} */ value,
    /** @type {number} */ min,
    /** @type {number} */ max,
    /** @type {string} */ hint,
  ) =>
    /** @type {import("../parts/form.js").Field} */ ({
      name,
      label,
      type: "number",
      initial: String(value),
      min,
      max,
      hint,
    });
  return ask(`Scale ${instance.name}`, {
    fields: [
      number(
        "shards",
        "Shards",
        instance.shards.length,
        1,
        1024,
        "More shards: more memory and more commands a second.",
      ),
      number(
        "replicas",
        "Replicas of each shard",
        replicas,
        0,
        5,
        "Without a replica a failure of a host takes a part of the data away.",
      ),
      number("proxies", "Proxies", instance.proxies.length, 1, 1024, "They have the address that clients connect to."),
      FORCE,
    ],
    below: (values) =>
      part(Preview, {
        of: JSON.stringify(sizeOf(values)),
        load: () => instances.scale(instance.name, { ...sizeOf(values), dry_run: true }),
        show: (/** @type {Api.ScalePlan} */ plan) => [warnings(plan.warnings), stepsOf(plan)],
      }),
    submit: "Scale",
    run: async (values) => {
      await instances.scale(instance.name, sizeOf(values));
      return `${instance.name} gets its new size while clients work.`;
    },
  });
}

/** @param {Api.ScalePlan} plan */
function stepsOf(plan) {
  if (plan.steps.length === 0) return note("info", "The instance has this size, or is on the way to it.");
  const shown = plan.moves.slice(0, 8);
  return note(
    "info",
    h("p", null, "This will happen while clients work:"),
    list(
      [
        ...plan.steps,
        ...shown,
        plan.moves.length > shown.length ? `and ${plan.moves.length - shown.length} more moves` : null,
      ].filter(Boolean),
    ),
  );
}

/** @param {Api.InstanceStatus} instance */
export const compare = (instance) =>
  act(
    () => instances.compare(instance.name),
    "The replicas compare their data with the master. A difference becomes an event and an alarm.",
  );

/** @param {Api.InstanceStatus} instance */
export function cutover(instance) {
  const from = `${instance.source?.host}:${instance.source?.port}`;
  return ask(`Let ${instance.name} take the place of ${from}`, {
    fields: [],
    about: () =>
      note(
        "look",
        `${from} refuses writes from then on. When its last write is here, ${instance.name} takes writes. Connect your applications to ${instance.endpoint}.`,
      ),
    submit: "Take its place",
    confirm: instance.name,
    run: async () => {
      const outcome = await instances.cutover(instance.name);
      return `${instance.name} takes writes. Nobody could write for ${format.duration(outcome?.unavailable_ms ?? 0)}.`;
    },
  });
}

/** @param {Api.InstanceStatus} instance */
export function removeInstance(instance) {
  return ask(`Delete ${instance.name}`, {
    fields: [],
    about: () => [
      note(
        "down",
        h("p", null, `Clients of ${instance.endpoint} lose their connections and get no other one.`),
        h("p", null, "The data stays in the recycle bin for 7 days: until then the instance can come back as it was."),
      ),
    ],
    submit: "Delete the instance",
    danger: true,
    confirm: instance.name,
    run: async () => {
      await instances.removeInstance(instance.name);
      go(link("/"));
      void feeds.status.now();
      return `${instance.name} is in the recycle bin.`;
    },
  });
}
