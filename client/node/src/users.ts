import { randomUUID } from "node:crypto";
import type { Cluster } from "./cluster.js";
import { type Codec, isObject } from "./codec.js";
import { SojournError } from "./errors.js";

/** Finds the user of a session, and logs users out. */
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
    return (session) => nameOf(steps.reduce<unknown>((value, step) => (isObject(value) ? value[step] : undefined), session)) === name;
  }

  async revoke(user: string | number, deadline: number): Promise<number> {
    const count = await this.#send(this.#validate(user), deadline);
    if (count === 0 && !this.#isVerified) await this.#verify(deadline);
    this.#isVerified = true;
    return count;
  }

  async #send(user: string, deadline: number): Promise<number> {
    try {
      return await this.cluster.send<number>(["SOJOURN.REVOKE", user], deadline);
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
    await this.#send(probe, deadline);
    if ((await this.cluster.send(["DEL", probe], deadline)) === 0) return;
    const fix = `sojourn namespace set NAME --fields json --user-path ${this.path}`;
    throw new SojournError("NO_USER_PATH", `nothing was revoked, because the namespace does not find the user in sessions; run: ${fix}`);
  }
}

function nameOf(user: unknown): string | undefined {
  return typeof user === "string" || typeof user === "number" ? String(user) : undefined;
}
