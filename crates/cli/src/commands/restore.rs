//! `willow cluster restore`.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{SystemTime, UNIX_EPOCH},
};

use anyhow::Context as _;
use willow_api::{ErrorCode, restore::RestoredSpace};
use willow_client::{BackupSource, Client, Options};
use willow_server::RestoreFrom;

use crate::{
    commands::{
        admin::restore::{Arguments, TEMPORARY, temporary_spaces},
        queues::import::merge::Merge,
    },
    exec::signals::{ENDING, Signals},
    output::{Format, Output, failure::Failure, human_ms},
};

/// The data directory of a server that was started without options.
const DEFAULT_DATA_DIR: &str = "willow-data";

/// The server that the options choose.
pub(crate) struct Server {
    pub(crate) url: String,
    pub(crate) options: Options,
    /// Whether the user has named it for this command.
    pub(crate) is_named: bool,
}

impl Server {
    fn client(&self, space: Option<&str>) -> Result<Client, Failure> {
        Ok(Client::with_options(&self.url, Options { space: space.map(str::to_owned), ..self.options.clone() })?)
    }
}

pub(crate) async fn run(server: &Server, arguments: &Arguments, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::listen(ENDING)?;
    if let Some(queue) = &arguments.queue {
        return merge(server, arguments, queue, &mut signals, output).await;
    }
    let name = arguments.name.as_ref().unwrap_or(&arguments.space);
    let mut restored = restore(server, arguments, name, &mut signals).await?;
    let notes = if output.format() == Format::Table { std::mem::take(&mut restored.notes) } else { Vec::new() };
    output.one(&restored)?;
    notes.iter().for_each(|note| eprintln!("note: {note}"));
    Ok(())
}

/// Restores a temporary copy of the space, and takes the items from there.
async fn merge(
    server: &Server,
    arguments: &Arguments,
    queue: &str,
    signals: &mut Signals,
    output: &Output,
) -> Result<(), Failure> {
    let live = server.client(Some(&arguments.space))?;
    live.queue(queue).get().await.inspect_err(|error| {
        if error.code() == Some(ErrorCode::QueueNotFound) {
            eprintln!("note: if the queue was deleted, create it again first; the backup gives it only its items");
        }
    })?;
    let name = format!("{TEMPORARY}{}", SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros());
    let (cluster, copy) = (server.client(None)?, server.client(Some(&name))?);
    // This is only a hint, and the restore reports its own errors.
    for other in temporary_spaces(&cluster).await.unwrap_or_default() {
        eprintln!("note: unless another restore is running, remove its leftover with `willow space delete {other}`");
    }
    let restored = restore(server, arguments, &name, signals).await?;
    eprintln!("comparing the queue with its state {} ago, in the temporary space {name}", human_ms(restored.age_ms));
    let (includes_cancelled, is_dry_run) = (arguments.include_cancelled, arguments.dry_run);
    let merge = Merge { queue, live: &live, copy: &copy, restored: &restored, includes_cancelled, is_dry_run };
    let merging = async {
        match copy.queue(queue).get().await {
            Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => {
                Err(anyhow::anyhow!("the backup has no queue {queue} in the space {}", arguments.space).into())
            }
            Err(error) => Err(error.into()),
            Ok(_) => merge.run(output).await,
        }
    };
    let merged = tokio::select! {
        merged = merging => merged,
        signal = signals.next_ending() => Err(Failure::Interrupted(signal.as_raw())),
    };
    let deleted = cluster.delete_space(&name).await;
    if deleted.is_err() {
        eprintln!("the temporary space is still there; remove it with `willow space delete {name}`");
    }
    merged.and_then(|()| Ok(deleted.map(drop)?))
}

/// Restores the space with this name, and says what happens meanwhile. A signal stops it.
async fn restore(
    server: &Server,
    arguments: &Arguments,
    name: &str,
    signals: &mut Signals,
) -> Result<RestoredSpace, Failure> {
    let Arguments { file, backup, space, queue, data_dir, .. } = arguments;
    // A current context may name another cluster, so only the oldest form of the command looks for a local server.
    let may_be_local = !server.is_named && file.is_some() && queue.is_none();
    let local = Some(Path::new(DEFAULT_DATA_DIR)).filter(|dir| may_be_local && dir.join("node.json").exists());
    if let Some(data_dir) = data_dir.as_deref().or(local) {
        eprintln!("restoring through the data directory {}", data_dir.display());
        return through_directory(data_dir.to_owned(), arguments, name.to_owned(), signals).await;
    }
    let source = match file {
        Some(file) => BackupSource::File(file),
        None => BackupSource::Storage(backup.as_deref().unwrap_or_default()),
    };
    let client = server.client(None)?;
    tokio::select! {
        restored = client.restore_space(source, space, name, |progress| eprintln!("{progress}")) => Ok(restored?),
        signal = signals.next_ending() => {
            eprintln!("the restore was stopped; unless `willow space list` shows the space {name}, nothing of it is left");
            Err(Failure::Interrupted(signal.as_raw()))
        }
    }
}

async fn through_directory(
    data_dir: PathBuf,
    arguments: &Arguments,
    name: String,
    signals: &mut Signals,
) -> Result<RestoredSpace, Failure> {
    let (file, backup, space) = (arguments.file.clone(), arguments.backup.clone(), arguments.space.clone());
    let (is_stopped, failed) = (Arc::new(AtomicBool::new(false)), format!("the space {space} was not restored"));
    let (done, mut restored) = tokio::sync::oneshot::channel();
    // The runtime would wait for a thread of its own, even after a second signal.
    std::thread::spawn({
        let is_stopped = Arc::clone(&is_stopped);
        move || {
            let stored = RestoreFrom::Storage(backup.as_deref().unwrap_or_default());
            let from = file.as_deref().map_or(stored, RestoreFrom::File);
            let says = |progress: &str| eprintln!("{progress}");
            let is_stopped = || is_stopped.load(Ordering::Relaxed);
            let _gone = done.send(willow_server::restore_space(&data_dir, from, (&space, &name), says, is_stopped));
        }
    });
    let signal = tokio::select! {
        restored = &mut restored => return Ok(restored.context("it has failed")?.context(failed)?),
        signal = signals.next_ending() => signal,
    };
    eprintln!("stopping the restore; a second signal exits immediately");
    is_stopped.store(true, Ordering::Relaxed);
    tokio::select! {
        restored = restored => match restored.context("it has failed")? {
            // It was complete at this moment.
            Ok(restored) => return Ok(restored),
            Err(error) => eprintln!("{failed}: {error}"),
        },
        _again = signals.next_ending() => {}
    }
    Err(Failure::Interrupted(signal.as_raw()))
}
