import type { Cluster } from "./cluster.js";
import { isUnsupported } from "./errors.js";

/** How long an empty value waits for the command that replaces it. */
const PLACEHOLDER_SECONDS = "120";
/** How many of the keys that were read last are remembered. */
const LOADED_MAX = 10_000;

/** Handles sessions that end while a request is using them. Only the server knows whether one has expired or was logged out. */
export class EndedSessions {
  readonly #loaded = new Set<string>();

  constructor(private readonly cluster: Cluster) {}

  noteLoaded(key: string): void {
    this.#loaded.delete(key);
    this.#loaded.add(key);
    if (this.#loaded.size > LOADED_MAX) this.#loaded.delete(this.#loaded.values().next().value ?? key);
  }

  /** Restores a value that was current at `storedAt`, if the session has merely reached its idle deadline since. */
  async resume(key: string, value: string, seconds: string, storedAt: number, deadline: number): Promise<void> {
    const ageMs = String(Math.floor(performance.now() - storedAt));
    await this.#sendIfSupported(["SOJOURN.RESUME", key, seconds, value, ageMs], deadline);
  }

  /** Follows a delete that found nothing. If the session expired during the logout, no slower request may resume it. */
  async preventResume(key: string, deadline: number): Promise<void> {
    if (!this.#loaded.has(key)) return;
    await this.resume(key, "", PLACEHOLDER_SECONDS, performance.now(), deadline);
    await this.cluster.send(["DEL", key], deadline);
  }

  /** Prepares an ended session's key for a new login. Returns false if another session has it. */
  async restart(key: string, deadline: number): Promise<boolean> {
    if (!(await this.#sendIfSupported(["SOJOURN.RESTART", key, PLACEHOLDER_SECONDS], deadline))) {
      await this.cluster.send(["SET", key, "", "EX", PLACEHOLDER_SECONDS, "NX"], deadline).catch(ignoreRefusedId);
    }
    return (await this.cluster.send(["GET", key], deadline)) === "";
  }

  async #sendIfSupported(command: string[], deadline: number): Promise<boolean> {
    try {
      await this.cluster.send(command, deadline);
    } catch (error) {
      if (isUnsupported(error)) return false;
      ignoreRefusedId(error);
    }
    return true;
  }
}

/** With `after_destroy = refuse`, or in a full namespace, the session simply stays ended. */
function ignoreRefusedId(error: unknown): void {
  if (!(error instanceof Error && /^OOM |must not be used again/.test(error.message))) throw error;
}
