//! Prepares the next segment in advance, so that switching to it costs nothing.
//!
//! A segment is prepared under a spare name, from a recycled file or a new one filled with zeros. It gets its header,
//! is synced and renamed, and then its directory is synced. If a step fails, the unfinished file is removed, and the
//! log tries again later. Nothing is lost.
//!
//! The same thread syncs the end marker and closes removed segments, so that no commit waits for these either.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use super::end::EndMarker;
use super::format::SegmentHeader;
use super::segment::{Segment, segment_path, spare_path};
use crate::error::{IoContext, IoError};
use crate::vfs::{OpenMode, Vfs};

/// Zeros are written and synced in steps of this size. This keeps the disk's queue short, so that commits in the
/// meantime are not delayed.
const FILL_BYTES: usize = 1 << 20;
/// From this size on, the sync of a batch takes about as long without zeros as with them.
const LARGE_BATCH_BYTES: u64 = 64 << 10;
/// Most files kept for recycling.
const MAX_SPARES: usize = 2;

/// Creates segments.
#[derive(Debug)]
pub(crate) struct Maker {
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) dir: PathBuf,
    pub(crate) nonce: u64,
    pub(crate) segment_bytes: u64,
    pub(crate) min_free_bytes: u64,
    /// Set when the log is closed. Stops the creation of a segment.
    pub(crate) stop: AtomicBool,
    /// Whether the log is waiting for the segment.
    pub(crate) is_awaited: AtomicBool,
    /// Whether the log writes large batches. Zeros make only small writes faster, and would double the bytes written.
    pub(crate) has_large_batches: AtomicBool,
}

impl Maker {
    /// Creates segment `number`, from `spare` if there is one.
    pub(crate) fn make(&self, number: u64, spare: Option<PathBuf>) -> Result<Segment, IoError> {
        let (path, recycled) = match spare {
            Some(path) => (path, true),
            None => (spare_path(&self.dir, number), false),
        };
        let result = self.prepare(number, &path, recycled);
        if result.is_err()
            && let Err(error) = self.vfs.remove(&path)
        {
            tracing::debug!(path = %path.display(), %error, "half-made segment not removed");
        }
        result
    }

    fn prepare(&self, number: u64, from: &Path, recycled: bool) -> Result<Segment, IoError> {
        let file = if recycled {
            self.vfs.open(from, OpenMode::ReadWrite)
        } else {
            self.check_free()?;
            // An earlier try may have left a file.
            if let Err(error) = self.vfs.remove(from)
                && error.kind() != std::io::ErrorKind::NotFound
            {
                return Err(IoError::new("remove", from, error));
            }
            self.vfs.open(from, OpenMode::CreateNew)
        }
        .context("create", from)?;
        let segment = Segment { number, path: from.to_owned(), file, bytes: self.segment_bytes };
        if !recycled {
            self.fill(&segment)?;
        }
        let header = SegmentHeader { nonce: self.nonce, segment: number, bytes: self.segment_bytes };
        segment.write(&header.encode(), 0)?;
        segment.sync()?;
        let path = segment_path(&self.dir, number);
        self.vfs.rename(from, &path).context("rename", from)?;
        self.vfs.sync_dir(&self.dir).context("sync", &self.dir)?;
        Ok(Segment { path, ..segment })
    }

    fn check_free(&self) -> Result<(), IoError> {
        let free = self.vfs.free_bytes(&self.dir).context("measure the free space of", &self.dir)?;
        let needed = self.min_free_bytes.saturating_add(self.segment_bytes);
        if free >= needed {
            return Ok(());
        }
        let reason =
            format!("{free} bytes are free, and a new segment needs {needed} ({} to stay free)", self.min_free_bytes);
        let full = std::io::Error::new(std::io::ErrorKind::StorageFull, reason);
        Err(IoError::new("make a segment in", &self.dir, full))
    }

