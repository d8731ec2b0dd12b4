//! The messages between nodes.
//!
//! These types belong to this crate, so a new version of the consensus library cannot change them. New calls are added at the end
//! of their enum, and new fields at the end of their struct: see [`willow_encoding`]. A node uses the growing layout as soon as all
//! others can read it, and answers in the layout of the request.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use willow_core::catalogue::NodeFacts;
use willow_core::snapshot::backup::GroupFacts;
use willow_core::{Read, ReadReply, Refusal, Reply, SpaceNumber};
use willow_encoding::Layout;
use willow_model::Revision;

use super::addresses::AddressClaim;
use super::fence::FenceState;
use super::links::Pong;
use crate::cluster::{NodeReport, Problem};
use crate::record::{EntryId, VoteRecord};
use crate::runtime::clock::Reading;
use crate::status::memory::MemoryUse;
use crate::{ProposeError, ReadError};

/// The version of messages in the fixed layout.
const VERSION_FIXED: u8 = 1;
/// The version of messages in the growing layout.
const VERSION_GROWING: u8 = 2;

/// A call to another node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Request {
    /// The cluster of the caller. Zero if it belongs to none yet.
    pub(crate) cluster: u128,
    /// The caller. Zero if it has no id yet.
    pub(crate) from: u64,
    /// The node that is called. Zero for any node at this address.
    pub(crate) to: u64,
    /// The group that the call is for.
    pub(crate) group: u32,
    pub(crate) call: Call,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Call {
    Append(Append),
    Vote(Vote),
    PreVote(Vote),
    Transfer(Transfer),
    /// Starts a snapshot. The answer contains the id of the transfer.
    SnapshotBegin(SnapshotBegin),
    SnapshotChunks(SnapshotChunks),
    /// All chunks were sent, so the snapshot can be installed.
    SnapshotEnd(SnapshotEnd),
    /// Adds an encoded envelope to the log.
    Propose {
        envelope: Bytes,
        /// The connection to the node that forwards the command.
        connection: u64,
    },
    /// Asks up to which entry a node must have applied the log before it serves a linearizable read.
    ReadIndex,
    /// Asks for the node's report.
    Report,
    /// Asks for the node's cluster.
    Hello,
    /// Asks to be added to the cluster.
    Join {
        identity: u128,
        facts: NodeFacts,
    },
    /// Asks the leader of the group to hand over the leadership to this node.
    Lead {
        node: u64,
    },
    /// Asks a member of the group to read.
    Read(Box<SpaceRead>),
    /// Asks a member to sleep in these groups. The caller leads them, and nothing happens there.
    Sleep(Vec<LedGroup>),
    /// Asks which of these groups the node still leads.
    StillLeads(Vec<LedGroup>),
    /// Asks a member to open a snapshot for a backup of these spaces. The answer contains the number of the reader.
    BackupOpen {
        spaces: BTreeSet<SpaceNumber>,
        #[serde(rename = "+22 omits_payloads")]
        omits_payloads: bool,
    },
    /// Asks whether the snapshot is open. This also keeps it open.
    BackupHead {
        reader: u64,
    },
    /// Asks for the next chunks. The number counts these calls, so that none is answered twice.
    BackupChunks {
        reader: u64,
        number: u64,
    },
    /// Tells how well the caller can write: see [`crate::status::disks`].
    Disk {
        #[serde(rename = "room")]
        capacity: u8,
        is_fast: bool,
    },
    /// Tells a member what all nodes have said about their addresses, and asks for the same.
    Addresses(Vec<AddressClaim>),
    /// Asks for problems that a person has to solve.
    Problems,
    /// Tells a member that it lacks entries which it has acknowledged. It becomes suspect: see [`crate::repair`].
    LostEntries,
    /// Gives a suspect member its barrier, which was committed after the caller got this nonce.
    Barrier {
        nonce: u64,
        barrier: EntryId,
    },
    /// Wakes a sleeping group, so that its leader notices a suspect member.
    Wake,
    /// Asks for the digest of the state after this entry.
    Digest {
        index: u64,
    },
    /// Tells a member that its digest differs from that of a majority.
    Diverged {
        evidence: String,
    },
    /// Tells how much of its memory limit the caller uses: see [`crate::status::memory`].
    Memory(MemoryUse),
    /// Asks for the payloads with these ids.
    Payloads(Vec<[u8; 16]>),
    /// Tells whether the caller lacks the disk space for more items.
    ItemDisk {
        is_low: bool,
        /// It lacks the space for results, too.
        #[serde(rename = "+18 refuses_results")]
        refuses_results: bool,
    },
    /// Tells that the caller is ready to start this group with a space or a queue.
    Prepared {
        group: u32,
    },
    /// Measures the round-trip time: see [`crate::net::links`].
    Ping,
    /// Asks a member for the time of the group's log.
    LogTime,
    /// Tells that the caller leads group 1, and has been unable to commit for some seconds.
    Stalled,
    /// Asks for the last entry of an intact replica.
    LastEntry,
    /// Tells a member to restart the group from its replica.
    RestartGroup,
    /// Asks how far the node is with the scrubs.
    Scrub,
    /// Tells that a backup is opening its snapshots, or has done so. No transfer between partitions should begin meanwhile.
    HoldMoves {
        backup: u64,
        is_held: bool,
    },
    /// Tells what the caller knows of restored clusters, and asks for the same. The caller may belong to one of them.
    Fence(FenceState),
}

