//! Selects the keys that predict the duration of work.
//!
//! Keys are selected from the history one at a time: `suite` may predict a lot, and `commit` nothing. A number such as `pages`
//! may have a different value each time, so its ranges are tried too.

use std::collections::{BTreeMap, BTreeSet};

use willow_model::{KeyValues, ValueRef};

/// The maximum number of keys that distinguish kinds of work, and of candidate keys.
const KEYS_MAX: usize = 4;
const KEYS_TRIED: usize = 16;
/// A kind needs this many finished samples. Otherwise, a wider kind is used.
pub(crate) const SAMPLES_MIN: usize = 3;
/// A key must reduce the error to this fraction.
const ERROR_LEFT: f64 = 0.95;
/// The ranges of a number. Each has about as many samples.
const RANGES: [usize; 2] = [4, 16];

/// A key that distinguishes kinds of work.
#[derive(Debug)]
pub(crate) struct Telling<'a> {
    key: &'a str,
    /// The lower bounds of its ranges. If there are none, each value is its own class.
    bounds: Vec<f64>,
}

/// The class of some work under one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Class<'a> {
    Value(Option<&'a [u8]>),
    Range(usize),
}

impl Telling<'_> {
    pub(crate) fn class<'a>(&self, key_values: &'a KeyValues) -> Class<'a> {
        match (!self.bounds.is_empty()).then(|| number(key_values, self.key)).flatten() {
            Some(number) => Class::Range(self.bounds.partition_point(|bound| *bound <= number)),
            None => Class::Value(key_values.get_encoded(self.key)),
        }
    }
}

fn number(key_values: &KeyValues, key: &str) -> Option<f64> {
    match key_values.get(key)? {
        ValueRef::U8(number) => Some(number.into()),
        ValueRef::U16(number) => Some(number.into()),
        ValueRef::U32(number) => Some(number.into()),
        ValueRef::U64(number) => Some(number as f64),
        ValueRef::I8(number) => Some(number.into()),
        ValueRef::I16(number) => Some(number.into()),
        ValueRef::I32(number) => Some(number.into()),
        ValueRef::I64(number) => Some(number as f64),
        ValueRef::F32(number) => Some(number.get().into()),
        ValueRef::F64(number) => Some(number.get()),
        ValueRef::Bool(_) | ValueRef::String(_) | ValueRef::Any => None,
    }
}

/// The keys that explain these values best, the most predictive one first. Each sample is predicted from the others of its kind,
/// so a key with many rare values gains nothing.
pub(crate) fn telling_keys<'a>(samples: &[(&'a KeyValues, f64)]) -> Vec<Telling<'a>> {
    let all: BTreeSet<&str> = samples.iter().flat_map(|(of, _)| of.encoded_pairs().map(|(key, _)| key)).collect();
    let with_classes = |key: Telling<'a>| (numbered(samples.iter().map(|(of, _)| key.class(of))), key);
    let mut unused: Vec<(Vec<usize>, Telling<'a>)> =
        all.into_iter().take(KEYS_TRIED).flat_map(|key| forms_of(key, samples)).map(with_classes).collect();
    let mut fit = Fit { kinds: vec![0; samples.len()], predicted: vec![0.0; samples.len()], error: 0.0 };
    fit = fit.divided(samples, &fit.kinds);
    let mut keys = Vec::new();
    while keys.len() < KEYS_MAX {
        let tried = unused.iter().enumerate().map(|(at, (classes, _))| (at, fit.divided(samples, classes)));
        let best = tried.min_by(|(_, one), (_, other)| one.error.total_cmp(&other.error));
        let Some((at, better)) = best.filter(|(_, better)| better.error < ERROR_LEFT * fit.error) else { break };
        keys.push(unused.remove(at).1);
        fit = better;
    }
    keys
}

/// A key by its values, and by ranges if it has more numbers than these.
fn forms_of<'a>(key: &'a str, samples: &[(&KeyValues, f64)]) -> Vec<Telling<'a>> {
    let mut numbers: Vec<f64> = samples.iter().filter_map(|(of, _)| number(of, key)).collect();
    numbers.sort_by(f64::total_cmp);
    let different = numbers.chunk_by(|one, next| one.total_cmp(next).is_eq()).count();
    let in_ranges = |ranges: usize| (1..ranges).map(|range| numbers[range * numbers.len() / ranges]).collect();
    let ranges = RANGES.into_iter().filter(|ranges| different > *ranges).map(in_ranges);
    std::iter::once(Vec::new()).chain(ranges).map(|bounds| Telling { key, bounds }).collect()
}

/// Gives equal things the same number, from 0.
fn numbered<T: Ord>(things: impl Iterator<Item = T>) -> Vec<usize> {
    let mut numbers = BTreeMap::new();
    let number = |thing| {
        let next = numbers.len();
        *numbers.entry(thing).or_insert(next)
    };
    things.map(number).collect()
}

/// How well some kinds predict the samples.
struct Fit {
    kinds: Vec<usize>,
    predicted: Vec<f64>,
    error: f64,
}

impl Fit {
    fn divided(&self, samples: &[(&KeyValues, f64)], classes: &[usize]) -> Self {
        let kinds = numbered(self.kinds.iter().zip(classes));
        let mut sums = vec![(0, 0.0); samples.len()];
        for ((_, value), kind) in samples.iter().zip(&kinds) {
            sums[*kind] = (sums[*kind].0 + 1, sums[*kind].1 + value);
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
