// A TCP proxy between a client and a server, which causes faults.

import { connect, createServer, type Socket } from "node:net";

import { Listening } from "./listening.js";

export class Proxy extends Listening {
  /** Whether the connection breaks as soon as the next reply comes. */
  losesReply = false;
  /** How late replies come, in ms. */
  delay = 0;
  /** The reply to all calls, instead of the server's. */
  always?: Uint8Array;
  /** Whether the client has sent `POST /v1/calls`. */
  sawBatch = false;
  /** Whether the server has responded with 413. */
  sawTooLarge = false;
  protected readonly listener = createServer((client) => this.connect(client));

  constructor(private readonly server: string) {
    super();
  }

  private connect(client: Socket): void {
    const { hostname, port } = new URL(this.server);
    const server = connect(Number(port), hostname);
    for (const [socket, other] of [
      [client, server],
      [server, client],
    ] as const) {
      socket.on("error", () => {});
      socket.on("close", () => other.destroy());
    }
    client.pipe(server);
    client.on("data", (part) => (this.sawBatch ||= part.includes("/v1/calls HTTP/")));
    server.on("data", (part) => {
      this.sawTooLarge ||= part.includes("HTTP/1.1 413");
      if (this.losesReply) {
        this.losesReply = false;
        client.destroy();
      } else if (this.always) {
        client.end(this.always);
      } else if (this.delay) {
        setTimeout(() => client.write(part), this.delay).unref();
      } else {
        client.write(part);
      }
    });
  }
}
