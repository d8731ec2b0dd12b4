//! The types in the reference, with their fields.

use std::fmt::Write;

use serde_json::Value;

use super::{escape, example_of, field, markdown};

pub(super) fn schemas(out: &mut String, document: &Value) {
    out.push_str("<h2 id=\"schemas\">Schemas</h2>");
    for (name, schema) in document["components"]["schemas"].as_object().into_iter().flatten() {
        let _written =
            write!(out, "<section id=\"schema-{name}\"><h3>{name}</h3>{}", markdown(field(schema, "description")));
        properties(out, schema);
        variants(out, schema);
        if schema["properties"].is_null() && !has_objects(schema) {
            let _written = write!(out, "<p>{}</p>", type_of(schema));
        }
        if let Some(example) = example_of(schema) {
            let text = serde_json::to_string_pretty(example).unwrap_or_default();
            let _written = write!(out, "<pre>{}</pre>", escape(&text));
        }
        out.push_str("</section>");
    }
}

fn properties(out: &mut String, schema: &Value) {
    let Some(properties) = schema["properties"].as_object().filter(|properties| !properties.is_empty()) else { return };
    let required = schema["required"].as_array().map_or(&[][..], Vec::as_slice);
    out.push_str("<table>");
    for (name, property) in properties {
        let mark = if required.iter().any(|one| one == name) { "" } else { " <span class=\"facts\">optional</span>" };
        let _written = write!(
            out,
            "<tr><td><code>{}</code>{mark}</td><td>{}{}</td><td>{}</td></tr>",
            escape(name),
            type_of(property),
            bounds(property),
            markdown(description(property)),
        );
    }
    out.push_str("</table>");
}

/// Whether a schema has alternatives that are objects. These need a table.
fn has_objects(schema: &Value) -> bool {
    schema["oneOf"].as_array().is_some_and(|choices| choices.iter().any(|choice| choice["properties"].is_object()))
}

/// A row for each alternative.
fn variants(out: &mut String, schema: &Value) {
    let Some(choices) = schema["oneOf"].as_array().filter(|_| has_objects(schema)) else { return };
    out.push_str("<table>");
    for choice in choices {
        let tag = tag(choice);
        let name = match tag {
            Some((_, value)) => format!("<code>{}</code>", escape(&value.to_string())),
            None => only_field(choice).unwrap_or_else(|| type_of(choice)),
        };
        let _written = write!(out, "<tr><td>{name}</td><td>{}", markdown(field(choice, "description")));
        if let Some((tag, _)) = tag {
            let mut others = choice.clone();
            others["properties"].as_object_mut().and_then(|properties| properties.remove(tag));
            properties(out, &others);
        }
        out.push_str("</td></tr>");
    }
    out.push_str("</table>");
}

/// The property that identifies the alternative, and its value.
fn tag(choice: &Value) -> Option<(&str, &Value)> {
    let mut properties = choice["properties"].as_object()?.iter();
    properties.find_map(|(name, property)| match property["enum"].as_array()?.as_slice() {
        [value] => Some((name.as_str(), value)),
        _ => None,
    })
}

/// A variant whose name is the only field of an object: `{"round_robin": RoundRobin}`.
fn only_field(choice: &Value) -> Option<String> {
    let (name, property) = choice["properties"].as_object()?.iter().next()?;
    Some(format!("<code>{{\"{}\": </code>{}<code>}}</code>", escape(name), type_of(property)))
}

/// The description of a property. If it may be null, its type is in the other alternative.
fn description(property: &Value) -> &str {
    let choices = property["anyOf"].as_array().into_iter().flatten();
    let mut texts = std::iter::once(property).chain(choices).map(|schema| field(schema, "description"));
    texts.find(|text| !text.is_empty()).unwrap_or_default()
}

/// A short description of a type, with links.
pub(super) fn type_of(schema: &Value) -> String {
    if let Some(name) = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()) {
        return format!("<a href=\"#schema-{name}\">{name}</a>");
    }
    if let Some(values) = schema["enum"].as_array() {
        let values = values.iter().map(|value| format!("<code>{}</code>", escape(&value.to_string())));
        return values.collect::<Vec<_>>().join(" | ");
    }
    for keyword in ["oneOf", "anyOf", "allOf"] {
        if let Some(choices) = schema[keyword].as_array() {
            let choices =
                choices.iter().filter(|choice| choice["type"] != "null" && choice["not"].is_null()).map(type_of);
            return choices.collect::<Vec<_>>().join(" | ");
        }
    }
    let kind = match &schema["type"] {
        Value::String(kind) => kind.as_str(),
        Value::Array(kinds) => kinds.iter().filter_map(Value::as_str).find(|kind| *kind != "null").unwrap_or("any"),
        _ => "any",
    };
    match kind {
        "array" => format!("list of {}", type_of(&schema["items"])),
        "object" if schema["additionalProperties"].is_object() => {
            format!("object of {}", type_of(&schema["additionalProperties"]))
        }
        other => other.to_owned(),
    }
}

fn bounds(schema: &Value) -> String {
    let names = ["minimum", "maximum", "minLength", "maxLength", "minItems", "maxItems"];
    let given = names.into_iter().filter_map(|name| Some(format!("{name} {}", schema.get(name)?)));
    let given: Vec<_> = given.collect();
    if given.is_empty() { String::new() } else { format!("<br><span class=\"facts\">{}</span>", given.join(", ")) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_variant_goes_by_its_tag_or_its_only_field() {
        let tagged = |name: &str| {
            json!({"type": "object", "properties": {
            "reason": {"type": "string", "enum": [name]}, "due_in_ms": {"type": "integer"}}})
        };
        let named =
            json!({"type": "object", "properties": {"round_robin": {"$ref": "#/components/schemas/RoundRobin"}}});
        let mut out = String::new();
        variants(&mut out, &json!({"oneOf": [tagged("not_due"), named, {"type": "string", "enum": ["oldest"]}]}));
        for part in ["<td><code>&quot;not_due&quot;</code>", "due_in_ms", "{\"round_robin\": ", "&quot;oldest&quot;"] {
            assert!(out.contains(part), "{part}: {out}");
        }
        assert!(!out.contains("reason") && !out.contains("object"), "{out}");
    }

    #[test]
    fn what_a_property_is_stands_in_its_row_also_where_it_may_be_null() {
        let backoff = json!({"$ref": "#/components/schemas/Backoff", "description": "Between attempts."});
        let mut out = String::new();
        properties(&mut out, &json!({"properties": {"backoff": {"anyOf": [backoff, {"type": "null"}]}}}));
        assert!(out.contains("#schema-Backoff") && out.contains("Between attempts."), "{out}");
    }
}
