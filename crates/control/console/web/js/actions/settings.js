// Changes of an instance's parameters, users and shape.
import * as instances from "../api/instances.js";
import * as format from "../core/format.js";
import * as labelText from "../core/labels.js";
import { h } from "../core/view.js";
import { note, prose } from "../parts/basics.js";
import { ask } from "../parts/form.js";
import { FORCE, effectsOf } from "./fit.js";
import { ZONES_FIELD, parseZones } from "../parts/zones.js";

const DURABILITIES = /** @type {[string, string, string][]} */ ([
  ["async", "async", "Fastest. A failover can lose the writes of the last seconds; it usually loses none."],
  ["sync", "sync", "An acknowledged write is on another node as well: it survives any failover."],
  ["strict", "strict", "As sync, and nothing is written while no replica can confirm it."],
]);

/**
 * @param {Api.InstanceStatus} instance
 * @param {() => void} done
 */
export const durability = (instance, done) =>
  ask(`Durability of ${instance.name}`, {
    fields: [
      {
        name: "durability",
        label: "What an acknowledged write has survived",
        type: "choice",
        initial: instance.durability,
        options: DURABILITIES,
      },
    ],
    submit: "Save",
    run: async ({ durability }) => {
      await instances.change(instance.name, { durability: /** @type {Api.Durability} */ (durability) });
      done();
      return "Writes count by the new durability.";
    },
  });

/** @param {Api.InstanceStatus} instance */
export function labels(instance) {
  const initial = labelText.textsOf(instance).join("\n");
  ask(`Labels of ${instance.name}`, {
    fields: [
      {
        name: "labels",
        label: "Labels",
        type: "lines",
        optional: true,
        mono: true,
        initial,
        placeholder: "team=shop",
        hint: "One key=value on each line.",
        check: labelText.problemOf,
      },
    ],
    submit: "Save",
    run: async (values) => {
      const changed = labelText.changeOf(initial, String(values.labels));
      if (Object.keys(changed).length > 0) await instances.change(instance.name, { labels: changed });
    },
  });
}

/**
 * Gives a parameter a value. For a mistyped name, the config server suggests the nearest one.
 * @param {string} name
 * @param {Api.ParameterInfo[]} described
 * @param {{ parameter: string, value: string } | null} chosen `null`: the user types the name
 * @param {() => void} done
 */
export function parameter(name, described, chosen, done) {
  const find = (/** @type {string} */ text) => described.find((one) => one.name === text.toLowerCase());
  const nameOf = (/** @type {import("../parts/form.js").Values} */ values) =>
    chosen?.parameter ?? String(values.parameter).trim();
  const initial = chosen && chosen.value !== "(hidden)" ? chosen.value : "";
  const choices = (chosen && find(chosen.parameter)?.choices) ?? [];
  const isChoice = choices.includes(initial);
  return ask(chosen ? `Change ${chosen.parameter}` : "Set a parameter", {
    fields: [
      {
        name: "parameter",
        label: "Parameter",
        mono: true,
        suggestions: described.map((one) => one.name),
        hint: "A name of redis.conf.",
        when: () => !chosen,
      },
      {
        name: "value",
        label: "Value",
        initial,
        mono: true,
        ...(isChoice ? { type: "select", options: choices.map((choice) => [choice, choice]) } : { optional: true }),
        hint: "It holds for all nodes at once, and after each failover.",
      },
    ],
    below: (values) => {
      const about = find(nameOf(values));
      return [
        about ? parameterFacts(about) : null,
        about && values.value !== "" ? effectsOf(name, { set: { [nameOf(values)]: String(values.value) } }) : null,
      ];
    },
    submit: "Save",
    run: async (values) => {
      const { effects = [] } = await instances.change(name, { set: { [nameOf(values)]: String(values.value) } });
      done();
      return [`${nameOf(values)} is changed.`, ...effects].join(" ");
    },
  });
}

/** @param {Api.ParameterInfo} about */
const parameterFacts = (about) =>
  note(
    "info",
    h("p", null, prose(about.description)),
    h("p", null, "Allowed: ", prose(about.allowed)),
    h("p", null, "Default: ", about.default ? h("code", null, about.default) : "empty"),
  );

