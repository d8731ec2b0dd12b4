// Adapts a handler to node:http, and to frameworks that are built on it.

import { reasonOf } from "../../workers/failures.js";
import { textResponse } from "./response.js";

/** The parts of an `IncomingMessage` that the adapter reads. Frameworks add the last two. */
export interface NodeRequest extends AsyncIterable<Uint8Array> {
  method?: string;
  headers: Record<string, string | string[] | undefined>;
  readonly readableDidRead: boolean;
  rawBody?: unknown;
  body?: unknown;
}

/** The parts of a `ServerResponse` that the adapter calls. */
export interface NodeResponse {
  statusCode: number;
  setHeader(name: string, value: string): unknown;
  end(body: Uint8Array): unknown;
  once(event: "close", listener: () => void): unknown;
}

/**
 * Makes a listener for `node:http`, Express or Cloud Functions from `app.handler(…)`. The signature covers the raw body, so no
 * JSON parser may run before it, unless that keeps `rawBody`.
 */
export function toNodeHandler(
  handler: (request: Request) => Promise<Response>,
): (request: NodeRequest, response: NodeResponse) => Promise<void> {
  return async (incoming, outgoing) => {
    const closed = new AbortController();
    outgoing.once("close", () => closed.abort());
    let response: Response;
    let request: Request | undefined;
    try {
      request = requestOf(incoming, closed.signal);
      response = await handler(request);
    } catch (error) {
      // A rejected listener would end the process, for example after a disconnect during the upload.
      response = textResponse(500, reasonOf(error, false));
    }
    // This also keeps `request` alive until here: once it is collected, its signal no longer follows ours.
    if (request?.signal.aborted) return;
    outgoing.statusCode = response.status;
    response.headers.forEach((value, name) => outgoing.setHeader(name, value));
    outgoing.end(new Uint8Array(await response.arrayBuffer()));
  };
}

function requestOf(incoming: NodeRequest, signal: AbortSignal): Request {
  const { method } = incoming;
  // HTTP/2 has pseudo-headers, such as `:path`.
  const pairs = Object.entries(incoming.headers).filter(([name, value]) => value !== undefined && !name.startsWith(":"));
  const headers = pairs.map(([name, value]): [string, string] => [name, String(value)]);
  const init = { method, headers, signal, body: method === "POST" ? bodyOf(incoming) : undefined, duplex: "half" };
  return new Request("http://localhost/", init);
}

function bodyOf(incoming: NodeRequest): BodyInit {
  const raw = incoming.rawBody ?? (incoming.readableDidRead ? incoming.body : streamOf(incoming));
  if (typeof raw === "string" || ArrayBuffer.isView(raw) || raw instanceof ReadableStream) return raw as BodyInit;
  throw new TypeError("the raw body is gone; mount the handler before express.json(), or keep the bytes in request.rawBody");
}

function streamOf(incoming: NodeRequest): ReadableStream<Uint8Array> {
  let chunks: AsyncIterator<Uint8Array> | undefined;
  const next = () => (chunks ??= incoming[Symbol.asyncIterator]()).next();
  const source: UnderlyingDefaultSource<Uint8Array> = {
    async pull(controller) {
      const { done, value } = await next();
      if (done) controller.close();
      else controller.enqueue(value);
    },
    // The rest is discarded. Destroying the request, as `Readable.toWeb` does, would lose the response.
    async cancel() {
      while (!(await next()).done);
    },
  };
  return new ReadableStream(source, { highWaterMark: 0 });
}
