// Real nodes for the tests.

import { execFile, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { createClient } from "redis";
import { SojournStore } from "sojourn-session";

/** Nodes read SOJOURN_* variables as settings. */
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("SOJOURN_")));

// Runs the exit handlers when the test runner gives up.
process.once("SIGTERM", () => process.exit(1));

export async function sojourn(words, input) {
  const running = promisify(execFile)(process.env.SOJOURN_BIN, words, { env });
  running.child.stdin.end(input);
  return (await running).stdout;
}

export async function until(what, condition) {
  const deadline = performance.now() + 120_000;
  while (!(await condition())) {
    if (performance.now() > deadline) throw new Error(`timed out waiting for ${what}`);
    await sleep(25);
  }
}

function tryListen(port) {
  return new Promise((resolve) => {
    const server = createServer().on("error", () => resolve(null));
    server.unref().listen(port, "127.0.0.1", () => resolve(server));
  });
}

/** Checks that the ports are free, and holds port 98 of each hundred, so that no other test takes those of a killed node. */
async function reserve(ports) {
  const close = (servers) => Promise.all(servers.map((server) => server && once(server.close(), "close")));
  const locks = await Promise.all([...new Set(ports.map((port) => port - (port % 100) + 98))].map(tryListen));
  const probes = locks.includes(null) ? [null] : await Promise.all(ports.map(tryListen));
  await close(probes);
  if (probes.includes(null)) await close(locks);
  return !probes.includes(null);
}

/** Starts the server at a base port from which all `offsets` are free. */
async function launch(offsets, argumentsFor, readyText) {
  for (let base = 23_000; base < 31_000; base += 100) {
    if (!(await reserve(offsets.map((offset) => base + offset)))) continue;
    const directory = mkdtempSync(join(tmpdir(), "nodes-"));
    const child = spawn(process.env.SOJOURN_BIN, argumentsFor(base, directory), { env, stdio: ["ignore", "pipe", "pipe"] });
    process.once("exit", () => child.kill());
    let output = "";
    for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk) => (output += chunk));
    const exited = once(child, "close");
    const stop = async () => {
      child.kill();
      await exited;
      rmSync(directory, { recursive: true, force: true });
    };
    await until("the nodes to start", () => readyText.test(output) || child.exitCode !== null);
    if (child.exitCode === null) return { base, directory, stop };
    await stop();
    // Another process may have taken a port since the check.
    if (!/in use/.test(output)) throw new Error(output);
  }
  throw new Error("no free ports");
}

export async function startCluster(regions, nodes, flags = []) {
  const firsts = Array.from({ length: nodes }, (_, node) => 10 * node);
  const inRegion = [99, ...firsts.flatMap((first) => [first, first + 1, first + 2, first + 3])];
  const { base, directory, stop } = await launch(
    regions.flatMap((_, region) => inRegion.map((offset) => 100 * region + offset)),
    (base, directory) => ["dev", `--regions=${regions}`, `--nodes=${nodes}`, `--base-port=${base}`, `--data-dir=${directory}`, ...flags],
    /Ctrl-C/,
  );
  return {
    stop,
    urls: (region = "na") => firsts.map((first) => `redis://127.0.0.1:${base + 100 * regions.indexOf(region) + first + 1}`),
    dev: (line) => sojourn(["dev", ...line.split(" "), "--data-dir", directory]),
    admin: (line) => sojourn([...line.split(" "), "--node", `127.0.0.1:${base + 2}`]),
    /** How often the first node has waited for another region. */
    async regionWaits() {
      const text = await (await fetch(`http://127.0.0.1:${base + 2}/metrics`, { headers: { connection: "close" } })).text();
      return text.matchAll(/^sojourn_region_waits_total\S* (\d+)/gm).reduce((sum, match) => sum + Number(match[1]), 0);
    },
  };
}

/** One node, with flags that `dev` does not have. */
export function startNode(flags) {
  const listen = (base) => ["grpc", "resp", "http", "peers"].map((name, offset) => `--listen-${name}=127.0.0.1:${base + offset}`);
  return launch([0, 1, 2, 3], (base, directory) => ["serve", `--node-data-dir=${directory}`, ...listen(base), ...flags], /\bready\b/);
}

/** A store with timeouts that a saturated machine does not reach. */
export function openStore(t, nodes, options) {
  const store = new SojournStore({ nodes, timeoutMs: 120_000, nodeTimeoutMs: 30_000, ...options });
  t.after(() => store.close());
  return store;
}

export async function openRedis(t, url) {
  const client = createClient({ url, socket: { connectTimeout: 60_000 }, commandOptions: { timeout: 60_000 } });
  t.after(() => client.destroy());
  return client.on("error", () => {}).connect();
}

export async function create(store, fields) {
  const id = randomUUID();
  await store.set(id, { cookie: {}, ...fields });
  return id;
}

/** A session's fields, other than the cookie. */
export async function read(store, id) {
  const session = await store.get(id);
  return session && JSON.parse(JSON.stringify({ ...session, cookie: undefined }));
}

export async function update(store, id, fields) {
  await store.set(id, Object.assign(await store.get(id), fields));
}
