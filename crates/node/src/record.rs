//! The encoding of everything that a node writes to disk: log entries, the vote, and the head of a snapshot.
//!
//! ```text
//! record  =  version (1 byte)  ·  body
//! entry   =  version  ·  term, node, index  ·  kind (1 byte)  ·  batch | membership | nothing
//! ```
//!
//! The bodies have the fixed layout of [`willow_encoding`], except the commands of a batch: each of them says in which layout it is.
//!
//! These types belong to this crate, so a new version of the consensus library cannot change what is on disk. Version N
//! writes N, and reads N and N−1. All other versions are refused with an error.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use willow_core::version::TooNew;
use willow_core::{Batch, Envelope, LogVersion};
use willow_encoding::Layout;
use willow_storage::log::{Log, Record, StateKey};

use crate::GroupId;

/// The version that this build writes.
const VERSION: u8 = 3;
/// The oldest version that this build reads. Earlier ones were never released.
const VERSION_OLDEST: u8 = 3;

/// Why a persisted record was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// It has no bytes.
    #[error("an empty record")]
    Empty,
    /// This build does not know its version.
    #[error(
        "record version {found}, but this build reads {oldest} to {newest}; use a build that reads version {found}"
    )]
    Version {
        /// The version of the record.
        found: u8,
        /// The oldest version that this build reads.
        oldest: u8,
        /// The newest version that this build reads.
        newest: u8,
    },
    /// The entry makes the log newer than this build.
    #[error(transparent)]
    TooNew(#[from] TooNew),
    /// The version is known, but the rest cannot be decoded.
    #[error("a malformed record: {0}")]
    Malformed(String),
}

impl From<willow_encoding::Error> for RecordError {
    fn from(error: willow_encoding::Error) -> Self {
        Self::Malformed(error.to_string())
    }
}

/// Identifies a log entry: its term, the leader that wrote it, and its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct EntryId {
    pub(crate) term: u64,
    pub(crate) node: u64,
    pub(crate) index: u64,
}

impl EntryId {
    /// The vote of the leader that wrote this entry.
    pub(crate) fn leader(self) -> VoteRecord {
        VoteRecord { term: self.term, node: self.node, committed: true }
    }
}

/// The members of a group: its sets of voters (two during a change), and the address of each node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Members {
    pub(crate) configs: Vec<BTreeSet<u64>>,
    pub(crate) nodes: BTreeMap<u64, String>,
}

impl Members {
    pub(crate) fn is_only_voter(&self, node: u64) -> bool {
        matches!(self.configs.as_slice(), [voters] if voters.iter().eq([&node]))
    }

    /// The first members of a group. They have no addresses, because the catalogue has them, and because all members must
    /// write the same first snapshot.
    pub(crate) fn founders(voters: BTreeSet<u64>) -> Self {
        Self { nodes: voters.iter().map(|node| (*node, String::new())).collect(), configs: vec![voters] }
    }
}

/// The content of an entry. A batch stays encoded until it is applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EntryBody<'a> {
    /// Empty. The first entry of a new leader.
    Blank,
    /// An encoded [`Batch`].
    Batch(&'a [u8]),
    /// A change of members.
    Members(Members),
}

const KIND_BLANK: u8 = 0;
const KIND_BATCH: u8 = 1;
const KIND_MEMBERS: u8 = 2;

/// The vote of a group on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VoteRecord {
    pub(crate) term: u64,
    pub(crate) node: u64,
    pub(crate) committed: bool,
}

/// The first chunk of a snapshot. The chunks of the machine follow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotHead {
    pub(crate) group: u32,
    /// The last entry that the snapshot includes.
    pub(crate) last: Option<EntryId>,
    /// The entry that set `members`.
    pub(crate) members_at: Option<EntryId>,
    pub(crate) members: Members,
}

/// Encodes a record.
pub(crate) fn encode<T: Serialize>(body: &T) -> Result<Vec<u8>, RecordError> {
    append(vec![VERSION], body)
}

/// Decodes a record.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RecordError> {
    decode_all(check_version(bytes)?)
}

/// The record that sets a small durable value of a group.
pub(crate) fn state<T: Serialize>(group: GroupId, key: StateKey, value: &T) -> Result<Record, RecordError> {
    Ok(Record::State { group: group.0, key, value: encode(value)?.into() })
}

/// Reads a small durable value of a group. `None` if it is missing or empty.
pub(crate) fn load<T: DeserializeOwned>(log: &Log, group: GroupId, key: StateKey) -> Result<Option<T>, RecordError> {
    log.load_state(group.0, key).filter(|bytes| !bytes.is_empty()).map(|bytes| decode(&bytes)).transpose()
}

