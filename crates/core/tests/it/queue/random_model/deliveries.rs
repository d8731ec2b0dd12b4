//! Compares the deliveries of the machine with those that the naive queue would make.

use willow_core::{
    Feature, Outcome, Reply, RequestId, WaiterId,
    queue::{self, Delivery},
};
use willow_model::Revision;

use super::{FAIR, LEASE_MS, PRIORITY, RANDOM, ROUND_ROBIN, Run, State, WEIGHTED, Waiting, channel_id};

impl Run {
    /// Checks that the deliveries are exactly those that the naive queue would make, in the same order.
    pub(crate) fn take(&mut self, deliveries: &[Delivery], by: &Waiting, request: RequestId) {
        deliveries.iter().for_each(|delivery| self.take_one(delivery, by));
        self.check_reply(deliveries, by, request);
    }

    /// A reply is full, or nothing is left for its consumer.
    fn check_reply(&mut self, deliveries: &[Delivery], by: &Waiting, request: RequestId) {
        self.answered.push((request, deliveries.iter().map(|delivery| delivery.token).collect()));
        assert!(deliveries.len() <= by.max_items as usize);
        let left = self.best(by).filter(|_| deliveries.len() < by.max_items as usize);
        assert!(left.is_none(), "left lying: {left:?}");
    }

    fn take_one(&mut self, delivery: &Delivery, by: &Waiting) {
        let now = self.now();
        let best = self.best(by).map(|item| item.id);
        let may = by.order == RANDOM && self.fitting(by).iter().any(|item| item.id == delivery.item);
        assert!(may || Some(delivery.item) == best, "{:?} is not the best for {by:?}, {best:?} is", delivery.item);
        let item = self.items.iter_mut().find(|item| item.id == delivery.item).expect("it is there");
        item.attempts += 1;
        assert_eq!((delivery.attempt, delivery.revision), (item.attempts, item.revision));
        assert_eq!(*delivery.data, item.data.to_be_bytes(), "stale data");
        item.state = State::InFlight(delivery.token, now + LEASE_MS);
        self.places += 1;
        self.delivered.insert(item.channel, self.places);
        let item = item.clone();
        self.outdate_letters_before(&item);
        if by.order == ROUND_ROBIN {
            self.cursors.extend([Some((by.query, by.tolerant)), None].map(|whose| (whose, channel_id(item.channel))));
        }
        if by.order == FAIR {
            let branch = item.channel.0;
            let left = match self.last_turn(by) {
                Some((last, left @ 1..)) if last == branch => left - 1,
                _ => u32::from(branch == WEIGHTED),
            };
            for whose in [Some((by.query, by.tolerant)), None] {
                self.turns.insert(whose, (branch, left));
            }
        }
    }

    /// Compares deliveries as long as a waiting consumer could get something now. Those of several consumers can be interleaved.
    pub(crate) fn settle_now(&mut self) {
        let (mut last, mut answered) = (Revision(0), Vec::new());
        while let Some(could) = self.served_next() {
            let replies = self.logged.resolved.iter().enumerate();
            let deliveries = replies.flat_map(|(at, (_, reply))| deliveries_of(reply).iter().map(move |it| (at, it)));
            let next = deliveries.filter(|(_, it)| it.token.revision > last).min_by_key(|(_, it)| it.token.revision);
            let (at, delivery) = next.unwrap_or_else(|| panic!("a wake-up was lost: {could:?}"));
            let (delivery, (waiter, reply)) = (delivery.clone(), self.logged.resolved[at].clone());
            let by = self.waiting[&waiter].clone();
            last = delivery.token.revision;
            self.check_contention(&delivery);
            self.take_one(&delivery, &by);
            if deliveries_of(&reply).last() == Some(&delivery) {
                drop(self.logged.resolved.remove(at));
                self.waiting.remove(&waiter);
                answered.push((reply, by, self.logged.waits[&waiter]));
            }
        }
        for (reply, by, request) in answered {
            self.check_reply(deliveries_of(&reply), &by, request);
        }
    }

    /// Consumers that all go by priority get their items in one order.
    fn check_contention(&self, delivery: &Delivery) {
        if self.has(Feature::BestItemFirst) && self.waiting.values().all(|by| by.order == PRIORITY) {
            let best =
                self.waiting.values().filter_map(|by| self.best(by)).min_by_key(|it| (-it.priority, it.sequence));
            assert_eq!(Some(delivery.item), best.map(|item| item.id), "a better item was passed over");
        }
    }

    fn served_next(&self) -> Option<(WaiterId, Waiting)> {
        let mut waiting = self.waiting.iter();
        waiting.find(|(_, waiting)| self.best(waiting).is_some()).map(|(waiter, waiting)| (*waiter, waiting.clone()))
    }

    /// Compares the deliveries after a command: all consumers that could be served must have been, and no others.
    pub(crate) fn settle(&mut self) {
        self.settle_now();
        let rest = self.logged.take_resolved();
        assert!(rest.is_empty(), "handed out what the naive queue would not: {rest:?}");
    }
}

fn deliveries_of(reply: &Reply) -> &[Delivery] {
    match reply {
        Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) => deliveries,
        other => panic!("{other:?}"),
    }
}
