//! The outcomes and refusals of partitioned spaces.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, KeyValues};

use crate::partition_map::ValueHash;

/// The result of a command that only nodes send.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PartitionOutcome {
    /// A step was done. Send the command again for the next one.
    Unfinished,
    /// The fencing token of a new lender.
    Ticket(u64),
    /// The session that a partition has to adopt.
    Session(BoundSession),
    /// The dequeue is a retry. Any partition may have its items.
    Repeated,
    /// The answer that all attempts of a dequeue return.
    Chosen(Choice),
    /// No earlier attempt of the dequeue has the item here, so nothing was repeated or taken.
    NotRecorded,
    /// What the home has stored of a partition's loans.
    Ceilings(Option<Ceilings>),
    /// The home has the record of the request, but the session that it has started has ended or is in a partition.
    SessionLeft(super::lock::SessionId),
}

/// The answer that the anchor of a dequeue has chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choice {
    /// One of its items.
    pub item: Id,
    /// Grows whenever an attempt is allowed to return its answer.
    pub number: u64,
}

/// The most that one partition can use of each global bucket. The lender raises a ceiling before it grants a larger loan, so the
/// ceilings hold while the partition is unavailable, whoever lends then.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ceilings {
    /// The epoch of the partition. A transfer changes its usage.
    pub epoch: u64,
    /// The number of the last definition that changed a limit. A new limit counts existing usage.
    pub limits_defined: u64,
    /// By [`crate::limiter::BucketUsage::id`]. The ceiling of all other buckets is 0.
    pub amounts: BTreeMap<Id, u64>,
}

impl Ceilings {
    /// The ceiling of one bucket.
    #[must_use]
    pub fn of(&self, bucket: Id) -> u64 {
        self.amounts.get(&bucket).copied().unwrap_or(0)
    }
}

/// A session that has got its value of the partition key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BoundSession {
    /// The value.
    pub hash: ValueHash,
    pub(crate) id: super::lock::SessionId,
    pub(crate) ttl_ms: u64,
    pub(crate) expires_in_ms: u64,
    pub(crate) owner: Option<Box<str>>,
}

/// Why a partitioned space has refused a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
pub enum PartitionError {
    /// The request was routed by an outdated map.
    #[error("the partitions of the space have just changed; retry the request")]
    StaleMap,
    /// The partition takes part in a transfer, or is still applying a definition.
    #[error("a partition of the space is busy with a move or a change of settings; retry the request")]
    Paused,
    /// The last change of the partitions is not complete.
    #[error("the space is still scaling; retry when `willow space partitions` shows that it is done")]
    Scaling,
    /// A resource lacks the partition key.
    #[error("the partition key of the space is `{key}`, but {resource} does not have this key; add it")]
    KeyMissing {
        /// The key.
        key: Key,
        /// Names the resource.
        resource: Box<str>,
    },
    /// One step would need several partitions.
    #[error(
        "{what} must have the same value of the partition key `{key}`; split the request, or use a space without partitions"
    )]
    AcrossValues {
        /// The key.
        key: Key,
        /// What has different values.
        what: Box<str>,
    },
    /// The feature cannot be exact across partitions, or the change of the partitions is not possible. The text has the cure.
    #[error("{0}")]
    Unsupported(Box<str>),
}

impl PartitionError {
    /// Refuses a resource without the key. `kind` is a word such as "lock".
    #[must_use]
    pub fn key_missing(key: &Key, kind: &str, key_values: &KeyValues) -> Self {
        let mut resource = format!("the {kind} {key_values}");
        resource.truncate(resource.floor_char_boundary(crate::limits::LABEL_BYTES));
        Self::KeyMissing { key: key.clone(), resource: resource.into() }
    }

    /// See [`Self::AcrossValues`].
    #[must_use]
    pub fn across_values(key: &Key, what: &str) -> Self {
        Self::AcrossValues { key: key.clone(), what: what.into() }
    }

    /// Refuses a feature that only a space without partitions has.
    #[must_use]
    pub fn inexact(feature: &str, cure: &str) -> Self {
        Self::Unsupported(
            format!("a partitioned space does not support {feature}, because the result would not be exact; {cure}")
                .into(),
        )
    }

    /// Refuses what only a partitioned space can do.
    #[must_use]
    pub fn not_partitioned() -> Self {
        Self::Unsupported("the space has no partitions; add them with `willow space partition`".into())
    }
}

/// What all partitions together use of a global bucket. Without it, a partition cannot tell a full bucket from a missing loan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TotalUsage {
    /// The rule.
    pub rule: Id,
    /// The values of the bucket.
    pub key_values: KeyValues,
    /// The sum.
    pub used: u64,
}
