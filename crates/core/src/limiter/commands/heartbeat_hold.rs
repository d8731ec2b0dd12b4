//! Renews a hold's lease.

use serde::{Deserialize, Serialize};
use willow_model::Id;

use super::increment::check_ttl;
use crate::{
    Context, Reply,
    context::timer::Timer,
    limiter::{Error, Limiter, NextItem},
    types::limit::Outcome,
};

/// Renews the lease of a hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HeartbeatHold {
    /// The hold.
    pub hold: Id,
    /// Length of the new lease, in ms. `None` keeps the old length.
    pub ttl_ms: Option<u64>,
}

declare! {
    HeartbeatHold as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::Renewal,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Id(it.hold),
    if_match: None,
    journal: None,
}

impl Limiter {
    pub(in crate::limiter) fn heartbeat_hold<'a>(
        &mut self,
        command: &HeartbeatHold,
        items: &dyn Fn() -> NextItem<'a>,
        cx: &mut Context,
    ) -> Reply {
        command.ttl_ms.map_or(Ok(()), |ttl_ms| check_ttl(ttl_ms, cx.version))?;
        self.live_hold(command.hold, cx.now_ms)?;
        let slot = self.counters.holds.slot(&command.hold).ok_or(Error::NoSuchHold)?;
        let hold = self.counters.holds.get(slot).expect("its slot was just found");
        let (demand, key_values) = (hold.demand(), self.counters.row(hold.counter).key_values.clone());
        let give_back_ms = hold.give_back_ms.or_else(|| self.needed_back(&key_values, &demand, items, cx));
        let hold = self.counters.holds.get_mut(slot).expect("its slot was just found");
        hold.give_back_ms = give_back_ms;
        let before_ms = hold.expires_ms;
        hold.ttl_ms = command.ttl_ms.unwrap_or(hold.ttl_ms);
        hold.expires_ms = cx.after(hold.ttl_ms).min(give_back_ms.unwrap_or(u64::MAX));
        let (counter, expires_ms) = (hold.counter, hold.expires_ms);
        cx.timers.clear(before_ms, Timer::Hold(slot.tag()));
        cx.timers.set(expires_ms, Timer::Hold(slot.tag()));
        self.counters.holds_by_end.remove(&(counter, before_ms, slot));
        self.counters.holds_by_end.insert((counter, expires_ms, slot));
        let expires_in_ms = expires_ms.saturating_sub(cx.after(0));
        Ok(Outcome::Renewed { expires_in_ms, is_wanted_back: give_back_ms.is_some() }.into())
    }
}
