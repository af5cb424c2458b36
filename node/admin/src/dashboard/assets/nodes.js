// The region's nodes and shards, least healthy first.

import { drainNode, undrainNode } from "./actions.js";
import { h } from "./dom.js";
import { count, latency, mebibytes, percent, rate, span, time } from "./format.js";
import { byName, nodeStatus, worstFirst } from "./health.js";
import { CHARTED_MAX, nodeCharts } from "./node-charts.js";
import { Table } from "./table.js";

/** For nodes that are down, or whose release does not report the value. */
const unknown = () => h("span", { class: "unknown" }, "unknown");

const withDetail = (value, detail) => [value, " ", h("small", null, detail)];

const memory = ({ memory }) => (memory ? withDetail(mebibytes(memory.resident_mib), `of ${mebibytes(memory.limit_mib)}`) : unknown());

function disk({ disk, is_full }) {
  // The log's size limit also stops writes, however much of the disk is free.
  const full = is_full && h("span", { class: "critical" }, "rejecting writes");
  return disk ? withDetail(percent(disk.used_percent), full || `${mebibytes(disk.free_mib)} free`) : full || unknown();
}

const skew = ({ clock_ahead_ms: ms }) =>
  ms === undefined ? "–" : Math.abs(ms) < 1000 ? "< 1 s" : h("span", { class: "warning" }, `${span(Math.abs(ms))} ${ms > 0 ? "ahead" : "behind"}`);

const uptime = ({ up_minutes }) => (up_minutes === 0 ? "< 1 min" : span(up_minutes * 60_000));

const nodesTable = new Table("Nodes", [
  ["Node", ({ key, http, isLocal }) => (isLocal ? key : h("a", { href: `//${http}/dashboard`, title: `Open the dashboard of ${key}` }, key))],
  ["State", ({ level, label }) => h("span", { class: level }, label)],
  ["Zone", ({ zone }) => zone],
  ["Requests/s", ({ load }) => rate(load?.per_s), true],
  ["p99", ({ load }) => latency(load?.p99_ms), true],
  ["CPU", ({ busy_percent }) => percent(busy_percent), true],
  ["Memory", memory, true],
  ["Disk", disk, true],
  ["Shards", ({ votes, leads }) => withDetail(count(votes), `leader of ${count(leads)}`), true],
  ["Clock skew", skew, true],
  ["Uptime", uptime, true],
  ["Version", ({ version }) => version ?? "–"],
  ["Actions", ({ key, draining, state }) => (draining ? undrainNode(key) : state === "ready" && drainNode(key))],
]);

// The filter also selects the charted nodes.
nodesTable.filterAbove = Math.min(nodesTable.filterAbove, CHARTED_MAX);

function followers({ leader, replicas, behind, nodes }) {
  const note = (node) => (nodes[node]?.state === "down" ? " (down)" : behind[node] ? ` (${count(behind[node])} entries behind)` : "");
  return replicas.filter((node) => node !== leader).map((node) => node + note(node)).join(", ");
}

const shardsTable = new Table("Shards", [
  ["Shard", ({ key }) => key],
  ["Leader", ({ leader }) => leader ?? h("span", { class: "critical" }, "no leader")],
  ["Followers", followers],
  ["Hash slots", ({ key, slots }) => (key === "system" ? "–" : count(slots)), true],
]);

export function nodes(picture, redraw) {
  [nodesTable.redraw, shardsTable.redraw] = [redraw, redraw];
  const rows = Object.entries(picture.nodes).map(([key, node]) => ({ key, ...node, ...nodeStatus(key, picture), isLocal: key === picture.node }));
  const shards = Object.entries(picture.shards).map(([key, shard]) => ({ key, ...shard, nodes: picture.nodes }));
  rows.sort(worstFirst);
  shards.sort((one, other) => Boolean(one.leader) - Boolean(other.leader) || byName(one.key, other.key));
  return [
    h("h2", { id: "nodes-title" }, `Nodes in ${picture.stats.region}`),
    nodesTable.view(rows),
    h("div", { key: "charts" }, nodeCharts(nodesTable.matching(rows).map(({ key }) => key), picture, redraw)),
    h("p", { key: "certificates", class: "soft" },
      picture.certificates.map(({ file, ends_at }) => `Certificate ${file} on ${picture.node} ${ends_at > picture.at ? "expires" : "expired"} ${time(ends_at)}. `)),
    h("details", { key: "shards" }, h("summary", null, "Shards"), shardsTable.view(shards)),
  ];
}
