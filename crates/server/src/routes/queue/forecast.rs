//! When items start, and what other limits or workers would have changed.
//!
//! Both depend on everything in a queue. So the caller must be allowed to see all of it, which `GetQueue` checks.

use std::collections::BTreeMap;

use willow_api::{
    Consistency, ErrorCode, Id, Problem,
    forecast::{ItemStart, ItemStarts, ItemStartsRequest, WhatIfRequest},
};
use willow_core::{
    access::Permission,
    limiter::{GetOverride, GetRule, RuleView, Selector},
    queue::{GetItem, GetQueue, ItemState, ItemView, QueryHistory, QueryItems, QueryQueues},
};
use willow_forecast::{
    QUEUES_MAX,
    what_if::{Change, Gap, Question},
};
use willow_model::{Key, Origin, ValueRef, limits::QUERY_IDS, reserved::QUEUE_NAME};
use willow_query::{Filter, Op, Query};

use crate::{
    access::{Allowed, QueuesRead},
    convert::{self, forecast as to},
    extract::{Args, Body, Named, Parameters},
    reply::{self, Failure, HandlerResult},
    routes::ReadParams,
    space::InSpace,
    views::forecasts,
};

/// Queues in whose histories a what-if looks for work under its rules.
const QUEUES_SEARCHED: u32 = 100;

pub(crate) async fn estimate_start(
    app: Allowed<QueuesRead>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    let id = app.read(GetQueue { queue: queue.clone() }, params.consistency).await?.id;
    let view = app.read(GetItem { queue, item }, params.consistency).await?;
    Ok(reply::json(&starts(&app, id, &[item], &[view], params.consistency).await?[0]))
}

pub(crate) async fn estimate_starts(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<ItemStartsRequest>,
) -> HandlerResult {
    let ids = body.value.items;
    if !(1..=QUERY_IDS).contains(&ids.len()) {
        return Err(convert::out_of_bounds("items", &format!("1 to {QUERY_IDS} items")));
    }
    let id = app.read(GetQueue { queue: queue.clone() }, params.consistency).await?.id;
    let mut query = Query { ids: Some(ids.clone()), limit: willow_model::limits::PAGE_LIMIT, ..Query::default() };
    let mut views = Vec::new();
    loop {
        let read = QueryItems { queue: queue.clone(), query: query.clone(), states: Vec::new(), with_data: false };
        let page = app.read(read, params.consistency).await?;
        views.extend(page.items);
        query.page_token = page.next_page_token;
        if query.page_token.is_none() {
            break;
        }
    }
    Ok(reply::json(&ItemStarts { items: starts(&app, id, &ids, &views, params.consistency).await? }))
}

async fn starts(
    app: &InSpace,
    queue: Id,
    ids: &[Id],
    views: &[ItemView],
    consistency: Consistency,
) -> Result<Vec<ItemStart>, Failure> {
    let waits = |view: &&ItemView| matches!(view.state, ItemState::Waiting | ItemState::Delayed);
    let waiting: Vec<Id> = views.iter().filter(waits).map(|view| view.id).collect();
    let aged =
        if waiting.is_empty() { None } else { Some(forecasts::of_queue(app, queue, &waiting, consistency).await?) };
    let states: BTreeMap<Id, ItemState> = views.iter().map(|view| (view.id, view.state)).collect();
    Ok(ids.iter().map(|id| to::start(*id, states.get(id).copied(), aged.as_ref())).collect())
}

pub(crate) async fn what_if(
    app: Allowed<QueuesRead>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<WhatIfRequest>,
) -> HandlerResult {
    let (request, consistency) = (body.value, params.consistency);
    let group_by = to::check(&request)?;
    let with_rules = match &request.queue {
        Some(queue) => app.at_queue(&convert::selector(queue.clone()), consistency).await?,
        None => InSpace::clone(&app),
    };
    let (mut changes, rules) = changes_of_rules(&with_rules, &request, consistency).await?;
    changes.extend(request.workers.iter().enumerate().map(to::workers).collect::<Result<Vec<_>, _>>()?);
    let (mut queues, are_more) = match request.queue {
        Some(queue) => (vec![app.read(GetQueue { queue: convert::selector(queue) }, consistency).await?.id], false),
        None => queues_under(&app, &rules, consistency).await?,
    };
    let are_too_many = are_more || queues.len() > QUEUES_MAX;
    queues.truncate(QUEUES_MAX);
    let question = Question { since_ms: request.since_ms, changes, group_by };
    let (names, answer) = forecasts::what_if(&app, &queues, question, consistency).await?;
    // The copy also has queues that use the same limits.
    for name in names.iter().skip(queues.len()) {
        if !app.scope_of(Permission::QueuesRead).of_queue(&Selector::Name(name.as_str().into())).is_all() {
            let detail =
                "this work shares a limit with a queue that you may not see; ask a user who may see all queues";
            return Err(Problem::new(ErrorCode::Forbidden, detail).into());
        }
    }
    let mut answer = answer.map_err(to::refused)?;
    answer.gaps.extend(are_too_many.then_some(Gap::TooMuch));
    Ok(reply::json(&to::what_if(names, answer)))
}

