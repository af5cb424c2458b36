// All regions and nodes at a glance, the worst first.

import { h } from "./dom.js";
import { count } from "./format.js";
import { stateOf } from "./world.js";

/** So many nodes are named. */
const NAMED = 9;

const ORDER = ["critical", "warning", "well"];

const natural = new Intl.Collator("en", { numeric: true });

/** How bad the worst alert about something is. They name it first or last: `na-1`, `na-1 tls`, `shards of na`. */
const worst = (name, { alerts }) =>
  alerts.find(({ about }) => about === name || about.startsWith(`${name} `) || about.endsWith(` ${name}`))?.severity;

function line(title, things) {
  things.sort((one, other) => ORDER.indexOf(one.health) - ORDER.indexOf(other.health) || natural.compare(one.name, other.name));
  const others = things.slice(NAMED);
  return h("div", null,
    h("span", { class: "soft" }, title),
    h("ul", { "aria-label": `${title} at a glance` },
      things.slice(0, NAMED).map(({ name, health, state }) =>
        h("li", { key: name, class: health }, h("b", null, name), (state || health !== "well") && h("span", null, state || health))),
      others.length > 0 && h("li", { key: " ", class: others[0].health }, `${count(others.length)} more`)));
}

export function overview(picture) {
  const regions = (picture.world?.regions ?? []).filter(({ phase }) => phase !== "forgotten").map((region) => {
    const [name, state] = [region.region, stateOf(region, picture.world)];
    const silent = picture.elsewhere[name]?.silent.length;
    return { name, state: state || (silent ? `${silent} down` : ""), health: worst(name, picture) ?? (state || silent ? "warning" : "well") };
  });
  const nodes = Object.entries(picture.nodes).map(([name, { state, draining }]) => ({
    name,
    state: state !== "ready" ? state : draining ? "draining" : "",
    health: state === "down" ? "critical" : (worst(name, picture) ?? (state === "ready" ? "well" : "warning")),
  }));
  return nodes.length > 0 && h("div", { class: "overview" }, regions.length > 1 && line("Regions", regions), line("Nodes", nodes));
}
