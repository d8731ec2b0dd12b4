//! Adds a rule. It takes effect after existing counters were counted.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, KeyValues, Revision};

use super::increment::out_of_bounds;
use crate::{
    Context, Feature, LogVersion, Reply,
    limiter::{
        AnchorDate, CalendarPeriod, Error, FlowControl, Limiter, Unit,
        admission::{flow::check_flow, waiting_items::check_rule},
        rules::{
            ids::{id_of, numbers, usual_numbers},
            shapes::shape_of,
        },
        state::{
            calendar::Zone,
            rows::{CounterScan, Inheritance, LimitRef, Rule, Stage, is_for_waiting},
        },
    },
    limits,
    table::Slot,
    types::{
        costs::check_unit,
        limit::{Limit, Outcome, RuleOwner},
    },
};

pub use willow_model::words::RuleMode;

/// Adds a rule. Names are unique. Two rules can have the same key values if they count in another way: one what is in use, and the
/// other what starts in an hour, for example, or the new one is a shadow rule. See [`CreateRule::beside`].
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
    /// The unit that it counts. `None` is the weight. Rules with different units can have the same key values.
    #[serde(rename = "+14 unit")]
    pub unit: Option<Unit>,
    /// Where its calendar periods start.
    #[serde(rename = "+14 anchor")]
    pub anchor: Option<AnchorDate>,
    /// The items of all queues share its buckets, although it has the key `_willow_queue_name` with the value `any`.
    #[serde(rename = "+21 spans_queues")]
    pub spans_queues: bool,
    /// The app that declares it.
    #[serde(rename = "+21 owner")]
    pub owner: Option<Box<RuleOwner>>,
    /// Whether it is adaptive or paced.
    #[serde(rename = "+22 flow")]
    pub flow: FlowControl,
}

declare! {
    CreateRule as it;
    since: it.limit.since().max(since_matching(&it.key_values)),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Grows,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: true,
    queue: None,
    route: RouteBy::Definition,
    if_match: None,
    journal: Some(Change::new(Action::Created, Target::Rule(Selector::Name(it.name.clone())))),
}

impl CreateRule {
    /// The id that the rule has, or would have, if no other has its key values.
    #[must_use]
    pub fn id(&self) -> Id {
        id_of(&self.key_values, 0)
    }

    /// Refuses what is wrong whichever other rules exist. `key` partitions the space.
    pub(crate) fn check(&self, key: Option<&Key>) -> Result<(), String> {
        self.check_unit_and_anchor()
            .and_then(|()| check_name(&self.name))
            .and_then(|()| check_window(self.limit, self.zone.as_deref(), LogVersion::NEWEST))
            .and_then(|()| check_rule(&self.key_values, self.limit))
            .and_then(|()| check_flow(self.flow, &self.key_values, self.limit, false))
            .map_err(|error| error.to_string())?;
        let in_partitions = |key| {
            crate::limiter::transfer::check_rule(&self.name, &self.key_values, (self.mode, self.flow), false, key)
        };
        key.map_or(Ok(()), in_partitions).map_err(|error| error.to_string())
    }

    pub(in crate::limiter) fn check_unit_and_anchor(&self) -> Result<(), Error> {
        if let Some(unit) = &self.unit {
            check_unit(unit).map_err(|bounds| out_of_bounds("unit", &bounds))?;
            if is_for_waiting(&self.key_values) {
                return Err(out_of_bounds("unit", "not for a rule on waiting items, which counts items"));
            }
        }
        check_anchor(self.anchor, self.limit)
    }
}

impl Rule {
    /// Whether it counts in the same way as a rule with this limit and mode.
    fn is_of_kind(&self, (limit, mode): (Limit, RuleMode), version: LogVersion) -> bool {
        self.limit.has_window_of(limit) && (self.mode == mode || !version.has(Feature::ShadowsBesideRules))
    }
}

