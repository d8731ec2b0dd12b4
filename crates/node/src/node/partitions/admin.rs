//! What operators see and change of the partitions of a space.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use willow_core::RequestId;
use willow_core::{
    Refusal, SpaceNumber,
    catalogue::{GROUP_NODES, GroupError, GroupState, NodeState},
    partition::{
        CheckPartitioning, Expectation, GetLoad, HOME, HashRange, HomeCommand, MeasureRange, PartitionError,
        PartitionIndex, Partitioning, PlanChange, ValueHash, ValueLoad,
    },
    space_list::{self, SpaceRecord},
};

use super::router::{Call, Part, Result, Router, all};
use crate::{GroupId, Node};

/// Below this size in rows, a value always moves itself.
const SMALL_VALUE_ROWS: u64 = if cfg!(test) { 100 } else { 10_000 };

/// The partitions of a space.
#[derive(Clone, Debug)]
pub struct Partitions {
    /// The map and the plan.
    pub state: Partitioning,
    /// Where each partition of the map is.
    pub places: BTreeMap<PartitionIndex, PartitionPlace>,
    /// Set while values or Raft groups move.
    pub percent_done: Option<u32>,
}

/// Where a partition is.
#[derive(Clone, Debug)]
pub struct PartitionPlace {
    /// Its Raft group.
    pub group: GroupId,
    /// The nodes that store it.
    pub nodes: Vec<u64>,
}

impl Node {
    /// The partitions of a space. `None` if it has none.
    pub fn partitions(&self, home: SpaceNumber, is_stale: bool) -> BoxFuture<'_, Result<Option<Partitions>>> {
        Box::pin(async move {
            let router = self.router(home);
            let state = match router.read_home(is_stale).await {
                Err(crate::ProposeError::Refused(Refusal::NodeTooOld { .. })) => None,
                view => view?.partitioning,
            };
            let Some(state) = state else { return Ok(None) };
            let (records, mut places, mut percents) = (router.partition_records(), BTreeMap::new(), Vec::new());
            for (index, partition) in &state.map.partitions {
                let group = self.inner.group_of(partition.space);
                let everyone = || {
                    self.inner
                        .records()
                        .iter()
                        .filter(|node| node.state != NodeState::Removed)
                        .map(|node| node.node)
                        .collect()
                };
                places.insert(
                    *index,
                    PartitionPlace {
                        group,
                        nodes: self.inner.group_record(group).map_or_else(everyone, |group| group.members.nodes),
                    },
                );
                let has_nodes = |nodes: &Vec<u64>| {
                    self.inner.group_record(group).is_some_and(|group| nodes.is_empty() || group.nodes == *nodes)
                };
                let lacks_group = *index != HOME && router.own_group(&state, *index).is_some_and(|it| !has_nodes(&it));
                let moving =
                    records.iter().find(|(other, _)| other == index).and_then(|(_, record)| self.percent_moved(record));
                percents.push(if lacks_group { 0 } else { moving.unwrap_or(100) });
            }
            let placed = Some(percents.iter().sum::<u32>() / percents.len() as u32).filter(|percent| *percent < 100);
            let finishing = (!state.last_steps.is_empty()).then_some(99);
            Ok(Some(Partitions { percent_done: state.percent_done().or(placed).or(finishing), state: *state, places }))
        })
    }

    /// How far the Raft group of a space is on its way to other nodes. `None` if it is where it should be.
    #[must_use]
    pub fn percent_moved(&self, space: &SpaceRecord) -> Option<u32> {
        let group = self.inner.group_record(GroupId(space.moving_to.unwrap_or(space.group)))?;
        let (wanted, members) = (&group.nodes, &group.members.nodes);
        let common = wanted.iter().filter(|node| members.contains(node)).count();
        (group.state != GroupState::Removed && wanted != members)
            .then(|| (100 * common / (wanted.len() + members.len() - common)) as u32)
    }

    /// Changes the plan of a space. The space follows it in the background. To repeat a change does nothing.
    ///
    /// # Errors
    /// If the space has something that cannot be partitioned, or is still scaling.
    pub fn change_partitions(
        &self,
        home: SpaceNumber,
        mut change: PlanChange,
        request: Option<RequestId>,
    ) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let (inner, router) = (&self.inner, self.router(home));
            // The catalogue of a new cluster may not have its first node yet.
            inner.announce().await;
            inner.wait_for_version(willow_core::Feature::Partitions.since()).await;
            if let PlanChange::Isolate { nodes, .. } = &mut change {
                nodes.sort_unstable();
                nodes.dedup();
                let is_active =
                    |node: &u64| inner.records().iter().any(|it| it.node == *node && it.state == NodeState::Active);
                if nodes.len() > GROUP_NODES || !nodes.iter().all(is_active) {
                    return Err(Refusal::from(GroupError::BadNodes).into());
                }
            }
            let (mut new_key, mut moves_neighbours) = (None, false);
            match (router.read_home(false).await?.partitioning, &change) {
                (None, PlanChange::Resize { key, .. }) => router.prepare(new_key.insert(key.clone())).await?,
                // While values move, a change can only take that back, and must not depend on any partition.
                (Some(state), PlanChange::Isolate { value, .. } | PlanChange::Rejoin(value))
                    if state.percent_done().is_none() =>
                {
                    let hash = ValueHash::of(value.as_ref());
                    moves_neighbours = (matches!(change, PlanChange::Isolate { .. })
                        || router.is_fully_replicated(state.map.owner(hash).space))
                        && router.outweighs_neighbours(&state, hash).await?;
                }
                _ => {}
            }
            let call = Call::default().with_request(request).part(Part::Plan);
            let plan = |moves_neighbours| {
                router.propose(
                    home,
                    None,
                    &call,
                    HomeCommand::Plan { home, change: change.clone(), moves_neighbours }.into(),
                )
            };
            match plan(moves_neighbours).await {
                // The first attempt may have measured other sizes.
                Err(crate::ProposeError::Refused(Refusal::RequestIdReused)) => plan(!moves_neighbours).await?,
                planned => planned?,
            };
            if let Some(key) = new_key {
                router.check_or_abandon(&key).await?;
            }
            // The task that follows the catalogue may not have run yet.
            inner.catalogue.replica.blocking_read(|state| inner.partitioned.follow(state.machine.space_list()));
            inner.start_partition_upkeep();
            Ok(())
        })
    }

    /// The busiest values of each partition.
    pub fn load_by_value(&self, home: SpaceNumber) -> BoxFuture<'_, Result<Vec<(PartitionIndex, ValueLoad)>>> {
        Box::pin(async move {
            let router = self.router(home);
            if router.read_home(false).await?.partitioning.is_none() {
                return Err(PartitionError::not_partitioned().into());
            }
            let mut retries = router.retries();
            loop {
                let map = router.map()?;
                match router.read_each(&all(&map), GetLoad).await {
                    Ok(loads) => {
                        return Ok(map
                            .partitions
                            .keys()
                            .zip(loads)
                            .flat_map(|(index, loads)| loads.into_iter().map(|load| (*index, load)))
                            .collect());
                    }
                    Err(error) => router.recover(error, &mut retries).await?,
                }
            }
        })
    }
}

