// Starts the applications, and visits them as a browser would.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { openSync } from "node:fs";
import { connect, createServer } from "node:net";
import { until } from "./cluster.mjs";

/** Each has a namespace of its name, whose database is `db`. */
export const SITES = [
  { name: "express", command: "node express/server.js", preset: "express --user-path user", takesAllNodes: true },
  { name: "fastify", command: "node sites/fastify.mjs", preset: "express --user-path user", takesAllNodes: true },
  { name: "passport", command: "node sites/passport.mjs", preset: "express" },
  { name: "django", command: "venv/bin/python django/app.py", preset: "django", takesAllNodes: true },
  { name: "flask", command: "venv/bin/python flask/app.py", preset: "flask", takesAllNodes: true },
  { name: "flask-session", command: "venv/bin/python sites/flask_site.py", preset: "flask" },
  { name: "laravel", command: "php -S 127.0.0.1:$PORT laravel/index.php", preset: "laravel" },
  { name: "php", command: "php -S 127.0.0.1:$PORT sites/plain.php", preset: "php" },
].map((site, index) => ({ ...site, db: index + 1 }));

export async function createNamespaces(cluster) {
  for (const { name, db, preset } of SITES) await cluster.admin(`namespace create ${name} --db ${db} --framework ${preset} --label-paths browser=browser`);
}

/** Starts a server that listens on $PORT, and returns that port. The server ends with this process. */
export async function serve(name, command, variables) {
  const probe = createServer().listen(0, "127.0.0.1");
  await once(probe, "listening");
  const { port } = probe.address();
  await once(probe.close(), "close");
  const log = openSync(`${name}.log`, "w");
  const child = spawn("sh", ["-c", `exec ${command}`], { env: { ...process.env, ...variables, PORT: port }, stdio: ["ignore", log, log] });
  child.unref();
  process.setMaxListeners(0).once("exit", () => child.kill());
  await until(`${name} to listen`, () => {
    assert.equal(child.exitCode, null, `see ${name}.log`);
    const socket = connect(port, "127.0.0.1");
    return once(socket, "connect").then(() => socket.destroy(), () => false);
  });
  return port;
}

/** One browser. Change `port` to send it to another region. */
export class Visitor {
  #cookies = new Map();

  constructor(site, port) {
    Object.assign(this, { site, port });
  }

  async request(path, form) {
    const headers = { connection: "close", cookie: [...this.#cookies.values()].join("; ") };
    const post = form && { method: "POST", body: new URLSearchParams(form) };
    const response = await fetch(`http://127.0.0.1:${this.port}${path}`, { headers, redirect: "manual", ...post });
    for (const cookie of response.headers.getSetCookie()) this.#cookies.set(cookie.split("=")[0], cookie.split(";")[0]);
    const text = await response.text();
    assert.ok(response.status < 400, `${this.site.name} ${path}: ${response.status} ${text}`);
    return text;
  }

  async logIn(user) {
    await (this.site.name === "express" ? this.request("/login", { user }) : this.request(`/login/${user}`));
    return this;
  }

  /** Another browser with the same cookies. */
  clone() {
    const clone = new Visitor(this.site, this.port);
    clone.#cookies = new Map(this.#cookies);
    return clone;
  }

  /** Saves the session, and returns its user and its number of views. */
  async visit() {
    return JSON.parse(await this.request("/"));
  }

  /** The current device has no handle. */
  async devices() {
    const rows = (await this.request("/devices")).split("<li>").slice(1);
    return rows.map((row) => ({ region: /region (\w+)/.exec(row)[1], handle: /\b[0-9a-f]{32}\b/.exec(row)?.[0] }));
  }

  /** Submits the form of the devices page with a handle, "others" or "all". */
  async end(end) {
    const hidden = (await this.request("/devices")).matchAll(/type="hidden" name="(\w+)" value="(\w+)"/g);
    await this.request("/devices", [...[...hidden].map((match) => match.slice(1)), ["end", end]]);
  }
}
