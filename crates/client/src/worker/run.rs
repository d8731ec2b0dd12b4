//! Calls a function for each item of a queue, until the program has to end.

use std::{fmt::Display, future::poll_fn, pin::pin, sync::Arc, task::Poll, time::Duration};

use tokio::{
    task::{JoinError, JoinHandle},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;
use willow_api::item::{DequeueReply, DequeueRequest};

use super::{Item, WorkEnd, Worker, places::Places, settle::Taken};
use crate::{Client, Error, Lease, clock::Moment};

/// How long a worker waits for an item in one call. It is less than a lease, so that a frozen worker costs an item only one
/// attempt.
const WAIT_MS: u64 = 20_000;
/// The longest pause between two tries to reach a server.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// How long the work may still run after the worker was stopped. Kubernetes kills a program after 30 s.
const GRACE: Duration = Duration::from_secs(20);

/// What the tasks of a worker share.
#[derive(Clone, Debug, Default)]
pub(super) struct Signals {
    /// Take nothing new.
    pub(super) stop: CancellationToken,
    /// Interrupt the running work. Each item gets it, and the `Arc` is cheaper to clone than the token.
    pub(super) interrupt: Arc<CancellationToken>,
}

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
    /// takes more than 20 s longer is interrupted, and goes back to the queue.
    ///
    /// - If `work` fails or panics, the item is tried again, or becomes a dead letter.
    /// - If the lease is lost, for example because somebody cancelled the work, the future of `work` is dropped.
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
        let request = DequeueRequest { wait_ms: Some(WAIT_MS), ..self.request };
        let (worker, signals) = (self.items.worker(request).prefetch(self.prefetch), Signals::default());
        let task = tokio::spawn(Places::new(worker, concurrency.max(1), signals.clone(), work).run());
        let mut running = Running { task: Some(task), signals: signals.clone(), client: self.items.client.clone() };
        tokio::select! {
            _ = stop => signals.stop.cancel(),
            // The server has refused the worker.
            () = signals.stop.cancelled() => {}
            result = running.join() => return result,
        }
        if let Ok(result) = timeout(GRACE, running.join()).await {
            return result;
        }
        signals.interrupt.cancel();
        running.join().await
    }

    /// Waits until there is an item, however long no server can be reached.
    pub(super) async fn wait_for_item(&self) -> Result<Taken, Error> {
        loop {
            let (call, sent) = (self.items.dequeue_call(&self.request)?, Moment::now());
            let go_on = |error: &Error| {
                tracing::warn!(%error, "a worker cannot dequeue; retrying");
                true
            };
            let reply: DequeueReply = self.insist(call, LONGEST_PAUSE, go_on).await?;
            self.note_misspelt(&reply);
            if !reply.items.is_empty() {
                return Ok(Taken { deliveries: reply.items, sent });
            }
        }
    }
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

/// Calls the function for an item, until it ends, or until the item is lost or the worker has to end. Also returns how long this
/// took. The function and its error can panic, too, so all of this needs a task of its own.
pub(super) async fn work_on<F, R, E>(item: Item, interrupt: Arc<CancellationToken>, work: F) -> (WorkEnd, Duration)
where
    F: FnOnce(Item) -> R + Send + 'static,
    R: Future<Output = Result<WorkEnd, E>> + Send + 'static,
    E: Display + 'static,
{
    let (began, given) = (Instant::now(), Arc::clone(&item));
    // With the causes, if the error has such a form.
    let failed = |error: E| WorkEnd::Failed { delay: None, reason: Some(format!("{error:#}")) };
    let work = crate::within(item.holdings(), async { work(given).await.unwrap_or_else(failed) });
    let end = tokio::select! {
        // The work may have ended just now, and then its result counts.
        biased;
        end = while_valid(item.lease(), work) => end,
        () = item.lost() => None,
        () = interrupt.cancelled() => None,
    };
    (end.unwrap_or(WorkEnd::Returned), began.elapsed())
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
pub(super) fn failure(error: JoinError) -> WorkEnd {
    let Ok(payload) = error.try_into_panic() else { return WorkEnd::Returned };
    let text = payload.downcast_ref::<String>().map(String::as_str).or_else(|| payload.downcast_ref().copied());
    let reason = text.map_or_else(|| "panic".to_owned(), |text: &str| format!("panic: {text}"));
    // This can panic again, which must not end the worker.
    drop(tokio::spawn(async move { drop(payload) }));
    WorkEnd::Failed { delay: None, reason: Some(reason) }
}

/// Passes on a panic of a task. `None` if the runtime has ended the task.
pub(super) fn joined<T>(ended: Result<T, JoinError>) -> Option<T> {
    match ended.map_err(JoinError::try_into_panic) {
        Ok(value) => Some(value),
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_)) => None,
    }
}
