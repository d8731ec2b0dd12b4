// The client.

import * as api from "./calls/api.js";
import { FinishedItems, Queues, Rules, Schedules, Sessions } from "./calls/extensions.js";
import { ItemGroupHandle } from "./calls/groups.js";
import { type Enqueued, type ResultOptions, waitForResult, withResult } from "./calls/results.js";
import type { Costs } from "./common/costs.js";
import { RefusedError } from "./common/errors.js";
import { Instant } from "./common/instant.js";
import { processName } from "./common/names.js";
import { type Duration, milliseconds } from "./common/time.js";
import type {
  AcquireReply,
  CheckReply,
  EnqueueRequest,
  Id,
  IncrementReply,
  IncrementRequest,
  Integer,
  KeyValues,
  LockSpec,
  Value,
} from "./common/types.js";
import { Hold, Lock, waitFor } from "./leases/held.js";
import { Core } from "./transport/core.js";
import { readEnvironment } from "./transport/node.js";
import type { CallOptions, Options } from "./transport/options.js";
import type { Item } from "./workers/item.js";
import { type BatchOptions, Worker, type WorkerOptions } from "./workers/worker.js";

/** Any value of a key. Only rules and overrides can have it. */
export const any: Value = { any: true };

/** How long to wait for something, and how long it stays yours. */
export interface HeldOptions extends CallOptions {
  /** Wait for at most this time, up to 30 days. By default, a call does not wait. */
  wait?: Duration;
  /**
   * How long it stays yours if your program ends without a word. The client renews the lease after a third of this
   * time. A shorter lease frees things sooner after a crash. A longer one survives longer interruptions. The default is
   * 30 s, and the longest 30 days.
   */
  lease?: Duration;
}

export interface LockOptions extends HeldOptions {
  /** A name for people who look at the lock. With Node.js, the default names this process, such as ann@build-7:4711. */
  owner?: string;
  /** Whether others can share it. */
  shared?: boolean;
  /** Makes it a semaphore: how many permits to take, and how many there are. */
  permits?: { take: number; of: number };
}

export interface HoldOptions extends HeldOptions {
  /** How much it counts. The default is 1. */
  amount?: Integer;
  /** What it counts under rules with a unit, such as `{ tokens: 1500 }`. */
  costs?: Costs;
  /** A name for people who look at the limit. With Node.js, the default names this process, such as ann@build-7:4711. */
  owner?: string;
}

export interface CheckOptions extends CallOptions {
  /** What it counts under rules without a unit. The default is 1. With 0, it counts nothing there, and passes if 1 would. */
  amount?: Integer;
  /** What it counts under rules with a unit, such as `{ tokens: 1500 }`. */
  costs?: Costs;
  /** The amount and the costs have happened: they count even beyond the limit. With `costs`, the default amount is 0. */
  alreadyUsed?: boolean;
}

/**
 * Calls one server, or several servers of one cluster, separated by commas.
 *
 * With several servers, it uses one until that one fails. Then it continues with the next one and the same request id.
 * So nothing is done twice, and a waiting call keeps its position in the wait queue.
 */
export class Willow {
  private core: Core;

  constructor(servers: string, options: Options = {}) {
    this.core = new Core(servers, options);
  }

  /**
   * Makes a client from the environment variables of the command line. This needs Node.js. Options override them.
   *
   * - `WILLOW_SERVER`: the server, or several; `http://127.0.0.1:7070` by default
   * - `WILLOW_SPACE`: the space
   * - `WILLOW_CA_FILE`: the CA of the servers, as a PEM file
   * - `WILLOW_TOKEN_FILE`, or else `WILLOW_TOKEN`: the token
   * - `WILLOW_CLIENT_CERT`, `WILLOW_CLIENT_KEY`: the certificate of the client and its private key, as PEM files
   */
  static fromEnvironment(options: Options = {}): Willow {
    const found = readEnvironment();
    return new Willow(found.servers, { ...found.options, ...options }).space(found.space);
  }

