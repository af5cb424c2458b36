// Each feature of docs/reference/users.md in each framework, on three regions, before and after one of them is lost.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { RESP_TYPES } from "redis";
import { openRedis, startCluster, until } from "./cluster.mjs";
import { createNamespaces, serve, SITES, Visitor } from "./sites.mjs";

const REGIONS = ["na", "eu", "apac"];
const LIFETIME_S = 60;

const cluster = await startCluster(REGIONS, 1, ["--wan-delay=40ms"]);
after(cluster.stop);
await createNamespaces(cluster);
const urlOf = (site, region) => `${cluster.urls(region)[0]}/${site.db}`;
for (const site of SITES) {
  await cluster.admin(`namespace set ${site.name} --max-sessions-per-user 3`);
  for (const region of REGIONS) site[region] = await serve(`${site.name}-${region}`, site.command, { REDIS_URL: urlOf(site, region), LOCKING: "1" });
}

const forEachSite = (t, run) => Promise.all(SITES.map((site) => t.test(site.name, (t) => run(site, t))));
const everywhere = (name, run) => test(name, { concurrency: true }, (t) => forEachSite(t, run));
const usersOf = (visitors) => Promise.all(visitors.map(async (visitor) => (await visitor.visit()).user));
const untilListed = (visitor, regions) => until(`devices in ${regions}`, async () => `${(await visitor.devices()).map(({ region }) => region)}` === `${regions}`);

/** Logs a user in once in each region, and waits until the first and the last list all. */
async function logIn(site, user, regions = REGIONS) {
  const visitors = [];
  for (const region of regions) visitors.push(await new Visitor(site, site[region]).logIn(user));
  for (const visitor of [visitors[0], visitors.at(-1)]) await untilListed(visitor, regions.toReversed());
  return visitors;
}

/** Reads all of a site's sessions. The result saves them again, as slow requests would. */
async function beginSlowRequests(t, site) {
  const redis = (await openRedis(t, urlOf(site, "na"))).withTypeMapping({ [RESP_TYPES.BLOB_STRING]: Buffer });
  const keys = (await redis.keys("*")).filter((key) => !key.includes("_LOCK"));
  const values = await redis.mGet(keys);
  return () => Promise.all(keys.map((key, index) => values[index] && redis.set(key, values[index], { EX: 3600 })));
}

everywhere("one device, the others and all are logged out, and stay so", async (site, t) => {
  const all = await logIn(site, "ann");
  const [na, eu] = all;
  const finishSlowRequests = await beginSlowRequests(t, site);
  const [newest, , own] = await na.devices();
  assert.equal(own.handle, undefined);
  for (const [end, users] of [[newest.handle, ["ann", "ann", null]], ["others", ["ann", null, null]], ["all", [null, null, null]]]) {
    await na.end(end);
    await finishSlowRequests();
    assert.deepEqual(await usersOf(all), users);
  }
  assert.equal((await eu.visit()).views + 1, (await eu.visit()).views, "the login form has a session");
  assert.deepEqual(await usersOf([await eu.logIn("ann")]), ["ann"]);
});

everywhere("a slow request does not undo the framework's own logout", async (site, t) => {
  const [visitor] = await logIn(site, "cy", ["na"]);
  await visitor.visit();
  const [stolen, finishSlowRequests] = [visitor.clone(), await beginSlowRequests(t, site)];
  await visitor.request("/logout", site.name === "express" ? {} : undefined);
  await finishSlowRequests();
  assert.deepEqual(await usersOf([visitor, stolen]), [null, null]);
  assert.deepEqual(await usersOf([await visitor.logIn("cy")]), ["cy"]);
});

