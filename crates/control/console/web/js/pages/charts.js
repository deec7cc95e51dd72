// All figures of an instance, and its processes side by side.
import * as operation from "../api/operation.js";
import * as feeds from "../core/feeds.js";
import { feed } from "../core/live.js";
import { place, setQuery, watch } from "../core/router.js";
import { h, part } from "../core/view.js";
import { section, shown } from "../parts/basics.js";
import { chart } from "../parts/chart.js";
import { newCursor } from "../parts/painter.js";
import { Charts } from "../parts/charts.js";
import { COMPARED, MAIN, MORE } from "../parts/figures.js";
import { marksOf } from "../parts/happened.js";
import { range, zoomTo } from "../parts/range.js";

/** One request has at most 500 series. */
const SUBJECTS_MAX = 500;
/** Lines that can be told apart. */
const LINES_MAX = 8;

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = () => {
  return ({ values }) =>
    h(
      "div",
      { class: "page" },
      part(Charts, { subject: `instance/${values.name}`, instance: values.name, plans: [...MAIN, ...MORE] }),
      part(Compared, { name: values.name }, `compared ${values.name}`),
    );
};

/** @type {View.Make<{ name: string }>} */
const Compared = (self, { name }) => {
  feeds.events.use(self);
  const cursor = newCursor();
  const metric = () => COMPARED.find(([id]) => id === place().query.get("by")) ?? COMPARED[0];
  const answer = feed(
    self,
    (signal) => {
      const instance = feeds.instance(name);
      const nodes = (instance?.shards ?? []).flatMap((shard) => shard.nodes.map((node) => node.id));
      const proxies = (instance?.proxies ?? []).map((proxy) => proxy.id);
      const subjects = [...proxies, ...nodes].slice(0, SUBJECTS_MAX);
      const { from, to } = range();
      if (subjects.length === 0) return Promise.resolve({ from_ms: from, step_ms: 1000, series: [] });
      return operation.metrics(
        { subjects, names: [metric()[0]], from_ms: Math.floor(from), to_ms: Math.ceil(to), points: 200 },
        signal,
      );
    },
    15_000,
  );
  self.end(watch(() => void answer.now()));

  return () => {
    const [id, title, unit, isBytes] = metric();
    const options = COMPARED.map(([one, label]) => h("option", { value: one, key: one }, label));
    const choose = (/** @type {any} */ event) => setQuery({ by: event.target.value || null });
    const select = h("select", { "aria-label": "What is compared", value: id, onchange: choose }, options);
    const draw = (/** @type {Api.MetricsAnswer} */ { series, from_ms, step_ms }) => {
      const { from, to } = range();
      const busiest = [...series].sort((a, b) => highest(b) - highest(a)).slice(0, LINES_MAX);
      const lines = busiest.map((one, at) => ({ label: one.subject, values: one.values, color: at + 1 }));
      const ends = /** @type {[number, number]} */ ([from, to]);
      const marks = marksOf(feeds.events.value ?? [], ends, name);
      return chart(
        {
          title,
          unit,
          isBytes,
          lines,
          from_ms,
          step_ms,
          range: ends,
          marks,
          cursor,
          onzoom: zoomTo,
          height: 260,
        },
        id,
      );
    };
    const count = answer.value?.series.length ?? 0;
    const about = count > LINES_MAX ? `The ${LINES_MAX} highest of ${count}` : "";
    return section("Processes side by side", shown(answer, draw), { actions: select, about });
  };
};

/** @param {Api.Series} series */
const highest = (series) => series.values.reduce((/** @type {number} */ most, value) => Math.max(most, value ?? 0), 0);
