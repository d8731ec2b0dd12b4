//! The calls that depend on the operating system. Each has a fallback for systems other than Linux.

// In tests, `clock` simulates system suspend.
#[cfg(not(test))]
pub(crate) mod boot_clock {
    //! The clock that includes system suspend.

    use std::time::Duration;

    #[cfg(unix)]
    pub(crate) fn now() -> Duration {
        use rustix::time::{ClockId, clock_gettime};
        #[cfg(any(target_os = "linux", target_os = "android"))]
        let clock = ClockId::Boottime;
        // On Apple's systems, this clock includes suspend, and that of `Instant` does not.
        #[cfg(not(any(target_os = "linux", target_os = "android")))]
        let clock = ClockId::Monotonic;
        clock_gettime(clock).try_into().unwrap_or_default()
    }

    /// Here, `Instant` itself includes suspend.
    #[cfg(not(unix))]
    pub(crate) fn now() -> Duration {
        Duration::ZERO
    }

    /// Blocks the thread. On Linux, the time includes suspend, so this returns right after resume.
    pub(crate) fn sleep(time: Duration) {
        #[cfg(any(target_os = "linux", target_os = "android"))]
        if let Ok(time) = time.try_into() {
            use rustix::thread::{ClockId, clock_nanosleep_relative};
            let _ended = clock_nanosleep_relative(ClockId::Boottime, &time);
            return;
        }
        std::thread::sleep(time);
    }
}

/// Whether this process ignores the signal with this number, for example because `nohup` started it. Only Linux reports this.
#[doc(hidden)]
#[must_use]
pub fn is_signal_ignored(signal: i32) -> bool {
    let status = std::fs::read("/proc/self/status").unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // One bit for each signal, starting with signal 1.
    let ignored = ignored.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok()).unwrap_or(0);
    signal > 0 && ignored.checked_shr(signal.cast_unsigned() - 1).is_some_and(|bits| bits & 1 == 1)
}
