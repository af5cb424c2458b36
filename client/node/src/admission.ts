import { timedOut } from "./errors.js";

/** A command that takes longer is probably waiting for another region or an election. */
const PREEMPT_AFTER_MS = 250;
/** While commands finish this often, the pool is busy rather than blocked, and reconnecting would only add to the load. */
const BLOCKED_AFTER_MS = 20;
/** A command that took this long has waited out a fault, so its end is no sign of progress. */
const PROGRESS_WITHIN_MS = 1000;

/** The right to use one connection. */
export interface Permit {
  readonly grantedAt: number;
  /** Set by the holder: aborts its command. */
  preempt?: () => void;
}

class Lane {
  /** Both are in order of arrival. */
  readonly running = new Set<Permit>();
  readonly waiting = new Set<() => void>();
}

/**
 * Limits the connections in use, without letting commands for an unreachable region take them all.
 *
 * A key does not reveal its region, so every command starts in the fast lane. If the pool is blocked, a new command preempts the
 * oldest stalled one. That one is retried in the slow lane, which is never preempted but gets at most half of the connections.
 */
export class Admission {
  readonly #fast = new Lane();
  readonly #slow = new Lane();
  #progressAt = 0;
  #timer?: NodeJS.Timeout;

  constructor(private readonly capacity: number) {}

  acquire(isSlow: boolean, deadline: number): Promise<Permit> {
    const lane = isSlow ? this.#slow : this.#fast;
    return new Promise((resolve, reject) => {
      let timer: NodeJS.Timeout | undefined;
      const grant = (): void => {
        const permit = { grantedAt: performance.now() };
        clearTimeout(timer);
        lane.waiting.delete(grant);
        lane.running.add(permit);
        resolve(permit);
      };
      const expire = (): void => {
        lane.waiting.delete(grant);
        reject(timedOut(new Error("no connection became free")));
      };
      lane.waiting.add(grant);
      this.#dispatch();
      if (lane.waiting.has(grant)) timer = setTimeout(expire, Math.max(deadline - performance.now(), 0));
    });
  }

  release(permit: Permit): void {
    const now = performance.now();
    if (this.#fast.running.delete(permit) && now - permit.grantedAt < PROGRESS_WITHIN_MS) this.#progressAt = now;
    this.#slow.running.delete(permit);
    this.#dispatch();
  }

  get #isFull(): boolean {
    return this.#fast.running.size + this.#slow.running.size >= this.capacity;
  }

  #dispatch(): void {
    clearTimeout(this.#timer);
    for (const grant of this.#slow.waiting) {
      if (this.#isFull || this.#slow.running.size >= Math.floor(this.capacity / 2)) break;
      grant();
    }
    for (const grant of this.#fast.waiting) {
      if (this.#isFull && !this.#preemptOldest()) break;
      grant();
    }
  }

  #preemptOldest(): boolean {
    const [oldest] = this.#fast.running;
    if (!oldest) return false;
    const remainingMs = Math.max(oldest.grantedAt + PREEMPT_AFTER_MS, this.#progressAt + BLOCKED_AFTER_MS) - performance.now();
    if (remainingMs > 0 || !oldest.preempt) {
      this.#timer = setTimeout(() => this.#dispatch(), Math.max(remainingMs, 1));
      return false;
    }
    this.#fast.running.delete(oldest);
    oldest.preempt();
    return true;
  }
}
