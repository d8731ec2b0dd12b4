//! Keeps the deadline of a wait whose end no caller has seen, so that `wait_ms` counts from the first request.
//!
//! A wait that gets nothing leaves no answer, and the same request may be sent again to wait anew. But a retry is no new request if
//! the wait timed out just before it was resent, or if a paused partition has sent it away. So such a wait leaves a note, under an
//! id of its own:
//!
//! ```text
//!  times out ──► noted, with its last call ── that call is reported as gone ──► applies ── the request waits again ──► used
//!  times out while its caller is away, or is sent away ─────────────────────────► applies
//! ```
//! The retry may arrive before the report. It then waits anew, until the report shortens its wait.

use willow_model::bugs::{self, Bug};

use super::{Answer, Dedup, Record};
use crate::{
    Feature, LogVersion, Refusal, Reply, RequestId, WaiterId, command::CallerGone, limits, partition::PartitionError,
};

/// As long as a caller that is away can regain its position.
const KEPT_MS: u64 = limits::CALLER_RETURNS_MS + limits::CALLER_AWAY_MS;

impl Dedup {
    /// The wait of this request, if it has one.
    pub(crate) fn wait_of(&self, id: &RequestId) -> Option<WaiterId> {
        if let Answer::Waiting(waiter) = self.records.by_key(id)?.answer { Some(waiter) } else { None }
    }

    /// Records when the wait of this request times out, and returns that: at `own_ms`, unless an earlier deadline applies.
    pub(crate) fn set_deadline(&mut self, id: &RequestId, own_ms: u64) -> u64 {
        let earlier_ms = self.take_note(id).filter(|_| !bugs::is_on(Bug::RetryWaitsAnew));
        let deadline_ms = earlier_ms.map_or(own_ms, |earlier_ms| earlier_ms.min(own_ms));
        if let Some(record) = self.records.slot(id).and_then(|slot| self.records.get_mut(slot)) {
            record.expires_ms = deadline_ms;
        }
        deadline_ms
    }

    /// Removes the note for a waiting request, if it applies.
    fn take_note(&mut self, id: &RequestId) -> Option<u64> {
        let slot = self.records.slot(&id.of_deadline())?;
        let (note, waiting) = (self.records.get(slot)?, self.records.by_key(id)?);
        let Answer::Deadline(deadline_ms) = note.answer else { return None };
        // If a node repeats its own call, the answer was lost on its way from the leader.
        let is_unseen = note.calls.iter().all(|last| waiting.calls.iter().any(|it| it.call == last.call));
        (is_unseen && note.command == waiting.command).then(|| self.remove(slot).map(|_| deadline_ms))?
    }

    /// Notes the deadline of a wait that has ended with nothing, unless its request was refused for another reason.
    pub(super) fn note_deadline(&mut self, wait: Record, reply: &Reply, now_ms: u64, version: LogVersion) {
        let (deadline_ms, is_sent_away) = (wait.expires_ms, *reply == Err(Refusal::Partition(PartitionError::Paused)));
        let has_timed_out = deadline_ms <= now_ms && !wait.id.is_unnamed();
        if deadline_ms == 0 || !(is_sent_away || has_timed_out) || !version.has(Feature::KeptDeadlines) {
            return;
        }
        let id = wait.id.of_deadline();
        self.records.slot(&id).and_then(|old| self.remove(old));
        let calls = wait.calls.last().filter(|_| !is_sent_away).into_iter().copied().collect();
        let expires_ms = deadline_ms.max(now_ms).saturating_add(KEPT_MS).min(super::expires_ms(id, now_ms));
        let note = Record::new(id, wait.command, Answer::Deadline(deadline_ms), expires_ms);
        self.insert(Record { calls, value_hash: wait.value_hash, ..note }, version);
    }

    /// Notes that a call is gone. Returns whether it was the last one of a wait that has timed out.
    pub(crate) fn misses_timeout(&mut self, gone: &CallerGone) -> bool {
        let note = self.records.slot(&gone.request.of_deadline()).and_then(|slot| self.records.get_mut(slot));
        let is_last = |note: &&mut Record| !gone.for_good && note.calls.iter().any(|last| last.is_over(gone.call));
        note.filter(is_last).map(|note| note.calls = Box::default()).is_some()
    }
}

impl Record {
    /// Whether it notes the deadline of a wait for several values. Its retry may wait in any partition, so each gets a copy.
    pub(crate) const fn is_deadline_of_any_value(&self) -> bool {
        matches!(self.answer, Answer::Deadline(_)) && self.value_hash.is_none()
    }
}
