// Alarms of the cluster or of one instance: raised and ended alarms, rules, contacts and silences.
import * as operation from "../api/operation.js";
import { sentence } from "../core/api.js";
import * as clock from "../core/clock.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { link } from "../core/router.js";
import { may, mayForCluster } from "../core/session.js";
import { h } from "../core/view.js";
import { badge, button, empty, note, prose, section, shown, tag, when } from "../parts/basics.js";
import { act, ask } from "../parts/form.js";
import { instanceSelect } from "../parts/instance-select.js";
import { table } from "../parts/table.js";
import { toast } from "../parts/toast.js";

/** @type {Record<Api.Severity, "well" | "look" | "down" | "idle">} */
const MARKS = { info: "idle", warning: "look", critical: "down" };
const SEVERITIES = /** @type {[Api.Severity, string][]} */ ([
  ["info", "info: look within days"],
  ["warning", "warning: clients may soon notice"],
  ["critical", "critical: clients or data are in danger"],
]);

/** @param {Api.Severity} severity */
const severityBadge = (severity) => badge(MARKS[severity], severity);

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  feeds.alarms.use(self);
  feeds.status.use(self);
  const contacts = feed(self, () => (mayForCluster("operator") ? operation.contacts() : Promise.resolve([])), 15_000);
  const again = () => {
    void feeds.alarms.now();
    void contacts.now();
  };
  return ({ values, query }) => {
    const name = values.name ?? query.get("instance") ?? "";
    const isOwn = (/** @type {Api.Alarm} */ alarm) => !name || alarm.instance === name;
    const receives = (/** @type {Api.Contact} */ { instances = [] }) =>
      !name || instances.length === 0 || instances.includes(name);
    const content = (/** @type {Api.Alarms} */ alarms) => {
      const silent = alarms.silences.filter((one) => !name || !one.instance || one.instance === name);
      const over = alarms.over.filter(isOwn);
      return [
        raised(alarms.raised.filter(isOwn), again),
        silent.length > 0 &&
          section("Silences", silences(silent, again), {
            flush: true,
            about: "No messages are sent about these alarms",
          }),
        mayForCluster("operator") &&
          section(
            "Contacts",
            shown(contacts, (found) => contactTable(found.filter(receives), again)),
            {
              flush: true,
              about: name ? `Who receives the alarms of ${name}` : "Who receives alarms",
              actions:
                may("administrator") && button("Add…", () => addContact(name, again), { small: true, icon: "plus" }),
            },
          ),
        section("Rules", ruleTable(alarms, name, again), {
          flush: true,
          about: name ? `A change here applies to ${name} only` : "What raises an alarm",
        }),
        over.length > 0 && section("Over", overTable(over), { flush: true }),
      ];
    };
    const title = h(
      "div",
      { class: "title" },
      h("h1", null, "Alarms"),
      h("div", { class: "actions" }, instanceSelect(name)),
    );
    return h("div", { class: "page" }, values.name ? null : title, shown(feeds.alarms, content, 8));
  };
};

/**
 * @param {Api.Alarm[]} alarms
 * @param {() => void} again
 */
function raised(alarms, again) {
  if (alarms.length === 0)
    return h(
      "section",
      { class: "panel" },
      empty("No alarm is raised", "All is healthy. The rules below say what is watched."),
    );
  const one = (/** @type {Api.Alarm} */ alarm) =>
    h(
      "li",
      { key: alarm.number, class: ["alarm", MARKS[alarm.severity]] },
      h(
        "div",
        null,
        h("p", { class: "what" }, severityBadge(alarm.severity), h("strong", null, prose(alarm.message))),
        h("p", null, prose(alarm.means)),
        h("p", null, h("span", { class: "muted" }, "What to do: "), prose(alarm.advice)),
        h(
          "p",
          { class: "muted" },
          "Raised ",
          when(alarm.since_ms),
          alarm.instance
            ? [" · instance ", h("a", { href: link("/instances/{name}", { name: alarm.instance }) }, alarm.instance)]
            : null,
          alarm.subject && alarm.subject !== alarm.instance ? ` · ${alarm.subject}` : null,
          ` · rule ${alarm.rule}`,
          alarm.silenced ? tag("silenced") : null,
        ),
      ),
      may("operator") && !alarm.silenced
        ? button("Silence…", () => silence(alarm.rule, alarm.instance ?? "", again), { small: true })
        : null,
    );
  return h("ul", { class: "alarms" }, alarms.map(one));
}

