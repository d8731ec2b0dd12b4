// A task as producers see it.

import type { Results } from "../calls/base.js";
import { chunksOf } from "../calls/groups.js";
import { refusal, WillowError } from "../common/errors.js";
import type { Id, JobInfo, KeyValues, NewItem } from "../common/types.js";
import type { Definition } from "./definition.js";
import { executeAll } from "./execute.js";
import { ofJobs } from "./find.js";
import { handleOf, type JobHandle, type JobHandleWithLogs } from "./handle.js";
import { localAttempt, TestJob } from "./job.js";
import { claim, type DeclaredMapHandle, mapHandleOf, Mapping } from "./map.js";
import { findJobs } from "./moves.js";
import { type EnqueueOptions, type FindOptions, type NewJob, optionalMs, refuseUnknown } from "./options.js";
import { type OutboxRow, rowOf, type Transaction, writerOf } from "./outbox.js";
import type { Registry } from "./registry.js";
import { traceSend } from "./tracing.js";

export interface Task<Input, Result> {
  /** Runs the task here and now, with validation and middleware, but without a server, retries, limits or a timeout. */
  (input: Input, job?: TestJob): Promise<Result>;
  readonly name: string;
  readonly queue: string;
  /** Adds a job. If the input does not fit, the error is an `InvalidDataError`. */
  enqueue(input: Input, options?: EnqueueOptions): Promise<JobHandle<Result>>;
  /** Describes a job for each input. Nothing is sent before `enqueue`. */
  map(inputs: Iterable<Input> | AsyncIterable<Input>): Mapping<Result>;
  /** Returns the handle of a job that was enqueued earlier. For the job of another task, it throws `ITEM_NOT_FOUND`. */
  job(id: Id): JobHandle<Result>;
}

/** What `app.task` returns. A test double needs to implement only `Task`. */
export interface DeclaredTask<Input, Result> extends Task<Input, Result> {
  enqueue(input: Input, options?: EnqueueOptions): Promise<JobHandleWithLogs<Result>>;
  /** Adds a job for each input, in as few requests as possible. If an input is invalid, nothing is sent. */
  enqueueMany(
    inputs: Iterable<Input> | AsyncIterable<Input>,
    options?: Omit<EnqueueOptions, "idempotencyKey">,
  ): Promise<JobHandleWithLogs<Result>[]>;
  /** Writes a job to the outbox in a transaction of PostgreSQL. `willow relay` enqueues it after the commit. */
  enqueueIn(transaction: Transaction, input: Input, options?: Omit<EnqueueOptions, "signal">): Promise<void>;
  /** Returns the row that `enqueueIn` would write. */
  outboxRow(input: Input, options?: Omit<EnqueueOptions, "signal">): Promise<OutboxRow>;
  job(id: Id): JobHandleWithLogs<Result>;
  /** Returns the handle of the map with this `id`. In a partitioned space, `keys` has the partition key. */
  mapping(id: string, keys?: KeyValues): DeclaredMapHandle<Result>;
  /** Finds the unfinished and finished jobs of this task, newest first. */
  find(options?: FindOptions): Results<JobInfo>;
}

/** `enqueueMany` has added only some jobs. `cause` is the first error. */
export class PartialEnqueueError extends WillowError {
  constructor(
    /** The handle of each input that is known to be enqueued. */
    readonly jobs: (JobHandleWithLogs<unknown> | undefined)[],
    cause: unknown,
  ) {
    const added = `${jobs.filter(Boolean).length} of ${jobs.length} jobs are enqueued, as error.jobs shows`;
    super(`only ${added}: ${cause instanceof Error ? cause.message : cause}`, { cause });
  }
}

