"""The types of the API.

Made by clients/generate from api/openapi.json. Do not change it by hand.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, Literal, NotRequired, TypeAlias, TypedDict


PlanAccess: TypeAlias = Literal["walk", "sort", "walk_then_sort", "sample"]
"""Ways to find results."""


class AccessList(TypedDict):
    """All identities and issuers."""

    identities: list[Identity]
    """By name."""

    is_on: bool
    """Whether authentication is required. It is as soon as an identity exists."""

    issuers: list[Issuer]
    """By name."""

    providers: NotRequired[list[Provider]]
    """Where people log in, by name."""


class AckBatchReply(TypedDict):
    """One result for each item, in order."""

    results: list[AckResult]
    """One for each item, in order."""


class AckBatchRequest(TypedDict):
    """Acknowledges several items. Each gets its own result."""

    items: list[Delivered]
    """1 to 1000 deliveries."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class AckResult(TypedDict):
    """The result of one ack in a batch."""

    acked: bool
    """Whether it is done."""

    error: NotRequired[Problem]
    """Why it is not done."""

    item: Id
    """The item."""


class AcquireReply(TypedDict):
    """The locks were acquired."""

    expires_in_ms: int
    """The time left until its lease expires, in ms."""

    locks: list[LockGrant]
    """The locks, in the order of the request."""

    session: SessionId
    """The session that holds them. It is secret, and you need it to renew and release them."""


class AcquireRequest(TypedDict):
    """Acquires one lock (`key_values`), or several locks together (`locks`). You get either all of them or none."""

    key_values: NotRequired[KeyValues]
    """The lock to acquire. Give either `key_values` or `locks`."""

    locks: NotRequired[list[LockSpec]]
    """The locks to acquire: 1 to 64 different ones. `mode`, `permits` and `max_permits` are then part of each lock."""

    max_permits: NotRequired[int]
    """Only for a semaphore, and required there: how many permits may be in use, with yours."""

    mode: NotRequired[LockMode]
    """How to hold it. The default is `exclusive`."""

    owner: NotRequired[str]
    """A name for the holder, shown to others. At most 256 bytes."""

    permits: NotRequired[int]
    """Only for a semaphore: how many permits to take, 1 to `max_permits`. The default is 1."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    session: NotRequired[SessionId]
    """The session that will hold it. Without it, Willow starts a new one."""

    ttl_ms: NotRequired[int]
    """The lease of the session, in ms. The default for a new session is 30 s. If you give a `session`, its lease changes
    to this.
    """

    wait_ms: NotRequired[int]
    """The timeout: how long to wait for the locks, in ms. With 0, the default, the request does not wait."""


class Activity(TypedDict):
    """What a queue did in the last hour."""

    minutes: list[ActivityMinute]
    """60 minutes, the oldest first. The last one is the current minute, which is not over yet."""


class AdaptiveLimit(TypedDict):
    """What a bucket of an adaptive rule has learned from signals."""

    breaker: BreakerState
    """The state of its circuit breaker."""

    history: NotRequired[list[LimitChange]]
    """Up to 64 of its changes in the last 30 minutes, the oldest first. Only in queries of buckets."""

    limit: int
    """The current limit. It is 0 unless the circuit breaker is closed."""

    lowered_ago_ms: NotRequired[int]
    """The time since it was last lowered, in ms. Absent if it is back at the configured limit."""

    resumes_in_ms: NotRequired[int]
    """When work starts again, in ms: after the delay that the service has asked for, or as the next probe."""


class App(TypedDict):
    """An app."""

    name: str
    """Its name."""

    tasks: list[AppTask]
    """Its tasks."""

    versions: list[AppVersion]
    """Its versions, the newest first."""


class AppList(TypedDict):
    """The apps of a space."""

    apps: list[App]
    """The apps, by name."""

    pending: list[DeclarationChange]
    """What changes when a worker starts or a declaration is applied, such as a rule that was deleted."""

    problems: list[DeclarationProblem]
    """What is not as they declare, and stays so."""


class AppTask(TypedDict):
    """A task of an app."""

    queue: str
    """The name of its queue."""

    task: str
    """Its name."""

    version: str
    """The version whose declaration of it is in force."""


class AppVersion(TypedDict):
    """A version of an app."""

    in_force: bool
    """Whether its declaration is in force."""

    introduced_ago_ms: int
    """The time since it was introduced, in ms."""

    pool: NotRequired[str]
    """The name of its pool, if its declaration has one."""

    version: str
    """Its name."""

    workers: int
    """The number of its live workers."""


class ApplyReply(TypedDict):
    """What a request has changed, or would change."""

    app: str
    """The name of the app."""

    changes: list[DeclarationChange]
    """The changes."""

    problems: list[DeclarationProblem]
    """What is not as the app declares, and stays so."""

    version: str
    """The name of the version."""


class ApplyRequest(TypedDict):
    """Applies a declaration."""

    declaration: Declaration
    """The declaration."""

    dry_run: NotRequired[bool]
    """Only shows what would change."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class AttemptLog(TypedDict):
    """An attempt that has ended, with its logs."""

    attempt: int
    """Its number. Numbers start again after a redrive."""

    consumer: NotRequired[str]
    """The name of its worker."""

    ended_ago_ms: int
    """The time since its end, in ms."""

    logs: NotRequired[str]
    """What it has logged, if the worker sent that. The text can contain any character, so escape it for display."""

    logs_error: NotRequired[str]
    """Why its logs or its traceback cannot be read."""

    reason: NotRequired[str]
    """Why it failed."""

    result: WorkResult
    """How it ended."""

    traceback: NotRequired[str]
    """Its traceback."""

    version: NotRequired[str]
    """The version of its worker."""

    worked_ms: int
    """How long it took, in ms."""


Availability: TypeAlias = Literal["available", "starting", "degraded", "unavailable"]
"""Whether a Raft group serves, as the responding node sees it."""


class AwaitedItem(TypedDict):
    """An item whose result a client waits for."""

    item: Id
    """Its id."""

    key_values: KeyValues
    """Its key values."""

    queue: str
    """The name of its queue."""


class AwaitedLimit(TypedDict):
    """A limit that has no capacity for a waiter."""

    key_values: KeyValues
    """The values for which it counts."""

    limit: int
    """What is allowed. For an adaptive rule, this is the current limit."""

    reserved: NotRequired[bool]
    """True if the waiter would fit, but the free capacity is reserved for an earlier or more urgent request."""

    rule: Id
    """The id of the rule."""

    rule_name: str
    """The name of the rule."""

    used: int
    """What counts there now."""


class AwaitedLock(TypedDict):
    """A lock that a waiter cannot acquire."""

    id: Id
    """Its id."""

    key_values: KeyValues
    """Its key values."""


class Backoff(TypedDict):
    """Exponential backoff for retries: the delay before attempt n + 1 is `min(max_ms, initial_ms · factor^(n-1))`, then
    changed at random by up to ± `jitter` of itself. Parts that an item leaves out come from its queue. Parts that the
    queue leaves out, too, are as in the example.
    """

    factor: NotRequired[float]
    """By this factor, each delay is longer than the one before: 1 to 1000, in steps of 0.001."""

    initial_ms: NotRequired[int]
    """The first delay, in ms. With 0, the item is retried at once."""

    jitter: NotRequired[float]
    """How much the delay varies at random, as a share of it: 0 to 1, in steps of 0.001."""

    max_ms: NotRequired[int]
    """The longest delay, in ms. At least `initial_ms`."""


class BeginLoginReply(TypedDict):
    """A login that has started."""

    attempt: str
    """Finishes the login. Keep it secret."""

    state: str
    """The browser comes back with this `state` in its address. With another one, it belongs to another login."""

    url: str
    """The page on which the person logs in."""


class BeginLoginRequest(TypedDict):
    """Starts a login."""

    ask_again: NotRequired[bool]
    """Whether the provider asks who the person is, even if it remembers them. So they can choose another account."""

    provider: str
    """The name of the provider."""

    redirect_uri: str
    """Where the provider sends the browser afterwards. It must be registered with the provider."""


class Blocking(TypedDict):
    """A limit that does not have enough capacity."""

    adaptive: NotRequired[AdaptiveLimit]
    """What the bucket has learned, if its rule is adaptive and it has had signals. `limit` is then only the ceiling."""

    bucket: NotRequired[KeyValues]
    """The key values of the bucket. Absent if they would make the response too long."""

    each: NotRequired[CalendarPeriod]
    """The calendar period that is the window, instead of `per_ms`."""

    holders: NotRequired[list[LimitHolder]]
    """Who uses the limit, if you ask why something waits. At most 10 that you may see, for each of the first 10 limits.
    If they use less than `used`, there are others. Absent if there is a window, which counts what has started.
    """

    lent: NotRequired[int]
    """How much of this share others use. They are asked to give it back while you wait."""

    limit: int
    """The limit. If `requested` is larger, waiting helps only if the limit is raised."""

    override: NotRequired[Id]
    """The override that replaces the limit of the rule, if there is one."""

    override_name: NotRequired[str]
    """The name of this override."""

    paced: NotRequired[bool]
    """The window has capacity, but the rule spreads its starts, and the next one is not due."""

    per_ms: NotRequired[int]
    """The length of the window, in ms, if the rule has one."""

    requested: int
    """The amount that you ask for."""

    retry_after_ms: NotRequired[int]
    """When there will be capacity, in ms: when enough leases have expired, unless they are renewed, or when enough has
    left the window. Absent if this is not known.
    """

    rule: NotRequired[Id]
    """The id of the rule. Absent for a rule that you only try out."""

    rule_name: str
    """Its name."""

    share: NotRequired[str]
    """The share that guarantees capacity to you, if others use this capacity now."""

    unit: NotRequired[str]
    """The unit that the rule counts. Absent if it counts weights and amounts."""

    used: int
    """The amount in use. If there is a window, this has started within it."""

    waiting: int
    """How many callers wait for this bucket, and go first."""


BreakerState: TypeAlias = Literal["closed", "open", "probing"]
"""The state of the circuit breaker of a bucket."""


class Bucket(TypedDict):
    """The count of a limit for one combination of values."""

    adaptive: NotRequired[AdaptiveLimit]
    """What the bucket has learned, if its rule is adaptive and it has had signals. `limit` is then only the ceiling."""

    each: NotRequired[CalendarPeriod]
    """The calendar period that is the window, instead of `per_ms`."""

    fullness: NotRequired[int]
    """How much of the current limit is used, in percent. Absent if it is unlimited."""

    held_back: NotRequired[int]
    """How many callers and items are blocked because this bucket is at capacity. In a query of buckets, items count once
    a worker has asked for them.
    """

    isolated_queue: NotRequired[str]
    """Set if the bucket counts only the items of this isolated queue, under its copy of the rule."""

    key_values: KeyValues
    """The values that the bucket has for the keys of the limit."""

    limit: Limit
    """The limit. `used` can be larger if the limit was lowered."""

    mode: RuleMode
    """Whether the rule refuses requests."""

    override: NotRequired[Id]
    """The id of the override, unless the limit is the rule's own."""

    override_name: NotRequired[str]
    """The override's name."""

    paced: NotRequired[bool]
    """Its rule spreads starts evenly, so work can wait although the window has capacity."""

    per_ms: NotRequired[int]
    """The length of the window, in ms, if the rule has one."""

    rule: Id
    """The id of the rule."""

    rule_name: str
    """The rule's name."""

    unit: NotRequired[str]
    """The unit that the rule counts. Absent if it counts weights and amounts."""

    used: int
    """The amount in use. If there is a window, this has started within it."""

    waiting: int
    """How many callers and items wait for capacity in this bucket."""


class BulkOperation(TypedDict):
    """The progress of a bulk command that continues in the background. A queue remembers its last 32."""

    blocked: NotRequired[int]
    """How many matching dead letters stay, because a dependency has failed or was cancelled, or they are unreadable.
    Absent if there are none.
    """

    done: bool
    """True if it has finished. Then `items` is final."""

    items: int
    """How many items it has acted on so far, including those in the response that started it."""

    more: NotRequired[bool]
    """True if it has stopped at `max_items` or at a full queue, and more items may match."""


CalendarPeriod: TypeAlias = Literal["hour", "day", "week", "month", "year"]
"""A calendar period."""


class CallsReply(TypedDict):
    """The responses to a batch of requests."""

    answers: list[InnerAnswer]
    """One for each request, in the same order."""


class CallsRequest(TypedDict):
    """A batch of requests."""

    calls: list[InnerCall]
    """1 to 1000 requests. They do not depend on each other, and have no order."""


class CanReply(TypedDict):
    """Whether an identity may do something, and why."""

    allowed: bool
    """Whether it may."""

    grants: list[Grant]
    """The grants that have this permission for this space."""

    identity: NotRequired[str]
    """The identity. Empty if access control is off."""

    reason: str
    """Why."""


class CanRequest(TypedDict):
    """Asks whether an identity may do something."""

    identity: NotRequired[str]
    """The identity. Without this, the question is about yourself. Asking about others requires permission to change
    access control.
    """

    key_values: NotRequired[KeyValues]
    """The key values of the resource. Without this, a grant for any of them suffices."""

    permission: str
    """The permission."""

    queue: NotRequired[str]
    """The queue."""

    space: NotRequired[str]
    """The space. The default is `default`."""


class CancelItemReply(TypedDict):
    """The outcome of cancelling an item."""

    status: CancelStatus
    """Where it went."""


class CancelReply(TypedDict):
    """The result."""

    undone: bool
    """True if Willow has ended a wait, or has revoked what the request was given. If false, either the request has not
    arrived yet, and Willow will refuse it. Or what it was given has already ended. Or it has made a change that
    cannot be undone, such as an enqueue.
    """


class CancelRequest(TypedDict):
    """Cancels an earlier request."""

    request_id: NotRequired[str]
    """The `request_id` of the earlier request. It must have had the same `Willow-Client`."""


CancelStatus: TypeAlias = Literal["removed", "stopping"]
"""The outcome of cancelling an item."""


class Cause(TypedDict):
    """A cause that blocks work, with the amount of work that it blocks."""

    consumers_waiting: NotRequired[int]
    """Without a worker: the workers that wait for other items of the queue."""

    holders: NotRequired[list[LimitHolder]]
    """Some of the holders that use the limit."""

    in_flight: NotRequired[int]
    """Without a worker: the items of the queue that workers are busy with."""

    kind: CauseKind
    """What it is."""

    limit: NotRequired[Bucket]
    """The limit that is at capacity."""

    lock: NotRequired[LockInfo]
    """The lock that is held, with its first holders and waiters."""

    query: NotRequired[Query]
    """The channels that are paused. Absent if the whole queue is."""

    queues: list[QueueOfCause]
    """The queues of these items, the one with the most first. At most 5."""

    taints: NotRequired[list[Taint]]
    """The taints that no free worker tolerates."""

    waiting: int
    """Items and callers that wait because of it."""


CauseKind: TypeAlias = Literal["limit", "lock", "pause", "taints", "earlier_item", "no_worker"]
"""What blocks the work."""


class Chain(TypedDict):
    """A wait chain: what a client waits for, who holds it, what that holder waits for, and so on."""

    back_to: NotRequired[int]
    """In a deadlock: the last party waits for what the link with this number names, from 0."""

    end: ChainEnd
    """Why the chain ends."""

    links: list[ChainLink]
    """The party of each link waits for what the next link names. There are none if no lock and no limit blocks the work."""


ChainEnd: TypeAlias = Literal["works", "circle", "unnamed", "unlinked", "nobody", "too_long", "hidden"]
"""Why a chain ends."""


class ChainLink(TypedDict):
    """A limit, a lock or a result that a client waits for, and the party that blocks it."""

    limit: NotRequired[AwaitedLimit]
    """The limit, if the wait is for one."""

    lock: NotRequired[AwaitedLock]
    """The lock, if the wait is for one."""

    others_stuck: int
    """How many other parties hold a part of it, and are also blocked forever."""

    party: NotRequired[Party]
    """The blocking party. It can only be absent in the last link."""

    result_of: NotRequired[AwaitedItem]
    """Set if the client waits for the result of this item. With `limit`, the item cannot start because of that limit.
    Otherwise, the party is the item's worker, if it has one.
    """


class Change(TypedDict):
    """A change in the journal."""

    at: str
    """When it was, in UTC."""

    by: NotRequired[str]
    """Who it was: the name of the identity. Without access control, only a force-release of a lock can carry a name."""

    id: NotRequired[Id]
    """The id of the resource. Spaces have none."""

    name: str
    """Its name. For locks, channels and schedules, these are the key values as text."""

    number: int
    """Later changes in the same space have greater numbers."""

    queue: NotRequired[str]
    """The name of the queue, for a queue, a channel and a schedule."""

    reason: NotRequired[str]
    """The reason for a force-release of a lock, if one was given."""

    rule: NotRequired[str]
    """The name of the rule, for an override."""

    summary: NotRequired[str]
    """A human-readable summary of the change."""

    what: str
    """The kind of resource, and what was done with it, such as `rule.created`, `queue.paused` or `lock.force_released`.
    There may be new ones in the future.
    """


class ChangeItemsRequest(TypedDict):
    """Changes when items are due, or their priority: one, all that match, or all of the queue."""

    delay_ms: NotRequired[int]
    """They are due after this time, in ms. With 0, they are due now."""

    due_at: NotRequired[str]
    """They are due at this time, such as `2026-12-24T08:00:00+01:00`."""

    item: NotRequired[Id]
    """Only this item."""

    priority: NotRequired[int]
    """Their new priority."""

    query: NotRequired[Query | str]
    """Selects items by keys and fields. Leave it out for the whole queue. It can have only conditions. `ids` are those
    of channels.
    """

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


Changed: TypeAlias = Literal["rule", "override", "lock", "queue", "channel", "schedule", "space"]
"""A kind of resource that users change."""


class Changes(TypedDict):
    """Changes, the newest first."""

    changes: list[Change]
    """The changes."""

    missing_queues: NotRequired[int]
    """How many isolated queues were unreachable, so that their changes are missing. Absent if there are none."""

    next: NotRequired[int]
    """If there are more, the value of `before` for the next page."""

    next_page_token: NotRequired[str]
    """Send this token with the same request to get the next page. It is absent only on the last page."""


class Channel(TypedDict):
    """A channel."""

    counts: ItemCounts
    """How many items are in each state."""

    id: Id
    """Its id."""

    idle_ms: NotRequired[int]
    """The time since its last delivery, in ms."""

    key_values: KeyValues
    """Its key values, which are those of all its items."""

    metadata: NotRequired[KeyValues]
    """Pairs that can change. Queries find them as `metadata.<key>`."""

    oldest_waiting_ms: NotRequired[int]
    """The age of its oldest waiting item, in ms."""

    revision: int
    """The revision of the last change of its metadata or taints. This is also the `ETag`."""

    taints: list[Taint]
    """Its own taints. Its queue can have more, for all channels that match a query."""


class ChannelExplanation(TypedDict):
    """Why workers get no items from a channel. It lists all reasons."""

    after_groups: NotRequired[list[ItemGroup]]
    """With the reason `after`: the item groups among the dependencies."""

    ahead: NotRequired[ItemsAhead]
    """How many items are delivered before its next one. Absent if none waits."""

    channel: Channel
    """The channel."""

    eligible: bool
    """Whether a worker would get an item now, if its query and its tolerations match."""

    matching_consumers: int
    """How many waiting workers match, by their query and their tolerations. Willow checks at most 5,000 different
    queries.
    """

    pause_ends_in_ms: NotRequired[int]
    """With the reason `paused`: the time until the last pause ends, in ms. Absent unless all of them end by themselves."""

    poll_overdue: NotRequired[bool]
    """With the reason `limited`: true if no capacity is reserved for it, because its worker did not ask again within 15
    seconds.
    """

    reasons: list[Reason]
    """The reasons, and other facts that matter."""

    revision: int
    """The revision of the data behind this response."""

    unserved: NotRequired[str]
    """Present if its items are jobs of a task that no registered worker runs: a sentence that says so."""


class CheckEntry(TypedDict):
    """One set of key values of a check."""

    already_used: NotRequired[bool]
    """This has been used already. It counts in any case, also beyond a limit, and refuses nothing. If it has `costs`,
    its `amount` is 0 by default.
    """

    amount: NotRequired[int]
    """What it counts under rules without a unit. The default is 1. With 0, it counts nothing there, and passes if 1
    would.
    """

    costs: NotRequired[Mapping[str, int]]
    """What it counts under rules with a unit, such as `{"tokens": 1500}`. At most 8 units, each from 0 to 10^12. A cost
    of 0 passes if 1 would.
    """

    key_values: KeyValues
    """The key values that select the rules and their buckets."""


class CheckReply(TypedDict):
    """Whether a request may pass, and the state of its rate limits."""

    allowed: bool
    """Whether the request may pass. If not, it has counted nowhere."""

    limit: NotRequired[int]
    """The deciding limit: the refusing one with the longest wait, or else the enforced one with capacity for the fewest
    further requests. Absent if there is none that you may see.
    """

    limits: list[CheckedLimit]
    """Each bucket that applies, once. Unlimited ones and those of rules that you may not see are left out."""

    remaining: NotRequired[int]
    """The capacity that is left under the deciding limit."""

    reset_ms: NotRequired[int]
    """When the oldest usage leaves the window of the deciding limit, in ms."""

    retry_after_ms: NotRequired[int]
    """When a refused request will fit all limits, in ms, if nothing else counts until then. Absent if this is not known,
    or if the request is larger than a limit.
    """


