//! The system calls that differ between Linux and other Unix systems.

use rustix::time::{ClockId, clock_gettime};

/// The clock that keeps running while the computer is suspended. On Linux, the monotonic clock does not.
#[cfg(target_os = "linux")]
const ELAPSED: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const ELAPSED: ClockId = ClockId::Monotonic;

/// Monotonic time in ms, including the time for which the computer was suspended.
pub(crate) fn elapsed_ms() -> u64 {
    let elapsed = clock_gettime(ELAPSED);
    u64::try_from(elapsed.tv_sec).unwrap_or(0) * 1000 + u64::try_from(elapsed.tv_nsec).unwrap_or(0) / 1_000_000
}

/// An id that changes with each boot of the computer. `None` on systems other than Linux.
pub(crate) fn boot_id() -> Option<String> {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok().map(|id| id.trim().to_owned())
}
