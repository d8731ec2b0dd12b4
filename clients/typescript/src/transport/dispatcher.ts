// The default transport. In Node.js, it calls the undici dispatcher that `fetch` itself would call, without the web streams
// around it. Connections, proxies (`setGlobalDispatcher`, `NODE_USE_ENV_PROXY`), CAs and tracing are therefore those of `fetch`.

import { type Cancellation, fetchTransport, type HttpResponse, type Transport, uncompressed } from "./http.js";
import { dispatcherKey, isFetchReplaced } from "./observers.js";

/** Version 1 of undici's `Dispatcher`. An incompatible version gets another global key. */
interface Dispatcher {
  dispatch(
    options: {
      origin: string;
      path: string;
      method: string;
      headers: Record<string, string>;
      body?: string;
      headersTimeout: number;
      bodyTimeout: number;
    },
    handler: ResponseReader,
  ): boolean;
}

// Other code may replace the global one later, for example to record traces.
const globalFetch = fetchTransport((...call) => fetch(...call));

const { undici, bun, deno } = globalThis.process?.versions ?? {};
const isNode = !!undici && !bun && !deno;

/** The statuses that `fetch` rejects with `redirect: "error"`. */
const redirects = [301, 302, 303, 307, 308];

export function defaultTransport(servers: string[]): Transport {
  const addresses = new Map(servers.map((server) => [server, split(new URL(server))]));
  return (request, cancellation) => {
    const dispatcher = request.isStream ? undefined : findDispatcher();
    if (!dispatcher) return globalFetch(request, cancellation);
    const { origin, prefix } = addresses.get(request.server)!;
    const { method, space, path, body } = request;
    // Firewalls often refuse a request without a user agent. This is the one of `fetch`.
    const headers = { "User-Agent": "node", ...uncompressed, ...request.headers };
    return new Promise((resolve, reject) => {
      const reader = new ResponseReader(cancellation, resolve, reject);
      // Each attempt has its own timer, so those of undici are off.
      dispatcher.dispatch(
        { origin, path: prefix + space + path, method, headers, body, headersTimeout: 0, bodyTimeout: 0 },
        reader,
      );
    });
  };
}

function split({ origin, pathname }: URL): { origin: string; prefix: string } {
  return { origin, prefix: pathname === "/" ? "" : pathname };
}

function findDispatcher(): Dispatcher | undefined {
  if (!isNode || isFetchReplaced()) return undefined;
  const globals = globalThis as { [dispatcherKey]?: Dispatcher };
  // Node.js loads undici when one of its classes is first used.
  if (!globals[dispatcherKey]) new Headers();
  return globals[dispatcherKey];
}

/** Compares with a name in lower case. Other names rarely have its length and first letter, and are not decoded. */
function isHeader(found: Buffer, name: string): boolean {
  if (found.length !== name.length || (found[0]! | 0x20) !== name.charCodeAt(0)) return false;
  return String(found).toLowerCase() === name;
}

/** Collects one response. undici calls its methods. */
class ResponseReader {
  private status = 0;
  private retryAfter?: string;
  private cluster?: string;
  private readonly chunks: Buffer[] = [];

  constructor(
    private readonly cancellation: Cancellation,
    private readonly resolve: (response: HttpResponse) => void,
    private readonly reject: (error: unknown) => void,
  ) {
    // undici cannot abort a request before it has a connection.
    cancellation.onCancel(reject);
  }

  onConnect(abort: () => void): void {
    this.cancellation.onCancel((reason) => {
      this.reject(reason);
      abort();
    });
  }

  onHeaders(status: number, headers: Buffer[]): boolean {
    this.status = status;
    for (let at = 0; at < headers.length; at += 2) {
      const name = headers[at]!;
      if (isHeader(name, "willow-cluster")) this.cluster = String(headers[at + 1]);
      else if (status >= 300 && isHeader(name, "retry-after")) this.retryAfter = String(headers[at + 1]);
    }
    return true;
  }

  onData(chunk: Buffer): boolean {
    this.chunks.push(chunk);
    return true;
  }

  onComplete(): void {
    const { status, chunks, retryAfter, cluster } = this;
    if (redirects.includes(status)) return this.reject(new Error("unexpected redirect"));
    const text = (chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks)).toString();
    this.resolve({ status, text, retryAfter, cluster });
  }

  onError(error: Error): void {
    // Programs look for the socket error where `fetch` puts it.
    this.reject(new TypeError("fetch failed", { cause: error }));
  }
}
