//! What the Limiter replies, and the settings of rules that it shows.

pub(crate) mod check;
pub(crate) mod flow;

use serde::{Deserialize, Serialize};
use willow_model::{
    Holding, Id, KeyValues, Revision,
    bugs::{self, Bug},
};

use self::flow::{AdaptiveView, FlowControl};
use super::costs::{Costs, Unit};
use crate::{
    Feature, LogVersion,
    limiter::{commands::create_rule::RuleMode, state::calendar::CalendarPeriod},
};

/// Results of Limiter commands.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    /// A rule was created or changed.
    Rule(RuleView),
    /// An override was created or changed.
    Override(OverrideView),
    /// A rule or an override was deleted.
    Deleted,
    /// The counter was incremented.
    Incremented(Incremented),
    /// The counter was decremented or set.
    Counter(CounterView),
    /// The hold was renewed.
    Renewed {
        /// Remaining lease, in ms.
        expires_in_ms: u64,
        /// Whether others need it, and the lease is renewed no more.
        #[serde(rename = "+6 is_wanted_back")]
        is_wanted_back: bool,
    },
    /// The hold was released.
    Released {
        /// The amount it held.
        amount: u64,
    },
    /// A request was checked. It may have been refused.
    Checked(check::Checked),
}

/// How much a bucket may count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// At most this many at the same time.
    At(u64),
    /// Any amount. It is still counted.
    Unlimited,
    /// Counts what starts, whatever has ended since. Only rules have this, from version 2 of the log on. Overrides have the
    /// window of their rule.
    Window {
        /// At most this many in any span of this length. `None` allows any amount.
        limit: Option<u64>,
        /// The length of the window, in ms. In an update, 0 takes the window away.
        per_ms: u64,
        /// The window starts and ends with this period of the calendar, instead of sliding.
        #[serde(rename = "+6 calendar")]
        calendar: Option<CalendarPeriod>,
    },
}

impl Limit {
    /// Whether its capacity may come back so rarely that work should not lose it twice: after more than a minute.
    pub(crate) fn has_long_window(&self) -> bool {
        self.per_ms().is_some_and(Self::is_long_window)
    }

    pub(crate) fn is_long_window(window_ms: u64) -> bool {
        window_ms > 60_000 && !bugs::is_on(Bug::WholeWindowsLost)
    }

    /// The first version of the log that has such a limit.
    pub(crate) fn since(&self) -> LogVersion {
        let is_yearly = self.calendar() == Some(CalendarPeriod::Year);
        Feature::YearlyQuotas.since_if(is_yearly).max(Feature::RateLimits.since_if(self.per_ms().is_some()))
    }

    /// With a window, if one is given.
    #[must_use]
    pub const fn new(limit: Option<u64>, per_ms: Option<u64>) -> Self {
        match (limit, per_ms) {
            (limit, Some(per_ms)) => Self::Window { limit, per_ms, calendar: None },
            (Some(limit), None) => Self::At(limit),
            (None, None) => Self::Unlimited,
        }
    }

    /// At most so many in each period of the calendar.
    #[must_use]
    pub const fn each(calendar: CalendarPeriod, limit: Option<u64>) -> Self {
        Self::Window { limit, per_ms: length_ms(calendar), calendar: Some(calendar) }
    }

    /// The limit as a number. `None` if it allows any amount.
    #[must_use]
    pub const fn most(self) -> Option<u64> {
        match self {
            Self::At(limit) => Some(limit),
            Self::Unlimited => None,
            Self::Window { limit, .. } => limit,
        }
    }

    /// The length of its window, in ms.
    #[must_use]
    pub const fn per_ms(self) -> Option<u64> {
        if let Self::Window { per_ms, .. } = self { Some(per_ms) } else { None }
    }

    /// The period of the calendar that is its window.
    #[must_use]
    pub const fn calendar(self) -> Option<CalendarPeriod> {
        if let Self::Window { calendar, .. } = self { calendar } else { None }
    }

    /// The same window with another limit.
    pub(crate) const fn with_most(self, most: Option<u64>) -> Self {
        match self {
            Self::Window { per_ms, calendar, .. } => Self::Window { limit: most, per_ms, calendar },
            Self::At(_) | Self::Unlimited => Self::new(most, None),
        }
    }

