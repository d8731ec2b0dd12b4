//! Reads the part of a backup that comes from one group, from a snapshot on this node.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use willow_core::snapshot::Reader;
use willow_core::snapshot::backup::{GroupFacts, is_of_group, space_start, split_first};
use willow_core::{Machine, SpaceNumber};

use crate::group::Group;
use crate::net::wire::{PartChunks, PartHead};
use crate::payloads::Payloads;
use crate::payloads::stream::{Destination, PayloadSender};
use crate::record::EntryId;
use crate::snapshots::OutgoingSnapshot;
use crate::{BackupError, SnapshotError};

/// About this many bytes are read at once. In tests, there is little data.
const READ_BYTES: usize = if cfg!(test) { 1 << 10 } else { 256 << 10 };

/// What a backup wants of a group.
#[derive(Clone, Debug)]
pub(crate) struct Selection {
    pub(crate) spaces: BTreeSet<SpaceNumber>,
    /// The reader asks for the payloads that it lacks.
    pub(crate) omits_payloads: bool,
}

/// The chosen spaces in a snapshot.
#[derive(Debug)]
pub(crate) struct SnapshotPart {
    snapshot: Source,
    stream: PayloadSender,
    chosen: BTreeSet<SpaceNumber>,
    /// The beginning of the space `default`, before everything else is read.
    default: Option<Vec<u8>>,
    /// Whether the last space that has begun is a chosen one.
    is_chosen: bool,
}

/// Where the chunks of a snapshot come from.
enum Source {
    Disk(Box<OutgoingSnapshot>),
    /// A machine that nothing else uses.
    Memory(Box<Machine>, Box<Reader>),
}

/// Without the data.
impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if matches!(self, Self::Disk(_)) { "Disk" } else { "Memory" })
    }
}

impl Source {
    /// Reads the next chunks, about `bytes` in total. At the end, there are none.
    async fn next(self, bytes: usize) -> Result<(Self, Vec<Bytes>), String> {
        match self {
            Self::Disk(snapshot) => {
                snapshot.next(bytes).await.map(|(snapshot, read)| (Self::Disk(snapshot.into()), read))
            }
            Self::Memory(mut machine, mut reader) => {
                let chunk = machine.snapshot_next(&mut reader, bytes);
                Ok((Self::Memory(machine, reader), chunk.into_iter().map(Bytes::from).collect()))
            }
        }
    }
}

impl Group {
    /// Opens a snapshot that includes everything that was answered on any node before this call.
    pub(crate) async fn open_part(
        self: &Arc<Self>,
        Selection { spaces: chosen, omits_payloads }: Selection,
    ) -> Result<(PartHead, SnapshotPart), BackupError> {
        let index = |id: Option<EntryId>| id.map(|id| id.index);
        let now_ms = self.clock.now_ms();
        self.confirm_read().await?;
        let least = index(self.replica.blocking_read(|state| state.applied));
        self.snapshot().await?;
        let kept = self.snapshots.latest().filter(|kept| index(kept.head.last) >= least);
        let kept = kept.ok_or(BackupError::CatchingUp)?;
        // A space that is still there is also in the snapshot, because no number is given to a second space.
        let (missing, revision) = self.replica.blocking_read(|state| {
            let missing = chosen.iter().copied().filter(|space| state.machine.space(*space).is_none());
            (missing.collect(), state.machine.highest_revision())
        });
        let snapshot = self.snapshots.open_outgoing(kept.id, Arc::clone(&self.tasks))?;
        let to = if omits_payloads { Destination::Archive } else { Destination::Backup };
        let stream = PayloadSender::new(Arc::clone(&self.replica.payloads), to);
        let (mut facts, part) = SnapshotPart::begin(Source::Disk(snapshot.into()), stream, chosen).await?;
        // If nothing has happened for some time, the snapshot still shows the state of this moment.
        facts.time_ms = facts.time_ms.max(now_ms);
        Ok((PartHead { facts, revision, missing, last: kept.head.last }, part))
    }
}

impl SnapshotPart {
    /// The chosen spaces of a machine that nothing else uses.
    pub(crate) async fn of_machine(
        mut machine: Box<Machine>,
        payloads: Arc<Payloads>,
        chosen: BTreeSet<SpaceNumber>,
    ) -> Result<(PartHead, Self), BackupError> {
        let (revision, reader) = (machine.highest_revision(), machine.snapshot_begin());
        let stream = PayloadSender::new(payloads, Destination::Backup);
        let (facts, part) = Self::begin(Source::Memory(machine, reader.into()), stream, chosen).await?;
        Ok((PartHead { facts, revision, missing: Vec::new(), last: None }, part))
    }

    async fn begin(
        snapshot: Source,
        stream: PayloadSender,
        chosen: BTreeSet<SpaceNumber>,
    ) -> Result<(GroupFacts, Self), SnapshotError> {
        let (snapshot, chunks) = snapshot.next(1).await.map_err(SnapshotError::Failed)?;
        let first = chunks.first().ok_or_else(|| SnapshotError::Failed("it has no chunk".to_owned()))?;
        let (facts, default) = split_first(first).map_err(|error| SnapshotError::Failed(error.to_string()))?;
        Ok((facts, Self { snapshot, stream, chosen, default: Some(default), is_chosen: false }))
    }

    pub(crate) async fn next(mut self) -> Result<(Self, PartChunks), String> {
        let mut is_last = false;
        if self.stream.is_empty() {
            let (snapshot, read) = self.snapshot.next(READ_BYTES).await?;
            (self.snapshot, is_last) = (snapshot, read.is_empty());
            let mut chunks = Vec::new();
            for chunk in self.default.take().map(Bytes::from).into_iter().chain(read) {
                if let Some(start) = space_start(&chunk).map_err(|error| error.to_string())? {
                    self.is_chosen = self.chosen.contains(&start.space);
                }
                if self.is_chosen && !is_of_group(&chunk) {
                    chunks.push(chunk);
                }
            }
            self.stream.push(chunks);
        }
        let chunks = self.stream.take(READ_BYTES).await?;
        Ok((self, PartChunks { chunks, is_last }))
    }
}
