//! Decides who gets capacity when consumers with different queries compete for it.
//!
//! ```text
//!  available channels   FIX ─ a ─ b ─ c     by priority and age
//!  wanted by            w2    w1  w2  w1    a limit of 2 admits FIX and a, although w1 has waited longer
//! ```
//! So items start in the same order, however *ranked* consumers divide them: those that go by priority. Only a share comes before
//! that. Queues, whose priorities are unrelated, and consumers with another order are [sides](super::sides) that take turns. The one whose
//! turn it is goes first, and then the consumers that have waited longest.
//!
//! This only puts deliveries in order, and its work is bounded. [`super::serve`] delivers whatever it leaves.

use std::{collections::BTreeMap, sync::Arc};

use willow_model::bugs::{self, Bug};

use super::{
    background_search::start_sweep,
    batches::give_items,
    channel_order::{ChannelOrder, Rank},
    consumer_groups::Taker,
    owners::owner_before,
    picker::{Pick, Picker},
    pool_search::first_in_order,
    sides::OwedTurn,
    take_items::{DEQUEUE_BYTES, Scope, TakeRequest, take_items},
    takers::{Served, find_taker, receiver, serve_consumer},
};
use crate::{
    Context, WaiterId,
    context::jobs::Job,
    limiter::Limiter,
    paging::draw::mix,
    queue::{
        PauseKind, Queues,
        state::rows::{BlockedBy, Channel, QueueRow},
    },
    table::Slot,
    types::queue_outcome::Delivery,
};

/// The most groups of consumers that are compared, and the most channels in a row that nobody wants.
const COMPARED_MAX: usize = 256;
/// The most steps of a job for which a sweep waits. A step gets past some 70 channels that another limit blocks.
const STEPS_MAX: u32 = 1000;
const STEP_ROWS_MIN: usize = 1000;

const FIRST: Rank = (0, 0, Slot::MIN);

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

/// A channel, and the longest-waiting consumer that wants it.
type Candidate = (Slot<Channel>, WaiterId);

/// The items that each consumer has got so far, and their bytes. It keeps waiting until its reply is full, or nothing is left.
type Replies = BTreeMap<WaiterId, (Vec<Delivery>, usize)>;

