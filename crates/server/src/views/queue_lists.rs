//! The queues of a space. It knows only the names and labels of those that are isolated, so these are read where they are.
//!
//! ```text
//!  a query by labels ──► one page of the space ─────────────► read the isolated ones
//!  a query by fields ──► all queues with suitable labels ──► read the isolated ones ──► index their fields, and run the query
//! ```

use willow_api::{
    Consistency,
    queue::{Queue, QueueState},
};
use willow_core::{
    Listing, Refusal,
    all_spaces::{Collection as _, Part, PartEnd, PartOf, Placed},
    facets::{FacetRead, FindFacets},
    limiter::Selector,
    limits::READ_ROWS,
    queue::{GetQueue, QueryQueues, QueueView},
};
use willow_model::{Key, KeyValues, ValueRef, fields, limits::PAGE_LIMIT, reserved};
use willow_node::shards::{ShardRead, ShardReply, ShardSet, TokenLayout, erase, gather};
use willow_query::{Facets, Filter, Index, Op, Options, Query, Run};

use crate::{
    app::App,
    convert::queue as to,
    reply::Failure,
    space::{
        AllSpaces, InSpace, InSpaces,
        shards::{CONCURRENT_QUEUES, Cursors, ServerCoordinator, of_isolated_queue},
    },
};

pub(crate) async fn query(app: &InSpaces, query: Query, consistency: Consistency) -> Result<Listing<Queue>, Failure> {
    let has_fields = query.fields().next().is_some();
    match app {
        InSpaces::One(app) if has_fields && has_counts_elsewhere(app, consistency).await? => {
            in_space_by_fields(app, query, consistency).await
        }
        InSpaces::One(app) => {
            let mut page = app.read(QueryQueues { query }, consistency).await?;
            let items = with_isolated(app, std::mem::take(&mut page.items), consistency).await?;
            Ok(Listing { items, ..page.map(|view| to::queue(view, app.backend.log_time_ms())) })
        }
        InSpaces::All(app, principal) if has_fields => {
            let consistency = app.check_reader(principal, consistency).await?;
            in_all_spaces_by_fields(&AllSpaces::list(app, consistency).await?, query, app.backend.log_time_ms()).await
        }
        InSpaces::All(server, _) => {
            let page = app.query::<QueryQueues>(query, consistency).await?;
            Ok(page.map(|(space, view)| Queue { space, ..to::queue(view, server.backend.log_time_ms()) }))
        }
    }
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

/// Selects all queues that a query may match, whatever their fields are.
fn by_labels(query: &Query) -> Query {
    let Query { filter, key_count, matching, ids, .. } = query.divide().keys;
    Query { filter, key_count, matching, ids, limit: PAGE_LIMIT, ..Query::default() }
}

/// The queues of [`by_labels`], and the keys that no queue has.
async fn with_suitable_labels(
    app: &InSpace,
    query: &Query,
    consistency: Consistency,
) -> Result<(Vec<Queue>, Vec<Key>), Failure> {
    let (mut labels, mut views) = (by_labels(query), Vec::new());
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

async fn in_space_by_fields(app: &InSpace, query: Query, consistency: Consistency) -> Result<Listing<Queue>, Failure> {
    let (queues, unknown_keys) = with_suitable_labels(app, &query, consistency).await?;
    let state = Key::new(fields::key_of("state")).expect("the name of a field is a key");
    let is_unreachable = Filter::term(state, Op::Eq(name_of(QueueState::Unreachable).into()));
    let query = Query { filter: Filter::or([query.filter, is_unreachable]), ..query };
    let read_part = |_, ask, _| -> ShardRead<'_, _, _> {
        Box::pin(std::future::ready(part(&queues, ask).map(|part| ShardReply::Found(erase(part)))))
    };
    let cursors = Cursors::OfCollection(app.number(), QueryQueues::NAME);
    let set = ShardSet {
        coordinator: &ServerCoordinator { app, consistency, cursors },
        shards: vec![app.number()],
        concurrency: 1,
        scope: format!("queues of {}", app.space_name()).into(),
        tokens: TokenLayout::Position,
        read_part: Box::new(read_part),
    };
    Ok(Listing { unknown_keys, ..set.query(&query).await?.views().map(|(_, queue)| queue) })
}

async fn in_all_spaces_by_fields(spaces: &AllSpaces<'_>, query: Query, now_ms: u64) -> Result<Listing<Queue>, Failure> {
    let labels = &by_labels(&query);
    let read = |space, ask, _| async move {
        let (mut queues, mut after) = (Vec::new(), None);
        loop {
            let found =
                spaces.part::<QueryQueues>(space, PartOf { query: labels.clone(), after, until: None }, None).await?;
            queues.extend(found.items.into_iter().map(|placed| to::queue(placed.view, now_ms)));
            let PartEnd::At(end) = found.end else {
                return Ok(Part { unknown_keys: found.unknown_keys, ..part(&queues, ask)? });
            };
            after = Some(end);
        }
    };
    let page = spaces.query_with((b"queues by fields", TokenLayout::Shard), &query, read).await?;
    Ok(page.map(|(space, queue)| Queue { space: Some(spaces.name(space)), ..queue }))
}

/// Runs a query over queues that were read already.
fn part(queues: &[Queue], PartOf { query, after, .. }: PartOf<Query>) -> Result<Part<Queue>, Failure> {
    let index = index(queues);
    let mut search = match query.pick {
        None => index.search_after(&query, after, usize::MAX),
        Some(_) => {
            let run = Run { seed: rand::random(), budget: usize::MAX, ..Run::new(&[0; 32], b"") };
            index.search(&query, &run).map_err(Refusal::PageToken)?
        }
    };
    let mut items = Vec::new();
    while !search.is_done() {
        items.extend(index.search_on(&mut search, None, usize::MAX).0.into_iter().map(|doc| {
            let view = queues[doc as usize].clone();
            Placed { position: index.position(doc, &query.order_by), bytes: view.name.len(), view }
        }));
    }
    let end = search.next().cloned().map_or(PartEnd::NoMore, PartEnd::At);
    Ok(Part { items, end, count: search.count(), plan: search.plan(), unknown_keys: None })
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
        return Ok(views.into_iter().map(|view| to::queue(view, app.backend.log_time_ms())).collect());
    }
    let spaces = app.isolated_queues(consistency).await?;
    let replies = gather(&views, CONCURRENT_QUEUES, |view| match view.moved_to {
        None => Box::pin(std::future::ready(Ok(ShardReply::Found(view.clone())))),
        Some(space) => Box::pin(of_isolated_queue(
            None,
            App::read(app, space, GetQueue { queue: Selector::Id(view.id) }, consistency),
        )),
    });
    let replies = replies.await?;
    let queue = |(view, reply): (QueueView, _)| {
        let space = spaces
            .iter()
            .find(|(_, space)| Some(space.space) == view.moved_to)
            .map(|(_, space)| space.name.to_string());
        match reply {
            ShardReply::Found(view) => Some(Queue { space, ..to::queue(view, app.backend.log_time_ms()) }),
            ShardReply::Unreachable => {
                Some(Queue { space, state: QueueState::Unreachable, ..to::queue(view, app.backend.log_time_ms()) })
            }
            ShardReply::Gone => None,
        }
    };
    Ok(views.into_iter().zip(replies).filter_map(queue).collect())
}

/// Whether the space itself lacks the numbers of some of its queues.
async fn has_counts_elsewhere(app: &InSpace, consistency: Consistency) -> Result<bool, Failure> {
    Ok(app.backend.is_partitioned(app.number()) || !app.isolated_queues(consistency).await?.is_empty())
}
