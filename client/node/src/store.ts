import { type SessionData, Store } from "express-session";
import { attach, baselineOf, bind } from "./baseline.js";
import { Cluster } from "./cluster.js";
import { Codec, isObject } from "./codec.js";
import { EndedSessions } from "./ended.js";
import { SojournError } from "./errors.js";
import { promptResolver } from "./merge.js";
import { type Callback, Operations } from "./operations.js";
import { type Settings, settingsOf, type SojournStoreOptions } from "./options.js";
import { type Device, type EndReason, Users } from "./users.js";
import { isBlankSuccessor, Writer } from "./writer.js";

type Request = Parameters<Store["regenerate"]>[0];
type Listed = SessionData & { id: string };

/**
 * A store for express-session and `@fastify/session`. Methods return a promise, or report to a callback if they get one.
 * Emits `nodeUp` (address) and `nodeDown` (address, error).
 */
export class SojournStore extends Store {
  readonly #settings: Settings;
  readonly #cluster: Cluster;
  readonly #codec: Codec;
  readonly #ended: EndedSessions;
  readonly #operations: Operations;
  readonly #users: Users;
  readonly #writer: Writer;

  constructor(options: SojournStoreOptions) {
    super();
    this.#settings = settingsOf(options);
    // Not `disconnect`, after which express-session would serve requests without any session.
    this.#cluster = new Cluster(this.#settings, (address, failure) => this.emit(failure ? "nodeDown" : "nodeUp", address, failure));
    this.#codec = new Codec(this.#settings.serializer);
    this.#operations = new Operations(this.#settings.maxPending);
    this.#users = new Users(this.#cluster, this.#codec, this.#settings.userPath);
    this.#ended = new EndedSessions(this.#cluster);
    this.#writer = new Writer(this.#cluster, this.#codec, this.#ended, promptResolver(this.#settings.userPath));
  }

  /** Waits until a node answers. Optional: it reveals a wrong address or password at startup. */
  async ready(): Promise<void> {
    await this.#operations.run(undefined, () => this.#cluster.send(["PING"]));
  }

