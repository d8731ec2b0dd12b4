//! One page over all partitions: a k-way merge, a uniform sample, or the next turn of a round robin.
//!
//! A page token has only a position in the order of the query, so it stays valid when values move.

use std::{
    any::Any,
    collections::{BTreeSet, VecDeque},
};

use futures_util::future::try_join_all;
use willow_core::{
    Listing, Read, ReadOperation, ReadReply, Refusal, Shown, SpaceNumber,
    all_spaces::{GetPageTokenKey, Placed},
    limits,
    partition::{GetSharedCursor, HomeCommand, MappedPartition, PageStart, PartitionMap},
};
use willow_model::{Id, Key, Revision};
use willow_query::{Count, Filter, Op, PageTokens, Pick, Position, Query};

use super::router::{Result, Router, all, matching, unexpected, whole};
use crate::ProposeError;

/// A page ends early after this many parts without a match. Each has tested many thousand rows.
const EMPTY_PARTS: usize = 16;
/// How long a query waits to tell that no partition knows a key.
const HINT_MS: u64 = 2_000;
/// Attempts to move a cursor that others move, too.
const CURSOR_ATTEMPTS: u64 = 64;

/// A resource of any kind, so that the merge is compiled once.
type Row = Placed<Box<dyn Any + Send + Sync>>;

/// A collection that is spread over the partitions.
pub(super) struct Collection<'a> {
    /// Page tokens and cursors belong to it.
    name: &'static str,
    read: Box<dyn Fn(Query) -> Read + Send + Sync + 'a>,
    open: fn(ReadReply, Vec<Position>) -> Option<Listing<Row>>,
    /// Further matches that this node has computed, in order.
    own_rows: Vec<Row>,
}

/// A page, and where the next one starts.
pub(super) struct Merged {
    listing: Listing<Row>,
    pub(super) end: Option<Position>,
}

/// The rows of one partition that are not on the page yet.
struct Source {
    rows: VecDeque<Row>,
    /// Where its next part starts, if it has one.
    rest: Option<(MappedPartition, Position)>,
}

fn row<V: Shown + Any + Send + Sync>(position: Position, view: V) -> Row {
    Placed { position, bytes: view.bytes(), view: Box::new(view) }
}

impl<'a> Collection<'a> {
    pub(super) fn new<V: Shown + Any + Send + Sync, R: ReadOperation<Reply = Listing<V>>>(
        name: &'static str,
        read: impl Fn(Query) -> R + Send + Sync + 'a,
    ) -> Self {
        let open = |reply, positions: Vec<Position>| {
            // A sample needs no positions, and may have none.
            let mut positions = positions.into_iter();
            Some(R::reply(reply)?.map(|view| {
                row(positions.next().unwrap_or_else(|| Position { values: Vec::new(), id: Id::from_u128(0) }), view)
            }))
        };
        Self { name, read: Box::new(move |query| read(query).into()), open, own_rows: Vec::new() }
    }

    pub(super) fn with_rows<V: Shown + Any + Send + Sync>(self, rows: Vec<(Position, V)>) -> Self {
        Self { own_rows: rows.into_iter().map(|(position, view)| row(position, view)).collect(), ..self }
    }

    fn scope(&self, home: SpaceNumber) -> Vec<u8> {
        let queue = (self.read)(Query::default()).queue().map_or(0, Id::to_u128);
        [self.name.as_bytes(), &home.0.to_be_bytes(), &queue.to_be_bytes()].concat()
    }
}

impl Merged {
    pub(super) fn placed<V: Any>(self) -> Listing<Placed<V>> {
        self.listing.map(|Placed { position, view, bytes }| Placed {
            position,
            view: *view.downcast().expect("a collection has one kind of resource"),
            bytes,
        })
    }

    pub(super) fn views<V: Any>(self) -> Listing<V> {
        self.placed().map(|placed| placed.view)
    }

    fn add(&mut self, row: Row) {
        self.listing.bytes += row.bytes;
        self.listing.items.push(row);
    }

    fn room(&self, limit: usize) -> usize {
        if self.listing.bytes >= limits::PAGE_BYTES { 0 } else { limit - self.listing.items.len() }
    }
}

impl Source {
    /// Nothing that it still has comes before this.
    fn head(&self) -> Option<&Position> {
        self.rows.front().map(|row| &row.position).or_else(|| self.rest.as_ref().map(|(_, after)| after))
    }
}

