//! `willow item work`: takes items, and runs a command for each.
//!
//! ```text
//!  take ─► the command, with the data on stdin ─► exit code 0: ack, others: nack ─► the same call brings the next item
//!             │ heartbeat at a third of the lease
//!             └ the lease is lost, or the work was cancelled: the command is stopped, as by `lock run`
//! ```
//! With `--until-empty`, a worker that finds nothing waits as long as a command of another one runs. This command may add
//! items, or free capacity under a limit.
//!
//! Ctrl-C and SIGTERM let running commands finish, and take no new items. The second one, or the end of `--grace`,
//! stops the commands, and returns their items. Other signals reach the commands.

use std::{
    ffi::OsString,
    io::{ErrorKind, PipeWriter},
    ops::RangeInclusive,
    os::unix::process::ExitStatusExt as _,
    path::Path,
    process::{ExitStatus, Stdio},
    sync::Arc,
    time::{Duration, Instant},
};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use rustix::process::Signal;
use tempfile::NamedTempFile;
use tokio::{
    io::AsyncWriteExt as _,
    net::unix::pipe,
    sync::{broadcast, watch},
    task::{JoinSet, LocalSet},
    time::{sleep, timeout},
};
use willow_api::item::{Delivery, DequeueRequest, RawJson, SettleStatus};
use willow_client::{Client, DeliveryGuard, Error, WorkEnd, Worker};
use willow_model::limits::OUTPUT_BYTES;

use super::which::{Which, note_misspelt_query};
use crate::{
    args::{WORKER, duration, ms, owner, read_query},
    commands::run_command::{self, item_env},
    connection::TRACEPARENT,
    exec::{
        exit_code::{ExitCode, codes},
        job::{End, Job},
        signals::{PASSED_ON, Signals},
        stderr_tail::StderrTail,
        supervisor::{self, Deadline},
    },
    output::failure::{Failure, code},
};

/// How long one call waits for an item. If this is less than a lease, a frozen worker costs an item only one attempt.
const WAIT: Duration = Duration::from_secs(20);
/// Some programs send SIGINT and SIGTERM together. This counts as one signal.
const SAME_SIGNAL: Duration = Duration::from_millis(500);
/// How long after the grace period a command that ignores SIGTERM is killed.
const KILL_DELAY: Duration = Duration::from_secs(5);
/// The pause after a failed call.
const PAUSE: Duration = Duration::from_secs(1);
/// How many signals may wait until the commands have got them.
const SIGNALS: usize = 16;
/// Most bytes of a command's stderr in the reason for a failure, which can have 256 bytes in all.
const STDERR_BYTES: usize = 230;

/// Arguments of `item work`.
#[derive(clap::Args)]
#[command(override_usage = "willow item work [OPTIONS] <QUEUE> -- <COMMAND>...")]
pub(crate) struct Arguments {
    /// Queue name
    queue: String,
    #[command(flatten)]
    which: Which,
    /// Number of slots: how many commands run concurrently
    #[arg(long, short = 'c', default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1000))]
    concurrency: u16,
    /// Lease of each item. If renewal fails, the command is stopped before the lease expires
    #[arg(long, value_parser = duration)]
    lease: Option<Duration>,
    /// Non-retryable exit codes, such as 65 or 1-255, separated by commas; the item is dead-lettered immediately
    #[arg(long, value_name = "CODES", value_delimiter = ',', value_parser = codes)]
    give_up_on: Vec<RangeInclusive<u8>>,
    /// Grace period: how long running commands may continue after SIGTERM or Ctrl-C. Then they are stopped, and their
    /// items are released without counting an attempt [default: unlimited]
    #[arg(long, value_parser = duration)]
    grace: Option<Duration>,
    /// Exit when no item is available and no command is running
    #[arg(long)]
    until_empty: bool,
    /// Worker name, visible to other clients [default: user@host:pid]
    #[arg(long)]
    consumer: Option<String>,
    /// Command and its arguments. It receives the item's data on standard input, and the rest as WILLOW_… variables.
    /// What it writes to the file $WILLOW_OUTPUT is the result
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// What the user wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Working,
    /// Finish what is running.
    Finishing,
    /// Stop what is running.
    Stopping,
    /// Kill what is still running.
    Killing,
}

/// What all commands share.
struct Work {
    client: Client,
    queue: String,
    /// The name that the user gave to the worker.
    consumer: Option<String>,
    command: Vec<OsString>,
    request: DequeueRequest,
    /// Exit codes of work that can never succeed.
    give_up_on: Vec<RangeInclusive<u8>>,
    until_empty: bool,
    phase: watch::Receiver<Phase>,
    /// Signals for the commands.
    signals: broadcast::Sender<Signal>,
    /// The number of workers that have an item, or have not found out yet that there is none.
    active: watch::Sender<u16>,
}

