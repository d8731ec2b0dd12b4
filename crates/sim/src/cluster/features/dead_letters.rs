//! A queue that keeps one dead letter in memory, and archives all others. The probe knows the state of each of its items, so it can
//! compare the records with it during faults.
//!
//! ```text
//!  enqueue ──► done
//!         └──► dead ──► redriven in the next round ──► done
//!                  ├──► purged in the next round
//!                  ├──► erased in the next round
//!                  └──► redriven at the end, after all moves ──► done
//! ```

use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt;
use rand::rngs::StdRng;
use willow_core::limiter::Selector;
use willow_core::partition::PartitionError;
use willow_core::payload::{INLINE_BYTES, PayloadRef};
use willow_core::queue::{
    CreateQueue, Data, Delivered, Delivery, Dequeue, Enqueue, GetBulkOperation, GetQueue, JobState, NewItem,
    PurgeDeadLetters, QueueConfig, Redrive, Report, Settle, Settlement, Settling,
};
use willow_core::{Feature, Refusal};
use willow_model::{Id, Key, KeyValues};
use willow_node::Node;
use willow_query::{Filter, Op, Query};

use super::{erasure, fan_out};
use crate::cluster::client::{self, Client, Verdict};
use crate::cluster::scaling::{self, value};
use crate::cluster::{jobs, lifecycle};
use crate::history::Micros;
use crate::time;
use crate::workload::{PROBE, TENANT, TENANTS};

const QUEUE: &str = "letters";
/// The key whose value says when a dead letter is redriven, purged or erased. A delayed copy of such a command finds nothing new.
const BATCH: &str = "batch";
/// The batch of the dead letters that stay until the end.
const KEPT: &str = "kept";
const ITEMS_PER_ROUND: usize = 12;
/// How long an item or an operation may take. This is longer than the random faults last.
const FINISH_US: Micros = 60_000_000;
const PAUSE_US: Micros = 200_000;

/// The items of the queue, as the probe knows them.
pub(in crate::cluster) struct Letters {
    client: Client,
    items: BTreeMap<Id, Item>,
}

#[derive(Debug)]
struct Item {
    tenant: &'static str,
    /// The batch in which it dies. `None` if it succeeds.
    batch: Option<String>,
    data: Data,
    state: JobState,
}

/// Runs rounds from `from_us` until `healed_us`, and at least one. Then it waits until the space has stopped scaling, and redrives what is left.
pub(super) async fn run(client: Client, mut rng: StdRng, from_us: Micros, healed_us: Micros) -> Verdict {
    time::sleep_until_us(from_us).await;
    let world = client.world.clone();
    let mut letters = Letters::create(client).await?;
    for round in 0.. {
        let [redriven, purged, erased] = ["redriven", "purged", "erased"].map(|fate| format!("{fate}-{round}"));
        let is_erasing = rng.random_bool(0.4) && lifecycle::has_version(&world, Feature::Erasure.since(), 0).await;
        let last = if is_erasing { &*erased } else { KEPT };
        let batches = [None, Some(&*redriven), Some(&*redriven), Some(&*purged), Some(KEPT), Some(last)];
        let mut item = |_| (TENANTS[rng.random_range(0..TENANTS.len())], batches[rng.random_range(0..batches.len())]);
        letters.add((0..ITEMS_PER_ROUND).map(&mut item).collect()).await?;
        time::sleep_us(rng.random_range(500_000..3_000_000)).await;
        letters.take(Some(&purged), JobState::Purged).await?;
        letters.take(Some(&redriven), JobState::Waiting).await?;
        if is_erasing {
            erasure::erase(&letters.client, BATCH, &erased, QUEUE).await?;
            letters.items.retain(|_, item| item.batch.as_ref() != Some(&erased));
        }
        letters.check().await?;
        if time::now_us() >= healed_us {
            break;
        }
    }
    scaling::has_ended(&letters.client.world).await?;
    letters.take(None, JobState::Waiting).await?;
    letters.check().await?;
    letters.check_payloads().await
}

impl Letters {
    async fn create(client: Client) -> Verdict<Self> {
        let config = QueueConfig { max_dead_letters: 1, ..client::create_queue().config };
        client.run(CreateQueue { name: QUEUE.into(), key_values: None, config }).await?;
        Ok(Self { client, items: BTreeMap::new() })
    }

    /// Creates the queue with dead letters of all tenants, mixed in their segments.
    pub(in crate::cluster) async fn of_all_tenants(client: Client) -> Verdict<Self> {
        let mut letters = Self::create(client).await?;
        for _ in 0..2 {
            letters.add(TENANTS.map(|tenant| (tenant, Some(KEPT))).into()).await?;
        }
        Ok(letters)
    }