    /// Whether two limits count in the same way, whatever they allow.
    pub(crate) fn has_window_of(self, other: Self) -> bool {
        self.with_most(None) == other.with_most(None)
    }

    /// What an update to `limit` makes of this limit. It keeps its window unless `limit` has one. 0 ms takes it away.
    pub(crate) fn updated_to(self, limit: Self) -> Self {
        match limit.per_ms() {
            None => self.with_most(limit.most()),
            Some(0) => Self::new(limit.most(), None),
            Some(_) => limit,
        }
    }

    /// This limit for a rule that has no window yet. A window of 0 ms is none.
    pub(crate) fn of_new_rule(self) -> Self {
        Self::Unlimited.updated_to(self)
    }
}

/// A date on which a week, a month or a year of a quota starts, such as a customer's first billing day. In days since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AnchorDate(pub i32);

/// A rule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RuleView {
    /// Its id.
    pub id: Id,
    /// Its name.
    pub name: Box<str>,
    /// The key values to which it applies.
    pub key_values: KeyValues,
    /// The limit for each bucket.
    pub limit: Limit,
    /// Whether the rule denies requests.
    pub mode: RuleMode,
    /// Whether the rule is in force.
    pub state: State,
    /// Revision of its last change.
    pub revision: Revision,
    /// How many overrides it has.
    pub overrides: u32,
    /// Number of buckets that count something.
    pub buckets: u32,
    /// Number of requests that this shadow rule would have denied.
    pub shadow_denials: u64,
    /// The time zone of its window of the calendar. `None` is UTC.
    #[serde(rename = "+6 time_zone")]
    pub time_zone: Option<Box<str>>,
    /// The unit that the rule counts. `None` is the weight.
    #[serde(rename = "+14 unit")]
    pub unit: Option<Unit>,
    /// Where its calendar periods start.
    #[serde(rename = "+14 anchor")]
    pub anchor: Option<AnchorDate>,
    /// See [`crate::limiter::CreateRule::spans_queues`].
    #[serde(rename = "+21 spans_queues")]
    pub spans_queues: bool,
    /// The app that declares it.
    #[serde(rename = "+21 owner")]
    pub owner: Option<Box<RuleOwner>>,
    /// Whether it is adaptive or paced.
    #[serde(rename = "+22 flow")]
    pub flow: FlowControl,
}

/// The app that declares a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleOwner {
    /// Its name.
    pub app: Box<str>,
    /// What it declares. `None` if it no longer does.
    pub declared: Option<(Limit, RuleMode)>,
    /// Whether the limit, the mode and the flow control are those of an operator.
    pub is_overridden: bool,
    /// The flow control that it declares.
    #[serde(rename = "+22 flow")]
    pub flow: FlowControl,
    /// The tasks that it counts, as hashes, unless its key values and unit say so.
    #[serde(rename = "+23 subjects")]
    pub subjects: std::collections::BTreeSet<u64>,
    /// The queues of these.
    #[serde(rename = "+23 queues")]
    pub queues: Vec<Box<str>>,
    /// The name of the rule that takes its place, and gets its overrides.
    #[serde(rename = "+23 heir")]
    pub heir: Option<Box<str>>,
    /// Only in a command: what the rule gets from others.
    #[serde(rename = "+23 heritage")]
    pub heritage: Option<Box<Heritage>>,
    /// Set when it is deleted: until when its usage is kept, by the clock of the space's home.
    #[serde(rename = "+23 retired_until_ms")]
    pub retired_until_ms: Option<u64>,
}

/// The rules whose place a declared rule takes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heritage {
    /// It gets the overrides of this one.
    pub overrides_of: Option<Id>,
    /// These have counted different work, so it gets the sum of their usage.
    pub sum_of: Vec<Id>,
    /// These may have counted the same, so it gets at least the usage of each.
    pub at_least: Vec<Id>,
    /// Of these in the sum, it lacks only what has started since this time.
    pub since_ms: Vec<(Id, u64)>,
    /// Of a shared limit, it gets the usage of these tasks, as hashes.
    pub tasks: std::collections::BTreeSet<u64>,
    /// It continues these shared limits, so it gets the usage of their other tasks, too.
    pub continued: Vec<Id>,
    /// Whether the rule exists. Then a task that leaves again takes along what it has brought.
    pub is_join: bool,
    /// Whether tasks leave it: all that are not in `tasks`.
    pub has_leavers: bool,
}

