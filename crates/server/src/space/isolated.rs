//! Reads that span a space and its isolated queues, so that they give the same answer as before the isolation.
//!
//! ```text
//!  the space ─► its isolated queues ─► a part from the space, and one from each queue ─► one reply
//! ```
//! A read arrives here after it was restricted to what its caller may see in the original space. An unreachable queue does not
//! fail a list: the page says how many are missing. Reads about one queue need none of this, because the node forwards them.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use rand::seq::SliceRandom as _;
use willow_api::{Consistency, ErrorCode, Problem};
use willow_core::{
    Listing, Read, ReadOperation, ReadReply, Refusal, SpaceNumber,
    all_spaces::{GetPageTokenKey, Merge, Part, Place, Totals},
    chain::{Deadlocks, FindDeadlocks},
    facets::{FacetsOf, FindFacets},
    isolated::{BucketsAfter, CountersAfter},
    journal::{Entry, QueryJournal},
    limiter::{BucketView, CounterView, GetCounter, QueryBuckets, QueryCounters, Selector},
    queue::GetIsolatedQueues,
};
use willow_model::{Key, ValueRef, reserved};
use willow_query::{Facets, Filter, Op, PageTokens, Pick, Position, Query};

use super::{InSpace, all_spaces::share_out};
use crate::{
    app::{App, reply_to},
    convert::refusal,
    reply::Failure,
};

/// Isolated queues that are read at once. One that is unreachable takes seconds.
const MAX_CONCURRENT: usize = 64;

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

/// Whether the answer to a read includes isolated queues. A cursor is stored in one space, so a round robin stays there.
pub(super) fn spans(read: &Read) -> bool {
    match read {
        Read::QueryCounters(read) => !matches!(read.query.pick, Some(Pick::RoundRobin { .. })),
        Read::FindFacets(read) => read.of == FacetsOf::Counters,
        Read::QueryBuckets(_) | Read::GetCounter(_) | Read::FindDeadlocks(_) => true,
        _ => false,
    }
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
    pub(super) fn queues(&self) -> &[(Box<str>, SpaceNumber)] {
        &self.queues
    }

    /// Answers a read for which [`spans`] holds.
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
        let reads: Vec<_> = spaces.filter_map(|(space, queue)| Some((space, ask(space, queue)?.into()))).collect();
        let Replies { replies, missing_queues } = self.read_erased(reads).await?;
        let replies = replies.into_iter().map(|(space, reply)| Ok((space, reply_to::<R>(reply)?)));
        Ok(Replies { replies: replies.collect::<Result<_, Failure>>()?, missing_queues })
    }

    /// The part of [`Self::read_each`] that is the same for all reads.
    async fn read_erased(&self, reads: Vec<(SpaceNumber, Read)>) -> Result<Replies<ReadReply>, Failure> {
        let read = |(space, read)| async move {
            let reading = self.app.read_erased(space, read, self.consistency);
            let timeout = self.timeout.filter(|_| space != self.home).unwrap_or(Duration::MAX);
            (space, tokio::time::timeout(timeout, reading).await.unwrap_or_else(|_| Err(unreachable())))
        };
        let mut results = stream::iter(reads).map(read).buffered(MAX_CONCURRENT);
        let (mut replies, mut missing_queues) = (Vec::new(), 0);
        while let Some((space, result)) = results.next().await {
            match result {
                Ok(reply) => replies.push((space, reply)),
                Err(failure) if space == self.home => return Err(failure),
                // The resource is not there, or the queue was deleted with its space.
                Err(failure) if failure.0.status == 404 => {}
                Err(failure) if failure.0.retryable => missing_queues += 1,
                Err(failure) => return Err(failure),
            }
        }
        Ok(Replies { replies, missing_queues })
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
        let page = self.page("buckets", read.ordered().into_owned(), ask).await?;
        let queue_of = |space| self.queues.iter().find(|(_, at)| *at == space).map(|(name, _)| name.clone());
        Ok(page.map(|(space, view)| BucketView { isolated_queue: queue_of(space), ..view }))
    }

    async fn counters(&self, query: Query) -> Result<Listing<CounterView>, Failure> {
        let ask = |query, after, queue: Option<&str>| CountersAfter {
            read: QueryCounters { query: counters_of(queue, query) },
            after,
        };
        Ok(self.page("counters", query, ask).await?.map(|(_, view)| view))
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
    async fn page<V, R: ReadOperation<Reply = Part<V>>>(
        &self,
        collection: &str,
        query: Query,
        ask: impl Fn(Query, Option<Position>, Option<&str>) -> R,
    ) -> Result<Listing<(SpaceNumber, V)>, Failure> {
        if query.pick.is_some() {
            let counted = Query { count: true, ..query.clone() };
            let samples = self.read_each(|_, queue| Some(ask(counted.clone(), None, queue))).await?;
            return Ok(sample(&query, samples));
        }
        let key = self.app.read(SpaceNumber::DEFAULT, GetPageTokenKey, self.consistency).await?.0;
        let tokens = PageTokens::new(&key, format!("{collection} of {:?}", self.home).as_bytes(), &query);
        let after = query.page_token.as_ref().map(|token| tokens.open_with(token)).transpose();
        let after = after.map_err(|error| refusal::problem(Refusal::PageToken(error)))?;
        let query = Query { page_token: None, ..query };
        let mut merge = Merge::new(query.clone(), after.map(|(position, space)| Place { position, space }));
        let Replies { replies, missing_queues } =
            self.read_each(|space, queue| Some(ask(query.clone(), merge.after(space), queue))).await?;
        replies.into_iter().for_each(|(space, part)| merge.add(space, part));
        let (mut listing, next) = merge.finish();
        // The conditions that were added for isolated queues are not the caller's.
        listing.unknown_keys.retain(|unknown| query.keys().any(|key| key == unknown));
        let next_page_token = next.map(|Place { position, space }| tokens.seal_with(&position, &space));
        Ok(Listing { next_page_token, missing_queues, ..listing })
    }
}

/// Draws from a random sample of each space, so that every match has the same chance.
fn sample<V>(query: &Query, Replies { replies, missing_queues }: Replies<Part<V>>) -> Listing<(SpaceNumber, V)> {
    let counts = replies.iter().map(|(space, part)| (*space, part.count.map_or(0, |count| count.value))).collect();
    let (mut totals, mut picked, mut rng) = (Totals::default(), Vec::new(), rand::rng());
    let shares = share_out(counts, query.page_limit(), &mut rng);
    for (space, mut part) in replies {
        totals.add(&mut part);
        part.items.shuffle(&mut rng);
        let share = shares.get(&space).copied().unwrap_or(0) as usize;
        picked.extend(part.items.into_iter().take(share).map(|item| (space, item)));
    }
    picked.shuffle(&mut rng);
    let listing = totals.listing(picked);
    Listing { count: listing.count.filter(|_| query.count), missing_queues, ..listing }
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
