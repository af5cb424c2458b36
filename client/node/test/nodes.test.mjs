import assert from "node:assert/strict";
import { after, test } from "node:test";
import { create, openStore, read, startCluster, until, update } from "./cluster.mjs";
import { startSite } from "./sites.mjs";

const cluster = await startCluster(["na"], 3);
after(cluster.stop);
await cluster.admin("namespace set default --fields json --user-path user --after-destroy refuse");

/** The addresses that a new store considers up. */
function watch(store) {
  const up = new Set();
  store.on("nodeUp", (address) => up.add(address)).on("nodeDown", (address) => up.delete(address));
  return up;
}

for (const [fault, node] of [["kill", "na-0"], ["stop", "na-1"]]) {
  test(`${fault} ${node}: no operation fails, and no save is lost`, async (t) => {
    const store = openStore(t, cluster.urls(), { nodeTimeoutMs: 4000 });
    const up = watch(store);
    await until("all nodes", () => up.size === 3);
    const counts = [0, 0, 0, 0];
    let isDone = false;
    const finish = () => (isDone = true);
    const users = counts.map(async (_, user) => {
      const id = await create(store, { count: 0 });
      while (!isDone) {
        await update(store, id, { count: counts[user] + 1 });
        assert.deepEqual(await read(store, id), { count: ++counts[user] });
      }
    });
    const progress = (before = [...counts]) => until("progress", () => isDone || counts.every((count, user) => count > before[user] + 3));
    const inject = async () => {
      await progress();
      await cluster.dev(`${fault} ${node}`);
      await until("the store to notice", () => up.size < 3);
      await progress();
      await cluster.dev(`start ${node}`);
      await until("the node to be used again", () => up.size === 3);
      await progress();
    };
    await Promise.all([...users, inject().finally(finish)]).finally(finish);
  });
}

test("a revoked user can log in again through another node", async (t) => {
  const [one, two] = cluster.urls().map((url) => openStore(t, url, { userPath: "user" }));
  const before = await create(two, { user: "ann" });
  await one.revoke("ann");
  const again = await create(two, { user: "ann" });
  assert.deepEqual([await read(one, before), await read(one, again)], [null, { user: "ann" }]);
});

test("degraded mode serves while no node answers, and merges afterwards", async (t) => {
  const store = openStore(t, cluster.urls()[2], { nodeTimeoutMs: 2000 });
  const up = watch(store);
  const site = await startSite(t, "degradable", store);
  const cookie = await site.login("ann");
  await cluster.dev("kill na-2");
  const during = await site.visit(cookie, (request) => (request.session.cart = 1));
  assert.equal(during.headers.get("x-session-degraded"), "true");
  await assert.rejects(store.ready(), { code: "UNAVAILABLE", message: /no Sojourn node is reachable.*ECONNREFUSED/ });
  await cluster.dev("start na-2");
  await until("the node to be used again", () => up.size === 1);
  await site.view(`${cookie}; ${during.cookie}`);
  assert.deepEqual(await site.view(cookie), { user: "ann", cart: 1 });
});
