// A job as producers see it.

import { waitForResult } from "../calls/results.js";
import type { Willow } from "../client.js";
import { hasCode } from "../common/codes.js";
import { NotDoneError, RefusedError, UnfinishedError, WillowError } from "../common/errors.js";
import type { AttemptLog, Id, ItemGroup, ItemResult, KeyValues } from "../common/types.js";
import { untraced } from "../transport/observers.js";
import type { Definition } from "./definition.js";
import { ignoring, otherQueues } from "./moves.js";
import { optionalMs, refuseUnknown, type WaitOptions } from "./options.js";
import { explainOldServer, type Registry } from "./registry.js";

const getResult = "GET /v1/queues/{queue}/items/{item}/result";

/** A job that was enqueued. */
export interface JobHandle<Result> {
  readonly id: Id;
  /** Waits for the result. The errors are those of `Queue.result`. */
  result(options?: WaitOptions): Promise<Result>;
  /** Returns its state and progress, or how it has ended. */
  status(): Promise<ItemResult>;
  /** Removes the job, or tells its worker to stop. For a merge, it also cancels the jobs of its map. */
  cancel(): Promise<void>;
}

/** The handle of a declared task's job. A test double needs to implement only `JobHandle`. */
export interface JobHandleWithLogs<Result> extends JobHandle<Result> {
  /** Returns its last 20 attempts that have ended, oldest first, with their `logs` and `traceback`. */
  logs(): Promise<AttemptLog[]>;
  /** Returns the state and the counts of the map that it merges or belongs to. Without one, it throws `ITEM_GROUP_NOT_FOUND`. */
  progress(): Promise<ItemGroup>;
  /** Runs a dead letter or a cancelled merge again. For a merge, it first runs the failed and cancelled jobs of its map again. */
  retry(): Promise<void>;
}

/** For a job that was just added, `merged` has the groups that it merges, perhaps none. Any other id is checked first. */
export function handleOf<Result>(
  registry: Registry,
  task: Definition,
  id: Id,
  merged?: KeyValues[],
): JobHandleWithLogs<Result> {
  let { queue } = task;
  const connect = async (signal?: AbortSignal) => {
    const client = registry.clientForJobs;
    if (!merged) [queue, merged] = await untraced(() => locate(registry, task, id, signal));
    return client;
  };
  return {
    id,
    async result(given = {}) {
      const options = waitOptions(given);
      const client = await connect(options.signal);
      const output = await waitForResult(client["core"], queue, id, options, true).catch(async (error) => {
        if (error instanceof UnfinishedError) error.message += `; to see why, run \`willow why ${queue} ${id}\``;
        if (!(error instanceof NotDoneError && error.result === "dead")) throw error;
        throw new NotDoneError(id, error.result, error.reason + (await causeIn(client, merged!, options.signal)));
      });
      return (await task.output.decode(output)) as Result;
    },
    status: async () => (await connect())["core"].read(getResult, [queue, id], undefined, {}),
    logs: async () => (await (await connect()).queue(queue).jobs.logs(id)).attempts,
    cancel: async () => void (await (await connect()).queue(queue).cancelItem(id)),
    progress: async () => (await connect()).queue(queue).maps.get(id).catch(explainOldServer),
    async retry() {
      const client = await connect();
      const map = await mergedBy(client, queue, id);
      if (map && map.state !== "done") return void (await client.itemGroup(map.key_values).retry());
      const { jobs, deadLetters } = client.queue(queue);
      const { state, data, data_base64, data_error, content_type } = await jobs.get(id);
      if (map && state === "cancelled") return void (await client.itemGroup(map.key_values).retry());
      if (state !== "dead")
        throw new WillowError(`the job ${id} is ${state}, and only a dead letter can be retried; enqueue a new job`);
      if (data_error) throw new WillowError(`cannot read the input of the job ${id}: ${data_error}`);
      // A redrive cannot select a job by its id.
      await deadLetters.correct(id, data_base64 ? { data_base64, content_type } : { data });
    },
  };
}

