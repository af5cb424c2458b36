// The regions: their state, primaries and replication lag, and a map.

import { drainRegion, failBack, failOver, undrainRegion } from "./actions.js";
import { h } from "./dom.js";
import { count, latency, many, named, rate, span } from "./format.js";
import { isUnreachable, regionStatus, worstFirst } from "./health.js";
import { incidents, lossWindow } from "./incidents.js";
import { COLUMNS, LAND, ROWS, place } from "./land.js";
import { Table } from "./table.js";

/** A dot for each cell of land, as lines of no length with round ends. */
const DOTS = LAND.map((row, y) => {
  let [path, x] = ["", 0];
  row.split(" ").forEach((length, at) => {
    const end = x + Number(length);
    for (; x < end; x++) if (at % 2) path += `M${x + 0.5} ${y + 0.5}h0`;
  });
  return path;
}).join("");

/** The replication lag from a region to this one. */
const lag = ({ region }, { world, lags_ms }) => (region === world.here ? "local" : lags_ms[region] === undefined ? "unknown" : latency(lags_ms[region]));

/** A longer window means that a shard never replicated anything. */
const UNBOUNDED_MS = 20 * 365 * 86_400_000;

/**
 * The period from which a lost region's writes may be missing. Until a failover has measured it, the replication lag bounds it.
 * @param {{ region: string, away: boolean, diverged: boolean, silent_ms?: number, cut?: { ms: number }[] }} row
 * @param {{ lags_ms: Record<string, number>, world: { history?: { region: string, over: boolean, loss_window_ms?: number | null }[] } }} picture
 * @returns {string | null}
 */
function dataLossWindow(row, { lags_ms, world }) {
  if (!row.away && !row.diverged && !isUnreachable(row)) return null;
  // The history leaves out the silence before the failover, in which a lost region wrote nothing.
  const recorded = world.history?.find(({ region, over }) => region === row.region && !over)?.loss_window_ms;
  if (typeof recorded === "number") return recorded > 0 ? `up to ${lossWindow(recorded)}` : "none";
  const ms = (row.away || row.diverged) && row.cut?.length ? Math.max(...row.cut.map((shard) => shard.ms)) : lags_ms[row.region];
  if (ms === undefined || ms >= UNBOUNDED_MS) return "unknown";
  return ms === 0 ? "none" : `up to ${latency(ms)}`;
}

function mark(region, picture) {
  const at = picture.places[region.region];
  if (!at) return null;
  const [x, y] = place(at);
  const note = region.level !== "ok" ? region.label : region.region === picture.world.here ? "this region" : `lag ${lag(region, picture)}`;
  // Towards the edge a name is written to the left of its mark.
  return h("li", { key: region.region, class: `${region.level}${x > COLUMNS * 0.7 ? " left" : ""}`, at: `${(x * 100) / COLUMNS}% ${(y * 100) / ROWS}%` },
    h("b", null, region.region), h("span", null, note));
}

const primaries = ({ acting }) => [...new Set(acting.map(({ region }) => region))].join(", ") || "none";

const STAGES = { sorting: "redistributing sessions", erasing: "erasing evicted sessions" };

/** A region's residency area, and what is unusual about it. */
function areaOf({ residency: { area, stage, only_holder, closed, heirless } = {} }) {
  const risk = closed ? "pinned sessions unavailable" : heirless ? "no region in the area can take over" : only_holder && "only region in the area";
  return [area, risk, STAGES[stage]].filter(Boolean).join(", ") || null;
}

function lease({ phase, leased, silent_ms }, { failover, control }) {
  if (failover !== "automatic") return "not used";
  if (!control) return "unknown";
  if (phase !== "serving") return "none";
  if (!leased) return "not granted yet";
  if (silent_ms === undefined) return "unknown";
  return silent_ms < 2_000 ? "valid" : `not renewed for ${span(silent_ms)}`;
}

/** What a region does, if it tells. Reads and writes of this one are told apart elsewhere. */
function load({ region }, { world, stats, elsewhere }) {
  if (region !== world.here) return elsewhere[region] ?? {};
  const { reads, writes } = stats.all;
  return { per_s: reads.per_s + writes.per_s, p99_ms: Math.max(reads.p99_ms ?? 0, writes.p99_ms ?? 0) || null, silent: stats.silent };
}

