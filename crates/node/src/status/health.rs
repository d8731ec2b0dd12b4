//! Knows whether the node accepts writes.

use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::Unavailable;

/// What the node can do now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Health {
    /// The node has started and is reading its log.
    Starting,
    /// The node serves reads and writes.
    Ready,
    /// The node refuses writes. It can still read what it has applied.
    ReadOnly(Unavailable),
    /// The node stops, and refuses new requests.
    Stopping,
    /// The node serves reads and writes. But its disk takes seconds for a write, so another node should lead.
    Slow,
}

impl Health {
    /// Whether the node accepts writes.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        matches!(self, Self::Ready | Self::Slow)
    }
}

/// The current [`Health`]. It follows from the state of the log and of the cluster.
#[derive(Debug)]
pub(crate) struct HealthCell {
    health: RwLock<Health>,
    /// A `watch` channel would wake its receivers in a random order, and a simulation could not be repeated.
    changed: Notify,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// This never ends.
    is_stopping: bool,
    /// The node has read its log.
    is_recovered: bool,
    /// Why the log cannot be written.
    log: Option<Unavailable>,
    /// The disk takes seconds for a write.
    is_slow: bool,
    /// Why the cluster does not accept writes from this node.
    cluster: Option<Unavailable>,
}

impl State {
    fn health(&self) -> Health {
        match (&self.log, &self.cluster) {
            _ if self.is_stopping => Health::Stopping,
            // This comes first, because it never ends.
            (_, Some(Unavailable::Removed)) => Health::ReadOnly(Unavailable::Removed),
            (Some(reason), _) => Health::ReadOnly(reason.clone()),
            _ if !self.is_recovered => Health::Starting,
            (None, Some(reason)) => Health::ReadOnly(reason.clone()),
            (None, None) if self.is_slow => Health::Slow,
            (None, None) => Health::Ready,
        }
    }
}

impl HealthCell {
    pub(crate) fn new() -> Self {
        Self { health: RwLock::new(Health::Starting), changed: Notify::new(), state: Mutex::default() }
    }

    pub(crate) fn get(&self) -> Health {
        self.health.read().clone()
    }

    /// Tests the condition now, and after each change.
    pub(crate) async fn wait_for(&self, is_so: impl Fn(&Health) -> bool) {
        loop {
            let changed = self.changed.notified();
            if is_so(&self.get()) {
                return;
            }
            changed.await;
        }
    }

    /// The node has read its log.
    pub(crate) fn recovered(&self) {
        self.change(|state| state.is_recovered = true);
    }

    /// Sets why the log cannot be written, or `None` if it can.
    pub(crate) fn set_log_problem(&self, problem: Option<Unavailable>) {
        self.change(|state| state.log = problem);
    }

    /// Sets whether the disk takes seconds for a write.
    pub(crate) fn set_slow(&self, is_slow: bool) {
        self.change(|state| state.is_slow = is_slow);
    }

    /// Sets why the cluster does not accept writes from this node, or `None` if it does.
    pub(crate) fn set_cluster_problem(&self, problem: Option<Unavailable>) {
        self.change(|state| {
            // A removed node stays removed.
            if state.cluster != Some(Unavailable::Removed) {
                state.cluster = problem;
            }
        });
    }

    /// The node stops. This never ends.
    pub(crate) fn stopping(&self) {
        self.change(|state| state.is_stopping = true);
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        let next = state.health();
        if self.get() != next {
            *self.health.write() = next;
            self.changed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_is_the_worst_of_what_is_known_and_stopping_is_final() {
        let health = HealthCell::new();
        assert_eq!(health.get(), Health::Starting);
        health.set_log_problem(Some(Unavailable::DiskFull));
        assert_eq!(health.get(), Health::ReadOnly(Unavailable::DiskFull));
        health.set_log_problem(None);
        assert_eq!(health.get(), Health::Starting);
        health.recovered();
        assert!(health.get().is_ready());
        health.set_cluster_problem(Some(Unavailable::NoLeader));
        health.set_log_problem(Some(Unavailable::DiskFull));
        assert_eq!(health.get(), Health::ReadOnly(Unavailable::DiskFull));
        health.set_log_problem(None);
        assert_eq!(health.get(), Health::ReadOnly(Unavailable::NoLeader));
        health.set_cluster_problem(None);
        assert!(health.get().is_ready());
        health.set_slow(true);
        assert!(health.get() == Health::Slow && health.get().is_ready());
        health.set_cluster_problem(Some(Unavailable::Removed));
        health.set_log_problem(Some(Unavailable::DiskFull));
        health.set_cluster_problem(None);
        assert_eq!(health.get(), Health::ReadOnly(Unavailable::Removed));
        health.stopping();
        health.set_cluster_problem(None);
        assert_eq!(health.get(), Health::Stopping);
    }
}
