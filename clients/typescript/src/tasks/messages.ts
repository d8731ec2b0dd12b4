// What a worker and its child processes tell each other. The field `willow` sets it apart from the messages of other libraries.

import type { Costs } from "../common/costs.js";
import * as errors from "../common/errors.js";
import { milliseconds } from "../common/time.js";
import { maxTraceback, reasonOf, stackOf } from "../workers/failures.js";
import { GiveUp, Release, Retry, Snooze } from "../workers/outcomes.js";
import type { Attempt } from "./job.js";

export type ToChild =
  | { willow: "run"; task: string; delivery: Attempt["delivery"]; data: unknown; keepsLogs: boolean }
  | { willow: "abort"; error: SentError }
  | { willow: "saved"; id: number; error?: SentError };

export type ToParent =
  | { willow: "ready" }
  | { willow: "progress"; text: string }
  | { willow: "logs"; bytes: Uint8Array; total: number }
  | { willow: "used"; costs: Costs }
  | { willow: "checkpoint"; id: number; json: string }
  | { willow: "done"; output: unknown }
  | { willow: "failed"; error: SentError };

/** Errors lose their class between processes. */
type SentError =
  | { type: "snooze"; delay: number; pauseKey?: string }
  | { type: "retry"; delay: number; message: string }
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
  if (error instanceof Snooze) return { type: "snooze", delay: error.delay, pauseKey: error.pauseKey };
  if (error instanceof Retry) return { type: "retry", delay: milliseconds(error.delay), message };
  const type = (Object.keys(classes) as (keyof typeof classes)[]).find((type) => error instanceof classes[type]);
  if (type) return { type, message };
  const name = error instanceof Error ? (error.name === "Error" ? error.constructor.name : error.name) : "Error";
  return { type: "other", name, message, stack: stackOf(error, maxTraceback) };
}

export function unpackError(sent: SentError): Error {
  if (sent.type === "snooze") return new Snooze(sent.delay, sent);
  if (sent.type === "retry") return new Retry(sent.delay, sent.message);
  if (sent.type !== "other") return new classes[sent.type](sent.message);
  return Object.assign(new Error(sent.message), { name: sent.name, stack: sent.stack });
}
