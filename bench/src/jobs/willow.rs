//! Willow in the comparison.

use std::net::SocketAddr;

use anyhow::{Context, ensure};
use willow_api::{
    item::{DequeueRequest, EnqueueBatchRequest, EnqueueResult, NewItem, RawJson},
    keys::KeyValuesInput,
    limiter::{CreateOverrideRequest, CreateRuleRequest, DecrementRequest, IncrementRequest, Limit},
    lock::{AcquireRequest, CreateSessionRequest, HeldLockRequest},
    page::QueryInput,
};
use willow_client::Client as Willow;
use willow_harness::Server;
use willow_load::Client;
use willow_model::{KeyValues, Origin};

use super::{
    REFILL,
    socket::{Connection, find, http_post, write_post},
};
use crate::willow::{QUEUE, client, client_of, key_values};

fn pattern(text: &str) -> anyhow::Result<KeyValues> {
    Ok(KeyValues::parse(Origin::Pattern, text)?)
}

/// Lock and unlock through the Rust client. Each caller has its own lock and session.
pub(crate) struct LibraryLocks {
    client: Willow,
    acquire: AcquireRequest,
    lock: willow_api::Id,
    release: HeldLockRequest,
}

impl LibraryLocks {
    pub(crate) async fn new(client: Willow, index: usize) -> anyhow::Result<Self> {
        let request = CreateSessionRequest { ttl_ms: Some(600_000), ..CreateSessionRequest::default() };
        let session = client.sessions().create(&request).await?.session;
        let request = AcquireRequest {
            key_values: Some(key_values(&format!("bench=lock client={index}"))?.into()),
            session: Some(session),
            ..AcquireRequest::default()
        };
        // The id of a lock depends only on its key values, so it stays the same in all cycles.
        let held = client.locks().acquire(&request).await?;
        let lock = held.locks.first().context("one lock was asked for")?.lock;
        let release = HeldLockRequest { session, token: None, request_id: None };
        client.locks().release(lock, &release).await?;
        Ok(Self { client, acquire: request, lock, release })
    }
}

impl Client for LibraryLocks {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        self.client.locks().acquire(&self.acquire).await?;
        self.client.locks().release(self.lock, &self.release).await?;
        Ok(())
    }
}

/// The same with prepared bytes.
pub(crate) struct Locks {
    connection: Connection,
    acquire: Vec<u8>,
    release: Vec<u8>,
}

impl Locks {
    pub(crate) async fn connect(address: SocketAddr, index: usize) -> anyhow::Result<Self> {
        let client = client_of(&format!("http://{address}"))?;
        let LibraryLocks { acquire: request, lock, release, .. } = LibraryLocks::new(client, index).await?;
        Ok(Self {
            connection: Connection::open(address).await?,
            acquire: http_post("/v1/locks", &request)?,
            release: http_post(&format!("/v1/locks/{lock}/release"), &release)?,
        })
    }
}

impl Client for Locks {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        self.connection.http(&self.acquire).await?;
        self.connection.http(&self.release).await?;
        Ok(())
    }
}

/// Enqueue, dequeue by a query, and ack. Each client has its own channel.
pub(crate) struct Queue {
    connection: Connection,
    enqueue: Vec<u8>,
    refill: Vec<u8>,
    dequeue: Vec<u8>,
    /// The body of `dequeue`.
    take: Vec<u8>,
    /// The request that completes the last item. Only its id and its lease token change.
    end: Vec<u8>,
}

impl Queue {
    pub(crate) async fn connect(server: &Server, index: usize, payload: &str) -> anyhow::Result<Self> {
        Self::of(server, index, &format!("bench=queue client={index}"), payload).await
    }

    /// The rules of [`create_rules`] are compared with its items, as with [`Counters`].
    #[cfg(feature = "peers")]
    pub(crate) async fn with_many_keys(server: &Server, index: usize, payload: &str) -> anyhow::Result<Self> {
        Self::of(server, index, &many_keys(index), payload).await
    }

