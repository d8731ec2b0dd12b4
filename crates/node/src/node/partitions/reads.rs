//! Decides how each read is answered. The match lists every read, so a new one cannot be forgotten.

use willow_core::{
    Listing, Read, ReadReply,
    all_spaces::{Part, PartEnd},
    limiter::{ExplainLimits, QueryBuckets, QueryCounters, QueryHolds},
    locker::{QueryLockHistory, QueryLocks, QuerySessions},
    partition::{HOME, MappedPartition, PageStart, PartitionError, PartitionMap, ValueHash},
    queue::{
        QueryChannels, QueryConsumers, QueryDeadLetters, QueryFinishedItems, QueryHistory, QueryItemGroups, QueryItems,
        QuerySchedules, Reason,
    },
};
use willow_model::{Holding, Id};
use willow_query::{Filter, Op, Pick, Position, Query};

use super::{
    locate::hash_of,
    outages::Patience,
    pages::Collection,
    router::{Result, Router, Target, owner, unexpected},
};

/// Where the answer to a read comes from.
enum Plan {
    Home,
    Value(ValueHash),
    /// The partition that has the resource with this id.
    Owner(Id),
    Page,
    Sum,
}

impl Router {
    pub(super) async fn answer(&self, read: &Read) -> Result<ReadReply> {
        let mut retries = self.retries();
        loop {
            let attempt = match self.state.known_map() {
                Some(map) => Box::pin(self.attempt_read(&map, read)).await,
                None => self.read_plain(self.home, read.clone()).await,
            };
            let Err(error) = attempt else { return attempt };
            self.recover(error, &mut retries).await?;
        }
    }

    async fn attempt_read(&self, map: &PartitionMap, read: &Read) -> Result<ReadReply> {
        use Read as R;
        let plan = match read {
            R::GetLock(it) => Plan::Owner(it.lock),
            R::ValidateLock(it) => Plan::Owner(it.lock),
            R::GetLockChain(it) => Plan::Owner(it.lock),
            R::GetCounter(it) => Plan::Owner(it.counter),
            R::CheckHold(it) => Plan::Owner(it.hold),
            R::GetChannel(it) => Plan::Owner(it.channel),
            R::ExplainChannel(it) => Plan::Owner(it.channel),
            R::CountItemsAhead(it) => Plan::Owner(it.channel),
            R::GetItem(it) => Plan::Owner(it.item),
            R::GetItemResult(it) => Plan::Owner(it.item),
            R::GetItemChain(it) => Plan::Owner(it.item),
            R::GetFinishedItem(it) => Plan::Owner(it.item),
            R::GetHoldingChain(it) => match it.holding {
                Holding::Item(id) | Holding::Hold(id) | Holding::Lock { lock: id, .. } => Plan::Owner(id),
            },
            R::CheckSession(it) => {
                self.locate_session(map, it.session, None, None).await?.map_or(Plan::Home, Plan::Value)
            }
            R::GetSchedule(it) => Plan::Value(hash_of(map, "schedule", &it.key_values)?),
            R::GetItemGroup(it) => Plan::Value(hash_of(map, "item group", &it.key_values)?),
            R::GetGroupResults(it) => Plan::Value(hash_of(map, "item group", &it.key_values)?),
            R::ExplainLimits(it) => Plan::Value(value_to_explain(map, it)?),
            R::QueryJournal(_) => {
                Box::pin(self.copy_journals()).await?;
                Plan::Home
            }
            // The home refuses it.
            R::QueryHistory(it) if matches!(it.query.pick, Some(Pick::RoundRobin { .. })) => Plan::Home,
            R::GetRule(_) | R::QueryRules(_) | R::PartOfRules(_) | R::GetOverride(_) | R::QueryOverrides(_) => {
                Plan::Home
            }
            R::GetQueue(_)
            | R::QueryQueues(_)
            | R::PartOfQueues(_)
            | R::GetQueryTaints(_)
            | R::GetIsolatedQueues(_)
            | R::GetPageTokenKey(_) => Plan::Home,
            R::QueryLocks(_) | R::PartOfLocks(_) | R::QueryLockHistory(_) | R::QuerySessions(_) => Plan::Page,
            R::QueryCounters(_) | R::PartOfCounters(_) | R::QueryHolds(_) | R::QueryBuckets(_) => Plan::Page,
            R::QueryChannels(_) | R::QueryItems(_) | R::QueryDeadLetters(_) | R::QueryFinishedItems(_) => Plan::Page,
            R::QueryItemGroups(_) | R::QuerySchedules(_) | R::QueryConsumers(_) | R::QueryHistory(_) => Plan::Page,
            R::GetSpace(_) | R::GetOverview(_) | R::GetActivity(_) | R::CountItems(_) | R::CountHistory(_) => Plan::Sum,
            R::FindFacets(_) | R::FindHolders(_) | R::FindDeadlocks(_) | R::FindUnknownKeys(_) => Plan::Sum,
            R::FindChanges(it) => return Box::pin(self.find_changes(map, it)).await.map(ReadReply::FindChanges),
            R::WatchDeliveries(it) => {
                return Box::pin(self.watch_deliveries(map, it)).await.map(ReadReply::WatchDeliveries);
            }
            R::CountStartable(it) => {
                return Box::pin(self.count_startable(map, it)).await.map(ReadReply::CountStartable);
            }
            R::GetRecentConsumers(_) => return Err(no_forecasts().into()),
            // Only isolated queues and the router itself are asked these.
            R::BucketsAfter(_) | R::CountersAfter(_) | R::RoutedRead(_) | R::GetPartition(_) | R::Locate(_) => {
                Plan::Home
            }
            R::FindWork(_) | R::GetSharedCursor(_) | R::GetLoad(_) | R::GetLoans(_) | R::PreviewCheck(_) => Plan::Home,
            R::CheckPartitioning(_) | R::MeasureRange(_) | R::ExportRows(_) => Plan::Home,
            R::ListBorrowed(_) | R::GetCeilings(_) => Plan::Home,
        };
        let target = match plan {
            Plan::Home => self.at_home(),
            Plan::Value(hash) => owner(map, hash),
            Plan::Owner(id) => owner(map, self.locate(map, id, read.queue(), None).await?),
            Plan::Page => return Box::pin(self.read_page(map, read)).await,
            Plan::Sum => return Box::pin(self.read_sum(map, read)).await,
        };
        Box::pin(self.read_and_complete(map, target, read)).await
    }

