//! Items that `willow item list` or `willow dead-letter list` has written as a table, with `--output csv`.

use willow_api::{
    Id,
    item::{Earlier, NewItem, RawJson},
};
use willow_input::table::{Cell, Row};
use willow_model::{KeyValues, Origin};

use crate::output::{DEAD_LETTERS, EXPORTED_ITEMS, cells};

pub(super) const WITHOUT_DATA: &str =
    "the data of this item is not in the file; export it with `willow item list --data`";

/// Columns that only such a table has together. The user may have removed one of them in a spreadsheet, as others.
const USUAL: [&str; 5] = ["id", "attempts", "priority", "age_ms", "data_bytes"];

/// What is known of an item that was exported.
#[derive(Default)]
pub(super) struct Before {
    pub(super) id: Option<Id>,
    pub(super) revision: u64,
}

pub(super) fn is_list(columns: &[String]) -> bool {
    USUAL.iter().filter(|name| columns.iter().any(|column| column == *name)).count() >= USUAL.len() - 2
}

/// What an item was, and what to add.
pub(super) fn item(columns: &[String], row: &Row) -> Result<(Before, NewItem), String> {
    let mut keys = KeyValues::builder(Origin::User);
    let mut fields = Vec::new();
    for (column, cell) in columns.iter().zip(&row.cells).filter(|(_, cell)| **cell != Cell::Empty) {
        if EXPORTED_ITEMS.iter().chain(DEAD_LETTERS).any(|field| field == column) {
            fields.push((column.as_str(), cell));
            continue;
        }
        let value = cells::read(cell).map_err(|error| format!("the column {column:?}: {error}"))?;
        keys.push(cells::read_key(column), value).map_err(|error| error.to_string())?;
    }
    let mut item = NewItem::new(keys.build().map_err(|error| error.to_string())?);
    let (mut before, mut has_data) = (Before::default(), false);
    for (column, cell) in fields {
        let (Cell::Typed(text) | Cell::Text(text)) = cell else { continue };
        let wrong = |error: String| format!("the column {column:?}: {error}");
        match column {
            "id" => before.id = text.parse().ok(),
            "revision" => before.revision = text.parse().unwrap_or(0),
            "priority" => item.priority = Some(text.parse().map_err(|_| wrong(format!("{text:?} is not a priority")))?),
            "due_in_ms" => {
                item.delay_ms = Some(text.parse().map_err(|_| wrong(format!("{text:?} is not a time in ms")))?)
            }
            "data" => {
                let data = serde_json::from_str(&cells::read_data(cell)).map_err(|error| wrong(error.to_string()))?;
                item.data = Some(RawJson(data));
            }
            "data_bytes" => has_data = text != "0",
            "data_base64" => item.data_base64 = Some(text.clone()),
            "after" => {
                let ids = text.split_whitespace().map(str::parse::<Id>).collect::<Result<Vec<_>, _>>();
                item.after = earlier(ids.map_err(|error| wrong(error.to_string()))?);
            }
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

/// What an item waits for, as lists show it.
pub(super) fn earlier(ids: Vec<Id>) -> Vec<Earlier> {
    ids.into_iter().map(|id| Earlier { item: Some(id), key_values: None }).collect()
}
