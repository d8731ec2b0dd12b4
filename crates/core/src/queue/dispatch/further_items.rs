//! Items of a channel that would run at the same time, if the limits had capacity for them.
//!
//! The claim of a channel waits for its next item only. But if six consumers wait for six items, capacity for all of them is
//! needed. Each item is given to a consumer that would take it, so that capacity is never reclaimed without a consumer for it.

use std::collections::{BTreeMap, BTreeSet};

use willow_model::Id;

use super::{
    blocked_lists::awaited_by,
    picker::{Picker, wants},
    polls::is_polled,
};
use crate::{
    WaiterId,
    context::work::Work,
    limiter::{Demand, NextItem},
    queue::{
        PauseKind, Queues,
        state::rows::{Channel, Item, QueueRow},
    },
    table::Slot,
};

/// Groups of consumers that are asked whether they want a channel.
const GROUPS_MAX: usize = 16;
/// Items that are looked at behind those of the claims. Further ones need capacity later.
const ITEMS_MAX: usize = 256;

/// The items of waiting claims, one after the other.
pub(in crate::queue) struct FurtherItems<'a> {
    queues: &'a Queues,
    channels: BTreeMap<Slot<Channel>, Waiting<'a>>,
    /// How many consumers of a group have got an item, by the oldest of them.
    served: BTreeMap<WaiterId, usize>,
    looked_at: usize,
    /// `None` in an older log.
    busy: Option<BusyWorkers<'a>>,
}

/// Workers that do not wait. Their number is unknown, so they count only for the first item of a claim.
struct BusyWorkers<'a> {
    /// The worker of the borrower that would have to stop.
    borrower: Option<&'a Picker<'a>>,
    /// Those that poll get one item at a time for each queue and share.
    served: BTreeSet<(Slot<QueueRow>, Option<Id>)>,
}

impl BusyWorkers<'_> {
    /// If a worker waits for the channel, its poll was probably the beginning of that wait.
    fn take(&mut self, queues: &Queues, slot: Slot<Channel>, is_awaited: bool, work: &mut Work) -> bool {
        let channel = queues.channel_row(slot);
        work.spend(self.borrower.map_or(0, |picker| picker.row_cost));
        self.borrower.is_some_and(|picker| wants(&queues.channels, queues.state(picker.queue), picker, slot))
            || !is_awaited && is_polled(queues, slot) && self.served.insert((channel.queue, awaited_by(channel)))
    }
}

/// What waits in a channel, and for it.
struct Waiting<'a> {
    items: Box<dyn Iterator<Item = &'a Item> + 'a>,
    /// The consumers of each group that wants the channel: the oldest, and how many they are.
    consumers: Vec<(WaiterId, usize)>,
}

impl<'a> FurtherItems<'a> {
    pub(in crate::queue) fn new(queues: &'a Queues) -> Self {
        Self { queues, channels: BTreeMap::new(), served: BTreeMap::new(), looked_at: 0, busy: None }
    }

    pub(in crate::queue) fn with_busy_workers(queues: &'a Queues, borrower: Option<&'a Picker<'a>>) -> Self {
        Self { busy: Some(BusyWorkers { borrower, served: BTreeSet::new() }), ..Self::new(queues) }
    }

    /// As the Limiter asks for them.
    pub(in crate::queue) fn by_claim(mut self) -> NextItem<'a> {
        Box::new(move |claim, work| self.next(claim, work))
    }

    /// What the next item of a claim counts, if a consumer is left for it.
    fn next(&mut self, claim: WaiterId, work: &mut Work) -> Option<Demand> {
        let channel = self.queues.waiting_claims.channel_of(claim)?;
        if self.looked_at >= ITEMS_MAX || work.is_spent() {
            return None;
        }
        self.looked_at += 1;
        work.spend(1);
        let (queues, is_first) = (self.queues, !self.channels.contains_key(&channel));
        let waiting = self.channels.entry(channel).or_insert_with(|| waiting_in(queues, channel, work));
        let served = &mut self.served;
        let has_consumer = |(oldest, consumers): &&(WaiterId, usize)| {
            let first = queues.consumers.by_key(oldest).filter(|_| self.busy.is_some());
            *served.get(oldest).unwrap_or(&0)
                < consumers + first.map_or(0, |it| it.dequeue.items_at_once().saturating_sub(1))
        };
        if let Some((group, _)) = waiting.consumers.iter().find(has_consumer) {
            *served.entry(*group).or_default() += 1;
        } else if !is_first || !self.busy.as_mut()?.take(queues, channel, !waiting.consumers.is_empty(), work) {
            return None;
        }
        waiting.items.next().map(Item::demand)
    }
}

fn waiting_in<'a>(queues: &'a Queues, slot: Slot<Channel>, work: &mut Work) -> Waiting<'a> {
    let channel = queues.channel_row(slot);
    let state = queues.state(channel.queue);
    work.spend(state.rows_of_query_taints());
    let taints = state.taints_of(slot, channel);
    let groups = if queues.queue_row(channel.queue).paused_whole(PauseKind::Dequeue) { 0 } else { GROUPS_MAX };
    let consumers = state.groups.that_wait_for(slot, (channel, &taints), &state.index, groups, work);
    let items = channel.state.waiting.iter().map(|entry| queues.item_row(entry.item));
    // One that runs alone has none beside it.
    let is_first_alone = channel.next_item(&queues.items).is_some_and(|item| queues.item_row(item).runs_alone());
    let items = items.enumerate().take_while(move |(at, item)| *at == 0 || !(is_first_alone || item.runs_alone()));
    Waiting { items: Box::new(items.map(|(_, item)| item)), consumers }
}
