//! An item to add, alone or in a batch. Part of [`crate::item`].

use std::{collections::BTreeMap, str::FromStr};

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use willow_model::reserved::RESULT_ERROR;

use super::{FailureHandler, JobDeclaration, source::ItemSource};
use crate::{
    keys::{Costs, Id, KeyValues, KeyValuesInput},
    limiter::{CalendarPeriod, Limit},
    object::present,
    options::with_item_options,
    queue::{Backoff, IfFailed, ItemDefaults, Position},
};

#[cfg(feature = "schema")]
use utoipa::openapi::{Object, ObjectBuilder, Type, schema::SchemaType};
#[cfg(feature = "schema")]
use willow_model::limits::IDEMPOTENCY_KEY_BYTES;

#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};

/// A longer reason for a missing result is cut.
const OUTPUT_ERROR_BYTES: usize = 256;

/// JSON that is passed on exactly as it was written. Two values are equal if their text is.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RawJson(pub Box<RawValue>);

impl RawJson {
    /// The JSON of a value.
    ///
    /// # Errors
    /// When the value cannot be JSON, such as a map with keys that are not strings.
    pub fn of(value: &impl Serialize) -> Result<Self, serde_json::Error> {
        serde_json::value::to_raw_value(value).map(Self)
    }

    /// What a worker reports in place of a result that cannot be stored. The producer gets the reason as
    /// [`output_error`](super::ItemResult::output_error).
    #[must_use]
    pub fn output_error(reason: &str) -> Self {
        let reason = &reason[..reason.floor_char_boundary(OUTPUT_ERROR_BYTES)];
        Self::of(&BTreeMap::from([(RESULT_ERROR, reason)])).expect("a map of texts is JSON")
    }

    /// The reason, if this is an [`output_error`](Self::output_error).
    #[must_use]
    pub fn as_output_error(&self) -> Option<String> {
        self.get().contains(RESULT_ERROR).then_some(())?;
        let mut fields: BTreeMap<String, String> = serde_json::from_str(self.get()).ok()?;
        fields.remove(RESULT_ERROR).filter(|_| fields.is_empty())
    }

    /// The JSON text.
    #[must_use]
    pub fn get(&self) -> &str {
        self.0.get()
    }
}

impl Eq for RawJson {}

impl PartialEq for RawJson {
    fn eq(&self, other: &Self) -> bool {
        self.get() == other.get()
    }
}

#[cfg(feature = "schema")]
fn idempotency_key() -> Object {
    ObjectBuilder::new()
        .schema_type(SchemaType::from_iter([Type::String, Type::Null]))
        .min_length(Some(1))
        .max_length(Some(IDEMPOTENCY_KEY_BYTES))
        .description(Some(format!(
            "Deduplication: if you enqueue with the same key again within ten minutes, the response has the first \
             item, and nothing is added. With other key values or data, the item is refused. At most \
             {IDEMPOTENCY_KEY_BYTES} bytes."
        )))
        .build()
}

/// A dependency of an item. Give one of `item`, `key_values` and `group`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"key_values": {"repo": "willow", "os": "linux"}})))]
pub struct Earlier {
    /// This item, in any queue of the space. If it has finished, it must still be known to have succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<IdSchema>))]
    pub item: Option<Id>,
    /// All items that the channel with these key values has now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<KeyValuesSchema>))]
    pub key_values: Option<KeyValuesInput>,
    /// The name of the queue of `item` or `key_values`, if that is another one. An item needs it only if just the history
    /// of its queue still has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// The item group with these key values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<KeyValuesSchema>))]
    pub group: Option<KeyValuesInput>,
}

