// Helpers for tests of tasks, with any test runner.

import { type Queue, Willow } from "../client.js";
import { UnfinishedError } from "../common/errors.js";
import { stringify } from "../common/json.js";
import { after, sleep } from "../common/time.js";
import type { ItemInfo, Query } from "../common/types.js";
import { Server } from "../testing.js";
import type { App } from "./app.js";
import { apply, byQueue } from "./apply.js";
import { findAll, ofNames } from "./find.js";
import { type Duration, type NewJob, toMs } from "./options.js";
import { work as runWorker } from "./work.js";

export { TestJob, type TestJobOptions } from "./job.js";

/** The pause between two rounds of `drain`, in ms. */
const drainPause = 10;

/** Runs a function, and returns the jobs that the app has enqueued meanwhile. They are validated, but reach no server. */
export async function capture(app: App, work: () => unknown): Promise<NewJob[]> {
  const registry = app["registry"];
  if (registry.captured) throw new TypeError("the app already captures jobs; run such tests one after the other");
  const jobs = (registry.captured = []);
  try {
    await work();
    return jobs;
  } finally {
    registry.captured = undefined;
  }
}

export interface TestServer {
  readonly url: string;
  /** Stops the server, deletes its data, and gives the app its previous client. */
  stop(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** Starts an empty server, and connects the app to it. */
export async function testServer(app: App): Promise<TestServer> {
  const registry = app["registry"];
  const [previous, server] = [registry.target, await Server.start()];
  const client = (registry.target = new Willow(server.url, { warn: registry.warn }));
  const stop = async () => {
    registry.target = previous;
    await client.close();
    await server.stop();
  };
  return { url: server.url, stop, [Symbol.asyncDispose]: stop };
}

export interface DrainOptions {
  /** The default is a minute. After it, the error is an `UnfinishedError` that names a remaining job. */
  timeout?: Duration;
  /** The default is 10. With 1, the jobs of a queue run in order. */
  concurrency?: number;
}

/**
 * Runs jobs until none is left, and returns the dead letters of the app's tasks. It skips backoffs, snoozes, delays and timed
 * pauses. Limits apply, but schedules are not created.
 */
export async function drain(app: App, { timeout = "1m", concurrency }: DrainOptions = {}): Promise<ItemInfo[]> {
  const tasks = app["registry"].runnable();
  const queues = [...byQueue(tasks)].map(
    ([name, tasks]) => [app.client.queue(name), ofNames(tasks.flatMap(({ names }) => names))] as const,
  );
  const each = async (look: (queue: Queue, query: Query) => Promise<ItemInfo[]>) =>
    (await Promise.all(queues.map(([queue, query]) => look(queue, query)))).flat();
  await apply(app["registry"], {}, { hasSchedules: false });
  const deadline = new AbortController();
  const { signal } = deadline;
  const timedOut = new Promise((resolve) => signal.addEventListener("abort", resolve));
  const cancelTimer = after(toMs("timeout", timeout), () => deadline.abort());
  const options = { untilEmpty: true, apply: false, grace: "0s", concurrency, signal } as const;
  try {
    for (;;) {
      // A job may ignore its signal.
      await Promise.race([runWorker(app["registry"], options, { hasSchedules: false }), timedOut]);
      const [left] = await each((queue, query) => skipWaits(app.client, queue, query));
      if (!left) return await each((queue, query) => findAll(queue.deadLetters, query));
      if (signal.aborted) {
        const about = `the job ${left.id} with ${stringify(left.key_values)} is ${left.state} after ${timeout}`;
        throw new UnfinishedError(`${about}; look for a limit, a pause, or a task that hangs or snoozes without end`);
      }
      await sleep(drainPause);
    }
  } finally {
    cancelTimer();
  }
}

/** Makes delayed jobs due, and returns the unfinished ones. */
async function skipWaits(client: Willow, queue: Queue, query: Query): Promise<ItemInfo[]> {
  const items = await findAll(queue, query);
  if (!items.length) return [];
  for (const { id, state, after = [], after_groups = [] } of items) {
    // Rescheduling would also end the wait for dependencies.
    if (state !== "delayed" || after.length) continue;
    const groups = await Promise.all(after_groups.map((group) => client.itemGroup(group).get()));
    if (groups.every(({ state }) => state === "done")) await queue.reschedule({ item: id, to: "now" });
  }
  for (const pause of (await queue.get()).pauses) if (pause.ends_at) await queue.resume({ query: pause.query });
  return items;
}
