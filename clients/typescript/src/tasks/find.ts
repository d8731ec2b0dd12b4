// Queries for which an empty result is normal.

import type { Results } from "../calls/base.js";
import type { Query } from "../common/types.js";

/** Returns all results. `Results.all` would warn that a key may be misspelt if there are none. */
export async function findAll<T>(part: { find(query: Query): Results<T> }, query: Query): Promise<T[]> {
  const found: T[] = [];
  let page_token: string | undefined;
  do {
    const page = await part.find({ ...query, page_token }).page();
    found.push(...page.items);
    page_token = page.next_page_token;
  } while (page_token);
  return found;
}

/** Selects the jobs or the schedules of some tasks. */
export function ofTasks(tasks: { name: string }[]): Query {
  return { where: { task: { in: tasks.map(({ name }) => name).sort() } } };
}
