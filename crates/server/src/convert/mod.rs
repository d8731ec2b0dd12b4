//! Converts the types of the API to those of the log, and back.

pub(crate) mod access;
pub(crate) mod app;
pub(crate) mod cause;
pub(crate) mod chain;
pub(crate) mod changes;
pub(crate) mod check;
pub(crate) mod cluster;
pub(crate) mod dequeue;
pub(crate) mod explain;
pub(crate) mod facets;
pub(crate) mod finished;
pub(crate) mod forecast;
pub(crate) mod history;
pub(crate) mod invalid;
pub(crate) mod item;
pub(crate) mod item_group;
pub(crate) mod job;
pub(crate) mod limiter;
pub(crate) mod lock;
pub(crate) mod queue;
mod readable;
pub(crate) mod refusal;
pub(crate) mod schedule;
pub(crate) mod settlement;
pub(crate) mod space;
pub(crate) mod task;

use willow_api::{ErrorCode, Id, KeyValues, KeyValuesInput, Page, Problem, QueryInput, page};
use willow_core::{Listing, access::can_choose, limiter::Selector};
use willow_model::{Key, Origin, fields::Fields};
use willow_query::{Direction, Missing, OrderBy, Pick, Query, plan};

use crate::reply::Failure;

/// The default time zone.
const UTC: &str = "UTC";

/// Checks key values at the field that has them.
pub(crate) fn key_values(input: &KeyValuesInput, origin: Origin, field: &str) -> Result<KeyValues, Failure> {
    input.check(origin).map_err(|error| invalid::key_values(&error, field).into())
}

/// Checks key values that may be absent.
pub(crate) fn some_key_values(
    input: Option<&KeyValuesInput>,
    origin: Origin,
    field: &str,
) -> Result<Option<KeyValues>, Failure> {
    input.map(|input| key_values(input, origin, field)).transpose()
}

/// Checks a query for records of how other resources are used, such as holds. A round robin is rejected.
pub(crate) fn query_without_cursor(input: &QueryInput, fields: &Fields) -> Result<Query, Failure> {
    let checked = query(input, fields)?;
    if !matches!(checked.pick, Some(Pick::RoundRobin { .. })) {
        return Ok(checked);
    }
    let detail = format!(
        "a round robin cannot go through {}, because they only record how other resources are used; use `order_by`, or \
         pick at random",
        fields.of
    );
    Err(Problem::new(ErrorCode::InvalidQuery, detail).at("pick").into())
}

/// What can only look at keys, beside queries for resources without fields.
pub(crate) const COMMANDS: Fields = Fields::none("dequeues and pauses");

/// Checks the query that is the body. It may look at these fields.
pub(crate) fn query(input: &QueryInput, fields: &Fields) -> Result<Query, Failure> {
    let query = checked(input, fields, "")?;
    match &query.pick {
        Some(Pick::RoundRobin { cursor }) if !can_choose(cursor) => {
            let field = "pick.round_robin.cursor";
            Err(Problem::new(ErrorCode::InvalidQuery, format!("{field} must not start with a zero byte"))
                .at(field)
                .into())
        }
        _ => Ok(query),
    }
}

/// Checks the name of a cursor or an idempotency key. A client must not choose one that belongs to another identity.
pub(crate) fn chosen_name(name: &str, field: &str) -> Result<(), Failure> {
    if can_choose(name) { Ok(()) } else { Err(out_of_bounds(field, "must not start with a zero byte")) }
}

/// Checks the query of a command in the field `query`, if it is there.
pub(crate) fn some_query(input: Option<&QueryInput>) -> Result<Option<Query>, Failure> {
    some_query_with(input, &COMMANDS)
}

/// The same for a query that may look at these fields.
pub(crate) fn some_query_with(input: Option<&QueryInput>, fields: &Fields) -> Result<Option<Query>, Failure> {
    input.map(|input| checked(input, fields, "query")).transpose()
}

/// Checks the query of a dequeue. Also returns its limit, unless it leaves that out.
fn query_with_limit(input: Option<&QueryInput>) -> Result<(Query, Option<u32>), Failure> {
    input.map_or_else(|| Ok((Query::default(), None)), |input| checked_with_limit(input, &COMMANDS, "query"))
}

fn checked(input: &QueryInput, fields: &Fields, at: &str) -> Result<Query, Failure> {
    checked_with_limit(input, fields, at).map(|(query, _)| query)
}

fn checked_with_limit(input: &QueryInput, fields: &Fields, at: &str) -> Result<(Query, Option<u32>), Failure> {
    let checked = input.check().and_then(|query| query.check_fields(fields).map(|()| query));
    let mut query = checked.map_err(|error| invalid::query(&error, at))?;
    let limit = query.explicit_limit();
    // Only a round robin needs this, and older nodes cannot read it.
    query.asks_default_limit &= matches!(query.pick, Some(Pick::RoundRobin { .. }));
    Ok((query, limit))
}

