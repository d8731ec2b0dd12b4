//! The distribution of the durations of similar work.
//!
//! Work is similar if it has the same classes for the [keys](crate::keys) that best explain its duration. A duration is sampled
//! from those of similar work that has run at least as long.
//!
//! Long work is underrepresented in a history, because it is still in flight. Work in flight therefore counts too, as a lower
//! bound (right censoring). But work that started before the history is known only because it is long: the short work of that
//! time has been evicted. It therefore counts only from the age that it had then. This is the Kaplan-Meier estimator with delayed
//! entry.

use std::{collections::BTreeMap, rc::Rc};

use willow_model::KeyValues;

use crate::{
    keys::{Class, SAMPLES_MIN, Telling, telling_keys},
    random::Random,
    workload::Attempt,
};

/// The newest samples of a kind that count. Older ones describe work that may have changed since.
const SAMPLES_MAX: usize = 300;
/// Even work that always took the same time may take a few percent more or less.
const SPREAD_MIN: f64 = 0.03;
/// The spread that is assumed before there are samples. It counts like one sample.
const SPREAD_ASSUMED: f64 = 0.3;
/// The error of a mean, in standard errors. It is more than one, because short work finishes first, and because a kind may be
/// several that cannot be distinguished yet.
const DOUBT: f64 = 2.0;
/// How far the mean of future work may be from that of recent work, as a fraction of the spread. Similar work often arrives in
/// batches.
const DRIFT: f64 = 0.2;
/// If a kind varies as much as the next wider kind, the wider kind has the weight of this many samples.
const BORROWED: f64 = 3.0;
/// The maximum mean growth of the logarithm of a duration beyond the longest of its kind: for work that may get that far, and for
/// work that already has.
const TAIL_MAX: f64 = 1.0;
const TAIL_OF_OVERDUE_MAX: f64 = 4.0;

/// The durations of the work in one queue.
#[derive(Debug)]
pub(crate) struct Durations<'a> {
    keys: Vec<Telling<'a>>,
    /// By the classes of the first keys. The kind without classes has all work.
    kinds: BTreeMap<Vec<Class<'a>>, Rc<Kind>>,
}

/// A set of similar work.
#[derive(Debug)]
pub(crate) struct Kind {
    /// The samples that have ended, the shortest first.
    ends: Vec<End>,
    /// The standard deviation of their logarithms.
    spread: f64,
    /// By how much the logarithm of a duration exceeds that of the longest one on average, if it does.
    tail: f64,
    wider: Option<Rc<Self>>,
    /// Separates its random numbers from those of other kinds.
    seed: u64,
}

#[derive(Clone, Copy, Debug)]
struct End {
    ms: u64,
    has_failed: bool,
    /// The fraction of all work that takes longer.
    longer: f64,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    started_ms: u64,
    ms: u64,
    goes_on: bool,
    has_failed: bool,
}

/// The outcome of an attempt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Work {
    /// From its start to its end.
    pub(crate) ms: u64,
    pub(crate) fails: bool,
}

impl<'a> Durations<'a> {
    /// Learns from attempts. Finished ones are ordered by their end time. Those that finished before `since_ms` are missing.
    pub(crate) fn new(attempts: &[Attempt<'a>], since_ms: u64, now_ms: u64) -> Self {
        let sample = |attempt: &Attempt<'a>| {
            let (started_ms, goes_on) = (attempt.started_ms?, attempt.ended_ms.is_none());
            let ms = attempt.ended_ms.unwrap_or(now_ms).saturating_sub(started_ms);
            Some((attempt.key_values, Sample { started_ms, ms, goes_on, has_failed: attempt.has_failed }))
        };
        let samples: Vec<(&KeyValues, Sample)> = attempts.iter().filter_map(sample).collect();
        let ended = samples.iter().filter(|(_, sample)| !sample.goes_on);
        let keys = telling_keys(&ended.map(|(of, sample)| (*of, logarithm(sample.ms))).collect::<Vec<_>>());
        let mut this = Self { keys, kinds: BTreeMap::new() };
        let mut groups: BTreeMap<Vec<Class<'a>>, Vec<Sample>> = BTreeMap::new();
        for (key_values, sample) in samples {
            let classes = this.classes(key_values);
            (0..=classes.len()).for_each(|depth| groups.entry(classes[..depth].to_vec()).or_default().push(sample));
        }
        // A kind comes after the wider ones. If it has all samples of the next one, it is the same.
        let mut sizes = vec![0; this.keys.len() + 2];
        for (classes, samples) in groups {
            sizes[classes.len() + 1] = samples.len();
            if samples.len() != sizes[classes.len()] {
                let kind = Kind::new(samples, since_ms, this.narrowest(&classes).cloned(), seed_of(&classes));
                this.kinds.extend(kind.map(|kind| (classes, Rc::new(kind))));
            }
        }
        this
    }

    /// The narrowest kind with enough samples. `None` if no work has ended yet.
    pub(crate) fn of(&self, key_values: &'a KeyValues) -> Option<&Kind> {
        self.narrowest(&self.classes(key_values)).map(Rc::as_ref)
    }

