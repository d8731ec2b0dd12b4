//! `willow item logs`.

use std::collections::HashSet;

use serde_json::value::RawValue;
use willow_api::{
    history::WorkResult,
    job::{AttemptLog, JobLogs},
};
use willow_client::Client;

use super::{
    find_item::{WhichItem, find_job},
    records,
};
use crate::output::{ATTEMPT_LOGS, Format, Output, failure::Failure, human_ms, printable};

pub(super) async fn show(client: &Client, which: &WhichItem, output: &Output) -> Result<(), Failure> {
    let item = find_job(client, which).await.map_err(records::needs_newer_server)?;
    let logs = client.queue(&which.queue).jobs().logs(item).await;
    let logs: JobLogs = logs.map_err(|error| records::needs_newer_server(error.into()))?;
    match output.format() {
        Format::Table if logs.attempts.is_empty() => {}
        Format::Table => output.line(&logs.attempts.iter().map(section).collect::<Vec<_>>().join("\n\n"))?,
        Format::Json => output.one(&escaped_json(serde_json::to_string_pretty(&logs))?)?,
        Format::Jsonl => {
            for attempt in &logs.attempts {
                output.json_line(&escaped_json(serde_json::to_string(attempt))?)?;
            }
        }
        Format::Csv => output.list(&logs.attempts.iter().map(escaped_row).collect::<Vec<_>>(), ATTEMPT_LOGS)?,
    }
    if logs.attempts.is_empty() {
        eprintln!("note: item {item} has no recorded attempt; logs are stored when an attempt ends");
    } else if logs.attempts.iter().all(|attempt| attempt.logs.is_none() && attempt.result == WorkResult::Done) {
        eprintln!("note: by default, workers send logs only for failed attempts; see `willow item work --keep-logs`");
    }
    Ok(())
}

/// A heading for the attempt, and below it the logs and the traceback.
fn section(attempt: &AttemptLog) -> String {
    let AttemptLog { attempt, result, ended_ago_ms, worked_ms, consumer, reason, traceback, logs, logs_error, version } =
        attempt;
    let result = match result {
        WorkResult::Done => "done",
        WorkResult::Failed => "failed",
        WorkResult::Dead => "dead-lettered",
        WorkResult::Cancelled => "cancelled",
    };
    let consumer = consumer.as_ref().map(|name| format!(", at {}", printable(name))).unwrap_or_default();
    let version = version.as_ref().map(|version| format!(", version {}", printable(version))).unwrap_or_default();
    let (worked, ago) = (human_ms(*worked_ms), human_ms(*ended_ago_ms));
    let mut lines = vec![format!("attempt {attempt}: {result} after {worked}, {ago} ago{consumer}{version}")];
    lines.extend(reason.iter().map(|reason| format!("reason: {}", printable(reason))));
    // `item work` sends the end of stderr as the traceback, and the logs have it, too. Its first line may be cut.
    let logged: HashSet<&str> = logs.iter().flat_map(|logs| logs.lines()).collect();
    let is_logged = |text: &str| {
        let mut lines = text.lines();
        lines.next().is_some_and(|first| logged.iter().any(|line| line.ends_with(first)))
            && lines.all(|line| logged.contains(line))
    };
    for (title, text) in [("logs", logs.as_ref()), ("traceback", traceback.as_ref().filter(|text| !is_logged(text)))] {
        if let Some(text) = text {
            lines.push(format!("{title}:"));
            // With the indentation, no line of a log can pass for a heading.
            lines.extend(escaped(text).lines().map(|line| format!("  {line}")));
        }
    }
    lines.extend(logs_error.iter().map(|error| format!("the logs cannot be read: {}", printable(error))));
    lines.join("\n")
}

/// Escapes all control characters except line breaks and tabs.
fn escaped(text: &str) -> String {
    let line = |line: &str| line.split('\t').map(printable).collect::<Vec<_>>().join("\t");
    text.lines().map(line).collect::<Vec<_>>().join("\n")
}

fn escaped_row(attempt: &AttemptLog) -> AttemptLog {
    let mut row = attempt.clone();
    for text in
        [&mut row.consumer, &mut row.reason, &mut row.traceback, &mut row.logs, &mut row.version].into_iter().flatten()
    {
        *text = escaped(text);
    }
    row
}

/// The same JSON value. A serializer escapes only the control characters below U+0020, but terminals obey later ones, too.
fn escaped_json(json: serde_json::Result<String>) -> anyhow::Result<Box<RawValue>> {
    let mut text = String::new();
    for letter in json?.chars() {
        match letter {
            '\u{7f}'..='\u{9f}' => text += &format!("\\u{:04x}", u32::from(letter)),
            _ => text.push(letter),
        }
    }
    Ok(RawValue::from_string(text)?)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn attempt(logs: &str, traceback: &str) -> AttemptLog {
        AttemptLog {
            attempt: 2,
            result: WorkResult::Dead,
            ended_ago_ms: 90_000,
            worked_ms: 1200,
            consumer: Some("worker\u{7}".to_owned()),
            reason: Some("Timeout: \u{1b}[2J".to_owned()),
            traceback: Some(traceback.to_owned()),
            logs: Some(logs.to_owned()),
            logs_error: None,
            version: Some("v2".to_owned()),
        }
    }

    #[test]
    fn an_attempt_is_shown_as_plain_text() {
        expect![[r#"
            attempt 2: dead-lettered after 1.2s, 1m 30s ago, at worker\u{7}, version v2
            reason: Timeout: \u{1b}[2J
            logs:
              page 7
              10%\r20%\u{9b}0m
            traceback:
              at main"#]]
        .assert_eq(&section(&attempt("page 7\r\n10%\r20%\u{9b}0m\n", "at main\n")));
    }

    #[test]
    fn a_traceback_that_is_in_the_logs_is_shown_once() {
        assert!(!section(&attempt("error: one\nstdout\ntwo\n", "ror: one\ntwo\n")).contains("traceback"));
    }
}
