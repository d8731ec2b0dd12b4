//! Answers that add up what all partitions have.

use std::{cmp::Reverse, collections::BTreeMap};

use willow_core::{
    Listing, ReadOperation,
    facets::{self, FacetsOf, FindFacets},
    limiter::{BucketView, GetOverride, OverrideView, QueryBuckets, QueryRules, RuleView, Selector},
    limits,
    partition::{MappedPartition, PartitionMap, ValueHash},
    queue::{
        CAUSES, Cause, CauseKind, CountHistory, Counts, FindHolders, FindUnknownKeys, GetOverview, HOLDERS_NAMED,
        HistoryCounts, HistoryGroup, Holder, Overview, QUEUES_NAMED, QueryChannels, QueryQueues, QueueView,
    },
};
use willow_model::{Id, Key, limits::PAGE_LIMIT};
use willow_query::{Facets, Filter, Op, Position, Query};

use super::{
    global_limits::global_bucket,
    outages::Patience,
    pages::Collection,
    router::{Result, Router, all, matching, unexpected, whole},
};
use crate::{
    ProposeError, Unavailable,
    shards::{ShardReply, gather},
};

fn with_ids(ids: impl Iterator<Item = Id>) -> Query {
    Query { ids: Some(ids.collect()), ..Query::default() }
}

impl Router {
    /// This is a hint for each empty dequeue, so it must not wait for a partition that is down.
    pub(super) async fn unknown_keys(&self, map: &PartitionMap, read: &FindUnknownKeys) -> Result<Vec<Key>> {
        let partitions = matching(map, &read.query.filter);
        if partitions.iter().any(|partition| self.is_down(partition.space)) {
            return Err(ProposeError::Unavailable(Unavailable::NoLeader));
        }
        let keys = self.read_each(&partitions, read.clone()).await?.into_iter().flatten().collect();
        let channels = Collection::new("", |query| QueryChannels { queue: read.queue.clone(), query });
        Ok(self.unknown_everywhere(map, &channels, keys).await)
    }

    pub(super) async fn facets(&self, map: &PartitionMap, read: &FindFacets) -> Result<Facets> {
        if matches!(read.of, FacetsOf::Rules | FacetsOf::Queues) {
            return self.read(self.at_home(), read.clone()).await;
        }
        let most = FindFacets { values: limits::FACET_VALUES, ..read.clone() };
        Ok(facets::sum(self.read_each(&matching(map, &read.query.filter), most).await?, read.values as usize))
    }

    pub(super) async fn find_holders(&self, map: &PartitionMap, read: &FindHolders) -> Result<Vec<Holder>> {
        let hash = ValueHash::of_resource(&map.key, &read.bucket.values);
        let partitions = hash.map_or_else(|| all(map), |hash| vec![map.owner(hash)]);
        Ok(self.read_each(&partitions, read.clone()).await?.into_iter().flatten().take(HOLDERS_NAMED).collect())
    }

    /// All matches of a query in all partitions.
    async fn everything<V: Send, R: ReadOperation<Reply = Listing<V>> + Send>(
        &self,
        map: &PartitionMap,
        query: Query,
        read: impl Fn(Query) -> R + Sync,
    ) -> Result<Vec<V>> {
        let (query, read) = (&query, &read);
        let of_partition = |partition: MappedPartition| async move {
            let (mut views, mut page_token) = (Vec::new(), None);
            loop {
                let page =
                    self.read(whole(partition), read(Query { page_token, limit: PAGE_LIMIT, ..query.clone() })).await?;
                views.extend(page.items);
                page_token = page.next_page_token;
                if page_token.is_none() {
                    return Result::Ok(ShardReply::Found(views));
                }
            }
        };
        let partitions = all(map);
        let parts = gather(&partitions, partitions.len(), |partition| Box::pin(of_partition(*partition))).await?;
        Ok(parts.into_iter().filter_map(ShardReply::found).flatten().collect())
    }

