//! Notices that a waiting dequeue may take more than when it began.

use std::sync::Arc;

use willow_core::{
    access::{Directory, Identity, Permission, Scope},
    limiter::Selector,
};

/// The items that an identity could take from a queue when its request began.
#[derive(Debug)]
pub(crate) struct QueueScope {
    pub(crate) identity: Arc<Identity>,
    pub(crate) space: Box<str>,
    pub(crate) queue: Selector,
}

impl QueueScope {
    pub(crate) fn is_widened(&self, directory: &Directory) -> bool {
        let Self { identity, space, queue } = self;
        let scope = |it: &Identity| Scope::of(&it.grants, Permission::ItemsTake, Some(space)).of_queue(queue);
        let changed = directory.current(identity).filter(|it| it.grants_changed_ms != identity.grants_changed_ms);
        changed.is_some_and(|changed| scope(changed).is_wider_than(&scope(identity)))
    }
}
