//! Finds holds. Any client that knows the id of a hold can release it, so readers get another id.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Kind, ValueRef, fields};
use willow_query::Query;

use crate::{
    answer::{Answer, Answered, Lookup},
    limiter::{
        Costs, Limiter,
        state::rows::{Counter, Hold},
    },
    paging::{
        Listing, PageRead, Shown,
        scanned_rows::{ScannedRow, ScannedRows},
    },
    table::Slot,
};

/// Reads a page of the holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryHolds {
    /// The query. Its keys are those of the counters.
    pub query: Query,
}

declare_read! {
    QueryHolds as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Page,
}

/// A hold, without its secret id.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ListedHold {
    /// Identifies it in lists.
    pub id: Id,
    /// The key values of its counter.
    pub key_values: KeyValues,
    /// The amount.
    pub amount: u64,
    /// The length of the lease, in ms.
    pub ttl_ms: u64,
    /// Remaining lease, in ms.
    pub expires_in_ms: u64,
    /// Who has it.
    #[serde(rename = "+6 owner")]
    pub owner: Option<Box<str>>,
    /// What it counts under rules with a unit.
    #[serde(rename = "+14 costs")]
    pub costs: Costs,
}

impl Shown for ListedHold {
    fn bytes(&self) -> usize {
        self.key_values.as_bytes().len()
    }
}

struct HoldRow<'a> {
    hold: &'a Hold,
    counter: &'a Counter,
    now_ms: u64,
}

impl Answer for QueryHolds {
    type Input<'a> = &'a Limiter;
    type Reply = Listing<ListedHold>;
    type Progress = PageRead<ListedHold>;

    fn answer(&self, page: &mut PageRead<ListedHold>, limiter: &Limiter, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let counters = &limiter.counters;
        let row = |number, now_ms| {
            let hold = counters.holds.get(Slot::at(number))?;
            Some(HoldRow { hold, counter: counters.row(hold.counter), now_ms })
        };
        let holds = ScannedRows { scope: b"holds", end: counters.holds.end().index(), rows: row, cost: |_| 2 };
        holds.read(&self.query, page, lookup)
    }
}

impl HoldRow<'_> {
    fn expires_in_ms(&self) -> u64 {
        self.hold.expires_ms.saturating_sub(self.now_ms)
    }
}

impl ScannedRow for HoldRow<'_> {
    type View = ListedHold;

    fn id(&self) -> Id {
        Id::derive(Kind::Hold, Some(self.hold.id), b"listed")
    }

    fn key_values(&self) -> Cow<'_, KeyValues> {
        Cow::Borrowed(&self.counter.key_values)
    }

    fn value(&self, key: &str) -> Option<ValueRef<'_>> {
        match fields::field(key) {
            None => self.counter.key_values.get(key),
            Some("amount") => Some(ValueRef::U64(self.hold.amount)),
            Some("owner") => self.hold.owner.as_deref().map(ValueRef::String),
            Some("ttl_ms") => Some(ValueRef::U64(self.hold.ttl_ms)),
            Some("expires_in_ms") => Some(ValueRef::U64(self.expires_in_ms())),
            Some(_) => None,
        }
    }

    fn view(&self) -> ListedHold {
        let Hold { amount, ttl_ms, ref owner, .. } = *self.hold;
        let (id, key_values) = (self.id(), self.counter.key_values.clone());
        ListedHold {
            id,
            key_values,
            amount,
            ttl_ms,
            expires_in_ms: self.expires_in_ms(),
            owner: owner.clone(),
            costs: self.hold.costs.clone(),
        }
    }
}
