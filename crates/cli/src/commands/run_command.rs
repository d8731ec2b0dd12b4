//! `willow lock run` and `willow hold run`: run a command while holding a lock, or capacity under the limits.
//!
//! ```text
//!  acquire ─► start the command (see `job`) ─► it ends ─► release ─► its exit code
//!                │ heartbeat at a third of the lease (client guard); the supervisor hears of each new lease
//!                ├ the lease cannot be renewed:
//!                │     lease end - margin: SIGTERM to everything ──► margin/2 later: SIGKILL ──► exit code 6
//!                ├ it was taken away by force: SIGTERM at once ──► margin/2 later: SIGKILL ──► exit code 6
//!                └ others need the capacity that it has borrowed: SIGTERM at once ──► it ends within the lease ─► release ─► its exit code
//! ```
//! The time of the lease counts from the moment before the last successful heartbeat was sent. So everything that the command has
//! started has ended before the server can grant the lock to another client.

use std::{
    ffi::OsString,
    os::unix::process::ExitStatusExt as _,
    process::{ExitCode, ExitStatus},
    time::Duration,
};

use rustix::process::{Signal, kill_current_process_group};
use tempfile::NamedTempFile;
use tokio::time::{Instant, sleep};
use willow_api::{
    Costs, ErrorCode, Id, KeyValues,
    item::{Delivery, SettleAction, SettleRequest, Settlement},
    keys::{LeaseToken, SessionId},
    limiter::ReleaseHoldReply,
    lock::Grant,
};
use willow_client::{
    Client, DeliveryGuard, Error, HoldGuard, HoldOptions, Lease, LockGuard, LockOptions, SignalReport,
};
use willow_model::{Holding, ValueRef};

use super::{
    diagnose::lookalikes,
    interrupt,
    leases::Leases,
    outer::{Outer, within},
};
use crate::{
    args::{
        self,
        costs::{self, Cost},
        duration,
        groups::Also,
        lock_mode::Mode,
        owner, signal,
    },
    connection::TRACEPARENT,
    exec::{
        job::{End, Job},
        signals::{PASSED_ON, Signals},
        supervisor,
    },
    output::failure::Failure,
};

/// The shortest lease. There must be time for a heartbeat, a SIGTERM and a SIGKILL.
const SHORTEST: Duration = Duration::from_secs(1);
/// How long a server that restarts gets to come back, if something has to be released.
const RESTART: Duration = Duration::from_secs(15);

/// Arguments of `lock run`.
#[derive(clap::Args)]
#[command(override_usage = "willow lock run [OPTIONS] <KEY=VALUE>... -- <COMMAND>...")]
pub(crate) struct LockArguments {
    #[command(flatten)]
    also: Also,
    #[command(flatten)]
    mode: Mode,
    /// Owner name, visible to other clients [default: user@host:pid]
    #[arg(long)]
    owner: Option<String>,
    #[command(flatten)]
    run: Arguments,
}

const HOLD_REPORTS: &str = "\
With --cost, the command can report its usage: echo tokens=212 > $WILLOW_HOLD_USED
It can signal adaptive limits, with an optional delay and rule: echo overloaded 30s > $WILLOW_HOLD_SIGNAL";

/// Arguments of `hold run`.
#[derive(clap::Args)]
#[command(override_usage = "willow hold run [OPTIONS] <KEY=VALUE>... -- <COMMAND>...")]
#[command(after_help = HOLD_REPORTS)]
pub(crate) struct HoldArguments {
    /// How much the command counts against the limits
    #[arg(long, default_value_t = 1)]
    amount: u64,
    #[command(flatten)]
    cost: Cost,
    /// Owner name, visible to other clients [default: user@host:pid]
    #[arg(long)]
    owner: Option<String>,
    #[command(flatten)]
    run: Arguments,
}

