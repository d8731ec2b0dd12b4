//! Proposes for a caller who may see only some of the resources, and whose grants may change between two attempts or during a wait.

use std::{future::pending, sync::Arc};

use willow_core::{
    Operation, Outcome, Refusal,
    command::{
        request::Fingerprint,
        targets::{HiddenTargets, Target},
    },
    limiter::{self, Selector},
    queue,
};

use super::{InSpace, Proposal, erased::ErasedOperation};
use crate::{
    auth::{Principal, QueueScope},
    backend::BoxFuture,
    caller::{Caller, Receipts},
    convert::refusal,
    reply::Failure,
    visibility::Restrict,
};

impl InSpace {
    pub(super) fn propose_restricted<'a>(
        &'a self,
        mut operation: Box<dyn ErasedOperation + 'a>,
        caller: Caller,
    ) -> BoxFuture<'a, Proposal> {
        Box::pin(async move {
            let caller = Caller { overlap: caller.overlap.at_most_in_turn(), ..caller };
            caller.turn.wait().await;
            let sent = caller.request_id.map(|_| operation.to_command());
            let as_sent = sent.as_ref().and_then(|sent| Fingerprint::as_sent(sent, caller.request_id));
            let filter_as_sent = sent.and_then(|sent| Some(Arc::new(sent.dequeue()?.query.filter.clone())));
            operation.restrict(&self.visibility().await?)?;
            let mut command = operation.into_command();
            let hidden = self.hidden_among(command.targets()).await?;
            let queue = command.dequeue().map(|dequeue| dequeue.queue.clone());
            let scope = queue.as_ref().filter(|_| command.may_wait()).and_then(|queue| self.queue_scope(queue));
            let caller = Caller {
                hidden: HiddenTargets::new(&hidden),
                as_sent,
                filter_as_sent,
                takes_from: scope.clone(),
                ..caller
            };
            let (receipts, own) = (caller.receipts.clone(), queue.as_ref().map(|_| Receipts::default()));
            let caller = Caller { receipts: own.clone().unwrap_or_else(|| receipts.clone()), ..caller };
            let proposed = tokio::select! {
                biased;
                proposed = self.propose_command(command, caller) => proposed,
                // The retry waits at the same position, with the new scope.
                () = self.scope_widens(scope) => {
                    Err(refusal::problem(Refusal::RightsChanged).into())
                }
            };
            let mut outcome = match proposed {
                Ok(outcome) => outcome,
                Err(failure) => return Err(self.without_hidden(failure, &hidden).await?),
            };
            self.check_replayed_rule(&outcome, &hidden)?;
            // Without its receipt, a delivery is taken back, unless an earlier attempt has received it.
            if let Some((queue, own)) = queue.zip(own)
                && !self.hide_items(&mut outcome, &queue)
            {
                own.take().into_iter().for_each(|receipt| receipts.add(receipt));
            }
            Ok(outcome)
        })
    }

    /// Refuses an operation that its caller may not send, without proposing it.
    pub(crate) async fn authorize<O: Operation + Restrict>(&self, mut operation: O) -> Result<(), Failure> {
        if !self.scope.is_all() {
            operation.restrict(&self.visibility().await?)?;
        }
        self.principal.check_reserved_keys(&operation.into(), self.space_name())
    }

    fn queue_scope(&self, queue: &Selector) -> Option<Arc<QueueScope>> {
        let Principal::Identity(identity, _) = &self.principal else { return None };
        let (identity, space, queue) = (Arc::clone(identity), self.space_name().into(), queue.clone());
        Some(Arc::new(QueueScope { identity, space, queue }))
    }

    /// Returns when the caller may take more items than it could when its request began.
    async fn scope_widens(&self, scope: Option<Arc<QueueScope>>) {
        let Some(scope) = scope else { return pending().await };
        self.backend.node().await_directory(|directory| scope.is_widened(directory)).await;
    }

    /// A replay shows a rule or an override as it is now. The rule may have left the scope, or another one may have taken its name.
    fn check_replayed_rule(&self, outcome: &Outcome, hidden: &[Target]) -> Result<(), Failure> {
        let as_if_deleted = match outcome {
            Outcome::Limit(limiter::Outcome::Rule(rule)) if !self.scope.contains(&rule.key_values) => {
                limiter::Error::NoSuchRule
            }
            Outcome::Limit(limiter::Outcome::Override(_)) if !hidden.is_empty() => limiter::Error::NoSuchOverride,
            _ => return Ok(()),
        };
        Err(refusal::problem(as_if_deleted.into()).into())
    }

    /// Removes the items of a replayed response that the caller has lost the right to. Returns whether those were all.
    fn hide_items(&self, outcome: &mut Outcome, queue: &Selector) -> bool {
        let Outcome::Queue(
            queue::Outcome::Dequeued(items) | queue::Outcome::Settled(queue::SettleReply { next: items, .. }),
        ) = outcome
        else {
            return false;
        };
        let (scope, had_items) = (self.scope.of_queue(queue), !items.is_empty());
        items.retain(|item| scope.contains(&item.key_values));
        had_items && items.is_empty()
    }
}
