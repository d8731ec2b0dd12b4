//! A value of another type is another value: in a shell, `pr=123` is a number, and a program may have sent the text `"123"`. Who
//! finds nothing may have meant the other one.

use willow_model::{Key, KeyValues, Origin, Value, ValueType, fields, text};

use crate::{Filter, Op, Query};

/// The same text as a value of another type, if there is one.
#[must_use]
pub fn other(value: &Value) -> Option<Value> {
    match value {
        Value::Any => None,
        Value::String(text) => text::value(text).ok().filter(|value| value.value_type() != ValueType::String),
        value => {
            let text = value.as_ref().to_string();
            Value::string(text.strip_suffix(value.value_type().name()).unwrap_or(&text)).ok()
        }
    }
}

/// Finds what the user may have meant by a query that finds nothing.
#[derive(Debug)]
pub struct Search {
    /// Finds only what the first query does not find.
    pub query: Query,
    others: Vec<(Key, Value)>,
}

impl Search {
    /// `others` has the values that can be confused with one in the query. `None` if there are none.
    #[must_use]
    pub fn of(query: &Query, others: impl Fn(&Value) -> Vec<Value>) -> Option<Self> {
        let mut noted = Vec::new();
        let wider = widened(&query.filter, &others, &mut noted);
        if noted.is_empty() {
            return None;
        }
        let filter = Filter::and([wider, Filter::not(query.filter.clone())]);
        Some(Self { query: Query { filter, limit: 1, key_count: query.key_count, ..Query::default() }, others: noted })
    }

    /// The other values that matching documents have.
    #[must_use]
    pub fn found(&self, found: &KeyValues) -> Option<KeyValues> {
        let mut pairs: Vec<(&str, Value)> = Vec::new();
        for (key, value) in &self.others {
            let key = key.as_str();
            if found.get(key) == Some(value.as_ref()) && !pairs.iter().any(|(other, _)| *other == key) {
                pairs.push((key, value.clone()));
            }
        }
        KeyValues::collect(Origin::Probe, pairs).ok()
    }
}

/// The same conditions, but each value can be one of the others, too. Notes the pairs that only this one finds.
fn widened(filter: &Filter, others: &impl Fn(&Value) -> Vec<Value>, noted: &mut Vec<(Key, Value)>) -> Filter {
    match filter {
        Filter::And(parts) => Filter::And(parts.iter().map(|part| widened(part, others, noted)).collect()),
        Filter::Or(parts) => Filter::Or(parts.iter().map(|part| widened(part, others, noted)).collect()),
        Filter::Term { key, op: Op::Eq(value) } if fields::field(key.as_str()).is_none() => {
            let others = others(value);
            noted.extend(others.iter().map(|other| (key.clone(), other.clone())));
            let op = if others.is_empty() {
                Op::Eq(value.clone())
            } else {
                Op::In(std::iter::once(value.clone()).chain(others).collect())
            };
            Filter::Term { key: key.clone(), op }
        }
        filter => filter.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_other_type_has_the_same_text() {
        let text = |text: &str| Value::string(text).unwrap();
        for (value, twin) in [
            (Value::I64(123), Some(text("123"))),
            (Value::U8(4), Some(text("4"))),
            (Value::f64(1.5).unwrap(), Some(text("1.5"))),
            (Value::Bool(true), Some(text("true"))),
            (text("123"), Some(Value::I64(123))),
            (text("3.10"), None),
            (text("main"), None),
        ] {
            assert_eq!(other(&value), twin, "{value:?}");
        }
    }

    #[test]
    fn a_search_finds_only_what_has_other_values() {
        let search =
            Search::of(&"env = \"prod\" and pr = 7".parse().unwrap(), |value| other(value).into_iter().collect());
        let search = search.expect("7 can be a text");
        let found = |has: &str| search.found(&has.parse().unwrap()).map(|pairs| pairs.to_string());
        assert_eq!(found("env=prod pr=\"7\" os=linux").as_deref(), Some("pr=\"7\""));
        assert_eq!(found("env=prod pr=7"), None);
        assert!(search.query.to_string().contains("not (env = \"prod\" and pr = 7)"), "{}", search.query);
        assert!(Search::of(&"@attempts = 3 and cpu > 2".parse().unwrap(), |_| vec![Value::I64(1)]).is_none());
    }
}
