//! Finds sessions. One that was created without a lock lives in the home, and moves to a partition with its first lock.
//!
//! ```text
//!  the home binds it to a value ─► the partition adopts it ─► the home forgets it
//! ```
//! A late adoption must not bring back a session that has ended. So it has a request id, which makes it happen at most once, and
//! which is cancelled in all partitions before anybody is told that the session is over.

use futures_util::future::try_join_all;
use willow_core::{
    Command, Outcome, ReadOperation as _, Refusal, RequestId,
    command::CancelRequest,
    locker::{self, GetSession, SessionId},
    partition::{
        BoundSession, HomeCommand, Locate, Location, PartitionCommand, PartitionError, PartitionMap, PartitionOutcome,
        ValueHash,
    },
};
use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::router::{Call, Executed, Result, Router, all, owner, unexpected, whole};
use crate::{ProposeError, write::receipt::Receipt};

fn adoption_of(session: SessionId) -> Result<RequestId> {
    RequestId::new(&format!("adopt session {:x}", session.0)).ok_or_else(unexpected)
}

impl Router {
    /// Sends a command to wherever its session is.
    pub(super) async fn in_session(
        &self,
        map: &PartitionMap,
        call: &Call,
        session: SessionId,
        command: Command,
    ) -> Executed {
        if let Some(hash) = self.locate_session(map, session, None, call.request).await? {
            return self.send(owner(map, hash), call, command).await;
        }
        let executed = self.send(self.at_home(), call, command).await;
        // It may have been bound since, and have expired in the home before its adoption.
        if matches!(executed, Err(ProposeError::Refused(Refusal::Lock(_))))
            && Box::pin(self.locate_session(map, session, None, None)).await?.is_some()
        {
            return Err(PartitionError::StaleMap.into());
        }
        executed
    }

    /// Answers the retry of the request that has started a session which has left the home.
    pub(super) async fn repeat_start(&self, session: SessionId) -> Executed {
        let started = GetSession::reply(self.answer(&GetSession { session }.into()).await?).ok_or_else(unexpected)?;
        let started = started.ok_or(ProposeError::Refused(Refusal::Lock(locker::Error::SessionExpired)))?;
        Ok((locker::Outcome::Session(started).into(), Receipt::default()))
    }

    /// The error for a request that the home has replayed. A session that has left it since had no lock then, but may still live.
    pub(super) async fn corrected_replay(&self, command: &Command, error: ProposeError) -> ProposeError {
        let is_expired = matches!(error, ProposeError::Refused(Refusal::Lock(locker::Error::SessionExpired)));
        match command {
            Command::Lock(locker::Command::Acquire(locker::Acquire { session: Some(session), locks, .. }))
                if is_expired =>
            {
                let not_held =
                    |lock: &locker::LockRequest| locker::Error::NotHeld { lock: locker::id(&lock.key_values) };
                let error = locks.first().map_or(error, |lock| Refusal::from(not_held(lock)).into());
                Box::pin(self.repeat_start(*session)).await.err().unwrap_or(error)
            }
            _ => error,
        }
    }

    /// Cancels the request that has started a session which has left the home. Returns whether this has ended the session.
    pub(super) async fn cancel_start(
        &self,
        map: &PartitionMap,
        call: &Call,
        cancel: &CancelRequest,
        session: SessionId,
    ) -> Result<bool> {
        let Some(hash) = self.locate_session(map, session, None, None).await? else { return Ok(false) };
        let cancel = Command::from(CancelRequest { session: Some(session), ..cancel.clone() });
        let is_undone =
            self.send(owner(map, hash), call, cancel.clone()).await?.0 == Outcome::Cancelled { undone: true };
        if is_undone {
            // This only changes the refusal that a retry gets.
            let _noted = self.send(self.at_home(), call, cancel).await;
        }
        Ok(is_undone)
    }

    /// The value of a session. If it has none, it gets `wanted`. `None` if it is still in the home, or has ended.
    pub(super) async fn locate_session(
        &self,
        map: &PartitionMap,
        session: SessionId,
        wanted: Option<ValueHash>,
        request: Option<RequestId>,
    ) -> Result<Option<ValueHash>> {
        let id = Id::from_u128(session.0);
        if let Some(hash) = ValueHash::in_session(session.0).or_else(|| self.state.located.lock().get(&id).copied()) {
            return Ok(Some(hash));
        }
        // The home comes first, because sessions move from there to a partition.
        let locate = Locate { id: Some(id), queue: None, request };
        let adopted = async { self.ask_all(map, id, locate).await.ok().flatten().map(Location::Value) };
        match (self.ask_home_or(Box::pin(self.read(self.at_home(), locate)), Box::pin(adopted)).await?, wanted) {
            (Location::Value(hash) | Location::Recorded(hash), _) => Ok(Some(hash)),
            (Location::Bound(hash), _) | (Location::Here, Some(hash)) => {
                Box::pin(self.bind(map, session, hash)).await.map(Some)
            }
            (Location::Here, None) => Ok(None),
            (Location::Unknown, _) => Box::pin(self.find_adopted(map, session, locate)).await,
        }
    }

    async fn find_adopted(&self, map: &PartitionMap, session: SessionId, locate: Locate) -> Result<Option<ValueHash>> {
        let id = Id::from_u128(session.0);
        let found = self.ask_all(map, id, locate).await?;
        if found.is_some() || self.is_stale {
            return Ok(found);
        }
        let (cancel, call) = (CancelRequest::of(adoption_of(session)?), Call::default());
        try_join_all(all(map).into_iter().map(|partition| self.send(whole(partition), &call, cancel.clone().into())))
            .await?;
        self.ask_all(map, id, locate).await
    }

    async fn bind(&self, map: &PartitionMap, session: SessionId, hash: ValueHash) -> Result<ValueHash> {
        let bound = match self.order(self.home, HomeCommand::BindSession(session, hash)).await {
            Ok(Outcome::Partition(PartitionOutcome::Session(bound))) => bound,
            // Another request may just have moved it.
            Err(ProposeError::Refused(Refusal::Lock(_))) => return Err(PartitionError::StaleMap.into()),
            other => return Err(other.err().unwrap_or_else(unexpected)),
        };
        let hash = bound.hash;
        self.adopt(map, session, bound).await?;
        self.order(self.home, HomeCommand::ForgetSession(session, hash)).await?;
        Ok(hash)
    }

    pub(super) async fn adopt(&self, map: &PartitionMap, session: SessionId, bound: BoundSession) -> Result<()> {
        let once = Some(adoption_of(session)?).filter(|_| !bugs::is_on(Bug::EndedSessionReturns));
        let call = Call::default().with_request(once);
        match self.send(owner(map, bound.hash), &call, PartitionCommand::AdoptSession(bound).into()).await {
            // Another request was first, or the session has ended. The partition says which.
            Ok(_) | Err(ProposeError::Refused(Refusal::RequestIdReused | Refusal::WaitCancelled)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
