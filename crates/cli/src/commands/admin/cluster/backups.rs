//! `willow cluster backup list`, `verify` and `fetch`: stored backups, through a server or directly.

use std::{
    io::Write,
    path::{Path, PathBuf},
};

use anyhow::anyhow;
use clap::Subcommand;
use indicatif::{HumanBytes, ProgressBar, ProgressFinish, ProgressStyle};
use willow_archive::{Archive, Error, Location, Selector};
use willow_client::{
    Client,
    api::backup::{StoredBackups, Verification},
};
use willow_server::backups::read::{self, StoredBackup};

use super::{check_losses, download_failure, into_file, show};
use crate::{
    commands::admin::salvage,
    output::{
        Columns, Format, Output,
        failure::{Failure, code},
    },
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// List the backups that the servers have stored
    List(Source),
    /// Read a stored backup completely, and check that it can be restored
    Verify(Chosen),
    /// Write a stored backup to a file, decrypted
    Fetch {
        #[command(flatten)]
        chosen: Chosen,
        /// Output file, or `-` for stdout; an existing file is replaced only when the new one is complete
        #[arg(long)]
        file: PathBuf,
    },
    /// Combine backup files into one, with the newest copy of each space
    Combine(salvage::Combine),
}

#[derive(clap::Args)]
pub(crate) struct Source {
    /// Read this directory or s3://BUCKET/PREFIX directly; no server is needed [default: ask the server]
    // It is parsed later, because an error of clap would quote a URL with its password.
    #[arg(long, value_name = "LOCATION")]
    from: Option<String>,
    /// File with the age key of the backups
    #[arg(long, value_name = "FILE", requires = "from")]
    backup_key_file: Option<PathBuf>,
}

#[derive(clap::Args)]
pub(crate) struct Chosen {
    /// Backup id, or `latest`, or a time such as 2026-03-01T12:00:00Z for the last complete backup until then
    #[arg(default_value = "latest")]
    backup: Selector,
    #[command(flatten)]
    source: Source,
}

const BACKUPS: Columns =
    &["id", "time_ms", "complete", "size_bytes", "stored_bytes", "encrypted", "cluster", "missing"];

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    match verb {
        Verb::List(source) => list(client, &source, output).await,
        Verb::Verify(chosen) => verify(client, &chosen, output).await,
        Verb::Fetch { chosen, file } => fetch(client, &chosen, &file, output).await,
        Verb::Combine(arguments) => salvage::combine(&arguments, output),
    }
}

async fn listing(client: &Client, source: &Source) -> Result<StoredBackups, Failure> {
    match source.open()? {
        Some(archive) => read::list(&archive).map_err(failure),
        None => Ok(client.stored_backups().await?),
    }
}

async fn list(client: &Client, source: &Source, output: &Output) -> Result<(), Failure> {
    let listed = listing(client, source).await?;
    if output.format() != Format::Table {
        return output.list(&listed.backups, BACKUPS);
    }
    if !listed.backups.is_empty() {
        output.list(&listed.backups, BACKUPS)?;
    }
    eprintln!("backups at {}: {}", listed.location, listed.backups.len());
    let problems: Vec<_> = listed.backups.iter().filter_map(|backup| backup.problem.as_ref()).collect();
    if let Some(newest) = problems.last() {
        eprintln!("warning: {} of them cannot be read: {newest}", problems.len());
    }
    Ok(())
}

async fn verify(client: &Client, chosen: &Chosen, output: &Output) -> Result<(), Failure> {
    let bar = progress_bar();
    let report = |state: &Verification| {
        bar.set_message(format!("(of about {})", HumanBytes(state.size_bytes)));
        bar.set_position(state.checked_bytes);
    };
    let result = match chosen.open()? {
        Some(backup) => backup.verify(|state| {
            report(state);
            true
        }),
        None => client.verify_backup(&chosen.backup.to_string(), report).await?,
    };
    bar.finish_and_clear();
    if output.format() != Format::Table {
        output.one(&result)?;
    }
    let Verification { backup, checked_bytes, missing, lost_payloads, problem, .. } = result;
    if let Some(problem) = problem {
        return Err(anyhow!("the backup {backup} was not verified: {problem}").into());
    }
    if output.format() == Format::Table {
        output.line(&format!("the backup {backup} is intact ({})", HumanBytes(checked_bytes)))?;
    }
    if chosen.backup == Selector::Latest
        && let Ok(mut listed) = listing(client, &chosen.source).await
        && let Some(newest) = listed.backups.pop().filter(|newest| !newest.complete)
    {
        eprintln!("warning: the newest backup, {}, is incomplete; see `willow cluster status`", newest.id);
    }
    check_complete(&missing)?;
    check_losses(lost_payloads)
}