/** A misplaced timeout would make the wait endless. */
export function waitOptions(options: WaitOptions): { timeout?: number; signal?: AbortSignal } {
  if (typeof options !== "object")
    throw new TypeError(`result(${options}) is not valid; write result({ timeout: "30s" })`);
  const { timeout, signal, ...unknown } = options;
  refuseUnknown("result", unknown);
  return { timeout: optionalMs("timeout", timeout), signal };
}

/** Returns the queue of a job, which is not that of its task if this has moved since, and the groups that it merges. */
async function locate(
  registry: Registry,
  task: Definition,
  id: Id,
  signal?: AbortSignal,
): Promise<[string, KeyValues[]]> {
  const isMissing = ignoring("ITEM_NOT_FOUND", "QUEUE_NOT_FOUND");
  const own = check(registry.client, task, task.queue, id, signal);
  const found = (await own.catch(isMissing)) ?? "missing";
  for (const queue of found === "missing" ? await otherQueues(registry, task, signal) : []) {
    const groups = await check(registry.client, task, queue, id, signal).catch(isMissing);
    if (Array.isArray(groups)) return [queue, groups];
  }
  await own;
  return [task.queue, Array.isArray(found) ? found : []];
}

/** Refuses the job of another task, and returns the groups that the job merges, or why it cannot tell. */
async function check(
  client: Willow,
  task: Definition,
  name: string,
  id: Id,
  signal?: AbortSignal,
): Promise<KeyValues[] | "missing" | "forbidden"> {
  const queue = client.queue(name);
  const item = await queue
    .getItem(id, { signal })
    .catch((error) =>
      hasCode(error, "ITEM_NOT_FOUND") ? queue.jobs.get(id, { signal }) : Promise.reject(error),
    )
    // A producer may read results, but not items. And the history of a queue can have the result of an item that is gone.
    .catch((error) => {
      if (hasCode(error, "FORBIDDEN")) return "forbidden" as const;
      if (hasCode(error, "ITEM_NOT_FOUND", "ROUTE_NOT_FOUND")) return "missing" as const;
      throw error;
    });
  if (typeof item === "string") return (await checkByResult(client, task, name, id, signal)) ? [] : item;
  if (task.names.includes(item.key_values.task as string)) return item.after_groups ?? [];
  const [code, detail] = [
    "ITEM_NOT_FOUND",
    `the job ${id} belongs to another task than ${task.name}; ask that task for it`,
  ] as const;
  throw new RefusedError({
    code,
    detail,
    status: 404,
    retryable: false,
    title: "There is no such item",
    type: `/docs/errors/${code}`,
  });
}

/** Lets the server compare the task, which needs no permission to read items. Returns whether it could. */
async function checkByResult(
  client: Willow,
  task: Definition,
  queue: string,
  id: Id,
  signal?: AbortSignal,
): Promise<boolean> {
  const parameters = { query: `task in [${task.names.map((name) => `"${name.replace(/["\\]/g, "\\$&")}"`)}]` };
  const reply = await client["core"]
    .call({ operation: getResult, path: [queue, id], parameters, signal })
    // An older server has no `query`, and an identity that cancels jobs may be unable to read results.
    .catch(ignoring("INVALID_PARAMETER", "FORBIDDEN"));
  return reply !== undefined;
}

/** Returns the map that a job merges, if any. */
async function mergedBy(client: Willow, queue: string, id: Id): Promise<ItemGroup | undefined> {
  const map = await client
    .queue(queue)
    .maps.get(id)
    .catch((error) => (hasCode(error, "ITEM_GROUP_NOT_FOUND") ? undefined : explainOldServer(error)));
  return map?.merge?.item === id ? map : undefined;
}

/** Describes the first dead letter in the groups of a merge, if the server still has it. */
async function causeIn(client: Willow, groups: KeyValues[], signal?: AbortSignal): Promise<string> {
  for (const key_values of groups) {
    const page = await client.itemGroups.results({ key_values, result: "dead", limit: 1 }, { signal }).catch(() => {});
    const dead = page?.items[0];
    if (dead) return `; input ${dead.index}: ${dead.reason}`;
  }
  return "";
}
