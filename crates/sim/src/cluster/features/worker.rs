//! What the probes of jobs do as producers and workers.

use rand::RngExt;
use rand::rngs::StdRng;
use willow_core::limiter::Selector;
use willow_core::payload::{INLINE_BYTES, PayloadRef};
use willow_core::queue::{
    Counts, Data, Delivered, Delivery, Dequeue, GetQueue, NewItem, Settle, Settled, Settlement, Settling, TASK_KEY,
};
use willow_model::KeyValues;

use super::fan_out;
use crate::cluster::client::{Client, Verdict};
use crate::history::Micros;
use crate::workload::{PROBE, TENANT, TENANTS};

/// How long a job may take. This is longer than the random faults last.
pub(super) const FINISH_US: Micros = 60_000_000;
pub(super) const PAUSE_US: Micros = 400_000;

pub(super) const ACK: Settling = Settling::Ack { again_in_ms: None, output: None };

pub(super) const fn nack(gives_up: bool) -> Settling {
    Settling::Nack { delay_ms: None, position: None, reason: None, gives_up, output: None }
}

pub(super) fn named(queue: &str) -> Selector {
    Selector::Name(queue.into())
}

pub(super) fn any<T: Copy>(all: &[T], rng: &mut StdRng) -> T {
    all[rng.random_range(0..all.len())]
}

pub(super) fn any_tenant(rng: &mut StdRng) -> &'static str {
    any(&TENANTS, rng)
}

pub(super) fn key_values(tenant: &str, probe: &str, task: &str) -> KeyValues {
    KeyValues::user([(TENANT, tenant), (PROBE, probe), (TASK_KEY, task)]).expect("short names are valid key values")
}

/// A job with unique data, which is sometimes large enough for the payload store.
pub(super) fn job(client: &Client, key_values: KeyValues) -> NewItem {
    let number = client.world.next_number();
    let width = if number.is_multiple_of(5) { 2 * INLINE_BYTES } else { 0 };
    NewItem::new(key_values, format!("{number:width$}").into_bytes().into(), "text/plain")
}

pub(super) fn is_data(data: &Data, inline: Option<&Data>, stored: Option<PayloadRef>) -> bool {
    stored.map_or_else(|| inline == Some(data), |stored| stored == PayloadRef::of(data))
}

/// Takes what a queue has now.
pub(super) fn dequeue(queue: &str) -> Dequeue {
    Dequeue { queue: named(queue), max_items: 20, lease_ms: Some(1_500), ..fan_out::dequeue(0) }
}

/// Returns a result for each delivery: `None` if its lease has expired.
pub(super) async fn settle(
    client: &Client,
    queue: &str,
    all: Vec<(&Delivery, Settling)>,
) -> Verdict<Vec<Option<Settled>>> {
    if all.is_empty() {
        return Ok(Vec::new());
    }
    let settlement = |(delivery, how): (&Delivery, Settling)| Settlement {
        delivered: Delivered { item: delivery.item, token: delivery.token },
        how,
        report: None,
    };
    let settlements = all.into_iter().map(settlement).collect();
    let reply = client.run(Settle { queue: named(queue), settlements, next: None }).await?;
    Ok(reply.results.into_iter().map(Result::ok).collect())
}

/// The number of the jobs of a queue that have not ended.
pub(super) async fn unfinished(client: &Client, queue: &str) -> Verdict<u64> {
    let Counts { waiting, delayed, in_flight } = client.read(GetQueue { queue: named(queue) }).await?.counts;
    Ok(waiting + delayed + in_flight)
}
