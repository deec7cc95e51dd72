// TLS for the clients of an instance: the fields, the parameters that they stand for, and the file of the CA.
import * as instances from "../api/instances.js";
import { CA_FILE } from "../core/examples.js";
import { act, ask } from "../parts/form.js";
import { effectsOf } from "./fit.js";

/** @typedef {import("../parts/form.js").Values} Values */
/** @typedef {Record<string, string>} Params */

/** @param {Api.InstanceStatus} instance */
export const modeOf = ({ tls_port, tls_required }) => (!tls_port ? "off" : tls_required ? "required" : "optional");

/**
 * @param {string} mode
 * @param {Params} params the parameters that the instance has
 * @returns {import("../parts/form.js").Field[]}
 */
export function fields(mode, params) {
  const hasOwn = Boolean(params["tls-pem"] || params["tls-cert-file"]);
  const by = (/** @type {string} */ source) => (/** @type {Values} */ values) =>
    values.tls !== "off" && values.certificate === source;
  /** @type {[string, string][]} */
  const present = hasOwn ? [["present", "Your present certificate"]] : [];
  return [
    {
      name: "tls",
      label: "TLS for clients",
      type: "choice",
      initial: mode,
      options: [
        ["off", "Off"],
        ["optional", "Optional", "TLS gets a port of its own. Clients without TLS go on working."],
        ["required", "Required", "Clients without TLS are refused."],
      ],
    },
    {
      name: "certificate",
      label: "Certificate",
      type: "select",
      options: [...present, ["cluster", "Issued and renewed by the cluster"], ["upload", "Upload your own"]],
      when: (values) => values.tls !== "off",
    },
    {
      name: "tls_names",
      label: "Further names in the certificate",
      optional: true,
      mono: true,
      initial: params["tls-names"] ?? "",
      placeholder: "cache.example.com",
      hint: "DNS names or addresses, such as those of a load balancer. The hosts' addresses are always included.",
      when: by("cluster"),
    },
    {
      name: "tls_chain",
      label: "Certificate file",
      type: "file",
      hint: "PEM: the certificate, then the intermediate CAs.",
      check: (text) => (text.includes("BEGIN CERTIFICATE") ? "" : "This file has no certificate in PEM."),
      when: by("upload"),
    },
    {
      name: "tls_key",
      label: "Key file",
      type: "file",
      hint: "PEM, without a password.",
      check: (text) => (/BEGIN (RSA |EC )?PRIVATE KEY/.test(text) ? "" : "This file has no unencrypted key in PEM."),
      when: by("upload"),
    },
  ];
}

/**
 * The change of parameters that the fields ask for. Switching TLS off keeps the certificate for a later time.
 * @param {Values} values
 * @param {Params} params the parameters that the instance has
 */
export function changeOf({ tls, certificate, tls_names, tls_chain, tls_key }, params) {
  /** An empty value removes the parameter. @type {Params} */
  const wanted = { "tls-port": tls === "off" ? "0" : "auto", "tls-required": tls === "required" ? "yes" : "" };
  if (tls !== "off" && certificate !== "present") {
    Object.assign(wanted, { "tls-cert-file": "", "tls-key-file": "", "tls-key-file-pass": "" });
    wanted["tls-pem"] = certificate === "upload" ? `${String(tls_chain).trim()}\n${String(tls_key).trim()}\n` : "";
    if (certificate === "cluster") wanted["tls-names"] = String(tls_names).trim();
  }
  return {
    set: Object.fromEntries(Object.entries(wanted).filter(([, value]) => value !== "")),
    unset: Object.keys(wanted).filter((name) => wanted[name] === "" && name in params),
  };
}

/**
 * @param {Api.InstanceStatus} instance
 * @param {Params} params
 * @param {() => void} done
 */
export const change = (instance, params, done) =>
  ask(`TLS of ${instance.name}`, {
    fields: fields(modeOf(instance), params),
    // The preview leaves the certificate out, so that the key is sent only on "Save".
    below: ({ tls }) =>
      tls === modeOf(instance) ? null : effectsOf(instance.name, changeOf({ tls, certificate: "present" }, params)),
    submit: "Save",
    run: async (values) => {
      const { effects = [] } = await instances.change(instance.name, changeOf(values, params));
      done();
      return [`TLS is ${values.tls}.`, ...effects].join(" ");
    },
  });

export const downloadCa = () =>
  act(async () => {
    const { pem } = await instances.clientCa();
    if (pem === "") throw new Error("The cluster has yet to issue its first certificate. Try again in a moment.");
    const href = `data:application/x-pem-file,${encodeURIComponent(pem)}`;
    Object.assign(document.createElement("a"), { href, download: CA_FILE }).click();
  });
