//! Makes the partitions of a space look like one space. docs/internals/partitions.md explains the design.
//!
//! ```text
//!  command ─► `commands` ─► one value │ `batches`: each value │ `dequeue`: any partition │ `definitions`: the home, then all
//!  read    ─► `reads`    ─► one value │ `pages`: as shards │ `sums`: added up │ `waits`: the first with news
//!  leader of group 1 ─► `scaling` and `transfer` move values, `lender` lends the capacity of global limits
//! ```

mod admin;
mod allocation;
mod batches;
mod checks;
mod commands;
mod definitions;
mod dequeue;
mod exchange;
mod global_limits;
mod gone_callers;
mod home_replicas;
mod lender;
mod locate;
mod lost;
mod outages;
mod pages;
pub(super) mod phase;
mod reads;
mod repeats;
mod returning_workers;
mod router;
mod rule_lookup;
mod scaling;
mod sessions;
mod startable;
mod sums;
#[cfg(test)]
#[cfg(feature = "sim")]
mod tests;
mod transfer;
mod waits;
mod why;

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use futures_util::future::{BoxFuture, join};
use parking_lot::RwLock;
use willow_core::{
    CallId, Command, ReadReply, Refusal, Request, RequestId, SpaceNumber,
    partition::ValueHash,
    space_list::{PartitionRole, SpaceList, SpaceState},
};

use super::{Inner, Node, groups};
use crate::{
    ProposeError, ReadError,
    net::wire::SpaceRead,
    write::{
        caller::Caller,
        pending_outcome::{PendingOutcome, Proposed},
    },
};
pub use admin::{PartitionPlace, Partitions};
use router::{Call, Router, RoutingState};

/// How often the upkeep of a space looks for work, in ms. It only reads this node's replica of the home.
const UPKEEP_MS: u64 = 100;

/// The spaces that the catalogue marks as partitioned.
#[derive(Debug, Default)]
pub(super) struct PartitionedSpaces {
    spaces: RwLock<BTreeMap<SpaceNumber, Arc<RoutingState>>>,
}

impl PartitionedSpaces {
    pub(super) fn follow(&self, list: &SpaceList) {
        let mut spaces = self.spaces.write();
        let homes = list
            .iter()
            .filter(|record| record.role == Some(PartitionRole::Home) && record.state != SpaceState::Deleting);
        *spaces = homes.map(|home| (home.space, spaces.get(&home.space).cloned().unwrap_or_default())).collect();
    }

    fn get(&self, space: SpaceNumber) -> Option<Arc<RoutingState>> {
        if space == SpaceNumber::DEFAULT { None } else { self.spaces.read().get(&space).cloned() }
    }

    /// The spaces that will store what a command adds, as far as this node knows.
    pub(super) fn storing(&self, space: SpaceNumber, command: &Command) -> Option<Vec<SpaceNumber>> {
        let map = self.get(space)?.known_map()?;
        let owner = |key_values| Some(map.owner(ValueHash::of_resource(&map.key, key_values)?).space);
        // An item that is older than the partitions may be in any of them.
        let owners_of_item = |item| match ValueHash::in_id(item) {
            Some(hash) => vec![map.owner(hash).space],
            None => map.partitions.values().map(|partition| partition.space).collect(),
        };
        match command.itself() {
            Command::Queue(willow_core::queue::Command::Enqueue(enqueue)) => {
                enqueue.items.iter().map(|item| owner(&item.key_values)).collect()
            }
            Command::Queue(willow_core::queue::Command::EnqueueMap(enqueue)) => {
                enqueue.items.iter().map(|item| owner(&item.key_values)).collect()
            }
            Command::Queue(willow_core::queue::Command::Settle(settle)) => {
                let large = settle.settlements.iter().filter(|it| it.has_payload());
                Some(large.flat_map(|it| owners_of_item(it.delivered.item)).collect())
            }
            Command::Queue(willow_core::queue::Command::Redrive(redrive)) => {
                Some(owners_of_item(redrive.corrected.as_ref()?.item))
            }
            _ => Some(vec![owner(command.resource()?.1)?]),
        }
    }
}

impl Node {
    /// Whether the requests of a space go through its partition map.
    #[must_use]
    pub fn is_partitioned(&self, space: SpaceNumber) -> bool {
        self.inner.partitioned.get(space).is_some()
    }

