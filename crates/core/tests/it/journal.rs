//! The journal: who has changed settings, and when.

use std::sync::Arc;

use willow_core::{
    Command, LogVersion, Outcome,
    access::{Change, Identity, IdentityNumber, Quotas, Right},
    journal::{Action, AddEntry, Entry, Kind, QueryJournal, Settings},
    limiter::{
        CreateOverride, CreateRule, DeleteOverride, DeleteRule, Increment, Limit, RuleMode, Selector, SetCounter,
        UpdateRule,
    },
    locker::{self, Acquire, ForceRelease, LockRequest, Mode},
    machine,
    queue::{
        Cancel, ConfigureQueue, DeleteChannel, DeleteQueue, DeleteSchedule, IfMissed, PatchQueue, Pause, PauseKind,
        PrepareChannel, Purge, PurgeDeadLetters, QueueChange, Redrive, Resume, SetSchedule, SomeItemOptions, Taint,
        TaintChannels, TaintEffect, Timetable,
    },
};
use willow_model::{Key, Value};
use willow_query::Filter;

use crate::support::{
    Logged, check_replay_and_restore, kv, pattern,
    queue::{Bench, config, item, q},
};

const ALL: QueryJournal = QueryJournal { kind: None, thing: None, queue: None, before: None, limit: 1000 };

fn named(name: &str) -> Selector {
    Selector::Name(name.into())
}

/// A queue in a log that has a journal. The first entry is about the queue.
fn create_rule(name: &str, limit: u64) -> CreateRule {
    let key_values = pattern(&format!("{name}=*"));
    CreateRule {
        name: name.into(),
        key_values,
        limit: Limit::At(limit),
        mode: RuleMode::Enforce,
        beside: false,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    }
}

fn update_rule(name: &str, new_name: Option<&str>, limit: u64) -> UpdateRule {
    let (limit, name_after) = (Limit::At(limit), new_name.map(Into::into));
    UpdateRule {
        rule: named(name),
        name: name_after,
        key_values: None,
        limit,
        mode: RuleMode::Enforce,
        if_match: None,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        successor: None,
        flow: Default::default(),
    }
}

fn short(entry: &Entry) -> (Kind, Action) {
    (entry.kind, entry.action)
}

/// What the last commands have left in the journal, the oldest first.
fn added(logged: &Logged, since: &mut u64) -> Vec<(Kind, Action)> {
    let mut entries = logged.look(&ALL);
    entries.retain(|entry| entry.number > *since);
    entries.reverse();
    *since = entries.last().map_or(*since, |last| last.number);
    entries.iter().map(short).collect()
}

#[test]
fn the_first_version_of_the_log_has_no_journal() {
    let mut logged = Logged::with_version(LogVersion::FIRST);
    logged.apply(create_rule("a", 1)).unwrap();
    assert_eq!(logged.look(&ALL), []);
    logged.apply(machine::Command::RaiseVersion { to: LogVersion(2) }).unwrap();
    logged.apply(update_rule("a", None, 2)).unwrap();
    assert_eq!(logged.look(&ALL).iter().map(short).collect::<Vec<_>>(), [(Kind::Rule, Action::Updated)]);
}

#[test]
fn settings_are_there_as_they_were_and_as_they_are() {
    let mut logged = Logged::default();
    logged.pass(5000);
    logged.apply(create_rule("a", 4)).unwrap();
    let identity = Identity {
        name: "alice".into(),
        right: Right { identity: IdentityNumber(1), epoch: 0 },
        grants: Arc::default(),
        proofs: vec![],
        quotas: Quotas::default(),
        changed: Change::default(),
        person: None,
        grants_changed_ms: 0,
    };
    logged.apply(Command::from(update_rule("a", Some("b"), 2)).sent_by(&identity, Default::default(), None)).unwrap();
    let entries = logged.look(&ALL);
    let [updated, created] = &entries[..] else { panic!("{entries:?}") };
    let settings = |name: &str, limit| {
        Some(Settings::Limit {
            name: name.into(),
            limit: Limit::At(limit),
            mode: Some(RuleMode::Enforce),
            guarantee: None,
            flow: Default::default(),
        })
    };
    assert_eq!((&created.before, &created.after, &created.by), (&None, &settings("a", 4), &None));
    assert_eq!((&updated.before, &updated.after), (&settings("a", 4), &settings("b", 2)));
    assert_eq!((updated.by.as_deref(), updated.at_ms), (Some("alice"), logged.now_ms));
    // All changes of the rule, by each of its names.
    for name in ["a", "b"] {
        let of_rule = QueryJournal { kind: Some(Kind::Rule), thing: Some(named(name)), ..ALL };
        assert_eq!(logged.look(&of_rule), entries);
    }
    assert_eq!(
        logged.look(&QueryJournal { before: Some(updated.number), limit: 1, ..ALL }),
        std::slice::from_ref(created)
    );
    assert_eq!(logged.look(&QueryJournal { kind: Some(Kind::Lock), ..ALL }), []);
    check_replay_and_restore(&mut logged, 3);
}