class CheckRequest(TypedDict):
    """Counts a request if every rate limit allows it."""

    entries: list[CheckEntry]
    """1 to 64 sets of key values that describe the request. A bucket into which several of them fall counts the largest
    of their amounts, once.
    """

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry of a check that has counted gets the recorded response. The header
    `Idempotency-Key` does the same.
    """


CheckStatus: TypeAlias = Literal["ok", "exceeded", "memory_full", "untracked"]
"""The result of a check for one bucket."""


class CheckedLimit(TypedDict):
    """One bucket of a check."""

    bucket: NotRequired[KeyValues]
    """The key values of the bucket. Absent if they would make the response too long."""

    each: NotRequired[CalendarPeriod]
    """The calendar period that is the window. Absent for a sliding window."""

    entries: list[int]
    """The positions of the entries that fall into this bucket, from 0."""

    limit: int
    """The limit."""

    override_name: NotRequired[str]
    """The name of the override that replaces the limit of the rule, if there is one."""

    partial: bool
    """Whether `remaining` covers only what one partition has borrowed of a global limit. More may be left."""

    per_ms: int
    """The length of the window, in ms. For a calendar period, its greatest length, such as 31 days for a month."""

    remaining: int
    """The capacity that is left after the check."""

    requested: int
    """The capacity that the request needs in this bucket."""

    reset_ms: int
    """When the oldest usage leaves the window, in ms. 0 if there is no usage."""

    retry_after_ms: NotRequired[int]
    """If the limit is exceeded: when the request will fit, in ms. Absent if it is larger than the limit."""

    rule: Id
    """The id of the rule."""

    rule_name: str
    """Its name."""

    shadow: bool
    """Whether the rule is in shadow mode, and so refuses nothing."""

    status: CheckStatus
    """The result for this bucket."""

    unit: NotRequired[str]
    """The unit that the rule counts. Absent if it counts amounts."""


class Claims(TypedDict):
    """A signed token (JWT) that authenticates an identity."""

    claims: Mapping[str, str]
    """Each claim must have this value. If a value ends with `*`, the claim must start with it."""

    issuer: str
    """The name of the issuer. If it is a provider, the identity is a group: people with these claims get its grants."""


class ClusterInfo(TypedDict):
    """The cluster."""

    answered_by: NotRequired[int]
    """The node that answers. The response reflects its view."""

    groups: NotRequired[list[ClusterGroup]]
    """Its Raft groups, by id, including those of which no node responds."""

    id: Id
    """Its id. A restored cluster has a new one, which begins like that of the cluster that it replaces."""

    nodes: list[Node]
    """Its nodes, in the order of their ids, without those that were removed."""

    problems: NotRequired[list[str]]
    """Problems that only an operator can solve, each with its cause and what to do."""

    revision: int
    """The newest revision that the answering node knows of."""

    version: str
    """Version of the software of the node that answers."""

    waiting: int
    """How many requests in the space `default` wait for a lock, for capacity under a limit, or for an item, as far as
    the answering node knows.
    """

    warnings: NotRequired[list[str]]
    """Risks that stop nothing yet, such as a zone whose loss would, each with its cause and what to do."""


class PlanCondition(TypedDict):
    """A condition of a query, and how many rows meet it."""

    exact: bool
    """Whether the number is exact, or an estimate."""

    index: str
    """The index that was asked."""

    rows: int
    """How many rows meet the condition."""


class CorrectItemRequest(TypedDict):
    """Corrects the data of a dead letter, and moves it back to its channel."""

    content_type: NotRequired[str]
    """The content type of `data_base64`, at most 256 bytes. The default is `application/octet-stream`."""

    data: NotRequired[Any]
    """Its new data, as JSON."""

    data_base64: NotRequired[str]
    """Its new data in base64, if it is not JSON."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class Count(TypedDict):
    """How many resources match a query."""

    exact: bool
    """False if counting would have taken too much work. Then `total` is an estimate."""

    total: int
    """The number."""


class CountHistoryRequest(TypedDict):
    """Counts the entries of a history by the values of some keys."""

    group_by: NotRequired[list[str]]
    """Entries with the same values of these keys are in the same group. 1 to 4 keys. By default, these are
    `_willow_result` and `_willow_reason`.
    """

    query: NotRequired[Query | str]
    """Which entries to count. Leave it out for all. Its `limit` is the maximum number of groups in the response, 100 by
    default.
    """


class Counter(TypedDict):
    """A counter."""

    amount: int
    """The whole amount."""

    costs: NotRequired[Mapping[str, int]]
    """Its costs by unit, with those of holds and items in flight."""

    held: int
    """The part of the amount that belongs to holds and to items in flight."""

    id: Id
    """Its id."""

    key_values: KeyValues
    """What it counts."""

    revision: int
    """Revision of its last change."""

    space: NotRequired[str]
    """The name of its space. Only in responses about all spaces."""


class CreateIdentityRequest(TypedDict):
    """Adds an identity."""

    certificates: NotRequired[list[str]]
    """Names of client certificates that authenticate this identity."""

    claims: NotRequired[list[Claims]]
    """Signed tokens that authenticate this identity."""

    grants: NotRequired[list[Grant]]
    """What it may do."""

    name: str
    """Unique in the cluster. Letters, digits, `-`, `_`, `.`, `@` and `:`."""

    quotas: NotRequired[Quotas]
    """Its quotas."""

    token_expires_in_ms: NotRequired[int]
    """When its token expires, in ms from now. 0 for never. By default, this is never for administrators, and 90 days for
    others. An identity with certificates or claims gets a token only if this is set.
    """


class CreateItemGroupRequest(TypedDict):
    """Creates an item group."""

    keep_ms: NotRequired[int]
    """How long the group and its results are kept after its last change, in ms. The default is a day. It never expires
    while it has unfinished members or dependents.
    """

    key_values: KeyValues
    """The key values of the group."""

    on_failure: NotRequired[OnFailure]
    """What happens if a member is dead-lettered or cancelled. The default is `fail`."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class CreateOverrideRequest(TypedDict):
    """Adds an override to a rule."""

    anchor_date: NotRequired[str]
    """A date on which the week, month or year of the quota starts, such as the billing day `2026-03-15`. In a shorter
    month, the last day counts. The override then counts from its own creation.
    """

    guarantee: NotRequired[int]
    """Makes this a share: this much of the rule's limit is guaranteed to counters with these key values. Others use it
    while it is idle. The keys of the rule can be left out.
    """

    key_values: KeyValues
    """The override applies to counters with these key values. It must have all keys of the rule. Where the rule has a
    value other than `any`, the override must have the same value. Only `_willow_queue_waiting` can be left out.
    """

    limit: Limit
    """The limit of each bucket. For a share, it is `"unlimited"`, because the limit of the rule applies."""

    name: str
    """Unique among the rule's overrides. 1 to 128 bytes; not a UUID."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class CreateQueueRequest(TypedDict):
    """Adds a queue."""

    defaults: NotRequired[ItemDefaults]
    """Options for items that do not set them."""

    history_bytes: NotRequired[int]
    """With 0, the queue has no history, and does not count its activity. The default is 262144. The size of the history
    is bounded by `keep_records_ms` and `max_record_bytes`.
    """

    keep_records_ms: NotRequired[int]
    """How long the records of finished jobs and of attempts are kept, in ms. The default is 7 days. With 0, there are
    none, and dead letters beyond `max_dead_letters` are discarded.
    """

    keep_results_ms: NotRequired[int]
    """How long the data and results of finished items are kept, in ms. Their records stay for `keep_records_ms`. Under
    `max_bytes`, the oldest make room for new items. The default is a day. With 0, only the history has results.
    """

    key_values: NotRequired[KeyValues]
    """Labels by which queries find the queue. They never change."""

    max_bytes: NotRequired[Limit]
    """Backpressure: the maximum number of bytes of data in its items and dead letters, or `"unlimited"`, which is the
    default.
    """

    max_dead_letters: NotRequired[int]
    """The maximum number of dead letters that it keeps in memory. The oldest beyond it are archived in its records, and
    can still be redriven. With access control, these are the oldest of the identity that has added the most. The
    default is 10,000.
    """

    max_items: NotRequired[Limit]
    """Backpressure: the maximum number of items that it may hold (waiting, delayed and in flight), or `"unlimited"`,
    which is the default.
    """

    max_record_bytes: NotRequired[int]
    """The maximum number of bytes of its records. The oldest successes are removed first, then failed attempts, and
    archived dead letters last. The default, also chosen by 0, is 256 MiB and does not count results that have not
    expired. Any other value bounds those, too.
    """

    metric_keys: NotRequired[list[str]]
    """Up to 3 keys that label its Prometheus metrics. The default is `["task"]`."""

    name: str
    """Unique among queues. 1 to 128 bytes; not a UUID."""

    on_failure: NotRequired[FailureHandler]
    """What is enqueued when an item becomes a dead letter, unless the item or its task has a handler."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class CreateRuleRequest(TypedDict):
    """Adds a rule: a concurrency limit, or a rate limit if it has a window."""

    adaptive: NotRequired[bool]
    """Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`, and has a circuit
    breaker. An adaptive rate limit is always paced.
    """

    anchor_date: NotRequired[str]
    """A date on which the week, month or year of the quota starts, such as the billing day `2026-03-15`. In a shorter
    month, the last day counts.
    """

    beside: NotRequired[bool]
    """Whether other rules may have the same key values, if they have another window, or none. The default is `true`. All
    of them are enforced, such as a concurrency limit of 4 and a rate limit of 100 per minute. A shadow rule can also
    be added beside an enforced rule with the same window.
    """

    burst: NotRequired[int]
    """With pacing: how much may start at once after a quiet time. The default is 1. It implies `pace`."""

    each: NotRequired[CalendarPeriod]
    """Makes the rule a rate limit with a calendar window, instead of `per_ms`. For example, a quota for each `month`
    resets on the first day of the month.
    """

    key_values: KeyValues
    """The rule applies to counters that have all these keys with the same values. `any` stands for every value. No other
    rule may have both the same key values and the same window. With the key `_willow_queue_waiting` and the value
    `true`, the rule limits how many items wait, and nothing else.
    """

    limit: Limit
    """The limit of each bucket."""

    mode: NotRequired[RuleMode]
    """Whether it refuses requests. The default is `enforce`."""

    name: str
    """Unique among rules. 1 to 128 bytes; not a UUID."""

    pace: NotRequired[bool]
    """A rate limit spreads its starts evenly over its window."""

    per_ms: NotRequired[int]
    """Makes the rule a rate limit with a sliding window of this length, in ms. The limit then counts what starts within
    any interval of this length, even if it has finished since. Without a window, the rule is a concurrency limit: it
    counts what is in use at the same time.
    """

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    time_zone: NotRequired[str]
    """The time zone of `each`, such as `Europe/Berlin`. The default is `UTC`."""

    unit: NotRequired[str]
    """The unit that it counts, such as `tokens`. It then limits only what has a cost in this unit. By default, it counts
    the weights of items and the amounts of increments.
    """


class CreateSessionRequest(TypedDict):
    """Starts a session. It does not hold any lock yet."""

    owner: NotRequired[str]
    """A name for the holder, shown to others. At most 256 bytes."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    ttl_ms: NotRequired[int]
    """The lease, in ms. The default is 30 s."""


class CreateSpaceRequest(TypedDict):
    """Adds a space."""

    name: str
    """Unique in the cluster. 1 to 64 letters, digits, `-`, `_` and `.`. The first one is a letter or a digit."""

    request_id: NotRequired[str]
    """Idempotency key: a retry with the same id is not applied twice."""


class CreateTokenRequest(TypedDict):
    """Gives an identity a new token."""

    expires_in_ms: NotRequired[int]
    """When it expires, in ms from now. 0 for never. By default, this is never for administrators, and 90 days for
    others.
    """

    old_expires_in_ms: NotRequired[int]
    """When the old token expires, in ms from now. Until then, both are valid. The default is one hour."""


class DeadLetterActionRequest(TypedDict):
    """Moves dead letters back to their channels, or removes them."""

    dry_run: NotRequired[bool]
    """Changes nothing. The response says how many dead letters match, including those that a dependency would hold back."""

    if_failed: NotRequired[IfFailed]
    """Only for a redrive. With `continue`, dead letters no longer wait for dependencies that have failed or were
    cancelled, and that this request does not bring back. Otherwise these dead letters stay. A later failure still
    stops them.
    """

    max_items: NotRequired[int]
    """At most this many. Leave it out for all that match."""

    query: NotRequired[Query | str]
    """Selects dead letters, archived ones included. Leave it out for all."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class Deadlocks(TypedDict):
    """The deadlocks: requests that wait for each other."""

    circles: list[Chain]
    """At most 20 cycles. Cycles through the same locks and limits are listed once."""

    is_cut_short: bool
    """Whether there may be more."""


Death: TypeAlias = Literal["attempts_exhausted", "expired", "given_up"]
"""Why an item was dead-lettered."""


class Declaration(TypedDict):
    """What one version of an app declares."""

    app: NotRequired[str]
    """The name of the app. By default, the declaration belongs to the app with which it shares a task. A new app is
    named after its first task, or else `config`.
    """

    pool: NotRequired[str]
    """The name of the pool of workers that runs these tasks. The pools of an app add up, and a declaration replaces only
    that of its own pool. One that declares nothing removes the pool.
    """

    queues: NotRequired[list[CreateQueueRequest]]
    """Queues with their settings. Those that tasks and schedules name are created, too. A queue is never deleted."""

    rules: NotRequired[list[CreateRuleRequest]]
    """Its rules, besides the limits of its tasks. Together, these are at most 1000."""

    schedules: NotRequired[list[DeclaredSchedule]]
    """Its schedules, at most 200."""

    tasks: NotRequired[list[DeclaredTask]]
    """Its tasks, at most 2000."""

    version: NotRequired[str]
    """The name of the version, at most 128 bytes. The default is a hash of the declaration."""


DeclarationAction: TypeAlias = Literal["create", "update", "delete", "adopt"]
"""What a declaration does to a resource."""


class DeclarationChange(TypedDict):
    """One difference between what is declared and what exists."""

    action: DeclarationAction
    """What happens to it."""

    after: NotRequired[str]
    """Its new settings, as text for people."""

    before: NotRequired[str]
    """Its settings so far, as text for people."""

    kind: DeclaredKind
    """The kind of the resource."""

    name: str
    """Its name."""


class DeclarationProblem(TypedDict):
    """Something that is not as an app declares."""

    detail: str
    """The cause and the cure."""

    kind: DeclarationProblemKind
    """Its kind."""


DeclarationProblemKind: TypeAlias = Literal["conflict", "overridden", "undeclared", "failed", "unauthorized"]
"""Why something is not as an app declares."""


DeclaredKind: TypeAlias = Literal["queue", "task", "rule", "schedule"]
"""A kind of resource that an app declares."""


class DeclaredLimit(TypedDict):
    """A concurrency limit or a rate limit of a task."""

    adaptive: NotRequired[bool]
    """Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`, and has a circuit
    breaker. An adaptive rate limit is always paced.
    """

    burst: NotRequired[int]
    """With pacing: how much may start at once after a quiet time. The default is 1. It implies `pace`."""

    limit: int
    """The limit."""

    name: NotRequired[str]
    """All tasks that declare a limit with this name share it, across queues and apps. If they declare different values,
    the lowest is in force.
    """

    pace: NotRequired[bool]
    """A rate limit spreads its starts evenly over its window."""

    per: NotRequired[list[str]]
    """Each value of these keys has the limit for itself."""

    per_ms: NotRequired[int]
    """The window of a rate limit, in ms."""

    unit: NotRequired[str]
    """The unit of the `costs` that it counts. A job without such a cost counts 1."""


class DeclaredSchedule(TypedDict):
    """A recurring item."""

    cron: list[str]
    """When it is added: 1 to 8 cron expressions."""

    if_missed: NotRequired[IfMissed]
    """What happens if the cluster was unavailable at a due time. The default is `add_one`."""

    if_overlapping: NotRequired[IfOverlapping]
    """What happens if the previous item is still waiting or running. The default is `enqueue`."""

    item: NewItem
    """The item."""

    queue: str
    """The name of its queue."""

    time_zone: NotRequired[str]
    """The time zone of these expressions. The default is `UTC`."""


class DeclaredTask(TypedDict):
    """A task. Its settings apply to the jobs that do not set their own, also to those that wait already."""

    aliases: NotRequired[list[str]]
    """Its earlier names, at most 7."""

    backoff: NotRequired[Backoff]
    """The delay between two attempts."""

    fields: NotRequired[list[str]]
    """All fields of the input that this version knows, as paths such as `page.lang`. Absent if it takes any input whole."""

    lease_ms: NotRequired[int]
    """The lease of a delivery, in ms."""

    limits: NotRequired[list[DeclaredLimit]]
    """Its limits."""

    max_attempts: NotRequired[Limit]
    """The number of attempts of a job, at least 1, or `"unlimited"`."""

    max_runtime_ms: NotRequired[int]
    """The timeout of an attempt, in ms, or 0 for none."""

    name: str
    """Its name: the value of the key `task` in its jobs."""

    on_failure: NotRequired[FailureHandler]
    """What is enqueued when a job becomes a dead letter."""

    queue: NotRequired[str]
    """The name of its queue. The default is `tasks`."""

    schema: NotRequired[str]
    """Identifies the types of the input: the language, a colon, and a hash."""


class DecrementRequest(TypedDict):
    """Subtracts an amount from a counter. The part that belongs to holds and to items in flight stays."""

    amount: NotRequired[int]
    """The amount, at least 1. The default is 1."""

    costs: NotRequired[Mapping[str, int]]
    """The costs to subtract. With the last of the amount, all costs that are left go."""

    key_values: KeyValues
    """Which counter."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class DeletedIdentity(TypedDict):
    """The identity was deleted."""

    pending_groups: NotRequired[list[int]]
    """Raft groups that could not be reached. In these groups, an unreachable node may still serve the identity."""


class DeletingReply(TypedDict):
    """The queue is being deleted."""

    state: QueueState
    """Always `deleting`. The queue is gone for callers, and Willow removes its contents in the background."""


class Delivered(TypedDict):
    """One delivery of an item."""

    item: Id
    """The item."""

    lease_token: LeaseToken
    """The lease token of the delivery."""


class Delivery(TypedDict):
    """An item that was handed to a worker."""

    after_groups: NotRequired[list[KeyValues]]
    """The item groups that it depends on. Their results are kept until it has finished."""

    age_ms: int
    """The time since it was enqueued, in ms."""

    attempt: int
    """How many times it was delivered, including this time."""

    channel: Id
    """Its channel."""

    checkpoint: NotRequired[Any]
    """The last state that an earlier attempt has saved."""

    content_type: str
    """The content type of the data."""

    costs: NotRequired[Mapping[str, int]]
    """What it counts under rules with a unit."""

    data: NotRequired[Any]
    """Its data, if it is JSON."""

    data_base64: NotRequired[str]
    """Its data in base64, if it is not JSON."""

    declared: NotRequired[bool]
    """True if it was enqueued with `declared`. Its producer is then a task layer that reads the current wire forms."""

    defaults: NotRequired[str]
    """Its producer's defaults of the fields that the data leaves out, as JSON text."""

    expires_in_ms: int
    """The time left until the lease expires, in ms."""

    failure: NotRequired[JobFailure]
    """If it is a failure handler: the item that has failed."""

    fields: NotRequired[list[str]]
    """The fields of the input that its producer has passed."""

    group: NotRequired[KeyValues]
    """The key values of its item group."""

    group_index: NotRequired[int]
    """Its index in that group."""

    item: Id
    """The item."""

    key_values: KeyValues
    """The channel's key values."""

    last_attempt: NotRequired[bool]
    """Whether it becomes a dead letter if this attempt fails."""

    last_progress: NotRequired[str]
    """The last progress that an earlier attempt has reported."""

    lease_token: LeaseToken
    """Needed to ack, nack, release or extend the delivery. The number before the hyphen is a fencing token."""

    priority: int
    """Its priority."""

    revision: int
    """The revision of the item's data. Newer data has a larger one."""

    timeout_in_ms: NotRequired[int]
    """The time that this attempt has left, in ms, if the item has a `max_runtime_ms`. Stop the work then."""

    traceparent: NotRequired[str]
    """The trace to which the work on it belongs, like the header `traceparent` of W3C Trace Context."""

    versioned: NotRequired[bool]
    """True if the item can have other data under the same id. Deduplicate it by `item` and `revision` together."""


class DequeueOrderRoundRobin(TypedDict):
    """Channels take turns. The cursor remembers whose turn it is."""

    round_robin: RoundRobin
    """Channels take turns. The cursor remembers whose turn it is."""


class DequeueOrderOrderBy(TypedDict):
    """In the order of these keys, or of metadata as `metadata.<key>`. The channel id decides between equals. At most 8
    keys.
    """

    order_by: list[OrderBy]
    """In the order of these keys, or of metadata as `metadata.<key>`. The channel id decides between equals. At most 8
    keys.
    """


class DequeueOrderFair(TypedDict):
    """Fair queuing: the values of a key take turns, such as one item for each namespace, however many a namespace has
    queued. In its turn, a value gives its item with the highest priority. Among equals, the oldest item goes first.
    Channels without the key count as one value. Workers with the same query and tolerations share their turns.
    """

    fair: Fair
    """Fair queuing: the values of a key take turns, such as one item for each namespace, however many a namespace has
    queued. In its turn, a value gives its item with the highest priority. Among equals, the oldest item goes first.
    Channels without the key count as one value. Workers with the same query and tolerations share their turns.
    """


DequeueOrder: TypeAlias = 'Literal["oldest"] | Literal["priority"] | DequeueOrderRoundRobin | Literal["random"] | Literal["longest_idle"] | DequeueOrderOrderBy | DequeueOrderFair'
"""Which matching channel goes first."""


class DequeueReply(TypedDict):
    """The items that were taken. Empty if none arrived before the timeout."""

    items: list[Delivery]
    """The items that were taken."""

    other_values: NotRequired[KeyValues]
    """If there are no items: values in the query that a channel has with another type. Here, they have that type."""

    unknown_keys: NotRequired[list[str]]
    """If there are no items: keys in the query that no channel of the queue has. Check their spelling. At most 8 keys of
    a query are checked. The key of a `fair` order can also be here if there are items.
    """


class DequeueRequest(TypedDict):
    """Takes items of the channels that match."""

    batch_key: NotRequired[str]
    """Batching: all items have the same value for this key as the first one, or lack it alike."""

    batch_wait_ms: NotRequired[int]
    """Batching: after the first item, wait up to this long for `max_items` items, in ms. This comes on top of `wait_ms`.
    The leases start with the response.
    """

    consumer: NotRequired[str]
    """The name of the worker's process, at most 256 bytes. Willow displays it, and uses it to keep apart items that may
    have crashed a worker.
    """

    lease_ms: NotRequired[int]
    """The lease (visibility timeout), in ms. The default is that of the item."""

    max_items: NotRequired[int]
    """The batch size: the maximum number of items to take, 1 to 1000. The default is 1, or without `consumer` the
    `limit` of the query. One request returns at most a few hundred items, and fewer if their data exceeds 16 MiB.
    Dequeue again to get more.
    """

    order: NotRequired[DequeueOrder]
    """Which of them goes first: `"priority"` (the default), `"oldest"`, `"random"`, `"longest_idle"`, `{"round_robin":
    {"cursor": …}}`, `{"order_by": […]}` or `{"fair": "namespace"}`.
    """

    prefetch: NotRequired[bool]
    """The worker may hold the items before it starts them. It then gets no item that has only one attempt left, nor any
    behind such an item: dequeue without `prefetch` when a slot is free. Cannot be combined with `wait_ms`.
    """

    query: NotRequired[Query | str]
    """Selects channels. Leave it out for all channels. Its `pick` or `order_by` replaces the default order, and its
    `limit` caps the number of items.
    """

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    tolerations: NotRequired[list[Toleration]]
    """Taints that the worker tolerates, at most 32."""

    version: NotRequired[str]
    """The version of a registered worker. It must decline jobs with fields that it does not know. Without it, you get
    only jobs that every version of their task can run.
    """

    wait_ms: NotRequired[int]
    """The long-poll timeout: how long to wait for the first item, in ms. With 0, the default, the request does not wait."""


Direction: TypeAlias = Literal["asc", "desc"]
"""The direction of an order."""


