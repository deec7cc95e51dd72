// Pictures of 16 by 16 points, drawn with lines in the colour of the text.
import { h } from "../core/view.js";

/** @type {Record<string, string>} */
const PATHS = {
  alarm: "M4 11V7a4 4 0 0 1 8 0v4l1.2 1.5H2.8zM6.8 14.3h2.4",
  audit: "M3 2.5h10v11H3zM5.5 5.5h5M5.5 8h5M5.5 10.5h3",
  back: "M9.5 3.5 5 8l4.5 4.5",
  chart: "M2.5 2.5v11h11M5 10l2.5-3 2 2L13 5",
  check: "M3 8.5l3.2 3L13 4.5",
  close: "M4 4l8 8M12 4l-8 8",
  copy: "M5.5 5.5h8v8h-8zM10.5 5.5v-3h-8v8h3",
  down: "M4 6.2 8 10l4-3.8",
  edit: "M3 13l.6-2.8L10.8 3 13 5.2l-7.2 7.2zM9.3 4.5l2.2 2.2",
  events: "M8 2.2a5.8 5.8 0 1 0 0 11.6A5.8 5.8 0 0 0 8 2.2zM8 5v3.2l2.2 1.3",
  folder: "M2 12.5v-9h4l1.5 1.8H14v7.2z",
  host: "M2.5 3h11v4h-11zM2.5 9h11v4h-11zM5 5h.01M5 11h.01",
  instances: "M8 2 14 5 8 8 2 5zM2.3 8 8 10.9 13.7 8M2.3 11 8 13.9 13.7 11",
  key: "M10 2.5a3.5 3.5 0 1 0 0 7 3.5 3.5 0 0 0 0-7zM7.5 8.5l-5 5M4.5 11.5l1.7 1.7",
  menu: "M2.5 4.5h11M2.5 8h11M2.5 11.5h11",
  more: "M3.5 8h.01M8 8h.01M12.5 8h.01",
  next: "M6.5 3.5 11 8l-4.5 4.5",
  out: "M9.5 2.5h4v11h-4M10 8H2.5M5.3 5.2 2.5 8l2.8 2.8",
  people:
    "M6 7.5a2.5 2.5 0 1 0 0-5 2.5 2.5 0 0 0 0 5zM1.8 13.5c0-2.5 1.8-4 4.2-4s4.2 1.5 4.2 4M10.5 2.8a2.4 2.4 0 0 1 0 4.5M12 9.9c1.4.5 2.2 1.8 2.2 3.6",
  plus: "M8 3v10M3 8h10",
  refresh: "M13 8a5 5 0 1 1-1.6-3.7M13.2 2.2v2.9h-2.9",
  search: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9zM10.3 10.3l3.2 3.2",
  settings:
    "M2.5 5h5M11 5h2.5M9.2 3.2a1.8 1.8 0 1 1 0 3.6 1.8 1.8 0 0 1 0-3.6zM2.5 11H5M8.5 11h5M6.8 9.2a1.8 1.8 0 1 1 0 3.6 1.8 1.8 0 0 1 0-3.6z",
  stop: "M8 2.2a5.8 5.8 0 1 0 0 11.6A5.8 5.8 0 0 0 8 2.2zM4 12 12 4",
  table: "M2.5 3h11v10h-11zM2.5 6.3h11M2.5 9.6h11M6.5 6.3V13",
  terminal: "M2 3h12v10H2zM4.5 6l2 2-2 2M8.5 10.2h3",
  theme: "M8 2.2a5.8 5.8 0 1 0 0 11.6zM8 2.2a5.8 5.8 0 0 1 0 11.6",
  trash: "M3 4.5h10M6.2 4.5v-2h3.6v2M4.3 4.5l.6 9h6.2l.6-9M6.8 7v4M9.2 7v4",
  undo: "M3 6.5h6.5a3.5 3.5 0 0 1 0 7H6M5.8 3.5 3 6.5l2.8 3",
  up: "M4 9.8 8 6l4 3.8",
  upgrade: "M8 10.5v-8M4.5 6 8 2.5 11.5 6M3 13.5h10",
  warning: "M8 2.3 14.3 13.2H1.7zM8 6.5v3.2M8 11.5h.01",
};

/** @param {keyof typeof PATHS} name */
export function icon(name) {
  return h("svg", { class: "icon", viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d: PATHS[name] }));
}

/** Two stars, one of which follows the other. */
export function logo() {
  return h(
    "svg",
    { class: "logo", viewBox: "0 0 24 24", "aria-hidden": "true" },
    h("path", { class: "orbit", d: "M5 14.5A7.8 7.8 0 0 1 12.5 4.5" }),
    h("circle", { class: "first", cx: 14, cy: 13, r: 6 }),
    h("circle", { class: "second", cx: 5.5, cy: 18.5, r: 2.5 }),
  );
}
