// A child process of a worker. It runs one job or batch at a time, and its parent talks to the server.

import { mergeUsage } from "../common/costs.js";
import { stringify } from "../common/json.js";
import { currentContext, runInContext } from "../transport/context.js";
import { captureConsole, lineOf, LogTail, maxLogs } from "../workers/logs.js";
import { executeAll } from "./execute.js";
import type { Attempt } from "./job.js";
import { packError, type ToChild, type ToParent, unpackError } from "./messages.js";
import type { Registry } from "./registry.js";

/** Returns when the parent disconnects. */
export async function serve(registry: Registry): Promise<void> {
  const saving = new Map<number, (error?: Error) => void>();
  let lastId = 0;
  let restoreConsole: (() => void) | undefined;
  let running: AbortController[] | undefined;

  async function run({ task, calls, keepsLogs }: ToChild & { willow: "run" }): Promise<void> {
    const own = (running = calls.map(() => new AbortController()));
    // A timer that a job has left behind must not report for the next job.
    const notify = (message: ToParent) => void (running === own && send(message));
    const logs = keepsLogs ? new LogSender() : undefined;
    if (logs) restoreConsole ??= captureConsole();
    const attemptOf = (delivery: Attempt["delivery"], at: number, used = {}): Attempt => ({
      delivery,
      signal: own[at]!.signal,
      log: (message) => logs?.write(lineOf("INFO", String(message))),
      report: (text) => notify({ willow: "progress", at, text: String(text) }),
      reportUsage: (costs) => notify({ willow: "used", at, costs: (used = mergeUsage(used, costs)) }),
      saveCheckpoint: (state) =>
        new Promise((resolve, reject) => {
          if (running !== own) throw new Error("the job has ended; await saveCheckpoint before the task returns");
          notify({ willow: "checkpoint", at, id: ++lastId, json: stringify({ checkpoint: state }) });
          saving.set(lastId, (error) => (error ? reject(error) : resolve()));
        }),
    });
    const definition = registry.tasks.get(task);
    const all = calls.map(({ delivery, ...call }, at) => ({ ...call, attempt: attemptOf(delivery, at) }));
    const results = definition
      ? runInContext({ ...currentContext(), logs }, () => executeAll(registry, definition, all))
      : all.map(() => Promise.reject(new Error(`the module no longer declares the task ${task}; restart the worker`)));
    const outcomes = await Promise.all(
      results.map((result) =>
        result.then(
          (output) => ({ output }),
          (error) => ({ error: packError(error) }),
        ),
      ),
    );
    logs?.close();
    notify({ willow: "ended", outcomes, residentBytes: process.memoryUsage.rss() });
    running = undefined;
  }

  process.on("message", (message: ToChild) => {
    if (message.willow === "run") void run(message);
    if (message.willow === "abort") running?.[message.at]?.abort(unpackError(message.error));
    if (message.willow !== "saved") return;
    saving.get(message.id)?.(message.error && unpackError(message.error));
    saving.delete(message.id);
  });
  send({ willow: "ready" });
  if (process.connected) await new Promise((resolve) => process.once("disconnect", resolve));
  restoreConsole?.();
}

/**
 * Sends each line at once, so that the parent has it if this process crashes or is killed. If a job logs faster than the
 * parent reads, only the tail of the backlog is kept.
 */
class LogSender {
  private backlog = new LogTail();
  private bytesInFlight = 0;
  private isClosed = false;

  write(text: string): void {
    if (this.isClosed) return;
    this.backlog.write(text);
    if (this.bytesInFlight < maxLogs) this.flush();
  }

  close(): void {
    this.flush();
    this.isClosed = true;
  }

  private flush(): void {
    const { total } = this.backlog;
    if (!total) return;
    const bytes = this.backlog.bytes();
    this.backlog = new LogTail();
    this.bytesInFlight += bytes.length;
    send({ willow: "logs", bytes, total }, () => {
      this.bytesInFlight -= bytes.length;
      if (this.bytesInFlight < maxLogs) this.flush();
    });
  }
}

function send(message: ToParent, onSent = () => {}): void {
  // It fails only if the parent is gone, and then this process ends.
  process.send!(message, onSent);
}
