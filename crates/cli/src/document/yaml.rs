//! Reads YAML 1.2. An unquoted scalar is a number only if JSON could write it so, and `yes` and `no` are text.

use std::collections::{HashMap, HashSet};

use granit_parser::{Event, Parser};

use super::{Node, Value, check_depth, cure, is_number, object};

/// Aliases of aliases grow exponentially, so what they copy is bounded.
const MAX_COPIED_BYTES: usize = 4 << 20;
/// The key whose object gives its fields to the enclosing one.
const MERGE: &str = "<<";

/// A list or an object whose end has not come yet.
struct Open {
    line: usize,
    anchor: usize,
    /// For an object, keys and values in turn.
    children: Vec<Node>,
}

pub(super) fn read(text: &str) -> Result<Node, String> {
    let (mut open, mut anchors) = (Vec::<Open>::new(), HashMap::<usize, Node>::new());
    let (mut root, mut copied_bytes) = (None, 0);
    let (aliased, mut kept_bytes) = (aliased_anchors(text), 0);
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| {
            format!("line {}: {}{}", error.marker().line(), error.info(), cure(text, error.marker().line()))
        })?;
        let line = span.start.line();
        let is_text = event.tag().is_some_and(|tag| tag.core_suffix() == Some("str"));
        if event.tag().is_some() && !is_text {
            return Err(format!("line {line}: tags are not supported; put quotes around text that starts with !"));
        }
        let (node, anchor) = match event {
            Event::Scalar { value, style, anchor_id, .. } => {
                let is_plain = style.is_plain() && !is_text;
                (Node { line, value: if is_plain { plain(&value) } else { Value::Text(value.to_string()) } }, anchor_id)
            }
            Event::Alias { anchor_id, .. } => {
                let node =
                    anchors.get(&anchor_id).ok_or_else(|| format!("line {line}: an alias cannot contain itself"))?;
                check_depth(open.len() + depth(node), line)?;
                count_copy(node, &mut copied_bytes, line)?;
                (Node { line, ..node.clone() }, 0)
            }
            Event::SequenceStart { anchor_id, .. } | Event::MappingStart { anchor_id, .. } => {
                open.push(Open { line, anchor: anchor_id, children: Vec::new() });
                check_depth(open.len(), line)?;
                continue;
            }
            end @ (Event::SequenceEnd { .. } | Event::MappingEnd { .. }) => {
                let Open { line, anchor, children } = open.pop().expect("the parser pairs starts and ends");
                let is_list = matches!(end, Event::SequenceEnd { .. });
                (Node { line, value: if is_list { Value::List(children) } else { mapping(children)? } }, anchor)
            }
            _ => continue,
        };
        if aliased.contains(&anchor) {
            count_copy(&node, &mut kept_bytes, line)?;
            anchors.insert(anchor, node.clone());
        }
        match open.last_mut() {
            Some(parent) => parent.children.push(node),
            None if matches!(node.value, Value::Null) => {}
            None if root.is_none() => root = Some(node),
            None => return Err(format!("line {}: this is a second document; merge them, or use two files", node.line)),
        }
    }
    Ok(root.unwrap_or(Node { line: 1, value: Value::Null }))
}

/// Only these need a copy. Nested anchors would otherwise multiply the memory.
fn aliased_anchors(text: &str) -> HashSet<usize> {
    let events = Parser::new_from_str(text).map_while(Result::ok);
    events
        .filter_map(|(event, _)| if let Event::Alias { anchor_id, .. } = event { Some(anchor_id) } else { None })
        .collect()
}

fn count_copy(node: &Node, bytes: &mut usize, line: usize) -> Result<(), String> {
    *bytes += node.json().len();
    if *bytes > MAX_COPIED_BYTES {
        return Err(format!("line {line}: the aliases expand to more than {} MiB", MAX_COPIED_BYTES >> 20));
    }
    Ok(())
}

fn plain(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => Value::Bool(true),
        "false" | "False" | "FALSE" => Value::Bool(false),
        _ if is_number(text) => Value::Number(text.to_owned()),
        _ => Value::Text(text.to_owned()),
    }
}

fn mapping(children: Vec<Node>) -> Result<Value, String> {
    let (mut fields, mut merged, mut children) = (Vec::new(), Vec::new(), children.into_iter());
    while let (Some(Node { line, value: key }), Some(Node { value, .. })) = (children.next(), children.next()) {
        let name = match key {
            Value::Text(name) | Value::Number(name) => name,
            Value::Bool(name) => name.to_string(),
            _ => return Err(format!("line {line}: the name of a field must be text; put quotes around it")),
        };
        match value {
            Value::List(objects) if name == MERGE => merged.extend(objects),
            value if name == MERGE => merged.push(Node { line, value }),
            value => fields.push((name, Node { line, value })),
        }
    }
    let mut names: HashSet<_> = fields.iter().filter(|_| !merged.is_empty()).map(|(name, _)| name.clone()).collect();
    for Node { line, value } in merged {
        let Value::Object(inherited) = value else { return Err(format!("line {line}: {MERGE} needs an object")) };
        for (name, node) in inherited {
            if names.insert(name.clone()) {
                fields.push((name, node));
            }
        }
    }
    object(fields)
}

fn depth(node: &Node) -> usize {
    let deepest = match &node.value {
        Value::List(elements) => elements.iter().map(depth).max(),
        Value::Object(fields) => fields.iter().map(|(_, node)| depth(node)).max(),
        _ => None,
    };
    deepest.map_or(0, |deepest| deepest + 1)
}
