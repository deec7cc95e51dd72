// The recycle bin: deleted instances that can come back, and what a restore in place has replaced.
import * as instances from "../api/instances.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { may } from "../core/session.js";
import { h } from "../core/view.js";
import { button, empty, note, shown, when } from "../parts/basics.js";
import { ask } from "../parts/form.js";
import { table } from "../parts/table.js";

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  const deleted = feed(self, () => instances.deleted(), 10_000);
  const again = () => void deleted.now();
  const back = (/** @type {Api.DeletedInstance} */ one) =>
    ask(`Bring ${one.name} back`, {
      fields: [
        { name: "name", label: "Name", initial: one.name, mono: true },
        {
          name: "port",
          label: "Port",
          type: "number",
          min: 1,
          max: 65535,
          initial: one.endpoint.split(":").at(-1),
        },
      ],
      about: () => h("p", null, "It comes back with its data, users and settings."),
      submit: "Bring it back",
      run: async ({ name, port }) => {
        const made = await instances.undelete(one.name, { name: String(name), port: Number(port) });
        again();
        return `${made.name} is back at ${made.endpoint}.`;
      },
    });
  const purge = (/** @type {Api.DeletedInstance} */ one) =>
    ask(`Remove the data of ${one.name} for good`, {
      fields: [],
      about: () =>
        note(
          "down",
          `All deleted instances named ${one.name} go, and cannot come back from here. Their archives stay for some weeks.`,
        ),
      submit: "Remove it for good",
      danger: true,
      confirm: one.name,
      run: async () => {
        await instances.purge(one.name);
        again();
      },
    });
  /** @param {Api.DeletedInstance[]} rows */
  const list = (rows) => {
    if (rows.length === 0)
      return empty(
        "The recycle bin is empty",
        "Deleted instances stay here for 7 days, and what a restore in place has replaced for one.",
      );
    /** @type {import("../parts/table.js").Column<Api.DeletedInstance>[]} */
    const columns = [
      { title: "Instance", name: true, by: (one) => one.name, show: (one) => one.name },
      { title: "Edition", show: (one) => one.edition },
      { title: "Address", class: "mono", show: (one) => one.endpoint.replace(/^host:/, "port ") },
      { title: "Deleted", by: (one) => one.deleted_ms, show: (one) => when(one.deleted_ms) },
      { title: "Why", class: "wide", show: (one) => one.why },
      {
        title: "Goes for good",
        by: (one) => one.until_ms,
        show: (one) => h("span", { title: format.time(one.until_ms) }, format.ago(one.until_ms)),
      },
      {
        title: "",
        class: "buttons",
        show: (one) => [
          may("operator") ? button("Bring back…", () => back(one), { small: true }) : null,
          may("administrator") ? button("Remove…", () => purge(one), { small: true, kind: "quiet" }) : null,
        ],
      },
    ];
    return table({ label: "Deleted instances", rows, columns, key: (one) => one.number });
  };
  return () =>
    h("div", { class: "page" }, h("div", { class: "title" }, h("h1", null, "Recycle bin")), shown(deleted, list));
};
