//! One run of a worker's command, for an item or a batch.

use std::{
    io::{ErrorKind, PipeWriter},
    os::unix::process::ExitStatusExt as _,
    path::Path,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use rustix::process::Signal;
use tempfile::NamedTempFile;
use tokio::{io::AsyncWriteExt as _, net::unix::pipe, process::Command, time::timeout};
use willow_api::item::Delivery;
use willow_client::{Item, WorkEnd};

use super::{Logs, Outcome, Phase, SAME_SIGNAL, TIMED_OUT, Work, failed, report};
use crate::{
    args::WORKER,
    commands::{
        leases::{Leases, is_due},
        queues::group::AFTER_GROUPS,
        run_command::item_env,
    },
    connection::TRACEPARENT,
    exec::{
        capture::{Capture, Captured, PATIENCE, last_lines},
        exit_code::ExitCode,
        job::{End, Job},
        supervisor,
    },
    output::{as_line, failure::Failure},
};

/// Most bytes of a command's stderr in the reason for a failure, which can have 256 bytes in all.
const STDERR_BYTES: usize = 230;

impl Work {
    /// Runs the command, and returns an outcome for each item.
    pub(super) async fn run(&self, items: &[Item]) -> Result<Vec<Outcome>, Failure> {
        let file = || NamedTempFile::new().map_err(anyhow::Error::from);
        let (returned, reported) = (file()?, file()?);
        let (mut command, input) = self.prepare(items, returned.path())?;
        command.env(report::VARIABLE, reported.path()).stderr(Stdio::piped());
        if self.logs != Logs::None {
            command.stdout(Stdio::piped());
        }
        let (stdin, data_end) = std::io::pipe().map_err(anyhow::Error::from)?;
        let leases = Leases {
            all: items.iter().map(|item| item.lease()).collect(),
            noun: "item",
            ttl: Duration::from_millis(
                items.iter().map(|item| item.delivery().expires_in_ms).min().unwrap_or_default(),
            ),
            timeout: items.iter().filter_map(|item| item.timeout_at()).min(),
        };
        let mut ends = vec![None; items.len()];
        let Some(deadline) = leases.first_deadline().await else { return Ok(stopped(items, ends, false).await) };
        let mut job = match Job::start_in_background(command, stdin, deadline).await {
            Ok(job) => job,
            // The key values are too long for the system, or have a character that it refuses.
            Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::ArgumentListTooLong) => {
                let end = failed(format!("the command cannot get these key values: {error}"));
                return Ok(vec![Outcome::Ended(end); items.len()]);
            }
            Err(error) => return Err(anyhow::Error::from(error).into()),
        };
        let capture = Capture::of(&mut job);
        let feeding = tokio::spawn(feed(data_end, input));
        let is_ours = self.watch(&mut job, &leases).await;
        let end = job.reap().await.map_err(anyhow::Error::from)?;
        feeding.abort();
        let written = capture.finish(self.stopped_for(PATIENCE)).await;
        let read = report::read(reported.path(), items, &mut ends);
        let has_logs = self.attach(items, &written);
        if !is_ours {
            let has_report = reported.path().metadata().is_ok_and(|file| file.len() > 0);
            return Ok(stopped(items, ends, has_report || has_logs).await);
        }
        let rest = match (self.by_exit(items, &end, &written, returned.path()).await?, read) {
            // The unread lines may have reported failures.
            (WorkEnd::Done | WorkEnd::DoneWith(_), Err(error)) => failed(format!("invalid report ({error})")),
            (rest, _) => rest,
        };
        Ok(ends.into_iter().map(|end| Outcome::Ended(end.unwrap_or_else(|| rest.clone()))).collect())
    }

    /// Gives the items their traceback and logs. Returns whether there are logs.
    fn attach(&self, items: &[Item], Captured { stderr, logs, .. }: &Captured) -> bool {
        let has_logs = self.logs != Logs::None && !logs.trim().is_empty();
        for item in items {
            if !stderr.trim().is_empty() {
                item.set_traceback(stderr);
            }
            if has_logs {
                item.append_logs(logs);
            }
            if self.logs == Logs::All {
                item.keep_logs();
            }
        }
        has_logs
    }

    /// Resolves this long after the worker was told to stop its commands.
    async fn stopped_for(&self, time: Duration) {
        drop(self.phase.clone().wait_for(|phase| *phase >= Phase::Stopping).await);
        tokio::time::sleep(time).await;
    }

    /// The command with its environment, and its standard input.
    fn prepare(&self, items: &[Item], returned: &Path) -> anyhow::Result<(Command, Vec<u8>)> {
        let mut command = supervisor::of(&self.command)?;
        // Otherwise, the command would continue the trace in which the worker was started.
        command.env_remove(TRACEPARENT).envs(self.consumer.iter().map(|name| (WORKER, name)));
        command.env("WILLOW_OUTPUT", returned);
        let first = items[0].delivery();
        let mut variables = item_env(&self.queue, first);
        for (name, value) in details(first).into_iter().chain(failure_details(first)) {
            // This worker may itself be the command of another one.
            command.env_remove(name);
            variables.extend(value.map(|value| (name.to_owned(), value)));
        }
        variables.extend(first.costs.iter().map(|(unit, amount)| (format!("WILLOW_COST_{unit}"), amount.to_string())));
        let Some(batch) = &self.batch else {
            command.envs(variables);
            return Ok((command, data(first)));
        };
        let key = batch.key.as_ref().map(|key| format!("WILLOW_KEY_{key}"));
        for (name, value) in variables {
            if ["WILLOW_QUEUE", "WILLOW_WITHIN"].contains(&&*name) || key.as_ref() == Some(&name) {
                command.env(name, value);
            } else {
                command.env_remove(name);
            }
        }
        command.env("WILLOW_BATCH_SIZE", items.len().to_string());
        let lines = items.iter().map(|item| Ok(as_line(serde_json::to_string(item.delivery())?) + "\n"));
        Ok((command, lines.collect::<anyhow::Result<String>>()?.into_bytes()))
    }

    /// Waits for the command, and passes on the signals of the worker. Returns false if a lease has ended it.
    async fn watch(&self, job: &mut Job, leases: &Leases<'_>) -> bool {
        let (mut phase, mut signals, mut heeded) = (self.phase.clone(), self.signals.subscribe(), Phase::Finishing);
        let next_signal = async || {
            heeded = tokio::select! {
                Ok(phase) = phase.wait_for(|phase| *phase > heeded) => *phase,
                Ok(signal) = signals.recv() => return signal,
                else => std::future::pending().await,
            };
            if heeded == Phase::Killing { Signal::KILL } else { Signal::TERM }
        };
        leases.watch(job, next_signal).await
    }

    /// The outcome of the items for which the command has reported none.
    async fn by_exit(
        &self,
        items: &[Item],
        end: &End,
        written: &Captured,
        returned: &Path,
    ) -> Result<WorkEnd, Failure> {
        if end.status.success() {
            if let Some(error) = &written.stdout_error {
                return Ok(failed(format!("its output cannot be written to stdout: {error}")));
            }
            return Ok(report::output(returned)?.map_or(WorkEnd::Done, WorkEnd::DoneWith));
        }
        if !end.has_started {
            // No item can succeed, so none should lose its attempts.
            return Err(Failure::usage(format!("the command {:?} cannot be started", self.command[0])));
        }
        if items.iter().any(|item| item.lease().is_wanted_back()) || self.is_interrupted(end).await {
            return Ok(WorkEnd::Returned);
        }
        if let Some(output) = report::output(returned)? {
            items.iter().for_each(|item| item.set_output(output.clone()));
        }
        let exit_code = end.status.code().and_then(|code| u8::try_from(code).ok());
        let how = exit_code.map_or_else(|| by_signal(end.status), |code| ExitCode(code).to_string());
        let reason = reason(&how, &last_lines(written.stderr.as_bytes(), STDERR_BYTES));
        let gives_up = exit_code.is_some_and(|code| self.give_up_on.iter().any(|codes| codes.contains(&code)));
        Ok(if gives_up { WorkEnd::GivenUp(reason) } else { failed(reason) })
    }

    /// Whether a command has failed only because this worker is shutting down. A service manager may signal the commands
    /// itself, and may do so a moment before it signals the worker.
    async fn is_interrupted(&self, end: &End) -> bool {
        // Shells report a signal as 128 + its number.
        let signal = end.status.signal().or_else(|| end.status.code().map(|code| code - 128));
        let mut phase = self.phase.clone();
        if end.are_all_terminated || signal == Some(Signal::TERM.as_raw()) {
            return timeout(SAME_SIGNAL, phase.wait_for(|phase| *phase > Phase::Working)).await.is_ok();
        }
        *phase.borrow() >= Phase::Stopping
    }
}

