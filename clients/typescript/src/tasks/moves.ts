// Finds the queues that a task has left. Only a call that has missed in the task's own queue asks for them.

import { type Page, Results } from "../calls/base.js";
import { hasCode } from "../common/codes.js";
import type { ErrorCode, JobInfo, Query } from "../common/types.js";
import { untraced } from "../transport/observers.js";
import type { Definition } from "./definition.js";
import { ofNames } from "./find.js";
import type { Registry } from "./registry.js";

/** How many queues of the space are searched, besides those of the app. */
const maxQueues = 100;

/** How long the outcome of a search is used, in ms. So unknown ids cause few requests. */
const freshFor = 10_000;

const searches = new WeakMap<Definition, { queues: string[]; expires: number }>();

/** Returns a function for `catch` that swallows refusals with these codes. */
export function ignoring(...codes: ErrorCode[]): (error: unknown) => undefined {
  return (error) => {
    if (!hasCode(error, ...codes)) throw error;
  };
}

/** Returns where else a task may have jobs. As for workers, jobs follow a task only in an app with a name. */
export async function otherQueues(registry: Registry, task: Definition, signal?: AbortSignal): Promise<string[]> {
  if (!registry.name) return [];
  const known = searches.get(task);
  if (known && known.expires > performance.now()) return known.queues;
  const queues = await untraced(() => search(registry, task, signal));
  searches.set(task, { queues, expires: performance.now() + freshFor });
  return queues;
}

async function search(registry: Registry, task: Definition, signal?: AbortSignal): Promise<string[]> {
  const { client } = registry;
  const own = new Set([registry.options.queue ?? "tasks", ...[...registry.tasks.values()].map(({ queue }) => queue)]);
  const foreign = new Set<string>();
  const list = await client.apps.list({ signal }).catch(ignoring("FORBIDDEN", "ROUTE_NOT_FOUND"));
  for (const { name, tasks } of list?.apps ?? []) {
    const queues = tasks.filter((each) => task.names.includes(each.task)).map(({ queue }) => queue);
    for (const queue of queues) (name === registry.name || queues.includes(task.queue) ? own : foreign).add(queue);
  }
  const candidates = new Set(own);
  // If another app has such a task, the jobs in an unknown queue may be its own.
  if (list && !foreign.size) {
    const page = await client.queues.find({ limit: maxQueues }, { signal }).page().catch(ignoring("FORBIDDEN"));
    for (const { name } of page?.items ?? []) candidates.add(name);
  }
  const found: string[] = [];
  for (const queue of [...candidates].sort()) {
    if (queue === task.queue || foreign.has(queue)) continue;
    try {
      const jobs = client.queue(queue).jobs.find({ ...ofNames(task.names), limit: 1 }, { signal });
      if (!isEmpty(await jobs.page())) found.push(queue);
    } catch (error) {
      if (!hasCode(error, "FORBIDDEN", "QUEUE_NOT_FOUND")) throw error;
      // A producer can read results, although it cannot search.
      if (hasCode(error, "FORBIDDEN") && own.has(queue)) found.push(queue);
    }
  }
  return found;
}

/** Returns the jobs in the queue of a task, or if it has none that match, those in its other queues. */
export function findJobs(registry: Registry, task: Definition, query: Query, signal?: AbortSignal): Results<JobInfo> {
  const client = registry.clientForJobs;
  const read = (queue: string, page_token?: string) =>
    client
      .queue(queue)
      .jobs.find({ ...query, page_token }, { signal })
      .page();
  const firstPages = async (): Promise<[string, Page<JobInfo>][]> => {
    const first = read(task.queue);
    const own = await first.catch(ignoring("QUEUE_NOT_FOUND"));
    const pages: [string, Page<JobInfo>][] = [];
    for (const queue of own && !isEmpty(own) ? [] : await otherQueues(registry, task, signal)) {
      const page = await read(queue).catch(ignoring("FORBIDDEN", "QUEUE_NOT_FOUND"));
      if (page && !isEmpty(page)) pages.push([queue, page]);
    }
    return pages.length ? pages : [[task.queue, await first]];
  };
  class TaskJobs extends Results<JobInfo> {
    override async page(): Promise<Page<JobInfo>> {
      return (await firstPages())[0]![1];
    }

    override async *[Symbol.asyncIterator](): AsyncGenerator<JobInfo> {
      for (let [queue, page] of await firstPages()) {
        if (!page.items.length) client["core"].warnOfEmptyQuery("a query finds nothing", page);
        yield* page.items;
        while (page.next_page_token) yield* (page = await read(queue, page.next_page_token)).items;
      }
    }
  }
  return new TaskJobs(client["core"], query, "POST /v1/queues/{queue}/jobs/query", [task.queue], { signal });
}

function isEmpty(page: Page<JobInfo>): boolean {
  return !page.items.length && !page.next_page_token;
}
