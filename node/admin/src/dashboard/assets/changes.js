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
    h("h3", null, `${namespace} moves between stores`),
    h("p", null, `Phase ${phase} of 5. ${status.meaning}`),
    bar(`Phases of ${namespace}`, phase, 5),
    copies && [
      h("p", null, `${count(progress.seen)} of about ${count(progress.total)} sessions are ${progress.was_copied ? "compared" : "looked through"}`, paused ? "; paused." : left ? `; ${left} left.` : "."),
      bar(`Copying of ${namespace}`, progress.seen, progress.total),
    ],
    behind > 0 && h("p", null, `${many(behind, "session")} still to write to the other store.`),
    phase < 5 && blocked_by.length > 0 && h("p", { class: "soft" }, `Before the next phase: ${blocked_by.join("; ")}.`),
    h("div", { class: "buttons" },
      copies && pauseMigration(namespace, !paused),
      phase < 5 && blocked_by.length === 0 && advanceMigration(status)));
}

function rebalancing({ paused, coming, moves, leads, slot_moves }) {
  const now = coming.map(({ group, node, behind_entries }) =>
    `${node} gets a replica of shard ${group}${behind_entries ? ` and lacks ${count(behind_entries)} entries` : ""}`);
  const next = [moves.length && many(moves.length, "replica"), leads.length && many(leads.length, "lead")].filter(Boolean);
  const slots = slot_moves.map((move) => [`Slots from shard ${move.from} to ${move.to}`, move.slots - move.left, move.slots]);
  const isIdle = now.length + next.length + slots.length === 0;
  return h("article", { key: "rebalancing" },
    h("h3", null, "Rebalancing"),
    h("p", null, isIdle ? "All replicas are where they should be." : paused ? "Paused." : now.length ? `${list(now)}.` : "Under way."),
    next.length > 0 && h("p", null, `${list(next)} will move${now.length ? " next" : ""}.`),
    slots.map(([label, done, total]) => [h("p", null, `${label}: ${count(done)} of ${count(total)}`), bar(label, done, total)]),
    h("div", { class: "buttons" }, (paused || !isIdle) && pauseRebalancing(!paused)));
}

function upgrade({ newest_format, finalized, blocked_by, regions }, nodes) {
  const versions = [...new Set(Object.values(nodes).map(({ version }) => version).filter(Boolean))].sort();
  const done = regions.filter(({ written_format }) => written_format >= newest_format).length;
  // Regions that do not answer are named at the top.
  const isOver = finalized || done === regions.length;
  return h("article", { key: "upgrade" },
    h("h3", null, "Upgrade"),
    h("p", null, versions.length > 1 ? `Nodes run versions ${list(versions)}.` : versions.length ? `All nodes that answer run version ${versions[0]}.` : null),
    isOver ? h("p", null, "None is under way.") : [
      h("p", null, `${count(done)} of ${many(regions.length, "region")} write format ${newest_format}.`),
      bar("Regions that write the newest format", done, regions.length),
      blocked_by.map((reason) => h("p", { class: "soft" }, `Before it can be finalized: ${reason}`)),
      blocked_by.length === 0 && h("div", { class: "buttons" }, finalize(newest_format)),
    ]);
}

export const changes = ({ migrations, rebalance, upgrade: state, nodes }) => [
  h("h2", { id: "changes-title" }, "Under way"),
  h("div", { class: "articles" }, migrations.map(migration), rebalance && rebalancing(rebalance), state && upgrade(state, nodes)),
];
