//! Declarations as people write them. A file has the fields of the API, and these shorter forms:
//!
//! ```text
//!  lease: 30s                 lease_ms: 30000
//!  backoff: 5s                backoff: {initial_ms: 5000}
//!  per: month                 each: month
//!  max_bytes: 2GiB            max_bytes: 2147483648
//!  tenant: "*"                tenant: {any: true}         in the key values of a rule
//!  cron: "0 2 * * *"          cron: ["0 2 * * *"]
//!  data_text: '{"a": 1.0}'    data, byte for byte
//! ```

use willow_api::{app::Declaration, item::RawJson};

use crate::{
    args::{Window, bytes, duration, ms, window},
    document::{Node, Syntax, Value, json_reason},
    output::DATA_TEXT,
};

/// Fields that the API has with the suffix `_ms`. So is `per`, but only in a rule: in a task's limit, it lists keys.
const DURATIONS: [&str; 9] =
    ["lease", "max_runtime", "keep_results", "keep_records", "initial", "max", "delay", "expires_in", "postpone_max"];
/// Fields whose content is the user's, so that its names mean nothing here.
const OPAQUE: [&str; 4] = ["data", "key_values", "costs", "group"];
/// In YAML, these are null when their last element is removed.
const LISTS: [&str; 4] = ["queues", "tasks", "rules", "schedules"];
/// Fields that are text, even if they look like a number.
const NAMES: [&str; 6] = ["app", "version", "pool", "name", "queue", "task"];

const TIME_UNITS: [(u64, &str); 5] = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s"), (1, "ms")];
const SIZE_UNITS: [(u64, &str); 3] = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];

/// The declaration in a file, and its tree with the API's names, which has the line of each field.
pub(super) fn read(text: &str, syntax: Syntax) -> Result<(Declaration, Node), String> {
    // A failed command in a pipe must not delete all that the app has declared.
    if text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#')) {
        return Err("it is empty; to delete what an app has declared, use `willow app delete`".to_owned());
    }
    let mut root = syntax.read(text)?;
    let Value::Object(fields) = &mut root.value else {
        return Err(format!("line {}: expected an object with queues, rules, schedules or tasks", root.line));
    };
    fields.retain(|(name, node)| !(LISTS.contains(&name.as_str()) && matches!(node.value, Value::Null)));
    let exact_data: Vec<_> = root.elements("schedules").iter_mut().map(take_data_text).collect::<Result<_, _>>()?;
    expand(&mut root, "", "")?;
    let json = root.json();
    let parsed = serde_path_to_error::deserialize(&mut serde_json::Deserializer::from_str(&json));
    let mut declaration: Declaration =
        parsed.map_err(|error| locate(&root, &error.path().to_string(), &json_reason(error.inner())))?;
    for (schedule, data) in declaration.schedules.iter_mut().zip(exact_data) {
        schedule.item.data = data.or_else(|| schedule.item.data.take());
    }
    Ok((declaration, root))
}

/// An error with the line and the path of its field.
fn locate(root: &Node, path: &str, reason: &str) -> String {
    let field = if path == "." { String::new() } else { format!("{path}: ") };
    format!("line {}: {field}{reason}", root.line_of(path))
}

fn take_data_text(schedule: &mut Node) -> Result<Option<RawJson>, String> {
    let Some(Node { value: Value::Object(fields), .. }) = schedule.get_mut("item") else { return Ok(None) };
    let Some(at) = fields.iter().position(|(name, _)| name == DATA_TEXT) else { return Ok(None) };
    let (_, Node { line, value }) = fields.remove(at);
    let data = match value {
        _ if fields.iter().any(|(name, _)| name == "data") => Err("the item has `data`, too; remove one".to_owned()),
        Value::Text(text) => serde_json::from_str(&text).map_err(|error| json_reason(&error)),
        _ => Err("expected JSON in a string; other values belong in `data`".to_owned()),
    };
    data.map(Some).map_err(|reason| format!("line {line}: {DATA_TEXT}: {reason}"))
}

