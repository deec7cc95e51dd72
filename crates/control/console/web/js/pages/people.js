// Users who may use the console and the API, and the tokens of programs.
import * as people from "../api/people.js";
import { ROOT } from "../core/api.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { person } from "../core/session.js";
import { h, part } from "../core/view.js";
import { button, copyable, section, shown, tag, when } from "../parts/basics.js";
import { openDialog } from "../parts/dialog.js";
import { ask } from "../parts/form.js";
import { Sessions } from "../parts/sessions.js";
import { table } from "../parts/table.js";

const LINK_SECONDS = 86_400;

/** @type {[Api.PersonRole, string, string][]} */
export const ROLES = [
  ["viewer", "Viewer", "Sees everything except secrets, and reads data."],
  ["operator", "Operator", "Also changes data, and operates instances: failover, scale, parameters, backups, restore."],
  [
    "administrator",
    "Administrator",
    "Also creates and deletes instances, and changes users, access rules and the cluster.",
  ],
];

/** @typedef {import("../parts/form.js").Field} Field */

/** @param {string[]} instances */
const scope = (instances) => (instances.length === 0 ? "all" : instances.join(", "));

/** @param {{ role?: Api.PersonRole, instances?: string[], sees_data?: boolean }} now @returns {Field[]} */
const rightFields = (now) => [
  { name: "role", label: "Role", type: "choice", initial: now.role ?? "viewer", options: ROLES },
  {
    name: "instances",
    label: "Instances",
    initial: (now.instances ?? []).join(" "),
    optional: true,
    mono: true,
    suggestions: (feeds.status.value?.instances ?? []).map((one) => one.name),
    hint: "Names, a space between them. Empty: all.",
  },
  { name: "sees_data", label: "May see keys and values", type: "check", initial: now.sees_data ?? true },
];

/** @param {import("../parts/form.js").Values} values */
const rightsOf = (values) => ({
  role: /** @type {Api.PersonRole} */ (values.role),
  instances: String(values.instances)
    .split(/[\s,]+/)
    .filter(Boolean),
  sees_data: values.sees_data === true,
});

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  const all = feed(self, () => people.people(), 15_000);
  const tokens = feed(self, () => people.tokens(), 15_000);
  const again = () => {
    void all.now();
    void tokens.now();
  };
  return () => {
    const title = h("h1", null, "Users");
    return h(
      "div",
      { class: "page" },
      h(
        "div",
        { class: "title" },
        title,
        h(
          "div",
          { class: "actions" },
          button("Add a user…", () => add(again), { kind: "primary", icon: "plus" }),
        ),
      ),
      shown(all, (rows) => personTable(rows, again), 5),
      part(Sessions, { ofAll: true }, "sessions"),
      section(
        "API tokens",
        shown(tokens, (rows) => tokenTable(rows, again)),
        {
          flush: true,
          about: "What programs sign in with",
          actions: button("New token…", () => addToken(again), { small: true, icon: "plus" }),
        },
      ),
    );
  };
};

/**
 * @param {Api.Person[]} rows
 * @param {() => void} again
 */
function personTable(rows, again) {
  const change = (/** @type {Api.Person} */ one) =>
    ask(`Rights of ${one.name}`, {
      fields: rightFields(one),
      submit: "Save",
      run: async (values) => void (await people.setPerson(one.name, rightsOf(values)), again()),
    });
  const remove = (/** @type {Api.Person} */ one) =>
    ask(`Remove ${one.name}`, {
      fields: [],
      about: () => h("p", null, "All sessions of this user end at once. What they did stays in the audit log."),
      submit: "Remove",
      danger: true,
      run: async () => void (await people.removePerson(one.name), again()),
    });
  return table({
    label: "Users",
    rows,
    key: (one) => one.name,
    text: (one) => `${one.name} ${one.role} ${one.instances.join(" ")}`,
    find: "Find a user",
    columns: [
      {
        title: "Name",
        name: true,
        by: (one) => one.name,
        show: (one) => [one.name, one.name === person().name ? tag("you") : null],
      },
      { title: "Role", by: (one) => one.role, show: (one) => one.role },
      { title: "Instances", class: "wide", show: (one) => scope(one.instances) },
      { title: "Sees data", by: (one) => Number(one.sees_data), show: (one) => (one.sees_data ? "yes" : "no") },
      { title: "Signs in by", show: (one) => (one.has_password ? "password" : "link or provider") },
      { title: "Last seen", by: (one) => one.last_sign_in_ms, show: (one) => when(one.last_sign_in_ms) },
      {
        title: "",
        class: "buttons",
        show: (one) => [
          button("Sign-in link…", () => link(one.name), { small: true, kind: "quiet" }),
          button("Rights…", () => change(one), { small: true, kind: "quiet" }),
          one.name === person().name ? null : button("Remove…", () => remove(one), { small: true, kind: "quiet" }),
        ],
      },
    ],
  });
}

