//! The parts of a space that reads look at. A service cannot name [`Space`], because a space contains it.

use crate::{
    LogVersion, Space,
    apps::{Apps, World},
    journal::Journal,
    limiter::{BlockedItems, Limiter},
    locker::Locker,
    queue::{Queues, Services},
};

/// A type that [`super::Answer::Input`] can be.
pub(super) trait Input<'a> {
    fn of(space: &'a Space, version: LogVersion) -> Self;
}

impl<'a> Input<'a> for &'a Space {
    fn of(space: &'a Space, _: LogVersion) -> Self {
        space
    }
}

impl<'a> Input<'a> for &'a Locker {
    fn of(space: &'a Space, _: LogVersion) -> Self {
        &space.locker
    }
}

impl<'a> Input<'a> for &'a Limiter {
    fn of(space: &'a Space, _: LogVersion) -> Self {
        &space.limiter
    }
}

impl<'a> Input<'a> for &'a Queues {
    fn of(space: &'a Space, _: LogVersion) -> Self {
        &space.queues
    }
}

impl<'a> Input<'a> for (&'a Journal, &'a Queues) {
    fn of(space: &'a Space, _: LogVersion) -> Self {
        (&space.journal, &space.queues)
    }
}

impl<'a> Input<'a> for (&'a Limiter, &'a dyn BlockedItems) {
    fn of(space: &'a Space, _: LogVersion) -> Self {
        (&space.limiter, &space.queues)
    }
}

impl<'a> Input<'a> for Services<'a> {
    fn of(space: &'a Space, _: LogVersion) -> Self {
        Self { locker: &space.locker, limiter: &space.limiter, queues: &space.queues }
    }
}

impl<'a> Input<'a> for (&'a Apps, World<'a>) {
    fn of(space: &'a Space, version: LogVersion) -> Self {
        (&space.apps, space.world().at_version(version))
    }
}

/// With whether a partition may still lack a definition.
impl<'a> Input<'a> for (&'a Apps, World<'a>, bool) {
    fn of(space: &'a Space, version: LogVersion) -> Self {
        (&space.apps, space.world().at_version(version), !space.home.definitions.is_empty())
    }
}
