//! Jobs that end in every possible way. Each dead letter gets exactly one failure handler, with its data, and no other job gets any.
//!
//! Some handlers fail, too, in a queue that has a handler itself. Most dead letters are archived.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::rngs::StdRng;
use willow_core::queue::{
    After, CancelItem, CreateQueue, Data, Death, Delivery, Enqueue, FailureHandler, JobDeclaration, JobState, JobView,
    NewItem, Other, QueueConfig, Settling, TaskSettings, Timing,
};
use willow_model::Id;

use super::worker::{self, ACK, FINISH_US, PAUSE_US, any, nack, named};
use crate::cluster::client::{self, Client, Verdict};
use crate::cluster::jobs;
use crate::history::Micros;
use crate::time;

const QUEUE: &str = "fragile";
const HANDLERS: &str = "handlers";
/// The tasks of the handlers, by who names them.
const OF_ITEM: &str = "of-item";
const OF_TASK: &str = "of-task";
const OF_QUEUE: &str = "of-queue";
const SCHEMA: &str = "py:1";
const LATER_MS: u64 = 600_000;

/// How a job ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Succeeds,
    IsCancelled,
    FailsTwice,
    GivesUp,
    HasInvalidInput,
    LosesItsWorker,
    Expires,
    LosesItsDependency,
}

impl Fate {
    /// Those of the jobs without a dependency.
    const INDEPENDENT: [Self; 7] = [
        Self::Succeeds,
        Self::IsCancelled,
        Self::FailsTwice,
        Self::GivesUp,
        Self::HasInvalidInput,
        Self::LosesItsWorker,
        Self::Expires,
    ];

    const fn end(self) -> (JobState, Option<Death>) {
        match self {
            Self::Succeeds => (JobState::Done, None),
            Self::IsCancelled => (JobState::Cancelled, None),
            Self::FailsTwice | Self::LosesItsWorker => (JobState::Dead, Some(Death::AttemptsExhausted)),
            Self::GivesUp | Self::HasInvalidInput | Self::LosesItsDependency => (JobState::Dead, Some(Death::GivenUp)),
            Self::Expires => (JobState::Dead, Some(Death::Expired)),
        }
    }
}

#[derive(Debug)]
struct Job {
    fate: Fate,
    tenant: &'static str,
    data: Data,
    /// The task of its handler. `None` if it has opted out.
    handler: Option<&'static str>,
}

struct Probe {
    client: Client,
    rng: StdRng,
    jobs: BTreeMap<Id, Job>,
}

/// Runs rounds until `healed_us`, and at least one.
pub(super) async fn run(client: Client, rng: StdRng, healed_us: Micros) -> Verdict {
    for queue in [HANDLERS, QUEUE] {
        let on_failure = Some(handler(OF_QUEUE));
        let config = QueueConfig { max_dead_letters: 2, on_failure, ..client::create_queue().config };
        client.run(CreateQueue { name: queue.into(), key_values: None, config }).await?;
    }
    let mut probe = Probe { client, rng, jobs: BTreeMap::new() };
    loop {
        probe.submit().await?;
        probe.work(QUEUE).await?;
        probe.work(HANDLERS).await?;
        probe.check().await?;
        time::sleep_us(probe.rng.random_range(500_000..3_000_000)).await;
        if time::now_us() >= healed_us {
            return Ok(());
        }
    }
}

impl Probe {
    /// Enqueues a job with each fate.
    async fn submit(&mut self) -> Verdict {
        let tenants = [(); 2].map(|()| worker::any_tenant(&mut self.rng));
        let new = Fate::INDEPENDENT.map(|fate| (fate, any(&tenants, &mut self.rng)));
        for (item, (fate, tenant)) in self.enqueue(&new, None).await?.into_iter().zip(new) {
            match fate {
                Fate::IsCancelled => {
                    self.client.run(CancelItem { queue: named(QUEUE), item, within: None }).await?;
                }
                Fate::GivesUp => drop(self.enqueue(&[(Fate::LosesItsDependency, tenant)], Some(item)).await?),
                _ => {}
            }
        }
        Ok(())
    }

