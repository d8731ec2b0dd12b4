//! Converts the times in a row from the clock of one Raft group to that of another.
//!
//! A transfer can only import types that implement [`Shift`], and a plain `u64` does not. [`shift_fields!`] lists all fields of a
//! struct. So a new field or a new kind of row does not compile until it says whether it is a time.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use willow_model::{Holding, Id, Key, KeyValues, Revision, Value};
use willow_query::{Filter, Query};

const MINUTE_MS: u64 = 60_000;

/// How far the clock of a transfer's receiver is ahead of the time at which the sender has paused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TimeShift {
    by_ms: i64,
    /// Before [`crate::Feature::ShiftedTimes`], only leases, waits and windows moved, and only forward. Their imports add this.
    pub(crate) legacy_ms: u64,
}

impl TimeShift {
    /// Leaves all times as they are.
    pub(crate) const NONE: Self = Self { by_ms: 0, legacy_ms: 0 };

    pub(crate) const fn between(sender_ms: u64, receiver_ms: u64) -> Self {
        Self { by_ms: receiver_ms.wrapping_sub(sender_ms) as i64, legacy_ms: 0 }
    }

    pub(crate) const fn by_ms(by_ms: i64) -> Self {
        Self { by_ms, legacy_ms: 0 }
    }

    pub(crate) const fn ms(self) -> i64 {
        self.by_ms
    }

    /// See [`TimeShift::legacy_ms`].
    pub(crate) const fn legacy(sender_ms: u64, receiver_ms: u64) -> Self {
        Self { by_ms: 0, legacy_ms: receiver_ms.saturating_sub(sender_ms) }
    }

    pub(crate) const fn is_backward(self) -> bool {
        self.by_ms < 0
    }

    /// The same moment on the receiver's clock. 0 stands for "not yet" and the largest time for "never", so both stay.
    pub(crate) fn time(self, at_ms: u64) -> u64 {
        if at_ms == 0 || at_ms == u64::MAX { at_ms } else { at_ms.saturating_add_signed(self.by_ms).max(1) }
    }

    /// The minute in which this one starts on the receiver's clock. Both count from the Unix epoch.
    pub(crate) fn minute(self, number: u64) -> u64 {
        self.time(number.saturating_mul(MINUTE_MS)) / MINUTE_MS
    }
}

/// A row, or a part of one, that can move to a group with another clock.
pub(crate) trait Shift {
    /// Converts each log time in it.
    fn shift(&mut self, by: TimeShift);
}

/// A field whose type does not say whether it is a time.
pub(crate) trait Number {
    fn convert(&mut self, convert: impl Fn(u64) -> u64);
}

impl Number for Vec<u64> {
    fn convert(&mut self, convert: impl Fn(u64) -> u64) {
        self.iter_mut().for_each(|number| *number = convert(*number));
    }
}

impl Number for u64 {
    fn convert(&mut self, convert: impl Fn(Self) -> Self) {
        *self = convert(*self);
    }
}

impl Number for Option<u64> {
    fn convert(&mut self, convert: impl Fn(u64) -> u64) {
        *self = self.map(convert);
    }
}

/// A number beside a row in a parcel that is not a time.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Count(pub(crate) u64);

/// Implements [`Shift`] for structs. Each lists all its fields:
///
/// | field | meaning |
/// |---|---|
/// | `name` | Its type implements [`Shift`]. |
/// | `name: log_time` | A time of the log, in ms. It is shifted. |
/// | `name: log_minute` | The same in minutes. |
/// | `name: wall_time` | A time of the wall clock, which is the same in all groups. |
/// | `name: duration`, `name: count` | A number that is not a point in time. |
/// | `name: not_moved` | It is derived, empty in a paused partition, or replaced by the import. |
macro_rules! shift_fields {
    ($($row:ident { $($field:ident $(: $kind:ident)?),+ $(,)? })+) => {$(
        impl $crate::time_shift::Shift for $row {
            fn shift(&mut self, by: $crate::time_shift::TimeShift) {
                let Self { $($field),+ } = self;
                $($crate::time_shift::shift_fields!(@field $field, by $(, $kind)?);)+
            }
        }
    )+};
    (@field $field:ident, $by:ident) => { $crate::time_shift::Shift::shift($field, $by) };
    (@field $field:ident, $by:ident, log_time) => { $crate::time_shift::Number::convert($field, |ms| $by.time(ms)) };
    (@field $field:ident, $by:ident, log_minute) => { $crate::time_shift::Number::convert($field, |at| $by.minute(at)) };
    (@field $field:ident, $by:ident, wall_time) => { $crate::time_shift::shift_fields!(@field $field, $by, count) };
    (@field $field:ident, $by:ident, duration) => { $crate::time_shift::shift_fields!(@field $field, $by, count) };
    (@field $field:ident, $by:ident, count) => {{ let _ = $by; $crate::time_shift::Number::convert($field, |same| same) }};
    (@field $field:ident, $by:ident, not_moved) => {{ let _ = ($field, $by); }};
}

