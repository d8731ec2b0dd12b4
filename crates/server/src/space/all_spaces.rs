//! All spaces as a set of shards.
//!
//! A space that is deleted meanwhile has no part. If another part cannot be read, there is no result.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use willow_api::{Consistency, ErrorCode};
use willow_core::{
    Listing, ReadOperation, SpaceNumber,
    all_spaces::{Collection, Part, PartOf},
    partition::PartByFields,
    space_list::{SpaceRecord, SpaceState},
};
use willow_node::shards::{PageClock, ShardRead, ShardReply, ShardSet, TokenLayout, erase};
use willow_query::Query;

use super::shards::{Cursors, ServerCoordinator};
use crate::{app::App, convert::refusal, reply::Failure};

/// The most parts that one query reads at once. While one of them waits for another node, the others continue.
const CONCURRENT_SPACES: usize = 8;
/// After this time, other calls on the thread have their turn. Most parts take only microseconds.
const TURN: Duration = Duration::from_micros(500);

/// All spaces, for one query.
pub(crate) struct AllSpaces<'a> {
    coordinator: ServerCoordinator<'a>,
    listed: BTreeMap<SpaceNumber, SpaceRecord>,
    turn_began: Mutex<Instant>,
}

impl<'a> AllSpaces<'a> {
    pub(crate) async fn list(app: &'a App, consistency: Consistency) -> Result<Self, Failure> {
        let listed = app.backend.spaces(consistency).await.map_err(refusal::read_error)?;
        let listed = listed.into_iter().filter(|space| space.state != SpaceState::Deleting);
        Ok(Self {
            coordinator: ServerCoordinator { app, consistency, cursors: Cursors::OfAllSpaces },
            listed: listed.map(|space| (space.space, space)).collect(),
            turn_began: Mutex::new(Instant::now()),
        })
    }

    /// The name of a space that a result of [`Self::query`] is in.
    pub(crate) fn name(&self, space: SpaceNumber) -> String {
        self.listed[&space].name.to_string()
    }

    pub(crate) async fn query<Q>(&self, query: Query) -> Result<Listing<(SpaceNumber, Q::View)>, Failure>
    where
        Q: Collection<View: Send + Sync + 'static> + Send,
        PartOf<Q>: ReadOperation<Reply = Part<Q::View>>,
    {
        let has_fields = query.fields().next().is_some();
        let tokens = if has_fields { TokenLayout::ShardAndTime } else { TokenLayout::Shard };
        let part = |space, part, clock| self.part::<Q>(space, part, has_fields.then_some(clock));
        self.query_with((Q::NAME, tokens), &query, part).await
    }

    /// Runs a query over a collection with this name, whose parts `read` provides.
    pub(crate) async fn query_with<V: Send + Sync + 'static, F: Future<Output = Result<Part<V>, Failure>> + Send>(
        &self,
        (name, tokens): (&[u8], TokenLayout),
        query: &Query,
        read: impl Fn(SpaceNumber, PartOf<Query>, PageClock) -> F + Sync,
    ) -> Result<Listing<(SpaceNumber, V)>, Failure> {
        let read = &read;
        let read_part = |space, part, clock| -> ShardRead<'_, _, _> {
            Box::pin(async move {
                self.take_turns().await;
                let failure = match read(space, part, clock).await {
                    Ok(part) => return Ok(ShardReply::Found(erase(part))),
                    Err(failure) => failure,
                };
                self.gone_or(space, failure).await.map(|()| ShardReply::Gone)
            })
        };
        let set = ShardSet {
            coordinator: &self.coordinator,
            shards: self.listed.keys().copied().collect(),
            concurrency: CONCURRENT_SPACES,
            scope: name.to_vec(),
            tokens,
            read_part: Box::new(read_part),
        };
        Ok(set.query(query).await?.views())
    }

    /// The part of one space. `clock` is set for a query with fields.
    pub(crate) async fn part<Q>(
        &self,
        space: SpaceNumber,
        part: PartOf<Query>,
        clock: Option<PageClock>,
    ) -> Result<Part<Q::View>, Failure>
    where
        Q: Collection,
        PartOf<Q>: ReadOperation<Reply = Part<Q::View>>,
    {
        let ServerCoordinator { app, consistency, .. } = self.coordinator;
        let Some(clock) = clock else { return app.read(space, part.map(Q::new), consistency).await };
        let read = PartByFields { read: Box::new(Q::new(part.query).into()), page: clock.start(part.after) };
        let routed = app.read(space, read, consistency).await?;
        clock.learn(&routed);
        routed.into_part::<_, Q>().ok_or_else(|| Failure::unexpected(&"another part"))
    }

    async fn take_turns(&self) {
        if self.turn_began.lock().elapsed() > TURN {
            tokio::task::yield_now().await;
            *self.turn_began.lock() = Instant::now();
        }
    }

    /// Succeeds if a space could not be read because it was deleted or is still being created. Anything else must not leave a gap
    /// in the result.
    async fn gone_or(&self, space: SpaceNumber, failure: Failure) -> Result<(), Failure> {
        let (ServerCoordinator { app, consistency, .. }, record) = (self.coordinator, &self.listed[&space]);
        let is_gone = failure.0.code == ErrorCode::SpaceNotFound
            && (consistency == Consistency::Stale
                || record.state == SpaceState::Creating
                || app.backend.find_space(&record.name, Some(space)).await.map_err(refusal::read_error)?
                    != Some(space));
        if is_gone { Ok(()) } else { Err(failure) }
    }
}