impl Call {
    /// Whether a fenced node still makes and answers it: it reports its state, and can learn that its fence is lifted.
    pub(crate) fn passes_fence(&self) -> bool {
        matches!(self, Self::Fence(_) | Self::Report | Self::Problems | Self::Addresses(_))
    }
}

/// A read in one space of a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SpaceRead {
    /// The space.
    pub space: SpaceNumber,
    /// What to read.
    pub read: Read,
    /// For random choices.
    pub seed: u64,
    /// Whether the answer may be out of date. Otherwise, it includes everything that was answered before.
    pub is_stale: bool,
}

/// A group, its leader's term, and the last entry in its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LedGroup {
    pub(crate) group: u32,
    pub(crate) term: u64,
    pub(crate) last_index: u64,
}

/// Entries for a follower's log. Without entries, this is a heartbeat.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Append {
    pub(crate) vote: VoteRecord,
    pub(crate) previous: Option<EntryId>,
    /// Each entry is encoded like in the log.
    pub(crate) entries: Vec<Bytes>,
    pub(crate) committed: Option<EntryId>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Vote {
    pub(crate) vote: VoteRecord,
    pub(crate) last: Option<EntryId>,
    pub(crate) is_transfer: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) from: VoteRecord,
    pub(crate) to: u64,
    pub(crate) last: Option<EntryId>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SnapshotBegin {
    pub(crate) vote: VoteRecord,
    /// The head of the snapshot, encoded like in its file.
    pub(crate) head: Bytes,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SnapshotChunks {
    pub(crate) transfer: u64,
    /// The number of the first chunk. It shows whether chunks are missing or duplicated.
    pub(crate) first: u64,
    pub(crate) chunks: Vec<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SnapshotEnd {
    pub(crate) transfer: u64,
    /// The number of all chunks.
    pub(crate) chunks: u64,
    pub(crate) vote: VoteRecord,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Answer {
    Append(Appended),
    Vote(Voted),
    Transfer(Result<(), String>),
    SnapshotBegun {
        transfer: u64,
    },
    SnapshotTaken,
    SnapshotInstalled {
        vote: VoteRecord,
    },
    Proposed(Result<Reply, ProposeError>),
    ReadIndex(Result<Option<u64>, ReadError>),
    Report(NodeReport),
    Hello(Hello),
    Joined(Result<Joined, String>),
    Lead(Result<(), String>),
    Refused(Refused),
    Read(Result<Result<Box<ReadReply>, Refusal>, ReadError>),
    /// The groups of the question for which the answer is yes.
    Groups(Vec<u32>),
    BackupOpened {
        reader: u64,
    },
    /// `None` until the snapshot is open.
    BackupHead(Option<PartHead>),
    BackupChunks(PartChunks),
    /// The call was only a message.
    Noted,
    Addresses {
        /// The node that answers.
        node: u64,
        claims: Vec<AddressClaim>,
    },
    Problems(Vec<Problem>),
    Digest(DigestResult),
    /// The first ones of those that were asked for, at least one. `None` if the node has no intact copy.
    Payloads(Vec<Option<Bytes>>),
    Pong(Pong),
    LogTime(Reading),
    /// `None` if the node has no intact replica.
    LastEntry(Option<EntryId>),
    /// The new group.
    Restarted(Result<crate::GroupId, crate::cluster::RestartError>),
    Scrub(ScrubReport),
    Fence {
        /// The cluster of the node that answers.
        cluster: u128,
        state: FenceState,
    },
}

/// See [`crate::NodeScrub`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ScrubReport {
    pub(crate) done: u64,
    pub(crate) waits_for: Option<String>,
}

/// What a replica knows of a digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DigestResult {
    /// It has not reached the entry yet, or is still reading.
    Pending,
    /// It has passed the entry without a digest, for example because it was writing a snapshot.
    Skipped,
    Done([u8; 32]),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Appended {
    All,
    UpTo(Option<EntryId>),
    Conflict,
    HigherVote(VoteRecord),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Voted {
    pub(crate) vote: VoteRecord,
    pub(crate) is_granted: bool,
    pub(crate) last: Option<EntryId>,
}

/// The node that answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// Zero if it belongs to no cluster yet.
    pub(crate) cluster: u128,
    /// Zero if it has no id yet.
    pub(crate) node: u64,
    /// The identity under which it wants to create a cluster. Zero if it does not.
    pub(crate) bootstraps: u128,
}

/// The node was added to this cluster, under this id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Joined {
    pub(crate) cluster: u128,
    pub(crate) node: u64,
}

/// Why a call was not processed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Refused {
    /// It cannot be decoded.
    #[error("the request is malformed: {0}")]
    Malformed(String),
    /// This node does not know its version.
    #[error("the other node understands versions {oldest} to {newest} of the protocol, but the request had {found}")]
    Version { found: u8, oldest: u8, newest: u8 },
    /// It was for a node of another cluster.
    #[error("the other node belongs to another cluster ({0:x})")]
    OtherCluster(u128),
    /// It was for another node.
    #[error("node {0} is at this address")]
    OtherNode(u64),
    /// The caller was removed from the cluster.
    #[error("this node was removed from the cluster; to let it join again, empty its data directory")]
    Removed,
    /// This node does not have the group (yet).
    #[error("the other node does not have group {0}")]
    NoSuchGroup(u32),
    /// The node has not started yet, or has stopped.
    #[error("the other node is not running")]
    NotRunning,
    /// It failed on this node.
    #[error("the other node failed: {0}")]
    Failed(String),
    /// This node may have lost data of the group, and waits for a [`Call::Barrier`] with this nonce.
    #[error("the other node has lost data, and waits for its repair")]
    Suspect { nonce: u64 },
}

