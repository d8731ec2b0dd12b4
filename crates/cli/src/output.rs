//! Prints responses: as tables for people, or as JSON or CSV for programs.

pub(crate) mod adaptive;
pub(crate) mod cells;
mod columns;
pub(crate) mod export;
pub(crate) mod failure;
mod rows;
pub(crate) mod terms;

use std::fmt::Write as _;
use std::io::Write as _;

use clap::ValueEnum;
use comfy_table::{Table, presets};
use indicatif::{HumanBytes, HumanCount};
use serde::Serialize;
use serde_json::Value;
use willow_api::{
    Page, QueryInput,
    channel::{QueryTaints, Taint},
    item::FailedAttempt,
    item_group::ItemGroup,
    queue::{PauseKind, StandingPause},
};
use willow_model::KeyValues;

use crate::output::failure::Failure;
pub(crate) use columns::*;
pub(crate) use rows::csv;
use rows::with_exact_data;
pub(crate) use rows::{DATA_TEXT, as_line, on_one_line};

/// A value of any type that can be printed. With a trait object, each format is compiled once, and each type has one
/// serializer for all formats.
pub(crate) type Response<'a> = dyn erased_serde::Serialize + 'a;

/// The elements of a list as trait objects.
pub(crate) fn erased<T: Serialize>(items: &[T]) -> Vec<&Response<'_>> {
    let mut erased: Vec<&Response<'_>> = Vec::with_capacity(items.len());
    // A loop instantiates much less code for each type than `collect`.
    for item in items {
        erased.push(item);
    }
    erased
}

/// The format of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Tables, with durations such as 1m 30s
    Table,
    /// The JSON of the API, with durations in ms
    Json,
    /// One line of JSON per result of a list
    Jsonl,
    /// One row per result of a list, with one column per key
    Csv,
}

/// Fields with key values.
const PAIRS: &[&str] = &["key_values", "bucket", "metadata", "group", "costs", "used", "isolated"];
/// Fields that are shown as a whole, even if they are objects.
const WHOLE: &[&str] =
    &["key_values", "bucket", "metadata", "data", "group", "costs", "used", "checkpoint", "isolated"];

/// This signal has the same number on every Unix.
const SIGPIPE: i32 = 13;

/// Prints responses in the chosen format.
#[derive(Debug)]
pub(crate) struct Output {
    format: Format,
}

impl Output {
    pub(crate) fn new(format: Format) -> Self {
        Self { format }
    }

    pub(crate) fn format(&self) -> Format {
        self.format
    }

    /// Prints one response, with one line for each field.
    pub(crate) fn one(&self, response: &Response<'_>) -> Result<(), Failure> {
        match self.format {
            Format::Table => print(&fields(&with_exact_data(response).map_err(anyhow::Error::from)?)),
            Format::Json => print(&written(&response, serde_json::to_string_pretty)?),
            Format::Jsonl => self.json_line(response),
            Format::Csv => print(&csv(&[response], None)?),
        }
    }

    /// Prints a line between two tables.
    pub(crate) fn line(&self, text: &str) -> Result<(), Failure> {
        if self.format == Format::Table { print(text) } else { Ok(()) }
    }

    /// Prints JSON on one line.
    pub(crate) fn json_line(&self, response: &Response<'_>) -> Result<(), Failure> {
        print(&as_line(written(&response, serde_json::to_string)?))
    }

    /// Prints a list.
    pub(crate) fn list(&self, items: &[impl Serialize], columns: Columns) -> Result<(), Failure> {
        self.erased_list(&erased(items), columns)
    }

