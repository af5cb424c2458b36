// What the dashboard is told of a region too large for a test machine: a thousand nodes, a hundred namespaces, three regions.

/** Fixed, so that tests know which clock times the charts show. */
const NOW = Date.UTC(2026, 2, 3, 14, 5);
const MINUTE = 60_000;

const listed = (count, make) => Object.fromEntries(Array.from({ length: count }, (_, at) => make(at)));

const operation = (per_s, p50_ms) => ({ ok: per_s * 86_400, refused: 12, unavailable: 0, per_s, p50_ms, p99_ms: p50_ms * 7 });

export const region = (id, name, more) => ({
  id, region: name, phase: "serving", epoch: id + 2, acting: [{ region: name, first: 0, last: 16_383 }], answered: [], leased: true,
  away: false, diverged: false, way_back: "merge", draining: false, silent_ms: 0, unheard: [], cut: [], strays: [], homes: 4_200_000, ...more,
});

/** na-412 is down, na-5 fails requests, and na-3 runs an older release, which does not report its memory. */
const usage = (at) => (at === 412 ? {} : {
  memory: at === 3 ? undefined : { resident_mib: 3_072 + at, limit_mib: 16_384 }, disk: { used_percent: 40 + (at % 30), free_mib: 102_400 }, failed_per_s: at === 5 ? 31 : 0,
});

const node = (at) => [
  `na-${at}`,
  { ...usage(at), state: at === 412 ? "down" : "ready", draining: at === 7, leads: at < 256 ? 1 : 0, votes: at < 768 ? 1 : 0, busy_percent: (at * 7) % 60, clock_ahead_ms: 0, is_full: false, version: "0.2.0", up_minutes: 9_000 + at, load: at === 412 ? undefined : { per_s: at % 90, p99_ms: 1 + (at % 7) }, http: `10.0.${at >> 8}.${at & 255}:7402` },
];

const shard = (at) => [String(at), { leader: `na-${at}`, slots: 64, replicas: [`na-${at}`, `na-${at + 256}`, `na-${at + 512}`], behind: at === 9 ? { "na-265": 41_200 } : {} }];

export const alert = (kind, about, severity, what, mend, ago) => ({ kind, about, severity, what, mend, runbook: "docs/runbooks/nodes.md", began_at: NOW - ago * MINUTE });