function acts({ row: region, picture }) {
  if (region.phase === "returning") return failBack(region.region);
  if (region.phase !== "serving") return null;
  // Without the control group's leader, any other region may be the one that is down.
  if (picture.world.control ? isUnreachable(region) : region.region !== picture.world.here) return failOver(region.region);
  return region.draining ? undrainRegion(region.region) : drainRegion(region.region);
}

const regions = new Table("Regions", [
  ["Region", ({ row }) => row.region],
  ["State", ({ row }) => h("span", { class: row.level }, row.label)],
  ["Residency area", ({ row }) => areaOf(row)],
  ["Primary", ({ row }) => primaries(row)],
  ["Epoch", ({ row }) => count(row.epoch), true],
  ["Lease", ({ row, picture }) => lease(row, picture.world)],
  ["Replication lag", ({ row, picture }) => lag(row, picture), true],
  ["Data-loss window", ({ row, picture }) => dataLossWindow(row, picture), true],
  ["Home sessions", ({ row }) => [count(row.homes), row.residency?.uncounted && h("small", null, " excluding pinned")], true],
  ["Requests/s", ({ row, picture }) => rate(load(row, picture).per_s), true],
  ["p99", ({ row, picture }) => latency(load(row, picture).p99_ms), true],
  ["Not responding", ({ row, picture }) => named(load(row, picture).silent ?? []) || null],
  ["Actions", acts],
]);

const remoteNodes = new Table("Other regions' members", [
  ["Node", ({ node }) => node],
  ["Region", ({ region }) => region],
  ["State", ({ level, label }) => h("span", { class: level }, label)],
  ["Version", ({ version }) => version ?? "–"],
]);

/**
 * The nodes of another region. Those of an unreachable one are listed as it last reported them.
 * @param {{ region: string, phase: string }} row
 * @param {{ remote_nodes?: Record<string, string[]>, elsewhere: Record<string, { silent: string[], versions?: Record<string, string> }> }} picture
 * @returns {object[]}
 */
function nodesOf({ region, phase }, { remote_nodes = {}, elsewhere }) {
  const report = elsewhere[region];
  return (phase === "forgotten" ? [] : remote_nodes[region] ?? []).map((node) => {
    const label = !report ? "unreachable" : report.silent.includes(node) ? "not responding" : "up";
    return { key: `${region} ${node}`, node, region, label, level: label === "up" ? "ok" : "warning", version: report?.versions?.[node] };
  });
}

/**
 * The witness serves no sessions, so it gets a sentence instead of a row among the regions.
 * @param {{ witness?: { region: string }, control?: { voters: { region: string, silent: boolean }[] } }} world
 * @returns {object | null}
 */
function witnessLine({ witness, control }) {
  if (!witness) return null;
  const isVoting = control?.voters.some(({ region, silent }) => region === witness.region && !silent);
  const [level, label] = !control ? ["unknown", "unknown"] : isVoting ? ["ok", "voting"] : ["warning", "not voting"];
  return h("p", { key: "witness" }, `Witness ${witness.region}: `, h("span", { class: level }, label));
}

export function world(picture, redraw) {
  [regions.redraw, remoteNodes.redraw] = [redraw, redraw];
  const rows = (picture.world?.regions ?? []).map((region) => ({ key: region.region, ...region, ...regionStatus(region, picture) }));
  // A single region has no replication lag, lease or failover.
  if (rows.length < 2) return null;
  const nodes = rows.flatMap((row) => nodesOf(row, picture)).sort(worstFirst);
  return [
    h("h2", { id: "world-title" }, "Regions"),
    regions.view(rows.sort(worstFirst).map((row) => ({ key: row.key, row, picture }))),
    witnessLine(picture.world),
    nodes.length > 0 && h("div", { key: "nodes" }, remoteNodes.view(nodes)),
    picture.world.conflicts > 0 && h("p", { class: "soft" },
      `The conflict log has ${many(picture.world.conflicts, "entry", "entries")} for sessions written in two regions independently. See both values with `,
      h("code", null, "sojourn region conflicts"), "."),
    incidents(picture.world.history ?? []),
    Object.keys(picture.places).length > 0 && h("div", { key: "map", class: "map" },
      h("svg", { viewBox: `0 0 ${COLUMNS} ${ROWS}`, "aria-hidden": "true" }, h("path", { d: DOTS })),
      h("ul", { "aria-label": "Map" }, rows.map((region) => mark(region, picture)))),
  ];
}
