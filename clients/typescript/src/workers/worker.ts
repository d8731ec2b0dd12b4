// Workers take items from a queue, and call a function for each.

import { RefusedError, StoppingError, WillowError } from "../common/errors.js";
import { Instant } from "../common/instant.js";
import { processName } from "../common/names.js";
import { type Duration, LinkedController, milliseconds, onAbort, sleep } from "../common/time.js";
import type { Delivery, DequeueReply, DequeueRequest, Problem, Query, Settlement } from "../common/types.js";
import { Lease } from "../leases/lease.js";
import { workingOn } from "../leases/within.js";
import { type Core, withOwnOptions } from "../transport/core.js";
import { isGeneratorFunction } from "./failures.js";
import { describe, Item } from "./item.js";
import { captureConsole, checkKeepLogs, type KeepLogs, LogTail } from "./logs.js";
import { type Dequeued, Prefetcher } from "./prefetch.js";
import { Settlements } from "./settlements.js";
import { settlePause } from "./settling.js";
import { Watch } from "./watch.js";

/** How long a worker waits for an item in the same position in the wait queue, in ms. Servers of all versions allow this. */
const waitForItem = 300_000;

/** The first wait is shorter, because only its end says whether the query has misspelt keys. In ms. */
const firstWait = 20_000;

/** The longest pause between two tries to reach a server, in ms. */
const maxPause = 5000;

/** How long work may ignore its signal after the grace period, in ms. */
const stopDelay = 1000;

/** The options of a worker. Those of a dequeue, such as `query`, are options, too. */
export interface WorkerOptions extends Omit<
  DequeueRequest,
  "max_items" | "wait_ms" | "request_id" | "lease_ms" | "prefetch" | "batch_wait_ms" | "batch_key"
> {
  /** A name for people who look at the queue. With Node.js, the default names this process, such as ann@build-7:4711. */
  consumer?: string;
  /** On how many items it works at the same time. The default is 1. */
  concurrency?: number;
  /**
   * How many items it may hold beyond `concurrency`, so that quick work never waits for the server. The default is 0, because
   * these items count under limits, and each loses an attempt if the program dies. An item that has not begun within 100 ms
   * returns to the queue. Under a rule with a window, it counts even then.
   */
  prefetch?: number;
  /** How long an item stays with a program that ends without a word. The default is the lease of the item. */
  lease?: Duration;
  /**
   * How long work may go on after the worker was stopped. The default is 20 s. Kubernetes allows 30 s. A second later, the
   * worker releases the items whose functions still run, and returns.
   */
  grace?: Duration;
  /** For which attempts the server gets the last 64 KiB from `console` and `item.log`. The default is `"failed"`. */
  keepLogs?: KeepLogs;
}

/** The options of a worker that takes batches. `concurrency` counts batches. */
export interface BatchOptions extends Omit<WorkerOptions, "prefetch"> {
  /** The most items in a batch. */
  size: number;
  /** How long to wait for more items after the first one, up to an hour. By default, a batch has what is available at once. */
  wait?: Duration;
  /** All items of a batch have the same value for this key. */
  key?: string;
}

/** What a worker needs to know if its functions run in other processes. */
export interface SlotHooks {
  /** How long an aborted function can go on, in ms. */
  killAfter?: number;
  /** Returns what the slot of an item has to wait for before it takes the next one. It never rejects. */
  pauseAfter?: (item: Item) => Promise<void> | undefined;
}

/** The function of a worker, for single items or for batches. */
export type Handler<T> = SlotHooks &
  (
    | { work: (item: Item<T>) => unknown; batch?: undefined }
    | { work: (items: Item<T>[]) => unknown; batch: Pick<DequeueRequest, "max_items" | "batch_wait_ms" | "batch_key"> }
  );

/** What the slots of a worker share while it runs. */
interface Run {
  /** The items that are not settled yet. */
  items: Set<Item>;
  /** For each item whose function runs, a function that ends the wait for it. */
  abandon: Map<Item, () => void>;
  /** Ends the lease of an item that is settled, or lost because of an error. */
  onEnd: (item: Item, error?: unknown) => void;
  prefetcher: Prefetcher;
  watch: Watch;
}

/** The items that a slot has got by a call of its own, and when this call was sent. */
type DequeueResult = [Delivery[], Instant] | undefined;

/** Says when a worker that runs until its queue is empty has nothing more to do. */
class DrainTracker {
  /** Is aborted while no slot is busy. */
  idle = new AbortController();
  /** Whether a server has answered. */
  isConnected = false;
  /** Whether the queue has nothing more. */
  isDrained = false;
  private last: Promise<unknown> = Promise.resolve();

  /** `active` is how many slots have an item, or have not found out yet that there is none. */
  constructor(private active: number) {}

