//! Makes one backup of several: those of the disks of several nodes, or an incomplete one and an older one.
//!
//! ```text
//!  each file ─► `source`: where its spaces are ─► `plan`: the newest copy of each; a new map for each partitioned space ─► one file
//! ```
//! The copies may show different moments. [`willow_core::snapshot::salvage`] makes sure that each value is in one partition.
//! Rows and payloads are copied as they are, so this needs little memory.

mod plan;
mod source;

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use willow_core::snapshot::salvage::with_partitioning;

use self::plan::Plan;
use self::source::{Source, peek_contents};
use super::BackupContents;
use super::file::Writer;
use super::restore::restore;
use super::restore_error::{RestoreError, bad, write};
use crate::Config;

/// The combined backup in the data directory. A restore ignores names with this beginning.
const COMBINED: &str = "restore-combined.backup";

/// The result of [`combine`].
#[derive(Clone, Debug)]
pub struct Combined {
    /// What the new backup contains.
    pub contents: BackupContents,
    /// What an operator must know: where the spaces come from, and what was left out or replaced.
    pub notes: Vec<String>,
}

/// Writes a backup with the newest copy of each space and partition in `files`. Blocks the thread.
///
/// # Errors
/// If a file cannot be used, or they are of different clusters. If no file has the values of a partition, unless
/// `replaces_missing`: then these values start empty. Nothing is written in these cases.
pub fn combine(files: &[PathBuf], replaces_missing: bool, out: impl Write) -> Result<Combined, RestoreError> {
    let sources = read_sources(files)?;
    write_plan(Plan::new(&sources, &[], replaces_missing)?, out)
}

/// Like [`restore`], but for one or several backups, which may be incomplete: see [`combine`].
///
/// # Errors
/// See [`combine`] and [`restore`].
pub fn restore_combined(
    config: &Config,
    files: &[PathBuf],
    peer_addr: &str,
    only: &[String],
    replaces_missing: bool,
) -> Result<BackupContents, RestoreError> {
    if let [file] = files
        && !needs_mending(file)
    {
        return restore(config, file, peer_addr, only);
    }
    tracing::info!(backups = files.len(), "checking that the spaces and partitions fit together");
    let sources = read_sources(files)?;
    let plan = Plan::new(&sources, only, replaces_missing)?;
    let path = config.data_dir.join(COMBINED);
    let restored = || {
        let file = std::fs::create_dir_all(&config.data_dir).and_then(|()| File::create(&path)).map_err(write)?;
        write_plan(plan, file)?.notes.iter().for_each(|note| tracing::warn!("{note}"));
        restore(config, &path, peer_addr, only)
    };
    let restored = restored();
    let removed = std::fs::remove_file(&path);
    restored.and_then(|contents| removed.map(|()| contents).map_err(write))
}

/// A complete online backup is consistent. If the file cannot be read, the restore says why.
fn needs_mending(file: &Path) -> bool {
    peek_contents(file).is_some_and(|contents| {
        let has_partitions = contents.spaces.iter().any(|space| space.role.is_some());
        has_partitions && !contents.is_combined && (contents.offline.is_some() || !contents.missing.is_empty())
    })
}

fn read_sources(files: &[PathBuf]) -> Result<Vec<Source>, RestoreError> {
    let read = |file: &PathBuf| {
        Source::read(file).map_err(|error| match error {
            RestoreError::Backup(why) if !why.starts_with(&*file.to_string_lossy()) => {
                bad(format!("{}: {why}", file.display()))
            }
            error => error,
        })
    };
    files.iter().map(read).collect()
}

fn write_plan(Plan { spaces, contents, notes }: Plan<'_>, mut out: impl Write) -> Result<Combined, RestoreError> {
    let mut writer = Writer::default();
    for (copy, state) in spaces.values() {
        copy.source.read_space(copy.extent, |chunk| {
            writer.chunk(&match state {
                Some(state) => with_partitioning(chunk, state).map_err(bad)?,
                None => chunk,
            });
            out.write_all(&writer.take()).map_err(write)
        })?;
    }
    let end = writer.finish(&serde_json::to_vec(&contents).map_err(write)?);
    out.write_all(&end).and_then(|()| out.flush()).map_err(write)?;
    Ok(Combined { contents, notes })
}