pub(crate) fn encode<T: Serialize>(layout: Layout, message: &T) -> Bytes {
    let version = match layout {
        Layout::Fixed => VERSION_FIXED,
        Layout::Growing => VERSION_GROWING,
    };
    // All these types have an encoding.
    let written = willow_encoding::write(layout, vec![version], message);
    written.map_or_else(|_unsupported| Bytes::new(), |written| written.bytes.into())
}

/// The layout of a message. A message of an unknown version gets a response in the fixed layout.
pub(crate) fn layout_of(message: &[u8]) -> Layout {
    if message.first() == Some(&VERSION_GROWING) { Layout::Growing } else { Layout::Fixed }
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Refused> {
    let (&found, body) = bytes.split_first().ok_or_else(|| Refused::Malformed("it is empty".to_owned()))?;
    if !(VERSION_FIXED..=VERSION_GROWING).contains(&found) {
        return Err(Refused::Version { found, oldest: VERSION_FIXED, newest: VERSION_GROWING });
    }
    willow_encoding::from_bytes(layout_of(bytes), body).map_err(|error| Refused::Malformed(error.to_string()))
}

/// The answer while the node has not started yet. For `bootstraps`, see [`Hello`]. It is `None` until this is known.
pub(crate) fn answer_before_start(request: &[u8], bootstraps: Option<u128>) -> Bytes {
    let answer = match decode::<Request>(request) {
        Ok(Request { call: Call::Hello, .. }) if bootstraps.is_some() => {
            Answer::Hello(Hello { cluster: 0, node: 0, bootstraps: bootstraps.unwrap_or(0) })
        }
        Ok(_) => Answer::Refused(Refused::NotRunning),
        Err(refused) => Answer::Refused(refused),
    };
    encode(layout_of(request), &answer)
}

/// What is known of a part of a backup before it is read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartHead {
    pub(crate) facts: GroupFacts,
    /// No space of the group has a higher revision.
    pub(crate) revision: Revision,
    /// The chosen spaces that the group does not have.
    pub(crate) missing: Vec<SpaceNumber>,
    /// The last entry in the snapshot.
    #[serde(rename = "+22 last")]
    pub(crate) last: Option<EntryId>,
}

