//! Collects commands into batches. Each batch becomes one entry of the log.
//!
//! While one batch is being written, the next one is collected. If too many commands wait, the callers that have sent the
//! most are refused.

use std::collections::VecDeque;
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use bytes::Bytes;
use willow_core::{Batch, Command, Envelope, LogVersion};
use willow_storage::log::Capacity;

use super::caller::Caller;
use super::command_answer::AnswerSender;
use super::deferral::Deferral;
use super::encoded_command::{self, EncodedCommand};
use super::fair_queue::FairQueue;
use super::pending_batch::Proposal;
use super::receipt::GoneCaller;
use crate::record::{self, RecordError};
use crate::{Config, ProposeError, Unavailable};

/// The shortest time after which a refused caller is told to retry.
const RETRY_AFTER_MIN: Duration = Duration::from_millis(20);
/// The longest time after which a refused caller is told to retry.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(2);

/// The most work that joins a claimed batch. While it is written and applied, its thread serves no connection.
const CLAIMED_WORK: usize = 64;

/// See the fields of the same names in [`Config`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchLimits {
    batch_commands: usize,
    batch_work: usize,
    batches_in_flight: usize,
    early_batch_work: usize,
    queue_commands: usize,
    queue_bytes: usize,
}

impl From<&Config> for BatchLimits {
    fn from(config: &Config) -> Self {
        Self {
            batch_commands: config.batch_commands,
            batch_work: config.batch_work,
            batches_in_flight: config.batches_in_flight,
            early_batch_work: config.early_batch_work,
            queue_commands: config.queue_commands,
            queue_bytes: config.queue_bytes,
        }
    }
}

/// A batch before it gets its time.
#[derive(Debug, Default)]
pub(crate) struct BatchBuilder {
    envelopes: Vec<Envelope>,
    encoded: Vec<Bytes>,
    callers: Vec<Option<AnswerSender>>,
    work: usize,
}

impl BatchBuilder {
    fn with_capacity(commands: usize) -> Self {
        let (envelopes, encoded) = (Vec::with_capacity(commands), Vec::with_capacity(commands));
        Self { envelopes, encoded, callers: Vec::with_capacity(commands), work: 0 }
    }

    /// A batch always has capacity for one command, even a large one.
    fn has_capacity(&self, command: &EncodedCommand, limits: &BatchLimits) -> bool {
        let fits = self.envelopes.len() < limits.batch_commands && self.work + command.work() <= limits.batch_work;
        fits || self.envelopes.is_empty()
    }

    fn push(&mut self, command: EncodedCommand, caller: Option<AnswerSender>) {
        self.work += command.work();
        self.envelopes.push(*command.envelope);
        self.encoded.push(command.bytes);
        self.callers.push(caller);
    }

    /// The capacity that the log must have for all commands. An empty batch only lets time pass.
    pub(crate) fn needs(&self) -> Capacity {
        let needs = self.envelopes.iter().map(|envelope| encoded_command::needs(&envelope.command));
        needs.max().unwrap_or(Capacity::Upkeep)
    }

    /// A batch that reports callers that are gone.
    fn of_gone_callers(gone_callers: &[GoneCaller], mut entropy: impl FnMut() -> u128) -> Self {
        let mut builder = Self::default();
        for GoneCaller { space, gone, .. } in gone_callers.iter().copied() {
            let command = Command::CallerGone(gone);
            let envelope = Envelope { space, request_id: None, entropy: entropy(), command };
            match EncodedCommand::new(envelope, LogVersion::FIRST) {
                Ok(encoded) => builder.push(encoded, None),
                // What the caller left behind ends at its own deadline.
                Err(error) => tracing::error!(%error, "could not report to the log that a caller is gone"),
            }
        }
        builder
    }

    fn followed_by(mut self, Self { envelopes, encoded, callers, work }: Self) -> Self {
        self.envelopes.extend(envelopes);
        self.encoded.extend(encoded);
        self.callers.extend(callers);
        self.work += work;
        self
    }

