//! The partitions of a space.

use std::cmp::Reverse;

use http::StatusCode;
use serde::Deserialize;
use willow_api::{
    Consistency, ErrorCode, KeyValuesInput, Problem,
    partition::{
        HashRange, IsolateValueRequest, Partition, Partitions, RejoinValueRequest, Scaling, SetPartitionsRequest,
        TopValues, TransferAborts, ValueLoad,
    },
};
use willow_core::journal::AddEntry;
use willow_core::{
    access::Permission,
    limits,
    partition::{self as core, PartitionError, Partitioning, PlanChange},
};
use willow_model::{Key, KeyValues, Origin, Value, limits::PAGE_LIMIT};
use willow_node::{Availability, ProposeError};

use crate::caller::Caller;
use crate::{
    access::{Allowed, Nothing, QueuesRead, SpacesManage},
    convert::{self, invalid, refusal},
    extract::{Body, Parameters},
    reply::{self, Failure, HandlerResult},
    routes::ReadParams,
    space::InSpace,
};

/// Every change of partitions can be repeated.
fn failure(error: ProposeError) -> Failure {
    refusal::propose_error(error, true).into()
}

/// The values of the partition key are often the names of customers.
fn sees_all_values(app: &InSpace) -> bool {
    let has = |permission| app.scope_of(permission).is_all();
    has(Permission::SpacesManage)
        || [Permission::QueuesRead, Permission::LocksRead, Permission::LimitsRead].into_iter().all(has)
}

fn pair(key: &Key, value: Value) -> KeyValues {
    KeyValues::collect(Origin::Willow, [(key.as_str(), value)]).expect("the pair comes from key values")
}

async fn state(app: &InSpace) -> Result<Partitioning, Failure> {
    let found = app.backend.partitions(app.number(), false).await.map_err(failure)?;
    Ok(found.ok_or_else(|| failure(PartitionError::not_partitioned().into()))?.state)
}

async fn describe(app: &InSpace, consistency: Consistency) -> Result<Partitions, Failure> {
    let found = app.backend.partitions(app.number(), consistency == Consistency::Stale).await.map_err(failure)?;
    let Some(willow_node::Partitions { state, places, percent_done }) = found else { return Ok(Partitions::default()) };
    let (survey, widths, shows_values) = (app.backend.survey().await, state.map.owners.widths(), sees_all_values(app));
    let partitions = places.into_iter().map(|(index, place)| {
        let (group, isolated) =
            (survey.group(place.group), state.isolated.iter().find(|it| it.index == index && shows_values));
        let leader =
            group.filter(|group| group.availability != Availability::Unavailable).and_then(|group| group.leader);
        let leader_url = survey.nodes.iter().find(|node| Some(node.id) == leader).map(|node| node.client_url.clone());
        Partition {
            index,
            group: place.group.0,
            nodes: place.nodes,
            leader: leader.map(|node| node.0),
            leader_url: leader_url.filter(|url| !url.is_empty()),
            availability: group.map(|group| convert::cluster::availability(group.availability)),
            live_replicas: group.map(|group| group.live_replicas as u32),
            replicas: group.map(|group| group.replicas as u32),
            share: widths[&index] as f64 / core::HashRange::ALL.width() as f64,
            isolated: isolated.map(|isolated| pair(&state.map.key, isolated.value.clone())),
        }
    });
    Ok(Partitions {
        key: Some(state.map.key.to_string()),
        hash_partitions: state.hashed.widths().len() as u32,
        epoch: state.map.epoch,
        scaling: percent_done.map(|percent| Scaling { percent }),
        partitions: partitions.collect(),
        ranges: state
            .map
            .owners
            .ranges()
            .map(|(range, partition)| HashRange { first: range.first.into(), partition })
            .collect(),
        aborts: state.aborts.map(|core::Aborts { count, from, to, reason }| TransferAborts {
            count,
            sender: from,
            receiver: to,
            reason: reason.to_string(),
        }),
    })
}

pub(crate) async fn get_partitions(app: Allowed<Nothing>, Parameters(params): Parameters<ReadParams>) -> HandlerResult {
    let consistency = app.check_reader(params.consistency).await?;
    Ok(reply::json(&describe(&app, consistency).await?))
}

