import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { RedisStore } from "connect-redis";
import { SojournStore } from "sojourn-session";
import { degradable } from "sojourn-session/degraded";
import { create, openRedis, openStore, read, startCluster, until, update } from "./cluster.mjs";
import { call, FRAMEWORKS, startSite } from "./sites.mjs";

const cluster = await startCluster(["na"], 1);
after(cluster.stop);
await cluster.admin("namespace create merging --db 1 --fields json --user-path passport.user --concurrent-saves merge --compress true");
await cluster.admin("namespace create users --db 2 --framework express --user-path user --label-paths name=user");
const [url] = cluster.urls();
const merging = `${url}/1`;
const users = `${url}/2`;

test("require and import give the same exports", () => {
  const require = createRequire(import.meta.url);
  assert.equal(require("sojourn-session").SojournStore, SojournStore);
  assert.equal(require("sojourn-session/degraded").degradable, degradable);
});

test("wrong options are named, without the password", () => {
  assert.throws(() => new SojournStore({ client: {} }), /pass \{ nodes/);
  assert.throws(() => new SojournStore({ nodes: `${url},http://a:secret@127.0.0.1` }), /nodes\[1\] must(?!.*secret)/);
  assert.throws(() => new SojournStore({ nodes: url, tls: {} }), /use rediss/);
  assert.throws(() => new SojournStore({ nodes: url, timeoutMs: Infinity }), /timeoutMs must/);
});

test("all, ids, length and clear cover the prefix and nothing else", async (t) => {
  const [store, other] = ["a*:", "ab:"].map((prefix) => openStore(t, url, { prefix, scanCount: 3 }));
  const ids = await Promise.all(Array.from({ length: 10 }, (_, n) => create(store, { n })));
  await create(other);
  assert.deepEqual((await store.ids()).sort(), ids.toSorted());
  assert.deepEqual((await store.all()).sort((a, b) => a.n - b.n).map(({ id }) => id), ids);
  assert.equal(await promisify((callback) => void store.length(callback))(), 10);
  await store.clear();
  assert.deepEqual([await store.all(), await other.length()], [[], 1]);
});

test("lifetimes follow the cookie and the options", async (t) => {
  const [store, redis] = [openStore(t, url), await openRedis(t, url)];
  const hoursOf = async (id) => Math.round((await redis.ttl(`sess:${id}`)) / 3600);
  const lasting = (hours) => ({ cookie: { expires: new Date(Date.now() + hours * 3_600_000) } });
  const id = await create(store);
  assert.equal(await hoursOf(id), 24);
  const slow = await store.get(id);
  await update(store, id, lasting(50));
  await store.set(id, { ...slow, a: 1 });
  assert.equal(await hoursOf(id), 50);
  await store.touch(id, lasting(3));
  await openStore(t, url, { disableTouch: true }).touch(id, lasting(9));
  await assert.rejects(store.set(id, lasting(NaN)), /lifetime is NaN/);
  assert.equal(await hoursOf(id), 3);
  await store.set(id, lasting(-1));
  assert.equal(await store.get(id), null);
  assert.equal(await hoursOf(await create(openStore(t, url, { ttl: () => 7200 }))), 2);
  assert.equal(await redis.ttl(`sess:${await create(openStore(t, url, { disableTTL: true }))}`), -1);
});

test("a custom serializer shares sessions with connect-redis", async (t) => {
  const serializer = { stringify: (session) => btoa(JSON.stringify(session)), parse: async (text) => JSON.parse(atob(text)) };
  const theirs = new RedisStore({ client: await openRedis(t, url), serializer, prefix: "base64:" });
  const id = await create(theirs, { a: 1 });
  await update(openStore(t, url, { serializer, prefix: "base64:" }), id, { b: 2 });
  assert.deepEqual(await read(theirs, id), { a: 1, b: 2 });
});

test("operations on one session keep their order, and close waits for them", async (t) => {
  const store = openStore(t, url);
  const id = await create(store, { a: 1 });
  const session = await store.get(id);
  for (const a of [2, 3, 1]) void store.set(id, Object.assign(session, { a, b: true }));
  assert.deepEqual(await read(store, id), { a: 1, b: true });
  void store.set("brief", { cookie: {} });
  void store.destroy("brief");
  void store.set(id, { replaced: true });
  await store.close();
  await assert.rejects(store.get(id), { code: "CLOSED" });
  const other = openStore(t, url);
  assert.deepEqual([await read(other, "brief"), await read(other, id)], [null, { replaced: true }]);
});

test("a large session is saved, and an oversized one refused", async (t) => {
  const store = openStore(t, merging);
  const text = "é😀".repeat(100_000);
  const id = await create(store, { text });
  await update(store, id, { a: 1 });
  await assert.rejects(update(store, id, { more: "x".repeat(460_000) }), { code: "ERR" });
  assert.deepEqual(await read(store, id), { text, a: 1 });
});

test("a user's sessions are listed and revoked", async (t) => {
  const store = openStore(t, merging, { userPath: "passport.user" });
  assert.equal(await store.revoke("nobody"), 0);
  const [other, ...own] = await Promise.all([8, 7, "7"].map((user) => create(store, { passport: { user } })));
  assert.deepEqual((await store.sessionsOf(7)).map(({ id }) => id).sort(), own.sort());
  const slow = await store.get(own[0]);
  assert.equal(await store.revoke(7), 2);
  await store.set(own[0], { ...slow, a: 1 });
  assert.deepEqual(await store.sessionsOf(7), []);
  assert.ok(await store.get(other));
  await assert.rejects(store.revoke(undefined), /user must be/);
  await assert.rejects(openStore(t, url, { userPath: "user" }).revoke(7), { code: "NO_USER_PATH" });
});

for (const framework of Object.keys(FRAMEWORKS)) {
  for (const [namespace, node] of Object.entries({ default: url, merging })) {
    test(`${framework}, ${namespace}: a slow request undoes no save, login or logout`, async (t) => {
      const [one, two] = await Promise.all([1, 2].map(() => startSite(t, framework, openStore(t, node))));
      const during = (cookie, action) => one.visit(cookie, async (request) => (await action(), (request.session.slow = true)));
      const first = await one.login("ann");
      await during(first, () => two.visit(first, (request) => (request.session.fast = true)));
      assert.deepEqual(await two.view(first), { user: "ann", slow: true, fast: true });
      const old = await one.login("ann");
      let renewed;
      await during(old, async () => (renewed = await two.login("bob", old)));
      assert.deepEqual([await two.view(old), await two.view(renewed)], [{}, { user: "bob" }]);
      await during(renewed, () => two.logout(renewed));
      assert.deepEqual(await two.view(renewed), {});
    });
  }
}

for (const framework of ["express", "degradable"]) {
  test(`${framework}: a login may copy all fields, and ends a session that the same request saved`, async (t) => {
    const store = openStore(t, url);
    const site = await startSite(t, framework, store);
    const { cookie } = await site.visit(await site.login("ann"), async (request) => {
      const fields = { ...request.session };
      assert.deepEqual(Object.keys(fields), ["cookie", "user"]);
      await call(request, "regenerate");
      await call(request, "save");
      const { sessionID } = request;
      await call(request, "regenerate");
      assert.equal(await store.get(sessionID), null);
      Object.assign(request.session, fields);
    });
    assert.deepEqual(await site.view(cookie), { user: "ann" });
  });
}

for (const framework of ["express", "fastify-11.1"]) {
  test(`${framework}: instances on connect-redis share the sessions`, async (t) => {
    const ours = await startSite(t, framework, openStore(t, url));
    const theirs = await startSite(t, framework, new RedisStore({ client: await openRedis(t, url) }));
    for (const [one, two] of [[ours, theirs], [theirs, ours]]) {
      const cookie = await one.login("ann");
      assert.deepEqual((await two.visit(cookie, (request) => (request.session.a = 1))).fields, { user: "ann", a: 1 });
      assert.deepEqual(await one.view(cookie), { user: "ann", a: 1 });
      await two.logout(cookie);
      assert.deepEqual(await one.view(cookie), {});
    }
  });
}

test("concurrent saves merge, also with those that the server merges for connect-redis", async (t) => {
  const stores = [openStore(t, merging), openStore(t, merging), new RedisStore({ client: await openRedis(t, merging) })];
  const id = await create(stores[0]);
  const sessions = await Promise.all(Array.from({ length: 18 }, (_, n) => stores[n % 3].get(id)));
  await Promise.all(sessions.map((session, n) => stores[n % 3].set(id, { ...session, [n]: n })));
  assert.deepEqual(Object.values(await read(stores[0], id)), [...sessions.keys()]);
});

test("sessions are ended by label, and tell why", async (t) => {
  const store = openStore(t, users, { userPath: "user" });
  await store.set("labelled", { cookie: {}, user: "oidc" });
  assert.deepEqual([await store.logOutByLabel("oidc", "name", "another"), await store.endReason("labelled")], [0, "unknown"]);
  assert.deepEqual([await store.logOutByLabel("oidc", "name", "oidc"), await store.endReason("labelled")], [1, "logout"]);
});

for (const framework of Object.keys(FRAMEWORKS)) {
  test(`${framework}: devices are listed and ended, and a request logs in again after revoking its user`, async (t) => {
    const [store, user] = [openStore(t, users, { userPath: "user" }), framework];
    const site = await startSite(t, framework, store);
    const [here, phone, tablet] = [await site.login(user), await site.login(user), await site.login(user)];
    let devices;
    await site.visit(phone, async ({ session }) => (devices = await store.devices(user, session)));
    const { handle, labels, region } = devices.find(({ current }) => current);
    assert.deepEqual([devices.length, labels, region], [3, { name: user }, "na"]);
    assert.deepEqual([await store.logOutDevice("another", handle), await store.logOutDevice(user, handle)], [false, true]);
    await site.visit(here, async ({ session }) => assert.equal(await store.logOutOthers(user, session), 1));
    assert.deepEqual(await Promise.all([here, phone, tablet].map(site.view)), [{ user }, {}, {}]);
    const { cookie } = await site.visit(here, async (request) => {
      await store.revoke(user);
      await call(request, "regenerate");
      request.session.user = user;
    });
    assert.deepEqual([await site.view(here), await site.view(cookie)], [{}, { user }]);
  });
}

test("sessionsOf reads only the user's sessions, or all if there is no index", async (t) => {
  for (const [node, expected] of [[users, 1], [url, 3]]) {
    const serializer = { stringify: JSON.stringify, parse: t.mock.fn(JSON.parse) };
    const store = openStore(t, node, { userPath: "user", prefix: "of:", serializer });
    const [id] = await Promise.all([1, 2, 3].map((user) => create(store, { user })));
    serializer.parse.mock.resetCalls();
    assert.deepEqual([(await store.sessionsOf(1)).map(({ id }) => id), serializer.parse.mock.callCount()], [[id], expected]);
  }
});

test("a save across the idle deadline is kept, unless the user was logged out meanwhile", async (t) => {
  const [store, redis] = [openStore(t, merging, { userPath: "passport.user" }), await openRedis(t, merging)];
  const meanwhile = { idle: () => {}, destroyed: (id) => store.destroy(id), revoked: () => store.revoke("revoked") };
  const saves = Object.entries(meanwhile).map(async ([user, act]) => {
    let id, session;
    // On a busy machine, a session can expire before it is loaded.
    for (let ttlMs = 500; !session; ttlMs *= 2) {
      id = await create(store, { passport: { user } });
      await redis.pExpire(`sess:${id}`, ttlMs);
      await sleep(50);
      session = await store.get(id);
    }
    await until("the session to expire", async () => !(await redis.exists(`sess:${id}`)));
    await act(id);
    await store.set(id, { ...session, paid: true });
    return read(store, id);
  });
  assert.deepEqual(await Promise.all(saves), [{ passport: { user: "idle" }, paid: true }, null, null]);
});

test("a concurrent save does not restore a user that was removed", async (t) => {
  const store = openStore(t, url);
  const id = await create(store, { user: { id: 7 } });
  const session = await store.get(id);
  await update(store, id, { user: null });
  // A save that the machine delays reports the field that it did not store.
  await store.set(id, { ...session, user: { id: 7, seen: 1 }, cart: 1 }).catch((error) => assert.equal(error.code, "CONFLICT"));
  assert.deepEqual(await read(store, id), { user: null, cart: 1 });
});
