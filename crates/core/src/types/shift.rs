//! The times in those types that are parts of rows: see [`crate::time_shift`].

use willow_model::words::{Death, GrantEnd, OnFailure, Position};

use super::{
    attempt::{FailedAttempt, PastAttempts},
    costs::Costs,
    dequeue::Dequeue,
    item::{
        After, Backoff, Data, FailureHandler, Inherited, ItemOptions, ItemSource, JobDeclaration, JobOptions, NewItem,
        Other, SomeItemOptions, Timing,
    },
    item_group::{GroupTies, Member, MemberCounts},
    limit::{AnchorDate, Limit, RuleOwner},
    lock::{Mode, SessionId},
    payload::{Blob, PayloadRef},
    queue::{LastDue, QueueConfig, ScheduleOwner, Taint, Timetable},
    queue_outcome::{Enqueued, How, LeaseToken},
    task::{JobFailure, QueueDeclaration},
    transfer::Parcel,
};
use crate::time_shift::{Shift, TimeShift, shift_fields, timeless};

timeless!(Death, GrantEnd, OnFailure, Position, How, Mode, SessionId, LeaseToken, AnchorDate);
timeless!(Costs, Data, Blob, PayloadRef, Taint, Timetable, Other);
timeless!(crate::access::Reach, crate::queue::Behind);
timeless!(FailureHandler, Inherited, JobOptions, JobFailure, RuleOwner, ScheduleOwner);
// Parts of requests. Callers do not know the time of the log.
timeless!(Dequeue, SomeItemOptions, JobDeclaration, QueueDeclaration);
// Its row is shifted when it is opened.
timeless!(Parcel);

shift_fields! {
    FailedAttempt { attempt, consumer, started_ms: log_time, ended_ms: log_time, reason, traceback }
    PastAttempts { checkpoint, progress, failures }
    Backoff { initial_ms: duration, factor_milli, max_ms: duration, jitter_milli }
    ItemOptions {
        updatable, max_attempts, backoff, retry_position, lease_ms: duration, priority, weight, in_order, costs,
        max_runtime_ms: duration, inherited, job,
    }
    NewItem {
        key_values, data, content_type, options, delay_ms: duration, expires_in_ms: duration, idempotency_key, trace, timing,
        source, costs, member, declared, on_failure, copy_of, behind, read_from,
    }
    Timing { due_ms: wall_time, postpone_max_ms: duration, after, newest_known }
    After { others, ignores_failures, ended, within }
    ItemSource { name, position: count, id: count, created_ms: wall_time }
    Member { group, index }
    MemberCounts { total, done, failed, cancelled }
    GroupTies { member_of, after }
    QueueConfig {
        max_items: count, max_dead_letters: count, defaults, max_bytes: count,
        keep_results_ms: duration, keep_records_ms: duration, max_record_bytes: count, metric_keys, on_failure,
    }
    // The result of adding the item is only shown.
    LastDue { due_ms: wall_time, added: not_moved }
    Enqueued { item, channel, revision, how, waits_for, max_weight: count, unknown_after, is_too_costly }
}

impl Shift for Limit {
    fn shift(&mut self, _: TimeShift) {
        match self {
            Self::At(_) | Self::Unlimited | Self::Window { limit: _, per_ms: _, calendar: _ } => {}
        }
    }
}
