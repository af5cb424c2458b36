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

test("a retry after a lost request yields to a later save of the same field, and reports it", async (t) => {
  const { id, other, saving, held } = await heldSave(t);
  await update(other, id, { a: 2 });
  held.disconnect();
  await assert.rejects(saving, { code: "CONFLICT", status: 503, message: /changed a too/ });
  assert.deepEqual(await read(other, id), { a: 2, b: 1 });
});

/** Two requests load `base`. The instance `rival` saves `theirs`; then the save of `ours` begins, and needs a retry. */
async function lateSave(t, rival, base, theirs, ours) {
  const all = await instances(t);
  const { proxy, store } = all;
  const id = await create(all.other, base);
  const loaded = Object.assign(await store.get(id), ours);
  await update(all[rival], id, theirs);
  const saving = store.set(id, loaded);
  (await proxy.hold("EVAL")).disconnect();
  return { id, store, loaded, saving };
}

const [ANN, POLLED] = [1, 2].map((seen) => ({ user: { name: "ann", seen } }));

for (const rival of ["store", "other"]) {
  test(`a late logout is applied over a save by ${rival}`, async (t) => {
    for (const user of [null, undefined, false, {}]) {
      const { id, store, saving } = await lateSave(t, rival, ANN, POLLED, { user });
      await saving;
      assert.deepEqual((await read(store, id)).user, user);
    }
  });

  test(`a late save does not undo a logout by ${rival}, even if it is repeated`, async (t) => {
    for (const user of [null, undefined, { seen: 1 }]) {
      const { id, store, loaded, saving } = await lateSave(t, rival, ANN, { user }, POLLED);
      await assert.rejects(saving, { code: "CONFLICT" });
      await assert.rejects(store.set(id, loaded), { code: "CONFLICT" });
      assert.deepEqual((await read(store, id)).user, user);
    }
  });
}

test("a late save is applied over an earlier one of the same instance", async (t) => {
  const { id, store, saving } = await lateSave(t, "store", { a: 1 }, { a: 2 }, { a: 3 });
  await saving;
  assert.deepEqual(await read(store, id), { a: 3 });
});

test("saves that queue behind a slow one apply in order", async (t) => {
  const { proxy, store } = await instances(t);
  const id = await create(store, { a: 1 });
  const loaded = await Promise.all([2, 3, 4].map(async (a) => Object.assign(await store.get(id), { a })));
  const first = store.set(id, loaded.shift());
  const held = await proxy.hold("EVAL");
  const queued = loaded.map((session) => store.set(id, session));
  await sleep(1100);
  held.disconnect();
  await Promise.all([first, ...queued]);
  assert.deepEqual(await read(store, id), { a: 4 });
});

test("equal changes and renewed cookies are no conflict, and a new lifetime outranks a renewal", async (t) => {
  const lasting = (ms, a) => ({ a, cookie: { originalMaxAge: ms, expires: new Date(Date.now() + ms) } });
  const [hour, day] = [3_600_000, 86_400_000];
  for (const [theirs, ours, expected] of [[hour - 1, hour - 2, hour - 1], [hour - 1, day, day], [day, hour - 1, day]]) {
    const { id, store, saving } = await lateSave(t, "other", lasting(hour, 1), lasting(theirs, 2), lasting(ours, 2));
    await saving;
    assert.equal((await store.get(id)).cookie.originalMaxAge, expected);
  }
});

test("a first save fails if its key disappears", async (t) => {
  const { proxy, store, other } = await instances(t);
  const id = randomUUID();
  const saving = store.set(id, { cookie: {}, user: "ann" });
  const held = await proxy.hold("EVAL");
  await other.destroy(id);
  held.disconnect();
  await assert.rejects(saving, { code: "CONFLICT" });
  assert.equal(await other.get(id), null);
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

test("a preempted command does not wait for stalled retries", async (t) => {
  const { proxy, store, other } = await instances(t, { maxConnections: 2, nodeTimeoutMs: 30_000 });
  const id = await create(other, { a: 0 });
  const stalled = store.touch(id, {});
  (await proxy.hold("EXPIRE")).refuse("CLUSTERDOWN region eu is failing over");
  const retry = await proxy.hold("EXPIRE");
  const preempted = read(store, id);
  await proxy.hold("GET");
  await read(store, id);
  assert.deepEqual(await Promise.race([preempted, stalled]), { a: 0 });
  retry.disconnect();
  await stalled;
});

test("a node that sheds load is not down, and its commands are retried", async (t) => {
  const { proxy, store, other } = await instances(t);
  const id = await create(other, { a: 0 });
  const failures = [];
  store.on("nodeDown", (_, error) => failures.push(error.message));
  const reading = read(store, id);
  for (const name of ["GET", "PING", "PING"]) (await proxy.hold(name)).refuse("TRYAGAIN overloaded: command not executed; retry with backoff");
  assert.deepEqual([await reading, failures], [{ a: 0 }, []]);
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
