//! How long like work takes.
//!
//! Work is alike if it has the same values of the keys that explain its duration best. These keys are found in the history, one
//! after the other: `suite` may tell much, and `commit` nothing. A duration is drawn from those of like work.
//!
//! Long work is rare in a history, because it is still in flight. So work in flight counts, too: "at least so long". If such a
//! sample is drawn, another one is drawn from the longer ones. This is the estimator of Kaplan and Meier.

use std::collections::{BTreeMap, BTreeSet};

use willow_model::KeyValues;

use crate::{random::Random, workload::Attempt};

/// Keys that tell kinds of work apart, and keys that are tried for this.
const KEYS_MAX: usize = 3;
const KEYS_TRIED: usize = 16;
/// A kind needs so many samples that have ended. Otherwise, a wider kind is used.
const SAMPLES_MIN: usize = 3;
/// The newest samples of a kind that count. Older ones describe work that may have changed since.
const SAMPLES_MAX: usize = 300;
/// A key must reduce the error to this part.
const ERROR_LEFT: f64 = 0.95;
/// Even work that always took the same time may take a few percent more or less.
const SPREAD_MIN: f64 = 0.03;
/// The spread that is assumed before there are samples. It counts like one sample.
const SPREAD_ASSUMED: f64 = 0.3;

/// The error of a mean, in standard errors. It is more than one, because the first work that ends is the short one, and because a
/// kind may be several that cannot be told apart yet.
const DOUBT: f64 = 1.5;

/// The values of some keys.
type Values<'a> = Vec<Option<&'a [u8]>>;

/// The durations of the work in one queue.
#[derive(Debug)]
pub(crate) struct Durations<'a> {
    keys: Vec<&'a str>,
    /// By the values of the first keys. The kind without values has all work.
    kinds: BTreeMap<Values<'a>, Kind>,
}

/// Work that is alike.
#[derive(Debug, Default)]
pub(crate) struct Kind {
    /// The shortest first.
    samples: Vec<Sample>,
    /// The standard deviation of the logarithms.
    spread: f64,
    /// Tells its random numbers from those of other kinds.
    seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Sample {
    ms: u64,
    goes_on: bool,
    has_failed: bool,
}

/// How an attempt goes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Work {
    /// From its start to its end.
    pub(crate) ms: u64,
    pub(crate) fails: bool,
}

impl<'a> Durations<'a> {
    /// Learns from attempts. Those that have ended come in the order of their ends.
    pub(crate) fn new(attempts: &[Attempt<'a>], now_ms: u64) -> Self {
        let sample = |attempt: &Attempt<'a>| {
            let ms = attempt.ended_ms.unwrap_or(now_ms).saturating_sub(attempt.started_ms?);
            Some((
                attempt.key_values,
                Sample { ms, goes_on: attempt.ended_ms.is_none(), has_failed: attempt.has_failed },
            ))
        };
        let samples: Vec<(&KeyValues, Sample)> = attempts.iter().filter_map(sample).collect();
        let ended = samples.iter().filter(|(_, sample)| !sample.goes_on);
        let keys = telling_keys(&ended.map(|(of, sample)| (*of, logarithm(sample.ms))).collect::<Vec<_>>());
        let mut groups: BTreeMap<Values<'a>, Vec<Sample>> = BTreeMap::new();
        for (key_values, sample) in samples {
            for depth in 0..=keys.len() {
                groups.entry(values(key_values, &keys[..depth])).or_default().push(sample);
            }
        }
        let kinds = groups.into_iter().filter_map(|(values, samples)| {
            let kind = Kind::new(&values, samples)?;
            Some((values, kind))
        });
        Self { keys, kinds: kinds.collect() }
    }

    /// The narrowest kind with enough samples. `None` if no work has ended yet.
    pub(crate) fn of(&self, key_values: &'a KeyValues) -> Option<&Kind> {
        let values = values(key_values, &self.keys);
        (0..=values.len()).rev().find_map(|depth| self.kinds.get(&values[..depth]))
    }
}

impl Kind {
    fn new(values: &Values<'_>, samples: Vec<Sample>) -> Option<Self> {
        let (in_flight, mut samples): (Vec<Sample>, Vec<Sample>) = samples.into_iter().partition(|one| one.goes_on);
        if samples.len() < if values.is_empty() { 1 } else { SAMPLES_MIN } {
            return None;
        }
        samples.drain(..samples.len().saturating_sub(SAMPLES_MAX));
        let count = samples.len() as f64;
        let mean = samples.iter().map(|sample| logarithm(sample.ms)).sum::<f64>() / count;
        let squares = samples.iter().map(|sample| (logarithm(sample.ms) - mean).powi(2)).sum::<f64>();
        let spread = ((squares + SPREAD_ASSUMED.powi(2)) / count).sqrt().max(SPREAD_MIN);
        samples.extend(in_flight);
        samples.sort_unstable();
        let bytes = values.iter().flatten().copied().flatten();
        let seed = bytes.fold(0_u64, |seed, byte| seed.wrapping_mul(257).wrapping_add(u64::from(*byte)));
        Some(Self { samples, spread, seed })
    }

