//! Connections beyond the connection limit. Operators must still learn the health of the server: Kubernetes kills
//! it if `/livez` does not respond. So a few such connections get one response each:
//!
//! ```text
//!  /livez, /readyz, /metrics ──► as always
//!  everything else ────────────► 503, with the limit
//! ```
//! They are shared like the others, so one address cannot take all of them.

use std::time::Duration;

use axum::response::{IntoResponse as _, Response};
use http::{HeaderValue, Request, Version, header};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;

use crate::{
    app::App,
    reply::Failure,
    router::METRICS,
    routes::table::{self, Endpoint},
};

/// How many there are at the same time. Further ones are closed at once.
pub(crate) const MAX_CONCURRENT: usize = 32;
/// How long each may last. Kubernetes does not wait longer for `/livez`.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);
/// How much of a request is read, so that its client can read the response.
const REQUEST_BYTES: usize = 1024 * 1024;

/// Whether the request asks how the server is.
pub(crate) fn is_served<B>(request: &Request<B>) -> bool {
    let endpoint = table::find(request.method(), request.uri().path());
    request.uri().path() == METRICS || endpoint.is_some_and(Endpoint::is_probe)
}

/// Responds that there are too many connections.
pub(crate) async fn refuse(app: &App, request: Request<Incoming>) -> Response {
    app.metrics.connections_refused.inc();
    let is_http2 = request.version() == Version::HTTP_2;
    // If we closed the socket before we have read the request, the client would get a reset instead of the response.
    let mut body = Limited::new(request.into_body(), REQUEST_BYTES);
    while let Some(Ok(_read)) = body.frame().await {}
    let mut response = Failure::from(app.too_many_connections()).into_response();
    if !is_http2 {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}
