//! `willow history` and `willow queue activity`.

use clap::{Subcommand, ValueEnum};
use willow_api::{
    history::{Activity, CountHistoryRequest, HistoryCounts, HistoryGroup, Minute},
    page::Query,
};
use willow_client::Client;
use willow_model::{Key, Value, fields};
use willow_query::{Filter, Op};

use crate::commands::print_query;
use crate::{
    args::{QueryArguments, read_query},
    output::{HISTORY, Output, failure::Failure, human_ms, printable},
    quote::word,
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// List recently finished work, newest first
    #[command(visible_alias = "list")]
    Query {
        /// Queue name
        queue: String,
        #[command(flatten)]
        query: QueryArguments,
        #[command(flatten)]
        only: Only,
    },
    /// Count finished work by result and reason, or by other keys
    Count {
        /// Queue name
        queue: String,
        /// Only work that matches this query
        #[arg(default_value = "")]
        query: String,
        /// Group by this key; can be repeated [default: result and reason]
        #[arg(long)]
        by: Vec<String>,
        #[command(flatten)]
        only: Only,
    },
}

/// Which work to show, besides the query.
#[derive(clap::Args)]
pub(crate) struct Only {
    /// Only work with these results, separated by commas
    #[arg(long, value_enum, value_delimiter = ',')]
    result: Vec<WorkResult>,
    /// Only work that failed for this reason
    #[arg(long)]
    reason: Option<String>,
    /// Only work of this worker
    #[arg(long)]
    consumer: Option<String>,
}

/// How the work on an item ended.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum WorkResult {
    /// Acknowledged
    Done,
    /// Failed; the item is retried
    Failed,
    /// Dead-lettered: the last attempt failed, or the item expired
    Dead,
    /// Cancelled
    Cancelled,
}

impl Only {
    fn conditions(&self) -> Result<Vec<Filter>, Failure> {
        let results = self.result.iter().filter_map(|result| Some(result.to_possible_value()?.get_name().to_owned()));
        let results: Vec<String> = results.collect();
        let mut conditions = Vec::new();
        for (key, values) in [
            (fields::key_of("result"), results),
            (fields::key_of("reason"), self.reason.iter().cloned().collect()),
            (fields::key_of("consumer"), self.consumer.iter().cloned().collect()),
        ] {
            if !values.is_empty() {
                let values: Result<_, _> = values.into_iter().map(Value::string).collect();
                let key = Key::new(key).map_err(Failure::usage)?;
                conditions.push(Filter::term(key, Op::In(values.map_err(Failure::usage)?)));
            }
        }
        Ok(conditions)
    }
}

/// The query, with more conditions.
fn narrowed(query: Query, conditions: Vec<Filter>) -> Query {
    Query { filter: Filter::and(std::iter::once(query.filter).chain(conditions)), ..query }
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    match verb {
        Verb::Query { queue, query, only } => {
            let history = client.queue(&queue).history();
            let conditions = only.conditions()?;
            note_if_off(client, &queue).await;
            print_query(
                &query,
                |query| history.query_all(narrowed(query, conditions.clone())),
                output,
                ("entry", &fields::HISTORY),
                HISTORY,
            )
            .await
        }
        Verb::Count { queue, query, by, only } => {
            let key = |key: String| key.strip_prefix('@').map(fields::key_of).unwrap_or(key);
            let by: Vec<String> = by.into_iter().map(key).collect();
            let query = Some(narrowed(read_query(&query)?, only.conditions()?).into());
            let group_by = Some(by.clone()).filter(|by| !by.is_empty());
            let counts = client.queue(&queue).history().count(&CountHistoryRequest { query, group_by }).await?;
            note_if_off(client, &queue).await;
            let by = if by.is_empty() { ["result", "reason"].map(fields::key_of).into() } else { by };
            let (headings, rows) = count_table(&by, &counts);
            output.table(&counts, &headings, rows)
        }
    }
}

fn count_table(by: &[String], counts: &HistoryCounts) -> (Vec<String>, Vec<Vec<String>>) {
    let heading = |key: &String| key.strip_prefix("_willow_").unwrap_or(key).to_owned();
    let headings = by.iter().map(heading).chain(["count", "average_work"].map(str::to_owned)).collect();
    let value = |value: Option<&Value>| match value {
        None => "-".to_owned(),
        Some(Value::String(text)) => printable(text),
        Some(value) => value.to_string(),
    };
    let row = |group: &HistoryGroup| {
        let values = by.iter().map(|key| value(group.values.get(key)));
        values.chain([group.count.to_string(), average(group.worked_ms, group.count)]).collect()
    };
    let mut rows: Vec<Vec<String>> = counts.groups.iter().map(row).collect();
    if counts.others > 0 {
        let others = std::iter::once("others").chain(std::iter::repeat_n("-", by.len() - 1)).map(str::to_owned);
        rows.push(others.chain([counts.others.to_string(), "-".to_owned()]).collect());
    }
    (headings, rows)
}

