//! Who waits for whom, across locks, limits and the queue.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use crate::keys::{Id, KeyValues};
#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};

pub use willow_model::Holding;

/// The header in which a call that waits names the [`Holding`]s that it runs within.
pub const WITHIN_HEADER: &str = "willow-within";
/// The environment variable in which a program passes them on to its commands.
pub const WITHIN_VARIABLE: &str = "WILLOW_WITHIN";

/// A wait chain: what a client waits for, who holds it, what that holder waits for, and so on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "links": [
        {
            "limit": {"rule": "0190163d-8694-739b-aea5-966c26f8ad92", "rule_name": "gpu", "key_values": {"pool": "a100"},
                      "used": 1, "limit": 1},
            "party": {"kind": "item", "name": "worker-3", "queue": "builds", "item": "0190163d-8694-739b-aea5-966c26f8ad99",
                      "key_values": {"pool": "a100"}, "for_ms": 95000},
            "others_stuck": 0
        },
        {
            "lock": {"id": "0190163d-8694-739b-aea5-966c26f8ad91", "key_values": {"deploy": "prod"}},
            "party": {"kind": "holder", "name": "ci-7", "for_ms": 120000},
            "others_stuck": 0
        }
    ],
    "end": "circle", "back_to": 0
})))]
pub struct Chain {
    /// The party of each link waits for what the next link names. There are none if no lock and no limit blocks the
    /// work.
    pub links: Vec<ChainLink>,
    /// Why the chain ends.
    pub end: ChainEnd,
    /// In a deadlock: the last party waits for what the link with this number names, from 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub back_to: Option<u32>,
}

/// A limit, a lock or a result that a client waits for, and the party that blocks it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct ChainLink {
    /// The limit, if the wait is for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub limit: Option<AwaitedLimit>,
    /// The lock, if the wait is for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub lock: Option<AwaitedLock>,
    /// Set if the client waits for the result of this item. With `limit`, the item cannot start because of that limit.
    /// Otherwise, the party is the item's worker, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub result_of: Option<AwaitedItem>,
    /// The blocking party. It can only be absent in the last link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub party: Option<Party>,
    /// How many other parties hold a part of it, and are also blocked forever.
    pub others_stuck: u64,
}

/// A limit that has no capacity for a waiter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AwaitedLimit {
    /// The id of the rule.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub rule: Id,
    /// The name of the rule.
    pub rule_name: String,
    /// The values for which it counts.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// What counts there now.
    pub used: u64,
    /// What is allowed. For an adaptive rule, this is the current limit.
    pub limit: u64,
    /// True if the waiter would fit, but the free capacity is reserved for an earlier or more urgent request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reserved: bool,
}

/// A lock that a waiter cannot acquire.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AwaitedLock {
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// Its key values.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
}

/// An item whose result a client waits for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AwaitedItem {
    /// The name of its queue.
    pub queue: String,
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub item: Id,
    /// Its key values.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
}

/// A party that blocks a waiter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Party {
    /// How it blocks the waiter.
    pub kind: PartyKind,
    /// The name that it gave itself, as `consumer` or `owner`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub name: Option<String>,
    /// The queue of an item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub queue: Option<String>,
    /// The id of an item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub item: Option<Id>,
    /// The key values of the item or the counter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<KeyValuesSchema>))]
    pub key_values: Option<KeyValues>,
    /// For how long it has held the item, the lock or the hold, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub for_ms: Option<u64>,
}

/// How a party blocks a waiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum PartyKind {
    /// It works on an item that counts under the limit, or whose result is awaited.
    Item,
    /// It holds the lock.
    Holder,
    /// It has a hold under the limit.
    Hold,
    /// It has incremented a counter without a hold.
    Counter,
    /// It is first in the wait queue of the lock.
    FirstInLine,
}

/// Why a chain ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ChainEnd {
    /// The last party waits for no lock and no limit.
    Works,
    /// Deadlock: the last party waits for something earlier in the chain. No party in the cycle can proceed.
    Circle,
    /// The last party is anonymous, so it is unknown whether it waits.
    Unnamed,
    /// A request with the name of the last party waits, but does not say within which work it runs.
    Unlinked,
    /// No party holds anything that it could release: the limit has a window, allows too little, or keeps its capacity
    /// for others.
    Nobody,
    /// The chain is longer than one request can examine, or may continue in an isolated queue that is unreachable.
    TooLong,
    /// You may not see the rest.
    Hidden,
}

/// The deadlocks: requests that wait for each other.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"circles": [], "is_cut_short": false})))]
pub struct Deadlocks {
    /// At most 20 cycles. Cycles through the same locks and limits are listed once.
    pub circles: Vec<Chain>,
    /// Whether there may be more.
    pub is_cut_short: bool,
}

impl ChainLink {
    /// What is waited for, such as `the lock deploy=prod`.
    #[must_use]
    pub fn awaited(&self) -> String {
        let resource = match (&self.limit, &self.lock) {
            (Some(AwaitedLimit { rule_name, key_values, .. }), _) if *key_values == KeyValues::none() => {
                Some(format!("the limit {rule_name}"))
            }
            (Some(limit), _) => Some(format!("the limit {} for {}", limit.rule_name, limit.key_values)),
            (None, lock) => lock.as_ref().map(|lock| format!("the lock {}", lock.key_values)),
        };
        let result = self.result_of.as_ref().map(|of| format!("the result of {} in {}", of.key_values, of.queue));
        match (result, resource) {
            (Some(result), Some(resource)) => format!("{result}, which waits for {resource}"),
            (result, resource) => result.or(resource).unwrap_or_else(|| "something".to_owned()),
        }
    }
}

impl Display for Party {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let name = self.name.as_deref().unwrap_or("somebody");
        let key_values = self.key_values.as_ref().map(ToString::to_string).unwrap_or_default();
        match self.kind {
            PartyKind::Item => {
                write!(f, "{name} with the item {key_values} of {}", self.queue.as_deref().unwrap_or("a queue"))
            }
            PartyKind::Holder => f.write_str(name),
            PartyKind::Hold => write!(f, "{name} with a hold on {key_values}"),
            PartyKind::Counter => write!(f, "the counter {key_values}"),
            PartyKind::FirstInLine => write!(f, "{name}, first in line"),
        }
    }
}

/// One line, such as `the lock a=1 ← anna ← waits for the lock b=1 ← ben`.
impl Display for Chain {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (at, link) in self.links.iter().enumerate() {
            write!(f, "{}{}", if at == 0 { "" } else { " ← waits for " }, link.awaited())?;
            link.party.iter().try_for_each(|party| write!(f, " ← {party}"))?;
        }
        if self.end == ChainEnd::Hidden {
            f.write_str(if self.links.is_empty() { "you may not see it" } else { " ← others that you may not see" })?;
        }
        Ok(())
    }
}
