//! Guards keep a lock, a hold or an item: they renew its [`Lease`], and give it back when they are dropped.

mod report;

use std::{
    future::Future,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{TryStreamExt, stream::FuturesUnordered};
use tokio::time::Instant;
use willow_api::{
    Costs, ErrorCode, Id, KeyValues, Revision,
    chain::Holding,
    item::{
        Delivered, Delivery, ExtendRequest, JobFailure, LeaseRequest, NackReply, NackRequest, SettleAction, Settlement,
    },
    keys::SessionId,
    limiter::{HeartbeatHoldRequest, HoldSpec, IncrementRequest, ReleaseHoldReply},
    lock::{AcquireRequest, Grant, HeldLockRequest, LockMode, LockSpec},
};

use crate::{
    Client, Error, Items, SignalReport,
    cancel::ReleaseOnDrop,
    clock::{Moment, millis, sleep_until, timeout_at},
    lease::{Lease, Renewed, may_succeed_later, pause},
};

/// A heartbeat may spend at most 1/6 of the lease on one server. The first heartbeat is sent after a third of the
/// lease. So if two servers hang, there is still time to ask a third one.
const TRIES_PER_LEASE: u32 = 6;
/// The server starts counting the runtime before the delivery arrives, so it can end an attempt a little earlier.
const TIMEOUT_SKEW: Duration = Duration::from_secs(1);

/// How to acquire a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockOptions {
    /// Exclusive, shared or semaphore.
    pub mode: LockMode,
    /// Permits to take from a semaphore.
    pub permits: Option<u32>,
    /// Total permits of a semaphore.
    pub max_permits: Option<u32>,
    /// Length of the lease.
    pub ttl: Duration,
    /// How long to wait in the wait queue.
    pub wait: Duration,
    /// A name for the holder, shown to people.
    pub owner: Option<String>,
}

impl Default for LockOptions {
    fn default() -> Self {
        Self {
            mode: LockMode::Exclusive,
            permits: None,
            max_permits: None,
            ttl: Duration::from_secs(30),
            wait: Duration::ZERO,
            owner: None,
        }
    }
}

/// Options for [`Client::hold_with`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldOptions {
    /// How much it counts.
    pub amount: u64,
    /// The length of the lease.
    pub ttl: Duration,
    /// How long to wait in the wait queue.
    pub wait: Duration,
    /// A name that others see.
    pub owner: Option<String>,
    /// What it counts under rules with a unit.
    pub costs: Costs,
}

impl Default for HoldOptions {
    fn default() -> Self {
        Self { amount: 1, costs: Costs::new(), ttl: Duration::from_secs(30), wait: Duration::ZERO, owner: None }
    }
}

/// Locks that are held by a session of their own. Dropping the guard releases them, if the runtime is still running.
#[derive(Debug)]
pub struct LockGuard {
    client: Client,
    session: SessionId,
    grants: Vec<Grant>,
    lease: Lease,
    end: ReleaseOnDrop,
}

impl Client {
    /// Acquires one lock, and keeps it until the guard is released or dropped.
    ///
    /// # Errors
    /// `LOCK_HELD` if others still hold it after `options.wait`. For others, see [`Error`].
    pub async fn lock(&self, key_values: KeyValues, options: LockOptions) -> Result<LockGuard, Error> {
        self.lock_all(vec![key_values], options).await
    }

    /// Acquires several locks at once: all or none.
    ///
    /// # Errors
    /// As [`Client::lock`].
    pub async fn lock_all(&self, key_values: Vec<KeyValues>, options: LockOptions) -> Result<LockGuard, Error> {
        let (end, mut wait) = (Moment::now() + options.wait, options.wait);
        loop {
            match self.lock_once(key_values.clone(), LockOptions { wait, ..options.clone() }).await {
                // This program could not renew it in time, because the machine has slept, for example.
                Err(error) if error.code() == Some(ErrorCode::SessionExpired) && !wait.is_zero() => {
                    wait = end.time_left()
                }
                result => return result,
            }
        }
    }

