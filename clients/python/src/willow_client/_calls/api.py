"""The calls of the API.

Made by clients/generate from api/openapi.json. Do not change it by hand.
"""

# mypy: disable-error-code="no-any-return"

from __future__ import annotations

from typing import Unpack

from .. import types as t
from .methods import Events, R, Results, SubClient, both, flag
from .enqueued import adding
from .ensure import ensure_queue, ensure_rule


class Locks(SubClient[R]):
    """The calls for locks."""

    @both
    async def acquire(self, **request: Unpack[t.AcquireRequest]) -> t.AcquireReply:
        """Acquires one or several locks for a session. You get either all of them or none. Without `session`, Willow
        starts a new session. With `wait_ms`, the request joins the wait queue. Each lock comes with a fencing token,
        which is larger than all earlier ones. In case the response is lost, send a `request_id`, and retry with the
        same one.

        Arguments:
            key_values (KeyValues): The lock to acquire.
            locks (list[LockSpec]): The locks to acquire: 1 to 64 different ones.
            max_permits (int): Only for a semaphore, and required there: how many permits may be in use, with yours.
            mode (LockMode): How to hold it.
            owner (str): A name for the holder, shown to others.
            permits (int): Only for a semaphore: how many permits to take, 1 to `max_permits`.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            session (SessionId): The session that will hold it.
            ttl_ms (int): The lease of the session, in ms.
            wait_ms (int): The timeout: how long to wait for the locks, in ms.
        """
        return await self._core.grant("POST /v1/locks", body=request)

    @both
    async def heartbeat(self, lock: str, /, **request: Unpack[t.HeldLockRequest]) -> t.RenewedReply:
        """Renews the lease of the session, if it still holds the lock. This renews all locks of the session.

        Arguments:
            session (SessionId, required): The session that holds the lock.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            token (int): The fencing token of the lock.
        """
        return await self._core.repeatable("POST /v1/locks/{lock}/heartbeat", lock, body=request)

    @both
    async def release(self, lock: str, /, **request: Unpack[t.HeldLockRequest]) -> t.ReleaseReply:
        """Releases the lock. If the session has acquired it several times, it must release it as many times.

        Arguments:
            session (SessionId, required): The session that holds the lock.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            token (int): The fencing token of the lock.
        """
        return await self._core.change("POST /v1/locks/{lock}/release", lock, body=request)

    @both
    async def downgrade(self, lock: str, /, **request: Unpack[t.HeldLockRequest]) -> t.LockGrant:
        """Turns an exclusive lock into a shared one. No other session can get it in between, and the token stays the
        same.

        Arguments:
            session (SessionId, required): The session that holds the lock.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            token (int): The fencing token of the lock.
        """
        return await self._core.change("POST /v1/locks/{lock}/downgrade", lock, body=request)

    @both
    async def validate(self, lock: str, /, **request: Unpack[t.ValidateRequest]) -> t.ValidateReply:
        """Reports whether the lock is held with this token now. The resource that the lock protects can ask this. The
        response is never out of date, and nothing is renewed. If the lock is not held, no token is valid.

        Arguments:
            token (int, required): The token that a client has presented to the protected resource.
        """
        return await self._core.repeatable("POST /v1/locks/{lock}/validate", lock, body=request)

    @both
    async def get(self, lock: str, /) -> t.LockInfo:
        """Shows who holds the lock, and who waits for it. It never shows the secrets of sessions."""
        return await self._core.read("GET /v1/locks/{lock}", lock)

    def find(self, query: str | t.Query = "") -> Results[R, t.LockInfo]:
        """Finds locks that have holders or waiters. The query can also use `_willow_holding`, `_willow_waiting`, and of
        the first holder `_willow_owner` and `_willow_held_for_ms`.
        """
        return Results(self, query, "POST /v1/locks/query")

    def follow(self, query: str = "") -> Events[R, t.LockInfo]:
        """Sends an event whenever a matching lock gets another holder or waiter, or is not used any more. A renewed
        lease is not an event. The stream starts with the locks that are in use now. These are server-sent events
        (`text/event-stream`), so a browser can read it with `EventSource`, and `curl` needs `-N`. The data of each
        event is JSON. To resume a stream after an interruption, send the last id that you got in the header `Last-
        Event-ID`, to any node.
        """
        return Events(self, query, "GET /v1/locks/events")

    @both
    async def force_release(self, lock: str, /, *, by: str | None = None, reason: str | None = None) -> t.ForceReleaseReply:
        """Revokes a lock from all its holders. The next waiter gets it. Willow writes this to the audit log. The old
        holders notice it only at their next heartbeat. Until then, only the fencing token protects the resource from
        them.
        """
        return await self._core.change("DELETE /v1/locks/{lock}", lock, by=by, reason=reason)

    @both
    async def facets(self, **request: Unpack[t.FacetsRequest]) -> t.FacetsReply:
        """Returns the keys of the locks that match a query, and the most frequent values of each key.

        Arguments:
            key (str): Only this key.
            limit (int): The maximum number of values of each key.
            prefix (str): With `key`: only resources where its value is a string that starts with this.
            query (Query | str): Which resources to look at.
        """
        return await self._core.read("POST /v1/locks/query/facets", body=request)

    @both
    async def chain(self, lock: str, /) -> t.Chain:
        """Returns the wait chain: who holds the lock, which lock or limit that holder waits for, who holds that, and so
        on.
        """
        return await self._core.read("GET /v1/locks/{lock}/chain", lock)


class LockHistory(SubClient[R]):
    """The calls for lock history."""

    def find(self, query: str | t.Query = "") -> Results[R, t.PastHolder]:
        """Finds recent and current lock holders. Without `order_by`, the latest grants come first. The keys of the query
        are those of the locks. It can also use `_willow_lock`, `_willow_owner`, `_willow_token`,
        `_willow_began_ago_ms`, `_willow_ended_ago_ms`, `_willow_held_for_ms` and `_willow_end`. A lock remembers its
        last 100 grants, and a space some ten thousand.
        """
        return Results(self, query, "POST /v1/locks/history/query")


class Sessions(SubClient[R]):
    """The calls for sessions."""

    @both
    async def create(self, **request: Unpack[t.CreateSessionRequest]) -> t.Session:
        """Starts a session, with which you can acquire locks. Its id is secret.

        Arguments:
            owner (str): A name for the holder, shown to others.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            ttl_ms (int): The lease, in ms.
        """
        return await self._core.grant("POST /v1/sessions", body=request)

    @both
    async def heartbeat(self, **request: Unpack[t.SessionRequest]) -> t.RenewedReply:
        """Renews the lease of the session. So it keeps its locks, and its positions in wait queues.

        Arguments:
            session (SessionId, required): Which session.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.repeatable("POST /v1/sessions/heartbeat", body=request)

    @both
    async def end(self, **request: Unpack[t.SessionRequest]) -> t.EndSessionReply:
        """Releases all locks of the session, and removes it from all wait queues.

        Arguments:
            session (SessionId, required): Which session.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/sessions/end", body=request)

    def find(self, query: str | t.Query = "") -> Results[R, t.ListedSession]:
        """Sessions have no key values. A query can use `_willow_owner`, `_willow_locks`, `_willow_waiting` and
        `_willow_expires_in_ms`. You must be allowed to see all locks.
        """
        return Results(self, query, "POST /v1/sessions/query")


