//! Queries: what to match, in which order, and how many results to return.
//!
//! [`crate::json`] describes the JSON form. Binary formats, such as the log, store a query field by field, so the JSON
//! form can grow without changing the log.

use serde::{Deserialize, Serialize};
pub use willow_model::words::{Direction, Missing};
use willow_model::{Id, Key, KeyValues, Value, ValueType, limits};

use crate::Error;

/// One query over locks, rules, overrides, counters, queues, channels or items.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    /// The condition. [`Filter::all`] matches everything.
    pub filter: Filter,
    /// Only these ids. Order and duplicates do not matter.
    pub ids: Option<Vec<Id>>,
    /// Bounds on the number of user pairs.
    pub key_count: Option<KeyCount>,
    /// Reverse match: only stored patterns that match these key values. Every pair of the pattern must be here, or be
    /// `any`.
    pub matching: Option<KeyValues>,
    /// The order of results. Equal ones are ordered by id.
    pub order_by: Vec<OrderBy>,
    /// Most results on a page. After the check, from 1 to [`limits::PAGE_LIMIT`].
    pub limit: u32,
    /// Whether the query names a limit that equals the default. See [`Query::set_limit`].
    pub asks_default_limit: bool,
    /// Where the previous page ended.
    pub page_token: Option<String>,
    /// Picks results instead of ordering them and returning pages.
    pub pick: Option<Pick>,
    /// Whether to count all matches.
    pub count: bool,
    /// Whether to return the plan.
    pub explain: bool,
}

/// A condition on a document's pairs.
///
/// The constructors keep filters in a normal form: no `And` directly in an `And`, no `Or` in an `Or`, and at least two
/// parts in each. The only exception is the empty `And`, which is [`Filter::all`]. So a condition has the same form
/// whether it was written in JSON or as text. [`limits`] bound its size.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Filter {
    /// All parts hold.
    And(Vec<Self>),
    /// At least one part holds.
    Or(Vec<Self>),
    /// The part does not hold. This includes documents without the key.
    Not(Box<Self>),
    /// Tests the value of one key.
    Term {
        /// The key, or `metadata.<key>`.
        key: Key,
        /// The test.
        op: Op,
    },
}

/// A test of one key's value. [`crate::eval`] defines the exact meaning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// Equal in class and mathematical value: `eq 4` holds for `4:u8`.
    Eq(Value),
    /// The key exists, but its value is not equal.
    Ne(Value),
    /// Less, and of the same class.
    Lt(Value),
    /// Less or equal, and of the same class.
    Lte(Value),
    /// Greater, and of the same class.
    Gt(Value),
    /// Greater or equal, and of the same class.
    Gte(Value),
    /// Equal to one of these values.
    In(Vec<Value>),
    /// A string that starts with this text.
    Prefix(Box<str>),
    /// Whether the key is present.
    Exists(bool),
    /// The value is the wildcard itself.
    IsAny,
    /// The value has one of these types.
    Types(TypeSet),
}

/// A non-empty set of value types.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "u16", into = "u16")]
pub struct TypeSet(u16);

/// Bounds on the number of user pairs. After the check, at least one is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyCount {
    /// At least this many.
    pub min: Option<u32>,
    /// At most this many.
    pub max: Option<u32>,
}

/// One key to order by, in the total order of values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderBy {
    pub key: Key,
    /// Ascending or descending.
    pub direction: Direction,
    /// The position of documents without the key.
    pub missing: Missing,
}

/// How to pick results without order and pages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pick {
    /// At random. Every match has the same chance.
    Random,
    /// The next match after a cursor, or the next ones if the query has a limit. The cursor is in the replicated state.
    /// After the last match, the first one follows.
    RoundRobin {
        /// The cursor's name.
        cursor: Box<str>,
    },
}

impl Default for Query {
    fn default() -> Self {
        Self {
            filter: Filter::all(),
            ids: None,
            key_count: None,
            matching: None,
            order_by: Vec::new(),
            limit: limits::PAGE_LIMIT_DEFAULT,
            asks_default_limit: false,
            page_token: None,
            pick: None,
            count: false,
            explain: false,
        }
    }
}

impl Query {
    /// All matches of `filter`, ordered by id.
    #[must_use]
    pub fn of(filter: Filter) -> Self {
        Self { filter, ..Self::default() }
    }

