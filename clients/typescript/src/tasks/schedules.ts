// Applies schedules in code. The key `schedule` has what was declared, so a worker can tell a change in the code from a change
// by an operator.

import { stringify } from "../json.js";
import { hasCode, type Schedules } from "../parts.js";
import type { Schedule } from "../types.js";
import type { Definition } from "./definition.js";
import { findAll, ofTasks } from "./find.js";
import type { Logger } from "./options.js";

export async function applySchedules(schedules: Schedules, logger: Logger, tasks: Definition[]): Promise<void> {
  const all = await findAll(schedules, ofTasks(tasks));
  for (const task of tasks) {
    const found = all.filter(({ key_values }) => key_values.task === task.name && "schedule" in key_values);
    if (task.schedule) await applySchedule(schedules, logger, task, found);
    else
      for (const old of found)
        logger.warn(
          `the task ${task.name} no longer declares the schedule "${timesOf(old)}", but it still applies; remove it with \`willow schedule delete\``,
        );
  }
}

async function applySchedule(schedules: Schedules, logger: Logger, task: Definition, found: Schedule[]): Promise<void> {
  const { cron, timeZone, input } = task.schedule!;
  const declared = timeZone ? `${cron} ${timeZone}` : cron;
  const changed = found.find((old) => !hasTimes(old, old.key_values.schedule) && !hasTimes(old, declared));
  if (changed) {
    return logger.warn(
      `an operator has set the schedule of the task ${task.name} to "${timesOf(changed)}", and the code declares "${declared}"; ` +
        "keeping the schedule. To use the code's, delete it and restart the worker",
    );
  }
  const { item } = await task.newJob(input);
  item.key_values.schedule = declared;
  // Setting it again could skip a time that is just due.
  if (found.length === 1 && canonical(found[0]!.item) === canonical(item)) return;
  const set = await schedules.set({ item, cron: [cron], time_zone: timeZone, if_missed: found[0]?.if_missed });
  if (!set.paused && found.some(({ paused }) => paused)) await schedules.pause({ key_values: set.key_values });
  if (!found.length) logger.info(`created the schedule "${declared}" of the task ${task.name}`);
  for (const old of found) {
    const [before, after] = [stringify(old.item), stringify(set.item)];
    if (before !== after) logger.info(`changed the schedule of the task ${task.name} from ${before} to ${after}`);
    if (stringify(old.key_values) === stringify(set.key_values)) continue;
    await schedules.delete({ key_values: old.key_values }).catch((error: unknown) => {
      // Another worker was faster.
      if (!hasCode(error, "SCHEDULE_NOT_FOUND")) throw error;
    });
  }
}

/** Returns JSON with sorted fields. */
function canonical(value: unknown): string {
  if (typeof value !== "object" || !value) return stringify(value);
  const fields = Object.entries(value).filter(([, part]) => part !== undefined);
  return `{${fields.map(([key, part]) => `${stringify(key)}:${canonical(part)}`).sort()}}`;
}

function timesOf({ cron, time_zone }: Schedule): string {
  return `${cron.join(", ")} ${time_zone}`;
}

function hasTimes(schedule: Schedule, declared: unknown): boolean {
  return [declared, `${declared} UTC`].includes(timesOf(schedule));
}
