//! Item groups whose members have costs under a global limit, and return results. The workers have no filter, and some of their
//! dequeues are sent twice at once, as by a proxy that retries.

use std::collections::BTreeSet;

use futures_util::future::{join, try_join3};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use willow_core::LogVersion;
use willow_core::limiter::{Costs, CreateRule, Limit, ReleaseHold};
use willow_core::payload::{Blob, INLINE_BYTES, PayloadRef};
use willow_core::queue::{
    After, CancelItem, ChangeItemGroup, CreateItemGroup, Delivered, Delivery, Dequeue, GetGroupResults, GetItemGroup,
    GetItemResult, GroupChange, ItemResult, Member, NewItem, Order, Other, Settle, Settlement, Settling, Timing,
};
use willow_model::words::{ItemGroupState, OnFailure};
use willow_model::{Id, KeyValues};
use willow_query::{Filter, Query};

use super::quotas;
use crate::cluster::client::{self, Client, Verdict, queue};
use crate::cluster::lifecycle;
use crate::cluster::scaling::value;
use crate::history::{Micros, Property};
use crate::time;
use crate::workload::{PROBE, TENANTS, rule};

/// The name of the probe, and the unit of its costs.
const GPU: &str = "gpu";
const GPUS: u64 = 4;
const LEASE_MS: u64 = 3_000;
/// How long a group may take after the faults have ended.
const FINISH_US: Micros = 20_000_000;

/// The producer and the workers.
struct FanOut {
    client: Client,
    healed_us: Micros,
    calm_us: Micros,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The members of the current group that no worker has tried to acknowledge.
    unfinished: BTreeSet<String>,
    acknowledged: BTreeSet<Id>,
    is_over: bool,
}

/// Runs one group after the other, and then checks the dequeues and the limit without faults.
pub(super) async fn run(client: Client, mut rng: StdRng, healed_us: Micros, calm_us: Micros) -> Verdict {
    client.run(client::create_queue()).await?;
    client.run(CreateRule { unit: Some(GPU.into()), ..rule(GPU, [(PROBE, value(GPU))], Limit::At(GPUS)) }).await?;
    let fan_out = FanOut { client, healed_us, calm_us, state: Mutex::default() };
    let [first, second] = [(); 2].map(|()| StdRng::seed_from_u64(rng.random()));
    Box::pin(try_join3(fan_out.produce(rng), fan_out.work(first), fan_out.work(second))).await?;
    time::sleep_until_us(calm_us).await;
    if lifecycle::has_version(&fan_out.client.world, LogVersion::NEWEST, calm_us).await {
        fan_out.attempts_agree().await?;
        capacity_is_available(&fan_out.client.probing(Property::Capacity)).await?;
    }
    Ok(())
}

impl FanOut {
    async fn produce(&self, mut rng: StdRng) -> Verdict {
        while time::now_us() < self.healed_us {
            time::sleep_us(rng.random_range(0..1_500_000)).await;
            let tenant = TENANTS[rng.random_range(0..TENANTS.len())];
            let name = format!("group-{}", self.client.world.next_number());
            let members: Vec<_> = (0..rng.random_range(1..4)).map(|index| format!("{name}/{index}")).collect();
            let group = client::key_values(tenant, &name);
            let follow_up = self.submit(tenant, &name, &members).await?;
            self.await_result(follow_up, &name).await?;
            self.check_results(group, &members).await?;
        }
        self.state.lock().is_over = true;
        Ok(())
    }

    /// Creates a group. Returns the id of an item that depends on it.
    async fn submit(&self, tenant: &str, name: &str, members: &[String]) -> Verdict<Id> {
        let (client, group) = (&self.client, client::key_values(tenant, name));
        self.state.lock().unfinished = members.iter().cloned().collect();
        client
            .run(CreateItemGroup { key_values: group.clone(), on_failure: OnFailure::Fail, keep_ms: 600_000 })
            .await?;
        let after = After {
            others: vec![Other::Group(group.clone())],
            ignores_failures: false,
            ended: Vec::new(),
            within: None,
        };
        let timing = Some(Timing { after: Some(after), ..Timing::default() }.into());
        let follow_up = client.enqueue(NewItem { timing, ..client::item(tenant, "follow-up", name) }).await?;
        for (index, data) in (0..).zip(members) {
            let member = Some(Box::new(Member { group: group.clone(), index: Some(index) }));
            let costs = [(GPU, u64::from(index) + 1)].into_iter().collect();
            client.enqueue(NewItem { member, costs, ..client::item(tenant, GPU, data) }).await?;
        }
        let change = GroupChange::Seal { total: Some(members.len() as u32) };
        client.run(ChangeItemGroup { key_values: group, change }).await?;
        Ok(follow_up)
    }

    async fn await_result(&self, item: Id, name: &str) -> Verdict {
        let give_up_us = self.calm_us.max(time::now_us()) + FINISH_US;
        loop {
            let read = GetItemResult { queue: queue(), item, wait_ms: 2_000, within: Filter::all() };
            match self.client.read(read).await? {
                ItemResult::Ended { output, payload, .. } => {
                    let output = payload.map(Blob::Stored).or_else(|| output.map(Blob::Inline));
                    return self.client.ensure(is_result_of(name, output.as_ref()), || format!("{name}: {output:?}"));
                }
                result => self.client.ensure(time::now_us() < give_up_us, || format!("{name} is still {result:?}"))?,
            }
            time::sleep_us(100_000).await;
        }
    }

