// Decides how healthy regions and nodes are, and which alerts are shown. Every panel uses these, so that they agree.

import { named } from "./format.js";

/**
 * The parts of `/v1/live` that several panels use. The node omits what it does not know.
 * @typedef {"critical" | "warning" | "unknown" | "ok"} Level
 * @typedef {{ level: Level, label: string }} Status
 * @typedef {{ kind: string, about: string, severity: "critical" | "warning", what: string, mend: string, runbook?: string,
 *   began_at?: number }} Alert
 * @typedef {{ state: string, draining: boolean, busy_percent?: number, failed_per_s?: number, load?: { per_s: number, p99_ms?: number },
 *   memory?: { resident_mib: number, limit_mib: number }, disk?: { used_percent: number, free_mib: number }, zone?: string }} NodeState
 * @typedef {{ region: string, phase: string, cause?: string, silent_ms?: number, draining: boolean, diverged: boolean, way_back: string,
 *   residency?: { heirless: boolean } }} Region
 * @typedef {{ at: number, alerts: Alert[], nodes: Record<string, NodeState>, stats: { region: string, silent: string[] },
 *   world?: { control?: object, regions: Region[] }, elsewhere: Record<string, { silent: string[] }> }} Picture
 */

/** @type {Level[]} */
const WORST_FIRST = ["critical", "warning", "unknown", "ok"];

/** The control group hears from every region several times a second. */
const UNREACHABLE_AFTER_MS = 5_000;

export const byName = new Intl.Collator("en", { numeric: true }).compare;

/** @type {(one: { level: Level, key: string }, other: { level: Level, key: string }) => number} */
export const worstFirst = (one, other) => WORST_FIRST.indexOf(one.level) - WORST_FIRST.indexOf(other.level) || byName(one.key, other.key);

/** @param {Region} region */
export const isUnreachable = ({ silent_ms = 0 }) => silent_ms > UNREACHABLE_AFTER_MS;

/**
 * The alerts to show, worst first. A node raises alerts for its own region only, so unresponsive nodes of other regions are added here.
 * @param {Picture} picture
 * @returns {Alert[]}
 */
export function activeAlerts({ alerts, elsewhere, nodes, stats }) {
  // The nodes of a lost zone come back with it, so nobody is offered to remove them.
  const lostZones = new Set(alerts.filter(({ kind }) => kind === "zone_down").map(({ about }) => about));
  /** @param {Alert} alert */
  const isOfLostZone = ({ kind, about }) => kind === "node_down" && lostZones.has(`zone ${nodes[about]?.zone} of ${stats.region}`);
  const remote = Object.entries(elsewhere).filter(([, { silent }]) => silent.length > 0);
  return alerts.filter((alert) => !isOfLostZone(alert)).concat(remote.map(([region, { silent }]) => ({
    kind: "remote_node_down",
    about: region,
    severity: "warning",
    what: `${named(silent)} in region ${region} ${silent.length === 1 ? "is" : "are"} not responding.`,
    mend: "sojourn doctor",
    runbook: "docs/runbooks/nodes.md",
  })));
}

/**
 * Raises a status to the severity of the worst alert about `name`. Alerts name it first or last: `na-1`, `na-1 tls`, `shards of na`.
 * @param {Status} status
 * @param {string} name
 * @param {Picture} picture
 * @returns {Status}
 */
function withAlerts(status, name, { alerts }) {
  const level = alerts.find(({ about }) => about === name || about.startsWith(`${name} `) || about.endsWith(` ${name}`))?.severity;
  if (!level || WORST_FIRST.indexOf(level) >= WORST_FIRST.indexOf(status.level)) return status;
  return { level, label: status.level === "ok" ? `${status.label}, has alerts` : status.label };
}

/**
 * @param {string} name
 * @param {Picture} picture
 * @returns {Status}
 */
export function nodeStatus(name, picture) {
  const { state, draining, failed_per_s } = picture.nodes[name];
  if (state === "down") return { level: "critical", label: "down" };
  if (state !== "ready") return withAlerts({ level: "warning", label: state }, name, picture);
  if (picture.stats.silent.includes(name)) return withAlerts({ level: "unknown", label: "no data" }, name, picture);
  // A node is ready whenever its shards have leaders, even if its region has lost its lease.
  if (failed_per_s) return withAlerts({ level: "warning", label: "failing requests" }, name, picture);
  return withAlerts({ level: "ok", label: draining ? "draining" : "ready" }, name, picture);
}

/**
 * @param {Region} region
 * @param {Picture} picture
 * @returns {Status}
 */
export const regionStatus = (region, picture) => withAlerts(phaseStatus(region, picture), region.region, picture);

/**
 * @param {Region} region
 * @param {Picture} picture
 * @returns {Status}
 */
function phaseStatus(region, { world, stats, elsewhere }) {
  const isLocal = region.region === stats.region;
  const silentNodes = isLocal ? stats.silent : elsewhere[region.region]?.silent;
  if (region.phase === "forgotten") return { level: "unknown", label: "removed" };
  // Without the control group's leader, phases may be out of date.
  if (!world?.control) {
    return silentNodes ? { level: "warning", label: "no control group leader" } : { level: "critical", label: "not responding" };
  }
  switch (region.phase) {
    case "serving":
      if (isUnreachable(region)) return { level: "critical", label: "unreachable" };
      if (!silentNodes) return { level: "unknown", label: "no data" };
      if (silentNodes.length > 0) return { level: "warning", label: "degraded" };
      return { level: "ok", label: region.draining ? "draining" : "serving" };
    case "fenced":
    case "gathering":
    case "catching_up":
      if (region.residency?.heirless) return { level: "critical", label: "no primary" };
      return { level: "critical", label: region.cause === "failback" ? "failing back" : "failing over" };
    case "open":
      if (!silentNodes || isUnreachable(region)) return { level: "critical", label: "unreachable, failed over" };
      return { level: "warning", label: "failed over, rejoining" };
    case "returning":
      if (isUnreachable(region)) return { level: "critical", label: "unreachable, failed over" };
      return { level: "warning", label: region.way_back === "copying" ? "resyncing" : region.diverged ? "reconciling" : "awaiting failback" };
    default:
      return { level: "unknown", label: "unknown" };
  }
}
