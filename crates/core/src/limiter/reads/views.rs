//! Rules, overrides and counters as readers see them, and reads of them.

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, ValueRef, encoding::ENCODED_ANY};
use willow_query::Query;

use crate::{
    answer::{Answer, Answered, Lookup, Step},
    limiter::{
        Error, Limiter, Selector,
        rules::change::SIBLINGS,
        state::rows::{LimitRef, Override, Rule},
    },
    paging::{Listing, PageRead, Shown, indexed::Indexed, scope, with_fields::WithFields},
    table::Slot,
    types::limit::{CounterView, Limit, OverrideView, RuleView, State},
};

/// Most overlapping overrides that are named.
const OVERLAPS: usize = 100;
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
            unit: rule.unit.clone(),
            anchor: rule.anchor,
            spans_queues: rule.spans_queues,
            owner: rule.owner.clone(),
            flow: rule.flow,
        }
    }

    /// Also counts the buckets that have usage in a window, but no counter. Outcomes are replicated, so they keep the count
    /// that all versions compute.
    fn rule_view_for_reads(&self, slot: Slot<Rule>) -> RuleView {
        let view = self.rule_view(slot);
        let windows = self.rule_set.windows.by_key(&slot).map_or(0, |window| self.starts.count_of(slot, window.since));
        RuleView { buckets: view.buckets.max(windows), ..view }
    }

    pub(in crate::limiter) fn override_view(&self, slot: Slot<Override>) -> OverrideView {
        let override_ = self.rule_set.override_(slot);
        OverrideView {
            id: override_.id,
            rule: self.rule_set.rule(override_.rule).id,
            name: override_.name.clone(),
            key_values: override_.key_values.clone(),
            limit: self.rule_set.terms(LimitRef::Override(slot)).limit,
            state: self.state_of(LimitRef::Override(slot)).unwrap_or(State::Deleting),
            revision: override_.revision,
            overlaps: Vec::new(),
            guarantee: override_.guarantee,
            used: None,
            anchor: override_.anchor,
        }
    }

    /// One of [`willow_model::fields::RULES`].
    pub(crate) fn field_of_rule(&self, doc: u32, field: &str) -> Option<ValueRef<'_>> {
        let rule = self.rule_set.rule(Slot::of_doc(doc));
        match field {
            "unit" => rule.unit.as_deref().map(ValueRef::String),
            "adaptive" => Some(ValueRef::Bool(rule.flow.is_adaptive)),
            "mode" => Some(ValueRef::String(rule.mode.as_str())),
            "revision" => Some(ValueRef::U64(rule.revision.0)),
            _ => field_of_limit(rule.limit, field),
        }
    }

    /// One of [`willow_model::fields::OVERRIDES`].
    fn field_of_override(&self, doc: u32, field: &str) -> Option<ValueRef<'_>> {
        let slot = Slot::of_doc(doc);
        match field {
            "guarantee" => self.rule_set.override_(slot).guarantee.map(ValueRef::U64),
            "revision" => Some(ValueRef::U64(self.rule_set.override_(slot).revision.0)),
            _ => field_of_limit(self.rule_set.terms(LimitRef::Override(slot)).limit, field),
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

/// The fields that rules and overrides have in common. A calendar period has no `per_ms`, as in responses.
fn field_of_limit(limit: Limit, field: &str) -> Option<ValueRef<'static>> {
    match field {
        "limit" => Some(limit.most().map_or(ValueRef::String("unlimited"), ValueRef::U64)),
        "per_ms" => limit.per_ms().filter(|_| limit.calendar().is_none()).map(ValueRef::U64),
        _ => None,
    }
}

/// Reads a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetRule {
    /// The rule.
    pub rule: Selector,
}

declare_read! {
    GetRule as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

impl Answer for GetRule {
    type Input<'a> = &'a Limiter;
    type Reply = RuleView;
    type Progress = ();

    fn answer(&self, (): &mut (), limiter: &Limiter, _: Lookup<'_>) -> Answered<RuleView> {
        let slot = limiter.rule_set.find_rule(&self.rule).ok_or(Error::NoSuchRule)?;
        Ok(Step::Done(limiter.rule_view_for_reads(slot)))
    }
}

/// Reads a page of rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryRules {
    /// The query.
    pub query: Query,
}

