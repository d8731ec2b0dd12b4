//! Errors of the JSON parser, for people.

/// What is wrong with the JSON, without its line: that is the line of the file.
pub(super) fn reason(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let text = text.rsplit_once(" at line ").map_or(text.as_str(), |(reason, _)| reason);
    match text {
        _ if error.is_eof() => format!("the JSON ends too early ({text})"),
        "expected value" => "expected a JSON value; JSON has no comments, code fences, NaN or Infinity".to_owned(),
        _ => text.to_owned(),
    }
}
