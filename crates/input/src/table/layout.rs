//! Titles and footers that cannot be told from data with certainty. Such a file is never read without a word.

use super::{Cell, Row, filled, name};

/// The most lines of a title above a list.
const TITLE_LINES: usize = 5;

/// The most words in a usual column name.
const NAME_WORDS: usize = 2;

/// What is uncertain about the layout of a file.
#[derive(Debug, Default)]
pub struct Layout {
    /// Another likely header, with the cure. A caller that expects certain columns, and finds them, can ignore it.
    pub ambiguity: Option<String>,
    /// What may be a mistake.
    pub notes: Vec<String>,
}

impl Layout {
    /// For a list whose separators are read as punctuation. `lines` are divided at them.
    pub(super) fn of_punctuated_list(lines: &[Row], separator: &str) -> Self {
        let lines: Vec<&Row> = lines.iter().filter(|row| filled(row) > 0).collect();
        let Some(at) = lines.iter().position(|row| row.cells.len() > 1) else { return Self::default() };
        let (list, table) = (lines[0].line, lines[at]);
        let has_row = lines.get(at + 1).is_some_and(|row| row.cells.len() == table.cells.len());
        let cure = format!(
            "use --header {list} if this is a list with one column, or --header {} if the lines above are a title",
            table.line
        );
        let is_table = has_row && table.cells.iter().all(is_column_name);
        Self {
            ambiguity: is_table.then(|| format!("line {} may be the header of a table; {cure}", table.line)),
            notes: vec![format!("line {} has {separator}, but is read as one value; {cure}", table.line)],
        }
    }

    /// For a table whose title may be the header of a list instead, in which most values have the separator.
    pub(super) fn of_table(lines: &[Row], is_punctuated: bool) -> Self {
        let lines: Vec<&Row> = lines.iter().filter(|row| filled(row) > 0).collect();
        let Some(at @ 1..) = lines.iter().position(|row| row.cells.len() > 1) else { return Self::default() };
        let (title, header) = (lines[0], lines[at]);
        let names = || header.cells.iter().map(name);
        let is_like_value = is_punctuated && names().any(|name| name.starts_with(|first: char| !first.is_lowercase()))
            || names().any(|name| name.contains('=') || name.contains("://"));
        let has_no_gap = header.line == title.line + at;
        let ambiguity = (is_like_value && has_no_gap && is_column_name(&title.cells[0])).then(|| {
            format!(
                "line {0}: {1:?} may be a title; use --header {0} if it is the name of the only column, or --header {2} if that \
                 line has the names of the columns",
                title.line,
                text(title),
                header.line
            )
        });
        Self { ambiguity, notes: Vec::new() }
    }

    /// Looks for a title in the place of the header, if there is one column.
    pub(super) fn check_title(&mut self, header: &Row, rows: &[Row]) {
        if self.ambiguity.is_none() && filled(header) == 1 {
            self.ambiguity = below_title(header, rows).map(|other| {
                format!(
                    "line {0}: {1:?} may be a title; use --header {0} if it is the name of the column, or --header {2} if that is {3:?}",
                    header.line,
                    text(header),
                    other.line,
                    text(other)
                )
            });
        }
    }

    /// Looks for single cells below rows that all have several.
    pub(super) fn check_footer(&mut self, rows: &[Row]) {
        // One of two cells is often empty.
        let is_single = |row: &Row| filled(row) == 1 && row.cells.len() != 2;
        let (table, footer) = rows.split_at(rows.iter().position(|row| filled(row) == 1).unwrap_or(rows.len()));
        if let Some(first) = footer.first()
            && !table.is_empty()
            && footer.iter().all(is_single)
        {
            let (line, text) = (first.line, text(first));
            self.notes
                .push(format!("line {line} has only {text:?}, but is read as a row; remove it if it is a footer"));
        }
    }
}

/// The real header of a list, if its first line is a comment, a sentence, or set apart by an empty line.
fn below_title<'a>(first: &Row, rows: &'a [Row]) -> Option<&'a Row> {
    let words = text(first).split_whitespace().count();
    // A header has a value directly below it.
    let mut headers = rows.windows(2).filter(|pair| pair[0].line + 1 == pair[1].line).map(|pair| &pair[0]);
    if text(first).starts_with("# ") {
        return headers.find(|row| !text(row).starts_with('#'));
    }
    let title_lines = if words > 1 { TITLE_LINES } else { 1 };
    let after_gap = rows.iter().take(title_lines).zip(first.line + 1..).find(|(row, line)| row.line > *line);
    if let Some((after_gap, _)) = after_gap {
        return headers.find(|row| row.line == after_gap.line);
    }
    headers.next().filter(|row| words > NAME_WORDS && row.cells.iter().any(is_column_name))
}

fn is_column_name(cell: &Cell) -> bool {
    let name = name(cell);
    name.starts_with(char::is_alphabetic)
        && name.split_whitespace().count() <= NAME_WORDS
        && name.chars().all(|letter| letter.is_alphanumeric() || " _-".contains(letter))
}

/// The first cell that is not empty.
pub(super) fn text(row: &Row) -> &str {
    row.cells.iter().map(name).find(|text| !text.is_empty()).unwrap_or_default()
}
