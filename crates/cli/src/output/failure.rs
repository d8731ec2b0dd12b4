//! Errors, with their messages and exit codes.

use std::{ffi::OsString, io::ErrorKind, process::ExitCode};

use willow_api::{ErrorCode, Problem};
use willow_client::{BackupError, Error};

use super::{adaptive::breaker_advice, terms};
use crate::{output, quote};

/// Why a command has failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// An argument is wrong.
    Usage(String),
    /// The server has refused the call, or has not responded.
    Call(Box<Error>),
    /// Others hold what `lock run` or `hold run` needs. The number is the exit code for this case.
    Conflict(Box<Error>, u8),
    /// The same for a caller that wants only this exit code.
    Silent(u8),
    /// The command that has called this one holds what it needs, such as `the lock a=b`. The number is the exit code.
    HeldByCaller(String, u8),
    /// Others have all items that `item borrow` could get. The number is the exit code for this case.
    NoneFree(String, u8),
    /// The lock, hold or item was lost while its command was running. The text is `lock`, `hold` or `item`.
    Lost(&'static str),
    /// The command of `lock run` or `hold run` cannot be started.
    NotStarted(OsString, std::io::Error),
    /// The signal with this number has ended the wait, or the command of `lock run` or `hold run`.
    Interrupted(i32),
    /// Anything else.
    Other(anyhow::Error),
}

/// Exit codes; docs/reference/cli.md lists them.
pub(crate) mod code {
    pub(crate) const FAILED: u8 = 1;
    pub(crate) const USAGE: u8 = 2;
    pub(crate) const REFUSED: u8 = 3;
    pub(crate) const NOT_FOUND: u8 = 4;
    pub(crate) const UNAVAILABLE: u8 = 5;
    pub(crate) const LOST: u8 = 6;
    pub(crate) const NOT_ALLOWED: u8 = 7;
    pub(crate) const DIFFERENT: u8 = 8;
    /// This code and the next are the same as in shells.
    pub(crate) const NOT_EXECUTABLE: u8 = 126;
    pub(crate) const NO_SUCH_COMMAND: u8 = 127;
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Call(Box::new(error))
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Call(error) => error.into(),
            error => Self::Other(error.into()),
        }
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::Other(error)
    }
}

impl Failure {
    pub(crate) fn usage(error: impl std::fmt::Display) -> Self {
        Self::Usage(error.to_string())
    }

    pub(crate) fn code(&self) -> u8 {
        match self {
            Self::Usage(_) => code::USAGE,
            Self::Conflict(_, code) | Self::Silent(code) | Self::HeldByCaller(_, code) | Self::NoneFree(_, code) => {
                *code
            }
            Self::Lost(_) => code::LOST,
            Self::NotStarted(_, error) if error.kind() == ErrorKind::NotFound => code::NO_SUCH_COMMAND,
            Self::NotStarted(..) => code::NOT_EXECUTABLE,
            // The same as in shells.
            Self::Interrupted(signal) => u8::try_from(128 + signal).unwrap_or(code::FAILED),
            Self::Other(_) => code::FAILED,
            Self::Call(error) => match &**error {
                Error::Refused(problem) => match problem.code {
                    // A script that gives up when others hold a lock must not take this for the same.
                    ErrorCode::Unauthenticated | ErrorCode::Forbidden => code::NOT_ALLOWED,
                    // It is a limit that is reached, as others are.
                    ErrorCode::BacklogFull => code::REFUSED,
                    _ => status_code(problem.status),
                },
                Error::Connection(_) | Error::TimedOut => code::UNAVAILABLE,
                Error::BadOption(_) | Error::BadUrl(_) => code::USAGE,
                Error::Protocol(_) => code::FAILED,
            },
        }
    }

