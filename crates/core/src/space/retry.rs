//! Handles callers who retry a request, leave, come back, or cancel.

use willow_model::bugs::{self, Bug};

use crate::{
    Command, Feature, Outcome, Refusal, Reply, Request, RequestId, Space, WaiterId,
    access::UndoReach,
    command::{CallerGone, CancelRequest, request::Attempt},
    context::callers::{self, Away},
    dedup::{self, LeftBehind, RecordedAnswer},
    limiter, limits, locker, queue,
    table::Slot,
    types::{item_group::ItemGroupView, limit::Incremented, partition::PartitionOutcome},
};

/// The most work that a cancellation spends on testing the locks of a session against grants, in rows.
const SESSION_TEST_ROWS: usize = 10 * limits::LOCKS_PER_SESSION;

impl Space {
    /// Sets aside some of the waits, because a new leader does not know which callers are still there. Returns whether
    /// this is complete. Until then, nothing else may happen in this space.
    pub(crate) fn new_leader(&mut self) -> bool {
        self.cx.callers.is_changing = true;
        self.cx.entropy = u128::from(self.cx.revision);
        let keeps_places = self.cx.has(Feature::AbsentCallersKeepPosition);
        while !self.cx.work.is_spent() {
            if let Some(waiter) = self.cx.callers.first_here() {
                self.cx.work.spend(limits::DEADLINE_COST);
                self.dedup.forget_calls(waiter);
                let is_dated = !self.cx.has(Feature::LongWaits);
                let until_ms = if is_dated { self.cx.after(limits::CALLER_AWAY_MS) } else { callers::NOT_DATED_MS };
                self.leaves(waiter, until_ms, keeps_places);
                self.follow_up();
            } else if let Some(waiter) = self.cx.callers.dated().filter(|_| keeps_places) {
                // It had no chance to come back while there was no leader.
                self.cx.work.spend(limits::DEADLINE_COST);
                let is_in_line = self.cx.callers.is_in_line(waiter);
                let (callers, timers) = (&mut self.cx.callers, &mut self.cx.timers);
                callers.stays_away(waiter, callers::NOT_DATED_MS, is_in_line, timers);
            } else {
                self.cx.callers.is_changing = false;
                return true;
            }
        }
        false
    }

    /// Sets a waiter aside until its caller is back. It may keep its position in the wait queues for locks and limits for a moment.
    pub(super) fn leaves(&mut self, waiter: WaiterId, until_ms: u64, is_in_line: bool) {
        if self.cx.callers.leaves(waiter, until_ms, is_in_line, &mut self.cx.timers) {
            if !is_in_line {
                self.leaves_lines(waiter);
            }
            self.queues.caller_leaves(waiter);
        }
    }

    fn leaves_lines(&mut self, waiter: WaiterId) {
        // Waiter ids are unique across all services, so only the right service reacts.
        self.locker.caller_leaves(waiter, &mut self.cx);
        self.limiter.caller_leaves(waiter, &mut self.cx);
    }

    /// The request of a waiter was retried. If its caller was away, it gets its old position back.
    pub(crate) fn comes_back(&mut self, waiter: WaiterId, command: Command) -> Reply {
        // Other grants narrow the same request in another way.
        if let Command::Queue(queue::Command::Dequeue(dequeue)) = command
            && self.cx.has(Feature::AddedGrants)
            && let Some(wanted) = self.queues.changed_wait(waiter, dequeue, self.cx.version)?
        {
            self.leaves(waiter, self.cx.after(limits::CALLER_RETURNS_MS), true);
            self.queues.change_wait(waiter, wanted);
        }
        if self.cx.callers.comes_back(waiter, &mut self.cx.timers) {
            self.locker.caller_is_back(waiter, &mut self.cx);
            self.limiter.caller_is_back(waiter, &mut self.cx);
            self.queues.caller_is_back(waiter, &mut self.limiter, &mut self.cx);
        }
        Ok(Outcome::Waiting(waiter))
    }

