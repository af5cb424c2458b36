// Express with Passport on connect-redis, without the Node package.

import { RedisStore } from "connect-redis";
import express from "express";
import session from "express-session";
import passport from "passport";
import { createClientPool } from "redis";

const client = createClientPool({ url: process.env.REDIS_URL, disableOfflineQueue: true, RESP: 3 });
await client.on("error", () => {}).connect();
passport.serializeUser((user, done) => done(null, user));
passport.deserializeUser((user, done) => done(null, user));
const app = express().use(express.urlencoded());
app.use(session({ store: new RedisStore({ client }), secret: "test", resave: false, saveUninitialized: false }), passport.session());
app.get("/", ({ session, user = null }, response, next) => {
  session.views = (session.views ?? 0) + 1;
  session.save((error) => (error ? next(error) : response.json({ user, views: session.views })));
});
app.get("/login/:user", (request, response, next) => request.login(request.params.user, (error) => (error ? next(error) : response.end())));
app.get("/logout", (request, response, next) => request.logout((error) => (error ? next(error) : response.end())));
app.get("/devices", async ({ sessionID, user }, response) => {
  const devices = await client.sendCommand(["SOJOURN.SESSIONS", user, "CURRENT", `sess:${sessionID}`]);
  response.send(devices.map(({ current, handle, region }) => `<li>region ${region} ${current ? "This device" : handle}`).join(""));
});
app.post("/devices", async ({ body: { end }, sessionID, user }, response) => {
  const selection = end === "others" ? ["EXCEPT", `sess:${sessionID}`] : ["HANDLE", end];
  response.json(await client.sendCommand(end === "all" ? ["SOJOURN.REVOKE", user] : ["SOJOURN.LOGOUT", user, ...selection]));
});
app.listen(Number(process.env.PORT), "127.0.0.1");
