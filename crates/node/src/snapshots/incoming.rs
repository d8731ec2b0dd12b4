//! Snapshots that come from the leader.
//!
//! ```text
//!  SnapshotBegin, chunks ──► IncomingSnapshot
//!  SnapshotEnd ────────────► ReceivedSnapshot, complete and durable
//!  consensus ──────────────► removes what contradicts it from the log, and installs exactly this snapshot.
//!                            Only then it belongs to this node, and is its newest one
//! ```
//! If consensus has no use for a snapshot, it drops it, and the file is removed.
//!
//! Until a snapshot is installed, this node writes none of its own. It would be older, but have a higher number.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use willow_model::bugs::{self, Bug};
use willow_storage::snapshot::{CompleteSnapshot, SnapshotWriter};

use super::{SnapshotInfo, Snapshots, failed};
use crate::SnapshotError;
use crate::payloads::stream::PayloadReceiver;
use crate::record::{self, EntryId, SnapshotHead};
use crate::replica::Replica;
use crate::runtime::clock::{Entropy, unique_number};

/// A transfer is aborted if it has been idle for this long, in ms.
const IDLE_MS: u64 = 60_000;

/// The snapshots that are on their way.
#[derive(Debug)]
pub(super) struct Incoming {
    /// The snapshot that the leader is sending.
    current: Mutex<Option<IncomingSnapshot>>,
    /// Each [`ReceivedSnapshot`] has a clone of this.
    received: Arc<()>,
    /// For the ids of transfers.
    entropy: Arc<dyn Entropy>,
}

impl Incoming {
    pub(super) fn new(entropy: Arc<dyn Entropy>) -> Self {
        Self { current: Mutex::default(), received: Arc::default(), entropy }
    }
}

/// A snapshot that the leader is sending.
#[derive(Debug)]
struct IncomingSnapshot {
    transfer: u64,
    head: SnapshotHead,
    writer: SnapshotWriter,
    payloads: PayloadReceiver,
    /// The number of the next chunk.
    next: u64,
    /// The time of the last chunk, in monotonic ms.
    at_ms: u64,
}

/// A complete snapshot that has to be installed.
#[derive(Debug)]
pub(crate) struct ReceivedSnapshot {
    pub(crate) head: SnapshotHead,
    file: CompleteSnapshot,
    /// Holds its payloads until the file does.
    payloads: PayloadReceiver,
    _counted: Arc<()>,
}

impl Snapshots {
    /// Starts a transfer from the leader, and returns its id. An earlier transfer is aborted. Blocks the thread. The
    /// caller must hold [`Snapshots::lock`].
    pub(crate) fn start_receiving(&self, head: &[u8], now_ms: u64) -> Result<u64, SnapshotError> {
        let parsed: SnapshotHead = record::decode(head).map_err(failed)?;
        if parsed.group != self.group.0 {
            return Err(failed(format!("it belongs to group {}", parsed.group)));
        }
        let mut current = self.incoming.current.lock();
        // Dropping the earlier writer removes its file.
        *current = None;
        let writer = self.store.create(head).map_err(failed)?;
        let transfer = unique_number(self.incoming.entropy.as_ref());
        let payloads = PayloadReceiver::new(Arc::clone(&self.payloads));
        *current = Some(IncomingSnapshot { transfer, head: parsed, writer, payloads, next: 0, at_ms: now_ms });
        Ok(transfer)
    }

    /// Writes chunks of a transfer. Blocks the thread.
    pub(crate) fn receive_chunks(
        &self,
        transfer: u64,
        first: u64,
        chunks: &[Bytes],
        now_ms: u64,
    ) -> Result<(), SnapshotError> {
        let mut current = self.incoming.current.lock();
        let incoming = current.as_mut().filter(|incoming| incoming.transfer == transfer).ok_or_else(replaced)?;
        if incoming.next != first {
            return Err(failed(format!("got chunk {first}, but chunk {} is next", incoming.next)));
        }
        incoming.at_ms = now_ms;
        for chunk in chunks {
            if !incoming.payloads.take(chunk)? {
                incoming.writer.write_chunk(chunk).map_err(failed)?;
            }
            incoming.next += 1;
        }
        Ok(())
    }