  /** One slot has found nothing. */
  markIdle(): void {
    if (!--this.active) this.idle.abort();
  }

  /** This slot has an item again. */
  resume(): void {
    if (!this.active++) this.idle = new AbortController();
  }

  /** Lets one slot after the other do this. */
  serialize<R>(poll: () => Promise<R>): Promise<R> {
    const result = this.last.then(poll);
    this.last = result.catch(() => {});
    return result;
  }
}

/** Takes items from a queue, and calls your function for each. `run` starts it. */
export class Worker<T> {
  private readonly concurrency: number;
  private readonly prefetch: number;
  private readonly grace: number;
  private readonly keepLogs: KeepLogs;
  private readonly request: DequeueRequest;
  private readonly settlements: Settlements;
  /** Is aborted when the query changes. */
  private queryChange = new AbortController();
  /** The warnings that are given only once. */
  private readonly warnings = new Set<string>();

  constructor(
    private readonly core: Core,
    private readonly queue: string,
    private readonly handler: Handler<T>,
    { concurrency = 1, prefetch = 0, grace = "20s", keepLogs = "failed", lease, consumer = processName(), ...request }: WorkerOptions,
  ) {
    if (isGeneratorFunction(handler.work))
      throw new TypeError("a worker cannot use a generator function, because a call does not run it; remove the *");
    if (!Number.isInteger(prefetch) || prefetch < 0)
      throw new TypeError(`the prefetch ${prefetch} is not valid; give a number of items, or 0 for none`);
    this.concurrency = concurrency;
    this.prefetch = prefetch;
    this.grace = milliseconds(grace);
    this.keepLogs = checkKeepLogs("keepLogs", keepLogs);
    const lease_ms = lease === undefined ? undefined : milliseconds(lease);
    this.request = { ...request, ...handler.batch, consumer, lease_ms };
    this.settlements = new Settlements(queue, core.warn);
  }

  /**
   * Works until the signal is aborted. Then it takes nothing new, lets the running work end, and returns. Work that
   * takes longer than `grace` hears of it by `item.signal`, and its item returns to the queue.
   *
   * If no server can be reached, the worker goes on trying. If the server refuses the worker, for example because there
   * is no such queue, this throws the error.
   */
  run(signal?: AbortSignal): Promise<void> {
    return this.start(signal);
  }

  /**
   * Works until the queue has nothing for this worker now, and all of its work has ended. This is for tests and batch
   * jobs. Items that are delayed, or wait for a limit or for another attempt, stay in the queue.
   *
   * If no server can be reached at the beginning, this throws the error. Otherwise, it is like `run`.
   */
  runUntilEmpty(signal?: AbortSignal): Promise<void> {
    return this.start(signal, new DrainTracker(this.concurrency));
  }

  /** Only for the task layer: changes the query of a running worker. Idle slots ask again at once. */
  static setQuery(worker: Worker<any>, query: Query): void {
    worker.request.query = query;
    worker.queryChange.abort();
    worker.queryChange = new AbortController();
  }

  /** With `drain`, the worker ends when there is nothing to do. */
  private async start(signal?: AbortSignal, drain?: DrainTracker): Promise<void> {
    if (typeof this.request.query === "string") Object.assign(this.request, await this.core.withQueries(this.request));
    const taking = new LinkedController(signal);
    const done = new AbortController();
    let failure: unknown;
    const fail = (error: unknown) => {
      failure ??= error;
      taking.abort();
    };
    const run = this.newRun(taking.signal, fail);
    const interruptLater = async () => {
      await sleep(this.grace, done.signal);
      for (const item of run.items) item.interrupt(new StoppingError("the worker is stopping"));
      await sleep(stopDelay + (this.handler.killAfter ?? 0), done.signal);
      for (const abandon of run.abandon.values()) abandon();
    };
    taking.signal.addEventListener("abort", interruptLater);
    if (taking.signal.aborted) return;
    const runSlot = async () => {
      try {
        const { handler } = this;
        const take = () => (drain ? this.takeIfAny(drain, taking.signal) : this.take(taking.signal));
        for (let dequeued = await take(); dequeued; dequeued = await take()) {
          const [deliveries, sent] = dequeued;
          if (handler.batch) {
            await this.handleBatch(deliveries, sent, handler.work, run);
          } else {
            let next = await run.prefetcher.enter(deliveries[0]!, sent);
            while (next) next = await this.handle(next, handler.work, run);
          }
        }
      } catch (error) {
        fail(error);
      }
    };
    const restoreConsole = this.keepLogs === "none" ? undefined : captureConsole();
    await Promise.all(Array.from({ length: this.concurrency }, runSlot));
    restoreConsole?.();
    done.abort();
    run.prefetcher.close();
    run.watch.close();
    taking.unlink();
    if (failure) throw failure;
  }

