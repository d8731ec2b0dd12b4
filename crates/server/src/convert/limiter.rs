//! Rules, overrides, counters, explain.

use willow_api::{
    ErrorCode, KeyValuesInput, Problem,
    limiter::{
        AdaptiveLimit, Blocking, Bucket, CalendarPeriod, Counter, CreateRuleRequest, Explanation, Hold, IncrementReply,
        Limit, LimitChange, LimitExplanation, LimitHolder, LimitHolderKind, ListedHold, Override, Rule,
        RuleDeclaration, RuleExplanation, RuleState, Signal, UnsavedRule, UpdateRuleRequest, Verdict,
    },
    lock::RenewedReply,
};
use willow_core::{
    limiter as core,
    queue::{Holder, HolderKind},
};
use willow_model::{KeyValues, Origin, ValueRef};

use super::{costs_out, misplaced, owned};
use crate::reply::Failure;

/// A limit, and the length of its window or the period of the calendar that it is.
pub(crate) fn limit(
    limit: Limit,
    per_ms: Option<u64>,
    each: Option<CalendarPeriod>,
    prefix: &str,
) -> Result<core::Limit, Failure> {
    let most = if let Limit::At(at) = limit { Some(at) } else { None };
    match (per_ms, each) {
        (Some(_), Some(_)) => Err(misplaced(&format!("{prefix}each"), "give either `each` or `per_ms`")),
        (_, Some(period)) => Ok(core::Limit::each(period, most)),
        (_, None) => Ok(core::Limit::new(most, per_ms)),
    }
}

/// The time zone of a window of the calendar.
pub(crate) fn zone(
    each: Option<CalendarPeriod>,
    name: Option<&str>,
    now_ms: u64,
) -> Result<Option<Box<core::Zone>>, Failure> {
    match name {
        Some(_) if each.is_none() => {
            let problem = Problem::new(ErrorCode::InvalidField, "a time zone applies only to a calendar period");
            Err(problem.advise("give `each` a calendar period, such as day or month").at("time_zone").into())
        }
        None => Ok(None),
        Some(name) => {
            let zone = willow_node::zone(name, now_ms);
            Ok(Some(Box::new(zone.map_err(|error| misplaced("time_zone", &error.to_string()))?)))
        }
    }
}

pub(crate) fn anchor(date: Option<&str>) -> Result<Option<core::AnchorDate>, Failure> {
    let invalid = || misplaced("anchor_date", "this is not a date from 1970 on, such as 2026-03-15");
    date.map(|date| core::AnchorDate::parse(date).ok_or_else(invalid)).transpose()
}

/// The key values of a new rule or override. On the command line, `*` stands for any value. A user who writes this in
/// JSON would otherwise get a rule that limits nothing.
pub(crate) fn new_pattern(input: &KeyValuesInput) -> Result<KeyValues, Failure> {
    let key_values = super::key_values(input, Origin::Pattern, "key_values")?;
    if let Some((key, _)) = key_values.iter().find(|(_, value)| *value == ValueRef::String("*")) {
        let detail = format!("the value of {key} is the text `*`; for any value, write {{\"any\": true}}");
        return Err(Problem::new(ErrorCode::InvalidKeyValues, detail).at("key_values").into());
    }
    Ok(key_values)
}

/// `now_ms` is in ms since the Unix epoch.
pub(crate) fn create_rule(request: CreateRuleRequest, now_ms: u64) -> Result<core::CreateRule, Failure> {
    Ok(core::CreateRule {
        key_values: new_pattern(&request.key_values)?,
        name: super::name(request.name)?,
        limit: limit(request.limit, request.per_ms, request.each, "")?,
        mode: request.mode.unwrap_or_default(),
        beside: request.beside.unwrap_or(true),
        zone: zone(request.each, request.time_zone.as_deref(), now_ms)?,
        unit: request.unit.map(Into::into),
        anchor: anchor(request.anchor_date.as_deref())?,
        spans_queues: false,
        owner: None,
        flow: flow(request.adaptive, request.pace, request.burst),
    })
}

pub(super) fn flow(is_adaptive: bool, is_paced: bool, burst: Option<u64>) -> core::FlowControl {
    core::FlowControl { is_adaptive, burst: burst.or_else(|| is_paced.then_some(1)) }
}

pub(crate) fn flow_change(request: &UpdateRuleRequest) -> Result<Option<core::FlowChange>, Failure> {
    let change = core::FlowChange { is_adaptive: request.adaptive, is_paced: request.pace, burst: request.burst };
    if change.burst == Some(0) {
        return Err(super::out_of_bounds("burst", "at least 1"));
    }
    if change.is_paced == Some(false) && change.burst.is_some() {
        return Err(misplaced("burst", "a burst belongs to pacing; leave out `burst`, or set `pace` to true"));
    }
    Ok(Some(change).filter(|change| *change != core::FlowChange::default()))
}

