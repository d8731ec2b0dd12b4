//! Knows whether the whole node must not serve clients, because its state cannot be trusted.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use willow_model::Id;

use crate::Unavailable;

/// Why this node is out of service, if it is. All groups share it.
#[derive(Debug, Default)]
pub(crate) struct Outage {
    /// Each call looks at this, and at `causes` only if it is set.
    is_on: AtomicBool,
    causes: Mutex<Causes>,
    diverged: Notify,
}

#[derive(Debug, Default)]
struct Causes {
    /// What is wrong with this node.
    own: Option<Unavailable>,
    /// The cluster that has replaced this one.
    successor: Option<Id>,
}

impl Causes {
    fn worst(&self) -> Option<Unavailable> {
        match (&self.own, self.successor) {
            (Some(Unavailable::Diverged(_)), _) | (_, None) => self.own.clone(),
            (_, Some(successor)) => Some(Unavailable::Fenced(successor)),
        }
    }
}

impl Outage {
    pub(crate) fn get(&self) -> Option<Unavailable> {
        if self.is_on.load(Ordering::Acquire) { self.causes.lock().worst() } else { None }
    }

    /// Begins or ends an outage. A divergence never ends.
    pub(crate) fn set(&self, new: Option<Unavailable>) {
        self.change(|causes| {
            if !matches!(causes.own, Some(Unavailable::Diverged(_))) {
                causes.own = new;
            }
        });
    }

    /// Sets or lifts the fence: see [`crate::net::fence`].
    pub(crate) fn set_fence(&self, successor: Option<Id>) {
        self.change(|causes| causes.successor = successor);
    }

    pub(crate) fn is_fenced(&self) -> bool {
        self.is_on.load(Ordering::Acquire) && self.causes.lock().successor.is_some()
    }

    fn change(&self, change: impl FnOnce(&mut Causes)) {
        let mut causes = self.causes.lock();
        let old = causes.worst();
        change(&mut causes);
        let new = causes.worst();
        if old == new {
            return;
        }
        match &new {
            Some(reason) => tracing::error!(%reason, "this node is out of service"),
            None => tracing::info!("this node is in service again"),
        }
        self.is_on.store(new.is_some(), Ordering::Release);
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
