//! `willow lock history`: who has had a lock.

use jiff::{Timestamp, tz::TimeZone};
use serde::Serialize;
use willow_api::{
    KeyValues,
    lock_history::{GrantEnd, PastHolder},
};
use willow_client::Client;
use willow_model::fields;
use willow_query::{Filter, Query};

use crate::{
    args::{self, QueryArguments, as_query, query_of, time},
    commands::{fetch, note_unknown_keys},
    output::{Columns, Format, Output, failure::Failure, note_more},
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
    /// Additional query, such as '@end = "expired" limit 10 count'
    #[arg(long, default_value = "")]
    query: String,
    /// Fetch all pages, up to the `limit` of the query if it has one
    #[arg(long)]
    all: bool,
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
    let paging = QueryArguments::new(arguments.query.clone(), arguments.all);
    let mut query = paging.read()?;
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
    let Some(page) = fetch(&paging, &query, &|query| history.query_all(query), "grant").await? else { return Ok(()) };
    note_unknown_keys("lock", &fields::PAST_HOLDERS, &page.unknown_keys);
    let now = Timestamp::now();
    if page.items.is_empty() && output.format() == Format::Table {
        let order: Query = "order by @began_ago_ms desc limit 1".parse().expect("the query is well-formed");
        let oldest = history.query_all(Query { filter: of_any_time.filter, ..order }).next_page().await?;
        match oldest.and_then(|page| page.items.into_iter().next()) {
            Some(_) if at.is_none() => eprintln!("there are no more grants"),
            Some(oldest) => {
                let since = clock(now, oldest.began_ago_ms, &zone);
                eprintln!("no holder is recorded at {then}; the oldest recorded grant started at {since}");
            }
            None => eprintln!("no such lock was held recently"),
        }
        return output.about(&page);
    }
    let rows = page.items.iter().map(|holder| {
        let to = (holder.end != GrantEnd::Held).then(|| clock(now, holder.ended_ago_ms, &zone));
        Row { from: clock(now, holder.began_ago_ms, &zone), to, holder }
    });
    output.list(&rows.collect::<Vec<_>>(), COLUMNS)?;
    if let Some(token) = &page.next_page_token {
        // A token belongs to one query, and the query for --at changes with the clock.
        note_more(if at.is_none() { Some(token) } else { None }, paging.limit()?.is_some());
    }
    output.about(&page)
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
