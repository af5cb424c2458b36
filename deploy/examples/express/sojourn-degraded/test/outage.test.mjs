// An application whose Redis is killed, held and started again.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { RedisStore } from "connect-redis";
import express from "express";
import session from "express-session";
import { banner, degradable, dropKept, isDegraded, kept, mergeKept } from "sojourn-degraded";
import { Browser } from "./browser.mjs";
import { Redis } from "./redis.mjs";

const SECRET = "a secret of at least thirty-two bytes";

/** Longer than a busy machine stands still: a store that is only slow is not away. */
const PATIENCE_MS = 60_000;

/** For a store that says nothing at all. */
const HASTY_MS = 250;

/** How long something that must happen may take on a busy machine. */
const SOON_MS = 120_000;

const redis = new Redis();
const client = redis.client();
const servers = [];

/** An application with a cart, a login and whatever else sessions are for. */
async function serve(degraded = {}, options = {}) {
  const app = express();
  const store = new RedisStore({ client });
  const settings = { store, secret: SECRET, resave: false, saveUninitialized: false, ...options };
  app.use(degradable(session, settings, { patienceMs: PATIENCE_MS, ...degraded }));
  app.get("/read", (request, response) => response.json({ cart: request.session.cart ?? null, user: request.session.user ?? null }));
  app.get("/put/:article", (request, response) => {
    request.session.cart = request.params.article;
    response.json({ cart: request.session.cart });
  });
  app.get("/save/:article", (request, response, next) => {
    request.session.cart = request.params.article;
    request.session.save((error) => (error ? next(error) : response.redirect("/read")));
  });
  app.get("/add/:article", (request, response) => {
    request.session.basket = { ...request.session.basket, [request.params.article]: 1 };
    request.session.seen = [...(request.session.seen ?? []), request.params.article];
    response.json({});
  });
  app.get("/basket", (request, response) => response.json([Object.keys(request.session.basket ?? {}), request.session.seen ?? []]));
  app.get("/empty", (request, response) => {
    delete request.session.cart;
    response.json({});
  });
  app.get("/large", (request, response) => {
    request.session.large = "x".repeat(4_000);
    response.json({});
  });
  app.get("/save-large", (request, response, next) => {
    request.session.large = "x".repeat(4_000);
    request.session.save((error) => (error ? next(error) : response.json({})));
  });
  app.get("/login/:user", (request, response, next) => {
    const { cart } = request.session;
    request.session.regenerate((error) => {
      if (error) return next(error);
      Object.assign(request.session, { cart, user: request.params.user });
      response.json({});
    });
  });
  // As applications do that trust their store, and those that forget the new id.
  app.get("/logout", (request, response) => request.session.destroy(() => response.redirect("/read")));
  app.get("/sloppy-login/:user", (request, response) => {
    request.session.user = request.params.user;
    response.json({});
  });
  app.get("/page", (request, response) => response.send(`<h1>Shop</h1>${banner(request)}`));
  app.get("/list", (_request, response) => response.json(["apple"]));
  app.get("/stream", (request, response) => {
    request.session.cart = "streamed";
    response.write("a ");
    response.end("stream");
  });
  app.get("/dies/:article", async (request, response) => {
    request.session.cart = request.params.article;
    await redis.kill();
    response.json({ cart: request.session.cart });
  });
  app.get("/kept", (request, response) => response.json({ kept: kept(request), isDegraded: isDegraded(request) }));
  app.get("/merge", (request, response) => response.json({ merged: mergeKept(request) ?? true }));
  app.get("/drop", (request, response) => response.json({ dropped: dropKept(request) ?? true }));
  app.use((error, _request, response, _next) => response.status(error.status ?? 500).json({ error: error.message }));
  const server = await new Promise((resolve) => {
    const listening = app.listen(0, "127.0.0.1", () => resolve(listening));
  });
  servers.push(server);
  return () => new Browser(server);
}

/** Gets a page until the store is back. */
async function untilBack(browser, path) {
  const began = Date.now();
  for (;;) {
    const answer = await browser.get(path);
    if (answer.status === 200 && !answer.isDegraded) return answer.body;
    assert.ok(Date.now() - began < SOON_MS, "the store is back in time");
  }
}

before(async () => {
  await redis.start();
  await client.connect();
});

after(async () => {
  client.destroy();
  servers.forEach((server) => server.close());
  await redis.remove();
});

