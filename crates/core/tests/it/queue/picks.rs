//! Picks of several results, at random and by round robin, and the cursors of different queries.

use std::collections::{BTreeMap, BTreeSet};

use willow_core::{
    Feature, LogVersion, Read, ReadOperation, Reading,
    limiter::QueryRules,
    queue::{Dequeue, ItemView, Order, QueryChannels, QueryHistory, QueryItems},
    read::Step,
};
use willow_model::Id;
use willow_query::Query;

use crate::support::{
    check_replay_and_restore,
    queue::{Bench, config, dequeue, item, q},
};

/// The last version in which a cursor has one position, and picks one match.
const OLD: LogVersion = LogVersion(Feature::CursorsByQuery.since().0 - 1);

/// A queue with the channels `k=0` and so on. Each has one item.
fn bench(version: LogVersion, channels: usize) -> Bench {
    let mut bench = Bench::with_version(version, config());
    add(&mut bench, (0..channels).map(|k| format!("k={k}")), "x");
    bench
}

fn add(bench: &mut Bench, channels: impl Iterator<Item = String>, data: &str) {
    for key_values in channels {
        bench.enqueue(item(&key_values, data));
    }
}

fn query(text: &str) -> Query {
    text.parse().expect("a well-formed query")
}

fn items(text: &str) -> QueryItems {
    QueryItems { queue: q(), query: query(text), states: vec![], with_data: true }
}

fn ids(items: &[ItemView]) -> Vec<Id> {
    items.iter().map(|item| item.id).collect()
}

fn next_items(bench: &mut Bench, clauses: &str) -> Vec<Id> {
    ids(&bench.logged.read(items(&format!("{clauses} pick round robin \"c\""))).items)
}

fn next_channels(bench: &mut Bench, clauses: &str) -> Vec<Id> {
    let read = QueryChannels { queue: q(), query: query(&format!("{clauses} pick round robin \"c\"")) };
    bench.logged.read(read).items.iter().map(|channel| channel.id).collect()
}

fn next_delivery(bench: &mut Bench, filter: &str) -> Vec<Id> {
    let taken = bench.take(Dequeue { order: Order::RoundRobin { cursor: "c".into() }, ..dequeue(filter, 1, 0) });
    bench.release(&taken[0]);
    vec![taken[0].channel]
}

type Next = fn(&mut Bench, &str) -> Vec<Id>;

/// Everything that has cursors.
const ROUND_ROBINS: [Next; 3] = [next_items, next_channels, next_delivery];

/// Continues a read until it needs something else than another step.
fn advance<R: ReadOperation>(bench: &Bench, reading: &mut Reading) -> Step<R::Reply> {
    loop {
        match reading.step(&bench.logged.machine, 0).expect("it is not refused") {
            Step::Continue => {}
            Step::MoveCursor(command) => return Step::MoveCursor(command),
            Step::Load(payloads) => reading.payloads_loaded(bench.logged.load(&payloads)),
            Step::Wait { .. } => panic!("nothing will change"),
            Step::Done(reply) => return Step::Done(R::reply(reply).expect("it belongs to the read")),
        }
    }
}

fn read_with_seed<R: ReadOperation>(bench: &Bench, read: R, seed: u64) -> R::Reply {
    let Step::Done(reply) = advance::<R>(bench, &mut Reading::new(read.into(), seed)) else { panic!("no cursor") };
    reply
}

