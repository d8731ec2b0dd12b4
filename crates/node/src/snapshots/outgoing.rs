//! Reads a snapshot for another node or for a backup. Its payloads are held meanwhile, even if newer snapshots replace the file.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use willow_storage::payloads::Pause;
use willow_storage::snapshot::SnapshotReader;

use super::payload_holds::SnapshotHold;
use super::{Snapshots, failed};
use crate::SnapshotError;
use crate::payloads::Payloads;
use crate::runtime::tasks::{Tasks, blocking};

/// A snapshot that is sent to another node, or written to a backup.
#[derive(Debug)]
pub(crate) struct OutgoingSnapshot {
    reader: SnapshotReader,
    pub(crate) payloads: Arc<Payloads>,
    /// Keeps its payloads until the first read has found out which these are.
    pause: Option<Pause>,
    hold: Option<SnapshotHold>,
    tasks: Arc<dyn Tasks>,
    /// See [`Snapshots::is_damaged`].
    is_damaged: Arc<AtomicBool>,
}

impl Snapshots {
    /// Opens snapshot `id` to send it. Blocks the thread.
    pub(crate) fn open_outgoing(&self, id: u64, tasks: Arc<dyn Tasks>) -> Result<OutgoingSnapshot, SnapshotError> {
        let (is_damaged, payloads) = (Arc::clone(&self.is_damaged), Arc::clone(&self.payloads));
        let pause = Some(payloads.store.pause());
        let reader = self.store.read(id).inspect_err(|_| is_damaged.store(true, Ordering::Relaxed)).map_err(failed)?;
        Ok(OutgoingSnapshot { reader, payloads, pause, hold: None, tasks, is_damaged })
    }
}

impl OutgoingSnapshot {
    /// The encoded head.
    pub(crate) fn head(&self) -> &[u8] {
        self.reader.meta()
    }

    /// Reads the next chunks, about `bytes` in total, without payloads. At the end, there are none.
    pub(crate) async fn next(mut self, bytes: usize) -> Result<(Self, Vec<Bytes>), String> {
        let (tasks, is_damaged) = (Arc::clone(&self.tasks), Arc::clone(&self.is_damaged));
        let read = blocking(tasks.as_ref(), move || self.read(bytes).map(|chunks| (self, chunks))).await;
        let read = read.unwrap_or_else(|| Err(failed("the reader failed")));
        read.inspect_err(|_| is_damaged.store(true, Ordering::Relaxed)).map_err(|error| error.to_string())
    }

    fn read(&mut self, bytes: usize) -> Result<Vec<Bytes>, SnapshotError> {
        if let Some(_pause) = self.pause.take().filter(|_| self.payloads.store.stats().payloads > 0) {
            self.hold = Some(SnapshotHold::of(&mut self.reader, &self.payloads.store)?);
            self.reader.rewind();
        }
        let (mut chunks, mut size) = (Vec::new(), 0);
        while size < bytes
            && let Some(chunk) = self.reader.next_chunk()?
        {
            size += chunk.len();
            chunks.push(Bytes::from(chunk));
        }
        Ok(chunks)
    }
}
