//! Limits of operations on item groups, and of the dependencies of new items. A group is in a scope if its key values are.

use willow_core::{
    limiter::Selector,
    queue::{ChangeItemGroup, Enqueue, EnqueueMap, GroupChange, NewItem, Other, SetSchedule},
};

use super::{NOWHERE, Restrict, Visibility, refused};
use crate::reply::Failure;

impl Visibility<'_> {
    /// Whether the caller may name the groups and the other queues of a new item.
    pub(super) fn check_ties(&self, queue: &Selector, item: &mut NewItem) -> Result<(), Failure> {
        item.on_failure.iter().try_for_each(|handler| self.check_handler(queue, &item.key_values, handler))?;
        // A producer need not have the rights of the task's handler, which then comes only from the declaration of the app.
        if let Some(declared) = &mut item.declared {
            declared
                .settings
                .on_failure
                .take_if(|handler| self.check_handler(queue, &item.key_values, handler).is_err());
        }
        if item.dependencies().iter().any(|other| matches!(other, Other::Item(_) | Other::ItemIn(..))) {
            let after = item.timing.iter_mut().flat_map(|timing| &mut timing.after);
            after.for_each(|after| after.within = Some(self.dependency_reach()));
        }
        let check_keys = |group| self.in_queue(queue, |visibility| visibility.check(group));
        item.member.iter().try_for_each(|member| check_keys(&member.group))?;
        item.dependencies().iter().try_for_each(|other| match other {
            Other::Item(_) => Ok(()),
            Other::ItemIn(queue, _) => self.in_queue(&Selector::Name(queue.clone()), |_| Ok(())),
            Other::ChannelIn(queue, channel) => {
                self.in_queue(&Selector::Name(queue.clone()), |visibility| visibility.check(channel))
            }
            Other::Group(keys) | Other::Channel(keys) => check_keys(keys),
        })
    }
}

impl Restrict for SetSchedule {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        visibility.check_ties(&self.queue, &mut self.item)?;
        visibility.in_queue(&self.queue, |visibility| visibility.check(&self.item.key_values))
    }
}

impl Restrict for ChangeItemGroup {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        visibility.check(&self.key_values)?;
        let is_for_all_queues = visibility.scope.of_queue(&Selector::Id(NOWHERE)).contains(&self.key_values);
        if is_for_all_queues || matches!(self.change, GroupChange::Seal { .. }) {
            return Ok(());
        }
        Err(refused("a group can have items in any queue, and your permission is only for some queues"))
    }
}

impl Restrict for EnqueueMap {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        visibility.in_queue(&self.queue, |visibility| visibility.check(&self.group.key_values))?;
        self.within = Some(visibility.scope.reach());
        let mut members = Enqueue { queue: self.queue.clone(), items: std::mem::take(&mut self.items) };
        members.restrict(visibility)?;
        self.items = members.items;
        if let Some((queue, item)) = self.merge.as_deref_mut() {
            let mut merge = Enqueue { queue: queue.clone(), items: vec![item.clone()] };
            merge.restrict(visibility)?;
            *item = merge.items.remove(0);
        }
        Ok(())
    }
}
