//! However an item ends, it leaves exactly one job.

use willow_core::queue::{
    After, Cancel, CancelItem, ChangeItemGroup, CreateItemGroup, Death, DeleteChannel, GetItemResult, GroupChange,
    ItemResult, JobState, Member, NewItem, OnFailure, Other, Purge, PurgeDeadLetters, QueueConfig, Redrive, Settling,
    Timing, WorkResult,
};
use willow_model::Id;
use willow_query::Filter;

use super::{ack, bench, nack};
use crate::support::{
    check_replay_and_restore, kv,
    queue::{Bench, LEASE_MS, config, item, q, updatable, with},
};

/// Ends an item that has the key `it`.
type Way = fn(&mut Bench) -> Id;

fn it() -> NewItem {
    item("it=1", "x")
}

fn waiting(bench: &mut Bench, item: NewItem, end: impl FnOnce(&mut Bench, Id)) -> Id {
    let id = bench.enqueue(item).item;
    end(bench, id);
    id
}

fn dead(bench: &mut Bench, end: impl FnOnce(&mut Bench, Id)) -> Id {
    let how = Settling::Nack { delay_ms: None, position: None, reason: None, gives_up: true, output: Some([1].into()) };
    let id = bench.run(it(), how);
    end(bench, id);
    id
}

fn cancel(bench: &mut Bench, item: Id) {
    bench.logged.call(CancelItem { queue: q(), item, within: None });
}

fn cancelled_in_flight(bench: &mut Bench, how: Option<Settling>) -> Id {
    let id = bench.enqueue(it()).item;
    let delivery = bench.take_one("");
    cancel(bench, id);
    match how {
        Some(how) => bench.settle(&delivery, how, None),
        None => bench.logged.pass(LEASE_MS),
    }
    id
}

fn superseded(bench: &mut Bench, how: Settling) -> Id {
    let id = bench.enqueue(updatable("it=1", "old")).item;
    let delivery = bench.take_one("");
    bench.enqueue(updatable("it=1", "new"));
    bench.settle(&delivery, how, None);
    id
}

fn change_group(bench: &mut Bench, change: GroupChange) {
    bench.logged.call(ChangeItemGroup { key_values: kv("g=1"), change });
    bench.logged.finish_jobs();
}

/// A member whose group is deleted afterwards.
fn member(bench: &mut Bench, end: impl FnOnce(&mut Bench, NewItem) -> Id) -> Id {
    bench.logged.call(CreateItemGroup { key_values: kv("g=1"), on_failure: OnFailure::Fail, keep_ms: 60_000 });
    let id = end(bench, NewItem { member: Some(Member { group: kv("g=1"), index: None }.into()), ..it() });
    bench.logged.finish_jobs();
    let before: Vec<_> = bench.jobs(&format!("ids [{id}]")).iter().map(|job| job.state).collect();
    change_group(bench, GroupChange::Delete);
    assert_eq!(before, Vec::from_iter(bench.state_of(id)), "leaving its group does not change it");
    id
}

fn purge(bench: &mut Bench, _: Id) {
    bench.logged.call(Purge { queue: q(), query: None, operation: None, within: None });
}

fn purge_dead_letters(bench: &mut Bench) {
    bench.logged.call(PurgeDeadLetters { queue: q(), query: None, max_items: 9, operation: None });
}

fn redrive(bench: &mut Bench) {
    bench.logged.call(Redrive::new(q(), None, 9));
    bench.logged.finish_jobs();
}

fn complete_next(bench: &mut Bench) {
    let delivery = bench.take_one("");
    bench.ack(&delivery);
}

fn again() -> Settling {
    Settling::Ack { again_in_ms: Some(0), output: None }
}

fn check(state: JobState, ways: &[(&str, Way)]) {
    for (max_dead_letters, (name, way)) in ways.iter().flat_map(|way| [(0, way), (9, way)]) {
        let mut bench = bench(QueueConfig { max_dead_letters, ..config() });
        let id = way(&mut bench);
        bench.logged.finish_jobs();
        for is_sealed in [false, true] {
            let jobs = bench.jobs("it = 1 count");
            let states: Vec<_> = jobs.iter().filter(|job| job.item.id == id).map(|job| job.state).collect();
            assert_eq!(states, [state], "{name}, {max_dead_letters} dead letters, sealed: {is_sealed}");
            assert_eq!(bench.state_of(id), Some(state), "{name}");
            // A reader skips the record of an item that it has found in memory, so the records are counted, too.
            let (view, all) = (bench.view(), bench.jobs("").len() as u64);
            assert_eq!(view.records.jobs + view.dead_letters + view.counts.waiting, all, "{name}");
            let result = bench.logged.look(&GetItemResult { queue: q(), item: id, wait_ms: 0, within: Filter::all() });
            let ItemResult::Ended { result, .. } = result else { panic!("{name}: {result:?}") };
            assert_eq!(result == WorkResult::Done, state == JobState::Done, "{name}");
            if !is_sealed {
                seal(&mut bench);
            }
        }
        check_replay_and_restore(&mut bench.logged, 5);
    }
}

/// Fills a segment of each class.
fn seal(bench: &mut Bench) {
    for how in [ack(None), ack(Some("1")), nack("no", true)] {
        for _ in 0..8 {
            bench.enqueue(item("other=1", "x"));
            let delivery = bench.take_one("other = 1");
            bench.settle(&delivery, how.clone(), None);
        }
    }
}

