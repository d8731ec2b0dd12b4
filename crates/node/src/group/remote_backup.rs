//! Reads the part of a group that this node does not have from a member.
//!
//! ```text
//!  this node                     a member of the group
//!  BackupOpen ─────────────────► writes a snapshot, and opens it
//!  BackupHead ─ until it is open, and then every ten seconds ─► keeps it open
//!  BackupChunks ─ one by one ──► reads the next chunks
//! ```
//! The member closes the snapshot after the last chunks, or if no call comes for some time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use willow_core::SpaceNumber;
use willow_storage::payloads::PayloadId;

use super::backup_part::{Selection, SnapshotPart};
use crate::group::Group;
use crate::net::peers::Peers;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call, PartChunks, PartHead, Refused};
use crate::runtime::clock::unique_number;
use crate::runtime::tasks::{OwnedTasks, Tasks};
use crate::{GroupId, NodeId};

/// How long a member may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two questions whether the snapshot is open.
const OPENING_PAUSE: Duration = Duration::from_millis(50);
/// A member closes a snapshot if there was no call for this long, in ms.
const IDLE_MS: u64 = if cfg!(test) { 2_000 } else { 60_000 };
/// How often the reader tells the member that it is still there.
const KEEP_OPEN: Duration = Duration::from_millis(IDLE_MS / 6);

/// The parts that other nodes are reading from a group of this node.
#[derive(Debug, Default)]
pub(crate) struct OpenParts(Mutex<BTreeMap<u64, OpenPart>>);

#[derive(Debug)]
struct OpenPart {
    /// `None` until the snapshot is open.
    opened: Option<Result<PartHead, String>>,
    /// `None` while it is read, too.
    part: Option<SnapshotPart>,
    /// The number of the next call for chunks.
    next: u64,
    /// Whether there was a call since the last check.
    is_used: bool,
}

impl OpenParts {
    fn add(&self, reader: u64) {
        self.0.lock().insert(reader, OpenPart { opened: None, part: None, next: 0, is_used: true });
    }

    /// Changes a part, unless it was closed.
    fn with<T>(&self, reader: u64, work: impl FnOnce(&mut OpenPart) -> T) -> Result<T, Refused> {
        let mut parts = self.0.lock();
        let part = parts.get_mut(&reader);
        let part = part.ok_or_else(|| failed("it has closed the snapshot, because it was not read"))?;
        part.is_used = true;
        Ok(work(part))
    }

    /// Closes a part if there was no call since the last check. Returns whether it is still open.
    fn keep_if_used(&self, reader: u64) -> bool {
        let mut parts = self.0.lock();
        let is_used = parts.get_mut(&reader).is_some_and(|part| std::mem::take(&mut part.is_used));
        if !is_used {
            parts.remove(&reader);
        }
        is_used
    }

    #[cfg(all(test, feature = "sim"))]
    pub(crate) fn len(&self) -> usize {
        self.0.lock().len()
    }
}

fn failed(reason: &str) -> Refused {
    Refused::Failed(reason.to_owned())
}

impl Group {
    /// Answers [`Call::BackupOpen`].
    pub(crate) fn open_part_for_peer(self: &Arc<Self>, spaces: BTreeSet<SpaceNumber>, omits_payloads: bool) -> Answer {
        let reader = unique_number(self.entropy.as_ref());
        self.open_parts.add(reader);
        let (group, tasks, parts) = (Arc::clone(self), Arc::clone(&self.tasks), Arc::downgrade(&self.open_parts));
        drop(self.tasks.spawn(Box::pin(async move {
            let (opened, part) = match group.open_part(Selection { spaces, omits_payloads }).await {
                Ok((head, part)) => (Ok(head), Some(part)),
                Err(error) => (Err(error.to_string()), None),
            };
            // If the reader is gone, this closes the snapshot.
            let _closed = group.open_parts.with(reader, |open| (open.opened, open.part) = (Some(opened), part));
        })));
        drop(self.tasks.spawn(Box::pin(async move {
            loop {
                tasks.sleep(Duration::from_millis(IDLE_MS)).await;
                if !parts.upgrade().is_some_and(|parts| parts.keep_if_used(reader)) {
                    return;
                }
            }
        })));
        Answer::BackupOpened { reader }
    }

