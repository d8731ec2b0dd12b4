//! Numbers with a decimal comma or with thousands separators. Willow reads neither, but `1.234` is a number in both notations.

use willow_input::table::{Cell, Table};
use willow_model::text;

use crate::quote::word;

/// Refuses a number that the rest of the table makes ambiguous, and returns notes on others. `is_typed` selects the columns whose
/// cells can become numbers.
pub(super) fn check(table: &Table, is_typed: impl Fn(&String) -> bool) -> Result<Vec<String>, String> {
    let cells = |at: usize| {
        table.rows.iter().filter_map(move |row| match &row.cells[at] {
            Cell::Typed(text) => Some((row.line, text.as_str())),
            _ => None,
        })
    };
    let comma = (0..table.columns.len()).flat_map(cells).find(|(_, text)| has_decimal_comma(text));
    let mut notes = Vec::new();
    for (at, name) in table.columns.iter().enumerate().filter(|(_, name)| is_typed(name)) {
        let as_text = format!("--text {}", word(name));
        let separated = cells(at).find(|(_, text)| is_separated(text));
        if let Some((line, text)) = cells(at).find(|(_, text)| is_grouped(text, '.') && text::number(text).is_some()) {
            let (start, whole) = (format!("line {line}: {text} in {name:?}"), text.replace('.', ""));
            if let Some((other_line, other)) = comma {
                return Err(format!(
                    "{start} may mean {whole}, because {other} in line {other_line} has a decimal comma; save numbers with a \
                     decimal point and without thousands separators, or use {as_text}"
                ));
            }
            let is_likely = separated.is_some() || has_semicolons(table);
            notes.extend(
                is_likely.then(|| format!("{start} is read with a decimal point; write {whole} if you mean that")),
            );
        }
        notes.extend(separated.map(|(line, text)| {
            format!(
                "line {line}: {text} in {name:?} is text, because a number has a decimal point and no thousands separators; \
                 {as_text} confirms that"
            )
        }));
    }
    Ok(notes)
}

/// Spreadsheets separate columns with semicolons where numbers have a decimal comma.
pub(super) fn has_semicolons(table: &Table) -> bool {
    table.read_as.contains("a semicolon between")
}

/// `3,50` or `1.234,567`, but not `1,234`.
fn has_decimal_comma(text: &str) -> bool {
    let Some((whole, fraction)) = text.trim_end_matches(['%', '€', ' ', '\u{a0}']).split_once(',') else {
        return false;
    };
    is_digits(fraction) && is_whole(whole) && !is_grouped(text, ',')
}

/// Whether only its separators keep this from being a number.
fn is_separated(text: &str) -> bool {
    let whole = text.split_once('.').filter(|(_, fraction)| is_digits(fraction)).map_or(text, |(whole, _)| whole);
    // Four groups are more often an IP address.
    has_decimal_comma(text)
        || is_grouped(text, '.') && text.matches('.').count() == 2
        || is_whole(whole) && !whole.contains('.') && !is_digits(whole.trim_start_matches('-'))
}

/// An integer, with or without thousands separators.
fn is_whole(text: &str) -> bool {
    is_digits(text.trim_start_matches('-'))
        || ['.', ',', ' ', '\'', '’', '\u{a0}', '\u{202f}'].into_iter().any(|separator| is_grouped(text, separator))
}

/// An integer with this thousands separator.
fn is_grouped(text: &str, separator: char) -> bool {
    let Some((first, rest)) = text.trim_start_matches('-').split_once(separator) else { return false };
    is_digits(first)
        && first.len() <= 3
        && !first.starts_with('0')
        && rest.split(separator).all(|group| is_digits(group) && group.len() == 3)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use willow_input::table::{self, Hints};

    use super::*;

    fn notes(file: &str, text_column: &str) -> Result<Vec<String>, String> {
        check(&table::read(file.as_bytes(), &Hints::default()).unwrap(), |name| name != text_column)
    }

    #[test]
    fn a_point_beside_decimal_commas_is_refused() {
        for price in ["3,50", "-0,125", "1.003,5", "3,50 €"] {
            let file = format!("tenant;count;price\na;12;{price}\nb;1.234;9\n");
            let error = notes(&file, "price").unwrap_err();
            assert!(error.starts_with("line 3: 1.234 in \"count\" may mean 1234, because"), "{error}");
            assert!(notes(&file, "count").is_ok());
        }
    }

    #[test]
    fn other_separators_get_a_note() {
        for number in ["3,50", "1,234", "1,234.5", "1.234.567", "1 234", "1'234", "1\u{a0}234,5"] {
            let found = notes(&format!("a\tn\nx\t{number}\n"), "").unwrap();
            assert!(
                matches!(&found[..], [note] if note.starts_with(&format!("line 2: {number} in \"n\" is text"))),
                "{found:?}"
            );
        }
        assert!(notes("a;n\nx;1.234\n", "").unwrap()[0].contains("write 1234 if you mean that"));
        for file in ["a,n\nx,1.234\ny,12\n", "a;n\nx;0.125\ny;1234.567\n", "a;n\nx;1.2.3\ny;192.168.100.200\n"] {
            assert_eq!(notes(file, ""), Ok(Vec::new()), "{file}");
        }
    }
}
