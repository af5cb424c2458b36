// A small shop: it counts visits, has a cart, logs in and out, and shows an admin who is there. It works without scripts.

import { fileURLToPath } from "node:url";
import express from "express";
import { banner, dropKept, isDegraded, kept, mergeKept } from "sojourn-session/degraded";
import * as pages from "./pages.js";
import { told } from "./stores.js";

const ARTICLES = ["Apples", "Pears", "Bread"];

/** Who sees all sessions, and of how many users. */
const ADMIN = "admin";
const SHOWN_MAX = 200;

const STYLE = fileURLToPath(new URL("style.css", import.meta.url));

const HEADERS = {
  "Cache-Control": "no-store",
  "Content-Security-Policy":
    "default-src 'none'; style-src 'self'; img-src data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
  "X-Content-Type-Options": "nosniff",
};

const refusal = (status, text) => Object.assign(new Error(text), { status });

/** Refuses forms of other sites. Browsers say where a form comes from; programs have no user who could be deceived. */
function ownForms(request, _response, next) {
  const [site, origin] = [request.get("Sec-Fetch-Site"), request.get("Origin")];
  const isOwn = site ? ["same-origin", "none"].includes(site) : !origin || origin.endsWith(`://${request.get("Host")}`);
  const changesNothing = ["GET", "HEAD"].includes(request.method);
  next(isOwn || changesNothing ? undefined : refusal(403, "This form is of another site."));
}

const isForPeople = (request) => request.accepts(["json", "html"]) === "html";

/** `express-session` sends an answer although saving has failed. Whoever must rely on an answer saves first. */
const saved = (request) => told((callback) => request.session.save(callback));

/** Each article is a value of its own, so that carts which were filled at the same time, or without the store, come together. */
const keyOf = (article) => `cart.${article}`;

const cartOf = (session) => Object.fromEntries(ARTICLES.map((article) => [article, session[keyOf(article)] ?? 0]));

/** A short name for a browser. */
function browserOf(request) {
  const agent = request.get("User-Agent") ?? "";
  const name = ["Edg", "Firefox", "Chrome", "Safari"].find((name) => agent.includes(`${name}/`)) ?? agent.split("/")[0].slice(0, 40);
  return agent.includes("Mobile") ? `${name}, mobile` : name;
}

/** The shop. `sessions` is the middleware, `store` what is asked about all sessions. */
export function shop(sessions, store) {
  const app = express();
  app.disable("x-powered-by");
  app.get("/style.css", (_request, response) => response.sendFile(STYLE));
  app.use((_request, response, next) => {
    response.set(HEADERS);
    next();
  });
  app.use(ownForms, express.urlencoded({ extended: false }), express.json({ limit: "200kb" }), sessions);

  const frame = (request) => ({ banner: banner(request), store });
  const back = (request, response, said) => (isForPeople(request) ? response.redirect(303, "/") : response.json(said));

  app.get("/", async (request, response) => {
    const { session } = request;
    // A temporary session begins empty, and would count from the start.
    if (!isDegraded(request)) session.views = (session.views ?? 0) + 1;
    await saved(request);
    const { note, user = null, views = 0 } = session;
    if (!isForPeople(request)) return response.json({ user, views });
    const waiting = Object.keys(kept(request) ?? {}).map((key) => key.replace("cart.", ""));
    response.send(pages.shop(frame(request), { cart: cartOf(session), isAdmin: user === ADMIN, note, user, views, waiting }));
  });

  app.get("/cart", (request, response) => response.json({ cart: cartOf(request.session) }));

  app.post("/cart", async (request, response) => {
    const { article, count } = request.body ?? {};
    if (!ARTICLES.includes(article)) throw refusal(400, "There is no such article.");
    const sum = cartOf(request.session)[article] + (Math.sign(count) || 0);
    request.session[keyOf(article)] = Math.min(Math.max(sum, 0), 99);
    await saved(request);
    back(request, response, { cart: cartOf(request.session) });
  });

  app.post("/note", async (request, response) => {
    request.session.note = String(request.body?.note ?? "");
    await saved(request);
    back(request, response, { length: request.session.note.length });
  });

  // What somebody changed while the store was away, if the shop asks about it.
  app.post("/kept", async (request, response) => {
    if (request.body?.take) mergeKept(request);
    else dropKept(request);
    await saved(request);
    back(request, response, { cart: cartOf(request.session) });
  });

  app.post("/login", async (request, response) => {
    const user = String(request.body?.user ?? "").trim().slice(0, 60);
    if (!user) throw refusal(400, "Say who you are.");
    const { cookie, ...values } = request.session;
    // A new id at login, so that nobody logs in under an id that somebody else chose.
    await told((callback) => request.session.regenerate(callback));
    Object.assign(request.session, values, { browser: browserOf(request), user });
    await saved(request);
    back(request, response, { user });
  });

  app.post("/logout", async (request, response) => {
    await told((callback) => request.session.destroy(callback));
    back(request, response, { user: null });
  });

  app.post("/logout-everywhere", async (request, response) => {
    const own = request.session.user;
    const user = own === ADMIN ? String(request.body?.user ?? own) : own;
    if (!user) throw refusal(403, "Log in first.");
    await store.logOut(user);
    if (user !== own) return back(request, response, { user: own });
    await told((callback) => request.session.destroy(callback));
    back(request, response, { user: null });
  });

  app.use("/devices", (request, response, next) => (store.hasDevices && request.session.user ? next() : response.redirect(303, "/")));

  app.get("/devices", async (request, response) => {
    response.send(pages.devices(frame(request), await store.sessions.devices(request.session.user, request.session)));
  });

  app.post("/devices", async ({ body, session }, response) => {
    if (body?.end === "all") await store.sessions.revoke(session.user);
    else if (body?.end === "others") await store.sessions.logOutOthers(session.user, session);
    else await store.sessions.logOutDevice(session.user, body?.end);
    response.redirect(303, "/devices");
  });

  app.get("/sessions", async (request, response) => {
    if (request.session.user !== ADMIN) throw refusal(403, `Only ${ADMIN} sees all sessions.`);
    const all = (await store.list()).map((session) => {
      const { browser, user = null, views = 0 } = session;
      return { articles: Object.values(cartOf(session)).reduce((sum, count) => sum + count), browser, user, views };
    });
    if (!isForPeople(request)) return response.json(all);
    const users = new Map();
    for (const one of all.filter(({ user }) => user)) users.set(one.user, [...(users.get(one.user) ?? []), one]);
    const visitors = all.filter(({ user }) => !user).length;
    response.send(pages.sessions(frame(request), { count: all.length, users: [...users].slice(0, SHOWN_MAX), visitors }));
  });

  app.use((error, request, response, next) => {
    if (response.headersSent) return next(error);
    const status = error.status ?? 503;
    if (status >= 500) console.error(`failed: ${error.message}`);
    response.status(status);
    const text = status >= 500 ? "Your session cannot be reached at the moment. Try again in a moment." : error.message;
    if (isForPeople(request)) response.send(pages.failure(frame(request), text));
    else response.json({ error: error.message });
  });
  return app;
}
