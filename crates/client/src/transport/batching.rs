//! Batching: small concurrent calls share one `POST /v1/calls`.
//!
//! ```text
//!  one attempt ─┬─ few requests are in flight ──► it is sent alone, at once
//!               └─ else ──► it waits until one of them ends, at most 2 ms ──► all pending calls are one batch
//!  a heartbeat ───────────► it waits for the others of its round ───────────► they are one batch
//! ```
//! Retries, timeouts and cancellation are above this layer, so each call keeps its own.
//!
//! A batch has only calls for the same queue, or for none. A queue can have nodes of its own, and a batch is as slow as its
//! slowest call. So if these nodes are down, they must not delay the heartbeats of locks.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use http::{Method, StatusCode};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::{
    sync::{Semaphore, oneshot},
    time::{Instant, sleep, timeout},
};
use willow_api::{ErrorCode, Problem};

use super::{Call, Failed, Server, connection::Reply};
use crate::{
    Error,
    policy::{BATCH_MAX_BYTES, BATCH_MAX_CALL_BYTES, BATCH_MAX_CALLS, BATCH_PAUSE, BATCHED},
};

/// With this many requests in flight, further calls are batched.
const MAX_IN_FLIGHT: usize = 4;
/// How long slow requests can hold back others. Timers take up to 1 ms longer.
const MAX_DELAY: Duration = Duration::from_millis(1);
/// A round of heartbeats is complete if none has come for so long.
const ROUND_PAUSE: Duration = Duration::from_millis(1);
/// A round has at most so many pauses.
const ROUND_PAUSES: usize = 8;

tokio::task_local! {
    static IN_ROUND: ();
}

/// Lets the calls of a heartbeat wait a moment for those of other leases.
pub(crate) fn in_round<F: Future>(heartbeat: F) -> impl Future<Output = F::Output> {
    IN_ROUND.scope((), heartbeat)
}

/// The calls to one server that wait for a batch.
#[derive(Debug)]
pub(super) struct Batcher {
    in_flight: Semaphore,
    calls: Mutex<Vec<Pending>>,
    heartbeats: Mutex<Vec<Pending>>,
    rejected_at: Mutex<Option<Instant>>,
    /// The size limit of a batch. It shrinks after a 413.
    max_bytes: AtomicUsize,
}

impl Default for Batcher {
    fn default() -> Self {
        let in_flight = Semaphore::new(MAX_IN_FLIGHT);
        Self {
            in_flight,
            calls: Mutex::default(),
            heartbeats: Mutex::default(),
            rejected_at: Mutex::default(),
            max_bytes: AtomicUsize::new(BATCH_MAX_BYTES),
        }
    }
}

impl Batcher {
    fn pending(&self, is_round: bool) -> &Mutex<Vec<Pending>> {
        if is_round { &self.heartbeats } else { &self.calls }
    }

    /// Adapts to the rejection of a batch of `size` bytes, as `clients/POLICY.md` specifies.
    fn note_rejection(&self, status: u16, body: &[u8], size: usize) {
        let code = serde_json::from_slice::<Problem>(body).ok().map(|problem| problem.code);
        if status == 413 && size > BATCH_MAX_CALL_BYTES {
            self.max_bytes.fetch_min((size / 2).max(BATCH_MAX_CALL_BYTES), Ordering::Relaxed);
        } else if matches!(status, 405 | 413) || matches!(code, None | Some(ErrorCode::RouteNotFound)) {
            // An older server, or a proxy that allows only some paths.
            *self.rejected_at.lock() = Some(Instant::now());
        }
    }
}

/// A call that waits for a batch.
#[derive(Debug)]
struct Pending {
    /// Its element of `calls`.
    json: Vec<u8>,
    queue: Option<String>,
    sender: oneshot::Sender<Outcome>,
}

#[derive(Debug)]
enum Outcome {
    Replied(Result<Reply, Failed>),
    /// Nothing was done. The caller has to send the call itself.
    SendAlone,
}

#[derive(Deserialize)]
struct BatchReply<'a> {
    #[serde(borrow)]
    answers: Vec<CallReply<'a>>,
}

#[derive(Deserialize)]
struct CallReply<'a> {
    status: u16,
    #[serde(borrow)]
    body: Option<&'a RawValue>,
}

