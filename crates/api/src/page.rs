//! Queries, and pages of results.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    keys::{IdSchema, KeyValues, KeyValuesSchema, Value},
    order::{OrderBy, RoundRobin},
};

pub use willow_query::Query;

/// How fresh a response must be. Every read has the query parameter `consistency`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Consistency {
    /// The response includes every change that was acknowledged before the request.
    #[default]
    Linearizable,
    /// The response may be out of date. The node responds from its local state.
    Stale,
}

/// A page of results.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Page<T> {
    /// The results, in the order of the query.
    pub items: Vec<T>,
    /// Send this token with the same query to get the next page. It is absent only on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub next_page_token: Option<String>,
    /// How many resources match in total, if the query has `count`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub count: Option<Count>,
    /// How the query was answered, if the query has `explain`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub plan: Option<Plan>,
    /// Keys in the query that none of the searched resources has. Check their spelling. For a field such as `state`, write
    /// `_willow_state`. At most 8 keys of a query are checked. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown_keys: Vec<String>,
    /// If nothing matches: values in the query that something has with another type. Here, they have that type. Absent if there are
    /// none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<KeyValuesSchema>))]
    pub other_values: Option<KeyValues>,
    /// Whether you may see only some of the resources, so that there may be others. Absent if you may see all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restricted: bool,
    /// In a page of buckets or counters: how many isolated queues were unreachable, so that theirs are missing. Absent if
    /// there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub missing_queues: Option<u64>,
}

/// How a query was answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "access": "walk", "driver": "value of os", "estimated_rows": 12, "actual_rows": 12, "estimated_matches": 12,
    "found": 12, "budget_spent": false, "conditions": [{"index": "value of os", "rows": 12, "exact": true}]
})))]
pub struct Plan {
    /// How the results were found.
    pub access: Access,
    /// The index that was used to find the rows.
    pub driver: String,
    /// How many rows were expected to be examined.
    pub estimated_rows: u64,
    /// How many rows were examined.
    pub actual_rows: u64,
    /// How many matches there should be in total, according to the indexes.
    pub estimated_matches: u64,
    /// How many matches were found for this page.
    pub found: u64,
    /// Whether the page is short because its search took too much work.
    pub budget_spent: bool,
    /// The conditions of the query, each with the number of its rows.
    pub conditions: Vec<Condition>,
}

/// Ways to find results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Access {
    /// An index was read in the order of the query.
    Walk,
    /// All candidates were collected, tested and sorted.
    Sort,
    /// First as with `walk`. Then the rest was sorted, because this found too little or because many values were equal.
    WalkThenSort,
    /// Rows were chosen at random.
    Sample,
}

/// A condition of a query, and how many rows meet it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Condition {
    /// The index that was asked.
    pub index: String,
    /// How many rows meet the condition.
    pub rows: u64,
    /// Whether the number is exact, or an estimate.
    pub exact: bool,
}

/// How many resources match a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Count {
    /// The number.
    pub total: u64,
    /// False if counting would have taken too much work. Then `total` is an estimate.
    pub exact: bool,
}

/// A query in a request. A client makes it from a checked query. A server reads it as JSON, and checks it later, so
/// that it can report faults as [`willow_query::Error`]s with their place.
#[derive(Clone, Debug)]
pub enum QueryInput {
    /// Well-formed.
    Checked(Box<Query>),
    /// As it came in the JSON.
    Raw(willow_model::json::Json),
}

impl QueryInput {
    /// The query, checked.
    ///
    /// # Errors
    /// What is wrong with it, and where.
    pub fn check(&self) -> Result<Query, willow_query::Error> {
        match self {
            Self::Checked(query) => Ok((**query).clone()),
            Self::Raw(json) => Query::from_json_tree(json),
        }
    }
}

impl Default for QueryInput {
    fn default() -> Self {
        Self::Checked(Box::default())
    }
}

impl From<Query> for QueryInput {
    fn from(query: Query) -> Self {
        Self::Checked(Box::new(query))
    }
}

impl std::str::FromStr for QueryInput {
    type Err = <Query as std::str::FromStr>::Err;

    /// Parses a query such as `os = "linux"`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse::<Query>().map(Self::from)
    }
}

impl Serialize for QueryInput {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Checked(query) => query.serialize(serializer),
            Self::Raw(json) => json.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for QueryInput {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        willow_model::json::Json::deserialize(deserializer).map(Self::Raw)
    }
}

/// Two raw queries are equal if their JSON is.
impl PartialEq for QueryInput {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Checked(a), Self::Checked(b)) => a == b,
            (Self::Raw(a), Self::Raw(b)) => a == b,
            (Self::Checked(_), Self::Raw(_)) | (Self::Raw(_), Self::Checked(_)) => {
                serde_json::to_value(self).ok() == serde_json::to_value(other).ok()
            }
        }
    }
}

