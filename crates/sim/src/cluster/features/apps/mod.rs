//! Workers of several [`versions`] of an app start, send heartbeats, crash and stop in random order. Once things are calm, the limits
//! and schedules are those of the most recently introduced versions that have workers.

mod load;
mod versions;

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::{try_join, try_join_all};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use willow_core::apps::{GetApps, IsReconciled, RegisterWorker, Rights, UnregisterWorker, VersionView};
use willow_core::limiter::QueryRules;
use willow_core::queue::QuerySchedules;
use willow_core::space_list::QueueOfSpace;
use willow_model::Id;
use willow_model::reserved::QUEUE_NAME;
use willow_node::Node;
use willow_query::Query;

use self::load::Load;
use self::versions::{APP, InForce, LABELS, VERSIONS};
use super::worker::{FINISH_US, PAUSE_US, named};
use crate::cluster::client::{Client, Verdict};
use crate::history::{Micros, Property};
use crate::time;

/// The most workers at a time.
const SLOTS: usize = 3;
const LEASE_MS: u64 = 2_000;
const HEARTBEAT_US: Micros = 700_000;
/// How long declarations may take to be in force without faults.
const CONVERGE_US: Micros = 10_000_000;

#[derive(Clone, Copy, Debug)]
struct Worker {
    id: Id,
    version: usize,
}

struct Deployment {
    client: Client,
    /// The queue of the reports. It may get isolated.
    reports: &'static str,
    calm_us: Micros,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    workers: [Option<Worker>; SLOTS],
    /// The number of versions that have been introduced.
    introduced: usize,
    is_over: bool,
}

/// Deploys the app while its workers run jobs.
pub(super) async fn with_jobs(client: Client, mut rng: StdRng, healed_us: Micros, calm_us: Micros) -> Verdict {
    let deployment = Deployment::begin(client, "reports", calm_us).await?;
    let load = Load::new(deployment.client.probing(Property::Versions), &deployment);
    let of_load = StdRng::seed_from_u64(rng.random());
    let operate = async {
        try_join(deployment.churn(&mut rng, healed_us), Box::pin(load.run(of_load, healed_us))).await?;
        let version = Box::pin(deployment.roll_back(&mut rng)).await?;
        load.check_limit(version).await?;
        deployment.end(version).await
    };
    Box::pin(try_join(operate, deployment.heartbeats())).await.map(drop)
}

/// Deploys the app while one of its queues is isolated and moves.
pub(super) async fn with_isolation(
    client: Client,
    queue: &'static str,
    mut rng: StdRng,
    [healed_us, calm_us]: [Micros; 2],
) -> Verdict {
    let deployment = Deployment::begin(client, queue, calm_us).await?;
    let operate = async {
        deployment.churn(&mut rng, healed_us).await?;
        let version = Box::pin(deployment.roll_back(&mut rng)).await?;
        deployment.end(version).await
    };
    Box::pin(try_join(operate, deployment.heartbeats())).await.map(drop)
}

impl Deployment {
    async fn begin(client: Client, reports: &'static str, calm_us: Micros) -> Verdict<Self> {
        let deployment = Self { client, reports, calm_us, state: Mutex::default() };
        deployment.start(0, 0).await?;
        Ok(deployment)
    }

    async fn churn(&self, rng: &mut StdRng, healed_us: Micros) -> Verdict {
        while time::now_us() < healed_us {
            time::sleep_us(rng.random_range(0..1_500_000)).await;
            let slot = rng.random_range(0..SLOTS);
            self.stop(slot, rng.random_bool(0.5)).await?;
            if rng.random_bool(0.7) {
                self.start(slot, rng.random_range(0..=self.next_version())).await?;
            }
        }
        Ok(())
    }

    /// An old worker restarts beside a new one, and then it is the only one. Returns its version.
    async fn roll_back(&self, rng: &mut StdRng) -> Verdict<usize> {
        let live = self.live();
        if !live.is_empty() {
            self.await_in_force(&live).await?;
        }
        let new = self.next_version();
        let old = rng.random_range(0..new);
        for (slot, version) in [new, old].into_iter().enumerate() {
            self.stop(slot, false).await?;
            self.start(slot, version).await?;
        }
        self.await_in_force(&self.live()).await?;
        for slot in [0, 2] {
            self.stop(slot, rng.random_bool(0.5)).await?;
        }
        self.await_in_force(&self.live()).await?;
        Ok(old)
    }

    /// Without any worker, the last version stays in force.
    async fn end(&self, version: usize) -> Verdict {
        self.state.lock().is_over = true;
        self.stop(1, false).await?;
        self.await_in_force(&[version].into()).await
    }

    /// The next version to be introduced, or else the last one.
    fn next_version(&self) -> usize {
        self.state.lock().introduced.min(VERSIONS - 1)
    }

    fn live(&self) -> BTreeSet<usize> {
        self.state.lock().workers.iter().flatten().map(|worker| worker.version).collect()
    }

