//! Lists for other programs: CSV, and JSON with its numbers exactly as they came.

use std::collections::BTreeMap;

use serde_json::{Value, value::RawValue};

use willow_model::KeyValues;

use super::{Columns, PAIRS, Response, WHOLE, at, columns::present, pairs};
use super::{cells, export, failure::Failure};

/// JSON without white space between its parts. All else stays, digit for digit.
pub(crate) fn on_one_line(json: &str) -> String {
    let (mut is_text, mut is_escaped) = (false, false);
    let belongs = |letter: &char| {
        let stays = is_text || !letter.is_ascii_whitespace();
        is_text ^= *letter == '"' && !is_escaped;
        is_escaped = is_text && *letter == '\\' && !is_escaped;
        stays
    };
    json.chars().filter(belongs).collect()
}

/// The field of a line that has the data as a string, if line breaks had to be removed from `data`.
pub(crate) const DATA_TEXT: &str = "data_text";

/// A line of JSON Lines. `json` has white space only where a user wrote it. This stays, because the data may be signed.
pub(crate) fn as_line(json: String) -> String {
    let has_break = |text: &str| text.contains(['\n', '\r']);
    if !has_break(&json) {
        return json;
    }
    let mut line = on_one_line(&json);
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(&json).unwrap_or_default();
    if let Some(data) = fields.get("data").map(|data| data.get()).filter(|data| has_break(data)) {
        line.insert_str(line.len() - 1, &format!(",\"{DATA_TEXT}\":{}", Value::from(data)));
    }
    line
}

/// The response as JSON. Data are text, because numbers in them can have more digits than a float.
pub(super) fn with_exact_data(response: &Response<'_>) -> Result<Value, serde_json::Error> {
    let mut row = serde_json::to_value(response)?;
    if let Some(data) = row.get_mut("data").filter(|data| !data.is_string() && !data.is_null()) {
        *data = exact_data(response)?.map(|data| on_one_line(&data)).into();
    }
    Ok(row)
}

/// The JSON of the data, as it was written.
fn exact_data(response: &Response<'_>) -> Result<Option<String>, serde_json::Error> {
    let text = serde_json::to_string(response)?;
    let exact: BTreeMap<String, &RawValue> = serde_json::from_str(&text)?;
    Ok(exact.get("data").map(|data| data.get().to_owned()))
}

