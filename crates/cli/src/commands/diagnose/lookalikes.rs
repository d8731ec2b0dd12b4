//! Lookalikes are values that look alike, at least to a hurried eye, but are different:
//!
//! - In a shell, `pr=123` is a number, and a program may have sent the text `"123"`.
//! - `ö` is one character or two, depending on the system where it was typed.
//! - `HP 400 ` has a space at its end, and `Prod` has a capital letter.
//!
//! A user who finds nothing, or gets something that was free, may have meant a lookalike. Only lookalikes of what was asked for are looked up, so this
//! takes no longer than the question itself.

use std::{pin::Pin, time::Duration};

use serde::Serialize;
use tokio::time::timeout;
use unicode_normalization::UnicodeNormalization as _;
use willow_api::{
    Costs, KeyValues,
    limiter::{ExplainRequest, Explanation, Verdict},
    page::Query,
};
use willow_client::{Client, Pages};
use willow_model::{Key, Value, ValueRef};
use willow_query::{
    Filter, Op,
    other_type::{self, Search},
};

use crate::{
    args::{duration, query_of},
    commands::as_many_keys,
    output::Response,
    quote::arguments,
};

/// How long a command that has got what it needs may wait for a note.
fn hint_timeout() -> Duration {
    const DEFAULT: Duration = Duration::from_millis(500);
    let Some(text) = std::env::var("WILLOW_HINT_TIMEOUT").ok().filter(|text| !text.is_empty()) else { return DEFAULT };
    duration(&text).unwrap_or_else(|error| {
        eprintln!("warning: WILLOW_HINT_TIMEOUT is ignored: {error}");
        DEFAULT
    })
}

/// The values that look like this one.
fn lookalikes(value: &Value) -> Vec<Value> {
    let mut lookalikes: Vec<Value> = other_type::other(value).into_iter().collect();
    let Value::String(text) = value else { return lookalikes };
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
    for lookalike in forms.into_iter().filter_map(|form| Value::string(form).ok()) {
        if lookalike != *value && !lookalikes.contains(&lookalike) {
            lookalikes.push(lookalike);
        }
    }
    lookalikes
}

/// What the user may have meant.
pub(in crate::commands) struct Meant {
    /// The pairs that differ.
    pub(in crate::commands) pairs: KeyValues,
    /// The difference is invisible.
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

/// Resolves to the key values of the first result of a query, if there is one.
pub(in crate::commands) type FirstMatch<'a> = Pin<Box<dyn Future<Output = Option<KeyValues>> + 'a>>;

/// Runs a query. It hides the type of the results, so that the search is compiled only once.
pub(in crate::commands) type Find<'a> = dyn Fn(Query) -> FirstMatch<'a> + 'a;

/// The key values of the first result.
pub(in crate::commands) fn first_match<'a, T: Serialize + 'a>(mut pages: Pages<T>) -> FirstMatch<'a> {
    Box::pin(async move { key_values_of(&pages.next().await.ok()??) })
}

fn key_values_of(resource: &Response<'_>) -> Option<KeyValues> {
    serde_json::from_value(serde_json::to_value(resource).ok()?.get("key_values")?.clone()).ok()
}

/// What the query would find with lookalikes of its values.
pub(in crate::commands) async fn meant(query: &Query, find: &Find<'_>) -> Option<Meant> {
    let search = Search::of(query, lookalikes)?;
    let found = find(search.query.clone()).await?;
    Some(Meant::by(query, search.found(&found)?))
}

/// The same for a resource that has exactly these key values.
async fn meant_by_name(named: &KeyValues, find: &Find<'_>) -> Option<Meant> {
    meant(&Query { key_count: Some(as_many_keys(named)), ..query_of(named)? }, find).await
}

/// A hint for a user who has named a resource that does not exist.
pub(in crate::commands) async fn hint<T: Serialize>(named: &KeyValues, pages: impl Fn(Query) -> Pages<T>) -> String {
    hint_text(meant_by_name(named, &|query| first_match(pages(query))).await)
}

fn hint_text(meant: Option<Meant>) -> String {
    meant.map(|meant| format!("; there is one with {}, {}", arguments(&meant.pairs), meant.how())).unwrap_or_default()
}