/**
 * @param {string} rule
 * @param {string} instance
 * @param {() => void} again
 */
const silence = (rule, instance, again) =>
  ask("Silence alarms", {
    fields: [
      {
        name: "scope",
        label: "Which",
        type: "choice",
        options: [
          ["one", `${rule}${instance ? ` of ${instance}` : ""}`],
          ["instance", instance ? `All alarms of ${instance}` : "All alarms"],
        ],
      },
      {
        name: "for",
        label: "For",
        initial: "2h",
        hint: "Such as 30m, 2h or 3d.",
        check: (text) => (format.parseDuration(text) ? "" : "Such as 30m, 1h30m or 3 days."),
      },
      { name: "why", label: "Why", optional: true, hint: "Others see it." },
    ],
    about: () => note("info", "The alarms are still shown here. Nobody gets a message of them."),
    submit: "Silence",
    run: async (values) => {
      const until_ms = clock.now() + (format.parseDuration(String(values.for)) ?? 0);
      await operation.silence({
        rule: values.scope === "one" ? rule : "",
        instance,
        until_ms,
        why: String(values.why),
      });
      again();
    },
  });

/**
 * @param {Api.Silence[]} rows
 * @param {() => void} again
 */
const silences = (rows, again) =>
  table({
    label: "Silences",
    rows,
    key: (one) => one.id,
    columns: [
      { title: "Rule", name: true, show: (one) => one.rule || "all" },
      { title: "Instance", show: (one) => one.instance || "all" },
      {
        title: "Until",
        show: (one) => h("span", { title: format.time(one.until_ms) }, format.ago(one.until_ms)),
      },
      { title: "Why", class: "wide", show: (one) => one.why || "–" },
      { title: "By", show: (one) => one.by },
      {
        title: "",
        class: "buttons",
        show: (one) =>
          may("operator")
            ? button("End", () => void act(() => operation.endSilence(one.id).then(again)), {
                small: true,
                kind: "quiet",
              })
            : null,
      },
    ],
  });

/**
 * @param {Api.Contact[]} rows
 * @param {() => void} again
 */
function contactTable(rows, again) {
  const remove = (/** @type {Api.Contact} */ one) =>
    ask(`Remove ${one.to}${one.name ? ` (${one.name})` : ""}`, {
      fields: [],
      about: () => h("p", null, "This contact receives no more alarms."),
      submit: "Remove",
      danger: true,
      run: async () => void (await operation.removeContact(one.id), again()),
    });
  const test = async (/** @type {Api.Contact} */ one) => {
    const { trouble } = await operation.testContact(one.id);
    if (trouble) toast(`The test message did not arrive at ${one.to}`, "down", sentence(trouble));
    else toast(`The test message arrived at ${one.to}`);
    again();
  };
  return table({
    label: "Contacts",
    rows,
    key: (one) => one.id,
    empty: "Nobody receives these alarms. Add a webhook or an email address.",
    columns: [
      { title: "Name", show: (one) => one.name || "–" },
      { title: "Kind", show: (one) => (one.format ? `${one.kind} (${one.format})` : one.kind) },
      { title: "To", name: true, class: "wide", show: (one) => one.to },
      { title: "From severity", show: (one) => one.severity },
      { title: "Instances", class: "wide", show: (one) => one.instances?.join(", ") || "all" },
      {
        title: "State",
        class: "wide",
        show: (one) => (one.trouble ? badge("look", prose(one.trouble)) : badge("well", "working")),
      },
      {
        title: "",
        class: "buttons",
        show: (one) =>
          may("administrator")
            ? [
                button("Send a test", () => void act(() => test(one)), { small: true, kind: "quiet" }),
                button("Remove…", () => remove(one), { small: true, kind: "quiet" }),
              ]
            : null,
      },
    ],
  });
}

