// The options of a client, and of one call.

import type { Duration } from "../common/time.js";

/**
 * Says when a call is retried: only if the error may be temporary, and never if the retry could do the work twice.
 * Before each retry, the client waits a random time up to a bound that doubles, or as long as the server asks for.
 * With several servers, it tries each once before it waits. Then the shortest time counts that one of them has asked for.
 */
export interface RetryPolicy {
  /** How often to send a call. With 1, the client never retries one. The default is 5. */
  attempts: number;
  /** Longest first delay. The default is 50 ms. */
  firstDelay: Duration;
  /** Longest delay. If all servers ask for a longer one, the call fails. The default is 2 s. */
  maxDelay: Duration;
  /**
   * How long a call is retried while the cluster has no leader, or while one of several servers cannot be reached. The
   * number of attempts does not matter then. The default is 15 s.
   *
   * A waiting call is retried until its wait ends.
   */
  patience: Duration;
}

/** The options of a client. */
export interface Options {
  /** Proves who you are. It needs https, except on this machine. A function is asked before each call. */
  token?: string | (() => string | Promise<string>);
  /**
   * The CA of the servers, as a PEM file. The default is the CAs of Node.js. This needs Node.js. Browsers have their own
   * settings.
   */
  caFile?: string;
  /** A certificate that proves who you are, as a PEM file. This needs Node.js and `keyFile`. */
  certFile?: string;
  /** The private key of `certFile`, as a PEM file. */
  keyFile?: string;
  /** Only for clients that retry each other's requests: the server keeps the request ids of each name apart. */
  name?: string;
  /** How long a call may take in all, besides the time that it asks the server to wait. The default is 30 s. */
  timeout?: Duration;
  /** How long one of several servers may take, before the client asks the next one. The default is 10 s. */
  attemptTimeout?: Duration;
  /** When calls are retried. */
  retry?: Partial<RetryPolicy>;
  /** Replaces `fetch`, for example to record traces. Then each call is a request of its own. */
  fetch?: typeof fetch;
  /** Gets warnings, such as that of a worker that cannot reach the server. The default is `console.warn`. */
  warn?: (message: string, error?: unknown) => void;
}

/** The options of one call. */
export interface CallOptions {
  /** Ends the call. If it waits for something, the server hears of it at once. */
  signal?: AbortSignal;
}
