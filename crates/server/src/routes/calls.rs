//! Several calls in one request.

use axum::{
    body::to_bytes,
    response::{IntoResponse as _, Response},
};
use futures_util::StreamExt as _;
use willow_api::{
    ErrorCode, Problem,
    calls::{CallsReply, CallsRequest, InnerAnswer, InnerCall, MAX_CALLS},
    item::RawJson,
};

use crate::{
    access::{Allowed, Nothing},
    auth::REJECTION_DELAY,
    convert,
    extract::{BatchRequest, Body},
    reply::{self, Failure, HandlerResult},
};

/// How many calls of one request are served at the same time.
const MAX_CONCURRENT: usize = 128;

pub(crate) async fn send_calls(_: Allowed<Nothing>, batch: BatchRequest, body: Body<CallsRequest>) -> HandlerResult {
    let Body { value: CallsRequest { calls }, caller } = body;
    if !(1..=MAX_CALLS).contains(&calls.len()) {
        return Err(convert::out_of_bounds("calls", &format!("1 to {MAX_CALLS} calls")));
    }
    if caller.request_id.is_some() {
        let detail = "a request id belongs to one call; give each call its own `request_id`";
        return Err(Problem::new(ErrorCode::InvalidParameter, detail).at("Idempotency-Key").into());
    }
    // They must not use up a quota only because they came together.
    let quota = caller.principal.quotas().calls_at_once.and_then(|most| usize::try_from(most).ok());
    let concurrency = quota.unwrap_or(MAX_CONCURRENT).clamp(1, MAX_CONCURRENT);
    let answers = futures_util::stream::iter(calls).map(|call| answer(&batch, call)).buffered(concurrency);
    let answers: Vec<InnerAnswer> = answers.collect::<Vec<_>>().await.into_iter().collect::<Result<_, _>>()?;
    if answers.iter().all(|answer| answer.status == ErrorCode::QuotaReached.status()) {
        tokio::time::sleep(REJECTION_DELAY).await;
    }
    Ok(reply::json(&CallsReply { answers }))
}

async fn answer(batch: &BatchRequest, call: InnerCall) -> Result<InnerAnswer, Failure> {
    let response = match batch.start(call) {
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