class Disk(TypedDict):
    """A node's disk."""

    free_bytes: NotRequired[int]
    """Free bytes, if the node knows them."""

    log_bytes: int
    """Bytes of its log."""

    payload_bytes: NotRequired[int]
    """Bytes of its payload store, which has the item data and results above 1 KiB."""

    snapshot_bytes: int
    """Bytes of its newest snapshot of all data."""


DoneReply: TypeAlias = 'Mapping[str, Any]'
"""An empty response. The request has succeeded."""


class Earlier(TypedDict):
    """A dependency of an item. Give one of `item`, `key_values` and `group`."""

    group: NotRequired[KeyValues]
    """The item group with these key values."""

    item: NotRequired[Id]
    """This item, in any queue of the space. If it has finished, it must still be known to have succeeded."""

    key_values: NotRequired[KeyValues]
    """All items that the channel with these key values has now."""

    queue: NotRequired[str]
    """The name of the queue of `item` or `key_values`, if that is another one. An item needs it only if just the history
    of its queue still has it.
    """


class EndSessionReply(TypedDict):
    """A session ended."""

    released: int
    """How many locks were released."""


class EnqueueBatchReply(TypedDict):
    """One result for each item, in order."""

    results: list[EnqueueResult]
    """One for each item, in order."""


class EnqueueBatchRequest(TypedDict):
    """Adds several items. Each gets its own result. If one is refused, the others are still added, unless it has a
    `source`.
    """

    items: list[NewItem]
    """1 to 1000 items."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class EnqueueMapReply(TypedDict):
    """A map, and what became of the members in the request."""

    group: ItemGroup
    """Its group."""

    results: list[EnqueueResult]
    """One for each member, in order. If one is refused, the map stays open until it is sent again."""


class EnqueueMapRequest(TypedDict):
    """Adds members to a map. Send the same request for each part of them."""

    first_index: NotRequired[int]
    """The index of the first of them. The default is 0."""

    items: list[NewItem]
    """Up to 1000 members."""

    keep_ms: NotRequired[int]
    """How long the group and its results are kept after its last change, in ms. The default is a day."""

    key_values: KeyValues
    """The key values of its group, such as `task` and a random `map`. In a partitioned space, the server adds the
    partition key.
    """

    merge: NotRequired[MapMerge]
    """The item that runs after all of them, and reads their results."""

    on_failure: NotRequired[OnFailure]
    """What happens if a member is dead-lettered or cancelled. The default is `fail`."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. If members were rejected,
    or without an id, a repeated request adds only what is missing.
    """

    total: int
    """The number of all members."""


class EnqueueReply(TypedDict):
    """What an enqueue did."""

    channel: Id
    """Its channel."""

    cost_exceeds_limit: NotRequired[bool]
    """Whether one of its costs is more than a limit allows at all. It then waits until that limit is raised."""

    item: Id
    """The item."""

    max_weight: NotRequired[int]
    """Only if the item's weight exceeds a limit: that limit. The item cannot start until the limit is raised."""

    revision: int
    """The item's current revision."""

    status: EnqueueStatus
    """Whether it is new."""

    unknown_after: NotRequired[list[int]]
    """The positions in `after`, from 0, of channels that are neither in the queue nor in its history. The item does not
    wait for them, so check their key values.
    """

    waits_for: NotRequired[int]
    """With `after`: the number of unfinished items that it waits for."""


class EnqueueRequest(TypedDict):
    """Adds one item. Options that you leave out come from the queue's defaults."""

    after: NotRequired[list[Earlier]]
    """Dependencies: the item is not delivered until these items and item groups have finished. At most 100."""

    backoff: NotRequired[Backoff]
    """The retry backoff: the delay between two attempts."""

    content_type: NotRequired[str]
    """The content type of `data_base64`, at most 256 bytes. The default is `application/octet-stream`."""

    copy_of: NotRequired[Id]
    """The item that this one is restored from, as by `willow cluster restore --queue`. Items and jobs show it. Such a
    copy never replaces a waiting updatable item: if it is updatable itself, it counts as a duplicate of that.
    """

    costs: NotRequired[Mapping[str, int]]
    """What it counts under rules with a unit, such as `{"tokens": 1500}`. At most 8 units, each from 0 to 10^12."""

    data: NotRequired[Any]
    """Its data: any JSON, which is kept as you write it. The content type is then `application/json`. Give either this
    or `data_base64`, or neither for an item without data.
    """

    data_base64: NotRequired[str]
    """Its data, any bytes up to 1 MiB, in base64 (RFC 4648, section 4)."""

    declared: NotRequired[JobDeclaration]
    """For a job of a task: what its producer declares of that task."""

    delay_ms: NotRequired[int]
    """The item is not delivered before this time has passed, in ms. The default is 0."""

    due_at: NotRequired[str]
    """The item is not delivered before this time, such as `2026-12-24T08:00:00+01:00`."""

    expires_in_ms: NotRequired[int]
    """Time to live: if the item is not completed within this time, in ms, it is dead-lettered. This must be later than
    it is due.
    """

    group: NotRequired[KeyValues]
    """The key values of the item group that it joins. The group must exist, and must not be sealed."""

    group_index: NotRequired[int]
    """Its position among the results of its group. If the group has the same item at this index, nothing is added, so a
    fan-out can be repeated. By default, it is one more than the highest index so far.
    """

    idempotency_key: NotRequired[str]
    """Deduplication: if you enqueue with the same key again within ten minutes, the response has the first item, and
    nothing is added. With other key values or data, the item is refused. At most 256 bytes.
    """

    if_failed: NotRequired[IfFailed]
    """What happens if a dependency fails. The default is `give_up`."""

    in_order: NotRequired[bool]
    """Whether the items of a channel are processed in strict FIFO order: one at a time, and if one fails, the others
    wait until it is retried.
    """

    key_values: KeyValues
    """The key values of its channel. The channel is created with its first item."""

    lease_ms: NotRequired[int]
    """The lease of a delivery (visibility timeout), in ms."""

    max_attempts: NotRequired[Limit]
    """The retry limit: the number of deliveries before it is dead-lettered, at least 1, or `"unlimited"`."""

    max_runtime_ms: NotRequired[int]
    """Timeout: the longest time that one attempt may take, in ms, whatever its heartbeats say. Then it fails, and its
    limits are freed. At least 100, or 0 for no timeout. An update of a queue that leaves it out keeps it.
    """

    on_failure: NotRequired[FailureHandler]
    """What is enqueued if it becomes a dead letter. It replaces the handler of its task or its queue."""

    once_per: NotRequired[CalendarPeriod]
    """Deduplication by period: adds the item only once in this period, however many callers enqueue it. If its channel
    has had such an item in the same hour, day, week or month, the response has that item, and nothing is added. It
    makes no difference whether it is done already.
    """

    postpone_max_ms: NotRequired[int]
    """Debounce: if this updates a delayed item, that item is postponed until this one would be due, but for no longer
    than this after the first one was added, in ms. So a burst of changes leads to one item. This makes the item
    updatable. Without it, an update never postpones an item.
    """

    priority: NotRequired[int]
    """Items with a larger priority go first."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    retry_position: NotRequired[Position]
    """Its new position in the channel if an attempt fails."""

    source: NotRequired[ItemSource]
    """Where the item comes from. The queue remembers the last position of each source for as long as it exists. If the
    item does not come after it, the queue has it already, and you get `ALREADY_ADDED`. If such an item is refused for
    another reason, those after it in the same request are not added either. `source_id` changes both.
    """

    source_created_at: NotRequired[str]
    """When the item was created in its `source`, such as `2026-12-24T08:00:00Z`. `delay_ms`, `expires_in_ms` and
    `once_per` count from then. An item that has expired already is dead-lettered.
    """

    source_id: NotRequired[str]
    """Identifies the item in its `source`, such as the primary key of a row. 1 to 128 bytes. With it, `ALREADY_ADDED`
    means that this very item was added, and a refusal blocks only the later items of its channel.
    """

    time_zone: NotRequired[str]
    """The time zone in which `once_per` starts and ends, such as `Europe/Berlin`. The default is `UTC`."""

    traceparent: NotRequired[str]
    """The trace to which the work on the item belongs, like the header `traceparent` of W3C Trace Context. Its worker
    gets it with the item. By default, this is the header `traceparent` of the request.
    """

    updatable: NotRequired[bool]
    """If another item comes into its channel while it waits, that item replaces it."""

    weight: NotRequired[int]
    """How much one delivery counts under the limits, at least 1. For example, the number of GPUs that a job needs."""


EnqueueResult: TypeAlias = 'EnqueueReply | ItemError'
"""The result for one item of a batch. A refused item has only `error`."""


EnqueueStatus: TypeAlias = Literal["created", "updated", "duplicate"]
"""Whether an item was created or updated, or existed already."""


class EraseRequest(TypedDict):
    """Starts or continues an erasure."""

    dry_run: NotRequired[bool]
    """Only count what would be erased."""

    key_values: KeyValues
    """Exactly one pair. Everything whose key values have it is erased."""

    now: NotRequired[bool]
    """Let the nodes scrub their disks at once, instead of within ten minutes."""

    request_id: NotRequired[str]
    """Idempotency key: a retry with the same id is not applied twice."""

    resume_token: NotRequired[str]
    """The `resume_token` of the previous response."""


class ErasedCounts(TypedDict):
    """What an erasure has removed."""

    channels: int
    """Channels with metadata or taints."""

    dead_letters: int
    """Dead letters, archived ones included."""

    item_groups: int
    """Item groups."""

    items: int
    """Waiting, delayed and running items."""

    limit_usage: int
    """Counters, holds, and the usage of rate limits."""

    other: int
    """Entries of histories and of the journal, metrics, pauses, caches and recorded responses."""

    records: int
    """Records of attempts and of finished items, with their results and logs."""

    schedules: int
    """Schedules."""

    unreadable_records: int
    """Records of any value that no node could read any more, and that may have had this one."""


class Erasure(TypedDict):
    """The progress of an erasure."""

    erased: ErasedCounts
    """What this request and those before it have erased. In a dry run: what they would erase."""

    in_use: bool
    """Whether clients have added data with the value until the end. Stop them, and repeat the erasure."""

    kept: list[KeptResource]
    """What names the value and stays, as far as this request has seen it. At most 100 entries."""

    resume_token: NotRequired[str]
    """Present until the erasure is complete. Send the request again with this token, to any node."""

    scrub: NotRequired[int]
    """The number of the scrub that removes the data from the disks. Present once the erasure is complete, except in a
    dry run.
    """

    waits_for: NotRequired[str]
    """The space or the partition whose move the erasure waits for."""


ErrorCode: TypeAlias = Literal[
    "INVALID_JSON",
    "INVALID_FIELD",
    "OUT_OF_BOUNDS",
    "JSON_TOO_DEEP",
    "INVALID_KEY_VALUES",
    "RESERVED_KEY",
    "INVALID_NAME",
    "INVALID_ID",
    "INVALID_PARAMETER",
    "INVALID_QUERY",
    "PAGE_TOKEN_MISMATCH",
    "REQUEST_ID_MISMATCH",
    "REQUEST_ID_REUSED",
    "ROUTE_NOT_FOUND",
    "METHOD_NOT_ALLOWED",
    "REQUEST_TIMEOUT",
    "BODY_TOO_LARGE",
    "UNAUTHENTICATED",
    "FORBIDDEN",
    "HTTPS_REQUIRED",
    "HOST_NOT_ALLOWED",
    "ORIGIN_NOT_ALLOWED",
    "UNSUPPORTED_MEDIA_TYPE",
    "REVISION_MISMATCH",
    "ALREADY_EXISTS",
    "KEY_VALUES_IMMUTABLE",
    "STILL_WAITING",
    "WAIT_CANCELLED",
    "LOCK_HELD",
    "LOCK_NOT_FOUND",
    "LOCK_NOT_HELD",
    "STALE_TOKEN",
    "LOCK_MODE_MISMATCH",
    "LOCK_UPGRADE_DEADLOCK",
    "DUPLICATE_LOCK",
    "TOO_MANY_LOCKS",
    "SESSION_EXPIRED",
    "LIMIT_REACHED",
    "RULE_NOT_FOUND",
    "OVERRIDE_NOT_FOUND",
    "COUNTER_NOT_FOUND",
    "HOLD_NOT_FOUND",
    "OVERRIDE_NOT_NARROWER",
    "COUNTER_UNDERFLOW",
    "COUNTER_OVERFLOW",
    "TOO_MANY_RULES",
    "TOO_MANY_QUEUES",
    "QUEUE_NOT_FOUND",
    "QUEUE_DELETING",
    "QUEUE_FULL",
    "BACKLOG_FULL",
    "QUEUE_DRAINING",
    "CHANNEL_NOT_FOUND",
    "APP_NOT_FOUND",
    "ITEM_GROUP_NOT_FOUND",
    "ITEM_GROUP_CONFLICT",
    "QUEUE_HAS_DEPENDENCIES",
    "SCHEDULE_NOT_FOUND",
    "TOO_MANY_SCHEDULES",
    "ALREADY_ADDED",
    "EARLIER_ITEM_REFUSED",
    "POSITION_PASSED",
    "TOO_MANY_SOURCES",
    "IDEMPOTENCY_KEY_REUSED",
    "ITEM_NOT_FOUND",
    "STALE_LEASE",
    "ITEM_CANCELLED",
    "PAUSE_NOT_FOUND",
    "RULES_ARE_SHARED",
    "TOO_MANY_PAUSES",
    "TAINT_NOT_FOUND",
    "TOO_MANY_TAINTS",
    "TOO_MUCH_METADATA",
    "SPACE_NOT_FOUND",
    "SPACE_DELETING",
    "TOO_MANY_SPACES",
    "NODE_NOT_FOUND",
    "GROUP_NOT_FOUND",
    "LAST_NODE",
    "CANNOT_LEAD",
    "CANNOT_RESTART",
    "CHANGE_PENDING",
    "NODE_REMOVED",
    "CLUSTER_REPLACED",
    "BACKUP_NOT_FOUND",
    "BACKUP_UNREADABLE",
    "BACKUP_STORAGE_FAILED",
    "PARTITION_KEY_MISSING",
    "ACROSS_PARTITIONS",
    "PARTITION_CONFLICT",
    "IDENTITY_NOT_FOUND",
    "INVALID_GRANT",
    "NO_ADMINISTRATOR",
    "RIGHTS_CHANGED",
    "QUOTA_REACHED",
    "TOO_MANY_WAITERS",
    "OVERLOADED",
    "SHUTTING_DOWN",
    "DISK_FULL",
    "MEMORY_FULL",
    "STORAGE_FAILED",
    "NOT_LEADER",
    "NO_QUORUM",
    "NO_LEADER",
    "OUTCOME_UNKNOWN",
    "INTERNAL",
]
"""A stable error code. Its page says what it means and what to do."""


class ExplainRequest(TypedDict):
    """Asks whether an increment would succeed, and why. It changes nothing."""

    amount: NotRequired[int]
    """The amount, at least 1. The default is 1."""

    costs: NotRequired[Mapping[str, int]]
    """The costs of the increment, by unit."""

    key_values: KeyValues
    """The counter. It may have the key `_willow_queue_name`, to ask about the items of a queue. With
    `_willow_queue_waiting`, the question is whether another item may wait.
    """

    rules: NotRequired[list[UnsavedRule]]
    """Rules that you want to try out, at most 100. They are not stored. If one has the name of a stored rule, it
    replaces that rule in this response.
    """


class Explanation(TypedDict):
    """Whether an increment would succeed, and why."""

    allowed: bool
    """Whether an increment would succeed."""

    denied_by: list[Blocking]
    """Every limit that would refuse the increment."""

    revision: int
    """The revision of the data behind this response."""

    rules: list[RuleExplanation]
    """One entry for each rule that has a key in common with the counter, in the order of their names. At most 1000
    rules, and 1 MiB of key values.
    """

    truncated: bool
    """True if there are more rules than the list may have. `denied_by` is complete in any case."""


class ExtendRequest(TypedDict):
    """Renews an item's lease."""

    lease_ms: NotRequired[int]
    """The new lease, in ms from now. By default, it is as long as the lease was."""

    lease_token: LeaseToken
    """The lease token of the delivery."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class Facet(TypedDict):
    """A key that some matches have."""

    count: int
    """How many matches have it."""

    key: str
    """The key."""

    types: list[ValueType]
    """The types of its values."""

    values: list[FacetValue]
    """The most frequent values. Those with more than about 250 bytes are left out."""

    values_count: NotRequired[int]
    """How many different values it has. Absent if this is not known exactly."""


class FacetValue(TypedDict):
    """A value that some matches have."""

    count: int
    """How many matches have it."""

    value: Any
    """The value."""


class FacetsReply(TypedDict):
    """The keys and values of the matches."""

    facets: list[Facet]
    """The keys that most matches have come first. At most 50."""

    is_estimate: NotRequired[bool]
    """Whether only a sample was counted, because there are too many matches. Then the numbers are estimates, and rare
    values may be missing. Absent if everything was counted.
    """

    total: int
    """The number of matches."""


class FacetsRequest(TypedDict):
    """Asks which keys and values the matches of a query have."""

    key: NotRequired[str]
    """Only this key. It can also be a field, such as `_willow_state`."""

    limit: NotRequired[int]
    """The maximum number of values of each key. The default is 10."""

    prefix: NotRequired[str]
    """With `key`: only resources where its value is a string that starts with this. Without `key`: only keys that start
    with this.
    """

    query: NotRequired[Query | str]
    """Which resources to look at. Leave it out for all. Its order, `limit` and `page_token` do not matter."""


class Facts(TypedDict):
    """Facts of a `Problem`. The code decides which of them are present."""

    advice: NotRequired[str]
    """What to do. The fields, headers and endpoints of the API in it are in backticks, such as `` `wait_ms` `` and ``
    `POST /v1/queues` ``. So a client can show the names that its callers use for them.
    """

    available: NotRequired[int]
    """How much you can subtract from the counter."""

    bounds: NotRequired[str]
    """What the field may be, such as `1 to 1000`."""

    circle: NotRequired[Chain]
    """The request was refused without waiting, because it would deadlock. The cycle starts with what the request wants,
    and ends with its caller.
    """

    current_revision: NotRequired[int]
    """The current revision of the resource."""

    denied_by: NotRequired[list[Blocking]]
    """Every limit that does not have enough capacity."""

    existing: NotRequired[Id]
    """The conflicting resource."""

    field: NotRequired[str]
    """The field, parameter or header that is wrong. It is a path, such as `items[3].key_values`."""

    holders: NotRequired[list[Holder]]
    """Who holds the lock."""

    item: NotRequired[Id]
    """The item concerned."""

    leader: NotRequired[int]
    """The leader."""

    lock: NotRequired[Id]
    """The lock concerned."""

    max_bytes: NotRequired[int]
    """The maximum number of bytes that a body may have, or that the queue may hold."""

    max_items: NotRequired[int]
    """The maximum number of items that the queue may hold."""

    position: NotRequired[int]
    """The position in the wait queue that the caller had, or would have had."""

    reason: NotRequired[str]
    """What has happened, without what to do. It comes with `advice`, and `detail` has both."""

    retry_after_ms: NotRequired[int]
    """The time after which a retry may succeed, in ms. The header `Retry-After` has the same time in seconds, rounded
    up.
    """


class FailedAttempt(TypedDict):
    """An attempt that has failed."""

    attempt: int
    """Its number. Numbers start again after a redrive."""

    consumer: NotRequired[str]
    """The name of its worker."""

    ended_at: str
    """When it failed, such as `2026-12-24T08:00:00Z`."""

    reason: NotRequired[str]
    """Why it failed."""

    traceback: NotRequired[str]
    """Its traceback. Only the latest one is kept. It comes with the data of the item."""

    worked_ms: int
    """How long it took, in ms."""


class FailureHandler(TypedDict):
    """The item that is enqueued, exactly once, when another one becomes a dead letter. It has the same data and the same
    key values, and its delivery has `failure`. Without `task` and `queue`, there is no handler.
    """

    queue: NotRequired[str]
    """The name of its queue. The default is that of the failed item."""

    task: NotRequired[str]
    """Its value of the key `task`. The default is that of the failed item."""


Fair: TypeAlias = 'str | WeightedFair'
"""A key, or `metadata.` and a metadata key. Use an object to give weights to some of its values."""


class FairWeight(TypedDict):
    """How many turns in a row a value has."""

    value: Value
    """The value."""

    weight: int
    """The number of its turns. All other values have one."""


class Figures(TypedDict):
    """Counts and latencies of some attempts or jobs."""

    cancelled: int
    """How many were cancelled, purged or superseded."""

    completed: int
    """How many have succeeded."""

    failed: int
    """How many have become dead letters."""

    first_failure_ago_ms: NotRequired[int]
    """The time since the first failure, in ms."""

    last_failure_ago_ms: NotRequired[int]
    """The time since the last failure, in ms."""

    last_failure_item: NotRequired[Id]
    """The item that failed last."""

    retried: int
    """How many failed attempts were not the last of their job."""

    run: NotRequired[Percentiles]
    """How long they ran. Absent if none has started."""

    total: int
    """How many there are in all."""

    unfinished: NotRequired[int]
    """How many are waiting, delayed or in flight. Only jobs can be unfinished."""

    wait: NotRequired[Percentiles]
    """How long they waited for a worker. Absent if none has started."""


Filter = TypedDict(
    "Filter",
    {
        # All of these must be true.
        "and": "NotRequired[list[Filter]]",
        # This must be false.
        "not": "NotRequired[Filter]",
        # At least one of these must be true.
        "or": "NotRequired[list[Filter]]",
        # Tests for the values of keys. All of them must be true.
        "where": "NotRequired[Mapping[str, Tests]]",
    },
)
"""A part of a filter. All its fields must be true."""


class FinishLoginRequest(TypedDict):
    """Finishes a login."""

    answer: str
    """The query string (after the `?`) of the URL to which the browser was redirected."""

    attempt: str
    """The value that was returned when the login started."""


class FinishedItem(TypedDict):
    """An item that has ended, with its input and its result."""

    after_groups: NotRequired[list[KeyValues]]
    """The item groups that it depends on. Their results are kept until it has finished."""

    age_ms: int
    """The time from its enqueue to its end, in ms."""

    attempts: int
    """The number of its attempts."""

    consumer: NotRequired[str]
    """The worker of its last attempt."""

    content_type: str
    """The content type of its data."""

    costs: NotRequired[Mapping[str, int]]
    """What it counts under rules with a unit."""

    data: NotRequired[Any]
    """Its data, if that is JSON."""

    data_base64: NotRequired[str]
    """Its data otherwise."""

    data_bytes: int
    """The length of its data."""

    data_error: NotRequired[str]
    """Why its data or its traceback cannot be read."""

    ended_ago_ms: int
    """The time since its end, in ms."""

    failed_attempts: NotRequired[list[FailedAttempt]]
    """Its last 10 failed attempts, oldest first."""

    group: NotRequired[KeyValues]
    """The key values of its item group."""

    group_index: NotRequired[int]
    """Its index in that group."""

    id: Id
    """Its id."""

    key_values: KeyValues
    """Its key values."""

    output: NotRequired[Any]
    """Its result."""

    output_bytes: int
    """The length of its result."""

    output_error: NotRequired[str]
    """Why its result is missing, although it had one."""

    progress: NotRequired[str]
    """The last progress that a worker has reported."""

    reason: NotRequired[str]
    """Why it was dead-lettered."""

    result: WorkResult
    """How it ended: `done`, `dead` or `cancelled`."""

    used: NotRequired[Mapping[str, int]]
    """What its last attempt has reported as used."""

    worked_ms: int
    """How long its last attempt took, in ms."""


class ForceReleaseReply(TypedDict):
    """A lock was force-released."""

    holders: int
    """How many sessions have lost it."""


class GetItemGroupRequest(TypedDict):
    """Reads an item group."""

    key_values: KeyValues
    """The key values of the group."""

    wait_ms: NotRequired[int]
    """How long to wait for its end, in ms, at most 60000. With 0, the default, the request does not wait."""


class Grant(TypedDict):
    """A set of permissions. Grants are additive, and nothing is allowed without one."""

    allow: list[str]
    """Permissions such as `locks.use`, and roles: `admin`, `operator`, `reader`, `worker`, `producer`, `gateway`."""

    queues: NotRequired[list[str]]
    """Only these queues. Then the grant applies to nothing else."""

    reserved_keys: NotRequired[list[str]]
    """Only for `reserved_keys.set`: which reserved keys may be set. Each entry is a prefix, such as `_ci_`. Without
    this, it is all of them.
    """

    space: NotRequired[str]
    """The space. Without this, the grant is for all spaces, and for the cluster."""

    where: NotRequired[str]
    """Only resources with these key values: up to 8 keys, joined by `and`, each with `=`, `in`, `prefix` or `exists`."""


GrantEnd: TypeAlias = Literal["held", "released", "expired", "forced"]
"""How a grant of a lock has ended."""


class ClusterGroup(TypedDict):
    """A Raft group."""

    availability: NotRequired[Availability]
    """Whether it can commit, and has all its replicas. Older servers omit this and the following fields."""

    committed_index: int
    """Last entry that any node knows to be committed."""

    id: int
    """Its id."""

    leader: NotRequired[int]
    """Its leader. Absent if no reachable node reports that it is the leader. `availability` says whether it can commit."""

    learners: NotRequired[list[int]]
    """The nodes that follow it without a vote, because they are catching up."""

    live_replicas: NotRequired[int]
    """How many of its voters respond, can write, are not in repair, and follow the leader."""

    name: str
    """What it stores: `catalogue` (the lists of nodes, groups and spaces), `data` (the space `default`, and all others
    that were not isolated), or the name of a space that was isolated.
    """

    reason: NotRequired[str]
    """Why it is `degraded` or `unavailable`."""

    replicas: NotRequired[int]
    """How many replicas it should have."""

    term: int
    """The newest term that any node is in."""

    voters: NotRequired[list[int]]
    """The nodes that vote in it, according to its leader. If there is none, according to the node with the newest term.
    If none of its nodes responds, according to the catalogue.
    """


class GroupDependent(TypedDict):
    """An item that depends on an item group."""

    item: Id
    """Its id."""

    queue: str
    """The name of its queue."""


class GroupMember(TypedDict):
    """A member of an item group. It has either `result` or `state`."""

    index: int
    """Its index."""

    item: Id
    """Its id."""

    key_values: KeyValues
    """Its key values."""

    output: NotRequired[Any]
    """Its result."""

    output_error: NotRequired[str]
    """Why its result is missing, although it had one."""

    queue: str
    """The name of its queue."""

    reason: NotRequired[str]
    """Why it last failed, unless it has succeeded since."""

    result: NotRequired[WorkResult]
    """How it has ended: `done`, `dead` or `cancelled`."""

    state: NotRequired[ItemState]
    """Its state, if it has not ended."""


class HashRange(TypedDict):
    """Consecutive hashes that one partition has."""

    first: int
    """The first hash."""

    partition: int
    """The index of the partition."""


class HealthReply(TypedDict):
    """The response of `/livez` and `/readyz`."""

    reason: NotRequired[str]
    """If it does not: why, and what to do."""

    status: HealthState
    """Whether it accepts writes."""


HealthState: TypeAlias = Literal["starting", "ready", "read_only", "stopping", "unreachable"]
"""Whether a node accepts writes."""


class HeartbeatHoldRequest(TypedDict):
    """Renews a hold."""

    hold: Id
    """Which hold."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    ttl_ms: NotRequired[int]
    """The new lease, in ms. By default, it is as long as before."""


