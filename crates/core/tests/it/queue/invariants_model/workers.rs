//! Dequeues and settlements, and the promises of each delivery.

use willow_core::{
    Outcome, Reply,
    queue::{
        self, BatchOptions, Delivery, Dequeue, ItemState, ItemView, Order, Report, Settle, Settled, Settlement,
        Settling, Toleration, TolerationOperator, WorkResult,
    },
};
use willow_model::{Id, Key};

use super::{
    batches::FILL_MS,
    features::Feature,
    ops::{CHANNELS, Channel, LEASE_MS, Take, TakeMode, TakeOrder},
    state::{Checked, Model, Running, ensure, pick, selector, uses_capacity},
    usage::Start,
};
use crate::support::queue::of;

impl Take {
    fn request(self) -> Dequeue {
        let order = match self.order {
            TakeOrder::Priority => Order::Priority,
            TakeOrder::Oldest => Order::Oldest,
            TakeOrder::Random => Order::Random,
            TakeOrder::LongestIdle => Order::LongestIdle,
            TakeOrder::Fair => Order::fair(Key::new("c").expect("a key"), vec![]),
            TakeOrder::RoundRobin => Order::RoundRobin { cursor: "c".into() },
        };
        let toleration = Toleration { key: None, operator: TolerationOperator::Exists, effect: None };
        Dequeue {
            queue: selector(self.queue),
            query: self.channel.map(|number| Channel { queue: self.queue, number }.query()).unwrap_or_default(),
            order,
            tolerations: self.tolerates.then_some(toleration).into_iter().collect(),
            max_items: self.max_items,
            lease_ms: None,
            wait_ms: if matches!(self.mode, TakeMode::Wait | TakeMode::Batch { .. }) { 600 } else { 0 },
            consumer: Some(self.consumer()),
            is_prefetch: self.mode == TakeMode::Prefetch,
            batch: match self.mode {
                TakeMode::Batch { has_key } => {
                    Some(BatchOptions { fill_ms: FILL_MS, key: Key::new("c").ok().filter(|_| has_key) }.into())
                }
                _ => None,
            },
            version: None,
        }
    }

    pub(super) fn consumer(self) -> Box<str> {
        format!("worker {}", self.worker).into()
    }

    fn matches(self, channel: Channel) -> bool {
        channel.queue == self.queue && self.channel.is_none_or(|number| number == channel.number)
    }
}

impl Model {
    pub(super) fn take(&mut self, mut take: Take) {
        if matches!(take.mode, TakeMode::Batch { .. }) {
            // With a name of its own, reads show what it has collected.
            take.worker = 2 + self.next_event() as usize;
        }
        match self.bench.apply(take.request()) {
            Ok(Outcome::Waiting(waiter)) => drop(self.waiting.insert(waiter, (take, true))),
            reply => {
                if self.receive(take, reply) == 0 && take.mode != TakeMode::Prefetch {
                    self.unserved.push(take);
                }
            }
        }
    }

