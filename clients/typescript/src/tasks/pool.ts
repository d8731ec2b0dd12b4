// Runs each job in a child process. The parent keeps the leases, so a job may block its event loop for any time, and can be
// killed without harm to other jobs.

import type { ChildProcess } from "node:child_process";

import { parse } from "../common/json.js";
import { Release } from "../common/outcomes.js";
import { after, onAbort } from "../common/time.js";
import { Item } from "../workers/item.js";
import type { SlotHooks } from "../workers/worker.js";
import type { Executor } from "./attempts.js";
import type { Definition } from "./definition.js";
import type { Call } from "./execute.js";
import { logLine } from "./job.js";
import { packError, type SentOutcome, type ToChild, type ToParent, unpackError } from "./messages.js";
import type { Logger } from "./options.js";

/** How long an idle process may take to exit, in ms. */
const exitTimeout = 5000;

export interface PoolOptions {
  /** Starts a process that calls `serve`. */
  fork(): ChildProcess;
  /** How long a job may ignore its signal, in ms. */
  killAfter: number;
  /** A process is replaced once it has run so many jobs, or has so many resident bytes after a job. */
  maxJobs?: number;
  maxMemory?: number;
  /** Stops the worker, because a process cannot be replaced. */
  fail(error: unknown): void;
}

export class ProcessPool implements Executor {
  readonly hooks: SlotHooks;
  private readonly idle: Child[] = [];
  private readonly starts: Promise<unknown>[] = [];
  /** The replacement of the process that has run an item. */
  private readonly replacements = new WeakMap<Item, Promise<void>>();

  constructor(
    private readonly options: PoolOptions,
    private readonly logger: Logger,
    private readonly stopping?: AbortSignal,
  ) {
    // A slot waits for its new process before it takes a job, so that the start does not count against the job's timeout.
    this.hooks = { killAfter: options.killAfter, pauseAfter: (item) => this.replacements.get(item) };
  }

  async reserve(slots: number): Promise<void> {
    while (this.starts.length < slots) {
      const child = new Child(this.options.fork());
      this.starts.push(child.ready.finally(() => this.idle.push(child)));
    }
    await Promise.all(this.starts);
  }

  /** Each slot of the worker has a process, so a job never waits for one. */
  async execute(task: Definition, calls: Call<Item>[]): Promise<Promise<unknown>[]> {
    const items = calls.map(({ attempt }) => attempt);
    const last = this.idle.pop()!;
    const child = last.isAlive ? last : await this.successorOf(last);
    const forget = this.forwardAborts(task, child, items);
    try {
      if (!child.isAlive) throw new Release();
      if (items.every(({ isLost }) => isLost)) items[0]!.check();
      const outcomes = await child.run(task.name, calls);
      return outcomes.map((outcome) =>
        "error" in outcome ? Promise.reject(unpackError(outcome.error)) : Promise.resolve(outcome.output),
      );
    } finally {
      forget();
      if (this.stopping?.aborted || (child.isAlive && !this.isWornOut(child))) this.idle.push(child);
      else {
        const replacement = this.successorOf(child).then((next) => void this.idle.push(next));
        for (const item of items) this.replacements.set(item, replacement);
      }
    }
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.starts);
    await Promise.all(this.idle.splice(0).map((child) => child.close()));
  }

  /** Kills the process if it goes on after all of its jobs were aborted. Returns a function that undoes this. */
  private forwardAborts(task: Definition, child: Child, items: Item[]): () => void {
    let cancelKill: (() => void) | undefined;
    const abort = (item: Item, at: number) => {
      child.send({ willow: "abort", at, error: packError(item.signal.reason) });
      if (items.some(({ isLost }) => !isLost)) return;
      cancelKill ??= after(this.options.killAfter, () => {
        child.kill();
        this.logger.warn(logLine(task.queue, item, `killed its process: ${item.signal.reason.message}`));
      });
    };
    const undos = items.map((item, at) => onAbort(item.signal, () => abort(item, at)));
    return () => {
      for (const undo of undos) undo();
      cancelKill?.();
    };
  }

  private isWornOut({ jobs, residentBytes }: Child): boolean {
    const { maxJobs = Infinity, maxMemory = Infinity } = this.options;
    if (jobs < maxJobs && residentBytes < maxMemory) return false;
    this.logger.info(
      `replacing a process that has run ${jobs} jobs and uses ${Math.round(residentBytes / 2 ** 20)} MiB`,
    );
    return true;
  }

  /** The old process ends first, because the machine may lack the memory for both. */
  private async successorOf(child: Child): Promise<Child> {
    await child.close();
    if (this.stopping?.aborted) return child;
    const next = new Child(this.options.fork());
    await next.ready.catch(this.options.fail);
    return next;
  }
}

class Child {
  readonly ready: Promise<unknown>;
  isAlive = true;
  /** How many jobs it has run, and its memory after the last one. */
  jobs = 0;
  residentBytes = 0;
  private readonly exited: Promise<void>;
  /** Waits for the start of the process, or for the end of its jobs. */
  private pending!: { items: Item[]; resolve(outcomes: SentOutcome[]): void; reject(error: Error): void };

  constructor(private readonly process: ChildProcess) {
    this.ready = new Promise((resolve, reject) => (this.pending = { items: [], resolve, reject }));
    this.exited = new Promise((resolve) => {
      const end = (how: string) => {
        this.isAlive = false;
        const when = this.pending.items.length ? "during the job" : "while it loaded the tasks";
        this.pending.reject(new Error(`the process ended with ${how} ${when}; see the output of the worker`));
        resolve();
      };
      process
        .on("exit", (code, signal) => end(signal ?? `exit code ${code}`))
        .on("error", (error) => end(error.message));
    });
    process.on("message", (message: ToParent | null) => message && this.receive(message));
  }

  run(task: string, given: Call<Item>[]): Promise<SentOutcome[]> {
    const items = given.map(({ attempt }) => attempt);
    const calls = given.map(({ attempt, ...call }) => ({
      ...call,
      delivery: { ...attempt.delivery, data: undefined },
    }));
    this.jobs += items.length;
    this.send({ willow: "run", task, calls, keepsLogs: !!Item.notesOf(items[0]!).logs });
    return new Promise((resolve, reject) => (this.pending = { items, resolve, reject }));
  }

  send(message: ToChild): void {
    this.process.send(message, (error) => error && this.kill());
  }

  kill(): void {
    this.isAlive = false;
    this.process.kill("SIGKILL");
  }

  async close(): Promise<void> {
    if (this.process.connected) this.process.disconnect();
    await this.exited.finally(after(exitTimeout, () => this.kill()));
  }

  private receive(message: ToParent): void {
    const { items, resolve } = this.pending;
    switch (message.willow) {
      case "ready":
        return resolve([]);
      case "ended":
        this.residentBytes = message.residentBytes;
        return resolve(message.outcomes);
      case "progress":
        return items[message.at]!.report(message.text);
      case "logs":
        // The items of a batch share their logs.
        return Item.notesOf(items[0]!).logs?.append(message.bytes, message.total);
      case "used":
        return items[message.at]!.reportUsage(message.costs);
      case "checkpoint":
        return void items[message.at]!.saveCheckpoint(parse(message.json).checkpoint).then(
          () => this.send({ willow: "saved", id: message.id }),
          (error) => this.send({ willow: "saved", id: message.id, error: packError(error) }),
        );
    }
  }
}
