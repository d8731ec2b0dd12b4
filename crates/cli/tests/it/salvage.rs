//! Real nodes that have lost more than a group can repair.

use std::{
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use serde_json::Value;
use willow_harness::{Cluster, ClusterOptions, Damage, Server};

const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");
const TENANTS: u64 = 20;

/// Runs a command in the space `shop`. Returns its JSON, or its error.
fn willow(url: &str, line: &str) -> Result<Value, String> {
    let mut command = Command::new(PROGRAM);
    command.env("WILLOW_SERVER", url).env("WILLOW_SPACE", "shop").args(["--output", "json"]).args(line.split(' '));
    let output = command.output().expect("it runs");
    match output.status.success() {
        true => Ok(serde_json::from_slice(&output.stdout).unwrap_or_default()),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    }
}

fn until<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + Duration::from_secs(180);
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// The partitions, once all values and groups are in place.
fn settled(url: &str) -> Vec<Value> {
    until(|| {
        let map = willow(url, "space partitions shop")?;
        map["partitions"].as_array().filter(|_| map["scaling"].is_null()).cloned().ok_or_else(|| map.to_string())
    })
}

fn fill(url: &str, partitions: u32) {
    until(|| willow(url, &format!("space create shop --partition-by tenant --partitions {partitions}")));
    until(|| willow(url, "queue create orders"));
    for tenant in 0..TENANTS {
        until(|| willow(url, &format!("item enqueue orders tenant=t{tenant} --idempotency-key t{tenant}")));
    }
}

fn waiting(url: &str) -> u64 {
    until(|| willow(url, "queue get orders"))["counts"]["waiting"].as_u64().expect("a count")
}

fn restored(backups: &[&Path], more: &[&str]) -> anyhow::Result<Server> {
    Server::start_willow(PROGRAM, |dir, address| {
        let data = dir.join("data").display().to_string();
        let mut arguments = vec!["server".to_owned(), format!("--data-dir={data}"), format!("--listen={address}")];
        arguments.extend(backups.iter().map(|file| format!("--restore={}", file.display())));
        Ok(arguments.into_iter().chain(more.iter().map(|word| (*word).to_owned())).collect())
    })
}

#[test]
fn two_of_five_nodes_lose_their_logs() {
    let mut cluster =
        Cluster::with(PROGRAM, ClusterOptions { nodes: 5, ..ClusterOptions::default() }).expect("five nodes");
    let (folder, ids) =
        (tempfile::tempdir().expect("a folder"), [0, 1, 2, 3, 4].map(|at| cluster.id(at).expect("an id")));
    fill(&cluster.urls(), 5);
    let partitions = settled(&cluster.urls());
    let is_on = |partition: &Value, at: usize| partition["nodes"].as_array().expect("nodes").contains(&ids[at].into());
    let (members, others): (Vec<usize>, Vec<usize>) = (0..5).partition(|at| is_on(&partitions[0], *at));
    let (damaged, url) = (&members[..2], cluster.url(members[2]));
    until(|| {
        let status = willow(&url, "cluster status")?;
        let replicas =
            || status["nodes"].as_array().into_iter().flatten().flat_map(|node| node["groups"].as_array()).flatten();
        let is_behind =
            |one: &Value| replicas().any(|it| it["group"] == one["group"] && it["last_index"] != one["last_index"]);
        if replicas().any(is_behind) { Err(status.to_string()) } else { Ok(()) }
    });
    (0..5).for_each(|at| cluster.node(at).kill().expect("it runs"));
    for at in damaged {
        assert!(Damage::LostLog.apply(&cluster.node(*at).dir().join("data"), 1).expect("the files can be changed"));
    }

    // The three intact disks together have every partition, and one alone has not.
    let files = [others[0], others[1], members[2]].map(|at| {
        let (data, file) = (cluster.node(at).dir().join("data"), folder.path().join(format!("node-{at}")));
        let mut backup = Command::new(PROGRAM);
        backup.args(["cluster", "backup", "--data-dir"]).arg(data).arg("--file").arg(&file);
        assert!(backup.output().expect("it runs").status.success());
        file
    });
    let refusal = format!("{:#}", restored(&[&files[0]], &[]).expect_err("a partition is missing"));
    assert!(refusal.contains(&format!("shop/{}", partitions[0]["index"])), "{refusal}");
    assert!(waiting(&restored(&[&files[0]], &["--empty-missing-partitions"]).expect("it starts").url()) < TENANTS);
    assert_eq!(waiting(&restored(&files.each_ref().map(|file| &**file), &[]).expect("it starts").url()), TENANTS);
    let (whole, names) = (folder.path().join("whole"), files.map(|file| file.display().to_string()).join(" "));
    let combine = format!("cluster backup combine {names} --file {}", whole.display());
    willow(&url, &combine).expect("they are combined");
    assert!(willow(&url, &combine).expect_err("the file exists").contains("choose another name"));
    assert_eq!(waiting(&restored(&[&whole], &[]).expect("it starts").url()), TENANTS);

    // The cluster itself goes on once the groups that were on both damaged nodes are restarted.
    (0..5).for_each(|at| cluster.node(at).relaunch().expect("it starts"));
    let lost = partitions.iter().filter(|partition| damaged.iter().all(|at| is_on(partition, *at)));
    let restart = |partition: &Value| {
        let line = format!("cluster restart-group {}", partition["group"]);
        assert!(willow(&url, &line).expect_err("it needs the flag").contains("--accept-data-loss"));
        until(|| willow(&url, &format!("{line} --accept-data-loss")));
    };
    std::thread::scope(|scope| lost.for_each(|partition| drop(scope.spawn(|| restart(partition)))));
    assert_eq!(waiting(&url), TENANTS);
    cluster.wait_until_complete().expect("the damaged nodes are ready again");
}

#[test]
fn an_isolated_queue_says_that_its_group_was_restarted() {
    let mut cluster = Cluster::with(PROGRAM, ClusterOptions::default()).expect("three nodes");
    let (url, ids) = (cluster.url(0), [1, 2].map(|at| cluster.id(at).expect("an id")));
    until(|| willow(&url, "space create shop"));
    until(|| willow(&url, "queue create orders"));
    until(|| willow(&url, &format!("queue isolate orders --nodes {},{}", ids[0], ids[1])));
    until(|| willow(&url, "item enqueue orders tenant=t0 --idempotency-key t0"));
    let group = until(|| willow(&url, "space get orders"))["group"].clone();
    assert!(until(|| willow(&url, "queue get orders"))["restored"].is_null());

    cluster.node(2).kill().expect("it runs");
    until(|| willow(&url, &format!("cluster restart-group {group} --accept-data-loss")));
    assert!(until(|| willow(&url, "queue get orders"))["restored"]["revision"].is_u64());
}

#[test]
fn a_partitioned_space_works_after_an_accepted_loss_that_takes_a_partition() {
    let mut server = Server::willow(PROGRAM).expect("it starts");
    let (url, log) = (server.url(), server.dir().join("data/log"));
    fill(&url, 2);
    willow(&url, "space isolate shop --where tenant=t0").expect("it moves");
    settled(&url);
    let segments = std::fs::read_dir(log).expect("a log").map(|entry| entry.expect("a file").path());
    let segment = segments.filter(|path| path.extension().is_some_and(|end| end == "seg")).min().expect("a segment");
    let end = std::fs::read(&segment).expect("it can be read").iter().rposition(|byte| *byte != 0).expect("entries");
    // The rejoin deletes the snapshot of the partition's group, and the log that is left does not know of it.
    let groups = || std::fs::read_dir(server.dir().join("data/snapshots")).expect("snapshots").count();
    let before = groups();
    willow(&url, "space rejoin shop --where tenant=t0").expect("it moves back");
    until(|| if groups() < before { Ok(()) } else { Err("the group is still there".to_owned()) });
    server.kill().expect("it runs");
    let file = std::fs::File::options().write(true).open(segment).expect("it can be written");
    file.set_len(end as u64 + 1).expect("it is cut");

    server.arguments().push("--accept-data-loss".to_owned());
    server.restart().expect("it accepts the loss");
    assert!(server.log().contains("start empty: shop/3"), "{}", server.log());
    assert_eq!(waiting(&url), TENANTS - 1);
    until(|| willow(&url, "item enqueue orders tenant=t0 --idempotency-key again"));
    assert_eq!(waiting(&url), TENANTS);
}
