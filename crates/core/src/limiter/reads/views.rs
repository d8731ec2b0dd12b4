//! Rules, overrides and counters as readers see them, and reads of them.

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Revision, ValueRef, encoding::ENCODED_ANY};
use willow_query::Query;

use crate::limiter::{
    Error, Limit, Limiter, RuleMode, Selector,
    state::rows::{LimitRef, Override, Rule},
};
use crate::{
    Space,
    paging::{
        indexed::{Indexed, Listing, PageRead, scope},
        with_fields::WithFields,
    },
    read::{Answer, Answered, Lookup, Step, all_spaces::Collection},
    table::Slot,
};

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
}

/// Most overlapping overrides that are named.
const OVERLAPS: usize = 100;
/// Overrides of the same rule that are read to find overlapping ones.
pub(in crate::limiter) const SIBLINGS: usize = 1000;

impl Limiter {
    pub(in crate::limiter) fn rule_view(&self, slot: Slot<Rule>) -> RuleView {
        let rule = self.rule_set.rule(slot);
        let overrides = self.rule_set.overrides_of(slot).map_or(0, RoaringBitmap::len);
        RuleView {
            id: rule.id,
            name: rule.name.clone(),
            key_values: rule.key_values.clone(),
            limit: rule.limit,
            mode: rule.mode,
            state: rule.stage.state(),
            revision: rule.revision,
            overrides: u32::try_from(overrides).unwrap_or(u32::MAX),
            buckets: self.buckets.counting(LimitRef::Rule(slot)),
            shadow_denials: rule.shadow_denials,
            time_zone: self.rule_set.time_zone(slot),
        }
    }

    pub(in crate::limiter) fn override_view(&self, slot: Slot<Override>) -> OverrideView {
        let override_ = self.rule_set.override_(slot);
        OverrideView {
            id: override_.id,
            rule: self.rule_set.rule(override_.rule).id,
            name: override_.name.clone(),
            key_values: override_.key_values.clone(),
            limit: self.rule_set.terms(LimitRef::Override(slot)).limit,
            state: override_.stage.state(),
            revision: override_.revision,
            overlaps: Vec::new(),
            guarantee: override_.guarantee,
            used: None,
        }
    }

    /// A field of a counter that queries can use.
    pub(crate) fn field_of_counter(&self, doc: u32, field: &str) -> Option<ValueRef<'_>> {
        let counter = self.counters.row(Slot::of_doc(doc));
        let number = match field {
            "amount" => counter.free.saturating_add(counter.held),
            "held" => counter.held,
            "revision" => counter.revision.0,
            _ => return None,
        };
        Some(ValueRef::U64(number))
    }

    /// Names of other overrides of the same rule that may match the same counters. Reads at most `siblings` overrides.
    pub(in crate::limiter) fn overlaps(&self, slot: Slot<Override>, siblings: usize) -> Vec<Box<str>> {
        let override_ = self.rule_set.override_(slot);
        if override_.guarantee.is_some() {
            return Vec::new();
        }
        let siblings =
            self.rule_set.overrides_of(override_.rule).into_iter().flatten().map(Slot::of_doc).take(siblings);
        let others = siblings.filter(|sibling| *sibling != slot).map(|sibling| self.rule_set.override_(sibling));
        let others = others.filter(|other| other.guarantee.is_none());
        let overlap = others.filter(|other| may_meet(&other.key_values, &override_.key_values));
        overlap.take(OVERLAPS).map(|other| other.name.clone()).collect()
    }
}

/// Reads a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetRule {
    /// The rule.
    pub rule: Selector,
}

impl Answer for GetRule {
    type Reply = RuleView;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, _: Lookup<'_>) -> Answered<RuleView> {
        let limiter = &space.limiter;
        let slot = limiter.rule_set.find_rule(&self.rule).ok_or(Error::NoSuchRule)?;
        Ok(Step::Done(limiter.rule_view(slot)))
    }
}

/// Reads a page of rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryRules {
    /// The query.
    pub query: Query,
}

impl Answer for QueryRules {
    type Reply = Listing<RuleView>;
    type Progress = PageRead<RuleView>;

    fn answer(&self, page: &mut PageRead<RuleView>, space: &Space, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        page.step(&self.query, &Self::of(space, lookup.now_ms), lookup)
    }
}

