//! Whose turn it is under a bucket.
//!
//! ```text
//!  the next side after the bucket's cursor that wants a channel of the list ──► its first one, in its own order
//! ```
//! Weights play no part. Cursors move only when an item starts in its turn or gets a position among increments, so a channel that has to wait
//! stays the next one.

use std::sync::Arc;

use willow_model::Id;

use super::{
    blocked_lists::{first_wanted, has_closed_sets, has_other_queues},
    limit_turns::cursor_after,
    match_cache::END,
    picker::Picker,
    sides::{Seat, Side, first_ranked, is_available, next_seat, queue_of, rank_of, seat_of},
};
use crate::{
    Context,
    cursor::{CursorName, Stop},
    limiter::WholeBucket,
    paging::draw::mix,
    queue::{
        Queues,
        state::rows::{Channel, QueueRow},
    },
    table::Slot,
};

/// Who is about to get an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) enum Asker {
    /// It does not wait. Those who do have had all available channels.
    Newcomer,
    /// It waits, and is served by its age, or for a reservation.
    Waiting,
    /// It waits, and [`super::contention`] can serve another consumer first.
    Contender,
}

/// A channel whose next item is about to start.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entrant {
    pub(super) channel: Slot<Channel>,
    pub(super) asker: Asker,
    /// Whether the order of the consumer has picked it, so that another channel may take its place.
    pub(super) is_picked: bool,
}

/// What the start of an item means for the turns under one bucket.
#[derive(Debug, Default)]
pub(super) struct Turn {
    /// The channel that it would overtake, and the side of that, unless it is the same.
    pub(super) rival: Option<(Slot<Channel>, Option<Side>)>,
    /// The cursors that move if it starts.
    pub(super) moves: Vec<(CursorName, Stop)>,
    /// Whether other sides may want the bucket.
    pub(super) has_sides: bool,
}

/// The first channel of a side, and how the cursor of its order moves if that starts.
struct Head {
    seat: Seat,
    side: Side,
    channel: Slot<Channel>,
    moved: Option<(CursorName, Stop)>,
}

fn cursor_of_sides(bucket: &WholeBucket) -> CursorName {
    CursorName::new(bucket.id.as_bytes(), "").for_conditions(b"sides")
}

/// The queue at which the search for the next turn begins.
pub(super) fn queue_in_turn(queues: &Queues, bucket: &WholeBucket) -> Slot<QueueRow> {
    queues.cursors.last(&cursor_of_sides(bucket)).map_or(Slot::MIN, |last| queue_of(last.id.to_u128()))
}

/// The channel whose turn it is, of those that a waiting consumer wants, and the seat of its side.
pub(super) fn next_in_turn(
    queues: &mut Queues,
    bucket: &WholeBucket,
    cx: &mut Context,
) -> Option<(Slot<Channel>, Seat)> {
    let last = queues.cursors.last(&cursor_of_sides(bucket)).map_or(Seat::MAX, |last| last.id.to_u128());
    first_head(queues, bucket, (last, None), None, cx).map(|head| (head.channel, head.seat))
}

/// The side with this seat has had its turn.
pub(super) fn end_turn(queues: &mut Queues, bucket: &WholeBucket, seat: Seat, cx: &mut Context) {
    queues.cursors.advance(cursor_of_sides(bucket), Stop::at(Id::from_u128(seat)), cx);
}

