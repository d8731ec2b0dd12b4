//! Large data in the payload store of real servers: after crashes, on damaged disks, on new nodes and in backups.

use std::{
    collections::BTreeSet,
    hash::{BuildHasher, RandomState},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use serde_json::json;
use willow_api::{
    item::{Delivery, DequeueRequest, EnqueueRequest, RawJson, SettleAction, SettleRequest, Settlement},
    queue::CreateQueueRequest,
    space::IsolateQueueRequest,
};
use willow_client::{Client, Error};
use willow_harness::{Cluster, ClusterOptions, Server};
use willow_model::{Id, KeyValues, Origin};

use crate::{
    import::{PROGRAM, call, ok},
    support::client,
};

/// The data of an item, and the output of its work.
fn data(number: u32) -> RawJson {
    RawJson::of(&(number, format!("<{number:06}>").repeat(1500))).expect("JSON")
}

async fn enqueue(client: &Client, number: u32) -> Result<Id, Error> {
    let key_values = KeyValues::parse(Origin::User, &format!("n={number}")).expect("well-formed");
    let request = EnqueueRequest { data: Some(data(number)), ..EnqueueRequest::new(key_values) };
    Ok(client.queue("q").items().enqueue(&request).await?.item)
}

async fn fill(client: &Client, count: u32) -> Vec<Id> {
    client.queues().create(&CreateQueueRequest::new("q")).await.expect("a new queue");
    let mut items = Vec::new();
    for number in 0..count {
        items.push(enqueue(client, number).await.expect("the queue is not full"));
    }
    items
}

/// The number of a delivery, whose data must be right byte for byte.
fn checked(delivery: &Delivery) -> u32 {
    let got = delivery.data.as_ref().expect("it has data").get();
    let (number, _): (u32, String) = serde_json::from_str(got).expect("a number and a text");
    assert!(got == data(number).get(), "item {number} has other data");
    number
}

async fn take(client: &Client, max_items: u32) -> Vec<Delivery> {
    let request = DequeueRequest { max_items: Some(max_items), lease_ms: Some(3_600_000), ..DequeueRequest::default() };
    client.queue("q").items().dequeue(&request).await.expect("the queue exists").items
}

async fn complete(client: &Client, delivery: &Delivery) {
    let output = Some(data(1_000_000 + checked(delivery)));
    let items = vec![Settlement { output, ..Settlement::new(delivery.item, delivery.lease_token, SettleAction::Ack) }];
    let settled = client.queue("q").items().settle(&SettleRequest { items, next: None, request_id: None }).await;
    assert!(settled.expect("it is settled").results[0].error.is_none());
}

/// Takes all items, and returns their numbers.
async fn drain(client: &Client) -> BTreeSet<u32> {
    let mut numbers = BTreeSet::new();
    while client.queue("q").get().await.expect("the queue exists").counts.waiting > 0 {
        numbers.extend(take(client, 100).await.iter().map(checked));
    }
    numbers
}

async fn assert_has_output(client: &Client, item: Id, number: u32) {
    let result = client.queue("q").items().result(item, Duration::ZERO).await.expect("it is in the history");
    assert!(result.output.is_some_and(|output| output.get() == data(1_000_000 + number).get()));
}

/// A backup needs a snapshot. So afterwards, a start does not find the payloads in the log.
async fn back_up(client: &Client) -> Vec<u8> {
    let mut bytes = Vec::new();
    client.backup(&[], &mut bytes).await.expect("a backup");
    bytes
}

fn payload_files(server: &Server) -> Vec<PathBuf> {
    let files = std::fs::read_dir(server.dir().join("data/payloads")).into_iter().flatten().flatten();
    files.map(|file| file.path()).filter(|path| path.extension().is_some_and(|it| it == "pay")).collect()
}

/// The files with the data of this item, each with a position in that data.
fn copies(server: &Server, number: u32) -> Vec<(PathBuf, Vec<u8>, usize)> {
    let text = format!("<{number:06}>").repeat(1500);
    let find = |path: PathBuf| {
        let bytes = std::fs::read(&path).ok()?;
        let at = bytes.windows(text.len()).position(|window| window == text.as_bytes())?;
        Some((path, bytes, at))
    };
    payload_files(server).into_iter().filter_map(find).collect()
}

fn damage(server: &Server, number: u32) {
    let (path, mut bytes, at) = copies(server, number).pop().expect("the payload is on disk");
    bytes[at] ^= 1;
    std::fs::write(path, bytes).expect("the file can be changed");
}

async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !is_so().await {
        assert!(Instant::now() < deadline, "{what}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn restored(backup: &Path) -> Cluster {
    let options = ClusterOptions { nodes: 1, restore: Some(backup.to_owned()), ..ClusterOptions::default() };
    Cluster::with(PROGRAM, options).expect("the backup is restored")
}

/// `KILLS=100` runs it for longer.
#[tokio::test(flavor = "multi_thread")]
async fn every_payload_comes_back_after_kills_at_random_moments() {
    let kills: u32 = std::env::var("KILLS").map_or(5, |kills| kills.parse().expect("a number"));
    let mut server = Server::willow(PROGRAM).expect("it starts");
    let one = client(&server.url());
    fill(&one, 0).await;
    let (mut next, mut stored, mut taken) = (0, BTreeSet::new(), BTreeSet::new());
    for round in 0..kills {
        // Items that leave make files sparse, so kills also hit compactions.
        for delivery in take(&one, 30).await {
            taken.insert(checked(&delivery));
            complete(&one, &delivery).await;
        }
        let produce = async {
            loop {
                next += 1;
                enqueue(&one, next).await.expect("the queue is not full");
                stored.insert(next);
            }
        };
        let write_snapshots = async {
            loop {
                tokio::time::sleep(Duration::from_millis(300)).await;
                back_up(&one).await;
            }
        };
        let after_ms = RandomState::new().hash_one(round) % 3000;
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(after_ms)) => server.kill().expect("it runs"),
            never = produce => never,
            never = write_snapshots => never,
        }
        server.restart().expect("it starts");
    }
    taken.extend(drain(&one).await);
    assert_eq!(stored.difference(&taken).count(), 0, "of {} items", stored.len());
    eprintln!("{} payloads came back after {kills} kills", stored.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payload_that_no_node_has_fails_only_its_own_item() {
    let mut server = Server::willow(PROGRAM).expect("it starts");
    let one = client(&server.url());
    let items = fill(&one, 5).await;
    back_up(&one).await;
    server.kill().expect("it runs");
    damage(&server, 2);
    server.restart().expect("it starts");

    let (is_exported, listed, said) = call(&server, &["item", "list", "q", "--data", "-o", "jsonl", "--all"]);
    assert!(!is_exported && said.contains(&format!("(1); the first is {}: its data is lost", items[2])), "{said}");
    assert_eq!((listed.lines().count(), listed.matches(r#""data_error":"its data is lost"#).count()), (5, 1));
    assert_eq!(drain(&one).await, [0, 1, 3, 4].into());
    let dead = one.queue("q").items().get(items[2]).await.expect("it is a dead letter");
    assert!(dead.death.is_some() && dead.reason.is_some_and(|reason| reason.starts_with("its data is lost")));
    let is_named =
        |problems: Vec<String>| problems.iter().any(|problem| problem.contains("has lost the data of items"));
    until("the status names it", async || is_named(one.cluster().await.expect("it answers").problems)).await;

    let backup = server.dir().join("backup");
    let warning = "the backup lacks the data of items or results (1)";
    let (is_complete, _, said) = call(&server, &["cluster", "backup", "--file", &backup.display().to_string()]);
    assert!(!is_complete && said.contains(warning), "{said}");
    assert!(one.backup(&[], Vec::new()).await.is_err());
    assert!(restored(&backup).node(0).log().contains(warning));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_item_waits_without_attempts_for_the_only_node_with_its_data() {
    let mut cluster = Cluster::start(PROGRAM).expect("three nodes");
    let items = fill(&client(&cluster.urls()), 2).await;
    for node in 0..3 {
        back_up(&client(&cluster.url(node))).await;
    }
    (0..3).for_each(|node| cluster.node(node).kill().expect("it runs"));
    for node in 0..2 {
        damage(cluster.node(node), 0);
        cluster.node(node).restart().expect("it starts");
    }
    let first = client(&cluster.url(0));
    until("two nodes serve", async || first.queue("q").get().await.is_ok()).await;
    assert_eq!(take(&first, 2).await.iter().map(checked).collect::<Vec<_>>(), [1]);
    until("it goes back", async || first.queue("q").get().await.is_ok_and(|queue| queue.counts.waiting == 1)).await;
    let item = first.queue("q").items().get(items[0]).await.expect("it exists");
    assert!(item.attempts == 0 && item.data_error.is_some(), "{item:?}");
    cluster.node(2).restart().expect("it starts");
    let is_delivered = async || take(&first, 1).await.iter().any(|got| (checked(got), got.attempt) == (0, 1));
    until("it is delivered", is_delivered).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_and_missing_payloads_come_from_other_nodes() {
    let mut cluster = Cluster::start(PROGRAM).expect("three nodes");
    fill(&client(&cluster.urls()), 20).await;
    for node in 0..3 {
        back_up(&client(&cluster.url(node))).await;
    }
    for node in 0..2 {
        cluster.node(node).kill().expect("it runs");
    }
    damage(cluster.node(0), 7);
    std::fs::remove_dir_all(cluster.node(1).dir().join("data/payloads")).expect("the folder can be removed");
    for node in 0..2 {
        cluster.node(node).restart().expect("it starts");
    }
    let emptied = cluster.node(1);
    until("the node fetches all without a read", async || (0..20).all(|n| !copies(emptied, n).is_empty())).await;
    cluster.node(2).kill().expect("it runs");
    assert_eq!(drain(&client(&cluster.url(0))).await, (0..20).collect());
    let damaged = cluster.node(0);
    until("the damaged copy is replaced", async || !copies(damaged, 7).is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn payloads_go_along_to_isolated_queues_new_nodes_and_backups() {
    let mut cluster = Cluster::with(PROGRAM, ClusterOptions { nodes: 1, ..ClusterOptions::default() }).expect("a node");
    let (first, folder) = (client(&cluster.url(0)), tempfile::tempdir().expect("a folder"));
    let items = fill(&first, 50).await;
    complete(&first, &take(&first, 1).await[0]).await;
    let (online, offline) = (folder.path().join("online"), folder.path().join("offline"));
    std::fs::write(&online, back_up(&first).await).expect("a file");

    first.queue("q").isolate(&IsolateQueueRequest::default()).await.expect("it moves");
    enqueue(&first, 50).await.expect("the queue is not full");
    let node = cluster.node(0);
    node.kill().expect("it runs");
    let data_dir = node.dir().join("data").display().to_string();
    ok(node, &["cluster", "backup", "--data-dir", &data_dir, "--file", &offline.display().to_string()]);
    node.restart().expect("it starts");
    for (backup, end) in [(&online, 50), (&offline, 51)] {
        let mut cluster = restored(backup);
        // A restored cluster has no log, so a new node gets a snapshot.
        let added = cluster.add().expect("a second node");
        cluster.wait_until_complete().expect("it votes");
        assert!(!copies(cluster.node(added), 49).is_empty());
        let second = client(&cluster.url(added));
        assert_has_output(&second, items[0], 0).await;
        assert_eq!(drain(&second).await, (1..end).collect());
    }

    let file = online.display().to_string();
    ok(node, &["cluster", "restore", "--file", &file, "--space", "default", "--as", "old", "--data-dir", &data_dir]);
    let got = ok(node, &["--space", "old", "item", "get", "q", "n=9", "-o", "json"]).0;
    let got: serde_json::Value = serde_json::from_str(&got).expect("JSON");
    assert!(got["data"] == json!([9, "<000009>".repeat(1500)]));
    assert_has_output(&first, items[0], 0).await;
    assert_eq!(drain(&first).await, (1..51).collect());
}