async fn change(app: &InSpace, change: PlanChange, caller: Caller) -> HandlerResult {
    // Not all readers of the journal may see all values.
    let how = match &change {
        PlanChange::Resize { key, partitions } => format!("partitioned by {key} into {partitions}"),
        PlanChange::Isolate { .. } | PlanChange::Spread => "a value was isolated".to_owned(),
        PlanChange::Rejoin(_) => "an isolated value has rejoined".to_owned(),
    };
    let before = state(app).await.ok().map(|state| state.target());
    app.backend.change_partitions(app.number(), change, caller.request_id).await.map_err(failure)?;
    if before != Some(state(app).await?.target()) {
        super::changes::add_entry(
            app,
            (app.space_name(), app.number()),
            AddEntry::PartitionsChanged(how.into()),
            caller,
        )
        .await;
    }
    Ok(reply::json_with(StatusCode::ACCEPTED, &describe(app, Consistency::Linearizable).await?))
}

pub(crate) async fn set_partitions(app: Allowed<SpacesManage>, body: Body<SetPartitionsRequest>) -> HandlerResult {
    let SetPartitionsRequest { key, partitions, .. } = body.value;
    if !(1..=limits::PARTITIONS).contains(&partitions) {
        return Err(convert::out_of_bounds("partitions", &format!("1 to {}", limits::PARTITIONS)));
    }
    let key = match key {
        // It must be a key that resources can have.
        Some(key) => KeyValues::user([(key.as_str(), true)])
            .and_then(|_| Key::new(key))
            .map_err(|error| invalid::key_values(&error, "key"))?,
        None => {
            let found = app.backend.partitions(app.number(), false).await.map_err(failure)?;
            found
                .ok_or_else(|| convert::misplaced("key", "the space has no partition key yet; name one"))?
                .state
                .map
                .key
        }
    };
    change(&app, PlanChange::Resize { key, partitions }, body.caller).await
}

async fn value(app: &InSpace, input: &KeyValuesInput) -> Result<Value, Failure> {
    let (key_values, key) = (convert::key_values(input, Origin::User, "key_values")?, state(app).await?.map.key);
    let value = key_values.get(&key).filter(|_| key_values.iter().count() == 1).map(|value| value.to_value());
    let detail = || format!("the space is partitioned by `{key}`; name one value of this key, and no other key");
    value.ok_or_else(|| Problem::new(ErrorCode::InvalidKeyValues, detail()).at("key_values").into())
}

pub(crate) async fn isolate_value(app: Allowed<SpacesManage>, body: Body<IsolateValueRequest>) -> HandlerResult {
    change(
        &app,
        PlanChange::Isolate { value: value(&app, &body.value.key_values).await?, nodes: body.value.nodes },
        body.caller,
    )
    .await
}

pub(crate) async fn rejoin_value(app: Allowed<SpacesManage>, body: Body<RejoinValueRequest>) -> HandlerResult {
    change(&app, PlanChange::Rejoin(value(&app, &body.value.key_values).await?), body.caller).await
}

/// Query parameters of the busiest values.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, into_params(parameter_in = Query))]
pub(crate) struct TopParams {
    /// The maximum number of values. The default is 20.
    #[cfg_attr(test, param(value_type = u32, required = false, minimum = 1, maximum = 1000))]
    limit: Option<u32>,
}

pub(crate) async fn get_top_values(
    app: Allowed<QueuesRead>,
    Parameters(TopParams { limit }): Parameters<TopParams>,
) -> HandlerResult {
    let Some(limit @ 1..=PAGE_LIMIT) = limit.or(Some(20)) else {
        return Err(convert::out_of_bounds("limit", &format!("1 to {PAGE_LIMIT}")));
    };
    if !sees_all_values(&app) {
        let detail = "the list names values from all locks, limits and queues of the space, so it needs locks.read, limits.read and \
             queues.read without restrictions";
        return Err(Problem::new(ErrorCode::Forbidden, detail).into());
    }
    let (state, mut loads) = (state(&app).await?, app.backend.load_by_value(app.number()).await.map_err(failure)?);
    let total =
        |part: fn(&core::ValueLoad) -> u64| u128::from(loads.iter().map(|(_, load)| part(load)).sum::<u64>().max(1));
    let (operations, items) = (total(|load| load.operations_per_minute), total(|load| load.items));
    // By the larger of its two shares, so that a large backlog shows even if nothing happens to it.
    loads.sort_by_key(|(_, load)| {
        Reverse((u128::from(load.operations_per_minute) * items).max(u128::from(load.items) * operations))
    });
    loads.truncate(limit as usize);
    loads.sort_by_key(|(_, load)| Reverse((load.operations_per_minute, load.items)));
    let values =
        loads.into_iter().map(|(partition, core::ValueLoad { value, operations_per_minute, items })| ValueLoad {
            isolated: state.isolated.iter().any(|isolated| isolated.hash() == core::ValueHash::of(value.as_ref())),
            key_values: pair(&state.map.key, value),
            partition,
            operations_per_minute,
            items,
        });
    Ok(reply::json(&TopValues { values: values.collect() }))
}