    /// Draws how work goes that has run for `worked_ms` already.
    pub(crate) fn draw(&self, worked_ms: u64, run: u64, random: &mut Random) -> Work {
        // The samples show the true mean only roughly. This error is the same for all work of a run, so it does not even out.
        let doubt = ((DOUBT * self.spread).powi(2) / self.samples.len() as f64 + SPREAD_MIN.powi(2)).sqrt();
        let factor = (doubt * Random::new(run, self.seed).normal()).exp();
        let mut from = self.samples.partition_point(|sample| sample.ms < worked_ms);
        let mut at_least_ms = worked_ms;
        let sample = loop {
            if from == self.samples.len() {
                break Sample { ms: self.beyond(at_least_ms, random), goes_on: false, has_failed: false };
            }
            let at = from + random.below(self.samples.len() - from);
            if !self.samples[at].goes_on {
                break self.samples[at];
            }
            (from, at_least_ms) = (at + 1, self.samples[at].ms);
        };
        // A few samples do not have all durations that there are.
        let factor = factor * (self.spread / self.samples.len() as f64 * random.normal()).exp();
        let ms = ((sample.ms as f64 * factor).round() as u64).max(worked_ms + (sample.ms - worked_ms) / 2);
        Work { ms, fails: sample.has_failed }
    }

    /// A duration of work that runs longer than all like work before. The longer it is overdue, the longer it may go on.
    fn beyond(&self, at_least_ms: u64, random: &mut Random) -> u64 {
        let longest = self.samples.iter().rfind(|sample| !sample.goes_on).map_or(0, |sample| sample.ms);
        let overdue = logarithm(at_least_ms) - logarithm(longest);
        let more = random.unit().powf(-self.spread.max(overdue).min(1.0));
        ((at_least_ms as f64 * more) as u64).max(at_least_ms)
    }
}

fn logarithm(ms: u64) -> f64 {
    (ms as f64).ln_1p()
}

fn values<'a>(key_values: &'a KeyValues, keys: &[&str]) -> Values<'a> {
    keys.iter().map(|key| key_values.get_encoded(key)).collect()
}

/// The keys that explain the durations best, the most telling one first. Each sample is predicted from the others of its kind,
/// so a key with many rare values gains nothing.
fn telling_keys<'a>(samples: &[(&'a KeyValues, f64)]) -> Vec<&'a str> {
    let all: BTreeSet<&str> = samples.iter().flat_map(|(of, _)| of.encoded_pairs().map(|(key, _)| key)).collect();
    let mut unused: Vec<&str> = all.into_iter().take(KEYS_TRIED).collect();
    let mut fit = Fit { kinds: vec![0; samples.len()], predicted: vec![0.0; samples.len()], error: 0.0 };
    fit = fit.divided(samples, None);
    let mut keys = Vec::new();
    while keys.len() < KEYS_MAX {
        let tried = unused.iter().enumerate().map(|(at, key)| (at, fit.divided(samples, Some(key))));
        let best = tried.min_by(|(_, one), (_, other)| one.error.total_cmp(&other.error));
        let Some((at, better)) = best.filter(|(_, better)| better.error < ERROR_LEFT * fit.error) else { break };
        keys.push(unused.remove(at));
        fit = better;
    }
    keys
}

/// How well some kinds predict the samples.
struct Fit {
    kinds: Vec<usize>,
    predicted: Vec<f64>,
    error: f64,
}

impl Fit {
    fn divided(&self, samples: &[(&KeyValues, f64)], key: Option<&str>) -> Self {
        let mut numbers = BTreeMap::new();
        let mut sums: Vec<(usize, f64)> = Vec::new();
        let mut kinds = Vec::with_capacity(samples.len());
        for ((key_values, value), kind) in samples.iter().zip(&self.kinds) {
            let kind = *numbers.entry((*kind, key.and_then(|key| key_values.get_encoded(key)))).or_insert(sums.len());
            sums.resize(sums.len().max(kind + 1), (0, 0.0));
            sums[kind] = (sums[kind].0 + 1, sums[kind].1 + value);
            kinds.push(kind);
        }
        let predict = |at: usize| match sums[kinds[at]] {
            (count, sum) if count >= SAMPLES_MIN => (sum - samples[at].1) / (count - 1) as f64,
            _ => self.predicted[at],
        };
        let predicted: Vec<f64> = (0..samples.len()).map(predict).collect();
        let error = samples.iter().zip(&predicted).map(|((_, value), predicted)| (value - predicted).powi(2)).sum();
        Self { kinds, predicted, error }
    }
}
