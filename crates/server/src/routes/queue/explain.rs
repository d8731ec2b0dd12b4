//! Why items are not delivered: what is in the way, who uses the limits, and how many items come first.

use willow_api::{
    Consistency, Id,
    channel::{ChannelExplanation, ItemExplanation, Reason},
    limiter::Blocking,
};
use willow_core::{
    access::Permission,
    limiter::{NamedBucket, Selector},
    queue::{self, CountItemsAhead, ExplainChannel, GetItem, ItemState},
};

use crate::{
    access::{Allowed, QueuesRead},
    convert,
    extract::{Args, Named, Parameters},
    reply::{self, Failure, HandlerResult},
    routes::ReadParams,
    space::InSpace,
    views::unserved,
};

/// Limits of which a response names the holders.
const LIMITS_WITH_HOLDERS: usize = 10;

/// Adds who uses these limits.
pub(in crate::routes) async fn add_holders(
    app: &InSpace,
    limits: &mut [Blocking],
    consistency: Consistency,
) -> Result<(), Failure> {
    for limit in limits.iter_mut().take(LIMITS_WITH_HOLDERS) {
        let (Some(rule), Some(values), false) = (limit.rule, limit.bucket.clone(), limit.has_window()) else {
            continue;
        };
        let holders = app.holders(NamedBucket { rule, override_: limit.override_, values }, consistency).await?;
        limit.holders = holders.into_iter().map(convert::limiter::holder).collect();
    }
    Ok(())
}

async fn explain(
    app: &InSpace,
    queue: Selector,
    channel: Id,
    consistency: Consistency,
) -> Result<ChannelExplanation, Failure> {
    let mut explanation = app.read(ExplainChannel { queue: queue.clone(), channel }, consistency).await?;
    let is_limited = explanation.reasons.iter().any(|reason| matches!(reason, queue::Reason::Limited(_)));
    let app = &if is_limited { app.at_queue(&queue, consistency).await? } else { app.clone() };
    let limits_seen = app.seen_with(Permission::LimitsRead);
    for reason in &mut explanation.reasons {
        match reason {
            queue::Reason::Limited(limits) => drop(limits_seen.hide_rules(limits, |limit| Some(limit.rule)).await?),
            // Others may wait, too.
            queue::Reason::NoConsumerMatches { waiting } if app.is_restricted() => *waiting = 0,
            queue::Reason::After { items, groups, .. } if app.is_restricted() => {
                items.clear();
                groups.retain(|group| app.scope_of(Permission::QueuesRead).contains(&group.key_values));
                groups.iter_mut().for_each(|group| group.dependents.clear());
            }
            _ => {}
        }
    }
    let mut explanation = convert::explain::channel_explanation(explanation);
    let counts = explanation.channel.counts;
    if counts.waiting + counts.delayed > 0 && explanation.matching_consumers == 0 && !app.is_restricted() {
        explanation.unserved = unserved::explain(app, &queue, &explanation.channel.key_values).await;
    }
    for reason in &mut explanation.reasons {
        if let Reason::Limited { denied_by } = reason {
            add_holders(app, denied_by, consistency).await?;
        }
    }
    Ok(explanation)
}

pub(crate) async fn explain_channel(
    app: Allowed<QueuesRead>,
    Args((Named(queue), channel)): Args<(Named, Id)>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    let mut explanation = explain(&app, queue.clone(), channel, params.consistency).await?;
    let ahead = app.read(CountItemsAhead { queue, channel, item: None, query: None }, params.consistency).await?;
    explanation.ahead = ahead.map(convert::explain::ahead);
    Ok(reply::json(&explanation))
}

pub(crate) async fn explain_item(
    app: Allowed<QueuesRead>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    let mut view = app.read(GetItem { queue: queue.clone(), item }, params.consistency).await?;
    view.data = None;
    let (mut ahead, mut explained) = (None, None);
    if view.state != ItemState::Dead {
        let channel = view.channel;
        let count = CountItemsAhead { queue: queue.clone(), channel, item: Some(item), query: None };
        ahead = app.read(count, params.consistency).await?.map(convert::explain::ahead);
        explained = Some(explain(&app, queue, channel, params.consistency).await?);
    }
    Ok(reply::json(&ItemExplanation { item: convert::item::item(view), ahead, channel: explained }))
}
