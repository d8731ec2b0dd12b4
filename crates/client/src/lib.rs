//! The Rust client of Willow.
//!
//! ```no_run
//! # async fn example() -> Result<(), willow_client::Error> {
//! use std::time::Duration;
//! use willow_client::{Client, LockOptions};
//!
//! let client = Client::new("http://127.0.0.1:7070")?;
//! let options = LockOptions { wait: Duration::from_secs(30), ..LockOptions::default() };
//! let lock = client.lock("deploy=web env=prod".parse().expect("key values"), options).await?;
//! tokio::select! {
//!     () = lock.lost() => eprintln!("the lock is lost: stop at once"),
//!     () = async { /* the work, which shows lock.token() to what it changes */ } => {}
//! }
//! lock.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! ```text
//!  Client ─ locks() sessions() rules() overrides() counters() holds() queues() queue(name)
//!     │       one method per call of the API, request and reply as in `willow-api`
//!     ├─ retry: only what the error says is retryable, with full jitter; a request id makes retries safe
//!     ├─ guards: LockGuard, HoldGuard, DeliveryGuard; heartbeat at a third of the lease, `lost()`
//!     ├─ Worker: calls your function for each item, and settles those together that end together
//!     ├─ Events: what changes, also while servers fail
//!     ├─ cancel: a call that is dropped while it waits leaves the wait queue
//!     └─ transport: a pool of HTTP/1.1 connections, or shared HTTP/2 connections; small calls share a request
//! ```
#![warn(missing_docs)]

// Compiles the programs in the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

mod backup;
mod calls;
mod cancel;
mod clock;
mod error;
mod events;
mod guard;
mod lease;
mod log_tail;
mod os;
mod pages;
mod policy;
mod restore;
mod retry;
mod signal;
mod stop_signal;
mod tls;
mod token;
mod transport;
mod watch;
mod within;
mod worker;

#[cfg(test)]
mod failover;

use std::{pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use http::Method;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::Instant;

pub use backup::{Backup, BackupGaps, BackupSpace};
pub use calls::{
    Apps, Buckets, Channels, Consumers, Counters, DeadLetters, FinishedItems, GroupResults, History, Holds,
    ItemGroupHandle, ItemGroups, Items, Jobs, LockHistory, Locks, Maps, Overrides, QueueHandle, Queues, Rules,
    Schedules, Sessions, Workers,
};
pub use error::{BackupError, Error};
pub use events::Events;
pub use guard::{DeliveryGuard, HoldGuard, HoldOptions, LockGuard, LockOptions};
pub use lease::Lease;
pub use log_tail::LogTail;
#[doc(hidden)]
pub use os::is_signal_ignored;
pub use pages::Pages;
pub use restore::BackupSource;
pub use retry::RetryPolicy;
pub use signal::{SignalReport, parse_retry_after};
pub use stop_signal::stop_signal;
pub use tls::{ClientCertificate, Pem};
/// For connections of our own programs to other servers.
#[doc(hidden)]
pub use tls::{config_with as tls_config, verifier as tls_verifier};
pub use token::Token;
pub use willow_api as api;
pub use within::{holdings, within};
pub use worker::{BatchOptions, BatchWorker, Item, WorkEnd, Worker};

use cancel::{Background, CancelOnDrop};
use retry::RetryState;
use transport::{Call, Transport, decode};

/// Settings of a client.
#[derive(Clone, Debug)]
pub struct Options {
    /// Longest time of a call, in addition to the time that it asks the server to wait.
    pub timeout: Duration,
    /// With several servers: longest time for one of them, in addition to the requested wait. After that, the client
    /// sends the call to the next server with the same request id. A server without a leader responds within 8 s, but a
    /// server that hangs never responds.
    pub attempt_timeout: Duration,
    /// The longest time that a waiting call goes without a response, in whole seconds. A longer wait consists of several calls
    /// with the same position in the wait queue, because proxies end calls that take too long.
    pub wait_part: Duration,
    /// How long a connection may take to open.
    pub connect_timeout: Duration,
    /// Most idle HTTP/1.1 connections that are kept open.
    pub idle_connections: usize,
    /// Whether calls share connections, with HTTP/2. Then calls that start together need one round trip, and thousands
    /// of waiting calls need few connections.
    ///
    /// By default, each call has an HTTP/1.1 connection of its own while it lasts. Only small calls that never wait share
    /// a request, if many are ready at once. The server treats a connection as one caller, and gives each caller the same
    /// share. So if your program works for many users, or sends large batches beside urgent calls, keep the default.
    pub http2: bool,
    /// The space that the client uses. `None` is the space `default`. `-` stands for all spaces. Then only queries of
    /// locks, rules, counters and queues work, and each result says in which space it is.
    pub space: Option<String>,
    /// When calls are retried.
    pub retry: RetryPolicy,
    /// Whether the client adds a request id to calls that change something and have none. The server then recognizes a
    /// retry, and gives the recorded response. Without a request id, such calls are not retried after a lost reply.
    pub request_ids: bool,
    /// A name of 1 to 128 visible characters. The server keeps the request ids of each name apart. Without a name, your
    /// own request ids need at least 20 bytes, such as a UUID. Clients that retry each other's requests need the same
    /// name.
    pub name: Option<String>,
    /// The CAs that may vouch for a server with an `https` URL. `None` means those of the system.
    pub ca: Option<Pem>,
    /// The certificate that the client shows to such servers.
    pub certificate: Option<ClientCertificate>,
    /// The token that the client sends with each call. It needs `https` URLs, except on loopback, because others could
    /// read it on the way.
    pub token: Option<Token>,
    /// Returns the trace to which a call belongs, as in the header `traceparent` of W3C Trace Context. Items that the call adds
    /// bring it to their consumers.
    pub traceparent: Option<fn() -> Option<String>>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(30),
            attempt_timeout: Duration::from_secs(10),
            wait_part: Duration::from_secs(25),
            connect_timeout: Duration::from_secs(5),
            idle_connections: 1024,
            http2: false,
            space: None,
            retry: RetryPolicy::default(),
            request_ids: true,
            name: None,
            ca: None,
            certificate: None,
            token: None,
            traceparent: None,
        }
    }
}

