//! Long polls: resolved, cancelled when the client goes away, sent away at shutdown.

use bytes::Bytes;
use http_body_util::Full;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    time::timeout,
};
use willow_api::ErrorCode;
use willow_core::limits::CALLER_RETURNS_MS;

use super::harness::{self, Harness, PATIENCE, http2_frame as frame};

const LONG_POLLS: &str = "willow_http_long_polls";
const OPEN_CONNECTIONS: &str = "willow_http_connections";

/// Sends a call and does not wait for its answer.
async fn send_only(server: &Harness, path: &str, body: &Value) -> TcpStream {
    send_on(TcpStream::connect(server.addr).await.unwrap(), path, body).await
}

async fn send_on(mut stream: TcpStream, path: &str, body: &Value) -> TcpStream {
    let body = body.to_string();
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
        body.len(),
    );
    stream.write_all(format!("{head}{body}").as_bytes()).await.unwrap();
    stream
}

fn acquire(wait_ms: u64) -> Value {
    json!({"key_values": {"a": 1}, "wait_ms": wait_ms})
}

async fn held(server: &Harness) -> (String, Value) {
    let first = server.post("/v1/locks", &acquire(0)).await.ok(200);
    let lock = first["locks"][0]["lock"].as_str().unwrap().to_owned();
    (lock, json!({"session": first["session"]}))
}

async fn leaves_the_wait_queue(server: &Harness, lock: &str) {
    let left = async {
        while server.get(&format!("/v1/locks/{lock}")).await.ok(200)["waiting"] != 0 {
            tokio::time::sleep(harness::POLL_INTERVAL).await;
        }
    };
    assert!(timeout(PATIENCE, left).await.is_ok(), "it is still in the wait queue");
}

#[tokio::test]
async fn a_waiter_gets_the_lock_when_it_is_released() {
    let server = Harness::start().await;
    let (lock, session) = held(&server).await;
    let body = acquire(60_000);
    let waiting = server.post("/v1/locks", &body);
    let release = async {
        server.metric_is(LONG_POLLS, 1).await;
        let seen = server.get(&format!("/v1/locks/{lock}")).await.ok(200);
        assert_eq!((&seen["waiting"], &seen["waiters"][0]["position"]), (&json!(1), &json!(1)));
        server.post(&format!("/v1/locks/{lock}/release"), &session).await.ok(200);
    };
    let (reply, ()) = tokio::join!(waiting, release);
    assert_eq!(reply.ok(200)["locks"][0]["lock"], lock);
}

#[tokio::test]
async fn a_wait_ends_by_the_clock_of_the_machine() {
    let server = Harness::start().await;
    let _held = held(&server).await;
    let body = acquire(5_000);
    let waiting = server.post("/v1/locks", &body);
    let pass = async {
        server.metric_is(LONG_POLLS, 1).await;
        server.clock.advance(5_000);
    };
    let (reply, ()) = tokio::join!(waiting, pass);
    reply.problem(ErrorCode::LockHeld);
}

#[tokio::test]
async fn a_client_that_disconnects_leaves_the_wait_queue() {
    let server = Harness::start().await;
    let (lock, session) = held(&server).await;
    let stream = send_only(&server, "/v1/locks", &acquire(60_000)).await;
    server.metric_is(LONG_POLLS, 1).await;
    drop(stream);
    leaves_the_wait_queue(&server, &lock).await;
    server.post(&format!("/v1/locks/{lock}/release"), &session).await.ok(200);
    server.get(&format!("/v1/locks/{lock}")).await.problem(ErrorCode::LockNotFound);
}

#[tokio::test]
async fn a_client_with_a_request_id_keeps_its_position() {
    let server = Harness::start().await;
    let (lock, session) = held(&server).await;
    let body = json!({"key_values": {"a": 1}, "wait_ms": 60_000, "request_id": "0f2c8a52-6f0e-4d0b-9a3e"});
    let stream = send_only(&server, "/v1/locks", &body).await;
    server.metric_is(LONG_POLLS, 1).await;
    drop(stream);
    server.metric_is(LONG_POLLS, 0).await;
    // The report that the caller is gone is applied before this.
    server.post("/v1/locks", &json!({"key_values": {"b": 1}})).await.ok(200);
    server.clock.advance(CALLER_RETURNS_MS);
    leaves_the_wait_queue(&server, &lock).await;
    // A connected waiter goes first after a moment.
    server.post(&format!("/v1/locks/{lock}/release"), &session).await.ok(200);
    let next = server.post("/v1/locks", &acquire(0)).await.ok(200);
    let headers = [("content-type", "application/json")];
    let back = server.send(http::Method::POST, "/v1/locks", &headers, body.to_string());
    let release = async {
        server.metric_is(LONG_POLLS, 1).await;
        let session = json!({"session": next["session"]});
        server.post(&format!("/v1/locks/{lock}/release"), &session).await.ok(200);
    };
    let (reply, ()) = tokio::join!(back, release);
    assert_eq!(reply.ok(200)["locks"][0]["lock"], lock);
}

