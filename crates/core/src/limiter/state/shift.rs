//! The times in the rows of the Limiter: see [`crate::time_shift`].

use super::{
    calendar::Zone,
    rows::{Attribution, BucketStarts, Counter, Hold, HoldCharge, Override, Rule, RuleWindow, Waiter, WaiterKind},
};
use crate::{
    limiter::{FlowControl, RuleMode},
    time_shift::{Shift, TimeShift, shift_fields, timeless},
};

timeless!(FlowControl, RuleMode, Zone);

shift_fields! {
    Rule {
        id, name, key_values, limit, mode, revision, shadow_denials: count, epoch, stage: not_moved, caller,
        recheck: not_moved, unit, anchor, spans_queues, owner, succession: not_moved, flow, generation,
        inheritance: not_moved, is_retired,
    }
    RuleWindow { rule, since, from_ms: log_time, zone }
    Override { id, rule, name, key_values, limit, revision, stage: not_moved, caller, guarantee: count, anchor }
    BucketStarts { id, rule, since, key_values, starts, awaited_by: not_moved, due_ms: log_time, reset, anchor, throttle, heirs: not_moved, attribution }
    Counter { id, key_values, free: count, held: count, revision, free_costs, held_costs, free_since }
    Hold {
        id, counter, amount: count, ttl_ms: duration, expires_ms: log_time, give_back_ms: log_time, owner, since_ms: log_time,
        costs, charged,
    }
    HoldCharge { windows, at_ms: log_time, at }
    Waiter {
        id, key_values, amount: count, kind, lines: not_moved, costs, loans, starves_since_ms: log_time,
        unused_windows_ms: duration, waits: not_moved, keeps_until_ms: not_moved,
    }
}

impl Shift for WaiterKind {
    fn shift(&mut self, by: TimeShift) {
        match self {
            Self::Increment { hold_ttl_ms: _, entropy: _, deadline_ms, owner: _, within: _ } => {
                *deadline_ms = by.time(*deadline_ms);
            }
            Self::Claim => {}
        }
    }
}

impl Shift for Attribution {
    fn shift(&mut self, by: TimeShift) {
        if let Self::Part { brought, .. } = self {
            brought.shift(by);
        }
    }
}
