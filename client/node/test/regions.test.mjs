import assert from "node:assert/strict";
import { after, test } from "node:test";
import { create, openStore, read, startCluster, until, update } from "./cluster.mjs";
import { startSite } from "./sites.mjs";

const cluster = await startCluster(["na", "eu", "apac"], 1);
after(cluster.stop);
await cluster.admin("namespace create relaxed --db 1 --consistency local");
await until("all regions to hold leases", async () => (await cluster.admin("region status")).match(/serving.* yes /g)?.length === 3);

test("logins, page views and saves at home wait for no other region", async (t) => {
  const store = openStore(t, cluster.urls());
  // After bootstrap, each shard recalls the leases that it may have inherited, and looks up new ids until its streams have started.
  const warmUp = await startSite(t, "express", store);
  await until("all shards to finish starting", async () => {
    const before = await cluster.regionWaits();
    await Promise.all(Array.from({ length: 64 }, () => warmUp.login("bob")));
    return (await cluster.regionWaits()) === before;
  });
  for (const framework of ["express", "degradable", "fastify"]) {
    const site = await startSite(t, framework, store);
    const before = await cluster.regionWaits();
    const cookie = await site.login("ann");
    await site.visit(cookie, (request) => (request.session.cart = 1));
    assert.deepEqual(await site.view(cookie), { user: "ann", cart: 1 });
    assert.equal(await cluster.regionWaits(), before, framework);
    await store.get(`unknown-${framework}`);
    assert.ok((await cluster.regionWaits()) > before, "the metric counts a lookup");
  }
});

test("a slow request does not undo a logout in another region", async (t) => {
  const stores = ["na", "eu"].map((region) => openStore(t, cluster.urls(region)));
  for (const [one, two] of [stores, stores.toReversed()]) {
    const id = await create(stores[0], { user: "ann" });
    const slow = await one.get(id);
    await two.destroy(id);
    await one.set(id, { ...slow, a: 1 });
    assert.deepEqual([await one.get(id), await two.get(id)], [null, null]);
  }
});

test("with consistency local, a save from a stale replica keeps the home region's changes", async (t) => {
  const [na, eu] = ["na", "eu"].map((region) => openStore(t, `${cluster.urls(region)}/1`));
  await cluster.dev("wan set na-eu --delay 50ms");
  const id = await create(na);
  await until("replication", () => eu.get(id));
  const session = await eu.get(id);
  await update(na, id, { home: 1 });
  for (const away of [1, 2]) await eu.set(id, Object.assign(session, { away }));
  assert.deepEqual(await read(na, id), { home: 1, away: 2 });
});

test("a frozen region's users wait for the failover, and others do not wait for them", async (t) => {
  const na = openStore(t, cluster.urls(), { maxConnections: 8 });
  const eu = openStore(t, cluster.urls("eu"));
  const home = await create(na, { views: 0 });
  const travellers = await Promise.all(Array.from({ length: 16 }, () => create(eu, { user: "bob" })));
  // A logout returns once another region has it, and with it the earlier writes of its shard.
  await Promise.all(travellers.map(async (id) => (await eu.set(`{sess:${id}}`, {}), eu.destroy(`{sess:${id}}`))));
  await cluster.dev("stop eu");
  const waiting = travellers.map((id) => update(na, id, { moved: true }));
  const atHome = update(na, home, { views: 1 }).then(() => "home");
  assert.equal(await Promise.race([atHome, ...waiting]), "home");
  const site = await startSite(t, "express", na);
  assert.deepEqual(await site.view(await site.login("ann")), { user: "ann" });
  await Promise.all(waiting);
  for (const id of travellers) assert.deepEqual(await read(na, id), { user: "bob", moved: true });
  await cluster.dev("kill eu");
});