#[test]
fn a_success_leaves_one_job() {
    check(
        JobState::Done,
        &[
            ("ack", |bench| bench.run(it(), ack(None))),
            ("ack with a result", |bench| bench.run(it(), ack(Some("1")))),
            ("retry", |bench| (bench.run(it(), nack("no", false)), complete_next(bench)).0),
            ("repetition", |bench| (bench.run(it(), again()), complete_next(bench)).0),
            ("redrive", |bench| (dead(bench, |bench, _| redrive(bench)), complete_next(bench)).0),
            ("member", |bench| member(bench, |bench, item| bench.run(item, ack(None)))),
            ("retried member", |bench| {
                member(bench, |bench, item| {
                    let id = bench.run(item, nack("no", true));
                    change_group(bench, GroupChange::Retry);
                    complete_next(bench);
                    id
                })
            }),
        ],
    );
}

#[test]
fn a_cancellation_leaves_one_job() {
    check(
        JobState::Cancelled,
        &[
            ("by id", |bench| waiting(bench, it(), cancel)),
            ("purged member, as in its group", |bench| member(bench, |bench, item| waiting(bench, item, purge))),
            ("deleted channel", |bench| {
                let delete = DeleteChannel { queue: q(), channel: bench.channel_id("it=1"), within: None };
                waiting(bench, it(), |bench, _| drop(bench.apply(delete)))
            }),
            ("by query", |bench| {
                let cancel = Cancel { queue: q(), query: None, operation: None, within: None };
                waiting(bench, NewItem { delay_ms: 9, ..it() }, |bench, _| drop(bench.apply(cancel)))
            }),
            ("ack", |bench| cancelled_in_flight(bench, Some(ack(Some("1"))))),
            ("repetition", |bench| cancelled_in_flight(bench, Some(again()))),
            ("nack", |bench| cancelled_in_flight(bench, Some(nack("no", false)))),
            ("release", |bench| cancelled_in_flight(bench, Some(Settling::Release))),
            ("snooze", |bench| cancelled_in_flight(bench, Some(Settling::Snooze { delay_ms: 9, pause: None }))),
            ("end of the lease", |bench| cancelled_in_flight(bench, None)),
            ("member", |bench| {
                member(bench, |bench, item| waiting(bench, item, |bench, _| change_group(bench, GroupChange::Cancel)))
            }),
        ],
    );
}

#[test]
fn a_purge_leaves_one_job() {
    check(
        JobState::Purged,
        &[
            ("by query", |bench| waiting(bench, it(), purge)),
            ("after 100 others", |bench| {
                bench.try_enqueue(vec![it(); 110]);
                waiting(bench, it(), purge)
            }),
            ("dead letter", |bench| dead(bench, |bench, _| purge_dead_letters(bench))),
            ("dead letter by id", |bench| {
                bench.configure(|patch| patch.max_dead_letters = Some(9));
                dead(bench, cancel)
            }),
            ("dead member", |bench| {
                member(bench, |bench, item| (bench.run(item, nack("no", true)), purge_dead_letters(bench)).0)
            }),
        ],
    );
}

#[test]
fn a_superseded_item_leaves_one_job() {
    check(
        JobState::Superseded,
        &[
            ("nack", |bench| superseded(bench, nack("no", false))),
            ("last nack", |bench| superseded(bench, nack("no", true))),
            ("release", |bench| superseded(bench, Settling::Release)),
            ("snooze", |bench| superseded(bench, Settling::Snooze { delay_ms: 0, pause: None })),
            ("redrive", |bench| {
                let id = bench.run(updatable("it=1", "old"), nack("no", true));
                bench.enqueue(updatable("it=1", "new"));
                redrive(bench);
                id
            }),
        ],
    );
}

#[test]
fn a_death_leaves_one_job() {
    check(
        JobState::Dead,
        &[
            ("with a result", |bench| dead(bench, |_, _| {})),
            ("end of the lease", |bench| {
                let id = bench.enqueue(with(it(), |options| options.max_attempts = Some(Some(1)))).item;
                bench.take_one("");
                bench.logged.pass(LEASE_MS);
                id
            }),
            ("expiry", |bench| {
                let id = waiting(bench, NewItem { expires_in_ms: Some(9), ..it() }, |bench, _| bench.logged.pass(9));
                assert_eq!(bench.job(id).and_then(|job| job.item.death), Some(Death::Expired));
                id
            }),
            ("dependency", |bench| {
                let first = bench.enqueue(item("first=1", "x")).item;
                let after = Some(After {
                    others: vec![Other::Item(first)],
                    ignores_failures: false,
                    ended: vec![],
                    within: None,
                });
                let id = bench.enqueue(NewItem { timing: Some(Timing { after, ..Timing::default() }.into()), ..it() });
                cancel(bench, first);
                bench.logged.pass(0);
                id.item
            }),
            ("member", |bench| member(bench, |bench, item| bench.run(item, nack("no", true)))),
        ],
    );
}

#[test]
fn an_item_that_succeeds_while_newer_data_waits_leaves_one_job() {
    check(
        JobState::Done,
        &[("ack", |bench| superseded(bench, ack(None))), ("again", |bench| superseded(bench, again()))],
    );
}
