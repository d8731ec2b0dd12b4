//! Query parameters and headers.

use std::time::Duration;

use axum::extract::Query;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use serde::{Deserialize, Deserializer, de::DeserializeOwned};
use willow_api::{ErrorCode, Problem, Revision};
use willow_core::RequestId;

use super::{Extract, RequestContext};
use crate::{auth::Principal, caller::Caller, convert::invalid, reply::Failure};

/// Query parameters of the URL.
#[derive(Debug)]
pub(crate) struct Parameters<T>(pub(crate) T);

impl<T: DeserializeOwned + Send> Extract for Parameters<T> {
    async fn extract(context: &mut RequestContext) -> Result<Self, Failure> {
        context.has_read_parameters = true;
        match Query::<T>::try_from_uri(&context.head.uri) {
            Ok(Query(value)) => Ok(Self(value)),
            Err(rejection) => Err(bad_query_string(&rejection.body_text()).into()),
        }
    }
}

/// Refuses query parameters if a call has none. If we ignored them, the client would not notice a `request_id` or
/// `wait_ms` that belongs into the body. The last extractor of a call does this.
pub(super) fn refuse_unread(context: &RequestContext) -> Result<(), Failure> {
    let query = context.head.uri.query().unwrap_or_default();
    if query.is_empty() || context.has_read_parameters {
        return Ok(());
    }
    let name = query.split(['=', '&']).next().unwrap_or_default();
    let detail = "this endpoint has no query parameters; put the fields into the body";
    Err(Problem::new(ErrorCode::InvalidParameter, detail).at(name).into())
}

/// The rejection reads `Failed to deserialize query string: NAME: why`, or names it in backquotes.
fn bad_query_string(text: &str) -> Problem {
    let why = text.split_once("query string: ").map_or(text, |(_, why)| why);
    let problem = Problem::new(ErrorCode::InvalidParameter, why);
    let quoted = |start: &str| why.strip_prefix(start).and_then(|rest| rest.split_once('`'));
    match (why.split_once(": "), quoted("duplicate field `")) {
        (_, Some((name, _))) | (Some((name, _)), None) => problem.at(name),
        (None, None) => problem,
    }
}

/// The header `If-Match` of an edit, with the revision that the caller knows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IfMatch(pub(crate) Option<Revision>);

impl Extract for IfMatch {
    async fn extract(context: &mut RequestContext) -> Result<Self, Failure> {
        let Some(value) = single(&context.head.headers, &header::IF_MATCH)? else { return Ok(Self(None)) };
        let text = value.to_str().unwrap_or_default().trim();
        // `*` only means that the resource must exist. This is true for every edit.
        if text == "*" {
            return Ok(Self(None));
        }
        let bare = unquote(text);
        match bare.bytes().all(|byte| byte.is_ascii_digit()).then(|| bare.parse().ok()).flatten() {
            Some(revision) => Ok(Self(Some(Revision(revision)))),
            None => {
                let detail = "If-Match takes one revision, as in the ETag: \"17\"";
                Err(Problem::new(ErrorCode::InvalidParameter, detail).at("If-Match").into())
            }
        }
    }
}

/// The caller of a request. `in_body` is the request id in its body.
pub(super) fn caller(context: &RequestContext, in_body: Option<String>) -> Result<Caller, Failure> {
    let caller = context.caller.clone();
    let request_id = request_id(&context.head.headers, &caller.principal, in_body)?;
    // Without a request id, the caller could not resume its position in the wait queue.
    let preferred_wait = request_id.and_then(|_| wait_preference(&context.head.headers));
    Ok(Caller { request_id, preferred_wait, ..caller })
}

/// The preference `wait` of RFC 7240: after how many seconds the caller wants a response. What we do not understand is
/// ignored, as the RFC says.
fn wait_preference(headers: &HeaderMap) -> Option<Duration> {
    let lists = headers.get_all(PREFER).iter().filter_map(|value| value.to_str().ok());
    let mut preferences = lists.flat_map(|list| list.split([',', ';'])).filter_map(|one| one.split_once('='));
    let (_, seconds) = preferences.find(|(name, _)| name.trim().eq_ignore_ascii_case("wait"))?;
    unquote(seconds.trim()).parse().ok().filter(|seconds| *seconds > 0).map(Duration::from_secs)
}

pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const PREFER: HeaderName = HeaderName::from_static("prefer");
pub(crate) const WILLOW_CLIENT: HeaderName = HeaderName::from_static("willow-client");
/// The most characters in the name of a client.
const CLIENT_LEN: usize = 128;
/// The fewest bytes of a request id if the client has no name. So two clients do not use the same id by chance.
const NAMELESS_ID_BYTES: usize = 20;

/// The value of a header. It is refused if it exists twice.
pub(super) fn single<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a HeaderValue>, Failure> {
    let mut values = headers.get_all(name).iter();
    match (values.next(), values.next()) {
        (first, None) => Ok(first),
        (_, Some(_)) => {
            let detail = format!("the request has the header {name} more than once; send it once");
            Err(Problem::new(ErrorCode::InvalidParameter, detail).at(name.as_str()).into())
        }
    }
}

/// The request id from the body or the header. If both have one, it must be the same.
fn request_id(
    headers: &HeaderMap,
    principal: &Principal,
    in_body: Option<String>,
) -> Result<Option<RequestId>, Failure> {
    let in_header = match single(headers, &IDEMPOTENCY_KEY)? {
        None => None,
        Some(value) => match value.to_str() {
            Ok(text) => Some(unquote(text.trim())),
            Err(_) => return Err(bad_request_id("Idempotency-Key")),
        },
    };
    let (text, field) = match (&in_body, in_header) {
        (None, None) => return Ok(None),
        (Some(body), None) => (body.as_str(), "request_id"),
        (None, Some(header)) => (header, "Idempotency-Key"),
        (Some(body), Some(header)) if body == header => (header, "Idempotency-Key"),
        (Some(_), Some(_)) => {
            let detail = "the Idempotency-Key header and request_id differ; give one of them, or the same in both";
            return Err(Problem::new(ErrorCode::RequestIdMismatch, detail).at("Idempotency-Key").into());
        }
    };
    let client = client(headers)?;
    let id = RequestId::of(client, text).ok_or_else(|| bad_request_id(field))?;
    // An identity has its own ids, so no other identity can get a response that belongs to it.
    let id = if let Principal::Identity(one, _) = principal { id.of_identity(one.right.identity) } else { id };
    if client.is_none() && text.len() < NAMELESS_ID_BYTES {
        let detail = format!(
            "the request id has fewer than {NAMELESS_ID_BYTES} bytes, so another client could use the same: use a UUID, or \
            send a random name of this client in the header Willow-Client"
        );
        return Err(Problem::new(ErrorCode::InvalidField, detail).at(field).into());
    }
    Ok(Some(id))
}

/// The name of a client. It separates its request ids from those of other clients.
fn client(headers: &HeaderMap) -> Result<Option<&str>, Failure> {
    let Some(value) = single(headers, &WILLOW_CLIENT)? else { return Ok(None) };
    let is_visible = value.as_bytes().iter().all(u8::is_ascii_graphic);
    match value.to_str() {
        Ok(name) if is_visible && (1..=CLIENT_LEN).contains(&name.len()) => Ok(Some(name)),
        _ => {
            let detail = format!("Willow-Client must have 1 to {CLIENT_LEN} visible ASCII characters, such as a UUID");
            Err(Problem::new(ErrorCode::InvalidParameter, detail).at("Willow-Client").into())
        }
    }
}

fn bad_request_id(field: &str) -> Failure {
    invalid::out_of_bounds(field, format!("1 to {} bytes of text", willow_core::limits::REQUEST_ID_BYTES)).into()
}

/// The value should be in quotes, but we also accept it without them.
fn unquote(text: &str) -> &str {
    text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text)
}

/// A list in a query parameter, separated by commas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Commas<T>(pub(crate) Vec<T>);

impl<T> Default for Commas<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Commas<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        use serde::de::{Error as _, IntoDeserializer as _, value::StrDeserializer};
        let text = String::deserialize(deserializer)?;
        let parts = text.split(',').filter(|part| !part.is_empty());
        let read = |part: &str| {
            let part: StrDeserializer<'_, D::Error> = part.into_deserializer();
            T::deserialize(part)
        };
        parts.map(read).collect::<Result<_, _>>().map(Self).map_err(D::Error::custom)
    }
}
