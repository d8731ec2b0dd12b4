//! Proposes batches. The next batch is collected while the last one is being written.
//!
//! ```text
//!  callers ──push──► Batcher ──start_batch──► build (adds the time) ──► consensus ──► log ──► apply ──► callers
//!                      ▲                                                                       │
//!                      └────────────────── finished: the next batch can start ─────────────────┘
//! ```

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::Notify;
use willow_storage::log::Capacity;

use super::batcher::{BatchId, BatchLimits, Batcher};
use super::caller::Caller;
use super::command_answer::AnswerSender;
use super::encoded_command::EncodedCommand;
use super::pending_batch::Proposal;
use super::receipt::{CallerGoneReporter, GoneCaller};
use crate::runtime::clock::{Entropy, LogClock};
use crate::{Config, ProposeError};

/// How long deferrable commands wait for a batch: see [`super::deferral`].
const DEFERRAL_MS: u64 = 100;

/// The batcher with its lock, clock and notifications.
#[derive(Debug)]
pub(crate) struct Proposer {
    batcher: Mutex<Batcher>,
    /// Wakes the task that proposes batches.
    batch_ready: Notify,
    /// Wakes the tasks that wait until nothing is left to propose.
    idle: Notify,
    /// Wakes the task that reports gone callers to the leader.
    caller_gone: Notify,
    /// Reports gone callers after this node has left the group, because that task has ended.
    after_leaving: OnceLock<Arc<dyn CallerGoneReporter>>,
    clock: Arc<LogClock>,
    entropy: Arc<dyn Entropy>,
    /// The time of the newest batch. Only the proposing task changes it.
    last_stamp_ms: Mutex<u64>,
    /// The node stops.
    is_stopping: AtomicBool,
}

impl Proposer {
    pub(crate) fn new(config: &Config, clock: Arc<LogClock>) -> Self {
        Self {
            batcher: Mutex::new(Batcher::new(BatchLimits::from(config))),
            batch_ready: Notify::new(),
            idle: Notify::new(),
            caller_gone: Notify::new(),
            after_leaving: OnceLock::new(),
            clock,
            entropy: Arc::clone(&config.entropy),
            last_stamp_ms: Mutex::new(0),
            is_stopping: AtomicBool::new(false),
        }
    }

    /// This node is the leader now, and has applied all earlier entries. The time of the log goes on from `time_ms`.
    pub(crate) fn start_leading(&self, time_ms: u64) {
        *self.last_stamp_ms.lock() = time_ms;
        self.update(Batcher::start_leading);
    }

    /// This node is not the leader any more. See [`Batcher::stop_leading`].
    pub(crate) fn stop_leading(&self, unknown: &ProposeError) {
        let failed = self.batcher.lock().stop_leading(unknown);
        failed.notify();
        self.caller_gone.notify_one();
        self.idle.notify_waiters();
    }

    /// Waits until there are gone callers that have to be reported to another leader.
    pub(crate) async fn take_gone_callers(&self) -> Vec<GoneCaller> {
        loop {
            let gone = self.batcher.lock().take_gone_callers();
            if !gone.is_empty() {
                return gone;
            }
            self.caller_gone.notified().await;
        }
    }

    /// This node has left the group. From now on, `reporter` is told which callers are gone. Some have their answers from the
    /// time before.
    pub(crate) fn has_left(&self, reporter: Arc<dyn CallerGoneReporter>) {
        let _first = self.after_leaving.set(reporter);
        self.report_after_leaving();
    }

    fn report_after_leaving(&self) {
        if let Some(reporter) = self.after_leaving.get() {
            let gone = self.batcher.lock().take_gone_callers();
            gone.into_iter().for_each(|gone| reporter.report(gone));
        }
    }

    /// Adds a command. Its caller gets an error if it is refused. If nothing else is on its way, this returns the next
    /// batch, which should be proposed on this thread. To wake the proposing task would take longer.
    pub(crate) fn push(
        self: &Arc<Self>,
        caller: Caller,
        command: EncodedCommand,
        answer: AnswerSender,
    ) -> Option<ClaimedBatch> {
        let (failed, is_claimed) = self.update(|batcher| {
            let failed = batcher.push(caller, command, answer);
            (failed, batcher.claim(std::thread::current().id()))
        });
        failed.notify();
        is_claimed.then(|| ClaimedBatch(Arc::clone(self)))
    }

