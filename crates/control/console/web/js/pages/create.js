// A new instance: empty, or with the data of a running server.
import * as instances from "../api/instances.js";
import { specText } from "../actions/settings.js";
import * as tls from "../actions/tls.js";
import { splitAddress } from "../core/address.js";
import * as feeds from "../core/feeds.js";
import { feed } from "../core/live.js";
import { go, link } from "../core/router.js";
import { seesData } from "../core/session.js";
import { h, part } from "../core/view.js";
import { section } from "../parts/basics.js";
import { Form } from "../parts/form.js";
import { toast } from "../parts/toast.js";
import { ZONES_FIELD, parseZones } from "../parts/zones.js";

const PORT_FIRST = 6379;

/** @typedef {import("../parts/form.js").Values} Values */

/** The next port that no instance has. */
function nextPort() {
  const taken = new Set(
    (feeds.status.value?.instances ?? []).flatMap((one) => [splitAddress(one.endpoint).port, one.tls_port]),
  );
  let port = PORT_FIRST;
  while (taken.has(port)) port += 1;
  return port;
}

/** @param {Values} values @returns {Api.CreateInstance} */
function requestOf(values) {
  /** @type {Record<string, string>} */
  const params = {
    ...(values.password ? { requirepass: String(values.password) } : {}),
    ...(values.no_disk === true ? { persistence: "none" } : {}),
    ...(values.tls === "off" ? {} : tls.changeOf(values, {}).set),
  };
  const common = {
    name: String(values.name),
    port: Number(values.port),
    durability: /** @type {Api.Durability} */ (values.durability),
    params: { ...params, ...(values.memory ? { maxmemory: String(values.memory) } : {}) },
    ...(values.share_hosts === true ? { share_hosts: true } : {}),
    ...(values.zones ? { zones: parseZones(String(values.zones)) } : {}),
  };
  if (values.spec) return { ...common, spec: String(values.spec), params };
  const edition = /** @type {Api.Edition} */ (values.edition);
  const replicas = edition === "single" ? {} : { replicas: Number(values.replicas) };
  return {
    ...common,
    edition,
    ...replicas,
    ...(edition === "cluster" ? { shards: Number(values.shards), proxies: Number(values.proxies) } : {}),
  };
}

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  feeds.status.use(self);
  const specs = feed(self, () => instances.specs());
  const create = async (/** @type {Values} */ values) => {
    const made = await instances.create(requestOf(values));
    toast(`${made.name} is being created.`);
    await feeds.status.now();
    const { name } = made;
    if (values.begin === "migrate") go(link("/instances/{name}/migration", { name, start: true }));
    else go(link("/instances/{name}", { name }));
  };
  return () => {
    const head = h("div", { class: "title" }, h("h1", null, "New instance"));
    if (!feeds.status.value) return h("div", { class: "page" }, head);
    return h(
      "div",
      { class: "page narrow" },
      head,
      section(
        "What it is",
        part(Form, { fields: fields(specs.value ?? []), submit: "Create the instance", run: create }),
      ),
    );
  };
};

/** @typedef {import("../parts/form.js").Field} Field */

/** @param {Api.Spec[]} specs */
const fields = (specs) => [
  ...nameFields(specs),
  ...sizeFields(),
  ...safetyFields(),
  ...tls.fields("off", {}),
  ...dataFields(),
];

/**
 * @param {Api.Spec[]} specs
 * @returns {Field[]}
 */
const nameFields = (specs) => [
  { name: "name", label: "Name", mono: true, hint: "Lowercase letters, digits and hyphens.", check: checkName },
  { name: "port", label: "Port", type: "number", min: 1, max: 65535, initial: String(nextPort()) },
  {
    name: "password",
    label: "Password of its clients",
    type: "password",
    autocomplete: "new-password",
    optional: true,
    hint: "For the user default. Without a password or an allow-list, clients on other hosts are refused.",
  },
  {
    name: "spec",
    label: "Specification",
    type: "select",
    optional: true,
    options: [["", "None: choose the size below"], ...specs.map(specOption)],
  },
];

/** @param {string} name */
const checkName = (name) =>
  /^[a-z][a-z0-9-]{0,47}$/.test(name) ? "" : "1 to 48 lowercase letters, digits and hyphens, starting with a letter.";

/**
 * @param {Api.Spec} spec
 * @returns {[string, string]}
 */
const specOption = (spec) => [spec.name, `${spec.name}: ${specText(spec)}`];

/** @returns {Field[]} */
function sizeFields() {
  const isShaped = (/** @type {Values} */ values) => !values.spec;
  const isCluster = (/** @type {Values} */ values) => isShaped(values) && values.edition === "cluster";
  const hasReplicas = (/** @type {Values} */ values) => isShaped(values) && values.edition !== "single";
  return [
    {
      name: "edition",
      label: "Edition",
      type: "choice",
      when: isShaped,
      options: [
        ["standard", "Standard", "A master with replicas that take over when it fails."],
        [
          "cluster",
          "Cluster",
          "Several masters behind proxies, for more memory and more commands than one core can do.",
        ],
        ["single", "Single", "One node. When its host fails, nobody serves until it is back."],
      ],
    },
    { name: "shards", label: "Shards", type: "number", min: 1, max: 1024, initial: "3", when: isCluster },
    {
      name: "replicas",
      label: "Replicas of each master",
      type: "number",
      min: 0,
      max: 5,
      initial: "1",
      when: hasReplicas,
    },
    { name: "proxies", label: "Proxies", type: "number", min: 1, max: 1024, initial: "2", when: isCluster },
    {
      name: "memory",
      label: "Memory of each node (maxmemory)",
      optional: true,
      mono: true,
      placeholder: "2gb",
      hint: "Empty: as much as the host has.",
      when: isShaped,
    },
  ];
}

/** @returns {Field[]} */
const safetyFields = () => [
  {
    name: "durability",
    label: "Durability",
    type: "select",
    options: [
      ["async", "async: fastest"],
      ["sync", "sync: an acknowledged write survives any failover"],
      ["strict", "strict: as sync, and no write without a replica"],
    ],
  },
  {
    name: "no_disk",
    label: "A cache without a disk",
    type: "check",
    hint: "No backups. A shard is empty after all its nodes have restarted at once.",
  },
  {
    ...ZONES_FIELD,
    hint: "Two zones: the first has the masters, the second a full copy. Empty: any zone.",
    when: () => feeds.status.value?.hosts.some((host) => host.zone) ?? false,
  },
  {
    name: "share_hosts",
    label: "Nodes may share a host",
    type: "check",
    hint: "Needed where there are fewer hosts than nodes. When a shared host fails, more than one node is gone.",
  },
];

/** @returns {Field[]} */
const dataFields = () => [
  {
    name: "begin",
    label: "It begins",
    type: "choice",
    options: [
      ["empty", "Empty"],
      [
        "migrate",
        "With the data of a running server",
        "The next step starts a migration from Redis, Valkey or Redis Cluster. After the cutover you can still go back.",
      ],
    ],
    when: seesData,
  },
];
