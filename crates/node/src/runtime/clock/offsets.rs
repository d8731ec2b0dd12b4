//! How the time of each log compares with the clocks of this computer, in a small file.
//!
//! While a node runs, the time of its logs does not follow corrections of the wall clock. After a restart of the node, it goes on by
//! the monotonic clock, which is never corrected. After a restart of the computer, only the wall clock says how much time has passed. If a
//! single node did not know how far the two were apart, a correction would end leases at the next restart.
//!
//! A member of a cluster also notes how far each log has come. If all members of an idle group restart at once, nothing else says how
//! old its last batch is.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use willow_model::bugs::{self, Bug};
use willow_storage::vfs::Vfs;

use crate::small_file;

const NAME: &str = "clock.json";
/// Smaller changes are not worth a write. Each lease lasts longer than this.
const NOTED_MS: u64 = 500;
/// How often [`Progress`] is worth a write, in ms.
const PROGRESS_MS: u64 = 5_000;
/// The most bytes of the file. Each group needs about 110.
const MOST_BYTES: u64 = 4 * 1024 * 1024;

/// How the time of a log compares with the clocks of this computer. By default, it is that of the wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offset {
    /// How far the log is behind the wall clock, in ms.
    pub(crate) behind_ms: u64,
    /// The time of the log when the monotonic clock was 0, in ms. `None` if this clock has begun anew.
    pub(crate) zero_ms: Option<u64>,
    /// `None` on a single node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) progress: Option<Progress>,
}

/// A time that a log has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// The last entry that this node had applied.
    pub(crate) index: u64,
    pub(crate) log_ms: u64,
}

impl Offset {
    /// The time of the log, from the times of both clocks.
    pub(crate) fn log_ms(self, monotonic_ms: u64, wall_ms: u64) -> u64 {
        self.zero_ms
            .map_or_else(|| wall_ms.saturating_sub(self.behind_ms), |zero_ms| zero_ms.saturating_add(monotonic_ms))
    }

    fn differs(self, other: Self) -> bool {
        let (zero_ms, other_zero_ms) = (self.zero_ms.unwrap_or(0), other.zero_ms.unwrap_or(0));
        let reached_ms = |offset: Self| offset.progress.map_or(0, |progress| progress.log_ms);
        self.behind_ms.abs_diff(other.behind_ms) >= NOTED_MS
            || zero_ms.abs_diff(other_zero_ms) >= NOTED_MS
            || reached_ms(self).abs_diff(reached_ms(other)) >= PROGRESS_MS
    }
}

/// By the number of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
// A damaged name must not turn the file into one without a checksum.
#[serde(deny_unknown_fields)]
pub(crate) struct Offsets {
    /// See [`crate::Clock::boot`].
    boot: Option<String>,
    groups: BTreeMap<u32, Offset>,
    /// Of the fields above, and only in the file. Earlier releases wrote none, and ignore it.
    checksum: Option<String>,
    /// Whether the file has a checksum.
    #[serde(skip)]
    is_checked: bool,
}

impl Offsets {
    /// Reads the file. If there is none, or it is damaged, the wall clock counts on a single node. Blocks the thread.
    pub(crate) fn read(vfs: &dyn Vfs, dir: &Path, boot: Option<String>) -> Self {
        let read = || -> io::Result<Self> {
            let Some(bytes) = small_file::read(vfs, dir, NAME, MOST_BYTES)? else { return Ok(Self::default()) };
            let offsets: Self = serde_json::from_slice(&bytes)?;
            let is_intact =
                offsets.checksum.is_none() || offsets.encode()? == bytes || bugs::is_on(Bug::ClockFileUnchecked);
            if is_intact { Ok(offsets) } else { Err(io::Error::other("its checksum is wrong")) }
        };
        let mut offsets = read().unwrap_or_else(|error| {
            tracing::warn!(
                %error,
                "{NAME} is damaged, and is replaced; check the disk. If this node runs alone and its clock was corrected lately, \
                 some leases may end now"
            );
            Self::default()
        });
        if boot.is_none() || offsets.boot != boot {
            offsets.groups.values_mut().for_each(|offset| offset.zero_ms = None);
        }
        Self { boot, is_checked: offsets.checksum.take().is_some(), ..offsets }
    }

