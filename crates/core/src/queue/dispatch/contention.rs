//! Decides who gets capacity when consumers with different queries compete for it.
//!
//! ```text
//!  available channels   FIX ─ a ─ b ─ c     by priority and age
//!  wanted by            w2    w1  w2  w1    a limit of 2 admits FIX and a, although w1 has waited longer
//! ```
//! So items start in the same order, however *ranked* consumers divide them: those that go by priority. Only a share comes before
//! that. Queues, whose priorities are unrelated, and consumers with another order are [sides](super::sides) that take turns, an item at a
//! time: the consumer that has waited longest tries first, and yields if its item would [overtake](super::overtaking) another.
//!
//! This only puts deliveries in order, and its work is bounded. [`super::serve`] delivers whatever it leaves.

use std::{collections::BTreeMap, sync::Arc};

use willow_model::bugs::{self, Bug};

use super::{
    background_search::start_sweep,
    batches::give_items,
    channel_order::Rank,
    consumer_groups::Taker,
    match_cache::END,
    next_turn::Asker,
    owners::awaited_owner,
    sides::{COMPARED_MAX, Candidate, FIRST, best_for, best_ranked, find_taker, is_ranked, is_served},
    take_items::{DEQUEUE_BYTES, Scope, TakeRequest, take_items},
    takers::receiver,
};
use crate::{
    Context, WaiterId,
    limiter::Limiter,
    paging::draw::mix,
    queue::{
        Queues,
        state::rows::{BlockedBy, Channel, QueueRow},
    },
    table::Slot,
    types::queue_outcome::Delivery,
};

/// The most steps of a job for which a sweep waits. A step gets past some 70 channels that another limit blocks.
const STEPS_MAX: u32 = 1000;
const STEP_ROWS_MIN: usize = 1000;
/// If a step starts so many items, the order of the rest is not worth more steps. A command has time for more, but a deadline has not.
const PLENTY: usize = 25;

/// Something that has just become available.
#[derive(Clone, Copy, Debug)]
pub(super) enum Opening {
    Channel(Slot<Channel>),
    Set(BlockedBy),
    /// Any channel of the queue.
    All,
}

/// How far the channels and the consumers of one queue have been served.
#[derive(Debug)]
struct Progress {
    queue: Slot<QueueRow>,
    /// When these are used up, nothing is left for those who wait.
    openings: Vec<Opening>,
    /// No ranked consumer wants a channel before this one.
    from: Rank,
    /// Nothing is available for consumers with other orders before this one.
    from_consumer: WaiterId,
}

/// What has come of an attempt to deliver.
enum Tried {
    /// Something was delivered or blocked.
    Progress,
    /// Another try would come to the same.
    InVain,
    YieldsTo(Candidate),
}

/// How far an entry has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Done,
    /// Its time has run out, but the next one gets further.
    Advanced,
    /// Its time has run out before it has delivered or blocked anything.
    Stalled,
}

/// The items that each consumer has got so far, and their bytes. It keeps waiting until its reply is full, or nothing is left.
type Replies = BTreeMap<WaiterId, (Vec<Delivery>, usize)>;

/// Serves the consumers of these queues, one item at a time. If the entry ends before many have started, their jobs continue.
pub(super) fn serve_in_order(
    queues: &mut Queues,
    openings: BTreeMap<Slot<QueueRow>, Vec<Opening>>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let competing: Vec<_> = openings.keys().copied().collect();
    if serve_step(queues, openings, limiter, cx) != Step::Done {
        for queue in competing.into_iter().take(COMPARED_MAX) {
            if queues.queue_row(queue).sweep.is_none() && queues.state(queue).groups.waiting() > 0 {
                start_sweep(&mut queues.queues, queue, WaiterId(0), None, cx);
                set_steps(queues, queue, |_| STEPS_MAX);
            }
        }
    }
}