    /// Prints a list of trait objects.
    pub(crate) fn erased_list(&self, items: &[&Response<'_>], columns: Columns) -> Result<(), Failure> {
        match self.format {
            Format::Table => print(&erased_table(items, columns)),
            Format::Json => print(&written(&items, serde_json::to_string_pretty)?),
            Format::Jsonl => items.iter().try_for_each(|item| self.json_line(*item)),
            Format::Csv => print(&csv(items, Some(columns))?),
        }
    }

    /// Prints a response as a table of these texts, or as JSON.
    pub(crate) fn table(
        &self,
        response: &Response<'_>,
        headings: &[String],
        rows: Vec<Vec<String>>,
    ) -> Result<(), Failure> {
        if self.format != Format::Table {
            return self.one(response);
        }
        let mut table = plain_table();
        table.set_header(headings);
        table.add_rows(rows.iter().map(|row| row.iter().map(|cell| printable(cell))));
        print(&trimmed(&table))
    }

    /// Prints these cells as CSV. The first row is the header.
    pub(crate) fn csv_rows(&self, rows: &[Vec<String>]) -> Result<(), Failure> {
        let mut writer = ::csv::Writer::from_writer(Vec::new());
        rows.iter().try_for_each(|row| writer.write_record(row)).map_err(anyhow::Error::from)?;
        let bytes = writer.into_inner().map_err(|error| anyhow::anyhow!("{error}"))?;
        print(String::from_utf8_lossy(&bytes).trim_end())
    }

    /// Prints a page of results. Everything else that the page says goes to stderr, so that stdout has only data. With
    /// `has_limit`, the user wants no more results than these.
    pub(crate) fn page(&self, page: &Page<&Response<'_>>, columns: Columns, has_limit: bool) -> Result<(), Failure> {
        if self.format == Format::Json {
            self.one(page)?;
        } else {
            self.erased_list(&page.items, columns)?;
        }
        if let Some(token) = &page.next_page_token {
            note_more(Some(token), has_limit);
        }
        if self.format == Format::Json { Ok(()) } else { self.about(page) }
    }

    /// Prints to stderr what a page says about all results.
    pub(crate) fn about(&self, page: &Page<impl Sized>) -> Result<(), Failure> {
        if let Some(count) = page.count {
            eprintln!("{}{} in all", if count.exact { "" } else { "about " }, count.total);
        }
        if let Some(plan) = &page.plan {
            eprintln!("{}", fields(&with_exact_data(plan).map_err(anyhow::Error::from)?));
        }
        Ok(())
    }
}

/// Says how to get the results after a page. `token` is `None` if the same query cannot be sent again.
pub(crate) fn note_more(token: Option<&dyn std::fmt::Display>, has_limit: bool) {
    let next = token.map(|token| format!("add `page_token \"{token}\"` to the end of the query, or "));
    let all = if has_limit { "use --all without `limit`" } else { "use --all" };
    eprintln!("there are more: {}{all}", next.unwrap_or_default());
}

/// Writes to stdout. The reader may have ended, like `head` after ten lines. Then the program ends as if by the signal
/// SIGPIPE.
fn print(text: &str) -> Result<(), Failure> {
    let mut stdout = std::io::stdout().lock();
    writeln!(stdout, "{text}").and_then(|()| stdout.flush()).map_err(|error| match error.kind() {
        std::io::ErrorKind::BrokenPipe => Failure::Interrupted(SIGPIPE),
        _ => Failure::Other(anyhow::Error::new(error).context("the output cannot be written to stdout")),
    })
}

/// JSON, written without a detour. So numbers in data keep all their digits.
fn written<T: Serialize>(response: &T, write: fn(&T) -> serde_json::Result<String>) -> Result<String, Failure> {
    write(response).map_err(|error| Failure::Other(error.into()))
}

/// A table with these columns. Empty columns are left out.
pub(crate) fn table_of(items: &[impl Serialize], columns: Columns) -> String {
    erased_table(&erased(items), columns)
}

fn erased_table(items: &[&Response<'_>], columns: Columns) -> String {
    let rows: Vec<Value> = items.iter().filter_map(|item| with_exact_data(*item).ok()).collect();
    let columns = present(columns, &rows);
    let text = |row: &Value, path: &str| adaptive::limit_cell(row, path).unwrap_or_else(|| cell(path, at(row, path)));
    let cells = |row: &Value| columns.iter().map(|path| text(row, path)).collect::<Vec<String>>();
    let cells: Vec<Vec<String>> = rows.iter().map(cells).collect();
    let has_cells = |column: &usize| cells.iter().any(|row| row[*column] != "-");
    // An empty list has its headings, except for where a row is stored.
    let is_heading = |column: &usize| rows.is_empty() && !["space", "isolated_queue"].contains(&columns[*column]);
    let filled: Vec<usize> = (0..columns.len()).filter(|column| has_cells(column) || is_heading(column)).collect();
    let mut table = plain_table();
    table.set_header(filled.iter().map(|column| heading(columns[*column])));
    for row in cells {
        table.add_row(filled.iter().map(|column| row[*column].clone()));
    }
    trimmed(&table)
}

/// Fields that come first, because people look for them first.
const FIRST: &[&str] = &["id", "name", "key_values"];

/// One line for each field that has a value. Nested fields are shown with their path.
fn fields(json: &Value) -> String {
    let Value::Object(_) = json else { return cell("", Some(json)) };
    let mut table = plain_table();
    let mut rows = Vec::new();
    flatten("", json, &mut rows);
    for (path, text) in rows {
        table.add_row([path.strip_suffix("_ms").unwrap_or(&path).to_owned(), text]);
    }
    trimmed(&table)
}

fn flatten(path: &str, value: &Value, rows: &mut Vec<(String, String)>) {
    let name = path.rsplit('.').next().unwrap_or(path);
    match value {
        Value::Object(object) if !WHOLE.contains(&name) => {
            let first = FIRST.iter().filter_map(|name| object.get_key_value(*name));
            let rest = object.iter().filter(|(name, _)| !FIRST.contains(&name.as_str()));
            for (name, value) in first.chain(rest) {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                flatten(&path, value, rows);
            }
        }
        value => match cell(path, Some(value)) {
            nothing if nothing == "-" => {}
            text => rows.push((path.to_owned(), text)),
        },
    }
}

/// A table without borders. Its lines can be longer than the terminal is wide, because an id is hard to copy if it is
/// broken into two lines.
fn plain_table() -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table
}

/// The text of a table, without spaces at the ends of the lines.
fn trimmed(table: &Table) -> String {
    let trim = |line: String| {
        let line = line.trim_end();
        line.strip_prefix(' ').unwrap_or(line).to_owned()
    };
    table.lines().map(trim).collect::<Vec<_>>().join("\n")
}

/// `counts.in_flight` is `in_flight`, `holders.0.owner` is `owner`, `age_ms` is `age`, `free_bytes` is `free`.
fn heading(path: &str) -> String {
    let name = path.rsplit(['.', '|']).next().unwrap_or(path);
    name.strip_suffix("_ms").or_else(|| name.strip_suffix("_bytes")).unwrap_or(name).to_owned()
}

fn at<'a>(row: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').try_fold(row, |value, step| match step.parse::<usize>() {
        Ok(index) => value.get(index),
        // Of a few fields, a thing has only one.
        Err(_) => step.split('|').find_map(|name| value.get(name)),
    })
}

