//! `willow lock history`: who has had a lock.

use jiff::{Timestamp, tz::TimeZone};
use serde::Serialize;
use willow_api::{
    KeyValues,
    lock_history::{GrantEnd, PastHolder},
};
use willow_client::Client;
use willow_query::{Filter, Query};

use crate::{
    args::{self, as_query, query_of, read_query, time},
    output::{Columns, Format, Output, failure::Failure},
};

const COLUMNS: Columns = &["from", "to", "held_for_ms", "owner", "end", "mode", "token", "key_values"];

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Only locks with these key values, such as deploy=prod; 'deploy=*' matches any value
    #[arg(value_name = "KEY=VALUE")]
    key_values: Vec<String>,
    /// Only holders at this time, such as 15:00, '2026-12-24 15:00:30' or '5m ago'; without seconds, during that minute
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Time zone of --at and of the table, such as Europe/Berlin [default: local time zone]
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Additional filter, such as '@end = "expired"'
    #[arg(long, default_value = "")]
    query: String,
}

/// A past holder with the times of the clock.
#[derive(Serialize)]
struct Row<'a> {
    from: String,
    to: Option<String>,
    #[serde(flatten)]
    holder: &'a PastHolder,
}

pub(crate) async fn run(client: &Client, arguments: Arguments, output: &Output) -> Result<(), Failure> {
    let zone = time::zone(arguments.time_zone.as_deref())?;
    let mut query = read_query(&arguments.query)?;
    if !arguments.key_values.is_empty() {
        add(&mut query, query_of(&locks(&arguments)?));
    }
    let of_any_time = query.clone();
    let at = arguments.at.as_ref().map(|at| time::read_past(at, &zone)).transpose()?;
    if let Some((first_ago_ms, last_ago_ms)) = at {
        add(&mut query, format!("@began_ago_ms >= {last_ago_ms} and @ended_ago_ms <= {first_ago_ms}").parse().ok());
    }
    let then = at.map(|(first_ago_ms, _)| clock(Timestamp::now(), first_ago_ms, &zone)).unwrap_or_default();
    let history = client.locks().history();
    let Some(page) = history.query_all(query).next_page().await? else { return Ok(()) };
    let now = Timestamp::now();
    if page.items.is_empty() && output.format() == Format::Table {
        let order: Query = "order by @began_ago_ms desc limit 1".parse().expect("the query is well-formed");
        let oldest = history.query_all(Query { filter: of_any_time.filter, ..order }).next_page().await?;
        match oldest.and_then(|page| page.items.into_iter().next()) {
            Some(oldest) => {
                let since = clock(now, oldest.began_ago_ms, &zone);
                eprintln!("no holder is recorded at {then}; the oldest recorded grant started at {since}");
            }
            None => eprintln!("no such lock was held recently"),
        }
        return Ok(());
    }
    let rows = page.items.iter().map(|holder| {
        let to = (holder.end != GrantEnd::Held).then(|| clock(now, holder.ended_ago_ms, &zone));
        Row { from: clock(now, holder.began_ago_ms, &zone), to, holder }
    });
    output.list(&rows.collect::<Vec<_>>(), COLUMNS)?;
    if page.next_page_token.is_some() {
        eprintln!("note: there are more; name a lock, or use --at or --query");
    }
    Ok(())
}

/// The key values of the locks that were asked for.
fn locks(arguments: &Arguments) -> Result<KeyValues, Failure> {
    for word in &arguments.key_values {
        if word.starts_with('@') {
            return Err(Failure::usage(format!(
                "{word} is about a field; write --query {}",
                crate::quote::word(&as_query(word))
            )));
        }
        if let Some(day) = arguments.at.as_ref().filter(|_| word.contains(':') && !word.contains('=')) {
            return Err(Failure::usage(format!("a time with a space needs quotes: --at '{day} {word}'")));
        }
    }
    args::pairs_or_any(&arguments.key_values)
}

fn add(query: &mut Query, more: Option<Query>) {
    if let Some(more) = more {
        query.filter = Filter::and([query.filter.clone(), more.filter]);
    }
}

fn clock(now: Timestamp, ago_ms: u64, zone: &TimeZone) -> String {
    let time = now.checked_sub(std::time::Duration::from_millis(ago_ms)).unwrap_or(now);
    time.to_zoned_datetime(zone.clone()).strftime("%Y-%m-%d %H:%M:%S %Z").to_string()
}
