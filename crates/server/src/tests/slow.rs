//! Slow and idle clients lose their connection; their number is bounded. Timeouts are short here, and only
//! lower bounds of time are checked.

use std::time::Instant;

use http::Method;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use willow_api::ErrorCode;

use super::harness::{Harness, PATIENCE, TOLERANT_MS};

const SHORT_MS: u64 = 150;

/// Reads to the end of the connection.
async fn rest(stream: &mut TcpStream) -> String {
    let mut bytes = Vec::new();
    // A reset is an end, too.
    let _read = timeout(PATIENCE, stream.read_to_end(&mut bytes)).await.expect("the server ends the connection");
    String::from_utf8_lossy(&bytes).into_owned()
}

#[tokio::test]
async fn a_head_that_does_not_come_in_time() {
    let mut server = Harness::with(|config| config.header_timeout_ms = SHORT_MS).await;
    for sent in ["", "P", "GET /livez HT", "GET /livez HTTP/1.1\r\nhost: localhost\r\n", "PRI * HTTP/2.0\r\n"] {
        let start_time = Instant::now();
        let mut stream = TcpStream::connect(server.addr).await.unwrap();
        stream.write_all(sent.as_bytes()).await.unwrap();
        assert_eq!(rest(&mut stream).await, "", "{sent:?}");
        assert!(start_time.elapsed().as_millis() >= u128::from(SHORT_MS), "{sent:?}");
    }
    server.reload(|config| config.header_timeout_ms = 60_000);
    server.metric_is("willow_http_connections_timed_out_total", 5).await;
}

