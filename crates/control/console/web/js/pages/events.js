// What happened, in all instances or in one.
import * as instances from "../api/instances.js";
import * as feeds from "../core/feeds.js";
import { h } from "../core/view.js";
import { button, empty, shown } from "../parts/basics.js";
import { eventTable } from "../parts/happened.js";
import { act } from "../parts/form.js";
import { instanceSelect } from "../parts/instance-select.js";

const OLDER_COUNT = 500;

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  feeds.events.use(self);
  feeds.status.use(self);
  /** @type {Api.Event[]} */
  let older = [];
  let isAll = false;
  const more = () =>
    act(async () => {
      const before = (older[0] ?? feeds.events.value?.[0])?.id;
      const next = await instances.events({ before, limit: OLDER_COUNT });
      older = [...next, ...older];
      isAll = next.length < OLDER_COUNT;
      self.refresh();
    });
  return ({ query }) => {
    const name = query.get("instance") ?? "";
    const list = (/** @type {Api.Event[]} */ newest) => {
      const events = [...older, ...newest];
      const own = name ? events.filter((event) => event.instance === name) : events;
      if (events.length === 0)
        return empty(
          "Nothing has happened yet",
          "Failovers, backups, changes of the size and the like are listed here.",
        );
      return [
        eventTable(own, { instance: !name, label: "Events" }),
        isAll
          ? null
          : h(
              "div",
              { class: "rest" },
              button("Look for older events", () => void more(), { kind: "quiet" }),
            ),
      ];
    };
    return h(
      "div",
      { class: "page" },
      h("div", { class: "title" }, h("h1", null, "Events"), h("div", { class: "actions" }, instanceSelect(name))),
      shown(feeds.events, list, 8),
    );
  };
};
