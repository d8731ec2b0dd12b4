//! The calls and types of the REST API, as `api/promises/rest-api.txt` lists them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

use serde_json::Value;

/// Where a type is used. Clients send the fields of a request, and get those of a reply.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    Request,
    Reply,
}

impl Use {
    fn verb(self, is_certain: bool) -> &'static str {
        match (self, is_certain) {
            (Self::Request, true) => "needs",
            (Self::Request, false) => "takes",
            (Self::Reply, true) => "gives",
            (Self::Reply, false) => "may give",
        }
    }
}

/// Each call with its parameters, request and reply, and each type with its fields.
pub(crate) fn rest_api(document: &Value) -> String {
    let mut text = String::new();
    let mut types = BTreeSet::new();
    for (path, calls) in document["paths"].as_object().into_iter().flatten() {
        for (method, call) in calls.as_object().into_iter().flatten() {
            let _ = writeln!(text, "{} {path}", method.to_uppercase());
            for part in parts_of_call(document, call, &mut types) {
                let _ = writeln!(text, "    {part}");
            }
        }
    }
    let schemas = &document["components"]["schemas"];
    let mut pending: Vec<_> = types.iter().cloned().collect();
    let mut parts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    while let Some((name, usage)) = pending.pop() {
        let mut fields = Fields { usage, parts: BTreeSet::new(), types: BTreeSet::new() };
        fields.add("", definition(document, &schemas[&name]), true);
        parts.entry(name).or_default().extend(fields.parts);
        pending.extend(fields.types.into_iter().filter(|used| types.insert(used.clone())));
    }
    for (name, parts) in parts {
        let _ = writeln!(text, "type {name}");
        for part in parts {
            let _ = writeln!(text, "    {part}");
        }
    }
    text
}

/// A type keeps its promises under its first name, also if the document defines it under another.
fn definition<'a>(document: &'a Value, schema: &'a Value) -> &'a Value {
    let target = schema["$ref"].as_str().and_then(|reference| document.pointer(reference.strip_prefix('#')?));
    target.filter(|target| target["x-willow-alias"].is_string()).unwrap_or(schema)
}

fn parts_of_call(document: &Value, call: &Value, types: &mut BTreeSet<(String, Use)>) -> BTreeSet<String> {
    let mut request = Fields { usage: Use::Request, parts: BTreeSet::new(), types: BTreeSet::new() };
    for parameter in call["parameters"].as_array().into_iter().flatten() {
        let (place, name) = (parameter["in"].as_str().unwrap_or_default(), parameter["name"].as_str());
        let name = format!("{place} {}", name.unwrap_or_default());
        request.add(&name, &parameter["schema"], parameter["required"] == true);
    }
    for (content, body) in call["requestBody"]["content"].as_object().into_iter().flatten() {
        request.add(&format!("body {content}"), &body["schema"], call["requestBody"]["required"] == true);
    }
    let mut reply = Fields { usage: Use::Reply, parts: BTreeSet::new(), types: BTreeSet::new() };
    for (status, answer) in call["responses"].as_object().into_iter().flatten() {
        let shared = answer["$ref"].as_str().and_then(|reference| document.pointer(reference.strip_prefix('#')?));
        let answer = shared.unwrap_or(answer);
        // All other responses are a `Problem`.
        for (content, body) in answer["content"].as_object().into_iter().flatten() {
            if status.starts_with('2') {
                reply.add(&format!("{status} {content}"), &body["schema"], true);
            } else {
                reply.add("error", &body["schema"], true);
            }
        }
    }
    types.extend(request.types.into_iter().chain(reply.types));
    request.parts.into_iter().chain(reply.parts).collect()
}

/// Collects the fields of a schema, with those of the objects in it.
struct Fields {
    usage: Use,
    parts: BTreeSet<String>,
    types: BTreeSet<(String, Use)>,
}

impl Fields {
    /// `is_certain` says whether the value is always there.
    fn add(&mut self, name: &str, schema: &Value, is_certain: bool) {
        // Nothing matches this schema.
        if schema["not"].as_object().is_some_and(serde_json::Map::is_empty) {
            return;
        }
        if let Some(reference) = schema["$ref"].as_str() {
            let type_ = reference.rsplit('/').next().unwrap_or_default();
            self.types.insert((type_.to_owned(), self.usage));
            return self.leaf(name, type_, is_certain);
        }
        for all in schema["allOf"].as_array().into_iter().flatten() {
            self.add(name, all, is_certain);
        }
        for choice in ["oneOf", "anyOf"].iter().filter_map(|key| schema[*key].as_array()).flatten() {
            self.add(name, choice, false);
        }
        for value in schema["enum"].as_array().into_iter().flatten().chain(schema.get("const")) {
            self.parts.insert(format!("has {name} = {value}").replace("  ", " "));
        }
        for (field, inner) in schema["properties"].as_object().into_iter().flatten() {
            let is_required = schema["required"].as_array().is_some_and(|names| names.iter().any(|name| name == field));
            let path = if name.is_empty() { field.clone() } else { format!("{name}.{field}") };
            self.add(&path, inner, is_certain && is_required);
        }
        if let Some(items) = schema.get("items") {
            self.add(&format!("{name}[]"), items, false);
        }
        if let Some(values) = schema.get("additionalProperties").filter(|values| values.is_object()) {
            self.add(&format!("{name}{{}}"), values, false);
        }
        match &schema["type"] {
            Value::String(type_) => self.leaf(name, type_, is_certain),
            Value::Array(types) => {
                types.iter().filter_map(Value::as_str).for_each(|type_| self.leaf(name, type_, false))
            }
            _ => {}
        }
    }

    fn leaf(&mut self, name: &str, type_: &str, is_certain: bool) {
        let name = if name.is_empty() { "value" } else { name };
        self.parts.insert(format!("{} {name}: {type_}", self.usage.verb(is_certain)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_api_keeps_its_promises() {
        let document = std::fs::read_to_string(crate::root().join("api/openapi.json")).unwrap();
        let offered = rest_api(&serde_json::from_str(&document).unwrap());
        willow_harness::promises::check("rest-api.txt", &offered).unwrap();
    }
}
