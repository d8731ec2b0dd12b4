//! After an erasure, no snapshot and no payload that it names has the value, and everything else is as before.

use willow_core::{
    Outcome, Reading, Refusal,
    erasure::{Counts, Erasable, FindErasable, Findings, KeptKind, Position, Selection},
    limiter::{Increment, Limit},
    locker::{Acquire, LockRequest, Mode},
    queue::{
        Ack, After, CreateItemGroup, Error, FailureHandler, Member, OnFailure, Other, Pause, PauseKind, Purge, Redrive,
        SetSchedule, Timetable, Timing,
    },
    read::Step,
};

use super::*;
use crate::support::{check_replay_and_restore, kv};

/// In the key values, and in all texts, of what must go.
const MARKER: &str = "zqacme";

fn selection() -> Selection {
    Selection { key: "tenant".parse().expect("a key"), value: MARKER.into() }
}

impl Bench {
    /// Takes one step, as a node does.
    fn erase_step(&mut self, from: Position, is_dry_run: bool) -> Findings {
        let Erasable { mut findings, erase } =
            self.logged.read(FindErasable { selection: selection(), from, is_dry_run });
        let Some(erase) = erase else { return findings };
        let Ok(Outcome::Erased(mut erased)) = self.apply(erase) else { panic!("it is refused") };
        erased.kept.append(&mut findings.kept);
        *erased
    }

    fn erase_pass(&mut self, is_dry_run: bool) -> Findings {
        let mut all = Findings { next: Some(Position::default()), ..Findings::default() };
        while let Some(from) = all.next {
            let Findings { counts, kept, next } = self.erase_step(from, is_dry_run);
            all.counts.add(counts);
            all.kept.extend(kept);
            all.next = next;
            // Deadlines and jobs have their turn between two steps.
            self.logged.pass(0);
        }
        all
    }

    /// Whether a snapshot, or a payload that it names, has this text. Segments are not compressed.
    fn stores(&mut self, text: &str) -> bool {
        let chunks = snapshot_of(&mut self.logged.machine);
        let named = chunks.iter().flat_map(|chunk| named_in(chunk).expect("it is intact"));
        let payloads: Vec<_> = named.filter_map(|payload| Some(self.logged.payloads.get(&payload)?.to_vec())).collect();
        chunks.iter().chain(&payloads).any(|bytes| bytes.windows(text.len()).any(|window| window == text.as_bytes()))
    }

    /// Successes with results and logs, and dead letters. The tenants take turns, so they share all segments.
    fn run_for(&mut self, tenants: &[&str], rounds: usize) {
        for (round, tenant) in (0..rounds).flat_map(|round| tenants.iter().map(move |tenant| (round, tenant))) {
            let mut new = item(&format!("tenant={tenant} n={}", round % 3), &format!("data of {tenant} {round:>2000}"));
            new.idempotency_key = Some(format!("key of {tenant} {round}").into());
            self.enqueue(new);
            let delivery = self.take_one(&format!("tenant = \"{tenant}\""));
            let how = if round % 2 == 0 { ack(Some(&format!("\"result of {tenant}\""))) } else { nack(tenant, true) };
            let logs = Some(format!("log of {tenant}").into_bytes().into());
            self.settle(&delivery, how, Some(Report { logs, ..Report::default() }));
        }
        self.logged.finish_jobs();
    }

    fn jobs_of_others(&mut self) -> Vec<JobView> {
        self.jobs(&format!("tenant != \"{MARKER}\""))
    }
}

fn bench_with_records() -> Bench {
    let metric_keys = Some(["tenant".parse().expect("a key")].into());
    bench(QueueConfig { max_dead_letters: 3, keep_results_ms: Some(3_600_000), metric_keys, ..config() })
}

fn of_marker(data: &str) -> NewItem {
    item(&format!("tenant={MARKER}"), data)
}

fn lock(bench: &mut Bench, name: &str, ttl_ms: u64) {
    let locks = vec![LockRequest { key_values: kv(&format!("tenant={MARKER} name={name}")), mode: Mode::Exclusive }];
    bench.logged.call(Acquire {
        locks,
        session: None,
        ttl_ms: Some(ttl_ms),
        wait_ms: 0,
        owner: None,
        within: Box::default(),
    });
}

