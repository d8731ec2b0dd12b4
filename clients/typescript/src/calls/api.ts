// The calls of the API.
// Made by clients/generate from api/openapi.json. Do not change it by hand.

import type * as t from "../common/types.js";
import type { CallOptions } from "../transport/options.js";
import { Events, Results, SubClient } from "./base.js";

/** The calls for locks. */
export class Locks extends SubClient {
  /**
   * Acquires one or several locks for a session. You get either all of them or none. Without `session`, Willow starts
   * a new session. With `wait_ms`, the request joins the wait queue. Each lock comes with a fencing token, which is
   * larger than all earlier ones. In case the response is lost, send a `request_id`, and retry with the same one.
   */
  acquire(request: t.AcquireRequest = {}, options: CallOptions = {}): Promise<t.AcquireReply> {
    return this.core.grant("POST /v1/locks", [], request, options);
  }

  /**
   * Renews the lease of the session, if it still holds the lock. This renews all locks of the session.
   */
  heartbeat(lock: string, request: t.HeldLockRequest, options: CallOptions = {}): Promise<t.RenewedReply> {
    return this.core.repeatable("POST /v1/locks/{lock}/heartbeat", [lock], request, options);
  }

  /**
   * Releases the lock. If the session has acquired it several times, it must release it as many times.
   */
  release(lock: string, request: t.HeldLockRequest, options: CallOptions = {}): Promise<t.ReleaseReply> {
    return this.core.change("POST /v1/locks/{lock}/release", [lock], request, options);
  }

  /**
   * Turns an exclusive lock into a shared one. No other session can get it in between, and the token stays the same.
   */
  downgrade(lock: string, request: t.HeldLockRequest, options: CallOptions = {}): Promise<t.LockGrant> {
    return this.core.change("POST /v1/locks/{lock}/downgrade", [lock], request, options);
  }

  /**
   * Reports whether the lock is held with this token now. The resource that the lock protects can ask this. The
   * response is never out of date, and nothing is renewed. If the lock is not held, no token is valid.
   */
  validate(lock: string, request: t.ValidateRequest, options: CallOptions = {}): Promise<t.ValidateReply> {
    return this.core.repeatable("POST /v1/locks/{lock}/validate", [lock], request, options);
  }

  /**
   * Shows who holds the lock, and who waits for it. It never shows the secrets of sessions.
   */
  get(lock: string, options: CallOptions = {}): Promise<t.LockInfo> {
    return this.core.read("GET /v1/locks/{lock}", [lock], undefined, options);
  }

  /**
   * Finds locks that have holders or waiters. The query can also use `_willow_holding`, `_willow_waiting`, and of the
   * first holder `_willow_owner` and `_willow_held_for_ms`.
   */
  find(query: string | t.Query = "", options: CallOptions = {}): Results<t.LockInfo> {
    return new Results<t.LockInfo>(this.core, query, "POST /v1/locks/query", [], options);
  }

  /**
   * Sends an event whenever a matching lock gets another holder or waiter, or is not used any more. A renewed lease
   * is not an event. The stream starts with the locks that are in use now. These are server-sent events (`text/event-
   * stream`), so a browser can read it with `EventSource`, and `curl` needs `-N`. The data of each event is JSON. To
   * resume a stream after an interruption, send the last id that you got in the header `Last-Event-ID`, to any node.
   */
  follow(query: string = "", options: CallOptions = {}): Events<t.LockInfo> {
    return new Events<t.LockInfo>(this.core, query, "GET /v1/locks/events", [], options);
  }

  /**
   * Revokes a lock from all its holders. The next waiter gets it. Willow writes this to the audit log. The old
   * holders notice it only at their next heartbeat. Until then, only the fencing token protects the resource from
   * them.
   */
  forceRelease(lock: string, options: CallOptions & { by?: string; reason?: string; } = {}): Promise<t.ForceReleaseReply> {
    return this.core.change("DELETE /v1/locks/{lock}", [lock], undefined, options);
  }

  /**
   * Returns the keys of the locks that match a query, and the most frequent values of each key.
   */
  facets(request: t.FacetsRequest = {}, options: CallOptions = {}): Promise<t.FacetsReply> {
    return this.core.read("POST /v1/locks/query/facets", [], request, options);
  }

  /**
   * Returns the wait chain: who holds the lock, which lock or limit that holder waits for, who holds that, and so on.
   */
  chain(lock: string, options: CallOptions = {}): Promise<t.Chain> {
    return this.core.read("GET /v1/locks/{lock}/chain", [lock], undefined, options);
  }
}

/** The calls for lock history. */
export class LockHistory extends SubClient {
  /**
   * Finds recent and current lock holders. Without `order_by`, the latest grants come first. The keys of the query
   * are those of the locks. It can also use `_willow_lock`, `_willow_owner`, `_willow_token`, `_willow_began_ago_ms`,
   * `_willow_ended_ago_ms`, `_willow_held_for_ms` and `_willow_end`. A lock remembers its last 100 grants, and a
   * space some ten thousand.
   */
  find(query: string | t.Query = "", options: CallOptions = {}): Results<t.PastHolder> {
    return new Results<t.PastHolder>(this.core, query, "POST /v1/locks/history/query", [], options);
  }
}

/** The calls for sessions. */
export class Sessions extends SubClient {
  /**
   * Starts a session, with which you can acquire locks. Its id is secret.
   */
  create(request: t.CreateSessionRequest = {}, options: CallOptions = {}): Promise<t.Session> {
    return this.core.grant("POST /v1/sessions", [], request, options);
  }

  /**
   * Renews the lease of the session. So it keeps its locks, and its positions in wait queues.
   */
  heartbeat(request: t.SessionRequest, options: CallOptions = {}): Promise<t.RenewedReply> {
    return this.core.repeatable("POST /v1/sessions/heartbeat", [], request, options);
  }

  /**
   * Releases all locks of the session, and removes it from all wait queues.
   */
  end(request: t.SessionRequest, options: CallOptions = {}): Promise<t.EndSessionReply> {
    return this.core.change("POST /v1/sessions/end", [], request, options);
  }

  /**
   * Sessions have no key values. A query can use `_willow_owner`, `_willow_locks`, `_willow_waiting` and
   * `_willow_expires_in_ms`. You must be allowed to see all locks.
   */
  find(query: string | t.Query = "", options: CallOptions = {}): Results<t.ListedSession> {
    return new Results<t.ListedSession>(this.core, query, "POST /v1/sessions/query", [], options);
  }
}

/** The calls for rules. */
export class Rules extends SubClient {
  /**
   * Creates a concurrency limit or a rate limit. The rule applies to all counters that have its keys with the same
   * values. `any` stands for every value. Each combination of values has a bucket of its own, with a count of its
   * own. Counters that exist already are included.
   *
   * With `per_ms`, the rule is a rate limit with a sliding window: it limits what starts within any interval of this
   * length, such as 100 per minute. With `each`, the window is a calendar period, such as a month. It counts from its
   * creation. Another rule with the same key values can add a concurrency limit.
   */
  create(request: t.CreateRuleRequest, options: CallOptions = {}): Promise<t.Rule> {
    return this.core.change("POST /v1/limiter/rules", [], request, options);
  }

  /**

   */
  get(rule: string, options: CallOptions = {}): Promise<t.Rule> {
    return this.core.read("GET /v1/limiter/rules/{rule}", [rule], undefined, options);
  }

