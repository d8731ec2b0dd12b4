//! Streams of events.

use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};
use tokio_util::task::AbortOnDropHandle;
use willow_api::ErrorCode;

use super::{
    harness::{Harness, PATIENCE, TOLERANT_MS},
    security::access::Guarded,
};

const LOCKS: &str = "/v1/locks/events";

/// A client that reads a stream.
struct Stream {
    body: Incoming,
    rest: String,
    /// The last id that the server has sent.
    id: String,
    _driver: AbortOnDropHandle<Result<(), hyper::Error>>,
}

impl Stream {
    async fn open(server: &Harness, path: &str, token: &str, id: &str) -> Self {
        let stream = TcpStream::connect(server.addr).await.unwrap();
        let (mut sender, driver) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
        let driver = AbortOnDropHandle::new(tokio::spawn(driver));
        let request =
            Request::get(&*super::placement::place(path)).header(header::HOST, "localhost").header("last-event-id", id);
        let request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
        let response = sender.send_request(request.body(Full::<Bytes>::default()).unwrap()).await.unwrap();
        assert_eq!(
            (response.status(), &response.headers()["content-type"]),
            (StatusCode::OK, &"text/event-stream".parse().unwrap())
        );
        Self { body: response.into_body(), rest: String::new(), id: id.to_owned(), _driver: driver }
    }

    /// The next event with data. `None` at the end.
    async fn next(&mut self) -> Option<Value> {
        loop {
            while let Some((message, rest)) = self.rest.split_once("\n\n") {
                let (message, rest) = (message.to_owned(), rest.to_owned());
                self.rest = rest;
                let field = |name: &str| message.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
                if let Some(id) = field("id:") {
                    self.id = id.to_owned();
                }
                if let Some(data) = field("data:") {
                    return Some(serde_json::from_str(data).unwrap());
                }
            }
            let frame = timeout(PATIENCE, self.body.frame()).await.expect("something in time")?.ok()?;
            self.rest += std::str::from_utf8(&frame.into_data().unwrap()).unwrap();
        }
    }

    /// What the next event is, with the key values of its resource.
    async fn what(&mut self) -> String {
        let Some(event) = self.next().await else { return "end".to_owned() };
        let key_values = event["key_values"].as_object().or_else(|| event["resource"]["key_values"].as_object());
        let values = key_values.into_iter().flatten().map(|(key, value)| format!(" {key}={value}"));
        format!("{}{}", event["event"].as_str().unwrap(), values.collect::<String>())
    }
}

async fn acquire(server: &Harness, key_values: Value) -> Value {
    server.post("/v1/locks", &json!({"key_values": key_values, "owner": "a"})).await.ok(200)
}

async fn release(server: &Harness, acquired: &Value) {
    let path = format!("/v1/locks/{}/release", acquired["locks"][0]["lock"].as_str().unwrap());
    server.post(&path, &json!({"session": acquired["session"]})).await.ok(200);
}

#[tokio::test]
async fn followers_of_an_election_hear_of_each_leader() {
    let server = Harness::start().await;
    let first = acquire(&server, json!({"election": "payments"})).await;
    acquire(&server, json!({"election": "mail"})).await;
    let path = format!("{LOCKS}?query=election%20%3D%20%22payments%22");
    let mut stream = Stream::open(&server, &path, "", "").await;
    assert_eq!(stream.what().await, "reset");
    let event = stream.next().await.unwrap();
    assert_eq!(event["resource"]["holders"][0]["token"], first["locks"][0]["token"]);
    assert_eq!((stream.what().await, stream.id.is_empty()), ("ready".to_owned(), false));

    release(&server, &first).await;
    assert_eq!(stream.what().await, "removed election=\"payments\"");
    // A heartbeat of another lock, and a change that does not match.
    acquire(&server, json!({"election": "audit"})).await;
    let second = acquire(&server, json!({"election": "payments"})).await;
    let event = stream.next().await.unwrap();
    assert_eq!(event["resource"]["holders"][0]["token"], second["locks"][0]["token"]);

    // A client that reconnects gets only the changes. The last event has no position yet, so it may come again.
    let id = stream.id.clone();
    drop(stream);
    release(&server, &second).await;
    let mut stream = Stream::open(&server, &path, "", &id).await;
    assert_eq!(stream.what().await, "removed election=\"payments\"");
    for unknown in ["1-0", "x", "99999999999999999999-1"] {
        assert_eq!(Stream::open(&server, &path, "", unknown).await.what().await, "reset", "{unknown}");
    }
}

#[tokio::test]
async fn an_item_is_followed_until_it_is_acknowledged() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    let mut stream = Stream::open(&server, "/v1/queues/q/items/events", "", "").await;
    assert_eq!((stream.what().await, stream.what().await), ("reset".to_owned(), "ready".to_owned()));
    server.post("/v1/queues/q/items", &json!({"key_values": {"n": 1}, "data": "x"})).await.ok(201);
    let event = stream.next().await.unwrap();
    assert_eq!((&event["resource"]["state"], &event["resource"]["data"]), (&json!("waiting"), &Value::Null));
    let taken = server.post("/v1/queues/q/dequeue", &json!({})).await.ok(200);
    assert_eq!(stream.next().await.unwrap()["resource"]["state"], "in_flight");
    let item = &taken["items"][0];
    let path = |action: &str| format!("/v1/queues/q/items/{}/{action}", item["item"].as_str().unwrap());
    server.post(&path("extend"), &json!({"lease_token": item["lease_token"]})).await.ok(200);
    server.post(&path("ack"), &json!({"lease_token": item["lease_token"]})).await.ok(200);
    assert_eq!(stream.what().await, "removed n=1", "a renewed lease is no event");
}