fn group(key_values: &str) -> CreateItemGroup {
    CreateItemGroup { key_values: kv(key_values), on_failure: OnFailure::Continue, keep_ms: 3_600_000 }
}

fn member_of(group: &str, item: NewItem) -> NewItem {
    NewItem { member: Some(Member { group: kv(group), index: None }.into()), ..item }
}

fn after(other: Id, item: NewItem) -> NewItem {
    let after = After { others: vec![Other::Item(other)], ignores_failures: false, ended: Vec::new(), within: None };
    NewItem { timing: Some(Timing { after: Some(after), ..Timing::default() }.into()), ..item }
}

/// Everything but records that can have a value.
fn add_live_state(bench: &mut Bench) {
    let (tenant, of_tenant) = (format!("tenant={MARKER}"), format!("tenant = \"{MARKER}\""));
    bench.logged.call(Purge { queue: q(), query: Some(query(&of_tenant)), operation: None, within: None });
    bench.logged.apply_with(Some("recorded"), group(&tenant).into()).expect("a new group");
    bench.run(member_of(&tenant, of_marker(MARKER)), ack(Some("1")));
    bench.enqueue(of_marker("running"));
    bench.take(willow_core::queue::Dequeue { lease_ms: Some(60_000), ..dequeue(&of_tenant, 1, 0) });
    bench.enqueue(of_marker("purged"));
    bench.logged.call(Purge { queue: q(), query: Some(query(&of_tenant)), operation: None, within: None });
    bench.enqueue(member_of(&tenant, of_marker(MARKER)));
    bench.patch(&tenant, &[("owner", Some(MARKER.into()))], None).expect("the channel exists");
    bench.logged.call(Pause {
        queue: q(),
        query: Some(query(&of_tenant)),
        kind: PauseKind::Dequeue,
        for_ms: Some(60_000),
    });
    let (if_missed, if_overlapping) = Default::default();
    let timetable = Timetable { cron: vec!["0 2 * * *".into()], time_zone: "UTC".into(), if_missed, if_overlapping };
    bench.logged.call(SetSchedule { queue: q(), item: of_marker(MARKER), timetable, due_ms: Some(u64::MAX / 2) });
    for hold_ttl_ms in [None, Some(60_000)] {
        let (owner, within, costs) = Default::default();
        bench.logged.call(Increment {
            key_values: kv(&tenant),
            amount: 1,
            hold_ttl_ms,
            wait_ms: 0,
            owner,
            within,
            costs,
        });
    }
    lock(bench, "past", 1_000);
    bench.logged.pass(1_001);
}

#[test]
fn nothing_of_the_value_stays_and_everything_of_the_others_does() {
    let mut bench = bench_with_records();
    bench.rule("running", "_willow_queue_name=q tenant=*", 100);
    bench.rule_with("rate", "tenant=*", Limit::new(Some(1_000), Some(3_600_000)));
    bench.run_for(&[MARKER, "other", "third"], 30);
    add_live_state(&mut bench);
    bench.enqueue(item("tenant=other", "waiting"));
    let (others, digest) = (bench.jobs_of_others(), bench.logged.machine.digest());
    assert!(bench.stores(MARKER));

    let found = bench.erase_pass(true);
    assert_eq!(bench.logged.machine.digest(), digest, "a dry run changes nothing");
    let erased = bench.erase_pass(false);
    assert!(!bench.stores(MARKER));
    assert_eq!(bench.erase_pass(false), Findings::default());
    assert_eq!((bench.jobs("").len(), bench.jobs_of_others(), bench.held()), (others.len(), others, 0));
    assert!(
        ["log of other", "result of third", "key of other 7", "data of third"].iter().all(|text| bench.stores(text))
    );
    assert_eq!(
        bench.logged.apply_with(Some("recorded"), group(&format!("tenant={MARKER}")).into()),
        Err(Refusal::WaitCancelled)
    );
    check_replay_and_restore(&mut bench.logged, 400);

    bench.restart();
    bench.logged.call(Redrive::new(q(), None, u32::MAX));
    bench.logged.finish_jobs();
    assert_eq!(bench.view().counts.waiting, 31, "the rewritten dead letters of the others still return");

    let Counts { items, dead_letters, channels, item_groups, schedules, limit_usage, .. } = found.counts;
    assert_eq!([items, dead_letters, channels, item_groups, schedules, limit_usage], [2, 15, 1, 1, 1, 3]);
    assert_eq!(erased, found);
}

