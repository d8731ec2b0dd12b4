//! Answers a retried request from the record. Shows the time that a lease has left now.

use super::{Acquired, Command, Error, Locker, Outcome, Session, SessionId};
use crate::{Context, Feature};

impl Locker {
    /// Updates the times in a recorded answer.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session has ended since, because the grant is then gone. [`Error::NotHeld`] if one of its
    /// locks is.
    pub(crate) fn refresh(&self, command: &Command, answer: &mut crate::Outcome, cx: &Context) -> Result<(), Error> {
        let left = |session| Ok(self.session(self.live_session(session, cx.now_ms)?).expires_in_ms(cx.clock_ms));
        match answer {
            crate::Outcome::Lock(Outcome::Session(Session { session, expires_in_ms }))
            | crate::Outcome::Lock(Outcome::Acquired(Acquired { session, expires_in_ms, .. })) => {
                *expires_in_ms = left(*session)?;
            }
            crate::Outcome::Lock(Outcome::Renewed { expires_in_ms }) => {
                if let Command::HeartbeatLock(it) = command
                    && cx.has(Feature::AddedGrants)
                {
                    self.find_grant(it.lock, it.session, it.token, cx.now_ms)?;
                }
                if let Some(session) = renewed(command) {
                    *expires_in_ms = left(session)?;
                }
            }
            _ => {}
        }
        if let crate::Outcome::Lock(Outcome::Acquired(Acquired { session, locks, .. })) = answer
            && cx.has(Feature::AddedGrants)
            && let Some(lost) =
                locks.iter().find(|it| self.find_grant(it.lock, *session, Some(it.token), cx.now_ms).is_err())
        {
            return Err(Error::NotHeld { lock: lost.lock });
        }
        Ok(())
    }
}

/// The session whose lease the command renewed.
fn renewed(command: &Command) -> Option<SessionId> {
    match command {
        Command::HeartbeatLock(command) => Some(command.session),
        Command::HeartbeatSession(command) => Some(command.session),
        _ => None,
    }
}
