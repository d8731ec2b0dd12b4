//! A hint for those whose query finds nothing: something has the same text as a value of another type, such as `"123"` for 123.

use willow_api::Consistency;
use willow_core::{
    Listing,
    queue::{FindUnknownKeys, QueryChannels},
};
use willow_model::KeyValues;
use willow_query::{
    Query,
    other_type::{Search, other},
};

use crate::space::InSpace;

/// The values that something has with another type. `find` returns the key values of the first match.
pub(crate) async fn find<V>(
    query: &Query,
    listing: &Listing<V>,
    find: impl AsyncFnOnce(Query) -> Option<KeyValues>,
) -> Option<KeyValues> {
    if listing.items.is_empty() && query.page_token.is_none() { look(query, find).await } else { None }
}

async fn look(query: &Query, find: impl AsyncFnOnce(Query) -> Option<KeyValues>) -> Option<KeyValues> {
    let search = Search::of(query, |value| other(value).into_iter().collect())?;
    let found = find(search.query.clone()).await?;
    search.found(&found)
}

/// The same for a worker that has got nothing.
pub(crate) async fn of_channels(app: &InSpace, of: &FindUnknownKeys) -> Option<KeyValues> {
    let find = async |query| {
        let read = QueryChannels { queue: of.queue.clone(), query };
        Some(app.read(read, Consistency::Stale).await.ok()?.items.pop()?.key_values)
    };
    look(&of.query, find).await
}