  get locks() {
    return new api.Locks(this.core);
  }
  get sessions() {
    return new Sessions(this.core);
  }
  get rules() {
    return new Rules(this.core);
  }
  get counters() {
    return new api.Counters(this.core);
  }
  get holds() {
    return new api.Holds(this.core);
  }
  get buckets() {
    return new api.Buckets(this.core);
  }
  get lockHistory() {
    return new api.LockHistory(this.core);
  }
  get queues() {
    return new Queues(this.core);
  }
  get itemGroups() {
    return new api.ItemGroups(this.core);
  }
  get apps() {
    return new api.Apps(this.core);
  }
  get registeredWorkers() {
    return new api.RegisteredWorkers(this.core);
  }
  get overview() {
    return new api.Overview(this.core);
  }
  get access() {
    return new api.Access(this.core);
  }
  get cluster() {
    return new api.Cluster(this.core);
  }
  get spaces() {
    return new api.Spaces(this.core);
  }
  get partitions() {
    return new api.Partitions(this.core);
  }

  /** Returns the calls for one queue. */
  queue(name: string): Queue {
    return new Queue(this.core, name);
  }

  /** Returns the calls for one item group. It need not exist yet. */
  itemGroup(keyValues: KeyValues): ItemGroupHandle {
    return new ItemGroupHandle(this.core, { ...keyValues });
  }

  /** Returns the calls for the overrides of one rule. */
  overrides(rule: string): api.Overrides {
    return new api.Overrides(this.core, rule);
  }

  /** Returns a client of another space, with the same connections. "-" stands for all spaces, in some queries. */
  space(name: string): Willow {
    return this.with({ space: name });
  }

  /** Returns a client whose reads may be out of date, with the same connections. They never wait for other nodes. */
  stale(): Willow {
    return this.with({ isStale: true });
  }

  private with(fields: Partial<Core>): Willow {
    return Object.assign(Object.create(Willow.prototype), { core: this.core.with(fields) });
  }

  /**
   * Acquires a lock, or several at once: all or none. If others hold it, even after you have waited, the error is a
   * `LockHeldError`. Release it when you no longer need it. `withLock` does this for you.
   */
  async lock(keyValues: KeyValues | KeyValues[], options: LockOptions = {}): Promise<Lock> {
    const { wait = 0, lease = "30s", owner = processName(), shared, permits, signal } = options;
    const mode = permits ? "semaphore" : shared ? "shared" : undefined;
    const spec = { mode, permits: permits?.take, max_permits: permits?.of } as const;
    const locks: LockSpec[] = [keyValues].flat().map((pairs) => ({ key_values: pairs, ...spec }));
    return waitFor(milliseconds(wait), "SESSION_EXPIRED", async (wait_ms) => {
      const sent = new Instant();
      const body = { locks, owner, ttl_ms: milliseconds(lease), wait_ms };
      const reply: AcquireReply = await this.core.grant("POST /v1/locks", [], body, { signal });
      const copies = locks.map((lock) => ({ ...lock.key_values }));
      const lock = new Lock(this.core, reply, copies);
      await lock.begin(sent, reply.expires_in_ms);
      return lock;
    });
  }

  /** Does work while it holds a lock. `lock.signal` is aborted when the lock is lost. */
  async withLock<T>(
    keyValues: KeyValues | KeyValues[],
    options: LockOptions,
    work: (lock: Lock) => T | Promise<T>,
  ): Promise<T> {
    return (await this.lock(keyValues, options)).during(work);
  }

  /**
   * Counts something under all limits that apply to the key values. If there is no capacity, even after you have waited,
   * the error is a `LimitReachedError`. Release it when you no longer need it. `withHold` does this for you.
   */
  async hold(keyValues: KeyValues, options: HoldOptions = {}): Promise<Hold> {
    const { wait = 0, lease = "30s", amount = 1, costs, owner = processName(), signal } = options;
    return waitFor(milliseconds(wait), "HOLD_NOT_FOUND", async (wait_ms) => {
      let sent = new Instant();
      const body = { key_values: keyValues, amount, costs, wait_ms, hold: { ttl_ms: milliseconds(lease) } };
      const take = (body: IncrementRequest): Promise<IncrementReply> =>
        this.core.grant("POST /v1/limiter/counters/increment", [], body, { signal });
      const reply = await take({ ...body, owner }).catch((error: unknown) => {
        if (!(error instanceof RefusedError && error.problem.field === "owner")) throw error;
        // An older server does not know who has a hold.
        sent = new Instant();
        return take(body);
      });
      const hold = new Hold(this.core, reply.hold!, { ...keyValues });
      await hold.begin(sent, reply.hold!.expires_in_ms);
      return hold;
    });
  }

  /** Does work while it holds a share of the limits. `hold.signal` is aborted when the hold is lost. */
  async withHold<T>(keyValues: KeyValues, options: HoldOptions, work: (hold: Hold) => T | Promise<T>): Promise<T> {
    return (await this.hold(keyValues, options)).during(work);
  }

