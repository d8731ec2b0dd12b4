//! What a queue does with the limiter: it claims capacity, waits for it, and releases it.

use super::*;

impl Run {
    pub(super) fn claim(&mut self, context: &str) {
        let key_values = self.random.counter().with_reserved(willow_model::reserved::QUEUE_NAME, "q").unwrap();
        let weight = 1 + self.random.below(3);
        let _ = self.claim_of(key_values, weight, context);
    }

    pub(super) fn wait_to_claim(&mut self) {
        let key_values = self.random.counter().with_reserved(willow_model::reserved::QUEUE_NAME, "q").unwrap();
        let weight = 1 + self.random.below(3);
        let waiter = self.world.cx.new_waiter_without_caller();
        assert_eq!(self.twin.cx.new_waiter_without_caller(), waiter);
        self.world.limiter.wait_to_claim(waiter, &key_values, &weight.into(), &mut self.world.cx);
        self.twin.limiter.wait_to_claim(waiter, &key_values, &weight.into(), &mut self.twin.cx);
        self.channels.waiting.insert(waiter, (key_values, weight));
    }

    pub(super) fn cancel_claim(&mut self) {
        let all: Vec<WaiterId> = self.channels.waiting.keys().copied().collect();
        let Some(waiter) = self.random.pick(&all).copied() else { return };
        self.channels.waiting.remove(&waiter);
        self.world.limiter.cancel_claim(waiter, &mut self.world.cx);
        self.twin.limiter.cancel_claim(waiter, &mut self.twin.cx);
    }

    /// Answers claims that are ready: makes some and cancels others.
    pub(super) fn answer_ready_claims(&mut self, context: &str) -> bool {
        let ready = self.world.limiter.take_ready_claims();
        assert_eq!(self.twin.limiter.take_ready_claims(), ready, "{context}");
        for waiter in &ready {
            let (key_values, weight) = self.channels.waiting[waiter].clone();
            if self.random.below(4) == 0 {
                self.channels.waiting.remove(waiter);
                self.world.limiter.cancel_claim(*waiter, &mut self.world.cx);
                self.twin.limiter.cancel_claim(*waiter, &mut self.twin.cx);
                self.resolve(context);
                continue;
            }
            let standing = self.naive.standing(&key_values);
            let claimed = self.world.limiter.claim(&key_values, &weight.into(), Some(*waiter), &mut self.world.cx);
            let again = self.twin.limiter.claim(&key_values, &weight.into(), Some(*waiter), &mut self.twin.cx);
            assert_eq!(again, claimed, "{context}");
            if claimed.is_ok() {
                let fits = standing.iter().all(|of| of.mode == RuleMode::Shadow || of.fits(weight));
                assert!(fits, "{context}: claimed past a limit");
                self.naive.add(&key_values, 0, weight);
                self.naive.begin(&key_values, weight);
                self.channels.claimed.push((key_values, weight));
                self.channels.waiting.remove(waiter);
            }
            self.resolve(context);
        }
        !ready.is_empty()
    }

    pub(super) fn claim_of(&mut self, key_values: KeyValues, weight: u64, context: &str) -> Result<(), BucketId> {
        let standing = self.naive.standing(&key_values);
        let claimed = self.world.limiter.claim(&key_values, &weight.into(), None, &mut self.world.cx);
        assert_eq!(self.twin.limiter.claim(&key_values, &weight.into(), None, &mut self.twin.cx), claimed, "{context}");
        let claimed = claimed.map(drop).map_err(|denied| denied.bucket);
        match claimed {
            Ok(()) => {
                let fits = standing.iter().all(|of| of.mode == RuleMode::Shadow || of.fits(weight));
                assert!(fits, "{context}: claimed past a limit");
                self.naive.add(&key_values, 0, weight);
                self.naive.begin(&key_values, weight);
                self.channels.claimed.push((key_values, weight));
            }
            Err(bucket) => {
                self.channels.blocked.entry((bucket, weight)).or_default().push(key_values);
                self.world.limiter.watch(bucket, weight);
                self.twin.limiter.watch(bucket, weight);
            }
        }
        claimed
    }

    pub(super) fn unclaim(&mut self) {
        if self.channels.claimed.is_empty() {
            return;
        }
        let at = self.random.below(self.channels.claimed.len() as u64) as usize;
        let (key_values, weight) = self.channels.claimed.swap_remove(at);
        self.world.limiter.release_claim(&key_values, &weight.into(), &mut self.world.cx);
        self.twin.limiter.release_claim(&key_values, &weight.into(), &mut self.twin.cx);
        self.naive.take(&key_values, 0, weight);
    }
}
