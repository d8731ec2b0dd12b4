//! The simulation's true time. The clocks of the simulated nodes may differ from it.

use std::future::Future;
use std::time::Duration;

use futures_util::future::{Either, select};
use openraft_rt::{AsyncRuntime, Instant};
use openraft_rt_sim::{SimInstant, SimRuntime};

use crate::history::Micros;

/// The current time.
#[must_use]
pub fn now_us() -> Micros {
    Micros::try_from(SimInstant::now().elapsed_since_start().as_micros()).unwrap_or(Micros::MAX)
}

/// Waits for this long.
pub async fn sleep_us(us: Micros) {
    SimRuntime::sleep(Duration::from_micros(us)).await;
}

/// Waits until this time.
pub async fn sleep_until_us(at_us: Micros) {
    sleep_us(at_us.saturating_sub(now_us())).await;
}

/// Polls a condition for at most `us`. Returns whether it holds.
pub async fn until(us: Micros, mut is_so: impl FnMut() -> bool) -> bool {
    const POLL_US: Micros = 100_000;
    let give_up_us = now_us() + us;
    while !is_so() {
        if now_us() >= give_up_us {
            return false;
        }
        sleep_us(POLL_US).await;
    }
    true
}

/// Starts a task.
pub fn spawn(work: impl Future<Output = ()> + Send + 'static) {
    drop(SimRuntime::spawn(work));
}

/// Runs `work` as a task of its own, which is not polled each time that its caller is.
pub async fn task(work: impl Future<Output = ()> + Send + 'static) {
    // A panic is reported by its hook.
    let _ended = SimRuntime::spawn(work).await;
}

/// Waits for `work`. Returns `None` if it takes too long.
pub async fn within_us<T>(us: Micros, work: impl Future<Output = T> + Send) -> Option<T> {
    let (work, over) = (std::pin::pin!(work), std::pin::pin!(SimRuntime::sleep(Duration::from_micros(us))));
    match select(work, over).await {
        Either::Left((done, _)) => Some(done),
        Either::Right(((), _)) => None,
    }
}
