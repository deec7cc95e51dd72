// The labels of an instance. Each is a link to the list of instances with that label.
import { textsOf } from "../core/labels.js";
import { link } from "../core/router.js";
import { h } from "../core/view.js";

/** @param {Api.InstanceStatus} instance */
export function labels(instance) {
  const links = textsOf(instance).map((label) =>
    h("a", { class: "tag", key: label, href: link("/", { label }), title: `Instances with ${label}` }, label),
  );
  return links.length > 0 ? h("span", { class: "labels" }, links) : null;
}