/** @type {[string, string][]} */
const FORMATS = [
  ["", "By the address"],
  ["json", "JSON"],
  ["slack", "Slack"],
  ["discord", "Discord"],
  ["teams", "Teams"],
  ["google-chat", "Google Chat"],
  ["telegram", "Telegram"],
  ["pagerduty", "PagerDuty"],
];

/**
 * The options of a webhook, as far as the form has any.
 * @param {unknown} format
 * @param {unknown} header
 */
function options(format, header) {
  const [name = "", ...value] = String(header ?? "").split(":");
  return {
    ...(format ? { format: /** @type {Api.WebhookFormat} */ (format) } : {}),
    ...(name ? { headers: { [name.trim()]: value.join(":").trim() } } : {}),
  };
}

/**
 * @param {string} instance empty: all instances
 * @param {() => void} again
 */
const addContact = (instance, again) =>
  ask("Add a contact", {
    fields: [
      {
        name: "kind",
        label: "How",
        type: "choice",
        options: [
          ["webhook", "Webhook", "JSON by POST: chat programs and pagers take it."],
          ["email", "Email", "Needs a mail server: see Settings."],
        ],
      },
      {
        name: "webhook",
        label: "Address",
        placeholder: "https://hooks.example.com/...",
        when: ({ kind }) => kind === "webhook",
        mono: true,
      },
      {
        name: "format",
        label: "Format",
        type: "select",
        optional: true,
        options: FORMATS,
        hint: "Telegram needs ?chat_id= in the address, PagerDuty ?routing_key=.",
        when: ({ kind }) => kind === "webhook",
      },
      {
        name: "header",
        label: "Header",
        optional: true,
        placeholder: "Authorization: Bearer ...",
        check: (text) => (!text || text.includes(":") ? "" : "Write it as Name: value."),
        when: ({ kind }) => kind === "webhook",
        mono: true,
      },
      {
        name: "email",
        label: "Address",
        type: "email",
        placeholder: "ops@example.com",
        when: ({ kind }) => kind === "email",
      },
      { name: "severity", label: "From severity", type: "select", initial: "warning", options: SEVERITIES },
      {
        name: "instances",
        label: "Instances",
        initial: instance,
        optional: true,
        mono: true,
        hint: "Names, separated by spaces. Empty: all alarms, including those of hosts.",
      },
      { name: "name", label: "Name", optional: true, hint: "Tells it from others at the same host." },
    ],
    submit: "Add",
    run: async (values) => {
      const severity = /** @type {Api.Severity} */ (values.severity);
      const instances = String(values.instances)
        .split(/[\s,]+/)
        .filter(Boolean);
      const common = { severity, name: String(values.name), ...(instances.length > 0 ? { instances } : {}) };
      await operation.addContact(
        values.kind === "email"
          ? { email: String(values.email), ...common }
          : { webhook: String(values.webhook), ...common, ...options(values.format, values.header) },
      );
      again();
      return "Send a test to see whether it arrives.";
    },
  });

/**
 * @param {Api.Alarms} alarms
 * @param {string} instance empty: the rules of the cluster
 * @param {() => void} again
 */
