// What a worker does with the items of one slot: it finds their inputs, has them run, and logs how they have ended.

import { NotDoneError, OutputError } from "../common/errors.js";
import { parse } from "../common/json.js";
import { Decline, GiveUp, Retry, SignalSnooze, Snooze } from "../common/outcomes.js";
import { untraced } from "../transport/observers.js";
import type { Item } from "../workers/item.js";
import type { SlotHooks } from "../workers/worker.js";
import { separate } from "./defaults.js";
import type { Definition } from "./definition.js";
import { type Call, executeAll } from "./execute.js";
import { pathsOfResults } from "./fields.js";
import { logLine } from "./job.js";
import { missingFor } from "./limits.js";
import { outputsOf } from "./map.js";
import type { Failure } from "./options.js";
import type { Registry } from "./registry.js";

/** The time between two checks of a merge that cannot run yet, in ms. */
const earlyMergeSnooze = 5000;

/** Runs attempts in other processes. */
export interface Executor {
  readonly hooks: SlotHooks;
  /** Waits until there are processes for so many slots. */
  reserve(slots: number): Promise<void>;
  execute(task: Definition, calls: Call<Item>[]): Promise<Promise<unknown>[]>;
}

export interface AttemptOptions {
  queue: string;
  otherFields(): string[];
  /** Brings `otherFields` up to date. */
  renew(signal: AbortSignal): Promise<void>;
  logJobs: boolean;
  executor?: Executor;
}

/**
 * Returns the output of an item. The worker of the client logs unexpected errors and timeouts. This is no batch of one, because
 * `AsyncLocalStorage` makes each promise costly.
 */
export async function runAttempt(registry: Registry, task: Definition, item: Item, options: AttemptOptions): Promise<unknown> {
  const { queue, executor } = options;
  const began = performance.now();
  warnOfEscape(registry, task, queue, item);
  try {
    const calls = [callOf(item, await inputOf(registry, task, item, options), options)];
    const output = await (executor ? await executor.execute(task, calls) : executeAll(registry, task, calls))[0];
    logDone(registry, item, began, options);
    return output;
  } catch (error) {
    logEnd(registry, task, queue, item, error);
    throw error;
  }
}

/** Returns the outcome of each item of a batch, once all have one. */
export async function runBatch(
  registry: Registry,
  task: Definition,
  items: Item[],
  options: AttemptOptions,
): Promise<Promise<unknown>[]> {
  const { queue, executor } = options;
  const began = performance.now();
  const inputs = await Promise.allSettled(items.map((item) => inputOf(registry, task, item, options)));
  const calls = inputs.flatMap((input, at) => (input.status === "fulfilled" ? [callOf(items[at]!, input.value, options)] : []));
  const results = executor && calls.length ? await executor.execute(task, calls) : executeAll(registry, task, calls);
  let next = 0;
  const outcomes = items.map(async (item, at) => {
    warnOfEscape(registry, task, queue, item);
    try {
      const input = inputs[at]!;
      if (input.status === "rejected") throw input.reason;
      const output = await results[next++];
      logDone(registry, item, began, options);
      return output;
    } catch (error) {
      logEnd(registry, task, queue, item, error);
      throw error;
    }
  });
  await Promise.allSettled(outcomes);
  return outcomes;
}

function callOf(attempt: Item, data: unknown, options: AttemptOptions): Call<Item> {
  return { attempt, data, otherFields: options.otherFields(), isMerge: !attempt.failure && attempt.afterGroups.length > 0 };
}

function logDone({ logger }: Registry, item: Item, began: number, { queue, logJobs }: AttemptOptions): void {
  if (logJobs && !item.isLost) logger.info(logLine(queue, item, `done in ${Math.round(performance.now() - began)} ms`));
}

