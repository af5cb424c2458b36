// Puts the page together: who is looking, what the node tells, and what becomes of it.

import { be } from "./actions.js";
import { allRunbooks, headline, lost, now, past } from "./alerts.js";
import { ask, watch, whoami } from "./api.js";
import { changes } from "./changes.js";
import { problem } from "./dialog.js";
import { h, render } from "./dom.js";
import { figures } from "./figures.js";
import { time } from "./format.js";
import { followHistory } from "./history.js";
import { load } from "./load.js";
import { nodes } from "./nodes.js";
import { users } from "./users.js";
import { world } from "./world.js";

const PANELS = { now, figures, nodes, world, load, changes, users, past };

/** How long to wait before the node is asked again, in ms. */
const [WAIT, WAIT_MAX] = [250, 8_000];

/** A node tells something every second. One that is silent for so long is frozen, or out of reach. */
const SILENCE = 4_000;

const narrow = matchMedia("(max-width: 44rem)");

let silence;

let [me, picture, isLive, wait] = [null, null, false, WAIT];

const section = (name) => document.getElementById(name);

function show() {
  drawn = 0;
  render(section("top"),
    h("a", { class: "name", href: "#now" }, "Sojourn"),
    picture && h("span", null, h("span", { class: "soft" }, "Node "), picture.node),
    allRunbooks(),
    picture && h("span", { class: isLive ? "live" : "lost", role: "status" }, isLive ? "Live" : `Last update ${time(picture.at)}, reconnecting…`),
    me?.user && h("button", { type: "button", onclick: leave }, `Log out ${me.user}`));
  if (!picture) return;
  document.body.classList.toggle("stale", !isLive);
  for (const [name, panel] of Object.entries(isLive ? PANELS : { ...PANELS, now: lost })) render(section(name), folded(panel(picture, draw)));
}

/** On a phone, what has a heading of its own opens when it is asked for. */
const folded = (parts) =>
  narrow.matches && parts?.[0].tag === "h2" ? h("details", { class: "fold" }, h("summary", null, parts[0]), parts.slice(1)) : parts;

let drawn = 0;

/** Draws soon, once for all that comes until then. Pages in the background draw when somebody looks again. */
function draw() {
  if (picture) document.title = `${isLive ? headline(picture) : "Not responding"} – Sojourn ${picture.stats.region}`;
  drawn ||= requestAnimationFrame(show);
}

/** Shows only this. */
function showAlone(...children) {
  picture = null;
  document.body.classList.remove("stale");
  for (const name of Object.keys(PANELS)) render(section(name), name === "now" ? children : null);
  show();
}

function askToLogIn(trouble) {
  const submit = async (event) => {
    event.preventDefault();
    const { user, password } = event.target.elements;
    try {
      await ask("login", { user: user.value, password: password.value });
      start();
    } catch (error) {
      askToLogIn(error);
    }
  };
  showAlone(
    h("h1", null, "Log in to Sojourn"),
    h("form", { class: "login", onsubmit: submit },
      h("label", null, "User", h("input", { name: "user", autocomplete: "username", required: true, autofocus: true })),
      h("label", null, "Password", h("input", { name: "password", type: "password", autocomplete: "current-password", required: true })),
      h("button", { class: "primary" }, "Log in")),
    trouble && problem(trouble));
}

async function leave() {
  await ask("logout", {}).catch(() => null);
  location.reload();
}

/** Nodes end connections now and then, which nobody has to see. */
function again() {
  setTimeout(start, wait);
  wait = Math.min(wait * 2, WAIT_MAX);
}

async function start() {
  try {
    me = await whoami();
  } catch (error) {
    me = null;
    if (error.status === 401) return askToLogIn();
    if (!picture) showAlone(h("h1", null, "Node status is unavailable"), problem(error));
    return again();
  }
  be(me.role);
  watch(
    (told) => {
      // The rest takes longer, and may come with the next frame.
      if (!picture) render(section("figures"), figures(told, draw));
      [picture, isLive, wait] = [told, true, WAIT];
      clearTimeout(silence);
      silence = setTimeout(() => {
        isLive = false;
        draw();
      }, SILENCE);
      draw();
    },
    again,
  );
}

start();
followHistory(draw);
narrow.onchange = draw;
