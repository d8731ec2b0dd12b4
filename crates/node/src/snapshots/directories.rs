//! Where the snapshots of each group are.

use std::io;
use std::path::PathBuf;

use crate::{Config, GroupId};

/// The directory of a group's snapshots.
pub(crate) fn dir(config: &Config, group: GroupId) -> PathBuf {
    config.data_dir.join("snapshots").join(group.to_string())
}

/// The groups that have a directory of snapshots, or none if they cannot be listed. Blocks the thread.
pub(crate) fn groups(config: &Config) -> Vec<GroupId> {
    try_groups(config).unwrap_or_default()
}

/// Blocks the thread.
pub(super) fn try_groups(config: &Config) -> io::Result<Vec<GroupId>> {
    let names = config.vfs.list(&config.data_dir.join("snapshots"))?;
    Ok(names.iter().filter_map(|name| name.parse().ok()).map(GroupId).collect())
}
