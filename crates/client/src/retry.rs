//! When a call is retried: only if the error may be temporary, and never if the retry could do the work twice.

use std::{future::Future, time::Duration};

use rand::RngExt as _;
use tokio::time::Instant;
use willow_api::{ErrorCode, Problem, code::Retry};

use crate::{Error, transport::Failed};

/// Exponential backoff with full jitter. Before retry *n*, the client waits a random time up to `min(max_delay,
/// base_delay · 2^n)`, or the time that the server asks for, if that is longer. See M. Brooker, "Exponential Backoff
/// And Jitter", AWS Architecture Blog, 2015. With several servers, the client tries each once before it waits. Then the
/// shortest time counts that one of them has asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// Total number of attempts. With 1, the client never retries.
    pub attempts: u32,
    /// Longest first delay.
    pub base_delay: Duration,
    /// Longest delay. If all servers ask for a longer one, the call fails.
    pub max_delay: Duration,
    /// How long a call is retried while the cluster has no leader, or while a server of several is unreachable. The
    /// number of attempts does not matter then. Elections take about a second, and a few seconds if a machine is cut off.
    pub patience: Duration,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            attempts: 5,
            base_delay: Duration::from_millis(50),
            max_delay: Duration::from_secs(2),
            patience: Duration::from_secs(15),
        }
    }
}

/// What decides about retries of a call, apart from the error.
pub(crate) struct RetryState {
    /// Whether a retry is safe if the first attempt may have taken effect.
    pub(crate) is_safe: bool,
    /// The number of servers.
    pub(crate) servers: usize,
    /// Whether to retry the call as long as it may wait, once it has a position in the wait queue. Giving up would lose this position.
    pub(crate) keeps_waiting: bool,
    /// Whether a server has received the call.
    pub(crate) is_queued: bool,
    /// Why a server has refused the call last.
    pub(crate) refusal: Option<Box<Problem>>,
}

impl RetryState {
    /// The error for the caller when no more attempts follow. If no server has answered the last one, it also says what an earlier
    /// response was. Otherwise, the caller would never learn of a full disk, for example. `is_read` says that the call changes nothing.
    pub(crate) fn explain(&mut self, error: Error, is_read: bool) -> Error {
        if !matches!(error, Error::TimedOut | Error::Connection(_)) {
            return error;
        }
        match self.refusal.take() {
            None => error,
            Some(refusal) if is_read => Error::Refused(refusal),
            Some(refusal) => {
                let Problem { code, detail, .. } = &*refusal;
                let detail = format!("{error}. Before that, a server answered: {detail} ({code})");
                let retryable = self.is_safe;
                Error::Refused(Box::new(Problem { retryable, ..Problem::new(ErrorCode::OutcomeUnknown, detail) }))
            }
        }
    }
}

/// Runs `send` until it succeeds, fails with an error that a retry cannot fix, or has used all attempts. No attempt starts after
/// `time`.
pub(crate) async fn run<T, F: Future<Output = Result<T, Failed>>>(
    policy: &RetryPolicy,
    state: &mut RetryState,
    time: Duration,
    mut send: impl FnMut() -> F,
) -> Result<T, Error> {
    let started = Instant::now();
    let servers = u32::try_from(state.servers).unwrap_or(1).max(1);
    let mut attempt: u32 = 0;
    // The last error of a server that received the call. It says more than that another server is down.
    let mut received = None;
    // The shortest time that a server of this round has asked for.
    let mut shortest = Duration::MAX;
    loop {
        let failed = match send().await {
            Ok(value) => return Ok(value),
            Err(failed) => failed,
        };
        state.is_queued |= !failed.is_unsent;
        if let Error::Refused(problem) = &failed.error {
            state.refusal = Some(problem.clone());
        }
        attempt = attempt.saturating_add(1);
        let rounds = attempt.div_ceil(servers);
        let waits_anyway = state.keeps_waiting && state.is_queued;
        let has_attempts_left = if waits_anyway {
            policy.attempts > 1
        } else if is_fail_over(&failed, state.servers) {
            // A server may hold such a call for a while, so counting attempts would take several times as long.
            policy.attempts > 1 && started.elapsed() < policy.patience
        } else {
            rounds < policy.attempts
        };
        let longest = if waits_anyway { time } else { policy.max_delay };
        let asked = asked_delay(&failed, state.is_safe);
        shortest = asked.map_or(shortest, |asked| asked.min(shortest));
        let is_round_over = attempt.is_multiple_of(servers);
        let delay = match asked {
            // What this server asks for does not matter to the next one.
            Some(_) if failed.fails_over && !is_round_over => Some(Duration::ZERO),
            Some(_) if failed.fails_over => delay(policy, rounds, shortest, longest),
            Some(asked) => delay(policy, rounds, asked, longest),
            None => None,
        };
        let delay = match delay {
            Some(delay) if has_attempts_left && started.elapsed().saturating_add(delay) < time => delay,
            _ => return Err(received.filter(|_| failed.is_unsent).unwrap_or(failed.error)),
        };
        tracing::debug!(error = %failed.error, ?delay, attempt, "retrying, possibly on the next server");
        if is_round_over {
            shortest = Duration::MAX;
        }
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        if !failed.is_unsent {
            received = Some(failed.error);
        }
    }
}

