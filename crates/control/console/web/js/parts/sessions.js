// Where users are signed in, and how to end that.
import * as people from "../api/people.js";
import { feed } from "../core/live.js";
import { h } from "../core/view.js";
import { button, section, shown, tag, when } from "./basics.js";
import { act } from "./form.js";
import { table } from "./table.js";

/** @type {View.Make<{ ofAll: boolean }>} */
export const Sessions = (self) => {
  const sessions = feed(self, () => people.sessions(), 15_000);
  const end = (/** @type {Api.OpenSession} */ one) =>
    act(async () => {
      await people.endSession(one.id);
      await sessions.now();
    }, `${one.person} is signed out there`);
  return ({ ofAll }) => {
    /** @type {import("./table.js").Column<Api.OpenSession>[]} */
    const columns = [
      { title: "From", name: true, class: "mono", by: (one) => one.from, show: (one) => one.from || "–" },
      { title: "Signed in", by: (one) => one.created_ms, show: (one) => when(one.created_ms) },
      { title: "Last used", by: (one) => one.last_used_ms, show: (one) => when(one.last_used_ms) },
      {
        title: "",
        class: "buttons",
        show: (one) =>
          one.is_this ? tag("this one") : button("End", () => void end(one), { small: true, kind: "quiet" }),
      },
    ];
    if (ofAll)
      columns.unshift({ title: "User", by: (one) => one.person, show: (one) => h("strong", null, one.person) });
    const list = (/** @type {Api.OpenSession[]} */ rows) =>
      table({
        label: "Sessions",
        rows,
        columns,
        key: (one) => one.id,
        text: (one) => `${one.person} ${one.from}`,
        find: "Find a session",
        empty: "Nobody is signed in.",
      });
    return section("Sessions", shown(sessions, list), { flush: true, about: "Where users are signed in" });
  };
};
