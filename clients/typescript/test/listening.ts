// What the proxies of the tests have in common.

import type { AddressInfo, Server, Socket } from "node:net";

/** Listens on a free port of loopback. */
export abstract class Listening {
  url = "";
  protected abstract readonly listener: Server;
  private readonly sockets = new Set<Socket>();

  async start(): Promise<this> {
    this.listener.on("connection", (socket) => {
      this.sockets.add(socket);
      socket.on("close", () => this.sockets.delete(socket));
    });
    await new Promise<void>((resolve) => this.listener.listen(0, "127.0.0.1", resolve));
    this.url = `http://127.0.0.1:${(this.listener.address() as AddressInfo).port}`;
    return this;
  }

  /** Also breaks the connections of all clients. */
  stop(): void {
    this.listener.close();
    for (const socket of this.sockets) socket.destroy();
  }
}
