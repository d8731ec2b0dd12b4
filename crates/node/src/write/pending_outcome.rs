//! What comes of a command: an outcome at once, or a wait for it.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use willow_core::Outcome;
use willow_core::limits::CALLER_AWAY_MS;

use super::receipt::WaitState;
use crate::runtime::tasks::{Tasks, timeout};
use crate::{ProposeError, Receipt};

/// The first result of a command.
///
/// The receipt belongs to the outcome. Call [`Receipt::received`] when the caller has the outcome. Otherwise, the
/// machine takes back what it granted.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is moved once and matched at once; most are outcomes")]
pub enum Proposed {
    /// The final outcome.
    Done(Outcome, Receipt),
    /// The command waits.
    Waiting(PendingOutcome),
}

impl Proposed {
    /// Waits for the final outcome. It counts as received.
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub async fn outcome(self) -> Result<Outcome, ProposeError> {
        let (outcome, receipt) = match self {
            Self::Done(outcome, receipt) => (outcome, receipt),
            Self::Waiting(waiting) => waiting.await?,
        };
        receipt.received();
        Ok(outcome)
    }
}

/// A future of the final outcome of a waiting command.
///
/// If it is dropped earlier, the log is told that the caller is gone: see [`Receipt`].
pub struct PendingOutcome {
    pub(crate) outcome: BoxFuture<'static, Result<(Outcome, Receipt), ProposeError>>,
    pub(crate) tasks: Arc<dyn Tasks>,
    pub(crate) state: Arc<WaitState>,
}

impl PendingOutcome {
    /// Waits for the outcome, but not longer than `patience`. After that, this returns `None`, and the caller can retry its
    /// request. Until it does, but only for [`CALLER_AWAY_MS`], it keeps its position in the wait queue and whatever it is granted,
    /// and does not wait anew if it has timed out.
    ///
    /// Once `outdated` is ready, the retry may wait elsewhere, and this wait would not learn of its answer. So it is granted nothing more.
    pub async fn within(
        mut self,
        patience: Duration,
        outdated: impl Future<Output = ()> + Send + 'static,
    ) -> Option<Result<(Outcome, Receipt), ProposeError>> {
        let tasks = Arc::clone(&self.tasks);
        if let Some(outcome) = timeout(tasks.as_ref(), patience, &mut self).await {
            return Some(outcome);
        }
        self.state.is_left.store(true, Ordering::Relaxed);
        let sleep = tasks.sleep(Duration::from_millis(CALLER_AWAY_MS));
        drop(tasks.spawn(Box::pin(async move {
            let granted = async {
                let state = Arc::clone(&self.state);
                // The receipt is dropped with this future.
                let answer = tokio::select! {
                    biased;
                    answer = self => answer,
                    () = outdated => return,
                };
                if answer.as_ref().is_ok_and(|(outcome, _)| outcome.has_changed()) {
                    std::future::pending::<()>().await;
                }
                state.report_timeouts();
            };
            futures_util::future::select(std::pin::pin!(granted), sleep).await;
        })));
        None
    }

    /// Waits for the outcome as a part of a larger command, whose state it shares.
    pub(crate) async fn wait_as_part_of(self, whole: &WaitState) -> Result<(Outcome, Receipt), ProposeError> {
        let mut part = PartialWait { pending: self, whole };
        std::future::poll_fn(|cx| {
            part.copy_state();
            part.pending.outcome.as_mut().poll(cx)
        })
        .await
    }
}

/// One wait of a larger command.
struct PartialWait<'a> {
    pending: PendingOutcome,
    whole: &'a WaitState,
}

impl PartialWait<'_> {
    fn copy_state(&self) {
        let WaitState { is_left, is_answered, .. } = &*self.pending.state;
        is_left.store(self.whole.is_left.load(Ordering::Relaxed), Ordering::Relaxed);
        is_answered.store(self.whole.is_answered.load(Ordering::Relaxed), Ordering::Relaxed);
    }
}

impl Drop for PartialWait<'_> {
    /// Its receipt is dropped after this, and needs to know why.
    fn drop(&mut self) {
        self.copy_state();
        self.whole.timed_out.lock().append(&mut self.pending.state.timed_out.lock());
    }
}

impl Future for PendingOutcome {
    type Output = Result<(Outcome, Receipt), ProposeError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.outcome.as_mut().poll(cx)
    }
}

impl std::fmt::Debug for PendingOutcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Waiting").finish_non_exhaustive()
    }
}
