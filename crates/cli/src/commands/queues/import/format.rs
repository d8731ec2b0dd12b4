//! Tells JSON from a table. Any text is a valid table with one column, so other formats must be recognized first.

use std::path::Path;

use willow_input::text::decode_any;

use crate::{document::Syntax, output::cells::is_json};

/// Refuses a file that would be read as a table, although its name or its content shows another format.
pub(super) fn check(file: &Path, bytes: &[u8], encoding: Option<&str>) -> Result<(), String> {
    let Ok((text, _)) = decode_any(bytes, encoding) else { return Ok(()) };
    if is_meant_as_json(&text) {
        return Ok(());
    }
    let mut lines = (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !is_comment(line));
    let Some((line, first)) = lines.next() else { return Ok(()) };
    let named = Syntax::of_name(file);
    if named == Some(Syntax::Json) {
        return Err(format!("line {line}: expected a JSON object or array; if this is a table, name the file *.csv"));
    }
    let is_entry = |line: &str| line.starts_with("- ") && line.contains(": ");
    let is_yaml = is_entry(first)
        || (first == "---" || first.ends_with(':')) && lines.next().is_some_and(|(_, second)| is_entry(second));
    if named.is_some() || is_yaml {
        return Err("items cannot be imported from YAML or TOML; convert them to JSON or CSV".to_owned());
    }
    Ok(())
}

/// Whether this is JSON, perhaps with a comment, a code fence or a sentence before it.
pub(super) fn is_meant_as_json(text: &str) -> bool {
    let (mut rest, mut is_first) = (text, true);
    for line in text.split_inclusive(['\n', '\r']) {
        let trimmed = line.trim();
        // A cell of a table may be JSON, too, but its line has further cells.
        let is_alone =
            || is_first || trimmed.bytes().all(|byte| b"[{ ".contains(&byte)) || is_json(trimmed.trim_end_matches(','));
        if trimmed.starts_with(['{', '[']) && starts_object(rest) && is_alone() {
            return true;
        }
        is_first &= trimmed.is_empty() || is_comment(trimmed) && !trimmed.starts_with('#');
        rest = &rest[line.len()..];
    }
    text.trim_start().starts_with(['{', '[']) || text.lines().any(|line| line.starts_with('{') && is_json(line))
}

fn is_comment(line: &str) -> bool {
    ["//", "/*", "#", "```"].iter().any(|start| line.starts_with(start))
}

/// Whether it starts like `{"name":` or `[{"name":`. In a quoted cell of CSV, the quotes would be doubled.
fn starts_object(text: &str) -> bool {
    let text = text.trim_start();
    let object = text.strip_prefix('[').unwrap_or(text).trim_start().strip_prefix('{');
    let field = object.and_then(|rest| rest.trim_start().strip_prefix('"')?.split_once('"'));
    field.is_some_and(|(name, rest)| !name.is_empty() && rest.trim_start().starts_with(':'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_recognized_after_other_text() {
        for json in ["[\n  {\n    \"a\": 1\n  }\n]", "{\n  \"a\": 1\n}", "[{\"a\": 1}]", "[\n  {\"a\": 1},\n  {}\n]"] {
            for before in ["// exported\n", "```json\r\n", "/*\n * exported\n */\n", "# exported\n", "The jobs:\n\n"] {
                assert!(is_meant_as_json(&format!("{before}{json}\n")), "{before}{json}");
            }
        }
        for table in ["a,data\nx,\"[\n{\n\"\"b\"\": 1\n}\n]\"\n", "data\tname\n{\"a\": 1}\tx\n", "name\n[draft]\n"] {
            assert!(!is_meant_as_json(table), "{table}");
        }
    }

    #[test]
    fn another_format_is_not_read_as_a_table() {
        let refusal = |file: &str, text: &str| check(file.as_ref(), text.as_bytes(), None).err().unwrap_or_default();
        assert!(refusal("a.JSON", "// exported\njobs = [\n]\n").starts_with("line 2: expected a JSON object"));
        for (file, text) in [("a.toml", "a = 1\nb = 2\n"), ("-", "- a: 1\n- a: 2\n"), ("a.txt", "jobs:\n  - a: 1\n")] {
            assert!(refusal(file, text).contains("YAML or TOML"), "{text}");
        }
        assert_eq!([refusal("a.csv", "a\n- b\n"), refusal("a.yaml", "{\"a\": 1}\n")], ["", ""]);
    }
}
