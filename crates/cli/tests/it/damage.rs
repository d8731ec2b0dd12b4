//! Real nodes whose data directories are damaged, or that are started with wrong options.

use willow_api::{
    item::{EnqueueRequest, NewItem},
    lock::AcquireRequest,
    queue::CreateQueueRequest,
    space::IsolateQueueRequest,
};
use willow_client::Client;
use willow_harness::{Cluster, Damage, Server};
use willow_model::{KeyValues, Origin};

use crate::support::client;

const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");

fn kv(text: &str) -> KeyValues {
    KeyValues::parse(Origin::User, text).expect("well-formed")
}

/// Takes a lock for an hour, and returns its token. `None` if it is held.
async fn acquire(client: &Client, key: &str) -> Option<u64> {
    let request =
        AcquireRequest { key_values: Some(kv(key).into()), ttl_ms: Some(3_600_000), ..AcquireRequest::default() };
    match client.locks().acquire(&request).await {
        Ok(held) => Some(held.locks[0].token.0),
        Err(error) if error.code() == Some(willow_api::ErrorCode::LockHeld) => None,
        Err(error) => panic!("{key}: {error}"),
    }
}

async fn enqueue(client: &Client, count: u32) {
    for number in 0..count {
        let item: EnqueueRequest = NewItem::new(kv(&format!("n={number}"))).into_request(None);
        client.queue("q").items().enqueue(&item).await.expect("the queue is not full");
    }
}

async fn waiting(client: &Client) -> u64 {
    client.queue("q").get().await.expect("the queue exists").counts.waiting
}

/// Kills the server, and damages it. A lost tail is one or two blocks.
fn damage(server: &mut Server, damage: Damage) {
    server.kill().expect("it runs");
    assert!(damage.apply(&server.dir().join("data"), 1).expect("the files can be changed"));
}

/// Starts the server, which must end with an error that has these words.
fn assert_refuses(server: &mut Server, words: &[&str]) {
    let before = server.log().len();
    server.relaunch().expect("the program starts");
    assert!(!server.wait_until_it_ends().expect("it ends"));
    let said = server.log().split_off(before);
    assert!(words.iter().all(|word| said.contains(word)), "{words:?}: {said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn failure_71_a_damaged_node_and_one_that_lags_wait_for_the_intact_one() {
    for kind in [Damage::LostTail, Damage::LostSegment] {
        let mut cluster = Cluster::start(PROGRAM).expect("three nodes");
        let all = client(&cluster.urls());
        all.queues().create(&CreateQueueRequest::new("q")).await.expect("a new queue");
        enqueue(&all, 20).await;
        let intact = cluster.leader().expect("one leads");
        let (damaged, lagging) = ((intact + 1) % 3, (intact + 2) % 3);
        cluster.node(lagging).kill().expect("it runs");
        enqueue(&all, 20).await;
        let token = acquire(&all, "db=prod").await.expect("it is free");
        cluster.node(intact).kill().expect("it runs");
        damage(cluster.node(damaged), kind);
        for node in [damaged, lagging] {
            cluster.node(node).restart().expect("it starts");
        }
        // A node names its repair as a problem after many election timeouts.
        let asked = client(&cluster.url(damaged));
        let is_named = |problems: &[String]| problems.iter().any(|problem| problem.contains("has lost data"));
        while !is_named(&asked.cluster().await.expect("it answers").problems) {
            assert!(cluster.nodes_seen_by(lagging).expect("it answers").iter().all(|node| node.role != "leader"));
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        }

        cluster.node(intact).relaunch().expect("it starts");
        cluster.wait_until_complete().expect("the damaged node is repaired");
        cluster.node(intact).kill().expect("it runs");
        for node in [damaged, lagging] {
            let one = client(&cluster.url(node));
            assert_eq!((waiting(&one).await, acquire(&one, "db=prod").await), (40, None), "{kind:?}");
            assert!(acquire(&one, &format!("node={node}")).await > Some(token));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_that_has_lost_data_starts_only_if_the_loss_is_accepted() {
    let mut server = Server::willow(PROGRAM).expect("it starts");
    let one = client(&server.url());
    one.queues().create(&CreateQueueRequest::new("q")).await.expect("a new queue");
    for (kind, is_something_left) in [(Damage::LostTail, true), (Damage::LostLog, false)] {
        let key = format!("db={kind:?}");
        enqueue(&one, 100).await;
        let token = acquire(&one, &key).await.expect("it is free");
        damage(&mut server, kind);
        for _ in 0..2 {
            assert_refuses(&mut server, &["acknowledged data is damaged or missing", "--accept-data-loss"]);
        }
        server.arguments().push("--accept-data-loss".to_owned());
        server.restart().expect("it accepts the loss");
        if is_something_left {
            assert!((70..100).contains(&waiting(&one).await));
        }
        let next = acquire(&one, &key).await.expect("the lock is lost");
        assert!(next > token.max(1 << 32), "{next} after {token}");

        // Without a loss, the flag changes nothing.
        server.restart().expect("it starts");
        assert_eq!(acquire(&one, &key).await, None);
        server.arguments().pop();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_queue_survives_an_accepted_loss() {
    let mut server = Server::willow(PROGRAM).expect("it starts");
    let one = client(&server.url());
    one.queues().create(&CreateQueueRequest::new("q")).await.expect("a new queue");
    enqueue(&one, 10).await;
    one.queue("q").isolate(&IsolateQueueRequest::default()).await.expect("it moves");
    enqueue(&one, 50).await;
    damage(&mut server, Damage::LostTail);
    server.arguments().push("--accept-data-loss".to_owned());
    server.restart().expect("it accepts the loss");
    let left = waiting(&one).await;
    assert!((30..60).contains(&left), "{left}");
    enqueue(&one, 1).await;
    assert_eq!(waiting(&one).await, left + 1);
}

#[test]
fn failure_72_a_member_that_is_started_with_wrong_options_ends_and_says_why() {
    let mut cluster = Cluster::start(PROGRAM).expect("three nodes");
    for node in [0, 1] {
        let server = cluster.node(node);
        let right = server.arguments().clone();
        let (data, listen) = (server.dir().join("data").display().to_string(), server.address().to_string());
        *server.arguments() = ["server", "--data-dir", &data, "--listen", &listen].map(str::to_owned).into();
        assert_refuses(server, &["without its peer settings", "--peer-listen"]);

        damage(server, Damage::LostTail);
        server.arguments().push("--accept-data-loss".to_owned());
        assert_refuses(server, &["only for a single node"]);
        *server.arguments() = right;
        server.relaunch().expect("it starts");
        cluster.wait_until_complete().expect("it is repaired");
    }
}
