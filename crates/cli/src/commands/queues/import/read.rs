//! Reads items from a file.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use serde_json::value::RawValue;
use willow_api::{
    Id,
    item::{Item, NewItem, RawJson},
};
use willow_input::{
    table::{self, Cell, Hints, Row, Table},
    text::decode_any,
};
use willow_model::{KeyValues, Origin, Value, limits::ITEM_DATA_BYTES, text};

use super::{
    exported::{self, Before},
    format::is_meant_as_json,
    location::Source,
    separators,
};
use crate::{
    document::json_reason as reason,
    output::cells::{self, is_json},
    quote::word,
};

/// An item, and where it is in the file.
pub(super) struct ParsedItem {
    pub(super) line: usize,
    pub(super) item: NewItem,
    /// Bytes of its data.
    pub(super) bytes: usize,
    /// Its id when it was exported.
    pub(super) id: Option<Id>,
    /// Its revision when it was exported, by which exported items keep their order. 0 for others.
    pub(super) revision: u64,
    /// Whether it was at the front of its queue when it was exported.
    pub(super) is_in_front: bool,
}

/// Which columns are key values, and which are data. The others are left out.
#[derive(Default)]
pub(super) struct Choice {
    pub(super) keys: Vec<String>,
    pub(super) data: Vec<String>,
    /// Columns whose values are text, even if they look like numbers.
    pub(super) text: Vec<String>,
}

/// All items of a file.
pub(super) struct Read {
    pub(super) items: Vec<ParsedItem>,
    /// How the file was read, for people.
    pub(super) read_as: String,
    /// What may be a mistake.
    pub(super) notes: Vec<String>,
    /// Where the columns have gone, for errors.
    pub(super) source: Source,
}

