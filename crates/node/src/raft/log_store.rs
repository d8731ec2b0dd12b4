//! Gives the consensus library access to the group's log.
//!
//! Entries stay in memory until they are applied. So the machine gets the same batch that was proposed, with its
//! callers, and nothing has to be decoded. All other reads use storage, which has its own cache.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, stream};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{AsyncRuntime, EntryPayload, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;
use willow_model::bugs::{self, Bug};
use willow_storage::log::{Entry, Record};

use super::types::{
    RaftEntry, RaftLogId, RaftVote, TypeConfig, entry_id, log_id, members, membership, vote, vote_record,
};
use crate::disk::group_log::{GroupLog, key};
use crate::record::{self, EntryBody, EntryId, Members, RecordError, VoteRecord};
use crate::snapshots::Snapshots;
use crate::write::pending_batch::Proposal;
use crate::{GroupId, NodeId};

/// While old entries are applied again, this many bytes are read from storage at once.
const READ_BYTES: u64 = 4 * 1024 * 1024;

/// A larger batch is written by the thread of the log, because it takes longer than to wake this thread.
pub(super) const SMALL_BYTES: usize = 16 * 1024;

/// Reads and writes one group's log. Clones share it.
#[derive(Clone)]
pub(crate) struct LogStore {
    log: Arc<GroupLog>,
    node: NodeId,
    /// Entries that were appended but not applied yet, oldest first, without gaps.
    recent: Arc<Mutex<VecDeque<RaftEntry>>>,
    /// The last committed entry, if this is not on disk yet. It is written with the next append, where it costs
    /// nothing, or by [`LogStore::save_committed_if_idle`]. The flag says that this function has seen it.
    committed: Arc<Mutex<Option<(EntryId, bool)>>>,
    /// This node is the only voter. So its whole log is committed, and nothing has to be written about this.
    is_alone: bool,
    /// Another node leads. So this node only has to answer it, and a small write needs no other thread. A leader needs
    /// one, because it sends the entries to the others while it writes them.
    follows: bool,
    /// The log is kept back to the older one of these snapshots.
    snapshots: Option<Arc<Snapshots>>,
    /// Up to this entry, the log is not needed for anything else.
    unneeded: Arc<Mutex<Option<EntryId>>>,
    /// An entry that was to be sent to another member, and could not be read.
    unreadable: Arc<Mutex<Option<u64>>>,
}

impl LogStore {
    pub(crate) fn new(log: Arc<GroupLog>, node: NodeId) -> Result<Self, RecordError> {
        let members: Option<Members> = log.state(key::MEMBERS)?;
        Ok(Self {
            log,
            node,
            recent: Arc::default(),
            committed: Arc::default(),
            is_alone: members.is_some_and(|members| members.is_only_voter(node.0)),
            follows: false,
            snapshots: None,
            unneeded: Arc::default(),
            unreadable: Arc::default(),
        })
    }

    /// Keeps the entries that the fallback to the older snapshot needs, although consensus purges them.
    pub(super) fn keeping_fallback_of(self, snapshots: Arc<Snapshots>) -> Self {
        Self { snapshots: Some(snapshots), ..self }
    }

    pub(super) fn group_log(&self) -> &Arc<GroupLog> {
        &self.log
    }

    /// Removes the entries up to `last`, because the newest snapshot includes them. Those after the older snapshot stay for now.
    pub(super) fn remove_until(&self, last: EntryId) {
        *self.unneeded.lock() = Some(last);
        self.remove_unneeded();
    }

    /// Removes the entries that [`LogStore::remove_until`] has kept, as far as the snapshots allow it now.
    pub(super) fn remove_unneeded(&self) {
        let Some(unneeded) = *self.unneeded.lock() else { return };
        // A snapshot from the leader may replace the whole log. And on a full disk, free space is worth more than a fallback.
        let keeps_fallback = self.log.term(unneeded.index) == Some(unneeded.term)
            && !self.log.is_limited()
            && !bugs::is_on(Bug::PurgedPastOlderSnapshot);
        let last = match self.snapshots.as_ref().filter(|_| keeps_fallback) {
            Some(snapshots) => snapshots.fallback().min(Some(unneeded)),
            None => Some(unneeded),
        };
        match last.filter(|last| Some(last.index) > self.log.bounds().purged).map(|last| self.purge_records(last)) {
            Some(Ok(records)) => self.log.write_if_possible(records, "a purge of the log"),
            Some(Err(error)) => tracing::error!(%error, "the log is not purged"),
            None => {}
        }
    }

