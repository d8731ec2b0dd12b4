//! The thread of the continuous backups. The leader of the catalogue makes them, and the other nodes watch the storage.
//!
//! Only this thread waits for the storage, and nothing waits for this thread, not even a shutdown.

use std::{
    io,
    time::{Duration, Instant},
};

use tokio_util::task::AbortOnDropHandle;
use willow_archive::Archive;

use super::{
    problems::Storage,
    upload::{Failure, Source, Stored, TIME_LIMIT, Uploader},
};
use crate::{app::App, metrics::backups::BackupMetrics};

/// How often a node checks whether it is in charge.
const ROLE_CHECK: Duration = Duration::from_millis(250);
/// A node that is not in charge lists the storage once in this many intervals.
const INTERVALS_PER_LISTING: u32 = 10;

/// The state of the thread.
struct Continuous {
    source: Source,
    archive: Archive,
    metrics: BackupMetrics,
    interval: Duration,
    /// Set while this node is in charge, once it has read the storage.
    uploader: Option<Uploader>,
    last_complete_ms: Option<u64>,
    /// The wall clock at the start of this thread.
    started_ms: u64,
}

/// Starts the thread, if backups are on. It ends when the server stops.
pub(crate) fn start(app: &App) -> io::Result<()> {
    let Some(archive) = app.archive.clone() else { return Ok(()) };
    let (config, node, metrics) = (app.config(), app.backend.node().clone(), app.metrics.backups.clone());
    let (interval, started_ms) = (Duration::from_millis(config.backup_interval_ms), node.wall_clock_ms());
    metrics.enabled.set(1);
    metrics.interval.set(interval.as_secs_f64());
    let source = Source { node, config, runtime: app.threads.long_calls().clone(), stopping: app.stopping.clone() };
    let state = Continuous { source, archive, metrics, interval, uploader: None, last_complete_ms: None, started_ms };
    std::thread::Builder::new().name("backups".to_owned()).spawn(move || state.run()).map(drop)
}

impl Continuous {
    fn run(mut self) {
        let (mut was_in_charge, mut due) = (false, Instant::now());
        loop {
            let (is_in_charge, began) = (self.source.node.is_in_charge_of_backups(), Instant::now());
            if is_in_charge != was_in_charge || began >= due {
                let problem = if is_in_charge { self.lead() } else { self.watch() };
                self.source.node.report_backup_problem(problem);
                let period = if is_in_charge { self.interval } else { self.interval * INTERVALS_PER_LISTING };
                // Slow backups leave a pause, in which values can move between partitions.
                (was_in_charge, due) = (is_in_charge, (began + period).max(Instant::now() + self.interval / 4));
            }
            let pause = due.saturating_duration_since(Instant::now()).min(ROLE_CHECK);
            if self.source.run(async move { tokio::time::sleep(pause).await }).is_err() {
                return;
            }
        }
    }

