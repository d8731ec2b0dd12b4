//! Three real nodes: whatever node is asked, whichever dies.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use willow_api::{cluster::Group, lock::AcquireRequest};
use willow_client::Client;
use willow_harness::Cluster;
use willow_model::{KeyValues, Origin};

use crate::support;

const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");

fn kv(text: &str) -> KeyValues {
    KeyValues::parse(Origin::User, text).expect("well-formed")
}

/// Takes a lock for an hour and returns its token.
async fn acquire(client: &Client, key: &str) -> u64 {
    let request =
        AcquireRequest { key_values: Some(kv(key).into()), ttl_ms: Some(3_600_000), ..AcquireRequest::default() };
    client.locks().acquire(&request).await.unwrap_or_else(|error| panic!("{key}: {error}")).locks[0].token.0
}

/// The state of the Raft group with all data.
async fn data_group(client: &Client) -> Group {
    let groups = client.cluster().await.expect("a cluster").groups;
    groups.into_iter().find(|group| group.name == "data").expect("every cluster has it")
}

/// What the program prints on stdout.
fn willow(servers: &str, arguments: &[&str]) -> String {
    let output = Command::new(PROGRAM).args(["--server", servers]).args(arguments).output().expect("it runs");
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{arguments:?}: {stdout}{stderr}");
    stdout.into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_outlive_their_leader_and_take_in_another() {
    let mut cluster = Cluster::start(PROGRAM).expect("three nodes");
    let all = support::client(&cluster.urls());
    let mut last = 0;
    let mut grows = |token: u64| {
        assert!(token > last, "tokens only grow: {token} after {last}");
        last = token;
    };
    for index in 0..cluster.len() {
        let one = support::client(&cluster.url(index));
        grows(acquire(&one, &format!("through={index}")).await);
    }

    // With the size of its history, the command waits until the log can have a journal.
    willow(&cluster.urls(), &["queue", "create", "builds", "--history-bytes", "1MiB"]);
    willow(&cluster.urls(), &["queue", "pause", "builds"]);
    let leader = cluster.leader().expect("one leads");
    cluster.node(leader).kill().expect("it runs");
    grows(acquire(&all, "after=kill").await);
    let changes = willow(&cluster.urls(), &["changes", "--queue", "builds"]);
    assert!(changes.contains("queue.paused") && changes.contains("queue.created"), "{changes}");
    let status = willow(&cluster.urls(), &["cluster", "status"]);
    assert!(status.contains("unreachable"), "{status}");
    cluster.node(leader).relaunch().expect("it starts again");
    cluster.wait_until_complete().expect("it comes back");
    grows(acquire(&support::client(&cluster.url(leader)), "after=restart").await);

    let lost = cluster.id(leader).expect("its id");
    cluster.replace(leader).expect("it starts on an empty disk");
    cluster.wait_for("a fourth node", |nodes| nodes.len() == 4).expect("it joins");
    willow(&cluster.urls(), &["cluster", "remove", &lost.to_string()]);
    cluster.wait_for("the old one to go", |nodes| nodes.iter().all(|node| node.id != lost)).expect("it goes");
    cluster.wait_until_complete().expect("the new one votes");
    let new = cluster.id(leader).expect("its id");
    assert!(new > 3, "ids are not given out again: {new}");
    let before = data_group(&all).await;
    willow(&cluster.urls(), &["cluster", "transfer-leader", &new.to_string()]);
    let leader_now = cluster.leader().expect("one leads");
    // A transfer takes at most one term. If a node stalls for longer than the election timeout, more terms follow.
    let transfer_terms = u64::from(before.leader != Some(new));
    let had_election = data_group(&all).await.term > before.term + transfer_terms;
    assert!(leader_now == leader || had_election, "node {leader_now} leads, and not {leader}");
    grows(acquire(&support::client(&cluster.url(leader)), "after=replace").await);
    let held = all.locks().query_all(willow_query::Query::default()).collect().await.expect("locks");
    assert_eq!(held.len(), 6, "nothing was lost on the way");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_waiter_gets_its_turn_when_the_leader_dies() {
    let mut cluster = Cluster::start(PROGRAM).expect("three nodes");
    let all = support::client(&cluster.urls());
    let request =
        AcquireRequest { key_values: Some(kv("a=1").into()), ttl_ms: Some(3_600_000), ..AcquireRequest::default() };
    let holder = all.locks().acquire(&request).await.expect("it is free");
    let mut waiting = tokio::task::JoinSet::new();
    for place in 0_u64..3 {
        let (client, request) = (all.clone(), AcquireRequest { wait_ms: Some(300_000), ..request.clone() });
        waiting.spawn(async move { client.locks().acquire(&request).await });
        while all.cluster().await.expect("a cluster").waiting <= place {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    let leader = cluster.leader().expect("one leads");
    cluster.node(leader).kill().expect("it runs");
    let mut session = holder.session;
    let mut token = holder.locks[0].token;
    // Those whose node has died may find their way back later than the others, who are served meanwhile.
    for _ in 0..3 {
        all.sessions().end(session).await.expect("it is held");
        let grant = waiting.join_next().await.expect("three wait").expect("no panic").expect("its turn");
        assert!(grant.locks[0].token > token);
        (session, token) = (grant.session, grant.locks[0].token);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_founds_a_new_cluster_whose_tokens_go_on_far_beyond() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("backup");
    let path = file.to_str().expect("UTF-8");
    let (before, old_id) = {
        let cluster = Cluster::start(PROGRAM).expect("three nodes");
        let all = support::client(&cluster.urls());
        let token = acquire(&all, "a=1").await;
        all.queues().create(&willow_api::queue::CreateQueueRequest::new("q")).await.expect("a queue");
        willow(&cluster.urls(), &["item", "enqueue", "q", "os=linux", "--data", "7"]);
        willow(&cluster.urls(), &["counter", "increment", "b=1", "--amount", "3"]);
        willow(&cluster.urls(), &["cluster", "backup", "--file", path]);
        (token, all.cluster().await.expect("a cluster").id)
    };
    let options = willow_harness::ClusterOptions { restore: Some(file), ..Default::default() };
    let mut cluster = Cluster::with(PROGRAM, options).expect("three nodes, from the backup");
    let all = support::client(&cluster.urls());
    assert_ne!(all.cluster().await.expect("a cluster").id, old_id);
    assert!(acquire(&all, "c=1").await > before + (1 << 32));
    for restart in [false, true] {
        if restart {
            (0..cluster.len()).for_each(|index| cluster.node(index).relaunch().expect("it starts again"));
            cluster.wait_until_complete().expect("they come back");
        }
        let items = willow(&cluster.urls(), &["item", "query", "q", "--output", "json"]);
        assert!(items.contains("linux"), "{items}");
        let counters = willow(&cluster.urls(), &["counter", "query", "--output", "json"]);
        assert!(counters.contains("\"amount\": 3"), "{counters}");
    }
    // It still has `--restore`, but must not create a second cluster.
    let id = support::client(&cluster.node(1).url()).cluster().await.expect("a cluster").id;
    let first = cluster.node(0);
    first.kill().expect("it runs");
    std::fs::remove_dir_all(first.dir().join("data")).expect("the disk is lost");
    first.relaunch().expect("it starts again");
    let here = support::client(&first.url());
    let deadline = Instant::now() + Duration::from_secs(120);
    while !here.cluster().await.is_ok_and(|cluster| cluster.id == id) {
        assert!(Instant::now() < deadline, "the node does not join the cluster");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