declare_read! {
    QueryRules as it;
    since: Feature::RuleFields.since_if(it.query.fields().next().is_some()),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

impl Answer for QueryRules {
    type Input<'a> = &'a Limiter;
    type Reply = Listing<RuleView>;
    type Progress = PageRead<RuleView>;

    fn answer(&self, page: &mut PageRead<RuleView>, limiter: &Limiter, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let field = |doc, field: &str, _| limiter.field_of_rule(doc, field);
        page.step(&self.query, &WithFields::new(limiter.rule_collection(), field, |_| 0), lookup)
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

declare_read! {
    GetOverride as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

impl Answer for GetOverride {
    type Input<'a> = &'a Limiter;
    type Reply = OverrideView;
    type Progress = ();

    fn answer(&self, (): &mut (), limiter: &Limiter, lookup: Lookup<'_>) -> Answered<OverrideView> {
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

declare_read! {
    QueryOverrides as it;
    since: Feature::RuleFields.since_if(it.query.fields().next().is_some()),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

impl Answer for QueryOverrides {
    type Input<'a> = &'a Limiter;
    type Reply = Listing<OverrideView>;
    type Progress = PageRead<OverrideView>;

    fn answer(
        &self,
        page: &mut PageRead<OverrideView>,
        limiter: &Limiter,
        lookup: Lookup<'_>,
    ) -> Answered<Self::Reply> {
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
        let field = |doc, field: &str, _| limiter.field_of_override(doc, field);
        page.step(&self.query, &WithFields::new(overrides, field, |_| 0), lookup)
    }
}

/// Reads a counter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetCounter {
    /// The id of the counter.
    pub counter: Id,
}

declare_read! {
    GetCounter as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: true,
    route: ReadRoute::Id(it.counter),
}

impl Answer for GetCounter {
    type Input<'a> = &'a Limiter;
    type Reply = CounterView;
    type Progress = ();

    fn answer(&self, (): &mut (), limiter: &Limiter, _: Lookup<'_>) -> Answered<CounterView> {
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

declare_read! {
    QueryCounters as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: true,
    route: ReadRoute::Page,
}

impl Answer for QueryCounters {
    type Input<'a> = &'a Limiter;
    type Reply = Listing<CounterView>;
    type Progress = PageRead<CounterView>;

    fn answer(&self, page: &mut PageRead<CounterView>, limiter: &Limiter, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let field = |doc, field: &str, _| limiter.field_of_counter(doc, field);
        page.step(&self.query, &WithFields::new(limiter.counter_collection(), field, |_| 0), lookup)
    }
}

/// Whether a counter could match both patterns.
fn may_meet(a: &KeyValues, b: &KeyValues) -> bool {
    a.encoded_pairs().all(|(key, value)| {
        b.get_encoded(key).is_none_or(|other| other == value || value == ENCODED_ANY || other == ENCODED_ANY)
    })
}

impl Shown for RuleView {
    fn bytes(&self) -> usize {
        self.key_values.as_bytes().len()
    }
}

impl Shown for OverrideView {
    fn bytes(&self) -> usize {
        self.key_values.as_bytes().len()
    }
}

impl Shown for CounterView {
    fn bytes(&self) -> usize {
        self.key_values.as_bytes().len()
    }
}

impl QueryRules {
    /// Page tokens and cursors belong to this name.
    pub(crate) const SCOPE: &[u8] = b"rules";
}

impl Limiter {
    /// The rules, as a source of pages.
    pub(crate) fn rule_collection(&self) -> Indexed<'_, impl Fn(u32) -> RuleView> {
        let (index, view) = (&self.rule_set.rule_index, |doc| self.rule_view_for_reads(Slot::of_doc(doc)));
        Indexed { scope: QueryRules::SCOPE, index, within: None, view }
    }
}

impl QueryCounters {
    /// Page tokens and cursors belong to this name.
    pub(crate) const SCOPE: &[u8] = b"counters";
}

impl Limiter {
    /// The counters, as a source of pages.
    pub(crate) fn counter_collection(&self) -> Indexed<'_, impl Fn(u32) -> CounterView> {
        let (index, view) = (&self.counters.index, |doc| self.counter_view(Slot::of_doc(doc)));
        Indexed { scope: QueryCounters::SCOPE, index, within: None, view }
    }
}
