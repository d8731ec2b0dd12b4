//! Expensive calls of the queue.

use anyhow::Context as _;
use serde_json::{Value, json};

use super::{Neighbour, caller::Caller};

/// Long enough for a delivery, but short enough that the items are soon available again.
const LEASE_MS: u64 = 500;

pub(super) const NEIGHBOURS: &[Neighbour] = &[
    Neighbour::new("dequeue 1,000 at random, 100,000 channels with a taint of their own", |caller, _| {
        let tolerations = [json!({"operator": "Exists"})];
        let dequeue = json!({"max_items": 1000, "order": "random", "tolerations": tolerations, "lease_ms": LEASE_MS});
        caller.post("/v1/queues/tainted/dequeue", &dequeue)?;
        Ok(())
    }),
    Neighbour::new("dequeue 1,000 at random by a `not` that leaves 0.2% of 500,000 channels", |caller, stage| {
        let query = none_below(stage.channels() - stage.scaled(1000));
        let dequeue = json!({"max_items": 1000, "order": "random", "query": query, "lease_ms": LEASE_MS});
        caller.post("/v1/queues/jobs/dequeue", &dequeue)?;
        Ok(())
    }),
    Neighbour::new("dequeue by a filter that matches nothing, in every order", |caller, stage| {
        let orders = [
            json!("oldest"),
            json!("priority"),
            json!("random"),
            json!("longest_idle"),
            json!({"round_robin": {"cursor": format!("neighbour-{}", caller.number)}}),
            json!({"order_by": [{"key": "suite"}]}),
            json!({"fair": "suite"}),
        ];
        let order = &orders[((caller.number + caller.round) % 7) as usize];
        caller.post("/v1/queues/jobs/dequeue", &json!({"order": order, "query": none_below(stage.channels())}))?;
        Ok(())
    }),
    Neighbour::new("pause and resume 100,000 channels while 4,000 different queries wait", |caller, _| {
        caller.post("/v1/queues/paused/pause", &json!({}))?;
        // Another neighbour may have resumed the queue.
        caller.exchange("POST", "/v1/queues/paused/resume", b"", &mut std::io::sink())?;
        Ok(())
    })
    .after(|stage| {
        stage.each(1, |caller, _| {
            caller.post("/v1/queues", &json!({"name": "paused"}))?;
            // Otherwise each of the queries would search all channels at once.
            caller.post("/v1/queues/paused/pause", &json!({})).map(drop)
        })?;
        let (channels, waiting) = (stage.scaled(100_000), stage.scaled(4000).min(4000));
        let dequeue = move |index| json!({"query": none_below(channels + index), "wait_ms": 300_000});
        stage.wait("/v1/queues/paused/dequeue", (0..waiting).map(dequeue))?;
        stage.enqueue("paused", channels, |index| json!({"commit": index}))
    }),
    Neighbour::new("redrive dead letters into a channel with 200,000 items", |caller, _| {
        caller.post("/v1/queues/letters/dead-letters/redrive", &json!({"max_items": 200}))?;
        dead_letter(caller)
    })
    .after(|stage| {
        stage.each(1, |caller, _| {
            caller.post("/v1/queues", &json!({"name": "letters"}))?;
            (0..200).try_for_each(|_| dead_letter(caller))
        })?;
        stage.enqueue("letters", stage.scaled(200_000), |_| json!({"lane": 1}))
    }),
    Neighbour::new("purge by a query that matches nothing", |caller, stage| {
        caller.post("/v1/queues/jobs/purge", &json!({"query": none_below(stage.channels())}))?;
        Ok(())
    }),
    Neighbour::new("purge 100,000 dead letters by a query that matches nothing", |caller, stage| {
        let query = none_below(stage.channels());
        caller.post("/v1/queues/expired/dead-letters/purge", &json!({"query": query}))?;
        Ok(())
    })
    .after(|stage| {
        let letters = stage.scaled(100_000);
        stage.each(1, |caller, _| {
            caller.post("/v1/queues", &json!({"name": "expired", "max_dead_letters": letters}))?;
            Ok(())
        })?;
        stage.each(letters.div_ceil(1000), |caller, batch| {
            let item = |index| json!({"key_values": {"commit": batch * 1000 + index}, "expires_in_ms": 1});
            let items: Vec<_> = (0..letters.min(1000)).map(item).collect();
            caller.post("/v1/queues/expired/items/batch", &json!({"items": items}))?;
            Ok(())
        })
    }),
    Neighbour::new("enqueue, dequeue and acknowledge 1,000 items a call", |caller, _| {
        let lane = json!({"lane": caller.number});
        let items = vec![json!({"key_values": lane}); 1000];
        caller.post("/v1/queues/jobs/items/batch", &json!({"items": items}))?;
        let query = json!({"where": {"lane": {"eq": caller.number}}});
        let taken = caller.ask("/v1/queues/jobs/dequeue", &json!({"max_items": 1000, "query": query}))?;
        let taken = taken["items"].as_array().context("a dequeue has items")?;
        let ack = |item: &Value| json!({"item": item["item"], "lease_token": item["lease_token"]});
        caller.post("/v1/queues/jobs/items/ack", &json!({"items": taken.iter().map(ack).collect::<Vec<_>>()}))?;
        Ok(())
    }),
    Neighbour::new("change the priority of 500,000 waiting items", |caller, _| {
        caller.post("/v1/queues/jobs/items/change", &json!({"priority": (caller.number + caller.round) % 10}))?;
        Ok(())
    }),
    Neighbour::new("end an item for which 1,000 others wait", |caller, _| {
        let first = json!({"first": caller.number});
        let added = caller.ask("/v1/queues/jobs/items", &json!({"key_values": first}))?;
        let next = json!({"key_values": {"next": caller.number}, "after": [{"item": added["item"]}]});
        let body = format!(r#"{{"items":[{}]}}"#, vec![next.to_string().as_str(); 1000].join(","));
        caller.call("POST", "/v1/queues/jobs/items/batch", body.as_bytes())?;
        let query = json!({"where": {"first": {"eq": caller.number}}});
        let taken = caller.ask("/v1/queues/jobs/dequeue", &json!({"query": query}))?;
        let id = added["item"].as_str().context("an item has an id")?;
        let ack = json!({"lease_token": taken["items"][0]["lease_token"]});
        caller.post(&format!("/v1/queues/jobs/items/{id}/ack"), &ack)?;
        Ok(())
    }),
    Neighbour::new("batches of 15 MB", |caller, stage| {
        caller.call("POST", "/v1/queues/jobs/items/batch", &stage.body)?;
        Ok(())
    })
    .after(|stage| {
        // These are updates of a single item. New items would use up the memory.
        let data = "x".repeat(stage.scaled(1_000_000).min(1_000_000) as usize);
        let item = json!({"key_values": {"lane": 1}, "updatable": true, "data": data});
        stage.body = serde_json::to_vec(&json!({"items": vec![item; 15]}))?;
        Ok(())
    })
    .at_most(3),
    Neighbour::new("create a queue, fill it with 10,000 channels, delete it", |caller, stage| {
        let name = format!("temporary-{}-{}", caller.number, caller.round);
        caller.post("/v1/queues", &json!({"name": name}))?;
        for batch in 0..stage.scaled(10) {
            let item = |index| json!({"key_values": {"commit": batch * 1000 + index}});
            let items: Vec<_> = (0..1000).map(item).collect();
            caller.post(&format!("/v1/queues/{name}/items/batch"), &json!({"items": items}))?;
        }
        caller.call("DELETE", &format!("/v1/queues/{name}"), b"")?;
        Ok(())
    }),
];

/// A condition that no index can evaluate. All channels of `jobs` have a `commit` below the given one, so nothing matches.
pub(super) fn none_below(commit: u64) -> Value {
    json!({"not": {"where": {"commit": {"lt": commit}}}})
}

/// Creates a dead letter. A newer item in its channel may replace it.
fn dead_letter(caller: &mut Caller) -> anyhow::Result<()> {
    let item = json!({"key_values": {"lane": 1}, "updatable": true, "priority": 9, "max_attempts": 1});
    caller.post("/v1/queues/letters/items", &item)?;
    let taken = caller.ask("/v1/queues/letters/dequeue", &json!({"order": "priority"}))?;
    // Another neighbour may have taken the item.
    if let Some(item) = taken["items"].get(0) {
        let id = item["item"].as_str().context("an item has an id")?;
        let nack = json!({"lease_token": item["lease_token"]});
        caller.post(&format!("/v1/queues/letters/items/{id}/nack"), &nack)?;
    }
    Ok(())
}