#[test]
fn normal_work_and_refused_commands_leave_nothing() {
    let mut bench = Bench::new(config());
    let mut since = 1;
    bench.enqueue(item("a=1", "x"));
    let taken = bench.take_one("");
    bench.ack(&taken);
    bench.apply(SetCounter { key_values: kv("a=1"), amount: 1, only_begun: false, unit: None }).unwrap();
    let increment = Increment {
        key_values: kv("a=1"),
        amount: 1,
        hold_ttl_ms: None,
        wait_ms: 0,
        owner: None,
        within: Box::default(),
        costs: Default::default(),
    };
    bench.apply(increment).unwrap();
    bench.apply(DeleteRule { rule: named("none"), if_match: None, successor: None }).unwrap_err();
    bench.apply(CreateRule { name: "".into(), ..create_rule("a", 1) }).unwrap_err();
    assert_eq!(added(&bench.logged, &mut since), []);

    // A repeated request, and settings that stay as they are.
    let create = Command::from(create_rule("a", 1));
    let created = bench.logged.apply_with(Some("r"), create.clone());
    assert!(created.is_ok());
    assert_eq!(bench.logged.apply_with(Some("r"), create), created);
    bench.apply(update_rule("a", None, 1)).unwrap();
    assert_eq!(added(&bench.logged, &mut since), [(Kind::Rule, Action::Created)]);
    let pause = Pause { queue: q(), query: None, kind: PauseKind::Dequeue, for_ms: None };
    bench.apply(pause.clone()).unwrap();
    bench.apply(pause).unwrap();
    bench.apply(Resume { queue: q(), query: None }).unwrap();
    bench.apply(Resume { queue: q(), query: None }).unwrap_err();
    bench.apply(Purge { queue: q(), query: None, operation: None, within: None }).unwrap();
    assert_eq!(added(&bench.logged, &mut since), [(Kind::Queue, Action::Paused), (Kind::Queue, Action::Resumed)]);
    check_replay_and_restore(&mut bench.logged, 7);
}

fn prepare_channel(owner: &str) -> PrepareChannel {
    let owner = Value::string(owner).expect("a short text");
    let set = vec![(Key::new("owner").expect("a key"), Some(owner))];
    PrepareChannel { queue: q(), key_values: kv("a=1"), set, taints: None, only_removes: None }
}

#[test]
fn settings_of_a_queue_are_there_if_they_are_different() {
    let mut bench = Bench::new(config());
    let patch = |max_items| PatchQueue {
        max_bytes: None,
        queue: q(),
        max_items: Some(Some(max_items)),
        max_dead_letters: None,
        defaults: SomeItemOptions::default(),
        if_match: None,
        keep_results_ms: None,
        keep_records_ms: None,
        max_record_bytes: None,
        metric_keys: None,
        on_failure: None,
    };
    let taint = Taint { key: "frozen".into(), value: "".into(), effect: TaintEffect::NoSchedule };
    let taint_all = |taints| TaintChannels { queue: q(), filter: Filter::all(), taints, only_removes: None };
    let schedule = |cron: &str| {
        let timetable = Timetable {
            cron: vec![cron.into()],
            time_zone: "UTC".into(),
            if_missed: IfMissed::Skip,
            if_overlapping: Default::default(),
        };
        SetSchedule { queue: q(), item: item("n=1", "x"), timetable, due_ms: Some(u64::MAX) }
    };
    let history = ConfigureQueue { change: QueueChange::Patch(patch(10)), history_bytes: 0 };
    let commands: [(Command, Option<(Kind, Action)>); 13] = [
        (patch(10).into(), Some((Kind::Queue, Action::Updated))),
        (patch(10).into(), None),
        (history.into(), Some((Kind::Queue, Action::Updated))),
        (taint_all(vec![taint.clone()]).into(), Some((Kind::Queue, Action::TaintsChanged))),
        (taint_all(vec![taint]).into(), None),
        (taint_all(vec![]).into(), Some((Kind::Queue, Action::TaintsChanged))),
        (prepare_channel("ann").into(), Some((Kind::Channel, Action::Created))),
        (prepare_channel("ann").into(), None),
        (prepare_channel("bob").into(), Some((Kind::Channel, Action::Updated))),
        (schedule("0 2 * * *").into(), Some((Kind::Schedule, Action::Created))),
        (schedule("0 2 * * *").into(), None),
        (schedule("0 3 * * *").into(), Some((Kind::Schedule, Action::Updated))),
        (DeleteSchedule { queue: q(), key_values: kv("n=1") }.into(), Some((Kind::Schedule, Action::Deleted))),
    ];
    let mut since = 1;
    for (command, expected) in commands {
        bench.apply(command.clone()).unwrap();
        assert_eq!(added(&bench.logged, &mut since), expected.into_iter().collect::<Vec<_>>(), "{command:?}");
    }
    for seed in 0..5 {
        check_replay_and_restore(&mut bench.logged, seed);
    }
}

