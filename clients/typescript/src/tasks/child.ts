// A child process of a worker. It runs one job at a time, and its parent talks to the server.

import { mergeUsage } from "../common/costs.js";
import { stringify } from "../common/json.js";
import { execute } from "./execute.js";
import type { Attempt } from "./job.js";
import { packError, type ToChild, type ToParent, unpackError } from "./messages.js";
import type { Registry } from "./registry.js";

/** Returns when the parent disconnects. */
export async function serve(registry: Registry): Promise<void> {
  const saving = new Map<number, (error?: Error) => void>();
  let lastId = 0;
  let running: AbortController | undefined;

  async function run({ task, delivery, data }: ToChild & { willow: "run" }): Promise<void> {
    const own = (running = new AbortController());
    let used = {};
    // A timer that a job has left behind must not report for the next job.
    const notify = (message: ToParent) => void (running === own && send(message));
    const attempt: Attempt = {
      delivery,
      signal: own.signal,
      report: (text) => notify({ willow: "progress", text: String(text) }),
      reportUsage: (costs) => notify({ willow: "used", costs: (used = mergeUsage(used, costs)) }),
      saveCheckpoint: (state) =>
        new Promise((resolve, reject) => {
          if (running !== own) throw new Error("the job has ended; await saveCheckpoint before the task returns");
          notify({ willow: "checkpoint", id: ++lastId, json: stringify({ checkpoint: state }) });
          saving.set(lastId, (error) => (error ? reject(error) : resolve()));
        }),
    };
    try {
      const definition = registry.tasks.get(task);
      if (!definition) throw new Error(`the module no longer declares the task ${task}; restart the worker`);
      notify({ willow: "done", output: await execute(registry, definition, attempt, data) });
    } catch (error) {
      notify({ willow: "failed", error: packError(error) });
    }
    running = undefined;
  }

  process.on("message", (message: ToChild) => {
    if (message.willow === "run") void run(message);
    if (message.willow === "abort") running?.abort(unpackError(message.error));
    if (message.willow !== "saved") return;
    saving.get(message.id)?.(message.error && unpackError(message.error));
    saving.delete(message.id);
  });
  send({ willow: "ready" });
  if (process.connected) await new Promise((resolve) => process.once("disconnect", resolve));
}

function send(message: ToParent): void {
  // It fails only if the parent is gone, and then this process ends.
  process.send!(message, () => {});
}
