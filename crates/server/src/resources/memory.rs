//! Stores nothing more when the server needs too much memory. Otherwise, the system would kill it, and no client could
//! use it.

use std::{
    hint::black_box,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use willow_api::{ErrorCode, Problem};
use willow_core::{Command, SpaceNumber, limiter::WindowBound};
use willow_node::{MemoryUse, Node};

use crate::{os, reply::Failure};

/// The longest and the shortest time between two checks of the memory use.
const INTERVAL: Duration = Duration::from_millis(250);
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// How fast callers can make the server need more memory, in bytes.
const GROWTH_PER_MS: u64 = 2_000_000;
/// The part of the limit up to which items are accepted, in percent.
const PART_FOR_ITEMS: u64 = 85;
/// The part of the machine's memory that the server may need by default, in percent. The rest is for snapshots and for the system.
const PART: u64 = 80;
/// The default of `max_window_bytes`, unless a quarter of the memory limit is less.
const WINDOW_BYTES: u64 = 512 << 20;
/// The shortest time between two warnings about full windows.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Below its limit, a server with more resident bytes than this returns freed memory to the system at this interval.
const GIVE_BACK_BYTES: u64 = 64 << 20;
const GIVE_BACK_INTERVAL: Duration = Duration::from_secs(10);

/// The memory of this process.
#[derive(Debug)]
pub(crate) struct Memory {
    /// `u64::MAX` if the system does not tell how much there is.
    max: AtomicU64,
    last_overflow_warning: Mutex<Option<Instant>>,
}

impl Memory {
    /// `most` is in bytes. With 0, it is a part of the memory that this process can have.
    pub(crate) fn new(max: u64) -> Self {
        let memory = Self { max: AtomicU64::default(), last_overflow_warning: Mutex::default() };
        memory.limit_to(max);
        memory
    }

    /// Changes the limit. It means the same as for [`Self::new`].
    pub(crate) fn limit_to(&self, max: u64) {
        let by_default = || os::available_memory().map_or(u64::MAX, |bytes| bytes / 100 * PART);
        self.max.store(if max > 0 { max } else { by_default() }, Ordering::Relaxed);
    }

    /// The effective value of the setting `max_window_bytes`.
    pub(crate) fn max_window_bytes(&self, setting: u64) -> u64 {
        if setting > 0 { setting } else { WINDOW_BYTES.min(self.max.load(Ordering::Relaxed) / 4) }
    }

    /// Logs that a check has found no memory for a bucket, at most once per [`WARNING_INTERVAL`].
    pub(crate) fn warn_of_window_overflow(&self, space: &str, bound: WindowBound) {
        if self.is_warning_due(Instant::now()) {
            tracing::warn!(
                space,
                max_window_bytes = bound.max_bytes,
                window_overflow = if bound.fails_open { "allow" } else { "refuse" },
                "checks have no memory for new rate limit buckets; shorten the windows, or raise max_window_bytes and the \
                 memory limit"
            );
        }
    }

    fn is_warning_due(&self, now: Instant) -> bool {
        let mut last = self.last_overflow_warning.lock();
        let is_due = last.is_none_or(|last| now >= last + WARNING_INTERVAL);
        if is_due {
            *last = Some(now);
        }
        is_due
    }

    /// Tells the node how much of the limit is used. Never completes.
    pub(crate) async fn watch(&self, node: &Node) {
        let mut given_back = Instant::now();
        loop {
            let (max, resident) = (self.max.load(Ordering::Relaxed), os::resident_memory().unwrap_or(0));
            let used = use_of(resident, max);
            if used != node.memory_use() {
                match used {
                    MemoryUse::Full => {
                        tracing::error!(bytes = max, "the memory limit is reached, so nothing more can be stored")
                    }
                    MemoryUse::High => {
                        tracing::warn!(bytes = max, "the memory limit is near, so new items are rejected")
                    }
                    MemoryUse::Normal => tracing::info!("memory is available again"),
                }
                node.set_memory_use(used);
            }
            if used != MemoryUse::Normal || resident > GIVE_BACK_BYTES && given_back.elapsed() >= GIVE_BACK_INTERVAL {
                // Clients may have deleted much, or many windows may have expired.
                give_back();
                given_back = Instant::now();
            }
            tokio::time::sleep(pause(resident, max)).await;
        }
    }
}

const fn max_for_items(max: u64) -> u64 {
    max / 100 * PART_FOR_ITEMS
}

const fn use_of(resident: u64, max: u64) -> MemoryUse {
    match resident {
        _ if resident > max => MemoryUse::Full,
        _ if resident > max_for_items(max) => MemoryUse::High,
        _ => MemoryUse::Normal,
    }
}

/// The closer the limit for items is, the sooner the next check. Otherwise, items could fill the rest between two checks.
fn pause(resident: u64, max: u64) -> Duration {
    let Some(left) = max_for_items(max).checked_sub(resident) else { return INTERVAL };
    Duration::from_millis(left / GROWTH_PER_MS).clamp(INTERVAL_MIN, INTERVAL)
}

/// Refuses a command for which a node that would store it has no memory.
pub(crate) fn check(node: &Node, space: SpaceNumber, command: &Command) -> Result<(), Failure> {
    let Some((node, used)) = node.lacks_memory(space, command) else { return Ok(()) };
    let detail = match used {
        MemoryUse::Full => {
            format!("node {node} has reached its memory limit; delete something, or give it more memory")
        }
        _ => format!(
            "node {node} is near its memory limit, so it takes no more items; let workers drain the queues, purge items, or give \
             it more memory"
        ),
    };
    Err(Problem::new(ErrorCode::MemoryFull, detail).with(|facts| facts.retry_after_ms = Some(5000)).into())
}

/// Returns unused memory to the system. By itself, mimalloc does this only while the program allocates. So in a server that has just
/// deleted most of its data, and is quiet now, the memory would stay full.
pub fn give_back() {
    // This can take long. If there can be no thread, the next look tries again.
    let _started = std::thread::Builder::new().name("memory".to_owned()).spawn(|| {
        // The allocator ignores a thread that has allocated nothing.
        drop(black_box(vec![0_u8; 1]));
        mimalloc::collect(true);
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_bound_of_windows_follows_a_small_memory_limit() {
        assert_eq!([1 << 30, 8 << 30].map(|max| Memory::new(max).max_window_bytes(0) >> 20), [256, 512]);
        assert_eq!(Memory::new(1000).max_window_bytes(900), 900);
    }

    #[test]
    fn full_windows_are_logged_once_a_minute() {
        let (memory, start) = (Memory::new(1), Instant::now());
        let due = [0, 59, 60, 61].map(|seconds| memory.is_warning_due(start + Duration::from_secs(seconds)));
        assert_eq!(due, [true, false, true, false]);
    }

    #[test]
    fn items_are_refused_before_the_limit_and_checks_get_closer_on_the_way() {
        const MB: u64 = 1_000_000;
        let uses = [850, 851, 1000, 1001].map(|resident| use_of(resident * MB, 1000 * MB));
        assert_eq!(uses, [MemoryUse::Normal, MemoryUse::High, MemoryUse::High, MemoryUse::Full]);
        assert_eq!([0, 750, 849, 900].map(|resident| pause(resident * MB, 1000 * MB).as_millis()), [250, 50, 10, 250]);
    }
}
