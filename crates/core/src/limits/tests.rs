//! Fills everything that has a limit. One more is refused and changes nothing, or replaces the oldest. When something
//! is removed, there is capacity again.

mod due_schedules;
mod histories;
mod identities;
mod long_cancel;
mod refused_batch;

use willow_model::{Id, KeyValues, Kind, Origin};
use willow_query::{Pick, Query};

use super::*;
use crate::{
    Batch, CallId, Command, Envelope, LogVersion, Machine, Outcome, Reading, Refusal, Reply, Request, RequestId,
    SpaceNumber,
    answer::Step,
    command::CallerGone,
    limiter::{self, CreateOverride, CreateRule, DeleteRule, RuleMode, Selector},
    locker::{self, Acquire, CreateSession, EndSession, LockRequest, QueryLocks, Release},
    machine::snapshot::Restore,
    queue::{self, CreateQueue, Enqueue, Pause, PauseKind, Position, TaintEffect},
    types::{
        dequeue::{Dequeue, Order},
        item::{Backoff, ItemOptions, NewItem, Period},
        limit::{Increment, Limit},
        lock::{Mode, SessionId},
        queue::QueueConfig,
        queue_outcome::How,
    },
};

/// Longer than any test takes.
const TTL_MS: u64 = lease_max_ms(LogVersion::FIRST);
/// The longest wait.
const WAIT_MS: u64 = wait_max_ms(LogVersion::FIRST);

/// A machine with a source of random bits, and a millisecond between commands.
struct World {
    machine: Machine,
    now_ms: u64,
    entropy: u128,
}

impl Default for World {
    fn default() -> Self {
        Self { machine: Machine::new(LogVersion::NEWEST), now_ms: 0, entropy: 0 }
    }
}

impl World {
    fn with_version(version: LogVersion) -> Self {
        Self { machine: Machine::new(version), ..Self::default() }
    }

    fn apply(&mut self, command: Command) -> Reply {
        self.apply_with(None, command)
    }

    fn apply_with(&mut self, request_id: Option<&str>, command: Command) -> Reply {
        self.now_ms += 1;
        self.apply_now(request_id, command)
    }

    fn apply_now(&mut self, request_id: Option<&str>, command: Command) -> Reply {
        self.entropy += 1;
        let call = CallId::first(self.entropy);
        let request_id = request_id.map(|id| Request::new(RequestId::new(id).unwrap(), &command, call));
        let envelope = Envelope { space: SpaceNumber::DEFAULT, request_id, entropy: self.entropy << 64, command };
        self.machine.apply(Batch { time_ms: self.now_ms, envelopes: vec![envelope] }).replies.pop().unwrap()
    }

    /// Checks that the command is refused and changes nothing.
    fn refused(&mut self, command: Command) -> Refusal {
        let before = self.machine.digest();
        let refusal = self.apply_now(None, command).unwrap_err();
        assert_eq!(self.machine.digest(), before, "{refusal}");
        refusal
    }

    /// Replaces the machine by one that is restored from a snapshot.
    fn restart(&mut self) {
        self.machine = self.restored();
    }

    /// A machine that is restored from a snapshot.
    fn restored(&mut self) -> Machine {
        let mut reader = self.machine.snapshot_begin();
        let mut restore = Restore::default();
        while let Some(chunk) = self.machine.snapshot_next(&mut reader, 10_000) {
            restore.push(&chunk).unwrap();
        }
        restore.finish().unwrap()
    }

    fn queue(&mut self) {
        self.create_queue("q").unwrap();
    }

    fn create_queue(&mut self, name: &str) -> Reply {
        let config = queue_config();
        self.apply(queue::Command::CreateQueue(CreateQueue { name: name.into(), key_values: None, config }).into())
    }
}

fn queue_config() -> QueueConfig {
    let backoff = Backoff { initial_ms: 0, factor_milli: 1000, max_ms: 0, jitter_milli: 0 };
    let defaults = ItemOptions {
        updatable: false,
        max_attempts: None,
        backoff,
        retry_position: Position::Back,
        lease_ms: 1000,
        priority: 0,
        weight: 1,
        in_order: false,
        costs: Default::default(),
        max_runtime_ms: None,
        inherited: Default::default(),
        job: None,
    };
    QueueConfig {
        max_bytes: None,
        max_items: None,
        max_dead_letters: 0,
        defaults,
        keep_results_ms: None,
        keep_records_ms: None,
        max_record_bytes: None,
        metric_keys: None,
        on_failure: None,
    }
}

