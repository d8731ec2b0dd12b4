//! Whether a restored cluster has replaced this one: see [`crate::lineage`].

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use willow_model::Id;

use crate::lineage::{is_restored, replaces};
use crate::status::outage::Outage;

/// What a node knows of the successors of its cluster. Both fields only grow, so the nodes agree without a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FenceState {
    /// The newest successor that a node has met.
    pub(crate) successor: Option<Id>,
    /// The newest successor that an operator has given up. Neither it nor an earlier one fences this cluster.
    pub(crate) lifted: Option<Id>,
}

impl FenceState {
    /// The cluster because of which this one must not serve.
    pub(crate) fn fenced_by(self) -> Option<Id> {
        self.successor.filter(|successor| Some(*successor) > self.lifted)
    }
}

/// The [`FenceState`] of this node.
#[derive(Debug)]
pub(crate) struct Fence {
    pub(crate) cluster: Id,
    /// Whether this cluster itself comes from a backup.
    pub(crate) is_restored: bool,
    state: Mutex<FenceState>,
    /// Notified when the state has changed. Only one task may wait.
    pub(crate) changed: Notify,
}

impl Fence {
    pub(crate) fn new(cluster: Id) -> Self {
        Self { cluster, is_restored: is_restored(cluster), state: Mutex::default(), changed: Notify::new() }
    }

    pub(crate) fn state(&self) -> FenceState {
        *self.state.lock()
    }

    /// Adds what is newer in `other`, and begins or ends the outage. Clusters that do not replace this one are ignored.
    pub(crate) fn merge(&self, other: FenceState, outage: &Outage) {
        let valid = |id: Option<Id>| id.filter(|id| replaces(*id, self.cluster));
        let mut state = self.state.lock();
        let (successor, lifted) = (state.successor.max(valid(other.successor)), state.lifted.max(valid(other.lifted)));
        let merged = FenceState { successor, lifted };
        if merged != *state {
            *state = merged;
            outage.set_fence(merged.fenced_by());
            self.changed.notify_one();
        }
    }

    /// Whether `other` replaces this cluster, and no operator has given it up.
    pub(crate) fn yields_to(&self, other: Id) -> bool {
        replaces(other, self.cluster) && Some(other) > self.state().lifted
    }
}
