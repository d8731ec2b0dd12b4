//! The partitions that cannot serve at the moment. One task watches each, so that requests need not find out by log entries or timeouts.

use std::{sync::Arc, time::Duration};

use futures_util::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, join, join_all},
    stream::FuturesUnordered,
};
use willow_core::{
    ReadOperation, SpaceNumber,
    partition::{Expectation, GetPartition, GetSharedCursor, MappedPartition},
};
use willow_model::bugs::{self, Bug};

use super::router::{Outage, Result, Router, all, whole};
use crate::{Node, ProposeError};

/// A partition that does not answer a read within this time counts as unreachable.
pub(super) const PROBE_MS: u64 = 2_000;
/// Longer than an election or a transfer takes. After this time, dequeues do without the records of the partition.
const LONG_OUTAGE_MS: u64 = 6_000;
/// The longest pause between two reads of the watching task.
const WATCH_MAX_MS: u64 = 100;
/// See [`Patience::Brief`].
const BRIEF_MS: u64 = 250;
const BRIEF_READS: usize = 3;
/// A request that has not got further for this long waits for slow partitions, too.
const BRIEF_UNTIL_MS: u64 = 1_000;

/// How long a read of several partitions waits for the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Patience {
    /// For [`BRIEF_MS`], and then as long as [`BRIEF_READS`] reads of the home take. So it grows with the round trip and the load.
    Brief,
    /// For [`PROBE_MS`].
    Full,
}

impl Patience {
    pub(super) const fn after(spent_ms: u64) -> Self {
        if spent_ms < BRIEF_UNTIL_MS { Self::Brief } else { Self::Full }
    }
}

impl Router {
    /// Reads several partitions at once. One that fails or is late does not affect the answers of the others.
    pub(super) async fn read_available<R: ReadOperation + Clone>(
        &self,
        partitions: &[MappedPartition],
        read: &R,
        patience: Patience,
    ) -> Vec<Result<R::Reply>> {
        let brief = async {
            self.sleep(if patience == Patience::Brief { BRIEF_MS } else { PROBE_MS }).await;
            let router = Self { is_stale: false, ..self.clone() };
            for _ in 0..BRIEF_READS {
                router.read(self.at_home(), GetSharedCursor([0; 16])).await?;
            }
            Ok(())
        };
        let over = &self.within(PROBE_MS, brief).map(drop).boxed().shared();
        let read_one = |partition: &MappedPartition| {
            let reading = self.read(whole(*partition), read.clone());
            async move {
                tokio::select! {
                    biased;
                    reply = reading => reply,
                    () = over.clone() => Err(ProposeError::NoQuorum { limit_ms: PROBE_MS }),
                }
            }
        };
        join_all(partitions.iter().map(read_one)).await
    }

    /// Reads a partition that is being watched, but gives up as soon as it counts as down.
    pub(super) async fn read_unless_down<R: ReadOperation>(
        &self,
        partition: MappedPartition,
        read: R,
    ) -> Result<R::Reply> {
        let down = async {
            while !self.is_down(partition.space) {
                self.sleep(WATCH_MAX_MS).await;
            }
        };
        tokio::select! {
            biased;
            reply = self.read(whole(partition), read) => reply,
            () = down => Err(ProposeError::NoQuorum { limit_ms: PROBE_MS }),
        }
    }

    /// Whether a partition has been unable to serve for longer than an election takes.
    pub(super) fn is_down(&self, space: SpaceNumber) -> bool {
        self.outage(space).is_some_and(|outage| outage.lasted_ms >= PROBE_MS)
    }

    pub(super) fn outage(&self, space: SpaceNumber) -> Option<Outage> {
        self.state.outages.lock().get(&space).copied()
    }

    pub(super) fn has_long_outage(&self, space: SpaceNumber) -> bool {
        self.outage(space).is_some_and(|outage| outage.lasted_ms > LONG_OUTAGE_MS)
    }

    /// Watches a partition that is paused or unreachable, until it serves again.
    pub(super) fn note_outage(&self, space: SpaceNumber, is_paused: bool) {
        match self.state.outages.lock().entry(space) {
            std::collections::btree_map::Entry::Occupied(_) => return,
            std::collections::btree_map::Entry::Vacant(entry) => entry.insert(Outage { lasted_ms: 0, is_paused }),
        };
        let (inner, home, mut since_ms) = (&self.node.inner, self.home, self.now_ms());
        let (node, tasks, state) = (Arc::downgrade(inner), Arc::clone(&inner.tasks), Arc::clone(&self.state));
        inner.running.push(inner.tasks.spawn(Box::pin(async move {
            while let Some(inner) = node.upgrade() {
                let Some(outage) = Node { inner }.router(home).examine(space, &mut since_ms).await else { break };
                state.outages.lock().insert(space, outage);
                tasks.sleep(Duration::from_millis((outage.lasted_ms / 8).clamp(2, WATCH_MAX_MS))).await;
            }
            state.outages.lock().remove(&space);
        })));
    }

    /// Whether this node reaches no majority at all: not that of the cluster, of the home, or of any partition.
    async fn is_cut_off(&self) -> bool {
        let cluster = async { self.node.inner.catalogue.read(|_| ()).await.is_ok() }.boxed();
        let partitions = self.state.known_map().map(|map| all(&map)).unwrap_or_default();
        let spaces = [self.home].into_iter().chain(partitions.into_iter().map(|partition| partition.space));
        let ask = |space| {
            Box::pin(async move {
                // If the catalogue answers in this time, these reads are never sent.
                self.sleep(BRIEF_MS).await;
                self.read((space, Expectation::Any), GetPartition).await.is_ok()
            }) as BoxFuture<'_, bool>
        };
        let asking: FuturesUnordered<_> = spaces.map(ask).chain([cluster]).collect();
        let reaches_one = async { Ok(asking.any(std::future::ready).await) };
        self.within(PROBE_MS, reaches_one).await != Ok(true) || bugs::is_on(Bug::PartitionsNeedHome)
    }

    /// `None` if the partition serves, or is gone.
    async fn examine(&self, space: SpaceNumber, since_ms: &mut u64) -> Option<Outage> {
        let is_paused = match self.within(PROBE_MS, self.read((space, Expectation::Any), GetPartition)).await {
            Ok(view) => view.pause.map(|_| true)?,
            Err(ProposeError::Refused(_)) => return None,
            Err(_) => false,
        };
        // If this node is cut off, the partition may be serving others.
        // It cannot say that its values have moved, so the map is read, too.
        if !is_paused && join(self.is_cut_off(), self.refresh_map(false)).await.0 {
            *since_ms = self.now_ms();
        }
        Some(Outage { lasted_ms: self.now_ms() - *since_ms, is_paused })
    }
}
