//! The pods of the cluster trace, under limits.
//!
//! The cluster of the trace is so large that no pod would wait. Each load therefore has limits that admit only a fraction of the
//! pods on arrival.

use std::{collections::BTreeMap, path::Path};

use anyhow::{Context, ensure};
use serde::Deserialize;
use willow_core::limiter::Limit;

use crate::world::{Job, MINUTE, SECOND, World};

/// Pods that run longer are cut off at this time, because their lease expires.
const LONGEST_MS: u64 = 29 * 24 * 60 * MINUTE;

/// The loads. They were chosen before any was simulated. Do not drop one because its figures are bad.
pub(crate) const LOADS: [Load; 6] = [
    Load { name: "GPUs for 80%", percent: 80, by_key: None, in_parts: false },
    Load { name: "GPUs for 50%", percent: 50, by_key: None, in_parts: false },
    Load { name: "GPUs for 20%", percent: 20, by_key: None, in_parts: false },
    Load { name: "parts of GPUs", percent: 50, by_key: None, in_parts: true },
    Load { name: "each QoS class", percent: 50, by_key: Some("qos"), in_parts: false },
    Load { name: "each GPU model", percent: 50, by_key: Some("gpu_spec"), in_parts: false },
];

/// Which limits the pods have.
pub(crate) struct Load {
    pub(crate) name: &'static str,
    /// A limit admits this fraction of its pods on arrival, and is large enough for the largest one.
    percent: usize,
    /// Each value of this key has a limit of its own.
    by_key: Option<&'static str>,
    /// Whether the limits count thousandths of a GPU.
    in_parts: bool,
}

#[derive(Deserialize)]
pub(crate) struct Pod {
    cpu_milli: u64,
    memory_mib: u64,
    num_gpu: u32,
    gpu_milli: u32,
    gpu_spec: String,
    qos: String,
    creation_time: u64,
    deletion_time: Option<u64>,
    scheduled_time: Option<u64>,
}

/// The pods under a load.
pub(crate) struct Trace {
    pub(crate) jobs: Vec<Job>,
    /// The pattern of the limit of each job. Empty if it needs no GPU.
    pub(crate) patterns: Vec<String>,
    pub(crate) limits: BTreeMap<String, u64>,
}

/// The pods in order of arrival.
pub(crate) fn read(file: &Path) -> anyhow::Result<Vec<Pod>> {
    let read = || csv::Reader::from_path(file)?.deserialize().collect::<Result<Vec<Pod>, _>>();
    let mut pods = read().with_context(|| format!("{} is no list of pods", file.display()))?;
    ensure!(pods.iter().any(|pod| pod.num_gpu > 0), "{} has no pod that needs a GPU", file.display());
    pods.sort_by_key(|pod| pod.creation_time);
    Ok(pods)
}

impl Pod {
    /// What it asks for, apart from the model of the GPU.
    pub(crate) fn shape(&self) -> (&str, u32, u32, u64, u64) {
        (&self.qos, self.num_gpu, self.gpu_milli, self.cpu_milli, self.memory_mib)
    }

    /// It has its actual arrival time and duration. Latency-sensitive pods go first.
    fn job(&self, load: &Load) -> Job {
        let Self { cpu_milli, memory_mib, num_gpu, gpu_milli, gpu_spec, qos, .. } = self;
        let key_values = format!(
            "needs_gpu={} qos={qos:?} num_gpu={num_gpu} gpu_milli={gpu_milli} gpu_spec={gpu_spec:?} cpu_milli={cpu_milli} \
             memory_mib={memory_mib}",
            *num_gpu > 0
        );
        let started = self.scheduled_time.unwrap_or(self.creation_time);
        let work_ms = self.deletion_time.unwrap_or(started).saturating_sub(started) * SECOND;
        let mut job = Job::new(self.creation_time * SECOND, &key_values, work_ms.clamp(1, LONGEST_MS));
        let weight = num_gpu * if load.in_parts { *gpu_milli } else { 1 };
        (job.item.options.weight, job.item.options.priority) = (Some(weight.max(1)), Some(i32::from(qos == "LS")));
        job
    }

    fn pattern(&self, load: &Load) -> String {
        match load.by_key {
            _ if self.num_gpu == 0 => String::new(),
            None => "needs_gpu=true".to_owned(),
            Some(key) => format!("needs_gpu=true {key}={:?}", if key == "qos" { &self.qos } else { &self.gpu_spec }),
        }
    }
}

impl Trace {
    pub(crate) fn new(pods: &[Pod], load: &Load) -> Self {
        let jobs: Vec<Job> = pods.iter().map(|pod| pod.job(load)).collect();
        let patterns: Vec<String> = pods.iter().map(|pod| pod.pattern(load)).collect();
        let mut members: BTreeMap<&String, Vec<&Job>> = BTreeMap::new();
        for (job, pattern) in jobs.iter().zip(&patterns).filter(|(_, pattern)| !pattern.is_empty()) {
            members.entry(pattern).or_default().push(job);
        }
        let limits = members.iter().map(|(pattern, jobs)| ((*pattern).clone(), enough(jobs, load.percent))).collect();
        Self { jobs, patterns, limits }
    }

    /// A world in which no pod has arrived yet. It has more workers than it needs.
    pub(crate) fn world(&self) -> World {
        let mut world = World::new();
        for (number, (pattern, limit)) in self.limits.iter().enumerate() {
            world.rule(&format!("gpus-{number}"), pattern, Limit::At(*limit));
        }
        world.workers(200, "node", "");
        world.plan(self.jobs.clone());
        world
    }
}

pub(crate) fn weight(job: &Job) -> u64 {
    job.item.options.weight.unwrap().into()
}

/// The limit that admits this fraction of the jobs on arrival, if none has waited.
fn enough(jobs: &[&Job], percent: usize) -> u64 {
    let change = |job: &&Job| {
        let amount = weight(job).cast_signed();
        [(job.at_ms, amount), (job.at_ms + job.work_ms, -amount)]
    };
    let mut changes: Vec<(u64, i64)> = jobs.iter().flat_map(change).collect();
    changes.sort_unstable();
    let (mut used, mut at_arrivals) = (0, Vec::new());
    for (_, amount) in changes {
        used += amount;
        at_arrivals.extend((amount > 0).then_some(used.unsigned_abs()));
    }
    at_arrivals.sort_unstable();
    jobs.iter().map(|job| weight(job)).fold(at_arrivals[at_arrivals.len() * percent / 100], u64::max)
}
