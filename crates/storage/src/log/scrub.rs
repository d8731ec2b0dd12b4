//! Removes every file that may still have the bytes of removed entries.
//!
//! Such bytes are in the segments in use, in spare files, and in the standby segment if it was recycled. None of these files is
//! recycled. The writer leaves them for a new one, and [`super::compact`] moves their live entries there.
//!
//! ```text
//!  before   1.spare  2.seg  3.seg (current)  4.seg (standby)
//!  after                                                       5.seg (current)  6.seg (standby)
//! ```
//! A scrub is not durable. After a crash, the caller begins another one.

use std::sync::Mutex;

use super::Log;
use super::format::{BatchFlags, SEGMENT_HEADER};
use super::salvage::{names, remove_files, set_aside_number};
use super::segment::{parse_spare, segment_path};
use super::shared::Shared;
use super::writer::{Refusal, Writer, lock};
use crate::error::ScrubError;

/// A scrub of the log that has begun.
#[derive(Clone, Copy, Debug)]
pub struct LogScrub {
    /// The last segment that has to go.
    until: u64,
}

impl Log {
    /// Starts to remove the bytes of all entries whose removal is durable by now. Blocks the thread.
    #[must_use]
    pub fn begin_scrub(&self) -> LogScrub {
        let (until, spares) = self.inner.standby.stop_recycling();
        // The new segments may need this disk space. `continue_scrub` retries it.
        for spare in spares {
            let _failed = self.inner.vfs.remove(&spare);
        }
        let mut shared = lock(&self.inner.shared);
        shared.scrub_until = shared.scrub_until.max(until);
        LogScrub { until }
    }

    /// Lets the writer continue, and returns whether the scrub is complete and durable. Call this until it is, also after an error.
    /// Blocks the thread.
    pub fn continue_scrub(&self, scrub: LogScrub) -> Result<bool, ScrubError> {
        let inner = &self.inner;
        inner.standby.retry();
        inner.wake_writer();
        let (oldest, stuck) = {
            let shared = lock(&inner.shared);
            shared.check_open()?;
            (shared.index.segments.keys().next().copied().unwrap_or(0), shared.stuck_segment)
        };
        if oldest <= scrub.until {
            if stuck == Some(oldest) {
                return Err(ScrubError::Damaged { path: segment_path(&inner.dir, oldest) });
            }
            return inner.standby.failure().map_or(Ok(false), |cause| Err(cause.into()));
        }
        let (vfs, dir) = (inner.vfs.as_ref(), &inner.dir);
        remove_files(vfs, dir, |name| parse_spare(name).is_some_and(|number| number <= scrub.until))?;
        let set_aside = names(vfs, dir)?.into_iter().filter(|name| set_aside_number(name).is_some()).min();
        set_aside.map_or(Ok(true), |name| Err(ScrubError::Damaged { path: dir.join(name) }))
    }
}

impl Writer {
    /// Switches to the next segment if the current one is scrubbed, and if that needs no wait. Returns whether it wrote a batch.
    pub(super) fn leave_scrubbed_segment(&mut self, shared: &Mutex<Shared>) -> Result<bool, Refusal> {
        if self.current.number > lock(shared).scrub_until || !self.standby.is_ready() {
            return Ok(false);
        }
        // Recovery ends at a segment without batches, so none may be skipped.
        if self.offset != SEGMENT_HEADER as u64 {
            self.roll(shared, false)?;
        }
        let records = self.start_batch(0, shared)?;
        self.finish_batch(BatchFlags::SEAL, records, shared).map(|()| true)
    }
}
