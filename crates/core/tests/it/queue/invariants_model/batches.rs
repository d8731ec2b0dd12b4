//! Batches that are being filled, and the promises of their replies.

use willow_model::Id;

use super::{
    ops::{Take, TakeMode},
    state::{Checked, Collected, Model, ensure, uses_capacity},
};

/// How long a batch waits for more items after its first one.
pub(super) const FILL_MS: u64 = 250;

impl Model {
    /// Checks the items that waiting workers have collected in this step.
    pub(super) fn follow_batches(&mut self, since_ms: u64) -> Checked {
        let at_ms = self.now_ms();
        for (waiter, (mut take, is_connected)) in self.waiting.clone() {
            let TakeMode::Batch { has_key } = take.mode else { continue };
            let items = self.ids(|item, _| uses_capacity(item) && item.consumer == Some(take.consumer()));
            ensure!(items.len() < take.max_items as usize, "batches: {take:?} is full, and still waits");
            for id in items {
                if let Some(collected) = self.collected.get(&id) {
                    ensure!(at_ms < collected.at_ms + FILL_MS, "batches: {id} is overdue");
                    continue;
                }
                let attempt = self.view(id).expect("it is in flight").attempts;
                self.admit(id, attempt, take, since_ms)?;
                self.collected.insert(id, Collected { worker: take.worker, attempt, at_ms });
                take.channel = has_key.then(|| self.known[&id].channel.number).or(take.channel);
            }
            self.waiting.insert(waiter, (take, is_connected));
        }
        Ok(())
    }

    /// A worker has got its reply. What it has collected and not got is back in the queue.
    pub(super) fn end_batch(&mut self, take: Take, is_connected: bool) -> Checked {
        let TakeMode::Batch { has_key } = take.mode else { return Ok(()) };
        let got: Vec<Id> =
            self.delivered.iter().filter(|(_, of)| of.worker == take.worker).map(|(it, _)| it.item).collect();
        let is_mixed = got.iter().any(|id| self.known[id].channel != self.known[&got[0]].channel);
        ensure!(!(has_key && is_mixed), "batches: {take:?} has got several values of its key");
        let own = || self.collected.iter().filter(|(_, it)| it.worker == take.worker);
        let is_due = own().any(|(_, it)| it.at_ms + FILL_MS <= self.now_ms());
        let returned: Vec<_> = own().filter(|(id, _)| !got.contains(id)).map(|(id, it)| (*id, it.attempt)).collect();
        let (count, most) = (got.len() + returned.len(), take.max_items as usize);
        ensure!(got.is_empty() || count == most || (is_due && count < most), "batches: {take:?} has got {got:?}");
        for (id, attempt) in returned {
            // A failure may have cancelled its group in this step.
            let is_cancelled = self.known[&id].is_cancelled || self.read_finished(id).is_some();
            ensure!(is_cancelled || !is_connected, "batches: {id} is missing");
            self.collected.remove(&id);
            self.return_unstarted(id, attempt);
        }
        Ok(())
    }
}
