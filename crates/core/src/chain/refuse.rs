//! Ends a wait that would cause a deadlock.

use willow_model::bugs::{self, Bug};

use super::{Holding, search::Search};
use crate::{
    Feature, Refusal, Space, WaiterId, limits,
    types::chain::{Chain, Circle, Denial},
};

impl Space {
    /// Refuses a wait that has just started, or whose caller has just come back, if it causes a deadlock.
    pub(crate) fn refuse_deadlock(&mut self, waiter: WaiterId) {
        let is_awaited = self.cx.links.around(waiter).iter().any(|holding| self.is_awaited(*holding));
        if !is_awaited || self.queues.awaited_by(waiter).is_some() {
            return;
        }
        let rows = self.cx.work.left().clamp(limits::DEADLOCK_ROWS_MIN, limits::DEADLOCK_ROWS);
        let mut search = Search::new(self, self.cx.now_ms, rows);
        search.shows_reservations = self.cx.has(Feature::ReservationsInChains);
        search.look_at(waiter);
        let links = search.circle_of(waiter).filter(|_| !bugs::is_on(Bug::CircleNotSeen));
        let spent = rows - search.rows;
        self.cx.work.spend(spent);
        let Some(links) = links else { return };
        let chain = Chain::circle(links);
        let refusal = |denial| Refusal::Circle(Box::new(Circle { denial, chain: chain.clone() }));
        self.locker.refuse_wait(waiter, |error| refusal(Denial::Lock(error)), &mut self.cx);
        self.limiter.refuse_wait(waiter, |error| refusal(Denial::Limit(error)), &mut self.cx);
    }

    /// Whether a call may wait for a part of what a holding uses. If none does, no cycle goes through it.
    fn is_awaited(&self, holding: Holding) -> bool {
        match holding {
            Holding::Lock { lock, .. } => self.locker.has_line(lock),
            // Items stand in no wait queue before a worker has asked for them.
            _ if self.queues.has_result_waits() => true,
            _ => self.counted(holding).is_some_and(|(counter, _)| self.limiter.has_line_over(counter)),
        }
    }
}
