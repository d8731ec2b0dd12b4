//! What restricted callers see of replies.

use willow_core::{
    chain::{FindDeadlocks, GetItemChain, GetLockChain},
    changes::FindChanges,
    facets::FindFacets,
    journal::QueryJournal,
    limiter::{
        ExplainLimits, Explanation, GetCounter, GetOverride, GetRule, QueryBuckets, QueryCounters, QueryHolds,
        QueryOverrides, QueryRules,
    },
    locker::{GetLock, QueryLockHistory, QueryLocks, QuerySessions, ValidateLock},
    queue::{
        CountArchivedLetters, CountHistory, CountItems, CountItemsAhead, ExplainChannel, FindEndedItems,
        FindUnknownKeys, GetActivity, GetBulkOperation, GetChannel, GetFinishedItem, GetGroupResults, GetItem,
        GetItemGroup, GetItemResult, GetJob, GetJobLogs, GetOverview, GetQueryTaints, GetQueue, GetSchedule, GetStats,
        QueryChannels, QueryConsumers, QueryDeadLetters, QueryFinishedItems, QueryHistory, QueryItemGroups, QueryItems,
        QueryJobs, QueryQueues, QuerySchedules, WatchDeliveries,
    },
    read::FindEnqueuedCopy,
};
use willow_query::Query;

use super::{RestrictRead, UNSAVED, Visibility};

impl RestrictRead for ExplainLimits {
    fn clean(reply: &mut Explanation, _: &Visibility<'_>) {
        let unmark = |name: &mut Box<str>| {
            if let Some(chosen) = name.strip_prefix(UNSAVED) {
                *name = chosen.into();
            }
        };
        reply.denied_by.iter_mut().for_each(|limit| unmark(&mut limit.rule_name));
        reply.rules.iter_mut().for_each(|rule| unmark(&mut rule.name));
        reply.rules.sort_by(|a, b| a.name.cmp(&b.name));
    }
}

/// Reads whose reply shows nothing else.
macro_rules! plain_reads {
    ($($read:ty),+ $(,)?) => { $(impl RestrictRead for $read {})+ };
}

plain_reads!(
    GetItemChain,
    GetLockChain,
    FindDeadlocks,
    GetLock,
    ValidateLock,
    GetRule,
    GetOverride,
    GetCounter,
    GetQueue,
    GetSchedule,
    GetChannel,
    GetItem,
    GetItemResult,
    ExplainChannel,
    CountItemsAhead,
    CountItems,
    GetActivity,
    CountHistory,
    GetQueryTaints,
    GetOverview,
    FindChanges,
    FindFacets,
    QueryJournal,
    WatchDeliveries,
    GetFinishedItem,
    GetItemGroup,
    GetGroupResults,
    GetJob,
    GetJobLogs,
    GetStats,
    FindEndedItems,
    FindEnqueuedCopy,
    GetBulkOperation,
    CountArchivedLetters,
);

/// Reads of a page.
macro_rules! pages {
    ($($read:ty),+ $(,)?) => {
        $(impl RestrictRead for $read {
            fn clean(reply: &mut Self::Reply, visibility: &Visibility<'_>) {
                visibility.clean(reply);
            }

            fn after(&self, reply: &Self::Reply) -> Option<Self> {
                let page_token = Some(reply.next_page_token.clone()?);
                let query = Query { page_token, limit: 1, count: false, ..self.query.clone() };
                let mut next = self.clone();
                next.query = query;
                Some(next)
            }

            fn is_empty(reply: &Self::Reply) -> bool {
                reply.items.is_empty()
            }

            fn end(reply: &mut Self::Reply) {
                reply.next_page_token = None;
            }
        })+
    };
}

pages!(
    QueryLocks,
    QueryLockHistory,
    QueryRules,
    QueryOverrides,
    QueryCounters,
    QueryQueues,
    QueryChannels,
    QueryItems,
    QueryDeadLetters,
    QuerySchedules,
    QueryHistory,
    QueryBuckets,
    QueryHolds,
    QuerySessions,
    QueryConsumers,
    QueryFinishedItems,
    QueryItemGroups,
    QueryJobs,
);

impl RestrictRead for FindUnknownKeys {
    /// They would show which keys hidden channels have.
    fn clean(keys: &mut Self::Reply, _: &Visibility<'_>) {
        keys.clear();
    }
}
