//! Maps that are sent in parts and with repeats. Each has one merge, which keeps its id and runs only after all members are done.
//!
//! ```text
//!  submit ──► merge or group cancelled ──► stays so, or the group is retried ──┐
//!         ├─► a member fails ──► the group is retried, or the member redriven ─┤
//!         └────────────────────────────────────────────────────────────────────┴─► members done ──► merge done
//! ```

use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt;
use rand::rngs::StdRng;
use willow_core::Refusal;
use willow_core::partition::PartitionError;
use willow_core::queue::{
    CancelItem, ChangeItemGroup, CreateItemGroup, CreateQueue, Delivery, EnqueueMap, GetItemGroup, GetJob, GroupChange,
    ItemGroupView, JobState, QueueConfig, Redrive, Settled, Settling,
};
use willow_model::reserved::RESULT_ERROR;
use willow_model::words::{ItemGroupState, OnFailure};
use willow_model::{Id, Key, KeyValues};
use willow_query::{Filter, Op, Query};

use super::worker::{self, ACK, FINISH_US, PAUSE_US, any, nack, named};
use crate::cluster::client::{self, Client, Verdict};
use crate::cluster::jobs;
use crate::cluster::scaling::value;
use crate::history::Micros;
use crate::time;
use crate::workload::PROBE;

const MEMBERS: &str = "members";
const MERGES: &str = "merges";
const PART: usize = 2;

/// What interrupts a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    MergeCancelled,
    GroupCancelled,
    /// Of its first member, as is the next one.
    GiveUp,
    LostResult,
}

struct Map<'a> {
    client: &'a Client,
    name: String,
    group: KeyValues,
    members: Vec<Id>,
    merge: Id,
    /// Until the map is retried.
    trouble: Option<Trouble>,
    /// The members that a worker has tried to complete, and the jobs for which this has succeeded.
    attempted: BTreeSet<Id>,
    done: BTreeSet<Id>,
}

/// Runs one map after the other until `healed_us`, and at least one. Then it checks that each job has one record.
pub(super) async fn run(client: Client, mut rng: StdRng, healed_us: Micros) -> Verdict {
    for queue in [MEMBERS, MERGES] {
        let config = QueueConfig { max_dead_letters: 1, ..client::create_queue().config };
        client.run(CreateQueue { name: queue.into(), key_values: None, config }).await?;
    }
    let mut ends = BTreeMap::new();
    loop {
        let mut map = Map::submit(&client, &mut rng).await?;
        let end = Box::pin(map.play(&mut rng)).await?;
        ends.extend(map.members.iter().chain([&map.merge]).map(|id| (*id, end)));
        time::sleep_us(rng.random_range(0..2_000_000)).await;
        if time::now_us() >= healed_us {
            break;
        }
    }
    for queue in [MEMBERS, MERGES] {
        for job in jobs::list(&client, queue).await? {
            let end = ends.remove(&job.item.id);
            client.ensure(end == Some(job.state), || format!("{end:?} is listed as {job:?}"))?;
        }
    }
    client.ensure(ends.is_empty(), || format!("these jobs have no record: {ends:?}"))
}

impl<'a> Map<'a> {
    /// Sends the parts, and some of them again, as a producer that has restarted.
    async fn submit(client: &'a Client, rng: &mut StdRng) -> Verdict<Self> {
        let (tenant, name) = (worker::any_tenant(rng), format!("map-{}", client.world.next_number()));
        let job = |task| worker::job(client, worker::key_values(tenant, &name, task));
        let items: Vec<_> = (0..rng.random_range(1..6)).map(|_| job("member")).collect();
        let (group, on_failure) = (client::key_values(tenant, &name), any(&[OnFailure::Fail, OnFailure::Cancel], rng));
        let whole = EnqueueMap {
            within: None,
            queue: named(MEMBERS),
            group: CreateItemGroup { key_values: group.clone(), on_failure, keep_ms: 600_000 },
            items: Vec::new(),
            first_index: 0,
            total: items.len() as u32,
            merge: Some((named(MERGES), job("merge")).into()),
        };
        let parts: Vec<_> = (0..).step_by(PART).zip(items.chunks(PART)).collect();
        let (mut members, mut merges) = (BTreeMap::new(), BTreeSet::new());
        for newest in 0..parts.len() {
            let repeated = rng.random_bool(0.5).then(|| rng.random_range(0..=newest));
            for (first_index, items) in [newest].into_iter().chain(repeated).map(|at| parts[at]) {
                let part = EnqueueMap { items: items.to_vec(), first_index, ..whole.clone() };
                let (view, results) = client.run(part).await?;
                for (index, result) in (first_index..).zip(results) {
                    let id = result.map_err(|error| client.broken(format!("a member is refused: {error}")))?.item;
                    let first = *members.entry(index).or_insert(id);
                    client.ensure(first == id, || format!("member {index} of {name} is both {first} and {id}"))?;
                }
                let is_whole = newest + 1 == parts.len();
                let is_right = view.counts.total as usize == members.len() && view.merge.is_some() == is_whole;
                client.ensure(is_right, || format!("after {} members, {name} is {view:?}", members.len()))?;
                merges.extend(view.merge.map(|(_, id)| id));
            }
        }
        let merge = merges.first().copied().filter(|_| merges.len() == 1);
        let merge = merge.ok_or_else(|| client.broken(format!("{name} has the merges {merges:?}")))?;
        let troubles = [Trouble::MergeCancelled, Trouble::GroupCancelled, Trouble::GiveUp, Trouble::LostResult];
        let trouble = rng.random_bool(0.85).then(|| any(&troubles, rng));
        let (members, attempted, done) = (members.into_values().collect(), BTreeSet::new(), BTreeSet::new());
        Ok(Self { client, name, group, members, merge, trouble, attempted, done })
    }

