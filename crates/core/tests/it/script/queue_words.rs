//! Reads the options of commands for the Queue.

use willow_core::limiter::Selector;
use willow_core::queue::{
    Dequeue, ItemSource, NewItem, Order, PatchMetadata, PatchQueue, Period, Position, QueueConfig, ResolveSources,
    SomeBackoff, SomeItemOptions, Taint, TaintEffect, Timing, Toleration, TolerationOperator, UpdateQueue,
};
use willow_model::{Id, Key, Kind, Value};
use willow_query::{Direction, Missing, OrderBy, Query};

use super::{Group, Words};
use crate::support::{
    EPOCH_MS, kv,
    queue::{config, item, q},
};

pub(super) fn query(words: &Words) -> Result<Option<Query>, String> {
    let text = words.text();
    if text.is_empty() { Ok(None) } else { text.parse().map(Some).map_err(|error| format!("{error:?}")) }
}

/// The queue that `--queue` names, or `q`.
pub(super) fn selected(words: &Words) -> Selector {
    words.option("queue").map_or_else(q, |name| Selector::Name(name.into()))
}

pub(super) fn small(words: &Words, name: &str, otherwise: u32) -> Result<u32, String> {
    let number = words.number(name)?.map(u32::try_from).transpose();
    number.map(|number| number.unwrap_or(otherwise)).map_err(|_| format!("--{name}: too large"))
}

pub(super) fn position(text: Option<&str>) -> Result<Option<Position>, String> {
    match text {
        None => Ok(None),
        Some("front") => Ok(Some(Position::Front)),
        Some("back") => Ok(Some(Position::Back)),
        Some(other) => Err(format!("{other}: front or back")),
    }
}

fn attempts(text: &str) -> Result<Option<u32>, String> {
    if text == "unlimited" { Ok(None) } else { text.parse().map(Some).map_err(|_| format!("{text}: how many?")) }
}

pub(super) fn settings(words: &Words) -> Result<UpdateQueue, String> {
    let PatchQueue { max_items, max_dead_letters, defaults, .. } = change(words)?;
    let config = QueueConfig {
        max_bytes: None,
        max_items: max_items.flatten(),
        max_dead_letters: max_dead_letters.unwrap_or_else(|| config().max_dead_letters),
        defaults: config().defaults.with(&defaults),
        keep_results_ms: None,
        keep_records_ms: None,
        max_record_bytes: None,
        metric_keys: None,
        on_failure: None,
    };
    Ok(UpdateQueue { queue: q(), config, if_match: None })
}

pub(super) fn change(words: &Words) -> Result<PatchQueue, String> {
    let mut backoff = SomeBackoff::default();
    if let Some(text) = words.option("backoff") {
        let parts: Vec<u64> = text.split('/').filter_map(|part| part.parse().ok()).collect();
        let [initial_ms, factor, max_ms] = parts[..] else { return Err("--backoff INITIAL/FACTOR/MAX".to_owned()) };
        let factor_milli = u32::try_from(factor * 1000).map_err(|_| "a smaller factor")?;
        backoff = SomeBackoff {
            initial_ms: Some(initial_ms),
            factor_milli: Some(factor_milli),
            max_ms: Some(max_ms),
            jitter_milli: Some(0),
        };
    }
    let max_attempts = words.option("attempts").map(attempts).transpose()?;
    let lease_ms = words.number("lease")?;
    Ok(PatchQueue {
        max_bytes: None,
        queue: q(),
        max_items: if words.option("max") == Some("none") { Some(None) } else { words.number("max")?.map(Some) },
        max_dead_letters: words.number("dead")?,
        defaults: SomeItemOptions { max_attempts, backoff, lease_ms, ..SomeItemOptions::default() },
        if_match: None,
        keep_results_ms: None,
        keep_records_ms: None,
        max_record_bytes: None,
        metric_keys: None,
        on_failure: None,
    })
}

pub(super) fn new_item(group: &Group) -> Result<NewItem, String> {
    let option = |name: &str| group.options.get(name).map(String::as_str);
    let number = |name: &str| {
        let parse = |text: &str| text.parse::<u64>().map_err(|_| format!("--{name} {text}: not a number"));
        option(name).map(parse).transpose()
    };
    let options = SomeItemOptions {
        updatable: option("updatable").map(|_| true),
        max_attempts: option("attempts").map(attempts).transpose()?,
        backoff: SomeBackoff::default(),
        retry_position: position(option("retry"))?,
        lease_ms: number("lease")?,
        priority: option("priority").map(str::parse).transpose().map_err(|_| "--priority: a number")?,
        weight: option("weight").map(str::parse).transpose().map_err(|_| "--weight: a number")?,
        in_order: option("in-order").map(|_| true),
        max_runtime_ms: None,
    };
    let period = option("period").map(|period| {
        let (start, end) = period.split_once(':').ok_or("--period START:END")?;
        let ms = |text: &str| text.parse::<u64>().map(|ms| EPOCH_MS + ms).map_err(|_| "--period START:END");
        Ok::<_, String>(Period { start_ms: ms(start)?, end_ms: ms(end)? }.idempotency_key())
    });
    let period = period.transpose()?;
    let source = option("from").map(|place| {
        let (name, position) = place.split_once('/').ok_or("--from NAME/POSITION")?;
        let position = position.parse().map_err(|_| "--from NAME/POSITION")?;
        let (id, created_ms) = (option("id").map(ItemSource::hash_id), number("created")?.map(|ms| EPOCH_MS + ms));
        Ok::<_, String>(Box::new(ItemSource { id, created_ms, ..ItemSource::new(name, position) }))
    });
    let due_ms = number("at")?.map(|ms| EPOCH_MS + ms);
    let timing = Timing { due_ms, postpone_max_ms: number("postpone")?, after: None, newest_known: None };
    let has_timing = timing != Timing::default();
    Ok(NewItem {
        options,
        delay_ms: number("delay")?.unwrap_or(0),
        expires_in_ms: number("expires")?,
        idempotency_key: period.or_else(|| option("once").map(Into::into)),
        timing: Some(timing.into()).filter(|_| has_timing),
        source: source.transpose()?,
        ..item(&group.text, option("data").unwrap_or("x"))
    })
}

