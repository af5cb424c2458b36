// What one request knows of its session, and what it has changed in it.

"use strict";

const { KEPT_FOR_MS, difference, valuesOf } = require("./kept.js");
const { mark, merge } = require("./merge.js");
const { StoreAway } = require("./reach.js");

const TOO_MUCH = "the session store cannot be reached, and more was changed than a browser can keep";
const NOT_NOW = "nobody can log in or out while the session store cannot be reached";

/** The outage that an error is; other errors go on. */
function outageOf(error) {
  if (error instanceof StoreAway) return error;
  throw error;
}

/** The text of a cookie in a header. */
function cookieIn(header, name) {
  const pairs = (header ?? "").split(";").map((pair) => pair.trim());
  return pairs.find((pair) => pair.startsWith(`${name}=`))?.slice(name.length + 1) ?? "";
}

class Visit {
  /** Why the store cannot be reached, if the request goes on without it. */
  outage = null;
  /** What earlier requests have changed without the store, as far as it is not in the stored session, by key. */
  #kept = new Map();
  /** Whether that is less than the browser has. */
  #hasMerged = false;
  #site;
  #request;
  #cookies;
  #cookie;
  /** The session's values as the store has them, or as a temporary session began. */
  #known = new Map();
  #isStored = false;
  #hasSaved = false;
  #hasNewId = false;
  #isSettled = false;
  /** Why somebody could not be logged in or out. */
  #refusal = null;

  constructor(site, request) {
    this.#site = site;
    this.#request = request;
    const { cookie } = request.headers;
    this.#cookies = { session: cookieIn(cookie, site.name), kept: cookieIn(cookie, `${site.name}-kept`) };
  }

  /** What visitors are told of an outage. */
  get warning() {
    return this.#site.warning;
  }

  /** What was changed in an earlier outage, if it has lost or the application decides what becomes of it. */
  get waiting() {
    return this.#kept.size && !this.outage ? this.#kept : null;
  }