/**
 * @param {string} name
 * @param {string} parameter
 * @param {() => void} done
 */
export const reset = (name, parameter, done) =>
  ask(`Give ${parameter} its default`, {
    fields: [],
    about: () => h("p", null, `All nodes of ${name} use the default again.`),
    below: () => effectsOf(name, { unset: [parameter] }),
    submit: "Use the default",
    run: async () => {
      await instances.change(name, { unset: [parameter] });
      done();
    },
  });

/** What applications usually need, as rules of ACL SETUSER. @type {[string, string, string, string[]][]} */
const RIGHTS = [
  [
    "write",
    "Read and write",
    "All commands on data, none that endanger the server.",
    ["+@all", "-@admin", "-@dangerous", "+info", "+keys", "+sort"],
  ],
  ["read", "Read only", "Commands that change nothing.", ["+@read", "+@connection", "+@pubsub", "-@dangerous"]],
  ["all", "Everything", "Also FLUSHALL, CONFIG and ACL.", ["+@all"]],
  ["rules", "By rules", "As ACL SETUSER takes them.", []],
];

/**
 * @param {string} name
 * @param {string | null} user `null`: a new one
 * @param {() => void} done
 */
export const user = (name, user, done) =>
  ask(user ? `Change user ${user}` : "New user", {
    fields: [
      ...(user ? [] : [/** @type {import("../parts/form.js").Field} */ ({ name: "name", label: "Name", mono: true })]),
      {
        name: "password",
        label: user ? "New password" : "Password",
        type: "password",
        autocomplete: "new-password",
        optional: user !== null,
        hint: user ? "Empty: the present one stays. A new one takes its place." : "",
      },
      {
        name: "rights",
        label: "May do",
        type: "choice",
        initial: user ? "rules" : "write",
        options: RIGHTS.map(([id, label, about]) => [id, label, about]),
      },
      {
        name: "keys",
        label: "Keys",
        initial: "*",
        mono: true,
        hint: "Patterns, a space between them: cart:* user:*",
        when: ({ rights }) => rights !== "rules",
      },
      {
        name: "rules",
        label: "Rules",
        mono: true,
        optional: user !== null,
        placeholder: "~cart:* +@read -@dangerous",
        hint: "They are added to those that the user has.",
        when: ({ rights }) => rights === "rules",
      },
    ],
    submit: "Save",
    run: async (values) => {
      const own = RIGHTS.find(([id]) => id === values.rights)?.[3] ?? [];
      const words = (/** @type {string | boolean} */ text) => String(text).split(/\s+/).filter(Boolean);
      const keys = words(values.keys).map((pattern) => `~${pattern}`);
      const rights = values.rights === "rules" ? words(values.rules) : ["resetkeys", ...keys, "-@all", ...own];
      const password = values.password ? ["resetpass", `>${values.password}`] : [];
      const rules = [...(user ? [] : ["on"]), ...password, ...rights];
      const { effects = [] } = await instances.change(name, { users: [{ name: user ?? String(values.name), rules }] });
      done();
      return ["The user is saved.", ...effects].join(" ");
    },
  });

/**
 * @param {string} name
 * @param {string} user
 * @param {() => void} done
 */
export const removeUser = (name, user, done) =>
  ask(`Delete user ${user}`, {
    fields: [],
    about: () => note("look", `Clients that are connected as ${user} lose their connections.`),
    submit: "Delete the user",
    danger: true,
    run: async () => {
      await instances.change(name, { users: [{ name: user, rules: null }] });
      done();
    },
  });

/** @param {Api.InstanceStatus} instance */
export const port = (instance) =>
  ask(`Port of ${instance.name}`, {
    fields: [
      {
        name: "port",
        label: "Port",
        type: "number",
        min: 1,
        max: 65535,
        initial: instance.endpoint.split(":").at(-1),
      },
    ],
    about: () => note("look", "Clients lose their connections, and find the instance at the new port only."),
    submit: "Move it",
    run: async ({ port }) => {
      await instances.change(instance.name, { port: Number(port) });
      return `${instance.name} is at port ${port} now.`;
    },
  });

