// Waits for the end of the work on an item.

import { NotDoneError, OutputError, UnfinishedError, WillowError } from "../common/errors.js";
import { Instant } from "../common/instant.js";
import { type Duration, milliseconds, sleep } from "../common/time.js";
import type { EnqueueReply, Id, ItemResult } from "../common/types.js";
import { type Core, queuedPause, waitPause } from "../transport/core.js";
import type { CallOptions } from "../transport/options.js";

/** How long to wait for a result. */
export interface ResultOptions extends CallOptions {
  /** Wait for at most this time. By default, the wait has no end. */
  timeout?: Duration;
}

/** What an enqueue did. */
export interface Enqueued extends EnqueueReply {
  /** Waits until a worker has done the item, and returns what its function has returned. See `Queue.result`. */
  result<T = any>(options?: ResultOptions): Promise<T>;
}

/** Lets the response of an enqueue wait for the result. Nothing else about the response changes. */
export function withResult(core: Core, queue: string, reply: EnqueueReply): Enqueued {
  const result = (options: ResultOptions = {}) => waitForResult(core, queue, reply.item, options, true);
  return Object.defineProperty(reply, "result", { value: result }) as Enqueued;
}

/** Waits in parts, because proxies end calls that take too long. If `isAdded`, a server has just added the item. */
export async function waitForResult(
  core: Core,
  queue: string,
  item: Id,
  options: ResultOptions,
  isAdded = false,
): Promise<any> {
  const { timeout, signal } = options;
  const [began, wait] = [new Instant(), timeout === undefined ? Infinity : milliseconds(timeout)];
  let known: ItemResult | undefined;
  for (;;) {
    const sent = new Instant();
    const part = Math.min(Math.max(Math.ceil(wait - began.age), 0), core.waitPart * 1000);
    const longPolling = core.with({ timeout: core.timeout + part, attemptTimeout: core.attemptTimeout + part, isUntraced: true });
    let lastError: unknown;
    try {
      const call = { operation: "GET /v1/queues/{queue}/items/{item}/result", path: [queue, item], signal };
      known = (await longPolling.call({ ...call, parameters: { wait_ms: part } })) as ItemResult;
    } catch (error) {
      // If a server has answered before, it may just restart.
      const mayRetry = (known || isAdded) && !signal?.aborted && error instanceof WillowError && error.isRetryable;
      if (!mayRetry) throw error;
      lastError = error;
      core.warnThrottled(`the wait for the item ${item} keeps failing; retrying: ${error.message}`);
    }
    if (!lastError && known!.ended) return outputOf(item, known!);
    const left = wait - began.age;
    if (left <= 0) throw new UnfinishedError(progressText(item, known), { cause: lastError });
    await sleep(Math.min(lastError ? queuedPause : waitPause - sent.age, left), signal);
    signal?.throwIfAborted();
  }
}

function outputOf(item: Id, { result = "done", output, output_error, reason }: ItemResult): unknown {
  if (result !== "done") throw new NotDoneError(item, result, reason);
  if (output_error !== undefined) throw new OutputError(item, output_error);
  return output;
}

/** Says how far the work is, for people. */
function progressText(item: Id, known?: ItemResult): string {
  if (!known) return `no server reported whether the item ${item} is done`;
  const { state, progress } = known;
  const states: Record<string, string> = {
    waiting: "no worker has started it yet",
    delayed: "it waits for its due time or its dependencies",
  };
  return `the item ${item} is not done: ${progress || states[state ?? ""] || "it is in flight"}`;
}