impl Limiter {
    pub(in crate::limiter) fn create_rule(&mut self, command: CreateRule, cx: &mut Context) -> Reply {
        command.check_unit_and_anchor()?;
        let CreateRule { name, key_values, limit, mode, zone, beside, unit, anchor, spans_queues, mut owner, flow } =
            command;
        check_name(&name)?;
        check_window(limit, zone.as_deref(), cx.version)?;
        check_rule(&key_values, limit)?;
        check_flow(flow, &key_values, limit, false)?;
        if cx.has(Feature::ShadowsBesideRules) {
            // A client that ensures a rule changes the one that the refusal names, and the name says best which one it means.
            self.check_rule_name(&name, None)?;
        }
        // A declared rule stands beside the one that it replaces, even if only their time zones differ.
        let may_replace = owner.is_some() && cx.has(Feature::LastingLimits);
        if !may_replace {
            self.check_new_kind((&key_values, spans_queues), unit.as_deref(), (limit, mode), beside, cx.version)?;
        }
        let number = self.free_number(&key_values, spans_queues, may_replace)?;
        let id = id_of(&key_values, number);
        self.check_rule_name(&name, None)?;
        if self.rule_set.rules.len() >= limits::RULES {
            return Err(Error::TooMany.into());
        }
        self.rule_set.rule_shapes.check(&shape_of(number, &[&key_values]))?;
        self.forget_retired_rule(id, cx);
        let rule = Rule {
            inheritance: Inheritance::take_from(&mut owner),
            is_retired: false,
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
            unit,
            anchor,
            spans_queues,
            owner,
            succession: None,
            flow,
            generation: Revision(0),
        };
        let slot = self.rule_set.insert_rule(rule, zone);
        if flow != FlowControl::OFF {
            self.rule_set.start_generation(slot, cx);
        }
        self.start_item_scan(slot);
        let limit = LimitRef::Rule(slot);
        self.continue_change(limit, cx);
        let is_done = self.rule_set.stage(limit).is_some_and(Stage::is_in_force);
        self.answer_when_done(limit, is_done, Outcome::Rule(self.rule_view(slot)), cx)
    }

    /// The number of a new rule among those with its key values. If all are taken, the retired rule that ends first makes way.
    fn free_number(&self, key_values: &KeyValues, spans_queues: bool, may_replace: bool) -> Result<u8, Error> {
        let rule_with = |number| self.rule_set.rules.by_key(&id_of(key_values, number));
        let retired =
            |number| Some((rule_with(number).filter(|it| it.is_retired)?.owner.as_ref()?.retired_until_ms, number));
        let allowed = || numbers(spans_queues).filter(|it| may_replace || usual_numbers(spans_queues).contains(it));
        let free = allowed().find(|number| rule_with(*number).is_none());
        free.or_else(|| Some(allowed().filter_map(retired).min()?.1)).ok_or(Error::TooMany)
    }

    /// Refuses a new rule if one with its key values counts in the same way.
    fn check_new_kind(
        &self,
        (key_values, spans_queues): (&KeyValues, bool),
        unit: Option<&str>,
        terms: (Limit, RuleMode),
        beside: bool,
        version: LogVersion,
    ) -> Result<(), Error> {
        let rule_with = |number| self.rule_set.rules.by_key(&id_of(key_values, number)).filter(|it| !it.is_retired);
        let others = || numbers(spans_queues).filter_map(rule_with).filter(|rule| rule.unit.as_deref() == unit);
        // An enforced rule is not added beside a shadow rule: a client that renames that one must not start to enforce it.
        let is_its_shadow = |rule: &&Rule| terms.1 == RuleMode::Enforce && rule.limit.has_window_of(terms.0);
        let same = others().find(|rule| !beside || rule.is_of_kind(terms, version));
        same.or_else(|| others().find(is_its_shadow)).map_or(Ok(()), |rule| Err(rule.already_exists()))
    }

    /// Refuses an update after which two rules with the same key values would count in the same way.
    pub(in crate::limiter) fn check_beside(
        &self,
        slot: Slot<Rule>,
        terms: (Limit, RuleMode),
        version: LogVersion,
    ) -> Result<(), Error> {
        let rule = self.rule_set.rule(slot);
        let with_same_keys = numbers(rule.spans_queues).map(|number| id_of(&rule.key_values, number));
        let mut others = with_same_keys.filter(|id| *id != rule.id).filter_map(|id| self.rule_set.rules.by_key(&id));
        let same =
            others.find(|other| !other.is_retired && other.unit == rule.unit && other.is_of_kind(terms, version));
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

/// Refuses an anchor date that would mean nothing under this limit.
pub(super) fn check_anchor(anchor: Option<AnchorDate>, limit: Limit) -> Result<(), Error> {
    if anchor.is_none() || limit.calendar() >= Some(CalendarPeriod::Week) {
        return Ok(());
    }
    Err(out_of_bounds("anchor_date", "only for a quota per week, month or year, and not for a share"))
}

/// Refuses a change of a setting on which the counted usage depends.
pub(super) fn check_unchanged<T: PartialEq + std::fmt::Display>(
    field: &str,
    given: Option<T>,
    stored: Option<T>,
) -> Result<(), Error> {
    if given.is_none() || given == stored {
        return Ok(());
    }
    let stored = stored.map_or_else(|| "none".to_owned(), |stored| format!("`{stored}`"));
    Err(out_of_bounds(field, &format!("{stored}, because it cannot change; delete the limit, and create it again")))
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
