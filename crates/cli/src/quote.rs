//! Writes values as arguments that a shell reads back unchanged.

use willow_model::{KeyValues, Origin};
use willow_query::Query;

/// The query as an argument for a shell.
pub(crate) fn quoted(query: &Query) -> String {
    in_quotes(&query.to_string())
}

/// A name or a pair as an argument for a shell: in quotes, if the shell would change it.
pub(crate) fn word(text: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "_.,:=/@%+-".contains(letter);
    if !text.is_empty() && text.chars().all(is_plain) { text.to_owned() } else { in_quotes(text) }
}

pub(crate) fn in_quotes(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// The pairs as arguments for a shell.
pub(crate) fn arguments(pairs: &KeyValues) -> String {
    let pair = |(key, value)| KeyValues::collect(Origin::Willow, [(key, value)]).map(|pair| word(&pair.to_string()));
    pairs.iter().filter_map(|one| pair(one).ok()).collect::<Vec<_>>().join(" ")
}
