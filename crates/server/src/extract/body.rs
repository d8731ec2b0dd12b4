//! Reads the JSON body of a request, within limits for size and time.

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use willow_api::partition;
use willow_api::{
    ErrorCode, Problem, access, app, changes, channel, check, cluster, facets, history, item, item_group, limiter,
    lock, login, page, query_text, queue, request, schedule, space,
};

use super::{Extract, RawBody, RequestContext, params, subject};
use crate::json;
use crate::{access::Gate, audit, caller::Caller, config, reply::Failure, resources::capacity::Tenant, trace_context};

/// The body of a request, and its caller. The request id comes from the body or from the header `Idempotency-Key`.
#[derive(Debug)]
pub(crate) struct Body<T> {
    pub(crate) value: T,
    pub(crate) caller: Caller,
}

/// What the extractor needs to know about a type of request.
pub(crate) trait Wire: DeserializeOwned {
    /// The most bytes in a body, if the normal setting does not apply.
    const MAX_BYTES: Option<usize> = None;

    /// Bytes that a body may have beyond the normal setting.
    const EXTRA_BYTES: usize = 0;

    /// How deep its JSON may be.
    const MAX_DEPTH: usize = config::JSON_DEPTH;

    /// Checks the JSON for faults that the type cannot detect.
    fn check(_json: &[u8]) -> Result<(), Problem> {
        Ok(())
    }

    /// Removes the request id and returns it.
    fn take_request_id(&mut self) -> Option<String> {
        None
    }

    /// What the audit log says about the call, in addition to its path.
    fn subject(&self) -> Option<String> {
        None
    }

    /// The call belongs to this trace.
    fn continue_trace(&mut self, _traceparent: &str) {}
}

/// The types of requests that have a `request_id`, with their special rules.
macro_rules! wire {
    ($($type:ty $({ $($constant:tt)* })?;)+) => {
        $(impl Wire for $type {
            $($($constant)*)?
            fn take_request_id(&mut self) -> Option<String> {
                self.request_id.take()
            }
        })+
    };
}

impl Wire for app::RegisterWorkerRequest {
    const MAX_BYTES: Option<usize> = Some(config::ENQUEUE_BYTES);
}

