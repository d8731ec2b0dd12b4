//! The queues of a space. It knows only the names and labels of those that are isolated, so these are read where they are.
//!
//! ```text
//!  a query by labels ──► one page of the space ─────────────► read the isolated ones
//!  a query by fields ──► all queues with suitable labels ──► read the isolated ones ──► index their fields, and run the query
//! ```

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use willow_api::{
    Consistency, ErrorCode,
    queue::{Queue, QueueState},
};
use willow_core::{
    Listing, Refusal, SpaceNumber,
    all_spaces::GetPageTokenKey,
    facets::{FacetRead, FindFacets},
    limiter::Selector,
    limits::READ_ROWS,
    queue::{GetQueue, QueryQueues, QueueView},
};
use willow_model::{Key, KeyValues, ValueRef, fields, limits::PAGE_LIMIT, reserved};
use willow_query::{Facets, Filter, Index, Op, Options, Query, Run};

use crate::{
    app::App,
    convert::{queue as to, refusal},
    reply::Failure,
    space::InSpace,
};

/// Isolated queues that are read at once. One that is unreachable takes seconds.
const MAX_CONCURRENT: usize = 64;

pub(crate) async fn query(app: &InSpace, query: Query, consistency: Consistency) -> Result<Listing<Queue>, Failure> {
    if query.fields().next().is_some() && has_counts_elsewhere(app, consistency).await? {
        return query_by_fields(app, query, consistency).await;
    }
    let mut page = app.read(QueryQueues { query }, consistency).await?;
    let items = with_isolated(app, std::mem::take(&mut page.items), consistency).await?;
    Ok(Listing { items, ..page.map(to::queue) })
}

/// Counts the keys and values of queues.
pub(crate) async fn facets(app: &InSpace, find: FindFacets, consistency: Consistency) -> Result<Facets, Failure> {
    if !find.has_fields() || !has_counts_elsewhere(app, consistency).await? {
        return app.read(find, consistency).await;
    }
    let (queues, _) = with_suitable_labels(app, &find.query, consistency).await?;
    let (index, mut read) = (index_of_labels(&queues), FacetRead::default());
    loop {
        if let Some(facets) =
            find.count(&mut read, &index, |doc, name| field(&queues[doc as usize], name), |_| 0, READ_ROWS)
        {
            return Ok(facets);
        }
    }
}

/// All queues that a query may match, whatever their fields are. Also returns the keys that no queue has.
async fn with_suitable_labels(
    app: &InSpace,
    query: &Query,
    consistency: Consistency,
) -> Result<(Vec<Queue>, Vec<Key>), Failure> {
    let Query { filter, key_count, matching, ids, .. } = query.divide().keys;
    let mut labels = Query { filter, key_count, matching, ids, limit: PAGE_LIMIT, ..Query::default() };
    let mut views = Vec::new();
    let unknown_keys = loop {
        let page = app.read(QueryQueues { query: labels.clone() }, consistency).await?;
        views.extend(page.items);
        labels.page_token = page.next_page_token;
        if labels.page_token.is_none() {
            break page.unknown_keys;
        }
    };
    Ok((with_isolated(app, views, consistency).await?, unknown_keys))
}

async fn query_by_fields(app: &InSpace, query: Query, consistency: Consistency) -> Result<Listing<Queue>, Failure> {
    let (queues, unknown_keys) = with_suitable_labels(app, &query, consistency).await?;
    let state = Key::new(fields::key_of("state")).expect("the name of a field is a key");
    let is_unreachable = Filter::term(state, Op::Eq(name_of(QueueState::Unreachable).into()));
    let query = Query { filter: Filter::or([query.filter, is_unreachable]), ..query };
    let secret = App::read(app, SpaceNumber::DEFAULT, GetPageTokenKey, consistency).await?.0;
    let scope = format!("queues of {}", app.space_name());
    let run = Run { seed: rand::random(), ..Run::new(&secret, scope.as_bytes()) };
    let page = index(&queues).run(&query, &run).map_err(|error| refusal::problem(Refusal::PageToken(error)))?;
    let items = page.docs.into_iter().map(|doc| queues[doc as usize].clone()).collect();
    Ok(Listing {
        items,
        next_page_token: page.next_page_token,
        count: page.count,
        plan: page.plan,
        unknown_keys,
        ..Listing::default()
    })
}

/// An index whose documents are the positions of these queues.
fn index_of_labels(queues: &[Queue]) -> Index {
    let mut index = Index::new(Options::default());
    for (doc, queue) in (0..).zip(queues) {
        let labels = queue.key_values.clone().unwrap_or_else(KeyValues::none);
        index.insert(doc, queue.id, &labels, &[(reserved::QUEUE_NAME, ValueRef::String(&queue.name))]);
    }
    index
}

/// The same index with the fields of the queues.
fn index(queues: &[Queue]) -> Index {
    let mut index = index_of_labels(queues);
    for (doc, queue) in (0..).zip(queues) {
        for (name, _) in fields::QUEUES.all {
            index.set_extra(doc, &fields::key_of(name), field(queue, name));
        }
    }
    index
}

/// One of [`fields::QUEUES`].
fn field(queue: &Queue, name: &str) -> Option<ValueRef<'static>> {
    Some(ValueRef::U64(match name {
        "state" => return Some(ValueRef::String(name_of(queue.state))),
        "waiting" => queue.counts.waiting,
        "delayed" => queue.counts.delayed,
        "in_flight" => queue.counts.in_flight,
        "channels" => queue.channels,
        "data_bytes" => queue.data_bytes,
        "dead_letters" => queue.dead_letters,
        "consumers_waiting" => queue.consumers_waiting,
        "revision" => queue.revision.0,
        _ => return None,
    }))
}

const fn name_of(state: QueueState) -> &'static str {
    match state {
        QueueState::Active => "active",
        QueueState::Paused => "paused",
        QueueState::Draining => "draining",
        QueueState::Deleting => "deleting",
        QueueState::Unreachable => "unreachable",
    }
}

async fn with_isolated(app: &InSpace, views: Vec<QueueView>, consistency: Consistency) -> Result<Vec<Queue>, Failure> {
    if views.iter().all(|view| view.moved_to.is_none()) {
        return Ok(views.into_iter().map(to::queue).collect());
    }
    let spaces = &app.isolated_queues(consistency).await?;
    let read = |view: QueueView| async move {
        let Some(moved_to) = view.moved_to else { return Ok(Some(to::queue(view))) };
        let space = spaces.iter().find(|(_, space)| space.space == moved_to).map(|(_, space)| space.name.to_string());
        match App::read(app, moved_to, GetQueue { queue: Selector::Id(view.id) }, consistency).await {
            Ok(view) => Ok(Some(Queue { space, ..to::queue(view) })),
            // It was deleted there.
            Err(failure) if matches!(failure.0.code, ErrorCode::QueueNotFound | ErrorCode::SpaceNotFound) => Ok(None),
            Err(failure) if failure.0.retryable => {
                Ok(Some(Queue { space, state: QueueState::Unreachable, ..to::queue(view) }))
            }
            Err(failure) => Err(failure),
        }
    };
    let queues: Vec<Option<Queue>> = stream::iter(views).map(read).buffered(MAX_CONCURRENT).try_collect().await?;
    Ok(queues.into_iter().flatten().collect())
}

/// Whether the space itself lacks the numbers of some of its queues.
async fn has_counts_elsewhere(app: &InSpace, consistency: Consistency) -> Result<bool, Failure> {
    Ok(app.backend.is_partitioned(app.number()) || !app.isolated_queues(consistency).await?.is_empty())
}
