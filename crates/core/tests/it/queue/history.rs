//! The history of a queue. Without records, it never has more bytes than its settings allow, and the oldest entries leave first.

use std::collections::BTreeMap;

use willow_core::{
    LogVersion,
    command::Command,
    limits, machine,
    queue::{
        Ack, CancelItem, ConfigureQueue, CountHistory, CreateQueue, DeleteQueue, Delivery, GetActivity, HistoryView,
        Minute, Nack, PatchQueue, QueryHistory, QueueChange, SomeItemOptions, WorkResult,
    },
};
use willow_model::{Id, Key};
use willow_query::Query;

use crate::support::{
    Logged, check_replay_and_restore,
    queue::{Bench, config, dequeue, item, of, q, with},
};

/// The last version in which the whole history is in memory.
const WITHOUT_RECORDS: LogVersion = LogVersion(19);

fn bench(version: LogVersion) -> Bench {
    Bench::with_version(version, config())
}

fn remember(bench: &mut Bench, history_bytes: u64) {
    let change = QueueChange::Patch(PatchQueue {
        max_bytes: None,
        queue: q(),
        max_items: None,
        max_dead_letters: None,
        defaults: SomeItemOptions::default(),
        if_match: None,
        keep_results_ms: None,
        keep_records_ms: None,
        max_record_bytes: None,
        metric_keys: None,
        on_failure: None,
    });
    bench.logged.call(ConfigureQueue { change, history_bytes });
    bench.logged.finish_jobs();
}

/// All pages of a query over the history.
fn history(logged: &mut Logged, query: &str) -> Vec<HistoryView> {
    let mut query: Query = query.parse().expect("a well-formed query");
    let mut all = Vec::new();
    loop {
        let page = logged.read(QueryHistory { queue: q(), query: query.clone() });
        all.extend(page.items);
        query.page_token = page.next_page_token;
        if query.page_token.is_none() {
            return all;
        }
    }
}

/// What a test expects of an entry.
type Expected = (Id, WorkResult, u32);

fn seen(entries: &[HistoryView]) -> Vec<Expected> {
    entries.iter().map(|view| (view.entry.item, view.entry.result, view.entry.attempt)).collect()
}

/// See `HistoryEntry::bytes`.
fn bytes(view: &HistoryView) -> usize {
    let reason = view.entry.reason.as_ref().map_or(0, |reason| reason.len());
    160 + view.entry.key_values.as_bytes().len() + reason
}

#[test]
fn a_history_is_the_newest_part_of_all_that_has_ended() {
    for seed in 0..6_u64 {
        let mut state = seed;
        let mut below = |end: u64| {
            // Knuth's generator. The upper bits are good enough.
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % end
        };
        let most = 16 * 1024;
        let mut bench = bench(WITHOUT_RECORDS);
        remember(&mut bench, most);
        let mut expected: Vec<Expected> = Vec::new();
        let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
        let mut count = |name| *counts.entry(name).or_default() += 1;
        let mut running: Vec<Delivery> = Vec::new();
        for _ in 0..400 {
            bench.logged.now_ms += below(400);
            let long = if below(10) == 0 { below(4_000) } else { below(30) };
            let key_values = format!("job={} path={}", below(5), "x".repeat(1 + usize::try_from(long).unwrap()));
            bench.enqueue(with(item(&key_values, "x"), |options| options.lease_ms = Some(3_600_000)));
            count("enqueued");
            let taken = bench.take(dequeue("", 1, 0));
            taken.iter().for_each(|_| count("started"));
            running.extend(taken);
            if below(3) == 0 {
                continue;
            }
            let delivery = running.swap_remove(usize::try_from(below(running.len() as u64)).unwrap());
            let result = match below(8) {
                0 => {
                    bench.logged.call(CancelItem { queue: q(), item: delivery.item, within: None });
                    WorkResult::Cancelled
                }
                1..4 if delivery.attempt == 3 => WorkResult::Dead,
                1..4 => WorkResult::Failed,
                _ => WorkResult::Done,
            };
            if result == WorkResult::Done {
                bench.ack(&delivery);
            } else {
                let reason = Some("r".repeat(usize::try_from(below(200)).unwrap()).into());
                let nack = Nack { queue: q(), delivered: of(&delivery), delay_ms: None, position: None, reason };
                bench.logged.call(nack);
            }
            count(result.as_str());
            expected.push((delivery.item, result, delivery.attempt));

            let entries = history(&mut bench.logged, "limit 7");
            let newest: Vec<Expected> = expected.iter().rev().take(entries.len()).copied().collect();
            assert_eq!(seen(&entries), newest, "seed {seed}");
            let size = entries.iter().map(bytes).sum::<usize>() as u64;
            assert!(size <= most, "seed {seed}: {size} bytes");
            // The longest entry has some 4,500 bytes.
            assert!(entries.len() == expected.len() || size + 4_500 > most, "seed {seed}: only {size} bytes");
        }
        let activity = bench.logged.look(&GetActivity { queue: q() });
        let sum = |of: fn(&Minute) -> u32| activity.minutes.iter().map(of).sum::<u32>();
        let counted = [
            ("enqueued", sum(|minute| minute.enqueued)),
            ("started", sum(|minute| minute.started)),
            ("done", sum(|minute| minute.done)),
            ("failed", sum(|minute| minute.failed)),
            ("dead", sum(|minute| minute.dead)),
            ("cancelled", sum(|minute| minute.cancelled)),
        ];
        assert_eq!(
            BTreeMap::from(counted).into_iter().filter(|(_, count)| *count > 0).collect::<BTreeMap<_, _>>(),
            counts
        );
        check_replay_and_restore(&mut bench.logged, seed * 977);
    }
}

