//! Items and deliveries.

use base64::{Engine as _, engine};
use serde_json::value::RawValue;
use willow_api::{
    item::{
        self as wire, CalendarPeriod, CancelReply, CancelStatus, ChangeItemsRequest, CorrectItemRequest, Earlier,
        EnqueueReply, EnqueueStatus, IfFailed, Item, ItemResult, ItemSource, ItemState, NackReply, NackStatus, NewItem,
        RawJson, SentItem,
    },
    keys::{KeyValuesInput, LeaseToken},
};
use willow_core::{limits, payload::Blob, queue as core};
use willow_model::{
    Id, Origin,
    limits::{ITEM_DATA_BYTES, SOURCE_ID_BYTES, SOURCE_NAME_BYTES, SOURCE_POSITION_MAX},
};

use super::{UTC, chosen_name, costs, costs_out, key_values, label, misplaced, out_of_bounds, queue, readable, task};
use crate::{config::JSON_DEPTH, reply::Failure, trace_context};

/// Standard base64, with SIMD instructions where the library has them.
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
static BASE64: std::sync::LazyLock<engine::Simd> =
    std::sync::LazyLock::new(|| engine::Simd::standard(engine::general_purpose::PAD));
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
static BASE64: engine::GeneralPurpose = engine::general_purpose::STANDARD;

/// How deep JSON of users may be nested in a reply.
pub(super) const REPLY_DEPTH: usize = JSON_DEPTH / 2;
/// Content type of `data`.
const JSON: &str = "application/json";
/// The content type of `data_base64` by default.
const BYTES: &str = "application/octet-stream";
/// How far the clock of a source may be ahead of ours. An item that it creates at midnight then still belongs to the new day.
const CLOCK_SKEW_MS: u64 = 60 * 60 * 1000;

/// An item to add. `now_ms` is in ms since the Unix epoch.
pub(crate) fn new_item(item: NewItem, now_ms: u64) -> Result<core::NewItem, Failure> {
    let key_values = key_values(&item.key_values, Origin::User, "key_values")?;
    let mut options = queue::options(item.options())?;
    if item.postpone_max_ms.is_some() {
        // Only updatable items can be postponed.
        options.updatable.get_or_insert(true);
    }
    let (data, content_type) = data(item.data, item.data_base64, item.content_type)?;
    if let Some(key) = &item.idempotency_key {
        chosen_name(key, "idempotency_key")?;
    }
    let source = source(item.source, item.source_id.as_deref(), item.source_created_at.as_deref())?;
    let created_ms = source.as_ref().and_then(|source| source.created_ms);
    let created_ms = created_ms.filter(|created_ms| *created_ms <= now_ms + CLOCK_SKEW_MS).unwrap_or(now_ms);
    let idempotency_key = match (item.once_per, item.time_zone, item.idempotency_key) {
        (Some(_), _, Some(_)) => {
            return Err(misplaced("idempotency_key", "give either `idempotency_key` or `once_per`, not both"));
        }
        (None, Some(_), _) => return Err(misplaced("time_zone", "`time_zone` belongs to `once_per`")),
        (Some(period), time_zone, None) => Some(once_per(period, time_zone.as_deref(), created_ms)?),
        (None, None, key) => key.map(Into::into),
    };
    if item.traceparent.as_deref().is_some_and(|traceparent| !trace_context::is_valid(traceparent)) {
        let why = "this is not a W3C Trace Context `traceparent`, such as \
                   00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        return Err(misplaced("traceparent", why));
    }
    let timing = core::Timing {
        due_ms: due_at(item.due_at.as_deref(), "due_at")?,
        postpone_max_ms: item.postpone_max_ms,
        after: after(item.after, item.if_failed)?,
        newest_known: None,
    };
    Ok(core::NewItem {
        key_values,
        data,
        content_type,
        options,
        delay_ms: item.delay_ms.unwrap_or(0),
        expires_in_ms: item.expires_in_ms,
        idempotency_key,
        trace: item.traceparent.map(Into::into),
        timing: (timing != core::Timing::default()).then(|| timing.into()),
        source: source.map(Box::new),
        costs: costs(item.costs),
        member: member(item.group.as_ref(), item.group_index)?,
        declared: item.declared.map(task::of_job).transpose().map_err(|it| it.inside("declared."))?.map(Box::new),
        on_failure: item.on_failure.map(queue::handler).map(Box::new),
        copy_of: item.copy_of.map(Box::new),
        behind: willow_core::queue::Behind::Nothing,
        read_from: None,
    })
}