/// The next chunks of a part. They may be empty before the end, too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartChunks {
    pub(crate) chunks: Vec<Bytes>,
    pub(crate) is_last: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(call: Call) -> Request {
        Request { cluster: 7, from: 1, to: 2, group: 1, call }
    }

    /// These are the bytes of version 1. This test fails if a build could not read them any more.
    #[test]
    fn the_bytes_of_version_1_stay() {
        let vote = VoteRecord { term: 3, node: 1, committed: true };
        let previous = Some(EntryId { term: 2, node: 1, index: 9 });
        let append = Append { vote, previous, entries: vec![Bytes::from_static(b"ab")], committed: None };
        let bytes = encode(Layout::Fixed, &request(Call::Append(append.clone())));
        assert_eq!(&bytes[..], [1, 7, 1, 2, 1, 0, 3, 1, 1, 1, 2, 1, 9, 1, 2, b'a', b'b', 0]);
        assert_eq!(decode::<Request>(&bytes), Ok(request(Call::Append(append))));
        let bytes = encode(Layout::Fixed, &Answer::Append(Appended::UpTo(previous)));
        assert_eq!(&bytes[..], [1, 0, 1, 1, 2, 1, 9]);
    }

    #[test]
    fn unknown_requests_are_refused_with_the_reason() {
        let mut bytes = encode(Layout::Fixed, &request(Call::Report)).to_vec();
        bytes[0] = 9;
        assert_eq!(decode::<Request>(&bytes), Err(Refused::Version { found: 9, oldest: 1, newest: 2 }));
        bytes[0] = 1;
        bytes.push(0);
        assert!(matches!(decode::<Request>(&bytes), Err(Refused::Malformed(_))));
        assert!(matches!(decode::<Request>(&[]), Err(Refused::Malformed(_))));
        for end in 1..bytes.len() - 2 {
            assert!(matches!(decode::<Request>(&bytes[..end]), Err(Refused::Malformed(_))), "{end}");
        }
    }

    #[test]
    fn a_node_that_has_not_started_answers_only_when_it_knows_whether_it_creates_a_cluster() {
        let answer =
            decode::<Answer>(&answer_before_start(&encode(Layout::Growing, &request(Call::Hello)), Some(5))).unwrap();
        assert_eq!(answer, Answer::Hello(Hello { cluster: 0, node: 0, bootstraps: 5 }));
        let answer =
            decode::<Answer>(&answer_before_start(&encode(Layout::Fixed, &request(Call::Hello)), None)).unwrap();
        assert_eq!(answer, Answer::Refused(Refused::NotRunning));
        let answer = decode::<Answer>(&answer_before_start(b"GET / HTTP/1.1\r\n", None)).unwrap();
        assert!(matches!(answer, Answer::Refused(Refused::Version { found: b'G', .. })));
    }
}