/// A queue on which this many items were done. The later ones took longer. From `upgrade_at` on, they have records.
fn with_done(items: usize, upgrade_at: usize) -> Bench {
    let mut bench = bench(WITHOUT_RECORDS);
    for number in 0..items {
        if number == upgrade_at {
            bench.logged.apply(machine::Command::RaiseVersion { to: LogVersion::NEWEST }).expect("it is newer");
        }
        bench.enqueue(item(&format!("job={} number={number}", number % 3), "x"));
        let delivery = bench.take_one("");
        bench.logged.now_ms += (number / 2) as u64 % 900;
        bench.ack(&delivery);
    }
    bench
}

#[test]
fn pages_in_any_order_have_all_entries_once() {
    let mut bench = with_done(900, 400);
    let newest = history(&mut bench.logged, "limit 1000");
    assert_eq!(newest.len(), 900);
    assert!(newest.is_sorted_by_key(|view| view.ended_ago_ms));
    assert_eq!(history(&mut bench.logged, "limit 70"), newest);
    let mut slowest = newest.clone();
    slowest.sort_by_key(|view| std::cmp::Reverse(view.entry.worked_ms));
    assert_eq!(history(&mut bench.logged, "order by _willow_worked_ms desc limit 70"), slowest);
    let of_one = history(&mut bench.logged, "job = 1 limit 9");
    assert_eq!(of_one.len(), 300);
    let group_by = vec![Key::new("job").unwrap()];
    let counts = bench.logged.read(CountHistory { queue: q(), query: "limit 2".parse().unwrap(), group_by });
    assert_eq!((counts.groups.len(), counts.groups[0].count, counts.others), (2, 300, 300));
    // What ends while somebody turns the pages is not on them.
    let first = bench.logged.read(QueryHistory { queue: q(), query: "limit 10".parse().unwrap() });
    bench.enqueue(item("job=new", "x"));
    let delivery = bench.take_one("");
    bench.ack(&delivery);
    let next = Query { page_token: first.next_page_token, .."limit 10".parse().unwrap() };
    let second = bench.logged.read(QueryHistory { queue: q(), query: next });
    assert_eq!(seen(&second.items), seen(&newest[10..20]));
}

#[test]
fn a_history_moves_with_its_queue_and_goes_with_it() {
    let mut bench = with_done(200, 150);
    remember(&mut bench, 20_000);
    let before = history(&mut bench.logged, "");
    let activity = bench.logged.look(&GetActivity { queue: q() });
    assert!((51..200).contains(&before.len()), "{}", before.len());
    bench.logged.isolate("q");
    assert_eq!(history(&mut bench.logged, ""), before);
    assert_eq!(bench.logged.look(&GetActivity { queue: q() }), activity);
    bench.logged.call(DeleteQueue { queue: q(), if_match: None });
    bench.logged.finish_jobs();
    bench.logged.call(CreateQueue { name: "q".into(), key_values: None, config: config() });
    assert_eq!(history(&mut bench.logged, ""), []);
    let activity = bench.logged.look(&GetActivity { queue: q() });
    assert_eq!(activity.history_bytes, limits::HISTORY_BYTES_DEFAULT);
    assert!(activity.minutes.iter().all(|minute| minute.enqueued == 0));
    check_replay_and_restore(&mut bench.logged, 60);
}

#[test]
fn a_long_history_is_forgotten_in_steps() {
    let mut bench = bench(WITHOUT_RECORDS);
    remember(&mut bench, limits::HISTORY_BYTES_OF_QUEUE);
    for _ in 0..60 {
        let items = (0..400).map(|number| item(&format!("number={number}"), "x")).collect();
        bench.try_enqueue(items);
        let taken = bench.take(dequeue("", 400, 0));
        let items: Vec<_> = taken.iter().map(of).collect();
        bench.logged.call(Ack { queue: q(), items });
    }
    let count = |bench: &mut Bench| {
        let query = "limit 1 count".parse().unwrap();
        bench.logged.read(QueryHistory { queue: q(), query }).count.unwrap().value
    };
    let before = count(&mut bench);
    assert!(before > 20_000, "{before}");
    let change = QueueChange::Patch(PatchQueue {
        max_bytes: None,
        queue: q(),
        max_items: None,
        max_dead_letters: None,
        defaults: SomeItemOptions::default(),
        if_match: None,
        keep_results_ms: None,
        keep_records_ms: None,
        max_record_bytes: None,
        metric_keys: None,
        on_failure: None,
    });
    bench.logged.apply(Command::from(ConfigureQueue { change, history_bytes: 0 })).unwrap();
    assert!(bench.logged.machine.has_jobs(), "one entry has no time for all");
    bench.logged.finish_jobs();
    assert_eq!(count(&mut bench), 0);
}

#[test]
fn the_first_version_of_the_log_has_no_history() {
    let mut bench = Bench::with_version(LogVersion::FIRST, config());
    let delivery = {
        bench.enqueue(item("job=a", "x"));
        bench.take_one("")
    };
    bench.ack(&delivery);
    assert_eq!(history(&mut bench.logged, ""), []);
    assert!(bench.logged.look(&GetActivity { queue: q() }).minutes.iter().all(|minute| minute.enqueued == 0));
    // After the upgrade, it begins.
    bench.enqueue(item("job=a", "x"));
    let delivery = bench.take_one("");
    bench.logged.apply(machine::Command::RaiseVersion { to: LogVersion(2) }).unwrap();
    bench.ack(&delivery);
    assert_eq!(seen(&history(&mut bench.logged, "")), [(delivery.item, WorkResult::Done, 1)]);
    check_replay_and_restore(&mut bench.logged, 4);
}
