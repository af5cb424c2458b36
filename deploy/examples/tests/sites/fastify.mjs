import cookie from "@fastify/cookie";
import sessions from "@fastify/session";
import fastify from "fastify";
import { SojournStore } from "sojourn-session";

const store = new SojournStore({ nodes: process.env.REDIS_URL, userPath: "user" });
const app = fastify().register(cookie).register(sessions, { store, secret: "s".repeat(32), cookie: { secure: false } });
app.addContentTypeParser("application/x-www-form-urlencoded", { parseAs: "string" }, async (_, text) => new URLSearchParams(text));
app.get("/", async ({ session }) => ({ user: session.user ?? null, views: (session.views = (session.views ?? 0) + 1) }));
app.get("/login/:user", async (request) => {
  await request.session.regenerate();
  return (request.session.user = request.params.user);
});
app.get("/logout", ({ session }) => session.destroy().then(() => ""));
app.get("/devices", async ({ session }) => {
  return (await store.devices(session.user, session)).map(({ current, handle, region }) => `<li>region ${region} ${current ? "This device" : handle}`).join("");
});
app.post("/devices", async ({ body, session }) => {
  const end = body.get("end");
  if (end === "all") return store.revoke(session.user);
  return end === "others" ? store.logOutOthers(session.user, session) : store.logOutDevice(session.user, end);
});
await app.listen({ host: "127.0.0.1", port: Number(process.env.PORT) });
