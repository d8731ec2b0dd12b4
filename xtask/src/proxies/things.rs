//! What callers can hold and wait for: a lock, a hold under a limit, or an item of a queue.

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::caller::{Call, Entrance};

/// Longer than the test.
const LEASE_MS: u64 = 600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ThingKind {
    Lock,
    Hold,
    Item,
}

/// One of them. Only one caller can have it at a time.
#[derive(Clone, Debug)]
pub(super) struct Thing {
    kind: ThingKind,
    name: String,
}

impl Thing {
    pub(super) fn new(entrance: &Entrance, kind: ThingKind, name: &str) -> anyhow::Result<Self> {
        let name = format!("{name}-{kind:?}").to_lowercase();
        match kind {
            ThingKind::Lock => {}
            ThingKind::Hold => {
                let rule = json!({"name": name, "key_values": {"test": name}, "limit": 1});
                entrance.ask(&Call::post("/v1/limiter/rules", rule))?;
            }
            ThingKind::Item => {
                entrance.ask(&Call::post("/v1/queues", json!({"name": name})))?;
                let item = json!({"key_values": {"test": name}});
                entrance.ask(&Call::post(&format!("/v1/queues/{name}/items"), item))?;
            }
        }
        Ok(Self { kind, name })
    }

    /// Its key value, as text.
    pub(super) fn key_value(&self) -> String {
        format!("test={}", self.name)
    }

    /// The call that acquires it, waiting for up to this long.
    pub(super) fn take(&self, wait_ms: u64) -> Call {
        let key_values = json!({"test": self.name});
        match self.kind {
            ThingKind::Lock => {
                Call::post("/v1/locks", json!({"key_values": key_values, "ttl_ms": LEASE_MS, "wait_ms": wait_ms}))
            }
            ThingKind::Hold => {
                let request = json!({"key_values": key_values, "hold": {"ttl_ms": LEASE_MS}, "wait_ms": wait_ms});
                Call::post("/v1/limiter/counters/increment", request)
            }
            ThingKind::Item => {
                let request = json!({"lease_ms": LEASE_MS, "wait_ms": wait_ms});
                Call::post(&format!("/v1/queues/{}/dequeue", self.name), request)
            }
        }
    }

    /// Releases what a caller got with this response.
    pub(super) fn give_back(&self, entrance: &Entrance, answer: &Value) -> anyhow::Result<()> {
        let call = match self.kind {
            ThingKind::Lock => {
                let lock = &answer["locks"][0];
                let path = format!("/v1/locks/{}/release", lock["lock"].as_str().context("the lock")?);
                Call::post(&path, json!({"session": answer["session"], "token": lock["token"]}))
            }
            ThingKind::Hold => Call::post("/v1/limiter/holds/release", json!({"hold": answer["hold"]["id"]})),
            ThingKind::Item => {
                let item = &answer["items"][0];
                let id = item["item"].as_str().with_context(|| format!("no item has come: {answer}"))?;
                let path = format!("/v1/queues/{}/items/{id}/release", self.name);
                Call::post(&path, json!({"lease_token": item["lease_token"]}))
            }
        };
        entrance.insist(&call, None).map(drop)
    }

    /// Fails if a caller can acquire it now without waiting.
    pub(super) fn is_taken(&self, entrance: &Entrance) -> anyhow::Result<()> {
        let answer = entrance.call(&self.take(0))?.context("the connection broke")?;
        let is_refused = match self.kind {
            ThingKind::Lock | ThingKind::Hold => matches!(answer.status, 409 | 423 | 429),
            ThingKind::Item => answer.ok()?["items"].as_array().is_some_and(Vec::is_empty),
        };
        ensure!(is_refused, "somebody else got the {:?}: {}", self.kind, answer.text);
        Ok(())
    }

    /// How many callers wait for it.
    pub(super) fn waiting(&self, entrance: &Entrance) -> anyhow::Result<u64> {
        let query = json!({"where": {"test": {"eq": self.name}}});
        let (call, place) = match self.kind {
            ThingKind::Lock => (Call::post("/v1/locks/query", query), "/items/0/waiting"),
            ThingKind::Hold => (Call::post("/v1/limiter/buckets/query", query), "/items/0/waiting"),
            ThingKind::Item => (Call::get(&format!("/v1/queues/{}", self.name)), "/consumers_waiting"),
        };
        Ok(entrance.ask(&call)?.pointer(place).and_then(Value::as_u64).unwrap_or_default())
    }
}
