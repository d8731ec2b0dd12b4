//! Keeps the places of a worker busy. One task decides everything; work and calls have tasks of their own.
//!
//! ```text
//!  dequeue, which waits ─► ready ─► running ─► ended ─► settle ─┐
//!                            ▲ └─ too late, or stopped ─┘       │
//!                            └──────── the next items ──────────┘
//! ```
//! Each item in this picture uses one credit, and so does each item for which a call asks. There is a credit for each place.
//! With `prefetch`, there are more while items end quickly.

use std::{
    collections::{HashMap, VecDeque},
    fmt::Display,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use tokio::{
    task::{self, JoinError, JoinSet},
    time::{Instant, sleep_until},
};
use willow_api::item::{Delivery, SettleAction, Settlement};

use super::{
    Item, WorkEnd, Worker, known_start,
    run::{Signals, failure, joined, work_on},
    settle::{Ended, Taken, note_repeat},
    settlement,
};
use crate::{
    DeliveryGuard, Error, Items,
    clock::Moment,
    policy::{PREFETCH_HOLD, PREFETCH_MAX_ITEMS, PREFETCH_WINDOW, SETTLE_MAX_BYTES, SETTLE_MAX_ITEMS},
};

/// How many calls of a worker wait for an item at the same time. More would only take connections from the running work.
const WAITING: usize = 32;
/// So many settlements can be on their way before further ones wait for each other.
const SETTLING: usize = 4;
/// How long an item that has ended waits for others, at most.
const HELD_BACK: Duration = Duration::from_millis(1);
/// If work takes less, it is cheaper to wait for the others that have begun with it than to send another call.
const NO_TIME: Duration = Duration::from_micros(100);

/// What a call has brought.
enum Answer {
    Dequeued(Result<Option<Taken>, Error>),
    Settled {
        taken: Taken,
        credits: usize,
    },
    /// The first heartbeat of an item, if it was unknown when its lease began.
    Renewed(Box<Result<DeliveryGuard, Error>>),
}

/// An item whose work has not begun.
struct Ready {
    delivery: Delivery,
    sent: Moment,
    /// Then it goes back.
    until: Instant,
}

/// The items that have just begun.
struct Newest {
    since: Instant,
    running: usize,
}

pub(super) struct Places<F> {
    worker: Arc<Worker>,
    items: Arc<Items>,
    work: F,
    signals: Signals,
    places: usize,
    /// The credits besides those of the places.
    ahead: usize,
    ready: VecDeque<Ready>,
    running: JoinSet<(WorkEnd, Duration)>,
    /// The item of each running task, and when it began.
    in_work: HashMap<task::Id, (Item, Instant)>,
    newest: Newest,
    /// Whether the last work took no time.
    is_instant: bool,
    ended: VecDeque<Ended>,
    /// Then the ended items wait for no others.
    send_at: Instant,
    calls: JoinSet<Answer>,
    waiting: usize,
    renewing: usize,
    settling: usize,
    settling_credits: usize,
    /// The first refusal of the worker.
    result: Result<(), Error>,
}

impl<F, R, E> Places<F>
where
    F: Fn(Item) -> R + Clone + Send + 'static,
    R: Future<Output = Result<WorkEnd, E>> + Send + 'static,
    E: Display + 'static,
{
    pub(super) fn new(worker: Worker, places: usize, signals: Signals, work: F) -> Self {
        Self {
            items: Arc::new(worker.items.clone()),
            worker: Arc::new(worker),
            work,
            signals,
            places,
            ahead: 0,
            ready: VecDeque::new(),
            running: JoinSet::new(),
            in_work: HashMap::new(),
            newest: Newest { since: Instant::now(), running: 0 },
            is_instant: false,
            ended: VecDeque::new(),
            send_at: Instant::now(),
            calls: JoinSet::new(),
            waiting: 0,
            renewing: 0,
            settling: 0,
            settling_credits: 0,
            result: Ok(()),
        }
    }

    /// Works until the worker is stopped and has nothing left.
    pub(super) async fn run(mut self) -> Result<(), Error> {
        let stop = self.signals.stop.clone();
        let (mut stopped, mut timer) = (pin!(stop.cancelled()), pin!(sleep_until(Instant::now())));
        loop {
            let (now, is_stopped) = (Instant::now(), stop.is_cancelled());
            self.begin_ready(now, is_stopped);
            self.settle_ended(now, is_stopped);
            if !is_stopped {
                self.wait_for_items();
            } else if self.used_credits() == 0 {
                return self.result;
            }
            let send_at = (!self.ended.is_empty()).then_some(self.send_at);
            let deadline = self.ready.front().map(|ready| ready.until).into_iter().chain(send_at).min();
            if let Some(deadline) = deadline.filter(|deadline| *deadline != timer.deadline()) {
                timer.as_mut().reset(deadline);
            }
            tokio::select! {
                biased;
                Some(answer) = self.calls.join_next() => match joined(answer) {
                    Some(answer) => self.answered(answer),
                    // The runtime ends.
                    None => return self.result,
                },
                Some(ended) = self.running.join_next_with_id() => self.end(ended),
                () = &mut timer, if deadline.is_some() => {}
                () = &mut stopped, if !is_stopped => {}
            }
            while let Some(ended) = self.running.try_join_next_with_id() {
                self.end(ended);
            }
        }
    }

    fn used_credits(&self) -> usize {
        self.ready.len() + self.busy_places() + self.ended.len() + self.waiting + self.settling_credits
    }

    fn busy_places(&self) -> usize {
        self.running.len() + self.renewing
    }

    /// Gives free places their items, and returns the items for which there is none in time.
    fn begin_ready(&mut self, now: Instant, is_stopped: bool) {
        while let Some(ready) = self.ready.pop_front() {
            if !is_stopped && self.busy_places() < self.places {
                self.take_place(ready, now);
            } else if is_stopped || ready.until <= now {
                self.ahead = 0;
                self.give_back(&ready.delivery);
            } else {
                return self.ready.push_front(ready);
            }
        }
    }

    fn take_place(&mut self, Ready { delivery, sent, .. }: Ready, now: Instant) {
        let items = Arc::clone(&self.items);
        if let Some(sent) = known_start(&delivery, sent) {
            let lease = Duration::from_millis(delivery.expires_in_ms);
            return self.begin(DeliveryGuard::new(items, delivery, sent, lease), now);
        }
        self.renewing += 1;
        self.calls.spawn(async move { Answer::Renewed(Box::new(items.keep_since(delivery, None).await)) });
    }

    fn begin(&mut self, item: DeliveryGuard, now: Instant) {
        if now >= self.newest.since + HELD_BACK {
            self.newest = Newest { since: now, running: 0 };
        }
        self.newest.running += 1;
        let item = Arc::new(item);
        let task =
            self.running.spawn(work_on(Arc::clone(&item), Arc::clone(&self.signals.interrupt), self.work.clone()));
        self.in_work.insert(task.id(), (item, now));
    }

    fn end(&mut self, ended: Result<(task::Id, (WorkEnd, Duration)), JoinError>) {
        let (task, (end, took)) = ended.unwrap_or_else(|error| (error.id(), (failure(error), Duration::MAX)));
        let (item, began) = self.in_work.remove(&task).expect("each task has an item");
        self.newest.running -= usize::from(began >= self.newest.since);
        self.is_instant = took < NO_TIME;
        let for_each_place = usize::try_from(PREFETCH_WINDOW.as_nanos() / took.as_nanos().max(1)).unwrap_or(usize::MAX);
        self.ahead = self.worker.prefetch.min(self.places.saturating_mul(for_each_place));
        let id = item.delivery().item;
        if end == WorkEnd::Returned && item.is_cancelled() {
            // The item tells the server when it is dropped. Until then, a task of the work may still run.
            return;
        }
        if end == WorkEnd::Returned && item.lease().valid_until().is_none() {
            tracing::warn!(item = %id, "the lease expired, so the work was interrupted");
            return item.lease().end();
        }
        if let WorkEnd::Failed { reason, .. } = &end {
            tracing::warn!(item = %id, reason, "the work on an item has failed");
        }
        self.add_ended(Ended { settlement: settlement(&item, end), item: Some(item) });
    }

    fn give_back(&mut self, delivery: &Delivery) {
        let settlement = Settlement::new(delivery.item, delivery.lease_token, SettleAction::Release);
        self.add_ended(Ended { settlement, item: None });
    }

    fn add_ended(&mut self, ended: Ended) {
        if self.ended.is_empty() {
            self.send_at = Instant::now() + HELD_BACK;
        }
        self.ended.push_back(ended);
    }

    /// Whether the items that have ended should wait for others.
    fn holds_back(&self, now: Instant) -> bool {
        let others_end_soon = self.is_instant && self.newest.running > 0 && now < self.newest.since + HELD_BACK;
        // The server can settle one half while the worker does the other.
        let are_enough = self.ended.len() >= (self.places.saturating_add(self.ahead) / 2).min(SETTLE_MAX_ITEMS);
        now < self.send_at && (self.settling >= SETTLING || others_end_soon && !are_enough)
    }

    fn settle_ended(&mut self, now: Instant, is_stopped: bool) {
        while !self.ended.is_empty() && !self.holds_back(now) {
            let mut bytes = 0;
            let fitting = self.ended.iter().take(SETTLE_MAX_ITEMS).take_while(|ended| {
                bytes += ended.bytes();
                bytes <= SETTLE_MAX_BYTES
            });
            let count = fitting.count().max(1);
            let ended: Vec<Ended> = self.ended.drain(..count).collect();
            let free = self.places.saturating_add(self.ahead).saturating_sub(self.used_credits());
            let wanted = if is_stopped { 0 } else { free.min(PREFETCH_MAX_ITEMS) };
            let credits = wanted.max(count);
            self.settling += 1;
            self.settling_credits += credits;
            let call = Arc::clone(&self.worker).settle_together(ended, u32::try_from(wanted).unwrap_or(1));
            self.calls.spawn(async move { Answer::Settled { taken: call.await, credits } });
        }
    }

    fn wait_for_items(&mut self) {
        while self.waiting < WAITING && self.used_credits() < self.places {
            let (worker, stop) = (Arc::clone(&self.worker), self.signals.stop.clone());
            self.waiting += 1;
            // If the waiting call is dropped, it gives back what it gets.
            self.calls.spawn(async move {
                Answer::Dequeued(stop.run_until_cancelled(worker.wait_for_item()).await.transpose())
            });
        }
    }

    fn answered(&mut self, answer: Answer) {
        match answer {
            Answer::Dequeued(taken) => {
                self.waiting -= 1;
                match taken {
                    Ok(Some(taken)) => self.add_ready(taken),
                    Err(error) if self.result.is_ok() => {
                        self.result = Err(error);
                        self.signals.stop.cancel();
                    }
                    Ok(None) | Err(_) => {}
                }
            }
            Answer::Settled { taken, credits } => {
                self.settling -= 1;
                self.settling_credits -= credits;
                self.add_ready(taken);
            }
            Answer::Renewed(item) => {
                self.renewing -= 1;
                match *item {
                    Ok(item) if self.signals.stop.is_cancelled() => self.give_back(item.delivery()),
                    Ok(item) => self.begin(item, Instant::now()),
                    Err(error) => note_repeat(&error),
                }
            }
        }
    }

    fn add_ready(&mut self, Taken { deliveries, sent }: Taken) {
        let now = Instant::now();
        self.ready.extend(deliveries.into_iter().map(|delivery| {
            // Nobody renews its lease in this time.
            let until = now + PREFETCH_HOLD.min(Duration::from_millis(delivery.expires_in_ms) / 3);
            Ready { delivery, sent, until }
        }));
    }
}