/// Whether this error is normal while the leader of a cluster changes.
fn is_fail_over(failed: &Failed, servers: usize) -> bool {
    match &failed.error {
        Error::Refused(problem) => match problem.code.retry() {
            Retry::Election => true,
            Retry::Restart | Retry::Elsewhere => servers > 1,
            Retry::Never | Retry::ByCaller | Retry::Soon | Retry::ElsewhereOrLater => false,
        },
        // A single server may be gone for good, and a person may be waiting for the result.
        Error::Connection(_) | Error::TimedOut => servers > 1,
        Error::Protocol(_) | Error::BadOption(_) | Error::BadUrl(_) => false,
    }
}

/// The time after which the server wants to see the call again. `None` if there should be no other attempt.
fn asked_delay(failed: &Failed, is_idempotent: bool) -> Option<Duration> {
    match &failed.error {
        Error::Refused(problem) if may_retry(problem, is_idempotent) => {
            Some(Duration::from_millis(problem.facts.retry_after_ms.unwrap_or(0)))
        }
        // This server did nothing and never will, but another server may.
        Error::Refused(problem) if problem.code.retry() == Retry::Elsewhere && failed.fails_over => {
            Some(Duration::ZERO)
        }
        Error::Connection(_) if is_idempotent || failed.is_unsent => Some(Duration::ZERO),
        // With a single server, the caller's own time limit has passed. With several, it may be that only this one
        // hangs.
        Error::TimedOut if is_idempotent && failed.fails_over => Some(Duration::ZERO),
        Error::Refused(_)
        | Error::Connection(_)
        | Error::TimedOut
        | Error::Protocol(_)
        | Error::BadOption(_)
        | Error::BadUrl(_) => None,
    }
}

/// How long to wait before the next attempt. `None` if the server has asked for more than `longest`.
fn delay(policy: &RetryPolicy, attempt: u32, asked: Duration, longest: Duration) -> Option<Duration> {
    if asked > longest {
        return None;
    }
    let bound = policy.base_delay.saturating_mul(1 << attempt.saturating_sub(1).min(16)).min(policy.max_delay);
    Some(asked.max(bound.mul_f64(rand::rng().random::<f64>())))
}

