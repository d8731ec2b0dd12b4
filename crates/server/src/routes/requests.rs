//! Requests about other requests.

use willow_api::{
    ErrorCode, Problem,
    request::{CancelReply, CancelRequest},
};
use willow_core::{
    access::{Permission, UndoReach},
    command,
};

use crate::{
    access::{Allowed, Nothing},
    caller::Caller,
    extract::Body,
    reply::{self, HandlerResult},
};

pub(crate) async fn cancel_request(app: Allowed<Nothing>, body: Body<CancelRequest>) -> HandlerResult {
    let caller = body.caller;
    let Some(request) = caller.request_id else {
        let detail = "name the request to cancel by the request_id that it was sent with";
        return Err(Problem::new(ErrorCode::InvalidField, detail).at("request_id").into());
    };
    // Whatever a caller has taken is in its scope, unless it has lost rights.
    let within = caller.principal.right().filter(|right| right.epoch > 0).map(|_| {
        let [locks, counters, items] =
            [Permission::LocksUse, Permission::LimitsUse, Permission::ItemsTake].map(|it| app.scope_of(it).reach());
        Box::new(UndoReach { locks, counters, items })
    });
    let cancel = command::CancelRequest { within, ..command::CancelRequest::of(request) };
    let undone = app.propose(cancel, Caller { request_id: None, ..caller }).await?;
    Ok(reply::json(&CancelReply { undone }))
}
