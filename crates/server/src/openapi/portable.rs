//! Rewrites schemas into forms from which code generators make a correct client. The lane `java` tests the result.
//!
//! | Schema | Becomes | Otherwise, a generated client |
//! |---|---|---|
//! | `format: uint64` and the like | `int64` or `int32`, with the original in `x-willow-format` | uses 32 bits |
//! | `Override` | an alias of `RuleOverride`, which names it in `x-willow-alias` | hides `java.lang.Override` |
//! | `Limit` | `anyOf` | finds that a number is also a string, and fails |
//! | `EnqueueResult` | its `oneOf` inside an `allOf`, which gives one class with all fields | matches both choices |
//! | `Value` | has a choice that nothing matches, which gives an untyped value | reads the number 4 as `"4"` |
//! | any JSON in a request | a reference to `AnyJson` | sends `null` if it is unset |
//! | the lists of `Tests` | nullable | sends `[]` if they are unset |
//!
//! `clients/generate/exact.py` reverses this for our own clients.

use serde_json::{Map, Value, json};

use super::visit;

/// Rewrites a whole document.
pub(super) fn rewrite(document: &mut Value) {
    visit::schemas(document, &|schema| {
        signed_format(schema);
        refer_to_any_json(schema);
    });
    let schemas = &mut document["components"]["schemas"];
    schemas["AnyJson"] = json!({"description": "Any JSON value."});

    // With any other keyword, the alias would become a class.
    let alias = json!({"$ref": "#/components/schemas/RuleOverride"});
    schemas["RuleOverride"] = std::mem::replace(&mut schemas["Override"], alias);
    schemas["RuleOverride"]["x-willow-alias"] = "Override".into();

    schemas["Limit"]["anyOf"] = take_choices(&mut schemas["Limit"]);
    schemas["Limit"]["anyOf"][0]["format"] = "int64".into();

    schemas["EnqueueResult"]["allOf"] = json!([{"oneOf": take_choices(&mut schemas["EnqueueResult"])}]);

    // With a choice of each JSON type, openapi-generator keeps the value as it was parsed. Some tools ignore `not`, and
    // others an empty `enum`.
    let nothing = json!({
        "description": "Matches nothing: a list is not a value.", "type": "array", "items": {}, "enum": [], "not": {},
    });
    schemas["Value"]["anyOf"].as_array_mut().expect("`Value` has choices").push(nothing);

    for list in ["in", "types"] {
        schemas["Tests"]["properties"][list]["type"] = json!(["array", "null"]);
    }
}

fn take_choices(schema: &mut Value) -> Value {
    schema.as_object_mut().and_then(|schema| schema.remove("oneOf")).expect("the schema has choices")
}

/// OpenAPI itself defines only `int32` and `int64`. The bounds stay exact.
fn signed_format(schema: &mut Map<String, Value>) {
    let Some(maximum) = schema.get("maximum").and_then(Value::as_f64) else { return };
    let signed = if maximum > f64::from(i32::MAX) { "int64" } else { "int32" };
    let format = schema.get("format").and_then(Value::as_str);
    if format.is_some_and(|format| format.starts_with("uint"))
        && let Some(exact) = schema.insert("format".to_owned(), signed.into())
    {
        schema.insert("x-willow-format".to_owned(), exact);
    }
}

fn refer_to_any_json(schema: &mut Map<String, Value>) {
    let is_request = schema.get("additionalProperties") == Some(&Value::Bool(false));
    let Some(Value::Object(fields)) = schema.get_mut("properties").filter(|_| is_request) else { return };
    for field in fields.values_mut().filter_map(Value::as_object_mut) {
        if field.keys().all(|keyword| keyword == "description") {
            field.insert("allOf".to_owned(), json!([{"$ref": "#/components/schemas/AnyJson"}]));
        }
    }
}
