//! Text with a separator between cells: CSV, TSV, and what spreadsheets make of them in other countries.

use csv::{ReaderBuilder, StringRecord};

use super::{Cell, Layout, Padded, Row, filled};

const SEPARATORS: [(u8, &str); 4] = [(b',', "a comma"), (b';', "a semicolon"), (b'\t', "a tab"), (b'|', "a bar")];

/// Lines that are compared to find the separator.
const COMPARED: usize = 100;

/// No text has this character, so it divides no line.
const NO_SEPARATOR: u8 = 0;

/// All lines, and how they are divided, for people. `header` is the line of the header, if the user has named it.
pub(super) fn read(text: &str, header: Option<usize>) -> Result<(Vec<Row>, String, Layout), String> {
    if ["<?xml", "<!doctype", "<html", "<table"].iter().any(|start| starts_like(text, start)) {
        return Err("this is XML or HTML, such as a flat ODS file; save it as XLSX, ODS or CSV".to_owned());
    }
    let (separator, name) = separator(text);
    let lines = rows(text, separator)?;
    if !text.starts_with("sep=") && is_one_column(text, separator, &lines, header)? {
        let layout = if header.is_none() { Layout::of_punctuated_list(&lines, name) } else { Layout::default() };
        return Ok((rows(text, NO_SEPARATOR)?, "one column".to_owned(), layout));
    }
    let is_divided = lines.iter().any(|row| row.cells.len() > 1);
    let columns = if is_divided { format!("{name} between the columns") } else { "one column".to_owned() };
    let may_be_list = header.is_none() && !text.starts_with("sep=") && b",;".contains(&separator);
    let layout =
        if may_be_list { Layout::of_table(&lines, is_punctuation(text, separator)) } else { Layout::default() };
    Ok((lines, columns, layout))
}

fn starts_like(text: &str, start: &str) -> bool {
    text.trim_start().get(..start.len()).is_some_and(|text| text.eq_ignore_ascii_case(start))
}

/// Whether the separator is only punctuation in a list, as in `Miller, Inc.`. Otherwise, the lines without it are titles.
fn is_one_column(text: &str, separator: u8, lines: &[Row], header: Option<usize>) -> Result<bool, String> {
    let lines: Vec<&Row> = lines.iter().filter(|row| filled(row) > 0).collect();
    let Some(divided) = lines.iter().find(|row| row.cells.len() > 1) else { return Ok(false) };
    let is_whole = |row: &&&Row| row.cells.len() == 1;
    if let Some(header) = header {
        return Ok(lines.iter().filter(is_whole).any(|row| row.line == header));
    }
    if !is_whole(&&lines[0]) || lines.iter().filter(is_whole).count() * 2 <= lines.len() {
        return Ok(false);
    }
    // If all undivided lines come first, they may be the title of a small table.
    let list_continues = lines.iter().filter(is_whole).any(|row| row.line > divided.line);
    if list_continues && b",;".contains(&separator) && is_punctuation(text, separator) {
        return Ok(true);
    }
    Err(format!(
        "line {1} has several columns, but most lines have one; use --header {0} if this is a list with one column, or --header \
         {1} if the lines above are a title",
        lines[0].line, divided.line
    ))
}

/// Whether each separator ends a phrase, as in prose.
fn is_punctuation(text: &str, separator: u8) -> bool {
    text.split(char::from(separator)).skip(1).all(|rest| rest.is_empty() || rest.starts_with([' ', '\r', '\n']))
}

fn rows(text: &str, separator: u8) -> Result<Vec<Row>, String> {
    // Excel writes the separator into the first line, for itself.
    let skipped = if text.starts_with("sep=") { text.find('\n').map_or(text.len(), |end| end + 1) } else { 0 };
    check_quotes(text, separator)?;
    let (mut line, mut counted) = (1, 0);
    let mut lines = Vec::new();
    for record in records(&text[skipped..], separator) {
        let record = record.map_err(|error| error.to_string())?;
        // The position of a record can be before the empty lines above it.
        let start = skipped + record.position().map_or(0, csv::Position::byte) as usize;
        let start = text.len() - text[start..].trim_start_matches(['\r', '\n']).len();
        line += text[counted..start].matches('\n').count();
        counted = start;
        let padded = padded(&record, &text[start..], separator);
        lines.push(Row { line, cells: record.iter().map(cell).collect(), padded });
    }
    Ok(lines)
}

