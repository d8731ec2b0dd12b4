//! Payloads between the chunks of a snapshot, for a transfer or a backup: see [`willow_core::snapshot::payloads`].

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use willow_core::payload::PayloadRef;
use willow_core::snapshot::payloads;
use willow_storage::payloads::{Hold, PayloadId};

use super::{Payloads, id_of};
use crate::{PayloadError, SnapshotError};

/// Who reads the stream. This decides what happens with a payload that this node lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// It is left out. The replica fetches it from another node.
    Replica,
    /// It comes from another node, and is left out only if all have lost it.
    Backup,
    /// No payload is sent. The reader asks for those that its storage lacks.
    Archive,
}

/// Inserts the payloads after the chunks that name them. It reads only as many as the caller takes.
#[derive(Debug)]
pub(crate) struct PayloadSender {
    payloads: Arc<Payloads>,
    to: Destination,
    chunks: VecDeque<Bytes>,
    /// Those of the chunk that was taken last.
    due: VecDeque<PayloadRef>,
}

impl PayloadSender {
    pub(crate) fn new(payloads: Arc<Payloads>, to: Destination) -> Self {
        Self { payloads, to, chunks: VecDeque::new(), due: VecDeque::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty() && self.due.is_empty()
    }

    pub(crate) fn push(&mut self, chunks: Vec<Bytes>) {
        self.chunks.extend(chunks);
    }

    /// The next chunks, about `bytes` in total. None only if nothing is left.
    pub(crate) async fn take(&mut self, bytes: usize) -> Result<Vec<Bytes>, String> {
        let (mut taken, mut size) = (Vec::new(), 0);
        while size < bytes {
            let next = if !self.due.is_empty() {
                self.load_due(bytes - size).await?
            } else if let Some(chunk) = self.chunks.pop_front() {
                if self.to != Destination::Archive {
                    self.due = payloads::named_in(&chunk).map_err(|error| error.to_string())?.into();
                }
                vec![chunk]
            } else {
                break;
            };
            size += next.iter().map(Bytes::len).sum::<usize>();
            taken.extend(next);
        }
        Ok(taken)
    }

    async fn load_due(&mut self, bytes: usize) -> Result<Vec<Bytes>, String> {
        let (mut ids, mut size) = (Vec::new(), 0);
        while size < bytes
            && let Some(payload) = self.due.pop_front()
        {
            size += payload.len as usize;
            ids.push(id_of(payload));
        }
        let loaded = match self.to {
            Destination::Replica => self.payloads.load_here(&ids).await,
            Destination::Backup | Destination::Archive => self.payloads.load(&ids).await,
        };
        let mut chunks = Vec::new();
        for payload in loaded {
            match payload {
                Ok(data) => chunks.push(payloads::to_chunk(&data).into()),
                Err(_) if self.to == Destination::Replica => {}
                Err(PayloadError::Lost) => chunks.push(payloads::to_chunk(&[]).into()),
                Err(error) => return Err(format!("an item cannot be saved: {error}")),
            }
        }
        Ok(chunks)
    }
}

/// Whether this chunk of a backup stands for a payload that was lost. No real one is empty.
pub(crate) fn is_lost_payload(chunk: &[u8]) -> bool {
    chunk.len() < 8 && chunk == payloads::to_chunk(&[])
}

/// Takes the payloads out of a stream of chunks. They are held until this is dropped.
#[derive(Debug)]
pub(crate) struct PayloadReceiver {
    payloads: Arc<Payloads>,
    hold: Hold,
}

impl PayloadReceiver {
    pub(crate) fn new(payloads: Arc<Payloads>) -> Self {
        Self { hold: payloads.store.hold(), payloads }
    }

    /// Stores the payload in this chunk. Returns false for any other chunk. Blocks the thread.
    pub(crate) fn take(&mut self, chunk: &[u8]) -> Result<bool, SnapshotError> {
        let payload = payloads::from_chunk(chunk).map_err(|error| SnapshotError::Failed(error.to_string()))?;
        let Some(payload) = payload else { return Ok(false) };
        if !payload.is_empty() {
            self.payloads.store.put(PayloadId::of(&payload), payload.into(), &mut self.hold);
        }
        if self.payloads.store.unwritten_batches() > 0 {
            self.flush()?;
        }
        Ok(true)
    }

    /// Makes the payloads durable. This must happen before the snapshot is. Blocks the thread.
    pub(crate) fn flush(&self) -> Result<(), SnapshotError> {
        self.payloads.flush()
    }
}