export const picture = () => ({
  at: NOW,
  node: "na-0",
  alerts: [
    alert("region_silent", "apac", "critical", "apac has been unreachable for 42 s and needs a manual failover.", "sojourn region failover apac", 1),
    alert("node_down", "na-412", "warning", "na-412 is down. Losing na-156 or na-668 as well would break quorum.", "ssh 10.0.1.156 sudo systemctl start sojourn", 4),
  ],
  past: Array.from({ length: 30 }, (_, at) => ({
    ...alert("node_down", `na-${at}`, "warning", `na-${at} is down.`, "", 600 + at * 90), ended_at: NOW - (590 + at * 90) * MINUTE,
  })),
  stats: {
    region: "na", sessions: 12_600_431, average_bytes: 1_140,
    namespaces: listed(100, (at) => [`shop-${at}`, { sessions: 250_000 - at * 2_400, average_bytes: 900 + at * 5, gained_per_s: at % 3, requests_per_s: 2_000 - at * 20 }]),
    callers: Array.from({ length: 20 }, (_, at) => ({ address: `10.8.0.${at}`, user: "shop", namespace: `shop-${at % 4}`, connections: 16, per_s: 900 - at * 40, saves_per_s: 200 - at * 9 })),
    failed_per_s: 31,
    turnover: { created_per_s: 412.3, expired_per_s: 398.1, destroyed_per_s: 11.2, shards: 256, shards_of: 256 },
    all: { operations_total: 912_000_000, reads: operation(8_412, 0.21), writes: operation(1_933, 1.4), operations: { get: operation(8_412, 0.21), set: operation(1_500, 1.4), touch: operation(433, 0.9) } },
    silent: ["na-412"],
  },
  nodes: listed(1_000, node),
  indispensable: ["na-156", "na-668"],
  shards: { ...listed(256, shard), system: { leader: "na-3", slots: 0, replicas: ["na-1", "na-2", "na-3"], behind: {} } },
  world: {
    here: "na", version: 31, failover: "automatic", lease_ms: 10_000, tombstones_max: 0, contradictions: [], conflicts: 0,
    control: { leader: { region: "eu", node: 1 }, term: 3, voters: [] },
    regions: [region(0, "na"), region(1, "eu", { silent_ms: 1_000 }), region(2, "apac", { silent_ms: 42_000 })],
  },
  elsewhere: { eu: { per_s: 5_120.4, p99_ms: 3.1, silent: [] } },
  lags_ms: { eu: 96, apac: 43_000 },
  places: { na: { latitude: 39, longitude: -77.5 }, eu: { latitude: 50.1, longitude: 8.7 }, apac: { latitude: 1.3, longitude: 103.8 } },
  migrations: [{
    namespace: "shop-3", currentPhase: 3, percentage: 100, mode: "dual_write", since: NOW - 90 * MINUTE, blocked_by: ["the copy of the older sessions is not complete"],
    meaning: "The old store answers; all sessions are written to both stores, and the older ones are copied.",
    paused: false, is_copied: false, store: { url: "redis://10.1.0.9" }, trouble: {}, behind: 12,
    progress: { phase_since: 0, stage: 0, total: 1_250_000, seen: 812_000, copied: 811_000, unreadable: 0, began_at: NOW - 60 * MINUTE, saved_at: NOW, compared: 0, different: 0, compared_at: 0 },
  }],
  rebalance: { paused: false, coming: [{ group: "12", node: "na-77", behind_entries: 41_200 }], moves: [{ group: "13", from: ["na-7"], to: ["na-80"] }], leads: [], slot_moves: [{ number: 1, from: 3, to: 9, slots: 64, left: 21, stopped: false, waits: false }] },
  upgrade: { newest_format: 6, finalized: false, blocked_by: ["na-412 does not answer"], regions: [{ region: "na", written_format: 5, known_format: 6 }, { region: "eu", written_format: 5, known_format: 6 }, { region: "apac", written_format: 5, known_format: 6 }] },
  disk: { used_percent: 61, free_mib: 182_000 },
  certificates: [{ file: "/etc/sojourn/na-0.pem", ends_at: NOW + 200 * 24 * 60 * MINUTE }],
});

/** How each figure went: values around what is usual, with a busy evening. Includes the series of `nodes`. */
export function history(span, nodes) {
  const [step_ms, count] = { hour: [10_000, 360], day: [120_000, 720], month: [3_600_000, 720] }[span];
  const wave = (usual, unrest) =>
    Array.from({ length: count }, (_, at) => usual * (1 + 0.35 * Math.sin((at * 6.3) / count) + unrest * Math.abs(Math.sin(at * 12.9898) * 43_758.5453 % 1)));
  return {
    step_ms, from: NOW - count * step_ms,
    lags_ms: span === "month" ? {} : { eu: Array(count).fill(80), apac: wave(200, 0.3) },
    nodes: Object.fromEntries(nodes.map((name) => [name, {
      requests_per_s: wave(40, 0.3), failed_per_s: wave(0, 0), p99_ms: wave(4, 0.5), busy_percent: wave(30, 0.2), memory_mib: wave(3_000, 0), disk_percent: wave(50, 0),
    }])),
    figures: {
      sessions: wave(12_000_000, 0.01), average_bytes: wave(1_100, 0.02), created_per_s: wave(400, 0.3), expired_per_s: wave(390, 0.3),
      destroyed_per_s: wave(11, 0.5), reads_per_s: wave(8_000, 0.2), writes_per_s: wave(1_900, 0.2), read_p50_ms: wave(0.2, 0.2),
      read_p99_ms: wave(1.4, 0.8), write_p50_ms: wave(1.3, 0.2), write_p99_ms: wave(9, 0.9), lag_ms: wave(90, 0.3), disk_percent: wave(60, 0), alerts: wave(1, 0),
      failed_per_s: wave(30, 0.2).map((failed, at) => (at < count - 6 ? 0 : failed)),
    },
  };
}
