// Tells the server within which work a call waits, so that it can follow chains and refuse deadlocks. A wrong claim would let
// the server refuse a call that could succeed. So whatever is in doubt is left out.

import { plain } from "./blame.js";
import type { Call, Core } from "./core.js";
import type { Lease } from "./lease.js";
import type { KeyValues, LockSpec } from "./types.js";

/** How many holdings the server reads. Of a longer list, the innermost count. */
const most = 16;

const id = "[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}";
const holding = new RegExp(`^((item|hold):${id}|lock:${id}:[0-9]{1,19}:[0-9a-f]{8})$`);

/** An item, a lock or a hold that has not been given back. */
export interface Possession {
  /** The client that has taken it. */
  core: Core;
  /** Its names in the header. */
  holdings: string[];
  /** The key values of its locks. */
  locks?: KeyValues[];
  /** The key values with which it counts under limits. */
  counter?: KeyValues;
}

/** Work that ends before its item, lock or hold is given back. */
interface Scope {
  lease: Lease;
  isOpen: boolean;
}

/** What code runs within, the outermost first. */
interface Surroundings {
  ofProgram: string[];
  scopes: Scope[];
}

/** A part of `AsyncLocalStorage`. */
interface Storage {
  getStore(): Surroundings | undefined;
  run<T>(surroundings: Surroundings, work: () => T): T;
}

/** Browsers have none, and Node.js before 20.16 does not offer it in this way. Then scopes do not count. */
const storage = findStorage();
let atStart: Surroundings | undefined;

function findStorage(): Storage | undefined {
  try {
    return new (process.getBuiltinModule("node:async_hooks").AsyncLocalStorage)<Surroundings>();
  } catch {
    return undefined;
  }
}

/** If a part is no holding, the server would refuse each call. Then none of them counts. */
function readVariable(): string[] {
  try {
    const parts = (process.env.WILLOW_WITHIN ?? "").split(",").flatMap((part) => part.trim() || []);
    return parts.every((part) => holding.test(part)) ? parts : [];
  } catch {
    // This is a browser, or the program may not read its environment.
    return [];
  }
}

function current(): Surroundings {
  return storage?.getStore() ?? (atStart ??= { ofProgram: readVariable(), scopes: [] });
}

function run<T>(surroundings: Surroundings, work: () => T): T {
  return storage ? storage.run(surroundings, work) : work();
}

function possessionOf({ lease, isOpen }: Scope): Possession | undefined {
  return isOpen ? lease.possession() : undefined;
}

/**
 * Does work, and says that you do not give back this lock, hold or item before it has ended. If the work waits for a lock or
 * a limit, the server shows this in chains, and refuses a wait that would deadlock.
 *
 * The functions of a worker, of `withLock` and of `withHold` are within theirs already.
 */
export async function within<T>(held: Lease, work: () => T | Promise<T>): Promise<T> {
  const [{ ofProgram, scopes }, scope] = [current(), { lease: held, isOpen: true }];
  try {
    return await run({ ofProgram, scopes: [...scopes.filter(possessionOf), scope] }, work);
  } finally {
    scope.isOpen = false;
  }
}

/** A worker often outlives the work that has started it, so this work does not count. */
export async function workingOn<T>(items: Lease[], work: () => T | Promise<T>): Promise<T> {
  const scopes = items.map((lease) => ({ lease, isOpen: true }));
  try {
    return await run({ ofProgram: current().ofProgram, scopes }, work);
  } finally {
    for (const scope of scopes) scope.isOpen = false;
  }
}

/** Lets work be within nothing. Use it for work that goes on in the background. */
export function outside<T>(work: () => T): T {
  return run({ ofProgram: [], scopes: [] }, work);
}

/** Returns what the running code is within. If you wait for a child process, give it this in `WILLOW_WITHIN`. */
export function withinText(): string {
  return textOf(current(), () => true);
}

/** Returns a function that makes `Willow-Within` for each attempt of a call that waits. */
export function headerOf(core: Core, { operation, body }: Call): (() => string) | undefined {
  const isAcquire = operation === "POST /v1/locks";
  const isResult = operation === "GET /v1/queues/{queue}/items/{item}/result";
  if (!isAcquire && !isResult && operation !== "POST /v1/limiter/counters/increment") return undefined;
  const specs: Partial<LockSpec>[] = isResult ? [] : [body.locks ?? body].flat();
  const wanted: KeyValues[] = specs.map((spec) => spec.key_values ?? {});
  // It is unknown whether the work awaits this call. If the call needs what the work has, it may be meant to run after it.
  const needs = ({ locks = [], counter = {} }: Possession) =>
    wanted.some((pairs) => (isAcquire ? locks.some((lock) => areSame(lock, pairs)) : pairsInCommon(counter, pairs)));
  const surroundings = current();
  // The id of a hold is a secret, which no other server may get.
  return () => textOf(surroundings, (possession) => possession.core.hasSpaceOf(core) && !needs(possession));
}

function textOf({ ofProgram, scopes }: Surroundings, counts: (possession: Possession) => boolean): string {
  const possessions = scopes.flatMap((scope) => possessionOf(scope) ?? []).filter(counts);
  return [...new Set([...ofProgram, ...possessions.flatMap(({ holdings }) => holdings)])].slice(-most).join(",");
}

/** The types of values do not matter here. */
function pairsInCommon(some: KeyValues, others: KeyValues): number {
  const isCommon = (key: string) => key in others && String(plain(some[key]!)) === String(plain(others[key]!));
  return Object.keys(some).filter(isCommon).length;
}

function areSame(some: KeyValues, others: KeyValues): boolean {
  const count = (pairs: KeyValues) => Object.values(pairs).filter((value) => value !== undefined).length;
  return count(some) === count(others) && pairsInCommon(some, others) >= count(some);
}
