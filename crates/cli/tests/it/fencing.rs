//! A restored server and the one that it replaces, as real processes.

use std::{
    net::SocketAddr,
    process::Command,
    time::{Duration, Instant},
};

use willow_api::{ErrorCode, lock::AcquireRequest};
use willow_client::{Client, Error, Options};
use willow_harness::{Connection, Server, private_address};
use willow_model::{KeyValues, Origin};

use crate::support;

const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");
const PATIENCE: Duration = Duration::from_secs(120);

/// Starts a cluster of one node, and waits until it serves.
fn start(peer: SocketAddr, more: &[&str]) -> Server {
    let server = Server::start_willow(PROGRAM, |dir, address| {
        let (data, listen, peer) = (dir.join("data").display().to_string(), address.to_string(), peer.to_string());
        let all = ["server", "--data-dir", &data, "--listen", &listen, "--peer-listen", &peer, "--peer-insecure"];
        Ok(all.iter().chain(more).map(|&argument| argument.to_owned()).collect())
    });
    let server = server.expect("it starts");
    wait_for(&server, "/readyz", r#""ready""#);
    server
}

/// Waits until the response contains the text.
fn wait_for(server: &Server, path: &str, text: &str) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let mut body = Vec::new();
        let called =
            Connection::open(server.address(), PATIENCE).and_then(|mut it| it.call("GET", path, b"", &mut body));
        if called.is_ok() && String::from_utf8_lossy(&body).contains(text) {
            return;
        }
        assert!(Instant::now() < deadline, "{path} lacks {text}:\n{}", server.log());
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn data_dir(server: &Server) -> String {
    server.dir().join("data").display().to_string()
}

fn restart_with(server: &mut Server, option: &str, value: String) {
    server.arguments().extend([option.to_owned(), value]);
    server.restart().expect("it starts again");
}

async fn acquire(client: &Client, key: &str) -> Result<(), ErrorCode> {
    let key_values = Some(KeyValues::parse(Origin::User, key).expect("well-formed").into());
    let request = AcquireRequest { key_values, ttl_ms: Some(3_600_000), ..AcquireRequest::default() };
    match client.locks().acquire(&request).await {
        Ok(_) => Ok(()),
        Err(Error::Refused(problem)) => Err(problem.code),
        Err(error) => panic!("{key}: {error}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_server_refuses_informed_clients_and_then_all() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("backup").display().to_string();
    let old_peer = private_address().expect("an address");
    let mut old = start(old_peer, &["--bootstrap"]);
    let of_old = support::client(&old.url());
    acquire(&of_old, "before=1").await.expect("it is free");
    let backup = Command::new(PROGRAM).args(["--server", &old.url(), "cluster", "backup", "--file", &file]).output();
    assert!(backup.expect("it runs").status.success());
    let mut new = start(private_address().expect("an address"), &["--restore", &file]);
    let new_id = support::client(&new.url()).cluster().await.expect("a cluster").id;
    wait_for(&new, "/v1/overview", r#""restored":{"revision":"#);

    // The old node returns behind the URL of the new one. It is not fenced, but serves no client that has seen the new one.
    let informed = [false, true].map(|http2| {
        Client::with_options(&new.url(), Options { http2, ..support::cluster_options() }).expect("a valid URL")
    });
    for client in &informed {
        assert_eq!(client.cluster().await.expect("a cluster").id, new_id);
    }
    old.kill().expect("it runs");
    new.change_option("--data-dir", data_dir(&old)).expect("it has one");
    new.restart().expect("it starts again");
    for client in &informed {
        assert_eq!(acquire(client, "deploy=prod").await, Err(ErrorCode::ClusterReplaced));
    }
    acquire(&support::client(&new.url()), "deploy=prod").await.expect("no informed client has got the lock");

    new.change_option("--data-dir", data_dir(&new)).expect("it has one");
    restart_with(&mut new, "--fence", old_peer.to_string());
    old.restart().expect("it starts again");
    wait_for(&old, "/metrics", "willow_node_fenced 1");
    wait_for(&old, "/readyz", &format!("--unfence {new_id}"));
    wait_for(&old, "/v1/cluster", "was replaced");
    wait_for(&new, "/v1/cluster", "It is fenced");
    assert_eq!(acquire(&of_old, "after=1").await, Err(ErrorCode::ClusterReplaced));
    let either = support::client(&format!("{},{}", old.url(), new.url()));
    acquire(&either, "after=1").await.expect("the client goes on to the new server");

    new.kill().expect("it runs");
    restart_with(&mut old, "--unfence", new_id.to_string());
    wait_for(&old, "/readyz", r#""ready""#);
    acquire(&either, "lifted=1").await.expect("the old server serves all clients again");
}
