// Derives the signals for adaptive limits from HTTP responses and connection errors.

import { WillowError } from "./errors.js";
import { Down, errorsIn, maxRetryAfter, Overloaded, type SignalOptions, SignalSnooze } from "./outcomes.js";
import type { Settlement } from "./types.js";

const signalsByStatus = new Map<unknown, typeof Overloaded | typeof Down>([
  [429, Overloaded],
  [503, Overloaded],
  [502, Down],
  [504, Down],
]);

/** A refused connection, an unreachable host or a failed DNS lookup. Older versions of Bun have the last code. */
const downCodes = /^(ECONNREFUSED|EHOSTUNREACH|EHOSTDOWN|ENETUNREACH|ENOTFOUND|EAI_AGAIN|EAI_FAIL|ConnectionRefused)$/;

/** The errors of Deno's `fetch` have no code. */
const downInDeno = /client error \(Connect\): (tcp connect|dns) error/;

/** The three formats of RFC 9110, section 5.6.7. `Date.parse` alone also accepts texts such as "soon 2099". */
const httpDate = /^[a-z]{3,9},? (\d\d?[ -][a-z]{3}[ -]\d{2,4} [\d:]{8} GMT|[a-z]{3} +\d\d? [\d:]{8} \d{4})$/i;

/**
 * Returns the signal that a response or an error implies, if any: `Overloaded` for 429 and 503, and `Down` for 502, 504, a
 * refused connection, an unreachable host and a failed DNS lookup. The delay comes from `Retry-After`.
 *
 * It takes a response of `fetch` or `node:http`, `{ status, headers }`, or an error that has these, itself or in `response`.
 */
export function signalFrom(source: unknown, options?: SignalOptions): Overloaded | Down | undefined {
  // An outage of Willow says nothing about the downstream service.
  for (const part of errorsIn(source, (error) => error instanceof WillowError)) {
    if (part instanceof Overloaded || part instanceof Down) return part;
    const { status, statusCode, headers } = part?.response ?? part ?? {};
    const type = signalsByStatus.get(status ?? statusCode);
    if (type) return new type(retryAfterOf(headers), options);
    if (downCodes.test(part?.code) || downInDeno.test(part?.message)) return new Down(undefined, options);
  }
  return undefined;
}

/** Returns the delay in ms. A date in the past, or an invalid value, is no delay. */
function retryAfterOf(headers: any): number | undefined {
  const value =
    typeof headers?.get === "function"
      ? headers.get("retry-after")
      : Object.entries(headers ?? {}).find(([name]) => name.toLowerCase() === "retry-after")?.[1];
  const text = String(value).trim();
  if (/^(\d+\.?\d*|\.\d+)$/.test(text)) return Math.min(Math.round(Number(text) * 1000), maxRetryAfter);
  // The obsolete format without a zone is in GMT, too.
  const left = httpDate.test(text) ? Date.parse(`${text.replace(/ GMT$/i, "")} GMT`) - Date.now() : 0;
  return left > 0 ? left : undefined;
}

/** Returns the fields of a settlement, or of the release of a hold. */
export function signalFields(snooze: SignalSnooze): Pick<Settlement, "signal" | "retry_after_ms" | "signal_rule"> {
  return { signal: snooze.signal, retry_after_ms: snooze.retryAfter, signal_rule: snooze.limit };
}

/** Without a compiler, a response could be passed in place of its signal, and would be ignored. */
export function checkSignal(signal: unknown): SignalSnooze | undefined {
  if (signal === undefined || signal instanceof SignalSnooze) return signal;
  throw new TypeError("reportSignal takes an Overloaded or a Down; write reportSignal(signalFrom(response))");
}
