//! Rows that are held back, so that all others can pass them.
//!
//! ```text
//!  new rows ──► lane of the queue ──► lane of the channel ──► in flight
//!               while the queue       while its backlog is full, it drains,
//!               takes nothing         or one of its rows is set aside
//! ```
//! A lane is the rows that have the same negative `position`, in the order of their ids. So the table's one index finds the head of each
//! lane, and the search for new rows never reads a backlog. A row skips the lanes that are empty.
//!
//! *Invariant:* of the rows of one channel, those further to the right are older. So a channel keeps its order.
//!
//! The table has the lanes. This module only remembers when to try each again, and which are blocked. It does no IO.

use std::{
    collections::{BTreeMap, HashSet},
    ops::RangeInclusive,
    time::Instant,
};

use crate::backoff::Backoff;

/// The most rows that are taken at once. A queue keeps receipts for no more.
pub(crate) const ROWS: usize = 1000;
/// The fewest rows with which a lane is tried again.
const SMALLEST_QUOTA: usize = 4;
/// Blocked lanes that are checked in each step although no row waits for them.
const AUDITED: usize = 200;

/// A negative hash of the name of a queue, or of this and the key values of a channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Lane(pub(crate) i64);

impl Lane {
    pub(crate) const FIRST: Self = Self(i64::MIN);
    pub(crate) const LAST: Self = Self(-1);
}

/// A row, without its contents.
#[derive(Clone, Debug, Default)]
pub(crate) struct Candidate {
    pub(crate) id: i64,
    pub(crate) position: Option<i64>,
    /// In µs since the Unix epoch.
    pub(crate) created_us: i64,
    pub(crate) queue: Lane,
    pub(crate) channel: Lane,
    /// The channels that its option `after` names.
    pub(crate) awaited: Vec<Lane>,
    /// Whether these lanes have rows.
    pub(crate) is_queue_held: bool,
    pub(crate) is_channel_held: bool,
    /// Whether an older row that it may have to wait for is held back. Its queue would take that row for done.
    pub(crate) awaits_older_row: bool,
}

impl Candidate {
    /// The channels whose earlier rows must be added first.
    pub(crate) fn depends_on(&self) -> impl Iterator<Item = Lane> {
        self.awaited.iter().copied().chain([self.channel])
    }
}

/// What to do with some rows.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// In the order of their ids.
    pub(crate) send: Vec<Candidate>,
    pub(crate) hold: Vec<(i64, Lane)>,
}

#[derive(Debug)]
struct Retry {
    backoff: Backoff,
    at: Instant,
    /// How many rows to try. Each one that is refused costs two writes.
    quota: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Lanes {
    retries: BTreeMap<Lane, Retry>,
    /// The rows that are set aside. The index leaves them out.
    blockers: BTreeMap<Lane, Vec<i64>>,
    next_audited: Lane,
}

impl Lanes {
    /// Decides about rows, which are in the order of their ids. Nothing is sent to a queue that still has rows in flight.
    pub(crate) fn plan(&self, rows: Vec<Candidate>, is_busy: impl Fn(Lane) -> bool) -> Plan {
        let (mut plan, mut passed_over) = (Plan::default(), HashSet::new());
        for row in rows {
            let lane = row.position.map(Lane);
            // An operator may have corrected the row since, so this need not be `row.channel`.
            let channel_lane = lane.filter(|lane| *lane != row.queue);
            let is_stopped = |lane: Lane| self.blockers.contains_key(&lane) || passed_over.contains(&lane);
            let waits = row.awaits_older_row
                || row.depends_on().chain(channel_lane).any(is_stopped)
                || (row.is_channel_held && channel_lane.is_none());
            if lane.is_none() && (row.is_queue_held || is_busy(row.queue)) {
                plan.hold.push((row.id, row.queue));
            } else if is_busy(row.queue) {
                // It stays in its lane.
            } else if waits {
                passed_over.insert(row.channel);
                plan.hold.extend(channel_lane.is_none().then_some((row.id, row.channel)));
            } else {
                plan.send.push(row);
            }
        }
        plan
    }

    /// How many rows to take from which of these lanes, which are all that have rows in `range`.
    pub(crate) fn quotas(&mut self, range: RangeInclusive<Lane>, lanes: &[Lane], now: Instant) -> Vec<(Lane, usize)> {
        let is_empty = |lane: &Lane| lanes.binary_search(lane).is_err();
        let emptied: Vec<Lane> = self.retries.range(range).map(|(lane, _)| *lane).filter(is_empty).collect();
        for lane in emptied {
            self.retries.remove(&lane);
        }
        let quota = |lane: &Lane| match self.retries.get(lane) {
            Some(retry) => (retry.at <= now).then_some((*lane, retry.quota)),
            None => Some((*lane, ROWS)),
        };
        let due: Vec<_> = lanes.iter().filter_map(quota).collect();
        let share = ROWS / due.len().max(1);
        due.into_iter().map(|(lane, quota)| (lane, quota.min(share))).collect()
    }