class Rules(SubClient[R]):
    """The calls for rules."""

    @both
    async def create(self, **request: Unpack[t.CreateRuleRequest]) -> t.Rule:
        """Creates a concurrency limit or a rate limit. The rule applies to all counters that have its keys with the same
        values. `any` stands for every value. Each combination of values has a bucket of its own, with a count of its
        own. Counters that exist already are included.

        With `per_ms`, the rule is a rate limit with a sliding window: it limits what starts within any interval of
        this length, such as 100 per minute. With `each`, the window is a calendar period, such as a month. It counts
        from its creation. Another rule with the same key values can add a concurrency limit.

        Arguments:
            key_values (KeyValues, required): The rule applies to counters that have all these keys with the same
                values.
            limit (Limit, required): The limit of each bucket.
            name (str, required): Unique among rules.
            adaptive (bool): Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`,
                and has a circuit breaker.
            anchor_date (str): A date on which the week, month or year of the quota starts, such as the billing day
                `2026-03-15`.
            beside (bool): Whether other rules may have the same key values, if they have another window, or none.
            burst (int): With pacing: how much may start at once after a quiet time.
            each (CalendarPeriod): Makes the rule a rate limit with a calendar window, instead of `per_ms`.
            mode (RuleMode): Whether it refuses requests.
            pace (bool): A rate limit spreads its starts evenly over its window.
            per_ms (int): Makes the rule a rate limit with a sliding window of this length, in ms.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            time_zone (str): The time zone of `each`, such as `Europe/Berlin`.
            unit (str): The unit that it counts, such as `tokens`.
        """
        return await self._core.change("POST /v1/limiter/rules", body=request)

    @both
    async def ensure(self, **request: Unpack[t.CreateRuleRequest]) -> t.Rule:
        """Creates the rule, or changes the settings that you give if it exists already. The others stay as they are. So
        a program can call this at each start. If it exists with other key values, the error is still
        `ALREADY_EXISTS`, because they never change. It finds the rule by its name, otherwise by its key values and
        window. In the second case, it renames the rule and logs a warning. With `mode="shadow"` and a new name, a
        shadow rule is added beside an enforced one.

        Arguments:
            key_values (KeyValues, required): The rule applies to counters that have all these keys with the same
                values.
            limit (Limit, required): The limit of each bucket.
            name (str, required): Unique among rules.
            adaptive (bool): Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`,
                and has a circuit breaker.
            anchor_date (str): A date on which the week, month or year of the quota starts, such as the billing day
                `2026-03-15`.
            beside (bool): Whether other rules may have the same key values, if they have another window, or none.
            burst (int): With pacing: how much may start at once after a quiet time.
            each (CalendarPeriod): Makes the rule a rate limit with a calendar window, instead of `per_ms`.
            mode (RuleMode): Whether it refuses requests.
            pace (bool): A rate limit spreads its starts evenly over its window.
            per_ms (int): Makes the rule a rate limit with a sliding window of this length, in ms.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            time_zone (str): The time zone of `each`, such as `Europe/Berlin`.
            unit (str): The unit that it counts, such as `tokens`.
        """
        return await ensure_rule(self._core, request)

    @both
    async def get(self, rule: str, /) -> t.Rule:
        """"""
        return await self._core.read("GET /v1/limiter/rules/{rule}", rule)

    @both
    async def update(self, rule: str, /, if_revision: int | None = None, **request: Unpack[t.UpdateRuleRequest]) -> t.Rule:
        """Replaces the limit and the mode, and the name and the window if you give them. If more than a lowered limit is
        in use, it stays in use until it is released.

        A window of another length applies at once to all that has started and was still in the old window. If a rule
        gets its first window, it counts from zero.

        Arguments:
            limit (Limit, required): New limit.
            mode (RuleMode, required): New mode.
            adaptive (bool): Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`,
                and has a circuit breaker.
            anchor_date (str): The anchor date.
            burst (int): With pacing: how much may start at once after a quiet time.
            each (CalendarPeriod): New calendar window, instead of `per_ms`.
            key_values (KeyValues): Must be the key values of the rule, because these never change.
            name (str): The new name.
            pace (bool): A rate limit spreads its starts evenly over its window.
            per_ms (int): New length of the window, in ms.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            time_zone (str): The new time zone of the calendar, such as `Europe/Berlin`.
            unit (str): The unit.
        """
        return await self._core.change("PUT /v1/limiter/rules/{rule}", rule, body=request, if_revision=if_revision)

    @both
    async def reset(self, rule: str, /, if_revision: int | None = None, **request: Unpack[t.ResetRuleRequest]) -> t.Rule:
        """Returns one bucket, or all of them, to the configured limit, and closes their circuit breakers. What counts in
        them stays.

        Arguments:
            key_values (KeyValues): One bucket: a value for each key for which the rule has `any`.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/limiter/rules/{rule}/reset", rule, body=request, if_revision=if_revision)

    @both
    async def delete(self, rule: str, /, *, if_revision: int | None = None) -> None:
        """Removes the rule and all its overrides. Callers that waited for capacity under it proceed."""
        await self._core.change("DELETE /v1/limiter/rules/{rule}", rule, if_revision=if_revision)

    def find(self, query: str | t.Query = "") -> Results[R, t.Rule]:
        """Finds rules. With `matching`, it finds the rules that apply to a counter with these key values."""
        return Results(self, query, "POST /v1/limiter/rules/query")

    @both
    async def explain(self, **request: Unpack[t.ExplainRequest]) -> t.Explanation:
        """Reports whether an increment would succeed, and why. It lists every rule that has a key in common with the
        counter, and changes nothing. With `rules`, you can try out new rules.

        Arguments:
            key_values (KeyValues, required): The counter.
            amount (int): The amount, at least 1.
            costs (Mapping[str, int]): The costs of the increment, by unit.
            rules (list[UnsavedRule]): Rules that you want to try out, at most 100.
        """
        return await self._core.read("POST /v1/limiter/explain", body=request)

    @both
    async def check(self, **request: Unpack[t.CheckRequest]) -> t.CheckReply:
        """Counts a request under all rate limits that match its entries, once in each bucket, or under none if one of
        them refuses. It never waits, and leaves no counter and no hold, so rules without a window do not apply. A
        refusal is a normal response with `allowed: false`.

        Arguments:
            entries (list[CheckEntry], required): 1 to 64 sets of key values that describe the request.
            request_id (str): Idempotency key: for ten minutes, a retry of a check that has counted gets the recorded
                response.
        """
        return await self._core.change("POST /v1/limiter/check", body=request)

    @both
    async def facets(self, **request: Unpack[t.FacetsRequest]) -> t.FacetsReply:
        """Returns the keys of the rules that match a query, and the most frequent values of each key.

        Arguments:
            key (str): Only this key.
            limit (int): The maximum number of values of each key.
            prefix (str): With `key`: only resources where its value is a string that starts with this.
            query (Query | str): Which resources to look at.
        """
        return await self._core.read("POST /v1/limiter/rules/query/facets", body=request)


class Overrides(SubClient[R]):
    """The calls for overrides."""

    @both
    async def create(self, **request: Unpack[t.CreateOverrideRequest]) -> t.Override:
        """Gives some counters of the rule another limit. Where an override applies, it replaces the limit of the rule.
        If several overrides apply, all of them are enforced.

        With `guarantee`, it is a share. It replaces nothing: this much of the rule's own limit is guaranteed to these
        counters. Others use this part while it is idle.

        Arguments:
            key_values (KeyValues, required): The override applies to counters with these key values.
            limit (Limit, required): The limit of each bucket.
            name (str, required): Unique among the rule's overrides.
            anchor_date (str): A date on which the week, month or year of the quota starts, such as the billing day
                `2026-03-15`.
            guarantee (int): Makes this a share: this much of the rule's limit is guaranteed to counters with these
                key values.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/limiter/rules/{rule}/overrides", *self._scope, body=request)

    @both
    async def get(self, override: str, /) -> t.Override:
        """"""
        return await self._core.read("GET /v1/limiter/rules/{rule}/overrides/{override}", *self._scope, override)

    @both
    async def update(self, override: str, /, if_revision: int | None = None, **request: Unpack[t.UpdateOverrideRequest]) -> t.Override:
        """Replaces the limit, and the name if you give one. For a share, you can also change what it guarantees.

        Arguments:
            limit (Limit, required): New limit.
            anchor_date (str): The anchor date.
            guarantee (int): What a share guarantees from now on.
            key_values (KeyValues): Must be the key values of the override, because these never change.
            name (str): The new name.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("PUT /v1/limiter/rules/{rule}/overrides/{override}", *self._scope, override, body=request, if_revision=if_revision)

    @both
    async def delete(self, override: str, /, *, if_revision: int | None = None) -> None:
        """"""
        await self._core.change("DELETE /v1/limiter/rules/{rule}/overrides/{override}", *self._scope, override, if_revision=if_revision)

    def find(self, query: str | t.Query = "") -> Results[R, t.Override]:
        """"""
        return Results(self, query, "POST /v1/limiter/rules/{rule}/overrides/query", *self._scope)


class Counters(SubClient[R]):
    """The calls for counters."""

    @both
    async def increment(self, **request: Unpack[t.IncrementRequest]) -> t.IncrementReply:
        """Adds an amount to a counter, but only if all limits allow it. With `hold`, the amount has a lease, and is
        released when the lease expires. With `wait_ms`, the request waits until there is capacity. If it is refused,
        the response lists every limit that does not have enough capacity.

        Arguments:
            key_values (KeyValues, required): Which counter.
            amount (int): The amount, at least 1.
            costs (Mapping[str, int]): What it counts under rules with a unit, such as `{"tokens": 1500}`.
            hold (HoldSpec): Binds the amount to a lease.
            owner (str): With `hold`: a name for the holder, shown to others.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            wait_ms (int): The timeout: how long to wait for capacity under the limits, in ms.
        """
        return await self._core.grant("POST /v1/limiter/counters/increment", body=request)

    @both
    async def decrement(self, **request: Unpack[t.DecrementRequest]) -> t.Counter:
        """Subtracts an amount from a counter. The part that belongs to holds and to items in flight stays. A counter
        disappears when it reaches 0.

        Arguments:
            key_values (KeyValues, required): Which counter.
            amount (int): The amount, at least 1.
            costs (Mapping[str, int]): The costs to subtract.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/limiter/counters/decrement", body=request)

    @both
    async def set(self, **request: Unpack[t.SetCounterRequest]) -> t.Counter:
        """Sets a counter without checking any limit. This is for repairs. The part that belongs to holds and to items in
        flight stays. With `only_begun`, it resets a quota.

        Arguments:
            amount (int, required): The new amount, without holds and items in flight.
            key_values (KeyValues, required): Which counter.
            only_begun (bool): With `true`, the counter stays as it is, and `amount` is what has started in the
                windows that count only these key values.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            unit (str): With `only_begun`: sets the windows that count this unit, instead of those without one.
        """
        return await self._core.change("PUT /v1/limiter/counters", body=request)

    @both
    async def get(self, counter: str, /) -> t.Counter:
        """"""
        return await self._core.read("GET /v1/limiter/counters/{counter}", counter)

    def find(self, query: str | t.Query = "") -> Results[R, t.Counter]:
        """"""
        return Results(self, query, "POST /v1/limiter/counters/query")

    @both
    async def facets(self, **request: Unpack[t.FacetsRequest]) -> t.FacetsReply:
        """Returns the keys of the counters that match a query, and the most frequent values of each key.

        Arguments:
            key (str): Only this key.
            limit (int): The maximum number of values of each key.
            prefix (str): With `key`: only resources where its value is a string that starts with this.
            query (Query | str): Which resources to look at.
        """
        return await self._core.read("POST /v1/limiter/counters/query/facets", body=request)


class Holds(SubClient[R]):
    """The calls for holds."""

    @both
    async def heartbeat(self, **request: Unpack[t.HeartbeatHoldRequest]) -> t.RenewedReply:
        """Renews the lease of a hold.

        Arguments:
            hold (Id, required): Which hold.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            ttl_ms (int): The new lease, in ms.
        """
        return await self._core.repeatable("POST /v1/limiter/holds/heartbeat", body=request)

    @both
    async def release(self, **request: Unpack[t.ReleaseHoldRequest]) -> t.ReleaseHoldReply:
        """Releases the amount of a hold.

        Arguments:
            hold (Id, required): Which hold.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            retry_after_ms (int): With `signal`: the delay that the service has asked for, in ms.
            signal (Signal): The service that the work calls is `overloaded` or `down`.
            signal_rule (str): With `signal`: the name of the rule, or of the shared limit, that it is for.
            used (Mapping[str, int]): What the work has really used, such as `{"tokens": 212}`.
        """
        return await self._core.change("POST /v1/limiter/holds/release", body=request)

    def find(self, query: str | t.Query = "") -> Results[R, t.ListedHold]:
        """Finds amounts that are held with a lease. The keys of the query are those of the counters. It can also use
        `_willow_amount`, `_willow_owner`, `_willow_ttl_ms` and `_willow_expires_in_ms`.
        """
        return Results(self, query, "POST /v1/limiter/holds/query")