    /// Prints the error, and returns the exit code.
    pub(crate) fn report(self) -> ExitCode {
        let code = self.code();
        match self {
            Self::Silent(_) => {}
            Self::Usage(text) | Self::NoneFree(text, _) => eprintln!("error: {text}"),
            Self::Lost(what) => eprintln!("error: the {what} was lost; its command was stopped"),
            Self::HeldByCaller(what, _) => eprintln!(
                "error: this runs inside a command that holds {what}, and would deadlock; call the inner command \
                 without `willow`, or after the outer one; if it runs in the background, start it with `WILLOW_WITHIN= setsid`"
            ),
            Self::NotStarted(program, error) => eprintln!("error: {} cannot be started: {error}", program.display()),
            // There is no message, because the sender of the signal knows. End by the same signal, because otherwise a
            // shell would not end its script.
            Self::Interrupted(signal) => drop(signal_hook::low_level::emulate_default_handler(signal)),
            Self::Other(error) => eprintln!("error: {}", chain(&error)),
            Self::Call(error) | Self::Conflict(error, _) => match *error {
                Error::Refused(problem) => eprintln!("{}", explain(&problem)),
                Error::TimedOut => {
                    eprintln!("error: {error}\n`willow cluster status` shows whether the cluster has a leader");
                }
                Error::Connection(_) => {
                    eprintln!("error: {error}\nis the server running? use `--server URL` to select another server");
                }
                error => eprintln!("error: {error}"),
            },
        }
        ExitCode::from(code)
    }
}

/// The error and its causes. Some messages already contain their cause, so it is not added again.
fn chain(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !text.contains(&cause) {
            text += ": ";
            text += &cause;
        }
    }
    text
}

fn status_code(status: u16) -> u8 {
    match status {
        400 | 405 | 413 | 415 => code::USAGE,
        404 => code::NOT_FOUND,
        403 | 409 | 410 | 412 | 422 => code::REFUSED,
        408 | 429 | 503 => code::UNAVAILABLE,
        _ => code::FAILED,
    }
}

fn explain(problem: &Problem) -> String {
    let facts = &problem.facts;
    let detail = terms::detail(problem);
    let mut text = format!("error: {detail} ({})", problem.code);
    if let Some(option) = facts.field.as_deref().map(terms::option).filter(|option| !detail.contains(option)) {
        text += &format!("\n  at: {option}");
    }
    if facts.circle.is_some() {
        return output::printable(&text);
    }
    if let Some(holders) = &facts.holders {
        text += &format!("\n{}", output::table_of(holders, output::HOLDERS));
    }
    if let Some(denied_by) = &facts.denied_by {
        text += &format!("\n{}", output::table_of(denied_by, output::BLOCKING));
        // What has started within a window may have ended.
        let in_use = denied_by.iter().filter(|limit| limit.used > 0 && !limit.has_window());
        for bucket in in_use.filter_map(|limit| limit.bucket.as_ref()) {
            text += &format!("\n  to see who uses it: willow limit explain {}", quote::arguments(bucket));
        }
        for advice in
            denied_by.iter().filter_map(|it| breaker_advice(&it.rule_name, it.bucket.as_ref(), it.adaptive.as_ref()))
        {
            text += &format!("\n  {advice}");
        }
    }
    if let Some(before @ 1..) = facts.position.map(|position| position.saturating_sub(1)) {
        text += &format!("\n  waiting before you: {before}");
    }
    if let Some(revision) = facts.current_revision {
        text += &format!("\n  revision now: {revision}");
    }
    if let Some(retry_after_ms) = facts.retry_after_ms {
        let time = output::human_ms(retry_after_ms);
        let has_leases = facts.denied_by.iter().flatten().any(|limit| !limit.has_window());
        let is_adaptive = facts.denied_by.iter().flatten().any(|limit| limit.adaptive.is_some());
        text += &match problem.status {
            409 if is_adaptive => format!("\n  retry in: {time}"),
            409 if facts.denied_by.is_some() && !has_leases => format!("\n  there is capacity again in {time}"),
            409 if problem.code != ErrorCode::SpaceDeleting => format!("\n  free in {time}, unless a lease is renewed"),
            _ => format!("\n  retry in: {time}"),
        };
    }
    text
}

