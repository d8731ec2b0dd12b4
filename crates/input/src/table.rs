//! Tables as people save them: with any separator, or as the sheet of a spreadsheet.
//!
//! ```text
//!  Builds of December                       a title: fewer than half as many cells as the widest line
//!                                           empty lines do not matter
//!  suite;branch;priority                    the header
//!  unit;main;                               an empty cell says nothing
//! ```

mod layout;
mod separated;
mod sheet;

use std::collections::BTreeSet;

use crate::text;
pub use layout::Layout;

/// What spreadsheets write for a formula that has failed.
const ERRORS: [&str; 7] = ["#DIV/0!", "#N/A", "#NAME?", "#NULL!", "#NUM!", "#REF!", "#VALUE!"];

/// What a cell says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cell {
    /// Nothing.
    Empty,
    /// What the user has typed. It can be a number, a word or something else.
    Typed(String),
    /// Text, even if it looks like a number.
    Text(String),
}

/// A line with at least one cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// Its number in the file, starting with 1.
    pub line: usize,
    /// Its cells: as many as there are columns.
    pub cells: Vec<Cell>,
    /// The cells that have white space at an end.
    padded: Vec<Padded>,
}

/// A cell as it was before it was trimmed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Padded {
    column: usize,
    text: String,
    is_quoted: bool,
}

impl Padded {
    fn of(column: usize, text: &str, is_quoted: bool) -> Option<Self> {
        (text.trim() != text).then(|| Self { column, text: text.to_owned(), is_quoted })
    }
}

impl Row {
    /// Gives these cells their white space back. Such a cell is text.
    fn untrim(&mut self, is_exact: impl Fn(&Padded) -> bool) {
        for Padded { column, text, .. } in self.padded.iter().filter(|padded| is_exact(padded)) {
            if let Some(cell) = self.cells.get_mut(*column) {
                *cell = Cell::Text(separated::escaped_formula(text).unwrap_or(text).to_owned());
            }
        }
    }
}

/// A table with a header.
#[derive(Debug)]
pub struct Table {
    /// How the file was read, for people: `UTF-8, with a comma between the columns`.
    pub read_as: String,
    /// The names in the header.
    pub columns: Vec<String>,
    /// The lines below the header.
    pub rows: Vec<Row>,
    /// The lines that are not empty, but are neither the header nor a row: titles, repetitions of the header, and a code fence.
    pub skipped: Vec<usize>,
    /// Why this may be no header, with the cure. Only who expects certain columns knows better.
    pub doubt: Option<String>,
    /// Lines that may be a title or a footer, but were not skipped.
    pub layout: Layout,
}

/// What the user knows about the file.
#[derive(Clone, Debug, Default)]
pub struct Hints {
    /// The line of the header.
    pub header: Option<usize>,
    /// The name of the sheet.
    pub sheet: Option<String>,
    /// The encoding of the text, such as `windows-1252`.
    pub encoding: Option<String>,
}

/// Reads a table. What is unclear is refused, with the line and the remedy.
///
/// # Errors
/// If this is not a table, or if a line does not fit the header.
pub fn read(bytes: &[u8], hints: &Hints) -> Result<Table, String> {
    let (lines, read_as, layout) = if sheet::is_spreadsheet(bytes) {
        let (lines, name) = sheet::read(bytes, hints.sheet.as_deref())?;
        (lines, name, Layout::default())
    } else {
        let (text, encoding) = text::decode_any(bytes, hints.encoding.as_deref())?;
        let (lines, columns, layout) = separated::read(&text, hints.header)?;
        (lines, format!("{encoding}, with {columns}"), layout)
    };
    with_header(lines, hints.header, read_as, layout)
}

/// What a cell of a text file says. `None` if a table with this cell is refused.
#[must_use]
pub fn read_cell(text: &str) -> Option<Cell> {
    let cell = separated::cell(text);
    (!ERRORS.contains(&name(&cell))).then_some(cell)
}

impl Table {
    /// Keeps the white space around the cells of these columns. In other columns, only quoted cells keep it.
    pub fn keep_white_space(&mut self, columns: &[String]) {
        for row in &mut self.rows {
            row.untrim(|padded| self.columns.get(padded.column).is_some_and(|name| columns.contains(name)));
        }
    }

    /// The line of the first row that has this text in a cell, in any case.
    #[must_use]
    pub fn line_with(&self, text: &str) -> Option<usize> {
        let text = text.to_lowercase();
        let has_text = |cell: &Cell| name(cell).split([',', ';']).any(|part| part.trim().to_lowercase() == text);
        self.rows.iter().find(|row| row.cells.iter().any(has_text)).map(|row| row.line)
    }
}

fn filled(row: &Row) -> usize {
    row.cells.iter().filter(|cell| **cell != Cell::Empty).count()
}