    /// See [`Batcher::request_tick`].
    pub(crate) fn request_tick(&self) {
        self.update(Batcher::request_tick);
    }

    /// The clock is not held any more: see [`LogClock::is_held`].
    pub(crate) fn clock_settled(&self) {
        self.batch_ready.notify_one();
    }

    /// Changes the batcher, and wakes the proposing task if a batch can start now. If too many batches are in flight,
    /// the end of one of them wakes it.
    fn update<T>(&self, change: impl FnOnce(&mut Batcher) -> T) -> T {
        let mut batcher = self.batcher.lock();
        let had_deferred = batcher.has_deferred();
        let changed = change(&mut batcher);
        let has_news = batcher.is_ready() || batcher.has_deferred() && !had_deferred;
        drop(batcher);
        if has_news {
            self.batch_ready.notify_one();
        }
        changed
    }

    /// Waits until a batch can be proposed, and returns it. Before each batch, this asks what the log has `capacity` for, if the
    /// next entry has so many bytes. If it is not enough, [`Proposer::stall`] or [`Proposer::limit`] was called before the
    /// answer.
    pub(crate) async fn next(&self, mut capacity: impl FnMut(usize) -> Capacity) -> (BatchId, Proposal) {
        loop {
            if let Some(next) = self.try_next(&mut capacity, false) {
                return next;
            }
            if self.batcher.lock().has_deferred() {
                tokio::select! {
                    biased;
                    () = self.batch_ready.notified() => {}
                    () = self.clock.sleep(DEFERRAL_MS) => self.batcher.lock().end_deferral(),
                }
            } else {
                self.batch_ready.notified().await;
            }
            let_callers_add_commands().await;
        }
    }

    fn try_next(&self, capacity: &mut impl FnMut(usize) -> Capacity, is_only_one: bool) -> Option<(BatchId, Proposal)> {
        loop {
            if !self.batcher.lock().is_ready() || self.clock.is_held() || capacity(0) == Capacity::Nothing {
                return None;
            }
            let entropy = || self.entropy.draw();
            let (batch_id, builder) = match is_only_one {
                true => self.batcher.lock().start_only_batch(entropy)?,
                false => self.batcher.lock().start_batch(entropy)?,
            };
            let needs = builder.needs();
            match builder.build(self.stamp()) {
                Ok(proposal) => {
                    // There may be capacity for a small batch, but not for this one.
                    let has_capacity = capacity(proposal.encoded().len()) >= needs;
                    let attached = {
                        let mut batcher = self.batcher.lock();
                        let attached = batcher.attach_proposal(batch_id, &proposal);
                        if has_capacity { attached } else { attached.and_then(|()| Err(batcher.give_up(batch_id))) }
                    };
                    match attached {
                        Ok(()) => return Some((batch_id, proposal)),
                        Err(error) => {
                            proposal.fail(&error);
                            self.caller_gone.notify_one();
                        }
                    }
                }
                // The callers were dropped with the batch, so they know that the outcome is unknown.
                Err(error) => {
                    tracing::error!(%error, "a batch cannot be encoded");
                    self.finished(batch_id);
                }
            }
        }
    }

    /// The time of a new batch. Nothing else reads the clock for the log. If the wall clock is set back, the time of
    /// the log stands still.
    fn stamp(&self) -> u64 {
        let mut last_stamp_ms = self.last_stamp_ms.lock();
        *last_stamp_ms = self.clock.now_ms().max(*last_stamp_ms);
        *last_stamp_ms
    }

    /// See [`Batcher::resend_gone_callers`].
    pub(crate) fn resend_gone_callers(&self, batch_id: BatchId) {
        self.batcher.lock().resend_gone_callers(batch_id);
        self.caller_gone.notify_one();
    }

    /// A batch was applied, or its proposal failed.
    pub(crate) fn finished(&self, batch_id: BatchId) {
        let is_idle = self.update(|batcher| {
            batcher.finish(batch_id);
            batcher.is_idle()
        });
        if is_idle {
            self.idle.notify_waiters();
        }
    }

    /// Refuses new commands, because the node stops.
    pub(crate) fn shut_down(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.batcher.lock().refuse_commands(ProposeError::ShuttingDown);
    }

