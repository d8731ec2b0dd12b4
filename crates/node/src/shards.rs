//! Scatter-gather: the one way to read from several spaces as if they were one.
//!
//! ```text
//!  all spaces │ a space and its isolated queues │ partitions ─► ShardSet ─► `pages` │ `samples` │ `round_robin` ─► scatter
//! ```
//! A set of shards says how one shard is read, which failures it tolerates, and what its page tokens contain.

mod clock;
mod pages;
mod round_robin;
mod samples;

use std::any::Any;

use futures_util::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use willow_core::{
    Listing, Refusal, SpaceNumber,
    all_spaces::{Part, PartOf, Place, Placed},
    partition::ClockOffsets,
};
use willow_model::Revision;
use willow_query::{Pick, Query};

pub use clock::PageClock;
pub use pages::TokenLayout;

/// The reply of one shard. A failure that its set does not tolerate is an error instead.
#[derive(Debug)]
pub enum ShardReply<T> {
    /// Its reply.
    Found(T),
    /// The shard or the resource does not exist, so the answer is complete without it.
    Gone,
    /// The answer lacks this shard, and says so.
    Unreachable,
}

impl<T> ShardReply<T> {
    /// Its reply, if it has one.
    pub fn found(self) -> Option<T> {
        if let Self::Found(reply) = self { Some(reply) } else { None }
    }

    /// Converts its reply.
    ///
    /// # Errors
    /// If the conversion fails.
    pub fn try_map<U, E>(self, convert: impl FnOnce(T) -> Result<U, E>) -> Result<ShardReply<U>, E> {
        Ok(match self {
            Self::Found(reply) => ShardReply::Found(convert(reply)?),
            Self::Gone => ShardReply::Gone,
            Self::Unreachable => ShardReply::Unreachable,
        })
    }

    /// Whether the answer lacks this shard.
    pub const fn is_unreachable(&self) -> bool {
        matches!(self, Self::Unreachable)
    }
}

/// A read of one shard.
pub type ShardRead<'a, T, E> = BoxFuture<'a, Result<ShardReply<T>, E>>;

/// A resource of any kind, so that the merge is compiled once.
pub type AnyView = Box<dyn Any + Send + Sync>;

/// Reads a shard's part of a page. Ages in the query refer to the given clock.
pub type ReadPart<'a, E> =
    dyn Fn(SpaceNumber, PartOf<Query>, PageClock) -> ShardRead<'a, Part<AnyView>, E> + Send + Sync + 'a;

/// What a query needs besides the shards.
pub trait Coordinator<E>: Sync {
    /// The log time of the first data group.
    fn log_time_ms(&self) -> u64;

    /// A random number from 0 to `end`, exclusive.
    fn random_below(&self, end: u64) -> u64;

    /// Ends after this time.
    fn sleep(&self, ms: u64) -> BoxFuture<'static, ()>;

    /// The key that authenticates page tokens.
    fn page_token_key(&self) -> BoxFuture<'_, Result<[u8; 32], E>>;

    /// Reads a round-robin cursor.
    fn cursor<'a>(&'a self, key: CursorKey<'a>) -> BoxFuture<'a, Result<Cursor, E>>;

    /// Moves a cursor to the end of a page, which is never empty. Returns false if another caller was first.
    fn move_cursor<'a>(&'a self, key: CursorKey<'a>, from: Cursor, page: Vec<Place>) -> BoxFuture<'a, Result<bool, E>>;
}

/// Identifies a round-robin cursor.
#[derive(Clone, Copy, Debug)]
pub struct CursorKey<'a> {
    /// See [`ShardSet::scope`].
    pub scope: &'a [u8],
    /// Each set of conditions has its own cursor.
    pub query: &'a Query,
    /// The name that the caller has chosen.
    pub name: &'a str,
}

/// A round-robin cursor, as it was read.
#[derive(Clone, Debug)]
pub struct Cursor {
    /// `None` before the first turn.
    pub after: Option<Place>,
    /// That of its last move, if the coordinator detects conflicts by it.
    pub revision: Option<Revision>,
}

