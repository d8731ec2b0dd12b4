//! Which channels a pause selects.

use willow_model::{Id, KeyValues};
use willow_query::{Query, eval::pattern_matches};

use super::{channel::value_of, rows::Channel};

/// The part of a query that selects resources.
pub(crate) fn selection(query: Query) -> Query {
    let Query { filter, ids, key_count, matching, .. } = query;
    Query { filter, ids, key_count, matching, ..Query::default() }
}

/// Whether a query matches a channel, which may not exist yet.
pub(in crate::queue) fn holds(query: &Query, id: Id, key_values: &KeyValues, channel: Option<&Channel>) -> bool {
    query.ids.as_ref().is_none_or(|ids| ids.contains(&id))
        && query.key_count.is_none_or(|count| count.contains(key_values.user_len()))
        && query.matching.as_ref().is_none_or(|probe| pattern_matches(key_values, probe))
        && query.filter.matches(&|key: &str| value_of(key_values, channel, key))
}
