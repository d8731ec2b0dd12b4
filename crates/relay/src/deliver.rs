//! Adds rows to their queues, and finds out which of them can never be added.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, stream};
use serde_json::from_str;
use willow_api::{
    ErrorCode, Problem,
    item::{EnqueueBatchRequest, EnqueueResult, ItemSource, NewItem},
};
use willow_client::{Client, Error};

use crate::outbox::OutboxRow;

/// Queues to which items are added at the same time.
const QUEUES_AT_ONCE: usize = 8;

/// What became of some rows.
#[derive(Debug, Default)]
pub(crate) struct Delivered {
    /// The queues have these.
    pub(crate) done: Vec<i64>,
    /// These were refused for good, with the reason.
    pub(crate) refused: Vec<(i64, String)>,
    /// Each queue, and why it did not take the rest of its rows yet.
    pub(crate) queues: Vec<(String, Option<Trouble>)>,
}

/// Why rows have to wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// No server answers.
    Server(String),
    /// The queue does not take them now.
    Queue(String),
}

/// Adds rows to their queues. Those of one queue are added in their order.
pub(crate) async fn all(client: &Client, source: &str, rows: Vec<OutboxRow>) -> Delivered {
    let mut queues: BTreeMap<String, Vec<OutboxRow>> = BTreeMap::new();
    for row in rows {
        queues.entry(row.queue.clone()).or_default().push(row);
    }
    let delivered = stream::iter(queues).map(async |(queue, rows)| to_queue(client, source, queue, rows).await);
    let add = async |mut all: Delivered, one: Delivered| {
        all.done.extend(one.done);
        all.refused.extend(one.refused);
        all.queues.extend(one.queues);
        all
    };
    delivered.buffer_unordered(QUEUES_AT_ONCE).fold(Delivered::default(), add).await
}

/// Whether the queue has the item, from now or before.
fn is_there(result: &EnqueueResult) -> bool {
    match result {
        EnqueueResult::Added(_) => true,
        EnqueueResult::Refused(refused) => refused.error.code == ErrorCode::AlreadyAdded,
    }
}

async fn to_queue(client: &Client, source: &str, queue: String, rows: Vec<OutboxRow>) -> Delivered {
    let (mut delivered, mut rest) = (Delivered::default(), Vec::with_capacity(rows.len()));
    for row in rows {
        match new_item(&row, source) {
            Ok(item) => rest.push((row.id, item)),
            Err(reason) => delivered.refused.push((row.id, reason)),
        }
    }
    let items = client.queue(&queue).items();
    let mut trouble = None;
    // If a call is refused as a whole, and nobody knows for which item, they are sent one by one until it is found.
    let mut at_once = usize::MAX;
    while !rest.is_empty() && trouble.is_none() {
        let sent = rest.len().min(at_once);
        let call = rest[..sent].iter().map(|(_, item)| item.clone()).collect();
        let refused = match items.enqueue_batch(&EnqueueBatchRequest { items: call, request_id: None }).await {
            Ok(reply) => {
                let added = reply.results.iter().take_while(|result| is_there(result)).count();
                delivered.done.extend(rest.drain(..added).map(|(id, _)| id));
                match reply.results.into_iter().nth(added) {
                    Some(EnqueueResult::Refused(refused)) => Some((Some(0), *refused.error)),
                    _ => None,
                }
            }
            Err(Error::Refused(problem)) => Some((if sent == 1 { Some(0) } else { place(&problem) }, *problem)),
            Err(error) => {
                trouble = Some(Trouble::Server(error.to_string()));
                None
            }
        };
        match refused {
            None => {}
            Some((_, problem)) if is_server_too_old(&problem) => {
                trouble = Some(Trouble::Queue(
                    "the server is older than this relay; install the new version there, too".to_owned(),
                ));
            }
            Some((_, problem)) if problem.code == ErrorCode::QueueNotFound => {
                delivered.refused.extend(rest.drain(..).map(|(id, _)| (id, reason(&problem))));
            }
            Some((_, problem)) if !is_for_good(&problem) => trouble = Some(Trouble::Queue(problem.detail)),
            Some((Some(at), problem)) if at < sent => {
                delivered.refused.push((rest.remove(at).0, reason(&problem)));
                at_once = usize::MAX;
            }
            Some(_) => at_once = 1,
        }
    }
    delivered.queues.push((queue, trouble));
    delivered
}