  /**
   * Replaces the limit and the mode, and the name and the window if you give them. If more than a lowered limit is in
   * use, it stays in use until it is released.
   *
   * A window of another length applies at once to all that has started and was still in the old window. If a rule
   * gets its first window, it counts from zero.
   */
  update(rule: string, request: t.UpdateRuleRequest, options: CallOptions & { ifRevision?: number; } = {}): Promise<t.Rule> {
    return this.core.change("PUT /v1/limiter/rules/{rule}", [rule], request, options);
  }

  /**
   * Returns one bucket, or all of them, to the configured limit, and closes their circuit breakers. What counts in
   * them stays.
   */
  reset(rule: string, request: t.ResetRuleRequest = {}, options: CallOptions & { ifRevision?: number; } = {}): Promise<t.Rule> {
    return this.core.change("POST /v1/limiter/rules/{rule}/reset", [rule], request, options);
  }

  /**
   * Removes the rule and all its overrides. Callers that waited for capacity under it proceed.
   */
  delete(rule: string, options: CallOptions & { ifRevision?: number; } = {}): Promise<void> {
    return this.core.change("DELETE /v1/limiter/rules/{rule}", [rule], undefined, options);
  }

  /**
   * Finds rules. With `matching`, it finds the rules that apply to a counter with these key values.
   */
  find(query: string | t.Query = "", options: CallOptions = {}): Results<t.Rule> {
    return new Results<t.Rule>(this.core, query, "POST /v1/limiter/rules/query", [], options);
  }

  /**
   * Reports whether an increment would succeed, and why. It lists every rule that has a key in common with the
   * counter, and changes nothing. With `rules`, you can try out new rules.
   */
  explain(request: t.ExplainRequest, options: CallOptions = {}): Promise<t.Explanation> {
    return this.core.read("POST /v1/limiter/explain", [], request, options);
  }

  /**
   * Counts a request under all rate limits that match its entries, once in each bucket, or under none if one of them
   * refuses. It never waits, and leaves no counter and no hold, so rules without a window do not apply. A refusal is
   * a normal response with `allowed: false`.
   */
  check(request: t.CheckRequest, options: CallOptions = {}): Promise<t.CheckReply> {
    return this.core.change("POST /v1/limiter/check", [], request, options);
  }

  /**
   * Returns the keys of the rules that match a query, and the most frequent values of each key.
   */
  facets(request: t.FacetsRequest = {}, options: CallOptions = {}): Promise<t.FacetsReply> {
    return this.core.read("POST /v1/limiter/rules/query/facets", [], request, options);
  }
}

/** The calls for overrides. */
export class Overrides extends SubClient {
  /**
   * Gives some counters of the rule another limit. Where an override applies, it replaces the limit of the rule. If
   * several overrides apply, all of them are enforced.
   *
   * With `guarantee`, it is a share. It replaces nothing: this much of the rule's own limit is guaranteed to these
   * counters. Others use this part while it is idle.
   */
  create(request: t.CreateOverrideRequest, options: CallOptions = {}): Promise<t.Override> {
    return this.core.change("POST /v1/limiter/rules/{rule}/overrides", [...this.scope], request, options);
  }

  /**

   */
  get(override: string, options: CallOptions = {}): Promise<t.Override> {
    return this.core.read("GET /v1/limiter/rules/{rule}/overrides/{override}", [...this.scope, override], undefined, options);
  }

  /**
   * Replaces the limit, and the name if you give one. For a share, you can also change what it guarantees.
   */
  update(override: string, request: t.UpdateOverrideRequest, options: CallOptions & { ifRevision?: number; } = {}): Promise<t.Override> {
    return this.core.change("PUT /v1/limiter/rules/{rule}/overrides/{override}", [...this.scope, override], request, options);
  }

  /**

   */
  delete(override: string, options: CallOptions & { ifRevision?: number; } = {}): Promise<void> {
    return this.core.change("DELETE /v1/limiter/rules/{rule}/overrides/{override}", [...this.scope, override], undefined, options);
  }

  /**

   */
  find(query: string | t.Query = "", options: CallOptions = {}): Results<t.Override> {
    return new Results<t.Override>(this.core, query, "POST /v1/limiter/rules/{rule}/overrides/query", [...this.scope], options);
  }
}

/** The calls for counters. */
export class Counters extends SubClient {
  /**
   * Adds an amount to a counter, but only if all limits allow it. With `hold`, the amount has a lease, and is
   * released when the lease expires. With `wait_ms`, the request waits until there is capacity. If it is refused, the
   * response lists every limit that does not have enough capacity.
   */
  increment(request: t.IncrementRequest, options: CallOptions = {}): Promise<t.IncrementReply> {
    return this.core.grant("POST /v1/limiter/counters/increment", [], request, options);
  }

  /**
   * Subtracts an amount from a counter. The part that belongs to holds and to items in flight stays. A counter
   * disappears when it reaches 0.
   */
  decrement(request: t.DecrementRequest, options: CallOptions = {}): Promise<t.Counter> {
    return this.core.change("POST /v1/limiter/counters/decrement", [], request, options);
  }

  /**
   * Sets a counter without checking any limit. This is for repairs. The part that belongs to holds and to items in
   * flight stays. With `only_begun`, it resets a quota.
   */
  set(request: t.SetCounterRequest, options: CallOptions = {}): Promise<t.Counter> {
    return this.core.change("PUT /v1/limiter/counters", [], request, options);
  }

  /**

   */
  get(counter: string, options: CallOptions = {}): Promise<t.Counter> {
    return this.core.read("GET /v1/limiter/counters/{counter}", [counter], undefined, options);
  }

  /**

   */
  find(query: string | t.Query = "", options: CallOptions = {}): Results<t.Counter> {
    return new Results<t.Counter>(this.core, query, "POST /v1/limiter/counters/query", [], options);
  }

  /**
   * Returns the keys of the counters that match a query, and the most frequent values of each key.
   */
  facets(request: t.FacetsRequest = {}, options: CallOptions = {}): Promise<t.FacetsReply> {
    return this.core.read("POST /v1/limiter/counters/query/facets", [], request, options);
  }
}

/** The calls for holds. */
export class Holds extends SubClient {
  /**
   * Renews the lease of a hold.
   */
  heartbeat(request: t.HeartbeatHoldRequest, options: CallOptions = {}): Promise<t.RenewedReply> {
    return this.core.repeatable("POST /v1/limiter/holds/heartbeat", [], request, options);
  }

  /**
   * Releases the amount of a hold.
   */
  release(request: t.ReleaseHoldRequest, options: CallOptions = {}): Promise<t.ReleaseHoldReply> {
    return this.core.change("POST /v1/limiter/holds/release", [], request, options);
  }

  /**
   * Finds amounts that are held with a lease. The keys of the query are those of the counters. It can also use
   * `_willow_amount`, `_willow_owner`, `_willow_ttl_ms` and `_willow_expires_in_ms`.
   */
  find(query: string | t.Query = "", options: CallOptions = {}): Results<t.ListedHold> {
    return new Results<t.ListedHold>(this.core, query, "POST /v1/limiter/holds/query", [], options);
  }
}

/** The calls for buckets. */
export class Buckets extends SubClient {
  /**
   * Finds what is used of each limit, for each combination of values. Without `order_by`, the fullest buckets come
   * first. A query can also use `_willow_rule` (the name), `_willow_mode`, `_willow_used`, `_willow_limit`,
   * `_willow_fullness` (in percent), `_willow_waiting` and `_willow_held_back` (items and callers). Buckets that
   * count nothing, and have no waiters, are left out.
   */
  find(query: string | t.Query = "", options: CallOptions = {}): Results<t.Bucket> {
    return new Results<t.Bucket>(this.core, query, "POST /v1/limiter/buckets/query", [], options);
  }
}

