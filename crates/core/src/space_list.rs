//! The spaces of the cluster, by name. The list belongs to the catalogue, so it is empty except in group 0.
//!
//! ```text
//!  create ──► Creating ── its group has it ──► Active ── delete ──► Deleting ── its group has removed it ──► gone
//! ```
//! The list says what we want. The leader of each group adds and removes spaces accordingly. Each step can be repeated.

mod restore;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};

use crate::{
    SpaceNumber,
    catalogue::FIRST_GROUP,
    ids::queue_id,
    limits,
    scrub::Scrubs,
    table::{Row, Table},
};

pub use restore::{PlannedGroup, RestoredSpace};
pub use willow_model::words::SpaceState;

/// The name of the space that always exists. It is not in the list.
pub const DEFAULT_NAME: &str = "default";
/// Most characters in a name.
pub(crate) const NAME_LEN: usize = 64;

/// A change of the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Adds a space.
    Create {
        /// Its name.
        name: Box<str>,
        /// The Raft group that gets it.
        group: u32,
    },
    /// Its group has the space now.
    Activate {
        /// The space.
        space: SpaceNumber,
    },
    /// Gives a space a Raft group of its own, or moves this group to other nodes.
    Isolate {
        /// The name of the space.
        name: Box<str>,
        /// The nodes that should have the group. If there are none, the catalogue chooses them.
        nodes: Vec<u64>,
    },
    /// Gives a queue a space and a Raft group of its own, or moves this group to other nodes.
    IsolateQueue(IsolateQueue),
    /// Marks a space as deleting.
    Delete {
        /// Its name.
        name: Box<str>,
    },
    /// Its group has removed the space.
    Forget {
        /// The space.
        space: SpaceNumber,
        /// The last revision that it had.
        revision: Revision,
    },
    /// Makes all nodes ask a space for its partition map.
    MarkPartitioned {
        /// Its name.
        name: Box<str>,
    },
    /// Adds the hidden space of a partition to the first group with data, unless it exists.
    CreatePartition {
        /// The home.
        home: SpaceNumber,
        /// The index of the partition.
        index: u32,
    },
    /// Makes all nodes remove from their disks what was deleted before: see [`crate::scrub`].
    Scrub {
        /// The space, with its partitions and isolated queues. `None` means all spaces.
        space: Option<SpaceNumber>,
        /// Whether it is due at once.
        is_urgent: bool,
    },
    /// Adds a space of a backup that has partitions or isolated queues, or one of these. [`Command::Activate`] of the parent makes
    /// all of them usable.
    Restore {
        /// Its name.
        name: Box<str>,
        /// The Raft group that gets it.
        group: u32,
        /// See [`SpaceRecord::made_for`].
        made_for: Option<QueueOfSpace>,
        /// See [`SpaceRecord::role`].
        role: Option<PartitionRole>,
    },
}

declare! {
    Command as it;
    since: match it {
        Self::Create { .. }
        | Self::Activate { .. }
        | Self::Isolate { .. }
        | Self::IsolateQueue(_)
        | Self::Delete { .. }
        | Self::Forget { .. } => LogVersion::FIRST,
        Self::MarkPartitioned { .. } | Self::CreatePartition { .. } => Feature::Partitions.since(),
        Self::Scrub { .. } => Feature::Scrubs.since(),
        Self::Restore { .. } => Feature::RestoredPlacement.since(),
    },
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: if matches!(it, Self::Scrub { .. }) { Growth::Frees } else { Growth::Neutral },
    payloads: Payloads::None,
    retry: if matches!(it, Self::Scrub { .. }) { Retry::Always } else { Retry::WithRequestId },
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Nothing,
    if_match: None,
    journal: None,
}

/// Gives a queue a space of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsolateQueue {
    /// The queue.
    pub queue: QueueOfSpace,
    /// The name of the new space.
    pub name: Box<str>,
    /// The nodes that should have the group. If there are none, the catalogue chooses them.
    pub nodes: Vec<u64>,
}