/// Says if another client holds a lock whose name looks the same.
pub(crate) async fn note_other_locks(client: &Client, locks: &[KeyValues]) {
    let look = async {
        for lock in locks {
            if let Some(meant) = meant_by_name(lock, &|query| first_match(client.locks().query_all(query))).await {
                eprintln!("note: a client holds the lock {}, which is different from {lock}", arguments(&meant.pairs));
                if meant.looks_same {
                    eprintln!("note: it looks the same, but is written with other characters");
                }
            }
        }
    };
    let _in_time = timeout(hint_timeout(), look).await;
}

/// Says if no rule limits these key values: a key may be misspelt, or a value may be a lookalike. Also says if a lookalike has a counter.
pub(crate) async fn note_unlimited(client: &Client, counted: &KeyValues) {
    let request =
        ExplainRequest { key_values: counted.clone().into(), amount: None, costs: Costs::new(), rules: vec![] };
    let look = async {
        let Ok(explanation) = client.rules().explain(&request).await else { return };
        if is_limited(&explanation) {
            note_other_counter(client, counted).await;
        } else {
            eprintln!("note: {}", unlimited(client, counted).await);
        }
    };
    let _in_time = timeout(hint_timeout(), look).await;
}

/// Says if a lookalike has a counter.
pub(crate) async fn note_other_counter(client: &Client, counted: &KeyValues) {
    let look = async {
        let meant = meant(&query_of(counted)?, &|query| first_match(client.counters().query_all(query))).await?;
        let (pairs, how) = (arguments(&meant.pairs), meant.how());
        eprintln!("note: there is a counter for {pairs}, {how} and has limits of its own");
        Some(())
    };
    let _in_time = timeout(hint_timeout(), look).await;
}

/// Whether a rule applies.
pub(crate) fn is_limited(explanation: &Explanation) -> bool {
    explanation.rules.iter().any(|rule| rule.verdict == Verdict::Matched)
}

/// Why no rule may apply to these key values.
pub(crate) async fn unlimited(client: &Client, counted: &KeyValues) -> String {
    let mut text = format!("no rule that you can see limits {counted}");
    let keys = || counted.iter().filter_map(|(key, value)| Some((Key::new(key).ok()?, value.to_value())));
    let any = |parts: Vec<Filter>| Query { filter: Filter::or(parts), limit: 1, ..Query::default() };
    // A rule need not have all of these keys.
    let others: Vec<(Key, Vec<Value>)> = keys().map(|(key, value)| (key, lookalikes(&value))).collect();
    let others = others.into_iter().filter(|(_, lookalikes)| !lookalikes.is_empty()).collect::<Vec<_>>();
    let equal = others.iter().map(|(key, lookalikes)| Filter::term(key.clone(), Op::In(lookalikes.clone()))).collect();
    if !others.is_empty()
        && let Ok(Some(rule)) = client.rules().query_all(any(equal)).next().await
        && let Some((key, value)) = others.iter().find_map(|(key, lookalikes)| {
            let value = rule.key_values.get(key.as_str())?;
            lookalikes.iter().find(|lookalike| lookalike.as_ref() == value).map(|lookalike| (key, lookalike.clone()))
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

/// A misspelt unit escapes its limit. Says nothing if the rules cannot be read.
pub(in crate::commands) async fn note_unknown_units(client: &Client, costs: &Costs) {
    for unit in costs.keys() {
        let Ok(query) = format!("@unit = {unit:?} limit 1").parse::<Query>() else { continue };
        if matches!(client.rules().query_all(query).next().await, Ok(None)) {
            eprintln!("note: no rule has the unit {unit}, so this cost is not limited; see `willow rule list`");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_that_look_alike_are_lookalikes() {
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
            assert!(
                lookalikes(&text(one)).contains(&text(other)) && lookalikes(&text(other)).contains(&text(one)),
                "{one:?}"
            );
        }
        assert_eq!(lookalikes(&Value::I64(7)), [text("7")]);
        assert!(lookalikes(&text("7")).contains(&Value::I64(7)) && !lookalikes(&text("7")).contains(&text("7")));
    }

    #[test]
    fn what_looks_the_same_is_said_to_do_so() {
        let how = |query: &str, has: &str| Meant::by(&query.parse().unwrap(), has.parse().unwrap()).how();
        assert!(how("city = \"Ko\u{308}ln\"", "city=K\u{f6}ln").contains("looks the same"));
        assert_eq!(how("city = \"koeln\"", "city=Koeln"), "which is a different value");
        assert_eq!(how("pr = 7", "pr=\"7\""), "which is a different value");
    }
}