    /// Returns the state in which all its jobs end.
    async fn play(&mut self, rng: &mut StdRng) -> Verdict<JobState> {
        match self.trouble {
            Some(Trouble::MergeCancelled | Trouble::GroupCancelled) => {
                self.cancel(rng.random_bool(0.5)).await?;
                self.work_until(ItemGroupState::Cancelled, JobState::Cancelled).await?;
                if rng.random_bool(0.5) {
                    return Ok(JobState::Cancelled);
                }
                time::sleep_us(rng.random_range(0..1_000_000)).await;
                self.change(GroupChange::Retry).await?;
            }
            Some(Trouble::GiveUp | Trouble::LostResult) => {
                self.work_until(ItemGroupState::Failed, JobState::Dead).await?;
                time::sleep_us(rng.random_range(0..1_000_000)).await;
                if rng.random_bool(0.5) { self.redrive().await? } else { self.change(GroupChange::Retry).await? }
            }
            None => {}
        }
        self.trouble = None;
        self.work_until(ItemGroupState::Done, JobState::Done).await?;
        Ok(JobState::Done)
    }

    async fn cancel(&self, while_running: bool) -> Verdict {
        let client = self.client;
        let running = if while_running { client.run(worker::dequeue(MEMBERS)).await? } else { Vec::new() };
        if self.trouble == Some(Trouble::MergeCancelled) {
            client.run(CancelItem { queue: named(MERGES), item: self.merge, within: None }).await?;
        } else {
            self.change(GroupChange::Cancel).await?;
        }
        worker::settle(client, MEMBERS, running.iter().map(|it| (it, nack(false))).collect()).await.map(drop)
    }

    async fn change(&self, change: GroupChange) -> Verdict {
        self.client.run(ChangeItemGroup { key_values: self.group.clone(), change }).await.map(drop)
    }

    async fn redrive(&self) -> Verdict {
        let (client, give_up_us) = (self.client, time::now_us() + FINISH_US);
        let own = Filter::term(Key::new(PROBE).expect("a short word is a key"), Op::Eq(value(&self.name)));
        let redrive = Redrive::new(named(MEMBERS), Some(Query::of(own)), u32::MAX);
        while let Err(refusal) = client.send(client.new_request(), redrive.clone()).await?.reply {
            // If values have moved since a lost attempt, the error asks for a new request.
            let has_moved = matches!(refusal, Refusal::Partition(PartitionError::Unsupported(_)));
            client.ensure(has_moved && time::now_us() < give_up_us, || format!("a redrive is refused: {refusal}"))?;
        }
        Ok(())
    }

    /// Works on both queues until the group and the merge have these states.
    async fn work_until(&mut self, group: ItemGroupState, merge: JobState) -> Verdict {
        let (client, give_up_us) = (self.client, time::now_us() + FINISH_US);
        loop {
            // An early merge shows only before the members run.
            let delivered = self.work(MERGES).await? + self.work(MEMBERS).await?;
            if delivered > 0 && time::now_us() < give_up_us {
                continue;
            }
            let view = self.view().await?;
            let job = client.read(GetJob { queue: named(MERGES), item: self.merge, within: Filter::all() }).await?;
            if (view.state, job.state) == (group, merge) {
                return Ok(());
            }
            let what = || format!("{} must be {group:?}, but is {view:?}, and its merge {:?}", self.name, job.state);
            client.ensure(time::now_us() < give_up_us, what)?;
            time::sleep_us(PAUSE_US).await;
        }
    }

    async fn view(&self) -> Verdict<ItemGroupView> {
        let view = self.client.read(GetItemGroup { key_values: self.group.clone(), wait_ms: 0 }).await?;
        let is_same =
            view.merge == Some((MERGES.into(), self.merge)) && view.counts.total as usize == self.members.len();
        self.client.ensure(is_same, || format!("{} had the merge {}, and is now {view:?}", self.name, self.merge))?;
        Ok(view)
    }

    /// Returns the number of deliveries.
    async fn work(&mut self, queue: &str) -> Verdict<usize> {
        let deliveries = self.client.run(worker::dequeue(queue)).await?;
        let mut settlements = Vec::new();
        for delivery in &deliveries {
            settlements.push((delivery, self.attempt(delivery)?));
        }
        if queue == MERGES && !deliveries.is_empty() {
            let counts = self.view().await?.counts;
            self.client.ensure(counts.done == counts.total, || format!("the merge runs after {counts:?}"))?;
        }
        let results = worker::settle(self.client, queue, settlements).await?;
        let done = deliveries.iter().zip(results).filter(|(_, result)| *result == Some(Settled::Done));
        self.done.extend(done.map(|(delivery, _)| delivery.item));
        Ok(deliveries.len())
    }

    fn attempt(&mut self, delivery: &Delivery) -> Verdict<Settling> {
        let item = delivery.item;
        let may_run = match self.trouble {
            Some(Trouble::MergeCancelled | Trouble::GroupCancelled) => false,
            _ if item == self.merge => self.attempted.len() == self.members.len(),
            _ => self.members.contains(&item),
        };
        let what = || format!("{} with {:?} must not deliver {delivery:?}", self.name, self.trouble);
        self.client.ensure(may_run && !self.done.contains(&item), what)?;
        Ok(match self.trouble.filter(|_| item == self.members[0]) {
            Some(Trouble::LostResult) => {
                let output = format!(r#"{{"{RESULT_ERROR}": "too large"}}"#).into_bytes();
                Settling::Ack { again_in_ms: None, output: Some(output.into()) }
            }
            Some(_) => nack(true),
            None => {
                self.attempted.extend((item != self.merge).then_some(item));
                ACK
            }
        })
    }
}