fn cell(path: &str, value: Option<&Value>) -> String {
    let name = path.rsplit('.').next().unwrap_or(path);
    match value {
        None | Some(Value::Null) => "-".to_owned(),
        Some(Value::String(text)) => printable(text),
        Some(count) if name == "archived_dead_letters" && *count == 0 => "-".to_owned(),
        Some(Value::Number(number)) if name == "time_ms" => number.as_u64().map_or_else(|| number.to_string(), moment),
        Some(Value::Number(number)) if name == "fullness" => number.as_u64().map_or_else(|| number.to_string(), bar),
        Some(Value::Number(number)) if name.ends_with("_ms") => {
            number.as_u64().map_or_else(|| number.to_string(), human_ms)
        }
        Some(Value::Number(number)) if name.ends_with("_bytes") || path == "records.bytes" => {
            number.as_u64().map_or_else(|| number.to_string(), |bytes| HumanBytes(bytes).to_string())
        }
        Some(Value::Array(items)) if items.is_empty() => "-".to_owned(),
        Some(Value::Array(items)) => {
            let line = match name {
                "pauses" => pause,
                "after_groups" => pairs,
                "failed_attempts" => failed_attempt,
                "query_taints" => query_taints,
                _ => compact,
            };
            items.iter().map(line).collect::<Vec<_>>().join("\n")
        }
        Some(value @ Value::Object(_)) if PAIRS.contains(&name) => pairs(value),
        Some(value @ Value::Object(_)) if !WHOLE.contains(&name) => compact(value),
        Some(value) => printable(&value.to_string()),
    }
}

/// The text without characters that could control the terminal. Others may have written it.
pub(crate) fn printable(text: &str) -> String {
    let escaped = |letter: char| if letter.is_control() { letter.escape_default().to_string() } else { letter.into() };
    text.chars().map(escaped).collect()
}

/// Key values, as you write them on the command line.
fn pairs(value: &Value) -> String {
    match serde_json::from_value::<KeyValues>(value.clone()) {
        Ok(key_values) => key_values.to_string(),
        Err(_) => value.to_string(),
    }
}

