//! Forward-auth: a check for nginx's `auth_request`, Caddy's `forward_auth` and Traefik's `forwardAuth`.
//!
//! The URL comes from the proxy's configuration. The headers come from the public, and any response may go there.

use axum::{
    body::Body,
    response::{IntoResponse as _, Response},
};
use http::{HeaderName, HeaderValue, Method, Request, StatusCode, Version, header};
use willow_api::{ErrorCode, Problem};

use super::{
    headers,
    parameters::{self, Parsed},
    with_request_id,
};
use crate::{
    access::{Allowed, LimitsCheck},
    caller::Caller,
    extract::{Extract, RequestContext},
    reply::{Failure, HandlerResult},
    routes::check::{self, Via},
};

/// The error code, for proxies that discard the body.
const WILLOW_ERROR: HeaderName = HeaderName::from_static("willow-error");

/// The request of a proxy. Its body is never read.
#[derive(Debug)]
pub(crate) struct Subrequest(Parsed, Caller);

impl Extract for Subrequest {
    async fn extract(context: &mut RequestContext) -> Result<Self, Failure> {
        let parsed = parameters::parse(context.head.uri.query().unwrap_or_default(), &context.head.headers)?;
        // The extractor of `Caller` would read `Idempotency-Key` and other headers of the public.
        Ok(Self(parsed, context.caller.clone()))
    }
}

/// Marks a response that refuses the public's request, although its status is not 429.
#[derive(Clone, Copy, Debug)]
struct Refusal;

/// A limit always gets 429 here, and [`Format::finish`] applies `_status`. So neither the metrics nor the audit log take it
/// for a denied permission.
pub(crate) async fn forward_auth(app: Allowed<LimitsCheck>, Subrequest(parsed, caller): Subrequest) -> HandlerResult {
    let (entries, request_id) = match parsed {
        Parsed::Check { entry, request_id } => (vec![entry], request_id),
        Parsed::BadHeader { name, expected } => {
            let detail = format!("the header {name} is missing, repeated or invalid; send it with {expected}");
            let mut response = Failure::from(Problem::new(ErrorCode::InvalidParameter, detail)).into_response();
            response.extensions_mut().insert(Refusal);
            return Ok(response);
        }
    };
    let caller = with_request_id(caller, &request_id, &entries);
    let reply = check::run(&app, entries, caller, Via::ForwardAuth).await?;
    let mut response = Response::default();
    if !reply.allowed {
        *response.status_mut() = StatusCode::TOO_MANY_REQUESTS;
        response.extensions_mut().insert(Problem::new(ErrorCode::LimitReached, "too many requests; retry later"));
    }
    let headers = headers::of(&reply, &headers::enforced(&reply)).into_iter();
    response.headers_mut().extend(headers.filter_map(|(name, text)| Some((name, HeaderValue::try_from(text).ok()?))));
    Ok(response)
}

/// The form of response that a proxy has asked for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Format {
    refuses_with_403: bool,
    is_head: bool,
    /// An HTTP/1 request declares a body, which the proxy may have dropped. Its next request would be taken for that body.
    ends_connection: bool,
}

impl Format {
    pub(crate) fn of<B>(request: &Request<B>) -> Self {
        let refuses_with_403 = request.uri().query().is_some_and(parameters::asks_for_403);
        let declares_body = request.headers().get(header::CONTENT_LENGTH).is_some_and(|length| length != "0")
            || request.headers().contains_key(header::TRANSFER_ENCODING);
        let ends_connection = declares_body && request.version() != Version::HTTP_2;
        Self { refuses_with_403, is_head: request.method() == Method::HEAD, ends_connection }
    }

    /// Prepares any response for the public, including those of admission control.
    pub(crate) fn finish(self, mut response: Response) -> Response {
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if self.ends_connection {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        let Some(problem) = response.extensions_mut().remove::<Problem>() else { return response };
        let (mut head, _) = response.into_parts();
        let is_refusal = head.status == StatusCode::TOO_MANY_REQUESTS || head.extensions.get::<Refusal>().is_some();
        if self.refuses_with_403 && is_refusal {
            head.status = StatusCode::FORBIDDEN;
        } else if self.refuses_with_403 && head.status == StatusCode::FORBIDDEN {
            head.status = StatusCode::UNAUTHORIZED;
            head.headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        head.headers.insert(WILLOW_ERROR, HeaderValue::from_static(problem.code.as_str()));
        head.headers.remove(header::CONTENT_LENGTH);
        // nginx never reads the body, and cannot reuse the connection if there is one.
        if self.is_head || self.refuses_with_403 && is_refusal {
            head.headers.remove(header::CONTENT_TYPE);
            return Response::from_parts(head, Body::empty());
        }
        head.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(willow_api::problem::CONTENT_TYPE));
        let problem = Problem { status: head.status.as_u16(), ..redacted(problem) };
        Response::from_parts(head, serde_json::to_vec(&problem).unwrap_or_default().into())
    }
}

/// Keeps only the details that were written for the public. Others may name spaces, nodes and key values.
fn redacted(problem: Problem) -> Problem {
    match problem.code {
        ErrorCode::InvalidParameter | ErrorCode::LimitReached => problem,
        code => Problem::new(code, "the gateway could not check its rate limits"),
    }
}
