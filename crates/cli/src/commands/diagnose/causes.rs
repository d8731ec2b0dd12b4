//! What keeps work from running, as rows of a table.

use serde::Serialize;
use willow_api::{
    KeyValues,
    cause::{Cause, CauseKind, QueueOfCause},
    limiter::{Bucket, Limit, LimitHolder, LimitHolderKind},
    lock::Holder,
};

use crate::output::{self, Columns, channels, human_ms};

pub(in crate::commands) const CAUSES: Columns = &["waiting", "because", "queues", "who_has_it"];

/// Something that keeps work from running.
#[derive(Serialize)]
pub(in crate::commands) struct Row {
    waiting: u64,
    because: String,
    queues: Option<String>,
    who_has_it: Option<String>,
}

pub(in crate::commands) fn row(cause: &Cause) -> Row {
    let (because, who) = match cause.kind {
        CauseKind::Limit => {
            let because = cause.limit.as_ref().map_or_else(|| "a limit is full".to_owned(), full);
            (because, cause.holders.iter().map(user).collect())
        }
        CauseKind::Lock => {
            let lock = cause.lock.as_ref();
            let because =
                lock.map_or_else(|| "a lock is held".to_owned(), |lock| format!("the lock {}", lock.key_values));
            (because, lock.iter().flat_map(|lock| &lock.holders).map(holder).collect())
        }
        CauseKind::Pause => (format!("a pause of {}", channels(cause.query.as_ref())), Vec::new()),
        CauseKind::Taints => {
            let taints: Vec<String> = cause.taints.iter().map(output::taint).collect();
            (format!("no worker tolerates {}", taints.join(", ")), Vec::new())
        }
        CauseKind::EarlierItem => ("earlier items of the same channels must finish first".to_owned(), Vec::new()),
        CauseKind::NoWorker => (no_worker(cause), Vec::new()),
    };
    let queues = cause.queues.iter().map(|QueueOfCause { queue, waiting }| format!("{queue} {waiting}"));
    Row { waiting: cause.waiting, because, queues: list(&queues.collect::<Vec<_>>()), who_has_it: list(&who) }
}

fn list(texts: &[String]) -> Option<String> {
    (!texts.is_empty()).then(|| texts.join(", "))
}

fn full(Bucket { rule_name, key_values, used, limit, unit, adaptive, paced, .. }: &Bucket) -> String {
    let unit = unit.as_ref().map(|unit| format!(" {unit}")).unwrap_or_default();
    let values = if *key_values == KeyValues::none() { String::new() } else { format!(" {key_values}") };
    if let (Limit::At(ceiling), Some(adaptive)) = (limit, adaptive) {
        return format!("{rule_name}{values} is at {}", adaptive.describe(*ceiling));
    }
    match limit {
        Limit::At(0) => format!("{rule_name}{values} allows nothing"),
        Limit::At(limit) if used < limit && *paced => format!("{rule_name}{values} is paced, {used}/{limit}{unit}"),
        Limit::At(limit) if used < limit => format!("{rule_name}{values} lacks capacity, {used}/{limit}{unit}"),
        Limit::At(limit) => format!("{rule_name}{values} is full, {used}/{limit}{unit}"),
        Limit::Unlimited => format!("{rule_name}{values}"),
    }
}

fn no_worker(cause: &Cause) -> String {
    match (cause.in_flight.unwrap_or_default(), cause.consumers_waiting.unwrap_or_default()) {
        (0, 0) => "no worker asks for them".to_owned(),
        (in_flight, 0) => format!("all workers are busy, with {in_flight} items"),
        (_, waiting) => format!("no free worker asks for them; {waiting} wait for others"),
    }
}

fn user(holder: &LimitHolder) -> String {
    let name = holder.consumer.clone().unwrap_or_else(|| match holder.kind {
        LimitHolderKind::Item => format!("a worker with {}", holder.key_values),
        LimitHolderKind::Hold | LimitHolderKind::Counter => holder.key_values.to_string(),
    });
    name + &holder.held_for_ms.map(|ms| format!(" for {}", human_ms(ms))).unwrap_or_default()
}

fn holder(holder: &Holder) -> String {
    format!("{} for {}", holder.owner.as_deref().unwrap_or("an unnamed client"), human_ms(holder.held_for_ms))
}