#[test]
fn settings_and_held_locks_stay_and_are_named() {
    let mut bench = bench_with_records();
    bench.rule("blocked", &format!("tenant={MARKER}"), 0);
    // Its end would release the items of the other tenant.
    let both = Some(query(&format!("tenant in [\"{MARKER}\", \"other\"]")));
    bench.logged.call(Pause { queue: q(), query: both, kind: PauseKind::Dequeue, for_ms: Some(60_000) });
    bench.enqueue(item("tenant=other", "paused"));
    lock(&mut bench, "held", 60_000);
    let kinds = Vec::from_iter(bench.erase_pass(false).kept.into_iter().map(|kept| kept.kind));
    assert_eq!(kinds, [KeptKind::Rule, KeptKind::Pause, KeptKind::Lock]);
    assert!(bench.take(dequeue("", 1, 0)).is_empty());
}

#[test]
fn a_running_item_frees_its_limit_and_its_dependents_start_no_handler() {
    let handler = FailureHandler { task: Some("failed".into()), ..FailureHandler::default() };
    let mut bench = bench(QueueConfig { on_failure: Some(handler), ..config() });
    bench.rule("one", "_willow_queue_name=q", 1);
    let first = bench.enqueue(of_marker("first")).item;
    let running = bench.take_one("");
    // So many that their erasure takes several steps.
    bench.try_enqueue((0..400).map(|_| after(first, of_marker("dependent"))).collect());
    bench.enqueue(item("tenant=other", "next"));
    let waiter = bench.wait(dequeue("", 10, 60_000));

    assert_eq!(bench.erase_pass(false).counts, Counts { items: 401, ..Counts::default() });
    assert_eq!(bench.handed(), [(waiter, vec!["next".to_owned()])]);
    assert_eq!(bench.logged.call(Ack { queue: q(), items: vec![of(&running)] }), [Err(Error::NoSuchItem)]);
    assert!(!bench.stores(MARKER));
}

#[test]
fn a_lost_segment_goes_whole_and_is_counted() {
    let mut bench = bench_with_records();
    for tenant in [MARKER, "other"].repeat(4) {
        bench.run(item(&format!("tenant={tenant} long={}", format!("{tenant}x").repeat(100)), "x"), ack(None));
    }
    bench.logged.payloads.clear();
    assert_eq!(bench.erase_pass(false).counts.unreadable_records, 8);
    assert!(!bench.stores(MARKER));
}

/// Its item may have left no trace here. The time of an idle space is that of its last command.
#[test]
fn an_idempotency_key_is_found_once_it_has_expired_by_the_clock() {
    let mut bench = bench(config());
    bench.enqueue(NewItem { idempotency_key: Some(MARKER.into()), ..item("a=1", "x") });
    let is_found_after = |ms| {
        let find = FindErasable { selection: selection(), from: Position::default(), is_dry_run: false };
        let (mut reading, machine) = (Reading::new(find.into(), 0), &bench.logged.machine);
        loop {
            if let Step::Done(reply) = reading.step(machine, machine.now_ms() + ms).expect("it is not refused") {
                return FindErasable::reply(reply).expect("it belongs to the read").erase.is_some();
            }
        }
    };
    assert_eq!([0, willow_core::limits::REQUEST_ID_RETENTION_MS].map(is_found_after), [false, true]);
}

/// A caller may come back with a position from long ago, and redrives move rows behind it.
#[test]
fn steps_from_any_position_leave_replicas_the_same() {
    let mut bench = bench_with_records();
    let (mut positions, mut random) = (vec![Position::default()], 1_usize);
    for round in 0..40 {
        bench.logged.pass(600_000);
        bench.run_for(&[MARKER, "other"], 2 + round % 5);
        bench.logged.call(Redrive::new(q(), None, 2));
        for _ in 0..4 {
            random = random.wrapping_mul(1_103_515_245).wrapping_add(12_345) % (1 << 31);
            positions.extend(bench.erase_step(positions[(random >> 8) % positions.len()], false).next);
        }
        bench.logged.finish_jobs();
        bench.logged.call(Purge { queue: q(), query: None, operation: None, within: None });
    }
    bench.erase_pass(false);
    assert!(!bench.stores(MARKER));
    (0..8).for_each(|cut| check_replay_and_restore(&mut bench.logged, 211 * cut));
}
