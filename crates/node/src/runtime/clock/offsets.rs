//! How the time of each log compares with the clocks of this computer, in a small file.
//!
//! While a node runs, the time of its logs does not follow corrections of the wall clock. After a restart of the node, it goes on by
//! the monotonic clock, which is never corrected. After a restart of the computer, only the wall clock says how much time has passed. If a
//! single node did not know how far the two were apart, a correction would end leases at the next restart.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use willow_storage::vfs::Vfs;

use crate::small_file;

const NAME: &str = "clock.json";
/// Smaller changes are not worth a write. Each lease lasts longer than this.
const NOTED_MS: u64 = 500;
/// The most bytes of the file. Each group needs about 60.
const MOST_BYTES: u64 = 4 * 1024 * 1024;

/// How the time of a log compares with the clocks of this computer. By default, it is that of the wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offset {
    /// How far the log is behind the wall clock, in ms.
    pub(crate) behind_ms: u64,
    /// The time of the log when the monotonic clock was 0, in ms. `None` if this clock has begun anew.
    pub(crate) zero_ms: Option<u64>,
}

impl Offset {
    /// The time of the log, from the times of both clocks.
    pub(crate) fn log_ms(self, monotonic_ms: u64, wall_ms: u64) -> u64 {
        self.zero_ms
            .map_or_else(|| wall_ms.saturating_sub(self.behind_ms), |zero_ms| zero_ms.saturating_add(monotonic_ms))
    }

    fn differs(self, other: Self) -> bool {
        let (zero_ms, other_zero_ms) = (self.zero_ms.unwrap_or(0), other.zero_ms.unwrap_or(0));
        self.behind_ms.abs_diff(other.behind_ms) >= NOTED_MS || zero_ms.abs_diff(other_zero_ms) >= NOTED_MS
    }
}

/// By the number of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offsets {
    /// See [`crate::Clock::boot`].
    boot: Option<String>,
    groups: BTreeMap<u32, Offset>,
}

impl Offsets {
    /// Reads the file. If there is none, or it cannot be read, the wall clock counts. Blocks the thread.
    pub(crate) fn read(vfs: &dyn Vfs, dir: &Path, boot: Option<String>) -> Self {
        let read = || -> io::Result<Self> {
            let Some(bytes) = small_file::read(vfs, dir, NAME, MOST_BYTES)? else { return Ok(Self::default()) };
            Ok(serde_json::from_slice(&bytes)?)
        };
        let mut offsets = read().unwrap_or_else(|error| {
            tracing::warn!(%error, "{NAME} cannot be read; if the clock was corrected lately, some leases may end now");
            Self::default()
        });
        if boot.is_none() || offsets.boot != boot {
            offsets.groups.values_mut().for_each(|offset| offset.zero_ms = None);
        }
        Self { boot, ..offsets }
    }

    pub(crate) fn get(&self, group: u32) -> Offset {
        self.groups.get(&group).copied().unwrap_or_default()
    }

    /// Takes new values. Returns whether they are worth a write.
    pub(crate) fn update(&mut self, new: impl IntoIterator<Item = (u32, Offset)>) -> bool {
        let groups: BTreeMap<u32, Offset> = new.into_iter().collect();
        let is_worth_it = groups.len() != self.groups.len()
            || groups.iter().any(|(group, offset)| self.groups.get(group).is_none_or(|old| offset.differs(*old)));
        if is_worth_it {
            self.groups = groups;
        }
        is_worth_it
    }

    /// Replaces the file. Blocks the thread.
    pub(crate) fn write(&self, vfs: &dyn Vfs, dir: &Path) -> io::Result<()> {
        small_file::replace(vfs, dir, NAME, &serde_json::to_vec(self)?)
    }
}

#[cfg(test)]
mod tests {
    use willow_storage::vfs::{FaultVfs, OpenMode};

    use super::*;

    #[test]
    fn they_survive_a_restart() {
        let (vfs, dir) = (FaultVfs::new(1), Path::new("data"));
        vfs.create_dir_all(dir).unwrap();
        let read = |boot: &str| Offsets::read(&vfs, dir, Some(boot.to_owned()));
        let mut offsets = read("a");
        assert_eq!(offsets.get(0), Offset::default());
        for behind_ms in [60_000, 59_000] {
            let offset = Offset { behind_ms, zero_ms: Some(5) };
            assert!(offsets.update([(1, offset)]));
            offsets.write(&vfs, dir).unwrap();
            assert_eq!((read("a").get(1), read("a").get(2)), (offset, Offset::default()));
            assert_eq!(read("b").get(1), Offset { zero_ms: None, ..offset }, "the computer was restarted");
        }
        let offset = Offset { behind_ms: 59_001, zero_ms: Some(6) };
        assert!(!offsets.update([(1, offset)]), "clocks are never exactly the same");
        assert!(offsets.update([(1, Offset { zero_ms: Some(1000), ..offset })]));
        assert!(offsets.update([]));
    }

    #[test]
    fn a_damaged_file_does_not_stop_the_node() {
        let (vfs, dir) = (FaultVfs::new(1), Path::new("data"));
        vfs.create_dir_all(dir).unwrap();
        let file = vfs.open(&dir.join(NAME), OpenMode::CreateNew).unwrap();
        file.write_all_at(b"{\"1\": 60", 0).unwrap();
        assert_eq!(Offsets::read(&vfs, dir, None), Offsets::default());
    }
}
