//! Brings a command to the leader, from whichever node received it.
//!
//! ```text
//!  propose ─► this node leads? ──yes──► batcher ► log ► apply ► answer
//!     ▲         │ no                       leadership lost: the outcome is unknown
//!     │         └──► one call to the leader, until the answer ── connection lost ─┐
//!     └── it had no effect, or can be retried: again, at the next leader ◄────────┘
//! ```
//! If the leader fails, the node that has the client's connection tries again. So clients notice only a pause. If a
//! command may have had an effect, it is retried only if it has a request id or is idempotent.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use willow_core::command::CallerGone;
use willow_core::{CallId, Command, Envelope, LogVersion, Outcome, PartOf, Refusal, Request, RequestId, SpaceNumber};
use willow_model::bugs::{self, Bug};

use super::destination::Destination;
use super::leader::{LEADER_TIMEOUT_MS, Leader};
use crate::group::Group;
use crate::group::background::propose_batch;
use crate::net::peers::CallError;
use crate::net::transport::Lane;
use crate::net::wire::{self, Call, Refused};
use crate::runtime::tasks::{Tasks, timeout};
use crate::write::caller::Caller;
use crate::write::command_answer::{AnswerSender, CommandAnswer};
use crate::write::encoded_command::EncodedCommand;
use crate::write::pending_outcome::{PendingOutcome, Proposed};
use crate::write::proposer::ClaimedBatch;
use crate::write::receipt::{CallerGoneReporter, GoneCaller, WaitState};
use crate::write::waiting_callers::WaitHandle;
use crate::{GroupId, ProposeError, Receipt, Unavailable};

/// The pause after a failed attempt if a leader was known, in ms.
const RETRY_PAUSE_MS: u64 = 50;

/// The result of one attempt to execute a command.
enum Attempt {
    /// The caller gets this.
    Final(Result<Outcome, ProposeError>),
    /// The command can be tried again: it had no effect, or it can safely be retried.
    Retry(ProposeError),
}

/// The command of a caller, before it is sent.
struct NewCommand {
    encoded: EncodedCommand,
    /// Whether the command may be executed twice: it has a request id or is idempotent.
    is_retryable: bool,
    may_wait: bool,
}

impl NewCommand {
    fn new(
        entropy: u128,
        version: LogVersion,
        space: SpaceNumber,
        command: Command,
        (request_id, part_of): (Option<RequestId>, Option<PartOf>),
    ) -> Result<Self, ProposeError> {
        let may_wait = command.may_wait();
        let call = CallId::first(entropy);
        // A command that may grant something always gets a request. Nodes need it to retry the command, and to report
        // that the caller is gone. A change of a rule needs it to find its wait again if its space moves meanwhile.
        let may_outlast_move = may_wait && command.is_definition() && !bugs::is_on(Bug::LongChangeRunsTwice);
        let unnamed =
            (command.may_grant() || may_outlast_move).then(|| Request::unnamed(entropy, call, command.identity()));
        let named = |id| Request { part_of, ..Request::new(id, &command, call) }.in_version(version);
        let request = request_id.map(named).or(unnamed);
        let is_retryable = request.is_some() || command.is_idempotent();
        let encoded = EncodedCommand::new(Envelope { space, request_id: request, entropy, command }, version)?;
        Ok(Self { encoded, is_retryable, may_wait })
    }

    /// Stands for the caller. For a command that cannot grant anything, it does nothing.
    fn receipt(
        command: &EncodedCommand,
        gone_call: impl FnOnce(CallId) -> CallId,
        is_gone_for_good: bool,
        reporter: impl FnOnce() -> Arc<dyn CallerGoneReporter>,
    ) -> Receipt {
        let Some(Request { id, call, .. }) = command.granting_request() else { return Receipt::default() };
        let is_deferrable = command.is_deferrable();
        let gone = CallerGone { request: id, call: gone_call(call), for_good: is_gone_for_good };
        Receipt::new(GoneCaller { space: command.envelope.space, gone, is_deferrable }, reporter())
    }
}

/// A command that is sent to one leader after the other, until an attempt is final.
struct RoutedCommand {
    to: Destination,
    /// The encoded command.
    envelope: Bytes,
    /// Whether the command may be executed twice: it has a request id or is idempotent.
    is_retryable: bool,
    /// The group that has the space now, after the last one has refused the command.
    moved_to: Option<GroupId>,
    /// Whether there was an attempt before.
    was_attempted: bool,
    receipt: Receipt,
    caller: Caller,
    state: Arc<WaitState>,
}

