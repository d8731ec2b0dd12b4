//! Turns an exclusive lock into a shared one without releasing it. Others can then share it at once.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};

use super::{Error, Grant, Locker, Mode, Outcome, SessionId, serve::Changes};
use crate::{Context, Reply};

/// Makes an exclusive lock shared, without releasing it. It keeps its token.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Downgrade {
    /// The id of the lock.
    pub lock: Id,
    /// The session that holds the lock.
    pub session: SessionId,
    /// If given, the session must hold the lock with this token.
    pub token: Option<Revision>,
}

declare! {
    Downgrade as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Session(it.session),
    if_match: None,
    journal: None,
}

impl Locker {
    pub(super) fn downgrade(&mut self, command: &Downgrade, cx: &mut Context) -> Reply {
        let (slot, token) = self.find_grant(command.lock, command.session, command.token, cx.now_ms)?;
        let holder = self.lock_mut(slot).holders.get_mut(token).expect("the grant was just found");
        match holder.mode {
            Mode::Exclusive | Mode::Shared => (holder.mode, holder.upgraded) = (Mode::Shared, None),
            Mode::Semaphore { .. } => return Err(Error::ModeMismatch { lock: command.lock }.into()),
        }
        let grant = Grant { lock: command.lock, token: holder.token, mode: holder.mode, depth: holder.depth };
        self.serve(Changes::of([slot]), cx);
        Ok(Outcome::Downgraded(grant).into())
    }
}
