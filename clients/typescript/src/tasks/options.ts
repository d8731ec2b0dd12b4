// The settings of apps, tasks, jobs and workers.

import type { Willow } from "../client.js";
import { type Duration as AnyDuration, milliseconds } from "../common/time.js";
import type { Delivery, Id, JobState, KeyValues, NewItem } from "../common/types.js";
import type { CallOptions } from "../transport/options.js";
import type { KeepLogs } from "../workers/logs.js";
import type { TextType } from "./restore.js";

/** A number with a unit, such as `"250ms"`, `"30s"`, `"5m"`, `"1.5h"` or `"7d"`. */
export type Duration = Exclude<AnyDuration, number>;

/** Returns a duration in ms. A bare number is refused, because it means seconds in some libraries and ms in others. */
export function toMs(name: string, duration: Duration): number {
  if (/^\d*\.?\d+(ms|s|m|h|d)$/.test(duration)) return milliseconds(duration);
  throw new TypeError(
    `${name}: ${duration} is not a duration; write a string with a unit, such as "500ms", "30s" or "5m"`,
  );
}

export function optionalMs(name: string, duration?: Duration): number | undefined {
  return duration === undefined ? undefined : toMs(name, duration);
}

export function checkInteger(name: string, value: number, least: number): number {
  if (Number.isSafeInteger(value) && value >= least) return value;
  throw new TypeError(`${name}: ${value} is not valid; give an integer of at least ${least}`);
}

/** Takes the options that nothing has read. Without a compiler, a misspelt one would be ignored. */
export function refuseUnknown(owner: string, rest: Record<string, never>): void {
  for (const name in rest) throw new TypeError(`${owner} has no option "${name}"; TASKS.md lists the options`);
}

/** `console`, pino and winston fit. */
export interface Logger {
  info(message: string): void;
  warn(message: string): void;
}

export interface AppOptions {
  /** Identifies the app on the server. The default is `WILLOW_APP_NAME`, or else the server recognizes the app by its tasks. */
  name?: string;
  /** A label for this release. The default is `WILLOW_APP_VERSION`, or else a hash of the declaration. */
  version?: string;
  /**
   * The pool of workers that runs these tasks, if the app has several. The pools of an app add up, and a declaration replaces only
   * that of its own pool. The default is `WILLOW_APP_POOL`.
   */
  pool?: string;
  /** The queue of the tasks that name no other. The default is `tasks`. */
  queue?: string;
  /** A client, or the addresses of servers. The default is `Willow.fromEnvironment()`, on first use. */
  client?: Willow | string;
  /** The default is `console`. */
  logger?: Logger;
  /** Classes that travel as strings, such as `Decimal`: `toJSON` writes the string, and the constructor reads it. */
  types?: TextType[];
  /** `willow-worker` awaits this in each process before it exits, for example to flush traces. */
  onShutdown?: () => unknown;
}

/** A field of the input. A merge task takes its keys from the first input of the map. `void` is a type not yet inferred. */
type Key<Data> = Data extends readonly unknown[] | void ? string : keyof Data & string;

interface LimitScope<Data> {
  /** Each value of these fields has a limit of its own. */
  per?: Key<Data> | Key<Data>[];
  /** The tasks of a queue that declare a limit with the same name share it. */
  name?: string;
  /** How much a job counts, as an integer. The default is 1. */
  cost?: (input: Data) => number;
  /** What the cost counts, such as `tokens`. The default is `name`, or else `cost`. */
  unit?: string;
  /** Makes the limit a ceiling. Below it, each bucket follows `job.overloaded` and `job.down`. */
  adaptive?: boolean;
}

export interface ConcurrencyLimit<Data = any> extends LimitScope<Data> {
  /** How many jobs may run at the same time, in all workers together. */
  concurrency: number;
  rate?: never;
  window?: never;
  pace?: never;
  burst?: never;
}

export interface RateLimit<Data = any> extends LimitScope<Data> {
  /** How many jobs may start within any `window`, in all workers together. */
  rate: number;
  window: Duration;
  /** Spreads the starts evenly over the window. An adaptive rate limit is always paced. */
  pace?: boolean;
  /** How many paced jobs may start at once. It implies `pace`. The default is 1. */
  burst?: number;
  concurrency?: never;
}

