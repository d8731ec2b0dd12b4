//! Rules, counters and holds.

#[cfg(test)]
use willow_api::{
    Page,
    check::{CheckReply, CheckRequest},
    facets::{FacetsReply, FacetsRequest},
    limiter::{
        Bucket, Counter, CreateOverrideRequest, CreateRuleRequest, DecrementRequest, ExplainRequest, Explanation,
        HeartbeatHoldRequest, IncrementReply, IncrementRequest, ListedHold, Override, ReleaseHoldReply,
        ReleaseHoldRequest, ResetRuleRequest, Rule, SetCounterRequest, UpdateOverrideRequest, UpdateRuleRequest,
    },
    lock::RenewedReply,
    page::QuerySchema,
    queue::DoneReply,
};

use crate::{
    access::{LimitsCheck, LimitsManage, LimitsRead, LimitsUse},
    routes::{check, counters, facets, rules},
};

#[cfg(test)]
use crate::routes::ReadParams;

endpoints! { "limiter"
    /// Create a rule
    ///
    /// Creates a concurrency limit or a rate limit. The rule applies to all counters that have its keys with the same
    /// values. `any` stands for every value. Each combination of values has a bucket of its own, with a count of its
    /// own. Counters that exist already are included.
    ///
    /// With `per_ms`, the rule is a rate limit with a sliding window: it limits what starts within any interval of this
    /// length, such as 100 per minute. With `each`, the window is a calendar period, such as a month. It counts from
    /// its creation. Another rule with the same key values can add a concurrency limit.
    post "/v1/limiter/rules" rules::create_rule {
        allowed: LimitsManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [CreateRuleRequest],
        answers: [201 "Created" Rule],
        errors: [OutOfBounds, InvalidName, InvalidKeyValues, ReservedKey, AlreadyExists, TooManyRules, CounterOverflow],
    }

    /// Query rules
    ///
    /// Finds rules. With `matching`, it finds the rules that apply to a counter with these key values.
    post "/v1/limiter/rules/query" rules::query_rules {
        allowed: LimitsRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<Rule>],
        errors: [InvalidQuery, PageTokenMismatch],
    }

    /// Find the keys of rules
    ///
    /// Returns the keys of the rules that match a query, and the most frequent values of each key.
    post "/v1/limiter/rules/query/facets" facets::find_rule_facets {
        allowed: LimitsRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [Option<FacetsRequest>],
        answers: [200 "The keys and values" FacetsReply],
        errors: [InvalidQuery, InvalidKeyValues, OutOfBounds],
    }

    /// Get a rule
    get "/v1/limiter/rules/{rule}" rules::get_rule {
        allowed: LimitsRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The rule" Rule],
        errors: [RuleNotFound],
    }

    /// Change a rule
    ///
    /// Replaces the limit and the mode, and the name and the window if you give them. If more than a lowered limit is
    /// in use, it stays in use until it is released.
    ///
    /// A window of another length applies at once to all that has started and was still in the old window. If a rule
    /// gets its first window, it counts from zero.
    put "/v1/limiter/rules/{rule}" rules::update_rule {
        allowed: LimitsManage, effect: Edits, time: Short, reply: Small, batched: false,
        parameters: [], body: [UpdateRuleRequest],
        answers: [200 "Changed" Rule],
        errors: [
            OutOfBounds, InvalidName, InvalidKeyValues, ReservedKey, RuleNotFound, AlreadyExists, KeyValuesImmutable,
            RevisionMismatch,
        ],
    }

    /// Reset an adaptive rule
    ///
    /// Returns one bucket, or all of them, to the configured limit, and closes their circuit breakers. What counts in them stays.
    post "/v1/limiter/rules/{rule}/reset" rules::reset_rule {
        allowed: LimitsManage, effect: Edits, time: Short, reply: Small, batched: false,
        parameters: [], body: [ResetRuleRequest],
        answers: [200 "Reset" Rule],
        errors: [OutOfBounds, InvalidKeyValues, ReservedKey, RuleNotFound],
    }

    /// Delete a rule
    ///
    /// Removes the rule and all its overrides. Callers that waited for capacity under it proceed.
    delete "/v1/limiter/rules/{rule}" rules::delete_rule {
        allowed: LimitsManage, effect: Edits, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "Deleted" DoneReply],
        errors: [RuleNotFound, RevisionMismatch],
    }

    /// Create an override
    ///
    /// Gives some counters of the rule another limit. Where an override applies, it replaces the limit of the rule. If
    /// several overrides apply, all of them are enforced.
    ///
    /// With `guarantee`, it is a share. It replaces nothing: this much of the rule's own limit is guaranteed to these
    /// counters. Others use this part while it is idle.
    post "/v1/limiter/rules/{rule}/overrides" rules::create_override {
        allowed: LimitsManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [CreateOverrideRequest],
        answers: [201 "Created" Override],
        errors: [
            OutOfBounds, InvalidName, InvalidKeyValues, ReservedKey, RuleNotFound, AlreadyExists, OverrideNotNarrower,
            TooManyRules, CounterOverflow,
        ],
    }

    /// Query a rule's overrides
    post "/v1/limiter/rules/{rule}/overrides/query" rules::query_overrides {
        allowed: LimitsRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<Override>],
        errors: [RuleNotFound, InvalidQuery, PageTokenMismatch],
    }

    /// Get an override
    get "/v1/limiter/rules/{rule}/overrides/{override}" rules::get_override {
        allowed: LimitsRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The override" Override],
        errors: [RuleNotFound, OverrideNotFound],
    }

    /// Change an override
    ///
    /// Replaces the limit, and the name if you give one. For a share, you can also change what it guarantees.
    put "/v1/limiter/rules/{rule}/overrides/{override}" rules::update_override {
        allowed: LimitsManage, effect: Edits, time: Short, reply: Small, batched: false,
        parameters: [], body: [UpdateOverrideRequest],
        answers: [200 "Changed" Override],
        errors: [
            OutOfBounds, InvalidName, InvalidKeyValues, ReservedKey, RuleNotFound, OverrideNotFound, AlreadyExists,
            KeyValuesImmutable, RevisionMismatch,
        ],
    }

    /// Delete an override
    delete "/v1/limiter/rules/{rule}/overrides/{override}" rules::delete_override {
        allowed: LimitsManage, effect: Edits, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "Deleted" DoneReply],
        errors: [RuleNotFound, OverrideNotFound, RevisionMismatch],
    }

    /// Check rate limits
    ///
    /// Counts a request under all rate limits that match its entries, once in each bucket, or under none if one of them
    /// refuses. It never waits, and leaves no counter and no hold, so rules without a window do not apply. A refusal is
    /// a normal response with `allowed: false`.
    post "/v1/limiter/check" check::check_limits {
        allowed: LimitsCheck, effect: Changes, time: Short, reply: Small, batched: true,
        parameters: [], body: [CheckRequest],
        answers: [200 "Whether the request may pass, and the state of its limits" CheckReply],
        errors: [OutOfBounds, InvalidKeyValues, ReservedKey],
    }

    /// Increment a counter
    ///
    /// Adds an amount to a counter, but only if all limits allow it. With `hold`, the amount has a lease, and is
    /// released when the lease expires. With `wait_ms`, the request waits until there is capacity. If it is refused,
    /// the response lists every limit that does not have enough capacity.
    post "/v1/limiter/counters/increment" counters::increment_counter {
        allowed: LimitsUse, effect: Grants, time: Short, reply: Small, batched: true,
        parameters: [], body: [IncrementRequest],
        answers: [200 "The amount was added" IncrementReply],
        errors: [
            OutOfBounds, InvalidKeyValues, ReservedKey, LimitReached, CounterOverflow, WaitCancelled, StillWaiting,
            TooManyWaiters,
        ],
    }

    /// Decrement a counter
    ///
    /// Subtracts an amount from a counter. The part that belongs to holds and to items in flight stays. A counter
    /// disappears when it reaches 0.
    post "/v1/limiter/counters/decrement" counters::decrement_counter {
        allowed: LimitsUse, effect: Changes, time: Short, reply: Small, batched: true,
        parameters: [], body: [DecrementRequest],
        answers: [200 "The amount was subtracted" Counter],
        errors: [OutOfBounds, InvalidKeyValues, ReservedKey, CounterNotFound, CounterUnderflow],
    }

    /// Set a counter
    ///
    /// Sets a counter without checking any limit. This is for repairs. The part that belongs to holds and to items in
    /// flight stays. With `only_begun`, it resets a quota.
    put "/v1/limiter/counters" counters::set_counter {
        allowed: LimitsManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [SetCounterRequest],
        answers: [200 "The counter was set" Counter],
        errors: [OutOfBounds, InvalidKeyValues, ReservedKey, CounterOverflow, CounterNotFound],
    }

    /// Query counters
    post "/v1/limiter/counters/query" counters::query_counters {
        allowed: LimitsRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<Counter>],
        errors: [InvalidQuery, PageTokenMismatch],
    }

    /// Find the keys of counters
    ///
    /// Returns the keys of the counters that match a query, and the most frequent values of each key.
    post "/v1/limiter/counters/query/facets" facets::find_counter_facets {
        allowed: LimitsRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [Option<FacetsRequest>],
        answers: [200 "The keys and values" FacetsReply],
        errors: [InvalidQuery, InvalidKeyValues, OutOfBounds],
    }

    /// Get a counter
    get "/v1/limiter/counters/{counter}" counters::get_counter {
        allowed: LimitsRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The counter" Counter],
        errors: [CounterNotFound],
    }

    /// Query buckets
    ///
    /// Finds what is used of each limit, for each combination of values. Without `order_by`, the fullest buckets come
    /// first. A query can also use `_willow_rule` (the name), `_willow_mode`, `_willow_used`, `_willow_limit`,
    /// `_willow_fullness` (in percent), `_willow_waiting` and `_willow_held_back` (items and callers). Buckets that
    /// count nothing, and have no waiters, are left out.
    post "/v1/limiter/buckets/query" counters::query_buckets {
        allowed: LimitsRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<Bucket>],
        errors: [InvalidQuery, PageTokenMismatch],
    }

    /// Query holds
    ///
    /// Finds amounts that are held with a lease. The keys of the query are those of the counters. It can also use `_willow_amount`,
    /// `_willow_owner`, `_willow_ttl_ms` and `_willow_expires_in_ms`.
    post "/v1/limiter/holds/query" counters::query_holds {
        allowed: LimitsRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<ListedHold>],
        errors: [InvalidQuery, PageTokenMismatch],
    }

    /// Heartbeat a hold
    ///
    /// Renews the lease of a hold.
    post "/v1/limiter/holds/heartbeat" counters::heartbeat_hold {
        allowed: LimitsUse, effect: Renews, time: Short, reply: Small, batched: true,
        parameters: [], body: [HeartbeatHoldRequest],
        answers: [200 "The lease was renewed" RenewedReply],
        errors: [OutOfBounds, HoldNotFound],
    }

    /// Release a hold
    ///
    /// Releases the amount of a hold.
    post "/v1/limiter/holds/release" counters::release_hold {
        allowed: LimitsUse, effect: Changes, time: Short, reply: Small, batched: true,
        parameters: [], body: [ReleaseHoldRequest],
        answers: [200 "The hold was released" ReleaseHoldReply],
        errors: [OutOfBounds, HoldNotFound],
    }

    /// Explain limits
    ///
    /// Reports whether an increment would succeed, and why. It lists every rule that has a key in common with the
    /// counter, and changes nothing. With `rules`, you can try out new rules.
    post "/v1/limiter/explain" counters::explain_limits {
        allowed: LimitsRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [ExplainRequest],
        answers: [200 "The decision and its reasons" Explanation],
        errors: [OutOfBounds, InvalidName, InvalidKeyValues, ReservedKey, CounterOverflow],
    }
}
