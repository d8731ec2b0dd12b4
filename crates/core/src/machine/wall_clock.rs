//! Where the time of the log meets that of other clocks.

use crate::{Feature, Machine, Outcome, Reply, Space, SpaceNumber};

impl Machine {
    /// The first space from `first` on that has items whose `due_at` is not after `wall_ms`. They wait for
    /// [`super::Command::ReleaseDueItems`] if the time of the log is behind the wall clock.
    #[must_use]
    pub fn space_with_due_items(&self, wall_ms: u64, first: SpaceNumber) -> Option<SpaceNumber> {
        let default = (first == SpaceNumber::DEFAULT).then_some((first, &self.default));
        let others = self.others.range(first..).map(|(number, other)| (*number, &other.space));
        let is_due = |space: &Space| space.queues.has_due_at(wall_ms) && !space.is_paused();
        default.into_iter().chain(others).find(|(_, space)| is_due(space)).map(|(number, _)| number)
    }

    pub(super) fn release_due_items(&mut self, number: SpaceNumber, wall_ms: u64) -> Reply {
        let release = move |space: &mut Space| {
            while !space.is_paused()
                && !space.cx.work.is_spent()
                && space.queues.release_due_item(wall_ms, &mut space.limiter, &mut space.cx)
            {
                // Those that are due together compete by their priorities. Half of the budget is left to deliver them.
                let kept = space.cx.work.left() / 2;
                while space.cx.has(Feature::BestItemFirst)
                    && space.cx.work.left() > kept
                    && space.queues.release_due_item(wall_ms, &mut space.limiter, &mut space.cx)
                {}
                // As for a deadline, so that it does not depend on the last command.
                space.cx.entropy = u128::from(space.cx.revision);
                space.follow_up();
            }
        };
        self.in_space(number, release).ok_or_else(|| self.missing(number))?;
        Ok(Outcome::Done)
    }

    /// Sets the time at which the log of a restored machine starts. It is not before that of any space, whose time would stand
    /// still otherwise.
    pub fn start_at(&mut self, time_ms: u64) {
        let time_ms = self.others.values().map(|other| other.space.now_ms()).fold(time_ms, u64::max);
        (self.default.cx.now_ms, self.default.cx.clock_ms) = (time_ms, time_ms);
    }
}
