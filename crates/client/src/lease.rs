//! A lease is renewed at a third of its length, and signals its loss.
//!
//! ```text
//!  acquire ──► Lease: valid until `sent + lease`, by this machine's own clock
//!                │ every lease/3: heartbeat ──► valid until `sent + lease` again
//!                │ refused (it ended, or was taken away by force), or no response until then
//!                ▼
//!              lost() resolves, at the latest when the server may grant it to another client
//! ```
//! The time is counted from *before* a request is sent. So this side never believes in a lease for longer than the
//! server does. The time in which the machine sleeps counts, too (see `clock`).
//!
//! When one lease of a client is due, it starts a round: all others that are past half of their interval are renewed with it.
//! So they fall into step, and their heartbeats share a request.

use std::{future::Future, pin::Pin, sync::Arc, time::Duration};

use futures_util::future::OptionFuture;
use tokio::{
    sync::{Notify, watch},
    task::JoinHandle,
    time::Instant,
};
use willow_api::{ErrorCode, lock::RenewedReply};

use crate::{
    Error,
    clock::{Moment, sleep_until, timeout_at},
    transport::batching::in_round,
};

/// The longest time between two heartbeats. The holder of a long lease also wants to know soon that it was taken away.
const LONGEST_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// The longest pause after a heartbeat that has failed.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// Work that ends sooner is not watched, so it costs no call.
const UNWATCHED: Duration = Duration::from_millis(30);

/// What the watch of a delivery has heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hint {
    /// The work has to stop. No heartbeat follows, because it would let the next item start beside this work.
    Cancelled,
    /// A heartbeat is sent at once.
    MayHaveEnded,
}

/// Tells the leases of a client that one of them is renewed now.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rounds(Arc<Notify>);

impl Rounds {
    /// Waits until a heartbeat is due, or until that of another lease is sent in the second half of this time.
    async fn wait(&self, since: Moment, pause: Duration, end: Moment) {
        sleep_until((since + pause / 2).earlier(end)).await;
        tokio::select! {
            biased;
            () = self.0.notified() => {}
            () = sleep_until((since + pause).earlier(end)) => self.0.notify_waiters(),
        }
    }
}

/// The state of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Valid until then, by the clock of this machine.
    Until(Moment),
    /// Lost, or possibly lost.
    Lost { is_cancelled: bool },
}

/// The response to a heartbeat.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Renewed {
    pub(crate) left: Duration,
    pub(crate) is_wanted_back: bool,
}

impl From<Duration> for Renewed {
    fn from(left: Duration) -> Self {
        Self { left, is_wanted_back: false }
    }
}

impl From<RenewedReply> for Renewed {
    fn from(RenewedReply { expires_in_ms, wanted_back }: RenewedReply) -> Self {
        Self { left: Duration::from_millis(expires_in_ms), is_wanted_back: wanted_back }
    }
}

/// A lease that is renewed in the background. Dropping it stops the renewal.
#[derive(Debug)]
pub struct Lease {
    state: watch::Receiver<State>,
    wanted_back: watch::Receiver<bool>,
    renewal: JoinHandle<()>,
}