    /// See [`super::Consensus::save_committed_if_idle`].
    pub(super) fn save_committed_if_idle(&self) {
        // The lock keeps this write from coming after `forget_committed`.
        let mut unsaved = self.committed.lock();
        let idle = unsaved.take_if(|(_, is_seen)| std::mem::replace(is_seen, true));
        if let Some((committed, _)) = idle.filter(|_| !self.log.is_limited() && !self.log.is_stuck())
            && let Ok(record) = self.state_record(key::COMMITTED, &committed)
        {
            self.log.write_if_possible(vec![record], "the last committed entry");
        }
    }

    /// Makes sure that nothing is written for a group that has stopped. Its log may be deleted next.
    pub(super) fn forget_committed(&self) {
        *self.committed.lock() = None;
    }

    /// See [`super::Consensus::unreadable_entry`].
    pub(super) fn unreadable(&self) -> &Mutex<Option<u64>> {
        &self.unreadable
    }

    /// Reads entries for another member. If the first one is damaged, there are none: an error would stop consensus, although the
    /// machine is intact.
    fn read_for_member(&self, start: u64, end: u64) -> Vec<Entry> {
        let read = self.log.read(start..end, READ_BYTES).or_else(|_| self.log.read(start..start + 1, READ_BYTES));
        read.unwrap_or_else(|error| {
            if self.unreadable.lock().replace(start) != Some(start) {
                tracing::error!(%error, "an entry cannot be read, so members that lack it get a snapshot");
            }
            Vec::new()
        })
    }

    /// The records that remove the entries up to `last`. The log then continues after this entry, even if it was empty.
    pub(super) fn purge_records(&self, last: EntryId) -> io::Result<Vec<Record>> {
        let purge = Record::Purge { group: self.log.group(), up_to: last.index };
        Ok(vec![self.state_record(key::PURGED, &last)?, purge])
    }

    pub(super) fn state<T: DeserializeOwned>(&self, key: u16) -> Result<Option<T>, RecordError> {
        self.log.state(key)
    }

    pub(super) fn state_record<T: Serialize>(&self, key: u16, value: &T) -> io::Result<Record> {
        record::state(GroupId(self.log.group()), key, value).map_err(io::Error::other)
    }

    /// The last entry in the log. If the log is empty, the last one that was purged.
    pub(crate) fn last(&self) -> io::Result<Option<EntryId>> {
        match self.log.bounds().last() {
            Some((index, _term)) => {
                let entries = self.read(index..index.saturating_add(1))?;
                Ok(entries.last().map(|entry| entry_id(&entry.log_id)))
            }
            None => self.purged(),
        }
    }

    pub(crate) fn purged(&self) -> io::Result<Option<EntryId>> {
        self.state(key::PURGED).map_err(io::Error::other)
    }

    /// The last entry that is known to be committed. If this node is the only voter, this is the last entry of its log.
    fn committed(&self) -> io::Result<Option<EntryId>> {
        let last = self.last()?;
        if self.is_alone {
            return Ok(last);
        }
        let committed: Option<EntryId> = self.state(key::COMMITTED).map_err(io::Error::other)?;
        // The leader also says what is committed while this node still lacks entries. The library would want to apply all
        // of them at the start. It is safe to know of fewer: the leader says it again.
        Ok(committed.filter(|committed| last.is_none_or(|last| committed.index <= last.index)))
    }

    pub(super) fn encode(&self, entry: &RaftEntry) -> io::Result<Record> {
        let id = entry_id(&entry.log_id);
        let payload = Bytes::from(encode_entry(entry)?);
        Ok(Record::Entry { group: self.log.group(), index: id.index, term: id.term, payload })
    }

