//! The audit log: a JSON object on each line, for every call that manages something, and for every refused caller.
//!
//! A thread of its own writes the file. If the disk is slow or full, entries are lost and counted, but requests are
//! still served.

pub(crate) mod log_file;

use std::{
    io::{self, Write},
    path::Path,
    sync::{
        Arc, OnceLock,
        mpsc::{self, Receiver, RecvTimeoutError, SyncSender},
    },
    time::{Duration, Instant, SystemTime},
};

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use serde::Serialize;

use crate::audit::log_file::LogFile;

/// Entries that wait for the disk. Each has up to some hundred bytes.
const WAITING: usize = 10_000;
/// The most characters of a path or a subject in the log.
const TEXT_LEN: usize = 500;
/// The most refusals that are written down in a second. Otherwise, any client could fill the disk.
const REFUSALS_PER_SECOND: u32 = 10;
/// How often to look whether another process has renamed or deleted the file, if there is nothing to write.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// One call.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Entry {
    pub(crate) time: String,
    /// The name of the identity. Empty if the caller is not authenticated, or access control is off.
    pub(crate) by: String,
    pub(crate) method: &'static str,
    pub(crate) path: String,
    /// Absent for the space `default`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) space: Option<String>,
    pub(crate) status: u16,
    /// What was changed, or why the caller was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) detail: Option<String>,
}

/// What the audit log says about a call, besides its path. Part of the response, but not sent.
#[derive(Clone, Debug)]
pub(crate) struct Detail(pub(crate) String);

/// What a call is about, in addition to its path, such as the name of a new queue. Part of each request that manages something.
/// The code that reads the body sets it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subject(pub(crate) Arc<OnceLock<String>>);

/// Writes entries to a file.
#[derive(Debug)]
pub(crate) struct Audit {
    entries: SyncSender<Entry>,
    /// `None` in tests.
    file: Option<Arc<LogFile>>,
    lost: Counter,
    /// A second, and the refusals in it.
    refusals: Mutex<(Instant, u32)>,
}

impl Audit {
    /// Opens the file, and continues after what is in it. `lost` counts the entries that could not be written.
    pub(crate) fn open(path: &Path, lost: Counter) -> io::Result<Self> {
        let file = Arc::new(LogFile::open(path)?);
        let (entries, received) = mpsc::sync_channel(WAITING);
        let (failed, written) = (lost.clone(), Arc::clone(&file));
        // If the file cannot be opened again, the next line says so.
        let look = move || drop(written.follow());
        let written = Arc::clone(&file);
        let write = move || write(&received, &*written, &failed, look);
        std::thread::Builder::new().name("audit".to_owned()).spawn(write)?;
        Ok(Self { file: Some(file), ..Self::new(entries, lost) })
    }

    fn new(entries: SyncSender<Entry>, lost: Counter) -> Self {
        Self { entries, file: None, lost, refusals: Mutex::new((Instant::now(), 0)) }
    }

    /// Continues in a new file, because another process has renamed the old one.
    pub(crate) fn reopen(&self) -> io::Result<()> {
        self.file.as_ref().map_or(Ok(()), |file| file.reopen())
    }

    /// Adds an entry about a refused caller, unless there are too many of them. Never waits.
    pub(crate) fn add_refusal(&self, entry: Entry) {
        let mut refusals = self.refusals.lock();
        if refusals.0.elapsed() >= Duration::from_secs(1) {
            *refusals = (Instant::now(), 0);
        }
        refusals.1 += 1;
        if refusals.1 > REFUSALS_PER_SECOND {
            self.lost.inc();
        } else {
            self.add(entry);
        }
    }

    /// Adds an entry. Never waits.
    pub(crate) fn add(&self, entry: Entry) {
        if self.entries.try_send(entry).is_err() {
            self.lost.inc();
        }
    }
}

/// The path of a request, or what it is about. Anonymous clients must not fill the disk.
pub(crate) fn shortened(text: &str) -> String {
    text.chars().take(TEXT_LEN).collect()
}

/// The current time, as in RFC 3339.
pub(crate) fn now() -> String {
    humantime::format_rfc3339_millis(SystemTime::now()).to_string()
}

/// Writes entries until there can be no more. Calls `look` whenever nothing comes for a while.
fn write(entries: &Receiver<Entry>, mut file: impl Write, lost: &Counter, look: impl Fn()) {
    let mut is_broken = false;
    loop {
        let entry = match entries.recv_timeout(LOOK_EVERY) {
            Ok(entry) => entry,
            Err(RecvTimeoutError::Timeout) => {
                look();
                continue;
            }
            Err(RecvTimeoutError::Disconnected) => return,
        };
        let mut line = serde_json::to_vec(&entry).unwrap_or_default();
        line.push(b'\n');
        let written = file.write_all(&line);
        if let Err(error) = &written {
            lost.inc();
            if !is_broken {
                tracing::error!(%error, "the audit log cannot be written; requests are served without it");
            }
        }
        is_broken = written.is_err();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(by: &str) -> Entry {
        let (method, path, space) = ("DELETE", "/v1/queues/a".to_owned(), None);
        Entry { time: now(), by: by.to_owned(), method, path, space, status: 202, detail: None }
    }

    #[test]
    fn a_disk_that_fails_stops_nobody() {
        struct Broken;
        impl Write for Broken {
            fn write(&mut self, _: &[u8]) -> io::Result<usize> {
                Err(io::ErrorKind::StorageFull.into())
            }
            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        let lost = Counter::default();
        let (entries, received) = mpsc::sync_channel(2);
        let audit = Audit::new(entries, lost.clone());
        (0..5).for_each(|_| audit.add(entry("a")));
        assert_eq!(lost.get(), 3, "nobody reads, and nobody waits");
        drop(audit);
        write(&received, Broken, &lost, || {});
        assert_eq!(lost.get(), 5);
    }

    #[test]
    fn refused_callers_cannot_fill_the_disk() {
        let (entries, received) = mpsc::sync_channel(100_000);
        let audit = Audit::new(entries, Counter::default());
        let began = Instant::now();
        (0..10_000).for_each(|_| audit.add_refusal(entry("")));
        audit.add(entry("ann"));
        let seconds = u32::try_from(began.elapsed().as_secs()).unwrap() + 1;
        let written: Vec<Entry> = received.try_iter().collect();
        assert!(written.len() <= (REFUSALS_PER_SECOND * seconds) as usize + 1, "{}", written.len());
        assert_eq!(written.last().map(|entry| &*entry.by), Some("ann"));
    }

    #[test]
    fn entries_are_lines_of_json() {
        let (entries, received) = mpsc::sync_channel(2);
        let audit = Audit::new(entries, Counter::default());
        audit.add(entry("root\n"));
        drop(audit);
        let mut file = Vec::new();
        write(&received, &mut file, &Counter::default(), || {});
        let line: serde_json::Value = serde_json::from_slice(&file).unwrap();
        assert_eq!((&line["by"], &line["status"], line.get("space")), (&"root\n".into(), &202.into(), None));
        assert_eq!(file.iter().filter(|byte| **byte == b'\n').count(), 1);
    }
}