fn done((outcome, receipt): (Outcome, Receipt)) -> Proposed {
    Proposed::Done(outcome, receipt)
}

impl Group {
    /// Proposes a command for the machine itself, or for the space `default`.
    pub(crate) async fn propose(
        self: &Arc<Self>,
        command: Command,
        request_id: Option<RequestId>,
        caller: Caller,
    ) -> Result<Proposed, ProposeError> {
        self.propose_in(SpaceNumber::DEFAULT, command, request_id, caller).await
    }

    /// See [`crate::Node::propose_in`].
    pub(crate) fn propose_in(
        self: &Arc<Self>,
        space: SpaceNumber,
        command: Command,
        request_id: Option<RequestId>,
        caller: Caller,
    ) -> BoxFuture<'_, Result<Proposed, ProposeError>> {
        // Only the space `default` never moves to another group, but its queues can.
        let stays = self.peers.is_single_node()
            && space == SpaceNumber::DEFAULT
            && !matches!(command.itself(), Command::Queue(_));
        // The command is encoded before there is a future, so that the future needs no memory for it.
        let (request, caller) = ((request_id, caller.part_of), caller.in_part(None));
        let new = |command| NewCommand::new(self.entropy.draw(), self.version(), space, command, request);
        match self.readable(command).and_then(new) {
            Ok(command) if stays => {
                Box::pin(self.propose_alone(command.encoded, request_id.is_none_or(|id| id.is_unnamed()), caller))
            }
            Ok(command) => {
                Box::pin(self.propose_anywhere(command, request_id.is_none_or(|id| id.is_unnamed()), caller))
            }
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    /// Proposes a command for which there is no other node or group.
    async fn propose_alone(
        &self,
        encoded: EncodedCommand,
        is_unnamed: bool,
        caller: Caller,
    ) -> Result<Proposed, ProposeError> {
        let receipt = self.receipt(&encoded, CallId::whole, is_unnamed);
        match self.propose_here(encoded, caller).await {
            Ok(CommandAnswer::Done(outcome)) => Ok(Proposed::Done(outcome, receipt)),
            Ok(CommandAnswer::Waiting(wait)) => {
                let state = Arc::default();
                let receipt = receipt.with_state(&state);
                let outcome = async move { receipt.attach(wait.await) };
                Ok(Proposed::Waiting(PendingOutcome::new(outcome, Arc::clone(&self.tasks), state)))
            }
            Err(error) => receipt.attach(Err(error)).map(done),
        }
    }

    /// Proposes a command here if this node leads, and otherwise sends it on.
    async fn propose_anywhere(
        self: &Arc<Self>,
        NewCommand { encoded, is_retryable, may_wait }: NewCommand,
        is_unnamed: bool,
        caller: Caller,
    ) -> Result<Proposed, ProposeError> {
        // The copy of a wait must be pending at once, so that it learns why it is dropped.
        let is_direct = self.leader.is_this_node() && !encoded.is_copy_of_wait();
        let (envelope, to) = (encoded.bytes().clone(), Destination::Here(Arc::clone(self)));
        let receipt = NewCommand::receipt(&encoded, CallId::whole, is_unnamed, || to.reporter_of(&encoded));
        let (was_attempted, state) = (is_direct, Arc::default());
        let receipt = receipt.with_state(&state);
        let mut command =
            RoutedCommand { to, envelope, is_retryable, moved_to: None, was_attempted, receipt, caller, state };
        if is_direct {
            match self.propose_here(encoded, caller).await {
                Ok(CommandAnswer::Done(outcome)) => return Ok(Proposed::Done(outcome, command.receipt)),
                Ok(CommandAnswer::Waiting(wait)) => {
                    let state = Arc::clone(&command.state);
                    let outcome = command.finish_wait(wait);
                    return Ok(Proposed::Waiting(PendingOutcome::new(outcome, Arc::clone(&self.tasks), state)));
                }
                Err(error) => {
                    if let Attempt::Final(outcome) = command.check(Err(error)) {
                        return command.receipt.attach(outcome).map(done);
                    }
                }
            }
        }
        Box::pin(command.send(may_wait)).await
    }

    /// See [`NewCommand::receipt`].
    fn receipt(
        &self,
        command: &EncodedCommand,
        gone_call: impl FnOnce(CallId) -> CallId,
        is_gone_for_good: bool,
    ) -> Receipt {
        NewCommand::receipt(command, gone_call, is_gone_for_good, || Arc::clone(&self.proposer) as _)
    }

    /// Proposes a command to the log. This fails if this node is not the leader.
    pub(super) async fn propose_here(
        &self,
        encoded: EncodedCommand,
        caller: Caller,
    ) -> Result<CommandAnswer, ProposeError> {
        let (sender, answer) = oneshot::channel();
        let ends_copy = bugs::is_on(Bug::CutRetryEndsCopy) && encoded.is_copy_of_wait();
        let receipt = self.receipt(&encoded, |call| call, ends_copy);
        if let Some(claimed) = self.proposer.push(caller, encoded, AnswerSender::new(sender, receipt)) {
            self.propose_on_this_thread(claimed);
        }
        let answer = if self.peers.is_single_node() {
            answer.await
        } else {
            // Without a majority, nothing is committed, and it may take long until the leader notices.
            let limit = Duration::from_millis(LEADER_TIMEOUT_MS);
            let in_time = timeout(self.tasks.as_ref(), limit, answer).await;
            in_time.ok_or(ProposeError::NoQuorum { limit_ms: LEADER_TIMEOUT_MS })?
        };
        let answer = answer
            .unwrap_or_else(|_dropped| Err(ProposeError::OutcomeUnknown { reason: "the node stopped".to_owned() }));
        if matches!(answer, Err(ProposeError::Overloaded { .. })) {
            self.replica.stats.overloaded.fetch_add(1, Ordering::Relaxed);
        }
        answer
    }

    /// This has a task of its own, because others wait for the batch. The caller's future may not be polled for long, for example if
    /// its client does not read earlier answers.
    fn propose_on_this_thread(&self, claimed: ClaimedBatch) {
        let (proposer, consensus, log) =
            (Arc::clone(&self.proposer), Arc::clone(&self.consensus), Arc::clone(&self.log));
        drop(self.tasks.spawn(Box::pin(async move {
            if let Some(batch) = claimed.take(|bytes| log.capacity(bytes)).await {
                // If consensus has stopped, the callers of the batch get an error.
                let _stopped = propose_batch(&proposer, consensus.as_ref(), batch).await;
            }
        })));
    }

    /// Like [`Group::propose_here`], but also waits until a waiting command has its final outcome.
    pub(crate) async fn propose_here_and_wait(
        &self,
        encoded: EncodedCommand,
        caller: Caller,
    ) -> Result<Outcome, ProposeError> {
        if !self.has_version(LogVersion::NEWEST) {
            Box::pin(self.raise_version_for(&encoded)).await?;
        }
        match self.propose_here(encoded, caller).await? {
            CommandAnswer::Done(outcome) => Ok(outcome),
            CommandAnswer::Waiting(wait) => wait.await,
        }
    }

    /// Answers another node that has forwarded a command. If the command waits, this answers at the end of the wait.
    pub(crate) async fn answer_propose(&self, envelope: Bytes, caller: Caller) -> wire::Answer {
        let encoded = match EncodedCommand::from_bytes(envelope) {
            Ok(encoded) => encoded,
            Err(error) => return wire::Answer::Proposed(Err(error)),
        };
        // The other node reports when its caller is gone. If that node fails itself, this receipt is dropped.
        let receipt = self.receipt(&encoded, |call| call, false);
        let outcome = self.propose_here_and_wait(encoded, caller).await;
        receipt.received();
        wire::Answer::Proposed(match outcome {
            Ok(outcome) => Ok(Ok(outcome)),
            Err(ProposeError::Refused(refusal)) => Ok(Err(refusal)),
            Err(ProposeError::NotLeader { .. }) => {
                Err(ProposeError::NotLeader { leader: self.leader.get().other_node() })
            }
            Err(error) => Err(error),
        })
    }

    /// Waits until another leader than `last` is known. If one was known, this waits only for a moment.
    pub(crate) async fn pause_before_retry(&self, last: Leader) {
        let pause_ms = if last == Leader::Unknown { LEADER_TIMEOUT_MS } else { RETRY_PAUSE_MS };
        let limit = Duration::from_millis(pause_ms);
        // A node that returns to a group which has moved never hears of its leader. It leaves, and other nodes serve its callers.
        let has_left = self.health.wait_for(|_| self.elsewhere.get().is_some());
        tokio::select! {
            biased;
            _changed = timeout(self.tasks.as_ref(), limit, self.leader.changed_from(last)) => {}
            () = has_left => {}
        }
    }
}

impl Destination {
    /// Sends a command of a caller to the group. See [`crate::Node::propose_in`].
    pub(crate) async fn propose_in(
        self,
        space: SpaceNumber,
        command: Command,
        request_id: Option<RequestId>,
        caller: Caller,
    ) -> Result<Proposed, ProposeError> {
        let group = match &self {
            Self::Here(group) => {
                // A lone node tries a command only once. So the group, which may have just been opened, must be ready.
                if group.peers.is_single_node() && group.leader.get() == Leader::Unknown {
                    group.pause_before_retry(Leader::Unknown).await;
                    if group.leader.get() == Leader::Unknown {
                        return Err(ProposeError::Unavailable(Unavailable::NoLeader));
                    }
                }
                return group.propose_in(space, command, request_id, caller).await;
            }
            Self::Elsewhere(group) => Arc::clone(group),
        };
        let command = group.readable(command)?;
        let NewCommand { encoded, is_retryable, may_wait } =
            NewCommand::new(self.entropy().draw(), group.version(), space, command, (request_id, caller.part_of))?;
        let reporter = || self.reporter_of(&encoded);
        let receipt =
            NewCommand::receipt(&encoded, CallId::whole, request_id.is_none_or(|id| id.is_unnamed()), reporter);
        let envelope = encoded.bytes().clone();
        let (moved_to, was_attempted, state) = (None, false, Arc::default());
        let receipt = receipt.with_state(&state);
        let command =
            RoutedCommand { to: self, envelope, is_retryable, moved_to, was_attempted, receipt, caller, state };
        command.send(may_wait).await
    }
}

impl RoutedCommand {
    /// Executes the command. If it may wait, this returns at once.
    async fn send(self, may_wait: bool) -> Result<Proposed, ProposeError> {
        if may_wait {
            let (tasks, state) = (self.to.tasks(), Arc::clone(&self.state));
            return Ok(Proposed::Waiting(PendingOutcome::new(self.execute(), tasks, state)));
        }
        let (outcome, receipt) = self.execute().await?;
        Ok(Proposed::Done(outcome, receipt))
    }

