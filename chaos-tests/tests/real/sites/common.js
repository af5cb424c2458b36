// What the Node.js sites share. Like most applications, each has one Redis connection for all its requests.

import { createClient } from "redis";

export const client = await createClient({ url: process.env.REDIS_URL }).connect();
export const port = Number(process.env.PORT);
export const secret = "a secret of the tests, which is long enough for all of them";

export const announce = () => console.log(`listening on http://127.0.0.1:${port}`);
