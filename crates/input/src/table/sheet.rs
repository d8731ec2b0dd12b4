//! Sheets of spreadsheets: XLSX, XLS, XLSB and ODS.

use std::io::{Cursor, Write as _};

use calamine::{Data, ExcelDateTime, Reader as _, Sheets, open_workbook_auto_from_rs};
use zip::{CompressionMethod, ZipArchive, ZipWriter, write::SimpleFileOptions};

use super::{Cell, Padded, Row};

/// Entries of an ODS file that `calamine` requires, but that some programs leave out, with their usual content.
const ODS_ENTRIES: [(&str, &str); 2] =
    [("mimetype", "application/vnd.oasis.opendocument.spreadsheet"), ("META-INF/manifest.xml", "")];

/// Whether the file is a ZIP archive or an old Office document. No text starts like this.
pub(super) fn is_spreadsheet(bytes: &[u8]) -> bool {
    bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0")
}

/// All lines of a sheet, and its name.
pub(super) fn read(bytes: &[u8], wanted: Option<&str>) -> Result<(Vec<Row>, String), String> {
    let completed = completed_ods(bytes);
    let mut book: Sheets<_> = open_workbook_auto_from_rs(Cursor::new(completed.as_deref().unwrap_or(bytes)))
        .map_err(|error| format!("this is not a readable spreadsheet ({error}); save it as XLSX or CSV"))?;
    let names = book.sheet_names();
    if let Some(wanted) = wanted
        && !names.iter().any(|name| name == wanted)
    {
        return Err(format!("there is no sheet {wanted:?}; there are: {}", names.join(", ")));
    }
    let mut filled = Vec::new();
    for name in names.iter().filter(|name| wanted.is_none_or(|wanted| wanted == *name)) {
        let range = book.worksheet_range(name).map_err(|error| format!("the sheet {name:?}: {error}"))?;
        if !range.is_empty() {
            filled.push((name, range));
        }
    }
    if filled.len() > 1 {
        let list: Vec<&str> = filled.iter().map(|(name, _)| name.as_str()).collect();
        return Err(format!("several sheets have content; name one of them with --sheet: {}", list.join(", ")));
    }
    let (name, range) = filled.pop().ok_or("the spreadsheet is empty")?;
    let formulas = book.worksheet_formula(name).unwrap_or_default();
    let (first, indent) = range.start().unwrap_or_default();
    let mut lines = Vec::new();
    for (at, cells) in range.rows().enumerate() {
        let line = first as usize + at + 1;
        let (mut row, mut padded) = (vec![Cell::Empty; indent as usize], Vec::new());
        for (column, value) in cells.iter().enumerate() {
            let position = (first + at as u32, indent + column as u32);
            // Programs that write spreadsheets do not calculate.
            if *value == Data::Empty && formulas.get_value(position).is_some_and(|formula| !formula.is_empty()) {
                return Err(format!("line {line}: a formula has no result; open the file, and save it again"));
            }
            if let Data::String(text) = value {
                padded.extend(Padded::of(row.len(), text, false));
            }
            row.push(cell(value));
        }
        lines.push(Row { line, cells: row, padded });
    }
    Ok((lines, format!("the sheet {name:?}")))
}

/// A copy of an ODS file with the entries that it lacks. `None` for all other files.
fn completed_ods(bytes: &[u8]) -> Option<Vec<u8>> {
    let archive = ZipArchive::new(Cursor::new(bytes)).ok()?;
    let missing: Vec<_> = ODS_ENTRIES.iter().filter(|(name, _)| archive.index_for_name(name).is_none()).collect();
    if missing.is_empty() || archive.index_for_name("content.xml").is_none() {
        return None;
    }
    let mut copy = ZipWriter::new_append(Cursor::new(bytes.to_vec())).ok()?;
    for (name, content) in missing {
        copy.start_file(*name, SimpleFileOptions::default().compression_method(CompressionMethod::Stored)).ok()?;
        copy.write_all(content.as_bytes()).ok()?;
    }
    Some(copy.finish().ok()?.into_inner())
}

fn cell(value: &Data) -> Cell {
    match value {
        Data::Empty => Cell::Empty,
        Data::String(text) if text.trim().is_empty() => Cell::Empty,
        Data::String(text) => Cell::Text(text.trim().to_owned()),
        Data::Int(number) => Cell::Typed(number.to_string()),
        // Spreadsheets have only floats, and show 3.0 as 3.
        Data::Float(number) => Cell::Typed(number.to_string()),
        Data::Bool(is) => Cell::Typed(is.to_string()),
        Data::DateTime(time) => Cell::Text(moment(*time)),
        Data::DateTimeIso(text) | Data::DurationIso(text) => Cell::Text(text.clone()),
        Data::Error(error) => Cell::Text(error.to_string()),
    }
}

/// `2026-12-24`, `2026-12-24T08:00:00`, `08:00:00` for a time without a day, or `30:00:00` for a duration.
fn moment(time: ExcelDateTime) -> String {
    if time.is_duration() {
        let seconds = (time.as_f64() * 86_400.0).round() as i64;
        return format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
    }
    let (year, month, day, hour, minute, second, _) = time.to_ymd_hms_milli();
    let clock = format!("{hour:02}:{minute:02}:{second:02}");
    if time.as_f64() < 1.0 {
        clock
    } else if time.as_f64().fract() == 0.0 {
        format!("{year:04}-{month:02}-{day:02}")
    } else {
        format!("{year:04}-{month:02}-{day:02}T{clock}")
    }
}
