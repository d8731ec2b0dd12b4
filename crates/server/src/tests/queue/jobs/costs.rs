//! Costs by unit, and their correction.

use serde_json::{Value, json};

use super::{HOUR_MS, Jobs, assert_has};

fn tokens(limit: u64) -> Value {
    json!({"name": "tokens", "unit": "tokens", "limit": limit, "per_ms": 60_000})
}

#[tokio::test]
async fn an_item_needs_both_tokens_and_a_slot() {
    let jobs = Jobs::start(&[tokens(1900), json!({"name": "slots", "limit": 2})]).await;
    for _ in 0..3 {
        jobs.add("small", json!({"costs": {"tokens": 10}})).await;
    }
    assert_eq!(jobs.take("q").await.len(), 2);
    jobs.add("large", json!({"costs": {"tokens": 1500}})).await;
    let second = jobs.add("large", json!({"costs": {"tokens": 1500}})).await;
    let taken = jobs.take("q").await;
    assert_eq!(taken.len(), 1);
    let why = jobs.get(&format!("queues/q/items/{second}/explain")).await;
    let denied = json!({"unit": "tokens", "requested": 1500, "used": 1500, "limit": 1900, "retry_after_ms": 60_000});
    assert_has(&why["channel"]["reasons"][0]["denied_by"][0], &denied);

    jobs.settle(&taken[0], json!({"action": "ack", "used": {"tokens": 400}})).await;
    assert_has(&jobs.next("q").await, &json!({"item": second, "costs": {"tokens": 1500}}));
}

#[tokio::test]
async fn usage_counts_in_the_window_in_which_the_work_started() {
    let jobs = Jobs::start(&[tokens(1000)]).await;
    jobs.add("a", json!({"costs": {"tokens": 100}})).await;
    let first = jobs.next("q").await;
    jobs.server.clock.advance(50_000);
    jobs.settle(&first, json!({"action": "ack", "used": {"tokens": 950}})).await;
    jobs.add("a", json!({"costs": {"tokens": 1000}})).await;
    assert!(jobs.take("q").await.is_empty());
    jobs.server.clock.advance(15_000);
    let slow = jobs.next("q").await;

    // A refund for a window that has passed does not free capacity in this one.
    jobs.server.clock.advance(70_000);
    for _ in 0..2 {
        jobs.add("a", json!({"costs": {"tokens": 600}})).await;
    }
    jobs.next("q").await;
    jobs.settle(&slow, json!({"action": "ack", "used": {"tokens": 1}})).await;
    assert!(jobs.take("q").await.is_empty());
}

#[tokio::test]
async fn a_quota_starts_anew_on_its_anchor_date() {
    // The clock starts at 2027-01-15 08:00 UTC.
    for (each, days) in [("month", 2), ("year", 61)] {
        let jobs =
            Jobs::start(&[json!({"name": "quota", "limit": 1, "each": each, "anchor_date": "2025-03-17"})]).await;
        for _ in 0..2 {
            jobs.add("a", json!({})).await;
        }
        jobs.settle(&jobs.next("q").await, json!({"action": "ack"})).await;
        jobs.server.clock.advance((days * 24 - 9) * HOUR_MS);
        assert!(jobs.take("q").await.is_empty(), "{each}");
        jobs.server.clock.advance(HOUR_MS + 1000);
        jobs.next("q").await;
    }
}
