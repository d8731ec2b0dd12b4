//! Where the snapshots of each group are.

use std::io;
use std::path::PathBuf;

use willow_model::bugs::{self, Bug};

use crate::{Config, GroupId};

/// The directory of a group's snapshots.
pub(crate) fn dir(config: &Config, group: GroupId) -> PathBuf {
    config.data_dir.join("snapshots").join(group.to_string())
}

/// Removes the directory of a group with all its files, unless a store has it open. Blocks the thread.
pub(crate) fn remove_dir(config: &Config, group: GroupId) -> io::Result<()> {
    if bugs::is_on(Bug::GroupFolderLeft) {
        return Ok(());
    }
    let (vfs, dir) = (config.vfs.as_ref(), dir(config, group));
    let _lock = match vfs.lock_dir(&dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        locked => locked?,
    };
    for name in vfs.list(&dir)? {
        vfs.remove(&dir.join(name))?;
    }
    vfs.remove_dir(&dir)
}

/// The groups that have a directory of snapshots, or none if they cannot be listed. Blocks the thread.
pub(crate) fn groups(config: &Config) -> Vec<GroupId> {
    try_groups(config).unwrap_or_default()
}

/// Blocks the thread.
pub(crate) fn try_groups(config: &Config) -> io::Result<Vec<GroupId>> {
    let names = config.vfs.list(&config.data_dir.join("snapshots"))?;
    Ok(names.iter().filter_map(|name| name.parse().ok()).map(GroupId).collect())
}