    async fn of(server: &Server, index: usize, text: &str, payload: &str) -> anyhow::Result<Self> {
        let mut item = NewItem::new(key_values(text)?);
        item.data = Some(RawJson::of(&payload)?);
        let take = DequeueRequest {
            query: Some(QueryInput::from(format!("client = {index}").parse::<willow_query::Query>()?)),
            ..DequeueRequest::default()
        };
        let batch = EnqueueBatchRequest { items: vec![item.clone(); REFILL], request_id: None };
        Ok(Self {
            connection: Connection::open(server.address()).await?,
            enqueue: http_post(&format!("/v1/queues/{QUEUE}/items"), &item.into_request(None))?,
            refill: http_post(&format!("/v1/queues/{QUEUE}/items/batch"), &batch)?,
            dequeue: http_post(&format!("/v1/queues/{QUEUE}/dequeue"), &take)?,
            take: serde_json::to_vec(&take)?,
            end: Vec::new(),
        })
    }

    /// Dequeues an item, and prepares its ack. False if there is none.
    async fn take_for_ack(&mut self) -> anyhow::Result<bool> {
        let Some((item, token)) = delivered(self.connection.http(&self.dequeue).await?) else { return Ok(false) };
        let path = [b"/v1/queues/", QUEUE.as_bytes(), b"/items/", item, b"/ack"];
        write_post(&mut self.end, &path, &[br#"{"lease_token":""#, token, br#""}"#]);
        Ok(true)
    }

    /// Dequeues an item, and prepares the call that settles it. With `settles`, it sends this call for the last item.
    async fn take_for_settle(&mut self, settles: bool) -> anyhow::Result<bool> {
        let reply = self.connection.http(if settles { &self.end } else { &self.dequeue }).await?;
        let taken = if settles { after(reply, br#""status":"done""#).context("the item was done")? } else { reply };
        let Some((item, token)) = delivered(taken) else { return Ok(false) };
        let body: [&[u8]; 7] = [
            br#"{"items":[{"item":""#,
            item,
            br#"","lease_token":""#,
            token,
            br#"","action":"ack"}],"next":"#,
            &self.take,
            b"}",
        ];
        write_post(&mut self.end, &[b"/v1/queues/", QUEUE.as_bytes(), b"/settle"], &body);
        Ok(true)
    }
}

/// The id and the lease token of the first delivery in a reply.
fn delivered(reply: &[u8]) -> Option<(&[u8], &[u8])> {
    let text = |name: &[u8]| after(reply, name)?.split(|byte| *byte == b'"').next();
    text(br#""item":""#).zip(text(br#""lease_token":""#))
}

fn after<'a>(bytes: &'a [u8], part: &[u8]) -> Option<&'a [u8]> {
    Some(&bytes[find(bytes, part)? + part.len()..])
}

impl Client for Queue {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        self.connection.http(&self.enqueue).await?;
        ensure!(self.take_for_ack().await?, "the item just added is there");
        self.connection.http(&self.end).await?;
        Ok(())
    }
}

/// Completes an item and dequeues the next one, in one request or in two.
pub(crate) struct Worker {
    of: Queue,
    has_item: bool,
    is_one_call: bool,
}

impl Worker {
    pub(crate) fn new(of: Queue) -> Self {
        Self { of, has_item: false, is_one_call: true }
    }

    #[cfg(feature = "peers")]
    pub(crate) fn with_two_calls(of: Queue) -> Self {
        Self { is_one_call: false, ..Self::new(of) }
    }
}

impl Client for Worker {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        let (queue, had_item) = (&mut self.of, self.has_item);
        if !had_item {
            // A producer has its own connection. Such a large request would take the worker's connection off the server's fast
            // path.
            Connection::open(queue.connection.stream.peer_addr()?).await?.http(&queue.refill).await?;
        } else if !self.is_one_call {
            queue.connection.http(&queue.end).await?;
        }
        self.has_item =
            if self.is_one_call { queue.take_for_settle(had_item).await? } else { queue.take_for_ack().await? };
        ensure!(self.has_item || had_item, "the items just added are there");
        Ok(())
    }
}

/// Adds `rules` rules with `overrides` overrides each. Every counter of [`Counters`] must be compared with all of them,
/// and some apply to it.
pub(crate) async fn create_rules(server: &Server, rules: u32, overrides: u32) -> anyhow::Result<()> {
    let client = client(server)?;
    for rule in 0..rules {
        // Every tenth rule applies to all counters of the benchmark. The others have a different value.
        let key_values = if rule % 10 == 0 { format!("client=* r{rule}=*") } else { format!("client=* team={rule}") };
        let request = CreateRuleRequest::new(format!("rule-{rule}"), pattern(&key_values)?, Limit::At(1_000_000));
        client.rules().create(&request).await?;
        for index in 0..overrides {
            let pattern = pattern(&format!("{key_values} tier={index}"))?;
            let request = CreateOverrideRequest::new(format!("override-{index}"), pattern, Limit::At(1_000_000));
            client.overrides(&format!("rule-{rule}")).create(&request).await?;
        }
    }
    Ok(())
}

/// The keys of the ten rules that apply to all, so that one override of each matches.
fn many_keys(index: usize) -> String {
    let keys = (0..10).map(|rule| format!(" r{}=1", rule * 10)).collect::<String>();
    format!("client={index} team=7 tier={}{keys}", index % 100)
}

/// Increment and decrement. Each client has its own counter.
pub(crate) struct Counters {
    connection: Connection,
    increment: Vec<u8>,
    decrement: Vec<u8>,
}

impl Counters {
    pub(crate) async fn connect(server: &Server, index: usize) -> anyhow::Result<Self> {
        Self::of(server, &many_keys(index)).await
    }

