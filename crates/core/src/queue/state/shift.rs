//! The times in the rows of the Queue: see [`crate::time_shift`].

use super::{
    finished_items::{Ending, FinishedItem},
    history::{HistoryEntry, Minute, WorkResult},
    idempotency_keys::IdempotencyKey,
    query_taints::QueryTaints,
    rows::{
        Channel, ContentType, DeadLetter, Held, Item, ItemNotes, Lease, Membership, Meta, PauseRow, QueueRow, Rare,
        RareFields, State,
    },
    schedules::Schedule,
};
use crate::{
    queue::PauseKind,
    time_shift::{Shift, TimeShift, shift_fields, timeless},
};

timeless!(WorkResult, PauseKind, ContentType);

shift_fields! {
    QueueRow {
        id, name, key_values, config, revision, created, deleting, moved_to, pauses, purges: not_moved,
        buckets_with_capacity: not_moved, sweep: not_moved, has_job, sources: not_moved, receipts: not_moved,
        finished_check_ms: not_moved, evicted_results: count, oversized_recheck: not_moved, operations: not_moved,
        imported_operations: not_moved, declared, recount_from: not_moved, runs_of_removed_schedules: not_moved,
    }
    PauseRow { id, kind, query, until_ms: log_time, since_ms: log_time }
    QueryTaints { filter, taints }
    Channel {
        id, queue, key_values, meta, revision, blocked_by: not_moved, limit_history: not_moved, delivered,
        delivered_ms: log_time, state: not_moved, is_strict, front_until, blocking_unit, is_blocked_at_zero,
        waits_for_any,
    }
    Meta { pairs, taints }
    Item {
        id, channel, attempts, sequence, position, revision, enqueued_ms: log_time, expired, state, data, content_type, options,
        is_oversized, expired_leases, payload, rare,
    }
    RareFields { expires_ms: log_time, reason, trace, after, notes }
    Lease {
        token, expires_ms: log_time, lease_ms: duration, consumer, progress, request, windows, timeout_ms: log_time, version,
    }
    Held { others, ignores_failures, failed, due_ms: log_time }
    ItemNotes { membership, awaited_groups, awaited_queues, past, failure, is_merge, copy_of, is_outdated, handler, is_revised, equivalent: count }
    Membership { group, index }
    DeadLetter { queue, channel, key_values, item, death, died, died_ms: log_time, waited_ms: duration, is_pinned }
    FinishedItem { queue, channel, key_values, item, ending, added_by }
    Ending { result, output, consumer, worked_ms: duration, used, ended_ms: log_time, waited_ms: duration }
    HistoryEntry {
        number: count, item, key_values, result, reason, consumer, attempt, waited_ms: duration, worked_ms: duration,
        ended_ms: log_time, output, revision, progress, priority, weight, runs_alone, enqueued_ms: log_time, payload, costs,
        used, groups, is_recorded,
    }
    Minute {
        number: log_minute, enqueued, started, done, failed, dead, cancelled, waited_ms: duration, worked_ms: duration,
    }
    Schedule { channel, queue, item, timetable, revision, due_ms: wall_time, last, set_by, is_paused, owner, is_unplanned }
    IdempotencyKey { queue, name, enqueued, expires_ms: log_time, fingerprint: count, value_hash, equivalent: count }
}

impl Shift for Rare {
    fn shift(&mut self, by: TimeShift) {
        self.change(|rare| rare.shift(by));
    }
}

impl Shift for State {
    fn shift(&mut self, by: TimeShift) {
        match self {
            Self::Waiting => {}
            Self::Delayed { due_ms } => *due_ms = by.time(*due_ms),
            Self::InFlight(lease) => lease.shift(by),
        }
    }
}
