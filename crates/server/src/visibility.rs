//! Restricts operations to what their callers may see. What is hidden looks as if it did not exist.
//!
//! ```text
//!  it names key values ──► they must be in the scope
//!  it has a query      ──► the scope is joined with the query
//!  it has an id        ──► the resource is looked up; if it is hidden, the operation gets an id that nothing has
//! ```

/// Operations without key values or a query. Ids of sessions and holds are secret.
macro_rules! free {
    ($($operation:ty),+ $(,)?) => {
        $(impl Restrict for $operation {
            fn restrict(&mut self, _: &Visibility<'_>) -> Result<(), Failure> {
                Ok(())
            }
        })+
    };
}

/// Commands that name only a queue, and their targets in it.
macro_rules! in_queue {
    ($($command:ty),+) => {
        $(impl Restrict for $command {
            fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
                visibility.in_queue(&self.queue, |_| Ok(()))
            }
        })+
    };
}

mod apps;
mod facets;
mod in_use;
mod item_groups;
mod items;
mod queues;
mod reads;

use willow_api::{ErrorCode, Problem};
use willow_core::{
    Listing, ReadOperation,
    access::{Permission, Reach, Scope},
    chain::{FindDeadlocks, GetLockChain},
    changes::{FindChanges, Followed},
    command::CancelRequest,
    journal::{AddEntry, QueryJournal},
    limiter::{
        Check, CreateOverride, CreateRule, Decrement, DeleteOverride, DeleteRule, ExplainLimits, GetCounter,
        GetOverride, GetRule, HeartbeatHold, Increment, QueryCounters, QueryHolds, QueryOverrides, QueryRules,
        ReleaseHold, ResetRule, Selector, SetCounter, UpdateOverride, UpdateRule,
    },
    locker::{
        Acquire, CreateSession, Downgrade, EndSession, ForceRelease, GetLock, HeartbeatLock, HeartbeatSession,
        QueryLockHistory, QueryLocks, Release, ValidateLock,
    },
    queue::{
        CountArchivedLetters, CountHistory, CreateItemGroup, FindUnknownKeys, GetGroupResults, GetItemGroup, GetStats,
        QueryChannels, QueryDeadLetters, QueryFinishedItems, QueryHistory, QueryItemGroups, QueryItems, QueryJobs,
        QuerySchedules,
    },
};
use willow_model::KeyValues;
use willow_query::{Filter, Pick, Query};

use crate::{
    auth::{PageKey, Principal},
    reply::Failure,
};

pub(crate) use apps::whole_space;
pub(crate) use willow_core::command::targets::{NOWHERE, Target};

/// Marks an unsaved rule. No stored rule has a name with a control character.
const UNSAVED: char = '\0';

/// What a caller may see, for one call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Visibility<'a> {
    pub(crate) scope: &'a Scope,
    pub(crate) key: &'a PageKey,
    pub(crate) principal: &'a Principal,
    pub(crate) space: &'a str,
}

/// An operation that can be restricted to what its caller may see.
pub(crate) trait Restrict: Send {
    /// Joins the scope with the queries of the operation, or refuses the operation for what it names.
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure>;

    /// The resources that must be looked up, because a read has only their ids. For commands, see [`willow_core::Command::targets`].
    fn targets(&self) -> Vec<Target> {
        Vec::new()
    }

    /// Replaces the id of a target that the caller may not see by [`NOWHERE`].
    fn hide(&mut self, _target: usize) {}
}

/// A read that can be restricted to what its caller may see.
pub(crate) trait RestrictRead: Restrict + ReadOperation<Reply: Send> {
    /// Removes what shows more than the caller may see.
    fn clean(_reply: &mut Self::Reply, _visibility: &Visibility<'_>) {}

    /// A read of the next resource after this page. `None` if there is none, or if the reply is not a page.
    fn after(&self, _reply: &Self::Reply) -> Option<Self> {
        None
    }

    /// Whether a reply of [`RestrictRead::after`] shows that the page before was the last one.
    fn is_empty(_reply: &Self::Reply) -> bool {
        false
    }

    /// Makes a page the last one.
    fn end(_reply: &mut Self::Reply) {}
}

impl Visibility<'_> {
    /// Whether the caller may use a resource with these key values.
    fn check(&self, key_values: &KeyValues) -> Result<(), Failure> {
        if self.scope.contains(key_values) { Ok(()) } else { Err(outside(self.scope)) }
    }

