// Sends calls: to several servers, again if that is safe, and with the same request id.

import { NoAnswerError, QueryError, refusal, RefusedError, ReplyError, ServerError, WillowError } from "../common/errors.js";
import { parse, stringify } from "../common/json.js";
import { explain, ownOptions, withNames } from "../common/names.js";
import { afterSteps, milliseconds, onAbort, sleep } from "../common/time.js";
import type { ParseQueryReply, Problem, Query } from "../common/types.js";
import { CallBatcher } from "./batching.js";
import type { Call } from "./call.js";
import { headerOf } from "./context.js";
import { type QueryHints, queryWarnings, withCallContext } from "./diagnostics.js";
import { defaultTransport } from "./dispatcher.js";
import { Cancellation, fetchTransport, type HttpRequest, type HttpResponse, type Transport } from "./http.js";
import { tlsTransport } from "./node.js";
import { withLineage } from "./lineage.js";
import { areRequestsObserved, untraced } from "./observers.js";
import type { CallOptions, Options } from "./options.js";
import { routeOf, searchOf } from "./routes.js";
import { type FetchMap, refreshTimeout, Servers } from "./servers.js";

/** A failed attempt. */
interface Failure {
  error: WillowError;
  /** Nothing was sent, so the call had no effect. */
  isUnsent?: boolean;
  /** Perhaps no server has had the call, because its address is wrong, for example. */
  mayBeLost?: boolean;
  /** How long a server or a proxy asks to wait, in ms. */
  retryAfter?: number;
}

/** A response to a call that waits: its time has not come yet. The call must be sent again, and keeps its position in the wait queue. */
const stillWaiting = "still waits";

/**
 * If a call that waits breaks after this time, it was not in trouble before: a proxy ends long calls. Servers
 * without a leader answer within 8 s. In ms.
 */
const quietTime = 9000;

/** The shortest time between two calls of the same wait, in ms, in case a server says at once that the call still waits. */
export const waitPause = 100;

/**
 * The longest pause between two attempts of a waiting call, in ms. Servers keep its position for 15 s, but others go first in
 * the meantime.
 */
export const queuedPause = 2000;

/** This is longer than a server needs to restart, in ms. */
const longOutage = 15_000;

/** How long a client is quiet after it has warned of an outage, in ms. Many calls notice it at the same time. */
const warnEvery = 60_000;

/** What Node.js says if a connection breaks while the server has the call. */
const brokenCodes = /^(ECONNRESET|EPIPE|HPE_|UND_ERR_(?!CONNECT))/;

/** What Node.js says if it does not know who has signed the certificate of a server. */
const unknownCa = /SELF_SIGNED_CERT|UNABLE_TO_(GET_ISSUER_CERT|VERIFY_LEAF)/;

/** Browsers do not say why a call has failed. If it took longer than this, a server had it, in ms. */
const shortCall = 1000;

/** What has happened to a call since it was last waiting without errors. */
interface RetryState {
  /** How many times it has failed. */
  attempts: number;
  since: number;
  /** Whether the call waits, and a server has had it. So it has a position in the wait queue, and to give up would lose this position. */
  isQueued: boolean;
  /** The shortest time that a server of this round has asked for, in ms. */
  shortest: number;
}

/** How many texts of queries a client remembers. Programs have few, unless they write values into them. */
const maxQueries = 256;

/** How long to wait for work in the background at the end, in ms. */
const closeTimeout = 15_000;

/** Lets the error of a call name the options of `lock`, `hold` and `worker`, which the API does not know. */
export async function withOwnOptions<T>(call: Promise<T>): Promise<T> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof RefusedError) {
      const { problem } = error;
      error.message = `${error.code}: ${explain(problem, ownOptions)}`;
      // An error that is made again from the problem says the same.
      if (problem.advice) problem.advice = withNames(problem.advice, ownOptions);
    }
    throw error;
  }
}