/// What a column says in a row.
enum Field<'a> {
    Cell(&'a Cell),
    Json(&'a RawValue),
}

/// Fields of a listed item that a new one can have, too.
const KEPT: [&str; 21] = [
    "key_values",
    "data",
    "data_base64",
    "content_type",
    "traceparent",
    "updatable",
    "max_attempts",
    "backoff",
    "retry_position",
    "lease_ms",
    "priority",
    "weight",
    "in_order",
    "expires_in_ms",
    "if_failed",
    "max_runtime_ms",
    "costs",
    "group",
    "group_index",
    "on_failure",
    "declared",
];

/// Reads a file.
pub(super) fn items(bytes: &[u8], choice: &Choice, hints: &Hints) -> Result<Read, String> {
    if let Ok((text, encoding)) = decode_any(bytes, hints.encoding.as_deref())
        && is_meant_as_json(&text)
    {
        let (items, notes) = of_json(&text, Some(choice))?;
        return Ok(Read { items, read_as: format!("JSON in {encoding}"), notes, source: Source::default() });
    }
    let mut table = choice.table(bytes, hints)?;
    let mut notes: Vec<String> = skipped(&table.skipped).into_iter().collect();
    notes.extend(skip_markdown_rule(&mut table));
    if choice.is_empty() && exported::is_list(&table.columns) {
        // Willow writes commas between the columns. With semicolons, a spreadsheet may have rewritten the numbers, too.
        if separators::has_semicolons(&table) {
            let found = separators::check(&table, |column| column == "data" || exported::is_key(column));
            notes.extend(found.unwrap_or_else(|ambiguity| vec![ambiguity]));
        }
        let item = |row: &Row| at_line(row.line, exported::item(&table.columns, row));
        let items = table.rows.iter().map(item).collect::<Result<_, _>>()?;
        let read_as = format!("an exported list in {}", table.read_as);
        let keys = table.columns.iter().filter(|column| exported::is_key(column)).cloned().collect();
        return Ok(Read { items, read_as, notes, source: Source { keys, data: Vec::new() } });
    }
    notes.extend(choice.adopt_spelling(&mut table.columns));
    choice.check_header(&table)?;
    table.keep_white_space(&choice.text);
    notes.append(&mut table.layout.notes);
    let is_used = |name: &String| choice.is_key(name) || choice.is_data(name);
    notes.extend(separators::check(&table, |name| is_used(name) && !choice.text.contains(name))?);
    let mut found = Vec::new();
    for row in &table.rows {
        let fields = table.columns.iter().map(String::as_str).zip(row.cells.iter().map(Field::Cell));
        found.push(at_line(row.line, choice.item(fields).map(|item| (Before::default(), item)))?);
    }
    let columns = |is: fn(&Choice, &String) -> bool| table.columns.iter().filter(move |name| is(choice, name)).cloned();
    let source = Source { keys: columns(Choice::is_key).collect(), data: columns(Choice::is_data).collect() };
    notes.extend(choice.doubts(&table));
    Ok(Read { items: found, notes, read_as: table.read_as, source })
}

/// Names the lines of a table that have become no items.
fn skipped(lines: &[usize]) -> Option<String> {
    let names: Vec<String> = lines.iter().map(usize::to_string).collect();
    let noun = if lines.len() == 1 { "line" } else { "lines" };
    let cure = "--header sets the line of the header";
    (!lines.is_empty())
        .then(|| format!("skipped {noun} {} as a title, a code fence or a repeated header; {cure}", names.join(", ")))
}

/// Removes the line below the header of a Markdown table, such as `|---|:-:|`, and says so.
fn skip_markdown_rule(table: &mut Table) -> Option<String> {
    let is_dashes = |(name, cell): (&String, &Cell)| match cell {
        Cell::Empty => name.is_empty(),
        Cell::Typed(text) | Cell::Text(text) => {
            text.contains('-') && text.trim_matches(':').trim_matches('-').is_empty()
        }
    };
    let is_rule =
        table.read_as.contains("a bar between") && table.columns.iter().zip(&table.rows.first()?.cells).all(is_dashes);
    is_rule.then(|| format!("skipped line {}, which underlines the header", table.rows.remove(0).line))
}

/// Says that the items in these lines lack a key. `what` is in its place.
fn lacks_key(name: &str, what: &str, lines: &[usize]) -> Option<String> {
    let (first, others) = lines.split_first()?;
    let more = if others.is_empty() { String::new() } else { format!(", and in {} more", others.len()) };
    Some(format!("{name:?} is {what} in line {first}{more}; such an item lacks the key"))
}

/// Items in the format of the API.
pub(super) fn json_items(bytes: &[u8]) -> Result<Vec<ParsedItem>, String> {
    let (text, _) = decode_any(bytes, None)?;
    if !text.trim().is_empty() && !text.trim_start().starts_with(['{', '[']) {
        return Err("this is not JSON; `willow item import` reads tables, too".to_owned());
    }
    Ok(of_json(&text, None)?.0)
}

/// The new item that repeats a listed one.
pub(super) fn listed(line: usize, item: &Item) -> Result<ParsedItem, String> {
    let json = serde_json::to_string(item).map_err(|error| error.to_string())?;
    let fields = serde_json::from_str(&json).map_err(|error| reason(&error))?;
    at_line(line, item_of(&json, fields, None))
}

fn at_line(line: usize, item: Result<(Before, NewItem), String>) -> Result<ParsedItem, String> {
    let item = item.and_then(|(Before { id, revision, is_in_front }, item)| {
        item.key_values.check(Origin::User).map_err(|error| error.to_string())?;
        let bytes = item.data.as_ref().map_or(0, |data| data.get().len());
        if bytes > ITEM_DATA_BYTES {
            return Err(format!("the data has {bytes} bytes; the maximum is {ITEM_DATA_BYTES}"));
        }
        Ok(ParsedItem { line, item, bytes, id, revision, is_in_front })
    });
    item.map_err(|error| format!("line {line}: {error}"))
}

/// Without a choice, all objects must be items as the API has them. Also returns what may be a mistake.
fn of_json(text: &str, choice: Option<&Choice>) -> Result<(Vec<ParsedItem>, Vec<String>), String> {
    // Old programs end lines like this.
    let text = if text.contains('\n') { Cow::Borrowed(text) } else { Cow::Owned(text.replace('\r', "\n")) };
    let objects = objects(&text)?;
    let (mut columns, mut null_keys) = (BTreeSet::new(), BTreeMap::<String, Vec<usize>>::new());
    let mut found = Vec::with_capacity(objects.len());
    for (line, object) in objects {
        let fields = serde_json::from_str::<BTreeMap<String, &RawValue>>(object).map_err(|error| reason(&error));
        let fields = fields.map_err(|error| format!("line {line}: {error}"))?;
        columns.extend(fields.keys().cloned());
        if let Some(choice) = choice.filter(|_| !fields.contains_key("key_values")) {
            for (name, _) in fields.iter().filter(|(name, value)| value.get() == "null" && choice.is_key(name)) {
                null_keys.entry(name.clone()).or_default().push(line);
            }
        }
        found.push(at_line(line, item_of(object, fields, choice))?);
    }
    match choice {
        Some(choice) if !columns.contains("key_values") => choice.check(columns.iter().map(String::as_str))?,
        Some(choice) if !choice.is_empty() => {
            return Err("the lines are items with `key_values`, so there are no columns to choose".to_owned());
        }
        _ => {}
    }
    let mut notes: Vec<_> = null_keys.iter().filter_map(|(name, lines)| lacks_key(name, "null", lines)).collect();
    if columns.contains("key_values") && columns.contains("checkpoint") {
        notes.push("checkpoints are not imported; these items start from the beginning".to_owned());
    }
    if columns.contains("key_values") && columns.contains("failure") {
        notes.push("failure handlers are imported as plain items, without the failure that they handle".to_owned());
    }
    Ok((found, notes))
}

/// The objects in JSON lines, in an array, or one after the other, each with its line.
fn objects<'a>(text: &'a str) -> Result<Vec<(usize, &'a str)>, String> {
    let lines = || text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
    if lines().all(|(_, line)| line.trim_start().starts_with('{')) {
        return Ok(lines().map(|(at, line)| (at + 1, line)).collect());
    }
    let mut found = Vec::new();
    for value in serde_json::Deserializer::from_str(text).into_iter::<&RawValue>() {
        let value = value.map_err(|error| format!("line {}: {}", error.line(), reason(&error)))?.get();
        if value.starts_with('[') {
            let parts = serde_json::from_str::<Vec<&RawValue>>(value).map_err(|error| reason(&error))?;
            found.extend(parts.into_iter().map(RawValue::get));
        } else if let Some(items) = exported::page(value) {
            found.extend(items.into_iter().map(RawValue::get));
        } else {
            found.push(value);
        }
    }
    // They are in their order, so each line break is counted once.
    let (mut line, mut counted) = (1, 0);
    let with_line = |part: &'a str| {
        let start = part.as_ptr() as usize - text.as_ptr() as usize;
        line += text[counted..start].matches('\n').count();
        counted = start;
        (line, part)
    };
    Ok(found.into_iter().map(with_line).collect())
}

