//! Ends the waits of an identity that has lost permissions.

use willow_model::bugs::{self, Bug};

use crate::{
    Feature, Machine, Outcome, Refusal, Reply, Space, SpaceNumber,
    access::identity::{IdentityNumber, Right},
};

impl Machine {
    /// Those of these fences that the machine does not have yet.
    #[must_use]
    pub fn missing_fences(&self, wanted: impl Iterator<Item = Right>) -> Vec<Right> {
        wanted.filter(|right| self.default.fences.is_needed(*right)).collect()
    }

    /// Whether these rights do not count here any more.
    #[must_use]
    pub fn is_fenced(&self, right: Right) -> bool {
        self.default.fences.refuses(right)
    }

    pub(crate) fn fence(&mut self, right: Right) -> Reply {
        // A retry must not end the waits that the identity has started with the rights it has now.
        if !self.default.fences.is_needed(right) {
            return Ok(Outcome::Cancelled { undone: false });
        }
        let has_waits = |space: &Space| space.dedup.waits_of(right.identity, self.shared.version).next().is_some();
        let others = self.others.iter().filter(|(_, other)| has_waits(&other.space)).map(|(number, _)| *number);
        let spaces: Vec<_> = others.chain([SpaceNumber::DEFAULT]).collect();
        let mut left = if bugs::is_on(Bug::WaitOutlivesRights) { 0 } else { WAITS_ENDED };
        for space in spaces {
            left -= self.in_space(space, move |space| space.end_waits_of(right.identity, left)).unwrap_or(0);
        }
        let is_ending_waits = left == 0 && !bugs::is_on(Bug::WaitOutlivesRights);
        self.change_default(|default| default.fences.set(right, is_ending_waits));
        Ok(Outcome::Cancelled { undone: is_ending_waits })
    }
}

impl Space {
    /// Ends waits of an identity, but at most this many. Returns their number.
    fn end_waits_of(&mut self, identity: IdentityNumber, most: usize) -> usize {
        let waits: Vec<_> = self.dedup.waits_of(identity, self.cx.version).take(most).collect();
        // A wait may have been started or retried with the new rights before the fence arrived. Its caller must try again.
        let may_retry = self.cx.has(Feature::AddedGrants);
        for waiter in &waits {
            self.refuse_wait(*waiter, if may_retry { Refusal::RightsChanged } else { Refusal::WaitCancelled });
            self.follow_up();
        }
        waits.len()
    }
}

/// Waits that one entry ends. Each takes about 10 µs.
const WAITS_ENDED: usize = 500;
