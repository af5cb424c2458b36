// One site on each framework. A test supplies the handler of each request.

import assert from "node:assert/strict";
import { once } from "node:events";
import { promisify } from "node:util";
import fastifyCookie from "@fastify/cookie";
import fastifySession from "@fastify/session";
import express from "express";
import session from "express-session";
import fastify from "fastify";
import earlierFastifySession from "fastify-session-11.1";
import { degradable } from "sojourn-session/degraded";

const OPTIONS = { secret: "s".repeat(32), resave: false, saveUninitialized: false, cookie: { secure: false, maxAge: 3_600_000 } };

async function onExpress(middleware, handle) {
  const app = express().use(middleware, async (request, response) => response.json(await handle(request)));
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");
  return server;
}

async function onFastify(plugin, store, handle) {
  const app = fastify().register(fastifyCookie).register(plugin, { ...OPTIONS, store });
  await app.get("/", handle).listen({ host: "127.0.0.1", port: 0 });
  return app.server;
}

export const FRAMEWORKS = {
  express: (store, handle) => onExpress(session({ ...OPTIONS, store }), handle),
  degradable: (store, handle) => onExpress(degradable(session, { ...OPTIONS, store }, { patienceMs: 120_000 }), handle),
  fastify: (store, handle) => onFastify(fastifySession, store, handle),
  "fastify-11.1": (store, handle) => onFastify(earlierFastifySession, store, handle),
};

export const call = (request, method) => promisify(request.session[method]).call(request.session);

export async function startSite(t, framework, store) {
  const handlers = [];
  const server = await FRAMEWORKS[framework](store, async (request) => {
    await handlers[request.query.handler](request);
    return { ...request.session, cookie: undefined, __fastifySessionMetadata: undefined };
  });
  t.after(() => server.close().closeAllConnections());

  async function visit(cookie, handler = () => {}) {
    const url = `http://127.0.0.1:${server.address().port}/?handler=${handlers.push(handler) - 1}`;
    const response = await fetch(url, { headers: { cookie, connection: "close" } });
    const body = await response.text();
    assert.equal(response.status, 200, body);
    return { fields: JSON.parse(body), headers: response.headers, cookie: response.headers.getSetCookie()[0]?.split(";")[0] };
  }

  return {
    visit,
    view: async (cookie) => (await visit(cookie)).fields,
    logout: (cookie) => visit(cookie, (request) => call(request, "destroy")),
    async login(user, cookie = "") {
      const response = await visit(cookie, async (request) => {
        await call(request, "regenerate");
        request.session.user = user;
      });
      return response.cookie;
    },
  };
}
