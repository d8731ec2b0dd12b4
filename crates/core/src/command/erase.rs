//! One step of an erasure: see [`crate::erasure`].

use serde::{Deserialize, Serialize};

use crate::types::erasure::{Parts, Position, Selection};

/// Removes the next rows that have a value. It stops at a segment whose parts it lacks. The reply is [`crate::Outcome::Erased`].
///
/// It is for exactly one space: a partition or an isolated queue needs its own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Erase {
    pub(crate) selection: Selection,
    pub(crate) from: Position,
    /// Those of the segment at `from`, because `apply` cannot read the payload store.
    pub(crate) parts: Parts,
}

impl Erase {
    /// The work of one step, in rows.
    pub(crate) const ROWS: usize = crate::limits::JOB_ROWS;
}

declare! {
    Erase as it;
    since: Feature::Erasure.since(),
    cost: ApplyCost { units: crate::limits::archive_segment_rows(), reserved_rows: Erase::ROWS },
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::Always,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Nothing,
    if_match: None,
    journal: None,
}

impl From<Erase> for super::Command {
    fn from(erase: Erase) -> Self {
        Self::Erase(Box::new(erase))
    }
}
