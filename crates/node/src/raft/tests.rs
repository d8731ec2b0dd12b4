//! Runs the storage tests of the consensus library on the log and the machine, and tests how they work together.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use openraft::{EntryPayload, RaftLogReader, StorageError};
use willow_core::Batch;
use willow_storage::log::{Capacity, Log, Options};
use willow_storage::snapshot::SnapshotOptions;
use willow_storage::vfs::FaultVfs;

use super::consensus::Membership;
use super::log_store::LogStore;
use super::state_machine::{SnapshotData, StateMachine, raft_snapshot};
use super::types::{RaftEntry, TypeConfig as Generic, entry_id, log_id};
use crate::disk::group_log::{GroupLog, LogEvents};
use crate::record::{self, EntryId};
use crate::replica::Replica;
use crate::runtime::clock::LogClock;
use crate::snapshots::Snapshots;
use crate::status::stats::Counters;
use crate::write::pending_batch::Proposal;
use crate::write::waiting_callers::WaitingCallers;
use crate::{Config, GroupId, NodeId, Unavailable};

type TypeConfig = Generic<crate::runtime::raft_runtime::Runtime>;

struct NoEvents;

impl LogEvents for NoEvents {
    fn log_stalled(&self, why: Unavailable) {
        panic!("{why}");
    }

    fn log_limited(&self, _capacity: Capacity, why: Unavailable) {
        panic!("{why}");
    }

    fn log_resumed(&self) {}
}

fn log_store(vfs: &FaultVfs) -> LogStore {
    let options = Options { retry_interval: Duration::ZERO, ..Options::small_inline() };
    let (log, _) = Log::open(Arc::new(vfs.clone()), Path::new("data/log"), options).unwrap();
    LogStore::new(GroupLog::new(GroupId::DATA, log, Arc::new(NoEvents), Arc::new(Counters::new())), NodeId(1)).unwrap()
}

fn state_machine(vfs: &FaultVfs) -> StateMachine {
    let stats = Arc::new(Counters::new());
    let mut config = Config { snapshot_log_bytes: u64::MAX, snapshot_commands: u64::MAX, ..Config::new("data") };
    let (tasks, clock) = (config.runtime.tasks(), Arc::clone(&config.clock));
    let log_clock = Arc::new(LogClock::new(Arc::clone(&clock)));
    let waiting_callers = Arc::new(WaitingCallers::default());
    config.vfs = Arc::new(vfs.clone());
    config.snapshots = SnapshotOptions { keep: 2, min_free_bytes: 0 };
    let payloads = crate::payloads::Payloads::open(&config, None).unwrap();
    let replica = Replica::new(GroupId::DATA, &config, waiting_callers, log_clock, stats, payloads);
    let snapshots = Snapshots::open(&config, GroupId::DATA, &replica, false).unwrap();
    StateMachine { replica: Arc::new(replica), snapshots: Arc::new(snapshots), tasks, clock, _alive: None }
}

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine> for Builder {
    async fn build(&self) -> Result<((), LogStore, StateMachine), StorageError<TypeConfig>> {
        let vfs = FaultVfs::new(1);
        Ok(((), log_store(&vfs), state_machine(&vfs)))
    }
}

#[tokio::test]
async fn log_and_machine_pass_the_library_s_suite() {
    Suite::<TypeConfig, LogStore, StateMachine, Builder, ()>::test_all(Builder).await.unwrap();
}

fn batch(index: u64, size: usize) -> RaftEntry {
    let empty = Batch { time_ms: index, envelopes: vec![] };
    let mut encoded = record::encode_batch(index, &[]).unwrap();
    // Only the size matters here.
    encoded.resize(encoded.len() + size, 0);
    let proposal = Proposal::new(empty, encoded, vec![]);
    RaftEntry { log_id: log_id(EntryId { term: 1, node: 1, index }), payload: EntryPayload::Normal(proposal) }
}

async fn append(store: &mut LogStore, entries: Vec<RaftEntry>) {
    let (sender, flushed) = TypeConfig::oneshot();
    RaftLogStorage::<TypeConfig>::append(store, entries, IOFlushed::signal(sender)).await.unwrap();
    flushed.await.unwrap().unwrap();
}

async fn streamed(store: &mut LogStore, since: u64, end: u64) -> Vec<u64> {
    let stream = RaftLogReader::<TypeConfig>::entries_stream(store, since..end).await;
    stream.map(|entry| entry.unwrap().log_id.index()).collect().await
}

