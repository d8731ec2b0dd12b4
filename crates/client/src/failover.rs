//! Tests of clients with several servers, over HTTP/1.1 and HTTP/2. The servers are fakes with a fixed behaviour.

mod partitions;
mod sharing;
mod workers;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream},
    task::JoinHandle,
    time::Instant,
};
use willow_api::{
    ErrorCode, Problem,
    item::{Delivery, DequeueRequest, SettleRequest},
    lock::AcquireRequest,
};

use crate::{Client, Error, Item, LockOptions, Options, RetryPolicy, Token, WorkEnd, Worker, retry::RetryState};

/// The attempt timeout of the clients. A busy machine does not reach it; only [`Does::TimesOut`] does.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(100);
/// The timeout of a whole call, and of its failover.
const CALL_TIMEOUT: Duration = Duration::from_secs(1000);

type Choice = dyn Fn(&str) -> Does + Send + Sync;

/// How a fake server reacts to each request.
#[derive(Clone)]
enum Does {
    /// Responds with this status and body.
    Responds(u16, String),
    /// Reads the request and closes the connection.
    HangsUp,
    /// Reads the request and never responds.
    Hangs,
    /// Hangs, and advances tokio's clock past [`ATTEMPT_TIMEOUT`].
    TimesOut,
    /// Does one after the other. The last one is for all further requests.
    InTurn(Vec<Self>),
    /// Chooses by the head and body of the request.
    Chooses(Arc<Choice>),
}