/// The fields of an item to add, alone or with those of the whole request.
macro_rules! new_item {
    ($(#[$meta:meta])* pub struct $name:ident { $($extra:tt)* }) => {
        with_item_options! {
            $(#[$meta])*
            pub struct $name {
                /// The key values of its channel. The channel is created with its first item.
                #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
                pub key_values: KeyValuesInput,
                /// Its data: any JSON, which is kept as you write it. The content type is then `application/json`. Give
                /// either this or `data_base64`, or neither for an item without data.
                #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
                #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
                pub data: Option<RawJson>,
                /// Its data, any bytes up to 1 MiB, in base64 (RFC 4648, section 4).
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(max_length = 1398104))]
                pub data_base64: Option<String>,
                /// The content type of `data_base64`, at most 256 bytes. The default is `application/octet-stream`.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 256))]
                pub content_type: Option<String>,
                /// The item is not delivered before this time has passed, in ms. The default is 0.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
                pub delay_ms: Option<u64>,
                /// The item is not delivered before this time, such as `2026-12-24T08:00:00+01:00`.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(max_length = 256))]
                pub due_at: Option<String>,
                /// Debounce: if this updates a delayed item, that item is postponed until this one would be due, but
                /// for no longer than this after the first one was added, in ms. So a burst of changes leads to one
                /// item. This makes the item updatable. Without it, an update never postpones an item.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
                pub postpone_max_ms: Option<u64>,
                /// Dependencies: the item is not delivered until these items and item groups have finished. At most
                /// 100.
                #[serde(default, skip_serializing_if = "Vec::is_empty")]
                #[cfg_attr(feature = "schema", schema(max_items = 100))]
                pub after: Vec<Earlier>,
                /// What happens if a dependency fails. The default is `give_up`.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                pub if_failed: Option<IfFailed>,
                /// Time to live: if the item is not completed within this time, in ms, it is dead-lettered. This must
                /// be later than it is due.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 31622400000_i64))]
                pub expires_in_ms: Option<u64>,
                /// Deduplication: if you enqueue with the same key again, the response has the first item, and nothing
                /// is added.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(schema_with = idempotency_key))]
                pub idempotency_key: Option<String>,
                /// Deduplication by period: adds the item only once in this period, however many callers enqueue it. If
                /// its channel has had such an item in the same hour, day, week or month, the response has that item,
                /// and nothing is added. It makes no difference whether it is done already.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                pub once_per: Option<CalendarPeriod>,
                /// The time zone in which `once_per` starts and ends, such as `Europe/Berlin`. The default is `UTC`.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 256))]
                pub time_zone: Option<String>,
                /// The trace to which the work on the item belongs, like the header `traceparent` of W3C Trace Context.
                /// Its worker gets it with the item. By default, this is the header `traceparent` of the request.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(pattern = "^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$"))]
                pub traceparent: Option<String>,
                /// Where the item comes from. The queue remembers the last position of each source for as long as it
                /// exists. If the item does not come after it, the queue has it already, and you get `ALREADY_ADDED`.
                /// If such an item is refused for another reason, those after it in the same request are not added
                /// either. `source_id` changes both.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                pub source: Option<ItemSource>,
                /// Identifies the item in its `source`, such as the primary key of a row. 1 to 128 bytes. With it,
                /// `ALREADY_ADDED` means that this very item was added, and a refusal blocks only the later items of
                /// its channel.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
                pub source_id: Option<String>,
                /// When the item was created in its `source`, such as `2026-12-24T08:00:00Z`. `delay_ms`,
                /// `expires_in_ms` and `once_per` count from then. An item that has expired already is dead-lettered.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(max_length = 256))]
                pub source_created_at: Option<String>,
                /// What it counts under rules with a unit, such as `{"tokens": 1500}`. At most 8 units, each from 0 to
                /// 10^12.
                #[serde(default, skip_serializing_if = "Costs::is_empty")]
                #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
                pub costs: Costs,
                /// The key values of the item group that it joins. The group must exist, and must not be sealed.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(value_type = Option<KeyValuesSchema>))]
                pub group: Option<KeyValuesInput>,
                /// Its position among the results of its group. If the group has the same item at this index, nothing is
                /// added, so a fan-out can be repeated. By default, it is one more than the highest index so far.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(maximum = 1000000))]
                pub group_index: Option<u32>,
                /// For a job of a task: what its producer declares of that task.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                pub declared: Option<JobDeclaration>,
                /// What is enqueued if it becomes a dead letter. It replaces the handler of its task or its queue.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                pub on_failure: Option<FailureHandler>,
                /// The item that this one is restored from, as by `willow cluster restore --queue`. Items and jobs show it. Such
                /// a copy never replaces a waiting updatable item: if it is updatable itself, it counts as a duplicate of that.
                #[serde(default, skip_serializing_if = "Option::is_none")]
                #[cfg_attr(feature = "schema", schema(value_type = Option<IdSchema>))]
                pub copy_of: Option<Id>,
                $($extra)*
            }
        }
    };
}

new_item! {
    /// An item of a batch. Options that you leave out come from the queue's defaults.
    #[cfg_attr(feature = "schema", schema(example = json!({
        "key_values": {"repo": "willow", "os": "linux"}, "data": {"commit": "3f2a91c"}
    })))]
    pub struct NewItem {}
}

new_item! {
    /// Adds one item. Options that you leave out come from the queue's defaults.
    #[cfg_attr(feature = "schema", schema(example = json!({
        "key_values": {"repo": "willow", "branch": "main", "os": "linux"}, "data": {"commit": "3f2a91c"},
        "priority": 10, "delay_ms": 0, "idempotency_key": "3f2a91c-linux"
    })))]
    pub struct EnqueueRequest {
        /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
        /// `Idempotency-Key` does the same.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
        pub request_id: Option<String>,
    }
}