/// Implements [`Shift`] for types that cannot contain a log time, such as ids, texts and queries.
macro_rules! timeless {
    ($($type:ty),+ $(,)?) => {$(
        impl $crate::time_shift::Shift for $type {
            fn shift(&mut self, _: $crate::time_shift::TimeShift) {}
        }
    )+};
}

pub(crate) use {shift_fields, timeless};

// Only `u64` holds times.
timeless!(bool, u8, u32, i32, i64, u128, std::num::NonZeroI64, str, Arc<str>, Count);
timeless!(Id, Revision, Key, Value, KeyValues, Holding, Query, Filter);

impl<T: Shift> Shift for Option<T> {
    fn shift(&mut self, by: TimeShift) {
        if let Some(value) = self {
            value.shift(by);
        }
    }
}

impl<T: Shift + ?Sized> Shift for Box<T> {
    fn shift(&mut self, by: TimeShift) {
        T::shift(self, by);
    }
}

impl<T: Shift + Clone> Shift for Arc<T> {
    fn shift(&mut self, by: TimeShift) {
        Self::make_mut(self).shift(by);
    }
}

impl<T: Shift> Shift for [T] {
    fn shift(&mut self, by: TimeShift) {
        self.iter_mut().for_each(|value| value.shift(by));
    }
}

impl<T: Shift> Shift for Vec<T> {
    fn shift(&mut self, by: TimeShift) {
        self.as_mut_slice().shift(by);
    }
}

impl<T: Shift> Shift for VecDeque<T> {
    fn shift(&mut self, by: TimeShift) {
        self.make_contiguous().shift(by);
    }
}

impl<T: Shift> Shift for BTreeMap<Key, T> {
    fn shift(&mut self, by: TimeShift) {
        self.values_mut().for_each(|value| value.shift(by));
    }
}

macro_rules! tuples {
    ($(($($type:ident $index:tt),+))+) => {$(
        impl<$($type: Shift),+> Shift for ($($type,)+) {
            fn shift(&mut self, by: TimeShift) {
                $(self.$index.shift(by);)+
            }
        }
    )+};
}

tuples!((A 0, B 1)(A 0, B 1, C 2)(A 0, B 1, C 2, D 3));

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq)]
    struct Row {
        at_ms: u64,
        until_ms: Option<u64>,
        minute: u64,
        due_at_ms: u64,
        ttl_ms: u64,
    }

    shift_fields!(Row {
        at_ms: log_time,
        until_ms: log_time,
        minute: log_minute,
        due_at_ms: wall_time,
        ttl_ms: duration
    });

    #[test]
    fn only_log_times_move_and_in_both_directions() {
        let row = |at_ms, minute| Row { at_ms, until_ms: Some(at_ms + 1), minute, due_at_ms: 500_000, ttl_ms: 7 };
        let mut rows = (true, vec![Some(Box::new(row(600_000, 10)))]);
        rows.shift(TimeShift::between(1_000_000, 1_130_000));
        assert_eq!(rows.1, [Some(Box::new(row(730_000, 12)))]);
        rows.shift(TimeShift::between(1_000_000, 700_000));
        assert_eq!(rows.1, [Some(Box::new(row(430_000, 7)))]);
    }

    #[test]
    fn not_yet_and_never_keep_their_meaning() {
        assert_eq!([0, 5, u64::MAX].map(|at_ms| TimeShift::between(20, 10).time(at_ms)), [0, 1, u64::MAX]);
        assert_eq!([0, 5, u64::MAX].map(|at_ms| TimeShift::between(10, 20).time(at_ms)), [0, 15, u64::MAX]);
    }
}
