//! Reads that span a space and its isolated queues, so that they give the same answer as before the isolation.
//!
//! ```text
//!  the space ─► its isolated queues ─► a part from the space, and one from each queue ─► one reply
//! ```
//! A read arrives here after it was restricted to what its caller may see in the original space. An unreachable queue does not
//! fail a list: the page says how many are missing. Reads about one queue need none of this, because the node forwards them.

use std::time::Duration;

use willow_api::{Consistency, ErrorCode, Problem};
use willow_core::{
    Listing, Read, ReadOperation, ReadReply, SpaceNumber,
    all_spaces::{Part, PartOf, Place},
    chain::{Deadlocks, FindDeadlocks},
    facets::FindFacets,
    isolated::{BucketsAfter, CountersAfter},
    journal::{Entry, QueryJournal},
    limiter::{BucketView, CounterView, GetCounter, QueryBuckets, QueryCounters, Selector},
    queue::GetIsolatedQueues,
};
use willow_model::{Key, ValueRef, reserved};
use willow_node::shards::{ShardRead, ShardReply, ShardSet, TokenLayout, erase, gather};
use willow_query::{Facets, Filter, Op, Position, Query};

use super::{
    InSpace,
    shards::{CONCURRENT_QUEUES, Cursors, ServerCoordinator, of_isolated_queue},
};
use crate::{
    app::{App, reply_to},
    reply::Failure,
};

/// A space and the spaces of its isolated queues.
#[derive(Debug)]
pub(crate) struct WithIsolated<'a> {
    app: &'a App,
    home: SpaceNumber,
    queues: Vec<(Box<str>, SpaceNumber)>,
    consistency: Consistency,
    timeout: Option<Duration>,
}

/// The replies of several spaces.
pub(crate) struct Replies<T> {
    pub(crate) replies: Vec<(SpaceNumber, T)>,
    /// Isolated queues that were unreachable.
    pub(crate) missing_queues: u64,
}

impl<'a> WithIsolated<'a> {
    pub(super) async fn of(space: &'a InSpace, home: SpaceNumber, consistency: Consistency) -> Result<Self, Failure> {
        let app = &*space.app;
        let queues = match app.read(home, GetIsolatedQueues, consistency).await {
            // During an upgrade, the node that has the space may not know this read.
            Err(failure) if failure.0.code == ErrorCode::ChangePending => Vec::new(),
            queues => queues?,
        };
        Ok(Self { app, home, queues, consistency, timeout: space.isolated_timeout })
    }

    /// Whether the space has no isolated queue.
    pub(crate) const fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// The isolated queues: their names and their spaces.
    pub(crate) fn queues(&self) -> &[(Box<str>, SpaceNumber)] {
        &self.queues
    }

    /// Answers a read that includes isolated queues.
    pub(super) async fn answer(&self, read: Read) -> Result<ReadReply, Failure> {
        Ok(match read {
            read if self.is_empty() => return self.app.read_erased(self.home, read, self.consistency).await,
            Read::QueryBuckets(read) => ReadReply::QueryBuckets(self.buckets(read).await?),
            Read::QueryCounters(read) => ReadReply::QueryCounters(self.counters(read.query).await?),
            Read::GetCounter(read) => ReadReply::GetCounter(self.counter(read).await?),
            Read::FindFacets(read) => ReadReply::FindFacets(self.counter_facets(read).await?),
            Read::FindDeadlocks(_) => ReadReply::FindDeadlocks(self.deadlocks().await?),
            read => return self.app.read_erased(self.home, read, self.consistency).await,
        })
    }

    /// Reads the space and each isolated queue. `ask` gets the name of the queue, and may leave a space out.
    pub(crate) async fn read_each<R: ReadOperation>(
        &self,
        ask: impl Fn(SpaceNumber, Option<&str>) -> Option<R>,
    ) -> Result<Replies<R::Reply>, Failure> {
        let spaces = [(self.home, None)].into_iter().chain(self.queues.iter().map(|(name, at)| (*at, Some(&**name))));
        let reads: Vec<(_, Read)> =
            spaces.filter_map(|(space, queue)| Some((space, ask(space, queue)?.into()))).collect();
        let replies =
            gather(&reads, CONCURRENT_QUEUES, |(space, read)| self.read_shard(*space, Read::clone(read))).await?;
        let missing_queues = replies.iter().filter(|reply| reply.is_unreachable()).count() as u64;
        let found = reads.iter().zip(replies).filter_map(|((space, _), reply)| Some((*space, reply.found()?)));
        let replies = found.map(|(space, reply)| Ok((space, reply_to::<R>(reply)?)));
        Ok(Replies { replies: replies.collect::<Result<_, Failure>>()?, missing_queues })
    }