/// A header and a line for each response. Each key has a column of its own.
pub(crate) fn csv(responses: &[&Response<'_>], columns: Option<Columns>) -> Result<String, Failure> {
    let (mut header, mut rows) = (Vec::<(usize, String)>::new(), Vec::new());
    let values: Result<Vec<Value>, _> = responses.iter().map(|response| with_exact_data(*response)).collect();
    let values = values.map_err(anyhow::Error::from)?;
    let paths = columns.map(|columns| present(columns, &values));
    let mut fields: Vec<&str> = paths.iter().flatten().map(|path| column_of(path)).collect();
    if responses.is_empty() {
        let always = fields.iter().filter(|name| !IF_PRESENT.contains(name) && **name != "key_values");
        header.extend(always.map(|name| (0, (*name).to_owned())));
    }
    if columns.is_some_and(|columns| [export::ITEMS, export::DEAD_LETTERS].contains(&columns)) {
        fields = export::fields().collect();
    }
    for (&response, row) in responses.iter().zip(values) {
        let data = if row.get("data").is_some() { exact_data(response).map_err(anyhow::Error::from)? } else { None };
        let mut cells = Vec::new();
        for (position, path) in paths.as_deref().unwrap_or(&[""]).iter().enumerate() {
            let mut found = Vec::new();
            match &data {
                Some(data) if *path == "data" => found.push(Cell::new(path, cells::write_data(data))),
                _ if path.starts_with(export::OPTIONS) => found.push(option(path, &row)),
                _ => flatten(path, if path.is_empty() { Some(&row) } else { at(&row, path) }, &fields, &mut found),
            }
            for (name, text) in with_unique_names(&found) {
                if !header.iter().any(|(_, other)| *other == name) {
                    header.push((position, name.clone()));
                }
                cells.push((name, text));
            }
        }
        rows.push(cells);
    }
    // Rows can have different keys. All of them are in one place.
    header.sort_by_key(|(position, _)| *position);
    let mut writer = csv::Writer::from_writer(Vec::new());
    let cell = |row: &[(String, String)], name: &String| {
        row.iter().find(|(other, _)| other == name).map(|(_, text)| text.clone()).unwrap_or_default()
    };
    let written = writer.write_record(header.iter().map(|(_, name)| name)).and_then(|()| {
        rows.iter().try_for_each(|row| writer.write_record(header.iter().map(|(_, name)| cell(row, name))))
    });
    written.map_err(anyhow::Error::from)?;
    let bytes = writer.into_inner().map_err(|error| anyhow::anyhow!("{error}"))?;
    Ok(String::from_utf8_lossy(&bytes).trim_end().to_owned())
}

/// Fields whose column is only there if something has them.
const IF_PRESENT: [&str; 6] = ["space", "data", "data_base64", "data_error", "after", "if_failed"];

fn last(path: &str) -> &str {
    path.rsplit('.').next().unwrap_or(path)
}

fn column_of(path: &str) -> &str {
    if path.starts_with(export::OPTIONS) { path } else { last(path) }
}

/// An option of an exported item. It is written like data, so that it is read back with its type.
fn option(column: &str, item: &Value) -> Cell {
    let path = &column[export::OPTIONS.len()..];
    let text = match at(item, path) {
        Some(value) => cells::write_data(&value.to_string()),
        // The API omits `false`, but an empty cell would mean the default of the queue.
        None if path == "in_order" => false.to_string(),
        None => String::new(),
    };
    Cell::new(column, text)
}

/// A value in a row.
struct Cell {
    /// The name of its column, unless another cell has the same name.
    name: String,
    /// Its position in the response, such as `locks.waiting`.
    path: String,
    text: String,
}

impl Cell {
    fn new(path: &str, text: String) -> Self {
        Self { name: column_of(path).to_owned(), path: path.to_owned(), text }
    }
}

/// The column and the text of each cell. Cells with the same name get their paths as columns, so that none hides another.
fn with_unique_names(cells: &[Cell]) -> Vec<(String, String)> {
    let is_unique = |cell: &Cell| cells.iter().filter(|other| other.name == cell.name).count() == 1;
    let column = |cell: &Cell| if is_unique(cell) { cell.name.clone() } else { cell.path.clone() };
    cells.iter().map(|cell| (column(cell), cell.text.clone())).collect()
}

/// The cells of a value. A key with the name of one of the `fields` gets a longer one.
fn flatten(path: &str, value: Option<&Value>, fields: &[&str], cells: &mut Vec<Cell>) {
    let name = last(path);
    match value {
        None | Some(Value::Null) if IF_PRESENT.contains(&name) => {}
        None | Some(Value::Null) => cells.push(Cell::new(path, String::new())),
        Some(value) if name == "key_values" => match serde_json::from_value::<KeyValues>(value.clone()) {
            Ok(keys) => cells.extend(keys.iter().map(|(key, value)| {
                let name = cells::write_key(key, fields);
                Cell { path: format!("{path}.{name}"), name, text: cells::write(value) }
            })),
            Err(_) => cells.push(Cell::new(path, text_of(value))),
        },
        Some(Value::Object(parts)) if !WHOLE.contains(&name) => {
            for (part, value) in parts {
                let path = if path.is_empty() { part.clone() } else { format!("{path}.{part}") };
                flatten(&path, Some(value), fields, cells);
            }
        }
        Some(Value::Array(ids)) if name == "after" => {
            cells.push(Cell::new(path, ids.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ")));
        }
        Some(value @ Value::Object(_)) if PAIRS.contains(&name) => {
            cells.push(Cell::new(path, cells::as_text(&pairs(value))))
        }
        Some(value) => cells.push(Cell::new(path, text_of(value))),
    }
}

fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => cells::as_text(text),
        value => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_space_between_parts_goes() {
        let json = "{\n  \"a b\": [1.10, \"x \\\" y\\\\\" ],\t\"wei\": 1000000000000000000001\r\n}";
        assert_eq!(on_one_line(json), r#"{"a b":[1.10,"x \" y\\"],"wei":1000000000000000000001}"#);
    }

    #[test]
    fn each_key_has_a_column_and_nothing_is_a_formula() {
        let columns: Columns = &["id", "key_values", "state", "counts.waiting", "age_ms", "data"];
        let items = [
            json!({"id": "7", "key_values": {"branch": "=1+1", "cpu": {"u8": 4}, "state": {"any": true}}, "state": "waiting", "age_ms": 1500}),
            json!({"id": "8", "key_values": {"os": "a, \"b\"", "id": -5}, "state": "dead", "data": {"n": 1.5}}),
        ];
        let written = csv(&crate::output::erased(&items), Some(columns)).unwrap();
        let expected = "id,branch,cpu,key_values.state,key_values.id,os,state,waiting,age_ms,data\n\
                        7,'=1+1,:u8=4,*,,,waiting,,1500,\n\
                        8,,,,-5,\"a, \"\"b\"\"\",dead,,,\"{\"\"n\"\":1.5}\"";
        assert_eq!(written, expected);
    }

    #[test]
    fn values_with_the_same_name_each_get_a_column() {
        let overview = json!({"locks": {"held": 3, "waiting": 2}, "queues": {"waiting": 34}});
        assert_eq!(csv(&[&overview], None).unwrap(), "held,locks.waiting,queues.waiting\n3,2,34");
        let item = json!({"key_values": {"os": "linux", "state": "Ohio"}, "state": "waiting"});
        assert_eq!(csv(&[&item], None).unwrap(), "os,key_values.state,state\nlinux,Ohio,waiting");
    }
}