/// Checks samples of 5 out of 12: each match is equally likely to be in a sample, and to be its first.
fn check_uniform(what: &str, sample: impl Fn(u64) -> Vec<Id>) {
    let (mut anywhere, mut first) = (BTreeMap::<Id, u32>::new(), BTreeMap::<Id, u32>::new());
    for seed in 0..600 {
        let sample = sample(seed);
        assert_eq!((sample.len(), sample.iter().collect::<BTreeSet<_>>().len()), (5, 5), "{what}");
        *first.entry(sample[0]).or_default() += 1;
        for id in sample {
            *anywhere.entry(id).or_default() += 1;
        }
    }
    for (counts, expected) in [(anywhere, 250.0), (first, 50.0)] {
        assert_eq!(counts.len(), 12, "{what}");
        let chi_square: f64 = counts.values().map(|count| (f64::from(*count) - expected).powi(2) / expected).sum();
        assert!(chi_square < 31.3, "11 degrees of freedom, 1 in 1000: {what} {chi_square} {counts:?}");
    }
}

#[test]
fn a_random_pick_has_as_many_distinct_items_as_its_limit() {
    // Among few others, draws mostly find enough. Among many, the matches are mostly read.
    for others in [0, 12, 1500] {
        let mut bench = bench(LogVersion::NEWEST, 0);
        add(&mut bench, [0, 0, 0, 0, 0, 0, 0, 1, 2, 2, 3, 3].iter().map(|k| format!("k={k}")), "x");
        add(&mut bench, (0..others).map(|_| "other=1".to_owned()), "x");
        for filter in ["k exists", "k exists and @attempts = 0"] {
            let read = items(&format!("{filter} pick random limit 5 count"));
            check_uniform(&format!("{filter}, {others} others"), |seed| {
                let page = read_with_seed(&bench, read.clone(), seed);
                assert_eq!((page.count.map(|count| count.value), page.next_page_token), (Some(12), None));
                ids(&page.items)
            });
            assert_eq!(read_with_seed(&bench, items(&format!("{filter} pick random")), 1).items.len(), 12);
        }
    }
}

#[test]
fn a_history_can_be_sampled() {
    let mut bench = bench(LogVersion::NEWEST, 15);
    for _ in 0..15 {
        let delivery = bench.take_one("");
        bench.ack(&delivery);
    }
    let read = QueryHistory { queue: q(), query: query("k < 12 pick random limit 5 count") };
    check_uniform("history", |seed| {
        let page = read_with_seed(&bench, read.clone(), seed);
        assert_eq!((page.count.map(|count| count.value), page.next_page_token), (Some(12), None));
        page.items.iter().map(|view| view.entry.item).collect()
    });
}

#[test]
fn a_round_robin_has_one_result_unless_it_has_a_limit() {
    for next in [next_items, next_channels] {
        let mut bench = bench(LogVersion::NEWEST, 1100);
        let round: Vec<Id> = (0..1100).flat_map(|_| next(&mut bench, "")).collect();
        assert_eq!((round.len(), round.iter().collect::<BTreeSet<_>>().len()), (1100, 1100));
        let mut turns = round.iter().copied().cycle();
        for limit in [5, 100, 1, 1000, 1000, 2] {
            let expected: Vec<Id> = turns.by_ref().take(limit).collect();
            assert_eq!(next(&mut bench, &format!("limit {limit}")), expected, "limit {limit}");
        }
        let few = next(&mut bench, "k < 3 limit 5");
        assert_eq!((few.len(), few.iter().collect::<BTreeSet<_>>().len()), (3, 3), "no match comes twice");
        check_replay_and_restore(&mut bench.logged, 1500);
    }
}

#[test]
fn a_round_robin_skips_nothing_if_its_page_is_too_large() {
    let mut bench = bench(LogVersion::NEWEST, 0);
    add(&mut bench, (0..7).map(|k| format!("k={k}")), &"x".repeat(400_000));
    let pages: Vec<Vec<Id>> = (0..7).map(|_| next_items(&mut bench, "limit 5")).collect();
    assert!(pages.iter().all(|page| page.len() == 3), "{pages:?}");
    let turns = pages.concat();
    assert_eq!(turns[..7].iter().collect::<BTreeSet<_>>().len(), 7);
    assert_eq!(turns, turns[..7].repeat(3));
    for filter in ["", "@attempts = 0"] {
        let sample = bench.logged.read(items(&format!("{filter} pick random limit 5")));
        assert_eq!((sample.items.len(), sample.next_page_token), (3, None), "a sample has no next page");
    }
}

