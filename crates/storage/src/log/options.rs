//! Settings of the log, each with its reason.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::format::{BATCH_HEADER, PAGE, RECORD_HEADER, SECTOR, SEGMENT_HEADER};
use super::record::GroupId;
use crate::error::OpenError;

/// Smallest segment. It has space for headers, a checkpoint and a record.
const MIN_SEGMENT_BYTES: u64 = 32 * 1024;
/// Offsets in a segment are `u32`.
const MAX_SEGMENT_BYTES: u64 = 1 << 31;

/// Which thread writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Threading {
    /// One thread commits all queued records, and another one prepares the next segment.
    Threads,
    /// The caller of [`crate::log::Log::submit`] writes, syncs and runs the callback before `submit` returns. This is
    /// deterministic, for simulations, tests and tools.
    Inline,
}

/// Decides when a writer without a thread writes. Simulations use it for slow disks.
pub trait Pace: fmt::Debug + Send + Sync {
    /// Calls `turn` once, now or later. It then writes and syncs the queue, and runs the callbacks.
    fn turn(&self, turn: Box<dyn FnOnce() + Send>);
}

/// Settings of the log.
#[derive(Clone, Debug)]
pub struct Options {
    /// Length of a segment file: a multiple of 4 KiB from 32 KiB to 2 GiB. With 64 MiB, new segments are rare, but the
    /// space of purged entries is still freed soon.
    pub segment_bytes: u64,
    /// Most bytes in one write and sync. A single larger record is still written, on its own. This limits the write
    /// buffer, and how long the first record in a batch waits for the last one.
    pub max_batch_bytes: u64,
    /// Most bytes that can wait to be written. More are refused.
    pub max_queued_bytes: u64,
    /// Most bytes for the small durable values of all groups, with record headers. The start of every segment repeats
    /// these values.
    pub max_state_bytes: u64,
    /// Bytes of recent entries that are kept in memory for readers, for all groups together.
    pub cache_bytes: u64,
    /// Entries are refused when no new segment can be created and the current one has less space than this.
    /// [`crate::log::Log::capacity`] reports it earlier, in steps. The remaining space is for records that free space, such as
    /// purges and truncations, and for state.
    pub reserve_bytes: u64,
    /// A group with few and small entries, without which a node cannot work. They may use half of the reserve.
    pub vital_group: Option<GroupId>,
    /// Do not create a segment if the file system would then have less free space than this.
    pub min_free_bytes: u64,
    /// How many segments beyond twice the live data may be in use. With more, entries of the oldest segment are moved
    /// so that it can be removed.
    pub slack_segments: u64,
    /// After this time without work, the log writes a mark which proves that the last batch was durable. Later damage
    /// to that batch can then be told from a torn write. `None`: only when the log is closed.
    pub idle_seal: Option<Duration>,
    /// How often to try again after creating a segment has failed.
    pub retry_interval: Duration,
    /// Which thread writes.
    pub threading: Threading,
    /// With [`Threading::Inline`]: decides when the caller writes. `None` means at once.
    pub pace: Option<Arc<dyn Pace>>,
    /// A number that identifies the log's batches, used when the log is created. Random if `None`.
    pub nonce: Option<u64>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            max_batch_bytes: 8 << 20,
            max_queued_bytes: 256 << 20,
            max_state_bytes: 1 << 20,
            cache_bytes: 64 << 20,
            reserve_bytes: 8 << 20,
            vital_group: None,
            min_free_bytes: 256 << 20,
            slack_segments: 8,
            idle_seal: Some(Duration::from_secs(1)),
            retry_interval: Duration::from_secs(1),
            threading: Threading::Threads,
            pace: None,
            nonce: None,
        }
    }
}

impl Options {
    /// Small and deterministic: 64 KiB segments, written by the caller.
    pub fn small_inline() -> Self {
        Self {
            segment_bytes: 64 << 10,
            max_batch_bytes: 16 << 10,
            max_queued_bytes: 16 << 20,
            max_state_bytes: 8 << 10,
            cache_bytes: 16 << 10,
            reserve_bytes: 8 << 10,
            min_free_bytes: 0,
            slack_segments: 2,
            idle_seal: None,
            threading: Threading::Inline,
            nonce: Some(0x5EED),
            ..Self::default()
        }
    }

    /// The largest payload of one entry.
    pub fn max_record_bytes(&self) -> u64 {
        let overhead = (SEGMENT_HEADER + BATCH_HEADER + RECORD_HEADER + SECTOR) as u64;
        self.segment_bytes.saturating_sub(overhead + self.max_state_bytes)
    }

    pub(crate) fn check(&self) -> Result<(), OpenError> {
        let refuse = |reason: String| Err(OpenError::Options(reason));
        let segment = self.segment_bytes;
        if !(MIN_SEGMENT_BYTES..=MAX_SEGMENT_BYTES).contains(&segment) || !segment.is_multiple_of(PAGE as u64) {
            return refuse(format!(
                "segment_bytes is {segment}; it must be a multiple of {PAGE} from \
                 {MIN_SEGMENT_BYTES} to {MAX_SEGMENT_BYTES}"
            ));
        }
        if self.max_state_bytes > segment / 4 {
            return refuse(format!(
                "max_state_bytes is {}; it may be at most a quarter of segment_bytes",
                self.max_state_bytes
            ));
        }
        if self.max_batch_bytes == 0 || self.max_batch_bytes > self.max_record_bytes() {
            return refuse(format!(
                "max_batch_bytes is {}; it must be from 1 to {}",
                self.max_batch_bytes,
                self.max_record_bytes()
            ));
        }
        if self.reserve_bytes > segment / 4 {
            return refuse(format!(
                "reserve_bytes is {}; it may be at most a quarter of segment_bytes",
                self.reserve_bytes
            ));
        }
        Ok(())
    }
}
