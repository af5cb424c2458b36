// Who asks most, and for what.

import { h } from "./dom.js";
import { bytes, count, latency, rate } from "./format.js";
import { Table } from "./table.js";

let redraw = () => {};

const namespaces = new Table("Namespaces", [
  ["Namespace", ({ key }) => key],
  ["Requests/s", ({ requests_per_s }) => count(requests_per_s), true],
  ["Sessions", ({ sessions }) => count(sessions), true],
  ["Growth/s", ({ gained_per_s }) => count(gained_per_s), true],
  ["Average size", ({ average_bytes }) => bytes(average_bytes), true],
], () => redraw());

const callers = new Table("Clients", [
  ["Client", ({ address, user }) => (user ? `${user} at ${address}` : address)],
  ["Requests/s", ({ per_s }) => count(per_s), true],
  ["Session saves/s", ({ saves_per_s }) => count(saves_per_s), true],
  ["Refused/s", ({ refused_per_s }) => count(refused_per_s ?? 0), true],
  ["Connections", ({ connections }) => count(connections), true],
  ["Namespace", ({ namespace }) => namespace],
], () => redraw());

const operations = new Table("Requests by operation (totals since each node started)", [
  ["Operation", ({ key }) => key],
  ["Requests/s", ({ per_s }) => rate(per_s), true],
  ["p50", ({ p50_ms }) => latency(p50_ms), true],
  ["p99", ({ p99_ms }) => latency(p99_ms), true],
  ["Rejected", ({ refused }) => count(refused), true],
  ["Failed", ({ unavailable }) => count(unavailable), true],
], () => redraw());

/** The lines with their keys, by these figures, the highest first. */
const highest = (lines, ...figures) =>
  Object.entries(lines)
    .map(([key, line]) => ({ key, ...line }))
    .sort((one, other) => figures.reduce((order, figure) => order || other[figure] - one[figure], 0) || (one.key < other.key ? -1 : 1));

export function load({ stats }, changed) {
  redraw = changed;
  const asking = stats.callers.map((caller) => ({ key: `${caller.user ?? ""} ${caller.address} ${caller.namespace}`, ...caller }));
  const held = highest(stats.namespaces, "requests_per_s", "sessions");
  return [
    h("h2", { id: "load-title" }, "Load by namespace and client"),
    h("div", { class: "pair" },
      h("div", null, held.length ? namespaces.view(held) : h("p", { class: "soft" }, "No sessions.")),
      h("div", null, asking.length ? callers.view(asking) : h("p", { class: "soft" }, "No active clients."))),
    h("details", null, h("summary", null, "Requests by operation"), operations.view(highest(stats.all.operations, "per_s"))),
  ];
}
