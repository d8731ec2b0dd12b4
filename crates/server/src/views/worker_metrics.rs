//! The metrics of registered workers by version, and of the jobs that none of them can run. Their number is bounded.

use std::{cmp::Reverse, collections::BTreeMap, fmt, time::Duration};

use prometheus_client::{
    encoding::{DescriptorEncoder, EncodeMetric as _},
    metrics::{MetricType, gauge::ConstGauge},
};
use willow_api::Consistency;
use willow_core::{
    SpaceNumber,
    apps::{GetWorkers, IsReconciled},
};

use super::{
    data_usage::{MAX_SERIES, label},
    unserved,
};
use crate::app::App;

/// Jobs are counted for at most so long. Otherwise, the scrape lacks them.
const COUNTING: Duration = Duration::from_secs(2);

type Labels = Vec<(&'static str, String)>;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct WorkerMetrics {
    /// Workers, their slots, and the busy ones.
    versions: BTreeMap<Labels, [u64; 3]>,
    unserved: BTreeMap<Labels, u64>,
    unapplied: BTreeMap<Labels, u64>,
}

impl WorkerMetrics {
    pub(super) async fn of_space(app: &App, space: SpaceNumber, name: &str) -> Self {
        // During an upgrade, there are none yet.
        let (view, mut metrics) =
            (app.read(space, GetWorkers, Consistency::Stale).await.unwrap_or_default(), Self::default());
        for worker in &view.workers {
            let labels = vec![label("space", name), label("app", &worker.app), label("version", &worker.version)];
            let [workers, slots, busy] = metrics.versions.entry(labels).or_default();
            (*workers, *slots) = (*workers + 1, *slots + u64::from(worker.slots));
            *busy += worker.tasks.iter().map(|(_, running)| u64::from(*running)).sum::<u64>();
        }
        if let Ok(failures) = app.read(space, IsReconciled, Consistency::Stale).await {
            metrics.unapplied.insert(vec![label("space", name)], u64::from(failures.is_none_or(|all| !all.is_empty())));
        }
        if let Ok(Ok(found)) =
            tokio::time::timeout(COUNTING, unserved::find(app, space, &view, Consistency::Stale)).await
        {
            for queue in view.served.keys() {
                let jobs = found.iter().filter(|it| *it.queue == **queue).map(|it| it.jobs).sum();
                metrics.unserved.insert(vec![label("space", name), label("queue", queue)], jobs);
            }
        }
        metrics
    }

    pub(super) fn add(&mut self, other: Self) {
        self.versions.extend(other.versions);
        self.unserved.extend(other.unserved);
        self.unapplied.extend(other.unapplied);
    }

    pub(super) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut gauges = |name: &str, help: &str, mut values: Vec<(&Labels, u64)>| {
            values.sort_by_key(|(_, value)| Reverse(*value));
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            let mut largest = values.into_iter().take(MAX_SERIES);
            largest.try_for_each(|(labels, value)| ConstGauge::new(value).encode(family.encode_family(labels)?))
        };
        let column = |at: usize| self.versions.iter().map(|(labels, values)| (labels, values[at])).collect();
        gauges("workers", "Registered workers of one version of an app", column(0))?;
        gauges("worker_slots", "Jobs that these workers can run at once", column(1))?;
        gauges("worker_slots_busy", "Jobs that these workers are running", column(2))?;
        let unapplied = self.unapplied.iter().map(|(labels, value)| (labels, *value)).collect();
        gauges(
            "declarations_unapplied",
            "1 while a change of limits or declarations is pending or has failed",
            unapplied,
        )?;
        let unserved = self.unserved.iter().map(|(labels, jobs)| (labels, *jobs)).collect();
        gauges("queue_unserved_jobs", "Jobs of one queue that no live worker can run", unserved)
    }
}
