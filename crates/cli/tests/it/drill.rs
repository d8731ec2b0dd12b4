//! The disaster drill: six nodes in three zones are destroyed under load, while values move, and restored from their backup storage.
//!
//! `DRILL_MIB` adds so much item data first, and `DRILL_INTERVAL` sets `--backup-interval`. With `--no-capture`, it prints its figures.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    process::Command,
    sync::Mutex,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use willow_api::{
    item::{Delivery, DequeueRequest, EnqueueRequest, RawJson, SettleAction, SettleRequest, Settlement},
    queue::CreateQueueRequest,
};
use willow_client::{Client, Options};
use willow_harness::{Cluster, ClusterOptions};
use willow_model::{KeyValues, Origin};

use crate::{
    import::PROGRAM,
    support::{client, cluster_options},
};

const PARTITIONS: usize = 4;
const TENANTS: u64 = 16;
const PRODUCERS: u64 = 4;
/// The items from this number on are large.
const FIRST_LARGE: u64 = 1 << 32;
const LARGE_BYTES: usize = 256 << 10;
const PATIENCE: Duration = Duration::from_secs(1800);

/// What the cluster has confirmed to its clients, by item, in ms since the Unix epoch.
#[derive(Default)]
struct Confirmed {
    enqueued: BTreeMap<u64, i64>,
    completed: BTreeMap<u64, i64>,
    /// These may have been completed without a confirmation.
    delivered: BTreeSet<u64>,
}

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

/// A payload that does not compress.
fn data(number: u64) -> RawJson {
    let mut bytes = vec![0; if number < FIRST_LARGE { 2000 } else { LARGE_BYTES }];
    blake3::Hasher::new().update(&number.to_le_bytes()).finalize_xof().fill(&mut bytes);
    let text: String = bytes.into_iter().map(|byte| char::from(b'A' + byte % 26)).collect();
    RawJson::of(&(number, text)).expect("JSON")
}

fn checked(delivery: &Delivery) -> u64 {
    let got = delivery.data.as_ref().expect("it has data").get();
    let (number, _): (u64, String) = serde_json::from_str(got).expect("a number and a text");
    assert!(got == data(number).get(), "item {number} has other data");
    number
}

