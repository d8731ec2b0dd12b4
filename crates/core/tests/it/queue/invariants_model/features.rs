//! The features of the model, and what counts as an effect of each on an item.

macro_rules! features {
    ($($variant:ident $name:literal $effect:literal,)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Feature {
            $($variant,)+
        }

        impl Feature {
            pub(super) const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Its row in the legend: its name, and what must have happened to an item.
            pub(super) const fn legend(self) -> [&'static str; 2] {
                match self {
                    $(Self::$variant => [$name, $effect],)+
                }
            }
        }
    };
}

features! {
    Dependency "dependencies" "had to wait for another item",
    StrictOrder "strict order" "was in strict order together with another item of its channel",
    Priority "priorities" "overtook an older item because of its priority, or was overtaken",
    Weight "weights" "started with a weight above 1, or was heavier than a limit",
    Delay "delays" "was delayed by its producer",
    Expiry "expiry" "was dead-lettered because it expired",
    Update "updatable items" "got newer data, or was superseded",
    Debounce "debouncing" "was postponed by newer data",
    IdempotencyKey "idempotency keys" "was the reason why an enqueue with its key added nothing",
    OncePer "`once_per`" "was the reason why an enqueue in its period added nothing",
    Source "sources" "was sent again or resolved, and its receipt was found",
    Schedule "schedules" "was enqueued or updated by a schedule",
    Backlog "backlog limits" "counted against a backlog limit or `max_items` that rejected an enqueue",
    Drain "drain" "was in a draining channel that rejected an enqueue",
    FairOrder "fair and round-robin order" "overtook an older item in such an order, or was overtaken",
    Prefetch "prefetch" "was returned unstarted, or its delivery was revoked",
    Retry "retries" "was scheduled for another attempt after a `nack`",
    Crash "worker crashes" "lost its lease",
    Repeat "repeats" "was acknowledged, and returned to the queue to run again",
    Result "results" "ended with an output that its producer read",
    Limit "concurrency limits" "was withheld from a worker by the limit",
    RateLimit "rate limits" "was withheld from a worker by the rate limit",
    Override "overrides" "was withheld from a worker by an override",
    Share "shares" "was preempted, or waited in the share for which other work was preempted",
    Hold "holds and counters" "would have fitted under its limit without them",
    SecondQueue "a second queue" "would have fitted under its limit without the items of the other queue",
    Pause "pauses" "was withheld from a worker by a pause",
    Taint "taints" "was withheld from a worker by a taint",
    Reschedule "front, run-now, change" "was changed by one of these commands",
    Redrive "redrive" "returned from the dead letters, with or without corrected data",
    Cancel "cancel, purge" "was cancelled or purged, or its channel was deleted",
    Isolation "isolation" "was in its queue when the queue was isolated",
    Cost "costs" "started with a cost, or was withheld by a rule with a unit",
    Usage "reported usage" "used more or less than its estimate",
    Timeout "maximum runtimes" "timed out",
    Snooze "snooze" "was snoozed",
    TimedPause "timed pauses" "was withheld from a worker by such a pause",
    Group "item groups" "ended, and was counted by its group",
    FanIn "waiting for a group" "had to wait for a group",
    CrossQueue "dependencies across queues" "had to wait for an item of the other queue",
    Checkpoint "checkpoints" "was delivered with the checkpoint of an earlier attempt",
    Batch "batches" "was collected for a batch",
    Adaptive "adaptive limits" "sent a signal to such a limit, or was withheld from a worker by it",
    Pace "pacing" "was withheld from a worker by the pace",
}

/// Two features, in the order of [`Feature::ALL`].
pub(super) type Pair = (Feature, Feature);

/// All pairs of these sorted features.
pub(super) fn pairs(features: &[Feature]) -> impl Iterator<Item = Pair> {
    let with_earlier = |(at, later): (usize, &Feature)| {
        let later = *later;
        features[..at].iter().map(move |earlier| (*earlier, later))
    };
    features.iter().enumerate().flat_map(with_earlier)
}
