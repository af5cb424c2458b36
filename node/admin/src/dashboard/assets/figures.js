// Sessions and operations: the numbers now, and how they went.

import { ask } from "./api.js";
import { chart, sparkline } from "./charts.js";
import { h } from "./dom.js";
import { bytes, count, latency, named, rate, span } from "./format.js";

const SPANS = { hour: ["Hour", "an hour ago"], day: ["Day", "a day ago"], month: ["Month", "a month ago"] };

/** Fewer values than this make no chart. */
const VALUES_MIN = 30;

/** How figures went, and since when. */
let [chosen, history, ago, since, redraw] = ["hour", {}, SPANS.hour[1], Infinity, () => {}];

/** A node that runs since lately knows little: its charts begin where its memory does. */
function remember({ figures, step_ms, from: began }) {
  const { length } = figures.sessions;
  const first = figures.sessions.findIndex((value) => value !== null);
  const from = Math.max(Math.min(first, length - VALUES_MIN), 0);
  history = Object.fromEntries(Object.entries(figures).map(([name, values]) => [name, values.slice(from)]));
  since = began + from * step_ms;
  ago = from ? `${span((length - from) * step_ms)} ago` : SPANS[chosen][1];
}

async function load() {
  const wanted = chosen;
  const answer = await ask(`stats/history?span=${wanted}`).catch(() => null);
  if (answer && wanted === chosen) {
    remember(answer);
    redraw();
  }
}

/** Loads how the figures went, now and then again. */
export function follow(changed) {
  redraw = changed;
  load();
  setInterval(() => document.hidden || load(), 10_000);
}

function choose(name) {
  chosen = name;
  redraw();
  load();
}

const figure = (name, value, went) =>
  h("div", { class: "figure" }, h("dt", null, name), h("dd", null, value), sparkline(history[went]));

/** What is missing in the figures. */
const missing = (silent) =>
  silent.length > 0 && `Without ${named(silent)}, which ${silent.length > 1 ? "do" : "does"} not tell. `;

/** When alerts lasted, in shares of the charts' time. */
const marks = ({ at, alerts, past }) =>
  [...alerts, ...past].filter(({ ended_at = at }) => ended_at > since).map(({ what, severity, began_at, ended_at = at }) => {
    const [from, to] = [began_at, ended_at].map((time) => Math.max(time - since, 0) / (at - since));
    return { title: what, kind: severity, from, to };
  });

export function figures(picture) {
  const { stats } = picture;
  const { all } = stats;
  const { created_per_s, expired_per_s, destroyed_per_s, shards, shards_of } = stats.turnover;
  const times = (title, kind) =>
    chart({
      title,
      from: ago,
      to: "now",
      write: latency,
      lines: [
        { name: "p50", values: history[`${kind}_p50_ms`] ?? [], now: all[`${kind}s`].p50_ms },
        { name: "p99", values: history[`${kind}_p99_ms`] ?? [], now: all[`${kind}s`].p99_ms },
      ],
    });
  return [
    h("div", { class: "spans", role: "group", "aria-label": "How far back" },
      Object.entries(SPANS).map(([name, [label]]) =>
        h("button", { type: "button", "aria-pressed": String(name === chosen), onclick: () => choose(name) }, label))),
    h("dl", { class: "grid" },
      figure("Sessions", count(stats.sessions), "sessions"),
      figure("New per second", rate(created_per_s), "created_per_s"),
      figure("Expired per second", rate(expired_per_s), "expired_per_s"),
      figure("Average size", bytes(stats.average_bytes), "average_bytes"),
      figure("Reads per second", rate(all.reads.per_s), "reads_per_s"),
      figure("Writes per second", rate(all.writes.per_s), "writes_per_s")),
    h("div", { class: "charts" },
      chart({
        title: "Failed requests",
        from: ago,
        to: "now",
        write: rate,
        lines: [{ name: "a second", values: history.failed_per_s ?? [], now: stats.failed_per_s }],
        marks: marks(picture),
      }),
      times("Reads", "read"),
      times("Writes", "write")),
    h("p", { class: "soft" },
      missing(stats.silent),
      destroyed_per_s > 0 && `${rate(destroyed_per_s)} sessions a second are logged out. `,
      shards < shards_of && `Sessions begin and expire in ${count(shards_of)} shards; ${count(shards)} of them have told how many.`),
  ];
}