class Buckets(SubClient[R]):
    """The calls for buckets."""

    def find(self, query: str | t.Query = "") -> Results[R, t.Bucket]:
        """Finds what is used of each limit, for each combination of values. Without `order_by`, the fullest buckets come
        first. A query can also use `_willow_rule` (the name), `_willow_mode`, `_willow_used`, `_willow_limit`,
        `_willow_fullness` (in percent), `_willow_waiting` and `_willow_held_back` (items and callers). Buckets that
        count nothing, and have no waiters, are left out.
        """
        return Results(self, query, "POST /v1/limiter/buckets/query")


class Queues(SubClient[R]):
    """The calls for queues."""

    @both
    async def create(self, **request: Unpack[t.CreateQueueRequest]) -> t.QueueInfo:
        """Arguments:
            name (str, required): Unique among queues.
            defaults (ItemDefaults): Options for items that do not set them.
            history_bytes (int): With 0, the queue has no history, and does not count its activity.
            keep_records_ms (int): How long the records of finished jobs and of attempts are kept, in ms.
            keep_results_ms (int): How long the data and results of finished items are kept, in ms.
            key_values (KeyValues): Labels by which queries find the queue.
            max_bytes (Limit): Backpressure: the maximum number of bytes of data in its items and dead letters, or
                `"unlimited"`, which is the default.
            max_dead_letters (int): The maximum number of dead letters that it keeps in memory.
            max_items (Limit): Backpressure: the maximum number of items that it may hold (waiting, delayed and in
                flight), or `"unlimited"`, which is the default.
            max_record_bytes (int): The maximum number of bytes of its records.
            metric_keys (list[str]): Up to 3 keys that label its Prometheus metrics.
            on_failure (FailureHandler): What is enqueued when an item becomes a dead letter, unless the item or its
                task has a handler.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues", body=request)

    @both
    async def ensure(self, **request: Unpack[t.CreateQueueRequest]) -> t.QueueInfo:
        """Creates the queue, or changes the settings that you give if it exists already. The others stay as they are. So
        a program can call this at each start. If it exists with other key values, the error is still
        `ALREADY_EXISTS`, because they never change.

        Arguments:
            name (str, required): Unique among queues.
            defaults (ItemDefaults): Options for items that do not set them.
            history_bytes (int): With 0, the queue has no history, and does not count its activity.
            keep_records_ms (int): How long the records of finished jobs and of attempts are kept, in ms.
            keep_results_ms (int): How long the data and results of finished items are kept, in ms.
            key_values (KeyValues): Labels by which queries find the queue.
            max_bytes (Limit): Backpressure: the maximum number of bytes of data in its items and dead letters, or
                `"unlimited"`, which is the default.
            max_dead_letters (int): The maximum number of dead letters that it keeps in memory.
            max_items (Limit): Backpressure: the maximum number of items that it may hold (waiting, delayed and in
                flight), or `"unlimited"`, which is the default.
            max_record_bytes (int): The maximum number of bytes of its records.
            metric_keys (list[str]): Up to 3 keys that label its Prometheus metrics.
            on_failure (FailureHandler): What is enqueued when an item becomes a dead letter, unless the item or its
                task has a handler.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await ensure_queue(self._core, request)

    def find(self, query: str | t.Query = "") -> Results[R, t.QueueInfo]:
        """"""
        return Results(self, query, "POST /v1/queues/query")

    @both
    async def facets(self, **request: Unpack[t.FacetsRequest]) -> t.FacetsReply:
        """Returns the keys of the queues that match a query, and the most frequent values of each key.

        Arguments:
            key (str): Only this key.
            limit (int): The maximum number of values of each key.
            prefix (str): With `key`: only resources where its value is a string that starts with this.
            query (Query | str): Which resources to look at.
        """
        return await self._core.read("POST /v1/queues/query/facets", body=request)

    @both
    async def what_if(self, **request: Unpack[t.WhatIfRequest]) -> t.WhatIfReply:
        """Replays the history of queues with other limits, shares or workers, and returns the simulated wait times.
        Nothing is changed. You must be allowed to see the rules that you name, and everything in the queues.

        Arguments:
            group_by (list[str]): Work with the same values of these keys is one group.
            limits (list[WhatIfLimit]): Other limits.
            queue (str): The name or id of the queue.
            shares (list[WhatIfShare]): Other shares.
            since_ms (int): From when, in ms before now.
            workers (list[WhatIfWorkers]): More or fewer workers.
        """
        return await self._core.read("POST /v1/what-if", body=request)