/** The calls for queues. */
export class Queues extends SubClient {
  /**

   */
  create(request: t.CreateQueueRequest, options: CallOptions = {}): Promise<t.QueueInfo> {
    return this.core.change("POST /v1/queues", [], request, options);
  }

  /**

   */
  find(query: string | t.Query = "", options: CallOptions = {}): Results<t.QueueInfo> {
    return new Results<t.QueueInfo>(this.core, query, "POST /v1/queues/query", [], options);
  }

  /**
   * Returns the keys of the queues that match a query, and the most frequent values of each key.
   */
  facets(request: t.FacetsRequest = {}, options: CallOptions = {}): Promise<t.FacetsReply> {
    return this.core.read("POST /v1/queues/query/facets", [], request, options);
  }

  /**
   * Replays the history of queues with other limits, shares or workers, and returns the simulated wait times. Nothing
   * is changed. You must be allowed to see the rules that you name, and everything in the queues.
   */
  whatIf(request: t.WhatIfRequest = {}, options: CallOptions = {}): Promise<t.WhatIfReply> {
    return this.core.read("POST /v1/what-if", [], request, options);
  }
}

/** The calls for one queue. */
export class Queue extends SubClient {
  /**

   */
  get(options: CallOptions = {}): Promise<t.QueueInfo> {
    return this.core.read("GET /v1/queues/{queue}", [...this.scope], undefined, options);
  }

  /**
   * Changes the settings that you give, and keeps the others. Items that are already in the queue keep their options.
   */
  patch(request: t.PatchQueueRequest = {}, options: CallOptions & { ifRevision?: number; } = {}): Promise<t.QueueInfo> {
    return this.core.change("PATCH /v1/queues/{queue}", [...this.scope], request, options);
  }

  /**
   * Replaces all settings. Those that you leave out get their default. To change only some settings, use `PATCH`.
   * Items that are already in the queue keep their options.
   */
  update(request: t.UpdateQueueRequest = {}, options: CallOptions & { ifRevision?: number; } = {}): Promise<t.QueueInfo> {
    return this.core.change("PUT /v1/queues/{queue}", [...this.scope], request, options);
  }

  /**
   * Removes the queue and its contents. The response is sent immediately, and callers no longer see the queue. Willow
   * removes its contents in the background.
   */
  delete(options: CallOptions & { ifRevision?: number; } = {}): Promise<t.DeletingReply> {
    return this.core.change("DELETE /v1/queues/{queue}", [...this.scope], undefined, options);
  }

  /**
   * Gives a queue dedicated nodes, so that its load does not affect others. The queue goes to a new space, with
   * copies of the rules that can count its items. Clients can continue to use it through its old space. Only new
   * rules for it belong in the new one. As with a space, the response is sent as soon as the move is certain, and the
   * queue has arrived when `moving_to` is gone from the new space. If the queue was isolated before, it moves to the
   * given nodes.
   */
  isolate(request: t.IsolateQueueRequest = {}, options: CallOptions = {}): Promise<t.Space> {
    return this.core.change("POST /v1/queues/{queue}/isolate", [...this.scope], request, options);
  }

  /**
   * Counts what the queue did in each of the last 60 minutes. This is about the whole queue, so you must be allowed
   * to see all of it. If you may see only some channels, count their history.
   */
  activity(options: CallOptions = {}): Promise<t.Activity> {
    return this.core.read("GET /v1/queues/{queue}/activity", [...this.scope], undefined, options);
  }

  /**
   * Stops deliveries from the whole queue, or from the channels that match. This includes channels that are created
   * later.
   */
  pause(request: t.QueueActionRequest = {}, options: CallOptions = {}): Promise<t.PauseReply> {
    return this.core.change("POST /v1/queues/{queue}/pause", [...this.scope], request, options);
  }

  /**
   * Refuses new items for the whole queue, or for the channels that match, so that they become empty.
   */
  drain(request: t.QueueActionRequest = {}, options: CallOptions = {}): Promise<t.PauseReply> {
    return this.core.change("POST /v1/queues/{queue}/drain", [...this.scope], request, options);
  }

  /**
   * Ends the pause and the drain that have exactly this query. Without a query, it ends those of the whole queue.
   */
  resume(request: t.QueueActionRequest = {}, options: CallOptions = {}): Promise<void> {
    return this.core.change("POST /v1/queues/{queue}/resume", [...this.scope], request, options);
  }

  /**
   * Replaces the taints for all channels that match a query, or for the whole queue. This includes channels that are
   * created later. From now on, only workers that tolerate the taints get items of these channels. An empty list of
   * taints removes the old ones; the query must be exactly the same.
   */
  taint(request: t.TaintChannelsRequest, options: CallOptions = {}): Promise<t.TaintChannelsReply> {
    return this.core.change("PUT /v1/queues/{queue}/taints", [...this.scope], request, options);
  }

  /**
   * Lists the taints that the queue has for all channels that match a query. Each channel can also have its own. If
   * you may see only some channels, you see only taints that were set for these.
   */
  taints(options: CallOptions = {}): Promise<t.QueryTaintsReply> {
    return this.core.read("GET /v1/queues/{queue}/taints", [...this.scope], undefined, options);
  }

  /**
   * Removes waiting and delayed items: all of the queue, or those that match. Items in flight stay.
   */
  purge(request: t.RemoveItemsRequest = {}, options: CallOptions = {}): Promise<t.RemovedReply> {
    return this.core.change("POST /v1/queues/{queue}/purge", [...this.scope], request, options);
  }

  /**
   * Adds an item to the channel that has its key values. If the last waiting item of this channel is `updatable`,
   * that item gets the new data and a new revision instead.
   */
  enqueue(request: t.EnqueueRequest, options: CallOptions = {}): Promise<t.EnqueueReply> {
    return this.core.change("POST /v1/queues/{queue}/items", [...this.scope], request, options);
  }

  /**
   * Adds up to 1000 items. Each gets its own result. If one is refused, the others are still added, unless it has a
   * `source`. But if one is malformed, the whole request is refused. If the items have more than 1 MiB together,
   * Willow adds them in several steps.
   */
  enqueueBatch(request: t.EnqueueBatchRequest, options: CallOptions = {}): Promise<t.EnqueueBatchReply> {
    return this.core.change("POST /v1/queues/{queue}/items/batch", [...this.scope], request, options);
  }

  /**
   * Takes items from the channels that match, in the order that you choose. You only get items that all limits allow
   * now, and they count under these limits at once. With `wait_ms`, the request waits for the first item (long
   * polling). Each item has a lease token. Acknowledge the item before its lease expires, or extend the lease.
   */
  dequeue(request: t.DequeueRequest = {}, options: CallOptions = {}): Promise<t.DequeueReply> {
    return this.core.grant("POST /v1/queues/{queue}/dequeue", [...this.scope], request, options);
  }

  /**
   * Acks, nacks, releases or extends up to 1000 deliveries. Each gets its own result. With `next`, the same request
   * takes the next items, so that a worker needs one request for each item. It never waits for them.
   */
  settle(request: t.SettleRequest, options: CallOptions = {}): Promise<t.SettleReply> {
    return this.core.grant("POST /v1/queues/{queue}/settle", [...this.scope], request, options);
  }

