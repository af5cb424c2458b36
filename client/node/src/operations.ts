import { closed, SojournError } from "./errors.js";

export type Callback<T> = (error: Error | null, result?: T) => void;

/** The store's unfinished operations: bounds their number, and reports results by promise or callback. */
export class Operations {
  readonly #pending = new Set<Promise<unknown>>();
  readonly #writes = new Map<string, Promise<void>>();
  #isClosed = false;

  constructor(private readonly limit: number) {}

  /** With a callback, the promise never rejects, because nobody would handle that. */
  run<T>(callback: Callback<T> | undefined, operation: () => Promise<T>): Promise<T> {
    const result = this.#admit(operation);
    if (!callback) return result;
    result.then(
      (value) => process.nextTick(callback, null, value),
      (error) => process.nextTick(callback, error),
    );
    return result.catch(() => undefined as T);
  }

  /**
   * Completes after the writes to this session that have begun so far. Applications rely on the order that one connection gives:
   * express-session sends a redirect before its save is done.
   */
  afterWrites(id: string): Promise<void> | undefined {
    return this.#writes.get(id);
  }

  trackWrite<T>(id: string, write: Promise<T>): Promise<T> {
    const done = Promise.allSettled([this.#writes.get(id), write]).then(() => {
      if (this.#writes.get(id) === done) this.#writes.delete(id);
    });
    this.#writes.set(id, done);
    return write;
  }

  /** Refuses new operations and waits for the others. */
  async drain(): Promise<void> {
    this.#isClosed = true;
    await Promise.allSettled(this.#pending);
  }

  async #admit<T>(operation: () => Promise<T>): Promise<T> {
    if (this.#isClosed) throw closed();
    if (this.#pending.size >= this.limit) {
      throw new SojournError("OVERLOADED", `${this.limit} session operations are unfinished; run sojourn doctor, or raise maxPending`);
    }
    const result = operation();
    this.#pending.add(result);
    try {
      return await result;
    } finally {
      this.#pending.delete(result);
    }
  }
}
