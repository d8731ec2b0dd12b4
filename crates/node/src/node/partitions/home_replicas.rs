//! Keeps partitions in service while the home has no majority. Routing needs two facts of the home, and any of its replicas has them:
//! a map, which may be old because partitions check it, and the records from before the partitioning, to which none is added.

use std::{pin::pin, sync::Arc};

use futures_util::{
    FutureExt as _,
    future::{BoxFuture, join_all, select_ok},
};
use willow_core::{
    ReadOperation, RequestId,
    partition::{GetPartition, Locate, Location, PartitionMap, RoutedRead},
};
use willow_model::bugs::{self, Bug};

use super::router::{Result, Router};
use crate::{NodeId, ProposeError, group::destination::Destination, net::wire::SpaceRead};

/// How long the leader of the home has to answer alone, and then how long its replicas have for a map.
const REPLICAS_AFTER_MS: u64 = 250;

/// The home on one node. Its later answers never show an older state.
struct Replica<'a> {
    router: &'a Router,
    group: Destination,
    node: NodeId,
}

impl Replica<'_> {
    async fn read<R: ReadOperation>(&self, read: R) -> Option<R::Reply> {
        let (space, expects) = self.router.at_home();
        let read = RoutedRead { expects, read: Box::new(read.into()), page: None, totals: Vec::new() }.into();
        let reply = self.group.read_replica(self.node, SpaceRead { space, read, seed: 0, is_stale: true }).await?;
        R::reply(*RoutedRead::reply(reply)?.reply)
    }

    async fn map(&self) -> Option<PartitionMap> {
        Some(self.read(GetPartition).await?.partitioning?.map)
    }

    /// Whether it proves that the home has no record of this request from before the partitioning.
    async fn rules_out(&self, request: RequestId) -> bool {
        self.map().await.is_some_and(|map| map.old_requests_until_ms < u64::MAX)
            && self
                .read(Locate { request: Some(request), ..Locate::default() })
                .await
                .is_some_and(|it| it != Location::Here)
    }
}

impl Router {
    async fn home_replicas(&self) -> Vec<Replica<'_>> {
        let inner = &self.node.inner;
        let group = inner.space_destination(inner.group_of(self.home)).await.ok();
        let Some(group) = group.filter(|_| !bugs::is_on(Bug::PartitionsNeedHome)) else { return Vec::new() };
        group.replicas(inner.id).into_iter().map(|node| Replica { router: self, group: group.clone(), node }).collect()
    }

    /// Whether the home has answered this request before the space was partitioned.
    pub(super) async fn is_old_request(&self, request: RequestId) -> Result<bool> {
        let ruled_out = async {
            let replicas = self.home_replicas().await;
            let ask = |it| async move { Replica::rules_out(it, request).await.then_some(()).ok_or(()) }.boxed();
            (!replicas.is_empty() && select_ok(replicas.iter().map(ask)).await.is_ok()).then_some(false)
        };
        self.ask_home_or(self.is_recorded_at_home(Some(request)).boxed(), ruled_out.boxed()).await
    }

    /// The answer of the home's leader. If that is late, one from `elsewhere` will do.
    pub(super) async fn ask_home_or<T>(
        &self,
        mut at_leader: BoxFuture<'_, Result<T>>,
        elsewhere: BoxFuture<'_, Option<T>>,
    ) -> Result<T> {
        let mut elsewhere = pin!(self.sleep(REPLICAS_AFTER_MS).then(|()| elsewhere));
        tokio::select! {
            biased;
            answer = &mut at_leader => match answer {
                Err(error @ ProposeError::Unavailable(_)) => elsewhere.await.ok_or(error),
                answer => answer,
            },
            other = &mut elsewhere => if let Some(answer) = other { Ok(answer) } else { at_leader.await },
        }
    }

    /// Notes a recent map, without waiting for an election.
    pub(super) async fn refresh_map(&self, is_stale: bool) {
        if self.within(REPLICAS_AFTER_MS, self.read_home(is_stale)).await.is_err() {
            self.read_map_from_replicas().await;
        }
    }

    /// The map for an attempt. Without one, it has to go to the home.
    pub(super) async fn map_for_attempt(&self) -> Option<Arc<PartitionMap>> {
        if self.state.known_map().is_none() {
            Box::pin(self.refresh_map(true)).await;
        }
        self.state.known_map()
    }

    /// Notes the newest map that a replica of the home has.
    async fn read_map_from_replicas(&self) {
        let note = |replica| async move {
            // A space can lose a map that has had no transfer.
            if let Some(map) = Replica::map(&replica).await.filter(|map| map.epoch > 0) {
                self.state.note_map(Some(&map));
            }
        };
        let reading = async { Ok(join_all(self.home_replicas().await.into_iter().map(note)).await) };
        let _some_may_be_down = self.within(REPLICAS_AFTER_MS, reading).await;
    }
}
