//! The partitions of a space as a set of shards. The home stores the cursors of round robins.

use std::{any::Any, collections::BTreeSet};

use futures_util::future::BoxFuture;
use willow_core::{
    Listing, Read, ReadOperation, Refusal, Shown, SpaceNumber,
    all_spaces::{GetPageTokenKey, Part, PartEnd, PartOf, Place, Placed},
    partition::{GetSharedCursor, HomeCommand, PartitionMap, RoutedReply},
};
use willow_model::{Id, Key, Revision};
use willow_query::{Count, Filter, Op, Position, Query};

use super::router::{Result, Router, all, matching, unexpected, whole};
use crate::{
    ProposeError,
    shards::{
        AnyView, Coordinator, Cursor, CursorKey, Merged, PageClock, ShardRead, ShardReply, ShardSet, TokenLayout, erase,
    },
};

/// How long a query waits to tell that no partition knows a key.
const HINT_MS: u64 = 2_000;
/// The fields by which only a move can change the order.
const AGES: [&str; 2] = ["_willow_age_ms", "_willow_ended_ago_ms"];
/// The shard of the rows that this node has computed. No space has this number.
const OWN_ROWS: SpaceNumber = Place::ANY_SPACE;

/// Answers a part from rows that this node has.
type OwnRows<'a> = Box<dyn Fn(&PartOf<Query>) -> Part<AnyView> + Send + Sync + 'a>;

/// A collection that is spread over the partitions.
pub(super) struct Collection<'a> {
    /// Page tokens and cursors belong to it.
    name: &'static str,
    read: Box<dyn Fn(Query) -> Read + Send + Sync + 'a>,
    open: fn(RoutedReply) -> Option<Part<AnyView>>,
    own_rows: Option<OwnRows<'a>>,
    has_records: bool,
}

impl<'a> Collection<'a> {
    pub(super) fn new<V: Shown + Any + Send + Sync, R: ReadOperation<Reply = Listing<V>>>(
        name: &'static str,
        read: impl Fn(Query) -> R + Send + Sync + 'a,
    ) -> Self {
        let open = |reply: RoutedReply| reply.into_part::<V, R>().map(erase);
        Self { name, read: Box::new(move |query| read(query).into()), open, own_rows: None, has_records: false }
    }

    /// Says whether it is a view of the records of a queue.
    pub(super) fn of_records(self, has_records: bool) -> Self {
        Self { has_records, ..self }
    }

    /// Adds matches that this node has computed, in order.
    pub(super) fn with_rows<V: Shown + Clone + Any + Send + Sync>(self, rows: Vec<(Position, V)>) -> Self {
        let part = move |PartOf { query, after, .. }: &PartOf<Query>| {
            let is_after =
                |position: &Position| after.as_ref().is_none_or(|it| position.compare(it, &query.order_by).is_gt());
            let rest = rows.iter().filter(|(position, _)| is_after(position)).cloned();
            let items = rest.map(|(position, view)| Placed { position, bytes: view.bytes(), view }).collect();
            let count = query.count.then_some(Count { value: rows.len() as u64, exact: true });
            erase(Part { items, end: PartEnd::NoMore, count, plan: None, unknown_keys: None })
        };
        Self { own_rows: Some(Box::new(part)), ..self }
    }
}

impl Router {
    /// This space's part of a page over all spaces.
    pub(super) async fn part<V: Any>(
        &self,
        map: &PartitionMap,
        collection: &Collection<'_>,
        query: &Query,
        start: (Option<Position>, &PageClock),
    ) -> Result<Part<V>> {
        let page = self.merged(map, collection, query, Some(start)).await?;
        let end = page.end.clone().map_or(PartEnd::NoMore, |end| PartEnd::At(end.position));
        let Listing { items, count, plan, unknown_keys, .. } = page.placed().map(|(_, placed)| placed);
        Ok(Part { items, end, count, plan, unknown_keys: Some(unknown_keys) })
    }