/// Arguments of both.
#[derive(clap::Args)]
struct Arguments {
    /// Key values to hold, such as repo=willow branch=main
    #[arg(value_name = "KEY=VALUE", required_unless_present = "keys")]
    key_values: Vec<String>,
    /// Same as KEY=VALUE; can be repeated
    #[arg(long = "key", value_name = "KEY=VALUE")]
    keys: Vec<String>,
    /// Lease duration. If renewal fails, the command is stopped before the lease expires
    #[arg(long, value_parser = duration, default_value = "30s")]
    ttl: Duration,
    /// Timeout for waiting to acquire it
    #[arg(long, value_parser = duration, default_value = "0s")]
    wait: Duration,
    /// Exit code if it is held by others and not released within --wait. The command is then not run
    #[arg(long, short = 'E', value_name = "CODE", default_value_t = crate::output::failure::code::REFUSED)]
    conflict_exit_code: u8,
    /// Print nothing if it is held by others; only the exit code reports it
    #[arg(long, short)]
    quiet: bool,
    /// Command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl Arguments {
    fn key_values(&self, read: fn(&[String]) -> Result<KeyValues, Failure>) -> Result<KeyValues, Failure> {
        check_lease("--ttl", self.ttl)?;
        read(&[&self.key_values[..], &self.keys].concat())
    }

    /// Sets the exit code for the case that others have what we need.
    fn conflict(&self, failure: Failure) -> Failure {
        match failure {
            Failure::Call(error) if is_conflict(&error) && self.quiet => Failure::Silent(self.conflict_exit_code),
            Failure::Call(error) if is_conflict(&error) => Failure::Conflict(error, self.conflict_exit_code),
            other => other,
        }
    }
}

/// Refuses a lease that is too short.
pub(crate) fn check_lease(option: &str, lease: Duration) -> Result<(), Failure> {
    if lease < SHORTEST {
        let why = "must be at least 1s, so that the command can be stopped within it";
        return Err(Failure::usage(format!("{option} {why}")));
    }
    Ok(())
}

/// Whether others have what we need.
fn is_conflict(error: &Error) -> bool {
    matches!(error.code(), Some(ErrorCode::LockHeld | ErrorCode::LimitReached))
}

/// The files in which the command of a hold reports.
pub(crate) struct HoldReports {
    /// Only a hold with costs has one.
    used: Option<NamedTempFile>,
    /// `None` if no temporary file can be created, which must not stop a command that never signals.
    signal: Option<NamedTempFile>,
}

impl HoldReports {
    fn create(has_costs: bool) -> anyhow::Result<Self> {
        Ok(Self { used: has_costs.then(NamedTempFile::new).transpose()?, signal: NamedTempFile::new().ok() })
    }

    fn environment(&self) -> impl Iterator<Item = (String, String)> {
        let files = [("WILLOW_HOLD_USED", &self.used), ("WILLOW_HOLD_SIGNAL", &self.signal)];
        files
            .into_iter()
            .filter_map(|(name, file)| Some((name.to_owned(), file.as_ref()?.path().display().to_string())))
    }

    /// The amounts that the command has written, such as `tokens=212`.
    fn used(&self) -> Costs {
        let read = |word| {
            costs::amount(word)
                .inspect_err(|error| eprintln!("note: {word:?} in $WILLOW_HOLD_USED is ignored: {error}"))
                .ok()
        };
        let text = contents(self.used.as_ref());
        text.split_whitespace().filter_map(read).collect()
    }

    /// The last signal that the command has written, such as `overloaded 30s`.
    fn signal(&self) -> Option<SignalReport> {
        let text = contents(self.signal.as_ref());
        let line = text.trim_end().lines().next_back()?;
        let note = |error: &String| eprintln!("note: {line:?} in $WILLOW_HOLD_SIGNAL is ignored: {error}");
        signal::parse_line(line).inspect_err(note).ok()?
    }
}

fn contents(file: Option<&NamedTempFile>) -> String {
    file.and_then(|file| std::fs::read_to_string(file.path()).ok()).unwrap_or_default()
}

pub(crate) async fn release_hold(
    client: &Client,
    hold: Id,
    signal: Option<SignalReport>,
    used: Costs,
) -> Result<ReleaseHoldReply, Error> {
    match signal {
        Some(report) => client.holds().release_with_signal(hold, report, used).await,
        None => client.holds().release_with_usage(hold, used).await,
    }
}