#[test]
fn concurrent_callers_of_a_round_robin_get_full_pages_that_do_not_overlap() {
    let mut bench = bench(LogVersion::NEWEST, 200);
    let begin = |_| Reading::new(items("pick round robin \"c\" limit 20").into(), 0);
    let (mut callers, mut pages): (Vec<Reading>, Vec<Vec<Id>>) = ((0..10).map(begin).collect(), Vec::new());
    while !callers.is_empty() {
        // All search before any moves the cursor.
        let steps: Vec<_> = callers.iter_mut().map(|reading| advance::<QueryItems>(&bench, reading)).collect();
        let mut steps = steps.into_iter();
        callers.retain_mut(|reading| match steps.next() {
            Some(Step::MoveCursor(command)) => {
                reading.cursor_moved(bench.logged.call(command));
                true
            }
            Some(Step::Done(page)) => {
                pages.push(ids(&page.items));
                false
            }
            other => panic!("{other:?}"),
        });
    }
    assert!(pages.iter().all(|page| page.len() == 20));
    assert_eq!(pages.concat().iter().collect::<BTreeSet<_>>().len(), 200);
}

#[test]
fn queries_with_one_cursor_name_do_not_take_each_others_turns() {
    for next in ROUND_ROBINS {
        for (version, is_fair) in [(OLD, false), (LogVersion::NEWEST, true)] {
            let mut bench = bench(version, 12);
            let turns = (0..6).flat_map(|_| ["k < 6", "k >= 6"]).flat_map(|filter| next(&mut bench, filter));
            let picked = turns.collect::<BTreeSet<_>>().len();
            assert_eq!(picked == 12, is_fair, "version {version}: {picked}");
            check_replay_and_restore(&mut bench.logged, 20);
        }
    }
}

#[test]
fn a_query_that_is_new_to_a_cursor_starts_after_its_last_pick() {
    for next in ROUND_ROBINS {
        let mut bench = bench(LogVersion::NEWEST, 12);
        let turns = (100..112).flat_map(|bound| next(&mut bench, &format!("k < {bound}")));
        assert_eq!(turns.collect::<BTreeSet<_>>().len(), 12);
    }
}

#[test]
fn cursors_continue_after_an_upgrade() {
    for next in ROUND_ROBINS {
        let mut bench = bench(OLD, 12);
        let mut turns: BTreeSet<Id> = (0..5).flat_map(|_| next(&mut bench, "k exists")).collect();
        let raise = willow_core::machine::Command::RaiseVersion { to: LogVersion::NEWEST };
        bench.apply(raise).expect("the version is known");
        turns.extend((0..7).flat_map(|_| next(&mut bench, "k exists")));
        assert_eq!(turns.len(), 12);
    }
}

#[test]
fn what_old_nodes_do_not_know_waits_for_the_upgrade() {
    assert_eq!(next_items(&mut bench(OLD, 12), "limit 5").len(), 1);
    let since = |text: &str| Read::from(QueryRules { query: query(text) }).since();
    assert_eq!([since("order by a"), since("order by @limit")], [LogVersion::FIRST, Feature::RuleFields.since()]);
}

#[test]
fn cursors_continue_after_the_queue_is_isolated() {
    for next in ROUND_ROBINS {
        let mut bench = bench(LogVersion::NEWEST, 12);
        let mut turns: BTreeSet<Id> = (0..5).flat_map(|_| next(&mut bench, "k exists")).collect();
        bench.logged.isolate("q");
        turns.extend((0..7).flat_map(|_| next(&mut bench, "k exists")));
        assert_eq!(turns.len(), 12);
        check_replay_and_restore(&mut bench.logged, 3);
    }
}
