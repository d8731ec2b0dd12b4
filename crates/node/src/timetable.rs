//! The calendar: when a recurring item is due.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _, ZonedDateTime};
use willow_core::{
    limiter::{CalendarPeriod, Zone},
    queue::{Period, Timetable},
};

/// Why a timetable cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimetableError {
    /// This is not a time zone.
    #[error(
        "there is no time zone {0:?}; use a name of the IANA time zone database, such as \"Europe/Berlin\" or \"UTC\""
    )]
    NoSuchTimeZone(String),
    /// This is not a timestamp.
    #[error("{0:?} is not a timestamp with a UTC offset; write it like \"2026-12-24T08:00:00+01:00\"")]
    NoTime(String),
    /// This is not a cron expression.
    #[error("{expression:?} is not a cron expression: {reason}; for example, \"0 2 * * MON-FRI\" is 02:00 on weekdays")]
    NoCronExpression {
        /// The expression.
        expression: String,
        /// What is wrong.
        reason: String,
    },
}

/// The parts of a cron expression, and what each can be. Most expressions have neither seconds nor a year.
const PARTS: [(&str, &str); 7] = [
    ("second", "0 to 59"),
    ("minute", "0 to 59"),
    ("hour", "0 to 23"),
    ("day of the month", "1 to 31, or L for the last day"),
    ("month", "1 to 12, or JAN to DEC"),
    ("day of the week", "0 to 7, or SUN to SAT"),
    ("year", "a year such as 2030"),
];

/// How many years ahead [`zone`] knows when clocks change.
const YEARS: i64 = 50;

/// A time zone for the machine, which knows none itself: how far its clocks are ahead of UTC, from now on.
///
/// # Errors
/// If there is no such time zone.
pub fn zone(name: &str, now_ms: u64) -> Result<Zone, TimetableError> {
    let zone = time_zone(name)?;
    let Some(now) = at(now_ms, &zone) else { return Ok(Zone { name: name.into(), offsets: Vec::new() }) };
    let last = now.checked_add(YEARS.years()).unwrap_or_else(|_| now.clone()).timestamp();
    let ms = |time: Timestamp| u64::try_from(time.as_millisecond()).unwrap_or(0);
    // The period in which it is now may have begun before the last change.
    let before =
        zone.preceding(now.timestamp()).take(2).map(|change| (ms(change.timestamp()), change.offset().seconds()));
    let mut offsets: Vec<(u64, i32)> = before.collect();
    offsets.reverse();
    if offsets.is_empty() {
        offsets.push((0, now.offset().seconds()));
    }
    let coming = zone.following(now.timestamp()).take_while(|change| change.timestamp() < last);
    offsets.extend(coming.map(|change| (ms(change.timestamp()), change.offset().seconds())));
    offsets.dedup_by_key(|(at_ms, _)| *at_ms);
    Ok(Zone { name: name.into(), offsets })
}

/// The hour, day, week or month in which this time is. `time_ms` is in ms since the Unix epoch.
///
/// # Errors
/// If there is no such time zone.
pub fn period(unit: CalendarPeriod, zone: &str, time_ms: u64) -> Result<Period, TimetableError> {
    let now = at(time_ms, &time_zone(zone)?).unwrap_or_default();
    let (start, end) = start_and_end(unit, &now).unwrap_or_else(|_| (now.clone(), now));
    let ms = |time: ZonedDateTime| u64::try_from(time.timestamp().as_millisecond()).unwrap_or(0);
    Ok(Period { start_ms: ms(start), end_ms: ms(end) })
}

/// Fails only at the end of the calendar, after the year 9999.
fn start_and_end(unit: CalendarPeriod, now: &ZonedDateTime) -> Result<(ZonedDateTime, ZonedDateTime), jiff::Error> {
    let start = match unit {
        CalendarPeriod::Hour => {
            let start = now.with().minute(0).second(0).subsec_nanosecond(0).build()?;
            let end = start.checked_add(1.hour())?;
            return Ok((start, end));
        }
        CalendarPeriod::Day => now.clone(),
        CalendarPeriod::Week => now.checked_sub(i64::from(now.weekday().to_monday_zero_offset()).days())?,
        CalendarPeriod::Month => now.first_of_month()?,
        CalendarPeriod::Year => now.first_of_year()?,
    };
    let length = match unit {
        CalendarPeriod::Hour | CalendarPeriod::Day => 1.day(),
        CalendarPeriod::Week => 1.week(),
        CalendarPeriod::Month => 1.month(),
        CalendarPeriod::Year => 1.year(),
    };
    let start = start.start_of_day()?;
    // If a day begins at 01:00, because clocks change at midnight, the next one does not.
    let end = start.checked_add(length)?.start_of_day()?;
    Ok((start, end))
}