/// Encodes a log entry.
pub(crate) fn encode_entry(id: EntryId, body: &EntryBody<'_>) -> Result<Vec<u8>, RecordError> {
    // 40 bytes hold the version, three varints and the kind.
    let capacity = 40 + if let EntryBody::Batch(batch) = body { batch.len() } else { 0 };
    let mut bytes = Vec::with_capacity(capacity);
    bytes.push(VERSION);
    let mut bytes = append(bytes, &id)?;
    match body {
        EntryBody::Blank => bytes.push(KIND_BLANK),
        EntryBody::Batch(batch) => {
            bytes.push(KIND_BATCH);
            bytes.extend_from_slice(batch);
        }
        EntryBody::Members(members) => {
            bytes.push(KIND_MEMBERS);
            bytes = append(bytes, members)?;
        }
    }
    Ok(bytes)
}

/// Decodes a log entry.
pub(crate) fn decode_entry(bytes: &[u8]) -> Result<(EntryId, EntryBody<'_>), RecordError> {
    let (id, rest) = decode_first::<EntryId>(check_version(bytes)?)?;
    let Some((kind, rest)) = rest.split_first() else {
        return Err(RecordError::Malformed("it ends before its kind".to_owned()));
    };
    match *kind {
        KIND_BLANK if rest.is_empty() => Ok((id, EntryBody::Blank)),
        KIND_BLANK => Err(trailing(rest)),
        KIND_BATCH => Ok((id, EntryBody::Batch(rest))),
        KIND_MEMBERS => decode_all(rest).map(|members| (id, EntryBody::Members(members))),
        other => Err(RecordError::Malformed(format!("unknown kind {other}"))),
    }
}

/// Encodes a batch from its encoded envelopes.
pub(crate) fn encode_batch(time_ms: u64, envelopes: &[Bytes]) -> Result<Vec<u8>, RecordError> {
    // 20 bytes hold two varints.
    let length = envelopes.iter().map(Bytes::len).sum::<usize>();
    let bytes = append(Vec::with_capacity(20 + length), &time_ms)?;
    let mut bytes = append(bytes, &envelopes.len())?;
    envelopes.iter().for_each(|envelope| bytes.extend_from_slice(envelope));
    Ok(bytes)
}

/// Decodes the batch in an [`EntryEntryBody::Batch`].
pub(crate) fn decode_batch(bytes: &[u8]) -> Result<Batch, RecordError> {
    let (time_ms, rest) = decode_first(bytes)?;
    let (count, mut rest) = decode_first::<usize>(rest)?;
    // An envelope has at least one byte.
    let mut envelopes = Vec::with_capacity(count.min(rest.len()));
    for _ in 0..count {
        let envelope;
        (envelope, rest) = willow_encoding::read_marked(rest)?;
        envelopes.push(envelope);
    }
    if rest.is_empty() { Ok(Batch { time_ms, envelopes }) } else { Err(trailing(rest)) }
}

/// Encodes an envelope. Also returns the first version of the log that can represent everything in it.
pub(crate) fn encode_envelope(layout: Layout, envelope: &Envelope) -> Result<(Bytes, LogVersion), RecordError> {
    // A small command has about this many bytes.
    let written = willow_encoding::write_marked(layout, Vec::with_capacity(128), envelope)?;
    Ok((written.bytes.into(), LogVersion(written.since)))
}

/// Decodes an envelope that another node has encoded.
pub(crate) fn decode_envelope(bytes: &[u8]) -> Result<Envelope, RecordError> {
    Ok(willow_encoding::from_marked_bytes(bytes)?)
}

/// Appends the encoding of `value`.
pub(crate) fn append<T: Serialize>(bytes: Vec<u8>, value: &T) -> Result<Vec<u8>, RecordError> {
    Ok(willow_encoding::write(Layout::Fixed, bytes, value)?.bytes)
}

fn check_version(bytes: &[u8]) -> Result<&[u8], RecordError> {
    let (&found, body) = bytes.split_first().ok_or(RecordError::Empty)?;
    if (VERSION_OLDEST..=VERSION).contains(&found) {
        Ok(body)
    } else {
        Err(RecordError::Version { found, oldest: VERSION_OLDEST, newest: VERSION })
    }
}

fn decode_all<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RecordError> {
    let (value, rest) = decode_first(bytes)?;
    if rest.is_empty() { Ok(value) } else { Err(trailing(rest)) }
}

fn decode_first<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), RecordError> {
    Ok(willow_encoding::read_first(Layout::Fixed, bytes)?)
}

fn trailing(rest: &[u8]) -> RecordError {
    RecordError::Malformed(format!("{} bytes too many", rest.len()))
}

#[cfg(test)]
mod tests;
