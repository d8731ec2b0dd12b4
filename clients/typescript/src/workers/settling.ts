// Sends the settle request that the slots of a worker share. The same request fetches their next items.

import { RefusedError, ReplyError, WillowError } from "../common/errors.js";
import { Instant } from "../common/instant.js";
import { byteLength, stringify } from "../common/json.js";
import { defaultRetryAfter } from "../common/outcomes.js";
import { settleItemBytes, settleMaxBytes, settleMaxItems } from "../common/policy.js";
import { sleep } from "../common/time.js";
import type { Delivery, DequeueRequest, Settlement, SettleReply, SettleRequest } from "../common/types.js";
import { type Core, isDefiniteRefusal } from "../transport/core.js";
import { type Item, truncated } from "./item.js";

/** The pause between two tries to settle an item, in ms. */
export const settlePause = 500;

/** What a settle request needs to know of its worker. */
export interface SettleContext {
  core: Core;
  queue: string;
  /** How to dequeue the next items. */
  request: DequeueRequest;
  /** How many items the worker may hold beyond its slots. */
  prefetch: number;
  /** Is called if the server has refused the output of an item. It never throws. */
  warnOfOutput: (error: unknown) => void;
  /** Reports a warning. It never throws. */
  warn: (message: string, error: unknown) => void;
  /** The same, unless the worker has reported this message before. */
  warnOnce: (message: string, error?: unknown) => void;
}

/** How the work on an item has ended. */
export interface Completion {
  item: Item;
  end: Settlement;
  /** Whether `end` replaces a settlement that was refused. */
  isFailure?: boolean;
}

/** Sends a call until a server answers, and also returns when it was sent last. */
export async function settle(
  { core, queue, request, prefetch, warnOnce }: SettleContext,
  part: Completion[],
  wanted: number,
): Promise<{ reply: SettleReply; sent: Instant }> {
  const max_items = wanted > 1 ? wanted : undefined;
  const next = wanted ? { ...request, max_items, prefetch: prefetch > 0 || undefined } : undefined;
  // With a request id of our own, a retry gets the recorded response, however late it comes.
  let body = { items: part.map(({ end }) => end), request_id: crypto.randomUUID(), next };
  const firstLeased = () => part.find(({ item }) => !item.signal.aborted)?.item;
  for (;;) {
    const sent = new Instant();
    try {
      const reply: SettleReply = await core.grant("POST /v1/queues/{queue}/settle", [queue], body, {});
      if (Array.isArray(reply?.results)) return { reply, sent };
      throw new ReplyError("unexpected response; check that this is a Willow server of the same version");
    } catch (error) {
      const plain = withoutLogs(body, error) ?? withoutDiagnostics(body, error) ?? withoutHints(body, error);
      if (plain) {
        body = plain;
        continue;
      }
      if (isTooOld(error) && body.items.some(({ signal }) => signal)) {
        warnOnce(`the server refuses signals, so items of the queue ${queue} are only snoozed`, error);
        body = { ...body, items: body.items.map(withoutSignal) };
        continue;
      }
      // As long as a lease lasts, its result still counts when the server is back.
      const item = error instanceof WillowError && error.isRetryable && firstLeased();
      if (item) await sleep(settlePause, item.signal);
      if (item && firstLeased()) continue;
      if (next && !isDefiniteRefusal(error)) core.cancelRequest(body.request_id, true);
      throw error;
    }
  }
}

/** Returns an item whose work has not started. It costs neither an attempt nor quota. */
export async function releaseUnstarted({ core, queue }: SettleContext, { item, lease_token }: Delivery): Promise<void> {
  const send = (body: SettleRequest) => core.change("POST /v1/queues/{queue}/settle", [queue], body, {});
  const body: SettleRequest = { items: [{ item, lease_token, action: "release", unstarted: true }] };
  try {
    await send(body);
  } catch (error) {
    const plain = withoutHints(body, error);
    if (!plain) throw error;
    await send(plain);
  }
}

/** Returns whether an older server, or a cluster during an upgrade, may not know a field. */
function isTooOld(error: unknown): boolean {
  return error instanceof RefusedError && (error.code === "INVALID_FIELD" || error.code === "CHANGE_PENDING");
}

/** Returns the request without logs, if a server or a proxy may have rejected it for those. */
function withoutLogs<B extends SettleRequest>(body: B, error: unknown): B | undefined {
  if (body.items.every((end) => end.logs === undefined)) return undefined;
  if (error instanceof RefusedError && /\boutput\b/.test(error.problem.field ?? "")) return undefined;
  const isRejected = (error instanceof RefusedError || error instanceof ReplyError) && !error.isRetryable;
  // After any other rejection, each settlement is first sent alone.
  if (!isTooOld(error) && !(isRejected && body.items.length === 1)) return undefined;
  return { ...body, items: body.items.map((end) => ({ ...end, logs: undefined })) };
}