pub(super) fn dequeue(words: &Words) -> Result<Dequeue, String> {
    let tolerate = |key: &str| Toleration {
        key: Some(key.into()),
        operator: TolerationOperator::Exists,
        effect: Some(TaintEffect::NoSchedule),
    };
    let tolerated = words.option("tolerate").into_iter().flat_map(|keys| keys.split(','));
    Ok(Dequeue {
        queue: selected(words),
        query: query(words)?.unwrap_or_default(),
        order: order(words.option("order").unwrap_or("oldest"))?,
        tolerations: tolerated.map(tolerate).collect(),
        max_items: small(words, "max", 1)?,
        lease_ms: words.number("lease")?,
        wait_ms: words.number("wait")?.unwrap_or(0),
        consumer: words.option("consumer").map(Into::into),
        is_prefetch: words.option("prefetch").is_some(),
        batch: None,
        version: None,
    })
}

fn order(text: &str) -> Result<Order, String> {
    let mut parts = text.split(':');
    Ok(match (parts.next().unwrap_or_default(), parts.next()) {
        ("oldest", _) => Order::Oldest,
        ("priority", _) => Order::Priority,
        ("idle", _) => Order::LongestIdle,
        ("random", _) => Order::Random,
        ("round", Some(cursor)) => Order::RoundRobin { cursor: cursor.into() },
        ("by", Some(key)) => {
            let direction = if parts.next() == Some("desc") { Direction::Desc } else { Direction::Asc };
            let key = Key::new(key).map_err(|error| error.to_string())?;
            Order::By(vec![OrderBy { key, direction, missing: Missing::Last }])
        }
        ("fair", Some(key)) => {
            let weight = |text: &str| {
                let (value, weight) = text.split_once('=').ok_or("fair:KEY:VALUE=WEIGHT")?;
                Ok((value.into(), weight.parse().map_err(|_| "a weight is a number")?))
            };
            let weights = parts.next().into_iter().flat_map(|weights| weights.split(',')).map(weight);
            let key = Key::new(key).map_err(|error| error.to_string())?;
            Order::fair(key, weights.collect::<Result<_, String>>()?)
        }
        _ => return Err(format!("{text}: not an order")),
    })
}

pub(super) fn taints(words: &Words) -> Vec<Taint> {
    let taint = |key: &str| Taint { key: key.into(), value: "".into(), effect: TaintEffect::NoSchedule };
    words.option("with").into_iter().flat_map(|keys| keys.split(',')).map(taint).collect()
}

pub(super) fn patch(words: &Words) -> Result<PatchMetadata, String> {
    let list = |name: &str| words.option(name).into_iter().flat_map(|keys| keys.split(',')).collect::<Vec<_>>();
    let key = |text: &str| Key::new(text).map_err(|error| error.to_string());
    let mut set = Vec::new();
    for pair in list("set") {
        let (name, value) = pair.split_once('=').ok_or("--set KEY=VALUE")?;
        let value = value.parse().map_or_else(|_| Value::from(value), |number: i64| Value::from(number));
        set.push((key(name)?, Some(value)));
    }
    for name in list("unset") {
        set.push((key(name)?, None));
    }
    let taints = (words.verb != "label").then(|| taints(words));
    Ok(PatchMetadata { queue: q(), channel: channel(words.text()), set, taints, if_match: None, only_removes: None })
}

/// The id of a channel of the queue.
pub(super) fn channel(key_values: &str) -> Id {
    let queue = Id::derive(Kind::Queue, None, b"q");
    Id::derive(Kind::Channel, Some(queue), kv(key_values).as_bytes())
}

pub(super) fn resolve(words: &Words) -> Result<ResolveSources, String> {
    let source = |group| Ok::<_, String>(*new_item(group)?.source.ok_or("resolve KEY=VALUE --from SOURCE/POSITION")?);
    Ok(ResolveSources { queue: q(), items: words.groups.iter().map(source).collect::<Result<_, _>>()? })
}