async fn willow(words: Vec<String>) -> String {
    let output = tokio::task::spawn_blocking(move || Command::new(PROGRAM).args(words).output()).await;
    let output = output.expect("it ends").expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

/// When the newest complete backup has started.
async fn last_backup_ms(location: &Path) -> i64 {
    let command = [words("cluster backup list -o json --from"), vec![location.display().to_string()]].concat();
    let backups: Vec<serde_json::Value> = serde_json::from_str(&willow(command).await).expect("a list");
    let complete = backups.iter().filter(|backup| backup["complete"] == true);
    complete.filter_map(|backup| backup["time_ms"].as_i64()).max().unwrap_or(0)
}

async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_so().await {
        assert!(Instant::now() < deadline, "{what}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

fn start(location: &Path, is_restored: bool) -> Cluster {
    let interval = std::env::var("DRILL_INTERVAL").unwrap_or_else(|_| "1s".to_owned());
    let options = ClusterOptions {
        nodes: 6,
        arguments: vec![format!("--backup-to={}", location.display()), format!("--backup-interval={interval}")],
        restore: is_restored.then(|| location.to_owned()),
        zones: words("a b c a b c"),
        ..ClusterOptions::default()
    };
    Cluster::with(PROGRAM, options).expect("a cluster")
}

fn shop_of(urls: &str) -> Client {
    Client::with_options(urls, Options { space: Some("shop".to_owned()), ..cluster_options() }).expect("URLs")
}

async fn enqueue(shop: &Client, number: u64, confirmed: &Mutex<Confirmed>) {
    let key_values = KeyValues::parse(Origin::User, &format!("tenant={}", number % TENANTS)).expect("well-formed");
    let request = EnqueueRequest { data: Some(data(number)), ..EnqueueRequest::new(key_values) };
    shop.queue("q").items().enqueue(&request).await.expect("it is stored");
    confirmed.lock().expect("no panic").enqueued.insert(number, now_ms());
}

async fn take(shop: &Client, max_items: u32, lease_ms: u64) -> Vec<Delivery> {
    let request = DequeueRequest { max_items: Some(max_items), lease_ms: Some(lease_ms), ..DequeueRequest::default() };
    shop.queue("q").items().dequeue(&request).await.expect("the queue exists").items
}

async fn produce(shop: &Client, producer: u64, confirmed: &Mutex<Confirmed>) {
    for round in 0..FIRST_LARGE / PRODUCERS {
        enqueue(shop, round * PRODUCERS + producer, confirmed).await;
        tokio::time::sleep(Duration::from_millis(40)).await;
    }
}

/// Works more slowly than the producers, so that a backlog remains.
async fn work(shop: &Client, confirmed: &Mutex<Confirmed>) {
    loop {
        for delivery in take(shop, 1, 5_000).await {
            let number = checked(&delivery);
            confirmed.lock().expect("no panic").delivered.insert(number);
            let items = vec![Settlement::new(delivery.item, delivery.lease_token, SettleAction::Ack)];
            let settled = shop.queue("q").items().settle(&SettleRequest { items, next: None, request_id: None }).await;
            if settled.expect("it is answered").results[0].error.is_none() {
                confirmed.lock().expect("no panic").completed.insert(number, now_ms());
            }
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Moves a value back and forth, until two backups have started and succeeded during the moves. Ends in the middle of a move.
async fn move_during_backups(urls: &str, location: &Path) {
    let run =
        |verb: &str, more: &str| willow(words(&format!("--server {urls} space {verb} shop --where tenant=3{more}")));
    for _ in 0..2 {
        let since_ms = now_ms();
        until("a backup during the moves", async || {
            run("isolate", "").await;
            run("rejoin", "").await;
            last_backup_ms(location).await > since_ms
        })
        .await;
    }
    run("isolate", " --no-wait").await;
}

/// Takes every item, each at most once. Those that were running come back when their leases expire.
async fn drain(shop: &Client) -> BTreeSet<u64> {
    let mut found = BTreeSet::new();
    until("all items", async || {
        loop {
            let deliveries = take(shop, 20, 86_400_000).await;
            if deliveries.is_empty() {
                break;
            }
            for number in deliveries.iter().map(checked) {
                assert!(found.insert(number), "item {number} is there twice");
            }
        }
        let counts = shop.queue("q").get().await.expect("the queue exists").counts;
        counts.waiting + counts.delayed == 0 && counts.in_flight == found.len() as u64
    })
    .await;
    found
}

/// Whether every partition has a group of its own again, with three voters.
async fn is_spread(cluster: &Client) -> bool {
    let groups = cluster.cluster().await.expect("a status").groups;
    groups.iter().filter(|group| group.id > 1 && group.voters.len() == 3).count() >= PARTITIONS
}

#[tokio::test(flavor = "multi_thread")]
async fn a_destroyed_cluster_comes_back_from_its_backup_storage() {
    let mib: u64 = std::env::var("DRILL_MIB").map_or(2, |mib| mib.parse().expect("a number"));
    let (storage, confirmed) = (tempfile::tempdir().expect("a folder"), Mutex::new(Confirmed::default()));
    let mut lost = start(storage.path(), false);
    let urls = lost.urls();
    willow(words(&format!("--server {urls} space create shop --partition-by tenant --partitions {PARTITIONS}"))).await;
    let shop = shop_of(&urls);
    shop.queues().create(&CreateQueueRequest::new("q")).await.expect("a new queue");
    for number in 0..(mib << 20) / LARGE_BYTES as u64 {
        enqueue(&shop, FIRST_LARGE + number, &confirmed).await;
    }
    tokio::select! {
        () = move_during_backups(&urls, storage.path()) => {}
        _ = join_all((0..PRODUCERS).map(|producer| produce(&shop, producer, &confirmed))) => {}
        () = work(&shop, &confirmed) => {}
    }
    let disaster_ms = now_ms();
    (0..lost.len()).for_each(|node| lost.node(node).kill().expect("it runs"));
    drop(lost);

    let (backup_ms, began) = (last_backup_ms(storage.path()).await, Instant::now());
    let restored = start(storage.path(), true);
    let (cluster, shop) = (client(&restored.urls()), shop_of(&restored.urls()));
    let last = FIRST_LARGE - 1;
    enqueue(&shop, last, &Mutex::default()).await;
    let serves = began.elapsed();
    until("a group for each partition", async || is_spread(&cluster).await).await;
    let is_placed = began.elapsed();

    let (found, Confirmed { enqueued, completed, delivered }) =
        (drain(&shop).await, confirmed.into_inner().expect("no panic"));
    assert!(found.contains(&last));
    let missing = enqueued.iter().filter(|(number, _)| !found.contains(number) && !delivered.contains(number));
    let oldest_lost_ms = missing.map(|(_, at_ms)| *at_ms).min().unwrap_or(disaster_ms);
    assert!(oldest_lost_ms >= backup_ms, "an item of {} ms before the backup is lost", backup_ms - oldest_lost_ms);
    let finished: Vec<_> = completed.iter().filter(|(_, at_ms)| **at_ms < backup_ms).collect();
    assert!(!finished.is_empty() && finished.iter().all(|(number, _)| !found.contains(number)), "{finished:?}");
    println!(
        "{mib} MiB, {} items: lost the last {} ms; all nodes serve after {serves:.1?}; partitions are placed after {is_placed:.1?}",
        found.len(),
        disaster_ms - oldest_lost_ms,
    );
}
