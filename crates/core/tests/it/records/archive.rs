//! Dead letters beyond `max_dead_letters`, and the bulk operations that cover them.

use willow_core::{
    LogVersion, Reading, Refusal,
    journal::QueryJournal,
    partition::HashRange,
    queue::{
        After, BulkProgress, ChangeItemGroup, CountArchivedLetters, CreateItemGroup, CreateQueue, Error,
        GetBulkOperation, GroupChange, JobState, Member, NewItem, OnFailure, Other, PurgeDeadLetters, QueryJobs,
        QueueConfig, Redrive, Removed, SupplySegment, Timing,
    },
    read::{ReadOperation, Step},
};
use willow_model::{Id, Key, visits};

use super::{bench, large, nack, query, without_dead_letters_in_memory};
use crate::support::{
    Logged, check_replay_and_restore, kv,
    queue::{Bench, config, data, dequeue, item, q},
};

const OPERATION: Id = Id::from_u128(7);
const KEEP_GROUP_MS: u64 = 60_000;

fn redrive(bench: &mut Bench, text: &str, max_items: u32) {
    bench.logged.call(Redrive { operation: Some(OPERATION), ..Redrive::new(q(), Some(query(text)), max_items) });
}

fn final_progress(bench: &mut Bench) -> BulkProgress {
    bench.logged.finish_jobs();
    let progress = bench.logged.look(&GetBulkOperation { queue: q(), operation: OPERATION }).expect("it is known");
    assert!(progress.is_done);
    progress
}

/// Dead letters with the keys `n=0`, `n=1` and so on. Their segments are in the payload store.
fn die(bench: &mut Bench, count: usize) -> Vec<Id> {
    (0..count).map(|n| bench.run(large(&format!("n={n} path=p{n:x>400}"), n), nack("no", true))).collect()
}

fn after(other: Other, item: NewItem) -> NewItem {
    let after = Some(After { others: vec![other], ignores_failures: false, ended: Vec::new(), within: None });
    NewItem { timing: Some(Timing { after, ..Timing::default() }.into()), ..item }
}

#[test]
fn a_redrive_of_everything_reports_its_final_count() {
    for max_dead_letters in [10_000, 700] {
        let mut bench = bench(QueueConfig { max_dead_letters, ..config() });
        visits::use_small_bounds(false);
        bench.end_many(2500, &nack("no", true));
        let view = bench.view();
        assert_eq!((view.dead_letters, view.records.archived_dead_letters), {
            (max_dead_letters.min(2500), 2500_u64.saturating_sub(max_dead_letters))
        });
        let in_journal = |bench: &Bench| -> Vec<Removed> {
            let entries = bench.logged.look(&QueryJournal { limit: 9, ..QueryJournal::default() });
            entries.iter().filter_map(|entry| entry.items).collect()
        };
        redrive(&mut bench, "", u32::MAX);
        assert!(matches!(in_journal(&bench)[..], [Removed { items: ..2500, continuing: true }]));
        assert_eq!(final_progress(&mut bench), BulkProgress { items: 2500, is_done: true, more: false, blocked: 0 });
        assert_eq!(in_journal(&bench), [Removed { items: 2500, continuing: false }]);
        let view = bench.view();
        assert_eq!((view.counts.waiting, view.dead_letters, view.records.jobs), (2500, 0, 0));
    }
}

