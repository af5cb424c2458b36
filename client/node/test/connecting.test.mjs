import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { create, openStore, read, sojourn, startNode } from "./cluster.mjs";

test("mutual TLS and passwords", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "certs-"));
  for (const line of ["init", "server node --host 127.0.0.1", "client shop"]) await sojourn(["certs", ...line.split(" "), "--dir", directory]);
  const files = { certificate: "node.pem", key: "node.key", authority: "authority.pem" };
  const { base, stop } = await startNode(Object.entries(files).map(([flag, file]) => `--client-tls-${flag}=${join(directory, file)}`));
  t.after(stop);
  const password = "p@ss/word, long enough";
  const admin = (line, input) => sojourn([...line.split(" "), "--node", `127.0.0.1:${base + 2}`], input);
  await admin("namespace create shop");
  await admin("user create app --grant shop:write --password", password);
  const [ca, cert, key] = ["authority.pem", "shop.pem", "shop.key"].map((file) => readFileSync(join(directory, file)));
  const [tls, address] = [{ ca, cert, key }, `127.0.0.1:${base + 1}`];

  const id = await create(openStore(t, `rediss://app:${encodeURIComponent(password)}@${address}`, { tls }), { a: 1 });
  assert.deepEqual(await read(openStore(t, `rediss://${address}`, { tls, username: "app", password }), id), { a: 1 });
  assert.equal(await openStore(t, `redis://${address}`).get(id), null, "the session is in the user's namespace");
  await assert.rejects(openStore(t, `rediss://app:wrong@${address}`, { tls }).ready(), { code: "WRONGPASS" });
  const [, untrusted] = await once(openStore(t, `rediss://${address}`, { tls: { cert, key } }), "nodeDown");
  assert.match(untrusted.message, /certificate/);
});

test("a node in Redis Cluster mode is refused", async (t) => {
  const { base, stop } = await startNode(["--resp-cluster=true"]);
  t.after(stop);
  await assert.rejects(openStore(t, `redis://127.0.0.1:${base + 1}`).length(), /needs resp.cluster = false/);
});

test("a rate limit fails the excess, and does not mark the node down", async (t) => {
  const { base, stop } = await startNode([]);
  t.after(stop);
  const password = "a password, long enough";
  await sojourn(`user create app --grant default:write --requests-per-second 1 --password --node 127.0.0.1:${base + 2}`.split(" "), password);
  const failures = [];
  const store = openStore(t, `redis://127.0.0.1:${base + 1}`, { username: "app", password, maxConnections: 2 });
  store.on("nodeDown", (_, error) => failures.push(error.message));
  await assert.rejects(Promise.all(Array.from({ length: 50 }, () => store.get("id"))), /rate limit exceeded/);
  // The heartbeats alone exceed this limit.
  await sleep(1000);
  assert.deepEqual(failures, []);
});