impl Router {
    /// Checks that the space can be partitioned, and makes all nodes route its requests.
    async fn prepare(&self, key: &willow_model::Key) -> Result<()> {
        let refuse = |why: &str| Err(PartitionError::Unsupported(why.into()).into());
        if self.home == SpaceNumber::DEFAULT {
            return refuse("the space `default` cannot be partitioned; create another space with `--partition-by`");
        }
        let spaces =
            self.node.spaces().await.map_err(|_| crate::ProposeError::Unavailable(crate::Unavailable::NoLeader))?;
        let record = spaces.iter().find(|space| space.space == self.home).ok_or(Refusal::NoSuchSpace)?;
        if record.made_for.is_some() || spaces.iter().any(|space| space.queue_from() == Some(self.home)) {
            return refuse(
                "a space cannot have both partitions and isolated queues; create another space with `--partition-by`",
            );
        }
        self.read(self.at_home(), CheckPartitioning(key.clone())).await?;
        self.node
            .inner
            .change_spaces(space_list::Command::MarkPartitioned { name: record.name.clone() }, None)
            .await
            .map(drop)
    }

    /// Values that are not isolated must never depend on the few nodes that an operator has chosen for another one.
    fn is_fully_replicated(&self, partition: SpaceNumber) -> bool {
        let inner = &self.node.inner;
        inner.group_record(inner.group_of(partition)).is_none_or(|group| inner.placement().is_fully_replicated(&group))
    }

    /// Whether a value has more rows than all others of its hash partition. Those can move in small transfers, and it cannot.
    async fn outweighs_neighbours(&self, state: &Partitioning, hash: ValueHash) -> Result<bool> {
        let Some(neighbours) = state.map.partitions.get(&state.hashed.of(hash)) else { return Ok(false) };
        let measure =
            |space| self.read((space, Expectation::Any), MeasureRange { range: HashRange::of(hash), max_rows: 0 });
        let own = measure(state.map.owner(hash).space).await?.inside;
        Ok(own > SMALL_VALUE_ROWS && own > measure(neighbours.space).await?.outside)
    }
}
