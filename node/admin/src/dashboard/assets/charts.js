// Small charts. Their text is outside of the drawing, so that it keeps its size when the drawing is stretched.

import { h } from "./dom.js";

const WIDTH = 600;

/** The line through `values`, with gaps where nothing is known. One missing value is no gap. */
function line(values, highest, height) {
  const x = (at) => ((at * WIDTH) / Math.max(values.length - 1, 1)).toFixed(1);
  const y = (value) => (height - 1 - (value / highest) * (height - 2)).toFixed(1);
  let [path, missing] = ["", 2];
  values.forEach((value, at) => {
    if (value === null) {
      missing++;
      return;
    }
    path += `${missing > 1 ? "M" : "L"}${x(at)} ${y(value)}`;
    // A line of no length is a dot, which shows a value that stands alone.
    if (missing > 1) path += "h0";
    missing = 0;
  });
  return path;
}

const highestOf = (series) => Math.max(...series.flat().filter((value) => value !== null), 0);

/** How something went, without numbers. */
export function sparkline(values = []) {
  const height = 36;
  const path = line(values, highestOf([values]) * 1.05 || 1, height);
  return h("svg", { class: "spark", viewBox: `0 0 ${WIDTH} ${height}`, preserveAspectRatio: "none", "aria-hidden": "true" },
    h("path", { d: path }));
}

/** A round number at or above `value`. */
function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(value || 1));
  return [1, 2, 5, 10].map((step) => step * power).find((step) => step >= value);
}

/**
 * Lines over time with what they are. `lines` are `{ name, values, now }`, the last one is drawn in the accent's colour;
 * `write` writes a value, `from` and `to` are the ends of the time. `marks` are spans of it, from 0 to 1.
 */
export function chart({ title, lines, write, from, to, marks = [] }) {
  const height = 150;
  // Histories are some seconds old, and the present is what somebody looks for.
  const drawn = lines.map(({ values, now }) => [...values, now ?? null]);
  const highest = ceiling(highestOf(drawn));
  const style = (at) => `line-${at === lines.length - 1 ? 1 : 0}`;
  const mark = ({ title, kind, from, to }) => {
    const width = Math.max((to - from) * WIDTH, 4);
    return h("rect", { class: kind, x: Math.min(from * WIDTH, WIDTH - width).toFixed(1), width: width.toFixed(1), height }, h("title", null, title));
  };
  const said = lines.map(({ name, now }) => `${name} ${write(now)}`).join(", ");
  return h("figure", { class: "chart" },
    h("figcaption", null,
      h("strong", null, title),
      lines.map(({ name, now }, at) => h("span", { class: `legend ${style(at)}` }, `${name} `, h("b", null, write(now))))),
    h("div", { class: "plot" },
      h("svg", { viewBox: `0 0 ${WIDTH} ${height}`, preserveAspectRatio: "none", role: "img", "aria-label": `${title}: ${said}` },
        marks.map(mark),
        [0, 0.5, 1].map((share) => h("path", { class: "rule", d: `M0 ${1 + share * (height - 2)}H${WIDTH}` })),
        drawn.map((values, at) => h("path", { class: style(at), d: line(values, highest, height) }))),
      h("span", { class: "highest" }, write(highest))),
    h("div", { class: "times" }, h("span", null, from), marks.length > 0 && h("span", { class: "legend marked" }, "alerts"), h("span", null, to)));
}