/// HAProxy resets its connections to servers on purpose, when its client has the answer. So a reset says nothing about the caller.
#[tokio::test]
async fn failure_26_an_answer_that_was_written_stays_whatever_happens_to_the_connection() {
    let server = Harness::start().await;
    for (number, is_read) in [false, true].into_iter().enumerate() {
        let body = json!({"key_values": {"a": number}, "ttl_ms": 600_000});
        let mut stream = send_only(&server, "/v1/locks", &body).await;
        stream.readable().await.unwrap();
        if is_read {
            let mut answer = Vec::new();
            while !answer.ends_with(b"}") {
                stream.read_buf(&mut answer).await.unwrap();
            }
        }
        let open = server.metric(OPEN_CONNECTIONS).await;
        stream.set_zero_linger().unwrap();
        drop(stream);
        server.metric_is(OPEN_CONNECTIONS, open - 1).await;
        // A report that the caller is gone would be applied before this.
        let held = server.post("/v1/locks/query", &json!({})).await.ok(200);
        assert_eq!(held["items"].as_array().unwrap().len(), number + 1, "{held}");
    }
}

/// The response is larger than the socket buffers, and the client does not read it.
#[tokio::test]
async fn failure_15_an_answer_that_cannot_be_written_is_taken_back() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    for number in 0..8 {
        let item = json!({"key_values": {"a": number}, "data": "x".repeat(1_000_000)});
        server.post("/v1/queues/q/items", &item).await.ok(201);
    }
    let are_in_flight = async |expected: bool| {
        let path = "/v1/queues/q/items/query?states=in_flight";
        let is_so = async {
            while (server.post(path, &json!({})).await.ok(200)["items"] != json!([])) != expected {
                tokio::time::sleep(harness::POLL_INTERVAL).await;
            }
        };
        timeout(PATIENCE, is_so).await.is_ok()
    };
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    let stream = socket.connect(server.addr).await.unwrap();
    let stream = send_on(stream, "/v1/queues/q/dequeue", &json!({"max_items": 8, "lease_ms": 600_000})).await;
    stream.readable().await.unwrap();
    assert!(are_in_flight(true).await, "they are delivered");
    drop(stream);
    assert!(are_in_flight(false).await, "the items were not taken back");
}

/// Proxies end calls that take long. So a caller asks again and again, and keeps its position all the time.
#[tokio::test]
async fn failure_27_a_long_wait_takes_several_calls() {
    let server = Harness::start().await;
    let (lock, session) = held(&server).await;
    let headers = [("content-type", "application/json"), ("prefer", "handling=lenient, Wait=\"1\"")];
    let ask = async |wait_ms: u64, id: &str| {
        let body = json!({"key_values": {"a": 1}, "wait_ms": wait_ms, "request_id": id}).to_string();
        server.send(http::Method::POST, "/v1/locks", &headers, body).await
    };
    let (first, second) = ("the first caller in line", "the second caller in line");
    for id in [first, second] {
        ask(60_000, id).await.problem(ErrorCode::StillWaiting);
    }
    assert_eq!(server.get(&format!("/v1/locks/{lock}")).await.ok(200)["waiting"], 2, "both are in the wait queue");
    // Neither has a call open at this moment.
    server.post(&format!("/v1/locks/{lock}/release"), &session).await.ok(200);
    ask(60_000, second).await.problem(ErrorCode::StillWaiting);
    let granted = ask(60_000, first).await.ok(200);
    assert_eq!(granted["locks"][0]["lock"], lock);
    let unnamed = server.send(http::Method::POST, "/v1/locks", &headers, acquire(1).to_string());
    let (reply, ()) = tokio::join!(unnamed, async {
        server.metric_is(LONG_POLLS, 1).await;
        tokio::time::sleep(std::time::Duration::from_millis(1_100)).await;
        server.clock.advance(10);
    });
    // Without a request id, it could not come back.
    reply.problem(ErrorCode::LockHeld);
}

/// By HTTP/2, a caller can give up a call and keep the connection.
#[tokio::test]
async fn a_grant_is_taken_back_when_its_http2_stream_is_reset() {
    let server = Harness::start().await;
    let io = TokioIo::new(TcpStream::connect(server.addr).await.unwrap());
    // The answer's head comes, and nothing of its body.
    let mut client = hyper::client::conn::http2::Builder::new(TokioExecutor::new());
    let (mut sender, connection) = client.initial_stream_window_size(0).handshake(io).await.unwrap();
    let driver = tokio::spawn(connection);
    let request = http::Request::post(format!("http://localhost:{}/v1/locks", server.addr.port()))
        .header("content-type", "application/json")
        .body(Full::new(Bytes::from(acquire(0).to_string())));
    let response = timeout(PATIENCE, sender.send_request(request.unwrap())).await.unwrap().unwrap();
    assert_eq!(response.status(), 200);
    drop(response);
    let free = async {
        while server.post("/v1/locks/query", &json!({})).await.ok(200)["items"] != json!([]) {
            tokio::time::sleep(harness::POLL_INTERVAL).await;
        }
    };
    assert!(timeout(PATIENCE, free).await.is_ok(), "the lock was not taken back");
    assert!(!driver.is_finished(), "the connection goes on");
}

