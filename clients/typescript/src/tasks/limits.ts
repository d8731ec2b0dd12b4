// Limits in code. The server turns them into rules.

import type { DeclaredLimit, Delivery } from "../common/types.js";
import { checkInteger, type ConcurrencyLimit, type RateLimit, refuseUnknown, toMs } from "./options.js";

export interface Limit {
  /** Names it in messages. It is the same for each declaration of a shared limit in a queue. */
  label: string;
  cost?: (input: any) => number;
  declared: DeclaredLimit & { per: string[] };
}

export function declareLimit(queue: string, task: string, given: ConcurrencyLimit | RateLimit): Limit {
  const { concurrency, rate, window, name, cost, unit = name ?? (cost && "cost"), per: keys = [], ...rest } = given;
  const { adaptive, pace, burst, ...unknown } = rest;
  const about = `a limit of the task ${task}`;
  refuseUnknown(about, unknown);
  if (concurrency === undefined ? rate === undefined : (rate ?? window) !== undefined)
    throw new TypeError(`${about} needs either concurrency, or rate and window`);
  if (unit === "weight") throw new TypeError(`${about} has the reserved unit "weight"; give it another unit`);
  if (rate === undefined && (pace || burst !== undefined))
    throw new TypeError(`${about} has no window to pace; remove pace and burst, or give rate and window`);
  if (burst !== undefined && pace === false) throw new TypeError(`${about} has a burst, which implies pace; remove one`);
  const per = [...new Set([keys].flat())].sort();
  const per_ms = rate === undefined ? undefined : checkInteger("window", toMs("window", window), 1);
  const parts = [
    queue,
    name ?? task,
    per_ms ? `rate-${per_ms}ms` : "concurrency",
    unit,
    per.length && `per-${per.join("-")}`,
  ];
  const declared: Limit["declared"] = { limit: checkInteger(about, concurrency ?? rate, 0), per_ms, per, unit, name };
  // An older server refuses these fields, even if they are false.
  if (adaptive) declared.adaptive = adaptive;
  if (pace) declared.pace = pace;
  if (burst !== undefined) declared.burst = checkInteger("burst", burst, 1);
  return { label: parts.filter(Boolean).join("."), cost, declared };
}

/** Describes what all declarations of a shared limit must agree on. */
export function settingsOf({ declared: { limit, per_ms, adaptive, pace, burst } }: Limit): string {
  const isPaced = per_ms && (adaptive || pace || burst);
  return `${limit}${adaptive ? " (adaptive)" : ""}${isPaced ? ` (paced, burst ${burst ?? 1})` : ""}`;
}

/** Names a key or a cost without which a limit does not count a job. */
export function missingFor({ declared: { per, unit } }: Limit, { key_values, costs }: Delivery): string | undefined {
  const key = per.find((key) => !Object.hasOwn(key_values, key));
  if (key) return `key ${key}`;
  return unit && costs?.[unit] === undefined ? `cost in ${unit}` : undefined;
}
