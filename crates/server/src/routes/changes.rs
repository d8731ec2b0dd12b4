//! Who has changed something, and when.

use std::time::Duration;

use willow_api::changes::{Changes, QueryChangesRequest};
use willow_core::{
    SpaceNumber,
    access::{Permission, Scope},
    journal::{AddEntry, Entry, Kind},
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
    reply::{self, HandlerResult},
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
    let last = tokens.open(page_token.as_deref())?;
    let mut query = to::query(body.value)?;
    query.before = last.or(query.before);
    let limit = query.limit as usize;
    let sight = Sight::of(&app);
    // One more shows whether there is another page. If some are hidden, this reads the whole journal, which is short.
    query.limit = if sight.is_whole() { query.limit + 1 } else { JOURNAL_ENTRIES as u32 };
    let mut entries = app.read(query, params.consistency).await?;
    entries.retain(|entry| sight.shows(entry));
    let has_more = entries.len() > limit;
    entries.truncate(limit);
    let next = entries.last().map(|last| last.number).filter(|_| has_more);
    let changes = entries.into_iter().map(|entry| to::change(entry, app.space_name())).collect();
    Ok(reply::json(&Changes { changes, next, next_page_token: next.map(|last| tokens.seal(&last)) }))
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

    fn is_whole(&self) -> bool {
        [&self.locks, &self.limits, &self.queues, &self.spaces].iter().all(|scope| scope.is_all())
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
