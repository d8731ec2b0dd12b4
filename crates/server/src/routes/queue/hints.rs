//! Hints for a query that matches nothing.

use willow_api::Consistency;
use willow_core::queue::FindUnknownKeys;

use crate::space::InSpace;

/// The keys of a query that no channel has. This is only a hint, so it may be out of date, and an error does not
/// matter.
pub(super) async fn unknown_keys(app: &InSpace, search: Option<FindUnknownKeys>) -> Vec<String> {
    let Some(search) = search.filter(|search| search.query.keys().next().is_some()) else { return Vec::new() };
    let keys = app.read(search, Consistency::Stale).await.unwrap_or_default();
    keys.iter().map(|key| key.as_str().to_owned()).collect()
}
