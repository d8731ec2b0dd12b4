// Background jobs as typed functions. TASKS.md is the manual.

export { App } from "./app.js";
export { InvalidDataError, type Json, type Schema } from "./codec.js";
export type { Job, Middleware } from "./job.js";
export type {
  DeclaredMapHandle,
  DeclaredMerging,
  MapHandle,
  MapOptions,
  Mapping,
  MergeHandle,
  Merging,
} from "./map.js";
export type {
  ApplyOptions,
  AppOptions,
  BatchSettings,
  ConcurrencyLimit,
  Duration,
  EnqueueOptions,
  Failure,
  FindOptions,
  HandlerOptions,
  Logger,
  NewJob,
  RateLimit,
  TaskSettings,
  WaitOptions,
  WorkOptions,
} from "./options.js";
export type { JobHandle, JobHandleWithLogs } from "./handle.js";
export type { OutboxRow, Transaction } from "./outbox.js";
export { type NodeRequest, type NodeResponse, toNodeHandler } from "./push/node.js";
export type { TextType } from "./restore.js";
export { TimeSpan } from "./span.js";
export { type DeclaredTask, PartialEnqueueError, type Task } from "./task.js";
export { Down, GiveUp, Overloaded, type SignalOptions } from "../common/outcomes.js";
export { signalFrom } from "../common/signals.js";