    fn fill(&self, segment: &Segment) -> Result<(), IoError> {
        let is_reserved = segment.file.reserve(segment.bytes).context("reserve", &segment.path)?;
        let zeros = vec![0; FILL_BYTES];
        let mut offset = 0;
        while offset < segment.bytes {
            if self.stop.load(Ordering::Relaxed) {
                let closed = std::io::Error::from(std::io::ErrorKind::Interrupted);
                return Err(IoError::new("fill", &segment.path, closed));
            }
            let is_useless = self.is_awaited.load(Ordering::Relaxed) || self.has_large_batches.load(Ordering::Relaxed);
            if is_reserved && is_useless {
                break;
            }
            let len = (segment.bytes - offset).min(FILL_BYTES as u64);
            segment.write(&zeros[..len as usize], offset)?;
            segment.sync()?;
            offset += len;
        }
        Ok(())
    }
}

#[derive(Debug, Default)]
struct State {
    /// Number of the segment to create.
    want: Option<u64>,
    ready: Option<Segment>,
    failed: Option<IoError>,
    spares: Vec<PathBuf>,
    /// Number of the newest segment that is ready, or was requested.
    newest: u64,
    /// The segments up to this one are not recycled.
    scrub_until: u64,
    /// Removed segments that are still open.
    removed: Vec<Arc<Segment>>,
    /// The end marker has to be synced.
    is_end_due: bool,
    stop: bool,
}

/// The next segment, finished or not.
#[derive(Debug)]
pub(crate) struct Standby {
    pub(crate) end: EndMarker,
    maker: Maker,
    state: Mutex<State>,
    changed: Condvar,
    retry_interval: Duration,
    inline: bool,
}

