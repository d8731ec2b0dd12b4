//! Calls that come inside of another one. Each passes the same checks as a request of its own.

use axum::response::Response;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Uri, header};
use serde::Deserialize;
use willow_api::{ErrorCode, Problem, calls::InnerCall, item::RawJson};

use super::Admit;
use crate::{
    backend::BoxFuture,
    caller::Receipts,
    extract::{IDEMPOTENCY_KEY, RawBody, StartCall, WILLOW_CLIENT},
    reply::Failure,
    routes::table,
    space::SpaceName,
    trace_context::TRACEPARENT,
};

/// What the calls of a batch inherit from its request.
#[derive(Debug)]
pub(super) struct Batch {
    admit: Admit,
    space: Option<SpaceName>,
    headers: HeaderMap,
    /// The client has what the calls were granted only when the response to the whole batch is written.
    receipts: Receipts,
}

impl Batch {
    pub(super) fn new(admit: Admit, space: Option<SpaceName>, outer: &HeaderMap, receipts: Receipts) -> Self {
        let mut headers = HeaderMap::with_capacity(5);
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        for name in [header::AUTHORIZATION, WILLOW_CLIENT, TRACEPARENT] {
            headers.extend(outer.get_all(&name).iter().map(|value| (name.clone(), value.clone())));
        }
        Self { admit, space, headers, receipts }
    }
}

impl StartCall for Batch {
    fn start(&self, call: InnerCall) -> Result<BoxFuture<'static, Response>, Failure> {
        check(&call)?;
        let InnerCall { path, body, request_id, traceparent } = call;
        let invalid = |detail: &str| Failure::from(Problem::new(ErrorCode::InvalidField, detail).at("calls"));
        let path = if let Some(space) = &self.space { format!("/v1/spaces/{space}{path}") } else { path };
        // With a query or a fragment, it would be another path than the one that was checked.
        let uri = Some(path).filter(|path| !path.contains(['?', '#'])).and_then(|path| Uri::try_from(path).ok());
        let uri = uri.ok_or_else(|| invalid("the path has characters that no path can have; percent-encode them"))?;
        let body = body.map_or_else(Bytes::new, |body| String::from(Box::<str>::from(body.0)).into());
        let mut request = Request::new(RawBody::Whole(body));
        (*request.method_mut(), *request.uri_mut(), *request.headers_mut()) = (Method::POST, uri, self.headers.clone());
        if let Some(id) = request_id {
            let id =
                HeaderValue::try_from(id).map_err(|_| invalid("a request_id has only visible ASCII characters"))?;
            request.headers_mut().insert(IDEMPOTENCY_KEY, id);
        }
        // A trace that cannot be read is ignored, as in a header.
        if let Some(Ok(trace)) = traceparent.map(HeaderValue::try_from) {
            request.headers_mut().insert(TRACEPARENT, trace);
        }
        Ok(Box::pin(self.admit.inside(request, self.receipts.clone())))
    }
}

/// Refuses a call that would hold up the others.
fn check(call: &InnerCall) -> Result<(), Failure> {
    #[derive(Deserialize)]
    struct Waits {
        wait_ms: u64,
    }
    let waits = |body: &RawJson| serde_json::from_str(body.get()).is_ok_and(|Waits { wait_ms }| wait_ms > 0);
    let detail = match table::find(&Method::POST, &call.path) {
        None => "the API has no POST call with this path; give a path such as /v1/locks, without a space",
        Some(endpoint) if !endpoint.signature.is_in_space => "this call is about the whole server; send it alone",
        Some(endpoint) if !endpoint.is_allowed_in_batch() => "this call could hold up the others; send it alone",
        Some(_) if call.body.as_ref().is_some_and(waits) => "a call that waits would hold up the others; send it alone",
        Some(_) => return Ok(()),
    };
    Err(Problem::new(ErrorCode::InvalidField, detail).at("calls").into())
}