fn member(group: Option<&KeyValuesInput>, index: Option<u32>) -> Result<Option<Box<core::Member>>, Failure> {
    match group {
        Some(group) => Ok(Some(Box::new(core::Member { group: key_values(group, Origin::User, "group")?, index }))),
        None if index.is_some() => Err(misplaced("group_index", "`group_index` needs `group`")),
        None => Ok(None),
    }
}

/// Where an item comes from.
fn source(
    source: Option<ItemSource>,
    id: Option<&str>,
    created_at: Option<&str>,
) -> Result<Option<core::ItemSource>, Failure> {
    let Some(ItemSource { name, position }) = source else {
        return match id.map(|_| "source_id").or_else(|| created_at.map(|_| "source_created_at")) {
            Some(field) => Err(misplaced(field, &format!("`{field}` needs `source`"))),
            None => Ok(None),
        };
    };
    Ok(Some(core::ItemSource {
        id: source_id(id, "source_id")?,
        created_ms: due_at(created_at, "source_created_at")?,
        ..source_position(&name, position, "source")?
    }))
}

/// An item that its producer asks about.
pub(crate) fn sent_item(item: &SentItem, field: &str) -> Result<core::ItemSource, Failure> {
    let id = source_id(item.id.as_deref(), &format!("{field}.id"))?;
    Ok(core::ItemSource { id, ..source_position(&item.name, item.position, field)? })
}

fn source_position(name: &str, position: u64, field: &str) -> Result<core::ItemSource, Failure> {
    let name_field = format!("{field}.name");
    if !(1..=SOURCE_NAME_BYTES).contains(&name.len()) {
        return Err(out_of_bounds(&name_field, &format!("1 to {SOURCE_NAME_BYTES} bytes")));
    }
    chosen_name(name, &name_field)?;
    if position > SOURCE_POSITION_MAX {
        return Err(out_of_bounds(&format!("{field}.position"), &format!("0 to {SOURCE_POSITION_MAX}")));
    }
    Ok(core::ItemSource::new(name, position))
}

fn source_id(id: Option<&str>, field: &str) -> Result<Option<u64>, Failure> {
    if id.is_some_and(|id| !(1..=SOURCE_ID_BYTES).contains(&id.len())) {
        return Err(out_of_bounds(field, &format!("1 to {SOURCE_ID_BYTES} bytes")));
    }
    Ok(id.map(core::ItemSource::hash_id))
}

/// The same as the caller has given it.
pub(crate) fn after_out(after: Option<core::After>) -> (Vec<Earlier>, Option<IfFailed>) {
    let Some(after) = after else { return (vec![], None) };
    let earlier = |other| match other {
        core::Other::Item(item) => Earlier { item: Some(item), ..Earlier::default() },
        core::Other::Channel(channel) => Earlier { key_values: Some(channel.into()), ..Earlier::default() },
        core::Other::ItemIn(queue, item) => {
            Earlier { item: Some(item), queue: Some(queue.into()), ..Earlier::default() }
        }
        core::Other::ChannelIn(queue, channel) => {
            Earlier { key_values: Some(channel.into()), queue: Some(queue.into()), ..Earlier::default() }
        }
        core::Other::Group(group) => Earlier { group: Some(group.into()), ..Earlier::default() },
    };
    (after.others.into_iter().map(earlier).collect(), after.ignores_failures.then_some(IfFailed::Continue))
}

/// What the item waits for.
fn after(earlier: Vec<Earlier>, if_failed: Option<IfFailed>) -> Result<Option<core::After>, Failure> {
    if earlier.is_empty() {
        return match if_failed {
            Some(_) => Err(misplaced("if_failed", "`if_failed` belongs to `after`")),
            None => Ok(None),
        };
    }
    if earlier.len() > limits::WAITED_FOR {
        return Err(out_of_bounds("after", &format!("at most {}", limits::WAITED_FOR)));
    }
    let other = |(index, earlier): (usize, Earlier)| {
        let field = format!("after[{index}]");
        let checked = |pairs, name| key_values(&pairs, Origin::User, &format!("{field}.{name}"));
        Ok(match (earlier.item, earlier.key_values, earlier.group, label(earlier.queue, &field)?) {
            (Some(item), None, None, None) => core::Other::Item(item),
            (Some(item), None, None, Some(queue)) => core::Other::ItemIn(queue, item),
            (None, Some(pairs), None, None) => core::Other::Channel(checked(pairs, "key_values")?),
            (None, Some(pairs), None, Some(queue)) => core::Other::ChannelIn(queue, checked(pairs, "key_values")?),
            (None, None, Some(pairs), None) => core::Other::Group(checked(pairs, "group")?),
            _ => {
                return Err(misplaced(
                    &field,
                    "give either `item` or `key_values`, each with an optional `queue`, or only `group`",
                ));
            }
        })
    };
    let others = earlier.into_iter().enumerate().map(other).collect::<Result<_, _>>()?;
    Ok(Some(core::After {
        others,
        ignores_failures: if_failed == Some(IfFailed::Continue),
        ended: Vec::new(),
        within: None,
    }))
}

