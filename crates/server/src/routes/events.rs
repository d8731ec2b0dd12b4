//! Streams of events.

use http::HeaderMap;
use serde::Deserialize;

use crate::{
    access::{Allowed, Credentials, LocksRead, QueuesRead},
    extract::{Args, Named, Parameters},
    reply::HandlerResult,
    views::follow::{self, Items, Locks},
};

/// Query parameters of a stream of events.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, into_params(parameter_in = Query))]
pub(crate) struct StreamParams {
    /// Only what matches this query, in the text form of the query language. It can have only conditions, and only for key
    /// values. The default is everything.
    #[cfg_attr(test, param(example = "repo = \"willow\""))]
    query: String,
    /// The stream ends after this time, in ms. Continue it then. The default is no limit.
    #[cfg_attr(test, param(nullable = false, example = 1000))]
    timeout_ms: Option<u64>,
}

pub(crate) async fn follow_locks(
    app: Allowed<LocksRead>,
    Parameters(params): Parameters<StreamParams>,
    headers: HeaderMap,
    credentials: Credentials,
) -> HandlerResult {
    let query = follow::query(&params.query)?;
    follow::stream(Locks, (*app).clone(), (query, params.timeout_ms), (&headers, credentials)).await
}

pub(crate) async fn follow_items(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<StreamParams>,
    headers: HeaderMap,
    credentials: Credentials,
) -> HandlerResult {
    let query = follow::query(&params.query)?;
    follow::stream(Items(queue), (*app).clone(), (query, params.timeout_ms), (&headers, credentials)).await
}