    /// The caller in this row has not come back in time. Or it is time to say until when it can.
    pub(crate) fn stays_away(&mut self, slot: Slot<Away>) {
        let Some(Away { waiter, until_ms, is_in_line }) = self.cx.callers.away.get(slot).copied() else { return };
        let is_dated = until_ms != callers::NOT_DATED_MS;
        if is_dated && !is_in_line {
            return self.end_wait(waiter);
        }
        let keeps_place = is_in_line && !is_dated;
        let left_ms = if keeps_place { limits::CALLER_RETURNS_MS } else { limits::CALLER_AWAY_MS };
        let until_ms = self.cx.after(left_ms);
        self.cx.callers.stays_away(waiter, until_ms, keeps_place, &mut self.cx.timers);
        if is_in_line && !keeps_place {
            self.leaves_lines(waiter);
        }
    }

    /// If no more callers can wait, ends the wait whose caller has been away longest.
    pub(crate) fn make_capacity_to_wait(&mut self) {
        if self.cx.callers.is_full()
            && let Some(waiter) = self.cx.callers.longest_away()
        {
            self.end_wait(waiter);
            self.follow_up();
        }
    }

    /// If this request waits, records its deadline. That of an earlier wait applies if no caller has seen how that one ended.
    pub(crate) fn keep_deadline(&mut self, request: &RequestId) {
        let Some(waiter) = self.dedup.wait_of(request).filter(|_| self.cx.has(Feature::KeptDeadlines)) else { return };
        let Self { locker, limiter, queues, dedup, cx, .. } = self;
        let wait =
            locker.deadline_of(waiter).or_else(|| limiter.deadline_of(waiter)).or_else(|| queues.deadline_of(waiter));
        let Some((deadline_ms, timer)) = wait else { return };
        let kept_ms = dedup.set_deadline(request, *deadline_ms).max(cx.now_ms);
        if kept_ms < *deadline_ms {
            cx.timers.reset(timer, Some(std::mem::replace(deadline_ms, kept_ms)), Some(kept_ms));
        }
    }

    pub(crate) fn caller_gone(&mut self, command: &CallerGone) -> Reply {
        if self.dedup.misses_timeout(command) {
            self.keep_deadline(&command.request);
        }
        match self.dedup.call_gone(command) {
            Some(LeftBehind::Wait(_)) if bugs::is_on(Bug::AbsentCallerServed) => {}
            Some(LeftBehind::Wait(waiter)) if command.for_good => self.end_wait(waiter),
            Some(LeftBehind::Wait(waiter)) => {
                let keeps_place = self.cx.has(Feature::AbsentCallersKeepPosition);
                let left_ms = if keeps_place { limits::CALLER_RETURNS_MS } else { limits::CALLER_AWAY_MS };
                self.leaves(waiter, self.cx.after(left_ms), keeps_place);
                self.queues.note_cut_wait(waiter, &mut self.cx);
            }
            Some(LeftBehind::Answer(recorded)) if recorded.is_grant() && !bugs::is_on(Bug::LostAnswerKept) => {
                self.dedup.forget(&command.request, recorded.without_grant().as_ref(), self.cx.version);
                self.take_back(&recorded);
            }
            Some(LeftBehind::Answer(_)) | None => {}
        }
        Ok(Outcome::Done)
    }

    pub(crate) fn cancel_request(&mut self, cancel: &CancelRequest) -> Reply {
        let CancelRequest { request, ref within, only_refusals, session } = *cancel;
        if let Some(session) = session {
            return Ok(Outcome::Cancelled { undone: self.cancel_session(request, session, within.as_deref()) });
        }
        let parts = self.dedup.parts_of(request);
        self.cx.work.spend(parts.len());
        if only_refusals {
            self.dedup.forget_refusals(&parts, self.cx.version);
            return Ok(Outcome::Cancelled { undone: false });
        }
        if let Some(LeftBehind::Answer(recorded)) = self.dedup.left_behind(&request)
            && let Some(left) = self.session_left(&recorded)
        {
            return Ok(left);
        }
        let parts = parts.into_iter().filter(|part| *part != request);
        let undone = parts.chain([request]).filter(|id| self.cancel_one(id, within.as_deref())).count();
        Ok(Outcome::Cancelled { undone: undone > 0 })
    }