/// A time in ms since the Unix epoch.
fn due_at(time: Option<&str>, field: &str) -> Result<Option<u64>, Failure> {
    time.map(willow_node::read_time).transpose().map_err(|error| misplaced(field, &error.to_string()))
}

/// What to change of items that no worker holds.
pub(crate) fn change(request: &ChangeItemsRequest) -> Result<core::ItemChange, Failure> {
    let ChangeItemsRequest { delay_ms, due_at: time, priority, .. } = request;
    if delay_ms.is_some() && time.is_some() {
        return Err(misplaced("due_at", "give `delay_ms` or `due_at`, not both"));
    }
    if (delay_ms, time, priority) == (&None, &None, &None) {
        return Err(misplaced("delay_ms", "give `delay_ms`, `due_at` or `priority`"));
    }
    Ok(core::ItemChange { delay_ms: *delay_ms, due_ms: due_at(time.as_deref(), "due_at")?, priority: *priority })
}

/// New data for a dead letter.
pub(crate) fn correction(item: Id, request: CorrectItemRequest) -> Result<core::Corrected, Failure> {
    let (data, content_type) = data(request.data, request.data_base64, request.content_type)?;
    Ok(core::Corrected { item, data, content_type })
}

pub(crate) fn result(found: core::ItemResult) -> ItemResult {
    let (ended, state, result, revision) = (false, None, None, None);
    let nothing =
        ItemResult { ended, state, progress: None, result, output: None, output_error: None, reason: None, revision };
    match found {
        core::ItemResult::Unfinished { state, progress } => {
            ItemResult { state: Some(state_out(state)), progress: super::owned(progress), ..nothing }
        }
        core::ItemResult::Ended { result, output, reason, revision, payload } => {
            assert!(payload.is_none(), "an output is loaded before it is sent");
            let (output, output_error) = self::output(output.map(Blob::Inline).as_ref());
            ItemResult {
                ended: true,
                result: Some(result),
                output,
                output_error,
                reason: super::owned(reason),
                revision: Some(revision),
                ..nothing
            }
        }
    }
}

/// The idempotency key of an item that is added once in the hour, day, week or month of this time.
fn once_per(per: CalendarPeriod, zone: Option<&str>, time_ms: u64) -> Result<Box<str>, Failure> {
    if per == CalendarPeriod::Year {
        return Err(out_of_bounds("once_per", "hour, day, week or month"));
    }
    let period = willow_node::period(per, zone.unwrap_or(UTC), time_ms);
    let period = period.map_err(|error| misplaced("time_zone", &error.to_string()))?;
    Ok(period.idempotency_key())
}

fn data(
    json: Option<RawJson>,
    base64: Option<String>,
    content_type: Option<String>,
) -> Result<(core::Data, Box<str>), Failure> {
    let (bytes, field): (core::Data, _) = match (json, base64) {
        (Some(_), Some(_)) => {
            return Err(misplaced("data_base64", "give either `data` or `data_base64`, not both"));
        }
        (Some(json), None) => {
            if let Err(error) = readable::check(json.get()) {
                let detail = format!("some parsers cannot read this JSON: {error}; send it as data_base64");
                return Err(misplaced("data", &detail));
            }
            (json.get().as_bytes().into(), "data")
        }
        (None, Some(text)) => match BASE64.decode(text) {
            Ok(bytes) => (bytes.into(), "data_base64"),
            Err(error) => {
                let detail = format!("data_base64 is not base64 (RFC 4648, section 4, with padding): {error}");
                return Err(misplaced("data_base64", &detail));
            }
        },
        (None, None) => {
            let content_type = checked_type(content_type, "content_type")?.unwrap_or_else(|| BYTES.into());
            return Ok((core::Data::from([]), content_type));
        }
    };
    if bytes.len() > ITEM_DATA_BYTES {
        return Err(out_of_bounds(field, &format!("at most {ITEM_DATA_BYTES} bytes")));
    }
    let is_json = field == "data";
    let content_type = checked_type(content_type, "content_type")?;
    match content_type {
        Some(given) if is_json && &*given != JSON => {
            Err(misplaced("content_type", "`data` is JSON; use `data_base64` for another content type"))
        }
        Some(given) => Ok((bytes, given)),
        None => Ok((bytes, if is_json { JSON } else { BYTES }.into())),
    }
}

