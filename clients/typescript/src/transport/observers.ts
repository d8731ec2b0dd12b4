// Finds out whether other code looks at single requests, to trace, count, sign or mock them.

/** The source text of the `fetch` of browsers and of Node.js. */
const original = /^function fetch\(\) {\s*\[native code\]|internal\/deps\/undici|lazyUndici/;

/** Where Node.js keeps what makes its connections. */
export const dispatcherKey = Symbol.for("undici.globalDispatcher.1");

/** Where OpenTelemetry keeps what a program has registered. */
const openTelemetryKey = Symbol.for("opentelemetry.js.api.1");

/** The context key of `suppressTracing` in `@opentelemetry/core`. */
const suppressKey = Symbol.for("OpenTelemetry SDK Context Key SUPPRESS_TRACING");

/** Tracers for Node.js add their headers by these channels. */
const channels = ["undici:request:create", "http.client.request.created"].flatMap(
  (name) => globalThis.process?.getBuiltinModule?.("node:diagnostics_channel").channel(name) ?? [],
);

let known: { fetch?: typeof fetch; isOriginal: boolean } = { isOriginal: false };

/** Returns whether this program has replaced `fetch`, or traces or mocks its requests. This can change at any time. */
export function areRequestsObserved(): boolean {
  return isFetchReplaced() || !!openTelemetry()?.propagation || channels.some((channel) => channel.hasSubscribers);
}

/** Returns whether this program has replaced or mocked `fetch`. */
export function isFetchReplaced(): boolean {
  const globals: any = globalThis;
  if (known.fetch !== globals.fetch) known = { fetch: globals.fetch, isOriginal: original.test(String(globals.fetch)) };
  return !known.isOriginal || !!globals[dispatcherKey]?.isMockActive;
}

/** Returns the registered context manager, propagator and tracer provider. This needs no dependency on OpenTelemetry. */
export function openTelemetry(): { context?: any; propagation?: any; trace?: any } | undefined {
  return (globalThis as any)[openTelemetryKey];
}

/** Runs a function in which OpenTelemetry records no spans. */
export function untraced<T>(work: () => T): T {
  const context = openTelemetry()?.context;
  return context ? context.with(context.active().setValue(suppressKey, true), work) : work();
}

/** Returns the headers of the active trace of OpenTelemetry. Its instrumentation of `fetch` does not see other requests. */
export function traceHeaders(): Record<string, string> {
  const { context, propagation } = openTelemetry() ?? {};
  const headers: Record<string, string> = {};
  const setter = { set: (_: unknown, name: string, value: string) => void (headers[name] = value) };
  if (context) propagation?.inject(context.active(), headers, setter);
  return headers;
}
