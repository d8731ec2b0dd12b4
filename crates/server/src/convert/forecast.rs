//! When items start, and what other limits or workers would have changed.

use std::sync::Arc;

use willow_api::{
    Id,
    forecast::{
        ItemStart, StartEstimate, UnknownStart, WhatIfGap, WhatIfGroup, WhatIfQueue, WhatIfReply, WhatIfRequest,
        WhatIfWaits, WhatIfWorkers,
    },
};
use willow_core::queue::ItemState;
use willow_forecast::{
    what_if::{Answer, Change, Error, GROUP_KEYS_MAX, Gap, Group, Places, Waits},
    when::{Forecast, Unknown},
};
use willow_model::Key;

use super::{invalid, misplaced, out_of_bounds, refusal};
use crate::reply::Failure;

/// Changes of each kind in one what-if.
const CHANGES_MAX: usize = 20;
const PLACES_MAX: u32 = 100_000;

/// When an item starts. `state` is `None` if the item is gone.
pub(crate) fn start(item: Id, state: Option<ItemState>, aged: Option<&Aged>) -> ItemStart {
    let without = |ahead, (reason, detail): (&str, &str)| {
        let unknown = Some(UnknownStart { reason: reason.into(), detail: detail.into() });
        ItemStart { item, ahead, estimate: None, unknown }
    };
    let Aged { forecast, age_ms } = match (state, aged) {
        (Some(ItemState::Waiting | ItemState::Delayed), Some(aged)) => aged,
        (Some(ItemState::InFlight | ItemState::Cancelled), _) => {
            return without(None, ("not_waiting", "it has started"));
        }
        _ => return without(None, ("not_waiting", "it has finished")),
    };
    let Some(start) = forecast.items.get(&item) else {
        return without(
            None,
            if forecast.lacks_items { unknown(Unknown::TooFar) } else { ("not_waiting", "it has started") },
        );
    };
    match start.times {
        Err(why) => without(Some(start.ahead), unknown(why)),
        Ok(times) => {
            let from_now = |at_ms: u64| at_ms.saturating_sub(forecast.made_ms + age_ms);
            let estimate = StartEstimate {
                likely_in_ms: from_now(times.likely_ms),
                earliest_in_ms: from_now(times.earliest_ms),
                latest_in_ms: from_now(times.latest_ms),
            };
            ItemStart { item, ahead: Some(start.ahead), estimate: Some(estimate), unknown: None }
        }
    }
}

const fn unknown(why: Unknown) -> (&'static str, &'static str) {
    match why {
        Unknown::NoHistory => ("no_history", "no work has finished yet, so its duration is unknown"),
        Unknown::Paused => ("paused", "its channel is paused"),
        Unknown::NoWorker => ("no_worker", "no worker is available that would take it"),
        Unknown::AfterOthers => ("after_others", "it depends on other items, whose finish time is unknown"),
        Unknown::HeldBack => ("held_back", "a limit or a taint holds it back for an unknown time"),
        Unknown::TooFar => ("too_far", "it is too far back in the queue to estimate"),
    }
}

/// Checks the bounds of a request. Returns the keys of its groups.
pub(crate) fn check(request: &WhatIfRequest) -> Result<Option<Vec<String>>, Failure> {
    let lists =
        [("limits", request.limits.len()), ("shares", request.shares.len()), ("workers", request.workers.len())];
    if let Some((field, _)) = lists.iter().find(|(_, count)| *count > CHANGES_MAX) {
        return Err(out_of_bounds(field, &format!("at most {CHANGES_MAX} changes")));
    }
    if request.queue.is_none() && (!request.workers.is_empty() || request.limits.len() + request.shares.len() == 0) {
        return Err(misplaced("queue", "name the queue; only changes of limits and shares can omit it"));
    }
    let Some(keys) = &request.group_by else { return Ok(None) };
    if keys.len() > GROUP_KEYS_MAX {
        return Err(out_of_bounds("group_by", &format!("at most {GROUP_KEYS_MAX} keys")));
    }
    for (at, key) in keys.iter().enumerate() {
        Key::new(key.as_str()).map_err(|error| invalid::key_values(&error, format!("group_by[{at}]")))?;
    }
    Ok(Some(keys.clone()))
}

