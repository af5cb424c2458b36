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
  return h("button", { type: "button", "aria-label": of && `${label} ${of}`, onclick }, explain ? `${label} …` : label);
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
        away.length ? `${node} hands the lead of ${many(away.length, "shard")} to ${list(to)}, at once.` : `${node} leads nothing.`,
        moves.length ? `${many(moves.length, "replica")} then move to other nodes, one after the other.` : "Its replicas stay until another node can take them.",
        "Sessions can be used all the time.",
      ];
    },
    act: () => ask("members/drain", { node, draining: true }).then(() => `${node} is being drained.`),
  });

export const undrainNode = (node) =>
  button("Stop draining", "operator", {
    of: node,
    act: () => ask("members/drain", { node, draining: false }).then(() => `${node} takes part again.`),
  });

export const removeNode = (node) =>
  button("Remove for good", "operator", {
    of: node,
    title: `Remove ${node} for good?`,
    verb: `Remove ${node}`,
    explain: async () => [
      `Other nodes take over the votes and replicas of ${node}. It can never come back with the data that it has.`,
      "Do this if its machine or its disk is lost. If it can be started again, start it instead.",
    ],
    act: () => ask("members/remove", { node, force: true }).then(() => `${node} is removed.`),
  });

export const failOver = (region) =>
  button("Fail over", "operator", {
    of: region,
    title: `Fail over ${region}?`,
    verb: `Fail over ${region}`,
    async explain() {
      const { homes } = await ask("regions/failover/plan", { region }).catch(() => ({ homes: [] }));
      const closed = homes.filter(({ closed }) => closed.length > 0);
      return [
        `Other regions write the sessions of ${region} from then on, and ${region} may not.`,
        ...closed.map((home) => `The sessions of ${list(home.closed)} stay in the area of ${home.region}: nobody serves them until it is back.`),
        `What it wrote in its last moments may be missing until it is back; nothing of it is lost for good.`,
      ];
    },
    act: () => ask("regions/failover", { region, force: false }).then(() => `Others take over for ${region}.`),
  });

export const failBack = (region) =>
  button("Fail back", "operator", {
    of: region,
    title: `Give ${region} its sessions back?`,
    verb: `Fail back ${region}`,
    explain: async () => [`${region} writes its own sessions again. While they change hands, writes to them wait for a moment.`],
    act: () => ask("regions/failback", { region }).then(() => `${region} takes its sessions back.`),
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
        goes.length ? `${list(goes.map(({ region, sessions }) => `${many(sessions, "session")} to ${region}`))} will move.` : "There is nothing to move.",
        staying > 0 && `${many(staying, "session")} will stay, because no other region may or can take them.`,
        uncounted.length > 0 && `The sessions of ${list(uncounted)} stay in the area of ${region}, and are not counted here.`,
        `New sessions begin in other regions. Nobody is logged out.`,
      ].filter(Boolean);
    },
    act: () => ask("regions/drain", { region, draining: true }).then(() => `${region} is being drained.`),
  });

export const undrainRegion = (region) =>
  button("Stop draining", "operator", {
    of: region,
    act: () => ask("regions/drain", { region, draining: false }).then(() => `${region} takes sessions again.`),
  });

export const pauseRebalancing = (paused) =>
  button(paused ? "Pause" : "Resume", "operator", {
    of: "rebalancing",
    act: () => ask("rebalance", { paused }).then(() => (paused ? "Replicas stay where they are." : "Replicas move again.")),
  });

const migration = (name, step) => `migrations/${encodeURIComponent(name)}/${step}`;

export const pauseMigration = (name, paused) =>
  button(paused ? "Pause" : "Resume", "operator", {
    of: name,
    act: () => ask(migration(name, "pause"), { paused }).then(() => (paused ? `Copying of ${name} is paused.` : `${name} is copied on.`)),
  });

/** What becomes different in each phase. */
const PHASES = [
  "Half of the sessions are written to both stores.",
  "All sessions are written to both stores, and older ones are copied.",
  "All sessions are compared first. If none differs, Sojourn answers, and the old store is kept up to date.",
  "Sojourn answers alone. The old store gets nothing but logouts any more.",
];

export const advanceMigration = ({ namespace, currentPhase }) =>
  button("Next phase", "operator", {
    title: `Begin phase ${currentPhase + 1} of ${namespace}?`,
    verb: `Begin phase ${currentPhase + 1}`,
    explain: async () => [PHASES[currentPhase - 1], "Nobody is logged out, and each phase can be undone."],
    act: () => ask(migration(namespace, "advance"), {}).then(() => `${namespace} is in phase ${currentPhase + 1}.`),
  });

export const finalize = (format) =>
  button("Finalize", "admin", {
    title: "End the upgrade?",
    verb: "End the upgrade",
    explain: async () => [
      `All regions write format ${format} from then on.`,
      "Earlier builds cannot take part any more, and no node can go back to one.",
    ],
    act: () => ask("upgrade/finalize", {}).then(() => "The upgrade is over."),
  });

export const logOut = (namespace, user, written, sessions, done) =>
  button("Log out everywhere", "operator", {
    title: `Log ${user} out everywhere?`,
    verb: "Log out",
    explain: async () => [
      `${sessions === 1 ? "The session" : `All ${count(sessions)} sessions`} of ${user} in ${namespace} will end, in all regions and on all devices.`,
      "To go on, the user has to log in again.",
    ],
    async act() {
      const { destroyed, pending, bound_ms } = await ask("sessions/revoke", { namespace, user: written });
      done();
      const later = bound_ms === null ? "as soon as they can be reached" : `within ${Math.ceil(bound_ms / 1000)} s`;
      return `${many(destroyed, "session")} of ${user} ended.${pending.length ? ` ${list(pending)} will follow ${later}.` : ""}`;
    },
  });