/// A client of one server, or of several servers of one cluster. Clones are cheap and share connections.
///
/// With several servers, the client uses one until that one fails: no connection, no response, or an error that another
/// server may not have (no leader, shutting down, a failed disk). Then it continues with the next server and the same
/// request id. So nothing is done twice, and a waiting call keeps its position in the wait queue. The total time of a wait does not
/// change.
///
/// In a partitioned space, a call goes straight to the leader of its partition, if that is one of these servers.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    transport: Arc<Transport>,
    options: Options,
    shared: Arc<Shared>,
}

/// What the tasks of a client have in common.
#[derive(Debug, Default)]
struct Shared {
    background: Background,
    rounds: lease::Rounds,
    watches: watch::Watches,
}

impl Client {
    /// A client of the server at `url` (`https://host:port`, or `http://host:port` without TLS), or of several servers,
    /// separated by commas. The first call opens a connection.
    ///
    /// # Errors
    /// If a URL cannot be used.
    pub fn new(url: &str) -> Result<Self, Error> {
        Self::with_options(url, Options::default())
    }

    /// As [`Client::new`], with options.
    ///
    /// # Errors
    /// If a URL or an option cannot be used.
    pub fn with_options(url: &str, options: Options) -> Result<Self, Error> {
        clock::start();
        let transport = Arc::new(Transport::new(url, &options)?);
        Ok(Self { inner: Arc::new(Inner { transport, options, shared: Arc::default() }) })
    }

    /// A client with the same servers and connections, but at most `limit` for each attempt. Heartbeats need it: they must
    /// find a working server before the lease ends.
    fn with_attempt_timeout(&self, limit: Duration) -> Self {
        let attempt_timeout = self.inner.options.attempt_timeout.min(limit);
        let options = Options { attempt_timeout, ..self.inner.options.clone() };
        let Inner { transport, shared, .. } = &*self.inner;
        let (transport, shared) = (Arc::clone(transport), Arc::clone(shared));
        Self { inner: Arc::new(Inner { transport, options, shared }) }
    }

