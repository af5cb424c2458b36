// A link to a real node that breaks at a chosen command.

import { once } from "node:events";
import { connect, createServer } from "node:net";

export async function startProxy(t, url) {
  const sockets = [];
  let trap;
  const server = createServer((client) => {
    const node = connect(Number(new URL(url).port), "127.0.0.1");
    let isHeld = false;
    for (const socket of [client, node]) sockets.push(socket.on("error", () => {}));
    client.on("close", () => isHeld || node.destroy());
    node.on("close", () => client.destroy());
    node.on("data", (reply) => isHeld || client.write(reply));
    client.on("data", (request) => {
      if (!trap || !request.includes(`\r\n${trap.command}\r\n`)) return node.write(request);
      isHeld = true;
      trap.resolve({
        /** Lets the node run the command, even if the client has gone. The reply is lost. */
        deliver: () => (node.write(request), once(node, "data")),
        refuse: (error) => ((isHeld = false), client.write(`-${error}\r\n`)),
        disconnect: () => client.destroy(),
      });
      trap = undefined;
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return {
    url: `redis://127.0.0.1:${server.address().port}`,
    /** Holds back the next such command. */
    hold: (command) => new Promise((resolve) => (trap = { command, resolve })),
  };
}
