// Charts with one line per node, to show which node differs from the others.

import { chart } from "./charts.js";
import { h } from "./dom.js";
import { latency, mebibytes, percent, rate } from "./format.js";
import { byName } from "./health.js";
import { history, range, selectNodes } from "./history.js";

/** More lines cannot be told apart. */
export const CHARTED_MAX = 6;

/**
 * `series` is the name in the history; `current` reads the same value from the live state.
 * @type {{ title: string, series: string, format: (value?: number) => string, top?: number,
 *   current: (node: import("./health.js").NodeState) => number | undefined }[]}
 */
const CHARTS = [
  { title: "Requests/s by node", series: "requests_per_s", format: rate, current: (node) => node.load?.per_s },
  { title: "Failed requests/s by node", series: "failed_per_s", format: rate, current: (node) => node.failed_per_s },
  { title: "p99 latency by node", series: "p99_ms", format: latency, current: (node) => node.load?.p99_ms },
  { title: "CPU by node", series: "busy_percent", format: percent, current: (node) => node.busy_percent },
  { title: "Memory by node", series: "memory_mib", format: mebibytes, current: (node) => node.memory?.resident_mib },
  { title: "Disk usage by node", series: "disk_percent", format: percent, top: 100, current: (node) => node.disk?.used_percent },
];

/**
 * Charts the first of `names`.
 * @param {string[]} names
 * @param {import("./health.js").Picture} picture
 * @param {() => void} redraw
 */
export function nodeCharts(names, { nodes, at }, redraw) {
  // Sorted by name, so that a node keeps its color when its health changes.
  const charted = names.slice(0, CHARTED_MAX).sort(byName);
  selectNodes(charted);
  if (charted.length === 0) return null;
  if (range === "month") return h("p", { class: "soft" }, "Per-node history covers 24 hours. Select a shorter time range to see it.");
  return [
    h("div", { class: "charts three" }, CHARTS.map(({ series, current, ...options }) => {
      const lines = charted.map((name) => ({ name, values: history.nodes?.[name]?.[series], now: current(nodes[name]) }));
      return chart({ ...options, lines, now: at, redraw });
    })),
    names.length > charted.length && h("p", { class: "soft" }, `The charts show the first ${CHARTED_MAX} nodes of the table. Filter it to chart others.`),
  ];
}
