// What the function of a worker returns or throws to choose how its item is settled.

import { brand } from "./brand.js";
import { type Duration, milliseconds } from "./time.js";

/** How many errors inside another one are examined. They can form a cycle. */
const maxErrors = 1000;

/** The server's delay for a signal that names none, and the longest that it accepts, in ms. */
export const [defaultRetryAfter, maxRetryAfter] = [1000, 3_600_000];

/** Return this from the function of a worker if an item is done, and has to be done again after some time. */
export class Again {
  static {
    brand(this, "Again");
  }

  constructor(readonly delay: Duration) {}
}

/** Throw this in the function of a worker to choose when an item is tried again. Otherwise, its backoff decides. */
export class Retry extends Error {
  static {
    brand(this, "Retry");
  }

  constructor(
    readonly delay: Duration,
    reason = "retry requested",
  ) {
    super(reason);
  }
}

/**
 * Throw this in the function of a worker if an item can never succeed. It becomes a dead letter at once, with this reason.
 */
export class GiveUp extends Error {
  static {
    brand(this, "GiveUp");
  }
}

/** Throw this in the function of a worker to return an item to its queue, without counting a failed attempt. */
export class Release extends Error {
  static {
    brand(this, "Release");
  }
}

export interface SnoozeOptions {
  /** A key of the item, such as `tenant`. All items of the queue with the same value are paused for the delay, too. */
  pauseKey?: string;
}

/**
 * Throw this in the function of a worker to get an item again after a delay, without counting an attempt. In strict order, it
 * keeps its place.
 */
export class Snooze extends Error {
  static {
    brand(this, "Snooze");
  }

  /** In ms. */
  readonly delay: number;
  readonly pauseKey?: string;

  constructor(delay: Duration, { pauseKey }: SnoozeOptions = {}) {
    super("snooze requested");
    this.delay = milliseconds(delay);
    this.pauseKey = pauseKey;
  }
}

export interface SignalOptions {
  /** The name of a rule, or of a shared limit of tasks. The default is every adaptive limit that applies. */
  limit?: string;
}

/** A snooze that also reports the state of a downstream service to adaptive limits: `Overloaded` or `Down`. */
export abstract class SignalSnooze extends Snooze {
  static {
    brand(this, "SignalSnooze");
  }

  abstract readonly signal: "overloaded" | "down";
  /** How long the service has asked to wait, in ms. It is at most an hour. */
  readonly retryAfter?: number;
  readonly limit?: string;

  constructor(retryAfter?: Duration, { limit }: SignalOptions = {}) {
    const ms = retryAfter === undefined ? undefined : Math.min(milliseconds(retryAfter), maxRetryAfter);
    super(ms ?? defaultRetryAfter);
    this.retryAfter = ms;
    this.limit = limit;
  }
}

/** Throw this in the function of a worker or of `withHold` if a service is overloaded. It lowers adaptive limits. */
export class Overloaded extends SignalSnooze {
  static {
    brand(this, "Overloaded");
  }

  readonly signal = "overloaded";
  override message = "the downstream service is overloaded";
}

/** Like `Overloaded`, for a service that is unavailable. Five in a row open the circuit breaker of an adaptive limit. */
export class Down extends SignalSnooze {
  static {
    brand(this, "Down");
  }

  readonly signal = "down";
  override message = "the downstream service is down";
}

/** Only for the task layer: leaves an item to another worker. With `inputSchema`, the reason is invalid input. */
export class Decline extends Error {
  constructor(
    reason: string,
    readonly inputSchema?: string,
  ) {
    super(reason);
  }
}

/** Returns whether a value counts as thrown if a function returns it. */
export function isRequest(value: unknown): boolean {
  return !!value && [GiveUp, Snooze, Retry, Release, Decline].some((type) => value instanceof type);
}

/** Returns the `GiveUp`, or else the `Snooze`, `Retry` or `Release` that an error wraps. Otherwise, returns the error. */
export function unwrap(thrown: unknown): unknown {
  if (isRequest(thrown)) return thrown;
  try {
    const errors = errorsIn(thrown, isRequest);
    const [first] = [GiveUp, SignalSnooze, Snooze, Retry, Release].flatMap((type) =>
      errors.filter((error) => error instanceof type),
    );
    return first ?? thrown;
  } catch {
    // A getter or a proxy has thrown.
    return thrown;
  }
}

/** Returns an error with its causes and the errors that it aggregates, the outermost first. It does not look inside leaves. */
export function errorsIn(thrown: unknown, isLeaf: (error: unknown) => boolean): any[] {
  const errors = new Set<any>([thrown]);
  for (const error of errors) {
    if (isLeaf(error)) continue;
    const grouped = Array.isArray(error?.errors) ? error.errors : [];
    for (const inner of [...grouped, error?.cause]) if (inner && errors.size < maxErrors) errors.add(inner);
  }
  return [...errors];
}
