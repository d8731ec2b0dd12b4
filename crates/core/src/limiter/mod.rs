//! Limiter: rules and their overrides limit what counters may count.
//!
//! ```text
//!  increment, claim ──► RuleSet: which limits apply to the counter?
//!                           │           (all matching overrides, and the matching rules without one)
//!                           ▼
//!                       Buckets: what is used under each limit, for each combination of values
//!                           │
//!       all permit it ◄─────┴─────► one blocks it
//!              │                        │
//!     Counters: free + held        deny │     wait     │ the queue watches the bucket
//!              │                              ▲              ▲
//!  decrement, release, expiry ──► capacity ──► serve waiters ─► notify the queue
//! ```
//! Stored are rules, overrides, counters, holds, waiters, who overtook others in a wait queue, the buckets that the queue watches,
//! what has started under rules with a window ([`state::window`]), the [throttles](state::throttle) of adaptive and paced buckets,
//! and how far new rules on waiting items are ([`admission::waiting_items`]). Tries, indexes, buckets and wait queues are derived, and rebuilt after a restore.
//!
//! **Invariants.** A bucket counts the sum of its counters, whatever rules were created or deleted. No request takes a
//! bucket past its limit. A waiter is in the wait queues of all its limits, and blocked in one of them. The first in a wait queue
//! has no capacity there, or a job will serve it. If a watched bucket gets capacity, the queue is told.

mod admission;
mod command;
pub(crate) mod commands;
mod erase;
pub(crate) mod reads;
mod retry;
mod rules;
pub(crate) mod state;
mod transfer;

pub(crate) use crate::types::{costs::Demand, limit::split_declared_limit};
pub(crate) use admission::claim::Claim;
pub(crate) use admission::claim::Denied;
pub(crate) use admission::loan_reports::BlockedWork;
pub use admission::loan_reports::{BucketUsage, GetLoans, LoanReport, Starving};
pub use admission::loans::{GlobalBucket, LoanTerms, OnlyFor, SetLoans};
pub(crate) use admission::owner_demand::NextItem;
pub(crate) use admission::{
    watch::{OvertakenWatch, PassedWatch},
    whole_buckets::WholeBucket,
};
pub use command::Command;
pub use commands::check::{Check, CheckEntry, WindowBound};
pub use commands::create_override::CreateOverride;
pub use commands::create_rule::{CreateRule, RuleMode};
pub use commands::decrement::Decrement;
pub use commands::delete_override::DeleteOverride;
pub use commands::delete_rule::DeleteRule;
pub use commands::heartbeat_hold::HeartbeatHold;
pub use commands::release_hold::ReleaseHold;
pub use commands::reset_rule::ResetRule;
pub use commands::retire_rule::RetireRule;
pub use commands::set_counter::SetCounter;
pub use commands::update_override::UpdateOverride;
pub use commands::update_rule::UpdateRule;
pub(crate) use reads::awaited::{AwaitedPosition, BucketOfLimit};
pub use reads::check_hold::CheckHold;
pub use reads::list_borrowed::{Borrowed, ListBorrowed};
pub(crate) use reads::needs::{BucketNumber, LimitNeed};
pub use reads::query_buckets::{BlockedItems, BucketView, QueryBuckets};
pub use reads::query_holds::{ListedHold, QueryHolds};
pub use reads::users::NamedBucket;
pub(crate) use reads::users::UsersHold;
pub use reads::views::{GetCounter, GetOverride, GetRule, QueryCounters, QueryOverrides, QueryRules};
pub use reads::{
    explain::{Explanation, LimitExplanation, RuleExplanation, Verdict},
    gather::{EXPLAINED_RULES, ExplainLimits},
};
pub(crate) use rules::copy::RuleCopy;
pub use state::calendar::{CalendarPeriod, Zone};
pub(crate) use state::window::{Charge, EndingWork};

pub use crate::{
    ids::Selector,
    types::{
        costs::{Costs, Unit},
        limit::check::{CheckStatus, Checked, CheckedLimit},
        limit::flow::{AdaptiveView, BreakerState, Feedback, FlowChange, FlowControl, Signal},
        limit::{
            AnchorDate, Blocking, CounterView, Heritage, HoldView, Increment, Incremented, Lent, Limit, Outcome,
            OverrideView, Renewal, Retry, RuleOwner, RuleView, State,
        },
        limit_error::Error,
    },
};

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use willow_model::Id;

use crate::{
    Context, Feature, LogVersion, Reply, WaiterId,
    context::timer::Timer,
    table::{Slot, Snapshot, Table},
};
use state::bucket::Bucket;

/// The id by which the queue knows a bucket. It is derived from the rule or override and from the values of the bucket.
/// A bucket gets a new id when channels that it blocks may fall under other limits.
pub type BucketId = Id;

