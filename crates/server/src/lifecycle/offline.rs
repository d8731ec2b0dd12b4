//! Works with the data directory of a server that is not running.

use std::path::Path;

use futures_util::future::BoxFuture;
use willow_node::{Backup, OfflineBackupError};

/// Makes a backup of these spaces, or of all if there are none, out of the data directory of a stopped server.
///
/// # Errors
/// If a server uses the directory, or if it cannot be read.
pub fn offline_backup<'a>(data_dir: &Path, spaces: &'a [String]) -> BoxFuture<'a, Result<Backup, OfflineBackupError>> {
    Box::pin(willow_node::offline_backup(willow_node::Config::new(data_dir), spaces))
}
