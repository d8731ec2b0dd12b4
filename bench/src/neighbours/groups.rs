//! Expensive calls of item groups.

use anyhow::Context as _;
use serde_json::{Value, json};

use super::{Neighbour, caller::Caller, stage::Stage};

pub(super) const NEIGHBOURS: &[Neighbour] = &[
    Neighbour::new("fill a group with 1,000 items, seal it, finish it, read its results", |caller, _| {
        let (group, lane) = (json!({"doc": caller.round, "of": caller.number}), json!({"pages": caller.number}));
        let named = json!({"key_values": group});
        caller.post("/v1/item-groups", &named)?;
        let items = vec![json!({"key_values": lane, "group": group}); 1000];
        caller.post("/v1/queues/jobs/items/batch", &json!({"items": items}))?;
        caller.post("/v1/queues/jobs/items", &json!({"key_values": group, "after": [{"group": group}]}))?;
        caller.post("/v1/item-groups/seal", &named)?;
        let query = json!({"where": {"pages": {"eq": caller.number}}});
        let taken = caller.ask("/v1/queues/jobs/dequeue", &json!({"max_items": 1000, "query": query}))?;
        let ack = |item: &Value| json!({"item": item["item"], "lease_token": item["lease_token"], "action": "ack", "output": 1});
        let acks: Vec<_> = taken["items"].as_array().context("a dequeue has items")?.iter().map(ack).collect();
        caller.post("/v1/queues/jobs/settle", &json!({"items": acks}))?;
        caller.post("/v1/item-groups/results", &json!({"key_values": group, "limit": 1000}))?;
        Ok(())
    }),
    Neighbour::new("cancel and retry a group of 1,000,000 items", |caller, _| {
        let group = json!({"doc": "cancelled"});
        caller.post("/v1/item-groups/cancel", &json!({"key_values": group}))?;
        caller.post("/v1/item-groups/get", &json!({"key_values": group, "wait_ms": 200}))?;
        caller.post("/v1/item-groups/retry", &json!({"key_values": group}))?;
        Ok(())
    })
    .after(|stage| fill(stage, "cancelled")),
    Neighbour::new("search a group of 1,000,000 items for failures", |caller, _| {
        caller.post("/v1/item-groups/results", &json!({"key_values": {"doc": "searched"}, "result": "dead"}))?;
        Ok(())
    })
    .after(|stage| fill(stage, "searched")),
];

/// Creates a sealed group of the largest size, in a queue with the same name.
fn fill(stage: &Stage, name: &str) -> anyhow::Result<()> {
    let once = |path: &str, body: Value| stage.each(1, |caller: &mut Caller, _| caller.post(path, &body).map(drop));
    let (group, batches) = (json!({"doc": name}), stage.scaled(1000).min(1000));
    once("/v1/queues", json!({"name": name}))?;
    once("/v1/item-groups", json!({"key_values": group}))?;
    let batch = json!({"items": vec![json!({"key_values": group, "group": group}); 1000]});
    stage.each(batches, |caller, _| caller.post(&format!("/v1/queues/{name}/items/batch"), &batch).map(drop))?;
    once("/v1/item-groups/seal", json!({"key_values": group, "total": batches * 1000}))
}
