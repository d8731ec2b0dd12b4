//! Identifies requests, so that retries are recognized and clients do not affect each other.

use serde::{Deserialize, Serialize};
use willow_encoding::Layout;
use willow_model::bugs::{self, Bug};

use crate::limiter;
use crate::partition_map::ValueHash;
use crate::{Command, Feature, LogVersion, access::identity::IdentityNumber, limits, queue};

/// Identifies a command in the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The id of the request.
    pub id: RequestId,
    /// The hash of the command. Shows whether the same id was used for another request.
    pub command: Fingerprint,
    /// The call that brought the request.
    pub call: CallId,
    /// The hash of what the caller has sent, if the server has made another command of it: grants have narrowed it, or its item is a copy.
    /// A retry has the same, even if the grants or the original have changed.
    #[serde(rename = "+23 as_sent")]
    pub as_sent: Option<Fingerprint>,
    /// Set if the client's request takes several commands.
    #[serde(rename = "+23 part_of")]
    pub part_of: Option<PartOf>,
}

/// The request to which a command belongs, if that takes several: it is too large for one log entry, or has several values of a partition
/// key. Its parts must behave like one command, although each has an id of its own:
///
/// - A part is recorded even if all its items are refused, because another part may have an effect. If none has, whoever has divided the
///   request sends [`CancelRequest::of_refusals`](super::CancelRequest::of_refusals), so that a retry is executed again.
/// - A cancellation of the request takes back what its parts were granted, and refuses them unless the request has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartOf {
    /// The id that the client has sent.
    pub request: RequestId,
    /// Whether another part has taken effect. That cannot be undone, so the whole request counts as earlier than its cancellation.
    pub has_begun: bool,
}

impl PartOf {
    /// For a part of a command with this id, which may itself be `within` a request.
    #[must_use]
    pub fn of(request: Option<RequestId>, within: Option<Self>, has_begun: bool) -> Option<Self> {
        let within = within.map(|whole| Self { has_begun: whole.has_begun || has_begun, ..whole });
        within.or_else(|| request.map(|request| Self { request, has_begun }))
    }
}

impl Request {
    /// Hashes the command. The machine does not do this itself, because a command may have 16 MiB.
    #[must_use]
    pub fn new(id: RequestId, command: &Command, call: CallId) -> Self {
        let own = Fingerprint::of(command.itself());
        let as_sent = command.fingerprint_as_sent().filter(|as_sent| *as_sent != own);
        Self { id, command: own, call, as_sent, part_of: None }
    }

    /// The same request for a log of this version.
    #[must_use]
    pub fn in_version(self, version: LogVersion) -> Self {
        if version.has(Feature::AddedGrants) { self } else { Self { as_sent: None, part_of: None, ..self } }
    }

    /// Whether it is a retry of the request that was recorded with this hash. An older log has recorded the narrowed command.
    pub(crate) fn repeats(&self, recorded: Fingerprint) -> bool {
        self.command == recorded || self.as_sent == Some(recorded)
    }

    /// A request to which the caller gave no id. So the caller cannot retry it, but its node can, and the node can
    /// report that the caller is gone.
    #[must_use]
    pub fn unnamed(entropy: u128, call: CallId, identity: Option<IdentityNumber>) -> Self {
        let id = RequestId { client: UNNAMED, request: entropy.to_be_bytes() };
        let last = identity.map_or([0xFF; 4], |identity| identity.0.to_be_bytes());
        let client = [[0xFF; 4], last].concat().try_into().unwrap_or(UNNAMED);
        Self { id: RequestId { client, ..id }, command: Fingerprint::default(), call, as_sent: None, part_of: None }
    }
}

/// A request that may have been sent before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// The id of the request.
    pub id: RequestId,
    /// The hash with which an earlier attempt was recorded.
    pub command: Fingerprint,
}

/// The id of a client's request. It consists of hashes, which are short and cannot be guessed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId {
    /// A hash of the client's name. If access control is on, it starts with the number of the identity.
    pub(crate) client: [u8; 8],
    /// A hash of the client's name and the id.
    request: [u8; 16],
}

/// Used instead of a client for clients without a name.
const NAMELESS: [u8; 8] = [0; 8];
/// Used instead of a client for requests without an id. If access control is on, it ends with the number of the identity.
const UNNAMED: [u8; 8] = [0xFF; 8];

