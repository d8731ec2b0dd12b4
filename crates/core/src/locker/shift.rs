//! The times in the rows of the Locker: see [`crate::time_shift`].

use super::{
    holders::{Holder, Holders, Shared},
    rows::{Lock, SessionRow, Waiter, Want},
};
use crate::time_shift::{Shift, TimeShift, shift_fields};

shift_fields! {
    SessionRow {
        id, ttl_ms: duration, deadline_ms: log_time, owner, implicit, ending, held_anew: not_moved, held: not_moved,
        wanted: not_moved, has_expired, value_hash,
    }
    Lock { id, key_values, revision, newest, holders, unserved, line: not_moved, wanted: not_moved }
    Holder { session, mode, token, depth, since_ms: log_time, upgraded }
    Shared { token, depth }
    Waiter { id, session, wants, since_ms: log_time, deadline_ms: log_time, starts_session, within }
    Want { lock, mode, upgrade }
}

impl Shift for Holders {
    fn shift(&mut self, by: TimeShift) {
        let mut holders: Vec<Holder> = self.iter().cloned().collect();
        holders.shift(by);
        *self = holders.into();
    }
}