wire! {
    lock::AcquireRequest;
    lock::HeldLockRequest;
    lock::CreateSessionRequest;
    lock::SessionRequest;
    limiter::CreateRuleRequest {
        fn subject(&self) -> Option<String> {
            subject::named(&self.name, &self.key_values, self.limit)
        }
    };
    limiter::UpdateRuleRequest {
        fn subject(&self) -> Option<String> {
            Some(format!("limit {}", self.limit))
        }
    };
    limiter::ResetRuleRequest {
        fn subject(&self) -> Option<String> {
            subject::pairs(self.key_values.as_ref()?)
        }
    };
    limiter::CreateOverrideRequest {
        fn subject(&self) -> Option<String> {
            subject::named(&self.name, &self.key_values, self.limit)
        }
    };
    limiter::UpdateOverrideRequest;
    limiter::IncrementRequest;
    check::CheckRequest;
    limiter::DecrementRequest;
    limiter::SetCounterRequest {
        fn subject(&self) -> Option<String> {
            Some(format!("{}: {}", subject::pairs(&self.key_values)?, self.amount))
        }
    };
    limiter::HeartbeatHoldRequest;
    limiter::ReleaseHoldRequest;
    queue::CreateQueueRequest {
        fn subject(&self) -> Option<String> {
            Some(self.name.clone())
        }
    };
    queue::UpdateQueueRequest;
    queue::PatchQueueRequest {
        fn check(json: &[u8]) -> Result<(), Problem> {
            json::refuse_null(json, "defaults")
        }
    };
    queue::QueueActionRequest {
        fn subject(&self) -> Option<String> {
            subject::selection(self.query.as_ref(), false)
        }
    };
    queue::RemoveItemsRequest {
        fn subject(&self) -> Option<String> {
            subject::selection(self.query.as_ref(), self.dry_run)
        }
    };
    queue::RescheduleRequest {
        fn subject(&self) -> Option<String> {
            self.item.map(|item| item.to_string()).or_else(|| subject::selection(self.query.as_ref(), self.dry_run))
        }
    };
    item::ChangeItemsRequest {
        fn subject(&self) -> Option<String> {
            self.item.map(|item| item.to_string()).or_else(|| subject::selection(self.query.as_ref(), false))
        }
    };
    item::CorrectItemRequest {
        const MAX_BYTES: Option<usize> = Some(config::ENQUEUE_BYTES);
    };
    queue::DeadLetterActionRequest {
        fn subject(&self) -> Option<String> {
            subject::selection(self.query.as_ref(), self.dry_run)
        }
    };
    item::EnqueueRequest {
        const MAX_BYTES: Option<usize> = Some(config::ENQUEUE_BYTES);
        fn continue_trace(&mut self, traceparent: &str) {
            self.traceparent.get_or_insert_with(|| traceparent.to_owned());
        }
    };
    item::EnqueueBatchRequest {
        const MAX_BYTES: Option<usize> = Some(config::BATCH_BYTES);
        fn continue_trace(&mut self, traceparent: &str) {
            for item in &mut self.items {
                item.traceparent.get_or_insert_with(|| traceparent.to_owned());
            }
        }
    };
    item::DequeueRequest {
        const MAX_BYTES: Option<usize> = Some(config::DEQUEUE_BYTES);
    };
    item::ResolveSourcesRequest {
        const MAX_BYTES: Option<usize> = Some(config::ENQUEUE_BYTES);
    };
    item::LeaseRequest;
    item::AckBatchRequest;
    item::NackRequest;
    item::ExtendRequest;
    item::SettleRequest {
        const EXTRA_BYTES: usize = config::SETTLE_EXTRA_BYTES;
    };
    channel::PatchMetadataRequest;
    channel::PrepareChannelRequest {
        fn subject(&self) -> Option<String> {
            subject::pairs(&self.key_values)
        }
    };
    channel::TaintChannelsRequest {
        fn subject(&self) -> Option<String> {
            subject::selection(self.query.as_ref(), false)
        }
    };
    schedule::SetScheduleRequest {
        const MAX_BYTES: Option<usize> = Some(config::ENQUEUE_BYTES);
        fn subject(&self) -> Option<String> {
            subject::pairs(&self.item.key_values)
        }
    };
    app::ApplyRequest {
        const MAX_BYTES: Option<usize> = Some(config::ENQUEUE_BYTES);
        fn subject(&self) -> Option<String> {
            self.declaration.app.clone()
        }
    };
    app::ResetRequest {
        fn subject(&self) -> Option<String> {
            self.rule.clone().or_else(|| self.queue.clone())
        }
    };
    item_group::EnqueueMapRequest {
        const MAX_BYTES: Option<usize> = Some(config::BATCH_BYTES);
        fn continue_trace(&mut self, traceparent: &str) {
            for item in self.items.iter_mut().chain(self.merge.as_mut().map(|merge| &mut merge.item)) {
                item.traceparent.get_or_insert_with(|| traceparent.to_owned());
            }
        }
    };
    item_group::CreateItemGroupRequest;
    item_group::SealItemGroupRequest;
    item_group::ItemGroupRequest {
        fn subject(&self) -> Option<String> {
            subject::pairs(&self.key_values)
        }
    };
    schedule::ScheduleActionRequest {
        fn subject(&self) -> Option<String> {
            subject::pairs(&self.key_values)
        }
    };
    request::CancelRequest;
    space::CreateSpaceRequest {
        fn subject(&self) -> Option<String> {
            Some(self.name.clone())
        }
    };
    space::IsolateSpaceRequest;
    space::PatchSpaceRequest;
    willow_api::erasure::EraseRequest {
        /// Only the key, because the audit log outlives the erasure.
        fn subject(&self) -> Option<String> {
            let key_values = self.key_values.check(willow_model::Origin::User).ok()?;
            let (key, _) = key_values.iter().next()?;
            Some(format!("a value of {key}{}", if self.dry_run { " (dry run)" } else { "" }))
        }
    };
    partition::SetPartitionsRequest;
    partition::IsolateValueRequest {
        fn subject(&self) -> Option<String> {
            subject::pairs(&self.key_values)
        }
    };
    partition::RejoinValueRequest {
        fn subject(&self) -> Option<String> {
            subject::pairs(&self.key_values)
        }
    };
    space::IsolateQueueRequest {
        fn subject(&self) -> Option<String> {
            self.space.clone()
        }
    };
}