fn named(name: &str) -> Selector {
    Selector::Name(name.into())
}

fn kv(text: &str) -> KeyValues {
    KeyValues::parse(Origin::Pattern, text).unwrap()
}

fn acquire(lock: &str, session: Option<SessionId>, wait_ms: u64) -> Command {
    let locks = vec![LockRequest { key_values: kv(lock), mode: Mode::Exclusive }];
    Command::from(Acquire { locks, session, ttl_ms: Some(TTL_MS), wait_ms, owner: None, within: Box::default() })
}

fn increment(key_values: &str, wait_ms: u64) -> Command {
    let increment = Increment {
        key_values: kv(key_values),
        amount: 1,
        hold_ttl_ms: None,
        wait_ms,
        owner: None,
        within: Box::default(),
        costs: Default::default(),
    };
    Command::from(increment)
}

fn rule(name: &str, key_values: &str, limit: u64) -> Command {
    let rule = CreateRule {
        name: name.into(),
        key_values: kv(key_values),
        limit: Limit::At(limit),
        mode: RuleMode::Enforce,
        beside: false,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    };
    Command::from(rule)
}

fn override_(rule: &str, name: &str, key_values: &str) -> Command {
    let (rule, name, key_values) = (named(rule), name.into(), kv(key_values));
    let create = CreateOverride { rule, name, key_values, limit: Limit::At(1), guarantee: None, anchor: None };
    Command::from(create)
}

fn delete_rule(name: &str) -> Command {
    Command::from(DeleteRule { rule: named(name), if_match: None, successor: None })
}

fn create_session() -> Command {
    Command::from(CreateSession { ttl_ms: TTL_MS, owner: None })
}

fn dequeue(order: Order, wait_ms: u64) -> Command {
    let dequeue = Dequeue {
        queue: named("q"),
        query: Query::default(),
        order,
        tolerations: vec![],
        max_items: 1,
        lease_ms: None,
        wait_ms,
        consumer: None,
        is_prefetch: false,
        batch: None,
        version: None,
    };
    queue::Command::Dequeue(dequeue).into()
}

fn enqueue(key_values: &str, key: Option<&str>) -> Command {
    let item =
        NewItem { idempotency_key: key.map(Into::into), ..NewItem::new(kv(key_values), queue::Data::default(), "") };
    queue::Command::Enqueue(Enqueue { queue: named("q"), items: vec![item] }).into()
}

