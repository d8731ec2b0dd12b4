//! Calls a function for each item of a queue, until the program has to end.

use std::{fmt::Display, future::poll_fn, pin::pin, sync::Arc, task::Poll, time::Duration};

use tokio::{
    sync::Semaphore,
    task::{JoinError, JoinSet},
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use willow_api::item::{DequeueReply, DequeueRequest};

use super::{Item, WorkEnd, Worker};
use crate::{Client, Error, Lease, clock::Moment};

/// How long a worker waits for an item in one call. It is less than a lease, so that a frozen worker costs an item only one
/// attempt.
const WAIT_MS: u64 = 20_000;
/// How many calls of a worker wait for an item at the same time. More would only take connections from the running work.
const WAITING: usize = 32;
/// The longest pause between two tries to reach a server.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// How long the work may still run after the worker was stopped. Kubernetes kills a program after 30 s.
const GRACE: Duration = Duration::from_secs(20);

/// What the tasks of a worker share.
#[derive(Clone, Debug)]
struct Signals {
    /// Take nothing new.
    stop: CancellationToken,
    /// Interrupt the running work.
    interrupt: CancellationToken,
    /// Each task that waits for an item has a permit.
    waiting: Arc<Semaphore>,
}

/// The tasks of a worker. Each works on one item after the other. If this is dropped, they give back their items.
struct Tasks {
    running: JoinSet<Result<(), Error>>,
    signals: Signals,
    client: Client,
}

impl Worker {
    /// Calls `work` for each item, for `concurrency` items at the same time, until `stop` resolves, such as
    /// [`stop_signal`](crate::stop_signal()). Then the worker takes nothing new, and lets the running work end. Work that
    /// takes more than 20 s longer is interrupted, and goes back to the queue.
    ///
    /// - If `work` fails or panics, the item is tried again, or becomes a dead letter.
    /// - If the lease is lost, for example because somebody cancelled the work, the future of `work` is dropped.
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
        let (stopping, interrupt) = (CancellationToken::new(), CancellationToken::new());
        let signals = Signals { stop: stopping, interrupt, waiting: Arc::new(Semaphore::new(WAITING)) };
        let request = DequeueRequest { wait_ms: Some(WAIT_MS), ..self.request };
        let mut tasks = Tasks { running: JoinSet::new(), signals, client: self.items.client.clone() };
        for _ in 0..concurrency.max(1) {
            let worker = Self { is_noted: Arc::clone(&self.is_noted), ..self.items.worker(request.clone()) };
            tasks.running.spawn(worker.take_turns(tasks.signals.clone(), work.clone()));
        }
        let mut result = tokio::select! {
            _ = stop => Ok(()),
            ended = tasks.running.join_next() => ended.map_or(Ok(()), joined),
        };
        tasks.signals.stop.cancel();
        if timeout(GRACE, tasks.join(&mut result)).await.is_err() {
            tasks.signals.interrupt.cancel();
            tasks.join(&mut result).await;
        }
        result
    }

    /// Works on one item after the other.
    async fn take_turns<F, R, E>(mut self, signals: Signals, work: F) -> Result<(), Error>
    where
        F: Fn(Item) -> R + Clone + Send + 'static,
        R: Future<Output = Result<WorkEnd, E>> + Send + 'static,
        E: Display + 'static,
    {
        while self.next.is_some() || self.wait_for_item(&signals).await? {
            if let Err(error) = self.handle_next(&signals, work.clone()).await {
                tracing::warn!(%error, "an item will be done again, because its lease has ended or its result did not arrive");
            }
        }
        Ok(())
    }

    /// Waits until there is an item, however long no server can be reached. False if the worker was stopped.
    async fn wait_for_item(&mut self, Signals { stop, waiting, .. }: &Signals) -> Result<bool, Error> {
        let receive = async {
            let _permit = waiting.acquire().await;
            while self.next.is_none() {
                let (call, sent) = (self.items.dequeue_call(&self.request)?, Moment::now());
                let go_on = |error: &Error| {
                    tracing::warn!(%error, "a worker gets no items, and tries again");
                    true
                };
                let reply: DequeueReply = self.insist(call, LONGEST_PAUSE, go_on).await?;
                self.note_misspelt(&reply);
                self.next = self.first_of(reply.items, sent);
            }
            Ok(true)
        };
        // If the waiting call is dropped, it gives back what it gets.
        stop.run_until_cancelled(receive).await.unwrap_or(Ok(false))
    }

    /// Works on the next item, and settles it. If the worker was stopped in the meantime, the item goes back.
    async fn handle_next<F, R, E>(&mut self, signals: &Signals, work: F) -> Result<(), Error>
    where
        F: FnOnce(Item) -> R + Send + 'static,
        R: Future<Output = Result<WorkEnd, E>> + Send + 'static,
        E: Display + 'static,
    {
        let Some(item) = self.begin().await? else { return Ok(()) };
        let (id, item) = (item.delivery().item, Arc::new(item));
        let end = match signals.stop.is_cancelled() {
            true => WorkEnd::Returned,
            false => work_on(&item, &signals.interrupt, work).await,
        };
        if end == WorkEnd::Returned && item.lease().valid_until().is_none() {
            tracing::warn!(item = %id, "the lease has ended, so the work was interrupted");
            item.lease().end();
            return Ok(());
        }
        if let WorkEnd::Failed { reason, .. } = &end {
            tracing::warn!(item = %id, reason, "the work on an item has failed");
        }
        let settled = self.settle(&item, end, !signals.stop.is_cancelled()).await;
        // The work may have left the item to a task that still runs.
        item.lease().end();
        if let Some(error) = settled?.error {
            tracing::warn!(item = %id, error = error.detail, "the server refuses the result of an item");
        }
        Ok(())
    }
}

