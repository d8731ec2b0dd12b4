//! A file that lines are added to. Others may rename or delete it at any time, as `logrotate` does.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// `logrotate` creates a new file right after it has renamed the old one, and complains if another process did so. For
/// this long, lines still go into the old file.
const OTHERS_CREATE_IT: Duration = Duration::from_secs(2);

/// See the module. Only its owner can read a new file.
#[derive(Debug)]
pub struct LogFile {
    path: PathBuf,
    in_use: Mutex<InUse>,
}

#[derive(Debug)]
struct InUse {
    file: File,
    /// Since when no file has the path.
    missing_since: Option<Instant>,
}

impl LogFile {
    /// Opens the file, and continues after what is in it.
    ///
    /// # Errors
    /// If this is not possible.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { in_use: Mutex::new(InUse::open(path)?), path: path.to_owned() })
    }

    /// Continues in the file that has the path now, or else in a new one.
    ///
    /// # Errors
    /// If this is not possible. Then the old file stays in use.
    pub fn reopen(&self) -> io::Result<()> {
        *self.in_use.lock() = InUse::open(&self.path)?;
        Ok(())
    }

    /// Does this if another process has renamed or deleted the file.
    ///
    /// # Errors
    /// As [`Self::reopen`].
    pub(crate) fn follow(&self) -> io::Result<()> {
        self.in_use.lock().follow(&self.path)
    }
}

/// One call writes one line.
impl Write for &LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut in_use = self.in_use.lock();
        if let Err(error) = in_use.follow(&self.path)
            && in_use.is_deleted()
        {
            return Err(error);
        }
        in_use.file.write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl InUse {
    fn open(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
        Ok(Self { file, missing_since: None })
    }

    fn follow(&mut self, path: &Path) -> io::Result<()> {
        let own = self.file.metadata()?;
        match fs::metadata(path) {
            Ok(there) if (there.dev(), there.ino()) == (own.dev(), own.ino()) => {
                self.missing_since = None;
                return Ok(());
            }
            Err(error)
                if error.kind() == io::ErrorKind::NotFound
                    && own.nlink() > 0
                    && self.missing_since.get_or_insert_with(Instant::now).elapsed() < OTHERS_CREATE_IT =>
            {
                return Ok(());
            }
            _ => {}
        }
        *self = Self::open(path)?;
        Ok(())
    }

    /// Whether no process could read what is written.
    fn is_deleted(&self) -> bool {
        self.file.metadata().is_ok_and(|file| file.nlink() == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file in a folder of its own, and its first line.
    fn begin() -> (tempfile::TempDir, PathBuf, LogFile) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let log = LogFile::open(&path).unwrap();
        writeln!(&log, "one").unwrap();
        (folder, path, log)
    }

    fn read(path: &Path) -> String {
        fs::read_to_string(path).unwrap()
    }

    #[test]
    fn failure_46_no_line_is_lost_when_the_file_is_replaced() {
        let (folder, path, log) = begin();
        let old = folder.path().join("log.1");
        fs::rename(&path, &old).unwrap();
        (&log).write_all(b"two\n").unwrap();
        assert!(!path.exists(), "somebody may be about to create it");
        fs::write(&path, "").unwrap();
        (&log).write_all(b"three\n").unwrap();
        assert_eq!((&*read(&old), &*read(&path)), ("one\ntwo\n", "three\n"));
    }

    #[test]
    fn a_new_file_is_created_if_nobody_else_does() {
        let (folder, path, log) = begin();
        fs::remove_file(&path).unwrap();
        (&log).write_all(b"two\n").unwrap();
        assert_eq!(read(&path), "two\n", "at once, because nobody can read the old one");
        fs::rename(&path, folder.path().join("log.1")).unwrap();
        log.follow().unwrap();
        log.in_use.lock().missing_since = Instant::now().checked_sub(OTHERS_CREATE_IT);
        log.follow().unwrap();
        assert_eq!(read(&path), "");
        fs::rename(&path, folder.path().join("log.2")).unwrap();
        log.reopen().unwrap();
        assert_eq!(read(&path), "", "somebody has asked for it");
    }

    #[test]
    fn a_line_that_nobody_could_read_is_an_error() {
        let (folder, path, log) = begin();
        fs::rename(&path, folder.path().join("log.1")).unwrap();
        fs::create_dir(&path).unwrap();
        assert!(log.reopen().is_err());
        (&log).write_all(b"two\n").unwrap();
        assert_eq!(read(&folder.path().join("log.1")), "one\ntwo\n", "the old file is better than none");
        fs::remove_file(folder.path().join("log.1")).unwrap();
        assert!((&log).write_all(b"three\n").is_err());
    }
}