/// The item of a row.
fn new_item(row: &OutboxRow, source: &str) -> Result<NewItem, String> {
    let mut json = format!("{{\"key_values\": {}", row.key_values);
    if let Some(data) = &row.data {
        json += &format!(", \"data\": {data}");
    }
    // The database writes an object as `{"a": 1}`.
    let options = row.options.as_deref().and_then(|options| options.strip_prefix('{'));
    json += &options.filter(|options| *options != "}").map_or_else(|| "}".to_owned(), |options| format!(", {options}"));
    let item: NewItem = from_str(&json).map_err(|error| {
        let text = error.to_string();
        text.split(" at line ").next().unwrap_or_default().to_owned()
    })?;
    let position = u64::try_from(row.position).map_err(|_| "its position is negative".to_owned())?;
    Ok(NewItem { source: Some(ItemSource { name: source.to_owned(), position, ..Default::default() }), ..item })
}

/// The item of a call that an error is about: 3 for `items[3].key_values`.
fn place(problem: &Problem) -> Option<usize> {
    problem.facts.field.as_ref()?.strip_prefix("items[")?.split_once(']')?.0.parse().ok()
}

/// Whether the server does not know sources. All rows would be refused.
fn is_server_too_old(problem: &Problem) -> bool {
    problem.code == ErrorCode::InvalidField
        && problem.facts.field.as_ref().is_some_and(|field| field.ends_with("].source"))
}

fn reason(problem: &Problem) -> String {
    // The advice is for callers of the API.
    format!("{}: {}", problem.code, problem.facts.reason.as_ref().unwrap_or(&problem.detail))
}

/// Whether the same item would be refused again, because of what is in it. Everything else may pass: the queue has room again, or an
/// administrator gives the relay its permission.
fn is_for_good(problem: &Problem) -> bool {
    use ErrorCode as C;
    matches!(
        problem.code,
        C::InvalidJson
            | C::InvalidField
            | C::OutOfBounds
            | C::JsonTooDeep
            | C::InvalidKeyValues
            | C::ReservedKey
            | C::InvalidName
            | C::InvalidId
            | C::BodyTooLarge
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(options: Option<&str>) -> OutboxRow {
        OutboxRow {
            id: 1,
            position: 7,
            queue: "mail".to_owned(),
            key_values: r#"{"user": "ann"}"#.to_owned(),
            data: Some(r#"{"to": "ann@example.com"}"#.to_owned()),
            options: options.map(str::to_owned),
        }
    }

    #[test]
    fn a_row_becomes_an_item_with_its_options() {
        let source = Some(ItemSource { name: "s".to_owned(), position: 7, ..Default::default() });
        for options in [None, Some("{}")] {
            let item = new_item(&row(options), "s").unwrap();
            assert_eq!((item.source, item.priority), (source.clone(), None));
        }
        let item = new_item(&row(Some(r#"{"priority": 5, "delay_ms": 100}"#)), "s").unwrap();
        assert_eq!((item.priority, item.delay_ms), (Some(5), Some(100)));
        assert_eq!(item.data.unwrap().get(), r#"{"to": "ann@example.com"}"#);
        let error = new_item(&row(Some(r#"{"prio": 5}"#)), "s").unwrap_err();
        assert!(error.starts_with("unknown field `prio`") && !error.contains("line"), "{error}");
    }

    #[test]
    fn only_what_is_wrong_with_an_item_sets_it_aside() {
        let problem = |code| Problem::new(code, "");
        assert!(is_for_good(&problem(ErrorCode::InvalidKeyValues)));
        for code in [ErrorCode::QueueFull, ErrorCode::Forbidden, ErrorCode::NoLeader, ErrorCode::Overloaded] {
            assert!(!is_for_good(&problem(code)), "{code}");
        }
        assert!(is_server_too_old(&problem(ErrorCode::InvalidField).at("items[0].source")));
        assert!(!is_server_too_old(&problem(ErrorCode::InvalidField).at("items[0].prio")));
        assert_eq!(place(&problem(ErrorCode::OutOfBounds).at("items[12].delay_ms")), Some(12));
        assert_eq!(place(&problem(ErrorCode::BodyTooLarge)), None);
    }
}