/// A timetable that can be used.
#[derive(Debug)]
pub(crate) struct Calendar {
    cron: Vec<Cron>,
    time_zone: TimeZone,
}

impl Calendar {
    pub(crate) fn new(timetable: &Timetable) -> Result<Self, TimetableError> {
        // Several fixed times, such as `30 2,14 * * *`, are treated like a single one when clocks change, as Vixie cron does.
        let rule = FixedTimeRule::NoWildcard;
        let parser = CronParser::builder().seconds(Seconds::Optional).fixed_time_rule(rule).build();
        let parse = |expression: &str| {
            parser.parse(expression).map_err(|_in_other_words| TimetableError::NoCronExpression {
                expression: expression.to_owned(),
                reason: mistake(&parser, expression),
            })
        };
        let cron = timetable.cron.iter().map(|expression| parse(expression)).collect::<Result<_, _>>()?;
        Ok(Self { cron, time_zone: time_zone(&timetable.time_zone)? })
    }

    /// The first due time after this time. Both are in ms since the Unix epoch. `None` if there is none in the next years.
    pub(crate) fn next_after(&self, time_ms: u64) -> Option<u64> {
        let time = at(time_ms, &self.time_zone)?;
        let next = self.cron.iter().filter_map(|cron| cron.find_next_occurrence(&time, false).ok());
        // A due time before this one would be due at once, again and again.
        next.filter_map(|next| u64::try_from(next.timestamp().as_millisecond()).ok())
            .filter(|next| *next > time_ms)
            .min()
    }
}

/// What is wrong with an expression that the parser has refused.
fn mistake(parser: &CronParser, expression: &str) -> String {
    let given: Vec<&str> = expression.split_whitespace().collect();
    let parts = match given.len() {
        5 => &PARTS[1..6],
        6 => &PARTS[..6],
        7 => &PARTS[..],
        _ => return "it needs five parts: minute, hour, day of the month, month and day of the week".to_owned(),
    };
    let is_wrong = |at: &usize| {
        let mut alone = vec!["*"; given.len()];
        alone[*at] = given[*at];
        parser.parse(&alone.join(" ")).is_err()
    };
    let Some(at) = (0..given.len()).find(is_wrong) else { return "its parts do not fit together".to_owned() };
    let ((name, allowed), given) = (parts[at], given[at]);
    format!("its {name} is {given:?}, but can be {allowed}; * means every {name}, and 1,3 or 1-3 or */3 some of them")
}

/// The first due time after this time. Both are in ms since the Unix epoch. `None` if there is none in the next years.
///
/// # Errors
/// If the timetable cannot be used.
pub fn next_due(timetable: &Timetable, after_ms: u64) -> Result<Option<u64>, TimetableError> {
    Calendar::new(timetable).map(|calendar| calendar.next_after(after_ms))
}

/// A time, given in ms since the Unix epoch, as a clock in this time zone shows it: `2026-12-21T02:00:00+01:00`.
#[must_use]
pub fn on_the_clock(time_ms: u64, zone: &str) -> String {
    let time = at(time_ms, &time_zone(zone).unwrap_or(TimeZone::UTC));
    time.map_or_else(String::new, |time| time.strftime("%Y-%m-%dT%H:%M:%S%:z").to_string())
}

/// Reads such a time, in ms since the Unix epoch. It can also have the name of its time zone: `2026-12-24T08:00[Europe/Berlin]`.
///
/// # Errors
/// If the text is not a timestamp, or if it could be in any time zone.
pub fn read_time(text: &str) -> Result<u64, TimetableError> {
    let with_zone = || text.parse::<ZonedDateTime>().map(|time| time.timestamp());
    let time = text.parse::<Timestamp>().or_else(|_| with_zone());
    let ms = time.ok().and_then(|time| u64::try_from(time.as_millisecond()).ok());
    ms.ok_or_else(|| TimetableError::NoTime(text.to_owned()))
}

fn time_zone(name: &str) -> Result<TimeZone, TimetableError> {
    TimeZone::get(name).map_err(|_unknown| TimetableError::NoSuchTimeZone(name.to_owned()))
}

