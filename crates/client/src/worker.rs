//! Workers: they take an item, work on it, and settle it with the same call that brings the next item.
//!
//! `run` does all of it for a program that gives it a function. With `take` and `finish`, a program does it itself.

mod batch;
mod prefetch;
mod run;
mod settling;
mod tasks;

use std::{
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use serde::de::DeserializeOwned;
use uuid::Uuid;
use willow_api::{
    ErrorCode,
    item::{Delivery, DequeueReply, DequeueRequest, RawJson, SettleAction, SettleResult, Settlement},
};
use willow_model::limits::TRACEBACK_BYTES;

use crate::{
    DeliveryGuard, Error, Items, SignalReport, Token,
    cancel::{CancelOnDrop, ReleaseOnDrop},
    clock::Moment,
    clock::millis,
    transport::{Call, decode},
};

pub use batch::{BatchOptions, BatchWorker};

/// The first pause between two attempts to reach a server.
const PAUSE: Duration = Duration::from_millis(500);
/// How long the work may still run after the worker was stopped, by default. Kubernetes kills a program after 30 s.
const GRACE: Duration = Duration::from_secs(20);
/// How many bytes of a reason the server keeps.
const MAX_REASON: usize = 256;
/// How many bytes of a consumer name the server accepts.
const MAX_CONSUMER: usize = 256;

/// How the work on an item has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum WorkEnd {
    /// It is done.
    #[default]
    Done,
    /// It is done, and has returned this JSON of at most 1 MiB. The producer of the item can get it by
    /// [`Items::result`](crate::Items::result).
    DoneWith(RawJson),
    /// It is done, and has to be done again after this time, which is at most 366 days. Earlier failures no longer count.
    Again(Duration),
    /// It has failed. The item is tried again, or becomes a dead letter.
    Failed {
        /// The time until the next attempt. It replaces the backoff.
        delay: Option<Duration>,
        /// Why it failed, for people.
        reason: Option<String>,
    },
    /// It can never succeed. The item becomes a dead letter at once, with this reason for people.
    GivenUp(String),
    /// It was not done. This does not count as an attempt.
    Returned,
    /// It cannot be done now, for example after a 429. This does not count as an attempt.
    Snooze {
        /// The time until it is delivered again.
        delay: Duration,
        /// A key of the item, such as `tenant`. All items of the queue with the same value are paused that long, too.
        pause_key: Option<String>,
    },
    /// A downstream service is overloaded or down. Adaptive limits react to this, and the item is snoozed for the `retry_after`
    /// of the report, or 1 s. This does not count as an attempt.
    Signal(SignalReport),
    /// This version of the worker cannot run the job, which waits for another one. This does not count as an attempt.
    Declined {
        /// Why it cannot run the job, for people.
        reason: String,
        /// Set if the input is invalid for a task with this schema. Unless another version may accept the job, it becomes a dead
        /// letter.
        input_schema: Option<String>,
    },
}

/// An item that a worker works on. Its lease is renewed until the function ends to which [`Worker::run`] gives it.
pub type Item = Arc<DeliveryGuard>;

/// Takes items of a queue. [`Worker::run`] calls your function for each. If you use [`Worker::take`] instead, you need one
/// worker for each item that you work on at the same time.
#[derive(Debug)]
pub struct Worker {
    items: Items,
    request: DequeueRequest,
    /// How many items `run` may hold besides those that it works on.
    prefetch: usize,
    grace: Duration,
    /// Whether `run` returns when there is no more work.
    until_empty: bool,
    next: Option<Next>,
    /// The last call for an item, if its response may have been lost.
    unresolved: Option<CancelOnDrop>,
    /// Whether it has said that its query may be misspelt.
    is_noted: AtomicBool,
    /// Whether it has said that no adaptive limit applies to its signals.
    is_signal_noted: AtomicBool,
}

/// An item that has come, but whose work has not started. If this is dropped, the item goes back to the queue.
#[derive(Debug)]
struct Next {
    delivery: Delivery,
    /// When the call was sent that has brought it.
    sent: Moment,
    release: ReleaseOnDrop,
}

impl Items {
    /// A worker that takes items with this request, one at a time.
    ///
    /// Without a `consumer`, it has the name of this process, such as `ann@build-7:4711`. The server uses the name to keep
    /// items that may have crashed a worker apart.
    #[must_use]
    pub fn worker(&self, request: DequeueRequest) -> Worker {
        let consumer = request.consumer.or_else(|| Some(process_name()));
        let request = DequeueRequest { max_items: Some(1), request_id: None, consumer, ..request };
        Worker {
            items: self.clone(),
            request,
            prefetch: 0,
            grace: GRACE,
            until_empty: false,
            next: None,
            unresolved: None,
            is_noted: false.into(),
            is_signal_noted: false.into(),
        }
    }
}

