//! Adds a rule. It takes effect after existing counters were counted.

use serde::{Deserialize, Serialize};
pub use willow_model::words::RuleMode;
use willow_model::{Id, KeyValues, Kind, Revision};

use crate::limiter::{
    Error, Limiter, Outcome, RuleView,
    admission::waiting_items::check_rule,
    rules::shapes::shape_of,
    state::{
        calendar::{CalendarPeriod, Zone, length_ms},
        rows::{LimitRef, Rule},
        stage::{CounterScan, Stage},
    },
};
use crate::{Context, LogVersion, Reply, limits, table::Slot};

/// Adds a rule. Names are unique. Two rules can have the same key values if they count in another way: one what is in use, and the
/// other what begins in an hour, for example. See [`CreateRule::beside`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateRule {
    /// The name. It must be unique among rules.
    pub name: Box<str>,
    /// The key values to which it applies. Values may be `any`.
    pub key_values: KeyValues,
    /// The limit for each bucket.
    pub limit: Limit,
    /// Whether the rule denies requests.
    pub mode: RuleMode,
    /// The time zone of a window of the calendar. The default is UTC.
    #[serde(rename = "+6 zone")]
    pub zone: Option<Box<Zone>>,
    /// Another rule may have the same key values if it counts in another way. Otherwise, the new one is refused.
    #[serde(rename = "+6 beside")]
    pub beside: bool,
}

/// How much a bucket may count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// At most this many at the same time.
    At(u64),
    /// Any amount. It is still counted.
    Unlimited,
    /// Counts what begins, whatever has ended since. Only rules have this, from version 2 of the log on. Overrides have the
    /// window of their rule.
    Window {
        /// At most this many in any span of this length. `None` allows any amount.
        limit: Option<u64>,
        /// The length of the window, in ms. In an update, 0 takes the window away.
        per_ms: u64,
        /// The window begins and ends with this period of the calendar, in place of sliding.
        #[serde(rename = "+6 calendar")]
        calendar: Option<CalendarPeriod>,
    },
}

impl Limit {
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
    pub(in crate::limiter) const fn with_most(self, most: Option<u64>) -> Self {
        match self {
            Self::Window { per_ms, calendar, .. } => Self::Window { limit: most, per_ms, calendar },
            Self::At(_) | Self::Unlimited => Self::new(most, None),
        }
    }

    /// Whether two limits count in the same way, whatever they allow.
    pub(in crate::limiter) fn has_window_of(self, other: Self) -> bool {
        self.with_most(None) == other.with_most(None)
    }

    /// What an update to `limit` makes of this limit. It keeps its window unless `limit` has one. 0 ms takes it away.
    pub(in crate::limiter) fn updated_to(self, limit: Self) -> Self {
        match limit.per_ms() {
            None => self.with_most(limit.most()),
            Some(0) => Self::new(limit.most(), None),
            Some(_) => limit,
        }
    }

    /// This limit for a rule that has no window yet. A window of 0 ms is none.
    pub(in crate::limiter) fn of_new_rule(self) -> Self {
        Self::Unlimited.updated_to(self)
    }
}

impl CreateRule {
    /// The id that the rule has, or would have, if no other has its key values.
    #[must_use]
    pub fn id(&self) -> Id {
        id_of(&self.key_values, 0)
    }
}

/// Rules that can have the same key values.
const WITH_SAME_KEYS: u8 = 8;

/// The id of the rule with this number among those with the same key values.
fn id_of(key_values: &KeyValues, number: u8) -> Id {
    match number {
        0 => Id::derive(Kind::Rule, None, key_values.as_bytes()),
        _ => Id::derive(Kind::Rule, Some(id_of(key_values, 0)), &[number]),
    }
}

/// Its number among the rules with the same key values.
pub(in crate::limiter) fn number_of(rule: Id, key_values: &KeyValues) -> u8 {
    (0..WITH_SAME_KEYS).find(|number| id_of(key_values, *number) == rule).unwrap_or(0)
}

operation!(Limit: CreateRule -> RuleView, Outcome::Rule(rule) => rule);

