//! Who has changed something, and when.

use std::{cmp::Reverse, collections::BTreeSet, time::Duration};

use serde::{Deserialize, Serialize};
use willow_api::{
    Consistency,
    changes::{Changes, QueryChangesRequest},
};
use willow_core::{
    SpaceNumber,
    access::{Permission, Scope},
    journal::{AddEntry, Entry, Kind, QueryJournal},
    limiter::Selector,
    limits::JOURNAL_ENTRIES,
};

use super::{ReadParams, paging::ListTokens};
use crate::{
    access::{Allowed, Nothing},
    app::App,
    caller::Caller,
    convert::changes as to,
    extract::{Body, Parameters},
    reply::{self, Failure, HandlerResult},
    space::InSpace,
};

/// How long a call waits for an entry about what it has already done. A queue that is moving may take a moment.
const ENTRY_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn query_changes(
    app: Allowed<Nothing>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryChangesRequest>,
) -> HandlerResult {
    let QueryChangesRequest { of, id, queue, before, page_token, .. } = &body.value;
    let tokens = ListTokens::new(&("changes", app.number(), of, id, queue, before));
    let last: Option<Place> = tokens.open(page_token.as_deref())?;
    let query = to::query(body.value)?;
    let (limit, sight) = (query.limit as usize, Sight::of(&app));
    let (mut entries, missing_queues) = whole_journal(&app, query, params.consistency).await?;
    entries.retain(|(place, entry)| last.is_none_or(|last| *place < last) && sight.shows(entry));
    let rest = entries.split_off(limit.min(entries.len()));
    let next_page_token = entries.last().filter(|_| !rest.is_empty()).map(|(place, _)| tokens.seal(place));
    let own = |(place, entry): &(Place, Entry)| place.isolated.is_none().then_some(entry.number);
    let next = rest.iter().find_map(own).map(|next| entries.iter().rev().find_map(own).unwrap_or(next + 1));
    let changes = entries.into_iter().map(|(_, entry)| to::change(entry, app.space_name())).collect();
    let missing_queues = (missing_queues > 0).then_some(missing_queues);
    Ok(reply::json(&Changes { changes, next, next_page_token, missing_queues }))
}

/// The position of an entry among those of a space and of its isolated queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Place {
    at_ms: u64,
    isolated: Option<SpaceNumber>,
    number: u64,
}

/// All matching entries, the newest first, and how many isolated queues were unreachable. A journal is short.
///
/// Each isolated queue numbers its own entries. So a query with `before`, which names an entry by its number, leaves them out.
async fn whole_journal(
    app: &InSpace,
    query: QueryJournal,
    consistency: Consistency,
) -> Result<(Vec<(Place, Entry)>, u64), Failure> {
    let query = QueryJournal { limit: JOURNAL_ENTRIES as u32, ..query };
    let (mut isolated, mut missing_queues) = (Vec::new(), 0);
    if query.queue.is_none() && query.before.is_none() {
        let found = app.with_isolated(consistency).await?.journal_entries(&query).await?;
        missing_queues = found.missing_queues;
        for (space, entries) in found.replies {
            isolated.extend(entries.into_iter().map(|entry| (space, entry)));
        }
    }
    let own = app.read(query, consistency).await?;
    // The isolation has copied the entries that existed then.
    let known: BTreeSet<_> = own.iter().map(|entry| (entry.number, entry.at_ms, entry.thing.id)).collect();
    isolated.retain(|(_, entry)| !known.contains(&(entry.number, entry.at_ms, entry.thing.id)));
    let place = |isolated, entry: Entry| (Place { at_ms: entry.at_ms, isolated, number: entry.number }, entry);
    let own = own.into_iter().map(|entry| place(None, entry));
    let mut entries: Vec<_> = own.chain(isolated.into_iter().map(|(space, entry)| place(Some(space), entry))).collect();
    entries.sort_by_key(|(place, _)| Reverse(*place));
    Ok((entries, missing_queues))
}

/// What a caller may see.
struct Sight {
    locks: Scope,
    limits: Scope,
    queues: Scope,
    spaces: Scope,
}

impl Sight {
    fn of(app: &InSpace) -> Self {
        Self {
            locks: app.scope_of(Permission::LocksRead),
            limits: app.scope_of(Permission::LimitsRead),
            queues: app.scope_of(Permission::QueuesRead),
            spaces: app.scope_of(Permission::SpacesRead),
        }
    }

    fn shows(&self, entry: &Entry) -> bool {
        let thing = &entry.thing;
        let has_key_values = |scope: &Scope| match &thing.key_values {
            Some(key_values) => scope.contains(key_values),
            None => scope.is_all(),
        };
        let in_queue = |queue| self.queues.of_queue(&Selector::Id(queue));
        match (entry.kind, thing.id, &thing.parent) {
            (Kind::Rule | Kind::Override, ..) => has_key_values(&self.limits),
            (Kind::Lock, ..) => has_key_values(&self.locks),
            (Kind::Queue, Some(queue), _) => in_queue(queue).is_all(),
            (Kind::Channel | Kind::Schedule, _, Some((queue, _))) => has_key_values(&in_queue(*queue)),
            (Kind::Space, ..) => !self.spaces.is_nothing(),
            _ => false,
        }
    }
}

/// Adds an entry about something that is done already. So the caller need not know if this fails.
pub(super) async fn add_entry(app: &App, space: (&str, SpaceNumber), entry: AddEntry, caller: Caller) {
    if let Ok(Err(failure)) = tokio::time::timeout(ENTRY_TIMEOUT, app.propose(space, entry.into(), caller)).await {
        tracing::warn!(reason = failure.0.detail, "the change is not in the journal");
    }
}
