// What a worker and its child processes tell each other. The field `willow` sets it apart from the messages of other libraries.
// `at` is the position of an attempt in its batch.

import type { Costs } from "../common/costs.js";
import * as errors from "../common/errors.js";
import { Decline, Down, GiveUp, Overloaded, Release, Retry, SignalSnooze, Snooze } from "../common/outcomes.js";
import { milliseconds } from "../common/time.js";
import { maxTraceback, reasonOf, stackOf, typeOf } from "../workers/failures.js";
import type { Call } from "./execute.js";
import type { Attempt } from "./job.js";

export type ToChild =
  | { willow: "run"; task: string; calls: (Omit<Call, "attempt"> & Pick<Attempt, "delivery">)[]; keepsLogs: boolean }
  | { willow: "abort"; at: number; error: SentError }
  | { willow: "saved"; id: number; error?: SentError };

export type ToParent =
  | { willow: "ready" }
  | { willow: "progress"; at: number; text: string }
  | { willow: "logs"; bytes: Uint8Array; total: number }
  | { willow: "used"; at: number; costs: Costs }
  | { willow: "checkpoint"; at: number; id: number; json: string }
  | { willow: "ended"; outcomes: SentOutcome[]; residentBytes: number };

export type SentOutcome = { output: unknown } | { error: SentError };

/** Errors lose their class between processes. */
type SentError =
  | { type: "snooze"; delay: number; pauseKey?: string }
  | { type: "signal"; signal: SignalSnooze["signal"]; retryAfter?: number; limit?: string }
  | { type: "retry"; delay: number; message: string }
  | { type: "decline"; message: string; inputSchema?: string }
  | { type: keyof typeof classes; message: string }
  | { type: "other"; name: string; message: string; stack?: string };

/** Subclasses come first. */
const classes = {
  giveUp: GiveUp,
  release: Release,
  timeout: errors.MaxRuntimeError,
  lost: errors.LeaseLostError,
  stopping: errors.StoppingError,
};

export function packError(error: unknown): SentError {
  const message = reasonOf(error, false);
  if (error instanceof SignalSnooze)
    return { type: "signal", signal: error.signal, retryAfter: error.retryAfter, limit: error.limit };
  if (error instanceof Snooze) return { type: "snooze", delay: error.delay, pauseKey: error.pauseKey };
  if (error instanceof Retry) return { type: "retry", delay: milliseconds(error.delay), message };
  if (error instanceof Decline) return { type: "decline", message, inputSchema: error.inputSchema };
  const type = (Object.keys(classes) as (keyof typeof classes)[]).find((type) => error instanceof classes[type]);
  if (type) return { type, message };
  const name = error instanceof Error ? typeOf(error) : "Error";
  return { type: "other", name, message, stack: stackOf(error, maxTraceback) };
}

export function unpackError(sent: SentError): Error {
  if (sent.type === "signal") return new (sent.signal === "down" ? Down : Overloaded)(sent.retryAfter, sent);
  if (sent.type === "snooze") return new Snooze(sent.delay, sent);
  if (sent.type === "retry") return new Retry(sent.delay, sent.message);
  if (sent.type === "decline") return new Decline(sent.message, sent.inputSchema);
  if (sent.type !== "other") return new classes[sent.type](sent.message);
  return Object.assign(new Error(sent.message), { name: sent.name, stack: sent.stack });
}