fn checked_type(content_type: Option<String>, field: &str) -> Result<Option<Box<str>>, Failure> {
    match label(content_type, field)? {
        Some(text) if text.is_empty() || text.chars().any(char::is_control) => {
            Err(out_of_bounds(field, "1 to 256 bytes without control characters"))
        }
        checked => Ok(checked),
    }
}

/// The data as JSON, if that is its content type and it is valid JSON. Otherwise, as base64.
pub(super) fn data_out(data: &[u8], content_type: &str) -> (Option<RawJson>, Option<String>) {
    if content_type == JSON
        && let Some(json) = as_json(data)
    {
        return (Some(json), None);
    }
    (None, (!data.is_empty()).then(|| BASE64.encode(data)))
}

/// `None` if it is not JSON, or if some parsers could not read it, or if it is too deep for a reply. Data that came as
/// base64 was not checked before.
pub(super) fn as_json(data: &[u8]) -> Option<RawJson> {
    let text = std::str::from_utf8(data).ok()?;
    crate::json::check_depth(data, REPLY_DEPTH).ok()?;
    readable::check(text).ok()?;
    RawValue::from_string(text.to_owned()).ok().map(RawJson)
}

pub(crate) fn delivered(item: Id, token: LeaseToken) -> core::Delivered {
    let revision = willow_model::Revision(token.revision);
    core::Delivered { item, token: core::LeaseToken { revision, nonce: token.nonce } }
}

pub(crate) fn delivery(delivery: core::Delivery) -> wire::Delivery {
    assert!(delivery.payload.is_none(), "the data of a delivery is loaded before it is sent");
    let (data, data_base64) = data_out(&delivery.data, &delivery.content_type);
    let core::ItemDetails { member, after_groups, past, failure, copy_of: _ } =
        delivery.details.map(|details| *details).unwrap_or_default();
    let (group, group_index) = member.map_or((None, None), |member| (Some(member.group), member.index));
    wire::Delivery {
        item: delivery.item,
        channel: delivery.channel,
        key_values: delivery.key_values,
        data,
        data_base64,
        content_type: delivery.content_type.into(),
        traceparent: delivery.trace.as_deref().map(str::to_owned),
        attempt: delivery.attempt,
        revision: delivery.revision,
        lease_token: LeaseToken { revision: delivery.token.revision.0, nonce: delivery.token.nonce },
        expires_in_ms: delivery.expires_in_ms,
        priority: delivery.priority,
        age_ms: delivery.age_ms,
        costs: costs_out(&delivery.costs),
        timeout_in_ms: delivery.timeout_in_ms,
        group,
        group_index,
        after_groups,
        checkpoint: past.checkpoint.as_ref().and_then(json_of),
        last_progress: super::owned(past.progress),
        declared: delivery.job.as_ref().is_some_and(|job| job.fields.is_some() || job.schema.is_some()),
        defaults: delivery.job.as_ref().and_then(|job| job.defaults.as_deref().map(Into::into)),
        fields: delivery.job.and_then(|job| job.fields.as_deref().map(task::texts)),
        last_attempt: delivery.is_last_attempt,
        versioned: delivery.is_versioned,
        failure: failure.map(|failure| task::failure(*failure)),
    }
}

pub(crate) fn enqueued(done: &core::Enqueued) -> EnqueueReply {
    EnqueueReply {
        item: done.item,
        channel: done.channel,
        revision: done.revision,
        status: match done.how {
            core::How::Created => EnqueueStatus::Created,
            core::How::Updated => EnqueueStatus::Updated,
            core::How::Duplicate => EnqueueStatus::Duplicate,
        },
        waits_for: done.waits_for,
        unknown_after: done.unknown_after.iter().flatten().map(|at| usize::from(*at)).collect(),
        max_weight: done.max_weight,
        cost_exceeds_limit: done.is_too_costly,
    }
}

pub(crate) fn nacked(nacked: core::Nacked) -> NackReply {
    match nacked {
        core::Nacked::Retry { delay_ms } => NackReply { status: NackStatus::Retry, delay_ms: Some(delay_ms) },
        core::Nacked::DeadLetter => NackReply { status: NackStatus::DeadLetter, delay_ms: None },
        core::Nacked::Superseded => NackReply { status: NackStatus::Superseded, delay_ms: None },
        core::Nacked::Cancelled => NackReply { status: NackStatus::Cancelled, delay_ms: None },
    }
}