export function newTask<Input, Result>(registry: Registry, task: Definition): DeclaredTask<Input, Result> {
  type Inputs = Iterable<Input> | AsyncIterable<Input>;
  const call = async (input: Input, job = new TestJob()) => {
    if (!task.run) throw new TypeError(`the task ${task.name} has no run function in this app; enqueue it instead`);
    // The keys of a merge task come from a map, which a direct call does not have.
    const { data, key_values } = [input, Object(input).results].some(Array.isArray)
      ? { data: (await task.input.roundTrip(input)).json, key_values: { task: task.name } }
      : (await task.newJob(input)).item;
    const attempt = localAttempt(job, key_values);
    return (await task.output.decode(
      await executeAll(registry, task, [{ attempt, data, otherFields: [] }])[0],
    )) as Result;
  };
  const prepare = async (input: Input, options?: EnqueueOptions) => {
    const job = await task.newJob(input);
    if (options) addOptions(job.item, options);
    await registry.prepare(job);
    return job;
  };
  const enqueue = (input: Input, options?: EnqueueOptions) =>
    traceSend(task, async () =>
      handleOf<Result>(registry, task, await registry.send(await prepare(input, options), options?.signal), []),
    );
  const enqueueMany = (inputs: Inputs, options: EnqueueOptions = {}) =>
    traceSend(task, async () => {
      if (options.idempotencyKey !== undefined)
        throw new TypeError("the jobs of enqueueMany cannot share an idempotency key; use a map with an id");
      const jobs: NewJob[] = [];
      for await (const input of claim(inputs, "enqueueMany")) jobs.push(await prepare(input, options));
      return sendMany<Result>(registry, task, jobs, options.signal);
    });
  const enqueueIn = (transaction: Transaction, input: Input, options?: EnqueueOptions) =>
    traceSend(task, async () => {
      if (registry.captured) return void registry.captured.push(await prepare(input, options));
      await writerOf(transaction)(rowOf(await prepare(input, options), task.input));
    });
  return Object.assign(Object.defineProperty(call, "name", { value: task.name }), {
    queue: task.queue,
    enqueue,
    enqueueMany,
    enqueueIn,
    outboxRow: (input: Input, options?: EnqueueOptions) =>
      traceSend(task, async () => rowOf(await prepare(input, options), task.input)),
    map: (inputs: Inputs) => new Mapping<Result>({ registry, task }, inputs),
    mapping: (id: string, keys?: KeyValues) =>
      mapHandleOf<Result>(registry, task, { ...keys, task: task.name, map: id }, task.names.slice(1)),
    job: (id: Id) => handleOf<Result>(registry, task, id),
    find: (options: FindOptions = {}) => findJobs(registry, task, ofJobs(task.names, options), options.signal),
  });
}

async function sendMany<Result>(
  registry: Registry,
  task: Definition,
  jobs: NewJob[],
  signal?: AbortSignal,
): Promise<JobHandleWithLogs<Result>[]> {
  const handle = (id: Id) => handleOf<Result>(registry, task, id, []);
  if (registry.captured) return Promise.all(jobs.map(async (job) => handle(await registry.send(job))));
  const handles: (JobHandleWithLogs<Result> | undefined)[] = [];
  try {
    for await (const items of chunksOf(jobs.map(({ item }) => item))) {
      const { results } = await registry.inQueue(task.queue, () =>
        registry.client.queue(task.queue).enqueueBatch({ items }, { signal }),
      );
      for (const [at, result] of results.entries()) {
        const job = jobs[handles.length]!;
        // A hook can give each job a key.
        if ("error" in result && result.error.code === "IDEMPOTENCY_KEY_REUSED")
          results[at] = (await registry.sendUnderAliases(job, signal).catch(() => {})) ?? result;
        const answer = results[at]!;
        handles.push("error" in answer ? undefined : handle(registry.idOf(job, answer)));
      }
      for (const result of results) if ("error" in result) throw refusal(result.error);
    }
    return handles as JobHandleWithLogs<Result>[];
  } catch (error) {
    throw handles.some(Boolean)
      ? new PartialEnqueueError(
          jobs.map((_, at) => handles[at]),
          error,
        )
      : error;
  }
}

function addOptions(item: NewItem, options: EnqueueOptions): void {
  const { delay, at, priority, expiresIn, idempotencyKey, signal: _, ...unknown } = options;
  refuseUnknown("enqueue", unknown);
  item.delay_ms = optionalMs("delay", delay);
  item.due_at = at?.toISOString();
  item.priority = priority ?? item.priority;
  item.expires_in_ms = optionalMs("expiresIn", expiresIn);
  item.idempotency_key = idempotencyKey;
}
