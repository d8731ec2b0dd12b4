// Runs the tasks of an app with workers of the client.

import { NotDoneError, OutputError, WillowError } from "../common/errors.js";
import { LinkedController, sleep } from "../common/time.js";
import { untraced } from "../transport/observers.js";
import type { Item } from "../workers/item.js";
import { checkKeepLogs } from "../workers/logs.js";
import { GiveUp, Retry, Snooze } from "../workers/outcomes.js";
import { apply, byQueue } from "./apply.js";
import type { Definition } from "./definition.js";
import { execute } from "./execute.js";
import { ofTasks } from "./find.js";
import { logLine } from "./job.js";
import { missingFor } from "./limits.js";
import { outputsOf } from "./map.js";
import { checkInteger, optionalMs, refuseUnknown, type WorkOptions } from "./options.js";
import type { Registry } from "./registry.js";

/** The pause between two tries to reach a server at the start, in ms. */
const startPause = 2000;

/** The time between two checks of a merge whose group has not ended, in ms. */
const earlyMergeSnooze = 5000;

/** Runs attempts in other processes. */
export interface Executor {
  start(slots: number): Promise<void>;
  execute(task: Definition, item: Item, data: unknown): Promise<unknown>;
}

/** The tasks that one dequeue can ask for: it has one queue and one order. */
interface Subscription {
  queue: string;
  fair?: string;
  tasks: Definition[];
}

export async function work(registry: Registry, options: WorkOptions, executor?: Executor): Promise<void> {
  const {
    signal,
    concurrency = 10,
    prefetch,
    grace,
    tasks: names,
    queues,
    untilEmpty,
    apply: applies = true,
    logJobs,
    keepLogs = "failed",
    ...unknown
  } = options;
  refuseUnknown("a worker", unknown);
  const settings = {
    concurrency: checkInteger("concurrency", concurrency, 1),
    prefetch,
    grace: optionalMs("grace", grace),
    keepLogs: checkKeepLogs("keepLogs", keepLogs),
  };
  const tasks = runnable(registry, names, queues);
  const subscriptions = subscriptionsOf(tasks);
  if (applies) await untraced(() => applyWhenReachable(registry, tasks, options));
  if (signal?.aborted) return;
  await executor?.start(subscriptions.length * concurrency);
  let started = 0;
  const handler = (item: Item) => {
    started++;
    return handle(registry, item, executor, logJobs);
  };
  // An empty queue is normal here, and does not mean that the key `task` is misspelt.
  const client = registry.client["with"]({
    warnOfEmptyQuery() {},
    ...(registry.options.logger && { warn: registry.warn }),
  });
  const workers = subscriptions.map(({ queue, fair, tasks }) => {
    const names = tasks.map(({ name }) => name).join(", ");
    if (!untilEmpty) registry.logger.info(`running ${names} from the queue ${queue} with concurrency ${concurrency}`);
    return client.worker(queue, handler, { ...settings, query: ofTasks(tasks), order: fair ? { fair } : undefined });
  });
  const stop = new LinkedController(signal);
  const failures: unknown[] = [];
  const fail = (error: unknown) => {
    failures.push(error);
    stop.abort();
  };
  do {
    started = 0;
    await Promise.all(workers.map((worker) => worker[untilEmpty ? "runUntilEmpty" : "run"](stop.signal).catch(fail)));
    // A job may have added work for a worker that had already ended.
  } while (started && workers.length > 1 && !stop.signal.aborted);
  stop.unlink();
  if (failures.length) throw failures[0];
}

/** Returns the tasks with a function: all, or those with these names in these queues. */
export function runnable(registry: Registry, names?: string[], queues?: string[]): Definition[] {
  let tasks = [...registry.tasks.values()].filter(({ run }) => run);
  for (const [field, wanted] of [
    ["queue", queues],
    ["name", names],
  ] as const) {
    const known = new Set(tasks.map((task) => task[field]));
    const missing = wanted?.find((value) => !known.has(value));
    if (missing)
      throw new TypeError(`no task to run has the ${field} ${missing}; choose from: ${[...known].join(", ")}`);
    if (wanted) tasks = tasks.filter((task) => wanted.includes(task[field]));
  }
  if (!tasks.length)
    throw new TypeError("the app has no task with a run function; import the modules that declare its tasks");
  return tasks;
}

function subscriptionsOf(all: Definition[]): Subscription[] {
  return [...byQueue(all)].flatMap(([queue, tasks]) => {
    // Tasks without `fair` join the first rotation, so that they share its slots.
    const first = tasks.find(({ fair }) => fair)?.fair;
    const keys = new Set(tasks.map(({ fair }) => fair ?? first));
    return [...keys].map((fair) => ({ queue, fair, tasks: tasks.filter((task) => (task.fair ?? first) === fair) }));
  });
}

/** A worker may start before its server. */
async function applyWhenReachable(
  registry: Registry,
  tasks: Definition[],
  { signal, untilEmpty }: WorkOptions,
): Promise<void> {
  while (!signal?.aborted) {
    try {
      return await apply(registry, tasks);
    } catch (error) {
      if (untilEmpty || !(error instanceof WillowError && error.isRetryable)) throw error;
      registry.logger.warn(`the worker cannot start; retrying: ${error.message}`);
      await sleep(startPause, signal);
    }
  }
}

/** The worker of the client logs unexpected errors and timeouts. */
async function handle(registry: Registry, item: Item, executor?: Executor, logJobs = false): Promise<unknown> {
  const { logger } = registry;
  const task = registry.tasks.get(item.keyValues.task as string)!;
  if (task.limits.length) warnOfEscape(registry, task, item);
  const began = performance.now();
  try {
    if (item.delivery.data_base64) throw new GiveUp(task.input.invalid("it is not JSON").message);
    const data = item.afterGroups.length ? await untraced(() => mergeInput(registry, item)) : item.data;
    const output = await (executor ? executor.execute(task, item, data) : execute(registry, task, item, data));
    if (logJobs && !item.isLost)
      logger.info(logLine(task.queue, item, `done in ${Math.round(performance.now() - began)} ms`));
    return output;
  } catch (error) {
    if (error instanceof GiveUp) logger.warn(logLine(task.queue, item, `dead-lettered: ${error.message}`));
    else if (error instanceof Retry) logger.warn(logLine(task.queue, item, `failed: ${error.message}`));
    else if (error instanceof Snooze) logger.info(logLine(task.queue, item, `snoozed for ${error.delay} ms`));
    throw error;
  }
}

/** Warns once per task. A job of an older producer, or from the command line, may lack what a limit counts. */
function warnOfEscape({ logger, escaped }: Registry, task: Definition, item: Item): void {
  for (const limit of task.limits) {
    const missing = missingFor(limit, item.delivery);
    if (!missing || escaped.has(task)) continue;
    escaped.add(task);
    const text = `has no ${missing}, so it escapes the limit ${limit.stem}; declare the same limits in its producer`;
    logger.warn(logLine(task.queue, item, text));
  }
}

async function mergeInput({ client }: Registry, item: Item): Promise<unknown[]> {
  // An operator can reschedule a merge before its group has ended, or even has all its members.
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
