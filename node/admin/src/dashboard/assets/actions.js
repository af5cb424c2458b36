// What people may do from here. Each is a button for those whose role allows it; the node checks the role, too.

import { ask } from "./api.js";
import { confirm, say } from "./dialog.js";
import { h } from "./dom.js";
import { count, list, many } from "./format.js";

const ROLES = ["viewer", "operator", "admin"];

let role = "viewer";

/** Sets whose buttons are shown. */
export const be = (name) => (role = name);

/** A button that first says what will happen to `of`; `null` for those who may not press it. */
function button(label, needed, { of, title = label, verb = label, explain, act }) {
  if (ROLES.indexOf(role) < ROLES.indexOf(needed)) return null;
  const onclick = explain
    ? () => confirm({ title, verb, explain, act })
    : () => act().then(say, ({ message, mend }) => say(`${message} ${mend ?? ""}`));
  return h("button", { type: "button", "aria-label": of && `${label} ${of}`, onclick }, explain ? `${label}…` : label);
}

export const drainNode = (node) =>
  button("Drain", "operator", {
    of: node,
    title: `Drain ${node}?`,
    verb: `Drain ${node}`,
    async explain() {
      const { leads, moves } = await ask("rebalance/plan", { drained: node });
      const away = leads.filter(({ from }) => from === node);
      const to = [...new Set(away.map((lead) => lead.to))];
      return [
        away.length ? `Leadership of ${many(away.length, "shard")} transfers to ${list(to)} immediately.` : `${node} is not the leader of any shard.`,
        moves.length ? `${many(moves.length, "replica")} will then move to other nodes, one at a time.` : "Its replicas stay in place until another node can take them.",
        "Sessions remain available during the drain.",
      ];
    },
    act: () => ask("members/drain", { node, draining: true }).then(() => `Draining ${node}.`),
  });

export const undrainNode = (node) =>
  button("Stop draining", "operator", {
    of: node,
    act: () => ask("members/drain", { node, draining: false }).then(() => `Stopped draining ${node}.`),
  });

export const removeNode = (node) =>
  button("Remove permanently", "operator", {
    of: node,
    title: `Remove ${node} permanently?`,
    verb: `Remove ${node}`,
    explain: async () => [
      `The replicas of ${node} are rebuilt on other nodes, if enough remain. ${node} can never rejoin with its current data.`,
      "Do this only if its machine or disk is lost. If the node can be restarted, restart it instead.",
    ],
    act: () => ask("members/remove", { node, force: true }).then(() => `Removed ${node}.`),
  });

export const failOver = (region) =>
  button("Fail over", "operator", {
    of: region,
    title: `Fail over ${region}?`,
    verb: `Fail over ${region}`,
    async explain() {
      const { homes, needs_force } = await ask("regions/failover/plan", { region }).catch(() => ({ homes: [] }));
      const closed = homes.filter(({ closed }) => closed.length > 0);
      return [
        `Other regions become primary for the sessions of ${region}, and ${region} is fenced.`,
        ...(needs_force ? [`This cannot complete while sites are unreachable. See: sojourn region failover ${region} --force --dry-run`] : []),
        ...closed.map((home) => `Sessions in ${list(home.closed)} are pinned to the area of ${home.region} and are unavailable until it returns.`),
        `Writes that ${region} has not replicated, including logouts, are missing until it returns. If it never returns, they are lost.`,
      ];
    },
    act: () => ask("regions/failover", { region, force: false }).then(() => `Failover of ${region} started.`),
  });

export const failBack = (region) =>
  button("Fail back", "operator", {
    of: region,
    title: `Fail back ${region}?`,
    verb: `Fail back ${region}`,
    explain: async () => [`${region} becomes primary for its own sessions again. Writes to them pause briefly during the transfer.`],
    act: () => ask("regions/failback?if_caught_up=true", { region }).then(() => `Failback of ${region} started.`),
  });