class HeldLockRequest(TypedDict):
    """The body of `heartbeat`, `release` and `downgrade`."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    session: SessionId
    """The session that holds the lock."""

    token: NotRequired[int]
    """The fencing token of the lock. If the session does not hold the lock with this token, the request is refused."""


class HistoryCounts(TypedDict):
    """How many entries a history has in each group."""

    groups: list[HistoryGroup]
    """The groups, the largest first."""

    others: int
    """How many entries are in all other groups together."""


class HistoryEntry(TypedDict):
    """A finished attempt. If an item is retried, each attempt has an entry."""

    age_ms: NotRequired[int]
    """The time from the enqueue until the work ended, in ms. It includes delays, dependencies and earlier attempts.
    Absent in entries that an older server recorded.
    """

    attempt: int
    """Which attempt it was, from 1."""

    consumer: NotRequired[str]
    """The name of the worker, if it gave one."""

    costs: NotRequired[Mapping[str, int]]
    """The costs of the item."""

    ended_ago_ms: int
    """When the work ended, in ms before now."""

    item: Id
    """The item."""

    key_values: KeyValues
    """The key values of its channel."""

    output: NotRequired[Any]
    """The result that the worker returned."""

    progress: NotRequired[str]
    """The last progress that the worker reported, such as a link to its log."""

    reason: NotRequired[str]
    """Why it failed, if the worker said so."""

    result: WorkResult
    """How the work ended."""

    used: NotRequired[Mapping[str, int]]
    """What its worker has reported as used."""

    waited_ms: int
    """How long the item had waited since it was due, in ms."""

    worked_ms: int
    """How long the worker had the item, in ms."""


class HistoryGroup(TypedDict):
    """Entries of a history with the same values."""

    count: int
    """The number of entries."""

    values: Mapping[str, Any]
    """The values by key. Keys that the entries do not have are left out."""

    worked_ms: int
    """How long the work took in total, in ms."""


class HoldGrant(TypedDict):
    """A hold as its owner sees it."""

    expires_in_ms: int
    """The time left until its lease expires, in ms."""

    id: Id
    """Its id. Keep it secret, because any client that knows it can renew or release the hold."""


class HoldSpec(TypedDict):
    """The lease of a hold."""

    ttl_ms: int
    """The length of the lease, in ms."""


class Holder(TypedDict):
    """A holder of a lock, in its public form."""

    depth: int
    """How many times it has acquired the lock without releasing it."""

    expires_in_ms: int
    """The time left until its lease expires, in ms."""

    held_for_ms: int
    """How long it has held the lock, in ms."""

    max_permits: NotRequired[int]
    """For a semaphore: how many permits it has."""

    mode: LockMode
    """How it holds the lock."""

    owner: NotRequired[str]
    """The name that it gave itself."""

    permits: NotRequired[int]
    """For a semaphore: how many permits are held."""

    token: int
    """Its fencing token."""


Id: TypeAlias = str
"""128 bits, written as a lower-case UUID."""


class Identity(TypedDict):
    """An identity."""

    certificates: NotRequired[list[str]]
    """Names of client certificates that authenticate this identity."""

    changed_ago_ms: int
    """How long ago, in ms."""

    changed_by: str
    """Who changed it last. Empty if access control was off."""

    claims: NotRequired[list[Claims]]
    """Signed tokens that authenticate this identity."""

    grants: list[Grant]
    """What it may do."""

    name: str
    """Its name."""

    pending_groups: NotRequired[list[int]]
    """Only in the response to a change: Raft groups that could not be reached. In these groups, an unreachable node may
    still honour the revoked permissions.
    """

    person: NotRequired[Person]
    """Only for a person who has logged in. Their tokens are their logins, and their grants are those of their groups."""

    quotas: Quotas
    """Its quotas."""

    tokens: NotRequired[list[TokenInfo]]
    """Its tokens."""


class IdentityWithToken(TypedDict):
    """An identity with a new token. The token cannot be retrieved again."""

    name: str
    """The name of the identity."""

    token: NotRequired[str]
    """The token. Absent if the identity has other credentials."""


IfFailed: TypeAlias = Literal["give_up", "continue"]
"""What happens to an item if one of its dependencies fails, that is, is dead-lettered or cancelled."""


IfMissed: TypeAlias = Literal["add_one", "add_each", "skip"]
"""What happens if the cluster was unavailable at a due time."""


IfOverlapping: TypeAlias = Literal["enqueue", "skip"]
"""What happens if the previous item of a schedule is still waiting or running at a due time."""


class IncrementReply(TypedDict):
    """The counter was incremented."""

    counter: Counter
    """The counter."""

    hold: NotRequired[HoldGrant]
    """The hold, if you asked for one."""

    shadow_denied_by: list[Blocking]
    """Rules in the mode `shadow` that would have refused the request."""


class IncrementRequest(TypedDict):
    """Adds to a counter if every limit allows it."""

    amount: NotRequired[int]
    """The amount, at least 1. The default is 1."""

    costs: NotRequired[Mapping[str, int]]
    """What it counts under rules with a unit, such as `{"tokens": 1500}`. At most 8 units, each from 0 to 10^12."""

    hold: NotRequired[HoldSpec]
    """Binds the amount to a lease. When the lease expires, the amount is released."""

    key_values: KeyValues
    """Which counter."""

    owner: NotRequired[str]
    """With `hold`: a name for the holder, shown to others. At most 256 bytes."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    wait_ms: NotRequired[int]
    """The timeout: how long to wait for capacity under the limits, in ms. With 0, the default, the request does not
    wait.
    """


class InnerAnswer(TypedDict):
    """The response to one request of a batch."""

    body: Any
    """Its response, or a problem if the status is 400 or more."""

    status: int
    """The status that the request would have had alone."""


class InnerCall(TypedDict):
    """One request of a batch. Its method is `POST`."""

    body: NotRequired[Any]
    """Its body."""

    path: str
    """Its path, without a space, such as `/v1/locks`."""

    request_id: NotRequired[str]
    """The same as its header `Idempotency-Key`."""

    traceparent: NotRequired[str]
    """The same as its header `traceparent`."""


class IsolateQueueRequest(TypedDict):
    """Gives a queue its own space and dedicated nodes."""

    copy_rules: NotRequired[bool]
    """Some rules may count the items of the queue together with others. This gives the queue its own copies, so that it
    can use each of these limits alone. Without this, such rules prevent the move.
    """

    nodes: NotRequired[list[int]]
    """The ids of 1 to 7 nodes. Three survive the failure of one. Without this, Willow chooses the three nodes that have
    the fewest groups.
    """

    request_id: NotRequired[str]
    """Idempotency key: a retry with the same id is not applied twice."""

    space: NotRequired[str]
    """The name of the new space. By default, it has the name of the queue."""


class IsolateSpaceRequest(TypedDict):
    """Gives a space dedicated nodes."""

    nodes: NotRequired[list[int]]
    """The ids of 1 to 7 nodes. Three survive the failure of one. Without this, Willow chooses the three nodes that have
    the fewest groups.
    """

    request_id: NotRequired[str]
    """Idempotency key: a retry with the same id is not applied twice."""


class IsolateValueRequest(TypedDict):
    """Gives one value of the partition key a partition and a Raft group of its own."""

    key_values: KeyValues
    """The partition key with the value."""

    nodes: NotRequired[list[int]]
    """The ids of 1 to 7 nodes. Without this, Willow chooses the three nodes that have the fewest groups."""

    request_id: NotRequired[str]
    """Idempotency key: a retry with the same id is not applied twice."""


class Issuer(TypedDict):
    """An issuer of signed tokens."""

    audience: str
    """The claim `aud` that tokens for this cluster have."""

    keys_url: NotRequired[str]
    """Where its public keys are. Absent if they are stored in the cluster."""

    name: str
    """Its name."""

    url: str
    """The claim `iss` of its tokens."""


class ItemInfo(TypedDict):
    """An item in its public form, without its lease token."""

    after: NotRequired[list[Id]]
    """Its dependencies: the items that must finish before it is due."""

    after_groups: NotRequired[list[KeyValues]]
    """The item groups that it depends on. Their results are kept until it has finished."""

    age_ms: int
    """The time since it was enqueued, in ms."""

    attempts: int
    """How many times it was delivered."""

    backoff: Backoff
    """The retry backoff: the delay between two attempts."""

    cancelled: NotRequired[bool]
    """Whether the work on it was cancelled. The worker that holds it is notified by its next request for the item, and
    then the item is gone.
    """

    channel: Id
    """Its channel."""

    checkpoint: NotRequired[Any]
    """The last state that a worker has saved. It comes with the data."""

    consumer: NotRequired[str]
    """The worker that holds it."""

    content_type: str
    """The content type of the data."""

    copy_of: NotRequired[Id]
    """The item that it was restored from, as by `willow cluster restore --queue`."""

    costs: NotRequired[Mapping[str, int]]
    """What it counts under rules with a unit."""

    data: NotRequired[Any]
    """Its data, if it is JSON. Lists contain data only if you ask for it by `data=true`."""

    data_base64: NotRequired[str]
    """Its data in base64, if it is not JSON."""

    data_bytes: int
    """Size of the data."""

    data_error: NotRequired[str]
    """Why its data is absent although it was requested, for example because it is damaged on all nodes."""

    death: NotRequired[Death]
    """Why it was dead-lettered."""

    declared: NotRequired[JobDeclaration]
    """With its data: the `fields`, the `schema` and the `defaults` that its producer has declared."""

    due_in_ms: NotRequired[int]
    """The time until it can be delivered, in ms. A dead letter has it if it was not due yet when a dependency failed."""

    expires_in_ms: NotRequired[int]
    """The time until it expires, in ms."""

    failed_attempts: NotRequired[list[FailedAttempt]]
    """Its last 10 failed attempts, oldest first."""

    failure: NotRequired[JobFailure]
    """If it is a failure handler: the item that has failed."""

    front: NotRequired[bool]
    """True if it was moved to the front of its queue, and waits there."""

    group: NotRequired[KeyValues]
    """The key values of its item group."""

    group_index: NotRequired[int]
    """Its index in that group."""

    id: Id
    """Its id."""

    if_failed: NotRequired[IfFailed]
    """What happens if a dependency fails. Absent for `give_up`."""

    in_order: NotRequired[bool]
    """Whether the items of its channel are processed in strict FIFO order."""

    key_values: KeyValues
    """The channel's key values."""

    last_progress: NotRequired[str]
    """The last progress that an earlier attempt has reported."""

    lease_expires_in_ms: NotRequired[int]
    """The time left until its lease expires, in ms."""

    lease_ms: int
    """The lease of a delivery (visibility timeout), in ms."""

    max_attempts: Limit
    """After this many deliveries, it is dead-lettered."""

    max_runtime_ms: NotRequired[int]
    """The longest time that one attempt may take, in ms."""

    on_failure: NotRequired[FailureHandler]
    """Its own failure handler."""

    priority: int
    """Its priority."""

    progress: NotRequired[str]
    """The progress that the worker reported."""

    queue: NotRequired[str]
    """The name of its queue. Only where it is named as a dependency."""

    reason: NotRequired[str]
    """The reason for its last failure."""

    retry_position: Position
    """Its new position in the channel if an attempt fails."""

    revision: int
    """The revision of its data. Newer data has a larger one."""

    state: ItemState
    """Its state."""

    traceparent: NotRequired[str]
    """The trace to which the work on it belongs, like the header `traceparent` of W3C Trace Context."""

    updatable: bool
    """Whether a newer item replaces it while it waits."""

    version: NotRequired[str]
    """The version of the worker that has it."""

    waited_ms: NotRequired[int]
    """How long it has waited since it was due, in ms. If it is in flight, this is how long it had waited before."""

    weight: int
    """How much it counts under the limits."""

    worked_ms: NotRequired[int]
    """How long its worker has held it, in ms."""


class ItemCounts(TypedDict):
    """How many items are in each state."""

    delayed: int
    """They are not due yet."""

    in_flight: int
    """A worker holds them, and the lease has not expired."""

    waiting: int
    """They can be delivered."""


class ItemDefaults(TypedDict):
    """Options for the items of a queue that do not set them. If the queue does not set them either, items are not
    `updatable`, have 5 `max_attempts`, a lease of 30 s, `priority` 0 and `weight` 1, and go to the `back` when they
    fail. Responses contain all options.
    """

    backoff: NotRequired[Backoff]
    """The retry backoff: the delay between two attempts."""

    in_order: NotRequired[bool]
    """Whether the items of a channel are processed in strict FIFO order: one at a time, and if one fails, the others
    wait until it is retried.
    """

    lease_ms: NotRequired[int]
    """The lease of a delivery (visibility timeout), in ms."""

    max_attempts: NotRequired[Limit]
    """The retry limit: the number of deliveries before it is dead-lettered, at least 1, or `"unlimited"`."""

    max_runtime_ms: NotRequired[int]
    """Timeout: the longest time that one attempt may take, in ms, whatever its heartbeats say. Then it fails, and its
    limits are freed. At least 100, or 0 for no timeout. An update of a queue that leaves it out keeps it.
    """

    priority: NotRequired[int]
    """Items with a larger priority go first."""

    retry_position: NotRequired[Position]
    """Its new position in the channel if an attempt fails."""

    updatable: NotRequired[bool]
    """If another item comes into its channel while it waits, that item replaces it."""

    weight: NotRequired[int]
    """How much one delivery counts under the limits, at least 1. For example, the number of GPUs that a job needs."""


class ItemError(TypedDict):
    """Why one item of a batch was refused."""

    error: Problem
    """Why."""


class ItemExplanation(TypedDict):
    """Why an item is not in flight."""

    ahead: NotRequired[ItemsAhead]
    """How many items are delivered before it. Absent if it does not wait."""

    channel: NotRequired[ChannelExplanation]
    """Why workers get no items from its channel. Absent for a dead letter, which has left its channel."""

    item: ItemInfo
    """The item, without its data."""


class ItemGroup(TypedDict):
    """An item group."""

    age_ms: int
    """The time since its creation, in ms."""

    cancelled: int
    """Members that were cancelled or purged, or whose queue was deleted."""

    dependents: NotRequired[list[GroupDependent]]
    """Up to 10 of the unfinished items and dead letters that depend on it. Empty if you may not see all items."""

    done: int
    """Members that have succeeded."""

    ended_ago_ms: NotRequired[int]
    """The time since its end, in ms."""

    failed: int
    """Members that were dead-lettered."""

    id: Id
    """Its id."""

    keep_ms: int
    """How long it is kept after its last change, in ms."""

    key_values: KeyValues
    """Its key values."""

    merge: NotRequired[GroupDependent]
    """The merge, if it is a map that has one."""

    on_failure: OnFailure
    """What happens if a member is dead-lettered or cancelled."""

    pending: int
    """Members that have not ended."""

    sealed: bool
    """Whether it accepts no more members."""

    state: ItemGroupState
    """Its state."""

    total: int
    """The number of its members."""