#[tokio::test]
async fn a_list_may_have_many_pages() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    let items: Vec<_> = (0..250).map(|n| json!({"key_values": {"n": n}})).collect();
    server.post("/v1/queues/q/items/batch", &json!({"items": items})).await.ok(200);
    let mut stream = Stream::open(&server, "/v1/queues/q/items/events", "", "").await;
    assert_eq!(stream.what().await, "reset");
    let mut seen = std::collections::BTreeSet::new();
    while let Some(event) = stream.next().await.filter(|event| event["event"] != "ready") {
        seen.insert(event["resource"]["key_values"]["n"].as_u64().unwrap());
    }
    assert_eq!(seen, (0..250).collect());
    server.post("/v1/queues/q/purge", &json!({})).await.ok(200);
    // The purge goes on in steps.
    while server.get("/v1/queues/q").await.ok(200)["counts"]["waiting"] != 0 {
        server.clock.advance(100);
    }
    for _ in 0..250 {
        let event = stream.next().await.unwrap();
        assert!(event["event"] == "removed" && seen.remove(&event["key_values"]["n"].as_u64().unwrap()), "{event}");
    }
}

#[tokio::test]
async fn callers_hear_only_of_what_they_may_see_and_as_long_as_they_may() {
    let guarded = Guarded::start().await;
    let (server, admin) = (&guarded.server, &guarded.admin);
    let only = json!({"allow": ["locks.read", "queues.read"], "where": "team = \"a\""});
    let token = guarded.add("ann", only).await;
    let lock = async |team: &str| {
        guarded.post(admin, "/v1/locks", json!({"key_values": {"team": team}, "ttl_ms": 60_000})).await.ok(200)
    };
    let hidden = lock("b").await;
    let mut stream = Stream::open(server, LOCKS, &token, "").await;
    assert_eq!((stream.what().await, stream.what().await), ("reset".to_owned(), "ready".to_owned()));
    let path = format!("/v1/locks/{}/release", hidden["locks"][0]["lock"].as_str().unwrap());
    guarded.post(admin, &path, json!({"session": hidden["session"]})).await.ok(200);
    lock("b").await;
    lock("a").await;
    assert_eq!(stream.what().await, "changed team=\"a\"");

    let fewer = json!({"grants": [{"allow": ["locks.read"], "where": "team = \"c\""}]});
    server.call_as(admin, Method::PATCH, "/v1/access/identities/ann", &fewer).await.ok(200);
    lock("c").await;
    assert_eq!(stream.what().await, "end");
    let mut stream = Stream::open(server, LOCKS, &token, &stream.id).await;
    assert_eq!(stream.what().await, "changed team=\"c\"", "a place is good for every query");
    let revoke = json!({"revoke_tokens": true});
    server.call_as(admin, Method::PATCH, "/v1/access/identities/ann", &revoke).await.ok(200);
    assert_eq!(stream.what().await, "end");
}

#[tokio::test]
async fn a_stream_counts_as_a_call_until_it_ends() {
    let guarded = Guarded::start().await;
    let busy = json!({"name": "busy", "grants": [{"allow": ["reader"]}], "quotas": {"calls_at_once": 1}});
    let created = guarded.post(&guarded.admin, "/v1/access/identities", busy).await.ok(201);
    let token = created["token"].as_str().unwrap();
    let mut stream = Stream::open(&guarded.server, LOCKS, token, "").await;
    assert_eq!(stream.what().await, "reset");
    guarded.post(token, "/v1/locks/query", json!({})).await.problem(ErrorCode::QuotaReached);
    drop(stream);
    let is_free = async { while guarded.post(token, "/v1/locks/query", json!({})).await.status != 200 {} };
    timeout(PATIENCE, is_free).await.unwrap();
}

#[tokio::test]
async fn a_stream_ends_with_its_time_and_with_the_server() {
    let mut server = Harness::with(|config| config.idle_timeout_ms = 200).await;
    let mut short = Stream::open(&server, &format!("{LOCKS}?timeout_ms={TOLERANT_MS}"), "", "").await;
    assert_eq!(
        (short.what().await, short.what().await, short.what().await),
        ("reset".into(), "ready".into(), "end".into())
    );
    let mut long = Stream::open(&server, LOCKS, "", "").await;
    assert_eq!((long.what().await, long.what().await), ("reset".into(), "ready".into()));
    // When the server closes a younger connection, the idle timeout has passed for the stream, too.
    let mut idle = TcpStream::connect(server.addr).await.unwrap();
    idle.write_all(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    timeout(PATIENCE, idle.read_to_end(&mut Vec::new())).await.expect("the server closes it").unwrap();
    acquire(&server, json!({"a": 1})).await;
    assert_eq!(long.what().await, "changed a=1", "a stream is not idle");
    let stopped = server.stop();
    assert_eq!(long.what().await, "end");
    timeout(PATIENCE, stopped).await.unwrap().unwrap().unwrap();
}

#[tokio::test]
async fn queries_can_use_only_what_never_changes() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    for query in ["%40state%20%3D%20%22waiting%22", "metadata.a%20%3D%201", "limit%201", "a%20%3D"] {
        let reply = server.get(&format!("/v1/queues/q/items/events?query={query}")).await;
        assert_eq!(reply.problem(ErrorCode::InvalidQuery).facts.field.as_deref(), Some("query"), "{query}");
    }
    server.get("/v1/queues/none/items/events").await.problem(ErrorCode::QueueNotFound);
}
