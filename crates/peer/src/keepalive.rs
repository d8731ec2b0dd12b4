//! Detects peers that no longer respond.

use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::{outbox::Outbox, traffic::Traffic};

/// Returns when, for `missed` checks in a row, the peer has sent nothing, or has not read data that waits for it.
///
/// This counts checks, not time. If this process itself was stopped (SIGSTOP, an overloaded machine), that counts as
/// one check, and data that arrived meanwhile is read before the next one.
pub(crate) async fn watch(traffic: &Traffic, outbox: &Outbox, every: Duration, missed: u32, ping: bool) -> String {
    let mut checks = interval_at(Instant::now() + every, every);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut silent, mut stuck) = (0, 0);
    let (mut received, mut written) = (0, 0);
    loop {
        checks.tick().await;
        let (now_received, now_written) = traffic.totals();
        silent = if now_received == received { silent + 1 } else { 0 };
        received = now_received;
        stuck = if now_written == written && outbox.is_writing() { stuck + 1 } else { 0 };
        written = now_written;
        let bound_ms = every.as_millis() * u128::from(missed);
        if silent >= missed {
            return format!("the peer sent nothing for about {bound_ms} ms");
        }
        if stuck >= missed {
            return format!("the peer read nothing for about {bound_ms} ms");
        }
        if ping {
            outbox.ping();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVERY: Duration = Duration::from_millis(400);

    #[tokio::test(start_paused = true)]
    async fn a_silent_peer_is_noticed_within_two_seconds() {
        let (traffic, outbox, start) = (Traffic::default(), Outbox::new(), Instant::now());
        traffic.received(1);
        let reason = watch(&traffic, &outbox, EVERY, 4, true).await;
        assert_eq!(start.elapsed(), EVERY * 5);
        assert_eq!(reason, "the peer sent nothing for about 1600 ms");
    }

    #[tokio::test(start_paused = true)]
    async fn occasional_bytes_and_a_pause_of_this_process_do_not_end_the_connection() {
        let (traffic, outbox) = (Traffic::default(), Outbox::new());
        let bytes = async {
            for _ in 0..10 {
                tokio::time::sleep(EVERY * 3).await;
                traffic.received(1);
            }
            // As if the process had been stopped: only one check in all that time.
            tokio::time::advance(EVERY * 100).await;
            tokio::time::sleep(EVERY).await;
        };
        tokio::select! {
            // Nothing is written in this test, so a ping would never be sent.
            reason = watch(&traffic, &outbox, EVERY, 4, false) => panic!("{reason}"),
            () = bytes => {}
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_sends_but_does_not_read_is_noticed() {
        let (traffic, outbox) = (Traffic::default(), Outbox::new());
        outbox.pong();
        let bytes = async {
            loop {
                tokio::time::sleep(EVERY / 2).await;
                traffic.received(1);
            }
        };
        tokio::select! {
            reason = watch(&traffic, &outbox, EVERY, 4, false) => assert!(reason.contains("read nothing"), "{reason}"),
            () = bytes => {}
        }
    }
}
