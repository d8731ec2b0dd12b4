//! Reads that say why something waits. A partition blames each global limit for which it lacks a loan. So the read is repeated
//! with the total usage of the limits that it has named, until it names no new one.

use willow_core::chain::{Awaited, Chain, End, GetHoldingChain, Link, Party, PartyKind};
use willow_core::limiter::{BucketView, NamedBucket};
use willow_core::partition::{PartitionMap, TotalUsage};
use willow_core::queue::{CauseKind, FindHolders, GetOverview, Holder, HolderKind, Overview};
use willow_core::{Read, ReadReply};
use willow_model::{Holding, Id, KeyValues};
use willow_query::{Filter, Op, Query};

use super::{
    global_limits::{Total, global_bucket},
    outages::Patience,
    router::{Result, Router, Target, all, unexpected},
};

/// The most buckets that one read looks up.
const TOTALS: usize = 100;

fn chain_in(reply: &mut ReadReply) -> Result<&mut Chain> {
    match reply {
        ReadReply::GetItemChain(chain) | ReadReply::GetLockChain(chain) | ReadReply::GetHoldingChain(chain) => {
            Ok(chain)
        }
        _ => Err(unexpected()),
    }
}

impl Router {
    /// `None` if no partition uses the bucket.
    async fn global_view(&self, map: &PartitionMap, rule: Id, key_values: &KeyValues) -> Result<Option<BucketView>> {
        let terms = key_values
            .iter()
            .filter_map(|(key, value)| Some(Filter::term(key.parse().ok()?, Op::Eq(value.to_value()))));
        let query = Query::of(Filter::and(terms));
        let views = self.global_buckets(map, &query, &Filter::all()).await?;
        Ok(views.into_iter().map(|(_, view)| view).find(|view| view.rule == rule && view.key_values == *key_values))
    }

    /// The free capacity of a bucket that is reserved. It blocks new work as if it were used.
    async fn reserved(&self, map: &PartitionMap, view: &BucketView) -> Result<u64> {
        let bucket = global_bucket(map, view.rule, view.override_, Some(&view.key_values));
        let totals = self.total_usage(map, bucket.into_iter().collect(), Patience::Full).await?;
        Ok(totals.first().map_or(0, Total::reserved))
    }

    /// Adds the total of a bucket, if it is global and new. Returns whether it was.
    async fn learn_total(&mut self, map: &PartitionMap, rule: Id, key_values: &KeyValues) -> Result<bool> {
        let is_known = self.totals.iter().any(|total| total.rule == rule && total.key_values == *key_values);
        if is_known || key_values.get(&map.key).is_some() || self.totals.len() == TOTALS {
            return Ok(false);
        }
        let used = match self.global_view(map, rule, key_values).await? {
            Some(view) => view.used.saturating_add(self.reserved(map, &view).await?),
            None => 0,
        };
        self.totals.push(TotalUsage { rule, key_values: key_values.clone(), used });
        Ok(true)
    }

    /// The overview of each partition.
    pub(super) async fn overviews(&self, map: &PartitionMap, read: &GetOverview) -> Result<Vec<Overview>> {
        let mut router = self.clone();
        loop {
            let (parts, mut has_learned) = (router.read_each(&all(map), read.clone()).await?, false);
            for part in &parts {
                for cause in &part.causes {
                    if let CauseKind::Limit(view) = &cause.kind {
                        has_learned |= router.learn_total(map, view.rule, &view.key_values).await?;
                    }
                }
            }
            if !has_learned {
                return Ok(parts);
            }
        }
    }

    pub(super) async fn chain(&self, map: &PartitionMap, target: Target, read: &Read) -> Result<ReadReply> {
        let mut router = self.clone();
        loop {
            let mut reply = *router.read_routed(target, read.clone(), None).await?.reply;
            let chain = chain_in(&mut reply)?;
            if let Some(Link { awaited: Awaited::Limit { rule, key_values, .. }, .. }) = chain.links.last()
                && router.learn_total(map, *rule, key_values).await?
            {
                continue;
            }
            self.name_holder(map, chain).await?;
            if let Some(Link { awaited: Awaited::Limit { rule, key_values, used, .. }, is_reserved, .. }) =
                chain.links.last_mut()
                && let Some(total) =
                    router.totals.iter_mut().find(|it| it.rule == *rule && it.key_values == *key_values)
                && let Some(view) = self.global_view(map, *rule, key_values).await?
                && self.reserved(map, &view).await? > 0
            {
                // If the real usage would not block it, the reservation does.
                (total.used, *used) = (view.used, view.used);
                let mut unreserved = *router.read_routed(target, read.clone(), None).await?.reply;
                let is_same = |link: &Link| matches!(&link.awaited, Awaited::Limit { rule, key_values, .. } if *rule == view.rule && *key_values == view.key_values);
                *is_reserved = !chain_in(&mut unreserved)?.links.iter().any(is_same);
            }
            return Ok(reply);
        }
    }

    /// If a chain ends at a global limit, names a holder from any partition. The chain does not continue there.
    async fn name_holder(&self, map: &PartitionMap, chain: &mut Chain) -> Result<()> {
        let Some(Link {
            awaited: Awaited::Limit { rule, key_values, used, .. }, party: party @ None, is_reserved, ..
        }) = chain.links.last_mut()
        else {
            return Ok(());
        };
        if key_values.get(&map.key).is_some() {
            return Ok(());
        }
        let Some(view) = self.global_view(map, *rule, key_values).await? else { return Ok(()) };
        (*used, *is_reserved) = (view.used, false);
        let bucket = NamedBucket { rule: *rule, override_: view.override_, values: view.key_values };
        let holders = self.read_each(&all(map), FindHolders { bucket }).await?;
        if let Some(Holder { key_values, kind, .. }) =
            holders.into_iter().flatten().next().filter(|_| view.limit.per_ms().is_none())
        {
            let (kind, name, for_ms, holding) = match kind {
                HolderKind::Item { queue, item, consumer, held_for_ms, .. } => {
                    (PartyKind::Item { queue, item, key_values }, consumer, held_for_ms, Some(Holding::Item(item)))
                }
                HolderKind::Hold { owner, held_for_ms, id, .. } => {
                    (PartyKind::Hold(key_values), owner, held_for_ms, id.map(Holding::Hold))
                }
                HolderKind::Counter => (PartyKind::Counter(key_values), None, None, None),
            };
            chain.end = match (holding, &kind) {
                (Some(holding), _) => self.end_at(map, holding).await?,
                (None, PartyKind::Counter(_)) => End::Unnamed,
                (None, _) => End::TooLong,
            };
            *party = Some(Party { kind, name, for_ms });
        }
        Ok(())
    }

    /// How a chain ends at a holder, whose calls may wait in any partition.
    async fn end_at(&self, map: &PartitionMap, holding: Holding) -> Result<End> {
        let parts = self.read_each(&all(map), GetHoldingChain { holding }).await?;
        let mut ends = parts.iter().map(|part| if part.links.is_empty() { part.end } else { End::TooLong });
        Ok(ends
            .clone()
            .find(|end| *end == End::TooLong)
            .or_else(|| ends.find(|end| *end != End::Works))
            .unwrap_or(End::Works))
    }
}
