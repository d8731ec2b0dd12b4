//! Knows whether the whole node must not serve clients, because its state cannot be trusted.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Unavailable;

/// Why this node is out of service, if it is. All groups share it.
#[derive(Debug, Default)]
pub(crate) struct Outage {
    /// Each call looks at this, and at `reason` only if it is set.
    is_on: AtomicBool,
    reason: Mutex<Option<Unavailable>>,
    diverged: Notify,
}

impl Outage {
    pub(crate) fn get(&self) -> Option<Unavailable> {
        if self.is_on.load(Ordering::Acquire) { self.reason.lock().clone() } else { None }
    }

    /// Begins or ends an outage. A divergence never ends.
    pub(crate) fn set(&self, new: Option<Unavailable>) {
        let mut reason = self.reason.lock();
        if matches!(*reason, Some(Unavailable::Diverged(_))) || *reason == new {
            return;
        }
        match &new {
            Some(reason) => tracing::error!(%reason, "this node is out of service"),
            None => tracing::info!("this node is in service again"),
        }
        self.is_on.store(new.is_some(), Ordering::Release);
        *reason = new;
    }

    /// The state of this node contradicts that of others. `evidence` says how.
    pub(crate) fn diverge(&self, evidence: String) {
        self.set(Some(Unavailable::Diverged(evidence)));
        self.diverged.notify_one();
    }

    /// The evidence, if this node has diverged.
    pub(crate) fn divergence(&self) -> Option<String> {
        if let Some(Unavailable::Diverged(evidence)) = self.get() { Some(evidence) } else { None }
    }

    /// Waits until this node has diverged, and returns the evidence. Only one task may wait.
    pub(crate) async fn diverged(&self) -> String {
        self.diverged.notified().await;
        self.divergence().unwrap_or_default()
    }
}