impl Wire for cluster::TransferLeaderRequest {
    fn subject(&self) -> Option<String> {
        Some(format!("to node {}", self.node))
    }
}
impl Wire for willow_api::calls::CallsRequest {
    /// The bodies of the calls stay text until each is checked by itself.
    const MAX_DEPTH: usize = usize::MAX;
}
impl Wire for query_text::ParseQueryRequest {}
impl Wire for access::CreateIdentityRequest {}
impl Wire for access::UpdateIdentityRequest {}
impl Wire for access::CreateTokenRequest {
    fn subject(&self) -> Option<String> {
        Some("a new token".to_owned())
    }
}
impl Wire for access::PutIssuerRequest {
    fn subject(&self) -> Option<String> {
        Some(self.url.clone())
    }
}
impl Wire for access::CanRequest {}
impl Wire for login::PutProviderRequest {
    fn subject(&self) -> Option<String> {
        Some(self.url.clone())
    }
}
// Anonymous clients can send these.
impl Wire for login::BeginLoginRequest {
    const MAX_BYTES: Option<usize> = Some(8 * 1024);
}
impl Wire for login::FinishLoginRequest {
    const MAX_BYTES: Option<usize> = Some(32 * 1024);
}
impl Wire for lock::ValidateRequest {}
impl Wire for item::WatchRequest {}
impl Wire for item_group::GetItemGroupRequest {}
impl Wire for item_group::ItemGroupResultsRequest {}
impl Wire for limiter::ExplainRequest {}
impl Wire for changes::QueryChangesRequest {}
impl Wire for history::CountHistoryRequest {}
impl Wire for willow_api::job::StatsRequest {}
impl Wire for facets::FacetsRequest {}
impl Wire for willow_api::forecast::ItemStartsRequest {}
impl Wire for willow_api::forecast::WhatIfRequest {}
impl Wire for page::QueryInput {}

// This is compiled for each type of request. So everything that does not depend on the type is in the functions below.
impl<T: Wire + Send> Extract for Body<T> {
    async fn extract(context: &mut RequestContext) -> Result<Self, Failure> {
        let raised = (T::EXTRA_BYTES > 0).then(|| context.gate.config().max_body_bytes.saturating_add(T::EXTRA_BYTES));
        let bytes = receive(context, T::MAX_BYTES.or(raised)).await?;
        Self::read(context, &bytes)
    }
}

/// What matters in the body of a write that has no fields. Released servers ignore the body, so programs may send anything else.
#[derive(serde::Deserialize)]
struct UnneededBody {
    request_id: Option<String>,
    #[serde(default)]
    dry_run: serde_json::Value,
}

/// The caller of a request that needs no body. If a write has one anyway, it may contain the `request_id`, like that of any other.
impl Extract for Caller {
    async fn extract(context: &mut RequestContext) -> Result<Self, Failure> {
        params::refuse_unread(context)?;
        if context.head.method.is_safe() || context.body.len() == Some(0) {
            return params::caller(context, None);
        }
        let bytes = receive(context, None).await?;
        let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(&bytes).is_ok();
        if !is_json || !bytes.trim_ascii_start().starts_with(b"{") {
            return confirmed_caller(context, None);
        }
        let UnneededBody { request_id, dry_run } = json::read(&bytes)?;
        if dry_run == true {
            let detail = "this request has no dry run; leave out `dry_run` to execute it";
            return Err(Problem::new(ErrorCode::InvalidField, detail).at("dry_run").into());
        }
        confirmed_caller(context, request_id)
    }
}

impl<T: Wire> Body<T> {
    fn read(context: &RequestContext, bytes: &[u8]) -> Result<Self, Failure> {
        let bytes = checked_json(context, bytes, T::MAX_DEPTH)?;
        let mut value = json::read::<T>(bytes)?;
        T::check(bytes)?;
        if let Some(audit::Subject(subject)) = &context.subject
            && let Some(text) = value.subject()
        {
            let _first = subject.set(text);
        }
        if let Some(traceparent) = trace_context::of_call(&context.head.headers) {
            value.continue_trace(traceparent);
        }
        let caller = confirmed_caller(context, value.take_request_id())?;
        Ok(Self { value, caller })
    }
}

/// The bytes of the body. `max` replaces the setting `max_body_bytes`.
pub(crate) async fn receive(context: &mut RequestContext, max: Option<usize>) -> Result<Bytes, Failure> {
    params::refuse_unread(context)?;
    let max = max.unwrap_or_else(|| context.gate.config().max_body_bytes);
    if context.body.len().is_some_and(|bytes| bytes > max as u64) {
        return Err(too_large(max));
    }
    match &mut context.body {
        RawBody::Whole(bytes) => Ok(std::mem::take(bytes)),
        RawBody::Coming(body) => Box::pin(collect_in_time(&context.gate, context.caller.tenant, body, max)).await,
    }
}