    /// The visibility within one queue. The response does not depend on whether the queue exists.
    fn in_queue<T>(
        &self,
        queue: &Selector,
        then: impl FnOnce(&Visibility<'_>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let scope = self.scope.of_queue(queue);
        if scope.is_nothing() {
            return Err(refused("your permission is for other queues; ask an administrator for a grant for this one"));
        }
        then(&Visibility { scope: &scope, ..*self })
    }

    /// Whether the caller may see everything in the queue. Its settings and its counts are about everything.
    fn whole_queue(&self, queue: &Selector) -> Result<(), Failure> {
        self.in_queue(
            queue,
            |visibility| if visibility.scope.is_all() { Ok(()) } else { Err(only_channels(visibility.scope)) },
        )
    }

    fn query(&self, query: &mut Query) -> Result<(), Failure> {
        query.filter = self.scope.join(std::mem::replace(&mut query.filter, Filter::all()));
        // A plan shows how many resources there are.
        query.explain = false;
        if let Some(token) = &mut query.page_token {
            *token = self.key.show(token)?;
        }
        if let Some(Pick::RoundRobin { cursor }) = &mut query.pick {
            self.own(cursor);
        }
        Ok(())
    }

    /// What the caller's grants with any of these permissions cover.
    fn reach(&self, permissions: &[Permission]) -> Reach {
        let each = permissions.iter().map(|permission| self.principal.scope(*permission, Some(self.space)).reach());
        each.fold(Reach::default(), Reach::or)
    }

    /// The buckets that its signals may hold back.
    fn signal_reach(&self) -> Reach {
        self.reach(&[Permission::ItemsTake, Permission::LimitsUse, Permission::LimitsManage])
    }

    /// The items that its own may wait for.
    fn dependency_reach(&self) -> Reach {
        self.reach(&[Permission::ItemsAdd, Permission::ItemsTake, Permission::QueuesRead, Permission::QueuesManage])
    }

    /// Keeps a name that the caller has chosen apart from those of others.
    fn own(&self, name: &mut Box<str>) {
        if let Some(own) = self.principal.own(name) {
            *name = own.into();
        }
    }

    fn some_query(&self, query: &mut Option<Query>) -> Result<(), Failure> {
        *query = self.scope.join_optional(query.take());
        Ok(())
    }

    fn clean<V>(&self, listing: &mut Listing<V>) {
        listing.unknown_keys.clear();
        if let Some(token) = &mut listing.next_page_token {
            *token = self.key.hide(token);
        }
    }
}

fn refused(detail: impl Into<String>) -> Failure {
    Problem::new(ErrorCode::Forbidden, detail).into()
}

fn outside(scope: &Scope) -> Failure {
    refused(format!("you may do this only where {}", scope.condition()))
}

fn only_channels(scope: &Scope) -> Failure {
    let reason =
        format!("this applies to the whole queue, and you may see only its channels where {}", scope.condition());
    Problem::new(ErrorCode::Forbidden, reason).advise("list them with `POST /v1/queues/{queue}/channels/query`").into()
}

free!(CancelRequest, CreateSession, EndSession, AddEntry);
// Its handler leaves out what the caller may not see.
free!(FindDeadlocks);

impl Restrict for ReleaseHold {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        self.feedback.iter_mut().for_each(|feedback| feedback.within = Some(visibility.signal_reach()));
        Ok(())
    }
}

/// Operations on key values.
macro_rules! with_key_values {
    ($($operation:ty),+ $(,)?) => {
        $(impl Restrict for $operation {
            fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
                visibility.check(&self.key_values)
            }
        })+
    };
}

with_key_values!(Increment, Decrement, CreateRule, CreateOverride, CreateItemGroup, GetItemGroup, GetGroupResults);

impl Restrict for SetCounter {
    /// This checks no limit. So a counter could use up limits that it shares with others.
    fn restrict(&mut self, _: &Visibility<'_>) -> Result<(), Failure> {
        Err(refused("to set a counter, you need limits.manage for all key values; use increment and decrement"))
    }
}