  private newRun(taking: AbortSignal, fail: (error: unknown) => void): Run {
    const { core, queue, request, concurrency, prefetch } = this;
    const [items, abandon] = [new Set<Item>(), new Map<Item, () => void>()];
    // The caller's `warn` may throw. That ends the worker, also if it happens in the background.
    const guarded = (report: () => void) => {
      try {
        report();
      } catch (error) {
        fail(error);
      }
    };
    const onEnd = (item: Item, error?: unknown) => {
      items.delete(item);
      abandon.delete(item);
      item.stop();
      if (!error || Lease.isCancelled(item)) return;
      guarded(() => core.warn(`the item ${item.id} is lost, so it will be redelivered (${describe(queue, item.delivery)})`, error));
    };
    const warn = (message: string, error: unknown) => guarded(() => core.warn(message, error));
    const onLate = (item: Item, problem: Problem) => {
      const what = problem.code === "OUT_OF_BOUNDS" ? "was refused" : "came too late";
      warn(`the result of the item ${item.id} ${what} (${describe(queue, item.delivery)})`, problem);
    };
    const warnOfOutput = (error: unknown) => guarded(() => this.settlements.warnOfOutput(error));
    const warnOnce = (message: string, error?: unknown) => {
      if (!this.warnings.has(message)) warn(message, error);
      this.warnings.add(message);
    };
    const settling = { core, queue, request, prefetch, warnOfOutput, warn, warnOnce };
    const prefetcher = new Prefetcher({ ...settling, concurrency, isBatch: !!this.handler.batch, taking, onLate, onEnd });
    return { items, abandon, onEnd, prefetcher, watch: new Watch(core, queue) };
  }

  /** Waits for an item. There is none if the worker was stopped. */
  private async take(taking: AbortSignal): Promise<DequeueResult> {
    let next: DequeueResult;
    for (let wait = firstWait; !next && !taking.aborted; wait = waitForItem)
      next = await this.dequeueUntil(this.queryChange.signal, taking, wait);
    return next;
  }

  /**
   * Takes an item if there is one now. If not, this waits as long as other work of this worker goes on, because that may
   * add items, or free capacity under a limit. One slot waits for all, so that the end is as quick with many.
   */
  private async takeIfAny(drain: DrainTracker, taking: AbortSignal): Promise<DequeueResult> {
    const next = await this.dequeue(0, taking, drain.isConnected);
    drain.isConnected = true;
    if (next || taking.aborted) return next;
    drain.markIdle();
    return drain.serialize(async () => {
      while (!drain.isDrained && !taking.aborted) {
        const { signal: idle } = drain.idle;
        const isLast = idle.aborted;
        const next = await (isLast ? this.dequeue(0, taking) : this.dequeueUntil(idle, taking));
        if (next) {
          drain.resume();
          return next;
        }
        drain.isDrained = isLast;
        // An item may have been on its way when the wait ended. Once it is back, look again.
        if (!isLast) await this.core.close();
      }
      return undefined;
    });
  }

  /** Waits for an item until a signal is aborted. */
  private async dequeueUntil(end: AbortSignal, taking: AbortSignal, wait = waitForItem): Promise<DequeueResult> {
    const waiting = new LinkedController(taking);
    const forget = onAbort(end, () => waiting.abort());
    try {
      return await this.dequeue(wait, waiting.signal);
    } finally {
      forget();
      waiting.unlink();
    }
  }

  /** Asks for an item, and waits for it for at most this time, in ms. */
  private async dequeue(wait: number, taking: AbortSignal, shouldRetry = true): Promise<DequeueResult> {
    const id = crypto.randomUUID();
    try {
      const [items, sent] = await this.dequeueWithRetries({ ...this.request, wait_ms: wait, request_id: id }, taking, shouldRetry);
      return items[0] && [items, sent];
    } catch (error) {
      // A lost response may have brought an item.
      this.core.cancelRequest(id, true);
      if (!taking.aborted) throw error;
      return undefined;
    }
  }

  /**
   * Asks for an item until a server answers, and also returns when it asked last. The request id stays the same. So if a
   * response was lost, the next one brings the same item. Without `shouldRetry`, it asks only once.
   */
  private async dequeueWithRetries(body: DequeueRequest, taking: AbortSignal, shouldRetry: boolean): Promise<[Delivery[], Instant]> {
    for (let pause = settlePause; ; pause = Math.min(2 * pause, maxPause)) {
      const sent = new Instant();
      try {
        const options = { signal: taking };
        const reply: DequeueReply = await withOwnOptions(
          this.core.grant("POST /v1/queues/{queue}/dequeue", [this.queue], body, options),
        );
        const { items } = reply;
        if (!items.length) this.core.warnOfEmptyQuery(`the worker for the queue ${this.queue} gets no items`, reply);
        return [items, sent];
      } catch (error) {
        const mayTryAgain = error instanceof WillowError && (error.isRetryable || isOldToken(error));
        if (taking.aborted || !mayTryAgain || !shouldRetry) throw error;
        this.core.warnThrottled(`a worker of the queue ${this.queue} cannot dequeue; retrying: ${error.message}`);
        await sleep(pause, taking);
        taking.throwIfAborted();
      }
    }
  }

