// Finds a session by its id, or those of a user, and ends them.

import { logOut } from "./actions.js";
import { ask } from "./api.js";
import { problem } from "./dialog.js";
import { h } from "./dom.js";
import { bytes, many, span, time } from "./format.js";
import { Table } from "./table.js";

let [found, trouble, redraw] = [null, null, () => {}];

/** Ids and users may be any bytes. A backslash begins one that is no text, so one that is meant is doubled. */
const written = (user) => user.replaceAll("\\", "\\\\");

/** The session with this id, or with this hash as lists show it. */
async function byId(namespace, id) {
  if (!/^#[0-9a-f]{16}$/.test(id)) return (await ask("sessions/get", { namespace, id: written(id) })).session;
  let page = {};
  do page = await ask("sessions/list", { which: { namespace }, listed_as: id, limit: 1, from: page.next });
  while (page.sessions.length === 0 && page.next);
  return page.sessions[0];
}

async function search(namespace, user) {
  const which = { namespace, user: written(user) };
  try {
    const [{ sessions: total }, page] = await Promise.all([ask("sessions/count", which), ask("sessions/list", { which, limit: 100 })]);
    // What is too long for an id is none.
    const one = total === 0 && (await byId(namespace, user).catch((error) => (error.status === 400 ? null : Promise.reject(error))));
    [found, trouble] = [{ namespace, user, total, one, sessions: one ? [one] : page.sessions }, null];
  } catch (error) {
    [found, trouble] = [null, error];
  }
  redraw();
}

function submit(event) {
  event.preventDefault();
  const { namespace, user } = event.target.elements;
  if (user.value) search(namespace.value || "default", user.value);
}

const sessions = new Table("Sessions", [
  ["Session", ({ id }) => h("code", null, id)],
  ["User", ({ user }) => user ?? "–"],
  ["Created", ({ created_at }) => time(created_at), true],
  ["Last write", ({ written_at }) => time(written_at), true],
  ["Expires in", ({ ttl_ms }) => span(ttl_ms), true],
  ["Size", ({ bytes: size }) => bytes(size), true],
  ["Home region", ({ home }) => home],
  ["Labels", ({ labels }) => Object.entries(labels).map(([name, value]) => `${name}: ${value}`).join(", ") || "–"],
], () => redraw());

function summary({ namespace, user, total, one }) {
  if (one) return `Found this session in namespace ${namespace}.`;
  return total ? `${user} has ${many(total, "session")} in namespace ${namespace}. ` : `No session in namespace ${namespace} has the user or id ${user}.`;
}

export function users({ stats }, changed) {
  redraw = changed;
  const namespaces = [...new Set(["default", ...Object.keys(stats.namespaces)])];
  const answer = found && [
    h("p", { key: "total", role: "status" }, summary(found)),
    found.total > 0 && h("div", { key: "act", class: "buttons" },
      logOut(found.namespace, found.user, written(found.user), found.total, () => search(found.namespace, found.user))),
    found.sessions.length > 0 && sessions.view(found.sessions.map((session) => ({ key: session.id, ...session }))),
  ];
  return [
    h("h2", { id: "users-title" }, "Session search"),
    h("form", { onsubmit: submit, role: "search" },
      h("label", null, "User or session id", h("input", { name: "user", type: "search", autocomplete: "off", spellcheck: "false", required: true })),
      h("label", null, "Namespace", h("input", { name: "namespace", list: "namespaces", value: "default", autocomplete: "off", spellcheck: "false" })),
      h("datalist", { id: "namespaces" }, namespaces.map((name) => h("option", { key: name, value: name }))),
      h("button", { class: "primary" }, "Search")),
    trouble && problem(trouble),
    answer,
  ];
}