impl Lease {
    /// `sent` is the time at which the request was sent whose response gave `lease`.
    pub(crate) fn start<F>(
        rounds: Rounds,
        sent: Moment,
        lease: Duration,
        heartbeat: impl Fn() -> F + Send + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Renewed, Error>> + Send + 'static,
    {
        Self::spawn(sent + lease, |senders| renew(senders, rounds, (sent, lease), heartbeat, None))
    }

    /// The same for an item. Most work ends soon, so at first, its task does nothing but sleep. Then it also waits for `hint`.
    pub(crate) fn start_watched<F>(
        rounds: Rounds,
        sent: Moment,
        lease: Duration,
        heartbeat: impl Fn() -> F + Send + 'static,
        hint: impl Future<Output = Hint> + Send + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Renewed, Error>> + Send + 'static,
    {
        Self::spawn(sent + lease, |senders| async move {
            tokio::time::sleep(UNWATCHED.min((sent + interval(lease)).time_left())).await;
            Box::pin(renew(senders, rounds, (sent, lease), heartbeat, Some(Box::pin(hint)))).await;
        })
    }

    fn spawn<F: Future<Output = ()> + Send + 'static>(end: Moment, renewal: impl FnOnce(Senders) -> F) -> Self {
        let (publish, state) = watch::channel(State::Until(end));
        let (ask_back, wanted_back) = watch::channel(false);
        Self { state, wanted_back, renewal: tokio::spawn(renewal((publish, ask_back))) }
    }

    /// Until when the lease is certainly valid. `None` if it is lost. If the machine has slept, this is earlier than before.
    #[must_use]
    pub fn valid_until(&self) -> Option<Instant> {
        match *self.state.borrow() {
            State::Until(end) if !end.is_over() && !self.renewal.is_finished() => Some(end.instant()),
            State::Until(_) | State::Lost { .. } => None,
        }
    }

    /// Waits until the lease is valid for longer than until `end`. Returns its new end, or `None` if it is lost.
    pub async fn renewed(&self, end: Instant) -> Option<Instant> {
        let mut state = self.state.clone();
        let is_news = |state: &State| match state {
            State::Until(new) => new.instant() > end,
            State::Lost { .. } => true,
        };
        // An error means that the renewal has stopped.
        match *state.wait_for(is_news).await.ok()? {
            State::Until(new) => Some(new.instant()),
            State::Lost { .. } => None,
        }
    }

    /// Whether others need the capacity that a hold or an item has borrowed. Then save the work and end it: the lease is not renewed any
    /// longer.
    #[must_use]
    pub fn is_wanted_back(&self) -> bool {
        *self.wanted_back.borrow()
    }

    /// Resolves when others need the capacity that a hold or an item has borrowed: see [`Lease::is_wanted_back`].
    pub async fn wanted_back(&self) {
        let mut wanted_back = self.wanted_back.clone();
        if wanted_back.wait_for(|is_wanted| *is_wanted).await.is_err() {
            // The lease has ended before.
            std::future::pending::<()>().await;
        }
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        matches!(*self.state.borrow(), State::Lost { is_cancelled: true })
    }

    /// Resolves when the lease is lost, or may be lost.
    pub async fn lost(&self) {
        let mut state = self.state.clone();
        // An error means that the renewal has stopped, which happens only after the lease is lost or given back.
        let _ended = state.wait_for(|state| matches!(state, State::Lost { .. })).await;
    }

    /// Stops the renewal, also for others who still have this lease. For them, it is lost.
    pub(crate) fn end(&self) {
        self.renewal.abort();
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

/// For the state, and for whether borrowed capacity is wanted back.
type Senders = (watch::Sender<State>, watch::Sender<bool>);

async fn renew<F>(
    (publish, ask_back): Senders,
    rounds: Rounds,
    (mut sent, mut lease): (Moment, Duration),
    heartbeat: impl Fn() -> F + Send,
    mut hint: Option<Pin<Box<dyn Future<Output = Hint> + Send>>>,
) where
    F: Future<Output = Result<Renewed, Error>> + Send,
{
    // Since when it waits for the next heartbeat, and how long.
    let mut next = (sent, interval(lease));
    loop {
        let end = sent + lease;
        tokio::select! {
            biased;
            Some(heard) = OptionFuture::from(hint.as_mut()) => match heard {
                Hint::Cancelled => return note_cancelled(&publish),
                Hint::MayHaveEnded => hint = None,
            },
            () = rounds.wait(next.0, next.1, end) => {}
        }
        let now = Moment::now();
        match timeout_at(end, in_round(heartbeat())).await {
            Some(Ok(renewed)) => {
                (sent, lease) = (now, renewed.left);
                next = (sent, interval(lease));
                publish.send_replace(State::Until(sent + lease));
                ask_back.send_replace(renewed.is_wanted_back);
            }
            Some(Err(error)) if may_succeed_later(&error) && !end.is_over() => {
                tracing::warn!(%error, "heartbeat failed; retrying");
                next = (Moment::now(), pause(lease));
            }
            Some(Err(error)) if error.code() == Some(ErrorCode::ItemCancelled) => return note_cancelled(&publish),
            outcome => {
                let reason = match outcome {
                    Some(Err(error)) => error.to_string(),
                    _ => "no server has answered in time, or this machine has slept".to_owned(),
                };
                tracing::error!(reason, "the lease is lost");
                publish.send_replace(State::Lost { is_cancelled: false });
                return;
            }
        }
    }
}

fn note_cancelled(publish: &watch::Sender<State>) {
    tracing::info!("the work was cancelled");
    publish.send_replace(State::Lost { is_cancelled: true });
}

/// The time between two heartbeats.
fn interval(lease: Duration) -> Duration {
    (lease / 3).min(LONGEST_INTERVAL)
}

/// The pause between two heartbeats if the first fails. This allows several in the rest of the lease, but does not overload a
/// server in trouble.
pub(crate) fn pause(lease: Duration) -> Duration {
    (lease / 10).clamp(Duration::from_millis(10), LONGEST_PAUSE)
}

/// Whether to retry a heartbeat. This does no harm, so try again if it is unknown whether this one worked. If the token has
/// ended, there may soon be a new one in its file.
pub(crate) fn may_succeed_later(error: &Error) -> bool {
    error.retryable() || error.is_unknown() || error.code() == Some(ErrorCode::Unauthenticated)
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    };

    use willow_api::Problem;

    use super::*;
    use crate::clock::sleep::machine_sleeps;

    const LEASE: Duration = Duration::from_secs(30);

    #[tokio::test(start_paused = true)]
    async fn renews_at_a_third_of_the_lease() {
        let beats = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&beats);
        let lease = Lease::start(Rounds::default(), Moment::now(), LEASE, move || {
            counted.fetch_add(1, Ordering::Relaxed);
            async { Ok(LEASE.into()) }
        });
        tokio::time::sleep(Duration::from_secs(61)).await;
        assert_eq!(beats.load(Ordering::Relaxed), 6);
        assert!(lease.valid_until().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn leases_that_begin_at_different_times_fall_into_step() {
        let (rounds, beats) = (Rounds::default(), Arc::new(parking_lot::Mutex::new(Vec::new())));
        let mut leases = Vec::new();
        for _ in 0..200 {
            let beats = Arc::clone(&beats);
            leases.push(Lease::start(rounds.clone(), Moment::now(), LEASE, move || {
                beats.lock().push(Instant::now());
                async { Ok(LEASE.into()) }
            }));
            tokio::time::sleep(Duration::from_millis(73)).await;
        }
        tokio::time::sleep(LEASE).await;
        beats.lock().clear();
        tokio::time::sleep(LEASE).await;
        let mut beats = beats.lock();
        assert_eq!(beats.len(), 3 * 200);
        beats.dedup();
        assert_eq!(beats.len(), 3);
        assert!(leases.iter().all(|lease| lease.valid_until().is_some()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_heartbeat_loses_the_lease_at_once() {
        let start = Instant::now();
        let gone = || async { Err(Error::Refused(Box::new(Problem::new(ErrorCode::SessionExpired, "")))) };
        let lease = Lease::start(Rounds::default(), Moment::now(), LEASE, gone);
        lease.lost().await;
        assert_eq!(start.elapsed().as_secs(), 10);
        assert_eq!(lease.valid_until(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_are_retried_until_the_lease_ends() {
        let start = Instant::now();
        let failing = Lease::start(Rounds::default(), Moment::now(), LEASE, || async {
            Err(Error::Connection("refused".into()))
        });
        failing.lost().await;
        assert!(start.elapsed() <= LEASE && start.elapsed() >= LEASE - Duration::from_secs(4));

        let start = Instant::now();
        let hanging = Lease::start(Rounds::default(), Moment::now(), LEASE, std::future::pending);
        hanging.lost().await;
        assert_eq!(start.elapsed().as_secs(), 30);
    }

    #[tokio::test(start_paused = true)]
    async fn a_heartbeat_with_an_unknown_outcome_is_retried() {
        let beats = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&beats);
        let lease = Lease::start(Rounds::default(), Moment::now(), LEASE, move || {
            let beat = counted.fetch_add(1, Ordering::Relaxed);
            let mut unknown = Problem::new(ErrorCode::OutcomeUnknown, "its leader died");
            // This is how the server responds to a call without a request id.
            unknown.retryable = false;
            async move { if beat < 3 { Err(Error::Refused(Box::new(unknown))) } else { Ok(LEASE.into()) } }
        });
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(beats.load(Ordering::Relaxed) > 3);
        assert!(lease.valid_until().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_token_in_time_saves_the_lease() {
        let start = Instant::now();
        let lease = Lease::start(Rounds::default(), Moment::now(), LEASE, move || async move {
            let has_ended = (10..20).contains(&start.elapsed().as_secs());
            let refused = Problem::new(ErrorCode::Unauthenticated, "the token has ended");
            if has_ended { Err(Error::Refused(Box::new(refused))) } else { Ok(LEASE.into()) }
        });
        tokio::time::sleep(Duration::from_secs(100)).await;
        assert!(lease.valid_until().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn one_lost_reply_does_not_lose_the_lease() {
        let beats = Arc::new(AtomicU32::new(0));
        let lease = Lease::start(Rounds::default(), Moment::now(), LEASE, move || {
            let beat = beats.fetch_add(1, Ordering::Relaxed);
            async move { if beat == 0 { Err(Error::Connection("reset".into())) } else { Ok(LEASE.into()) } }
        });
        tokio::time::sleep(Duration::from_secs(100)).await;
        assert!(lease.valid_until().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_ends_in_the_sleep_of_the_machine() {
        let lease = Lease::start(Rounds::default(), Moment::now(), LEASE, || async { Ok(LEASE.into()) });
        tokio::time::sleep(Duration::from_secs(1)).await;
        let woken = Instant::now();
        machine_sleeps(LEASE);
        assert_eq!(lease.valid_until(), None, "at once, before any task has run");
        lease.lost().await;
        assert_eq!(woken.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_short_sleep_a_lease_is_renewed_earlier() {
        let beats = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&beats);
        let lease = Lease::start(Rounds::default(), Moment::now(), LEASE, move || {
            counted.fetch_add(1, Ordering::Relaxed);
            async { Ok(LEASE.into()) }
        });
        let end = lease.valid_until().expect("it has just begun");
        machine_sleeps(Duration::from_secs(20));
        assert_eq!(lease.valid_until(), Some(end - Duration::from_secs(20)));
        assert_eq!(lease.renewed(end - Duration::from_secs(1)).await, Some(end));
        assert_eq!(beats.load(Ordering::Relaxed), 1);
        tokio::time::sleep(Duration::from_secs(9)).await;
        assert_eq!(beats.load(Ordering::Relaxed), 1, "the next one is a third of the lease later");
    }

    #[tokio::test(start_paused = true)]
    async fn borrowed_capacity_is_wanted_back() {
        let start = Instant::now();
        let asked = move || async move {
            let is_wanted_back = start.elapsed().as_secs() >= 20;
            Ok(Renewed { left: LEASE, is_wanted_back })
        };
        let lease = Lease::start(Rounds::default(), Moment::now(), LEASE, asked);
        assert!(!lease.is_wanted_back());
        lease.wanted_back().await;
        assert_eq!(start.elapsed().as_secs(), 20);
        assert!(lease.is_wanted_back() && lease.valid_until().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn the_loss_of_a_long_lease_is_noticed_soon() {
        let start = Instant::now();
        let gone = || async { Err(Error::Refused(Box::new(Problem::new(ErrorCode::LockNotHeld, "")))) };
        Lease::start(Rounds::default(), Moment::now(), Duration::from_secs(72 * 3600), gone).lost().await;
        assert_eq!(start.elapsed(), LONGEST_INTERVAL);
    }
}
