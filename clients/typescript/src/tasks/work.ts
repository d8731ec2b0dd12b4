// Runs the tasks of an app with workers of the client.

import type { Willow } from "../client.js";
import { hasCode } from "../common/codes.js";
import { processName } from "../common/names.js";
import { LinkedController, sleep } from "../common/time.js";
import type { Declaration, TaskAdvice, WorkerTask } from "../common/types.js";
import type { Item } from "../workers/item.js";
import { checkKeepLogs } from "../workers/logs.js";
import { type Handler, Worker, type WorkerOptions } from "../workers/worker.js";
import { byQueue, declarationOf } from "./apply.js";
import { type AttemptOptions, type Executor, runAttempt, runBatch } from "./attempts.js";
import type { Definition } from "./definition.js";
import { ofNames } from "./find.js";
import { checkInteger, optionalMs, refuseUnknown, type WorkOptions } from "./options.js";
import { Registration } from "./registration.js";
import type { Registry } from "./registry.js";

/** The pause between two tries to take jobs from a queue that is missing, in ms. */
const missingQueuePause = 1000;

/** The jobs that one dequeue can ask for: it has one queue and one order, and takes either single jobs or one task's batches. */
interface Subscription {
  queue: string;
  fair?: string;
  batch: Definition["batch"];
  /** The task that runs the jobs of each name. */
  tasks: Map<string, Definition>;
  worker?: Worker<unknown>;
}

/** What only `willow-worker` and `drain` set. */
interface InternalOptions {
  executor?: Executor;
  hasSchedules?: boolean;
}

export async function work(
  registry: Registry,
  options: WorkOptions,
  { executor, hasSchedules }: InternalOptions = {},
): Promise<void> {
  const { signal, name, concurrency = 10, prefetch, grace, tasks, queues, keepLogs = "failed", ...rest } = options;
  const { untilEmpty = false, apply = true, logJobs = false, ...unknown } = rest;
  refuseUnknown("a worker", unknown);
  const settings = {
    consumer: name ?? processName() ?? "worker",
    concurrency: checkInteger("concurrency", concurrency, 1),
    prefetch,
    grace: optionalMs("grace", grace),
    keepLogs: checkKeepLogs("keepLogs", keepLogs),
  };
  const worker = new TaskWorker(registry, registry.runnable(tasks, queues), {
    settings,
    untilEmpty,
    logJobs,
    executor,
  });
  await worker.run(await declarationOf(registry, hasSchedules), apply, signal);
}

interface TaskWorkerOptions {
  settings: WorkerOptions & { consumer: string; concurrency: number };
  untilEmpty: boolean;
  logJobs: boolean;
  executor?: Executor;
}

class TaskWorker {
  private readonly client: Willow;
  private readonly subscriptions: Subscription[] = [];
  /** How many slots run each task. */
  private readonly running = new Map<Definition, number>();
  /** The fields that only other versions of each task declare. */
  private readonly otherFields = new Map<Definition, string[]>();
  private readonly failures: unknown[] = [];
  private stop!: LinkedController;
  private registration!: Registration;
  /** The runs of the subscriptions' workers, while there are any. */
  private runs?: Promise<void>[];
  private hasStartedJob = false;

  constructor(
    private readonly registry: Registry,
    private readonly tasks: Definition[],
    private readonly options: TaskWorkerOptions,
  ) {
    // An empty queue is normal here, and does not mean that the key `task` is misspelt.
    const warnings = { warnOfEmptyQuery() {}, ...(registry.options.logger && { warn: registry.warn }) };
    this.client = registry.client["with"]({ ...warnings, isUntraced: true });
    for (const [queue, all] of byQueue(tasks)) {
      // Tasks without `fair` join the first rotation, so that they share its slots.
      const first = all.find(({ fair, batch }) => fair && !batch)?.fair;
      for (const task of all)
        for (const name of task.names) this.subscribe(queue, name, task, task.batch ? task.fair : (task.fair ?? first));
    }
  }

  async run(declaration: Declaration, apply: boolean, signal?: AbortSignal): Promise<void> {
    const { registry, client, options } = this;
    const [status, onAdvice] = [() => this.status(), (advice: TaskAdvice[]) => this.follow(advice)];
    const registration = new Registration(registry, { client, declaration, apply, status, onAdvice });
    this.registration = registration;
    this.stop = new LinkedController(signal);
    try {
      // A version whose processes cannot start must not come into force.
      await options.executor?.reserve(status().slots);
      await registration.open(!options.untilEmpty, this.stop.signal);
      while (!this.stop.signal.aborted) {
        this.hasStartedJob = false;
        // More runs can be added meanwhile.
        for (const run of (this.runs = this.subscriptions.map((one) => this.start(one)))) await run;
        this.runs = undefined;
        // A job may have added work for a worker that had already ended.
        if (!this.hasStartedJob || this.subscriptions.length === 1) break;
      }
    } finally {
      this.stop.unlink();
      await registration.close();
    }
    if (this.failures.length) throw this.failures[0];
  }