    /// The record of a request that starts a session stays in the home, where its retry comes. The session moves on with its first lock.
    fn session_left(&self, recorded: &RecordedAnswer) -> Option<Outcome> {
        let session = recorded.session().filter(|_| self.is_partitioned() && self.cx.has(Feature::AddedGrants))?;
        let is_here = self.locker.locks_held_by(session, self.cx.now_ms).is_some() && !self.locker.is_bound(session);
        (!is_here).then_some(Outcome::Partition(PartitionOutcome::SessionLeft(session)))
    }

    /// Ends the session if it is here. Unless it stays, the request is refused from now on.
    fn cancel_session(&mut self, request: RequestId, session: locker::SessionId, within: Option<&UndoReach>) -> bool {
        let started = locker::Outcome::Session(locker::Session { session, expires_in_ms: 0 });
        let recorded = RecordedAnswer::Whole(Box::new(started.into()));
        if within.is_some_and(|reach| self.part_within(recorded.clone(), reach).is_none()) {
            return false;
        }
        self.dedup.cancel(request, self.cx.now_ms, self.cx.version);
        self.take_back(&recorded)
    }

    /// Returns whether there was something to end or undo.
    fn cancel_one(&mut self, request: &RequestId, within: Option<&UndoReach>) -> bool {
        let is_exact = self.cx.has(Feature::AddedGrants);
        let (undone, stays) = match self.dedup.left_behind(request) {
            // Nothing stops such a change.
            Some(LeftBehind::Wait(waiter)) if is_exact && self.limiter.awaits_change(waiter) => return false,
            Some(LeftBehind::Wait(waiter)) => {
                self.end_wait(waiter);
                (true, None)
            }
            Some(LeftBehind::Answer(recorded)) => {
                let allowed = match within {
                    Some(reach) => self.part_within(recorded.clone(), reach),
                    None => Some(recorded.clone()),
                };
                // An older log also reports a grant that has already ended.
                match allowed.is_some_and(|it| self.take_back(&it) || it.is_grant() && !is_exact) {
                    true => (true, recorded.without_grant()),
                    false => (false, Some(recorded).filter(|it| !self.is_ended_dequeue(it))),
                }
            }
            None => (false, None),
        };
        // A retry must learn of an effect that stays. Otherwise, its client would repeat it under a new id.
        match stays.filter(|_| is_exact) {
            Some(left) if undone => self.dedup.forget(request, Some(&left), self.cx.version),
            Some(_unchanged) => {}
            None => self.dedup.cancel(*request, self.cx.now_ms, self.cx.version),
        }
        undone
    }

    /// Whether none of the deliveries of a dequeue runs here: they have ended, or are in another partition.
    fn is_ended_dequeue(&self, recorded: &RecordedAnswer) -> bool {
        matches!(recorded, RecordedAnswer::Dequeued(items) if self.queues.running(items, &self.cx).is_empty())
    }

    pub(crate) fn end_wait(&mut self, waiter: WaiterId) {
        self.refuse_wait(waiter, Refusal::WaitCancelled);
    }

    pub(crate) fn refuse_wait(&mut self, waiter: WaiterId, why: Refusal) {
        self.locker.cancel_wait(waiter, &why, &mut self.cx);
        self.limiter.cancel_wait(waiter, &why, &mut self.cx);
        self.queues.cancel_result_wait(waiter, &why, &mut self.cx);
        self.queues.end_wait(waiter, Err(why), &mut self.cx);
    }

