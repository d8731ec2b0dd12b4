//! Streams of events for callers who follow locks or items.
//!
//! ```text
//!  FindChanges ─► nothing is known after the position ─► reset, all pages of the query, ready
//!       ▲    └──► ids that have changed ─► a query for these ids ─► changed: it was found │ removed: it was not
//!       │    └──► nothing has changed for a while ─► a comment
//!       └─────────── the next position ◄─────────────────────────────────────────┘
//! ```
//! The client gets the position as the id of an event, and can continue there on any node. A stream asks for more only
//! when the client has taken the last part. So a slow client costs no memory: it may miss some changes, and then gets
//! everything anew.

use std::{
    collections::{BTreeMap, btree_map},
    convert::Infallible,
    fmt::Write as _,
    future::Future,
    sync::Arc,
    time::Duration,
};

use axum::{body::Body, response::Response};
use http::{HeaderMap, HeaderValue, header};
use serde::Serialize;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use willow_api::{Consistency, ErrorCode, Id, KeyValues, Problem, event::Event, item::Item, lock::Lock};
use willow_core::{
    Listing,
    changes::{ChangePlace, FindChanges, Followed, FoundChanges},
    limiter::Selector,
    locker::QueryLocks,
    queue::QueryItems,
};
use willow_model::{METADATA_PREFIX, fields::Fields};
use willow_query::{Query, TextError};

use crate::{
    access::Credentials,
    convert,
    reply::{Failure, HandlerResult, Streaming},
    space::InSpace,
};

/// If nothing changes for this long, the client gets a comment. It then knows that the node still hears from a majority.
const QUIET_MS: u64 = 5000;
/// The time between two parts of a stream. So a stream is cheap, however much changes.
const PAUSE: Duration = Duration::from_millis(20);
/// The most resources in one part.
const RESOURCES: usize = 100;

/// The most bytes of key values in one part. Its JSON can be several times as long, and waits in memory for a slow client.
const PART_BYTES: usize = 64 * 1024;
/// The most comparisons in the query of a stream. Each change is compared with the queries of all streams.
const COMPARISONS: usize = 16;

/// What a stream is about.
pub(crate) trait Feed: Clone + Send + Sync + 'static {
    /// As it stands in an event.
    type Resource: Serialize + Send;

    fn followed(&self) -> Followed;

    fn id(resource: &Self::Resource) -> Id;

    /// Reads a page.
    fn page(
        &self,
        space: &InSpace,
        query: Query,
    ) -> impl Future<Output = Result<Listing<Self::Resource>, Failure>> + Send;
}

/// The locks of a space.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Locks;

impl Feed for Locks {
    type Resource = Lock;

    fn followed(&self) -> Followed {
        Followed::Locks
    }

    fn id(lock: &Lock) -> Id {
        lock.id
    }

    async fn page(&self, space: &InSpace, query: Query) -> Result<Listing<Lock>, Failure> {
        Ok(space.read(QueryLocks { query }, Consistency::Linearizable).await?.map(convert::lock::lock))
    }
}

/// The live items of a queue.
#[derive(Clone, Debug)]
pub(crate) struct Items(pub(crate) Selector);

impl Feed for Items {
    type Resource = Item;

    fn followed(&self) -> Followed {
        Followed::Items(self.0.clone())
    }

    fn id(item: &Item) -> Id {
        item.id
    }

    async fn page(&self, space: &InSpace, query: Query) -> Result<Listing<Item>, Failure> {
        let read = QueryItems { queue: self.0.clone(), query, states: Vec::new(), with_data: false };
        Ok(space.read(read, Consistency::Linearizable).await?.map(convert::item::item))
    }
}

/// Reads the query of a stream. It selects resources by what never changes. So no client has to be told that a resource
/// does not match any more.
pub(crate) fn query(text: &str) -> Result<Query, Failure> {
    let refused = |detail: String| Failure::from(Problem::new(ErrorCode::InvalidQuery, detail).at("query"));
    let query: Query = text.parse().map_err(|error: TextError| refused(error.to_string()))?;
    query.check_fields(&Fields::none("streams of events")).map_err(|error| refused(error.reason))?;
    if !convert::has_only_conditions(&query) {
        return Err(refused("a stream covers everything that matches; write only conditions".to_owned()));
    }
    if query.keys().count() > COMPARISONS {
        return Err(refused(format!(
            "a stream can have at most {COMPARISONS} comparisons; use a broader query, and filter in the client"
        )));
    }
    if let Some(key) = query.keys().find(|key| key.starts_with(METADATA_PREFIX)) {
        return Err(refused(format!("{key} can change, and a stream needs keys that cannot; leave it out")));
    }
    Ok(query)
}

/// A position as text: the number of a log entry, and the source.
fn write_position(position: ChangePlace) -> String {
    format!("{}-{:016x}", position.index, position.source)
}

/// `None` if the text is not a position. The stream then starts anew, as for a position that is too old.
fn read_position(text: &str) -> Option<ChangePlace> {
    let (index, source) = text.split_once('-')?;
    Some(ChangePlace { index: index.parse().ok()?, source: u64::from_str_radix(source, 16).ok()? })
}

/// A stream for one caller.
struct Stream<F> {
    feed: F,
    space: InSpace,
    query: Query,
    credentials: Credentials,
    ends: Option<Instant>,
    position: Option<ChangePlace>,
    next: Next,
}

/// What comes next.
enum Next {
    /// A part that was read already.
    Changes(FoundChanges),
    /// The next page of all present resources. After them, the stream continues at the position.
    Page(Option<String>),
    /// The next ones of these changes.
    Changed(btree_map::IntoIter<Id, KeyValues>),
    Wait,
}