    /// Stamps the batch with its time and encodes it.
    pub(crate) fn build(self, time_ms: u64) -> Result<Proposal, RecordError> {
        let Self { envelopes, encoded, callers, .. } = self;
        let encoded = record::encode_batch(time_ms, &encoded)?;
        Ok(Proposal::new(Batch { time_ms, envelopes }, encoded, callers))
    }
}

/// Identifies a batch until it is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchId(u64);

#[derive(Debug)]
struct BatchInFlight {
    id: BatchId,
    started: Instant,
    is_long_write: bool,
    /// No other batch starts before this one has ended. See [`Batcher::start_only_batch`].
    is_only_one: bool,
    /// `None` until the batch has its time.
    proposal: Option<Proposal>,
    /// The callers that the batch reports as gone.
    gone_callers: Vec<GoneCaller>,
}

/// Whether callers may add commands.
#[derive(Debug)]
enum Admission {
    Open,
    /// New commands are refused with this error. Commands that already wait are still proposed.
    Refusing(ProposeError),
    /// The log cannot be written. New commands are refused with this error, and nothing is proposed.
    Stalled(ProposeError),
}

/// Collects commands into batches. It is plain data: [`crate::write::proposer::Proposer`] adds the lock, the clock and the
/// notifications.
#[derive(Debug)]
pub(crate) struct Batcher {
    limits: BatchLimits,
    admission: Admission,
    /// The work that the log of this node has capacity for.
    log_capacity: Capacity,
    /// What the logs of most members have capacity for.
    cluster_capacity: Capacity,
    /// The answer to commands that need more capacity.
    no_capacity: ProposeError,
    /// Only the leader proposes batches.
    is_leading: bool,
    commands: FairQueue,
    /// Callers whose end the log has to know. These reports are small, and are never refused.
    gone_callers: VecDeque<GoneCaller>,
    /// Gone callers that were reported in a batch with an unknown outcome. They are reported again with the next batch, or
    /// to the next leader. They do not cause a batch themselves. Otherwise, a node that has lost its leadership without
    /// knowing it would propose them again and again.
    unconfirmed_gone_callers: Vec<GoneCaller>,
    deferral: Deferral,
    /// A deadline has passed. So an empty batch is needed, unless there is another one.
    is_tick_requested: bool,
    /// The thread of callers that will propose the next batch. See [`Batcher::claim`].
    claimed_by: Option<ThreadId>,
    in_flight: VecDeque<BatchInFlight>,
    next_batch_id: u64,
    /// The time from the start of the last batch until it was applied.
    last_batch_took: Duration,
}

impl Batcher {
    pub(crate) fn new(limits: BatchLimits) -> Self {
        Self {
            limits,
            admission: Admission::Open,
            log_capacity: Capacity::Enough,
            cluster_capacity: Capacity::Enough,
            no_capacity: ProposeError::Unavailable(Unavailable::DiskFull),
            is_leading: true,
            commands: FairQueue::new(limits.batch_commands.min(limits.batch_work)),
            gone_callers: VecDeque::new(),
            unconfirmed_gone_callers: Vec::new(),
            deferral: Deferral::default(),
            is_tick_requested: false,
            claimed_by: None,
            in_flight: VecDeque::new(),
            next_batch_id: 0,
            last_batch_took: Duration::from_millis(1),
        }
    }

    /// The number of commands that wait to be proposed.
    pub(crate) fn waiting_commands(&self) -> usize {
        self.commands.len() + self.gone_callers.len()
    }

