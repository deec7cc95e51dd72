// Some charts of one subject on one time axis.
import * as instances from "../api/instances.js";
import * as clock from "../core/clock.js";
import * as feeds from "../core/feeds.js";
import { feed } from "../core/live.js";
import { place, watch } from "../core/router.js";
import { h } from "../core/view.js";
import { explain } from "../core/api.js";
import { chart } from "./chart.js";
import { newCursor } from "./painter.js";
import { fetchFigures, linesOf } from "./figures.js";
import { marksOf } from "./happened.js";
import { pace, range, rangePicker, zoomTo } from "./range.js";

/**
 * @typedef {object} ChartsProps
 * @property {string} subject as GET /v1/metrics has it
 * @property {string} [instance] whose events are marked
 * @property {import("./figures.js").Plan[]} plans
 * @property {string} [title]
 * @property {View.Child} [tools]
 */

/**
 * Events of a time before those that are known anyway.
 * @param {import("./range.js").Range} range
 * @param {string | undefined} instance
 * @param {AbortSignal} signal
 * @returns {Promise<Api.Event[]>}
 */
function fetchPast({ from, to }, instance, signal) {
  const oldest = feeds.events.value?.[0]?.at_ms ?? clock.now();
  if (oldest <= from) return Promise.resolve([]);
  const to_ms = Math.floor(Math.min(to, oldest - 1));
  return instances.events({ instance, from_ms: Math.floor(from), to_ms, limit: 1000 }, signal);
}

/** @type {View.Make<ChartsProps>} */
export const Charts = (self, first) => {
  feeds.events.use(self);
  const cursor = newCursor();
  const figures = feed(
    self,
    (signal) => {
      const { from, to } = range();
      return fetchFigures(first.subject, first.plans, [from, to], signal);
    },
    pace(range()),
  );
  const past = feed(self, (signal) => fetchPast(range(), first.instance, signal));
  let address = place().query.toString();
  self.end(
    watch(() => {
      const next = place().query.toString();
      if (next === address) return;
      address = next;
      figures.every = pace(range());
      void figures.now();
      void past.now();
    }),
  );

  return (props) => {
    const shown = range();
    const answer = figures.value;
    const ends = /** @type {[number, number]} */ ([shown.from, shown.to]);
    const marks = marksOf([...(past.value ?? []), ...(feeds.events.value ?? [])], ends, props.instance);
    const draw = (/** @type {import("./figures.js").Plan} */ plan) =>
      chart(
        {
          title: plan.title,
          unit: plan.unit,
          isBytes: plan.isBytes ?? false,
          lines: linesOf(plan, answer),
          from_ms: answer?.from_ms ?? shown.from,
          step_ms: answer?.step_ms || 1000,
          range: ends,
          marks,
          cursor,
          onzoom: zoomTo,
        },
        plan.id,
      );
    return h(
      "div",
      { class: "stack" },
      h(
        "div",
        { class: "title" },
        h("h2", null, props.title ?? "Charts"),
        props.tools ?? null,
        h("div", { class: "actions" }, rangePicker(shown)),
      ),
      figures.error ? h("p", { class: "stale", role: "status" }, explain(figures.error).message) : null,
      h("div", { class: "charts" }, props.plans.map(draw)),
    );
  };
};
