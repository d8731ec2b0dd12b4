//! Counters, holds, explain.

use std::collections::BTreeSet;

use willow_api::{
    Id, QueryInput,
    limiter::{
        Counter, DecrementRequest, ExplainRequest, HeartbeatHoldRequest, IncrementRequest, ReleaseHoldReply,
        ReleaseHoldRequest, SetCounterRequest,
    },
};
use willow_core::{
    access::Permission,
    limiter::{
        CreateRule, Decrement, ExplainLimits, GetCounter, HeartbeatHold, Increment, QueryBuckets, QueryCounters,
        QueryHolds, ReleaseHold, SetCounter,
    },
    limits,
};
use willow_model::{Origin, fields};
use willow_query::Filter;

use super::{ReadParams, paging, queue::explain::add_holders};
use crate::{
    access::{Allowed, LimitsManage, LimitsRead, LimitsUse},
    convert::{self, limiter as to},
    extract::{Args, Body, Parameters, Within},
    reply::{self, HandlerResult},
    space::InSpaces,
    views::{chains::with_deadlock, overviews::seen_bucket},
};

pub(crate) async fn increment_counter(
    app: Allowed<LimitsUse>,
    within: Within,
    body: Body<IncrementRequest>,
) -> HandlerResult {
    let request = body.value;
    let increment = Increment {
        key_values: convert::key_values(&request.key_values, Origin::Counter, "key_values")?,
        amount: request.amount.unwrap_or(1),
        costs: convert::costs(request.costs),
        hold_ttl_ms: request.hold.map(|hold| hold.ttl_ms),
        wait_ms: request.wait_ms.unwrap_or(0),
        owner: request.owner.map(Into::into),
        within: within.of_wait(request.wait_ms.unwrap_or(0)),
    };
    let mut incremented = match app.propose(increment, body.caller).await {
        Ok(incremented) => incremented,
        Err(failure) => return Err(Box::pin(with_deadlock(&app, failure)).await),
    };
    app.hide_rules(&mut incremented.shadow_denied_by, |limit| Some(limit.rule)).await?;
    Ok(reply::json(&to::incremented(incremented)))
}

pub(crate) async fn decrement_counter(app: Allowed<LimitsUse>, body: Body<DecrementRequest>) -> HandlerResult {
    let request = body.value;
    let decrement = Decrement {
        key_values: convert::key_values(&request.key_values, Origin::Counter, "key_values")?,
        amount: request.amount.unwrap_or(1),
        costs: convert::costs(request.costs),
    };
    let view = app.propose(decrement, body.caller).await?;
    Ok(reply::json(&to::counter(view)))
}

pub(crate) async fn set_counter(app: Allowed<LimitsManage>, body: Body<SetCounterRequest>) -> HandlerResult {
    let request = body.value;
    if request.unit.is_some() && request.only_begun != Some(true) {
        return Err(convert::misplaced("unit", "`unit` belongs to `only_begun`"));
    }
    let set = SetCounter {
        key_values: convert::key_values(&request.key_values, Origin::Counter, "key_values")?,
        amount: request.amount,
        only_begun: request.only_begun.unwrap_or(false),
        unit: request.unit.map(Into::into),
    };
    let view = app.propose(set, body.caller).await?;
    Ok(reply::json(&to::counter(view)))
}

pub(crate) async fn query_counters(
    app: Allowed<LimitsRead, InSpaces>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let counters =
        app.query::<QueryCounters>(convert::query(&body.value, &fields::COUNTERS)?, params.consistency).await?;
    Ok(paging::page(app.is_restricted(), counters, |(space, view)| Counter { space, ..to::counter(view) }))
}

pub(crate) async fn get_counter(
    app: Allowed<LimitsRead>,
    Args(counter): Args<Id>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    let view = app.read(GetCounter { counter }, params.consistency).await?;
    Ok(reply::json(&to::counter(view)))
}

pub(crate) async fn query_buckets(
    app: Allowed<LimitsRead>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query_without_cursor(&body.value, &fields::BUCKETS)?;
    let buckets = app.read(QueryBuckets { query, of_rules: Filter::all() }, params.consistency).await?;
    Ok(paging::page(app.is_restricted(), buckets, |view| seen_bucket(&app, view)))
}

pub(crate) async fn query_holds(
    app: Allowed<LimitsRead>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query_without_cursor(&body.value, &fields::HOLDS)?;
    let holds = app.read(QueryHolds { query }, params.consistency).await?;
    Ok(paging::page(app.is_restricted(), holds, to::listed_hold))
}

pub(crate) async fn heartbeat_hold(app: Allowed<LimitsUse>, body: Body<HeartbeatHoldRequest>) -> HandlerResult {
    let heartbeat = HeartbeatHold { hold: body.value.hold, ttl_ms: body.value.ttl_ms };
    let renewal = app.propose(heartbeat, body.caller).await?;
    Ok(reply::json(&convert::limiter::renewed(renewal)))
}

pub(crate) async fn release_hold(app: Allowed<LimitsUse>, body: Body<ReleaseHoldRequest>) -> HandlerResult {
    let ReleaseHoldRequest { hold, used, signal, retry_after_ms, signal_rule, request_id: _ } = body.value;
    let feedback = convert::limiter::feedback(signal, retry_after_ms, signal_rule, "")?;
    let amount = app.propose(ReleaseHold { hold, used: convert::costs(used), feedback }, body.caller).await?;
    signal.into_iter().for_each(|signal| app.metrics.signals.count(signal));
    Ok(reply::json(&ReleaseHoldReply { amount }))
}

pub(crate) async fn explain_limits(
    app: Allowed<LimitsRead>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<ExplainRequest>,
) -> HandlerResult {
    let request = body.value;
    let key_values = convert::key_values(&request.key_values, Origin::Probe, "key_values")?;
    let amount = request.amount.unwrap_or(1);
    if amount == 0 {
        return Err(convert::out_of_bounds("amount", "at least 1"));
    }
    if request.rules.len() > limits::WHAT_IF_RULES {
        return Err(convert::out_of_bounds("rules", &format!("at most {}", limits::WHAT_IF_RULES)));
    }
    let rules = request.rules.into_iter().enumerate().map(|(at, rule)| to::unsaved(rule, at));
    let app = app.at_rules_for(&key_values, params.consistency).await?.seen_with(Permission::LimitsRead);
    let costs = convert::costs(request.costs);
    costs.check().map_err(|bounds| convert::out_of_bounds("costs", &bounds))?;
    let explain = ExplainLimits { key_values, amount, costs, rules: rules.collect::<Result<_, _>>()? };
    let unsaved: BTreeSet<Id> = explain.rules.iter().map(CreateRule::id).collect();
    let mut explanation = app.read(explain, params.consistency).await?;
    app.hide_rules(&mut explanation.denied_by, |limit| Some(limit.rule).filter(|rule| !unsaved.contains(rule))).await?;
    app.hide_rules(&mut explanation.rules, |rule| rule.rule).await?;
    let mut explanation = to::explanation(explanation);
    add_holders(&app, &mut explanation.denied_by, params.consistency).await?;
    Ok(reply::json(&explanation))
}