    /// See [`Batcher::stall`].
    pub(crate) fn stall(&self, refusal: ProposeError, unknown: &ProposeError) {
        let failed = self.batcher.lock().stall(refusal, unknown);
        failed.notify();
        self.idle.notify_waiters();
    }

    /// See [`Batcher::limit`].
    pub(crate) fn limit(&self, capacity: Capacity, refusal: ProposeError) {
        self.update(|batcher| batcher.limit(capacity, refusal)).notify();
    }

    /// See [`Batcher::limit_cluster`].
    pub(crate) fn limit_cluster(&self, capacity: Capacity) {
        self.update(|batcher| batcher.limit_cluster(capacity)).notify();
    }

    /// See [`Batcher::resume`].
    pub(crate) fn resume(&self) {
        self.batcher.lock().resume();
        self.batch_ready.notify_one();
    }

    /// The number of commands that wait to be proposed.
    pub(crate) fn waiting_commands(&self) -> usize {
        self.batcher.lock().waiting_commands()
    }

    /// Waits until all commands are applied, or this node cannot propose anything.
    pub(crate) async fn drained(&self) {
        loop {
            let idle = self.idle.notified();
            {
                let batcher = self.batcher.lock();
                if batcher.is_idle() || batcher.is_blocked() {
                    return;
                }
            }
            idle.await;
        }
    }
}

/// The next batch, which is proposed on the thread of a caller. If this is dropped, the proposing task does it.
#[derive(Debug)]
#[must_use = "nobody else proposes the batch meanwhile"]
pub(crate) struct ClaimedBatch(Arc<Proposer>);

impl ClaimedBatch {
    /// Returns the batch, with the commands of all callers that are ready now. See [`Proposer::next`].
    pub(crate) async fn take(self, mut capacity: impl FnMut(usize) -> Capacity) -> Option<(BatchId, Proposal)> {
        let_callers_add_commands().await;
        self.0.batcher.lock().end_claim();
        // Only a lone node promises an order.
        self.0.try_next(&mut capacity, self.0.clock.is_alone())
    }
}

impl Drop for ClaimedBatch {
    fn drop(&mut self) {
        self.0.update(Batcher::end_claim);
    }
}

/// The callers that are ready run before this ends. Otherwise, the next batch would be nearly empty.
async fn let_callers_add_commands() {
    tokio::task::yield_now().await;
}

