// What a task can know and do during one attempt.

import { type Costs, mergeUsage } from "../common/costs.js";
import { Down, GiveUp, Overloaded, Retry, type SignalOptions, Snooze, type SnoozeOptions } from "../common/outcomes.js";
import { checkSignal } from "../common/signals.js";
import type { Delivery, Id, KeyValues } from "../common/types.js";
import { describe, type Item } from "../workers/item.js";
import type { Limit } from "./limits.js";
import { type Duration, type Logger, optionalMs, toMs } from "./options.js";

/** What a job needs of its item. A child process and a unit test have stand-ins. */
export interface Attempt extends Pick<Item, "signal" | "log" | "report" | "reportUsage" | "saveCheckpoint"> {
  readonly delivery: Pick<
    Delivery,
    "item" | "key_values" | "attempt" | "checkpoint" | "traceparent" | "fields" | "defaults" | "failure"
  > & {
    last_attempt?: boolean;
  };
}

/** What a job needs of its task. */
interface TaskInfo {
  readonly name: string;
  readonly queue: string;
  readonly limits: Limit[];
  readonly units: string[];
}

/** The last end that each job has asked for. It counts even if the task catches the error. */
const requests = new WeakMap<Job, Error>();

export function requestOf(job: Job): Error | undefined {
  return requests.get(job);
}

function request(job: Job, end: Error): never {
  requests.set(job, end);
  throw end;
}

/** One attempt of a task. */
export class Job {
  constructor(
    private readonly core: { task: TaskInfo; attempt: Attempt; logger: Logger },
    /** The validated input. */
    readonly input: unknown,
  ) {}

  get id(): Id {
    return this.core.attempt.delivery.item;
  }

  /** The name of its task. */
  get task(): string {
    return this.core.task.name;
  }

  get queue(): string {
    return this.core.task.queue;
  }

  get keyValues(): KeyValues {
    return this.core.attempt.delivery.key_values;
  }

  /** The number of this attempt, from 1. */
  get attempt(): number {
    return this.core.attempt.delivery.attempt;
  }

  /** Whether the job becomes a dead letter if this attempt fails. */
  get isLastAttempt(): boolean {
    return this.core.attempt.delivery.last_attempt ?? false;
  }

  /** Is aborted on a timeout, a cancellation or a lost lease, and after the grace period of a stopping worker. */
  get signal(): AbortSignal {
    return this.core.attempt.signal;
  }

  /** The last state that an earlier attempt has saved. */
  get checkpoint(): unknown {
    return this.core.attempt.delivery.checkpoint;
  }

  /** Saves a state for the next attempt: any JSON of at most 64 KiB. It is durable when the promise resolves. */
  saveCheckpoint(state: unknown): Promise<void> {
    return this.core.attempt.saveCheckpoint(state);
  }

  /** Shows how far the job is, such as `40%`. Only the newest text is sent, about once a second. */
  progress(text: string): void {
    this.core.attempt.report(text);
  }

  /** Reports the real cost of this attempt, which corrects the estimate. A number suffices if one unit has a cost function. */
  used(cost: number | Costs): void {
    const { task, attempt } = this.core;
    if (typeof cost !== "number") return attempt.reportUsage(cost);
    const estimated = task.limits.flatMap(({ cost, declared }) => (cost ? declared.unit! : []));
    const [unit, other] = new Set(estimated.length ? estimated : task.units);
    if (!unit || other)
      throw new TypeError(
        `the task ${task.name} has ${unit ? "several units" : "no cost"}; name the unit, as in job.used({ tokens: ${cost} })`,
      );
    attempt.reportUsage({ [unit]: cost });
  }

  /** Ends this attempt without counting it, by throwing a `Snooze`. The job runs again after the delay. */
  snooze(delay: Duration, options?: SnoozeOptions): never {
    return request(this, new Snooze(toMs("snooze", delay), options));
  }

  /** Like `snooze`, and lowers the adaptive limits of the job. The default delay is 1 s. */
  overloaded(retryAfter?: Duration, options?: SignalOptions): never {
    return request(this, new Overloaded(optionalMs("overloaded", retryAfter), options));
  }

  /** Like `snooze`, and counts towards the circuit breakers of the job's adaptive limits. */
  down(retryAfter?: Duration, options?: SignalOptions): never {
    return request(this, new Down(optionalMs("down", retryAfter), options));
  }

  /** Does what `overloaded` or `down` does, for a result of `signalFrom`. Without a signal, it returns. */
  reportSignal(signal: Overloaded | Down | undefined): void {
    const snooze = checkSignal(signal);
    if (snooze) request(this, snooze);
  }

  /** Fails this attempt by throwing a `Retry`. The delay replaces the backoff. */
  retry(delay: Duration, reason?: string): never {
    return request(this, new Retry(toMs("retry", delay), reason));
  }

  /** Makes the job a dead letter by throwing a `GiveUp`. Like `snooze` and `retry`, it counts even if the task catches that. */
  giveUp(reason: string): never {
    return request(this, new GiveUp(reason));
  }

  /** Logs a line with the id, the queue, the key values and the attempt, and adds it to the logs of this attempt. */
  log(message: string): void {
    this.core.attempt.log(message);
    this.core.logger.info(logLine(this.queue, this.core.attempt, message));
  }
}

/** Wraps each attempt. It returns the result, usually that of `next`. */
export type Middleware = (job: Job, next: () => Promise<unknown>) => Promise<unknown>;

export function logLine(queue: string, { delivery }: Attempt, message: string): string {
  return `job ${delivery.item}: ${message} (${describe(queue, delivery)})`;
}

export interface TestJobOptions {
  attempt?: number;
  isLastAttempt?: boolean;
  checkpoint?: unknown;
  signal?: AbortSignal;
}

/** The second argument of a direct call. It records what the task reports. */
export class TestJob {
  readonly progress: string[] = [];
  readonly checkpoints: unknown[] = [];
  readonly used: Costs = {};

  constructor(readonly options: TestJobOptions = {}) {}
}

/** Returns an attempt that needs no server. */
export function localAttempt(job: TestJob, key_values: KeyValues): Attempt {
  const { attempt = 1, isLastAttempt, checkpoint, signal = new AbortController().signal } = job.options;
  return {
    delivery: { item: crypto.randomUUID(), key_values, attempt, last_attempt: isLastAttempt, checkpoint },
    signal,
    log() {},
    report: (text) => void job.progress.push(text),
    reportUsage: (used) => void Object.assign(job.used, mergeUsage(job.used, used)),
    saveCheckpoint: async (state) => void job.checkpoints.push(structuredClone(state)),
  };
}