fn average(sum_ms: u64, count: u64) -> String {
    sum_ms.checked_div(count).map_or_else(|| "-".to_owned(), human_ms)
}

/// Says so if a queue has no history, and how to change this. Returns whether it has none.
async fn note_if_off(client: &Client, queue: &str) -> bool {
    let is_off = client.queue(queue).get().await.is_ok_and(|found| found.history_bytes == Some(0));
    if is_off {
        eprintln!(
            "note: the history of this queue is off; switch it on with `willow queue update {} --history-bytes 256KiB`",
            word(queue)
        );
    }
    is_off
}

/// Characters of the longest bar.
const BAR: u64 = 30;

/// Shows what a queue did, with a bar for what has ended in each minute.
pub(crate) async fn activity(client: &Client, queue: &str, output: &Output) -> Result<(), Failure> {
    let activity = client.queue(queue).activity().await?;
    let rows = activity_table(&activity);
    if rows.is_empty() && !note_if_off(client, queue).await {
        eprintln!("nothing happened in the last hour");
    }
    let headings = [
        "ago",
        "enqueued",
        "started",
        "done",
        "failed",
        "dead",
        "cancelled",
        "wait",
        "work",
        "█ done ▒ failed or dead",
    ];
    output.table(&activity, &headings.map(str::to_owned), rows)
}

fn activity_table(activity: &Activity) -> Vec<Vec<String>> {
    let ended = |minute: &Minute| u64::from(minute.done) + u64::from(minute.failed) + u64::from(minute.dead);
    let most = activity.minutes.iter().map(ended).max().unwrap_or_default().max(BAR);
    let length = |count: u64| usize::try_from((count * BAR).div_ceil(most)).unwrap_or_default();
    let count = |count: u32| if count == 0 { "-".to_owned() } else { count.to_string() };
    let row = |(ago, minute): (usize, &Minute)| {
        let Minute { enqueued, started, done, failed, dead, cancelled, waited_ms, worked_ms } = *minute;
        let all = length(ended(minute));
        let good = length(done.into()).min(if u64::from(done) < ended(minute) { all.saturating_sub(1) } else { all });
        let ago = if ago == 0 { "now".to_owned() } else { format!("{ago}m") };
        let counts = [enqueued, started, done, failed, dead, cancelled].map(count);
        let times = [average(waited_ms, started.into()), average(worked_ms, done.into())];
        let bar = format!("{}{}", "█".repeat(good), "▒".repeat(all - good));
        std::iter::once(ago).chain(counts).chain(times).chain([bar]).collect()
    };
    let mut minutes: Vec<_> = activity.minutes.iter().rev().enumerate().collect();
    // What was before the first activity says nothing.
    while minutes.last().is_some_and(|(_, minute)| **minute == Minute::default()) {
        minutes.pop();
    }
    minutes.into_iter().rev().map(row).collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn each_minute_has_a_bar() {
        let busy = |done, failed, dead| Minute {
            enqueued: done,
            started: done + failed + dead,
            done,
            failed,
            dead,
            cancelled: 0,
            waited_ms: 250 * u64::from(done + failed + dead),
            worked_ms: 90_000 * u64::from(done),
        };
        let nothing = Minute::default();
        let activity = Activity {
            minutes: vec![nothing, nothing, busy(40, 0, 0), busy(60, 29, 1), nothing, busy(200, 1, 0), busy(0, 0, 2)],
        };
        let rows: Vec<String> =
            activity_table(&activity).iter().map(|row| row.join(" ").trim_end().to_owned()).collect();
        expect![[r#"
            4m 40 40 40 - - - 250ms 1m 30s ██████
            3m 60 90 60 29 1 - 250ms 1m 30s █████████▒▒▒▒▒
            2m - - - - - - - -
            1m 200 201 200 1 - - 250ms 1m 30s █████████████████████████████▒
            now - 2 - - 2 - 250ms - ▒"#]]
        .assert_eq(&rows.join("\n"));
        assert!(activity_table(&Activity { minutes: vec![nothing; 60] }).is_empty());
    }
}
