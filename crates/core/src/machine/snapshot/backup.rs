//! Backups: a sequence of spaces, out of the snapshots of several groups, and the new cluster that starts with them.
//!
//! ```text
//!  snapshots                                  backup                     first snapshot of a new cluster
//!  group 1: Machine, rows, Space a, rows ─┐
//!                                         ├─► Space default, rows ─────► Machine, rows,
//!  group 5: Machine,       Space b, rows ─┘   Space a, rows, Space b, …  Space a, rows, Space b, …
//! ```
//! **Ids of waits.** Group N gives out ids from N · 2^48 on, and a space only ever moves to a new group, which has a greater
//! number (see [`crate::machine::detach`]). So `last_waiter` of a group is at least as great as all ids in its spaces. The new
//! cluster continues after the greatest one of all groups. Its own new groups get numbers after those of the old groups: see
//! [`NewCluster::catalogue`]. So no id is given out twice.

mod renumber;

use serde::{Deserialize, Serialize};
use willow_model::Revision;

use super::{Chunk, Error, MachineHeader, PAYLOAD, ROWS, Restore, decode, encode};
use crate::{
    LogVersion, Machine, Space, SpaceNumber,
    access::AccessControl,
    catalogue::{Catalogue, FIRST_GROUP},
    command::Initialize,
    space::{Cluster, SpaceHeader},
    space_list::{DEFAULT_NAME, RestoredSpace, SpaceList},
    table::EncodedRow,
};

pub use renumber::{Gaps, Renumbering};

/// Tables that belong to the group, and not to its space `default`. For example, they list the spaces that have moved.
const TABLES_OF_GROUP: [u8; 9] = [2, 4, 5, 6, 7, 50, 51, 52, 53];
/// The ids of the waits of a group start with the number of the group, before this many bits.
const WAITER_BITS: u32 = 48;

/// What all spaces of a snapshot have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupFacts {
    /// The time of the last entry in the snapshot, in ms since the Unix epoch.
    pub time_ms: u64,
    /// The version of the log.
    pub log_version: LogVersion,
    /// The newest id of a wait.
    pub last_waiter: u64,
}

/// The start of a space in a backup. Its rows follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpaceStart {
    /// The number of the space.
    pub space: SpaceNumber,
    /// Its name.
    pub name: Box<str>,
    /// Its latest revision.
    pub revision: Revision,
}

/// Replaces the first chunk of a snapshot by the start of the space `default`, as it stands in a backup.
///
/// # Errors
/// If `first` is not a first chunk.
pub fn split_first(first: &[u8]) -> Result<(GroupFacts, Vec<u8>), Error> {
    let (layout, Chunk::Machine(machine, default)) = decode(first)? else { return Err(Error::Header) };
    let MachineHeader { version: log_version, last_waiter, .. } = machine;
    let facts = GroupFacts { time_ms: default.now_ms, log_version, last_waiter };
    Ok((facts, encode(layout, &Chunk::Space(SpaceNumber::DEFAULT, DEFAULT_NAME.into(), default))))
}

/// Which space starts with this chunk. `None` if the chunk has rows or a payload of the last one.
///
/// # Errors
/// If it is damaged.
pub fn space_start(chunk: &[u8]) -> Result<Option<SpaceStart>, Error> {
    if is_rows(chunk) || chunk.get(1) == Some(&PAYLOAD) {
        return Ok(None);
    }
    let (_, Chunk::Space(space, name, header)) = decode(chunk)? else { return Err(Error::Header) };
    Ok(Some(SpaceStart { space, name, revision: Revision(header.revision) }))
}

/// Checks that this program can read everything in a chunk of a backup.
///
/// # Errors
/// If it cannot.
pub fn check(chunk: &[u8]) -> Result<(), Error> {
    let (layout, chunk) = decode(chunk)?;
    let (number, rows) = match chunk {
        Chunk::Rows(table, rows) => (table, rows),
        Chunk::Space(..) | Chunk::Payload(_) => return Ok(()),
        Chunk::Machine(..) | Chunk::Cleared(..) | Chunk::Headers(..) => return Err(Error::Header),
    };
    let mut space = Space::default();
    let tables = space.tables();
    let (_, table) = tables.iter().find(|(tag, _)| *tag == number).ok_or(Error::NoSuchTable(number))?;
    rows.iter()
        .try_for_each(|(slot, bytes)| table.check(EncodedRow { slot: *slot, bytes, layout }))
        .map_err(|source| Error::Row { table: number, source })
}

/// Whether the chunk has rows that belong to the group, and to none of its spaces. They must not be in a backup.
#[must_use]
pub fn is_of_group(chunk: &[u8]) -> bool {
    is_rows(chunk) && chunk.get(2).is_some_and(|table| TABLES_OF_GROUP.contains(table))
}

fn is_rows(chunk: &[u8]) -> bool {
    chunk.get(1) == Some(&ROWS)
}

impl Machine {
    /// The highest revision of all spaces, including removed ones.
    #[must_use]
    pub fn highest_revision(&self) -> Revision {
        let others = self.others.values().map(|other| other.space.revision());
        others.fold(self.default.revision().max(self.removed_revision), Revision::max)
    }
}

