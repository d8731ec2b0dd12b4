//! Workers that process several items in one run. Each item has its own lease and its own outcome.

use std::{fmt::Display, sync::Arc, time::Duration};

use futures_util::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use tokio::task::JoinSet;
use willow_api::item::SettleResult;

use super::{
    Item, WorkEnd, Worker, is_gone, known_start,
    run::{WAIT_MS, supervise},
    settlement,
    settling::{Fetched, Finished, is_valid, log_redelivery, log_refusal},
    tasks::{Signals, failure, joined},
};
use crate::{Error, clock::Moment, clock::millis};

/// How a batch is collected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchOptions {
    /// The most items, up to 1,000.
    pub size: u32,
    /// How long to wait for a full batch after its first item.
    pub wait: Duration,
    /// A key for which all items of a batch have the same value.
    pub key: Option<String>,
}

impl Default for BatchOptions {
    fn default() -> Self {
        Self { size: 10, wait: Duration::ZERO, key: None }
    }
}

/// Takes items in batches. See [`Worker::batches`].
#[derive(Debug)]
pub struct BatchWorker(Worker);

impl Worker {
    /// Takes batches instead of single items.
    #[must_use]
    #[doc(alias = "work_batches")]
    pub fn batches(mut self, BatchOptions { size, wait, key }: BatchOptions) -> BatchWorker {
        self.request.max_items = Some(size);
        self.request.batch_wait_ms = (!wait.is_zero()).then(|| millis(wait));
        self.request.batch_key = key;
        BatchWorker(self)
    }
}

impl BatchWorker {
    /// Like [`Worker::run`], for `concurrency` batches at the same time. `work` returns one outcome for each item, in the
    /// same order. If it fails or panics, all items fail.
    ///
    /// If an item times out or loses its lease, the future of `work` is dropped, and the other items are released. A
    /// cancellation only does this if it covers the whole batch.
    ///
    /// # Errors
    /// If the server refuses the worker, for example because there is no such queue.
    pub async fn run<F, R, E>(mut self, concurrency: usize, stop: impl Future, work: F) -> Result<(), Error>
    where
        F: Fn(Vec<Item>) -> R + Clone + Send + 'static,
        R: Future<Output = Result<Vec<WorkEnd>, E>> + Send + 'static,
        E: Display + 'static,
    {
        self.0.request.wait_ms = Some(WAIT_MS);
        let (client, grace, signals) = (self.0.items.client.clone(), self.0.grace, Signals::default());
        let (worker, mut slots) = (Arc::new(self), JoinSet::new());
        for _ in 0..concurrency.max(1) {
            slots.spawn(Arc::clone(&worker).repeat(signals.clone(), work.clone()));
        }
        let task = tokio::spawn(async move {
            let mut result = Ok(());
            while let Some(ended) = slots.join_next().await {
                let outcome = joined(ended).unwrap_or(Ok(()));
                result = result.and(outcome);
            }
            result
        });
        supervise(task, signals, client, grace, stop).await
    }

    async fn repeat<F, R, E>(self: Arc<Self>, signals: Signals, work: F) -> Result<(), Error>
    where
        F: Fn(Vec<Item>) -> R + Clone + Send + 'static,
        R: Future<Output = Result<Vec<WorkEnd>, E>> + Send + 'static,
        E: Display + 'static,
    {
        while let Some(fetched) = signals.stop.run_until_cancelled(self.0.wait_for_item()).await {
            let items = self.start_leases(fetched.inspect_err(|_| signals.stop.cancel())?).await;
            if items.is_empty() {
                continue;
            }
            let ends = work_on(&items, &signals, work.clone()).await;
            for (item, end) in items.iter().zip(&ends) {
                if let WorkEnd::Failed { reason, .. } = end {
                    tracing::warn!(item = %item.delivery().item, reason, "the work on an item has failed");
                }
            }
            for result in self.finish(items.into_iter().zip(ends).collect()).await {
                result.as_ref().map_or_else(log_redelivery, log_refusal);
            }
        }
        Ok(())
    }

    /// The next batch, whose leases are renewed until you finish it. It is empty if no item came within the `wait_ms` of the
    /// request.
    ///
    /// # Errors
    /// See [`Error`]. If you call this again, you also get a batch whose delivery was lost.
    pub async fn take(&mut self) -> Result<Vec<Item>, Error> {
        let sent = Moment::now();
        let deliveries = self.0.dequeue().await?.items;
        Ok(self.start_leases(Fetched { deliveries, sent }).await)
    }

