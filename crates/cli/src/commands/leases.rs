//! Keeps a command, or a request, within the leases of what it holds: it has ended before the first of them does.

use std::time::Duration;

use futures_util::future::{select_all, try_join_all};
use rustix::process::Signal;
use tokio::time::{Instant, timeout_at};
use willow_client::Lease;

use crate::exec::{
    job::{Change, Job},
    supervisor::Deadline,
};

/// The longest time that a command gets to end, if its lease is long.
const LONGEST_MARGIN: Duration = Duration::from_secs(60);
/// The time of a cluster can run a little faster than ours. Half of the margin has to be enough for that, too.
const DRIFT: u32 = 50;
/// The longest time that a command gets to end before its maximum runtime.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(1);
/// A lease that ends this close to the maximum runtime is the last one.
const TIMEOUT_SKEW: Duration = Duration::from_secs(1);

/// The leases under which one command runs.
pub(crate) struct Leases<'a> {
    /// At least one. Only a batch has several.
    pub(crate) all: Vec<&'a Lease>,
    /// `lock`, `hold` or `item`.
    pub(crate) noun: &'static str,
    /// The length of the shortest.
    pub(crate) ttl: Duration,
    /// The end of the maximum runtime. The server renews no lease beyond it.
    pub(crate) timeout: Option<Instant>,
}

/// Whether a command that is stopped now is stopped because of this timeout.
pub(crate) fn is_due(timeout: Option<Instant>) -> bool {
    timeout.is_some_and(|timeout| timeout <= Instant::now() + TIMEOUT_MARGIN + TIMEOUT_SKEW)
}

impl Leases<'_> {
    /// Waits until the leases have enough time left to run a command. `None` if one has ended.
    pub(crate) async fn first_deadline(&self) -> Option<Deadline> {
        let mut end = self.valid_until()?;
        while end - self.margin(end) <= Instant::now() {
            end = self.renewed(end).await?;
        }
        Some(self.deadline(end))
    }

    /// Waits until the command ends, and passes signals on to it. Returns false if it was ended because of a lost lease or
    /// a timeout.
    pub(crate) async fn watch(&self, job: &mut Job, mut next_signal: impl AsyncFnMut() -> Signal) -> bool {
        let (mut is_held, mut lease_end) = (true, self.valid_until().unwrap_or_else(Instant::now));
        let (noun, mut is_wanted_back) = (self.noun, false);
        let mut wanted_back = select_all(self.all.iter().map(|lease| Box::pin(lease.wanted_back())));
        loop {
            tokio::select! {
                change = job.change() => match change {
                    Change::Ended => return is_held,
                    Change::Ending => {
                        if std::mem::take(&mut is_held) {
                            self.note_stop("cannot be renewed: stopping the command before its lease expires");
                        }
                    }
                    Change::Stopped(signal) => {
                        // We may have been stopped, too, and the lease may have ended. Then the command must not continue.
                        if job.stopped(signal).await && self.first_deadline().await.is_some() {
                            job.resume();
                        }
                    }
                },
                signal = next_signal() => {
                    if signal != Signal::CONT || self.first_deadline().await.is_some() {
                        job.signal(signal);
                    }
                }
                _ = &mut wanted_back, if is_held && !is_wanted_back => {
                    is_wanted_back = true;
                    eprintln!("others need the capacity that this {noun} has borrowed: stopping the command, which has time to save its work");
                    if let Some(end) = self.valid_until() {
                        lease_end = end;
                        job.end(self.deadline(end));
                    }
                    job.signal(Signal::TERM);
                }
                renewed = self.renewed(lease_end), if is_held => match renewed {
                    Some(end) => {
                        lease_end = end;
                        job.end(self.deadline(end));
                    }
                    None => {
                        is_held = false;
                        self.note_stop("was revoked, or its lease has expired: stopping the command");
                        // Another client may hold it already. So the command does not get more time than at the end of a lease.
                        job.end_now(self.usual_margin() / 2);
                    }
                }
            }
        }
    }

    /// Resolves when work that stops at once has to stop: when a command would be killed, or when a lease is lost.
    pub(crate) async fn ending(&self) {
        let mut lease_end = self.valid_until();
        while let Some(end) = lease_end {
            lease_end = timeout_at(end - self.margin(end) / 2, self.renewed(end)).await.ok().flatten();
        }
    }

    fn note_stop(&self, why: &str) {
        let why = if is_due(self.timeout) { "has reached its maximum runtime: stopping the command" } else { why };
        eprintln!("the {} {why}", self.noun);
    }

    fn valid_until(&self) -> Option<Instant> {
        self.all.iter().map(|lease| lease.valid_until()).min().flatten()
    }

    /// Waits until all leases last beyond `end`, and returns the earliest new end. `None` as soon as one is lost.
    async fn renewed(&self, end: Instant) -> Option<Instant> {
        let renewed = try_join_all(self.all.iter().map(|lease| async move { lease.renewed(end).await.ok_or(()) }));
        tokio::select! {
            ends = renewed => ends.ok()?.into_iter().min(),
            _ = select_all(self.all.iter().map(|lease| Box::pin(lease.lost()))) => None,
        }
    }

    fn deadline(&self, lease_end: Instant) -> Deadline {
        Deadline::before(lease_end, self.margin(lease_end))
    }

    /// How long before the end of a lease the command is told to end. It is killed after half of this time. Before a
    /// timeout, the margin is short, because it is taken from the runtime of every attempt.
    fn margin(&self, lease_end: Instant) -> Duration {
        let is_last = self.timeout.is_some_and(|timeout| timeout <= lease_end + TIMEOUT_SKEW);
        if is_last { (self.ttl / 10).min(TIMEOUT_MARGIN) } else { self.usual_margin() }
    }

    fn usual_margin(&self) -> Duration {
        (self.ttl / 4).min(LONGEST_MARGIN + self.ttl / DRIFT)
    }
}
