import type session from "express-session";

type Middleware = ReturnType<typeof session>;
type Request = Parameters<Middleware>[0];

export interface Degraded {
  /**
   * What becomes of changes that visitors made without the store, once it is back: they are saved into the session, forgotten, or
   * wait until a handler calls `mergeKept` or `dropKept`. The default is `merge`.
   */
  onRecovery?: "merge" | "drop" | "ask";
  /** How long each call of the store may take before a request goes on without it, in milliseconds. The default is 3000. */
  patienceMs?: number;
  /**
   * Encrypts what browsers keep: at least 32 random bytes, the same on all servers. Of several the first encrypts, and all decrypt.
   * The default is the secret of `express-session`.
   */
  secret?: string | string[];
  /**
   * The values of a session that say who is logged in. Nobody can change them without the store. The default is `passport`, `user`
   * and `userId`.
   */
  identity?: string[];
  /** What visitors are told while their sessions are temporary. */
  warning?: string;
  /** Whether JSON answers that are objects then have the warning in `_warnings`. The default is `true`. */
  warnInJson?: boolean;
}

/** Middleware like `session(options)`, which goes on while the store cannot be reached. */
export function degradable(expressSession: typeof session, options: session.SessionOptions, degraded?: Degraded): Middleware;

/** Whether the store cannot be reached, and the session is a temporary one. */
export function isDegraded(request: Request): boolean;

/** What visitors should read while their sessions are temporary, as HTML; nothing while all is well. */
export function banner(request: Request): string;

/** What the visitor changed without the store and is not in the session, with `null` for what was removed; `null` if nothing. */
export function kept(request: Request): Record<string, unknown> | null;

/** Takes that into the session. Members of objects and arrays are united; where both have a value, the kept one wins. */
export function mergeKept(request: Request): void;

/** Forgets it. */
export function dropKept(request: Request): void;