class Queue(SubClient[R]):
    """The calls for one queue."""

    @both
    async def get(self) -> t.QueueInfo:
        """"""
        return await self._core.read("GET /v1/queues/{queue}", *self._scope)

    @both
    async def patch(self, if_revision: int | None = None, **request: Unpack[t.PatchQueueRequest]) -> t.QueueInfo:
        """Changes the settings that you give, and keeps the others. Items that are already in the queue keep their
        options.

        Arguments:
            defaults (ItemDefaults): Options for items that do not set them.
            history_bytes (int): With 0, the queue has no history, and does not count its activity.
            keep_records_ms (int): How long records are kept, in ms.
            keep_results_ms (int): How long the data and results of finished items are kept, in ms.
            max_bytes (Limit): Backpressure: the maximum number of bytes of data in its items and dead letters, or
                `"unlimited"`.
            max_dead_letters (int): The maximum number of dead letters that it keeps in memory.
            max_items (Limit): Backpressure: the maximum number of items that it may hold (waiting, delayed and in
                flight), or `"unlimited"`.
            max_record_bytes (int): The maximum number of bytes of its records.
            metric_keys (list[str]): Up to 3 keys that label its Prometheus metrics.
            on_failure (FailureHandler): What is enqueued when an item becomes a dead letter, unless the item or its
                task has a handler.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("PATCH /v1/queues/{queue}", *self._scope, body=request, if_revision=if_revision)

    @both
    async def update(self, if_revision: int | None = None, **request: Unpack[t.UpdateQueueRequest]) -> t.QueueInfo:
        """Replaces all settings. Those that you leave out get their default. To change only some settings, use `PATCH`.
        Items that are already in the queue keep their options.

        Arguments:
            defaults (ItemDefaults): Options for items that do not set them.
            history_bytes (int): With 0, the queue has no history, and does not count its activity.
            keep_records_ms (int): How long records are kept, in ms.
            keep_results_ms (int): How long the data and results of finished items are kept, in ms.
            max_bytes (Limit): Backpressure: the maximum number of bytes of data in its items and dead letters, or
                `"unlimited"`.
            max_dead_letters (int): The maximum number of dead letters that it keeps in memory.
            max_items (Limit): Backpressure: the maximum number of items that it may hold (waiting, delayed and in
                flight), or `"unlimited"`, which is the default.
            max_record_bytes (int): The maximum number of bytes of its records.
            metric_keys (list[str]): Up to 3 keys that label its Prometheus metrics.
            on_failure (FailureHandler): What is enqueued when an item becomes a dead letter, unless the item or its
                task has a handler.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("PUT /v1/queues/{queue}", *self._scope, body=request, if_revision=if_revision)

    @both
    async def delete(self, *, if_revision: int | None = None) -> t.DeletingReply:
        """Removes the queue and its contents. The response is sent immediately, and callers no longer see the queue.
        Willow removes its contents in the background.
        """
        return await self._core.change("DELETE /v1/queues/{queue}", *self._scope, if_revision=if_revision)

    @both
    async def isolate(self, **request: Unpack[t.IsolateQueueRequest]) -> t.Space:
        """Gives a queue dedicated nodes, so that its load does not affect others. The queue goes to a new space, with
        copies of the rules that can count its items. Clients can continue to use it through its old space. Only new
        rules for it belong in the new one. As with a space, the response is sent as soon as the move is certain, and
        the queue has arrived when `moving_to` is gone from the new space. If the queue was isolated before, it moves
        to the given nodes.

        Arguments:
            copy_rules (bool): Some rules may count the items of the queue together with others.
            nodes (list[int]): The ids of 1 to 7 nodes.
            request_id (str): Idempotency key: a retry with the same id is not applied twice.
            space (str): The name of the new space.
        """
        return await self._core.change("POST /v1/queues/{queue}/isolate", *self._scope, body=request)

    @both
    async def activity(self) -> t.Activity:
        """Counts what the queue did in each of the last 60 minutes. This is about the whole queue, so you must be
        allowed to see all of it. If you may see only some channels, count their history.
        """
        return await self._core.read("GET /v1/queues/{queue}/activity", *self._scope)

    @both
    async def pause(self, **request: Unpack[t.QueueActionRequest]) -> t.PauseReply:
        """Stops deliveries from the whole queue, or from the channels that match. This includes channels that are
        created later.

        Arguments:
            for_ms (int): With `pause` or `drain`: it ends by itself after this time, in ms.
            query (Query | str): Selects channels.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/pause", *self._scope, body=request)

    @both
    async def drain(self, **request: Unpack[t.QueueActionRequest]) -> t.PauseReply:
        """Refuses new items for the whole queue, or for the channels that match, so that they become empty.

        Arguments:
            for_ms (int): With `pause` or `drain`: it ends by itself after this time, in ms.
            query (Query | str): Selects channels.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/drain", *self._scope, body=request)

    @both
    async def resume(self, **request: Unpack[t.QueueActionRequest]) -> None:
        """Ends the pause and the drain that have exactly this query. Without a query, it ends those of the whole queue.

        Arguments:
            for_ms (int): With `pause` or `drain`: it ends by itself after this time, in ms.
            query (Query | str): Selects channels.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        await self._core.change("POST /v1/queues/{queue}/resume", *self._scope, body=request)

    @both
    async def taint(self, **request: Unpack[t.TaintChannelsRequest]) -> t.TaintChannelsReply:
        """Replaces the taints for all channels that match a query, or for the whole queue. This includes channels that
        are created later. From now on, only workers that tolerate the taints get items of these channels. An empty
        list of taints removes the old ones; the query must be exactly the same.

        Arguments:
            taints (list[Taint], required): The new taints, which replace those for the same query.
            keep_others (bool): With `true`, the new taints replace only those with the same keys, and the others
                stay.
            query (Query | str): Selects channels by conditions on their keys and metadata.
            remove (list[str]): The keys of taints to remove.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("PUT /v1/queues/{queue}/taints", *self._scope, body=request)

    @both
    async def taints(self) -> t.QueryTaintsReply:
        """Lists the taints that the queue has for all channels that match a query. Each channel can also have its own.
        If you may see only some channels, you see only taints that were set for these.
        """
        return await self._core.read("GET /v1/queues/{queue}/taints", *self._scope)

    @both
    async def purge(self, **request: Unpack[t.RemoveItemsRequest]) -> t.RemovedReply:
        """Removes waiting and delayed items: all of the queue, or those that match. Items in flight stay.

        Arguments:
            dry_run (bool): Changes nothing.
            query (Query | str): Selects items by keys and fields.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/purge", *self._scope, body=request)

    @adding
    async def enqueue(self, **request: Unpack[t.EnqueueRequest]) -> t.EnqueueReply:
        """Adds an item to the channel that has its key values. If the last waiting item of this channel is `updatable`,
        that item gets the new data and a new revision instead.

        The `result` of the answer waits for the end of the work.

        Arguments:
            key_values (KeyValues, required): The key values of its channel.
            after (list[Earlier]): Dependencies: the item is not delivered until these items and item groups have
                finished.
            backoff (Backoff): The retry backoff: the delay between two attempts.
            content_type (str): The content type of `data_base64`, at most 256 bytes.
            copy_of (Id): The item that this one is restored from, as by `willow cluster restore --queue`.
            costs (Mapping[str, int]): What it counts under rules with a unit, such as `{"tokens": 1500}`.
            data (Any): Its data: any JSON, which is kept as you write it.
            data_base64 (str): Its data, any bytes up to 1 MiB, in base64 (RFC 4648, section 4).
            declared (JobDeclaration): For a job of a task: what its producer declares of that task.
            delay_ms (int): The item is not delivered before this time has passed, in ms.
            due_at (str): The item is not delivered before this time, such as `2026-12-24T08:00:00+01:00`.
            expires_in_ms (int): Time to live: if the item is not completed within this time, in ms, it is dead-
                lettered.
            group (KeyValues): The key values of the item group that it joins.
            group_index (int): Its position among the results of its group.
            idempotency_key (str): Deduplication: if you enqueue with the same key again within ten minutes, the
                response has the first item, and nothing is added.
            if_failed (IfFailed): What happens if a dependency fails.
            in_order (bool): Whether the items of a channel are processed in strict FIFO order: one at a time, and if
                one fails, the others wait until it is retried.
            lease_ms (int): The lease of a delivery (visibility timeout), in ms.
            max_attempts (Limit): The retry limit: the number of deliveries before it is dead-lettered, at least 1, or
                `"unlimited"`.
            max_runtime_ms (int): Timeout: the longest time that one attempt may take, in ms, whatever its heartbeats
                say.
            on_failure (FailureHandler): What is enqueued if it becomes a dead letter.
            once_per (CalendarPeriod): Deduplication by period: adds the item only once in this period, however many
                callers enqueue it.
            postpone_max_ms (int): Debounce: if this updates a delayed item, that item is postponed until this one
                would be due, but for no longer than this after the first one was added, in ms.
            priority (int): Items with a larger priority go first.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            retry_position (Position): Its new position in the channel if an attempt fails.
            source (ItemSource): Where the item comes from.
            source_created_at (str): When the item was created in its `source`, such as `2026-12-24T08:00:00Z`.
            source_id (str): Identifies the item in its `source`, such as the primary key of a row.
            time_zone (str): The time zone in which `once_per` starts and ends, such as `Europe/Berlin`.
            traceparent (str): The trace to which the work on the item belongs, like the header `traceparent` of W3C
                Trace Context.
            updatable (bool): If another item comes into its channel while it waits, that item replaces it.
            weight (int): How much one delivery counts under the limits, at least 1.
        """
        return await self._core.change("POST /v1/queues/{queue}/items", *self._scope, body=request)

    @both
    async def enqueue_batch(self, **request: Unpack[t.EnqueueBatchRequest]) -> t.EnqueueBatchReply:
        """Adds up to 1000 items. Each gets its own result. If one is refused, the others are still added, unless it has
        a `source`. But if one is malformed, the whole request is refused. If the items have more than 1 MiB together,
        Willow adds them in several steps.

        Arguments:
            items (list[NewItem], required): 1 to 1000 items.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/items/batch", *self._scope, body=request)

    @both
    async def dequeue(self, **request: Unpack[t.DequeueRequest]) -> t.DequeueReply:
        """Takes items from the channels that match, in the order that you choose. You only get items that all limits
        allow now, and they count under these limits at once. With `wait_ms`, the request waits for the first item
        (long polling). Each item has a lease token. Acknowledge the item before its lease expires, or extend the
        lease.

        Arguments:
            batch_key (str): Batching: all items have the same value for this key as the first one, or lack it alike.
            batch_wait_ms (int): Batching: after the first item, wait up to this long for `max_items` items, in ms.
            consumer (str): The name of the worker's process, at most 256 bytes.
            lease_ms (int): The lease (visibility timeout), in ms.
            max_items (int): The batch size: the maximum number of items to take, 1 to 1000.
            order (DequeueOrder): Which of them goes first: `"priority"` (the default), `"oldest"`, `"random"`,
                `"longest_idle"`, `{"round_robin": {"cursor": …}}`, `{"order_by": […]}` or `{"fair": "namespace"}`.
            prefetch (bool): The worker may hold the items before it starts them.
            query (Query | str): Selects channels.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            tolerations (list[Toleration]): Taints that the worker tolerates, at most 32.
            version (str): The version of a registered worker.
            wait_ms (int): The long-poll timeout: how long to wait for the first item, in ms.
        """
        return await self._core.grant("POST /v1/queues/{queue}/dequeue", *self._scope, body=request)

    @both
    async def settle(self, **request: Unpack[t.SettleRequest]) -> t.SettleReply:
        """Acks, nacks, releases or extends up to 1000 deliveries. Each gets its own result. With `next`, the same
        request takes the next items, so that a worker needs one request for each item. It never waits for them.

        Arguments:
            items (list[Settlement], required): 1 to 1000 deliveries.
            next (DequeueRequest): What to take afterwards.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.grant("POST /v1/queues/{queue}/settle", *self._scope, body=request)

    @both
    async def ack(self, item: str, /, **request: Unpack[t.LeaseRequest]) -> None:
        """Reports an item as done. Willow removes it, and it no longer counts under the limits.

        Arguments:
            lease_token (LeaseToken, required): The lease token of the delivery.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        await self._core.change("POST /v1/queues/{queue}/items/{item}/ack", *self._scope, item, body=request)

    @both
    async def ack_batch(self, **request: Unpack[t.AckBatchRequest]) -> t.AckBatchReply:
        """Reports up to 1000 items as done. Each gets its own result. If there are many, Willow does this in several
        steps.

        Arguments:
            items (list[Delivered], required): 1 to 1000 deliveries.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/items/ack", *self._scope, body=request)

    @both
    async def nack(self, item: str, /, **request: Unpack[t.NackRequest]) -> t.NackReply:
        """Reports an item as failed. It is retried after its backoff. After its last attempt, it is dead-lettered. If it
        is updatable and a newer item waits, it is removed.

        Arguments:
            lease_token (LeaseToken, required): The lease token of the delivery.
            delay_ms (int): The retry delay, in ms.
            position (Position): Its new position in the channel.
            reason (str): Why it failed.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/items/{item}/nack", *self._scope, item, body=request)

    @both
    async def release(self, item: str, /, **request: Unpack[t.LeaseRequest]) -> None:
        """Returns an item to its old position in its channel. This does not count as an attempt.

        Arguments:
            lease_token (LeaseToken, required): The lease token of the delivery.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        await self._core.change("POST /v1/queues/{queue}/items/{item}/release", *self._scope, item, body=request)

    @both
    async def extend(self, item: str, /, **request: Unpack[t.ExtendRequest]) -> t.RenewedReply:
        """Renews the lease (visibility timeout) of an item. This is the heartbeat of its worker.

        Arguments:
            lease_token (LeaseToken, required): The lease token of the delivery.
            lease_ms (int): The new lease, in ms from now.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.repeatable("POST /v1/queues/{queue}/items/{item}/extend", *self._scope, item, body=request)

    @both
    async def get_item(self, item: str, /) -> t.ItemInfo:
        """Shows one item with its data. It can be a dead letter, too."""
        return await self._core.read("GET /v1/queues/{queue}/items/{item}", *self._scope, item)

    @both
    async def explain_item(self, item: str, /) -> t.ItemExplanation:
        """Reports why this item is not in flight yet: how many items are delivered before it, and why workers get no
        items from its channel.
        """
        return await self._core.read("GET /v1/queues/{queue}/items/{item}/explain", *self._scope, item)

    @both
    async def cancel_item(self, item: str, /) -> t.CancelItemReply:
        """Removes an item, or a dead letter. If it is in flight, the next request of its worker for the item tells the
        worker to stop, and the item is never redelivered.
        """
        return await self._core.change("DELETE /v1/queues/{queue}/items/{item}", *self._scope, item)

    def find(self, query: str | t.Query = "", *, data: bool | None = None, states: str | None = None) -> Results[R, t.ItemInfo]:
        """Finds items that are not dead letters. Nothing is taken. The query can test the key values of their channels,
        and fields such as `_willow_state` and `_willow_attempts`.
        """
        return Results(self, query, "POST /v1/queues/{queue}/items/query", *self._scope, data=flag(data), states=states)

    def follow(self, query: str = "") -> Events[R, t.ItemInfo]:
        """Sends an event whenever a matching item is added, delivered, changed or removed. A renewed lease is not an
        event. An item is removed when it is acknowledged, when it is dead-lettered, and when it is deleted. The
        stream starts with the items that the queue has now. They come without their data. See `GET /v1/locks/events`
        for the format, and how to resume.
        """
        return Events(self, query, "GET /v1/queues/{queue}/items/events", *self._scope)

    @both
    async def cancel(self, **request: Unpack[t.RemoveItemsRequest]) -> t.RemovedReply:
        """Removes all items of the queue, or those that match. Workers that hold some of them are told to stop with
        their next request for the item, and these items are never redelivered.

        Arguments:
            dry_run (bool): Changes nothing.
            query (Query | str): Selects items by keys and fields.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/cancel", *self._scope, body=request)

    @both
    async def reschedule(self, **request: Unpack[t.RescheduleRequest]) -> t.RescheduleReply:
        """Moves waiting and delayed items to the front of the queue, or makes delayed ones due now: one item, those that
        match, or all. Items in flight stay as they are.

        Arguments:
            to (RescheduleTo, required): Where to.
            dry_run (bool): Changes nothing.
            item (Id): Only this item.
            query (Query | str): Selects items by keys and fields.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/reschedule", *self._scope, body=request)

    @both
    async def resolve_sources(self, **request: Unpack[t.ResolveSourcesRequest]) -> t.ResolveSourcesReply:
        """Reports for up to 1000 items of a source whether they were added. The response is final: the queue accepts
        nothing more at these positions, or below them. So you can send an item that was not added again, with a new
        position, even if an earlier request is still in transit. The queue keeps receipts for the last 1000 items of
        each source.

        Arguments:
            items (list[SentItem], required): 1 to 1000 items.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/sources/resolve", *self._scope, body=request)

    @both
    async def change_items(self, **request: Unpack[t.ChangeItemsRequest]) -> t.RescheduleReply:
        """Changes when waiting and delayed items are due, or their priority: one item, those that match, or all. Items
        in flight stay as they are, and so do items that would expire before they are due.

        Arguments:
            delay_ms (int): They are due after this time, in ms.
            due_at (str): They are due at this time, such as `2026-12-24T08:00:00+01:00`.
            item (Id): Only this item.
            priority (int): Their new priority.
            query (Query | str): Selects items by keys and fields.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/items/change", *self._scope, body=request)

    @both
    async def facets(self, **request: Unpack[t.FacetsRequest]) -> t.FacetsReply:
        """Returns the keys of the items that match a query, and the most frequent values of each key. The numbers are
        those of items, not of channels.

        Arguments:
            key (str): Only this key.
            limit (int): The maximum number of values of each key.
            prefix (str): With `key`: only resources where its value is a string that starts with this.
            query (Query | str): Which resources to look at.
        """
        return await self._core.read("POST /v1/queues/{queue}/items/query/facets", *self._scope, body=request)

    def consumers(self, query: str | t.Query = "") -> Results[R, t.WaitingConsumer]:
        """Finds the workers that wait for items of the queue. They have no key values. A query can use
        `_willow_consumer`, `_willow_max_items`, `_willow_waits_ms` and `_willow_ends_in_ms`. You must be allowed to
        see the whole queue.
        """
        return Results(self, query, "POST /v1/queues/{queue}/consumers/query", *self._scope)

    @both
    async def when(self, item: str, /) -> t.ItemStart:
        """Reports when a worker will probably get this item, or why there is no estimate. The estimate comes from the
        history of similar work, the limits, the workers, and what is ahead. It is cached for up to five minutes, and
        shared between callers. It depends on the whole queue, so you must be allowed to see all of it.
        """
        return await self._core.read("GET /v1/queues/{queue}/items/{item}/when", *self._scope, item)

    @both
    async def when_batch(self, **request: Unpack[t.ItemStartsRequest]) -> t.ItemStarts:
        """Does the same for up to 1000 items, such as those of a page. This costs hardly more than one.

        Arguments:
            items (list[Id], required): The items.
        """
        return await self._core.read("POST /v1/queues/{queue}/items/when", *self._scope, body=request)

    @both
    async def item_chain(self, item: str, /) -> t.Chain:
        """Returns the wait chain: which limit has no capacity for the item, who uses that limit, which lock or limit
        that holder waits for, and so on. If the item is in flight, the chain starts with what its worker waits for.
        It ends with a party that is working, or in a deadlock.
        """
        return await self._core.read("GET /v1/queues/{queue}/items/{item}/chain", *self._scope, item)

    @both
    async def stats(self, **request: Unpack[t.StatsRequest]) -> t.QueueStats:
        """Counts attempts or jobs, by any keys and by time, with percentiles of how long they waited and ran. It covers
        the retention of the queue's records.

        Arguments:
            group_by (list[str]): Up to 4 keys or fields.
            limit (int): The maximum number of groups in the response.
            of (StatsOf): Whether to count attempts, which is the default, or jobs.
            query (Query | str): What to count.
            since_ms (int): Only what has ended within this time, in ms.
            step_ms (int): Also divides each group into steps of this length, in ms, aligned to the Unix epoch.
        """
        return await self._core.read("POST /v1/queues/{queue}/stats", *self._scope, body=request)

    @both
    async def get_operation(self, operation: str, /) -> t.BulkOperation:
        """Shows the progress of a purge, cancellation, change or redrive that continues in the background, and then its
        final count. A queue remembers its last 32 operations.
        """
        return await self._core.repeatable("GET /v1/queues/{queue}/operations/{operation}", *self._scope, operation)