  /** Completes the operations in progress, then closes all connections. */
  async close(): Promise<void> {
    await this.#operations.drain();
    this.#cluster.close();
  }

  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- each framework has its own session type, which applications extend
  get(id: string, callback?: Callback<any>): Promise<SessionData | null> {
    return this.#operations.run<SessionData | null>(callback, async () => {
      const text = await this.#sendInOrder<string | null>("GET", id);
      if (text) this.#ended.noteLoaded(this.#key(id));
      return text ? this.#load(id, text) : null;
    });
  }

  /** Saves what has changed since the session was loaded, unless it was ended. Any other object creates or replaces the session. */
  set(id: string, session: object, callback?: Callback<void>): Promise<void> {
    return this.#operations.run(callback, async () => {
      const ttl = this.#ttl(session);
      await (ttl > 0 ? this.#save(id, session, ttl) : this.#delete(id));
    });
  }

  /** The conditional save of `@fastify/session` 11.2. */
  compareAndSet(id: string, generation: string, session: object, callback?: Callback<void>): Promise<void> {
    return this.#operations.run(callback, async () => {
      const ttl = Math.max(this.#ttl(session), 1);
      if (await this.#save(id, session, ttl, generation)) return;
      // `regenerate` keeps the key here. Like a new id in Express, it must work after the old session has ended.
      const key = this.#key(id);
      if (isBlankSuccessor({ ...session }, id, generation) && (await this.#ended.restart(key, this.#cluster.deadline()))) {
        bind(session, { key, stored: "" });
        if (await this.#save(id, session, ttl)) return;
      }
      throw new SojournError("ENOENT", "the session was not saved, because it has ended or was regenerated");
    });
  }

  override touch(id: string, session: object, callback?: Callback<void>): Promise<void> {
    return this.#operations.run(callback, async () => {
      if (this.#settings.disableTouch || this.#settings.disableTTL) return;
      const ttl = this.#ttl(session);
      // Unlike EXPIRE 0, a delete waits until it would survive a region failover.
      await (ttl > 0 ? this.#sendInOrder("EXPIRE", id, String(ttl)) : this.#delete(id));
    });
  }

  destroy(id: string, callback?: Callback<void>): Promise<void> {
    return this.#operations.run(callback, () => this.#delete(id));
  }

  ids(callback?: Callback<string[]>): Promise<string[]> {
    return this.#operations.run(callback, () => this.#ids());
  }

  override length(callback?: Callback<number>): Promise<number> {
    return this.#operations.run(callback, async () => (await this.#ids()).length);
  }

  override all(callback?: Callback<Listed[]>): Promise<Listed[]> {
    return this.#operations.run(callback, () => this.#list(this.#scan(), () => true));
  }

  /** Deletes the sessions under the store's prefix. */
  override clear(callback?: Callback<void>): Promise<void> {
    return this.#operations.run(callback, async () => {
      for await (const ids of this.#scan()) await this.#cluster.send(["DEL", ...ids.map((id) => this.#key(id))]);
    });
  }

  /** The sessions of a user, with their contents. If the namespace has no index of users, this reads all sessions. */
  sessionsOf(user: string | number, callback?: Callback<Listed[]>): Promise<Listed[]> {
    return this.#operations.run(callback, async () => {
      const { prefix } = this.#settings;
      const ids = (await this.#users.keys(user))?.filter((key) => key.startsWith(prefix)).map((key) => key.slice(prefix.length));
      return this.#list(ids ? pagesOf(ids, this.#settings.scanCount) : this.#scan(), this.#users.matcher(user));
    });
  }

  /** Describes a user's sessions for a "Your devices" page, newest first. `current` is `request.session`, or its id. */
  devices(user: string | number, current?: object | string, callback?: Callback<Device[]>): Promise<Device[]> {
    return this.#operations.run(callback, () => this.#users.devices(user, current ? this.#key(idOf(current)) : ""));
  }

  /** Ends the session with this handle, if it is the user's. Returns whether the last attempt has deleted it. */
  logOutDevice(user: string | number, handle: string, callback?: Callback<boolean>): Promise<boolean> {
    return this.#operations.run<boolean>(callback, async () => (await this.#users.logOut(user, "HANDLE", String(handle))) > 0);
  }

  /** Ends a user's sessions in all regions, except `current`. Returns how many the last attempt has deleted. */
  logOutOthers(user: string | number, current: object | string, callback?: Callback<number>): Promise<number> {
    return this.#operations.run(callback, () => this.#users.logOut(user, "EXCEPT", this.#key(idOf(current))));
  }

  /** Ends a user's sessions that have this label, such as the `sid` of an OpenID Connect back-channel logout. Returns how many. */
  logOutByLabel(user: string | number, name: string, value: string, callback?: Callback<number>): Promise<number> {
    return this.#operations.run(callback, async () => {
      if (String(name).includes("=")) throw new TypeError('the name of the label must not contain "="');
      return this.#users.logOut(user, "LABEL", `${name}=${value}`);
    });
  }

  /** Why the session with this id has ended, for a message on the login page. */
  endReason(id: string, callback?: Callback<EndReason>): Promise<EndReason> {
    return this.#operations.run(callback, () => this.#users.endReason(this.#key(id)));
  }

  /** Ends a user's sessions in all regions. Returns how many the last attempt has deleted. */
  revoke(user: string | number, callback?: Callback<number>): Promise<number> {
    return this.#operations.run(callback, () => this.#users.revoke(user));
  }

  override createSession(request: Request, data: SessionData): ReturnType<Store["createSession"]> {
    const key = this.#key(request.sessionID);
    const session = super.createSession(request, data);
    bind(session, baselineOf(data, key) ?? { key });
    return session;
  }

  /** Whether express-session generated the request's session, and nothing has tried to save it. */
  isUnsaved(request: Request): boolean {
    return request.session?.id === request.sessionID && !baselineOf(request.session, this.#key(request.sessionID));
  }

  /** Skips the delete of an id that was never stored, which would be looked up in every region. */
  override regenerate(request: Request, callback: (error?: unknown) => void): void {
    if (!this.isUnsaved(request)) return super.regenerate(request, callback);
    request.sessionStore.generate(request);
    process.nextTick(callback);
  }

  #key(id: string): string {
    return this.#settings.prefix + id;
  }

  #ttl(session: Partial<SessionData>): number {
    const { ttl } = this.#settings;
    const expires = session.cookie?.expires;
    const seconds = typeof ttl === "function" ? ttl(session as SessionData) : expires ? (+new Date(expires) - Date.now()) / 1000 : ttl;
    if (!Number.isFinite(seconds)) throw new TypeError(`the session's lifetime is ${seconds}; check cookie.expires and the option ttl`);
    return Math.ceil(seconds);
  }

  async #sendInOrder<Reply>(name: string, id: string, ...rest: string[]): Promise<Reply> {
    const deadline = this.#cluster.deadline();
    await this.#operations.afterWrites(id);
    return this.#cluster.send([name, this.#key(id), ...rest], deadline);
  }

  async #delete(id: string): Promise<void> {
    const deadline = this.#cluster.deadline();
    const deleted = this.#sendInOrder("DEL", id).then((count) => count || this.#ended.preventResume(this.#key(id), deadline));
    await this.#operations.trackWrite(id, deleted);
  }

  async #load(id: string, value: string): Promise<SessionData> {
    const { fields, text } = await this.#codec.decode(value);
    attach(fields, { key: this.#key(id), seen: text, stored: text, storedAt: performance.now() });
    return fields as unknown as SessionData;
  }

  #save(id: string, session: object, ttl: number, generation?: string): Promise<boolean> {
    const key = this.#key(id);
    const known = baselineOf(session, key);
    const baseline = known ?? { key };
    const isFresh = !known && isFrameworkSession(session, id);
    if (isFresh) bind(session, baseline);
    const text = this.#codec.encode(session);
    const expiry = this.#settings.disableTTL ? [] : ["EX", String(ttl)];
    const times = { startedAt: performance.now(), deadline: this.#cluster.deadline() };
    const save = { id, baseline, text, stored: baseline.stored, expiry, isFresh, generation, ...times };
    return this.#operations.trackWrite(id, this.#writer.save(save));
  }

  /** Pages of distinct ids. Each command has its own deadline, so large listings complete. */
  async *#scan(): AsyncGenerator<string[]> {
    const { prefix, scanCount } = this.#settings;
    const options = ["MATCH", `${prefix.replace(/[\\*?[\]]/g, "\\$&")}*`, "COUNT", String(scanCount)];
    const seen = new Set<string>();
    let cursor = "0";
    do {
      const [next, keys] = await this.#cluster.send<[string, string[]]>(["SCAN", cursor, ...options]);
      const ids = keys.filter((key) => !seen.has(key) && seen.add(key)).map((key) => key.slice(prefix.length));
      if (ids.length > 0) yield ids;
      cursor = next;
    } while (cursor !== "0");
  }

  async #ids(): Promise<string[]> {
    const pages: string[][] = [];
    for await (const ids of this.#scan()) pages.push(ids);
    return pages.flat();
  }

  async #list(pages: AsyncIterable<string[]> | string[][], matches: (session: object) => boolean): Promise<Listed[]> {
    const found: Listed[] = [];
    for await (const ids of pages) {
      const texts = await this.#cluster.send<(string | null)[]>(["MGET", ...ids.map((id) => this.#key(id))]);
      for (const [index, id] of ids.entries()) {
        const text = texts[index];
        const session = text && (await this.#load(id, text));
        if (session && matches(session)) found.push({ ...session, id });
      }
    }
    return found;
  }
}

function pagesOf(ids: string[], size: number): string[][] {
  return Array.from({ length: Math.ceil(ids.length / size) }, (_, page) => ids.slice(page * size, (page + 1) * size));
}

/** The id under which a session is stored. In @fastify/session 11.2, `sessionId` differs from it after a login. */
function idOf(session: object | string): string {
  const names = ["sessionStoreId", isObject(session) && "encryptedSessionId" in session ? "sessionId" : "id"];
  const id: unknown = isObject(session) ? names.map((name) => session[name]).find(Boolean) : session;
  if (typeof id !== "string" || !id) throw new TypeError("pass the current session as request.session, or its id");
  return id;
}

/** Whether this is the object that Express or Fastify made for this id, rather than data from the application. */
function isFrameworkSession(session: object, id: string): boolean {
  return "save" in session && ["id", "sessionId", "sessionStoreId"].some((name) => Reflect.get(session, name) === id);
}
