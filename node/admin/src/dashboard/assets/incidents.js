// The latest failovers.

import { h } from "./dom.js";
import { date, list, many, span, time } from "./format.js";

const SHOWN_MAX = 5;

/**
 * @typedef {object} Incident
 * @property {string} region
 * @property {number} at_ms
 * @property {string} cause
 * @property {string[]} successors
 * @property {number | null} loss_window_ms
 * @property {{ journaled: number } | null} reconciled
 * @property {boolean} over
 */

/** @param {number} ms */
export const lossWindow = (ms) => (ms > 0 ? span(Math.ceil(ms / 1000) * 1000) : "none");

/** @param {Incident} incident */
function describe({ region, at_ms, cause, successors, loss_window_ms, reconciled, over }) {
  return [
    `${date(at_ms)}, ${time(at_ms)}: ${region} failed over${successors.length > 0 ? ` to ${list(successors)}` : ""} (${cause}).`,
    loss_window_ms !== null && `Data-loss window: ${lossWindow(loss_window_ms)}.`,
    reconciled && `${many(reconciled.journaled, "session")} in conflict.`,
    over ? "Failed back." : "Not failed back.",
  ].filter(Boolean).join(" ");
}

/** @param {Incident[]} history */
export function incidents(history) {
  return history.length > 0 && h("div", { key: "incidents" },
    h("h3", null, "Recent failovers"),
    history.slice(0, SHOWN_MAX).map((incident) => h("p", { class: "soft" }, describe(incident))));
}