impl Server {
    /// Sends a call, together with others if that helps.
    pub(super) async fn send(self: &Arc<Self>, call: &Call) -> Result<Reply, Failed> {
        let batcher = &self.batcher;
        let is_round = IN_ROUND.try_with(|()| ()).is_ok();
        let is_paused = || batcher.rejected_at.lock().is_some_and(|when| when.elapsed() < BATCH_PAUSE);
        // With HTTP/2, calls share a connection and a write anyway.
        let may_wait = (is_round || self.shared.is_none()) && may_batch(call) && !is_paused();
        let permit = if may_wait && !is_round { batcher.in_flight.try_acquire().ok() } else { None };
        if may_wait && permit.is_none() {
            match self.enqueue(call, is_round).await {
                Ok(Outcome::Replied(reply)) => return reply,
                Ok(Outcome::SendAlone) => {}
                Err(_) => {
                    return Err(Error::Connection("the runtime that sent the request has shut down".into()).into());
                }
            }
        }
        self.send_alone(call).await
    }

    fn enqueue(self: &Arc<Self>, call: &Call, is_round: bool) -> oneshot::Receiver<Outcome> {
        let (sender, receiver) = oneshot::channel();
        let json = inner_call(call, self.traceparent.and_then(|current| current()));
        let queue = queue_of(&call.path).map(str::to_owned);
        let is_first = {
            let mut pending = self.batcher.pending(is_round).lock();
            pending.push(Pending { json, queue, sender });
            pending.len() == 1
        };
        if is_first {
            // It is a task of its own, so that it goes on if this caller drops its call.
            tokio::spawn(Flush { server: Arc::clone(self), is_round, is_taken: false }.send());
        }
        receiver
    }

    /// Sends one batch, and gives each call its outcome. It stops when all callers have dropped their calls.
    async fn send_batch(&self, mut calls: Vec<Pending>) {
        let mut outcomes = Vec::new();
        if calls.len() > 1 {
            let json: Vec<&[u8]> = calls.iter().map(|call| &call.json[..]).collect();
            let body = [br#"{"calls":["#, &json.join(&b',')[..], b"]}"].concat().into();
            let (outer, count) = (Call { body, ..Call::new(Method::POST, "/v1/calls".into()) }, calls.len());
            let all_dropped = async {
                for call in &mut calls {
                    call.sender.closed().await;
                }
            };
            tokio::select! {
                reply = self.send_alone(&outer) => outcomes = self.outcomes(reply, count, outer.body.len()),
                () = all_dropped => {}
            }
        }
        let mut outcomes = outcomes.into_iter();
        for call in calls {
            let _gone = call.sender.send(outcomes.next().unwrap_or(Outcome::SendAlone));
        }
    }

    /// An outcome for each call. There are none if all have to be sent alone.
    fn outcomes(&self, reply: Result<Reply, Failed>, count: usize, size: usize) -> Vec<Outcome> {
        let for_all = match reply {
            Ok((StatusCode::OK, body)) => match split(&body) {
                Some(outcomes) if outcomes.len() == count => return outcomes,
                _ => Err(Error::Protocol("the reply does not have an answer for each call".into()).into()),
            },
            Ok((status, body)) if matches!(status.as_u16(), 400 | 403 | 404 | 405 | 413) => {
                self.batcher.note_rejection(status.as_u16(), &body, size);
                return Vec::new();
            }
            failure => failure,
        };
        std::iter::repeat_n(for_all, count).map(Outcome::Replied).collect()
    }
}

/// The task that sends the pending calls. If it is dropped with its runtime, each is sent alone.
struct Flush {
    server: Arc<Server>,
    is_round: bool,
    is_taken: bool,
}

impl Flush {
    async fn send(mut self) {
        let server = Arc::clone(&self.server);
        let _permit = if self.is_round {
            wait_for_round(&server.batcher.heartbeats).await;
            None
        } else {
            timeout(MAX_DELAY, server.batcher.in_flight.acquire()).await.ok()
        };
        let max_bytes = server.batcher.max_bytes.load(Ordering::Relaxed);
        let requests = batches(self.take(), max_bytes).into_iter().map(|calls| server.send_batch(calls));
        futures_util::future::join_all(requests).await;
    }

