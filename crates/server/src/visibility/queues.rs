//! Limits of operations on queues and their channels.

use willow_core::{
    access::can_choose,
    limiter::Selector,
    queue::{
        Cancel, ConfigureQueue, CountItems, CountItemsAhead, CreateQueue, DeleteChannel, DeleteQueue, DeleteSchedule,
        Dequeue, Enqueue, ExplainChannel, GetActivity, GetChannel, GetQueryTaints, GetQueue, GetSchedule, Order,
        PatchMetadata, PatchQueue, Pause, PauseSchedule, PrepareChannel, Purge, PurgeDeadLetters, QueryConsumers,
        QueueChange, ResolveSources, Resume, TaintChannels, UpdateQueue,
    },
};
use willow_query::Filter;

use super::{NOWHERE, Restrict, Target, Visibility};
use crate::reply::Failure;

/// Operations on the channels of a queue that match a query, or on all of them.
macro_rules! with_some_query {
    ($($operation:ty),+ $(,)?) => {
        $(impl Restrict for $operation {
            fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
                let Self { queue, query, .. } = self;
                visibility.in_queue(queue, |visibility| visibility.some_query(query))
            }
        })+
    };
}

with_some_query!(CountItems, Pause, Resume, PurgeDeadLetters);

/// Operations that cancel the items that match a query, or all of them.
macro_rules! cancelling {
    ($($operation:ty),+ $(,)?) => {
        $(impl Restrict for $operation {
            fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
                let Self { queue, query, within, .. } = self;
                *within = Some(visibility.scope.reach());
                visibility.in_queue(queue, |visibility| visibility.some_query(query))
            }
        })+
    };
}

cancelling!(Cancel, Purge);

/// The taints are only for channels that the caller may see.
impl Restrict for TaintChannels {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        let Self { queue, filter, .. } = self;
        visibility.in_queue(queue, |visibility| {
            *filter = visibility.scope.join(std::mem::replace(filter, Filter::all()));
            Ok(())
        })
    }
}

/// Shows the taints that the caller could have set.
impl Restrict for GetQueryTaints {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        let Self { queue, within } = self;
        visibility.in_queue(queue, |visibility| {
            *within = visibility.scope.condition();
            Ok(())
        })
    }
}

/// Operations on a whole queue.
macro_rules! with_whole_queue {
    ($($operation:ty),+ $(,)?) => {
        $(impl Restrict for $operation {
            fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
                visibility.whole_queue(&self.queue)
            }
        })+
    };
}

with_whole_queue!(GetQueue, GetActivity, QueryConsumers, DeleteQueue);

impl Restrict for UpdateQueue {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        visibility
            .whole_queue(&self.queue)
            .and_then(|()| visibility.check_queue_handler(self.config.on_failure.as_ref()))
    }
}

impl Restrict for PatchQueue {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        visibility.whole_queue(&self.queue).and_then(|()| visibility.check_queue_handler(self.on_failure.as_ref()))
    }
}

impl Restrict for CreateQueue {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        visibility.whole_queue(&Selector::Name(self.name.clone()))?;
        visibility.check_queue_handler(self.config.on_failure.as_ref())
    }
}

impl Restrict for ConfigureQueue {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        match &mut self.change {
            QueueChange::Create(create) => create.restrict(visibility),
            QueueChange::Update(update) => update.restrict(visibility),
            QueueChange::Patch(patch) => patch.restrict(visibility),
        }
    }
}

impl Restrict for Enqueue {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        let Self { queue, items } = self;
        items.iter_mut().try_for_each(|item| visibility.check_ties(queue, item))?;
        // Otherwise, a client could use a key before others do, and their items would count as duplicates.
        // An item that is added once in a period is the same for all callers, and they cannot choose its key.
        for key in items.iter_mut().filter_map(|item| item.idempotency_key.as_mut()).filter(|key| can_choose(key)) {
            visibility.own(key);
        }
        // Otherwise, a client could claim that the queue has the items of others already.
        items.iter_mut().filter_map(|item| item.source.as_mut()).for_each(|source| visibility.own(&mut source.name));
        visibility.in_queue(queue, |visibility| {
            let place = |at: usize| move |Failure(problem)| problem.at(format!("items[{at}].key_values")).into();
            let mut items = items.iter().enumerate();
            items.try_for_each(|(at, item)| visibility.check(&item.key_values).map_err(place(at)))
        })
    }
}

/// The same queues and the same names of sources as for an enqueue.
impl Restrict for ResolveSources {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        for source in &mut self.items {
            if let Some(own) = visibility.principal.own(&source.name) {
                source.name = own.into();
            }
        }
        Enqueue { queue: self.queue.clone(), items: Vec::new() }.restrict(visibility)
    }
}

impl Restrict for Dequeue {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        let Self { queue, query, order, .. } = self;
        if let Order::RoundRobin { cursor, .. } = order {
            visibility.own(cursor);
        }
        visibility.in_queue(queue, |visibility| visibility.query(query))
    }
}

/// Operations in a queue that name key values.
macro_rules! with_key_values_in_queue {
    ($($operation:ty: $($field:ident).+),+ $(,)?) => {
        $(impl Restrict for $operation {
            fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
                visibility.in_queue(&self.queue, |visibility| visibility.check(&self.$($field).+))
            }
        })+
    };
}

with_key_values_in_queue! {
    PrepareChannel: key_values, PauseSchedule: key_values, GetSchedule: key_values, DeleteSchedule: key_values,
}

/// Reads of a channel.
macro_rules! with_channel {
    ($($operation:ty),+ $(,)?) => {
        $(impl Restrict for $operation {
            fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
                visibility.in_queue(&self.queue, |_| Ok(()))
            }

            fn targets(&self) -> Vec<Target> {
                vec![Target::Channel(self.queue.clone(), self.channel)]
            }

            fn hide(&mut self, _: usize) {
                self.channel = NOWHERE;
            }
        })+
    };
}

impl Restrict for CountItemsAhead {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        let Self { queue, query, .. } = self;
        visibility.in_queue(queue, |visibility| visibility.some_query(query))
    }

    fn targets(&self) -> Vec<Target> {
        vec![Target::Channel(self.queue.clone(), self.channel)]
    }

    fn hide(&mut self, _: usize) {
        self.channel = NOWHERE;
    }
}

with_channel!(GetChannel, ExplainChannel);
in_queue!(PatchMetadata);

impl Restrict for DeleteChannel {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        self.within = Some(visibility.scope.reach());
        visibility.in_queue(&self.queue, |_| Ok(()))
    }
}