impl RequestId {
    /// The id `text` of a client without a name. `None` unless it has 1 to [`limits::REQUEST_ID_BYTES`] bytes.
    #[must_use]
    pub fn new(text: &str) -> Option<Self> {
        Self::of(None, text)
    }

    /// The id `text` of the client with the name `client`.
    #[must_use]
    pub fn of(client: Option<&str>, text: &str) -> Option<Self> {
        if !(1..=limits::REQUEST_ID_BYTES).contains(&text.len()) {
            return None;
        }
        let mut hasher = blake3::Hasher::new();
        let name = client.map_or(NAMELESS, |client| {
            hasher.update(client.as_bytes());
            first(&hasher)
        });
        // Names of clients contain no zero byte, so this marks the end of the name.
        hasher.update(&[0]);
        hasher.update(text.as_bytes());
        Some(Self { client: name, request: first(&hasher) })
    }

    /// The same id, but of an identity. No other identity has it.
    #[must_use]
    pub fn of_identity(self, identity: IdentityNumber) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&identity.0.to_be_bytes()).update(&self.client).update(&self.request);
        let mut client = self.client;
        client[..4].copy_from_slice(&identity.0.to_be_bytes());
        Self { client, request: first(&hasher) }
    }

    /// The id of a check that only a gateway or a node retries. It is remembered for [`limits::UNNAMED_RETENTION_MS`], and never at the
    /// expense of other identities or, without access control, of other requests.
    #[must_use]
    pub fn of_check(id: &[u8], identity: Option<IdentityNumber>) -> Self {
        let mut client = UNNAMED;
        client[4..].copy_from_slice(&identity.map_or(u32::MAX - 1, |identity| identity.0).to_be_bytes());
        Self { client, request: first(blake3::Hasher::new().update(id)) }
    }

    /// The identity that it belongs to. Without access control, this is a random number.
    pub(crate) fn identity(&self) -> IdentityNumber {
        let [a, b, c, d, rest @ ..] = self.client;
        IdentityNumber(u32::from_be_bytes(if self.is_unnamed() { rest } else { [a, b, c, d] }))
    }

    /// The id of one part of a request that is executed in several parts. The first part has the request's own id.
    #[must_use]
    pub fn part(self, number: usize) -> Self {
        if number == 0 {
            return self;
        }
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.request).update(&(number as u64).to_le_bytes());
        Self { request: first(&hasher), ..self }
    }

    /// The id of a request about this subject, for an endpoint at which a client may send one id for several subjects.
    #[must_use]
    pub fn about(self, subject: &[&[u8]]) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.request);
        for part in subject {
            hasher.update(&(part.len() as u64).to_le_bytes()).update(part);
        }
        Self { request: first(&hasher), ..self }
    }

    /// The id of the bulk operation that this request starts. A retry has the same one.
    #[must_use]
    pub const fn operation(&self) -> willow_model::Id {
        willow_model::Id::from_bytes(self.request)
    }

    /// A hash that is evenly distributed over the ids that [`RequestId::part`] derives. See [`crate::partition::Anchor`].
    #[must_use]
    pub const fn anchor(&self) -> ValueHash {
        ValueHash(u128::from_le_bytes(self.request) as u32)
    }

    /// The id of a record that has moved to a partition with another answer to the same request.
    #[must_use]
    pub fn displaced(self) -> Self {
        self.part(u32::MAX as usize)
    }

    /// The id of the record in which the anchor of this dequeue notes that there are several attempts, and then its choice.
    #[must_use]
    pub fn of_choice(self) -> Self {
        self.part(u32::MAX as usize - 1)
    }

    /// The id of the record that keeps the deadline of this request's last wait.
    pub(crate) fn of_deadline(self) -> Self {
        // Each wait looks for it, so it takes no hashing.
        Self { request: self.request.map(|byte| !byte), ..self }
    }

    /// Whether the client gave the request no id. Then only a node can retry it.
    #[must_use]
    pub fn is_unnamed(&self) -> bool {
        self.client[..4] == UNNAMED[..4]
    }
}

fn first<const BYTES: usize>(hasher: &blake3::Hasher) -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    hasher.finalize_xof().fill(&mut bytes);
    bytes
}

/// The first 128 bits of a command's BLAKE3 hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint([u8; 16]);

