//! The slots of a worker, and its prefetched items. One task schedules everything; work and calls have tasks of their own.
//!
//! ```text
//!  waiting dequeue ─► prefetched ─► running ─► finished ─► settle ─┐
//!                       ▲ └─ held too long, or stopped ─┘          │
//!                       └───────────── the next items ─────────────┘
//! ```
//! Each item in this picture uses one credit, and so does each item for which a call asks. There is one credit for each slot.
//! With `prefetch`, there are more while items finish quickly.

use std::{
    collections::{HashMap, VecDeque},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures_util::FutureExt as _;
use tokio::{
    task::{self, JoinError, JoinSet},
    time::{Instant, sleep_until},
};
use willow_api::item::{Delivery, DequeueReply, Settlement};

use super::{
    Item, WorkEnd, Worker, known_start, settlement,
    settling::{Fetched, Finished, log_redelivery},
    tasks::{Signals, SpawnWork, failure, joined},
};
use crate::{
    DeliveryGuard, Error, Items,
    clock::Moment,
    policy::{PREFETCH_HOLD, PREFETCH_MAX_ITEMS, PREFETCH_WINDOW, SETTLE_MAX_ITEMS},
};

/// The longest pause between two attempts to reach a server.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// How many calls of a worker wait for an item at the same time. More would only take connections from the running work.
const MAX_WAITING: usize = 32;
/// With this many settle requests in flight, further settlements are batched.
const MAX_SETTLING: usize = 4;
/// How long an item that has ended waits for others, at most.
const MAX_SETTLE_DELAY: Duration = Duration::from_millis(1);
/// If work takes less, it is cheaper to wait for the others that have started with it than to send another call.
const INSTANT_WORK: Duration = Duration::from_micros(100);

/// The result of a call.
enum Response {
    Dequeued(Result<Option<Fetched>, Error>),
    /// With `until_empty`: a dequeue has found nothing, and the worker had no other item or call.
    Drained,
    Settled {
        fetched: Fetched,
        credits: usize,
    },
    /// The first heartbeat of an item, if it was unknown when its lease started.
    Renewed(Box<Result<DeliveryGuard, Error>>),
}

/// An item whose work has not started.
struct Prefetched {
    delivery: Delivery,
    sent: Moment,
    /// When it is released.
    until: Instant,
}

/// The items that have just started.
struct Newest {
    since: Instant,
    running: usize,
}

pub(super) struct Slots {
    worker: Arc<Worker>,
    items: Arc<Items>,
    spawn_work: SpawnWork,
    signals: Signals,
    slots: usize,
    /// The credits besides those of the slots.
    prefetch_credits: usize,
    prefetched: VecDeque<Prefetched>,
    running: JoinSet<(WorkEnd, Duration)>,
    /// The item of each running task, and when it started.
    in_flight: HashMap<task::Id, (Item, Instant)>,
    newest: Newest,
    /// Whether the last work took no time.
    is_instant: bool,
    finished: VecDeque<Finished>,
    /// When the finished items are settled at the latest.
    send_at: Instant,
    calls: JoinSet<Response>,
    waiting: usize,
    /// With `until_empty`: whether the last dequeue has found nothing. Then only one is sent at a time.
    is_empty: bool,
    renewing: usize,
    settling: usize,
    settling_credits: usize,
    /// The first refusal of the worker.
    result: Result<(), Error>,
}

impl Slots {
    pub(super) fn new(worker: Worker, slots: usize, signals: Signals, spawn_work: SpawnWork) -> Self {
        Self {
            items: Arc::new(worker.items.clone()),
            worker: Arc::new(worker),
            spawn_work,
            signals,
            slots,
            prefetch_credits: 0,
            prefetched: VecDeque::new(),
            running: JoinSet::new(),
            in_flight: HashMap::new(),
            newest: Newest { since: Instant::now(), running: 0 },
            is_instant: false,
            finished: VecDeque::new(),
            send_at: Instant::now(),
            calls: JoinSet::new(),
            waiting: 0,
            is_empty: false,
            renewing: 0,
            settling: 0,
            settling_credits: 0,
            result: Ok(()),
        }
    }

    /// Works until the worker is stopped and has nothing left.
    pub(super) async fn run(mut self) -> Result<(), Error> {
        let (stop, signals) = (self.signals.stop.clone(), self.signals.clone());
        let mut abandoned = pin!(signals.abandoned().fuse());
        let (mut stopped, mut timer) = (pin!(stop.cancelled()), pin!(sleep_until(Instant::now())));
        loop {
            let (now, is_stopped) = (Instant::now(), stop.is_cancelled());
            self.start_prefetched(now, is_stopped);
            self.settle_finished(now, is_stopped);
            if !is_stopped {
                self.wait_for_items();
            } else if self.used_credits() == 0 {
                return self.result;
            }
            let send_at = (!self.finished.is_empty()).then_some(self.send_at);
            let deadline = self.prefetched.front().map(|item| item.until).into_iter().chain(send_at).min();
            if let Some(deadline) = deadline.filter(|deadline| *deadline != timer.deadline()) {
                timer.as_mut().reset(deadline);
            }
            tokio::select! {
                biased;
                Some(response) = self.calls.join_next() => match joined(response) {
                    Some(response) => self.on_response(response),
                    // The runtime ends.
                    None => return self.result,
                },
                Some(ended) = self.running.join_next_with_id() => self.end(ended),
                () = &mut timer, if deadline.is_some() => {}
                () = &mut stopped, if !is_stopped => {}
                () = &mut abandoned, if is_stopped => self.abandon(),
            }
            while let Some(ended) = self.running.try_join_next_with_id() {
                self.end(ended);
            }
        }
    }

    fn used_credits(&self) -> usize {
        self.prefetched.len() + self.busy_slots() + self.finished.len() + self.waiting + self.settling_credits
    }

    fn busy_slots(&self) -> usize {
        self.running.len() + self.renewing
    }

    /// Starts prefetched items in free slots, and releases those that get no slot in time.
    fn start_prefetched(&mut self, now: Instant, is_stopped: bool) {
        while let Some(prefetched) = self.prefetched.pop_front() {
            if !is_stopped && self.busy_slots() < self.slots {
                self.take_slot(prefetched, now);
            } else if is_stopped || prefetched.until <= now {
                self.prefetch_credits = 0;
                self.release(&prefetched.delivery);
            } else {
                return self.prefetched.push_front(prefetched);
            }
        }
    }

    fn take_slot(&mut self, Prefetched { delivery, sent, .. }: Prefetched, now: Instant) {
        let items = Arc::clone(&self.items);
        if let Some(sent) = known_start(&delivery, sent) {
            let lease = Duration::from_millis(delivery.expires_in_ms);
            return self.start(DeliveryGuard::new(items, delivery, sent, lease), now);
        }
        self.renewing += 1;
        self.calls.spawn(async move { Response::Renewed(Box::new(items.keep_since(delivery, None).await)) });
    }

    fn start(&mut self, item: DeliveryGuard, now: Instant) {
        if now >= self.newest.since + MAX_SETTLE_DELAY {
            self.newest = Newest { since: now, running: 0 };
        }
        self.newest.running += 1;
        let item = Arc::new(item);
        let task = (self.spawn_work)(&mut self.running, Arc::clone(&item), Arc::clone(&self.signals.interrupt));
        self.in_flight.insert(task, (item, now));
    }

    fn end(&mut self, ended: Result<(task::Id, (WorkEnd, Duration)), JoinError>) {
        let (task, (end, took)) = ended.unwrap_or_else(|error| (error.id(), (failure(error), Duration::MAX)));
        let (item, started) = self.in_flight.remove(&task).expect("each task has an item");
        self.newest.running -= usize::from(started >= self.newest.since);
        self.is_instant = took < INSTANT_WORK;
        let per_slot = usize::try_from(PREFETCH_WINDOW.as_nanos() / took.as_nanos().max(1)).unwrap_or(usize::MAX);
        self.prefetch_credits = self.worker.prefetch.min(self.slots.saturating_mul(per_slot));
        let id = item.delivery().item;
        if end == WorkEnd::Returned && item.is_cancelled() {
            // The item tells the server when it is dropped. Until then, a task of the work may still run.
            return;
        }
        if end == WorkEnd::Returned && item.is_timed_out() {
            tracing::warn!(item = %id, "the work exceeded its maximum runtime, so it was interrupted");
            return item.lease().end();
        }
        if end == WorkEnd::Returned && item.lease().valid_until().is_none() {
            tracing::warn!(item = %id, "the lease expired, so the work was interrupted");
            return item.lease().end();
        }
        if let WorkEnd::Failed { reason, .. } = &end {
            let (queue, Delivery { key_values, attempt, .. }) = (&self.worker.items.queue, item.delivery());
            tracing::warn!(item = %id, %queue, %key_values, attempt, reason, "the work on an item has failed");
        }
        self.add_finished(Finished { settlement: settlement(&item, end), item: Some(item) });
    }

    /// Releases the items whose work has ignored the interrupt.
    fn abandon(&mut self) {
        while let Some(ended) = self.running.try_join_next_with_id() {
            self.end(ended);
        }
        // Dropping the set aborts each task at its next `await`.
        self.running = JoinSet::new();
        self.newest.running = 0;
        for (item, _) in std::mem::take(&mut self.in_flight).into_values() {
            tracing::warn!(item = %item.delivery().item, "the work blocks its thread, so its item is released while it runs");
            self.add_finished(Finished { settlement: settlement(&item, WorkEnd::Returned), item: Some(item) });
        }
    }

    fn release(&mut self, delivery: &Delivery) {
        let settlement = Settlement::unstarted(delivery.item, delivery.lease_token);
        self.add_finished(Finished { settlement, item: None });
    }

    fn add_finished(&mut self, item: Finished) {
        if self.finished.is_empty() {
            self.send_at = Instant::now() + MAX_SETTLE_DELAY;
        }
        self.finished.push_back(item);
    }

    /// Whether the items that have ended should wait for others.
    fn delays_settling(&self, now: Instant) -> bool {
        let others_end_soon = self.is_instant && self.newest.running > 0 && now < self.newest.since + MAX_SETTLE_DELAY;
        // The server can settle one half while the worker does the other.
        let are_enough =
            self.finished.len() >= (self.slots.saturating_add(self.prefetch_credits) / 2).min(SETTLE_MAX_ITEMS);
        now < self.send_at && (self.settling >= MAX_SETTLING || others_end_soon && !are_enough)
    }

    fn settle_finished(&mut self, now: Instant, is_stopped: bool) {
        while !self.finished.is_empty() && !self.delays_settling(now) {
            let count = Finished::in_one_request(&self.finished);
            let ended: Vec<Finished> = self.finished.drain(..count).collect();
            let free = self.slots.saturating_add(self.prefetch_credits).saturating_sub(self.used_credits());
            let wanted = if is_stopped { 0 } else { free.min(PREFETCH_MAX_ITEMS) };
            let credits = wanted.max(count);
            self.settling += 1;
            self.settling_credits += credits;
            let call = Arc::clone(&self.worker).settle_together(ended, u32::try_from(wanted).unwrap_or(1));
            self.calls.spawn(async move { Response::Settled { fetched: call.await, credits } });
        }
    }

    fn wait_for_items(&mut self) {
        let most = if self.is_empty { 1 } else { MAX_WAITING };
        while self.waiting < most && self.used_credits() < self.slots {
            let is_last = self.is_empty && self.used_credits() == 0;
            let (worker, stop) = (Arc::clone(&self.worker), self.signals.stop.clone());
            self.waiting += 1;
            // If the waiting call is dropped, it gives back what it gets.
            self.calls.spawn(async move {
                match stop.run_until_cancelled(worker.wait_for_item_or_none(worker.until_empty)).await.transpose() {
                    Ok(Some(fetched)) if is_last && fetched.deliveries.is_empty() => Response::Drained,
                    fetched => Response::Dequeued(fetched),
                }
            });
        }
    }

    fn on_response(&mut self, response: Response) {
        match response {
            Response::Dequeued(fetched) => {
                self.waiting -= 1;
                match fetched {
                    Ok(Some(fetched)) if fetched.deliveries.is_empty() => self.is_empty = true,
                    Ok(Some(fetched)) => self.add_prefetched(fetched),
                    Err(error) if self.result.is_ok() => {
                        self.result = Err(error);
                        self.signals.stop.cancel();
                    }
                    Ok(None) | Err(_) => {}
                }
            }
            Response::Drained => {
                self.waiting -= 1;
                self.signals.stop.cancel();
            }
            Response::Settled { fetched, credits } => {
                self.settling -= 1;
                self.settling_credits -= credits;
                self.add_prefetched(fetched);
            }
            Response::Renewed(item) => {
                self.renewing -= 1;
                match *item {
                    Ok(item) if self.signals.stop.is_cancelled() => self.release(item.delivery()),
                    Ok(item) => self.start(item, Instant::now()),
                    Err(error) => log_redelivery(&error),
                }
            }
        }
    }

    fn add_prefetched(&mut self, Fetched { deliveries, sent }: Fetched) {
        let now = Instant::now();
        self.is_empty &= deliveries.is_empty();
        self.prefetched.extend(deliveries.into_iter().map(|delivery| {
            // Its lease is not renewed while it is prefetched.
            let until = now + PREFETCH_HOLD.min(Duration::from_millis(delivery.expires_in_ms) / 3);
            Prefetched { delivery, sent, until }
        }));
    }
}

impl Worker {
    /// Waits until there is an item, however long no server can be reached.
    pub(super) async fn wait_for_item(&self) -> Result<Fetched, Error> {
        self.wait_for_item_or_none(false).await
    }

    /// With `may_be_none`, it also returns after a dequeue that has found nothing.
    async fn wait_for_item_or_none(&self, may_be_none: bool) -> Result<Fetched, Error> {
        loop {
            let (call, sent) = (self.items.dequeue_call(&self.request)?, Moment::now());
            let go_on = |error: &Error| {
                tracing::warn!(%error, "a worker cannot dequeue; retrying");
                true
            };
            let reply: DequeueReply = self.send_until_response(call, LONGEST_PAUSE, go_on, |_| None).await?;
            self.note_misspelt(&reply);
            if may_be_none || !reply.items.is_empty() {
                return Ok(Fetched { deliveries: reply.items, sent });
            }
        }
    }
}
