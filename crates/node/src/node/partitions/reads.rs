//! Answers each read by the route that it declares.

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use willow_core::{
    Feature, Listing, Read, ReadReply, Refusal,
    all_spaces::{Part, PartEnd},
    limiter::{ExplainLimits, QueryBuckets, QueryCounters, QueryHolds},
    locker::{QueryLockHistory, QueryLocks, QuerySessions},
    partition::{
        ClockOffsets, HOME, MappedPartition, PartByFields, PartitionError, PartitionMap, RoutedReply, ValueHash,
    },
    queue::{
        Error, GetRecentConsumers, QueryChannels, QueryConsumers, QueryDeadLetters, QueryFinishedItems, QueryHistory,
        QueryItemGroups, QueryItems, QueryJobs, QuerySchedules, Reason, RecentConsumers,
    },
    read::ReadRoute,
};
use willow_model::Id;
use willow_query::{Filter, Op, Pick, Query};

use super::{
    locate::hash_of,
    outages::Patience,
    pages::Collection,
    router::{Result, Router, Target, all, matching, owner, unexpected, whole},
};
use crate::shards::PageClock;
use crate::{ProposeError, shards::Merged};

impl Router {
    pub(super) async fn answer(&self, read: &Read) -> Result<ReadReply> {
        let mut retries = self.retries();
        loop {
            let attempt = match self.map_for_attempt().await {
                Some(map) => Box::pin(self.attempt_read(&map, read)).await,
                None => self.read_plain(self.home, read.clone()).await,
            };
            let Err(error) = attempt else { return attempt };
            self.recover(error, &mut retries).await?;
        }
    }

    async fn attempt_read(&self, map: &PartitionMap, read: &Read) -> Result<ReadReply> {
        let target = match read.route() {
            // There can be none, and every query of counters or buckets asks for them.
            _ if matches!(read, Read::GetIsolatedQueues(_)) && map.epoch > 0 => {
                return Ok(ReadReply::GetIsolatedQueues(Vec::new()));
            }
            ReadRoute::Home => self.at_home(),
            ReadRoute::Session(session) => {
                let hash = self.locate_session(map, session, None, None).await?;
                hash.map_or_else(|| self.at_home(), |hash| owner(map, hash))
            }
            ReadRoute::Id(id) => owner(map, self.locate(map, id, read.queue(), None).await?),
            ReadRoute::Record(id) => return Box::pin(self.read_record(map, id, read)).await,
            ReadRoute::Resource((kind, key_values)) => owner(map, hash_of(map, kind, key_values)?),
            ReadRoute::Page => return Box::pin(self.read_page(map, read)).await,
            ReadRoute::Sum(query, ()) => {
                let partitions = query.map_or_else(|| all(map), |query| matching(map, &query.filter));
                let mut replies =
                    self.read_each_erased(&partitions, read).await?.into_iter().map(|routed| *routed.reply);
                let mut sum = replies.next().ok_or_else(unexpected)?;
                replies.for_each(|part| read.add_reply(&mut sum, part));
                return Ok(sum);
            }
            ReadRoute::Custom => return Box::pin(self.read_custom(map, read)).await,
        };
        Box::pin(self.read_and_complete(map, target, read)).await
    }

    /// Asks the partition of an item, and then all others.
    async fn read_record(&self, map: &PartitionMap, item: Id, read: &Read) -> Result<ReadReply> {
        let is_unknown =
            |reply: &Result<_>| matches!(reply, Err(ProposeError::Refused(Refusal::Queue(Error::NoSuchItem))));
        let target = owner(map, self.locate(map, item, read.queue(), None).await?);
        let mut reply = self.read_routed(target, read.clone(), None).await;
        if is_unknown(&reply) && self.has_records() {
            let ask = |partition| self.read_routed(whole(partition), read.clone(), None);
            let mut asking: FuturesUnordered<_> = all(map).into_iter().map(ask).collect();
            // An unreachable partition matters only if no other one has the record.
            while reply.is_err()
                && let Some(other) = asking.next().await
            {
                if !is_unknown(&other) {
                    reply = other;
                }
            }
        }
        Ok(*reply?.reply)
    }

    fn has_records(&self) -> bool {
        self.node.inner.data.replica.version().has(Feature::Records)
    }

