//! The registry of the Limiter's operations. The log knows each by its position, so new ones go at the end.

operations! {
    /// Limiter commands.
    Limit, Limiter::apply_operation(limiter, cx: Context);

    /// Adds a rule.
    CreateRule(it) => limiter.create_rule(it, cx),
        RuleView = Outcome::Rule(rule) => rule;
    /// Changes a rule's limit or mode.
    UpdateRule(it) => limiter.update_rule(it, cx),
        RuleView = Outcome::Rule(rule) => rule;
    /// Removes a rule and its overrides.
    DeleteRule(it) => limiter.delete_rule(it, cx),
        () = Outcome::Deleted => ();
    /// Adds an override to a rule.
    CreateOverride(it) => limiter.create_override(it, cx),
        OverrideView = Outcome::Override(override_) => override_;
    /// Changes an override's limit.
    UpdateOverride(it) => limiter.update_override(it, cx),
        OverrideView = Outcome::Override(override_) => override_;
    /// Removes an override.
    DeleteOverride(it) => limiter.delete_override(it, cx),
        () = Outcome::Deleted => ();
    /// Adds to a counter if every limit allows it.
    Increment(it) => limiter.increment(it, cx),
        Incremented = Outcome::Incremented(incremented) => incremented;
    /// Subtracts from a counter.
    Decrement(it) => limiter.decrement(&it, cx),
        CounterView = Outcome::Counter(counter) => counter;
    /// Sets a counter without checking any limit.
    SetCounter(it) => limiter.set_counter(&it, cx),
        CounterView = Outcome::Counter(counter) => counter;
    /// Renews a hold's lease.
    HeartbeatHold(it) => limiter.heartbeat_hold(&it, &|| Box::new(|_, _| None), cx),
        Renewal = Outcome::Renewed { expires_in_ms, is_wanted_back } => Renewal { expires_in_ms, is_wanted_back };
    /// Releases a hold.
    ReleaseHold(it) => limiter.release_hold(&it, cx),
        u64 = Outcome::Released { amount } => amount;
    /// Counts a request under all its rate limits, or under none.
    Check(it) => limiter.check(&it, cx),
        Checked = Outcome::Checked(checked) => checked;
    /// Returns buckets of an adaptive rule to their ceiling.
    ResetRule(it) => limiter.reset_rule(&it, cx),
        RuleView = Outcome::Rule(rule) => rule;
    /// Deletes a declared rule, and keeps its usage.
    RetireRule(it) => limiter.retire_rule(it, cx),
        () = Outcome::Deleted => ();
}