/** @param {Api.InstanceStatus} instance */
export const vip = (instance) =>
  ask(`Moving address of ${instance.name}`, {
    fields: [
      {
        name: "address",
        label: "IPv4 address",
        initial: instance.vip?.address ?? "",
        optional: true,
        mono: true,
        hint: "It moves to the hosts that serve. Empty: clients use the addresses of the hosts.",
      },
      {
        name: "routed",
        label: "Routed",
        type: "check",
        initial: instance.vip?.routed ?? instance.edition === "cluster",
        hint: "The address is outside the networks of the hosts, and routing software there announces it.",
      },
    ],
    about: () => note("look", "Clients lose their connections, and find the instance at the new address only."),
    submit: "Move it",
    run: async ({ address, routed }) => {
      const bind = address ? `${routed ? "routed" : "vip"}:${address}` : "host";
      const changed = await instances.change(instance.name, { bind });
      return `${instance.name} is at ${changed.endpoint} now.`;
    },
  });

/** @param {Api.InstanceStatus} instance */
export function vipText({ vip }) {
  if (!vip) return "none";
  return `${vip.address}${vip.routed ? ", routed" : ""}, on ${vip.hosts.join(", ") || "no host"}`;
}

/**
 * @param {Api.InstanceStatus} instance
 * @param {Api.Spec[]} specs
 * @param {string} present
 * @param {() => void} done
 */
export const spec = (instance, specs, present, done) =>
  ask(`Specification of ${instance.name}`, {
    fields: [
      {
        name: "spec",
        label: "Specification",
        type: "select",
        initial: present,
        optional: true,
        options: [
          ["", "None: no limits"],
          ...specs.map((one) => /** @type {[string, string]} */ ([one.name, `${one.name}: ${specText(one)}`])),
        ],
        hint: "The limits hold at once. The number of shards, replicas and proxies follows while clients work.",
      },
      FORCE,
    ],
    below: ({ spec, force }) => effectsOf(instance.name, { spec: String(spec), force: force === true }),
    submit: "Save",
    run: async ({ spec, force }) => {
      await instances.change(instance.name, { spec: String(spec), force: force === true });
      done();
    },
  });

/** @param {Api.Spec} spec */
export function specText(spec) {
  const parts = [
    format.bytes(spec.memory),
    spec.shards > 1 ? format.plural(spec.shards, "shard") : "",
    spec.connections ? `${format.count(spec.connections)} clients` : "",
  ];
  return parts.filter(Boolean).join(", ");
}

/** @param {Api.InstanceStatus} instance */
export function edition(instance) {
  const isCluster = instance.edition === "cluster";
  return ask(isCluster ? `Let ${instance.name} do without proxies` : `Give ${instance.name} proxies`, {
    fields: isCluster ? [] : [{ name: "proxies", label: "Proxies", type: "number", min: 1, max: 1024, initial: "2" }],
    about: () =>
      note(
        "look",
        h(
          "p",
          null,
          isCluster
            ? "Clients connect to the master again. This needs an instance with one shard."
            : "From then on it can have any number of shards. Applications need no change, unless a warning below says so.",
        ),
        h("p", null, "The address stays. Clients lose their connections once."),
      ),
    below: () => effectsOf(instance.name, { edition: isCluster ? "standard" : "cluster" }),
    submit: isCluster ? "Change to the standard edition" : "Change to the cluster edition",
    confirm: instance.name,
    run: async ({ proxies }) => {
      await instances.change(
        instance.name,
        isCluster ? { edition: "standard" } : { edition: "cluster", proxies: Number(proxies) },
      );
      return "The edition changes while clients work.";
    },
  });
}

/** @param {Api.InstanceStatus} instance */
export const zone = (instance) =>
  ask(`Zones of ${instance.name}`, {
    fields: [{ ...ZONES_FIELD, initial: zonesText(instance) }],
    submit: "Save",
    run: async (values) => {
      const zones = parseZones(String(values.zones));
      if (zones.length > 1 || instance.standby_zone)
        await instances.change(instance.name, { zones: zones.length > 1 ? zones : [] });
      if (zones.length < 2) await instances.change(instance.name, { prefer_zone: zones[0] ?? "" });
    },
  });

/** @param {Api.InstanceStatus} instance */
export const zonesText = (instance) => [instance.prefer_zone, instance.standby_zone].filter(Boolean).join(", ");
