//! What a node remembers of a group that it has left.
//!
//! The node may have voted in the group, and may have acknowledged entries that were committed because of this. Some old
//! members may not know yet that it has left, and still ask for its vote. If it had forgotten everything, it could elect
//! one that lacks these entries. So it keeps its vote and the id of its last entry forever, and votes for no candidate that has
//! less, not even for itself if it comes back. It also never writes the first snapshot of this group again.

use bytes::Bytes;
use tokio::sync::oneshot;
use willow_model::bugs::{self, Bug};
use willow_storage::log::{Log, Record};

use crate::disk::group_log::key;
use crate::record::{self, EntryId};
use crate::runtime::tasks::{Tasks, blocking};
use crate::{
    Config, GroupId, StartError,
    snapshots::{self, first_snapshot},
};

/// Deletes the data of a group that was stopped.
pub(crate) async fn leave(config: &Config, log: &Log, group: GroupId, tasks: &dyn Tasks) -> Result<(), StartError> {
    let from = log.clone();
    let kept = blocking(tasks, move || what_stays(&from, group)).await.ok_or_else(interrupted)??;
    write(log, kept).await?;
    let config = config.clone();
    blocking(tasks, move || delete_snapshots(&config, group).map(|()| remove_dir(&config, group)))
        .await
        .ok_or_else(interrupted)?
}

/// A directory without snapshots does no harm, so this is only tried again later. Blocks the thread.
pub(crate) fn remove_dir(config: &Config, group: GroupId) {
    if let Err(error) = snapshots::remove_dir(config, group) {
        tracing::debug!(%group, %error, "could not remove the directory of the group yet");
    }
}

/// Prepares for a group that this node has left and may enter again. From now on, its snapshots are kept.
pub(crate) async fn enter(config: &Config, log: &Log, group: GroupId, tasks: &dyn Tasks) -> Result<(), StartError> {
    if !is_out(log, group) {
        return Ok(());
    }
    // An old snapshot names old members. With it, this node could start an election among them.
    let deleting = config.clone();
    blocking(tasks, move || delete_snapshots(&deleting, group)).await.ok_or_else(interrupted)??;
    write(log, vec![Record::State { group: group.0, key: key::IS_OUT, value: Bytes::new() }]).await
}

/// Whether the log has or had entries of the group, and this node has not left it since.
pub(crate) fn has_replica(log: &Log, group: GroupId) -> bool {
    let bounds = log.bounds(group.0);
    !bounds.is_empty() || bounds.purged.is_some()
}

fn is_out(log: &Log, group: GroupId) -> bool {
    log.load_state(group.0, key::IS_OUT).is_some_and(|bytes| !bytes.is_empty())
}

/// Writes the records, and waits until they are durable.
pub(crate) async fn write(log: &Log, records: Vec<Record>) -> Result<(), StartError> {
    let (sender, written) = oneshot::channel();
    let on_written = move |result| {
        let _gone = sender.send(result);
    };
    log.submit(records, on_written).map_err(failed)?;
    written.await.map_err(failed)?.map_err(failed)
}

fn interrupted() -> StartError {
    failed("the data of the group could not be deleted")
}

/// The records that replace the log of the group. Blocks the thread.
fn what_stays(log: &Log, group: GroupId) -> Result<Vec<Record>, StartError> {
    let bounds = log.bounds(group.0);
    let entries = log.read(group.0, bounds.next.saturating_sub(1)..bounds.next, u64::MAX);
    let last = match entries.map_err(failed)?.last() {
        Some(entry) => Some(record::decode_entry(&entry.payload)?.0),
        None => record::load(log, group, key::PURGED)?,
    };
    let last: Option<EntryId> = last.max(record::load(log, group, key::LEFT)?);
    let last = last.unwrap_or(first_snapshot::FIRST_ENTRY);
    let repair = log.load_state(group.0, key::REPAIR);
    let vote = log.load_state(group.0, key::VOTE).unwrap_or_default();
    let (last, vote) =
        if bugs::is_on(Bug::VoteForgottenAtLeave) { (first_snapshot::FIRST_ENTRY, Bytes::new()) } else { (last, vote) };
    let state = |key, value| Record::State { group: group.0, key, value };
    // These become durable together.
    let mut records = vec![
        Record::Forget { group: group.0 },
        state(key::VOTE, vote),
        state(key::LEFT, record::encode(&last)?.into()),
        state(key::IS_OUT, Bytes::from_static(&[1])),
    ];
    records.extend(repair.map(|repair| state(key::REPAIR, repair)));
    Ok(records)
}

/// Deletes the directory of a group if a crash has interrupted [`leave`], or an earlier version has left it. Blocks the thread.
pub(crate) fn finish_leaving(config: &Config, log: &Log, group: GroupId) -> Result<(), StartError> {
    let has_snapshot = || first_snapshot::has_snapshot(config.vfs.as_ref(), &snapshots::dir(config, group));
    if is_out(log, group) {
        if has_snapshot() {
            delete_snapshots(config, group)?;
        }
        remove_dir(config, group);
    }
    Ok(())
}

fn delete_snapshots(config: &Config, group: GroupId) -> Result<(), StartError> {
    let dir = snapshots::dir(config, group);
    let deleted = || -> std::io::Result<()> {
        config.vfs.create_dir_all(&dir)?;
        for name in config.vfs.list(&dir)?.into_iter().filter(|name| name.ends_with(".snap")) {
            config.vfs.remove(&dir.join(name))?;
        }
        config.vfs.sync_dir(&dir)
    };
    deleted().map_err(failed)
}

fn failed(error: impl std::fmt::Display) -> StartError {
    StartError::Storage(error.to_string())
}
