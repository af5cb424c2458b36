import { isIP } from "node:net";
import { ErrorReply, RedisClient } from "@redis/client";
import { SojournError } from "./errors.js";
import type { Endpoint } from "./options.js";

const PROTOCOL = { RESP: 2 } as const;
/** The library's `createClient` builds a class with all commands again whenever the address differs from the last one. */
const createClient = RedisClient.factory(PROTOCOL);

/** A connection that carries one command at a time. It never reconnects or resends: only the caller knows when that is safe. */
export class Connection {
  usedAt = performance.now();
  readonly #address: string;
  readonly #connectTimeoutMs: number;
  readonly #abort = new AbortController();
  readonly #client;
  #failure?: SojournError;
  #reject?: (error: SojournError) => void;

  constructor({ address, host, port, tls, ...login }: Endpoint, connectTimeoutMs: number) {
    this.#address = address;
    this.#connectTimeoutMs = connectTimeoutMs;
    const socket = { host, port, reconnectStrategy: false as const, connectTimeout: 0, signal: this.#abort.signal };
    this.#client = createClient({
      ...login,
      ...PROTOCOL,
      disableClientInfo: true,
      disableOfflineQueue: true,
      commandOptions: { timeout: undefined },
      socket: tls ? { servername: isIP(host) ? undefined : host, ...tls, ...socket, tls: true } : socket,
    });
    this.#client.on("error", (error) => this.close(this.#translate(error)));
  }

  get isClosed(): boolean {
    return this.#failure !== undefined;
  }

  /** Sends a command, after connecting if it is the first. */
  async send(command: string[], timeoutMs: number): Promise<unknown> {
    const deadline = performance.now() + timeoutMs;
    try {
      if (!this.#client.isOpen) await this.#within(Math.min(timeoutMs, this.#connectTimeoutMs), () => this.#client.connect());
      return await this.#within(deadline - performance.now(), () => this.#client.sendCommand(command));
    } catch (error) {
      const failure = this.#translate(error);
      if (!(error instanceof ErrorReply) || !this.#client.isReady) this.close(failure);
      throw failure;
    } finally {
      this.usedAt = performance.now();
    }
  }

  /** Fails the command in flight. Hanging up also tells the node to drop it. */
  close(reason: SojournError): void {
    if (this.#failure) return;
    this.#failure = reason;
    this.#reject?.(reason);
    if (this.#client.isOpen) this.#client.destroy();
    // The client does not destroy a socket that is still connecting.
    this.#abort.abort();
  }

  async #within(timeoutMs: number, start: () => Promise<unknown>): Promise<unknown> {
    if (this.#failure) throw this.#failure;
    const expire = (): void => this.close(this.#translate(new Error(`no reply within ${Math.round(timeoutMs)} ms`)));
    // If this process was blocked, the reply may be waiting in the socket: let the event loop poll before giving up.
    let timer = setTimeout(() => (timer = setTimeout(expire, 20)), Math.max(timeoutMs, 0));
    try {
      return await new Promise((resolve, reject) => {
        this.#reject = reject;
        start().then(resolve, reject);
      });
    } finally {
      this.#reject = undefined;
      clearTimeout(timer);
    }
  }

  #translate(cause: unknown): SojournError {
    if (cause instanceof SojournError) return cause;
    const { message, code } = cause as NodeJS.ErrnoException;
    // The node was paused in the middle of a save.
    if (message.startsWith("ERR the script ran longer")) return new SojournError("TRYAGAIN", message);
    // Degraded mode recognises a refusal by the start of the server's message.
    if (cause instanceof ErrorReply) return new SojournError(message.split(" ")[0] ?? "ERR", message);
    return new SojournError("CONNECTION", `${this.#address}: ${message || code}`, { cause });
  }
}
