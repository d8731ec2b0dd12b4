//! Reads that wait for news in several partitions. When one has some, all are asked, so a busy one hides no other.

use std::collections::BTreeMap;

use futures_util::future::{select_all, try_join_all};
use willow_core::{
    Read,
    changes::{ChangePlace, FindChanges, FoundChanges},
    partition::{MappedPartition, PartitionMap},
    queue::{EndedDeliveries, WatchDeliveries},
};

use super::router::{Result, Router, StreamPosition, matching, whole};

/// Positions of event streams that a node remembers for each space. A stream whose position is unknown starts over.
const STREAM_POSITIONS: usize = 4_096;

impl Router {
    /// Returns when the first of these reads does.
    async fn first_of(&self, reads: Vec<(MappedPartition, Read)>) -> Result<()> {
        select_all(reads.into_iter().map(|(partition, read)| self.read_routed(whole(partition), read, None)))
            .await
            .0
            .map(drop)
    }

    pub(super) async fn watch_deliveries(&self, map: &PartitionMap, read: &WatchDeliveries) -> Result<EndedDeliveries> {
        let hashes =
            self.values_of(map, &read.queue, read.items.iter().map(|delivered| delivered.item).collect()).await?;
        let mut parts = BTreeMap::new();
        for (hash, delivered) in hashes.into_iter().zip(&read.items) {
            let empty = || (map.owner(hash), WatchDeliveries { items: Vec::new(), ..read.clone() });
            parts.entry(map.owners.of(hash)).or_insert_with(empty).1.items.push(*delivered);
        }
        if parts.len() <= 1 {
            return self
                .read(
                    parts.pop_first().map_or_else(|| self.at_home(), |(_, (partition, _))| whole(partition)),
                    read.clone(),
                )
                .await;
        }
        if read.wait_ms > 0 {
            self.first_of(parts.values().map(|(partition, part)| (*partition, part.clone().into())).collect()).await?;
        }
        let mut all = EndedDeliveries::default();
        for part in try_join_all(
            parts
                .into_values()
                .map(|(partition, part)| self.read(whole(partition), WatchDeliveries { wait_ms: 0, ..part })),
        )
        .await?
        {
            all.ended.extend(part.ended);
            all.cancelled.extend(part.cancelled);
        }
        Ok(all)
    }

    pub(super) async fn find_changes(&self, map: &PartitionMap, read: &FindChanges) -> Result<FoundChanges> {
        let partitions = matching(map, &read.query.filter);
        let known = read.after.and_then(|after| self.state.streams.lock().get(&(after.index, after.source)).cloned());
        let known = known.filter(|known| known.iter().map(|(partition, _)| partition).eq(&partitions));
        let part = |at: usize, wait_ms| FindChanges {
            after: known.as_ref().map(|known| known[at].1),
            wait_ms,
            ..read.clone()
        };
        if read.wait_ms > 0 {
            self.first_of(
                partitions
                    .iter()
                    .enumerate()
                    .map(|(at, partition)| (*partition, part(at, read.wait_ms).into()))
                    .collect(),
            )
            .await?;
        }
        let found = try_join_all(
            partitions.iter().enumerate().map(|(at, partition)| self.read(whole(*partition), part(at, 0))),
        )
        .await?;
        let position: StreamPosition = partitions.into_iter().zip(found.iter().map(|part| part.next)).collect();
        let changed: Option<Vec<_>> = found.into_iter().map(|part| part.changed).collect();
        let mut streams = self.state.streams.lock();
        let next = ChangePlace {
            index: streams.last_key_value().map_or(1, |((index, _), _)| index + 1),
            source: self.random_below(u64::MAX),
        };
        streams.insert((next.index, next.source), position);
        if streams.len() > STREAM_POSITIONS {
            streams.pop_first();
        }
        Ok(FoundChanges { changed: changed.map(|parts| parts.into_iter().flatten().collect()), next })
    }
}