export const drainRegion = (region) =>
  button("Drain", "operator", {
    of: region,
    title: `Drain ${region}?`,
    verb: `Drain ${region}`,
    async explain() {
      const { goes, stays, uncounted } = await ask("regions/drain/plan", { region });
      const staying = stays.reduce((sum, { sessions }) => sum + sessions, 0);
      return [
        goes.length ? `This moves ${list(goes.map(({ region, sessions }) => `${many(sessions, "session")} to ${region}`))}.` : "There are no sessions to move.",
        staying > 0 && `${many(staying, "session")} will stay, because no other region is both allowed and available.`,
        uncounted.length > 0 && `Sessions in ${list(uncounted)} are pinned to the area of ${region} and are not included in these counts.`,
        `New sessions are created in other regions. No user is logged out.`,
      ].filter(Boolean);
    },
    act: () => ask("regions/drain", { region, draining: true }).then(() => `Draining ${region}.`),
  });

export const undrainRegion = (region) =>
  button("Stop draining", "operator", {
    of: region,
    act: () => ask("regions/drain", { region, draining: false }).then(() => `Stopped draining ${region}.`),
  });

export const pauseRebalancing = (paused) =>
  button(paused ? "Pause" : "Resume", "operator", {
    of: "rebalancing",
    act: () => ask("rebalance", { paused }).then(() => (paused ? "Rebalancing paused." : "Rebalancing resumed.")),
  });

const migration = (name, step) => `migrations/${encodeURIComponent(name)}/${step}`;

export const pauseMigration = (name, paused) =>
  button(paused ? "Pause" : "Resume", "operator", {
    of: name,
    act: () => ask(migration(name, "pause"), { paused }).then(() => `Migration of ${name} ${paused ? "paused" : "resumed"}.`),
  });

/** What becomes different in each phase. */
const PHASES = [
  "Partial dual write: some sessions (by default half) are written to both stores.",
  "Backfill: all sessions are written to both stores, and existing sessions are copied.",
  "Cutover: all sessions are verified first. If they match, Sojourn serves reads, and writes still go to both stores.",
  "Sojourn only: the old store receives only logouts.",
];

export const advanceMigration = ({ namespace, currentPhase }) =>
  button("Next phase", "operator", {
    title: `Advance the migration of ${namespace} to phase ${currentPhase + 1}?`,
    verb: `Start phase ${currentPhase + 1}`,
    explain: async () => [PHASES[currentPhase - 1], "You can roll back from any phase with sojourn migrate rollback."],
    act: () => ask(migration(namespace, "advance"), {}).then(() => `The migration of ${namespace} is in phase ${currentPhase + 1}.`),
  });

export const finalize = (format) =>
  button("Finalize", "admin", {
    title: "Finalize the upgrade?",
    verb: "Finalize upgrade",
    explain: async () => [
      `All regions switch to data format ${format}.`,
      "This cannot be undone: older releases can no longer join, and nodes cannot be downgraded.",
    ],
    act: () => ask("upgrade/finalize", {}).then(() => "Upgrade finalized."),
  });

export const logOut = (namespace, user, written, sessions, done) =>
  button("Log out everywhere", "operator", {
    title: `Log out ${user} everywhere?`,
    verb: "Log out",
    explain: async () => [
      `This deletes ${sessions === 1 ? "the session" : `all ${count(sessions)} sessions`} of ${user} in namespace ${namespace}, in every region.`,
      "The user has to log in again on every device.",
    ],
    async act() {
      const { destroyed, pending, bound_ms } = await ask("sessions/revoke", { namespace, user: written });
      done();
      const later = bound_ms === null ? "may be served there until the deletion arrives" : `can be served there for at most ${Math.ceil(bound_ms / 1000)} s`;
      return `Deleted ${many(destroyed, "session")} of ${user}.${pending.length ? ` Pending in ${list(pending)}: the sessions ${later}.` : ""}`;
    },
  });
