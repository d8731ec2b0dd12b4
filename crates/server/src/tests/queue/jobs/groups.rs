//! Item groups, and dependencies across queues.

use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::{Jobs, assert_has};
use crate::tests::security::access::Guarded;

fn doc() -> Value {
    json!({"key_values": {"doc": 7}})
}

/// An open group with members in `q`, for which an item of `other` waits.
async fn fan_out(on_failure: &str, pages: u32) -> Jobs {
    let jobs = Jobs::start(&[]).await;
    jobs.post("item-groups", json!({"key_values": {"doc": 7}, "on_failure": on_failure})).await;
    jobs.post("queues/other/items", json!({"key_values": {"doc": 7}, "after": [{"group": {"doc": 7}}]})).await;
    let page = |index| json!({"key_values": {"tenant": "a"}, "group": {"doc": 7}, "group_index": index});
    // The second call adds nothing.
    for _ in 0..2 {
        jobs.post("queues/q/items/batch", json!({"items": (0..pages).map(page).collect::<Vec<_>>()})).await;
    }
    jobs
}

#[tokio::test]
async fn the_waiting_item_starts_after_the_seal_and_reads_all_results_in_order() {
    let jobs = fan_out("fail", 120).await;
    for _ in 0..120 {
        let page = jobs.next("q").await;
        jobs.settle(&page, json!({"action": "ack", "output": page["group_index"]})).await;
    }
    assert!(jobs.take("other").await.is_empty());
    assert_has(&jobs.post("item-groups/seal", doc()).await, &json!({"state": "done", "total": 120, "done": 120}));
    assert_eq!(jobs.next("other").await["after_groups"], json!([{"doc": 7}]));
    let (mut request, mut outputs) = (json!({"key_values": {"doc": 7}, "limit": 50}), Vec::new());
    for _ in 0..3 {
        let page = jobs.post("item-groups/results", request.clone()).await;
        outputs.extend(page["items"].as_array().unwrap().iter().map(|member| member["output"].as_u64().unwrap()));
        request["page_token"] = page["next_page_token"].clone();
    }
    assert_eq!((outputs, &request["page_token"]), ((0..120).collect(), &Value::Null));
}

#[tokio::test]
async fn an_early_failure_has_the_chosen_effect_and_a_retry_undoes_it() {
    for (on_failure, done) in [("fail", 2), ("cancel", 0), ("continue", 2)] {
        let jobs = fan_out(on_failure, 3).await;
        jobs.settle(&jobs.next("q").await, json!({"action": "nack", "give_up": true})).await;
        for _ in 0..done {
            jobs.settle(&jobs.next("q").await, json!({"action": "ack"})).await;
        }
        jobs.post("item-groups/seal", doc()).await;
        let group = jobs.until("item-groups/get", doc(), |group| group["ended_ago_ms"].is_u64()).await;
        assert_has(&group, &json!({"done": done, "failed": 1, "cancelled": 2 - done}));
        if on_failure != "continue" {
            jobs.until("queues/other/dead-letters/query", json!({}), |page| page["items"][0].is_object()).await;
            jobs.post("item-groups/retry", doc()).await;
            for _ in done..3 {
                assert!(jobs.take("other").await.is_empty());
                jobs.settle(&jobs.next("q").await, json!({"action": "ack"})).await;
            }
        }
        jobs.next("other").await;
    }
}

#[tokio::test]
async fn an_item_waits_for_an_item_of_another_queue() {
    let jobs = Jobs::start(&[]).await;
    let first = jobs.add("a", json!({})).await;
    jobs.post("queues/other/items", json!({"key_values": {"doc": 7}, "after": [{"item": first, "queue": "q"}]})).await;
    assert!(jobs.take("other").await.is_empty());
    jobs.settle(&jobs.next("q").await, json!({"action": "ack"})).await;
    jobs.next("other").await;
}

#[tokio::test]
async fn callers_see_only_what_is_theirs() {
    let guarded = Guarded::start().await;
    let (admin, group) = (&guarded.admin, json!({"key_values": {"team": "a"}}));
    let member = |team: &str| json!({"key_values": {"team": team}, "group": {"team": "a"}});
    guarded.post(admin, "/v1/queues", json!({"name": "q"})).await.ok(201);
    guarded.post(admin, "/v1/item-groups", group.clone()).await.ok(200);
    let item = guarded.post(admin, "/v1/queues/q/items", member("a")).await.ok(201)["item"].clone();
    let taken = guarded.post(admin, "/v1/queues/q/dequeue", json!({})).await.ok(200);
    let ack = json!({"item": item, "lease_token": taken["items"][0]["lease_token"], "action": "ack", "output": 1});
    guarded.post(admin, "/v1/queues/q/settle", json!({"items": [ack]})).await.ok(200);
    let rerun = format!("/v1/queues/q/finished-items/{}/rerun", item.as_str().unwrap());

    for (team, is_owner) in [("b", false), ("a", true)] {
        let grant =
            json!({"allow": ["queues.read", "queues.manage", "items.add"], "where": format!("team = {team:?}")});
        let token = guarded.add(team, grant).await;
        for path in ["/v1/item-groups/query", "/v1/queues/q/finished-items/query"] {
            assert_eq!(guarded.post(&token, path, json!({})).await.ok(200)["items"][0].is_object(), is_owner, "{path}");
        }
        let calls = ["get", "results", "seal", "cancel"].map(|call| (format!("/v1/item-groups/{call}"), group.clone()));
        for (path, body) in
            [(rerun.clone(), json!({})), ("/v1/queues/q/items".to_owned(), member(team))].into_iter().chain(calls)
        {
            let reply = guarded.post(&token, &path, body).await;
            assert_eq!(reply.status.is_success(), is_owner, "{path}: {}", reply.json());
        }
    }
    let stranger = guarded.add("stranger", json!({"allow": ["locks.read"]})).await;
    guarded.post(&stranger, "/v1/item-groups/results", group).await.problem(ErrorCode::Forbidden);
}
