// The headline, one card per active alert with its fix and runbook, and the alert history.

import { failBack, failOver, pauseMigration, pauseRebalancing, removeNode } from "./actions.js";
import { say } from "./dialog.js";
import { h } from "./dom.js";
import { count, list, many, span, time } from "./format.js";
import { activeAlerts } from "./health.js";
import { leastHealthy, overview } from "./overview.js";
import { Table } from "./table.js";

/** Buttons for the kinds of alerts that can be fixed from here. */
const FIXES = {
  node_down: (about) => removeNode(about),
  region_silent: failOver,
  region_back: failBack,
  migration_paused: (about) => pauseMigration(about.replace("migration of ", ""), false),
  rebalance_paused: () => pauseRebalancing(false),
};

const SEVERITY = { critical: "Critical", warning: "Warning" };

/** Further alerts of the same kind start collapsed, so that they do not push other kinds off the screen. */
const EXPANDED_PER_KIND = 3;

const OTHER_NODES_MAX = 3;

async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
    say("Copied.");
  } catch {
    // Browsers allow it on secure pages only.
    say("The browser blocked clipboard access. Select the command and copy it.");
  }
}

/** Opens in a new tab, so that the dashboard stays visible during an incident. */
const runbookLink = (page, label = "Runbook") => page && h("a", { class: "runbook", href: `dashboard/manual?page=${encodeURI(page)}`, target: "_blank" }, label);

export const allRunbooks = () => runbookLink("docs/runbooks/README.md", "Runbooks");

const card = ({ kind, about, severity, what, mend, runbook, began_at }, now) =>
  h("li", { key: `${kind} ${about}`, class: severity },
    h("p", { class: "what" }, what),
    h("p", { class: "soft" },
      h("b", null, SEVERITY[severity]),
      began_at !== undefined && ` · since ${time(began_at)} (${span(Math.max(now - began_at, 0))})`,
      runbook && [" · ", runbookLink(runbook)]),
    h("div", { class: "mend" },
      h("code", null, mend),
      h("button", { type: "button", "aria-label": `Copy: ${mend}`, onclick: () => copy(mend) }, "Copy"),
      FIXES[kind]?.(about)));

function cards(alerts, now) {
  const [perKind, expanded, collapsed] = [{}, [], []];
  for (const alert of alerts) {
    perKind[alert.kind] = (perKind[alert.kind] ?? 0) + 1;
    (perKind[alert.kind] <= EXPANDED_PER_KIND ? expanded : collapsed).push(card(alert, now));
  }
  return [
    h("ul", { key: "alerts", class: "alerts" }, expanded),
    collapsed.length > 0 && h("details", { key: "more" },
      h("summary", null, many(collapsed.length, "more similar alert")),
      h("ul", { class: "alerts" }, collapsed)),
  ];
}

/** Replaces the alerts when the node stops sending updates: they may no longer be true. */
export function lost({ node, nodes, at }) {
  // A node that is failing may have taken the others for down, so those are offered too, after the ready ones.
  const others = Object.entries(nodes).filter(([name]) => name !== node)
    .sort(([, a], [, b]) => Number(b.state === "ready") - Number(a.state === "ready")).slice(0, OTHER_NODES_MAX);
  return [
    h("h1", { "aria-live": "polite" }, `${node} is not responding`),
    h("p", { class: "soft lead" }, `The data below is from ${time(at)} and may be out of date.`, others.length > 0 && " Try another node:"),
    h("p", { class: "buttons others" }, others.map(([name, { http }]) => h("a", { href: `//${http}/dashboard` }, `Open ${name}`))),
  ];
}

/** Counts the cards below it. It never says "healthy": a node cannot check everything. */
export function headline(picture) {
  const alerts = activeAlerts(picture);
  if (alerts.length === 0) {
    if (Object.keys(picture.nodes).length === 0) return "Loading…";
    // A problem has to last a few seconds before it becomes an alert.
    const unhealthy = leastHealthy(picture);
    return unhealthy ? `No alerts yet, but check ${unhealthy.key}` : "No active alerts";
  }
  const critical = alerts.filter(({ severity }) => severity === "critical").length;
  if (critical === 0) return many(alerts.length, "warning");
  if (critical === alerts.length) return many(critical, "critical alert");
  return `${count(alerts.length)} alerts: ${count(critical)} critical, ${many(alerts.length - critical, "warning")}`;
}

function summary({ nodes, shards, stats, world }) {
  const states = Object.values(nodes).map(({ state }) => state);
  if (states.length === 0) return "This node has no status from its region yet.";
  const ready = states.filter((state) => state === "ready").length;
  const sessions = stats.sessions === undefined ? "session count unknown" : many(stats.sessions, "session");
  return [
    `Region ${stats.region}: ${count(ready)} of ${many(states.length, "node")} ready, ${many(Object.keys(shards).length - 1, "shard")}, ${sessions}.`,
    world?.staying?.length > 0 && ` Data residency applies to ${list(world.staying)}: only this area's sessions are stored here.`,
  ];
}

export const now = (picture) => [
  h("h1", { "aria-live": "polite" }, headline(picture)),
  h("p", { class: "soft lead" }, summary(picture)),
  overview(picture),
  cards(activeAlerts(picture), picture.at),
];

const resolved = new Table("Resolved alerts", [
  ["Alert", ({ what }) => what],
  ["Severity", ({ severity }) => SEVERITY[severity]],
  ["Started", ({ began_at }) => time(began_at), true],
  ["Duration", ({ began_at, ended_at }) => span(ended_at - began_at), true],
  ["Help", ({ runbook }) => runbookLink(runbook) || null],
]);

export function past(picture, redraw) {
  resolved.redraw = redraw;
  const rows = picture.past.map((each) => ({ ...each, key: `${each.what} ${each.began_at}` }));
  return [
    h("h2", { id: "past-title" }, "Alert history"),
    rows.length ? resolved.view(rows) : h("p", { class: "soft" }, "This node has recorded no resolved alerts."),
  ];
}
