// Fan-out and fan-in. The server keeps a map as an item group, and adds its merge with the last member.

import { chunksOf, type ItemGroupHandle } from "../calls/groups.js";
import { hasCode } from "../common/codes.js";
import { NotDoneError, OutputError, refusal, UnfinishedError } from "../common/errors.js";
import { byteLength, stringify } from "../common/json.js";
import type { EnqueueMapRequest, Id, ItemGroup, KeyValues, NewItem } from "../common/types.js";
import type { CallOptions } from "../transport/options.js";
import type { Definition } from "./definition.js";
import { handleOf, type JobHandle, type JobHandleWithLogs, waitOptions } from "./handle.js";
import { ignoring } from "./moves.js";
import { type Duration, type NewJob, optionalMs, refuseUnknown, type WaitOptions } from "./options.js";
import type { Registry } from "./registry.js";
import { type MapJobs, Repeat, underName } from "./repeats.js";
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
        return withGroup(handle, registry, () => group);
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
    const settings = { key_values, total: jobs.length, on_failure: onFailure, keep_ms: optionalMs("keep", keep) };
    let group: ItemGroup | undefined;
    const sendAll = async ({ members, merge }: MapJobs) => {
      const request = { ...settings, merge: merge && { queue: merge.queue, item: merge.item } };
      let first_index = 0;
      for await (const items of chunksByQueue(members, byteLength(stringify(request)))) {
        const { queue } = members[first_index] ?? task;
        const reply = await this.sendChunk(queue, { ...request, items, first_index }, signal);
        group = reply.group;
        for (const result of reply.results) if ("error" in result) throw refusal(result.error);
        first_index += items.length;
      }
      return { group: group!.key_values, merged: group!.merge?.item };
    };
    const form: MapJobs = { members: jobs, merge: last };
    const repeat = id === undefined ? undefined : new Repeat(registry, task, id, signal);
    if (repeat) key_values.task = await repeat.firstName(form);
    if (key_values.task !== task.name) form.members = jobs.map((job) => underName(job, key_values.task));
    try {
      return await sendAll(form);
    } catch (error) {
      if (repeat && hasCode(error, "ITEM_GROUP_CONFLICT"))
        for (const other of await repeat.likeFirstRun(key_values.task, form)) {
          const sent = await sendAll(other).catch(ignoring("ITEM_GROUP_CONFLICT"));
          if (sent) return sent;
        }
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

  private sendChunk(queue: string, request: EnqueueMapRequest, signal?: AbortSignal) {
    const { registry } = this.core;
    const send = () => registry.inQueue(queue, () => registry.client.queue(queue).maps.enqueue(request, { signal }));
    return request.merge && request.merge.queue !== queue ? registry.inQueue(request.merge.queue, send) : send();
  }
}

/** Yields at least one chunk. The members of a repeated map can be in several queues. */
async function* chunksByQueue(members: NewJob[], otherBytes: number): AsyncGenerator<NewItem[]> {
  if (!members.length) yield [];
  let items: NewItem[] = [];
  for (const [at, { queue, item }] of members.entries()) {
    items.push(item);
    if (members[at + 1]?.queue === queue) continue;
    yield* chunksOf(items, undefined, otherBytes);
    items = [];
  }
}

/** If there is no such group, the handle looks for it under the `aliases` of the task. */
export function mapHandleOf<Result>(
  registry: Registry,
  task: Definition,
  keyValues: KeyValues,
  aliases: string[] = [],
): DeclaredMapHandle<Result> {
  const group = (keys = keyValues) => registry.clientForJobs.itemGroup(keys);
  const call = async (method: (group: ItemGroupHandle) => Promise<ItemGroup>) => {
    try {
      return await method(group());
    } catch (error) {
      for (const task of hasCode(error, "ITEM_GROUP_NOT_FOUND") ? aliases : []) {
        const found = await method(group({ ...keyValues, task })).catch(ignoring("ITEM_GROUP_NOT_FOUND", "FORBIDDEN"));
        if (!found) continue;
        keyValues = found.key_values;
        return found;
      }
      throw error;
    }
  };
  const handle = {
    async result(options: WaitOptions = {}) {
      const { timeout, signal } = waitOptions(options);
      await call((group) => group.wait({ timeout, signal }));
      const outputs = await outputsOf(group(), signal);
      return (await Promise.all(outputs.map((output) => task.output.decode(output)))) as Result[];
    },
    progress: () => call((group) => group.get()),
    cancel: async () => void (await call((group) => group.cancel())),
    retry: async () => void (await call((group) => group.retry())),
  };
  return withGroup(handle, registry, () => keyValues);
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
  keyValues: () => KeyValues,
): T & { group: ItemGroupHandle } {
  const { client } = registry;
  let group = client.itemGroup(keyValues());
  const get = () => (group.keyValues.task === keyValues().task ? group : (group = client.itemGroup(keyValues())));
  return Object.defineProperty(handle, "group", { get }) as T & {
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
