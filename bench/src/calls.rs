//! Clients that increment a counter in a loop, and record the latency of each request.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use tokio::task::JoinHandle;
use willow_api::limiter::IncrementRequest;
use willow_client::Client;
use willow_model::KeyValues;

use crate::willow;

/// Increments the counter.
pub(crate) fn increment(key_values: &KeyValues) -> IncrementRequest {
    let key_values = key_values.clone().into();
    IncrementRequest {
        key_values,
        amount: None,
        hold: None,
        wait_ms: None,
        request_id: None,
        owner: None,
        costs: Default::default(),
    }
}

/// A request: its start time and its latency.
pub(crate) type Call = (Instant, Duration);

/// A client that increments a counter, with a pause between two calls.
pub(crate) struct Caller {
    is_over: Arc<AtomicBool>,
    task: JoinHandle<anyhow::Result<Vec<Call>>>,
}

impl Caller {
    pub(crate) fn start(client: Client, pause: Duration) -> Self {
        let is_over = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&is_over);
        let task = tokio::spawn(async move {
            let key_values = willow::key_values("bench=1")?;
            let mut calls = Vec::new();
            while !stop.load(Ordering::Relaxed) {
                let began = Instant::now();
                client.counters().increment(&increment(&key_values)).await?;
                calls.push((began, began.elapsed()));
                tokio::time::sleep(pause).await;
            }
            Ok(calls)
        });
        Self { is_over, task }
    }

    pub(crate) async fn end(self) -> anyhow::Result<Vec<Call>> {
        self.is_over.store(true, Ordering::Relaxed);
        self.task.await?
    }
}

/// The latency at this quantile. Zero if there are no requests.
pub(crate) fn percentile(times: &mut [Duration], share: f64) -> Duration {
    times.sort_unstable();
    let last = times.len().saturating_sub(1);
    times.get((last as f64 * share).ceil() as usize).copied().unwrap_or_default()
}
