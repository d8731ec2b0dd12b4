//! A clock that also counts the time in which the machine sleeps.
//!
//! While a laptop or a virtual machine sleeps, [`Instant`] stands still, but leases end. So a [`Moment`] also says how long
//! the machine has slept until then.

use std::{future::Future, ops::Add, time::Duration};

use tokio::time::Instant;

/// From now on, sleep is noticed.
pub(crate) fn start() {
    sleep::total();
}

/// A point in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Moment {
    instant: Instant,
    /// How long the machine had slept when the other clock showed this.
    slept: Duration,
}

impl Moment {
    pub(crate) fn now() -> Self {
        Self { instant: Instant::now(), slept: sleep::total() }
    }

    /// The moment at which tokio's clock showed this. `None` if the machine has slept, because it is unknown whether this was
    /// earlier or later.
    pub(crate) fn of(instant: Instant) -> Option<Self> {
        (sleep::total() == Duration::ZERO).then_some(Self { instant, slept: Duration::ZERO })
    }

    /// When tokio's clock shows this moment, or would have shown it. This comes earlier if the machine sleeps.
    pub(crate) fn instant(self) -> Instant {
        let slept_since = sleep::total().saturating_sub(self.slept);
        // Some systems have no time before their start. Then this moment is over, too.
        self.instant.checked_sub(slept_since).unwrap_or_else(Instant::now)
    }

    pub(crate) fn elapsed(self) -> Duration {
        self.instant().elapsed()
    }

    pub(crate) fn time_left(self) -> Duration {
        self.instant().saturating_duration_since(Instant::now())
    }

    pub(crate) fn is_over(self) -> bool {
        Instant::now() >= self.instant()
    }

    #[cfg(test)]
    pub(crate) fn before(self, time: Duration) -> Self {
        Self { instant: self.instant - time, ..self }
    }

    pub(crate) fn earlier(self, other: Self) -> Self {
        if self.instant() <= other.instant() { self } else { other }
    }
}

impl Add<Duration> for Moment {
    type Output = Self;

    fn add(self, time: Duration) -> Self {
        Self { instant: self.instant + time, ..self }
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Waits until this moment. If the machine sleeps in the meantime, this ends right after it has woken up.
pub(crate) async fn sleep_until(moment: Moment) {
    let mut slept = sleep::follow();
    while !moment.is_over() {
        tokio::select! {
            () = tokio::time::sleep_until(moment.instant()) => {}
            _ = slept.changed() => {}
        }
    }
}

/// The result of the future, or `None` if there is none until this moment.
pub(crate) async fn timeout_at<F: Future>(end: Moment, future: F) -> Option<F::Output> {
    tokio::select! {
        biased;
        () = sleep_until(end) => None,
        output = future => Some(output),
    }
}

/// How long the machine has slept since [`start`].
#[cfg(not(test))]
mod sleep {
    use std::{
        sync::LazyLock,
        thread,
        time::{Duration, Instant},
    };

    use parking_lot::Mutex;
    use tokio::sync::watch;

    use crate::os::boot_clock;

    /// How often the clocks are compared while a task follows.
    const INTERVAL: Duration = Duration::from_secs(1);
    /// No machine sleeps for so short a time. It is only the time between reading the two clocks.
    const NOISE: Duration = Duration::from_millis(20);

    /// The sleep that was noticed.
    static TOTAL: LazyLock<watch::Sender<Duration>> = LazyLock::new(watch::Sender::default);
    /// Whether there is a thread that looks.
    static IS_WATCHED: Mutex<bool> = Mutex::new(false);

    pub(super) fn total() -> Duration {
        let slept = measure();
        if slept > *TOTAL.borrow() + NOISE {
            TOTAL.send_modify(|total| *total = slept.max(*total));
        }
        *TOTAL.borrow()
    }

    /// Tells when the machine has slept.
    pub(super) fn follow() -> watch::Receiver<Duration> {
        let mut is_watched = IS_WATCHED.lock();
        let slept = TOTAL.subscribe();
        if !*is_watched {
            // Without this thread, it takes up to a third of a lease to notice that it has ended in the sleep.
            let started = thread::Builder::new().name("sleep-watch".to_owned()).stack_size(1 << 16).spawn(watch);
            *is_watched = started.is_ok();
        }
        slept
    }

    fn watch() {
        loop {
            boot_clock::sleep(INTERVAL);
            total();
            let mut is_watched = IS_WATCHED.lock();
            if TOTAL.receiver_count() == 0 {
                *is_watched = false;
                return;
            }
        }
    }

    /// How far the clock that counts sleep has got ahead of the usual one.
    fn measure() -> Duration {
        static START: LazyLock<(Instant, Duration)> = LazyLock::new(read_both);
        let (start, start_with_sleep) = *START;
        let (now, with_sleep) = read_both();
        with_sleep.saturating_sub(start_with_sleep).saturating_sub(now - start)
    }

    fn read_both() -> (Instant, Duration) {
        loop {
            let (now, with_sleep) = (Instant::now(), boot_clock::now());
            // If it took longer, this thread was interrupted in between.
            if now.elapsed() < NOISE / 2 {
                return (now, with_sleep);
            }
        }
    }
}

/// In tests, the machine sleeps when the test says so.
#[cfg(test)]
pub(crate) mod sleep {
    use std::time::Duration;

    use tokio::sync::watch;

    thread_local! {
        static TOTAL: watch::Sender<Duration> = watch::Sender::default();
    }

    pub(crate) fn machine_sleeps(time: Duration) {
        TOTAL.with(|total| total.send_modify(|total| *total += time));
    }

    pub(super) fn total() -> Duration {
        TOTAL.with(|total| *total.borrow())
    }

    pub(super) fn follow() -> watch::Receiver<Duration> {
        TOTAL.with(watch::Sender::subscribe)
    }
}