impl Worker {
    /// Lets [`Worker::run`] hold so many items more than it works on, so that a slot never waits for the server. This helps if
    /// the work on an item takes a few milliseconds at most. The default is 0, because these items count under limits (under a
    /// window even if they go back), and lose an attempt if the program dies or stands still.
    ///
    /// The worker asks ahead only while items end quickly. An item that has not started within 100 ms goes back to the queue,
    /// which does not count as an attempt.
    #[must_use]
    pub fn prefetch(self, items: usize) -> Self {
        Self { prefetch: items, ..self }
    }

    /// Sets how long running work may continue after [`Worker::run`] was told to stop. The default is 20 s.
    #[must_use]
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }

    /// Lets [`Worker::run`] return when no item is available and none of its work is running. It does not wait for items that
    /// are delayed, or held back by a limit.
    #[must_use]
    pub fn until_empty(self) -> Self {
        Self { until_empty: true, ..self }
    }

    /// The next item, whose lease is renewed until you end the work on it. `None` if there was none within the `wait_ms` of
    /// the request.
    ///
    /// # Errors
    /// See [`Error`]. If you call this again, you also get an item whose delivery was lost.
    pub async fn take(&mut self) -> Result<Option<DeliveryGuard>, Error> {
        loop {
            if self.next.is_none() {
                let sent = Moment::now();
                let reply = self.dequeue().await?;
                self.next = self.first_of(reply.items, sent);
            }
            match self.start_lease().await {
                // If the machine has slept, for example, the item went back before this program knew of it.
                Err(error) if is_gone(&error) => {}
                started => return started,
            }
        }
    }

    /// Asks for an item. The request id stays the same until there is a response. So if one got lost, the next one brings the
    /// same item.
    async fn dequeue(&mut self) -> Result<DequeueReply, Error> {
        let (client, mut call) = (&self.items.client, self.items.dequeue_call(&self.request)?);
        let pending = self.unresolved.take();
        let pending = pending.unwrap_or_else(|| CancelOnDrop::new(client, Some(Uuid::new_v4())));
        call.idempotency_key = pending.request_id();
        let reply = client.send(&call, true).await.and_then(|body| decode(&body));
        match &reply {
            Err(error) if self.may_succeed_later(error) => self.unresolved = Some(pending),
            _ => pending.ended(reply.as_ref().err()),
        }
        if let Ok(reply) = &reply {
            self.note_misspelt(reply);
        }
        reply
    }

    /// If the query fits no channel, one of its keys may be misspelt, or a value may have another type.
    fn note_misspelt(&self, reply: &DequeueReply) {
        let DequeueReply { unknown_keys, other_values, .. } = reply;
        let is_fine = unknown_keys.is_empty() && other_values.is_none();
        if is_fine || self.is_noted.swap(true, Ordering::Relaxed) {
            return;
        }
        if let Some(values) = other_values {
            tracing::warn!(%values, "a worker gets no items: there is a channel with these values, which have another type");
        } else {
            tracing::warn!(keys = unknown_keys.join(", "), "a worker gets no items: no channel has these keys");
        }
    }

    fn first_of(&self, deliveries: Vec<Delivery>, sent: Moment) -> Option<Next> {
        deliveries.into_iter().next().map(|delivery| self.unstarted(delivery, sent))
    }

    fn unstarted(&self, delivery: Delivery, sent: Moment) -> Next {
        let (items, unstarted) = (self.items.clone(), Settlement::unstarted(delivery.item, delivery.lease_token));
        let release = move |_| settling::release(items, unstarted);
        Next { delivery, sent, release: ReleaseOnDrop::new(&self.items.client, release) }
    }

    /// Renews the lease of the item that has come, from now on.
    async fn start_lease(&mut self) -> Result<Option<DeliveryGuard>, Error> {
        let Some(Next { delivery, sent, release }) = self.next.take() else { return Ok(None) };
        let sent = known_start(&delivery, sent);
        let item = self.items.keep_since(delivery, sent).await?;
        release.disarm();
        Ok(Some(item))
    }

    /// Ends the work on an item, and takes the next one with the same call. If the server refuses this outcome for good, the
    /// attempt fails with that reason. The result then has both a `status` and the refusal as its `error`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn finish(&mut self, work: DeliveryGuard, end: WorkEnd) -> Result<SettleResult, Error> {
        self.settle(&work, end, true).await
    }

    /// Ends the work on an item, and takes no other.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn finish_last(&mut self, work: DeliveryGuard, end: WorkEnd) -> Result<SettleResult, Error> {
        self.settle(&work, end, false).await
    }

    /// Ends the work on an item. With `takes_next`, the same call takes the next one.
    async fn settle(&mut self, work: &DeliveryGuard, end: WorkEnd, takes_next: bool) -> Result<SettleResult, Error> {
        let (sent, is_valid) = (Moment::now(), || work.lease().valid_until().is_some());
        let reply = self.send_settlements(vec![settlement(work, end)], takes_next.into(), is_valid).await?;
        self.next = self.first_of(reply.next, sent);
        reply.results.into_iter().next().ok_or_else(|| Error::Protocol("the reply has no result".into()))
    }

    /// Sends a call until a server responds, or until `goes_on` returns false. The request id stays the same. So if a response
    /// got lost, the next one brings the same item. After an error, `fallback` may replace the call.
    async fn send_until_response<T: DeserializeOwned>(
        &self,
        mut call: Call,
        longest_pause: Duration,
        goes_on: impl Fn(&Error) -> bool,
        mut fallback: impl FnMut(&Error) -> Option<Call>,
    ) -> Result<T, Error> {
        let (client, request_id, mut pause) = (&self.items.client, Uuid::new_v4(), PAUSE);
        call.idempotency_key = Some(request_id);
        let cancel_on_drop = CancelOnDrop::new(client, call.is_grant.then_some(request_id));
        let reply = loop {
            let reply = client.send(&call, true).await.and_then(|body| decode(&body));
            if let Some(other) = reply.as_ref().err().and_then(&mut fallback) {
                call = Call { idempotency_key: Some(request_id), ..other };
                continue;
            }
            match reply {
                Err(error) if self.may_succeed_later(&error) && goes_on(&error) => tokio::time::sleep(pause).await,
                reply => break reply,
            }
            pause = longest_pause.min(pause * 2);
        };
        cancel_on_drop.ended(reply.as_ref().err());
        reply
    }

    /// Whether to send a call again. If the token has ended, there may soon be a new one in its file.
    fn may_succeed_later(&self, error: &Error) -> bool {
        let is_file = matches!(self.items.client.inner.options.token, Some(Token::File(_)));
        error.retryable() || is_file && error.code() == Some(ErrorCode::Unauthenticated)
    }
}

