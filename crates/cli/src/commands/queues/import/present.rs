//! What the queue has already of the rows of a file.

use std::collections::{HashMap, HashSet};

use willow_api::{
    Id,
    item::{EnqueueBatchRequest, Item, NewItem, RawJson},
};
use willow_client::{Client, Error};
use willow_query::Query;

use super::read::ParsedItem;
use crate::output::on_one_line;

/// Ids in one query.
const IDS: usize = 1000;

/// Leaves out exported items that the queue still has. Importing them would add them a second time. Returns the others.
pub(super) async fn leave_out(client: &Client, queue: &str, items: Vec<ParsedItem>) -> Result<Vec<ParsedItem>, Error> {
    let ids: Vec<Id> = items.iter().filter_map(|found| found.id).collect();
    let present = find(client, queue, &ids).await?;
    let of = |found: &ParsedItem| found.id.and_then(|id| present.get(&id));
    let changed = items.iter().filter(|found| of(found).is_some_and(|item| is_changed(&found.item, item))).count();
    let (still_there, others): (Vec<_>, Vec<_>) = items.into_iter().partition(|found| of(found).is_some());
    if !still_there.is_empty() {
        eprintln!("{} items are still in the queue, so they are left out (--again adds copies)", still_there.len());
    }
    if changed > 0 {
        eprintln!("note: {changed} of them differ from the file; to use the file, cancel them and import it again");
    }
    if !still_there.is_empty() && !others.is_empty() {
        eprintln!(
            "note: {} are no longer in the queue, and are added; if they were done, they are done again",
            others.len()
        );
    }
    Ok(others)
}

/// Names the exported items with a dependency that is neither in the file nor in the queue.
pub(super) async fn note_lost_dependencies(client: &Client, queue: &str, items: &[ParsedItem]) {
    let in_file: HashSet<Id> = items.iter().filter_map(|found| found.id).collect();
    let outside = |found: &ParsedItem| -> Vec<Id> {
        found.item.after.iter().filter_map(|other| other.item).filter(|id| !in_file.contains(id)).collect()
    };
    let exported = || items.iter().filter(|found| found.id.is_some());
    // Permission to enqueue items does not imply permission to read them.
    let Ok(present) = find(client, queue, &exported().flat_map(outside).collect::<Vec<_>>()).await else { return };
    let mut lost = exported().filter(|found| outside(found).iter().any(|id| !present.contains_key(id)));
    if let Some(ParsedItem { line, .. }) = lost.next() {
        let items = 1 + lost.count();
        eprintln!(
            "note: items with a dependency that is neither in the file nor in the queue: {items}, the first in line {line}; they are \
             refused unless the history of the queue shows that it has succeeded"
        );
    }
}

/// Rows that were added before, but whose items have got other data since, because the file had another version in between. They are
/// added once more. Returns their indexes.
pub(super) async fn restore(
    client: &Client,
    queue: &str,
    repeated: &[(usize, Id, NewItem)],
) -> Result<HashSet<usize>, Error> {
    let ids: Vec<Id> = repeated.iter().map(|(_, id, _)| *id).collect();
    let present = find(client, queue, &ids).await?;
    let is_outdated =
        |(_, id, item): &&(usize, Id, NewItem)| present.get(id).is_some_and(|present| has_other_data(item, present));
    let outdated: Vec<_> = repeated.iter().filter(is_outdated).collect();
    for part in outdated.chunks(IDS) {
        let items = part.iter().map(|(_, _, item)| NewItem { idempotency_key: None, ..item.clone() }).collect();
        client.queue(queue).items().enqueue_batch(&EnqueueBatchRequest { items, request_id: None }).await?;
    }
    Ok(outdated.into_iter().map(|(index, _, _)| *index).collect())
}

/// The items with these ids that the queue has.
async fn find(client: &Client, queue: &str, ids: &[Id]) -> Result<HashMap<Id, Item>, Error> {
    let mut present = HashMap::new();
    for ids in ids.chunks(IDS) {
        let query = Query { ids: Some(ids.to_vec()), ..Query::default() };
        let mut pages = client.queue(queue).items().with_data().query_all(query);
        while let Some(item) = pages.next().await? {
            present.insert(item.id, item);
        }
    }
    Ok(present)
}

fn is_changed(row: &NewItem, item: &Item) -> bool {
    let has_other_keys = row.key_values.check(willow_model::Origin::User).ok().as_ref() != Some(&item.key_values);
    let has_other_priority = row.priority.is_some_and(|priority| priority != item.priority);
    has_other_keys || has_other_priority || has_other_data(row, item)
}

/// White space between the parts of JSON is no change.
fn has_other_data(row: &NewItem, item: &Item) -> bool {
    let text = |data: &Option<RawJson>| data.as_ref().map(|data| on_one_line(data.0.get()));
    text(&row.data) != text(&item.data)
}