/// All rules, overrides, counters, buckets and wait queues of one machine.
#[derive(Debug, Default)]
pub struct Limiter {
    rule_set: rules::rule_set::RuleSet,
    counters: state::counters::Counters,
    waiters: Table<state::rows::Waiter>,
    lines: Table<state::rows::LineRow>,
    watched: Table<state::rows::WatchedBucket>,
    starts: state::window_table::WindowTable,
    window_sweep: Table<state::window_sweep::WindowSweep>,
    item_scans: Table<state::rows::ItemScan>,
    loans: Table<admission::loans::Loan>,
    loan_requests: Table<admission::loans::LoanRequest>,
    /// Set in a partition.
    borrower: Table<admission::loans::Borrower>,
    /// Derived, like all below.
    buckets: state::bucket::Buckets,
    /// Buckets whose ids the queue has been given.
    known_buckets: BTreeMap<BucketId, admission::watch::KnownBucket>,
    waiters_by_age: BTreeMap<WaiterId, Slot<state::rows::Waiter>>,
    /// Callers that wait until a rule or an override is created or deleted.
    change_callers: BTreeMap<WaiterId, state::rows::LimitRef>,
    /// Whether the log is older than [`Feature::UsageAfterwards`].
    ignores_zero_costs: bool,
    /// Whether the log is older than [`Feature::BestItemFirst`], so that no limit is slower than another, and no increment passes a claim.
    has_plain_wait_queues: bool,

    // Empty between commands.
    /// A new rule on items that wait, which have not been counted yet.
    pub(crate) new_item_scan: Option<Slot<state::rows::Rule>>,
    /// Ids that were given out by this command. They are forgotten unless the queue watches the buckets.
    new_bucket_ids: Vec<BucketId>,
    watch_events: Vec<admission::watch::WatchEvent>,
    /// See [`Limiter::note_overtaken_watches`].
    overtaken_watches: Vec<OvertakenWatch>,
    /// See [`Limiter::take_used_long_windows`].
    used_long_windows: Vec<WholeBucket>,
    /// See [`Limiter::note_passed_watches`].
    passed_watches: Vec<PassedWatch>,
    /// Watched buckets whose jobs may have to be added or removed.
    watch_jobs: Vec<Slot<state::rows::WatchedBucket>>,
    /// Whether a limit may allow more than before. False between applies.
    has_changed_limits: bool,
    /// Buckets whose wait queues are about to be served.
    due_buckets: VecDeque<Slot<Bucket>>,
    /// Waiting claims that nothing blocks any more, and of which the queue has not heard yet.
    ready_claims: Vec<WaiterId>,
    /// Those that the queue has not answered yet.
    unanswered_claims: BTreeSet<WaiterId>,
}

/// The tags of tables in snapshots that are also copied one by one: see [`copy`].
mod tables {
    pub(super) const RULES: u8 = 20;
    pub(super) const OVERRIDES: u8 = 21;
    pub(super) const COUNTERS: u8 = 22;
    pub(super) const HOLDS: u8 = 23;
    pub(super) const LINES: u8 = 26;
    pub(super) const WINDOWS: u8 = 27;
    pub(super) const STARTS: u8 = 28;
    pub(super) const ITEM_SCANS: u8 = 29;
}

impl Limiter {
    pub(crate) fn counter_count(&self) -> usize {
        self.counters.rows.len()
    }

    /// Whether anything can be limited at all.
    pub(crate) fn has_limits(&self) -> bool {
        self.rule_set.shapes() > 0
    }

    pub(crate) const fn window_bytes(&self) -> u64 {
        self.starts.bytes()
    }

    /// Admission also serves reads, which have no [`Context`].
    pub(crate) fn follow_version(&mut self, version: LogVersion) {
        self.ignores_zero_costs = !version.has(Feature::UsageAfterwards);
        self.has_plain_wait_queues = !version.has(Feature::BestItemFirst);
    }

    /// A hold is preempted for the queue's `items` as far as they have workers.
    pub(crate) fn apply<'a>(&mut self, command: Command, items: &dyn Fn() -> NextItem<'a>, cx: &mut Context) -> Reply {
        let reply = match command {
            Command::HeartbeatHold(it) if cx.has(Feature::BestItemFirst) => self.heartbeat_hold(&it, items, cx),
            command => self.apply_operation(command, cx),
        };
        // While a rule changes, a counter that changes may leave buckets, and make capacity available there.
        self.serve_due(Vec::new(), cx);
        reply
    }

    pub(crate) fn tables(&mut self) -> Vec<(u8, &mut dyn Snapshot)> {
        vec![
            (tables::RULES, &mut self.rule_set.rules),
            (tables::OVERRIDES, &mut self.rule_set.overrides),
            (tables::COUNTERS, &mut self.counters.rows),
            (tables::HOLDS, &mut self.counters.holds),
            (24, &mut self.waiters),
            (25, &mut self.watched),
            (tables::LINES, &mut self.lines),
            (tables::WINDOWS, &mut self.rule_set.windows),
            (tables::STARTS, self.starts.stored()),
            (tables::ITEM_SCANS, &mut self.item_scans),
            (70, &mut self.loans),
            (71, &mut self.borrower),
            (76, &mut self.loan_requests),
            (80, &mut self.window_sweep),
        ]
    }

    pub(crate) fn rebuild(&mut self, cx: &mut Context) {
        self.starts.rebuild();
        self.rule_set.rebuild();
        self.rebuild_counters();
        for (slot, hold) in self.counters.holds.iter() {
            self.counters.holds_by_end.insert((hold.counter, hold.expires_ms, slot));
            cx.timers.set(hold.expires_ms, Timer::Hold(slot.tag()));
        }
        self.rebuild_lines(cx);
        self.rebuild_watches(cx);
        self.rebuild_changes(cx);
        self.rebuild_starts(cx);
        self.rebuild_window_sweep(cx);
    }
}

#[cfg(test)]
mod tests;
