import { timedOut } from "./errors.js";

/** A command that takes longer is probably waiting for another region or an election. */
const PREEMPT_AFTER_MS = 250;
/** While commands finish this often, the pool is busy rather than blocked, and reconnecting would only add to the load. */
const BLOCKED_AFTER_MS = 20;
/** A command that took this long has waited out a fault, so its end is no sign of progress. */
const PROGRESS_WITHIN_MS = 1000;
/** Each stalled attempt lowers a command's priority by one level, down to this one. */
const LEVEL_MAX = 4;

/** The right to use one connection. */
export interface Permit {
  readonly grantedAt: number;
  /** Set by the holder: aborts its command. */
  preempt?: () => void;
}

/** Gives a waiting command its permit, in one of the two lanes. */
type Grant = (lane: Set<Permit>) => void;

/**
 * Limits the connections in use, without letting commands for an unreachable region take them all.
 *
 * A key does not reveal its region, so every command starts in the fast lane. If the pool is blocked, a new command preempts the
 * oldest stalled one. That one is retried in the slow lane, which is never preempted but gets at most half of the connections.
 *
 * A healthy command can be preempted too, and must not wait for an outage to end. So while the slow lane is full, retries take turns in
 * the fast lane, as in a multilevel feedback queue: each level yields to those before it, and waits twice as long before it preempts.
 */
export class Admission {
  /** All sets are in order of arrival. */
  readonly #fast = new Set<Permit>();
  readonly #slow = new Set<Permit>();
  readonly #waiting = Array.from({ length: LEVEL_MAX + 1 }, () => new Set<Grant>());
  #progressAt = 0;
  #timer?: NodeJS.Timeout;

  constructor(private readonly capacity: number) {}

  acquire(stalls: number, deadline: number): Promise<Permit> {
    const queue = this.#waiting[Math.min(stalls, LEVEL_MAX)] as Set<Grant>;
    return new Promise((resolve, reject) => {
      let timer: NodeJS.Timeout | undefined;
      const grant: Grant = (lane) => {
        const permit = { grantedAt: performance.now() };
        clearTimeout(timer);
        queue.delete(grant);
        lane.add(permit);
        resolve(permit);
      };
      const expire = (): void => {
        queue.delete(grant);
        reject(timedOut(new Error("no connection became free")));
      };
      queue.add(grant);
      this.#dispatch();
      if (queue.has(grant)) timer = setTimeout(expire, Math.max(deadline - performance.now(), 0));
    });
  }

  release(permit: Permit): void {
    const now = performance.now();
    if (this.#fast.delete(permit) && now - permit.grantedAt < PROGRESS_WITHIN_MS) this.#progressAt = now;
    this.#slow.delete(permit);
    this.#dispatch();
  }

  get #isFull(): boolean {
    return this.#fast.size + this.#slow.size >= this.capacity;
  }

  get #isSlowFull(): boolean {
    return this.#slow.size >= Math.floor(this.capacity / 2);
  }

  #dispatch(): void {
    clearTimeout(this.#timer);
    for (const queue of this.#waiting.slice(1).reverse()) {
      for (const grant of queue) {
        if (this.#isFull || this.#isSlowFull) break;
        grant(this.#slow);
      }
    }
    for (const [level, queue] of this.#waiting.entries()) {
      for (const grant of queue) {
        if (this.#isFull && !this.#preemptOldest(PREEMPT_AFTER_MS * 2 ** level)) return;
        grant(level > 0 && !this.#isSlowFull ? this.#slow : this.#fast);
      }
    }
  }

  #preemptOldest(afterMs: number): boolean {
    const [oldest] = this.#fast;
    if (!oldest) return false;
    const remainingMs = Math.max(oldest.grantedAt + afterMs, this.#progressAt + BLOCKED_AFTER_MS) - performance.now();
    if (remainingMs > 0 || !oldest.preempt) {
      this.#timer = setTimeout(() => this.#dispatch(), Math.max(remainingMs, 1));
      return false;
    }
    this.#fast.delete(oldest);
    oldest.preempt();
    return true;
  }
}
