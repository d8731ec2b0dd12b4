//! Calls that wait. They say what they wait for, and outlast a restart of their server. If Ctrl-C, SIGTERM or the end of the
//! terminal ends them, the server is told, so that no client waits behind a program that is gone.

use std::{cell::Cell, future::Future, time::Duration};

use tokio::time::{Instant, sleep, timeout};
use willow_api::{Costs, KeyValues, limiter::ExplainRequest, lock::Holder};
use willow_client::{Client, Error};

use super::diagnose::explain::holders_of;
use crate::{
    args::ms,
    commands::find,
    exec::signals::{ENDING, Signals},
    output::{
        BLOCKING, HOLDERS,
        failure::{Failure, code},
        human_ms, table_of,
    },
};

/// A wait that takes longer says what it waits for.
pub(crate) const QUIET: Duration = Duration::from_secs(1);
/// How often a long wait checks whether the server still responds.
const POLL_INTERVAL: Duration = Duration::from_secs(15);

/// How long we try to tell the server. After that, it notices by itself.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between two attempts to reach a server that is down.
const PAUSE: Duration = Duration::from_millis(500);

/// Makes a call that may wait for `time`. The call gets the time that is left. `reason` finds out what it waits for.
pub(crate) async fn wait<T>(
    client: &Client,
    time: Duration,
    call: impl AsyncFn(Duration) -> Result<T, Error>,
    reason: impl AsyncFn() -> Result<String, Failure>,
) -> Result<T, Failure> {
    wait_with(&mut Signals::listen(ENDING)?, client, time, call, reason).await
}

/// As [`wait`], for a program that has to handle other signals, too.
pub(crate) async fn wait_with<T>(
    signals: &mut Signals,
    client: &Client,
    time: Duration,
    call: impl AsyncFn(Duration) -> Result<T, Error>,
    reason: impl AsyncFn() -> Result<String, Failure>,
) -> Result<T, Failure> {
    let waiting = RetryingWait { end: Instant::now() + time, is_unavailable: Cell::new(false) };
    // If a signal comes, the call is dropped here. If it has no response yet, this cancels it.
    let signal = tokio::select! {
        reply = waiting.call(call) => return reply,
        signal = signals.next_ending() => signal,
        never = waiting.report(reason) => never,
    };
    if timeout(CANCEL_TIMEOUT, client.settled()).await.is_err() {
        eprintln!("note: the server could not be notified in time; it will notice within a few seconds");
    }
    Err(Failure::Interrupted(signal.as_raw()))
}

/// A wait that goes on while its server is down.
struct RetryingWait {
    end: Instant,
    /// Whether we have said that the server does not respond.
    is_unavailable: Cell<bool>,
}

impl RetryingWait {
    /// Retries a call until it has a response. If the call has a position in the wait queue, the client itself retries it.
    async fn call<T>(&self, call: impl AsyncFn(Duration) -> Result<T, Error>) -> Result<T, Failure> {
        let mut left = self.end.saturating_duration_since(Instant::now());
        loop {
            let error = match call(left).await {
                Ok(reply) => return Ok(reply),
                Err(error) => Failure::from(error),
            };
            left = self.end.saturating_duration_since(Instant::now() + PAUSE);
            if left.is_zero() || !self.is_transient(&error) {
                return Err(error);
            }
            sleep(PAUSE).await;
        }
    }

    /// Says what the call waits for, and when the server does not respond.
    async fn report<T>(&self, reason: impl AsyncFn() -> Result<String, Failure>) -> T {
        let (mut pause, mut is_reported) = (QUIET, false);
        loop {
            sleep(pause).await;
            pause = POLL_INTERVAL;
            match reason().await {
                Ok(text) => {
                    // After an interruption, others may be in the way.
                    let is_back = self.is_unavailable.take();
                    if (!is_reported || is_back) && !text.is_empty() {
                        eprintln!("{text}");
                    }
                    is_reported = true;
                }
                // Other errors do not matter here: the call itself reports what is wrong.
                Err(failure) => _ = self.is_transient(&failure),
            }
        }
    }

    /// Whether the call may succeed when the server is back. Says so once.
    fn is_transient(&self, failure: &Failure) -> bool {
        let Failure::Call(error) = failure else { return false };
        let is_transient = failure.code() == code::UNAVAILABLE;
        if is_transient && !self.is_unavailable.replace(true) {
            let left = self.end.saturating_duration_since(Instant::now());
            eprintln!("note: {error}; retrying for {}", human_ms(ms(left)));
        }
        is_transient
    }
}

/// Who holds the locks that a call waits for.
pub(crate) async fn holders(client: &Client, wanted: &[KeyValues]) -> Result<String, Failure> {
    let mut lines = Vec::new();
    for key_values in wanted {
        let locks = client.locks();
        let lock = find(key_values, |query| locks.query_all(query), |lock| &lock.key_values).await?;
        let holders = lock.map(|lock| lock.holders).filter(|holders| !holders.is_empty());
        let which = if wanted.len() > 1 { format!(" {key_values}") } else { String::new() };
        let line =
            |holders: Vec<Holder>| format!("waiting for the lock{which}, held by:\n{}", table_of(&holders, HOLDERS));
        lines.extend(holders.map(line));
    }
    Ok(lines.join("\n"))
}

/// The limits under which a call waits for capacity.
pub(crate) async fn limits(
    client: &Client,
    key_values: KeyValues,
    amount: u64,
    costs: Costs,
) -> Result<String, Failure> {
    let request = ExplainRequest { key_values: key_values.into(), amount: Some(amount), costs, rules: Vec::new() };
    let denied_by = client.rules().explain(&request).await?.denied_by;
    let never_fits = denied_by.iter().find_map(|limit| limit.never_fits()).map(|hint| format!("\n{hint}"));
    Ok(if denied_by.is_empty() {
        String::new()
    } else {
        let (limits, holders) = (table_of(&denied_by, BLOCKING), holders_of(&denied_by));
        format!("waiting for capacity under:\n{limits}{holders}{}", never_fits.unwrap_or_default())
    })
}

/// Returns to the server what it has given to us, because the response could not be written, so the caller does not know about it.
/// Returns `failure`.
pub(crate) async fn give_back(failure: Failure, call: impl Future<Output = Result<(), Error>>) -> Failure {
    if let Err(error) = call.await {
        eprintln!("note: it could not be released ({error}); it is free when its lease expires");
    }
    failure
}