    /// Reads and decodes the entries of `range` that are in storage.
    fn read(&self, range: std::ops::Range<u64>) -> io::Result<Vec<RaftEntry>> {
        let entries = self.log.read(range, u64::MAX)?;
        entries.iter().map(|entry| decode_entry(&entry.payload)).collect()
    }

    /// Returns the entries from `since` to `end` (exclusive) for an apply. They come from memory if possible.
    /// Otherwise, they are read from storage, which may return fewer. There are none after the end of the log.
    pub(super) fn take(&self, since: u64, end: u64) -> io::Result<VecDeque<RaftEntry>> {
        {
            let mut recent = self.recent.lock();
            // Older entries were applied with a snapshot, so they are not needed any more.
            while recent.front().is_some_and(|entry| entry.log_id.index() < since) {
                recent.pop_front();
            }
            if recent.front().is_some_and(|entry| entry.log_id.index() == since) {
                let count = recent.iter().take_while(|entry| entry.log_id.index() < end).count();
                return Ok(recent.drain(..count).collect());
            }
        }
        let entries = self.log.read(since..end, READ_BYTES)?;
        let first = entries.first().map(|entry| entry.index);
        if first.is_some_and(|first| first != since) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("entry {since} is missing from the log, which has {first:?} next"),
            ));
        }
        entries.iter().map(|entry| decode_entry(&entry.payload)).collect()
    }

    /// Returns the entries from `since` that are in memory. There are none if the first one is not.
    fn recent_from(&self, since: u64, end: u64) -> Vec<RaftEntry> {
        let recent = self.recent.lock();
        let mut wanted = recent.iter().skip_while(|entry| entry.log_id.index() < since).peekable();
        match wanted.peek() {
            Some(first) if first.log_id.index() == since => {
                wanted.take_while(|entry| entry.log_id.index() < end).cloned().collect()
            }
            _ => Vec::new(),
        }
    }

    /// Waits until everything that was appended so far is durable. `applied` is the last entry that this node has applied.
    pub(super) async fn wait_durable(&self, applied: EntryId) -> io::Result<()> {
        // The log is written in order, so this record comes after everything else.
        self.write(vec![self.state_record(key::COMMITTED, &applied)?]).await
    }

    /// Writes `records` and waits until they are durable.
    pub(super) async fn write(&self, records: Vec<Record>) -> io::Result<()> {
        let (sender, durable) = oneshot::channel();
        self.log.write(
            records,
            false,
            Box::new(move || {
                let _gone = sender.send(());
            }),
        );
        durable.await.map_err(|_dropped| io::Error::other("the log cannot be written"))
    }
}

/// Encodes an entry for the log, or for a follower.
pub(crate) fn encode_entry(entry: &RaftEntry) -> io::Result<Vec<u8>> {
    let id = entry_id(&entry.log_id);
    let bytes = match &entry.payload {
        EntryPayload::Blank => record::encode_entry(id, &EntryBody::Blank),
        EntryPayload::Normal(proposal) => record::encode_entry(id, &EntryBody::Batch(proposal.encoded())),
        EntryPayload::Membership(change) => record::encode_entry(id, &EntryBody::Members(members(change))),
    };
    bytes.map_err(io::Error::other)
}

/// Decodes such an entry.
pub(crate) fn decode_entry(bytes: &[u8]) -> io::Result<RaftEntry> {
    let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
    let (id, body) = record::decode_entry(bytes).map_err(invalid)?;
    let payload = match body {
        EntryBody::Blank => EntryPayload::Blank,
        EntryBody::Batch(batch) => EntryPayload::Normal(Proposal::from_log(batch)),
        EntryBody::Members(of) => EntryPayload::Membership(membership(&of).map_err(invalid)?),
    };
    Ok(RaftEntry { log_id: log_id(id), payload })
}

