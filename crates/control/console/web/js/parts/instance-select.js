// Chooses one instance, or all of them.
import * as feeds from "../core/feeds.js";
import { setQuery } from "../core/router.js";
import { h } from "../core/view.js";

/**
 * The choice stands in the address.
 * @param {string} chosen empty: all
 */
export function instanceSelect(chosen) {
  const known = (feeds.status.value?.instances ?? []).map(({ name }) => name);
  const names = new Set(chosen ? [...known, chosen] : known);
  const onchange = (/** @type {any} */ event) => setQuery({ instance: event.target.value || null });
  return h(
    "select",
    { "aria-label": "Instance", value: chosen, onchange },
    h("option", { value: "" }, "All instances"),
    [...names].map((name) => h("option", { value: name, key: name }, name)),
  );
}
