//! The same bytes get the same answers on the fast path and through hyper.

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

use super::harness::{Harness, PATIENCE};

const SHORT: &str = "willow_http_short_way_requests_total";
/// No row of the table, so hyper gets the connection.
const TO_HYPER: &str = "GET /nothing HTTP/1.1\r\nhost: localhost\r\n\r\n";
/// Ends the connection after its answer.
const LAST: &str = "GET /livez HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";

fn post(path: &str, body: &Value) -> String {
    let (body, json) = (body.to_string(), "content-type: application/json");
    format!("POST {path} HTTP/1.1\r\nhost: localhost\r\n{json}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// A server with a queue, a limit and a session.
struct Stage {
    server: Harness,
    session: String,
    lock: String,
}

impl Stage {
    async fn new() -> Self {
        let server = Harness::start().await;
        server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
        server.post("/v1/limiter/rules", &json!({"name": "two", "key_values": {"c": 1}, "limit": 2})).await.ok(201);
        let session = server.post("/v1/sessions", &json!({})).await.ok(201)["session"].clone();
        let held = server.post("/v1/locks", &json!({"key_values": {"l": 1}, "session": session})).await.ok(200);
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        Self { session: text(&held["session"]), lock: text(&held["locks"][0]["lock"]), server }
    }

    /// A request whose answer depends on those before it. Some are damaged.
    fn request(&self, random: &mut StdRng) -> String {
        let (session, lock, counter) = (&self.session, &self.lock, json!({"key_values": {"c": 1}}));
        let request = match random.random_range(0..12) {
            0 => post("/v1/locks", &json!({"key_values": {"l": 1}, "session": session})),
            1 | 2 => post(&format!("/v1/locks/{lock}/release"), &json!({"session": session})),
            3 | 4 => post("/v1/limiter/counters/increment", &counter),
            5 => post("/v1/spaces/default/limiter/counters/decrement", &counter),
            6 => post("/v1/limiter/counters/decrement", &counter),
            7 => post(
                "/v1/queues/q/items",
                &json!({"key_values": {"q": 1}, "data": "x".repeat(*[0, 2500, 16_000, 40_000].choose(random).unwrap())}),
            ),
            8 => post("/v1/queues/q/dequeue", &json!({"max_items": random.random_range(1..30)})),
            9 => post("/v1/limiter/counters/query", &json!({})),
            10 => post("/v1/calls", &json!({"calls": [{"path": "/v1/limiter/counters/increment", "body": counter}]})),
            _ => "GET /v1/limiter/rules/two HTTP/1.1\r\nhost: localhost\r\n\r\n".to_owned(),
        };
        let damages = [
            ("host: localhost", "host: localhost\r\nX-Request-Id: 7\r\nConnection: Keep-Alive"),
            ("host: localhost", "host: localhost\r\nidempotency-key: short"),
            ("application/json", "text/plain"),
            ("\r\n", "\n"),
            ("POST", "\r\nPOST"),
            ("{", "["),
        ];
        // These are refused before the body is read. If a part of it has not arrived yet, hyper then ends the connection.
        let in_head = [
            ("localhost", "elsewhere"),
            ("host: localhost", "host: localhost\r\norigin: http://a"),
            ("POST", "PUT"),
            (" HTTP", "?a=b HTTP"),
        ];
        let (request, (whole, damaged)) = match random.random_range(0..20) {
            0 | 1 => (request, damages.choose(random).unwrap()),
            2 => ("POST /v1/sessions HTTP/1.1\r\nhost: localhost\r\n\r\n".to_owned(), in_head.choose(random).unwrap()),
            _ => return request,
        };
        request.replacen(whole, damaged, 1)
    }

    /// Sends the requests of a seed in pieces, without waiting for answers. Returns all answers.
    async fn play(&self, first: &str, seed: u64) -> String {
        let mut random = StdRng::seed_from_u64(seed);
        let requests: String = (0..random.random_range(1..60)).map(|_| self.request(&mut random)).collect();
        let (mut reader, mut writer) = TcpStream::connect(self.server.addr).await.unwrap().into_split();
        writer.as_ref().set_nodelay(true).unwrap();
        let write = async {
            writer.write_all(first.as_bytes()).await.unwrap();
            for piece in (requests + LAST).as_bytes().chunks(*[50, 700, 1 << 20, 1 << 20].choose(&mut random).unwrap())
            {
                writer.write_all(piece).await.unwrap();
            }
        };
        let mut answers = String::new();
        let (_, read) = tokio::join!(write, timeout(PATIENCE, reader.read_to_string(&mut answers)));
        read.unwrap().unwrap();
        answers
    }
}

/// Without dates, and without what the server draws at random: ids, sessions and tokens.
fn without_chance(answers: &str) -> Vec<String> {
    let is_drawn = |text: &str| text.len() >= 10 && text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    let masked = |line: &str| line.split('"').map(|text| if is_drawn(text) { "…" } else { text }).collect();
    answers
        .split("\r\n")
        .map(|line| if line.starts_with("date: ") { format!("date {}", line.len()) } else { masked(line) })
        .collect()
}

#[tokio::test]
async fn the_same_bytes_get_the_same_answers() {
    let (short, long) = (Stage::new().await, Stage::new().await);
    let (mut answers, before) = (0, short.server.metric(SHORT).await);
    for seed in 0..40 {
        let (ours, hypers) = tokio::join!(short.play("", seed), long.play(TO_HYPER, seed));
        let hypers = &hypers[1 + hypers[1..].find("HTTP/1.1 ").unwrap()..];
        let (lines, expected) = (without_chance(&ours), without_chance(hypers));
        assert_eq!(lines.iter().zip(&expected).find(|(line, expected)| line != expected), None, "seed {seed}");
        assert_eq!(lines.len(), expected.len(), "seed {seed}");
        answers += ours.matches("HTTP/1.1 ").count() as u64;
    }
    assert_eq!(long.server.metric(SHORT).await, before);
    let on_short_way = short.server.metric(SHORT).await - before;
    assert!(on_short_way > answers / 5, "only {on_short_way} of {answers} took the fast path");
}

#[tokio::test]
async fn requests_that_come_together_share_log_entries() {
    let server = Harness::start().await;
    let before = server.faults.node.stats().applied_index;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    let increment = post("/v1/limiter/counters/increment", &json!({"key_values": {"c": 1}}));
    stream.write_all((increment.repeat(40) + LAST).as_bytes()).await.unwrap();
    let mut answers = String::new();
    timeout(PATIENCE, stream.read_to_string(&mut answers)).await.unwrap().unwrap();
    assert_eq!(answers.matches("200 OK").count(), 41);
    // One after the other, each needs an entry of its own.
    assert!(server.faults.node.stats().applied_index - before < 40);
}

#[tokio::test]
async fn nothing_passes_a_call_that_waits_and_it_holds_back_no_answer() {
    let Stage { server, session, lock } = Stage::new().await;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    let increment = post("/v1/limiter/counters/increment", &json!({"key_values": {"c": 1}}));
    let wait = post("/v1/locks", &json!({"key_values": {"l": 1}, "wait_ms": 60_000}));
    stream.write_all(format!("{increment}{wait}{increment}{LAST}").as_bytes()).await.unwrap();
    let mut first = [0; 15];
    timeout(PATIENCE, stream.read_exact(&mut first)).await.unwrap().unwrap();
    assert_eq!(&first, b"HTTP/1.1 200 OK");
    server.metric_is("willow_http_long_polls", 1).await;
    let counted =
        async || server.post("/v1/limiter/counters/query", &json!({})).await.ok(200)["items"][0]["amount"].clone();
    assert_eq!(counted().await, 1);
    server.post(&format!("/v1/locks/{lock}/release"), &json!({"session": session})).await.ok(200);
    let mut answers = String::new();
    timeout(PATIENCE, stream.read_to_string(&mut answers)).await.unwrap().unwrap();
    assert_eq!((answers.matches("200 OK").count(), counted().await), (3, json!(2)));
}

#[tokio::test]
async fn a_request_names_exactly_one_host() {
    let server = Harness::start().await;
    let (one, two) = ("host: localhost\r\n", "host: localhost\r\nhost: localhost\r\n");
    for (version, hosts, status) in [("1.1", "", 400), ("1.1", two, 400), ("1.1", one, 200), ("1.0", "", 200)] {
        // `connection: close` leaves the request to hyper.
        for connection in ["keep-alive", "close"] {
            let body = r#"{"key_values":{"a":1},"mode":"shared"}"#;
            let request = format!(
                "POST /v1/locks HTTP/{version}\r\n{hosts}connection: {connection}\r\n\
                 content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            let mut stream = TcpStream::connect(server.addr).await.unwrap();
            stream.write_all(request.as_bytes()).await.unwrap();
            let mut start = [0; 12];
            stream.read_exact(&mut start).await.unwrap();
            assert_eq!(String::from_utf8_lossy(&start), format!("HTTP/{version} {status}"), "{request}");
        }
    }
}

#[tokio::test]
async fn a_connection_returns_to_the_fast_path_after_a_large_request() {
    let Stage { server, .. } = Stage::new().await;
    let before = server.metric(SHORT).await;
    let large = |queue: &str| {
        post(&format!("/v1/queues/{queue}/items"), &json!({"key_values": {"q": 1}, "data": "x".repeat(200_000)}))
    };
    let small = post("/v1/limiter/counters/increment", &json!({"key_values": {"d": 1}}));
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    stream
        .write_all((large("q") + &small.repeat(3) + &large("missing") + &small.repeat(4) + LAST).as_bytes())
        .await
        .unwrap();
    let mut answers = String::new();
    timeout(PATIENCE, stream.read_to_string(&mut answers)).await.unwrap().unwrap();
    assert_eq!((answers.matches("HTTP/1.1 20").count(), answers.matches("HTTP/1.1 404").count()), (9, 1));
    assert_eq!(server.metric(SHORT).await - before, 7);
}

#[tokio::test]
async fn a_large_request_stops_waiting_when_its_client_is_gone() {
    let Stage { server, .. } = Stage::new().await;
    let body = format!("{:20000}", json!({"key_values": {"l": 1}, "wait_ms": 600_000}).to_string());
    let head = "POST /v1/locks HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: 20000";
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
    server.metric_is("willow_http_long_polls", 1).await;
    drop(stream);
    server.metric_is("willow_http_long_polls", 0).await;
}
