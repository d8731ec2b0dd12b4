//! Hints for a query that matches nothing.

use willow_api::Consistency;
use willow_core::queue::FindUnknownKeys;

use crate::space::InSpace;

/// The keys of a query that no channel has. This is only a hint, so it may be out of date. `None` if the channels cannot be read.
pub(super) async fn unknown_keys(app: &InSpace, search: Option<FindUnknownKeys>) -> Option<Vec<String>> {
    let Some(search) = search.filter(|search| search.query.keys().next().is_some()) else { return Some(Vec::new()) };
    let keys = app.read(search, Consistency::Stale).await.ok()?;
    Some(keys.iter().map(|key| key.as_str().to_owned()).collect())
}
