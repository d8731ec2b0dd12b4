//! A replicated record of requests. Retried requests are answered from it, and are not executed twice.
//!
//! ```text
//!  request ──► New: done ──► Waiting ──► Known ──► forgotten: old, or others need the capacity
//!     │                         │          │
//!     └ retry: the same ◄───────┴──────────┤ taken back: no client has seen it; a retry is executed again
//!                                          └ cancelled: a retry is refused, unless the request has had an effect that stays
//! ```
//! Only requests that changed something are recorded. If a request was refused, a retry executes it again. For those
//! that take several commands, see [`crate::PartOf`]. For waits that time out, see [`deadlines`].

mod deadlines;
mod recorded_answer;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use willow_model::bugs::{self, Bug};

use crate::partition_map::ValueHash;
use crate::{
    CallId, Feature, LogVersion, Outcome, PartOf, Reply, Request, RequestId, WaiterId,
    access::identity::IdentityNumber,
    command::{
        CallerGone,
        request::{Attempt, Fingerprint},
    },
    limits, queue,
    shared_capacity::SharedCapacity,
    table::{Row, Slot, Table},
    time_shift::{Shift, TimeShift, shift_fields},
    types::partition::{Choice, PartitionOutcome},
};

pub(crate) use recorded_answer::{RecordedAnswer, enqueued};

/// Without access control, a hash of the client's name stands where the number of an identity would. So larger numbers count as anonymous.
/// If that errs, a wait is aborted once, or is left to its node to abort.
const LEAST_CLIENT_HASH: IdentityNumber = IdentityNumber(1 << 16);

/// A recorded request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    id: RequestId,
    command: Fingerprint,
    answer: Answer,
    /// The calls that have got the answer, or will get it, as far as known.
    calls: Box<[CallId]>,
    /// When the record may be forgotten. While the request waits, its deadline, or 0.
    expires_ms: u64,
    /// Number of answers that were recorded before this one.
    number: u64,
    /// In a partition: the value with which it moves.
    #[serde(rename = "+16 value_hash")]
    pub(crate) value_hash: Option<ValueHash>,
    /// Whether it must be in the partition that owns [`RequestId::anchor`].
    #[serde(rename = "+17 is_anchor")]
    is_anchor: bool,
    /// The request of which it is a part, if that has to find it: it has a grant, or only refusals.
    #[serde(rename = "+23 whole")]
    whole: Option<Box<RequestId>>,
}

