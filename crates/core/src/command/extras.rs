//! What clients add to some old operations by themselves. A log that is too old for it gets the operation without it.
//!
//! A new operation needs nothing here, and a new field names its version itself: see [`willow_encoding`].

use willow_model::Holding;

use super::Command;
use crate::{Feature, LogVersion, limiter, locker, queue};

impl Command {
    /// The first version of the log that keeps everything of this command. An older one lacks the traces of new items, who has a
    /// hold, what a call waits within, which work is only prefetched, or tracebacks.
    #[must_use]
    pub fn complete_since(&self) -> LogVersion {
        let extras = match self.itself() {
            Self::Queue(queue::Command::Settle(settle)) if settle.has_traceback() => Feature::KeptResults.since(),
            _ if self.has_unstarted_work() => Feature::UnstartedWork.since(),
            _ if !self.within().is_empty() => Feature::DeadlockDetection.since(),
            Self::Limit(limiter::Command::Increment(increment)) if increment.owner.is_some() => {
                Feature::HoldOwners.since()
            }
            _ if self.has_trace() => Feature::ItemTraces.since(),
            _ => LogVersion::FIRST,
        };
        extras.max(self.since())
    }

    /// The same command without what clients send by themselves, and a log of this version lacks.
    #[must_use]
    pub fn without_extras(mut self, version: LogVersion) -> Self {
        let mut command = &mut self;
        while let Self::OnBehalf(on_behalf) = command {
            command = &mut on_behalf.command;
        }
        if let Self::Queue(queue::Command::Settle(settle)) = command
            && !version.has(Feature::KeptResults)
        {
            settle.forget_tracebacks();
        }
        match command {
            _ if version.has(Feature::UnstartedWork) => {}
            Self::Queue(queue::Command::Settle(settle)) => settle.forget_unstarted_work(),
            Self::Queue(queue::Command::Dequeue(dequeue)) => dequeue.is_prefetch = false,
            _ if version.has(Feature::DeadlockDetection) => {}
            Self::Lock(locker::Command::Acquire(acquire)) => acquire.within = Box::default(),
            Self::Limit(limiter::Command::Increment(increment)) => {
                increment.within = Box::default();
                increment.owner.take_if(|_| !version.has(Feature::HoldOwners));
            }
            _ if version.has(Feature::ItemTraces) => {}
            Self::Queue(queue::Command::Enqueue(enqueue)) => {
                enqueue.items.iter_mut().for_each(|item| item.trace = None)
            }
            Self::Queue(queue::Command::SetSchedule(set)) => set.item.trace = None,
            _ => {}
        }
        self
    }

    /// What its caller does not give back while it waits.
    pub(crate) fn within(&self) -> &[Holding] {
        match self.itself() {
            Self::Lock(locker::Command::Acquire(acquire)) => &acquire.within,
            Self::Limit(limiter::Command::Increment(increment)) => &increment.within,
            _ => &[],
        }
    }

    /// Whether it adds an item that belongs to a trace.
    pub(crate) fn has_trace(&self) -> bool {
        self.new_items().iter().any(|item| item.trace.is_some())
    }

    fn new_items(&self) -> &[queue::NewItem] {
        match self.itself() {
            Self::Queue(queue::Command::Enqueue(enqueue)) => &enqueue.items,
            Self::Queue(queue::Command::SetSchedule(set)) => std::slice::from_ref(&set.item),
            _ => &[],
        }
    }

    /// Whether it prefetches items, or returns one whose work has not started.
    pub(crate) fn has_unstarted_work(&self) -> bool {
        match self.itself() {
            Self::Queue(queue::Command::Settle(settle)) => settle.has_unstarted_work(),
            Self::Queue(queue::Command::Dequeue(dequeue)) => dequeue.is_prefetch,
            _ => false,
        }
    }
}