impl Does {
    /// Says that a call still waits.
    fn waits() -> Self {
        Self::Responds(202, r#"{"code": "STILL_WAITING"}"#.to_owned())
    }

    /// Logs a request, and returns what it does with it.
    fn with(&self, seen: &Mutex<Vec<String>>, request: &str) -> Self {
        let number = log(seen, request.to_owned());
        match self {
            Self::InTurn(turns) => turns[number.min(turns.len()) - 1].clone(),
            Self::Chooses(choose) => choose(request),
            always => always.clone(),
        }
    }
}

/// A fake server.
struct Fake {
    url: String,
    /// Heads and bodies of the requests received.
    seen: Arc<Mutex<Vec<String>>>,
    task: JoinHandle<()>,
}

impl Fake {
    async fn start(does: Does) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let seen = Arc::<Mutex<Vec<String>>>::default();
        let log = Arc::clone(&seen);
        let task = tokio::spawn(async move {
            let mut open = tokio::task::JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                open.spawn(serve(stream, does.clone(), Arc::clone(&log)));
            }
        });
        Self { url, seen, task }
    }

    /// A server that has stopped. Its port stays bound without a listener, so that no other test gets it.
    fn gone() -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let url = format!("http://{}", socket.local_addr().unwrap());
        let task = tokio::spawn(async move {
            let _bound = socket;
            std::future::pending().await
        });
        Self { url, seen: Arc::default(), task }
    }

    /// Waits for the first request whose path ends like this.
    async fn first_request(&self, path_end: &str) -> String {
        let has_path =
            |request: &String| request.split_whitespace().nth(1).is_some_and(|path| path.ends_with(path_end));
        loop {
            if let Some(request) = self.requests().into_iter().find(has_path) {
                return request;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    fn requests(&self) -> Vec<String> {
        self.seen.lock().clone()
    }

    /// The request ids received.
    fn ids(&self) -> Vec<String> {
        self.requests().iter().map(|request| id_of(request).to_owned()).collect()
    }
}

fn id_of(request: &str) -> &str {
    request.lines().find_map(|line| line.strip_prefix("idempotency-key: ")).unwrap_or_default()
}

impl Drop for Fake {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(mut stream: TcpStream, does: Does, seen: Arc<Mutex<Vec<String>>>) {
    // Requests of HTTP/1.1 start with other letters.
    let mut first = [0; 3];
    if stream.peek(&mut first).await.is_ok() && first == *b"PRI" {
        return serve_http2(stream, does, seen).await;
    }
    loop {
        let Some(request) = read(&mut stream).await else { return };
        match &does.with(&seen, &request) {
            Does::Responds(status, body) => {
                let head = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n", body.len());
                stream.write_all(format!("{head}{body}").as_bytes()).await.unwrap();
            }
            Does::HangsUp => return,
            Does::TimesOut => time_out().await,
            Does::Hangs | Does::InTurn(_) | Does::Chooses(_) => std::future::pending().await,
        }
    }
}

/// The clock is not left paused, because tokio would then advance it whenever the test waits for a socket.
async fn time_out() {
    tokio::time::pause();
    // The first poll advances the clock; the rest only yields.
    let _yielded = tokio::time::advance(ATTEMPT_TIMEOUT + Duration::from_secs(1)).now_or_never();
    tokio::time::resume();
    std::future::pending().await
}

/// Returns the number of requests so far.
fn log(seen: &Mutex<Vec<String>>, request: String) -> usize {
    let mut seen = seen.lock();
    seen.push(request);
    seen.len()
}

async fn serve_http2(stream: TcpStream, does: Does, seen: Arc<Mutex<Vec<String>>>) {
    let mut connection = h2::server::handshake(stream).await.unwrap();
    let mut calls = tokio::task::JoinSet::new();
    loop {
        tokio::select! {
            call = connection.accept() => match call {
                Some(Ok((request, answer))) => drop(calls.spawn(serve_call(request, answer, does.clone(), Arc::clone(&seen)))),
                _ => return,
            },
            Some(_) = calls.join_next(), if matches!(does, Does::HangsUp) => return,
        }
    }
}

async fn serve_call(
    request: http::Request<h2::RecvStream>,
    mut answer: h2::server::SendResponse<Bytes>,
    does: Does,
    seen: Arc<Mutex<Vec<String>>>,
) {
    let (head, mut stream) = request.into_parts();
    let mut text = format!("{} {}\r\n", head.method, head.uri.path());
    for (name, value) in &head.headers {
        text.push_str(&format!("{name}: {}\r\n", value.to_str().unwrap()));
    }
    text.push_str("\r\n");
    while let Some(piece) = stream.data().await {
        text.push_str(std::str::from_utf8(&piece.unwrap()).unwrap());
    }
    match &does.with(&seen, &text) {
        Does::Responds(status, body) => {
            let head = http::Response::builder().status(*status).body(()).unwrap();
            answer.send_response(head, false).unwrap().send_data(body.clone().into(), true).unwrap();
        }
        Does::HangsUp => {}
        Does::TimesOut => time_out().await,
        Does::Hangs | Does::InTurn(_) | Does::Chooses(_) => std::future::pending().await,
    }
}

/// Reads the next request, if there is one.
async fn read(stream: &mut TcpStream) -> Option<String> {
    let mut bytes = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            if body.len() >= length.map_or(0, |length| length.parse().unwrap()) {
                return Some(text);
            }
        }
        if stream.read_buf(&mut bytes).await.unwrap_or(0) == 0 {
            return None;
        }
    }
}

fn ok() -> Does {
    let session = "0190163d-8694-739b-aea5-966c26f8ad91";
    Does::Responds(200, format!("{{\"session\":\"{session}\",\"locks\":[],\"expires_in_ms\":30000}}"))
}

fn refuses(code: ErrorCode) -> Does {
    let problem = Problem::new(code, "").with(|facts| facts.retry_after_ms = Some(500));
    Does::Responds(problem.status, serde_json::to_string(&problem).unwrap())
}

/// Values of `Options::http2`.
const PROTOCOLS: [bool; 2] = [false, true];

/// Options whose timeouts a busy machine does not reach.
fn options() -> Options {
    let retry = RetryPolicy { patience: CALL_TIMEOUT, ..RetryPolicy::default() };
    let (timeout, attempt_timeout) = (CALL_TIMEOUT, ATTEMPT_TIMEOUT);
    Options { timeout, attempt_timeout, connect_timeout: attempt_timeout, retry, ..Options::default() }
}

fn client(http2: bool, servers: &[&Fake], request_ids: bool) -> Client {
    let urls: Vec<&str> = servers.iter().map(|server| server.url.as_str()).collect();
    Client::with_options(&urls.join(","), Options { http2, request_ids, ..options() }).unwrap()
}

async fn acquire(client: &Client, wait_ms: u64) -> Result<(), Error> {
    let request = AcquireRequest { wait_ms: Some(wait_ms), ..AcquireRequest::default() };
    client.locks().acquire(&request).await.map(drop)
}

#[tokio::test]
async fn if_one_server_fails_the_next_gets_the_same_request() {
    for http2 in PROTOCOLS {
        let [proxy, http2_proxy] = [502, 500].map(|status| Does::Responds(status, "<html>".to_owned()));
        for does in [
            Does::HangsUp,
            Does::TimesOut,
            proxy,
            http2_proxy,
            refuses(ErrorCode::NoLeader),
            refuses(ErrorCode::ShuttingDown),
        ] {
            let (bad, good) = (Fake::start(does).await, Fake::start(ok()).await);
            let client = client(http2, &[&bad, &good], true);
            acquire(&client, 0).await.unwrap();
            assert_eq!(bad.ids().len(), 1);
            assert_eq!(bad.ids(), good.ids(), "the same request id");
            acquire(&client, 0).await.unwrap();
            assert_eq!((bad.ids().len(), good.ids().len()), (1, 2), "the client stays with the one that answers");
        }
    }
}

#[tokio::test]
async fn stopped_servers_and_removed_nodes_are_skipped() {
    for http2 in PROTOCOLS {
        let (gone, removed) = (Fake::gone(), Fake::start(refuses(ErrorCode::NodeRemoved)).await);
        let good = Fake::start(ok()).await;
        // Calls without request ids, too, because nothing was done yet.
        acquire(&client(http2, &[&gone, &removed, &good], false), 0).await.unwrap();
        assert_eq!((removed.requests().len(), good.requests().len()), (1, 1));
    }
}

#[tokio::test]
async fn a_call_that_may_have_taken_effect_is_not_retried_without_a_request_id() {
    for http2 in PROTOCOLS {
        for does in [Does::HangsUp, Does::TimesOut, refuses(ErrorCode::OutcomeUnknown)] {
            let (bad, good) = (Fake::start(does).await, Fake::start(ok()).await);
            let client = client(http2, &[&bad, &good], false);
            assert!(acquire(&client, 0).await.is_err());
            assert_eq!(good.requests().len(), 0);
            acquire(&client, 0).await.unwrap();
            assert_eq!(bad.requests().len(), 1, "the next call does not go there again");
        }
    }
}

#[tokio::test]
async fn a_long_poll_continues_on_another_server_with_the_same_body() {
    for http2 in PROTOCOLS {
        let (bad, good) = (Fake::start(Does::HangsUp).await, Fake::start(ok()).await);
        acquire(&client(http2, &[&bad, &good], true), 60_000).await.unwrap();
        let body = |fake: &Fake| fake.requests()[0].split_once("\r\n\r\n").unwrap().1.to_owned();
        assert!(body(&good).contains("60000"));
        assert_eq!(body(&bad), body(&good), "otherwise the server would treat it as another request");
    }
}

#[tokio::test]
async fn a_long_wait_is_the_same_call_again_and_again() {
    for http2 in PROTOCOLS {
        let fake = Fake::start(Does::InTurn(vec![Does::waits(), Does::waits(), ok()])).await;
        acquire(&client(http2, &[&fake], true), 86_400_000).await.unwrap();
        let requests = fake.requests();
        assert!(requests.len() == 3 && requests.iter().all(|request| *request == requests[0]), "{requests:?}");
        assert!(requests[0].contains("prefer: wait=25\r\n") && !fake.ids()[0].is_empty(), "{requests:?}");
    }
}

/// Whatever happens in between: giving up would lose the position in the wait queue.
#[tokio::test]
async fn a_wait_goes_on_when_proxies_and_servers_fail() {
    let failures =
        [Does::HangsUp, Does::Hangs, Does::Responds(504, "<html>".to_owned()), refuses(ErrorCode::ShuttingDown)];
    for http2 in PROTOCOLS {
        for does in &failures {
            // More failures than a call survives that does not wait.
            let mut turns = vec![does.clone(); 5];
            turns.extend([Does::waits(), does.clone(), ok()]);
            let fake = Fake::start(Does::InTurn(turns)).await;
            let (short, retry) = (Duration::from_millis(20), RetryPolicy::default());
            let retry = RetryPolicy { base_delay: short, max_delay: Duration::from_secs(1), ..retry };
            // Advancing the clock would also fail the pings of the only connection, so a hang takes a short real timeout.
            let hangs = matches!(does, Does::Hangs);
            let attempt_timeout = if hangs { short } else { ATTEMPT_TIMEOUT };
            let options = Options { http2, retry, attempt_timeout, wait_part: short, ..options() };
            acquire(&Client::with_options(&fake.url, options).unwrap(), 86_400_000).await.unwrap();
            let ids = fake.ids();
            // If the last response misses the short timeout, the client sends the call once more.
            assert!(ids.len() == 8 || hangs && ids.len() > 8, "{ids:?}");
            assert!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
        }
    }
}

/// For example, because the machine has slept while the response was in flight.
#[tokio::test]
async fn what_has_ended_before_it_was_kept_is_wanted_again() {
    let id = "0190163d-8694-739b-aea5-966c26f8ad91";
    let grant = |expires_in_ms| {
        let lock = serde_json::json!({"lock": id, "token": 17, "mode": "exclusive", "depth": 1});
        let grant = serde_json::json!({"session": id, "locks": [lock], "expires_in_ms": expires_in_ms});
        Does::Responds(200, grant.to_string())
    };
    let fake = Fake::start(Does::InTurn(vec![grant(0), refuses(ErrorCode::SessionExpired), grant(60_000)])).await;
    let (key_values, wait) = ("a=1".parse().unwrap(), Duration::from_secs(60));
    let client_of_fake = client(false, &[&fake], true);
    let options = LockOptions { wait, ..LockOptions::default() };
    let lock = tokio::spawn(async move { client_of_fake.lock(key_values, options).await }).await.unwrap();
    assert!(lock.unwrap().lease().valid_until().is_some());

    let items = |expires_in_ms| {
        Does::Responds(200, serde_json::json!({"items": [delivery(expires_in_ms)], "unknown_keys": []}).to_string())
    };
    let fake = Fake::start(Does::InTurn(vec![items(0), refuses(ErrorCode::StaleLease), items(60_000)])).await;
    let item = client(false, &[&fake], true).queue("q").items().worker(DequeueRequest::default()).take().await;
    assert!(item.unwrap().unwrap().lease().valid_until().is_some());
}

/// The server could not know the call again.
#[tokio::test]
async fn a_call_without_a_request_id_waits_in_one_piece() {
    let fake = Fake::start(ok()).await;
    acquire(&client(false, &[&fake], false), 86_400_000).await.unwrap();
    assert!(!fake.requests()[0].contains("prefer"));
    let request = AcquireRequest { wait_ms: Some(1), request_id: Some("x".repeat(20)), ..AcquireRequest::default() };
    client(false, &[&fake], false).locks().acquire(&request).await.unwrap();
    assert!(fake.requests()[1].contains("prefer"));
}

fn delivery(expires_in_ms: u64) -> Delivery {
    let id = "0190163d-8694-739b-aea5-966c26f8ad91";
    let delivery = serde_json::json!({
        "item": id, "channel": id, "key_values": {"a": "1"}, "content_type": "application/json", "attempt": 1,
        "revision": 21, "lease_token": "23-9f3a1c07", "expires_in_ms": expires_in_ms, "priority": 0, "age_ms": 12
    });
    serde_json::from_value(delivery).unwrap()
}

#[tokio::test]
async fn a_dropped_settlement_gives_back_the_next_items() {
    for is_worker in [false, true] {
        let fake = Fake::start(Does::Hangs).await;
        let items = client(false, &[&fake], true).queue("q").items();
        let call = tokio::spawn(async move {
            if is_worker {
                let item = items.keep(delivery(60_000), Some(Instant::now())).await.unwrap();
                return items.worker(DequeueRequest::default()).finish(item, WorkEnd::Done).await.map(drop);
            }
            let request = SettleRequest { items: Vec::new(), next: Some(DequeueRequest::default()), request_id: None };
            items.settle(&request).await.map(drop)
        });
        let settled = fake.first_request("/settle").await;
        call.abort();
        let cancelled = fake.first_request("/v1/requests/cancel").await;
        assert!(!id_of(&settled).is_empty() && cancelled.contains(id_of(&settled)), "{cancelled}");
    }
}

#[tokio::test]
async fn a_server_that_hangs_does_not_cost_a_delivery_its_lease() {
    let (bad, good) = (
        Fake::start(Does::TimesOut).await,
        Fake::start(Does::Responds(200, "{\"expires_in_ms\": 600000}".to_owned())).await,
    );
    let options = Options { attempt_timeout: Duration::from_secs(3600), ..options() };
    let client = Client::with_options(&format!("{},{}", bad.url, good.url), options).unwrap();
    let items = client.queue("q").items();
    // A heartbeat spends a sixth of the lease on one server, which is `ATTEMPT_TIMEOUT`.
    let kept = tokio::time::timeout(ATTEMPT_TIMEOUT * 2, items.keep(delivery(600_000), None)).await;
    let item = kept.expect("it asks the other one").unwrap();
    assert!(item.lease().valid_until().is_some());
}

/// A worker whose client sends each call only once.
fn worker(fake: &Fake) -> Worker {
    let (retry, token) = (RetryPolicy { attempts: 1, ..RetryPolicy::default() }, Some(Token::Text("old".to_owned())));
    let client = Client::with_options(&fake.url, Options { retry, token, ..options() }).unwrap();
    client.queue("q").items().worker(DequeueRequest { wait_ms: Some(0), ..DequeueRequest::default() })
}

async fn done(_: Item) -> Result<WorkEnd, Error> {
    Ok(WorkEnd::Done)
}

/// Otherwise, an item that a server delivered just before it failed would wait for the end of its lease.
#[tokio::test]
async fn a_worker_retries_the_same_call_until_a_server_responds() {
    let fake = Fake::start(Does::HangsUp).await;
    let repeated = async {
        while fake.requests().len() < 2 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    worker(&fake).run(1, repeated, done).await.unwrap();
    assert_eq!(fake.ids()[0], fake.ids()[1]);
    assert!(fake.requests()[1].contains("\"wait_ms\":20000"), "or it would ask all the time");
}

#[tokio::test]
async fn the_next_take_brings_an_item_whose_delivery_was_lost() {
    let fake = Fake::start(Does::HangsUp).await;
    let mut worker = worker(&fake);
    for _ in 0..2 {
        assert!(worker.take().await.is_err());
    }
    assert_eq!(fake.ids()[0], fake.ids()[1]);
    drop(worker);
    while fake.requests().len() < 3 {
        tokio::task::yield_now().await;
    }
    assert!(fake.requests()[2].contains("/v1/requests/cancel"), "or nobody would get the item");
}

#[tokio::test]
async fn a_worker_ends_if_its_token_has_ended_for_good() {
    let fake = Fake::start(refuses(ErrorCode::Unauthenticated)).await;
    let run = worker(&fake).run(1, std::future::pending::<()>(), done);
    let error = tokio::time::timeout(Duration::from_secs(60), run).await.expect("it ends").unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::Unauthenticated));
}

