//! Lets a single node go on after it has lost data.
//!
//! ```text
//!  rebuild the log ──► back up what is left ──► restore this backup in the same directory
//! ```
//! So the node makes the promises of a restore: above all, its fencing tokens are greater than those that it has lost.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use willow_core::catalogue::NodeRecord;

use crate::backup::{check_snapshots, combine, restore_in_place, salvaged_backup, stored_nodes};
use crate::disk::identity::{self, Identity};
use crate::repair::{
    ALL_GROUPS, failed, last_suspect_group, needs_peers, open_intact_log, rebuild_log, rebuilt_before,
};
use crate::runtime::tasks::blocking;
use crate::{BackupContents, Config, NodeId, OfflineBackupError, RestoreError, StartError};

/// The backup in the data directory. It is removed when it is restored.
const BACKUP: &str = "salvaged.backup";
/// The same before its partitions are made to fit together.
const UNMENDED: &str = "salvaged.unmended";

/// Why the loss was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum AcceptLossError {
    /// Other nodes may have the data.
    #[error(
        "--accept-data-loss is only for a single node, but this data directory belongs to a member of a cluster. Start it \
         with its peer settings and without the flag: the other nodes repair it. If most nodes have lost data, make a backup \
         of each with `willow cluster backup --data-dir`, and restore them together"
    )]
    HasPeers,
    /// This node has had peers, and its catalogue cannot show that they have left.
    #[error(
        "--accept-data-loss is only for a single node. This node may be a member of a cluster, and its catalogue of nodes \
         cannot be read: {0}. If it is a member, start it with its peer settings and without the flag. Otherwise, restore a \
         backup"
    )]
    UnreadableCatalogue(String),
    /// The data directory cannot be used.
    #[error(transparent)]
    Open(#[from] StartError),
    /// What is left cannot be read.
    #[error(transparent)]
    Backup(#[from] OfflineBackupError),
    /// What is left cannot be written.
    #[error(transparent)]
    Restore(#[from] RestoreError),
}

impl AcceptLossError {
    /// Whether the loss was refused because other nodes may have the data.
    #[must_use]
    pub fn may_have_peers(&self) -> bool {
        matches!(self, Self::HasPeers | Self::UnreadableCatalogue(_))
    }
}

/// What is wrong with the data directory of a stopped node, if it has lost acknowledged data. Blocks the thread.
///
/// # Errors
/// If the directory cannot be used for another reason.
pub fn find_data_loss(config: &Config) -> Result<Option<String>, StartError> {
    if is_half_accepted(config) {
        return Ok(Some("an earlier start was interrupted while it accepted a loss of data".to_owned()));
    }
    if !identity::is_member(config.vfs.as_ref(), &config.data_dir)? {
        return Ok(None);
    }
    let checked = open_intact_log(config, true).and_then(|log| {
        // A member that has been repaired keeps this state.
        if last_suspect_group(&log)? == Some(ALL_GROUPS) {
            return Err(rebuilt_before());
        }
        check_snapshots(config, &log)
    });
    match checked {
        Err(StartError::DataLost(damage)) => Ok(Some(damage)),
        checked => checked.map(|()| None),
    }
}

/// Replaces the data of a stopped single node by what is left of it, after [`find_data_loss`] has found a loss. `peer_addr` is
/// as for [`crate::restore`]. Returns what is left.
///
/// # Errors
/// See [`AcceptLossError`]. The call can be retried.
pub async fn accept_data_loss(config: &Config, peer_addr: &str) -> Result<BackupContents, AcceptLossError> {
    let (tasks, file) = (config.runtime.tasks(), config.data_dir.join(BACKUP));
    let interrupted = || failed("the data could not be salvaged");
    if !is_half_accepted(config) {
        let salvaging = config.clone();
        blocking(tasks.as_ref(), move || salvage(&salvaging)).await.ok_or_else(interrupted)??;
        write_backup(config, &file).await?;
    }
    let (config, peer_addr) = (config.clone(), peer_addr.to_owned());
    let restoring = move || {
        let contents = restore_in_place(&config, &file, &peer_addr)?;
        std::fs::remove_file(&file).map_err(failed)?;
        Ok(contents)
    };
    blocking(tasks.as_ref(), restoring).await.ok_or_else(interrupted)?
}

/// Whether the restore has begun. From then on, the backup is the only copy of the data.
fn is_half_accepted(config: &Config) -> bool {
    let names = config.vfs.list(&config.data_dir).unwrap_or_default();
    identity::is_half_restored(&names) && names.iter().any(|name| name == BACKUP)
}

/// Rebuilds the log, and checks that no other node can have the data.
fn salvage(config: &Config) -> Result<(), AcceptLossError> {
    let (vfs, dir) = (config.vfs.as_ref(), config.data_dir.as_path());
    if identity::may_have_peers(vfs, dir)? {
        identity::note_peers(vfs, dir)?;
    }
    let is_rebuilt = match open_intact_log(config, true) {
        Ok(log) => {
            // A member keeps an intact log. A rebuild would make all its groups suspect, also those that lost nothing.
            if identity::has_peers(vfs, dir)? {
                check_alone(config, &stored_nodes(config, &log).map_err(unreadable_catalogue)?)?;
            }
            last_suspect_group(&log).map_err(StartError::from)? == Some(ALL_GROUPS)
        }
        Err(_) => false,
    };
    if !is_rebuilt {
        rebuild_log(config)?;
    }
    check_alone(config, &stored_nodes(config, &open_intact_log(config, true)?)?)
}

/// Keeps only the cause, because the message of a [`StartError`] may advise the flag that is being refused.
fn unreadable_catalogue(error: StartError) -> AcceptLossError {
    AcceptLossError::UnreadableCatalogue(match error {
        StartError::DataLost(cause) | StartError::Storage(cause) => cause,
        StartError::Record(cause) => cause.to_string(),
        error => error.to_string(),
    })
}

/// Fails if this node may depend on others. `nodes` are those of its catalogue.
fn check_alone(config: &Config, nodes: &[NodeRecord]) -> Result<(), AcceptLossError> {
    let (vfs, dir) = (config.vfs.as_ref(), config.data_dir.as_path());
    let me = NodeId(Identity::read(vfs, dir)?.map_or(0, |identity| identity.node));
    // After a loss, the node cannot be sure that a leaving node has stopped voting.
    let needs_peers = needs_peers(me, nodes, false).map_or_else(|| identity::has_peers(vfs, dir), Ok)?;
    if needs_peers { Err(AcceptLossError::HasPeers) } else { Ok(()) }
}

async fn write_backup(config: &Config, path: &Path) -> Result<(), AcceptLossError> {
    let mut backup = salvaged_backup(config.clone()).await?;
    let unmended = config.data_dir.join(UNMENDED);
    let mut file = File::create(&unmended).map_err(failed)?;
    while let Some(bytes) = backup.next().await.map_err(StartError::from)? {
        file.write_all(&bytes).map_err(failed)?;
    }
    let has_partitions = backup.contents().spaces.iter().any(|space| space.role.is_some());
    drop(backup);
    let (tasks, config, path) = (config.runtime.tasks(), config.clone(), path.to_owned());
    let mending = move || {
        mend(&unmended, &path, has_partitions)?;
        File::open(&path).and_then(|file| file.sync_all()).map_err(failed)?;
        config.vfs.sync_dir(&config.data_dir).map_err(|error| failed(error).into())
    };
    blocking(tasks.as_ref(), mending).await.ok_or_else(|| failed("the data could not be salvaged"))?
}

/// Each group has lost another part of its history, and a partition may be gone altogether. It is replaced by an empty one.
fn mend(unmended: &Path, path: &Path, has_partitions: bool) -> Result<(), AcceptLossError> {
    if !has_partitions {
        return Ok(std::fs::rename(unmended, path).map_err(failed)?);
    }
    let combined = combine(&[unmended.to_owned()], true, File::create(path).map_err(failed)?)?;
    combined.notes.iter().for_each(|note| tracing::warn!("{note}"));
    Ok(std::fs::remove_file(unmended).map_err(failed)?)
}
