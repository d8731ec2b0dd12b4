//! Schedules of recurring items.

use willow_api::{
    Consistency, ErrorCode, QueryInput,
    queue::DoneReply,
    schedule::{ScheduleActionRequest, SetScheduleRequest},
};
use willow_core::queue::{DeleteSchedule, GetSchedule, PauseSchedule, QuerySchedules};
use willow_core::{id_of, limiter::Selector};
use willow_model::{Id, KeyValues, Kind, Origin, fields::Fields};

use super::items::add_copy;
use crate::{
    access::{Allowed, QueuesManage, QueuesRead},
    convert::{self, schedule as to},
    extract::{Args, Body, Named, Parameters},
    reply::{self, Failure, HandlerResult},
    routes::{ReadParams, paging},
    space::InSpace,
};

pub(crate) async fn set_schedule(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<SetScheduleRequest>,
) -> HandlerResult {
    let set = to::set(body.value, queue.clone(), app.backend.wall_clock_ms())?;
    let key_values = set.item.key_values.clone();
    app.propose(set.clone(), body.caller).await?;
    let view = match app.read(GetSchedule { queue, key_values }, Consistency::default()).await {
        // The write has succeeded, and another request has deleted the schedule since.
        Err(failure) if failure.0.code == ErrorCode::ScheduleNotFound => to::as_set(set),
        view => view?,
    };
    Ok(reply::json(&to::schedule(view)))
}

pub(crate) async fn query_schedules(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query(&body.value, &Fields::none("queries for schedules"))?;
    let schedules = app.read(QuerySchedules { queue, query }, params.consistency).await?;
    Ok(paging::page(app.is_restricted(), schedules, to::schedule))
}

pub(crate) async fn delete_schedule(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<ScheduleActionRequest>,
) -> HandlerResult {
    app.propose(DeleteSchedule { queue, key_values: key_values(&body.value)? }, body.caller).await?;
    Ok(reply::json(&DoneReply {}))
}

pub(crate) async fn pause_schedule(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<ScheduleActionRequest>,
) -> HandlerResult {
    set_paused(&app, queue, body, true).await
}

pub(crate) async fn resume_schedule(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<ScheduleActionRequest>,
) -> HandlerResult {
    set_paused(&app, queue, body, false).await
}

async fn set_paused(
    app: &InSpace,
    queue: Selector,
    body: Body<ScheduleActionRequest>,
    is_paused: bool,
) -> HandlerResult {
    let key_values = key_values(&body.value)?;
    app.propose(PauseSchedule { queue: queue.clone(), key_values: key_values.clone(), is_paused }, body.caller).await?;
    Ok(reply::json(&to::schedule(app.read(GetSchedule { queue, key_values }, Consistency::default()).await?)))
}

pub(crate) async fn run_schedule(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<ScheduleActionRequest>,
) -> HandlerResult {
    let read = GetSchedule { queue: queue.clone(), key_values: key_values(&body.value)? };
    let channel = Id::derive(Kind::Channel, Some(id_of(&queue)), read.key_values.as_bytes());
    let item = app.read(read, Consistency::default()).await.map(|schedule| schedule.item);
    add_copy(&app, queue, channel, item, body.caller).await
}

fn key_values(request: &ScheduleActionRequest) -> Result<KeyValues, Failure> {
    convert::key_values(&request.key_values, Origin::User, "key_values")
}