/** `Input` is what producers pass, and `Data` what the schema makes of it. */
export interface TaskSettings<Input = any, Data = Input> {
  /** Identifies the task in all languages. */
  name: string;
  queue?: string;
  /** Its earlier names. Workers run the jobs with these names as this task. */
  aliases?: string[];
  /** All fields of the input, as dotted paths. The default comes from the schema, if its library shows them. */
  fields?: string[];
  /** Fields of earlier versions that a worker may drop. A job with any other unknown field waits for another worker. */
  ignoreFields?: string[];
  /** A task that is enqueued when a job of this one becomes a dead letter. */
  onFailure?: { (failure: Failure): unknown; readonly name: string; readonly queue: string };
  /** Fields of the input that become key values of the job. Those of `fair` and `per` are added. */
  keys?: Key<Data>[];
  /** The values of this field take turns. */
  fair?: Key<Data>;
  limits?: (ConcurrencyLimit<Data> | RateLimit<Data>)[];
  /** Attempts after the first one, or `Infinity`. The default is that of the queue. */
  retries?: number;
  /** The exponential delay between attempts. `jitter` is a share of it, from 0 to 1. */
  backoff?: { initial?: Duration; max?: Duration; factor?: number; jitter?: number };
  /** The maximum runtime of an attempt. */
  timeout?: Duration;
  /** How long a job stays with a worker that has died. */
  lease?: Duration;
  /** Larger ones go first. */
  priority?: number;
  /** Enqueues the task on a cron schedule. The default time zone is UTC. `skip` leaves out a run while the last is unfinished. */
  schedule?: string | { cron: string; timeZone?: string; input?: Input; ifOverlapping?: "enqueue" | "skip" };
}

export interface BatchSettings<Data = any> {
  /** The most jobs in a batch. */
  size: number;
  /** How long to wait for more jobs after the first one, up to an hour. By default, a batch has what is available at once. */
  wait?: Duration;
  /** All jobs of a batch have the same value in this field. */
  key?: Key<Data>;
}

/** The input of a failure handler: the job that has become a dead letter. */
export interface Failure {
  id: Id;
  task: string;
  queue: string;
  /** Its key values. */
  keys: KeyValues;
  reason: string;
  /** How it has become a dead letter. */
  death: NonNullable<Delivery["failure"]>["death"];
  attempts: number;
  /** Its input as JSON. It is not validated, because it may be the cause. */
  input: unknown;
}

export interface ApplyOptions extends CallOptions {
  /** Only reports what would change. */
  dryRun?: boolean;
}

export interface EnqueueOptions extends CallOptions {
  delay?: Duration;
  /** The earliest start. */
  at?: Date;
  priority?: number;
  /** The job is dead-lettered if it is not done within this time. */
  expiresIn?: Duration;
  /** For ten minutes, the same key returns the first job instead of adding one. */
  idempotencyKey?: string;
}

export interface WaitOptions extends CallOptions {
  /** By default, the wait has no end. */
  timeout?: Duration;
}

export interface FindOptions extends CallOptions {
  /** Key values that the jobs have, such as `{ tenant: "acme" }`. */
  keys?: KeyValues;
  state?: JobState | JobState[];
  /** The earliest enqueue: so long ago, or a time. */
  since?: Duration | Date;
  /** The latest enqueue. */
  until?: Duration | Date;
}

/** A job that is about to be sent. */
export interface NewJob {
  readonly task: string;
  readonly queue: string;
  /** The validated input. A merge job has none yet. */
  readonly input: unknown;
  /** The request, which a hook may change. */
  readonly item: NewItem;
}

export interface HandlerOptions {
  /** The secrets of `--secret-file`, as `whsec_…`: a list, or a text with one in each line. Any of them may sign a request. */
  secrets?: string | readonly (string | undefined)[] | undefined;
  /** Accepts requests without a signature, in place of `secrets`. Anyone who reaches the handler can then run any task. */
  unsigned?: boolean;
  /** The largest request. The default is 32 MiB. */
  maxBodyBytes?: number;
  /** Whether to log a line for each completed job. The default is false. */
  logJobs?: boolean;
}

export interface WorkOptions {
  /** Stops the worker. */
  signal?: AbortSignal;
  /** Names the worker in lists and attempts. The default names this process, such as ann@build-7:4711. */
  name?: string;
  /** The slots for each queue. The default is 10. */
  concurrency?: number;
  /** How many jobs the worker may hold beyond its slots. The default is 0. */
  prefetch?: number;
  /** How long jobs may go on after the worker was stopped. The default is 20 s. */
  grace?: Duration;
  /** Runs only the tasks with these names. */
  tasks?: string[];
  /** Runs only the tasks of these queues. */
  queues?: string[];
  /** Returns when no job is available. Delayed jobs and retries stay in the queue. */
  untilEmpty?: boolean;
  /** Whether the worker may create or change queues, limits and schedules. The default is true. */
  apply?: boolean;
  /** Whether to log a line for each completed job. The default is false. */
  logJobs?: boolean;
  /** For which attempts the server gets the last 64 KiB from `console` and `job.log`. The default is `"failed"`. */
  keepLogs?: KeepLogs;
}
