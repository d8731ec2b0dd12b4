// Runs attempts in this process: input, middleware, function, result.

import { resultError } from "../workers/failures.js";
import { Decline, GiveUp, isRequest, unwrap } from "../workers/outcomes.js";
import { Batch } from "./batch.js";
import { InvalidDataError } from "./codec.js";
import type { Definition } from "./definition.js";
import { firstStripped, pathsOf, pathsOfResults } from "./fields.js";
import { type Attempt, Job, requestOf } from "./job.js";
import type { Registry } from "./registry.js";
import { isObject } from "./restore.js";
import { traceJob } from "./tracing.js";

/** An attempt with its input as JSON. */
export interface Call<Kind extends Attempt = Attempt> {
  attempt: Kind;
  data: unknown;
  /** The fields that only other versions of the task declare. */
  otherFields: string[];
  /** Whether the data has the results of a map. */
  isMerge?: boolean;
}

/** Takes one call, or those of a batch. Returns the result of each as JSON, or nothing. */
export function executeAll(registry: Registry, task: Definition, calls: Call[]): Promise<unknown>[] {
  if (!task.batch) return calls.map((call) => execute(registry, task, call, task.run!));
  const batch = new Batch(task, calls.length);
  return calls.map((call, at) =>
    execute(registry, task, call, (input, job) => batch.join(at, input, job)).finally(() => batch.leave(at)),
  );
}

function execute(
  registry: Registry,
  task: Definition,
  call: Call,
  run: (input: unknown, job: Job) => unknown,
): Promise<unknown> {
  const [{ middleware, logger }, { attempt }] = [registry, call];
  return traceJob(task, attempt, async () => {
    const input = await inputOf(registry, task, call);
    const job = new Job({ task, attempt, logger }, input);
    const step = (at: number): unknown =>
      at < middleware.length ? middleware[at]!(job, async () => step(at + 1)) : run(input, job);
    let result: unknown;
    try {
      result = await step(0);
    } catch (thrown) {
      const error = unwrap(thrown);
      throw error instanceof GiveUp ? error : (requestOf(job) ?? error);
    }
    if (requestOf(job)) throw requestOf(job);
    if (result === undefined && !task.output.schema) return undefined;
    if (isRequest(result)) throw result;
    const invalid = resultError(result);
    if (invalid) throw invalid;
    try {
      const output = task.output.encode(result);
      await task.output.decode(output);
      return output;
    } catch (error) {
      // A retry would repeat work that has had its effect.
      throw error instanceof InvalidDataError ? new GiveUp(error.message, { cause: error }) : error;
    }
  });
}

/** Validates the input. It declines a job that this version would run with less than its producer has passed. */
async function inputOf(
  registry: Registry,
  task: Definition,
  { attempt: { delivery }, data, otherFields, isMerge }: Call,
): Promise<unknown> {
  const { fields } = task;
  // The list of a merge has only its further arguments.
  const unlisted = !delivery.fields ? pathsOf : isMerge ? pathsOfResults : undefined;
  const present = otherFields.length ? unlisted?.(data) : undefined;
  const passed = [...(delivery.fields ?? []), ...otherFields.filter((path) => present?.has(path))];
  const undeclared = delivery.failure ? [] : fields.undeclared(passed);
  declineIf(undeclared.find((path) => !fields.isInOpenValue(path)));
  const json = fields.pruned(data, !!delivery.fields);
  if (!task.input.schema) return json ?? undefined;
  const input = await task.input.decode(json).catch((error: unknown) => {
    throw error instanceof InvalidDataError ? new Decline(error.message, fields.schema) : error;
  });
  if (undeclared.length) declineIf(await firstStripped(task.input, json, input, undeclared));
  if (!fields.declared && isMerge) {
    const kept = pathsOf(input);
    const missing = [...pathsOfResults(json)].filter((path) => !kept.has(path));
    await warnOfStripped(registry, task, json, input, missing);
  } else if (!fields.declared && !delivery.fields && isObject(json) && !Array.isArray(json)) {
    const missing = Object.keys(json).filter((key) => !(isObject(input) && key in input));
    await warnOfStripped(registry, task, json, input, missing);
  }
  return input;
}

function declineIf(unknownField?: string): void {
  if (unknownField !== undefined) throw new Decline(`it does not know the field \`${unknownField}\``);
}

/** The producer of an untyped task lists no fields, so the worker cannot tell whether another version has declared one. */
async function warnOfStripped(
  registry: Registry,
  task: Definition,
  json: unknown,
  input: unknown,
  missing: string[],
): Promise<void> {
  const topic = `${task.name} strips`;
  if (!missing.length || !registry.isNews(`${topic} ${missing}`)) return;
  const field = await firstStripped(task.input, json, input, missing);
  const cure = "give the task `fields`, so that a job of another version waits for a worker that knows it";
  if (field)
    registry.warnOnce(`the schema of the task ${task.name} has dropped the field \`${field}\`; ${cure}`, topic);
}
