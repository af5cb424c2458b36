// Compiled, not run: the declarations fit both frameworks.
import fastifySession from "@fastify/session";
import express from "express";
import session from "express-session";
import fastify from "fastify";
import { SojournStore } from "sojourn-session";
import { degradable } from "sojourn-session/degraded";

const store = new SojournStore({ nodes: ["redis://127.0.0.1:7401"] });
express().use(session({ store, secret: "" }), degradable(session, { store, secret: "" }));
fastify().register(fastifySession, { store, secret: "" });
export const ids: string[] = (await store.sessionsOf(7)).map(({ id }) => id);
// @ts-expect-error -- nodes is required
new SojournStore({});
