//! No item starts before it is compared with the [lists](super::blocked_lists) of its buckets. If another channel is [next](super::next_turn):
//!
//! ```text
//!  it is available        ──► it goes first: to this consumer instead, or to one of its own side
//!  another limit blocks it ──► it moves to the list of that limit, and the channel after it is next
//!  it lacks capacity      ──► its claim joins the wait queue, so free capacity adds up for it
//!  none of this is possible ──► the item starts, and the channel has lost a turn. After ten, or one under a long window, its claim waits
//! ```
//! **No channel starves.** Each start under a bucket moves the turns on, or counts against the one channel that stays next. The Limiter
//! serves every claim in the end. Increments and checks are no items, so they make the next channel reserve. For workers
//! that do not wait, see [`super::polls`].

use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    blocked_lists::{are_all_empty, awaited_by, has_others},
    consumer_groups::Taker,
    denials::{Found, hold_back, may_wait_by_weight},
    next_turn::{Asker, Entrant, end_turn, next_in_turn, turn_of},
    picker::{Picker, wants},
    polls::{has_waiting_worker, is_polled, passed_under, show_to_polls},
    returning_workers::reserve_for_absent,
    sides::{COMPARISON_ROWS, Candidate, Seat, Side, find_taker, first_available, is_available},
    waiting_claims::{claim_of, join_wait_queue, join_wait_queue_at, note_denial, note_lost_turn, note_lost_window},
};
use crate::{
    Context, WaiterId,
    cursor::{CursorName, Stop},
    limiter::{Limiter, PassedWatch, WholeBucket},
    queue::{
        Queues,
        state::{
            pauses::pause_of,
            rows::{BlockedBy, Channel},
        },
    },
    table::Slot,
};

/// The most claims of a bucket that are looked at.
const LOOKED_AT: usize = 16;

#[derive(Debug)]
pub(super) enum Verdict {
    /// Its claim decides.
    Claim(Start),
    /// The same consumer tries this channel.
    Instead(Slot<Channel>),
    /// Another consumer goes first.
    Yield(Candidate),
}

/// What changes if an item starts.
#[derive(Debug, Default)]
pub(super) struct Start {
    moves: Vec<(CursorName, Stop)>,
    overtaken: Vec<Overtaken>,
    /// Channels for which no worker waits, each with the amount that passes it.
    passed: Vec<(Slot<Channel>, u64)>,
    /// Whether its channel stays in its list. Otherwise, other sides would get all capacity that is left before it is tried again.
    pub(super) stays_listed: bool,
}

/// A channel whose turn it was.
#[derive(Debug)]
struct Overtaken {
    slot: Slot<Channel>,
    /// Whether that was under a long window.
    has_lost_window: bool,
}

impl Start {
    fn overtakes(&mut self, rival: Slot<Channel>, bucket: &WholeBucket, moves: Vec<(CursorName, Stop)>) {
        self.overtaken.push(Overtaken { slot: rival, has_lost_window: bucket.limit.has_long_window() });
        self.moves.extend(moves);
    }

    pub(super) fn note(self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) {
        self.moves.into_iter().for_each(|(name, stop)| queues.cursors.advance(name, stop, cx));
        self.passed.into_iter().for_each(|(slot, amount)| show_to_polls(queues, slot, amount, limiter));
        for Overtaken { slot, has_lost_window } in self.overtaken {
            let Some(bucket) = awaited_by(queues.channel_row(slot)) else { continue };
            if has_lost_window && !bugs::is_on(Bug::AnyClaimTakesPosition) {
                note_lost_window(queues, slot);
            }
            if note_lost_turn(queues, slot, bucket) {
                join_wait_queue(queues, slot, bucket, limiter, cx);
            }
        }
    }
}

