// Talks to the node.

const BASE = new URL("../v1/", import.meta.url);

/** What went wrong, and what to do about it. */
export class Problem extends Error {
  constructor(status, { error, mend }) {
    super(error);
    this.status = status;
    this.mend = mend ?? "";
  }
}

/** Asks for `/v1/<path>`: with a body it is sent, without one something is read. */
export async function ask(path, body, method = body ? "POST" : "GET") {
  const sent = body && { body: JSON.stringify(body), headers: { "Content-Type": "application/json" } };
  let response;
  try {
    response = await fetch(new URL(path, BASE), { method, ...sent });
  } catch {
    throw new Problem(0, { error: "The node is not responding.", mend: "Open the dashboard of another node." });
  }
  const answer = await response.json().catch(() => ({ error: `The node returned HTTP status ${response.status}.` }));
  if (!response.ok) throw new Problem(response.status, answer);
  return answer;
}

/** Who is looking. Nodes without users let everybody do everything who reaches them. */
export async function whoami() {
  try {
    return await ask("me");
  } catch (problem) {
    if (problem.status === 404) return { user: null, role: "admin" };
    throw problem;
  }
}

/** A JSON merge patch (RFC 7396): `null` removes. */
export function merge(old, patch) {
  if (patch === null || typeof patch !== "object" || Array.isArray(patch)) return patch;
  const merged = old && typeof old === "object" && !Array.isArray(old) ? { ...old } : {};
  for (const [name, value] of Object.entries(patch)) {
    if (value === null) delete merged[name];
    else merged[name] = merge(merged[name], value);
  }
  return merged;
}

/** Calls `show` with the whole picture whenever it changes, and `lost` once when the connection ends. */
export function watch(show, lost) {
  const url = new URL("live", BASE);
  url.protocol = url.protocol.replace("http", "ws");
  const socket = new WebSocket(url);
  let picture;
  socket.onmessage = ({ data }) => {
    picture = merge(picture, JSON.parse(data));
    show(picture);
  };
  socket.onclose = lost;
}
