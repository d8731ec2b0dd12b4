//! The payloads of this node. All its groups share one store, so a space that moves to a new group copies only references.
//!
//! ```text
//!  apply ──put──► store ──flush, in batches and before each snapshot──► disk
//!  reply ◄─load── store, or else another node
//!
//!  a payload is held by    the replica that has put it, until its next snapshot
//!                          each snapshot file that names it            (`snapshots::payload_holds`)
//!                          a transfer or a restore that is in progress (`stream`)
//! ```
//! The log stays the source of durability: a replay puts every payload again that no snapshot names.

pub(crate) mod stream;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use willow_core::payload::PayloadRef;
use willow_core::queue::Data;
use willow_storage::payloads::{PayloadId, PayloadStore};

use crate::net::peers::Peers;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call, Refused};
use crate::runtime::tasks::{Tasks, blocking};
use crate::{Config, GroupId, NodeId, PayloadError, SnapshotError, StartError};

/// With so many unwritten batches, entries wait for the disk. This bounds the memory, for example during a replay.
const MOST_UNWRITTEN_BATCHES: u64 = 8;
/// An answer to another node has about so many bytes of payloads.
const ANSWER_BYTES: usize = 4 << 20;
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);

/// The payload store, with what it needs to work in the background and to reach other replicas.
#[derive(Debug)]
pub(crate) struct Payloads {
    pub(crate) store: PayloadStore,
    tasks: Arc<dyn Tasks>,
    /// `None` outside a running node.
    peers: Option<Arc<Peers>>,
    /// The members of the cluster, in the order in which they are asked: first the one that had a payload last.
    members: Mutex<Vec<NodeId>>,
    /// The free disk space that is left for snapshots, which free payloads.
    min_free_bytes: u64,
    is_flushing: AtomicBool,
    /// The last flush has failed.
    is_failing: AtomicBool,
    has_new_references: AtomicBool,
}

pub(crate) const fn id_of(payload: PayloadRef) -> PayloadId {
    PayloadId(payload.id)
}

impl Payloads {
    /// Blocks the thread.
    pub(crate) fn open(config: &Config, peers: Option<Arc<Peers>>) -> Result<Arc<Self>, StartError> {
        let store = PayloadStore::open(Arc::clone(&config.vfs), &config.payload_dir(), config.payloads);
        Ok(Arc::new(Self {
            store: store.map_err(|error| StartError::Storage(error.to_string()))?,
            tasks: config.runtime.tasks(),
            peers,
            members: Mutex::default(),
            min_free_bytes: config.log.min_free_bytes / 2,
            is_flushing: AtomicBool::new(false),
            is_failing: AtomicBool::new(false),
            has_new_references: AtomicBool::new(false),
        }))
    }

    /// Makes all payloads durable that were put so far. Blocks the thread.
    pub(crate) fn flush(&self) -> Result<(), SnapshotError> {
        let flushed = self.store.flush_leaving(self.min_free_bytes);
        if !self.is_failing.swap(flushed.is_err(), Ordering::Relaxed)
            && let Err(error) = &flushed
        {
            tracing::error!(%error, "payloads cannot be written; they stay in the log, and this node takes no more items or results");
        }
        Ok(flushed.map_err(willow_storage::SnapshotError::from)?)
    }