/// What we keep while the command runs.
pub(crate) enum Guard {
    Lock(LockGuard),
    Hold(HoldGuard, HoldReports),
    /// An item of this queue, which goes back to it.
    Item(Box<DeliveryGuard>, String),
}

impl Guard {
    fn lease(&self) -> &Lease {
        match self {
            Self::Lock(lock) => lock.lease(),
            Self::Hold(hold, _) => hold.lease(),
            Self::Item(item, _) => item.lease(),
        }
    }

    fn noun(&self) -> &'static str {
        match self {
            Self::Lock(_) => "lock",
            Self::Hold(..) => "hold",
            Self::Item(..) => "item",
        }
    }

    /// Releases it. A server that restarts gets some time to come back, as long as the lease lasts.
    async fn release(self, client: &Client) -> Result<(), Error> {
        let latest = Instant::now() + RESTART;
        let give_up = self.lease().valid_until().map_or(latest, |lease_end| lease_end.min(latest));
        let (signal, used) = match &self {
            Self::Hold(_, reports) => (reports.signal(), reports.used()),
            _ => (None, Costs::new()),
        };
        let held = match &self {
            Self::Lock(lock) => Held::Session(lock.session()),
            Self::Hold(hold, _) => Held::Hold(hold.id(), signal.clone(), used.clone()),
            Self::Item(item, queue) => Held::Item(queue.clone(), item.delivery().item, item.delivery().lease_token),
        };
        let mut released = match self {
            Self::Lock(lock) => lock.release().await,
            Self::Hold(hold, _) => match signal {
                Some(report) => hold.release_with_signal(report, used).await.map(drop),
                None => hold.release_with_usage(used).await.map(drop),
            },
            Self::Item(..) => held.give_back(client).await,
        };
        while matches!(released, Err(Error::Connection(_) | Error::TimedOut)) && Instant::now() < give_up {
            sleep(Duration::from_millis(500)).await;
            released = held.give_back(client).await;
            // An earlier attempt may have done it, although its response was lost.
            if let Err(Error::Refused(problem)) = &released
                && matches!(problem.code, ErrorCode::SessionExpired | ErrorCode::HoldNotFound | ErrorCode::StaleLease)
            {
                return Ok(());
            }
        }
        released
    }

    /// Environment variables for the command.
    fn environment(&self) -> Vec<(String, String)> {
        let lock = match self {
            Self::Lock(lock) => lock,
            Self::Hold(hold, reports) => {
                return reports
                    .environment()
                    .chain([("WILLOW_HOLD_ID".to_owned(), hold.id().to_string()), within(&hold.holdings())])
                    .collect();
            }
            Self::Item(item, queue) => return item_env(queue, item.delivery()),
        };
        let list = |of: fn(&Grant) -> String| lock.grants().iter().map(of).collect::<Vec<_>>().join(" ");
        let variables = [
            ("WILLOW_SESSION", lock.session().to_string()),
            ("WILLOW_FENCING_TOKEN", lock.token().to_string()),
            ("WILLOW_FENCING_TOKENS", list(|grant| grant.token.to_string())),
            ("WILLOW_LOCK_ID", lock.grants().first().map(|grant| grant.lock.to_string()).unwrap_or_default()),
            ("WILLOW_LOCK_IDS", list(|grant| grant.lock.to_string())),
        ];
        variables.map(|(name, value)| (name.to_owned(), value)).into_iter().chain([within(&lock.holdings())]).collect()
    }
}