    /// The keys that the query tests or orders by, with duplicates.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        let mut keys = Vec::new();
        self.filter.add_keys(&mut keys);
        keys.into_iter().chain(self.order_by.iter().map(|order| &order.key))
    }

    /// The limit, forced into the allowed range.
    #[must_use]
    pub fn page_limit(&self) -> usize {
        self.limit.clamp(1, limits::PAGE_LIMIT) as usize
    }

    /// Sets the limit. Only this can ask for exactly [`limits::PAGE_LIMIT_DEFAULT`], which differs from no limit in a round robin and
    /// in a bulk operation.
    pub fn set_limit(&mut self, limit: u32) {
        self.limit = limit;
        self.asks_default_limit = limit == limits::PAGE_LIMIT_DEFAULT;
    }

    /// The limit, unless the query leaves it out.
    #[must_use]
    pub fn explicit_limit(&self) -> Option<u32> {
        (self.asks_default_limit || self.limit != limits::PAGE_LIMIT_DEFAULT).then_some(self.limit)
    }

    /// The query with only its conditions: it has the same matches, ordered by id.
    #[must_use]
    pub fn conditions(&self) -> Self {
        let Self { filter, ids, key_count, matching, .. } = self.clone();
        Self { filter, ids, key_count, matching, ..Self::default() }
    }
}

impl Filter {
    /// The filter that matches everything.
    #[must_use]
    pub const fn all() -> Self {
        Self::And(Vec::new())
    }

    /// Whether the filter matches everything.
    #[must_use]
    pub fn is_all(&self) -> bool {
        matches!(self, Self::And(parts) if parts.is_empty())
    }

    fn add_keys<'a>(&'a self, keys: &mut Vec<&'a Key>) {
        match self {
            Self::And(parts) | Self::Or(parts) => parts.iter().for_each(|part| part.add_keys(keys)),
            Self::Not(part) => part.add_keys(keys),
            Self::Term { key, .. } => keys.push(key),
        }
    }

    /// A test of one key.
    #[must_use]
    pub const fn term(key: Key, op: Op) -> Self {
        Self::Term { key, op }
    }

    /// A filter for which all `parts` must hold. Merges nested `And`s. A single part is returned as it is.
    #[must_use]
    pub fn and(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut flat = Vec::new();
        for part in parts {
            match part {
                Self::And(inner) => flat.extend(inner),
                other => flat.push(other),
            }
        }
        if flat.len() == 1 { flat.swap_remove(0) } else { Self::And(flat) }
    }

    /// A filter for which one of `parts` must hold. Merges nested `Or`s. A single part is returned as it is.
    #[must_use]
    pub fn or(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut flat = Vec::new();
        for part in parts {
            match part {
                Self::Or(inner) => flat.extend(inner),
                other => flat.push(other),
            }
        }
        if flat.len() == 1 { flat.swap_remove(0) } else { Self::Or(flat) }
    }

    /// The opposite of a filter.
    #[must_use]
    #[expect(clippy::should_implement_trait, reason = "a constructor beside `and` and `or`")]
    pub fn not(part: Self) -> Self {
        Self::Not(Box::new(part))
    }
}

impl TypeSet {
    /// All types.
    const ALL: u16 = (1 << ValueType::ALL.len()) - 1;

    /// A set of these types. `None` if there are none.
    #[must_use]
    pub fn new(types: impl IntoIterator<Item = ValueType>) -> Option<Self> {
        let bits = types.into_iter().fold(0, |bits, value_type| bits | 1 << value_type as u8);
        Self::try_from(bits).ok()
    }

    /// Whether the set contains the type.
    #[must_use]
    pub const fn contains(self, value_type: ValueType) -> bool {
        self.0 & 1 << value_type as u8 != 0
    }

    /// The types, in order.
    pub fn iter(self) -> impl Iterator<Item = ValueType> {
        ValueType::ALL.into_iter().filter(move |value_type| self.contains(*value_type))
    }
}

impl TryFrom<u16> for TypeSet {
    type Error = Error;

    fn try_from(bits: u16) -> Result<Self, Error> {
        if bits == 0 || bits & !Self::ALL != 0 {
            return Err(Error::new("types", "name at least one type"));
        }
        Ok(Self(bits))
    }
}

impl From<TypeSet> for u16 {
    fn from(types: TypeSet) -> Self {
        types.0
    }
}
