// The command line of `willow-worker`.

import { parseArgs } from "node:util";

import { checkInteger, type Duration, toMs, type WorkOptions } from "../tasks/options.js";
import { checkKeepLogs } from "../workers/logs.js";

export const usage = `Usage: willow-worker FILE[:EXPORT] [OPTIONS]

Runs the tasks of the App that FILE exports. WILLOW_SERVER names the server.

  --concurrency N     Jobs at the same time in this process, for each queue (default 10)
  --processes N       Instead, run each job in one of N child processes, for each queue
  --kill-after TIME   Kill the process of a job this long after its timeout or cancellation (default 1s)
  --max-jobs N        Replace a child process after N jobs
  --max-memory SIZE   Replace a child process that uses this much memory after a job, such as 512MiB
  --grace TIME        How long jobs may go on after SIGTERM or SIGINT (default 20s)
  --prefetch N        Jobs to hold beyond the slots (default 0)
  --queue NAME        Run only the tasks of this queue; can be repeated
  --task NAME         Run only this task; can be repeated
  --keep-logs WHICH   The attempts whose logs the server keeps: failed, all or none (default failed)
  --until-empty       Exit when no job is available
  --reload            Restart when a source file in the working directory changes
  --name NAME         The name of this worker in lists and attempts (default user@host:pid)
  --apply             Apply the app's tasks, limits and schedules, and exit
  --dry-run           With --apply, only print what would change
  --no-apply          Do not create queues or apply limits and schedules
  --quiet             Do not log completed jobs
  -h, --help          Print this help`;

export interface Arguments {
  target: string;
  work: WorkOptions;
  hasProcesses: boolean;
  reload: boolean;
  /** In ms. */
  grace: number;
  killAfter: number;
  maxJobs?: number;
  /** In bytes. */
  maxMemory?: number;
  /** Is set if the command only applies the app. */
  apply?: { dryRun: boolean };
}

const [text, texts, flag] = [{ type: "string" }, { type: "string", multiple: true }, { type: "boolean" }] as const;
const options = {
  concurrency: text,
  processes: text,
  "kill-after": text,
  "max-jobs": text,
  "max-memory": text,
  grace: text,
  prefetch: text,
  queue: texts,
  task: texts,
  "keep-logs": text,
  "until-empty": flag,
  reload: flag,
  name: text,
  apply: flag,
  "dry-run": flag,
  "no-apply": flag,
  quiet: flag,
  help: { ...flag, short: "h" },
};

const byteUnits = { MB: 1e6, MiB: 2 ** 20, GB: 1e9, GiB: 2 ** 30 };

function toBytes(size: string): number {
  const [, number, unit] = /^(\d*\.?\d+) ?([MG]i?B)$/.exec(size) ?? [];
  if (!Number(number))
    throw new TypeError(`--max-memory: ${size} is not a size; write a number with a unit, such as 512MiB or 2GB`);
  return Number(number) * byteUnits[unit as keyof typeof byteUnits];
}

/** Returns nothing if the user asks for help. */
export function readArguments(args: string[]): Arguments | undefined {
  const { values, positionals } = parseArgs({ args, options, allowPositionals: true });
  if (values.help) return undefined;
  if (positionals.length !== 1)
    throw new TypeError("name one file that exports an App, as in `willow-worker tasks.js`");
  if (values.processes && values.concurrency)
    throw new TypeError("each process runs one job at a time; give either --processes or --concurrency");
  if (values["kill-after"] && !values.processes)
    throw new TypeError("only a child process can be killed; add --processes to --kill-after");
  if ((values["max-jobs"] ?? values["max-memory"]) && !values.processes)
    throw new TypeError("only a child process can be replaced; add --processes to --max-jobs and --max-memory");
  if (values.apply ? values["no-apply"] : values["dry-run"])
    throw new TypeError(values.apply ? "give either --apply or --no-apply" : "add --apply to --dry-run");
  const count = (name: "concurrency" | "processes" | "prefetch" | "max-jobs", least: number) =>
    values[name] === undefined ? undefined : checkInteger(`--${name}`, Number(values[name]), least);
  const grace = (values.grace ?? "20s") as Duration;
  return {
    target: positionals[0]!,
    work: {
      name: values.name,
      concurrency: count("processes", 1) ?? count("concurrency", 1),
      prefetch: count("prefetch", 0),
      grace,
      queues: values.queue,
      tasks: values.task,
      untilEmpty: values["until-empty"],
      apply: !values["no-apply"],
      logJobs: !values.quiet,
      keepLogs: checkKeepLogs("--keep-logs", values["keep-logs"] ?? "failed"),
    },
    hasProcesses: !!values.processes,
    reload: !!values.reload,
    grace: toMs("--grace", grace),
    killAfter: toMs("--kill-after", (values["kill-after"] ?? "1s") as Duration),
    maxJobs: count("max-jobs", 1),
    maxMemory: values["max-memory"] === undefined ? undefined : toBytes(values["max-memory"]),
    apply: values.apply ? { dryRun: !!values["dry-run"] } : undefined,
  };
}