  /**
   * Reports an item as done. Willow removes it, and it no longer counts under the limits.
   */
  ack(item: string, request: t.LeaseRequest, options: CallOptions = {}): Promise<void> {
    return this.core.change("POST /v1/queues/{queue}/items/{item}/ack", [...this.scope, item], request, options);
  }

  /**
   * Reports up to 1000 items as done. Each gets its own result. If there are many, Willow does this in several steps.
   */
  ackBatch(request: t.AckBatchRequest, options: CallOptions = {}): Promise<t.AckBatchReply> {
    return this.core.change("POST /v1/queues/{queue}/items/ack", [...this.scope], request, options);
  }

  /**
   * Reports an item as failed. It is retried after its backoff. After its last attempt, it is dead-lettered. If it is
   * updatable and a newer item waits, it is removed.
   */
  nack(item: string, request: t.NackRequest, options: CallOptions = {}): Promise<t.NackReply> {
    return this.core.change("POST /v1/queues/{queue}/items/{item}/nack", [...this.scope, item], request, options);
  }

  /**
   * Returns an item to its old position in its channel. This does not count as an attempt.
   */
  release(item: string, request: t.LeaseRequest, options: CallOptions = {}): Promise<void> {
    return this.core.change("POST /v1/queues/{queue}/items/{item}/release", [...this.scope, item], request, options);
  }

  /**
   * Renews the lease (visibility timeout) of an item. This is the heartbeat of its worker.
   */
  extend(item: string, request: t.ExtendRequest, options: CallOptions = {}): Promise<t.RenewedReply> {
    return this.core.repeatable("POST /v1/queues/{queue}/items/{item}/extend", [...this.scope, item], request, options);
  }

  /**
   * Shows one item with its data. It can be a dead letter, too.
   */
  getItem(item: string, options: CallOptions = {}): Promise<t.ItemInfo> {
    return this.core.read("GET /v1/queues/{queue}/items/{item}", [...this.scope, item], undefined, options);
  }

  /**
   * Reports why this item is not in flight yet: how many items are delivered before it, and why workers get no items
   * from its channel.
   */
  explainItem(item: string, options: CallOptions = {}): Promise<t.ItemExplanation> {
    return this.core.read("GET /v1/queues/{queue}/items/{item}/explain", [...this.scope, item], undefined, options);
  }

  /**
   * Removes an item, or a dead letter. If it is in flight, the next request of its worker for the item tells the
   * worker to stop, and the item is never redelivered.
   */
  cancelItem(item: string, options: CallOptions = {}): Promise<t.CancelItemReply> {
    return this.core.change("DELETE /v1/queues/{queue}/items/{item}", [...this.scope, item], undefined, options);
  }

  /**
   * Finds items that are not dead letters. Nothing is taken. The query can test the key values of their channels, and
   * fields such as `_willow_state` and `_willow_attempts`.
   */
  find(query: string | t.Query = "", options: CallOptions & { data?: boolean; states?: string; } = {}): Results<t.ItemInfo> {
    return new Results<t.ItemInfo>(this.core, query, "POST /v1/queues/{queue}/items/query", [...this.scope], options);
  }

  /**
   * Sends an event whenever a matching item is added, delivered, changed or removed. A renewed lease is not an event.
   * An item is removed when it is acknowledged, when it is dead-lettered, and when it is deleted. The stream starts
   * with the items that the queue has now. They come without their data. See `GET /v1/locks/events` for the format,
   * and how to resume.
   */
  follow(query: string = "", options: CallOptions = {}): Events<t.ItemInfo> {
    return new Events<t.ItemInfo>(this.core, query, "GET /v1/queues/{queue}/items/events", [...this.scope], options);
  }

  /**
   * Removes all items of the queue, or those that match. Workers that hold some of them are told to stop with their
   * next request for the item, and these items are never redelivered.
   */
  cancel(request: t.RemoveItemsRequest = {}, options: CallOptions = {}): Promise<t.RemovedReply> {
    return this.core.change("POST /v1/queues/{queue}/cancel", [...this.scope], request, options);
  }

  /**
   * Moves waiting and delayed items to the front of the queue, or makes delayed ones due now: one item, those that
   * match, or all. Items in flight stay as they are.
   */
  reschedule(request: t.RescheduleRequest, options: CallOptions = {}): Promise<t.RescheduleReply> {
    return this.core.change("POST /v1/queues/{queue}/reschedule", [...this.scope], request, options);
  }

  /**
   * Reports for up to 1000 items of a source whether they were added. The response is final: the queue accepts
   * nothing more at these positions, or below them. So you can send an item that was not added again, with a new
   * position, even if an earlier request is still in transit. The queue keeps receipts for the last 1000 items of
   * each source.
   */
  resolveSources(request: t.ResolveSourcesRequest, options: CallOptions = {}): Promise<t.ResolveSourcesReply> {
    return this.core.change("POST /v1/queues/{queue}/sources/resolve", [...this.scope], request, options);
  }

  /**
   * Changes when waiting and delayed items are due, or their priority: one item, those that match, or all. Items in
   * flight stay as they are, and so do items that would expire before they are due.
   */
  changeItems(request: t.ChangeItemsRequest = {}, options: CallOptions = {}): Promise<t.RescheduleReply> {
    return this.core.change("POST /v1/queues/{queue}/items/change", [...this.scope], request, options);
  }

  /**
   * Returns the keys of the items that match a query, and the most frequent values of each key. The numbers are those
   * of items, not of channels.
   */
  facets(request: t.FacetsRequest = {}, options: CallOptions = {}): Promise<t.FacetsReply> {
    return this.core.read("POST /v1/queues/{queue}/items/query/facets", [...this.scope], request, options);
  }

  /**
   * Finds the workers that wait for items of the queue. They have no key values. A query can use `_willow_consumer`,
   * `_willow_max_items`, `_willow_waits_ms` and `_willow_ends_in_ms`. You must be allowed to see the whole queue.
   */
  consumers(query: string | t.Query = "", options: CallOptions = {}): Results<t.WaitingConsumer> {
    return new Results<t.WaitingConsumer>(this.core, query, "POST /v1/queues/{queue}/consumers/query", [...this.scope], options);
  }

  /**
   * Reports when a worker will probably get this item, or why there is no estimate. The estimate comes from the
   * history of similar work, the limits, the workers, and what is ahead. It is cached for up to five minutes, and
   * shared between callers. It depends on the whole queue, so you must be allowed to see all of it.
   */
  when(item: string, options: CallOptions = {}): Promise<t.ItemStart> {
    return this.core.read("GET /v1/queues/{queue}/items/{item}/when", [...this.scope, item], undefined, options);
  }

  /**
   * Does the same for up to 1000 items, such as those of a page. This costs hardly more than one.
   */
  whenBatch(request: t.ItemStartsRequest, options: CallOptions = {}): Promise<t.ItemStarts> {
    return this.core.read("POST /v1/queues/{queue}/items/when", [...this.scope], request, options);
  }

  /**
   * Returns the wait chain: which limit has no capacity for the item, who uses that limit, which lock or limit that
   * holder waits for, and so on. If the item is in flight, the chain starts with what its worker waits for. It ends
   * with a party that is working, or in a deadlock.
   */
  itemChain(item: string, options: CallOptions = {}): Promise<t.Chain> {
    return this.core.read("GET /v1/queues/{queue}/items/{item}/chain", [...this.scope, item], undefined, options);
  }