fn at(time_ms: u64, zone: &TimeZone) -> Option<ZonedDateTime> {
    let time = Timestamp::from_millisecond(i64::try_from(time_ms).ok()?).ok()?;
    Some(time.to_zoned_datetime(zone.clone()))
}

#[cfg(test)]
mod tests {
    use willow_core::queue::IfMissed;

    use super::*;

    fn timetable(cron: &[&str], time_zone: &str) -> Timetable {
        let cron = cron.iter().map(|cron| (*cron).into()).collect();
        Timetable { cron, time_zone: time_zone.into(), if_missed: IfMissed::AddOne, if_overlapping: Default::default() }
    }

    fn ms(time: &str) -> u64 {
        u64::try_from(time.parse::<Timestamp>().unwrap().as_millisecond()).unwrap()
    }

    /// The next due times after `from`, as the clock shows them.
    fn times(cron: &[&str], zone: &str, from: &str, count: usize) -> Vec<String> {
        let calendar = Calendar::new(&timetable(cron, zone)).unwrap();
        let due = std::iter::successors(calendar.next_after(ms(from)), |due| calendar.next_after(*due));
        due.take(count).map(|due| on_the_clock(due, zone)).collect()
    }

    #[test]
    fn a_time_needs_its_zone() {
        for same in ["2026-12-24T08:00:00+01:00", "2026-12-24 07:00Z", "2026-12-24T08:00[Europe/Berlin]"] {
            assert_eq!(read_time(same).unwrap(), ms("2026-12-24T07:00:00Z"), "{same}");
        }
        for wrong in ["2026-12-24T08:00:00", "08:00", "tomorrow", "", "1969-12-31T00:00:00Z"] {
            assert_eq!(read_time(wrong), Err(TimetableError::NoTime(wrong.to_owned())));
        }
    }

    #[test]
    fn every_night_at_half_past_two_also_when_the_clock_changes() {
        // On 2026-03-29, the clock goes from 02:00 to 03:00. On 2026-10-25, it shows 02:30 twice.
        let spring = times(&["30 2 * * *"], "Europe/Berlin", "2026-03-27T12:00:00Z", 3);
        assert_eq!(spring, ["2026-03-28T02:30:00+01:00", "2026-03-29T03:00:00+02:00", "2026-03-30T02:30:00+02:00"]);
        let autumn = times(&["30 2 * * *"], "Europe/Berlin", "2026-10-23T12:00:00Z", 3);
        assert_eq!(autumn, ["2026-10-24T02:30:00+02:00", "2026-10-25T02:30:00+02:00", "2026-10-26T02:30:00+01:00"]);
    }

    /// On 2026-03-29, there is no 02:00 to 03:00 in Berlin. On 2026-10-25, this hour comes twice.
    #[test]
    fn failure_37_several_times_a_day_when_the_clock_changes() {
        let on = |day: &str, cron: &str, from: &str| {
            let times = times(&[cron], "Europe/Berlin", from, 60);
            let of_day = times.iter().filter_map(|time| time.strip_prefix(day)?.strip_prefix('T'));
            of_day.map(|time| time.replacen(":00+0", "+", 1).replace(":00", "")).collect::<Vec<_>>().join(" ")
        };
        for (cron, spring, autumn) in [
            // Fixed times count once. If there is none that day, it counts when the gap ends.
            ("30 2,14 * * *", "03+2 14:30+2", "02:30+2 14:30+1"),
            ("0,30 2 * * *", "03+2", "02+2 02:30+2"),
            ("0 1-3 * * *", "01+1 03+2", "01+2 02+2 03+1"),
            ("15,45 1-2 * * *", "01:15+1 01:45+1 03+2", "01:15+2 01:45+2 02:15+2 02:45+2"),
            // With `*` or `/`, it goes on as the clock shows it.
            ("0 */6 * * *", "00+1 06+2 12+2 18+2", "00+2 06+1 12+1 18+1"),
            ("*/30 2 * * *", "", "02+2 02:30+2 02+1 02:30+1"),
            ("0 2-14/12 * * *", "14+2", "02+2 02+1 14+1"),
        ] {
            assert_eq!(on("2026-03-29", cron, "2026-03-28T22:59:59Z"), spring, "{cron} in spring");
            assert_eq!(on("2026-10-25", cron, "2026-10-24T21:59:59Z"), autumn, "{cron} in autumn");
        }
    }

