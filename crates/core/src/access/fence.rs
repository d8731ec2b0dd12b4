//! Keeps identities from using rights that they have lost.
//!
//! ```text
//!  catalogue: an identity loses rights ─► its epoch rises ─► entry in each group: Fence
//!                                          from there on ─┬─ commands of an older epoch are refused
//!                                                         └─ its waits have ended
//! ```
//! Each node checks its callers with what it knows, which may be old. So the log has the last word.

use serde::{Deserialize, Serialize};
use willow_model::bugs::{self, Bug};

use super::identity::{IdentityNumber, Right};
use crate::table::{Row, Table};

/// What counts of the rights of an identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fence {
    /// The oldest epoch that counts.
    oldest: Right,
    /// Whether some waits from before may be left.
    is_ending_waits: bool,
}

impl Row for Fence {
    type Key = IdentityNumber;
    fn key(&self) -> IdentityNumber {
        self.oldest.identity
    }
}

/// The fences of a machine.
#[derive(Debug, Default)]
pub(crate) struct Fences(pub(crate) Table<Fence>);

impl Fences {
    /// Whether these rights do not count any more.
    pub(crate) fn refuses(&self, right: Right) -> bool {
        let is_older = self.0.by_key(&right.identity).is_some_and(|fence| right.epoch < fence.oldest.epoch);
        is_older && !bugs::is_on(Bug::LostRightsCount)
    }

    /// Whether this fence is new, or some waits from before it are left.
    pub(crate) fn is_needed(&self, right: Right) -> bool {
        let known = self.0.by_key(&right.identity);
        known.is_none_or(|fence| right.epoch > fence.oldest.epoch || fence.is_ending_waits)
    }

    pub(crate) fn set(&mut self, right: Right, is_ending_waits: bool) {
        if let Some(fence) = self.0.slot(&right.identity).and_then(|slot| self.0.get_mut(slot)) {
            fence.oldest.epoch = fence.oldest.epoch.max(right.epoch);
            fence.is_ending_waits = is_ending_waits;
        } else {
            self.0.insert(Fence { oldest: right, is_ending_waits });
        }
    }

    /// The same fences for another machine.
    pub(crate) fn copy(&self) -> Self {
        let mut copy = Self::default();
        for (_, fence) in self.0.iter() {
            copy.0.insert(*fence);
        }
        copy
    }
}