    /// The lane could not go on, after so many of its rows were added.
    pub(crate) fn stalled(&mut self, lane: Lane, added: usize, now: Instant) {
        let mut backoff = self.retries.get(&lane).filter(|_| added == 0).map(|retry| retry.backoff).unwrap_or_default();
        let at = now + backoff.next();
        self.retries.insert(lane, Retry { backoff, at, quota: (2 * added).max(SMALLEST_QUOTA) });
    }

    /// Rows have left the lane for good.
    pub(crate) fn advanced(&mut self, lane: Lane) {
        if let Some(retry) = self.retries.get_mut(&lane) {
            (retry.backoff, retry.quota) = (Backoff::default(), (4 * retry.quota).min(ROWS));
        }
    }

    pub(crate) fn block(&mut self, lane: Lane, id: i64) {
        self.blockers.entry(lane).or_default().push(id);
    }

    /// The rows that block these, and some others in turn, so that all are forgotten after they have gone.
    pub(crate) fn blockers_to_check(&mut self, rows: &[Candidate]) -> Vec<(Lane, i64)> {
        let audited: Vec<Lane> =
            self.blockers.range(self.next_audited..).map(|(lane, _)| *lane).take(AUDITED).collect();
        self.next_audited = audited.get(AUDITED - 1).copied().unwrap_or(Lane::FIRST);
        let needed = rows.iter().flat_map(|row| row.depends_on().chain(row.position.map(Lane)));
        let lanes: HashSet<Lane> = needed.chain(audited).collect();
        let blockers = lanes.into_iter().filter_map(|lane| Some((lane, self.blockers.get(&lane)?)));
        blockers.flat_map(|(lane, ids)| ids.iter().map(move |id| (lane, *id))).collect()
    }

    /// An operator has deleted the row, or wants it tried again.
    pub(crate) fn unblock(&mut self, lane: Lane, id: i64) {
        let Some(ids) = self.blockers.get_mut(&lane) else { return };
        ids.retain(|blocker| *blocker != id);
        if ids.is_empty() {
            self.blockers.remove(&lane);
            self.retries.remove(&lane);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const QUEUE: Lane = Lane(-100);
    const A: Lane = Lane(-2);
    const B: Lane = Lane(-1);

    fn row(id: i64, channel: Lane) -> Candidate {
        Candidate { id, queue: QUEUE, channel, ..Candidate::default() }
    }

    #[track_caller]
    fn check(plan: &Plan, send: &[i64], hold: &[(i64, Lane)]) {
        assert_eq!((&*plan.send.iter().map(|row| row.id).collect::<Vec<_>>(), &*plan.hold), (send, hold));
    }

    #[test]
    fn a_row_that_is_set_aside_holds_back_its_channel_and_what_waits_for_it() {
        let mut lanes = Lanes::default();
        lanes.block(A, 1);
        let rows = || vec![row(2, A), row(3, B), Candidate { awaited: vec![A], ..row(4, B) }, row(5, B)];
        check(&lanes.plan(rows(), |_| false), &[3], &[(2, A), (4, B), (5, B)]);
        lanes.unblock(A, 1);
        check(&lanes.plan(rows(), |_| false), &[2, 3, 4, 5], &[]);
    }

    #[test]
    fn a_row_passes_no_lane_that_has_rows() {
        let held = |id, position: Option<Lane>| Candidate {
            position: position.map(|lane| lane.0),
            is_queue_held: true,
            is_channel_held: true,
            ..row(id, A)
        };
        let rows = || vec![held(1, Some(A)), held(2, Some(QUEUE)), held(3, None)];
        check(&Lanes::default().plan(rows(), |_| false), &[1], &[(2, A), (3, QUEUE)]);
        check(&Lanes::default().plan(rows(), |_| true), &[], &[(3, QUEUE)]);
    }

    #[test]
    fn a_stalled_lane_is_tried_later_and_with_fewer_rows() {
        let (mut lanes, now, all) = (Lanes::default(), Instant::now(), || Lane::FIRST..=Lane::LAST);
        lanes.stalled(A, 5, now);
        assert_eq!(lanes.quotas(all(), &[A, B], now), [(B, ROWS)]);
        assert_eq!(lanes.quotas(all(), &[A, B], now + Duration::from_secs(1)), [(A, 10), (B, ROWS / 2)]);
        assert_eq!(lanes.quotas(all(), &[], now), []);
        assert!(lanes.retries.is_empty());
    }
}