    fn storage(&self) -> Storage<'_> {
        Storage { location: self.archive.location(), last_complete_ms: self.last_complete_ms }
    }

    fn note_complete(&mut self, time_ms: Option<u64>) {
        self.last_complete_ms = time_ms;
        self.metrics.last_complete.set(Duration::from_millis(time_ms.unwrap_or(0)).as_secs_f64());
    }

    /// Learns of the backups of other nodes and earlier processes. Returns the time of the newest one, complete or not.
    fn list(&mut self) -> Result<Option<u64>, willow_archive::Error> {
        let entries = self.archive.list(Some(&self.source.node.cluster_in_backups()))?;
        self.note_complete(entries.iter().filter(|entry| entry.is_complete).map(|entry| entry.time_ms).max());
        Ok(entries.iter().map(|entry| entry.time_ms).max())
    }

    /// The turn of a node that is not in charge. Returns its problem.
    fn watch(&mut self) -> Option<String> {
        self.uploader = None;
        self.metrics.missing_spaces.set(0);
        let (node, listed) = (self.source.node.id(), self.list());
        match listed {
            Ok(newest_ms) => {
                let newest_ms = newest_ms.unwrap_or(0).max(self.started_ms);
                let age = Duration::from_millis(self.source.node.wall_clock_ms().saturating_sub(newest_ms));
                (age > TIME_LIMIT + 2 * self.interval).then(|| self.storage().abandoned(node))
            }
            Err(error) => {
                tracing::warn!(location = self.archive.location(), %error, "the backup storage cannot be read");
                Some(self.storage().unreadable(node, error))
            }
        }
    }

    /// The turn of the node in charge. Returns its problem.
    fn lead(&mut self) -> Option<String> {
        let (began, _watchdog) = (Instant::now(), self.watchdog());
        let problem = match self.back_up() {
            Ok(stored) => self.note_stored(&stored, began.elapsed()),
            Err(Failure::Stopping) => return None,
            Err(error) => {
                self.metrics.failures.inc();
                tracing::error!(location = self.archive.location(), %error, "a backup has failed");
                Some(self.storage().failed(error))
            }
        };
        // The storage may need long for its next answer, too.
        if problem.is_some() {
            self.source.node.report_backup_problem(problem.clone());
        }
        // After a failure, this may make room in a full storage.
        let pruned = self.prune().inspect_err(|error| tracing::warn!(%error, "old backups were not deleted"));
        let unrelated = || self.archive.unrelated_cluster(&self.source.node.cluster_in_backups()).ok().flatten();
        problem
            .or_else(|| pruned.err().map(|error| self.storage().not_pruned(error)))
            .or_else(|| unrelated().map(|cluster| self.storage().shared_with(&cluster)))
    }

    /// Reports a turn that does not end, for example on a network file system that is away.
    fn watchdog(&self) -> AbortOnDropHandle<()> {
        let (node, problem) = (self.source.node.clone(), self.storage().hangs());
        AbortOnDropHandle::new(self.source.runtime.spawn(async move {
            tokio::time::sleep(TIME_LIMIT).await;
            tracing::error!("{problem}");
            node.report_backup_problem(Some(problem));
        }))
    }

    fn back_up(&mut self) -> Result<Stored, Failure> {
        let uploader = match self.uploader.take() {
            Some(uploader) => uploader,
            None => {
                self.list()?;
                let writer = self.archive.writer(&self.source.node.cluster_in_backups())?;
                tracing::info!(location = self.archive.location(), "this node makes the backups");
                Uploader::new(writer)
            }
        };
        let uploader = self.uploader.insert(uploader);
        let before = uploader.writer.uploaded_bytes();
        let stored = uploader.back_up(&self.source);
        self.metrics.uploaded_bytes.inc_by(uploader.writer.uploaded_bytes() - before);
        stored
    }

    fn note_stored(&mut self, stored: &Stored, took: Duration) -> Option<String> {
        if stored.missing.is_empty() {
            self.note_complete(Some(stored.time_ms));
        }
        self.metrics.duration.set(took.as_secs_f64());
        self.metrics.missing_spaces.set(i64::try_from(stored.missing.len()).unwrap_or(i64::MAX));
        tracing::debug!(id = stored.id, ?took, "a backup is stored");
        self.storage().incomplete(stored).inspect(|problem| tracing::warn!(id = stored.id, "{problem}"))
    }

    fn prune(&mut self) -> Result<(), willow_archive::Error> {
        let Some(Uploader { writer, .. }) = &mut self.uploader else { return Ok(()) };
        let (retention, before) =
            (Duration::from_millis(self.source.config.backup_retention_ms), writer.uploaded_bytes());
        let pruned = writer.prune(self.source.node.wall_clock_ms(), retention);
        self.metrics.uploaded_bytes.inc_by(writer.uploaded_bytes() - before);
        pruned.map(drop)
    }
}
