//! Counters and histograms of attempts, for Prometheus. They are replicated, so neither a restart nor a new leader resets them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::{Key, Value, words::WorkResult};

use super::{bloom::hash_of, record::Record};
use crate::{
    limits,
    queue::{QueueConfig, state::rows::QueueRow},
    table::{Row, Slot, Table},
};

/// The upper bounds of the buckets, in ms. One more bucket has the rest.
pub const METER_BUCKETS_MS: [u64; 11] =
    [10, 50, 250, 1_000, 2_500, 10_000, 30_000, 120_000, 600_000, 3_600_000, 21_600_000];
/// The labels of the attempts that have no series of their own.
const OTHER: u64 = 0;
/// The value of a label that an attempt has lost to the bounds.
const OTHER_VALUE: &str = "_other";

/// How long attempts have waited or run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Durations {
    /// By [`METER_BUCKETS_MS`]. They are not cumulative.
    pub buckets: [u64; METER_BUCKETS_MS.len() + 1],
    /// Their sum.
    pub sum_ms: u64,
}

impl Durations {
    fn add(&mut self, ms: u64) {
        self.buckets[METER_BUCKETS_MS.partition_point(|bound| *bound < ms)] += 1;
        self.sum_ms = self.sum_ms.saturating_add(ms);
    }
}

/// The attempts of a queue that have the same values for its `metric_keys`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Meter {
    /// These values. `None` for all attempts beyond the bounds.
    pub labels: Option<Vec<(Key, Value)>>,
    /// Successes.
    pub completed: u64,
    /// Items that became dead letters.
    pub failed: u64,
    /// Failed attempts that were not the last.
    pub retried: u64,
    /// Items that were cancelled, purged or superseded.
    pub cancelled: u64,
    /// Of the attempts that a worker has had.
    pub waited: Durations,
    /// The same.
    pub worked: Durations,
}

