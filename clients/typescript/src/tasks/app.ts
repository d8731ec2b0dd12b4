// The tasks of a program.

import type { Willow } from "../client.js";
import type { ApplyReply, Declaration } from "../common/types.js";
import { apply, declarationOf } from "./apply.js";
import type { Json, Schema } from "./codec.js";
import { Definition, type Settings } from "./definition.js";
import type { Job, Middleware } from "./job.js";
import {
  type ApplyOptions,
  type AppOptions,
  type BatchSettings,
  type HandlerOptions,
  type NewJob,
  refuseUnknown,
  type TaskSettings,
  type WorkOptions,
} from "./options.js";
import { newHandler } from "./push/handler.js";
import { Registry } from "./registry.js";
import { Runner, runnerKey } from "./runner.js";
import { type DeclaredTask, newTask } from "./task.js";
import { work } from "./work.js";

/** What a function must return for an output schema. */
type Accepted<Output, Returned> = Output extends Schema<infer Input, unknown> ? Input | PromiseLike<Input> : Returned;

/** As a constraint, this makes the compiler keep literal types, so that a returned `{ state: "on" }` fits an enum. */
type Literals = "" | 0 | boolean | Literals[] | { [key: string]: Literals };

type ResultOf<Output, Returned> = Output extends Schema<unknown, infer Result> ? Result : Json<Awaited<Returned>>;

/** What the function of a batch task returns. */
type Outcomes<Output, Returned> =
  (Output extends Schema<infer Input, unknown> ? Input | Error | PromiseLike<Input | Error> : Returned)[] | void;

/** A set of tasks. It connects on first use. */
export class App {
  private readonly registry: Registry;

  constructor(options: AppOptions = {}) {
    const { name, version, pool, queue, client, logger, types, onShutdown, ...unknown } = options;
    refuseUnknown("an app", unknown);
    this.registry = new Registry({ name, version, pool, queue, client, logger, types, onShutdown });
    Object.defineProperty(this, runnerKey, { value: new Runner(this.registry) });
  }

  /** Its name, if the options or the environment give one. */
  get name(): string | undefined {
    return this.registry.name;
  }

  /** The label of this release, if the options or the environment give one. */
  get version(): string | undefined {
    return this.registry.version;
  }

  /** The name of its pool of workers, if the options or the environment give one. */
  get pool(): string | undefined {
    return this.registry.pool;
  }

  /** The client, for locks and the rest of the API. Assign one to change the server. */
  get client(): Willow {
    return this.registry.client;
  }

  set client(client: Willow) {
    this.registry.target = client;
  }

  /** Declares a task. All type parameters are inferred: `run` returns `Returned`, or a promise of `Later`. */
  task<
    Data = void,
    Input = Data,
    Output extends Schema | undefined = undefined,
    Returned = unknown,
    Later = never,
    Hint extends Literals | Promise<Literals> = never,
  >(
    declaration: TaskSettings<NoInfer<Input>, NoInfer<Data>> & {
      /** Validates the input at enqueue and in the worker. Without it, the input has the type of the parameter of `run`. */
      input?: Schema<Input, Data>;
      /** Validates the result in the worker and where it is read. */
      output?: Output;
      /** Leave it out for a task that another program runs. */
      run?: (input: Data, job: Job) => Accepted<Output, Returned> | Promise<Accepted<Output, Later>> | NoInfer<Hint>;
    },
  ): DeclaredTask<Input, ResultOf<Output, Returned | Later>> {
    const task = new Definition(declaration as Settings, this.registry.options);
    this.registry.add(task);
    return newTask(this.registry, task);
  }

  /** Declares a task whose function gets several jobs at once. Producers enqueue single inputs, as for any task. */
  batchTask<Data = void, Input = Data, Output extends Schema | undefined = undefined, Returned = void>(
    declaration: TaskSettings<NoInfer<Input>, NoInfer<Data>> & {
      batch: BatchSettings<NoInfer<Data>>;
      input?: Schema<Input, Data>;
      output?: Output;
      /** Returns a result or an error for each input, or nothing if all are done. What it throws applies to all. */
      run: (inputs: Data[], jobs: Job[]) => Outcomes<Output, Returned> | Promise<Outcomes<Output, Returned>>;
    },
  ): DeclaredTask<Input, ResultOf<Output, Exclude<Awaited<Returned>, Error>>> {
    const { batch, ...settings } = declaration;
    if (!batch) throw new TypeError(`the batch task ${settings.name} needs a size; write batch: { size: 100 }`);
    const task = new Definition(settings as Settings, this.registry.options, batch);
    this.registry.add(task);
    return newTask(this.registry, task);
  }

  /** Wraps each attempt. The first middleware is the outermost. */
  use(middleware: Middleware): void {
    this.registry.middleware.push(middleware);
  }

  /** Awaits a function before each job is sent. It may change `job.item`, or throw to refuse the job. */
  beforeEnqueue(hook: (job: NewJob) => unknown): void {
    this.registry.hooks.push(hook);
  }

  /** Returns what `apply` and workers send: the tasks that this app runs, with their limits and schedules. */
  declaration(): Promise<Declaration> {
    return declarationOf(this.registry);
  }

  /** Applies the declaration without a worker, and logs each change. With options, it also returns the changes. */
  apply(): Promise<void>;
  apply(options: ApplyOptions): Promise<ApplyReply>;
  async apply(options?: ApplyOptions): Promise<ApplyReply | void> {
    const reply = await apply(this.registry, options ?? {});
    return options && reply;
  }

  /** Runs jobs in this process until the signal is aborted, and then lets the running ones finish. */
  work(options: WorkOptions = {}): Promise<void> {
    return work(this.registry, options);
  }

  /**
   * Returns a function that runs the jobs which `willow item work --url … --tasks` posts to it, for serverless platforms.
   * `toNodeHandler` adapts it to `node:http`, Express and Cloud Functions.
   */
  handler(options: HandlerOptions = {}): (request: Request) => Promise<Response> {
    return newHandler(this.registry, options);
  }
}