class ItemGroupRequest(TypedDict):
    """Names the item group to cancel, to retry or to delete."""

    key_values: KeyValues
    """The key values of the group."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class ItemGroupResults(TypedDict):
    """A page of the members of an item group, in the order of their indexes."""

    items: list[GroupMember]
    """The members."""

    next_page_token: NotRequired[str]
    """Pass it as `page_token` for the next page. Absent on the last one."""


class ItemGroupResultsRequest(TypedDict):
    """Reads a page of the members of an item group."""

    key_values: KeyValues
    """The key values of the group."""

    limit: NotRequired[int]
    """The most members. The default is 100. With large results, a page has fewer."""

    page_token: NotRequired[str]
    """The `next_page_token` of the previous page."""

    result: NotRequired[WorkResult]
    """Only the members that have ended in this way. `failed` means `dead` here."""


ItemGroupState: TypeAlias = Literal["open", "running", "cancelling", "done", "failed", "cancelled", "deleting"]
"""The state of an item group."""


class ItemResult(TypedDict):
    """The result of an item, or its progress."""

    ended: bool
    """Whether the work has finished permanently. If not, poll again."""

    output: NotRequired[Any]
    """The result that the worker returned."""

    output_error: NotRequired[str]
    """Why there is no `output`, although the worker returned one: it was too large, or could not be encoded."""

    progress: NotRequired[str]
    """The progress of the work."""

    reason: NotRequired[str]
    """Why the work has failed."""

    result: NotRequired[WorkResult]
    """How the work has ended."""

    revision: NotRequired[int]
    """The revision of the data that was worked on. If it is larger than that of your data, newer data has replaced
    yours.
    """

    state: NotRequired[ItemState]
    """The state of the item, as long as the work has not finished."""


class ItemSource(TypedDict):
    """The position of an item in the system from which it comes, such as a table or a log. It provides deduplication:
    nothing is added twice, however often and however late it is sent again.
    """

    name: str
    """The name of the source, which you choose. 1 to 128 bytes. Identities do not share their sources."""

    position: int
    """The position of the item in it. Later items have higher positions, and there can be gaps."""


class ItemStart(TypedDict):
    """When an item will start. It has either `estimate` or `unknown`."""

    ahead: NotRequired[int]
    """How many of the items that wait now start before it, and could go to the same workers. Without an estimate, this
    is how many have their turn before it. Absent if it does not wait, or if too many are before it.
    """

    estimate: NotRequired[StartEstimate]
    """When a worker gets it."""

    item: Id
    """The item."""

    unknown: NotRequired[UnknownStart]
    """Why there is no estimate."""


class ItemStarts(TypedDict):
    """The estimated starts of some items."""

    items: list[ItemStart]
    """One result for each item, in the same order. Items that are gone have the reason `not_waiting`."""


class ItemStartsRequest(TypedDict):
    """Asks when some items will start."""

    items: list[Id]
    """The items."""


ItemState: TypeAlias = Literal["waiting", "delayed", "in_flight", "dead"]
"""The state of an item."""


class ItemsAhead(TypedDict):
    """How many waiting items are delivered before an item, if workers take the most urgent first. Items that a limit
    blocks count, too, but not those that are paused, or tainted for others. Only items that you may see are counted.
    """

    in_channel: int
    """Items of the same channel."""

    in_queue: int
    """Items of the whole queue, with those of the same channel."""

    more: bool
    """True if there are more. Willow counts at most 5,000."""


class JobInfo(TypedDict):
    """An item in any state. Once it has finished, this is its record, which the queue keeps for `keep_records_ms`."""

    after_groups: NotRequired[list[KeyValues]]
    """The item groups that it depends on."""

    age_ms: int
    """The time since it was enqueued, in ms."""

    archived: NotRequired[bool]
    """True for a dead letter that is on disk, because it exceeds `max_dead_letters`. It can still be redriven."""

    attempts: int
    """The number of its attempts."""

    consumer: NotRequired[str]
    """The worker of its current or last attempt."""

    content_type: str
    """The content type of its data."""

    copy_of: NotRequired[Id]
    """The item that it was restored from, as by `willow cluster restore --queue`."""

    costs: NotRequired[Mapping[str, int]]
    """What it counts under rules with a unit."""

    data: NotRequired[Any]
    """Its data, if that is JSON. Lists contain data only if you ask for it by `data=true`."""

    data_base64: NotRequired[str]
    """Its data in base64, if it is not JSON."""

    data_bytes: int
    """The length of its data."""

    data_error: NotRequired[str]
    """Why its data is absent although it was requested, for example because it is no longer kept."""

    death: NotRequired[Death]
    """Why it was dead-lettered. A dead letter that was deleted keeps it."""

    ended_ago_ms: NotRequired[int]
    """The time since its end, in ms. Absent if it is unfinished."""

    error: NotRequired[str]
    """The reason up to its first `: `, such as the type of an exception."""

    failed_attempts: NotRequired[list[FailedAttempt]]
    """Its last 10 failed attempts, oldest first."""

    failure: NotRequired[JobFailure]
    """If it is a failure handler: the item that has failed."""

    fields: NotRequired[list[str]]
    """The fields of the input that its producer has passed. Only with its data."""

    group: NotRequired[KeyValues]
    """The key values of its item group."""

    group_index: NotRequired[int]
    """Its index in that group."""

    id: Id
    """The id of the item."""

    key_values: KeyValues
    """Its key values."""

    output: NotRequired[Any]
    """Its result. It comes with the data."""

    output_bytes: int
    """The length of its result."""

    output_error: NotRequired[str]
    """Why its result is missing, although it had one."""

    priority: int
    """Its priority."""

    progress: NotRequired[str]
    """The last progress that a worker has reported."""

    reason: NotRequired[str]
    """The reason for its last failure."""

    state: JobState
    """Its state."""

    used: NotRequired[Mapping[str, int]]
    """What its last attempt has reported as used."""

    waited_ms: NotRequired[int]
    """How long it has waited since it was due, in ms. Once it has started, this is the wait before its last attempt."""

    worked_ms: NotRequired[int]
    """How long its current or last attempt took, in ms."""


class JobDeclaration(TypedDict):
    """What the producer of a job declares of its task. The settings apply only until the server has a declaration of
    that task.
    """

    backoff: NotRequired[Backoff]
    """The delay between two attempts."""

    defaults: NotRequired[str]
    """The producer's defaults of the fields that the data leaves out, as JSON text of at most 64 KiB. They are for
    workers that have none.
    """

    equivalent_data: NotRequired[str]
    """The data that another library version sends for the same job, of at most 64 KiB. A repeat with the same
    `idempotency_key` or group index and either form is a duplicate.
    """

    fields: NotRequired[list[str]]
    """The fields of the input that this job passes, as paths such as `page.lang`. A worker that does not know one of
    them declines the job.
    """

    lease_ms: NotRequired[int]
    """The lease of a delivery, in ms."""

    max_attempts: NotRequired[Limit]
    """The number of attempts of a job, at least 1, or `"unlimited"`."""

    max_runtime_ms: NotRequired[int]
    """The timeout of an attempt, in ms, or 0 for none."""

    on_failure: NotRequired[FailureHandler]
    """What is enqueued when a job becomes a dead letter."""

    schema: NotRequired[str]
    """Identifies the types of the input: the language, a colon, and a hash."""


class JobFailure(TypedDict):
    """The item whose failure a handler was enqueued for."""

    attempts: int
    """The number of its attempts."""

    death: Death
    """Why it was not retried."""

    item: Id
    """Its id."""

    queue: str
    """The name of its queue."""

    reason: NotRequired[str]
    """Why it has failed."""

    task: NotRequired[str]
    """Its value of the key `task`."""


class JobLogs(TypedDict):
    """What the attempts of a job have logged."""

    attempts: list[AttemptLog]
    """Its last 20 attempts that have ended, oldest first."""


JobState: TypeAlias = Literal[
    "waiting",
    "delayed",
    "in_flight",
    "dead",
    "done",
    "cancelled",
    "purged",
    "superseded",
]
"""The state of a job: an item that is unfinished or has a record."""


class KeptResource(TypedDict):
    """A setting or a lock that names an erased value. It stays, because its removal would change what other work may do."""

    kind: str
    """`rule`, `override`, `pause`, `taint`, `declared_schedule`, `lock` or `isolated_value`. Later versions may add
    others.
    """

    name: str
    """The name of a rule; the names of a rule and its override; the queue of a pause, a taint or a schedule; the id of a
    lock; or the index of a partition.
    """


class KeyCount(TypedDict):
    """How many pairs the key values may have. Give `min`, `max` or both."""

    max: NotRequired[int]
    """At most this many."""

    min: NotRequired[int]
    """At least this many."""


KeyValues: TypeAlias = 'Mapping[str, Value]'
"""1 to 32 keys with their values. Keys are 1 to 128 bytes. Keys that start with `_` are reserved: to set them, you need
the permission `reserved_keys.set`. Up to 7 of them do not count. Whether the wildcard `{"any": true}` is allowed
depends on the endpoint: only patterns (rules and overrides) may have it.
"""


class LastDue(TypedDict):
    """What happened at a due time."""

    item: NotRequired[Id]
    """The item that was added. Absent if none was."""

    not_added: NotRequired[str]
    """Why none was added."""

    was_due_at: str
    """The due time."""


class LeaderReply(TypedDict):
    """The leader of a group."""

    group: int
    """The group."""

    leader: int
    """Its leader."""


class LeaseRequest(TypedDict):
    """The body of `ack` and `release`."""

    lease_token: LeaseToken
    """The lease token of the delivery."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


LeaseToken: TypeAlias = str
"""Identifies one delivery of an item. Pass it on unchanged."""


class LeavingReply(TypedDict):
    """A node is leaving the cluster."""

    node: int
    """The node."""

    state: NodeState
    """`leaving`: it has left as soon as the cluster no longer lists it. `removed`: it had left before this request."""


Limit: TypeAlias = 'int | Literal["unlimited"]'
"""An integer of at least 0, or `"unlimited"`."""


class LimitChange(TypedDict):
    """An earlier value of an adaptive limit. It lasted until the next one."""

    ago_ms: int
    """The time since the change, in ms."""

    limit: int
    """The limit from then on. 0 is an open circuit breaker."""


class LimitExplanation(TypedDict):
    """A limit of a rule that applies."""

    adaptive: NotRequired[AdaptiveLimit]
    """What the bucket has learned, if its rule is adaptive and it has had signals. `limit` is then only the ceiling."""

    allowed: bool
    """Whether there is enough capacity, and no waiter is ahead."""

    bucket: NotRequired[KeyValues]
    """The key values of the bucket. Absent if they would make the response too long."""

    each: NotRequired[CalendarPeriod]
    """The calendar period that is the window, instead of `per_ms`."""

    limit: Limit
    """The limit."""

    override: NotRequired[Id]
    """The override that has this limit. Absent if the limit is that of the rule."""

    override_name: NotRequired[str]
    """The override's name."""

    per_ms: NotRequired[int]
    """The length of the window, in ms, if the rule has one."""

    requested: int
    """The amount that you ask for."""

    unit: NotRequired[str]
    """The unit that the rule counts. Absent if it counts weights and amounts."""

    used: int
    """The amount in use. If there is a window, this has started within it."""

    waiting: int
    """How many callers wait for this bucket, and go first."""


class LimitHolder(TypedDict):
    """A holder of a part of a limit."""

    amount: int
    """How much of the limit it uses."""

    consumer: NotRequired[str]
    """The name of the worker that has the item, or of the owner of the hold, if it gave one."""

    expires_in_ms: NotRequired[int]
    """The time until the lease expires, unless it is renewed, in ms. Absent for a counter, which has none."""

    held_for_ms: NotRequired[int]
    """The time since the item was delivered or the hold began, in ms. Absent if a later item of the same channel was
    delivered since.
    """

    item: NotRequired[Id]
    """The id of an item."""

    key_values: KeyValues
    """The key values of the item or the counter."""

    kind: LimitHolderKind
    """What it is."""

    queue: NotRequired[str]
    """The queue of an item."""


LimitHolderKind: TypeAlias = Literal["item", "hold", "counter"]
"""What uses a part of a limit."""


class ListedHold(TypedDict):
    """A hold in a list."""

    amount: int
    """How much it holds."""

    costs: NotRequired[Mapping[str, int]]
    """Its costs by unit."""

    expires_in_ms: int
    """The time left until its lease expires, in ms."""

    id: Id
    """Identifies the hold in lists. This is not the id with which its owner renews and releases it, because that one is
    secret.
    """

    key_values: KeyValues
    """The key values of its counter."""

    owner: NotRequired[str]
    """The name of the holder, if it gave one."""

    ttl_ms: int
    """The length of its lease, in ms."""


class ListedSession(TypedDict):
    """A session in a list."""

    expires_in_ms: int
    """The time left until its lease expires, in ms."""

    id: Id
    """Identifies the session in lists. This is not the id with which its owner uses it, because that one is secret."""

    locks: int
    """How many locks it holds."""

    owner: NotRequired[str]
    """The name that its owner gave."""

    waiting: int
    """How many locks it waits for."""


class LockInfo(TypedDict):
    """A lock in its public form, without secrets."""

    holders: list[Holder]
    """Who holds it. The first in the list has held it the longest. At most 100."""

    holding: int
    """The number of all holders."""

    id: Id
    """Its id."""

    key_values: KeyValues
    """Its key values."""

    revision: int
    """The revision at which it came into use."""

    space: NotRequired[str]
    """The name of its space. Only in responses about all spaces."""

    waiters: list[LockWaiter]
    """Who waits for it. The first in the list is the next. At most 100."""

    waiting: int
    """The number of all waiters."""


class LockGrant(TypedDict):
    """An acquired lock."""

    depth: int
    """Reentrancy depth: how many times you must release it until it is free."""

    lock: Id
    """The id of the lock."""

    max_permits: NotRequired[int]
    """For a semaphore: how many permits it has."""

    mode: LockMode
    """How it is held."""

    permits: NotRequired[int]
    """For a semaphore: how many permits are held."""

    token: int
    """The fencing token. It is larger than all earlier ones."""


LockMode: TypeAlias = Literal["exclusive", "shared", "semaphore"]
"""How a lock is held."""


class LockSpec(TypedDict):
    """One of several locks to acquire."""

    key_values: KeyValues
    """The key values of the lock."""

    max_permits: NotRequired[int]
    """Only for a semaphore, and required there: how many permits it has."""

    mode: NotRequired[LockMode]
    """How to hold it. The default is `exclusive`."""

    permits: NotRequired[int]
    """Only for a semaphore: how many permits to take. The default is 1."""


class LockTotals(TypedDict):
    """The locks of a space."""

    held: int
    """Locks that are held."""

    waiting: int
    """Callers that wait for locks."""


class LockWaiter(TypedDict):
    """A waiter for a lock, in its public form."""

    max_permits: NotRequired[int]
    """For a semaphore: how many permits it has."""

    mode: LockMode
    """How it wants the lock."""

    owner: NotRequired[str]
    """The name that it gave itself."""

    permits: NotRequired[int]
    """For a semaphore: how many permits it wants."""

    position: int
    """Its position in the wait queue. 1 is next."""

    waiting_for_ms: int
    """How long it has waited, in ms."""


class LogOutReply(TypedDict):
    """Whether a login has ended."""

    ended: bool
    """False if the caller used a credential other than a login. That credential stays valid."""


class Login(TypedDict):
    """The token of a person who has logged in."""

    expires_in_ms: int
    """When the login expires, in ms."""

    groups: list[str]
    """The identities whose grants they have."""

    name: str
    """The name of the person."""

    token: str
    """The token. It cannot be retrieved again."""


class MapMerge(TypedDict):
    """The merge of a map."""

    item: NewItem
    """The item."""

    queue: str
    """The name of its queue."""


class ActivityMinute(TypedDict):
    """What a queue did in one minute."""

    cancelled: int
    """Items that were removed before they were done."""

    dead: int
    """Items that had their last attempt, or expired."""

    done: int
    """Items that were acknowledged."""

    enqueued: int
    """Items that were added."""

    failed: int
    """Attempts that failed. The item is retried, or a newer version replaces it."""

    started: int
    """Items that workers got. An item that is retried counts again."""

    waited_ms: int
    """How long all `started` items had waited together since they were due, in ms. Divide it by `started` for the
    average.
    """

    worked_ms: int
    """How long the work on all `done` items took together, in ms. Divide it by `done` for the average."""


Missing: TypeAlias = Literal["last", "first", "exclude"]
"""The position of results that do not have the key."""


class QueryMistake(TypedDict):
    """An error in the text of a query."""

    column: int
    """The first wrong character in the line, starting with 1."""

    line: int
    """The line, starting with 1."""

    reason: str
    """What is wrong, and how to correct it."""


class NackReply(TypedDict):
    """The outcome of a nack."""

    delay_ms: NotRequired[int]
    """The retry delay, in ms."""

    status: NackStatus
    """Where it went."""


class NackRequest(TypedDict):
    """Reports an item as failed."""

    delay_ms: NotRequired[int]
    """The retry delay, in ms. It replaces the backoff."""

    lease_token: LeaseToken
    """The lease token of the delivery."""

    position: NotRequired[Position]
    """Its new position in the channel. It replaces `retry_position`."""

    reason: NotRequired[str]
    """Why it failed. Willow stores this text with the item. At most 256 bytes."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


NackStatus: TypeAlias = Literal["retry", "dead_letter", "superseded", "cancelled"]
"""Where a failed item went."""


class NewItem(TypedDict):
    """An item of a batch. Options that you leave out come from the queue's defaults."""

    after: NotRequired[list[Earlier]]
    """Dependencies: the item is not delivered until these items and item groups have finished. At most 100."""

    backoff: NotRequired[Backoff]
    """The retry backoff: the delay between two attempts."""

    content_type: NotRequired[str]
    """The content type of `data_base64`, at most 256 bytes. The default is `application/octet-stream`."""

    copy_of: NotRequired[Id]
    """The item that this one is restored from, as by `willow cluster restore --queue`. Items and jobs show it. Such a
    copy never replaces a waiting updatable item: if it is updatable itself, it counts as a duplicate of that.
    """

    costs: NotRequired[Mapping[str, int]]
    """What it counts under rules with a unit, such as `{"tokens": 1500}`. At most 8 units, each from 0 to 10^12."""

    data: NotRequired[Any]
    """Its data: any JSON, which is kept as you write it. The content type is then `application/json`. Give either this
    or `data_base64`, or neither for an item without data.
    """

    data_base64: NotRequired[str]
    """Its data, any bytes up to 1 MiB, in base64 (RFC 4648, section 4)."""

    declared: NotRequired[JobDeclaration]
    """For a job of a task: what its producer declares of that task."""

    delay_ms: NotRequired[int]
    """The item is not delivered before this time has passed, in ms. The default is 0."""

    due_at: NotRequired[str]
    """The item is not delivered before this time, such as `2026-12-24T08:00:00+01:00`."""

    expires_in_ms: NotRequired[int]
    """Time to live: if the item is not completed within this time, in ms, it is dead-lettered. This must be later than
    it is due.
    """

    group: NotRequired[KeyValues]
    """The key values of the item group that it joins. The group must exist, and must not be sealed."""

    group_index: NotRequired[int]
    """Its position among the results of its group. If the group has the same item at this index, nothing is added, so a
    fan-out can be repeated. By default, it is one more than the highest index so far.
    """

    idempotency_key: NotRequired[str]
    """Deduplication: if you enqueue with the same key again within ten minutes, the response has the first item, and
    nothing is added. With other key values or data, the item is refused. At most 256 bytes.
    """

    if_failed: NotRequired[IfFailed]
    """What happens if a dependency fails. The default is `give_up`."""

    in_order: NotRequired[bool]
    """Whether the items of a channel are processed in strict FIFO order: one at a time, and if one fails, the others
    wait until it is retried.
    """

    key_values: KeyValues
    """The key values of its channel. The channel is created with its first item."""

    lease_ms: NotRequired[int]
    """The lease of a delivery (visibility timeout), in ms."""

    max_attempts: NotRequired[Limit]
    """The retry limit: the number of deliveries before it is dead-lettered, at least 1, or `"unlimited"`."""

    max_runtime_ms: NotRequired[int]
    """Timeout: the longest time that one attempt may take, in ms, whatever its heartbeats say. Then it fails, and its
    limits are freed. At least 100, or 0 for no timeout. An update of a queue that leaves it out keeps it.
    """

    on_failure: NotRequired[FailureHandler]
    """What is enqueued if it becomes a dead letter. It replaces the handler of its task or its queue."""

    once_per: NotRequired[CalendarPeriod]
    """Deduplication by period: adds the item only once in this period, however many callers enqueue it. If its channel
    has had such an item in the same hour, day, week or month, the response has that item, and nothing is added. It
    makes no difference whether it is done already.
    """

    postpone_max_ms: NotRequired[int]
    """Debounce: if this updates a delayed item, that item is postponed until this one would be due, but for no longer
    than this after the first one was added, in ms. So a burst of changes leads to one item. This makes the item
    updatable. Without it, an update never postpones an item.
    """

    priority: NotRequired[int]
    """Items with a larger priority go first."""

    retry_position: NotRequired[Position]
    """Its new position in the channel if an attempt fails."""

    source: NotRequired[ItemSource]
    """Where the item comes from. The queue remembers the last position of each source for as long as it exists. If the
    item does not come after it, the queue has it already, and you get `ALREADY_ADDED`. If such an item is refused for
    another reason, those after it in the same request are not added either. `source_id` changes both.
    """

    source_created_at: NotRequired[str]
    """When the item was created in its `source`, such as `2026-12-24T08:00:00Z`. `delay_ms`, `expires_in_ms` and
    `once_per` count from then. An item that has expired already is dead-lettered.
    """

    source_id: NotRequired[str]
    """Identifies the item in its `source`, such as the primary key of a row. 1 to 128 bytes. With it, `ALREADY_ADDED`
    means that this very item was added, and a refusal blocks only the later items of its channel.
    """

    time_zone: NotRequired[str]
    """The time zone in which `once_per` starts and ends, such as `Europe/Berlin`. The default is `UTC`."""

    traceparent: NotRequired[str]
    """The trace to which the work on the item belongs, like the header `traceparent` of W3C Trace Context. Its worker
    gets it with the item. By default, this is the header `traceparent` of the request.
    """

    updatable: NotRequired[bool]
    """If another item comes into its channel while it waits, that item replaces it."""

    weight: NotRequired[int]
    """How much one delivery counts under the limits, at least 1. For example, the number of GPUs that a job needs."""


class Node(TypedDict):
    """One node of the cluster."""

    client_url: NotRequired[str]
    """Where clients reach it."""

    disk: NotRequired[Disk]
    """Its disk."""

    groups: NotRequired[list[NodeGroup]]
    """Its part in each group, in the order of the group ids. Empty if nothing is known about it."""

    health: HealthState
    """Whether it accepts writes."""

    id: int
    """Its id. No other node ever gets the same id."""

    peer_addr: NotRequired[str]
    """Where the other nodes reach it: `host:port`."""

    reason: NotRequired[str]
    """Why it does not accept writes, or why nothing is known about it."""

    round_trip_ms: NotRequired[int]
    """The round-trip time to it from the node that answers, if that is another node and reaches it."""

    state: NotRequired[NodeState]
    """Whether it belongs to the cluster, or is leaving it."""

    version: NotRequired[str]
    """Version of its software."""

    zone: NotRequired[str]
    """Its failure domain, if it was started with one."""


class NodeGroup(TypedDict):
    """A node's part in a group."""

    applied_index: int
    """Last entry that the node has applied."""

    committed_index: int
    """Last entry that the node knows to be committed."""

    group: int
    """Which group."""

    lag: int
    """How many committed entries this node has not applied yet."""

    last_index: int
    """Last entry in the node's log."""

    leader: NotRequired[int]
    """The leader of the group, as far as this node knows."""

    role: NodeRole
    """What the node does in it."""

    snapshot_index: int
    """Last entry in the node's newest snapshot."""

    term: int
    """The node's term."""


class NodeScrub(TypedDict):
    """How far one node is with the scrubs."""

    done: NotRequired[int]
    """The last scrub that it has finished. Absent if it does not respond."""

    node: int
    """The node."""

    waits_for: NotRequired[str]
    """What an unfinished scrub is waiting for."""


NodeState: TypeAlias = Literal["active", "leaving", "removed"]
"""Whether a node belongs to the cluster, or is leaving it."""


OnFailure: TypeAlias = Literal["fail", "cancel", "continue"]
"""What happens to an item group if one of its members is dead-lettered or cancelled."""


class OrderBy(TypedDict):
    """One key to order by."""

    direction: NotRequired[Direction]
    """The direction. The default is `asc`."""

    key: str
    """The key, or `metadata.` and a metadata key."""

    missing: NotRequired[Missing]
    """The position of channels without the key. The default is `last`."""


class Override(TypedDict):
    """An override of a rule."""

    anchor_date: NotRequired[str]
    """A date on which its calendar period starts. Absent if it has the periods of its rule."""

    borrowed: NotRequired[int]
    """How much of this is beyond its guarantee, and so borrowed."""

    each: NotRequired[CalendarPeriod]
    """The calendar period that is the window, instead of `per_ms`."""

    guarantee: NotRequired[int]
    """If this is a share: how much of the rule's limit is guaranteed to it."""

    id: Id
    """Its id."""

    key_values: KeyValues
    """The key values of the counters that it applies to."""

    limit: Limit
    """The limit of each bucket."""

    missed_queues: NotRequired[list[str]]
    """Only when it is created or changed: the isolated queues that this has no effect on, as for a rule."""

    name: str
    """Its name."""

    overlaps: list[str]
    """A warning after its creation: the names of other overrides of this rule that may apply to the same counters. All
    of them are enforced. There are at most 100 names. Willow checks the first 1,000 overrides of the rule, or fewer
    if the server is busy.
    """

    per_ms: NotRequired[int]
    """The length of the window of its rule, in ms, if that has one."""

    revision: int
    """Revision of its last change; also the `ETag`."""

    rule: Id
    """The id of its rule."""

    state: RuleState
    """Whether it is active."""

    used: NotRequired[int]
    """What the share uses now. Absent if the rule has a bucket for each value of a key: then see the list of buckets."""


