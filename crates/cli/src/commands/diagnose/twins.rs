//! Twins are values that look alike, at least to a hurried eye, but are different:
//!
//! - In a shell, `pr=123` is a number, and a program may have sent the text `"123"`.
//! - `ö` is one character or two, depending on the system where somebody has typed it.
//! - `HP 400 ` has a space at its end, and `Prod` has a capital letter.
//!
//! Who finds nothing, or gets something that was free, may have meant a twin. Only twins of what was asked for are looked up, so this
//! takes no longer than the question itself.

use std::time::Duration;

use serde::Serialize;
use serde_json::json;
use tokio::time::timeout;
use unicode_normalization::UnicodeNormalization as _;
use willow_api::{
    KeyValues,
    limiter::{ExplainRequest, Explanation, Verdict},
    page::Query,
};
use willow_client::{Client, Pages};
use willow_model::{Key, Value, ValueRef};
use willow_query::{
    Filter, Op,
    other_type::{self, Search},
};

use crate::args::{arguments, query_of};
use crate::commands::as_many_keys;

/// How long a command that has got what it needs may wait for a note.
const LONGEST: Duration = Duration::from_millis(500);

/// The values that look like this one.
fn twins(value: &Value) -> Vec<Value> {
    let mut twins: Vec<Value> = other_type::other(value).into_iter().collect();
    let Value::String(text) = value else { return twins };
    let mut letters = text.chars();
    let first = letters.next().map(|first| first.to_uppercase().collect::<String>()).unwrap_or_default();
    let forms = [
        text.nfc().collect(),
        text.nfd().collect(),
        text.trim().to_owned(),
        format!("{text} "),
        format!(" {text}"),
        text.to_lowercase(),
        text.to_uppercase(),
        format!("{first}{}", letters.as_str().to_lowercase()),
    ];
    for twin in forms.into_iter().filter_map(|form| Value::string(form).ok()) {
        if twin != *value && !twins.contains(&twin) {
            twins.push(twin);
        }
    }
    twins
}

/// What somebody may have meant.
pub(in crate::commands) struct Meant {
    /// The pairs that differ.
    pub(in crate::commands) pairs: KeyValues,
    /// Nobody can see the difference.
    looks_same: bool,
}

impl Meant {
    fn by(query: &Query, pairs: KeyValues) -> Self {
        Self { looks_same: looks_same(&query.filter, &pairs), pairs }
    }

    /// How the pairs differ.
    pub(in crate::commands) fn how(&self) -> &'static str {
        if self.looks_same {
            "which looks the same, but is written with other characters"
        } else {
            "which is a different value"
        }
    }
}

/// Whether a text in the query looks exactly like that in the pairs.
fn looks_same(wanted: &Filter, pairs: &KeyValues) -> bool {
    match wanted {
        Filter::And(parts) | Filter::Or(parts) => parts.iter().any(|part| looks_same(part, pairs)),
        Filter::Term { key, op: Op::Eq(Value::String(text)) } => {
            matches!(pairs.get(key.as_str()), Some(ValueRef::String(other)) if other.nfc().eq(text.nfc()))
        }
        _ => false,
    }
}

/// What the query would find if its values were twins.
pub(in crate::commands) async fn meant<T: Serialize>(
    query: &Query,
    pages: impl FnOnce(Query) -> Pages<T>,
) -> Option<Meant> {
    let search = Search::of(query, twins)?;
    let found = pages(search.query.clone()).next().await.ok()??;
    let found: KeyValues = serde_json::from_value(json!(found).get("key_values")?.clone()).ok()?;
    Some(Meant::by(query, search.found(&found)?))
}

/// The same for something that has exactly these key values.
async fn meant_by_name<T: Serialize>(named: &KeyValues, pages: impl FnOnce(Query) -> Pages<T>) -> Option<Meant> {
    meant(&Query { key_count: Some(as_many_keys(named)), ..query_of(named)? }, pages).await
}

/// A hint for somebody who has named something that is not there.
pub(in crate::commands) async fn hint<T: Serialize>(
    named: &KeyValues,
    pages: impl FnOnce(Query) -> Pages<T>,
) -> String {
    match meant_by_name(named, pages).await {
        Some(meant) => format!("; there is one with {}, {}", arguments(&meant.pairs), meant.how()),
        None => String::new(),
    }
}

