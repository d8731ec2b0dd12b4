// What an app declares. The server owns the queues, rules and schedules that follow from it.

import { WillowError } from "../common/errors.js";
import type { ApplyReply, Declaration, DeclarationChange } from "../common/types.js";
import type { Definition } from "./definition.js";
import { type ApplyOptions, refuseUnknown } from "./options.js";
import { explainOldServer, type Registry } from "./registry.js";

export function byQueue(tasks: Definition[]): Map<string, Definition[]> {
  return new Map(tasks.map(({ queue }) => [queue, tasks.filter((task) => task.queue === queue)]));
}

/** The tasks are sorted, because the default version is a hash of the declaration. */
export async function declarationOf(registry: Registry, hasSchedules = true): Promise<Declaration> {
  const tasks = registry.runnable().sort((a, b) => (a.name < b.name ? -1 : 1));
  const schedules = hasSchedules ? await Promise.all(tasks.map((task) => task.declaredSchedule())) : [];
  return {
    app: registry.name,
    version: registry.version,
    ...(registry.pool && { pool: registry.pool }),
    tasks: tasks.map((task) => task.declaration()),
    schedules: schedules.filter((schedule) => !!schedule),
  };
}

export async function apply(
  registry: Registry,
  options: ApplyOptions,
  { hasSchedules = true } = {},
): Promise<ApplyReply> {
  const { dryRun, signal, ...unknown } = options;
  refuseUnknown("apply", unknown);
  const declaration = await declarationOf(registry, hasSchedules);
  const reply = await registry.client.apps.apply({ declaration, dry_run: dryRun }, { signal }).catch(explainOldServer);
  const failures = dryRun ? [] : reply.problems.filter(({ kind }) => kind === "failed" || kind === "unauthorized");
  for (const change of reply.changes) registry.logger.info(describeChange(change, dryRun));
  for (const problem of reply.problems) if (!failures.includes(problem)) registry.logger.warn(problem.detail);
  if (failures.length)
    throw new WillowError(`the app is not fully applied: ${failures.map(({ detail }) => detail).join(" ")}`);
  return reply;
}

export function describeChange({ kind, name, action, before, after }: DeclarationChange, isPlanned = false): string {
  const verb = isPlanned ? `would ${action}` : action.replace(/e?$/, "ed");
  const values = before && after ? `from ${before} to ${after}` : (after ?? before);
  return `${verb} the ${kind} ${name}${values ? `: ${values}` : ""}`;
}