#[tokio::test]
async fn a_head_that_drips_in() {
    let server = Harness::with(|config| config.header_timeout_ms = SHORT_MS).await;
    let stream = TcpStream::connect(server.addr).await.unwrap();
    let (mut reader, mut writer) = stream.into_split();
    let drip = tokio::spawn(async move {
        writer.write_all(b"GET /livez HTTP/1.1\r\n").await?;
        loop {
            writer.write_all(b"x: y\r\n").await?;
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        #[expect(unreachable_code, reason = "tells the type of the error")]
        Ok::<(), std::io::Error>(())
    });
    let mut bytes = Vec::new();
    let _read = timeout(PATIENCE, reader.read_to_end(&mut bytes)).await.expect("the server ends the connection");
    assert_eq!(bytes, b"");
    drip.abort();
}

#[tokio::test]
async fn a_second_head_that_does_not_come_in_time() {
    // A part of it that came with the first request counts as idling.
    let short =
        |config: &mut crate::Config| (config.header_timeout_ms, config.idle_timeout_ms) = (TOLERANT_MS, SHORT_MS);
    let server = Harness::with(short).await;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    stream.write_all(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\nGET /livez HT").await.unwrap();
    // The server may have closed the connection already.
    let _sent = stream.write_all(b"TP/1.1\r\n").await;
    let text = rest(&mut stream).await;
    assert_eq!(text.matches("HTTP/1.1 200 OK").count(), 1, "{text}");
}

#[tokio::test]
async fn a_second_head_on_the_fast_path_has_the_header_timeout() {
    let short =
        |config: &mut crate::Config| (config.header_timeout_ms, config.idle_timeout_ms) = (TOLERANT_MS, 3_600_000);
    let mut server = Harness::with(short).await;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    let body = json!({"key_values": {"a": 1}, "ttl_ms": 60_000}).to_string();
    let head = "POST /v1/locks HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n";
    stream.write_all(format!("{head}content-length: {}\r\n\r\n{body}{head}", body.len()).as_bytes()).await.unwrap();
    let text = rest(&mut stream).await;
    assert_eq!(text.matches("HTTP/1.1 2").count(), 1, "{text}");
    server.reload(|config| config.header_timeout_ms = 60_000);
    server.metric_is("willow_http_connections_timed_out_total", 1).await;
}

#[tokio::test]
async fn a_body_that_does_not_come_in_time() {
    let server = Harness::with(|config| config.body_timeout_ms = SHORT_MS).await;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    let head =
        "POST /v1/locks HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: 100\r\n\r\n{";
    stream.write_all(head.as_bytes()).await.unwrap();
    let text = rest(&mut stream).await;
    assert!(text.starts_with("HTTP/1.1 408 "), "{text}");
    assert!(text.contains("REQUEST_TIMEOUT"), "{text}");
}

#[tokio::test]
async fn a_connection_that_idles() {
    let server = Harness::with(|config| config.idle_timeout_ms = SHORT_MS).await;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    stream.write_all(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    let text = rest(&mut stream).await;
    assert!(text.starts_with("HTTP/1.1 200 OK"), "{text}");
    assert_eq!(server.metric("willow_http_connections_timed_out_total").await, 0);
}

#[tokio::test]
async fn failure_12_a_reply_that_is_not_taken() {
    let server = Harness::with(|config| config.write_timeout_ms = SHORT_MS).await;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    // More replies of half a megabyte than the sockets' buffers hold.
    let ask = b"GET /v1/openapi.json HTTP/1.1\r\nhost: localhost\r\n\r\n".repeat(100);
    stream.write_all(&ask).await.unwrap();
    server.metric_is("willow_http_connections_timed_out_total", 1).await;
}

/// A client that asks for pages and does not read them takes memory: then other pages are refused, but all other calls work.
#[tokio::test]
async fn replies_that_are_not_taken_are_bounded() {
    let server = Harness::with(|config| config.max_replies_bytes = 1).await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    let item = json!({"key_values": {"a": 1}, "data": "x".repeat(1_000_000)});
    server.post("/v1/queues/q/items", &item).await.ok(201);
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    // More than the sockets' buffers hold.
    let ask = b"POST /v1/queues/q/items/query?data=true HTTP/1.1\r\nhost: localhost\r\n\r\n".repeat(100);
    stream.write_all(&ask).await.unwrap();
    let is_refused = async || server.post("/v1/locks/query", &json!({})).await.status == 503;
    let until = async |refused: bool| {
        // Each reply counts for a moment: only the one that is stuck does for long.
        let mut in_a_row = 0;
        while in_a_row < 20 {
            in_a_row = if is_refused().await == refused { in_a_row + 1 } else { 0 };
        }
    };
    timeout(PATIENCE, until(true)).await.expect("the memory is counted");
    server.post("/v1/locks", &json!({"key_values": {"a": 1}})).await.ok(200);
    // Workers can still finish their items, but cannot take others.
    let mut settle = json!({"items": [{"item": "11111111-1111-1111-1111-111111111111", "lease_token": "23-9f3a1c07", "action": "ack"}]});
    server.post("/v1/queues/q/settle", &settle).await.ok(200);
    settle["next"] = json!({});
    server.post("/v1/queues/q/settle", &settle).await.problem(ErrorCode::Overloaded);
    server.post("/v1/queues/q/dequeue", &json!({})).await.problem(ErrorCode::Overloaded);
    drop(stream);
    timeout(PATIENCE, until(false)).await.expect("and given back");
}

/// Kubernetes kills a server that does not answer `/livez`, however busy it is.
#[tokio::test]
async fn failure_12_more_connections_than_there_may_be() {
    let server = Harness::with(|config| config.max_connections = 2).await;
    let _open = [keep_open(&server).await, keep_open(&server).await];
    for _more_than_at_once in 0..100 {
        server.get("/livez").await.ok(200);
        server.get("/readyz").await.ok(200);
    }
    assert_eq!(server.metric("willow_http_connections_refused_total").await, 0);
    for (method, path, bytes) in [(Method::GET, "/", 0), (Method::POST, "/v1/locks", 900_000)] {
        let reply = server.send(method, path, &[], vec![b' '; bytes]).await;
        let problem = reply.problem(ErrorCode::Overloaded);
        assert!(problem.detail.contains("max_connections = 2"), "{problem}");
        assert_eq!(reply.header("connection"), "close");
    }
    assert_eq!(server.metric("willow_http_connections_refused_total").await, 2);
}

/// A connection that has its answer stays open.
async fn keep_open(server: &Harness) -> TcpStream {
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    stream.write_all(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    let mut answer = [0; 15];
    stream.read_exact(&mut answer).await.unwrap();
    assert_eq!(&answer, b"HTTP/1.1 200 OK");
    stream
}
