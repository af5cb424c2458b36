// Loads the time series that charts show, for the selected time range and nodes.

import { ask } from "./api.js";

/**
 * @typedef {(number | null)[]} Series One value per step, `null` where it is unknown.
 * @typedef {{ step_ms: number, from: number, figures: Record<string, Series>, lags_ms?: Record<string, Series>,
 *   nodes?: Record<string, Record<string, Series>> }} History
 */

/** The time ranges by their names in the API. */
export const RANGES = { hour: "1 hour", day: "24 hours", month: "30 days" };

/** A chart spans at least this many steps. */
const STEPS_MIN = 30;

const RELOAD_MS = 10_000;

/** The selected range. */
export let range = "hour";

/** @type {History} */
export let history = { step_ms: RELOAD_MS, from: Infinity, figures: {} };

/** The names of the charted nodes, comma-separated. */
let nodes = "";

let onChange = () => {};

/** @returns {string} */
const query = () => `stats/history?${new URLSearchParams({ span: range, nodes })}`;

async function load() {
  const asked = query();
  const answer = await ask(asked).catch(() => null);
  // The selection may have changed in the meantime.
  if (!answer || asked !== query()) return;
  history = answer;
  onChange();
}

/**
 * Keeps `history` up to date.
 * @param {() => void} changed
 */
export function followHistory(changed) {
  onChange = changed;
  load();
  setInterval(() => document.hidden || load(), RELOAD_MS);
}

/** @param {string} name */
export function selectRange(name) {
  range = name;
  onChange();
  load();
}

/** @param {string[]} names */
export function selectNodes(names) {
  if (names.join() === nodes) return;
  nodes = names.join();
  load();
}

/**
 * When charts that end at `now` start: at the first recorded value, so that a new node's charts are not mostly empty.
 * @param {number} now
 * @returns {number}
 */
export function chartStart(now) {
  const first = history.figures.reads_per_s?.findIndex((value) => value !== null) ?? -1;
  return Math.min(first < 0 ? now : history.from + first * history.step_ms, now - STEPS_MIN * history.step_ms);
}
