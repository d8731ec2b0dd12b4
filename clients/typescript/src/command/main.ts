#!/usr/bin/env node
// `willow-worker` runs the tasks of a module. It starts itself again in other roles:
//
//     with --reload: watches files ──► "worker": holds the leases ──► with --processes: "job", one for each slot

import { type ChildProcess, fork } from "node:child_process";
import { fileURLToPath } from "node:url";
import { Worker } from "node:worker_threads";

import { WillowError } from "../common/errors.js";
import { after, onAbort } from "../common/time.js";
import { type Arguments, readArguments, usage } from "./arguments.js";
import { load } from "./load.js";
import { reload } from "./reload.js";

/** The time for settling jobs and for `onShutdown`, in ms. With the default grace, it fits the 30 s of Kubernetes. */
const exitMargin = 8000;

/** A signal this soon after the first is a copy of it: a terminal signals npx, too, which forwards it. In ms. */
const signalEcho = 500;

const stopSignals = ["SIGINT", "SIGTERM"] as const;

const role = process.env.WILLOW_WORKER_ROLE;
delete process.env.WILLOW_WORKER_ROLE;

/** A module may change the directory while it loads. */
const cwd = process.cwd();

async function main(): Promise<void> {
  const options = readArguments(process.argv.slice(2));
  if (!options) return console.log(usage);
  if (options.apply) return (await load(options.target)).apply(options.apply.dryRun);
  const stop = new AbortController();
  if (role) followParent(stop);
  else handleSignals(stop);
  if (role === "job") return (await load(options.target)).serve();
  const stopTimeout = options.grace + options.killAfter + exitMargin;
  if (options.reload && !role) return reload(() => forkAs("worker"), stopTimeout, stop.signal);
  const giveUp = () => {
    console.error("willow-worker: the grace period is over; unfinished jobs are retried when their leases expire");
    process.exit(1);
  };
  onAbort(stop.signal, () => after(stopTimeout, giveUp));
  await work(options, stop);
}

async function work(options: Arguments, stop: AbortController): Promise<void> {
  const { target, work, hasProcesses, killAfter, maxJobs, maxMemory } = options;
  const fail = (error: unknown) => {
    report(error);
    stop.abort();
  };
  const pool = hasProcesses ? { fork: () => forkAs("job"), killAfter, maxJobs, maxMemory, fail } : undefined;
  await (await load(target)).work({ ...work, signal: stop.signal }, pool);
}

function forkAs(role: "worker" | "job"): ChildProcess {
  const env = { ...process.env, WILLOW_WORKER_ROLE: role };
  return fork(fileURLToPath(import.meta.url), process.argv.slice(2), { cwd, env, serialization: "advanced" });
}

function handleSignals(stop: AbortController): void {
  let first: number | undefined;
  const handle = () => {
    if (first === undefined) console.info("stopping after the running jobs; send the signal again to exit now");
    first ??= performance.now();
    if (performance.now() - first > signalEcho) process.exit(1);
    stop.abort();
  };
  for (const signal of stopSignals) process.on(signal, handle);
}

/** Leaves it to the parent when this process stops, also if a terminal or systemd signals all processes. */
function followParent(stop: AbortController): void {
  for (const signal of stopSignals) process.on(signal, () => {});
  process.on("disconnect", () => stop.abort());
  if (!process.connected) stop.abort();
  // If the parent is killed, nothing renews the lease. Only another thread can end a job that blocks this one.
  const watchdog = `setInterval(() => process.ppid === ${process.ppid} || process.kill(process.pid, "SIGKILL"), 500)`;
  new Worker(watchdog, { eval: true, execArgv: [], env: {} }).unref();
}

function report(error: unknown): void {
  console.error("willow-worker:", error instanceof Error ? error.message : error);
  if (error instanceof Error && error.cause && !(error instanceof WillowError)) console.error(error.cause);
  process.exitCode = 1;
}

await main().catch(report);
for (const stream of [process.stdout, process.stderr]) await new Promise((flushed) => stream.write("", flushed));
// The module may have left connections open.
process.exit();