/// How many items have ended in which way.
#[derive(Clone, Copy, Default)]
struct Count {
    done: u64,
    failed: u64,
}

/// `willow item work`
pub(crate) async fn run(client: &Client, arguments: Arguments) -> Result<(), Failure> {
    // The commands have processes of their own. So one thread is enough for what remains.
    LocalSet::new().run_until(work(client, arguments)).await
}

async fn work(client: &Client, arguments: Arguments) -> Result<(), Failure> {
    let Arguments { queue, which, concurrency, lease, give_up_on, grace, until_empty, consumer, command } = arguments;
    let query = read_query(&which.query)?;
    let request = DequeueRequest {
        lease_ms: lease.map(ms),
        wait_ms: Some(ms(WAIT)),
        consumer: Some(consumer.clone().unwrap_or_else(|| owner(std::process::id()))),
        ..which.request()?
    };
    if !query.filter.is_all() {
        // The server may be away now. The workers say so, and wait for it.
        let _only_a_note = note_misspelt_query(client, &queue, &query).await;
    }
    let (phase, phases) = watch::channel(Phase::Working);
    let (active, _) = watch::channel(concurrency);
    // Ctrl-Z and the end of the terminal have their usual effect.
    let heeded = PASSED_ON.iter().copied().filter(|signal| ![Signal::TSTP, Signal::HUP, Signal::QUIT].contains(signal));
    let mut signals = Signals::listen(&heeded.collect::<Vec<_>>())?;
    let (passed_on, _) = broadcast::channel(SIGNALS);
    let work = Work {
        client: client.clone(),
        queue,
        consumer,
        command,
        request,
        give_up_on,
        until_empty,
        phase: phases,
        signals: passed_on.clone(),
        active,
    };
    let work = Arc::new(work);
    if let Some(grace) = grace {
        // It ends with the `LocalSet`.
        tokio::task::spawn_local(stop_after(grace, phase.clone()));
    }
    let mut running = JoinSet::new();
    for _ in 0..concurrency {
        let work = Arc::clone(&work);
        running.spawn_local(async move {
            let mut count = Count::default();
            (work.repeat(&mut count).await, count)
        });
    }
    let (mut count, mut failure, mut last_signal) = (Count::default(), None, None);
    loop {
        tokio::select! {
            ended = running.join_next() => match ended {
                None => break,
                Some(Ok((result, Count { done, failed }))) => {
                    count.done += done;
                    count.failed += failed;
                    if let Err(error) = result {
                        advance(&phase, Phase::Finishing);
                        failure.get_or_insert(error);
                    }
                }
                Some(Err(error)) => return Err(anyhow::Error::from(error).into()),
            },
            signal = signals.next() => match signal {
                Signal::INT | Signal::TERM => next_phase(&phase, &mut last_signal),
                // An error means that no command runs.
                signal => drop(passed_on.send(signal)),
            },
        }
    }
    // What was dropped while it waited is told to the server.
    let _in_time = timeout(PAUSE, client.settled()).await;
    eprintln!("{} done, {} failed", count.done, count.failed);
    failure.map_or(Ok(()), Err)
}

fn next_phase(phase: &watch::Sender<Phase>, last_signal: &mut Option<Instant>) {
    if last_signal.is_some_and(|last| last.elapsed() < SAME_SIGNAL) {
        return;
    }
    *last_signal = Some(Instant::now());
    let next = if *phase.borrow() == Phase::Working { Phase::Finishing } else { Phase::Stopping };
    if next == Phase::Finishing {
        eprintln!("finishing what is running; a second signal stops it");
    }
    advance(phase, next);
}

fn advance(phase: &watch::Sender<Phase>, to: Phase) {
    phase.send_modify(|phase| *phase = to.max(*phase));
}

/// Stops the commands when the worker has been finishing for this long.
async fn stop_after(grace: Duration, phase: watch::Sender<Phase>) {
    // The sender is ours, so this cannot fail.
    drop(phase.subscribe().wait_for(|phase| *phase > Phase::Working).await);
    sleep(grace).await;
    eprintln!("the grace period has ended: stopping the commands, and releasing their items");
    advance(&phase, Phase::Stopping);
    sleep(KILL_DELAY).await;
    advance(&phase, Phase::Killing);
}