class Overview(TypedDict):
    """The activity in a space. Everything that you may not see is left out."""

    age_ms: int
    """How old this response is, in ms. It is cached for a few seconds, and shared between callers."""

    causes: NotRequired[list[Cause]]
    """What blocks work, the largest causes first. At most 10."""

    cluster_id: NotRequired[Id]
    """The id of the cluster. A server that starts without its data has a new one. Earlier releases leave it out."""

    deadlocks: NotRequired[Deadlocks]
    """The requests that wait for each other, as `GET /v1/deadlocks` lists them."""

    fullest_limits: list[Bucket]
    """The limits that block the most work, and then those of which the largest part is used. At most 5. Limits that
    refuse nothing are left out.
    """

    is_restricted: NotRequired[bool]
    """Whether you may see only a part of the space. Absent if you may see all."""

    locks: NotRequired[LockTotals]
    """The locks. Absent if you may not see all of them."""

    minutes: list[ActivityMinute]
    """What all queues did in each of the last 60 minutes, the oldest first. The last one is not over yet."""

    missing_queues: NotRequired[int]
    """How many isolated queues are missing here, because their nodes do not answer. Absent if there are none."""

    oldest_waiting: list[WaitingChannel]
    """The channels whose next items have waited longest, the longest first. At most 5. Paused channels are left out."""

    queues: NotRequired[QueueTotals]
    """The sums of all queues. Absent if you may not see any."""

    restored: NotRequired[Restored]
    """The last restore of the space from a backup, or restart of its group with data loss. Absent if there was none."""


class ParseQueryReply(TypedDict):
    """The query, or what is wrong with its text."""

    mistake: NotRequired[QueryMistake]
    """Absent if the text is correct."""

    query: NotRequired[Query]
    """The query. Absent if the text has an error."""


class ParseQueryRequest(TypedDict):
    """Asks for the JSON of a query's text."""

    text: str
    """The text, as on the command line."""


class Partition(TypedDict):
    """A partition."""

    availability: NotRequired[Availability]
    """Whether its group can commit, and has all its replicas. Absent if that is unknown."""

    group: int
    """The Raft group that has its data."""

    index: int
    """Its number, which is never reused. 0 has the values that have not moved yet when a space is first partitioned."""

    isolated: NotRequired[KeyValues]
    """The value for which it exists. Absent for a hash partition, and if you may not see everything in the space."""

    leader: NotRequired[int]
    """The node that leads its group. Absent if that is unknown, or if the group cannot commit."""

    leader_url: NotRequired[str]
    """The URL of that node. Any node accepts any request, but this one does not have to forward it."""

    live_replicas: NotRequired[int]
    """How many replicas of its group are live."""

    nodes: list[int]
    """The nodes that store it."""

    replicas: NotRequired[int]
    """How many replicas its group should have."""

    share: float
    """Its part of all hashes, from 0 to 1."""


class PartitionMap(TypedDict):
    """The partition map of a space."""

    aborts: NotRequired[TransferAborts]
    """Present if transfers were aborted since the partitions were last changed."""

    epoch: int
    """Grows whenever a transfer of values has ended."""

    hash_partitions: int
    """How many hash partitions the space has when it is done scaling. Isolated values have further ones."""

    key: NotRequired[str]
    """The partition key. Absent if the space is not partitioned."""

    partitions: list[Partition]
    """The partitions that have values now."""

    ranges: list[HashRange]
    """Which partition has which hashes, in ascending order. A range ends where the next one starts."""

    scaling: NotRequired[Scaling]
    """Present while values or Raft groups move."""


class Party(TypedDict):
    """A party that blocks a waiter."""

    for_ms: NotRequired[int]
    """For how long it has held the item, the lock or the hold, in ms."""

    item: NotRequired[Id]
    """The id of an item."""

    key_values: NotRequired[KeyValues]
    """The key values of the item or the counter."""

    kind: PartyKind
    """How it blocks the waiter."""

    name: NotRequired[str]
    """The name that it gave itself, as `consumer` or `owner`."""

    queue: NotRequired[str]
    """The queue of an item."""


PartyKind: TypeAlias = Literal["item", "holder", "hold", "counter", "first_in_line"]
"""How a party blocks a waiter."""


class PastHolder(TypedDict):
    """A recent or current holder of a lock."""

    began_ago_ms: int
    """When it got the lock, in ms before now."""

    end: GrantEnd
    """How this ended."""

    ended_ago_ms: int
    """When this ended, in ms before now. 0 if it still holds the lock."""

    held_for_ms: int
    """For how long it held the lock, in ms."""

    key_values: KeyValues
    """The key values of the lock."""

    lock: Id
    """The id of the lock."""

    mode: LockMode
    """How it held the lock."""

    owner: NotRequired[str]
    """The name that the holder gave itself."""

    token: int
    """Its fencing token."""


class PatchMetadataReply(TypedDict):
    """The channel after a change of its metadata."""

    channel: NotRequired[Channel]
    """Absent if the channel no longer exists, because it has neither items nor metadata now."""


class PatchMetadataRequest(TypedDict):
    """Changes a channel's metadata and taints."""

    keep_other_taints: NotRequired[bool]
    """With `true`, the new taints replace only those with the same keys, and the others stay."""

    remove_taints: NotRequired[list[str]]
    """The keys of taints to remove. The others stay."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    set: NotRequired[Mapping[str, Any]]
    """The new values of some keys. `null` removes a key. Keys that you leave out keep their values."""

    taints: NotRequired[list[Taint]]
    """The new taints, which replace all old ones. At most 32."""


class PatchQueueRequest(TypedDict):
    """Changes some settings of a queue. Those that you leave out stay as they are."""

    defaults: NotRequired[ItemDefaults]
    """Options for items that do not set them. Those that you leave out here stay as they are, also inside `backoff`. An
    option cannot be `null`.
    """

    history_bytes: NotRequired[int]
    """With 0, the queue has no history, and does not count its activity."""

    keep_records_ms: NotRequired[int]
    """How long records are kept, in ms. With 0, there are none. This also applies to those that exist already."""

    keep_results_ms: NotRequired[int]
    """How long the data and results of finished items are kept, in ms. This also applies to those that have finished
    already.
    """

    max_bytes: NotRequired[Limit]
    """Backpressure: the maximum number of bytes of data in its items and dead letters, or `"unlimited"`."""

    max_dead_letters: NotRequired[int]
    """The maximum number of dead letters that it keeps in memory. The oldest beyond it are archived in its records. With
    access control, these are the oldest of the identity that has added the most.
    """

    max_items: NotRequired[Limit]
    """Backpressure: the maximum number of items that it may hold (waiting, delayed and in flight), or `"unlimited"`."""

    max_record_bytes: NotRequired[int]
    """The maximum number of bytes of its records. 0 restores the default."""

    metric_keys: NotRequired[list[str]]
    """Up to 3 keys that label its Prometheus metrics."""

    on_failure: NotRequired[FailureHandler]
    """What is enqueued when an item becomes a dead letter, unless the item or its task has a handler. If you leave it
    out, it stays. `{}` removes it.
    """

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class PatchSpaceRequest(TypedDict):
    """Changes the settings of a space."""

    max_bytes: Limit
    """Backpressure: the maximum number of bytes of data in the items and dead letters of all its queues, or
    `"unlimited"`.
    """

    request_id: NotRequired[str]
    """Idempotency key: a retry with the same id is not applied twice."""


PauseKind: TypeAlias = Literal["dequeue", "enqueue"]
"""What a pause stops."""


class PauseReply(TypedDict):
    """The queue, or a part of it, is paused or is being drained."""

    unknown_keys: NotRequired[list[str]]
    """Keys in the query that no channel of the queue has yet. Check their spelling. At most 8 keys of a query are
    checked.
    """


class PauseScope(TypedDict):
    """The channels that a pause applies to."""

    query: NotRequired[Query]
    """Selects the channels. Absent for the whole queue."""


class Percentiles(TypedDict):
    """The distribution of a duration, in ms. Percentiles are accurate to 1%."""

    max_ms: int
    """The maximum."""

    mean_ms: int
    """The mean."""

    p50_ms: int
    """The median."""

    p90_ms: int
    """The 90th percentile."""

    p99_ms: int
    """The 99th percentile."""


class Person(TypedDict):
    """A person who has logged in at a provider."""

    groups: list[str]
    """The identities whose grants they have."""

    provider: str
    """The name of the provider."""

    subject: NotRequired[str]
    """The claim `sub`, which identifies the person at the provider even if their name changes. Older servers do not send
    it.
    """


class PickRoundRobin(TypedDict):
    """One after the other. The cursor remembers the last one."""

    round_robin: RoundRobin
    """One after the other. The cursor remembers the last one."""


Pick: TypeAlias = 'Literal["random"] | PickRoundRobin'
"""How to pick."""


class Plan(TypedDict):
    """How a query was answered."""

    access: PlanAccess
    """How the results were found."""

    actual_rows: int
    """How many rows were examined."""

    budget_spent: bool
    """Whether the page is short because its search took too much work."""

    conditions: list[PlanCondition]
    """The conditions of the query, each with the number of its rows."""

    driver: str
    """The index that was used to find the rows."""

    estimated_matches: int
    """How many matches there should be in total, according to the indexes."""

    estimated_rows: int
    """How many rows were expected to be examined."""

    found: int
    """How many matches were found for this page."""


Position: TypeAlias = Literal["front", "back"]
"""A position in a channel."""


class PrepareChannelRequest(TypedDict):
    """Changes the metadata and taints of a channel, which is created if it does not exist."""

    keep_other_taints: NotRequired[bool]
    """With `true`, the new taints replace only those with the same keys, and the others stay."""

    key_values: KeyValues
    """The key values of the channel."""

    remove_taints: NotRequired[list[str]]
    """The keys of taints to remove. The others stay."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    set: NotRequired[Mapping[str, Any]]
    """The new values of some keys. `null` removes a key. Keys that you leave out keep their values."""

    taints: NotRequired[list[Taint]]
    """The new taints, which replace all old ones. At most 32."""


class Problem(Facts):
    """Why a request failed (RFC 9457), with a stable code and the facts that belong to it."""

    code: ErrorCode
    """The stable error code, to match on."""

    detail: str
    """What has happened this time, and what to do."""

    retryable: bool
    """Whether the same request may succeed later."""

    status: int
    """The HTTP status."""

    title: str
    """A short description, which is the same for every error with this code."""

    type: str
    """The path of the page that explains this code, on the same server."""


class Provider(TypedDict):
    """A provider at which people log in, without its secret."""

    client_id: str
    """The id under which it knows this cluster."""

    groups_claim: str
    """The claim with their groups."""

    has_secret: bool
    """Whether the cluster has a secret for this id."""

    label: str
    """Its display name."""

    lifetime_ms: int
    """How long a login lasts, in ms."""

    name: str
    """Its name."""

    name_claim: str
    """The claim with the name of a person."""

    scopes: list[str]
    """What a login asks for."""

    url: str
    """The URL of its issuer."""


class ProviderList(TypedDict):
    """The providers at which people can log in."""

    providers: list[ProviderName]
    """By name."""


class ProviderName(TypedDict):
    """The public information about a provider."""

    label: str
    """Its display name."""

    name: str
    """Its name."""


class PutIssuerRequest(TypedDict):
    """Adds an issuer of signed tokens (JWT), or replaces it."""

    audience: str
    """The claim `aud` that tokens for this cluster have."""

    keys: NotRequired[Mapping[str, Any]]
    """Its public keys (a JSON Web Key Set), instead of `keys_url`."""

    keys_url: NotRequired[str]
    """Where its public keys are. The servers read them there."""

    url: str
    """The claim `iss` of its tokens."""


class PutProviderRequest(TypedDict):
    """Adds or replaces an identity provider (OpenID Connect)."""

    client_id: str
    """The id under which the provider knows this cluster."""

    client_secret: NotRequired[str]
    """The secret for this id, if the provider requires one. It cannot be retrieved again."""

    groups_claim: NotRequired[str]
    """The claim with their groups, such as `realm_access.roles`. The default is `groups`."""

    label: NotRequired[str]
    """The display name of the provider. The default is its name."""

    lifetime_ms: NotRequired[int]
    """How long a login lasts, in ms. The default is 12 hours."""

    name_claim: NotRequired[str]
    """The claim with the name of a person. The default is `email`."""

    scopes: NotRequired[list[str]]
    """What a login asks for, besides `openid`. The default is `email` and `profile`, and `groups` if the provider offers
    it.
    """

    url: str
    """The URL of its issuer. The server reads everything else from `/.well-known/openid-configuration` there."""


Query = TypedDict(
    "Query",
    {
        # All of these must be true.
        "and": "NotRequired[list[Filter]]",
        # Whether to count all matches.
        "count": "NotRequired[bool]",
        # Whether to say how the query was answered.
        "explain": "NotRequired[bool]",
        # Only resources with these ids. At most 1000.
        "ids": "NotRequired[list[Id]]",
        # How many pairs the key values may have. Reserved pairs, whose keys start with `_`, are not counted.
        "key_count": "NotRequired[KeyCount]",
        # The maximum number of results on a page. The default is 100, and the maximum is 1000. A larger number counts
        # as 1000.
        "limit": "NotRequired[int]",
        # Only rules and overrides that apply to these key values.
        "matching": "NotRequired[KeyValues]",
        # This must be false.
        "not": "NotRequired[Filter]",
        # At least one of these must be true.
        "or": "NotRequired[list[Filter]]",
        # The order: at most 8 keys. The id decides between equals.
        "order_by": "NotRequired[list[OrderBy]]",
        # The `next_page_token` of the previous page. The rest of the query must be the same.
        "page_token": "NotRequired[str]",
        # Picks some of the matches, instead of `order_by` and `page_token`. `"random"` picks up to `limit` of them,
        # all with the same chance. `{"round_robin": {"cursor": …}}` picks the next one, or the next `limit` if the
        # query has a limit.
        "pick": "NotRequired[Pick]",
        # Tests for the values of keys. All of them must be true. `_willow_<field>` stands for a field of the
        # response, such as `_willow_state` for the state of an item.
        "where": "NotRequired[Mapping[str, Tests]]",
    },
)
"""What to find, in which order, and how much of it. All fields are optional. A result must meet all conditions that you
give.
"""


class QueryChangesRequest(TypedDict):
    """Queries the change journal. All fields are optional."""

    before: NotRequired[int]
    """Only changes with smaller numbers. For the next page, this is the `next` of the last one."""

    id: NotRequired[str]
    """Only changes of the resource with this id or name, and of what belongs to it. It may be deleted by now. Locks,
    channels and schedules have no names.
    """

    limit: NotRequired[int]
    """At most this many. The default is 20."""

    of: NotRequired[Changed]
    """Only changes of this kind of resource."""

    page_token: NotRequired[str]
    """The `next_page_token` of the previous page. Only `limit` may differ from the request for that page."""

    queue: NotRequired[str]
    """Only changes in the queue with this id or name. If it is isolated, only this finds its changes since then."""


class QueryTaints(TypedDict):
    """Taints for all channels that match a query."""

    query: NotRequired[Query]
    """Selects the channels. Absent for the whole queue."""

    taints: list[Taint]
    """Their taints."""


class QueryTaintsReply(TypedDict):
    """The taints that a queue has for queries."""

    query_taints: list[QueryTaints]
    """The taints for each query."""


class QueueInfo(TypedDict):
    """A queue."""

    channels: int
    """How many channels it has."""

    consumers_waiting: int
    """How many workers wait for an item."""

    counts: ItemCounts
    """How many items are in each state."""

    data_bytes: NotRequired[int]
    """How many bytes of data its items and dead letters have."""

    dead_letters: int
    """How many dead letters it has in memory. `records` counts the archived ones."""

    defaults: ItemDefaults
    """Options for items that do not set them."""

    evicted_results: NotRequired[int]
    """How many results it has removed before their time, because of `max_bytes`."""

    finished_bytes: NotRequired[int]
    """The bytes of their data, results and tracebacks."""

    finished_items: NotRequired[int]
    """The number of finished items that it keeps."""

    history_bytes: NotRequired[int]
    """With 0, it has no history. Only in responses about a single queue."""

    id: Id
    """Its id."""

    keep_records_ms: NotRequired[int]
    """How long it keeps the records of finished jobs and of attempts, in ms."""

    keep_results_ms: NotRequired[int]
    """How long it keeps the data and results of finished items, in ms."""

    key_values: NotRequired[KeyValues]
    """Its labels."""

    max_bytes: NotRequired[int]
    """The maximum number of bytes of data in its items and dead letters. Absent if there is no such limit."""

    max_dead_letters: int
    """The maximum number of dead letters that it keeps in memory. Older ones are archived."""

    max_items: NotRequired[int]
    """The maximum number of items that it may hold. Absent if there is no such limit."""

    max_record_bytes: NotRequired[int]
    """The maximum number of bytes of its records."""

    metric_keys: NotRequired[list[str]]
    """The keys that label its Prometheus metrics."""

    name: str
    """Its name."""

    on_failure: NotRequired[FailureHandler]
    """What is enqueued when an item becomes a dead letter, unless the item or its task has a handler."""

    pauses: list[StandingPause]
    """Its pauses and drains."""

    query_taints: NotRequired[list[QueryTaints]]
    """Its taints for queries. Only in responses about a single queue, and absent if there are none."""

    records: NotRequired[QueueRecords]
    """What its records hold."""

    restored: NotRequired[Restored]
    """For an isolated queue: its last restore from a backup, or restart of its group with data loss. Only in the
    response to `GET` on a single queue. The overview has this for the other queues.
    """

    revision: int
    """Revision of its last change; also the `ETag`."""

    runnable: NotRequired[int]
    """`startable` plus the items in flight: how many worker slots the queue can keep busy now. Autoscale on this number.
    It is at least 1 for one to two minutes after an item has started, so that short jobs do not go unnoticed. Present
    whenever `startable` is.
    """

    space: NotRequired[str]
    """The name of its space. Only in lists that have queues of several spaces: those about all spaces, and those with
    isolated queues.
    """

    startable: NotRequired[int]
    """How many items could start now if there were enough workers, given limits and pauses. Only in the response to
    calls on a single queue. Absent if it cannot be counted, as may happen during a rolling upgrade.
    """

    startable_is_estimate: NotRequired[bool]
    """True if the backlog is too large to count for each request. Then `startable` and `runnable` may be up to 15 s old,
    and may cover only a part of the backlog.
    """

    state: QueueState
    """Its state."""


class QueueActionRequest(TypedDict):
    """Pauses, drains or resumes the whole queue, or the channels that match."""

    for_ms: NotRequired[int]
    """With `pause` or `drain`: it ends by itself after this time, in ms. If the same pause exists, this replaces its
    end.
    """

    query: NotRequired[Query | str]
    """Selects channels. Leave it out for the whole queue. Only the filter of the query matters here. A pause also
    applies to channels that are created later. To end it, send the same query again.
    """

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class QueueOfCause(TypedDict):
    """Items of a queue that wait."""

    queue: str
    """The name of the queue."""

    waiting: int
    """How many of its items wait for this reason."""


class QueueRecords(TypedDict):
    """What the records of a queue hold."""

    archived_dead_letters: NotRequired[int]
    """How many dead letters are archived, because they exceed `max_dead_letters`. They can still be redriven."""

    bytes: NotRequired[int]
    """The size of the records, in bytes."""

    complete_for_ms: NotRequired[int]
    """Only if a byte limit has shortened the retention: the records are complete for this long before now, in ms."""

    discarded_dead_letters: NotRequired[int]
    """How many dead letters the retention has removed since the queue was created."""

    jobs: NotRequired[int]
    """How many finished jobs have a record."""


QueueState: TypeAlias = Literal["active", "paused", "draining", "deleting", "unreachable"]
"""The state of a queue."""


class QueueStats(TypedDict):
    """The statistics of a queue."""

    complete_for_ms: NotRequired[int]
    """Only if a byte limit has shortened the retention: the records are complete for this long before now, in ms."""

    groups: list[StatsGroup]
    """The groups, the largest first."""

    others: int
    """How many attempts or jobs are in none of the listed groups."""

    totals: Figures
    """The figures of everything that matches."""


class QueueTotals(TypedDict):
    """The sums of all queues."""

    consumers_waiting: int
    """Workers that wait for items."""

    dead_letters: int
    """Items that had their last attempt, or expired, also the archived ones."""

    delayed: int
    """Items that are not due yet."""

    in_flight: int
    """Items that workers hold."""

    total: int
    """The number of queues."""

    waiting: int
    """Items that wait to be delivered."""


class Quotas(TypedDict):
    """The rate limit and concurrency limit of an identity, per node."""

    calls_at_once: NotRequired[int]
    """Concurrency limit: the maximum number of concurrent requests, including those that wait."""

    calls_per_second: NotRequired[int]
    """Rate limit: the maximum number of requests per second."""


class ReasonEmpty(TypedDict):
    """It has no waiting items."""

    reason: Literal["empty"]


class ReasonNotDue(TypedDict):
    """Its items are delayed."""

    due_in_ms: int
    """The time until the first of them can be delivered, in ms. Willow checks the first 5,000."""

    reason: Literal["not_due"]


class ReasonPaused(TypedDict):
    """It is paused."""

    pauses: list[PauseScope]
    """The pauses."""

    reason: Literal["paused"]


class ReasonTainted(TypedDict):
    """It has taints, so only workers that tolerate them get items."""

    by_query: NotRequired[list[QueryTaints]]
    """The queries that match the channel and have taints."""

    reason: Literal["tainted"]

    taints: list[Taint]
    """All of its taints, also those for queries."""


class ReasonLimited(TypedDict):
    """Some limits do not have enough capacity."""

    denied_by: list[Blocking]
    """The limits."""

    reason: Literal["limited"]


class ReasonNoConsumerMatches(TypedDict):
    """No waiting worker matches, by its query and its tolerations."""

    reason: Literal["no_consumer_matches"]

    waiting: int
    """How many workers wait for an item of this queue."""


class ReasonAfter(TypedDict):
    """Its items have unfinished dependencies."""

    items: list[ItemInfo]
    """Some of the dependencies, without their data. Empty if you may not see all items."""

    reason: Literal["after"]


class ReasonInFlight(TypedDict):
    """An item is in flight, and the next one waits until it is done, because they are updatable or processed in FIFO
    order.
    """

    items: int
    """The number."""

    reason: Literal["in_flight"]


Reason: TypeAlias = 'ReasonEmpty | ReasonNotDue | ReasonPaused | ReasonTainted | ReasonLimited | ReasonNoConsumerMatches | ReasonAfter | ReasonInFlight'
"""A reason why workers get no items from a channel."""