/// The item of an object, and what it was before if it was listed.
fn item_of(
    object: &str,
    mut fields: BTreeMap<String, &RawValue>,
    choice: Option<&Choice>,
) -> Result<(Before, NewItem), String> {
    if let Some(choice) = choice.filter(|_| !fields.contains_key("key_values")) {
        let item = choice.item(fields.iter().map(|(name, value)| (name.as_str(), Field::Json(value))));
        return item.map(|item| (Before::default(), item));
    }
    if !exported::is_listed(&fields) {
        return serde_json::from_str(object).map(|item| (Before::default(), item)).map_err(|error| reason(&error));
    }
    if fields.contains_key("data_error") {
        return Err(exported::WITH_DATA_ERROR.to_owned());
    }
    let has_data = fields.contains_key("data") || fields.contains_key("data_base64");
    if !has_data && fields.get("data_bytes").is_some_and(|bytes| bytes.get() != "0") {
        return Err(exported::WITHOUT_DATA.to_owned());
    }
    let due_in_ms = fields.get("due_in_ms").and_then(|due| due.get().parse().ok());
    let before = Before {
        id: fields.get("id").and_then(|id| serde_json::from_str(id.get()).ok()),
        revision: fields.get("revision").and_then(|revision| revision.get().parse().ok()).unwrap_or(0),
        is_in_front: fields.get("front").is_some_and(|front| front.get() == "true"),
    };
    let after = fields.get("after").map(|ids| serde_json::from_str(ids.get())).transpose();
    let mut after = exported::earlier(after.map_err(|error| reason(&error))?.unwrap_or_default());
    if let Some(groups) = fields.get("after_groups") {
        after.extend(exported::earlier_groups(groups.get())?);
    }
    let exact_data = exported::exact_data(&fields);
    fields.retain(|name, _| KEPT.contains(&name.as_str()));
    let kept = serde_json::to_string(&fields).map_err(|error| error.to_string())?;
    let item: NewItem = serde_json::from_str(&kept).map_err(|error| reason(&error))?;
    // A list omits `false`, but an absent option would mean the default of the queue.
    let in_order = item.in_order.or(Some(false));
    Ok((before, NewItem { data: exact_data.or(item.data), delay_ms: due_in_ms, after, in_order, ..item }))
}

