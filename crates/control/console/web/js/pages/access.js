// Who may use an instance: users with their rights, and networks from which clients may connect.
import * as change from "../actions/settings.js";
import * as instances from "../api/instances.js";
import * as operation from "../api/operation.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { isLimited, may, obstacle } from "../core/session.js";
import { h } from "../core/view.js";
import { badge, button, facts, note, prose, section, shown, tag } from "../parts/basics.js";
import { ask } from "../parts/form.js";
import { table } from "../parts/table.js";

/** @param {string | boolean} text */
const lines = (text) =>
  String(text)
    .split(/[\s,]+/)
    .filter(Boolean);

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self, { values: { name } }) => {
  const settings = feed(self, () => instances.settings(name), 15_000);
  const access = feed(self, () => operation.access(name), 15_000);
  const groups = feed(self, () => (isLimited() ? Promise.resolve({}) : operation.groups()), 30_000);
  const again = () => {
    void access.now();
    void groups.now();
  };
  return () => {
    const isAdmin = may("administrator");
    return h(
      "div",
      { class: "page" },
      (access.value?.warnings ?? []).map((text) => note("look", prose(text))),
      section(
        "Users",
        shown(settings, (found) => users(name, found, () => void settings.now())),
        {
          flush: true,
          about: "What clients sign in as, the same on all nodes",
          actions: isAdmin
            ? button("New user…", () => change.user(name, null, () => void settings.now()), {
                small: true,
                icon: "plus",
              })
            : null,
        },
      ),
      h(
        "div",
        { class: "columns" },
        section(
          "Networks",
          shown(access, (found) => networks(name, found, again)),
          {
            flush: true,
            actions: may("operator")
              ? button("Allow…", () => allow(name, groups.value ?? {}, again), {
                  small: true,
                  icon: "plus",
                })
              : null,
            about: obstacle("operator") || null,
          },
        ),
        h(
          "div",
          { class: "stack" },
          section(
            "Limits for each address",
            shown(access, ({ limits }) => limitFacts(limits)),
            {
              actions:
                may("operator") && access.value
                  ? button("Change…", () => access.value && changeLimits(name, access.value.limits, again), {
                      small: true,
                    })
                  : null,
            },
          ),
          !isLimited() &&
            section(
              "Groups",
              shown(groups, (found) => groupTable(found, again)),
              {
                flush: true,
                about: "Networks under a name, for all instances",
                actions: isAdmin ? button("New group…", () => editGroup(null, [], again), { small: true }) : null,
              },
            ),
        ),
      ),
    );
  };
};

/**
 * @param {string} name
 * @param {Api.InstanceSettings} settings
 * @param {() => void} again
 */
function users(name, settings, again) {
  const rows = Object.entries(settings.users).map(([user, rules]) => ({ user, rules }));
  const isOpen = (/** @type {string} */ rules) => /\bnopass\b/.test(rules) && /\bon\b/.test(rules);
  /** @type {import("../parts/table.js").Column<typeof rows[0]>[]} */
  const columns = [
    {
      title: "User",
      name: true,
      by: (row) => row.user,
      show: (row) => [row.user, isOpen(row.rules) ? badge("look", "no password") : null],
    },
    { title: "Rules", class: "wide mono", show: (row) => row.rules },
  ];
  if (may("administrator")) {
    columns.push({
      title: "",
      class: "buttons",
      show: (row) => [
        button("Change…", () => change.user(name, row.user, again), { small: true, kind: "quiet" }),
        row.user === "default"
          ? null
          : button("Delete…", () => change.removeUser(name, row.user, again), { small: true, kind: "quiet" }),
      ],
    });
  }
  return table({
    label: "Users",
    rows,
    columns,
    key: (row) => row.user,
    text: (row) => `${row.user} ${row.rules}`,
    find: "Find a user",
    empty: "Only the user default is there: each client may do everything, with the password if there is one.",
  });
}

/**
 * @param {string} name
 * @param {Api.Access} access
 * @param {() => void} again
 */
function networks(name, access, again) {
  const rows = [
    ...access.groups.map((text) => ({ text, isGroup: true })),
    ...access.networks.map((text) => ({ text, isGroup: false })),
  ];
  const deny = (/** @type {string} */ text) =>
    ask(`Take ${text} off the list`, {
      fields: [],
      about: () =>
        note(
          "look",
          "Clients from there cannot connect any more. Connections that are open stay. If the list becomes empty, everybody may connect.",
        ),
      submit: "Take it off",
      danger: true,
      run: async () => {
        await operation.changeAccess(name, { deny: [text] });
        again();
      },
    });
  /** @type {import("../parts/table.js").Column<typeof rows[0]>[]} */
  const columns = [
    {
      title: "Clients may connect from",
      name: true,
      by: (row) => row.text,
      show: (row) => [h("span", { class: "mono" }, row.text), row.isGroup ? tag("group") : null],
    },
  ];
  if (may("operator"))
    columns.push({
      title: "",
      class: "buttons",
      show: (row) => button("Take off…", () => deny(row.text), { small: true, kind: "quiet" }),
    });
  const empty = "Everybody who reaches the address may connect. Allow a network to close it to all others.";
  return table({
    label: "Networks",
    rows,
    columns,
    key: (row) => row.text,
    text: (row) => row.text,
    find: "Find a network",
    empty,
  });
}