    /// Answers [`Call::BackupHead`].
    pub(crate) fn part_head(&self, reader: u64) -> Result<Option<PartHead>, Refused> {
        let opened = self.open_parts.with(reader, |part| part.opened.clone())?;
        opened.transpose().map_err(|reason| failed(&reason))
    }

    /// Answers [`Call::BackupChunks`].
    pub(crate) async fn part_chunks(&self, reader: u64, number: u64) -> Result<PartChunks, Refused> {
        let part = self.open_parts.with(reader, |open| open.part.take_if(|_| open.next == number))?;
        let part = part.ok_or_else(|| failed("it has sent these chunks before"))?;
        let (part, chunks) = part.next().await.map_err(|reason| failed(&reason))?;
        if chunks.is_last {
            self.open_parts.0.lock().remove(&reader);
        } else {
            self.open_parts.with(reader, |open| (open.part, open.next) = (Some(part), number + 1))?;
        }
        Ok(chunks)
    }
}

/// A part that is read from a member of its group.
#[derive(Debug)]
pub(crate) struct RemotePart {
    member: Member,
    reader: u64,
    next: u64,
    /// Keeps the snapshot open.
    _keeping: OwnedTasks,
}

/// A member of a group.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) peers: Arc<Peers>,
    pub(crate) group: GroupId,
    pub(crate) node: NodeId,
}

impl Member {
    async fn call(&self, call: Call) -> Result<Answer, String> {
        let Self { peers, group, node } = self;
        let answer = peers.call_within(ANSWER_TIMEOUT, *node, *group, Lane::Bulk, call).await;
        answer.map_err(|error| format!("node {node}: {error}"))
    }

    fn unexpected<T>(&self) -> Result<T, String> {
        Err(format!("node {} sent the answer to another call", self.node))
    }

    async fn head(&self, reader: u64) -> Result<Option<PartHead>, String> {
        match self.call(Call::BackupHead { reader }).await? {
            Answer::BackupHead(head) => Ok(head),
            _ => self.unexpected(),
        }
    }
}

impl RemotePart {
    /// Waits until the member has opened a snapshot.
    pub(crate) async fn open(
        member: Member,
        tasks: &Arc<dyn Tasks>,
        Selection { spaces, omits_payloads }: Selection,
    ) -> Result<(PartHead, Self), String> {
        let opened = member.call(Call::BackupOpen { spaces, omits_payloads }).await?;
        let Answer::BackupOpened { reader } = opened else { return member.unexpected() };
        let head = loop {
            if let Some(head) = member.head(reader).await? {
                break head;
            }
            tasks.sleep(OPENING_PAUSE).await;
        };
        let keeping = OwnedTasks::default();
        let (caller, timer) = (member.clone(), Arc::clone(tasks));
        keeping.push(tasks.spawn(Box::pin(async move {
            loop {
                timer.sleep(KEEP_OPEN).await;
                if let Err(reason) = caller.head(reader).await {
                    tracing::debug!(reason, "a part of a backup may be closed before it is read");
                }
            }
        })));
        Ok((head, Self { member, reader, next: 0, _keeping: keeping }))
    }

    /// Asks the member for payloads of its snapshot. `None` is one that it lacks.
    pub(crate) async fn payloads(&self, ids: &[PayloadId]) -> Result<Vec<Option<Bytes>>, String> {
        let mut found = Vec::with_capacity(ids.len());
        while found.len() < ids.len() {
            let rest = &ids[found.len()..];
            match self.member.call(Call::Payloads(rest.iter().map(|id| id.0).collect())).await? {
                Answer::Payloads(answer) if (1..=rest.len()).contains(&answer.len()) => found.extend(answer),
                _ => return self.member.unexpected(),
            }
        }
        Ok(found)
    }

    pub(crate) async fn next(mut self) -> Result<(Self, PartChunks), String> {
        let call = Call::BackupChunks { reader: self.reader, number: self.next };
        let group = self.member.group;
        match self
            .member
            .call(call)
            .await
            .map_err(|reason| format!("group {group} cannot be read any more: {reason}"))?
        {
            Answer::BackupChunks(chunks) => {
                self.next += 1;
                Ok((self, chunks))
            }
            _ => self.member.unexpected(),
        }
    }
}
