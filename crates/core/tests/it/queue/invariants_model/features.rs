//! The features of the model, and what counts as an effect of each on an item.

macro_rules! features {
    ($($variant:ident $code:literal $name:literal $effect:literal,)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Feature {
            $($variant,)+
        }

        impl Feature {
            pub(super) const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Its row in the legend: an abbreviation, its name, and what must have happened to an item.
            pub(super) const fn legend(self) -> [&'static str; 3] {
                match self {
                    $(Self::$variant => [$code, $name, $effect],)+
                }
            }
        }
    };
}

features! {
    Dependency "De" "dependencies" "had to wait for another item",
    StrictOrder "St" "strict order" "was in strict order together with another item of its channel",
    Priority "Pr" "priorities" "overtook an older item because of its priority, or was overtaken",
    Weight "We" "weights" "started with a weight above 1, or was heavier than a limit",
    Delay "Dl" "delays" "was delayed by its producer",
    Expiry "Ex" "expiry" "was dead-lettered because it expired",
    Update "Up" "updatable items" "got newer data, or was superseded",
    Debounce "Db" "debouncing" "was postponed by newer data",
    IdempotencyKey "Id" "idempotency keys" "was the reason why an enqueue with its key added nothing",
    OncePer "On" "`once_per`" "was the reason why an enqueue in its period added nothing",
    Source "So" "sources" "was sent again or resolved, and its receipt was found",
    Schedule "Sc" "schedules" "was enqueued or updated by a schedule",
    Backlog "Ba" "backlog limits" "counted against a backlog limit or `max_items` that rejected an enqueue",
    Drain "Dr" "drain" "was in a draining channel that rejected an enqueue",
    FairOrder "Fa" "fair and round-robin order" "overtook an older item in such an order, or was overtaken",
    Prefetch "Pf" "prefetch" "was returned unstarted, or its delivery was revoked",
    Retry "Rt" "retries" "was scheduled for another attempt after a `nack`",
    Crash "Cr" "worker crashes" "lost its lease",
    Repeat "Rp" "repeats" "was acknowledged, and returned to the queue to run again",
    Result "Rs" "results" "ended with an output that its producer read",
    Limit "Li" "concurrency limits" "was withheld from a worker by the limit",
    RateLimit "Ra" "rate limits" "was withheld from a worker by the rate limit",
    Override "Ov" "overrides" "was withheld from a worker by an override",
    Share "Sh" "shares" "was preempted, or waited in the share for which other work was preempted",
    Hold "Ho" "holds and counters" "would have fitted under its limit without them",
    SecondQueue "Sq" "a second queue" "would have fitted under its limit without the items of the other queue",
    Pause "Pa" "pauses" "was withheld from a worker by a pause",
    Taint "Ta" "taints" "was withheld from a worker by a taint",
    Reschedule "Re" "front, run-now, change" "was changed by one of these commands",
    Redrive "Rd" "redrive" "returned from the dead letters, with or without corrected data",
    Cancel "Ca" "cancel, purge" "was cancelled or purged, or its channel was deleted",
    Isolation "Is" "isolation" "was in its queue when the queue was isolated",
    Cost "Co" "costs" "started with a cost, or was withheld by a rule with a unit",
    Usage "Us" "reported usage" "used more or less than its estimate",
    Timeout "To" "maximum runtimes" "timed out",
    Snooze "Sn" "snooze" "was snoozed",
    TimedPause "Tp" "timed pauses" "was withheld from a worker by such a pause",
    Group "Gr" "item groups" "ended, and was counted by its group",
    FanIn "Fi" "waiting for a group" "had to wait for a group",
    CrossQueue "Cq" "dependencies across queues" "had to wait for an item of the other queue",
    Checkpoint "Cp" "checkpoints" "was delivered with the checkpoint of an earlier attempt",
    Batch "Bt" "batches" "was collected for a batch",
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