/// Names this process, such as `ann@build-7:4711`. Unknown parts are `?`.
fn process_name() -> String {
    // Looking up the user may ask a directory service.
    static USER_AT_HOST: LazyLock<String> = LazyLock::new(|| {
        let unknown = |_| "?".to_owned();
        format!("{}@{}", whoami::username().unwrap_or_else(unknown), whoami::hostname().unwrap_or_else(unknown))
    });
    let process = std::process::id();
    let name = format!("{}:{process}", *USER_AT_HOST);
    if name.len() <= MAX_CONSUMER { name } else { format!("?:{process}") }
}

/// When the lease of a delivery started, at the earliest. After a long wait, this is unknown.
fn known_start(delivery: &Delivery, sent: Moment) -> Option<Moment> {
    (sent.elapsed() < Duration::from_millis(delivery.expires_in_ms) / 3).then_some(sent)
}

/// What to tell the server, now that the work has ended.
fn settlement(work: &DeliveryGuard, end: WorkEnd) -> Settlement {
    work.start_settling();
    let with = |action| work.settlement(action);
    let nack = |reason: Option<String>| {
        let mut nack = with(SettleAction::Nack);
        if let Some(long) = reason.as_ref().filter(|reason| reason.len() > MAX_REASON) {
            nack.traceback.get_or_insert_with(|| long[..long.floor_char_boundary(TRACEBACK_BYTES)].to_owned());
        }
        Settlement { reason: reason.map(shortened), ..nack }
    };
    match end {
        WorkEnd::Done => with(SettleAction::Ack),
        WorkEnd::DoneWith(output) => Settlement { output: Some(output), ..with(SettleAction::Ack) },
        WorkEnd::GivenUp(reason) => Settlement { give_up: true, ..nack(Some(reason)) },
        WorkEnd::Again(after) => Settlement { again_in_ms: Some(millis(after)), ..with(SettleAction::Ack) },
        WorkEnd::Failed { delay, reason } => Settlement { delay_ms: delay.map(millis), ..nack(reason) },
        WorkEnd::Returned => with(SettleAction::Release),
        WorkEnd::Snooze { delay, pause_key } => {
            Settlement { delay_ms: Some(millis(delay)), pause_key, ..with(SettleAction::Snooze) }
        }
        WorkEnd::Signal(report) => report.added_to(with(SettleAction::Snooze)),
        WorkEnd::Declined { reason, input_schema } => {
            Settlement { reason: Some(shortened(reason)), input_schema, ..with(SettleAction::Decline) }
        }
    }
}

/// Whether the item is no longer ours.
fn is_gone(error: &Error) -> bool {
    matches!(error.code(), Some(ErrorCode::StaleLease | ErrorCode::ItemCancelled | ErrorCode::ItemNotFound))
}

/// As much of a reason as the server accepts.
fn shortened(mut reason: String) -> String {
    if reason.len() > MAX_REASON {
        reason.truncate(reason.floor_char_boundary(MAX_REASON - "…".len()));
        reason.push('…');
    }
    reason
}
