//! Adds recurring items when the wall clock of their leader shows that they are due: see [`willow_core::queue::AddDueItem`].
//! Items with a `due_at` go by that clock, too.

use std::sync::Arc;

use futures_util::future::join_all;
use willow_core::limiter::Selector;
use willow_core::queue::{AddDueItem, DueSchedule, IfMissed};
use willow_core::{Command, SpaceNumber, machine};
use willow_model::bugs::{self, Bug};

use super::{Inner, Node};
use crate::ProposeError;
use crate::group::Group;
use crate::timetable::Calendar;
use crate::write::caller::Caller;

/// How often a leader looks for due items, in ms.
pub(super) const CHECK_MS: u64 = 500;
/// If the log is further behind the wall clock, in ms, an item does not wait until the log has reached its `due_at`.
const BEHIND_MS: u64 = 500;
/// Due items that are added in one step.
const AT_ONCE: usize = 100;
/// A due time that is later than this was missed, in ms. Elections and restarts take less.
const LATE_MS: u64 = 60_000;
/// How far back missed due times count, in ms.
const MISSED_MS: u64 = 24 * 60 * 60 * 1000;

impl Node {
    /// The wall clock of this computer, in ms since the Unix epoch, for everything that goes by the calendar.
    #[must_use]
    pub fn wall_clock_ms(&self) -> u64 {
        self.inner.config.clock.now_ms()
    }
}

impl Inner {
    /// Adds the recurring items that are due in the groups that this node leads.
    pub(super) async fn add_due_items(&self) {
        // The time of the log can be behind, for example after an outage.
        let now_ms = self.config.clock.now_ms();
        for group in self.groups().into_iter().filter(|group| group.leader.is_this_node()) {
            let mut next = Some(SpaceNumber::DEFAULT);
            while let Some(first) = next {
                let due;
                (due, next) = group.replica.blocking_read(|state| state.machine.due_schedules(now_ms, first, AT_ONCE));
                // As after an outage, `if_missed` decides about the times that pass while the disk is full.
                for due in due.into_iter().filter(|due| self.takes_payloads(due.space)) {
                    let (space, lag_ms) = (due.space, self.lag_ms(&group));
                    if let Err(error) = propose(&group, space, command(due, now_ms, lag_ms).into()).await {
                        tracing::debug!(group = %group.id, %error, "could not add a recurring item yet");
                    }
                }
            }
        }
    }

    /// See [`crate::Stats::log_time_lag_ms`].
    pub(super) fn log_time_lag_ms(&self) -> u64 {
        let led = self.groups().into_iter().filter(|group| group.leader.is_this_node());
        led.map(|group| self.lag_ms(&group)).max().unwrap_or(0)
    }

    fn lag_ms(&self, group: &Group) -> u64 {
        self.config.clock.now_ms().saturating_sub(group.clock.now_ms())
    }

    /// Ends the delay of items whose `due_at` has come, in the groups that this node leads and whose logs are behind.
    pub(super) async fn release_due_items(&self) {
        let wall_ms = self.config.clock.now_ms();
        let is_behind = |group: &Arc<Group>| {
            group.leader.is_this_node()
                && wall_ms.saturating_sub(group.clock.now_ms()) > BEHIND_MS
                && !bugs::is_on(Bug::DueAtByLogTime)
        };
        // A group that cannot commit must not delay the others.
        let releasing = self.groups().into_iter().filter(is_behind).map(|group| async move {
            let mut first = SpaceNumber::DEFAULT;
            while let Some(space) = group.replica.read(|state| state.machine.space_with_due_items(wall_ms, first)).await
            {
                let release = machine::Command::ReleaseDueItems { space, wall_ms };
                if let Err(error) = propose(&group, SpaceNumber::DEFAULT, release.into()).await {
                    return tracing::debug!(group = %group.id, %error, "could not release due items yet");
                }
                first = space;
            }
        });
        join_all(releasing).await;
    }
}

pub(super) async fn propose(group: &Arc<Group>, space: SpaceNumber, command: Command) -> Result<(), ProposeError> {
    group.propose_in(space, command, None, Caller::default()).await?.outcome().await.map(drop)
}

