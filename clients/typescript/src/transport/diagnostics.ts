// Names the conflicting holders and limits in errors. The server does not echo what the call was about.

import type { Blocking, Holder, KeyValues, Problem, Value } from "../common/types.js";

/** How many holders or limits an error names. */
const maxNames = 3;

/** The call that has failed. */
interface FailedCall {
  path: string[];
  body?: any;
  hasOwnId?: boolean;
}

/** What the server says about a query that finds nothing. */
export interface QueryHints {
  unknown_keys?: string[];
  other_values?: KeyValues;
}

/** Returns the problem with a `reason` and an `advice` that fit this call. `space` is empty for the default one. */
export function withCallContext(problem: Problem, { path, body, hasOwnId }: FailedCall, space: string): Problem {
  // To wait longer would not help, and the server names every party to the deadlock.
  if (problem.circle) return problem;
  const { code, detail, advice } = problem;
  const where = space ? ` in the space ${space}` : "";
  switch (code) {
    case "LOCK_HELD":
      return { ...problem, reason: heldLock(problem, body), advice: advice ?? "wait with `wait_ms`, or retry later" };
    case "LIMIT_REACHED":
    case "BACKLOG_FULL": {
      if (!problem.denied_by?.length) return problem;
      const later = code === "LIMIT_REACHED" ? "wait with `wait_ms`, or retry later" : "retry later";
      // Without advice, the server says why it is useless to wait, or for how long.
      const isSpecial = code === "LIMIT_REACHED" && !advice && detail;
      return { ...problem, reason: some(problem.denied_by.map(usedLimit), "limits"), advice: isSpecial || later };
    }
    case "QUEUE_NOT_FOUND":
      if (!path[0]) return problem;
      return { ...problem, reason: `there is no queue ${path[0]}${where}`, advice: "create it with `POST /v1/queues`" };
    case "RULE_NOT_FOUND":
      if (!path[0]) return problem;
      return {
        ...problem,
        reason: `there is no rule ${path[0]}${where}`,
        advice: "create it with `POST /v1/limiter/rules`",
      };
    case "OUTCOME_UNKNOWN":
      // The client has retried it with the same id, which no other client knows.
      if (hasOwnId) return problem;
      return {
        ...problem,
        reason: problem.reason ?? detail,
        advice: "check whether the change was applied before you retry",
      };
    default:
      return problem;
  }
}

/** `the lock deploy=web is held by ci-7, free in 30 s at the latest, unless its lease is renewed` */
function heldLock({ holders = [], retry_after_ms }: Problem, body: any): string {
  const locks: KeyValues[] = [body?.locks ?? body ?? []].flat().flatMap((lock) => lock.key_values ?? []);
  const names = locks.map(keyValuesText);
  const which = names.length > 1 ? `one of the locks ${some(names, "locks")}` : ["the lock", ...names].join(" ");
  const by = holders.length ? ` by ${some(holders.map(holderName), "holders")}` : "";
  const until = retry_after_ms
    ? `, free in ${timeText(retry_after_ms)} at the latest, unless its lease is renewed`
    : "";
  return `${which} is held${by}${until}`;
}

function holderName({ owner }: Holder): string {
  return owner || "an unnamed owner";
}

/** `gpu-jobs: 1 of 1 used for gpu_host=g1` */
function usedLimit({ rule_name, override_name, used, limit, requested, bucket, per_ms }: Blocking): string {
  const within = per_ms ? ` within ${timeText(per_ms)}` : "";
  const which = bucket && Object.keys(bucket).length ? ` for ${keyValuesText(bucket)}` : "";
  const wanted = requested > 1 ? `, and you ask for ${requested}` : "";
  return `${override_name ?? rule_name}: ${used} of ${limit} used${within}${which}${wanted}`;
}

/** Says what may be wrong with a query that finds nothing: a misspelt key, or a value of another type. */
export function queryWarnings({ unknown_keys = [], other_values = {} }: QueryHints): string[] {
  const pairs = Object.entries(other_values).map(([key, value]) => {
    const text = String(plain(value));
    const forms = [`${key}=${JSON.stringify(text)}`, `${key}=${text}`];
    const [found, wanted] = typeof plain(value) === "string" ? forms : forms.reverse();
    return `something has ${found}, which is not the same value as ${wanted}`;
  });
  return [...unknown_keys.map((key) => `nothing has the key ${JSON.stringify(key)}`), ...pairs];
}

/** Joins the first ones, and counts the others. */
function some(names: string[], kind: string): string {
  const left = names.length - maxNames;
  return names.slice(0, maxNames).join(", ") + (left > 0 ? ` and ${left} other ${kind}` : "");
}

/** `deploy=web env=test`, as on the command line. */
function keyValuesText(keyValues: KeyValues): string {
  const pairs = Object.entries(keyValues).map(([key, value]) => `${key}=${valueText(value)}`);
  return pairs.join(" ");
}

/** Leaves out the type of a value. */
export function plain(value: Value): unknown {
  return typeof value === "object" && value ? Object.values(value)[0] : value;
}

function valueText(value: Value): string {
  if (typeof value === "object") return String(plain(value));
  return typeof value === "string" && !/^[^\s,;"]+$/.test(value) ? JSON.stringify(value) : String(value);
}

/** Rounds up, so that it is not too early: `30 s`, `5 min`, `3 h` or `30 days`. */
function timeText(ms: number): string {
  const units = [
    [1000, "s"],
    [60_000, "min"],
    [3_600_000, "h"],
    [86_400_000, "days"],
  ] as const;
  const [size, unit] = units.findLast(([size]) => ms >= 2 * size) ?? units[0];
  return `${Math.ceil(ms / size)} ${unit}`;
}
