//! How structs of requests are read.
//!
//! The derived `Deserialize` of a struct also accepts a list of its values. So `[]` would be a valid request if all
//! fields are optional. [`object`] makes a struct accept only objects.
//!
//! Requests refuse fields that they do not know. Some replies show a part of a request again, such as the defaults of a queue.
//! [`read_reply`] ignores unknown fields there too, because a newer server may have more of them.

use std::cell::Cell;

use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, DeserializeSeed, IgnoredAny, IntoDeserializer, MapAccess, Visitor},
    forward_to_deserialize_any,
};

thread_local! {
    /// Whether this thread reads a reply now.
    static IS_REPLY: Cell<bool> = const { Cell::new(false) };
}

/// Reads the reply of a server that may be newer than this program.
pub fn read_reply<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    let before = IS_REPLY.replace(true);
    let reply = serde_json::from_slice(json);
    IS_REPLY.set(before);
    reply
}

/// Reads an optional field for which `null` does not mean that it is absent. `null` is either a value of the field, or
/// refused.
pub(crate) fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

/// Asks for a map where a struct is wanted.
pub(crate) struct ObjectOnly<D>(pub(crate) D);

impl<'de, D: Deserializer<'de>> Deserializer<'de> for ObjectOnly<D> {
    type Error = D::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        // One visitor type for requests and replies, so that the derived code of each struct is instantiated only once.
        self.0.deserialize_map(KnownFields { of: visitor, fields: IS_REPLY.get().then_some(fields) })
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

/// Passes only known fields on: as a visitor of an object, and as the object that this visitor gets.
struct KnownFields<T> {
    of: T,
    /// `None` passes all fields on.
    fields: Option<&'static [&'static str]>,
}

impl<'de, V: Visitor<'de>> Visitor<'de> for KnownFields<V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.of.expecting(formatter)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.of.visit_map(KnownFields { of: map, fields: self.fields })
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for KnownFields<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        let Some(fields) = self.fields else { return self.of.next_key_seed(seed) };
        next_known_key(&mut self.of, fields)?.map(|name| seed.deserialize(name.into_deserializer())).transpose()
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, A::Error> {
        self.of.next_value_seed(seed)
    }
}

/// Skips unknown fields. This does not depend on the struct, so it is compiled once for each deserializer.
#[inline(never)]
fn next_known_key<'de, A: MapAccess<'de>>(
    map: &mut A,
    fields: &[&'static str],
) -> Result<Option<&'static str>, A::Error> {
    while let Some(name) = map.next_key::<String>()? {
        if let Some(known) = fields.iter().find(|field| **field == name) {
            return Ok(Some(known));
        }
        map.next_value::<IgnoredAny>()?;
    }
    Ok(None)
}

/// Implements `Serialize` and `Deserialize` for structs that derive them with `#[serde(remote = "Self")]`. This
/// attribute turns the derived code into functions of the struct.
macro_rules! object {
    ($($type:ty),+ $(,)?) => {
        $(
            impl serde::Serialize for $type {
                fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                    Self::serialize(self, serializer)
                }
            }

            impl<'de> serde::Deserialize<'de> for $type {
                fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                    Self::deserialize(crate::object::ObjectOnly(deserializer))
                }
            }
        )+
    };
}

pub(crate) use object;

#[cfg(test)]
mod tests {
    use crate::{
        item::DequeueRequest,
        lock::AcquireRequest,
        queue::{CreateQueueRequest, ItemDefaults},
    };

    #[test]
    fn a_list_is_no_request_and_no_part_of_one() {
        assert!(serde_json::from_str::<DequeueRequest>("{}").is_ok());
        assert!(serde_json::from_str::<DequeueRequest>("[]").is_err());
        assert!(serde_json::from_str::<DequeueRequest>("null").is_err());
        assert!(serde_json::from_str::<AcquireRequest>(r#"{"locks": [[{"a": 1}]]}"#).is_err());
        assert!(serde_json::from_str::<CreateQueueRequest>(r#"{"name": "q", "defaults": []}"#).is_err());
        assert!(serde_json::from_str::<DequeueRequest>(r#"{"order": {"round_robin": ["c"]}}"#).is_err());
    }

    #[test]
    fn a_reply_may_have_fields_that_are_unknown_yet() {
        let newer = br#"{"backoff": {"initial_ms": 7, "shape": [{}]}, "priority": 3, "mood": {"a": [1]}}"#;
        let defaults: ItemDefaults = super::read_reply(newer).unwrap();
        assert_eq!((defaults.priority, defaults.backoff.unwrap().initial_ms), (Some(3), Some(7)));
        assert!(serde_json::from_slice::<ItemDefaults>(newer).is_err(), "a request refuses them");
        assert!(super::read_reply::<ItemDefaults>(b"[true]").is_err());
    }

    #[test]
    fn what_is_written_reads_back() {
        let request = CreateQueueRequest {
            name: "q".to_owned(),
            key_values: None,
            max_items: Some(crate::limiter::Limit::At(1)),
            max_dead_letters: None,
            history_bytes: None,
            max_bytes: None,
            defaults: Some(ItemDefaults { priority: Some(-1), ..Default::default() }),
            request_id: None,
            keep_results_ms: None,
            keep_records_ms: None,
            max_record_bytes: None,
            metric_keys: None,
            on_failure: None,
        };
        let json = serde_json::to_string(&request).unwrap();
        assert_eq!(json, r#"{"name":"q","max_items":1,"defaults":{"priority":-1}}"#);
        assert_eq!(serde_json::from_str::<CreateQueueRequest>(&json).unwrap(), request);
    }
}