function ruleTable({ rules, instance_rules: changed = [] }, instance, again) {
  const changesOf = (/** @type {Api.AlarmRule} */ rule) => changed.filter((one) => one.name === rule.name);
  const inEffect = (/** @type {Api.AlarmRule} */ rule) =>
    changesOf(rule).find((one) => one.instance === instance) ?? rule;
  const rows = instance ? rules.filter((rule) => rule.per_instance).map(inEffect) : rules;
  const differences = (/** @type {Api.AlarmRule} */ rule) =>
    changesOf(rule).map(({ instance: name }, at) => [
      at > 0 ? ", " : "",
      h("a", { href: link("/alarms", { instance: name }) }, name),
    ]);
  const scope = instance ? { instance } : {};
  const save = (/** @type {Api.AlarmRule} */ rule, /** @type {Api.ChangeAlarm} */ change) =>
    operation.changeAlarm(rule.name, { ...change, ...scope }).then(again);
  /** @type {import("../parts/table.js").Column<Api.AlarmRule>[]} */
  const columns = [
    { title: "Rule", name: true, by: (one) => one.name, show: (one) => one.name },
    { title: "Raised when", class: "wide", show: (one) => one.about },
    {
      title: "Severity",
      by: (one) => one.severity,
      show: (one) => (one.on ? severityBadge(one.severity) : h("span", { class: "muted" }, "off")),
    },
    instance
      ? {
          title: "From",
          by: (one) => (one.instance ? 0 : 1),
          show: (one) => (one.instance ? "this instance" : h("span", { class: "muted" }, "cluster")),
        }
      : { title: "Differs for", class: "wide", show: (one) => (changesOf(one).length > 0 ? differences(one) : "–") },
  ];
  if (instance ? may("operator") : mayForCluster("operator")) {
    columns.push({
      title: "",
      class: "buttons",
      show: (one) => [
        button("Change…", () => changeRule(one, instance, (change) => save(one, change)), {
          small: true,
          kind: "quiet",
        }),
        button(one.on ? "Switch off" : "Switch on", () => void act(() => save(one, { on: !one.on })), {
          small: true,
          kind: "quiet",
        }),
      ],
    });
  }
  return table({
    label: "Rules",
    rows,
    columns,
    key: (one) => one.name,
    text: (one) => `${one.name} ${one.about}`,
    find: "Find a rule",
  });
}

/**
 * @param {Api.AlarmRule} rule
 * @param {string} instance empty: the rule of the cluster
 * @param {(change: Api.ChangeAlarm) => Promise<void>} save
 */
const changeRule = (rule, instance, save) =>
  ask(`Rule ${rule.name}${instance ? ` of ${instance}` : ""}`, {
    fields: [
      ...(rule.threshold === null || rule.threshold === undefined
        ? []
        : [
            /** @type {import("../parts/form.js").Field} */ ({
              name: "threshold",
              label: `Threshold, ${rule.unit}`,
              initial: String(rule.threshold),
              check: (value) => (Number.isNaN(Number(value)) ? "A number." : ""),
            }),
          ]),
      { name: "seconds", label: "For how many seconds", type: "number", min: 0, initial: String(rule.seconds) },
      { name: "severity", label: "Severity", type: "select", initial: rule.severity, options: SEVERITIES },
      {
        name: "reset",
        label: instance ? "Follow the rule of the cluster again" : "Take all changes of this rule back",
        type: "check",
      },
    ],
    about: () => h("p", null, `It is raised when ${rule.about}.`),
    submit: "Save",
    run: async (values) => {
      const threshold = values.threshold === undefined ? {} : { threshold: Number(values.threshold) };
      const severity = /** @type {Api.Severity} */ (values.severity);
      // Rules about single events refuse any duration, so an unchanged one is not sent.
      const seconds = Number(values.seconds) === rule.seconds ? {} : { seconds: Number(values.seconds) };
      await save(values.reset === true ? { default: true } : { ...threshold, ...seconds, severity });
    },
  });

/** @param {Api.Alarm[]} rows */
const overTable = (rows) =>
  table({
    label: "Alarms that are over",
    rows,
    key: (one) => one.number,
    text: (one) => `${one.message} ${one.rule} ${one.instance ?? ""}`,
    find: "Find an alarm",
    columns: [
      { title: "Began", by: (one) => one.since_ms, show: (one) => format.time(one.since_ms) },
      {
        title: "Lasted",
        number: true,
        by: (one) => (one.until_ms ?? 0) - one.since_ms,
        show: (one) => format.duration((one.until_ms ?? 0) - one.since_ms),
      },
      { title: "What", name: true, class: "wide", show: (one) => prose(one.message) },
      { title: "Severity", show: (one) => severityBadge(one.severity) },
    ],
  });