impl Work {
    /// Takes one item after the other, and counts them.
    async fn repeat(&self, count: &mut Count) -> Result<(), Failure> {
        let mut worker = self.worker(if self.until_empty { Duration::ZERO } else { WAIT });
        let (mut phase, mut outage) = (self.phase.clone(), Outage::default());
        let mut is_connected = false;
        loop {
            // If the wait is dropped, the client tells the server.
            let taken = tokio::select! {
                taken = self.take(&mut worker) => taken,
                _ = phase.wait_for(|phase| *phase > Phase::Working) => return Ok(()),
            };
            is_connected |= taken.is_ok();
            let delivery = match taken {
                Ok(Some(delivery)) => delivery,
                Ok(None) if self.until_empty => return Ok(()),
                Ok(None) => continue,
                // Without a server from the beginning, something is wrong.
                Err(error) if self.until_empty && !is_connected => return Err(error.into()),
                Err(error) => {
                    outage.pause(error).await?;
                    continue;
                }
            };
            outage = Outage::default();
            let (item, key_values) = (delivery.delivery().item, delivery.delivery().key_values.to_string());
            let end = match self.run(&delivery).await {
                Ok(Some(end)) => end,
                Ok(None) => continue,
                Err(failure) => {
                    // If this fails, too, the item is free when its lease ends.
                    let _returned = worker.finish_last(delivery, WorkEnd::Returned).await;
                    return Err(failure);
                }
            };
            match end {
                WorkEnd::Done | WorkEnd::DoneWith(_) | WorkEnd::Again(_) => count.done += 1,
                WorkEnd::Returned => {}
                WorkEnd::Failed { reason: Some(ref reason), .. } | WorkEnd::GivenUp(ref reason) => {
                    count.failed += 1;
                    // The command has written the rest of the reason to stderr itself.
                    let how = reason.split(": ").next().unwrap_or_default();
                    let (queue, attempt) = (&self.queue, delivery.delivery().attempt);
                    eprintln!("item {item} ({key_values}) has failed: {how} (queue {queue}, attempt {attempt})");
                }
                WorkEnd::Failed { reason: None, .. } => count.failed += 1,
            }
            let is_last = *self.phase.borrow() > Phase::Working;
            let settled =
                if is_last { worker.finish_last(delivery, end).await } else { worker.finish(delivery, end).await };
            match settled {
                Ok(result) => match (result.status, result.error) {
                    (Some(SettleStatus::DeadLetter), _) => {
                        eprintln!("item {item} is dead-lettered and will not be retried")
                    }
                    (_, Some(error)) => eprintln!("note: item {item}: {error}"),
                    _ => {}
                },
                Err(error) => outage.pause(error).await?,
            }
            if is_last {
                return Ok(());
            }
        }
    }

    fn worker(&self, wait: Duration) -> Worker {
        let request = DequeueRequest { wait_ms: Some(ms(wait)), ..self.request.clone() };
        self.client.queue(&self.queue).items().worker(request)
    }

    /// The next item. `None` if there was none for some time. With `--until-empty`, this means that there will be none,
    /// because no command runs any more.
    async fn take(&self, worker: &mut Worker) -> Result<Option<DeliveryGuard>, Error> {
        loop {
            let taken = worker.take().await?;
            if taken.is_some() || !self.until_empty {
                return Ok(taken);
            }
            self.active.send_modify(|active| *active -= 1);
            let mut active = self.active.subscribe();
            if *active.borrow() == 0 {
                return Ok(None);
            }
            let mut patient = self.worker(WAIT);
            let taken = tokio::select! {
                taken = patient.take() => taken,
                _ = active.wait_for(|active| *active == 0) => Ok(None),
            };
            self.active.send_modify(|active| *active += 1);
            if let Some(delivery) = taken? {
                return Ok(Some(delivery));
            }
            // An item may have been in flight to the wait that has just ended. Then it is back now, and we look once more.
            self.client.settled().await;
        }
    }