    /// A new version counts as introduced when all partitions have its declaration.
    async fn start(&self, slot: usize, version: usize) -> Verdict {
        let worker = Worker { id: Id::from_u128(self.client.world.next_number().into()), version };
        let is_registered = self.register(worker, true).await?;
        self.client.ensure(is_registered, || format!("{worker:?} is not registered"))?;
        self.state.lock().workers[slot] = Some(worker);
        let give_up_us = time::now_us() + FINISH_US;
        while version == self.state.lock().introduced {
            if let Some(failures) = self.client.read(IsReconciled).await? {
                self.client.ensure(failures.is_empty(), || format!("a plan has failed: {failures:?}"))?;
                self.state.lock().introduced += 1;
            } else {
                self.client.ensure(time::now_us() < give_up_us, || "a plan does not end".to_owned())?;
                time::sleep_us(PAUSE_US).await;
            }
        }
        Ok(())
    }

    async fn stop(&self, slot: usize, crashes: bool) -> Verdict {
        let Some(worker) = self.state.lock().workers[slot].take().filter(|_| !crashes) else { return Ok(()) };
        let unregister = |only_queue| self.client.run(UnregisterWorker { worker: worker.id, only_queue });
        for queue in unregister(None).await?.into_iter().flat_map(|declared| declared.isolated) {
            unregister(Some(queue)).await?;
        }
        Ok(())
    }

    /// Like the server, this repeats the command for an isolated queue. Returns whether the worker is registered everywhere.
    async fn register(&self, Worker { id, version }: Worker, declares: bool) -> Verdict<bool> {
        let declaration = versions::declaration(version, self.reports);
        let command = RegisterWorker {
            worker: id,
            name: id.to_string().into(),
            slots: 1,
            tasks: declaration.tasks.iter().map(|task| (task.name.clone(), 0)).collect(),
            lease_ms: LEASE_MS,
            declaration: declares.then(|| (Arc::new(declaration), Rights::All)),
            only_queue: None,
            order: Vec::new(),
            profile: None,
            may_grow: false,
        };
        let Some(declared) = self.client.run(command.clone()).await? else { return Ok(false) };
        for queue in declared.isolated {
            let part = RegisterWorker { only_queue: Some(queue), order: declared.order.clone(), ..command.clone() };
            if self.client.run(part).await?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn heartbeats(&self) -> Verdict {
        try_join_all((0..SLOTS).map(|slot| self.heartbeats_of(slot))).await.map(drop)
    }

    async fn heartbeats_of(&self, slot: usize) -> Verdict {
        while !self.state.lock().is_over {
            time::sleep_us(HEARTBEAT_US).await;
            let Some(worker) = self.state.lock().workers[slot] else { continue };
            if !self.register(worker, false).await? {
                self.register(worker, true).await?;
            }
        }
        Ok(())
    }

    /// Waits until exactly the workers of the probe are registered, and what these versions declare is in force.
    async fn await_in_force(&self, live: &BTreeSet<usize>) -> Verdict {
        let (expected, give_up_us) = (InForce::expected(live), self.calm_us.max(time::now_us()) + CONVERGE_US);
        let workers = self.state.lock().workers;
        let count = |version| workers.iter().flatten().filter(|worker| worker.version == version).count() as u32;
        loop {
            let view = self.client.read(GetApps::default()).await?;
            let is_right = |version: &VersionView| {
                let number = LABELS.iter().position(|label| **label == *version.name);
                number
                    .is_some_and(|it| version.workers == count(it) && version.is_in_force == (live.last() == Some(&it)))
            };
            let is_settled = matches!(&view.apps[..], [app] if app.versions.iter().all(is_right))
                && view.pending.is_empty()
                && view.problems.is_empty()
                && self.client.read(IsReconciled).await? == Some(Vec::new());
            let found = if is_settled { Some(self.in_force().await?) } else { None };
            if found.as_ref() == Some(&expected) {
                return Ok(());
            }
            let what = || format!("the versions {live:?} declare {expected:?}, but there are {found:?} and {view:?}");
            self.client.ensure(time::now_us() < give_up_us, what)?;
            time::sleep_us(PAUSE_US).await;
        }
    }

    /// The rules of the app where they count, and those of its schedules that have a due time.
    async fn in_force(&self) -> Verdict<InForce> {
        let (client, mut all) = (&self.client, InForce::default());
        let queue = QueueOfSpace { space: client.world.space, queue: self.reports.into() };
        let locate = |node: Node| std::future::ready(Ok::<_, ()>(node.space_of_queue(&queue)));
        let of_reports = client.at_any_node("locating a queue", locate).await?;
        for space in BTreeSet::from([client.world.space, of_reports]) {
            let there = Client::new(&client.world.in_space(space), Property::Declarations);
            let rules = there.read(QueryRules { query: Query { limit: 100, ..Query::default() } }).await?.items;
            for rule in rules.iter().filter(|rule| rule.owner.as_ref().is_some_and(|owner| &*owner.app == APP)) {
                let is_of_reports = rule.key_values.get(QUEUE_NAME).and_then(|it| it.as_str()) == Some(self.reports);
                if space == if is_of_reports { of_reports } else { client.world.space } {
                    all.limits.extend(rule.limit.most());
                }
            }
        }
        let schedules =
            client.read(QuerySchedules { queue: named(self.reports), query: Query::default() }).await?.items;
        let planned = schedules.into_iter().filter(|schedule| schedule.due_ms.is_some());
        all.schedules.extend(planned.map(|schedule| (schedule.item.key_values.to_string(), schedule.timetable.cron)));
        Ok(all.sorted())
    }
}