    async fn lock_once(&self, key_values: Vec<KeyValues>, options: LockOptions) -> Result<LockGuard, Error> {
        let LockOptions { mode, permits, max_permits, ttl, wait, owner } = options;
        let spec =
            |key_values: KeyValues| LockSpec { key_values: key_values.into(), mode: Some(mode), permits, max_permits };
        let request = AcquireRequest {
            locks: Some(key_values.into_iter().map(spec).collect()),
            ttl_ms: Some(millis(ttl)),
            wait_ms: Some(millis(wait)),
            owner,
            ..AcquireRequest::default()
        };
        let mut sent = Moment::now();
        let reply = self.locks().acquire(&request).await?;
        let mut left = Duration::from_millis(reply.expires_in_ms);
        let session = reply.session;
        let end =
            ReleaseOnDrop::new(self, move |client: Self| async move { client.sessions().end(session).await.map(drop) });
        let (client, locks) = (
            self.with_attempt_timeout(ttl / TRIES_PER_LEASE),
            reply.locks.iter().map(|grant| grant.lock).collect::<Vec<Id>>(),
        );
        if locks.is_empty() {
            return Err(Error::Protocol("the reply has no lock".into()));
        }
        let heartbeat = move || renew_locks(client.clone(), session, locks.clone());
        if sent.elapsed() > left / 3 {
            // During a long wait, it is unknown when the lock was granted. A heartbeat gives a known start for the
            // lease.
            (sent, left) = first_renewal(left, &heartbeat).await?;
        }
        let lease = Lease::start(self.rounds(), sent, left, heartbeat);
        Ok(LockGuard { client: self.clone(), session, grants: reply.locks, lease, end })
    }

    /// Increments a counter until the guard is released or dropped.
    ///
    /// # Errors
    /// `LIMIT_REACHED` names every rule that refuses. For others, see [`Error`].
    pub async fn hold(
        &self,
        key_values: KeyValues,
        amount: u64,
        ttl: Duration,
        wait: Duration,
    ) -> Result<HoldGuard, Error> {
        self.hold_with(key_values, HoldOptions { amount, ttl, wait, ..HoldOptions::default() }).await
    }

    /// The same with more options.
    ///
    /// # Errors
    /// As [`Client::hold`].
    pub async fn hold_with(&self, key_values: KeyValues, options: HoldOptions) -> Result<HoldGuard, Error> {
        let (end, mut wait) = (Moment::now() + options.wait, options.wait);
        loop {
            match self.hold_once(&key_values, HoldOptions { wait, ..options.clone() }).await {
                // As in `lock_all`.
                Err(error) if error.code() == Some(ErrorCode::HoldNotFound) && !wait.is_zero() => {
                    wait = end.time_left()
                }
                result => return result,
            }
        }
    }

    async fn hold_once(&self, key_values: &KeyValues, options: HoldOptions) -> Result<HoldGuard, Error> {
        let HoldOptions { amount, ttl, wait, owner, costs } = options;
        let mut request = IncrementRequest {
            key_values: key_values.clone().into(),
            amount: Some(amount),
            costs,
            hold: Some(HoldSpec { ttl_ms: millis(ttl) }),
            wait_ms: Some(millis(wait)),
            request_id: None,
            owner,
        };
        let mut sent = Moment::now();
        let reply = match self.counters().increment(&request).await {
            // An older server does not know who has a hold.
            Err(Error::Refused(problem))
                if problem.code == ErrorCode::InvalidField && problem.facts.field.as_deref() == Some("owner") =>
            {
                request.owner = None;
                sent = Moment::now();
                self.counters().increment(&request).await?
            }
            reply => reply?,
        };
        let hold = reply.hold.ok_or_else(|| Error::Protocol("the reply has no hold".into()))?;
        let id = hold.id;
        let end =
            ReleaseOnDrop::new(self, move |client: Self| async move { client.holds().release(id).await.map(drop) });
        let mut left = Duration::from_millis(hold.expires_in_ms);
        let client = self.with_attempt_timeout(ttl / TRIES_PER_LEASE);
        let heartbeat = move || {
            let client = client.clone();
            async move { beat_hold(&client, id).await }
        };
        if sent.elapsed() > left / 3 {
            (sent, left) = first_renewal(left, &heartbeat).await?;
        }
        let lease = Lease::start(self.rounds(), sent, left, heartbeat);
        Ok(HoldGuard { client: self.clone(), id, lease, end })
    }
}

