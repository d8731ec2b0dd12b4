//! Sends a batch to its queue, and finds out what became of each row.
//!
//! A row is sent with one position only until a call leaves it in doubt. Every row that was sent and not confirmed is resolved, even
//! after a refusal, because the client retries calls, and an earlier attempt may still arrive.

use std::collections::HashSet;

use willow_api::{
    ErrorCode, Problem,
    item::{EnqueueBatchRequest, EnqueueResult, ResolveSourcesRequest, SourceStatus},
};
use willow_client::{Client, Error};

use crate::{
    batch::{Batch, Entry, Verdict},
    item::{sent_item, with_source},
    lanes::{Lane, ROWS},
};

/// Why rows are still in doubt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DeliveryError {
    /// Willow does not serve this relay. Another relay may fare better.
    Server(String),
    /// Willow responds, but not for this queue.
    Queue(String),
}

/// Sends the rows that have an item, and resolves those in doubt.
pub(crate) async fn deliver(client: &Client, source_name: &str, batch: &mut Batch) -> Result<(), DeliveryError> {
    let sent = send(client, source_name, batch).await;
    batch.entries.iter_mut().for_each(|entry| entry.item = None);
    sent?;
    resolve(client, source_name, batch).await
}

async fn send(client: &Client, source_name: &str, batch: &mut Batch) -> Result<(), DeliveryError> {
    let items = client.queue(&batch.queue).items();
    // A malformed item fails its whole call. Calls then get smaller, so that many of them do not cost quadratic time.
    let mut at_once = ROWS;
    loop {
        let mut call = next_call(&mut batch.entries, at_once);
        if call.is_empty() {
            return Ok(());
        }
        let item = |entry: &mut &mut Entry| {
            entry.is_in_doubt = true;
            Some(with_source(*entry.item.clone()?, source_name, &entry.row))
        };
        let request = EnqueueBatchRequest { items: call.iter_mut().filter_map(item).collect(), request_id: None };
        match items.enqueue_batch(&request).await {
            Ok(reply) if reply.results.len() == call.len() => {
                for (at, (entry, result)) in call.into_iter().zip(reply.results).enumerate() {
                    record(entry, at, result);
                }
                at_once = ROWS.min(2 * at_once);
            }
            Ok(_) => return Err(DeliveryError::Server(INCOMPLETE.to_owned())),
            Err(Error::Refused(problem)) if !is_about_server(&problem) => {
                at_once = call.len().div_ceil(2);
                refuse_call(&mut call, &problem);
            }
            Err(error) => return Err(DeliveryError::Server(error.to_string())),
        }
    }
}

/// The first rows that are still to be sent, and that overtake no row of their own channel, or of one that they wait for.
fn next_call(entries: &mut [Entry], most: usize) -> Vec<&mut Entry> {
    if entries.iter().any(|entry| matches!(entry.verdict, Verdict::QueueHeld(_))) {
        return Vec::new();
    }
    let mut stopped = HashSet::<Lane>::new();
    let is_next = |entry: &&mut Entry| {
        if matches!(entry.verdict, Verdict::Added(_)) {
            return false;
        }
        let is_next = entry.item.is_some() && !entry.row.depends_on().any(|channel| stopped.contains(&channel));
        if !is_next {
            stopped.insert(entry.row.channel);
        }
        is_next
    };
    entries.iter_mut().filter(is_next).take(most).collect()
}

/// Notes the response for the item at this index of a call.
fn record(entry: &mut Entry, at: usize, result: EnqueueResult) {
    entry.item = None;
    entry.was_answered =
        matches!(&result, EnqueueResult::Refused(refused) if verdict(&refused.error) == Verdict::Untried);
    entry.verdict = match result {
        EnqueueResult::Added(reply) => Verdict::Added(Some(reply)),
        // A large call is added in steps. If one fails, all its items get the error.
        EnqueueResult::Refused(refused) if item_index(&refused.error).is_some_and(|index| index != at) => {
            Verdict::Untried
        }
        EnqueueResult::Refused(refused) => verdict(&refused.error),
    };
    entry.is_in_doubt = !matches!(entry.verdict, Verdict::Added(_));
}

/// Notes the refusal of a whole call. If it does not say which item is bad, a smaller call will.
fn refuse_call(call: &mut [&mut Entry], problem: &Problem) {
    let verdict = verdict(problem);
    let is_about_all = matches!(verdict, Verdict::QueueHeld(_)) || is_no_queue(problem) || call.len() == 1;
    let refused = match item_index(problem) {
        _ if is_about_all => Some(call),
        Some(at) => call.get_mut(at..=at),
        None => None,
    };
    for entry in refused.into_iter().flatten() {
        // A deployment can start the producers of a task before the workers, whose declaration creates its queue.
        let is_of_task = entry.item.take().is_some_and(|item| item.declared.is_some());
        let is_early = is_of_task && problem.code == ErrorCode::QueueNotFound;
        entry.verdict = if is_early { Verdict::QueueHeld(NOT_DECLARED.to_owned()) } else { verdict.clone() };
    }
}

const NOT_DECLARED: &str = "the queue does not exist yet; start a worker of its tasks, or apply their declaration";

