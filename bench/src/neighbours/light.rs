//! The client that others should not slow down. It locks and unlocks, and measures each call.

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicBool, Ordering},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use hdrhistogram::Histogram;
use serde_json::json;

use super::caller::{Caller, PATIENCE};

/// Time between the starts of two calls. If a call takes longer, the calls that should have started in the meantime also count,
/// each with the remaining time. Otherwise a second without responses would be one slow call among hundreds, and the 99th
/// percentile would not show it.
const EVERY: Duration = Duration::from_millis(5);
/// Number of calls before the measurement.
const WARM_UP: usize = 20;

pub(super) struct Light {
    caller: Caller,
    session: String,
}

/// The durations of its calls.
pub(super) struct Times {
    pub(super) lock_calls: u64,
    pub(super) p50: Duration,
    pub(super) p99: Duration,
    pub(super) longest: Duration,
}

impl Light {
    pub(super) fn open(address: SocketAddr) -> anyhow::Result<Self> {
        let mut caller = Caller::of_new_server(address)?;
        let session = caller.session()?;
        let mut light = Self { caller, session };
        for _ in 0..WARM_UP {
            let lock = light.lock()?;
            light.unlock(&lock)?;
        }
        Ok(light)
    }

    /// Locks and unlocks for this time, and until the neighbours have completed a round. Stops early if a call never gets a
    /// response.
    pub(super) fn run(&mut self, duration: Duration, has_round: &AtomicBool) -> anyhow::Result<Times> {
        let mut times = Histogram::<u64>::new_with_bounds(1, 600_000_000, 3)?;
        let began = Instant::now();
        let mut lock_calls = 0;
        while began.elapsed() < duration || !has_round.load(Ordering::Relaxed) && began.elapsed() < PATIENCE {
            let Some(lock) = self.timed(&mut times, Self::lock)? else { break };
            lock_calls += 1;
            if self.timed(&mut times, |light| light.unlock(&lock))?.is_none() {
                break;
            }
            lock_calls += 1;
        }
        let at = |quantile| Duration::from_micros(times.value_at_quantile(quantile));
        Ok(Times { lock_calls, p50: at(0.5), p99: at(0.99), longest: at(1.0) })
    }

    /// Retries a failed request, like a real client. The retries count towards its latency. `None` if this takes too long.
    fn timed<T>(
        &mut self,
        times: &mut Histogram<u64>,
        call: impl Fn(&mut Self) -> anyhow::Result<T>,
    ) -> anyhow::Result<Option<T>> {
        let began = Instant::now();
        let answer = loop {
            match call(self) {
                Ok(answer) => break Some(answer),
                Err(_) if began.elapsed() < PATIENCE => sleep(EVERY),
                Err(_) => break None,
            }
        };
        let took = began.elapsed();
        times.record_correct(took.as_micros() as u64, EVERY.as_micros() as u64)?;
        sleep(EVERY.saturating_sub(took));
        Ok(answer)
    }

    fn lock(&mut self) -> anyhow::Result<String> {
        let acquire = json!({"session": self.session, "key_values": {"deploy": "light"}});
        let grant = self.caller.ask("/v1/locks", &acquire)?;
        Ok(grant["locks"][0]["lock"].as_str().context("the lock is not granted")?.to_owned())
    }

    fn unlock(&mut self, lock: &str) -> anyhow::Result<()> {
        self.caller.post(&format!("/v1/locks/{lock}/release"), &json!({"session": self.session}))?;
        Ok(())
    }
}
