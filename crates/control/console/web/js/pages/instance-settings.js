// Parameters of an instance with their history, its shape, and its end.
import { autoscale, autoscalingText } from "../actions/growth.js";
import * as actions from "../actions/instance.js";
import * as change from "../actions/settings.js";
import * as tls from "../actions/tls.js";
import * as data from "../api/data.js";
import * as instances from "../api/instances.js";
import { fromText, quoted } from "../core/bytes.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { may, obstacle, seesData } from "../core/session.js";
import { h } from "../core/view.js";
import { button, facts, note, prose, section, shown } from "../parts/basics.js";
import { labels } from "../parts/labels.js";
import { table } from "../parts/table.js";

/** Rows of parameters with their default that are shown at first. The search finds the others. */
const DEFAULTS_SHOWN = 12;

/**
 * All parameters as a node has them. Empty if the user may not send CONFIG GET.
 * @param {string} name
 * @returns {Promise<Record<string, string>>}
 */
async function effective(name) {
  if (!may("operator") || !seesData()) return {};
  try {
    const { reply } = await data.command(name, { words: ["CONFIG", "GET", "*"].map(fromText) });
    if (typeof reply !== "object") return {};
    const pairs = "map" in reply ? reply.map : "array" in reply ? pairsOf(reply.array) : [];
    return Object.fromEntries(pairs.map(([key, value]) => [bulkText(key), bulkText(value)]));
  } catch {
    return {};
  }
}

/** @param {Api.Reply[]} list @returns {[Api.Reply, Api.Reply][]} */
const pairsOf = (list) =>
  Array.from({ length: Math.floor(list.length / 2) }, (_, at) => [list[2 * at], list[2 * at + 1]]);

/** @param {Api.Reply} reply */
const bulkText = (reply) => (typeof reply === "object" && "bulk" in reply ? quoted(reply.bulk) : "");

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self, { values: { name } }) => {
  feeds.status.use(self);
  const settings = feed(self, () => instances.settings(name), 15_000);
  const all = feed(self, () => effective(name));
  const described = feed(self, () => instances.parameters());
  const specs = feed(self, () => instances.specs());
  const again = () => {
    void settings.now();
    void all.now();
  };

  return () => {
    const instance = feeds.instance(name);
    if (!instance) return null;
    return h(
      "div",
      { class: "page" },
      may("operator") ? null : note("info", obstacle("operator")),
      h(
        "div",
        { class: "columns wide-first" },
        section(
          "Parameters",
          shown(
            settings,
            (found) => parameters(name, found, { described: described.value ?? [], effective: all.value ?? {} }, again),
            8,
          ),
          {
            flush: true,
            actions: may("operator")
              ? button("Set a parameter…", () => change.parameter(name, described.value ?? [], null, again), {
                  small: true,
                })
              : null,
          },
        ),
        h(
          "div",
          { class: "stack" },
          section("Size and address", shape(instance, settings.value, specs.value ?? [], again)),
          may("administrator")
            ? section(
                "Delete",
                h(
                  "div",
                  { class: "stack" },
                  h("p", null, "A deleted instance can come back for 7 days."),
                  h(
                    "p",
                    null,
                    button("Delete the instance…", () => actions.removeInstance(instance), {
                      kind: "danger",
                    }),
                  ),
                ),
              )
            : null,
        ),
      ),
      section("History", shown(settings, history), { flush: true }),
    );
  };
};

/**
 * @param {string} name
 * @param {Api.InstanceSettings} settings
 * @param {{ described: Api.ParameterInfo[], effective: Record<string, string> }} known
 * @param {() => void} again
 */