async fn resolve(client: &Client, source_name: &str, batch: &mut Batch) -> Result<(), DeliveryError> {
    let items = client.queue(&batch.queue).items();
    let mut in_doubt: Vec<_> = batch.entries.iter_mut().filter(|entry| entry.is_in_doubt).collect();
    for call in in_doubt.chunks_mut(ROWS) {
        let sources = call.iter().map(|entry| sent_item(source_name, &entry.row)).collect();
        let results = match items.resolve_sources(&ResolveSourcesRequest { items: sources, request_id: None }).await {
            Ok(reply) if reply.results.len() == call.len() => reply.results,
            Ok(_) => return Err(DeliveryError::Server(INCOMPLETE.to_owned())),
            // A queue that does not exist has none of them.
            Err(Error::Refused(problem)) if is_no_queue(&problem) => Vec::new(),
            Err(Error::Refused(problem)) if !is_about_server(&problem) => {
                return Err(DeliveryError::Queue(detail(&problem)));
            }
            Err(error) => return Err(DeliveryError::Server(error.to_string())),
        };
        for (entry, result) in call.iter_mut().zip(results) {
            batch.last_position = batch.last_position.max(result.last_position);
            match result.status {
                SourceStatus::Added => entry.verdict = Verdict::Added(None),
                SourceStatus::NotAdded => {}
                SourceStatus::Forgotten if entry.was_answered => {}
                SourceStatus::Forgotten => entry.verdict = Verdict::Forgotten,
            }
        }
        call.iter_mut().for_each(|entry| entry.is_in_doubt = false);
    }
    Ok(())
}

const INCOMPLETE: &str = "its reply does not have a result for each item";

fn verdict(problem: &Problem) -> Verdict {
    use ErrorCode as C;
    match problem.code {
        // The item has an id, so this is its receipt.
        C::AlreadyAdded => Verdict::Added(None),
        C::EarlierItemRefused | C::PositionPassed => Verdict::Untried,
        C::BacklogFull | C::QueueDraining => Verdict::ChannelHeld(detail(problem)),
        // The relay's grant may be for other key values.
        C::Forbidden if item_index(problem).is_some() => Verdict::ChannelHeld(detail(problem)),
        _ if is_about_source(problem) => Verdict::QueueHeld(detail(problem)),
        C::InvalidJson
        | C::InvalidField
        | C::OutOfBounds
        | C::JsonTooDeep
        | C::InvalidKeyValues
        | C::ReservedKey
        | C::InvalidName
        | C::InvalidId
        | C::IdempotencyKeyReused
        | C::BodyTooLarge
        | C::QueueNotFound => {
            // The advice is for callers of the API.
            Verdict::Refused(format!("{}: {}", problem.code, problem.facts.reason.as_ref().unwrap_or(&problem.detail)))
        }
        // Everything else may pass: the queue has capacity again, or an administrator gives the relay its permission.
        _ => Verdict::QueueHeld(detail(problem)),
    }
}

fn detail(problem: &Problem) -> String {
    let is_unknown = problem.code == ErrorCode::InvalidField && is_about_source(problem);
    if is_unknown || problem.code == ErrorCode::RouteNotFound {
        return "the server is older than this relay; install the new version there, too".to_owned();
    }
    problem.detail.clone()
}

/// The item of a call that an error is about: 3 for `items[3].key_values`.
fn item_index(problem: &Problem) -> Option<usize> {
    problem.facts.field.as_ref()?.strip_prefix("items[")?.split_once(']')?.0.parse().ok()
}

/// Whether it is about what the relay adds to each item. No row is to blame for that.
fn is_about_source(problem: &Problem) -> bool {
    let field = problem.facts.field.as_deref().unwrap_or_default();
    let in_item = field.split_once("].").map_or(field, |(_, in_item)| in_item);
    matches!(in_item.split('.').next(), Some("source" | "source_id" | "source_created_at"))
}

fn is_no_queue(problem: &Problem) -> bool {
    let is_bad_path = matches!(problem.code, ErrorCode::InvalidName | ErrorCode::InvalidId);
    problem.code == ErrorCode::QueueNotFound || (is_bad_path && item_index(problem).is_none())
}

fn is_about_server(problem: &Problem) -> bool {
    use ErrorCode as C;
    problem.status >= 500 || matches!(problem.code, C::Unauthenticated | C::HttpsRequired | C::HostNotAllowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_holds_back_no_more_than_it_is_about() {
        use ErrorCode as C;
        for (code, field, expected) in [
            (C::InvalidKeyValues, "items[0].key_values", "Refused"),
            (C::InvalidKeyValues, "items[0].key_values.source", "Refused"),
            (C::BacklogFull, "", "ChannelHeld"),
            (C::Forbidden, "items[3].key_values", "ChannelHeld"),
            (C::Forbidden, "", "QueueHeld"),
            (C::QueueFull, "", "QueueHeld"),
            (C::InvalidField, "items[0].source_id", "QueueHeld(\"the server is older"),
            (C::OutOfBounds, "items[0].source.name", "QueueHeld"),
            (C::PositionPassed, "", "Untried"),
        ] {
            let found = format!("{:?}", verdict(&Problem::new(code, "").at(field)));
            assert!(found.starts_with(expected), "{code} at {field}: {found}");
        }
    }
}