#[cfg(test)]
mod tests {
    use anyhow::Context as _;
    use expect_test::expect;
    use serde_json::json;
    use willow_api::{
        Revision,
        lock::{Holder, LockMode},
    };

    use super::*;

    #[test]
    fn every_code_has_an_exit_code_that_fits() {
        for error in ErrorCode::ALL {
            let failure = Failure::from(Error::Refused(Box::new(Problem::new(*error, ""))));
            assert_ne!(failure.code(), 0, "{error}");
            if error.status() == 503 {
                assert_eq!(failure.code(), code::UNAVAILABLE, "{error}");
            }
        }
        let held = Failure::from(Error::Refused(Box::new(Problem::new(ErrorCode::LockHeld, ""))));
        assert_eq!(held.code(), code::REFUSED);
    }

    #[test]
    fn a_cause_is_said_once() {
        let cause = std::io::Error::other("no such file");
        let said = Err::<(), _>(cause).context("a.pem: no such file; make one").context("cannot start").unwrap_err();
        assert_eq!(chain(&said), "cannot start: a.pem: no such file; make one");
    }

    #[test]
    fn a_held_lock_names_its_holders() {
        let holder = Holder {
            owner: Some("deployer-7".into()),
            mode: LockMode::Exclusive,
            permits: None,
            max_permits: None,
            token: Revision(17),
            depth: 1,
            held_for_ms: 1200,
            expires_in_ms: 28_800,
        };
        let problem =
            Problem::new(ErrorCode::LockHeld, "the lock is held").advise("wait with `wait_ms`").with(|facts| {
                facts.holders = Some(vec![holder]);
                facts.position = Some(2);
                facts.retry_after_ms = Some(28_800);
            });
        expect![[r#"
            error: the lock is held; wait with --wait (LOCK_HELD)
            owner       mode       token  depth  held_for  expires_in
            deployer-7  exclusive  17     1      1.2s      28.8s
              waiting before you: 1
              free in 28.8s, unless a lease is renewed"#]]
        .assert_eq(&explain(&problem));
    }

    fn limit_reached() -> Problem {
        Problem::new(ErrorCode::LimitReached, "the limit is reached")
            .advise("`denied_by` lists every rule that refuses")
    }

    #[test]
    fn a_limit_with_a_window_says_when_it_has_capacity_again() {
        let limit = json!({"rule_name": "mail", "bucket": {"team": "a"}, "used": 100, "requested": 1, "limit": 100,
                           "per_ms": 60_000, "waiting": 0, "retry_after_ms": 12_300});
        let problem = limit_reached().with(|facts| {
            facts.denied_by = Some(vec![serde_json::from_value(limit).unwrap()]);
            facts.retry_after_ms = Some(12_300);
        });
        expect![[r#"
            error: the limit is reached; the table below lists every rule that refuses (LIMIT_REACHED)
            rule_name  bucket  used  requested  limit  per  waiting  retry_after
            mail       team=a  100   1          100    1m   0        12.3s
              there is capacity again in 12.3s"#]]
        .assert_eq(&explain(&problem));
    }

    #[test]
    fn a_limit_says_how_to_find_those_who_use_it() {
        let bucket = json!({"branch": "it's", "cpu": 4});
        let limit = json!({"rule_name": "few", "bucket": bucket, "used": 1, "requested": 1, "limit": 1, "waiting": 0});
        let problem =
            limit_reached().with(|facts| facts.denied_by = Some(vec![serde_json::from_value(limit).unwrap()]));
        expect![[r#"
            error: the limit is reached; the table below lists every rule that refuses (LIMIT_REACHED)
            rule_name  bucket             used  requested  limit  waiting
            few        branch=it's cpu=4  1     1          1      0
              to see who uses it: willow limit explain 'branch=it'\''s' cpu=4"#]]
        .assert_eq(&explain(&problem));
    }
}