impl Meter {
    /// Adds the attempts of another one.
    pub fn merge(&mut self, other: &Self) {
        self.completed += other.completed;
        self.failed += other.failed;
        self.retried += other.retried;
        self.cancelled += other.cancelled;
        for (sum, part) in [(&mut self.waited, &other.waited), (&mut self.worked, &other.worked)] {
            sum.buckets.iter_mut().zip(part.buckets).for_each(|(sum, part)| *sum += part);
            sum.sum_ms = sum.sum_ms.saturating_add(part.sum_ms);
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queue) struct MeterRow {
    pub(in crate::queue) queue: Slot<QueueRow>,
    /// The hash of its labels.
    pub(in crate::queue) series: u64,
    pub(in crate::queue) used_ms: u64,
    pub(in crate::queue) meter: Meter,
}

impl Row for MeterRow {
    type Key = (Slot<QueueRow>, u64);
    fn key(&self) -> Self::Key {
        (self.queue, self.series)
    }
}

/// The meters of a space.
#[derive(Debug, Default)]
pub(in crate::queue) struct Meters {
    rows: Table<MeterRow>,
    /// Derived.
    by_queue: BTreeMap<Slot<QueueRow>, Vec<Slot<MeterRow>>>,
}

impl Meters {
    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn table(&mut self) -> &mut Table<MeterRow> {
        &mut self.rows
    }

    pub(in crate::queue) const fn rows(&self) -> &Table<MeterRow> {
        &self.rows
    }

    pub(super) fn count(&mut self, queue: Slot<QueueRow>, config: &QueueConfig, attempt: &Record) {
        let slot = self.series_of(queue, config, attempt);
        let MeterRow { used_ms, meter, .. } = self.rows.get_mut(slot).expect("it was just found");
        *used_ms = attempt.recorded_ms;
        *match attempt.tag.result {
            WorkResult::Done => &mut meter.completed,
            WorkResult::Dead => &mut meter.failed,
            WorkResult::Failed => &mut meter.retried,
            WorkResult::Cancelled => &mut meter.cancelled,
        } += 1;
        if attempt.tag.has_run {
            meter.waited.add(attempt.waited_ms);
            meter.worked.add(attempt.worked_ms);
        }
    }

    /// Beyond the bounds, an attempt keeps only its first label, so that many tenants do not hide which task fails.
    fn series_of(&mut self, queue: Slot<QueueRow>, config: &QueueConfig, attempt: &Record) -> Slot<MeterRow> {
        let keys = config.metric_keys().count();
        let series_with = |kept: usize| {
            let pairs =
                || config.metric_keys().take(kept).filter_map(|key| Some((key, attempt.key_values.get_encoded(key)?)));
            let add = |hash: u64, (key, value): (&str, &[u8])| hash.rotate_left(1) ^ hash_of(key.as_bytes(), value);
            let is_short = pairs().all(|(_, value)| value.len() <= limits::METRIC_VALUE_BYTES);
            is_short.then(|| pairs().fold(2 * (keys - kept) as u64, add) | 1)
        };
        let exact = series_with(keys);
        if let Some(slot) = exact.and_then(|series| self.rows.slot(&(queue, series))) {
            return slot;
        }
        let coarse = (keys > 1).then(|| series_with(1)).flatten();
        let known = coarse.filter(|series| self.rows.slot(&(queue, *series)).is_some());
        self.make_capacity(queue, known.unwrap_or(OTHER), attempt.recorded_ms);
        let (series, kept) = match (exact, coarse) {
            (Some(series), _) if self.has_capacity(queue, limits::METRIC_SERIES) => (series, Some(keys)),
            (_, Some(series)) if known.is_some() || self.has_capacity(queue, 2 * limits::METRIC_SERIES) => {
                (series, Some(1))
            }
            _ => (OTHER, None),
        };
        self.rows.slot(&(queue, series)).unwrap_or_else(|| {
            let labels = kept.map(|kept| {
                let value = |at, key| {
                    if at < kept { Some(attempt.key_values.get(key)?.to_value()) } else { Some(OTHER_VALUE.into()) }
                };
                config
                    .metric_keys()
                    .enumerate()
                    .filter_map(|(at, key)| Some((Key::new(key).ok()?, value(at, key)?)))
                    .collect()
            });
            let slot =
                self.rows.insert(MeterRow { queue, series, used_ms: 0, meter: Meter { labels, ..Meter::default() } });
            self.by_queue.entry(queue).or_default().push(slot);
            slot
        })
    }

    fn has_capacity(&self, queue: Slot<QueueRow>, most: usize) -> bool {
        self.by_queue.get(&queue).map_or(0, Vec::len) < most && self.rows.len() < limits::METRIC_SERIES_OF_SPACE
    }

    /// Removes the unused series of a queue that has no capacity. `fallback` is the series that counts the attempt otherwise.
    fn make_capacity(&mut self, queue: Slot<QueueRow>, fallback: u64, now_ms: u64) {
        // A queue with many values gets here with nearly every attempt, so it searches only once per second.
        let has_searched = self.rows.by_key(&(queue, fallback)).is_some_and(|row| row.used_ms / 1000 == now_ms / 1000);
        if !has_searched && !self.has_capacity(queue, limits::METRIC_SERIES) {
            self.forget(queue, |row| row.used_ms.saturating_add(limits::METRIC_UNUSED_MS) <= now_ms);
        }
    }

    pub(in crate::queue) fn forget_series(&mut self, slot: Slot<MeterRow>) {
        if let Some((queue, series)) = self.rows.get(slot).map(Row::key) {
            self.forget(queue, |row| row.series == series);
        }
    }

    pub(in crate::queue) fn forget_all(&mut self, queue: Slot<QueueRow>) {
        self.forget(queue, |_| true);
        self.by_queue.remove(&queue);
    }

    fn forget(&mut self, queue: Slot<QueueRow>, is_gone: impl Fn(&MeterRow) -> bool) {
        let Some(own) = self.by_queue.get_mut(&queue) else { return };
        own.retain(|slot| !(self.rows.get(*slot).is_some_and(&is_gone) && self.rows.remove(*slot).is_some()));
    }

    pub(super) fn rebuild(&mut self) {
        self.rows.iter().for_each(|(slot, row)| self.by_queue.entry(row.queue).or_default().push(slot));
    }
}