impl CallerGoneReporter for Proposer {
    fn report(&self, gone: GoneCaller) {
        // The only node stops, which sends all callers away. They keep their positions until it is back, however long this takes. Then
        // they get the usual time to come back.
        if self.is_stopping.load(Ordering::Relaxed) && self.clock.is_alone() && !gone.gone.for_good {
            return;
        }
        self.update(|batcher| batcher.push_gone_caller(gone));
        self.caller_gone.notify_one();
        self.report_after_leaving();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use willow_core::command::CallerGone;
    use willow_core::{CallId, RequestId, SpaceNumber};

    use super::*;
    use crate::record::decode_batch;
    use crate::runtime::clock::ManualClock;
    use crate::write::receipt::tests::Reports;

    fn proposer() -> Proposer {
        let config = Config::new("unused");
        let clock = Arc::new(LogClock::new(Arc::clone(&config.clock)));
        Proposer::new(&config, clock)
    }

    fn gone_caller() -> GoneCaller {
        let gone = CallerGone { request: RequestId::new("a").unwrap(), call: CallId::first(1), for_good: true };
        GoneCaller { space: SpaceNumber(3), gone, is_deferrable: false }
    }

    #[tokio::test]
    async fn the_time_of_batches_never_goes_back_and_begins_where_the_log_ends() {
        let clock = Arc::new(ManualClock::new(100));
        let config = Config::new("unused");
        let log_clock = Arc::new(LogClock::new(Arc::clone(&clock) as _));
        let proposer = Proposer::new(&config, Arc::clone(&log_clock));
        proposer.start_leading(120);
        let mut stamps = Vec::new();
        for pass_ms in [0, 30, 0, 1] {
            clock.advance(pass_ms);
            proposer.request_tick();
            let (batch_id, proposal) = proposer.next(|_| Capacity::Enough).await;
            stamps.push(decode_batch(proposal.encoded()).unwrap().time_ms);
            proposer.finished(batch_id);
        }
        assert_eq!(stamps, [120, 130, 130, 131]);
    }

    #[tokio::test]
    async fn a_follower_proposes_nothing_and_reports_gone_callers_to_the_leader() {
        let proposer = proposer();
        proposer.stop_leading(&ProposeError::ShuttingDown);
        proposer.request_tick();
        assert!(proposer.next(|_| Capacity::Enough).now_or_never().is_none());
        assert!(proposer.take_gone_callers().now_or_never().is_none());
        CallerGoneReporter::report(&proposer, gone_caller());
        assert_eq!(proposer.take_gone_callers().await, [gone_caller()]);
        proposer.start_leading(0);
        assert!(proposer.next(|_| Capacity::Enough).now_or_never().is_some(), "the tick is proposed now");
    }

    /// Otherwise, a node that has lost its leadership without knowing it would propose the reports again and again.
    #[tokio::test]
    async fn gone_callers_of_a_failed_batch_are_reported_with_the_next_one_but_not_at_once() {
        let proposer = proposer();
        CallerGoneReporter::report(&proposer, gone_caller());
        let (batch_id, _proposal) = proposer.next(|_| Capacity::Enough).await;
        proposer.resend_gone_callers(batch_id);
        proposer.finished(batch_id);
        assert!(proposer.next(|_| Capacity::Enough).now_or_never().is_none());
        proposer.request_tick();
        let (batch_id, proposal) = proposer.next(|_| Capacity::Enough).await;
        let envelopes = decode_batch(proposal.encoded()).unwrap().envelopes;
        assert_eq!(envelopes.iter().map(|envelope| envelope.space).collect::<Vec<_>>(), [SpaceNumber(3)]);
        proposer.resend_gone_callers(batch_id);
        proposer.stop_leading(&ProposeError::ShuttingDown);
        assert_eq!(proposer.take_gone_callers().await, [gone_caller()], "the next leader gets the report");
    }

    /// A space can move away while a caller still reads its answer.
    #[test]
    fn callers_are_reported_after_the_node_has_left_the_group() {
        let (proposer, reports) = (proposer(), Arc::new(Reports::default()));
        proposer.stop_leading(&ProposeError::ShuttingDown);
        CallerGoneReporter::report(&proposer, gone_caller());
        proposer.has_left(Arc::clone(&reports) as _);
        CallerGoneReporter::report(&proposer, gone_caller());
        assert_eq!(*reports.0.lock(), [gone_caller(), gone_caller()]);
    }

    /// The order of the log must be the order in which the batches were taken, whichever threads propose them.
    #[test]
    fn a_caller_never_proposes_beside_the_proposing_task() {
        for is_claimed in [false, true] {
            let config = Config { early_batch_work: 0, ..Config::new("unused") };
            let proposer = Proposer::new(&config, Arc::new(LogClock::new(Arc::clone(&config.clock))));
            proposer.request_tick();
            let (first, _) = proposer.try_next(&mut |_| Capacity::Enough, is_claimed).unwrap();
            proposer.request_tick();
            assert!(proposer.try_next(&mut |_| Capacity::Enough, !is_claimed).is_none());
            proposer.finished(first);
            assert!(proposer.try_next(&mut |_| Capacity::Enough, !is_claimed).is_some());
        }
    }

    #[tokio::test]
    async fn drained_waits_for_all_commands() {
        let proposer = proposer();
        proposer.drained().await;
        CallerGoneReporter::report(&proposer, gone_caller());
        let mut drained = std::pin::pin!(proposer.drained());
        assert!(drained.as_mut().now_or_never().is_none());
        let (batch_id, _proposal) = proposer.next(|_| Capacity::Enough).await;
        assert!(drained.as_mut().now_or_never().is_none());
        proposer.finished(batch_id);
        drained.await;
        assert_eq!(proposer.waiting_commands(), 0);
    }

    #[tokio::test]
    async fn nothing_is_proposed_while_the_log_is_not_writable() {
        let proposer = proposer();
        proposer.request_tick();
        let mut asked = 0;
        let next = proposer.next(|_| {
            asked += 1;
            Capacity::Nothing
        });
        assert!(next.now_or_never().is_none());
        assert!(asked > 0);
        assert!(proposer.try_next(&mut |_| Capacity::Enough, false).is_some());
    }
}
