//! Which Raft group has which space. The lists of spaces and of groups belong to the catalogue, and these changes affect
//! both.
//!
//! ```text
//!  isolate ─► the group is founding, the space is moving to it ── its first leader reports ──► the group has the space
//!             the same for a queue, which gets a new space
//!  delete  ─► … ─► the space is gone ─► its own group is gone, too
//! ```

use willow_model::{Id, Revision};

use crate::types::partition::PartitionError;
use crate::{
    Feature, Outcome, Refusal, Reply, Space, SpaceNumber,
    catalogue::{CreateGroup, FIRST_GROUP, GroupCommand, GroupError, GroupOrigin, GroupRecord, GroupState},
    scrub::Scrubs,
    space_list::{self, DEFAULT_NAME, IsolateQueue, SpaceRecord, SpaceState},
};

impl Space {
    pub(crate) fn change_spaces(&mut self, command: space_list::Command) -> Reply {
        match command {
            space_list::Command::Isolate { name, nodes } => self.isolate(name, nodes),
            space_list::Command::IsolateQueue(isolate) => self.isolate_queue(isolate),
            space_list::Command::Forget { space, .. } => {
                let group = self.space_list.get(space).map(|record| record.group);
                let reply = self.change_list(command);
                if let Some(group) = group.filter(|_| self.space_list.get(space).is_none()) {
                    self.remove_if_empty(group);
                    self.mark_scrub(|scrubs, now_ms| scrubs.request_for_deleted(space, now_ms));
                }
                reply
            }
            space_list::Command::Scrub { space, is_urgent } => {
                let all = self.space_list.iter().map(|record| record.space).chain([SpaceNumber::DEFAULT]);
                let chosen: Vec<_> = all.filter(|other| space.is_none_or(|space| space == *other)).collect();
                self.mark_scrub(|scrubs, now_ms| scrubs.request(chosen, is_urgent, now_ms));
                Ok(Outcome::Done)
            }
            space_list::Command::Delete { .. } => {
                let reply = self.change_list(command);
                if let Ok(Outcome::Space(record)) = &reply {
                    self.space_list.delete_children_of(record.space);
                }
                reply
            }
            command => self.change_list(command),
        }
    }

    pub(crate) fn change_groups(&mut self, command: GroupCommand) -> Result<GroupRecord, GroupError> {
        let is_removal = matches!(command, GroupCommand::Remove { .. } | GroupCommand::Replace { .. });
        let replaced = match command {
            GroupCommand::Replace { group, .. } => Some(group),
            // The node that cleans up after an interrupted restart may not have seen its last command.
            GroupCommand::Remove { group }
                if self.cx.has(Feature::RestartedGroups) && self.space_list.iter().any(|it| it.group == group) =>
            {
                return self.catalogue.group(group).cloned().ok_or(GroupError::NoSuchGroup { group });
            }
            _ => None,
        };
        let group = self.catalogue.apply_group(command)?;
        if let Some(old) = replaced {
            let names: Vec<_> = self.space_list.iter().filter(|it| it.group == old).map(|it| it.name.clone()).collect();
            for name in names {
                self.space_list.change(&name, |record| record.group = group.group);
            }
        }
        if is_removal {
            self.mark_scrub(|scrubs, now_ms| scrubs.request([], false, now_ms));
        }
        if let GroupRecord { origin: GroupOrigin::Space(space), state: GroupState::Active, group, .. } = &group {
            self.has_arrived(*space, *group);
        }
        Ok(group)
    }

    fn mark_scrub(&mut self, mark: impl FnOnce(&mut Scrubs, u64)) {
        let now_ms = self.cx.now_ms;
        if self.cx.has(Feature::Scrubs) {
            self.space_list.change_scrubs(|scrubs| mark(scrubs, now_ms));
        }
    }

    fn isolate(&mut self, name: Box<str>, nodes: Vec<u64>) -> Reply {
        let record = match self.space_list.find(&name) {
            None if &*name == DEFAULT_NAME => return Err(space_list::Error::DefaultStays.into()),
            None => return Err(space_list::Error::NoSuchSpace { name }.into()),
            Some(SpaceRecord { state: SpaceState::Creating, moving_to: None, .. }) => {
                return Err(space_list::Error::Creating { name }.into());
            }
            Some(SpaceRecord { state: SpaceState::Deleting, .. }) => {
                return Err(space_list::Error::Deleting { name }.into());
            }
            Some(record) if self.loses_queue(record.space) => {
                return Err(space_list::Error::LosesQueue { name }.into());
            }
            Some(record) => record.clone(),
        };
        let own_group = record.moving_to.or_else(|| (record.group >= FIRST_GROUP).then_some(record.group));
        if let Some(group) = own_group {
            // Without nodes, it stays where it is, but may move to others that have less load.
            let pin = !nodes.is_empty();
            let current = || self.catalogue.group(group).map_or_else(Vec::new, |record| record.nodes.clone());
            let nodes = if pin { nodes } else { current() };
            self.catalogue.apply_group(GroupCommand::Place { group, nodes, pin })?;
            return Ok(Outcome::Space(record));
        }
        let group = self.found_group(record.space, nodes)?;
        self.space_list.change(&name, |record| (record.moving_to, record.planned) = (Some(group), None));
        Ok(Outcome::Space(SpaceRecord { moving_to: Some(group), planned: None, ..record }))
    }

