// Runs each job in a child process. The parent keeps the leases, so a job may block its event loop for any time, and can be
// killed without harm to other jobs.

import type { ChildProcess } from "node:child_process";

import { parse } from "../common/json.js";
import { after, onAbort } from "../common/time.js";
import { Item } from "../workers/item.js";
import { Release } from "../workers/outcomes.js";
import type { Definition } from "./definition.js";
import { logLine } from "./job.js";
import { packError, type ToChild, type ToParent, unpackError } from "./messages.js";
import type { Logger } from "./options.js";
import type { Executor } from "./work.js";

/** How long an idle process may take to exit, in ms. */
const exitTimeout = 5000;

export interface PoolOptions {
  /** Starts a process that calls `serve`. */
  fork(): ChildProcess;
  /** How long a job may ignore its signal, in ms. */
  killAfter: number;
  /** Stops the worker, because a process cannot be replaced. */
  fail(error: unknown): void;
}

export class ProcessPool implements Executor {
  private readonly idle: Child[] = [];

  constructor(
    private readonly options: PoolOptions,
    private readonly logger: Logger,
  ) {}

  async start(slots: number): Promise<void> {
    while (this.idle.length < slots) this.idle.push(new Child(this.options.fork()));
    await Promise.all(this.idle.map(({ ready }) => ready));
  }

  /** Each slot of the worker has a process, so a job never waits for one. */
  async execute(task: Definition, item: Item, data: unknown): Promise<unknown> {
    const child = await this.revive(this.idle.pop()!);
    let cancelKill = () => {};
    const forget = onAbort(item.signal, () => {
      child.send({ willow: "abort", error: packError(item.signal.reason) });
      cancelKill = after(this.options.killAfter, () => {
        child.kill();
        this.logger.warn(logLine(task.queue, item, `killed its process: ${item.signal.reason.message}`));
      });
    });
    try {
      if (!child.isAlive) throw new Release();
      item.check();
      return await child.run(task.name, item, data);
    } finally {
      forget();
      cancelKill();
      // The slot stays busy meanwhile, so that the start of a process does not count against the timeout of the next job.
      this.idle.push(await this.revive(child));
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.idle.splice(0).map((child) => child.close()));
  }

  private async revive(child: Child): Promise<Child> {
    if (child.isAlive) return child;
    const next = new Child(this.options.fork());
    await next.ready.catch(this.options.fail);
    return next;
  }
}

class Child {
  readonly ready: Promise<unknown>;
  isAlive = true;
  private readonly exited: Promise<void>;
  /** Waits for the start of the process, or for the end of a job. */
  private pending?: { item?: Item; resolve(output?: unknown): void; reject(error: Error): void };

  constructor(private readonly process: ChildProcess) {
    this.ready = new Promise((resolve, reject) => (this.pending = { resolve, reject }));
    this.exited = new Promise((resolve) => {
      const end = (how: string) => {
        this.isAlive = false;
        const when = this.pending?.item ? "during the job" : "while it loaded the tasks";
        this.pending?.reject(new Error(`the process ended with ${how} ${when}; see the output of the worker`));
        resolve();
      };
      process
        .on("exit", (code, signal) => end(signal ?? `exit code ${code}`))
        .on("error", (error) => end(error.message));
    });
    process.on("message", (message: ToParent | null) => message && this.receive(message));
  }

  run(task: string, item: Item, data: unknown): Promise<unknown> {
    const { data: _, ...delivery } = item.delivery;
    this.send({ willow: "run", task, delivery, data, keepsLogs: !!Item.notesOf(item).logs });
    return new Promise((resolve, reject) => (this.pending = { item, resolve, reject }));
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
    const { item, resolve, reject } = this.pending!;
    switch (message.willow) {
      case "ready":
        return resolve();
      case "done":
        return resolve(message.output);
      case "failed":
        return reject(unpackError(message.error));
      case "progress":
        return item!.report(message.text);
      case "logs":
        return Item.notesOf(item!).logs?.append(message.bytes, message.total);
      case "used":
        return item!.reportUsage(message.costs);
      case "checkpoint":
        return void item!.saveCheckpoint(parse(message.json).checkpoint).then(
          () => this.send({ willow: "saved", id: message.id }),
          (error) => this.send({ willow: "saved", id: message.id, error: packError(error) }),
        );
    }
  }
}