/// Renews the session once through each of its locks, because a lock can be taken away by force while its session lives
/// on. Sends all heartbeats at the same time, so that many locks take no longer than one.
async fn renew_locks(client: Client, session: SessionId, locks: Vec<Id>) -> Result<Renewed, Error> {
    // Send no token: an upgrade through `LockGuard::session` gives the lock a new one.
    let (calls, request) = (client.locks(), HeldLockRequest { session, token: None, request_id: None });
    let mut beats: FuturesUnordered<_> = locks.into_iter().map(|lock| calls.heartbeat(lock, &request)).collect();
    let mut left_ms = u64::MAX;
    while let Some(beat) = beats.try_next().await? {
        left_ms = left_ms.min(beat.expires_in_ms);
    }
    Ok(Duration::from_millis(left_ms).into())
}

async fn beat_hold(client: &Client, hold: Id) -> Result<Renewed, Error> {
    let request = HeartbeatHoldRequest { hold, ttl_ms: None, request_id: None };
    Ok(client.holds().heartbeat(&request).await?.into())
}

impl LockGuard {
    /// Fencing token of the first lock. Pass it to the resource that the lock protects.
    #[must_use]
    pub fn token(&self) -> Revision {
        self.grants.first().map_or(Revision(0), |grant| grant.token)
    }

    /// The granted locks, in the order of the request.
    #[must_use]
    pub fn grants(&self) -> &[Grant] {
        &self.grants
    }

    /// The session that holds the locks. It is a secret. If you release one of the locks with it, the guard is lost.
    #[must_use]
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// The lease, which shows until when the locks are certainly held.
    #[must_use]
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Resolves when one of the locks is lost: its lease could not be renewed in time, or it was taken away by force.
    /// The guard notices the latter within a third of the lease.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Releases all locks.
    ///
    /// # Errors
    /// `SESSION_EXPIRED` if the locks were lost before. For others, see [`Error`].
    pub async fn release(self) -> Result<(), Error> {
        self.end.disarm();
        self.client.sessions().end(self.session).await.map(drop)
    }

    /// Its locks, for [`within`](crate::within()).
    #[must_use]
    pub fn holdings(&self) -> Vec<Holding> {
        let session = self.session().0.to_u128();
        self.grants().iter().map(|grant| Holding::of_grant(grant.lock, grant.token, session)).collect()
    }
}

/// An increment that is held by this guard. Dropping the guard releases it, if the runtime is still running.
#[derive(Debug)]
pub struct HoldGuard {
    client: Client,
    id: Id,
    lease: Lease,
    end: ReleaseOnDrop,
}

impl HoldGuard {
    /// The hold's id.
    #[must_use]
    pub fn id(&self) -> Id {
        self.id
    }

    /// The lease, which shows until when the hold is certainly valid.
    #[must_use]
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Resolves when the hold is lost.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Releases the hold.
    ///
    /// # Errors
    /// `HOLD_NOT_FOUND` if the hold was lost before. For others, see [`Error`].
    pub async fn release(self) -> Result<ReleaseHoldReply, Error> {
        self.release_with_usage(Costs::new()).await
    }

    /// Releases the hold, and corrects its rate limits by what the work has really used.
    ///
    /// # Errors
    /// As [`HoldGuard::release`].
    pub async fn release_with_usage(self, used: Costs) -> Result<ReleaseHoldReply, Error> {
        self.end.disarm();
        self.client.holds().release_with_usage(self.id, used).await
    }

    /// Releases the hold with its usage, and reports that a downstream service is overloaded or down. For adaptive limits, any other
    /// release is a success.
    ///
    /// # Errors
    /// As [`HoldGuard::release`].
    pub async fn release_with_signal(self, report: SignalReport, used: Costs) -> Result<ReleaseHoldReply, Error> {
        self.end.disarm();
        self.client.holds().release_with_signal(self.id, report, used).await
    }

    /// Its hold, for [`within`](crate::within()).
    #[must_use]
    pub fn holdings(&self) -> Vec<Holding> {
        vec![Holding::Hold(self.id())]
    }
}