/// Compares the channel that a consumer is about to take with the list of one of its buckets.
pub(super) fn turn_of(
    queues: &mut Queues,
    Entrant { channel: slot, asker, is_picked }: Entrant,
    picker: &mut Picker<'_>,
    bucket: &WholeBucket,
    cx: &mut Context,
) -> Turn {
    let mut turn = Turn { has_sides: may_have_other_sides(queues, (picker, asker), bucket), ..Turn::default() };
    if turn.has_sides {
        let (name, own) = (cursor_of_sides(bucket), seat_of(picker.queue, picker.dequeue));
        let last = queues.cursors.last(&name).map(|last| last.id.to_u128());
        let moved_to = |seat| (name.clone(), Stop::at(Id::from_u128(seat)));
        // Before the first turn, the oldest consumer starts, unless the next channel of another side lacks capacity.
        let head = first_head(queues, bucket, (last.unwrap_or(own), Some(own)), Some(slot), cx);
        match head.filter(|head| last.is_some() || !is_available(queues, head.channel)) {
            Some(head) if head.channel == slot => {
                return Turn { moves: head.moved.into_iter().chain([moved_to(head.seat)]).collect(), ..turn };
            }
            Some(head) => {
                let moves = last.is_none().then(|| moved_to(own)).into_iter().collect();
                return Turn { rival: Some((head.channel, Some(head.side))), moves, ..turn };
            }
            None if cx.work.is_spent() => return turn,
            None if last == Some(own) => picker.unopposed.push(bucket.id),
            None => turn.moves.push(moved_to(own)),
        }
    }
    let may_pass_ranked = asker == Asker::Waiting && picker.dequeue.is_ranked();
    if is_picked && picker.own_cursor.is_none() && !may_pass_ranked && !has_closed_sets(queues, bucket) {
        // Its search has seen the whole list.
        return turn;
    }
    let mut first = first_wanted(queues, picker, bucket, Some(slot), cx).unwrap_or(slot);
    if picker.dequeue.is_ranked() && queues.state(picker.queue).groups.ranked() > 0 {
        let before = rank_of(queues, first).unwrap_or(END);
        first = first_ranked(queues, (picker.queue, bucket), None, before, cx).unwrap_or(first);
    }
    if first == slot {
        turn.moves.extend(cursor_after(queues, slot, bucket.id, picker));
    } else {
        turn.rival = Some((first, None));
    }
    turn
}

fn may_have_other_sides(queues: &Queues, (picker, asker): (&Picker<'_>, Asker), bucket: &WholeBucket) -> bool {
    if picker.unopposed.contains(&bucket.id) || asker == Asker::Newcomer && !has_closed_sets(queues, bucket) {
        return false;
    }
    let groups = &queues.state(picker.queue).groups;
    let is_one_side = match groups.count() {
        0 => true,
        _ if picker.dequeue.is_ranked() => groups.ranked() == groups.waiting(),
        count => count == 1 && (asker != Asker::Newcomer || groups.first_like(picker.dequeue).is_some()),
    };
    !is_one_side || has_other_queues(queues, picker.queue, bucket)
}

/// The first side after the seat `last`, and before the `own` one, that wants a channel of the list. If there is no time to ask all, those
/// that were asked have had their turn.
fn first_head(
    queues: &mut Queues,
    bucket: &WholeBucket,
    (last, own): (Seat, Option<Seat>),
    beside: Option<Slot<Channel>>,
    cx: &mut Context,
) -> Option<Head> {
    let distance = |seat: Seat| seat.wrapping_sub(last).wrapping_sub(1);
    let mut asked: Option<Seat> = None;
    loop {
        let from = asked.unwrap_or(last).wrapping_add(1);
        let (seat, side) = next_seat(queues, bucket, from, cx).or_else(|| next_seat(queues, bucket, 0, cx))?;
        if asked.is_some_and(|asked| distance(seat) <= distance(asked))
            || own.is_some_and(|own| distance(own) <= distance(seat))
        {
            return None;
        }
        if let Some(head) = side.and_then(|side| head_of(queues, (seat, side), bucket, beside, cx)) {
            return Some(head);
        }
        if cx.work.is_spent() {
            end_turn(queues, bucket, asked.unwrap_or(seat), cx);
            return None;
        }
        asked = Some(seat);
    }
}

fn head_of(
    queues: &mut Queues,
    (seat, side): (Seat, Side),
    bucket: &WholeBucket,
    beside: Option<Slot<Channel>>,
    cx: &mut Context,
) -> Option<Head> {
    let (channel, moved) = match side {
        Side::Ranked(queue) => (first_ranked(queues, (queue, bucket), beside, END, cx)?, None),
        Side::Group(oldest) => {
            let (queue, dequeue) = queues.consumers.by_key(&oldest).map(|it| (it.queue, Arc::clone(&it.dequeue)))?;
            let mut picker = Picker::with_cursor(queues, queue, &dequeue, cx);
            (picker.seed, picker.entropy) = (mix(cx.entropy, 0), mix(cx.entropy, 1));
            let channel = first_wanted(queues, &mut picker, bucket, beside, cx)?;
            (channel, cursor_after(queues, channel, bucket.id, &picker))
        }
    };
    Some(Head { seat, side, channel, moved })
}
