// Where the sessions are, and what can be done with all of them there. `STORE` chooses.

import { once } from "node:events";
import { RedisStore } from "connect-redis";
import session from "express-session";
import { createClient } from "redis";
import { SojournStore } from "sojourn-session";

/** What a callback is told, as a promise. */
export const told = (ask) => new Promise((resolve, reject) => ask((error, answer) => (error ? reject(error) : resolve(answer))));

class Memory {
  name = "the memory of this process";
  limits = "They end with it, and other processes do not see them.";
  sessions = new session.MemoryStore();

  /** Waits until the store answers. */
  async open() {}

  /** All sessions. */
  async list() {
    const all = await told((callback) => this.sessions.all(callback));
    // Some stores answer with an object by id, others with a list of sessions that have one.
    return Object.entries(all).map(([id, one]) => ({ id, ...one }));
  }

  /** Ends all sessions of a user. */
  async logOut(user) {
    const own = (await this.list()).filter((one) => one.user === user);
    await Promise.all(own.map(({ id }) => told((callback) => this.sessions.destroy(id, callback))));
  }
}

class Redis extends Memory {
  name = "Redis";
  limits = "To log somebody out everywhere, all of them are read, and a login meanwhile is missed.";
  #complaint = null;

  constructor(url = "redis://127.0.0.1:6379") {
    super();
    // A write that waits in memory for a connection would come late, and undo what another process wrote meanwhile.
    this.client = createClient({ url, disableOfflineQueue: true, socket: { reconnectStrategy: 50 } });
    this.client.on("error", (error) => this.#complain(error.message || error.code));
    this.client.on("ready", () => (this.#complaint = null));
    this.sessions = new RedisStore({ client: this.client, ttl: 86400 });
  }

  async open() {
    await this.client.connect();
  }

  /** Says once what is wrong, not at every attempt. */
  #complain(text) {
    if (text !== this.#complaint) console.error(`${this.name}: ${text}`);
    this.#complaint = text;
  }
}

class Sojourn extends Memory {
  name = "Sojourn";
  limits = "";
  hasDevices = true;

  constructor(nodes = "redis://127.0.0.1:7401") {
    super();
    this.sessions = new SojournStore({ nodes, userPath: "user" });
    this.sessions.on("nodeDown", (_address, error) => console.error(`${this.name}: ${error.message}`));
  }

  /** Unlike `ready()`, this waits for as long as it takes, so the shop may start before its store. */
  async open() {
    await once(this.sessions, "nodeUp");
  }

  async logOut(user) {
    await this.sessions.revoke(user);
  }
}

const STORES = { memory: Memory, redis: Redis, sojourn: Sojourn };

/** The store of this name; `url` is where it is, unless that is usual. */
export function storeCalled(name, url) {
  if (!Object.hasOwn(STORES, name)) throw new Error(`STORE is one of ${Object.keys(STORES).join(", ")}, not ${name}`);
  return new STORES[name](url);
}
