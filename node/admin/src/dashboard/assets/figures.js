// The region's statistics: current values and charts.

import { chart, sparkline } from "./charts.js";
import { h } from "./dom.js";
import { bytes, count, latency, named, rate, timeZone } from "./format.js";
import { byName } from "./health.js";
import { RANGES, history, range, selectRange } from "./history.js";

/** The periods in which alerts were active. */
const marks = ({ at, alerts, past }) =>
  [...alerts, ...past].map(({ what, severity, began_at, ended_at = at }) => ({ title: what, kind: severity, from: began_at, to: ended_at }));

/** One line per remote region. Where the node has no history per region (30 days, or before a restart), it has the maximum. */
function lagLines({ world, lags_ms }) {
  const remote = (world?.regions ?? []).filter(({ region, phase }) => region !== world.here && phase !== "forgotten");
  const lines = remote.sort((one, other) => byName(one.region, other.region)).map(({ region }) =>
    ({ name: `from ${region}`, values: history.lags_ms?.[region], now: lags_ms[region] }));
  const maximum = history.figures.lag_ms ?? [];
  const firstByRegion = maximum.findIndex((_, step) => lines.some(({ values }) => typeof values?.[step] === "number"));
  const earlier = firstByRegion < 0 ? maximum : maximum.slice(0, firstByRegion);
  if (lines.length === 0 || earlier.every((value) => value === null)) return lines;
  if (range !== "month") return [...lines, { name: "maximum (earlier)", values: earlier }];
  const current = Object.values(lags_ms);
  return [{ name: "maximum", values: maximum, now: current.length > 0 ? Math.max(...current) : undefined }];
}

export function figures(picture, redraw) {
  const { stats, at: now } = picture;
  const { all } = stats;
  const { created_per_s, expired_per_s, destroyed_per_s, shards, shards_of } = stats.turnover;
  const figure = (name, value, series) =>
    h("div", { class: "figure" }, h("dt", null, name), h("dd", null, value), sparkline(history.figures[series], now));
  const latencies = (title, kind) => {
    const lines = ["p99", "p50"].map((name) => ({ name, values: history.figures[`${kind}_${name}_ms`], now: all[`${kind}s`][`${name}_ms`] }));
    return chart({ title, lines, format: latency, now, redraw });
  };
  const failed = [{ name: "all nodes", values: history.figures.failed_per_s, now: stats.failed_per_s }];
  const lags = lagLines(picture);
  return [
    h("div", { class: "spans", role: "group", "aria-label": "Time range" },
      h("span", { class: "soft" }, `Times are in ${timeZone(now)}`),
      Object.entries(RANGES).map(([name, label]) =>
        h("button", { type: "button", "aria-pressed": String(name === range), onclick: () => selectRange(name) }, label))),
    h("dl", { class: "grid" },
      figure("Sessions", count(stats.sessions), "sessions"),
      figure("Created/s", rate(created_per_s), "created_per_s"),
      figure("Expired/s", rate(expired_per_s), "expired_per_s"),
      figure("Average size", bytes(stats.average_bytes), "average_bytes"),
      figure("Reads/s", rate(all.reads.per_s), "reads_per_s"),
      figure("Writes/s", rate(all.writes.per_s), "writes_per_s")),
    h("div", { class: lags.length > 0 ? "charts four" : "charts three" },
      chart({ title: "Failed requests/s", lines: failed, format: rate, now, redraw, marks: marks(picture) }),
      latencies("Read latency", "read"),
      latencies("Write latency", "write"),
      lags.length > 0 && chart({ title: "Replication lag", lines: lags, format: latency, now, redraw })),
    h("p", { class: "soft" },
      stats.silent.length > 0 && `No data from ${named(stats.silent)}: request rates and latencies are incomplete. `,
      destroyed_per_s > 0 && `Sessions deleted per second: ${rate(destroyed_per_s)}. `,
      shards < shards_of && `Only ${count(shards)} of ${count(shards_of)} shards have reported created and expired sessions.`),
  ];
}
