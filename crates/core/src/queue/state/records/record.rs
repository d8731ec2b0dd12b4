//! One record: the end of an attempt, the end of an item, or both.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use willow_model::{
    Id, KeyValues, Revision,
    words::{Death, JobState, WorkResult},
};

use crate::{
    access::identity::IdentityNumber,
    limiter::Costs,
    payload::{Blob, HasPayload, PayloadRef},
    queue::state::rows::{ContentType, Item},
    time_shift::{shift_fields, timeless},
    types::{
        attempt::PastAttempts,
        item::ItemOptions,
        item_group::{GroupTies, Member},
        queue_outcome::LeaseToken,
        task::JobFailure,
    },
};

/// What a record counts toward `max_record_bytes` until it is sealed, besides its texts.
const OPEN_RECORD_BYTES: usize = 64;

/// See the module. Readers also describe the rows in memory in this form, so that one query covers everything.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::queue) struct Record {
    pub(in crate::queue) item: Id,
    /// Its position in the history of its queue.
    pub(in crate::queue) number: u64,
    pub(in crate::queue) key_values: KeyValues,
    pub(in crate::queue) tag: Tag,
    pub(in crate::queue) attempts: u32,
    pub(in crate::queue) revision: Revision,
    pub(in crate::queue) enqueued_ms: u64,
    /// 0 for an unfinished item.
    pub(in crate::queue) ended_ms: u64,
    /// Its retention counts from here. It is later than `ended_ms` for a dead letter or the member of a group.
    pub(in crate::queue) recorded_ms: u64,
    pub(in crate::queue) waited_ms: u64,
    pub(in crate::queue) worked_ms: u64,
    pub(in crate::queue) consumer: Option<Box<str>>,
    pub(in crate::queue) reason: Option<Box<str>>,
    pub(in crate::queue) data_bytes: u32,
    pub(in crate::queue) output_bytes: u32,
    pub(in crate::queue) options: Arc<ItemOptions>,
    pub(in crate::queue) content_type: ContentType,
    pub(in crate::queue) details: Option<Box<Details>>,
    pub(in crate::queue) body: Option<Body>,
}

/// What has happened. In a segment, this is one small number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::queue) struct Tag {
    /// The state of the job, if `is_job`.
    pub(in crate::queue) state: JobState,
    pub(in crate::queue) result: WorkResult,
    pub(in crate::queue) death: Option<Death>,
    /// It is an entry of the history, and statistics count it.
    pub(in crate::queue) is_attempt: bool,
    /// It is the one record that stands for its item.
    pub(in crate::queue) is_job: bool,
    /// A worker has had the item, so the durations are those of an attempt.
    pub(in crate::queue) has_run: bool,
}

/// What most records do not have.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::queue) struct Details {
    pub(in crate::queue) progress: Option<Box<str>>,
    pub(in crate::queue) used: Costs,
    pub(in crate::queue) trace: Option<Arc<str>>,
    pub(in crate::queue) groups: Option<Box<GroupTies>>,
    pub(in crate::queue) member: Option<Member>,
    pub(in crate::queue) after_groups: Vec<KeyValues>,
    pub(in crate::queue) is_before_priorities: bool,
    pub(in crate::queue) letter: Option<Box<ArchivedLetter>>,
    /// So that a reader is told if the body is gone.
    pub(in crate::queue) has_logs: bool,
    /// The lease whose end has ended the attempt. Its worker can still add logs.
    pub(in crate::queue) expired_lease: Option<LeaseToken>,
    /// The version of the worker.
    #[serde(rename = "+21 version")]
    pub(in crate::queue) version: Option<Arc<str>>,
    /// Set for a failure handler.
    #[serde(rename = "+21 failure")]
    pub(in crate::queue) failure: Option<Box<JobFailure>>,
    /// The item that it was restored from.
    #[serde(rename = "+22 copy_of")]
    pub(in crate::queue) copy_of: Option<Id>,
}

/// What a redrive needs of a dead letter. Its data and its past attempts are in the body.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::queue) struct ArchivedLetter {
    pub(in crate::queue) item: Item,
    pub(in crate::queue) died: Revision,
    pub(in crate::queue) added_by: Option<IdentityNumber>,
}

impl PartialEq for ArchivedLetter {
    fn eq(&self, other: &Self) -> bool {
        (self.item.id, self.died) == (other.item.id, other.died)
    }
}

/// The large part of a record. Retention can remove it before the rest.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::queue) struct Body {
    pub(in crate::queue) data: Option<Blob>,
    pub(in crate::queue) output: Option<Blob>,
    pub(in crate::queue) traceback: Option<Blob>,
    pub(in crate::queue) logs: Option<Blob>,
    pub(in crate::queue) past: PastAttempts,
}

/// Records of different classes never share a segment, because retention treats them differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::queue) enum Class {
    /// Successes and cancellations without a result.
    Plain,
    /// Those with a result.
    Results,
    /// Failed attempts, and deleted dead letters.
    Failures,
    /// Dead letters beyond `max_dead_letters`.
    DeadLetters,
}

