//! The task that runs the user's function for one item, and the signals that stop the tasks of a worker.

use std::{fmt::Display, future::poll_fn, pin::pin, sync::Arc, task::Poll, time::Duration};

use tokio::{
    task::{self, JoinError, JoinSet},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use super::{Item, WorkEnd};
use crate::Lease;

/// How long interrupted work has to reach an `await`. If it takes longer, it blocks its thread.
const INTERRUPT_TIMEOUT: Duration = Duration::from_secs(1);

/// What the tasks of a worker share.
#[derive(Clone, Debug, Default)]
pub(super) struct Signals {
    /// Take nothing new.
    pub(super) stop: CancellationToken,
    /// Interrupt the running work. Each item gets it, and the `Arc` is cheaper to clone than the token.
    pub(super) interrupt: Arc<CancellationToken>,
}

impl Signals {
    /// Resolves when the worker stops waiting for the work that it has interrupted.
    pub(super) async fn abandoned(&self) {
        self.interrupt.cancelled().await;
        tokio::time::sleep(INTERRUPT_TIMEOUT).await;
    }
}

/// Spawns the work on an item, with the token that interrupts it. It hides the type of the user's function, so that the
/// scheduling of a worker is compiled only once.
pub(super) type SpawnWork =
    Box<dyn Fn(&mut JoinSet<(WorkEnd, Duration)>, Item, Arc<CancellationToken>) -> task::Id + Send>;

pub(super) fn spawner<F, R, E>(work: F) -> SpawnWork
where
    F: Fn(Item) -> R + Clone + Send + 'static,
    R: Future<Output = Result<WorkEnd, E>> + Send + 'static,
    E: Display + 'static,
{
    Box::new(move |tasks, item, interrupt| tasks.spawn(work_on(item, interrupt, work.clone())).id())
}

/// Calls the function for an item, until it ends, or until the item is lost or the worker has to end. Also returns how long this
/// took. The function and its error can panic, too, so all of this needs a task of its own.
async fn work_on<F, R, E>(item: Item, interrupt: Arc<CancellationToken>, work: F) -> (WorkEnd, Duration)
where
    F: FnOnce(Item) -> R + Send + 'static,
    R: Future<Output = Result<WorkEnd, E>> + Send + 'static,
    E: Display + 'static,
{
    let (started, given) = (Instant::now(), Arc::clone(&item));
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
    (end.unwrap_or(WorkEnd::Returned), started.elapsed())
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
