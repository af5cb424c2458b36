// What the Node.js sites share.

import { RedisStore } from "connect-redis";
import { createClient, createClientPool } from "redis";
import { SojournStore } from "sojourn-session";

const { CONNECTIONS, REDIS_URL, SOJOURN_NODES } = process.env;

export const connect = () =>
  (CONNECTIONS === "Pool" ? createClientPool : createClient)({ url: REDIS_URL })
    .on("error", (error) => console.error(error.message))
    .connect();

export const openStore = async () =>
  CONNECTIONS === "Package" ? new SojournStore({ nodes: SOJOURN_NODES }) : new RedisStore({ client: await connect() });

export const port = Number(process.env.PORT);
export const secret = "a secret of the tests, which is long enough for all of them";

export const announce = () => console.log(`listening on http://127.0.0.1:${port}`);
