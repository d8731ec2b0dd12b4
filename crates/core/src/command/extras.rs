//! What clients add to some old operations by themselves. A log that is too old for it gets the operation without it.
//!
//! A new operation needs nothing here, and a new field names its version itself: see [`willow_encoding`].

use std::sync::Arc;

use willow_model::Holding;

use super::Command;
use crate::{Feature, LogVersion, apps, limiter, limits, locker, queue};

impl Command {
    /// The first version of the log that keeps everything of this command. An older one lacks the traces of new items, who has a
    /// hold, what a call waits within, which work is only prefetched, tracebacks, logs, or the progress of a bulk operation.
    #[must_use]
    pub fn complete_since(&self) -> LogVersion {
        let extras = match self.itself() {
            _ if self.has_grants() => Feature::DeclarationGrants.since(),
            _ if self.has_job_hints() => Feature::CurrentJobs.since(),
            Self::Queue(queue::Command::Settle(settle)) if settle.has_logs() => Feature::Records.since(),
            _ if self.refers_to_records() => Feature::Records.since(),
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
        loop {
            command = match command {
                Self::Routed(routed) => &mut routed.command,
                Self::OnBehalf(on_behalf) => &mut on_behalf.command,
                _ => break,
            };
        }
        if !version.has(Feature::DeclarationGrants) {
            command.forget_grants();
        }
        if !version.has(Feature::CurrentJobs) && command.has_job_hints() {
            command.change_new_items(|item| {
                item.behind = queue::Behind::Nothing;
                item.timing.iter_mut().for_each(|it| it.newest_known = None);
                item.declared.iter_mut().for_each(|it| (it.defaults, it.equivalent_data) = (None, None));
            });
        }
        if let Self::Queue(command) = command
            && !version.has(Feature::Records)
        {
            forget_records(command);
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

    /// Whether the server has added the grants of its caller.
    pub(crate) fn has_grants(&self) -> bool {
        match self.itself() {
            Self::App(
                apps::Command::ApplyDeclaration(apps::ApplyDeclaration { rights, .. })
                | apps::Command::RegisterWorker(apps::RegisterWorker { declaration: Some((_, rights)), .. }),
            ) => matches!(rights, apps::Rights::Limited(_)),
            Self::Queue(
                queue::Command::CancelItem(queue::CancelItem { within, .. })
                | queue::Command::Cancel(queue::Cancel { within, .. })
                | queue::Command::Purge(queue::Purge { within, .. })
                | queue::Command::DeleteChannel(queue::DeleteChannel { within, .. }),
            ) => within.is_some(),
            Self::Queue(queue::Command::EnqueueMap(it)) if it.within.is_some() => true,
            Self::CancelRequest(it) => it.within.is_some(),
            Self::Limit(limiter::Command::ReleaseHold(it)) => it.feedback.iter().any(|it| it.within.is_some()),
            Self::Queue(queue::Command::Settle(it)) => it
                .settlements
                .iter()
                .filter_map(|it| it.report.as_ref()?.feedback.as_ref())
                .any(|it| it.within.is_some()),
            _ => self.new_items().filter_map(|it| it.timing.as_ref()?.after.as_ref()).any(|it| it.within.is_some()),
        }
    }

    /// Whether a new item has defaults, equivalent data, the condition of a rerun, or a refused item ahead of it.
    pub(crate) fn has_job_hints(&self) -> bool {
        self.new_items().any(|item| {
            item.behind != queue::Behind::Nothing
                || item.timing.iter().any(|it| it.newest_known.is_some())
                || item.declared.iter().any(|it| it.defaults.is_some() || it.equivalent_data.is_some())
        })
    }

    fn forget_grants(&mut self) {
        if let Self::Queue(queue::Command::EnqueueMap(it)) = self {
            it.within = None;
        }
        match self {
            Self::App(
                apps::Command::ApplyDeclaration(apps::ApplyDeclaration { declaration, rights, .. })
                | apps::Command::RegisterWorker(apps::RegisterWorker {
                    declaration: Some((declaration, rights)), ..
                }),
            ) => *rights = rights.without_grants(declaration),
            Self::Queue(
                queue::Command::CancelItem(queue::CancelItem { within, .. })
                | queue::Command::Cancel(queue::Cancel { within, .. })
                | queue::Command::Purge(queue::Purge { within, .. })
                | queue::Command::DeleteChannel(queue::DeleteChannel { within, .. }),
            ) => *within = None,
            Self::CancelRequest(it) => it.within = None,
            Self::Limit(limiter::Command::ReleaseHold(it)) => it.feedback.iter_mut().for_each(|it| it.within = None),
            Self::Queue(queue::Command::Settle(it)) => {
                it.settlements
                    .iter_mut()
                    .filter_map(|it| it.report.as_mut()?.feedback.as_mut())
                    .for_each(|it| it.within = None);
            }
            _ => self.change_new_items(|item| {
                item.timing.iter_mut().flat_map(|it| &mut it.after).for_each(|after| after.within = None);
            }),
        }
    }

    /// Whether the server has added the id of a bulk operation, or what it has found in the records.
    pub(crate) fn refers_to_records(&self) -> bool {
        use queue::Command as Q;
        let Self::Queue(command) = self.itself() else { return false };
        match command {
            Q::Purge(queue::Purge { operation, .. })
            | Q::Cancel(queue::Cancel { operation, .. })
            | Q::Reschedule(queue::Reschedule { operation, .. })
            | Q::Redrive(queue::Redrive { operation, .. })
            | Q::PurgeDeadLetters(queue::PurgeDeadLetters { operation, .. }) => operation.is_some(),
            Q::Enqueue(enqueue) => enqueue
                .items
                .iter()
                .filter_map(|item| item.timing.as_ref()?.after.as_ref())
                .any(|it| !it.ended.is_empty()),
            _ => false,
        }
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
        matches!(self.itself(), Self::Queue(queue::Command::Enqueue(_) | queue::Command::SetSchedule(_)))
            && self.new_items().any(|item| item.trace.is_some())
    }

    pub(super) fn new_items(&self) -> impl Iterator<Item = &queue::NewItem> {
        let (items, one, schedules): (&[_], _, &[_]) = match self.itself() {
            Self::Queue(queue::Command::Enqueue(it)) => (&it.items, None, &[]),
            Self::Queue(queue::Command::EnqueueMap(it)) => (&it.items, it.merge.as_ref().map(|merge| &merge.1), &[]),
            Self::Queue(queue::Command::SetSchedule(it)) => (&[], Some(&it.item), &[]),
            Self::App(
                apps::Command::ApplyDeclaration(apps::ApplyDeclaration { declaration, .. })
                | apps::Command::RegisterWorker(apps::RegisterWorker { declaration: Some((declaration, _)), .. }),
            ) => (&[], None, &declaration.schedules),
            _ => (&[], None, &[]),
        };
        items.iter().chain(one).chain(schedules.iter().map(|schedule| &schedule.item))
    }

    fn change_new_items(&mut self, change: impl Fn(&mut queue::NewItem)) {
        match self {
            Self::Queue(queue::Command::Enqueue(it)) => it.items.iter_mut().for_each(change),
            Self::Queue(queue::Command::EnqueueMap(it)) => {
                it.items.iter_mut().chain(it.merge.as_mut().map(|merge| &mut merge.1)).for_each(change);
            }
            Self::Queue(queue::Command::SetSchedule(it)) => change(&mut it.item),
            Self::App(
                apps::Command::ApplyDeclaration(apps::ApplyDeclaration { declaration, .. })
                | apps::Command::RegisterWorker(apps::RegisterWorker { declaration: Some((declaration, _)), .. }),
            ) => Arc::make_mut(declaration).schedules.iter_mut().for_each(|schedule| change(&mut schedule.item)),
            _ => {}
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

fn forget_records(command: &mut queue::Command) {
    use queue::Command as Q;
    match command {
        Q::Settle(settle) => settle.forget_logs(),
        Q::Purge(queue::Purge { operation, .. })
        | Q::Cancel(queue::Cancel { operation, .. })
        | Q::Reschedule(queue::Reschedule { operation, .. }) => *operation = None,
        // The reply says if there are more.
        Q::Redrive(queue::Redrive { operation, max_items, .. })
        | Q::PurgeDeadLetters(queue::PurgeDeadLetters { operation, max_items, .. }) => {
            (*operation, *max_items) = (None, (*max_items).min(limits::ROWS_PER_STEP as u32));
        }
        Q::Enqueue(enqueue) => {
            let afters = enqueue.items.iter_mut().filter_map(|item| item.timing.as_mut()?.after.as_mut());
            afters.for_each(|after| after.ended.clear());
        }
        _ => {}
    }
}
