// express-session with the Node package or connect-redis.

import express from "express";
import session from "express-session";
import { announce, openStore, port, secret } from "./common.js";

const app = express();
app.use(express.json(), session({ store: await openStore(), secret, resave: false, saveUninitialized: false }));

app.get("/", (request, response) => response.json({ user: request.session.user ?? null }));

app.post("/login", (request, response, next) =>
  request.session.regenerate((error) => {
    if (error) return next(error);
    request.session.user = request.body.user;
    response.json({});
  }),
);

app.post("/logout", (request, response, next) => request.session.destroy((error) => (error ? next(error) : response.json({}))));

app.listen(port, "127.0.0.1", announce);