/// Continues [`serve_in_order`] for all queues that it has left unfinished, if this is one. False if its sweep has to wait for another step.
pub(super) fn continue_in_order(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let is_unfinished = |queue: &Slot<QueueRow>| {
        queues.queues.get(*queue).and_then(|row| row.sweep.as_ref()).is_some_and(|sweep| sweep.steps_in_order > 0)
    };
    if !is_unfinished(&queue) {
        return true;
    }
    let jobs = cx.jobs.queues().map(Slot::row);
    let competing = jobs.take(COMPARED_MAX).inspect(|_| cx.work.spend(1)).filter(is_unfinished).chain([queue]);
    let openings: BTreeMap<_, _> = competing.map(|queue| (queue, vec![Opening::All])).collect();
    let competing: Vec<_> = openings.keys().copied().collect();
    // Otherwise, a step without any time would count as one that has found no blocked channel.
    cx.work.allow_at_least(STEP_ROWS_MIN);
    let is_done = serve_step(queues, openings, limiter, cx) != Step::Advanced;
    for queue in competing {
        set_steps(queues, queue, |steps| if is_done { 0 } else { steps.saturating_sub(1) });
    }
    is_done
}

fn set_steps(queues: &mut Queues, queue: Slot<QueueRow>, steps: impl FnOnce(u32) -> u32) {
    if let Some(sweep) = &mut queues.queue_mut(queue).sweep {
        sweep.steps_in_order = steps(sweep.steps_in_order);
    }
}