/// The environment variables that describe an item to its command.
pub(crate) fn item_env(queue: &str, delivery: &Delivery) -> Vec<(String, String)> {
    // Two keys must never share a variable. Otherwise, a producer that may not set a key could hide its value.
    let is_name = |key: &str| key.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
    let keys = delivery.key_values.iter().filter(|(key, _)| is_name(key)).map(|(key, value)| {
        let value = if let ValueRef::String(text) = value { text.to_owned() } else { value.to_string() };
        (format!("WILLOW_KEY_{key}"), value)
    });
    let facts = [
        ("WILLOW_QUEUE", queue.to_owned()),
        ("WILLOW_ITEM", delivery.item.to_string()),
        ("WILLOW_CHANNEL", delivery.channel.to_string()),
        ("WILLOW_KEY_VALUES", delivery.key_values.to_string()),
        ("WILLOW_ATTEMPT", delivery.attempt.to_string()),
        ("WILLOW_LEASE_TOKEN", delivery.lease_token.to_string()),
        ("WILLOW_FENCING_TOKEN", delivery.lease_token.revision.to_string()),
    ];
    let within = within(&[Holding::Item(delivery.item)]);
    let trace = delivery.traceparent.clone().map(|traceparent| (TRACEPARENT.to_owned(), traceparent));
    keys.chain(facts.map(|(name, value)| (name.to_owned(), value))).chain(trace).chain([within]).collect()
}

/// The ids by which something can be given back.
enum Held {
    Session(SessionId),
    Hold(Id, Option<SignalReport>, Costs),
    Item(String, Id, LeaseToken),
}

impl Held {
    async fn give_back(&self, client: &Client) -> Result<(), Error> {
        let (queue, item, token) = match self {
            Self::Session(session) => return client.sessions().end(*session).await.map(drop),
            Self::Hold(hold, signal, used) => {
                return release_hold(client, *hold, signal.clone(), used.clone()).await.map(drop);
            }
            Self::Item(queue, item, token) => (queue, *item, *token),
        };
        // Not `release`: this one also forgets earlier borrowers that have crashed, and lets the others have their turn.
        let again = Settlement { again_in_ms: Some(0), ..Settlement::new(item, token, SettleAction::Ack) };
        let request = SettleRequest { items: vec![again], ..SettleRequest::default() };
        let reply = client.queue(queue).items().settle(&request).await?;
        reply.results.into_iter().find_map(|result| result.error).map_or(Ok(()), |error| Err(Error::Refused(error)))
    }
}

/// `willow lock run`
pub(crate) async fn with_lock(client: &Client, arguments: LockArguments) -> Result<ExitCode, Failure> {
    let LockArguments { also, mode, owner: named, run: arguments } = arguments;
    let locks = also.with(arguments.key_values(args::key_values)?)?;
    let (permits, max_permits) = mode.permits();
    let options = LockOptions {
        mode: mode.mode(),
        permits,
        max_permits,
        ttl: arguments.ttl,
        wait: arguments.wait,
        owner: Some(named.unwrap_or_else(|| owner(std::process::id()))),
    };
    let (mut signals, mut outer) = (before_command()?, Outer::read());
    for lock in &locks {
        if outer.keeps_lock(client, lock, &options).await {
            return Err(Failure::HeldByCaller(format!("the lock {lock}"), arguments.conflict_exit_code));
        }
    }
    let acquire = async |wait| client.lock_all(locks.clone(), LockOptions { wait, ..options.clone() }).await;
    let holders = async || match arguments.quiet {
        true => Ok(String::new()),
        false => interrupt::holders(client, &locks).await,
    };
    let lock = interrupt::wait_with(&mut signals, client, arguments.wait, acquire, holders).await;
    let lock = lock.map_err(|failure| arguments.conflict(failure))?;
    outer.add_lock(&lock);
    lookalikes::note_other_locks(client, &locks).await;
    run(client, Guard::Lock(lock), (arguments.ttl, &arguments.command), signals, &outer).await
}

