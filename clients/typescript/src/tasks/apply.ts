// Brings the server in line with the code when a worker starts.

import { RefusedError } from "../common/errors.js";
import type { Definition } from "./definition.js";
import { applyLimit, warnOfOldRules } from "./limits.js";
import type { Registry } from "./registry.js";
import { applySchedules } from "./schedules.js";

export function byQueue(tasks: Definition[]): Map<string, Definition[]> {
  return new Map(tasks.map(({ queue }) => [queue, tasks.filter((task) => task.queue === queue)]));
}

/** Creates missing queues, and applies limits and schedules. */
export async function apply(registry: Registry, all: Definition[], { hasSchedules = true } = {}): Promise<void> {
  const { client, logger } = registry;
  for (const [name, tasks] of byQueue(all)) {
    const queue = client.queue(name);
    const limits = new Map(tasks.flatMap(({ limits }) => limits).map((limit) => [limit.stem, limit]));
    await registry.inQueue(name, () => queue.get()).catch(optional);
    for (const limit of limits.values()) await applyLimit(client, logger, limit).catch(required);
    const known = [...registry.tasks.values()].filter((task) => task.queue === name);
    const declared = known.flatMap(({ limits }) => limits);
    await warnOfOldRules(client, logger, name, tasks, declared).catch(optional);
    const isScheduled = tasks.some(({ schedule }) => schedule);
    if (hasSchedules)
      await applySchedules(queue.schedules, logger, tasks, known).catch(isScheduled ? required : optional);
  }
}

function isForbidden(error: unknown): error is RefusedError {
  return error instanceof RefusedError && error.problem.status === 403;
}

/** A worker that declares nothing needs only the permission to consume. */
function optional(error: unknown): void {
  if (!isForbidden(error)) throw error;
}

function required(error: unknown): never {
  if (isForbidden(error))
    error.message +=
      "; or call app.apply() with an identity that has this permission, and start workers with --no-apply";
  throw error;
}