/// The changes of limits and shares, and their rules.
async fn changes_of_rules(
    app: &InSpace,
    request: &WhatIfRequest,
    consistency: Consistency,
) -> Result<(Vec<Change>, Vec<RuleView>), Failure> {
    let app = app.seen_with(Permission::LimitsRead);
    let (mut changes, mut rules) = (Vec::new(), Vec::new());
    for (at, change) in request.limits.iter().enumerate() {
        let rule = app.read(GetRule { rule: convert::selector(change.rule.clone()) }, consistency).await?;
        let mut override_ = None;
        if let Some(name) = &change.override_ {
            let read = GetOverride { rule: Selector::Id(rule.id), override_: convert::selector(name.clone()) };
            let found = app.read(read, consistency).await?;
            if found.guarantee.is_some() {
                let detail = "this is a share, which has no limit of its own; ask for another guarantee";
                return Err(convert::misplaced(&format!("limits[{at}].override"), detail));
            }
            override_ = Some(found.id);
        }
        let limit = convert::limiter::limit(change.limit, None, None, "")?.most();
        changes.push(Change::Limit { rule: rule.id, override_, limit });
        rules.push(rule);
    }
    for (at, change) in request.shares.iter().enumerate() {
        let key_values = convert::key_values(&change.key_values, Origin::Pattern, &format!("shares[{at}].key_values"))?;
        let rule = app.read(GetRule { rule: convert::selector(change.rule.clone()) }, consistency).await?;
        changes.push(Change::Share { rule: rule.id, key_values, guarantee: change.guarantee });
        rules.push(rule);
    }
    Ok((changes, rules))
}

/// The queues that the caller may see, and whose histories have work under one of these rules. Also says whether some were not
/// searched or are left out.
///
/// An isolated queue counts under its own copy of a rule, so it is simulated alone. It is chosen only if no other queue has work.
async fn queues_under(app: &InSpace, rules: &[RuleView], consistency: Consistency) -> Result<(Vec<Id>, bool), Failure> {
    let named = |rule: &RuleView| Some(rule.key_values.get(QUEUE_NAME)?.as_str()?.to_owned());
    let names: Option<Vec<String>> = rules.iter().map(named).collect();
    let filter = match (names, Key::new(QUEUE_NAME)) {
        (Some(names), Ok(key)) => Filter::term(key, Op::In(names.into_iter().map(Into::into).collect())),
        _ => Filter::all(),
    };
    let all =
        app.read(QueryQueues { query: Query { limit: QUEUES_SEARCHED, ..Query::of(filter) } }, consistency).await?;
    let mut are_more = all.next_page_token.is_some();
    let (mut found, mut isolated) = (Vec::new(), Vec::new());
    for queue in all.items.iter().filter(|queue| queue.moved_to.is_some() || !queue.deleting) {
        let filters: Vec<Filter> = rules.iter().filter_map(|rule| work_under(rule, &queue.name)).collect();
        let selector = Selector::Name(queue.name.clone());
        if filters.is_empty() || !app.scope_of(Permission::QueuesRead).of_queue(&selector).is_all() {
            continue;
        }
        let read = QueryHistory { queue: selector, query: Query { limit: 1, ..Query::of(Filter::or(filters)) } };
        let found = if queue.moved_to.is_some() { &mut isolated } else { &mut found };
        if found.len() > QUEUES_MAX {
            continue;
        }
        let history = async {
            if queue.moved_to.is_some() {
                // A rule that is newer than the isolation has no copy there.
                let own = app.at_queue(&read.queue, consistency).await?.seen_with(Permission::LimitsRead);
                for rule in rules {
                    own.read(GetRule { rule: Selector::Id(rule.id) }, consistency).await?;
                }
            }
            app.read(read, consistency).await
        };
        match history.await {
            Ok(history) => found.extend(history.items.first().map(|_| queue.id)),
            Err(failure) if queue.moved_to.is_some() && failure.0.retryable => are_more = true,
            Err(failure) if failure.0.status == 404 => {}
            Err(failure) => return Err(failure),
        }
    }
    if found.is_empty() {
        found.extend(isolated.pop());
    }
    if found.is_empty() {
        let problem = Problem::new(ErrorCode::InvalidField, "no queue has work under this rule in its history");
        return Err(problem
            .advise("holds and counters have no history, so only the work of queues can be simulated")
            .into());
    }
    Ok((found, are_more || !isolated.is_empty()))
}

/// The condition for the work of a queue that falls under a rule. `None` if the rule is for another queue.
fn work_under(rule: &RuleView, queue: &str) -> Option<Filter> {
    let mut parts = Vec::new();
    for (key, value) in rule.key_values.iter() {
        match (key, value) {
            (QUEUE_NAME, ValueRef::Any) => {}
            (QUEUE_NAME, name) if name.as_str() == Some(queue) => {}
            (QUEUE_NAME, _) => return None,
            (_, ValueRef::Any) => parts.push(Filter::term(Key::new(key).ok()?, Op::Exists(true))),
            _ => parts.push(Filter::term(Key::new(key).ok()?, Op::Eq(value.to_value()))),
        }
    }
    Some(Filter::and(parts))
}
