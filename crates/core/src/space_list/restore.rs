//! Spaces that come from a backup: all those of a new cluster, or one with its children in a cluster that runs.

use serde::{Deserialize, Serialize};
use willow_model::Revision;

use super::{DEFAULT_NAME, Error, PartitionRole, Past, QueueOfSpace, SpaceList, SpaceRecord, SpaceState, is_name};
use crate::SpaceNumber;

/// A space of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredSpace {
    /// Its number.
    pub space: SpaceNumber,
    /// Its name.
    pub name: Box<str>,
    /// See [`SpaceRecord::made_for`].
    pub made_for: Option<QueueOfSpace>,
    /// See [`SpaceRecord::role`].
    pub role: Option<PartitionRole>,
    /// See [`SpaceRecord::planned`].
    pub planned: Option<PlannedGroup>,
}

/// The Raft group that a space had in the cluster of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedGroup {
    /// The peer address of each node.
    pub peer_addrs: Vec<Box<str>>,
    /// Whether it needs the nodes at these addresses. Otherwise, it needs as many.
    pub is_pinned: bool,
}

impl SpaceList {
    /// A list with spaces that exist already, after a restore.
    pub(crate) fn restored(
        spaces: impl Iterator<Item = RestoredSpace>,
        group: u32,
        last: SpaceNumber,
        revision: Revision,
    ) -> Self {
        let mut list = Self::default();
        let mut past = Past { last, revision };
        for RestoredSpace { space, name, made_for, role, planned } in spaces {
            past.last = past.last.max(space);
            list.spaces.insert(SpaceRecord {
                name,
                space,
                group,
                state: SpaceState::Active,
                after: Revision(0),
                moving_to: None,
                made_for: made_for.map(Box::new),
                role,
                planned: planned.map(Box::new),
            });
        }
        list.past.insert(past);
        list
    }

    /// Checks that a new space can get this name.
    ///
    /// # Errors
    /// If it is taken or not allowed.
    pub fn check_new_name(&self, name: &str) -> Result<(), Error> {
        match self.find(name) {
            _ if !is_name(name) => Err(Error::BadName),
            Some(SpaceRecord { state: SpaceState::Deleting, .. }) => Err(Error::Deleting { name: name.into() }),
            None if name != DEFAULT_NAME => Ok(()),
            _ => Err(Error::AlreadyExists { name: name.into() }),
        }
    }

    /// See [`super::Command::Restore`].
    pub(super) fn add_restored(
        &mut self,
        name: Box<str>,
        group: u32,
        made_for: Option<QueueOfSpace>,
        role: Option<PartitionRole>,
    ) -> Result<SpaceRecord, Error> {
        let home = if let Some(PartitionRole::Partition { home, .. }) = role { Some(home) } else { None };
        // A child that came after the deletion of its parent would stay for ever.
        let parent = home.or_else(|| Some(made_for.as_ref()?.space));
        if parent.is_some_and(|parent| !self.get(parent).is_some_and(SpaceRecord::is_being_restored)) {
            return Err(Error::Deleting { name });
        }
        if home.is_none() {
            self.check_new_name(&name)?;
        }
        let record = SpaceRecord { made_for: made_for.map(Box::new), ..self.add(name, group, role)? };
        self.spaces.replace(record.clone());
        Ok(record)
    }

    /// The partitions and isolated queues of a restored space become usable in the same step as it.
    pub(super) fn activate_restored_children(&mut self, parent: SpaceNumber) {
        let is_child = |record: &SpaceRecord| record.parent() == Some(parent) && record.is_being_restored();
        let children = self.spaces.iter().filter(|(_, record)| is_child(record));
        for slot in children.map(|(slot, _)| slot).collect::<Vec<_>>() {
            self.spaces.get_mut(slot).into_iter().for_each(|record| record.state = SpaceState::Active);
        }
    }
}