/// Decides whether it is the turn of a channel under all its buckets.
pub(super) fn compare(
    queues: &mut Queues,
    entrant: Entrant,
    picker: &mut Picker<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Verdict {
    let (slot, mut start) = (entrant.channel, Start::default());
    if are_all_empty(queues) {
        return Verdict::Claim(start);
    }
    let claim = (&queues.counter_of(slot), &queues.demand_of(slot), claim_of(queues, slot));
    let would_reserve = |bucket, weight| !may_wait_by_weight(queues, slot, (bucket, weight));
    let buckets = limiter.contested_by(claim, would_reserve, cx);
    if buckets.is_empty() || pause_of(&queues.channels, &queues.queue_states, slot, cx).is_some() {
        return Verdict::Claim(start);
    }
    let outer = cx.work.start_own(COMPARISON_ROWS);
    let stopped = buckets
        .iter()
        .find_map(|bucket| compare_under(queues, (entrant, picker), (bucket, &buckets), &mut start, limiter, cx));
    for bucket in buckets.iter().filter(|bucket| stopped.is_none() && has_others(queues, slot, bucket)) {
        let passed = passed_under(queues, bucket, Some((slot, picker)), cx);
        start.passed.extend(passed.into_iter().map(|other| (other, bucket.amount)));
    }
    cx.work.end_own(outer);
    stopped.unwrap_or(Verdict::Claim(start))
}

/// `None` if this bucket does not stop the item.
fn compare_under(
    queues: &mut Queues,
    (entrant, picker): (Entrant, &mut Picker<'_>),
    (bucket, shared): (&WholeBucket, &[WholeBucket]),
    start: &mut Start,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Option<Verdict> {
    let Entrant { channel: slot, asker, is_picked } = entrant;
    let has_waited =
        queues.channel_row(slot).limit_history.as_ref().is_some_and(|it| it.waiter.is_some() || it.is_owed);
    while has_others(queues, slot, bucket) && !cx.work.is_spent() {
        let turn = turn_of(queues, entrant, picker, bucket, cx);
        start.stays_listed |= turn.has_sides;
        let Some((rival, side)) = turn.rival else {
            start.moves.extend(turn.moves);
            break;
        };
        if bucket.is_guaranteed {
            break;
        }
        let has_capacity = is_available(queues, rival);
        if has_capacity && side.is_none() && wants(&queues.channels, queues.state(picker.queue), picker, rival) {
            if is_picked && !has_waited {
                return Some(Verdict::Instead(rival));
            }
        } else if asker != Asker::Newcomer && (has_capacity || side.is_some()) {
            // Another side may have a better item that is in no list. Its order does not know that a share goes first.
            let first = as_owner(queues, rival, limiter, cx)
                .or_else(|| first_available(queues, side.unwrap_or(Side::Ranked(picker.queue)), cx));
            match first.filter(|(first, _)| has_capacity || *first != slot) {
                Some(first) if asker == Asker::Contender && !has_waited => return Some(Verdict::Yield(first)),
                Some(_) if !has_capacity => {
                    start.overtakes(rival, bucket, turn.moves);
                    break;
                }
                _ => {}
            }
        }
        if move_if_blocked_beside(queues, rival, shared, Some(picker), limiter, cx) {
            continue;
        }
        if !has_capacity && !has_waited && claim_of(queues, rival).is_none() && queues.waiting_claims.has_room_in_turn()
        {
            join_wait_queue(queues, rival, awaited_by(queues.channel_row(rival))?, limiter, cx);
            return Some(Verdict::Claim(Start::default()));
        }
        start.overtakes(rival, bucket, turn.moves);
        break;
    }
    None
}

/// The channel and a consumer for it, if it is available and within the guarantee of its share.
fn as_owner(queues: &Queues, slot: Slot<Channel>, limiter: &Limiter, cx: &mut Context) -> Option<Candidate> {
    if !limiter.has_shares() || !limiter.is_guaranteed(&queues.counter_of(slot), &queues.demand_of(slot), cx.now_ms) {
        return None;
    }
    let Taker::Consumer(taker) = find_taker(queues, slot, false, WaiterId(0), cx) else { return None };
    Some((slot, taker))
}

/// Moves a channel out of its list if a pause, or a limit other than the `shared` ones, blocks it. Its claim would be of no use, and it must
/// not hide the channels behind it.
pub(super) fn move_if_blocked_beside(
    queues: &mut Queues,
    slot: Slot<Channel>,
    shared: &[WholeBucket],
    picker: Option<&Picker<'_>>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let blocked_by = pause_of(&queues.channels, &queues.queue_states, slot, cx).map(BlockedBy::Pause).or_else(|| {
        let demand = queues.demand_of(slot);
        let denied = limiter.denial_beside(shared, (&queues.counter_of(slot), &demand, claim_of(queues, slot)), cx)?;
        Some(note_denial(queues, slot, &demand, denied))
    });
    blocked_by.map(|blocked_by| hold_back(queues, slot, blocked_by, Found::InList(picker), limiter, cx)).is_some()
}

/// An increment has begun to wait. The next channel goes ahead of it, unless a claim has its turn in that wait queue already.
pub(super) fn reserve_before_increment(
    queues: &mut Queues,
    passed @ PassedWatch { bucket, ahead, shared }: &PassedWatch,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let has_position = bucket.parts.iter().any(|(part, _)| {
        let mut claims = queues.waiting_claims.caused_by(*part).take(LOOKED_AT);
        claims.any(|claim| limiter.waits_for(claim, *part) && takes_turn(queues, claim, limiter, cx))
    });
    if has_position {
        return;
    }
    let next = next_unblocked(queues, (bucket, shared), limiter, cx);
    // Its item may never start in this turn: it can be cancelled, or start within the guarantee of its share.
    if let Some((_, seat)) = next.filter(|_| !bugs::is_on(Bug::PositionKeepsTurn)) {
        end_turn(queues, bucket, seat, cx);
    }
    match next.and_then(|(slot, _)| without_claim(queues, slot)) {
        Some((slot, part)) => join_wait_queue_at(queues, slot, (part, *ahead), limiter, cx),
        None => reserve_for_absent(queues, passed, limiter, cx),
    }
}

/// Whether a claim uses the turn of the waiting workers. Those of shares and of polls come beside it.
fn takes_turn(queues: &Queues, claim: WaiterId, limiter: &Limiter, cx: &mut Context) -> bool {
    let Some(slot) = queues.waiting_claims.channel_of(claim) else { return false };
    let is_owner =
        limiter.has_shares() && limiter.is_guaranteed(&queues.counter_of(slot), &queues.demand_of(slot), cx.now_ms);
    let is_for_poll = is_polled(queues, slot) && !has_waiting_worker(queues, slot, cx);
    !is_owner && (!is_for_poll || bugs::is_on(Bug::AnyClaimTakesPosition))
}

/// The channel whose turn it is, and the bucket that it waits for, if it can reserve. No other limit than the `shared` ones blocks it.
pub(super) fn next_to_reserve(
    queues: &mut Queues,
    (bucket, shared): (&WholeBucket, &[WholeBucket]),
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Option<(Slot<Channel>, Id)> {
    let (slot, _) = next_unblocked(queues, (bucket, shared), limiter, cx)?;
    without_claim(queues, slot)
}

/// A channel and the bucket that it waits for, unless it has a claim already.
fn without_claim(queues: &Queues, slot: Slot<Channel>) -> Option<(Slot<Channel>, Id)> {
    awaited_by(queues.channel_row(slot)).filter(|_| claim_of(queues, slot).is_none()).map(|bucket| (slot, bucket))
}

/// The channel whose turn it is, and its seat. Those before it that another limit than the `shared` ones blocks move to that limit.
fn next_unblocked(
    queues: &mut Queues,
    (bucket, shared): (&WholeBucket, &[WholeBucket]),
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Option<(Slot<Channel>, Seat)> {
    if queues.consumers.is_empty() || !queues.waiting_claims.has_room_in_turn() {
        return None;
    }
    let (outer, mut next) = (cx.work.start_own(COMPARISON_ROWS), None);
    while next.is_none()
        && !cx.work.is_spent()
        && let Some((slot, seat)) = next_in_turn(queues, bucket, cx)
    {
        next = Some((slot, seat)).filter(|_| !move_if_blocked_beside(queues, slot, shared, None, limiter, cx));
    }
    cx.work.end_own(outer);
    next
}
