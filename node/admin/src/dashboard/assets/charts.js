// Line charts over clock time. Labels are HTML outside the SVG, so that they keep their size when the drawing is stretched.

import { h } from "./dom.js";
import { clockTime, date, time } from "./format.js";
import { chartStart, history } from "./history.js";

/**
 * @typedef {{ name: string, values?: import("./history.js").Series, now?: number }} Line Recorded values, and
 *   the current one.
 * @typedef {{ from: number, to: number }} Period In ms since the Unix epoch.
 * @typedef {Period & { title: string, kind: string }} Mark
 */

const [WIDTH, HEIGHT] = [600, 150];

const [MINUTE, DAY] = [60_000, 86_400_000];

/** Possible distances between the labels of the time axis. */
const TICK_STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1_440, 2_880, 5_760, 11_520].map((minutes) => minutes * MINUTE);

const TICKS_MAX = 4;

/** The time under the pointer. All charts show their values for it. @type {number | null} */
let pointedAt = null;

/** @type {(at: number, period: Period) => number} */
const share = (at, { from, to }) => (at - from) / (to - from);

/**
 * The known values of a line as `[time, value]`, ending with the current one.
 * @param {Omit<Line, "name">} line
 * @param {Period} period
 * @returns {number[][]}
 */
function pointsOf({ values = [], now }, { from, to }) {
  const recorded = values.flatMap((value, step) => (value === null ? [] : [[history.from + step * history.step_ms, value]]));
  return [...recorded.filter(([at]) => at >= from && at < to), ...(now === undefined ? [] : [[to, now]])];
}

/**
 * An SVG path with gaps where values are missing. A single missing step is bridged.
 * @param {number[][]} points
 * @param {Period} period
 * @param {number} top
 */
function path(points, period, top) {
  return points.map(([at, value], index) => {
    const position = `${(share(at, period) * WIDTH).toFixed(1)} ${(HEIGHT - 1 - Math.min(value / top, 1) * (HEIGHT - 2)).toFixed(1)}`;
    // `h0` draws a dot, so that an isolated value is visible.
    return index > 0 && at - points[index - 1][0] < 2.5 * history.step_ms ? `L${position}` : `M${position}h0`;
  }).join("");
}

/** @param {number[][]} points */
const highest = (points) => Math.max(0, ...points.map(([, value]) => value));

/**
 * A trend without axes.
 * @param {import("./history.js").Series | undefined} values
 * @param {number} now
 */
export function sparkline(values, now) {
  const period = { from: chartStart(now), to: now };
  const points = pointsOf({ values }, period);
  return h("svg", { class: "spark", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
    h("path", { d: path(points, period, highest(points) * 1.05 || 1) }));
}

/**
 * A round number at or above `value`.
 * @param {number} value
 */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value || 1));
  return [1, 2, 4, 6].map((step) => step * power).find((step) => step >= value) ?? 10 * power;
}

/**
 * Round local times within the period, with their labels.
 * @param {Period} period
 */
function ticks({ from, to }) {
  const step = TICK_STEPS.find((step) => (to - from) / step <= TICKS_MAX) ?? 30 * DAY;
  const offset = (/** @type {number} */ at) => new Date(at).getTimezoneOffset() * MINUTE;
  const all = [];
  for (let local = Math.ceil((from - offset(from)) / step) * step; local + offset(local) <= to; local += step) {
    const at = local + offset(local);
    all.push({ at, label: local % DAY === 0 ? date(at) : clockTime(at) });
  }
  return all;
}

/**
 * The value closest to the pointer, unless the line has a gap there.
 * @param {number[][]} points
 * @param {number} at
 */
function valueAt(points, at) {
  const near = points.filter(([time]) => Math.abs(time - at) <= history.step_ms);
  return near.sort(([one], [other]) => Math.abs(one - at) - Math.abs(other - at))[0]?.[1];
}

/** @type {(mark: Mark, period: Period) => object} */
function shade({ title, kind, from, to }, period) {
  const left = Math.max(share(from, period), 0) * WIDTH;
  const width = Math.max(share(to, period) * WIDTH - left, 4);
  return h("rect", { class: kind, x: Math.min(left, WIDTH - width).toFixed(1), width: width.toFixed(1), height: HEIGHT }, h("title", null, title));
}

/**
 * A chart that ends at `now`. `format` writes a value, `top` fixes the top of the axis, and `marks` are shaded periods.
 * @param {{ title: string, lines: Line[], format: (value?: number) => string, now: number, redraw: () => void, top?: number,
 *   marks?: Mark[] }} options
 */
export function chart({ title, lines, format, now, redraw, top, marks = [] }) {
  const period = { from: chartStart(now), to: now };
  const points = lines.map((line) => pointsOf(line, period));
  const axisTop = top ?? roundUp(Math.max(0, ...points.map(highest)));
  const [times, shaded] = [ticks(period), marks.filter(({ to }) => to > period.from)];
  const vertical = (/** @type {number} */ at) => `M${(share(at, period) * WIDTH).toFixed(1)} 0V${HEIGHT}`;
  const onpointermove = (/** @type {PointerEvent & { currentTarget: Element }} */ event) => {
    const { left, width } = event.currentTarget.getBoundingClientRect();
    pointedAt = period.from + ((event.clientX - left) / width) * (period.to - period.from);
    redraw();
  };
  const onpointerleave = () => {
    pointedAt = null;
    redraw();
  };
  const summary = `${title}: ${lines.map((line) => `${line.name} ${format(line.now)}`).join(", ")}`;
  return h("figure", { key: title, class: "chart", "aria-label": title },
    h("figcaption", null, h("strong", null, title), pointedAt !== null && h("span", { class: "pointed" }, time(pointedAt, true))),
    h("div", { class: "plot" },
      h("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": summary, onpointermove, onpointerleave },
        h("g", null, shaded.map((mark) => shade(mark, period))),
        h("path", { class: "rule", d: [1, HEIGHT / 2, HEIGHT - 1].map((y) => `M0 ${y}H${WIDTH}`).join("") + times.map(({ at }) => vertical(at)).join("") }),
        points.map((line, index) => h("path", { class: `line series-${index % 6}`, d: path(line, period, axisTop) })),
        pointedAt !== null && h("path", { class: "pointer", d: vertical(pointedAt) })),
      h("span", { class: "highest" }, format(axisTop))),
    h("div", { class: "times" }, times.map(({ at, label }) => h("span", { key: at, at: `${share(at, period) * 100}% 0` }, label))),
    h("div", { class: "legends" },
      lines.map((line, index) =>
        h("span", { class: `legend series-${index % 6}` }, `${line.name} `, h("b", null, format(pointedAt === null ? line.now : valueAt(points[index], pointedAt))))),
      shaded.length > 0 && h("span", { class: "legend marked" }, "alert active")));
}