/// The first line that is not a title.
fn find_header(lines: &[Row]) -> Option<usize> {
    let is_wide = |than: usize| move |row: &Row| filled(row) * 2 > than;
    let widest = lines.iter().map(filled).max()?;
    let at = lines.iter().position(is_wide(widest))?;
    // A single line with too many cells below a table is not a header.
    let is_alone = !lines[at + 1..].iter().any(is_wide(widest));
    let others = lines.iter().enumerate().filter(|(position, _)| *position != at).map(|(_, row)| filled(row)).max();
    match others {
        Some(others) if is_alone && lines[..at].iter().any(|row| filled(row) > 1) => {
            lines.iter().position(is_wide(others))
        }
        _ => Some(at),
    }
}

/// Removes the code fence of Markdown around all other lines, and returns it.
fn take_fence(lines: &mut Vec<Row>) -> Vec<Row> {
    let is_fence = |row: &Row| filled(row) == 1 && layout::text(row).starts_with("```");
    match &lines[..] {
        [first, .., last] if is_fence(first) && is_fence(last) => {
            let first = lines.remove(0);
            std::iter::once(first).chain(lines.pop()).collect()
        }
        _ => Vec::new(),
    }
}

fn with_header(
    mut lines: Vec<Row>,
    header: Option<usize>,
    read_as: String,
    mut layout: Layout,
) -> Result<Table, String> {
    lines.retain(|row| filled(row) > 0);
    let fence = take_fence(&mut lines);
    let at = match header {
        Some(line) => {
            lines.iter().position(|row| row.line == line).ok_or("the line that you name as the header is empty")?
        }
        None => find_header(&lines).ok_or("the file is empty")?,
    };
    let mut rows = lines.split_off(at);
    let names = rows.remove(0);
    let mut columns: Vec<String> = names.cells.iter().map(|cell| name(cell).to_owned()).collect();
    while columns.last().is_some_and(String::is_empty) {
        columns.pop();
    }
    if rows.is_empty() {
        return Err(format!("there is nothing below the header in line {}", names.line));
    }
    let mut seen = BTreeSet::new();
    if let Some(twice) = columns.iter().find(|name| !name.is_empty() && !seen.insert(*name)) {
        return Err(format!("line {}: two columns are called {twice:?}; rename one", names.line));
    }
    let lower = |cell: &Cell| name(cell).to_lowercase();
    let is_header = |row: &Row| row.cells.iter().map(lower).eq(names.cells.iter().map(lower));
    let repeated: Vec<Row> = rows.extract_if(.., |row| is_header(row)).collect();
    let mut skipped: Vec<usize> = lines.iter().chain(&repeated).chain(&fence).map(|row| row.line).collect();
    skipped.sort_unstable();
    if header.is_none() {
        layout.check_title(&names, &rows);
    }
    layout.check_footer(&rows);
    let repeats = repeated.len();
    let read_as = if repeats == 0 { read_as } else { format!("{read_as}, with the header in {} lines", repeats + 1) };
    let doubt = not_a_name(&columns, &rows).filter(|_| header.is_none()).map(|data| {
        format!(
            "line {0}: {data:?} looks like data, but the names of the columns belong here; write them in a line above, or use \
             --header {0} if this is a name",
            names.line
        )
    });
    for row in &mut rows {
        if let Some(error) = row.cells.iter().map(name).find(|text| ERRORS.contains(text)) {
            return Err(format!("line {}: a formula has the result {error}; correct it, or empty the cell", row.line));
        }
        let is_named = |at: usize| columns.get(at).is_some_and(|name| !name.is_empty());
        let unnamed = (0..row.cells.len()).find(|at| row.cells[*at] != Cell::Empty && !is_named(*at));
        if let Some(at) = unnamed {
            let cure = "name the column in the header, or put cells with a separator in them in double quotes";
            return Err(format!("line {}: there is a value in column {}, which has no name; {cure}", row.line, at + 1));
        }
        row.cells.resize(columns.len(), Cell::Empty);
        row.untrim(|padded| padded.is_quoted && is_named(padded.column));
    }
    Ok(Table { read_as, columns, rows, skipped, doubt, layout })
}

/// A cell of the header that is the value of an item: a number, a date, an address, or a value that other lines have, too.
fn not_a_name<'a>(columns: &'a [String], rows: &[Row]) -> Option<&'a String> {
    columns.iter().enumerate().find_map(|(at, column)| {
        let is_repeated = || rows.iter().any(|row| row.cells.get(at).is_some_and(|cell| name(cell) == column));
        let is_date =
            column.len() >= 8 && column.chars().all(|letter| letter.is_ascii_digit() || "-./: ".contains(letter));
        let is_value = column.parse::<f64>().is_ok() || is_date || column.contains('@');
        (is_value || !column.is_empty() && is_repeated()).then_some(column)
    })
}

fn name(cell: &Cell) -> &str {
    match cell {
        Cell::Empty => "",
        Cell::Typed(name) | Cell::Text(name) => name,
    }
}

#[cfg(test)]
mod tests;