    /// The partitions that may have records which pass a filter. A segment does not follow all its values, so these are all.
    pub(super) fn with_records(&self, map: &PartitionMap, filter: &Filter) -> Vec<MappedPartition> {
        if self.has_records() { all(map) } else { matching(map, filter) }
    }

    async fn read_custom(&self, map: &PartitionMap, read: &Read) -> Result<ReadReply> {
        use {Read as R, ReadReply as Reply};
        Ok(match read {
            R::ExplainLimits(it) => {
                Box::pin(self.read_and_complete(map, owner(map, value_to_explain(map, it)?), read)).await?
            }
            R::QueryJournal(_) => {
                Box::pin(self.copy_journals()).await?;
                *self.read_routed(self.at_home(), read.clone(), None).await?.reply
            }
            R::FindChanges(it) => Reply::FindChanges(Box::pin(self.find_changes(map, it)).await?),
            R::WatchDeliveries(it) => Reply::WatchDeliveries(Box::pin(self.watch_deliveries(map, it)).await?),
            R::CountStartable(it) => Reply::CountStartable(Box::pin(self.count_startable(map, it)).await?),
            R::GetOverview(it) => Reply::GetOverview(Box::pin(self.overview(map, it)).await?),
            R::CountHistory(it) => Reply::CountHistory(self.count_history(map, it).await?),
            R::FindUnknownKeys(it) => Reply::FindUnknownKeys(self.unknown_keys(map, it).await?),
            R::FindFacets(it) => Reply::FindFacets(self.facets(map, it).await?),
            R::FindHolders(it) => Reply::FindHolders(self.find_holders(map, it).await?),
            R::PartByFields(it) => Reply::PartByFields(Box::pin(self.part_by_fields(map, it)).await?),
            R::GetRecentConsumers(it) if it.joins_partitions => {
                Reply::GetRecentConsumers(self.recent_consumers(map, it).await?)
            }
            R::GetRecentConsumers(_) => return Err(no_forecasts().into()),
            _ => return Err(unexpected()),
        })
    }

