//! Follows the dependencies of an item to the one that holds them all back.

use std::collections::HashMap;

use willow_api::{
    Id,
    item::{Item, ItemState},
};
use willow_client::{Error, Items};
use willow_query::Query;

/// The most dependencies that are read.
const READ: usize = 100;
/// The most items whose chain is read.
const COMPARED: usize = 10;

/// The unfinished dependencies from `item` to one that has none of its own, without `item`. If the search reaches its bound,
/// the last one still has dependencies.
pub(super) async fn path(items: &Items, item: &Item) -> Result<Vec<Item>, Error> {
    let mut dependent_of: HashMap<Id, Id> = HashMap::new();
    let mut found: Vec<Item> = Vec::new();
    let mut level = if item.state == ItemState::Dead { Vec::new() } else { vec![item.clone()] };
    loop {
        let mut ids = Vec::new();
        for (dependent, id) in level.iter().flat_map(|item| item.after.iter().map(|id| (item.id, *id))) {
            if dependent_of.len() < READ && id != item.id && !dependent_of.contains_key(&id) {
                dependent_of.insert(id, dependent);
                ids.push(id);
            }
        }
        if ids.is_empty() {
            break;
        }
        let mut pages = items.query_all(Query { ids: Some(ids), ..Query::default() });
        level.clear();
        while let Some(dependency) = pages.next().await? {
            level.push(dependency);
        }
        found.extend_from_slice(&level);
    }
    let last = most_blocked(items, &found).await.or_else(|| found.last());
    let dependent = |of: &&Item| found.iter().find(|other| Some(&other.id) == dependent_of.get(&of.id));
    let mut path: Vec<Item> = std::iter::successors(last, dependent).cloned().collect();
    path.reverse();
    Ok(path)
}

/// Of the items without dependencies: one that waits for a lock or limit, or else one that has not started, or else any.
async fn most_blocked<'a>(items: &Items, found: &'a [Item]) -> Option<&'a Item> {
    let mut roots: Vec<&Item> = found.iter().filter(|item| item.after.is_empty()).collect();
    roots.sort_by_key(|item| item.state == ItemState::InFlight);
    for root in roots.iter().take(COMPARED).filter(|_| roots.len() > 1) {
        if items.chain(root.id).await.is_ok_and(|chain| !chain.links.is_empty()) {
            return Some(root);
        }
    }
    roots.first().copied()
}