    /// Whether a filter allows only one value of the key by which a space is partitioned.
    #[must_use]
    pub fn names_one_value(&self, space: SpaceNumber, filter: &willow_query::Filter) -> bool {
        let map = self.inner.partitioned.get(space).and_then(|state| state.known_map());
        map.and_then(|map| ValueHash::allowed_by(&map.key, filter)).is_some_and(|hashes| hashes.len() == 1)
    }

    fn router(&self, home: SpaceNumber) -> Router {
        Router {
            node: self.clone(),
            home,
            state: self.inner.partitioned.get(home).unwrap_or_default(),
            is_stale: false,
            totals: Vec::new(),
        }
    }

    pub(super) fn propose_partitioned(
        &self,
        home: SpaceNumber,
        command: Command,
        request: Option<RequestId>,
        caller: Caller,
    ) -> BoxFuture<'_, Result<Proposed, ProposeError>> {
        let (router, may_wait) = (self.router(home), command.may_wait());
        // A wait finds its position again after a transfer only by the id of its request.
        let unnamed = || Request::unnamed(router.random(), CallId::first(0), command.identity()).id;
        let request = request.or_else(|| command.may_grant().then(unnamed));
        let (call, command) = Call::of(command, request, caller);
        let state = Arc::clone(&call.wait);
        let executing = Box::pin(async move { router.execute(&call, &command).await });
        Box::pin(async move {
            if may_wait {
                return Ok(Proposed::Waiting(PendingOutcome {
                    outcome: executing,
                    tasks: Arc::clone(&self.inner.tasks),
                    state,
                }));
            }
            executing.await.map(|(outcome, receipt)| Proposed::Done(outcome, receipt))
        })
    }

    pub(super) fn read_partitioned(
        &self,
        read: SpaceRead,
    ) -> BoxFuture<'_, Result<Result<ReadReply, Refusal>, ReadError>> {
        Box::pin(async move {
            self.inner.check_in_service()?;
            let router = Router { is_stale: read.is_stale, ..self.router(read.space) };
            router.answer(&read.read).await.map_or_else(groups::not_found, |reply| Ok(Ok(reply)))
        })
    }
}

impl Inner {
    /// If this node leads the first group with data, starts the upkeep of each partitioned space that has none yet.
    pub(super) fn start_partition_upkeep(self: &Arc<Self>) {
        if !self.data.leader.is_this_node() {
            return;
        }
        let restoring: Vec<SpaceNumber> = self.catalogue.replica.blocking_read(|state| {
            state.machine.space_list().iter().filter(|it| it.is_being_restored()).map(|it| it.space).collect()
        });
        for (&home, state) in self.partitioned.spaces.read().iter().filter(|(home, _)| !restoring.contains(home)) {
            let Ok(running) = Arc::clone(&state.upkeep).try_lock_owned() else { continue };
            let node = Arc::downgrade(self);
            self.running.push(self.tasks.spawn(Box::pin(async move {
                join(keep_scaling(&node, home), keep_lending(&node, home)).await;
                drop(running);
            })));
        }
    }
}

/// Waits until this node is in charge of a space. `None` once the node or the space is gone.
async fn in_charge(node: &Weak<Inner>, home: SpaceNumber, mut pause_ms: u64) -> Option<Router> {
    loop {
        let pause = node.upgrade()?.tasks.sleep(std::time::Duration::from_millis(pause_ms));
        pause.await;
        let node = Some(Node { inner: node.upgrade()? })
            .filter(|node| node.is_partitioned(home) && !node.inner.has_diverged())?;
        if node.inner.data.leader.is_this_node() {
            return Some(node.router(home));
        }
        pause_ms = UPKEEP_MS;
    }
}

async fn keep_scaling(node: &Weak<Inner>, home: SpaceNumber) {
    let (mut delays, mut pause_ms) = (scaling::Delays::default(), 0);
    while let Some(router) = in_charge(node, home, pause_ms).await {
        let step = Box::pin(router.scale(&mut delays))
            .await
            .inspect_err(|error| tracing::debug!(space = home.0, %error, "could not scale the space yet"));
        pause_ms = step.ok().flatten().unwrap_or(UPKEEP_MS);
    }
}

async fn keep_lending(node: &Weak<Inner>, home: SpaceNumber) {
    let (mut lender, mut pause_ms) = (lender::Lender::default(), 0);
    while let Some(router) = in_charge(node, home, pause_ms).await {
        let round = Box::pin(lender.round(&router))
            .await
            .inspect_err(|error| tracing::debug!(space = home.0, %error, "could not lend capacity"));
        pause_ms = round.ok().flatten().unwrap_or(UPKEEP_MS);
    }
}
