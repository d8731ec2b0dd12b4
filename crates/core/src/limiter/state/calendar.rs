//! Windows of the calendar: the month of a quota, for example.
//!
//! The machine knows no time zones. So the command that creates such a rule brings the offsets of its time zone, for many years.

use std::ops::Range;

use jiff::{
    ToSpan as _,
    civil::{Date, date},
};
use serde::{Deserialize, Serialize};

use crate::{
    limiter::Error,
    types::limit::{AnchorDate, DAY_MS, HOUR_MS},
};

pub use willow_model::words::CalendarPeriod;

/// 1 January 9999, in days since the Unix epoch.
const LAST_DAY: i64 = 2_932_532;
/// Offsets of one zone. Most zones have two in a year.
const OFFSETS_MAX: usize = 250;
/// No zone is further from UTC, in seconds.
const OFFSET_MAX: i32 = 26 * 3600;

/// A time zone: how far its clocks are ahead of UTC. Without offsets, it is UTC.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Zone {
    /// Its name, such as `Europe/Berlin`.
    pub name: Box<str>,
    /// In order of time: since when, in ms since the Unix epoch, and by how many seconds. The first one also holds before.
    pub offsets: Vec<(u64, i32)>,
}

impl Zone {
    pub(in crate::limiter) fn check(&self) -> Result<(), Error> {
        let is_in_order = self.offsets.is_sorted_by(|(at_ms, _), (later_ms, _)| at_ms < later_ms);
        let is_near = self.offsets.iter().all(|(_, seconds)| seconds.abs() <= OFFSET_MAX);
        if is_in_order && is_near && self.offsets.len() <= OFFSETS_MAX && self.name.len() <= 64 {
            return Ok(());
        }
        let bounds = format!("at most {OFFSETS_MAX} offsets in order of time, each of at most {OFFSET_MAX} s");
        Err(Error::OutOfBounds { field: "time_zone".into(), bounds: bounds.into() })
    }

    fn offset_ms(&self, at_ms: u64) -> i64 {
        let later = self.offsets.partition_point(|(from_ms, _)| *from_ms <= at_ms);
        self.offsets.get(later.saturating_sub(1)).map_or(0, |(_, seconds)| i64::from(*seconds) * 1000)
    }

    /// When the clocks of the zone first show this time or a later one. If it is skipped, they jump over it.
    fn first_at_ms(&self, local_ms: i64) -> u64 {
        let utc = [(0, 0)];
        let offsets = if self.offsets.is_empty() { &utc[..] } else { &self.offsets };
        let ends = offsets[1..].iter().map(|(from_ms, _)| *from_ms).chain([u64::MAX]);
        let starts = std::iter::once(0).chain(offsets[1..].iter().map(|(from_ms, _)| *from_ms));
        let first = starts.zip(ends).zip(offsets).find_map(|((from_ms, end_ms), (_, seconds))| {
            let at_ms = u64::try_from(local_ms - i64::from(*seconds) * 1000).unwrap_or(0).max(from_ms);
            (at_ms < end_ms).then_some(at_ms)
        });
        first.unwrap_or(u64::MAX)
    }
}

/// The period in which this time is. If a month lacks the day of the anchor, its last day counts.
pub(in crate::limiter) fn period_at(
    period: CalendarPeriod,
    anchor: Option<AnchorDate>,
    zone: &Zone,
    at_ms: u64,
) -> Range<u64> {
    let local_ms = i64::try_from(at_ms).unwrap_or(i64::MAX / 2).saturating_add(zone.offset_ms(at_ms));
    if period == CalendarPeriod::Hour {
        let start_ms = at_ms.saturating_sub(local_ms.rem_euclid(HOUR_MS).unsigned_abs());
        return start_ms..start_ms.saturating_add(HOUR_MS.unsigned_abs());
    }
    let today = date(1970, 1, 1).checked_add(local_ms.div_euclid(DAY_MS).min(LAST_DAY).days()).unwrap_or(Date::MAX);
    // A Monday, and the first day of a month and of a year.
    let anchor = anchor.map_or(const { date(2001, 1, 1) }, AnchorDate::date);
    let (first, next) = match period {
        CalendarPeriod::Hour | CalendarPeriod::Day => (today, today.saturating_add(1.day())),
        CalendarPeriod::Week => {
            let first = today.saturating_sub(i64::from(today.weekday().since(anchor.weekday())).days());
            (first, first.saturating_add(1.week()))
        }
        CalendarPeriod::Month => months_around(today, anchor, 1),
        CalendarPeriod::Year => months_around(today, anchor, 12),
    };
    let midnight_ms = |of: Date| of.duration_since(date(1970, 1, 1)).as_secs() * 1000;
    zone.first_at_ms(midnight_ms(first))..zone.first_at_ms(midnight_ms(next))
}

/// The first days of the period of so many months that has `today`, and of the next one.
fn months_around(today: Date, anchor: Date, months: i32) -> (Date, Date) {
    let month_of = |of: Date| i32::from(of.year()) * 12 + i32::from(of.month());
    let start = |number: i32| anchor.saturating_add((number * months).months());
    let number = (month_of(today) - month_of(anchor)).div_euclid(months);
    let number = if start(number) > today { number - 1 } else { number };
    (start(number), start(number + 1))
}