/// Identifies a task in the usage of a rule.
pub(crate) fn hash_in_queue(queue: &str, name: &str) -> u64 {
    let hash = blake3::Hasher::new().update(queue.as_bytes()).update(&[0xff]).update(name.as_bytes()).finalize();
    u64::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

impl RuleOwner {
    pub(crate) fn of(app: &str, (limit, mode, flow): (Limit, RuleMode, FlowControl)) -> Self {
        Self { app: app.into(), declared: Some((limit, mode)), flow, ..Self::default() }
    }
}

/// The stem and the declared limit in the name that a released task layer gives to a rule, such as `tasks.send.concurrency.default-3`.
pub(crate) fn split_declared_limit(name: &str) -> Option<(&str, u64)> {
    let (stem, limit) = name.rsplit_once(".default-")?;
    Some((stem, limit.parse().ok()?))
}

/// An override.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OverrideView {
    /// Its id.
    pub id: Id,
    /// The id of the rule.
    pub rule: Id,
    /// Its name.
    pub name: Box<str>,
    /// The key values to which it applies.
    pub key_values: KeyValues,
    /// The limit for each bucket, with the window of the rule.
    pub limit: Limit,
    /// Whether the override is in force.
    pub state: State,
    /// Revision of its last change.
    pub revision: Revision,
    /// When it was created: other overrides of the rule that may match the same counters. All of them apply. At most
    /// 100.
    pub overlaps: Vec<Box<str>>,
    /// What it guarantees, if it is a share.
    #[serde(rename = "+6 guarantee")]
    pub guarantee: Option<u64>,
    /// What is used of a share now, also beyond its guarantee. `None` if it has several buckets.
    #[serde(rename = "+6 used")]
    pub used: Option<u64>,
    /// Where its calendar periods start.
    #[serde(rename = "+14 anchor")]
    pub anchor: Option<AnchorDate>,
}

/// The state of a rule or an override.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// Existing counters are being counted. It does not limit anything yet.
    Counting,
    /// It is in force.
    Active,
    /// It is being deleted. A rule no longer limits anything. An override does, until its counters are counted under
    /// the rule again.
    Deleting,
}

/// A counter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CounterView {
    /// Its id.
    pub id: Id,
    /// The key values.
    pub key_values: KeyValues,
    /// The total amount, with that of holds and items in flight.
    pub amount: u64,
    /// The amount of holds and items in flight.
    pub held: u64,
    /// Revision of its last change.
    pub revision: Revision,
    /// The total costs, with those of holds and items in flight.
    #[serde(rename = "+14 costs")]
    pub costs: Costs,
}

/// Adds `amount` if every bucket stays within its limit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Increment {
    /// The key values.
    pub key_values: KeyValues,
    /// At least 1.
    pub amount: u64,
    /// If given, the amount belongs to a hold with a lease of this length, in ms. The id of the hold is the envelope's
    /// entropy.
    pub hold_ttl_ms: Option<u64>,
    /// How long to wait for capacity, in ms. With 0, it tries only once.
    pub wait_ms: u64,
    /// Who has the hold, for others. At most [`crate::limits::LABEL_BYTES`].
    #[serde(rename = "+6 owner")]
    pub owner: Option<Box<str>>,
    /// What the caller does not give back while it waits. At most [`Holding::MOST`].
    #[serde(rename = "+7 within")]
    pub within: Box<[Holding]>,
    /// What it counts under rules with a unit.
    #[serde(rename = "+14 costs")]
    pub costs: Costs,
}

/// A successful increment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Incremented {
    /// The counter.
    pub counter: CounterView,
    /// The amount that was added.
    pub amount: u64,
    /// The hold, if one was requested.
    pub hold: Option<HoldView>,
    /// Shadow rules that would have denied the increment.
    pub shadow_denied_by: Vec<Blocking>,
    /// The costs that were added.
    #[serde(rename = "+14 costs")]
    pub costs: Costs,
}

