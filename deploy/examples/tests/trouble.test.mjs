// The setups of docs/frameworks keep their users and saves through a rate limit, a traffic spike and a partition of their region.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { sojourn, startCluster, until } from "./cluster.mjs";
import { PASSWORD, SHOPS } from "./shops.mjs";
import { Visitor } from "./sites.mjs";

/** For each list of each shop. */
const VISITORS = 5;
const REQUESTS_PER_SECOND = 5;

const cluster = await startCluster(["na", "eu", "apac"], 1, ["--wan-delay=80ms"]);
after(cluster.stop);
const { host, port } = new URL(cluster.urls("na")[0]);
const seats = [];
for (const shop of SHOPS) {
  const { name, db, section, lists } = shop;
  await cluster.admin(`namespace create ${name} --db ${db}`);
  for (const flags of section.namespaceFlags()) await cluster.admin(`namespace set ${name} ${flags}`);
  await sojourn(`user create ${name} --grant ${name}:write --password --node 127.0.0.1:${Number(port) + 1}`.split(" "), PASSWORD);
  let server;
  for (const list of lists.flatMap((list) => Array(VISITORS).fill(list))) {
    if (!server || shop.isSerial) server = await shop.start(shop, host);
    seats.push({ shop, list, server });
  }
}

const phase = async () => JSON.parse(await cluster.admin("region status -o json")).regions.find(({ region }) => region === "na").phase;

/** A user in `na` who keeps adding items to one list. Only the browser's cookies say who it is. */
class Customer {
  static #count = 0;
  name = `user-${Customer.#count++}`;
  acknowledged = [];
  failed = 0;
  slowestMs = 0;
  wasLoggedOut = false;

  constructor({ shop, list, server }) {
    Object.assign(this, { shop, list, browser: new Visitor(shop, server) });
  }

  async shopUntil(signal) {
    for (let count = 0; !signal.aborted && !this.wasLoggedOut; count++) {
      const [item, started] = [`item-${count}`, performance.now()];
      const page = await this.browser.request(`/${this.list}/${item}`).catch(() => null);
      this.slowestMs = Math.max(this.slowestMs, performance.now() - started);
      if (page === null) this.failed++;
      else if (JSON.parse(page).user === this.name) this.acknowledged.push(item);
      else this.wasLoggedOut = true;
      await sleep(500 + Math.random() * 1000);
    }
  }

  async outcome() {
    const page = await this.browser.visit();
    const isLoggedOut = this.wasLoggedOut || page.user !== this.name;
    const lost = isLoggedOut ? [] : this.acknowledged.filter((item) => !page[this.list].includes(item));
    return { saves: this.acknowledged.length, failed: this.failed, loggedOut: Number(isLoggedOut), lostSaves: lost.length };
  }
}

/** Lets new customers shop before, during and after `trouble`. Fails if one is logged out or loses a save. Returns each shop's totals. */
async function shopThrough(t, shops, trouble) {
  await until("na to serve its own users", async () => (await phase()) === "serving" || sleep(1000));
  const customers = seats.filter(({ shop }) => shops.includes(shop)).map((seat) => new Customer(seat));
  await Promise.all(customers.map(({ browser, name }) => browser.logIn(name)));
  const closing = new AbortController();
  const shopping = Promise.all(customers.map((customer) => customer.shopUntil(closing.signal)));
  try {
    await sleep(3000);
    await trouble();
    await sleep(8000);
  } finally {
    closing.abort();
    await shopping;
  }
  await until("na to be reconciled", async () => ["serving", "returning"].includes(await phase()) || sleep(1000));

  const totals = [];
  for (const shop of shops) {
    const own = customers.filter((customer) => customer.shop === shop);
    const outcomes = await Promise.all(own.map((customer) => customer.outcome()));
    const sums = Object.fromEntries(Object.keys(outcomes[0]).map((key) => [key, outcomes.reduce((sum, outcome) => sum + outcome[key], 0)]));
    totals.push({ name: shop.name, users: own.length, ...sums, slowestMs: Math.round(Math.max(...own.map(({ slowestMs }) => slowestMs))) });
    t.diagnostic(JSON.stringify(totals.at(-1)));
  }
  assertNone("logged users out or lost saves", totals, ({ loggedOut, lostSaves }) => loggedOut + lostSaves > 0);
  assertNone("saved nothing", totals, ({ saves }) => saves === 0);
  return totals;
}

function assertNone(what, totals, condition) {
  const names = totals.filter(condition).map(({ name }) => name);
  assert.ok(names.length === 0, `these shops ${what}: ${names.join(", ")}`);
}

/** Without this, a test would pass if its trouble had no effect. */
const assertNoticed = (totals) => assertNone("noticed nothing", totals, ({ failed, slowestMs }) => failed === 0 && slowestMs < 1000);

test("a rate limit logs nobody out and loses no save", async (t) => {
  const limit = (rate) => Promise.all(SHOPS.map(({ name }) => cluster.admin(`user set ${name} --requests-per-second ${rate}`)));
  const totals = await shopThrough(t, SHOPS, async () => {
    await limit(REQUESTS_PER_SECOND);
    await sleep(15_000);
    await limit(0);
  });
  assertNoticed(totals);
});

test("a spike of 10 s logs nobody out and loses no save", async (t) => {
  await shopThrough(t, SHOPS, async () => {
    const { stdout } = await promisify(execFile)("node", ["spike.mjs", port, ...SHOPS.map(({ db }) => db)], { timeout: 120_000 });
    t.diagnostic(`spike: ${stdout.trim()}`);
    assert.ok(JSON.parse(stdout).refused > 0, "the spike did not overload the node");
  });
});

async function cutOff(durationMs) {
  await Promise.all(["eu", "apac"].map((other) => cluster.dev(`wan cut na-${other}`)));
  await sleep(durationMs);
  await cluster.dev("wan heal");
}

test("a partition of 5 s fails no page, logs nobody out and loses no save", async (t) => {
  const totals = await shopThrough(t, SHOPS, () => cutOff(5000));
  assertNoticed(totals);
  assertNone("failed pages", totals, ({ failed }) => failed > 0);
});

test("a partition that outlasts the deadline fails pages, but logs nobody out and loses no save", async (t) => {
  const totals = await shopThrough(t, SHOPS.filter(({ hidesErrors }) => !hidesErrors), () => cutOff(16_000));
  assertNoticed(totals);
});
