// Operations of all instances, or of one: restores, backups, scalings, drains and imports.
import * as instances from "../api/instances.js";
import * as feeds from "../core/feeds.js";
import { feed } from "../core/live.js";
import { isLimited } from "../core/session.js";
import { h } from "../core/view.js";
import { note, shown } from "../parts/basics.js";
import { instanceSelect } from "../parts/instance-select.js";
import { REFRESH_MS, operationTable } from "../parts/operations.js";

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  feeds.status.use(self);
  const operations = feed(self, (signal) => instances.operations("", signal), REFRESH_MS);
  const changed = () => void operations.now();
  return ({ query }) => {
    const name = query.get("instance") ?? "";
    const list = (/** @type {Api.OperationStatus[]} */ all) =>
      operationTable(
        all.filter((one) => !name || one.instance === name),
        { withInstance: !name, changed },
      );
    return h(
      "div",
      { class: "page" },
      h("div", { class: "title" }, h("h1", null, "Operations"), h("div", { class: "actions" }, instanceSelect(name))),
      isLimited() ? note("info", "You are limited to some instances, so only your own operations are listed.") : null,
      shown(operations, list, 8),
    );
  };
};
