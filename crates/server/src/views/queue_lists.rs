//! The queues of a space. It knows only the names and labels of those that are isolated, so these are read where they are.
//!
//! ```text
//!  a query by labels ──► one page of the space ─────────────► read the isolated ones
//!  a query by fields ──► all queues with suitable labels ──► read the isolated ones ──► index their fields, and run the query
//! ```

use std::collections::BTreeMap;

use willow_api::{
    Consistency,
    queue::{Queue, QueueState},
};
use willow_core::{
    Listing, Refusal, SpaceNumber,
    all_spaces::{Part, PartEnd, PartOf, Placed},
    facets::{FacetRead, FindFacets},
    limiter::Selector,
    limits::READ_ROWS,
    queue::{GetQueue, QueryQueues, QueueView},
};
use willow_model::{Key, KeyValues, ValueRef, fields, limits::PAGE_LIMIT, reserved};
use willow_node::shards::{ShardRead, ShardReply, ShardSet, TokenLayout, erase, gather};
use willow_query::{Count, Facets, Filter, Index, Op, Options, Query, Run};

use crate::{
    app::App,
    convert::queue as to,
    reply::Failure,
    space::{
        AllSpaces, InSpace, InSpaces,
        shards::{CONCURRENT_QUEUES, ServerCoordinator, of_isolated_queue},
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
            Ok(Listing { items, ..page.map(to::queue) })
        }
        InSpaces::All(app, principal) if has_fields => {
            app.check_stale(principal, consistency)?;
            in_all_spaces_by_fields(&AllSpaces::list(app, consistency).await?, query).await
        }
        InSpaces::All(..) => {
            let page = app.query::<QueryQueues>(query, consistency).await?;
            Ok(page.map(|(space, view)| Queue { space, ..to::queue(view) }))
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

/// All queues that a query may match, whatever their fields are. Also returns the keys that no queue has.
async fn all_pages<V, F: Future<Output = Result<Listing<V>, Failure>>>(
    query: &Query,
    read: impl Fn(Query) -> F,
) -> Result<(Vec<V>, Vec<Key>), Failure> {
    let Query { filter, key_count, matching, ids, .. } = query.divide().keys;
    let mut labels = Query { filter, key_count, matching, ids, limit: PAGE_LIMIT, ..Query::default() };
    let mut views = Vec::new();
    loop {
        let page = read(labels.clone()).await?;
        views.extend(page.items);
        labels.page_token = page.next_page_token;
        if labels.page_token.is_none() {
            return Ok((views, page.unknown_keys));
        }
    }
}

/// [`all_pages`] of one space.
async fn with_suitable_labels(
    app: &InSpace,
    query: &Query,
    consistency: Consistency,
) -> Result<(Vec<Queue>, Vec<Key>), Failure> {
    let (views, unknown_keys) = all_pages(query, |query| app.read(QueryQueues { query }, consistency)).await?;
    Ok((with_isolated(app, views, consistency).await?, unknown_keys))
}

async fn in_space_by_fields(app: &InSpace, query: Query, consistency: Consistency) -> Result<Listing<Queue>, Failure> {
    let (queues, unknown_keys) = with_suitable_labels(app, &query, consistency).await?;
    let state = Key::new(fields::key_of("state")).expect("the name of a field is a key");
    let is_unreachable = Filter::term(state, Op::Eq(name_of(QueueState::Unreachable).into()));
    let mut query = Query { filter: Filter::or([query.filter, is_unreachable]), ..query };
    app.own_cursor(&mut query);
    let (coordinator, scope) = (ServerCoordinator { app, consistency }, format!("queues of {}", app.space_name()));
    let page = by_fields(&coordinator, [(app.number(), queues)].into(), (scope, TokenLayout::Position), &query).await?;
    Ok(Listing { unknown_keys, ..page })
}

async fn in_all_spaces_by_fields(spaces: &AllSpaces<'_>, query: Query) -> Result<Listing<Queue>, Failure> {
    let (views, unknown_keys) = all_pages(&query, |labels| spaces.query::<QueryQueues>(labels)).await?;
    let mut queues = BTreeMap::<_, Vec<_>>::new();
    for (space, view) in views {
        queues.entry(space).or_default().push(Queue { space: Some(spaces.name(space)), ..to::queue(view) });
    }
    let page = by_fields(&spaces.coordinator, queues, ("queues by fields".into(), TokenLayout::Shard), &query).await?;
    Ok(Listing { unknown_keys, ..page })
}

/// Runs a query over queues that were read already. Each space is a shard.
async fn by_fields(
    coordinator: &ServerCoordinator<'_>,
    queues: BTreeMap<SpaceNumber, Vec<Queue>>,
    (scope, tokens): (String, TokenLayout),
    query: &Query,
) -> Result<Listing<Queue>, Failure> {
    let read_part = |space, ask, _| -> ShardRead<'_, _, _> {
        Box::pin(std::future::ready(part(&queues[&space], ask).map(|part| ShardReply::Found(erase(part)))))
    };
    let shards = queues.keys().copied().collect();
    let set =
        ShardSet { coordinator, shards, concurrency: 1, scope: scope.into(), tokens, read_part: Box::new(read_part) };
    let mut page = set.query(query).await?.views().map(|(_, queue)| queue);
    // No space may have a queue.
    page.count = page.count.or_else(|| query.count.then_some(Count { value: 0, exact: true }));
    Ok(page)
}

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
        return Ok(views.into_iter().map(to::queue).collect());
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
            ShardReply::Found(view) => Some(Queue { space, ..to::queue(view) }),
            ShardReply::Unreachable => Some(Queue { space, state: QueueState::Unreachable, ..to::queue(view) }),
            ShardReply::Gone => None,
        }
    };
    Ok(views.into_iter().zip(replies).filter_map(queue).collect())
}

/// Whether the space itself lacks the numbers of some of its queues.
async fn has_counts_elsewhere(app: &InSpace, consistency: Consistency) -> Result<bool, Failure> {
    Ok(app.backend.is_partitioned(app.number()) || !app.isolated_queues(consistency).await?.is_empty())
}