    /// Waits for the end of a wait at this node. If the leadership moves meanwhile, the next leader is asked.
    async fn finish_wait(mut self, wait: WaitHandle) -> Result<(Outcome, Receipt), ProposeError> {
        match self.check(wait.await) {
            Attempt::Final(outcome) => self.receipt.attach(outcome),
            Attempt::Retry(_) => self.execute().await,
        }
    }

    /// Tries one leader after the other, until an attempt is final or no leader was found in time.
    async fn execute(mut self) -> Result<(Outcome, Receipt), ProposeError> {
        let mut deadline_ms = self.to.clock().monotonic_ms().saturating_add(LEADER_TIMEOUT_MS);
        loop {
            if self.state.is_left.load(Ordering::Relaxed) {
                let reason = "the caller repeats the request".to_owned();
                return self.receipt.attach(Err(ProposeError::OutcomeUnknown { reason }));
            }
            if let Some(group) = self.moved_to.take() {
                match self.to.find(group).await {
                    Ok(group) => {
                        self.receipt.set_reporter(group.reporter());
                        self.to = group;
                    }
                    Err(error) => return self.receipt.attach(Err(error)),
                }
            }
            if self.to.is_removed() {
                self.moved_to = self.to.successor_for(&self.envelope);
                if self.moved_to.is_some() {
                    continue;
                }
                return self.receipt.attach(Err(ProposeError::Refused(Refusal::NoSuchSpace)));
            }
            let (leader, started_ms) = (self.to.leader(), self.to.clock().monotonic_ms());
            let error = match self.try_leader(leader).await {
                Attempt::Final(outcome) => return self.receipt.attach(outcome),
                Attempt::Retry(error) => error,
            };
            let now_ms = self.to.clock().monotonic_ms();
            // A long attempt means that a leader had the command, and that it waited there. So the time starts again.
            if now_ms.saturating_sub(started_ms) > LEADER_TIMEOUT_MS {
                deadline_ms = now_ms.saturating_add(LEADER_TIMEOUT_MS);
            }
            if now_ms >= deadline_ms || self.to.is_stopping() {
                return self.receipt.attach(Err(match error {
                    // In all this time, no other node led either.
                    ProposeError::NotLeader { .. } => ProposeError::Unavailable(Unavailable::NoLeader),
                    error => error,
                }));
            }
            if self.moved_to.is_none() {
                self.to.pause_before_retry(leader, &error).await;
            }
        }
    }

