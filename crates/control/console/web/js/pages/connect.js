// How clients connect to an instance: addresses, ports, TLS, and programs to copy.
import * as tls from "../actions/tls.js";
import * as instances from "../api/instances.js";
import { addressOf, joinAddress, splitAddress } from "../core/address.js";
import { CA_FILE, EXAMPLES, PASSWORD } from "../core/examples.js";
import * as feeds from "../core/feeds.js";
import { feed } from "../core/live.js";
import { read, write } from "../core/prefs.js";
import { may } from "../core/session.js";
import { h, part } from "../core/view.js";
import { button, copy, copyable, facts, note, prose, section, shown } from "../parts/basics.js";

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self, { values: { name } }) => {
  feeds.status.use(self);
  const settings = feed(self, () => instances.settings(name), 15_000);
  return () => {
    const instance = feeds.instance(name);
    if (!instance) return null;
    const content = (/** @type {Api.InstanceSettings} */ found) =>
      h(
        "div",
        { class: "columns connect" },
        h(
          "div",
          { class: "stack" },
          addresses(instance),
          encryption(instance, found, () => void settings.now()),
        ),
        part(Examples, { instance, settings: found }),
      );
    return h("div", { class: "page" }, shown(settings, content, 6));
  };
};

/** The address in the page's head comes first. @param {Api.InstanceStatus} instance */
const hostsOf = ({ endpoint, addresses = [] }) => [
  ...new Set([endpoint, ...addresses].map((address) => splitAddress(address).host)),
];

/** @param {Api.InstanceStatus} instance */
function addresses(instance) {
  const { endpoint, endpoints, addresses = [], tls_port, tls_required } = instance;
  const { port } = splitAddress(endpoint);
  const usable = splitAddress(addressOf(instance)).port;
  const all = hostsOf(instance).map((host) => joinAddress({ host, port: usable }));
  const items = all.map((address) => h("li", { key: address }, copyable(address, address)));
  const lasting =
    addresses.length > 0
      ? "Each address leads to the instance, also after a failover, and lasts as long as its host. " +
        "Put them behind a DNS name or a TCP load balancer."
      : endpoints.length > 1 && "This address can change with a failover. Clients can ask a Sentinel port instead.";
  return section("Address", [
    facts([
      [all.length > 1 ? "Addresses" : "Address", h("ul", null, items)],
      ["Port without TLS", tls_required ? `${port}, refuses clients` : port],
      ["Port with TLS", tls_port ?? "none"],
    ]),
    lasting ? h("p", { class: "hint" }, lasting) : null,
  ]);
}

/**
 * @param {Api.InstanceStatus} instance
 * @param {Api.InstanceSettings} settings
 * @param {() => void} again
 */
function encryption(instance, { params }, again) {
  const { tls_port, tls_by_cluster } = instance;
  const rows = facts([
    ["TLS", tls.modeOf(instance)],
    tls_port ? ["Certificate", tls_by_cluster ? "issued by the cluster" : "your own"] : null,
    tls_by_cluster && params["tls-names"] && ["Further names", h("span", { class: "mono" }, params["tls-names"])],
    tls_by_cluster && ["CA for clients", button(`Download ${CA_FILE}`, () => void tls.downloadCa(), { small: true })],
  ]);
  const actions = may("operator") && button("Change…", () => tls.change(instance, params, again), { small: true });
  return section("Encryption", rows, { actions });
}

/**
 * The users that can sign in, and whether each needs a password.
 * @param {Api.InstanceSettings} settings
 */
function usersOf({ users, params }) {
  const all = { default: params.requirepass ? "on" : "on nopass", ...users };
  return Object.entries(all)
    .map(([name, rules]) => ({ name, rules: rules.split(" ") }))
    .filter(({ rules }) => rules.includes("on"))
    .map(({ name, rules }) => ({ name, signsIn: name !== "default" || !rules.includes("nopass") }));
}

/** @type {View.Make<{ instance: Api.InstanceStatus, settings: Api.InstanceSettings }>} */
const Examples = (self) => {
  /** @type {{ host?: string, user?: string }} */
  const chosen = {};
  const choose = (/** @type {keyof typeof chosen} */ what) => (/** @type {any} */ event) => {
    chosen[what] = event.target.value;
    self.refresh();
  };
  const pick = (/** @type {string} */ id) => {
    language = id;
    write("language", id);
    self.refresh();
  };
  let language = read("language", "");

  return ({ instance, settings }) => {
    const example = EXAMPLES.find(({ id }) => id === language) ?? EXAMPLES[0];
    const names = (settings.params["tls-names"] ?? "").split(/[\s,]+/).filter((name) => /^[^*]/.test(name));
    const hosts = [...new Set([...hostsOf(instance), ...names])];
    const users = usersOf(settings);
    const user = users.find(({ name }) => name === chosen.user) ?? users[0];
    const connection = {
      host: chosen.host?.trim() || hosts[0],
      port: instance.tls_port ?? splitAddress(instance.endpoint).port,
      tls: Boolean(instance.tls_port),
      hasCaFile: Boolean(instance.tls_by_cluster),
      user: user?.signsIn ? user.name : "",
    };
    const code = example.code(connection);
    const host = { class: "mono", list: "hosts", placeholder: hosts[0], spellcheck: "false", autocapitalize: "none" };
    const languages = EXAMPLES.map(({ id, title }) =>
      h(
        "button",
        { type: "button", key: id, "aria-pressed": String(id === example.id), onclick: () => pick(id) },
        title,
      ),
    );
    const content = [
      h(
        "div",
        { class: "fields" },
        labelled("Host", "input", { ...host, value: chosen.host, oninput: choose("host") }),
        labelled(
          "User",
          "select",
          { value: user?.name, onchange: choose("user") },
          options(users.map((it) => it.name)),
        ),
        h("datalist", { id: "hosts" }, options(hosts)),
      ),
      h("div", { class: "segments fit", role: "group", "aria-label": "Language" }, languages),
      h("pre", { class: "example", tabindex: 0, role: "region", "aria-label": `Example for ${example.title}` }, code),
      needs(example.library, connection, settings.params),
    ];
    return section("Example", content, {
      actions: button("Copy", () => void copy(code), { small: true, icon: "copy" }),
    });
  };
};

/** @param {string[]} values */
const options = (values) => values.map((value) => h("option", { value, key: value }, value));

/**
 * @param {string} label
 * @param {string} tag
 * @param {View.Props} props
 * @param {View.Child} [children]
 */
const labelled = (label, tag, props, children) =>
  h(
    "div",
    { class: "field" },
    h("label", { for: `example-${label}` }, label),
    h(tag, { ...props, id: `example-${label}` }, children),
  );

/**
 * What the user must provide before the example runs.
 * @param {string} library
 * @param {import("../core/examples.js").Connection} connection
 * @param {Record<string, string>} params
 */
function needs(library, { tls, hasCaFile, user }, params) {
  const clientCertificates = params["tls-auth-clients"] ?? (params["tls-cert-file"] ? "yes" : "no");
  const texts = [
    library && `Library: ${library}`,
    user !== "" && `Put the password into the environment variable \`${PASSWORD}\`.`,
    hasCaFile && `Put \`${CA_FILE}\` into the working directory.`,
    tls && !hasCaFile && "The host must be a name in your certificate, and the client's system must trust its CA.",
    tls && clientCertificates === "yes" && "Add a client certificate: `tls-auth-clients` requires one.",
  ].filter((text) => typeof text === "string" && text !== "");
  const lines = texts.map((text) => h("p", null, prose(String(text))));
  return lines.length > 0 ? note("info", lines) : null;
}