/** Everything that a client shares with its sub-clients. */
export class Core {
  space = "";
  isStale = false;
  /** Whether its calls are polls and heartbeats, which would flood a tracer. */
  isUntraced = false;
  timeout: number;
  attemptTimeout: number;
  /** An attempt does not time out before so many iterations of the event loop. */
  timeoutSteps = 1;
  /**
   * A wait can take days, but consists of calls that take so many seconds. So proxies do not end them, and the client
   * notices if a server is gone.
   */
  waitPart = 25;
  readonly warn: (message: string, error?: unknown) => void;
  /** The leases that are being renewed. Only `Lease` reads them. */
  readonly leases = new Set<unknown>();
  /** When workers may watch their items again, after a server did not know this call. */
  readonly watches = { notBefore: 0 };
  private readonly warnings = { quietUntil: 0 };
  private readonly servers: Servers;
  private readonly transport: Transport;
  private readonly batcher: CallBatcher;
  private readonly retry: { attempts: number; firstDelay: number; maxDelay: number; patience: number };
  /** The name is chosen on first use, because Cloudflare Workers have no random numbers while a module loads. */
  private readonly random: { name?: string } = {};
  private readonly queryCache = new Map<string, Query>();
  private readonly warnedQueries = new Set<string>();
  private readonly background = new Set<Promise<void>>();

  constructor(
    servers: string,
    private readonly options: Options,
  ) {
    const urls = servers.split(",").map((url) => url.trim().replace(/\/+$/, ""));
    for (const url of urls) checkUrl(url, options.token !== undefined);
    this.servers = new Servers(urls);
    this.transport = withLineage(transportOf(urls, options));
    this.batcher = new CallBatcher(this.transport, () => !!options.fetch || areRequestsObserved());
    this.timeout = milliseconds(options.timeout ?? "30s");
    this.attemptTimeout = milliseconds(options.attemptTimeout ?? "10s");
    this.warn = options.warn ?? ((message, error) => console.warn(`willow: ${message}`, error ?? ""));
    const { attempts = 5, firstDelay = 50, maxDelay = "2s", patience = "15s" } = options.retry ?? {};
    const [first, max, patient] = [firstDelay, maxDelay, patience].map(milliseconds) as [number, number, number];
    this.retry = { attempts, firstDelay: first, maxDelay: max, patience: patient };
  }

  /** Returns a copy with other fields, and with the same connections. */
  with(fields: Partial<Core>): Core {
    return Object.assign(Object.create(Core.prototype), this, fields);
  }

  get urls(): string[] {
    return this.servers.urls;
  }

  /** Whether calls that are ready together leave in one request. */
  get isBatching(): boolean {
    return this.batcher.isEnabled(this.servers.current);
  }

  /** Warns of an outage, but not again and again. */
  warnThrottled(message: string): void {
    if (performance.now() < this.warnings.quietUntil) return;
    this.warnings.quietUntil = performance.now() + warnEvery;
    this.warn(message);
  }

  /** Says once what may be wrong with a query that finds nothing. */
  warnOfEmptyQuery(what: string, reply: QueryHints): void {
    for (const warning of queryWarnings(reply)) {
      const text = `${what}: ${warning}`;
      if (this.warnedQueries.has(text) || this.warnedQueries.size >= maxQueries) continue;
      this.warnedQueries.add(text);
      this.warn(text);
    }
  }

  /** Reads something in a space. */
  read(operation: string, path: string[], body: unknown, options: CallOptions): Promise<any> {
    const { signal, ...parameters } = options;
    return this.call({
      operation,
      path,
      body,
      parameters: { ...parameters, consistency: this.isStale ? "stale" : undefined },
      signal,
    });
  }

  /** Sends a call that is safe to retry, so it needs no request id. */
  repeatable(
    operation: string,
    path: string[],
    body: unknown,
    { signal }: CallOptions,
    parameters: Record<string, unknown> = {},
  ): Promise<any> {
    return this.call({ operation, path, body, parameters, signal });
  }

  /** Makes a change. The server recognizes a retry by its request id, and gives the recorded response. */
  change(operation: string, path: string[], body: any, options: CallOptions & { ifRevision?: number }): Promise<any> {
    const { signal, ifRevision, ...parameters } = options;
    const key = requestId(body);
    return this.call({ operation, path, body, parameters, ifRevision, signal, key, hasOwnId: !key });
  }

  /** Makes a change that the server may grant, perhaps after a wait. */
  grant(operation: string, path: string[], body: any, { signal }: CallOptions): Promise<any> {
    const key = requestId(body);
    return this.call({ operation, path, body, signal, isGrant: true, key, hasOwnId: !key });
  }

  async call(call: Call): Promise<any> {
    if (waitOf(call) || call.parameters?.wait_ms) call.within = headerOf(this, call);
    if (mayHaveQuery(call.body)) call.body = await this.withQueries(call.body);
    try {
      return valueOf(await this.send(call));
    } catch (error) {
      if (call.isGrant && !call.hasOwnId && (call.hasLostResponse || !isDefiniteRefusal(error))) this.cancelRequest(call.key!);
      if (!(error instanceof SyntaxError)) throw error;
      throw new ReplyError(
        `unexpected response: ${error.message}; check that this is a Willow server of the same version`,
      );
    }
  }