/// A new cluster that starts with spaces of a backup.
#[derive(Clone, Copy, Debug)]
pub struct NewCluster {
    cluster: Cluster,
    log_version: LogVersion,
    last_waiter: u64,
    revision: u64,
}

impl NewCluster {
    /// `log_version` and `last_waiter` are the greatest of all groups in the backup. All spaces, including later ones,
    /// continue after `revision`. The new cluster does not accept page tokens of the old one.
    ///
    /// # Errors
    /// If this program cannot follow a log of this version.
    pub fn new(to: &Initialize, log_version: LogVersion, last_waiter: u64, revision: Revision) -> Result<Self, Error> {
        LogVersion::NEWEST.check_version(log_version)?;
        let cluster = Cluster { id: to.cluster, secret: to.secret };
        Ok(Self { cluster, log_version, last_waiter, revision: revision.0 })
    }

    /// Turns a chunk of the backup into one of the snapshot. The space `default` must come first.
    ///
    /// # Errors
    /// If the chunk is damaged.
    pub fn convert(&self, chunk: Vec<u8>) -> Result<Vec<u8>, Error> {
        if is_rows(&chunk) {
            return Ok(chunk);
        }
        let (layout, Chunk::Space(space, name, header)) = decode(&chunk)? else { return Err(Error::Header) };
        let header = header.after_restore(Revision(self.revision), self.log_version);
        Ok(match space {
            SpaceNumber::DEFAULT => self.first_chunk(header),
            _ => encode(layout, &Chunk::Space(space, name, header)),
        })
    }

    /// The first chunk of the snapshot if the backup does not have the space `default`. It is empty then.
    #[must_use]
    pub fn empty_default(&self, now_ms: u64) -> Vec<u8> {
        self.first_chunk(SpaceHeader { now_ms, clock_ms: now_ms, revision: self.revision, ..SpaceHeader::default() })
    }

    fn first_chunk(&self, default: SpaceHeader) -> Vec<u8> {
        let machine = MachineHeader {
            version: self.log_version,
            cluster: self.cluster,
            last_waiter: self.last_waiter,
            // No caller is there any more. So the waits of all spaces have to be set aside.
            changing_leader: Some(SpaceNumber::DEFAULT),
            removed_revision: self.revision,
        };
        encode(self.log_version.layout(), &Chunk::Machine(machine, default))
    }

    /// The machine of group 0. All spaces are in `group`. `last` is the highest number that the old cluster gave to a space.
    #[must_use]
    pub fn catalogue(
        &self,
        spaces: impl Iterator<Item = RestoredSpace>,
        group: u32,
        last: SpaceNumber,
        access: AccessControl,
    ) -> Machine {
        let others = spaces.filter(|restored| restored.space != SpaceNumber::DEFAULT);
        let space_list = SpaceList::restored(others, group, last, Revision(self.revision));
        let mut catalogue = Catalogue::default();
        let last_group = u32::try_from(self.last_waiter >> WAITER_BITS).unwrap_or(u32::MAX);
        if last_group >= FIRST_GROUP {
            catalogue.begin_after(last_group, self.cluster.id);
        }
        let default = Space { cluster: self.cluster, space_list, catalogue, access, ..Space::default() };
        Machine { default, ..Machine::new(self.log_version) }
    }
}

/// A space of a backup that becomes the only one of a new group, in a cluster that runs.
#[derive(Debug)]
pub struct RestoringSpace {
    restore: Restore,
    space: SpaceNumber,
    name: Box<str>,
    after: Revision,
}

impl Machine {
    /// Starts a machine for `group`, which goes on from this one. Its space gets this number and this name, and its revisions
    /// start after `after`.
    #[must_use]
    pub fn begin_restore(&self, group: u32, space: SpaceNumber, name: Box<str>, after: Revision) -> RestoringSpace {
        let machine = self.without_spaces(group);
        let restore = Restore { machine, newest: LogVersion::NEWEST, space: Some(SpaceNumber::DEFAULT) };
        RestoringSpace { restore, space, name, after }
    }
}

impl RestoringSpace {
    /// The lowest number of a new group whose waits get greater ids than this one.
    #[must_use]
    pub fn first_group_after(last_waiter: u64) -> u32 {
        u32::try_from(last_waiter.div_ceil(1 << WAITER_BITS)).unwrap_or(u32::MAX)
    }

    /// Adds the next chunk of the space.
    ///
    /// # Errors
    /// If the chunk is damaged, or belongs to another space.
    pub fn push(&mut self, chunk: Vec<u8>) -> Result<(), Error> {
        if is_rows(&chunk) {
            return self.restore.push(&chunk);
        }
        let (layout, Chunk::Space(_, _, header)) = decode(&chunk)? else { return Err(Error::Header) };
        let header = header.after_restore(self.after, self.restore.machine.shared.version);
        self.restore.push(&encode(layout, &Chunk::Space(self.space, self.name.clone(), header)))
    }

    /// Returns the machine, after rebuilding all derived data.
    ///
    /// # Errors
    /// See [`Restore::finish`].
    pub fn finish(mut self, numbers: &Renumbering) -> Result<(Box<Machine>, Gaps), Error> {
        let gaps = numbers.apply(self.restore.space_mut(self.space));
        Ok((Box::new(self.restore.finish()?), gaps))
    }
}
