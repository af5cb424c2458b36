// The regions: where they are, who writes their sessions, and how far their copies here are behind.

import { drainRegion, failBack, failOver, undrainRegion } from "./actions.js";
import { h } from "./dom.js";
import { count, latency, many, named, rate, span } from "./format.js";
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

const PHASES = {
  serving: "",
  fenced: "changing hands",
  gathering: "changing hands",
  catching_up: "changing hands",
  open: "away",
  returning: "back, not writing yet",
  forgotten: "given up",
};

/** What is unusual about a region, in a word or two; empty if nothing is. */
export function stateOf({ region, phase, silent_ms }, { here, control }) {
  // Only the control group's leader knows how the others are.
  if (!control && region !== here && phase !== "forgotten") return "unknown";
  return PHASES[phase] || (silent_ms > 5_000 ? "silent" : "");
}

/** A region does not lag behind itself. */
const lag = ({ region }, { world, lags_ms }) => (region === world.here ? null : lags_ms[region]);

const old = (ms) => (ms < 1000 ? "under 1 s" : span(ms));

function mark(region, picture) {
  const at = picture.places[region.region];
  if (!at) return null;
  const [x, y] = place(at);
  const behind = lag(region, picture);
  const unusual = stateOf(region, picture.world);
  const state = unusual || (region.region === picture.world.here ? "here" : behind === undefined ? "" : `${old(behind)} behind`);
  // Towards the edge a name is written to the left of its mark.
  const classes = [unusual && "critical", x > COLUMNS * 0.7 && "left"].filter(Boolean).join(" ");
  return h("li", { key: region.region, class: classes || null, at: `${(x * 100) / COLUMNS}% ${(y * 100) / ROWS}%` },
    h("b", null, region.region), h("span", null, state));
}

const writers = ({ region, acting }) => {
  const names = [...new Set(acting.map((acts) => acts.region))];
  return names.length === 0 ? "nobody" : names[0] === region && names.length === 1 ? "itself" : names.join(", ");
};

/** A region's area, and what is unusual about it. */
function areaOf({ residency: { area, stage = "done", only_holder, closed, heirless } = {} }) {
  const loss = closed ? "its sessions that stay are closed" : heirless ? "waits for a region of it" : only_holder && "alone in it";
  return [area, loss, stage !== "done" && stage].filter(Boolean).join(", ") || null;
}

const lease = ({ phase, leased, silent_ms }, { failover, control }) =>
  failover !== "automatic" ? "not needed" : !control ? "unknown" : phase !== "serving" ? "ended" : !leased ? "not yet" : !(silent_ms >= 2000) ? "valid" : `renewed ${span(silent_ms)} ago`;

/** What a region does, if it tells. Reads and writes of this one are told apart elsewhere. */
function load({ region }, { world, stats, elsewhere }) {
  if (region !== world.here) return elsewhere[region] ?? {};
  const { reads, writes } = stats.all;
  return { per_s: reads.per_s + writes.per_s, p99_ms: Math.max(reads.p99_ms ?? 0, writes.p99_ms ?? 0) || null, silent: stats.silent };
}

function acts({ row: region, picture }) {
  if (region.phase === "returning") return failBack(region.region);
  if (region.phase !== "serving") return null;
  if (stateOf(region, picture.world)) return failOver(region.region);
  return region.draining ? undrainRegion(region.region) : drainRegion(region.region);
}

const regions = new Table("Regions", [
  ["Region", ({ row }) => row.region],
  ["Area", ({ row }) => areaOf(row)],
  ["State", ({ row, picture }) => stateOf(row, picture.world) || (row.draining && "draining")],
  ["Written by", ({ row }) => writers(row)],
  ["Epoch", ({ row }) => count(row.epoch), true],
  ["Lease", ({ row, picture }) => lease(row, picture.world)],
  ["Copies here are", ({ row, picture }) => (lag(row, picture) === null ? "the originals" : lag(row, picture) === undefined ? "–" : `${old(lag(row, picture))} old`)],
  ["Sessions at home", ({ row }) => `${count(row.homes)}${row.residency?.uncounted ? ", and those that stay" : ""}`, true],
  ["Ops/s", ({ row, picture }) => rate(load(row, picture).per_s), true],
  ["p99", ({ row, picture }) => latency(load(row, picture).p99_ms), true],
  ["No answer from", ({ row, picture }) => named(load(row, picture).silent ?? []) || null],
  ["Actions", acts],
]);

export function world(picture, redraw) {
  regions.redraw = redraw;
  const known = picture.world?.regions ?? [];
  // One alone has no copies, no lease and nobody to fail over to. Its figures are above.
  if (known.length < 2) return null;
  return [
    h("h2", { id: "world-title" }, "Regions"),
    Object.keys(picture.places).length > 0 && h("div", { class: "map" },
      h("svg", { viewBox: `0 0 ${COLUMNS} ${ROWS}`, "aria-hidden": "true" }, h("path", { d: DOTS })),
      h("ul", { "aria-label": "Map" }, known.map((region) => mark(region, picture)))),
    regions.view(known.map((row) => ({ key: row.region, row, picture }))),
    picture.world.conflicts > 0 && h("p", { class: "soft" },
      `${many(picture.world.conflicts, "session")} had writes in two regions at once. Both values are kept: `, h("code", null, "sojourn region conflicts")),
  ];
}