  /**
   * Counts attempts or jobs, by any keys and by time, with percentiles of how long they waited and ran. It covers the
   * retention of the queue's records.
   */
  stats(request: t.StatsRequest = {}, options: CallOptions = {}): Promise<t.QueueStats> {
    return this.core.read("POST /v1/queues/{queue}/stats", [...this.scope], request, options);
  }

  /**
   * Shows the progress of a purge, cancellation, change or redrive that continues in the background, and then its
   * final count. A queue remembers its last 32 operations.
   */
  getOperation(operation: string, options: CallOptions = {}): Promise<t.BulkOperation> {
    return this.core.repeatable("GET /v1/queues/{queue}/operations/{operation}", [...this.scope, operation], undefined, options);
  }
}

/** The calls for channels. */
export class Channels extends SubClient {
  /**
   * Changes the metadata and taints of a channel by its key values. If the channel does not exist yet, it is created.
   * So you can taint a channel before its first item is there, and no item is delivered without the taint.
   */
  prepare(request: t.PrepareChannelRequest, options: CallOptions = {}): Promise<t.PatchMetadataReply> {
    return this.core.change("POST /v1/queues/{queue}/channels", [...this.scope], request, options);
  }

  /**

   */
  get(channel: string, options: CallOptions = {}): Promise<t.Channel> {
    return this.core.read("GET /v1/queues/{queue}/channels/{channel}", [...this.scope, channel], undefined, options);
  }

  /**
   * Reports why workers get no items from this channel. It can be empty, delayed, paused, tainted, or at a limit. Or
   * no waiting worker matches, or an updatable item is in flight. The response lists all reasons. It also says who
   * uses the limits, and how many items of the queue are delivered before the next one of this channel.
   */
  explain(channel: string, options: CallOptions = {}): Promise<t.ChannelExplanation> {
    return this.core.read("GET /v1/queues/{queue}/channels/{channel}/explain", [...this.scope, channel], undefined, options);
  }

  /**
   * Sets and removes pairs of the metadata, and replaces the taints. A channel exists as long as it has items,
   * metadata or taints.
   */
  patchMetadata(channel: string, request: t.PatchMetadataRequest = {}, options: CallOptions & { ifRevision?: number; } = {}): Promise<t.PatchMetadataReply> {
    return this.core.change("PATCH /v1/queues/{queue}/channels/{channel}/metadata", [...this.scope, channel], request, options);
  }

  /**
   * Removes a channel with its items and its metadata. If one of them is in flight, the next request of its worker
   * for the item tells the worker to stop.
   */
  delete(channel: string, options: CallOptions = {}): Promise<t.RemovedReply> {
    return this.core.change("DELETE /v1/queues/{queue}/channels/{channel}", [...this.scope, channel], undefined, options);
  }

  /**
   * Finds channels. A query can also use their metadata, as `metadata.<key>`, and fields such as `_willow_waiting`.
   */
  find(query: string | t.Query = "", options: CallOptions = {}): Results<t.Channel> {
    return new Results<t.Channel>(this.core, query, "POST /v1/queues/{queue}/channels/query", [...this.scope], options);
  }

  /**
   * Returns the keys of the channels that match a query, and the most frequent values of each key.
   */
  facets(request: t.FacetsRequest = {}, options: CallOptions = {}): Promise<t.FacetsReply> {
    return this.core.read("POST /v1/queues/{queue}/channels/query/facets", [...this.scope], request, options);
  }
}

/** The calls for dead letters. */
export class DeadLetters extends SubClient {
  /**
   * Lists the dead-letter queue: items that had their last attempt, or expired.
   */
  find(query: string | t.Query = "", options: CallOptions & { data?: boolean; } = {}): Results<t.ItemInfo> {
    return new Results<t.ItemInfo>(this.core, query, "POST /v1/queues/{queue}/dead-letters/query", [...this.scope], options);
  }

  /**
   * Moves dead letters back to their channels, also archived ones, the oldest first, but after their dependencies.
   * Their attempts count from 0 again. A dead letter stays if one of its dependencies remains a dead letter, or was
   * cancelled. If only such dead letters match, the request is refused.
   */
  redrive(request: t.DeadLetterActionRequest = {}, options: CallOptions = {}): Promise<t.RedriveReply> {
    return this.core.change("POST /v1/queues/{queue}/dead-letters/redrive", [...this.scope], request, options);
  }

  /**
   * Gives a dead letter other data, and moves it back to its channel. Its attempts count from 0 again.
   */
  correct(item: string, request: t.CorrectItemRequest = {}, options: CallOptions = {}): Promise<void> {
    return this.core.change("POST /v1/queues/{queue}/dead-letters/{item}/correct", [...this.scope, item], request, options);
  }

  /**
   * Deletes dead letters, also archived ones. Their records stay, without their data.
   */
  purge(request: t.DeadLetterActionRequest = {}, options: CallOptions = {}): Promise<t.RemovedReply> {
    return this.core.change("POST /v1/queues/{queue}/dead-letters/purge", [...this.scope], request, options);
  }

  /**
   * Returns the keys of the dead letters that match a query, and the most frequent values of each key. With the key
   * `_willow_reason`, it says why most of them failed.
   */
  facets(request: t.FacetsRequest = {}, options: CallOptions = {}): Promise<t.FacetsReply> {
    return this.core.read("POST /v1/queues/{queue}/dead-letters/query/facets", [...this.scope], request, options);
  }
}

/** The calls for finished items. */
export class FinishedItems extends SubClient {
  /**
   * Returns its data, its result, its failed attempts and its last traceback. The queue keeps it for its
   * `keep_results_ms`.
   */
  get(item: string, options: CallOptions = {}): Promise<t.FinishedItem> {
    return this.core.read("GET /v1/queues/{queue}/finished-items/{item}", [...this.scope, item], undefined, options);
  }

  /**
   * Finds the finished items that the queue keeps, by their key values, and by `_willow_result`, `_willow_attempts`,
   * `_willow_output_bytes` and `_willow_ended_ago_ms`. By default, the latest come first.
   */
  find(query: string | t.Query = "", options: CallOptions & { data?: boolean; } = {}): Results<t.FinishedItem> {
    return new Results<t.FinishedItem>(this.core, query, "POST /v1/queues/{queue}/finished-items/query", [...this.scope], options);
  }

  /**
   * Enqueues a new item with the same key values, data, costs and options. It is in no group, but depends on the same
   * groups. An updatable item is refused if it has a newer version.
   */
  rerun(item: string, options: CallOptions = {}): Promise<t.EnqueueReply> {
    return this.core.change("POST /v1/queues/{queue}/finished-items/{item}/rerun", [...this.scope, item], undefined, options);
  }
}

/** The calls for jobs. */
export class Jobs extends SubClient {
  /**
   * Returns an item in any state, with its data and its result as long as the queue keeps them.
   */
  get(item: string, options: CallOptions = {}): Promise<t.JobInfo> {
    return this.core.read("GET /v1/queues/{queue}/jobs/{item}", [...this.scope, item], undefined, options);
  }

  /**
   * Finds items in any state: waiting, running, dead letters, and all that have a record. By default, those that were
   * enqueued last come first. Besides key values, a query can use `_willow_state`, `_willow_death`, `_willow_reason`,
   * `_willow_error`, `_willow_consumer`, `_willow_attempts`, `_willow_priority`, `_willow_age_ms`,
   * `_willow_ended_ago_ms`, `_willow_waited_ms`, `_willow_worked_ms`, `_willow_data_bytes` and
   * `_willow_output_bytes`. Its `ids` are those of items.
   */
  find(query: string | t.Query = "", options: CallOptions & { data?: boolean; } = {}): Results<t.JobInfo> {
    return new Results<t.JobInfo>(this.core, query, "POST /v1/queues/{queue}/jobs/query", [...this.scope], options);
  }