impl Router {
    /// Answers a query.
    pub(super) async fn page(
        &self,
        map: &PartitionMap,
        mut collection: Collection<'_>,
        query: &Query,
    ) -> Result<Merged> {
        let mut start = PageStart { after: None, at_ms: self.log_time_ms() };
        if let Some(Pick::RoundRobin { cursor }) = &query.pick {
            return Box::pin(self.next_turn(map, &mut collection, query, cursor)).await;
        }
        let key = self.page_token_key().await?;
        let tokens = PageTokens::new(&key, &collection.scope(self.home), query);
        if let Some(token) = &query.page_token {
            let (mut after, (within, at_ms)): (_, (Vec<_>, _)) = tokens.open_with(token).map_err(Refusal::from)?;
            after.values.extend(within);
            start = PageStart { after: Some(after), at_ms };
        }
        let mut page = self.merge(map, &mut collection, query, &start).await?;
        // The position of an item has one more value than the query has order keys.
        page.listing.next_page_token = page.end.clone().map(|mut end| {
            let within = end.values.split_off(query.order_by.len());
            tokens.seal_with(&end, &(within, start.at_ms))
        });
        Ok(page)
    }

    async fn page_token_key(&self) -> Result<[u8; 32]> {
        let read = || async {
            GetPageTokenKey::reply(self.read_plain(SpaceNumber::DEFAULT, GetPageTokenKey.into()).await?)
                .ok_or_else(unexpected)
        };
        Ok(self.state.page_token_key.get_or_try_init(read).await?.0)
    }

    async fn part(
        &self,
        collection: &Collection<'_>,
        partition: MappedPartition,
        query: Query,
        start: PageStart,
    ) -> Result<(Source, Listing<Row>)> {
        let routed = self.read_routed(whole(partition), (collection.read)(query), Some(start)).await?;
        let mut listing = (collection.open)(*routed.reply, routed.positions).ok_or_else(unexpected)?;
        let rest = routed.end.filter(|_| listing.next_page_token.is_some()).map(|end| (partition, end));
        Ok((Source { rows: std::mem::take(&mut listing.items).into(), rest }, listing))
    }

    /// The page after a position, or a sample.
    pub(super) async fn merge(
        &self,
        map: &PartitionMap,
        collection: &mut Collection<'_>,
        query: &Query,
        start: &PageStart,
    ) -> Result<Merged> {
        let (partitions, limit, is_sample) = (matching(map, &query.filter), query.page_limit(), query.pick.is_some());
        let mut first = Query { page_token: None, count: query.count || is_sample, ..query.clone() };
        if !is_sample {
            // Few partitions have more than twice their share, and these are asked again.
            first.set_limit(limit.min(2 * limit / partitions.len() + 2) as u32);
        }
        let mut own_rows = std::mem::take(&mut collection.own_rows);
        let (collection, mut counts) = (&*collection, vec![own_rows.len() as u64]);
        own_rows.retain(|row| {
            start.after.as_ref().is_none_or(|after| row.position.compare(after, &query.order_by).is_gt())
        });
        let mut sources = vec![Source { rows: own_rows.into(), rest: None }];
        let (mut page, mut unknown_keys, mut exact) =
            (Merged { listing: Listing::default(), end: None }, BTreeSet::new(), true);
        for (source, totals) in try_join_all(
            partitions.iter().map(|partition| self.part(collection, *partition, first.clone(), start.clone())),
        )
        .await?
        {
            sources.push(source);
            counts.push(totals.count.map_or(0, |count| count.value));
            exact &= totals.count.is_none_or(|count| count.exact);
            unknown_keys.extend(totals.unknown_keys);
            match (&mut page.listing.plan, totals.plan) {
                (Some(sum), Some(plan)) => sum.add(plan),
                (sum, plan) => *sum = sum.take().or(plan),
            }
        }
        page.listing.count = query.count.then(|| Count { value: counts.iter().sum(), exact });
        match is_sample {
            true => self.draw(sources, counts, limit, &mut page),
            false => self.fill(collection, sources, query, start.at_ms, &mut page).await?,
        }
        page.listing.plan.iter_mut().for_each(|plan| plan.found = page.listing.items.len() as u64);
        page.listing.unknown_keys = self.unknown_everywhere(map, collection, unknown_keys).await;
        Ok(page)
    }

