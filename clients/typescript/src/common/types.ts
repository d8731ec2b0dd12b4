// The types of the API.
// Made by clients/generate from api/openapi.json. Do not change it by hand.

/** A whole number. It is a `bigint` only if a `number` would be rounded. */
export type Integer = number | bigint;

/** Ways to find results. */
export type PlanAccess = "walk" | "sort" | "walk_then_sort" | "sample";

/** All identities and issuers. */
export interface AccessList {
  /** By name. */
  identities: Identity[];
  /** Whether authentication is required. It is as soon as an identity exists. */
  is_on: boolean;
  /** By name. */
  issuers: Issuer[];
  /** Where people log in, by name. */
  providers?: Provider[];
}

/** One result for each item, in order. */
export interface AckBatchReply {
  /** One for each item, in order. */
  results: AckResult[];
}

/** Acknowledges several items. Each gets its own result. */
export interface AckBatchRequest {
  /** 1 to 1000 deliveries. */
  items: Delivered[];
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** The result of one ack in a batch. */
export interface AckResult {
  /** Whether it is done. */
  acked: boolean;
  /** Why it is not done. */
  error?: Problem;
  /** The item. */
  item: Id;
}

/** The locks were acquired. */
export interface AcquireReply {
  /** The time left until its lease expires, in ms. */
  expires_in_ms: number;
  /** The locks, in the order of the request. */
  locks: LockGrant[];
  /** The session that holds them. It is secret, and you need it to renew and release them. */
  session: SessionId;
}

/** Acquires one lock (`key_values`), or several locks together (`locks`). You get either all of them or none. */
export interface AcquireRequest {
  /** The lock to acquire. Give either `key_values` or `locks`. */
  key_values?: KeyValues;
  /** The locks to acquire: 1 to 64 different ones. `mode`, `permits` and `max_permits` are then part of each lock. */
  locks?: LockSpec[];
  /** Only for a semaphore, and required there: how many permits may be in use, with yours. */
  max_permits?: number;
  /** How to hold it. The default is `exclusive`. */
  mode?: LockMode;
  /** A name for the holder, shown to others. At most 256 bytes. */
  owner?: string;
  /** Only for a semaphore: how many permits to take, 1 to `max_permits`. The default is 1. */
  permits?: number;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** The session that will hold it. Without it, Willow starts a new one. */
  session?: SessionId;
  /**
   * The lease of the session, in ms. The default for a new session is 30 s. If you give a `session`, its lease
   * changes to this.
   */
  ttl_ms?: number;
  /** The timeout: how long to wait for the locks, in ms. With 0, the default, the request does not wait. */
  wait_ms?: number;
}

/** What a queue did in the last hour. */
export interface Activity {
  /** 60 minutes, the oldest first. The last one is the current minute, which is not over yet. */
  minutes: ActivityMinute[];
}

/** What a bucket of an adaptive rule has learned from signals. */
export interface AdaptiveLimit {
  /** The state of its circuit breaker. */
  breaker: BreakerState;
  /** Up to 64 of its changes in the last 30 minutes, the oldest first. Only in queries of buckets. */
  history?: LimitChange[];
  /** The current limit. It is 0 unless the circuit breaker is closed. */
  limit: Integer;
  /** The time since it was last lowered, in ms. Absent if it is back at the configured limit. */
  lowered_ago_ms?: number;
  /** When work starts again, in ms: after the delay that the service has asked for, or as the next probe. */
  resumes_in_ms?: number;
}

/** An app. */
export interface App {
  /** Its name. */
  name: string;
  /** Its tasks. */
  tasks: AppTask[];
  /** Its versions, the newest first. */
  versions: AppVersion[];
}

/** The apps of a space. */
export interface AppList {
  /** The apps, by name. */
  apps: App[];
  /** What changes when a worker starts or a declaration is applied, such as a rule that was deleted. */
  pending: DeclarationChange[];
  /** What is not as they declare, and stays so. */
  problems: DeclarationProblem[];
}

/** A task of an app. */
export interface AppTask {
  /** The name of its queue. */
  queue: string;
  /** Its name. */
  task: string;
  /** The version whose declaration of it is in force. */
  version: string;
}

/** A version of an app. */
export interface AppVersion {
  /** Whether its declaration is in force. */
  in_force: boolean;
  /** The time since it was introduced, in ms. */
  introduced_ago_ms: number;
  /** The name of its pool, if its declaration has one. */
  pool?: string;
  /** Its name. */
  version: string;
  /** The number of its live workers. */
  workers: number;
}

/** What a request has changed, or would change. */
export interface ApplyReply {
  /** The name of the app. */
  app: string;
  /** The changes. */
  changes: DeclarationChange[];
  /** What is not as the app declares, and stays so. */
  problems: DeclarationProblem[];
  /** The name of the version. */
  version: string;
}

/** Applies a declaration. */
export interface ApplyRequest {
  /** The declaration. */
  declaration: Declaration;
  /** Only shows what would change. */
  dry_run?: boolean;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** An attempt that has ended, with its logs. */
export interface AttemptLog {
  /** Its number. Numbers start again after a redrive. */
  attempt: number;
  /** The name of its worker. */
  consumer?: string;
  /** The time since its end, in ms. */
  ended_ago_ms: number;
  /** What it has logged, if the worker sent that. The text can contain any character, so escape it for display. */
  logs?: string;
  /** Why its logs or its traceback cannot be read. */
  logs_error?: string;
  /** Why it failed. */
  reason?: string;
  /** How it ended. */
  result: WorkResult;
  /** Its traceback. */
  traceback?: string;
  /** The version of its worker. */
  version?: string;
  /** How long it took, in ms. */
  worked_ms: number;
}

/** Whether a Raft group serves, as the responding node sees it. */
export type Availability = "available" | "starting" | "degraded" | "unavailable";

/** An item whose result a client waits for. */
export interface AwaitedItem {
  /** Its id. */
  item: Id;
  /** Its key values. */
  key_values: KeyValues;
  /** The name of its queue. */
  queue: string;
}

/** A limit that has no capacity for a waiter. */
export interface AwaitedLimit {
  /** The values for which it counts. */
  key_values: KeyValues;
  /** What is allowed. For an adaptive rule, this is the current limit. */
  limit: Integer;
  /** True if the waiter would fit, but the free capacity is reserved for an earlier or more urgent request. */
  reserved?: boolean;
  /** The id of the rule. */
  rule: Id;
  /** The name of the rule. */
  rule_name: string;
  /** What counts there now. */
  used: Integer;
}

/** A lock that a waiter cannot acquire. */
export interface AwaitedLock {
  /** Its id. */
  id: Id;
  /** Its key values. */
  key_values: KeyValues;
}

/**
 * Exponential backoff for retries: the delay before attempt n + 1 is `min(max_ms, initial_ms · factor^(n-1))`, then
 * changed at random by up to ± `jitter` of itself. Parts that an item leaves out come from its queue. Parts that the
 * queue leaves out, too, are as in the example.
 */
export interface Backoff {
  /** By this factor, each delay is longer than the one before: 1 to 1000, in steps of 0.001. */
  factor?: number;
  /** The first delay, in ms. With 0, the item is retried at once. */
  initial_ms?: number;
  /** How much the delay varies at random, as a share of it: 0 to 1, in steps of 0.001. */
  jitter?: number;
  /** The longest delay, in ms. At least `initial_ms`. */
  max_ms?: number;
}

/** A login that has started. */
export interface BeginLoginReply {
  /** Finishes the login. Keep it secret. */
  attempt: string;
  /** The browser comes back with this `state` in its address. With another one, it belongs to another login. */
  state: string;
  /** The page on which the person logs in. */
  url: string;
}

/** Starts a login. */
export interface BeginLoginRequest {
  /** Whether the provider asks who the person is, even if it remembers them. So they can choose another account. */
  ask_again?: boolean;
  /** The name of the provider. */
  provider: string;
  /** Where the provider sends the browser afterwards. It must be registered with the provider. */
  redirect_uri: string;
}

/** A limit that does not have enough capacity. */
export interface Blocking {
  /**
   * What the bucket has learned, if its rule is adaptive and it has had signals. `limit` is then only the ceiling.
   */
  adaptive?: AdaptiveLimit;
  /** The key values of the bucket. Absent if they would make the response too long. */
  bucket?: KeyValues;
  /** The calendar period that is the window, instead of `per_ms`. */
  each?: CalendarPeriod;
  /**
   * Who uses the limit, if you ask why something waits. At most 10 that you may see, for each of the first 10 limits.
   * If they use less than `used`, there are others. Absent if there is a window, which counts what has started.
   */
  holders?: LimitHolder[];
  /** How much of this share others use. They are asked to give it back while you wait. */
  lent?: number;
  /** The limit. If `requested` is larger, waiting helps only if the limit is raised. */
  limit: Integer;
  /** The override that replaces the limit of the rule, if there is one. */
  override?: Id;
  /** The name of this override. */
  override_name?: string;
  /** The window has capacity, but the rule spreads its starts, and the next one is not due. */
  paced?: boolean;
  /** The length of the window, in ms, if the rule has one. */
  per_ms?: number;
  /** The amount that you ask for. */
  requested: Integer;
  /**
   * When there will be capacity, in ms: when enough leases have expired, unless they are renewed, or when enough has
   * left the window. Absent if this is not known.
   */
  retry_after_ms?: number;
  /** The id of the rule. Absent for a rule that you only try out. */
  rule?: Id;
  /** Its name. */
  rule_name: string;
  /** The share that guarantees capacity to you, if others use this capacity now. */
  share?: string;
  /** The unit that the rule counts. Absent if it counts weights and amounts. */
  unit?: string;
  /** The amount in use. If there is a window, this has started within it. */
  used: Integer;
  /** How many callers wait for this bucket, and go first. */
  waiting: number;
}

/** The state of the circuit breaker of a bucket. */
export type BreakerState = "closed" | "open" | "probing";

/** The count of a limit for one combination of values. */
export interface Bucket {
  /**
   * What the bucket has learned, if its rule is adaptive and it has had signals. `limit` is then only the ceiling.
   */
  adaptive?: AdaptiveLimit;
  /** The calendar period that is the window, instead of `per_ms`. */
  each?: CalendarPeriod;
  /** How much of the current limit is used, in percent. Absent if it is unlimited. */
  fullness?: number;
  /**
   * How many callers and items are blocked because this bucket is at capacity. In a query of buckets, items count
   * once a worker has asked for them.
   */
  held_back?: number;
  /** Set if the bucket counts only the items of this isolated queue, under its copy of the rule. */
  isolated_queue?: string;
  /** The values that the bucket has for the keys of the limit. */
  key_values: KeyValues;
  /** The limit. `used` can be larger if the limit was lowered. */
  limit: Limit;
  /** Whether the rule refuses requests. */
  mode: RuleMode;
  /** The id of the override, unless the limit is the rule's own. */
  override?: Id;
  /** The override's name. */
  override_name?: string;
  /** Its rule spreads starts evenly, so work can wait although the window has capacity. */
  paced?: boolean;
  /** The length of the window, in ms, if the rule has one. */
  per_ms?: number;
  /** The id of the rule. */
  rule: Id;
  /** The rule's name. */
  rule_name: string;
  /** The unit that the rule counts. Absent if it counts weights and amounts. */
  unit?: string;
  /** The amount in use. If there is a window, this has started within it. */
  used: Integer;
  /** How many callers and items wait for capacity in this bucket. */
  waiting: number;
}

/** The progress of a bulk command that continues in the background. A queue remembers its last 32. */
export interface BulkOperation {
  /**
   * How many matching dead letters stay, because a dependency has failed or was cancelled, or they are unreadable.
   * Absent if there are none.
   */
  blocked?: number;
  /** True if it has finished. Then `items` is final. */
  done: boolean;
  /** How many items it has acted on so far, including those in the response that started it. */
  items: number;
  /** True if it has stopped at `max_items` or at a full queue, and more items may match. */
  more?: boolean;
}

/** A calendar period. */
export type CalendarPeriod = "hour" | "day" | "week" | "month" | "year";

/** The responses to a batch of requests. */
export interface CallsReply {
  /** One for each request, in the same order. */
  answers: InnerAnswer[];
}

/** A batch of requests. */
export interface CallsRequest {
  /** 1 to 1000 requests. They do not depend on each other, and have no order. */
  calls: InnerCall[];
}

/** Whether an identity may do something, and why. */
export interface CanReply {
  /** Whether it may. */
  allowed: boolean;
  /** The grants that have this permission for this space. */
  grants: Grant[];
  /** The identity. Empty if access control is off. */
  identity?: string;
  /** Why. */
  reason: string;
}

/** Asks whether an identity may do something. */
export interface CanRequest {
  /**
   * The identity. Without this, the question is about yourself. Asking about others requires permission to change
   * access control.
   */
  identity?: string;
  /** The key values of the resource. Without this, a grant for any of them suffices. */
  key_values?: KeyValues;
  /** The permission. */
  permission: string;
  /** The queue. */
  queue?: string;
  /** The space. The default is `default`. */
  space?: string;
}

/** The outcome of cancelling an item. */
export interface CancelItemReply {
  /** Where it went. */
  status: CancelStatus;
}

/** The result. */
export interface CancelReply {
  /**
   * True if Willow has ended a wait, or has revoked what the request was given. If false, either the request has not
   * arrived yet, and Willow will refuse it. Or what it was given has already ended. Or it has made a change that
   * cannot be undone, such as an enqueue.
   */
  undone: boolean;
}

/** Cancels an earlier request. */
export interface CancelRequest {
  /** The `request_id` of the earlier request. It must have had the same `Willow-Client`. */
  request_id?: string;
}

/** The outcome of cancelling an item. */
export type CancelStatus = "removed" | "stopping";

/** A cause that blocks work, with the amount of work that it blocks. */
export interface Cause {
  /** Without a worker: the workers that wait for other items of the queue. */
  consumers_waiting?: number;
  /** Some of the holders that use the limit. */
  holders?: LimitHolder[];
  /** Without a worker: the items of the queue that workers are busy with. */
  in_flight?: number;
  /** What it is. */
  kind: CauseKind;
  /** The limit that is at capacity. */
  limit?: Bucket;
  /** The lock that is held, with its first holders and waiters. */
  lock?: LockInfo;
  /** The channels that are paused. Absent if the whole queue is. */
  query?: Query;
  /** The queues of these items, the one with the most first. At most 5. */
  queues: QueueOfCause[];
  /** The taints that no free worker tolerates. */
  taints?: Taint[];
  /** Items and callers that wait because of it. */
  waiting: number;
}

/** What blocks the work. */
export type CauseKind = "limit" | "lock" | "pause" | "taints" | "earlier_item" | "no_worker";

/** A wait chain: what a client waits for, who holds it, what that holder waits for, and so on. */
export interface Chain {
  /** In a deadlock: the last party waits for what the link with this number names, from 0. */
  back_to?: number;
  /** Why the chain ends. */
  end: ChainEnd;
  /**
   * The party of each link waits for what the next link names. There are none if no lock and no limit blocks the
   * work.
   */
  links: ChainLink[];
}

/** Why a chain ends. */
export type ChainEnd = "works" | "circle" | "unnamed" | "unlinked" | "nobody" | "too_long" | "hidden";

/** A limit, a lock or a result that a client waits for, and the party that blocks it. */
export interface ChainLink {
  /** The limit, if the wait is for one. */
  limit?: AwaitedLimit;
  /** The lock, if the wait is for one. */
  lock?: AwaitedLock;
  /** How many other parties hold a part of it, and are also blocked forever. */
  others_stuck: number;
  /** The blocking party. It can only be absent in the last link. */
  party?: Party;
  /**
   * Set if the client waits for the result of this item. With `limit`, the item cannot start because of that limit.
   * Otherwise, the party is the item's worker, if it has one.
   */
  result_of?: AwaitedItem;
}

/** A change in the journal. */
export interface Change {
  /** When it was, in UTC. */
  at: string;
  /**
   * Who it was: the name of the identity. Without access control, only a force-release of a lock can carry a name.
   */
  by?: string;
  /** The id of the resource. Spaces have none. */
  id?: Id;
  /** Its name. For locks, channels and schedules, these are the key values as text. */
  name: string;
  /** Later changes in the same space have greater numbers. */
  number: number;
  /** The name of the queue, for a queue, a channel and a schedule. */
  queue?: string;
  /** The reason for a force-release of a lock, if one was given. */
  reason?: string;
  /** The name of the rule, for an override. */
  rule?: string;
  /** A human-readable summary of the change. */
  summary?: string;
  /**
   * The kind of resource, and what was done with it, such as `rule.created`, `queue.paused` or `lock.force_released`.
   * There may be new ones in the future.
   */
  what: string;
}

/** Changes when items are due, or their priority: one, all that match, or all of the queue. */
export interface ChangeItemsRequest {
  /** They are due after this time, in ms. With 0, they are due now. */
  delay_ms?: number;
  /** They are due at this time, such as `2026-12-24T08:00:00+01:00`. */
  due_at?: string;
  /** Only this item. */
  item?: Id;
  /** Their new priority. */
  priority?: number;
  /**
   * Selects items by keys and fields. Leave it out for the whole queue. It can have only conditions. `ids` are those
   * of channels.
   */
  query?: Query | string;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** A kind of resource that users change. */
export type Changed = "rule" | "override" | "lock" | "queue" | "channel" | "schedule" | "space";

/** Changes, the newest first. */
export interface Changes {
  /** The changes. */
  changes: Change[];
  /** How many isolated queues were unreachable, so that their changes are missing. Absent if there are none. */
  missing_queues?: number;
  /** If there are more, the value of `before` for the next page. */
  next?: number;
  /** Send this token with the same request to get the next page. It is absent only on the last page. */
  next_page_token?: string;
}

/** A channel. */
export interface Channel {
  /** How many items are in each state. */
  counts: ItemCounts;
  /** Its id. */
  id: Id;
  /** The time since its last delivery, in ms. */
  idle_ms?: number;
  /** Its key values, which are those of all its items. */
  key_values: KeyValues;
  /** Pairs that can change. Queries find them as `metadata.<key>`. */
  metadata?: KeyValues;
  /** The age of its oldest waiting item, in ms. */
  oldest_waiting_ms?: number;
  /** The revision of the last change of its metadata or taints. This is also the `ETag`. */
  revision: number;
  /** Its own taints. Its queue can have more, for all channels that match a query. */
  taints: Taint[];
}

/** Why workers get no items from a channel. It lists all reasons. */
export interface ChannelExplanation {
  /** With the reason `after`: the item groups among the dependencies. */
  after_groups?: ItemGroup[];
  /** How many items are delivered before its next one. Absent if none waits. */
  ahead?: ItemsAhead;
  /** The channel. */
  channel: Channel;
  /** Whether a worker would get an item now, if its query and its tolerations match. */
  eligible: boolean;
  /**
   * How many waiting workers match, by their query and their tolerations. Willow checks at most 5,000 different
   * queries.
   */
  matching_consumers: number;
  /**
   * With the reason `paused`: the time until the last pause ends, in ms. Absent unless all of them end by themselves.
   */
  pause_ends_in_ms?: number;
  /**
   * With the reason `limited`: true if no capacity is reserved for it, because its worker did not ask again within 15
   * seconds.
   */
  poll_overdue?: boolean;
  /** The reasons, and other facts that matter. */
  reasons: Reason[];
  /** The revision of the data behind this response. */
  revision: number;
  /** Present if its items are jobs of a task that no registered worker runs: a sentence that says so. */
  unserved?: string;
}

/** One set of key values of a check. */
export interface CheckEntry {
  /**
   * This has been used already. It counts in any case, also beyond a limit, and refuses nothing. If it has `costs`,
   * its `amount` is 0 by default.
   */
  already_used?: boolean;
  /**
   * What it counts under rules without a unit. The default is 1. With 0, it counts nothing there, and passes if 1
   * would.
   */
  amount?: Integer;
  /**
   * What it counts under rules with a unit, such as `{"tokens": 1500}`. At most 8 units, each from 0 to 10^12. A cost
   * of 0 passes if 1 would.
   */
  costs?: Record<string, number>;
  /** The key values that select the rules and their buckets. */
  key_values: KeyValues;
}

/** Whether a request may pass, and the state of its rate limits. */
export interface CheckReply {
  /** Whether the request may pass. If not, it has counted nowhere. */
  allowed: boolean;
  /**
   * The deciding limit: the refusing one with the longest wait, or else the enforced one with capacity for the fewest
   * further requests. Absent if there is none that you may see.
   */
  limit?: Integer;
  /** Each bucket that applies, once. Unlimited ones and those of rules that you may not see are left out. */
  limits: CheckedLimit[];
  /** The capacity that is left under the deciding limit. */
  remaining?: number;
  /** When the oldest usage leaves the window of the deciding limit, in ms. */
  reset_ms?: number;
  /**
   * When a refused request will fit all limits, in ms, if nothing else counts until then. Absent if this is not
   * known, or if the request is larger than a limit.
   */
  retry_after_ms?: number;
}

/** Counts a request if every rate limit allows it. */
export interface CheckRequest {
  /**
   * 1 to 64 sets of key values that describe the request. A bucket into which several of them fall counts the largest
   * of their amounts, once.
   */
  entries: CheckEntry[];
  /**
   * Idempotency key: for ten minutes, a retry of a check that has counted gets the recorded response. The header
   * `Idempotency-Key` does the same.
   */
  request_id?: string;
}

/** The result of a check for one bucket. */
export type CheckStatus = "ok" | "exceeded" | "memory_full" | "untracked";

/** One bucket of a check. */
export interface CheckedLimit {
  /** The key values of the bucket. Absent if they would make the response too long. */
  bucket?: KeyValues;
  /** The calendar period that is the window. Absent for a sliding window. */
  each?: CalendarPeriod;
  /** The positions of the entries that fall into this bucket, from 0. */
  entries: number[];
  /** The limit. */
  limit: Integer;
  /** The name of the override that replaces the limit of the rule, if there is one. */
  override_name?: string;
  /** Whether `remaining` covers only what one partition has borrowed of a global limit. More may be left. */
  partial: boolean;
  /** The length of the window, in ms. For a calendar period, its greatest length, such as 31 days for a month. */
  per_ms: number;
  /** The capacity that is left after the check. */
  remaining: number;
  /** The capacity that the request needs in this bucket. */
  requested: Integer;
  /** When the oldest usage leaves the window, in ms. 0 if there is no usage. */
  reset_ms: number;
  /** If the limit is exceeded: when the request will fit, in ms. Absent if it is larger than the limit. */
  retry_after_ms?: number;
  /** The id of the rule. */
  rule: Id;
  /** Its name. */
  rule_name: string;
  /** Whether the rule is in shadow mode, and so refuses nothing. */
  shadow: boolean;
  /** The result for this bucket. */
  status: CheckStatus;
  /** The unit that the rule counts. Absent if it counts amounts. */
  unit?: string;
}

/** A signed token (JWT) that authenticates an identity. */
export interface Claims {
  /** Each claim must have this value. If a value ends with `*`, the claim must start with it. */
  claims: Record<string, string>;
  /**
   * The name of the issuer. If it is a provider, the identity is a group: people with these claims get its grants.
   */
  issuer: string;
}

/** The cluster. */
export interface ClusterInfo {
  /** The node that answers. The response reflects its view. */
  answered_by?: number;
  /** Its Raft groups, by id, including those of which no node responds. */
  groups?: ClusterGroup[];
  /** Its id. A restored cluster has a new one, which begins like that of the cluster that it replaces. */
  id: Id;
  /** Its nodes, in the order of their ids, without those that were removed. */
  nodes: Node[];
  /** Problems that only an operator can solve, each with its cause and what to do. */
  problems?: string[];
  /** The newest revision that the answering node knows of. */
  revision: number;
  /** Version of the software of the node that answers. */
  version: string;
  /**
   * How many requests in the space `default` wait for a lock, for capacity under a limit, or for an item, as far as
   * the answering node knows.
   */
  waiting: number;
  /** Risks that stop nothing yet, such as a zone whose loss would, each with its cause and what to do. */
  warnings?: string[];
}

/** A condition of a query, and how many rows meet it. */
export interface PlanCondition {
  /** Whether the number is exact, or an estimate. */
  exact: boolean;
  /** The index that was asked. */
  index: string;
  /** How many rows meet the condition. */
  rows: number;
}

/** Corrects the data of a dead letter, and moves it back to its channel. */
export interface CorrectItemRequest {
  /** The content type of `data_base64`, at most 256 bytes. The default is `application/octet-stream`. */
  content_type?: string;
  /** Its new data, as JSON. */
  data?: any;
  /** Its new data in base64, if it is not JSON. */
  data_base64?: string;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** How many resources match a query. */
export interface Count {
  /** False if counting would have taken too much work. Then `total` is an estimate. */
  exact: boolean;
  /** The number. */
  total: number;
}

/** Counts the entries of a history by the values of some keys. */
export interface CountHistoryRequest {
  /**
   * Entries with the same values of these keys are in the same group. 1 to 4 keys. By default, these are
   * `_willow_result` and `_willow_reason`.
   */
  group_by?: string[];
  /**
   * Which entries to count. Leave it out for all. Its `limit` is the maximum number of groups in the response, 100 by
   * default.
   */
  query?: Query | string;
}

/** A counter. */
export interface Counter {
  /** The whole amount. */
  amount: Integer;
  /** Its costs by unit, with those of holds and items in flight. */
  costs?: Record<string, number>;
  /** The part of the amount that belongs to holds and to items in flight. */
  held: Integer;
  /** Its id. */
  id: Id;
  /** What it counts. */
  key_values: KeyValues;
  /** Revision of its last change. */
  revision: number;
  /** The name of its space. Only in responses about all spaces. */
  space?: string;
}

/** Adds an identity. */
export interface CreateIdentityRequest {
  /** Names of client certificates that authenticate this identity. */
  certificates?: string[];
  /** Signed tokens that authenticate this identity. */
  claims?: Claims[];
  /** What it may do. */
  grants?: Grant[];
  /** Unique in the cluster. Letters, digits, `-`, `_`, `.`, `@` and `:`. */
  name: string;
  /** Its quotas. */
  quotas?: Quotas;
  /**
   * When its token expires, in ms from now. 0 for never. By default, this is never for administrators, and 90 days
   * for others. An identity with certificates or claims gets a token only if this is set.
   */
  token_expires_in_ms?: number;
}

/** Creates an item group. */
export interface CreateItemGroupRequest {
  /**
   * How long the group and its results are kept after its last change, in ms. The default is a day. It never expires
   * while it has unfinished members or dependents.
   */
  keep_ms?: number;
  /** The key values of the group. */
  key_values: KeyValues;
  /** What happens if a member is dead-lettered or cancelled. The default is `fail`. */
  on_failure?: OnFailure;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** Adds an override to a rule. */
export interface CreateOverrideRequest {
  /**
   * A date on which the week, month or year of the quota starts, such as the billing day `2026-03-15`. In a shorter
   * month, the last day counts. The override then counts from its own creation.
   */
  anchor_date?: string;
  /**
   * Makes this a share: this much of the rule's limit is guaranteed to counters with these key values. Others use it
   * while it is idle. The keys of the rule can be left out.
   */
  guarantee?: number;
  /**
   * The override applies to counters with these key values. It must have all keys of the rule. Where the rule has a
   * value other than `any`, the override must have the same value. Only `_willow_queue_waiting` can be left out.
   */
  key_values: KeyValues;
  /** The limit of each bucket. For a share, it is `"unlimited"`, because the limit of the rule applies. */
  limit: Limit;
  /** Unique among the rule's overrides. 1 to 128 bytes; not a UUID. */
  name: string;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** Adds a queue. */
export interface CreateQueueRequest {
  /** Options for items that do not set them. */
  defaults?: ItemDefaults;
  /**
   * With 0, the queue has no history, and does not count its activity. The default is 262144. The size of the history
   * is bounded by `keep_records_ms` and `max_record_bytes`.
   */
  history_bytes?: number;
  /**
   * How long the records of finished jobs and of attempts are kept, in ms. The default is 7 days. With 0, there are
   * none, and dead letters beyond `max_dead_letters` are discarded.
   */
  keep_records_ms?: number;
  /**
   * How long the data and results of finished items are kept, in ms. Their records stay for `keep_records_ms`. Under
   * `max_bytes`, the oldest make room for new items. The default is a day. With 0, only the history has results.
   */
  keep_results_ms?: number;
  /** Labels by which queries find the queue. They never change. */
  key_values?: KeyValues;
  /**
   * Backpressure: the maximum number of bytes of data in its items and dead letters, or `"unlimited"`, which is the
   * default.
   */
  max_bytes?: Limit;
  /**
   * The maximum number of dead letters that it keeps in memory. The oldest beyond it are archived in its records, and
   * can still be redriven. With access control, these are the oldest of the identity that has added the most. The
   * default is 10,000.
   */
  max_dead_letters?: number;
  /**
   * Backpressure: the maximum number of items that it may hold (waiting, delayed and in flight), or `"unlimited"`,
   * which is the default.
   */
  max_items?: Limit;
  /**
   * The maximum number of bytes of its records. The oldest successes are removed first, then failed attempts, and
   * archived dead letters last. The default, also chosen by 0, is 256 MiB and does not count results that have not
   * expired. Any other value bounds those, too.
   */
  max_record_bytes?: number;
  /** Up to 3 keys that label its Prometheus metrics. The default is `["task"]`. */
  metric_keys?: string[];
  /** Unique among queues. 1 to 128 bytes; not a UUID. */
  name: string;
  /** What is enqueued when an item becomes a dead letter, unless the item or its task has a handler. */
  on_failure?: FailureHandler;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** Adds a rule: a concurrency limit, or a rate limit if it has a window. */
export interface CreateRuleRequest {
  /**
   * Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`, and has a circuit
   * breaker. An adaptive rate limit is always paced.
   */
  adaptive?: boolean;
  /**
   * A date on which the week, month or year of the quota starts, such as the billing day `2026-03-15`. In a shorter
   * month, the last day counts.
   */
  anchor_date?: string;
  /**
   * Whether other rules may have the same key values, if they have another window, or none. The default is `true`.
   * All of them are enforced, such as a concurrency limit of 4 and a rate limit of 100 per minute. A shadow rule can
   * also be added beside an enforced rule with the same window.
   */
  beside?: boolean;
  /** With pacing: how much may start at once after a quiet time. The default is 1. It implies `pace`. */
  burst?: number;
  /**
   * Makes the rule a rate limit with a calendar window, instead of `per_ms`. For example, a quota for each `month`
   * resets on the first day of the month.
   */
  each?: CalendarPeriod;
  /**
   * The rule applies to counters that have all these keys with the same values. `any` stands for every value. No
   * other rule may have both the same key values and the same window. With the key `_willow_queue_waiting` and the
   * value `true`, the rule limits how many items wait, and nothing else.
   */
  key_values: KeyValues;
  /** The limit of each bucket. */
  limit: Limit;
  /** Whether it refuses requests. The default is `enforce`. */
  mode?: RuleMode;
  /** Unique among rules. 1 to 128 bytes; not a UUID. */
  name: string;
  /** A rate limit spreads its starts evenly over its window. */
  pace?: boolean;
  /**
   * Makes the rule a rate limit with a sliding window of this length, in ms. The limit then counts what starts within
   * any interval of this length, even if it has finished since. Without a window, the rule is a concurrency limit: it
   * counts what is in use at the same time.
   */
  per_ms?: number;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** The time zone of `each`, such as `Europe/Berlin`. The default is `UTC`. */
  time_zone?: string;
  /**
   * The unit that it counts, such as `tokens`. It then limits only what has a cost in this unit. By default, it
   * counts the weights of items and the amounts of increments.
   */
  unit?: string;
}

/** Starts a session. It does not hold any lock yet. */
export interface CreateSessionRequest {
  /** A name for the holder, shown to others. At most 256 bytes. */
  owner?: string;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** The lease, in ms. The default is 30 s. */
  ttl_ms?: number;
}

/** Adds a space. */
export interface CreateSpaceRequest {
  /** Unique in the cluster. 1 to 64 letters, digits, `-`, `_` and `.`. The first one is a letter or a digit. */
  name: string;
  /** Idempotency key: a retry with the same id is not applied twice. */
  request_id?: string;
}

/** Gives an identity a new token. */
export interface CreateTokenRequest {
  /**
   * When it expires, in ms from now. 0 for never. By default, this is never for administrators, and 90 days for
   * others.
   */
  expires_in_ms?: number;
  /** When the old token expires, in ms from now. Until then, both are valid. The default is one hour. */
  old_expires_in_ms?: number;
}

/** Moves dead letters back to their channels, or removes them. */
export interface DeadLetterActionRequest {
  /**
   * Changes nothing. The response says how many dead letters match, including those that a dependency would hold
   * back.
   */
  dry_run?: boolean;
  /**
   * Only for a redrive. With `continue`, dead letters no longer wait for dependencies that have failed or were
   * cancelled, and that this request does not bring back. Otherwise these dead letters stay. A later failure still
   * stops them.
   */
  if_failed?: IfFailed;
  /** At most this many. Leave it out for all that match. */
  max_items?: number;
  /** Selects dead letters, archived ones included. Leave it out for all. */
  query?: Query | string;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** The deadlocks: requests that wait for each other. */
export interface Deadlocks {
  /** At most 20 cycles. Cycles through the same locks and limits are listed once. */
  circles: Chain[];
  /** Whether there may be more. */
  is_cut_short: boolean;
}

/** Why an item was dead-lettered. */
export type Death = "attempts_exhausted" | "expired" | "given_up";

/** What one version of an app declares. */
export interface Declaration {
  /**
   * The name of the app. By default, the declaration belongs to the app with which it shares a task. A new app is
   * named after its first task, or else `config`.
   */
  app?: string;
  /**
   * The name of the pool of workers that runs these tasks. The pools of an app add up, and a declaration replaces
   * only that of its own pool. One that declares nothing removes the pool.
   */
  pool?: string;
  /** Queues with their settings. Those that tasks and schedules name are created, too. A queue is never deleted. */
  queues?: CreateQueueRequest[];
  /** Its rules, besides the limits of its tasks. Together, these are at most 1000. */
  rules?: CreateRuleRequest[];
  /** Its schedules, at most 200. */
  schedules?: DeclaredSchedule[];
  /** Its tasks, at most 2000. */
  tasks?: DeclaredTask[];
  /** The name of the version, at most 128 bytes. The default is a hash of the declaration. */
  version?: string;
}

/** What a declaration does to a resource. */
export type DeclarationAction = "create" | "update" | "delete" | "adopt";

/** One difference between what is declared and what exists. */
export interface DeclarationChange {
  /** What happens to it. */
  action: DeclarationAction;
  /** Its new settings, as text for people. */
  after?: string;
  /** Its settings so far, as text for people. */
  before?: string;
  /** The kind of the resource. */
  kind: DeclaredKind;
  /** Its name. */
  name: string;
}

/** Something that is not as an app declares. */
export interface DeclarationProblem {
  /** The cause and the cure. */
  detail: string;
  /** Its kind. */
  kind: DeclarationProblemKind;
}

/** Why something is not as an app declares. */
export type DeclarationProblemKind = "conflict" | "overridden" | "undeclared" | "failed" | "unauthorized";

/** A kind of resource that an app declares. */
export type DeclaredKind = "queue" | "task" | "rule" | "schedule";

/** A concurrency limit or a rate limit of a task. */
export interface DeclaredLimit {
  /**
   * Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`, and has a circuit
   * breaker. An adaptive rate limit is always paced.
   */
  adaptive?: boolean;
  /** With pacing: how much may start at once after a quiet time. The default is 1. It implies `pace`. */
  burst?: number;
  /** The limit. */
  limit: Integer;
  /**
   * All tasks that declare a limit with this name share it, across queues and apps. If they declare different values,
   * the lowest is in force.
   */
  name?: string;
  /** A rate limit spreads its starts evenly over its window. */
  pace?: boolean;
  /** Each value of these keys has the limit for itself. */
  per?: string[];
  /** The window of a rate limit, in ms. */
  per_ms?: number;
  /** The unit of the `costs` that it counts. A job without such a cost counts 1. */
  unit?: string;
}

/** A recurring item. */
export interface DeclaredSchedule {
  /** When it is added: 1 to 8 cron expressions. */
  cron: string[];
  /** What happens if the cluster was unavailable at a due time. The default is `add_one`. */
  if_missed?: IfMissed;
  /** What happens if the previous item is still waiting or running. The default is `enqueue`. */
  if_overlapping?: IfOverlapping;
  /** The item. */
  item: NewItem;
  /** The name of its queue. */
  queue: string;
  /** The time zone of these expressions. The default is `UTC`. */
  time_zone?: string;
}

/** A task. Its settings apply to the jobs that do not set their own, also to those that wait already. */
export interface DeclaredTask {
  /** Its earlier names, at most 7. */
  aliases?: string[];
  /** The delay between two attempts. */
  backoff?: Backoff;
  /**
   * All fields of the input that this version knows, as paths such as `page.lang`. Absent if it takes any input
   * whole.
   */
  fields?: string[];
  /** The lease of a delivery, in ms. */
  lease_ms?: number;
  /** Its limits. */
  limits?: DeclaredLimit[];
  /** The number of attempts of a job, at least 1, or `"unlimited"`. */
  max_attempts?: Limit;
  /** The timeout of an attempt, in ms, or 0 for none. */
  max_runtime_ms?: number;
  /** Its name: the value of the key `task` in its jobs. */
  name: string;
  /** What is enqueued when a job becomes a dead letter. */
  on_failure?: FailureHandler;
  /** The name of its queue. The default is `tasks`. */
  queue?: string;
  /** Identifies the types of the input: the language, a colon, and a hash. */
  schema?: string;
}

/** Subtracts an amount from a counter. The part that belongs to holds and to items in flight stays. */
export interface DecrementRequest {
  /** The amount, at least 1. The default is 1. */
  amount?: Integer;
  /** The costs to subtract. With the last of the amount, all costs that are left go. */
  costs?: Record<string, number>;
  /** Which counter. */
  key_values: KeyValues;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** The identity was deleted. */
export interface DeletedIdentity {
  /** Raft groups that could not be reached. In these groups, an unreachable node may still serve the identity. */
  pending_groups?: number[];
}

/** The queue is being deleted. */
export interface DeletingReply {
  /** Always `deleting`. The queue is gone for callers, and Willow removes its contents in the background. */
  state: QueueState;
}

/** One delivery of an item. */
export interface Delivered {
  /** The item. */
  item: Id;
  /** The lease token of the delivery. */
  lease_token: LeaseToken;
}

/** An item that was handed to a worker. */
export interface Delivery {
  /** The item groups that it depends on. Their results are kept until it has finished. */
  after_groups?: KeyValues[];
  /** The time since it was enqueued, in ms. */
  age_ms: number;
  /** How many times it was delivered, including this time. */
  attempt: number;
  /** Its channel. */
  channel: Id;
  /** The last state that an earlier attempt has saved. */
  checkpoint?: any;
  /** The content type of the data. */
  content_type: string;
  /** What it counts under rules with a unit. */
  costs?: Record<string, number>;
  /** Its data, if it is JSON. */
  data?: any;
  /** Its data in base64, if it is not JSON. */
  data_base64?: string;
  /** True if it was enqueued with `declared`. Its producer is then a task layer that reads the current wire forms. */
  declared?: boolean;
  /** Its producer's defaults of the fields that the data leaves out, as JSON text. */
  defaults?: string;
  /** The time left until the lease expires, in ms. */
  expires_in_ms: number;
  /** If it is a failure handler: the item that has failed. */
  failure?: JobFailure;
  /** The fields of the input that its producer has passed. */
  fields?: string[];
  /** The key values of its item group. */
  group?: KeyValues;
  /** Its index in that group. */
  group_index?: number;
  /** The item. */
  item: Id;
  /** The channel's key values. */
  key_values: KeyValues;
  /** Whether it becomes a dead letter if this attempt fails. */
  last_attempt?: boolean;
  /** The last progress that an earlier attempt has reported. */
  last_progress?: string;
  /** Needed to ack, nack, release or extend the delivery. The number before the hyphen is a fencing token. */
  lease_token: LeaseToken;
  /** Its priority. */
  priority: number;
  /** The revision of the item's data. Newer data has a larger one. */
  revision: number;
  /** The time that this attempt has left, in ms, if the item has a `max_runtime_ms`. Stop the work then. */
  timeout_in_ms?: number;
  /** The trace to which the work on it belongs, like the header `traceparent` of W3C Trace Context. */
  traceparent?: string;
  /** True if the item can have other data under the same id. Deduplicate it by `item` and `revision` together. */
  versioned?: boolean;
}

/** Channels take turns. The cursor remembers whose turn it is. */
export interface DequeueOrderRoundRobin {
  /** Channels take turns. The cursor remembers whose turn it is. */
  round_robin: RoundRobin;
}

/**
 * In the order of these keys, or of metadata as `metadata.<key>`. The channel id decides between equals. At most 8
 * keys.
 */
export interface DequeueOrderOrderBy {
  /**
   * In the order of these keys, or of metadata as `metadata.<key>`. The channel id decides between equals. At most 8
   * keys.
   */
  order_by: OrderBy[];
}

/**
 * Fair queuing: the values of a key take turns, such as one item for each namespace, however many a namespace has
 * queued. In its turn, a value gives its item with the highest priority. Among equals, the oldest item goes first.
 * Channels without the key count as one value. Workers with the same query and tolerations share their turns.
 */
export interface DequeueOrderFair {
  /**
   * Fair queuing: the values of a key take turns, such as one item for each namespace, however many a namespace has
   * queued. In its turn, a value gives its item with the highest priority. Among equals, the oldest item goes first.
   * Channels without the key count as one value. Workers with the same query and tolerations share their turns.
   */
  fair: Fair;
}

/** Which matching channel goes first. */
export type DequeueOrder =
  | "oldest"
  | "priority"
  | DequeueOrderRoundRobin
  | "random"
  | "longest_idle"
  | DequeueOrderOrderBy
  | DequeueOrderFair;

/** The items that were taken. Empty if none arrived before the timeout. */
export interface DequeueReply {
  /** The items that were taken. */
  items: Delivery[];
  /** If there are no items: values in the query that a channel has with another type. Here, they have that type. */
  other_values?: KeyValues;
  /**
   * If there are no items: keys in the query that no channel of the queue has. Check their spelling. At most 8 keys
   * of a query are checked. The key of a `fair` order can also be here if there are items.
   */
  unknown_keys?: string[];
}

/** Takes items of the channels that match. */
export interface DequeueRequest {
  /** Batching: all items have the same value for this key as the first one, or lack it alike. */
  batch_key?: string;
  /**
   * Batching: after the first item, wait up to this long for `max_items` items, in ms. This comes on top of
   * `wait_ms`. The leases start with the response.
   */
  batch_wait_ms?: number;
  /**
   * The name of the worker's process, at most 256 bytes. Willow displays it, and uses it to keep apart items that may
   * have crashed a worker.
   */
  consumer?: string;
  /** The lease (visibility timeout), in ms. The default is that of the item. */
  lease_ms?: number;
  /**
   * The batch size: the maximum number of items to take, 1 to 1000. The default is 1, or without `consumer` the
   * `limit` of the query. One request returns at most a few hundred items, and fewer if their data exceeds 16 MiB.
   * Dequeue again to get more.
   */
  max_items?: number;
  /**
   * Which of them goes first: `"priority"` (the default), `"oldest"`, `"random"`, `"longest_idle"`, `{"round_robin":
   * {"cursor": …}}`, `{"order_by": […]}` or `{"fair": "namespace"}`.
   */
  order?: DequeueOrder;
  /**
   * The worker may hold the items before it starts them. It then gets no item that has only one attempt left, nor any
   * behind such an item: dequeue without `prefetch` when a slot is free. Cannot be combined with `wait_ms`.
   */
  prefetch?: boolean;
  /**
   * Selects channels. Leave it out for all channels. Its `pick` or `order_by` replaces the default order, and its
   * `limit` caps the number of items.
   */
  query?: Query | string;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** Taints that the worker tolerates, at most 32. */
  tolerations?: Toleration[];
  /**
   * The version of a registered worker. It must decline jobs with fields that it does not know. Without it, you get
   * only jobs that every version of their task can run.
   */
  version?: string;
  /**
   * The long-poll timeout: how long to wait for the first item, in ms. With 0, the default, the request does not
   * wait.
   */
  wait_ms?: number;
}

/** The direction of an order. */
export type Direction = "asc" | "desc";

/** A node's disk. */
export interface Disk {
  /** Free bytes, if the node knows them. */
  free_bytes?: number;
  /** Bytes of its log. */
  log_bytes: number;
  /** Bytes of its payload store, which has the item data and results above 1 KiB. */
  payload_bytes?: number;
  /** Bytes of its newest snapshot of all data. */
  snapshot_bytes: number;
}

/** An empty response. The request has succeeded. */
export type DoneReply = Record<string, any>;

/** A dependency of an item. Give one of `item`, `key_values` and `group`. */
export interface Earlier {
  /** The item group with these key values. */
  group?: KeyValues;
  /** This item, in any queue of the space. If it has finished, it must still be known to have succeeded. */
  item?: Id;
  /** All items that the channel with these key values has now. */
  key_values?: KeyValues;
  /**
   * The name of the queue of `item` or `key_values`, if that is another one. An item needs it only if just the
   * history of its queue still has it.
   */
  queue?: string;
}

/** A session ended. */
export interface EndSessionReply {
  /** How many locks were released. */
  released: number;
}

/** One result for each item, in order. */
export interface EnqueueBatchReply {
  /** One for each item, in order. */
  results: EnqueueResult[];
}

/**
 * Adds several items. Each gets its own result. If one is refused, the others are still added, unless it has a
 * `source`.
 */
export interface EnqueueBatchRequest {
  /** 1 to 1000 items. */
  items: NewItem[];
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** A map, and what became of the members in the request. */
export interface EnqueueMapReply {
  /** Its group. */
  group: ItemGroup;
  /** One for each member, in order. If one is refused, the map stays open until it is sent again. */
  results: EnqueueResult[];
}

/** Adds members to a map. Send the same request for each part of them. */
export interface EnqueueMapRequest {
  /** The index of the first of them. The default is 0. */
  first_index?: number;
  /** Up to 1000 members. */
  items: NewItem[];
  /** How long the group and its results are kept after its last change, in ms. The default is a day. */
  keep_ms?: number;
  /**
   * The key values of its group, such as `task` and a random `map`. In a partitioned space, the server adds the
   * partition key.
   */
  key_values: KeyValues;
  /** The item that runs after all of them, and reads their results. */
  merge?: MapMerge;
  /** What happens if a member is dead-lettered or cancelled. The default is `fail`. */
  on_failure?: OnFailure;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. If members were rejected,
   * or without an id, a repeated request adds only what is missing.
   */
  request_id?: string;
  /** The number of all members. */
  total: number;
}

/** What an enqueue did. */
export interface EnqueueReply {
  /** Its channel. */
  channel: Id;
  /** Whether one of its costs is more than a limit allows at all. It then waits until that limit is raised. */
  cost_exceeds_limit?: boolean;
  /** The item. */
  item: Id;
  /** Only if the item's weight exceeds a limit: that limit. The item cannot start until the limit is raised. */
  max_weight?: number;
  /** The item's current revision. */
  revision: number;
  /** Whether it is new. */
  status: EnqueueStatus;
  /**
   * The positions in `after`, from 0, of channels that are neither in the queue nor in its history. The item does not
   * wait for them, so check their key values.
   */
  unknown_after?: number[];
  /** With `after`: the number of unfinished items that it waits for. */
  waits_for?: number;
}

/** Adds one item. Options that you leave out come from the queue's defaults. */
export interface EnqueueRequest {
  /**
   * Dependencies: the item is not delivered until these items and item groups have finished. At most 100.
   */
  after?: Earlier[];
  /** The retry backoff: the delay between two attempts. */
  backoff?: Backoff;
  /** The content type of `data_base64`, at most 256 bytes. The default is `application/octet-stream`. */
  content_type?: string;
  /**
   * The item that this one is restored from, as by `willow cluster restore --queue`. Items and jobs show it. Such a
   * copy never replaces a waiting updatable item: if it is updatable itself, it counts as a duplicate of that.
   */
  copy_of?: Id;
  /**
   * What it counts under rules with a unit, such as `{"tokens": 1500}`. At most 8 units, each from 0 to 10^12.
   */
  costs?: Record<string, number>;
  /**
   * Its data: any JSON, which is kept as you write it. The content type is then `application/json`. Give either this
   * or `data_base64`, or neither for an item without data.
   */
  data?: any;
  /** Its data, any bytes up to 1 MiB, in base64 (RFC 4648, section 4). */
  data_base64?: string;
  /** For a job of a task: what its producer declares of that task. */
  declared?: JobDeclaration;
  /** The item is not delivered before this time has passed, in ms. The default is 0. */
  delay_ms?: number;
  /** The item is not delivered before this time, such as `2026-12-24T08:00:00+01:00`. */
  due_at?: string;
  /**
   * Time to live: if the item is not completed within this time, in ms, it is dead-lettered. This must be later than
   * it is due.
   */
  expires_in_ms?: number;
  /** The key values of the item group that it joins. The group must exist, and must not be sealed. */
  group?: KeyValues;
  /**
   * Its position among the results of its group. If the group has the same item at this index, nothing is added, so a
   * fan-out can be repeated. By default, it is one more than the highest index so far.
   */
  group_index?: number;
  /**
   * Deduplication: if you enqueue with the same key again within ten minutes, the response has the first item, and
   * nothing is added. With other key values or data, the item is refused. At most 256 bytes.
   */
  idempotency_key?: string;
  /** What happens if a dependency fails. The default is `give_up`. */
  if_failed?: IfFailed;
  /**
   * Whether the items of a channel are processed in strict FIFO order: one at a time, and if one fails, the others
   * wait until it is retried.
   */
  in_order?: boolean;
  /** The key values of its channel. The channel is created with its first item. */
  key_values: KeyValues;
  /** The lease of a delivery (visibility timeout), in ms. */
  lease_ms?: number;
  /** The retry limit: the number of deliveries before it is dead-lettered, at least 1, or `"unlimited"`. */
  max_attempts?: Limit;
  /**
   * Timeout: the longest time that one attempt may take, in ms, whatever its heartbeats say. Then it fails, and its
   * limits are freed. At least 100, or 0 for no timeout. An update of a queue that leaves it out keeps it.
   */
  max_runtime_ms?: number;
  /** What is enqueued if it becomes a dead letter. It replaces the handler of its task or its queue. */
  on_failure?: FailureHandler;
  /**
   * Deduplication by period: adds the item only once in this period, however many callers enqueue it. If its channel
   * has had such an item in the same hour, day, week or month, the response has that item, and nothing is added. It
   * makes no difference whether it is done already.
   */
  once_per?: CalendarPeriod;
  /**
   * Debounce: if this updates a delayed item, that item is postponed until this one would be due, but for no longer
   * than this after the first one was added, in ms. So a burst of changes leads to one item. This makes the item
   * updatable. Without it, an update never postpones an item.
   */
  postpone_max_ms?: number;
  /** Items with a larger priority go first. */
  priority?: number;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** Its new position in the channel if an attempt fails. */
  retry_position?: Position;
  /**
   * Where the item comes from. The queue remembers the last position of each source for as long as it exists. If the
   * item does not come after it, the queue has it already, and you get `ALREADY_ADDED`. If such an item is refused
   * for another reason, those after it in the same request are not added either. `source_id` changes both.
   */
  source?: ItemSource;
  /**
   * When the item was created in its `source`, such as `2026-12-24T08:00:00Z`. `delay_ms`, `expires_in_ms` and
   * `once_per` count from then. An item that has expired already is dead-lettered.
   */
  source_created_at?: string;
  /**
   * Identifies the item in its `source`, such as the primary key of a row. 1 to 128 bytes. With it, `ALREADY_ADDED`
   * means that this very item was added, and a refusal blocks only the later items of its channel.
   */
  source_id?: string;
  /** The time zone in which `once_per` starts and ends, such as `Europe/Berlin`. The default is `UTC`. */
  time_zone?: string;
  /**
   * The trace to which the work on the item belongs, like the header `traceparent` of W3C Trace Context. Its worker
   * gets it with the item. By default, this is the header `traceparent` of the request.
   */
  traceparent?: string;
  /** If another item comes into its channel while it waits, that item replaces it. */
  updatable?: boolean;
  /**
   * How much one delivery counts under the limits, at least 1. For example, the number of GPUs that a job needs.
   */
  weight?: number;
}

/** The result for one item of a batch. A refused item has only `error`. */
export type EnqueueResult = EnqueueReply | ItemError;

/** Whether an item was created or updated, or existed already. */
export type EnqueueStatus = "created" | "updated" | "duplicate";

/** Starts or continues an erasure. */
export interface EraseRequest {
  /** Only count what would be erased. */
  dry_run?: boolean;
  /** Exactly one pair. Everything whose key values have it is erased. */
  key_values: KeyValues;
  /** Let the nodes scrub their disks at once, instead of within ten minutes. */
  now?: boolean;
  /** Idempotency key: a retry with the same id is not applied twice. */
  request_id?: string;
  /** The `resume_token` of the previous response. */
  resume_token?: string;
}

/** What an erasure has removed. */
export interface ErasedCounts {
  /** Channels with metadata or taints. */
  channels: number;
  /** Dead letters, archived ones included. */
  dead_letters: number;
  /** Item groups. */
  item_groups: number;
  /** Waiting, delayed and running items. */
  items: number;
  /** Counters, holds, and the usage of rate limits. */
  limit_usage: number;
  /** Entries of histories and of the journal, metrics, pauses, caches and recorded responses. */
  other: number;
  /** Records of attempts and of finished items, with their results and logs. */
  records: number;
  /** Schedules. */
  schedules: number;
  /** Records of any value that no node could read any more, and that may have had this one. */
  unreadable_records: number;
}

/** The progress of an erasure. */
export interface Erasure {
  /** What this request and those before it have erased. In a dry run: what they would erase. */
  erased: ErasedCounts;
  /** Whether clients have added data with the value until the end. Stop them, and repeat the erasure. */
  in_use: boolean;
  /** What names the value and stays, as far as this request has seen it. At most 100 entries. */
  kept: KeptResource[];
  /** Present until the erasure is complete. Send the request again with this token, to any node. */
  resume_token?: string;
  /**
   * The number of the scrub that removes the data from the disks. Present once the erasure is complete, except in a
   * dry run.
   */
  scrub?: number;
  /** The space or the partition whose move the erasure waits for. */
  waits_for?: string;
}

/** A stable error code. Its page says what it means and what to do. */
export type ErrorCode =
  | "INVALID_JSON"
  | "INVALID_FIELD"
  | "OUT_OF_BOUNDS"
  | "JSON_TOO_DEEP"
  | "INVALID_KEY_VALUES"
  | "RESERVED_KEY"
  | "INVALID_NAME"
  | "INVALID_ID"
  | "INVALID_PARAMETER"
  | "INVALID_QUERY"
  | "PAGE_TOKEN_MISMATCH"
  | "REQUEST_ID_MISMATCH"
  | "REQUEST_ID_REUSED"
  | "ROUTE_NOT_FOUND"
  | "METHOD_NOT_ALLOWED"
  | "REQUEST_TIMEOUT"
  | "BODY_TOO_LARGE"
  | "UNAUTHENTICATED"
  | "FORBIDDEN"
  | "HTTPS_REQUIRED"
  | "HOST_NOT_ALLOWED"
  | "ORIGIN_NOT_ALLOWED"
  | "UNSUPPORTED_MEDIA_TYPE"
  | "REVISION_MISMATCH"
  | "ALREADY_EXISTS"
  | "KEY_VALUES_IMMUTABLE"
  | "STILL_WAITING"
  | "WAIT_CANCELLED"
  | "LOCK_HELD"
  | "LOCK_NOT_FOUND"
  | "LOCK_NOT_HELD"
  | "STALE_TOKEN"
  | "LOCK_MODE_MISMATCH"
  | "LOCK_UPGRADE_DEADLOCK"
  | "DUPLICATE_LOCK"
  | "TOO_MANY_LOCKS"
  | "SESSION_EXPIRED"
  | "LIMIT_REACHED"
  | "RULE_NOT_FOUND"
  | "OVERRIDE_NOT_FOUND"
  | "COUNTER_NOT_FOUND"
  | "HOLD_NOT_FOUND"
  | "OVERRIDE_NOT_NARROWER"
  | "COUNTER_UNDERFLOW"
  | "COUNTER_OVERFLOW"
  | "TOO_MANY_RULES"
  | "TOO_MANY_QUEUES"
  | "QUEUE_NOT_FOUND"
  | "QUEUE_DELETING"
  | "QUEUE_FULL"
  | "BACKLOG_FULL"
  | "QUEUE_DRAINING"
  | "CHANNEL_NOT_FOUND"
  | "APP_NOT_FOUND"
  | "ITEM_GROUP_NOT_FOUND"
  | "ITEM_GROUP_CONFLICT"
  | "QUEUE_HAS_DEPENDENCIES"
  | "SCHEDULE_NOT_FOUND"
  | "TOO_MANY_SCHEDULES"
  | "ALREADY_ADDED"
  | "EARLIER_ITEM_REFUSED"
  | "POSITION_PASSED"
  | "TOO_MANY_SOURCES"
  | "IDEMPOTENCY_KEY_REUSED"
  | "ITEM_NOT_FOUND"
  | "STALE_LEASE"
  | "ITEM_CANCELLED"
  | "PAUSE_NOT_FOUND"
  | "RULES_ARE_SHARED"
  | "TOO_MANY_PAUSES"
  | "TAINT_NOT_FOUND"
  | "TOO_MANY_TAINTS"
  | "TOO_MUCH_METADATA"
  | "SPACE_NOT_FOUND"
  | "SPACE_DELETING"
  | "TOO_MANY_SPACES"
  | "NODE_NOT_FOUND"
  | "GROUP_NOT_FOUND"
  | "LAST_NODE"
  | "CANNOT_LEAD"
  | "CANNOT_RESTART"
  | "CHANGE_PENDING"
  | "NODE_REMOVED"
  | "CLUSTER_REPLACED"
  | "BACKUP_NOT_FOUND"
  | "BACKUP_UNREADABLE"
  | "BACKUP_STORAGE_FAILED"
  | "PARTITION_KEY_MISSING"
  | "ACROSS_PARTITIONS"
  | "PARTITION_CONFLICT"
  | "IDENTITY_NOT_FOUND"
  | "INVALID_GRANT"
  | "NO_ADMINISTRATOR"
  | "RIGHTS_CHANGED"
  | "QUOTA_REACHED"
  | "TOO_MANY_WAITERS"
  | "OVERLOADED"
  | "SHUTTING_DOWN"
  | "DISK_FULL"
  | "MEMORY_FULL"
  | "STORAGE_FAILED"
  | "NOT_LEADER"
  | "NO_QUORUM"
  | "NO_LEADER"
  | "OUTCOME_UNKNOWN"
  | "INTERNAL";

/** Asks whether an increment would succeed, and why. It changes nothing. */
export interface ExplainRequest {
  /** The amount, at least 1. The default is 1. */
  amount?: Integer;
  /** The costs of the increment, by unit. */
  costs?: Record<string, number>;
  /**
   * The counter. It may have the key `_willow_queue_name`, to ask about the items of a queue. With
   * `_willow_queue_waiting`, the question is whether another item may wait.
   */
  key_values: KeyValues;
  /**
   * Rules that you want to try out, at most 100. They are not stored. If one has the name of a stored rule, it
   * replaces that rule in this response.
   */
  rules?: UnsavedRule[];
}

/** Whether an increment would succeed, and why. */
export interface Explanation {
  /** Whether an increment would succeed. */
  allowed: boolean;
  /** Every limit that would refuse the increment. */
  denied_by: Blocking[];
  /** The revision of the data behind this response. */
  revision: number;
  /**
   * One entry for each rule that has a key in common with the counter, in the order of their names. At most 1000
   * rules, and 1 MiB of key values.
   */
  rules: RuleExplanation[];
  /** True if there are more rules than the list may have. `denied_by` is complete in any case. */
  truncated: boolean;
}

/** Renews an item's lease. */
export interface ExtendRequest {
  /** The new lease, in ms from now. By default, it is as long as the lease was. */
  lease_ms?: number;
  /** The lease token of the delivery. */
  lease_token: LeaseToken;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** A key that some matches have. */
export interface Facet {
  /** How many matches have it. */
  count: number;
  /** The key. */
  key: string;
  /** The types of its values. */
  types: ValueType[];
  /** The most frequent values. Those with more than about 250 bytes are left out. */
  values: FacetValue[];
  /** How many different values it has. Absent if this is not known exactly. */
  values_count?: number;
}

/** A value that some matches have. */
export interface FacetValue {
  /** How many matches have it. */
  count: number;
  /** The value. */
  value: any;
}

/** The keys and values of the matches. */
export interface FacetsReply {
  /** The keys that most matches have come first. At most 50. */
  facets: Facet[];
  /**
   * Whether only a sample was counted, because there are too many matches. Then the numbers are estimates, and rare
   * values may be missing. Absent if everything was counted.
   */
  is_estimate?: boolean;
  /** The number of matches. */
  total: number;
}

/** Asks which keys and values the matches of a query have. */
export interface FacetsRequest {
  /** Only this key. It can also be a field, such as `_willow_state`. */
  key?: string;
  /** The maximum number of values of each key. The default is 10. */
  limit?: Integer;
  /**
   * With `key`: only resources where its value is a string that starts with this. Without `key`: only keys that start
   * with this.
   */
  prefix?: string;
  /** Which resources to look at. Leave it out for all. Its order, `limit` and `page_token` do not matter. */
  query?: Query | string;
}

/** Facts of a `Problem`. The code decides which of them are present. */
export interface Facts {
  /**
   * What to do. The fields, headers and endpoints of the API in it are in backticks, such as `` `wait_ms` `` and ``
   * `POST /v1/queues` ``. So a client can show the names that its callers use for them.
   */
  advice?: string;
  /** How much you can subtract from the counter. */
  available?: Integer;
  /** What the field may be, such as `1 to 1000`. */
  bounds?: string;
  /**
   * The request was refused without waiting, because it would deadlock. The cycle starts with what the request wants,
   * and ends with its caller.
   */
  circle?: Chain;
  /** The current revision of the resource. */
  current_revision?: number;
  /** Every limit that does not have enough capacity. */
  denied_by?: Blocking[];
  /** The conflicting resource. */
  existing?: Id;
  /** The field, parameter or header that is wrong. It is a path, such as `items[3].key_values`. */
  field?: string;
  /** Who holds the lock. */
  holders?: Holder[];
  /** The item concerned. */
  item?: Id;
  /** The leader. */
  leader?: number;
  /** The lock concerned. */
  lock?: Id;
  /** The maximum number of bytes that a body may have, or that the queue may hold. */
  max_bytes?: number;
  /** The maximum number of items that the queue may hold. */
  max_items?: number;
  /** The position in the wait queue that the caller had, or would have had. */
  position?: number;
  /** What has happened, without what to do. It comes with `advice`, and `detail` has both. */
  reason?: string;
  /**
   * The time after which a retry may succeed, in ms. The header `Retry-After` has the same time in seconds, rounded
   * up.
   */
  retry_after_ms?: number;
}

/** An attempt that has failed. */
export interface FailedAttempt {
  /** Its number. Numbers start again after a redrive. */
  attempt: number;
  /** The name of its worker. */
  consumer?: string;
  /** When it failed, such as `2026-12-24T08:00:00Z`. */
  ended_at: string;
  /** Why it failed. */
  reason?: string;
  /** Its traceback. Only the latest one is kept. It comes with the data of the item. */
  traceback?: string;
  /** How long it took, in ms. */
  worked_ms: number;
}

/**
 * The item that is enqueued, exactly once, when another one becomes a dead letter. It has the same data and the same
 * key values, and its delivery has `failure`. Without `task` and `queue`, there is no handler.
 */
export interface FailureHandler {
  /** The name of its queue. The default is that of the failed item. */
  queue?: string;
  /** Its value of the key `task`. The default is that of the failed item. */
  task?: string;
}

/** A key, or `metadata.` and a metadata key. Use an object to give weights to some of its values. */
export type Fair = string | WeightedFair;

/** How many turns in a row a value has. */
export interface FairWeight {
  /** The value. */
  value: Value;
  /** The number of its turns. All other values have one. */
  weight: number;
}

/** Counts and latencies of some attempts or jobs. */
export interface Figures {
  /** How many were cancelled, purged or superseded. */
  cancelled: number;
  /** How many have succeeded. */
  completed: number;
  /** How many have become dead letters. */
  failed: number;
  /** The time since the first failure, in ms. */
  first_failure_ago_ms?: number;
  /** The time since the last failure, in ms. */
  last_failure_ago_ms?: number;
  /** The item that failed last. */
  last_failure_item?: Id;
  /** How many failed attempts were not the last of their job. */
  retried: number;
  /** How long they ran. Absent if none has started. */
  run?: Percentiles;
  /** How many there are in all. */
  total: number;
  /** How many are waiting, delayed or in flight. Only jobs can be unfinished. */
  unfinished?: number;
  /** How long they waited for a worker. Absent if none has started. */
  wait?: Percentiles;
}

/** A part of a filter. All its fields must be true. */
export interface Filter {
  /** All of these must be true. */
  and?: Filter[];
  /** This must be false. */
  not?: Filter;
  /** At least one of these must be true. */
  or?: Filter[];
  /** Tests for the values of keys. All of them must be true. */
  where?: Record<string, Tests>;
}

/** Finishes a login. */
export interface FinishLoginRequest {
  /** The query string (after the `?`) of the URL to which the browser was redirected. */
  answer: string;
  /** The value that was returned when the login started. */
  attempt: string;
}

/** An item that has ended, with its input and its result. */
export interface FinishedItem {
  /** The item groups that it depends on. Their results are kept until it has finished. */
  after_groups?: KeyValues[];
  /** The time from its enqueue to its end, in ms. */
  age_ms: number;
  /** The number of its attempts. */
  attempts: number;
  /** The worker of its last attempt. */
  consumer?: string;
  /** The content type of its data. */
  content_type: string;
  /** What it counts under rules with a unit. */
  costs?: Record<string, number>;
  /** Its data, if that is JSON. */
  data?: any;
  /** Its data otherwise. */
  data_base64?: string;
  /** The length of its data. */
  data_bytes: number;
  /** Why its data or its traceback cannot be read. */
  data_error?: string;
  /** The time since its end, in ms. */
  ended_ago_ms: number;
  /** Its last 10 failed attempts, oldest first. */
  failed_attempts?: FailedAttempt[];
  /** The key values of its item group. */
  group?: KeyValues;
  /** Its index in that group. */
  group_index?: number;
  /** Its id. */
  id: Id;
  /** Its key values. */
  key_values: KeyValues;
  /** Its result. */
  output?: any;
  /** The length of its result. */
  output_bytes: number;
  /** Why its result is missing, although it had one. */
  output_error?: string;
  /** The last progress that a worker has reported. */
  progress?: string;
  /** Why it was dead-lettered. */
  reason?: string;
  /** How it ended: `done`, `dead` or `cancelled`. */
  result: WorkResult;
  /** What its last attempt has reported as used. */
  used?: Record<string, number>;
  /** How long its last attempt took, in ms. */
  worked_ms: number;
}

/** A lock was force-released. */
export interface ForceReleaseReply {
  /** How many sessions have lost it. */
  holders: number;
}

/** Reads an item group. */
export interface GetItemGroupRequest {
  /** The key values of the group. */
  key_values: KeyValues;
  /** How long to wait for its end, in ms, at most 60000. With 0, the default, the request does not wait. */
  wait_ms?: number;
}

/** A set of permissions. Grants are additive, and nothing is allowed without one. */
export interface Grant {
  /** Permissions such as `locks.use`, and roles: `admin`, `operator`, `reader`, `worker`, `producer`, `gateway`. */
  allow: string[];
  /** Only these queues. Then the grant applies to nothing else. */
  queues?: string[];
  /**
   * Only for `reserved_keys.set`: which reserved keys may be set. Each entry is a prefix, such as `_ci_`. Without
   * this, it is all of them.
   */
  reserved_keys?: string[];
  /** The space. Without this, the grant is for all spaces, and for the cluster. */
  space?: string;
  /**
   * Only resources with these key values: up to 8 keys, joined by `and`, each with `=`, `in`, `prefix` or `exists`.
   */
  where?: string;
}

/** How a grant of a lock has ended. */
export type GrantEnd = "held" | "released" | "expired" | "forced";

/** A Raft group. */
export interface ClusterGroup {
  /** Whether it can commit, and has all its replicas. Older servers omit this and the following fields. */
  availability?: Availability;
  /** Last entry that any node knows to be committed. */
  committed_index: number;
  /** Its id. */
  id: number;
  /**
   * Its leader. Absent if no reachable node reports that it is the leader. `availability` says whether it can commit.
   */
  leader?: number;
  /** The nodes that follow it without a vote, because they are catching up. */
  learners?: number[];
  /** How many of its voters respond, can write, are not in repair, and follow the leader. */
  live_replicas?: number;
  /**
   * What it stores: `catalogue` (the lists of nodes, groups and spaces), `data` (the space `default`, and all others
   * that were not isolated), or the name of a space that was isolated.
   */
  name: string;
  /** Why it is `degraded` or `unavailable`. */
  reason?: string;
  /** How many replicas it should have. */
  replicas?: number;
  /** The newest term that any node is in. */
  term: number;
  /**
   * The nodes that vote in it, according to its leader. If there is none, according to the node with the newest term.
   * If none of its nodes responds, according to the catalogue.
   */
  voters?: number[];
}

/** An item that depends on an item group. */
export interface GroupDependent {
  /** Its id. */
  item: Id;
  /** The name of its queue. */
  queue: string;
}

/** A member of an item group. It has either `result` or `state`. */
export interface GroupMember {
  /** Its index. */
  index: number;
  /** Its id. */
  item: Id;
  /** Its key values. */
  key_values: KeyValues;
  /** Its result. */
  output?: any;
  /** Why its result is missing, although it had one. */
  output_error?: string;
  /** The name of its queue. */
  queue: string;
  /** Why it last failed, unless it has succeeded since. */
  reason?: string;
  /** How it has ended: `done`, `dead` or `cancelled`. */
  result?: WorkResult;
  /** Its state, if it has not ended. */
  state?: ItemState;
}

/** Consecutive hashes that one partition has. */
export interface HashRange {
  /** The first hash. */
  first: number;
  /** The index of the partition. */
  partition: number;
}

/** The response of `/livez` and `/readyz`. */
export interface HealthReply {
  /** If it does not: why, and what to do. */
  reason?: string;
  /** Whether it accepts writes. */
  status: HealthState;
}

/** Whether a node accepts writes. */
export type HealthState = "starting" | "ready" | "read_only" | "stopping" | "unreachable";

/** Renews a hold. */
export interface HeartbeatHoldRequest {
  /** Which hold. */
  hold: Id;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** The new lease, in ms. By default, it is as long as before. */
  ttl_ms?: number;
}

/** The body of `heartbeat`, `release` and `downgrade`. */
export interface HeldLockRequest {
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** The session that holds the lock. */
  session: SessionId;
  /** The fencing token of the lock. If the session does not hold the lock with this token, the request is refused. */
  token?: number;
}

/** How many entries a history has in each group. */
export interface HistoryCounts {
  /** The groups, the largest first. */
  groups: HistoryGroup[];
  /** How many entries are in all other groups together. */
  others: number;
}

/** A finished attempt. If an item is retried, each attempt has an entry. */
export interface HistoryEntry {
  /**
   * The time from the enqueue until the work ended, in ms. It includes delays, dependencies and earlier attempts.
   * Absent in entries that an older server recorded.
   */
  age_ms?: number;
  /** Which attempt it was, from 1. */
  attempt: number;
  /** The name of the worker, if it gave one. */
  consumer?: string;
  /** The costs of the item. */
  costs?: Record<string, number>;
  /** When the work ended, in ms before now. */
  ended_ago_ms: number;
  /** The item. */
  item: Id;
  /** The key values of its channel. */
  key_values: KeyValues;
  /** The result that the worker returned. */
  output?: any;
  /** The last progress that the worker reported, such as a link to its log. */
  progress?: string;
  /** Why it failed, if the worker said so. */
  reason?: string;
  /** How the work ended. */
  result: WorkResult;
  /** What its worker has reported as used. */
  used?: Record<string, number>;
  /** How long the item had waited since it was due, in ms. */
  waited_ms: number;
  /** How long the worker had the item, in ms. */
  worked_ms: number;
}

/** Entries of a history with the same values. */
export interface HistoryGroup {
  /** The number of entries. */
  count: number;
  /** The values by key. Keys that the entries do not have are left out. */
  values: Record<string, any>;
  /** How long the work took in total, in ms. */
  worked_ms: number;
}

/** A hold as its owner sees it. */
export interface HoldGrant {
  /** The time left until its lease expires, in ms. */
  expires_in_ms: number;
  /** Its id. Keep it secret, because any client that knows it can renew or release the hold. */
  id: Id;
}

/** The lease of a hold. */
export interface HoldSpec {
  /** The length of the lease, in ms. */
  ttl_ms: number;
}

/** A holder of a lock, in its public form. */
export interface Holder {
  /** How many times it has acquired the lock without releasing it. */
  depth: number;
  /** The time left until its lease expires, in ms. */
  expires_in_ms: number;
  /** How long it has held the lock, in ms. */
  held_for_ms: number;
  /** For a semaphore: how many permits it has. */
  max_permits?: number;
  /** How it holds the lock. */
  mode: LockMode;
  /** The name that it gave itself. */
  owner?: string;
  /** For a semaphore: how many permits are held. */
  permits?: number;
  /** Its fencing token. */
  token: number;
}

/** 128 bits, written as a lower-case UUID. */
export type Id = string;

/** An identity. */
export interface Identity {
  /** Names of client certificates that authenticate this identity. */
  certificates?: string[];
  /** How long ago, in ms. */
  changed_ago_ms: number;
  /** Who changed it last. Empty if access control was off. */
  changed_by: string;
  /** Signed tokens that authenticate this identity. */
  claims?: Claims[];
  /** What it may do. */
  grants: Grant[];
  /** Its name. */
  name: string;
  /**
   * Only in the response to a change: Raft groups that could not be reached. In these groups, an unreachable node may
   * still honour the revoked permissions.
   */
  pending_groups?: number[];
  /**
   * Only for a person who has logged in. Their tokens are their logins, and their grants are those of their groups.
   */
  person?: Person;
  /** Its quotas. */
  quotas: Quotas;
  /** Its tokens. */
  tokens?: TokenInfo[];
}

/** An identity with a new token. The token cannot be retrieved again. */
export interface IdentityWithToken {
  /** The name of the identity. */
  name: string;
  /** The token. Absent if the identity has other credentials. */
  token?: string;
}

/** What happens to an item if one of its dependencies fails, that is, is dead-lettered or cancelled. */
export type IfFailed = "give_up" | "continue";

/** What happens if the cluster was unavailable at a due time. */
export type IfMissed = "add_one" | "add_each" | "skip";

/** What happens if the previous item of a schedule is still waiting or running at a due time. */
export type IfOverlapping = "enqueue" | "skip";

/** The counter was incremented. */
export interface IncrementReply {
  /** The counter. */
  counter: Counter;
  /** The hold, if you asked for one. */
  hold?: HoldGrant;
  /** Rules in the mode `shadow` that would have refused the request. */
  shadow_denied_by: Blocking[];
}

/** Adds to a counter if every limit allows it. */
export interface IncrementRequest {
  /** The amount, at least 1. The default is 1. */
  amount?: Integer;
  /** What it counts under rules with a unit, such as `{"tokens": 1500}`. At most 8 units, each from 0 to 10^12. */
  costs?: Record<string, number>;
  /** Binds the amount to a lease. When the lease expires, the amount is released. */
  hold?: HoldSpec;
  /** Which counter. */
  key_values: KeyValues;
  /** With `hold`: a name for the holder, shown to others. At most 256 bytes. */
  owner?: string;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /**
   * The timeout: how long to wait for capacity under the limits, in ms. With 0, the default, the request does not
   * wait.
   */
  wait_ms?: number;
}

/** The response to one request of a batch. */
export interface InnerAnswer {
  /** Its response, or a problem if the status is 400 or more. */
  body: any;
  /** The status that the request would have had alone. */
  status: number;
}

/** One request of a batch. Its method is `POST`. */
export interface InnerCall {
  /** Its body. */
  body?: any;
  /** Its path, without a space, such as `/v1/locks`. */
  path: string;
  /** The same as its header `Idempotency-Key`. */
  request_id?: string;
  /** The same as its header `traceparent`. */
  traceparent?: string;
}

/** Gives a queue its own space and dedicated nodes. */
export interface IsolateQueueRequest {
  /**
   * Some rules may count the items of the queue together with others. This gives the queue its own copies, so that it
   * can use each of these limits alone. Without this, such rules prevent the move.
   */
  copy_rules?: boolean;
  /**
   * The ids of 1 to 7 nodes. Three survive the failure of one. Without this, Willow chooses the three nodes that have
   * the fewest groups.
   */
  nodes?: number[];
  /** Idempotency key: a retry with the same id is not applied twice. */
  request_id?: string;
  /** The name of the new space. By default, it has the name of the queue. */
  space?: string;
}

/** Gives a space dedicated nodes. */
export interface IsolateSpaceRequest {
  /**
   * The ids of 1 to 7 nodes. Three survive the failure of one. Without this, Willow chooses the three nodes that have
   * the fewest groups.
   */
  nodes?: number[];
  /** Idempotency key: a retry with the same id is not applied twice. */
  request_id?: string;
}

/** Gives one value of the partition key a partition and a Raft group of its own. */
export interface IsolateValueRequest {
  /** The partition key with the value. */
  key_values: KeyValues;
  /** The ids of 1 to 7 nodes. Without this, Willow chooses the three nodes that have the fewest groups. */
  nodes?: number[];
  /** Idempotency key: a retry with the same id is not applied twice. */
  request_id?: string;
}

/** An issuer of signed tokens. */
export interface Issuer {
  /** The claim `aud` that tokens for this cluster have. */
  audience: string;
  /** Where its public keys are. Absent if they are stored in the cluster. */
  keys_url?: string;
  /** Its name. */
  name: string;
  /** The claim `iss` of its tokens. */
  url: string;
}

/** An item in its public form, without its lease token. */
export interface ItemInfo {
  /** Its dependencies: the items that must finish before it is due. */
  after?: Id[];
  /** The item groups that it depends on. Their results are kept until it has finished. */
  after_groups?: KeyValues[];
  /** The time since it was enqueued, in ms. */
  age_ms: number;
  /** How many times it was delivered. */
  attempts: number;
  /** The retry backoff: the delay between two attempts. */
  backoff: Backoff;
  /**
   * Whether the work on it was cancelled. The worker that holds it is notified by its next request for the item, and
   * then the item is gone.
   */
  cancelled?: boolean;
  /** Its channel. */
  channel: Id;
  /** The last state that a worker has saved. It comes with the data. */
  checkpoint?: any;
  /** The worker that holds it. */
  consumer?: string;
  /** The content type of the data. */
  content_type: string;
  /** The item that it was restored from, as by `willow cluster restore --queue`. */
  copy_of?: Id;
  /** What it counts under rules with a unit. */
  costs?: Record<string, number>;
  /** Its data, if it is JSON. Lists contain data only if you ask for it by `data=true`. */
  data?: any;
  /** Its data in base64, if it is not JSON. */
  data_base64?: string;
  /** Size of the data. */
  data_bytes: number;
  /** Why its data is absent although it was requested, for example because it is damaged on all nodes. */
  data_error?: string;
  /** Why it was dead-lettered. */
  death?: Death;
  /** With its data: the `fields`, the `schema` and the `defaults` that its producer has declared. */
  declared?: JobDeclaration;
  /**
   * The time until it can be delivered, in ms. A dead letter has it if it was not due yet when a dependency failed.
   */
  due_in_ms?: number;
  /** The time until it expires, in ms. */
  expires_in_ms?: number;
  /** Its last 10 failed attempts, oldest first. */
  failed_attempts?: FailedAttempt[];
  /** If it is a failure handler: the item that has failed. */
  failure?: JobFailure;
  /** True if it was moved to the front of its queue, and waits there. */
  front?: boolean;
  /** The key values of its item group. */
  group?: KeyValues;
  /** Its index in that group. */
  group_index?: number;
  /** Its id. */
  id: Id;
  /** What happens if a dependency fails. Absent for `give_up`. */
  if_failed?: IfFailed;
  /** Whether the items of its channel are processed in strict FIFO order. */
  in_order?: boolean;
  /** The channel's key values. */
  key_values: KeyValues;
  /** The last progress that an earlier attempt has reported. */
  last_progress?: string;
  /** The time left until its lease expires, in ms. */
  lease_expires_in_ms?: number;
  /** The lease of a delivery (visibility timeout), in ms. */
  lease_ms: number;
  /** After this many deliveries, it is dead-lettered. */
  max_attempts: Limit;
  /** The longest time that one attempt may take, in ms. */
  max_runtime_ms?: number;
  /** Its own failure handler. */
  on_failure?: FailureHandler;
  /** Its priority. */
  priority: number;
  /** The progress that the worker reported. */
  progress?: string;
  /** The name of its queue. Only where it is named as a dependency. */
  queue?: string;
  /** The reason for its last failure. */
  reason?: string;
  /** Its new position in the channel if an attempt fails. */
  retry_position: Position;
  /** The revision of its data. Newer data has a larger one. */
  revision: number;
  /** Its state. */
  state: ItemState;
  /** The trace to which the work on it belongs, like the header `traceparent` of W3C Trace Context. */
  traceparent?: string;
  /** Whether a newer item replaces it while it waits. */
  updatable: boolean;
  /** The version of the worker that has it. */
  version?: string;
  /** How long it has waited since it was due, in ms. If it is in flight, this is how long it had waited before. */
  waited_ms?: number;
  /** How much it counts under the limits. */
  weight: number;
  /** How long its worker has held it, in ms. */
  worked_ms?: number;
}

/** How many items are in each state. */
export interface ItemCounts {
  /** They are not due yet. */
  delayed: number;
  /** A worker holds them, and the lease has not expired. */
  in_flight: number;
  /** They can be delivered. */
  waiting: number;
}

/**
 * Options for the items of a queue that do not set them. If the queue does not set them either, items are not
 * `updatable`, have 5 `max_attempts`, a lease of 30 s, `priority` 0 and `weight` 1, and go to the `back` when they
 * fail. Responses contain all options.
 */
export interface ItemDefaults {
  /** The retry backoff: the delay between two attempts. */
  backoff?: Backoff;
  /**
   * Whether the items of a channel are processed in strict FIFO order: one at a time, and if one fails, the others
   * wait until it is retried.
   */
  in_order?: boolean;
  /** The lease of a delivery (visibility timeout), in ms. */
  lease_ms?: number;
  /** The retry limit: the number of deliveries before it is dead-lettered, at least 1, or `"unlimited"`. */
  max_attempts?: Limit;
  /**
   * Timeout: the longest time that one attempt may take, in ms, whatever its heartbeats say. Then it fails, and its
   * limits are freed. At least 100, or 0 for no timeout. An update of a queue that leaves it out keeps it.
   */
  max_runtime_ms?: number;
  /** Items with a larger priority go first. */
  priority?: number;
  /** Its new position in the channel if an attempt fails. */
  retry_position?: Position;
  /** If another item comes into its channel while it waits, that item replaces it. */
  updatable?: boolean;
  /**
   * How much one delivery counts under the limits, at least 1. For example, the number of GPUs that a job needs.
   */
  weight?: number;
}

/** Why one item of a batch was refused. */
export interface ItemError {
  /** Why. */
  error: Problem;
}

/** Why an item is not in flight. */
export interface ItemExplanation {
  /** How many items are delivered before it. Absent if it does not wait. */
  ahead?: ItemsAhead;
  /** Why workers get no items from its channel. Absent for a dead letter, which has left its channel. */
  channel?: ChannelExplanation;
  /** The item, without its data. */
  item: ItemInfo;
}

/** An item group. */
export interface ItemGroup {
  /** The time since its creation, in ms. */
  age_ms: number;
  /** Members that were cancelled or purged, or whose queue was deleted. */
  cancelled: number;
  /** Up to 10 of the unfinished items and dead letters that depend on it. Empty if you may not see all items. */
  dependents?: GroupDependent[];
  /** Members that have succeeded. */
  done: number;
  /** The time since its end, in ms. */
  ended_ago_ms?: number;
  /** Members that were dead-lettered. */
  failed: number;
  /** Its id. */
  id: Id;
  /** How long it is kept after its last change, in ms. */
  keep_ms: number;
  /** Its key values. */
  key_values: KeyValues;
  /** The merge, if it is a map that has one. */
  merge?: GroupDependent;
  /** What happens if a member is dead-lettered or cancelled. */
  on_failure: OnFailure;
  /** Members that have not ended. */
  pending: number;
  /** Whether it accepts no more members. */
  sealed: boolean;
  /** Its state. */
  state: ItemGroupState;
  /** The number of its members. */
  total: number;
}

/** Names the item group to cancel, to retry or to delete. */
export interface ItemGroupRequest {
  /** The key values of the group. */
  key_values: KeyValues;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** A page of the members of an item group, in the order of their indexes. */
export interface ItemGroupResults {
  /** The members. */
  items: GroupMember[];
  /** Pass it as `page_token` for the next page. Absent on the last one. */
  next_page_token?: string;
}

/** Reads a page of the members of an item group. */
export interface ItemGroupResultsRequest {
  /** The key values of the group. */
  key_values: KeyValues;
  /** The most members. The default is 100. With large results, a page has fewer. */
  limit?: Integer;
  /** The `next_page_token` of the previous page. */
  page_token?: string;
  /** Only the members that have ended in this way. `failed` means `dead` here. */
  result?: WorkResult;
}

/** The state of an item group. */
export type ItemGroupState = "open" | "running" | "cancelling" | "done" | "failed" | "cancelled" | "deleting";

/** The result of an item, or its progress. */
export interface ItemResult {
  /** Whether the work has finished permanently. If not, poll again. */
  ended: boolean;
  /** The result that the worker returned. */
  output?: any;
  /** Why there is no `output`, although the worker returned one: it was too large, or could not be encoded. */
  output_error?: string;
  /** The progress of the work. */
  progress?: string;
  /** Why the work has failed. */
  reason?: string;
  /** How the work has ended. */
  result?: WorkResult;
  /**
   * The revision of the data that was worked on. If it is larger than that of your data, newer data has replaced
   * yours.
   */
  revision?: number;
  /** The state of the item, as long as the work has not finished. */
  state?: ItemState;
}

/**
 * The position of an item in the system from which it comes, such as a table or a log. It provides deduplication:
 * nothing is added twice, however often and however late it is sent again.
 */
export interface ItemSource {
  /** The name of the source, which you choose. 1 to 128 bytes. Identities do not share their sources. */
  name: string;
  /** The position of the item in it. Later items have higher positions, and there can be gaps. */
  position: number;
}

/** When an item will start. It has either `estimate` or `unknown`. */
export interface ItemStart {
  /**
   * How many of the items that wait now start before it, and could go to the same workers. Without an estimate, this
   * is how many have their turn before it. Absent if it does not wait, or if too many are before it.
   */
  ahead?: number;
  /** When a worker gets it. */
  estimate?: StartEstimate;
  /** The item. */
  item: Id;
  /** Why there is no estimate. */
  unknown?: UnknownStart;
}

/** The estimated starts of some items. */
export interface ItemStarts {
  /** One result for each item, in the same order. Items that are gone have the reason `not_waiting`. */
  items: ItemStart[];
}

/** Asks when some items will start. */
export interface ItemStartsRequest {
  /** The items. */
  items: Id[];
}

/** The state of an item. */
export type ItemState = "waiting" | "delayed" | "in_flight" | "dead";

/**
 * How many waiting items are delivered before an item, if workers take the most urgent first. Items that a limit
 * blocks count, too, but not those that are paused, or tainted for others. Only items that you may see are counted.
 */
export interface ItemsAhead {
  /** Items of the same channel. */
  in_channel: number;
  /** Items of the whole queue, with those of the same channel. */
  in_queue: number;
  /** True if there are more. Willow counts at most 5,000. */
  more: boolean;
}

/** An item in any state. Once it has finished, this is its record, which the queue keeps for `keep_records_ms`. */
export interface JobInfo {
  /** The item groups that it depends on. */
  after_groups?: KeyValues[];
  /** The time since it was enqueued, in ms. */
  age_ms: number;
  /** True for a dead letter that is on disk, because it exceeds `max_dead_letters`. It can still be redriven. */
  archived?: boolean;
  /** The number of its attempts. */
  attempts: number;
  /** The worker of its current or last attempt. */
  consumer?: string;
  /** The content type of its data. */
  content_type: string;
  /** The item that it was restored from, as by `willow cluster restore --queue`. */
  copy_of?: Id;
  /** What it counts under rules with a unit. */
  costs?: Record<string, number>;
  /** Its data, if that is JSON. Lists contain data only if you ask for it by `data=true`. */
  data?: any;
  /** Its data in base64, if it is not JSON. */
  data_base64?: string;
  /** The length of its data. */
  data_bytes: number;
  /** Why its data is absent although it was requested, for example because it is no longer kept. */
  data_error?: string;
  /** Why it was dead-lettered. A dead letter that was deleted keeps it. */
  death?: Death;
  /** The time since its end, in ms. Absent if it is unfinished. */
  ended_ago_ms?: number;
  /** The reason up to its first `: `, such as the type of an exception. */
  error?: string;
  /** Its last 10 failed attempts, oldest first. */
  failed_attempts?: FailedAttempt[];
  /** If it is a failure handler: the item that has failed. */
  failure?: JobFailure;
  /** The fields of the input that its producer has passed. Only with its data. */
  fields?: string[];
  /** The key values of its item group. */
  group?: KeyValues;
  /** Its index in that group. */
  group_index?: number;
  /** The id of the item. */
  id: Id;
  /** Its key values. */
  key_values: KeyValues;
  /** Its result. It comes with the data. */
  output?: any;
  /** The length of its result. */
  output_bytes: number;
  /** Why its result is missing, although it had one. */
  output_error?: string;
  /** Its priority. */
  priority: number;
  /** The last progress that a worker has reported. */
  progress?: string;
  /** The reason for its last failure. */
  reason?: string;
  /** Its state. */
  state: JobState;
  /** What its last attempt has reported as used. */
  used?: Record<string, number>;
  /**
   * How long it has waited since it was due, in ms. Once it has started, this is the wait before its last attempt.
   */
  waited_ms?: number;
  /** How long its current or last attempt took, in ms. */
  worked_ms?: number;
}

/**
 * What the producer of a job declares of its task. The settings apply only until the server has a declaration of that
 * task.
 */
export interface JobDeclaration {
  /** The delay between two attempts. */
  backoff?: Backoff;
  /**
   * The producer's defaults of the fields that the data leaves out, as JSON text of at most 64 KiB. They are for
   * workers that have none.
   */
  defaults?: string;
  /**
   * The data that another library version sends for the same job, of at most 64 KiB. A repeat with the same
   * `idempotency_key` or group index and either form is a duplicate.
   */
  equivalent_data?: string;
  /**
   * The fields of the input that this job passes, as paths such as `page.lang`. A worker that does not know one of
   * them declines the job.
   */
  fields?: string[];
  /** The lease of a delivery, in ms. */
  lease_ms?: number;
  /** The number of attempts of a job, at least 1, or `"unlimited"`. */
  max_attempts?: Limit;
  /** The timeout of an attempt, in ms, or 0 for none. */
  max_runtime_ms?: number;
  /** What is enqueued when a job becomes a dead letter. */
  on_failure?: FailureHandler;
  /** Identifies the types of the input: the language, a colon, and a hash. */
  schema?: string;
}

/** The item whose failure a handler was enqueued for. */
export interface JobFailure {
  /** The number of its attempts. */
  attempts: number;
  /** Why it was not retried. */
  death: Death;
  /** Its id. */
  item: Id;
  /** The name of its queue. */
  queue: string;
  /** Why it has failed. */
  reason?: string;
  /** Its value of the key `task`. */
  task?: string;
}

/** What the attempts of a job have logged. */
export interface JobLogs {
  /** Its last 20 attempts that have ended, oldest first. */
  attempts: AttemptLog[];
}

/** The state of a job: an item that is unfinished or has a record. */
export type JobState = "waiting" | "delayed" | "in_flight" | "dead" | "done" | "cancelled" | "purged" | "superseded";

/**
 * A setting or a lock that names an erased value. It stays, because its removal would change what other work may do.
 */
export interface KeptResource {
  /**
   * `rule`, `override`, `pause`, `taint`, `declared_schedule`, `lock` or `isolated_value`. Later versions may add
   * others.
   */
  kind: string;
  /**
   * The name of a rule; the names of a rule and its override; the queue of a pause, a taint or a schedule; the id of
   * a lock; or the index of a partition.
   */
  name: string;
}

/** How many pairs the key values may have. Give `min`, `max` or both. */
export interface KeyCount {
  /** At most this many. */
  max?: number;
  /** At least this many. */
  min?: number;
}

/**
 * 1 to 32 keys with their values. Keys are 1 to 128 bytes. Keys that start with `_` are reserved: to set them, you
 * need the permission `reserved_keys.set`. Up to 7 of them do not count. Whether the wildcard `{"any": true}` is
 * allowed depends on the endpoint: only patterns (rules and overrides) may have it.
 */
export type KeyValues = Record<string, Value>;

/** What happened at a due time. */
export interface LastDue {
  /** The item that was added. Absent if none was. */
  item?: Id;
  /** Why none was added. */
  not_added?: string;
  /** The due time. */
  was_due_at: string;
}

/** The leader of a group. */
export interface LeaderReply {
  /** The group. */
  group: number;
  /** Its leader. */
  leader: number;
}

/** The body of `ack` and `release`. */
export interface LeaseRequest {
  /** The lease token of the delivery. */
  lease_token: LeaseToken;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** Identifies one delivery of an item. Pass it on unchanged. */
export type LeaseToken = string;

/** A node is leaving the cluster. */
export interface LeavingReply {
  /** The node. */
  node: number;
  /** `leaving`: it has left as soon as the cluster no longer lists it. `removed`: it had left before this request. */
  state: NodeState;
}

/** An integer of at least 0, or `"unlimited"`. */
export type Limit = Integer | "unlimited";

/** An earlier value of an adaptive limit. It lasted until the next one. */
export interface LimitChange {
  /** The time since the change, in ms. */
  ago_ms: number;
  /** The limit from then on. 0 is an open circuit breaker. */
  limit: Integer;
}

/** A limit of a rule that applies. */
export interface LimitExplanation {
  /**
   * What the bucket has learned, if its rule is adaptive and it has had signals. `limit` is then only the ceiling.
   */
  adaptive?: AdaptiveLimit;
  /** Whether there is enough capacity, and no waiter is ahead. */
  allowed: boolean;
  /** The key values of the bucket. Absent if they would make the response too long. */
  bucket?: KeyValues;
  /** The calendar period that is the window, instead of `per_ms`. */
  each?: CalendarPeriod;
  /** The limit. */
  limit: Limit;
  /** The override that has this limit. Absent if the limit is that of the rule. */
  override?: Id;
  /** The override's name. */
  override_name?: string;
  /** The length of the window, in ms, if the rule has one. */
  per_ms?: number;
  /** The amount that you ask for. */
  requested: Integer;
  /** The unit that the rule counts. Absent if it counts weights and amounts. */
  unit?: string;
  /** The amount in use. If there is a window, this has started within it. */
  used: Integer;
  /** How many callers wait for this bucket, and go first. */
  waiting: number;
}

/** A holder of a part of a limit. */
export interface LimitHolder {
  /** How much of the limit it uses. */
  amount: Integer;
  /** The name of the worker that has the item, or of the owner of the hold, if it gave one. */
  consumer?: string;
  /** The time until the lease expires, unless it is renewed, in ms. Absent for a counter, which has none. */
  expires_in_ms?: number;
  /**
   * The time since the item was delivered or the hold began, in ms. Absent if a later item of the same channel was
   * delivered since.
   */
  held_for_ms?: number;
  /** The id of an item. */
  item?: Id;
  /** The key values of the item or the counter. */
  key_values: KeyValues;
  /** What it is. */
  kind: LimitHolderKind;
  /** The queue of an item. */
  queue?: string;
}

/** What uses a part of a limit. */
export type LimitHolderKind = "item" | "hold" | "counter";

/** A hold in a list. */
export interface ListedHold {
  /** How much it holds. */
  amount: Integer;
  /** Its costs by unit. */
  costs?: Record<string, number>;
  /** The time left until its lease expires, in ms. */
  expires_in_ms: number;
  /**
   * Identifies the hold in lists. This is not the id with which its owner renews and releases it, because that one is
   * secret.
   */
  id: Id;
  /** The key values of its counter. */
  key_values: KeyValues;
  /** The name of the holder, if it gave one. */
  owner?: string;
  /** The length of its lease, in ms. */
  ttl_ms: number;
}

/** A session in a list. */
export interface ListedSession {
  /** The time left until its lease expires, in ms. */
  expires_in_ms: number;
  /** Identifies the session in lists. This is not the id with which its owner uses it, because that one is secret. */
  id: Id;
  /** How many locks it holds. */
  locks: number;
  /** The name that its owner gave. */
  owner?: string;
  /** How many locks it waits for. */
  waiting: number;
}

/** A lock in its public form, without secrets. */
export interface LockInfo {
  /** Who holds it. The first in the list has held it the longest. At most 100. */
  holders: Holder[];
  /** The number of all holders. */
  holding: number;
  /** Its id. */
  id: Id;
  /** Its key values. */
  key_values: KeyValues;
  /** The revision at which it came into use. */
  revision: number;
  /** The name of its space. Only in responses about all spaces. */
  space?: string;
  /** Who waits for it. The first in the list is the next. At most 100. */
  waiters: LockWaiter[];
  /** The number of all waiters. */
  waiting: number;
}

/** An acquired lock. */
export interface LockGrant {
  /** Reentrancy depth: how many times you must release it until it is free. */
  depth: number;
  /** The id of the lock. */
  lock: Id;
  /** For a semaphore: how many permits it has. */
  max_permits?: number;
  /** How it is held. */
  mode: LockMode;
  /** For a semaphore: how many permits are held. */
  permits?: number;
  /** The fencing token. It is larger than all earlier ones. */
  token: number;
}

/** How a lock is held. */
export type LockMode = "exclusive" | "shared" | "semaphore";

/** One of several locks to acquire. */
export interface LockSpec {
  /** The key values of the lock. */
  key_values: KeyValues;
  /** Only for a semaphore, and required there: how many permits it has. */
  max_permits?: number;
  /** How to hold it. The default is `exclusive`. */
  mode?: LockMode;
  /** Only for a semaphore: how many permits to take. The default is 1. */
  permits?: number;
}

/** The locks of a space. */
export interface LockTotals {
  /** Locks that are held. */
  held: Integer;
  /** Callers that wait for locks. */
  waiting: number;
}

/** A waiter for a lock, in its public form. */
export interface LockWaiter {
  /** For a semaphore: how many permits it has. */
  max_permits?: number;
  /** How it wants the lock. */
  mode: LockMode;
  /** The name that it gave itself. */
  owner?: string;
  /** For a semaphore: how many permits it wants. */
  permits?: number;
  /** Its position in the wait queue. 1 is next. */
  position: number;
  /** How long it has waited, in ms. */
  waiting_for_ms: number;
}

/** Whether a login has ended. */
export interface LogOutReply {
  /** False if the caller used a credential other than a login. That credential stays valid. */
  ended: boolean;
}

/** The token of a person who has logged in. */
export interface Login {
  /** When the login expires, in ms. */
  expires_in_ms: number;
  /** The identities whose grants they have. */
  groups: string[];
  /** The name of the person. */
  name: string;
  /** The token. It cannot be retrieved again. */
  token: string;
}

/** The merge of a map. */
export interface MapMerge {
  /** The item. */
  item: NewItem;
  /** The name of its queue. */
  queue: string;
}

/** What a queue did in one minute. */
export interface ActivityMinute {
  /** Items that were removed before they were done. */
  cancelled: number;
  /** Items that had their last attempt, or expired. */
  dead: number;
  /** Items that were acknowledged. */
  done: number;
  /** Items that were added. */
  enqueued: number;
  /** Attempts that failed. The item is retried, or a newer version replaces it. */
  failed: number;
  /** Items that workers got. An item that is retried counts again. */
  started: number;
  /**
   * How long all `started` items had waited together since they were due, in ms. Divide it by `started` for the
   * average.
   */
  waited_ms: number;
  /** How long the work on all `done` items took together, in ms. Divide it by `done` for the average. */
  worked_ms: number;
}

/** The position of results that do not have the key. */
export type Missing = "last" | "first" | "exclude";

/** An error in the text of a query. */
export interface QueryMistake {
  /** The first wrong character in the line, starting with 1. */
  column: number;
  /** The line, starting with 1. */
  line: number;
  /** What is wrong, and how to correct it. */
  reason: string;
}

/** The outcome of a nack. */
export interface NackReply {
  /** The retry delay, in ms. */
  delay_ms?: number;
  /** Where it went. */
  status: NackStatus;
}

/** Reports an item as failed. */
export interface NackRequest {
  /** The retry delay, in ms. It replaces the backoff. */
  delay_ms?: number;
  /** The lease token of the delivery. */
  lease_token: LeaseToken;
  /** Its new position in the channel. It replaces `retry_position`. */
  position?: Position;
  /** Why it failed. Willow stores this text with the item. At most 256 bytes. */
  reason?: string;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** Where a failed item went. */
export type NackStatus = "retry" | "dead_letter" | "superseded" | "cancelled";

/** An item of a batch. Options that you leave out come from the queue's defaults. */
export interface NewItem {
  /**
   * Dependencies: the item is not delivered until these items and item groups have finished. At most 100.
   */
  after?: Earlier[];
  /** The retry backoff: the delay between two attempts. */
  backoff?: Backoff;
  /** The content type of `data_base64`, at most 256 bytes. The default is `application/octet-stream`. */
  content_type?: string;
  /**
   * The item that this one is restored from, as by `willow cluster restore --queue`. Items and jobs show it. Such a
   * copy never replaces a waiting updatable item: if it is updatable itself, it counts as a duplicate of that.
   */
  copy_of?: Id;
  /**
   * What it counts under rules with a unit, such as `{"tokens": 1500}`. At most 8 units, each from 0 to 10^12.
   */
  costs?: Record<string, number>;
  /**
   * Its data: any JSON, which is kept as you write it. The content type is then `application/json`. Give either this
   * or `data_base64`, or neither for an item without data.
   */
  data?: any;
  /** Its data, any bytes up to 1 MiB, in base64 (RFC 4648, section 4). */
  data_base64?: string;
  /** For a job of a task: what its producer declares of that task. */
  declared?: JobDeclaration;
  /** The item is not delivered before this time has passed, in ms. The default is 0. */
  delay_ms?: number;
  /** The item is not delivered before this time, such as `2026-12-24T08:00:00+01:00`. */
  due_at?: string;
  /**
   * Time to live: if the item is not completed within this time, in ms, it is dead-lettered. This must be later than
   * it is due.
   */
  expires_in_ms?: number;
  /** The key values of the item group that it joins. The group must exist, and must not be sealed. */
  group?: KeyValues;
  /**
   * Its position among the results of its group. If the group has the same item at this index, nothing is added, so a
   * fan-out can be repeated. By default, it is one more than the highest index so far.
   */
  group_index?: number;
  /**
   * Deduplication: if you enqueue with the same key again within ten minutes, the response has the first item, and
   * nothing is added. With other key values or data, the item is refused. At most 256 bytes.
   */
  idempotency_key?: string;
  /** What happens if a dependency fails. The default is `give_up`. */
  if_failed?: IfFailed;
  /**
   * Whether the items of a channel are processed in strict FIFO order: one at a time, and if one fails, the others
   * wait until it is retried.
   */
  in_order?: boolean;
  /** The key values of its channel. The channel is created with its first item. */
  key_values: KeyValues;
  /** The lease of a delivery (visibility timeout), in ms. */
  lease_ms?: number;
  /** The retry limit: the number of deliveries before it is dead-lettered, at least 1, or `"unlimited"`. */
  max_attempts?: Limit;
  /**
   * Timeout: the longest time that one attempt may take, in ms, whatever its heartbeats say. Then it fails, and its
   * limits are freed. At least 100, or 0 for no timeout. An update of a queue that leaves it out keeps it.
   */
  max_runtime_ms?: number;
  /** What is enqueued if it becomes a dead letter. It replaces the handler of its task or its queue. */
  on_failure?: FailureHandler;
  /**
   * Deduplication by period: adds the item only once in this period, however many callers enqueue it. If its channel
   * has had such an item in the same hour, day, week or month, the response has that item, and nothing is added. It
   * makes no difference whether it is done already.
   */
  once_per?: CalendarPeriod;
  /**
   * Debounce: if this updates a delayed item, that item is postponed until this one would be due, but for no longer
   * than this after the first one was added, in ms. So a burst of changes leads to one item. This makes the item
   * updatable. Without it, an update never postpones an item.
   */
  postpone_max_ms?: number;
  /** Items with a larger priority go first. */
  priority?: number;
  /** Its new position in the channel if an attempt fails. */
  retry_position?: Position;
  /**
   * Where the item comes from. The queue remembers the last position of each source for as long as it exists. If the
   * item does not come after it, the queue has it already, and you get `ALREADY_ADDED`. If such an item is refused
   * for another reason, those after it in the same request are not added either. `source_id` changes both.
   */
  source?: ItemSource;
  /**
   * When the item was created in its `source`, such as `2026-12-24T08:00:00Z`. `delay_ms`, `expires_in_ms` and
   * `once_per` count from then. An item that has expired already is dead-lettered.
   */
  source_created_at?: string;
  /**
   * Identifies the item in its `source`, such as the primary key of a row. 1 to 128 bytes. With it, `ALREADY_ADDED`
   * means that this very item was added, and a refusal blocks only the later items of its channel.
   */
  source_id?: string;
  /** The time zone in which `once_per` starts and ends, such as `Europe/Berlin`. The default is `UTC`. */
  time_zone?: string;
  /**
   * The trace to which the work on the item belongs, like the header `traceparent` of W3C Trace Context. Its worker
   * gets it with the item. By default, this is the header `traceparent` of the request.
   */
  traceparent?: string;
  /** If another item comes into its channel while it waits, that item replaces it. */
  updatable?: boolean;
  /**
   * How much one delivery counts under the limits, at least 1. For example, the number of GPUs that a job needs.
   */
  weight?: number;
}

/** One node of the cluster. */
export interface Node {
  /** Where clients reach it. */
  client_url?: string;
  /** Its disk. */
  disk?: Disk;
  /** Its part in each group, in the order of the group ids. Empty if nothing is known about it. */
  groups?: NodeGroup[];
  /** Whether it accepts writes. */
  health: HealthState;
  /** Its id. No other node ever gets the same id. */
  id: number;
  /** Where the other nodes reach it: `host:port`. */
  peer_addr?: string;
  /** Why it does not accept writes, or why nothing is known about it. */
  reason?: string;
  /** The round-trip time to it from the node that answers, if that is another node and reaches it. */
  round_trip_ms?: number;
  /** Whether it belongs to the cluster, or is leaving it. */
  state?: NodeState;
  /** Version of its software. */
  version?: string;
  /** Its failure domain, if it was started with one. */
  zone?: string;
}

/** A node's part in a group. */
export interface NodeGroup {
  /** Last entry that the node has applied. */
  applied_index: number;
  /** Last entry that the node knows to be committed. */
  committed_index: number;
  /** Which group. */
  group: number;
  /** How many committed entries this node has not applied yet. */
  lag: number;
  /** Last entry in the node's log. */
  last_index: number;
  /** The leader of the group, as far as this node knows. */
  leader?: number;
  /** What the node does in it. */
  role: NodeRole;
  /** Last entry in the node's newest snapshot. */
  snapshot_index: number;
  /** The node's term. */
  term: number;
}

/** How far one node is with the scrubs. */
export interface NodeScrub {
  /** The last scrub that it has finished. Absent if it does not respond. */
  done?: number;
  /** The node. */
  node: number;
  /** What an unfinished scrub is waiting for. */
  waits_for?: string;
}

/** Whether a node belongs to the cluster, or is leaving it. */
export type NodeState = "active" | "leaving" | "removed";

/** What happens to an item group if one of its members is dead-lettered or cancelled. */
export type OnFailure = "fail" | "cancel" | "continue";

/** One key to order by. */
export interface OrderBy {
  /** The direction. The default is `asc`. */
  direction?: Direction;
  /** The key, or `metadata.` and a metadata key. */
  key: string;
  /** The position of channels without the key. The default is `last`. */
  missing?: Missing;
}

/** An override of a rule. */
export interface Override {
  /** A date on which its calendar period starts. Absent if it has the periods of its rule. */
  anchor_date?: string;
  /** How much of this is beyond its guarantee, and so borrowed. */
  borrowed?: number;
  /** The calendar period that is the window, instead of `per_ms`. */
  each?: CalendarPeriod;
  /** If this is a share: how much of the rule's limit is guaranteed to it. */
  guarantee?: number;
  /** Its id. */
  id: Id;
  /** The key values of the counters that it applies to. */
  key_values: KeyValues;
  /** The limit of each bucket. */
  limit: Limit;
  /** Only when it is created or changed: the isolated queues that this has no effect on, as for a rule. */
  missed_queues?: string[];
  /** Its name. */
  name: string;
  /**
   * A warning after its creation: the names of other overrides of this rule that may apply to the same counters. All
   * of them are enforced. There are at most 100 names. Willow checks the first 1,000 overrides of the rule, or fewer
   * if the server is busy.
   */
  overlaps: string[];
  /** The length of the window of its rule, in ms, if that has one. */
  per_ms?: number;
  /** Revision of its last change; also the `ETag`. */
  revision: number;
  /** The id of its rule. */
  rule: Id;
  /** Whether it is active. */
  state: RuleState;
  /**
   * What the share uses now. Absent if the rule has a bucket for each value of a key: then see the list of buckets.
   */
  used?: Integer;
}

/** The activity in a space. Everything that you may not see is left out. */
export interface Overview {
  /** How old this response is, in ms. It is cached for a few seconds, and shared between callers. */
  age_ms: number;
  /** What blocks work, the largest causes first. At most 10. */
  causes?: Cause[];
  /** The id of the cluster. A server that starts without its data has a new one. Earlier releases leave it out. */
  cluster_id?: Id;
  /** The requests that wait for each other, as `GET /v1/deadlocks` lists them. */
  deadlocks?: Deadlocks;
  /**
   * The limits that block the most work, and then those of which the largest part is used. At most 5. Limits that
   * refuse nothing are left out.
   */
  fullest_limits: Bucket[];
  /** Whether you may see only a part of the space. Absent if you may see all. */
  is_restricted?: boolean;
  /** The locks. Absent if you may not see all of them. */
  locks?: LockTotals;
  /** What all queues did in each of the last 60 minutes, the oldest first. The last one is not over yet. */
  minutes: ActivityMinute[];
  /** How many isolated queues are missing here, because their nodes do not answer. Absent if there are none. */
  missing_queues?: number;
  /**
   * The channels whose next items have waited longest, the longest first. At most 5. Paused channels are left out.
   */
  oldest_waiting: WaitingChannel[];
  /** The sums of all queues. Absent if you may not see any. */
  queues?: QueueTotals;
  /**
   * The last restore of the space from a backup, or restart of its group with data loss. Absent if there was none.
   */
  restored?: Restored;
}

/** The query, or what is wrong with its text. */
export interface ParseQueryReply {
  /** Absent if the text is correct. */
  mistake?: QueryMistake;
  /** The query. Absent if the text has an error. */
  query?: Query;
}

/** Asks for the JSON of a query's text. */
export interface ParseQueryRequest {
  /** The text, as on the command line. */
  text: string;
}

/** A partition. */
export interface Partition {
  /** Whether its group can commit, and has all its replicas. Absent if that is unknown. */
  availability?: Availability;
  /** The Raft group that has its data. */
  group: number;
  /**
   * Its number, which is never reused. 0 has the values that have not moved yet when a space is first partitioned.
   */
  index: number;
  /** The value for which it exists. Absent for a hash partition, and if you may not see everything in the space. */
  isolated?: KeyValues;
  /** The node that leads its group. Absent if that is unknown, or if the group cannot commit. */
  leader?: number;
  /** The URL of that node. Any node accepts any request, but this one does not have to forward it. */
  leader_url?: string;
  /** How many replicas of its group are live. */
  live_replicas?: number;
  /** The nodes that store it. */
  nodes: number[];
  /** How many replicas its group should have. */
  replicas?: number;
  /** Its part of all hashes, from 0 to 1. */
  share: number;
}

/** The partition map of a space. */
export interface PartitionMap {
  /** Present if transfers were aborted since the partitions were last changed. */
  aborts?: TransferAborts;
  /** Grows whenever a transfer of values has ended. */
  epoch: number;
  /** How many hash partitions the space has when it is done scaling. Isolated values have further ones. */
  hash_partitions: number;
  /** The partition key. Absent if the space is not partitioned. */
  key?: string;
  /** The partitions that have values now. */
  partitions: Partition[];
  /** Which partition has which hashes, in ascending order. A range ends where the next one starts. */
  ranges: HashRange[];
  /** Present while values or Raft groups move. */
  scaling?: Scaling;
}

/** A party that blocks a waiter. */
export interface Party {
  /** For how long it has held the item, the lock or the hold, in ms. */
  for_ms?: number;
  /** The id of an item. */
  item?: Id;
  /** The key values of the item or the counter. */
  key_values?: KeyValues;
  /** How it blocks the waiter. */
  kind: PartyKind;
  /** The name that it gave itself, as `consumer` or `owner`. */
  name?: string;
  /** The queue of an item. */
  queue?: string;
}

/** How a party blocks a waiter. */
export type PartyKind = "item" | "holder" | "hold" | "counter" | "first_in_line";

/** A recent or current holder of a lock. */
export interface PastHolder {
  /** When it got the lock, in ms before now. */
  began_ago_ms: number;
  /** How this ended. */
  end: GrantEnd;
  /** When this ended, in ms before now. 0 if it still holds the lock. */
  ended_ago_ms: number;
  /** For how long it held the lock, in ms. */
  held_for_ms: number;
  /** The key values of the lock. */
  key_values: KeyValues;
  /** The id of the lock. */
  lock: Id;
  /** How it held the lock. */
  mode: LockMode;
  /** The name that the holder gave itself. */
  owner?: string;
  /** Its fencing token. */
  token: number;
}

/** The channel after a change of its metadata. */
export interface PatchMetadataReply {
  /** Absent if the channel no longer exists, because it has neither items nor metadata now. */
  channel?: Channel;
}

/** Changes a channel's metadata and taints. */
export interface PatchMetadataRequest {
  /** With `true`, the new taints replace only those with the same keys, and the others stay. */
  keep_other_taints?: boolean;
  /** The keys of taints to remove. The others stay. */
  remove_taints?: string[];
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** The new values of some keys. `null` removes a key. Keys that you leave out keep their values. */
  set?: Record<string, any>;
  /** The new taints, which replace all old ones. At most 32. */
  taints?: Taint[];
}

/** Changes some settings of a queue. Those that you leave out stay as they are. */
export interface PatchQueueRequest {
  /**
   * Options for items that do not set them. Those that you leave out here stay as they are, also inside `backoff`. An
   * option cannot be `null`.
   */
  defaults?: ItemDefaults;
  /** With 0, the queue has no history, and does not count its activity. */
  history_bytes?: number;
  /** How long records are kept, in ms. With 0, there are none. This also applies to those that exist already. */
  keep_records_ms?: number;
  /**
   * How long the data and results of finished items are kept, in ms. This also applies to those that have finished
   * already.
   */
  keep_results_ms?: number;
  /** Backpressure: the maximum number of bytes of data in its items and dead letters, or `"unlimited"`. */
  max_bytes?: Limit;
  /**
   * The maximum number of dead letters that it keeps in memory. The oldest beyond it are archived in its records.
   * With access control, these are the oldest of the identity that has added the most.
   */
  max_dead_letters?: number;
  /**
   * Backpressure: the maximum number of items that it may hold (waiting, delayed and in flight), or `"unlimited"`.
   */
  max_items?: Limit;
  /** The maximum number of bytes of its records. 0 restores the default. */
  max_record_bytes?: number;
  /** Up to 3 keys that label its Prometheus metrics. */
  metric_keys?: string[];
  /**
   * What is enqueued when an item becomes a dead letter, unless the item or its task has a handler. If you leave it
   * out, it stays. `{}` removes it.
   */
  on_failure?: FailureHandler;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** Changes the settings of a space. */
export interface PatchSpaceRequest {
  /**
   * Backpressure: the maximum number of bytes of data in the items and dead letters of all its queues, or
   * `"unlimited"`.
   */
  max_bytes: Limit;
  /** Idempotency key: a retry with the same id is not applied twice. */
  request_id?: string;
}

/** What a pause stops. */
export type PauseKind = "dequeue" | "enqueue";

/** The queue, or a part of it, is paused or is being drained. */
export interface PauseReply {
  /**
   * Keys in the query that no channel of the queue has yet. Check their spelling. At most 8 keys of a query are
   * checked.
   */
  unknown_keys?: string[];
}

/** The channels that a pause applies to. */
export interface PauseScope {
  /** Selects the channels. Absent for the whole queue. */
  query?: Query;
}

/** The distribution of a duration, in ms. Percentiles are accurate to 1%. */
export interface Percentiles {
  /** The maximum. */
  max_ms: number;
  /** The mean. */
  mean_ms: number;
  /** The median. */
  p50_ms: number;
  /** The 90th percentile. */
  p90_ms: number;
  /** The 99th percentile. */
  p99_ms: number;
}

/** A person who has logged in at a provider. */
export interface Person {
  /** The identities whose grants they have. */
  groups: string[];
  /** The name of the provider. */
  provider: string;
  /**
   * The claim `sub`, which identifies the person at the provider even if their name changes. Older servers do not
   * send it.
   */
  subject?: string;
}

/** One after the other. The cursor remembers the last one. */
export interface PickRoundRobin {
  /** One after the other. The cursor remembers the last one. */
  round_robin: RoundRobin;
}

/** How to pick. */
export type Pick = "random" | PickRoundRobin;

/** How a query was answered. */
export interface Plan {
  /** How the results were found. */
  access: PlanAccess;
  /** How many rows were examined. */
  actual_rows: number;
  /** Whether the page is short because its search took too much work. */
  budget_spent: boolean;
  /** The conditions of the query, each with the number of its rows. */
  conditions: PlanCondition[];
  /** The index that was used to find the rows. */
  driver: string;
  /** How many matches there should be in total, according to the indexes. */
  estimated_matches: number;
  /** How many rows were expected to be examined. */
  estimated_rows: number;
  /** How many matches were found for this page. */
  found: number;
}

/** A position in a channel. */
export type Position = "front" | "back";

/** Changes the metadata and taints of a channel, which is created if it does not exist. */
export interface PrepareChannelRequest {
  /** With `true`, the new taints replace only those with the same keys, and the others stay. */
  keep_other_taints?: boolean;
  /** The key values of the channel. */
  key_values: KeyValues;
  /** The keys of taints to remove. The others stay. */
  remove_taints?: string[];
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** The new values of some keys. `null` removes a key. Keys that you leave out keep their values. */
  set?: Record<string, any>;
  /** The new taints, which replace all old ones. At most 32. */
  taints?: Taint[];
}

/** Why a request failed (RFC 9457), with a stable code and the facts that belong to it. */
export interface Problem extends Facts {
  /** The stable error code, to match on. */
  code: ErrorCode;
  /** What has happened this time, and what to do. */
  detail: string;
  /** Whether the same request may succeed later. */
  retryable: boolean;
  /** The HTTP status. */
  status: number;
  /** A short description, which is the same for every error with this code. */
  title: string;
  /** The path of the page that explains this code, on the same server. */
  type: string;
}

/** A provider at which people log in, without its secret. */
export interface Provider {
  /** The id under which it knows this cluster. */
  client_id: string;
  /** The claim with their groups. */
  groups_claim: string;
  /** Whether the cluster has a secret for this id. */
  has_secret: boolean;
  /** Its display name. */
  label: string;
  /** How long a login lasts, in ms. */
  lifetime_ms: number;
  /** Its name. */
  name: string;
  /** The claim with the name of a person. */
  name_claim: string;
  /** What a login asks for. */
  scopes: string[];
  /** The URL of its issuer. */
  url: string;
}

/** The providers at which people can log in. */
export interface ProviderList {
  /** By name. */
  providers: ProviderName[];
}

/** The public information about a provider. */
export interface ProviderName {
  /** Its display name. */
  label: string;
  /** Its name. */
  name: string;
}

/** Adds an issuer of signed tokens (JWT), or replaces it. */
export interface PutIssuerRequest {
  /** The claim `aud` that tokens for this cluster have. */
  audience: string;
  /** Its public keys (a JSON Web Key Set), instead of `keys_url`. */
  keys?: Record<string, any>;
  /** Where its public keys are. The servers read them there. */
  keys_url?: string;
  /** The claim `iss` of its tokens. */
  url: string;
}

/** Adds or replaces an identity provider (OpenID Connect). */
export interface PutProviderRequest {
  /** The id under which the provider knows this cluster. */
  client_id: string;
  /** The secret for this id, if the provider requires one. It cannot be retrieved again. */
  client_secret?: string;
  /** The claim with their groups, such as `realm_access.roles`. The default is `groups`. */
  groups_claim?: string;
  /** The display name of the provider. The default is its name. */
  label?: string;
  /** How long a login lasts, in ms. The default is 12 hours. */
  lifetime_ms?: number;
  /** The claim with the name of a person. The default is `email`. */
  name_claim?: string;
  /**
   * What a login asks for, besides `openid`. The default is `email` and `profile`, and `groups` if the provider
   * offers it.
   */
  scopes?: string[];
  /** The URL of its issuer. The server reads everything else from `/.well-known/openid-configuration` there. */
  url: string;
}

/**
 * What to find, in which order, and how much of it. All fields are optional. A result must meet all conditions that
 * you give.
 */
export interface Query {
  /** All of these must be true. */
  and?: Filter[];
  /** Whether to count all matches. */
  count?: boolean;
  /** Whether to say how the query was answered. */
  explain?: boolean;
  /** Only resources with these ids. At most 1000. */
  ids?: Id[];
  /** How many pairs the key values may have. Reserved pairs, whose keys start with `_`, are not counted. */
  key_count?: KeyCount;
  /**
   * The maximum number of results on a page. The default is 100, and the maximum is 1000. A larger number counts as
   * 1000.
   */
  limit?: Integer;
  /** Only rules and overrides that apply to these key values. */
  matching?: KeyValues;
  /** This must be false. */
  not?: Filter;
  /** At least one of these must be true. */
  or?: Filter[];
  /** The order: at most 8 keys. The id decides between equals. */
  order_by?: OrderBy[];
  /** The `next_page_token` of the previous page. The rest of the query must be the same. */
  page_token?: string;
  /**
   * Picks some of the matches, instead of `order_by` and `page_token`. `"random"` picks up to `limit` of them, all
   * with the same chance. `{"round_robin": {"cursor": …}}` picks the next one, or the next `limit` if the query has a
   * limit.
   */
  pick?: Pick;
  /**
   * Tests for the values of keys. All of them must be true. `_willow_<field>` stands for a field of the response,
   * such as `_willow_state` for the state of an item.
   */
  where?: Record<string, Tests>;
}

/** Queries the change journal. All fields are optional. */
export interface QueryChangesRequest {
  /** Only changes with smaller numbers. For the next page, this is the `next` of the last one. */
  before?: number;
  /**
   * Only changes of the resource with this id or name, and of what belongs to it. It may be deleted by now. Locks,
   * channels and schedules have no names.
   */
  id?: string;
  /** At most this many. The default is 20. */
  limit?: Integer;
  /** Only changes of this kind of resource. */
  of?: Changed;
  /** The `next_page_token` of the previous page. Only `limit` may differ from the request for that page. */
  page_token?: string;
  /** Only changes in the queue with this id or name. If it is isolated, only this finds its changes since then. */
  queue?: string;
}

/** Taints for all channels that match a query. */
export interface QueryTaints {
  /** Selects the channels. Absent for the whole queue. */
  query?: Query;
  /** Their taints. */
  taints: Taint[];
}

/** The taints that a queue has for queries. */
export interface QueryTaintsReply {
  /** The taints for each query. */
  query_taints: QueryTaints[];
}

/** A queue. */
export interface QueueInfo {
  /** How many channels it has. */
  channels: number;
  /** How many workers wait for an item. */
  consumers_waiting: number;
  /** How many items are in each state. */
  counts: ItemCounts;
  /** How many bytes of data its items and dead letters have. */
  data_bytes?: number;
  /** How many dead letters it has in memory. `records` counts the archived ones. */
  dead_letters: number;
  /** Options for items that do not set them. */
  defaults: ItemDefaults;
  /** How many results it has removed before their time, because of `max_bytes`. */
  evicted_results?: number;
  /** The bytes of their data, results and tracebacks. */
  finished_bytes?: number;
  /** The number of finished items that it keeps. */
  finished_items?: number;
  /** With 0, it has no history. Only in responses about a single queue. */
  history_bytes?: number;
  /** Its id. */
  id: Id;
  /** How long it keeps the records of finished jobs and of attempts, in ms. */
  keep_records_ms?: number;
  /** How long it keeps the data and results of finished items, in ms. */
  keep_results_ms?: number;
  /** Its labels. */
  key_values?: KeyValues;
  /** The maximum number of bytes of data in its items and dead letters. Absent if there is no such limit. */
  max_bytes?: number;
  /** The maximum number of dead letters that it keeps in memory. Older ones are archived. */
  max_dead_letters: number;
  /** The maximum number of items that it may hold. Absent if there is no such limit. */
  max_items?: number;
  /** The maximum number of bytes of its records. */
  max_record_bytes?: number;
  /** The keys that label its Prometheus metrics. */
  metric_keys?: string[];
  /** Its name. */
  name: string;
  /** What is enqueued when an item becomes a dead letter, unless the item or its task has a handler. */
  on_failure?: FailureHandler;
  /** Its pauses and drains. */
  pauses: StandingPause[];
  /** Its taints for queries. Only in responses about a single queue, and absent if there are none. */
  query_taints?: QueryTaints[];
  /** What its records hold. */
  records?: QueueRecords;
  /**
   * For an isolated queue: its last restore from a backup, or restart of its group with data loss. Only in the
   * response to `GET` on a single queue. The overview has this for the other queues.
   */
  restored?: Restored;
  /** Revision of its last change; also the `ETag`. */
  revision: number;
  /**
   * `startable` plus the items in flight: how many worker slots the queue can keep busy now. Autoscale on this
   * number. It is at least 1 for one to two minutes after an item has started, so that short jobs do not go
   * unnoticed. Present whenever `startable` is.
   */
  runnable?: number;
  /**
   * The name of its space. Only in lists that have queues of several spaces: those about all spaces, and those with
   * isolated queues.
   */
  space?: string;
  /**
   * How many items could start now if there were enough workers, given limits and pauses. Only in the response to
   * calls on a single queue. Absent if it cannot be counted, as may happen during a rolling upgrade.
   */
  startable?: number;
  /**
   * True if the backlog is too large to count for each request. Then `startable` and `runnable` may be up to 15 s
   * old, and may cover only a part of the backlog.
   */
  startable_is_estimate?: boolean;
  /** Its state. */
  state: QueueState;
}

/** Pauses, drains or resumes the whole queue, or the channels that match. */
export interface QueueActionRequest {
  /**
   * With `pause` or `drain`: it ends by itself after this time, in ms. If the same pause exists, this replaces its
   * end.
   */
  for_ms?: number;
  /**
   * Selects channels. Leave it out for the whole queue. Only the filter of the query matters here. A pause also
   * applies to channels that are created later. To end it, send the same query again.
   */
  query?: Query | string;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** Items of a queue that wait. */
export interface QueueOfCause {
  /** The name of the queue. */
  queue: string;
  /** How many of its items wait for this reason. */
  waiting: number;
}

/** What the records of a queue hold. */
export interface QueueRecords {
  /** How many dead letters are archived, because they exceed `max_dead_letters`. They can still be redriven. */
  archived_dead_letters?: number;
  /** The size of the records, in bytes. */
  bytes?: number;
  /** Only if a byte limit has shortened the retention: the records are complete for this long before now, in ms. */
  complete_for_ms?: number;
  /** How many dead letters the retention has removed since the queue was created. */
  discarded_dead_letters?: number;
  /** How many finished jobs have a record. */
  jobs?: number;
}

/** The state of a queue. */
export type QueueState = "active" | "paused" | "draining" | "deleting" | "unreachable";

/** The statistics of a queue. */
export interface QueueStats {
  /** Only if a byte limit has shortened the retention: the records are complete for this long before now, in ms. */
  complete_for_ms?: number;
  /** The groups, the largest first. */
  groups: StatsGroup[];
  /** How many attempts or jobs are in none of the listed groups. */
  others: number;
  /** The figures of everything that matches. */
  totals: Figures;
}

/** The sums of all queues. */
export interface QueueTotals {
  /** Workers that wait for items. */
  consumers_waiting: number;
  /** Items that had their last attempt, or expired, also the archived ones. */
  dead_letters: number;
  /** Items that are not due yet. */
  delayed: number;
  /** Items that workers hold. */
  in_flight: number;
  /** The number of queues. */
  total: number;
  /** Items that wait to be delivered. */
  waiting: number;
}

/** The rate limit and concurrency limit of an identity, per node. */
export interface Quotas {
  /** Concurrency limit: the maximum number of concurrent requests, including those that wait. */
  calls_at_once?: number;
  /** Rate limit: the maximum number of requests per second. */
  calls_per_second?: number;
}

/** It has no waiting items. */
export interface ReasonEmpty {
  reason: "empty";
}

/** Its items are delayed. */
export interface ReasonNotDue {
  /** The time until the first of them can be delivered, in ms. Willow checks the first 5,000. */
  due_in_ms: number;
  reason: "not_due";
}

/** It is paused. */
export interface ReasonPaused {
  /** The pauses. */
  pauses: PauseScope[];
  reason: "paused";
}

/** It has taints, so only workers that tolerate them get items. */
export interface ReasonTainted {
  /** The queries that match the channel and have taints. */
  by_query?: QueryTaints[];
  reason: "tainted";
  /** All of its taints, also those for queries. */
  taints: Taint[];
}

/** Some limits do not have enough capacity. */
export interface ReasonLimited {
  /** The limits. */
  denied_by: Blocking[];
  reason: "limited";
}

/** No waiting worker matches, by its query and its tolerations. */
export interface ReasonNoConsumerMatches {
  reason: "no_consumer_matches";
  /** How many workers wait for an item of this queue. */
  waiting: number;
}

/** Its items have unfinished dependencies. */
export interface ReasonAfter {
  /** Some of the dependencies, without their data. Empty if you may not see all items. */
  items: ItemInfo[];
  reason: "after";
}

/**
 * An item is in flight, and the next one waits until it is done, because they are updatable or processed in FIFO
 * order.
 */
export interface ReasonInFlight {
  /** The number. */
  items: number;
  reason: "in_flight";
}

/** A reason why workers get no items from a channel. */
export type Reason =
  | ReasonEmpty
  | ReasonNotDue
  | ReasonPaused
  | ReasonTainted
  | ReasonLimited
  | ReasonNoConsumerMatches
  | ReasonAfter
  | ReasonInFlight;

/** Dead letters were moved back to their channels. */
export interface RedriveReply {
  /**
   * How many matching dead letters stay, because a dependency has failed or was cancelled. Redrive the dependency
   * with them, or set `if_failed`. Absent if there are none, while `more` is true, and in a dry run.
   */
  blocked?: number;
  /** How many were moved. The count is final unless there is an `operation`. */
  items: number;
  /**
   * True if more dead letters may be moved. With an `operation`, the redrive continues in the background. Without
   * one, it has stopped at `max_items` or at a full queue: send the request again to move the rest.
   */
  more: boolean;
  /** The bulk operation that continues in the background. Get it to follow its progress. */
  operation?: Id;
}

/** Registers a worker, or renews its lease. */
export interface RegisterWorkerRequest {
  /** With `false`, the declaration is in force only if it was applied before. The default is `true`. */
  apply?: boolean;
  /** What its app declares. Send it first, and whenever the response has `"registered": false`. */
  declaration?: Declaration;
  /** How long it counts as alive without another request, in ms: 1000 to 600000. The default is 8000. */
  lease_ms?: number;
  /** Its name: the `consumer` of its dequeues. */
  name: string;
  /**
   * A hash of the declaration and the names of the tasks, which equal workers share. With it and without
   * `declaration`, list only the tasks that have running jobs. If the response has `"registered": false`, send it
   * again with the declaration and all tasks.
   */
  profile?: string;
  /** How many jobs it can run at once. */
  slots: number;
  /** The tasks that it runs. */
  tasks: WorkerTask[];
}

/** A live worker. */
export interface RegisteredWorker {
  /** The time since its registration, in ms. */
  age_ms: number;
  /** The name of its app. */
  app: string;
  /** How many it was running at its last heartbeat. */
  busy: number;
  /** Its id. */
  id: Id;
  /** Whether the declaration of this version is in force. */
  in_force: boolean;
  /** Its name. */
  name: string;
  /** The time since its last heartbeat, in ms. */
  seen_ago_ms: number;
  /** How many jobs it can run at once. */
  slots: number;
  /** The tasks that it runs. */
  tasks: WorkerTask[];
  /** The name of its version. */
  version: string;
}

/** Returns an isolated value to its hash partition. */
export interface RejoinValueRequest {
  /** The partition key with the value. */
  key_values: KeyValues;
  /** Idempotency key: a retry with the same id is not applied twice. */
  request_id?: string;
}

/** A hold was released. */
export interface ReleaseHoldReply {
  /** The amount it held. */
  amount: Integer;
}

/** Releases a hold. */
export interface ReleaseHoldRequest {
  /** Which hold. */
  hold: Id;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /**
   * With `signal`: the delay that the service has asked for, in ms. If it is down, limits a rate or accepts nothing
   * else, the bucket pauses for that long, but at most for an hour.
   */
  retry_after_ms?: number;
  /** The service that the work calls is `overloaded` or `down`. Adaptive limits follow this. */
  signal?: Signal;
  /**
   * With `signal`: the name of the rule, or of the shared limit, that it is for. By default, it is for every adaptive
   * rule that applies.
   */
  signal_rule?: string;
  /**
   * What the work has really used, such as `{"tokens": 212}`. The difference to its costs is refunded to, or charged
   * against, the windows in which it started. `weight` corrects the rules without a unit.
   */
  used?: Record<string, number>;
}

/** A lock was released. */
export interface ReleaseReply {
  /** How many more times you must release it until it is free. 0 if it is free now. */
  depth: number;
}

/** Removes all items of a queue, or those that match. */
export interface RemoveItemsRequest {
  /** Changes nothing. The response says how many items would be removed. */
  dry_run?: boolean;
  /**
   * Selects items by keys and fields. Leave it out for the whole queue. It can have only conditions. `ids` are those
   * of channels.
   */
  query?: Query | string;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** Items were removed. */
export interface RemovedReply {
  /** True if it has not finished within 2 s, and Willow removes more items in the background. */
  continuing: boolean;
  /** How many items were removed. The count is final unless `continuing` is true. */
  items: number;
  /** The bulk operation that continues in the background. Get it to follow its progress. */
  operation?: Id;
}

/** A lease was renewed. */
export interface RenewedReply {
  /** The time left until the lease expires, in ms. */
  expires_in_ms: number;
  /**
   * Whether others need the capacity that a hold or an item has borrowed (preemption). If so, save the work and
   * release it: the lease is not renewed beyond this time.
   */
  wanted_back?: boolean;
}

/** Items were brought forward. */
export interface RescheduleReply {
  /** True if it has not finished within 2 s, and more items follow in the background. */
  continuing: boolean;
  /** How many items. The count is final unless `continuing` is true. Items in flight do not count. */
  items: number;
  /** The bulk operation that continues in the background. Get it to follow its progress. */
  operation?: Id;
}

/** Brings items forward: one, all that match, or all of the queue. */
export interface RescheduleRequest {
  /** Changes nothing. The response says how many items would be brought forward. */
  dry_run?: boolean;
  /** Only this item. */
  item?: Id;
  /**
   * Selects items by keys and fields. Leave it out for the whole queue. It can have only conditions. `ids` are those
   * of channels.
   */
  query?: Query | string;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** Where to. */
  to: RescheduleTo;
}

/** Where items are brought forward to. */
export type RescheduleTo = "front" | "now";

/** Drops what operators have changed. Without `rule` and `queue`, this is everything. */
export interface ResetRequest {
  /** Only of the queue with this name, and of its schedules. */
  queue?: string;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** Only of the rule with this name. */
  rule?: string;
}

/** Returns buckets of an adaptive rule to the configured limit, and closes their circuit breakers. */
export interface ResetRuleRequest {
  /** One bucket: a value for each key for which the rule has `any`. By default, all buckets are reset. */
  key_values?: KeyValues;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** The outcomes for items of a source. */
export interface ResolveSourcesReply {
  /** One result for each item, in order. */
  results: SourceResult[];
}

/** Asks which items of a source were added, and closes the positions of the others. */
export interface ResolveSourcesRequest {
  /** 1 to 1000 items. */
  items: SentItem[];
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** A group that had lost its majority continues as a new one. */
export interface RestartedGroup {
  /** The old group, which no longer exists. */
  group: number;
  /** The group that has its spaces now. */
  new_group: number;
  /** The node whose replica was used. */
  node: number;
}

/** One line of the response to a restore. It has one of these fields. The last line has `restored` or `error`. */
export interface RestoreEvent {
  /** The restore has failed, and nothing of the space is left. */
  error?: Problem;
  /** What the restore does or waits for, as text for people. It is repeated every second. */
  progress?: string;
  /** The space can be used. */
  restored?: RestoredSpace;
}

/** A restore of a space, or of its whole cluster. */
export interface Restored {
  /** The time of the space in the backup, in ms since the Unix epoch. Changes after it were lost. */
  as_of_ms: number;
  /** The revision with which the space continued. Each restore has a greater one. */
  revision: number;
}

/** A space that was restored. */
export interface RestoredSpace {
  /**
   * The time since the last change that the backup has, in ms. With partitions or isolated queues, the longest one.
   */
  age_ms?: number;
  /** The id of the backup, if it came from the server's backup storage. */
  backup?: string;
  /** Its Raft group. */
  group: number;
  /** Its name. */
  name: string;
  /** How it differs from the space in the backup: other nodes, fewer replicas, other names, or missing data. */
  notes?: string[];
  /** Its number. */
  number: number;
  /** Everything that comes from the backup has a lower revision, and every later change a higher one. */
  revision?: number;
}

/** What a node does in a group. */
export type NodeRole = "leader" | "follower" | "candidate" | "learner";

/** A named cursor. */
export interface RoundRobin {
  /**
   * Its name. Each queue has its own cursors, and queries with different conditions have their own positions. 1 to
   * 128 bytes.
   */
  cursor: string;
}

/** A rule: a concurrency limit, or a rate limit if it has a window. */
export interface Rule {
  /**
   * Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`, and has a circuit
   * breaker. An adaptive rate limit is always paced.
   */
  adaptive?: boolean;
  /** A date on which its calendar period starts. */
  anchor_date?: string;
  /**
   * How many of its buckets count work in progress. When you read a rate limit, this is at least the number of
   * buckets with usage in its window, including those of its overrides.
   */
  buckets: number;
  /** With pacing: how much may start at once after a quiet time. The default is 1. It implies `pace`. */
  burst?: number;
  /** What an app declares, if it owns the rule. */
  declared?: RuleDeclaration;
  /** The calendar period that is the window, instead of `per_ms`. */
  each?: CalendarPeriod;
  /** Its id. */
  id: Id;
  /** The key values of the counters that it applies to. */
  key_values: KeyValues;
  /** The limit of each bucket. */
  limit: Limit;
  /**
   * Only when a rule is created or changed: the isolated queues of this space that it would apply to. They have their
   * own rules, so this has no effect on them. At most 100.
   */
  missed_queues?: string[];
  /** Whether it refuses requests. */
  mode: RuleMode;
  /** Its name. */
  name: string;
  /** How many overrides it has. */
  overrides: number;
  /** A rate limit spreads its starts evenly over its window. */
  pace?: boolean;
  /**
   * The length of its sliding window, in ms, if it is a rate limit. The limit then counts what starts within any
   * interval of this length.
   */
  per_ms?: number;
  /** Revision of its last change; also the `ETag`. */
  revision: number;
  /** How many requests it would have refused while it was in the mode `shadow`. */
  shadow_denials: number;
  /** Whether it is a shared limit of tasks. Then all queues count in the same buckets. */
  shared?: boolean;
  /** The name of its space. Only in responses about all spaces. */
  space?: string;
  /** Whether it is active. */
  state: RuleState;
  /** The time zone of `each`. */
  time_zone?: string;
  /** The unit that the rule counts. Absent if it counts weights and amounts. */
  unit?: string;
}

/** What an app declares of a rule. */
export interface RuleDeclaration {
  /** The name of the app. */
  app: string;
  /** The declared limit. Absent if the app no longer declares the rule. */
  limit?: Limit;
  /** Whether an operator has changed the rule. That wins until the app is reset. */
  overridden: boolean;
}

/** Whether a rule applies, and why. */
export interface RuleExplanation {
  /** If the rule does not apply: the key that is missing or has another value. */
  key?: string;
  /** Its key values. */
  key_values: KeyValues;
  /** If the rule applies: its limit, or the limits of the overrides that replace it. */
  limits?: LimitExplanation[];
  /** Whether it refuses requests. */
  mode: RuleMode;
  /** Its name. */
  name: string;
  /** Its id. Absent for a rule that you only try out. */
  rule?: Id;
  /** The result. */
  verdict: Verdict;
}

/** Whether a rule refuses requests. */
export type RuleMode = "enforce" | "shadow";

/** The state of a rule or an override. */
export type RuleState = "counting" | "active" | "deleting";

/** The progress of a move. */
export interface Scaling {
  /** How much is done, from 0 to 99. */
  percent: number;
}

/** The schedule of a recurring item. */
export interface Schedule {
  /** The id of the item's channel. */
  channel: Id;
  /** When the item is added. */
  cron: string[];
  /** What an app declares, if it owns the schedule. */
  declared?: ScheduleDeclaration;
  /** What happens if the cluster was unavailable at a due time. */
  if_missed: IfMissed;
  /** Present if a due time is skipped while the previous item is waiting or running. */
  if_overlapping?: IfOverlapping;
  /** The item. */
  item: NewItem;
  /** The key values of the item. Each channel has at most one schedule. */
  key_values: KeyValues;
  /** What happened at the last due time. */
  last?: LastDue;
  /** When the item is added next, in this time zone. Absent if the expressions match no time in the coming years. */
  next_at?: string;
  /** Whether its due times are skipped. */
  paused?: boolean;
  /** The revision of its last change. */
  revision: number;
  /** The time zone of these expressions. */
  time_zone: string;
}

/** Names the schedule of a recurring item. */
export interface ScheduleActionRequest {
  /** The key values of the item. */
  key_values: KeyValues;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** What an app declares of a schedule. */
export interface ScheduleDeclaration {
  /** The name of the app. */
  app: string;
  /** The declared expressions. */
  cron: string[];
  /** Whether an operator has changed the schedule. That wins until the app is reset. */
  overridden: boolean;
  /** Their time zone. */
  time_zone: string;
}

/**
 * How far the nodes are with removing deleted data from their disks. Scrubs are numbered, and each includes all
 * earlier ones.
 */
export interface Scrub {
  /** The last scrub that all nodes are known to have finished. 0 while a node does not respond. */
  done: number;
  /** All nodes of the cluster. */
  nodes: NodeScrub[];
  /** The number of the last scrub that was requested. 0 if there is none. */
  requested: Integer;
  /** The time until the last scrub is due, in ms. Absent if it is due. */
  starts_in_ms?: number;
}

/** Seals an item group. */
export interface SealItemGroupRequest {
  /** The key values of the group. */
  key_values: KeyValues;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** If you give it, the group must have exactly so many members. So a refused item cannot go unnoticed. */
  total?: number;
}

/** An item of a source, as it was sent. */
export interface SentItem {
  /** Its `source_id`. */
  id?: string;
  /** The name of its source. */
  name: string;
  /** Its position in the source. */
  position: number;
}

/** A session, as its owner sees it. */
export interface Session {
  /** The time left until its lease expires, in ms. */
  expires_in_ms: number;
  /** The secret that identifies it. */
  session: SessionId;
}

/**
 * The secret that identifies a session. Any client that knows it can use the locks of the session, so debug output
 * hides it.
 */
export type SessionId = Id;

/**
 * The body of `heartbeat` and `end` of a session. The id is secret, so it is not part of the path: the logs of
 * proxies contain paths.
 */
export interface SessionRequest {
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** Which session. */
  session: SessionId;
}

/**
 * Sets a counter without checking any limit. This is for repairs. The part that belongs to holds and to items in
 * flight stays.
 */
export interface SetCounterRequest {
  /** The new amount, without holds and items in flight. With 0, the counter is removed, unless it has such parts. */
  amount: Integer;
  /** Which counter. */
  key_values: KeyValues;
  /**
   * With `true`, the counter stays as it is, and `amount` is what has started in the windows that count only these
   * key values. So 0 resets the quota of a customer.
   */
  only_begun?: boolean;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** With `only_begun`: sets the windows that count this unit, instead of those without one. */
  unit?: string;
}

/** Partitions a space, or raises the number of its partitions. */
export interface SetPartitionsRequest {
  /**
   * The partition key. Every lock, counter and item of the space must have it. It cannot change, and is needed only
   * the first time.
   */
  key?: string;
  /** The number of hash partitions. It can only grow. */
  partitions: number;
  /** Idempotency key: a retry with the same id is not applied twice. */
  request_id?: string;
}

/** Adds an item on a cron schedule. */
export interface SetScheduleRequest {
  /**
   * When it is added: 1 to 8 cron expressions with the fields minute, hour, day of the month, month and day of the
   * week. A field for seconds may come first.
   */
  cron: string[];
  /** What happens if the cluster was unavailable at a due time. The default is `add_one`. */
  if_missed?: IfMissed;
  /** What happens if the previous item is still waiting or running. The default is `enqueue`. */
  if_overlapping?: IfOverlapping;
  /** The item. Each time, it is added as by `POST /v1/queues/{queue}/items`. It cannot have an `idempotency_key`. */
  item: NewItem;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** The time zone of these expressions, by its IANA name. The default is `UTC`. */
  time_zone?: string;
}

/** What to do with a delivery. */
export type SettleAction = "ack" | "nack" | "release" | "extend" | "snooze" | "decline";

/** The outcomes of the deliveries, and the next items. */
export interface SettleReply {
  /** The next items. If there are none, call `dequeue`, which can wait for some. */
  next: Delivery[];
  /** One for each delivery, in order. */
  results: SettleResult[];
}

/** Settles several deliveries, and takes the next items in the same request. */
export interface SettleRequest {
  /** 1 to 1000 deliveries. */
  items: Settlement[];
  /**
   * What to take afterwards. The request never waits for the next items, because you must know at once whether you
   * have settled the others. So `wait_ms` is not allowed here.
   */
  next?: DequeueRequest;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** The outcome of one delivery. It has either `status` or `error`. */
export interface SettleResult {
  /** With `retry`: the retry delay, in ms. */
  delay_ms?: number;
  /** Why nothing happened. */
  error?: Problem;
  /** With `extended`: the time left until the lease expires, in ms. */
  expires_in_ms?: number;
  /** The item. */
  item: Id;
  /** With `snoozed`: whether a pause for `pause_key` is in force. It is not if the queue has too many pauses. */
  paused?: boolean;
  /** With `snoozed`: the settlement had a `signal`, but no adaptive limit has heeded it. */
  signal_ignored?: boolean;
  /** What happened. */
  status?: SettleStatus;
  /** With `extended`: whether a newer item waits in its place. Then you may stop early. */
  superseded?: boolean;
  /**
   * With `extended`: whether others need the capacity that it has borrowed (preemption). If so, save the work and
   * return the item: its lease is not renewed beyond this time.
   */
  wanted_back?: boolean;
}

/** The outcome of a delivery. */
export type SettleStatus =
  | "done"
  | "again"
  | "retry"
  | "dead_letter"
  | "superseded"
  | "released"
  | "extended"
  | "cancelled"
  | "snoozed";

/** What to do with one delivery. */
export interface Settlement {
  /** What to do with it. */
  action: SettleAction;
  /** With `ack`: the item is delivered again after this delay, in ms. Earlier failures no longer count. */
  again_in_ms?: number;
  /** State for the next attempt: any JSON of at most 64 KiB. It replaces the last one. Not with `ack`. */
  checkpoint?: any;
  /**
   * With `nack`: the retry delay, in ms. It replaces the backoff. With `snooze`: the delay. It is required unless
   * there is a `signal`, which makes it `retry_after_ms` or 1 s by default.
   */
  delay_ms?: number;
  /** With `nack`: the item is not retried, and is dead-lettered immediately. */
  give_up?: boolean;
  /**
   * With `decline`: the input is invalid for a task with this `schema`. Unless another version may accept it, the job
   * is dead-lettered.
   */
  input_schema?: string;
  /** The item. */
  item: Id;
  /** With `extend`: the new lease, in ms from now. By default, it is as long as the lease was. */
  lease_ms?: number;
  /** The lease token of the delivery. */
  lease_token: LeaseToken;
  /**
   * With `ack` or `nack`: what the attempt has logged, at most 64 KiB of UTF-8. Send the end of a longer log. The
   * queue keeps it with the record of the attempt.
   */
  logs?: string;
  /**
   * With `ack` or `nack`: the result of the work, any JSON of at most 1 MiB. The queue keeps it for its
   * `keep_results_ms`.
   */
  output?: any;
  /**
   * With `snooze`: a key of the item, such as `tenant`. All items of the queue with the same value are paused for
   * `delay_ms`, too.
   */
  pause_key?: string;
  /** With `nack`: its new position in the channel. It replaces `retry_position`. */
  position?: Position;
  /**
   * The progress of the work, as human-readable text, such as `40%`, or a link to its log. At most 256 bytes. The
   * next attempt gets it.
   */
  progress?: string;
  /** With `nack` or `decline`: why. Willow stores this text with the item. At most 256 bytes. */
  reason?: string;
  /**
   * With `signal`: the delay that the service has asked for, in ms. If it is down, limits a rate or accepts nothing
   * else, the bucket pauses for that long, but at most for an hour.
   */
  retry_after_ms?: number;
  /**
   * With `snooze`, `nack`, `release` or `ack`: the service that the work calls is `overloaded` or `down`. Adaptive
   * limits follow this.
   */
  signal?: Signal;
  /**
   * With `signal`: the name of the rule, or of the shared limit, that it is for. By default, it is for every adaptive
   * rule that applies.
   */
  signal_rule?: string;
  /** With `nack`: the stack trace or the last lines of the log. At most 16 KiB. */
  traceback?: string;
  /** With `release`: the work has not started, so rate limits do not count this delivery. */
  unstarted?: boolean;
  /**
   * What the work has really used, such as `{"tokens": 212}`. The difference to its costs is refunded to, or charged
   * against, the windows in which it started. `weight` corrects the rules without a unit. Not with `extend` or
   * `unstarted`.
   */
  used?: Record<string, number>;
}

/** What work reports of the service that it calls. */
export type Signal = "overloaded" | "down";

/** The outcome for one item of a source. */
export interface SourceResult {
  /** The last position of its source. New items need higher ones. */
  last_position: number;
  /** Whether it was added. */
  status: SourceStatus;
}

/** Whether an item of a source was added. */
export type SourceStatus = "added" | "not_added" | "forgotten";

/** A space. */
export interface Space {
  /** The worst availability among its Raft group and those of its partitions. Present when you get or list spaces. */
  availability?: Availability;
  /**
   * The bytes of data in the items and dead letters of its queues. An isolated queue counts in its own space. Absent
   * if the space cannot be read now, or if you may neither manage spaces nor read all its queues.
   */
  data_bytes?: number;
  /** The Raft group that has its data. */
  group: number;
  /** The limit on `data_bytes`. Absent if there is none, or if `data_bytes` is absent. */
  max_bytes?: number;
  /** The new group that its data is moving to. Absent if it is not moving. */
  moving_to?: number;
  /** Its name. */
  name: string;
  /** Its number. No other space ever gets the same. */
  number: number;
  /** Its partition key. Absent if it is not partitioned. */
  partition_by?: string;
  /** The number of its hash partitions. */
  partitions?: number;
  /** The queue for which the space was made, when it was isolated. */
  queue?: string;
  /** The space that the queue comes from. Requests that name the queue there are forwarded. */
  queue_from?: string;
  /** Present while its data moves to other partitions or nodes. */
  scaling?: Scaling;
  /** Its state. */
  state: SpaceState;
}

/** The state of a space. */
export type SpaceState = "creating" | "active" | "deleting";

/** All spaces, or a page of them. */
export interface SpaceList {
  /** Send this token to get the next page. It is absent if there are no more spaces. */
  next_page_token?: string;
  /** By name. `default` always exists. */
  spaces: Space[];
}

/** A pause or a drain of a queue. */
export interface StandingPause {
  /** When it ends by itself, such as `2026-12-24T08:00:00Z`. */
  ends_at?: string;
  /** What stops. */
  kind: PauseKind;
  /** The channels that it applies to. Absent for the whole queue. */
  query?: Query;
}

/** When a worker gets an item, in ms from now. */
export interface StartEstimate {
  /** The start of a range in which about four out of five items start. */
  earliest_in_ms: number;
  /** The end of this range. */
  latest_in_ms: number;
  /** The median: the item is as likely to start before this as after it. */
  likely_in_ms: number;
}

/** Attempts or jobs with the same values. */
export interface StatsGroup {
  /** With `step_ms`: the steps that are not empty, oldest first. */
  steps?: StatsStep[];
  /** Its figures over the whole time. */
  totals: Figures;
  /** The values by key. Keys that the group does not have are left out. */
  values: Record<string, any>;
}

/** What statistics count. */
export type StatsOf = "attempts" | "jobs";

/** Counts attempts or jobs by the values of some keys, and computes percentiles of their wait and run times. */
export interface StatsRequest {
  /**
   * Up to 4 keys or fields. Rows with the same values are in the same group. A field is written like `_willow_error`.
   */
  group_by?: string[];
  /** The maximum number of groups in the response. The default is 100. */
  limit?: Integer;
  /** Whether to count attempts, which is the default, or jobs. */
  of?: StatsOf;
  /** What to count. Leave it out for everything. It can have only conditions. */
  query?: Query | string;
  /** Only what has ended within this time, in ms. Leave it out for the whole retention. */
  since_ms?: number;
  /**
   * Also divides each group into steps of this length, in ms, aligned to the Unix epoch. It needs `since_ms`, which
   * can cover at most 1000 steps.
   */
  step_ms?: number;
}

/** One time step of a group. */
export interface StatsStep {
  /** The figures of what has ended in it. */
  figures: Figures;
  /** Its start, in ms since the Unix epoch. */
  start_ms: number;
}

/** A backup in the storage. */
export interface StoredBackup {
  /** The id of the cluster that wrote it, in hexadecimal. */
  cluster: string;
  /** False if it lacks spaces or partitions that were unavailable. */
  complete: boolean;
  /** Whether a key is needed to read it. */
  encrypted?: boolean;
  /** Its id. */
  id: string;
  /** The names of the spaces and partitions that it lacks. */
  missing?: string[];
  /** Why its description cannot be read. Then the sizes are absent. */
  problem?: string;
  /** About the size of the backup as a file. */
  size_bytes?: number;
  /** The size of the objects that it uses. Other backups share most of them. */
  stored_bytes?: number;
  /** When it began. It has everything that was acknowledged before. */
  time_ms: number;
}

/** The backups in the storage of the servers. */
export interface StoredBackups {
  /** Those of all clusters that use the location, oldest first. */
  backups: StoredBackup[];
  /** The directory, or the URL of the bucket. */
  location: string;
}

/** A mark on a channel. Only workers that tolerate it get items from this channel. */
export interface Taint {
  /** What it does. */
  effect: TaintEffect;
  /** Its key. 1 to 256 bytes. */
  key: string;
  /** Its value. The default is an empty value. */
  value?: string;
}

/** The taints for a query were changed. */
export interface TaintChannelsReply {
  /**
   * Keys in the query that no channel of the queue has yet. Check their spelling. At most 8 keys of a query are
   * checked.
   */
  unknown_keys?: string[];
}

/** Replaces the taints for all channels that match a query, also for those that are created later. */
export interface TaintChannelsRequest {
  /** With `true`, the new taints replace only those with the same keys, and the others stay. */
  keep_others?: boolean;
  /** Selects channels by conditions on their keys and metadata. Leave it out for the whole queue. */
  query?: Query | string;
  /** The keys of taints to remove. The others stay. */
  remove?: string[];
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** The new taints, which replace those for the same query. At most 32. An empty list removes the old ones. */
  taints: Taint[];
}

/** What a taint does. */
export type TaintEffect = "NoSchedule";

/** What other versions have declared of a task. */
export interface TaskAdvice {
  /** Its other names and queues that have unfinished jobs. Run those, too. */
  also_run?: TaskName[];
  /** Fields that only other versions know. Decline a job that has one, unless the job lists its own `fields`. */
  other_fields?: string[];
  /** The name of its queue. */
  queue: string;
  /** Its name. */
  task: string;
}

/** A task in a queue. */
export interface TaskName {
  /** The name of the queue. */
  queue: string;
  /** The name of the task. */
  task: string;
}

/** Tests for the value of one key. All of them must be true. */
export interface Tests {
  /** The value is equal. Numbers are equal if their mathematical values are: `4` equals `{"u8": 4}`. */
  eq?: any;
  /** `true` if the key must exist, `false` if it must not. */
  exists?: boolean;
  /** The value is of the same class, and greater. */
  gt?: any;
  /** The value is of the same class, and greater or equal. */
  gte?: any;
  /** The value is equal to one of these. */
  in?: any[];
  /** `true` if the value must be the wildcard `any` itself, `false` if it must not. */
  is_any?: boolean;
  /** The value is of the same class, and less. */
  lt?: any;
  /** The value is of the same class, and less or equal. */
  lte?: any;
  /** The key exists, and its value is not equal. */
  ne?: any;
  /** The value is a string that starts with this. */
  prefix?: string;
  /** The value has one of these types. */
  types?: ValueType[];
}

/** A token, without its secret. */
export interface TokenInfo {
  /** How old it is, in ms. */
  age_ms: number;
  /** When it expires, in ms. Absent if it does not. */
  expires_in_ms?: number;
  /**
   * How long ago it was used, in ms. There may have been more uses in the hour after that. Absent if it never was.
   */
  last_used_ago_ms?: number;
}

/** Selects taints that a worker tolerates, as in Kubernetes. */
export interface Toleration {
  /** The effect of the taint. Without it, every effect is tolerated. */
  effect?: TaintEffect;
  /** The key of the taint. Without it, every key is tolerated. Then the operator must be `Exists`. */
  key?: string;
  /** How values are compared. The default is `Equal`. */
  operator?: TolerationOperator;
  /** The value for `Equal`. The default is an empty value. */
  value?: string;
}

/** How a toleration's value compares. */
export type TolerationOperator = "Equal" | "Exists";

/** The values that cause the most load. */
export interface TopValues {
  /** Those with the most operations or the most items, in the order of their operations. */
  values: ValueLoad[];
}

/**
 * The aborted transfers of a space. Their values have stayed where they were. Willow retries a move until it is done
 * or taken back.
 */
export interface TransferAborts {
  /** How many transfers were aborted. */
  count: number;
  /** Why the last one was aborted. The text is for people, and may change. */
  reason: string;
  /** The index of the partition that should have received them. */
  receiver: number;
  /** The index of the partition that should have sent values in the last one. */
  sender: number;
}

/** Makes another node the leader of a group. */
export interface TransferLeaderRequest {
  /** The new leader. It must be a voter in the group. */
  node: number;
}

/** Why the start of an item cannot be estimated. */
export interface UnknownStart {
  /** The reason as a human-readable phrase. */
  detail: string;
  /**
   * `not_waiting`, `no_history`, `paused`, `no_worker`, `after_others`, `held_back` or `too_far`. Later versions may
   * have more.
   */
  reason: string;
}

/** A rule to try out. */
export interface UnsavedRule {
  /** Its calendar window, instead of `per_ms`, in UTC. */
  each?: CalendarPeriod;
  /** The key values of the counters that it applies to. */
  key_values: KeyValues;
  /** The limit of each bucket. */
  limit: Limit;
  /** Whether it refuses requests. The default is `enforce`. */
  mode?: RuleMode;
  /** Its name. */
  name: string;
  /**
   * The length of its window, in ms. A new rule counts from zero. If there is a stored rule with this name and these
   * key values, the response is as if that rule were changed: leave this out to keep its window, and 0 removes it.
   */
  per_ms?: number;
  /** The unit that it counts. By default, this is that of the stored rule that it replaces, or none. */
  unit?: string;
}

/** Waiting and delayed jobs that no live worker can run. */
export interface UnservedJobs {
  /** Their number. */
  jobs: number;
  /** The name of their queue. */
  queue: string;
  /** Why, as text for people. */
  reason: string;
  /** Their task. Absent for the sum of further tasks. */
  task?: string;
}

/** Changes an identity. Omitted fields are unchanged. */
export interface UpdateIdentityRequest {
  /** Names of client certificates. This replaces all of them. */
  certificates?: string[];
  /** Signed tokens that authenticate this identity. This replaces all of them. */
  claims?: Claims[];
  /** What it may do. This replaces all of its grants. */
  grants?: Grant[];
  /** Its quotas. */
  quotas?: Quotas;
  /** Whether to revoke all of its tokens now. */
  revoke_tokens?: boolean;
}

/** Replaces an override's limit, and its name if given. */
export interface UpdateOverrideRequest {
  /** The anchor date. It cannot change, so if you give it, it must be the current one. */
  anchor_date?: string;
  /** What a share guarantees from now on. Leave it out to keep the old value. */
  guarantee?: number;
  /** Must be the key values of the override, because these never change. */
  key_values?: KeyValues;
  /** New limit. For a share, it is `"unlimited"`. */
  limit: Limit;
  /** The new name. Leave it out to keep the old one. */
  name?: string;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** Replaces all settings of a queue. Those that you leave out get their default. */
export interface UpdateQueueRequest {
  /** Options for items that do not set them. */
  defaults?: ItemDefaults;
  /**
   * With 0, the queue has no history, and does not count its activity. If you leave it out, it stays as it is,
   * because older clients do not know it.
   */
  history_bytes?: number;
  /** How long records are kept, in ms. With 0, there are none. If you leave it out, it stays as it is. */
  keep_records_ms?: number;
  /**
   * How long the data and results of finished items are kept, in ms. If you leave it out, it stays as it is, because
   * older clients do not know it.
   */
  keep_results_ms?: number;
  /**
   * Backpressure: the maximum number of bytes of data in its items and dead letters, or `"unlimited"`. If you leave
   * it out, it stays as it is, because older clients do not know it.
   */
  max_bytes?: Limit;
  /**
   * The maximum number of dead letters that it keeps in memory. The oldest beyond it are archived in its records.
   * With access control, these are the oldest of the identity that has added the most. The default is 10,000.
   */
  max_dead_letters?: number;
  /**
   * Backpressure: the maximum number of items that it may hold (waiting, delayed and in flight), or `"unlimited"`,
   * which is the default.
   */
  max_items?: Limit;
  /** The maximum number of bytes of its records. 0 restores the default. If you leave it out, it stays as it is. */
  max_record_bytes?: number;
  /** Up to 3 keys that label its Prometheus metrics. If you leave it out, they stay as they are. */
  metric_keys?: string[];
  /**
   * What is enqueued when an item becomes a dead letter, unless the item or its task has a handler. If you leave it
   * out, it stays. `{}` removes it.
   */
  on_failure?: FailureHandler;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
}

/** Replaces a rule's limit and mode, and its name if given. */
export interface UpdateRuleRequest {
  /**
   * Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`, and has a circuit
   * breaker. An adaptive rate limit is always paced. Leave it out to keep the setting.
   */
  adaptive?: boolean;
  /** The anchor date. It cannot change, so if you give it, it must be the current one. */
  anchor_date?: string;
  /** With pacing: how much may start at once after a quiet time. The default is 1. It implies `pace`. */
  burst?: number;
  /** New calendar window, instead of `per_ms`. */
  each?: CalendarPeriod;
  /** Must be the key values of the rule, because these never change. */
  key_values?: KeyValues;
  /** New limit. */
  limit: Limit;
  /** New mode. */
  mode: RuleMode;
  /** The new name. Leave it out to keep the old one. */
  name?: string;
  /** A rate limit spreads its starts evenly over its window. Leave it out to keep the setting. */
  pace?: boolean;
  /** New length of the window, in ms. Leave it out to keep the old one. 0 removes the window. */
  per_ms?: number;
  /**
   * Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
   * Key` does the same.
   */
  request_id?: string;
  /** The new time zone of the calendar, such as `Europe/Berlin`. Leave it out to keep the old one. */
  time_zone?: string;
  /** The unit. It cannot change, so if you give it, it must be the current one. */
  unit?: string;
}

/** Whether a fencing token is valid. */
export interface ValidateReply {
  /** If it is valid: the time left until the holder's lease expires, in ms. */
  expires_in_ms?: number;
  /** The newest token of this lock. Absent if the lock is not in use. */
  newest_token?: number;
  /**
   * True if the lock is held with this token now. In any case, the resource must refuse a token that is smaller than
   * one it has seen before, because a lease alone does not guarantee mutual exclusion.
   */
  valid: boolean;
}

/** Asks whether a fencing token is valid. This renews nothing. */
export interface ValidateRequest {
  /** The token that a client has presented to the protected resource. */
  token: number;
}

/** A value that names its type. */
export interface TypedValue {
  any?: true;
  bool?: boolean;
  f32?: number;
  f64?: number;
  i16?: number;
  i32?: number;
  i64?: Integer;
  i8?: number;
  string?: string;
  u16?: number;
  u32?: number;
  u64?: Integer;
  u8?: number;
}

/**
 * A typed value. A string, integer, float and boolean stand for `string`, `i64`, `f64` and `bool`; `{"u8": 7}` names
 * another type; `{"any": true}` is the wildcard, which only patterns may have. A value is its type and its data:
 * `{"u8": 4}` and `4` are different values.
 */
export type Value = string | boolean | Integer | number | TypedValue;

/** The load of one value. With more than 512 active values in its partition, the numbers are lower bounds. */
export interface ValueLoad {
  /** Whether it is isolated. */
  isolated: boolean;
  /** Its unfinished items in all queues. */
  items: number;
  /** The partition key with the value. */
  key_values: KeyValues;
  /** Its writes in the last 15 to 30 seconds, scaled to a minute. Each item of a batch counts. */
  operations_per_minute: number;
  /** The index of its partition. */
  partition: number;
}

/** A type of values. */
export type ValueType =
  | "bool"
  | "u8"
  | "u16"
  | "u32"
  | "u64"
  | "i8"
  | "i16"
  | "i32"
  | "i64"
  | "f32"
  | "f64"
  | "string"
  | "any";

/** Whether a rule applies. */
export type Verdict = "matched" | "missing_key" | "value_differs";

/** A channel with items that wait. */
export interface WaitingChannel {
  /** Its id. */
  channel: Id;
  /** Its key values. */
  key_values: KeyValues;
  /** The name of its queue. */
  queue: string;
  /** How long its next item has been due, in ms. */
  waits_ms: number;
}

/** A worker that waits for items of a queue. */
export interface WaitingConsumer {
  /** The name that it gave. */
  consumer?: string;
  /** The time left until it stops waiting, in ms. */
  ends_in_ms: number;
  /** How many items it takes at most. */
  max_items: number;
  /** The query for the channels that it wants items of. Empty if it takes all. */
  query: string;
  /** How long it has waited, in ms. */
  waits_ms: number;
}

/** The deliveries that have ended. */
export interface WatchReply {
  /**
   * Those of them that are cancelled, and still count under the limits. Stop their work, and only then settle them.
   * Do not extend them meanwhile, because this ends them, too.
   */
  cancelled: Id[];
  /**
   * The items whose deliveries are cancelled, or no longer valid. It is empty if there were none within `wait_ms`.
   */
  ended: Id[];
}

/** Waits until one of some deliveries is cancelled, or no longer valid. */
export interface WatchRequest {
  /** 1 to 1000 deliveries. */
  items: Delivered[];
  /** The long-poll timeout, in ms, at most 60000. With 0, the default, the request does not wait. */
  wait_ms?: number;
}

/** A key whose values take turns, some of them more than one in a row (weighted fair queuing). */
export interface WeightedFair {
  /** The key, or `metadata.` and a metadata key. */
  key: string;
  /** Values that have more than one turn in a row. At most 100. */
  weights?: FairWeight[];
}

/** A limitation of a simulation. */
export interface WhatIfGap {
  /** The reason as a human-readable phrase. */
  detail: string;
  /**
   * `short_history`, `poor_fit`, `rule_unused`, `too_much`, `other_users`, `places`, `queries`, `options`,
   * `durations`, `cancelled` or `not_in_history`. Later versions may have more.
   */
  reason: string;
}

/** Work with the same values. */
export interface WhatIfGroup {
  /** The same work, simulated with the changes. */
  changed: WhatIfWaits;
  /** The number of attempts. */
  count: number;
  /** What really happened. */
  real: WhatIfWaits;
  /** The same work, simulated without the changes. The closer this is to `real`, the more you can trust `changed`. */
  unchanged: WhatIfWaits;
  /** The values by key. Keys that the work does not have are left out. */
  values: Record<string, any>;
}

/** Another limit of a rule, or of one of its overrides. */
export interface WhatIfLimit {
  /** The limit of each bucket. A window stays as it is. */
  limit: Limit;
  /** The name or id of the override. */
  override?: string;
  /** The name or id of the rule. */
  rule: string;
}

/** A queue that was simulated. */
export interface WhatIfQueue {
  /** The same with the changes. */
  changed_places: number;
  /** Its name. */
  name: string;
  /** The number of slots of its workers, as far as it was observed. */
  places: number;
}

/** The actual and the simulated wait times. */
export interface WhatIfReply {
  /** The limitations of the simulation, the most important first. */
  gaps: WhatIfGap[];
  /** The keys of the groups. */
  group_by: string[];
  /** At most 100 groups. Those that change most come first. */
  groups: WhatIfGroup[];
  /** The queues that were simulated. */
  queues: WhatIfQueue[];
  /** How far the response reaches back, in ms. */
  since_ms: number;
  /** All work. */
  total: WhatIfGroup;
}

/** Simulates past wait times with other limits, shares or workers. */
export interface WhatIfRequest {
  /** Work with the same values of these keys is one group. By default, these are the keys of the changed rules. */
  group_by?: string[];
  /** Other limits. */
  limits?: WhatIfLimit[];
  /**
   * The name or id of the queue. Without it, the simulation covers the queues whose history has work under the
   * changed rules.
   */
  queue?: string;
  /** Other shares. */
  shares?: WhatIfShare[];
  /** From when, in ms before now. By default, as far as the history reaches. */
  since_ms?: number;
  /** More or fewer workers. This needs `queue`. */
  workers?: WhatIfWorkers[];
}

/** A new share of a rule, or another guarantee for one that exists. */
export interface WhatIfShare {
  /** How much of the limit is guaranteed. 0 removes the share. */
  guarantee: number;
  /** Whose share it is. The keys of the rule can be left out. */
  key_values: KeyValues;
  /** The name or id of the rule. */
  rule: string;
}

/** How long some work waited, in ms. Work that has not started counts with its wait until now. */
export interface WhatIfWaits {
  /** The longest wait. */
  max_ms: number;
  /** The average. */
  mean_ms: number;
  /** The median. */
  median_ms: number;
  /** The 90th percentile. */
  p90_ms: number;
  /** How many have not started yet. */
  still_waiting: number;
}

/**
 * A different number of worker slots. A worker has a slot for each item that it can have at the same time. Give
 * either `add` or `places`.
 */
export interface WhatIfWorkers {
  /** The number of slots to add, or to remove if it is negative. */
  add?: number;
  /**
   * The name of a worker. Only workers that ask for the same items change. Without it, all kinds of workers keep
   * their proportions.
   */
  like?: string;
  /** The total number of slots. */
  places?: number;
}

/** How the work on an item ended. */
export type WorkResult = "done" | "failed" | "dead" | "cancelled";

/** The live workers of a space. */
export interface WorkerList {
  /** Jobs that none of them can run. */
  unserved: UnservedJobs[];
  /** The workers, by app and name. */
  workers: RegisteredWorker[];
}

/** The registration of a worker. */
export interface WorkerRegistration {
  /** The name of its app. */
  app: string;
  /** What its declaration has changed. */
  changes: DeclarationChange[];
  /** The time left until its lease expires, in ms. */
  expires_in_ms: number;
  /** Whether the server knows its `profile`. If not, renew the lease without it, and with all tasks. */
  has_profile?: boolean;
  /** What is not as it declares. */
  problems: DeclarationProblem[];
  /** If not, its lease has expired. Send the request again with the declaration. */
  registered: boolean;
  /** What it must know of other versions of its tasks. */
  tasks: TaskAdvice[];
  /** The name of its version. Send it with each dequeue. */
  version: string;
}

/** A task that a worker runs. */
export interface WorkerTask {
  /** The name of its queue. */
  queue: string;
  /** The number of its jobs that the worker is running. */
  running?: number;
  /** Its name. */
  task: string;
}

/** When a refused call may succeed if it is sent again. */
export const repeats: Record<string, string> = {
  REQUEST_TIMEOUT: "ByCaller",
  STILL_WAITING: "Soon",
  LOCK_HELD: "ByCaller",
  LOCK_MODE_MISMATCH: "ByCaller",
  LIMIT_REACHED: "ByCaller",
  QUEUE_DELETING: "ByCaller",
  QUEUE_FULL: "Soon",
  BACKLOG_FULL: "Soon",
  EARLIER_ITEM_REFUSED: "ByCaller",
  SPACE_DELETING: "ByCaller",
  CHANGE_PENDING: "ByCaller",
  NODE_REMOVED: "Elsewhere",
  CLUSTER_REPLACED: "Elsewhere",
  BACKUP_STORAGE_FAILED: "ByCaller",
  RIGHTS_CHANGED: "Soon",
  QUOTA_REACHED: "Soon",
  TOO_MANY_WAITERS: "Soon",
  OVERLOADED: "Soon",
  SHUTTING_DOWN: "Restart",
  DISK_FULL: "ElsewhereOrLater",
  MEMORY_FULL: "ByCaller",
  STORAGE_FAILED: "ElsewhereOrLater",
  NOT_LEADER: "Election",
  NO_QUORUM: "Election",
  NO_LEADER: "Election",
  OUTCOME_UNKNOWN: "Election",
};

/** How the paths of calls about a part of a space begin. */
export const inSpace = ["/v1/apps", "/v1/calls", "/v1/changes", "/v1/deadlocks", "/v1/item-groups", "/v1/limiter", "/v1/locks", "/v1/overview", "/v1/partitions", "/v1/queues", "/v1/requests", "/v1/sessions", "/v1/what-if", "/v1/workers"];