/// The cells of a record that have white space at an end. The parser does not say which cells were quoted, so this follows
/// them through `source`, the text that starts with the record.
fn padded(record: &StringRecord, mut source: &str, separator: u8) -> Vec<Padded> {
    let mut found = Vec::new();
    for (column, mut text) in record.iter().enumerate() {
        let quoted = source.strip_prefix('"');
        if let Some(rest) = quoted {
            let (mut end, mut doubled) = (rest.find('"').unwrap_or(rest.len()), 0);
            while rest[end..].starts_with("\"\"") {
                end = rest[end + 2..].find('"').map_or(rest.len(), |next| end + 2 + next);
                doubled += 1;
            }
            // Spaces after the closing quote are padding, but other text there belongs to the cell.
            text = text
                .split_at_checked(end - doubled)
                .filter(|(_, after)| after.trim().is_empty())
                .map_or(text, |(inner, _)| inner);
            source = &rest[end..];
        }
        found.extend(Padded::of(column, text, quoted.is_some()));
        if column + 1 < record.len() {
            source = source.split_once(char::from(separator)).map_or("", |(_, next)| next);
        }
    }
    found
}

/// The one that divides the most lines into the same number of cells.
fn separator(text: &str) -> (u8, &'static str) {
    if let Some(named) = text.strip_prefix("sep=").and_then(|rest| rest.bytes().next())
        && let Some(known) = SEPARATORS.into_iter().find(|(separator, _)| *separator == named)
    {
        return known;
    }
    let score = |separator: u8| {
        let widths: Vec<usize> = records(text, separator)
            .take(COMPARED)
            .flatten()
            .map(|record| record.len())
            .filter(|width| *width > 1)
            .collect();
        let same = |width: usize| widths.iter().filter(|other| **other == width).count();
        widths.iter().map(|width| (same(*width), *width)).max().unwrap_or_default()
    };
    // Of equals, the first one.
    SEPARATORS.into_iter().rev().max_by_key(|(separator, _)| score(*separator)).unwrap_or(SEPARATORS[0])
}

fn records(text: &str, separator: u8) -> impl Iterator<Item = Result<StringRecord, csv::Error>> + '_ {
    ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(separator)
        .from_reader(text.as_bytes())
        .into_records()
}

pub(super) fn cell(text: &str) -> Cell {
    let text = text.trim();
    match escaped_formula(text) {
        _ if text.is_empty() => Cell::Empty,
        Some(text) => Cell::Text(text.to_owned()),
        None => Cell::Typed(text.to_owned()),
    }
}

/// Spreadsheets would run text that starts like a formula. So it is exported with an apostrophe in front, which this removes.
pub(super) fn escaped_formula(text: &str) -> Option<&str> {
    text.strip_prefix('\'').filter(|rest| rest.starts_with(['=', '+', '-', '@']))
}

/// A cell that starts with a quote ends with one. If this is missing, the cell would have the next lines in it, too.
fn check_quotes(text: &str, separator: u8) -> Result<(), String> {
    let mut line = 1;
    let mut opened = None;
    let (mut is_start, mut bytes) = (true, text.bytes().peekable());
    while let Some(byte) = bytes.next() {
        line += usize::from(byte == b'\n');
        match opened {
            None if byte == b'"' && is_start => opened = Some(line),
            None => is_start = byte == separator || byte == b'\n' || byte == b'\r',
            // Two quotes stand for one.
            Some(_) if byte == b'"' && bytes.next_if_eq(&b'"').is_some() => {}
            Some(begin) if byte == b'"' => {
                opened = None;
                is_start = false;
                while bytes.next_if_eq(&b' ').is_some() {}
                if bytes.peek().is_some_and(|next| ![separator, b'\n', b'\r'].contains(next)) {
                    return Err(format!(
                        "line {begin}: a cell starts with a quote and continues after the closing quote; {CURE}"
                    ));
                }
            }
            Some(_) => {}
        }
    }
    match opened {
        Some(begin) => Err(format!("line {begin}: a cell starts with a quote that is not closed; {CURE}")),
        None => Ok(()),
    }
}

const CURE: &str = "write \"\" for each quote in it, and quotes around the cell";