impl Choice {
    fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.data.is_empty() && self.text.is_empty()
    }

    fn check<'a>(&self, columns: impl Iterator<Item = &'a str>) -> Result<(), String> {
        let columns: Vec<&str> = columns.collect();
        match self.keys.iter().chain(&self.data).chain(&self.text).find(|name| !columns.contains(&name.as_str())) {
            Some(name) => Err(format!("there is no column {name:?}; there are: {}", columns.join(", "))),
            None => Ok(()),
        }
    }

    /// Reads a table. If its only chosen column is named by what looks like its title, it is a list whose values have delimiters.
    fn table(&self, bytes: &[u8], hints: &Hints) -> Result<Table, String> {
        let has_chosen = |table: &Table| {
            let mut columns = table.columns.clone();
            self.adopt_spelling(&mut columns);
            self.check(columns.iter().map(String::as_str)).is_ok()
        };
        let table = table::read(bytes, hints);
        if self.is_empty() || hints.header.is_some() || table.as_ref().is_ok_and(has_chosen) {
            return table;
        }
        let first_line = table.as_ref().ok().and_then(|table| table.skipped.first().copied());
        let list = table::read(bytes, &Hints { header: first_line.or(Some(1)), ..hints.clone() });
        list.ok().filter(|list| list.columns.len() == 1 && has_chosen(list)).map_or(table, Ok)
    }

    /// Rejects a header that is uncertain, or lacks a chosen column.
    fn check_header(&self, table: &Table) -> Result<(), String> {
        // A chosen column confirms the header.
        let ambiguity = table.layout.ambiguity.as_ref().filter(|_| self.is_empty());
        if let Some(doubt) = table.doubt.as_ref().or(ambiguity) {
            return Err(doubt.clone());
        }
        self.check(table.columns.iter().filter(|name| !name.is_empty()).map(String::as_str)).map_err(|error| {
            let missing =
                self.keys.iter().chain(&self.data).chain(&self.text).find(|name| !table.columns.contains(name));
            match missing.and_then(|name| table.line_with(name)) {
                Some(line) => format!("{error}; use --header {line} if the lines above it are a title"),
                None => error,
            }
        })
    }

    /// Renames columns that differ only in case from the chosen ones, such as `TENANT` for `--keys tenant`, and says so.
    fn adopt_spelling(&self, columns: &mut [String]) -> Vec<String> {
        let chosen = || self.keys.iter().chain(&self.data).chain(&self.text);
        let mut notes = Vec::new();
        for name in chosen() {
            let mut alike = columns.iter_mut().filter(|column| column.to_lowercase() == name.to_lowercase());
            if let (Some(column), None) = (alike.next(), alike.next())
                && !chosen().any(|name| name == column)
            {
                notes.push(format!("the column {column:?} is read as {name:?}"));
                column.clone_from(name);
            }
        }
        notes
    }

    fn is_key(&self, name: &String) -> bool {
        if self.keys.is_empty() { !self.data.contains(name) } else { self.keys.contains(name) }
    }

    fn is_data(&self, name: &String) -> bool {
        if self.data.is_empty() { !self.is_key(name) } else { self.data.contains(name) }
    }

    /// What may be a mistake in the columns.
    fn doubts(&self, table: &Table) -> Vec<String> {
        let mut notes = Vec::new();
        let is_used = |name: &String| !name.is_empty() && (self.is_key(name) || self.is_data(name));
        for (at, name) in table.columns.iter().enumerate().filter(|(_, name)| is_used(name)) {
            let typed = || {
                table
                    .rows
                    .iter()
                    .filter_map(|row| if let Cell::Typed(text) = &row.cells[at] { Some(text) } else { None })
            };
            let number = typed().find(|text| text::number(text).is_some());
            let like_one = typed().find(|text| text::number(text).is_none() && text.parse::<f64>().is_ok());
            if let (Some(number), Some(text), false) = (number, like_one, self.text.contains(name)) {
                let cure = format!("with --text {}, the whole column is text", word(name));
                notes.push(format!("{name:?}: {number} is a number, and {text} is text; {cure}"));
            }
            if self.keys.contains(name) {
                let gaps = table.rows.iter().filter(|row| row.cells[at] == Cell::Empty).map(|row| row.line);
                notes.extend(lacks_key(name, "empty", &gaps.collect::<Vec<_>>()));
            }
        }
        notes
    }

    /// The item of a row.
    fn item<'a>(&self, fields: impl Iterator<Item = (&'a str, Field<'a>)>) -> Result<NewItem, String> {
        let mut keys = KeyValues::builder(Origin::User);
        let (mut has_keys, mut data) = (false, BTreeMap::new());
        for (name, field) in fields.filter(|(_, field)| !matches!(field, Field::Cell(Cell::Empty))) {
            let name = name.to_owned();
            // Data can be null, but a key cannot.
            if self.is_key(&name) && !matches!(field, Field::Json(value) if value.get() == "null") {
                let value =
                    field.value(self.text.contains(&name)).map_err(|error| format!("the column {name:?}: {error}"))?;
                keys.push(cells::read_key(&name), value).map_err(|error| error.to_string())?;
                has_keys = true;
            }
            if self.is_data(&name) {
                let is_text = self.text.contains(&name);
                let json = field.json(is_text).map_err(|error| format!("the column {name:?}: {error}"))?;
                data.insert(name, json);
            }
        }
        if !has_keys {
            return Err("no column for key values is filled; choose others with --keys".to_owned());
        }
        let mut item = NewItem::new(keys.build().map_err(|error| error.to_string())?);
        item.data = match &self.data[..] {
            // A column with this name has all of the data, as lists show it.
            [only] if only == "data" => data.remove("data").map(RawJson),
            _ if data.is_empty() => None,
            _ => Some(RawJson::of(&data).map_err(|error| error.to_string())?),
        };
        Ok(item)
    }
}

