import { randomUUID } from "node:crypto";
import type { Cluster } from "./cluster.js";
import { type Codec, memberAt } from "./codec.js";
import { isUnsupported, SojournError } from "./errors.js";

/** One of a user's sessions, without its id or contents. */
export interface Device {
  /** Names it in `logOutDevice`. It grants no access, so it is safe in a page. */
  handle: string;
  /** Whether it is the session that was passed to `devices`. */
  current: boolean;
  createdAt: Date;
  /** The last use that the application's region knows of. */
  lastUsedAt: Date;
  /** Its home region. */
  region: string;
  /** The values at the namespace's `label_paths`. */
  labels: Record<string, string>;
}

const END_REASONS = ["expired", "renamed", "revoked", "logout", "limit", "deleted"] as const;

/** Why a session has ended. `unknown` if it is live, its tombstone is gone, or the server is older than 0.7.0. */
export type EndReason = (typeof END_REASONS)[number] | "unknown";

/** An entry in the reply of `SOJOURN.SESSIONS`. */
interface Entry {
  handle: string;
  current: number;
  created: number;
  last_used: number;
  region: string;
  labels: string[];
  key: string;
}

/** Finds the sessions of a user, and ends them. */
export class Users {
  #isVerified = false;

  constructor(
    private readonly cluster: Cluster,
    private readonly codec: Codec,
    private readonly path: string,
  ) {}

  /** A filter for the sessions of a user. */
  matcher(user: string | number): (session: object) => boolean {
    const name = this.#validate(user);
    const steps = this.path.split(".");
    return (session) => nameOf(memberAt(session, steps)) === name;
  }

  revoke(user: string | number): Promise<number> {
    return this.#ask("SOJOURN.REVOKE", user);
  }

  logOut(user: string | number, selection: "HANDLE" | "EXCEPT" | "LABEL", name: string): Promise<number> {
    return this.#ask("SOJOURN.LOGOUT", user, selection, name);
  }

  async endReason(key: string): Promise<EndReason> {
    try {
      const reply = await this.cluster.send<string | null>(["SOJOURN.ENDED", key], this.cluster.deadline());
      return END_REASONS.find((reason) => reason === reply) ?? "unknown";
    } catch (error) {
      if (isUnsupported(error)) return "unknown";
      throw error;
    }
  }

  async devices(user: string | number, currentKey: string): Promise<Device[]> {
    return (await this.#list(user, "CURRENT", currentKey)).map((entry) => ({
      handle: entry.handle,
      current: entry.current === 1,
      createdAt: new Date(entry.created),
      lastUsedAt: new Date(entry.last_used),
      region: entry.region,
      labels: fromPairs(entry.labels),
    }));
  }

  /** The keys of a user's sessions, unless the server has no index of them. */
  async keys(user: string | number): Promise<string[] | undefined> {
    try {
      return (await this.#list(user, "WITHKEYS")).map(({ key }) => key);
    } catch (error) {
      // A user who may only read cannot verify the namespace.
      if (isUnsupported(error) || (error instanceof SojournError && ["NO_USER_PATH", "NOPERM"].includes(error.code))) return undefined;
      throw error;
    }
  }

  async #list(user: string | number, ...options: string[]): Promise<Entry[]> {
    return (await this.#ask<unknown[][]>("SOJOURN.SESSIONS", user, ...options)).map((entry) => fromPairs(entry) as unknown as Entry);
  }

  async #ask<Reply extends number | unknown[]>(name: string, user: string | number, ...rest: string[]): Promise<Reply> {
    const deadline = this.cluster.deadline();
    const reply = await this.#send<Reply>([name, this.#validate(user), ...rest], deadline);
    if (!this.#isVerified && (Array.isArray(reply) ? reply.length : reply) === 0) await this.#verify(deadline);
    this.#isVerified = true;
    return reply;
  }

  async #send<Reply>(command: string[], deadline: number): Promise<Reply> {
    try {
      return await this.cluster.send<Reply>(command, deadline);
    } catch (error) {
      if (!(error instanceof SojournError) || !error.message.includes("cannot find its sessions' users")) throw error;
      throw new SojournError("NO_USER_PATH", error.message, { cause: error });
    }
  }

  #validate(user: unknown): string {
    if (!this.path) throw new TypeError('set the store\'s option userPath to where sessions keep their user, such as "passport.user"');
    const name = nameOf(user);
    if (!name) throw new TypeError("the user must be a number or a string that is not empty");
    return name;
  }

  /** A namespace with another user path revokes nothing and reports success. RESP cannot read its settings, so this tries them out. */
  async #verify(deadline: number): Promise<void> {
    const probe = `sojourn-session-probe:${randomUUID()}`;
    const session = this.path.split(".").reduceRight<unknown>((value, step) => ({ [step]: value }), probe) as object;
    await this.cluster.send(["SET", probe, this.codec.encode(session), "EX", "60"], deadline);
    await this.#send(["SOJOURN.REVOKE", probe], deadline);
    if ((await this.cluster.send(["DEL", probe], deadline)) === 0) return;
    const fix = `sojourn namespace set NAME --fields json --user-path ${this.path}`;
    throw new SojournError("NO_USER_PATH", `the namespace does not find the user in sessions; run: ${fix}`);
  }
}

function nameOf(user: unknown): string | undefined {
  return typeof user === "string" || typeof user === "number" ? String(user) : undefined;
}

/** RESP2 sends a map as a list of names and values. */
function fromPairs<Value>(list: Value[]): Record<string, Value> {
  return Object.fromEntries(list.flatMap((value, index) => (index % 2 ? [[String(list[index - 1]), value] as const] : [])));
}
