//! What a node does if its disk has lost data: see ADR 28.
//!
//! ```text
//!  damaged log ──rebuild──┐            this node                          the leader of each group
//!  no usable snapshot ────┼─► Suspect: refuses all Raft messages ───────► commits a new entry without it: the barrier
//!  the leader misses      │   CatchingUp: follows, but does not vote ◄─── sends the id of that entry
//!  acknowledged entries ──┘   Done: it has the barrier, and so all that it ever acknowledged
//! ```
//! A suspect member has forgotten some of its votes and acknowledgements. To Raft, it is a node that has crashed. The barrier is
//! committed by a majority without it, after the damage. So no election in which it took part earlier can still succeed, and
//! each entry that was committed with its help comes before the barrier.
//!
//! A node without peers cannot be repaired. It refuses to start until the operator accepts the loss.

mod rebuild;
#[cfg(all(test, feature = "sim"))]
mod tests;

use serde::{Deserialize, Serialize};
use willow_core::catalogue::{NodeRecord, NodeState};
use willow_model::bugs::{self, Bug};
use willow_storage::OpenError;
use willow_storage::log::{Log, Options, Record, Recovered};

use crate::disk::group_log::key;
use crate::record::{self, EntryId, RecordError};
use crate::{Config, GroupId, NodeId, StartError, left_group, small_file};

pub(crate) use rebuild::{is_interrupted as is_half_rebuilt, rebuild_log};

/// A file in the data directory of a node that has diverged, with the evidence.
const DIVERGED: &str = "diverged";

/// How far the repair of a group has come, as it is stored in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RepairRecord {
    /// This node may have lost votes and entries, and has no barrier yet.
    Suspect,
    /// Everything that this node may have lost comes before this entry.
    Barrier(EntryId),
}

impl RepairRecord {
    /// `None` if this node has never lost anything of the group.
    pub(crate) fn read(log: &Log, group: GroupId) -> Result<Option<Self>, RecordError> {
        let own = record::load(log, group, key::REPAIR)?;
        let is_suspect = last_suspect_group(log)?.is_some_and(|last| group <= last);
        Ok(own.or_else(|| is_suspect.then_some(Self::Suspect)).filter(|_| !bugs::is_on(Bug::DamagedNodeVotes)))
    }

    pub(crate) fn for_log(self, group: GroupId) -> Result<Record, RecordError> {
        record::state(group, key::REPAIR, &self)
    }
}

/// A node that has rebuilt its log does not know any more in which groups it was. So all groups up to this one are suspect until
/// they have a barrier. This is [`ALL_GROUPS`] until the catalogue is repaired, and says which groups exist.
pub(crate) fn last_suspect_group(log: &Log) -> Result<Option<GroupId>, RecordError> {
    record::load(log, GroupId::CATALOGUE, key::LAST_SUSPECT_GROUP)
}

/// See [`last_suspect_group`].
pub(crate) const ALL_GROUPS: GroupId = GroupId(u32::MAX);

/// Sets the [`last_suspect_group`].
pub(crate) fn suspect_groups_up_to(last: GroupId) -> Result<Record, RecordError> {
    record::state(GroupId::CATALOGUE, key::LAST_SUSPECT_GROUP, &last)
}

/// Opens the log of a member. If it is damaged, a node with peers rebuilds it. Blocks the thread.
pub(crate) fn open_log(config: &Config, has_peers: bool) -> Result<Log, StartError> {
    match open_intact_log(config, true) {
        Err(StartError::DataLost(damage)) if has_peers => {
            tracing::error!(damage, "the log is damaged; this node does not vote until the others have repaired it");
            rebuild_log(config)?;
            open_intact_log(config, true)
        }
        Ok(log) if !has_peers && last_suspect_group(&log)?.is_some() => Err(rebuilt_before()),
        opened => opened,
    }
}

/// Whether a node depends on any of the other `nodes` of its catalogue. It does not depend on a leaving node if it `votes_alone`.
/// `None` if the catalogue has no other node, which may only mean that this copy is too old.
pub(crate) fn needs_peers(me: NodeId, nodes: &[NodeRecord], votes_alone: bool) -> Option<bool> {
    let is_needed = |record: &NodeRecord| match record.state {
        NodeState::Active => true,
        NodeState::Leaving => !votes_alone,
        NodeState::Removed => false,
    };
    nodes.iter().filter(|record| record.node != me.0).map(is_needed).max()
}

/// The error of a node that has no peer to finish its repair.
pub(crate) fn rebuilt_before() -> StartError {
    StartError::DataLost("the log was damaged at an earlier start".to_owned())
}

/// Opens the log that all groups share. Unless it `must_exist`, this may create it. Blocks the thread.
///
/// # Errors
/// [`StartError::DataLost`] if it is damaged or missing. Nothing is changed then.
pub(crate) fn open_intact_log(config: &Config, must_exist: bool) -> Result<Log, StartError> {
    let dir = config.log_dir();
    if is_half_rebuilt(config)? {
        return Err(rebuilt_before());
    }
    if must_exist && !Log::exists(config.vfs.as_ref(), &dir).map_err(failed)? {
        return Err(StartError::DataLost(format!("the log in {} is missing", dir.display())));
    }
    let options = Options { vital_group: Some(GroupId::CATALOGUE.0), ..config.log.clone() };
    let (log, Recovered { created, batches, segments, .. }) =
        Log::open(config.vfs.clone(), &dir, options).map_err(|error| match &error {
            OpenError::Corrupt { .. } => StartError::DataLost(error.to_string()),
            OpenError::Io(cause) if cause.is_unreadable() => StartError::DataLost(error.to_string()),
            _ => failed(error),
        })?;
    tracing::info!(created, batches, segments, "opened the log");
    Ok(log)
}

/// Discards the entries of a group that no snapshot leads up to, and makes the group suspect.
pub(crate) async fn discard_entries(log: &Log, group: GroupId) -> Result<(), StartError> {
    let kept = [key::VOTE, key::LEFT].into_iter().filter_map(|key| {
        let value = log.load_state(group.0, key)?;
        Some(Record::State { group: group.0, key, value })
    });
    let mut records = vec![Record::Forget { group: group.0 }, RepairRecord::Suspect.for_log(group)?];
    records.extend(kept);
    if group == GroupId::CATALOGUE {
        records.extend(last_suspect_group(log)?.map(suspect_groups_up_to).transpose()?);
    }
    left_group::write(log, records).await
}

/// Keeps this node from starting again with its data. Blocks the thread.
pub(crate) fn mark_diverged(config: &Config, evidence: &str) -> std::io::Result<()> {
    small_file::replace(config.vfs.as_ref(), &config.data_dir, DIVERGED, evidence.as_bytes())
}

/// Fails if this node has diverged before. Blocks the thread.
pub(crate) fn check_not_diverged(config: &Config) -> Result<(), StartError> {
    match small_file::read(config.vfs.as_ref(), &config.data_dir, DIVERGED, 4096).map_err(failed)? {
        Some(evidence) => Err(StartError::Diverged(String::from_utf8_lossy(&evidence).into_owned())),
        None => Ok(()),
    }
}

pub(crate) fn failed(error: impl std::fmt::Display) -> StartError {
    StartError::Storage(error.to_string())
}
