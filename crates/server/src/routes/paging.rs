//! Responses with one page of a query.

use axum::response::Response;
use serde::{Serialize, de::DeserializeOwned};
use willow_api::{Id, KeyValues, Page};
use willow_core::{Listing, Refusal};
use willow_query::{PageTokens, Position, Query};

use crate::{
    convert::{self, refusal},
    reply::{Failure, json},
};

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

/// Page tokens of a list that takes no query. A token contains the last name or number that the caller has seen, and says to
/// which list it belongs. A forged one gains nothing, so they need no secret.
pub(super) struct ListTokens(PageTokens<'static>);

impl ListTokens {
    /// `list` names the list, with everything that selects its entries.
    pub(super) fn new(list: &impl Serialize) -> Self {
        let scope = serde_json::to_vec(list).expect("a list is named by texts and numbers");
        Self(PageTokens::new(&[0; 32], &scope, &Query::default()))
    }

    /// The token of the page after `last`.
    pub(super) fn seal(&self, last: &impl Serialize) -> String {
        self.0.seal_with(&Position { values: Vec::new(), id: Id::from_u128(0) }, last)
    }

    /// Where the previous page ended. `None` on the first page.
    pub(super) fn open<T: DeserializeOwned>(&self, token: Option<&str>) -> Result<Option<T>, Failure> {
        let opened = token.map(|token| self.0.open_with(token).map(|(_, last)| last)).transpose();
        opened.map_err(|error| refusal::problem(Refusal::PageToken(error)).into())
    }
}
