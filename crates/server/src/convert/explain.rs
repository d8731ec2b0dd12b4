//! Explanations of why a channel delivers no items.

use willow_api::{
    QueryInput,
    channel::{ChannelExplanation, ItemsAhead, PauseScope, Reason},
};
use willow_core::queue as core;
use willow_query::Query;

use super::{
    item::item,
    limiter,
    queue::{channel, query_taints, taint_out},
};

pub(crate) fn channel_explanation(explanation: core::ChannelExplanation) -> ChannelExplanation {
    ChannelExplanation {
        revision: explanation.revision,
        channel: channel(explanation.channel),
        eligible: explanation.eligible,
        reasons: explanation.reasons.into_iter().map(reason).collect(),
        matching_consumers: explanation.matching_consumers,
        ahead: None,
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
        core::Reason::After { items } => Reason::After { items: items.into_iter().map(item).collect() },
    }
}
