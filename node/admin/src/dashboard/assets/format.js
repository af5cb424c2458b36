// How numbers and times are written.

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const clock = new Intl.DateTimeFormat("en", { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
const clockWithSeconds = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });
const dayOfYear = new Intl.DateTimeFormat("en", { day: "numeric", month: "short" });
const zone = new Intl.DateTimeFormat("en", { timeZoneName: "short" });
const day = new Intl.DateTimeFormat("en", { day: "numeric", month: "short", year: "numeric" });

export const UNKNOWN = "–";

const known = (write) => (value, ...options) =>
  value === undefined || value === null || Number.isNaN(value) ? UNKNOWN : write(value, ...options);

/** `1,234,567` */
export const count = known((value) => whole.format(value));

/** `0.4`, `12`, `1,234`: two digits are enough for a rate. */
export const rate = known((value) => (value > 0 && value < 10 ? value.toFixed(1) : whole.format(value)));

/** `612 B`, `1.4 KiB` */
export const bytes = known((value) => {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const at = Math.min(Math.max(Math.floor(Math.log2(Math.max(value, 1)) / 10), 0), units.length - 1);
  return `${at === 0 ? whole.format(value) : (value / 1024 ** at).toFixed(1)} ${units[at]}`;
});

/** `612 MiB`, `1.4 GiB` */
export const mebibytes = known((mib) => (mib < 1024 ? `${whole.format(mib)} MiB` : bytes(mib * 1024 ** 2)));

/** `42%` */
export const percent = known((value) => `${whole.format(value)}%`);

/** `0.42 ms`, `12 ms`, `1.3 s`, `5 min` */
export const latency = known((ms) => {
  if (ms >= 120_000) return span(ms);
  if (ms >= 1000) return `${(ms / 1000).toFixed(1)} s`;
  return `${ms < 1 ? ms.toFixed(2) : ms < 10 ? ms.toFixed(1) : whole.format(ms)} ms`;
});

/** `8 s`, `5 min`, `3 h`, `12 days` */
export const span = known((ms) => {
  const [seconds, minutes, hours] = [ms / 1000, ms / 60_000, ms / 3_600_000];
  if (seconds < 60) return `${Math.floor(seconds)} s`;
  if (minutes < 60) return `${Math.floor(minutes)} min`;
  return hours < 48 ? `${Math.floor(hours)} h` : `${Math.floor(hours / 24)} days`;
});

/** `14:05`, or `Mar 3, 2026, 14:05` if that was not today. */
export const time = known((ms, withSeconds = false) => {
  const [then, now] = [new Date(ms), new Date()];
  const at = (withSeconds ? clockWithSeconds : clock).format(then);
  return then.toDateString() === now.toDateString() ? at : `${day.format(then)}, ${at}`;
});

/** `14:05` */
export const clockTime = (ms) => clock.format(ms);

/** `Mar 3` */
export const date = (ms) => dayOfYear.format(ms);

/** The browser's time zone: `UTC`, `PST`, `GMT+2` */
export const timeZone = (ms) => zone.formatToParts(ms).find(({ type }) => type === "timeZoneName").value;

/** `1 node`, `3 nodes` */
export const many = (number, noun, plural = `${noun}s`) => `${count(number)} ${number === 1 ? noun : plural}`;

/** `a`, `a and b`, `a, b and c` */
export const list = (names) =>
  names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names[names.length - 1]}`;

/** The names of a few nodes, or how many they are. */
export const named = (nodes) => (nodes.length > 3 ? many(nodes.length, "node") : list(nodes));