#[test]
fn archived_dead_letters_come_back_oldest_first_with_their_data() {
    let mut bench = bench(QueueConfig { max_dead_letters: 3, ..config() });
    let ids = die(&mut bench, 17);
    let archived: Vec<_> = bench.jobs("@state = \"dead\"").iter().rev().map(|job| job.is_archived).collect();
    assert_eq!(archived, [[true; 14].as_slice(), &[false; 3]].concat());
    let count = CountArchivedLetters { queue: q(), query: query("n >= 2 and @attempts = 1"), redrives: true };
    assert_eq!(bench.logged.read(count), 12);
    bench.restart();

    redrive(&mut bench, "n != 1", 5);
    assert_eq!(final_progress(&mut bench), BulkProgress { items: 5, is_done: true, more: true, blocked: 0 });
    bench.restart();
    bench.logged.call(Redrive::new(q(), None, u32::MAX));
    bench.logged.finish_jobs();
    let taken = bench.take(dequeue("", 20, 0));
    let expected: Vec<usize> = [0, 2, 3, 4, 5, 1].into_iter().chain(6..17).collect();
    assert_eq!(
        taken.iter().map(|it| it.item).collect::<Vec<_>>(),
        expected.iter().map(|n| ids[*n]).collect::<Vec<_>>()
    );
    for (delivery, n) in taken.iter().zip(expected) {
        assert_eq!(bench.logged.payloads[&delivery.payload.expect("it is large")], large("n=0", n).data);
    }
    check_replay_and_restore(&mut bench.logged, 55);
}

#[test]
fn a_redrive_stops_at_a_full_queue_and_loses_nothing() {
    let mut bench = bench(QueueConfig { max_items: Some(6), ..without_dead_letters_in_memory() });
    let ids = die(&mut bench, 13);
    redrive(&mut bench, "", u32::MAX);
    assert_eq!(final_progress(&mut bench), BulkProgress { items: 6, is_done: true, more: true, blocked: 0 });
    assert_eq!(bench.job_ids("@state = \"dead\""), ids[6..]);
}

#[test]
fn a_purge_takes_only_what_it_selects_from_a_segment() {
    let mut bench = bench(without_dead_letters_in_memory());
    let ids = die(&mut bench, 10);
    let query = Some(query(&format!("ids [{}, {}, {}]", ids[1], ids[6], ids[9])));
    bench.logged.call(PurgeDeadLetters { queue: q(), query, max_items: 9, operation: Some(OPERATION) });
    assert_eq!(final_progress(&mut bench).items, 3);
    assert_eq!(bench.job_ids("@state = \"purged\""), [ids[1], ids[6], ids[9]]);
    let records = bench.view().records;
    assert_eq!((records.jobs, records.archived_dead_letters, records.discarded_dead_letters), (10, 7, 0));
}

#[test]
fn a_segment_that_is_supplied_twice_or_with_other_bytes_has_no_effect() {
    let mut bench = bench(without_dead_letters_in_memory());
    die(&mut bench, 8);
    redrive(&mut bench, "n != 0", u32::MAX);
    let (_, (supply, payloads)) = bench.logged.machine.wanted_segments().pop().expect("the redrive waits");
    let parts: Option<Vec<_>> = bench.logged.load(&payloads).into_iter().collect();
    let other = Some(vec![[1].into(); payloads.len()]);
    for (parts, waiting) in [(other, 0), (parts.clone(), 3), (parts, 3)] {
        bench.apply(SupplySegment { parts, ..supply.clone() }).expect("the queue is there");
        assert_eq!(bench.view().counts.waiting, waiting);
    }
    assert_eq!(final_progress(&mut bench).items, 7);
}

#[test]
fn a_lost_segment_fails_reads_and_is_reported_by_a_redrive() {
    let mut bench = bench(without_dead_letters_in_memory());
    die(&mut bench, 4);
    bench.logged.payloads.clear();
    bench.run(item("n=9", "x"), nack("no", true));
    let read = |text| bench.logged.try_look(&QueryJobs { queue: q(), query: query(text), with_data: false });
    assert!(matches!(read(""), Err(Refusal::Queue(Error::RecordsLost { .. }))));
    assert_eq!(read("n = 9").map(|page| page.items.len()), Ok(1));
    let dry_run = |redrives| bench.logged.look(&CountArchivedLetters { queue: q(), query: query(""), redrives });
    assert_eq!((dry_run(true), dry_run(false)), (1, 5));
    redrive(&mut bench, "", u32::MAX);
    assert_eq!(final_progress(&mut bench), BulkProgress { items: 1, is_done: true, more: false, blocked: 4 });
    let operation = Some(Id::from_u128(77));
    bench.logged.call(PurgeDeadLetters { queue: q(), query: None, max_items: u32::MAX, operation });
    final_progress(&mut bench);
    let found = bench.logged.try_look(&QueryJobs { queue: q(), query: query("@state = \"dead\""), with_data: false });
    assert_eq!(found.map(|page| page.items.len()), Ok(0), "a purge of everything removes what cannot be read");
}

