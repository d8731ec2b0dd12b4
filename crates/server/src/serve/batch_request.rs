//! Calls that come inside of another one. Each passes the same checks as a request of its own.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Uri, header};
use willow_api::{ErrorCode, Problem, calls::InnerCall};

use super::{admit::Admit, admitted::Admitted};
use crate::{
    caller::Answers,
    extract::{Call, FromCall, IDEMPOTENCY_KEY, RawBody, WILLOW_CLIENT},
    reply::Failure,
    space::SpaceName,
};

/// A request that has calls inside.
#[derive(Debug)]
pub(crate) struct Carrier {
    admit: Admit,
    space: Option<SpaceName>,
    /// What all calls get from it.
    headers: HeaderMap,
    /// The caller has what the calls were given only when the answer to the whole request is written.
    answers: Answers,
}

impl FromCall for Carrier {
    async fn from_call(call: &mut Call) -> Result<Self, Failure> {
        let admit = call.head.extensions.remove().ok_or_else(|| Failure::unexpected(&"a call that carries none"))?;
        let mut headers = HeaderMap::with_capacity(5);
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        for name in [header::AUTHORIZATION, WILLOW_CLIENT] {
            headers.extend(call.head.headers.get_all(&name).iter().map(|value| (name.clone(), value.clone())));
        }
        Ok(Self { admit, space: call.space.clone(), headers, answers: call.caller.answers.clone() })
    }
}

impl Carrier {
    /// Begins to serve one of the calls.
    pub(crate) fn begin(&self, call: InnerCall) -> Result<Admitted, Failure> {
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
            request.headers_mut().insert("traceparent", trace);
        }
        Ok(self.admit.inside(request, self.answers.clone()))
    }
}