    /// Replaces the home's own numbers by those of all partitions.
    pub(super) async fn sum_queues(&self, map: &PartitionMap, views: Vec<&mut QueueView>) -> Result<()> {
        let mut sums: BTreeMap<_, _> = views.into_iter().map(|view| (view.id, view)).collect();
        if sums.is_empty() {
            return Ok(());
        }
        let parts = self.everything(map, with_ids(sums.keys().copied()), |query| QueryQueues { query }).await?;
        for sum in sums.values_mut() {
            (
                sum.counts,
                sum.channels,
                sum.dead_letters,
                sum.consumers_waiting,
                sum.data_bytes,
                sum.finished,
                sum.ties,
                sum.records,
            ) = Default::default();
        }
        parts.into_iter().for_each(|part| {
            if let Some(sum) = sums.get_mut(&part.id) {
                add_queue(sum, part)
            }
        });
        Ok(())
    }

    pub(super) async fn sum_rules(&self, map: &PartitionMap, views: Vec<&mut RuleView>) -> Result<()> {
        let mut sums: BTreeMap<_, _> = views.into_iter().map(|view| (view.id, view)).collect();
        if sums.is_empty() {
            return Ok(());
        }
        let parts = self.everything(map, with_ids(sums.keys().copied()), |query| QueryRules { query }).await?;
        sums.values_mut().for_each(|sum| (sum.buckets, sum.shadow_denials) = (0, 0));
        for part in parts {
            let Some(sum) = sums.get_mut(&part.id) else { continue };
            // The buckets of a global limit are the same ones in each partition, so this is a lower bound.
            sum.buckets = if part.key_values.get_encoded(&map.key).is_some() {
                sum.buckets + part.buckets
            } else {
                sum.buckets.max(part.buckets)
            };
            sum.shadow_denials += part.shadow_denials;
        }
        Ok(())
    }

    /// A share shows its usage only if it has one bucket.
    pub(super) async fn sum_shares(&self, map: &PartitionMap, views: &mut [OverrideView]) -> Result<()> {
        for view in views {
            if view.used.is_some() {
                let read = GetOverride { rule: Selector::Id(view.rule), override_: Selector::Id(view.id) };
                view.used = self.read_each(&all(map), read).await?.iter().map(|part| part.used).sum();
            }
        }
        Ok(())
    }

    /// The buckets of global limits that match a query, in its order.
    pub(super) async fn global_buckets(
        &self,
        map: &PartitionMap,
        query: &Query,
        of_rules: &Filter,
    ) -> Result<Vec<(Position, BucketView)>> {
        let keys = query.divide().keys;
        let filter = Filter::and([keys.filter, Filter::term(map.key.clone(), Op::Exists(false))]);
        // Any order will do that does not change between pages.
        let order_by = vec![willow_query::OrderBy {
            key: map.key.clone(),
            direction: willow_query::Direction::Asc,
            missing: willow_query::Missing::Last,
        }];
        let parts = Query { filter, order_by, ..query.conditions() };
        let mut sums: BTreeMap<Id, BucketView> = BTreeMap::new();
        for part in self.everything(map, parts, |query| QueryBuckets { query, of_rules: of_rules.clone() }).await? {
            sums.entry(part.id()).and_modify(|sum| add_bucket(sum, &part)).or_insert(part);
        }
        let place = |(id, view): (Id, BucketView)| {
            let encoded: BTreeMap<&str, _> =
                query.order_by.iter().filter_map(|by| Some((&*by.key, view.value(&by.key)?.encode()))).collect();
            let position = Position::of(&query.order_by, id, |key| encoded.get(key).map(Vec::as_slice))?;
            query.filter.matches(&|key: &str| view.value(key)).then_some((position, view))
        };
        let mut rows: Vec<_> = sums.into_iter().filter_map(place).collect();
        rows.sort_by(|(one, _), (other, _)| one.compare(other, &query.order_by));
        Ok(rows)
    }

