//! Reads JSON.

use serde::{
    Deserializer as _,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;

use super::{Lines, Node, Value, check_depth, object};

pub(super) fn read(text: &str) -> Result<Node, String> {
    let root = serde_json::from_str(text).map_err(|error| format!("line {}: {}", error.line(), reason(&error)))?;
    node(root, text, &Lines::of(text), 0)
}

/// What is wrong with the JSON, without its line: that is the line of the file.
pub(crate) fn reason(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let text = text.rsplit_once(" at line ").map_or(text.as_str(), |(reason, _)| reason);
    match text {
        _ if error.is_eof() => format!("the JSON ends too early ({text})"),
        "expected value" => {
            "expected a JSON value; JSON has no comments, code fences, trailing commas, NaN or Infinity".to_owned()
        }
        "key must be a string" => format!("{text}; JSON has no comments, trailing commas or single quotes"),
        _ => text.to_owned(),
    }
}

/// `raw` is a slice of `file`, so its address gives its line.
fn node(raw: &RawValue, file: &str, lines: &Lines, depth: usize) -> Result<Node, String> {
    let json = raw.get();
    let line = lines.at(json.as_ptr() as usize - file.as_ptr() as usize);
    check_depth(depth, line)?;
    let wrong = |error: serde_json::Error| format!("line {line}: {}", reason(&error));
    let inner = |raw: &RawValue| node(raw, file, lines, depth + 1);
    let value = match json.bytes().next() {
        Some(b'{') => {
            let fields = serde_json::Deserializer::from_str(json).deserialize_map(Fields).map_err(wrong)?;
            object(fields.into_iter().map(|(name, raw)| Ok((name, inner(raw)?))).collect::<Result<_, String>>()?)?
        }
        Some(b'[') => {
            let elements: Vec<&RawValue> = serde_json::from_str(json).map_err(wrong)?;
            Value::List(elements.into_iter().map(inner).collect::<Result<_, _>>()?)
        }
        Some(b'"') => Value::Text(serde_json::from_str(json).map_err(wrong)?),
        Some(b't' | b'f') => Value::Bool(json == "true"),
        Some(b'n') => Value::Null,
        _ => Value::Number(json.to_owned()),
    };
    Ok(Node { line, value })
}

/// Collects the fields of an object in their order.
struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