/** Returns the request without `traceback` and `progress`, which the worker has added by itself, if they may be too new. */
function withoutDiagnostics<B extends SettleRequest>(body: B, error: unknown): B | undefined {
  if (!isTooOld(error) || body.items.every((end) => (end.traceback ?? end.progress) === undefined)) return undefined;
  return { ...body, items: body.items.map((end) => ({ ...end, traceback: undefined, progress: undefined })) };
}

/**
 * Returns the request without `unstarted` and `next.prefetch`, if an older server, or a cluster during an upgrade, may have
 * rejected it for those. The request id stays: the server ignores both when it recognizes a retry, and an earlier attempt may
 * have succeeded.
 */
function withoutHints<B extends SettleRequest>(body: B, error: unknown): B | undefined {
  if (!isTooOld(error) || !(body.next?.prefetch || body.items.some(({ unstarted }) => unstarted))) return undefined;
  const items = body.items.map((end) => ({ ...end, unstarted: undefined }));
  return { ...body, items, next: body.next && { ...body.next, prefetch: undefined } };
}

/** Returns a plain snooze in place of one with a signal, so that an older server counts no attempt either. */
function withoutSignal(given: Settlement): Settlement {
  const { signal, retry_after_ms = defaultRetryAfter, signal_rule: _, ...end } = given;
  return signal ? { ...end, delay_ms: retry_after_ms } : given;
}

/** Returns what to send after a call has failed, each in a call of its own. */
export function fallbacks<E extends Completion>(context: SettleContext, part: E[], error: unknown): E[] {
  const { warnOfOutput, warn } = context;
  const isRefused = error instanceof RefusedError && !error.isRetryable;
  // One of them may be the cause, or their size, which a proxy refuses in its own words.
  if (part.length > 1) return isRefused || error instanceof ReplyError ? part : [];
  const { output, give_up, ...end } = part[0]!.end;
  if (isRefused && end.used && (output === undefined || /\bused\b/.test(error.problem.field ?? ""))) {
    warn(`the item ${end.item} is settled without its usage`, error);
    return [{ ...part[0]!, end: { ...part[0]!.end, used: undefined } }];
  }
  const isTooLarge = error instanceof ReplyError && byteLength(stringify([output])) > settleMaxBytes;
  if (!(isRefused || isTooLarge) || (output === undefined && !give_up)) return asFailure(context, part[0]!, error);
  // The server does not know this, or the output is nested too deeply. The work still counts.
  if (output === undefined || outputErrorField in Object(output)) return [{ ...part[0]!, end }];
  warnOfOutput(error);
  return [{ ...part[0]!, end: { ...part[0]!.end, output: outputError(error) } }];
}

/** Returns a failure in place of a settlement that the server will never accept, so that the item need not wait for its lease. */
export function asFailure<E extends Completion>({ warn }: SettleContext, refused: E, error: unknown): E[] {
  if (!(error instanceof RefusedError) || error.isRetryable || refused.isFailure) return [];
  if (![400, 403, 413].includes(error.problem.status) && error.code !== "CHANGE_PENDING") return [];
  const { item, lease_token, action, give_up, logs } = refused.end;
  const reason = `the server refused to ${action} it: ${error.message}`;
  warn(`the attempt of the item ${item} fails, because ${reason}`, undefined);
  return [{ ...refused, isFailure: true, end: { item, lease_token, action: "nack", reason: truncated(reason), give_up, logs } }];
}

const outputErrorField = "_willow_result_error";

/** Returns the output that tells the producer why the real one is missing. */
export function outputError(error: unknown): Record<string, string> {
  const reason = error instanceof Error ? error.message : "it cannot be encoded as JSON";
  // Half of a surrogate pair would be refused.
  return { [outputErrorField]: reason.slice(0, 256).replace(/\p{Surrogate}/gu, "?") };
}

/** Divides settlements into calls. */
export function split<E extends Completion>(ended: E[]): E[][] {
  const parts: E[][] = [];
  let bytes = Infinity;
  for (const one of ended) {
    const { output, reason, used, progress, pause_key, logs, signal } = one.end;
    const isPlain = (output ?? reason ?? used ?? progress ?? pause_key ?? logs ?? signal) === undefined;
    const size = isPlain ? settleItemBytes : byteLength(stringify(one.end));
    if (bytes + size > settleMaxBytes || parts.at(-1)!.length === settleMaxItems) {
      parts.push([]);
      bytes = 0;
    }
    parts.at(-1)!.push(one);
    bytes += size;
  }
  return parts;
}