    /// If this future is dropped, all items go back to the queue.
    async fn start_leases(&self, Fetched { deliveries, sent }: Fetched) -> Vec<Item> {
        let (mut starting, mut releases) = (Vec::new(), Vec::new());
        for delivery in deliveries {
            let next = self.0.unstarted(delivery, sent);
            let start = known_start(&next.delivery, sent);
            starting.push(self.0.items.keep_since(next.delivery, start));
            releases.push(next.release);
        }
        let mut items = Vec::new();
        for (item, release) in join_all(starting).await.into_iter().zip(releases) {
            match item {
                Ok(item) => {
                    release.disarm();
                    items.push(Arc::new(item));
                }
                Err(error) if is_gone(&error) => {}
                Err(error) => log_redelivery(&error),
            }
        }
        items
    }

    /// Settles items with as few requests as possible. Returns a result for each, except for items that are
    /// [returned](WorkEnd::Returned) after a timeout or the loss of their lease.
    pub async fn finish(&self, ends: Vec<(Item, WorkEnd)>) -> Vec<Result<SettleResult, Error>> {
        let mut finished = Vec::new();
        for (item, end) in ends {
            if end == WorkEnd::Returned && (item.is_timed_out() || item.lease().valid_until().is_none()) {
                item.lease().end();
            } else {
                finished.push(Finished { settlement: settlement(&item, end), item: Some(item) });
            }
        }
        let (mut results, mut rest, mut is_one_by_one) = (Vec::new(), &finished[..], false);
        while !rest.is_empty() {
            let (chunk, later) = rest.split_at(if is_one_by_one { 1 } else { Finished::in_one_request(rest) });
            let settlements = chunk.iter().map(|finished| finished.settlement.clone()).collect();
            match self.0.send_settlements(settlements, 0, || chunk.iter().any(is_valid)).await {
                Ok(reply) => results.extend(reply.results.into_iter().map(Ok)),
                // The server may have refused only one of them.
                Err(error) if chunk.len() > 1 && !self.0.may_succeed_later(&error) && !error.is_unknown() => {
                    is_one_by_one = true;
                    continue;
                }
                Err(error) => results.extend(std::iter::repeat_n(Err(error), chunk.len())),
            }
            chunk.iter().flat_map(|finished| &finished.item).for_each(|item| item.lease().end());
            rest = later;
        }
        results
    }
}

/// Calls the function in a task of its own, because it can panic. Returns one outcome for each item.
async fn work_on<F, R, E>(items: &[Item], signals: &Signals, work: F) -> Vec<WorkEnd>
where
    F: Fn(Vec<Item>) -> R + Clone + Send + 'static,
    R: Future<Output = Result<Vec<WorkEnd>, E>> + Send + 'static,
    E: Display + 'static,
{
    let (given, holdings) = (items.to_vec(), items[0].holdings());
    let mut task =
        tokio::spawn(crate::within(holdings, async move { work(given).await.map_err(|error| format!("{error:#}")) }));
    let ended = tokio::select! {
        biased;
        ended = &mut task => ended,
        _ = signals.interrupt.run_until_cancelled(lost(items)) => {
            task.abort();
            tokio::select! {
                biased;
                ended = &mut task => ended,
                () = signals.abandoned() => {
                    tracing::warn!("the work blocks its thread, so its items are released while it runs");
                    return vec![WorkEnd::Returned; items.len()];
                }
            }
        }
    };
    let failed = |reason| WorkEnd::Failed { delay: None, reason: Some(reason) };
    let end = match ended {
        Ok(Ok(ends)) if ends.len() == items.len() => return ends,
        Ok(Ok(ends)) => failed(format!("the handler returned {} outcomes for {} items", ends.len(), items.len())),
        Ok(Err(reason)) => failed(reason),
        Err(error) => failure(error),
    };
    vec![end; items.len()]
}

/// Resolves when another worker may get one of the items, or when all are cancelled.
async fn lost(items: &[Item]) {
    let mut ends = FuturesUnordered::new();
    for item in items {
        ends.push(async move {
            item.lost().await;
            item.is_cancelled()
        });
    }
    while ends.next().await == Some(true) {}
}
