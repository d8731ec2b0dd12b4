export type {
  Access,
  Apps,
  Channels,
  Cluster,
  Counters,
  DeadLetters,
  History,
  Holds,
  ItemGroups,
  Jobs,
  Locks,
  Maps,
  Overrides,
  Partitions,
  RegisteredWorkers,
  Spaces,
} from "./calls/api.js";
export type { Event, Events, Page, Results } from "./calls/base.js";
export { any, type CheckOptions, type HeldOptions, type HoldOptions, type LockOptions, type Queue, Willow } from "./client.js";
export type { CallOptions, Options, RetryPolicy } from "./transport/options.js";
export type { Costs } from "./common/costs.js";
export * from "./common/errors.js";
export type { AddOptions, ItemGroupHandle, ItemGroupOptions } from "./calls/groups.js";
export type { Item } from "./workers/item.js";
export type { KeepLogs } from "./workers/logs.js";
export type { Held, Hold, Lock } from "./leases/held.js";
export type { FinishedItems, Queues, Rules, Schedules, Sessions } from "./calls/extensions.js";
export type { Enqueued, ResultOptions } from "./calls/results.js";
export type { Duration } from "./common/time.js";
export type * from "./common/types.js";
export { outside, within, withinText } from "./leases/within.js";
export { Again, Down, GiveUp, Overloaded, Release, Retry, Snooze } from "./common/outcomes.js";
export type { SignalOptions, SnoozeOptions } from "./common/outcomes.js";
export { signalFrom } from "./common/signals.js";
export type { BatchOptions, Worker, WorkerOptions } from "./workers/worker.js";