/// A delivered item whose lease this guard extends. If you drop the guard without `ack`, `nack` or `release`, the lease
/// ends and the attempt counts as failed, as if the process had died.
#[derive(Debug)]
pub struct DeliveryGuard {
    items: Arc<Items>,
    delivery: Delivery,
    lease: Lease,
    /// Whether this program ends the delivery itself.
    is_ending: Arc<AtomicBool>,
    report: Mutex<report::Report>,
    /// When the attempt exceeds its maximum runtime.
    timeout: Option<Moment>,
}

impl Items {
    /// Keeps extending the lease of a delivery. `sent` is the time at which the dequeue was sent, if it did not wait.
    /// After a long poll, pass `None`: the lease is then extended once, to get a known start.
    ///
    /// # Errors
    /// `STALE_LEASE` if the lease has already ended.
    pub async fn keep(&self, delivery: Delivery, sent: Option<Instant>) -> Result<DeliveryGuard, Error> {
        self.keep_since(delivery, sent.and_then(Moment::of)).await
    }

    pub(crate) async fn keep_since(&self, delivery: Delivery, sent: Option<Moment>) -> Result<DeliveryGuard, Error> {
        let delivered = Delivered { item: delivery.item, lease_token: delivery.lease_token };
        let (items, lease) = (Arc::new(self.clone()), Duration::from_millis(delivery.expires_in_ms));
        let (sent, left) = match sent {
            Some(sent) => (sent, lease),
            None => first_renewal(lease, || extend(Arc::clone(&items), delivered, lease)).await?,
        };
        Ok(DeliveryGuard::new(items, delivery, sent, left))
    }
}

async fn extend(
    items: Arc<Items>,
    Delivered { item, lease_token }: Delivered,
    lease: Duration,
) -> Result<Renewed, Error> {
    let items = Items { client: items.client.with_attempt_timeout(lease / TRIES_PER_LEASE), ..Items::clone(&items) };
    Ok(items.extend(item, &ExtendRequest { lease_token, lease_ms: None, request_id: None }).await?.into())
}

/// Renews a lease for the first time. Returns when the request was sent, and the time left.
async fn first_renewal<F: Future<Output = Result<Renewed, Error>>>(
    lease: Duration,
    renew: impl Fn() -> F,
) -> Result<(Moment, Duration), Error> {
    let end = Moment::now() + lease;
    loop {
        let sent = Moment::now();
        match renew().await {
            Ok(renewed) => return Ok((sent, renewed.left)),
            Err(error) if may_succeed_later(&error) && !end.is_over() => {
                sleep_until(Moment::now() + pause(lease)).await;
            }
            Err(error) => return Err(error),
        }
    }
}

impl DeliveryGuard {
    /// `left` is the time that its lease had at `sent`, at least.
    pub(crate) fn new(items: Arc<Items>, delivery: Delivery, sent: Moment, left: Duration) -> Self {
        let delivered = Delivered { item: delivery.item, lease_token: delivery.lease_token };
        let (length, is_ending) = (Duration::from_millis(delivery.expires_in_ms), Arc::new(AtomicBool::new(false)));
        let (extended, watched, is_expected) = (Arc::clone(&items), Arc::clone(&items), Arc::clone(&is_ending));
        let heartbeat = move || extend(Arc::clone(&extended), delivered, length);
        let hint = async move {
            if !is_expected.load(Ordering::Relaxed) {
                let hint = watched.ended(delivered).await;
                if !is_expected.load(Ordering::Relaxed) {
                    return hint;
                }
            }
            std::future::pending().await
        };
        let lease = Lease::start_watched(items.client.rounds(), sent, left, heartbeat, hint);
        // Not from `sent`, because a long poll would then shorten the attempt.
        let timeout = delivery.timeout_in_ms.map(|left_ms| Moment::now() + Duration::from_millis(left_ms));
        Self { items, delivery, lease, is_ending, report: Mutex::default(), timeout }
    }

    /// From now on, the end of the delivery is expected. A heartbeat would make it look as if the lease were lost.
    pub(crate) fn start_settling(&self) {
        self.is_ending.store(true, Ordering::Relaxed);
    }

    /// The delivered item.
    #[must_use]
    pub fn delivery(&self) -> &Delivery {
        &self.delivery
    }

    /// Whether the item becomes a dead letter if this attempt fails.
    #[must_use]
    pub fn is_last_attempt(&self) -> bool {
        self.delivery.last_attempt
    }