/// Responds with a stream. `timeout_ms` is the time after which it ends.
pub(crate) async fn stream<F: Feed>(
    feed: F,
    space: InSpace,
    (query, timeout_ms): (Query, Option<u64>),
    (headers, credentials): (&HeaderMap, Credentials),
) -> HandlerResult {
    let last = headers.get("last-event-id").and_then(|id| read_position(id.to_str().ok()?));
    let ends = timeout_ms.and_then(|ms| Instant::now().checked_add(Duration::from_millis(ms)));
    let mut stream = Stream { feed, space, query, credentials, ends, position: last, next: Next::Wait };
    // This finds errors before the stream starts.
    stream.next = Next::Changes(stream.find_changes(0).await?);
    let parts = futures_util::stream::unfold(Box::new(stream), |mut stream| async move {
        let threads = Arc::clone(&stream.space);
        // Dropped with the connection.
        let part = AbortOnDropHandle::new(threads.threads.long_calls().spawn(async move {
            let part = stream.part().await;
            (part, stream)
        }));
        let (part, stream) = part.await.ok()?;
        Some((Ok::<_, Infallible>(part?), stream))
    });
    let mut response = Response::new(Body::from_stream(parts));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    // Otherwise, nginx collects the events.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    response.extensions_mut().insert(Streaming);
    Ok(response)
}

impl<F: Feed> Stream<F> {
    /// The next part. `None` if the stream ends. The client then reconnects, and learns the reason if it is refused.
    async fn part(&mut self) -> Option<String> {
        let stopping = self.space.stopping.clone();
        let ends = self.ends;
        let over = async move {
            match ends {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        let part = async {
            let part = self.read_part().await?;
            self.credentials.confirm(&self.space).await?;
            Ok::<_, Failure>(part)
        };
        tokio::select! {
            biased;
            () = stopping.cancelled() => None,
            part = part => part.inspect_err(|Failure(problem)| tracing::debug!(%problem.detail, "a stream of events ends")).ok(),
            () = over => None,
        }
    }

    async fn find_changes(&self, wait_ms: u64) -> Result<FoundChanges, Failure> {
        let (followed, query, after) = (self.feed.followed(), self.query.clone(), self.position);
        self.space.read(FindChanges { followed, query, after, wait_ms }, Consistency::Linearizable).await
    }

    async fn read_part(&mut self) -> Result<String, Failure> {
        let found = match std::mem::replace(&mut self.next, Next::Wait) {
            Next::Page(token) => return self.page(token).await,
            Next::Changed(rest) => return self.changed(rest).await,
            Next::Changes(found) => found,
            Next::Wait => {
                tokio::time::sleep(PAUSE).await;
                self.find_changes(QUIET_MS).await?
            }
        };
        self.position = Some(found.next);
        match found.changed {
            None => {
                self.next = Next::Page(None);
                // The empty id makes the client forget the last one. If it has to reconnect now, it needs everything
                // anew.
                Ok(format!("id:\n{}", event(&Event::<F::Resource>::Reset)?))
            }
            Some(changed) if changed.is_empty() => Ok(format!(":\n{}", self.position_line())),
            Some(changed) => self.changed(changed.into_iter()).await,
        }
    }

    /// A message without data. The client takes note of the position, and shows no event.
    fn position_line(&self) -> String {
        self.position.map(|position| format!("id: {}\n\n", write_position(position))).unwrap_or_default()
    }

    async fn page(&mut self, page_token: Option<String>) -> Result<String, Failure> {
        let query = Query { page_token, limit: RESOURCES as u32, ..self.query.clone() };
        let Listing { items, next_page_token, .. } = self.feed.page(&self.space, query).await?;
        let mut part = String::new();
        for resource in items {
            part += &event(&Event::Changed { resource })?;
        }
        match next_page_token {
            Some(token) => self.next = Next::Page(Some(token)),
            None => {
                let position = self.position.map(write_position).unwrap_or_default();
                let _ = write!(part, "id: {position}\n{}", event(&Event::<F::Resource>::Ready)?);
            }
        }
        Ok(part)
    }

    async fn changed(&mut self, mut changed: btree_map::IntoIter<Id, KeyValues>) -> Result<String, Failure> {
        let (mut some, mut bytes) = (BTreeMap::new(), 0);
        while some.len() < RESOURCES && bytes < PART_BYTES {
            let Some((id, key_values)) = changed.next() else { break };
            bytes += key_values.as_bytes().len();
            some.insert(id, key_values);
        }
        let mut query =
            Query { ids: Some(some.keys().copied().collect()), limit: RESOURCES as u32, ..Query::default() };
        let mut part = String::new();
        loop {
            let Listing { items, next_page_token, .. } = self.feed.page(&self.space, query.clone()).await?;
            for resource in items {
                some.remove(&F::id(&resource));
                part += &event(&Event::Changed { resource })?;
            }
            if next_page_token.is_none() {
                break;
            }
            query.page_token = next_page_token;
        }
        for (id, key_values) in some {
            part += &event(&Event::<F::Resource>::Removed { id, key_values })?;
        }
        if changed.len() == 0 {
            part += &self.position_line();
        } else {
            self.next = Next::Changed(changed);
        }
        Ok(part)
    }
}

/// The event in the format of server-sent events. JSON has no line breaks outside of strings, and escapes them inside.
fn event(event: &impl Serialize) -> Result<String, Failure> {
    let json = serde_json::to_string(event).map_err(|error| Failure::unexpected(&error))?;
    Ok(format!("data: {json}\n\n"))
}