    async fn enqueue(&mut self, new: &[(Fate, &'static str)], after: Option<Id>) -> Verdict<Vec<Id>> {
        let (mut jobs, mut items) = (Vec::new(), Vec::new());
        for &(fate, tenant) in new {
            let handler = any(&[Some(OF_ITEM), Some(OF_TASK), Some(OF_QUEUE), Some(OF_QUEUE), None], &mut self.rng);
            let item = worker::job(&self.client, worker::key_values(tenant, QUEUE, "work"));
            let job = Job { fate, tenant, data: item.data.clone(), handler };
            items.push(job.configure(item, after));
            jobs.push(job);
        }
        let mut ids = Vec::new();
        for (job, reply) in jobs.into_iter().zip(self.client.run(Enqueue { queue: named(QUEUE), items }).await?) {
            let id = reply.map_err(|error| self.client.broken(format!("{:?} is refused: {error}", job.fate)))?.item;
            self.jobs.insert(id, job);
            ids.push(id);
        }
        Ok(ids)
    }

    /// Works until all jobs of a queue have ended.
    async fn work(&self, queue: &str) -> Verdict {
        let (client, give_up_us) = (&self.client, time::now_us() + FINISH_US);
        loop {
            let deliveries = client.run(worker::dequeue(queue)).await?;
            if deliveries.is_empty() {
                let left = worker::unfinished(client, queue).await?;
                if left == 0 {
                    return Ok(());
                }
                client.ensure(time::now_us() < give_up_us, || format!("{left} jobs of {queue} do not end"))?;
                time::sleep_us(2 * PAUSE_US).await;
            }
            let mut settlements = Vec::new();
            for delivery in &deliveries {
                let how = if queue == QUEUE { self.attempt(delivery)? } else { Some(self.handle(delivery)?) };
                settlements.extend(how.map(|how| (delivery, how)));
            }
            worker::settle(client, queue, settlements).await?;
        }
    }

    /// `None` if the worker is lost.
    fn attempt(&self, delivery: &Delivery) -> Verdict<Option<Settling>> {
        Ok(match self.jobs.get(&delivery.item).map(|job| job.fate) {
            Some(Fate::Succeeds) => Some(ACK),
            Some(Fate::FailsTwice) => Some(nack(false)),
            Some(Fate::GivesUp) => Some(nack(true)),
            Some(Fate::HasInvalidInput) => {
                Some(Settling::Decline { reason: "invalid input".into(), schema: Some(SCHEMA.into()) })
            }
            Some(Fate::LosesItsWorker | Fate::Expires) => None,
            fate => return Err(self.client.broken(format!("{fate:?} must not be delivered: {delivery:?}"))),
        })
    }

    fn handle(&self, delivery: &Delivery) -> Verdict<Settling> {
        let failure = delivery.details.as_ref().and_then(|details| details.failure.as_ref());
        let job = failure.and_then(|failure| self.jobs.get(&failure.item));
        match job.filter(|job| worker::is_data(&job.data, Some(&delivery.data), delivery.payload)) {
            Some(job) if job.handler == Some(OF_ITEM) => Ok(nack(true)),
            Some(_) => Ok(ACK),
            None => Err(self.client.broken(format!("this is not the handler of a job: {delivery:?}"))),
        }
    }

    /// Compares the records of both queues with the fates.
    async fn check(&self) -> Verdict {
        let client = &self.client;
        let listed = jobs::list(client, QUEUE).await?;
        client.ensure(listed.len() == self.jobs.len(), || format!("{} of {} jobs", listed.len(), self.jobs.len()))?;
        for view in listed {
            let fate = self.jobs.get(&view.item.id).map(|job| job.fate);
            let is_right = fate.is_some_and(|fate| fate.end().0 == view.state);
            client.ensure(is_right, || format!("{fate:?} is listed as {view:?}"))?;
        }
        let needs_handler = |job: &Job| job.handler.is_some() && job.fate.end().0 == JobState::Dead;
        let mut unhandled: BTreeMap<_, _> = self.jobs.iter().filter(|(_, job)| needs_handler(job)).collect();
        for view in jobs::list(client, HANDLERS).await? {
            let failure = view.item.details.as_ref().and_then(|details| details.failure.as_ref());
            let job = failure.and_then(|failure| unhandled.remove(&failure.item));
            let is_right = job.is_some_and(|job| job.is_handled_by(&view));
            client.ensure(is_right, || format!("{:?} has the handler {view:?}", job.map(|job| job.fate)))?;
        }
        let fates = || unhandled.iter().map(|(id, job)| format!("{id}: {:?}", job.fate)).collect::<Vec<_>>();
        client.ensure(unhandled.is_empty(), || format!("these dead letters have no handler: {:?}", fates()))
    }
}

impl Job {
    /// Sets the options that its fate and its handler need.
    fn configure(&self, mut item: NewItem, after: Option<Id>) -> NewItem {
        match self.fate {
            Fate::FailsTwice => item.options.max_attempts = Some(Some(2)),
            Fate::LosesItsWorker => item.options.max_attempts = Some(Some(1)),
            Fate::IsCancelled => item.delay_ms = LATER_MS,
            Fate::Expires => item.expires_in_ms = Some(1),
            Fate::Succeeds | Fate::GivesUp | Fate::HasInvalidInput | Fate::LosesItsDependency => {}
        }
        let after = after.map(|id| After {
            others: vec![Other::Item(id)],
            ignores_failures: false,
            ended: Vec::new(),
            within: None,
        });
        item.timing = after.map(|after| Timing { after: Some(after), ..Timing::default() }.into());
        // The handler of the item wins over that of its task.
        let on_failure = (self.handler != Some(OF_QUEUE)).then(|| handler(OF_TASK));
        let settings = TaskSettings { on_failure, ..TaskSettings::default() };
        item.declared = Some(JobDeclaration { schema: Some(SCHEMA.into()), settings, ..Default::default() }.into());
        item.on_failure = match self.handler {
            Some(OF_ITEM) => Some(handler(OF_ITEM).into()),
            Some(_) => None,
            None => Some(Box::default()),
        };
        item
    }

    fn is_handled_by(&self, JobView { item, .. }: &JobView) -> bool {
        let failure = item.details.as_ref().and_then(|details| details.failure.as_ref());
        failure.is_some_and(|failure| Some(failure.death) == self.fate.end().1 && &*failure.queue == QUEUE)
            && self.handler.is_some_and(|task| item.key_values == worker::key_values(self.tenant, QUEUE, task))
            && worker::is_data(&self.data, item.data.as_ref(), item.payload)
    }
}

fn handler(task: &str) -> FailureHandler {
    FailureHandler { task: Some(task.into()), queue: Some(HANDLERS.into()) }
}
