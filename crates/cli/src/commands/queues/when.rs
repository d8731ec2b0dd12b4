//! `willow item when`, and the same beside waiting items in a table.

use std::{collections::BTreeMap, time::Duration};

use jiff::{SignedDuration, ZonedDateTime};
use serde::Serialize;
use willow_api::{
    Id,
    forecast::{ItemStart, ItemStartsRequest, StartEstimate},
    item::{Item, ItemState},
};
use willow_client::{Client, Items};
use willow_model::limits::QUERY_IDS;

use super::find_item::WhichItem;
use crate::output::{Format, Output, failure::Failure, printable};

/// A list does not wait longer for its estimates.
const COLUMN_TIMEOUT: Duration = Duration::from_secs(2);
/// Nearer times have seconds.
const SECONDS_BELOW_MS: u64 = 3 * 60_000;

/// An item in a table.
#[derive(Serialize)]
pub(in crate::commands) struct ItemRow {
    #[serde(flatten)]
    item: Item,
    #[serde(skip_serializing_if = "Option::is_none")]
    begins: Option<String>,
}

pub(in crate::commands) async fn show(client: &Client, which: &WhichItem, output: &Output) -> Result<(), Failure> {
    let start = client.queue(&which.queue).items().when(which.find_next(client).await?).await?;
    if output.format() != Format::Table {
        return output.one(&start);
    }
    output.line(&sentence(&start, &ZonedDateTime::now()))
}

/// Adds when the waiting items start. The list is worth showing without this: the server may be older, or the caller may see only
/// a part of the queue.
pub(in crate::commands) async fn rows(queue: &Items, items: Vec<Item>) -> Vec<ItemRow> {
    let waiting = items.iter().filter(|item| matches!(item.state, ItemState::Waiting | ItemState::Delayed));
    let request = ItemStartsRequest { items: waiting.map(|item| item.id).take(QUERY_IDS).collect() };
    let mut begins: BTreeMap<Id, String> = BTreeMap::new();
    if !request.items.is_empty()
        && let Ok(Ok(starts)) = tokio::time::timeout(COLUMN_TIMEOUT, queue.when_batch(&request)).await
    {
        let now = ZonedDateTime::now();
        begins.extend(starts.items.iter().filter_map(|start| Some((start.item, times(start.estimate?, &now)))));
    }
    items.into_iter().map(|item| ItemRow { begins: begins.remove(&item.id), item }).collect()
}

/// `about 10:42 (10:38 to 10:55), two are before it`.
fn sentence(start: &ItemStart, now: &ZonedDateTime) -> String {
    let when = match (start.estimate, &start.unknown) {
        (Some(estimate), _) => times(estimate, now),
        (None, Some(unknown)) if unknown.reason == "not_waiting" => printable(&unknown.detail),
        (None, Some(unknown)) => format!("unknown: {}", printable(&unknown.detail)),
        (None, None) => "unknown".to_owned(),
    };
    let words = ["two", "three", "four", "five", "six", "seven", "eight", "nine"];
    let before = match start.ahead {
        None => return when,
        Some(0) => "none is".to_owned(),
        Some(1) => "one is".to_owned(),
        Some(count @ 2..10) => format!("{} are", words[count as usize - 2]),
        Some(count) => format!("{count} are"),
    };
    format!("{when}{} {before} before it", if start.estimate.is_some() { "," } else { ";" })
}

/// `about 10:42 (10:38 to 10:55)`. The range is rounded outwards.
fn times(StartEstimate { likely_in_ms, earliest_in_ms, latest_in_ms }: StartEstimate, now: &ZonedDateTime) -> String {
    if latest_in_ms < 1000 {
        return "now".to_owned();
    }
    let (unit_ms, format) = if likely_in_ms < SECONDS_BELOW_MS { (1000, "%H:%M:%S") } else { (60_000, "%H:%M") };
    let clock = |in_ms: u64| {
        let time = now.saturating_add(SignedDuration::from_millis(i64::try_from(in_ms).unwrap_or(i64::MAX)));
        let day = if time.date() == now.date() { String::new() } else { time.strftime("%b %-d ").to_string() };
        format!("{day}{}", time.strftime(format))
    };
    if earliest_in_ms == latest_in_ms {
        return format!("about {}", clock(likely_in_ms));
    }
    let (likely, latest) = (clock(likely_in_ms + unit_ms / 2), clock(latest_in_ms + unit_ms - 1));
    format!("about {likely} ({} to {latest})", clock(earliest_in_ms))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use willow_api::forecast::UnknownStart;

    use super::*;

    #[test]
    fn a_start_is_said_in_times_of_the_clock() {
        let now: ZonedDateTime = "2026-12-22T10:35[Europe/Berlin]".parse().unwrap();
        let nothing = ItemStart { item: Id::from_u128(1), ahead: None, estimate: None, unknown: None };
        let at = |ahead, seconds: [u64; 3]| {
            let [earliest_in_ms, likely_in_ms, latest_in_ms] = seconds.map(|seconds| seconds * 1000);
            let estimate = Some(StartEstimate { likely_in_ms, earliest_in_ms, latest_in_ms });
            ItemStart { ahead: Some(ahead), estimate, ..nothing.clone() }
        };
        let not = |ahead, reason: &str, detail: &str| {
            let unknown = Some(UnknownStart { reason: reason.into(), detail: detail.into() });
            ItemStart { ahead, unknown, ..nothing.clone() }
        };
        let starts = [
            at(2, [200, 410, 1150]),
            at(0, [0, 0, 0]),
            at(1, [5, 20, 45]),
            at(0, [600, 600, 600]),
            at(140, [40_000, 50_000, 90_000]),
            not(Some(3), "paused", "its channel is paused"),
            not(None, "not_waiting", "it has begun"),
        ];
        expect![[r"
            about 10:42 (10:38 to 10:55), two are before it
            now, none is before it
            about 10:35:20 (10:35:05 to 10:35:45), one is before it
            about 10:45, none is before it
            about Dec 23 00:28 (21:41 to Dec 23 11:35), 140 are before it
            unknown: its channel is paused; three are before it
            it has begun"]]
        .assert_eq(&starts.map(|start| sentence(&start, &now)).join("\n"));
    }
}