#[test]
fn an_archived_dependent_comes_back_after_its_archived_dependency() {
    let mut bench = bench(without_dead_letters_in_memory());
    let first = bench.enqueue(item("a=1", "first")).item;
    let second = bench.enqueue(after(Other::Item(first), item("a=2", "second"))).item;
    let delivery = bench.take_one("");
    bench.settle(&delivery, nack("no", true), None);
    bench.logged.pass(0);
    die(&mut bench, 2);

    redrive(&mut bench, "a = 2", u32::MAX);
    assert_eq!(final_progress(&mut bench), BulkProgress { items: 0, is_done: true, more: false, blocked: 1 });
    assert_eq!(bench.view().records.archived_dead_letters, 4);
    bench.logged.call(Redrive::new(q(), Some(query("a exists")), u32::MAX));
    bench.logged.finish_jobs();
    assert_eq!(bench.state_of(second), Some(JobState::Delayed));
    for expected in ["first", "second"] {
        let delivery = bench.take_one("");
        assert_eq!(data(&delivery), expected);
        bench.ack(&delivery);
    }
}

#[test]
fn an_archived_dependent_learns_that_its_dependency_has_succeeded() {
    // With two more dead letters, its record is sealed.
    for others in [0, 2] {
        let mut bench = bench(without_dead_letters_in_memory());
        let first = bench.enqueue(item("a=1", "first")).item;
        bench.enqueue(after(Other::Item(first), item("a=2", "second")));
        let delivery = bench.take_one("");
        bench.settle(&delivery, nack("no", true), None);
        bench.logged.pass(0);
        die(&mut bench, others);
        bench.restart();

        bench.logged.call(Redrive::new(q(), Some(query("a = 1")), u32::MAX));
        bench.logged.finish_jobs();
        let delivery = bench.take_one("");
        bench.ack(&delivery);
        bench.end_many(2000, &super::ack(None));
        bench.restart();
        redrive(&mut bench, "a = 2", u32::MAX);
        assert_eq!(final_progress(&mut bench), BulkProgress { items: 1, is_done: true, more: false, blocked: 0 });
        assert_eq!(data(&bench.take_one("")), "second");
    }
}

#[test]
fn a_query_finds_jobs_that_are_redriven_between_its_steps() {
    // The second number is more than a scan can look up by their ids.
    for (dead, max_dead_letters) in [(3000, 2000), (20_000, 20_000)] {
        let mut bench = bench(QueueConfig { max_dead_letters, ..config() });
        visits::use_small_bounds(false);
        bench.end_many(dead, &nack("no", true));
        let query = willow_query::Query { count: true, limit: 1, ..query("") };
        let mut reading = Reading::new(QueryJobs { queue: q(), query, with_data: false }.into(), 0);
        assert_eq!(reading.step(&bench.logged.machine, 0), Ok(Step::Continue));
        redrive(&mut bench, "", u32::MAX);
        assert_eq!(final_progress(&mut bench).items, dead as u64);
        let reply = loop {
            if let Step::Done(reply) = reading.step(&bench.logged.machine, 0).expect("the queue is there") {
                break reply;
            }
        };
        let page = <QueryJobs as ReadOperation>::reply(reply).expect("it is a page of jobs");
        assert_eq!(page.count.map(|count| count.value), Some(dead as u64));
    }
}

/// A group of three pages has failed, and so has its merge. Then five other jobs have failed. Returns the merge.
fn with_failed_merge() -> (Bench, Id) {
    let mut bench = bench(QueueConfig { max_dead_letters: 5, ..config() });
    bench.logged.call(CreateItemGroup { key_values: kv("g=1"), on_failure: OnFailure::Fail, keep_ms: KEEP_GROUP_MS });
    let member = Some(Member { group: kv("g=1"), index: None }.into());
    bench.try_enqueue(vec![NewItem { member, ..item("task=page", "page") }; 3]);
    let merge = bench.enqueue(after(Other::Group(kv("g=1")), item("task=merge", "merge"))).item;
    bench.logged.call(ChangeItemGroup { key_values: kv("g=1"), change: GroupChange::Seal { total: None } });
    for page in bench.take(dequeue("", 3, 0)) {
        bench.settle(&page, nack("no", true), None);
    }
    bench.logged.pass(0);
    bench.logged.finish_jobs();
    die(&mut bench, 5);
    bench.restart();
    assert_eq!(bench.state_of(merge), Some(JobState::Dead));
    (bench, merge)
}