    /// A counter with a single key, as in Redis.
    pub(crate) async fn small(server: &Server, index: usize) -> anyhow::Result<Self> {
        Self::of(server, &format!("client={index}")).await
    }

    async fn of(server: &Server, text: &str) -> anyhow::Result<Self> {
        let counter: KeyValuesInput = key_values(text)?.into();
        let increment = IncrementRequest {
            key_values: counter.clone(),
            amount: None,
            hold: None,
            wait_ms: None,
            request_id: None,
            owner: None,
            costs: Default::default(),
        };
        let decrement =
            DecrementRequest { key_values: counter, amount: None, request_id: None, costs: Default::default() };
        Ok(Self {
            connection: Connection::open(server.address()).await?,
            increment: http_post("/v1/limiter/counters/increment", &increment)?,
            decrement: http_post("/v1/limiter/counters/decrement", &decrement)?,
        })
    }
}

impl Client for Counters {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        self.connection.http(&self.increment).await?;
        self.connection.http(&self.decrement).await?;
        Ok(())
    }
}

/// Number of items in a batch.
pub(crate) const BATCH: usize = 1000;

/// Enqueues batches. Each cycle is one durable call with [`BATCH`] items on 100 channels.
pub(crate) struct Batches {
    client: Willow,
    request: EnqueueBatchRequest,
}

impl Batches {
    pub(crate) async fn connect(server: &Server, index: usize, payload: &str) -> anyhow::Result<Self> {
        let data = RawJson::of(&payload)?;
        let item = |channel: usize| {
            let mut item = NewItem::new(key_values(&format!("bench=batch client={index} channel={}", channel % 100))?);
            item.data = Some(data.clone());
            anyhow::Ok(item)
        };
        let items = (0..BATCH).map(item).collect::<anyhow::Result<_>>()?;
        Ok(Self { client: client(server)?, request: EnqueueBatchRequest { items, request_id: None } })
    }
}

impl Client for Batches {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        let reply = self.client.queue(QUEUE).items().enqueue_batch(&self.request).await?;
        ensure!(reply.results.iter().all(|result| matches!(result, EnqueueResult::Added(_))), "all were added");
        Ok(())
    }
}