    fn rounds(&self) -> lease::Rounds {
        self.inner.shared.rounds.clone()
    }

    /// Sends a read, which is always safe to retry.
    async fn read<T: DeserializeOwned>(&self, call: Call) -> Result<T, Error> {
        decode(&self.send(&call, true).await?)
    }

    /// Sends a change. `request_id` is the id in the body, if there is one.
    async fn change<T: DeserializeOwned>(&self, mut call: Call, request_id: Option<&str>) -> Result<T, Error> {
        let (body, cancel_on_drop) = self.send_change(&mut call, request_id).await?;
        let reply = decode(&body)?;
        cancel_on_drop.ended(None);
        Ok(reply)
    }

    /// The part of [`Client::change`] that does not depend on the reply type. If the caller cannot decode the body, it drops
    /// the guard, which cancels the grant.
    async fn send_change(&self, call: &mut Call, request_id: Option<&str>) -> Result<(Bytes, CancelOnDrop), Error> {
        let generate = request_id.is_none() && self.inner.options.request_ids;
        if generate {
            call.idempotency_key = Some(uuid::Uuid::new_v4());
        }
        call.has_own_id = request_id.is_some();
        call.keeps_waiting = call.waits_in_parts();
        let cancel_on_drop = CancelOnDrop::new(self, call.idempotency_key.filter(|_| call.is_grant));
        match self.send(call, generate || request_id.is_some()).await {
            Ok(body) => Ok((body, cancel_on_drop)),
            Err(error) => {
                cancel_on_drop.ended(Some(&error));
                Err(error)
            }
        }
    }

    /// Returns the body of the reply. The future is boxed, so that its code is compiled once, in this crate, and not
    /// again for each call in each program.
    fn send<'a>(
        &'a self,
        call: &'a Call,
        is_idempotent: bool,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, Error>> + Send + 'a>> {
        let Inner { transport, options, .. } = &*self.inner;
        let servers = transport.servers();
        // The cluster remembers a waiting call, so it can continue later, and on another server. The body must stay the same,
        // because the server recognizes the retry by it. Only the client's own time limit becomes shorter.
        let end = Instant::now() + options.timeout.saturating_add(call.wait);
        let time_left = move || end.saturating_duration_since(Instant::now());
        let waits_in_parts = call.waits_in_parts();
        let part = if waits_in_parts { call.wait.min(options.wait_part) } else { call.wait };
        let limit = move || match servers {
            1 if !waits_in_parts => time_left(),
            _ => time_left().min(options.attempt_timeout.saturating_add(part)),
        };
        Box::pin(async move {
            let (keeps_waiting, is_queued, refusal) = (call.keeps_waiting, false, None);
            let mut state = RetryState { is_safe: is_idempotent, servers, keeps_waiting, is_queued, refusal };
            // A change is safe to retry only if it has an id.
            let is_read = is_idempotent && call.idempotency_key.is_none() && !call.has_own_id;
            loop {
                let sent = retry::run(&options.retry, &mut state, time_left(), || transport.send(call, limit())).await;
                match sent {
                    Ok(Some(body)) => return Ok(body),
                    Ok(None) => state.refusal = None,
                    // A server of an older version responds only at the end.
                    Err(Error::TimedOut) if waits_in_parts && !time_left().is_zero() => {}
                    Err(error) => return Err(state.explain(error, is_read)),
                }
                state.is_queued = true;
            }
        })
    }

    /// Sends a request to any path, for calls that this client has no method for.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn call<B: Serialize, T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        body: Option<&B>,
    ) -> Result<T, Error> {
        let method = Method::from_bytes(method.as_bytes()).map_err(|error| Error::BadUrl(error.to_string()))?;
        let mut call = Call::new(method, path.to_owned());
        if let Some(body) = body {
            call = call.json(body)?;
        }
        let limit = self.inner.options.timeout;
        let body = self.inner.transport.send(&call, limit).await.map_err(|failed| failed.error)?;
        decode(&body.unwrap_or_default())
    }
}