    /// The part of an answer that its caller may still give back, if there is one.
    fn part_within(&mut self, mut recorded: RecordedAnswer, reach: &UndoReach) -> Option<RecordedAnswer> {
        if let Some(locks) = recorded.session().and_then(|session| self.locker.locks_held_by(session, self.cx.now_ms)) {
            // A session stays if its locks and the grants are so many that the test would take long.
            let most = (SESSION_TEST_ROWS / reach.locks.rows_per_test().max(1)).max(limits::LOCKS_PER_ACQUIRE);
            let locks: Vec<_> = locks.take(most + 1).collect();
            self.cx.work.spend(locks.len() * reach.locks.rows_per_test());
            let is_within = locks.iter().all(|key_values| reach.locks.contains(None, key_values));
            return (is_within && locks.len() <= most).then_some(recorded);
        }
        let is_left = match &mut recorded {
            RecordedAnswer::Whole(outcome) => {
                let Outcome::Lock(locker::Outcome::Acquired(acquired)) = &mut **outcome else { return Some(recorded) };
                let is_allowed = |key_values| reach.locks.contains(None, key_values);
                acquired.locks.retain(|grant| self.locker.key_values_of(grant.lock).is_none_or(is_allowed));
                !acquired.locks.is_empty()
            }
            RecordedAnswer::Incremented { counter, .. } => {
                self.limiter.counter_key_values(counter.id()).is_none_or(|it| reach.counters.contains(None, it))
            }
            RecordedAnswer::Dequeued(deliveries) | RecordedAnswer::Settled(_, deliveries) => {
                self.cx.work.spend(deliveries.len() * reach.items.rows_per_test());
                deliveries.retain(|delivered| !self.queues.is_outside(delivered.item, &reach.items));
                !deliveries.is_empty()
            }
            _ => true,
        };
        is_left.then_some(recorded)
    }

    /// Undoes a grant whose answer reached no client. Skips everything that has ended or moved, and returns whether anything was left.
    fn take_back(&mut self, recorded: &RecordedAnswer) -> bool {
        match recorded {
            RecordedAnswer::Whole(outcome) => {
                matches!(&**outcome, Outcome::Lock(granted) if self.locker.undo_lost_answer(granted, &mut self.cx))
            }
            RecordedAnswer::Incremented { counter, added, hold, costs, .. } => {
                let added = limiter::Demand::new(*added, costs);
                self.limiter.undo_lost_answer((counter.id(), counter.revision()), &added, *hold, &mut self.cx)
            }
            RecordedAnswer::Dequeued(deliveries) | RecordedAnswer::Settled(_, deliveries) => {
                self.queues.return_lost_deliveries(deliveries, &mut self.limiter, &mut self.cx)
            }
            _ => false,
        }
    }

    /// The outcome of an earlier attempt, if it was recorded in full.
    #[must_use]
    pub fn recorded_outcome(&self, attempt: Attempt) -> Option<Outcome> {
        if let RecordedAnswer::Whole(outcome) = self.dedup.answer_to(attempt)? { Some(*outcome) } else { None }
    }

    /// What a [`RecordResponse`](crate::command::RecordResponse) with this id has recorded.
    #[must_use]
    pub fn recorded_response(&self, id: &RequestId) -> Option<Box<[u8]>> {
        let LeftBehind::Answer(RecordedAnswer::Whole(outcome)) = self.dedup.left_behind(id)? else { return None };
        if let Outcome::Response(bytes) = *outcome { Some(bytes) } else { None }
    }

    /// The group of a map, if this answer has rejected members or the merge, and the group still exists. It knows the others, so a retry adds
    /// only what is missing.
    pub(crate) fn incomplete_map(&self, request: &Request, recorded: &RecordedAnswer) -> Option<ItemGroupView> {
        let RecordedAnswer::Whole(outcome) = recorded else { return None };
        let group = match &**outcome {
            Outcome::Queue(queue::Outcome::MapEnqueued(map)) if map.1.iter().any(Result::is_err) => &map.0,
            Outcome::Queue(queue::Outcome::MergeRefused(map)) => &map.0,
            _ => return None,
        };
        let group = self.queues.group_now(&group.key_values, self.cx.now_ms)?;
        // One that is younger than the answer is another group with the same key values.
        let is_same = Some(group.age_ms) >= self.dedup.age_ms(request.id, self.cx.now_ms);
        (is_same && self.cx.has(Feature::AddedGrants)).then_some(group)
    }

