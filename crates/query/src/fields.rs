//! Queries that look at fields. No index has fields. So an index finds the resources that may match, and the rest of the
//! query is tested for each of them.
//!
//! ```text
//!  @attempts > 3 and repo = "willow" and (@age_ms > 9 or os = "mac")
//!     keys: repo = "willow"               holds for every match, and maybe for other resources
//!     rest: @attempts > 3 and (@age_ms > 9 or os = "mac")
//! ```

use willow_model::fields::{Fields, Takes, field};

use crate::Error;
use crate::ast::{Filter, Missing, Op, Pick, Query};

/// A query, divided into what an index can answer and what it cannot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Divided {
    /// The query without fields. It matches at least the same resources.
    pub keys: Query,
    /// The parts of the filter that look at fields.
    pub rest: Filter,
}

impl Query {
    /// The fields that the query tests or orders by, with duplicates.
    pub fn fields(&self) -> impl Iterator<Item = &str> {
        self.keys().filter_map(|key| field(key))
    }

    /// Whether the order looks at fields.
    #[must_use]
    pub fn is_ordered_by_fields(&self) -> bool {
        self.order_by.iter().any(|order| field(&order.key).is_some())
    }

    /// Checks that the resources have the fields that the query names, and that these can have the values.
    ///
    /// # Errors
    /// If they do not have one of them, if a field never has such a value, or if the query picks by round robin.
    pub fn check_fields(&self, fields: &Fields) -> Result<(), Error> {
        if let Some(unknown) = self.fields().find(|name| fields.get(name).is_none()) {
            let is_tested = Self::of(self.filter.clone()).fields().any(|name| name == unknown);
            return Err(Error::new(if is_tested { "where" } else { "order_by" }, no_field(unknown, fields)));
        }
        self.filter.check_values(fields)?;
        match (&self.pick, self.fields().next()) {
            (Some(Pick::RoundRobin { .. }), Some(name)) => {
                let reason = format!("a round robin can only test keys, not @{name}; use `pick random` or `order by`");
                Err(Error::new("pick", reason))
            }
            _ => Ok(()),
        }
    }

    /// Divides the query into what an index can answer and what it cannot.
    #[must_use]
    pub fn divide(&self) -> Divided {
        let mut keys = self.clone();
        let (ordered_by_fields, order_by) = keys.order_by.into_iter().partition(|order| field(&order.key).is_some());
        keys.order_by = order_by;
        let parts = match keys.filter {
            Filter::And(parts) => parts,
            part => vec![part],
        };
        let (mut rest, mut indexed): (Vec<_>, Vec<_>) = parts.into_iter().partition(Filter::has_fields);
        indexed.extend(rest.iter().map(Filter::without_fields));
        keys.filter = Filter::and(indexed);
        // Resources that the order excludes do not match.
        let excluding = ordered_by_fields.into_iter().filter(|order| order.missing == Missing::Exclude);
        rest.extend(excluding.map(|order| Filter::term(order.key, Op::Exists(true))));
        Divided { keys, rest: Filter::and(rest) }
    }
}

fn no_field(unknown: &str, Fields { of, all }: &Fields) -> String {
    if all.is_empty() {
        return format!("@{unknown} does not work here: {of} can only use keys");
    }
    let names: Vec<&str> = all.iter().map(|(name, _)| *name).collect();
    format!("{of} have no field @{unknown}; their fields are @{}", names.join(", @"))
}

impl Filter {
    /// Checks that fields are compared with values that they can have. Otherwise, the query would find nothing, and
    /// the user would not know why.
    fn check_values(&self, fields: &Fields) -> Result<(), Error> {
        let (key, op) = match self {
            Self::And(parts) | Self::Or(parts) => return parts.iter().try_for_each(|part| part.check_values(fields)),
            Self::Not(part) => return part.check_values(fields),
            Self::Term { key, op } => (key, op),
        };
        let Some((name, takes)) = field(key).and_then(|name| Some((name, fields.get(name)?))) else { return Ok(()) };
        let wrong = match op {
            Op::Eq(value) | Op::Ne(value) => Some(value).filter(|value| !takes.has(value.as_ref())),
            Op::In(values) => values.iter().find(|value| !takes.has(value.as_ref())),
            // A text can also be compared with one that the field never has.
            Op::Lt(value) | Op::Lte(value) | Op::Gt(value) | Op::Gte(value) => {
                let is_text = matches!(takes, Takes::OneOf(_)) && value.as_ref().as_str().is_some();
                Some(value).filter(|value| !is_text && !takes.has(value.as_ref()))
            }
            Op::Prefix(_) | Op::Exists(_) | Op::IsAny | Op::Types(_) => None,
        };
        let is_wrong = |value| Err(Error::new("where", format!("@{name} takes {takes}, not {value}")));
        wrong.map_or(Ok(()), is_wrong)
    }

    /// The additional cost of a test, in units of reading a row. It grows with the number of values that are compared.
    #[must_use]
    pub fn rows_per_test(&self) -> usize {
        self.compared_values() / 4
    }

    fn compared_values(&self) -> usize {
        match self {
            Self::And(parts) | Self::Or(parts) => parts.iter().map(Self::compared_values).sum(),
            Self::Not(part) => part.compared_values(),
            Self::Term { op: Op::In(values), .. } => values.len(),
            Self::Term { .. } => 1,
        }
    }

    fn has_fields(&self) -> bool {
        match self {
            Self::And(parts) | Self::Or(parts) => parts.iter().any(Self::has_fields),
            Self::Not(part) => part.has_fields(),
            Self::Term { key, .. } => field(key).is_some(),
        }
    }

    /// A condition without fields that holds wherever this one does.
    fn without_fields(&self) -> Self {
        self.assume(true).unwrap_or_else(|holds| if holds { Self::all() } else { Self::not(Self::all()) })
    }

    /// The same condition if all tests of fields had this result. `Err` if then nothing else matters.
    fn assume(&self, result: bool) -> Result<Self, bool> {
        match self {
            Self::And(parts) => assume_parts(parts, result, true).map(Self::and),
            Self::Or(parts) => assume_parts(parts, result, false).map(Self::or),
            // What holds least often inside holds most often outside.
            Self::Not(part) => part.assume(!result).map(Self::not).map_err(|holds| !holds),
            Self::Term { key, .. } if field(key).is_some() => Err(result),
            Self::Term { .. } => Ok(self.clone()),
        }
    }
}

/// `neutral` is the result of a part that does not matter: true in an `and`, false in an `or`.
fn assume_parts(parts: &[Filter], result: bool, neutral: bool) -> Result<Vec<Filter>, bool> {
    let mut kept = Vec::new();
    for part in parts {
        match part.assume(result) {
            Ok(part) => kept.push(part),
            Err(holds) if holds == neutral => {}
            Err(holds) => return Err(holds),
        }
    }
    if kept.is_empty() { Err(neutral) } else { Ok(kept) }
}