    async fn try_leader(&mut self, leader: Leader) -> Attempt {
        if leader != Leader::Unknown && std::mem::replace(&mut self.was_attempted, true) {
            // A report that the caller of the last attempt is gone must not end this attempt.
            match EncodedCommand::from_bytes(self.envelope.clone()).and_then(EncodedCommand::next_attempt) {
                Ok(next) => self.envelope = next.bytes().clone(),
                Err(error) => return Attempt::Final(Err(error)),
            }
        }
        match leader {
            Leader::ThisNode => {
                let outcome = match EncodedCommand::from_bytes(self.envelope.clone()) {
                    Ok(encoded) => self.to.propose_here(encoded, self.caller).await,
                    Err(error) => Err(error),
                };
                self.check(outcome)
            }
            Leader::OtherNode(node) => {
                let call = Call::Propose { envelope: self.envelope.clone(), connection: self.caller.connection };
                let answer = self.to.peers().call(node, self.to.id(), Lane::Client, call).await;
                self.check_answer(answer)
            }
            Leader::Unknown if self.to.peers().is_removed() => {
                Attempt::Final(Err(ProposeError::Unavailable(Unavailable::Removed)))
            }
            Leader::Unknown => Attempt::Retry(ProposeError::Unavailable(Unavailable::NoLeader)),
        }
    }

