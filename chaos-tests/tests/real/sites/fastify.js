// @fastify/session with the Node package or connect-redis. By default it saves the session on every page view.
// It stays at 11.1: the comparison with Redis runs on connect-redis, which lacks the `compareAndSet` that 11.2 needs.

import cookie from "@fastify/cookie";
import session from "@fastify/session";
import fastify from "fastify";
import { announce, openStore, port, secret } from "./common.js";

const app = fastify();
app.register(cookie);
app.register(session, { store: await openStore(), secret, saveUninitialized: false, cookie: { secure: false } });

app.get("/", async (request) => ({ user: request.session.get("user") ?? null }));

app.post("/login", async (request) => {
  await request.session.regenerate();
  request.session.set("user", request.body.user);
  return {};
});

app.post("/logout", async (request) => {
  await request.session.destroy();
  return {};
});

await app.listen({ port, host: "127.0.0.1" });
announce();
