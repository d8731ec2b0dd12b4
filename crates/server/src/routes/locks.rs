//! Locks.

use serde::Deserialize;
use willow_api::{
    Consistency, ErrorCode, Id, Problem, QueryInput,
    lock::{
        AcquireRequest, ForceReleaseReply, HeldLockRequest, Holder, Lock, LockMode, ReleaseReply, RenewedReply,
        ValidateRequest,
    },
};
use willow_core::locker::{
    Downgrade, ForceRelease, GetLock, HeartbeatLock, QueryLockHistory, QueryLocks, Release, ValidateLock,
};
use willow_model::fields;

use super::{ReadParams, paging};
use crate::{
    access::{Allowed, LocksForce, LocksRead, LocksUse},
    caller::Caller,
    convert,
    extract::{Args, Body, Parameters, Within},
    reply::{self, Failure, HandlerResult},
    space::{InSpace, InSpaces},
    views::{chains::with_deadlock, other_values},
};

pub(crate) async fn acquire_locks(app: Allowed<LocksUse>, within: Within, body: Body<AcquireRequest>) -> HandlerResult {
    let has_waited = body.value.wait_ms.is_some_and(|ms| ms > 0);
    let within = within.of_wait(body.value.wait_ms.unwrap_or(0));
    match app.propose(convert::lock::acquire(body.value, within)?, body.caller).await {
        Ok(acquired) => Ok(reply::json(&convert::lock::acquired(acquired))),
        Err(failure) if failure.0.facts.circle.is_some() => Err(Box::pin(with_deadlock(&app, failure)).await),
        Err(Failure(problem)) if has_waited && problem.code == ErrorCode::LockHeld => {
            Err(problem.advise_instead("retry later").into())
        }
        Err(failure) => Err(Box::pin(with_mode(&app, failure)).await),
    }
}

/// Says how a lock is used that a client wants to use in another way.
async fn with_mode(app: &InSpace, Failure(problem): Failure) -> Failure {
    let Some(lock) = problem.facts.lock.filter(|_| problem.code == ErrorCode::LockModeMismatch) else {
        return Failure(problem);
    };
    // If this fails, the lock may be free by now.
    let lock = app.read(GetLock { lock }, Consistency::Linearizable).await.map(convert::lock::lock);
    let holders = lock.map(|lock| lock.holders).unwrap_or_default();
    let (reason, advice) = match holders.first() {
        Some(Holder { max_permits: Some(total), .. }) => (
            format!("the lock is in use as a semaphore with {total} permits"),
            "use it as a semaphore, too, with `max_permits`",
        ),
        Some(Holder { mode, .. }) => {
            let mode = if *mode == LockMode::Shared { "shared" } else { "exclusive" };
            (
                format!("the lock is in use in the mode {mode}, not as a semaphore"),
                "leave out `permits` and `max_permits`",
            )
        }
        None => return Failure(problem),
    };
    let problem = Problem { detail: reason, ..*problem }.advise(advice);
    problem.with(|facts| facts.holders = Some(holders)).into()
}

pub(crate) async fn query_locks(
    app: Allowed<LocksRead, InSpaces>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query(&body.value, &fields::LOCKS)?;
    let locks = app.query::<QueryLocks>(query.clone(), params.consistency).await?;
    let first = async |query| {
        let found = app.query::<QueryLocks>(query, params.consistency).await.ok()?.items.pop()?;
        Some(found.1.key_values)
    };
    let other_values = other_values::find(&query, &locks, first).await;
    let lock = |(space, view)| Lock { space, ..convert::lock::lock(view) };
    Ok(paging::page_with_hint(app.is_restricted(), locks, other_values, lock))
}

pub(crate) async fn query_lock_history(
    app: Allowed<LocksRead>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query_without_cursor(&body.value, &fields::PAST_HOLDERS)?;
    let holders = app.read(QueryLockHistory { query }, params.consistency).await?;
    Ok(paging::page(app.is_restricted(), holders, convert::lock::past_holder))
}

pub(crate) async fn get_lock(
    app: Allowed<LocksRead>,
    Args(lock): Args<Id>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    let view = app.read(GetLock { lock }, params.consistency).await?;
    Ok(reply::json(&convert::lock::lock(view)))
}

/// Query parameters of a force-release.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, into_params(parameter_in = Query))]
pub(crate) struct ForceParams {
    /// Who force-releases the lock, for the log. At most 256 bytes. With access control, this is always the caller.
    #[cfg_attr(test, param(max_length = 256, nullable = false))]
    by: Option<String>,
    /// Why the lock is force-released, for the audit log. At most 256 bytes.
    #[cfg_attr(test, param(max_length = 256, nullable = false))]
    reason: Option<String>,
}

pub(crate) async fn force_release_lock(
    app: Allowed<LocksForce>,
    Args(lock): Args<Id>,
    Parameters(params): Parameters<ForceParams>,
    caller: Caller,
) -> HandlerResult {
    let (by, reason) = (convert::label(params.by, "by")?, convert::label(params.reason, "reason")?);
    let by = if caller.principal.name().is_empty() { by } else { Some(caller.principal.name().into()) };
    let holders = app.propose(ForceRelease { lock, by, reason: reason.clone() }, caller).await?;
    let response = reply::json(&ForceReleaseReply { holders });
    Ok(match reason {
        Some(reason) => reply::noted(response, reason.into()),
        None => response,
    })
}

pub(crate) async fn heartbeat_lock(
    app: Allowed<LocksUse>,
    Args(lock): Args<Id>,
    body: Body<HeldLockRequest>,
) -> HandlerResult {
    let HeldLockRequest { session, token, .. } = body.value;
    let heartbeat = HeartbeatLock { lock, session: convert::lock::session(session), token };
    let expires_in_ms = app.propose(heartbeat, body.caller).await?;
    Ok(reply::json(&RenewedReply { expires_in_ms, wanted_back: false }))
}

pub(crate) async fn release_lock(
    app: Allowed<LocksUse>,
    Args(lock): Args<Id>,
    body: Body<HeldLockRequest>,
) -> HandlerResult {
    let HeldLockRequest { session, token, .. } = body.value;
    let release = Release { lock, session: convert::lock::session(session), token };
    let depth = app.propose(release, body.caller).await?;
    Ok(reply::json(&ReleaseReply { depth }))
}

pub(crate) async fn downgrade_lock(
    app: Allowed<LocksUse>,
    Args(lock): Args<Id>,
    body: Body<HeldLockRequest>,
) -> HandlerResult {
    let HeldLockRequest { session, token, .. } = body.value;
    let downgrade = Downgrade { lock, session: convert::lock::session(session), token };
    let grant = app.propose(downgrade, body.caller).await?;
    Ok(reply::json(&convert::lock::grant(grant)))
}

pub(crate) async fn validate_lock(
    app: Allowed<LocksRead>,
    Args(lock): Args<Id>,
    body: Body<ValidateRequest>,
) -> HandlerResult {
    let validate = ValidateLock { lock, token: body.value.token };
    let validity = app.read(validate, Consistency::Linearizable).await?;
    Ok(reply::json(&convert::lock::validity(&validity)))
}
