//! Expensive calls of the Limiter.

use serde_json::{Value, json};

use super::{
    Neighbour,
    stage::{FACETS, Stage, counter},
};

/// A limit that is never reached.
const LIMIT: u64 = 1 << 40;

pub(super) const NEIGHBOURS: &[Neighbour] = &[
    Neighbour::new("create and delete a rule over 300,000 counters", |caller, _| {
        let name = format!("neighbour-{}", caller.number);
        let key_values = facets(caller.number, |is_chosen| is_chosen.then(|| json!({"any": true})));
        caller.post("/v1/limiter/rules", &json!({"name": name, "key_values": key_values, "limit": LIMIT}))?;
        caller.call("DELETE", &format!("/v1/limiter/rules/{name}"), b"")?;
        Ok(())
    }),
    Neighbour::new("create and delete an override over 300,000 counters", |caller, _| {
        let name = format!("neighbour-{}", caller.number);
        let key_values = facets(caller.number, |is_chosen| Some(if is_chosen { json!("all") } else { any() }));
        let path = "/v1/limiter/rules/all/overrides";
        caller.post(path, &json!({"name": name, "key_values": key_values, "limit": LIMIT}))?;
        caller.call("DELETE", &format!("{path}/{name}"), b"")?;
        Ok(())
    })
    .after(|stage| {
        stage.each(1, |caller, _| {
            let key_values = facets(0, |_| Some(any()));
            caller.post("/v1/limiter/rules", &json!({"name": "all", "key_values": key_values, "limit": LIMIT}))?;
            Ok(())
        })
    }),
    Neighbour::new("change a limit that 4,000 calls wait for", |caller, _| {
        let limit = json!({"limit": 1 + (caller.number + caller.round) % 1000, "mode": "enforce"});
        caller.call("PUT", "/v1/limiter/rules/crowded", &serde_json::to_vec(&limit)?)?;
        Ok(())
    })
    .after(|stage| crowd(stage, 1)),
    Neighbour::new("create and delete a share of a limit that 4,000 calls wait for", |caller, _| {
        let (name, path) = (format!("share-{}", caller.number), "/v1/limiter/rules/crowded/overrides");
        let key_values = json!({"crowd": any(), "team": name});
        caller.post(path, &json!({"name": name, "key_values": key_values, "limit": "unlimited", "guarantee": 1}))?;
        caller.call("DELETE", &format!("{path}/{name}"), b"")?;
        Ok(())
    })
    .after(|stage| crowd(stage, 1000)),
    Neighbour::new("count 1,000 calls in windows of 100 ms", |caller, _| {
        for index in 0..1000 {
            let begun = json!({"key_values": {"window": caller.number, "call": index % 10}});
            caller.post("/v1/limiter/counters/increment", &begun)?;
        }
        Ok(())
    })
    .after(|stage| {
        stage.each(1, |caller, _| {
            let rule = json!({"name": "windows", "key_values": {"window": any()}, "limit": LIMIT, "per_ms": 100});
            caller.post("/v1/limiter/rules", &rule)?;
            Ok(())
        })
    }),
    Neighbour::new("increment and decrement by 127 KB of key values", |caller, _| {
        let value = format!("{}-{}-{}", caller.number, caller.round, "x".repeat(4000));
        let key_values: Value = (0..32).map(|key| (format!("key-{key}"), json!(value))).collect();
        let body = serde_json::to_vec(&json!({"key_values": key_values}))?;
        caller.call("POST", "/v1/limiter/counters/increment", &body)?;
        caller.call("POST", "/v1/limiter/counters/decrement", &body)?;
        Ok(())
    })
    .at_most(200),
    Neighbour::new("hold 100 counters, and let the holds end", |caller, _| {
        for index in 0..100 {
            let hold = json!({"key_values": counter(index), "hold": {"ttl_ms": 100}});
            caller.post("/v1/limiter/counters/increment", &hold)?;
        }
        Ok(())
    }),
];

/// Makes 4,000 requests wait for more capacity than the limit has.
fn crowd(stage: &mut Stage, limit: u64) -> anyhow::Result<()> {
    stage.each(1, |caller, _| {
        let rule = json!({"name": "crowded", "key_values": {"crowd": any()}, "limit": limit});
        caller.post("/v1/limiter/rules", &rule)?;
        // If all kinds share a server, the rule is there already, with whatever limit the last neighbour gave it.
        let limit = json!({"limit": limit, "mode": "enforce"});
        caller.call("PUT", "/v1/limiter/rules/crowded", &serde_json::to_vec(&limit)?)?;
        caller.post("/v1/limiter/counters/increment", &json!({"key_values": {"crowd": 1}}))?;
        Ok(())
    })?;
    let increment = |amount| json!({"key_values": {"crowd": 1}, "amount": 1000 + amount, "wait_ms": 300_000});
    stage.wait("/v1/limiter/counters/increment", (0..stage.scaled(4000).min(4000)).map(increment))
}

fn any() -> Value {
    json!({"any": true})
}

/// Key values for a subset of the facets. Each of up to 63 neighbours gets another subset.
fn facets(neighbour: u64, value: impl Fn(bool) -> Option<Value>) -> Value {
    let choice = neighbour % 63 + 1;
    let chosen = FACETS.iter().enumerate().map(|(bit, key)| (key, choice >> bit & 1 == 1));
    chosen.filter_map(|(key, is_chosen)| Some(((*key).to_owned(), value(is_chosen)?))).collect()
}
