//! A server that backs itself up to a directory.

use std::{path::Path, time::Instant};

use serde_json::json;
use willow_api::Id;
use willow_archive::{Archive, Location, Selector};

use super::harness::{EPOCH_MS, Harness, PATIENCE, POLL_INTERVAL};
use crate::{Config, backups, restores::download::earlier_clusters};

const LAST_COMPLETE: &str = "willow_backup_last_complete_timestamp_seconds";
const UPLOADED: &str = "willow_backup_uploaded_bytes_total";
const ITEM_BYTES: usize = 200_000;

async fn backing_up_to(directory: &Path) -> Harness {
    Harness::with(|config| {
        config.backup_to = Some(Location::Directory(directory.to_owned()));
        config.backup_interval_ms = 100;
    })
    .await
}

async fn metric(server: &Harness, name: &str) -> f64 {
    let text = String::from_utf8(server.get("/metrics").await.bytes.into()).unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap().parse().unwrap()
}

async fn until(what: &str, is_done: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_done().await {
        assert!(Instant::now() < deadline, "not in time: {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits for a backup that has begun after this call.
async fn next_backup(server: &Harness) {
    server.clock.advance(1_000);
    let now_ms = server.faults.node.wall_clock_ms() as f64;
    until("a backup is complete", async || metric(server, LAST_COMPLETE).await * 1000.0 >= now_ms).await;
}

/// Adds an item with data that does not compress, and returns the data.
async fn enqueue(server: &Harness, seed: &str) -> String {
    let mut bytes = vec![0; ITEM_BYTES];
    blake3::Hasher::new().update(seed.as_bytes()).finalize_xof().fill(&mut bytes);
    let data: String = bytes.iter().map(|byte| char::from(b'0' + byte % 42)).collect();
    server.post("/v1/queues/builds/items", &json!({"key_values": {"seed": seed}, "data": data})).await.ok(201);
    data
}

async fn problems(server: &Harness) -> String {
    server.get("/v1/cluster").await.ok(200)["problems"].to_string()
}

#[tokio::test]
async fn a_payload_is_uploaded_once_and_every_backup_restores_it() {
    let storage = tempfile::tempdir().unwrap();
    let (directory, file) = (storage.path().join("backups"), storage.path().join("fetched"));
    let server = backing_up_to(&directory).await;
    server.post("/v1/queues", &json!({"name": "builds"})).await.ok(201);
    let mut items = Vec::new();
    for seed in ["a", "b", "c"] {
        items.push(enqueue(&server, seed).await);
    }
    next_backup(&server).await;
    let before = metric(&server, UPLOADED).await;
    assert!(before > 1.5 * ITEM_BYTES as f64, "{before}");
    items.push(enqueue(&server, "d").await);
    next_backup(&server).await;
    next_backup(&server).await;
    let added = metric(&server, UPLOADED).await - before;
    assert!((0.5 * ITEM_BYTES as f64..before).contains(&added), "{added} after {before}");
    assert_eq!(server.metric("willow_backup_failures_total").await, 0);

    let archive = Archive::open(&Location::Directory(directory), None).unwrap();
    backups::read::fetch(&archive, &archive.find(&Selector::Latest, None).unwrap(), &file).unwrap();
    let fetched = String::from_utf8_lossy(&std::fs::read(&file).unwrap()).into_owned();
    assert!(items.iter().all(|data| fetched.contains(data)));
    let mut restored = willow_node::Config::new(storage.path().join("restored"));
    (restored.log.segment_bytes, restored.log.reserve_bytes) = (24 << 20, 1 << 20);
    let contents = willow_node::restore(&restored, &file, "", &[]).unwrap();
    assert!(contents.missing.is_empty() && contents.spaces[0].time_ms > EPOCH_MS, "{contents:?}");
}

#[tokio::test]
async fn a_restore_knows_the_clusters_of_both_storages() {
    let (source, target) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let server = backing_up_to(source.path()).await;
    next_backup(&server).await;
    let revision = server.post("/v1/queues", &json!({"name": "builds"})).await.ok(201)["revision"].as_u64().unwrap();
    next_backup(&server).await;
    for name in [&format!("{:032x}", 2), "lost+found"] {
        std::fs::create_dir(target.path().join(name)).unwrap();
    }
    let (sources, writer) = ([source.path().to_owned(), "a-file".into()], server.faults.node.cluster_id());
    let known_with = |target: &Path| {
        earlier_clusters(&Config { backup_to: Some(Location::Directory(target.into())), ..Config::default() }, &sources)
    };
    let known = known_with(target.path());
    assert!(known.len() == 2 && known[&writer] >= revision && known[&Id::from_u128(2)] == 0, "{known:?}");
    std::fs::write(target.path().join("file"), "").unwrap();
    assert!(known_with(&target.path().join("file")).keys().eq([&writer]), "a broken storage prevents nothing");
}

#[tokio::test]
async fn storage_that_is_away_is_a_problem_until_it_returns() {
    let storage = tempfile::tempdir().unwrap();
    let mount = storage.path().join("mount");
    std::fs::write(&mount, "not a directory").unwrap();
    let server = backing_up_to(&mount.join("backups")).await;
    until("the status names it", async || problems(&server).await.contains("No complete backup is known")).await;
    assert!(server.metric("willow_backup_failures_total").await > 0);
    assert_eq!(server.metric("willow_backup_enabled").await, 1);
    server.post("/v1/queues", &json!({"name": "builds"})).await.ok(201);

    std::fs::remove_file(&mount).unwrap();
    next_backup(&server).await;
    until("the problem is gone", async || !problems(&server).await.contains("backup")).await;
}

#[tokio::test]
async fn backups_of_an_unrelated_cluster_are_a_problem_until_they_are_moved() {
    let storage = tempfile::tempdir().unwrap();
    let other = storage.path().join("f".repeat(32));
    std::fs::create_dir(&other).unwrap();
    let server = backing_up_to(storage.path()).await;
    until("the status names it", async || problems(&server).await.contains("the unrelated cluster ffff")).await;
    std::fs::remove_dir(&other).unwrap();
    until("the problem is gone", async || !problems(&server).await.contains("backup")).await;
}

#[test]
fn settings_that_would_not_protect_the_data_are_refused() {
    let config = |json: serde_json::Value| serde_json::from_value::<Config>(json).unwrap();
    for (settings, name) in [
        (json!({"backup_interval_ms": 0}), "backup_interval_ms"),
        (json!({"backup_retention_ms": 7}), "backup_retention_ms"),
        (json!({"backup_to": "~/backups"}), "backup_to"),
        (json!({"backup_key_file": "key.txt"}), "backup_key_file"),
    ] {
        assert_eq!(config(settings).validate().unwrap_err().name, name);
    }
    let inside = backups::open_archive(&config(json!({"data_dir": "./data", "backup_to": "data/backups"})));
    assert!(inside.unwrap_err().to_string().contains("inside data_dir"));
}
