// An HTTP proxy that notes requests, and can answer them itself. Unlike a `fetch` of a test, the client does not know of it.

import { Agent, createServer, type IncomingHttpHeaders, type IncomingMessage, request } from "node:http";
import { text } from "node:stream/consumers";

import { Listening } from "./listening.js";

export interface Seen {
  path: string;
  headers: IncomingHttpHeaders;
  body: any;
  /** Whether it is answered, or the client has hung up. */
  hasEnded: boolean;
}

export type Reply = { status: number; text: string } | "hang up";

export const problem = (status: number, code: string, facts: object = {}): Reply => ({
  status,
  text: JSON.stringify({ status, code, detail: "", retryable: false, ...facts }),
});

export class Relay extends Listening {
  seen: Seen[] = [];
  /** Decides what becomes of a request. `pass` sends it to the server. */
  handle: (seen: Seen, pass: () => Promise<Reply>) => Reply | Promise<Reply> = (_, pass) => pass();
  private readonly agent = new Agent({ keepAlive: true });
  protected readonly listener = createServer(async (incoming, outgoing) => {
    const gone = new AbortController();
    const body = await text(incoming).catch(() => "");
    const seen = { path: incoming.url!, headers: incoming.headers, body: body && JSON.parse(body), hasEnded: false };
    this.seen.push(seen);
    outgoing.on("close", () => {
      seen.hasEnded = true;
      if (!outgoing.writableEnded) gone.abort();
    });
    const reply = await this.handle(seen, () => this.pass(incoming, body, gone.signal).catch(() => "hang up" as const));
    if (reply === "hang up") outgoing.destroy();
    else outgoing.writeHead(reply.status).end(reply.text);
  });

  constructor(private readonly server: string) {
    super();
    // Otherwise, it could close a connection under a request after the machine has stood still.
    this.listener.keepAliveTimeout = 0;
  }

  override stop(): void {
    super.stop();
    this.agent.destroy();
  }

  /** Returns the requests whose path ends like this. */
  to(end: string): Seen[] {
    return this.seen.filter(({ path }) => path.endsWith(end));
  }

  private async pass({ url, method, headers }: IncomingMessage, body: string, signal: AbortSignal): Promise<Reply> {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const options = { method, headers, signal, agent: this.agent };
      request(`${this.server}${url}`, options, resolve).on("error", reject).end(body);
    });
    return { status: response.statusCode!, text: await text(response) };
  }
}

/** A promise that a test resolves. */
export function gate(): { opened: Promise<void>; open: () => void } {
  let open = () => {};
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { opened, open };
}

/** Returns 0, 1, 2, and so on. */
export function upTo(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index);
}
