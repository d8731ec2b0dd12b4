//! The cycles that callers repeat in a partitioned space.

use std::{ops::Range, time::Duration};

use anyhow::Context as _;
use willow_api::{
    item::{DequeueRequest, LeaseRequest, NewItem},
    lock::{AcquireRequest, HeldLockRequest},
};
use willow_client::Client;
use willow_query::Query;

use crate::willow::{self, QUEUE};

/// A cycle fails after this many attempts.
const ATTEMPTS: usize = 20;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Workload {
    /// Acquire and release
    Locks,
    /// Dequeue with a filter on the partition key, enqueue and ack
    QueueFiltered,
    /// The same without a filter
    QueueUnfiltered,
}

impl Workload {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Locks => "locks",
            Self::QueueFiltered => "queue, filter on the key",
            Self::QueueUnfiltered => "queue, no filter",
        }
    }
}

/// Uses its tenants in turn.
pub(super) struct Caller {
    client: Client,
    workload: Workload,
    tenants: Range<usize>,
    number: usize,
    turn: usize,
}

impl Caller {
    pub(super) fn new(client: Client, workload: Workload, tenants: Range<usize>, number: usize) -> Self {
        // Callers start far from each other.
        Self { client, workload, tenants, number, turn: number * 617 }
    }

    /// Returns whether the cycle is complete.
    async fn attempt(&mut self) -> anyhow::Result<bool> {
        self.turn += 1;
        let tenant = self.tenants.start + self.turn % self.tenants.len();
        match self.workload {
            Workload::Locks => self.lock(tenant).await.map(|()| true),
            Workload::QueueFiltered => self.work(Some(format!("tenant = \"t{tenant}\"").parse()?)).await,
            Workload::QueueUnfiltered => self.work(None).await,
        }
    }

    async fn lock(&self, tenant: usize) -> anyhow::Result<()> {
        // A failed attempt may leave its lock held, so each one has another.
        let key_values = willow::key_values(&format!("tenant=t{tenant} name=c{}x{}", self.number, self.turn))?;
        let request = AcquireRequest { key_values: Some(key_values.into()), ..AcquireRequest::default() };
        let held = self.client.locks().acquire(&request).await?;
        let grant = held.locks.first().context("one lock was requested")?;
        let request = HeldLockRequest { session: held.session, token: Some(grant.token), request_id: None };
        self.client.locks().release(grant.lock, &request).await?;
        Ok(())
    }

    /// Replaces the item that it takes, so that every tenant keeps its backlog.
    async fn work(&self, query: Option<Query>) -> anyhow::Result<bool> {
        let items = self.client.queue(QUEUE).items();
        let request = DequeueRequest { query: query.map(Into::into), ..DequeueRequest::default() };
        let Some(taken) = items.dequeue(&request).await?.items.pop() else { return Ok(false) };
        let tenant = taken.key_values.get("tenant").and_then(|value| value.as_str().map(str::to_owned));
        let key_values = willow::key_values(&format!("tenant={}", tenant.context("an item has no tenant")?))?;
        items.enqueue(&NewItem::new(key_values).into_request(None)).await?;
        items.ack(taken.item, &LeaseRequest { lease_token: taken.lease_token, request_id: None }).await?;
        Ok(true)
    }
}

impl willow_load::Client for Caller {
    /// Failed attempts count towards the latency of the cycle.
    async fn cycle(&mut self) -> anyhow::Result<()> {
        for _ in 0..ATTEMPTS {
            match self.attempt().await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) if error.downcast_ref().is_some_and(willow_client::Error::retryable) => {
                    eprintln!("retrying: {error}");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                Err(error) => return Err(error),
            }
        }
        anyhow::bail!("{ATTEMPTS} attempts in a row failed or found no item")
    }
}
