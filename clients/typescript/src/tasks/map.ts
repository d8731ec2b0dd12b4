// Fan-out and fan-in, as an item group: create it, add the members, add the merge job, seal it.

import type { ItemGroupHandle } from "../calls/groups.js";
import { hasCode } from "../common/codes.js";
import { NotDoneError, OutputError, UnfinishedError, WillowError } from "../common/errors.js";
import { stringify } from "../common/json.js";
import type { Id, ItemGroup, ItemInfo, KeyValues } from "../common/types.js";
import type { CallOptions } from "../transport/options.js";
import type { Definition } from "./definition.js";
import { findAll } from "./find.js";
import { handleOf, hasEnded, type JobHandle, waitOptions } from "./handle.js";
import { type Duration, type NewJob, optionalMs, refuseUnknown, type WaitOptions } from "./options.js";
import type { Registry } from "./registry.js";
import type { Task } from "./task.js";
import { traceSend } from "./tracing.js";

/** For so long, the server certainly remembers an idempotency key, in ms. */
const idempotencyTime = 300_000;

/** Iterators that a map has read. A second map would find them empty, and merge nothing. */
const consumed = new WeakSet<object>();

/** An item, a dead letter or a finished item. The age of a finished one stops at its end. */
type KeptJob = Pick<ItemInfo, "id" | "age_ms" | "after_groups"> & { ended_ago_ms?: number };

export interface MapOptions extends CallOptions {
  /** Identifies the map. A repeat with the same id and inputs adds only what is missing. The default is random. */
  id?: string;
  /** If a job is dead-lettered, the map fails. With `cancel`, its other jobs are cancelled, too. */
  onFailure?: "fail" | "cancel";
  /** How long the results are kept. The default is a day. */
  keep?: Duration;
}

/** The jobs of a map. */
export interface MapHandle<Result> {
  /** Has their counts, and can cancel or retry them. */
  readonly group: ItemGroupHandle;
  /** Waits for all results, in the order of the inputs. If a job has failed, the error is a `NotDoneError`. */
  result(options?: WaitOptions): Promise<Result[]>;
}

/** A map with a merge task. */
export interface Merging<Result> {
  /** Enqueues all jobs, and returns the one that merges. */
  enqueue(options?: MapOptions): Promise<JobHandle<Result> & { readonly group: ItemGroupHandle }>;
}

export class Mapping<Result> {
  constructor(
    private readonly core: { registry: Registry; task: Definition },
    private readonly inputs: Iterable<unknown> | AsyncIterable<unknown>,
  ) {}

  /** Adds a task that gets all results, in order. It is not named `then`, because `await` would call that. */
  merge<Merged>(into: Task<any, Merged> & ((results: Result[]) => unknown)): Merging<Merged> {
    const { registry, task } = this.core;
    const merge = registry.tasks.get(into.name);
    if (!merge || merge.queue !== into.queue)
      throw new TypeError(`the task ${into.name} belongs to another app; declare it in that of ${task.name}`);
    if (task.output.schema && merge.run && !merge.input.schema)
      throw new TypeError(
        `the task ${merge.name} would get the results of ${task.name} as raw JSON; give it an input schema`,
      );
    return {
      enqueue: async (options = {}) => {
        const { group, merged } = await traceSend(task, () => this.send(options, merge));
        return withGroup(handleOf<Merged>(registry, merge, merged!, [group.keyValues]), group);
      },
    };
  }

  /** Enqueues all jobs. If an input is invalid, nothing is sent. */
  async enqueue(options: MapOptions = {}): Promise<MapHandle<Result>> {
    const { registry, task } = this.core;
    const { group } = await traceSend(task, () => this.send(options));
    const result = async (options: WaitOptions = {}) => {
      const { timeout, signal } = waitOptions(options);
      await registry.clientForJobs.itemGroup(group.keyValues).wait({ timeout, signal });
      const outputs = await outputsOf(group, signal);
      return (await Promise.all(outputs.map((output) => task.output.decode(output)))) as Result[];
    };
    return withGroup({ result }, group);
  }

  private async send(options: MapOptions, merge?: Definition): Promise<{ group: ItemGroupHandle; merged?: Id }> {
    const { registry, task } = this.core;
    const { id, onFailure, keep, signal, ...unknown } = options;
    refuseUnknown("a map", unknown);
    if (id === "" || id === null)
      throw new TypeError("the id of a map is empty; give each map its own, or leave it out");
    let group = registry.client.itemGroup({ task: task.name, map: id ?? crypto.randomUUID() });
    const jobs: NewJob[] = [];
    for await (const input of claim(this.inputs)) jobs.push(await task.newJob(input));
    const last = merge?.newMergeJob(group.keyValues, jobs[0]?.input);
    const all = last ? [...jobs, last] : jobs;
    for (const job of all) await registry.prepare(job);
    if (registry.captured) {
      for (const job of jobs) registry.captured.push(job);
      return { group, merged: last && (await registry.send(last)) };
    }
    const create = () => group.create({ onFailure, keep: optionalMs("keep", keep), signal });
    const created = await create().catch(async (error) => {
      if (!hasCode(error, "PARTITION_KEY_MISSING")) throw error;
      const { key } = await registry.client.partitions.get({ signal });
      group = registry.client.itemGroup({ ...group.keyValues, ...partitionOf(key!, all) });
      if (last) last.item.after = [{ group: group.keyValues }];
      return create();
    });
    try {
      const items = jobs.map(({ item }) => item);
      const total = await registry.inQueue(task.queue, () => group.add(task.queue, items, { signal }));
      const merged = last && (await this.sendMerge(created, total, last, signal));
      await group.seal({ total, signal });
      return { group, merged };
    } catch (error) {
      // Without an id, the caller cannot complete the map.
      if (id === undefined)
        await group
          .cancel()
          .catch((cause) => registry.warn(`cannot cancel the incomplete map ${group.keyValues.map}`, cause));
      throw error;
    }
  }

