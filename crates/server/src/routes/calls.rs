//! Several calls in one request.

use axum::{
    body::to_bytes,
    response::{IntoResponse as _, Response},
};
use futures_util::StreamExt as _;
use http::Method;
use serde::Deserialize;
use willow_api::{
    ErrorCode, Problem,
    calls::{CallsReply, CallsRequest, InnerAnswer, InnerCall, MAX_CALLS},
    item::RawJson,
};

use super::table;
use crate::{
    access::{Allowed, HELD_BACK, Nothing},
    convert,
    extract::Body,
    reply::{self, Answer, Failure},
    serve::Carrier,
};

/// How many calls of one request are served at the same time.
const AT_ONCE: usize = 128;

pub(crate) async fn send_calls(_: Allowed<Nothing>, carrier: Carrier, body: Body<CallsRequest>) -> Answer {
    let Body { value: CallsRequest { calls }, caller } = body;
    if !(1..=MAX_CALLS).contains(&calls.len()) {
        return Err(convert::out_of_bounds("calls", &format!("1 to {MAX_CALLS} calls")));
    }
    if caller.request_id.is_some() {
        let detail = "a request id belongs to one call; give each call its own `request_id`";
        return Err(Problem::new(ErrorCode::InvalidParameter, detail).at("Idempotency-Key").into());
    }
    // They must not use up a quota only because they came together.
    let quota = caller.who.quotas().calls_at_once.and_then(|most| usize::try_from(most).ok());
    let at_once = quota.unwrap_or(AT_ONCE).clamp(1, AT_ONCE);
    let answers = futures_util::stream::iter(calls).map(|call| answer(&carrier, call)).buffered(at_once);
    let answers: Vec<InnerAnswer> = answers.collect::<Vec<_>>().await.into_iter().collect::<Result<_, _>>()?;
    if answers.iter().all(|answer| answer.status == ErrorCode::QuotaReached.status()) {
        tokio::time::sleep(HELD_BACK).await;
    }
    Ok(reply::json(&CallsReply { answers }))
}

async fn answer(carrier: &Carrier, call: InnerCall) -> Result<InnerAnswer, Failure> {
    let response = match check(&call).and_then(|()| carrier.begin(call)) {
        Ok(response) => response.await,
        Err(failure) => failure.into_response(),
    };
    inner(response).await.ok_or_else(|| Failure::unexpected(&"an answer that is not JSON"))
}

async fn inner(response: Response) -> Option<InnerAnswer> {
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), usize::MAX).await.ok()?;
    Some(InnerAnswer { status, body: RawJson(serde_json::from_slice(&body).ok()?) })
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
        Some(endpoint) if !endpoint.may_be_carried() => "this call could hold up the others; send it alone",
        Some(_) if call.body.as_ref().is_some_and(waits) => "a call that waits would hold up the others; send it alone",
        Some(_) => return Ok(()),
    };
    Err(Problem::new(ErrorCode::InvalidField, detail).at("calls").into())
}