  /**
   * Counts a request under all rate limits that apply to one or several sets of key values, or under none. It never waits,
   * and there is nothing to release. A refusal is not an error: test `allowed`.
   *
   * `rules.check` takes a separate amount and costs for each set.
   */
  check(keyValues: KeyValues | KeyValues[], options: CheckOptions = {}): Promise<CheckReply> {
    const { amount, costs, alreadyUsed, signal } = options;
    const already_used = alreadyUsed || undefined;
    const entries = [keyValues].flat().map((pairs) => ({ key_values: pairs, amount, costs, already_used }));
    return this.rules.check({ entries }, { signal });
  }

  /**
   * Makes a worker that calls a function for each item of a queue. Start it with `run`.
   *
   * If the function returns, the item is done. `Queue.result` has what it has returned, if this is JSON of at most
   * 1 MiB. If it throws, the item is tried again, or becomes a dead letter. See also `Again`, `Retry`, `GiveUp`,
   * `Snooze`, `Overloaded`, `Down` and `Release`. A returned error or generator never completes the item.
   */
  worker<T = any>(queue: string, work: (item: Item<T>) => unknown, options: WorkerOptions = {}): Worker<T> {
    return new Worker(this.core.with({ isUntraced: true }), queue, { work }, options);
  }

  /**
   * Makes a worker that calls a function for each batch of items. Start it with `run`.
   *
   * The function returns an array with an outcome, or a promise of one, for each item: its result, or an error, such as a
   * `Snooze`. If it returns nothing, all items are done. What it throws applies to all of them.
   */
  workBatches<T = any>(queue: string, work: (items: Item<T>[]) => unknown, options: BatchOptions): Worker<T> {
    const { size, wait = 0, key, ...rest } = options;
    if (!Number.isInteger(size) || size < 1)
      throw new TypeError(`the batch size ${size} is not valid; give a number of items, at least 1`);
    const batch = { max_items: size, batch_wait_ms: milliseconds(wait) || undefined, batch_key: key };
    return new Worker(this.core.with({ isUntraced: true }), queue, { work, batch }, rest);
  }

  /**
   * Ends the waiting call that has this `request_id`, or takes back what it was granted. Returns whether there was such
   * a call. The client does this itself for calls that are aborted and have no `request_id` of yours.
   */
  async cancelRequest(requestId: string): Promise<boolean> {
    const body = { request_id: requestId };
    return (await this.core.call({ operation: "POST /v1/requests/cancel", path: [], body, hasOwnId: true })).undone;
  }

  /** Waits until the client has given back what aborted calls may have been granted. This takes at most 15 s. */
  close(): Promise<void> {
    return this.core.close();
  }
}

/** The calls for one queue. */
export class Queue extends api.Queue {
  get channels() {
    return new api.Channels(this.core, ...this.scope);
  }
  get deadLetters() {
    return new api.DeadLetters(this.core, ...this.scope);
  }
  get finishedItems() {
    return new FinishedItems(this.core, ...this.scope);
  }
  get jobs() {
    return new api.Jobs(this.core, ...this.scope);
  }
  get maps() {
    return new api.Maps(this.core, ...this.scope);
  }
  get history() {
    return new api.History(this.core, ...this.scope);
  }
  get schedules() {
    return new Schedules(this.core, ...this.scope);
  }

  /**
   * Adds an item to the channel that has its key values. If the last waiting item of this channel is `updatable`, that
   * item gets the new data and a new revision instead. The `result` of the response waits for the end of the work.
   */
  override async enqueue(request: EnqueueRequest, options: CallOptions = {}): Promise<Enqueued> {
    return withResult(this.core, this.scope[0]!, await super.enqueue(request, options));
  }

  /**
   * Waits until a worker has done the item, and returns what its function has returned.
   *
   * If the item is a dead letter, or was cancelled or replaced by a newer one, the error is a `NotDoneError`. If the work
   * has not ended after `timeout`, the error is an `UnfinishedError`.
   *
   * The queue keeps results for its `keep_results_ms`, and how an item has ended for its `keep_records_ms`. After that, the
   * code of the error is `ITEM_NOT_FOUND`.
   */
  result<T = any>(item: Id, options: ResultOptions = {}): Promise<T> {
    return waitForResult(this.core, this.scope[0]!, item, options);
  }
}
