//! The current value of an adaptive limit, and how an operator restores it.

use serde::Deserialize as _;
use serde_json::Value;
use willow_api::{
    KeyValues,
    limiter::{AdaptiveLimit, BreakerState},
};

use super::{at, printable};
use crate::quote::{arguments, word};

/// If the column is a `limit` that has adapted: its cell, such as `7 of 200, lowered 3 s ago`.
pub(super) fn limit_cell(row: &Value, path: &str) -> Option<String> {
    let adaptive = at(row, &format!("{}adaptive", path.strip_suffix("limit")?))?;
    Some(AdaptiveLimit::deserialize(adaptive).ok()?.describe(at(row, path)?.as_u64()?))
}

/// If the circuit breaker of this bucket is not closed: how it closes.
pub(crate) fn breaker_advice(
    rule: &str,
    bucket: Option<&KeyValues>,
    adaptive: Option<&AdaptiveLimit>,
) -> Option<String> {
    adaptive.filter(|adaptive| adaptive.breaker != BreakerState::Closed)?;
    let command = format!("willow rule reset {} {}", word(rule), bucket.map(arguments).unwrap_or_default());
    Some(printable(&format!(
        "a successful probe closes the circuit breaker; to close it now: `{}`",
        command.trim_end()
    )))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use crate::output::{BUCKETS, table_of};

    #[test]
    fn a_table_shows_the_current_limit() {
        let bucket = |host: &str, used: u64, adaptive| json!({"key_values": {"host": host}, "used": used, "limit": 200, "adaptive": adaptive});
        let buckets = [
            bucket("a", 7, json!({"limit": 7, "lowered_ago_ms": 3000, "breaker": "closed"})),
            bucket("b", 0, json!({"limit": 0, "resumes_in_ms": 1500, "breaker": "open"})),
            bucket("c", 12, json!(null)),
        ];
        expect![[r"
            used  limit                                              key_values
            7     7 of 200, lowered 3 s ago                          host=a
            0     0 of 200, circuit breaker open, next probe in 2 s  host=b
            12    200                                                host=c"]]
        .assert_eq(&table_of(&buckets, BUCKETS));
    }
}
