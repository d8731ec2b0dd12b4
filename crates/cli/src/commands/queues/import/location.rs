//! Where a refused item is in the file. The server only knows its index in the call.

use std::fmt;

use willow_api::Problem;

use crate::output::terms;

/// What the items were read from: the columns of a table that have become key values and data. JSON has none.
#[derive(Default)]
pub(super) struct Source {
    pub(super) keys: Vec<String>,
    pub(super) data: Vec<String>,
}

/// The columns, so that the user can check them.
impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.keys.is_empty() {
            return Ok(());
        }
        write!(f, " with the keys {}", self.keys.join(", "))?;
        if self.data.is_empty() { Ok(()) } else { write!(f, " and the data {}", self.data.join(", ")) }
    }
}

impl Source {
    /// The same refusal of a call, with its location in the file. `lines` has the line of each item of the call.
    pub(super) fn locate(&self, problem: Problem, lines: &[usize]) -> Problem {
        let field = problem.facts.field.clone().unwrap_or_default();
        let index = field.strip_prefix("items[").and_then(|rest| rest.split_once(']'));
        let Some((at, field)) = index else { return problem };
        let Some(line) = at.parse().ok().and_then(|at: usize| lines.get(at)) else { return problem };
        let mut problem = problem.with(|facts| facts.field = Some(field.trim_start_matches('.').to_owned()));
        problem.detail = problem.detail.replace(&format!("items[{at}]."), "");
        problem.detail = format!("line {line}: {}", self.reason(&problem));
        // The text has all of this now.
        let facts = &mut problem.facts;
        (facts.field, facts.bounds, facts.reason, facts.advice) = (None, None, None, None);
        problem
    }

    /// Why an item was refused, with its column or field.
    pub(super) fn reason(&self, problem: &Problem) -> String {
        let field = problem.facts.field.as_deref().unwrap_or_default();
        if self.keys.is_empty() {
            // The fields of JSON are those of the API.
            let detail = &problem.detail;
            return if detail.contains(field) { detail.clone() } else { format!("{field}: {detail}") };
        }
        let detail = terms::detail(problem);
        match self.column(field, &detail) {
            Some(column) if !detail.contains(&format!("{column:?}")) => format!("the column {column:?}: {detail}"),
            _ => detail,
        }
    }

    /// The column that has become this field, or a part of it.
    fn column(&self, field: &str, detail: &str) -> Option<&str> {
        let columns = match field.split('.').next() {
            Some("key_values") => &self.keys,
            Some("data") => &self.data,
            _ => return None,
        };
        let is_named = |name: &&String| detail.contains(&format!("{name:?}"));
        match &columns[..] {
            [only] => Some(only),
            columns => columns.iter().find(is_named).map(String::as_str),
        }
    }
}

#[cfg(test)]
mod tests {
    use willow_api::ErrorCode;

    use super::*;

    #[test]
    fn a_refusal_names_the_line_and_the_column() {
        let said = |source: &Source, field: &str, detail: &str| {
            let problem = Problem::new(ErrorCode::InvalidField, detail).at(field);
            source.locate(problem, &[2, 3, 5]).detail
        };
        let json = Source::default();
        assert_eq!(said(&json, "items[2].due_at", "this is no time"), "line 5: due_at: this is no time");
        let bounds = "items[1].data is out of bounds: at most 9 bytes";
        assert_eq!(said(&json, "items[1].data", bounds), "line 3: data is out of bounds: at most 9 bytes");
        assert_eq!(said(&json, "items", "1 to 1000 items"), "1 to 1000 items");

        let table = Source { keys: vec!["app".into(), "os".into()], data: vec!["commit".into()] };
        let key = r#"the key "os" is given twice"#;
        assert_eq!(said(&table, "items[0].key_values", key), r#"line 2: the key "os" is given twice"#);
        assert_eq!(said(&table, "items[0].data", "it is odd"), r#"line 2: the column "commit": it is odd"#);
        assert_eq!(said(&table, "items[2].key_values", "they are odd"), "line 5: they are odd");
    }
}
