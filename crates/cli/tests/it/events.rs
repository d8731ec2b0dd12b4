//! Followers of locks, while real nodes fail.

use std::{
    collections::BTreeMap,
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
    time::Duration,
};

use willow_api::{
    Id,
    event::Event,
    lock::{AcquireReply, AcquireRequest, Lock},
};
use willow_client::{Client, Events};
use willow_harness::{Cluster, Server};
use willow_model::{KeyValues, Origin};
use willow_query::Query;

use crate::support;

const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");

async fn elect(client: &Client, election: u32) -> AcquireReply {
    let key_values = KeyValues::parse(Origin::User, &format!("election={election}")).expect("well-formed");
    let request = AcquireRequest {
        key_values: Some(key_values.into()),
        ttl_ms: Some(600_000),
        wait_ms: Some(60_000),
        ..AcquireRequest::default()
    };
    client.locks().acquire(&request).await.expect("it is free")
}

/// The token of each leader.
fn tokens(leaders: &[AcquireReply]) -> BTreeMap<Id, u64> {
    leaders.iter().map(|leader| (leader.locks[0].lock, leader.locks[0].token.0)).collect()
}

/// Reads events until the follower knows the present leaders. Returns the number of resets.
async fn follow(events: &mut Events<Lock>, known: &mut BTreeMap<Id, u64>, now: &BTreeMap<Id, u64>) -> u32 {
    let mut resets = 0;
    while known != now {
        let event = tokio::time::timeout(Duration::from_secs(60), events.next()).await;
        match event.unwrap_or_else(|_| panic!("{known:?} is not {now:?}")).expect("some server answers") {
            Event::Reset => {
                known.clear();
                resets += 1;
            }
            Event::Changed { resource } => {
                known.insert(resource.id, resource.holders.first().map_or(0, |holder| holder.token.0));
            }
            Event::Removed { id, .. } => drop(known.remove(&id)),
            Event::Ready => {}
        }
    }
    resets
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_miss_no_leader_while_nodes_fail() {
    let mut cluster = Cluster::start(PROGRAM).expect("three nodes");
    let all = support::client(&cluster.urls());
    let mut events = all.locks().follow(&"election exists".parse::<Query>().expect("a query"));
    let mut known = BTreeMap::new();
    let mut leaders = Vec::new();
    for election in 0..3 {
        leaders.push(elect(&all, election).await);
    }
    let mut resets = follow(&mut events, &mut known, &tokens(&leaders)).await;
    for failing in 0..cluster.len() {
        cluster.node(failing).kill().expect("it runs");
        for (election, leader) in (0..).zip(&mut leaders) {
            all.sessions().end(leader.session).await.expect("it leads");
            *leader = elect(&all, election).await;
        }
        resets += follow(&mut events, &mut known, &tokens(&leaders)).await;
        cluster.node(failing).relaunch().expect("it starts again");
        cluster.wait_until_complete().expect("it comes back");
    }
    assert_eq!(resets, 1, "the other nodes know what has changed");
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_prints_a_line_for_each_change() {
    let server = Server::willow(PROGRAM).expect("it starts");
    let client = Client::new(&server.url()).expect("a URL");
    let watch = |arguments: &[&str]| {
        let mut command = Command::new(PROGRAM);
        command.args(["--server", &server.url()]).args(arguments).stdout(Stdio::piped());
        let mut child = command.spawn().expect("it runs");
        let mut lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        (child, move || lines.next().expect("a line").expect("UTF-8"))
    };
    let first = elect(&client, 1).await;
    let (mut locks, mut line) = watch(&["lock", "watch", "election = 1"]);
    assert_eq!(line(), format!("election=1: held by an unnamed client with token {}", first.locks[0].token));
    client.sessions().end(first.session).await.expect("it leads");
    assert_eq!(line(), "election=1: free");
    locks.kill().expect("it runs");
    locks.wait().expect("it has ended");

    client.queues().create(&willow_api::queue::CreateQueueRequest::new("q")).await.expect("a queue");
    let (mut items, mut line) = watch(&["--output", "json", "item", "watch", "q", "os = \"linux\""]);
    assert_eq!([line(), line()], [r#"{"event":"reset"}"#, r#"{"event":"ready"}"#]);
    let enqueued = Command::new(PROGRAM).args(["--server", &server.url(), "item", "enqueue", "q", "os=linux"]).output();
    assert!(enqueued.expect("it runs").status.success());
    assert!(line().contains(r#""state":"waiting""#));
    items.kill().expect("it runs");
    items.wait().expect("it has ended");
}