    /// The failure that this item handles, if it is a failure handler.
    #[must_use]
    pub fn failure(&self) -> Option<&JobFailure> {
        self.delivery.failure.as_ref()
    }

    /// Its data, if it is JSON. An item without data has `null`.
    ///
    /// # Errors
    /// If the data has another form than `T`.
    pub fn json<'a, T: serde::Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        serde_json::from_str(self.delivery.data.as_ref().map_or("null", |data| data.get()))
    }

    /// Resolves when the lease is lost. Another worker may then be working on the item, or the work was cancelled.
    /// The guard notices a cancellation within about 100 ms. It also resolves at the maximum runtime of the item.
    pub async fn lost(&self) {
        match self.timeout {
            Some(timeout) => timeout_at(timeout, self.lease.lost()).await.unwrap_or_default(),
            None => self.lease.lost().await,
        }
    }

    /// When the attempt exceeds its maximum runtime, if it has one. The server fails it then.
    #[must_use]
    pub fn timeout_at(&self) -> Option<Instant> {
        self.timeout.map(Moment::instant)
    }

    /// Whether the attempt has exceeded its maximum runtime.
    #[must_use]
    pub fn is_timed_out(&self) -> bool {
        self.timeout.is_some_and(|timeout| {
            let is_revoked = self.lease.valid_until().is_none() && !self.is_cancelled();
            timeout.is_over() || is_revoked && timeout.time_left() < TIMEOUT_SKEW
        })
    }

    /// Whether the work was cancelled. Then the item does not come back. Its limits are free when you end or drop this, at the
    /// latest.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.lease.is_cancelled()
    }

    /// The lease, which shows until when the item is certainly yours.
    #[must_use]
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Acknowledges the item: the work is done.
    ///
    /// # Errors
    /// `STALE_LEASE` if the lease was lost before. For others, see [`Error`].
    pub async fn ack(self) -> Result<(), Error> {
        if self.has_report() {
            return self.settle(self.settlement(SettleAction::Ack)).await.map(drop);
        }
        let request = LeaseRequest { lease_token: self.delivery.lease_token, request_id: None };
        self.start_settling();
        self.items.ack(self.delivery.item, &request).await.map(drop)
    }

    /// Reports that the work failed.
    ///
    /// # Errors
    /// As [`DeliveryGuard::ack`].
    pub async fn nack(self, reason: Option<String>) -> Result<NackReply, Error> {
        if self.has_report() {
            return self
                .settle(Settlement { reason, ..self.settlement(SettleAction::Nack) })
                .await
                .map(|result| report::nack_reply(&result));
        }
        let lease_token = self.delivery.lease_token;
        let request = NackRequest { lease_token, delay_ms: None, position: None, reason, request_id: None };
        self.start_settling();
        self.items.nack(self.delivery.item, &request).await
    }

    /// Returns the item to the queue without counting a failed attempt.
    ///
    /// # Errors
    /// As [`DeliveryGuard::ack`].
    pub async fn release(self) -> Result<(), Error> {
        if self.has_report() {
            return self.settle(self.settlement(SettleAction::Release)).await.map(drop);
        }
        let request = LeaseRequest { lease_token: self.delivery.lease_token, request_id: None };
        self.start_settling();
        self.items.release(self.delivery.item, &request).await.map(drop)
    }

    /// Its item, for [`within`](crate::within()). The work of [`Worker::run`](crate::Worker::run) is within it already.
    #[must_use]
    pub fn holdings(&self) -> Vec<Holding> {
        vec![Holding::Item(self.delivery().item)]
    }
}

/// The work on a cancelled item has stopped, so the next item may start.
impl Drop for DeliveryGuard {
    fn drop(&mut self) {
        if self.is_cancelled() && !self.is_ending.load(Ordering::Relaxed) {
            let (items, release) = (Arc::clone(&self.items), self.settlement(SettleAction::Release));
            self.items.client.in_background(async move {
                if !release.used.is_empty() || release.signal.is_some() {
                    return items.settle_one(release).await.map(drop);
                }
                let request = LeaseRequest { lease_token: release.lease_token, request_id: None };
                items.release(release.item, &request).await.map(drop)
            });
        }
    }
}
