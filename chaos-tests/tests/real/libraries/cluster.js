// Writes and reads KEYS sessions with the cluster client of the library that is named.

import { Cluster } from "ioredis";
import { createCluster } from "redis";

const { PORT, KEYS } = process.env;
const library = process.argv[2];
const client = library === "ioredis"
  ? new Cluster([{ host: "127.0.0.1", port: PORT }])
  : await createCluster({ rootNodes: [{ url: `redis://127.0.0.1:${PORT}` }] }).connect();

let found = 0;
for (let key = 0; key < KEYS; key++) {
  await client.set(`${library}:${key}`, "apples");
  found += (await client.get(`${library}:${key}`)) === "apples";
}
console.log(found);
await (library === "ioredis" ? client.quit() : client.close());