function parameters(name, { params }, { described, effective }, again) {
  const byName = new Map(described.map((one) => [one.name, one]));
  const rows = [...new Set([...Object.keys(params), ...byName.keys()])].map((parameter) => ({
    parameter,
    about: byName.get(parameter),
    value: params[parameter] ?? effective[parameter] ?? byName.get(parameter)?.default ?? "",
    isSet: parameter in params && params[parameter] !== byName.get(parameter)?.default,
  }));
  /** @type {import("../parts/table.js").Column<typeof rows[0]>[]} */
  const columns = [
    {
      title: "Parameter",
      name: true,
      class: "wide",
      by: (row) => row.parameter,
      show: ({ parameter, about }) =>
        h(
          "div",
          { class: "described" },
          h("span", { class: "mono" }, parameter),
          about ? h("span", { class: "muted block" }, prose(about.description)) : null,
        ),
    },
    {
      title: "Value",
      class: "wide",
      show: ({ value, about }) =>
        h(
          "div",
          { class: "described" },
          value ? h("span", { class: "mono" }, value) : h("span", { class: "muted" }, "empty"),
          about ? h("span", { class: "muted block" }, "Allowed: ", prose(about.allowed)) : null,
        ),
    },
    {
      title: "From",
      by: (row) => (row.isSet ? 0 : 1),
      show: (row) => (row.isSet ? "this instance" : h("span", { class: "muted" }, "default")),
    },
  ];
  if (may("operator")) {
    const buttons = (/** @type {typeof rows[0]} */ row) => [
      button("Change…", () => change.parameter(name, described, row, again), {
        small: true,
        kind: "quiet",
      }),
      row.isSet
        ? button("Default…", () => change.reset(name, row.parameter, again), { small: true, kind: "quiet" })
        : null,
    ];
    // The file of users is for administrators, like the users themselves.
    const mayChange = (/** @type {typeof rows[0]} */ row) => row.parameter !== "aclfile" || may("administrator");
    columns.push({ title: "", class: "buttons", show: (row) => (mayChange(row) ? buttons(row) : null) });
  }
  return table({
    label: "Parameters",
    rows,
    columns,
    key: (row) => row.parameter,
    text: (row) => `${row.parameter} ${row.value} ${row.about?.description ?? ""}`,
    find: "Find a parameter",
    sort: [2, false],
    first: Object.keys(params).length + DEFAULTS_SHOWN,
    empty: "All parameters have their defaults.",
  });
}

/**
 * @param {Api.InstanceStatus} instance
 * @param {Api.InstanceSettings | undefined} settings
 * @param {Api.Spec[]} specs
 * @param {() => void} again
 */
function shape(instance, settings, specs, again) {
  const canChange = may("operator");
  const row = (/** @type {string} */ label, /** @type {View.Child} */ value, /** @type {(() => void) | null} */ act) =>
    /** @type {[string, View.Child]} */ ([
      label,
      h(
        "span",
        { class: "with-button" },
        h("span", null, value),
        canChange && act ? button("Change…", act, { small: true, kind: "quiet" }) : null,
      ),
    ]);
  const spec = settings?.spec;
  const replicas = Math.max(0, (instance.shards[0]?.nodes.length ?? 1) - 1);
  const size = [
    format.plural(instance.shards.length, "shard"),
    format.plural(replicas, "replica"),
    instance.proxies.length > 0 ? format.plural(instance.proxies.length, "proxy", "proxies") : "",
  ];
  return facts([
    row("Edition", instance.becomes ? `${instance.edition}, becomes ${instance.becomes}` : instance.edition, () =>
      change.edition(instance),
    ),
    row("Size", size.filter(Boolean).join(", "), instance.edition === "cluster" ? () => actions.scale(instance) : null),
    row("Autoscaling", autoscalingText(instance), () => autoscale(instance)),
    row("Specification", spec ? `${spec.name}: ${change.specText(spec)}` : "none", () =>
      change.spec(instance, specs, spec?.name ?? "", again),
    ),
    row("Durability", instance.durability, () => change.durability(instance, again)),
    row("Address", h("span", { class: "mono" }, instance.endpoint), () => change.port(instance)),
    row("TLS", tls.modeOf(instance), settings ? () => tls.change(instance, settings.params, again) : null),
    row("Zones", change.zonesText(instance) || "any", () => change.zone(instance)),
    row("Moving address", change.vipText(instance), () => change.vip(instance)),
    row("Labels", labels(instance) ?? "none", () => change.labels(instance)),
  ]);
}

/** @param {Api.InstanceSettings} settings */
const history = ({ changes }) =>
  table({
    label: "Changes of parameters and users",
    rows: [...changes].reverse().map((one, at) => ({ ...one, at })),
    key: (one) => one.at,
    text: (one) => `${one.what} ${one.by}`,
    find: "Find a change",
    empty: "Nothing was changed yet.",
    columns: [
      { title: "Time", show: (one) => h("time", { title: format.ago(one.at_ms) }, format.time(one.at_ms)) },
      { title: "Change", name: true, class: "wide", show: (one) => one.what },
      { title: "By", show: (one) => one.by },
    ],
  });