/// What a pause of a queue stops.
fn pause(value: &Value) -> String {
    let Ok(StandingPause { kind, query, ends_at }) = serde_json::from_value(value.clone()) else {
        return compact(value);
    };
    let what = match kind {
        PauseKind::Dequeue => "paused",
        PauseKind::Enqueue => "draining",
    };
    let until = ends_at.map(|time| format!(" until {time}")).unwrap_or_default();
    format!("{what}{until}: {}", channels(query.as_ref()))
}

/// A failed attempt on one line, and its traceback below it.
fn failed_attempt(value: &Value) -> String {
    let Ok(FailedAttempt { attempt, consumer, ended_at, worked_ms, reason, traceback }) =
        serde_json::from_value(value.clone())
    else {
        return compact(value);
    };
    let consumer = consumer.map(|name| format!(" at {name}")).unwrap_or_default();
    let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
    let first = format!("attempt {attempt}{consumer}, {ended_at}, after {}{reason}", human_ms(worked_ms));
    let lines = traceback.iter().flat_map(|text| text.lines()).map(|line| format!("  {}", line.replace('\t', "    ")));
    std::iter::once(first).chain(lines).map(|line| printable(&line)).collect::<Vec<_>>().join("\n")
}

/// The taints of a queue for a query.
fn query_taints(value: &Value) -> String {
    let Ok(QueryTaints { query, taints }) = serde_json::from_value(value.clone()) else { return compact(value) };
    let taints: Vec<String> = taints.iter().map(taint).collect();
    format!("{}: {}", printable(&taints.join(", ")), channels(query.as_ref()))
}

/// `gpu=a100`, or `gpu` without a value: as `--tolerate` takes it.
pub(crate) fn taint(Taint { key, value, .. }: &Taint) -> String {
    if value.is_empty() { key.clone() } else { format!("{key}={value}") }
}

/// The channels that a pause or a taint selects.
pub(crate) fn channels(query: Option<&QueryInput>) -> String {
    let Some(query) = query else { return "the whole queue".to_owned() };
    query.check().map_or_else(|error| error.to_string(), |query| format!("channels with {query}"))
}

/// A part in percent: `█████░░░░░  50%`.
fn bar(percent: u64) -> String {
    let full = usize::try_from(percent.min(100).div_ceil(10)).unwrap_or_default();
    format!("{}{} {percent:>3}%", "█".repeat(full), "░".repeat(10 - full))
}

/// An object on one line.
fn compact(value: &Value) -> String {
    let Value::Object(object) = value else { return cell("", Some(value)) };
    let mut line = String::new();
    for (name, value) in object.iter().filter(|(_, value)| !value.is_null()) {
        let text = match value {
            Value::Array(_) => value.to_string(),
            value => cell(name, Some(value)),
        };
        let separator = if line.is_empty() { "" } else { ", " };
        // Writing to a string cannot fail.
        let _written = write!(line, "{separator}{} {text}", heading(name));
    }
    line
}

/// A moment, from ms since the Unix epoch.
fn moment(ms: u64) -> String {
    let moment = std::time::UNIX_EPOCH.checked_add(std::time::Duration::from_millis(ms));
    moment.map_or_else(|| ms.to_string(), |moment| humantime::format_rfc3339_millis(moment).to_string())
}

/// `1m 30s`, `28.8s`, `250ms`.
pub(crate) fn human_ms(ms: u64) -> String {
    const DAY_MS: u64 = 86_400_000;
    // Months and years have no fixed length.
    if ms >= 30 * DAY_MS {
        let (days, rest_ms) = (ms / DAY_MS, ms % DAY_MS / 1000 * 1000);
        return if rest_ms == 0 { format!("{days}days") } else { format!("{days}days {}", human_ms(rest_ms)) };
    }
    if (1000..60_000).contains(&ms) && !ms.is_multiple_of(1000) {
        return format!("{:.1}s", ms as f64 / 1000.0);
    }
    let rounded = if ms >= 60_000 { ms / 1000 * 1000 } else { ms };
    humantime::format_duration(std::time::Duration::from_millis(rounded)).to_string()
}

/// `1,500`.
pub(crate) fn human_count(count: impl Into<u64>) -> String {
    HumanCount(count.into()).to_string()
}