/// Reads of a lock or a counter, given by its id.
macro_rules! with_id {
    ($($operation:ty: $target:ident($field:ident)),+ $(,)?) => {
        $(impl Restrict for $operation {
            fn restrict(&mut self, _: &Visibility<'_>) -> Result<(), Failure> {
                Ok(())
            }

            fn targets(&self) -> Vec<Target> {
                vec![Target::$target(self.$field)]
            }

            fn hide(&mut self, _: usize) {
                self.$field = NOWHERE;
            }
        })+
    };
}

with_id!(GetLock: Lock(lock), ValidateLock: Lock(lock), GetLockChain: Lock(lock), GetCounter: Counter(counter));

// These name nothing but their targets.
free!(HeartbeatSession, HeartbeatLock, HeartbeatHold, Release, Downgrade, ForceRelease);
free!(UpdateRule, ResetRule, DeleteRule, UpdateOverride, DeleteOverride);

/// Reads of a rule, or of something that belongs to it.
macro_rules! with_rule {
    ($($operation:ty),+ $(,)?) => {
        $(impl Restrict for $operation {
            fn restrict(&mut self, _: &Visibility<'_>) -> Result<(), Failure> {
                Ok(())
            }

            fn targets(&self) -> Vec<Target> {
                vec![Target::Rule(self.rule.clone())]
            }

            fn hide(&mut self, _: usize) {
                self.rule = Selector::Id(NOWHERE);
            }
        })+
    };
}

with_rule!(GetRule, GetOverride);

impl Restrict for QueryOverrides {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        visibility.query(&mut self.query)
    }

    fn targets(&self) -> Vec<Target> {
        vec![Target::Rule(self.rule.clone())]
    }

    fn hide(&mut self, _: usize) {
        self.rule = Selector::Id(NOWHERE);
    }
}

impl Restrict for Acquire {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        self.locks.iter().try_for_each(|lock| visibility.check(&lock.key_values))
    }
}

impl Restrict for Check {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        self.entries.iter().try_for_each(|entry| visibility.check(&entry.key_values))
    }
}

impl Restrict for ExplainLimits {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        visibility.check(&self.key_values)?;
        self.rules.iter().try_for_each(|rule| visibility.check(&rule.key_values))
    }

    /// An unsaved rule replaces the stored one with its name.
    fn targets(&self) -> Vec<Target> {
        self.rules.iter().map(|rule| Target::Rule(Selector::Name(rule.name.clone()))).collect()
    }

    /// If the caller may not see the stored rule, the unsaved one stands beside it.
    fn hide(&mut self, target: usize) {
        let name = &mut self.rules[target].name;
        *name = format!("{UNSAVED}{name}").into();
    }
}

/// Queries in a space.
macro_rules! with_query {
    ($($operation:ty),+ $(,)?) => {
        $(impl Restrict for $operation {
            fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
                visibility.query(&mut self.query)
            }
        })+
    };
}

with_query!(QueryLocks, QueryLockHistory, QueryRules, QueryCounters, QueryHolds, QueryItemGroups);

/// Queries in a queue.
macro_rules! with_query_in_queue {
    ($($operation:ty),+ $(,)?) => {
        $(impl Restrict for $operation {
            fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
                let Self { queue, query, .. } = self;
                visibility.in_queue(queue, |visibility| visibility.query(query))
            }
        })+
    };
}

with_query_in_queue!(
    QueryChannels,
    QueryItems,
    QueryDeadLetters,
    QuerySchedules,
    FindUnknownKeys,
    QueryHistory,
    CountHistory,
    QueryFinishedItems,
    QueryJobs,
    GetStats,
    CountArchivedLetters,
);

impl Restrict for FindChanges {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        let Self { followed, query, .. } = self;
        match followed {
            Followed::Locks => visibility.query(query),
            Followed::Items(queue) => visibility.in_queue(queue, |visibility| visibility.query(query)),
        }
    }
}

impl Restrict for QueryJournal {
    /// An entry can be about anything. So its handler needs no permission, and leaves out what the caller may not see.
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        Err(outside(visibility.scope))
    }
}
