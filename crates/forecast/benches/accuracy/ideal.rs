//! An ideal forecaster, which knows more than any real one. It shows how narrow a calibrated range can be.
//!
//! It knows all pods that will arrive, and the durations of all pods of each shape, including future ones. It only does not know
//! which of these durations a pod has. Its range is the shortest one that holds 80% of its simulations. It has a scheduler of its
//! own, which is much faster than a machine, and is checked against it.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap},
};

use willow_forecast::when::{Start, Times};

use crate::{
    score::Random,
    trace::{Pod, Trace, weight},
    world::START_MS,
};

const PLAYS: usize = 100;

pub(crate) struct Ideal<'a> {
    trace: &'a Trace,
    /// The actual start time of each job.
    started_ms: &'a [u64],
    /// The durations of each shape, the shortest first, and the shape of each job.
    durations: Vec<Vec<u64>>,
    shapes: Vec<usize>,
}

impl<'a> Ideal<'a> {
    pub(crate) fn new(pods: &[Pod], trace: &'a Trace, started_ms: &'a [u64]) -> Self {
        let (mut numbers, mut durations, mut shapes) = (BTreeMap::new(), Vec::new(), Vec::new());
        for (pod, job) in pods.iter().zip(&trace.jobs) {
            let shape = *numbers.entry(pod.shape()).or_insert(durations.len());
            durations.resize(durations.len().max(shape + 1), Vec::new());
            durations[shape].push(job.work_ms);
            shapes.push(shape);
        }
        durations.iter_mut().for_each(|durations| durations.sort_unstable());
        Self { trace, started_ms, durations, shapes }
    }

    /// Its estimate for a job that has just arrived. Also returns whether its scheduler reproduces the actual start from the
    /// actual durations.
    pub(crate) fn estimate(&self, asked: usize) -> (Start, bool) {
        let Trace { jobs, patterns, .. } = self.trace;
        let has_ended = |job: usize| self.started_ms[job] + jobs[job].work_ms <= jobs[asked].at_ms;
        let rivals: Vec<usize> =
            (0..jobs.len()).filter(|job| !has_ended(*job) && patterns[*job] == patterns[asked]).collect();
        let mut random = Random(asked as u64);
        let mut draw = |job: usize, worked_ms: u64| {
            let all = &self.durations[self.shapes[job]];
            let longer = &all[all.partition_point(|ms| *ms <= worked_ms)..];
            longer[(random.unit() * longer.len() as f64) as usize]
        };
        let mut starts: Vec<u64> = (0..PLAYS).map(|_| START_MS + self.play(asked, &rivals, &mut draw)).collect();
        starts.sort_unstable();
        let range = starts.windows(PLAYS * 4 / 5 + 1).min_by_key(|range| range[range.len() - 1] - range[0]).unwrap();
        let times = Times { earliest_ms: range[0], likely_ms: starts[PLAYS / 2], latest_ms: range[range.len() - 1] };
        let is_exact = self.play(asked, &rivals, &mut |job, _| jobs[job].work_ms) == self.started_ms[asked];
        (Start { times: Ok(times), ahead: 0 }, is_exact)
    }

    /// When the job starts. The highest-priority job that fits is always next.
    fn play(&self, asked: usize, rivals: &[usize], duration: &mut impl FnMut(usize, u64) -> u64) -> u64 {
        let Trace { jobs, patterns, limits } = self.trace;
        let (mut now_ms, mut headroom) = (jobs[asked].at_ms, limits[&patterns[asked]]);
        let asked_ms = now_ms;
        let has_begun = |job: &usize| self.started_ms[*job] <= asked_ms;
        let mut ends = BinaryHeap::new();
        for job in rivals.iter().copied().take_while(|job| jobs[*job].at_ms <= asked_ms).filter(has_begun) {
            ends.push(Reverse((self.started_ms[job] + duration(job, now_ms - self.started_ms[job]), job)));
            headroom -= weight(&jobs[job]);
        }
        let mut to_come = rivals.iter().copied().filter(|job| !has_begun(job)).peekable();
        let mut lines: BTreeMap<u64, BTreeSet<_>> = BTreeMap::new();
        loop {
            while let Some(job) = to_come.next_if(|job| jobs[*job].at_ms <= now_ms) {
                lines.entry(weight(&jobs[job])).or_default().insert((Reverse(jobs[job].item.options.priority), job));
            }
            while let Some(first) = lines.range(..=headroom).filter_map(|(_, line)| line.first().copied()).min() {
                let job = first.1;
                if job == asked {
                    return now_ms;
                }
                lines.get_mut(&weight(&jobs[job])).unwrap().remove(&first);
                headroom -= weight(&jobs[job]);
                ends.push(Reverse((now_ms + duration(job, 0), job)));
            }
            let Reverse((ends_ms, job)) = *ends.peek().unwrap();
            if let Some(at_ms) = to_come.peek().map(|job| jobs[*job].at_ms).filter(|at_ms| *at_ms <= ends_ms) {
                now_ms = at_ms;
            } else {
                ends.pop();
                (now_ms, headroom) = (ends_ms, headroom + weight(&jobs[job]));
            }
        }
    }
}
