//! How often a waiting caller is told `STILL_WAITING`.
//!
//! A wait that times out leaves no record. If that happens before the caller has resent its request, the resend starts a new wait. So
//! the intervals are chosen such that the timeout falls into the middle of one. They depend only on the request, so all nodes agree.

use std::time::Duration;

use willow_core::{Command, limiter, locker, queue};

/// At most `preferred`.
pub(crate) fn for_command(command: &Command, preferred: Duration) -> Duration {
    let wait_ms = match command {
        Command::Lock(locker::Command::Acquire(acquire)) => acquire.wait_ms,
        Command::Limit(limiter::Command::Increment(increment)) => increment.wait_ms,
        Command::Queue(queue::Command::Dequeue(dequeue)) => dequeue.wait_ms,
        Command::Queue(queue::Command::AwaitResult(wait)) => wait.wait_ms,
        _ => 0,
    };
    for_wait(Duration::from_millis(wait_ms), preferred)
}

fn for_wait(wait: Duration, preferred: Duration) -> Duration {
    if preferred.is_zero() || wait < preferred.mul_f64(0.95) {
        return preferred;
    }
    let resends = (wait.div_duration_f64(preferred) - 0.5).ceil();
    wait.div_f64(resends + 0.5).min(preferred)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_269_no_wait_times_out_while_its_caller_resends_at_once() {
        let preferred = Duration::from_secs(25);
        for wait_ms in (0..200_000).step_by(250).chain([3_600_000, 86_400_000]) {
            let wait = Duration::from_millis(wait_ms);
            let interval = for_wait(wait, preferred);
            assert!((preferred * 3 / 5..=preferred).contains(&interval), "{wait:?}: {interval:?}");
            let nearest = interval.mul_f64(wait.div_duration_f64(interval).round().max(1.0));
            assert!(nearest.abs_diff(wait) >= Duration::from_secs(1), "{wait:?}: {interval:?}");
        }
    }
}
