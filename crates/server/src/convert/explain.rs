//! Explanations of why a channel delivers no items.

use willow_api::{
    QueryInput,
    channel::{ChannelExplanation, ItemsAhead, PauseScope, Reason},
    item::Item,
};
use willow_core::queue as core;
use willow_query::Query;

use super::{
    item::item,
    item_group, limiter,
    queue::{channel, query_taints, taint_out},
};

pub(crate) fn channel_explanation(mut explanation: core::ChannelExplanation) -> ChannelExplanation {
    let groups = explanation.reasons.iter_mut().flat_map(|reason| match reason {
        core::Reason::After { groups, .. } => std::mem::take(groups),
        _ => Vec::new(),
    });
    let after_groups = groups.map(item_group::group).collect();
    ChannelExplanation {
        revision: explanation.revision,
        channel: channel(explanation.channel),
        eligible: explanation.eligible,
        reasons: explanation.reasons.into_iter().map(reason).collect(),
        matching_consumers: explanation.matching_consumers,
        ahead: None,
        after_groups,
        pause_ends_in_ms: explanation.pause_ends_in_ms,
        poll_overdue: explanation.is_poll_overdue,
        unserved: None,
    }
}

pub(crate) fn ahead(ahead: core::ItemsAhead) -> ItemsAhead {
    ItemsAhead { in_channel: ahead.in_channel, in_queue: ahead.in_queue, more: ahead.more }
}

fn tainted(taints: Vec<core::Taint>, queries: Vec<core::QueryTaints>) -> Reason {
    Reason::Tainted {
        taints: taints.into_iter().map(taint_out).collect(),
        by_query: queries.into_iter().map(query_taints).collect(),
    }
}

fn reason(reason: core::Reason) -> Reason {
    match reason {
        core::Reason::Empty => Reason::Empty,
        core::Reason::NotDue { due_in_ms } => Reason::NotDue { due_in_ms },
        core::Reason::Paused(queries) => {
            let scope = |query: Option<Query>| PauseScope { query: query.map(QueryInput::from) };
            Reason::Paused { pauses: queries.into_iter().map(scope).collect() }
        }
        core::Reason::Tainted(taints) => tainted(taints, vec![]),
        core::Reason::TaintedByQuery { taints, queries } => tainted(taints, queries),
        core::Reason::Limited(denied_by) => {
            Reason::Limited { denied_by: denied_by.into_iter().map(limiter::blocking).collect() }
        }
        core::Reason::NoConsumerMatches { waiting } => Reason::NoConsumerMatches { waiting },
        core::Reason::InFlight { items } => Reason::InFlight { items },
        core::Reason::After { items, queues, .. } => {
            let mut queues = queues.into_iter().map(String::from);
            Reason::After { items: items.into_iter().map(|view| Item { queue: queues.next(), ..item(view) }).collect() }
        }
    }
}