class RedriveReply(TypedDict):
    """Dead letters were moved back to their channels."""

    blocked: NotRequired[int]
    """How many matching dead letters stay, because a dependency has failed or was cancelled. Redrive the dependency with
    them, or set `if_failed`. Absent if there are none, while `more` is true, and in a dry run.
    """

    items: int
    """How many were moved. The count is final unless there is an `operation`."""

    more: bool
    """True if more dead letters may be moved. With an `operation`, the redrive continues in the background. Without one,
    it has stopped at `max_items` or at a full queue: send the request again to move the rest.
    """

    operation: NotRequired[Id]
    """The bulk operation that continues in the background. Get it to follow its progress."""


class RegisterWorkerRequest(TypedDict):
    """Registers a worker, or renews its lease."""

    apply: NotRequired[bool]
    """With `false`, the declaration is in force only if it was applied before. The default is `true`."""

    declaration: NotRequired[Declaration]
    """What its app declares. Send it first, and whenever the response has `"registered": false`."""

    lease_ms: NotRequired[int]
    """How long it counts as alive without another request, in ms: 1000 to 600000. The default is 8000."""

    name: str
    """Its name: the `consumer` of its dequeues."""

    profile: NotRequired[str]
    """A hash of the declaration and the names of the tasks, which equal workers share. With it and without
    `declaration`, list only the tasks that have running jobs. If the response has `"registered": false`, send it
    again with the declaration and all tasks.
    """

    slots: int
    """How many jobs it can run at once."""

    tasks: list[WorkerTask]
    """The tasks that it runs."""


class RegisteredWorker(TypedDict):
    """A live worker."""

    age_ms: int
    """The time since its registration, in ms."""

    app: str
    """The name of its app."""

    busy: int
    """How many it was running at its last heartbeat."""

    id: Id
    """Its id."""

    in_force: bool
    """Whether the declaration of this version is in force."""

    name: str
    """Its name."""

    seen_ago_ms: int
    """The time since its last heartbeat, in ms."""

    slots: int
    """How many jobs it can run at once."""

    tasks: list[WorkerTask]
    """The tasks that it runs."""

    version: str
    """The name of its version."""


class RejoinValueRequest(TypedDict):
    """Returns an isolated value to its hash partition."""

    key_values: KeyValues
    """The partition key with the value."""

    request_id: NotRequired[str]
    """Idempotency key: a retry with the same id is not applied twice."""


class ReleaseHoldReply(TypedDict):
    """A hold was released."""

    amount: int
    """The amount it held."""


class ReleaseHoldRequest(TypedDict):
    """Releases a hold."""

    hold: Id
    """Which hold."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    retry_after_ms: NotRequired[int]
    """With `signal`: the delay that the service has asked for, in ms. If it is down, limits a rate or accepts nothing
    else, the bucket pauses for that long, but at most for an hour.
    """

    signal: NotRequired[Signal]
    """The service that the work calls is `overloaded` or `down`. Adaptive limits follow this."""

    signal_rule: NotRequired[str]
    """With `signal`: the name of the rule, or of the shared limit, that it is for. By default, it is for every adaptive
    rule that applies.
    """

    used: NotRequired[Mapping[str, int]]
    """What the work has really used, such as `{"tokens": 212}`. The difference to its costs is refunded to, or charged
    against, the windows in which it started. `weight` corrects the rules without a unit.
    """


class ReleaseReply(TypedDict):
    """A lock was released."""

    depth: int
    """How many more times you must release it until it is free. 0 if it is free now."""


class RemoveItemsRequest(TypedDict):
    """Removes all items of a queue, or those that match."""

    dry_run: NotRequired[bool]
    """Changes nothing. The response says how many items would be removed."""

    query: NotRequired[Query | str]
    """Selects items by keys and fields. Leave it out for the whole queue. It can have only conditions. `ids` are those
    of channels.
    """

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class RemovedReply(TypedDict):
    """Items were removed."""

    continuing: bool
    """True if it has not finished within 2 s, and Willow removes more items in the background."""

    items: int
    """How many items were removed. The count is final unless `continuing` is true."""

    operation: NotRequired[Id]
    """The bulk operation that continues in the background. Get it to follow its progress."""


class RenewedReply(TypedDict):
    """A lease was renewed."""

    expires_in_ms: int
    """The time left until the lease expires, in ms."""

    wanted_back: NotRequired[bool]
    """Whether others need the capacity that a hold or an item has borrowed (preemption). If so, save the work and
    release it: the lease is not renewed beyond this time.
    """


class RescheduleReply(TypedDict):
    """Items were brought forward."""

    continuing: bool
    """True if it has not finished within 2 s, and more items follow in the background."""

    items: int
    """How many items. The count is final unless `continuing` is true. Items in flight do not count."""

    operation: NotRequired[Id]
    """The bulk operation that continues in the background. Get it to follow its progress."""


class RescheduleRequest(TypedDict):
    """Brings items forward: one, all that match, or all of the queue."""

    dry_run: NotRequired[bool]
    """Changes nothing. The response says how many items would be brought forward."""

    item: NotRequired[Id]
    """Only this item."""

    query: NotRequired[Query | str]
    """Selects items by keys and fields. Leave it out for the whole queue. It can have only conditions. `ids` are those
    of channels.
    """

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    to: RescheduleTo
    """Where to."""


RescheduleTo: TypeAlias = Literal["front", "now"]
"""Where items are brought forward to."""


class ResetRequest(TypedDict):
    """Drops what operators have changed. Without `rule` and `queue`, this is everything."""

    queue: NotRequired[str]
    """Only of the queue with this name, and of its schedules."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    rule: NotRequired[str]
    """Only of the rule with this name."""


class ResetRuleRequest(TypedDict):
    """Returns buckets of an adaptive rule to the configured limit, and closes their circuit breakers."""

    key_values: NotRequired[KeyValues]
    """One bucket: a value for each key for which the rule has `any`. By default, all buckets are reset."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class ResolveSourcesReply(TypedDict):
    """The outcomes for items of a source."""

    results: list[SourceResult]
    """One result for each item, in order."""


class ResolveSourcesRequest(TypedDict):
    """Asks which items of a source were added, and closes the positions of the others."""

    items: list[SentItem]
    """1 to 1000 items."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class RestartedGroup(TypedDict):
    """A group that had lost its majority continues as a new one."""

    group: int
    """The old group, which no longer exists."""

    new_group: int
    """The group that has its spaces now."""

    node: int
    """The node whose replica was used."""


class RestoreEvent(TypedDict):
    """One line of the response to a restore. It has one of these fields. The last line has `restored` or `error`."""

    error: NotRequired[Problem]
    """The restore has failed, and nothing of the space is left."""

    progress: NotRequired[str]
    """What the restore does or waits for, as text for people. It is repeated every second."""

    restored: NotRequired[RestoredSpace]
    """The space can be used."""


class Restored(TypedDict):
    """A restore of a space, or of its whole cluster."""

    as_of_ms: int
    """The time of the space in the backup, in ms since the Unix epoch. Changes after it were lost."""

    revision: int
    """The revision with which the space continued. Each restore has a greater one."""


class RestoredSpace(TypedDict):
    """A space that was restored."""

    age_ms: NotRequired[int]
    """The time since the last change that the backup has, in ms. With partitions or isolated queues, the longest one."""

    backup: NotRequired[str]
    """The id of the backup, if it came from the server's backup storage."""

    group: int
    """Its Raft group."""

    name: str
    """Its name."""

    notes: NotRequired[list[str]]
    """How it differs from the space in the backup: other nodes, fewer replicas, other names, or missing data."""

    number: int
    """Its number."""

    revision: NotRequired[int]
    """Everything that comes from the backup has a lower revision, and every later change a higher one."""


NodeRole: TypeAlias = Literal["leader", "follower", "candidate", "learner"]
"""What a node does in a group."""


class RoundRobin(TypedDict):
    """A named cursor."""

    cursor: str
    """Its name. Each queue has its own cursors, and queries with different conditions have their own positions. 1 to 128
    bytes.
    """


class Rule(TypedDict):
    """A rule: a concurrency limit, or a rate limit if it has a window."""

    adaptive: NotRequired[bool]
    """Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`, and has a circuit
    breaker. An adaptive rate limit is always paced.
    """

    anchor_date: NotRequired[str]
    """A date on which its calendar period starts."""

    buckets: int
    """How many of its buckets count work in progress. When you read a rate limit, this is at least the number of buckets
    with usage in its window, including those of its overrides.
    """

    burst: NotRequired[int]
    """With pacing: how much may start at once after a quiet time. The default is 1. It implies `pace`."""

    declared: NotRequired[RuleDeclaration]
    """What an app declares, if it owns the rule."""

    each: NotRequired[CalendarPeriod]
    """The calendar period that is the window, instead of `per_ms`."""

    id: Id
    """Its id."""

    key_values: KeyValues
    """The key values of the counters that it applies to."""

    limit: Limit
    """The limit of each bucket."""

    missed_queues: NotRequired[list[str]]
    """Only when a rule is created or changed: the isolated queues of this space that it would apply to. They have their
    own rules, so this has no effect on them. At most 100.
    """

    mode: RuleMode
    """Whether it refuses requests."""

    name: str
    """Its name."""

    overrides: int
    """How many overrides it has."""

    pace: NotRequired[bool]
    """A rate limit spreads its starts evenly over its window."""

    per_ms: NotRequired[int]
    """The length of its sliding window, in ms, if it is a rate limit. The limit then counts what starts within any
    interval of this length.
    """

    revision: int
    """Revision of its last change; also the `ETag`."""

    shadow_denials: int
    """How many requests it would have refused while it was in the mode `shadow`."""

    shared: NotRequired[bool]
    """Whether it is a shared limit of tasks. Then all queues count in the same buckets."""

    space: NotRequired[str]
    """The name of its space. Only in responses about all spaces."""

    state: RuleState
    """Whether it is active."""

    time_zone: NotRequired[str]
    """The time zone of `each`."""

    unit: NotRequired[str]
    """The unit that the rule counts. Absent if it counts weights and amounts."""


class RuleDeclaration(TypedDict):
    """What an app declares of a rule."""

    app: str
    """The name of the app."""

    limit: NotRequired[Limit]
    """The declared limit. Absent if the app no longer declares the rule."""

    overridden: bool
    """Whether an operator has changed the rule. That wins until the app is reset."""


class RuleExplanation(TypedDict):
    """Whether a rule applies, and why."""

    key: NotRequired[str]
    """If the rule does not apply: the key that is missing or has another value."""

    key_values: KeyValues
    """Its key values."""

    limits: NotRequired[list[LimitExplanation]]
    """If the rule applies: its limit, or the limits of the overrides that replace it."""

    mode: RuleMode
    """Whether it refuses requests."""

    name: str
    """Its name."""

    rule: NotRequired[Id]
    """Its id. Absent for a rule that you only try out."""

    verdict: Verdict
    """The result."""


RuleMode: TypeAlias = Literal["enforce", "shadow"]
"""Whether a rule refuses requests."""


RuleState: TypeAlias = Literal["counting", "active", "deleting"]
"""The state of a rule or an override."""


class Scaling(TypedDict):
    """The progress of a move."""

    percent: int
    """How much is done, from 0 to 99."""


class Schedule(TypedDict):
    """The schedule of a recurring item."""

    channel: Id
    """The id of the item's channel."""

    cron: list[str]
    """When the item is added."""

    declared: NotRequired[ScheduleDeclaration]
    """What an app declares, if it owns the schedule."""

    if_missed: IfMissed
    """What happens if the cluster was unavailable at a due time."""

    if_overlapping: NotRequired[IfOverlapping]
    """Present if a due time is skipped while the previous item is waiting or running."""

    item: NewItem
    """The item."""

    key_values: KeyValues
    """The key values of the item. Each channel has at most one schedule."""

    last: NotRequired[LastDue]
    """What happened at the last due time."""

    next_at: NotRequired[str]
    """When the item is added next, in this time zone. Absent if the expressions match no time in the coming years."""

    paused: NotRequired[bool]
    """Whether its due times are skipped."""

    revision: int
    """The revision of its last change."""

    time_zone: str
    """The time zone of these expressions."""


class ScheduleActionRequest(TypedDict):
    """Names the schedule of a recurring item."""

    key_values: KeyValues
    """The key values of the item."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class ScheduleDeclaration(TypedDict):
    """What an app declares of a schedule."""

    app: str
    """The name of the app."""

    cron: list[str]
    """The declared expressions."""

    overridden: bool
    """Whether an operator has changed the schedule. That wins until the app is reset."""

    time_zone: str
    """Their time zone."""


class Scrub(TypedDict):
    """How far the nodes are with removing deleted data from their disks. Scrubs are numbered, and each includes all
    earlier ones.
    """

    done: int
    """The last scrub that all nodes are known to have finished. 0 while a node does not respond."""

    nodes: list[NodeScrub]
    """All nodes of the cluster."""

    requested: int
    """The number of the last scrub that was requested. 0 if there is none."""

    starts_in_ms: NotRequired[int]
    """The time until the last scrub is due, in ms. Absent if it is due."""


class SealItemGroupRequest(TypedDict):
    """Seals an item group."""

    key_values: KeyValues
    """The key values of the group."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    total: NotRequired[int]
    """If you give it, the group must have exactly so many members. So a refused item cannot go unnoticed."""


class SentItem(TypedDict):
    """An item of a source, as it was sent."""

    id: NotRequired[str]
    """Its `source_id`."""

    name: str
    """The name of its source."""

    position: int
    """Its position in the source."""


class Session(TypedDict):
    """A session, as its owner sees it."""

    expires_in_ms: int
    """The time left until its lease expires, in ms."""

    session: SessionId
    """The secret that identifies it."""


SessionId: TypeAlias = Id
"""The secret that identifies a session. Any client that knows it can use the locks of the session, so debug output hides
it.
"""


class SessionRequest(TypedDict):
    """The body of `heartbeat` and `end` of a session. The id is secret, so it is not part of the path: the logs of
    proxies contain paths.
    """

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    session: SessionId
    """Which session."""


class SetCounterRequest(TypedDict):
    """Sets a counter without checking any limit. This is for repairs. The part that belongs to holds and to items in
    flight stays.
    """

    amount: int
    """The new amount, without holds and items in flight. With 0, the counter is removed, unless it has such parts."""

    key_values: KeyValues
    """Which counter."""

    only_begun: NotRequired[bool]
    """With `true`, the counter stays as it is, and `amount` is what has started in the windows that count only these key
    values. So 0 resets the quota of a customer.
    """

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    unit: NotRequired[str]
    """With `only_begun`: sets the windows that count this unit, instead of those without one."""


class SetPartitionsRequest(TypedDict):
    """Partitions a space, or raises the number of its partitions."""

    key: NotRequired[str]
    """The partition key. Every lock, counter and item of the space must have it. It cannot change, and is needed only
    the first time.
    """

    partitions: int
    """The number of hash partitions. It can only grow."""

    request_id: NotRequired[str]
    """Idempotency key: a retry with the same id is not applied twice."""


class SetScheduleRequest(TypedDict):
    """Adds an item on a cron schedule."""

    cron: list[str]
    """When it is added: 1 to 8 cron expressions with the fields minute, hour, day of the month, month and day of the
    week. A field for seconds may come first.
    """

    if_missed: NotRequired[IfMissed]
    """What happens if the cluster was unavailable at a due time. The default is `add_one`."""

    if_overlapping: NotRequired[IfOverlapping]
    """What happens if the previous item is still waiting or running. The default is `enqueue`."""

    item: NewItem
    """The item. Each time, it is added as by `POST /v1/queues/{queue}/items`. It cannot have an `idempotency_key`."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    time_zone: NotRequired[str]
    """The time zone of these expressions, by its IANA name. The default is `UTC`."""


SettleAction: TypeAlias = Literal["ack", "nack", "release", "extend", "snooze", "decline"]
"""What to do with a delivery."""


class SettleReply(TypedDict):
    """The outcomes of the deliveries, and the next items."""

    next: list[Delivery]
    """The next items. If there are none, call `dequeue`, which can wait for some."""

    results: list[SettleResult]
    """One for each delivery, in order."""


class SettleRequest(TypedDict):
    """Settles several deliveries, and takes the next items in the same request."""

    items: list[Settlement]
    """1 to 1000 deliveries."""

    next: NotRequired[DequeueRequest]
    """What to take afterwards. The request never waits for the next items, because you must know at once whether you
    have settled the others. So `wait_ms` is not allowed here.
    """

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class SettleResult(TypedDict):
    """The outcome of one delivery. It has either `status` or `error`."""

    delay_ms: NotRequired[int]
    """With `retry`: the retry delay, in ms."""

    error: NotRequired[Problem]
    """Why nothing happened."""

    expires_in_ms: NotRequired[int]
    """With `extended`: the time left until the lease expires, in ms."""

    item: Id
    """The item."""

    paused: NotRequired[bool]
    """With `snoozed`: whether a pause for `pause_key` is in force. It is not if the queue has too many pauses."""

    signal_ignored: NotRequired[bool]
    """With `snoozed`: the settlement had a `signal`, but no adaptive limit has heeded it."""

    status: NotRequired[SettleStatus]
    """What happened."""

    superseded: NotRequired[bool]
    """With `extended`: whether a newer item waits in its place. Then you may stop early."""

    wanted_back: NotRequired[bool]
    """With `extended`: whether others need the capacity that it has borrowed (preemption). If so, save the work and
    return the item: its lease is not renewed beyond this time.
    """


SettleStatus: TypeAlias = Literal[
    "done",
    "again",
    "retry",
    "dead_letter",
    "superseded",
    "released",
    "extended",
    "cancelled",
    "snoozed",
]
"""The outcome of a delivery."""


class Settlement(TypedDict):
    """What to do with one delivery."""

    action: SettleAction
    """What to do with it."""

    again_in_ms: NotRequired[int]
    """With `ack`: the item is delivered again after this delay, in ms. Earlier failures no longer count."""

    checkpoint: NotRequired[Any]
    """State for the next attempt: any JSON of at most 64 KiB. It replaces the last one. Not with `ack`."""

    delay_ms: NotRequired[int]
    """With `nack`: the retry delay, in ms. It replaces the backoff. With `snooze`: the delay. It is required unless
    there is a `signal`, which makes it `retry_after_ms` or 1 s by default.
    """

    give_up: NotRequired[bool]
    """With `nack`: the item is not retried, and is dead-lettered immediately."""

    input_schema: NotRequired[str]
    """With `decline`: the input is invalid for a task with this `schema`. Unless another version may accept it, the job
    is dead-lettered.
    """

    item: Id
    """The item."""

    lease_ms: NotRequired[int]
    """With `extend`: the new lease, in ms from now. By default, it is as long as the lease was."""

    lease_token: LeaseToken
    """The lease token of the delivery."""

    logs: NotRequired[str]
    """With `ack` or `nack`: what the attempt has logged, at most 64 KiB of UTF-8. Send the end of a longer log. The
    queue keeps it with the record of the attempt.
    """

    output: NotRequired[Any]
    """With `ack` or `nack`: the result of the work, any JSON of at most 1 MiB. The queue keeps it for its
    `keep_results_ms`.
    """

    pause_key: NotRequired[str]
    """With `snooze`: a key of the item, such as `tenant`. All items of the queue with the same value are paused for
    `delay_ms`, too.
    """

    position: NotRequired[Position]
    """With `nack`: its new position in the channel. It replaces `retry_position`."""

    progress: NotRequired[str]
    """The progress of the work, as human-readable text, such as `40%`, or a link to its log. At most 256 bytes. The next
    attempt gets it.
    """

    reason: NotRequired[str]
    """With `nack` or `decline`: why. Willow stores this text with the item. At most 256 bytes."""

    retry_after_ms: NotRequired[int]
    """With `signal`: the delay that the service has asked for, in ms. If it is down, limits a rate or accepts nothing
    else, the bucket pauses for that long, but at most for an hour.
    """

    signal: NotRequired[Signal]
    """With `snooze`, `nack`, `release` or `ack`: the service that the work calls is `overloaded` or `down`. Adaptive
    limits follow this.
    """

    signal_rule: NotRequired[str]
    """With `signal`: the name of the rule, or of the shared limit, that it is for. By default, it is for every adaptive
    rule that applies.
    """

    traceback: NotRequired[str]
    """With `nack`: the stack trace or the last lines of the log. At most 16 KiB."""

    unstarted: NotRequired[bool]
    """With `release`: the work has not started, so rate limits do not count this delivery."""

    used: NotRequired[Mapping[str, int]]
    """What the work has really used, such as `{"tokens": 212}`. The difference to its costs is refunded to, or charged
    against, the windows in which it started. `weight` corrects the rules without a unit. Not with `extend` or
    `unstarted`.
    """


Signal: TypeAlias = Literal["overloaded", "down"]
"""What work reports of the service that it calls."""


class SourceResult(TypedDict):
    """The outcome for one item of a source."""

    last_position: int
    """The last position of its source. New items need higher ones."""

    status: SourceStatus
    """Whether it was added."""


SourceStatus: TypeAlias = Literal["added", "not_added", "forgotten"]
"""Whether an item of a source was added."""


class Space(TypedDict):
    """A space."""

    availability: NotRequired[Availability]
    """The worst availability among its Raft group and those of its partitions. Present when you get or list spaces."""

    data_bytes: NotRequired[int]
    """The bytes of data in the items and dead letters of its queues. An isolated queue counts in its own space. Absent
    if the space cannot be read now, or if you may neither manage spaces nor read all its queues.
    """

    group: int
    """The Raft group that has its data."""

    max_bytes: NotRequired[int]
    """The limit on `data_bytes`. Absent if there is none, or if `data_bytes` is absent."""

    moving_to: NotRequired[int]
    """The new group that its data is moving to. Absent if it is not moving."""

    name: str
    """Its name."""

    number: int
    """Its number. No other space ever gets the same."""

    partition_by: NotRequired[str]
    """Its partition key. Absent if it is not partitioned."""

    partitions: NotRequired[int]
    """The number of its hash partitions."""

    queue: NotRequired[str]
    """The queue for which the space was made, when it was isolated."""

    queue_from: NotRequired[str]
    """The space that the queue comes from. Requests that name the queue there are forwarded."""

    scaling: NotRequired[Scaling]
    """Present while its data moves to other partitions or nodes."""

    state: SpaceState
    """Its state."""


SpaceState: TypeAlias = Literal["creating", "active", "deleting"]
"""The state of a space."""


class SpaceList(TypedDict):
    """All spaces, or a page of them."""

    next_page_token: NotRequired[str]
    """Send this token to get the next page. It is absent if there are no more spaces."""

    spaces: list[Space]
    """By name. `default` always exists."""


class StandingPause(TypedDict):
    """A pause or a drain of a queue."""

    ends_at: NotRequired[str]
    """When it ends by itself, such as `2026-12-24T08:00:00Z`."""

    kind: PauseKind
    """What stops."""

    query: NotRequired[Query]
    """The channels that it applies to. Absent for the whole queue."""


class StartEstimate(TypedDict):
    """When a worker gets an item, in ms from now."""

    earliest_in_ms: int
    """The start of a range in which about four out of five items start."""

    latest_in_ms: int
    """The end of this range."""

    likely_in_ms: int
    """The median: the item is as likely to start before this as after it."""


class StatsGroup(TypedDict):
    """Attempts or jobs with the same values."""

    steps: NotRequired[list[StatsStep]]
    """With `step_ms`: the steps that are not empty, oldest first."""

    totals: Figures
    """Its figures over the whole time."""

    values: Mapping[str, Any]
    """The values by key. Keys that the group does not have are left out."""


StatsOf: TypeAlias = Literal["attempts", "jobs"]
"""What statistics count."""


class StatsRequest(TypedDict):
    """Counts attempts or jobs by the values of some keys, and computes percentiles of their wait and run times."""

    group_by: NotRequired[list[str]]
    """Up to 4 keys or fields. Rows with the same values are in the same group. A field is written like `_willow_error`."""

    limit: NotRequired[int]
    """The maximum number of groups in the response. The default is 100."""

    of: NotRequired[StatsOf]
    """Whether to count attempts, which is the default, or jobs."""

    query: NotRequired[Query | str]
    """What to count. Leave it out for everything. It can have only conditions."""

    since_ms: NotRequired[int]
    """Only what has ended within this time, in ms. Leave it out for the whole retention."""

    step_ms: NotRequired[int]
    """Also divides each group into steps of this length, in ms, aligned to the Unix epoch. It needs `since_ms`, which
    can cover at most 1000 steps.
    """


class StatsStep(TypedDict):
    """One time step of a group."""

    figures: Figures
    """The figures of what has ended in it."""

    start_ms: int
    """Its start, in ms since the Unix epoch."""


class StoredBackup(TypedDict):
    """A backup in the storage."""

    cluster: str
    """The id of the cluster that wrote it, in hexadecimal."""

    complete: bool
    """False if it lacks spaces or partitions that were unavailable."""

    encrypted: NotRequired[bool]
    """Whether a key is needed to read it."""

    id: str
    """Its id."""

    missing: NotRequired[list[str]]
    """The names of the spaces and partitions that it lacks."""

    problem: NotRequired[str]
    """Why its description cannot be read. Then the sizes are absent."""

    size_bytes: NotRequired[int]
    """About the size of the backup as a file."""

    stored_bytes: NotRequired[int]
    """The size of the objects that it uses. Other backups share most of them."""

    time_ms: int
    """When it began. It has everything that was acknowledged before."""


class StoredBackups(TypedDict):
    """The backups in the storage of the servers."""

    backups: list[StoredBackup]
    """Those of all clusters that use the location, oldest first."""

    location: str
    """The directory, or the URL of the bucket."""


class Taint(TypedDict):
    """A mark on a channel. Only workers that tolerate it get items from this channel."""

    effect: TaintEffect
    """What it does."""

    key: str
    """Its key. 1 to 256 bytes."""

    value: NotRequired[str]
    """Its value. The default is an empty value."""


class TaintChannelsReply(TypedDict):
    """The taints for a query were changed."""

    unknown_keys: NotRequired[list[str]]
    """Keys in the query that no channel of the queue has yet. Check their spelling. At most 8 keys of a query are
    checked.
    """


class TaintChannelsRequest(TypedDict):
    """Replaces the taints for all channels that match a query, also for those that are created later."""

    keep_others: NotRequired[bool]
    """With `true`, the new taints replace only those with the same keys, and the others stay."""

    query: NotRequired[Query | str]
    """Selects channels by conditions on their keys and metadata. Leave it out for the whole queue."""

    remove: NotRequired[list[str]]
    """The keys of taints to remove. The others stay."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    taints: list[Taint]
    """The new taints, which replace those for the same query. At most 32. An empty list removes the old ones."""


