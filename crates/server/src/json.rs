//! Strict JSON: it must not be too deep, nothing may follow it, and errors name the field.

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, error::Category};
use serde_path_to_error::{Path, Track};
use willow_api::{ErrorCode, Problem};

/// Reads a body that has passed [`check_depth`]. If this fails, a second pass finds the path of the error, because
/// tracking the path takes time.
pub(crate) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Problem> {
    let text = utf8(bytes)?;
    serde_json::from_str(text).map_err(|error| explain(text, &error, error_path::<T>))
}

/// One check of the whole text costs less than one for each string in it.
#[inline(never)]
fn utf8(bytes: &[u8]) -> Result<&str, Problem> {
    std::str::from_utf8(bytes).map_err(|error| not_json(&format!("it is not UTF-8: {error}")))
}

/// Refuses JSON that is too deep, before any recursive function runs. It counts brackets outside strings. The parser
/// checks later whether they match.
pub(crate) fn check_depth(bytes: &[u8], most: usize) -> Result<(), Problem> {
    // Most bodies are small, and have fewer brackets than that.
    if memchr::memchr2_iter(b'[', b'{', bytes).nth(most).is_none() {
        return Ok(());
    }
    let (mut depth, mut rest) = (0_usize, bytes);
    while let Some((byte, after)) = rest.split_first() {
        rest = after;
        match byte {
            b'[' | b'{' => {
                depth += 1;
                if depth > most {
                    let detail = format!("the JSON is nested more than {most} levels deep; flatten it");
                    return Err(Problem::new(ErrorCode::JsonTooDeep, detail));
                }
            }
            b']' | b'}' => depth = depth.saturating_sub(1),
            b'"' => rest = after_string(after),
            _ => {}
        }
    }
    Ok(())
}

/// Refuses `null` in a field, at any depth. In a change, it is not clear whether `null` means "keep it" or "reset it".
pub(crate) fn refuse_null(bytes: &[u8], field: &str) -> Result<(), Problem> {
    let body: Value = serde_json::from_slice(bytes).unwrap_or_default();
    let Some(path) = body.get(field).and_then(|value| path_of_null(value, field)) else { return Ok(()) };
    let detail = "`null` is ambiguous; leave the field out to keep its value, or give the new value";
    Err(Problem::new(ErrorCode::InvalidField, detail).at(path))
}

fn path_of_null(value: &Value, path: &str) -> Option<String> {
    match value {
        Value::Null => Some(path.to_owned()),
        Value::Object(fields) => fields.iter().find_map(|(name, value)| path_of_null(value, &format!("{path}.{name}"))),
        _ => None,
    }
}

/// What follows the string whose inner part starts here.
fn after_string(mut rest: &[u8]) -> &[u8] {
    while let Some(at) = memchr::memchr2(b'"', b'\\', rest) {
        if rest[at] == b'"' {
            return &rest[at + 1..];
        }
        rest = rest.get(at + 2..).unwrap_or_default();
    }
    &[]
}

fn not_json(fault: &str) -> Problem {
    Problem::new(ErrorCode::InvalidJson, format!("the body is not one JSON value: {fault}"))
}

/// `find_path` is a function pointer, so that this is compiled once, and not for each type of request.
#[cold]
fn explain(text: &str, error: &serde_json::Error, find_path: fn(&str) -> Option<Path>) -> Problem {
    // The parser reports some wrong values as if the JSON was malformed, such as a number in place of a word.
    if let Err(fault) = serde_json::from_str::<IgnoredAny>(text) {
        return not_json(&fault.to_string());
    }
    let message = error.to_string();
    let path = field_path(find_path(text), &message);
    let problem = Problem::new(ErrorCode::InvalidField, plain(message, error.classify()));
    if path.is_empty() { problem } else { problem.at(path) }
}

/// Removes the names of our types from the message of the parser.
fn plain(message: String, category: Category) -> String {
    if category != Category::Data && message.starts_with("expected ") {
        return format!("the value has the wrong type ({message})");
    }
    let Some((found, expected)) = message.rsplit_once(", expected ") else { return message };
    let (word, rest) = expected.split_once(' ').unwrap_or((expected, ""));
    let plain = match word {
        "struct" | "map" => "an object",
        "u8" | "u16" | "u32" | "u64" => "a non-negative integer within range",
        "i8" | "i16" | "i32" | "i64" => "an integer within range",
        "f32" | "f64" => "a number",
        _ => return message,
    };
    // In `struct Name at line …`, the name is removed, too.
    let rest = if word == "struct" { rest.split_once(' ').map_or("", |(_, place)| place) } else { rest };
    format!("{found}, expected {plain} {rest}").trim_end().to_owned()
}

