//! Records go when they expire or exceed their limit, and only then.

use willow_core::{
    Effect, limits,
    queue::{CancelItem, DeleteQueue, GetItemResult, GetStats, ItemResult, JobState, QueueConfig, StatsOf, WorkResult},
};
use willow_model::{Id, visits};
use willow_query::{Filter, Query};

use super::{ack, bench, large, nack, without_dead_letters_in_memory};
use crate::support::{
    check_replay_and_restore,
    queue::{Bench, config, item, q},
};

const MINUTE_MS: u64 = 60_000;

fn result_of(bench: &Bench, item: Id) -> (WorkResult, Option<String>) {
    match bench.logged.look(&GetItemResult { queue: q(), item, wait_ms: 0, within: Filter::all() }) {
        ItemResult::Ended { result, output, .. } => {
            (result, output.map(|output| String::from_utf8_lossy(&output).into_owned()))
        }
        other => panic!("{other:?}"),
    }
}

fn discarded_by_effects(bench: &Bench) -> u64 {
    let count = |effect: &Effect| match effect {
        Effect::DeadLettersDiscarded { queue, count } if &**queue == "q" => *count,
        other => panic!("{other:?}"),
    };
    bench.logged.effects.iter().map(count).sum()
}

#[test]
fn each_job_is_visible_for_its_own_time_and_its_data_for_less() {
    let (keep_results_ms, keep_records_ms) = (Some(20 * MINUTE_MS), Some(60 * MINUTE_MS));
    let mut bench = bench(QueueConfig { keep_results_ms, keep_records_ms, ..config() });
    let mut ids = Vec::new();
    for minute in 0..85_usize {
        if minute < 20 {
            ids.push(bench.run(large("a=1", minute), ack(Some("1"))));
        }
        let kept_for = |minutes: usize| &ids[(minute + 1).saturating_sub(minutes).min(ids.len())..];
        let jobs = bench.jobs("");
        assert_eq!(bench.job_ids(""), kept_for(60), "minute {minute}");
        let with_data = jobs.iter().rev().filter(|job| job.item.payload.is_some()).map(|job| job.item.id);
        assert_eq!(with_data.collect::<Vec<_>>(), kept_for(20), "minute {minute}");
        bench.logged.pass(MINUTE_MS);
        if minute == 40 {
            bench.restart();
            assert!(bench.logged.payloads.is_empty(), "the data is freed");
        }
    }
    assert_eq!(bench.view().records, Default::default());
    assert_eq!(bench.logged.machine.next_deadline_ms(), None);
    check_replay_and_restore(&mut bench.logged, 70);
}

#[test]
fn the_outcome_of_a_job_outlasts_any_number_of_others() {
    let mut bench = bench(config());
    visits::use_small_bounds(false);
    let (done, with_result) = (bench.run(item("a=1", "x"), ack(None)), bench.run(item("a=1", "x"), ack(Some("42"))));
    let cancelled = bench.enqueue(item("a=1", "x")).item;
    bench.logged.call(CancelItem { queue: q(), item: cancelled, within: None });
    bench.end_many(3000, &ack(None));
    bench.restart();
    assert_eq!(result_of(&bench, done), (WorkResult::Done, None));
    assert_eq!(result_of(&bench, with_result), (WorkResult::Done, Some("42".into())));
    assert_eq!(result_of(&bench, cancelled), (WorkResult::Cancelled, None));

    bench.logged.pass(limits::KEEP_RESULTS_DEFAULT_MS);
    let (result, output) = result_of(&bench, with_result);
    assert!(result == WorkResult::Done && output.is_some_and(|text| text.contains("expired")));
}

