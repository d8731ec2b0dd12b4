//! Limits of operations on single items.

use willow_core::{
    chain::GetItemChain,
    queue::{
        Ack, AwaitResult, CancelItem, Extend, FindEndedItems, GetBulkOperation, GetFinishedItem, GetItem,
        GetItemResult, GetJob, GetJobLogs, Nack, Redrive, Release, Reschedule, Settle, Settling, WatchDeliveries,
    },
};

use super::{NOWHERE, Restrict, Target, Visibility};
use crate::reply::Failure;

/// Operations on an item. A lease token alone does not prove enough, because it is short.
macro_rules! with_item {
    ($($operation:ty: $($field:ident).+),+ $(,)?) => {
        $(impl Restrict for $operation {
            fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
                visibility.in_queue(&self.queue, |_| Ok(()))
            }

            fn targets(&self) -> Vec<Target> {
                vec![Target::Item(self.queue.clone(), self.$($field).+)]
            }

            fn hide(&mut self, _: usize) {
                self.$($field).+ = NOWHERE;
            }
        })+
    };
}

with_item!(GetItemChain: item, AwaitResult: item);
with_item!(GetItem: item, Nack: delivered.item, Release: delivered.item, Extend: delivered.item);

impl Restrict for CancelItem {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        self.within = Some(visibility.scope.reach());
        visibility.in_queue(&self.queue, |_| Ok(()))
    }

    fn targets(&self) -> Vec<Target> {
        vec![Target::Item(self.queue.clone(), self.item)]
    }

    fn hide(&mut self, _: usize) {
        self.item = NOWHERE;
    }
}

impl Restrict for Reschedule {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        let Self { queue, query, .. } = self;
        visibility.in_queue(queue, |visibility| visibility.some_query(query))
    }

    fn targets(&self) -> Vec<Target> {
        self.item.into_iter().map(|item| Target::Item(self.queue.clone(), item)).collect()
    }

    fn hide(&mut self, _: usize) {
        self.item = Some(NOWHERE);
    }
}

impl Restrict for Redrive {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        let Self { queue, query, .. } = self;
        visibility.in_queue(queue, |visibility| visibility.some_query(query))
    }

    fn targets(&self) -> Vec<Target> {
        self.corrected.iter().map(|corrected| Target::Item(self.queue.clone(), corrected.item)).collect()
    }

    fn hide(&mut self, _: usize) {
        if let Some(corrected) = &mut self.corrected {
            corrected.item = NOWHERE;
        }
    }
}

impl Restrict for Ack {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        visibility.in_queue(&self.queue, |_| Ok(()))
    }

    fn targets(&self) -> Vec<Target> {
        self.items.iter().map(|item| Target::Item(self.queue.clone(), item.item)).collect()
    }

    fn hide(&mut self, target: usize) {
        self.items[target].item = NOWHERE;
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

    fn targets(&self) -> Vec<Target> {
        let items = self.settlements.iter().map(|settlement| settlement.delivered.item);
        items.map(|item| Target::Item(self.queue.clone(), item)).collect()
    }

    fn hide(&mut self, target: usize) {
        self.settlements[target].delivered.item = NOWHERE;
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

impl Restrict for FindEndedItems {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        self.within = Some(visibility.dependency_reach());
        Ok(())
    }
}