    /// Whether the last flush has failed. Then only snapshots and the periodic maintenance retry it.
    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing.load(Ordering::Relaxed)
    }

    /// Starts a flush in the background if a batch is complete.
    pub(crate) fn flush_soon(self: &Arc<Self>) {
        if self.store.unwritten_batches() == 0 || self.is_failing() || self.is_flushing.swap(true, Ordering::Relaxed) {
            return;
        }
        let payloads = Arc::clone(self);
        drop(self.tasks.block(Box::new(move || {
            while payloads.flush().is_ok() && payloads.store.unwritten_batches() > 0 {}
            payloads.is_flushing.store(false, Ordering::Relaxed);
        })));
    }

    /// Waits if the disk is far behind the log.
    pub(crate) async fn wait_for_capacity(self: &Arc<Self>) {
        if self.is_flushing.load(Ordering::Relaxed) && self.store.unwritten_batches() >= MOST_UNWRITTEN_BATCHES {
            let payloads = Arc::clone(self);
            // `flush` reports an error. The payloads stay in memory then.
            let _failed = Box::pin(blocking(self.tasks.as_ref(), move || payloads.flush())).await;
        }
    }

    /// A snapshot was read. It may name payloads even if the store is empty, because its files may be lost.
    pub(crate) fn note_new_references(&self) {
        self.has_new_references.store(true, Ordering::Relaxed);
    }

    pub(crate) fn take_has_new_references(&self) -> bool {
        self.has_new_references.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn set_members(&self, now: &[NodeId]) {
        let mut members = self.members.lock();
        members.retain(|member| now.contains(member));
        let new: Vec<NodeId> = now.iter().copied().filter(|member| !members.contains(member)).collect();
        members.extend(new);
    }

    /// Reads these payloads. What this node lacks comes from another one, and replaces a damaged copy.
    pub(crate) async fn load(&self, ids: &[PayloadId]) -> Vec<Result<Data, PayloadError>> {
        let mut loaded = self.load_here(ids).await;
        if let Some(peers) = self.peers.as_ref().filter(|_| loaded.iter().any(Result::is_err)) {
            let members = self.members.lock().clone();
            if peers.has_peers() && !members.contains(&peers.me()) {
                postpone(&mut loaded, "this node does not know the other nodes yet");
            }
            for member in members.into_iter().filter(|member| *member != peers.me()) {
                if let Err(reason) = self.fetch(peers, member, ids, &mut loaded).await {
                    self.members.lock().sort_by_key(|other| *other == member);
                    postpone(&mut loaded, &format!("node {member} may have it: {reason}"));
                }
            }
        }
        loaded
    }

    /// Reads these payloads from the store of this node. IO happens on a thread for such work.
    pub(crate) async fn load_here(&self, ids: &[PayloadId]) -> Vec<Result<Data, PayloadError>> {
        let in_memory = ids.iter().map(|id| Some(Ok(self.store.read_from_memory(*id)?.into())));
        if let Some(loaded) = in_memory.collect() {
            return loaded;
        }
        let (store, wanted) = (self.store.clone(), ids.to_vec());
        let read = blocking(self.tasks.as_ref(), move || wanted.into_iter().map(|id| read(&store, id)).collect());
        read.await.unwrap_or_else(|| vec![Err(PayloadError::Unavailable("the reader failed".to_owned())); ids.len()])
    }

    /// Asks `member` for all payloads that are not loaded yet.
    async fn fetch(
        &self,
        peers: &Peers,
        member: NodeId,
        ids: &[PayloadId],
        loaded: &mut [Result<Data, PayloadError>],
    ) -> Result<(), String> {
        let wanted: Vec<usize> = (0..ids.len()).filter(|at| loaded[*at].is_err()).collect();
        let mut rest = wanted.as_slice();
        while !rest.is_empty() {
            let call = Call::Payloads(rest.iter().map(|at| ids[*at].0).collect());
            let answer = peers.call_within(FETCH_TIMEOUT, member, GroupId::DATA, Lane::Bulk, call).await;
            let found = match answer.map_err(|error| error.to_string())? {
                Answer::Payloads(found) if (1..=rest.len()).contains(&found.len()) => found,
                _ => return Err("it sent the answer to another call".to_owned()),
            };
            let answered;
            (answered, rest) = rest.split_at(found.len());
            for (at, bytes) in answered.iter().zip(found) {
                let Some(bytes) = bytes.filter(|bytes| PayloadId::of(bytes) == ids[*at]) else { continue };
                let bytes = Arc::<[u8]>::from(&*bytes);
                self.store.repair(ids[*at], &bytes);
                loaded[*at] = Ok(bytes.into());
                self.members.lock().sort_by_key(|other| *other != member);
            }
        }
        Ok(())
    }

    /// Answers [`Call::Payloads`].
    pub(crate) async fn answer(&self, ids: Vec<[u8; 16]>) -> Result<Answer, Refused> {
        let store = self.store.clone();
        let reading = move || {
            let (mut found, mut bytes) = (Vec::new(), 0);
            for id in ids {
                let payload = match read(&store, PayloadId(id)) {
                    Err(PayloadError::Unavailable(reason)) => return Err(Refused::Failed(reason)),
                    read => read.ok().map(|data| Bytes::from_owner(data.into_shared())),
                };
                bytes += payload.as_ref().map_or(0, Bytes::len);
                found.push(payload);
                if bytes >= ANSWER_BYTES {
                    break;
                }
            }
            Ok(Answer::Payloads(found))
        };
        blocking(self.tasks.as_ref(), reading).await.unwrap_or(Err(Refused::NotRunning))
    }
}

/// Blocks the thread.
fn read(store: &PayloadStore, id: PayloadId) -> Result<Data, PayloadError> {
    store.read(id).map(Data::from).map_err(|error| match error {
        willow_storage::PayloadError::Io(error) => PayloadError::Unavailable(error.to_string()),
        willow_storage::PayloadError::Absent | willow_storage::PayloadError::Damaged { .. } => PayloadError::Lost,
    })
}

/// A payload is lost only if every node has said that it lacks it.
fn postpone(loaded: &mut [Result<Data, PayloadError>], reason: &str) {
    for lost in loaded.iter_mut().filter(|loaded| **loaded == Err(PayloadError::Lost)) {
        *lost = Err(PayloadError::Unavailable(reason.to_owned()));
    }
}
