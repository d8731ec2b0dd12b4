//! What is in the cells of a table. What a list writes, an import reads as the same.
//!
//! Key values are written as on the command line, behind the `=`:
//! ```text
//!  7            a number
//!  "7"          the text; so is 3.10, because no number is written like this
//!  two words    text; =1+1 gets an apostrophe in front, so that no spreadsheet runs it
//!  :u8=7        a number with its type
//! ```
//! Data are JSON. Text in them needs quotes only if it could be something else.

use serde_json::value::RawValue;
use willow_input::table::{Cell, read_cell};
use willow_model::{Error, Value, ValueRef, ValueType, text};

/// Characters by which a spreadsheet takes text for a formula.
const FORMULAS: [char; 6] = ['=', '+', '-', '@', '\t', '\r'];

/// With an apostrophe in front, a spreadsheet shows the text and runs nothing.
pub(crate) fn as_text(text: &str) -> String {
    if text.starts_with(FORMULAS) { format!("'{text}") } else { text.to_owned() }
}

/// A value of a key.
pub(crate) fn write(value: ValueRef<'_>) -> String {
    let name = value.value_type().name();
    let plain = match value {
        ValueRef::String(text) => as_text(text),
        other => {
            let literal = other.to_string();
            literal.strip_suffix(name).unwrap_or(&literal).to_owned()
        }
    };
    let is_read_back = |cell: &Cell| *cell != Cell::Empty && read(cell).is_ok_and(|read| read.as_ref() == value);
    match value {
        ValueRef::Any => plain,
        _ if is_one_line(&plain) && read_cell(&plain).as_ref().is_some_and(is_read_back) => plain,
        ValueRef::String(text) => quoted(text, '"'),
        _ => format!(":{name}={plain}"),
    }
}

/// The value of a key. Text can have double quotes, or a type in front.
pub(crate) fn read(cell: &Cell) -> Result<Value, Error> {
    match cell {
        Cell::Empty => Value::string(""),
        Cell::Typed(typed) => literal(typed).map_or_else(|| text::value(boolean(typed).unwrap_or(typed)), Ok),
        Cell::Text(text) => literal(text).map_or_else(|| Value::string(text.as_str()), Ok),
    }
}

/// `true` or `false`, however they are written. Spreadsheets save them in capitals.
pub(crate) fn boolean(typed: &str) -> Option<&'static str> {
    ["true", "false"].into_iter().find(|word| word.eq_ignore_ascii_case(typed))
}

/// The text in a cell, even if it looks like a number.
pub(crate) fn read_text(text: &str) -> String {
    unquoted(text).unwrap_or_else(|| text.to_owned())
}

fn literal(text: &str) -> Option<Value> {
    if let Some(text) = unquoted(text) {
        return Value::string(text).ok();
    }
    let (name, value) = text.strip_prefix(':')?.split_once('=')?;
    let value_type = name.parse().ok().filter(|value_type| *value_type != ValueType::Any)?;
    Value::parse_as(value, value_type).ok()
}

fn unquoted(text: &str) -> Option<String> {
    let (read, length) = text.starts_with('"').then(|| text::unquote(text).ok())??;
    (length == text.len()).then_some(read)
}

fn quoted(text: &str, quote: char) -> String {
    let mut quoted = String::new();
    // Writing to a string cannot fail.
    let _written = text::quote(&mut quoted, text, quote);
    quoted
}

/// With line breaks in cells, it would be unclear where the columns end.
fn is_one_line(text: &str) -> bool {
    !text.contains(char::is_control)
}

/// The data of an item, which are JSON.
pub(crate) fn write_data(json: &str) -> String {
    let plain = serde_json::from_str::<String>(json).map(|text| as_text(&text));
    let is_read_back =
        |plain: &String| is_one_line(plain) && read_cell(plain).is_some_and(|cell| read_data(&cell) == json);
    plain.ok().filter(is_read_back).unwrap_or_else(|| json.to_owned())
}

/// The data in a cell, as JSON.
pub(crate) fn read_data(cell: &Cell) -> String {
    match cell {
        Cell::Empty => String::new(),
        Cell::Typed(text) if is_json(text) => text.clone(),
        Cell::Typed(text) if boolean(text).is_some() => text.to_ascii_lowercase(),
        // Spreadsheets have no other place for JSON than text. Their numbers are not text.
        Cell::Text(text) if text.starts_with(['{', '[', '"']) && is_json(text) => text.clone(),
        Cell::Typed(text) | Cell::Text(text) => serde_json::Value::from(text.as_str()).to_string(),
    }
}

pub(crate) fn is_json(text: &str) -> bool {
    serde_json::from_str::<&RawValue>(text).is_ok()
}

/// The name of the column for a key, which is not one of these fields.
pub(crate) fn write_key(key: &str, fields: &[&str]) -> String {
    let is_same = !key.starts_with('`') && matches!(read_cell(key), Some(Cell::Typed(name)) if name == key);
    if is_same && !fields.contains(&key) && !key.starts_with(FORMULAS) && !key.starts_with(KEYS) {
        return key.to_owned();
    }
    if is_same { format!("{KEYS}{key}") } else { KEYS.to_owned() + &quoted(key, '`') }
}

/// The key of a column that [`write_key`] has named.
pub(crate) fn read_key(name: &str) -> String {
    let Some(key) = name.strip_prefix(KEYS) else { return name.to_owned() };
    let quoted = key.starts_with('`').then(|| text::unquote(key).ok()).flatten();
    quoted.map_or_else(|| key.to_owned(), |(key, _)| key)
}

/// What is in front of a key that could be taken for something else.
const KEYS: &str = "key_values.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_has_quotes_or_a_type_only_if_it_needs_them() {
        let text = |text: &str| Value::string(text).unwrap();
        for (value, cell) in [
            (Value::I64(7), "7"),
            (text("7"), "\"7\""),
            (text("3.10"), "3.10"),
            (text("two words"), "two words"),
            (text("=1+1"), "'=1+1"),
            (text("'=1+1"), "\"'=1+1\""),
            (text(" a"), "\" a\""),
            (text("#N/A"), "\"#N/A\""),
            (text("a\nb"), "\"a\\nb\""),
            (text(""), "\"\""),
            (text("true"), "\"true\""),
            (Value::Bool(true), "true"),
            (Value::U8(7), ":u8=7"),
            (Value::f32(1.5).unwrap(), ":f32=1.5"),
            (text(":u8=7"), "\":u8=7\""),
        ] {
            assert_eq!(write(value.as_ref()), cell);
            assert_eq!(read(&read_cell(cell).unwrap()), Ok(value), "{cell}");
        }
        // What only looks like a literal is text, as it was typed.
        for typed in ["5\" pipe", "\"a\" and \"b\"", ":u8=x", ": a=b"] {
            assert_eq!(read(&Cell::Typed(typed.to_owned())), Ok(text(typed)));
        }
    }

    #[test]
    fn data_have_quotes_only_if_they_could_be_something_else() {
        for (json, cell) in [
            ("\"hello\"", "hello"),
            ("\"7\"", "\"7\""),
            ("\"-5\"", "'-5"),
            ("-5", "-5"),
            ("1.10", "1.10"),
            ("null", "null"),
            ("\"null\"", "\"null\""),
            ("\"\\u00e9\"", "\"\\u00e9\""),
            ("{\"n\":1.50}", "{\"n\":1.50}"),
        ] {
            assert_eq!(write_data(json), cell);
            assert_eq!(read_data(&read_cell(cell).unwrap()), json);
        }
    }
}