TaintEffect: TypeAlias = Literal["NoSchedule"]
"""What a taint does."""


class TaskAdvice(TypedDict):
    """What other versions have declared of a task."""

    also_run: NotRequired[list[TaskName]]
    """Its other names and queues that have unfinished jobs. Run those, too."""

    other_fields: NotRequired[list[str]]
    """Fields that only other versions know. Decline a job that has one, unless the job lists its own `fields`."""

    queue: str
    """The name of its queue."""

    task: str
    """Its name."""


class TaskName(TypedDict):
    """A task in a queue."""

    queue: str
    """The name of the queue."""

    task: str
    """The name of the task."""


Tests = TypedDict(
    "Tests",
    {
        # The value is equal. Numbers are equal if their mathematical values are: `4` equals `{"u8": 4}`.
        "eq": "NotRequired[Any]",
        # `true` if the key must exist, `false` if it must not.
        "exists": "NotRequired[bool]",
        # The value is of the same class, and greater.
        "gt": "NotRequired[Any]",
        # The value is of the same class, and greater or equal.
        "gte": "NotRequired[Any]",
        # The value is equal to one of these.
        "in": "NotRequired[list[Any]]",
        # `true` if the value must be the wildcard `any` itself, `false` if it must not.
        "is_any": "NotRequired[bool]",
        # The value is of the same class, and less.
        "lt": "NotRequired[Any]",
        # The value is of the same class, and less or equal.
        "lte": "NotRequired[Any]",
        # The key exists, and its value is not equal.
        "ne": "NotRequired[Any]",
        # The value is a string that starts with this.
        "prefix": "NotRequired[str]",
        # The value has one of these types.
        "types": "NotRequired[list[ValueType]]",
    },
)
"""Tests for the value of one key. All of them must be true."""


class TokenInfo(TypedDict):
    """A token, without its secret."""

    age_ms: int
    """How old it is, in ms."""

    expires_in_ms: NotRequired[int]
    """When it expires, in ms. Absent if it does not."""

    last_used_ago_ms: NotRequired[int]
    """How long ago it was used, in ms. There may have been more uses in the hour after that. Absent if it never was."""


class Toleration(TypedDict):
    """Selects taints that a worker tolerates, as in Kubernetes."""

    effect: NotRequired[TaintEffect]
    """The effect of the taint. Without it, every effect is tolerated."""

    key: NotRequired[str]
    """The key of the taint. Without it, every key is tolerated. Then the operator must be `Exists`."""

    operator: NotRequired[TolerationOperator]
    """How values are compared. The default is `Equal`."""

    value: NotRequired[str]
    """The value for `Equal`. The default is an empty value."""


TolerationOperator: TypeAlias = Literal["Equal", "Exists"]
"""How a toleration's value compares."""


class TopValues(TypedDict):
    """The values that cause the most load."""

    values: list[ValueLoad]
    """Those with the most operations or the most items, in the order of their operations."""


class TransferAborts(TypedDict):
    """The aborted transfers of a space. Their values have stayed where they were. Willow retries a move until it is done
    or taken back.
    """

    count: int
    """How many transfers were aborted."""

    reason: str
    """Why the last one was aborted. The text is for people, and may change."""

    receiver: int
    """The index of the partition that should have received them."""

    sender: int
    """The index of the partition that should have sent values in the last one."""


class TransferLeaderRequest(TypedDict):
    """Makes another node the leader of a group."""

    node: int
    """The new leader. It must be a voter in the group."""


class UnknownStart(TypedDict):
    """Why the start of an item cannot be estimated."""

    detail: str
    """The reason as a human-readable phrase."""

    reason: str
    """`not_waiting`, `no_history`, `paused`, `no_worker`, `after_others`, `held_back` or `too_far`. Later versions may
    have more.
    """


class UnsavedRule(TypedDict):
    """A rule to try out."""

    each: NotRequired[CalendarPeriod]
    """Its calendar window, instead of `per_ms`, in UTC."""

    key_values: KeyValues
    """The key values of the counters that it applies to."""

    limit: Limit
    """The limit of each bucket."""

    mode: NotRequired[RuleMode]
    """Whether it refuses requests. The default is `enforce`."""

    name: str
    """Its name."""

    per_ms: NotRequired[int]
    """The length of its window, in ms. A new rule counts from zero. If there is a stored rule with this name and these
    key values, the response is as if that rule were changed: leave this out to keep its window, and 0 removes it.
    """

    unit: NotRequired[str]
    """The unit that it counts. By default, this is that of the stored rule that it replaces, or none."""


class UnservedJobs(TypedDict):
    """Waiting and delayed jobs that no live worker can run."""

    jobs: int
    """Their number."""

    queue: str
    """The name of their queue."""

    reason: str
    """Why, as text for people."""

    task: NotRequired[str]
    """Their task. Absent for the sum of further tasks."""


class UpdateIdentityRequest(TypedDict):
    """Changes an identity. Omitted fields are unchanged."""

    certificates: NotRequired[list[str]]
    """Names of client certificates. This replaces all of them."""

    claims: NotRequired[list[Claims]]
    """Signed tokens that authenticate this identity. This replaces all of them."""

    grants: NotRequired[list[Grant]]
    """What it may do. This replaces all of its grants."""

    quotas: NotRequired[Quotas]
    """Its quotas."""

    revoke_tokens: NotRequired[bool]
    """Whether to revoke all of its tokens now."""


class UpdateOverrideRequest(TypedDict):
    """Replaces an override's limit, and its name if given."""

    anchor_date: NotRequired[str]
    """The anchor date. It cannot change, so if you give it, it must be the current one."""

    guarantee: NotRequired[int]
    """What a share guarantees from now on. Leave it out to keep the old value."""

    key_values: NotRequired[KeyValues]
    """Must be the key values of the override, because these never change."""

    limit: Limit
    """New limit. For a share, it is `"unlimited"`."""

    name: NotRequired[str]
    """The new name. Leave it out to keep the old one."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class UpdateQueueRequest(TypedDict):
    """Replaces all settings of a queue. Those that you leave out get their default."""

    defaults: NotRequired[ItemDefaults]
    """Options for items that do not set them."""

    history_bytes: NotRequired[int]
    """With 0, the queue has no history, and does not count its activity. If you leave it out, it stays as it is, because
    older clients do not know it.
    """

    keep_records_ms: NotRequired[int]
    """How long records are kept, in ms. With 0, there are none. If you leave it out, it stays as it is."""

    keep_results_ms: NotRequired[int]
    """How long the data and results of finished items are kept, in ms. If you leave it out, it stays as it is, because
    older clients do not know it.
    """

    max_bytes: NotRequired[Limit]
    """Backpressure: the maximum number of bytes of data in its items and dead letters, or `"unlimited"`. If you leave it
    out, it stays as it is, because older clients do not know it.
    """

    max_dead_letters: NotRequired[int]
    """The maximum number of dead letters that it keeps in memory. The oldest beyond it are archived in its records. With
    access control, these are the oldest of the identity that has added the most. The default is 10,000.
    """

    max_items: NotRequired[Limit]
    """Backpressure: the maximum number of items that it may hold (waiting, delayed and in flight), or `"unlimited"`,
    which is the default.
    """

    max_record_bytes: NotRequired[int]
    """The maximum number of bytes of its records. 0 restores the default. If you leave it out, it stays as it is."""

    metric_keys: NotRequired[list[str]]
    """Up to 3 keys that label its Prometheus metrics. If you leave it out, they stay as they are."""

    on_failure: NotRequired[FailureHandler]
    """What is enqueued when an item becomes a dead letter, unless the item or its task has a handler. If you leave it
    out, it stays. `{}` removes it.
    """

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """


class UpdateRuleRequest(TypedDict):
    """Replaces a rule's limit and mode, and its name if given."""

    adaptive: NotRequired[bool]
    """Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`, and has a circuit
    breaker. An adaptive rate limit is always paced. Leave it out to keep the setting.
    """

    anchor_date: NotRequired[str]
    """The anchor date. It cannot change, so if you give it, it must be the current one."""

    burst: NotRequired[int]
    """With pacing: how much may start at once after a quiet time. The default is 1. It implies `pace`."""

    each: NotRequired[CalendarPeriod]
    """New calendar window, instead of `per_ms`."""

    key_values: NotRequired[KeyValues]
    """Must be the key values of the rule, because these never change."""

    limit: Limit
    """New limit."""

    mode: RuleMode
    """New mode."""

    name: NotRequired[str]
    """The new name. Leave it out to keep the old one."""

    pace: NotRequired[bool]
    """A rate limit spreads its starts evenly over its window. Leave it out to keep the setting."""

    per_ms: NotRequired[int]
    """New length of the window, in ms. Leave it out to keep the old one. 0 removes the window."""

    request_id: NotRequired[str]
    """Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    Key` does the same.
    """

    time_zone: NotRequired[str]
    """The new time zone of the calendar, such as `Europe/Berlin`. Leave it out to keep the old one."""

    unit: NotRequired[str]
    """The unit. It cannot change, so if you give it, it must be the current one."""


class ValidateReply(TypedDict):
    """Whether a fencing token is valid."""

    expires_in_ms: NotRequired[int]
    """If it is valid: the time left until the holder's lease expires, in ms."""

    newest_token: NotRequired[int]
    """The newest token of this lock. Absent if the lock is not in use."""

    valid: bool
    """True if the lock is held with this token now. In any case, the resource must refuse a token that is smaller than
    one it has seen before, because a lease alone does not guarantee mutual exclusion.
    """


class ValidateRequest(TypedDict):
    """Asks whether a fencing token is valid. This renews nothing."""

    token: int
    """The token that a client has presented to the protected resource."""


class TypedValue(TypedDict):
    """A value that names its type."""

    any: NotRequired[Literal[True]]

    bool: NotRequired[bool]

    f32: NotRequired[float]

    f64: NotRequired[float]

    i16: NotRequired[int]

    i32: NotRequired[int]

    i64: NotRequired[int]

    i8: NotRequired[int]

    string: NotRequired[str]

    u16: NotRequired[int]

    u32: NotRequired[int]

    u64: NotRequired[int]

    u8: NotRequired[int]


Value: TypeAlias = 'str | bool | int | float | TypedValue'
"""A typed value. A string, integer, float and boolean stand for `string`, `i64`, `f64` and `bool`; `{"u8": 7}` names
another type; `{"any": true}` is the wildcard, which only patterns may have. A value is its type and its data: `{"u8":
4}` and `4` are different values.
"""


class ValueLoad(TypedDict):
    """The load of one value. With more than 512 active values in its partition, the numbers are lower bounds."""

    isolated: bool
    """Whether it is isolated."""

    items: int
    """Its unfinished items in all queues."""

    key_values: KeyValues
    """The partition key with the value."""

    operations_per_minute: int
    """Its writes in the last 15 to 30 seconds, scaled to a minute. Each item of a batch counts."""

    partition: int
    """The index of its partition."""


ValueType: TypeAlias = Literal[
    "bool",
    "u8",
    "u16",
    "u32",
    "u64",
    "i8",
    "i16",
    "i32",
    "i64",
    "f32",
    "f64",
    "string",
    "any",
]
"""A type of values."""


Verdict: TypeAlias = Literal["matched", "missing_key", "value_differs"]
"""Whether a rule applies."""


class WaitingChannel(TypedDict):
    """A channel with items that wait."""

    channel: Id
    """Its id."""

    key_values: KeyValues
    """Its key values."""

    queue: str
    """The name of its queue."""

    waits_ms: int
    """How long its next item has been due, in ms."""


class WaitingConsumer(TypedDict):
    """A worker that waits for items of a queue."""

    consumer: NotRequired[str]
    """The name that it gave."""

    ends_in_ms: int
    """The time left until it stops waiting, in ms."""

    max_items: int
    """How many items it takes at most."""

    query: str
    """The query for the channels that it wants items of. Empty if it takes all."""

    waits_ms: int
    """How long it has waited, in ms."""


class WatchReply(TypedDict):
    """The deliveries that have ended."""

    cancelled: list[Id]
    """Those of them that are cancelled, and still count under the limits. Stop their work, and only then settle them. Do
    not extend them meanwhile, because this ends them, too.
    """

    ended: list[Id]
    """The items whose deliveries are cancelled, or no longer valid. It is empty if there were none within `wait_ms`."""


class WatchRequest(TypedDict):
    """Waits until one of some deliveries is cancelled, or no longer valid."""

    items: list[Delivered]
    """1 to 1000 deliveries."""

    wait_ms: NotRequired[int]
    """The long-poll timeout, in ms, at most 60000. With 0, the default, the request does not wait."""


class WeightedFair(TypedDict):
    """A key whose values take turns, some of them more than one in a row (weighted fair queuing)."""

    key: str
    """The key, or `metadata.` and a metadata key."""

    weights: NotRequired[list[FairWeight]]
    """Values that have more than one turn in a row. At most 100."""


class WhatIfGap(TypedDict):
    """A limitation of a simulation."""

    detail: str
    """The reason as a human-readable phrase."""

    reason: str
    """`short_history`, `poor_fit`, `rule_unused`, `too_much`, `other_users`, `places`, `queries`, `options`,
    `durations`, `cancelled` or `not_in_history`. Later versions may have more.
    """


class WhatIfGroup(TypedDict):
    """Work with the same values."""

    changed: WhatIfWaits
    """The same work, simulated with the changes."""

    count: int
    """The number of attempts."""

    real: WhatIfWaits
    """What really happened."""

    unchanged: WhatIfWaits
    """The same work, simulated without the changes. The closer this is to `real`, the more you can trust `changed`."""

    values: Mapping[str, Any]
    """The values by key. Keys that the work does not have are left out."""


class WhatIfLimit(TypedDict):
    """Another limit of a rule, or of one of its overrides."""

    limit: Limit
    """The limit of each bucket. A window stays as it is."""

    override: NotRequired[str]
    """The name or id of the override."""

    rule: str
    """The name or id of the rule."""


class WhatIfQueue(TypedDict):
    """A queue that was simulated."""

    changed_places: int
    """The same with the changes."""

    name: str
    """Its name."""

    places: int
    """The number of slots of its workers, as far as it was observed."""


class WhatIfReply(TypedDict):
    """The actual and the simulated wait times."""

    gaps: list[WhatIfGap]
    """The limitations of the simulation, the most important first."""

    group_by: list[str]
    """The keys of the groups."""

    groups: list[WhatIfGroup]
    """At most 100 groups. Those that change most come first."""

    queues: list[WhatIfQueue]
    """The queues that were simulated."""

    since_ms: int
    """How far the response reaches back, in ms."""

    total: WhatIfGroup
    """All work."""


class WhatIfRequest(TypedDict):
    """Simulates past wait times with other limits, shares or workers."""

    group_by: NotRequired[list[str]]
    """Work with the same values of these keys is one group. By default, these are the keys of the changed rules."""

    limits: NotRequired[list[WhatIfLimit]]
    """Other limits."""

    queue: NotRequired[str]
    """The name or id of the queue. Without it, the simulation covers the queues whose history has work under the changed
    rules.
    """

    shares: NotRequired[list[WhatIfShare]]
    """Other shares."""

    since_ms: NotRequired[int]
    """From when, in ms before now. By default, as far as the history reaches."""

    workers: NotRequired[list[WhatIfWorkers]]
    """More or fewer workers. This needs `queue`."""


class WhatIfShare(TypedDict):
    """A new share of a rule, or another guarantee for one that exists."""

    guarantee: int
    """How much of the limit is guaranteed. 0 removes the share."""

    key_values: KeyValues
    """Whose share it is. The keys of the rule can be left out."""

    rule: str
    """The name or id of the rule."""


class WhatIfWaits(TypedDict):
    """How long some work waited, in ms. Work that has not started counts with its wait until now."""

    max_ms: int
    """The longest wait."""

    mean_ms: int
    """The average."""

    median_ms: int
    """The median."""

    p90_ms: int
    """The 90th percentile."""

    still_waiting: int
    """How many have not started yet."""


class WhatIfWorkers(TypedDict):
    """A different number of worker slots. A worker has a slot for each item that it can have at the same time. Give
    either `add` or `places`.
    """

    add: NotRequired[int]
    """The number of slots to add, or to remove if it is negative."""

    like: NotRequired[str]
    """The name of a worker. Only workers that ask for the same items change. Without it, all kinds of workers keep their
    proportions.
    """

    places: NotRequired[int]
    """The total number of slots."""


WorkResult: TypeAlias = Literal["done", "failed", "dead", "cancelled"]
"""How the work on an item ended."""


class WorkerList(TypedDict):
    """The live workers of a space."""

    unserved: list[UnservedJobs]
    """Jobs that none of them can run."""

    workers: list[RegisteredWorker]
    """The workers, by app and name."""


class WorkerRegistration(TypedDict):
    """The registration of a worker."""

    app: str
    """The name of its app."""

    changes: list[DeclarationChange]
    """What its declaration has changed."""

    expires_in_ms: int
    """The time left until its lease expires, in ms."""

    has_profile: NotRequired[bool]
    """Whether the server knows its `profile`. If not, renew the lease without it, and with all tasks."""

    problems: list[DeclarationProblem]
    """What is not as it declares."""

    registered: bool
    """If not, its lease has expired. Send the request again with the declaration."""

    tasks: list[TaskAdvice]
    """What it must know of other versions of its tasks."""

    version: str
    """The name of its version. Send it with each dequeue."""


class WorkerTask(TypedDict):
    """A task that a worker runs."""

    queue: str
    """The name of its queue."""

    running: NotRequired[int]
    """The number of its jobs that the worker is running."""

    task: str
    """Its name."""


REPEATS: Final[dict[str, str]] = {
    "REQUEST_TIMEOUT": "ByCaller",
    "STILL_WAITING": "Soon",
    "LOCK_HELD": "ByCaller",
    "LOCK_MODE_MISMATCH": "ByCaller",
    "LIMIT_REACHED": "ByCaller",
    "QUEUE_DELETING": "ByCaller",
    "QUEUE_FULL": "Soon",
    "BACKLOG_FULL": "Soon",
    "EARLIER_ITEM_REFUSED": "ByCaller",
    "SPACE_DELETING": "ByCaller",
    "CHANGE_PENDING": "ByCaller",
    "NODE_REMOVED": "Elsewhere",
    "CLUSTER_REPLACED": "Elsewhere",
    "BACKUP_STORAGE_FAILED": "ByCaller",
    "RIGHTS_CHANGED": "Soon",
    "QUOTA_REACHED": "Soon",
    "TOO_MANY_WAITERS": "Soon",
    "OVERLOADED": "Soon",
    "SHUTTING_DOWN": "Restart",
    "DISK_FULL": "ElsewhereOrLater",
    "MEMORY_FULL": "ByCaller",
    "STORAGE_FAILED": "ElsewhereOrLater",
    "NOT_LEADER": "Election",
    "NO_QUORUM": "Election",
    "NO_LEADER": "Election",
    "OUTCOME_UNKNOWN": "Election",
}
"""When a refused call may succeed if it is sent again."""


IN_SPACE: Final = ("/v1/apps", "/v1/calls", "/v1/changes", "/v1/deadlocks", "/v1/item-groups", "/v1/limiter", "/v1/locks", "/v1/overview", "/v1/partitions", "/v1/queues", "/v1/requests", "/v1/sessions", "/v1/what-if", "/v1/workers")
"""How the paths of calls about a part of a space begin."""
