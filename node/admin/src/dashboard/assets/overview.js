// All regions and nodes at a glance, least healthy first.

import { h } from "./dom.js";
import { count } from "./format.js";
import { nodeStatus, regionStatus, worstFirst } from "./health.js";

/** The rest of a list is only counted. */
const NAMED_MAX = 9;

function line(title, items) {
  const others = items.sort(worstFirst).slice(NAMED_MAX);
  return h("div", null,
    h("span", { class: "soft" }, title),
    h("ul", { "aria-label": `${title} at a glance` },
      items.slice(0, NAMED_MAX).map(({ key, level, label }) => h("li", { key, class: level }, h("b", null, key), h("span", null, label))),
      others.length > 0 && h("li", { key: " ", class: others[0].level }, `${count(others.length)} more`)));
}

function statuses(picture) {
  const members = (picture.world?.regions ?? []).filter(({ phase }) => phase !== "forgotten");
  return {
    regions: members.length > 1 ? members.map((region) => ({ key: region.region, ...regionStatus(region, picture) })) : [],
    nodes: Object.keys(picture.nodes).map((key) => ({ key, ...nodeStatus(key, picture) })),
  };
}

/** The name and state of the least healthy node or region, if any is known to be unhealthy. */
export function leastHealthy(picture) {
  const { regions, nodes } = statuses(picture);
  return [...regions, ...nodes].filter(({ level }) => level === "critical" || level === "warning").sort(worstFirst)[0];
}

export function overview(picture) {
  const { regions, nodes } = statuses(picture);
  return nodes.length > 0 && h("div", { class: "overview" }, regions.length > 0 && line("Regions", regions), line("Nodes", nodes));
}