    /// Each partition has a clock of its own, so their requests keep only their ages.
    async fn recent_consumers(&self, map: &PartitionMap, read: &GetRecentConsumers) -> Result<RecentConsumers> {
        let of_one = GetRecentConsumers { joins_partitions: false, ..read.clone() };
        let mut parts = self.read_each(&all(map), of_one).await?.into_iter();
        let mut joined = parts.next().ok_or_else(unexpected)?;
        for RecentConsumers { now_ms, mut requests, .. } in parts {
            requests.iter_mut().for_each(|it| it.asked_ms = (it.asked_ms + joined.now_ms).saturating_sub(now_ms));
            joined.requests.extend(requests);
        }
        Ok(joined)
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
                        self.correct_denials(map, (denied_by, true), Patience::Full).await?;
                    }
                }
                explanation.remove_empty_limits();
            }
            _ => {}
        }
        Ok(reply)
    }

    async fn read_page(&self, map: &PartitionMap, read: &Read) -> Result<ReadReply> {
        /// The page of a read, given its query in the effective order.
        macro_rules! paged {
            ($map:expr, $name:ident, $read:ident, $query:expr) => {{
                let with = |query| {
                    let mut read = $name::clone($read);
                    read.query = query;
                    read
                };
                let reply: fn(Merged) -> ReadReply = |page| ReadReply::$name(page.views().map(|(_, view)| view));
                ($map, Collection::new(stringify!($name), with), Query::clone(&$query), reply)
            }};
        }
        let mut with_home = None;
        let (map, collection, query, reply) = match read {
            Read::QueryLocks(it) => paged!(map, QueryLocks, it, it.query),
            Read::QueryLockHistory(it) => paged!(map, QueryLockHistory, it, it.ordered()),
            Read::QueryCounters(it) => paged!(map, QueryCounters, it, it.query),
            Read::QueryHolds(it) => paged!(map, QueryHolds, it, it.query),
            Read::QueryChannels(it) => paged!(map, QueryChannels, it, it.query),
            Read::QueryItems(it) => paged!(map, QueryItems, it, it.query),
            Read::QueryDeadLetters(it) => paged!(map, QueryDeadLetters, it, it.query),
            Read::QueryFinishedItems(it) => paged!(map, QueryFinishedItems, it, it.ordered()),
            Read::QueryJobs(it) => paged!(map, QueryJobs, it, it.ordered()),
            Read::QueryItemGroups(it) => paged!(map, QueryItemGroups, it, it.ordered()),
            Read::QuerySchedules(it) => paged!(map, QuerySchedules, it, it.query),
            Read::QueryConsumers(it) => paged!(map, QueryConsumers, it, it.query),
            // The home refuses it.
            Read::QueryHistory(it) if matches!(it.query.pick, Some(Pick::RoundRobin { .. })) => {
                return Ok(*self.read_routed(self.at_home(), read.clone(), None).await?.reply);
            }
            Read::QueryHistory(it) => paged!(map, QueryHistory, it, it.query),
            Read::QuerySessions(it) => {
                // The home has the sessions that have no lock yet.
                let home = MappedPartition { space: self.home, epoch: self.read_home(self.is_stale).await?.epoch };
                let map = with_home.insert(map.clone());
                map.partitions.entry(HOME).or_insert(home);
                paged!(&*map, QuerySessions, it, it.query)
            }
            Read::QueryBuckets(it) => return Box::pin(self.buckets(map, it)).await,
            Read::PartOfLocks(it) => {
                return self
                    .part(map, &locks(), &it.query.query, (it.after.clone(), &self.clock_now()))
                    .await
                    .map(ReadReply::PartOfLocks);
            }
            Read::PartOfCounters(it) => {
                return self
                    .part(map, &counters(), &it.query.query, (it.after.clone(), &self.clock_now()))
                    .await
                    .map(ReadReply::PartOfCounters);
            }
            _ => return Err(unexpected()),
        };
        let has_records = matches!(read, Read::QueryFinishedItems(_) | Read::QueryHistory(_) | Read::QueryJobs(_));
        self.merged(map, &collection.of_records(has_records), &query, None).await.map(reply)
    }

    fn clock_now(&self) -> PageClock {
        PageClock::new(self.node.log_time_ms(), ClockOffsets::default())
    }

    async fn part_by_fields(
        &self,
        map: &PartitionMap,
        PartByFields { read, page }: &PartByFields,
    ) -> Result<RoutedReply> {
        let clock = PageClock::new(page.at_ms, page.clocks.clone());
        let start = (page.after.clone(), &clock);
        Ok(match &**read {
            Read::QueryLocks(it) => {
                as_routed(self.part(map, &locks(), &it.query, start).await?, &clock, ReadReply::QueryLocks)
            }
            Read::QueryCounters(it) => {
                as_routed(self.part(map, &counters(), &it.query, start).await?, &clock, ReadReply::QueryCounters)
            }
            read => {
                let mut routed = self.read_routed(self.at_home(), read.clone(), Some(page.clone())).await?;
                let ReadReply::QueryRules(rules) = &mut *routed.reply else { return Err(unexpected()) };
                self.sum_rules(map, rules.items.iter_mut().collect()).await?;
                routed
            }
        })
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
        let buckets = Collection::new("QueryBuckets", local).with_rows(global);
        let mut page = self.merged(map, &buckets, &query, None).await?.views().map(|(_, view)| view);
        page.unknown_keys.retain(|unknown| !has_global && query.keys().any(|key| key == unknown));
        Ok(ReadReply::QueryBuckets(page))
    }
}

fn locks() -> Collection<'static> {
    Collection::new("", |query| QueryLocks { query })
}

fn counters() -> Collection<'static> {
    Collection::new("", |query| QueryCounters { query })
}

/// The reverse of [`RoutedReply::into_part`].
fn as_routed<V>(
    Part { items, end, count, plan, unknown_keys }: Part<V>,
    clock: &PageClock,
    reply: fn(Listing<V>) -> ReadReply,
) -> RoutedReply {
    let (positions, items) = items.into_iter().map(|placed| (placed.position, placed.view)).unzip();
    let end = if let PartEnd::At(end) = end { Some(end) } else { None };
    let (next_page_token, unknown_keys) = (end.as_ref().map(|_| String::new()), unknown_keys.unwrap_or_default());
    let listing = Listing { items, next_page_token, count, plan, unknown_keys, ..Listing::default() };
    RoutedReply { reply: Box::new(reply(listing)), positions, end, clock_offsets: clock.offsets() }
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
