//! Sessions.

use http::StatusCode;
use willow_api::{
    QueryInput,
    lock::{CreateSessionRequest, EndSessionReply, RenewedReply, SessionRequest},
};
use willow_core::{
    limits,
    locker::{CreateSession, EndSession, HeartbeatSession, QuerySessions},
};
use willow_model::fields;

use super::{ReadParams, paging};
use crate::{
    access::{Allowed, LocksRead, LocksUse},
    convert,
    extract::{Body, Parameters},
    reply::{self, HandlerResult},
};

pub(crate) async fn create_session(app: Allowed<LocksUse>, body: Body<CreateSessionRequest>) -> HandlerResult {
    let CreateSessionRequest { ttl_ms, owner, .. } = body.value;
    let ttl_ms = ttl_ms.unwrap_or(limits::LEASE_DEFAULT_MS);
    let create = CreateSession { ttl_ms, owner: convert::label(owner, "owner")? };
    let session = app.propose(create, body.caller).await?;
    Ok(reply::json_with(StatusCode::CREATED, &convert::lock::started(&session)))
}

pub(crate) async fn query_sessions(
    app: Allowed<LocksRead>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query_without_cursor(&body.value, &fields::SESSIONS)?;
    let sessions = app.read(QuerySessions { query }, params.consistency).await?;
    Ok(paging::page(app.is_restricted(), sessions, convert::lock::listed))
}

pub(crate) async fn heartbeat_session(app: Allowed<LocksUse>, body: Body<SessionRequest>) -> HandlerResult {
    let heartbeat = HeartbeatSession { session: convert::lock::session(body.value.session) };
    let expires_in_ms = app.propose(heartbeat, body.caller).await?;
    Ok(reply::json(&RenewedReply { expires_in_ms, wanted_back: false }))
}

pub(crate) async fn end_session(app: Allowed<LocksUse>, body: Body<SessionRequest>) -> HandlerResult {
    let end = EndSession { session: convert::lock::session(body.value.session) };
    let released = app.propose(end, body.caller).await?;
    Ok(reply::json(&EndSessionReply { released }))
}