  /** Works on an item. Returns the next one, if there is one already. */
  private async handle({ delivery, sent }: NonNullable<Dequeued>, work: (item: Item<T>) => unknown, run: Run): Promise<Dequeued> {
    const { items, onEnd, prefetcher, watch } = run;
    const logs = this.newLogs();
    const [item, began] = [new Item<T>(this.core, this.queue, delivery, logs), performance.now()];
    let end: Settlement | undefined;
    items.add(item);
    try {
      if (!Lease.beginIfFresh(item, sent, delivery.expires_in_ms)) await item.begin(sent, delivery.expires_in_ms);
      watch.add(item);
      end = await this.settlementOf(item, workingOn([item], logs, () => Promise.resolve(work(item)).then(awaitParts)), run);
      logs?.attach(end, this.keepLogs);
    } catch (error) {
      onEnd(item, error);
    }
    watch.delete(item);
    const pause = this.handler.pauseAfter?.(item);
    const next = await prefetcher.finish(item, end, performance.now() - began, !pause);
    if (pause) await pause;
    return next;
  }

  /** Works on a batch, and settles its items. */
  private async handleBatch(deliveries: Delivery[], sent: Instant, work: (items: Item<T>[]) => unknown, run: Run): Promise<void> {
    const { items, onEnd, prefetcher, watch } = run;
    const logs = this.newLogs();
    const begin = async (delivery: Delivery) => {
      if (!(await prefetcher.enter(delivery, sent))) return [];
      const item = new Item<T>(this.core, this.queue, delivery, logs);
      items.add(item);
      try {
        await item.begin(sent, delivery.expires_in_ms);
        watch.add(item);
        return [item];
      } catch (error) {
        onEnd(item, error);
        await prefetcher.finish(item, undefined, 0);
        return [];
      }
    };
    const batch = (await Promise.all(deliveries.map(begin))).flat();
    if (!batch.length) return;
    // The function may sort its array.
    const given = [...batch];
    const outcomes = workingOn(batch, logs, async () => outcomesOf(given, batch.length, await work(given)));
    const finish = async (item: Item<T>) => {
      const outcome = outcomes.then((all) => all.get(item));
      const end = await this.settlementOf(item, outcome, run).catch((error: unknown) => void onEnd(item, error));
      if (end) logs?.attach(end, this.keepLogs, batch.length);
      watch.delete(item);
      await prefetcher.finish(item, end, 0);
      await this.handler.pauseAfter?.(item);
    };
    await Promise.all(batch.map(finish));
  }

  private newLogs(): LogTail | undefined {
    return this.keepLogs === "none" ? undefined : new LogTail();
  }

  /** Waits for the work on an item, and says how to settle it. */
  private settlementOf(item: Item<T>, work: Promise<unknown>, { abandon }: Run): Promise<Settlement> {
    return new Promise((resolve, reject) => {
      abandon.set(item, () => reject(item.signal.reason));
      work.then(resolve, reject);
    }).then(
      (result) => this.settlements.conclude(item, result, false),
      (error) => this.settlements.conclude(item, error, true),
    );
  }
}

/** Awaits the promises in an array, such as the result of `map` with an async function. */
function awaitParts(result: unknown): unknown {
  return Array.isArray(result) && result.some((part) => typeof part?.then === "function") ? Promise.all(result) : result;
}

/** Waits for what the function has returned for a batch of this size. Returns the outcome of each item that has one. */
async function outcomesOf(items: Item[], size: number, returned: unknown): Promise<Map<Item, Promise<unknown>>> {
  if (returned === undefined) return new Map();
  if (returned instanceof Error) throw returned;
  const outcomes = (Array.isArray(returned) ? [...returned] : []).map(async (part) => {
    const outcome = await part;
    if (outcome instanceof Error) throw outcome;
    return outcome;
  });
  await Promise.allSettled(outcomes);
  if (outcomes.length !== size || items.length !== size)
    throw new TypeError(`the outcomes do not match the ${size} items of the batch; return an array with one for each, or nothing`);
  return new Map(items.map((item, index) => [item, outcomes[index]!]));
}

/** Returns whether there may soon be a new token. */
function isOldToken(error: WillowError): boolean {
  return error instanceof RefusedError && error.code === "UNAUTHENTICATED";
}
