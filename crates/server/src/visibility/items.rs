//! Limits of operations on single items.

use willow_core::{
    chain::GetItemChain,
    queue::{
        Ack, AwaitResult, CancelItem, Extend, FindEndedItems, GetBulkOperation, GetFinishedItem, GetItem,
        GetItemResult, GetJob, GetJobLogs, Nack, Redrive, Release, Reschedule, Settle, Settling, WatchDeliveries,
    },
    read::FindEnqueuedCopy,
};

use super::{NOWHERE, Restrict, Target, Visibility};
use crate::reply::Failure;

/// Reads of an item.
macro_rules! with_item {
    ($($read:ty),+) => {
        $(impl Restrict for $read {
            fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
                visibility.in_queue(&self.queue, |_| Ok(()))
            }

            fn targets(&self) -> Vec<Target> {
                vec![Target::Item(self.queue.clone(), self.item)]
            }

            fn hide(&mut self, _: usize) {
                self.item = NOWHERE;
            }
        })+
    };
}

with_item!(GetItem, GetItemChain);
in_queue!(AwaitResult, Ack, Nack, Release, Extend);

impl Restrict for CancelItem {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        self.within = Some(visibility.scope.reach());
        visibility.in_queue(&self.queue, |_| Ok(()))
    }
}

impl Restrict for Reschedule {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        let Self { queue, query, .. } = self;
        visibility.in_queue(queue, |visibility| visibility.some_query(query))
    }
}

impl Restrict for Redrive {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        let Self { queue, query, .. } = self;
        visibility.in_queue(queue, |visibility| visibility.some_query(query))
    }
}

impl Restrict for Settle {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        if let Some(next) = &mut self.next {
            next.restrict(visibility)?;
        }
        let Self { queue, settlements, .. } = self;
        visibility.in_queue(queue, |visibility| {
            for settlement in settlements {
                settlement
                    .report
                    .iter_mut()
                    .flat_map(|it| &mut it.feedback)
                    .for_each(|feedback| feedback.within = Some(visibility.signal_reach()));
                if let Settling::Snooze { pause: Some(pause), .. } = &mut settlement.how {
                    pause.within = visibility.scope.condition();
                }
            }
            Ok(())
        })
    }
}

/// Reads of items that may be gone, and so cannot be looked up first. A hidden item looks as if it were gone.
macro_rules! with_filter {
    ($($read:ty),+) => {
        $(impl Restrict for $read {
            fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
                self.within = visibility.in_queue(&self.queue, |visibility| Ok(visibility.scope.join(self.within.clone())))?;
                Ok(())
            }
        })+
    };
}

with_filter!(WatchDeliveries, GetItemResult, GetFinishedItem, GetJob, GetJobLogs);

/// Only the caller who has started an operation knows its id, and it counts only what that caller may see.
impl Restrict for GetBulkOperation {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        visibility.in_queue(&self.queue, |_| Ok(()))
    }
}

/// It shows only the ids that the same identity has been sent before.
impl Restrict for FindEnqueuedCopy {
    fn restrict(&mut self, _: &Visibility<'_>) -> Result<(), Failure> {
        Ok(())
    }
}

impl Restrict for FindEndedItems {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        self.within = Some(visibility.dependency_reach());
        Ok(())
    }
}