impl Limiter {
    pub(in crate::limiter) fn create_rule(&mut self, command: CreateRule, cx: &mut Context) -> Reply {
        let CreateRule { name, key_values, limit, mode, zone, beside } = command;
        check_name(&name)?;
        check_window(limit, zone.as_deref(), cx.version)?;
        check_rule(&key_values, limit)?;
        let number = self.free_number(&key_values, limit, beside)?;
        let id = id_of(&key_values, number);
        self.check_rule_name(&name, None)?;
        if self.rule_set.rules.len() >= limits::RULES {
            return Err(Error::TooMany.into());
        }
        self.rule_set.rule_shapes.check(&shape_of(number, &[&key_values]))?;
        let rule = Rule {
            id,
            name,
            key_values,
            limit,
            mode,
            revision: cx.next_revision(),
            shadow_denials: 0,
            epoch: Revision(0),
            stage: Stage::Counting(CounterScan::start(cx)),
            caller: None,
            recheck: None,
        };
        let slot = self.rule_set.insert_rule(rule, zone);
        self.start_item_scan(slot);
        let limit = LimitRef::Rule(slot);
        self.continue_change(limit, cx);
        let is_done = self.rule_set.stage(limit).is_some_and(Stage::is_in_force);
        self.answer_when_done(limit, is_done, Outcome::Rule(self.rule_view(slot)), cx)
    }

    /// The number of a new rule among those with its key values. Refuses it if one of them counts in the same way.
    fn free_number(&self, key_values: &KeyValues, limit: Limit, beside: bool) -> Result<u8, Error> {
        let mut free = None;
        for number in 0..WITH_SAME_KEYS {
            let other = self.rule_set.rules.by_key(&id_of(key_values, number));
            match other {
                None => free = free.or(Some(number)),
                Some(rule) if !beside || rule.limit.has_window_of(limit) => {
                    return Err(rule.already_exists());
                }
                Some(_) => {}
            }
        }
        free.ok_or(Error::TooMany)
    }

    /// Refuses an update after which two rules with the same key values would count in the same way.
    pub(in crate::limiter) fn check_beside(&self, slot: Slot<Rule>, limit: Limit) -> Result<(), Error> {
        let rule = self.rule_set.rule(slot);
        let with_same_keys = (0..WITH_SAME_KEYS).map(|number| id_of(&rule.key_values, number));
        let mut others = with_same_keys.filter(|id| *id != rule.id).filter_map(|id| self.rule_set.rules.by_key(&id));
        let same = others.find(|other| other.limit.has_window_of(limit));
        same.map_or(Ok(()), |other| Err(other.already_exists()))
    }

    /// Refuses a name that another rule already has.
    pub(in crate::limiter) fn check_rule_name(&self, name: &str, of: Option<Slot<Rule>>) -> Result<(), Error> {
        match self.rule_set.find_rule(&crate::limiter::Selector::Name(name.into())) {
            Some(other) if Some(other) != of => Err(self.rule_set.rule(other).already_exists()),
            _ => Ok(()),
        }
    }
}

/// Refuses a window that is too short or too long.
pub(in crate::limiter) fn check_window(limit: Limit, zone: Option<&Zone>, version: LogVersion) -> Result<(), Error> {
    zone.map_or(Ok(()), Zone::check)?;
    let longest_ms = limits::window_max_ms(version);
    let bounds = limits::WINDOW_MIN_MS..=longest_ms;
    if limit.per_ms().is_none_or(|per_ms| bounds.contains(&per_ms)) {
        return Ok(());
    }
    let bounds = format!("{} to {longest_ms}", limits::WINDOW_MIN_MS);
    Err(Error::OutOfBounds { field: "per_ms".into(), bounds: bounds.into() })
}

/// Refuses an override with a window of its own.
pub(in crate::limiter) fn check_no_window(limit: Limit) -> Result<(), Error> {
    if limit.per_ms().is_none() {
        return Ok(());
    }
    Err(Error::OutOfBounds {
        field: "per_ms".into(),
        bounds: "only for rules; an override has that of its rule".into(),
    })
}

/// Refuses an invalid name.
pub(in crate::limiter) fn check_name(name: &str) -> Result<(), Error> {
    willow_model::check_name(name)
        .map_err(|error| Error::OutOfBounds { field: "name".into(), bounds: error.to_string().into() })
}

/// Refuses key values that differ from the stored ones, because they can never change.
pub(in crate::limiter) fn check_same(given: Option<&KeyValues>, stored: &KeyValues) -> Result<(), Error> {
    if given.is_some_and(|given| given != stored) { Err(Error::KeyValuesChanged) } else { Ok(()) }
}

/// Refuses a change if the resource has changed in the meantime.
pub(in crate::limiter) fn check_revision(if_match: Option<Revision>, current: Revision) -> Result<(), Error> {
    if if_match.is_some_and(|expected| expected != current) { Err(Error::RevisionMismatch { current }) } else { Ok(()) }
}