    fn take(&mut self) -> Vec<Pending> {
        if std::mem::replace(&mut self.is_taken, true) {
            return Vec::new();
        }
        std::mem::take(&mut self.server.batcher.pending(self.is_round).lock())
    }
}

impl Drop for Flush {
    fn drop(&mut self) {
        for call in self.take() {
            let _gone = call.sender.send(Outcome::SendAlone);
        }
    }
}

async fn wait_for_round(pending: &Mutex<Vec<Pending>>) {
    for _ in 0..ROUND_PAUSES {
        let before = pending.lock().len();
        sleep(ROUND_PAUSE).await;
        if pending.lock().len() == before {
            return;
        }
    }
}

/// Divides calls into batches. Those that their callers have dropped are not sent.
fn batches(mut calls: Vec<Pending>, max_bytes: usize) -> Vec<Vec<Pending>> {
    let (mut batches, mut batch, mut bytes) = (Vec::new(), Vec::<Pending>::new(), 0);
    calls.sort_by(|one, other| one.queue.cmp(&other.queue));
    for call in calls.into_iter().filter(|call| !call.sender.is_closed()) {
        let is_other_queue = batch.last().is_some_and(|last| last.queue != call.queue);
        if is_other_queue || batch.len() == BATCH_MAX_CALLS || bytes + call.json.len() > max_bytes {
            batches.push(std::mem::take(&mut batch));
            bytes = 0;
        }
        bytes += call.json.len();
        batch.push(call);
    }
    batches.push(batch);
    batches
}

fn queue_of(path: &str) -> Option<&str> {
    path.strip_prefix("/v1/queues/")?.split('/').next()
}

/// Whether a call is small, frequent, and never waits.
fn may_batch(call: &Call) -> bool {
    // A grant without a request id is only taken back if its connection closes. An id of the user needs other headers.
    let needs_own_request = call.has_own_id || call.is_grant && call.idempotency_key.is_none();
    let is_small = (1..=BATCH_MAX_CALL_BYTES).contains(&call.body.len());
    if needs_own_request || !is_small || call.method != Method::POST || !call.wait.is_zero() {
        return false;
    }
    let mut parts = call.path.split('/').skip(2);
    let parts: [&str; 6] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    BATCHED.iter().any(|route| route.iter().zip(parts).all(|(&segment, part)| segment == "*" || segment == part))
}

/// The body is JSON already, so it is only copied.
fn inner_call(call: &Call, traceparent: Option<String>) -> Vec<u8> {
    let mut json = Vec::with_capacity(call.path.len() + call.body.len() + 80);
    json.extend_from_slice(br#"{"body":"#);
    json.extend_from_slice(&call.body);
    let mut buffer = uuid::Uuid::encode_buffer();
    let request_id = call.idempotency_key.map(|key| &*key.as_hyphenated().encode_lower(&mut buffer));
    let path = Some(call.path.as_str());
    for (name, text) in
        [(r#","path":"#, path), (r#","request_id":"#, request_id), (r#","traceparent":"#, traceparent.as_deref())]
    {
        if let Some(text) = text {
            json.extend_from_slice(name.as_bytes());
            serde_json::to_writer(&mut json, text).expect("a text can be written to memory");
        }
    }
    json.push(b'}');
    json
}

fn split(reply: &Bytes) -> Option<Vec<Outcome>> {
    let outcome = |CallReply { status, body }| {
        let body = body.map_or_else(Bytes::new, |body| reply.slice_ref(body.get().as_bytes()));
        let is_about_batching = |problem: Problem| problem.facts.field.as_deref() == Some("calls");
        if status == 400 && serde_json::from_slice(&body).is_ok_and(is_about_batching) {
            return Some(Outcome::SendAlone);
        }
        Some(Outcome::Replied(Ok((StatusCode::from_u16(status).ok()?, body))))
    };
    serde_json::from_slice::<BatchReply<'_>>(reply).ok()?.answers.into_iter().map(outcome).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_queue_has_requests_of_its_own() {
        let paths =
            ["/v1/queues/a/items", "/v1/locks", "/v1/queues/b/items", "/v1/queues/a/items/1/ack", "/v1/sessions"];
        let (mut calls, mut callers) = (Vec::new(), Vec::new());
        for (number, path) in (0..).zip(paths) {
            let (sender, caller) = oneshot::channel();
            calls.push(Pending { json: vec![number], queue: queue_of(path).map(str::to_owned), sender });
            callers.push(caller);
        }
        let numbers = |part: Vec<Pending>| part.iter().map(|call| call.json[0]).collect::<Vec<u8>>();
        let batches: Vec<_> = batches(calls, BATCH_MAX_BYTES).into_iter().map(numbers).collect();
        assert_eq!(batches, [vec![1, 4], vec![0, 3], vec![2]]);
    }

    #[test]
    fn a_rejected_batch_changes_later_ones_as_the_policy_says() {
        let forbidden = serde_json::to_vec(&Problem::new(ErrorCode::Forbidden, "")).unwrap();
        for (status, body, size, expected) in [
            (413, &b""[..], 100_000, (50_000, false)),
            (413, &b""[..], 1000, (BATCH_MAX_BYTES, true)),
            (403, &b"<html>"[..], 1000, (BATCH_MAX_BYTES, true)),
            (403, &forbidden[..], 1000, (BATCH_MAX_BYTES, false)),
        ] {
            let batcher = Batcher::default();
            batcher.note_rejection(status, body, size);
            let is_paused = batcher.rejected_at.lock().is_some();
            assert_eq!((batcher.max_bytes.load(Ordering::Relaxed), is_paused), expected, "{status} {size}");
        }
    }
}