/// `prefix` is the path of these fields.
pub(crate) fn feedback(
    signal: Option<Signal>,
    retry_after_ms: Option<u64>,
    rule: Option<String>,
    prefix: &str,
) -> Result<Option<Box<core::Feedback>>, Failure> {
    let Some(signal) = signal else {
        let given = [("retry_after_ms", retry_after_ms.is_some()), ("signal_rule", rule.is_some())];
        let Some((field, _)) = given.into_iter().find(|(_, is_given)| *is_given) else { return Ok(None) };
        return Err(misplaced(&format!("{prefix}{field}"), &format!("`{field}` needs a `signal`: overloaded or down")));
    };
    let rule = super::label(rule, &format!("{prefix}signal_rule"))?;
    Ok(Some(Box::new(core::Feedback { signal, retry_after_ms, rule, within: None })))
}

fn adaptive(view: Option<Box<core::AdaptiveView>>) -> Option<AdaptiveLimit> {
    let core::AdaptiveView { limit, lowered_ago_ms, breaker, resumes_in_ms, history } = *view?;
    let history = history.into_iter().map(|(ago_ms, limit)| LimitChange { ago_ms, limit }).collect();
    Some(AdaptiveLimit { limit, lowered_ago_ms, breaker, resumes_in_ms, history })
}

/// The length of a window that is not a period of the calendar.
pub(super) fn sliding_ms(limit: core::Limit) -> Option<u64> {
    limit.per_ms().filter(|_| limit.calendar().is_none())
}

pub(super) fn limit_out(limit: core::Limit) -> Limit {
    limit.most().map_or(Limit::Unlimited, Limit::At)
}

fn state(state: core::State) -> RuleState {
    match state {
        core::State::Counting => RuleState::Counting,
        core::State::Active => RuleState::Active,
        core::State::Deleting => RuleState::Deleting,
    }
}

pub(crate) fn rule(view: core::RuleView) -> Rule {
    Rule {
        id: view.id,
        space: None,
        name: view.name.into(),
        key_values: view.key_values,
        limit: limit_out(view.limit),
        per_ms: sliding_ms(view.limit),
        each: view.limit.calendar(),
        // A rule that no longer has a calendar period still stores its zone.
        time_zone: owned(view.time_zone).filter(|_| view.limit.calendar().is_some()),
        mode: view.mode,
        state: state(view.state),
        revision: view.revision,
        overrides: view.overrides,
        buckets: view.buckets,
        shadow_denials: view.shadow_denials,
        unit: view.unit.as_deref().map(str::to_owned),
        anchor_date: view.anchor.map(|date| date.to_string()),
        missed_queues: Vec::new(),
        declared: view.owner.map(|owner| RuleDeclaration {
            limit: owner.declared.map(|(limit, _)| limit_out(limit)),
            overridden: owner.is_overridden,
            app: owner.app.into(),
        }),
        shared: view.spans_queues,
        adaptive: view.flow.is_adaptive,
        pace: view.flow.burst.is_some(),
        burst: view.flow.burst.filter(|burst| *burst > 1),
    }
}

pub(crate) fn override_(view: core::OverrideView) -> Override {
    Override {
        missed_queues: Vec::new(),
        id: view.id,
        rule: view.rule,
        name: view.name.into(),
        key_values: view.key_values,
        limit: limit_out(view.limit),
        per_ms: sliding_ms(view.limit),
        each: view.limit.calendar(),
        state: state(view.state),
        revision: view.revision,
        overlaps: view.overlaps.into_iter().map(Into::into).collect(),
        guarantee: view.guarantee,
        anchor_date: view.anchor.map(|date| date.to_string()),
        used: view.used,
        borrowed: view.used.zip(view.guarantee).map(|(used, guarantee)| used.saturating_sub(guarantee)),
    }
}

pub(crate) fn counter(view: core::CounterView) -> Counter {
    Counter {
        id: view.id,
        space: None,
        key_values: view.key_values,
        amount: view.amount,
        held: view.held,
        costs: costs_out(&view.costs),
        revision: view.revision,
    }
}

pub(crate) fn bucket(view: core::BucketView) -> Bucket {
    Bucket {
        rule: view.rule,
        rule_name: view.rule_name.into(),
        mode: view.mode,
        override_: view.override_,
        override_name: owned(view.override_name),
        key_values: view.key_values,
        used: view.used,
        limit: limit_out(view.limit),
        per_ms: sliding_ms(view.limit),
        each: view.limit.calendar(),
        fullness: view.fullness,
        waiting: view.waiting,
        held_back: view.held_back,
        unit: view.unit.as_deref().map(str::to_owned),
        isolated_queue: owned(view.isolated_queue),
        adaptive: adaptive(view.adaptive),
        paced: view.is_paced,
    }
}

pub(crate) fn renewed(core::Renewal { expires_in_ms, is_wanted_back }: core::Renewal) -> RenewedReply {
    RenewedReply { expires_in_ms, wanted_back: is_wanted_back }
}

