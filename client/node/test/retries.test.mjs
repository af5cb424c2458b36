import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { RedisStore } from "connect-redis";
import session from "express-session";
import { create, openRedis, openStore, read, startCluster, update } from "./cluster.mjs";
import { startProxy } from "./proxy.mjs";

const cluster = await startCluster(["na"], 1);
after(cluster.stop);
const [url] = cluster.urls();

/** Two instances of an application; the first has an unreliable link. */
async function instances(t, options) {
  const proxy = await startProxy(t, url);
  return { proxy, store: openStore(t, proxy.url, options), other: openStore(t, url) };
}

/** Begins to change `{ a: 0 }` to `{ a: 1, b: 1 }`, and holds the write back. */
async function heldSave(t, options) {
  const { proxy, store, other } = await instances(t, options);
  const id = await create(other, { a: 0 });
  const saving = update(store, id, { a: 1, b: 1 });
  return { id, store, other, saving, held: await proxy.hold("EVAL") };
}

const LATER = {
  logout: [(store, id) => store.destroy(id), null],
  "save that restores the old contents": [(store, id) => update(store, id, { a: 0, b: undefined }), { a: 0 }],
};

for (const [name, [act, expected]] of Object.entries(LATER)) {
  test(`a retry after a lost reply does not undo a ${name}`, async (t) => {
    const { id, other, saving, held } = await heldSave(t);
    await held.deliver();
    await act(other, id);
    held.disconnect();
    await saving;
    assert.deepEqual(await read(other, id), expected);
  });

  test(`a first attempt that arrives after its retry does not undo a ${name}`, async (t) => {
    const { id, other, saving, held } = await heldSave(t);
    held.disconnect();
    await saving;
    assert.deepEqual(await read(other, id), { a: 1, b: 1 });
    await act(other, id);
    await held.deliver();
    assert.deepEqual(await read(other, id), expected);
  });
}

test("a retry after a lost request yields to a later save of the same field", async (t) => {
  const { id, other, saving, held } = await heldSave(t);
  await update(other, id, { a: 2 });
  held.disconnect();
  await saving;
  assert.deepEqual(await read(other, id), { a: 2, b: 1 });
});

test("a retry that cannot tell what happened fails and writes nothing", async (t) => {
  const { id, other, saving, held } = await heldSave(t);
  await held.deliver();
  await new RedisStore({ client: await openRedis(t, url) }).set(id, { cookie: {}, a: 0 });
  held.disconnect();
  await assert.rejects(saving, { code: "OUTCOME_UNKNOWN" });
  assert.deepEqual(await read(other, id), { a: 0 });
});

for (const command of ["SET", "EVAL"]) {
  test(`a login's late ${command} does not undo the logout`, async (t) => {
    const { proxy, store, other } = await instances(t);
    const id = randomUUID();
    const saving = store.set(id, new session.Session({ sessionID: id }, { cookie: {}, user: "ann" }));
    const held = await proxy.hold(command);
    held.disconnect();
    await saving;
    const slow = await other.get(id);
    assert.equal(slow.user, "ann");
    await other.destroy(id);
    await held.deliver();
    await other.set(id, { ...slow, a: 1 });
    assert.equal(await other.get(id), null);
    assert.equal(await new RedisStore({ client: await openRedis(t, url) }).get(id), null);
  });
}

test("stalled commands cannot take all connections", async (t) => {
  const { proxy, store, other } = await instances(t, { maxConnections: 2 });
  const id = await create(other, { a: 0 });
  const [stalled, held] = [[], []];
  for (let n = 0; n < 2; n++) {
    stalled.push(store.touch(id, {}));
    held.push(await proxy.hold("EXPIRE"));
  }
  // One is preempted. Holding its retry too leaves the read as the only command that can finish.
  const retry = proxy.hold("EXPIRE");
  const timeout = sleep(25_000, "the read waits for the stalled commands to time out", { ref: false });
  assert.deepEqual(await Promise.race([read(store, id), timeout, ...stalled]), { a: 0 });
  held.push(await retry);
  for (const command of held) command.disconnect();
  await Promise.all(stalled);
});

test("unfinished operations are bounded in number and time", async (t) => {
  const { id, store, saving, held } = await heldSave(t, { maxPending: 1 });
  await assert.rejects(store.get(id), { code: "OVERLOADED", status: 503 });
  held.disconnect();
  await saving;
  assert.ok(await store.get(id));
  const hasty = await instances(t, { timeoutMs: 200 });
  void hasty.proxy.hold("GET");
  await assert.rejects(hasty.store.get(id), { code: "UNAVAILABLE", status: 503 });
});
