//! Who waits for whom.

use willow_api::chain::{AwaitedItem, AwaitedLimit, AwaitedLock, Chain, ChainEnd, ChainLink, Party, PartyKind};
use willow_core::chain as core;

pub(crate) fn chain(chain: core::Chain) -> Chain {
    let (end, back_to) = match chain.end {
        core::End::Works => (ChainEnd::Works, None),
        core::End::Circle(back_to) => (ChainEnd::Circle, Some(back_to)),
        core::End::Unnamed => (ChainEnd::Unnamed, None),
        core::End::Unlinked => (ChainEnd::Unlinked, None),
        core::End::Nobody => (ChainEnd::Nobody, None),
        core::End::TooLong => (ChainEnd::TooLong, None),
    };
    Chain { links: chain.links.into_iter().map(link).collect(), end, back_to }
}

fn link(link: core::Link) -> ChainLink {
    let (limit, lock) = match link.awaited {
        core::Awaited::Limit { rule, rule_name, key_values, used, limit } => (
            Some(AwaitedLimit {
                rule,
                rule_name: rule_name.into(),
                key_values,
                used,
                limit,
                reserved: link.is_reserved,
            }),
            None,
        ),
        core::Awaited::Lock { lock, key_values } => (None, Some(AwaitedLock { id: lock, key_values })),
        core::Awaited::Item(_) => (None, None),
    };
    let result_of = link.result_of.map(|core::AwaitedItem { queue, item, key_values }| AwaitedItem {
        queue: queue.into(),
        item,
        key_values,
    });
    ChainLink { limit, lock, result_of, party: link.party.map(party), others_stuck: link.others_stuck }
}

fn party(party: core::Party) -> Party {
    let (name, for_ms) = (super::owned(party.name), party.for_ms);
    let of = |kind, key_values| Party { kind, name, queue: None, item: None, key_values, for_ms };
    match party.kind {
        core::PartyKind::Item { queue, item, key_values } => {
            Party { queue: Some(queue.into()), item: Some(item), ..of(PartyKind::Item, Some(key_values)) }
        }
        core::PartyKind::Holder => of(PartyKind::Holder, None),
        core::PartyKind::Hold(key_values) => of(PartyKind::Hold, Some(key_values)),
        core::PartyKind::Counter(key_values) => of(PartyKind::Counter, Some(key_values)),
        core::PartyKind::FirstInLine => of(PartyKind::FirstInLine, None),
    }
}
