// The setups of docs/frameworks keep their users and saves while each node of a region restarts.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { startCluster, until } from "./cluster.mjs";
import { createNamespaces, serve, SITES, Visitor } from "./sites.mjs";

const VISITORS = 3;
/** HAProxy takes a node back after two checks. */
const RISE_MS = 5000;

/** The shipped configuration, for nodes on the loopback without TLS. */
function startBalancer(urls) {
  const [defaults] = readFileSync("haproxy.cfg", "utf8").replace(/check-ssl .*?\.pem/, "").split(/^listen/m);
  const servers = urls.map((url) => new URL(url)).map(({ host, port }) => `    server node-${port} ${host} port ${Number(port) + 1}\n`);
  writeFileSync("balancer.cfg", `${defaults}listen redis\n    bind "127.0.0.1:$PORT"\n${servers.join("")}`);
  return serve("haproxy", "haproxy -db -f balancer.cfg");
}

test("a rolling restart logs nobody out and loses no save", async (t) => {
  const cluster = await startCluster(["na"], 3);
  t.after(cluster.stop);
  await createNamespaces(cluster);
  const balancer = `redis://127.0.0.1:${await startBalancer(cluster.urls())}`;
  const visitors = [];
  for (const site of SITES) {
    const urls = (site.takesAllNodes ? cluster.urls() : [balancer]).map((url) => `${url}/${site.db}`);
    const port = await serve(site.name, site.command, { REDIS_URL: urls.join(",") });
    site.counts = { pages: 0, failed: 0, loggedOut: 0, lostSaves: 0 };
    for (let count = 0; count < VISITORS; count++) visitors.push(await new Visitor(site, port).logIn("ann"));
  }

  let isDone = false;
  const visiting = visitors.map(async (visitor) => {
    const { counts } = visitor.site;
    for (let views = 0; !isDone; counts.pages++) {
      const page = await visitor.visit().catch(() => void counts.failed++);
      if (page && page.user !== "ann") return counts.loggedOut++;
      if (page?.views <= views) counts.lostSaves++;
      views = page?.views ?? views;
      await sleep(300);
    }
  });
  try {
    const nodes = async () => JSON.parse(await cluster.dev("status -o json"));
    for (const [index, { pid }] of (await nodes()).entries()) {
      process.kill(pid, "SIGTERM");
      await until("the node to stop", async () => (await sleep(200), (await nodes())[index].pid !== pid));
      await cluster.dev(`start na-${index}`);
      await sleep(RISE_MS);
    }
  } finally {
    isDone = true;
    await Promise.all(visiting);
  }
  for (const { name, counts } of SITES) t.diagnostic(`${name}: ${JSON.stringify(counts)}`);
  for (const { name, counts } of SITES) {
    assert.deepEqual([counts.loggedOut, counts.lostSaves], [0, 0], name);
    // The other clients do not repeat a command whose connection breaks.
    if (["express", "fastify", "django", "flask", "flask-session"].includes(name)) assert.equal(counts.failed, 0, name);
  }
  for (const visitor of visitors) assert.equal((await visitor.visit()).user, "ann");
});