/// Whether the query has nothing that orders or limits what it selects.
pub(crate) fn has_only_conditions(query: &Query) -> bool {
    *query == query.conditions()
}

/// Checks the query of a command that acts on everything that matches. A user who writes `limit 1` expects one.
pub(crate) fn condition(input: Option<&QueryInput>, fields: &Fields) -> Result<Option<Query>, Failure> {
    let query = some_query_with(input, fields)?;
    let has_limit = input.is_some_and(|input| input.check().is_ok_and(|query| query.explicit_limit().is_some()));
    if !has_limit && query.as_ref().is_none_or(has_only_conditions) {
        return Ok(query);
    }
    let detail = "this acts on everything that matches, so the query can have only conditions; leave out `limit`, `order by`, \
                  `page_token`, `pick`, `count` and `explain`, or name the ids";
    Err(Problem::new(ErrorCode::InvalidQuery, detail).at("query").into())
}

/// Checks a key by which a dequeue orders channels.
pub(crate) fn order_key(key: String, field: &str) -> Result<Key, Failure> {
    known_key(key, &COMMANDS, field)
}

/// Checks a key that can also be one of these fields.
pub(crate) fn known_key(key: String, fields: &Fields, field: &str) -> Result<Key, Failure> {
    let key = Key::new(key).map_err(|error| Failure::from(invalid::key_values(&error, field)))?;
    let order_by = vec![OrderBy { key: key.clone(), direction: Direction::Asc, missing: Missing::Last }];
    let checked = Query { order_by, ..Query::default() }.check_fields(fields);
    checked.map_err(|error| Problem::new(ErrorCode::InvalidQuery, error.reason).at(field))?;
    Ok(key)
}

/// An id or a name. A name never looks like an id.
pub(crate) fn selector(text: String) -> Selector {
    text.parse::<Id>().map_or_else(|_| Selector::Name(text.into()), Selector::Id)
}

/// Checks the name of a rule, an override or a queue.
pub(crate) fn name(name: String) -> Result<Box<str>, Failure> {
    match willow_model::check_name(&name) {
        Ok(()) => Ok(name.into()),
        Err(error) => Err(Problem::new(ErrorCode::InvalidName, error.to_string()).at("name").into()),
    }
}

/// Checks the length of a name or a reason.
pub(crate) fn label(text: Option<String>, field: &str) -> Result<Option<Box<str>>, Failure> {
    let Some(text) = text else { return Ok(None) };
    if text.len() > willow_core::limits::LABEL_BYTES {
        return Err(out_of_bounds(field, &format!("at most {} bytes", willow_core::limits::LABEL_BYTES)));
    }
    Ok(Some(text.into()))
}

/// A value is out of its bounds.
pub(crate) fn out_of_bounds(field: &str, bounds: &str) -> Failure {
    invalid::out_of_bounds(field, bounds).into()
}

/// A field does not fit the others.
pub(crate) fn misplaced(field: &str, detail: &str) -> Failure {
    Problem::new(ErrorCode::InvalidField, detail).at(field).into()
}

/// One page of a lookup.
pub(crate) fn page<V, T>(restricted: bool, listing: Listing<V>, item: impl FnMut(V) -> T) -> Page<T> {
    Page {
        restricted,
        items: listing.items.into_iter().map(item).collect(),
        next_page_token: listing.next_page_token,
        count: listing.count.map(|count| page::Count { total: count.value, exact: count.exact }),
        plan: listing.plan.map(plan),
        unknown_keys: listing.unknown_keys.iter().map(|key| key.as_str().to_owned()).collect(),
        other_values: None,
        missing_queues: Some(listing.missing_queues).filter(|missing| *missing > 0),
    }
}

fn plan(plan: plan::Plan) -> page::Plan {
    let condition = |plan::Condition { index, rows, exact }| page::Condition { index, rows, exact };
    page::Plan {
        access: match plan.access {
            plan::Access::Walk => page::Access::Walk,
            plan::Access::Sort => page::Access::Sort,
            plan::Access::WalkThenSort => page::Access::WalkThenSort,
            plan::Access::Sample => page::Access::Sample,
        },
        driver: plan.driver,
        estimated_rows: plan.estimated_rows,
        actual_rows: plan.actual_rows,
        estimated_matches: plan.estimated_matches,
        found: plan.found,
        budget_spent: plan.budget_spent,
        conditions: plan.conditions.into_iter().map(condition).collect(),
    }
}

/// Text for a reply.
pub(crate) fn owned(text: Option<Box<str>>) -> Option<String> {
    text.map(Into::into)
}

/// The costs of a request. The machine checks their bounds.
pub(crate) fn costs(costs: willow_api::Costs) -> willow_core::limiter::Costs {
    costs.into_iter().collect()
}

pub(crate) fn costs_out(costs: &willow_core::limiter::Costs) -> willow_api::Costs {
    costs.iter().map(|(unit, amount)| (unit.to_owned(), amount)).collect()
}