  /**
   * Returns its last 20 attempts that have ended, oldest first, with the logs and the tracebacks that their workers
   * have sent.
   */
  logs(item: string, options: CallOptions = {}): Promise<t.JobLogs> {
    return this.core.read("GET /v1/queues/{queue}/jobs/{item}/logs", [...this.scope, item], undefined, options);
  }
}

/** The calls for item groups. */
export class ItemGroups extends SubClient {
  /**
   * Fan-out and fan-in: items of any queue of the space join the group with `group`, and others wait for all of them
   * with `after`. If the group exists with the same settings, this returns it.
   */
  create(request: t.CreateItemGroupRequest, options: CallOptions = {}): Promise<t.ItemGroup> {
    return this.core.change("POST /v1/item-groups", [], request, options);
  }

  /**
   * The group has all its members. It ends when they have.
   */
  seal(request: t.SealItemGroupRequest, options: CallOptions = {}): Promise<t.ItemGroup> {
    return this.core.change("POST /v1/item-groups/seal", [], request, options);
  }

  /**
   * Returns its state and its counts, in constant time. With `wait_ms`, the request waits for its end. You need
   * `queues.read`, `items.add` or `items.take`.
   */
  get(request: t.GetItemGroupRequest, options: CallOptions = {}): Promise<t.ItemGroup> {
    return this.core.repeatable("POST /v1/item-groups/get", [], request, options);
  }

  /**
   * Returns a page of its members with their results, in the order of their indexes. You need `queues.read`,
   * `items.add` or `items.take`.
   */
  results(request: t.ItemGroupResultsRequest, options: CallOptions = {}): Promise<t.ItemGroupResults> {
    return this.core.repeatable("POST /v1/item-groups/results", [], request, options);
  }

  /**
   * Finds groups by their key values, and by `_willow_state`, `_willow_total`, `_willow_pending`, `_willow_done`,
   * `_willow_failed`, `_willow_cancelled` and `_willow_age_ms`. By default, the newest come first.
   */
  find(query: string | t.Query = "", options: CallOptions = {}): Results<t.ItemGroup> {
    return new Results<t.ItemGroup>(this.core, query, "POST /v1/item-groups/query", [], options);
  }

  /**
   * Cancels its unfinished members, and those that are added later. A large group is cancelled in the background. A
   * group that has ended stays as it is. The merge of a map is cancelled, too.
   */
  cancel(request: t.ItemGroupRequest, options: CallOptions = {}): Promise<t.ItemGroup> {
    return this.core.change("POST /v1/item-groups/cancel", [], request, options);
  }

  /**
   * Runs its failed and cancelled members again, and redrives the items that were dead-lettered because of the group.
   * A member stays as it is if its queue is full, or if a dependency of it has failed.
   */
  retry(request: t.ItemGroupRequest, options: CallOptions = {}): Promise<t.ItemGroup> {
    return this.core.change("POST /v1/item-groups/retry", [], request, options);
  }

  /**
   * Deletes a group without unfinished members. Items that still wait for it fail. The results of its members stay
   * for the `keep_results_ms` of their queues.
   */
  delete(request: t.ItemGroupRequest, options: CallOptions = {}): Promise<t.ItemGroup> {
    return this.core.change("POST /v1/item-groups/delete", [], request, options);
  }
}

/** The calls for maps. */
export class Maps extends SubClient {
  /**
   * Creates an item group and adds its members. With the last of them, it seals the group and adds the merge. A
   * repeated request adds only what is missing. Cancelling the group or the merge cancels both, and retrying the
   * members brings the merge back.
   */
  enqueue(request: t.EnqueueMapRequest, options: CallOptions = {}): Promise<t.EnqueueMapReply> {
    return this.core.change("POST /v1/queues/{queue}/maps", [...this.scope], request, options);
  }

  /**
   * Returns the item group of a merge or of a member. You need `queues.read`, `items.add` or `items.take`.
   */
  get(item: string, options: CallOptions = {}): Promise<t.ItemGroup> {
    return this.core.repeatable("GET /v1/queues/{queue}/maps/{item}", [...this.scope, item], undefined, options);
  }
}

/** The calls for apps. */
export class Apps extends SubClient {
  /**
   * Makes queues, tasks, limits and schedules as an app declares them. If any part is invalid, nothing changes. Rules
   * and schedules that the app no longer declares are deleted, and what an operator has changed stays. It needs no
   * running worker. For limits, you also need `limits.manage`.
   */
  apply(request: t.ApplyRequest, options: CallOptions = {}): Promise<t.ApplyReply> {
    return this.core.change("POST /v1/apps/apply", [], request, options);
  }

  /**
   * Returns each app with its versions and tasks, and what is not as it declares.
   */
  list(options: CallOptions = {}): Promise<t.AppList> {
    return this.core.read("GET /v1/apps", [], undefined, options);
  }

  /**
   * Returns the newest one in force, as it was sent. You also need `limits.read`.
   */
  declaration(app: string, options: CallOptions = {}): Promise<t.Declaration> {
    return this.core.read("GET /v1/apps/{app}/declaration", [app], undefined, options);
  }

  /**
   * Drops what operators have changed of its rules, queues and schedules. You also need `limits.manage`.
   */
  reset(app: string, request: t.ResetRequest = {}, options: CallOptions = {}): Promise<t.ApplyReply> {
    return this.core.change("POST /v1/apps/{app}/reset", [app], request, options);
  }

  /**
   * Deletes an app that has no workers, with its rules and schedules. Its queues and jobs stay. You also need
   * `limits.manage`.
   */
  delete(app: string, options: CallOptions = {}): Promise<t.ApplyReply> {
    return this.core.change("DELETE /v1/apps/{app}", [app], undefined, options);
  }
}

/** The calls for registered workers. */
export class RegisteredWorkers extends SubClient {
  /**
   * Registers a worker under a random id, or renews its lease. For each task, the declaration in force is that of the
   * most recently introduced version that has live workers. To introduce one that changes queues or limits, you also
   * need `queues.manage` and `limits.manage`.
   */
  register(worker: string, request: t.RegisterWorkerRequest, options: CallOptions = {}): Promise<t.WorkerRegistration> {
    return this.core.repeatable("PUT /v1/workers/{worker}", [worker], request, options);
  }

  /**
   * Ends its lease. It is no error if that has expired.
   */
  unregister(worker: string, options: CallOptions = {}): Promise<void> {
    return this.core.repeatable("DELETE /v1/workers/{worker}", [worker], undefined, options);
  }

  /**
   * Returns the live workers, and the jobs that none of them can run.
   */
  list(options: CallOptions = {}): Promise<t.WorkerList> {
    return this.core.read("GET /v1/workers", [], undefined, options);
  }
}

/** The calls for history. */
export class History extends SubClient {
  /**
   * Finds the attempts that have ended, the newest first, as long as the queue keeps their records. A query can also
   * use `_willow_result`, `_willow_reason`, `_willow_error`, `_willow_consumer`, `_willow_attempt`,
   * `_willow_waited_ms`, `_willow_worked_ms` and `_willow_ended_ago_ms`. Its `ids` are those of items.
   */
  find(query: string | t.Query = "", options: CallOptions = {}): Results<t.HistoryEntry> {
    return new Results<t.HistoryEntry>(this.core, query, "POST /v1/queues/{queue}/history/query", [...this.scope], options);
  }