    /// Whether nothing waits or is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.waiting_commands() == 0 && self.in_flight.is_empty()
    }

    /// Whether nothing is proposed until the log can be written again.
    pub(crate) fn is_stalled(&self) -> bool {
        matches!(self.admission, Admission::Stalled(_))
    }

    /// Whether this node cannot propose anything now.
    pub(crate) fn is_blocked(&self) -> bool {
        self.is_stalled() || !self.is_leading || self.capacity() == Capacity::Nothing
    }

    fn capacity(&self) -> Capacity {
        self.log_capacity.min(self.cluster_capacity)
    }

    /// Adds a command. Returns the callers that are refused because of this: the caller of this command, or those that
    /// have sent so much that their turn would come last.
    pub(crate) fn push(&mut self, caller: Caller, command: EncodedCommand, answer: AnswerSender) -> FailedCallers {
        let mut failed = FailedCallers::default();
        let refusal = match &self.admission {
            Admission::Refusing(error) | Admission::Stalled(error) => Some(error.clone()),
            Admission::Open if !self.is_leading => Some(ProposeError::NotLeader { leader: None }),
            Admission::Open if self.capacity() < Capacity::LastSegment && command.needs() > self.capacity() => {
                Some(self.no_capacity.clone())
            }
            Admission::Open => None,
        };
        if let Some(error) = refusal {
            failed.add(answer, error);
            return failed;
        }
        self.deferral.add(command.is_deferrable(), command.work());
        self.commands.push(caller, command, answer);
        while self.is_full() {
            self.deferral.end();
            let error = ProposeError::Overloaded { retry_after: self.retry_after() };
            let Some(last) = self.commands.pop_last() else { break };
            failed.add(last, error);
        }
        failed
    }

    /// There is always capacity for one command, even a large one.
    fn is_full(&self) -> bool {
        let BatchLimits { queue_commands, queue_bytes, .. } = self.limits;
        self.commands.len() > 1 && (self.commands.len() > queue_commands || self.commands.bytes() > queue_bytes)
    }

    /// Adds a report that a caller is gone.
    pub(crate) fn push_gone_caller(&mut self, gone: GoneCaller) {
        self.deferral.add(gone.is_deferrable, 0);
        self.gone_callers.push_back(gone);
    }

    /// Whether some commands wait for others, or for [`Batcher::end_deferral`].
    pub(crate) fn has_deferred(&self) -> bool {
        self.deferral.deferred() > 0
    }

    pub(crate) fn end_deferral(&mut self) {
        self.deferral.end();
    }

    /// Requests a batch, even an empty one, so that the time of the machine goes on.
    pub(crate) fn request_tick(&mut self) {
        self.is_tick_requested = true;
    }

    /// Whether a batch can be proposed now.
    pub(crate) fn is_ready(&self) -> bool {
        let may_start = |command: &EncodedCommand| !(command.is_long_write() && self.has_long_write());
        let capacity = self.capacity();
        let has_next =
            || !self.gone_callers.is_empty() && capacity >= Capacity::Freeing || self.commands.has_next(may_start);
        let is_needed = self.is_tick_requested && capacity >= Capacity::Upkeep
            || self.waiting_commands() > self.deferral.deferred() && has_next();
        is_needed
            && self.claimed_by.is_none()
            && self.is_leading
            && !self.is_stalled()
            && self.in_flight.len() < self.limits.batches_in_flight
            && self.in_flight.front().is_none_or(|earlier| self.may_start_beside(earlier))
    }

    fn may_start_beside(&self, earlier: &BatchInFlight) -> bool {
        !earlier.is_only_one && self.commands.work() >= self.limits.early_batch_work + self.deferral.work()
    }

    /// Reserves the next batch for the thread that has just added a command, if nothing else is on its way. Every caller asks for this.
    /// Further commands of this thread join the batch. If they are too much work, or if another thread adds one, the claim ends, and
    /// the proposing task takes them all. So no caller waits for a thread that may be busy with long calls.
    pub(crate) fn claim(&mut self, thread: ThreadId) -> bool {
        if self.claimed_by == Some(thread) && self.commands.work() <= CLAIMED_WORK {
            return false;
        }
        let is_alone = self.waiting_commands() == 1 && self.in_flight.is_empty() && self.is_ready();
        self.claimed_by = is_alone.then_some(thread);
        is_alone
    }

    /// Ends the effect of [`Batcher::claim`].
    pub(crate) fn end_claim(&mut self) {
        self.claimed_by = None;
    }

    fn has_long_write(&self) -> bool {
        self.in_flight.iter().any(|batch| batch.is_long_write)
    }

    /// Starts the next batch, if one can be proposed now.
    pub(crate) fn start_batch(&mut self, entropy: impl FnMut() -> u128) -> Option<(BatchId, BatchBuilder)> {
        if !self.is_ready() {
            return None;
        }
        // Each batch lets the time of the machine go on.
        self.deferral.start_batch(std::mem::take(&mut self.is_tick_requested));
        self.gone_callers.extend(self.unconfirmed_gone_callers.drain(..));
        let mut builder = BatchBuilder::with_capacity(self.commands.len().min(self.limits.batch_commands));
        let has_long_write = self.has_long_write();
        let mut is_long_write = false;
        while let Some(next) = self.commands.next_if(|command| {
            builder.has_capacity(command, &self.limits) && !(has_long_write && command.is_long_write())
        }) {
            // Reports come first in a batch, so the one that ends this wait would miss it, and it would stay for a caller that is gone.
            if next.answer.is_unwanted() && next.command.is_copy_of_wait() {
                next.answer.discard();
                continue;
            }
            is_long_write |= next.command.is_long_write();
            builder.push(next.command, Some(next.answer));
        }
        let capacity = self.limits.batch_commands.saturating_sub(builder.envelopes.len());
        let count = capacity.max(self.limits.batch_commands / 2).min(self.gone_callers.len());
        let gone_callers: Vec<GoneCaller> = self.gone_callers.drain(..count).collect();
        if !gone_callers.is_empty() {
            // They come first, so that the other commands can get what they leave behind.
            builder = BatchBuilder::of_gone_callers(&gone_callers, entropy).followed_by(builder);
        }
        let id = BatchId(self.next_batch_id);
        self.next_batch_id += 1;
        let started = Instant::now();
        self.in_flight.push_back(BatchInFlight {
            id,
            started,
            is_long_write,
            is_only_one: false,
            proposal: None,
            gone_callers,
        });
        Some((id, builder))
    }

    /// Like [`Batcher::start_batch`], but no other batch is in flight beside this one. A claimed batch of a lone node needs this. Otherwise,
    /// two threads would propose at the same time, and the later batch could reach the log first.
    pub(crate) fn start_only_batch(&mut self, entropy: impl FnMut() -> u128) -> Option<(BatchId, BatchBuilder)> {
        if !self.in_flight.is_empty() {
            return None;
        }
        let started = self.start_batch(entropy)?;
        self.in_flight.front_mut()?.is_only_one = true;
        Some(started)
    }

    /// Remembers the finished batch, so that its callers can be told if the log fails.
    ///
    /// This fails if the log stalled or the leadership ended since the batch was started. Then the batch must not be
    /// proposed, and its callers have to get the error.
    pub(crate) fn attach_proposal(&mut self, id: BatchId, proposal: &Proposal) -> Result<(), ProposeError> {
        let refusal = match &self.admission {
            Admission::Stalled(error) => Some(error.clone()),
            _ if !self.is_leading => Some(ProposeError::NotLeader { leader: None }),
            _ => None,
        };
        if let Some(error) = refusal {
            self.resend_gone_callers(id);
            self.finish(id);
            return Err(error);
        }
        if let Some(batch) = self.in_flight.iter_mut().find(|batch| batch.id == id) {
            batch.proposal = Some(proposal.clone());
        }
        Ok(())
    }

    /// The log has no capacity for a batch. Returns the error for its callers.
    pub(crate) fn give_up(&mut self, id: BatchId) -> ProposeError {
        self.resend_gone_callers(id);
        self.finish(id);
        self.no_capacity.clone()
    }

    /// The outcome of a batch is unknown. So the gone callers in it will be reported again.
    pub(crate) fn resend_gone_callers(&mut self, id: BatchId) {
        if let Some(batch) = self.in_flight.iter_mut().find(|batch| batch.id == id) {
            self.unconfirmed_gone_callers.append(&mut batch.gone_callers);
        }
    }

    /// A batch was applied, or its proposal failed.
    pub(crate) fn finish(&mut self, id: BatchId) {
        // Batches end in order, except for failures. So this is usually the first one.
        if let Some(at) = self.in_flight.iter().position(|batch| batch.id == id)
            && let Some(batch) = self.in_flight.remove(at)
        {
            self.last_batch_took = batch.started.elapsed();
        }
    }

    /// Refuses new commands from now on.
    pub(crate) fn refuse_commands(&mut self, error: ProposeError) {
        if !self.is_stalled() {
            self.admission = Admission::Refusing(error);
        }
    }

    /// The log cannot be written, so nothing is proposed until [`Batcher::resume`]. Commands that wait had no effect, and
    /// fail with `refusal`. Those in flight fail with `unknown`.
    pub(crate) fn stall(&mut self, refusal: ProposeError, unknown: &ProposeError) -> FailedCallers {
        let failed = self.fail_all(&refusal, unknown);
        self.admission = Admission::Stalled(refusal);
        failed
    }

    /// The log has capacity only for some work. Commands that need more are refused, and had no effect.
    pub(crate) fn limit(&mut self, capacity: Capacity, refusal: ProposeError) -> FailedCallers {
        (self.log_capacity, self.no_capacity) = (capacity, refusal);
        self.refuse_what_needs_more()
    }

    /// Most members have capacity for this. With more, their logs would be full, and nothing could be committed.
    pub(crate) fn limit_cluster(&mut self, capacity: Capacity) -> FailedCallers {
        let is_same = std::mem::replace(&mut self.cluster_capacity, capacity) == capacity;
        if is_same { FailedCallers::default() } else { self.refuse_what_needs_more() }
    }

    fn refuse_what_needs_more(&mut self) -> FailedCallers {
        let (capacity, mut failed) = (self.capacity(), FailedCallers::default());
        if capacity < Capacity::LastSegment {
            self.deferral.end();
            let refused = self.commands.remove_all(|command| command.needs() > capacity);
            refused.into_iter().for_each(|caller| failed.add(caller, self.no_capacity.clone()));
        }
        failed
    }

    /// This node is the leader from now on.
    pub(crate) fn start_leading(&mut self) {
        self.is_leading = true;
        self.gone_callers.extend(self.unconfirmed_gone_callers.drain(..));
    }

    /// This node is not the leader any more. Commands that wait had no effect. Those in flight fail with `unknown`.
    pub(crate) fn stop_leading(&mut self, unknown: &ProposeError) -> FailedCallers {
        self.is_leading = false;
        self.fail_all(&ProposeError::NotLeader { leader: None }, unknown)
    }

    /// Removes the gone callers that have to be reported to another leader. There are none while this node leads.
    pub(crate) fn take_gone_callers(&mut self) -> Vec<GoneCaller> {
        if self.is_leading {
            return Vec::new();
        }
        self.gone_callers.drain(..).chain(self.unconfirmed_gone_callers.drain(..)).collect()
    }

    fn fail_all(&mut self, refusal: &ProposeError, unknown: &ProposeError) -> FailedCallers {
        let mut failed = FailedCallers::default();
        self.deferral = Deferral::default();
        self.commands.drain().into_iter().for_each(|caller| failed.add(caller, refusal.clone()));
        for batch in &mut self.in_flight {
            let callers = batch.proposal.iter().flat_map(Proposal::take_callers);
            callers.for_each(|caller| failed.add(caller, unknown.clone()));
            // A second report of the same caller changes nothing.
            self.gone_callers.extend(batch.gone_callers.drain(..));
        }
        failed
    }

    /// The log can be written again.
    pub(crate) fn resume(&mut self) {
        self.log_capacity = Capacity::Enough;
        if self.is_stalled() {
            self.admission = Admission::Open;
        }
    }

    /// About how long it takes until the waiting commands are applied.
    fn retry_after(&self) -> Duration {
        let batches = self.commands.work().div_ceil(self.limits.batch_work);
        let batches = u32::try_from(batches).unwrap_or(u32::MAX);
        self.last_batch_took.saturating_mul(batches).clamp(RETRY_AFTER_MIN, RETRY_AFTER_MAX)
    }
}

/// Callers that get no reply of the machine. They must not be notified while the batcher is locked: if one of them is
/// gone, this is reported to the batcher.
#[derive(Debug, Default)]
#[must_use = "the callers wait for their errors"]
pub(crate) struct FailedCallers(Vec<(AnswerSender, ProposeError)>);

impl FailedCallers {
    fn add(&mut self, caller: AnswerSender, error: ProposeError) {
        self.0.push((caller, error));
    }

    /// Sends each caller its error.
    pub(crate) fn notify(self) {
        self.0.into_iter().for_each(|(caller, error)| caller.fail(error));
    }
}

#[cfg(test)]
mod tests;
