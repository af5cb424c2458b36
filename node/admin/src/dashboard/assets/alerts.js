// What is wrong, in plain words, with what mends it; and what was wrong before.

import { failBack, failOver, pauseMigration, pauseRebalancing, removeNode } from "./actions.js";
import { say } from "./dialog.js";
import { h } from "./dom.js";
import { count, list, many, named, span, time } from "./format.js";
import { overview } from "./overview.js";
import { Table } from "./table.js";

/** The button that mends it, where one can. */
const MENDS = {
  node_down: (about) => removeNode(about),
  region_silent: failOver,
  region_back: failBack,
  migration_paused: (about) => pauseMigration(about.replace("migration of ", ""), false),
  rebalance_paused: () => pauseRebalancing(false),
};

async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
    say("Copied.");
  } catch {
    // Browsers allow it on secure pages only.
    say("Select the command to copy it.");
  }
}

const SEVERITY = { critical: "Users notice it", warning: "To look after" };

const alert = ({ kind, about, severity, what, mend, runbook, began_at }, now) =>
  h("li", { key: `${kind} ${about}`, class: severity },
    h("p", { class: "what" }, what),
    h("p", { class: "soft" }, `${SEVERITY[severity]} · since ${time(began_at)}, for ${span(Math.max(now - began_at, 0))}`, runbook && ` · ${runbook}`),
    h("div", { class: "mend" },
      h("code", null, mend),
      h("button", { type: "button", "aria-label": `Copy: ${mend}`, onclick: () => copy(mend) }, "Copy"),
      MENDS[kind]?.(about)));

/** So many alerts of one kind are shown. */
const ALIKE = 3;

function listed({ alerts, at }) {
  const seen = {};
  const shown = alerts.filter(({ kind }) => (seen[kind] = (seen[kind] ?? 0) + 1) <= ALIKE);
  return [
    h("ul", { class: "alerts" }, shown.map((each) => alert(each, at))),
    shown.length < alerts.length && h("p", { class: "risks" }, `${count(alerts.length - shown.length)} more are like these: `, h("code", null, "sojourn doctor")),
  ];
}

/** In place of all else, when the node has stopped telling. Nothing that it has said may be true by now. */
export function lost({ node, nodes, at }) {
  const others = Object.entries(nodes).filter(([name, { state }]) => name !== node && state === "ready").slice(0, ALIKE);
  return [
    h("h1", { "aria-live": "polite" }, `${node} does not answer.`),
    h("p", { class: "soft lead" }, `What is below is as of ${time(at)}.`, others.length > 0 && " These nodes were well then:"),
    h("p", { class: "buttons others" }, others.map(([name, { http }]) => h("a", { href: `//${http}/dashboard` }, `Look from ${name}`))),
  ];
}

/** The nodes of other regions that do not answer. Their own dashboards say more. */
const silentElsewhere = ({ elsewhere }) => Object.values(elsewhere).flatMap(({ silent }) => silent);

/** How the region is, in a few words. */
export function headline(picture) {
  const { alerts, nodes } = picture;
  if (Object.keys(nodes).length === 0) return "Looking …";
  if (alerts.length === 0) return silentElsewhere(picture).length ? "All is well here." : "All is well.";
  const critical = alerts.filter(({ severity }) => severity === "critical").length;
  if (critical > 0) return critical === 1 ? "Something is wrong." : `${critical} things are wrong.`;
  return alerts.length === 1 ? "One thing to look after." : `${alerts.length} things to look after.`;
}

export function now(picture) {
  const nodes = Object.values(picture.nodes);
  const ready = nodes.filter(({ state }) => state === "ready").length;
  const regions = picture.world?.regions.length ?? 1;
  const shards = Object.keys(picture.shards).length - 1;
  const summary = nodes.length === 0 ? "This node has not heard from its region yet." : [
    ready === nodes.length ? many(ready, "node") : `${count(ready)} of ${many(nodes.length, "node")}`,
    ` ${ready === 1 ? "keeps" : "keep"} ${picture.stats.sessions === undefined ? "the sessions" : many(picture.stats.sessions, "session")}`,
    ` in ${many(shards, "shard")}`,
    regions > 1 && `, with ${many(regions - 1, "other region")}`,
    ".",
    picture.world?.staying?.length > 0 && ` Of ${list(picture.world.staying)}, they keep only those of their own area.`,
  ];
  const silent = silentElsewhere(picture);
  return [
    h("h1", { "aria-live": "polite" }, headline(picture)),
    h("p", { class: "soft lead" }, summary),
    silent.length > 0 && h("p", { class: "risks" }, `In other regions, no answer comes from ${named(silent)}.`),
    overview(picture),
    listed(picture),
  ];
}

const before = new Table("What was not as it should be", [
  ["What", ({ what }) => what],
  ["Began", ({ began_at }) => time(began_at), true],
  ["Lasted", ({ began_at, ended_at }) => span(ended_at - began_at), true],
], () => before.changed());

export function past(picture, redraw) {
  before.changed = redraw;
  const rows = picture.past.map((each) => ({ ...each, key: `${each.what} ${each.began_at}` }));
  return [
    h("h2", { id: "past-title" }, "Past alerts"),
    rows.length ? before.view(rows) : h("p", { class: "soft" }, "Nothing was wrong as far back as this node remembers."),
  ];
}
