//! Limiter rules and overrides.

use axum::response::Response;
use http::StatusCode;
use willow_api::{
    Consistency, ErrorCode, Problem, QueryInput,
    limiter::{
        CreateOverrideRequest, CreateRuleRequest, Override, ResetRuleRequest, Rule, UpdateOverrideRequest,
        UpdateRuleRequest,
    },
    queue::DoneReply,
};
use willow_core::{
    access::Permission,
    limiter::{
        CreateOverride, CreateRule, DeleteOverride, DeleteRule, GetOverride, GetRule, OverrideView, QueryOverrides,
        QueryRules, ResetRule, RuleView, Selector, UpdateOverride, UpdateRule,
    },
};
use willow_model::{KeyValues, Origin, fields, reserved};

use super::{ReadParams, paging};
use crate::{
    access::{Allowed, LimitsManage, LimitsRead},
    caller::Caller,
    convert::{self, limiter as to},
    extract::{Args, Body, IfMatch, Named, Parameters},
    reply::{self, Failure, HandlerResult},
    space::{InSpace, InSpaces},
};

/// The most isolated queues that a reply names.
const MISSED_QUEUES: usize = 100;

/// The isolated queues that a limit with these key values would apply to, if they did not have their own rules.
async fn missed_queues(app: &InSpace, key_values: &KeyValues) -> Vec<String> {
    let named = key_values.get(reserved::QUEUE_NAME).and_then(|queue| queue.as_str());
    // The change was made, so this must not fail the request.
    let isolated = app.isolated_queues(Consistency::Stale).await.unwrap_or_default();
    let missed = isolated.into_iter().map(|(queue, _)| String::from(queue));
    let may_see = !app.seen_with(Permission::QueuesRead).is_restricted();
    missed.filter(|queue| may_see && named.is_none_or(|named| named == queue)).take(MISSED_QUEUES).collect()
}

/// The response comes from a read after the write, because the replicated outcome shows only what every version of the log computes.
/// The outcome stands in if the read fails, or shows a later change.
async fn changed_rule_reply(app: &InSpace, status: StatusCode, written: RuleView) -> Response {
    let read = app.read(GetRule { rule: Selector::Id(written.id) }, Consistency::Linearizable).await;
    let view = read.ok().filter(|view| view.revision == written.revision).unwrap_or(written);
    let missed_queues = missed_queues(app, &view.key_values).await;
    reply::json_at(status, view.revision, &Rule { missed_queues, ..to::rule(view) })
}

/// See [`changed_rule_reply`].
async fn changed_override_reply(app: &InSpace, status: StatusCode, written: OverrideView) -> Response {
    let read = GetOverride { rule: Selector::Id(written.rule), override_: Selector::Id(written.id) };
    let read = app.read(read, Consistency::Linearizable).await;
    let view = read.ok().filter(|view| view.revision == written.revision).unwrap_or(written);
    let missed_queues = missed_queues(app, &view.key_values).await;
    reply::json_at(status, view.revision, &Override { missed_queues, ..to::override_(view) })
}

pub(crate) async fn create_rule(app: Allowed<LimitsManage>, body: Body<CreateRuleRequest>) -> HandlerResult {
    let names_beside = body.value.beside.is_some();
    let create = to::create_rule(body.value, app.backend.wall_clock_ms())?;
    check_queue(&app, &create.key_values).await?;
    let created = match app.propose(create.clone(), body.caller.clone()).await {
        // During an upgrade, the log may still be too old for several rules with the same key values.
        Err(failure) if failure.0.code == ErrorCode::ChangePending && !names_beside => {
            app.propose(CreateRule { beside: false, ..create }, body.caller).await
        }
        created => created,
    };
    Ok(changed_rule_reply(&app, StatusCode::CREATED, created?).await)
}

/// Refuses a rule for a queue that is isolated. It would have no effect here.
async fn check_queue(app: &InSpace, key_values: &KeyValues) -> Result<(), Failure> {
    let Some(queue) = key_values.get(reserved::QUEUE_NAME).and_then(|queue| queue.as_str()) else { return Ok(()) };
    let isolated = app.isolated_queues(Consistency::Stale).await?;
    let Some((_, space)) = isolated.iter().find(|(name, _)| **name == *queue) else { return Ok(()) };
    let name = &space.name;
    let detail = format!("the queue {queue} is isolated; create this rule in its space {name} (--space {name})");
    Err(Problem::new(ErrorCode::InvalidKeyValues, detail).at("key_values").into())
}

pub(crate) async fn query_rules(
    app: Allowed<LimitsRead, InSpaces>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let rules = app.query::<QueryRules>(convert::query(&body.value, &fields::RULES)?, params.consistency).await?;
    Ok(paging::page(app.is_restricted(), rules, |(space, view)| Rule { space, ..to::rule(view) }))
}

