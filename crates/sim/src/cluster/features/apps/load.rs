//! Jobs of all versions meet workers of all versions. A declined job loses no attempt and runs in the end, a worker that has not
//! registered gets no newer field, and the shared limit holds across the queues.

use std::collections::BTreeMap;

use futures_util::future::{try_join, try_join_all};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use willow_core::queue::{Delivery, Dequeue, Enqueue, GetJob, JobDeclaration, JobState, NewItem, Settled, Settling};
use willow_model::Id;
use willow_query::Filter;

use super::Deployment;
use super::versions::{self, APP, LABELS, QUEUES, SHARED_LIMITS, VERSIONS};
use crate::cluster::client::{Client, Verdict};
use crate::cluster::features::worker::{self, ACK, FINISH_US, PAUSE_US, any, named};
use crate::cluster::jobs;
use crate::history::{Micros, Property};
use crate::time;
use crate::workload::TENANTS;

const DECLINED: &str = "it does not know a field";

pub(super) struct Load<'a> {
    client: Client,
    deployment: &'a Deployment,
    jobs: Mutex<Vec<Id>>,
    /// When a job began (1) or ended (-1) to run under a lease that proved valid.
    steps: Mutex<Vec<(Micros, i64)>>,
}

impl<'a> Load<'a> {
    pub(super) fn new(client: Client, deployment: &'a Deployment) -> Self {
        Self { client, deployment, jobs: Mutex::default(), steps: Mutex::default() }
    }

    /// Produces and works until `healed_us`. Then the newest version runs what is left.
    pub(super) async fn run(&self, mut rng: StdRng, healed_us: Micros) -> Verdict {
        let workers = QUEUES.map(|queue| self.work(queue, StdRng::seed_from_u64(rng.random()), healed_us));
        try_join(self.produce(rng, healed_us), try_join_all(workers)).await?;
        self.check_records().await?;
        let mut steps = std::mem::take(&mut *self.steps.lock());
        steps.sort_unstable();
        let (mut running, most) = (0, SHARED_LIMITS.into_iter().max().unwrap_or(0).cast_signed());
        for (at_us, step) in steps {
            running += step;
            let what = || format!("{running} jobs ran at {at_us} us, and no version allows more than {most}");
            self.client.probing(Property::Declarations).ensure(running <= most, what)?;
        }
        Ok(())
    }

    async fn produce(&self, mut rng: StdRng, healed_us: Micros) -> Verdict {
        while time::now_us() < healed_us {
            let version = rng.random_range(0..self.deployment.state.lock().introduced);
            let tenants = [(); 3].map(|()| worker::any_tenant(&mut rng));
            self.enqueue(any(&QUEUES, &mut rng), version, &tenants).await?;
            time::sleep_us(rng.random_range(500_000..3_000_000)).await;
        }
        Ok(())
    }

    async fn enqueue(&self, queue: &str, version: usize, tenants: &[&str]) -> Verdict {
        let (fields, schema) = (Some(versions::fields(version)), Some(versions::schema(version)));
        let declared = JobDeclaration { fields, schema, ..JobDeclaration::default() };
        let job = |tenant: &&str| NewItem {
            declared: Some(declared.clone().into()),
            ..worker::job(&self.client, worker::key_values(tenant, APP, versions::task_in(queue, version)))
        };
        let items = tenants.iter().map(job).collect();
        for reply in self.client.run(Enqueue { queue: named(queue), items }).await? {
            let id = reply.map_err(|error| self.client.broken(format!("a job is refused: {error}")))?.item;
            self.jobs.lock().push(id);
        }
        Ok(())
    }