    /// Reads one space, and adds what only the partitions together know.
    async fn read_and_complete(&self, map: &PartitionMap, target: Target, read: &Read) -> Result<ReadReply> {
        if matches!(read, Read::GetItemChain(_) | Read::GetLockChain(_) | Read::GetHoldingChain(_)) {
            return Box::pin(self.chain(map, target, read)).await;
        }
        let mut reply = *self.read_routed(target, read.clone(), None).await?.reply;
        match &mut reply {
            ReadReply::GetQueue(view) => self.sum_queues(map, vec![view]).await?,
            ReadReply::QueryQueues(page) => self.sum_queues(map, page.items.iter_mut().collect()).await?,
            ReadReply::PartOfQueues(part) => {
                self.sum_queues(map, part.items.iter_mut().map(|it| &mut it.view).collect()).await?
            }
            ReadReply::GetRule(view) => self.sum_rules(map, vec![view]).await?,
            ReadReply::QueryRules(page) => self.sum_rules(map, page.items.iter_mut().collect()).await?,
            ReadReply::PartOfRules(part) => {
                self.sum_rules(map, part.items.iter_mut().map(|it| &mut it.view).collect()).await?
            }
            ReadReply::GetOverride(view) => self.sum_shares(map, std::slice::from_mut(view)).await?,
            ReadReply::QueryOverrides(page) => self.sum_shares(map, &mut page.items).await?,
            ReadReply::ExplainLimits(explanation) => self.correct_explanation(map, explanation).await?,
            ReadReply::ExplainChannel(explanation) => {
                for reason in &mut explanation.reasons {
                    if let Reason::Limited(denied_by) = reason {
                        self.correct_denials(map, denied_by, Patience::Full).await?;
                    }
                }
                explanation.remove_empty_limits();
            }
            _ => {}
        }
        Ok(reply)
    }

