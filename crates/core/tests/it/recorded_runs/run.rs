//! One recorded run: how it is stored, recorded and checked.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use willow_core::{
    Applied, Batch, Command, Effect, Envelope, LogVersion, Machine, detach::Detached, machine, snapshot::Restore,
};
use willow_encoding::{Layout, from_marked_bytes, to_vec, write_marked};
use willow_model::visits;

use crate::support::recording::first_version;

/// A run has a digest after this many entries, and after its last one.
const CHECKPOINT_ENTRIES: usize = 25;
/// A shorter run has no snapshot.
const SNAPSHOT_MIN_ENTRIES: usize = 100;
const CHUNK_BYTES: usize = 4_000;

/// A log, and what the build that recorded it made of it. The stored types have the fixed layout, so they cannot change.
#[derive(Serialize, Deserialize)]
pub(super) struct Run {
    pub(super) name: String,
    pub(super) bounds: Bounds,
    entries: Vec<Entry>,
    snapshot: Option<Snapshot>,
}

/// The settings of [`visits`]. With small ones, a short log reaches code that otherwise needs a large state.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Bounds {
    pub(super) are_small: bool,
    pub(super) budget_divisor: usize,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    /// The time since the previous entry, modulo 2^64.
    elapsed_ms: u64,
    /// Encoded as in the log of a node.
    envelopes: Vec<ByteBuf>,
    /// See [`hash_replies`].
    replies: [u8; 2],
    /// See [`Replica::digest`].
    digest: Option<[u8; 8]>,
}

#[derive(Serialize, Deserialize)]
struct Snapshot {
    /// The number of entries that it includes.
    position: usize,
    chunks: Vec<ByteBuf>,
}

impl Bounds {
    /// Sets them for this thread.
    pub(super) fn install(self) {
        visits::use_small_bounds(self.are_small);
        visits::divide_budgets(self.budget_divisor);
    }
}

impl Run {
    pub(super) const fn entries(&self) -> usize {
        self.entries.len()
    }

    /// Applies the log with this build, and records the results.
    pub(super) fn record(name: String, bounds: Bounds, log: &[Batch]) -> Self {
        bounds.install();
        let (mut replica, mut entries, mut snapshot, mut previous_ms) = (Replica::default(), Vec::new(), None, 0);
        for (position, batch) in log.iter().enumerate() {
            let is_snapshot_due = log.len() >= SNAPSHOT_MIN_ENTRIES && position >= log.len() * 2 / 3;
            if is_snapshot_due && snapshot.is_none() && replica.isolated.is_none() {
                snapshot = Some(Snapshot { position, chunks: replica.snapshot() });
            }
            let version = replica.machine.version();
            let envelopes: Vec<_> = batch.envelopes.iter().map(|envelope| encode(envelope, version)).collect();
            let replies = hash_replies(&replica.apply(decode(batch.time_ms, &envelopes)));
            let is_checkpoint = (position + 1).is_multiple_of(CHECKPOINT_ENTRIES) || position + 1 == log.len();
            let digest = is_checkpoint.then(|| replica.digest());
            entries.push(Entry { elapsed_ms: batch.time_ms.wrapping_sub(previous_ms), envelopes, replies, digest });
            previous_ms = batch.time_ms;
        }
        Self { name, bounds, entries, snapshot }
    }

    /// The decoded log.
    pub(super) fn log(&self) -> Vec<Batch> {
        let mut time_ms = 0_u64;
        let batch = |entry: &Entry| {
            time_ms = time_ms.wrapping_add(entry.elapsed_ms);
            decode(time_ms, &entry.envelopes)
        };
        self.entries.iter().map(batch).collect()
    }

    /// Replays the run from its start, and from its snapshot. Returns its last version, or describes the first difference.
    /// The replay stops before the first command for which `is_exempt` holds.
    pub(super) fn check(&self, is_exempt: impl Fn(&Command, LogVersion) -> bool) -> Result<LogVersion, String> {
        self.bounds.install();
        let (mut log, mut version) = (self.log(), LogVersion::FIRST);
        let mut ends_replay = |envelope: &Envelope| {
            if let Command::Machine(machine::Command::RaiseVersion { to }) = envelope.command {
                version = to;
            }
            is_exempt(&envelope.command, version)
        };
        if let Some(end) = log.iter().position(|batch| batch.envelopes.iter().any(&mut ends_replay)) {
            log.truncate(end);
        }
        let version = self.replay(Replica::default(), &log, 0)?;
        if let Some(Snapshot { position, chunks }) = &self.snapshot
            && *position < log.len()
        {
            let replayed = Replica::restore(chunks).and_then(|replica| self.replay(replica, &log, *position));
            replayed.map_err(|difference| format!("with the snapshot before entry {position}, {difference}"))?;
        }
        Ok(version)
    }