#[tokio::test]
async fn a_refusal_is_not_sent_to_another_server() {
    let (first, second) = (Fake::start(refuses(ErrorCode::LockHeld)).await, Fake::start(ok()).await);
    let error = acquire(&client(false, &[&first, &second], true), 0).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::LockHeld));
    assert_eq!(second.requests().len(), 0);
}

/// An election can take a while. Calls must outlast it.
#[tokio::test(start_paused = true)]
async fn calls_are_retried_for_more_than_ten_seconds_without_a_leader() {
    let started = Instant::now();
    let policy = RetryPolicy::default();
    let mut state = RetryState { is_safe: true, servers: 1, keeps_waiting: false, is_queued: false, refusal: None };
    let outcome = crate::retry::run(&policy, &mut state, Duration::MAX, || async {
        tokio::time::sleep(Duration::from_millis(1)).await;
        let problem = Problem::new(ErrorCode::NoLeader, "").with(|facts| facts.retry_after_ms = Some(500));
        Err::<(), _>(Error::Refused(Box::new(problem)).into())
    });
    assert!(outcome.await.is_err());
    let took = started.elapsed();
    assert!(took > Duration::from_secs(10) && took < Duration::from_secs(20), "{took:?}");
}

#[tokio::test]
async fn the_time_limit_holds_for_all_tries_together() {
    // With such a backoff, the second round would start after the timeout.
    let ages = Duration::from_secs(1 << 40);
    for (does, backoff, code) in
        [(Does::TimesOut, Duration::ZERO, None), (refuses(ErrorCode::NoLeader), ages, Some(ErrorCode::NoLeader))]
    {
        let (bad, gone) = (Fake::start(does).await, Fake::gone());
        let timeout = ATTEMPT_TIMEOUT * 3;
        let retry = RetryPolicy { base_delay: backoff, max_delay: backoff, ..options().retry };
        let options = Options { timeout, retry, ..options() };
        let client = Client::with_options(&format!("{},{}", bad.url, gone.url), options).unwrap();
        let started = Instant::now();
        let error = acquire(&client, 0).await.unwrap_err();
        assert!(started.elapsed() < timeout * 2, "{:?}", started.elapsed());
        assert!(
            !matches!(error, Error::Connection(_)) && error.code() == code,
            "not the error of the stopped one: {error}"
        );
    }
}

