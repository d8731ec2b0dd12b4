//! Tests of calls that share a request, and of watches, with fake servers.

use futures_util::future::join_all;
use serde_json::{Value, json};
use willow_api::lock::HeldLockRequest;

use super::*;

const ID: &str = "0190163d-8694-739b-aea5-966c26f8ad91";

fn bodies(fake: &Fake, path: &str) -> Vec<Value> {
    let requests = fake.requests().into_iter().filter(|request| request.split_whitespace().nth(1) == Some(path));
    requests.map(|request| serde_json::from_str(request.split_once("\r\n\r\n").unwrap().1).unwrap()).collect()
}

fn answers(answers: &[Value]) -> Does {
    Does::Responds(200, json!({"answers": answers}).to_string())
}

fn granted() -> Value {
    json!({"status": 200, "body": {"session": ID, "locks": [], "expires_in_ms": 30_000}})
}

async fn until_requests(fake: &Fake, count: usize) {
    while fake.requests().len() < count {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// A server and its client, which has four calls in flight that never end.
async fn busy(then: Vec<Does>) -> (Fake, Client) {
    let fake = Fake::start(Does::InTurn([vec![Does::Hangs; 4], then].concat())).await;
    let client = client(false, &[&fake], true);
    for _ in 0..4 {
        let client = client.clone();
        tokio::spawn(async move { acquire(&client, 0).await });
    }
    until_requests(&fake, 4).await;
    (fake, client)
}

#[tokio::test]
async fn batched_calls_each_get_their_own_response() {
    let held = json!({"status": 409, "body": Problem::new(ErrorCode::LockHeld, "")});
    let not_shared = json!({"status": 400, "body": Problem::new(ErrorCode::InvalidField, "").at("calls")});
    let (fake, client) = busy(vec![answers(&[granted(), held, not_shared]), ok()]).await;
    let results = join_all((0..3).map(|_| acquire(&client, 0))).await;
    let codes: Vec<_> = results.into_iter().map(|result| result.map_err(|error| error.code())).collect();
    assert_eq!(codes, [Ok(()), Err(Some(ErrorCode::LockHeld)), Ok(())]);
    let calls = &bodies(&fake, "/v1/calls")[0]["calls"];
    assert_eq!((&calls[0]["path"], &calls[0]["body"]), (&json!("/v1/locks"), &json!({"wait_ms": 0})));
    assert_ne!(calls[0]["request_id"], calls[1]["request_id"]);
    assert_eq!(fake.ids()[4..], ["", calls[2]["request_id"].as_str().unwrap()]);
}

#[tokio::test]
async fn calls_go_alone_to_a_server_that_does_not_take_them_together() {
    for refusal in [refuses(ErrorCode::RouteNotFound), Does::Responds(403, "<html>".to_owned())] {
        let (fake, client) = busy(vec![refusal, ok()]).await;
        for _ in 0..2 {
            assert!(join_all((0..3).map(|_| acquire(&client, 0))).await.iter().all(Result::is_ok));
        }
        assert_eq!((bodies(&fake, "/v1/calls").len(), bodies(&fake, "/v1/locks").len()), (1, 4 + 6));
    }
}

#[tokio::test]
async fn calls_keep_their_request_ids_if_their_response_is_lost() {
    let (fake, client) = busy(vec![Does::HangsUp, Does::Hangs]).await;
    tokio::select! {
        _ = join_all((0..2).map(|_| acquire(&client, 0))) => panic!("nobody answers"),
        () = async {
            until_requests(&fake, 5).await;
            let calls = bodies(&fake, "/v1/calls").remove(0);
            for id in [0, 1].map(|at| calls["calls"][at]["request_id"].as_str().unwrap().to_owned()) {
                while !fake.requests()[5..].concat().contains(&id) {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            }
        } => {}
    }
    // Their callers have dropped them, so what they may have got goes back.
    while bodies(&fake, "/v1/requests/cancel").len() < 2 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test]
async fn calls_that_wait_or_have_an_id_of_the_user_go_alone() {
    let (fake, client) = busy(vec![ok()]).await;
    let (locks, own) = (client.locks(), AcquireRequest { request_id: Some("x".repeat(20)), ..Default::default() });
    let results = tokio::join!(acquire(&client, 1), acquire(&client, 1), locks.acquire(&own), locks.acquire(&own));
    assert!(matches!(results, (Ok(()), Ok(()), Ok(_), Ok(_))));
    assert_eq!(bodies(&fake, "/v1/locks").len(), 8);
}

#[tokio::test]
async fn the_heartbeats_of_a_round_are_one_request() {
    for http2 in PROTOCOLS {
        let fake = Fake::start(answers(&vec![json!({"status": 200, "body": {"expires_in_ms": 600_000}}); 200])).await;
        let client = client(http2, &[&fake], true);
        let (lease, now) = (Duration::from_secs(600), crate::clock::Moment::now());
        let start = |number: u64| {
            let locks = client.locks();
            // The first one is due. The others have used between a half and three quarters of their interval.
            let used = if number == 0 {
                Duration::from_millis(199_990)
            } else {
                Duration::from_millis(100_000 + 250 * number)
            };
            crate::Lease::start(client.rounds(), now.before(used), lease, move || {
                let locks = locks.clone();
                let request = HeldLockRequest { session: ID.parse().unwrap(), token: None, request_id: None };
                async move { Ok(locks.heartbeat(ID.parse().unwrap(), &request).await?.into()) }
            })
        };
        let leases: Vec<_> = (0..200).rev().map(start).collect();
        for renewed in &leases {
            assert!(renewed.renewed((now + lease * 9 / 10).instant()).await.is_some());
        }
        assert_eq!((fake.requests().len(), bodies(&fake, "/v1/calls").len()), (1, 1));
    }
}

#[tokio::test]
async fn an_older_server_is_not_asked_again_to_watch() {
    let fake = Fake::start(refuses(ErrorCode::RouteNotFound)).await;
    let items = client(false, &[&fake], true).queue("q").items();
    let mut kept = Vec::new();
    for _ in 0..3 {
        kept.push(items.keep(delivery(600_000), Some(Instant::now())).await.unwrap());
        until_requests(&fake, 1).await;
        // In many steps, so that one stall of the machine cannot use up the time.
        for _ in 0..20 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    assert_eq!((fake.requests().len(), bodies(&fake, "/v1/queues/q/deliveries/watch").len()), (1, 1));
    assert!(kept.iter().all(|item| item.lease().valid_until().is_some()));
}
