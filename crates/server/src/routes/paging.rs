//! Responses with one page of a query.

use axum::response::Response;
use serde::Serialize;
use willow_api::{KeyValues, Page};
use willow_core::Listing;

use crate::{convert, reply::json};

/// One page. `is_restricted` says whether there may be resources that the caller must not see.
pub(super) fn page<V, T: Serialize>(is_restricted: bool, listing: Listing<V>, item: impl FnMut(V) -> T) -> Response {
    json(&convert::page(is_restricted, listing, item))
}

/// One page of a query that may have meant values of another type.
pub(super) fn page_with_hint<V, T: Serialize>(
    is_restricted: bool,
    listing: Listing<V>,
    other_values: Option<KeyValues>,
    item: impl FnMut(V) -> T,
) -> Response {
    json(&Page { other_values, ..convert::page(is_restricted, listing, item) })
}