  /**
   * Counts recently finished work by outcome, or counts the entries of the history by other keys.
   */
  count(request: t.CountHistoryRequest = {}, options: CallOptions = {}): Promise<t.HistoryCounts> {
    return this.core.read("POST /v1/queues/{queue}/history/count", [...this.scope], request, options);
  }
}

/** The calls for schedules. */
export class Schedules extends SubClient {
  /**
   * Adds an item on a cron schedule, once for each due time. Replaces the schedule for the same key values, if there
   * is one. Items that were added already stay. If another request deletes the schedule meanwhile, the response has
   * what was set, with the revision 0.
   */
  set(request: t.SetScheduleRequest, options: CallOptions = {}): Promise<t.Schedule> {
    return this.core.change("PUT /v1/queues/{queue}/schedules", [...this.scope], request, options);
  }

  /**
   * The item is not added any more. Those that were added already stay.
   */
  delete(request: t.ScheduleActionRequest, options: CallOptions = {}): Promise<void> {
    return this.core.change("POST /v1/queues/{queue}/schedules/delete", [...this.scope], request, options);
  }

  /**
   * Adds the item of a schedule at once. This changes nothing about the times at which it is due.
   */
  run(request: t.ScheduleActionRequest, options: CallOptions = {}): Promise<t.EnqueueReply> {
    return this.core.change("POST /v1/queues/{queue}/schedules/run", [...this.scope], request, options);
  }

  /**
   * Its due times are skipped until it is resumed. Setting it again does not resume it.
   */
  pause(request: t.ScheduleActionRequest, options: CallOptions = {}): Promise<t.Schedule> {
    return this.core.change("POST /v1/queues/{queue}/schedules/pause", [...this.scope], request, options);
  }

  /**
   * Its item is added again from the next due time on.
   */
  resume(request: t.ScheduleActionRequest, options: CallOptions = {}): Promise<t.Schedule> {
    return this.core.change("POST /v1/queues/{queue}/schedules/resume", [...this.scope], request, options);
  }

  /**
   * Finds schedules by the key values of their items.
   */
  find(query: string | t.Query = "", options: CallOptions = {}): Results<t.Schedule> {
    return new Results<t.Schedule>(this.core, query, "POST /v1/queues/{queue}/schedules/query", [...this.scope], options);
  }
}

/** The calls for an overview. */
export class Overview extends SubClient {
  /**
   * Reports what blocks waiting work, and what is in flight or fails in the space. Callers with the same visibility
   * share a cached response for a few seconds, so polling is cheap. What you may not see is left out.
   */
  get(options: CallOptions = {}): Promise<t.Overview> {
    return this.core.read("GET /v1/overview", [], undefined, options);
  }

  /**
   * Reports who has changed rules, queues and other settings, and when, the newest first. It also has pauses, purges
   * and force-released locks, but no normal work. You see the changes of what you may see. A space remembers about a
   * thousand changes.
   */
  changes(request: t.QueryChangesRequest = {}, options: CallOptions = {}): Promise<t.Changes> {
    return this.core.read("POST /v1/changes/query", [], request, options);
  }

  /**
   * Finds requests that wait for each other in a cycle. A request that would deadlock is refused, but a deadlock can
   * also arise when a limit is lowered, for example. Only requests with the header `Willow-Within` count. Deadlocks
   * that you may not see completely are left out.
   */
  deadlocks(options: CallOptions = {}): Promise<t.Deadlocks> {
    return this.core.read("GET /v1/deadlocks", [], undefined, options);
  }
}

/** The calls for access. */
export class Access extends SubClient {
  /**
   * Shows all identities with their grants, and when their tokens were used, but never the tokens.
   */
  list(options: CallOptions = {}): Promise<t.AccessList> {
    return this.core.repeatable("GET /v1/access", [], undefined, options);
  }

  /**
   * Reports whether you, or another identity, may do something, and which grants decide this.
   */
  can(request: t.CanRequest, options: CallOptions = {}): Promise<t.CanReply> {
    return this.core.repeatable("POST /v1/access/can", [], request, options);
  }

  /**
   * Adds an identity that can call the server, and returns a token. Only this response has the token. With the first
   * identity, access control is enabled: from then on, every request requires authentication. So the first one must
   * be an administrator.
   */
  createIdentity(request: t.CreateIdentityRequest, options: CallOptions = {}): Promise<t.IdentityWithToken> {
    return this.core.change("POST /v1/access/identities", [], request, options);
  }

  /**
   * Revoked permissions take effect immediately at every server that can be reached.
   */
  updateIdentity(identity: string, request: t.UpdateIdentityRequest = {}, options: CallOptions = {}): Promise<t.Identity> {
    return this.core.change("PATCH /v1/access/identities/{identity}", [identity], request, options);
  }

  /**

   */
  deleteIdentity(identity: string, options: CallOptions = {}): Promise<t.DeletedIdentity> {
    return this.core.change("DELETE /v1/access/identities/{identity}", [identity], undefined, options);
  }

  /**
   * Only this response has the token. The old one is valid for another hour, so that you can replace it everywhere.
   */
  createToken(identity: string, request: t.CreateTokenRequest = {}, options: CallOptions = {}): Promise<t.IdentityWithToken> {
    return this.core.change("POST /v1/access/identities/{identity}/tokens", [identity], request, options);
  }

  /**
   * Adds an issuer of signed tokens (JWT), such as a CI system or Kubernetes. Identities with matching `claims` can
   * then use these tokens.
   */
  putIssuer(issuer: string, request: t.PutIssuerRequest, options: CallOptions = {}): Promise<void> {
    return this.core.change("PUT /v1/access/issuers/{issuer}", [issuer], request, options);
  }

  /**

   */
  deleteIssuer(issuer: string, options: CallOptions = {}): Promise<void> {
    return this.core.change("DELETE /v1/access/issuers/{issuer}", [issuer], undefined, options);
  }

  /**
   * People can then log in there with their accounts (OpenID Connect). They get the grants of all identities whose
   * `claims` they have, such as `{"issuer": "acme", "claims": {"groups": "platform"}}`. Providers and issuers share
   * their names.
   */
  putProvider(provider: string, request: t.PutProviderRequest, options: CallOptions = {}): Promise<t.Provider> {
    return this.core.change("PUT /v1/access/providers/{provider}", [provider], request, options);
  }

  /**
   * All logins from this provider are revoked immediately.
   */
  deleteProvider(provider: string, options: CallOptions = {}): Promise<void> {
    return this.core.change("DELETE /v1/access/providers/{provider}", [provider], undefined, options);
  }

  /**

   */
  listProviders(options: CallOptions = {}): Promise<t.ProviderList> {
    return this.core.repeatable("GET /v1/access/providers", [], undefined, options);
  }

  /**
   * Returns the page of the provider to which you send the browser. The server keeps no state, so any node can finish
   * the login.
   */
  beginLogin(request: t.BeginLoginRequest, options: CallOptions = {}): Promise<t.BeginLoginReply> {
    return this.core.repeatable("POST /v1/access/login/begin", [], request, options);
  }

  /**
   * Checks the authorization response with which the browser was redirected, asks the provider who the person is, and
   * returns a token for them. An authorization response can be used only once, so after an error, start again.
   */
  finishLogin(request: t.FinishLoginRequest, options: CallOptions = {}): Promise<t.Login> {
    return this.core.change("POST /v1/access/login/finish", [], request, options);
  }