fn http2_post(stream: u32, path: &str, body: &Value) -> Vec<u8> {
    let text = |text: &str| [&[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
    // `:method: POST`, `:scheme: http`, `:path`, `:authority` and `content-type`, as HPACK numbers them.
    let headers =
        [&[0x83, 0x86, 0x04][..], &text(path), &[0x01], &text("localhost"), &[0x0f, 0x10], &text("application/json")];
    [frame(1, 4, stream, &headers.concat()), frame(0, 1, stream, body.to_string().as_bytes())].concat()
}

/// Reads frames up to the end of an answer.
async fn read_to_end_of(client: &mut TcpStream, answer: u32) {
    loop {
        let mut head = [0; 9];
        client.read_exact(&mut head).await.unwrap();
        let [_, high, low, kind, flags, stream @ ..] = head;
        client.read_exact(&mut vec![0; usize::from(u16::from_be_bytes([high, low]))]).await.unwrap();
        if kind <= 1 && flags & 1 == 1 && u32::from_be_bytes(stream) == answer {
            return;
        }
    }
}

/// A program that has used its answers may end its connection with a reset.
#[tokio::test]
async fn a_reset_by_http2_takes_back_nothing_that_was_read() {
    let server = Harness::start().await;
    let counter = json!({"key_values": {"a": 1}});
    // This belongs to another client.
    server.post("/v1/limiter/counters/increment", &counter).await.ok(200);
    let mut client = TcpStream::connect(server.addr).await.unwrap();
    client.set_zero_linger().unwrap();
    client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    for (stream, call) in [(1, "increment"), (3, "decrement")] {
        client.write_all(&http2_post(stream, &format!("/v1/limiter/counters/{call}"), &counter)).await.unwrap();
        timeout(PATIENCE, read_to_end_of(&mut client, stream)).await.unwrap();
    }
    let open = server.metric(OPEN_CONNECTIONS).await;
    drop(client);
    server.metric_is(OPEN_CONNECTIONS, open - 1).await;
    // A report that the caller is gone would be applied before this.
    let now = server.post("/v1/limiter/counters/increment", &counter).await.ok(200);
    assert_eq!(now["counter"]["amount"], 2);
}

#[tokio::test]
async fn a_wait_is_cancelled_by_its_request_id() {
    let server = Harness::start().await;
    let (lock, _held) = held(&server).await;
    let body = json!({"key_values": {"a": 1}, "wait_ms": 60_000, "request_id": "mine"});
    let cancel = async {
        server.metric_is(LONG_POLLS, 1).await;
        let cancelled = server.post("/v1/requests/cancel", &json!({"request_id": "mine"})).await.ok(200);
        assert_eq!(cancelled, json!({"undone": true}));
    };
    let (reply, ()) = tokio::join!(server.post("/v1/locks", &body), cancel);
    reply.problem(ErrorCode::WaitCancelled);
    assert_eq!(server.get(&format!("/v1/locks/{lock}")).await.ok(200)["waiting"], 0);
    server.post("/v1/requests/cancel", &json!({})).await.problem(ErrorCode::InvalidField);
}

#[tokio::test]
async fn consumers_and_increments_wait_too() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    let body = json!({"wait_ms": 60_000});
    let (reply, ()) = tokio::join!(server.post("/v1/queues/q/dequeue", &body), async {
        server.metric_is(LONG_POLLS, 1).await;
        server.post("/v1/queues/q/items", &json!({"key_values": {"a": 1}, "data": 7})).await.ok(201);
    });
    assert_eq!(reply.ok(200)["items"][0]["data"], 7);

    server.post("/v1/limiter/rules", &json!({"name": "r", "key_values": {"b": 1}, "limit": 1})).await.ok(201);
    let one = json!({"key_values": {"b": 1}});
    server.post("/v1/limiter/counters/increment", &one).await.ok(200);
    let body = json!({"key_values": {"b": 1}, "wait_ms": 60_000});
    let (reply, ()) = tokio::join!(server.post("/v1/limiter/counters/increment", &body), async {
        server.metric_is(LONG_POLLS, 1).await;
        server.post("/v1/limiter/counters/decrement", &one).await.ok(200);
    });
    assert_eq!(reply.ok(200)["counter"]["amount"], 1);
}

#[tokio::test]
async fn shutdown_sends_waiters_away_and_then_ends() {
    let mut server = Harness::start().await;
    let _held = held(&server).await;
    let addr = server.addr;
    let waiting = tokio::spawn(async move {
        let headers = [("content-type", "application/json")];
        harness::send(addr, http::Method::POST, "/v1/locks", &headers, acquire(60_000).to_string().into()).await
    });
    server.metric_is(LONG_POLLS, 1).await;
    let ended = server.stop();
    let problem = waiting.await.unwrap().problem(ErrorCode::ShuttingDown);
    assert!(problem.retryable);
    timeout(PATIENCE, ended).await.expect("it ends").expect("it runs").expect("in order");
    assert!(TcpStream::connect(addr).await.is_err(), "nobody listens any more");
}
