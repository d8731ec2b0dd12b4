// Fan-out and fan-in. The server keeps a map as an item group, and adds its merge with the last member.

import { chunksOf, type ItemGroupHandle } from "../calls/groups.js";
import { hasCode } from "../common/codes.js";
import { NotDoneError, OutputError, refusal, UnfinishedError } from "../common/errors.js";
import { byteLength, stringify } from "../common/json.js";
import type { EnqueueMapRequest, Id, ItemGroup, KeyValues, NewItem } from "../common/types.js";
import type { CallOptions } from "../transport/options.js";
import type { Definition } from "./definition.js";
import { handleOf, type JobHandle, type JobHandleWithLogs, waitOptions } from "./handle.js";
import { type Duration, type NewJob, optionalMs, refuseUnknown, type WaitOptions } from "./options.js";
import type { Registry } from "./registry.js";
import { isObject } from "./restore.js";
import type { Task } from "./task.js";
import { traceSend } from "./tracing.js";

/** Iterators that a call has read. A second call would find them empty, and enqueue nothing. */
const consumed = new WeakSet<object>();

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

/** What a declared task returns for a map. A test double needs to implement only `MapHandle`. */
export interface DeclaredMapHandle<Result> extends MapHandle<Result> {
  /** Returns its state, and how many jobs are done, pending, failed and cancelled. */
  progress(): Promise<ItemGroup>;
  /** Cancels its unfinished jobs, and any merge. */
  cancel(): Promise<void>;
  /** Runs its failed and cancelled jobs again, and then any merge. */
  retry(): Promise<void>;
}

/** The job that merges a map. Its `progress`, `cancel` and `retry` cover the whole map. */
export interface MergeHandle<Result> extends JobHandleWithLogs<Result> {
  readonly group: ItemGroupHandle;
}

/** What `merge` returns. A test double needs to implement only `Merging`. */
export interface DeclaredMerging<Result> extends Merging<Result> {
  enqueue(options?: MapOptions): Promise<MergeHandle<Result>>;
}

export class Mapping<Result> {
  constructor(
    private readonly core: { registry: Registry; task: Definition },
    private readonly inputs: Iterable<unknown> | AsyncIterable<unknown>,
  ) {}

  /** Adds a task that gets all results, in order. It is not named `then`, because `await` would call that. */
  merge<Merged>(into: Task<any, Merged> & ((results: Result[]) => unknown)): DeclaredMerging<Merged>;
  /** With further arguments, the input of the task is an object with those and `results`. */
  merge<Input, Merged>(
    into: Task<Input, Merged> & ((input: NoInfer<Omit<Input, "results">> & { results: Result[] }) => unknown),
    further: NoInfer<Omit<Input, "results">>,
  ): DeclaredMerging<Merged>;
  merge<Merged>(into: Task<any, Merged>, further?: object): DeclaredMerging<Merged> {
    const { registry, task } = this.core;
    const merge = registry.tasks.get(into.name);
    if (!merge || merge.queue !== into.queue)
      throw new TypeError(`the task ${into.name} belongs to another app; declare it in that of ${task.name}`);
    if (task.output.schema && merge.run && !merge.input.schema)
      throw new TypeError(
        `the task ${merge.name} would get the results of ${task.name} as raw JSON; give it an input schema`,
      );
    if (further !== undefined && (!isObject(further) || Array.isArray(further) || "results" in further))
      throw new TypeError(
        `the further arguments of the merge ${merge.name} are not valid; pass an object without "results"`,
      );
    return {
      enqueue: async (options = {}) => {
        const { group, merged } = await traceSend(task, () =>
          this.send(options, (first) => merge.newMergeJob(first, further)),
        );
        // With an id, the merge may be that of an earlier call, so the handle checks its task.
        const handle = handleOf<Merged>(registry, merge, merged!, options.id === undefined ? [group] : undefined);
        return withGroup(handle, registry, group);
      },
    };
  }

  /** Enqueues all jobs. If an input is invalid, nothing is sent. */
  async enqueue(options: MapOptions = {}): Promise<DeclaredMapHandle<Result>> {
    const { registry, task } = this.core;
    return mapHandleOf(registry, task, (await traceSend(task, () => this.send(options))).group);
  }