    fn classes(&self, key_values: &'a KeyValues) -> Vec<Class<'a>> {
        self.keys.iter().map(|key| key.class(key_values)).collect()
    }

    fn narrowest(&self, classes: &[Class<'a>]) -> Option<&Rc<Kind>> {
        (0..=classes.len()).rev().find_map(|depth| self.kinds.get(&classes[..depth]))
    }
}

impl Kind {
    fn new(samples: Vec<Sample>, since_ms: u64, wider: Option<Rc<Self>>, seed: u64) -> Option<Self> {
        let (in_flight, mut samples): (Vec<Sample>, Vec<Sample>) = samples.into_iter().partition(|one| one.goes_on);
        if samples.len() < if wider.is_none() { 1 } else { SAMPLES_MIN } {
            return None;
        }
        let too_old = samples.drain(..samples.len().saturating_sub(SAMPLES_MAX)).next_back();
        let since_ms = too_old.map_or(since_ms, |sample| sample.started_ms + sample.ms);
        let count = samples.len() as f64;
        let mean = samples.iter().map(|sample| logarithm(sample.ms)).sum::<f64>() / count;
        let squares = samples.iter().map(|sample| (logarithm(sample.ms) - mean).powi(2)).sum::<f64>();
        let spread = ((squares + SPREAD_ASSUMED.powi(2)) / count).sqrt().max(SPREAD_MIN);
        samples.extend(&in_flight);
        samples.sort_by_key(|sample| (sample.ms, sample.goes_on));
        let first_seen_ms = |sample: &Sample| since_ms.saturating_sub(sample.started_ms).min(sample.ms);
        let mut entries: Vec<u64> = samples.iter().map(first_seen_ms).collect();
        entries.sort_unstable();
        let (mut ends, mut longer) = (Vec::new(), 1.0);
        for (shorter, Sample { ms, has_failed, .. }) in samples.iter().enumerate().filter(|(_, one)| !one.goes_on) {
            // The samples that were observed at this age. Even if this was the only one, older ones show that some work
            // continues.
            let seen = entries.partition_point(|entry_ms| entry_ms <= ms) - shorter;
            longer *= 1.0 - 1.0 / seen.max((samples.len() - shorter).min(2)) as f64;
            ends.push(End { ms: *ms, has_failed: *has_failed, longer });
        }
        // The further unfinished work has run beyond the longest duration, the less likely work is to finish there.
        let longest_ms = ends[ends.len() - 1].ms;
        let beyond = |one: &Sample| (logarithm(one.ms) - logarithm(longest_ms.max(first_seen_ms(one)))).max(0.0);
        let tail = spread + in_flight.iter().map(beyond).sum::<f64>();
        Some(Self { ends, spread, tail, wider, seed })
    }

    /// Samples the outcome of work that has already run for `worked_ms`.
    pub(crate) fn draw(&self, worked_ms: u64, run: u64, random: &mut Random) -> Work {
        if let Some(wider) = &self.wider {
            let own = self.ends.len() - self.ends.partition_point(|end| end.ms < worked_ms);
            let likeness = (self.spread / wider.spread).min(1.0).powi(4);
            if random.unit() < likeness * BORROWED / (BORROWED + own as f64) {
                return wider.draw(worked_ms, run, random);
            }
        }
        // The samples show the true mean only roughly. This error is the same for all work of a run, so it does not even out.
        let count = self.ends.len() as f64;
        let doubt = ((DOUBT * self.spread).powi(2) / count + (DRIFT * self.spread).powi(2) + SPREAD_MIN.powi(2)).sqrt();
        // A few samples also do not cover all possible durations.
        let factor = (doubt * Random::even_normal(run, self.seed) + self.spread / count * random.normal()).exp();
        let age_ms = worked_ms as f64 / factor;
        let shorter = self.ends.partition_point(|end| (end.ms as f64) < age_ms);
        let part = random.unit() * shorter.checked_sub(1).map_or(1.0, |last| self.ends[last].longer);
        let later = &self.ends[shorter..];
        let (ms, fails) = match later.get(later.partition_point(|end| end.longer > part)) {
            Some(end) => (end.ms as f64, end.has_failed),
            None => (self.beyond(age_ms, random), false),
        };
        Work { ms: ((ms * factor).round() as u64).max(worked_ms), fails }
    }

    /// A duration for work that has run longer than all similar work that has finished.
    fn beyond(&self, age_ms: f64, random: &mut Random) -> f64 {
        let longest_ms = self.ends[self.ends.len() - 1].ms as f64;
        let tail = self.tail.min(if age_ms > longest_ms { TAIL_OF_OVERDUE_MAX } else { TAIL_MAX });
        age_ms.max(longest_ms) * random.unit().powf(-tail)
    }
}

fn logarithm(ms: u64) -> f64 {
    (ms as f64).ln_1p()
}

fn seed_of(classes: &[Class<'_>]) -> u64 {
    let add = |seed: u64, number: u64| seed.wrapping_mul(257).wrapping_add(number + 1);
    classes.iter().fold(0, |seed, class| match class {
        Class::Value(value) => value.unwrap_or_default().iter().fold(seed, |seed, byte| add(seed, (*byte).into())),
        Class::Range(range) => add(seed, *range as u64),
    })
}