/** @param {string} name */
const checkName = (name) =>
  /^[a-z0-9][a-z0-9.@_+-]{0,127}$/.test(name.trim()) ? "" : "Lowercase letters, digits and . @ _ + - only.";

/** @param {() => void} again */
const add = (again) =>
  ask("Add a user", {
    fields: [
      {
        name: "name",
        label: "Name",
        hint: "Or the email address by which a provider knows them.",
        check: checkName,
      },
      ...rightFields({}),
    ],
    submit: "Add",
    run: async (values) => {
      const name = String(values.name).trim();
      await people.setPerson(name, rightsOf(values));
      again();
      await showLink(name);
    },
  });

/** @param {string} name */
const link = (name) =>
  ask(`Sign-in link for ${name}`, {
    fields: [],
    about: () => h("p", null, `With the link ${name} signs in once, and can choose a new password.`),
    submit: "Make a link",
    run: () => showLink(name),
  });

/** @param {string} name */
async function showLink(name) {
  const made = await people.makeLink(name, LINK_SECONDS);
  openDialog(`Sign-in link for ${name}`, () =>
    h(
      "div",
      { class: "secret" },
      h("p", null, `Send this to ${name}. It works once, until ${format.time(made.until_ms)}, and is shown only here.`),
      h("pre", null, copyable(location.origin + ROOT + made.path, "the link")),
    ),
  );
}

/**
 * @param {Api.ApiToken[]} rows
 * @param {() => void} again
 */
function tokenTable(rows, again) {
  const remove = (/** @type {Api.ApiToken} */ one) =>
    ask(`Withdraw ${one.name}`, {
      fields: [],
      about: () => h("p", null, "Programs that use it are refused at once."),
      submit: "Withdraw",
      danger: true,
      run: async () => void (await people.removeToken(one.id), again()),
    });
  return table({
    label: "API tokens",
    rows,
    key: (one) => one.id,
    empty: "There are none. A token lets a program use the API with a role and an end.",
    columns: [
      { title: "For", name: true, class: "wide", by: (one) => one.name, show: (one) => one.name },
      { title: "Role", by: (one) => one.role, show: (one) => one.role },
      { title: "Instances", show: (one) => scope(one.instances) },
      { title: "Sees data", show: (one) => (one.sees_data ? "yes" : "no") },
      { title: "Made by", show: (one) => one.created_by },
      {
        title: "Ends",
        by: (one) => one.until_ms,
        show: (one) => h("span", { title: format.time(one.until_ms) }, format.ago(one.until_ms)),
      },
      {
        title: "",
        class: "buttons",
        show: (one) => button("Withdraw…", () => remove(one), { small: true, kind: "quiet" }),
      },
    ],
  });
}

/** @param {() => void} again */
const addToken = (again) =>
  ask("New API token", {
    fields: [
      { name: "name", label: "What it is for", placeholder: "deploy pipeline" },
      {
        name: "for",
        label: "Good for",
        initial: "90d",
        check: (text) => (format.parseDuration(text) ? "" : "Such as 12h or 90d."),
      },
      ...rightFields({ sees_data: false }),
    ],
    submit: "Make it",
    run: async (values) => {
      const seconds = Math.round((format.parseDuration(String(values.for)) ?? 0) / 1000);
      const made = await people.makeToken({ name: String(values.name), seconds, ...rightsOf(values) });
      again();
      openDialog(`Token for ${made.name}`, () =>
        h(
          "div",
          { class: "secret" },
          h("p", null, "It is shown only here. Programs send it in this header:"),
          h("pre", null, copyable(`authorization: Bearer ${made.token}`, "the header")),
        ),
      );
    },
  });
