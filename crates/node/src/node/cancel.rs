//! Cancels a request in a space and in its isolated queues.

use futures_util::future::join_all;
use willow_core::{Command, Machine, Operation as _, Outcome, Refusal, SpaceNumber, command::CancelRequest};

use super::Inner;
use crate::{
    ProposeError,
    write::{caller::Caller, pending_outcome::Proposed, receipt::Receipt},
};

impl Inner {
    /// Cancels a request that may have been about one of the queues that have moved from this space.
    ///
    /// The old space comes first: a queue that leaves it later takes the note of the cancelled request along. Those that have
    /// left before are in the catalogue by then, but maybe not yet in the catalogue of this node. If the old space or the catalogue is
    /// down, the queues that this node knows of are still told, because they go on serving the request.
    pub(super) async fn cancel_everywhere(
        &self,
        space: SpaceNumber,
        cancel: Command,
        caller: Caller,
    ) -> Result<Proposed, ProposeError> {
        // Also those that are just moving.
        let of_queues = |machine: &Machine| {
            let list = machine.space_list().iter();
            let made = list.filter(|record| record.queue_from() == Some(space));
            made.map(|record| record.space).collect::<Vec<_>>()
        };
        // Once a space may have been told, no error may say that nothing was done.
        let incomplete = |error: &dyn std::fmt::Display| ProposeError::OutcomeUnknown {
            reason: format!("the request may still be active in a part of this space: {error}"),
        };
        let (mut undone, listed) = match self.cancel_in(space, &cancel, caller).await {
            Ok(undone) => (undone, self.catalogue.read(of_queues).await.map_err(|error| incomplete(&error))),
            Err(error @ ProposeError::Refused(_)) => return Err(error),
            Err(error) if self.catalogue.read_stale(of_queues).await.is_empty() => return Err(error),
            Err(error) => (false, Err(incomplete(&error))),
        };
        let queues = match &listed {
            Ok(queues) => queues.clone(),
            Err(_) => self.catalogue.read_stale(of_queues).await,
        };
        for answer in join_all(queues.iter().map(|space| self.cancel_in(*space, &cancel, caller))).await {
            undone |= match answer {
                // The queue has not left yet, or was deleted.
                Err(ProposeError::Refused(Refusal::NoSuchSpace)) => false,
                answer => answer.map_err(|error| incomplete(&error))?,
            };
        }
        listed.map(|_| Proposed::Done(Outcome::Cancelled { undone }, Receipt::default()))
    }

    /// Returns whether there was something to end or undo.
    async fn cancel_in(&self, space: SpaceNumber, cancel: &Command, caller: Caller) -> Result<bool, ProposeError> {
        let group = self.space_destination(self.group_of(space)).await?;
        let proposed = group.propose_in(space, cancel.clone(), None, caller).await?;
        Ok(CancelRequest::reply(proposed.outcome().await?).unwrap_or(false))
    }
}