class Channels(SubClient[R]):
    """The calls for channels."""

    @both
    async def prepare(self, **request: Unpack[t.PrepareChannelRequest]) -> t.PatchMetadataReply:
        """Changes the metadata and taints of a channel by its key values. If the channel does not exist yet, it is
        created. So you can taint a channel before its first item is there, and no item is delivered without the
        taint.

        Arguments:
            key_values (KeyValues, required): The key values of the channel.
            keep_other_taints (bool): With `true`, the new taints replace only those with the same keys, and the
                others stay.
            remove_taints (list[str]): The keys of taints to remove.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            set (Mapping[str, Any]): The new values of some keys.
            taints (list[Taint]): The new taints, which replace all old ones.
        """
        return await self._core.change("POST /v1/queues/{queue}/channels", *self._scope, body=request)

    @both
    async def get(self, channel: str, /) -> t.Channel:
        """"""
        return await self._core.read("GET /v1/queues/{queue}/channels/{channel}", *self._scope, channel)

    @both
    async def explain(self, channel: str, /) -> t.ChannelExplanation:
        """Reports why workers get no items from this channel. It can be empty, delayed, paused, tainted, or at a limit.
        Or no waiting worker matches, or an updatable item is in flight. The response lists all reasons. It also says
        who uses the limits, and how many items of the queue are delivered before the next one of this channel.
        """
        return await self._core.read("GET /v1/queues/{queue}/channels/{channel}/explain", *self._scope, channel)

    @both
    async def patch_metadata(self, channel: str, /, if_revision: int | None = None, **request: Unpack[t.PatchMetadataRequest]) -> t.PatchMetadataReply:
        """Sets and removes pairs of the metadata, and replaces the taints. A channel exists as long as it has items,
        metadata or taints.

        Arguments:
            keep_other_taints (bool): With `true`, the new taints replace only those with the same keys, and the
                others stay.
            remove_taints (list[str]): The keys of taints to remove.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            set (Mapping[str, Any]): The new values of some keys.
            taints (list[Taint]): The new taints, which replace all old ones.
        """
        return await self._core.change("PATCH /v1/queues/{queue}/channels/{channel}/metadata", *self._scope, channel, body=request, if_revision=if_revision)

    @both
    async def delete(self, channel: str, /) -> t.RemovedReply:
        """Removes a channel with its items and its metadata. If one of them is in flight, the next request of its worker
        for the item tells the worker to stop.
        """
        return await self._core.change("DELETE /v1/queues/{queue}/channels/{channel}", *self._scope, channel)

    def find(self, query: str | t.Query = "") -> Results[R, t.Channel]:
        """Finds channels. A query can also use their metadata, as `metadata.<key>`, and fields such as
        `_willow_waiting`.
        """
        return Results(self, query, "POST /v1/queues/{queue}/channels/query", *self._scope)

    @both
    async def facets(self, **request: Unpack[t.FacetsRequest]) -> t.FacetsReply:
        """Returns the keys of the channels that match a query, and the most frequent values of each key.

        Arguments:
            key (str): Only this key.
            limit (int): The maximum number of values of each key.
            prefix (str): With `key`: only resources where its value is a string that starts with this.
            query (Query | str): Which resources to look at.
        """
        return await self._core.read("POST /v1/queues/{queue}/channels/query/facets", *self._scope, body=request)


