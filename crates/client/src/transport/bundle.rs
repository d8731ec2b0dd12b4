//! Small calls that are ready at the same moment share one `POST /v1/calls`.
//!
//! ```text
//!  one try of a call ─┬─ few others are on their way ──► it goes alone, at once
//!                     └─ else ──► it waits until one of them ends, 2 ms at most ──► all that wait go together
//!  a heartbeat ───────────────► it waits for the others of its round ───────────► they go together
//! ```
//! Repeats, time limits and cancellation are above this, so each call keeps its own.
//!
//! Only calls about the same queue, or about none, share a request. A queue can have nodes of its own, and a request is as slow as its
//! slowest call. So if these nodes are down, they must not hold up the heartbeats of locks.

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

use super::{Call, Failed, Server};
use crate::{
    Error,
    connection::Reply,
    policy::{BATCH_MAX_BYTES, BATCH_MAX_CALL_BYTES, BATCH_MAX_CALLS, BATCH_PAUSE, BATCHED},
};

/// So many requests can be on their way before further calls wait for each other.
const ON_THEIR_WAY: usize = 4;
/// How long slow requests can hold back others. Timers take up to 1 ms longer.
const HELD_BACK: Duration = Duration::from_millis(1);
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

/// The calls to one server that wait for each other.
#[derive(Debug)]
pub(super) struct Bundles {
    on_their_way: Semaphore,
    calls: Mutex<Vec<Waiting>>,
    heartbeats: Mutex<Vec<Waiting>>,
    refused: Mutex<Option<Instant>>,
    /// The size limit of a batch. It shrinks after a 413.
    max_bytes: AtomicUsize,
}

impl Default for Bundles {
    fn default() -> Self {
        let on_their_way = Semaphore::new(ON_THEIR_WAY);
        Self {
            on_their_way,
            calls: Mutex::default(),
            heartbeats: Mutex::default(),
            refused: Mutex::default(),
            max_bytes: AtomicUsize::new(BATCH_MAX_BYTES),
        }
    }
}

impl Bundles {
    fn line(&self, is_round: bool) -> &Mutex<Vec<Waiting>> {
        if is_round { &self.heartbeats } else { &self.calls }
    }

    /// Adapts to the rejection of a batch of `size` bytes, as `clients/POLICY.md` specifies.
    fn note_refusal(&self, status: u16, body: &[u8], size: usize) {
        let code = serde_json::from_slice::<Problem>(body).ok().map(|problem| problem.code);
        if status == 413 && size > BATCH_MAX_CALL_BYTES {
            self.max_bytes.fetch_min((size / 2).max(BATCH_MAX_CALL_BYTES), Ordering::Relaxed);
        } else if matches!(status, 405 | 413) || matches!(code, None | Some(ErrorCode::RouteNotFound)) {
            // An older server, or a proxy that allows only some paths.
            *self.refused.lock() = Some(Instant::now());
        }
    }
}

/// A call that waits for others.
#[derive(Debug)]
struct Waiting {
    /// Its element of `calls`.
    json: Vec<u8>,
    queue: Option<String>,
    answer: oneshot::Sender<Answer>,
}

#[derive(Debug)]
enum Answer {
    Replied(Result<Reply, Failed>),
    /// Nothing was done. The caller has to send the call itself.
    GoAlone,
}

#[derive(Deserialize)]
struct Answers<'a> {
    #[serde(borrow)]
    answers: Vec<InnerAnswer<'a>>,
}

#[derive(Deserialize)]
struct InnerAnswer<'a> {
    status: u16,
    #[serde(borrow)]
    body: Option<&'a RawValue>,
}

impl Server {
    /// Sends a call, together with others if that helps.
    pub(super) async fn send(self: &Arc<Self>, call: &Call) -> Result<Reply, Failed> {
        let bundles = &self.bundles;
        let is_round = IN_ROUND.try_with(|()| ()).is_ok();
        let is_refused = || bundles.refused.lock().is_some_and(|when| when.elapsed() < BATCH_PAUSE);
        // With HTTP/2, calls share a connection and a write anyway.
        let may_wait = (is_round || self.shared.is_none()) && may_share(call) && !is_refused();
        let permit = if may_wait && !is_round { bundles.on_their_way.try_acquire().ok() } else { None };
        if may_wait && permit.is_none() {
            match self.get_in_line(call, is_round).await {
                Ok(Answer::Replied(reply)) => return reply,
                Ok(Answer::GoAlone) => {}
                Err(_) => {
                    return Err(Error::Connection("the runtime that sent the request has shut down".into()).into());
                }
            }
        }
        self.send_alone(call).await
    }

    fn get_in_line(self: &Arc<Self>, call: &Call, is_round: bool) -> oneshot::Receiver<Answer> {
        let (answer, answered) = oneshot::channel();
        let json = inner_call(call, self.traceparent.and_then(|current| current()));
        let queue = queue_of(&call.path).map(str::to_owned);
        let is_first = {
            let mut line = self.bundles.line(is_round).lock();
            line.push(Waiting { json, queue, answer });
            line.len() == 1
        };
        if is_first {
            // It is a task of its own, so that it goes on if this caller gives up.
            tokio::spawn(Line { server: Arc::clone(self), is_round, is_taken: false }.send());
        }
        answered
    }