impl Field<'_> {
    fn value(&self, is_text: bool) -> Result<Value, String> {
        match self {
            Self::Cell(Cell::Empty) => Err("it is empty".to_owned()),
            Self::Cell(Cell::Typed(text)) if is_text => {
                Value::string(cells::read_text(text)).map_err(|error| error.to_string())
            }
            Self::Cell(cell) => cells::read(cell).map_err(|error| error.to_string()),
            Self::Json(value) => serde_json::from_str(value.get()).map_err(|error| reason(&error)),
        }
    }

    /// As data. Numbers keep their digits, and JSON in a cell stays JSON.
    fn json(&self, is_text: bool) -> Result<Box<RawValue>, String> {
        let json = match self {
            Self::Cell(Cell::Empty) => return Err("it is empty".to_owned()),
            Self::Json(value) => return Ok((*value).to_owned()),
            Self::Cell(Cell::Typed(text)) if is_text => {
                serde_json::to_string(&cells::read_text(text)).map_err(|error| error.to_string())?
            }
            Self::Cell(Cell::Typed(typed)) if text::number(typed).is_some() => typed.clone(),
            Self::Cell(Cell::Typed(typed)) if cells::boolean(typed).is_some() => typed.to_ascii_lowercase(),
            Self::Cell(Cell::Typed(typed)) if typed.starts_with(['{', '[', '"']) && is_json(typed) => typed.clone(),
            Self::Cell(Cell::Typed(text) | Cell::Text(text)) => {
                serde_json::to_string(text).map_err(|error| error.to_string())?
            }
        };
        RawValue::from_string(json).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests;