everywhere("concurrent logins in two regions end the two oldest sessions", async (site, t) => {
  const old = await logIn(site, "bob");
  const finishSlowRequests = await beginSlowRequests(t, site);
  const added = await Promise.all(["na", "eu"].map((region) => new Visitor(site, site[region]).logIn("bob")));
  const began = performance.now();
  for (const visitor of [old[2], ...added]) await until("the regions to agree", async () => (await visitor.devices()).at(-1).region === "apac");
  t.diagnostic(`all regions agreed after ${Math.round(performance.now() - began)} ms`);
  await finishSlowRequests();
  assert.deepEqual(await usersOf([...old, ...added]), [null, null, "bob", "bob", "bob"]);
});

test("the shop's page in a browser", async (t) => {
  const executablePath = execFileSync("which", ["chromium"], { encoding: "utf8" }).trim();
  const browser = await chromium.launch({ executablePath, chromiumSandbox: process.getuid() !== 0, args: ["--disable-gpu"] });
  t.after(() => browser.close());
  const pages = [];
  for (const userAgent of ["Firefox/140", "<i>Television", "Safari/605"]) {
    const page = await browser.newPage({ userAgent });
    await page.goto(`http://127.0.0.1:${SITES[0].na}`);
    await page.getByLabel("Name").fill("grace");
    await page.getByRole("button", { name: "Log in" }).click();
    await page.getByRole("link", { name: "Your devices" }).click();
    await page.getByText("This device").waitFor();
    pages.push(page);
  }
  const [firefox, television, safari] = pages;
  assert.deepEqual(await safari.locator("li strong").allTextContents(), ["Safari", "<i>Television", "Firefox"]);
  assert.deepEqual((await safari.evaluate(`${axe.source}; axe.run()`)).violations, []);
  await safari.screenshot({ path: "devices.png" });
  for (const [name, text, page] of [["Log out: Firefox", "Firefox", firefox], ["Log out the other devices", "Television", television]]) {
    await safari.getByRole("button", { name }).click();
    await safari.getByText(text).waitFor({ state: "detached" });
    await page.reload();
    await page.getByLabel("Name").waitFor();
  }
  await safari.getByText("This device").waitFor();
});

/** Erases the user who logged in last. Django's users are numbers, which only the store knows. */
async function eraseNewest(site) {
  const listed = JSON.parse(await cluster.admin(`session list -n ${site.name} -o json`));
  const [{ user }] = (listed.sessions ?? listed).filter(({ user }) => user).sort((a, b) => b.created_at - a.created_at);
  await cluster.admin(`session erase ${user} -n ${site.name}`);
}

test("across a failover", { concurrency: true }, async (t) => {
  for (const { name } of SITES) await cluster.admin(`namespace set ${name} --max-lifetime ${LIFETIME_S}s`);
  const began = performance.now();
  const before = new Map(await Promise.all(SITES.map(async (site) => {
    const users = await Promise.all(["busy", "limited", "others", "all"].map((user) => logIn(site, user, ["eu", "apac", "na"])));
    return [site, { users, loggedInAt: performance.now(), erased: await logIn(site, "erased", ["eu", "na"]) }];
  })));
  await cluster.dev("kill eu-0");
  await forEachSite(t, async (site, t) => {
    const { users, loggedInAt, erased } = before.get(site);
    const [[busy], limited, others, all] = users;
    for (const [visitor] of [...users, erased]) visitor.port = site.na;
    await others[2].end("others");
    await all[2].end("all");
    await eraseNewest(site);
    assert.deepEqual(await usersOf([...others, ...all, ...erased]), [null, null, "others", null, null, null, null, null]);
    await untilListed(await new Visitor(site, site.na).logIn("limited"), ["na", "na", "apac"]);
    assert.deepEqual(await usersOf([...limited, busy]), [null, "limited", "limited", "busy"]);
    const finishSlowRequests = await beginSlowRequests(t, site);
    while (performance.now() < began + (LIFETIME_S - 5) * 1000) {
      assert.equal((await busy.visit()).user, "busy");
      await sleep(1000);
    }
    await sleep(loggedInAt + LIFETIME_S * 1000 - performance.now());
    await finishSlowRequests();
    assert.equal((await busy.visit()).user, null);
  });
});
