//! What a connection is doing, and since when. A watchdog ends it if this takes too long.
//!
//! Each connection has one timer, not one for each request. The watchdog checks the connection at least once in each
//! period of the shortest timeout. So everything that starts after a check has its deadline after the next one, and no
//! deadline is missed.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
    time::{Duration, Instant},
};

use crate::{Config, caller::Sending};

/// The activity of one connection. Times are in ms since it was opened, plus 1, so that 0 means "not now".
#[derive(Debug)]
pub(crate) struct Activity {
    opened: Instant,
    /// Requests being served.
    requests: AtomicUsize,
    /// Bytes of large replies that the client has not read yet.
    pub(super) unread_bytes: AtomicUsize,
    /// When the last request ended.
    idle_since: AtomicU64,
    /// When the headers of a request started to arrive.
    head_since: AtomicU64,
    /// Since when the client has not read any byte of a reply.
    stuck_since: AtomicU64,
    /// Whether this is HTTP/2, where bytes can also arrive between requests.
    pub(crate) is_h2: AtomicBool,
    /// Responses that are being sent to the client.
    pub(crate) sending: Sending,
}

/// Why a connection is to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It was idle for too long. End it in an orderly way.
    Idle,
    /// The client is too slow: end it.
    TooSlow,
}

impl Activity {
    /// A new connection. The headers of its first request must arrive in time.
    pub(crate) fn new() -> Self {
        Self {
            opened: Instant::now(),
            requests: AtomicUsize::new(0),
            unread_bytes: AtomicUsize::new(0),
            idle_since: AtomicU64::new(1),
            head_since: AtomicU64::new(1),
            stuck_since: AtomicU64::new(0),
            is_h2: AtomicBool::new(false),
            sending: Sending::default(),
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.opened.elapsed().as_millis()).unwrap_or(u64::MAX).saturating_add(1)
    }

    /// The headers of a request are complete.
    pub(crate) fn request_started(&self) {
        self.requests.fetch_add(1, Relaxed);
        self.head_since.store(0, Relaxed);
    }

    /// A request has its response.
    pub(crate) fn request_ended(&self) {
        self.idle_since.store(self.now(), Relaxed);
        self.requests.fetch_sub(1, Relaxed);
    }

    /// Bytes of a request have arrived.
    pub(crate) fn bytes_came(&self) {
        let is_head = self.requests.load(Relaxed) == 0 && !self.is_h2.load(Relaxed);
        if is_head && self.head_since.load(Relaxed) == 0 {
            self.head_since.store(self.now(), Relaxed);
        }
    }

    /// The socket takes no more bytes.
    pub(crate) fn write_is_stuck(&self) {
        if self.stuck_since.load(Relaxed) == 0 {
            self.stuck_since.store(self.now(), Relaxed);
        }
    }

    /// The socket has taken bytes.
    pub(crate) fn write_resumed(&self) {
        // Every reply passes here, so write only if something changes.
        if self.stuck_since.load(Relaxed) != 0 {
            self.stuck_since.store(0, Relaxed);
        }
    }

    /// What to do now, or how long to wait until the next check.
    fn look(&self, timeouts: &Timeouts) -> Result<Duration, Verdict> {
        let now = self.now();
        let mut next = timeouts.shortest_ms;
        let mut check = |since: u64, limit_ms: u64, verdict| {
            let left_ms = since.saturating_add(limit_ms).saturating_sub(now);
            next = next.min(left_ms);
            if left_ms == 0 { Err(verdict) } else { Ok(()) }
        };
        let stuck_since = self.stuck_since.load(Relaxed);
        if stuck_since != 0 {
            check(stuck_since, timeouts.write_ms, Verdict::TooSlow)?;
        }
        if self.requests.load(Relaxed) == 0 {
            match self.head_since.load(Relaxed) {
                0 => check(self.idle_since.load(Relaxed), timeouts.idle_ms, Verdict::Idle)?,
                head_since => check(head_since, timeouts.head_ms, Verdict::TooSlow)?,
            }
        }
        Ok(Duration::from_millis(next.max(1)))
    }

    /// Completes when the connection should end.
    pub(crate) async fn watch(&self, timeouts: Timeouts) -> Verdict {
        loop {
            match self.look(&timeouts) {
                Ok(next) => tokio::time::sleep(next).await,
                Err(verdict) => return verdict,
            }
        }
    }
}

/// The longest time for each activity, in ms.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    head_ms: u64,
    idle_ms: u64,
    write_ms: u64,
    shortest_ms: u64,
}

impl From<&Config> for Timeouts {
    fn from(config: &Config) -> Self {
        let (head_ms, idle_ms, write_ms) = (config.header_timeout_ms, config.idle_timeout_ms, config.write_timeout_ms);
        Self { head_ms, idle_ms, write_ms, shortest_ms: head_ms.min(idle_ms).min(write_ms) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeouts(head_ms: u64, idle_ms: u64, write_ms: u64) -> Timeouts {
        Timeouts { head_ms, idle_ms, write_ms, shortest_ms: head_ms.min(idle_ms).min(write_ms) }
    }

    /// A connection opened so long ago.
    fn aged(ms: u64) -> Activity {
        let activity = Activity::new();
        Activity { opened: activity.opened.checked_sub(Duration::from_millis(ms)).unwrap(), ..activity }
    }

    #[test]
    fn a_first_head_that_does_not_come_is_too_slow() {
        assert_eq!(aged(100).look(&timeouts(100, 1000, 1000)), Err(Verdict::TooSlow));
        assert!(aged(50).look(&timeouts(10_000, 20_000, 20_000)).is_ok());
    }

    #[test]
    fn between_requests_a_connection_idles() {
        let activity = aged(1000);
        activity.request_started();
        assert!(activity.look(&timeouts(10, 10, 10_000)).is_ok(), "a running request may take its time");
        activity.request_ended();
        assert!(activity.look(&timeouts(10, 10_000, 10_000)).is_ok());
        activity.idle_since.store(1, Relaxed);
        assert_eq!(activity.look(&timeouts(10_000, 1000, 10_000)), Err(Verdict::Idle));
        activity.bytes_came();
        assert!(activity.look(&timeouts(10_000, 1000, 10_000)).is_ok(), "a head has begun");
    }

    #[test]
    fn bytes_between_requests_of_http_2_are_no_head() {
        let activity = aged(1000);
        activity.is_h2.store(true, Relaxed);
        activity.request_started();
        activity.request_ended();
        activity.bytes_came();
        assert_eq!(activity.head_since.load(Relaxed), 0);
    }

    #[test]
    fn an_unread_response_is_too_slow_until_the_write_resumes() {
        let activity = aged(1000);
        activity.request_started();
        activity.stuck_since.store(1, Relaxed);
        activity.write_is_stuck();
        assert_eq!(activity.look(&timeouts(10_000, 10_000, 500)), Err(Verdict::TooSlow));
        activity.write_resumed();
        assert!(activity.look(&timeouts(10_000, 10_000, 500)).is_ok());
    }
}