impl Row for Record {
    type Key = RequestId;
    fn key(&self) -> RequestId {
        self.id
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Answer {
    Waiting(WaiterId),
    /// An encoded [`RecordedAnswer`].
    Known(Box<[u8]>),
    Cancelled,
    /// No answer, but a note about another request: see [`deadlines`].
    Deadline(u64),
}

shift_fields!(Record { id, command, answer, calls, expires_ms: log_time, number: count, value_hash, is_anchor, whole });

impl Shift for Answer {
    fn shift(&mut self, by: TimeShift) {
        match self {
            // Replies contain only durations, and a retry computes those of leases from the rows.
            Self::Waiting(_) | Self::Known(_) | Self::Cancelled => {}
            Self::Deadline(at_ms) => *at_ms = by.time(*at_ms),
        }
    }
}

/// What the record knows about a request.
#[derive(Debug, PartialEq)]
pub(crate) enum RequestStatus {
    /// The request is new.
    New,
    /// The request is waiting.
    Waiting(WaiterId),
    /// The request was answered.
    Answered(RecordedAnswer),
    /// The request was cancelled.
    Cancelled,
    /// Another request has used the same id.
    IdReused,
}

/// What a request leaves behind if its caller is gone.
#[derive(Debug, PartialEq)]
pub(crate) enum LeftBehind {
    /// A wait.
    Wait(WaiterId),
    /// The answer to the request.
    Answer(RecordedAnswer),
}

/// The record of requests.
#[derive(Debug, Default)]
pub(crate) struct Dedup {
    pub(crate) records: Table<Record>,
    /// Number of recorded answers so far. Replicated.
    pub(crate) recorded: u64,
    /// Derived, as are all fields below: the requests that are not waiting, by expiry time and number.
    expiry: BTreeMap<(u64, u64), Slot<Record>>,
    /// The same requests by client and number.
    of_client: BTreeMap<([u8; 8], u64), Slot<Record>>,
    /// Bytes by client.
    bytes: BTreeMap<[u8; 8], usize>,
    /// The same requests by identity. Without access control, each client counts as one.
    capacity: SharedCapacity<IdentityNumber, (u64, Slot<Record>), { limits::REQUEST_BYTES_STEP }>,
    all_bytes: usize,
    /// The waiting requests.
    waiting: BTreeMap<WaiterId, Slot<Record>>,
    /// The same requests by identity.
    waits: BTreeSet<(IdentityNumber, WaiterId)>,
    /// The records that have a [`Record::whole`], by that and their number.
    parts: BTreeMap<(RequestId, u64), RequestId>,
}

impl Dedup {
    /// The status of a request. Notes the call, which gets the same answer as earlier calls.
    pub(crate) fn status(&mut self, request: &Request, version: LogVersion) -> RequestStatus {
        let Some(slot) = self.records.slot(&request.id) else {
            let is_refused = request.part_of.is_some_and(|whole| !whole.has_begun && self.is_cancelled(whole));
            return if is_refused { RequestStatus::Cancelled } else { RequestStatus::New };
        };
        let Some(record) = self.records.get_mut(slot) else { return RequestStatus::New };
        if record.answer == Answer::Cancelled {
            return RequestStatus::Cancelled;
        }
        if !request.repeats(record.command) {
            return RequestStatus::IdReused;
        }
        record.add_call(request.call, version);
        match &record.answer {
            Answer::Waiting(waiter) => RequestStatus::Waiting(*waiter),
            Answer::Known(bytes) => RequestStatus::Answered(RecordedAnswer::decode(bytes)),
            Answer::Cancelled => RequestStatus::Cancelled,
            Answer::Deadline(_) => RequestStatus::IdReused,
        }
    }

    /// How long ago the answer to a request was recorded.
    pub(crate) fn age_ms(&self, id: RequestId, now_ms: u64) -> Option<u64> {
        Some(expires_ms(id, now_ms).saturating_sub(self.records.by_key(&id)?.expires_ms))
    }

    pub(crate) fn is_cancelled(&self, whole: PartOf) -> bool {
        self.records.by_key(&whole.request).is_some_and(Record::is_cancellation)
    }

    /// The answer to an earlier attempt.
    pub(crate) fn answer_to(&self, attempt: Attempt) -> Option<RecordedAnswer> {
        let record = self.records.by_key(&attempt.id).filter(|record| record.command == attempt.command)?;
        if let Answer::Known(bytes) = &record.answer { Some(RecordedAnswer::decode(bytes)) } else { None }
    }

    /// Whether a retry gets this outcome, instead of being executed again.
    pub(crate) fn is_recorded(request: &Request, outcome: &Outcome) -> bool {
        match outcome {
            Outcome::Queue(queue::Outcome::Dequeued(_)) => outcome.has_changed(),
            _ => outcome.has_changed() || request.part_of.is_some(),
        }
    }

    /// The parts of a request that have a grant, or only refusals.
    pub(crate) fn parts_of(&self, whole: RequestId) -> Vec<RequestId> {
        let parts = self.parts.range((whole, 0)..=(whole, u64::MAX));
        parts.map(|(_, part)| *part).take(2 * limits::BATCH_ITEMS).collect()
    }

    /// See [`crate::command::CancelRequest::of_refusals`].
    pub(crate) fn forget_refusals(&mut self, parts: &[RequestId], version: LogVersion) {
        for part in parts {
            if matches!(self.left_behind(part), Some(LeftBehind::Answer(answer)) if answer.is_refusal()) {
                self.forget(part, None, version);
            }
        }
    }

    /// Records the answer to a request.
    pub(crate) fn record(&mut self, request: &Request, outcome: &Outcome, now_ms: u64, version: LogVersion) {
        let Request { id, command, call, as_sent, part_of } = *request;
        let command = as_sent.unwrap_or(command);
        let recorded = match outcome {
            // A retry may not know the item any more, so the response cannot be derived from its command.
            Outcome::Queue(queue::Outcome::Enqueued(results)) if as_sent.is_some() && results.len() == 1 => {
                RecordedAnswer::Whole(Box::new(outcome.clone()))
            }
            outcome => RecordedAnswer::of(outcome, version),
        };
        let (answer, expires_ms) = match outcome {
            Outcome::Waiting(waiter) => (Answer::Waiting(*waiter), 0),
            _ => (Answer::Known(recorded.encode(version)), expires_ms(id, now_ms)),
        };
        let whole = part_of.filter(|_| recorded.is_grant() || recorded.is_refusal()).map(|it| Box::new(it.request));
        self.insert(Record { calls: [call].into(), whole, ..Record::new(id, command, answer, expires_ms) }, version);
    }

    /// Records the answer of a wait that has ended, or keeps at most its deadline if nothing was changed.
    pub(crate) fn resolve(&mut self, waiter: WaiterId, reply: &Reply, now_ms: u64, version: LogVersion) {
        let Some(record) = self.waiting.get(&waiter).copied().and_then(|slot| self.remove(slot)) else { return };
        if let Ok(outcome) = reply
            && outcome.has_changed()
            && !bugs::is_on(Bug::WaitNotRecorded)
        {
            let answer = Answer::Known(RecordedAnswer::of(outcome, version).encode(version));
            self.insert(Record { answer, expires_ms: expires_ms(record.id, now_ms), ..record }, version);
        } else {
            self.note_deadline(record, reply, now_ms, version);
        }
    }

    /// Notes that a call is gone. Returns what it leaves behind, unless other calls got the same answer.
    pub(crate) fn call_gone(&mut self, gone: &CallerGone) -> Option<LeftBehind> {
        let record = self.records.get_mut(self.records.slot(&gone.request)?)?;
        let left: Box<[CallId]> = record.calls.iter().copied().filter(|other| !other.is_over(gone.call)).collect();
        // Another node may already have reported that the caller is gone.
        let is_known = left.len() < record.calls.len() || (gone.for_good && left.is_empty());
        record.calls = left;
        if is_known && record.calls.is_empty() { record.left() } else { None }
    }

    /// The waits of an identity.
    pub(crate) fn waits_of(&self, identity: IdentityNumber, version: LogVersion) -> impl Iterator<Item = WaiterId> {
        let from = |identity| self.waits.range((identity, WaiterId::default())..);
        let is_anonymous = identity == IdentityNumber::ANONYMOUS && version.has(Feature::AddedGrants);
        let hashed = is_anonymous.then(|| from(LEAST_CLIENT_HASH)).into_iter().flatten();
        from(identity).take_while(move |(of, _)| *of == identity).chain(hashed).map(|(_, waiter)| *waiter)
    }

    /// Notes that no caller of this wait is known to be there.
    pub(crate) fn forget_calls(&mut self, waiter: WaiterId) {
        if let Some(record) = self.waiting.get(&waiter).and_then(|slot| self.records.get_mut(*slot)) {
            record.calls = Box::default();
        }
    }

    /// Forgets the answer to a request, because its grant was taken back. A retry gets what is left of it.
    pub(crate) fn forget(&mut self, id: &RequestId, left: Option<&RecordedAnswer>, version: LogVersion) {
        let Some(record) = self.records.slot(id).and_then(|slot| self.remove(slot)) else { return };
        // A retry may have taken items in another partition.
        let nothing = record.is_anchor.then(|| RecordedAnswer::Dequeued(Vec::new()));
        if let Some(left) = left.or(nothing.as_ref()) {
            self.insert(Record { answer: Answer::Known(left.encode(version)), ..record }, version);
        }
    }

    /// What a cancellation of this request has to undo.
    pub(crate) fn left_behind(&self, id: &RequestId) -> Option<LeftBehind> {
        self.records.by_key(id)?.left()
    }

    /// Refuses this request from now on.
    pub(crate) fn cancel(&mut self, id: RequestId, now_ms: u64, version: LogVersion) {
        self.records.slot(&id).and_then(|slot| self.remove(slot));
        self.insert(Record::new(id, Fingerprint::default(), Answer::Cancelled, expires_ms(id, now_ms)), version);
    }

    /// Drops an answer that names an erased value. A retry is refused, because it would bring the value back.
    pub(crate) fn erase_answer(&mut self, slot: Slot<Record>, version: LogVersion) {
        if let Some(record) = self.remove(slot) {
            self.insert(Record { answer: Answer::Cancelled, ..record }, version);
        }
    }

    /// Forgets old requests, but at most this many.
    pub(crate) fn expire(&mut self, now_ms: u64, most: usize) {
        for _ in 0..most {
            let Some((_, &slot)) = self.expiry.first_key_value().filter(|((at_ms, _), _)| *at_ms <= now_ms) else {
                return;
            };
            self.remove(slot);
            self.records.shrink_around(slot);
        }
    }

    /// Bytes of the recorded answers.
    pub(crate) fn bytes(&self) -> usize {
        self.all_bytes
    }

    /// Forgets answers until so many bytes are free. The identity with the most loses its oldest. If no identity has much, the
    /// oldest of all go.
    pub(crate) fn free(&mut self, bytes: usize, version: LogVersion) {
        let left = self.all_bytes.saturating_sub(bytes);
        while self.all_bytes > left {
            let of_largest = if version.has(Feature::FairEviction) { self.capacity.next_to_go(version) } else { None };
            let next = of_largest.map(|(_, slot)| slot).or_else(|| self.expiry.values().next().copied());
            let Some(slot) = next else { return };
            self.remove(slot);
        }
    }

    /// When all answers can be forgotten. This is a little later than necessary, so that it rarely changes.
    pub(crate) fn all_expired_ms(&self) -> Option<u64> {
        let ((last_ms, _), _) = self.expiry.last_key_value()?;
        Some(last_ms.checked_next_multiple_of(limits::REQUESTS_FORGOTTEN_EVERY_MS).unwrap_or(u64::MAX))
    }

    /// Forgets the requests that wait, except these. Must be called before [`Dedup::rebuild`].
    pub(crate) fn keep_waits(&mut self, is_kept: impl Fn(WaiterId) -> bool) {
        self.records.retain(|record| !matches!(record.answer, Answer::Waiting(waiter) if !is_kept(waiter)));
    }

    /// Rebuilds the derived data.
    pub(crate) fn rebuild(&mut self) {
        let slots: Vec<_> = self.records.iter().map(|(slot, _)| slot).collect();
        slots.into_iter().for_each(|slot| self.link(slot));
    }

    /// Adds a record. Forgets others if there are too many bytes.
    fn insert(&mut self, mut record: Record, version: LogVersion) {
        let client = record.id.client;
        record.number = self.recorded;
        self.recorded += 1;
        let slot = self.records.insert(record);
        self.link(slot);
        while self.bytes.get(&client).is_some_and(|bytes| *bytes > limits::REQUEST_BYTES_PER_CLIENT) {
            let Some((_, oldest)) = self.of_client.range((client, 0)..).next() else { return };
            self.remove(*oldest);
        }
        self.free(self.all_bytes.saturating_sub(limits::REQUEST_BYTES), version);
    }

    fn link(&mut self, slot: Slot<Record>) {
        let Some(record) = self.records.get(slot) else { return };
        if let Answer::Waiting(waiter) = record.answer {
            self.waits.insert((record.id.identity(), waiter));
            self.waiting.insert(waiter, slot);
            return;
        }
        let (client, bytes) = (record.id.client, record.bytes());
        self.parts.extend(record.whole.as_deref().map(|whole| ((*whole, record.number), record.id)));
        self.expiry.insert((record.expires_ms, record.number), slot);
        self.of_client.insert((client, record.number), slot);
        self.capacity.insert(record.id.identity(), (record.number, slot), bytes);
        *self.bytes.entry(client).or_default() += bytes;
        self.all_bytes += bytes;
    }

    pub(crate) fn remove(&mut self, slot: Slot<Record>) -> Option<Record> {
        let record = self.records.remove(slot)?;
        if let Answer::Waiting(waiter) = record.answer {
            self.waits.remove(&(record.id.identity(), waiter));
            self.waiting.remove(&waiter);
            return Some(record);
        }
        let (client, bytes) = (record.id.client, record.bytes());
        record.whole.as_deref().and_then(|whole| self.parts.remove(&(*whole, record.number)));
        self.expiry.remove(&(record.expires_ms, record.number));
        self.of_client.remove(&(client, record.number));
        self.capacity.remove(record.id.identity(), (record.number, slot), bytes);
        self.all_bytes -= bytes;
        if let Some(of_client) = self.bytes.get_mut(&client) {
            *of_client -= bytes;
            if *of_client == 0 {
                self.bytes.remove(&client);
            }
        }
        Some(record)
    }
}

impl Record {
    fn new(id: RequestId, command: Fingerprint, answer: Answer, expires_ms: u64) -> Self {
        let calls = Box::default();
        Self { id, command, answer, calls, expires_ms, number: 0, value_hash: None, is_anchor: false, whole: None }
    }

    fn add_call(&mut self, call: CallId, version: LogVersion) {
        if self.calls.contains(&call) {
            return;
        }
        // A later attempt replaces earlier ones of the same call.
        let mut calls: Vec<CallId> = self.calls.iter().copied().filter(|other| !other.is_over(call)).collect();
        // Before version 3, the oldest calls stayed. So a caller that came back often was not known to be there.
        if version.has(Feature::LongWaits) && calls.len() >= limits::CALLS_PER_REQUEST {
            calls.remove(0);
        }
        calls.push(call);
        calls.truncate(limits::CALLS_PER_REQUEST);
        self.calls = calls.into();
    }

    pub(crate) fn bytes(&self) -> usize {
        let answer = if let Answer::Known(bytes) = &self.answer { bytes.len() } else { 0 };
        limits::REQUEST_COST + answer
    }

    fn left(&self) -> Option<LeftBehind> {
        match &self.answer {
            Answer::Waiting(waiter) => Some(LeftBehind::Wait(*waiter)),
            Answer::Known(bytes) => Some(LeftBehind::Answer(RecordedAnswer::decode(bytes))),
            Answer::Cancelled | Answer::Deadline(_) => None,
        }
    }

    /// The encoded answer, if it has one.
    pub(crate) fn known_answer(&self) -> Option<&[u8]> {
        if let Answer::Known(bytes) = &self.answer { Some(bytes) } else { None }
    }

    pub(crate) const fn is_waiting(&self) -> bool {
        matches!(self.answer, Answer::Waiting(_))
    }

    /// Whether it only notes a cancellation. That does not know the value of its request, so every partition has such a note.
    pub(crate) fn is_cancellation(&self) -> bool {
        self.answer == Answer::Cancelled && self.command == Fingerprint::default()
    }

    /// Whether it is a dequeue that got no item.
    pub(crate) fn got_nothing(&self) -> bool {
        let nothing = RecordedAnswer::Dequeued(Vec::new());
        matches!(&self.answer, Answer::Known(bytes) if RecordedAnswer::decode(bytes) == nothing)
    }

    /// The hash that the record of a dequeue follows, besides those of its items.
    pub(crate) fn anchor(&self) -> Option<ValueHash> {
        self.is_anchor.then(|| self.id.anchor())
    }

    /// The items that the answer has delivered. `None` unless the request could take some.
    pub(crate) fn delivered(&self) -> Option<Vec<willow_model::Id>> {
        let Answer::Known(bytes) = &self.answer else { return None };
        match RecordedAnswer::decode(bytes) {
            RecordedAnswer::Dequeued(items) | RecordedAnswer::Settled(_, items) => {
                Some(items.iter().map(|it| it.item).collect())
            }
            _ => None,
        }
    }

    /// The session, counter, items or map that the answer is about. A retry and a cancellation need them in the same partition.
    pub(crate) fn granted(&self) -> Vec<willow_model::Id> {
        let Answer::Known(bytes) = &self.answer else { return Vec::new() };
        match RecordedAnswer::decode(bytes) {
            RecordedAnswer::Whole(outcome) => match *outcome {
                Outcome::Lock(crate::locker::Outcome::Acquired(it)) => vec![willow_model::Id::from_u128(it.session.0)],
                Outcome::Queue(queue::Outcome::MapEnqueued(map)) => vec![map.0.id],
                Outcome::Queue(queue::Outcome::MergeRefused(map)) => vec![map.0.id],
                _ => Vec::new(),
            },
            RecordedAnswer::Incremented { counter, .. } => vec![counter.id()],
            RecordedAnswer::Dequeued(deliveries) => deliveries.iter().map(|it| it.item).collect(),
            _ => Vec::new(),
        }
    }
}

impl CallId {
    /// Whether `other` is the same or a later attempt of this call. Then this one is over.
    fn is_over(self, other: Self) -> bool {
        self.call == other.call && self.attempt <= other.attempt
    }
}

fn expires_ms(id: RequestId, now_ms: u64) -> u64 {
    let kept_ms = if id.is_unnamed() { limits::UNNAMED_RETENTION_MS } else { limits::REQUEST_ID_RETENTION_MS };
    now_ms.saturating_add(kept_ms)
}

/// Transfers between partitions.
impl Dedup {
    pub(crate) fn set_value_hash(&mut self, id: &RequestId, hash: ValueHash) {
        if let Some(record) = self.records.slot(id).and_then(|slot| self.records.get_mut(slot)) {
            record.value_hash = Some(hash);
        }
    }

    pub(crate) fn set_anchor(&mut self, id: &RequestId) {
        if let Some(record) = self.records.slot(id).and_then(|slot| self.records.get_mut(slot)) {
            record.is_anchor = true;
        }
    }

    /// Whether the same request has been answered. A dequeue that got nothing may come again with another query, because the
    /// rights that narrow it have changed. Only its anchor has a record of it.
    pub(crate) fn is_retry(&self, request: &Request, version: LogVersion) -> bool {
        self.records.by_key(&request.id).is_some_and(|it| {
            request.repeats(it.command) && matches!(it.answer, Answer::Known(_))
                || version.has(Feature::BestItemFirst) && it.got_nothing()
        })
    }

    /// Whether a request has delivered this item, or is cancelled. In both cases, a retry takes nothing.
    pub(crate) fn can_repeat(&self, id: RequestId, item: willow_model::Id) -> bool {
        let has_item = |record: &Record| record.delivered().is_some_and(|items| items.contains(&item));
        self.records.by_key(&id).is_some_and(|record| record.answer == Answer::Cancelled || has_item(record))
    }

    /// The answer that was chosen for a dequeue whose anchor is here.
    pub(crate) fn choice(&self, id: RequestId) -> Option<Choice> {
        let Answer::Known(bytes) = &self.records.by_key(&id.of_choice())?.answer else { return None };
        let RecordedAnswer::Whole(outcome) = RecordedAnswer::decode(bytes) else { return None };
        if let Outcome::Partition(PartitionOutcome::Chosen(choice)) = *outcome { Some(choice) } else { None }
    }

    /// Whether the anchor of a dequeue has noted several attempts, or a choice.
    pub(crate) fn is_contested(&self, id: RequestId) -> bool {
        self.records.slot(&id.of_choice()).is_some()
    }

    /// Without a choice, this only notes that there are several attempts. It is recorded like an answer, so it expires like one, and
    /// moves with the hash of the anchor.
    pub(crate) fn set_choice(&mut self, id: RequestId, choice: Option<Choice>, now_ms: u64, version: LogVersion) {
        let request = Request { id: id.of_choice(), ..Request::unnamed(0, CallId::first(0), None) };
        let outcome = Outcome::Partition(choice.map_or(PartitionOutcome::Repeated, PartitionOutcome::Chosen));
        self.records.slot(&request.id).and_then(|old| self.remove(old));
        self.record(&request, &outcome, now_ms, version);
        self.set_value_hash(&request.id, id.anchor());
    }

    /// The first wait from this one on, and its record.
    pub(crate) fn wait_from(&self, from: WaiterId) -> Option<(WaiterId, &Record)> {
        self.waiting.range(from..).next().and_then(|(waiter, slot)| Some((*waiter, self.records.get(*slot)?)))
    }

    /// Adds the record of another partition. If it is that of a wait, the wait has this id here. Returns false if the id of the
    /// request is taken.
    pub(crate) fn import(&mut self, mut record: Record, waiter: Option<WaiterId>, version: LogVersion) -> bool {
        // Both partitions have served a waiting worker, and one of them must still take its items back.
        if version.has(Feature::AnchoredDequeues)
            && self.records.by_key(&record.id).is_some_and(|own| own.answer != record.answer)
            && record.delivered().is_some_and(|items| !items.is_empty())
        {
            (record.id, record.is_anchor) = (record.id.displaced(), false);
        }
        // The cancellation has left this answer in place, or has yet to see it.
        if version.has(Feature::AddedGrants)
            && self.records.by_key(&record.id).is_some_and(Record::is_cancellation)
            && record.known_answer().is_some()
            && !record.got_nothing()
        {
            self.records.slot(&record.id).and_then(|slot| self.remove(slot));
        }
        let is_new = self.records.slot(&record.id).is_none();
        if is_new {
            self.insert(Record { answer: waiter.map_or(record.answer, Answer::Waiting), ..record }, version);
        }
        is_new
    }
}

#[cfg(test)]
mod tests;
