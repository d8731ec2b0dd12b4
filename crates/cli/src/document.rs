//! YAML, TOML and JSON files as one kind of tree. Each value knows its line, objects keep their order, and numbers keep their
//! digits.

mod json;
mod toml;
mod write;
mod yaml;

use std::{collections::HashSet, path::Path};

use serde::{Serialize, Serializer, ser::Error as _};
use serde_json::value::RawValue;

pub(crate) use json::reason as json_reason;

/// Deeper files are refused, because the code that walks a tree is recursive.
const MAX_DEPTH: usize = 100;

/// The language of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Syntax {
    Yaml,
    Toml,
    Json,
}

impl Syntax {
    /// The syntax that the name of a file promises.
    pub(crate) fn of_name(file: &Path) -> Option<Self> {
        match file.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "yaml" | "yml" => Some(Self::Yaml),
            "toml" => Some(Self::Toml),
            "json" | "jsonl" | "ndjson" => Some(Self::Json),
            _ => None,
        }
    }

    /// The syntax of the first line that is not a comment.
    pub(crate) fn of_text(text: &str) -> Self {
        let first = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'));
        let first = first.unwrap_or_default();
        if first.starts_with(['{', '/']) {
            Self::Json
        } else if first.starts_with('[') || first.split(':').next().is_some_and(|key| key.contains('=')) {
            Self::Toml
        } else {
            Self::Yaml
        }
    }

    /// Reads a file. An error starts with its line.
    pub(crate) fn read(self, text: &str) -> Result<Node, String> {
        match self {
            Self::Yaml => yaml::read(text),
            Self::Toml => toml::read(text),
            Self::Json => json::read(text),
        }
    }

    /// Writes an object, without a line break at the end. TOML has no null, so its text is invalid if the tree has one.
    pub(crate) fn write(self, root: &Node) -> String {
        match self {
            Self::Yaml => write::yaml(root),
            Self::Toml => write::toml(root),
            Self::Json => write::json(root),
        }
    }
}

/// A value in a file.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    /// Its line, starting with 1. For a field, this is the line of its name.
    pub(crate) line: usize,
    pub(crate) value: Value,
}

#[derive(Clone, Debug)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    /// In the syntax of JSON.
    Number(String),
    Text(String),
    List(Vec<Node>),
    Object(Vec<(String, Node)>),
}

/// A value that comes from no file.
impl From<Value> for Node {
    fn from(value: Value) -> Self {
        Self { line: 0, value }
    }
}

impl Node {
    /// The tree of a value's JSON.
    pub(crate) fn of(value: &impl Serialize) -> anyhow::Result<Self> {
        json::read(&serde_json::to_string(value)?).map_err(anyhow::Error::msg)
    }

    /// Compact JSON.
    pub(crate) fn json(&self) -> String {
        serde_json::to_string(self).expect("numbers have the syntax of JSON")
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Self> {
        let Value::Object(fields) = &self.value else { return None };
        fields.iter().find(|(other, _)| other == name).map(|(_, node)| node)
    }

    pub(crate) fn get_mut(&mut self, name: &str) -> Option<&mut Self> {
        let Value::Object(fields) = &mut self.value else { return None };
        fields.iter_mut().find(|(other, _)| other == name).map(|(_, node)| node)
    }

    /// The elements of the list with this name.
    pub(crate) fn elements(&mut self, name: &str) -> &mut [Self] {
        match self.get_mut(name) {
            Some(Self { value: Value::List(elements), .. }) => elements,
            _ => &mut [],
        }
    }

    /// The line of a path such as `rules[2].limit`, or of its longest prefix that exists.
    pub(crate) fn line_of(&self, path: &str) -> usize {
        let mut node = self;
        for step in path.split(['.', '[', ']']).filter(|step| !step.is_empty()) {
            let next = match &node.value {
                Value::List(elements) => step.parse().ok().and_then(|index: usize| elements.get(index)),
                _ => node.get(step),
            };
            let Some(next) = next else { break };
            node = next;
        }
        node.line
    }
}

impl Serialize for Node {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.value {
            Value::Null => serializer.serialize_unit(),
            Value::Bool(value) => serializer.serialize_bool(*value),
            Value::Number(text) => RawValue::from_string(text.clone()).map_err(S::Error::custom)?.serialize(serializer),
            Value::Text(text) => serializer.serialize_str(text),
            Value::List(elements) => serializer.collect_seq(elements),
            Value::Object(fields) => serializer.collect_map(fields.iter().map(|(name, node)| (name, node))),
        }
    }
}

/// Refuses a repeated field, of which one would otherwise be lost.
fn object(fields: Vec<(String, Node)>) -> Result<Value, String> {
    let mut seen = HashSet::new();
    if let Some((name, node)) = fields.iter().find(|(name, _)| !seen.insert(name.clone())) {
        return Err(format!("line {}: {name:?} appears twice; remove one, or merge them", node.line));
    }
    Ok(Value::Object(fields))
}