    /// A cancellation prevents this only if the map has not begun.
    pub(crate) fn complete_map(&mut self, request: &Request, group: &ItemGroupView, map: Command) -> Reply {
        if group.counts.total == 0 && request.part_of.is_some_and(|whole| self.dedup.is_cancelled(whole)) {
            return Err(Refusal::WaitCancelled);
        }
        let outcome = self.dispatch(map)?;
        self.dedup.forget(&request.id, None, self.cx.version);
        self.dedup.record(request, &outcome, self.cx.now_ms, self.cx.version);
        Ok(outcome)
    }

    /// Answers a retried request from the record. Shows the time that a lease has left now. With the old value, the
    /// caller could believe that it still has a lease that has ended.
    pub(crate) fn repeat(&self, command: &Command, recorded: RecordedAnswer) -> Reply {
        if let Some(left) = self.session_left(&recorded) {
            return Ok(left);
        }
        let (limiter, queues, cx) = (&self.limiter, &self.queues, &self.cx);
        let outcome = match (recorded, command) {
            (RecordedAnswer::Whole(mut outcome), command) => {
                self.refresh(command, &mut outcome)?;
                Some(*outcome)
            }
            (
                RecordedAnswer::Incremented { counter, added, hold, costs, shadow_denied_by },
                Command::Limit(command),
            ) => {
                let hold = hold.map(|hold| limiter.hold_now(hold, cx)).transpose()?;
                let answer = |counter| Incremented { counter, amount: added, hold, shadow_denied_by, costs };
                counter.view(command).map(|counter| limiter::Outcome::Incremented(answer(counter)).into())
            }
            (RecordedAnswer::Counter(counter), Command::Limit(command)) => {
                counter.view(command).map(|counter| limiter::Outcome::Counter(counter).into())
            }
            (RecordedAnswer::Rule(id), _) => Some(limiter::Outcome::Rule(limiter.rule_now(id)?).into()),
            (RecordedAnswer::Override(id), _) => Some(limiter::Outcome::Override(limiter.override_now(id)?).into()),
            (RecordedAnswer::Queue(id), _) => Some(queue::Outcome::Queue(Box::new(queues.queue_now(id)?)).into()),
            (RecordedAnswer::Channel, Command::Queue(command)) => command
                .replayed_channel()
                .map(|it| queue::Outcome::Channel(queues.channel_now(&it.queue, it.channel, cx)).into()),
            (RecordedAnswer::Enqueued(items), Command::Queue(queue::Command::Enqueue(command))) => {
                Some(queue::Outcome::Enqueued(dedup::enqueued(items, command, cx.value_hash)).into())
            }
            (RecordedAnswer::Dequeued(deliveries), _) => {
                Some(queue::Outcome::Dequeued(queues.running(&deliveries, cx)).into())
            }
            (RecordedAnswer::Acked(answers), _) => Some(queue::Outcome::Acked(answers.list()).into()),
            (RecordedAnswer::Settled(results, next), Command::Queue(queue::Command::Settle(command))) => {
                let (results, next) = (queues.settled_now(results, command, cx), queues.running(&next, cx));
                Some(queue::Outcome::Settled(queue::SettleReply { results, next }).into())
            }
            _ => None,
        };
        // The fingerprint shows that the command is the same, so there is always an answer.
        outcome.ok_or(Refusal::RequestIdReused)
    }

    fn refresh(&self, command: &Command, outcome: &mut Outcome) -> Result<(), Refusal> {
        match (command, outcome) {
            (Command::Lock(command), outcome) => self.locker.refresh(command, outcome, &self.cx)?,
            (
                Command::Limit(limiter::Command::HeartbeatHold(heartbeat)),
                Outcome::Limit(limiter::Outcome::Renewed { expires_in_ms, .. }),
            ) => *expires_in_ms = self.limiter.hold_now(heartbeat.hold, &self.cx)?.expires_in_ms,
            (
                Command::Queue(queue::Command::Extend(extend)),
                Outcome::Queue(queue::Outcome::Extended { expires_in_ms, .. }),
            ) => *expires_in_ms = self.queues.left_of_extended(extend, &self.cx)?,
            _ => {}
        }
        Ok(())
    }
}
