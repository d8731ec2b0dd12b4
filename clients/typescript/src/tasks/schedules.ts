// Applies schedules in code. The key `schedule` has what was declared, so a worker can tell a change in the code from a change
// by an operator.

import type { Schedules } from "../calls/extensions.js";
import { hasCode } from "../common/codes.js";
import { WillowError } from "../common/errors.js";
import { stringify } from "../common/json.js";
import { sleep } from "../common/time.js";
import type { NewItem, Schedule, SetScheduleRequest } from "../common/types.js";
import type { Definition } from "./definition.js";
import { findAll, ofTasks } from "./find.js";
import type { Logger } from "./options.js";

/** How often to start again while other workers change the same schedule, and the longest random pause, in ms. */
const [maxTries, racePause] = [20, 200];

const isFromCode = ({ key_values }: Schedule) => "task" in key_values && "schedule" in key_values;

/** `known` also has the tasks of the queue that this worker does not run. */
export async function applySchedules(
  schedules: Schedules,
  logger: Logger,
  tasks: Definition[],
  known: Definition[],
): Promise<void> {
  const all = (await findAll(schedules, { limit: 1000 })).filter(isFromCode);
  for (const { key_values } of all) {
    if (known.some(({ name }) => name === key_values.task)) continue;
    // Not a warning, because programs can share a queue.
    logger.info(
      `the schedule "${key_values.schedule}" enqueues the task ${key_values.task}, which this app does not have; ` +
        "unless another program runs it, remove it with `willow schedule delete`",
    );
  }
  for (const task of tasks) {
    const found = all.filter(({ key_values }) => key_values.task === task.name);
    if (task.schedule) await applySchedule(schedules, logger, task, found);
    else
      for (const old of found)
        logger.warn(
          `the task ${task.name} no longer declares the schedule "${timesOf(old)}", but it still applies; remove it with \`willow schedule delete\``,
        );
  }
}

/** Ends when the task has one schedule. Two versions that start together can each add one, or delete each other's. */
async function applySchedule(schedules: Schedules, logger: Logger, task: Definition, found: Schedule[]): Promise<void> {
  const { cron, timeZone, input } = task.schedule!;
  const declared = timeZone ? `${cron} ${timeZone}` : cron;
  const { item } = await task.newJob(input);
  item.key_values.schedule = declared;
  // Setting it again could skip a time that is just due.
  const isCurrent = found.length === 1 && canonical(found[0]!.item) === canonical(item);
  const request = { item, cron: [cron], time_zone: timeZone, if_missed: found[0]?.if_missed };
  let isPaused = false;
  for (let tries = 0; tries < maxTries; tries++) {
    const changed = found.find((old) => !hasTimes(old, old.key_values.schedule) && !hasTimes(old, declared));
    if (changed) {
      return logger.warn(
        `an operator has set the schedule of the task ${task.name} to "${timesOf(changed)}", and the code declares "${declared}"; ` +
          "keeping the schedule. To use the code's, delete it and restart the worker",
      );
    }
    if (isCurrent) return;
    isPaused ||= found.some(({ paused }) => paused);
    await replace(schedules, logger, request, found, isPaused).catch(ignoreMissing);
    if (tries) await sleep(Math.random() * racePause);
    found = (await findAll(schedules, ofTasks([task]))).filter(isFromCode);
    if (found.length === 1 && (found[0]!.paused || !isPaused)) return;
  }
  throw new WillowError(`other clients keep changing the schedule of the task ${task.name}; start the worker again`);
}

/** Deletes last, so that a crash loses neither the schedule nor its pause. */
async function replace(
  schedules: Schedules,
  logger: Logger,
  request: SetScheduleRequest,
  found: Schedule[],
  isPaused: boolean,
): Promise<void> {
  const { key_values, item, paused } = await schedules.set(request);
  if (isPaused && !paused) await schedules.pause({ key_values });
  if (!found.length) logger.info(`created the schedule "${key_values.schedule}" of the task ${key_values.task}`);
  for (const old of found) {
    const changes = changesOf(old.item, item);
    if (changes) logger.info(`changed the schedule of the task ${key_values.task}: ${changes}`);
    if (stringify(old.key_values) !== stringify(key_values))
      await schedules.delete({ key_values: old.key_values }).catch(ignoreMissing);
  }
}

/** Another worker has deleted the schedule. */
function ignoreMissing(error: unknown): void {
  if (!hasCode(error, "SCHEDULE_NOT_FOUND")) throw error;
}

function changesOf(old: NewItem, next: NewItem): string {
  const fieldsOf = ({ key_values, ...settings }: NewItem): Record<string, unknown> => ({ ...key_values, ...settings });
  const [before, after] = [fieldsOf(old), fieldsOf(next)];
  return Object.keys({ ...before, ...after })
    .filter((name) => canonical(before[name]) !== canonical(after[name]))
    .map((name) => `${name} from ${stringify(before[name]) ?? "none"} to ${stringify(after[name]) ?? "none"}`)
    .join(", ");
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
  const tidy = (text: string) => text.trim().replace(/\s+/g, " ").toUpperCase().replace(/ UTC$/, "");
  return tidy(String(declared)) === tidy(timesOf(schedule));
}
