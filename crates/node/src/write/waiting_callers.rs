//! Knows which callers of this node belong to which wait in the machine.
//!
//! A wait is replicated, but its callers are not. When the machine answers that a command waits, the caller is
//! registered during the same apply, before the effects of this apply are handled. So no
//! [`Effect::Resolve`](willow_core::Effect::Resolve) comes too early. If a caller goes away, its
//! [`Receipt`](crate::Receipt) reports it.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use willow_core::{Outcome, Reply, WaiterId};

use crate::ProposeError;

/// The waiting callers of this node.
#[derive(Default)]
pub(crate) struct WaitingCallers {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    by_wait: BTreeMap<WaiterId, Vec<WaitingCaller>>,
    /// Distinguishes callers of the same wait.
    next_key: u64,
    /// The node stops, so no caller may start to wait.
    is_stopping: bool,
}

struct WaitingCaller {
    key: u64,
    answer: oneshot::Sender<Result<Reply, ProposeError>>,
}

impl WaitingCallers {
    /// The number of callers that wait now.
    pub(crate) fn len(&self) -> usize {
        self.state.lock().by_wait.values().map(Vec::len).sum()
    }

    /// Adds a caller of `wait`, or returns `None` if the node stops. A wait has several callers if a request is retried
    /// while its first call still waits.
    pub(crate) fn register(self: &Arc<Self>, wait: WaiterId) -> Option<WaitHandle> {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.state.lock();
        if state.is_stopping {
            return None;
        }
        state.next_key += 1;
        let key = state.next_key;
        state.by_wait.entry(wait).or_default().push(WaitingCaller { key, answer: sender });
        Some(WaitHandle { wait, key, receiver, waiting_callers: Arc::downgrade(self) })
    }

    /// Sends `reply` to all callers of `wait`. There are none if the caller is connected to another node, or if this node
    /// was restarted.
    pub(crate) fn resolve(&self, wait: WaiterId, reply: Reply) {
        let Some(mut callers) = self.state.lock().by_wait.remove(&wait) else { return };
        // A reply may be large, and nearly always there is one caller. So only further callers get a copy.
        let Some(last) = callers.pop() else { return };
        for caller in callers {
            let _gone = caller.answer.send(Ok(reply.clone()));
        }
        let _gone = last.answer.send(Ok(reply));
    }

    /// Sends `error` to all callers. Their waits go on in the machine, so the callers can come back.
    pub(crate) fn fail_all(&self, error: &ProposeError) {
        let by_wait = std::mem::take(&mut self.state.lock().by_wait);
        for caller in by_wait.into_values().flatten() {
            let _gone = caller.answer.send(Err(error.clone()));
        }
    }

    /// Sends all callers away, and accepts no new ones.
    pub(crate) fn stop(&self) {
        self.state.lock().is_stopping = true;
        self.fail_all(&ProposeError::ShuttingDown);
    }

    fn remove(&self, wait: WaiterId, key: u64) {
        let mut state = self.state.lock();
        if let Some(callers) = state.by_wait.get_mut(&wait) {
            callers.retain(|caller| caller.key != key);
            if callers.is_empty() {
                state.by_wait.remove(&wait);
            }
        }
    }
}

impl std::fmt::Debug for WaitingCallers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WaitingCallers").field("len", &self.len()).finish_non_exhaustive()
    }
}

/// A future of the final outcome of a command that waits in the machine.
#[derive(Debug)]
pub(crate) struct WaitHandle {
    wait: WaiterId,
    key: u64,
    receiver: oneshot::Receiver<Result<Reply, ProposeError>>,
    waiting_callers: Weak<WaitingCallers>,
}

impl Future for WaitHandle {
    type Output = Result<Outcome, ProposeError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.receiver).poll(cx).map(|received| match received {
            Ok(answer) => answer?.map_err(ProposeError::Refused),
            // The node was dropped.
            Err(_closed) => Err(ProposeError::ShuttingDown),
        })
    }
}

impl Drop for WaitHandle {
    fn drop(&mut self) {
        if let Some(waiting_callers) = self.waiting_callers.upgrade() {
            waiting_callers.remove(self.wait, self.key);
        }
    }
}

#[cfg(test)]
mod tests;
