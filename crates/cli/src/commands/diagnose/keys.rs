//! `willow item keys`, and the same for everything else that has keys.

use willow_api::{
    facets::{Facet, FacetValue, FacetsReply, FacetsRequest},
    page::Query,
};
use willow_client::Error;
use willow_model::{Value, ValueType, fields};

use crate::{
    args::read_query,
    output::{Format, Output, failure::Failure, printable},
};

/// Which keys to show, and whose.
#[derive(clap::Args)]
pub(crate) struct KeysArguments {
    /// Only resources that match this query, such as 'os = "linux"'; `-` reads standard input
    #[arg(default_value = "")]
    query: String,
    /// Only the values of this key, or of a field such as @reason
    #[arg(long)]
    key: Option<String>,
    /// Only keys with this prefix; with --key, only values with this prefix
    #[arg(long)]
    prefix: Option<String>,
    /// Maximum number of values per key [default: 3, or 20 with --key]
    #[arg(long)]
    limit: Option<u32>,
}

impl KeysArguments {
    /// Asks for the keys, and prints them.
    pub(crate) async fn show(
        self,
        ask: impl AsyncFnOnce(&FacetsRequest) -> Result<FacetsReply, Error>,
        output: &Output,
    ) -> Result<(), Failure> {
        let query = Some(read_query(&self.query)?).filter(|query| *query != Query::default()).map(Into::into);
        let key = self.key.map(|key| key.strip_prefix('@').map(fields::key_of).unwrap_or(key));
        let has_key = key.is_some();
        let limit = self.limit.or(if has_key { Some(20) } else { Some(3) });
        let reply = ask(&FacetsRequest { query, key, prefix: self.prefix, limit }).await?;
        let (headings, rows) = match &reply.facets[..] {
            [facet] if has_key => values_table(facet, reply.total),
            facets => keys_table(facets),
        };
        output.table(&reply, &headings, rows)?;
        if output.format() == Format::Table {
            eprintln!("{}{} in all", if reply.is_estimate { "about " } else { "" }, reply.total);
        }
        Ok(())
    }
}

/// One line for each key.
fn keys_table(facets: &[Facet]) -> (Vec<String>, Vec<Vec<String>>) {
    let row = |facet: &Facet| {
        let values = facet.values_count.map_or_else(|| "many".to_owned(), |count| count.to_string());
        let types: Vec<&str> = facet.types.iter().map(|of_value: &ValueType| of_value.name()).collect();
        let frequent = |FacetValue { value, count }: &FacetValue| format!("{} ({count})", plain(value));
        let mut frequent: Vec<String> = facet.values.iter().map(frequent).collect();
        if facet.values_count.is_none_or(|count| count > facet.values.len() as u64) {
            frequent.push("…".to_owned());
        }
        vec![name(&facet.key), facet.count.to_string(), values, types.join(", "), frequent.join(", ")]
    };
    let headings = ["key", "count", "values", "types", "most frequent"].map(str::to_owned).into();
    (headings, facets.iter().map(row).collect())
}

/// One line for each value of a key.
fn values_table(facet: &Facet, total: u64) -> (Vec<String>, Vec<Vec<String>>) {
    let row = |FacetValue { value, count }: &FacetValue| {
        let share = *count as f64 / total.max(1) as f64 * 100.0;
        vec![plain(value), count.to_string(), format!("{share:.1}%")]
    };
    let mut rows: Vec<Vec<String>> = facet.values.iter().map(row).collect();
    if let Some(more) = facet.values_count.and_then(|count| count.checked_sub(facet.values.len() as u64))
        && more > 0
    {
        let left = facet.count.saturating_sub(facet.values.iter().map(|value| value.count).sum());
        rows.push(vec![format!("{more} others"), left.to_string(), "-".to_owned()]);
    }
    (vec![name(&facet.key), "count".to_owned(), "share".to_owned()], rows)
}

/// A field has the name that queries use.
fn name(key: &str) -> String {
    printable(&fields::field(key).map_or_else(|| key.to_owned(), |field| format!("@{field}")))
}

/// A value, without the quotes of a string.
fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => printable(text),
        value => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use super::*;

    fn lines((headings, rows): (Vec<String>, Vec<Vec<String>>)) -> String {
        std::iter::once(headings).chain(rows).map(|row| row.join(" | ")).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn each_key_has_a_line_with_its_frequent_values() {
        let value = |value: serde_json::Value, count: u64| json!({"value": value, "count": count});
        let repos = [value(json!("willow"), 900), value(json!("a b"), 100)];
        let reply: FacetsReply = serde_json::from_value(json!({"total": 1000, "facets": [
            {"key": "repo", "count": 1000, "values_count": 2, "types": ["string"], "values": repos},
            {"key": "cpu", "count": 300, "types": ["u8", "i64"], "values": [value(json!({"u8": 4}), 200)]},
            {"key": "_willow_state", "count": 10, "values_count": 3, "types": ["string"],
             "values": [value(json!("waiting"), 5)]},
        ]}))
        .unwrap();
        expect![[r#"
            key | count | values | types | most frequent
            repo | 1000 | 2 | string | willow (900), a b (100)
            cpu | 300 | many | u8, i64 | 4u8 (200), …
            @state | 10 | 3 | string | waiting (5), …"#]]
        .assert_eq(&lines(keys_table(&reply.facets)));
        expect![[r#"
            @state | count | share
            waiting | 5 | 0.5%
            2 others | 5 | -"#]]
        .assert_eq(&lines(values_table(&reply.facets[2], 1000)));
    }
}