    async fn work(&self, queue: &str, mut rng: StdRng, healed_us: Micros) -> Verdict {
        while time::now_us() < healed_us {
            time::sleep_us(rng.random_range(0..2 * PAUSE_US)).await;
            // An empty slot stands for a worker of a released task layer.
            let version = any(&self.deployment.state.lock().workers, &mut rng).map(|worker| worker.version);
            let deliveries = self.take(queue, version).await?;
            let (began_us, mut settlements) = (time::now_us(), Vec::new());
            for delivery in &deliveries {
                let job = delivery.job.as_ref().and_then(|job| job.fields.as_ref());
                let is_known = job.is_some_and(|fields| *fields <= versions::fields(version.unwrap_or(0)));
                self.client.ensure(is_known || version.is_some(), || format!("an old worker gets {delivery:?}"))?;
                let schema = version.filter(|_| rng.random_bool(0.5)).map(versions::schema);
                settlements.push((
                    delivery,
                    if is_known { ACK } else { Settling::Decline { reason: DECLINED.into(), schema } },
                ));
            }
            if !deliveries.is_empty() {
                time::sleep_us(rng.random_range(1..PAUSE_US)).await;
            }
            let ended_us = time::now_us();
            for settled in worker::settle(&self.client, queue, settlements).await?.into_iter().flatten() {
                let is_right = matches!(settled, Settled::Done | Settled::Snoozed { .. });
                self.client.ensure(is_right, || format!("a job that was run or declined is {settled:?}"))?;
                self.steps.lock().extend([(began_us, 1), (ended_us, -1)]);
            }
        }
        Ok(())
    }

    /// Only an expired lease uses up an attempt.
    async fn take(&self, queue: &str, version: Option<usize>) -> Verdict<Vec<Delivery>> {
        let version = version.map(|version| LABELS[version].into());
        let deliveries = self.client.run(Dequeue { version, ..worker::dequeue(queue) }).await?;
        for Delivery { item, attempt, .. } in deliveries.iter().filter(|delivery| delivery.attempt > 1) {
            let job = self.client.read(GetJob { queue: named(queue), item: *item, within: Filter::all() }).await?;
            let mut failures = job.item.details.iter().flat_map(|details| &details.past.failures);
            let has_cause = failures.any(|it| it.attempt + 1 == *attempt && it.reason.as_deref() != Some(DECLINED));
            self.client.ensure(has_cause, || format!("a decline has cost an attempt before {attempt}: {job:?}"))?;
        }
        Ok(deliveries)
    }

    /// Takes the jobs of both queues before it completes any. Returns their number, if all their leases have lasted.
    async fn run_together(&self) -> Verdict<Option<u64>> {
        let mut taken = Vec::new();
        for queue in QUEUES {
            taken.push((queue, self.take(queue, Some(VERSIONS - 1)).await?));
        }
        let mut results = Vec::new();
        for (queue, deliveries) in &taken {
            results.extend(worker::settle(&self.client, queue, deliveries.iter().map(|it| (it, ACK)).collect()).await?);
        }
        Ok(results.iter().all(Option::is_some).then_some(results.len() as u64))
    }

    /// Runs all jobs. Returns how many have run at once.
    async fn drain(&self) -> Verdict<u64> {
        let (client, give_up_us, mut most) = (&self.client, time::now_us() + FINISH_US, 0);
        loop {
            let count = self.run_together().await?.unwrap_or(0);
            most = most.max(count);
            if count > 0 {
                continue;
            }
            let left = worker::unfinished(client, QUEUES[0]).await? + worker::unfinished(client, QUEUES[1]).await?;
            if left == 0 {
                return Ok(most);
            }
            client.ensure(time::now_us() < give_up_us, || format!("{left} jobs never run"))?;
            time::sleep_us(PAUSE_US).await;
        }
    }

    async fn check_records(&self) -> Verdict {
        self.drain().await?;
        let mut ends: BTreeMap<_, _> = self.jobs.lock().iter().map(|id| (*id, JobState::Done)).collect();
        for queue in QUEUES {
            for job in jobs::list(&self.client, queue).await? {
                let end = ends.remove(&job.item.id);
                self.client.ensure(end == Some(job.state), || format!("{end:?} is listed as {job:?}"))?;
            }
        }
        self.client.ensure(ends.is_empty(), || format!("these jobs have no record: {:?}", ends.keys()))
    }

    /// Only this version has workers, and its declaration is in force.
    pub(super) async fn check_limit(&self, version: usize) -> Verdict {
        for (queue, tenants) in QUEUES.into_iter().zip(TENANTS.chunks(2)) {
            self.enqueue(queue, version, tenants).await?;
        }
        let (most, limit) = (self.drain().await?, SHARED_LIMITS[version]);
        let what = || format!("{most} jobs ran at once under a shared limit of {limit}");
        self.client.probing(Property::Declarations).ensure(most <= limit, what)
    }
}