/// Decides about a due time, and says when the item is due next. Log time is `lag_ms` behind the wall clock.
fn command(due: DueSchedule, now_ms: u64, lag_ms: u64) -> AddDueItem {
    let DueSchedule { queue, channel, revision, due_ms, timetable, is_unplanned, .. } = due;
    // The server has checked the timetable. But this node may know fewer time zones.
    let next_after = |time_ms| Calendar::new(&timetable).ok().and_then(|calendar| calendar.next_after(time_ms));
    let (next_ms, is_skipped) = match timetable.if_missed {
        // Its first due time may have passed since it was declared.
        _ if is_unplanned => (next_after(now_ms.min(due_ms + lag_ms)), false),
        IfMissed::AddOne => (next_after(now_ms), false),
        IfMissed::Skip if now_ms - due_ms > LATE_MS => (next_after(now_ms - LATE_MS), true),
        IfMissed::AddEach if now_ms - due_ms > MISSED_MS => (next_after(now_ms - MISSED_MS), true),
        IfMissed::Skip | IfMissed::AddEach => (next_after(due_ms), false),
    };
    AddDueItem { queue: Selector::Id(queue), channel, revision, due_ms, next_ms, is_skipped }
}

#[cfg(test)]
mod tests {
    use willow_core::queue::Timetable;
    use willow_model::{Id, Revision};

    use super::*;

    const MINUTE: u64 = 60_000;

    fn every_ten_minutes(if_missed: IfMissed) -> Timetable {
        Timetable {
            cron: vec!["*/10 * * * *".into()],
            time_zone: "UTC".into(),
            if_missed,
            if_overlapping: Default::default(),
        }
    }

    /// What happens every ten minutes, after the cluster was not there for a while. Says for each command when the item was
    /// due, and whether it is added.
    fn after(outage_minutes: u64, if_missed: IfMissed) -> Vec<(u64, bool)> {
        let begin = 1_800_000_000_000 / (10 * MINUTE) * 10 * MINUTE;
        let now_ms = begin + outage_minutes * MINUTE + 1;
        let timetable = every_ten_minutes(if_missed);
        let (mut due, mut commands) = (Some(begin), Vec::new());
        while let Some(due_ms) = due.filter(|due_ms| *due_ms <= now_ms) {
            let (space, queue, channel) = (SpaceNumber::DEFAULT, Id::from_u128(1), Id::from_u128(2));
            let revision = Revision(1);
            let schedule = DueSchedule {
                space,
                queue,
                channel,
                revision,
                due_ms,
                timetable: timetable.clone(),
                is_unplanned: false,
            };
            let command = command(schedule, now_ms, 0);
            commands.push(((due_ms - begin) / MINUTE, !command.is_skipped));
            due = command.next_ms;
        }
        assert!(due.is_some_and(|next| next > now_ms && next <= now_ms + 10 * MINUTE), "it goes on as before");
        commands
    }

    #[test]
    fn without_an_outage_every_due_time_counts() {
        for if_missed in [IfMissed::AddOne, IfMissed::AddEach, IfMissed::Skip] {
            assert_eq!(after(0, if_missed), [(0, true)], "{if_missed:?}");
        }
    }

    #[test]
    fn after_an_hour_the_schedule_says_what_happens() {
        assert_eq!(after(60, IfMissed::AddOne), [(0, true)]);
        assert_eq!(after(60, IfMissed::AddEach), [0, 10, 20, 30, 40, 50, 60].map(|minute| (minute, true)));
        assert_eq!(after(60, IfMissed::Skip), [(0, false), (60, true)]);
    }

    #[test]
    fn a_declared_schedule_is_first_due_after_it_was_set() {
        let set_ms = 1_800_000_000_000 / (10 * MINUTE) * 10 * MINUTE + MINUTE;
        for if_missed in [IfMissed::AddOne, IfMissed::AddEach, IfMissed::Skip] {
            for (outage_ms, lag_ms) in [(0, 0), (60 * MINUTE, 0), (0, 60 * MINUTE)] {
                let (space, queue, channel) = (SpaceNumber::DEFAULT, Id::from_u128(1), Id::from_u128(2));
                let (revision, due_ms, timetable) = (Revision(1), set_ms - lag_ms, every_ten_minutes(if_missed));
                let schedule = DueSchedule { space, queue, channel, revision, due_ms, timetable, is_unplanned: true };
                assert_eq!(command(schedule, set_ms + outage_ms, lag_ms).next_ms, Some(set_ms + 9 * MINUTE));
            }
        }
    }

    #[test]
    fn nobody_gets_the_work_of_a_year() {
        let commands = after(365 * 24 * 60, IfMissed::AddEach);
        assert_eq!((commands[0], commands.len()), ((0, false), 1 + 24 * 6));
    }
}
