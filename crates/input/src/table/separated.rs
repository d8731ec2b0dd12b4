//! Text with a separator between cells: CSV, TSV, and what spreadsheets make of them in other countries.

use csv::{ReaderBuilder, StringRecord};

use super::{Cell, Row};

const SEPARATORS: [(u8, &str); 4] = [(b',', "a comma"), (b';', "a semicolon"), (b'\t', "a tab"), (b'|', "a bar")];

/// Lines that are compared to find the separator.
const COMPARED: usize = 100;

/// All lines, and the name of the separator.
pub(super) fn read(text: &str) -> Result<(Vec<Row>, &'static str), String> {
    let (separator, name) = separator(text);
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
        lines.push(Row { line, cells: record.iter().map(cell).collect() });
    }
    Ok((lines, name))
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
    // Spreadsheets would run text that starts like a formula. So it is exported with an apostrophe in front.
    match text.strip_prefix('\'').filter(|rest| rest.starts_with(['=', '+', '-', '@'])) {
        _ if text.is_empty() => Cell::Empty,
        Some(text) => Cell::Text(text.to_owned()),
        None => Cell::Typed(text.to_owned()),
    }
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
                if bytes.peek().is_some_and(|next| ![separator, b'\n', b'\r', b' '].contains(next)) {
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