#[test]
fn the_retry_of_a_group_runs_its_merge_however_many_others_have_died() {
    let (mut bench, merge) = with_failed_merge();
    bench.logged.call(ChangeItemGroup { key_values: kv("g=1"), change: GroupChange::Retry });
    bench.logged.finish_jobs();
    for expected in ["page", "page", "page", "merge"] {
        let delivery = bench.take_one("");
        assert_eq!(data(&delivery), expected);
        bench.ack(&delivery);
        bench.logged.finish_jobs();
    }
    assert_eq!(bench.state_of(merge), Some(JobState::Done));
    check_replay_and_restore(&mut bench.logged, 20);
}

#[test]
fn a_merge_is_archived_when_its_group_expires() {
    let (mut bench, merge) = with_failed_merge();
    assert_eq!(bench.view().dead_letters, 9);
    bench.logged.pass(KEEP_GROUP_MS);
    bench.logged.finish_jobs();
    assert!(bench.job(merge).is_some_and(|job| job.is_archived));
    let view = bench.view();
    assert_eq!((view.dead_letters, view.records.archived_dead_letters, view.ties), (5, 4, 0));
    check_replay_and_restore(&mut bench.logged, 25);
}

#[test]
fn version_19_drops_dead_letters_beyond_the_limit_and_an_upgrade_keeps_the_rest() {
    let mut bench = Bench { logged: Logged::with_version(LogVersion(19)) };
    let config = QueueConfig { max_dead_letters: 2, ..config() };
    bench.logged.call(CreateQueue { name: "q".into(), key_values: None, config });
    let mut ids = die(&mut bench, 4);
    assert!(matches!(Bench::error(bench.apply(Redrive::new(q(), None, 1001))), Error::OutOfBounds { .. }));
    ids.push(bench.run(item("n=9", "x"), super::ack(Some("1"))));
    bench.apply(willow_core::machine::Command::RaiseVersion { to: LogVersion::NEWEST }).expect("no node is older");
    ids.extend(die(&mut bench, 3));
    assert_eq!((bench.job_ids(""), bench.view().records.archived_dead_letters), (ids[2..].to_vec(), 3));
    redrive(&mut bench, "", 1001);
    assert_eq!(final_progress(&mut bench).items, 5);
    check_replay_and_restore(&mut bench.logged, 12);
}

/// The segments of a split overlap in time. So one that loses its newest record could fall behind the position of another redrive.
#[test]
fn concurrent_redrives_miss_nothing_in_split_segments() {
    for first in 0..8 {
        let mut bench = bench(QueueConfig { max_dead_letters: 0, ..config() });
        for n in 0..16 {
            bench.run(item(&format!("n={n}"), "x"), nack("no", true));
            bench.logged.pass(10);
        }
        let range = HashRange { first: first * (u32::MAX / 16), last: (first + 8) * (u32::MAX / 16) };
        for sequence in 0..=32 {
            let split = Some((Key::new("n").unwrap(), range));
            bench.logged.call(SupplySegment { queue: bench.view().id, sequence, split, parts: Some(Vec::new()) });
        }
        let all =
            |remainder| (0..16).filter(move |n| n % 2 == remainder).map(|n| format!("n = {n}")).collect::<Vec<_>>();
        for remainder in [0, 1] {
            let redrive = Redrive::new(q(), Some(query(&all(remainder).join(" or "))), u32::MAX);
            bench.logged.call(redrive);
        }
        bench.logged.finish_jobs();
        assert_eq!(bench.view().counts.waiting, 16, "range {first}");
    }
}
