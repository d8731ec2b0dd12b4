// The batching and prefetch policy, as clients/POLICY.md defines it. Times are in ms.
// Made by clients/generate from api/openapi.json. Do not change it by hand.

/** The maximum number of calls in a batch. */
export const batchMaxCalls = 1000;

/** The maximum size of a batch, until a server rejects one with 413. */
export const batchMaxBytes = 524288;

/** A call with a larger body is sent alone. */
export const batchMaxCallBytes = 4096;

/** How long batching stays off for a server that does not support it. */
export const batchPause = 60000;

/** The maximum number of settlements in a request. The server applies this many in one step. */
export const settleMaxItems = 250;

/** The maximum size of the settlements in a request. Every server accepts 64 KiB. */
export const settleMaxBytes = 49152;

/** An upper bound for the size of a settlement, excluding its output and reason. */
export const settleItemBytes = 192;

/** The maximum number of items that a settle request asks for. */
export const prefetchMaxItems = 1000;

/** A worker prefetches only as many items as it can start within this time. */
export const prefetchWindow = 50;

/** A prefetched item is released if no slot has started it after this time. */
export const prefetchHold = 100;

/** The routes whose calls may be batched. */
export const batched = new Set([
  "POST /v1/limiter/check",
  "POST /v1/limiter/counters/decrement",
  "POST /v1/limiter/counters/increment",
  "POST /v1/limiter/holds/heartbeat",
  "POST /v1/limiter/holds/release",
  "POST /v1/locks",
  "POST /v1/locks/{lock}/heartbeat",
  "POST /v1/locks/{lock}/release",
  "POST /v1/queues/{queue}/items",
  "POST /v1/queues/{queue}/items/{item}/ack",
  "POST /v1/queues/{queue}/items/{item}/extend",
  "POST /v1/queues/{queue}/items/{item}/nack",
  "POST /v1/queues/{queue}/items/{item}/release",
  "POST /v1/sessions",
  "POST /v1/sessions/end",
  "POST /v1/sessions/heartbeat",
]);