  /** Sends a call without retries and without warnings. There is no response if it still waits. */
  async once(call: Call): Promise<any> {
    const url = this.serverFor(call);
    const result = await this.attempt(url, call, stringify(call.body), this.attemptTimeout + waitOf(call));
    if (result === stillWaiting) return undefined;
    if ("text" in result) return valueOf(result);
    if (isServersFault(result)) this.servers.leave(url, this.space);
    throw result.error;
  }

  /** Ends a call that will not be retried, and gives back what it was granted. */
  cancelRequest(key: string, hasOwnId = false): void {
    const body = { request_id: key };
    this.inBackground(() => this.send({ operation: "POST /v1/requests/cancel", path: [], body, hasOwnId }));
  }

  /** Does work that outlasts a call. If it fails, a lease ends by itself. */
  inBackground(work: () => Promise<unknown>): void {
    const running = work().then(
      () => {},
      () => {},
    );
    this.background.add(running);
    void running.finally(() => this.background.delete(running));
  }

  /** Waits until everything has been given back, but not for long. */
  async close(): Promise<void> {
    const done = new AbortController();
    await Promise.race([Promise.all(this.background), sleep(closeTimeout, done.signal)]);
    done.abort();
  }

  /** Replaces the texts of queries by what a server reads in them. */
  async withQueries(body: any): Promise<any> {
    if (typeof body === "string") return body ? this.parse(body) : undefined;
    if (!mayHaveQuery(body)) return body;
    return { ...body, query: await this.withQueries(body.query), next: await this.withQueries(body.next) };
  }

  private async parse(text: string): Promise<Query> {
    const known = this.queryCache.get(text);
    if (known) return known;
    const reply: ParseQueryReply = await this.repeatable("POST /v1/query/parse", [], { text }, {});
    if (!reply.query) {
      const { line, column, reason } = reply.mistake!;
      throw new QueryError(`the query ${JSON.stringify(text)}: line ${line}, column ${column}: ${reason}`);
    }
    if (this.queryCache.size >= maxQueries) this.queryCache.clear();
    this.queryCache.set(text, reply.query);
    return reply.query;
  }

  /** Sends a call until it succeeds, fails with an error that a retry cannot fix, or has used all attempts. */
  async send(call: Call): Promise<HttpResponse> {
    const wait = waitOf(call);
    const [count, began, total] = [this.servers.urls.length, performance.now(), this.timeout + wait];
    // The server does not divide the wait for an item group into parts.
    const part = call.operation === "POST /v1/item-groups/get" ? wait : Math.min(wait, this.waitPart * 1000);
    const attemptLimit = count > 1 || wait ? this.attemptTimeout + part : Infinity;
    const body = call.body === undefined ? undefined : stringify(call.body);
    const state: RetryState = { attempts: 0, since: began, isQueued: false, shortest: 0 };
    // The last error of a server that received the call. It says more than that another server is down.
    let received: WillowError | undefined;
    for (;;) {
      // The cluster remembers a waiting call, so the call can go on at another server. Its body must stay the same,
      // because the server recognizes the retry by it. Only our own time limit becomes shorter.
      const [sent, url] = [performance.now(), this.serverFor(call)];
      const result = await this.attempt(url, call, body, Math.min(total - (sent - began), attemptLimit));
      const took = performance.now() - sent;
      if (result !== stillWaiting && "text" in result) return result;
      state.isQueued ||= wait > 0 && (result === stillWaiting || !result.mayBeLost);
      if (state.isQueued && (result === stillWaiting || took > quietTime))
        Object.assign(state, { attempts: 0, since: performance.now() });
      if (result === stillWaiting) {
        call.hasLostResponse = false;
        if (took < waitPause) await sleep(waitPause - took, call.signal);
        continue;
      }
      state.attempts++;
      call.hasLostResponse ||= !result.isUnsent && !isDefiniteRefusal(result.error);
      const hasNextServer = isServersFault(result) && this.servers.leave(url, this.space);
      const delay = this.delay(result, state, hasNextServer);
      if (delay === undefined || performance.now() - began + delay >= total)
        throw (result.isUnsent && received) || result.error;
      if (!result.isUnsent) received = result.error;
      if (state.isQueued && performance.now() - state.since > longOutage)
        this.warnThrottled(`a waiting request keeps failing; retrying: ${result.error.message}`);
      if (delay) await sleep(delay, call.signal);
    }
  }

