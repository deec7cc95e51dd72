// Sign in: with a password, with a one-time link, or by OpenID Connect. Who came by a link can choose a password.
import * as people from "../api/people.js";
import { rememberPlace } from "../core/router.js";
import { setSession } from "../core/session.js";
import { h, part } from "../core/view.js";
import { fault, loading, note } from "../parts/basics.js";
import { Form } from "../parts/form.js";
import { logo } from "../parts/icon.js";

export const PASSWORD_LENGTH_MIN = 8;
const LINK = "#sign-in=";

export const isLink = () => location.hash.startsWith(LINK);

/** The secret of a one-time link. It leaves the address at once, so that it is in no history. */
export function takeLink() {
  if (!isLink()) return "";
  const secret = decodeURIComponent(location.hash.slice(LINK.length));
  history.replaceState(null, "", location.pathname + location.search);
  return secret;
}

/** @param {string} value */
export const checkPassword = (value) =>
  value.length < PASSWORD_LENGTH_MIN ? `At least ${PASSWORD_LENGTH_MIN} characters.` : "";

/** @type {View.Make<{ secret: string }>} */
export const SignIn = (self, { secret }) => {
  /** @type {Api.SignInWays | null} */
  let ways = null;
  /** @type {unknown} */
  let error = null;
  /** @type {Api.SessionStatus | null} */
  let arrived = null;
  let isTried = false;

  const findWays = async () => {
    try {
      ways = await people.ways();
    } catch (problem) {
      error = problem;
    }
    self.refresh();
  };
  const begin = async () => {
    error = null;
    if (secret && !isTried) {
      isTried = true;
      try {
        const status = await people.signIn({ link: secret });
        if (status.needs_old_password) return setSession(status);
        arrived = status;
        return self.refresh();
      } catch (problem) {
        error = problem;
      }
    }
    await findWays();
  };

  void begin();

  return () => {
    const content = arrived
      ? choosePassword(arrived)
      : ways
        ? waysIn(ways, error)
        : error
          ? fault(error, () => void begin())
          : loading(3);
    return h("main", { class: "sign-in" }, h("h1", { class: "brand" }, logo(), "Pollux"), content);
  };
};

/**
 * @param {Api.SignInWays} ways
 * @param {unknown} error
 */
function waysIn(ways, error) {
  const signIn = async (/** @type {import("../parts/form.js").Values} */ values) => {
    const status = await people.signIn({ name: String(values.name), password: String(values.password) });
    setSession(status);
  };
  return [
    error ? fault(error) : null,
    ways.openid
      ? h(
          "a",
          { class: "button primary", href: people.OPENID_PATH, target: "_self", onclick: rememberPlace },
          `Sign in with ${ways.openid}`,
        )
      : null,
    ways.openid && ways.password ? h("p", { class: "or" }, "or") : null,
    ways.password
      ? part(Form, {
          fields: [
            { name: "name", label: "Name", autocomplete: "username" },
            { name: "password", label: "Password", type: "password", autocomplete: "current-password" },
          ],
          submit: "Sign in",
          run: signIn,
        })
      : null,
    !ways.password && !ways.openid
      ? note(
          "info",
          h(
            "p",
            null,
            "Nobody has a password yet. Open the sign-in link that ",
            h("code", null, "pollux up"),
            " has printed, or make a new one:",
          ),
          h("pre", null, "pollux user link admin"),
        )
      : h(
          "p",
          { class: "hint" },
          "No password, or forgotten? An administrator makes a sign-in link: ",
          h("code", null, "pollux user link NAME"),
        ),
  ];
}

/** @param {Api.SessionStatus} status */
function choosePassword(status) {
  const { name } = status.person;
  const go = () => setSession(status);
  const save = async (/** @type {import("../parts/form.js").Values} */ values) => {
    const { connection } = await import("../core/api.js");
    connection.csrf = status.csrf;
    const person = await people.setPerson(name, { password: String(values.password) });
    setSession({ ...status, person });
  };
  return [
    h(
      "p",
      null,
      "You are signed in as ",
      h("strong", null, name),
      ". The link does not work again: choose a password for the next time.",
    ),
    part(Form, {
      fields: [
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
      ],
      submit: "Save and go on",
      run: save,
    }),
    h("button", { type: "button", class: "button quiet", onclick: go }, "Not now"),
  ];
}