#[test]
fn every_one_of_several_urls_is_checked() {
    assert!(Client::new("http://a:1, http://b:2,http://c:3").is_ok());
    for bad in ["", ",", "http://a:1,ftp://b:2", "http://a:1,b"] {
        assert!(Client::new(bad).is_err(), "{bad}");
    }
}

#[tokio::test]
async fn a_token_is_sent_only_over_tls_or_loopback() {
    let token = Some(Token::Text("s3cret".to_owned()));
    for http2 in PROTOCOLS {
        let fake = Fake::start(Does::Responds(200, "{\"spaces\": []}".to_owned())).await;
        let options = Options { http2, token: token.clone(), ..Options::default() };
        Client::with_options(&fake.url, options).unwrap().spaces().await.unwrap();
        assert!(fake.requests()[0].contains("authorization: Bearer s3cret"), "{:?}", fake.requests());
    }
    let refused = |url: &str| {
        let options = Options { token: token.clone(), ..Options::default() };
        Client::with_options(url, options).err().map(|error| error.to_string())
    };
    for safe in ["http://localhost:1", "http://127.0.0.1:1", "http://[::1]:1"] {
        assert_eq!(refused(safe), None, "{safe}");
    }
    for open in ["http://n1.example:1", "http://10.0.0.1:1", "http://localhost.example", "http://a.localhost,http://b"]
    {
        let error = refused(open).expect(open);
        assert!(error.contains("https://") && !error.contains("s3cret"), "{open}: {error}");
    }
}