/// Names a queue in a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueOfSpace {
    /// The space.
    pub space: SpaceNumber,
    /// The name of the queue.
    pub queue: Box<str>,
}

impl QueueOfSpace {
    /// The id of the queue.
    #[must_use]
    pub fn id(&self) -> Id {
        queue_id(&self.queue)
    }
}

/// The part of a space in a partitioned space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartitionRole {
    /// It has the name that clients use, and may have a partition map.
    Home,
    /// It is hidden from clients.
    Partition {
        /// The home.
        home: SpaceNumber,
        /// Its index in the map.
        index: u32,
    },
}

/// A space in the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceRecord {
    /// Its name.
    pub name: Box<str>,
    /// Its number.
    pub space: SpaceNumber,
    /// The Raft group that has it.
    pub group: u32,
    /// The new group that it is moving to.
    pub moving_to: Option<u32>,
    /// What happens with it.
    pub state: SpaceState,
    /// Its revisions start after this one.
    pub after: Revision,
    /// The queue for which the space was made, and the space from which the queue came.
    pub made_for: Option<Box<QueueOfSpace>>,
    /// Its part in a partitioned space.
    #[serde(rename = "+16 role")]
    pub role: Option<PartitionRole>,
    /// In a cluster that was created from a backup: the group that it gets back when the nodes for that have joined.
    #[serde(rename = "+22 planned")]
    pub planned: Option<Box<PlannedGroup>>,
}

impl SpaceRecord {
    /// Whether the space is just being restored from a backup. Until this is done, it does not count as one.
    #[must_use]
    pub fn is_being_restored(&self) -> bool {
        let is_created_elsewhere = self.group >= FIRST_GROUP && self.moving_to.is_none();
        self.state == SpaceState::Creating && is_created_elsewhere
    }

    /// The space from which its queue came, if it was made for one. It belongs to that space.
    #[must_use]
    pub fn queue_from(&self) -> Option<SpaceNumber> {
        self.made_for.as_ref().map(|queue| queue.space)
    }

    /// The home, if this is a partition.
    #[must_use]
    pub fn partition_of(&self) -> Option<SpaceNumber> {
        if let Some(PartitionRole::Partition { home, .. }) = self.role { Some(home) } else { None }
    }

    /// The space with which it is deleted and backed up.
    #[must_use]
    pub fn parent(&self) -> Option<SpaceNumber> {
        self.queue_from().or_else(|| self.partition_of())
    }
}

impl Row for SpaceRecord {
    type Key = Box<str>;
    fn key(&self) -> Box<str> {
        self.name.clone()
    }
}

/// What is left of deleted spaces. There is one row at most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Past {
    /// The highest number that was given to a space.
    last: SpaceNumber,
    /// The highest revision of any deleted space.
    revision: Revision,
}

impl Row for Past {
    type Key = ();
    fn key(&self) {}
}

/// Why the list was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// There is a space with this name.
    #[error("there is already a space {name}")]
    AlreadyExists {
        /// The name.
        name: Box<str>,
    },
    /// A space with this name is being deleted.
    #[error("the space {name} is being deleted; retry later")]
    Deleting {
        /// The name.
        name: Box<str>,
    },
    /// There is no space with this name.
    #[error("there is no space {name}")]
    NoSuchSpace {
        /// The name.
        name: Box<str>,
    },
    /// The space `default` cannot be deleted.
    #[error("the space `default` always exists, and cannot be deleted")]
    IsDefault,
    /// The space `default` cannot be isolated.
    #[error("the space `default` cannot be moved; isolate the spaces that need dedicated nodes")]
    DefaultStays,
    /// The space was just created.
    #[error("the space {name} has just been created; try again")]
    Creating {
        /// The name.
        name: Box<str>,
    },
    /// A queue is just leaving the space.
    #[error("a queue of the space {name} is being isolated; retry later")]
    LosesQueue {
        /// The name.
        name: Box<str>,
    },
    /// The space has nodes of its own, so its queues have, too.
    #[error("the space {name} already has dedicated nodes; move the whole space, or create the queue in another one")]
    IsIsolated {
        /// The name.
        name: Box<str>,
    },
    /// The name cannot be a part of a URL.
    #[error(
        "the name of a space must have 1 to {NAME_LEN} characters: letters, digits, `-`, `_` and `.`; it must start \
         with a letter or a digit"
    )]
    BadName,
    /// The limit is [`limits::SPACES`].
    #[error("the cluster has {} spaces and accepts no more; delete some first", limits::SPACES)]
    TooMany,
}

