//! Finds who uses up a limit: items in flight, holds and counters.

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Kind, Origin, ValueRef, reserved};

use super::Services;
use crate::{
    Feature,
    answer::{Answer, Answered, Lookup, Step},
    ids::queue_id,
    limiter::{NamedBucket, UsersHold},
    queue::{
        Queues,
        state::rows::{Channel, State},
    },
    table::Table,
};

/// Asks who uses up a limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindHolders {
    /// The bucket of the limit.
    pub bucket: NamedBucket,
}

declare_read! {
    FindHolders as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Custom,
}

/// A holder of a part of a limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The key values of the item's channel, or of the counter.
    pub key_values: KeyValues,
    /// How much it uses.
    pub amount: u64,
    /// What it is.
    pub kind: HolderKind,
}

/// What uses a part of a limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HolderKind {
    /// An item in flight.
    Item {
        /// The name of its queue.
        queue: Box<str>,
        /// Its id.
        item: Id,
        /// The name of the consumer that has it.
        consumer: Option<Box<str>>,
        /// Time since its delivery, in ms. Only known for the last delivery of each channel.
        held_for_ms: Option<u64>,
        /// Remaining lease, in ms.
        expires_in_ms: u64,
    },
    /// An increment with a lease.
    Hold {
        /// Remaining lease, in ms.
        expires_in_ms: u64,
        /// Who has it.
        #[serde(rename = "+6 owner")]
        owner: Option<Box<str>>,
        /// Time since it started, in ms.
        #[serde(rename = "+7 held_for_ms")]
        held_for_ms: Option<u64>,
        /// Its id, which lets anybody release it, so no response has it.
        #[serde(rename = "+23 id")]
        id: Option<Id>,
    },
    /// Increments without a lease.
    Counter,
}

/// Holders that one answer names. More would not help.
pub const HOLDERS_NAMED: usize = 10;
/// Counters that are looked at. Those that an override has taken out of the limit cost time, too.
const COUNTERS_LOOKED_AT: usize = 100_000;

/// The progress of the search.
#[derive(Debug, Default)]
pub struct HolderSearch {
    next: u32,
    looked_at: usize,
    holders: Vec<Holder>,
}

impl Answer for FindHolders {
    /// At most [`HOLDERS_NAMED`].
    type Input<'a> = Services<'a>;
    type Reply = Vec<Holder>;
    type Progress = HolderSearch;

    fn answer(&self, search: &mut HolderSearch, space: Services<'_>, lookup: Lookup<'_>) -> Answered<Vec<Holder>> {
        let users = space.limiter.users_of(&self.bucket, search.next, lookup.rows, HOLDERS_NAMED);
        for user in users.found {
            let held = |amount, kind| Holder { key_values: user.key_values.clone(), amount, kind };
            search.holders.extend(in_flight_under(space.queues, &user.key_values, user.unit.as_deref(), lookup.now_ms));
            let expires_in_ms = |ends_ms: u64| ends_ms.saturating_sub(lookup.now_ms);
            let hold = |UsersHold { id, amount, since_ms, expires_ms, owner, .. }| {
                let held_for_ms = since_ms.map(|since_ms| lookup.now_ms.saturating_sub(since_ms));
                let id = lookup.version.has(Feature::BestItemFirst).then_some(id);
                held(amount, HolderKind::Hold { expires_in_ms: expires_in_ms(expires_ms), owner, held_for_ms, id })
            };
            search.holders.extend(user.holds.into_iter().map(hold));
            search.holders.extend((user.free > 0).then(|| held(user.free, HolderKind::Counter)));
            if search.holders.len() >= HOLDERS_NAMED {
                break;
            }
        }
        search.looked_at += lookup.rows;
        match users.next {
            Some(next) if search.holders.len() < HOLDERS_NAMED && search.looked_at < COUNTERS_LOOKED_AT => {
                search.next = next;
                Ok(Step::Continue)
            }
            _ => {
                search.holders.truncate(HOLDERS_NAMED);
                Ok(Step::Done(std::mem::take(&mut search.holders)))
            }
        }
    }
}

/// The channel whose items in flight a counter counts.
pub(super) fn channel_of_counter<'a>(channels: &'a Table<Channel>, counter: &KeyValues) -> Option<&'a Channel> {
    let ValueRef::String(queue) = counter.get(reserved::QUEUE_NAME)? else { return None };
    let pairs = counter.iter().filter(|(key, _)| *key != reserved::QUEUE_NAME);
    let key_values = KeyValues::collect(Origin::Willow, pairs.map(|(key, value)| (key, value.to_value()))).ok()?;
    channels.by_key(&Id::derive(Kind::Channel, Some(queue_id(queue)), key_values.as_bytes()))
}

/// The first items in flight that this counter counts.
fn in_flight_under(queues: &Queues, counter: &KeyValues, unit: Option<&str>, now_ms: u64) -> Vec<Holder> {
    let Some(channel) = channel_of_counter(&queues.channels, counter) else { return Vec::new() };
    let (queue, key_values) = (&*queues.queue_row(channel.queue).name, &channel.key_values);
    let holder = |item: &crate::queue::state::rows::Item| {
        let State::InFlight(lease) = &item.state else { return None };
        let is_last = lease.token.revision == channel.delivered;
        let kind = HolderKind::Item {
            queue: queue.into(),
            item: item.id,
            consumer: lease.consumer.clone(),
            held_for_ms: is_last.then(|| now_ms.saturating_sub(channel.delivered_ms)),
            expires_in_ms: lease.expires_ms.saturating_sub(now_ms),
        };
        let amount = item.demand().of(unit);
        (amount > 0).then(|| Holder { key_values: key_values.clone(), amount, kind })
    };
    let items = channel.state.in_flight.iter().take(HOLDERS_NAMED);
    items.filter_map(|entry| holder(queues.item_row(entry.item))).collect()
}