/// Serves the consumers of these queues, one item at a time. If the entry ends among channels that turn out to be blocked, their jobs continue.
pub(super) fn serve_in_order(
    queues: &mut Queues,
    owed: Option<OwedTurn>,
    openings: BTreeMap<Slot<QueueRow>, Vec<Opening>>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let competing: Vec<_> = openings.keys().copied().collect();
    if !serve_step(queues, owed, openings, limiter, cx) {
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
    let jobs = cx.jobs.iter().filter_map(|job| if let Job::Queue(slot) = job { Some(slot.row()) } else { None });
    let competing = jobs.take(COMPARED_MAX).inspect(|_| cx.work.spend(1)).filter(is_unfinished).chain([queue]);
    let openings: BTreeMap<_, _> = competing.map(|queue| (queue, vec![Opening::All])).collect();
    let competing: Vec<_> = openings.keys().copied().collect();
    // Otherwise, a step without any time would count as one that has found no blocked channel.
    cx.work.allow_at_least(STEP_ROWS_MIN);
    let is_done = serve_step(queues, None, openings, limiter, cx);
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

/// False if the entry has had no time for all, and has blocked channels, so that the next one gets further.
fn serve_step(
    queues: &mut Queues,
    owed: Option<OwedTurn>,
    openings: BTreeMap<Slot<QueueRow>, Vec<Opening>>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let groups: usize = openings.keys().map(|queue| queues.state(*queue).groups.count()).sum();
    if groups < 2 || bugs::is_on(Bug::OldestWorkerTakesCapacity) {
        return true;
    }
    let (competing, denials) = (&Vec::from_iter(openings.keys().copied()), queues.blocked_sets.denials());
    let start = |(queue, openings)| ((None, queue), Progress::new(queue, openings));
    // By the consumer that is next in each queue, once that is known.
    let mut by_age: BTreeMap<_, _> = openings.into_iter().map(start).collect();
    let mut replies = Replies::new();
    if let Some(turn) = owed {
        serve_owed(queues, &turn, competing, &mut replies, limiter, cx);
    }
    while !cx.work.is_spent()
        && let Some((_, mut progress)) = by_age.pop_first()
    {
        let Some((channel, oldest)) = progress.next(queues, cx) else { continue };
        let place = (Some(oldest), progress.queue);
        if by_age.first_key_value().is_none_or(|(other, _)| place < *other) {
            let next =
                owner_instead(queues, channel, competing, limiter, cx).unwrap_or((Scope::Offered(channel), oldest));
            if !try_delivery(queues, next, &mut replies, limiter, cx) {
                continue;
            }
        }
        by_age.insert(place, progress);
    }
    let is_done = !cx.work.is_spent() || queues.blocked_sets.denials() == denials;
    for (waiter, (items, _)) in replies {
        give_items(queues, waiter, items, limiter, cx);
    }
    is_done
}

/// Serves a side until one of its consumers has its reply.
fn serve_owed(
    queues: &mut Queues,
    turn: &OwedTurn,
    competing: &[Slot<QueueRow>],
    replies: &mut Replies,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let mut progress = Progress::new(turn.queue, vec![Opening::All]);
    while !cx.work.is_spent() && progress.has_openings(queues) {
        let candidate = if is_ranked(queues, turn.oldest) {
            progress.best_ranked(queues, cx)
        } else {
            best_for(queues, turn.oldest, cx).map(|(.., channel)| (channel, turn.oldest))
        };
        let Some((channel, taker)) = candidate else { return };
        let next =
            owner_instead(queues, channel, competing, limiter, cx).unwrap_or((Scope::Unshared(channel, taker), taker));
        if !try_delivery(queues, next, replies, limiter, cx) || queues.consumers.by_key(&taker).is_none() {
            return;
        }
    }
}

/// Work of a share that goes before this channel, in one of the competing queues, and the longest-waiting consumer there that wants it.
fn owner_instead(
    queues: &mut Queues,
    channel: Slot<Channel>,
    competing: &[Slot<QueueRow>],
    limiter: &Limiter,
    cx: &mut Context,
) -> Option<(Scope, WaiterId)> {
    if !limiter.has_shares()
        || limiter.owners_before(&queues.counter_of(channel), &queues.demand_of(channel), cx).is_empty()
    {
        return None;
    }
    for queue in competing.iter().copied().take(COMPARED_MAX) {
        let mut next = WaiterId(0);
        for _ in 0..COMPARED_MAX {
            let Some(other) =
                queues.state(queue).groups.next(next).filter(|_| is_served(queues, queue) && !cx.work.is_spent())
            else {
                break;
            };
            let dequeue = Arc::clone(&queues.consumers.by_key(&other)?.dequeue);
            if let Some(owner) = owner_before(queues, queue, channel, &dequeue, limiter, cx) {
                return Some((Scope::Owner(owner), other));
            }
            next = WaiterId(other.0 + 1);
        }
    }
    None
}

fn is_served(queues: &Queues, queue: Slot<QueueRow>) -> bool {
    let row = queues.queue_row(queue);
    !(row.deleting || row.paused_whole(PauseKind::Dequeue))
}

/// Tries to deliver from a channel. False if another try would come to the same.
fn try_delivery(
    queues: &mut Queues,
    (scope, oldest): (Scope, WaiterId),
    replies: &mut Replies,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let Some(channel) = scope.channel() else { return false };
    let waiter = receiver(queues, channel, oldest, limiter, cx);
    let Some(consumer) = queues.consumers.by_key(&waiter).filter(|_| cx.callers.is_here(waiter)) else { return false };
    let is_gone =
        |queues: &Queues, cx: &mut Context| find_taker(queues, channel, false, WaiterId(0), cx) == Taker::Nobody;
    // The item of another ranked consumer, of a share or of an older consumer may have to start between two of its items.
    let is_interleaved = consumer.dequeue.is_ranked()
        || limiter.has_shares()
        || matches!(scope, Scope::Unshared(..))
        || replies.contains_key(&waiter);
    if !is_interleaved || consumer.dequeue.batch.is_some() {
        return match serve_consumer(queues, waiter, scope, None, limiter, cx) {
            Served::Items => true,
            Served::Nothing => is_gone(queues, cx),
            Served::Later(_) => false,
        };
    }
    let scope = if matches!(scope, Scope::Offered(_)) { Scope::Best(channel) } else { scope };
    let (queue, dequeue) = (consumer.queue, Arc::clone(&consumer.dequeue));
    let (mut items, mut bytes) = replies.remove(&waiter).unwrap_or_default();
    let seed = mix(consumer.entropy.into(), items.len() as u64);
    let taken = take_items(queues, queue, TakeRequest { dequeue: &dequeue, seed, scope, scan: None }, limiter, cx);
    let has_tried = !taken.is_done || !taken.items.is_empty() || is_gone(queues, cx);
    bytes += taken.items.iter().map(Delivery::bytes).sum::<usize>();
    items.extend(taken.items);
    if items.len() >= dequeue.items_at_once() || bytes >= DEQUEUE_BYTES {
        give_items(queues, waiter, items, limiter, cx);
    } else if !items.is_empty() {
        replies.insert(waiter, (items, bytes));
    }
    has_tried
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
        let best = if has_ranked { self.best_ranked(queues, cx) } else { None };
        let is_older = |other: &WaiterId| has_others && best.is_none_or(|(_, taker)| *other < taker);
        while let Some(other) = queues.state(self.queue).groups.next(self.from_consumer).filter(is_older) {
            if cx.work.is_spent() {
                return None;
            }
            cx.work.spend(1);
            if !is_ranked(queues, other)
                && let Some((.., channel)) = best_for(queues, other, cx)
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

    /// The best channel that a ranked consumer wants. Mostly, it is one of the first. Otherwise, it is cheaper to ask each group,
    /// because the match cache skips what a group does not want.
    fn best_ranked(&mut self, queues: &mut Queues, cx: &mut Context) -> Option<Candidate> {
        let groups = queues.state(self.queue).groups.count();
        for _ in 0..groups.min(COMPARED_MAX) {
            let pools = queues.state(self.queue).pools.searched(true).inspect(|_| cx.work.spend(1));
            self.from =
                *pools.filter_map(|(_, pool)| pool.in_order(ChannelOrder::Priority).range(self.from..).next()).min()?;
            match ranked_taker(queues, self.from.2, cx) {
                Taker::Consumer(taker) => return Some((self.from.2, taker)),
                Taker::Nobody => self.from.2 = Slot::of_doc(self.from.2.doc() + 1),
                Taker::AskFrom(_) => return None,
            }
        }
        let (mut next, mut best) = (WaiterId(0), None);
        while let Some(oldest) = queues.state(self.queue).groups.next(next) {
            if cx.work.is_spent() || groups > COMPARED_MAX {
                return None;
            }
            if is_ranked(queues, oldest) {
                best = best.into_iter().chain(best_for(queues, oldest, cx).map(|rank| (rank, oldest))).min();
            }
            next = WaiterId(oldest.0 + 1);
        }
        let (rank, taker) = best?;
        self.from = rank;
        Some((rank.2, taker))
    }
}

/// The longest-waiting ranked consumer that wants a channel. An older one with another order may want it too, but take another.
fn ranked_taker(queues: &Queues, channel: Slot<Channel>, cx: &mut Context) -> Taker {
    let mut from = WaiterId(0);
    loop {
        match find_taker(queues, channel, false, from, cx) {
            Taker::Consumer(taker) if !is_ranked(queues, taker) => from = WaiterId(taker.0 + 1),
            taker => return taker,
        }
    }
}

fn is_ranked(queues: &Queues, waiter: WaiterId) -> bool {
    queues.consumers.by_key(&waiter).is_some_and(|consumer| consumer.dequeue.is_ranked())
}

/// The best available channel that a consumer wants, if it is found in time.
fn best_for(queues: &mut Queues, waiter: WaiterId, cx: &mut Context) -> Option<Rank> {
    let (queue, dequeue) = queues.consumers.by_key(&waiter).map(|it| (it.queue, Arc::clone(&it.dequeue)))?;
    let picker = Picker::new(queue, &dequeue, queues.state(queue), &mut cx.work);
    let most = cx.work.left() / picker.row_cost / 2;
    let Pick::Channel(channel) = first_in_order(queues, &picker, ChannelOrder::Priority, most, cx)? else {
        return None;
    };
    Some(ChannelOrder::Priority.rank(&queues.channel_row(channel).state.pool_entry?, channel))
}