/// All spaces of the cluster except `default`.
#[derive(Debug, Default)]
pub struct SpaceList {
    pub(crate) spaces: Table<SpaceRecord>,
    pub(crate) past: Table<Past>,
    pub(crate) scrubs: Table<Scrubs>,
}

impl SpaceList {
    /// All spaces, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &SpaceRecord> {
        self.spaces.iter().map(|(_, record)| record)
    }

    /// The space with this name.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&SpaceRecord> {
        self.spaces.by_key(&name.into())
    }

    /// Number of spaces in the list.
    #[must_use]
    pub fn len(&self) -> usize {
        self.spaces.len()
    }

    /// Whether there is only the space `default`.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.spaces.is_empty()
    }

    /// Those of these spaces that were deleted. This is certain even if the list is out of date, because a space is in the
    /// list from the moment it gets its number.
    #[must_use]
    pub fn deleted_of(&self, mut spaces: BTreeSet<SpaceNumber>) -> Vec<SpaceNumber> {
        for record in self.iter() {
            spaces.remove(&record.space);
        }
        let last = self.past().last;
        let was_given = |space: &SpaceNumber| *space != SpaceNumber::DEFAULT && *space <= last;
        spaces.into_iter().filter(|space| was_given(space) || *space == SpaceNumber::DELETED).collect()
    }

    /// The new spaces of queues that have moved, by the old space and the id of the queue. Those that are just moving are
    /// still in the old space.
    #[must_use]
    pub fn moved_queues(&self) -> BTreeMap<(SpaceNumber, Id), SpaceNumber> {
        let active = self.iter().filter(|record| record.state == SpaceState::Active);
        let moved = active.filter_map(|record| Some((record.made_for.as_ref()?, record.space)));
        moved.map(|(queue, space)| ((queue.space, queue.id()), space)).collect()
    }

    /// The highest number that was given to a space.
    #[must_use]
    pub fn last_number(&self) -> SpaceNumber {
        self.past().last
    }

    /// The highest revision of any deleted space.
    #[must_use]
    pub fn deleted_revision(&self) -> Revision {
        self.past().revision
    }

    /// The scrubs that were requested, if there are any.
    #[must_use]
    pub fn scrubs(&self) -> Option<&Scrubs> {
        self.scrubs.by_key(&())
    }

    pub(crate) fn change_scrubs(&mut self, change: impl FnOnce(&mut Scrubs)) {
        let slot = self.scrubs.slot(&()).unwrap_or_else(|| self.scrubs.insert(Scrubs::default()));
        self.scrubs.get_mut(slot).map(change);
    }

    /// The space with this number.
    #[must_use]
    pub fn get(&self, space: SpaceNumber) -> Option<&SpaceRecord> {
        self.iter().find(|record| record.space == space)
    }

    pub(crate) fn change<T>(&mut self, name: &str, change: impl FnOnce(&mut SpaceRecord) -> T) -> Option<T> {
        let slot = self.spaces.slot(&name.into())?;
        self.spaces.get_mut(slot).map(change)
    }

    /// Returns the new record, if the command has one. See [`crate::Space::change_spaces`] for what also changes the groups.
    pub(crate) fn apply(&mut self, command: Command) -> Result<Option<SpaceRecord>, Error> {
        let record = match command {
            Command::Isolate { name, .. } | Command::IsolateQueue(IsolateQueue { name, .. }) => {
                self.find(&name).cloned().ok_or(Error::NoSuchSpace { name })?
            }
            Command::Create { name, group } => self.create(name, group)?,
            Command::Restore { name, group, made_for, role } => self.add_restored(name, group, made_for, role)?,
            Command::MarkPartitioned { name } => {
                let mark = |record: &mut SpaceRecord| {
                    record.role.get_or_insert(PartitionRole::Home);
                    record.clone()
                };
                self.change(&name, mark).ok_or(Error::NoSuchSpace { name })?
            }
            Command::CreatePartition { home, index } => {
                let Some(parent) = self.get(home).filter(|home| home.state != SpaceState::Deleting) else {
                    return Ok(None);
                };
                // Clients cannot create a name with a slash.
                let (name, role) = (format!("{}/{index}", parent.name), Some(PartitionRole::Partition { home, index }));
                match self.find(&name).filter(|known| known.role == role) {
                    Some(known) => known.clone(),
                    None => self.add(name.into(), FIRST_GROUP - 1, role)?,
                }
            }
            Command::Activate { space } => {
                let creating = self.iter().find(|record| record.space == space && record.state == SpaceState::Creating);
                let Some(creating) = creating.map(|record| record.name.clone()) else { return Ok(None) };
                self.activate_restored_children(space);
                self.set_state(creating, SpaceState::Active)?
            }
            Command::Delete { name } if &*name == DEFAULT_NAME => return Err(Error::IsDefault),
            Command::Delete { name } => self.set_state(name, SpaceState::Deleting)?,
            Command::Scrub { .. } => return Ok(None),
            Command::Forget { space, revision } => {
                self.forget(space, revision);
                return Ok(None);
            }
        };
        Ok(Some(record))
    }

    pub(crate) fn create(&mut self, name: Box<str>, group: u32) -> Result<SpaceRecord, Error> {
        if !is_name(&name) {
            return Err(Error::BadName);
        }
        self.add(name, group, None)
    }

    fn add(&mut self, name: Box<str>, group: u32, role: Option<PartitionRole>) -> Result<SpaceRecord, Error> {
        match self.find(&name) {
            Some(SpaceRecord { state: SpaceState::Deleting, .. }) => return Err(Error::Deleting { name }),
            Some(_) => return Err(Error::AlreadyExists { name }),
            None if &*name == DEFAULT_NAME => return Err(Error::AlreadyExists { name }),
            None if self.spaces.len() >= limits::SPACES => return Err(Error::TooMany),
            None => {}
        }
        let past = self.past();
        let space = SpaceNumber(past.last.0 + 1);
        self.set_past(Past { last: space, ..past });
        let (state, after) = (SpaceState::Creating, past.revision);
        let (moving_to, made_for, planned) = (None, None, None);
        let record = SpaceRecord { name, space, group, moving_to, state, after, made_for, role, planned };
        self.spaces.insert(record.clone());
        Ok(record)
    }

    /// Marks the partitions of this space and the spaces of its isolated queues as deleting, because they belong to it.
    pub(crate) fn delete_children_of(&mut self, space: SpaceNumber) {
        let queues = self.spaces.iter().filter(|(_, record)| record.parent() == Some(space));
        for slot in queues.map(|(slot, _)| slot).collect::<Vec<_>>() {
            self.spaces.get_mut(slot).into_iter().for_each(|record| record.state = SpaceState::Deleting);
        }
    }

    /// Takes back a creation.
    pub(crate) fn remove(&mut self, name: &str) {
        let slot = self.spaces.slot(&name.into());
        slot.map(|slot| self.spaces.remove(slot));
    }

    fn set_state(&mut self, name: Box<str>, state: SpaceState) -> Result<SpaceRecord, Error> {
        let record = self.spaces.slot(&name).and_then(|slot| self.spaces.get_mut(slot));
        let record = record.ok_or(Error::NoSuchSpace { name })?;
        record.state = state;
        Ok(record.clone())
    }

    fn forget(&mut self, space: SpaceNumber, revision: Revision) {
        let past = self.past();
        self.set_past(Past { revision: past.revision.max(revision), ..past });
        let is_gone = |record: &SpaceRecord| record.space == space && record.state == SpaceState::Deleting;
        let slot = self.spaces.iter().find(|(_, record)| is_gone(record)).map(|(slot, _)| slot);
        if let Some(slot) = slot {
            self.spaces.remove(slot);
        }
    }

    fn past(&self) -> Past {
        self.past.by_key(&()).copied().unwrap_or_default()
    }

    fn set_past(&mut self, past: Past) {
        if let Some(slot) = self.past.slot(&()) {
            self.past.remove(slot);
        }
        self.past.insert(past);
    }
}