/// An apply must get the proposed batch, not a copy, because the callers belong to it.
#[tokio::test]
async fn apply_gets_the_very_batch_that_was_appended() {
    let mut store = log_store(&FaultVfs::new(1));
    append(&mut store, vec![batch(0, 0), batch(1, 0), batch(2, 0)]).await;
    // Replication reads entries without removing them from memory.
    assert_eq!(RaftLogReader::<TypeConfig>::try_get_log_entries(&mut store, 0..3).await.unwrap().len(), 3);
    assert_eq!(streamed(&mut store, 0, 2).await, [0, 1]);
    assert_eq!(streamed(&mut store, 2, 3).await, [2]);
    // The entries are in memory only once. After that, they come from storage.
    assert_eq!(streamed(&mut store, 0, 3).await, [0, 1, 2]);
    assert_eq!(RaftLogReader::<TypeConfig>::try_get_log_entries(&mut store, 1..9).await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_long_replay_comes_in_pieces_and_whole() {
    let vfs = FaultVfs::new(1);
    let mut store = log_store(&vfs);
    for index in 0..150 {
        append(&mut store, vec![batch(index, 40_000)]).await;
    }
    drop(store);
    let mut store = log_store(&vfs);
    assert_eq!(streamed(&mut store, 0, 150).await, (0..150).collect::<Vec<_>>());
    // There is nothing after the end. Before the beginning, something is missing.
    assert_eq!(streamed(&mut store, 149, 151).await, [149]);
    RaftLogStorage::<TypeConfig>::purge(&mut store, log_id(EntryId { term: 1, node: 1, index: 9 })).await.unwrap();
    let mut stream = std::pin::pin!(RaftLogReader::<TypeConfig>::entries_stream(&mut store, 9..11).await);
    assert!(stream.next().await.is_some_and(|entry| entry.is_err()));
}

/// A new member that crashes while it still gets the log must be able to start again.
#[tokio::test]
async fn a_node_that_lacks_committed_entries_starts_with_what_it_has() {
    let vfs = FaultVfs::new(1);
    let mut store = log_store(&vfs);
    let committed = |index| Some(log_id(EntryId { term: 1, node: 1, index }));
    for (first, known) in [(0, 1), (2, 9)] {
        RaftLogStorage::<TypeConfig>::save_committed(&mut store, committed(known)).await.unwrap();
        append(&mut store, vec![batch(first, 0), batch(first + 1, 0)]).await;
        let read = RaftLogStorage::<TypeConfig>::read_committed(&mut store).await.unwrap();
        assert_eq!(read, committed(known).filter(|_| known < 4));
    }
}

/// A snapshot from the leader is complete some time before consensus installs it. If the node wrote one of its own in
/// between, this would be older, but have a higher number.
#[tokio::test]
async fn a_node_installs_the_snapshot_that_it_got() {
    let (leader, mut follower) = (state_machine(&FaultVfs::new(1)), state_machine(&FaultVfs::new(2)));
    for (machine, entries) in [(&leader, 9), (&follower, 4)] {
        for entry in (0..entries).map(|index| batch(index, 0)) {
            machine.apply_one(entry_id(&entry.log_id), entry.payload).await.unwrap();
        }
    }
    let write = async |on: &StateMachine| on.snapshots.write(&on.replica, 0, on.tasks.as_ref()).await.unwrap();
    write(&leader).await;
    let sent = leader.snapshots.latest().unwrap();
    let received = follower.snapshots.receive_from(&leader.snapshots, sent.id).unwrap().unwrap();
    write(&follower).await;
    assert!(follower.snapshots.latest().is_none());
    let snapshot = raft_snapshot(&sent.head, SnapshotData::Received(Box::new(received))).unwrap();
    let (meta, data) = (snapshot.meta, snapshot.snapshot);
    RaftStateMachine::<TypeConfig>::install_snapshot(&mut follower, &meta, data).await.unwrap();
    let state = |on: &StateMachine| on.replica.blocking_write(|state| (state.applied, state.machine.digest()));
    assert_eq!(state(&follower), state(&leader));
    assert_eq!(follower.snapshots.latest_head(), Some(sent.head.clone()));
    // If consensus has no use for another one, the node writes its own again.
    drop(follower.snapshots.receive_from(&leader.snapshots, sent.id).unwrap());
    let next = batch(9, 0);
    follower.apply_one(entry_id(&next.log_id), next.payload).await.unwrap();
    write(&follower).await;
    assert_ne!(follower.snapshots.latest_head(), Some(sent.head));
}

/// An old leader may go on with a transfer after this node has restarted, and begun another one.
#[tokio::test]
async fn a_transfer_from_before_a_restart_does_not_continue_a_new_one() {
    let vfs = FaultVfs::new(1);
    let sent = state_machine(&FaultVfs::new(2));
    let first = batch(0, 0);
    sent.apply_one(entry_id(&first.log_id), first.payload).await.unwrap();
    sent.snapshots.write(&sent.replica, 0, sent.tasks.as_ref()).await.unwrap();
    let head = record::encode(&sent.snapshots.latest_head().unwrap()).unwrap();
    let begin = || {
        let snapshots = state_machine(&vfs).snapshots;
        let transfer = snapshots.start_receiving(&head, 0).unwrap();
        snapshots.release();
        (snapshots, transfer)
    };
    let ((_, before), (snapshots, now)) = (begin(), begin());
    snapshots.receive_chunks(before, 0, &[], 0).unwrap_err();
    snapshots.finish_receiving(before, 0, None).unwrap_err();
    snapshots.finish_receiving(now, 0, None).unwrap();
}

/// With sets of two and three voters, the failure of the second node leaves no majority of the first set.
#[test]
fn a_node_that_is_becoming_a_voter_does_not_count_as_one_yet() {
    let (before, after) = (BTreeSet::from([1, 2]), BTreeSet::from([1, 2, 3]));
    let joining = Membership::new(&[before, after.clone()], std::iter::empty());
    assert_eq!((joining.is_joint, joining.changing), (true, BTreeSet::from([NodeId(3)])));
    let joined = Membership::new(&[after], std::iter::empty());
    assert_eq!((joined.is_joint, joined.changing, joined.voters.len()), (false, BTreeSet::new(), 3));
}