    /// Answers a query. With a `start`, the page is a part of a larger one.
    pub(super) fn merged<'a>(
        &'a self,
        map: &'a PartitionMap,
        collection: &'a Collection<'_>,
        query: &'a Query,
        start: Option<(Option<Position>, &'a PageClock)>,
    ) -> BoxFuture<'a, Result<Merged>> {
        Box::pin(async move {
            let set = self.shard_set(map, collection, query);
            let mut page = match start {
                Some((after, clock)) => set.part(query, after.map(Place::in_any_space), clock).await?,
                None => set.query(query).await?,
            };
            let keys = std::mem::take(&mut page.listing.unknown_keys).into_iter().collect();
            page.listing.unknown_keys = self.unknown_everywhere(map, collection, keys).await;
            Ok(page)
        })
    }

    fn shard_set<'a>(
        &'a self,
        map: &PartitionMap,
        collection: &'a Collection<'_>,
        query: &Query,
    ) -> ShardSet<'a, ProposeError> {
        let partitions =
            if collection.has_records { self.with_records(map, &query.filter) } else { matching(map, &query.filter) };
        let own_rows = collection.own_rows.as_ref().map(|_| OWN_ROWS);
        let shards: Vec<_> = partitions.iter().map(|partition| partition.space).chain(own_rows).collect();
        let read_part = move |space, part: PartOf<Query>, clock: PageClock| -> ShardRead<'a, _, _> {
            let partition = partitions.iter().find(|partition| partition.space == space).copied();
            Box::pin(async move {
                let Some(partition) = partition else {
                    return Ok(ShardReply::Found(collection.own_rows.as_ref().ok_or_else(unexpected)?(&part)));
                };
                let (read, start) = ((collection.read)(part.query), clock.start(part.after));
                let routed = self.read_routed(whole(partition), read, Some(start)).await?;
                clock.learn(&routed);
                let mut part = (collection.open)(routed).ok_or_else(unexpected)?;
                // A partition without any such resource reports no unknown keys, although it knows none.
                part.unknown_keys.take_if(|keys| keys.is_empty());
                Ok(ShardReply::Found(part))
            })
        };
        let queue = (collection.read)(Query::default()).queue().map_or(0, Id::to_u128);
        // The history has no order of its own, and lists the newest entry first.
        let is_by_age = query.order_by.iter().any(|order| AGES.contains(&order.key.as_str()))
            || collection.has_records && query.order_by.is_empty();
        ShardSet {
            coordinator: self,
            concurrency: shards.len(),
            shards,
            scope: [collection.name.as_bytes(), &self.home.0.to_be_bytes(), &queue.to_be_bytes()].concat(),
            tokens: TokenLayout::Time { epoch: map.epoch, is_by_age },
            read_part: Box::new(read_part),
        }
    }

    /// Those of these keys that no resource has in any partition.
    pub(super) async fn unknown_everywhere(
        &self,
        map: &PartitionMap,
        collection: &Collection<'_>,
        keys: BTreeSet<Key>,
    ) -> Vec<Key> {
        let mut unknown = Vec::new();
        for key in keys {
            let read = (collection.read)(Query { limit: 1, ..Query::of(Filter::term(key.clone(), Op::Exists(true))) });
            // It is only a hint, and must not make the query depend on more partitions.
            let Ok(replies) = self.within(HINT_MS, self.read_each_erased(&all(map), &read)).await else { break };
            if replies.into_iter().filter_map(collection.open).all(|part| part.items.is_empty()) {
                unknown.push(key);
            }
        }
        unknown
    }
}

fn cursor_id(CursorKey { scope, query, name }: CursorKey<'_>) -> [u8; 16] {
    let hash = blake3::hash(&[scope, &query.hash_of_conditions()[..], name.as_bytes()].concat());
    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
}

impl Coordinator<ProposeError> for Router {
    fn log_time_ms(&self) -> u64 {
        self.node.log_time_ms()
    }

    fn random_below(&self, end: u64) -> u64 {
        Self::random_below(self, end)
    }

    fn sleep(&self, ms: u64) -> BoxFuture<'static, ()> {
        Self::sleep(self, ms)
    }

    fn page_token_key(&self) -> BoxFuture<'_, Result<[u8; 32]>> {
        let read = || async {
            GetPageTokenKey::reply(self.read_plain(SpaceNumber::DEFAULT, GetPageTokenKey.into()).await?)
                .ok_or_else(unexpected)
        };
        Box::pin(async move { Ok(self.state.page_token_key.get_or_try_init(read).await?.0) })
    }

    fn cursor<'a>(&'a self, key: CursorKey<'a>) -> BoxFuture<'a, Result<Cursor>> {
        Box::pin(async move {
            let (after, revision) = self.read(self.at_home(), GetSharedCursor(cursor_id(key))).await?.unzip();
            Ok(Cursor { after: after.map(Place::in_any_space), revision })
        })
    }

    fn move_cursor<'a>(
        &'a self,
        key: CursorKey<'a>,
        from: Cursor,
        mut page: Vec<Place>,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let (if_match, to) = (from.revision.unwrap_or(Revision(0)), page.pop().ok_or_else(unexpected)?.position);
            match self.order(self.home, HomeCommand::MoveCursor { cursor: cursor_id(key), if_match, to }).await {
                Err(ProposeError::Refused(Refusal::CursorBusy)) => Ok(false),
                moved => moved.map(|_| true),
            }
        })
    }
}