class DeadLetters(SubClient[R]):
    """The calls for dead letters."""

    def find(self, query: str | t.Query = "", *, data: bool | None = None) -> Results[R, t.ItemInfo]:
        """Lists the dead-letter queue: items that had their last attempt, or expired."""
        return Results(self, query, "POST /v1/queues/{queue}/dead-letters/query", *self._scope, data=flag(data))

    @both
    async def redrive(self, **request: Unpack[t.DeadLetterActionRequest]) -> t.RedriveReply:
        """Moves dead letters back to their channels, also archived ones, the oldest first, but after their dependencies.
        Their attempts count from 0 again. A dead letter stays if one of its dependencies remains a dead letter, or
        was cancelled. If only such dead letters match, the request is refused.

        Arguments:
            dry_run (bool): Changes nothing.
            if_failed (IfFailed): Only for a redrive.
            max_items (int): At most this many.
            query (Query | str): Selects dead letters, archived ones included.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/dead-letters/redrive", *self._scope, body=request)

    @both
    async def correct(self, item: str, /, **request: Unpack[t.CorrectItemRequest]) -> None:
        """Gives a dead letter other data, and moves it back to its channel. Its attempts count from 0 again.

        Arguments:
            content_type (str): The content type of `data_base64`, at most 256 bytes.
            data (Any): Its new data, as JSON.
            data_base64 (str): Its new data in base64, if it is not JSON.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        await self._core.change("POST /v1/queues/{queue}/dead-letters/{item}/correct", *self._scope, item, body=request)

    @both
    async def purge(self, **request: Unpack[t.DeadLetterActionRequest]) -> t.RemovedReply:
        """Deletes dead letters, also archived ones. Their records stay, without their data.

        Arguments:
            dry_run (bool): Changes nothing.
            if_failed (IfFailed): Only for a redrive.
            max_items (int): At most this many.
            query (Query | str): Selects dead letters, archived ones included.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/dead-letters/purge", *self._scope, body=request)

    @both
    async def facets(self, **request: Unpack[t.FacetsRequest]) -> t.FacetsReply:
        """Returns the keys of the dead letters that match a query, and the most frequent values of each key. With the
        key `_willow_reason`, it says why most of them failed.

        Arguments:
            key (str): Only this key.
            limit (int): The maximum number of values of each key.
            prefix (str): With `key`: only resources where its value is a string that starts with this.
            query (Query | str): Which resources to look at.
        """
        return await self._core.read("POST /v1/queues/{queue}/dead-letters/query/facets", *self._scope, body=request)


class FinishedItems(SubClient[R]):
    """The calls for finished items."""

    @both
    async def get(self, item: str, /) -> t.FinishedItem:
        """Returns its data, its result, its failed attempts and its last traceback. The queue keeps it for its
        `keep_results_ms`.
        """
        return await self._core.read("GET /v1/queues/{queue}/finished-items/{item}", *self._scope, item)

    def find(self, query: str | t.Query = "", *, data: bool | None = None) -> Results[R, t.FinishedItem]:
        """Finds the finished items that the queue keeps, by their key values, and by `_willow_result`,
        `_willow_attempts`, `_willow_output_bytes` and `_willow_ended_ago_ms`. By default, the latest come first.
        """
        return Results(self, query, "POST /v1/queues/{queue}/finished-items/query", *self._scope, data=flag(data))

    @adding
    async def rerun(self, item: str, /) -> t.EnqueueReply:
        """Enqueues a new item with the same key values, data, costs and options. It is in no group, but depends on the
        same groups. An updatable item is refused if it has a newer version.

        The `result` of the answer waits for the end of the work.
        """
        return await self._core.change("POST /v1/queues/{queue}/finished-items/{item}/rerun", *self._scope, item)


class Jobs(SubClient[R]):
    """The calls for jobs."""

    @both
    async def get(self, item: str, /) -> t.JobInfo:
        """Returns an item in any state, with its data and its result as long as the queue keeps them."""
        return await self._core.read("GET /v1/queues/{queue}/jobs/{item}", *self._scope, item)

    def find(self, query: str | t.Query = "", *, data: bool | None = None) -> Results[R, t.JobInfo]:
        """Finds items in any state: waiting, running, dead letters, and all that have a record. By default, those that
        were enqueued last come first. Besides key values, a query can use `_willow_state`, `_willow_death`,
        `_willow_reason`, `_willow_error`, `_willow_consumer`, `_willow_attempts`, `_willow_priority`,
        `_willow_age_ms`, `_willow_ended_ago_ms`, `_willow_waited_ms`, `_willow_worked_ms`, `_willow_data_bytes` and
        `_willow_output_bytes`. Its `ids` are those of items.
        """
        return Results(self, query, "POST /v1/queues/{queue}/jobs/query", *self._scope, data=flag(data))

    @both
    async def logs(self, item: str, /) -> t.JobLogs:
        """Returns its last 20 attempts that have ended, oldest first, with the logs and the tracebacks that their
        workers have sent.
        """
        return await self._core.read("GET /v1/queues/{queue}/jobs/{item}/logs", *self._scope, item)


class ItemGroups(SubClient[R]):
    """The calls for item groups."""

    @both
    async def create(self, **request: Unpack[t.CreateItemGroupRequest]) -> t.ItemGroup:
        """Fan-out and fan-in: items of any queue of the space join the group with `group`, and others wait for all of
        them with `after`. If the group exists with the same settings, this returns it.

        Arguments:
            key_values (KeyValues, required): The key values of the group.
            keep_ms (int): How long the group and its results are kept after its last change, in ms.
            on_failure (OnFailure): What happens if a member is dead-lettered or cancelled.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/item-groups", body=request)

    @both
    async def seal(self, **request: Unpack[t.SealItemGroupRequest]) -> t.ItemGroup:
        """The group has all its members. It ends when they have.

        Arguments:
            key_values (KeyValues, required): The key values of the group.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            total (int): If you give it, the group must have exactly so many members.
        """
        return await self._core.change("POST /v1/item-groups/seal", body=request)

    @both
    async def get(self, **request: Unpack[t.GetItemGroupRequest]) -> t.ItemGroup:
        """Returns its state and its counts, in constant time. With `wait_ms`, the request waits for its end. You need
        `queues.read`, `items.add` or `items.take`.

        Arguments:
            key_values (KeyValues, required): The key values of the group.
            wait_ms (int): How long to wait for its end, in ms, at most 60000.
        """
        return await self._core.repeatable("POST /v1/item-groups/get", body=request)

    @both
    async def results(self, **request: Unpack[t.ItemGroupResultsRequest]) -> t.ItemGroupResults:
        """Returns a page of its members with their results, in the order of their indexes. You need `queues.read`,
        `items.add` or `items.take`.

        Arguments:
            key_values (KeyValues, required): The key values of the group.
            limit (int): The most members.
            page_token (str): The `next_page_token` of the previous page.
            result (WorkResult): Only the members that have ended in this way.
        """
        return await self._core.repeatable("POST /v1/item-groups/results", body=request)

    def find(self, query: str | t.Query = "") -> Results[R, t.ItemGroup]:
        """Finds groups by their key values, and by `_willow_state`, `_willow_total`, `_willow_pending`, `_willow_done`,
        `_willow_failed`, `_willow_cancelled` and `_willow_age_ms`. By default, the newest come first.
        """
        return Results(self, query, "POST /v1/item-groups/query")

    @both
    async def cancel(self, **request: Unpack[t.ItemGroupRequest]) -> t.ItemGroup:
        """Cancels its unfinished members, and those that are added later. A large group is cancelled in the background.
        A group that has ended stays as it is. The merge of a map is cancelled, too.

        Arguments:
            key_values (KeyValues, required): The key values of the group.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/item-groups/cancel", body=request)

    @both
    async def retry(self, **request: Unpack[t.ItemGroupRequest]) -> t.ItemGroup:
        """Runs its failed and cancelled members again, and redrives the items that were dead-lettered because of the
        group. A member stays as it is if its queue is full, or if a dependency of it has failed.

        Arguments:
            key_values (KeyValues, required): The key values of the group.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/item-groups/retry", body=request)

    @both
    async def delete(self, **request: Unpack[t.ItemGroupRequest]) -> t.ItemGroup:
        """Deletes a group without unfinished members. Items that still wait for it fail. The results of its members stay
        for the `keep_results_ms` of their queues.

        Arguments:
            key_values (KeyValues, required): The key values of the group.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/item-groups/delete", body=request)


class Maps(SubClient[R]):
    """The calls for maps."""

    @both
    async def enqueue(self, **request: Unpack[t.EnqueueMapRequest]) -> t.EnqueueMapReply:
        """Creates an item group and adds its members. With the last of them, it seals the group and adds the merge. A
        repeated request adds only what is missing. Cancelling the group or the merge cancels both, and retrying the
        members brings the merge back.

        Arguments:
            items (list[NewItem], required): Up to 1000 members.
            key_values (KeyValues, required): The key values of its group, such as `task` and a random `map`.
            total (int, required): The number of all members.
            first_index (int): The index of the first of them.
            keep_ms (int): How long the group and its results are kept after its last change, in ms.
            merge (MapMerge): The item that runs after all of them, and reads their results.
            on_failure (OnFailure): What happens if a member is dead-lettered or cancelled.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/maps", *self._scope, body=request)

    @both
    async def get(self, item: str, /) -> t.ItemGroup:
        """Returns the item group of a merge or of a member. You need `queues.read`, `items.add` or `items.take`."""
        return await self._core.repeatable("GET /v1/queues/{queue}/maps/{item}", *self._scope, item)