/// The outcomes after a lease has stopped the command. In a batch, the other items are not at fault, and are released.
async fn stopped(items: &[Item], reported: Vec<Option<WorkEnd>>, has_report: bool) -> Vec<Outcome> {
    let outcome = |(item, reported): (&Item, Option<WorkEnd>)| {
        let is_valid = item.lease().valid_until().is_some();
        match reported {
            _ if item.is_cancelled() => {
                eprintln!("the work on item {} was cancelled", item.delivery().item);
                Outcome::Lost
            }
            // The server decides whether it is too late, and the worker prints a note if so.
            Some(end) if is_valid || is_due(item.timeout_at()) => Outcome::Ended(end),
            // The server's own timeout would not have the usage and the logs.
            _ if is_due(item.timeout_at()) && has_report => Outcome::Ended(failed(TIMED_OUT.to_owned())),
            _ if is_due(item.timeout_at()) => Outcome::TimedOut,
            _ if is_valid && items.len() > 1 => Outcome::Ended(WorkEnd::Returned),
            _ => Outcome::Lost,
        }
    };
    let outcomes: Vec<Outcome> = items.iter().zip(reported).map(outcome).collect();
    if outcomes.iter().all(|outcome| matches!(outcome, Outcome::TimedOut))
        && let Some(last) = items.iter().filter_map(|item| item.timeout_at()).max()
    {
        // Their limits are free only then, so `--until-empty` must not look earlier.
        tokio::time::sleep_until(last).await;
    }
    outcomes
}

