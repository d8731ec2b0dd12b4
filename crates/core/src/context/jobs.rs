//! Background jobs: they continue work that an earlier log entry had no time for.
//!
//! ```text
//!  entry ──► deadlines ──► jobs ──► commands        each with a share of the entry's time (`work`)
//!                           ▲           │ a command that needs more time
//!                           └───────────┘ stores how far it is, and becomes a job
//! ```

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::table::{Slot, tag};

/// A job, with the row that it belongs to. The row says how far the job is. Each entry does a few steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Job {
    /// A queue is purged, searched or deleted.
    Queue(Slot<tag::Queue>),
    /// There may be capacity for more waiters in a wait queue of the Limiter.
    LimitLine(Slot<tag::LimitLine>),
    /// A rule is created, changed or deleted.
    Rule(Slot<tag::Rule>),
    /// An override is created or deleted.
    Override(Slot<tag::Override>),
    /// The queue watches a bucket that is gone, and has to be told.
    GoneBucket(Slot<tag::WatchedBucket>),
    /// Items whose delivery did not reach the consumer go back to their channels.
    LostDeliveries(Slot<tag::LostDeliveries>),
    /// A lock may be free for more waiters in its wait queue.
    LockLine(Slot<tag::Lock>),
    /// A session has ended but still holds locks, or it waits for a lock that it holds by now.
    Session(Slot<tag::Session>),
    /// An item group is cancelled, retried or deleted.
    ItemGroup(Slot<tag::ItemGroup>),
    /// Items have yet to learn that a dependency has ended.
    Dependents,
    /// The usage of changed rate limits is freed.
    WindowSweep,
}

/// All jobs. They are derived from the rows to which they belong, and rebuilt on restore.
#[derive(Debug, Default)]
pub(crate) struct Jobs {
    open: BTreeSet<Job>,
    /// The job that had the last turn. It is replicated, because the next job in order follows.
    pub(crate) last: Option<Job>,
}

impl Jobs {
    /// Adds a job. Its first step is in one of the next entries.
    pub(crate) fn add(&mut self, job: Job) {
        self.open.insert(job);
    }

    /// The job is done, or its row is gone.
    pub(crate) fn remove(&mut self, job: Job) {
        self.open.remove(&job);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Job> {
        self.open.iter().copied()
    }

    /// The queues that have a job. Their jobs sort before all others.
    pub(crate) fn queues(&self) -> impl Iterator<Item = Slot<tag::Queue>> {
        self.iter().map_while(|job| if let Job::Queue(queue) = job { Some(queue) } else { None })
    }

    /// The wait queues of the Limiter that have a job.
    pub(crate) fn limit_lines(&self) -> impl Iterator<Item = Slot<tag::LimitLine>> {
        let jobs = self.open.range(Job::LimitLine(Slot::MIN)..);
        jobs.map_while(|job| if let Job::LimitLine(line) = job { Some(*line) } else { None })
    }

    /// The rules that have a job.
    pub(crate) fn rules(&self) -> impl Iterator<Item = Slot<tag::Rule>> {
        let jobs = self.open.range(Job::Rule(Slot::MIN)..);
        jobs.map_while(|job| if let Job::Rule(rule) = job { Some(*rule) } else { None })
    }

    /// The job whose turn it is. They take turns, so that none has to wait until another ends.
    pub(crate) fn next(&mut self) -> Option<Job> {
        let after = self.last.and_then(|last| {
            self.open.range((std::ops::Bound::Excluded(last), std::ops::Bound::Unbounded)).next().copied()
        });
        self.last = after.or_else(|| self.open.first().copied());
        self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_take_turns_and_a_new_one_has_its_turn_within_a_round() {
        let mut jobs = Jobs::default();
        assert_eq!(jobs.next(), None);
        let queue = |number| Job::Queue(Slot::of_doc(number));
        [3, 1, 2].into_iter().for_each(|number| jobs.add(queue(number)));
        let turns: Vec<_> = (0..4).filter_map(|_| jobs.next()).collect();
        assert_eq!(turns, [1, 2, 3, 1].map(queue));
        jobs.remove(queue(1));
        jobs.remove(queue(2));
        assert_eq!(jobs.next(), Some(queue(3)));
        assert_eq!(jobs.next(), Some(queue(3)), "the only one goes on");
    }
}