    pub(crate) fn get(&self, group: u32) -> Offset {
        self.groups.get(&group).copied().unwrap_or_default()
    }

    /// Takes new values. Returns whether they are worth a write.
    pub(crate) fn update(&mut self, new: impl IntoIterator<Item = (u32, Offset)>, is_forced: bool) -> bool {
        let groups: BTreeMap<u32, Offset> = new.into_iter().collect();
        let is_worth_it = !std::mem::replace(&mut self.is_checked, true)
            || is_forced
            || groups.len() != self.groups.len()
            || groups.iter().any(|(group, offset)| self.groups.get(group).is_none_or(|old| offset.differs(*old)));
        if is_worth_it {
            self.groups = groups;
        }
        is_worth_it
    }

    /// Replaces the file. Blocks the thread.
    pub(crate) fn write(&self, vfs: &dyn Vfs, dir: &Path) -> io::Result<()> {
        small_file::replace(vfs, dir, NAME, &self.encode()?)
    }

    fn encode(&self) -> io::Result<Vec<u8>> {
        let checksum = blake3::hash(&serde_json::to_vec(&(&self.boot, &self.groups))?).to_hex().to_string();
        Ok(serde_json::to_vec(&Self { checksum: Some(checksum), ..self.clone() })?)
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
            let offset = Offset { behind_ms, zero_ms: Some(5), progress: None };
            assert!(offsets.update([(1, offset)], false));
            offsets.write(&vfs, dir).unwrap();
            assert_eq!((read("a").get(1), read("a").get(2)), (offset, Offset::default()));
            assert_eq!(read("b").get(1), Offset { zero_ms: None, ..offset }, "the computer was restarted");
        }
        let offset = Offset { behind_ms: 59_001, zero_ms: Some(6), progress: None };
        assert!(!offsets.update([(1, offset)], false), "clocks are never exactly the same");
        assert!(offsets.update([(1, Offset { zero_ms: Some(1000), ..offset })], false));
        assert!(offsets.update([], false));
    }

    #[test]
    fn any_flipped_bit_is_noticed() {
        let (vfs, dir) = (FaultVfs::new(1), Path::new("data"));
        vfs.create_dir_all(dir).unwrap();
        let read = || Offsets::read(&vfs, dir, Some("a".to_owned()));
        let (mut offsets, progress) = (read(), Some(Progress { index: 3, log_ms: 9 }));
        let nothing = offsets.clone();
        offsets.update([(1, Offset { behind_ms: 7, zero_ms: Some(5), progress })], false);
        offsets.write(&vfs, dir).unwrap();
        let path = dir.join(NAME);
        for bit in 0..vfs.contents(&path).unwrap().len() as u64 * 8 {
            vfs.flip_bit(&path, bit);
            assert_eq!(read(), nothing, "bit {bit}");
            vfs.flip_bit(&path, bit);
        }
        assert_eq!(read(), offsets);
    }

    #[test]
    fn a_file_of_an_earlier_release_is_read_and_gets_a_checksum() {
        let (vfs, dir) = (FaultVfs::new(1), Path::new("data"));
        vfs.create_dir_all(dir).unwrap();
        small_file::replace(&vfs, dir, NAME, br#"{"boot":"a","groups":{"1":{"behind_ms":7,"zero_ms":5}}}"#).unwrap();
        let mut offsets = Offsets::read(&vfs, dir, Some("a".to_owned()));
        let offset = Offset { behind_ms: 7, zero_ms: Some(5), progress: None };
        assert_eq!(offsets.get(1), offset);
        assert_eq!([(); 2].map(|()| offsets.update([(1, offset)], false)), [true, false]);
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
