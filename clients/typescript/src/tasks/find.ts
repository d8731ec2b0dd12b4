// Queries for which an empty result is normal.

import type { Results } from "../calls/base.js";
import type { Query } from "../common/types.js";
import { type Duration, type FindOptions, optionalMs, refuseUnknown } from "./options.js";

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

/** Selects the jobs of the tasks with these names. */
export function ofNames(names: Iterable<string>): Query {
  return { where: { task: { in: [...names].sort() } } };
}

/** Selects some jobs of a task. */
export function ofJobs(names: string[], { keys, state = [], since, until, signal: _, ...unknown }: FindOptions): Query {
  refuseUnknown("find", unknown);
  const where: NonNullable<Query["where"]> = {};
  for (const [key, eq] of Object.entries(keys ?? {})) {
    // Without the condition, the caller would get the jobs of all tenants.
    if (eq === undefined || eq === null) throw new TypeError(`the key ${key} is ${eq}; give a value, or leave it out`);
    where[key] = { eq };
  }
  where.task = names.length > 1 ? { in: names } : { eq: names[0]! };
  if (state.length) where._willow_state = { in: [state].flat() };
  if ((since ?? until) !== undefined) where._willow_age_ms = { lte: ageOf("since", since), gte: ageOf("until", until) };
  return { where };
}

function ageOf(name: string, time?: Duration | Date): number | undefined {
  if (!(time instanceof Date)) return optionalMs(name, time);
  if (Number.isNaN(time.getTime())) throw new TypeError(`${name} is an invalid Date; check how it was parsed`);
  return Date.now() - time.getTime();
}