impl Fingerprint {
    /// The value of [`Request::as_sent`] for a command that nothing has narrowed or split yet. `None` if no grant could change its
    /// fingerprint, or if its caller cannot retry it.
    #[must_use]
    pub fn as_sent(command: &Command, request: Option<RequestId>) -> Option<Self> {
        let is_needed = matches!(command, Command::Queue(_)) && request.is_some_and(|id| !id.is_unnamed());
        (is_needed && !bugs::is_on(Bug::RetryNarrowedAnew)).then(|| Self::of(command))
    }

    /// The fingerprint of a request that enqueues a copy: see [`queue::NewItem::read_from`].
    #[must_use]
    pub fn of_copy(original: willow_model::Id) -> Self {
        Self(first(blake3::Hasher::new().update(b"copy").update(&willow_encoding::to_vec(Layout::Fixed, &original))))
    }

    /// The fingerprint of this command.
    #[must_use]
    pub fn of(command: &Command) -> Self {
        if command.has_grants() || command.has_job_hints() {
            return Self::of(&command.clone().without_extras(Feature::FlowControl.since()));
        }
        // Times, traces, bounds, what a call waits within and hints about prefetch may differ when a request is retried.
        let lasting = match command {
            Command::Queue(queue::Command::Enqueue(enqueue)) if enqueue.has_period() => {
                Some(Command::from(enqueue.clone().without_times()).without_extras(LogVersion::FIRST))
            }
            Command::Queue(queue::Command::EnqueueMap(map)) => Some(map.clone().without_times_and_traces().into()),
            Command::Limit(limiter::Command::Check(check)) => {
                Some(limiter::Check { entries: check.entries.clone(), bound: limiter::WindowBound::default() }.into())
            }
            // A node leaves out the logs if its disk is nearly full.
            Command::Queue(queue::Command::Settle(settle)) if settle.has_logs() && !command.has_unstarted_work() => {
                Some(command.clone().without_extras(Feature::DependencyReasons.since()))
            }
            command if !command.within().is_empty() => {
                Some(command.clone().without_extras(Feature::HoldOwners.since()))
            }
            command => (command.has_trace() || command.has_unstarted_work() || command.refers_to_records())
                .then(|| command.clone().without_extras(LogVersion::FIRST)),
        };
        let command = lasting.as_ref().unwrap_or(command);
        let encoded = willow_encoding::write(Layout::Fixed, Vec::new(), command).expect("commands have an encoding");
        let mut hasher = blake3::Hasher::new();
        hasher.update(&encoded.bytes);
        // Programs that do not know a new field find the same fingerprint as long as it has no value.
        if encoded.since > 0 {
            hasher.update(&willow_encoding::to_vec(Layout::Growing, command));
        }
        Self(first(&hasher))
    }
}

/// A call of a request. If a client retries a request, this is another call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CallId {
    /// A random number from the node to which the caller is connected.
    pub call: u64,
    /// Counts the attempts of this node, which may have to try several leaders.
    pub attempt: u32,
}

impl CallId {
    /// The first attempt of a call.
    #[must_use]
    pub fn first(entropy: u128) -> Self {
        Self { call: (entropy ^ (entropy >> 64)) as u64, attempt: 0 }
    }

    /// The next attempt of the same call.
    #[must_use]
    pub fn again(self) -> Self {
        Self { attempt: self.attempt.saturating_add(1), ..self }
    }

    /// Stands for all attempts of the call.
    #[must_use]
    pub fn whole(self) -> Self {
        Self { attempt: u32::MAX, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_its_client_s() {
        let id = |client, text| RequestId::of(client, text).unwrap();
        assert_eq!(id(Some("a"), "1"), id(Some("a"), "1"));
        assert_ne!(id(Some("a"), "1"), id(Some("b"), "1"));
        assert_ne!(id(Some("a"), "1"), id(None, "1"));
        assert_ne!(id(Some("a"), "bc"), id(Some("ab"), "c"));
        assert_eq!(id(Some("a"), "1").client, id(Some("a"), "2").client);
    }

    #[test]
    fn a_request_id_is_bounded() {
        assert!(RequestId::new("").is_none());
        assert!(RequestId::new(&"x".repeat(limits::REQUEST_ID_BYTES)).is_some());
        assert!(RequestId::new(&"x".repeat(limits::REQUEST_ID_BYTES + 1)).is_none());
    }
}