  /**
   * Ends the login whose token authenticates this request. Other logins of the same person stay valid.
   */
  logOut(options: CallOptions = {}): Promise<t.LogOutReply> {
    return this.core.change("POST /v1/access/logout", [], undefined, options);
  }
}

/** The calls for cluster. */
export class Cluster extends SubClient {
  /**
   * Shows all nodes and groups, as the node that answers sees them. It asks the other nodes. Those that do not answer
   * are `unreachable`.
   */
  get(options: CallOptions = {}): Promise<t.ClusterInfo> {
    return this.core.repeatable("GET /v1/cluster", [], undefined, options);
  }

  /**
   * Removes a node from all groups, even if it is permanently down. The response is sent as soon as this is decided.
   * The node is `leaving` until it is done. No other node ever gets its id.
   */
  removeNode(node: string, options: CallOptions = {}): Promise<t.LeavingReply> {
    return this.core.change("DELETE /v1/cluster/nodes/{node}", [node], undefined, options);
  }

  /**
   * The response is sent when the node has become the leader.
   */
  transferLeader(group: string, request: t.TransferLeaderRequest, options: CallOptions = {}): Promise<t.LeaderReply> {
    return this.core.change("POST /v1/cluster/groups/{group}/transfer-leader", [group], request, options);
  }

  /**
   * For a partition or an isolated space that has lost its majority for good. It continues as a new group, with the
   * newest intact replica on a running node. **Acknowledged changes that this replica lacks are lost**, and the other
   * members delete theirs. Fencing tokens continue above all earlier ones. The response takes at least eight seconds.
   */
  restartGroup(group: string, options: CallOptions = {}): Promise<t.RestartedGroup> {
    return this.core.change("POST /v1/cluster/groups/{group}/restart", [group], undefined, options);
  }

  /**
   * Shows how far each node is with removing deleted data from its log, snapshots and payload files. An erasure and
   * the deletion of a space request such a scrub, which starts within 10 minutes.
   */
  scrubStatus(options: CallOptions = {}): Promise<t.Scrub> {
    return this.core.repeatable("GET /v1/cluster/scrub", [], undefined, options);
  }

  /**
   * Makes all nodes remove the deleted data of all spaces from their disks now. They have finished when `done` of
   * `GET /v1/cluster/scrub` has reached `requested` of this response.
   */
  startScrub(options: CallOptions = {}): Promise<t.Scrub> {
    return this.core.change("POST /v1/cluster/scrub", [], undefined, options);
  }
}

/** The calls for spaces. */
export class Spaces extends SubClient {
  /**
   * Adds a separate set of locks, sessions, rules, counters and queues. Its endpoints have the same paths as those
   * under `/v1`, but start with `/v1/spaces/{space}`. Nothing that happens in one space affects another.
   */
  create(request: t.CreateSpaceRequest, options: CallOptions = {}): Promise<t.Space> {
    return this.core.change("POST /v1/spaces", [], request, options);
  }

  /**

   */
  get(space: string, options: CallOptions = {}): Promise<t.Space> {
    return this.core.repeatable("GET /v1/spaces/{space}", [space], undefined, options);
  }

  /**
   * Lists the spaces by name: all of them, or with `limit` one page. `default` always exists. Its paths start with
   * `/v1`.
   */
  list(options: CallOptions & { limit?: number; pageToken?: string; } = {}): Promise<t.SpaceList> {
    return this.core.repeatable("GET /v1/spaces", [], undefined, options, { limit: options.limit, page_token: options.pageToken });
  }

  /**
   * Limits the data in all queues of a space together. Above the limit, new items get `QUEUE_FULL`. Stored items
   * stay. A queue that is isolated later takes a copy of the limit into its own space.
   */
  patch(space: string, request: t.PatchSpaceRequest, options: CallOptions = {}): Promise<t.Space> {
    return this.core.change("PATCH /v1/spaces/{space}", [space], request, options);
  }

  /**
   * Gives a space dedicated nodes, so that its load does not affect other spaces, and theirs does not affect it. The
   * space stays available. Its callers notice a pause of less than a second. The response is sent as soon as the move
   * is certain. The space has arrived when `moving_to` is gone. If the space was isolated before, it moves to the
   * given nodes. In a partitioned space, every partition gets a Raft group of its own instead.
   */
  isolate(space: string, request: t.IsolateSpaceRequest = {}, options: CallOptions = {}): Promise<t.Space> {
    return this.core.change("POST /v1/spaces/{space}/isolate", [space], request, options);
  }

  /**
   * Removes everything in a space that has one key value: items, dead letters, records with their results and logs,
   * item groups, schedules and the usage of limits. This includes partitions and isolated queues, and cannot be
   * undone. A request works for about two seconds. Repeat it with its `resume_token` until the response has none.
   * Afterwards, the nodes scrub their disks. An erasure that was interrupted can start again without a token.
   */
  erase(space: string, request: t.EraseRequest, options: CallOptions = {}): Promise<t.Erasure> {
    return this.core.change("POST /v1/spaces/{space}/erase", [space], request, options);
  }

  /**
   * Deletes a space with all its locks, rules, counters and queues. Its waiting requests end with `SPACE_NOT_FOUND`.
   * A new space with the same name continues with greater fencing tokens. The space `default` cannot be deleted. With
   * `force`, the name can be that of a lost partition, such as `shop%2F3`. Its values then start again empty, with
   * greater fencing tokens. This is refused while the partition is available.
   */
  delete(space: string, options: CallOptions & { force?: boolean; } = {}): Promise<t.Space> {
    return this.core.change("DELETE /v1/spaces/{space}", [space], undefined, options);
  }
}

/** The calls for partitions. */
export class Partitions extends SubClient {
  /**
   * Shows which partition has which hashes, and which node leads it. Clients can use this to send a request straight
   * to that node. An outdated map costs only a detour.
   */
  get(options: CallOptions = {}): Promise<t.PartitionMap> {
    return this.core.read("GET /v1/partitions", [], undefined, options);
  }

  /**
   * Spreads the locks, counters and items of a space over partitions by the value of one key, or raises the number of
   * its partitions. The space stays available, and shows `scaling` until its values have moved. This cannot be
   * undone. The space `default` cannot be partitioned.
   */
  set(request: t.SetPartitionsRequest, options: CallOptions = {}): Promise<t.PartitionMap> {
    return this.core.change("PUT /v1/partitions", [], request, options);
  }

  /**
   * Gives one value of the partition key a partition and a Raft group of its own, so that its load does not affect
   * the other values. If it is isolated already, its group moves to the given nodes.
   */
  isolate(request: t.IsolateValueRequest, options: CallOptions = {}): Promise<t.PartitionMap> {
    return this.core.change("POST /v1/partitions/isolate", [], request, options);
  }

  /**
   * Returns an isolated value to its hash partition. Nothing changes if it is not isolated. If its isolation is still
   * under way, this takes it back.
   */
  rejoin(request: t.RejoinValueRequest, options: CallOptions = {}): Promise<t.PartitionMap> {
    return this.core.change("POST /v1/partitions/rejoin", [], request, options);
  }

  /**
   * Names the values of the partition key with the most writes and the largest backlogs. You must be allowed to read
   * all locks, limits and queues of the space.
   */
  top(options: CallOptions & { limit?: number; } = {}): Promise<t.TopValues> {
    return this.core.repeatable("GET /v1/partitions/top", [], undefined, options, { limit: options.limit });
  }
}