    /// Adds a group that starts with this space.
    fn found_group(&mut self, space: SpaceNumber, nodes: Vec<u64>) -> Result<u32, GroupError> {
        let pin = !nodes.is_empty();
        let nodes = if pin { nodes } else { self.catalogue.nodes_for_group() };
        // The space identifies the request, so there is no need for a key.
        let create = CreateGroup { key: 0, nodes, origin: GroupOrigin::Space(space), pin };
        Ok(self.catalogue.add_group(create)?.group)
    }

    fn isolate_queue(&mut self, IsolateQueue { queue, name, nodes }: IsolateQueue) -> Reply {
        let is_same = |record: &&SpaceRecord| record.made_for.as_deref() == Some(&queue);
        let known = self.space_list.iter().find(is_same).map(|record| record.name.clone());
        if let Some(name) = known {
            return self.isolate(name, nodes);
        }
        let first_group = match self.space_list.get(queue.space) {
            None if queue.space == SpaceNumber::DEFAULT => FIRST_GROUP - 1,
            None => return Err(Refusal::NoSuchSpace),
            Some(SpaceRecord { name, state: SpaceState::Creating, .. }) => {
                return Err(space_list::Error::Creating { name: name.clone() }.into());
            }
            Some(SpaceRecord { name, state: SpaceState::Deleting, .. }) => {
                return Err(space_list::Error::Deleting { name: name.clone() }.into());
            }
            Some(record) if record.role.is_some() => {
                return Err(PartitionError::inexact(
                    "isolated queues",
                    "isolate a value with `willow space isolate --where`",
                )
                .into());
            }
            Some(record) if record.group >= FIRST_GROUP || record.moving_to.is_some() => {
                return Err(space_list::Error::IsIsolated { name: record.name.clone() }.into());
            }
            Some(record) => record.group,
        };
        let SpaceRecord { space, .. } = self.space_list.create(name.clone(), first_group)?;
        let group = self.found_group(space, nodes).inspect_err(|_| self.space_list.remove(&name))?;
        let record = self.space_list.change(&name, |record| {
            (record.moving_to, record.made_for) = (Some(group), Some(Box::new(queue)));
            record.clone()
        });
        record.map(Outcome::Space).ok_or(Refusal::NoSuchSpace)
    }

    /// Whether a queue is just leaving the space.
    fn loses_queue(&self, space: SpaceNumber) -> bool {
        self.space_list.iter().any(|record| record.moving_to.is_some() && record.queue_from() == Some(space))
    }

    /// The group of the space has a leader, so a majority of its members has the space on disk.
    fn has_arrived(&mut self, space: SpaceNumber, group: u32) {
        let moving = self.space_list.get(space).filter(|record| record.moving_to == Some(group));
        let Some(name) = moving.map(|record| record.name.clone()) else { return };
        self.space_list.change(&name, |record| {
            (record.group, record.moving_to) = (group, None);
            if record.state == SpaceState::Creating {
                record.state = SpaceState::Active;
            }
        });
    }

    /// Removes a group that has no space any more.
    fn remove_if_empty(&mut self, group: u32) {
        let is_used = self.space_list.iter().any(|record| record.group == group || record.moving_to == Some(group));
        if group >= FIRST_GROUP && !is_used {
            // If there is no such group, there is nothing to remove.
            let _removed = self.catalogue.apply_group(GroupCommand::Remove { group });
        }
    }

    fn change_list(&mut self, command: space_list::Command) -> Reply {
        Ok(self.space_list.apply(command)?.map_or(Outcome::Done, Outcome::Space))
    }

    /// The space to which a queue had moved is gone.
    pub(crate) fn free_queue_name(&mut self, queue: Id, moved_to: SpaceNumber, after: Revision) {
        self.cx.revision = self.cx.revision.max(after.0);
        self.queues.free_name(queue, moved_to, &mut self.cx);
    }
}
