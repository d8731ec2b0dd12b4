//! `willow item work`: takes items, and runs a command for each. With `--url`, [`push`] posts them instead.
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

mod attempt;
mod push;
pub(super) mod report;

use std::{
    collections::HashMap,
    ffi::OsString,
    ops::RangeInclusive,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use rustix::process::Signal;
use tokio::{
    sync::{broadcast, watch},
    task::{JoinSet, LocalSet},
    time::{sleep, timeout},
};
use willow_api::item::{Delivery, DequeueRequest, SettleResult, SettleStatus};
use willow_client::{BatchOptions, BatchWorker, Client, Error, Item, WorkEnd, Worker};

use super::which::{Which, note_misspelt_query};
use crate::{
    args::{duration, ms, owner, read_query},
    exec::{
        exit_code::codes,
        signals::{PASSED_ON, Signals},
    },
    output::{
        failure::{Failure, code},
        human_ms,
    },
};

/// How long one call waits for an item. If this is less than a lease, a frozen worker costs an item only one attempt.
const WAIT: Duration = Duration::from_secs(20);
/// Some programs send SIGINT and SIGTERM together. This counts as one signal.
const SAME_SIGNAL: Duration = Duration::from_millis(500);
/// How long after the grace period a command that ignores SIGTERM is killed.
const KILL_DELAY: Duration = Duration::from_secs(5);
/// How long after that the worker still tries to release its items.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a failed call.
const PAUSE: Duration = Duration::from_secs(1);
/// How many signals may wait until the commands have got them.
const SIGNALS: usize = 16;
const TIMED_OUT: &str = "timed out: the attempt exceeded its maximum runtime";

const USAGE: &str = "\
willow item work [OPTIONS] <QUEUE> -- <COMMAND>...
       willow item work [OPTIONS] <QUEUE> --url <URL>";
const MORE: &str = "\
The command can call:
  willow item report --used tokens=212              report its actual usage
  willow item snooze --for 30s --pause-key tenant   back off without counting an attempt
  willow item checkpoint 17                         save $WILLOW_CHECKPOINT for the next attempt
  willow group results --output jsonl               read the group that its item has waited for
With --batch, standard input has one delivery per line, as JSON. The exit code decides the outcome of
the items for which the command reports none:
  willow item report --item ID --result JSON
  willow item report --item ID --error REASON
With --url, 2xx completes the item, 429 and 503 snooze it, and any other status fails the attempt.";

/// Arguments of `item work`.
#[derive(clap::Args)]
#[command(override_usage = USAGE, after_help = MORE)]
pub(crate) struct Arguments {
    /// Queue name
    queue: String,
    #[command(flatten)]
    which: Which,
    /// Number of slots: how many commands or requests run concurrently
    #[arg(long, short = 'c', default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1000))]
    concurrency: u16,
    /// Run the command once for up to this many items
    #[arg(long, value_name = "ITEMS", value_parser = clap::value_parser!(u32).range(1..=1000))]
    batch: Option<u32>,
    /// After the first item, wait up to this long for a full batch
    #[arg(long, value_parser = duration, requires = "batch")]
    batch_wait: Option<Duration>,
    /// All items of a batch have the same value for this key
    #[arg(long, value_name = "KEY", requires = "batch")]
    batch_key: Option<String>,
    /// Lease of each item. If renewal fails, the command or request is stopped before the lease expires
    #[arg(long, value_parser = duration)]
    lease: Option<Duration>,
    /// Non-retryable exit codes, such as 65 or 1-255, separated by commas; the item is dead-lettered immediately
    #[arg(long, value_name = "CODES", value_delimiter = ',', value_parser = codes)]
    give_up_on: Vec<RangeInclusive<u8>>,
    /// Grace period: how long commands or requests may continue after SIGTERM or Ctrl-C. Then they are stopped, and their
    /// items are released without counting an attempt [default: unlimited]
    #[arg(long, value_parser = duration)]
    grace: Option<Duration>,
    /// For which attempts the last 64 KiB of stdout and stderr are stored; `willow item logs` prints them
    #[arg(long, value_enum, value_name = "ATTEMPTS", default_value = "failed")]
    keep_logs: Logs,
    /// Exit when no item is available and no command or request is running
    #[arg(long)]
    until_empty: bool,
    /// Worker name, visible to other clients [default: user@host:pid]
    #[arg(long)]
    consumer: Option<String>,
    /// Command and its arguments. It receives the item's data on standard input, and the rest as WILLOW_… variables.
    /// What it writes to the file $WILLOW_OUTPUT is the result
    #[arg(last = true, required_unless_present = "url")]
    command: Vec<OsString>,
    #[command(flatten)]
    push: push::Arguments,
}

/// Which attempts have logs.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Logs {
    /// Failed attempts
    Failed,
    /// Successful attempts too
    All,
    /// No attempts; the command writes directly to the worker's stdout, instead of a pipe
    None,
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
    batch: Option<BatchOptions>,
    /// Exit codes of work that can never succeed.
    give_up_on: Vec<RangeInclusive<u8>>,
    until_empty: bool,
    logs: Logs,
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

impl Count {
    const DONE: Self = Self { done: 1, failed: 0 };
    const FAILED: Self = Self { done: 0, failed: 1 };

    fn add(&mut self, other: Self) {
        self.done += other.done;
        self.failed += other.failed;
    }
}

/// `willow item work`
pub(crate) async fn run(client: &Client, arguments: Arguments) -> Result<(), Failure> {
    // Commands have processes of their own, and requests have tasks on all threads. So one thread is enough for what remains.
    LocalSet::new().run_until(work(client, arguments)).await
}

async fn work(client: &Client, arguments: Arguments) -> Result<(), Failure> {
    let Arguments { queue, which, concurrency, lease, give_up_on, grace, until_empty, consumer, command, .. } =
        arguments;
    let (wait, key) = (arguments.batch_wait.unwrap_or_default(), arguments.batch_key);
    let batch = arguments.batch.map(|size| BatchOptions { size, wait, key });
    let query = read_query(&which.query)?;
    let request = DequeueRequest {
        lease_ms: lease.map(ms),
        wait_ms: Some(ms(WAIT)),
        consumer: Some(consumer.clone().unwrap_or_else(|| owner(std::process::id()))),
        ..which.request()?
    };
    let (phase, phases) = watch::channel(Phase::Working);
    let push = push::Push::new(arguments.push, &queue, phases.clone())?;
    if !query.filter.is_all() {
        // The server may be away now. The workers say so, and wait for it.
        let _only_a_note = note_misspelt_query(client, &queue, &query).await;
    }
    // Ctrl-Z and the end of the terminal have their usual effect.
    let heeded = PASSED_ON.iter().copied().filter(|signal| ![Signal::TSTP, Signal::HUP, Signal::QUIT].contains(signal));
    let signals = Signals::listen(&heeded.collect::<Vec<_>>())?;
    let (passed_on, _) = broadcast::channel(SIGNALS);
    let mut running = JoinSet::new();
    if let Some(push) = push {
        running.spawn_local(push.run(client.clone(), request, concurrency, until_empty));
        return supervise(client, running, (signals, passed_on), phase, grace, "requests").await;
    }
    let (active, _) = watch::channel(concurrency);
    let work = Arc::new(Work {
        client: client.clone(),
        queue,
        consumer,
        command,
        request,
        batch,
        give_up_on,
        until_empty,
        logs: arguments.keep_logs,
        phase: phases,
        signals: passed_on.clone(),
        active,
    });
    for _ in 0..concurrency {
        let work = Arc::clone(&work);
        running.spawn_local(async move {
            let mut count = Count::default();
            (work.repeat(&mut count).await, count)
        });
    }
    supervise(client, running, (signals, passed_on), phase, grace, "commands").await
}

/// Waits for the tasks that do the work, and handles signals meanwhile. `noun` names what these tasks run.
async fn supervise(
    client: &Client,
    mut running: JoinSet<(Result<(), Failure>, Count)>,
    (mut signals, passed_on): (Signals, broadcast::Sender<Signal>),
    phase: watch::Sender<Phase>,
    grace: Option<Duration>,
    noun: &str,
) -> Result<(), Failure> {
    let mut overdue = pin!(stop_after(grace, phase.clone(), noun));
    let (mut count, mut failure, mut last_signal) = (Count::default(), None, None);
    loop {
        tokio::select! {
            ended = running.join_next() => match ended {
                None => break,
                Some(Ok((result, of_slot))) => {
                    count.add(of_slot);
                    if let Err(error) = result {
                        advance(&phase, Phase::Finishing);
                        failure.get_or_insert(error);
                    }
                }
                Some(Err(error)) => return Err(anyhow::Error::from(error).into()),
            },
            error = &mut overdue => return Err(error.into()),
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

/// Stops the work when the worker has been finishing for this long. It resolves when the worker must exit in any case.
async fn stop_after(grace: Option<Duration>, phase: watch::Sender<Phase>, noun: &str) -> anyhow::Error {
    let Some(grace) = grace else { return std::future::pending().await };
    // The sender is ours, so this cannot fail.
    drop(phase.subscribe().wait_for(|phase| *phase > Phase::Working).await);
    sleep(grace).await;
    eprintln!("the grace period has ended: stopping the {noun}, and releasing their items");
    advance(&phase, Phase::Stopping);
    sleep(KILL_DELAY).await;
    advance(&phase, Phase::Killing);
    sleep(RELEASE_TIMEOUT).await;
    anyhow::anyhow!("not all items could be released after the grace period; they return when their leases expire")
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
            let items = match taken {
                Ok(items) if !items.is_empty() => items,
                Ok(_) if self.until_empty => return Ok(()),
                Ok(_) => continue,
                // Without a server from the beginning, something is wrong.
                Err(error) if self.until_empty && !is_connected => return Err(error.into()),
                Err(error) => {
                    outage.pause(error).await?;
                    continue;
                }
            };
            outage = Outage::default();
            let outcomes = match self.run(&items).await {
                Ok(outcomes) => outcomes,
                Err(failure) => {
                    // If this fails, too, the items are free when their leases end.
                    let _returned =
                        worker.finish(items.into_iter().map(|item| (item, WorkEnd::Returned)).collect(), true).await;
                    return Err(failure);
                }
            };
            let is_last = *self.phase.borrow() > Phase::Working;
            if let Err(error) = self.settle(&mut worker, items.into_iter().zip(outcomes), is_last, count).await {
                outage.pause(error).await?;
            }
            if is_last {
                return Ok(());
            }
        }
    }

    /// Tells the server the outcomes of a run, and counts them.
    async fn settle(
        &self,
        worker: &mut Source,
        outcomes: impl Iterator<Item = (Item, Outcome)>,
        is_last: bool,
        count: &mut Count,
    ) -> Result<(), Error> {
        let (mut ends, mut counts, mut result) = (Vec::new(), HashMap::new(), Ok(()));
        for (item, outcome) in outcomes {
            counts.insert(item.delivery().item, self.record(item.delivery(), &outcome));
            if let Outcome::Ended(end) = outcome {
                ends.push((item, end));
            }
        }
        for settled in worker.finish(ends, is_last).await {
            let SettleResult { item, status, error, signal_ignored, .. } = match settled {
                Ok(settled) => settled,
                Err(error) => {
                    result = Err(error);
                    continue;
                }
            };
            match error {
                Some(error) if status.is_some() => {
                    counts.insert(item, Count::FAILED);
                    eprintln!("item {item} has failed, because the server refused its outcome: {error}");
                }
                Some(error) => eprintln!("note: item {item}: {error}"),
                None => {}
            }
            if signal_ignored {
                report::note_ignored_signal();
            }
            if status == Some(SettleStatus::DeadLetter) {
                eprintln!("item {item} is dead-lettered and will not be retried");
            }
        }
        counts.into_values().for_each(|one| count.add(one));
        result
    }

    /// How an outcome counts. It is printed unless it is a success.
    fn record(&self, Delivery { item, key_values, attempt, .. }: &Delivery, outcome: &Outcome) -> Count {
        let reason = match outcome {
            Outcome::Lost | Outcome::Ended(WorkEnd::Returned | WorkEnd::Declined { .. }) => return Count::default(),
            Outcome::Ended(WorkEnd::Done | WorkEnd::DoneWith(_) | WorkEnd::Again(_)) => return Count::DONE,
            Outcome::Ended(WorkEnd::Snooze { delay, .. }) => {
                eprintln!("item {item} ({key_values}) is snoozed for {}", human_ms(ms(*delay)));
                return Count::default();
            }
            Outcome::Ended(WorkEnd::Signal(report)) => {
                eprintln!("item {item} ({key_values}) is snoozed: its service is {}", report.signal.as_str());
                return Count::default();
            }
            Outcome::TimedOut => "timed out",
            Outcome::Ended(WorkEnd::Failed { reason, .. }) => reason.as_deref().unwrap_or_default(),
            Outcome::Ended(WorkEnd::GivenUp(reason)) => reason,
        };
        // The command has written the rest of the reason to stderr itself.
        let (how, queue) = (reason.split(": ").next().unwrap_or_default(), &self.queue);
        eprintln!("item {item} ({key_values}) has failed: {how} (queue {queue}, attempt {attempt})");
        Count::FAILED
    }

    fn worker(&self, wait: Duration) -> Source {
        let request = DequeueRequest { wait_ms: Some(ms(wait)), ..self.request.clone() };
        let worker = self.client.queue(&self.queue).items().worker(request);
        match self.batch.clone() {
            Some(options) => Source::Batches(worker.batches(options)),
            None => Source::Single(worker),
        }
    }

    /// The next item or batch. Empty if there was none for some time. With `--until-empty`, this means that there will be none,
    /// because no command runs any more.
    async fn take(&self, worker: &mut Source) -> Result<Vec<Item>, Error> {
        loop {
            let taken = worker.take().await?;
            if !taken.is_empty() || !self.until_empty {
                return Ok(taken);
            }
            self.active.send_modify(|active| *active -= 1);
            let mut active = self.active.subscribe();
            if *active.borrow() == 0 {
                return Ok(Vec::new());
            }
            let mut patient = self.worker(WAIT);
            let taken = tokio::select! {
                taken = patient.take() => taken,
                _ = active.wait_for(|active| *active == 0) => Ok(Vec::new()),
            };
            self.active.send_modify(|active| *active += 1);
            if !taken.as_ref().is_ok_and(Vec::is_empty) {
                return taken;
            }
            // An item may have been in flight to the wait that has just ended. Then it is back now, and we look once more.
            self.client.settled().await;
        }
    }
}

fn failed(reason: String) -> WorkEnd {
    WorkEnd::Failed { delay: None, reason: Some(reason) }
}

/// What a run of the command means for one item.
#[derive(Clone)]
enum Outcome {
    Ended(WorkEnd),
    /// The server fails the attempt.
    TimedOut,
    /// The item is no longer ours.
    Lost,
}

/// Where a slot gets the items for one run.
enum Source {
    Single(Worker),
    Batches(BatchWorker),
}

impl Source {
    async fn take(&mut self) -> Result<Vec<Item>, Error> {
        match self {
            Self::Single(worker) => Ok(worker.take().await?.into_iter().map(Arc::new).collect()),
            Self::Batches(worker) => worker.take().await,
        }
    }

    async fn finish(&mut self, mut ends: Vec<(Item, WorkEnd)>, is_last: bool) -> Vec<Result<SettleResult, Error>> {
        let worker = match self {
            Self::Single(worker) => worker,
            Self::Batches(worker) => return worker.finish(ends).await,
        };
        let Some((item, end)) = ends.pop() else { return Vec::new() };
        let item = Arc::into_inner(item).expect("a slot shares its item with nobody");
        vec![if is_last { worker.finish_last(item, end).await } else { worker.finish(item, end).await }]
    }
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