impl AnchorDate {
    fn date(self) -> Date {
        date(1970, 1, 1).saturating_add(i64::from(self.0).clamp(0, LAST_DAY).days())
    }

    /// Reads a date such as `2026-03-15`, from 1970 on.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let days = Date::strptime("%Y-%m-%d", text).ok()?.duration_since(date(1970, 1, 1)).as_hours() / 24;
        (0..=LAST_DAY).contains(&days).then_some(Self(days as i32))
    }
}

impl std::fmt::Display for AnchorDate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.date().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::limit::length_ms;

    /// The offsets of Berlin in 2026, and of a zone that skips the midnight of 1 May 2026.
    fn berlin() -> Zone {
        let offsets = vec![(1_761_440_400_000, 3600), (1_774_746_000_000, 7200), (1_792_890_000_000, 3600)];
        Zone { name: "Europe/Berlin".into(), offsets }
    }

    fn shown(period: CalendarPeriod, zone: &Zone, at: &str) -> String {
        shown_from(period, None, zone, at)
    }

    fn shown_from(period: CalendarPeriod, anchor: Option<AnchorDate>, zone: &Zone, at: &str) -> String {
        let at_ms = at.parse::<jiff::Timestamp>().unwrap().as_millisecond().unsigned_abs();
        let range = period_at(period, anchor, zone, at_ms);
        assert!(range.contains(&at_ms), "{at} is in {range:?}");
        assert!(range.end - range.start <= length_ms(period) + 3_600_000);
        let time = |ms: u64| jiff::Timestamp::from_millisecond(ms.cast_signed()).unwrap().to_string();
        format!("{} {}", time(range.start), time(range.end))
    }

    #[test]
    fn periods_begin_where_the_clocks_of_the_zone_say() {
        use CalendarPeriod::{Day, Hour, Month, Week};
        let utc = Zone::default();
        assert_eq!(shown(Month, &utc, "2026-02-28T23:59:59Z"), "2026-02-01T00:00:00Z 2026-03-01T00:00:00Z");
        assert_eq!(shown(Week, &utc, "2026-12-22T21:00:00Z"), "2026-12-21T00:00:00Z 2026-12-28T00:00:00Z");
        assert_eq!(shown(Hour, &utc, "2026-12-22T21:10:00Z"), "2026-12-22T21:00:00Z 2026-12-22T22:00:00Z");
        let berlin = berlin();
        assert_eq!(shown(Month, &berlin, "2026-03-31T21:59:59Z"), "2026-02-28T23:00:00Z 2026-03-31T22:00:00Z");
        assert_eq!(shown(Day, &berlin, "2026-03-29T12:00:00Z"), "2026-03-28T23:00:00Z 2026-03-29T22:00:00Z");
        assert_eq!(shown(Month, &berlin, "2026-10-31T23:00:00Z"), "2026-10-31T23:00:00Z 2026-11-30T23:00:00Z");
        // Here, clocks go from 00:00 to 01:00 on 1 May, which is 22:00 UTC.
        let skips = Zone { name: "x".into(), offsets: vec![(0, 7200), (1_777_586_400_000, 10_800)] };
        assert_eq!(shown(Month, &skips, "2026-05-01T12:00:00Z"), "2026-04-30T22:00:00Z 2026-05-31T21:00:00Z");
        assert_eq!(shown(Month, &skips, "2026-04-30T21:59:59Z"), "2026-03-31T22:00:00Z 2026-04-30T22:00:00Z");
    }

    #[test]
    fn periods_follow_their_anchor_date() {
        use CalendarPeriod::{Month, Week, Year};
        for (period, anchor, today, expected) in [
            (Month, "2025-01-31", "2026-02-27", "2026-01-31 2026-02-28"),
            (Month, "2025-01-31", "2026-02-28", "2026-02-28 2026-03-31"),
            (Month, "2030-06-15", "2026-01-14", "2025-12-15 2026-01-15"),
            (Year, "2024-02-29", "2027-12-01", "2027-02-28 2028-02-29"),
            (Year, "", "2026-12-31", "2026-01-01 2027-01-01"),
            (Week, "2026-12-02", "2026-12-22", "2026-12-16 2026-12-23"),
        ] {
            let shown = shown_from(period, AnchorDate::parse(anchor), &Zone::default(), &format!("{today}T00:00:00Z"));
            assert_eq!(shown.replace("T00:00:00Z", ""), expected);
        }
        assert_eq!(AnchorDate::parse("2026-02-30"), None);
    }

    #[test]
    fn a_zone_is_bounded() {
        assert_eq!(berlin().check(), Ok(()));
        for offsets in [vec![(2, 0), (1, 0)], vec![(1, 100_000)], (0..251).map(|at_ms| (at_ms, 0)).collect()] {
            assert!(Zone { name: "x".into(), offsets }.check().is_err());
        }
    }
}
