// Starts the shop. Only stores.js knows which store holds its sessions.
//
//   STORE=redis REDIS_URL=redis://127.0.0.1:6379 PORT=3000 npm start

import session from "express-session";
import { degradable } from "sojourn-session/degraded";
import { shop } from "./shop.js";
import { storeCalled } from "./stores.js";

const { DEGRADED, PORT = "3000", REDIS_URL, SECRET = "change me: openssl rand -hex 32 prints a good one", STORE = "sojourn" } = process.env;

const store = storeCalled(STORE, REDIS_URL);
const cookie = { sameSite: "lax", secure: "auto" };
const options = { cookie, resave: false, saveUninitialized: false, secret: SECRET, store: store.sessions };
const sessions = DEGRADED ? degradable(session, options, { onRecovery: DEGRADED }) : session(options);

const opened = store.open();
// A shop that goes on without its store also starts without it.
if (!DEGRADED) await opened;
const server = shop(sessions, store).listen(Number(PORT), "127.0.0.1", () => {
  console.log(`listening on http://127.0.0.1:${server.address().port}`);
});