/// A name stands in URLs as it is.
fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    name.len() <= NAME_LEN
        && name.bytes().all(is_allowed)
        && name.bytes().next().is_some_and(|first| first.is_ascii_alphanumeric())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(list: &mut SpaceList, name: &str) -> Result<SpaceRecord, Error> {
        list.create(name.into(), 1)
    }

    #[test]
    fn a_number_is_given_once_and_revisions_go_on_after_deleted_spaces() {
        let mut list = SpaceList::default();
        let first = create(&mut list, "a").unwrap();
        assert_eq!((first.space, first.state), (SpaceNumber(1), SpaceState::Creating));
        assert_eq!(create(&mut list, "a"), Err(Error::AlreadyExists { name: "a".into() }));
        list.apply(Command::Activate { space: first.space }).unwrap();
        assert_eq!(list.find("a").map(|record| record.state), Some(SpaceState::Active));

        list.apply(Command::Delete { name: "a".into() }).unwrap();
        assert_eq!(create(&mut list, "a"), Err(Error::Deleting { name: "a".into() }));
        let both = || BTreeSet::from([first.space, SpaceNumber(2)]);
        assert_eq!(list.deleted_of(both()), []);
        for revision in [70, 3] {
            list.apply(Command::Forget { space: first.space, revision: Revision(revision) }).unwrap();
        }
        assert_eq!(list.deleted_of(both()), [first.space], "the other one may be newer than the list");
        let second = create(&mut list, "a").unwrap();
        assert_eq!((second.space, second.after), (SpaceNumber(2), Revision(70)));
        list.apply(Command::Forget { space: second.space, revision: Revision(0) }).unwrap();
        assert!(list.find("a").is_some(), "only a space that is being deleted can be forgotten");
    }

    #[test]
    fn the_space_default_is_always_there() {
        let mut list = SpaceList::default();
        assert_eq!(create(&mut list, "default"), Err(Error::AlreadyExists { name: "default".into() }));
        assert_eq!(list.apply(Command::Delete { name: "default".into() }), Err(Error::IsDefault));
        let missing = Error::NoSuchSpace { name: "x".into() };
        assert_eq!(list.apply(Command::Delete { name: "x".into() }), Err(missing));
    }

    #[test]
    fn names_fit_into_urls_and_spaces_have_a_limit() {
        let mut list = SpaceList::default();
        for name in ["", "-", ".hidden", "a/b", "a b", "ä", &"x".repeat(NAME_LEN + 1)] {
            assert_eq!(create(&mut list, name), Err(Error::BadName), "{name}");
        }
        for number in 0..limits::SPACES {
            create(&mut list, &format!("Team_{number}.x-y")).unwrap();
        }
        assert_eq!(create(&mut list, "more"), Err(Error::TooMany));
    }
}
