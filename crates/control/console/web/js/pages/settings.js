// What holds for the whole cluster: sign-in by a provider, the mail server, and when lost replicas are made anew.
import * as instances from "../api/instances.js";
import * as operation from "../api/operation.js";
import * as people from "../api/people.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { h } from "../core/view.js";
import { button, facts, section, shown } from "../parts/basics.js";
import { act, ask } from "../parts/form.js";
import { ROLES } from "./people.js";

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  const openid = feed(self, () => people.openid());
  const mail = feed(self, () => operation.mail());
  const cluster = feed(self, () => instances.clusterSettings());
  return () => {
    const title = h("div", { class: "title" }, h("h1", null, "Settings"));
    const change = (/** @type {() => void} */ act) => button("Change…", act, { small: true });
    const { value: provider } = openid;
    const { value: server } = mail;
    const { value: settings } = cluster;
    return h(
      "div",
      { class: "page" },
      title,
      h(
        "div",
        { class: "columns" },
        section("Sign in with OpenID Connect", shown(openid, openidFacts), {
          actions: provider && [
            provider.issuer ? button("End it", () => endOpenid(openid), { small: true }) : null,
            change(() => changeOpenid(provider, () => void openid.now())),
          ],
        }),
        section("Mail server", shown(mail, mailFacts), {
          about: "Sends alarms",
          actions: server && change(() => changeMail(server, () => void mail.now())),
        }),
        section("Reading without a sign-in", shown(cluster, openFacts), {
          actions: settings && openButton(settings.open_reading !== false, () => cluster.now()),
        }),
        section("Lost hosts", shown(cluster, lostFacts), {
          actions:
            settings && change(() => changeReplace(settings.replace_after_seconds ?? 600, () => void cluster.now())),
        }),
      ),
    );
  };
};

/** @param {import("../core/live.js").Feed<Api.OpenId>} openid */
const endOpenid = (openid) =>
  void act(async () => {
    await people.removeOpenid();
    await openid.now();
  }, "Users sign in with passwords only");

/** @param {Api.Settings} settings */
const lostFacts = ({ replace_after_seconds: seconds }) =>
  facts([["Replicas are made anew elsewhere after", seconds ? format.duration(seconds * 1000) : "–"]]);

/** @param {Api.Settings} settings */
const openFacts = ({ open_reading }) =>
  h(
    "p",
    null,
    open_reading === false
      ? "To see anything one has to sign in, or needs a token."
      : "Everybody who reaches a config server may read the API: states, metrics and events, but no keys and values.",
  );

/**
 * @param {boolean} isOpen
 * @param {() => Promise<void>} again
 */
function openButton(isOpen, again) {
  const change = async () => {
    await instances.changeClusterSettings({ open_reading: !isOpen });
    await again();
  };
  return button(isOpen ? "Close it" : "Open it", () => void act(change), { small: true });
}

/** @param {Api.OpenId} openid */
const openidFacts = (openid) =>
  openid.issuer
    ? facts([
        ["Provider", openid.name],
        ["Issuer", openid.issuer],
        ["Client", openid.client_id],
        ["Names users by", openid.claim || "email"],
        ["New users", openid.new_people ? `become ${openid.new_people}` : "must be added first"],
      ])
    : h(
        "p",
        { class: "muted" },
        "Users sign in with passwords. With a provider they use the account that they have already.",
      );

/**
 * @param {Api.OpenId} now
 * @param {() => void} again
 */
const changeOpenid = (now, again) =>
  ask("Sign in with OpenID Connect", {
    fields: [
      { name: "name", label: "What the button says", initial: now.name, placeholder: "Example SSO" },
      {
        name: "issuer",
        label: "Issuer",
        type: "url",
        initial: now.issuer,
        placeholder: "https://sso.example.com",
        check: (text) => (/^https?:/.test(text) ? "" : "An address that begins with https:"),
      },
      { name: "client_id", label: "Client ID", initial: now.client_id, mono: true },
      {
        name: "client_secret",
        label: "Client secret",
        type: "password",
        optional: now.client_id !== "",
        hint: "Empty: the present one stays.",
      },
      { name: "claim", label: "Claim that names the user", initial: now.claim || "email", mono: true },
      {
        name: "new_people",
        label: "Users who sign in for the first time",
        type: "select",
        optional: true,
        initial: now.new_people ?? "",
        options: [
          ["", "must be added before"],
          ...ROLES.map(([id, label]) => /** @type {[string, string]} */ ([id, `become: ${label}`])),
        ],
      },
    ],
    about: () =>
      h(
        "p",
        { class: "hint" },
        "Register this address at the provider: ",
        h("code", null, `${location.origin}${people.OPENID_PATH}/return`),
      ),
    submit: "Save",
    run: async (values) => {
      const role = /** @type {Api.PersonRole | ""} */ (values.new_people);
      const text = (/** @type {string} */ name) => String(values[name]).trim();
      await people.setOpenid({
        name: text("name"),
        issuer: text("issuer"),
        client_id: text("client_id"),
        ...(values.client_secret ? { client_secret: text("client_secret") } : {}),
        claim: text("claim"),
        new_people: role || null,
      });
      again();
      return "The sign-in page has the button now.";
    },
  });

/** @param {Api.MailServer} mail */
const mailFacts = (mail) =>
  mail.server
    ? facts([
        ["Server", mail.server],
        ["Security", mail.security || "starttls"],
        ["User", mail.user || "none"],
        ["From", mail.from],
      ])
    : h("p", { class: "muted" }, "Alarms go to webhooks only, until there is a mail server.");

/**
 * @param {Api.MailServer} now
 * @param {() => void} again
 */
const changeMail = (now, again) =>
  ask("Mail server", {
    fields: [
      { name: "server", label: "Server", initial: now.server, placeholder: "mail.example.com:587", mono: true },
      {
        name: "security",
        label: "Security",
        type: "select",
        initial: now.security || "starttls",
        options: [
          ["starttls", "STARTTLS"],
          ["tls", "TLS"],
          ["plain", "none"],
        ],
      },
      { name: "user", label: "User", initial: now.user, optional: true },
      {
        name: "password",
        label: "Password",
        type: "password",
        optional: true,
        hint: "Empty: the present one stays.",
      },
      {
        name: "from",
        label: "Address of the sender",
        type: "email",
        initial: now.from,
        placeholder: "pollux@example.com",
      },
      {
        name: "ehlo_name",
        label: "Name for EHLO",
        initial: now.ehlo_name ?? "",
        optional: true,
        hint: "Empty: the name of the host.",
      },
    ],
    submit: "Save",
    run: async (values) => {
      const { server, security, user, password, from, ehlo_name } = /** @type {Record<string, string>} */ (values);
      await operation.setMail({ server, security, user, from, ehlo_name, ...(password ? { password } : {}) });
      again();
      return "Send a test from Alarms, “Contacts”.";
    },
  });

/**
 * @param {number} seconds
 * @param {() => void} again
 */
const changeReplace = (seconds, again) =>
  ask("When a host is silent", {
    fields: [
      {
        name: "after",
        label: "Make its replicas anew elsewhere after",
        initial: format.plainDuration(seconds * 1000),
        check: (text) => (format.parseDuration(text) ? "" : "Such as 10m or 2h."),
      },
    ],
    about: () => h("p", null, "Masters do not wait for this: another node takes over at once."),
    submit: "Save",
    run: async ({ after }) => {
      await instances.changeClusterSettings({
        replace_after_seconds: Math.round((format.parseDuration(String(after)) ?? 0) / 1000),
      });
      again();
    },
  });