function logEnd(registry: Registry, task: Definition, queue: string, item: Item, error: unknown): void {
  const { logger } = registry;
  if (error instanceof GiveUp) logger.warn(logLine(queue, item, `dead-lettered: ${error.message}`));
  else if (error instanceof Retry) logger.warn(logLine(queue, item, `failed: ${error.message}`));
  else if (error instanceof SignalSnooze) logger.info(logLine(queue, item, `snoozed for ${error.delay} ms: ${error.message}`));
  else if (error instanceof Snooze) logger.info(logLine(queue, item, `snoozed for ${error.delay} ms`));
  else if (error instanceof Decline) {
    const fate = error.inputSchema ? "dead-lettered, unless another version may accept it" : "left to another version";
    registry.warnOnce(logLine(queue, item, `${fate}: ${error.message}`), `${task.name} ${error.message}`);
  }
}

/** Warns once per task. A job of an older producer, or from the command line, may lack what a limit counts. */
function warnOfEscape(registry: Registry, task: Definition, queue: string, item: Item): void {
  for (const limit of task.limits) {
    const missing = missingFor(limit, item.delivery);
    if (!missing) continue;
    const text = `has no ${missing}, so it escapes the limit ${limit.label}; declare the same limits in its producer`;
    registry.warnOnce(logLine(queue, item, text), `${task.name} escapes`);
  }
}

/** Returns the JSON that the task gets. */
async function inputOf(registry: Registry, task: Definition, item: Item, options: AttemptOptions): Promise<unknown> {
  const data = dataOf(item);
  if (item.failure) {
    const { item: id, task = "", queue, reason = "", death, attempts } = item.failure;
    const { task: _, ...others } = item.keyValues;
    const keys = task ? { task, ...others } : others;
    const input = separate(data ?? null, item.delivery.defaults).passed;
    return { id, task, queue, keys, reason, death, attempts, input } satisfies Failure;
  }
  if (item.delivery.data_base64 && !data) throw new GiveUp(task.input.invalid("it is not JSON").message);
  if (!item.afterGroups.length) return data;
  const input = task.mergeInput(await untraced(() => resultsFor(registry, item)), data);
  // The version that has run the members may have registered after this worker's last heartbeat.
  if (task.fields.declared && task.fields.undeclared([...pathsOfResults(input)]).length)
    await options.renew(item.signal).catch((error: Error) => {
      registry.warnOnce(`a merge waits, because the worker cannot renew its registration: ${error.message}`);
      throw new Snooze(earlyMergeSnooze);
    });
  return input;
}

async function resultsFor({ client }: Registry, item: Item): Promise<unknown[]> {
  // An operator can reschedule a merge before its group has ended, and an older producer adds it before the seal.
  for (const group of item.afterGroups) {
    const { ended_ago_ms, sealed } = await client.itemGroup(group).get({ signal: item.signal });
    if (ended_ago_ms === undefined) throw new Snooze(earlyMergeSnooze);
    if (!sealed) throw new GiveUp("cannot merge: the map has ended before all its jobs were enqueued");
  }
  try {
    return (await Promise.all(item.afterGroups.map((group) => outputsOf(client.itemGroup(group), item.signal)))).flat();
  } catch (error) {
    const isFinal = error instanceof NotDoneError || error instanceof OutputError;
    throw isFinal ? new GiveUp(`cannot merge: ${error.message}`) : error;
  }
}

/** A request can have 64 levels of JSON, but the server puts data with more than 32 into a reply as base64. */
function dataOf({ data, delivery: { data_base64, content_type } }: Item): unknown {
  if (!data_base64 || content_type !== "application/json") return data;
  try {
    const bytes = Uint8Array.from(atob(data_base64), (char) => char.charCodeAt(0));
    const value = parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
    return isDeeper(value, 32) && !isDeeper(value, 64) ? value : undefined;
  } catch {
    return undefined;
  }
}

function isDeeper(value: unknown, levels: number): boolean {
  if (typeof value !== "object" || value === null) return false;
  return levels === 0 || Object.values(value).some((part) => isDeeper(part, levels - 1));
}
