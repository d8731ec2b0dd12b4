//! Gives the consensus library access to the machine and its snapshots.
//!
//! [`crate::snapshots`] decides when snapshots are written. The library gets them afterwards, because an error while it
//! writes one (such as a full disk) would stop the node.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{AsyncRuntime, BasicNode, EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot, SnapshotMeta};

use super::types::{
    RaftLeaderId, RaftLogId, RaftPayload, RaftStoredMembership, TypeConfig, entry_id, log_id, members,
    stored_membership,
};
use crate::SnapshotError;
use crate::record::{EntryId, RecordError, SnapshotHead};
use crate::replica::Replica;
use crate::runtime::clock::Clock;
use crate::runtime::tasks::{Tasks, blocking};
use crate::snapshots::{OutgoingSnapshot, ReceivedSnapshot, SnapshotInfo, Snapshots};

/// What the library calls the data of a snapshot.
#[derive(Debug)]
pub(crate) enum SnapshotData {
    /// It belongs to a node.
    Stored(StoredSnapshot),
    /// It came from another node, and has to be installed.
    Received(Box<ReceivedSnapshot>),
}

/// A snapshot of a node.
#[derive(Debug)]
pub(crate) struct StoredSnapshot {
    snapshots: Arc<Snapshots>,
    id: u64,
    tasks: Arc<dyn Tasks>,
}

impl SnapshotData {
    /// Opens the snapshot to send it.
    pub(crate) async fn send(self) -> Result<OutgoingSnapshot, SnapshotError> {
        let Self::Stored(StoredSnapshot { snapshots, id, tasks }) = self else {
            return Err(SnapshotError::Failed("it is not installed yet".to_owned()));
        };
        let sending = Arc::clone(&tasks);
        let opened = blocking(tasks.as_ref(), move || snapshots.open_outgoing(id, sending)).await;
        opened.unwrap_or_else(|| Err(SnapshotError::Failed("it could not be opened".to_owned())))
    }
}

type RaftSnapshot = Snapshot<RaftLeaderId, u64, BasicNode, SnapshotData>;
type RaftSnapshotMeta = SnapshotMeta<RaftLeaderId, u64, BasicNode>;

/// The machine of one group.
#[derive(Clone, Debug)]
pub(crate) struct StateMachine {
    pub(crate) replica: Arc<Replica>,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) tasks: Arc<dyn Tasks>,
    pub(crate) clock: Arc<dyn Clock>,
    /// Only the library has a copy of this. When it is dropped, the library does not use the machine any more.
    pub(crate) _alive: Option<Arc<()>>,
}

impl StateMachine {
    /// Applies an entry, and answers its callers.
    pub(super) async fn apply_one(&self, id: EntryId, payload: RaftPayload) -> Result<(), RecordError> {
        match payload {
            EntryPayload::Blank => {
                while !self.replica.apply_blank(id) {
                    tokio::task::yield_now().await;
                }
            }
            EntryPayload::Membership(membership) => self.replica.apply_members(id, members(&membership)),
            EntryPayload::Normal(proposal) => {
                if self.replica.apply_batch(id, &proposal).await? {
                    self.snapshots.begin_digest(id.index, &self.replica, &self.tasks);
                }
                self.drop_removed_spaces();
            }
        }
        Ok(())
    }

    fn drop_removed_spaces(&self) {
        let removed = self.replica.take_removed_spaces();
        if !removed.is_empty() {
            let replica = Arc::clone(&self.replica);
            drop(self.tasks.block(Box::new(move || replica.drop_spaces(removed))));
        }
    }

    /// This does not count as a use of the machine, because the library may keep it.
    fn builder(&self) -> LatestSnapshot {
        LatestSnapshot(Self { _alive: None, ..self.clone() })
    }

    fn latest(&self) -> io::Result<Option<RaftSnapshot>> {
        let Some(SnapshotInfo { id, head }) = self.snapshots.latest() else { return Ok(None) };
        let stored = StoredSnapshot { snapshots: Arc::clone(&self.snapshots), id, tasks: Arc::clone(&self.tasks) };
        raft_snapshot(&head, SnapshotData::Stored(stored)).map(Some)
    }
}

/// Converts a snapshot for the library.
pub(crate) fn raft_snapshot(head: &SnapshotHead, snapshot: SnapshotData) -> io::Result<RaftSnapshot> {
    let last_membership = stored_membership(head.members_at, &head.members).map_err(io::Error::other)?;
    Ok(Snapshot { meta: SnapshotMeta { last_log_id: head.last.map(log_id), last_membership }, snapshot })
}

impl<R: AsyncRuntime> RaftStateMachine<TypeConfig<R>> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = LatestSnapshot;

    async fn applied_state(&mut self) -> Result<(Option<RaftLogId>, RaftStoredMembership), io::Error> {
        let (applied, members) =
            self.replica.blocking_read(|state| (state.applied, stored_membership(state.members_at, &state.members)));
        Ok((applied.map(log_id), members.map_err(io::Error::other)?))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig<R>>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            self.apply_one(entry_id(&entry.log_id), entry.payload).await.map_err(io::Error::other)?;
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, is_needed: bool) -> Option<LatestSnapshot> {
        if is_needed {
            let Self { replica, snapshots, tasks, clock, .. } = self.clone();
            if let Err(error) = snapshots.write(&replica, clock.monotonic_ms(), tasks.as_ref()).await {
                tracing::error!(%error, "a snapshot that is needed was not written");
            }
        }
        let is_there = self.snapshots.latest().is_some();
        (is_there || is_needed).then(|| self.builder())
    }

    async fn get_snapshot_builder(&mut self) -> LatestSnapshot {
        self.builder()
    }

    async fn install_snapshot(&mut self, _meta: &RaftSnapshotMeta, snapshot: SnapshotData) -> Result<(), io::Error> {
        let Self { replica, snapshots, tasks, .. } = self.clone();
        let busy = snapshots.lock().await;
        let installing = move || {
            let _busy = busy;
            let received = match snapshot {
                SnapshotData::Received(received) => Some(*received),
                SnapshotData::Stored(stored) if Arc::ptr_eq(&stored.snapshots, &snapshots) => {
                    return snapshots.restore(stored.id, &replica);
                }
                // Only the tests of the library do this.
                SnapshotData::Stored(stored) => snapshots.receive_from(&stored.snapshots, stored.id)?,
            };
            received.map_or(Ok(()), |received| snapshots.install(received, &replica))
        };
        let installed = blocking(tasks.as_ref(), installing).await;
        installed.ok_or_else(|| io::Error::other("the snapshot could not be read"))?.map_err(io::Error::other)
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<RaftSnapshot>, io::Error> {
        self.latest()
    }
}

/// Gives the library the newest snapshot, which is written already.
#[derive(Debug)]
pub(crate) struct LatestSnapshot(StateMachine);

impl<R: AsyncRuntime> RaftSnapshotBuilder<TypeConfig<R>> for LatestSnapshot {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<RaftSnapshot, io::Error> {
        self.0.latest()?.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no snapshot was written"))
    }
}
