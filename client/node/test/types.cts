// Compiled, not run: the declarations resolve from CommonJS.
import sojourn = require("sojourn-session");
import degraded = require("sojourn-session/degraded");

export const count: Promise<number> = new sojourn.SojournStore({ nodes: "redis://127.0.0.1:7401" }).length();
export const options: degraded.Degraded = { onRecovery: "ask" };
