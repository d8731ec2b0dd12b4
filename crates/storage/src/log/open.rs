//! Opening and creating a log.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use super::end::{self, End, EndMarker};
use super::format::{Decoded, SEGMENT_HEADER, SegmentHeader};
use super::index::{Group, Held, Index};
use super::options::{Options, Threading};
use super::recover::{self, Replayed, TornTail};
use super::segment::{Segment, is_spare, parse_segment, segment_path};
use super::shared::{Counters, Shared};
use super::standby::{Maker, Standby};
use super::writer::Writer;
use super::{Inner, Log};
use crate::bugs::{self, Bug};
use crate::error::{IoContext, IoError, OpenError};
use crate::vfs::{LockGuard, OpenMode, Vfs};

/// What was found when the log was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The log did not exist and was created.
    pub created: bool,
    /// Number of intact batches.
    pub batches: u64,
    /// Number of segments.
    pub segments: u64,
    /// A write that a crash cut short. It was never acknowledged, and has been removed.
    pub torn: Option<TornTail>,
}

impl Log {
    /// Whether `dir` contains a log.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn exists(vfs: &dyn Vfs, dir: &Path) -> Result<bool, OpenError> {
        vfs.create_dir_all(dir).context("create", dir)?;
        Ok(vfs.list(dir).context("list", dir)?.iter().any(|name| parse_segment(name).is_some()))
    }

    /// Opens the log in `dir` and locks the directory. Creates the log and the directory if they do not exist.
    ///
    /// All records that were reported as durable are there again. If the last write is torn, it is removed, with a
    /// warning. If anything before it is damaged or missing, this returns [`OpenError::Corrupt`] and does not change any
    /// file.
    pub fn open(vfs: Arc<dyn Vfs>, dir: &Path, options: Options) -> Result<(Self, Recovered), OpenError> {
        options.check()?;
        vfs.create_dir_all(dir).context("create", dir)?;
        let lock = lock_dir(&*vfs, dir)?;
        let mut files = find(&*vfs, dir)?;
        let end = End::read(&*vfs, dir)?;
        let found = files.nonce.map(|nonce| recover::replay(&files.segments, nonce)).transpose()?;
        check_end(dir, &files, found.as_ref().map_or(0, |found| found.sequence - 1), end)?;
        drop_empty_log(&*vfs, dir, &mut files, found.as_ref(), &options)?;
        let created = files.segments.is_empty();
        let nonce = match files.nonce {
            Some(nonce) => nonce,
            None => options.nonce.unwrap_or_else(random),
        };
        let maker = Maker {
            vfs: Arc::clone(&vfs),
            dir: dir.to_owned(),
            nonce,
            segment_bytes: options.segment_bytes,
            min_free_bytes: options.min_free_bytes,
            stop: AtomicBool::new(false),
            is_awaited: AtomicBool::new(false),
            has_large_batches: AtomicBool::new(false),
        };
        if created {
            let first = maker.make(1, files.spares.pop())?;
            files.segments.push(Arc::new(first));
        }
        let replayed = match found.filter(|_| !created) {
            Some(found) => found,
            None => recover::replay(&files.segments, nonce)?,
        };
        recover::mend(&files.segments, &replayed)?;
        let end = EndMarker::open(&*vfs, dir, End { nonce, batch: replayed.sequence - 1 });
        let recovered = report(&replayed, created, files.segments.len());
        let is_inline = options.threading == Threading::Inline;
        let standby = Standby::new(maker, files.spares, end, options.retry_interval, is_inline);
        let beyond = files.segments.split_off(replayed.tail + 1);
        let ready = keep_standby(&*vfs, dir, beyond, &options)?;
        let opening = Opening { vfs, dir: dir.to_owned(), options, nonce, lock, standby: Arc::new(standby) };
        let log = opening.finish(replayed, files.segments, ready)?;
        Ok((log, recovered))
    }
}

struct Opening {
    vfs: Arc<dyn Vfs>,
    dir: PathBuf,
    options: Options,
    nonce: u64,
    lock: Box<dyn LockGuard>,
    standby: Arc<Standby>,
}

