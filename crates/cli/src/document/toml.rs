//! Reads TOML.

use toml::{Spanned, de::DeValue};

use super::{Lines, Node, Value, check_depth, cure, is_number};

pub(super) fn read(text: &str) -> Result<Node, String> {
    let lines = Lines::of(text);
    let root = toml::de::DeTable::parse(text).map_err(|error| {
        let line = error.span().map_or(1, |span| lines.at(span.start));
        format!("line {line}: {}{}", error.message(), cure(text, line))
    })?;
    node(Spanned::new(root.span(), DeValue::Table(root.into_inner())), &lines, 0)
}

fn node(spanned: Spanned<DeValue<'_>>, lines: &Lines, depth: usize) -> Result<Node, String> {
    let line = lines.at(spanned.span().start);
    check_depth(depth, line)?;
    let value = match spanned.into_inner() {
        DeValue::String(text) => Value::Text(text.into_owned()),
        DeValue::Boolean(value) => Value::Bool(value),
        DeValue::Datetime(time) => Value::Text(time.to_string()),
        DeValue::Integer(integer) => match i128::from_str_radix(integer.as_str(), integer.radix()) {
            Ok(integer) => Value::Number(integer.to_string()),
            Err(_) => return Err(format!("line {line}: {integer} is too large")),
        },
        DeValue::Float(float) => match float.as_str().trim_start_matches('+') {
            text if is_number(text) => Value::Number(text.to_owned()),
            _ => return Err(format!("line {line}: {float} is not a finite number")),
        },
        DeValue::Array(elements) => {
            Value::List(elements.into_iter().map(|element| node(element, lines, depth + 1)).collect::<Result<_, _>>()?)
        }
        DeValue::Table(table) => {
            // The parser sorts the fields by name.
            let mut entries: Vec<_> = table.into_iter().collect();
            entries.sort_by_key(|(name, _)| name.span().start);
            let mut fields = Vec::new();
            for (name, value) in entries {
                fields.push((name.into_inner().into_owned(), node(value, lines, depth + 1)?));
            }
            Value::Object(fields)
        }
    };
    Ok(Node { line, value })
}
