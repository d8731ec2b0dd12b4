//! The collections that every space has, for queries over all spaces.

use willow_query::Query;

use super::ReadOperation;
use crate::{
    Space,
    limiter::reads::views::{QueryCounters, QueryRules},
    locker::view::{QueryLocks, View},
    paging::{Listing, Shown, indexed::Indexed},
    queue::reads::lookup::QueryQueues,
    types::{
        limit::{CounterView, RuleView},
        queue::QueueView,
    },
};

/// A query over a collection that each space has, such as its locks.
pub trait Collection: ReadOperation<Reply = Listing<Self::View>> + Clone {
    /// Its name. Page tokens and cursors belong to it.
    const NAME: &'static [u8];
    /// A resource.
    type View: Shown;

    /// This query over the collection.
    fn new(query: Query) -> Self;

    /// The query.
    fn query(&self) -> &Query;

    /// The collection of a space.
    fn of(space: &Space, now_ms: u64) -> Indexed<'_, impl Fn(u32) -> Self::View>;
}

impl Collection for QueryLocks {
    const NAME: &'static [u8] = Self::SCOPE;
    type View = View;

    fn new(query: Query) -> Self {
        Self { query }
    }

    fn query(&self) -> &Query {
        &self.query
    }

    fn of(space: &Space, now_ms: u64) -> Indexed<'_, impl Fn(u32) -> View> {
        space.locker.collection(now_ms)
    }
}

impl Collection for QueryRules {
    const NAME: &'static [u8] = Self::SCOPE;
    type View = RuleView;

    fn new(query: Query) -> Self {
        Self { query }
    }

    fn query(&self) -> &Query {
        &self.query
    }

    fn of(space: &Space, _: u64) -> Indexed<'_, impl Fn(u32) -> RuleView> {
        space.limiter.rule_collection()
    }
}

impl Collection for QueryCounters {
    const NAME: &'static [u8] = Self::SCOPE;
    type View = CounterView;

    fn new(query: Query) -> Self {
        Self { query }
    }

    fn query(&self) -> &Query {
        &self.query
    }

    fn of(space: &Space, _: u64) -> Indexed<'_, impl Fn(u32) -> CounterView> {
        space.limiter.counter_collection()
    }
}

impl Collection for QueryQueues {
    const NAME: &'static [u8] = Self::SCOPE;
    type View = QueueView;

    fn new(query: Query) -> Self {
        Self { query }
    }

    fn query(&self) -> &Query {
        &self.query
    }

    fn of(space: &Space, _: u64) -> Indexed<'_, impl Fn(u32) -> QueueView> {
        space.queues.collection()
    }
}
