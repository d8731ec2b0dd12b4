// Runs one attempt in this process: input, middleware, function, result.

import { resultError } from "../workers/failures.js";
import { GiveUp } from "../workers/outcomes.js";
import { InvalidDataError } from "./codec.js";
import type { Definition } from "./definition.js";
import { type Attempt, Job } from "./job.js";
import type { Registry } from "./registry.js";
import { traceJob } from "./tracing.js";

/** Takes the input as JSON, and returns the result as JSON, or nothing. */
export function execute(
  { middleware, logger }: Registry,
  task: Definition,
  attempt: Attempt,
  data: unknown,
): Promise<unknown> {
  return traceJob(task, attempt, async () => {
    const input = task.input.schema ? await task.input.decode(data).catch(giveUp) : (data ?? undefined);
    const job = new Job({ task, attempt, logger }, input);
    const step = (at: number): unknown =>
      at < middleware.length ? middleware[at]!(job, async () => step(at + 1)) : task.run!(input, job);
    const result = await step(0);
    if (result === undefined && !task.output.schema) return undefined;
    const invalid = resultError(result);
    if (invalid) throw invalid;
    try {
      const output = task.output.encode(result);
      await task.output.decode(output);
      return output;
    } catch (error) {
      return giveUp(error);
    }
  });
}

/** A retry would get the same input, or repeat work that has had its effect. */
function giveUp(error: unknown): never {
  throw error instanceof InvalidDataError ? new GiveUp(error.message, { cause: error }) : error;
}