impl Standby {
    pub(crate) fn new(
        maker: Maker,
        spares: Vec<PathBuf>,
        end: EndMarker,
        retry_interval: Duration,
        inline: bool,
    ) -> Self {
        Self {
            end,
            maker,
            state: Mutex::new(State { spares, ..State::default() }),
            changed: Condvar::new(),
            retry_interval,
            inline,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the thread that creates segments.
    pub(crate) fn spawn(self: &Arc<Self>) -> std::io::Result<thread::JoinHandle<()>> {
        let standby = Arc::clone(self);
        thread::Builder::new().name("willow-segments".to_owned()).spawn(move || standby.run())
    }

    fn run(&self) {
        let mut state = self.lock();
        while !state.stop || state.is_end_due {
            if std::mem::take(&mut state.is_end_due) {
                drop(state);
                self.end.sync();
                state = self.lock();
                continue;
            }
            // The next segment comes first, unless it needs this disk space.
            if (state.want.is_none() || state.failed.is_some())
                && let Some(removed) = state.removed.pop()
            {
                drop(state);
                drop(removed);
                state = self.lock();
                continue;
            }
            if state.want.is_none() {
                state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
                continue;
            }
            state = self.make(state);
            if state.failed.is_some() && !state.stop && state.removed.is_empty() {
                (state, _) =
                    self.changed.wait_timeout(state, self.retry_interval).unwrap_or_else(PoisonError::into_inner);
            }
        }
    }

    /// Creates the wanted segment. The lock is released in the meantime.
    fn make<'a>(&'a self, mut state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        let Some(number) = state.want else {
            return state;
        };
        let spare = state.spares.pop();
        drop(state);
        let made = self.maker.make(number, spare);
        state = self.lock();
        self.maker.is_awaited.store(false, Ordering::Relaxed);
        match made {
            Ok(segment) => {
                if state.failed.take().is_some() {
                    tracing::info!(segment = number, "a segment could be made again");
                }
                state.want = None;
                state.ready = Some(segment);
            }
            Err(error) => {
                if state.failed.is_none() && !state.stop {
                    tracing::warn!(segment = number, %error, "cannot make the next segment");
                }
                state.failed = Some(error);
            }
        }
        self.changed.notify_all();
        state
    }

    /// Requests a sync of the end marker.
    pub(crate) fn sync_end(&self) {
        if self.inline {
            return self.end.sync();
        }
        self.lock().is_end_due = true;
        self.changed.notify_all();
    }

    /// Notes that the last segment was filled by so many batches.
    pub(crate) fn note_batches(&self, batches: u64) {
        let are_large = batches.saturating_mul(LARGE_BATCH_BYTES) <= self.maker.segment_bytes;
        self.maker.has_large_batches.store(are_large, Ordering::Relaxed);
    }

    /// Requests segment `number`.
    pub(crate) fn request(&self, number: u64) {
        let mut state = self.lock();
        (state.want, state.newest) = (Some(number), number);
        if self.inline {
            drop(self.make(state));
        } else {
            self.changed.notify_all();
        }
    }

    /// Adds a prepared segment that was found when the log was opened.
    pub(crate) fn put(&self, segment: Segment) {
        let mut state = self.lock();
        state.newest = segment.number;
        state.ready = Some(segment);
    }

    /// Whether [`Standby::take`] would return a segment at once.
    pub(crate) fn is_ready(&self) -> bool {
        self.lock().ready.is_some()
    }

    /// Recycles none of the files that exist now. Returns the last segment that may be one of them, and the spare files.
    pub(crate) fn stop_recycling(&self) -> (u64, Vec<PathBuf>) {
        let mut state = self.lock();
        state.scrub_until = state.newest;
        (state.newest, std::mem::take(&mut state.spares))
    }

    /// Returns the requested segment, and waits for it if it is not finished. If creating it failed, returns the error;
    /// the log will try again.
    pub(crate) fn take(&self) -> Result<Segment, IoError> {
        let mut state = self.lock();
        if self.inline && state.ready.is_none() {
            state = self.make(state);
        }
        loop {
            if let Some(segment) = state.ready.take() {
                return Ok(segment);
            }
            if let Some(error) = &state.failed {
                return Err(error.clone());
            }
            self.maker.is_awaited.store(true, Ordering::Relaxed);
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// The error, if creating the segment failed.
    pub(crate) fn failure(&self) -> Option<IoError> {
        self.lock().failed.clone()
    }

    /// Tries again at once if creating the segment failed and no thread does it.
    pub(crate) fn retry(&self) {
        let state = self.lock();
        if self.inline && state.failed.is_some() {
            drop(self.make(state));
        }
    }

    /// Whether segment `number` should be recycled.
    pub(crate) fn wants_spare(&self, number: u64) -> bool {
        let state = self.lock();
        state.spares.len() < MAX_SPARES && number > state.scrub_until
    }

    /// Adds the file of segment `number` for recycling. It must have a segment's length.
    pub(crate) fn add_spare(&self, number: u64, path: PathBuf) {
        let mut state = self.lock();
        // A scrub has begun meanwhile, and removes the file.
        if number <= state.scrub_until {
            return;
        }
        state.spares.push(path);
        if !self.inline {
            self.changed.notify_all();
        } else if state.failed.is_some() {
            drop(self.make(state));
        }
    }

    /// Closes a removed segment. The file system frees its blocks only then, which takes tens of milliseconds.
    pub(crate) fn close(&self, segment: Arc<Segment>) {
        if !self.inline {
            self.lock().removed.push(segment);
            self.changed.notify_all();
        }
    }

    /// Stops the thread.
    pub(crate) fn stop(&self) {
        self.maker.stop.store(true, Ordering::Relaxed);
        self.lock().stop = true;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vfs::StdVfs;

    #[test]
    fn a_log_that_waits_gets_its_segment_before_it_is_full_of_zeros() {
        let dir = tempfile::tempdir().unwrap();
        let segment_bytes = 64 << 20;
        let maker = Maker {
            vfs: Arc::new(StdVfs),
            dir: dir.path().to_owned(),
            nonce: 1,
            segment_bytes,
            min_free_bytes: 0,
            stop: AtomicBool::new(false),
            is_awaited: AtomicBool::new(true),
            has_large_batches: AtomicBool::new(false),
        };
        let segment = maker.make(1, None).unwrap();
        assert_eq!(segment.file.len().unwrap(), segment_bytes);
        let mut last = [1; 4096];
        segment.file.read_exact_at(&mut last, segment_bytes - 4096).unwrap();
        assert_eq!(last, [0; 4096]);
        use std::os::unix::fs::MetadataExt as _;
        let space = std::fs::metadata(&segment.path).unwrap().blocks() * 512;
        assert!(space >= segment_bytes, "a write must not find the disk full: {space}");
    }
}