    fn replay(&self, mut replica: Replica, log: &[Batch], from: usize) -> Result<LogVersion, String> {
        let mut unchecked = from;
        for (position, (entry, batch)) in self.entries.iter().zip(log).enumerate().skip(from) {
            let applied = replica.apply(batch.clone());
            let version = replica.machine.version();
            if hash_replies(&applied) != entry.replies {
                return Err(format!(
                    "entry {position} (version {version}) has other replies: {batch:?} gives {applied:?}"
                ));
            }
            if let Some(digest) = entry.digest {
                if replica.digest() != digest {
                    return Err(format!("entries {unchecked} to {position} (version {version}) give another state"));
                }
                unchecked = position + 1;
            }
        }
        Ok(replica.machine.version())
    }
}

/// A machine that follows an isolated queue like [`crate::support::Logged`]: from the next new leader on, the log is that of the queue.
struct Replica {
    machine: Machine,
    isolated: Option<Machine>,
}

impl Default for Replica {
    fn default() -> Self {
        Self { machine: Machine::new(LogVersion::FIRST), isolated: None }
    }
}

impl Replica {
    fn restore(chunks: &[ByteBuf]) -> Result<Self, String> {
        let mut restore = Restore::default();
        chunks.iter().try_for_each(|chunk| restore.push(chunk)).map_err(|error| error.to_string())?;
        Ok(Self { machine: restore.finish().map_err(|error| error.to_string())?, isolated: None })
    }

    fn snapshot(&mut self) -> Vec<ByteBuf> {
        let mut reader = self.machine.snapshot_begin();
        std::iter::from_fn(|| self.machine.snapshot_next(&mut reader, CHUNK_BYTES)).map(ByteBuf::from).collect()
    }

    fn apply(&mut self, batch: Batch) -> Applied {
        let is_new_leader = matches!(&*batch.envelopes, [Envelope { command: Command::NewLeader, .. }]);
        if let Some(isolated) = self.isolated.take_if(|_| is_new_leader) {
            self.machine = isolated;
        }
        let applied = self.machine.apply(batch);
        if let Some(Detached::Queue(mut queue)) = self.machine.take_detached().pop() {
            while let Some(rows) = queue.read(&mut self.machine, CHUNK_BYTES).expect("nothing else leaves") {
                queue.add(rows).expect("the rows are intact");
            }
            self.isolated = Some(*queue.into_machine());
        }
        applied
    }

    /// The first bytes of the machine's digest.
    fn digest(&mut self) -> [u8; 8] {
        *self.machine.digest().first_chunk().expect("a digest is longer")
    }
}

fn encode(envelope: &Envelope, version: LogVersion) -> ByteBuf {
    assert!(first_version(&envelope.command) <= version, "no node proposes this in version {version}: {envelope:?}");
    write_marked(version.layout(), Vec::new(), envelope).expect("a command has an encoding").bytes.into()
}

fn decode(time_ms: u64, envelopes: &[ByteBuf]) -> Batch {
    let envelopes = envelopes.iter().map(|bytes| from_marked_bytes(bytes).expect("this build reads the command"));
    Batch { time_ms, envelopes: envelopes.collect() }
}

/// A hash of the replies to an entry, and to the waits that it ends. The fixed layout omits added fields, so replies may gain some.
fn hash_replies(applied: &Applied) -> [u8; 2] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&to_vec(Layout::Fixed, &applied.replies));
    for effect in &applied.effects {
        if let Effect::Resolve { waiter, reply } = effect {
            hasher.update(&to_vec(Layout::Fixed, &(waiter, reply)));
        }
    }
    *hasher.finalize().as_bytes().first_chunk().expect("a hash is longer")
}