  private async send(
    options: MapOptions,
    newMerge?: (first: unknown) => Promise<NewJob>,
  ): Promise<{ group: KeyValues; merged?: Id }> {
    const { registry, task } = this.core;
    const { id, onFailure, keep, signal, ...unknown } = options;
    refuseUnknown("a map", unknown);
    if (id === "" || id === null)
      throw new TypeError("the id of a map is empty; give each map its own, or leave it out");
    const key_values = { task: task.name, map: id ?? crypto.randomUUID() };
    const jobs: NewJob[] = [];
    for await (const input of claim(this.inputs, "map")) jobs.push(await task.newJob(input));
    const last = await newMerge?.(jobs[0]?.input);
    for (const job of last ? [...jobs, last] : jobs) await registry.prepare(job);
    if (registry.captured) {
      for (const job of jobs) registry.captured.push(job);
      return { group: key_values, merged: last && (await registry.send(last)) };
    }
    const merge = last && { queue: last.queue, item: last.item };
    const request = { key_values, total: jobs.length, merge, on_failure: onFailure, keep_ms: optionalMs("keep", keep) };
    let group: ItemGroup | undefined;
    try {
      const chunks = jobs.length
        ? chunksOf(
            jobs.map(({ item }) => item),
            undefined,
            byteLength(stringify(request)),
          )
        : [[] as NewItem[]];
      let first_index = 0;
      for await (const items of chunks) {
        const reply = await this.sendChunk({ ...request, items, first_index }, signal);
        group = reply.group;
        for (const result of reply.results) if ("error" in result) throw refusal(result.error);
        first_index += items.length;
      }
      return { group: group!.key_values, merged: group!.merge?.item };
    } catch (error) {
      // Without an id, the caller cannot complete the map.
      if (id === undefined)
        await registry.client
          .itemGroup(group?.key_values ?? key_values)
          .cancel()
          .catch((cause) => {
            const isAbsent = hasCode(cause, "ITEM_GROUP_NOT_FOUND", "PARTITION_KEY_MISSING");
            if (!isAbsent) registry.warn(`cannot cancel the incomplete map ${key_values.map}`, cause);
          });
      throw error;
    }
  }

  private sendChunk(request: EnqueueMapRequest, signal?: AbortSignal) {
    const { registry, task } = this.core;
    const send = () =>
      registry.inQueue(task.queue, () => registry.client.queue(task.queue).maps.enqueue(request, { signal }));
    return request.merge && request.merge.queue !== task.queue ? registry.inQueue(request.merge.queue, send) : send();
  }
}

export function mapHandleOf<Result>(
  registry: Registry,
  task: Definition,
  keyValues: KeyValues,
): DeclaredMapHandle<Result> {
  const group = () => registry.clientForJobs.itemGroup(keyValues);
  const handle = {
    async result(options: WaitOptions = {}) {
      const { timeout, signal } = waitOptions(options);
      await group().wait({ timeout, signal });
      const outputs = await outputsOf(group(), signal);
      return (await Promise.all(outputs.map((output) => task.output.decode(output)))) as Result[];
    },
    progress: async () => group().get(),
    cancel: async () => void (await group().cancel()),
    retry: async () => void (await group().retry()),
  };
  return withGroup(handle, registry, keyValues);
}

/** Refuses inputs that would become other jobs than the caller means. */
export function claim<Inputs extends object>(inputs: Inputs, caller: string): Inputs {
  if (typeof inputs !== "object")
    throw new TypeError(`${caller} needs a list of inputs, but got ${typeof inputs}; pass an array`);
  if (consumed.has(inputs))
    throw new TypeError("an earlier call has used up these inputs; pass an array, or a new iterator");
  if ("next" in inputs || "pipe" in inputs || "getReader" in inputs) consumed.add(inputs);
  return inputs;
}

/** The group is not enumerable, so that a handle can be logged or sent as JSON without the client and its token. */
function withGroup<T extends object>(
  handle: T,
  registry: Registry,
  keyValues: KeyValues,
): T & { group: ItemGroupHandle } {
  return Object.defineProperty(handle, "group", { value: registry.client.itemGroup(keyValues) }) as T & {
    group: ItemGroupHandle;
  };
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