impl Opening {
    fn finish(self, replayed: Replayed, segments: Vec<Arc<Segment>>, ready: Option<Segment>) -> Result<Log, OpenError> {
        let current = Arc::clone(&segments[replayed.tail]);
        let (offset, sequence, sealed) = (replayed.offset, replayed.sequence, replayed.sealed);
        let durable = replayed.marks.clone();
        let index = build_index(replayed, segments, self.options.cache_bytes);
        if index.state_bytes() > self.options.max_state_bytes {
            return Err(OpenError::Options(format!(
                "max_state_bytes is {}, but the log holds {} bytes of state",
                self.options.max_state_bytes,
                index.state_bytes()
            )));
        }
        let shared = Arc::new(Mutex::new(Shared {
            index,
            queue: VecDeque::new(),
            inflight: VecDeque::new(),
            queued_bytes: 0,
            remaining: current.bytes - offset,
            poisoned: None,
            closed: false,
            stuck_segment: None,
            scrub_until: 0,
            counters: Counters::default(),
        }));
        let next = current.number + 1;
        let writer = Writer {
            vfs: self.vfs,
            dir: self.dir.clone(),
            options: self.options.clone(),
            nonce: self.nonce,
            current,
            offset,
            sequence,
            sequence_at_roll: 0,
            durable,
            standby: Arc::clone(&self.standby),
            sealed,
            last_write: Duration::ZERO,
            end_synced: Instant::now(),
            buffer: Vec::new(),
            _lock: self.lock,
        };
        let inner = start(writer, shared, &self.standby, self.options).context("start a thread for", &self.dir)?;
        match ready {
            Some(segment) => self.standby.put(segment),
            None => self.standby.request(next),
        }
        Ok(Log { inner: Arc::new(inner) })
    }
}

fn start(writer: Writer, shared: Arc<Mutex<Shared>>, standby: &Arc<Standby>, options: Options) -> io::Result<Inner> {
    let work = Arc::new(Condvar::new());
    let mut threads = Vec::new();
    let (vfs, dir) = (Arc::clone(&writer.vfs), writer.dir.clone());
    let writer = Arc::new(Mutex::new(Some(writer)));
    if options.threading == Threading::Threads {
        let (writer, shared, work) = (Arc::clone(&writer), Arc::clone(&shared), Arc::clone(&work));
        let thread = std::thread::Builder::new().name("willow-log".to_owned());
        threads.push(thread.spawn(move || super::run_writer(writer, shared, &work))?);
        threads.push(standby.spawn()?);
    }
    Ok(Inner {
        shared,
        work,
        standby: Arc::clone(standby),
        vfs,
        dir,
        options,
        writer,
        has_asked: AtomicBool::new(false),
        threads: Mutex::new(threads),
    })
}

fn lock_dir(vfs: &dyn Vfs, dir: &Path) -> Result<Box<dyn LockGuard>, OpenError> {
    vfs.lock_dir(dir).map_err(|error| {
        if error.kind() == io::ErrorKind::WouldBlock {
            OpenError::Locked { dir: dir.to_owned() }
        } else {
            IoError::new("lock", dir, error).into()
        }
    })
}

#[derive(Debug)]
struct Files {
    /// Their numbers have no gaps.
    segments: Vec<Arc<Segment>>,
    nonce: Option<u64>,
    spares: Vec<PathBuf>,
}

/// Lists the directory and opens its segments.
fn find(vfs: &dyn Vfs, dir: &Path) -> Result<Files, OpenError> {
    let names = vfs.list(dir).context("list", dir)?;
    let mut numbers: Vec<u64> = names.iter().filter_map(|name| parse_segment(name)).collect();
    numbers.sort_unstable();
    let mut spares: Vec<PathBuf> = names.iter().filter(|name| is_spare(name)).map(|name| dir.join(name)).collect();
    spares.sort();
    let mut files = Files { segments: Vec::with_capacity(numbers.len()), nonce: None, spares };
    for number in numbers {
        let path = segment_path(dir, number);
        let corrupt = |reason: String| OpenError::Corrupt { path: path.clone(), offset: 0, reason };
        let last = files.segments.last().map_or(number, |last| last.number + 1);
        if last != number {
            return Err(corrupt(format!("segment {last:016x} before it is missing")));
        }
        let (segment, nonce) = open_segment(vfs, number, path.clone())?;
        if files.nonce.is_some_and(|known| known != nonce) {
            return Err(corrupt("it belongs to another log".to_owned()));
        }
        files.nonce = Some(nonce);
        files.segments.push(Arc::new(segment));
    }
    Ok(files)
}

fn open_segment(vfs: &dyn Vfs, number: u64, path: PathBuf) -> Result<(Segment, u64), OpenError> {
    let file = vfs.open(&path, OpenMode::ReadWrite).context("open", &path)?;
    let bytes = file.len().context("measure", &path)?;
    let corrupt = |reason: &str| OpenError::Corrupt { path: path.clone(), offset: 0, reason: reason.to_owned() };
    if bytes < SEGMENT_HEADER as u64 {
        return Err(corrupt("it is too short for a segment"));
    }
    let mut head = vec![0; SEGMENT_HEADER];
    file.read_exact_at(&mut head, 0).context("read", &path)?;
    let header = match SegmentHeader::decode(&head) {
        Decoded::Valid(header) => header,
        Decoded::UnknownVersion(version) => {
            return Err(OpenError::UnknownVersion { path, version });
        }
        Decoded::Invalid => return Err(corrupt("its header is damaged")),
    };
    if header.segment != number {
        return Err(corrupt("its header has the number of another segment"));
    }
    if header.bytes != bytes {
        return Err(corrupt("it does not have the length in its header"));
    }
    let segment = Segment { number, path, file, bytes };
    Ok((segment, header.nonce))
}