/// A hold, as shown to its owner.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HoldView {
    /// The id. Any client that knows it can renew or release the hold.
    pub id: Id,
    /// Remaining lease, in ms.
    pub expires_in_ms: u64,
}

/// A renewed lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewal {
    /// Remaining lease, in ms.
    pub expires_in_ms: u64,
    /// Whether it is borrowed, and has to be given back until then: see [`crate::limiter::admission::shares`].
    pub is_wanted_back: bool,
}

/// A limit that blocks a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blocking {
    /// The rule.
    pub rule: Id,
    /// Its name.
    pub rule_name: Box<str>,
    /// The override that replaced its limit, if one did.
    pub override_: Option<Id>,
    /// That override's name.
    pub override_name: Option<Box<str>>,
    /// The values of the bucket; left out if an answer names many limits with long values.
    pub bucket: Option<KeyValues>,
    /// The amount that the bucket counts now. If the limit has a window, this has started within it.
    pub used: u64,
    /// The additional amount that was requested.
    pub requested: u64,
    /// The limit.
    pub limit: u64,
    /// Number of callers in the wait queue for this bucket. They go first.
    pub waiting: u32,
    /// When there will be capacity.
    pub retry: Retry,
    /// If others use what a share guarantees to this request.
    #[serde(rename = "+6 lent")]
    pub lent: Option<Lent>,
    /// The unit that the rule counts. `None` is the weight.
    #[serde(rename = "+14 unit")]
    pub unit: Option<Unit>,
    /// Set if the bucket has adapted. `limit` is then its ceiling.
    #[serde(rename = "+22 adaptive")]
    pub adaptive: Option<Box<AdaptiveView>>,
    /// Whether the window has capacity, but the next start is not due.
    #[serde(rename = "+22 is_paced")]
    pub is_paced: bool,
}

/// A part of a share that others use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lent {
    /// The name of the share.
    pub share: Box<str>,
    /// How much they use.
    pub amount: u64,
}

/// When a limit will have capacity for a request. The first two are encoded like `Option<u64>`, which version 0.2.0 has here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retry {
    /// This is not known. Leases do not cover enough of the amount, or it is more than the limit.
    Unknown,
    /// When enough leases will have ended, in ms, unless they are renewed. Or when the pause of an adaptive bucket ends.
    AfterLeases(u64),
    /// The limit has a window.
    Window {
        /// Its length, in ms.
        per_ms: u64,
        /// When enough will have left the window, in ms, if nothing else starts before those who wait. `None` if the request is
        /// for more than the limit.
        after_ms: Option<u64>,
        /// The period of the calendar that it is.
        #[serde(rename = "+6 calendar")]
        calendar: Option<CalendarPeriod>,
    },
}

impl Retry {
    /// When there will be capacity, in ms.
    #[must_use]
    pub const fn after_ms(self) -> Option<u64> {
        match self {
            Self::Unknown => None,
            Self::AfterLeases(after_ms) => Some(after_ms),
            Self::Window { after_ms, .. } => after_ms,
        }
    }

    /// The length of the window, in ms.
    #[must_use]
    pub const fn per_ms(self) -> Option<u64> {
        if let Self::Window { per_ms, .. } = self { Some(per_ms) } else { None }
    }

    /// The period of the calendar that is the window.
    #[must_use]
    pub const fn calendar(self) -> Option<CalendarPeriod> {
        if let Self::Window { calendar, .. } = self { calendar } else { None }
    }
}

/// The longest that the period takes, in ms, without a change of the clocks.
pub(crate) const fn length_ms(period: CalendarPeriod) -> u64 {
    let days = match period {
        CalendarPeriod::Hour => return HOUR_MS.unsigned_abs(),
        CalendarPeriod::Day => 1,
        CalendarPeriod::Week => 7,
        CalendarPeriod::Month => 31,
        CalendarPeriod::Year => 366,
    };
    days * DAY_MS.unsigned_abs()
}

pub(crate) const HOUR_MS: i64 = 3_600_000;

pub(crate) const DAY_MS: i64 = 24 * HOUR_MS;
