//! Removes large files without stalling the log.
//!
//! While a file system frees a file, the syncs of all other files may wait: 60 to 110 ms for 256 MiB on ext4 with `discard`. So a large
//! file loses its name first, and then shrinks in steps. As with a plain removal, whoever has it open can read on: each open file has a
//! shared lock, and shrinking needs the exclusive one.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// So much is freed at once, in bytes. This delays a sync by about 2 ms.
const STEP_BYTES: u64 = 4 << 20;

/// Keeps a file that was just opened from shrinking. Fails if it was removed first.
pub(super) fn keep_content(file: &File, path: &Path) -> io::Result<()> {
    // Where locks do not work, nothing shrinks.
    let _unsupported = file.try_lock_shared();
    // Some file systems count no links at all.
    if file.metadata()?.nlink() == 0 { path.metadata().map(drop) } else { Ok(()) }
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    let is_large = fs::symlink_metadata(path).is_ok_and(|it| it.is_file() && it.nlink() == 1 && it.len() > STEP_BYTES);
    let large = is_large.then(|| File::options().write(true).open(path).ok()).flatten();
    fs::remove_file(path)?;
    let Some(file) = large else { return Ok(()) };
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or_else(|| Path::new(".")).to_owned();
    // After any error, closing the file frees the rest at once.
    if file.try_lock().is_ok() {
        let _failed = shrink(&file, &dir);
    } else {
        let later = move || file.lock().and_then(|()| shrink(&file, &dir));
        let _failed = std::thread::Builder::new().name("willow-removal".to_owned()).spawn(later);
    }
    Ok(())
}

fn shrink(file: &File, dir: &Path) -> io::Result<()> {
    // Otherwise, a crash could bring the name back without the content.
    File::open(dir)?.sync_all()?;
    let metadata = file.metadata()?;
    if metadata.nlink() > 0 {
        return Ok(());
    }
    (0..metadata.len().div_ceil(STEP_BYTES)).rev().try_for_each(|steps| file.set_len(steps * STEP_BYTES))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::vfs::{OpenMode, StdVfs, Vfs};

    const BYTES: usize = 2 * STEP_BYTES as usize + 1;

    #[test]
    fn a_removed_file_shrinks_only_after_its_last_reader() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("large");
        fs::write(&path, vec![7; BYTES]).unwrap();
        // It has no lock, so it sees the file shrink.
        let observer = File::open(&path).unwrap();
        let reader = StdVfs.open(&path, OpenMode::Read).unwrap();
        StdVfs.remove(&path).unwrap();
        assert!(!path.exists());
        let mut bytes = vec![0; BYTES];
        reader.read_exact_at(&mut bytes, 0).unwrap();
        assert!(bytes.iter().all(|byte| *byte == 7));

        drop(reader);
        let deadline = Instant::now() + Duration::from_secs(60);
        while observer.metadata().unwrap().len() > 0 {
            assert!(Instant::now() < deadline, "it does not shrink");
            std::thread::sleep(Duration::from_millis(5));
        }
        let too_late = keep_content(&observer, &path).unwrap_err();
        assert_eq!(too_late.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_file_with_another_name_keeps_its_content() {
        let dir = tempfile::tempdir().unwrap();
        let [path, hard, symbolic] = ["large", "hard", "symbolic"].map(|name| dir.path().join(name));
        fs::write(&path, vec![7; BYTES]).unwrap();
        fs::hard_link(&path, &hard).unwrap();
        StdVfs.remove(&path).unwrap();
        std::os::unix::fs::symlink(&hard, &symbolic).unwrap();
        StdVfs.remove(&symbolic).unwrap();
        assert_eq!(fs::read(&hard).unwrap().len(), BYTES);
    }
}
