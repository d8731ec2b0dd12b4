//! Damages the data directory of a stopped server, as a bad disk or a careless person would.

use std::{
    fs::{self, OpenOptions},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use anyhow::Context as _;

/// The size of the header of a segment, and of the blocks that a disk loses.
const BLOCK: usize = 4096;
/// At most this much of the end of a log is lost.
const TAIL_BLOCKS: u64 = 256;

/// A kind of damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Damage {
    /// The end of the newest segment reads as zeros. The file keeps its length.
    LostTail,
    /// A segment with entries is gone.
    LostSegment,
    /// The directory of the log is gone.
    LostLog,
    /// A bit in a segment has flipped.
    LogBit,
    /// A bit in the newest snapshot of the data has flipped.
    SnapshotBit,
    /// A bit in each snapshot of the data has flipped.
    AllSnapshots,
}

impl Damage {
    /// Every kind.
    pub const ALL: [Self; 6] =
        [Self::LostTail, Self::LostSegment, Self::LostLog, Self::LogBit, Self::SnapshotBit, Self::AllSnapshots];

    /// Damages the data directory at a position that `random` chooses. Returns false if it has no such file.
    ///
    /// # Errors
    /// If a file cannot be read or changed.
    pub fn apply(self, data: &Path, random: u64) -> anyhow::Result<bool> {
        let chosen = match self {
            Self::LostLog => vec![data.join("log")],
            Self::LostTail => Vec::from_iter(written_segments(data)?.pop()),
            Self::LostSegment | Self::LogBit => {
                let segments = written_segments(data)?;
                Vec::from_iter(random.checked_rem(segments.len() as u64).map(|at| segments[at as usize].clone()))
            }
            Self::SnapshotBit => Vec::from_iter(files(&data.join("snapshots/1"), "snap")?.pop()),
            Self::AllSnapshots => files(&data.join("snapshots/1"), "snap")?,
        };
        for path in &chosen {
            let done = match self {
                Self::LostLog => fs::remove_dir_all(path),
                Self::LostSegment => fs::remove_file(path),
                Self::LostTail => zero_tail(path, random),
                Self::LogBit | Self::SnapshotBit | Self::AllSnapshots => flip_bit(path, random),
            };
            done.with_context(|| format!("damage {}", path.display()))?;
        }
        Ok(!chosen.is_empty())
    }
}

/// The files with this extension, oldest first.
fn files(dir: &Path, extension: &str) -> anyhow::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir).with_context(|| format!("list {}", dir.display()))?;
    let mut paths: Vec<_> = entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<_>>()?;
    paths.retain(|path| path.extension().is_some_and(|its| its == extension));
    paths.sort();
    Ok(paths)
}

/// The segments that have more than their header.
fn written_segments(data: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut segments = files(&data.join("log"), "seg")?;
    segments.retain(|path| {
        let mut first = [0; 8];
        fs::File::open(path).and_then(|file| file.read_exact_at(&mut first, BLOCK as u64)).is_ok() && first != [0; 8]
    });
    Ok(segments)
}

/// The content of a file, without the blocks of zeros at its end.
fn written(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = fs::read(path)?;
    let blocks = bytes.chunks(BLOCK).rposition(|block| block != [0; BLOCK]).map_or(0, |last| last + 1);
    bytes.truncate(blocks * BLOCK);
    Ok(bytes)
}

fn zero_tail(path: &Path, random: u64) -> std::io::Result<()> {
    let end = written(path)?.len();
    let from = end.saturating_sub((1 + random % TAIL_BLOCKS) as usize * BLOCK).max(BLOCK);
    OpenOptions::new().write(true).open(path)?.write_all_at(&vec![0; end - from], from as u64)
}

/// Zeros are spared, because most of them are padding.
fn flip_bit(path: &Path, random: u64) -> std::io::Result<()> {
    let bytes = written(path)?;
    let near = (random >> 8) as usize % bytes.len().max(1);
    let at = bytes[..=near].iter().rposition(|byte| *byte != 0).unwrap_or(near);
    OpenOptions::new().write(true).open(path)?.write_all_at(&[bytes[at] ^ 1 << (random % 8)], at as u64)
}