    async fn fill(
        &self,
        collection: &Collection<'_>,
        mut sources: Vec<Source>,
        query: &Query,
        at_ms: u64,
        page: &mut Merged,
    ) -> Result<()> {
        let mut empty_parts = 0;
        loop {
            let heads = sources.iter().enumerate().filter_map(|(at, source)| Some((at, source.head()?)));
            let Some((at, _)) = heads.min_by(|(_, one), (_, other)| one.compare(other, &query.order_by)) else {
                page.end = None;
                return Ok(());
            };
            let room = page.room(query.page_limit());
            if room == 0 || empty_parts == EMPTY_PARTS {
                return Ok(());
            }
            if let Some(row) = sources[at].rows.pop_front() {
                page.end = Some(row.position.clone());
                page.add(row);
            } else if let Some((partition, after)) = sources[at].rest.take() {
                let mut rest = Query { page_token: None, count: false, explain: false, ..query.clone() };
                rest.set_limit(room as u32);
                page.end = Some(after.clone());
                sources[at] = self.part(collection, partition, rest, PageStart { after: Some(after), at_ms }).await?.0;
                empty_parts += usize::from(sources[at].rows.is_empty());
            }
        }
    }

    /// Each source has a uniform sample of its matches, and is drawn from in proportion to their number.
    fn draw(&self, mut sources: Vec<Source>, mut counts: Vec<u64>, limit: usize, page: &mut Merged) {
        while page.room(limit) > 0
            && let total @ 1.. = counts.iter().sum::<u64>()
        {
            let mut left = self.random_below(total);
            let Some(at) = counts.iter().position(|count| left.checked_sub(*count).map(|rest| left = rest).is_none())
            else {
                return;
            };
            let rows = &mut sources[at].rows;
            // The sample was cut short by its size, and so is the page.
            let Some(row) = rows.swap_remove_back(self.random_below(rows.len().max(1) as u64) as usize) else {
                if !page.listing.items.is_empty() {
                    return;
                }
                counts[at] = 0;
                continue;
            };
            counts[at] -= 1;
            page.add(row);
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
            if replies
                .into_iter()
                .filter_map(|routed| (collection.open)(*routed.reply, Vec::new()))
                .all(|listing| listing.items.is_empty())
            {
                unknown.push(key);
            }
        }
        unknown
    }

    /// A round robin is a walk in the order of ids that starts over at its end. The home has the cursor.
    async fn next_turn(
        &self,
        map: &PartitionMap,
        collection: &mut Collection<'_>,
        query: &Query,
        name: &str,
    ) -> Result<Merged> {
        let hash =
            blake3::hash(&[&collection.scope(self.home), &query.hash_of_conditions()[..], name.as_bytes()].concat());
        let cursor = *hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
        let mut walk = Query { pick: None, ..query.clone() };
        walk.set_limit(query.explicit_limit().unwrap_or(1));
        for attempt in 0..CURSOR_ATTEMPTS {
            let (after, if_match) = self.read(self.at_home(), GetSharedCursor(cursor)).await?.unzip();
            let page = self.once_around(map, collection, &walk, after).await?;
            let Some(last) = page.listing.items.last() else { return Ok(page) };
            match self
                .order(
                    self.home,
                    HomeCommand::MoveCursor {
                        cursor,
                        if_match: if_match.unwrap_or(Revision(0)),
                        to: last.position.clone(),
                    },
                )
                .await
            {
                Err(ProposeError::Refused(Refusal::CursorBusy)) => self.sleep(self.random_below(2 + 4 * attempt)).await,
                moved => return moved.map(|_| page),
            }
        }
        Err(Refusal::CursorBusy.into())
    }

    async fn once_around(
        &self,
        map: &PartitionMap,
        collection: &mut Collection<'_>,
        walk: &Query,
        after: Option<Position>,
    ) -> Result<Merged> {
        let (mut may_wrap, at_ms, limit) = (after.is_some(), self.log_time_ms(), walk.page_limit());
        let mut page = self.merge(map, collection, walk, &PageStart { after, at_ms }).await?;
        while page.room(limit) > 0 && (page.end.is_some() || std::mem::take(&mut may_wrap)) {
            let more = self.merge(map, collection, walk, &PageStart { after: page.end.take(), at_ms }).await?;
            page.end = more.end;
            for row in more.listing.items {
                if page.room(limit) == 0 || page.listing.items.iter().any(|shown| shown.position == row.position) {
                    return Ok(page);
                }
                page.add(row);
            }
        }
        Ok(page)
    }
}