impl<R: AsyncRuntime> RaftLogReader<TypeConfig<R>> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<RaftEntry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (since, end) = half_open(&range);
        // If the disk is full, entries may be only in memory. Those come last.
        let recent: Vec<RaftEntry> = {
            let recent = self.recent.lock();
            recent.iter().filter(|entry| (since..end).contains(&entry.log_id.index())).cloned().collect()
        };
        let stored_end = recent.first().map_or(end, |entry| entry.log_id.index());
        let mut entries = self.read(since..stored_end.max(since))?;
        entries.extend(recent);
        Ok(entries)
    }

    /// Reads the entries for one message to a follower. Their size is limited, because one entry may have megabytes.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<RaftEntry>, io::Error> {
        let mut entries = self.recent_from(start, end);
        if entries.is_empty() {
            return self.read_for_member(start, end).iter().map(|entry| decode_entry(&entry.payload)).collect();
        }
        let mut bytes = 0_u64;
        let fits = entries.iter().take_while(|entry| {
            let is_within = bytes < READ_BYTES;
            if let EntryPayload::Normal(proposal) = &entry.payload {
                bytes = bytes.saturating_add(proposal.encoded().len() as u64);
            }
            is_within
        });
        let fits = fits.count();
        entries.truncate(fits);
        Ok(entries)
    }

    async fn read_vote(&mut self) -> Result<Option<RaftVote>, io::Error> {
        let record: Option<VoteRecord> = self.state(key::VOTE).map_err(io::Error::other)?;
        Ok(record.map(vote))
    }

    /// Only applies use this. See the module.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = Result<RaftEntry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (since, end) = half_open(&range);
        let state = (self.clone(), since, VecDeque::new());
        stream::try_unfold(state, move |(store, next, mut ready)| async move {
            if next >= end {
                return Ok(None);
            }
            if ready.is_empty() {
                ready = store.take(next, end)?;
            }
            Ok(ready.pop_front().map(|entry| (entry, (store, next + 1, ready))))
        })
    }
}

impl<R: AsyncRuntime> RaftLogStorage<TypeConfig<R>> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig<R>>, io::Error> {
        Ok(LogState { last_purged_log_id: self.purged()?.map(log_id), last_log_id: self.last()?.map(log_id) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> Result<(), io::Error> {
        self.follows = vote.leader_id().node_id != self.node.0;
        if bugs::is_on(Bug::VoteNotSaved) {
            return Ok(());
        }
        self.write(vec![self.state_record(key::VOTE, &vote_record(vote))?]).await
    }

    async fn save_committed(&mut self, committed: Option<RaftLogId>) -> Result<(), io::Error> {
        *self.committed.lock() = committed.as_ref().filter(|_| !self.is_alone).map(|id| (entry_id(id), false));
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<RaftLogId>, io::Error> {
        Ok(self.committed()?.map(log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig<R>>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<RaftEntry> = entries.into_iter().collect();
        let mut records = Vec::with_capacity(entries.len() + 1);
        for entry in &entries {
            records.push(self.encode(entry)?);
            if let EntryPayload::Membership(change) = &entry.payload {
                let members = members(change);
                self.is_alone = members.is_only_voter(self.node.0);
                records.push(self.state_record(key::MEMBERS, &members)?);
            }
        }
        let committed = self.committed.lock().take();
        if let Some((committed, _)) = committed.filter(|_| !self.is_alone) {
            records.push(self.state_record(key::COMMITTED, &committed)?);
        }
        let is_small = entries.iter().all(|entry| match &entry.payload {
            EntryPayload::Normal(batch) => batch.encoded().len() <= SMALL_BYTES,
            _ => true,
        });
        self.recent.lock().extend(entries);
        self.log.write(records, self.follows && is_small, Box::new(move || callback.io_completed(Ok(()))));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<RaftLogId>) -> Result<(), io::Error> {
        let from = last.map_or(0, |id| id.index().saturating_add(1));
        self.recent.lock().retain(|entry| entry.log_id.index() < from);
        let group = self.log.group();
        // This may remove the newest change of members.
        self.is_alone = false;
        let forget = Record::State { group, key: key::MEMBERS, value: Bytes::new() };
        self.write(vec![Record::Truncate { group, from }, forget]).await
    }

    async fn purge(&mut self, up_to: RaftLogId) -> Result<(), io::Error> {
        self.recent.lock().retain(|entry| entry.log_id.index() > up_to.index());
        self.remove_until(entry_id(&up_to));
        Ok(())
    }
}

fn half_open(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let since = match range.start_bound() {
        Bound::Included(since) => *since,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (since, end)
}