fn serve_step(
    queues: &mut Queues,
    openings: BTreeMap<Slot<QueueRow>, Vec<Opening>>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Step {
    let groups: usize = openings.keys().map(|queue| queues.state(*queue).groups.count()).sum();
    if groups < 2 || bugs::is_on(Bug::OldestWorkerTakesCapacity) {
        return Step::Done;
    }
    let (competing, denials) = (&Vec::from_iter(openings.keys().copied()), queues.blocked_sets.denials());
    let start = |(queue, openings)| ((None, queue), Progress::new(queue, openings));
    // By the consumer that is next in each queue, once that is known.
    let mut by_age: BTreeMap<_, _> = openings.into_iter().map(start).collect();
    let (mut replies, mut served) = (Replies::new(), 0);
    while !cx.work.is_spent()
        && let Some((_, mut progress)) = by_age.pop_first()
    {
        let Some((channel, oldest)) = progress.next(queues, cx) else { continue };
        let place = (Some(oldest), progress.queue);
        if by_age.first_key_value().is_none_or(|(other, _)| place < *other) {
            if !serve_in_turn(queues, (channel, oldest), competing, &mut replies, limiter, cx) {
                continue;
            }
            served += 1;
        }
        by_age.insert(place, progress);
    }
    let step = match served {
        _ if !cx.work.is_spent() => Step::Done,
        _ if queues.blocked_sets.denials() != denials => Step::Advanced,
        0 => Step::Stalled,
        1..PLENTY => Step::Advanced,
        _ => Step::Done,
    };
    for (waiter, (items, _)) in replies {
        give_items(queues, waiter, items, limiter, cx);
    }
    step
}

/// Tries to deliver from a channel, or from the one that goes before it. False if another try would come to the same.
fn serve_in_turn(
    queues: &mut Queues,
    first: Candidate,
    competing: &[Slot<QueueRow>],
    replies: &mut Replies,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let mut serve = |(channel, oldest): Candidate, scope: fn(Slot<Channel>) -> Scope, asker| {
        let next = owner_instead(queues, channel, competing, limiter, cx).unwrap_or_else(|| (scope(channel), oldest));
        try_delivery(queues, next, asker, replies, limiter, cx)
    };
    let mut tried = serve(first, Scope::Offered, Asker::Contender);
    // The other consumer does not yield in its turn, or two buckets might pass the turn back and forth.
    if let Tried::YieldsTo(other) = tried {
        tried = serve(other, Scope::Best, Asker::Waiting);
        if matches!(tried, Tried::InVain) {
            tried = serve(first, Scope::Best, Asker::Waiting);
        }
    }
    matches!(tried, Tried::Progress)
}

/// Work of a share that goes before this channel, in one of the competing queues, and the longest-waiting consumer there that wants it.
fn owner_instead(
    queues: &mut Queues,
    channel: Slot<Channel>,
    competing: &[Slot<QueueRow>],
    limiter: &Limiter,
    cx: &mut Context,
) -> Option<(Scope, WaiterId)> {
    if !limiter.has_shares() {
        return None;
    }
    let owners = limiter.owners_before(&queues.counter_of(channel), &queues.demand_of(channel), cx);
    awaited_owner(queues, &owners, competing, limiter, cx).map(|(owner, consumer)| (Scope::Owner(owner), consumer))
}

fn try_delivery(
    queues: &mut Queues,
    (scope, oldest): (Scope, WaiterId),
    asker: Asker,
    replies: &mut Replies,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Tried {
    let Some(channel) = scope.channel().filter(|slot| queues.channels.get(*slot).is_some()) else {
        return Tried::Progress;
    };
    let waiter = receiver(queues, channel, oldest, limiter, cx);
    let Some(consumer) = queues.consumers.by_key(&waiter).filter(|_| cx.callers.is_here(waiter)) else {
        return Tried::InVain;
    };
    let (queue, dequeue) = (consumer.queue, Arc::clone(&consumer.dequeue));
    // The item of another ranked consumer, or of a share, may have to start between two of its items.
    let is_interleaved = dequeue.is_ranked() || limiter.has_shares() || replies.contains_key(&waiter);
    let scope = match scope {
        Scope::Offered(_) | Scope::Best(_) if dequeue.batch.is_some() => Scope::Offered(channel),
        Scope::Offered(_) if is_interleaved => Scope::Best(channel),
        scope => scope,
    };
    let (mut items, mut bytes) = replies.remove(&waiter).unwrap_or_default();
    let seed = mix(consumer.entropy.into(), items.len() as u64);
    let taken =
        take_items(queues, queue, TakeRequest { dequeue: &dequeue, seed, scope, scan: None, asker }, limiter, cx);
    let has_progress = !taken.items.is_empty()
        || !taken.is_done && matches!(scope, Scope::Best(_))
        || taken.is_done && find_taker(queues, channel, false, WaiterId(0), cx) == Taker::Nobody;
    bytes += taken.items.iter().map(Delivery::bytes).sum::<usize>();
    items.extend(taken.items);
    let is_complete = dequeue.batch.is_some() || matches!(scope, Scope::Offered(_)) && taken.yields_to.is_none();
    if items.len() >= dequeue.items_at_once() || bytes >= DEQUEUE_BYTES || is_complete && !items.is_empty() {
        give_items(queues, waiter, items, limiter, cx);
    } else if !items.is_empty() {
        replies.insert(waiter, (items, bytes));
    }
    match taken.yields_to {
        Some(other) => Tried::YieldsTo(other),
        None if has_progress => Tried::Progress,
        None => Tried::InVain,
    }
}

impl Progress {
    const fn new(queue: Slot<QueueRow>, openings: Vec<Opening>) -> Self {
        Self { queue, openings, from: FIRST, from_consumer: WaiterId(0) }
    }

    /// Who is served next, and from which channel. All ranked consumers together take turns with each of the others.
    fn next(&mut self, queues: &mut Queues, cx: &mut Context) -> Option<Candidate> {
        if !self.has_openings(queues) {
            return None;
        }
        let groups = &queues.state(self.queue).groups;
        let (has_ranked, has_others) = (groups.ranked() > 0, groups.ranked() < groups.waiting());
        if has_others && groups.count() > COMPARED_MAX {
            return None;
        }
        let best = has_ranked.then(|| best_ranked(queues, (self.queue, None), (&mut self.from, END), cx)).flatten();
        let is_older = |other: &WaiterId| has_others && best.is_none_or(|(_, taker)| *other < taker);
        while let Some(other) = queues.state(self.queue).groups.next(self.from_consumer).filter(is_older) {
            if cx.work.is_spent() {
                return None;
            }
            cx.work.spend(1);
            if !is_ranked(queues, other)
                && let Some((.., channel)) = best_for(queues, other, None, cx)
            {
                // A ranked consumer may be next for the channels that this one leaves.
                self.from = FIRST;
                return Some((channel, other));
            }
            self.from_consumer = WaiterId(other.0 + 1);
        }
        best
    }

    fn has_openings(&mut self, queues: &Queues) -> bool {
        let pools = &queues.state(self.queue).pools;
        let is_used_up = |opening: &mut Opening| match *opening {
            Opening::Channel(slot) => {
                queues.channels.get(slot).is_none_or(|it| it.state.pool_entry.is_none() || it.blocked_by.is_some())
            }
            Opening::Set(blocked_by) => !pools.is_open(blocked_by),
            Opening::All => false,
        };
        while self.openings.pop_if(is_used_up).is_some() {}
        !self.openings.is_empty() && is_served(queues, self.queue)
    }
}
