//! Makes every pair of features meet in the model, and keeps the table in the documents true.
//!
//! Two features *meet* if both have had an effect on the same item: see [`Feature::legend`].
#![expect(clippy::disallowed_methods, reason = "a golden file is read and written")]

use std::{collections::BTreeSet, fmt::Write, fs, path::Path};

use super::{
    checked_run,
    features::{Feature, Pair, pairs},
    ops::draw,
};

const PAGE: &str = "../../docs/internals/feature-combinations.md";
/// The generated part of the page is after this line.
const MARKER: &str = "<!-- The rest of this page is generated. -->\n";
/// The most runs that focus on one pair.
const RUNS_MAX: u64 = 300;
/// The runs that try to disprove an exception.
const RUNS_OF_EXCEPTION: u64 = 10;

/// The pairs that do not meet in the model: why they cannot, or the test that covers them.
const EXCEPTIONS: &[(Pair, &str)] = &[];

fn exception(pair: Pair) -> Option<usize> {
    EXCEPTIONS.iter().position(|(listed, _)| *listed == pair)
}

/// The pairs that meet. A pair that has not met in earlier runs gets runs that focus on it.
fn measure() -> BTreeSet<Pair> {
    let (mut met, mut seed) = (BTreeSet::new(), 0);
    for pair in pairs(Feature::ALL) {
        let last_seed = seed + if exception(pair).is_some() { RUNS_OF_EXCEPTION } else { RUNS_MAX };
        while !met.contains(&pair) && seed < last_seed {
            seed += 1;
            for known in checked_run(&draw(seed, &[pair.0, pair.1], 60)).known.into_values() {
                met.extend(pairs(&Vec::from_iter(known.effects)));
            }
        }
    }
    met
}

fn tables() -> String {
    let (count, met) = (pairs(Feature::ALL).count(), pairs(Feature::ALL).count() - EXCEPTIONS.len());
    let features = Feature::ALL.len();
    let mut text = format!("\nThe {features} features form {count} pairs, and {met} of them meet in the model.\n\n");
    for (at, ((one, other), reason)) in EXCEPTIONS.iter().enumerate() {
        writeln!(text, "{}. {} and {}: {reason}", at + 1, one.legend()[0], other.legend()[0]).expect("a string grows");
    }
    text += if EXCEPTIONS.is_empty() { "" } else { "\n" };
    text += "## Legend\n\n| Feature | Counts only if the item |\n|---|---|\n";
    Feature::ALL.iter().fold(text, |text, feature| format!("{text}| {} |\n", feature.legend().join(" | ")))
}

#[test]
fn every_pair_of_features_meets_or_has_a_reason() {
    let met = measure();
    let missing: Vec<Pair> =
        pairs(Feature::ALL).filter(|pair| !met.contains(pair) && exception(*pair).is_none()).collect();
    assert!(missing.is_empty(), "these never meet; change `ops.rs`, or list them as exceptions: {missing:?}");
    let outdated: Vec<_> = EXCEPTIONS.iter().filter(|(pair, _)| met.contains(pair)).collect();
    assert!(outdated.is_empty(), "these exceptions do meet: {outdated:?}");

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(PAGE);
    let page = fs::read_to_string(&path).expect("the page exists");
    let (prose, _) = page.split_once(MARKER).expect("the page has the marker");
    let expected = format!("{prose}{MARKER}{}", tables());
    if std::env::var_os("REWRITE").is_some() {
        fs::write(&path, expected).expect("the page is writable");
    } else {
        assert!(page == expected, "{PAGE} is out of date; run this test with REWRITE=1");
    }
}