    fn read_shard(&self, space: SpaceNumber, read: Read) -> ShardRead<'_, ReadReply, Failure> {
        Box::pin(async move {
            let reading = self.app.read_erased(space, read, self.consistency);
            if space == self.home {
                reading.await.map(ShardReply::Found)
            } else {
                of_isolated_queue(self.timeout, reading).await
            }
        })
    }

    /// The name of the isolated queue that is in this space.
    fn queue_in(&self, space: SpaceNumber) -> Option<&str> {
        self.queues.iter().find(|(_, at)| *at == space).map(|(name, _)| &**name)
    }

    async fn buckets(&self, read: QueryBuckets) -> Result<Listing<BucketView>, Failure> {
        let of_isolated = Op::In(self.queues.iter().map(|(name, _)| (**name).into()).collect());
        let ask = |query, after, queue: Option<&str>| {
            let (query, rate_limits) = match queue {
                Some(queue) => (buckets_of(queue, query), Filter::all()),
                None => (query, Filter::Not(Box::new(queue_name(of_isolated.clone())))),
            };
            BucketsAfter { read: QueryBuckets { query, of_rules: read.of_rules.clone() }, after, rate_limits }
        };
        let page = self.page(("buckets", TokenLayout::Shard), read.ordered().into_owned(), ask).await?;
        Ok(page.map(|(space, view)| BucketView { isolated_queue: self.queue_in(space).map(Into::into), ..view }))
    }

    async fn counters(&self, query: Query) -> Result<Listing<CounterView>, Failure> {
        let ask = |query, after, queue: Option<&str>| CountersAfter {
            read: QueryCounters { query: counters_of(queue, query) },
            after,
        };
        Ok(self.page(("counters", TokenLayout::MovingFrom(self.home)), query, ask).await?.map(|(_, view)| view))
    }

    async fn counter(&self, read: GetCounter) -> Result<CounterView, Failure> {
        let not_found = match self.app.read(self.home, read.clone(), self.consistency).await {
            Err(failure) if failure.0.code == ErrorCode::CounterNotFound => failure,
            found => return found,
        };
        let Replies { replies, missing_queues } = self.read_each(|_, queue| queue.map(|_| read.clone())).await?;
        let is_of_its_queue = |(space, view): &(SpaceNumber, CounterView)| {
            let name = view.key_values.get(reserved::QUEUE_NAME);
            self.queues.iter().any(|(queue, at)| at == space && name == Some(ValueRef::String(queue)))
        };
        match replies.into_iter().find(is_of_its_queue) {
            Some((_, view)) => Ok(view),
            None if missing_queues == 0 => Err(not_found),
            None => Err(unreachable()),
        }
    }

    async fn counter_facets(&self, read: FindFacets) -> Result<Facets, Failure> {
        let ask =
            |_, queue: Option<&str>| Some(FindFacets { query: counters_of(queue, read.query.clone()), ..read.clone() });
        let Replies { replies, missing_queues } = self.read_each(ask).await?;
        let sum =
            willow_core::facets::sum(replies.into_iter().map(|(_, facets)| facets).collect(), read.values as usize);
        Ok(Facets { is_estimate: sum.is_estimate || missing_queues > 0, ..sum })
    }

    async fn deadlocks(&self) -> Result<Deadlocks, Failure> {
        let Replies { replies, missing_queues } = self.read_each(|_, _| Some(FindDeadlocks)).await?;
        let mut all = Deadlocks { circles: Vec::new(), is_cut_short: missing_queues > 0 };
        replies.into_iter().for_each(|(_, found)| all.add(found));
        Ok(all)
    }

    /// What was changed in each isolated queue.
    pub(crate) async fn journal_entries(&self, read: &QueryJournal) -> Result<Replies<Vec<Entry>>, Failure> {
        let of_queue = |queue: &str| QueryJournal { queue: Some(Selector::Name(queue.into())), ..read.clone() };
        self.read_each(|_, queue| queue.map(of_queue)).await
    }

    /// One page over all parts. `ask` gets the query, the position after which a part starts, and the name of its queue.
    async fn page<V: Send + Sync + 'static, R: ReadOperation<Reply = Part<V>>>(
        &self,
        (collection, tokens): (&'static str, TokenLayout),
        query: Query,
        ask: impl Fn(Query, Option<Position>, Option<&str>) -> R + Send + Sync,
    ) -> Result<Listing<(SpaceNumber, V)>, Failure> {
        let home_shard = if matches!(tokens, TokenLayout::MovingFrom(_)) { Place::ANY_SPACE } else { self.home };
        let read_part = |shard, part: PartOf<Query>, _| -> ShardRead<'_, _, _> {
            let space = if shard == home_shard { self.home } else { shard };
            let reading = self.read_shard(space, ask(part.query, part.after, self.queue_in(space)).into());
            Box::pin(async { reading.await?.try_map(|reply| reply_to::<R>(reply).map(erase)) })
        };
        let set = ShardSet {
            coordinator: &ServerCoordinator {
                app: self.app,
                consistency: self.consistency,
                cursors: Cursors::OfCollection(self.home, collection.as_bytes()),
            },
            shards: [home_shard].into_iter().chain(self.queues.iter().map(|(_, space)| *space)).collect(),
            concurrency: CONCURRENT_QUEUES,
            scope: format!("{collection} of {:?}", self.home).into(),
            tokens,
            read_part: Box::new(read_part),
        };
        let mut listing = set.query(&query).await?.views();
        // The conditions that were added for isolated queues are not the caller's.
        listing.unknown_keys.retain(|unknown| query.keys().any(|key| key == unknown));
        Ok(listing)
    }
}

/// Only buckets that can count the items of this queue.
fn buckets_of(queue: &str, query: Query) -> Query {
    let can_count = Filter::or([queue_name(Op::Exists(false)), queue_name(Op::Eq(queue.into()))]);
    Query { filter: Filter::and([query.filter, can_count]), ..query }
}

/// The space of an isolated queue may have other counters, too. They do not belong to the original space.
fn counters_of(queue: Option<&str>, query: Query) -> Query {
    let Some(queue) = queue else { return query };
    Query { filter: Filter::and([query.filter, queue_name(Op::Eq(queue.into()))]), ..query }
}

fn unreachable() -> Failure {
    Problem::new(ErrorCode::NoLeader, "the answer depends on an isolated queue that is unreachable; retry later").into()
}

fn queue_name(op: Op) -> Filter {
    Filter::term(Key::new(reserved::QUEUE_NAME).expect("a reserved key is a key"), op)
}