class Apps(SubClient[R]):
    """The calls for apps."""

    @both
    async def apply(self, **request: Unpack[t.ApplyRequest]) -> t.ApplyReply:
        """Makes queues, tasks, limits and schedules as an app declares them. If any part is invalid, nothing changes.
        Rules and schedules that the app no longer declares are deleted, and what an operator has changed stays. It
        needs no running worker. For limits, you also need `limits.manage`.

        Arguments:
            declaration (Declaration, required): The declaration.
            dry_run (bool): Only shows what would change.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/apps/apply", body=request)

    @both
    async def list(self) -> t.AppList:
        """Returns each app with its versions and tasks, and what is not as it declares."""
        return await self._core.read("GET /v1/apps")

    @both
    async def declaration(self, app: str, /) -> t.Declaration:
        """Returns the newest one in force, as it was sent. You also need `limits.read`."""
        return await self._core.read("GET /v1/apps/{app}/declaration", app)

    @both
    async def reset(self, app: str, /, **request: Unpack[t.ResetRequest]) -> t.ApplyReply:
        """Drops what operators have changed of its rules, queues and schedules. You also need `limits.manage`.

        Arguments:
            queue (str): Only of the queue with this name, and of its schedules.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            rule (str): Only of the rule with this name.
        """
        return await self._core.change("POST /v1/apps/{app}/reset", app, body=request)

    @both
    async def delete(self, app: str, /) -> t.ApplyReply:
        """Deletes an app that has no workers, with its rules and schedules. Its queues and jobs stay. You also need
        `limits.manage`.
        """
        return await self._core.change("DELETE /v1/apps/{app}", app)


class RegisteredWorkers(SubClient[R]):
    """The calls for registered workers."""

    @both
    async def register(self, worker: str, /, **request: Unpack[t.RegisterWorkerRequest]) -> t.WorkerRegistration:
        """Registers a worker under a random id, or renews its lease. For each task, the declaration in force is that of
        the most recently introduced version that has live workers. To introduce one that changes queues or limits,
        you also need `queues.manage` and `limits.manage`.

        Arguments:
            name (str, required): Its name: the `consumer` of its dequeues.
            slots (int, required): How many jobs it can run at once.
            tasks (list[WorkerTask], required): The tasks that it runs.
            apply (bool): With `false`, the declaration is in force only if it was applied before.
            declaration (Declaration): What its app declares.
            lease_ms (int): How long it counts as alive without another request, in ms: 1000 to 600000.
            profile (str): A hash of the declaration and the names of the tasks, which equal workers share.
        """
        return await self._core.repeatable("PUT /v1/workers/{worker}", worker, body=request)

    @both
    async def unregister(self, worker: str, /) -> None:
        """Ends its lease. It is no error if that has expired."""
        await self._core.repeatable("DELETE /v1/workers/{worker}", worker)

    @both
    async def list(self) -> t.WorkerList:
        """Returns the live workers, and the jobs that none of them can run."""
        return await self._core.read("GET /v1/workers")


class History(SubClient[R]):
    """The calls for history."""

    def find(self, query: str | t.Query = "") -> Results[R, t.HistoryEntry]:
        """Finds the attempts that have ended, the newest first, as long as the queue keeps their records. A query can
        also use `_willow_result`, `_willow_reason`, `_willow_error`, `_willow_consumer`, `_willow_attempt`,
        `_willow_waited_ms`, `_willow_worked_ms` and `_willow_ended_ago_ms`. Its `ids` are those of items.
        """
        return Results(self, query, "POST /v1/queues/{queue}/history/query", *self._scope)

    @both
    async def count(self, **request: Unpack[t.CountHistoryRequest]) -> t.HistoryCounts:
        """Counts recently finished work by outcome, or counts the entries of the history by other keys.

        Arguments:
            group_by (list[str]): Entries with the same values of these keys are in the same group.
            query (Query | str): Which entries to count.
        """
        return await self._core.read("POST /v1/queues/{queue}/history/count", *self._scope, body=request)


class Schedules(SubClient[R]):
    """The calls for schedules."""

    @both
    async def set(self, **request: Unpack[t.SetScheduleRequest]) -> t.Schedule:
        """Adds an item on a cron schedule, once for each due time. Replaces the schedule for the same key values, if
        there is one. Items that were added already stay. If another request deletes the schedule meanwhile, the
        response has what was set, with the revision 0.

        Arguments:
            cron (list[str], required): When it is added: 1 to 8 cron expressions with the fields minute, hour, day of
                the month, month and day of the week.
            item (NewItem, required): The item.
            if_missed (IfMissed): What happens if the cluster was unavailable at a due time.
            if_overlapping (IfOverlapping): What happens if the previous item is still waiting or running.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
            time_zone (str): The time zone of these expressions, by its IANA name.
        """
        return await self._core.change("PUT /v1/queues/{queue}/schedules", *self._scope, body=request)

    @both
    async def delete(self, **request: Unpack[t.ScheduleActionRequest]) -> None:
        """The item is not added any more. Those that were added already stay.

        Arguments:
            key_values (KeyValues, required): The key values of the item.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        await self._core.change("POST /v1/queues/{queue}/schedules/delete", *self._scope, body=request)

    @adding
    async def run(self, **request: Unpack[t.ScheduleActionRequest]) -> t.EnqueueReply:
        """Adds the item of a schedule at once. This changes nothing about the times at which it is due.

        The `result` of the answer waits for the end of the work.

        Arguments:
            key_values (KeyValues, required): The key values of the item.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/schedules/run", *self._scope, body=request)

    @both
    async def pause(self, **request: Unpack[t.ScheduleActionRequest]) -> t.Schedule:
        """Its due times are skipped until it is resumed. Setting it again does not resume it.

        Arguments:
            key_values (KeyValues, required): The key values of the item.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/schedules/pause", *self._scope, body=request)

    @both
    async def resume(self, **request: Unpack[t.ScheduleActionRequest]) -> t.Schedule:
        """Its item is added again from the next due time on.

        Arguments:
            key_values (KeyValues, required): The key values of the item.
            request_id (str): Idempotency key: for ten minutes, a retry with the same id gets the recorded response.
        """
        return await self._core.change("POST /v1/queues/{queue}/schedules/resume", *self._scope, body=request)

    def find(self, query: str | t.Query = "") -> Results[R, t.Schedule]:
        """Finds schedules by the key values of their items."""
        return Results(self, query, "POST /v1/queues/{queue}/schedules/query", *self._scope)


class Overview(SubClient[R]):
    """The calls for an overview."""

    @both
    async def get(self) -> t.Overview:
        """Reports what blocks waiting work, and what is in flight or fails in the space. Callers with the same
        visibility share a cached response for a few seconds, so polling is cheap. What you may not see is left out.
        """
        return await self._core.read("GET /v1/overview")

    @both
    async def changes(self, **request: Unpack[t.QueryChangesRequest]) -> t.Changes:
        """Reports who has changed rules, queues and other settings, and when, the newest first. It also has pauses,
        purges and force-released locks, but no normal work. You see the changes of what you may see. A space
        remembers about a thousand changes.

        Arguments:
            before (int): Only changes with smaller numbers.
            id (str): Only changes of the resource with this id or name, and of what belongs to it.
            limit (int): At most this many.
            of (Changed): Only changes of this kind of resource.
            page_token (str): The `next_page_token` of the previous page.
            queue (str): Only changes in the queue with this id or name.
        """
        return await self._core.read("POST /v1/changes/query", body=request)

    @both
    async def deadlocks(self) -> t.Deadlocks:
        """Finds requests that wait for each other in a cycle. A request that would deadlock is refused, but a deadlock
        can also arise when a limit is lowered, for example. Only requests with the header `Willow-Within` count.
        Deadlocks that you may not see completely are left out.
        """
        return await self._core.read("GET /v1/deadlocks")


class Access(SubClient[R]):
    """The calls for access."""

    @both
    async def list(self) -> t.AccessList:
        """Shows all identities with their grants, and when their tokens were used, but never the tokens."""
        return await self._core.repeatable("GET /v1/access")

    @both
    async def can(self, **request: Unpack[t.CanRequest]) -> t.CanReply:
        """Reports whether you, or another identity, may do something, and which grants decide this.

        Arguments:
            permission (str, required): The permission.
            identity (str): The identity.
            key_values (KeyValues): The key values of the resource.
            queue (str): The queue.
            space (str): The space.
        """
        return await self._core.repeatable("POST /v1/access/can", body=request)

    @both
    async def create_identity(self, **request: Unpack[t.CreateIdentityRequest]) -> t.IdentityWithToken:
        """Adds an identity that can call the server, and returns a token. Only this response has the token. With the
        first identity, access control is enabled: from then on, every request requires authentication. So the first
        one must be an administrator.

        Arguments:
            name (str, required): Unique in the cluster.
            certificates (list[str]): Names of client certificates that authenticate this identity.
            claims (list[Claims]): Signed tokens that authenticate this identity.
            grants (list[Grant]): What it may do.
            quotas (Quotas): Its quotas.
            token_expires_in_ms (int): When its token expires, in ms from now.
        """
        return await self._core.change("POST /v1/access/identities", body=request)

    @both
    async def update_identity(self, identity: str, /, **request: Unpack[t.UpdateIdentityRequest]) -> t.Identity:
        """Revoked permissions take effect immediately at every server that can be reached.

        Arguments:
            certificates (list[str]): Names of client certificates.
            claims (list[Claims]): Signed tokens that authenticate this identity.
            grants (list[Grant]): What it may do.
            quotas (Quotas): Its quotas.
            revoke_tokens (bool): Whether to revoke all of its tokens now.
        """
        return await self._core.change("PATCH /v1/access/identities/{identity}", identity, body=request)

    @both
    async def delete_identity(self, identity: str, /) -> t.DeletedIdentity:
        """"""
        return await self._core.change("DELETE /v1/access/identities/{identity}", identity)

    @both
    async def create_token(self, identity: str, /, **request: Unpack[t.CreateTokenRequest]) -> t.IdentityWithToken:
        """Only this response has the token. The old one is valid for another hour, so that you can replace it
        everywhere.

        Arguments:
            expires_in_ms (int): When it expires, in ms from now.
            old_expires_in_ms (int): When the old token expires, in ms from now.
        """
        return await self._core.change("POST /v1/access/identities/{identity}/tokens", identity, body=request)

    @both
    async def put_issuer(self, issuer: str, /, **request: Unpack[t.PutIssuerRequest]) -> None:
        """Adds an issuer of signed tokens (JWT), such as a CI system or Kubernetes. Identities with matching `claims`
        can then use these tokens.

        Arguments:
            audience (str, required): The claim `aud` that tokens for this cluster have.
            url (str, required): The claim `iss` of its tokens.
            keys (Mapping[str, Any]): Its public keys (a JSON Web Key Set), instead of `keys_url`.
            keys_url (str): Where its public keys are.
        """
        await self._core.change("PUT /v1/access/issuers/{issuer}", issuer, body=request)

    @both
    async def delete_issuer(self, issuer: str, /) -> None:
        """"""
        await self._core.change("DELETE /v1/access/issuers/{issuer}", issuer)

    @both
    async def put_provider(self, provider: str, /, **request: Unpack[t.PutProviderRequest]) -> t.Provider:
        """People can then log in there with their accounts (OpenID Connect). They get the grants of all identities whose
        `claims` they have, such as `{"issuer": "acme", "claims": {"groups": "platform"}}`. Providers and issuers
        share their names.

        Arguments:
            client_id (str, required): The id under which the provider knows this cluster.
            url (str, required): The URL of its issuer.
            client_secret (str): The secret for this id, if the provider requires one.
            groups_claim (str): The claim with their groups, such as `realm_access.roles`.
            label (str): The display name of the provider.
            lifetime_ms (int): How long a login lasts, in ms.
            name_claim (str): The claim with the name of a person.
            scopes (list[str]): What a login asks for, besides `openid`.
        """
        return await self._core.change("PUT /v1/access/providers/{provider}", provider, body=request)

    @both
    async def delete_provider(self, provider: str, /) -> None:
        """All logins from this provider are revoked immediately."""
        await self._core.change("DELETE /v1/access/providers/{provider}", provider)

    @both
    async def list_providers(self) -> t.ProviderList:
        """"""
        return await self._core.repeatable("GET /v1/access/providers")

    @both
    async def begin_login(self, **request: Unpack[t.BeginLoginRequest]) -> t.BeginLoginReply:
        """Returns the page of the provider to which you send the browser. The server keeps no state, so any node can
        finish the login.

        Arguments:
            provider (str, required): The name of the provider.
            redirect_uri (str, required): Where the provider sends the browser afterwards.
            ask_again (bool): Whether the provider asks who the person is, even if it remembers them.
        """
        return await self._core.repeatable("POST /v1/access/login/begin", body=request)

    @both
    async def finish_login(self, **request: Unpack[t.FinishLoginRequest]) -> t.Login:
        """Checks the authorization response with which the browser was redirected, asks the provider who the person is,
        and returns a token for them. An authorization response can be used only once, so after an error, start again.

        Arguments:
            answer (str, required): The query string (after the `?`) of the URL to which the browser was redirected.
            attempt (str, required): The value that was returned when the login started.
        """
        return await self._core.change("POST /v1/access/login/finish", body=request)

    @both
    async def log_out(self) -> t.LogOutReply:
        """Ends the login whose token authenticates this request. Other logins of the same person stay valid."""
        return await self._core.change("POST /v1/access/logout")


