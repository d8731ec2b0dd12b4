//! Knows which nodes are near their memory limits. Such a node tells all others, because it stores what they accept.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use willow_core::{Command, queue};

use crate::NodeId;

/// How long others believe a report without a repetition, in ms. So a node that has failed blocks nothing for long.
pub(crate) const VALID_MS: u64 = 5_000;

/// How much of its memory limit a node uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MemoryUse {
    /// It can store anything.
    #[default]
    Normal,
    /// It takes no more items. The rest of its memory is for locks, holds and settings, so that a backlog cannot stop them.
    High,
    /// It stores nothing more.
    Full,
}

impl MemoryUse {
    /// Whether a node with this use has to refuse the command.
    pub(crate) fn refuses(self, command: &Command) -> bool {
        match self {
            Self::Normal => false,
            Self::High => {
                matches!(command.itself(), Command::Queue(queue::Command::Enqueue(_) | queue::Command::EnqueueMap(_)))
            }
            Self::Full => command.stores_more(),
        }
    }
}

/// The nodes whose use is not normal, and until when each report counts, in monotonic ms.
#[derive(Debug, Default)]
pub(crate) struct MemoryReports {
    reports: Mutex<BTreeMap<NodeId, (MemoryUse, u64)>>,
    /// Every command asks for this, so it needs no lock.
    has_reports: AtomicBool,
}

impl MemoryReports {
    pub(crate) fn set(&self, node: NodeId, used: MemoryUse, until_ms: u64) {
        let mut reports = self.reports.lock();
        match used {
            MemoryUse::Normal => reports.remove(&node),
            _ => reports.insert(node, (used, until_ms)),
        };
        self.has_reports.store(!reports.is_empty(), Ordering::Relaxed);
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.has_reports.load(Ordering::Relaxed)
    }

    /// The reports that still count.
    pub(crate) fn current(&self, now_ms: u64) -> Vec<(NodeId, MemoryUse)> {
        let mut reports = self.reports.lock();
        reports.retain(|_, (_, until_ms)| now_ms < *until_ms);
        self.has_reports.store(!reports.is_empty(), Ordering::Relaxed);
        reports.iter().map(|(node, (used, _))| (*node, *used)).collect()
    }
}
