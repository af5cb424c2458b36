// What is under way: namespaces that move between stores, replicas that move between nodes, and an upgrade.

import { advanceMigration, finalize, pauseMigration, pauseRebalancing } from "./actions.js";
import { h } from "./dom.js";
import { count, list, many, span } from "./format.js";

const bar = (label, done, total) => h("progress", { "aria-label": label, value: done, max: Math.max(total, 1) });

function migration(status) {
  const { namespace, currentPhase: phase, progress, blocked_by, paused, is_copied, behind } = status;
  const copies = (phase === 3 || phase === 4) && !is_copied;
  const rate = (progress.seen * 1000) / Math.max(progress.saved_at - progress.began_at, 1);
  const left = rate > 0 && progress.total > progress.seen && span(((progress.total - progress.seen) / rate) * 1000);
  return h("article", { key: `migration ${namespace}` },
    h("h3", null, `Migration of ${namespace}`),
    h("p", null, `Phase ${phase} of 5. ${status.meaning}`),
    bar(`Migration phase of ${namespace}`, phase, 5),
    copies && [
      h("p", null, `${progress.was_copied ? "Verified" : "Scanned"} ${count(progress.seen)} of about ${count(progress.total)} sessions.`, paused ? " Paused." : left ? ` About ${left} remaining.` : null),
      bar(`Backfill of ${namespace}`, progress.seen, progress.total),
    ],
    behind > 0 && h("p", null, `${many(behind, "session")} waiting to be written to the other store.`),
    phase < 5 && blocked_by.length > 0 && h("p", { class: "soft" }, `The next phase is blocked: ${blocked_by.join("; ")}.`),
    h("div", { class: "buttons" },
      copies && pauseMigration(namespace, !paused),
      phase < 5 && blocked_by.length === 0 && advanceMigration(status)));
}

function rebalancing({ paused, coming, moves, leads, slot_moves }) {
  const now = coming.map(({ group, node, behind_entries }) =>
    `shard ${group} to ${node}${behind_entries ? ` (${count(behind_entries)} entries behind)` : ""}`);
  const next = [moves.length && many(moves.length, "replica move"), leads.length && many(leads.length, "leadership transfer")].filter(Boolean);
  const slots = slot_moves.map((move) => [`Slots moved from shard ${move.from} to shard ${move.to}`, move.slots - move.left, move.slots]);
  const isIdle = now.length + next.length + slots.length === 0;
  return h("article", { key: "rebalancing" },
    h("h3", null, "Rebalancing"),
    h("p", null, isIdle ? "No moves are planned." : paused ? "Paused." : now.length ? `Copying ${list(now)}.` : "In progress."),
    next.length > 0 && h("p", null, `Planned: ${list(next)}.`),
    slots.map(([label, done, total]) => [h("p", null, `${label}: ${count(done)} of ${count(total)}`), bar(label, done, total)]),
    h("div", { class: "buttons" }, (paused || !isIdle) && pauseRebalancing(!paused)));
}

function upgrade({ newest_format, finalized, blocked_by, regions }, nodes) {
  const versions = [...new Set(Object.values(nodes).map(({ version }) => version).filter(Boolean))].sort();
  const done = regions.filter(({ written_format }) => written_format >= newest_format).length;
  // Regions that do not answer are named at the top.
  const isOver = finalized || done === regions.length;
  return h("article", { key: "upgrade" },
    h("h3", null, "Rolling upgrade"),
    h("p", null, versions.length > 1 ? `Nodes run versions ${list(versions)}.` : versions.length ? `All responding nodes in this region run version ${versions[0]}.` : null),
    isOver ? h("p", null, "No upgrade is in progress in the responding regions.") : [
      h("p", null, `Data format ${newest_format} is in use in ${count(done)} of ${many(regions.length, "region")}.`),
      bar("Regions on the newest data format", done, regions.length),
      blocked_by.map((reason) => h("p", { class: "soft" }, `Cannot finalize yet: ${reason}`)),
      blocked_by.length === 0 && h("div", { class: "buttons" }, finalize(newest_format)),
    ]);
}

export const changes = ({ migrations, rebalance, upgrade: state, nodes }) => [
  h("h2", { id: "changes-title" }, "Maintenance"),
  h("div", { class: "articles" }, migrations.map(migration), rebalance && rebalancing(rebalance), state && upgrade(state, nodes)),
];
