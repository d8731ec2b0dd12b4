//! Gives the parts of a restored space their names, numbers, groups and nodes.

use futures_util::future::join_all;
use willow_core::catalogue::{NodeRecord, zones};
use willow_core::snapshot::backup::Renumbering;
use willow_core::space_list::{self, PartitionRole, QueueOfSpace, SpaceList, SpaceRecord};
use willow_core::{Feature, SpaceNumber};

use super::{Inner, Mark};
use crate::backup::chosen_space::ChosenSpace;
use crate::backup::placement::{Place, Placer, list};
use crate::{BackupSpace, NodeId, RestoreSpaceError};

/// The spaces of a restore. The catalogue has them, and their groups have no data yet.
pub(super) struct Plan {
    /// The space that was chosen.
    pub(super) parent: SpaceRecord,
    /// That one and its children, in the order of the backup.
    pub(super) parts: Vec<(SpaceRecord, Place)>,
    pub(super) numbers: Renumbering,
    /// See [`super::Restored::notes`].
    pub(super) notes: Vec<String>,
}

impl Inner {
    /// The groups are removed again when `marks` is dropped before the space is active.
    pub(super) async fn plan_restore<'a>(
        &'a self,
        chosen: &ChosenSpace,
        name: &str,
        marks: &mut Vec<Mark<'a>>,
    ) -> Result<Plan, RestoreSpaceError> {
        let ChosenSpace { contents, parent: old_parent, .. } = chosen;
        let is_plain = contents.spaces.len() == 1 && old_parent.role.is_none();
        if !is_plain {
            self.wait_for_version(Feature::RestoredPlacement.since()).await;
        }
        let is_same_cluster = contents.cluster == format!("{:032x}", self.peers.cluster());
        let mut placer = Placer { usable: self.nodes_that_answer().await, is_same_cluster };
        let (group, mark) = self.add_marked_group(contents.last_waiter).await?;
        marks.push(mark);
        let create = match is_plain {
            true => space_list::Command::Create { name: name.into(), group },
            false => space_list::Command::Restore { name: name.into(), group, made_for: None, role: old_parent.role },
        };
        let parent = self.change_spaces(create, None).await?;
        let (mut parts, mut numbers) = (Vec::new(), Renumbering::default());
        let mut notes: Vec<String> = contents.loss_warning().into_iter().collect();
        notes.extend(old_parent.made_for.as_ref().map(|of| {
            format!(
                "{name} held the isolated queue {queue} of another space, which does not get it back: clients must use the space \
                 {name}. To have the queue in its old space, restore that space, or only the items with `--queue {queue}`",
                queue = of.queue
            )
        }));
        if is_same_cluster {
            numbers.nodes.extend(placer.usable.iter().map(|record| (record.node, record.node)));
        }
        for old in &contents.spaces {
            let record = if old.number == old_parent.number {
                parent.clone()
            } else {
                let (group, mark) = self.add_marked_group(contents.last_waiter).await?;
                marks.push(mark);
                let keeps_name = name == old_parent.name;
                let create = self.catalogue.read(|it| child(it.space_list(), old, &parent, group, keeps_name)).await?;
                self.change_spaces(create, None).await?
            };
            let old_nodes = old.placement.iter().flat_map(|placement| &placement.nodes);
            numbers.nodes.extend(old_nodes.filter_map(|(node, addr)| Some((*node, placer.successor(*node, addr)?))));
            numbers.spaces.insert(SpaceNumber(old.number), record.space);
            let shared_replicas = self.data.consensus.membership().voters.len();
            let replicas = record.partition_of().map_or(shared_replicas, |_| shared_replicas.min(zones::REPLICAS));
            let (place, change) = placer.place(old.placement.as_ref(), replicas);
            notes.extend(change.map(|change| format!("{} {change}", record.name)));
            if let Some(queue) = record.made_for.as_ref().filter(|_| *record.name != *old.name) {
                notes.push(format!("the isolated queue {} is in the space {}", queue.queue, record.name));
            }
            if old.placement.is_none() && record.space == parent.space {
                let nodes = list(&place.nodes);
                notes.push(format!("{name} is not in the shared group, but has one of its own, on nodes {nodes}"));
            }
            parts.push((record, place));
        }
        Ok(Plan { parent, parts, numbers, notes })
    }

    /// The active nodes that answer. The one with the fewest groups comes first.
    async fn nodes_that_answer(&self) -> Vec<NodeRecord> {
        let asking = self.placement().nodes.into_iter().map(|record| async move {
            self.report_of(NodeId(record.node)).await.ok().map(|_report| NodeRecord { is_away: false, ..record })
        });
        join_all(asking).await.into_iter().flatten().collect()
    }
}

/// The command that adds a partition, or the space of an isolated queue. With `keeps_name`, that one gets its old name if it is free.
fn child(
    list: &SpaceList,
    old: &BackupSpace,
    parent: &SpaceRecord,
    group: u32,
    keeps_name: bool,
) -> space_list::Command {
    if let Some(PartitionRole::Partition { index, .. }) = old.role {
        let role = Some(PartitionRole::Partition { home: parent.space, index });
        let name = format!("{}/{index}", parent.name).into();
        return space_list::Command::Restore { name, group, made_for: None, role };
    }
    let names = keeps_name.then(|| old.name.clone()).into_iter().chain([format!("{}.{}", parent.name, old.name)]);
    let mut free = names.filter(|name| list.check_new_name(name).is_ok());
    let name = free.next().unwrap_or_else(|| format!("queue.{group}")).into();
    let made_for = old.made_for.as_ref().map(|of| QueueOfSpace { space: parent.space, queue: of.queue.clone() });
    space_list::Command::Restore { name, group, made_for, role: None }
}
