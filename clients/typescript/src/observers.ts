// Finds out whether other code looks at single requests, to trace, count, sign or mock them.

/** The source text of the `fetch` of browsers and of Node.js. */
const original = /^function fetch\(\) {\s*\[native code\]|internal\/deps\/undici|lazyUndici/;

/** Where OpenTelemetry keeps what a program has registered, and where Node.js keeps what makes its connections. */
const [openTelemetry, dispatcher] = [Symbol.for("opentelemetry.js.api.1"), Symbol.for("undici.globalDispatcher.1")];

/** Tracers for Node.js add their headers by these channels. */
const channels = ["undici:request:create", "http.client.request.created"].flatMap(
  (name) => globalThis.process?.getBuiltinModule?.("node:diagnostics_channel").channel(name) ?? [],
);

let known: { fetch?: typeof fetch; isOriginal: boolean } = { isOriginal: false };

/** Returns whether this program has replaced `fetch`, or traces or mocks its requests. This can change at any time. */
export function areRequestsObserved(): boolean {
  const globals: any = globalThis;
  if (known.fetch !== globals.fetch) known = { fetch: globals.fetch, isOriginal: original.test(String(globals.fetch)) };
  const isTraced = !!globals[openTelemetry]?.propagation || channels.some((channel) => channel.hasSubscribers);
  return !known.isOriginal || isTraced || !!globals[dispatcher]?.isMockActive;
}

/** Returns the headers of the active trace of OpenTelemetry. Its instrumentation of `fetch` does not see other requests. */
export function traceHeaders(): Record<string, string> {
  const { context, propagation } = (globalThis as any)[openTelemetry] ?? {};
  const headers: Record<string, string> = {};
  const setter = { set: (_: unknown, name: string, value: string) => void (headers[name] = value) };
  if (context) propagation?.inject(context.active(), headers, setter);
  return headers;
}