fn check_depth(depth: usize, line: usize) -> Result<(), String> {
    if depth > MAX_DEPTH { Err(format!("line {line}: values are nested more than {MAX_DEPTH} deep")) } else { Ok(()) }
}

/// The likely cure for a syntax error of YAML or TOML in this line. A parser may notice a mistake only in the next line.
fn cure(text: &str, line: usize) -> &'static str {
    let source = |line: usize| line.checked_sub(1).and_then(|index| text.lines().nth(index)).unwrap_or_default();
    let (before, source) = (source(line.saturating_sub(1)), source(line));
    if source.starts_with("```") {
        "; remove the code fence"
    } else if source.contains('\u{a0}') || before.contains('\u{a0}') {
        "; replace the non-breaking space in this line or the one above"
    } else if [": *", "= *", "[*", "- *", ": @", "= @", "[@", "- @"].iter().any(|start| source.contains(start)) {
        "; text that starts with * or @ needs quotes"
    } else {
        ""
    }
}

/// Whether JSON can write a number in this way.
fn is_number(text: &str) -> bool {
    text.starts_with(|first: char| first == '-' || first.is_ascii_digit())
        && serde_json::from_str::<&RawValue>(text).is_ok()
}

/// The offsets of the line breaks of a text.
struct Lines(Vec<usize>);

impl Lines {
    fn of(text: &str) -> Self {
        Self(text.match_indices('\n').map(|(offset, _)| offset).collect())
    }

    fn at(&self, offset: usize) -> usize {
        self.0.partition_point(|end| *end < offset) + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, String> {
        Syntax::of_text(text).read(text).map(|node| node.json())
    }

    #[test]
    fn all_syntaxes_keep_order_digits_and_lines() {
        for text in [
            "# limits\nz: 1.50\nlist:\n  - {b: no, a: 1000000000000000000001}\n",
            "# limits\nz = +1.50\n[[list]]\nb = 'no'\na = 1_000_000_000_000_000_000_001\n",
            "{\n\"z\": 1.50,\n\"list\": [\n{\"b\": \"no\", \"a\": 1000000000000000000001}]}",
        ] {
            assert_eq!(read(text).unwrap(), r#"{"z":1.50,"list":[{"b":"no","a":1000000000000000000001}]}"#);
            let root = Syntax::of_text(text).read(text).unwrap();
            assert_eq!(
                [root.line_of("z"), root.line_of("list[0].b"), root.line_of("list.absent")],
                [2, 4, 3],
                "{text}"
            );
        }
    }

    #[test]
    fn what_is_written_is_read_as_the_same() {
        let texts = [
            "",
            " a",
            "no",
            "null",
            "7",
            "1.10",
            "0x1F",
            "30s",
            "*",
            "a: b",
            "a #b",
            "- a",
            "a\n\"b\"",
            "\u{85}\u{7f}é🌳",
        ];
        let keys: serde_json::Map<_, _> = texts.iter().map(|text| ((*text).to_owned(), (*text).into())).collect();
        let tree =
            serde_json::json!({"a": texts, "b": keys, "c": [{"d": [[], {}, [1, [true]]], "e": {"f": -0.5}}, {}]});
        let root = Node::of(&tree).unwrap();
        for syntax in [Syntax::Yaml, Syntax::Toml, Syntax::Json] {
            let text = syntax.write(&root);
            assert_eq!(read(&text), Ok(root.json()), "{text}");
            assert!(!text.contains(['\u{85}', '\u{7f}']), "{text}");
        }
    }

    #[test]
    fn yaml_has_aliases_and_merge_keys() {
        let text = "a: &base {x: 1, y: 2}\nb:\n  y: !!str 3\n  <<: *base\nc:\n";
        assert_eq!(read(text).unwrap(), r#"{"a":{"x":1,"y":2},"b":{"y":"3","x":1},"c":null}"#);
    }

    #[test]
    fn errors_name_the_line() {
        let doubling: String = (0..40).map(|n| format!("a{0}: &a{0} [*a{n}, *a{n}]\n", n + 1)).collect();
        for (text, error) in [
            ("a: 1\na: 2\n", "line 2: \"a\" appears twice"),
            ("{\"a\": 1,\n\"a\": 2}", "line 2: \"a\" appears twice"),
            ("a = 1\na = 2\n", "line 2: duplicate key"),
            ("a: 1\nb: *\n", "line 2: "),
            ("a: 1\ncron: */5 * * * *\n", "needs quotes"),
            ("a: 1\n---\nb: 2\n", "line 3: this is a second document"),
            ("a: !env HOME\n", "line 1: tags are not supported"),
            ("a =\u{a0}1\n", "non-breaking space"),
            ("a = nan\n", "line 1: nan is not"),
            ("// exported\n{}", "line 1: expected a JSON value"),
            (&format!("{{\"a\": {}{}}}", "[".repeat(500), "]".repeat(500)), "nested more than 100 deep"),
            (&format!("a0: &a0 x\n{doubling}"), "aliases expand to"),
        ] {
            let found = read(text).unwrap_err();
            assert!(found.contains(error), "{text}: {found}");
        }
    }
}