    async fn read_page(&self, map: &PartitionMap, read: &Read) -> Result<ReadReply> {
        /// The collection of a read, its query in the effective order, and how the page becomes its reply.
        macro_rules! paged {
            ($name:ident, $read:ident, $query:expr) => {{
                let with = |query| {
                    let mut read = $name::clone($read);
                    read.query = query;
                    read
                };
                let reply: fn(super::pages::Merged) -> ReadReply = |page| ReadReply::$name(page.views());
                (Collection::new(stringify!($name), with), Query::clone(&$query), reply)
            }};
        }
        let mut with_home = None;
        let (collection, query, reply) = match read {
            Read::QueryLocks(it) => paged!(QueryLocks, it, it.query),
            Read::QueryLockHistory(it) => paged!(QueryLockHistory, it, it.ordered()),
            Read::QueryCounters(it) => paged!(QueryCounters, it, it.query),
            Read::QueryHolds(it) => paged!(QueryHolds, it, it.query),
            Read::QueryChannels(it) => paged!(QueryChannels, it, it.query),
            Read::QueryItems(it) => paged!(QueryItems, it, it.query),
            Read::QueryDeadLetters(it) => paged!(QueryDeadLetters, it, it.query),
            Read::QueryFinishedItems(it) => paged!(QueryFinishedItems, it, it.ordered()),
            Read::QueryItemGroups(it) => paged!(QueryItemGroups, it, it.ordered()),
            Read::QuerySchedules(it) => paged!(QuerySchedules, it, it.query),
            Read::QueryConsumers(it) => paged!(QueryConsumers, it, it.query),
            Read::QueryHistory(it) => paged!(QueryHistory, it, it.query),
            Read::QuerySessions(it) => {
                // The home has the sessions that have no lock yet.
                let home = MappedPartition { space: self.home, epoch: self.read_home(self.is_stale).await?.epoch };
                with_home.insert(map.clone()).partitions.entry(HOME).or_insert(home);
                paged!(QuerySessions, it, it.query)
            }
            Read::QueryBuckets(it) => return Box::pin(self.buckets(map, it)).await,
            Read::PartOfLocks(it) => {
                let locks = Collection::new("", |query| QueryLocks { query });
                return Box::pin(self.part_of(map, locks, &it.query.query, it.after.clone()))
                    .await
                    .map(ReadReply::PartOfLocks);
            }
            Read::PartOfCounters(it) => {
                let counters = Collection::new("", |query| QueryCounters { query });
                return Box::pin(self.part_of(map, counters, &it.query.query, it.after.clone()))
                    .await
                    .map(ReadReply::PartOfCounters);
            }
            _ => return Err(unexpected()),
        };
        self.page(with_home.as_ref().unwrap_or(map), collection, &query).await.map(reply)
    }

    /// This space's part of a page over all spaces.
    async fn part_of<V: 'static>(
        &self,
        map: &PartitionMap,
        mut collection: Collection<'_>,
        query: &Query,
        after: Option<Position>,
    ) -> Result<Part<V>> {
        let page = self.merge(map, &mut collection, query, &PageStart { after, at_ms: self.log_time_ms() }).await?;
        let end = page.end.clone().map_or(PartEnd::NoMore, PartEnd::At);
        let Listing { items, count, plan, unknown_keys, .. } = page.placed();
        Ok(Part { items, end, count, plan, unknown_keys: Some(unknown_keys) })
    }

    /// A bucket of a global limit has a part in many partitions, so the query is applied to the sums.
    async fn buckets(&self, map: &PartitionMap, read: &QueryBuckets) -> Result<ReadReply> {
        let query = read.ordered().into_owned();
        let global = match ValueHash::allowed_by(&map.key, &query.filter) {
            Some(_) => Vec::new(),
            None => self.global_buckets(map, &query, &read.of_rules).await?,
        };
        let has_global = !global.is_empty();
        let local = |query: Query| QueryBuckets {
            query: Query {
                filter: Filter::and([query.filter, Filter::term(map.key.clone(), Op::Exists(true))]),
                ..query
            },
            of_rules: read.of_rules.clone(),
        };
        let mut page = self.page(map, Collection::new("QueryBuckets", local).with_rows(global), &query).await?.views();
        page.unknown_keys.retain(|unknown| !has_global && query.keys().any(|key| key == unknown));
        Ok(ReadReply::QueryBuckets(page))
    }
}

/// Without the partition key, only global limits apply, and any partition can name them.
fn value_to_explain(map: &PartitionMap, read: &ExplainLimits) -> Result<ValueHash> {
    if read.rules.iter().any(|rule| rule.key_values.get_encoded(&map.key).is_none()) {
        return Err(PartitionError::inexact(
            "trying out a global limit",
            &format!("add the partition key `{}` to the rule", map.key),
        )
        .into());
    }
    Ok(ValueHash::of_resource(&map.key, &read.key_values).unwrap_or_default())
}

fn no_forecasts() -> PartitionError {
    PartitionError::inexact("forecasts (`when` and `whatif`)", "`why` shows what an item waits for")
}