impl Class {
    pub(in crate::queue) const ALL: [Self; 4] = [Self::Plain, Self::Results, Self::Failures, Self::DeadLetters];
    pub(in crate::queue) const SUCCESSES: [Self; 2] = [Self::Plain, Self::Results];

    pub(in crate::queue) const fn is_success(self) -> bool {
        matches!(self, Self::Plain | Self::Results)
    }
}

impl Record {
    pub(in crate::queue) fn class(&self) -> Class {
        match self.tag.result {
            _ if self.letter().is_some() => Class::DeadLetters,
            WorkResult::Failed | WorkResult::Dead => Class::Failures,
            WorkResult::Done | WorkResult::Cancelled if self.output_bytes > 0 => Class::Results,
            WorkResult::Done | WorkResult::Cancelled => Class::Plain,
        }
    }

    /// Whether it is among the finished items while it has its body.
    pub(super) fn is_finished(&self) -> bool {
        self.tag.is_job && (self.output_bytes > 0 || self.tag.result == WorkResult::Done)
    }

    pub(in crate::queue) fn letter(&self) -> Option<&ArchivedLetter> {
        self.details.as_ref()?.letter.as_deref()
    }

    /// What an archived dead letter needs before it can run again.
    pub(super) fn dependencies(&self) -> &[Id] {
        self.letter().map_or(&[], |letter| letter.item.dependencies())
    }

    pub(super) fn drop_dependencies(&mut self, has_succeeded: impl Fn(Id) -> bool) {
        let held = self.details.as_mut().and_then(|details| details.letter.as_mut()?.item.rare.after_mut());
        held.into_iter().for_each(|held| held.others.retain(|other| !has_succeeded(*other)));
    }

    pub(in crate::queue) fn payloads(&self) -> impl Iterator<Item = PayloadRef> {
        self.body.iter().flat_map(Body::blobs).filter_map(HasPayload::payload)
    }

    pub(super) fn body_bytes(&self) -> u64 {
        self.body.iter().flat_map(Body::blobs).map(|blob| blob.size() as u64).sum()
    }

    /// Approximate size without its body. It must be the same on all replicas.
    pub(super) fn head_bytes(&self) -> u64 {
        let texts = [&self.reason, &self.consumer].into_iter().flatten().map(|text| text.len()).sum::<usize>();
        let details = self.details.as_ref().map_or(0, willow_encoding::fixed_len);
        (OPEN_RECORD_BYTES + self.key_values.as_bytes().len() + texts + details) as u64
    }
}

impl Body {
    fn blobs(&self) -> impl Iterator<Item = &Blob> {
        [&self.data, &self.output, &self.traceback, &self.logs].into_iter().flatten().chain(self.past.blobs())
    }
}

/// Positions in these lists are stored in segments.
const STATES: [JobState; 8] = [
    JobState::Done,
    JobState::Cancelled,
    JobState::Purged,
    JobState::Superseded,
    JobState::Dead,
    JobState::Waiting,
    JobState::Delayed,
    JobState::InFlight,
];
const RESULTS: [WorkResult; 4] = [WorkResult::Done, WorkResult::Cancelled, WorkResult::Failed, WorkResult::Dead];
const DEATHS: [Option<Death>; 4] = [None, Some(Death::AttemptsExhausted), Some(Death::Expired), Some(Death::GivenUp)];

impl Tag {
    /// All codes are below this.
    pub(in crate::queue) const CODES: usize = 1 << 10;

    pub(super) fn code(self) -> u16 {
        fn position<T: PartialEq>(all: &[T], one: &T) -> u16 {
            all.iter().position(|other| other == one).expect("the list is complete") as u16
        }
        u16::from(self.has_run)
            | u16::from(self.is_attempt) << 1
            | u16::from(self.is_job) << 2
            | position(&STATES, &self.state) << 3
            | position(&RESULTS, &self.result) << 6
            | position(&DEATHS, &self.death) << 8
    }

    #[inline]
    pub(in crate::queue) const fn of_code(code: u64) -> Self {
        Self {
            has_run: code & 1 != 0,
            is_attempt: code & 2 != 0,
            is_job: code & 4 != 0,
            state: STATES[(code >> 3) as usize % STATES.len()],
            result: RESULTS[(code >> 6) as usize % RESULTS.len()],
            death: DEATHS[(code >> 8) as usize % DEATHS.len()],
        }
    }
}

timeless!(Tag);

shift_fields! {
    Record {
        item, number: count, key_values, tag, attempts, revision, enqueued_ms: log_time, ended_ms: log_time,
        recorded_ms: log_time, waited_ms: duration, worked_ms: duration, consumer, reason, data_bytes, output_bytes,
        // Options have no points in time, and records share them.
        options: not_moved, content_type, details, body,
    }
    Details {
        progress, used, trace, groups, member, after_groups, is_before_priorities, letter, has_logs, expired_lease, version, failure,
        copy_of,
    }
    ArchivedLetter { item, died, added_by }
    Body { data, output, traceback, logs, past }
}
