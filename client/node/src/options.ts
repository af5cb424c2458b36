import type { ConnectionOptions } from "node:tls";
import type { SessionData } from "express-session";

export interface Serializer {
  parse(text: string): SessionData | Promise<SessionData>;
  stringify(session: SessionData): string;
}

export interface SojournStoreOptions {
  /** The nodes of the application's region, as `redis[s]://[user:password@]host[:port][/db]`: a list, or separated by commas. */
  nodes: string | readonly string[];
  /** A user or namespace, for URLs without one. */
  username?: string;
  /** The password, for URLs without one. */
  password?: string;
  /** Options of `tls.connect`, such as `ca`, `cert` and `key`. Needs `rediss://` URLs. */
  tls?: ConnectionOptions;
  /** Where sessions store their user, such as `passport.user`: the namespace's `user_path`. */
  userPath?: string;
  /** The time limit of an operation, retries included. The default of 30 000 outlasts a region failover. */
  timeoutMs?: number;
  /** How long a node may take to connect or answer a heartbeat. Default: 2000. */
  nodeTimeoutMs?: number;
  /** The most connections in use at once. Default: 256. */
  maxConnections?: number;
  /** The most unfinished operations; further ones fail at once. Default: 10 000. */
  maxPending?: number;
  /** Precedes the session id in keys. Default: `sess:`. */
  prefix?: string;
  /** Lifetime in seconds if the cookie has none (default: a day), or a function that gives every session's lifetime. */
  ttl?: number | ((session: SessionData) => number);
  /** Leaves expiry to the namespace's settings. */
  disableTTL?: boolean;
  /** Extends sessions only when they are saved. */
  disableTouch?: boolean;
  /** Keys per page of a listing. Default: 100. */
  scanCount?: number;
  /** Default: `JSON`. */
  serializer?: Serializer;
}

export interface Endpoint {
  /** `host:port`, safe to log. */
  address: string;
  host: string;
  port: number;
  database: number;
  username?: string;
  password?: string;
  tls?: ConnectionOptions;
}

export type Settings = Required<Omit<SojournStoreOptions, "nodes" | "username" | "password" | "tls">> & { endpoints: Endpoint[] };

/** Validates the options and fills in defaults. */
export function settingsOf(options: SojournStoreOptions): Settings {
  const urls = typeof options?.nodes === "string" ? options.nodes.split(",") : options?.nodes;
  if (!urls?.length) throw new TypeError('SojournStore opens its own connections: pass { nodes: ["redis://127.0.0.1:7401"] }');
  return {
    endpoints: urls.map((url, index) => endpointOf(url, `nodes[${index}]`, options)),
    userPath: options.userPath ?? "",
    timeoutMs: integer("timeoutMs", options.timeoutMs ?? 30_000),
    nodeTimeoutMs: integer("nodeTimeoutMs", options.nodeTimeoutMs ?? 2000),
    maxConnections: integer("maxConnections", options.maxConnections ?? 256, 2),
    maxPending: integer("maxPending", options.maxPending ?? 10_000),
    prefix: options.prefix ?? "sess:",
    ttl: typeof options.ttl === "function" ? options.ttl : integer("ttl", options.ttl ?? 86_400),
    disableTTL: options.disableTTL ?? false,
    disableTouch: options.disableTouch ?? false,
    scanCount: integer("scanCount", options.scanCount ?? 100),
    serializer: options.serializer ?? JSON,
  };
}

function integer(name: string, value: number, min = 1): number {
  // Longer timers fire at once.
  const max = 2 ** 31 - 1;
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  throw new TypeError(`${name} must be an integer from ${min} to ${max}, not ${value}`);
}

function endpointOf(text: string, name: string, options: SojournStoreOptions): Endpoint {
  // Errors leave out the URL, which may contain a password.
  const url = URL.parse(text);
  if (!url?.hostname || !/^rediss?:$/.test(url.protocol) || !/^(\/\d*)?$/.test(url.pathname)) {
    throw new TypeError(`${name} must have the form redis[s]://[user:password@]host[:port][/db]`);
  }
  const encrypted = url.protocol === "rediss:";
  if (options.tls && !encrypted) throw new TypeError(`tls is set, but ${name} is not encrypted: use rediss://`);
  const port = Number(url.port || 7401);
  return {
    address: `${url.hostname}:${port}`,
    host: url.hostname.replace(/^\[|\]$/g, ""),
    port,
    database: Number(url.pathname.slice(1)),
    username: decodeURIComponent(url.username) || options.username,
    password: decodeURIComponent(url.password) || options.password,
    tls: encrypted ? (options.tls ?? {}) : undefined,
  };
}
