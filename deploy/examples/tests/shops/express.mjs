// The pages of shops.mjs in Express. The importer adds the session middleware to `app`, and then calls `open`.

import { promisify } from "node:util";
import express from "express";

const SAVE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('set', KEYS[2], ARGV[2], 'EX', 3600) end";
const UNLOCK = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end";

export const app = express();

/** express-session responds even if its own save fails. */
const save = ({ session }) => promisify(session.save).call(session);

/** Without a `client` the shop has no orders. */
export function open(client) {
  const ordersOf = async (user) => JSON.parse((await client?.get(`{${user}}orders`)) ?? "[]");

  app.get("/", async ({ session: { user = null, cart = [] } }, response) => response.json({ user, cart, orders: await ordersOf(user) }));

  app.get("/login/:user", async (request, response) => {
    await promisify(request.session.regenerate).call(request.session);
    request.session.user = request.params.user;
    await save(request);
    response.json({ user: request.session.user });
  });

  app.get("/cart/:item", async (request, response) => {
    request.session.cart = [...(request.session.cart ?? []), request.params.item];
    await save(request);
    response.json({ user: request.session.user ?? null });
  });

  app.get("/orders/:item", async ({ session: { user = null }, params: { item } }, response) => {
    const [lock, key] = [`{${user}}lock`, `{${user}}orders`];
    if (!(await client.set(lock, item, { NX: true, EX: 20 }))) return response.sendStatus(409);
    try {
      const isSaved = await client.eval(SAVE, { keys: [lock, key], arguments: [item, JSON.stringify([...(await ordersOf(user)), item])] });
      response.status(isSaved ? 200 : 409);
    } finally {
      await client.eval(UNLOCK, { keys: [lock], arguments: [item] });
    }
    response.json({ user });
  });

  app.listen(Number(process.env.PORT), "127.0.0.1");
}