/// Whether the server may give another response to a retry.
fn may_retry(problem: &Problem, is_idempotent: bool) -> bool {
    match problem.code {
        // The server does not know whether the call took effect, or that some calls are safe to retry without a
        // request id.
        ErrorCode::OutcomeUnknown => is_idempotent,
        // A code of a newer server. The error says whether a retry may help, but not on which server.
        ErrorCode::Unknown => problem.retryable && matches!(problem.status, 429 | 503),
        code => problem.retryable && code.retry() != Retry::ByCaller,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// For a call to one server that does not wait.
    fn once(is_safe: bool) -> RetryState {
        RetryState { is_safe, servers: 1, keeps_waiting: false, is_queued: false, refusal: None }
    }

    fn refused(code: ErrorCode, retry_after_ms: Option<u64>) -> Error {
        Error::Refused(Box::new(Problem::new(code, "").with(|facts| facts.retry_after_ms = retry_after_ms)))
    }

    async fn tries(is_idempotent: bool, error: impl Fn() -> Error) -> u32 {
        let tries = Cell::new(0);
        let (policy, mut state) = (RetryPolicy::default(), once(is_idempotent));
        let outcome = run(&policy, &mut state, Duration::MAX, || {
            tries.set(tries.get() + 1);
            let error = error();
            async move { Err::<(), _>(Failed::from(error)) }
        });
        assert!(outcome.await.is_err());
        tries.get()
    }

    #[tokio::test(start_paused = true)]
    async fn only_temporary_errors_are_retried() {
        assert_eq!(tries(false, || refused(ErrorCode::Overloaded, None)).await, 5);
        assert_eq!(tries(false, || refused(ErrorCode::LockHeld, None)).await, 1, "the caller decides");
        assert_eq!(tries(true, || refused(ErrorCode::InvalidField, None)).await, 1);
        assert_eq!(tries(true, || Error::TimedOut).await, 1, "the deadline is the caller's");
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_that_may_have_taken_effect_is_retried_only_with_a_request_id() {
        assert_eq!(tries(true, || Error::Connection(String::new())).await, 5);
        assert_eq!(tries(false, || Error::Connection(String::new())).await, 1);
        // Retries continue for as long as an election may take, however many there are.
        assert!(tries(true, || refused(ErrorCode::OutcomeUnknown, None)).await > 5);
        assert_eq!(tries(false, || refused(ErrorCode::OutcomeUnknown, None)).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_queued_call_is_retried_as_long_as_it_may_wait() {
        let (policy, time) = (RetryPolicy::default(), Duration::from_secs(3600));
        for (is_queued, is_long) in [(false, false), (true, true)] {
            let started = Instant::now();
            let mut state = RetryState { keeps_waiting: true, is_queued, ..once(true) };
            let outcome = run(&policy, &mut state, time, || async {
                Err::<(), _>(Failed { is_unsent: true, ..Error::Connection("refused".to_owned()).into() })
            });
            assert!(outcome.await.is_err());
            assert_eq!(started.elapsed() > time / 2, is_long, "{:?}", started.elapsed());
        }
    }

    /// One of three servers has a full disk, and asks for more time than any client waits.
    #[tokio::test(start_paused = true)]
    async fn a_wait_counts_only_for_the_server_that_asks_for_it() {
        let full = || refused(ErrorCode::DiskFull, Some(5_000));
        for (others, expected) in [(Some(1_000), 6), (Some(5_000), 3), (None, 6)] {
            let (tries, started, policy) = (Cell::new(0), Instant::now(), RetryPolicy::default());
            let mut state = RetryState { servers: 3, ..once(true) };
            let outcome = run(&policy, &mut state, Duration::MAX, || {
                tries.set(tries.get() + 1);
                // The last one of the second round succeeds.
                let error = match tries.get() {
                    6 => None,
                    at if at % 3 == 1 => Some(full()),
                    _ => Some(refused(ErrorCode::DiskFull, others)),
                };
                async move { error.map_or(Ok(()), |error| Err(Failed { fails_over: true, ..error.into() })) }
            });
            assert_eq!((outcome.await.is_ok(), tries.get()), (expected == 6, expected), "{others:?}");
            assert!(
                started.elapsed() <= Duration::from_millis(others.unwrap_or(50) % 5_000),
                "{:?}",
                started.elapsed()
            );
        }
    }

    /// One server says why it cannot do the work, and the others are gone or hang.
    #[tokio::test(start_paused = true)]
    async fn a_timeout_names_the_last_response() {
        let explained = async |last: fn() -> Failed, code, is_read| {
            let (tries, policy) = (Cell::new(0), RetryPolicy::default());
            let mut state = RetryState { servers: 3, ..once(true) };
            let outcome = run(&policy, &mut state, Duration::from_secs(30), || {
                tries.set(tries.get() + 1);
                let refusal = Error::Refused(Box::new(Problem::new(code, "the reason")));
                let failed = if tries.get() == 1 { refusal.into() } else { last() };
                async move { Err::<(), _>(Failed { fails_over: true, ..failed }) }
            });
            let error = outcome.await.unwrap_err();
            assert!(tries.get() > 1, "{code}");
            state.explain(error, is_read)
        };
        let broken = || Error::Connection("reset".to_owned()).into();
        let unreachable = || Failed { is_unsent: true, ..Error::Connection("refused".to_owned()).into() };
        let goes_on = |code: &&ErrorCode| !matches!(code.retry(), Retry::Never | Retry::ByCaller);
        for code in ErrorCode::ALL.iter().copied().filter(|code| goes_on(&code)) {
            for last in [|| Error::TimedOut.into(), broken, unreachable] {
                let error = explained(last, code, false).await;
                assert!(
                    error.to_string().contains("the reason") && error.to_string().contains(code.as_str()),
                    "{error}"
                );
                assert_eq!(explained(last, code, true).await.code(), Some(code), "a read has no effect");
            }
        }
    }

    #[test]
    fn delays_grow_with_jitter_within_their_bounds() {
        let policy = RetryPolicy::default();
        for attempt in 1..40 {
            let bound = Duration::from_millis(50).saturating_mul(1 << (attempt - 1).min(16)).min(policy.max_delay);
            let drawn: Vec<Duration> =
                (0..100).filter_map(|_| delay(&policy, attempt, Duration::ZERO, policy.max_delay)).collect();
            assert_eq!(drawn.len(), 100);
            assert!(drawn.iter().all(|delay| *delay <= bound));
            assert!(drawn.iter().any(|delay| *delay != drawn[0]), "without jitter all clients return at once");
        }
    }

    #[test]
    fn the_server_may_ask_for_more_time_but_not_for_ever() {
        let policy = RetryPolicy::default();
        let asked = |ms| delay(&policy, 1, Duration::from_millis(ms), policy.max_delay);
        assert!(asked(1500) >= Some(Duration::from_millis(1500)));
        assert_eq!(asked(60_000), None);
    }
}
