//! The time since this machine was started. It also passes while the machine sleeps, and is the same in all processes.

use std::time::Duration;

use rustix::time::clock_gettime;
use tokio::time::Instant;

use crate::os::BOOT_CLOCK;

pub(crate) fn now() -> Duration {
    clock_gettime(BOOT_CLOCK).try_into().unwrap_or_default()
}

/// The time at which tokio's clock will show `instant`, if the machine does not sleep until then.
pub(crate) fn time_of(instant: Instant) -> Duration {
    // In this order, the result can only be too early.
    let now = now();
    now + instant.saturating_duration_since(Instant::now())
}