/// `willow hold run`
pub(crate) async fn with_hold(client: &Client, arguments: HoldArguments) -> Result<ExitCode, Failure> {
    let HoldArguments { amount, cost, owner: named, run: arguments } = arguments;
    let key_values = arguments.key_values(args::counter)?;
    let (mut signals, mut outer) = (before_command()?, Outer::read());
    let costs = cost.amounts()?;
    if let Some(rule) = outer.fills_limit(client, &key_values, amount, costs.clone()).await {
        return Err(Failure::HeldByCaller(format!("the capacity under {rule:?}"), arguments.conflict_exit_code));
    }
    let owner = named.unwrap_or_else(|| owner(std::process::id()));
    let options =
        HoldOptions { amount, costs: costs.clone(), ttl: arguments.ttl, wait: arguments.wait, owner: Some(owner) };
    let reports = HoldReports::create(!options.costs.is_empty())?;
    let hold = async |wait| client.hold_with(key_values.clone(), HoldOptions { wait, ..options.clone() }).await;
    let limits = async || match arguments.quiet {
        true => Ok(String::new()),
        false => interrupt::limits(client, key_values.clone(), amount, costs.clone()).await,
    };
    let hold = interrupt::wait_with(&mut signals, client, arguments.wait, hold, limits).await;
    let hold = hold.map_err(|failure| arguments.conflict(failure))?;
    if options.costs.is_empty() {
        lookalikes::note_unlimited(client, &key_values).await;
    }
    outer.add_hold(&hold, key_values, amount, costs);
    run(client, Guard::Hold(hold, reports), (arguments.ttl, &arguments.command), signals, &outer).await
}

/// The signals for a command that does not run yet. Until then, Ctrl-Z has its usual effect, and the others that do not end a
/// program have none.
pub(crate) fn before_command() -> anyhow::Result<Signals> {
    let signals: Vec<Signal> = PASSED_ON.iter().copied().filter(|signal| *signal != Signal::TSTP).collect();
    Signals::listen(&signals)
}

/// Runs the command while we have what it needs, and gives it back. The lease comes with the command.
pub(crate) async fn run(
    client: &Client,
    held: Guard,
    (lease, command): (Duration, &[OsString]),
    mut signals: Signals,
    outer: &Outer,
) -> Result<ExitCode, Failure> {
    signals.also(Signal::TSTP)?;
    let timeout = if let Guard::Item(item, _) = &held { item.timeout_at() } else { None };
    let leases = Leases { all: vec![held.lease()], noun: held.noun(), ttl: lease, timeout };
    // The machine may have slept since the response came.
    let Some(deadline) = leases.first_deadline().await else {
        return Err(Failure::Lost(held.noun()));
    };
    let mut command = supervisor::of(command).map_err(anyhow::Error::from)?;
    command.envs(held.environment()).envs([outer.variable()]);
    let mut job = match Job::start(command, deadline).await {
        Ok(job) => job,
        Err(error) => {
            // Nothing runs, so the next waiter should not have to wait until the lease ends.
            give_back(client, held, &mut signals).await;
            return Err(anyhow::Error::from(error).into());
        }
    };
    let is_held = leases.watch(&mut job, async || signals.next().await).await;
    let End { status, had_terminal, .. } = job.reap().await.map_err(anyhow::Error::from)?;
    if !is_held {
        return Err(Failure::Lost(held.noun()));
    }
    give_back(client, held, &mut signals).await;
    if status.signal() == Some(Signal::INT.as_raw()) {
        return Err(interrupted(had_terminal));
    }
    Ok(exit_code(status))
}

/// Releases the lock or hold. If this fails, it only prints a note. Ctrl-C ends it.
async fn give_back(client: &Client, held: Guard, signals: &mut Signals) {
    let noun = held.noun();
    let why = tokio::select! {
        released = held.release(client) => released.err().map(|error| error.to_string()),
        _ = signals.next_ending() => Some("interrupted".to_owned()),
    };
    if let Some(why) = why {
        eprintln!("note: the {noun} was not released ({why}); it is free when its lease expires");
    }
}

/// Ctrl-C has ended the command, and should also end a script that has called us. The script gets the signal itself,
/// unless the command had the terminal. But a shell only ends its script if we end by the same signal.
fn interrupted(had_terminal: bool) -> Failure {
    if had_terminal {
        let _sent = kill_current_process_group(Signal::INT);
    }
    Failure::Interrupted(Signal::INT.as_raw())
}

/// The exit code of the command, or 128 + the signal that ended it, as in shells.
fn exit_code(status: ExitStatus) -> ExitCode {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    ExitCode::from(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
}
