// What the transports have in common, and the one that works everywhere: `fetch`.

/** One attempt of a call. */
export interface HttpRequest {
  method: string;
  server: string;
  /** `/v1/spaces/…`, or nothing for the default space. */
  space: string;
  /** With its parameters, if it has some. */
  path: string;
  headers: Record<string, string>;
  body?: string;
  /** Whether a successful response has no end. */
  isStream?: boolean;
}

/** What has come back: the `text` of a whole response, the `value` that was a part of one, or a `stream`. */
export interface HttpResponse {
  status: number;
  text: string;
  value?: any;
  stream?: ReadableStream<Uint8Array>;
  /** The header `Retry-After`. */
  retryAfter?: string | null;
  /** The header `Willow-Cluster`. */
  cluster?: string | null;
}

/** Sends one request. It follows no redirects, and rejects as soon as it is cancelled. */
export type Transport = (request: HttpRequest, cancellation: Cancellation) => Promise<HttpResponse>;

/** For transports that do not decompress. A request without this header allows any coding (RFC 9110, 12.5.3). */
export const uncompressed = { "Accept-Encoding": "identity" };

/** Ends one attempt. In Node.js, an `AbortController` costs a large part of the CPU time of a request. */
export class Cancellation {
  isCancelled = false;
  reason: any;
  private listener?: (reason: any) => void;

  cancel(reason: unknown): void {
    if (this.isCancelled) return;
    this.isCancelled = true;
    this.reason = reason;
    this.listener?.(reason);
  }

  /** Replaces the listener, because an attempt waits for one thing at a time. */
  onCancel(listener: (reason: any) => void): void {
    this.listener = listener;
    if (this.isCancelled) listener(this.reason);
  }
}

export function fetchTransport(send: typeof fetch): Transport {
  return async ({ method, server, space, path, headers, body, isStream }, cancellation) => {
    const controller = new AbortController();
    cancellation.onCancel((reason) => controller.abort(reason));
    const init = { method, headers, body, signal: controller.signal, redirect: "error", cache: "no-store" } as const;
    const response = await send(`${server}${space}${path}`, init);
    const { status, ok } = response;
    // The `fetch` of a test may leave the headers out.
    const cluster = response.headers?.get("Willow-Cluster");
    if (isStream && ok) return { status, text: "", stream: response.body!, cluster };
    const retryAfter = ok ? undefined : response.headers.get("Retry-After");
    return { status, text: await response.text(), retryAfter, cluster };
  };
}