#[test]
fn what_people_do_with_many_items_is_there() {
    let mut bench = Bench::new(config());
    bench.apply(prepare_channel("ann")).unwrap();
    let channel = bench.logged.look(&ALL)[0].thing.id.unwrap();
    let purge_dead = PurgeDeadLetters { queue: q(), query: None, max_items: 10, operation: None };
    bench.apply(purge_dead.clone()).unwrap();
    for command in [
        Purge { queue: q(), query: None, operation: None, within: None }.into(),
        Command::from(Cancel { queue: q(), query: None, operation: None, within: None }),
    ] {
        bench.enqueue(item("a=1", "x"));
        bench.apply(command).unwrap();
    }
    for command in [Command::from(purge_dead), Redrive::new(q(), None, 10).into()] {
        bench.enqueue(item("b=1", "x"));
        for _ in 0..3 {
            let taken = bench.take_one("b = 1");
            bench.nack(&taken);
        }
        bench.apply(command).unwrap();
    }
    bench.apply(DeleteChannel { queue: q(), channel, within: None }).unwrap();
    bench.apply(Pause { queue: q(), query: None, kind: PauseKind::Enqueue, for_ms: None }).unwrap();
    bench.apply(DeleteQueue { queue: q(), if_match: None }).unwrap();
    let expected = [
        (Kind::Queue, Action::ItemsPurged),
        (Kind::Queue, Action::ItemsCancelled),
        (Kind::Queue, Action::DeadLettersPurged),
        (Kind::Queue, Action::DeadLettersRedriven),
        (Kind::Channel, Action::Deleted),
        (Kind::Queue, Action::Draining),
        (Kind::Queue, Action::Deleted),
    ];
    assert_eq!(added(&bench.logged, &mut 2), expected);
    let of_queue = QueryJournal { queue: Some(q()), ..ALL };
    assert_eq!(bench.logged.look(&of_queue), bench.logged.look(&ALL), "the queue is deleted, and its journal is not");
    for seed in 0..5 {
        check_replay_and_restore(&mut bench.logged, seed);
    }
}

#[test]
fn overrides_and_forced_locks_are_there() {
    let mut logged = Logged::default();
    logged.apply(create_rule("a", 4)).unwrap();
    let create = CreateOverride {
        rule: named("a"),
        name: "big".into(),
        key_values: pattern("a=1"),
        limit: Limit::At(9),
        guarantee: None,
        anchor: None,
    };
    logged.apply(create).unwrap();
    logged.apply(DeleteOverride { rule: named("a"), override_: named("big"), if_match: None }).unwrap();
    logged.apply(DeleteRule { rule: named("a"), if_match: None, successor: None }).unwrap();
    let of_rule = QueryJournal { kind: Some(Kind::Rule), thing: Some(named("a")), ..ALL };
    let expected = [
        (Kind::Rule, Action::Deleted),
        (Kind::Override, Action::Deleted),
        (Kind::Override, Action::Created),
        (Kind::Rule, Action::Created),
    ];
    assert_eq!(logged.look(&of_rule).iter().map(short).collect::<Vec<_>>(), expected);

    let locks = vec![LockRequest { key_values: kv("a=1"), mode: Mode::Exclusive }];
    logged
        .apply(Acquire { locks, session: None, ttl_ms: Some(1000), wait_ms: 0, owner: None, within: Box::default() })
        .unwrap();
    let lock = locker::id(&kv("a=1"));
    logged.apply(ForceRelease { lock, by: Some("ann".into()), reason: Some("stuck".into()) }).unwrap();
    let of_lock = logged.look(&QueryJournal { thing: Some(Selector::Id(lock)), ..ALL });
    let [forced] = &of_lock[..] else { panic!("{of_lock:?}") };
    assert_eq!((forced.by.as_deref(), forced.reason.as_deref()), (Some("ann"), Some("stuck")));
    assert_eq!(forced.thing.key_values, Some(kv("a=1")));
}

#[test]
fn a_queue_takes_its_entries_along() {
    let mut bench = Bench::new(config());
    bench.apply(create_rule("a", 4)).unwrap();
    bench.apply(Pause { queue: q(), query: None, kind: PauseKind::Dequeue, for_ms: None }).unwrap();
    let old = bench.logged.isolate("q");
    let entries = bench.logged.look(&ALL);
    assert_eq!(
        entries.iter().map(short).collect::<Vec<_>>(),
        [(Kind::Queue, Action::Paused), (Kind::Queue, Action::Created)]
    );
    assert_eq!(bench.apply(AddEntry::QueueIsolated("q".into())), Ok(Outcome::Done));
    let newest = bench.logged.look(&QueryJournal { limit: 1, ..ALL });
    assert_eq!(newest.iter().map(short).collect::<Vec<_>>(), [(Kind::Queue, Action::Isolated)]);
    assert!(newest[0].number > entries[0].number);
    check_replay_and_restore(&mut bench.logged, 1);
    // The old space sends on who asks for the queue.
    assert!(old.read(&QueryJournal { queue: Some(q()), ..ALL }).is_err());
    assert_eq!(old.read(&ALL).unwrap().len(), 3);
}