pub(crate) fn listed_hold(hold: core::ListedHold) -> ListedHold {
    let core::ListedHold { id, key_values, amount, ttl_ms, expires_in_ms, owner, costs } = hold;
    ListedHold { id, key_values, amount, ttl_ms, expires_in_ms, owner: owner.map(Into::into), costs: costs_out(&costs) }
}

pub(crate) fn incremented(done: core::Incremented) -> IncrementReply {
    IncrementReply {
        counter: counter(done.counter),
        hold: done.hold.map(|hold| Hold { id: hold.id, expires_in_ms: hold.expires_in_ms }),
        shadow_denied_by: done.shadow_denied_by.into_iter().map(blocking).collect(),
    }
}

pub(crate) fn blocking(blocking: core::Blocking) -> Blocking {
    let (share, lent) = blocking.lent.map(|lent| (lent.share.into(), lent.amount)).unzip();
    Blocking {
        share,
        lent,
        rule: Some(blocking.rule),
        rule_name: blocking.rule_name.into(),
        override_: blocking.override_,
        override_name: owned(blocking.override_name),
        bucket: blocking.bucket,
        used: blocking.used,
        requested: blocking.requested,
        limit: blocking.limit,
        unit: blocking.unit.as_deref().map(str::to_owned),
        per_ms: blocking.retry.per_ms().filter(|_| blocking.retry.calendar().is_none()),
        each: blocking.retry.calendar(),
        waiting: blocking.waiting,
        retry_after_ms: blocking.retry.after_ms(),
        holders: Vec::new(),
        adaptive: adaptive(blocking.adaptive),
        paced: blocking.is_paced,
    }
}

pub(crate) fn holder(holder: Holder) -> LimitHolder {
    let Holder { key_values, amount, kind } = holder;
    let nothing = LimitHolder {
        kind: LimitHolderKind::Counter,
        key_values,
        amount,
        queue: None,
        item: None,
        consumer: None,
        held_for_ms: None,
        expires_in_ms: None,
    };
    match kind {
        HolderKind::Item { queue, item, consumer, held_for_ms, expires_in_ms } => LimitHolder {
            kind: LimitHolderKind::Item,
            queue: Some(queue.into()),
            item: Some(item),
            consumer: owned(consumer),
            held_for_ms,
            expires_in_ms: Some(expires_in_ms),
            ..nothing
        },
        HolderKind::Hold { expires_in_ms, owner, held_for_ms, id: _ } => {
            let consumer = owner.map(Into::into);
            LimitHolder {
                kind: LimitHolderKind::Hold,
                expires_in_ms: Some(expires_in_ms),
                consumer,
                held_for_ms,
                ..nothing
            }
        }
        HolderKind::Counter => nothing,
    }
}

/// A rule to try out. `at` is its position in the list.
pub(crate) fn unsaved(rule: UnsavedRule, at: usize) -> Result<core::CreateRule, Failure> {
    Ok(core::CreateRule {
        key_values: super::key_values(&rule.key_values, Origin::Pattern, &format!("rules[{at}].key_values"))?,
        name: super::name(rule.name)?,
        limit: limit(rule.limit, rule.per_ms, rule.each, &format!("rules[{at}]."))?,
        mode: rule.mode.unwrap_or_default(),
        beside: false,
        zone: None,
        unit: rule.unit.map(Into::into),
        anchor: None,
        owner: None,
        spans_queues: false,
        flow: core::FlowControl::OFF,
    })
}

pub(crate) fn explanation(explanation: core::Explanation) -> Explanation {
    Explanation {
        revision: explanation.revision,
        allowed: explanation.allowed,
        rules: explanation.rules.into_iter().map(rule_explanation).collect(),
        truncated: explanation.truncated,
        denied_by: explanation.denied_by.into_iter().map(blocking).collect(),
    }
}

fn rule_explanation(rule: core::RuleExplanation) -> RuleExplanation {
    let (verdict, key, limits) = match rule.verdict {
        core::Verdict::MissingKey { key } => (Verdict::MissingKey, Some(key), Vec::new()),
        core::Verdict::ValueDiffers { key } => (Verdict::ValueDiffers, Some(key), Vec::new()),
        core::Verdict::Matched(limits) => (Verdict::Matched, None, limits),
    };
    RuleExplanation {
        rule: rule.rule,
        name: rule.name.into(),
        key_values: rule.key_values,
        mode: rule.mode,
        verdict,
        key: owned(key),
        limits: limits.into_iter().map(limit_explanation).collect(),
    }
}

fn limit_explanation(explained: core::LimitExplanation) -> LimitExplanation {
    LimitExplanation {
        override_: explained.override_,
        override_name: owned(explained.override_name),
        bucket: explained.bucket,
        used: explained.used,
        requested: explained.requested,
        limit: limit_out(explained.limit),
        per_ms: sliding_ms(explained.limit),
        each: explained.limit.calendar(),
        waiting: explained.waiting,
        allowed: explained.allowed,
        adaptive: adaptive(explained.adaptive),
        unit: explained.unit.as_deref().map(str::to_owned),
    }
}
