//! One caller takes all the capacity it can get. The others still get some. No quota is set.

use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    task::JoinSet,
    time::timeout,
};

use super::access::Guarded;
use crate::tests::harness::{Harness, PATIENCE};

/// Starts so many calls that never end, each with `bytes` of its body. Returns the calls that hold their capacity when
/// `refused` others were refused.
async fn begin(
    guarded: &Guarded,
    (token, path): (&str, &str),
    calls: usize,
    bytes: usize,
    refused: usize,
) -> JoinSet<()> {
    let mut running = JoinSet::new();
    for _ in 0..calls {
        let mut stream = TcpStream::connect(guarded.server.addr).await.unwrap();
        let head = format!(
            "POST {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {token}\r\n\
             content-type: application/json\r\ncontent-length: {}\r\n\r\n",
            bytes + 1
        );
        running.spawn(async move {
            stream.write_all(head.as_bytes()).await.unwrap();
            // The server may refuse the call, and close the connection, before it has read everything.
            let _sent = stream.write_all(&vec![b' '; bytes]).await;
            let mut line = [0; 12];
            stream.read_exact(&mut line).await.unwrap();
            assert_eq!(&line, b"HTTP/1.1 503");
        });
    }
    for _ in 0..refused {
        timeout(PATIENCE, running.join_next()).await.expect("a call is refused").unwrap().unwrap();
    }
    running
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn one_address_does_not_get_all_connections() {
    let server = Harness::with(|config| config.max_connections = 10).await;
    let mut open = Vec::new();
    loop {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
        let mut stream = socket.connect(server.addr).await.unwrap();
        stream.write_all(b"GET /docs HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
        let mut line = [0; 12];
        stream.read_exact(&mut line).await.unwrap();
        if &line == b"HTTP/1.1 503" {
            break;
        }
        open.push(stream);
    }
    assert_eq!(open.len(), 8);
    server.post("/v1/locks", &json!({"key_values": {"a": 1}})).await.ok(200);
}

#[tokio::test]
async fn one_identity_does_not_get_all_calls_at_once() {
    let guarded = Guarded::with(|config| config.max_requests = 10).await;
    let greedy = guarded.add("greedy", json!({"allow": ["worker"]})).await;
    let other = guarded.add("other", json!({"allow": ["worker"]})).await;
    let _running = begin(&guarded, (&greedy, "/v1/sessions"), 20, 1, 12).await;
    let lock = async |token| guarded.post(token, "/v1/locks", json!({"key_values": {"a": 1}})).await.status;
    assert_eq!(lock(&greedy).await, 503);
    assert_eq!(lock(&other).await, 200);
}

#[tokio::test]
async fn one_identity_does_not_get_all_memory_for_bodies() {
    const MIB: usize = 1024 * 1024;
    let guarded = Guarded::with(|config| config.max_bodies_bytes = 16 * MIB).await;
    guarded.post(&guarded.admin, "/v1/queues", json!({"name": "q"})).await.ok(201);
    let greedy = guarded.add("greedy", json!({"allow": ["producer"]})).await;
    let other = guarded.add("other", json!({"allow": ["producer"]})).await;
    let _running = begin(&guarded, (&greedy, "/v1/queues/q/items/batch"), 20, MIB, 20 - 12).await;
    // This is less than a fiftieth, so it does not matter in which pieces it arrives.
    let item = json!({"key_values": {"a": 1}, "data": "x".repeat(MIB / 4)});
    guarded.post(&other, "/v1/queues/q/items", item).await.ok(201);
}
