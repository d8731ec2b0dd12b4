//! Calls a function for each item of a queue, until the program has to end.

use std::{fmt::Display, time::Duration};

use tokio::{task::JoinHandle, time::timeout};
use willow_api::item::DequeueRequest;

use super::{
    Item, WorkEnd, Worker,
    prefetch::Slots,
    tasks::{Signals, joined, spawner},
};
use crate::{Client, Error};

/// How long a worker waits for an item in one call. It is less than a lease, so that a frozen worker costs an item only one
/// attempt.
pub(super) const WAIT_MS: u64 = 20_000;
/// The same with [`Worker::until_empty`], which must notice soon that there is no item.
const SHORT_WAIT_MS: u64 = 100;
/// How long after the grace period a worker still tries to release its items.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// The task of a worker. If this is dropped, it gives back its items.
struct Running {
    /// `None` if it has ended.
    task: Option<JoinHandle<Result<(), Error>>>,
    signals: Signals,
    client: Client,
}

impl Worker {
    /// Calls `work` for each item, for `concurrency` items at the same time, until `stop` resolves, such as
    /// [`stop_signal`](crate::stop_signal()). Then the worker takes nothing new, and lets the running work end. Work that
    /// outlasts the [grace period](Worker::grace) is interrupted, and goes back to the queue without counting an attempt, even if
    /// it blocks its thread. This returns at most 5 s later.
    ///
    /// - If `work` fails or panics, the item is tried again, or becomes a dead letter.
    /// - If the lease is lost, for example because the work was cancelled or has timed out, the future of `work` is dropped.
    /// - Items that end at the same moment are settled by one call, which also takes the next ones. See [`Worker::prefetch`].
    /// - If no server can be reached, the worker goes on trying.
    /// - If you drop the future of `run`, the running work is interrupted, and goes back to the queue. Wait for
    ///   [`Client::settled`] before your program ends.
    ///
    /// Work that blocks its thread belongs into [`tokio::task::spawn_blocking`]. Otherwise, its lease may not be renewed in
    /// time. Such work goes on if its lease is lost. So let it look at [`Lease::valid_until`](crate::Lease::valid_until).
    ///
    /// # Errors
    /// If the server refuses the worker, for example because there is no such queue.
    pub async fn run<F, R, E>(self, concurrency: usize, stop: impl Future, work: F) -> Result<(), Error>
    where
        F: Fn(Item) -> R + Clone + Send + 'static,
        R: Future<Output = Result<WorkEnd, E>> + Send + 'static,
        E: Display + 'static,
    {
        let wait_ms = Some(if self.until_empty { SHORT_WAIT_MS } else { WAIT_MS });
        let request = DequeueRequest { wait_ms, ..self.request };
        let (worker, signals) = (self.items.worker(request).prefetch(self.prefetch), Signals::default());
        let worker = Self { until_empty: self.until_empty, ..worker };
        let task = tokio::spawn(Slots::new(worker, concurrency.max(1), signals.clone(), spawner(work)).run());
        supervise(task, signals, self.items.client.clone(), self.grace, stop).await
    }
}

/// Waits for the task of a worker. After `stop`, its work has a grace period, and is then interrupted.
pub(super) async fn supervise(
    task: JoinHandle<Result<(), Error>>,
    signals: Signals,
    client: Client,
    grace: Duration,
    stop: impl Future,
) -> Result<(), Error> {
    let mut running = Running { task: Some(task), signals: signals.clone(), client };
    tokio::select! {
        _ = stop => signals.stop.cancel(),
        // The server has refused the worker.
        () = signals.stop.cancelled() => {}
        result = running.join() => return result,
    }
    if let Ok(result) = timeout(grace, running.join()).await {
        return result;
    }
    signals.interrupt.cancel();
    timeout(RELEASE_TIMEOUT, running.join()).await.unwrap_or_else(|_overdue| {
        tracing::warn!("not all items could be released after the grace period; they return when their leases expire");
        Ok(())
    })
}

impl Running {
    async fn join(&mut self) -> Result<(), Error> {
        let Some(task) = &mut self.task else { return Ok(()) };
        let ended = task.await;
        self.task = None;
        joined(ended).unwrap_or(Ok(()))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.signals.stop.cancel();
        self.signals.interrupt.cancel();
        if let Some(task) = self.task.take() {
            self.client.in_background(async move { task.await.unwrap_or(Ok(())) });
        }
    }
}