#[test]
fn a_byte_limit_takes_successes_then_failures_then_dead_letters() {
    let mut bench = bench(without_dead_letters_in_memory());
    let dead: Vec<_> = (0..16).map(|_| bench.run(item("a=1", "x"), nack("no", true))).collect();
    let bytes_of_failures = bench.view().records.bytes;
    let mut done = Vec::new();
    for _ in 0..32 {
        bench.logged.pass(1000);
        done.push((bench.run(item("a=2", "x"), ack(None)), bench.logged.now_ms));
    }
    let stats = GetStats { queue: q(), of: StatsOf::Attempts, query: Query::default(), group_by: vec![], steps: None };
    let limit_to = |bench: &mut Bench, bytes: u64| {
        bench.configure(|patch| patch.max_record_bytes = Some(bytes));
        assert!(bench.view().records.bytes <= bytes);
        let (_, all) = bench.logged.look(&stats).largest(0);
        (all.completed, all.failed, bench.view().records.archived_dead_letters)
    };
    let all_bytes = bench.view().records.bytes;
    assert_eq!((limit_to(&mut bench, all_bytes), bench.view().records.truncated_ms), ((32, 16, 16), None));

    assert_eq!(limit_to(&mut bench, all_bytes - 1), (24, 16, 16));
    assert_eq!(bench.job_ids("a = 2"), done[8..].iter().map(|(id, _)| *id).collect::<Vec<_>>());
    assert_eq!(bench.view().records.truncated_ms, Some(done[7].1));
    assert_eq!(bench.logged.look(&stats).complete_for_ms, Some(24_000));

    assert_eq!(limit_to(&mut bench, bytes_of_failures), (0, 16, 16));
    assert_eq!(limit_to(&mut bench, bytes_of_failures - 1), (0, 8, 16));
    let bytes = bench.view().records.bytes;
    assert_eq!(limit_to(&mut bench, bytes - 1), (0, 0, 16));
    assert_eq!(discarded_by_effects(&bench), 0);
    let bytes = bench.view().records.bytes;
    assert_eq!(limit_to(&mut bench, bytes - 1), (0, 0, 12));
    assert_eq!(bench.job_ids(""), dead[4..]);
    assert_eq!((bench.view().records.discarded_dead_letters, discarded_by_effects(&bench)), (4, 4));

    bench.logged.pass(limits::KEEP_RECORDS_DEFAULT_MS);
    // A queue checks its records at most once per second, even if it has fallen behind.
    bench.logged.pass(1000);
    let records = bench.view().records;
    assert_eq!((records.truncated_ms, records.discarded_dead_letters, discarded_by_effects(&bench)), (None, 16, 16));
    check_replay_and_restore(&mut bench.logged, 150);
}

#[test]
fn large_data_goes_before_any_job_does() {
    let mut bench = bench(QueueConfig { max_record_bytes: Some(100_000), ..config() });
    let ids: Vec<_> = (0..80).map(|number| bench.run(large("a=1", number), ack(None))).collect();
    assert_eq!((bench.job_ids(""), bench.view().records.truncated_ms), (ids, None));
    let has_data: Vec<_> = bench.jobs("").iter().rev().map(|job| job.item.payload.is_some()).collect();
    assert!(has_data.is_sorted() && !has_data[0] && has_data[79], "{has_data:?}");
}

#[test]
fn only_a_limit_that_the_operator_has_set_evicts_results() {
    let mut bench = bench(QueueConfig { max_bytes: Some(willow_core::queue::NO_MAX_BYTES), ..config() });
    let output = "1".repeat(1024 * 1024);
    let count = limits::RECORD_BYTES_DEFAULT / output.len() as u64 + 2;
    for _ in 0..count {
        bench.run(item("a=1", "x"), ack(Some(&output)));
        bench.logged.log.clear();
    }
    let view = bench.view();
    assert!(view.records.bytes > limits::RECORD_BYTES_DEFAULT);
    assert_eq!((view.finished.items, view.finished.evicted), (count, 0));

    bench.configure(|patch| patch.max_record_bytes = Some(limits::RECORD_BYTES_DEFAULT));
    let view = bench.view();
    assert!(view.records.bytes <= limits::RECORD_BYTES_DEFAULT && view.finished.evicted > 0);
    assert_eq!((view.finished.items + view.finished.evicted, view.records.jobs), (count, count));
}

#[test]
fn a_queue_without_records_keeps_results_and_reports_lost_dead_letters() {
    let mut bench = bench(QueueConfig { keep_records_ms: Some(0), ..without_dead_letters_in_memory() });
    let (done, dead) = (bench.run(item("a=1", "x"), ack(Some("1"))), bench.run(item("a=1", "x"), nack("no", true)));
    assert_eq!((bench.state_of(done), bench.state_of(dead)), (Some(JobState::Done), None));
    assert_eq!((bench.view().records.discarded_dead_letters, discarded_by_effects(&bench)), (1, 1));
    bench.logged.pass(limits::KEEP_RESULTS_DEFAULT_MS);
    assert_eq!((bench.state_of(done), bench.view().records.bytes), (None, 0));
}

#[test]
fn records_move_with_their_queue_and_go_with_it() {
    for way in crate::support::isolation::WAYS {
        let mut bench = bench(without_dead_letters_in_memory());
        for number in 0..20 {
            bench.run(large("a=1", number), if number % 2 == 0 { ack(Some("1")) } else { nack("no", true) });
        }
        let before = (bench.jobs(""), bench.view().records);
        bench.logged.isolate_by(way, "q");
        assert_eq!((bench.jobs(""), bench.view().records), before);
        bench.logged.call(DeleteQueue { queue: q(), if_match: None });
        bench.logged.finish_jobs();
        bench.restart();
        assert!(bench.logged.payloads.is_empty());
    }
}