    /// Sends calls in one request, and answers each. It gives up when all of their callers have.
    async fn send_together(&self, mut calls: Vec<Waiting>) {
        let mut answers = Vec::new();
        if calls.len() > 1 {
            let json: Vec<&[u8]> = calls.iter().map(|call| &call.json[..]).collect();
            let body = [br#"{"calls":["#, &json.join(&b',')[..], b"]}"].concat().into();
            let (outer, count) = (Call { body, ..Call::new(Method::POST, "/v1/calls".into()) }, calls.len());
            let all_gone = async {
                for call in &mut calls {
                    call.answer.closed().await;
                }
            };
            tokio::select! {
                reply = self.send_alone(&outer) => answers = self.answers(reply, count, outer.body.len()),
                () = all_gone => {}
            }
        }
        let mut answers = answers.into_iter();
        for call in calls {
            let _gone = call.answer.send(answers.next().unwrap_or(Answer::GoAlone));
        }
    }

    /// An answer for each call. There are none if all have to go alone.
    fn answers(&self, reply: Result<Reply, Failed>, count: usize, size: usize) -> Vec<Answer> {
        let for_all = match reply {
            Ok((StatusCode::OK, body)) => match split(&body) {
                Some(answers) if answers.len() == count => return answers,
                _ => Err(Error::Protocol("the reply does not have an answer for each call".into()).into()),
            },
            Ok((status, body)) if matches!(status.as_u16(), 400 | 403 | 404 | 405 | 413) => {
                self.bundles.note_refusal(status.as_u16(), &body, size);
                return Vec::new();
            }
            failure => failure,
        };
        std::iter::repeat_n(for_all, count).map(Answer::Replied).collect()
    }
}

/// The duty to send the calls that wait. If it is dropped with its runtime, they go alone.
struct Line {
    server: Arc<Server>,
    is_round: bool,
    is_taken: bool,
}

impl Line {
    async fn send(mut self) {
        let server = Arc::clone(&self.server);
        let _permit = if self.is_round {
            wait_for_round(&server.bundles.heartbeats).await;
            None
        } else {
            timeout(HELD_BACK, server.bundles.on_their_way.acquire()).await.ok()
        };
        let max_bytes = server.bundles.max_bytes.load(Ordering::Relaxed);
        let requests = parts(self.take(), max_bytes).into_iter().map(|calls| server.send_together(calls));
        futures_util::future::join_all(requests).await;
    }

    fn take(&mut self) -> Vec<Waiting> {
        if std::mem::replace(&mut self.is_taken, true) {
            return Vec::new();
        }
        std::mem::take(&mut self.server.bundles.line(self.is_round).lock())
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        for call in self.take() {
            let _gone = call.answer.send(Answer::GoAlone);
        }
    }
}

async fn wait_for_round(line: &Mutex<Vec<Waiting>>) {
    for _ in 0..ROUND_PAUSES {
        let before = line.lock().len();
        sleep(ROUND_PAUSE).await;
        if line.lock().len() == before {
            return;
        }
    }
}

/// Divides calls into requests. Those whose callers have given up are not sent.
fn parts(mut calls: Vec<Waiting>, max_bytes: usize) -> Vec<Vec<Waiting>> {
    let (mut parts, mut part, mut bytes) = (Vec::new(), Vec::<Waiting>::new(), 0);
    calls.sort_by(|one, other| one.queue.cmp(&other.queue));
    for call in calls.into_iter().filter(|call| !call.answer.is_closed()) {
        let is_other_queue = part.last().is_some_and(|last| last.queue != call.queue);
        if is_other_queue || part.len() == BATCH_MAX_CALLS || bytes + call.json.len() > max_bytes {
            parts.push(std::mem::take(&mut part));
            bytes = 0;
        }
        bytes += call.json.len();
        part.push(call);
    }
    parts.push(part);
    parts
}

fn queue_of(path: &str) -> Option<&str> {
    path.strip_prefix("/v1/queues/")?.split('/').next()
}

/// Whether a call is small, frequent, and never waits.
fn may_share(call: &Call) -> bool {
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

fn split(reply: &Bytes) -> Option<Vec<Answer>> {
    let answer = |InnerAnswer { status, body }| {
        let body = body.map_or_else(Bytes::new, |body| reply.slice_ref(body.get().as_bytes()));
        let is_about_sharing = |problem: Problem| problem.facts.field.as_deref() == Some("calls");
        if status == 400 && serde_json::from_slice(&body).is_ok_and(is_about_sharing) {
            return Some(Answer::GoAlone);
        }
        Some(Answer::Replied(Ok((StatusCode::from_u16(status).ok()?, body))))
    };
    serde_json::from_slice::<Answers<'_>>(reply).ok()?.answers.into_iter().map(answer).collect()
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
            let (answer, caller) = oneshot::channel();
            calls.push(Waiting { json: vec![number], queue: queue_of(path).map(str::to_owned), answer });
            callers.push(caller);
        }
        let numbers = |part: Vec<Waiting>| part.iter().map(|call| call.json[0]).collect::<Vec<u8>>();
        let batches: Vec<_> = parts(calls, BATCH_MAX_BYTES).into_iter().map(numbers).collect();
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
            let bundles = Bundles::default();
            bundles.note_refusal(status, body, size);
            let is_paused = bundles.refused.lock().is_some();
            assert_eq!((bundles.max_bytes.load(Ordering::Relaxed), is_paused), expected, "{status} {size}");
        }
    }
}