impl Collection for QueryRules {
    const NAME: &'static [u8] = b"rules";
    type View = RuleView;

    fn new(query: Query) -> Self {
        Self { query }
    }

    fn query(&self) -> &Query {
        &self.query
    }

    fn of(space: &Space, _: u64) -> Indexed<'_, impl Fn(u32) -> RuleView> {
        let limiter = &space.limiter;
        let (index, view) = (&limiter.rule_set.rule_index, |doc| limiter.rule_view(Slot::of_doc(doc)));
        Indexed { scope: Self::NAME, index, within: None, view }
    }
}

/// Reads an override, with those that overlap with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetOverride {
    /// The rule.
    pub rule: Selector,
    /// The override.
    pub override_: Selector,
}

impl Answer for GetOverride {
    type Reply = OverrideView;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, lookup: Lookup<'_>) -> Answered<OverrideView> {
        let limiter = &space.limiter;
        let rule = limiter.rule_set.find_rule(&self.rule).ok_or(Error::NoSuchRule)?;
        let slot = limiter.rule_set.find_override(rule, &self.override_).ok_or(Error::NoSuchOverride)?;
        let overlaps = limiter.overlaps(slot, SIBLINGS);
        let view = limiter.override_view(slot);
        Ok(Step::Done(OverrideView { overlaps, used: limiter.used_of_share(slot, lookup.now_ms), ..view }))
    }
}

/// Reads a page of a rule's overrides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryOverrides {
    /// The rule.
    pub rule: Selector,
    /// The query.
    pub query: Query,
}

impl Answer for QueryOverrides {
    type Reply = Listing<OverrideView>;
    type Progress = PageRead<OverrideView>;

    fn answer(&self, page: &mut PageRead<OverrideView>, space: &Space, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let limiter = &space.limiter;
        let rule = limiter.rule_set.find_rule(&self.rule).ok_or(Error::NoSuchRule)?;
        let none = RoaringBitmap::new();
        let overrides = Indexed {
            scope: &scope(b"overrides", limiter.rule_set.rule(rule).id),
            index: &limiter.rule_set.override_index,
            within: Some(limiter.rule_set.overrides_of(rule).unwrap_or(&none)),
            view: |doc| {
                let used = limiter.used_of_share(Slot::of_doc(doc), lookup.now_ms);
                OverrideView { used, ..limiter.override_view(Slot::of_doc(doc)) }
            },
        };
        page.step(&self.query, &overrides, lookup)
    }
}

/// Reads a counter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetCounter {
    /// The id of the counter.
    pub counter: Id,
}

impl Answer for GetCounter {
    type Reply = CounterView;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, _: Lookup<'_>) -> Answered<CounterView> {
        let limiter = &space.limiter;
        let slot = limiter.counters.rows.slot(&self.counter).ok_or(Error::NoSuchCounter)?;
        Ok(Step::Done(limiter.counter_view(slot)))
    }
}

/// Reads a page of counters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryCounters {
    /// The query.
    pub query: Query,
}

impl Answer for QueryCounters {
    type Reply = Listing<CounterView>;
    type Progress = PageRead<CounterView>;

    fn answer(&self, page: &mut PageRead<CounterView>, space: &Space, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let field = |doc, field: &str, _| space.limiter.field_of_counter(doc, field);
        page.step(&self.query, &WithFields::new(Self::of(space, lookup.now_ms), field, |_| 0), lookup)
    }
}

impl Collection for QueryCounters {
    const NAME: &'static [u8] = b"counters";
    type View = CounterView;

    fn new(query: Query) -> Self {
        Self { query }
    }

    fn query(&self) -> &Query {
        &self.query
    }

    fn of(space: &Space, _: u64) -> Indexed<'_, impl Fn(u32) -> CounterView> {
        let limiter = &space.limiter;
        let (index, view) = (&limiter.counters.index, |doc| limiter.counter_view(Slot::of_doc(doc)));
        Indexed { scope: Self::NAME, index, within: None, view }
    }
}

/// Whether a counter could match both patterns.
fn may_meet(a: &KeyValues, b: &KeyValues) -> bool {
    a.encoded_pairs().all(|(key, value)| {
        b.get_encoded(key).is_none_or(|other| other == value || value == ENCODED_ANY || other == ENCODED_ANY)
    })
}
