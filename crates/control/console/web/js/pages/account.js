// Oneself: password, role, and how the console looks here.
import * as people from "../api/people.js";
import * as format from "../core/format.js";
import * as prefs from "../core/prefs.js";
import { person, session, setSession } from "../core/session.js";
import { h, part } from "../core/view.js";
import { facts, section } from "../parts/basics.js";
import { Form } from "../parts/form.js";
import { Sessions } from "../parts/sessions.js";
import { toast } from "../parts/toast.js";
import { ROLES } from "./people.js";
import { checkPassword } from "./sign-in.js";

/** @type {[prefs.Theme, string][]} */
const THEMES = [
  ["system", "As the system"],
  ["light", "Light"],
  ["dark", "Dark"],
];

/** Who came by a link may have forgotten the old password. */
const needsOld = () => session.status?.needs_old_password ?? person().has_password;

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  let saved = 0;
  const save = async (/** @type {import("../parts/form.js").Values} */ values) => {
    const old = needsOld() ? { old_password: String(values.old) } : {};
    const next = await people.setPerson(person().name, { password: String(values.password), ...old });
    if (session.status) setSession({ ...session.status, person: next });
    saved += 1;
    toast("The new password holds from now on.");
    self.refresh();
  };
  const choose = (/** @type {prefs.Theme} */ theme) => {
    prefs.setTheme(theme);
    self.refresh();
  };
  return () => {
    const me = person();
    const role = ROLES.find(([id]) => id === me.role);
    const themes = THEMES.map(([id, label]) =>
      h(
        "button",
        { type: "button", key: id, "aria-pressed": String(prefs.theme() === id), onclick: () => choose(id) },
        label,
      ),
    );
    /** @type {import("../parts/form.js").Field[]} */
    const fields = [
      { name: "old", label: "Present password", type: "password", autocomplete: "current-password" },
      {
        name: "password",
        label: "New password",
        type: "password",
        autocomplete: "new-password",
        check: checkPassword,
      },
      {
        name: "again",
        label: "The same again",
        type: "password",
        autocomplete: "new-password",
        check: (value, values) => (value === values.password ? "" : "The two differ."),
      },
    ];
    return h(
      "div",
      { class: "page" },
      h("div", { class: "title" }, h("h1", null, me.name)),
      h(
        "div",
        { class: "columns" },
        section(
          "You",
          facts([
            ["Role", h("span", null, me.role, h("span", { class: "muted block" }, role?.[2]))],
            ["Instances", me.instances.length > 0 ? me.instances.join(", ") : "all"],
            ["Keys and values", me.sees_data ? "shown" : "hidden"],
            ["Session ends", format.time(session.status?.until_ms)],
          ]),
        ),
        section(
          needsOld() ? "Change the password" : "Choose a password",
          part(Form, { fields: needsOld() ? fields : fields.slice(1), submit: "Save", run: save }, `password ${saved}`),
        ),
        part(Sessions, { ofAll: false }, "sessions"),
        section("Colours", h("div", { class: "segments fit", role: "group", "aria-label": "Colours" }, themes)),
      ),
    );
  };
};
