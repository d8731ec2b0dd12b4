//! The order in which the values of a key take turns. Part of [`crate::item`].

use std::fmt;

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, value::MapAccessDeserializer},
};
#[cfg(feature = "schema")]
use utoipa::{
    PartialSchema, ToSchema,
    openapi::{ObjectBuilder, Ref, RefOr, Schema, Type, schema::OneOfBuilder},
};
use willow_model::Value;

/// A key whose values take turns (fair queuing). In JSON, it is the key alone, or an object if some values
/// have weights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fair {
    /// The key, or `metadata.` and a metadata key.
    pub key: String,
    /// Values that have more than one turn in a row.
    pub weights: Vec<FairWeight>,
}

/// A key whose values take turns, some of them more than one in a row (weighted fair queuing).
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct WeightedFair {
    /// The key, or `metadata.` and a metadata key.
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 137))]
    key: String,
    /// Values that have more than one turn in a row. At most 100.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schema(max_items = 100))]
    weights: Vec<FairWeight>,
}

/// How many turns in a row a value has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct FairWeight {
    /// The value.
    #[cfg_attr(feature = "schema", schema(schema_with = value))]
    pub value: Value,
    /// The number of its turns. All other values have one.
    #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 100))]
    pub weight: u32,
}

/// The derive does not know a type with the name `Value`.
#[cfg(feature = "schema")]
fn value() -> Ref {
    Ref::builder().ref_location_from_schema_name("Value").description(Some("The value.")).build()
}

impl From<&str> for Fair {
    fn from(key: &str) -> Self {
        Self { key: key.to_owned(), weights: Vec::new() }
    }
}

impl Serialize for Fair {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.weights.is_empty() {
            return serializer.serialize_str(&self.key);
        }
        WeightedFair { key: self.key.clone(), weights: self.weights.clone() }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Fair {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;

        impl<'de> de::Visitor<'de> for Visitor {
            type Value = Fair;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a key, or an object with `key` and `weights`")
            }

            fn visit_str<E>(self, key: &str) -> Result<Fair, E> {
                Ok(key.into())
            }

            fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<Fair, A::Error> {
                let WeightedFair { key, weights } = WeightedFair::deserialize(MapAccessDeserializer::new(map))?;
                Ok(Fair { key, weights })
            }
        }

        deserializer.deserialize_any(Visitor)
    }
}

#[cfg(feature = "schema")]
impl PartialSchema for Fair {
    fn schema() -> RefOr<Schema> {
        let (shortest, longest) =
            (Some(1), Some(willow_model::METADATA_PREFIX.len() + willow_model::limits::KEY_BYTES));
        let key = ObjectBuilder::new().schema_type(Type::String).min_length(shortest).max_length(longest);
        OneOfBuilder::new()
            .item(key)
            .item(Ref::from_schema_name(WeightedFair::name()))
            .description(Some(
                "A key, or `metadata.` and a metadata key. Use an object to give weights to some of its values.",
            ))
            .into()
    }
}

#[cfg(feature = "schema")]
impl ToSchema for Fair {
    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        schemas.push((WeightedFair::name().into(), WeightedFair::schema()));
        WeightedFair::schemas(schemas);
    }
}

crate::object::object! {
    FairWeight,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_key_alone_or_with_weights() {
        let fair = Fair::from("namespace");
        assert_eq!(serde_json::to_value(&fair).unwrap(), json!("namespace"));
        let weighted = Fair { weights: vec![FairWeight { value: "prod".into(), weight: 3 }], ..fair };
        let json = json!({"key": "namespace", "weights": [{"value": "prod", "weight": 3}]});
        assert_eq!(serde_json::to_value(&weighted).unwrap(), json);
        assert_eq!(serde_json::from_value::<Fair>(json).unwrap(), weighted);
        let error = serde_json::from_value::<Fair>(json!(["namespace"])).unwrap_err().to_string();
        assert!(error.contains("a key, or an object with `key` and `weights`"), "{error}");
        assert!(serde_json::from_value::<Fair>(json!({"key": "a", "weight": []})).is_err());
    }
}