/// Replaces the short forms below a node. `parent` is the name of the field that has it.
fn expand(node: &mut Node, parent: &str, path: &str) -> Result<(), String> {
    match &mut node.value {
        Value::List(elements) => {
            for (index, element) in elements.iter_mut().enumerate() {
                expand(element, parent, &format!("{path}[{index}]"))?;
            }
        }
        Value::Object(fields) => {
            for (name, node) in fields {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                expand_field(name, node, parent).map_err(|reason| format!("line {}: {path}: {reason}", node.line))?;
                if name == "key_values" {
                    expand_key_values(node, parent == "rules", &path)?;
                } else if !OPAQUE.contains(&name.as_str()) {
                    expand(node, name, &path)?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

fn expand_field(name: &mut String, node: &mut Node, parent: &str) -> Result<(), String> {
    let text = match &node.value {
        Value::Text(text) | Value::Number(text) => text,
        // An unset variable of a template must not select the default.
        Value::Null if name != "data" => return Err("it has no value; give one, or remove the field".to_owned()),
        _ => return Ok(()),
    };
    let (text, is_text) = (text.clone(), matches!(node.value, Value::Text(_)));
    if is_duration(name, parent) {
        match if name == "per" { window(&text)? } else { Window::Sliding(duration(&text)?) } {
            Window::Sliding(length) => (*name, node.value) = (format!("{name}_ms"), whole_ms(length)?),
            Window::Each(period) => (*name, node.value) = ("each".to_owned(), Value::Text(period.as_str().to_owned())),
        }
    } else if name.ends_with("_ms") && is_text {
        node.value = whole_ms(duration(&text)?)?;
    } else if name.ends_with("_bytes") && is_text && text != "unlimited" {
        node.value = Value::Number(bytes(&text)?.to_string());
    } else if name == "backoff" {
        node.value = Value::Object(vec![("initial".to_owned(), node.clone())]);
    } else if name == "per" && parent == "limits" {
        return Err("expected a list of keys; the window of a task's limit is written like per_ms: 1m".to_owned());
    } else if name == "cron" {
        node.value = Value::List(vec![node.clone()]);
    } else if NAMES.contains(&name.as_str()) {
        node.value = Value::Text(text);
    }
    Ok(())
}

fn is_duration(name: &str, parent: &str) -> bool {
    DURATIONS.contains(&name) || (name, parent) == ("per", "rules")
}

fn whole_ms(length: std::time::Duration) -> Result<Value, String> {
    if !length.subsec_nanos().is_multiple_of(1_000_000) {
        return Err("a duration must be a whole number of milliseconds".to_owned());
    }
    Ok(Value::Number(ms(length).to_string()))
}

/// A rule with a misread value would apply to nothing, without any sign of it. So what is ambiguous is refused.
fn expand_key_values(node: &mut Node, is_pattern: bool, path: &str) -> Result<(), String> {
    let Value::Object(pairs) = &mut node.value else { return Ok(()) };
    for (key, Node { line, value }) in pairs {
        let wrong = |reason: &str| Err(format!("line {line}: {path}.{key}: {reason}"));
        match value {
            Value::Text(text) if is_pattern && text == "*" => *value = typed("any", Value::Bool(true)),
            Value::Text(text) if is_pattern && text == "any" => {
                return wrong(r#"any is ambiguous; write "*" for any value, or {"string": "any"} for the text"#);
            }
            Value::Number(text)
                if !text.parse().is_ok_and(|number: serde_json::Number| number.to_string() == *text) =>
            {
                return wrong(&format!("{text} would change as a number; put quotes around it if it is text"));
            }
            _ => {}
        }
    }
    Ok(())
}

/// A key's value that names its type.
fn typed(name: &str, value: Value) -> Value {
    Value::Object(vec![(name.to_owned(), value.into())])
}

/// The file of a declaration. `defaults` has, for each list, the values that its elements leave out.
pub(super) fn write(mut declaration: Declaration, defaults: &Node, syntax: Syntax) -> anyhow::Result<String> {
    let data: Vec<_> = declaration.schedules.iter_mut().map(|schedule| schedule.item.data.take()).collect();
    let mut root = Node::of(&declaration)?;
    remove_defaults(&mut root, defaults);
    shorten(&mut root, "");
    for (schedule, data) in root.elements("schedules").iter_mut().zip(data) {
        if let (Some(Node { value: Value::Object(fields), .. }), Some(data)) = (schedule.get_mut("item"), data) {
            fields.insert(1, data_field(&data, syntax));
        }
    }
    // An empty file would be refused.
    if let Value::Object(fields) = &mut root.value
        && fields.is_empty()
    {
        fields.push(("queues".to_owned(), Value::List(Vec::new()).into()));
    }
    Ok(syntax.write(&root))
}

/// Data is kept byte for byte, so it is written as a tree only if reading that gives the same bytes.
fn data_field(data: &RawJson, syntax: Syntax) -> (String, Node) {
    let nested = |data: Node| {
        let schedule = typed("item", Value::Object(vec![("data".to_owned(), data)]));
        Node::from(typed("schedules", Value::List(vec![schedule.into()])))
    };
    let is_exact = |tree: &Node| {
        let root = nested(tree.clone());
        tree.json() == data.get() && syntax.read(&syntax.write(&root)).is_ok_and(|read| read.json() == root.json())
    };
    match Syntax::Json.read(data.get()).ok().filter(is_exact) {
        Some(tree) => ("data".to_owned(), tree),
        None => (DATA_TEXT.to_owned(), Value::Text(data.get().to_owned()).into()),
    }
}

fn remove_defaults(node: &mut Node, defaults: &Node) {
    match &mut node.value {
        Value::List(elements) => elements.iter_mut().for_each(|element| remove_defaults(element, defaults)),
        Value::Object(fields) => fields.retain_mut(|(name, node)| match defaults.get(name) {
            Some(defaults @ Node { value: Value::Object(_), .. }) => {
                remove_defaults(node, defaults);
                !matches!(node.json().as_str(), "{}" | "[]")
            }
            Some(default) => default.json() != node.json(),
            None => true,
        }),
        _ => {}
    }
}

/// The inverse of [`expand`].
fn shorten(node: &mut Node, parent: &str) {
    match &mut node.value {
        Value::List(elements) => elements.iter_mut().for_each(|element| shorten(element, parent)),
        Value::Object(fields) => {
            for (name, node) in fields {
                let number = if let Value::Number(text) = &node.value { text.parse::<u64>().ok() } else { None };
                match (name.strip_suffix("_ms").filter(|short| is_duration(short, parent)), number) {
                    (Some(short), Some(0)) => (*name, node.value) = (short.to_owned(), Value::Text("0s".to_owned())),
                    (Some(short), Some(ms)) => (*name, node.value) = (short.to_owned(), with_unit(ms, &TIME_UNITS)),
                    (_, Some(size @ 1..)) if name.ends_with("_bytes") => node.value = with_unit(size, &SIZE_UNITS),
                    _ if name == "key_values" && parent == "rules" => shorten_pattern(node),
                    _ if OPAQUE.contains(&name.as_str()) => {}
                    _ => shorten(node, name),
                }
            }
        }
        _ => {}
    }
}

/// With the largest unit that is exact.
fn with_unit(number: u64, units: &[(u64, &str)]) -> Value {
    match units.iter().find(|(factor, _)| number.is_multiple_of(*factor)) {
        Some((factor, unit)) => Value::Text(format!("{}{unit}", number / factor)),
        None => Value::Number(number.to_string()),
    }
}

fn shorten_pattern(node: &mut Node) {
    let Value::Object(pairs) = &mut node.value else { return };
    for (_, node) in pairs {
        if node.get("any").is_some() {
            node.value = Value::Text("*".to_owned());
        } else if matches!(&node.value, Value::Text(text) if text == "*" || text == "any") {
            node.value = typed("string", node.value.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(text: &str) -> Result<Declaration, String> {
        read(text, Syntax::of_text(text)).map(|(declaration, _)| declaration)
    }

    const SHORT: &str = r#"
version: 1.10
queues:
  - {name: q, max_bytes: 2GiB, keep_results: 7d, defaults: {lease: 1m 30s, backoff: {max_ms: 5s}}}
rules:
  - {name: a, key_values: {tenant: "*", word: {string: any}, lease: 30s}, limit: 5, per: 1m}
  - {name: b, key_values: {tenant: "*"}, limit: unlimited, per: month}
tasks:
  - {name: t, backoff: 2s, limits: [{limit: 1, per_ms: 1s, per: [tenant]}]}
schedules:
  - {queue: q, cron: "0 2 * * *", item: {key_values: {star: "*"}, data: {name: 1.50, lease: null}}}
  - {queue: q, cron: ["@daily"], item: {key_values: {k: 1}, data_text: '{"a": 1}'}}
"#;

    #[test]
    fn short_forms_mean_the_fields_of_the_api() {
        let declaration = parse(SHORT).unwrap();
        let data: Vec<_> = declaration.schedules.iter().map(|one| one.item.data.as_ref().unwrap().get()).collect();
        assert_eq!(data, [r#"{"name":1.50,"lease":null}"#, r#"{"a": 1}"#]);
        let api = serde_json::to_value(&declaration).unwrap();
        assert_eq!(api["version"], "1.10");
        let defaults = json!({"lease_ms": 90_000, "backoff": {"max_ms": 5000}});
        let queue =
            json!({"name": "q", "max_bytes": 2_u64 << 30, "keep_results_ms": 604_800_000, "defaults": defaults});
        assert_eq!(api["queues"][0], queue);
        assert_eq!(
            api["rules"][0]["key_values"],
            json!({"tenant": {"any": true}, "word": {"string": "any"}, "lease": "30s"})
        );
        assert_eq!((&api["rules"][0]["per_ms"], &api["rules"][1]["each"]), (&json!(60_000), &json!("month")));
        assert_eq!(api["tasks"][0]["backoff"], json!({"initial_ms": 2000}));
        assert_eq!(api["tasks"][0]["limits"], json!([{"limit": 1, "per_ms": 1000, "per": ["tenant"]}]));
        assert_eq!(api["schedules"][0]["item"]["key_values"], json!({"star": "*"}));
    }

    #[test]
    fn a_written_declaration_is_read_as_the_same() {
        for declaration in [parse(SHORT).unwrap(), parse("{}").unwrap()] {
            for syntax in [Syntax::Yaml, Syntax::Toml, Syntax::Json] {
                let text = write(declaration.clone(), &Value::Null.into(), syntax).unwrap();
                assert_eq!(parse(&text).as_ref(), Ok(&declaration), "{text}");
            }
        }
    }

    #[test]
    fn errors_name_the_line_and_the_field() {
        for (text, error) in [
            ("rules:\n  - name: a\n    limt: 1\n", "line 3: rules[0].limt: unknown field `limt`"),
            ("[[queues]]\nname = 'q'\n[[queues]]\nmax_items = 1\n", "line 3: queues[1]: missing field `name`"),
            (
                "queues:\n  - name: q\n    keep_results: 30\n",
                "line 3: queues[0].keep_results: expected a number and a unit",
            ),
            ("tasks:\n  - {name: t, lease: 1500us}\n", "line 2: tasks[0].lease: a duration must be a whole number"),
            ("rules:\n  - key_values:\n      v: 1.10\n", "line 3: rules[0].key_values.v: 1.10 would change"),
            ("rules:\n  - key_values:\n      v: any\n", "line 3: rules[0].key_values.v: any is ambiguous"),
            ("schedules:\n  - item: {data: 1, data_text: '1'}\n", "line 2: data_text: the item has `data`, too"),
            ("rules:\napp:\n", "line 2: app: it has no value"),
            ("- name: q\n", "line 1: expected an object"),
            ("# nothing\n\n", "it is empty"),
        ] {
            let found = parse(text).unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
    }
}