/// The JSON to parse, after the checks of its media type and its depth.
#[inline(never)]
fn checked_json<'a>(context: &RequestContext, bytes: &'a [u8], max_depth: usize) -> Result<&'a [u8], Failure> {
    if bytes.is_empty() && context.has_optional_body {
        return Ok(b"{}");
    }
    check_content_type(&context.head.headers)?;
    json::check_depth(bytes, max_depth)?;
    Ok(bytes)
}

/// The caller, who may have lost rights while the body arrived.
#[inline(never)]
fn confirmed_caller(context: &RequestContext, request_id: Option<String>) -> Result<Caller, Failure> {
    let caller = params::caller(context, request_id)?;
    context.gate.confirm(&caller)?;
    Ok(caller)
}

async fn collect_in_time(gate: &Gate, tenant: Tenant, body: &mut Incoming, max: usize) -> Result<Bytes, Failure> {
    let config = gate.config();
    let in_time = tokio::time::timeout(config.body_timeout(), collect(gate, tenant, body, max)).await;
    in_time.unwrap_or_else(|_| Err(too_slow(config.body_timeout_ms)))
}

/// Reads the whole body. Most bodies arrive in one piece, and are not copied.
async fn collect(gate: &Gate, tenant: Tenant, body: &mut Incoming, max: usize) -> Result<Bytes, Failure> {
    let mut first = Bytes::new();
    let mut rest = BytesMut::new();
    let mut reservation = gate.reserve_body(tenant);
    while let Some(frame) = body.frame().await {
        let frame = frame
            .map_err(|error| Problem::new(ErrorCode::InvalidJson, format!("the body could not be read: {error}")))?;
        let Ok(data) = frame.into_data() else { continue };
        if first.len() + rest.len() + data.len() > max {
            return Err(too_large(max));
        }
        reservation.grow(data.len())?;
        if first.is_empty() && rest.is_empty() {
            first = data;
            continue;
        }
        if rest.is_empty() {
            rest.extend_from_slice(&std::mem::take(&mut first));
        }
        rest.extend_from_slice(&data);
    }
    Ok(if rest.is_empty() { first } else { rest.freeze() })
}

/// Accepts `application/json`, and types that end in `+json` (RFC 6839), with any parameters.
fn check_content_type(headers: &HeaderMap) -> Result<(), Failure> {
    let encoding = params::single(headers, &header::CONTENT_ENCODING)?;
    if encoding.is_some_and(|value| !value.as_bytes().eq_ignore_ascii_case(b"identity")) {
        let detail = "send the body uncompressed, without a Content-Encoding";
        return Err(Problem::new(ErrorCode::UnsupportedMediaType, detail).at("Content-Encoding").into());
    }
    let declared = params::single(headers, &header::CONTENT_TYPE)?;
    if declared.is_some_and(|value| value == "application/json") {
        return Ok(());
    }
    let declared = declared.and_then(|value| value.to_str().ok()).unwrap_or_default();
    let essence = declared.split(';').next().unwrap_or_default().trim();
    let is_json = essence.eq_ignore_ascii_case("application/json")
        || (essence.len() > 5 && essence.as_bytes()[essence.len() - 5..].eq_ignore_ascii_case(b"+json"));
    if is_json {
        return Ok(());
    }
    let detail = "send the body as JSON, with the header `Content-Type: application/json`";
    Err(Problem::new(ErrorCode::UnsupportedMediaType, detail).at("Content-Type").into())
}

fn too_large(max: usize) -> Failure {
    let detail = format!("the body has more than {max} bytes; send less at once");
    Problem::new(ErrorCode::BodyTooLarge, detail).with(|facts| facts.max_bytes = u64::try_from(max).ok()).into()
}

fn too_slow(timeout_ms: u64) -> Failure {
    let detail = format!("the body did not arrive within {timeout_ms} ms; send it again, faster");
    Problem::new(ErrorCode::RequestTimeout, detail).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_json_is_taken() {
        let check = |value: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::CONTENT_TYPE, value.parse().unwrap());
            check_content_type(&headers).is_ok()
        };
        for good in ["application/json", "Application/JSON; charset=utf-8", "application/merge-patch+json"] {
            assert!(check(good), "{good}");
        }
        for bad in ["", "text/plain", "application/jsonx", "+json", "application/x-www-form-urlencoded"] {
            assert!(!check(bad), "{bad}");
        }
    }
}