async fn fetch(client: &Client, chosen: &Chosen, file: &Path, output: &Output) -> Result<(), Failure> {
    let (mut stored, bar) = (chosen.open()?, progress_bar());
    let mut write = async |out: &mut (dyn Write + Send)| -> anyhow::Result<_> {
        let mut out = bar.wrap_write(out);
        let Some(stored) = &mut stored else {
            let (backup, gaps) = client.download_backup(&chosen.backup.to_string(), out).await?;
            return Ok((backup.bytes, serde_json::to_value(backup.spaces)?, gaps.missing, gaps.lost_payloads));
        };
        bar.set_message(format!("(of about {})", HumanBytes(stored.size_bytes())));
        while let Some(bytes) = stored.next_bytes()? {
            out.write_all(&bytes)?;
        }
        out.flush()?;
        let contents = stored.contents();
        Ok((bar.position(), serde_json::to_value(&contents.spaces)?, contents.all_missing(), contents.lost_payloads))
    };
    let written = match file.as_os_str() == "-" {
        true => write(&mut std::io::stdout()).await,
        false => into_file(file, async |mut out| write(&mut out).await).await,
    };
    bar.finish_and_clear();
    let (size_bytes, spaces, missing, lost_payloads) = written.map_err(|error| match error.downcast::<Error>() {
        Ok(error) => failure(error),
        Err(error) => download_failure(error),
    })?;
    show(file, size_bytes, spaces.as_array().map_or(&[][..], Vec::as_slice), output)?;
    check_complete(&missing)?;
    check_losses(lost_payloads)
}

impl Source {
    /// `None` if the server is to be asked.
    fn open(&self) -> Result<Option<Archive>, Failure> {
        let Some(from) = &self.from else { return Ok(None) };
        let location: Location = from.parse().map_err(Failure::usage)?;
        if matches!(&location, Location::Directory(directory) if matches!(directory.try_exists(), Ok(false))) {
            return Err(Failure::usage(format!("the directory {location} does not exist")));
        }
        Archive::open(&location, self.backup_key_file.as_deref()).map(Some).map_err(Failure::usage)
    }
}

impl Chosen {
    /// `None` if the server is to be asked.
    fn open(&self) -> Result<Option<StoredBackup>, Failure> {
        let Some(archive) = self.source.open()? else { return Ok(None) };
        let opened = archive.find(&self.backup, None).and_then(|entry| StoredBackup::open(&archive, &entry));
        opened.map(Some).map_err(failure)
    }
}

/// A script must not take an incomplete backup for a complete one.
fn check_complete(missing: &[String]) -> Result<(), Failure> {
    if missing.is_empty() {
        return Ok(());
    }
    let missing = missing.join(", ");
    Err(anyhow!("the backup lacks {missing}; `willow cluster backup combine` completes it from an older one").into())
}

/// Has the exit code that the same cause has through a server.
fn failure(error: Error) -> Failure {
    let code = match error {
        Error::NotFound(_) | Error::Ambiguous(_) => code::NOT_FOUND,
        Error::Storage(_) | Error::Conflict(_) => code::UNAVAILABLE,
        Error::Settings(_) | Error::Key(_) | Error::Damaged(_) => code::REFUSED,
    };
    eprintln!("error: {error}");
    Failure::Silent(code)
}

fn progress_bar() -> ProgressBar {
    let bar = ProgressBar::no_length().with_finish(ProgressFinish::AndClear);
    if let Ok(style) = ProgressStyle::with_template("{spinner} {bytes} read, {bytes_per_sec} {msg}") {
        bar.set_style(style);
    }
    bar
}
