//! Sends the appends of a leader to one member, one after the other, except that entries do not wait behind a commit notice.
//!
//! After each commit, the library sends an append without entries. On a slow link, the next write would wait for the answer to it,
//! and take two round trips instead of one. Such an append changes no log, and the next one says the same, so it can be abandoned.

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use openraft::AsyncRuntime;
use openraft::errors::RPCError;
use openraft::network::{RPCOption, RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};

use super::MemberConnection;
use crate::raft::types::TypeConfig;

/// With a shorter round trip, in ms, it is cheaper to wait for the answer than to cancel the call.
const DISTANT_MS: u64 = 5;

pub(super) type Answer<R> = Result<StreamAppendResult<TypeConfig<R>>, RPCError<TypeConfig<R>>>;

/// The answers of the member. They end with the first one that does not accept a whole append.
pub(super) fn answers<R, S>(member: &mut MemberConnection, appends: S, option: RPCOption) -> BoxStream<'_, Answer<R>>
where
    R: AsyncRuntime,
    S: Stream<Item = AppendEntriesRequest<TypeConfig<R>>> + Send + Unpin + 'static,
{
    Box::pin(stream::unfold(Some((member, appends.fuse(), option)), async |state| {
        let (member, mut appends, option) = state?;
        let mut append = appends.next().await?;
        loop {
            let previous = append.prev_log_id;
            let last = append.entries.last().map(|entry| entry.log_id).or(previous);
            let may_abandon = append.entries.is_empty() && member.round_trip_ms() >= DISTANT_MS;
            let answer = tokio::select! {
                biased;
                answer = member.append_entries(append, option.clone()) => answer,
                Some(next) = appends.next(), if may_abandon => {
                    append = next;
                    continue;
                }
            };
            let answer = answer.map(|answer| answer.into_stream_result(previous, last));
            let is_whole = matches!(&answer, Ok(Ok(matching)) if *matching == last);
            return Some((answer, is_whole.then_some((member, appends, option))));
        }
    }))
}
