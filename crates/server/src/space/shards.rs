//! What the server's sets of shards have in common. The space `default` has the key of their page tokens.

use std::time::Duration;

use willow_api::Consistency;
use willow_core::{
    Outcome, SpaceNumber,
    all_spaces::{GetCursor, GetPageTokenKey, Place},
};
use willow_node::shards::{Coordinator, Cursor, CursorKey, ShardReply};
use willow_query::Position;

use crate::{app::App, backend::BoxFuture, caller::Caller, reply::Failure};

/// Isolated queues that are read at once. One that is unreachable takes seconds.
pub(crate) const CONCURRENT_QUEUES: usize = 64;

/// The server, for one query over several spaces.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServerCoordinator<'a> {
    pub(crate) app: &'a App,
    pub(crate) consistency: Consistency,
    pub(crate) cursors: Cursors,
}

/// Where the cursors of round robins are stored.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cursors {
    /// In the space that the caller has named, as those of its collection with this name. They survive an isolation.
    OfCollection(SpaceNumber, &'static [u8]),
    /// In the space `default`.
    OfAllSpaces,
}

impl Cursors {
    fn find(self, CursorKey { scope, query, name }: CursorKey<'_>) -> (SpaceNumber, GetCursor) {
        match self {
            Self::OfCollection(space, collection) => (space, GetCursor::new(collection, query, name)),
            Self::OfAllSpaces => (SpaceNumber::DEFAULT, GetCursor::new(&[b"all ", scope].concat(), query, name)),
        }
    }
}

impl Coordinator<Failure> for ServerCoordinator<'_> {
    fn log_time_ms(&self) -> u64 {
        self.app.backend.log_time_ms()
    }

    fn random_below(&self, end: u64) -> u64 {
        rand::random_range(0..end)
    }

    fn sleep(&self, ms: u64) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(Duration::from_millis(ms)))
    }

    fn page_token_key(&self) -> BoxFuture<'_, Result<[u8; 32], Failure>> {
        Box::pin(async { Ok(self.app.read(SpaceNumber::DEFAULT, GetPageTokenKey, self.consistency).await?.0) })
    }

    fn cursor<'a>(&'a self, key: CursorKey<'a>) -> BoxFuture<'a, Result<Cursor, Failure>> {
        Box::pin(async move {
            let (space, read) = self.cursors.find(key);
            let last = self.app.read(space, read, Consistency::Linearizable).await?;
            let after = last.map(|(id, space)| Place { position: Position { values: Vec::new(), id }, space });
            Ok(Cursor { after, revision: None })
        })
    }

    fn move_cursor<'a>(
        &'a self,
        key: CursorKey<'a>,
        from: Cursor,
        mut page: Vec<Place>,
    ) -> BoxFuture<'a, Result<bool, Failure>> {
        if matches!(self.cursors, Cursors::OfCollection(..)) {
            page.iter_mut().for_each(|place| place.space = Place::ANY_SPACE);
        }
        let (space, cursor) = self.cursors.find(key);
        let advance = cursor.advance(from.after.as_ref(), &page);
        Box::pin(async move {
            // The name of the space matters only for reserved keys.
            match self.app.propose(("", space), advance.into(), Caller::default()).await? {
                Outcome::Cursor(advanced) => Ok(advanced.id.is_some()),
                outcome => Err(Failure::unexpected(&outcome)),
            }
        })
    }
}

/// Reads an isolated queue. An unreachable one does not fail the answer, which says that it is missing.
pub(crate) async fn of_isolated_queue<T>(
    timeout: Option<Duration>,
    read: impl Future<Output = Result<T, Failure>>,
) -> Result<ShardReply<T>, Failure> {
    match tokio::time::timeout(timeout.unwrap_or(Duration::MAX), read).await {
        Ok(Ok(reply)) => Ok(ShardReply::Found(reply)),
        // The resource is not there, or the queue was deleted with its space.
        Ok(Err(failure)) if failure.0.status == 404 => Ok(ShardReply::Gone),
        Ok(Err(failure)) if !failure.0.retryable => Err(failure),
        Ok(Err(_)) | Err(_) => Ok(ShardReply::Unreachable),
    }
}
