//! Converts descriptors to the entries of a check. Keys come from Envoy's configuration, and values from the public.

use willow_api::{ErrorCode, Problem};
use willow_core::{
    limiter::{CheckEntry, Costs},
    limits::CHECK_ENTRIES,
};
use willow_model::{
    KeyValues, Value,
    limits::{COST_MAX, KEY_BYTES, PAIRS},
};

use super::messages::{Descriptor, Entry, RateLimitRequest};
use crate::{reply::Failure, routes::gateway::values};

const REQUEST_ID: &str = "_request_id";
const UNIT: &str = "_unit";
const USED: &str = "_used";

#[derive(Debug, Default)]
pub(super) struct Converted<'a> {
    pub(super) entries: Vec<CheckEntry>,
    /// For each entry, the position of its descriptor. A descriptor that has only the request id is not an entry.
    pub(super) positions: Vec<usize>,
    /// Empty if there is none.
    pub(super) request_id: &'a [u8],
}

pub(super) fn convert(request: &RateLimitRequest) -> Result<Converted<'_>, Failure> {
    let invalid = |detail: String| Failure::from(Problem::new(ErrorCode::InvalidField, detail));
    if request.domain.is_empty() {
        return Err(invalid("the domain is empty; set it in the rate limit filter".to_owned()));
    }
    if !(1..=CHECK_ENTRIES).contains(&request.descriptors.len()) {
        let count = request.descriptors.len();
        return Err(invalid(format!("the request has {count} descriptors; send 1 to {CHECK_ENTRIES}")));
    }
    let (mut converted, domain) = (Converted::default(), values::value(request.domain.as_bytes(), None));
    for (position, descriptor) in request.descriptors.iter().enumerate() {
        if let Some(id) = descriptor.entries.iter().find(|entry| entry.key == REQUEST_ID) {
            converted.request_id = &id.value;
            if descriptor.entries.len() == 1 {
                continue;
            }
        }
        let hits = descriptor.hits_addend.unwrap_or_else(|| request.hits_addend.max(1).into());
        let entry = check_entry(descriptor, &domain, hits.min(COST_MAX));
        converted.entries.push(entry.map_err(|reason| invalid(format!("descriptors[{position}]: {reason}")))?);
        converted.positions.push(position);
    }
    Ok(converted)
}

fn check_entry(descriptor: &Descriptor, domain: &Value, hits: u64) -> Result<CheckEntry, String> {
    if descriptor.limit.is_some() {
        return Err("a limit override is not supported; remove it, and create a rule or an override in Willow".into());
    }
    if descriptor.is_negative_hits {
        return Err("is_negative_hits is not supported, because checks cannot be refunded; remove it".into());
    }
    let (mut pairs, mut costs, mut is_used) = (vec![("domain".to_owned(), domain.clone())], Costs::NONE, None);
    for Entry { key, value } in &descriptor.entries {
        match key.as_str() {
            REQUEST_ID => {}
            UNIT if costs.is_empty() => costs = Costs::from_iter([(String::from_utf8_lossy(value), hits)]),
            UNIT => return Err(format!("{UNIT} is repeated; send one descriptor for each unit")),
            USED if is_used.is_none() && (value == "true" || value == "false") => is_used = Some(value == "true"),
            USED => return Err(format!("send {USED} once, with the value true or false")),
            _ if key.starts_with('_') => {
                let key = values::shortened(key, KEY_BYTES);
                return Err(format!(
                    "the key {key:?} is reserved; only {REQUEST_ID}, {UNIT} and {USED} may start with _"
                ));
            }
            _ if pairs.len() == PAIRS => return Err(format!("too many entries; send at most {}", PAIRS - 1)),
            _ => {
                let (key, value_type) = values::split_type(key);
                pairs.push((unused_key(key, &pairs), values::value(value, value_type)));
            }
        }
    }
    costs.check().map_err(|bounds| format!("{UNIT}: {bounds}"))?;
    let key_values = KeyValues::user(pairs).map_err(|error| error.to_string())?;
    Ok(CheckEntry {
        key_values,
        amount: if costs.is_empty() { hits } else { 0 },
        costs,
        is_used: is_used.unwrap_or(false),
    })
}

/// A descriptor is a list, and key values are a set. So a repeated key becomes `key.2`, `key.3` and so on.
fn unused_key(key: &str, pairs: &[(String, Value)]) -> String {
    let key = values::shortened(key, KEY_BYTES);
    let (mut unused, mut number) = (key.to_string(), 1);
    while pairs.iter().any(|(used, _)| *used == unused) {
        number += 1;
        unused = values::shortened(&format!("{key}.{number}"), KEY_BYTES).into_owned();
    }
    unused
}