pub(crate) fn workers((at, change): (usize, &WhatIfWorkers)) -> Result<Change, Failure> {
    let too_many =
        |field: &str| out_of_bounds(&format!("workers[{at}].{field}"), &format!("at most {PLACES_MAX} slots"));
    let places = match (change.add, change.places) {
        (Some(more), None) if more.unsigned_abs() > PLACES_MAX => return Err(too_many("add")),
        (None, Some(places)) if places > PLACES_MAX => return Err(too_many("places")),
        (Some(more), None) => Places::More(more),
        (None, Some(places)) => Places::Exactly(places),
        _ => return Err(misplaced(&format!("workers[{at}]"), "give either `add` or `places`")),
    };
    Ok(Change::Workers { like: change.like.as_deref().map(Into::into), places })
}

pub(crate) fn refused(error: Error) -> Failure {
    match error {
        Error::Refused(refusal) => refusal::problem(refusal).into(),
        Error::NoSuchConsumer(name) => misplaced(
            "workers",
            &format!("the queue has had no consumer {name:?} recently; its history has their names"),
        ),
    }
}

pub(crate) fn what_if(queues: Vec<String>, answer: Answer) -> WhatIfReply {
    let Answer { since_ms, group_by, total, groups, places, gaps } = answer;
    let group = |group: Group| WhatIfGroup {
        values: group_by.iter().zip(group.values).filter_map(|(key, value)| Some((key.clone(), value?))).collect(),
        count: group.count,
        real: waits(group.real),
        unchanged: waits(group.unchanged),
        changed: waits(group.changed),
    };
    let queue = |(name, (places, changed_places))| WhatIfQueue { name, places, changed_places };
    WhatIfReply {
        since_ms,
        queues: queues.into_iter().zip(places).map(queue).collect(),
        groups: groups.into_iter().map(group).collect(),
        total: group(total),
        gaps: gaps.into_iter().map(gap).collect(),
        group_by,
    }
}

const fn waits(Waits { mean_ms, median_ms, p90_ms, max_ms, still_waiting }: Waits) -> WhatIfWaits {
    WhatIfWaits { mean_ms, median_ms, p90_ms, max_ms, still_waiting }
}

fn gap(gap: Gap) -> WhatIfGap {
    let (reason, detail) = match gap {
        Gap::ShortHistory => {
            ("short_history", "the history does not reach back that far; a queue can be given a larger one")
        }
        Gap::PoorFit => (
            "poor_fit",
            "without the change, the simulation differs widely from what happened, so something else made work wait",
        ),
        Gap::RuleUnused => ("rule_unused", "a changed rule or override does not limit when any of this work starts"),
        Gap::TooMuch => ("too_much", "there was too much to simulate, so some work, queues or rules are left out"),
        Gap::OtherUsers => ("other_users", "holds, counters or further queues use the same limits, and are left out"),
        Gap::Places => ("places", "workers were all busy at times; they may have more slots than they have ever used"),
        Gap::AssumedPlaces => (
            "places",
            "the number of slots of some workers is unknown, because they were never full; the simulation assumes \
             enough",
        ),
        Gap::Queries => (
            "queries",
            "some workers have sent no request since the server started; in the simulation they take any item",
        ),
        Gap::Options => {
            ("options", "older entries have no priority and weight; the simulation uses those of the queue")
        }
        Gap::Durations => ("durations", "unfinished work is assumed to take as long as similar work did"),
        Gap::Cancelled => ("cancelled", "items that were cancelled or expired while they waited are left out"),
        Gap::NotInHistory => ("not_in_history", "locks, holds and earlier settings are not recorded in the history"),
    };
    WhatIfGap { reason: reason.into(), detail: detail.into() }
}

/// A forecast, and how long ago its copy was made.
pub(crate) struct Aged {
    pub(crate) forecast: Arc<Forecast>,
    pub(crate) age_ms: u64,
}