impl Tasks {
    /// Waits until all have ended. Keeps the first error.
    async fn join(&mut self, result: &mut Result<(), Error>) {
        while let Some(ended) = self.running.join_next().await {
            let ended = joined(ended);
            if result.is_ok() {
                *result = ended;
            }
        }
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.signals.stop.cancel();
        self.signals.interrupt.cancel();
        let mut running = std::mem::take(&mut self.running);
        self.client.in_background(async move {
            while running.join_next().await.is_some() {}
            Ok(())
        });
    }
}

/// Calls the function for an item, until it ends, or until the item is lost or the worker has to end.
async fn work_on<F, R, E>(item: &Item, interrupt: &CancellationToken, work: F) -> WorkEnd
where
    F: FnOnce(Item) -> R + Send + 'static,
    R: Future<Output = Result<WorkEnd, E>> + Send + 'static,
    E: Display + 'static,
{
    let (given, kept) = (Arc::clone(item), Arc::clone(item));
    let holdings = item.holdings();
    // The function and its error can panic, too, so they belong into the task.
    let mut task = AbortOnDropHandle::new(tokio::spawn(async move {
        // With the causes, if the error has such a form.
        let failed = |error: E| WorkEnd::Failed { delay: None, reason: Some(format!("{error:#}")) };
        let ended = while_valid(kept.lease(), crate::within(holdings, async { work(given).await })).await;
        ended.map_or(WorkEnd::Returned, |ended| ended.unwrap_or_else(failed))
    }));
    let ended = tokio::select! {
        ended = &mut task => ended,
        () = async { tokio::select! { () = item.lost() => {}, () = interrupt.cancelled() => {} } } => {
            task.abort();
            // This waits until the work does nothing any more. It may have ended just now, and then its result counts.
            task.await
        }
    };
    ended.unwrap_or_else(failure)
}

/// Looks at the lease before each step of the work. So if the machine has slept, the work does not go on when others may have
/// the item. `None` if the lease is lost.
async fn while_valid<F: Future>(lease: &Lease, work: F) -> Option<F::Output> {
    let mut work = pin!(work);
    poll_fn(|cx| match lease.valid_until() {
        Some(_) => work.as_mut().poll(cx).map(Some),
        None => Poll::Ready(None),
    })
    .await
}

/// How to settle an item whose work has panicked or was interrupted. The reason does not name the task, so that people see
/// which failures are the same.
fn failure(error: JoinError) -> WorkEnd {
    let Ok(payload) = error.try_into_panic() else { return WorkEnd::Returned };
    let text = payload.downcast_ref::<String>().map(String::as_str).or_else(|| payload.downcast_ref().copied());
    let reason = text.map_or_else(|| "panic".to_owned(), |text: &str| format!("panic: {text}"));
    // This can panic again, which must not end the worker.
    drop(tokio::spawn(async move { drop(payload) }));
    WorkEnd::Failed { delay: None, reason: Some(reason) }
}

/// Passes on a panic of a task.
fn joined(ended: Result<Result<(), Error>, JoinError>) -> Result<(), Error> {
    ended.unwrap_or_else(|error| match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        Err(_) => Ok(()),
    })
}