pub(crate) fn cancelled(cancelled: core::ItemCancelled) -> CancelReply {
    let status = match cancelled {
        core::ItemCancelled::Removed => CancelStatus::Removed,
        core::ItemCancelled::Stopping => CancelStatus::Stopping,
    };
    CancelReply { status }
}

pub(crate) fn state(state: ItemState) -> core::ItemState {
    match state {
        ItemState::Waiting => core::ItemState::Waiting,
        ItemState::Delayed => core::ItemState::Delayed,
        ItemState::InFlight => core::ItemState::InFlight,
        ItemState::Dead => core::ItemState::Dead,
    }
}

pub(super) fn state_out(state: core::ItemState) -> ItemState {
    match state {
        core::ItemState::Waiting => ItemState::Waiting,
        core::ItemState::Delayed => ItemState::Delayed,
        core::ItemState::InFlight | core::ItemState::Cancelled => ItemState::InFlight,
        core::ItemState::Dead => ItemState::Dead,
    }
}

/// An item to look at.
pub(crate) fn item(view: core::ItemView) -> Item {
    let data = view.data.as_ref().map(|data| data_out(data, &view.content_type));
    let (data, data_base64) = data.unwrap_or_default();
    let options = view.options;
    let declared = options.job.as_deref().filter(|_| view.data.is_some()).and_then(task::input_of);
    let core::ItemDetails { member, after_groups, past, failure, copy_of } =
        view.details.map(|details| *details).unwrap_or_default();
    let (group, group_index) = member.map_or((None, None), |member| (Some(member.group), member.index));
    Item {
        data_error: None,
        id: view.id,
        channel: view.channel,
        key_values: view.key_values,
        state: state_out(view.state),
        cancelled: view.state == core::ItemState::Cancelled,
        data,
        data_base64,
        content_type: view.content_type.into(),
        traceparent: view.trace.as_deref().map(str::to_owned),
        data_bytes: view.data_bytes,
        revision: view.revision,
        updatable: options.updatable,
        attempts: view.attempts,
        max_attempts: queue::max_attempts_out(options.max_attempts),
        backoff: queue::backoff_out(options.backoff),
        retry_position: options.retry_position,
        lease_ms: options.lease_ms,
        priority: options.priority,
        weight: options.weight,
        in_order: options.in_order,
        front: view.is_in_front,
        age_ms: view.age_ms,
        due_in_ms: view.due_in_ms,
        expires_in_ms: view.expires_in_ms,
        lease_expires_in_ms: view.lease_expires_in_ms,
        waited_ms: view.waited_ms,
        worked_ms: view.worked_ms,
        consumer: super::owned(view.consumer),
        progress: super::owned(view.progress),
        if_failed: view.ignores_failures.then_some(IfFailed::Continue),
        after: view.after,
        reason: super::owned(view.reason),
        death: view.death,
        costs: costs_out(&options.costs),
        max_runtime_ms: options.max_runtime_ms,
        queue: None,
        failed_attempts: past.failures.into_iter().map(failed_attempt).collect(),
        group,
        group_index,
        after_groups,
        checkpoint: past.checkpoint.as_ref().and_then(json_of),
        last_progress: super::owned(past.progress),
        failure: failure.map(|failure| task::failure(*failure)),
        version: view.version.as_deref().map(str::to_owned),
        on_failure: options.job.and_then(|job| job.on_failure.clone()).map(queue::handler_out),
        copy_of,
        declared,
    }
}

fn failed_attempt(failure: core::FailedAttempt) -> wire::FailedAttempt {
    wire::FailedAttempt {
        attempt: failure.attempt,
        consumer: super::owned(failure.consumer),
        ended_at: willow_node::on_the_clock(failure.ended_ms, UTC),
        worked_ms: failure.ended_ms.saturating_sub(failure.started_ms),
        reason: super::owned(failure.reason),
        traceback: failure
            .traceback
            .as_ref()
            .and_then(Blob::data)
            .map(|text| String::from_utf8_lossy(text).into_owned()),
    }
}

/// `None` unless it is loaded.
fn json_of(blob: &Blob) -> Option<RawJson> {
    as_json(blob.data()?)
}

/// A loaded result, or else why it is missing.
pub(super) fn output(output: Option<&Blob>) -> (Option<RawJson>, Option<String>) {
    let output = output.and_then(json_of);
    let error = output.as_ref().and_then(RawJson::as_output_error);
    (output.filter(|_| error.is_none()), error)
}