/// The variables that only some deliveries have.
fn details(delivery: &Delivery) -> [(&'static str, Option<String>); 7] {
    let groups: Vec<String> = delivery.after_groups.iter().map(ToString::to_string).collect();
    // A text comes back as `willow item checkpoint` has got it.
    let state = |json: &str| {
        serde_json::from_str::<String>(json).ok().filter(|text| !text.contains('\0')).unwrap_or_else(|| json.to_owned())
    };
    [
        ("WILLOW_CHECKPOINT", delivery.checkpoint.as_ref().map(|json| state(json.get()))),
        ("WILLOW_LAST_PROGRESS", delivery.last_progress.as_ref().map(|text| text.replace('\0', ""))),
        ("WILLOW_GROUP", delivery.group.as_ref().map(ToString::to_string)),
        ("WILLOW_GROUP_INDEX", delivery.group_index.map(|index| index.to_string())),
        (AFTER_GROUPS, (!groups.is_empty()).then(|| groups.join("\n"))),
        ("WILLOW_TIMEOUT_MS", delivery.timeout_in_ms.map(|ms| ms.to_string())),
        ("WILLOW_LAST_ATTEMPT", Some(delivery.last_attempt.to_string())),
    ]
}

/// The variables of a failure handler.
fn failure_details(delivery: &Delivery) -> [(&'static str, Option<String>); 6] {
    let failure = serde_json::json!(delivery.failure);
    let text = |field: &str| match &failure[field] {
        serde_json::Value::Null => None,
        serde_json::Value::String(text) => Some(text.replace('\0', "")),
        other => Some(other.to_string()),
    };
    [
        ("WILLOW_FAILURE_ITEM", text("item")),
        ("WILLOW_FAILURE_QUEUE", text("queue")),
        ("WILLOW_FAILURE_TASK", text("task")),
        ("WILLOW_FAILURE_REASON", text("reason")),
        ("WILLOW_FAILURE_DEATH", text("death")),
        ("WILLOW_FAILURE_ATTEMPTS", text("attempts")),
    ]
}

/// Names the signal that has ended a command.
fn by_signal(status: ExitStatus) -> String {
    let number = status.signal().unwrap_or_default();
    match signal_hook::low_level::signal_name(number) {
        Some(name) => format!("terminated by {name}"),
        None => format!("terminated by signal {number}"),
    }
}

/// Says what the command wrote last.
fn reason(how: &str, stderr: &str) -> String {
    if stderr.is_empty() { how.to_owned() } else { format!("{how}: {stderr}") }
}

/// The data of an item, as it was enqueued.
fn data(delivery: &Delivery) -> Vec<u8> {
    let json = delivery.data.as_ref().map(|json| json.0.get().as_bytes().to_vec());
    let bytes = || delivery.data_base64.as_ref().and_then(|text| BASE64.decode(text).ok());
    json.or_else(bytes).unwrap_or_default()
}

async fn feed(stdin: PipeWriter, data: Vec<u8>) {
    // A command need not read its input.
    if let Ok(mut stdin) = pipe::Sender::from_owned_fd(stdin.into()) {
        let _read = stdin.write_all(&data).await;
    }
}
