// Better Auth with sessions in Redis. Its users are in memory, and passwords are not hashed, which would outweigh the store.

import { betterAuth } from "better-auth";
import { memoryAdapter } from "better-auth/adapters/memory";
import { fromNodeHeaders } from "better-auth/node";
import express from "express";
import { announce, connect, port, secret } from "./common.js";

const client = await connect();
const auth = betterAuth({
  baseURL: `http://127.0.0.1:${port}`,
  secret,
  database: memoryAdapter({ user: [], account: [], session: [], verification: [] }),
  emailAndPassword: {
    enabled: true,
    autoSignIn: false,
    password: { hash: async (password) => password, verify: async ({ hash, password }) => hash === password },
  },
  secondaryStorage: {
    get: (key) => client.get(key),
    set: (key, value, seconds) => client.set(key, value, seconds ? { EX: seconds } : {}),
    delete: (key) => client.del(key),
  },
  telemetry: { enabled: false },
});

const app = express();
const known = new Set();
app.use(express.json());

app.get("/", async (request, response) => {
  const session = await auth.api.getSession({ headers: fromNodeHeaders(request.headers) });
  response.json({ user: session?.user.name ?? null });
});

app.post("/login", async (request, response) => {
  const name = request.body.user;
  const body = { email: `${name}@example.com`, password: "the same for all" };
  if (!known.has(name)) await auth.api.signUpEmail({ body: { ...body, name } });
  known.add(name);
  const { headers } = await auth.api.signInEmail({ body, returnHeaders: true });
  response.set("Set-Cookie", headers.getSetCookie()).json({});
});

app.post("/logout", async (request, response) => {
  await auth.api.signOut({ headers: fromNodeHeaders(request.headers) });
  response.json({});
});

app.listen(port, "127.0.0.1", announce);
