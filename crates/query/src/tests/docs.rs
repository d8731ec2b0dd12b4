//! Tests the examples in the documentation of the query language.

use crate::Query;

/// Each text example and the JSON example after it must be the same query.
#[test]
fn examples_say_the_same() {
    let reference = include_str!("../../../../docs/reference/query-language.md");
    let mut blocks = reference.split("```").skip(1).step_by(2).filter_map(|b| b.split_once('\n'));
    let mut pairs = 0;
    while let Some((language, text)) = blocks.next() {
        if language == "willow" {
            let (next, json) = blocks.next().expect("a JSON example follows");
            assert_eq!(next, "json");
            let query: Query = text.parse().unwrap();
            assert_eq!(Query::from_json(json).unwrap(), query, "{text}");
            pairs += 1;
        }
    }
    assert_eq!(pairs, 5);
}

/// In each row of the tables, the text in the first column and the JSON must be the same.
#[test]
fn tables_say_the_same() {
    let reference = include_str!("../../../../docs/reference/query-language.md");
    let mut checked = 0;
    for row in reference.lines().filter(|line| line.starts_with("| `")) {
        let mut columns = row.split('|').map(|column| column.split('`').skip(1).step_by(2));
        let (Some(text), Some(json)) = (columns.nth(1), columns.next()) else {
            continue;
        };
        // If there are several ways to write it, take the last one.
        let text: Vec<_> = text.filter(|text| text.parse::<Query>().is_ok()).collect();
        let json = json.clone().next().unwrap_or_default();
        let json = match json.as_bytes().first() {
            Some(b'{') => format!("{{\"where\": {json}}}"),
            _ => format!("{{{json}}}"),
        };
        if let (Some(text), Ok(query)) = (text.last(), Query::from_json(&json)) {
            assert_eq!(query, text.parse().unwrap(), "{row}");
            checked += 1;
        }
    }
    assert_eq!(checked, 18);
}