/// Checks that the log, whose last intact batch is `last`, has not lost its tail.
fn check_end(dir: &Path, files: &Files, last: u64, end: Option<End>) -> Result<(), OpenError> {
    if bugs::is_on(Bug::LostTailIgnored) {
        return Ok(());
    }
    let first = files.segments.first().map_or(1, |first| first.number);
    let reason = match end.filter(|end| end.batch > 0) {
        Some(end) if files.nonce.is_some_and(|nonce| nonce != end.nonce) => "it belongs to another log".to_owned(),
        Some(end) if end.batch > last => {
            format!("the log has lost its tail: it ends with batch {last}, but batch {} was durable", end.batch)
        }
        // A segment is removed only after a later one was written to.
        _ if last == 0 && first > 1 => format!("the log is empty, but its segments before {first:016x} are missing"),
        _ => return Ok(()),
    };
    Err(OpenError::Corrupt { path: dir.join(end::NAME), offset: 0, reason })
}

/// Removes the only segment if it is empty and does not have the wanted length. Also removes spare files of another
/// length.
fn drop_empty_log(
    vfs: &dyn Vfs,
    dir: &Path,
    files: &mut Files,
    found: Option<&Replayed>,
    options: &Options,
) -> Result<(), OpenError> {
    let mut kept = Vec::new();
    for spare in std::mem::take(&mut files.spares) {
        let file = vfs.open(&spare, OpenMode::Read).context("open", &spare)?;
        if file.len().context("measure", &spare)? == options.segment_bytes {
            kept.push(spare);
        } else {
            vfs.remove(&spare).context("remove", &spare)?;
        }
    }
    files.spares = kept;
    let only = match &*files.segments {
        [only] if only.bytes != options.segment_bytes => only,
        _ => return Ok(()),
    };
    if found.is_some_and(|found| found.batches == 0) {
        vfs.remove(&only.path).context("remove", &only.path)?;
        vfs.sync_dir(dir).context("sync", dir)?;
        files.segments.clear();
        files.nonce = None;
    }
    Ok(())
}

/// Keeps the next segment after the end if it is usable, and removes all later ones.
fn keep_standby(
    vfs: &dyn Vfs,
    dir: &Path,
    beyond: Vec<Arc<Segment>>,
    options: &Options,
) -> Result<Option<Segment>, OpenError> {
    let mut ready = None;
    let mut removed = false;
    // Newest first, so that a crash in between leaves no gap.
    for (order, segment) in beyond.into_iter().enumerate().rev() {
        let only_handle = Arc::into_inner(segment).expect("nothing reads the log yet");
        if order == 0 && only_handle.bytes == options.segment_bytes {
            ready = Some(only_handle);
        } else {
            let path = &only_handle.path;
            vfs.remove(path).context("remove", path)?;
            removed = true;
        }
    }
    if removed {
        vfs.sync_dir(dir).context("sync", dir)?;
    }
    Ok(ready)
}

fn build_index(replayed: Replayed, segments: Vec<Arc<Segment>>, cache_bytes: u64) -> Index {
    let mut held: BTreeMap<u64, Held> =
        segments.into_iter().map(|segment| (segment.number, Held { segment, live: 0 })).collect();
    let mut entries = replayed.entries;
    let mut groups = BTreeMap::new();
    for (id, mark) in replayed.marks {
        let slots = entries.remove(&id).unwrap_or_default();
        for slot in slots.values() {
            if let Some(held) = slot.segment().and_then(|number| held.get_mut(&number)) {
                held.live += slot.record_len();
            }
        }
        let group = Group::recovered(mark, slots.into_values());
        groups.insert(id, group);
    }
    Index::new(groups, held, cache_bytes)
}

fn report(replayed: &Replayed, created: bool, segments: usize) -> Recovered {
    if let Some(torn) = &replayed.torn {
        tracing::warn!(
            segment = torn.segment,
            offset = torn.offset,
            "the last write was cut short by a crash; it was never acknowledged, and is dropped"
        );
    }
    Recovered { created, batches: replayed.batches, segments: segments as u64, torn: replayed.torn.clone() }
}

/// An unpredictable number, from the random seed of the standard library's hash maps.
fn random() -> u64 {
    RandomState::new().hash_one("willow log nonce")
}
