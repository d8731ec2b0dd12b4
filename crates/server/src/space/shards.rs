//! What the server's sets of shards have in common. The space `default` has their token key and their cursors.

use std::time::Duration;

use willow_api::Consistency;
use willow_core::{
    Outcome, SpaceNumber,
    all_spaces::{GetCursor, GetPageTokenKey, Place},
    space_list::DEFAULT_NAME,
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
            let read = GetCursor::new(key.scope, key.query, key.name);
            let last = self.app.read(SpaceNumber::DEFAULT, read, Consistency::Linearizable).await?;
            let after = last.map(|(id, space)| Place { position: Position { values: Vec::new(), id }, space });
            Ok(Cursor { after, revision: None })
        })
    }

    fn move_cursor<'a>(
        &'a self,
        key: CursorKey<'a>,
        from: Cursor,
        page: Vec<Place>,
    ) -> BoxFuture<'a, Result<bool, Failure>> {
        let advance = GetCursor::new(key.scope, key.query, key.name).advance(from.after.as_ref(), &page);
        Box::pin(async move {
            match self.app.propose((DEFAULT_NAME, SpaceNumber::DEFAULT), advance.into(), Caller::default()).await? {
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