/// Moves the fields that both types have from a value of one into a value of the other.
macro_rules! with_fields_of {
    ($item:expr, $name:ident { $($extra:tt)* }) => {
        $name {
            key_values: $item.key_values,
            data: $item.data,
            data_base64: $item.data_base64,
            content_type: $item.content_type,
            updatable: $item.updatable,
            max_attempts: $item.max_attempts,
            backoff: $item.backoff,
            retry_position: $item.retry_position,
            lease_ms: $item.lease_ms,
            priority: $item.priority,
            weight: $item.weight,
            in_order: $item.in_order,
            delay_ms: $item.delay_ms,
            due_at: $item.due_at,
            postpone_max_ms: $item.postpone_max_ms,
            after: $item.after,
            if_failed: $item.if_failed,
            expires_in_ms: $item.expires_in_ms,
            idempotency_key: $item.idempotency_key,
            once_per: $item.once_per,
            time_zone: $item.time_zone,
            traceparent: $item.traceparent,
            source: $item.source,
            source_id: $item.source_id,
            source_created_at: $item.source_created_at,
            max_runtime_ms: $item.max_runtime_ms,
            costs: $item.costs,
            group: $item.group,
            group_index: $item.group_index,
            declared: $item.declared,
            on_failure: $item.on_failure,
            copy_of: $item.copy_of,
            $($extra)*
        }
    };
}

impl EnqueueRequest {
    /// An item without data, and with the defaults of its queue.
    #[must_use]
    pub fn new(key_values: impl Into<KeyValuesInput>) -> Self {
        NewItem::new(key_values).into_request(None)
    }

    /// The same item with this data, as JSON.
    ///
    /// # Errors
    /// When the value cannot be JSON, such as a map with keys that are not strings.
    pub fn with_data(self, data: &impl Serialize) -> Result<Self, serde_json::Error> {
        Ok(Self { data: Some(RawJson::of(data)?), ..self })
    }
}

/// An item with these key values, such as `branch=main os=linux`.
impl FromStr for EnqueueRequest {
    type Err = willow_model::Error;

    fn from_str(key_values: &str) -> Result<Self, Self::Err> {
        key_values.parse::<KeyValues>().map(Self::new)
    }
}

/// An item with these key values, such as `branch=main os=linux`.
impl FromStr for NewItem {
    type Err = willow_model::Error;

    fn from_str(key_values: &str) -> Result<Self, Self::Err> {
        key_values.parse::<KeyValues>().map(Self::new)
    }
}

impl NewItem {
    /// An item without data, and with the defaults of its queue.
    #[must_use]
    pub fn new(key_values: impl Into<KeyValuesInput>) -> Self {
        Self {
            key_values: key_values.into(),
            data: None,
            data_base64: None,
            content_type: None,
            updatable: None,
            max_attempts: None,
            backoff: None,
            retry_position: None,
            lease_ms: None,
            priority: None,
            weight: None,
            in_order: None,
            delay_ms: None,
            due_at: None,
            postpone_max_ms: None,
            after: vec![],
            if_failed: None,
            expires_in_ms: None,
            idempotency_key: None,
            once_per: None,
            time_zone: None,
            traceparent: None,
            source: None,
            source_id: None,
            source_created_at: None,
            max_runtime_ms: None,
            costs: Costs::new(),
            group: None,
            group_index: None,
            declared: None,
            on_failure: None,
            copy_of: None,
        }
    }

    /// The options that the item sets. The others come from the queue's defaults.
    #[must_use]
    pub fn options(&self) -> ItemDefaults {
        ItemDefaults {
            updatable: self.updatable,
            max_attempts: self.max_attempts,
            backoff: self.backoff,
            retry_position: self.retry_position,
            lease_ms: self.lease_ms,
            priority: self.priority,
            weight: self.weight,
            in_order: self.in_order,
            max_runtime_ms: self.max_runtime_ms,
        }
    }

    /// Replaces all its options.
    pub fn set_options(&mut self, options: ItemDefaults) {
        let ItemDefaults {
            updatable,
            max_attempts,
            backoff,
            retry_position,
            lease_ms,
            priority,
            weight,
            in_order,
            max_runtime_ms,
        } = options;
        (self.updatable, self.max_attempts, self.backoff) = (updatable, max_attempts, backoff);
        (self.retry_position, self.lease_ms) = (retry_position, lease_ms);
        (self.priority, self.weight, self.in_order) = (priority, weight, in_order);
        self.max_runtime_ms = max_runtime_ms;
    }

    /// The request that adds only this item.
    #[must_use]
    pub fn into_request(self, request_id: Option<String>) -> EnqueueRequest {
        with_fields_of!(self, EnqueueRequest { request_id })
    }
}

impl EnqueueRequest {
    /// The item, and the request id.
    #[must_use]
    pub fn split(self) -> (NewItem, Option<String>) {
        (with_fields_of!(self, NewItem {}), self.request_id)
    }
}

crate::object::object! {
    Earlier,
    NewItem,
    EnqueueRequest,
}