    /// Returns the number of deliveries.
    pub(super) fn receive(&mut self, take: Take, reply: Reply) -> usize {
        let Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) = reply else { return 0 };
        let count = deliveries.len();
        self.delivered.extend(deliveries.into_iter().map(|delivery| (delivery, take)));
        count
    }

    /// Cancels the last request, which has got these deliveries.
    pub(super) fn revoke(&mut self, deliveries: &[Delivery]) {
        self.bench.cancel();
        for delivery in deliveries {
            self.running.retain(|running| running.delivery.token != delivery.token);
            self.return_unstarted(delivery.item, delivery.attempt);
            self.mark(Feature::Prefetch, [delivery.item]);
        }
    }

    pub(super) fn return_unstarted(&mut self, item: Id, attempt: u32) {
        self.limits.refund(item);
        self.known_mut(item).next_attempt = attempt;
    }

    pub(super) fn settle(&mut self, at: usize, how: &Settling, report: Option<&Report>, next: Option<Take>) -> Checked {
        let Some(at) = pick(0..self.running.len(), at) else { return Ok(()) };
        let running = self.running.remove(at);
        let (id, now_ms) = (running.delivery.item, self.now_ms());
        let queue = self.known[&id].channel.queue;
        let next = next.map(|next| Take { queue, ..next });
        let settlements = vec![Settlement {
            delivered: of(&running.delivery),
            how: how.clone(),
            report: report.cloned().map(Box::new),
        }];
        let settle = Settle { queue: selector(queue), settlements, next: next.map(|next| next.request().into()) };
        let mut reply = self.bench.logged.call(settle);
        self.delivered.extend(reply.next.into_iter().zip(next.into_iter().cycle()));
        let result = reply.results.remove(0);
        ensure!(result.is_ok() == (running.expires_ms > now_ms), "leases: settling {id} got {result:?}");
        let Ok(settled) = result else { return Ok(()) };
        self.note_report(id, how, report);
        let is_cancelled = self.known[&id].is_cancelled;
        ensure!(is_cancelled == (settled == Settled::Cancelled), "cancellation: settling {id} got {settled:?}");
        if let Settled::Extended { expires_in_ms, is_wanted_back, .. } = settled {
            ensure!(now_ms + expires_in_ms <= running.timeout_ms, "timeouts: {id} was renewed beyond its runtime");
            if is_wanted_back && !running.is_preempted {
                self.check_preemption()?;
                self.mark(Feature::Share, [id]);
                self.known_mut(id).next_attempt = running.delivery.attempt;
            }
            self.running.push(Running { expires_ms: now_ms + expires_in_ms, is_preempted: is_wanted_back, ..running });
        } else {
            self.end_delivery(&running.delivery, how, settled);
        }
        Ok(())
    }

    fn note_report(&mut self, id: Id, how: &Settling, report: Option<&Report>) {
        if let Settling::Snooze { delay_ms, pause: Some(_) } = how {
            let (channel, until_ms) = (self.known[&id].channel, self.now_ms() + delay_ms);
            let paused = self.queues[channel.queue].paused.entry(channel.number).or_default();
            *paused = until_ms.max(*paused);
        }
        let (Some(Report { used, checkpoint, feedback, .. }), now_ms) = (report, self.now_ms()) else { return };
        let has_ended = !matches!(how, Settling::Extend { .. } | Settling::ReleaseUnstarted);
        self.mark(Feature::Adaptive, (has_ended && feedback.is_some() && self.limits.flow.is_adaptive).then_some(id));
        if checkpoint.is_some() {
            self.known_mut(id).checkpoint.clone_from(checkpoint);
        }
        if has_ended && self.limits.correct(id, used, now_ms) {
            self.mark(Feature::Usage, [id]);
        }
    }

    fn end_delivery(&mut self, delivery: &Delivery, how: &Settling, settled: Settled) {
        let (event, now_ms) = (self.next_event(), self.now_ms());
        let known = self.known_mut(delivery.item);
        match (how, settled) {
            (Settling::ReleaseUnstarted, _) => {
                self.return_unstarted(delivery.item, delivery.attempt);
                self.mark(Feature::Prefetch, [delivery.item]);
            }
            (Settling::Snooze { delay_ms, .. }, Settled::Snoozed { .. }) => {
                (known.next_attempt, known.due_ms) = (delivery.attempt, now_ms + delay_ms);
                known.effects.insert(Feature::Snooze);
            }
            (Settling::Ack { output, .. } | Settling::Nack { output, .. }, Settled::Cancelled) => {
                known.result = Some((WorkResult::Cancelled, output.clone()));
            }
            (Settling::Ack { again_in_ms, .. }, Settled::Again) => {
                (known.has_succeeded, known.next_attempt, known.checkpoint) = (true, 1, None);
                known.due_ms = now_ms + again_in_ms.unwrap_or(0);
                known.strict_since = known.strict_since.map(|_| event);
                known.effects.insert(Feature::Repeat);
            }
            (Settling::Ack { output, .. }, _) => {
                (known.has_succeeded, known.result) = (true, Some((WorkResult::Done, output.clone())));
            }
            (Settling::Nack { .. }, Settled::Retry { delay_ms }) => {
                (known.next_attempt, known.due_ms) = (delivery.attempt + 1, now_ms + delay_ms);
                known.effects.insert(Feature::Retry);
            }
            (Settling::Nack { output, .. }, Settled::DeadLetter) => {
                known.result = Some((WorkResult::Dead, output.clone()))
            }
            _ => known.next_attempt = delivery.attempt,
        }
    }

    /// Checks a delivery of this step. The step began at `since_ms`.
    pub(super) fn start(&mut self, delivery: Delivery, take: Take, since_ms: u64) -> Checked {
        let (id, now_ms) = (delivery.item, self.now_ms());
        if self.collected.remove(&id).is_none() {
            self.admit(id, delivery.attempt, take, since_ms)?;
        }
        let known = &self.known[&id];
        ensure!(!known.is_cancelled, "cancellation: {id} was delivered with a batch");
        ensure!(known.data == delivery.data, "updates: {id} has old data");
        let checkpoint = delivery.details.as_ref().and_then(|details| details.past.checkpoint.as_ref()?.data());
        ensure!(checkpoint == known.checkpoint.as_ref(), "checkpoints: {id} has {checkpoint:?}");
        let (times, runtime_ms) =
            ((delivery.timeout_in_ms, delivery.expires_in_ms), known.max_runtime_ms.unwrap_or(u64::MAX));
        ensure!(times == (known.max_runtime_ms, LEASE_MS.min(runtime_ms)), "timeouts: {id} has {times:?}");
        self.mark(Feature::Checkpoint, checkpoint.map(|_| id));
        let (expires_ms, timeout_ms) = (now_ms + delivery.expires_in_ms, now_ms.saturating_add(runtime_ms));
        self.running.push(Running { delivery, expires_ms, is_preempted: false, timeout_ms });
        Ok(())
    }

    /// Checks an item that has gone in flight in this step.
    pub(super) fn admit(&mut self, id: Id, attempt: u32, take: Take, since_ms: u64) -> Checked {
        let now_ms = self.now_ms();
        let (known, view) = (&self.known[&id], self.view(id).filter(|view| uses_capacity(view)));
        let Some(view) = view else { return Err(format!("leases: {id} was delivered, and is not in flight")) };
        let is_leased = self.running.iter().any(|other| other.delivery.item == id && other.expires_ms > now_ms);
        ensure!(!is_leased, "leases: {id} is in flight twice");
        ensure!(!known.is_cancelled, "cancellation: {id} was delivered again");

        ensure!(known.due_ms <= now_ms, "times: {id} has started {} ms early", known.due_ms - now_ms);
        ensure!(known.expires_ms.is_none_or(|at_ms| at_ms >= since_ms), "times: {id} has started after its expiry");
        let max_attempts = view.options.max_attempts.unwrap_or(u32::MAX);
        ensure!(attempt == known.next_attempt && attempt <= max_attempts, "attempts: {id} is on attempt {attempt}");
        ensure!(take.mode != TakeMode::Prefetch || attempt < max_attempts, "prefetch: {id} is on its last attempt");
        ensure!(take.mode != TakeMode::Prefetch || known.max_runtime_ms.is_none(), "prefetch: {id} has a timeout");
        ensure!(known.needs_group.is_none(), "groups: {id} has started before {:?}", known.needs_group);
        let barriers = self.barriers(known.channel, take);
        ensure!(take.matches(known.channel) && barriers.is_empty(), "barriers: {id} has passed {barriers:?}");
        let unmet = known.needs.iter().find(|other| !self.is_met(**other, id));
        ensure!(unmet.is_none(), "dependencies: {id} has started before {unmet:?} has succeeded");
        let is_older = |other: &&ItemView| {
            let since = self.known[&other.id].strict_since;
            other.state != ItemState::Dead && since.is_some() && since < known.strict_since
        };
        let older = self.items_of(known.channel).find(is_older).map(|older| older.id);
        ensure!(older.is_none(), "strict order: {id} has started before {older:?}");
        let (channel, amount, tokens) = (known.channel.number, known.weight, known.tokens);
        self.mark(Feature::Cost, (tokens > 0).then_some(id));
        self.mark(Feature::Batch, matches!(take.mode, TakeMode::Batch { .. }).then_some(id));
        self.mark_overtaking(id, take);
        self.mark(Feature::Weight, (amount > 1).then_some(id));
        self.known_mut(id).next_attempt += 1;
        self.limits.start(Start { delivery: Some(id), tokens, channel, at_ms: now_ms, amount });

        Ok(())
    }

    /// An updatable item may be replaced by any other of its channel.
    fn is_met(&self, dependency: Id, by: Id) -> bool {
        let named = &self.known[&dependency];
        let mut others = self.known.iter().filter(|(_, other)| other.channel == named.channel);
        named.has_succeeded
            || (named.updatable && others.any(|(id, other)| other.has_succeeded || (*id == by && other.updatable)))
    }

    /// Notes the older items that the worker could have got instead.
    fn mark_overtaking(&mut self, id: Id, take: Take) {
        let started = self.view(id).expect("it is in flight");
        let feature = match take.order {
            TakeOrder::Priority => Feature::Priority,
            TakeOrder::Fair | TakeOrder::RoundRobin => Feature::FairOrder,
            _ => return,
        };
        let overtaken = self.ids(|item, channel| {
            let is_cause = match feature {
                Feature::Priority => item.options.priority < started.options.priority,
                _ => item.channel != started.channel,
            };
            let is_available = item.state == ItemState::Waiting && self.barriers(channel, take).is_empty();
            is_cause && is_available && take.matches(channel) && item.revision < started.revision
        });
        self.mark(feature, (!overtaken.is_empty()).then_some(id));
        self.mark(feature, overtaken);
    }

    /// What keeps this worker from a channel, besides limits.
    fn barriers(&self, channel: Channel, take: Take) -> Vec<Feature> {
        let queue = &self.queues[channel.queue];
        let is_tainted = queue.tainted.iter().any(|(number, _)| *number == channel.number);
        let pause = queue
            .paused
            .get(&channel.number)
            .map(|ms| if *ms == u64::MAX { Feature::Pause } else { Feature::TimedPause });
        pause.into_iter().chain((is_tainted && !take.tolerates).then_some(Feature::Taint)).collect()
    }

    /// A worker has no item, so something must withhold the next item of each of its channels.
    pub(super) fn check_idle(&mut self, take: Take) -> Checked {
        let is_waiting = |item: &&ItemView| item.state == ItemState::Waiting;
        // Capacity may be reserved for these.
        let has_reservations = !self.limits.waiting.is_empty()
            || self.seen.iter().filter(is_waiting).any(|item| item.options.weight > 1)
            || self.may_keep_for_other_poll(take);
        for channel in (0..CHANNELS).map(|number| Channel { queue: take.queue, number }).filter(|of| take.matches(*of))
        {
            // The model does not know the order within a channel. What withholds the lightest item withholds all.
            let lightest =
                self.items_of(channel).filter(is_waiting).min_by_key(|item| (item.options.weight, item.turn));
            let Some(id) = lightest.map(|item| item.id) else { continue };
            let is_costly = |item: &ItemView| item.id != id && !item.options.costs.is_empty();
            let has_reservations = has_reservations || self.seen.iter().filter(is_waiting).any(is_costly);
            let items = || self.items_of(channel).filter(|item| item.state != ItemState::Dead);
            let runs_alone = items().any(|item| item.options.in_order || item.options.updatable);
            let is_held_back = items().any(|item| item.state == ItemState::Delayed && item.options.in_order);
            if is_held_back || (runs_alone && items().any(uses_capacity)) {
                continue;
            }
            let causes = [self.barriers(channel, take), self.blocking_limits(id)].concat();
            ensure!(has_reservations || !causes.is_empty(), "progress: {take:?} has left {id} of {channel:?}");
            causes.into_iter().for_each(|cause| self.mark(cause, [id]));
            if take.mode != TakeMode::Wait && self.barriers(channel, take).is_empty() {
                *self.denied_polls.entry(id).or_default() += 1;
            }
        }
        Ok(())
    }

    /// Whether polls have asked for an item that this worker cannot take: once for one of the share, or else ten times.
    fn may_keep_for_other_poll(&self, take: Take) -> bool {
        self.denied_polls.iter().any(|(id, polls)| {
            let channel = self.known[id].channel;
            let is_own =
                channel.queue == take.queue && take.matches(channel) && self.barriers(channel, take).is_empty();
            !is_own
                && (channel.number == 0 || *polls >= 10)
                && self.items_of(channel).any(|item| item.state == ItemState::Waiting)
        })
    }
}
