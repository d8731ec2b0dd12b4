//! Looks into a node, and lets it write snapshots. Only for tests and tools.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use willow_core::Machine;
use willow_core::snapshot::payloads::named_in;
use willow_storage::snapshot::SnapshotStore;

use super::Node;
use crate::group::Group;
use crate::{GroupId, SnapshotError, snapshots};

impl Node {
    /// Like [`Node::read_stale`], but blocks the thread while an entry is applied.
    pub fn peek<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
        self.inner.data.replica.blocking_read(|state| read(&state.machine))
    }

    /// A digest of all replicated data in the first group with data. It reads everything while applies wait.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        self.inner.data.digest().1
    }

    /// For each group with data, the last entry that this node has applied, and a digest of the state after it.
    #[must_use]
    pub fn digests(&self) -> Vec<(GroupId, u64, [u8; 32])> {
        let groups = self.inner.groups().into_iter().filter(|group| group.id != GroupId::CATALOGUE);
        let digest = |group: Arc<Group>| {
            let (applied, digest) = group.digest();
            // A new member has nothing yet.
            Some((group.id, applied?, digest))
        };
        groups.filter_map(digest).collect()
    }

    /// Writes a snapshot of each group with data now, and removes the log before it.
    ///
    /// # Errors
    /// If one of them could not be written. The node continues without it.
    pub async fn snapshot(&self) -> Result<(), SnapshotError> {
        let groups = self.inner.groups().into_iter().filter(|group| group.id != GroupId::CATALOGUE);
        join_all(groups.map(|group| async move { group.snapshot().await })).await.into_iter().collect()
    }

    /// Replaces all snapshots and frees what they do not name. Returns the number of payloads that are stored nevertheless.
    ///
    /// # Errors
    /// If a snapshot could not be written or read.
    pub async fn leaked_payloads(&self) -> Result<u64, SnapshotError> {
        let inner = &self.inner;
        for _ in 0..inner.config.snapshots.keep {
            inner.groups().iter().for_each(|group| group.snapshots.write_even_if_unchanged());
            self.snapshot().await?;
        }
        // A payload survives the sweep in which its last hold is dropped.
        inner.sweep_payloads().await;
        inner.sweep_payloads().await;
        let mut named = BTreeSet::new();
        for group in snapshots::groups(&inner.config) {
            for mut reader in SnapshotStore::peek(inner.config.vfs.as_ref(), &snapshots::dir(&inner.config, group))? {
                while let Some(chunk) = reader.next_chunk()? {
                    named.extend(named_in(&chunk).map_err(|error| SnapshotError::Failed(error.to_string()))?);
                }
            }
        }
        Ok(inner.payloads.store.stats().payloads.saturating_sub(named.len() as u64))
    }
}
