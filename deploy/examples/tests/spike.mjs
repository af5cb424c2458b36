// Other users' saves, sent for ten seconds without waiting for replies. Prints how many were saved and refused.
//
//   node spike.mjs PORT DATABASE...

import { once } from "node:events";
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

const DURATION_MS = 10_000;
/** Shared among the databases. */
const CONNECTIONS = 200;
const SESSIONS = 1000;
/** Fewer than a bulk load sends at once, which would only be slowed down. */
const BATCH = 8;

const [port, ...databases] = process.argv.slice(2);
const encode = (...words) => `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`;
const saves = Array.from({ length: SESSIONS }, (_, index) => encode("SET", `other:${index}`, "x".repeat(500), "EX", "3600"));
const batches = Array.from({ length: SESSIONS / BATCH }, (_, index) => Buffer.from(saves.slice(index * BATCH, (index + 1) * BATCH).join("")));

/** Sends commands that each answer with OK, and waits for that. */
async function prepare(socket, commands) {
  socket.write(commands.join(""));
  const expected = "+OK\r\n".repeat(commands.length);
  let replies = "";
  const collect = (text) => (replies += text);
  socket.on("data", collect);
  while (replies.length < expected.length) await once(socket, "data");
  socket.off("data", collect);
  if (replies !== expected) throw new Error(`cannot prepare the spike: ${replies.replaceAll("+OK\r\n", "").slice(0, 200)}`);
}

const sockets = [];
for (const database of databases) {
  const own = Array.from({ length: Math.ceil(CONNECTIONS / databases.length) }, () => connect(Number(port), "127.0.0.1").setEncoding("latin1"));
  await Promise.all(own.map((socket) => prepare(socket, [encode("SELECT", database)])));
  // Saves of existing sessions have the same priority as the visitors' requests.
  await prepare(own[0], saves);
  sockets.push(...own);
}

const counts = { saved: 0, refused: 0 };
for (const socket of sockets) {
  socket.on("error", () => {}).on("data", (text) => {
    counts.saved += text.split("+OK").length - 1;
    counts.refused += text.split("-TRYAGAIN").length - 1;
  });
}
for (const end = performance.now() + DURATION_MS; performance.now() < end; await sleep(5)) {
  for (const socket of sockets) if (socket.writableLength === 0) socket.write(batches[Math.floor(Math.random() * batches.length)]);
}
for (const socket of sockets) socket.resetAndDestroy();
console.log(JSON.stringify(counts));
