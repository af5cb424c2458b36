/** Failures after which the same command may succeed. A write may have been applied all the same. */
const TRANSIENT = new Set(["CLUSTERDOWN", "TRYAGAIN", "NOREPLICAS", "INDOUBT", "LOADING", "CONNECTION", "PREEMPTED"]);

/** A failed store operation. */
export class SojournError extends Error {
  override name = "SojournError";
  /** The HTTP status that Express and Fastify respond with. */
  readonly status: number;

  /** @param code One of the codes in the README, or the first word of the server's error, such as `WRONGPASS`. */
  constructor(
    readonly code: string,
    message: string,
    options?: { cause?: unknown },
  ) {
    super(message, options);
    this.status = ["UNAVAILABLE", "OVERLOADED", "OUTCOME_UNKNOWN", "CONFLICT"].includes(code) ? 503 : 500;
  }
}

export function isTransient(error: unknown): boolean {
  return error instanceof SojournError && TRANSIENT.has(error.code);
}

export function isRateLimited(error: SojournError): boolean {
  return error.code === "RATELIMIT" || error.message.startsWith("ERR rate limit exceeded");
}

/** Whether a healthy node has shed the command without executing it. */
export function isOverloaded(error: SojournError): boolean {
  return error.message.startsWith("TRYAGAIN overloaded");
}

/** Whether a command needs a later server, a finalized upgrade or a finished migration. */
export function isUnsupported(error: unknown): boolean {
  return error instanceof SojournError && /^ERR (unknown command|this request needs)/.test(error.message);
}

export function closed(): SojournError {
  return new SojournError("CLOSED", "the session store is closed; call close() only after the last request");
}

export function timedOut(cause?: Error): SojournError {
  const reason = cause ? ` (${cause.message})` : "";
  return new SojournError("UNAVAILABLE", `Sojourn did not complete the operation within timeoutMs${reason}; run sojourn doctor`, { cause });
}
