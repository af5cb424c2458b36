// The nodes of the region and its shards, those first with which something is wrong.

import { drainNode, undrainNode } from "./actions.js";
import { h } from "./dom.js";
import { bytes, count, latency, rate, span, time } from "./format.js";
import { Table } from "./table.js";

const ORDER = ["down", "starting", "ready"];

const disk = ({ key, is_full }, { node, disk: own }) => {
  if (is_full) return "full";
  return key === node && own ? `${own.used_percent} % used` : is_full === undefined ? "–" : "has room";
};

const clock = ({ clock_ahead_ms: ms }) =>
  ms === undefined ? "–" : Math.abs(ms) < 1000 ? "right" : `${span(Math.abs(ms))} ${ms > 0 ? "ahead" : "behind"}`;

const nodesTable = new Table("Nodes", [
  ["Node", ({ row, picture }) =>
    row.key === picture.node ? row.key : h("a", { href: `//${row.http}/dashboard`, title: `The dashboard of ${row.key}` }, row.key)],
  ["State", ({ row }) => h("span", { class: row.state }, row.draining ? "draining" : row.state)],
  ["Ops/s", ({ row }) => rate(row.load?.per_s), true],
  ["p99", ({ row }) => latency(row.load?.p99_ms), true],
  ["Leads", ({ row }) => count(row.leads), true],
  ["Replicas", ({ row }) => count(row.votes), true],
  ["CPU", ({ row }) => (row.busy_percent === undefined ? "–" : `${row.busy_percent} %`), true],
  ["Disk", ({ row, picture }) => disk(row, picture)],
  ["Clock", ({ row }) => clock(row)],
  ["Up for", ({ row }) => (row.up_minutes === 0 ? "under 1 min" : row.up_minutes === undefined ? "–" : span(row.up_minutes * 60_000)), true],
  ["Version", ({ row }) => row.version ?? "–"],
  ["Actions", ({ row }) => (row.draining ? undrainNode(row.key) : row.state === "ready" && drainNode(row.key))],
]);

const shardsTable = new Table("Shards", [
  ["Shard", ({ row }) => row.key],
  ["Led by", ({ row }) => row.leader ?? h("span", { class: "down" }, "nobody")],
  ["Other replicas", ({ row }) => replicas(row)],
  ["Sessions' share", ({ row }) => (row.key === "system" ? "–" : `${((row.slots * 100) / 16_384).toFixed(row.slots % 164 ? 1 : 0)} %`), true],
]);

const replicas = ({ leader, replicas: all, behind }) =>
  all
    .filter((node) => node !== leader)
    .map((node) => (behind[node] ? `${node} (lacks ${count(behind[node])})` : node))
    .join(", ");

const natural = new Intl.Collator("en", { numeric: true });

export function nodes(picture, redraw) {
  [nodesTable.redraw, shardsTable.redraw] = [redraw, redraw];
  const rows = (lines) => Object.entries(lines).map(([key, line]) => ({ key, ...line }));
  const worst = (one, other) => ORDER.indexOf(one.state) - ORDER.indexOf(other.state) || natural.compare(one.key, other.key);
  const shards = rows(picture.shards).sort((one, other) => Boolean(one.leader) - Boolean(other.leader) || natural.compare(one.key, other.key));
  const shown = (row) => ({ key: row.key, row, picture });
  const { disk: own, certificates } = picture;
  return [
    h("h2", { id: "nodes-title" }, "Nodes"),
    nodesTable.view(rows(picture.nodes).sort(worst).map(shown)),
    h("p", { class: "soft" },
      own && `The disk of ${picture.node} has ${bytes(own.free_mib * 1024 ** 2)} left. `,
      certificates.map(({ file, ends_at }) => `The certificate ${file} is good until ${time(ends_at)}. `)),
    h("details", null, h("summary", null, "Shards"), shardsTable.view(shards.map(shown))),
  ];
}