/// Says if somebody else has a lock whose name looks the same.
pub(crate) async fn note_other_locks(client: &Client, locks: &[KeyValues]) {
    let look = async {
        for lock in locks {
            if let Some(meant) = meant_by_name(lock, |query| client.locks().query_all(query)).await {
                eprintln!("note: a client holds the lock {}, which is different from {lock}", arguments(&meant.pairs));
                if meant.looks_same {
                    eprintln!("note: it looks the same, but is written with other characters");
                }
            }
        }
    };
    let _in_time = timeout(LONGEST, look).await;
}

/// Says if no rule limits these key values: a key may be misspelt, or a value may be a twin. Also says if somebody counts a twin.
pub(crate) async fn note_unlimited(client: &Client, counted: &KeyValues) {
    let request = ExplainRequest { key_values: counted.clone().into(), amount: None, rules: vec![] };
    let look = async {
        let Ok(explanation) = client.rules().explain(&request).await else { return };
        if is_limited(&explanation) {
            note_other_counter(client, counted).await;
        } else {
            eprintln!("note: {}", unlimited(client, counted).await);
        }
    };
    let _in_time = timeout(LONGEST, look).await;
}

/// Says if somebody counts a twin.
pub(crate) async fn note_other_counter(client: &Client, counted: &KeyValues) {
    let look = async {
        let meant = meant(&query_of(counted)?, |query| client.counters().query_all(query)).await?;
        let (pairs, how) = (arguments(&meant.pairs), meant.how());
        eprintln!("note: there is a counter for {pairs}, {how} and has limits of its own");
        Some(())
    };
    let _in_time = timeout(LONGEST, look).await;
}

/// Whether a rule applies.
pub(crate) fn is_limited(explanation: &Explanation) -> bool {
    explanation.rules.iter().any(|rule| rule.verdict == Verdict::Matched)
}

/// Why no rule may apply to these key values.
pub(crate) async fn unlimited(client: &Client, counted: &KeyValues) -> String {
    let mut text = format!("no rule limits {counted}");
    let keys = || counted.iter().filter_map(|(key, value)| Some((Key::new(key).ok()?, value.to_value())));
    let any = |parts: Vec<Filter>| Query { filter: Filter::or(parts), limit: 1, ..Query::default() };
    // A rule need not have all of these keys.
    let others: Vec<(Key, Vec<Value>)> = keys().map(|(key, value)| (key, twins(&value))).collect();
    let others = others.into_iter().filter(|(_, twins)| !twins.is_empty()).collect::<Vec<_>>();
    let equal = others.iter().map(|(key, twins)| Filter::term(key.clone(), Op::In(twins.clone()))).collect();
    if !others.is_empty()
        && let Ok(Some(rule)) = client.rules().query_all(any(equal)).next().await
        && let Some((key, value)) = others.iter().find_map(|(key, twins)| {
            let value = rule.key_values.get(key.as_str())?;
            twins.iter().find(|twin| twin.as_ref() == value).map(|twin| (key, twin.clone()))
        })
        && let Ok(pair) = KeyValues::probe([(key.as_str(), value)])
    {
        let wanted = query_of(counted).unwrap_or_default();
        let meant = Meant::by(&wanted, pair);
        return text + &format!("; there is one for {}, {}", arguments(&meant.pairs), meant.how());
    }
    let exist = keys().map(|(key, _)| Filter::term(key, Op::Exists(true))).collect();
    if let Ok(page) = client.rules().query(&any(exist)).await
        && !page.unknown_keys.is_empty()
    {
        text += &format!(", and none has the key {}", page.unknown_keys.join(" or "));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_that_look_alike_are_twins() {
        let text = |text: &str| Value::string(text).unwrap();
        let pairs = [
            ("Prod", "prod"),
            ("PROD", "prod"),
            ("HP 400 ", "HP 400"),
            (" a", "a"),
            ("o\u{308}l", "\u{f6}l"),
            ("ready", "Ready"),
        ];
        for (one, other) in pairs {
            assert!(twins(&text(one)).contains(&text(other)) && twins(&text(other)).contains(&text(one)), "{one:?}");
        }
        assert_eq!(twins(&Value::I64(7)), [text("7")]);
        assert!(twins(&text("7")).contains(&Value::I64(7)) && !twins(&text("7")).contains(&text("7")));
    }

    #[test]
    fn what_looks_the_same_is_said_to_do_so() {
        let how = |query: &str, has: &str| Meant::by(&query.parse().unwrap(), has.parse().unwrap()).how();
        assert!(how("city = \"Ko\u{308}ln\"", "city=K\u{f6}ln").contains("looks the same"));
        assert_eq!(how("city = \"koeln\"", "city=Koeln"), "which is a different value");
        assert_eq!(how("pr = 7", "pr=\"7\""), "which is a different value");
    }
}