class Cluster(SubClient[R]):
    """The calls for cluster."""

    @both
    async def get(self) -> t.ClusterInfo:
        """Shows all nodes and groups, as the node that answers sees them. It asks the other nodes. Those that do not
        answer are `unreachable`.
        """
        return await self._core.repeatable("GET /v1/cluster")

    @both
    async def remove_node(self, node: str, /) -> t.LeavingReply:
        """Removes a node from all groups, even if it is permanently down. The response is sent as soon as this is
        decided. The node is `leaving` until it is done. No other node ever gets its id.
        """
        return await self._core.change("DELETE /v1/cluster/nodes/{node}", node)

    @both
    async def transfer_leader(self, group: str, /, **request: Unpack[t.TransferLeaderRequest]) -> t.LeaderReply:
        """The response is sent when the node has become the leader.

        Arguments:
            node (int, required): The new leader.
        """
        return await self._core.change("POST /v1/cluster/groups/{group}/transfer-leader", group, body=request)

    @both
    async def restart_group(self, group: str, /) -> t.RestartedGroup:
        """For a partition or an isolated space that has lost its majority for good. It continues as a new group, with
        the newest intact replica on a running node. **Acknowledged changes that this replica lacks are lost**, and
        the other members delete theirs. Fencing tokens continue above all earlier ones. The response takes at least
        eight seconds.
        """
        return await self._core.change("POST /v1/cluster/groups/{group}/restart", group)

    @both
    async def scrub_status(self) -> t.Scrub:
        """Shows how far each node is with removing deleted data from its log, snapshots and payload files. An erasure
        and the deletion of a space request such a scrub, which starts within 10 minutes.
        """
        return await self._core.repeatable("GET /v1/cluster/scrub")

    @both
    async def start_scrub(self) -> t.Scrub:
        """Makes all nodes remove the deleted data of all spaces from their disks now. They have finished when `done` of
        `GET /v1/cluster/scrub` has reached `requested` of this response.
        """
        return await self._core.change("POST /v1/cluster/scrub")


class Spaces(SubClient[R]):
    """The calls for spaces."""

    @both
    async def create(self, **request: Unpack[t.CreateSpaceRequest]) -> t.Space:
        """Adds a separate set of locks, sessions, rules, counters and queues. Its endpoints have the same paths as those
        under `/v1`, but start with `/v1/spaces/{space}`. Nothing that happens in one space affects another.

        Arguments:
            name (str, required): Unique in the cluster.
            request_id (str): Idempotency key: a retry with the same id is not applied twice.
        """
        return await self._core.change("POST /v1/spaces", body=request)

    @both
    async def get(self, space: str, /) -> t.Space:
        """"""
        return await self._core.repeatable("GET /v1/spaces/{space}", space)

    @both
    async def list(self, *, limit: int | None = None, page_token: str | None = None) -> t.SpaceList:
        """Lists the spaces by name: all of them, or with `limit` one page. `default` always exists. Its paths start with
        `/v1`.
        """
        return await self._core.repeatable("GET /v1/spaces", limit=limit, page_token=page_token)

    @both
    async def patch(self, space: str, /, **request: Unpack[t.PatchSpaceRequest]) -> t.Space:
        """Limits the data in all queues of a space together. Above the limit, new items get `QUEUE_FULL`. Stored items
        stay. A queue that is isolated later takes a copy of the limit into its own space.

        Arguments:
            max_bytes (Limit, required): Backpressure: the maximum number of bytes of data in the items and dead
                letters of all its queues, or `"unlimited"`.
            request_id (str): Idempotency key: a retry with the same id is not applied twice.
        """
        return await self._core.change("PATCH /v1/spaces/{space}", space, body=request)

    @both
    async def isolate(self, space: str, /, **request: Unpack[t.IsolateSpaceRequest]) -> t.Space:
        """Gives a space dedicated nodes, so that its load does not affect other spaces, and theirs does not affect it.
        The space stays available. Its callers notice a pause of less than a second. The response is sent as soon as
        the move is certain. The space has arrived when `moving_to` is gone. If the space was isolated before, it
        moves to the given nodes. In a partitioned space, every partition gets a Raft group of its own instead.

        Arguments:
            nodes (list[int]): The ids of 1 to 7 nodes.
            request_id (str): Idempotency key: a retry with the same id is not applied twice.
        """
        return await self._core.change("POST /v1/spaces/{space}/isolate", space, body=request)

    @both
    async def erase(self, space: str, /, **request: Unpack[t.EraseRequest]) -> t.Erasure:
        """Removes everything in a space that has one key value: items, dead letters, records with their results and
        logs, item groups, schedules and the usage of limits. This includes partitions and isolated queues, and cannot
        be undone. A request works for about two seconds. Repeat it with its `resume_token` until the response has
        none. Afterwards, the nodes scrub their disks. An erasure that was interrupted can start again without a
        token.

        Arguments:
            key_values (KeyValues, required): Exactly one pair.
            dry_run (bool): Only count what would be erased.
            now (bool): Let the nodes scrub their disks at once, instead of within ten minutes.
            request_id (str): Idempotency key: a retry with the same id is not applied twice.
            resume_token (str): The `resume_token` of the previous response.
        """
        return await self._core.change("POST /v1/spaces/{space}/erase", space, body=request)

    @both
    async def delete(self, space: str, /, *, force: bool | None = None) -> t.Space:
        """Deletes a space with all its locks, rules, counters and queues. Its waiting requests end with
        `SPACE_NOT_FOUND`. A new space with the same name continues with greater fencing tokens. The space `default`
        cannot be deleted. With `force`, the name can be that of a lost partition, such as `shop%2F3`. Its values then
        start again empty, with greater fencing tokens. This is refused while the partition is available.
        """
        return await self._core.change("DELETE /v1/spaces/{space}", space, force=flag(force))


class Partitions(SubClient[R]):
    """The calls for partitions."""

    @both
    async def get(self) -> t.PartitionMap:
        """Shows which partition has which hashes, and which node leads it. Clients can use this to send a request
        straight to that node. An outdated map costs only a detour.
        """
        return await self._core.read("GET /v1/partitions")

    @both
    async def set(self, **request: Unpack[t.SetPartitionsRequest]) -> t.PartitionMap:
        """Spreads the locks, counters and items of a space over partitions by the value of one key, or raises the number
        of its partitions. The space stays available, and shows `scaling` until its values have moved. This cannot be
        undone. The space `default` cannot be partitioned.

        Arguments:
            partitions (int, required): The number of hash partitions.
            key (str): The partition key.
            request_id (str): Idempotency key: a retry with the same id is not applied twice.
        """
        return await self._core.change("PUT /v1/partitions", body=request)

    @both
    async def isolate(self, **request: Unpack[t.IsolateValueRequest]) -> t.PartitionMap:
        """Gives one value of the partition key a partition and a Raft group of its own, so that its load does not affect
        the other values. If it is isolated already, its group moves to the given nodes.

        Arguments:
            key_values (KeyValues, required): The partition key with the value.
            nodes (list[int]): The ids of 1 to 7 nodes.
            request_id (str): Idempotency key: a retry with the same id is not applied twice.
        """
        return await self._core.change("POST /v1/partitions/isolate", body=request)

    @both
    async def rejoin(self, **request: Unpack[t.RejoinValueRequest]) -> t.PartitionMap:
        """Returns an isolated value to its hash partition. Nothing changes if it is not isolated. If its isolation is
        still under way, this takes it back.

        Arguments:
            key_values (KeyValues, required): The partition key with the value.
            request_id (str): Idempotency key: a retry with the same id is not applied twice.
        """
        return await self._core.change("POST /v1/partitions/rejoin", body=request)

    @both
    async def top(self, *, limit: int | None = None) -> t.TopValues:
        """Names the values of the partition key with the most writes and the largest backlogs. You must be allowed to
        read all locks, limits and queues of the space.
        """
        return await self._core.repeatable("GET /v1/partitions/top", limit=limit)