  private status(): { name: string; slots: number; tasks: WorkerTask[] } {
    const { consumer, concurrency } = this.options.settings;
    const tasks = this.tasks.map((task) => ({
      queue: task.queue,
      task: task.name,
      running: this.running.get(task) ?? 0,
    }));
    return { name: consumer, slots: this.subscriptions.length * concurrency, tasks };
  }

  private follow(advice: TaskAdvice[]): void {
    for (const { task: name, other_fields = [], also_run = [] } of advice) {
      const task = this.tasks.find((task) => task.name === name);
      if (!task) continue;
      this.otherFields.set(task, other_fields);
      const { fair } = this.subscriptions.find(({ queue, tasks }) => queue === task.queue && tasks.has(name))!;
      for (const other of also_run) {
        if (this.subscriptions.some(({ queue, tasks }) => queue === other.queue && tasks.has(other.task))) continue;
        this.registry.logger.info(
          `also running the jobs of ${other.task} from the queue ${other.queue}, as the task ${name}`,
        );
        this.subscribe(other.queue, other.task, task, fair);
      }
    }
  }

  private subscribe(queue: string, name: string, task: Definition, fair?: string): void {
    const { batch } = task;
    const found = this.subscriptions.find((one) => one.queue === queue && one.fair === fair && one.batch === batch);
    if (found) {
      found.tasks.set(name, task);
      return found.worker && Worker.setQuery(found.worker, ofNames(found.tasks.keys()));
    }
    const added = { queue, fair, batch, tasks: new Map([[name, task]]) };
    this.subscriptions.push(added);
    this.runs?.push(this.start(added));
  }

  /** Runs the worker of a subscription. An error stops all of them. */
  private async start(subscription: Subscription): Promise<void> {
    const { settings, untilEmpty, executor } = this.options;
    const { queue, fair, batch, tasks } = subscription;
    try {
      await executor?.reserve(this.status().slots);
      const names = [...tasks.keys()];
      if (!untilEmpty)
        this.registry.logger.info(
          `running ${names.join(", ")} from the queue ${queue} with concurrency ${settings.concurrency}`,
        );
      const request = { query: ofNames(names), order: fair ? { fair } : undefined, version: this.registration.version };
      const options = { ...settings, ...request, prefetch: batch ? 0 : settings.prefetch };
      subscription.worker = new Worker(this.client["core"], queue, this.handlerOf(subscription), options);
      await this.keepRunning(subscription, subscription.worker);
    } catch (error) {
      this.failures.push(error);
      this.stop.abort();
    }
  }

  /** Outlasts the deletion of the queue. */
  private async keepRunning(subscription: Subscription, worker: Worker<unknown>): Promise<void> {
    const [{ queue }, { signal }, { untilEmpty }] = [subscription, this.stop, this.options];
    const { logger } = this.registry;
    for (let isMissing = false; !signal.aborted; isMissing = true) {
      const began = performance.now();
      try {
        return await worker[untilEmpty ? "runUntilEmpty" : "run"](signal);
      } catch (error) {
        if (!hasCode(error, "QUEUE_NOT_FOUND", "QUEUE_DELETING")) throw error;
        if (!this.tasks.some((task) => task.queue === queue)) {
          this.subscriptions.splice(this.subscriptions.indexOf(subscription), 1);
          return logger.warn(`no longer taking jobs from the queue ${queue} of another version: it was deleted`);
        }
        if (untilEmpty) throw error;
      }
      if (!isMissing || performance.now() - began > missingQueuePause)
        logger.warn(`the queue ${queue} is missing; the worker registers again, and waits for it`);
      await sleep(missingQueuePause, signal);
      // The heartbeats report a server that cannot be reached.
      await this.registration.replace(signal).catch(() => {});
    }
  }

  private handlerOf({ queue, batch, tasks }: Subscription): Handler<unknown> {
    const { registry, running, options } = this;
    const { logJobs, executor } = options;
    const renew = (signal: AbortSignal) => this.registration.renew(signal);
    const work = async <T>(first: Item, run: (task: Definition, options: AttemptOptions) => Promise<T>) => {
      const task = tasks.get(first.keyValues.task as string)!;
      this.hasStartedJob = true;
      running.set(task, (running.get(task) ?? 0) + 1);
      try {
        return await run(task, { queue, logJobs, executor, renew, otherFields: () => this.otherFields.get(task) ?? [] });
      } finally {
        running.set(task, running.get(task)! - 1);
      }
    };
    const hooks = executor?.hooks;
    if (!batch) return { ...hooks, work: (item: Item) => work(item, (task, it) => runAttempt(registry, task, item, it)) };
    return {
      ...hooks,
      work: (items: Item[]) => work(items[0]!, (task, it) => runBatch(registry, task, items, it)),
      batch: { max_items: batch.size, batch_wait_ms: batch.wait || undefined, batch_key: batch.key },
    };
  }
}