/**
 * @param {string} name
 * @param {Record<string, string[]>} groups
 * @param {() => void} again
 */
const allow = (name, groups, again) =>
  ask(`Who may connect to ${name}`, {
    fields: [
      {
        name: "allow",
        label: "Networks, addresses, and names of groups",
        type: "lines",
        mono: true,
        placeholder: "10.0.0.0/8\n192.0.2.17\noffice",
        hint: Object.keys(groups).length > 0 ? `Groups: ${Object.keys(groups).join(", ")}` : "",
      },
    ],
    about: () =>
      note("info", "Once there is a list, nobody else can connect: make sure that your applications are on it."),
    submit: "Allow",
    run: async ({ allow }) => {
      await operation.changeAccess(name, { allow: lines(allow) });
      again();
    },
  });

/** @param {number} [value] */
const orNone = (value) => (value ? format.count(value) : "no limit");

/** @param {Api.AccessLimits} limits */
const limitFacts = (limits) =>
  facts([
    ["New connections a second", orNone(limits.connections_per_second)],
    ["Wrong passwords a minute", orNone(limits.failures_per_minute)],
    ["Clients without a password yet", orNone(limits.unauthenticated)],
  ]);

/**
 * @param {string} name
 * @param {Api.AccessLimits} limits
 * @param {() => void} again
 */
function changeLimits(name, limits, again) {
  const number = (/** @type {keyof Api.AccessLimits} */ id, /** @type {string} */ label, /** @type {string} */ hint) =>
    /** @type {import("../parts/form.js").Field} */ ({
      name: id,
      label,
      type: "number",
      min: 0,
      initial: String(limits[id]),
      hint,
    });
  return ask(`Limits for each address that connects to ${name}`, {
    fields: [
      number("connections_per_second", "New connections a second", "0: no limit."),
      number("failures_per_minute", "Wrong passwords a minute", "After that the address is refused for a minute."),
      number(
        "unauthenticated",
        "Clients at the same time that have not signed in",
        "It protects the others from a flood.",
      ),
    ],
    submit: "Save",
    run: async (values) => {
      const next = {
        connections_per_second: Number(values.connections_per_second),
        failures_per_minute: Number(values.failures_per_minute),
        unauthenticated: Number(values.unauthenticated),
      };
      await operation.changeAccess(name, { limits: next });
      again();
    },
  });
}

/**
 * @param {Record<string, string[]>} groups
 * @param {() => void} again
 */
function groupTable(groups, again) {
  const rows = Object.entries(groups).map(([group, networks]) => ({ group, networks }));
  const remove = (/** @type {string} */ group) =>
    ask(`Delete group ${group}`, {
      fields: [],
      about: () => h("p", null, "Only a group that no instance uses can be deleted."),
      submit: "Delete",
      danger: true,
      run: async () => void (await operation.removeGroup(group), again()),
    });
  /** @type {import("../parts/table.js").Column<typeof rows[0]>[]} */
  const columns = [
    { title: "Group", name: true, by: (row) => row.group, show: (row) => row.group },
    {
      title: "Networks",
      class: "wide mono",
      show: (row) =>
        row.networks.length > 4
          ? `${row.networks.slice(0, 4).join(", ")} and ${format.count(row.networks.length - 4)} more`
          : row.networks.join(", "),
    },
  ];
  if (may("administrator")) {
    columns.push({
      title: "",
      class: "buttons",
      show: (row) => [
        button("Change…", () => editGroup(row.group, row.networks, again), { small: true, kind: "quiet" }),
        button("Delete…", () => remove(row.group), { small: true, kind: "quiet" }),
      ],
    });
  }
  return table({ label: "Groups", rows, columns, key: (row) => row.group, empty: "There are none." });
}

/**
 * @param {string | null} group
 * @param {string[]} networks
 * @param {() => void} again
 */
const editGroup = (group, networks, again) =>
  ask(group ? `Networks of ${group}` : "New group", {
    fields: [
      ...(group
        ? []
        : [/** @type {import("../parts/form.js").Field} */ ({ name: "group", label: "Name", mono: true })]),
      {
        name: "networks",
        label: "Networks and addresses",
        type: "lines",
        mono: true,
        initial: networks.join("\n"),
        hint: "A change holds at once for all instances that use the group.",
      },
    ],
    submit: "Save",
    run: async (values) => {
      await operation.setGroup(group ?? String(values.group).trim(), lines(values.networks));
      again();
    },
  });
