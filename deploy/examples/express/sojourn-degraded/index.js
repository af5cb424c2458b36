// `express-session` that goes on while its store cannot be reached: with temporary sessions, of which the browser keeps what is
// changed, encrypted, until the store is back.
//
// `express-session` reads the session and tells the browser its id. What it does at the end of a request is done here instead:
// it sends the answer before it knows whether the session is saved, and then the browser can be told nothing more.

"use strict";

const { follow, watch } = require("./answer.js");
const { Seal } = require("./kept.js");
const { Reach } = require("./reach.js");
const { Visit } = require("./visit.js");

const AWAY = "Your session cannot be reached at the moment, so you may seem to be logged out.";

/** What becomes of changes that were made without the store once it is back, and what visitors are told of it. */
const RECOVERIES = {
  merge: `${AWAY} What you change is kept in this browser until it is back.`,
  drop: `${AWAY} What you change is forgotten once it is back.`,
  ask: `${AWAY} What you change is kept in this browser, and you will be asked about it.`,
};

/** Functions of stores about all sessions, which applications use for lists and the like. */
const ABOUT_ALL = ["all", "clear", "ids", "length"];

/** What is known of each request that has a session. */
const visits = new WeakMap();

/** Tells a callback what became of a promise. What the callback throws is none of the promise's business. */
function answer(promise, callback = () => {}) {
  promise.then((found) => process.nextTick(callback, null, found), (error) => process.nextTick(callback, error));
}

/** The store that `express-session` is given: it never says that it is disconnected, so that every request gets a session. */
function storeOf(session, inner, reach) {
  const store = new session.Store();
  store.get = (id, callback) => answer(reach.ask("get", id), callback);
  store.createSession = (request, data) => {
    const created = (inner.createSession ?? session.Store.prototype.createSession).call(inner, request, data);
    visits.get(request)?.read(created);
    return created;
  };
  for (const name of ABOUT_ALL.filter((name) => inner[name])) store[name] = inner[name].bind(inner);
  return store;
}

/** The store as the handlers of one request see it. */
function storeFor(visit, store) {
  return Object.assign(Object.create(store), {
    set: (_id, session, callback) => answer(visit.save(session), callback),
    destroy: (id, callback) => answer(visit.destroy(id), callback),
    regenerate: (_request, callback) => answer(visit.regenerate(), callback),
  });
}

/** Middleware like `session(options)`, where `session` is what `express-session` exports. */
function degradable(session, options, going = {}) {
  const { identity = ["passport", "user", "userId"], onRecovery = "merge", patienceMs = 3_000, secret = options.secret } = going;
  const { warning = RECOVERIES[onRecovery], warnInJson = true } = going;
  if (!Object.hasOwn(RECOVERIES, onRecovery)) throw new TypeError(`onRecovery is merge, drop or ask, not ${onRecovery}`);
  const { key = "connect.sid", name = key, resave = true, saveUninitialized = true, unset } = options;
  const inner = options.store ?? new session.MemoryStore();
  const reach = new Reach(inner, patienceMs);
  const store = storeOf(session, inner, reach);
  const sessions = session({ ...options, store });
  const site = {
    Cookie: session.Cookie,
    canTouch: typeof inner.touch === "function",
    identity,
    isUnsaved: (request) => inner.isUnsaved?.(request) ?? false,
    name,
    onRecovery,
    reach,
    resave,
    saveUninitialized,
    seal: new Seal([secret].flat()),
    store,
    unset,
    warning,
  };

  return (request, response, next) => {
    if (request.session) return next();
    const visit = new Visit(site, request);
    const { end } = response;
    let hasBegun = false;
    visits.set(request, visit);
    follow(visit, response);
    sessions(request, response, (failure) => {
      // Outside of the cookie's path there are no sessions. A second call is about a cookie that cannot be set.
      if (hasBegun || (!failure && !request.session)) return next(failure);
      hasBegun = true;
      const begun = visit.begin(failure).then(() => {
        request.sessionStore = storeFor(visit, store);
        watch(visit, request, response, { end, next, warning: warnInJson && warning });
      });
      answer(begun, next);
    });
  };
}

/** Whether the store cannot be reached and the session is a temporary one. */
const isDegraded = (request) => Boolean(visits.get(request)?.outage);

/** What visitors should read while their sessions are temporary, as HTML; nothing while all is well. */
function banner(request) {
  const letters = { "&": "&amp;", "<": "&lt;" };
  const text = visits.get(request)?.warning.replace(/[&<]/g, (letter) => letters[letter]);
  return isDegraded(request) ? `<p class="session-degraded" role="status">${text}</p>` : "";
}

/** What the visitor changed while the store was away, as far as it is not in the session; `null` for what was removed. */
function kept(request) {
  const changes = visits.get(request)?.waiting;
  return changes && Object.fromEntries([...changes].map(([key, { json }]) => [key, JSON.parse(json)]));
}

/** Takes that into the session. Where both have a value, the kept one wins. */
const mergeKept = (request) => visits.get(request)?.decide(true);

/** Forgets it. */
const dropKept = (request) => visits.get(request)?.decide(false);

module.exports = { banner, degradable, dropKept, isDegraded, kept, mergeKept };