    #[test]
    fn a_period_begins_and_ends_where_the_calendar_of_the_time_zone_says() {
        let check = |unit, zone: &str, now: &str, expected: [&str; 2]| {
            let Period { start_ms, end_ms } = period(unit, zone, ms(now)).unwrap();
            assert_eq!([start_ms, end_ms].map(|time| on_the_clock(time, zone)), expected, "{unit:?} in {zone}");
            assert_eq!(period(unit, zone, start_ms), period(unit, zone, end_ms - 1));
            assert_eq!(period(unit, zone, end_ms).unwrap().start_ms, end_ms);
        };
        let berlin = "Europe/Berlin";
        let day = ["2026-10-25T00:00:00+02:00", "2026-10-26T00:00:00+01:00"];
        check(CalendarPeriod::Day, berlin, "2026-10-24T22:00:00Z", day);
        check(
            CalendarPeriod::Hour,
            berlin,
            "2026-10-25T00:30:00Z",
            ["2026-10-25T02:00:00+02:00", "2026-10-25T02:00:00+01:00"],
        );
        check(
            CalendarPeriod::Hour,
            berlin,
            "2026-10-25T01:30:00Z",
            ["2026-10-25T02:00:00+01:00", "2026-10-25T03:00:00+01:00"],
        );
        let week = ["2026-10-19T00:00:00+02:00", "2026-10-26T00:00:00+01:00"];
        check(CalendarPeriod::Week, berlin, "2026-10-25T12:00:00Z", week);
        let month = ["2026-02-01T00:00:00+00:00", "2026-03-01T00:00:00+00:00"];
        check(CalendarPeriod::Month, "UTC", "2026-02-28T23:59:59.999Z", month);
        // On this day, the clock there went from 24:00 to 01:00.
        let late = ["2018-11-04T01:00:00-02:00", "2018-11-05T00:00:00-02:00"];
        check(CalendarPeriod::Day, "America/Sao_Paulo", "2018-11-04T12:00:00Z", late);
        assert!(period(CalendarPeriod::Day, "Nowhere", 0).is_err());
    }

    #[test]
    fn every_hour_is_an_hour_later_also_when_the_clock_changes() {
        for from in ["2026-03-28T22:30:00Z", "2026-10-24T22:30:00Z"] {
            let calendar = Calendar::new(&timetable(&["0 * * * *"], "Europe/Berlin")).unwrap();
            let due = std::iter::successors(calendar.next_after(ms(from)), |due| calendar.next_after(*due));
            let due: Vec<u64> = due.take(6).collect();
            assert!(due.windows(2).all(|pair| pair[1] - pair[0] == 3_600_000), "{due:?}");
        }
    }

    #[test]
    fn several_expressions_take_turns_and_count_once_where_they_meet() {
        let times = times(&["0 2 * * *", "0 2,14 * * SAT"], "UTC", "2026-12-18T03:00:00Z", 3);
        assert_eq!(times, ["2026-12-19T02:00:00+00:00", "2026-12-19T14:00:00+00:00", "2026-12-20T02:00:00+00:00"]);
    }

    #[test]
    fn mistakes_are_explained() {
        let refused = |cron, zone| next_due(&timetable(&[cron], zone), 0).unwrap_err().to_string();
        assert_eq!(
            refused("0 25 * * *", "UTC"),
            "\"0 25 * * *\" is not a cron expression: its hour is \"25\", but can be 0 to 23; * means every hour, and 1,3 or 1-3 or \
             */3 some of them; for example, \"0 2 * * MON-FRI\" is 02:00 on weekdays"
        );
        for (expression, reason) in [
            ("0 2 * *", "\"0 2 * *\" is not a cron expression: it needs five parts: minute, hour,"),
            ("nightly", "it needs five parts"),
            ("60 2 * * *", "its minute is \"60\""),
            ("0 2 * * MONDAY", "its day of the week is \"MONDAY\""),
            ("0 2 0 * *", "its day of the month is \"0\""),
            ("0 0 2 * 13 *", "its month is \"13\""),
        ] {
            let said = refused(expression, "UTC");
            assert!(said.contains(reason), "{said}");
        }
        assert!(refused("0 2 * * *", "Berlin").contains("\"Europe/Berlin\""));
        assert_eq!(next_due(&timetable(&["0 0 30 2 *"], "UTC"), 0), Ok(None), "there is no 30 February");
    }
}