  private serverFor(call: Call): string {
    return this.servers.choose(call, this.space, (url) => this.with({ isUntraced: true }).fetchMap(url));
  }

  private async fetchMap(url: string): ReturnType<FetchMap> {
    const call = { operation: "GET /v1/partitions", path: [], parameters: { consistency: "stale" } };
    const result = (await this.attempt(url, call, undefined, refreshTimeout)) as HttpResponse | Failure;
    if ("text" in result) return valueOf(result);
    return isServersFault(result) ? "failed" : undefined;
  }

  /** Returns how long to wait before the next attempt, or nothing if there should be none. */
  private delay(failure: Failure, state: RetryState, hasNextServer: boolean): number | undefined {
    const { attempts, firstDelay, maxDelay, patience } = this.retry;
    const { isQueued } = state;
    const rounds = Math.ceil(state.attempts / this.servers.urls.length);
    const kind = repeatsOf(failure);
    const isSilent = failure.error instanceof NoAnswerError;
    const isFailOver = kind === "Election" || (hasNextServer && ["Restart", "Elsewhere", "Broken"].includes(kind));
    let mayRetry = rounds < attempts;
    // Older servers say nothing until the wait ends, which is not a failure.
    if (isQueued) mayRetry = attempts > 1 || isSilent;
    // A server may hold a call for a while during a fail-over, so counting attempts would take several times as long.
    else if (isFailOver) mayRetry = attempts > 1 && performance.now() - state.since < patience;
    const isUseless =
      ["Never", "ByCaller"].includes(kind) ||
      (kind === "Elsewhere" && !hasNextServer) ||
      // The caller's own time limit has passed.
      (isSilent && !hasNextServer && !isQueued);
    if (!mayRetry || isUseless) return undefined;
    let { retryAfter = 0 } = failure;
    if (hasNextServer) {
      // What this server asks for does not matter to the next one.
      const position = state.attempts % this.servers.urls.length;
      state.shortest = retryAfter = position === 1 ? retryAfter : Math.min(retryAfter, state.shortest);
      if (position) return 0;
    }
    if (retryAfter > maxDelay && !isQueued) return undefined;
    const longest = isQueued ? Math.min(maxDelay, queuedPause) : maxDelay;
    return Math.min(Math.max(retryAfter, Math.random() * firstDelay * 2 ** (rounds - 1)), longest);
  }

  /** Sends a call once. If the caller ends it, this throws the reason. */
  private async attempt(
    url: string,
    call: Call,
    body: string | undefined,
    limit: number,
  ): Promise<HttpResponse | Failure | typeof stillWaiting> {
    const { signal } = call;
    if (signal?.aborted) throw signal.reason;
    const sent = performance.now();
    const attempt = new Cancellation();
    const unlink = signal && onAbort(signal, () => attempt.cancel(signal.reason));
    const cancelTimer = afterSteps(limit, this.timeoutSteps, () =>
      attempt.cancel(new NoAnswerError(`${url} did not answer in time; the call may have taken effect`)),
    );
    try {
      const token = typeof this.options.token === "function" ? await this.options.token() : this.options.token;
      const request = this.request(url, call, body, token);
      const isBatchable = this.batcher.accepts(call.operation, request);
      const response = (isBatchable && (await this.batcher.send(request, attempt))) || (await this.exchange(request, attempt));
      if (response.status === 202 && waitOf(call)) return stillWaiting;
      const isOk = response.status >= 200 && response.status < 300;
      return isOk ? response : refused(url, response, (problem) => withCallContext(problem, call, this.space));
    } catch (error: any) {
      if (call.signal?.aborted) throw call.signal.reason;
      // If the body is late, the error is not the reason.
      if (attempt.isCancelled) return { error: attempt.reason };
      if (error instanceof ReplyError) return { error };
      const cause = error?.cause ?? error;
      const advice = unknownCa.test(cause?.code) ? "; set caFile to the CA of the servers" : "";
      return {
        error: new ServerError(`${url}: ${cause?.message || cause?.code || cause}${advice}`, { cause: error }),
        isUnsent: cause?.code === "ECONNREFUSED",
        mayBeLost: cause?.code ? !brokenCodes.test(cause.code) : performance.now() - sent < shortCall,
      };
    } finally {
      cancelTimer();
      if (!call.isStream) unlink?.();
    }
  }

  private exchange(request: HttpRequest, attempt: Cancellation): Promise<HttpResponse> {
    if (attempt.isCancelled) throw attempt.reason;
    return this.isUntraced ? untraced(() => this.transport(request, attempt)) : this.transport(request, attempt);
  }