    pub(super) async fn overview(&self, map: &PartitionMap, read: &GetOverview) -> Result<Overview> {
        let (mut parts, mut causes) = (Box::pin(self.overviews(map, read)).await?, Vec::new());
        parts
            .iter_mut()
            .flat_map(|part| std::mem::take(&mut part.causes))
            .for_each(|cause| add_cause(&mut causes, cause));
        causes.sort_by_key(|cause| Reverse(cause.waiting));
        causes.truncate(CAUSES);
        for cause in &mut causes {
            if let CauseKind::Limit(view) = &mut cause.kind
                && let Some(bucket) = global_bucket(map, view.rule, view.override_, Some(&view.key_values))
            {
                view.set_used(self.total_usage(map, vec![bucket], Patience::Full).await?[0].used);
            }
        }
        let mut sum = parts.pop().ok_or_else(unexpected)?;
        for mut part in parts {
            part.queues.queues = 0;
            sum.add_queues(&part);
            (sum.locks, sum.waiting_acquires) = (sum.locks + part.locks, sum.waiting_acquires + part.waiting_acquires);
        }
        Ok(Overview { causes, ..sum })
    }

    pub(super) async fn count_history(&self, map: &PartitionMap, read: &CountHistory) -> Result<HistoryCounts> {
        let most = CountHistory {
            query: Query { limit: PAGE_LIMIT.max(limits::HISTORY_GROUPS as u32), ..read.query.clone() },
            ..read.clone()
        };
        let (mut sums, mut others) = (BTreeMap::<_, (u64, u64)>::new(), 0);
        for part in self.read_each(&self.with_records(map, &read.query.filter), most).await? {
            others += part.others;
            for group in part.groups {
                let sum = sums.entry(group.values).or_default();
                *sum = (sum.0 + group.count, sum.1.saturating_add(group.worked_ms));
            }
        }
        let mut groups: Vec<_> =
            sums.into_iter().map(|(values, (count, worked_ms))| HistoryGroup { values, count, worked_ms }).collect();
        groups.sort_by_key(|group| Reverse(group.count));
        others += groups.drain(groups.len().min(read.query.page_limit())..).map(|group| group.count).sum::<u64>();
        Ok(HistoryCounts { groups, others })
    }
}

fn add_queue(sum: &mut QueueView, part: QueueView) {
    let Counts { waiting, delayed, in_flight } = part.counts;
    sum.counts.waiting += waiting;
    sum.counts.delayed += delayed;
    sum.counts.in_flight += in_flight;
    sum.channels += part.channels;
    sum.dead_letters += part.dead_letters;
    sum.consumers_waiting += part.consumers_waiting;
    sum.data_bytes += part.data_bytes;
    sum.ties += part.ties;
    sum.finished.items += part.finished.items;
    sum.finished.bytes += part.finished.bytes;
    sum.finished.evicted += part.finished.evicted;
    sum.records.add(part.records);
    for (pause, ends_ms) in part.pauses.into_iter().zip(part.pause_ends_ms) {
        if ends_ms.is_some() && !sum.pauses.contains(&pause) {
            sum.pause_ends_ms.resize(sum.pauses.len(), None);
            sum.pauses.push(pause);
            sum.pause_ends_ms.push(ends_ms);
        }
    }
}

fn add_bucket(sum: &mut BucketView, part: &BucketView) {
    sum.set_used(sum.used.saturating_add(part.used));
    (sum.waiting, sum.held_back) = (sum.waiting + part.waiting, sum.held_back + part.held_back);
}

fn add_cause(causes: &mut Vec<Cause>, part: Cause) {
    let queue = |cause: &Cause| cause.queues.first().map(|(name, _)| name.clone());
    let is_same = |sum: &&mut Cause| match (&sum.kind, &part.kind) {
        (CauseKind::Limit(one), CauseKind::Limit(other)) => one.id() == other.id(),
        (CauseKind::NoWorker { .. }, CauseKind::NoWorker { .. }) => queue(sum) == queue(&part),
        (one, other) => one == other && queue(sum) == queue(&part),
    };
    let Some(sum) = causes.iter_mut().find(is_same) else { return causes.push(part) };
    match (&mut sum.kind, &part.kind) {
        (CauseKind::Limit(sum), CauseKind::Limit(part)) => add_bucket(sum, part),
        (CauseKind::NoWorker { in_flight, .. }, CauseKind::NoWorker { in_flight: more, .. }) => *in_flight += more,
        _ => {}
    }
    sum.waiting += part.waiting;
    for (name, items) in part.queues {
        match sum.queues.iter_mut().find(|(own, _)| *own == name) {
            Some((_, own)) => *own += items,
            None => sum.queues.push((name, items)),
        }
    }
    sum.queues.truncate(QUEUES_NAMED);
}
