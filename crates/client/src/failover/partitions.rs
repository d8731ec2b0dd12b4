//! Tests of calls that go straight to the leader of their partition.

use std::{sync::Arc, time::Duration};

use serde_json::json;
use willow_api::ErrorCode;

use super::{Does, Fake, ok, options, refuses};
use crate::{Client, Options};

/// A node that names another one as the leader of all values.
async fn follower_of(leader: &Fake) -> Fake {
    let map = json!({
        "key": "tenant", "hash_partitions": 1, "epoch": 1, "ranges": [{"first": 0, "partition": 1}],
        "partitions": [{"index": 1, "group": 1, "nodes": [1], "leader_url": leader.url, "share": 1.0}]
    });
    let choose = move |request: &str| if is_refresh(request) { Does::Responds(200, map.to_string()) } else { ok() };
    Fake::start(Does::Chooses(Arc::new(choose))).await
}

fn is_refresh(request: &str) -> bool {
    request.starts_with("GET /v1/spaces/shop/v1/partitions")
}

fn client(first: &Fake, second: &Fake) -> Client {
    let options = Options { space: Some("shop".into()), ..options() };
    Client::with_options(&format!("{},{}", first.url, second.url), options).unwrap()
}

async fn lock(client: &Client) {
    let request = serde_json::from_str(r#"{"key_values": {"tenant": "acme"}}"#).unwrap();
    client.locks().acquire(&request).await.unwrap();
    tokio::time::sleep(Duration::from_millis(10)).await;
}

#[tokio::test]
async fn a_failed_leader_gets_calls_again_after_it_has_answered_a_probe() {
    let leader = Fake::start(Does::InTurn(vec![ok(), Does::HangsUp, ok()])).await;
    let follower = follower_of(&leader).await;
    let client = client(&follower, &leader);
    while leader.requests().len() < 4 {
        lock(&client).await;
    }
    let refreshes: Vec<_> = leader.requests().iter().map(|request| is_refresh(request)).collect();
    assert_eq!(refreshes[..4], [false, false, true, false]);
    assert!(follower.ids().contains(&leader.ids()[1]), "the failed call is retried with its request id");
}

#[tokio::test]
async fn calls_stay_with_the_current_server_without_a_usable_map() {
    let (unlisted, second) = (Fake::start(ok()).await, Fake::start(ok()).await);
    let older = |request: &str| if is_refresh(request) { refuses(ErrorCode::RouteNotFound) } else { ok() };
    for first in [follower_of(&unlisted).await, Fake::start(Does::Chooses(Arc::new(older))).await] {
        let client = client(&first, &second);
        while first.requests().iter().skip_while(|request| !is_refresh(request)).count() < 5 {
            lock(&client).await;
        }
        assert_eq!((unlisted.requests().len(), second.requests().len()), (0, 0));
    }
}