  /** Takes what waits into the session, or forgets it. */
  decide(isTaken) {
    if (isTaken) merge(this.waiting ?? [], this.#request.session, true);
    if (!this.outage) this.#kept = new Map();
  }

  /** Notes a session that was read from the store. */
  read(session) {
    this.#known = valuesOf(session);
    this.#isStored = true;
  }

  /** Prepares the session for the handlers: a temporary one after a `failure` of the store. */
  async begin(failure) {
    const { reach, seal, store, onRecovery } = this.#site;
    const request = this.#request;
    const kept = seal.open(this.#cookies.kept, this.#cookies.session);
    if (failure) {
      this.outage = outageOf(failure);
      store.generate(request);
    } else if (!this.#isStored && (kept.size || reach.isSilent)) {
      // For somebody without a session nobody has asked the store.
      this.outage = await reach.ask("get", request.sessionID).then(() => null, outageOf);
    }
    this.#cookie = request.session.cookie;
    if (this.outage) {
      const unsaved = [...kept].filter(([, change]) => !change.hasLost);
      merge(unsaved, request.session, true);
      this.#known = valuesOf(request.session);
      this.#kept = kept;
      return;
    }
    // What was read from a session ends with it.
    const left = new Map([...kept].filter(([, change]) => this.#isStored || change.over === null));
    if (onRecovery === "ask") this.#kept = left;
    if (onRecovery !== "merge") return;
    this.#kept = merge(left, request.session, false);
    this.#hasMerged = [...left.values()].some((change) => !change.hasLost);
  }

  /** Saves a session. Without the store, checks that the browser can keep what was changed. */
  async save(session) {
    if (!this.outage) {
      const values = valuesOf(session);
      this.outage = await this.#site.reach.ask("set", session.id, session).then(() => null, outageOf);
      if (!this.outage) {
        this.#known = values;
        this.#isStored = this.#hasSaved = true;
        return;
      }
    }
    this.#sealed(session);
  }

  /** Ends a session, as at a logout: nobody else is asked about what was changed in it. */
  async destroy(id) {
    await this.#end(id);
    this.#kept = new Map();
  }

  async #end(id) {
    try {
      if (this.outage) throw new StoreAway(NOT_NOW, { cause: this.outage });
      await this.#site.reach.ask("destroy", id);
      this.#isStored = false;
    } catch (error) {
      this.#refusal = error;
      throw error;
    }
  }

  /** Ends the session and begins another, as at a login. */
  async regenerate() {
    // Deleting an id that was never stored would cost Sojourn a lookup in every region.
    if (this.outage || !this.#site.isUnsaved(this.#request)) await this.#end(this.#request.sessionID);
    this.#site.store.generate(this.#request);
    this.#known = new Map();
    this.#hasNewId = true;
  }

  /** Does what `express-session` does at the end of a request, for an answer with this status. */
  async settle(status) {
    const { canTouch, reach, resave, saveUninitialized, unset } = this.#site;
    const { session, sessionID } = this.#request;
    // Many applications do not look whether somebody was logged out.
    if (this.#refusal && status < 400) throw this.#refusal;
    if (session) {
      session.touch();
      const isChanged = difference(this.#known, valuesOf(session)).size > 0;
      const isDue = isChanged || (this.#isStored ? resave && !this.#hasSaved : saveUninitialized);
      if (isDue) await this.save(session);
      else if (this.#isStored && !this.#hasSaved && canTouch) await reach.ask("touch", sessionID, session).catch(outageOf);
    } else if (this.#isStored && unset === "destroy") {
      await this.destroy(sessionID);
    }
    this.#isSettled = true;
  }

  /** The cookie by which the browser keeps what the store does not have, or forgets it. */
  keptCookie() {
    const { session } = this.#request;
    if (this.outage) return session && this.#setCookie(this.#sealed(session), KEPT_FOR_MS);
    if (!this.#cookies.kept || !this.#isSettled) return undefined;
    if (!this.#kept.size) return this.#setCookie("", 0);
    return this.#hasMerged ? this.#setCookie(this.#site.seal.seal(this.#kept, this.#cookies.session), KEPT_FOR_MS) : undefined;
  }

  /** The cookie of what waits for a decision, if `headers` give the session another cookie than the one that it is bound to. */
  movedCookie(headers) {
    const { name, seal } = this.#site;
    const session = headers.map((header) => cookieIn(header, name)).find(Boolean);
    const hasMoved = session && session !== this.#cookies.session && this.waiting;
    return hasMoved ? this.#setCookie(seal.seal(this.waiting, session), KEPT_FOR_MS) : undefined;
  }

  /** What the browser must keep, encrypted; nothing if nothing was changed. Throws what cannot be kept. */
  #sealed(session) {
    const { identity, seal } = this.#site;
    const values = valuesOf(session);
    const isOther = (key) => (this.#known.get(key) ?? "null") !== (values.get(key) ?? "null");
    // A browser can send an old cookie again: it would log in somebody who has logged out since.
    if (this.#hasNewId || identity.some(isOther)) throw new StoreAway(NOT_NOW, { cause: this.outage });
    const changes = new Map(this.#kept);
    for (const [key, json] of difference(this.#known, values)) {
      const before = changes.get(key);
      const unread = before?.hasLost ? null : (before?.over ?? null);
      changes.set(key, { json, over: this.#isStored ? mark(this.#known.get(key)) : unread, hasLost: false });
    }
    const text = changes.size ? seal.seal(changes, this.#cookies.session) : "";
    if (text === null) throw new StoreAway(TOO_MUCH, { cause: this.outage });
    return text;
  }

  #setCookie(text, maxAge) {
    if (!text && !this.#cookies.kept) return undefined;
    const { domain, path, partitioned, sameSite, secure } = this.#cookie;
    const cookie = new this.#site.Cookie({ domain, path, partitioned, sameSite, secure });
    cookie.maxAge = text ? maxAge : 0;
    return cookie.serialize(`${this.#site.name}-kept`, text);
  }
}

module.exports = { Visit };
