//! The anchor of a dequeue chooses one answer, if attempts that overlap have taken items in different partitions.
//!
//! **Invariant.** The choice changes only if no attempt has been allowed to return it since its items were seen to be taken back.

use crate::{
    Feature, Outcome, Reply, RequestId, Space,
    command::partition::{Choose, Expectation},
    types::partition::{Choice, PartitionOutcome},
};

impl Space {
    /// Notes that the first attempt of a dequeue may not be the only one, so that it asks for a choice, too.
    pub(super) fn contest(&mut self, request: RequestId) {
        if self.cx.has(Feature::ChosenAnswers) && !self.dedup.is_contested(request) {
            self.dedup.set_choice(request, None, self.cx.now_ms, self.cx.version);
        }
    }

    pub(super) fn choose(&mut self, Choose { request, item, replaces }: Choose) -> Reply {
        self.check_expectation(Expectation::Owns(request.anchor()))?;
        // What the anchor has delivered itself needs no command to be chosen.
        let own = || Some(Choice { item: *self.dedup.records.by_key(&request)?.delivered()?.first()?, number: 0 });
        let choice = match self.dedup.choice(request).or_else(own) {
            Some(other) if other.item != item && replaces != Some(other.number) => other,
            old => {
                let new = Choice { item, number: old.map_or(0, |old| old.number) + 1 };
                self.dedup.set_choice(request, Some(new), self.cx.now_ms, self.cx.version);
                new
            }
        };
        Ok(Outcome::Partition(PartitionOutcome::Chosen(choice)))
    }
}