  private async sendMerge(created: ItemGroup, total: number, job: NewJob, signal?: AbortSignal): Promise<Id> {
    const { registry } = this.core;
    const group = registry.client.itemGroup(created.key_values);
    job.item.idempotency_key = `map:${(await firstMember(group, signal)) ?? created.id}`;
    const earlier = await registry
      .inQueue(job.queue, () => this.earlierMerge(created, job))
      .catch((error) => {
        if (!hasCode(error, "FORBIDDEN")) throw error;
        // The merge is sent after the last member.
        if (created.total < total) return undefined;
        error.message += "; after five minutes, a repeated map needs the permission queues.read to find its merge";
        throw error;
      });
    if (earlier) return earlier;
    const id = await registry.send(job, signal);
    // A merge that has ended before the seal belongs to a deleted group.
    if (!total && (await hasEnded(registry.client, job.queue, id, signal)) && !(await group.get({ signal })).sealed)
      throw new WillowError(
        `the empty map ${group.keyValues.map} would get the merge of an earlier map with this id; use a new id, or repeat it in ten minutes`,
      );
    return id;
  }

  /** Finds the merge job of an earlier call. Its idempotency key lasts only ten minutes. */
  private async earlierMerge(group: ItemGroup, { task, queue: name, item }: NewJob): Promise<Id | undefined> {
    if (group.age_ms < idempotencyTime) return undefined;
    const { client } = this.core.registry;
    const [queue, current] = [client.queue(name), client.itemGroup(group.key_values)];
    const query = { where: Object.fromEntries(Object.entries(item.key_values).map(([key, eq]) => [key, { eq }])) };
    const isGroup = ({ task, map }: KeyValues) => task === group.key_values.task && map === group.key_values.map;
    const ageOf = ({ age_ms, ended_ago_ms = 0 }: KeptJob) => age_ms + ended_ago_ms;
    const { deadLetters, finishedItems } = queue;
    // In the order in which an item moves. The group's `dependents` are empty unless the caller may read all items.
    for (const part of [queue, deadLetters, finishedItems]) {
      if (part === finishedItems && !(await current.get()).sealed) break;
      const merges = (await findAll<KeptJob>(part, query)).filter(({ after_groups }) => after_groups?.some(isGroup));
      const [newest] = merges.sort((a, b) => ageOf(a) - ageOf(b));
      // An older job belongs to a deleted group. The group's age is read last, so it cannot be too small.
      if (newest && ageOf(newest) <= (await current.get()).age_ms) return newest.id;
    }
    if (!group.sealed) return undefined;
    throw new WillowError(
      `the map ${group.key_values.map} was enqueued before, but no job of ${task} is kept for it; use a new id to run it again`,
    );
  }
}

/** Returns the partition key with the value that all jobs share. An empty map can be in any partition. */
function partitionOf(key: string, jobs: NewJob[]): KeyValues {
  const value = jobs[0]?.item.key_values[key] ?? "";
  for (const { task, item } of jobs) {
    if (item.key_values[key] === undefined)
      throw new TypeError(`the space is partitioned by ${key}; add it to the keys of the task ${task}`);
    if (stringify(item.key_values[key]) !== stringify(value))
      throw new TypeError(`the space is partitioned by ${key}; enqueue one map for each ${key}`);
  }
  return { [key]: value };
}

/** Tells a group from a deleted one with the same key values, which had the same id. */
async function firstMember(group: ItemGroupHandle, signal?: AbortSignal): Promise<Id | undefined> {
  return (await group.results({ limit: 1, signal }).next()).value?.item;
}

/** Refuses inputs that would become other jobs than the caller means. */
function claim<Inputs extends object>(inputs: Inputs): Inputs {
  if (typeof inputs !== "object")
    throw new TypeError(`map needs a list of inputs, but got ${typeof inputs}; pass an array`);
  if (consumed.has(inputs))
    throw new TypeError("an earlier map has used up these inputs; pass an array, or a new iterator");
  if ("next" in inputs || "pipe" in inputs || "getReader" in inputs) consumed.add(inputs);
  return inputs;
}

/** The group is not enumerable, so that a handle can be logged or sent as JSON without the client and its token. */
function withGroup<T extends object>(handle: T, group: ItemGroupHandle): T & { group: ItemGroupHandle } {
  return Object.defineProperty(handle, "group", { value: group }) as T & { group: ItemGroupHandle };
}

/** Returns the outputs of all members, or throws for one that has none. */
export async function outputsOf(group: ItemGroupHandle, signal?: AbortSignal): Promise<unknown[]> {
  const outputs: unknown[] = [];
  let failure: NotDoneError | undefined;
  for await (const { item, result, reason, output, output_error } of group.results({ limit: 1000, signal })) {
    if (!result) throw new UnfinishedError(`the job ${item} of the map has not ended yet`);
    // A dead letter may be why others were cancelled.
    if (result === "dead") throw new NotDoneError(item, result, reason);
    if (result !== "done") failure ??= new NotDoneError(item, result, reason);
    if (output_error !== undefined) throw new OutputError(item, output_error);
    outputs.push(output ?? null);
  }
  if (failure) throw failure;
  return outputs;
}