test("a site goes on without its store, and what was changed is merged, dropped or asked about", async () => {
  const [merging, dropping, asking] = await Promise.all(["merge", "drop", "ask"].map((onRecovery) => serve({ onRecovery })));
  const [merges, drops, asks, newcomer, undecided] = [merging(), dropping(), asking(), merging(), asking()];
  for (const browser of [merges, drops, asks]) {
    assert.deepEqual(await browser.get("/put/apple"), { status: 200, body: { cart: "apple" }, isDegraded: false });
  }
  await merges.get("/login/ada");
  for (const browser of [merges, asks]) await browser.get("/add/book");

  await redis.kill();
  for (const browser of [merges, drops, asks, newcomer, undecided]) {
    const id = browser.cookies.get("connect.sid");
    const { status, body, isDegraded } = await browser.get("/put/pear");
    assert.deepEqual([status, body.cart, isDegraded], [200, "pear", true]);
    assert.match(body._warnings[0], /cannot be reached/);
    assert.equal((await browser.get("/read")).body.cart, "pear");
    assert.equal((await browser.get("/read")).body.user, null, "everybody seems to be logged out");
    assert.equal((await browser.get("/save/plum")).status, 302, "the browser keeps what is saved");
    assert.equal(browser.cookies.get("connect.sid"), id, "the session that is away stays the browser's");
    assert.ok(!Buffer.from(browser.cookies.get("connect.sid-kept"), "base64url").includes("plum"), "it is encrypted");
    for (const path of ["/login/eve", "/logout", "/sloppy-login/eve", "/large", "/save-large"]) {
      const refused = await browser.get(path);
      assert.deepEqual([path, refused.status, refused.isDegraded], [path, 503, true]);
      assert.match(refused.body.error, /^(nobody|the session store) can/, "the site's own page says it");
    }
  }
  for (const browser of [merges, asks]) await browser.get("/add/pen");
  assert.match((await merges.get("/page")).body, /<p class="session-degraded" role="status">Your session/);
  assert.deepEqual((await merges.get("/list")).body, ["apple"]);
  const thief = merging();
  thief.cookies.set("connect.sid-kept", merges.cookies.get("connect.sid-kept"));
  assert.equal((await thief.get("/read")).body.cart, null, "it is bound to its session");

  await redis.start();
  assert.deepEqual(await untilBack(merges, "/basket"), [["book", "pen"], ["book", "pen"]]);
  assert.deepEqual(await untilBack(merges, "/read"), { cart: "apple", user: "ada" }, "what was not read is not replaced");
  assert.deepEqual((await merges.get("/kept")).body.kept, { cart: "plum" });
  await merges.get("/merge");
  assert.deepEqual(await untilBack(merges, "/read"), { cart: "plum", user: "ada" });
  assert.deepEqual(await untilBack(newcomer, "/read"), { cart: "plum", user: null });
  assert.deepEqual(await untilBack(drops, "/read"), { cart: "apple", user: null });
  assert.deepEqual(await untilBack(asks, "/read"), { cart: "apple", user: null });
  assert.deepEqual(await untilBack(asks, "/kept"), { kept: { cart: "plum", basket: { pen: 1 }, seen: ["pen"] }, isDegraded: false });
  const hasKept = [merges, newcomer, drops, asks].map((browser) => browser.cookies.has("connect.sid-kept"));
  assert.deepEqual(hasKept, [false, false, false, true]);
  await asks.get("/merge");
  assert.deepEqual((await asks.get("/basket")).body, [["book", "pen"], ["book", "pen"]]);
  assert.deepEqual((await asks.get("/read")).body, { cart: "plum", user: null });
  assert.equal(asks.cookies.has("connect.sid-kept"), false);
  for (const path of ["/put/fig", "/login/eve", "/read"]) await untilBack(undecided, path);
  assert.deepEqual((await undecided.get("/kept")).body.kept, { cart: "plum" }, "it waits although the session has another id");
  await undecided.get("/logout");
  assert.equal((await undecided.get("/kept")).body.kept, null, "the next visitor is not asked");
  assert.equal((await merges.get("/page")).body, "<h1>Shop</h1>");
  assert.equal((await merges.get("/logout")).status, 302);
  assert.deepEqual((await merges.get("/read")).body, { cart: null, user: null });
});

test("a store that goes away in the middle of a request loses nothing", async () => {
  const visitor = (await serve())();
  await visitor.get("/put/apple");
  const { status, body, isDegraded } = await visitor.get("/dies/pear");
  assert.deepEqual([status, body.cart, body._warnings.length, isDegraded], [200, "pear", 1, true]);
  await visitor.get("/empty");
  await redis.start();
  assert.equal((await untilBack(visitor, "/read")).cart, null, "what was removed without the store is gone, too");
  assert.equal((await visitor.get("/stream")).body, "a stream");
  assert.equal((await visitor.get("/read")).body.cart, "streamed");
});

test("a store that says nothing holds nobody up", async () => {
  const browsers = await serve({ patienceMs: HASTY_MS, warning: "1 < 2", warnInJson: false });
  const visitors = Array.from({ length: 20 }, browsers);
  for (const visitor of visitors) await untilBack(visitor, "/put/apple");
  redis.hold();
  const first = await visitors[0].get("/put/pear");
  assert.deepEqual([first.isDegraded, first.body], [true, { cart: "pear" }]);
  assert.match((await visitors[0].get("/page")).body, />1 &lt; 2</);
  let waited = 0;
  for (const visitor of visitors) {
    const began = performance.now();
    assert.ok((await visitor.get("/read")).isDegraded);
    waited += performance.now() - began >= HASTY_MS;
  }
  assert.ok(waited < visitors.length / 2, `few of them wait, not ${waited}`);
  redis.release();
  assert.deepEqual((await untilBack(visitors[0], "/kept")).kept, { cart: "pear" });
  assert.equal((await untilBack(visitors[1], "/read")).cart, "apple");
});

test("what the store refuses is an error, not an outage", async () => {
  const visitor = (await serve())();
  await visitor.get("/put/apple");
  await client.set(`sess:${decodeURIComponent(visitor.cookies.get("connect.sid")).slice(2).split(".")[0]}`, "no JSON");
  const { status, isDegraded } = await visitor.get("/read");
  assert.deepEqual([status, isDegraded], [500, false]);
});

test("a short secret and an unknown recovery are refused at the start", () => {
  const options = { secret: "keyboard cat", resave: false, saveUninitialized: false };
  assert.throws(() => degradable(session, options), /openssl rand -hex 32/);
  assert.throws(() => degradable(session, { ...options, secret: SECRET }, { onRecovery: "forget" }), /merge, drop or ask/);
});