/// What to find, in which order, and how much of it. All fields are optional. A result must meet all conditions that
/// you give.
///
/// This type is only for the API document. The code uses [`Query`].
#[derive(Debug)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(as = Query, example = json!({
    "where": {"os": {"eq": "linux"}, "cpu": {"gte": 4}}, "order_by": [{"key": "cpu", "direction": "desc"}],
    "limit": 100, "count": true
})))]
#[cfg_attr(feature = "schema", serde(deny_unknown_fields))]
#[expect(dead_code, reason = "only its schema is used")]
pub struct QuerySchema {
    /// Tests for the values of keys. All of them must be true. `_willow_<field>` stands for a field of the response,
    /// such as `_willow_state` for the state of an item.
    r#where: Option<BTreeMap<String, OpSchema>>,
    /// All of these must be true.
    and: Option<Vec<FilterSchema>>,
    /// At least one of these must be true.
    or: Option<Vec<FilterSchema>>,
    /// This must be false.
    not: Option<FilterSchema>,
    /// Only resources with these ids. At most 1000.
    #[cfg_attr(feature = "schema", schema(max_items = 1000))]
    ids: Option<Vec<IdSchema>>,
    /// How many pairs the key values may have. Reserved pairs, whose keys start with `_`, are not counted.
    key_count: Option<KeyCountSchema>,
    /// Only rules and overrides that apply to these key values.
    matching: Option<KeyValuesSchema>,
    /// The order: at most 8 keys. The id decides between equals.
    #[cfg_attr(feature = "schema", schema(max_items = 8))]
    order_by: Option<Vec<OrderBy>>,
    /// The maximum number of results on a page. The default is 100, and the maximum is 1000. A larger number counts as
    /// 1000.
    #[cfg_attr(feature = "schema", schema(minimum = 1))]
    limit: Option<u32>,
    /// The `next_page_token` of the previous page. The rest of the query must be the same.
    page_token: Option<String>,
    /// Picks some of the matches, instead of `order_by` and `page_token`. `"random"` picks up to `limit` of them, all
    /// with the same chance. `{"round_robin": {"cursor": …}}` picks the next one, or the next `limit` if the
    /// query has a limit.
    pick: Option<PickSchema>,
    /// Whether to count all matches.
    count: Option<bool>,
    /// Whether to say how the query was answered.
    explain: Option<bool>,
}

/// A part of a filter. All its fields must be true.
#[derive(Debug)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(as = Filter, example = json!({"where": {"zone": {"in": ["a", "b"]}}})))]
#[cfg_attr(feature = "schema", serde(deny_unknown_fields))]
#[expect(dead_code, reason = "only its schema is used")]
pub struct FilterSchema {
    /// Tests for the values of keys. All of them must be true.
    r#where: Option<BTreeMap<String, OpSchema>>,
    /// All of these must be true.
    #[cfg_attr(feature = "schema", schema(no_recursion))]
    and: Option<Vec<Self>>,
    /// At least one of these must be true.
    #[cfg_attr(feature = "schema", schema(no_recursion))]
    or: Option<Vec<Self>>,
    /// This must be false.
    #[cfg_attr(feature = "schema", schema(no_recursion))]
    not: Option<Box<Self>>,
}

/// Tests for the value of one key. All of them must be true.
#[derive(Debug)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(as = Tests, example = json!({"gte": 4, "types": ["u8", "i64"]})))]
#[cfg_attr(feature = "schema", serde(deny_unknown_fields))]
#[expect(dead_code, reason = "only its schema is used")]
pub struct OpSchema {
    /// The value is equal. Numbers are equal if their mathematical values are: `4` equals `{"u8": 4}`.
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    eq: Option<Value>,
    /// The key exists, and its value is not equal.
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    ne: Option<Value>,
    /// The value is of the same class, and less.
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    lt: Option<Value>,
    /// The value is of the same class, and less or equal.
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    lte: Option<Value>,
    /// The value is of the same class, and greater.
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    gt: Option<Value>,
    /// The value is of the same class, and greater or equal.
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    gte: Option<Value>,
    /// The value is equal to one of these.
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    r#in: Option<Vec<Value>>,
    /// The value is a string that starts with this.
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    prefix: Option<String>,
    /// `true` if the key must exist, `false` if it must not.
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    exists: Option<bool>,
    /// `true` if the value must be the wildcard `any` itself, `false` if it must not.
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    is_any: Option<bool>,
    /// The value has one of these types.
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    types: Option<Vec<TypeSchema>>,
}

/// A type of values.
#[derive(Debug)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(as = ValueType, rename_all = "lowercase"))]
#[allow(missing_docs, reason = "their names say it")]
pub enum TypeSchema {
    Bool,
    U8,
    U16,
    U32,
    U64,
    I8,
    I16,
    I32,
    I64,
    F32,
    F64,
    String,
    Any,
}

/// How many pairs the key values may have. Give `min`, `max` or both.
#[derive(Debug)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(as = KeyCount, example = json!({"min": 1, "max": 3})))]
#[cfg_attr(feature = "schema", serde(deny_unknown_fields))]
#[expect(dead_code, reason = "only its schema is used")]
pub struct KeyCountSchema {
    /// At least this many.
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    min: Option<u32>,
    /// At most this many.
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    max: Option<u32>,
}

/// How to pick.
#[derive(Debug)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(as = Pick, rename_all = "snake_case"))]
pub enum PickSchema {
    /// At random. All matches have the same chance.
    Random,
    /// One after the other. The cursor remembers the last one.
    RoundRobin(RoundRobin),
}