    /// Redrives and completes the dead letters of all tenants but one, without a call that needs the partition of that one.
    pub(in crate::cluster) async fn redrive_all_but(&mut self, lost: &str) -> Verdict {
        self.items.retain(|_, item| item.tenant != lost);
        for tenant in TENANTS.into_iter().filter(|tenant| *tenant != lost) {
            self.client.run(Redrive::new(queue(), Some(with(TENANT, tenant)), u32::MAX)).await?;
        }
        self.items.values_mut().for_each(|item| (item.state, item.batch) = (JobState::Waiting, None));
        self.work().await
    }

    /// Enqueues items by their tenant and batch, and works on them.
    async fn add(&mut self, items: Vec<(&'static str, Option<&str>)>) -> Verdict {
        let new_item = |(tenant, batch): &(&str, Option<&str>)| {
            let pairs = [(TENANT, *tenant), (PROBE, QUEUE), (BATCH, batch.unwrap_or("none"))];
            let key_values = KeyValues::user(pairs).expect("short names are valid key values");
            NewItem::new(key_values, data_of(self.client.world.next_number()), "text/plain")
        };
        let new: Vec<_> = items.iter().map(new_item).collect();
        let replies = self.client.run(Enqueue { queue: queue(), items: new.clone() }).await?;
        for (((tenant, batch), NewItem { data, .. }), reply) in items.into_iter().zip(new).zip(replies) {
            let id = reply.map_err(|error| self.client.broken(format!("an item is refused: {error}")))?.item;
            self.items.insert(id, Item { tenant, batch: batch.map(str::to_owned), data, state: JobState::Waiting });
        }
        self.work().await
    }

    /// Ends all waiting items. Each dequeue names a tenant, so it misses an item that is in another partition.
    async fn work(&mut self) -> Verdict {
        let give_up_us = time::now_us() + FINISH_US;
        loop {
            let waiting = || self.items.iter().filter(|(_, item)| item.state == JobState::Waiting);
            let tenants: BTreeSet<_> = waiting().map(|(_, item)| item.tenant).collect();
            if tenants.is_empty() {
                return Ok(());
            }
            let missing = || waiting().map(|(id, item)| format!("{id} of {}", item.tenant)).collect::<Vec<_>>();
            self.client.ensure(time::now_us() < give_up_us, || format!("never delivered: {:?}", missing()))?;
            let mut deliveries = Vec::new();
            for tenant in tenants {
                let dequeue = Dequeue { queue: queue(), query: with(TENANT, tenant), ..fan_out::dequeue(0) };
                deliveries.extend(self.client.run(Dequeue { max_items: 50, ..dequeue }).await?);
            }
            if deliveries.is_empty() {
                time::sleep_us(5 * PAUSE_US).await;
            } else {
                self.settle(deliveries).await?;
            }
        }
    }

    async fn settle(&mut self, mut deliveries: Vec<Delivery>) -> Verdict {
        // This mixes the tenants in the segments.
        deliveries.sort_by_key(|delivery| delivery.item);
        let mut settlements = Vec::new();
        for delivery in &deliveries {
            let is_due =
                |item: &&Item| item.state == JobState::Waiting && item.has(Some(&delivery.data), delivery.payload);
            let item = self.items.get(&delivery.item).filter(is_due);
            let item = item.ok_or_else(|| self.client.broken(format!("this must not be delivered: {delivery:?}")))?;
            let how = match item.batch {
                Some(_) => {
                    Settling::Nack { delay_ms: None, position: None, reason: None, gives_up: true, output: None }
                }
                None => Settling::Ack { again_in_ms: None, output: None },
            };
            let report = Some(Report { logs: Some(b"log".as_slice().into()), ..Report::default() }.into());
            settlements.push(Settlement {
                delivered: Delivered { item: delivery.item, token: delivery.token },
                how,
                report,
            });
        }
        let results = self.client.run(Settle { queue: queue(), settlements, next: None }).await?.results;
        // The leases of the others have expired.
        for (delivery, _) in deliveries.iter().zip(results).filter(|(_, result)| result.is_ok()) {
            self.items.entry(delivery.item).and_modify(|item| {
                item.state = if item.batch.is_some() { JobState::Dead } else { JobState::Done };
            });
        }
        Ok(())
    }

    /// Purges or redrives the dead letters of a batch, or all of them. Those that come back are completed.
    async fn take(&mut self, batch: Option<&str>, next: JobState) -> Verdict {
        let (client, query) = (&self.client, batch.map(|batch| with(BATCH, batch)));
        let id = Id::from_u128(client.world.next_number().into());
        let purge = PurgeDeadLetters { queue: queue(), query: query.clone(), max_items: u32::MAX, operation: Some(id) };
        let redrive = Redrive { operation: Some(id), ..Redrive::new(queue(), query, u32::MAX) };
        let give_up_us = time::now_us() + FINISH_US;
        while let Err(refusal) = match next {
            JobState::Purged => client.send(client.new_request(), purge.clone()).await?.reply.map(drop),
            _ => client.send(client.new_request(), redrive.clone()).await?.reply.map(drop),
        } {
            // If values have moved since a lost attempt, the error asks for a new request.
            let has_moved = matches!(refusal, Refusal::Partition(PartitionError::Unsupported(_)));
            client
                .ensure(has_moved && time::now_us() < give_up_us, || format!("a bulk command is refused: {refusal}"))?;
        }
        let mut selected = 0;
        for item in self.items.values_mut().filter(|item| item.state == JobState::Dead) {
            if batch.is_none() || item.batch.as_deref() == batch {
                (item.state, item.batch, selected) = (next, None, selected + 1);
            }
        }
        self.await_operation(id, selected).await?;
        self.work().await
    }

    async fn await_operation(&self, operation: Id, selected: u64) -> Verdict {
        let give_up_us = time::now_us() + FINISH_US;
        loop {
            let progress = self.client.read(GetBulkOperation { queue: queue(), operation }).await?;
            let what = || format!("an operation on {selected} dead letters reports {progress:?}");
            if progress.is_none_or(|progress| progress.is_done) {
                let (items, is_complete) = progress.map_or((0, true), |it| (it.items, !it.more && it.blocked == 0));
                return self.client.ensure(is_complete && items == selected, what);
            }
            self.client.ensure(time::now_us() < give_up_us, what)?;
            time::sleep_us(PAUSE_US).await;
        }
    }

    /// Checks that each item is listed once, with its state and its data, and that nothing else is.
    pub(in crate::cluster) async fn check(&self) -> Verdict {
        let client = &self.client;
        let mut unlisted: BTreeMap<_, _> = self.items.iter().collect();
        for job in jobs::list(client, QUEUE).await? {
            let known = unlisted.remove(&job.item.id);
            // A purge removes the data.
            let has_data =
                |item: &Item| item.state == JobState::Purged || item.has(job.item.data.as_ref(), job.item.payload);
            let is_right = known.is_some_and(|item| item.state == job.state && has_data(item));
            client.ensure(is_right, || format!("{:?} is listed as {job:?}", known.map(|item| item.state)))?;
        }
        client.ensure(unlisted.is_empty(), || format!("these items have no record: {:?}", unlisted.keys()))?;
        let dead = self.items.values().filter(|item| item.state == JobState::Dead).count() as u64;
        let view = client.read(GetQueue { queue: queue() }).await?;
        let counted = (view.dead_letters + view.records.archived_dead_letters, view.records.discarded_dead_letters);
        client.ensure(counted == (dead, 0), || format!("there are {dead} dead letters, but the queue says {view:?}"))
    }

    /// Checks that the records still hold the large data of their items.
    async fn check_payloads(&self) -> Verdict {
        let large = self.items.values().filter(|item| item.state == JobState::Done && item.data.len() > INLINE_BYTES);
        let payloads: Vec<_> = large.map(|item| PayloadRef::of(&item.data)).collect();
        let load = |node: Node| {
            let payloads = payloads.clone();
            async move { node.load_payloads(&payloads).await.into_iter().collect::<Result<Vec<_>, _>>() }
        };
        self.client.at_any_node("loading the data of records", load).await.map(drop)
    }
}

impl Item {
    fn has(&self, inline: Option<&Data>, stored: Option<PayloadRef>) -> bool {
        stored.map_or_else(|| inline == Some(&self.data), |stored| stored == PayloadRef::of(&self.data))
    }
}

fn queue() -> Selector {
    Selector::Name(QUEUE.into())
}

fn with(key: &str, text: &str) -> Query {
    Query::of(Filter::term(Key::new(key).expect("a short word is a key"), Op::Eq(value(text))))
}

/// Most data stays in the segment, whose bodies are then too large for its summary. The rest is a payload of its own.
fn data_of(number: u64) -> Data {
    let width = if number.is_multiple_of(5) { 2 * INLINE_BYTES } else { INLINE_BYTES / 2 };
    format!("{number:width$}").into_bytes().into()
}
