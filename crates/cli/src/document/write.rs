//! Writes a tree. The strings of JSON are valid in all three syntaxes.

use std::fmt::Write as _;

use super::{Node, Syntax, Value};

/// A longer list or object gets a line of YAML for each of its parts.
const INLINE_BYTES: usize = 70;
/// Words that some version of YAML does not read as text.
const RESERVED: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];

pub(super) fn json(root: &Node) -> String {
    escaped(&serde_json::to_string_pretty(root).expect("numbers have the syntax of JSON"))
}

pub(super) fn yaml(root: &Node) -> String {
    block(root).map_or_else(|| inline(root, Syntax::Yaml), |lines| lines.join("\n"))
}

/// Lists of objects become arrays of tables, which must come last. All else is written inline.
pub(super) fn toml(root: &Node) -> String {
    let line =
        |(name, node): &(String, Node)| format!("{} = {}\n", key(name, Syntax::Toml), inline(node, Syntax::Toml));
    let (mut head, mut tables) = (String::new(), String::new());
    for field in fields(root).unwrap_or_default() {
        match &field.1.value {
            Value::List(elements) if !elements.is_empty() && elements.iter().all(|node| fields(node).is_some()) => {
                for table in elements.iter().filter_map(fields) {
                    let lines: String = table.iter().map(line).collect();
                    let _ = write!(tables, "\n[[{}]]\n{lines}", key(&field.0, Syntax::Toml));
                }
            }
            _ => head += &line(field),
        }
    }
    (head + &tables).trim().to_owned()
}

fn fields(node: &Node) -> Option<&[(String, Node)]> {
    if let Value::Object(fields) = &node.value { Some(fields) } else { None }
}

/// The lines of a list or an object in YAML's block style. `None` for a scalar or an empty one.
fn block(node: &Node) -> Option<Vec<String>> {
    let mut lines = Vec::new();
    match &node.value {
        Value::List(elements) => {
            for element in elements {
                let inner = block(element).unwrap_or_else(|| vec![inline(element, Syntax::Yaml)]);
                let prefixes = std::iter::once("- ").chain(std::iter::repeat("  "));
                lines.extend(prefixes.zip(inner).map(|(prefix, line)| format!("{prefix}{line}")));
            }
        }
        Value::Object(fields) => {
            for (name, node) in fields {
                let (name, short) = (key(name, Syntax::Yaml), inline(node, Syntax::Yaml));
                match block(node).filter(|_| !is_flat(node) || short.len() > INLINE_BYTES) {
                    Some(inner) => {
                        lines.push(format!("{name}:"));
                        lines.extend(inner.iter().map(|line| format!("  {line}")));
                    }
                    None => lines.push(format!("{name}: {short}")),
                }
            }
        }
        _ => {}
    }
    (!lines.is_empty()).then_some(lines)
}

/// Whether it has only scalars.
fn is_flat(node: &Node) -> bool {
    let is_scalar = |node: &Node| !matches!(node.value, Value::List(_) | Value::Object(_));
    match &node.value {
        Value::List(elements) => elements.iter().all(is_scalar),
        Value::Object(fields) => fields.iter().all(|(_, node)| is_scalar(node)),
        _ => true,
    }
}

fn inline(node: &Node, syntax: Syntax) -> String {
    match &node.value {
        Value::Text(text) if syntax == Syntax::Yaml && is_plain(text) => text.clone(),
        Value::List(elements) => {
            format!("[{}]", elements.iter().map(|node| inline(node, syntax)).collect::<Vec<_>>().join(", "))
        }
        Value::Object(fields) => {
            let separator = if syntax == Syntax::Toml { " = " } else { ": " };
            let field = |(name, node): &(String, Node)| key(name, syntax) + separator + &inline(node, syntax);
            format!("{{{}}}", fields.iter().map(field).collect::<Vec<_>>().join(", "))
        }
        _ => escaped(&node.json()),
    }
}

fn key(name: &str, syntax: Syntax) -> String {
    let is_bare = is_plain(name) && (syntax == Syntax::Yaml || !name.contains(['.', '/']));
    if is_bare { name.to_owned() } else { escaped(&serde_json::Value::from(name).to_string()) }
}

/// Whether every YAML parser reads this as text without quotes: a word, or a number with a unit.
fn is_plain(text: &str) -> bool {
    let word =
        if text.starts_with('0') { text } else { text.trim_start_matches(|letter: char| letter.is_ascii_digit()) };
    let is_allowed = |letter: char| letter.is_ascii_alphabetic() || word == text && "0123456789_-./".contains(letter);
    word.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && word.chars().all(is_allowed)
        && !RESERVED.iter().any(|reserved| reserved.eq_ignore_ascii_case(text))
}

/// JSON allows these characters in a string, but a terminal obeys some, and YAML or TOML forbids or folds the others.
fn escaped(json: &str) -> String {
    let mut text = String::new();
    for letter in json.chars() {
        match letter {
            '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}' => {
                let _ = write!(text, "\\u{:04x}", u32::from(letter));
            }
            _ => text.push(letter),
        }
    }
    text
}
