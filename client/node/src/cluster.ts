import { setTimeout as sleep } from "node:timers/promises";
import { Admission } from "./admission.js";
import { closed, isOverloaded, isTransient, SojournError, timedOut } from "./errors.js";
import { Node } from "./node.js";
import type { Settings } from "./options.js";

/**
 * A working node answers within this time, if only with an error, even if it waits for its region's lease or a failover. Behind a load
 * balancer, heartbeats may reach another node.
 */
const SERVER_TIMEOUT_MS = 10_000;
const AVOID_MS = 30_000;
const BACKOFF_MAX_MS = 1500;

/** Sends commands to healthy nodes, each on a connection of its own, and retries them. */
export class Cluster {
  readonly #nodes: Node[];
  readonly #admission: Admission;
  #turn = 0;
  #isClosed = false;

  constructor(
    private readonly settings: Settings,
    onChange: (address: string, failure?: SojournError) => void,
  ) {
    this.#nodes = settings.endpoints.map((endpoint) => new Node(endpoint, settings.nodeTimeoutMs, onChange));
    this.#admission = new Admission(settings.maxConnections);
  }

  /** The deadline of an operation that starts now. */
  deadline(): number {
    return performance.now() + this.settings.timeoutMs;
  }

  /** The command must be safe to repeat. `onRetry` reports that an attempt failed, but may have been applied. */
  async send<Reply>(command: string[], deadline = this.deadline(), onRetry?: () => void): Promise<Reply> {
    let failure: SojournError | undefined;
    let suspect: Node | undefined;
    let stalls = 0;
    for (let attempt = 0; performance.now() < deadline; attempt++) {
      const permit = await this.#admission.acquire(stalls, deadline);
      let node: Node | undefined;
      try {
        node = this.#choose(suspect);
        const connection = node.borrow();
        permit.preempt = () => connection.close(new SojournError("PREEMPTED", "all connections were in use"));
        try {
          const timeoutMs = Math.min(deadline - performance.now(), SERVER_TIMEOUT_MS + this.settings.nodeTimeoutMs);
          const reply = await connection.send(command, timeoutMs);
          // A node that is cut off from its peers still answers heartbeats.
          if (suspect && suspect !== node) suspect.avoidUntil = performance.now() + AVOID_MS;
          return reply as Reply;
        } finally {
          node.release(connection);
        }
      } catch (error) {
        if (!isTransient(error)) throw error;
        failure = error as SojournError;
      } finally {
        this.#admission.release(permit);
      }
      if (!isOverloaded(failure)) {
        if (node) onRetry?.();
        if (failure.code !== "PREEMPTED") suspect = node;
        if (failure.code !== "CONNECTION") stalls++;
      }
      const firstBackoffMs = failure.code === "CLUSTERDOWN" ? 500 : isOverloaded(failure) ? 100 : 10;
      const backoffMs = Math.min(firstBackoffMs * 2 ** attempt, BACKOFF_MAX_MS) * (0.5 + Math.random() / 2);
      await sleep(Math.max(Math.min(backoffMs, deadline - performance.now()), 0));
    }
    throw timedOut(failure);
  }

  close(): void {
    this.#isClosed = true;
    for (const node of this.#nodes) node.close();
  }

  #choose(suspect?: Node): Node {
    if (this.#isClosed) throw closed();
    const now = performance.now();
    const up = this.#nodes.filter((node) => node.isUp);
    const others = up.filter((node) => node !== suspect);
    const candidates = [others.filter((node) => node.avoidUntil < now), others, up].find((nodes) => nodes.length > 0);
    const node = candidates?.[this.#turn++ % candidates.length];
    if (!node) throw this.#outage(now);
    return node;
  }

  /** Commands wait through a short outage of all nodes. In a longer one they fail at once, rather than pile up. */
  #outage(now: number): SojournError {
    const failures = this.#nodes.map((node) => node.failure);
    const refusal = failures.find((failure) => failure && !isTransient(failure));
    const hasTriedAll = failures.every(Boolean);
    if (refusal && hasTriedAll) return refusal;
    const isLong = hasTriedAll && this.#nodes.every((node) => now - node.downSince > 3 * this.settings.nodeTimeoutMs);
    const reasons = failures.map((failure) => failure?.message ?? "connecting").join("; ");
    return new SojournError(isLong ? "UNAVAILABLE" : "CONNECTION", `no Sojourn node is reachable: ${reasons}`);
  }
}
