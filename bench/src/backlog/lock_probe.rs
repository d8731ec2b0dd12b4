//! Measures the latency of lock calls beside the load.
//!
//! The probe has its own thread, so that it does not wait for the encoding of payloads. It is open-loop: a call starts on
//! schedule even if earlier ones still wait. Otherwise, a long stall would count as one slow call, and not affect the p99.

use std::{
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context as _, anyhow};
use tokio::{sync::oneshot, task::JoinSet, time::MissedTickBehavior};
use willow_api::lock::AcquireRequest;
use willow_client::Client;
use willow_model::{KeyValues, Origin};

use super::{Latency, willow};

const INTERVAL: Duration = Duration::from_millis(10);

/// Dropping the probe also stops it.
pub(super) struct LockProbe {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<anyhow::Result<Latency>>,
}

impl LockProbe {
    pub(super) fn start(url: String) -> Self {
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(probe(&url, stopped))
        });
        Self { stop, thread }
    }

    /// Waits for the calls in flight. Fails if any call has failed.
    pub(super) fn stop(self) -> anyhow::Result<Latency> {
        drop(self.stop);
        self.thread.join().map_err(|_| anyhow!("the lock probe panicked"))?.context("a lock call failed")
    }
}

/// Makes at least one call.
async fn probe(url: &str, mut stopped: oneshot::Receiver<()>) -> anyhow::Result<Latency> {
    let client = willow::client(url)?;
    let mut ticks = tokio::time::interval_at((Instant::now() + INTERVAL).into(), INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let (mut calls, mut times) = (JoinSet::new(), Vec::new());
    for number in 0.. {
        calls.spawn(lock_and_unlock(client.clone(), number));
        while let Some(call) = calls.try_join_next() {
            times.push(call??);
        }
        tokio::select! {
            _ = &mut stopped => break,
            _ = ticks.tick() => {}
        }
    }
    while let Some(call) = calls.join_next().await {
        times.push(call??);
    }
    Ok(Latency::of(times))
}

/// Returns how long it took to acquire the lock.
async fn lock_and_unlock(client: Client, number: u64) -> anyhow::Result<Duration> {
    let key_values = KeyValues::parse(Origin::User, &format!("probe={number}"))?;
    let request = AcquireRequest { key_values: Some(key_values.into()), ttl_ms: Some(600_000), ..Default::default() };
    let began = Instant::now();
    let session = client.locks().acquire(&request).await?.session;
    let elapsed = began.elapsed();
    client.sessions().end(session).await?;
    Ok(elapsed)
}