fn session(reply: &Reply) -> SessionId {
    match reply {
        Ok(Outcome::Lock(locker::Outcome::Session(session))) => session.session,
        Ok(Outcome::Lock(locker::Outcome::Acquired(acquired))) => acquired.session,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_number_of_waiters_is_limited_across_services() {
    let mut world = World::default();
    world.queue();
    world.apply(rule("none", "a=*", 0)).unwrap();
    let holder = session(&world.apply(acquire("a=1", None, 0)));
    let waits = [|| acquire("a=1", None, WAIT_MS), || increment("a=1", WAIT_MS), || dequeue(Order::Oldest, WAIT_MS)];
    let mut waiters = Vec::new();
    for number in 0..WAITERS {
        match world.apply(waits[number % waits.len()]()) {
            Ok(Outcome::Waiting(waiter)) => waiters.push(waiter),
            other => panic!("{other:?}"),
        }
    }
    for wait in waits {
        assert_eq!(world.refused(wait()), Refusal::TooManyWaiters);
    }
    // Commands that need not wait are still executed.
    world.apply(increment("b=1", WAIT_MS)).unwrap();
    let release = Release { lock: locker::id(&kv("a=1")), session: holder, token: None };
    world.apply(Command::from(release)).unwrap();
    assert_eq!(world.machine.waiting(), WAITERS - 1, "one was granted");
    world.restart();
    for (number, wait) in waits.into_iter().enumerate() {
        assert!(matches!(world.apply(wait()), Ok(Outcome::Waiting(_))), "there is capacity for one");
        assert_eq!(world.refused(wait()), Refusal::TooManyWaiters);
        world.machine.default.end_wait(waiters[waits.len() + number]);
        world.machine.default.follow_up();
    }
    assert_eq!(world.machine.waiting(), WAITERS - 1);
}

/// Callers that have left must not prevent others from waiting: the one that has been away longest makes capacity available.
#[test]
fn callers_that_are_away_make_capacity_for_others() {
    let mut world = World::default();
    world.queue();
    let wait = || dequeue(Order::Oldest, WAIT_MS);
    let mut calls = Vec::new();
    for number in 0..WAITERS {
        assert!(matches!(world.apply_with(Some(&number.to_string()), wait()), Ok(Outcome::Waiting(_))));
        calls.push(CallId::first(world.entropy));
    }
    assert_eq!(world.refused(wait()), Refusal::TooManyWaiters);
    for number in [7, 3] {
        let request = RequestId::new(&number.to_string()).unwrap();
        let gone = CallerGone { request, call: calls[number], for_good: false };
        world.apply(Command::CallerGone(gone)).unwrap();
    }
    world.restart();
    assert!(matches!(world.apply(wait()), Ok(Outcome::Waiting(_))));
    assert_eq!(world.machine.waiting(), WAITERS);
    let again = |world: &mut World, number: usize| world.apply_with(Some(&number.to_string()), wait());
    assert!(matches!(again(&mut world, 3), Ok(Outcome::Waiting(_))), "its wait goes on");
    assert_eq!(again(&mut world, 7), Err(Refusal::TooManyWaiters), "its wait has freed capacity");
}

#[test]
fn the_number_of_sessions_is_limited() {
    let mut world = World::default();
    let full = Refusal::Lock(locker::Error::Full { what: "sessions".into() });
    let first = session(&world.apply(create_session()));
    for _ in 1..SESSIONS {
        world.apply(create_session()).unwrap();
    }
    assert_eq!(world.refused(create_session()), full);
    assert_eq!(world.refused(acquire("a=1", None, 0)), full, "an acquire may not start one either");
    world.apply(acquire("a=1", Some(first), 0)).unwrap();
    assert_eq!(world.refused(acquire("a=1", None, WAIT_MS)), full, "nor one that waits");
    world.restart();
    assert_eq!(world.refused(create_session()), full);
    world.apply(Command::from(EndSession { session: first })).unwrap();
    world.apply(acquire("a=1", None, 0)).unwrap();
}

#[test]
fn the_number_of_locks_is_limited() {
    let mut world = World::default();
    let full = Refusal::Lock(locker::Error::Full { what: "locks".into() });
    let first = session(&world.apply(acquire("n=0", None, 0)));
    for number in 1..LOCKS {
        world.apply(acquire(&format!("n={number}"), None, 0)).unwrap();
    }
    assert_eq!(world.refused(acquire("more=1", None, 0)), full);
    assert_eq!(world.refused(acquire("more=1", Some(first), WAIT_MS)), full);
    world.restart();
    assert_eq!(world.refused(acquire("more=1", None, 0)), full);
    world.apply(Command::from(EndSession { session: first })).unwrap();
    world.apply(acquire("more=1", None, 0)).unwrap();
}

#[test]
fn the_numbers_of_rules_and_overrides_are_limited() {
    let mut world = World::default();
    let too_many = Refusal::Limit(limiter::Error::TooMany);
    for number in 0..RULES {
        world.apply(rule(&number.to_string(), &format!("k={number} n=*"), 1)).unwrap();
    }
    assert_eq!(world.refused(rule("more", "k=more n=*", 1)), too_many);
    let fit = OVERRIDES_PER_RULE as usize;
    for number in 0..OVERRIDES {
        let parent = number / fit;
        world.apply(override_(&parent.to_string(), &number.to_string(), &format!("k={parent} n={number}"))).unwrap();
    }
    assert!(OVERRIDES > fit && !OVERRIDES.is_multiple_of(fit), "the last rule has capacity of its own");
    let last = OVERRIDES / fit;
    let one_more = || override_(&last.to_string(), "more", &format!("k={last} n=1000"));
    assert_eq!(world.refused(one_more()), too_many);
    world.restart();
    assert_eq!(world.refused(one_more()), too_many);
    world.apply(delete_rule("0")).unwrap();
    world.apply(one_more()).unwrap();
    world.apply(rule("more", "k=more n=*", 1)).unwrap();
    assert_eq!(world.refused(rule("yet more", "k=yet n=*", 1)), too_many);
}

#[test]
fn the_number_of_key_sets_is_limited() {
    let mut world = World::default();
    let too_many = Refusal::Limit(limiter::Error::TooManyShapes);
    for number in 0..SHAPES {
        world.apply(rule(&number.to_string(), &format!("k{number}=*"), 1)).unwrap();
    }
    assert_eq!(world.refused(rule("more", "more=*", 1)), too_many);
    assert_eq!(world.refused(rule("concrete", "k1=1", 1)), too_many);
    for number in 0..SHAPES {
        world.apply(override_("1", &number.to_string(), &format!("k1=* o{number}=1"))).unwrap();
    }
    assert_eq!(world.refused(override_("1", "more", "k1=* more=1")), too_many);
    world.apply(override_("1", "same", "k1=* o1=2")).unwrap();
    world.restart();
    assert_eq!(world.refused(override_("1", "more", "k1=* more=1")), too_many);
    world.apply(delete_rule("1")).unwrap();
    world.apply(rule("more", "more=*", 1)).unwrap();
    world.apply(override_("more", "more", "more=1")).unwrap();
    assert_eq!(world.refused(rule("yet more", "yet=*", 1)), too_many);
}

#[test]
fn taints_for_queries_are_limited() {
    let mut world = World::default();
    world.queue();
    let taint = |query: &str, keys: &[&str]| {
        let taint = |key: &&str| queue::Taint { key: (*key).into(), value: "".into(), effect: TaintEffect::NoSchedule };
        let (filter, taints) = (query.parse::<Query>().unwrap().filter, keys.iter().map(taint).collect());
        Command::from(queue::Command::TaintChannels(queue::TaintChannels {
            queue: named("q"),
            filter,
            taints,
            only_removes: None,
        }))
    };
    let too_many = Refusal::Queue(queue::Error::TooManyQueryTaints);
    for number in 0..QUERY_TAINTS_PER_QUEUE {
        world.apply(taint(&format!("n = {number}"), &["a"])).unwrap();
    }
    assert_eq!(world.refused(taint("n = -1", &["a"])), too_many);
    world.apply(taint("n = 0", &["b"])).expect("other taints for the same query");
    world.apply(taint("n = 0", &[])).unwrap();
    let comparisons: Vec<String> = (0..128).map(|number| format!("k{number} = 1")).collect();
    assert_eq!(world.refused(taint(&comparisons.join(" or "), &["a"])), too_many);
    let text = format!("n = \"{}\"", "x".repeat(QUERY_TAINT_BYTES_PER_QUEUE));
    assert_eq!(world.refused(taint(&text, &["a"])), too_many);
    world.apply(taint("n = -1", &["a"])).unwrap();
}

#[test]
fn the_number_of_pauses_is_limited() {
    let mut world = World::default();
    world.queue();
    let pause = |number: usize| {
        let query = Some(format!("n = {number}").parse().unwrap());
        Command::from(queue::Command::Pause(Pause { queue: named("q"), query, kind: PauseKind::Dequeue, for_ms: None }))
    };
    for number in 0..PAUSES_PER_QUEUE {
        world.apply(pause(number)).unwrap();
    }
    assert_eq!(world.refused(pause(PAUSES_PER_QUEUE)), Refusal::Queue(queue::Error::TooManyPauses));
    world.apply(pause(0)).expect("one that stands already");
    let resume = queue::Resume { queue: named("q"), query: Some("n = 0".parse().unwrap()) };
    world.apply(queue::Command::Resume(resume).into()).unwrap();
    world.apply(pause(PAUSES_PER_QUEUE)).unwrap();
}

/// The cursors that were used longest ago are forgotten. If they are used again, they start again.
#[test]
fn the_number_of_lookup_cursors_is_limited() {
    let mut world = World::default();
    let mut ids: Vec<Id> = (0..3).map(|number| locker::id(&kv(&format!("n={number}")))).collect();
    ids.sort_unstable();
    for number in 0..3 {
        world.apply(acquire(&format!("n={number}"), None, 0)).unwrap();
    }
    let next = |world: &mut World, cursor: &str| {
        let query = Query { pick: Some(Pick::RoundRobin { cursor: cursor.into() }), ..Query::default() };
        let mut reading = Reading::new(QueryLocks { query }.into(), 0);
        let command = loop {
            match reading.step(&world.machine, 0).unwrap() {
                Step::Continue => {}
                Step::MoveCursor(command) => break command,
                other => panic!("{other:?}"),
            }
        };
        match world.apply(command.into()) {
            Ok(Outcome::Cursor(advanced)) => advanced.id.unwrap(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(next(&mut world, "old"), ids[0]);
    assert_eq!(next(&mut world, "recorded"), ids[0]);
    // Each name has a cursor for its query, and one that it shares with other queries.
    for number in 2..CURSORS / 2 {
        next(&mut world, &number.to_string());
    }
    assert_eq!(next(&mut world, "recorded"), ids[1], "all fit");
    world.restart();
    assert_eq!(next(&mut world, "new"), ids[0]);
    assert_eq!(next(&mut world, "recorded"), ids[2], "used since");
    assert_eq!(next(&mut world, "old"), ids[0], "had left");
    assert_eq!(next(&mut world, "2"), ids[0], "left for it");
    assert_eq!(next(&mut world, "recorded"), ids[0], "once round");
}

fn take_turn(cursor: &str) -> Command {
    dequeue(Order::RoundRobin { cursor: cursor.into() }, 0)
}

/// The channel whose turn it is. Its item is returned at once, so that only the cursors decide which one comes next.
fn next_in_turn(world: &mut World, cursor: &str) -> Id {
    let delivered = match world.apply(take_turn(cursor)) {
        Ok(Outcome::Queue(queue::Outcome::Dequeued(taken))) => taken[0].clone(),
        other => panic!("{other:?}"),
    };
    let delivery = queue::Delivered { item: delivered.item, token: delivered.token };
    let release = queue::Release { queue: named("q"), delivered: delivery };
    world.apply(queue::Command::Release(release).into()).unwrap();
    delivered.channel
}

#[test]
fn the_number_of_dequeue_cursors_is_limited() {
    let mut world = World::default();
    world.queue();
    for job in ["a", "b", "c"] {
        world.apply(enqueue(&format!("job={job}"), None)).unwrap();
    }
    let queue = Id::derive(Kind::Queue, None, b"q");
    let mut ids = ["job=a", "job=b", "job=c"].map(|job| Id::derive(Kind::Channel, Some(queue), kv(job).as_bytes()));
    ids.sort_unstable();
    assert_eq!(next_in_turn(&mut world, "old"), ids[0]);
    assert_eq!(next_in_turn(&mut world, "recorded"), ids[0]);
    // Each name has a cursor for its query, and one that it shares with other queries.
    for number in 2..CURSORS / 2 {
        next_in_turn(&mut world, &number.to_string());
    }
    assert_eq!(next_in_turn(&mut world, "recorded"), ids[1], "all fit");
    world.restart();
    assert_eq!(next_in_turn(&mut world, "new"), ids[0]);
    assert_eq!(next_in_turn(&mut world, "recorded"), ids[2], "used since");
    assert_eq!(next_in_turn(&mut world, "old"), ids[0], "had left");
    assert_eq!(next_in_turn(&mut world, "recorded"), ids[0], "once round");
}

/// The oldest request ids are forgotten first. A retry with such an id is executed again.
#[test]
fn the_number_of_request_ids_is_limited() {
    let mut world = World::default();
    let add = |world: &mut World, id: usize| match world.apply_with(Some(&id.to_string()), increment("a=1", 0)) {
        Ok(Outcome::Limit(limiter::Outcome::Incremented(incremented))) => incremented.counter.amount,
        other => panic!("{other:?}"),
    };
    let refused = world.apply_with(Some("refused"), dequeue(Order::Oldest, WAIT_MS));
    assert!(refused.is_err(), "there is no queue, and what is refused is not recorded");
    let all = (1..).find(|id| {
        add(&mut world, *id);
        world.machine.default.dedup.records.len() < *id
    });
    assert!(all.unwrap() > REQUEST_BYTES_PER_CLIENT / (2 * REQUEST_COST));
    assert_eq!(add(&mut world, 2), 2, "all others fit");
    world.restart();
    assert_eq!(add(&mut world, 3), 3);
    assert_ne!(add(&mut world, 1), 1, "had left: done again");
    assert_ne!(add(&mut world, 2), 2, "left for it");
}

/// The same for the idempotency keys of items, for each queue.
#[test]
fn the_number_of_idempotency_keys_is_limited() {
    let mut world = World::default();
    world.queue();
    let how = |world: &mut World, key: &str| match world.apply(enqueue("job=a", Some(key))) {
        Ok(Outcome::Queue(queue::Outcome::Enqueued(answers))) => answers[0].as_ref().unwrap().how,
        other => panic!("{other:?}"),
    };
    for number in 0..IDEMPOTENCY_KEYS_OF_QUEUE {
        assert_eq!(how(&mut world, &number.to_string()), How::Created);
    }
    assert_eq!(how(&mut world, "0"), How::Duplicate, "all fit");
    world.restart();
    assert_eq!(how(&mut world, "one more"), How::Created);
    assert_eq!(how(&mut world, "1"), How::Duplicate);
    assert_eq!(how(&mut world, "0"), How::Created, "had left");
    assert_eq!(how(&mut world, "1"), How::Created, "left for it");
}

/// If one of these were forgotten before its period ends, its item would be added twice.
#[test]
fn items_that_are_added_once_in_a_period_are_never_forgotten_too_early() {
    let mut world = World::default();
    world.queue();
    let day = Period { start_ms: 0, end_ms: 24 * 60 * 60 * 1000 };
    let add = |world: &mut World, job: usize, key: &str| match world.apply(enqueue(&format!("job={job}"), Some(key))) {
        Ok(Outcome::Queue(queue::Outcome::Enqueued(mut answers))) => answers.remove(0).map(|added| added.how),
        other => panic!("{other:?}"),
    };
    for job in 0..ONCE_PER_KEYS_OF_QUEUE {
        assert_eq!(add(&mut world, job, &day.idempotency_key()), Ok(How::Created));
    }
    world.restart();
    let refused = add(&mut world, ONCE_PER_KEYS_OF_QUEUE, &day.idempotency_key());
    assert!(matches!(refused, Err(queue::Error::OutOfBounds { .. })), "{refused:?}");
    for key in 0..=IDEMPOTENCY_KEYS_OF_QUEUE {
        assert_eq!(add(&mut world, 0, &key.to_string()), Ok(How::Created), "other keys have their own capacity");
    }
    for job in 0..ONCE_PER_KEYS_OF_QUEUE {
        assert_eq!(add(&mut world, job, &day.idempotency_key()), Ok(How::Duplicate));
    }
}

/// Failure 19: a queue with very many keys displaced the keys of all others, so a repeated payment was created twice.
#[test]
fn failure_19_no_queue_pushes_out_the_keys_of_another() {
    let mut world = World::default();
    let names: Vec<String> = (0..10).map(|number| format!("busy {number}")).collect();
    let pay = |world: &mut World, queue: &str, key: &str| {
        let Command::Queue(queue::Command::Enqueue(enqueue)) = enqueue("job=a", Some(key)) else { panic!("items") };
        match world.apply(queue::Command::Enqueue(Enqueue { queue: named(queue), ..enqueue }).into()) {
            Ok(Outcome::Queue(queue::Outcome::Enqueued(answers))) => answers[0].as_ref().unwrap().how,
            other => panic!("{other:?}"),
        }
    };
    for name in names.iter().map(String::as_str).chain(["payments"]) {
        world.create_queue(name).unwrap();
    }
    assert_eq!(pay(&mut world, "payments", "bill 7"), How::Created);
    for key in 0..IDEMPOTENCY_KEYS_OF_QUEUE {
        // Together, these exceed the limit for all queues.
        names.iter().for_each(|name| assert_eq!(pay(&mut world, name, &key.to_string()), How::Created));
    }
    assert_eq!(pay(&mut world, "payments", "bill 7"), How::Duplicate);
}

#[test]
fn the_number_of_queues_is_limited() {
    let mut world = World::default();
    let mut create = |number: usize| world.create_queue(&format!("q{number}"));
    (0..QUEUES).for_each(|number| assert!(create(number).is_ok()));
    assert_eq!(create(QUEUES), Err(Refusal::Queue(queue::Error::TooManyQueues)));
}