    /// Runs the command for one item. `None` if the item is no longer ours.
    async fn run(&self, work: &DeliveryGuard) -> Result<Option<WorkEnd>, Failure> {
        let delivery = work.delivery();
        let mut command = supervisor::of(&self.command).map_err(anyhow::Error::from)?;
        // Otherwise, the command would continue the trace in which the worker was started.
        command.env_remove(TRACEPARENT).envs(self.consumer.iter().map(|name| (WORKER, name)));
        let returned = NamedTempFile::new().map_err(anyhow::Error::from)?;
        command.envs(item_env(&self.queue, delivery)).env("WILLOW_OUTPUT", returned.path()).stderr(Stdio::piped());
        let (stdin, data_end) = std::io::pipe().map_err(anyhow::Error::from)?;
        let lease = Duration::from_millis(delivery.expires_in_ms);
        let Some(lease_end) = run_command::with_time_left(work.lease(), run_command::margin(lease)).await else {
            return Ok(None);
        };
        let deadline = Deadline::before(lease_end, run_command::margin(lease));
        let mut job = match Job::start_in_background(command, stdin, deadline).await {
            Ok(job) => job,
            // The key values are too long for the system, or have a character that it refuses.
            Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::ArgumentListTooLong) => {
                let reason = format!("the command cannot get these key values: {error}");
                return Ok(Some(WorkEnd::Failed { delay: None, reason: Some(reason) }));
            }
            Err(error) => return Err(anyhow::Error::from(error).into()),
        };
        let stderr = job.stderr().map(StderrTail::of);
        let feeding = tokio::spawn(feed(data_end, data(delivery)));
        let (mut phase, mut signals, mut heeded) = (self.phase.clone(), self.signals.subscribe(), Phase::Finishing);
        let next_signal = async || {
            heeded = tokio::select! {
                Ok(phase) = phase.wait_for(|phase| *phase > heeded) => *phase,
                Ok(signal) = signals.recv() => return signal,
                else => std::future::pending().await,
            };
            if heeded == Phase::Killing { Signal::KILL } else { Signal::TERM }
        };
        let is_ours = run_command::watch(&mut job, next_signal, work.lease(), "item", lease).await;
        let end = job.reap().await.map_err(anyhow::Error::from)?;
        feeding.abort();
        let stderr = match stderr {
            Some(stderr) => stderr.text(STDERR_BYTES).await,
            None => String::new(),
        };
        if !is_ours {
            if work.is_cancelled() {
                eprintln!("the work on item {} was cancelled", delivery.item);
            }
            return Ok(None);
        }
        if end.status.success() {
            return Ok(Some(output(returned.path())?.map_or(WorkEnd::Done, WorkEnd::DoneWith)));
        }
        if !end.has_started {
            // No item can succeed, so none should lose its attempts.
            return Err(Failure::usage(format!("the command {:?} cannot be started", self.command[0])));
        }
        if work.lease().is_wanted_back() || self.is_interrupted(&end).await {
            return Ok(Some(WorkEnd::Returned));
        }
        if let Some(output) = output(returned.path())? {
            work.set_output(output);
        }
        let exit_code = end.status.code().and_then(|code| u8::try_from(code).ok());
        let how = exit_code.map_or_else(|| by_signal(end.status), |code| ExitCode(code).to_string());
        Ok(Some(match exit_code {
            Some(code) if self.give_up_on.iter().any(|codes| codes.contains(&code)) => {
                WorkEnd::GivenUp(reason(&how, &stderr))
            }
            _ => WorkEnd::Failed { delay: None, reason: Some(reason(&how, &stderr)) },
        }))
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

/// What the command has returned: JSON as it is, and everything else as a text. `None` if it has written nothing. If it has written
/// more than Willow keeps, the producer is told so.
fn output(file: &Path) -> Result<Option<RawJson>, Failure> {
    // The command may have put another file in its place, or removed it.
    let text = String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()).into_owned();
    if text.trim().is_empty() {
        return Ok(None);
    }
    let json = serde_json::from_str(&text).map(RawJson).or_else(|_| RawJson::of(&text.trim_end()));
    let json = json.map_err(anyhow::Error::from)?;
    let bytes = json.0.get().len();
    if bytes > OUTPUT_BYTES {
        let reason = format!(
            "it has {bytes} bytes, and the maximum is {OUTPUT_BYTES}; store it elsewhere, and return its location"
        );
        eprintln!("note: the result is not stored: {reason}");
        return Ok(Some(RawJson::output_error(&reason)));
    }
    Ok(Some(json))
}

/// A server that does not respond.
#[derive(Default)]
struct Outage {
    is_said: bool,
}

impl Outage {
    /// Pauses after an error that may pass, and returns others.
    async fn pause(&mut self, error: Error) -> Result<(), Failure> {
        let text = error.to_string();
        let failure = Failure::from(error);
        if failure.code() != code::UNAVAILABLE {
            return Err(failure);
        }
        if !std::mem::replace(&mut self.is_said, true) {
            eprintln!("note: {text}; retrying until the server answers");
        }
        sleep(PAUSE).await;
        Ok(())
    }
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
