//! The time since this machine was started. It also passes while the machine sleeps, and is the same in all processes.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

/// On Apple's systems, the clock called monotonic counts sleep, too.
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::Monotonic;
#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::Boottime;

pub(crate) fn now() -> Duration {
    clock_gettime(CLOCK).try_into().unwrap_or_default()
}

/// The time at which tokio's clock will show `instant`, if the machine does not sleep until then.
pub(crate) fn time_of(instant: Instant) -> Duration {
    // In this order, the result can only be too early.
    let now = now();
    now + instant.saturating_duration_since(Instant::now())
}

/// A file that becomes readable at this time. If the machine sleeps then, it does so right after the machine has woken up.
#[cfg(target_os = "linux")]
pub(crate) fn timer(time: Duration) -> std::io::Result<std::os::fd::OwnedFd> {
    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
    };
    let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?;
    // The time 0 would mean no time at all.
    let it_value = time.max(Duration::from_nanos(1)).try_into().map_err(std::io::Error::other)?;
    let it_interval = Timespec { tv_sec: 0, tv_nsec: 0 };
    timerfd_settime(&timer, TimerfdTimerFlags::ABSTIME, &Itimerspec { it_interval, it_value })?;
    Ok(timer)
}
