//! Stores nothing more when the server needs too much memory. Otherwise, the system would kill it, and no client could
//! use it.

use std::{
    hint::black_box,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

use willow_api::{ErrorCode, Problem};
use willow_core::Command;

use crate::{os, reply::Failure};

/// How often the server looks at its memory. In this time, callers can make it need some hundred MB more.
const INTERVAL: Duration = Duration::from_millis(250);
/// The part of the machine's memory that the server may need by default, in percent. The rest is for snapshots and for the system.
const PART: u64 = 80;

/// The memory of this process.
#[derive(Debug)]
pub(crate) struct Memory {
    /// `u64::MAX` if the system does not tell how much there is.
    max: AtomicU64,
    is_full: AtomicBool,
}

impl Memory {
    /// `most` is in bytes. With 0, it is a part of the memory that this process can have.
    pub(crate) fn new(max: u64) -> Self {
        let memory = Self { max: AtomicU64::default(), is_full: AtomicBool::new(false) };
        memory.limit_to(max);
        memory
    }

    /// Changes the limit. It means the same as for [`Self::new`].
    pub(crate) fn limit_to(&self, max: u64) {
        let by_default = || os::available_memory().map_or(u64::MAX, |bytes| bytes / 100 * PART);
        self.max.store(if max > 0 { max } else { by_default() }, Ordering::Relaxed);
    }

    /// Never completes.
    pub(crate) async fn watch(&self) {
        loop {
            let max = self.max.load(Ordering::Relaxed);
            let is_full = os::resident_memory().is_some_and(|bytes| bytes > max);
            if is_full != self.is_full.swap(is_full, Ordering::Relaxed) {
                match is_full {
                    true => tracing::error!(bytes = max, "the memory limit is reached, so nothing more can be stored"),
                    false => tracing::info!("memory is available again"),
                }
            }
            if is_full {
                // Clients may have deleted much.
                give_back();
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Whether nothing more can be stored now.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Refuses a command that would store more.
    pub(crate) fn check(&self, command: &Command) -> Result<(), Failure> {
        if !self.is_full() || !command.stores_more() {
            return Ok(());
        }
        let detail = "the server has reached its memory limit; delete something, or give it more memory";
        Err(Problem::new(ErrorCode::MemoryFull, detail).with(|facts| facts.retry_after_ms = Some(5000)).into())
    }
}

/// Lets the allocator give memory back that is no longer used. mimalloc waits a second with this, so that it can use
/// the memory again. Then it looks at everything only when a thread ends. So in a server that has just deleted most of
/// its data, and is quiet now, the memory would stay full.
pub fn give_back() {
    // A thread that has allocated nothing has nothing to end. If there can be no thread, the next look tries again.
    let _started = std::thread::Builder::new().name("memory".to_owned()).spawn(|| drop(black_box(vec![0_u8; 1])));
}