/// One collection, spread over several spaces.
pub struct ShardSet<'a, E> {
    /// Runs the query.
    pub coordinator: &'a dyn Coordinator<E>,
    /// The spaces.
    pub shards: Vec<SpaceNumber>,
    /// How many of them are read at once.
    pub concurrency: usize,
    /// Names the collection. Page tokens and cursors belong to it.
    pub scope: Vec<u8>,
    /// What its page tokens contain.
    pub tokens: TokenLayout,
    /// Reads one of the spaces.
    pub read_part: Box<ReadPart<'a, E>>,
}

impl<E> std::fmt::Debug for ShardSet<'_, E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ShardSet").field("shards", &self.shards).finish_non_exhaustive()
    }
}

/// The result of a query over a set of shards.
#[derive(Debug)]
pub struct Merged {
    pub(crate) listing: Listing<(SpaceNumber, Placed<AnyView>)>,
    /// Where the next page starts.
    pub end: Option<Place>,
}

impl Merged {
    /// The resources with their shards and positions.
    ///
    /// # Panics
    /// If the parts had another type than `V`.
    #[must_use]
    pub fn placed<V: Any>(self) -> Listing<(SpaceNumber, Placed<V>)> {
        let typed = |view: AnyView| *view.downcast().expect("a collection has one kind of resource");
        self.listing.map(|(shard, placed)| (shard, placed.map(typed)))
    }

    /// The resources with their shards. See [`Merged::placed`].
    #[must_use]
    pub fn views<V: Any>(self) -> Listing<(SpaceNumber, V)> {
        self.placed().map(|(shard, placed)| (shard, placed.view))
    }
}

/// Erases the type of a part's resources.
#[must_use]
pub fn erase<V: Any + Send + Sync>(part: Part<V>) -> Part<AnyView> {
    part.map(|view| Box::new(view) as AnyView)
}

impl<E: From<Refusal> + Send> ShardSet<'_, E> {
    /// Answers a query: with a page and its token, a uniform sample, or the next turn of a round robin.
    ///
    /// # Errors
    /// If a shard fails, the page token belongs to another query, or other callers keep moving the cursor.
    pub async fn query(&self, query: &Query) -> Result<Merged, E> {
        match &query.pick {
            None => self.page(query).await,
            Some(Pick::Random) => self.sample(query, &self.clock_now()).await,
            Some(Pick::RoundRobin { cursor }) => self.next_turn(query, cursor).await,
        }
    }

    /// The set's own part of a page or a sample of a larger set.
    ///
    /// # Errors
    /// If a shard fails.
    pub async fn part(&self, query: &Query, after: Option<Place>, clock: &PageClock) -> Result<Merged, E> {
        if query.pick.is_some() { self.sample(query, clock).await } else { self.merge(query, after, clock).await }
    }

    fn clock_now(&self) -> PageClock {
        PageClock::new(self.coordinator.log_time_ms(), ClockOffsets::default())
    }
}

/// Runs `count` reads, `concurrency` of them at once. `ask` starts the read with a number, and `add` gets its reply. Both see what
/// the replies before have done to `state`.
async fn scatter<'a, S, T, E>(
    (count, concurrency): (usize, usize),
    state: &mut S,
    ask: impl Fn(&S, usize) -> ShardRead<'a, T, E>,
    add: impl Fn(&mut S, usize, ShardReply<T>),
) -> Result<(), E> {
    let (mut next, mut reading) = (0..count, FuturesUnordered::new());
    loop {
        while reading.len() < concurrency
            && let Some(at) = next.next()
        {
            let read = ask(state, at);
            reading.push(async move { (at, read.await) });
        }
        let Some((at, reply)) = reading.next().await else { return Ok(()) };
        add(state, at, reply?);
    }
}

/// Reads each of these shards, `concurrency` of them at once. The replies are in the same order.
///
/// # Errors
/// As soon as one of the reads fails.
pub async fn gather<'a, Shard, T, E>(
    shards: &'a [Shard],
    concurrency: usize,
    ask: impl Fn(&'a Shard) -> ShardRead<'a, T, E>,
) -> Result<Vec<ShardReply<T>>, E> {
    let mut replies: Vec<_> = shards.iter().map(|_| ShardReply::Gone).collect();
    let add = |replies: &mut Vec<_>, at: usize, reply| replies[at] = reply;
    scatter((shards.len(), concurrency), &mut replies, |_, at| ask(&shards[at]), add).await?;
    Ok(replies)
}