    /// Decides what follows from the answer of another node.
    fn check_answer(&mut self, answer: Result<wire::Answer, CallError>) -> Attempt {
        match answer {
            Ok(wire::Answer::Proposed(Ok(reply))) => self.check(reply.map_err(ProposeError::Refused)),
            // A leader that stops has cancelled the command, or keeps its position for the next attempt.
            Ok(wire::Answer::Proposed(Err(error @ ProposeError::ShuttingDown))) => {
                self.receipt.set_may_have_effect();
                Attempt::Retry(error)
            }
            Ok(wire::Answer::Proposed(Err(error))) => self.check(Err(error)),
            Ok(_) => self.check_unknown("the leader sent the answer to another call"),
            Err(CallError::Refused(Refused::Removed)) => {
                Attempt::Final(Err(ProposeError::Unavailable(Unavailable::Removed)))
            }
            Err(error) if error.had_no_effect() => Attempt::Retry(ProposeError::NotLeader { leader: None }),
            Err(error) => self.check_unknown(&error.to_string()),
        }
    }

    fn check_unknown(&mut self, reason: &str) -> Attempt {
        self.check(Err(ProposeError::OutcomeUnknown { reason: reason.to_owned() }))
    }

    /// Decides whether the command is tried again after this outcome.
    fn check(&mut self, outcome: Result<Outcome, ProposeError>) -> Attempt {
        if outcome.as_ref().is_err_and(|error| !error.had_no_effect()) {
            self.receipt.set_may_have_effect();
        }
        match outcome {
            Err(error @ ProposeError::Refused(Refusal::SpaceMoved { group })) => {
                self.moved_to = Some(GroupId(group));
                Attempt::Retry(error)
            }
            Err(error @ ProposeError::Refused(Refusal::QueueMoved { space })) => {
                match EncodedCommand::from_bytes(self.envelope.clone()).and_then(|encoded| encoded.in_space(space)) {
                    Ok(encoded) => self.envelope = encoded.bytes().clone(),
                    Err(error) => return Attempt::Final(Err(error)),
                }
                self.receipt.set_space(space);
                self.moved_to = Some(self.to.group_of_new_space(space));
                Attempt::Retry(error)
            }
            // There is no other node to ask.
            outcome if self.to.peers().is_single_node() => Attempt::Final(outcome),
            Err(error @ ProposeError::Unavailable(Unavailable::DiskFull)) if self.to.is_full() => {
                Attempt::Final(Err(error))
            }
            // A leader that cannot write hands over the leadership.
            Err(error @ (ProposeError::NotLeader { .. } | ProposeError::Unavailable(_))) => Attempt::Retry(error),
            Err(error @ ProposeError::OutcomeUnknown { .. }) if self.is_retryable || bugs::is_on(Bug::UnsafeRetry) => {
                Attempt::Retry(error)
            }
            outcome => Attempt::Final(outcome),
        }
    }
}

impl PendingOutcome {
    fn new(
        outcome: impl Future<Output = Result<(Outcome, Receipt), ProposeError>> + Send + 'static,
        tasks: Arc<dyn Tasks>,
        state: Arc<WaitState>,
    ) -> Self {
        Self { outcome: Box::pin(outcome), tasks, state }
    }
}