    async fn check_results(&self, key_values: KeyValues, members: &[String]) -> Verdict {
        let client = &self.client;
        let view = client.read(GetItemGroup { key_values: key_values.clone(), wait_ms: 0 }).await?;
        let counts = [view.counts.total, view.counts.done].map(|count| count as usize);
        client.ensure(view.state == ItemGroupState::Done && counts == [members.len(); 2], || format!("{view:?}"))?;
        let results = client.read(GetGroupResults { key_values, from: 0, limit: 100, result: None }).await?.members;
        let are_right = members.iter().zip(&results).all(|(name, member)| is_result_of(name, member.output.as_ref()));
        client.ensure(are_right && results.len() == members.len(), || format!("{members:?} returned {results:?}"))
    }

    async fn work(&self, mut rng: StdRng) -> Verdict {
        while !self.state.lock().is_over {
            time::sleep_us(rng.random_range(0..600_000)).await;
            let acknowledged = self.state.lock().acknowledged.clone();
            let deliveries = if rng.random_bool(0.3) {
                let [mut first, second] = self.dequeue_twice().await;
                first.extend(second);
                first.dedup_by_key(|delivery| delivery.token);
                first
            } else {
                self.client.run(dequeue(rng.random_range(0..3_000))).await?
            };
            for delivery in deliveries {
                self.client
                    .ensure(!acknowledged.contains(&delivery.item), || format!("it runs again: {delivery:?}"))?;
                time::sleep_us(rng.random_range(0..200_000)).await;
                self.finish(&delivery).await?;
            }
        }
        Ok(())
    }

    async fn finish(&self, delivery: &Delivery) -> Verdict {
        let name = String::from_utf8_lossy(&delivery.data).into_owned();
        let is_early = {
            let unfinished = &mut self.state.lock().unfinished;
            unfinished.remove(&name);
            unfinished.iter().any(|member| member.starts_with(&format!("{name}/")))
        };
        self.client.ensure(!is_early, || format!("the follow-up of {name} runs before its members have ended"))?;
        let how = Settling::Ack { again_in_ms: None, output: Some(result_of(&name).into()) };
        let delivered = Delivered { item: delivery.item, token: delivery.token };
        let settle =
            Settle { queue: queue(), settlements: vec![Settlement { delivered, how, report: None }], next: None };
        // The lease may have expired.
        if self.client.run(settle).await?.results.iter().all(Result::is_ok) {
            self.state.lock().acknowledged.insert(delivery.item);
        }
        Ok(())
    }

    /// Sends one request to two nodes at once. Returns what each attempt got.
    async fn dequeue_twice(&self) -> [Vec<Delivery>; 2] {
        let request = self.client.new_request();
        let attempt = || self.client.attempt(self.client.any_place(), request, dequeue(0));
        <[_; 2]>::from(Box::pin(join(attempt(), attempt())).await).map(Result::unwrap_or_default)
    }

    /// Every tenant has work, so two attempts could take items in different partitions.
    async fn attempts_agree(&self) -> Verdict {
        for tenant in TENANTS {
            self.client.enqueue(client::item(tenant, "twins", tenant)).await?;
        }
        let client = self.client.probing(Property::OverlappingAttempts);
        for _ in TENANTS {
            let attempts = self.dequeue_twice().await;
            let items = attempts.each_ref().map(|taken| taken.first().map(|delivery| delivery.item));
            let differ = matches!(items, [Some(first), Some(second)] if first != second);
            client.ensure(!differ, || format!("one request has taken {items:?}"))?;
            if let Some(delivery) = attempts.iter().flatten().next() {
                self.finish(delivery).await?;
            }
        }
        Ok(())
    }
}

/// An item that does not fit reserves nothing after its worker has left. And the faults have leaked no capacity.
async fn capacity_is_available(client: &Client) -> Verdict {
    let release = |hold| client.run(ReleaseHold { hold, used: Costs::NONE, feedback: None });
    let first = quotas::take(client, TENANTS[0], GPU, 1).await?;
    let costs = [(GPU, GPUS)].into_iter().collect();
    let heavy = client.enqueue(NewItem { costs, ..client::item(TENANTS[1], GPU, "heavy") }).await?;
    let taken = client.run(dequeue(0)).await?;
    client.ensure(taken.iter().all(|delivery| delivery.item != heavy), || "the limit is exceeded".to_owned())?;
    for tenant in &TENANTS[2..5] {
        release(quotas::take(client, tenant, GPU, GPUS - 1).await?).await?;
    }
    client.run(CancelItem { queue: queue(), item: heavy, within: None }).await?;
    release(first).await?;
    release(quotas::take(client, TENANTS[5], GPU, GPUS).await?).await.map(drop)
}

pub(super) fn dequeue(wait_ms: u64) -> Dequeue {
    Dequeue {
        queue: queue(),
        query: Query::default(),
        order: Order::Oldest,
        tolerations: vec![],
        max_items: 1,
        lease_ms: Some(LEASE_MS),
        wait_ms,
        consumer: None,
        is_prefetch: false,
        batch: None,
        version: None,
    }
}

/// JSON. Some results are large enough for the payload store.
fn result_of(name: &str) -> Vec<u8> {
    let padding = if name.ends_with('1') { INLINE_BYTES } else { 0 };
    format!("\"{name}{:padding$}\"", "").into_bytes()
}

fn is_result_of(name: &str, output: Option<&Blob>) -> bool {
    match output {
        Some(Blob::Inline(data)) => **data == *result_of(name),
        Some(Blob::Stored(stored)) => *stored == PayloadRef::of(&result_of(name)),
        None => false,
    }
}
