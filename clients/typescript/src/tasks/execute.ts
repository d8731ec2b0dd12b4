// Runs attempts in this process: input, middleware, function, result.

import { Decline, GiveUp, isRequest, unwrap } from "../common/outcomes.js";
import { resultError } from "../workers/failures.js";
import { Batch } from "./batch.js";
import { InvalidDataError } from "./codec.js";
import { withDefaults } from "./defaults.js";
import type { Definition } from "./definition.js";
import { pathsOf, pathsOfResults, strippedOf } from "./fields.js";
import { type Attempt, Job, requestOf } from "./job.js";
import type { Registry } from "./registry.js";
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
  const [{ fields }, listed] = [task, delivery.fields];
  // The list of a merge has only its further arguments.
  const unlisted = !listed ? pathsOf : isMerge ? pathsOfResults : undefined;
  const present = otherFields.length ? unlisted?.(data) : undefined;
  const passed = [...(listed ?? []), ...otherFields.filter((path) => present?.has(path))];
  const undeclared = delivery.failure ? [] : fields.undeclared(passed);
  declineIf(undeclared.find((path) => !fields.isInOpenValue(path)));
  const json = await withDefaults(task, data, !!listed, delivery.failure ? undefined : delivery.defaults);
  if (!task.input.schema) return json ?? undefined;
  const input = await task.input.decode(json).catch((error: unknown) => {
    throw error instanceof InvalidDataError ? new Decline(error.message, fields.schema) : error;
  });
  if (undeclared.length) declineIf((await strippedOf(task, json, input, undeclared))[0]);
  if (!fields.declared && unlisted) await warnOfStripped(registry, task, json, input, unlisted(json));
  return input;
}

function declineIf(unknownField?: string): void {
  if (unknownField !== undefined) throw new Decline(`it does not know the field \`${unknownField}\``);
}

/** If neither the task declares a field nor the job lists it, the worker cannot tell whether another version knows it. */
async function warnOfStripped(
  registry: Registry,
  task: Definition,
  json: unknown,
  input: unknown,
  unlisted: Set<string>,
): Promise<void> {
  const [topic, kept] = [`${task.name} strips`, pathsOf(input)];
  const missing = [...unlisted].filter((path) => !kept.has(path));
  if (!missing.length || !registry.isNews(`${topic} ${missing}`)) return;
  const [field] = await strippedOf(task, json, input, missing);
  const cure = "give the task `fields`, so that a job of another version waits for a worker that knows it";
  if (field)
    registry.warnOnce(`the schema of the task ${task.name} has dropped the field \`${field}\`; ${cure}`, topic);
}