    /// Ends a transfer. If this node has applied as much already, this returns `None`, and there is nothing to install.
    /// Blocks the thread. The caller must hold [`Snapshots::lock`].
    pub(crate) fn finish_receiving(
        &self,
        transfer: u64,
        chunks: u64,
        applied: Option<EntryId>,
    ) -> Result<Option<ReceivedSnapshot>, SnapshotError> {
        let incoming = self.incoming.current.lock().take_if(|incoming| incoming.transfer == transfer);
        let IncomingSnapshot { head, writer, payloads, next, .. } = incoming.ok_or_else(replaced)?;
        if next != chunks {
            return Err(failed(format!("got {next} of {chunks} chunks")));
        }
        if !is_newer(&head, applied) {
            return Ok(None);
        }
        payloads.flush()?;
        let file = writer.complete().map_err(failed)?;
        Ok(Some(ReceivedSnapshot { head, file, payloads, _counted: Arc::clone(&self.incoming.received) }))
    }

    /// Replaces the state of `replica` by this snapshot, which becomes the newest one. Blocks the thread until all is read.
    /// The caller must hold [`Snapshots::lock`].
    pub(crate) fn install(&self, received: ReceivedSnapshot, replica: &Replica) -> Result<(), SnapshotError> {
        let ReceivedSnapshot { head, file, payloads, _counted } = received;
        let info = file.add().map_err(failed)?;
        drop(payloads);
        let id = match bugs::is_on(Bug::NewestSnapshotInstalled) {
            true => self.store.ids().map_err(failed)?.first().copied().unwrap_or(info.id),
            false => info.id,
        };
        self.restore(id, replica)?;
        // This comes last, because a task that sees the newest snapshot expects that the state includes it.
        self.set_latest(SnapshotInfo { id: info.id, head }, info.bytes);
        // The task that writes snapshots has to learn of their new size.
        replica.snapshot_due.notify_one();
        tracing::info!(group = %self.group, bytes = info.bytes, "installed a snapshot from the leader");
        Ok(())
    }

    /// Copies snapshot `id` of another node in this process. Blocks the thread.
    pub(crate) fn receive_from(&self, from: &Self, id: u64) -> Result<Option<ReceivedSnapshot>, SnapshotError> {
        let mut reader = from.store.read(id).map_err(failed)?;
        let transfer = self.start_receiving(reader.meta(), 0)?;
        let mut chunks = 0;
        while let Some(chunk) = reader.next_chunk().map_err(failed)? {
            self.receive_chunks(transfer, chunks, &[Bytes::from(chunk)], 0)?;
            chunks += 1;
        }
        self.finish_receiving(transfer, chunks, None)
    }

    /// Aborts the transfer from the leader if it is of no use any more. Blocks the thread.
    pub(crate) fn abort_stale_transfer(&self, applied: Option<EntryId>, now_ms: u64) {
        let mut current = self.incoming.current.lock();
        // A leader that failed does not continue this transfer.
        current.take_if(|incoming| now_ms.saturating_sub(incoming.at_ms) > IDLE_MS);
        // A late or repeated message has begun this one, or the node has caught up by the log of another leader.
        current.take_if(|incoming| !is_newer(&incoming.head, applied) && !bugs::is_on(Bug::OldTransferBlocksSnapshots));
    }

    /// Whether a newer snapshot comes from the leader, or has to be installed.
    pub(super) fn is_newer_one_coming(&self, applied: Option<EntryId>, now_ms: u64) -> bool {
        self.abort_stale_transfer(applied, now_ms);
        let current = self.incoming.current.lock();
        let has_received = Arc::strong_count(&self.incoming.received) > 1;
        current.is_some() || has_received && !bugs::is_on(Bug::NewestSnapshotInstalled)
    }
}

fn is_newer(head: &SnapshotHead, applied: Option<EntryId>) -> bool {
    head.last.map(|id| id.index) > applied.map(|id| id.index)
}

fn replaced() -> SnapshotError {
    failed("a newer transfer has replaced this one; start again")
}