/// `7,210 of 10,000 done, 3 failed`.
pub(crate) fn group_progress(group: &ItemGroup) -> String {
    let mut parts = vec![format!("{} of {} done", human_count(group.done), human_count(group.total))];
    for (count, what) in [(group.failed, "failed"), (group.cancelled, "cancelled")] {
        parts.extend((count > 0).then(|| format!("{} {what}", human_count(count))));
    }
    parts.extend((!group.sealed && !group.state.has_ended()).then(|| "not sealed yet".to_owned()));
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_list_is_aligned_and_omits_empty_columns() {
        let channels = [
            json!({"id": "0190163d", "key_values": {"os": "linux", "cpu": {"u8": 4}},
                   "counts": {"waiting": 12, "delayed": 0, "in_flight": 1}, "oldest_waiting_ms": 5300}),
            json!({"id": "0190163e", "key_values": {"os": "mac"},
                   "counts": {"waiting": 0, "delayed": 3, "in_flight": 0}, "oldest_waiting_ms": null}),
        ];
        expect![[r#"
            id        key_values         waiting  delayed  in_flight  oldest_waiting
            0190163d  cpu:u8=4 os=linux  12       0        1          5.3s
            0190163e  os=mac             0        3        0          -"#]]
        .assert_eq(&table_of(&channels, CHANNELS));
    }

    #[test]
    fn a_list_of_queues_shows_what_is_paused() {
        let pauses = json!([{"kind": "dequeue", "query": {"where": {"os": {"eq": "linux"}}}}, {"kind": "enqueue"}]);
        let queue = json!({"name": "tests", "state": "draining", "pauses": pauses, "channels": 2});
        expect![[r#"
            name   state     pauses                              channels
            tests  draining  paused: channels with os = "linux"  2
                             draining: the whole queue"#]]
        .assert_eq(&table_of(&[queue], QUEUES));
    }

    #[test]
    fn a_backup_says_which_moment_it_shows() {
        let spaces = [
            json!({"name": "default", "number": 0, "revision": 42, "time_ms": 1_700_000_000_123_u64}),
            json!({"name": "team-a", "number": 3, "revision": 7, "time_ms": 1_700_000_000_250_u64}),
        ];
        expect![[r#"
            name     number  revision  time
            default  0       42        2023-11-14T22:13:20.123Z
            team-a   3       7         2023-11-14T22:13:20.250Z"#]]
        .assert_eq(&table_of(&spaces, BACKUP));
    }

    #[test]
    fn others_cannot_control_the_terminal() {
        let rows = [json!({"lock": "a\u{1b}]0;x\u{7}", "token": 1, "mode": {"data": "\u{9b}2J\nb"}})];
        assert!(table_of(&rows, GRANTS).chars().all(|letter| !letter.is_control() || letter == '\n'));
    }

    #[test]
    fn an_empty_list_has_its_headings() {
        assert_eq!(table_of(&[] as &[Value], GRANTS), "lock  token  mode  depth");
        assert_eq!(table_of(&[] as &[Value], COUNTERS), "id  key_values  amount  held");
    }

    #[test]
    fn one_response_has_a_line_for_each_field() {
        let rule = json!({"name": "one-per-branch", "key_values": {"branch": {"any": true}}, "limit": 1,
                          "denied_by": [{"rule_name": "a", "used": 1}, {"rule_name": "b", "used": 2}]});
        expect![[r#"
            name        one-per-branch
            key_values  branch=*
            denied_by   rule_name a, used 1
                        rule_name b, used 2
            limit       1"#]]
        .assert_eq(&fields(&rule));
    }

    #[test]
    fn what_is_nested_has_lines_of_its_own_and_what_is_empty_none() {
        let reply = json!({"counter": {"amount": 2, "held": 1, "id": "94122cc7", "key_values": {"branch": "dev"}},
                           "hold": {"id": "4959f6d8", "expires_in_ms": 30000}, "shadow_denied_by": [],
                           "data": {"commit": "4be2a1"}, "reason": null});
        expect![[r#"
            counter.id          94122cc7
            counter.key_values  branch=dev
            counter.amount      2
            counter.held        1
            data                {"commit":"4be2a1"}
            hold.id             4959f6d8
            hold.expires_in     30s"#]]
        .assert_eq(&fields(&reply));
    }

    #[test]
    fn durations_are_human_in_tables() {
        let shown = [0, 250, 1000, 1234, 59_900, 90_500, 3_600_000].map(human_ms);
        assert_eq!(shown, ["0s", "250ms", "1s", "1.2s", "59.9s", "1m 30s", "1h"]);
    }
}