  private request(server: string, call: Call, body?: string, token?: string): HttpRequest {
    const { method, segments, isInSpace } = routeOf(call.operation);
    let path = segments[0]!;
    for (let at = 1; at < segments.length; at++) path += encodeURIComponent(call.path[at - 1]!) + segments[at];
    const space = this.space && isInSpace ? `/v1/spaces/${encodeURIComponent(this.space)}` : "";
    // The server keeps the request ids of each name apart.
    const name = this.options.name ?? (call.hasOwnId ? undefined : (this.random.name ??= crypto.randomUUID()));
    const within = call.within?.();
    const headers: Record<string, string> = {};
    if (body) headers["Content-Type"] = "application/json";
    if (call.key) headers["Idempotency-Key"] = call.key;
    if (call.ifRevision !== undefined) headers["If-Match"] = `"${call.ifRevision}"`;
    if (call.lastEventId) headers["Last-Event-ID"] = call.lastEventId;
    if (waitOf(call)) headers.Prefer = `wait=${this.waitPart}`;
    if (name) headers["Willow-Client"] = name.trim();
    if (within) headers["Willow-Within"] = within;
    if (token) headers.Authorization = `Bearer ${token.trim()}`;
    return { method, server, space, path: path + searchOf(call.parameters), headers, body, isStream: call.isStream };
  }
}

function transportOf(urls: string[], options: Options): Transport {
  const plain = options.fetch ? fetchTransport(options.fetch) : defaultTransport(urls);
  if (!options.caFile && !options.certFile && !options.keyFile) return plain;
  if (options.fetch)
    throw new TypeError("with a fetch of your own, leave out caFile, certFile and keyFile: it makes the connections");
  return tlsTransport(options, plain);
}

/** Returns whether a body may have a query as text. */
function mayHaveQuery(body: any): boolean {
  return typeof body === "string" || (!!body && (mayHaveQuery(body.query) || mayHaveQuery(body.next)));
}

function checkUrl(text: string, hasToken: boolean): void {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (!url || !/^https?:$/.test(url.protocol) || url.search || url.username) {
    throw new TypeError(`the server address ${JSON.stringify(text)} is not valid; write it as https://host:port`);
  }
  // These names always mean this machine (RFC 6761, 6.3).
  const isLoopback = /^(127\.[\d.]+|\[::1\]|([^.]+\.)*localhost)$/.test(url.hostname);
  if (hasToken && url.protocol === "http:" && !isLoopback) {
    throw new TypeError(`others could read the token on its way to ${text}; write the address with https://`);
  }
}

/** Makes a request id, unless the body has one. */
function requestId(body: any): string | undefined {
  return body?.request_id ? undefined : crypto.randomUUID();
}

/** Returns how long a call asks the server to wait, in ms. */
function waitOf({ body }: Call): number {
  return Number(body?.wait_ms ?? 0) + Number(body?.batch_wait_ms ?? 0);
}

function valueOf({ text, value }: HttpResponse): any {
  return value ?? parse(text);
}

function repeatsOf({ error }: Failure): string {
  if (error instanceof RefusedError) return error.repeats;
  return error instanceof ServerError ? "Broken" : "Never";
}

/** Returns whether another server of the cluster may succeed. */
function isServersFault(failure: Failure): boolean {
  return ["ElsewhereOrLater", "Elsewhere", "Restart", "Election", "Broken"].includes(repeatsOf(failure));
}

/** Returns whether it is certain that a failed call was granted nothing. */
export function isDefiniteRefusal(error: unknown): boolean {
  return error instanceof RefusedError && (error.problem.status < 500 || error.code === "OVERLOADED");
}

/** Describes a response that is not a success. `addContext` adds what the call was about. */
function refused(url: string, response: HttpResponse, addContext: (problem: Problem) => Problem): Failure {
  try {
    const problem: Problem = valueOf(response);
    if (problem.code) return { error: refusal(addContext(problem)), retryAfter: problem.retry_after_ms };
  } catch {
    // Something between the client and the server has answered.
  }
  const about = `${url}: status ${response.status} without a Willow error code`;
  // A proxy answers like this while the server behind it is away. With HTTP/2, Apache answers 500.
  if ([429, 500, 502, 503, 504].includes(response.status)) {
    return { error: new ServerError(about), retryAfter: (Number(response.retryAfter) || 0) * 1000 };
  }
  return { error: new ReplyError(`${about}; check that this is a Willow server of the same version`) };
}
