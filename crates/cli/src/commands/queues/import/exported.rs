//! Items that `willow item list` or `willow dead-letter list` has written as a table, with `--output csv`.

use std::collections::BTreeMap;

use serde_json::{Value, json, value::RawValue};
use willow_api::{
    Id,
    item::{Earlier, NewItem, RawJson},
};
use willow_input::table::{Cell, Row};
use willow_model::{KeyValues, Origin};

use crate::{
    document::json_reason,
    output::{self, cells, export},
};

pub(super) const WITHOUT_DATA: &str = "the data of this item is not in the file; export it with `willow item list --data` or `willow dead-letter list --data`";

pub(super) const WITH_DATA_ERROR: &str =
    "the data of this item could not be exported (see its `data_error`); remove the item from the file";

/// Columns that only such a table has together. The user may have removed one of them in a spreadsheet, as others.
const USUAL: [&str; 5] = ["id", "attempts", "priority", "age_ms", "data_bytes"];

/// What is known of an item that was exported.
#[derive(Default)]
pub(super) struct Before {
    pub(super) id: Option<Id>,
    pub(super) revision: u64,
    pub(super) is_in_front: bool,
}

pub(super) fn is_list(columns: &[String]) -> bool {
    USUAL.iter().filter(|name| columns.iter().any(|column| column == *name)).count() >= USUAL.len() - 2
}

/// Each column that an export does not define is a key, also one that the user has added or renamed.
pub(super) fn is_key(column: &str) -> bool {
    export::fields().all(|field| field != column)
}

/// Whether these are the fields of an item in a list.
pub(super) fn is_listed(fields: &BTreeMap<String, &RawValue>) -> bool {
    ["id", "state", "revision"].iter().all(|name| fields.contains_key(*name))
}

/// The data with the line breaks that a line of JSON cannot have. `None` if it has none, or if `data` was edited since.
pub(super) fn exact_data(fields: &BTreeMap<String, &RawValue>) -> Option<RawJson> {
    let text: String = serde_json::from_str(fields.get(output::DATA_TEXT)?.get()).ok()?;
    let is_same = output::on_one_line(&text) == output::on_one_line(fields.get("data")?.get());
    RawValue::from_string(text).ok().filter(|_| is_same).map(RawJson)
}

/// The items, if this JSON is a page of them, as `--output json` writes it without `--all`.
pub(super) fn page(json: &str) -> Option<Vec<&RawValue>> {
    let fields = |json| serde_json::from_str::<BTreeMap<String, &RawValue>>(json).ok();
    let items: Vec<&RawValue> = serde_json::from_str(fields(json)?.get("items")?.get()).ok()?;
    fields(items.first()?.get()).filter(|first| first.contains_key("key_values") && is_listed(first)).map(|_| items)
}

/// What an item was, and what to add.
pub(super) fn item(columns: &[String], row: &Row) -> Result<(Before, NewItem), String> {
    let mut keys = KeyValues::builder(Origin::User);
    let mut fields = Vec::new();
    for (column, cell) in columns.iter().zip(&row.cells).filter(|(_, cell)| **cell != Cell::Empty) {
        if !is_key(column) {
            fields.push((column.as_str(), cell));
            continue;
        }
        let value = cells::read(cell).map_err(|error| format!("the column {column:?}: {error}"))?;
        keys.push(cells::read_key(column), value).map_err(|error| error.to_string())?;
    }
    let mut item = with_options(&keys.build().map_err(|error| error.to_string())?, &fields)?;
    let (mut before, mut has_data) = (Before::default(), false);
    for (column, cell) in fields {
        let (Cell::Typed(text) | Cell::Text(text)) = cell else { continue };
        let wrong = |error: String| format!("the column {column:?}: {error}");
        match column {
            "id" => before.id = text.parse().ok(),
            "revision" => before.revision = text.parse().unwrap_or(0),
            export::FRONT => {
                before.is_in_front =
                    cells::boolean(text).ok_or_else(|| wrong(format!("{text:?} is not true or false")))? == "true";
            }
            "priority" => item.priority = Some(text.parse().map_err(|_| wrong(format!("{text:?} is not a priority")))?),
            "due_in_ms" => {
                item.delay_ms = Some(text.parse().map_err(|_| wrong(format!("{text:?} is not a time in ms")))?)
            }
            "data" => {
                let data = serde_json::from_str(&cells::read_data(cell)).map_err(|error| wrong(error.to_string()))?;
                item.data = Some(RawJson(data));
            }
            "data_error" => return Err(WITH_DATA_ERROR.to_owned()),
            "data_bytes" => has_data = text != "0",
            "data_base64" => item.data_base64 = Some(text.clone()),
            "after" => {
                let ids = text.split_whitespace().map(str::parse::<Id>).collect::<Result<Vec<_>, _>>();
                item.after.extend(earlier(ids.map_err(|error| wrong(error.to_string()))?));
            }
            export::AFTER_GROUPS => item.after.extend(earlier_groups(text).map_err(wrong)?),
            "if_failed" => {
                let known = serde_json::from_value(text.as_str().into());
                item.if_failed = Some(known.map_err(|error| wrong(error.to_string()))?);
            }
            _ => {}
        }
    }
    if has_data && item.data.is_none() && item.data_base64.is_none() {
        return Err(WITHOUT_DATA.to_owned());
    }
    Ok((before, item))
}

/// A new item with the options that these cells have.
fn with_options(key_values: &KeyValues, fields: &[(&str, &Cell)]) -> Result<NewItem, String> {
    let set = |item: &mut Value, path: &str, value: Value| {
        *path.split('.').fold(item, |parent, name| &mut parent[name]) = value;
    };
    let read = |item: &Value| serde_json::from_str::<NewItem>(&item.to_string());
    let of_new_item = || fields.iter().filter(|(column, _)| ![export::FRONT, export::AFTER_GROUPS].contains(column));
    let options = || of_new_item().filter_map(|(column, cell)| Some((column.strip_prefix(export::OPTIONS)?, *cell)));
    let value = |cell: &Cell| serde_json::from_str(&cells::read_data(cell)).unwrap_or(Value::String(String::new()));
    let mut item = json!({ "key_values": {} });
    options().for_each(|(path, cell)| set(&mut item, path, value(cell)));
    let item = read(&item).map_err(|error| {
        // The error of the parser does not name the field.
        let wrong = options().find(|(path, cell)| {
            let mut alone = json!({ "key_values": {} });
            set(&mut alone, path, value(cell));
            read(&alone).is_err()
        });
        let column = wrong.map_or("*", |(path, _)| path);
        format!("the column \"{}{column}\": {}", export::OPTIONS, json_reason(&error))
    })?;
    Ok(NewItem { key_values: key_values.clone().into(), ..item })
}

/// What an item waits for, as lists show it.
pub(super) fn earlier(ids: Vec<Id>) -> Vec<Earlier> {
    ids.into_iter().map(|id| Earlier { item: Some(id), ..Earlier::default() }).collect()
}

/// The same for item groups, from the JSON of `after_groups`.
pub(super) fn earlier_groups(json: &str) -> Result<Vec<Earlier>, String> {
    let groups: Vec<KeyValues> = serde_json::from_str(json).map_err(|error| json_reason(&error))?;
    Ok(groups.into_iter().map(|group| Earlier { group: Some(group.into()), ..Earlier::default() }).collect())
}
