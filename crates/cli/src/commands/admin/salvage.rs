//! The commands after the loss of a majority: `willow cluster restart-group` and `willow cluster backup combine`.

use std::{
    fs::File,
    io::BufWriter,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, anyhow};
use indicatif::HumanBytes;
use serde::Serialize;
use willow_client::Client;
use willow_server::{BackupSpace, Combined, RestoreError};

use crate::output::{BACKUP, Format, Output, failure::Failure};

#[derive(clap::Args)]
pub(crate) struct RestartGroup {
    /// Raft group, as shown by `willow cluster status`
    group: u32,
    /// Confirm that acknowledged changes are lost if only the other nodes had them
    #[arg(long, required = true)]
    accept_data_loss: bool,
}

#[derive(clap::Args)]
pub(crate) struct Combine {
    /// Backup files of one cluster, in any order
    #[arg(required = true, value_name = "BACKUP")]
    backups: Vec<PathBuf>,
    /// Output file; it must not exist
    #[arg(long)]
    file: PathBuf,
    /// Let the values of a partition start empty if no backup has them
    #[arg(long)]
    empty_missing_partitions: bool,
}

pub(super) async fn restart_group(client: &Client, arguments: &RestartGroup, output: &Output) -> Result<(), Failure> {
    eprintln!("checking that group {} has no leader, and copying its newest intact replica", arguments.group);
    let restarted = client.restart_group(arguments.group).await?;
    output.one(&restarted)?;
    eprintln!(
        "changes that node {} lacked are lost, and fencing tokens have moved ahead; `willow cluster status` shows when group {} \
         has all its replicas",
        restarted.node, restarted.new_group
    );
    Ok(())
}

/// What was written.
#[derive(Serialize)]
struct Written<'a> {
    file: &'a Path,
    size_bytes: u64,
    spaces: &'a [BackupSpace],
    notes: &'a [String],
}

pub(super) fn combine(arguments: &Combine, output: &Output) -> Result<(), Failure> {
    let file = &arguments.file;
    let (size_bytes, Combined { contents, notes }) = write(arguments)?;
    if output.format() != Format::Table {
        return output.one(&Written { file, size_bytes, spaces: &contents.spaces, notes: &notes });
    }
    output.list(&contents.spaces, BACKUP)?;
    notes.iter().chain(&contents.loss_warning()).for_each(|note| eprintln!("{note}"));
    eprintln!("written to {} ({})", file.display(), HumanBytes(size_bytes));
    Ok(())
}

/// The file gets its name when it is complete. It never replaces another, which may be the only copy of a partition.
fn write(Combine { backups, file, empty_missing_partitions }: &Combine) -> anyhow::Result<(u64, Combined)> {
    anyhow::ensure!(!file.exists(), "{} exists; choose another name for the combined backup", file.display());
    anyhow::ensure!(file.as_os_str() != "-", "a combined backup cannot go to stdout; name a file");
    let unwritable = || format!("{} cannot be written", file.display());
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."));
    let partial = tempfile::NamedTempFile::new_in(folder).with_context(unwritable)?;
    eprintln!("reading the backups");
    let combined = willow_server::combine(backups, *empty_missing_partitions, BufWriter::new(partial.as_file()));
    let combined = combined.map_err(|error| match error {
        RestoreError::Write(why) => anyhow!(why).context(unwritable()),
        error => error.into(),
    })?;
    partial.as_file().sync_all().with_context(unwritable)?;
    let size_bytes = partial.persist_noclobber(file).with_context(unwritable)?.metadata()?.len();
    File::open(folder)?.sync_all()?;
    Ok((size_bytes, combined))
}