/// Parses the text again, and tracks the path up to the first error.
#[cold]
fn error_path<T: DeserializeOwned>(text: &str) -> Option<Path> {
    let (mut deserializer, mut track) = (serde_json::Deserializer::from_str(text), Track::new());
    let is_invalid = T::deserialize(serde_path_to_error::Deserializer::new(&mut deserializer, &mut track)).is_err();
    is_invalid.then(|| track.path())
}

/// The path of the invalid field. Empty if the whole body is invalid.
fn field_path(path: Option<Path>, message: &str) -> String {
    let mut path = path.map(|path| path.to_string()).unwrap_or_default();
    if path == "." {
        path.clear();
    }
    // If a field is missing or exists twice, the path ends at the object around it. Only the message names the field.
    let missing = ["missing field `", "duplicate field `"].iter().find_map(|start| message.strip_prefix(start));
    if let Some((name, _)) = missing.and_then(|rest| rest.split_once('`')) {
        if !path.is_empty() {
            path.push('.');
        }
        path.push_str(name);
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::JSON_DEPTH;
    use willow_api::lock::{AcquireRequest, ValidateRequest};

    fn code_of<T: DeserializeOwned + std::fmt::Debug>(body: &[u8]) -> (ErrorCode, Option<String>) {
        let problem = check_depth(body, JSON_DEPTH).and_then(|()| read::<T>(body)).unwrap_err();
        (problem.code, problem.facts.field)
    }

    #[test]
    fn faults_of_form_are_invalid_json() {
        let bodies: [&[u8]; 9] = [
            b"",
            b"{",
            b"nope",
            b"{\"token\": NaN}",
            b"{\"token\": 1} x",
            b"{\"token\": 1,}",
            b"{\"token\": \"\xff\"}",
            b"{'token': 1}",
            b"\xef\xbb\xbf{\"token\": 1}",
        ];
        for body in bodies {
            assert_eq!(code_of::<ValidateRequest>(body), (ErrorCode::InvalidJson, None), "{body:?}");
        }
    }

    #[test]
    fn faults_of_a_field_name_it() {
        let cases: [(&[u8], Option<&str>); 9] = [
            (b"{\"ttl_ms\": -1}", Some("ttl_ms")),
            (b"{\"ttl_ms\": 1e400}", Some("ttl_ms")),
            (b"{\"ttl_ms\": 18446744073709551616}", Some("ttl_ms")),
            (b"{\"ttl_ms\": 1.5}", Some("ttl_ms")),
            (b"{\"ttl\": 1}", Some("ttl")),
            (b"{\"ttl_ms\": 1, \"ttl_ms\": 2}", Some("ttl_ms")),
            (b"{\"locks\": [{\"key_values\": {}}, {\"mode\": 1}]}", Some("locks[1].mode")),
            (b"{\"locks\": [{\"mode\": \"shared\"}]}", Some("locks[0].key_values")),
            (b"[]", None),
        ];
        for (body, field) in cases {
            let found = code_of::<AcquireRequest>(body);
            assert_eq!(found, (ErrorCode::InvalidField, field.map(str::to_owned)), "{}", body.escape_ascii());
        }
    }

    #[test]
    fn messages_speak_of_json_and_not_of_our_types() {
        let cases: [(&[u8], &str); 6] = [
            (b"[]", "invalid type: sequence, expected an object at "),
            (b"{\"locks\": [5]}", "invalid type: integer `5`, expected an object at "),
            (b"{\"permits\": -1}", "invalid value: integer `-1`, expected a non-negative integer within range at "),
            (b"{\"owner\": 1}", "invalid type: integer `1`, expected a string at "),
            (b"{\"mode\": 7}", "the value has the wrong type (expected value at "),
            (b"{\"owner\": \"\\ud800\"}", "unexpected end of hex escape at "),
        ];
        for (body, message) in cases {
            let detail = read::<AcquireRequest>(body).unwrap_err().detail;
            assert!(detail.starts_with(message), "{}: {detail}", body.escape_ascii());
        }
    }

    #[test]
    fn failure_09_depth_is_bounded_before_anything_recurses() {
        let deep = |levels: usize| format!("{{\"key_values\": {}{}}}", "[".repeat(levels), "]".repeat(levels));
        assert_eq!(code_of::<AcquireRequest>(deep(100_000).as_bytes()).0, ErrorCode::JsonTooDeep);
        assert!(check_depth(deep(60).as_bytes(), JSON_DEPTH).is_ok());
        // Brackets in strings do not count.
        let text = format!("{{\"owner\": \"{}\\\"{}\"}}", "[".repeat(100), "{".repeat(100));
        assert!(check_depth(text.as_bytes(), JSON_DEPTH).is_ok());
    }
}