pub(crate) async fn get_rule(
    app: Allowed<LimitsRead>,
    Args(Named(rule)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    let view = app.read(GetRule { rule }, params.consistency).await?;
    Ok(reply::json_at(StatusCode::OK, view.revision, &to::rule(view)))
}

pub(crate) async fn update_rule(
    app: Allowed<LimitsManage>,
    Args(Named(rule)): Args<Named>,
    IfMatch(if_match): IfMatch,
    body: Body<UpdateRuleRequest>,
) -> HandlerResult {
    let request = body.value;
    let update = UpdateRule {
        rule,
        flow: to::flow_change(&request)?,
        key_values: convert::some_key_values(request.key_values.as_ref(), Origin::Pattern, "key_values")?,
        name: request.name.map(convert::name).transpose()?,
        limit: to::limit(request.limit, request.per_ms, request.each, "")?,
        mode: request.mode,
        if_match,
        zone: to::zone(request.each, request.time_zone.as_deref(), app.backend.wall_clock_ms())?,
        unit: request.unit.map(Into::into),
        anchor: to::anchor(request.anchor_date.as_deref())?,
        owner: None,
        successor: None,
    };
    Ok(changed_rule_reply(&app, StatusCode::OK, app.propose(update, body.caller).await?).await)
}

pub(crate) async fn reset_rule(
    app: Allowed<LimitsManage>,
    Args(Named(rule)): Args<Named>,
    body: Body<ResetRuleRequest>,
) -> HandlerResult {
    let key_values = convert::some_key_values(body.value.key_values.as_ref(), Origin::Pattern, "key_values")?;
    Ok(changed_rule_reply(&app, StatusCode::OK, app.propose(ResetRule { rule, key_values }, body.caller).await?).await)
}

pub(crate) async fn delete_rule(
    app: Allowed<LimitsManage>,
    Args(Named(rule)): Args<Named>,
    IfMatch(if_match): IfMatch,
    caller: Caller,
) -> HandlerResult {
    app.propose(DeleteRule { rule, if_match, successor: None }, caller).await?;
    Ok(reply::json(&DoneReply {}))
}

pub(crate) async fn create_override(
    app: Allowed<LimitsManage>,
    Args(Named(rule)): Args<Named>,
    body: Body<CreateOverrideRequest>,
) -> HandlerResult {
    let request = body.value;
    let create = CreateOverride {
        rule,
        key_values: to::new_pattern(&request.key_values)?,
        name: convert::name(request.name)?,
        limit: to::limit(request.limit, None, None, "")?,
        guarantee: request.guarantee,
        anchor: to::anchor(request.anchor_date.as_deref())?,
    };
    Ok(changed_override_reply(&app, StatusCode::CREATED, app.propose(create, body.caller).await?).await)
}

pub(crate) async fn query_overrides(
    app: Allowed<LimitsRead>,
    Args(Named(rule)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query(&body.value, &fields::OVERRIDES)?;
    let overrides = app.read(QueryOverrides { rule, query }, params.consistency).await?;
    Ok(paging::page(app.is_restricted(), overrides, to::override_))
}

pub(crate) async fn get_override(
    app: Allowed<LimitsRead>,
    Args((Named(rule), Named(override_))): Args<(Named, Named)>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    let view = app.read(GetOverride { rule, override_ }, params.consistency).await?;
    Ok(reply::json_at(StatusCode::OK, view.revision, &to::override_(view)))
}

pub(crate) async fn update_override(
    app: Allowed<LimitsManage>,
    Args((Named(rule), Named(override_))): Args<(Named, Named)>,
    IfMatch(if_match): IfMatch,
    body: Body<UpdateOverrideRequest>,
) -> HandlerResult {
    let request = body.value;
    let update = UpdateOverride {
        rule,
        override_,
        key_values: convert::some_key_values(request.key_values.as_ref(), Origin::Pattern, "key_values")?,
        name: request.name.map(convert::name).transpose()?,
        limit: to::limit(request.limit, None, None, "")?,
        if_match,
        guarantee: request.guarantee,
        anchor: to::anchor(request.anchor_date.as_deref())?,
    };
    Ok(changed_override_reply(&app, StatusCode::OK, app.propose(update, body.caller).await?).await)
}

pub(crate) async fn delete_override(
    app: Allowed<LimitsManage>,
    Args((Named(rule), Named(override_))): Args<(Named, Named)>,
    IfMatch(if_match): IfMatch,
    caller: Caller,
) -> HandlerResult {
    app.propose(DeleteOverride { rule, override_, if_match }, caller).await?;
    Ok(reply::json(&DoneReply {}))
}
