import { Connection } from "./connection.js";
import { closed, isOverloaded, isRateLimited, isTransient, SojournError } from "./errors.js";
import type { Endpoint } from "./options.js";

const HEARTBEAT_MS = 250;
/** Nodes block an address after repeated failed logins. */
const AFTER_REFUSAL_MS = 5000;
const IDLE_MS = 60_000;

/**
 * One node's connections and health. A slow command says nothing about the node, which may be waiting for another region, so a
 * heartbeat on its own connection decides.
 */
export class Node {
  isUp = false;
  /** Why the node is down. */
  failure?: SojournError;
  downSince = performance.now();
  /** Other nodes are preferred until then. */
  avoidUntil = 0;
  readonly #busy = new Set<Connection>();
  /** Least recently used first. */
  readonly #idle: Connection[] = [];
  #heartbeat?: Connection;
  #isModeChecked = false;
  #timer?: NodeJS.Timeout;
  #isClosed = false;

  constructor(
    readonly endpoint: Endpoint,
    private readonly timeoutMs: number,
    private readonly onChange: (address: string, failure?: SojournError) => void,
  ) {
    void this.#check();
  }

  borrow(): Connection {
    let connection = this.#idle.pop();
    while (connection?.isClosed) connection = this.#idle.pop();
    connection ??= new Connection(this.endpoint, this.timeoutMs);
    this.#busy.add(connection);
    return connection;
  }

  release(connection: Connection): void {
    this.#busy.delete(connection);
    if (!connection.isClosed) this.#idle.push(connection);
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    this.#disconnect(closed());
  }

  #disconnect(reason: SojournError): void {
    for (const connection of [this.#heartbeat, ...this.#busy, ...this.#idle.splice(0)]) connection?.close(reason);
  }

  async #check(): Promise<void> {
    const failure = await this.#ping().then(
      () => undefined,
      // Heartbeats count towards the user's rate limit, and a node that enforces it or sheds load is up.
      (error: SojournError) => (isRateLimited(error) || isOverloaded(error) ? undefined : error),
    );
    if (this.#isClosed) return;
    const changed = failure ? !this.failure : !this.isUp;
    if (failure && this.isUp) this.downSince = performance.now();
    this.isUp = !failure;
    this.failure = failure;
    if (failure) this.#disconnect(new SojournError("CONNECTION", failure.message));
    while (this.#idle[0] && performance.now() - this.#idle[0].usedAt > IDLE_MS) this.#idle.shift()?.close(closed());
    this.#timer = setTimeout(() => void this.#check(), failure && !isTransient(failure) ? AFTER_REFUSAL_MS : HEARTBEAT_MS);
    if (changed) this.onChange(this.endpoint.address, failure);
  }

  async #ping(): Promise<void> {
    if (!this.#heartbeat || this.#heartbeat.isClosed) {
      this.#heartbeat = new Connection(this.endpoint, this.timeoutMs);
      this.#isModeChecked = false;
    }
    if (!this.#isModeChecked) {
      // Such a node redirects commands and lists only its own shards.
      if (String(await this.#heartbeat.send(["INFO", "cluster"], this.timeoutMs)).includes("cluster_enabled:1")) {
        throw new SojournError("ERR", `ERR ${this.endpoint.address} is in Redis Cluster mode; SojournStore needs resp.cluster = false`);
      }
      this.#isModeChecked = true;
    }
    await this.#heartbeat.send(["PING"], this.timeoutMs);
  }
}
